//! The commands under "Watch and check": usage, live requests, the health of one node, and scrubs.

pub(crate) mod health;
pub(crate) mod scrub;
pub(crate) mod trace;
pub(crate) mod usage;
