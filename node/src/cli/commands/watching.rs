//! The commands under "Watch and check": usage, live requests, the health of one node, and scrubs.

pub mod health;
pub mod scrub;
pub mod trace;
pub mod usage;
