//! The commands under "Watch and check": usage, live requests, the audit stream, the health of one node, and scrubs.

pub(crate) mod audit;
pub(crate) mod health;
pub(crate) mod scrub;
pub(crate) mod trace;
pub(crate) mod usage;
