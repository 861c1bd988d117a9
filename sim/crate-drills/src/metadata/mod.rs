//! The drills of `crates/metadata`.

pub mod limits;
mod partition;
pub mod rows;
