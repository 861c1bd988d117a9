//! The commands, in one folder for each heading of `keepstone --help`.
//!
//! Each command has a file. One with many subcommands or steps has further files.

pub(crate) mod cluster;
pub(crate) mod data_management;
pub(crate) mod getting_started;
pub(crate) mod manual;
pub(crate) mod permissions;
pub(crate) mod recovery;
pub(crate) mod watching;
