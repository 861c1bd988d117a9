#![doc = include_str!("../README.md")]

mod comparison;
mod daily;
mod faults;
mod gap;
mod inspection;
pub mod link;
mod marking;
mod remote_rules;
pub mod stranded;
mod strays;
mod summary;
pub mod verifier;

pub use faults::LinkFault;
pub use gap::{Gap, GapKind, LinkVerdict, VerifyOptions, VerifyTotals};
pub use link::ReplicationLink;
pub use summary::LinkSummary;
