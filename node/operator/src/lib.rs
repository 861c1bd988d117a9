#![doc = include_str!("../README.md")]

pub mod admin_rpc;
pub mod answers;
pub mod bucket_restore;
pub mod import;
pub mod operator;
pub mod recover;
mod recovery_number;
pub mod restore;
pub mod sizing;
pub mod survey;
pub mod takeover;
#[cfg(test)]
mod tests;
