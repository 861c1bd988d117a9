//! The drill of `crates/consensus` that also judges the node's survey of damaged logs. The other one is in `crate-drills`.

pub(crate) mod host;

use crate_drills::consensus::watch;
