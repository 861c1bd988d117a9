#![doc = include_str!("../README.md")]

mod node;
pub mod status;

pub use crate::node::Node;
