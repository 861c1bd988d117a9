//! Checks that a new version is stored with the time that its command brought. Clients cannot check that for a marker that a lifecycle makes.

use super::replies::accepted;
use super::versions::made_by;
use crate::violation::Violation;
use consensus::rows::MemoryRows;
use metadata::commands::Command;
use metadata::{AppliedWrite, ExpiryStep};
use protocol::{BucketId, Revision};

/// A version takes the time of the one before it, if that is later by at most so much.
const AHEAD_MS_MAX: u64 = 15 * 60 * 1000;

/// `command` was just applied to `rows`, with `reply`.
pub(super) fn judge(command: &Command, reply: &[u8], rows: &MemoryRows) -> Vec<Violation> {
    let made = || accepted::<AppliedWrite>(reply).into_iter();
    match command {
        Command::Put { bucket, key, record, .. } => {
            made().filter_map(|write| wrong(rows, *bucket, key, write.revision, record.modified_ms)).collect()
        }
        Command::CopyOntoItself { bucket, key, copy } => {
            made().filter_map(|write| wrong(rows, *bucket, key, write.revision, copy.modified_ms)).collect()
        }
        Command::Delete { bucket, key, version: None, modified_ms, .. } => {
            made().filter(|write| write.marker).filter_map(|write| wrong(rows, *bucket, key, write.revision, *modified_ms)).collect()
        }
        Command::Expire { bucket, now_ms, .. } | Command::LifecycleStep { bucket, now_ms, .. } => {
            let hidden = accepted::<ExpiryStep>(reply).into_iter().flat_map(|step| step.gone).filter(|gone| gone.marker.is_some());
            hidden.filter_map(|gone| wrong(rows, *bucket, &gone.key, gone.revision, *now_ms)).collect()
        }
        _ => Vec::new(),
    }
}

fn wrong(rows: &MemoryRows, bucket: BucketId, key: &str, revision: Revision, brought_ms: u64) -> Option<Violation> {
    let stored_ms = made_by(rows, bucket, key, revision)?.1.modified_ms();
    let text = || format!("revision {revision} of {key} was made at {brought_ms} ms, and is stored as of {stored_ms} ms");
    stored_ms.checked_sub(brought_ms).is_none_or(|ahead| ahead > AHEAD_MS_MAX).then(|| Violation::new("stamped-when-made", text()))
}
