//! The drills of `crates/placement`.

pub mod caches;
pub mod claims;
pub mod leader;
pub mod root;
pub mod spread;
pub mod volumes;
