//! The drill of `crates/placement` that needs a cluster. The others are in `crate-drills`.

pub(crate) mod caches;
