//! The audit stream: who has changed or deleted what, as this node saw it.
//!
//! The stream belongs to the operator, so it lies in no bucket, which a tenant, a quota or a paused store could close. Each node keeps
//! its own records in files, in three [rings](AuditRing) that drop their oldest file when they are full. A record goes to a queue in
//! memory, and each second the writer syncs what has come. A time in which records may be missing is a [gap](AuditGap).
//! [Delivery](AuditDelivery) to webhooks reads the same files. `docs/internals/formats/audit.md` has their layout.
//!
//! Always holds: no request waits or fails for its record. Queue and rings are bounded, and what is lost lies in a gap.

mod courier;
mod cursors;
mod frame;
mod gap;
mod message;
mod query;
mod queue;
mod reader;
mod record;
mod retention;
mod ring;
mod ring_file;
mod settings;
mod stream;
mod writer;

pub use courier::AuditDelivery;
pub use gap::{AuditGap, GapCause};
pub use query::{AuditFilter, AuditPage, AuditQuery, PAGE_RECORDS_MAX};
pub use record::{AuditRecord, cut, log_change};
pub use ring::AuditRing;
pub use settings::{AuditMode, AuditSettings};
pub use stream::{AuditStream, PendingRecord};

pub(crate) use record::VerifiedKey;
pub(crate) use ring::RequestEffect;

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;
