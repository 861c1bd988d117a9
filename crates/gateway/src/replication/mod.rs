//! Bucket replication: its configuration, and the comparison of a version with its copy.
//! `buckets/replication.rs` changes the keys that a bucket accepts replicas from, and `background/replication/` sends the versions.

pub(crate) mod clock;
pub(crate) mod configuration;
mod copy_headers;
mod digests;
mod resync_marks;

pub use crate::values::encoded_words::decode as decode_words;
pub use crate::values::text::shown as original_header;
pub use configuration::rules_of;
pub use copy_headers::differing_headers;
pub use digests::DigestReader;
pub use resync_marks::{RecoveredLink, ResyncMarks, link_row_name};
