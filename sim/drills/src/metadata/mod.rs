//! The drills of `crates/metadata`. Their models of a partition overlap: extend only that of [`rows`].

pub mod fences;
pub mod garbage;
pub mod limits;
mod partition;
pub mod rows;
