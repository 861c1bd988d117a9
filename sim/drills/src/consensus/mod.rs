//! The drills of `crates/consensus`.

pub mod group;
pub mod host;
