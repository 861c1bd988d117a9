//! What the root leader knows only in memory: the health of nodes and drives, their clocks and loads, and which volumes go to writers.
//!
//! Always holds: any of it may be stale or lost. The [service](crate::service) acts on it only by commands that are checked again.

pub(crate) mod clock_watch;
pub(crate) mod copy_hold;
pub(crate) mod link_rates;
pub mod liveness;
pub(crate) mod loads;
pub mod open_volumes;
pub(crate) mod reach;
pub(crate) mod rebuild_delays;
