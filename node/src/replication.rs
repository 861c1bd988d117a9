//! Bucket replication as the operator sees it: how far each link is, and whether its remote has what it acknowledged.
//!
//! A *link* is a bucket with one remote that its rules name. `gateway::replication` sends the versions.

mod comparison;
mod daily;
mod link;
mod summary;
pub(crate) mod verifier;

pub use comparison::{Difference, DifferenceKind};
pub use link::ReplicationLink;
pub use summary::LinkSummary;
pub use verifier::{VerifyOptions, VerifyTotals};
