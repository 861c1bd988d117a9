//! [`CursorNote`]: how far each webhook has got in each ring. It is the note `audit-cursors` on one drive of the node.
//!
//! Always holds: a stored cursor is never ahead of what its webhook has accepted. So a note that is old, lost or damaged only repeats posts.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures::future::join_all;
use runtime::disk::Disk;
use runtime::note::Note;
use runtime::sync::Notify;
use runtime::time::sleep;
use serde::{Deserialize, Serialize};

use super::ring::AuditRing;
use super::ring_file::{check_room, run};

const NOTE: Note<Cursors> = Note::framed("audit-cursors", furthest);
/// The pause after a write. A restart repeats the posts of so long.
const KEEP_EVERY: Duration = Duration::from_secs(5);

/// A webhook's name, and when it was added.
pub(super) type WebhookId = (String, u64);
type Cursors = BTreeMap<WebhookId, [RingCursor; 3]>;

/// The order of the fields is a stored format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug, Serialize, Deserialize)]
pub(super) struct RingCursor {
    /// The first sequence number that is still to be posted. 0: the webhook is new.
    pub next: u64,
    /// The time of the last record that was accepted, or 0.
    pub time_ms: u64,
}

pub(super) struct CursorNote {
    cursors: Mutex<Cursors>,
    moved: Notify,
}

impl CursorNote {
    pub(super) async fn read(disks: &[Arc<dyn Disk>]) -> CursorNote {
        let mut reads = Vec::new();
        for disk in disks {
            let own = disk.clone();
            reads.push(run(disk, move || NOTE.try_read_blocking(&own)));
        }
        let cursors = NOTE.merge(join_all(reads).await.into_iter().flatten()).intact().unwrap_or_default();
        CursorNote { cursors: Mutex::new(cursors), moved: Notify::new() }
    }

    /// Waits until a cursor has moved, writes the note to the first of `disks` that takes it, and pauses.
    pub(super) async fn keep_next(&self, disks: impl Fn() -> Vec<Arc<dyn Disk>>) {
        self.moved.notified().await;
        if !self.write(disks()).await {
            self.moved.notify_one();
        }
        sleep(KEEP_EVERY).await;
    }

    pub(super) fn get(&self, webhook: &WebhookId, ring: AuditRing) -> RingCursor {
        self.cursors().get(webhook).map(|cursors| cursors[ring as usize]).unwrap_or_default()
    }

    pub(super) fn set(&self, webhook: &WebhookId, ring: AuditRing, cursor: RingCursor) {
        self.cursors().entry(webhook.clone()).or_default()[ring as usize] = cursor;
        self.moved.notify_one();
    }

    /// Forgets the cursors of all other webhooks.
    pub(super) fn retain(&self, exists: impl Fn(&WebhookId) -> bool) {
        self.cursors().retain(|webhook, _| exists(webhook));
    }

    async fn write(&self, disks: Vec<Arc<dyn Disk>>) -> bool {
        for disk in disks {
            let own = disk.clone();
            let cursors = self.cursors().clone();
            let keep = move || own.verify().and_then(|()| check_room(&*own)).and_then(|()| NOTE.keep_blocking(&own, &cursors));
            match run(&disk, keep).await {
                Ok(()) => return true,
                Err(error) => tracing::debug!(%error, "a drive does not take the cursors of audit webhooks"),
            }
        }
        false
    }

    fn cursors(&self) -> MutexGuard<'_, Cursors> {
        self.cursors.lock().expect("nothing panics under this lock")
    }
}

/// Each copy was true when it was written.
fn furthest(mut one: Cursors, other: Cursors) -> Cursors {
    for (webhook, cursors) in other {
        for (own, cursor) in one.entry(webhook).or_default().iter_mut().zip(cursors) {
            *own = cursor.max(*own);
        }
    }
    one
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cursors(added_ms: u64, numbers: [u64; 3]) -> Cursors {
        Cursors::from([(("a".to_owned(), added_ms), numbers.map(|next| RingCursor { next, time_ms: 9 }))])
    }

    #[test]
    fn the_stored_bytes_stay_as_they_are() {
        assert_eq!(hex::encode(&NOTE.encode(&cursors(7, [1, 2, 3]))[4..]), "0101016107010902090309");
    }

    #[test]
    fn copies_merge_ring_by_ring_and_a_namesake_inherits_nothing() {
        assert_eq!(furthest(cursors(7, [1, 5, 3]), cursors(7, [2, 4, 3])), cursors(7, [2, 5, 3]));
        assert_eq!(furthest(cursors(7, [9; 3]), cursors(8, [1; 3]))[&("a".to_owned(), 8)][0].next, 1);
    }
}
