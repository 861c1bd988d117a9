//! The drills of `crates/metadata`.

pub(crate) mod limits;
mod partition;
pub(crate) mod rows;
