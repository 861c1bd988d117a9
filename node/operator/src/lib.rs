#![doc = include_str!("../README.md")]

pub mod admin_rpc;
pub mod answers;
pub mod audit_search;
pub mod auto_failover;
pub mod bucket_restore;
pub mod freeing;
pub mod import;
pub mod minio_admin;
pub mod operator;
pub mod recovery;
mod retry_budget;
pub mod sizing;
#[cfg(test)]
mod tests;
