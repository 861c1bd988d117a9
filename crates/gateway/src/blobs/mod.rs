//! Object bodies as erasure-coded blobs on the drives.
//!
//! - [`mod@write`] cuts a body into blobs and stores them in open [`volumes`]. [`orphans`] deletes the blobs of failed writes.
//!   On a full store, a write may wait in [`space_wait`], if the [`space_forecast`] gives it a chance.
//! - [`read`] fetches blobs into a [`window`], which [`pieces`] streams to the client. [`reads`] tracks the reads in progress.
//!   Blobs that clients read repeatedly come from the [`cache`].
//! - Both paths pass a [`throttle`], wait while slots work, and give up after an [`outage`]. They hedge a slot that lags behind others at
//!   its [`distance`], and avoid the drives in [`suspects`].
//! - [`copier`] uses both to move stored blobs to other volumes.
//! - [`errors`] words the failures of both for S3's clients.

pub(crate) mod cache;
pub(crate) mod copier;
mod distance;
pub(crate) mod errors;
pub(crate) mod orphans;
mod outage;
pub(crate) mod pieces;
pub(crate) mod read;
pub(crate) mod reads;
mod rotation;
pub(crate) mod space_forecast;
pub(crate) mod space_wait;
pub(crate) mod suspects;
mod throttle;
pub(crate) mod volumes;
mod window;
pub(crate) mod write;
