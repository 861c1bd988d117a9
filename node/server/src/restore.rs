//! A node's side of `keepstone metadata-group restore` and `keepstone drive failover`: it takes the steps that one command sends it.

pub(crate) mod agent;
pub mod messages;
