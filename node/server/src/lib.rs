#![doc = include_str!("../README.md")]

pub mod backup;
mod compat;
pub mod config;
pub mod discovery;
pub mod drives;
pub mod file_edits;
pub mod health;
pub mod inspect;
pub mod look_alikes;
mod map_follower;
mod memory;
pub mod notes;
pub mod plural;
pub mod raft_groups;
pub mod replication;
pub mod restore;
pub mod secrets;
pub mod settings;
pub mod splitting;
pub mod start;
pub mod table_follower;
