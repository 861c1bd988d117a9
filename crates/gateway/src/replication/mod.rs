//! Bucket replication: its configuration, the keys that a bucket accepts replicas from, and the worker that sends versions.

pub(crate) mod clock;
pub(crate) mod configuration;
mod digests;
pub(crate) mod worker;

pub use crate::buckets::replication::{SettingError, accept, finish_import, withdraw};
pub use configuration::rules_of;
pub use digests::DigestReader;
