//! The commands under "Set up and change a cluster": its nodes, drives, zones, storage classes and partitions.

pub mod adopt;
pub mod bootstrap;
pub mod class;
pub mod drain;
pub mod drive;
pub mod drive_add;
pub mod drive_failover;
pub mod drive_list;
pub mod init;
pub mod join;
pub mod node;
pub mod ok_to_stop;
pub mod partition;
pub mod plan;
pub mod reshape;
pub mod secret;
pub mod settings;
