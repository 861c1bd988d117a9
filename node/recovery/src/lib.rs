#![doc = include_str!("../README.md")]

pub mod agent;
pub mod export;
pub mod messages;
pub mod offline;
mod recovery_number;
pub mod restore;
pub mod set_aside;
pub mod survey;
pub mod surviving_log;
pub mod takeover;
#[cfg(test)]
mod tests;
pub mod warnings;
