//! The commands, in one folder for each heading of `keepstone --help`.
//!
//! Each command has a file. One with many subcommands or steps has further files.

pub mod cluster;
pub mod data_management;
pub mod getting_started;
pub mod manual;
pub mod permissions;
pub mod recovery;
pub mod watching;
