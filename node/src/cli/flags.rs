//! The flags that several commands share, the parsers of their values, and their defaults from variables and files.

pub mod admin_flags;
pub mod default_config;
pub mod duration;
pub mod label;
pub mod leniency;
pub mod list;
pub mod maximum;
pub mod minio_arguments;
pub mod mirror_flags;
pub mod preview;
pub mod ready_made;
pub mod remote_flags;
pub mod size;
pub mod store_flags;
pub mod variables;
