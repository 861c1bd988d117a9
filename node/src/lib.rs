#![doc = include_str!("../README.md")]

mod compat;
mod node;
pub mod status;

pub use crate::node::Node;
