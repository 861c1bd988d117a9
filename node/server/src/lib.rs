#![doc = include_str!("../README.md")]

mod compat;
pub mod inspect;
mod monitoring;
pub mod splitting;
pub mod start;
#[cfg(test)]
mod tests;

pub use compat::{
    backup, config, discovery, drives, file_edits, health, look_alikes, notes, plural, raft_groups, replication, restore, secrets,
    settings, table_follower,
};
