#![doc = include_str!("../README.md")]

pub mod admin_rpc;
pub mod answers;
pub mod auto_failover;
pub mod bucket_restore;
mod compat;
pub mod export;
pub mod import;
pub mod operator;
pub mod recover;
pub mod recovery;
mod recovery_number;
pub mod restore;
pub mod sizing;
pub mod survey;
pub mod takeover;
#[cfg(test)]
mod tests;
