//! Bucket replication as the operator sees it: how far each link is, and whether a client sees the same on both of its sides.
//!
//! A *link* is a bucket with one remote that its rules name. `gateway::replication` sends the versions.

mod comparison;
mod daily;
mod gap;
mod inspection;
pub mod link;
mod remote_rules;
pub mod stranded;
mod strays;
mod summary;
pub mod verifier;

pub use gap::{Difference, DifferenceKind, Gap, GapKind, LinkVerdict, VerifyOptions, VerifyTotals};
pub use link::ReplicationLink;
pub use summary::LinkSummary;
