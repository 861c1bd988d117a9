//! What the simulator shares with the drills of single crates: how a process runs one seed, and the judges that need no cluster.
//!
//! It depends on neither the node nor the gateway. So those drills can run after an edit without a build of either.
#![cfg(madsim)]

pub mod armed;
pub mod canary;
pub mod counters;
pub mod driver;
pub mod exposure;
pub mod fail_fast;
pub mod hazards;
pub mod inventory;
pub mod log;
pub mod outsider;
pub mod panics;
pub mod passages;
pub mod root;
pub mod steps;
pub mod subject;

use jepsen_like::violation;
