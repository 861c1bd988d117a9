//! The drills of `crates/control` and `crates/placement`.

pub(crate) mod claims;
pub(crate) mod leader;
pub mod lookup;
pub(crate) mod root;
pub(crate) mod spread;
pub(crate) mod volumes;
