#![doc = include_str!("../README.md")]

pub mod endpoint;
pub mod inspect;
mod monitoring;
pub mod splitting;
pub mod start;
#[cfg(test)]
mod tests;
