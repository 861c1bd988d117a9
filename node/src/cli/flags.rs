//! The flags that several commands share, the parsers of their values, and their defaults from variables and files.

pub(crate) mod admin_flags;
pub(crate) mod audit_flags;
pub(crate) mod default_config;
pub(crate) mod duration;
pub(crate) mod label;
pub(crate) mod leniency;
pub(crate) mod list;
pub(crate) mod maximum;
pub(crate) mod minio_arguments;
pub(crate) mod mirror_flags;
pub(crate) mod preview;
pub(crate) mod ready_made;
pub(crate) mod remote_flags;
pub(crate) mod size;
pub(crate) mod store_flags;
pub(crate) mod variables;
