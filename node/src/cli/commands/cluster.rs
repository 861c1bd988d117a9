//! The commands under "Set up and change a cluster": its nodes, drives, zones, storage classes and partitions.

pub(crate) mod adopt;
pub(crate) mod bootstrap;
pub(crate) mod class;
pub(crate) mod drain;
pub(crate) mod drive;
pub(crate) mod drive_add;
pub(crate) mod drive_failover;
pub(crate) mod drive_list;
pub(crate) mod init;
pub(crate) mod join;
pub(crate) mod node;
pub(crate) mod ok_to_stop;
pub(crate) mod partition;
pub(crate) mod plan;
pub(crate) mod reshape;
pub(crate) mod secret;
pub(crate) mod settings;
