//! Event notifications: the configurations of buckets, and messages. `background/events.rs` posts them.
//!
//! Always holds: the store connects only to addresses that the operator gave. An S3 client names a target of the bucket's account.

pub(crate) mod configuration;
pub(crate) mod message;
pub(crate) mod minio;

pub use minio::MINIO_PREFIX;
