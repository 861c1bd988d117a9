//! Access logs. A request's line goes to a queue in memory, each second to a spool file, and later as part of an object into the target
//! bucket.
//!
//! Always holds: no request waits or fails for its line. Queue and spool are bounded; what does not fit is dropped and counted.

pub(crate) mod expiries;
mod line;
pub(crate) mod logged_request;
pub(crate) mod queue;
mod spool;
mod spool_file;

pub use spool::Spool;
