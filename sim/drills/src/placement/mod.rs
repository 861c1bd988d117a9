//! The drills of `crates/placement`. The drill `root` shares its model with the judge, and is in [`crate::root`].

pub mod caches;
pub mod claims;
pub mod leader;
pub mod spread;
pub mod volumes;
