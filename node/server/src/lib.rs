#![doc = include_str!("../README.md")]

mod compat;
pub mod inspect;
mod monitoring;
pub mod splitting;
pub mod start;
#[cfg(test)]
mod tests;
