//! Tells the replication tasks that a resync has asked for from those that clients and backfills make.
//!
//! After a recovery, only a resync may put this side's past over what a plain remote has. Below level 11 a task does not say what made it:
//! a resync and a change of a lock leave the same row. A link numbers its changes, so the resync notes in the directory which numbers the
//! link gave out while it ran.
//!
//! Always holds: a mark counts for one link of one partition, and ends with that partition's next recovery. Without a mark the worker
//! sends less, so a lost one does no harm. Older releases ignore the row.

use metadata::replication::{LinkId, LinkStatus};
use protocol::{BucketId, GroupId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The end of a mark whose resync has not ended.
const OPEN: u64 = u64::MAX;

/// A row of the directory, named by [`link_row_name`]. The order of fields is a disk format.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ResyncMarks(BTreeMap<GroupId, ResyncMark>);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct ResyncMark {
    recovery_number: u64,
    link: LinkId,
    /// The resync's changes have numbers above this, and up to `through`.
    after: u64,
    through: u64,
}

/// A link in a partition that was recovered.
pub struct RecoveredLink {
    pub partition: GroupId,
    /// Of the partition's last recovery.
    pub recovery_number: u64,
    pub status: LinkStatus,
}

impl control::Row for ResyncMarks {
    const TABLE: &'static str = "link-resync";
    const ROWS_MAX: usize = 10_000;
}

impl ResyncMarks {
    /// Whether `link` gave out the number `change` while a resync ran.
    pub fn covers(&self, link: &RecoveredLink, change: u64) -> bool {
        self.mark_of(link).is_some_and(|mark| mark.after < change && change <= mark.through)
    }

    /// A resync is about to queue versions on `link`.
    pub fn open(&mut self, link: &RecoveredLink) {
        // The backfill's tasks would pass for the resync's.
        if link.status.is_backfilling {
            return;
        }
        // Tasks of an earlier resync may still be pending, and this one does not queue those again.
        let after = self.mark_of(link).map_or(link.status.sequence, |earlier| earlier.after);
        self.0.insert(link.partition, ResyncMark { recovery_number: link.recovery_number, link: link.status.id, after, through: OPEN });
    }

    /// The resync queues nothing more on `link`.
    pub fn close(&mut self, link: &RecoveredLink) {
        if let Some(mark) = self.mark_of(link).filter(|mark| mark.through == OPEN) {
            self.0.insert(link.partition, ResyncMark { through: link.status.sequence, ..mark });
        }
    }

    fn mark_of(&self, link: &RecoveredLink) -> Option<ResyncMark> {
        self.0.get(&link.partition).copied().filter(|mark| mark.recovery_number == link.recovery_number && mark.link == link.status.id)
    }
}

/// The name of a link's rows in the directory. `remote` is the name of the remote's row, `ACCOUNT/NAME`.
pub fn link_row_name(bucket: BucketId, remote: &str) -> String {
    format!("{}:{}", bucket.0, remote.split_once('/').map_or(remote, |(_, name)| name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(partition: u64, recovery_number: u64, id: u64, sequence: u64) -> RecoveredLink {
        let status = LinkStatus {
            bucket: BucketId(1),
            remote: "1/r".into(),
            id: LinkId(id),
            paused: None,
            is_disabled: false,
            is_backfilling: false,
            pending: Default::default(),
            failed: Default::default(),
            sent: Default::default(),
            oldest_ms: None,
            problem: None,
            first_pending: None,
            first_failed: None,
            sequence,
            backfilled_through: 0,
            retry_through: 0,
        };
        RecoveredLink { partition: GroupId(partition), recovery_number, status }
    }

    #[test]
    fn a_mark_covers_only_the_changes_of_its_link_while_resyncs_ran() {
        let at = |sequence| link(1, 7, 3, sequence);
        let covered = |marks: &ResyncMarks| Vec::from_iter((0..12).filter(|change| marks.covers(&at(0), *change)));
        let mut marks = ResyncMarks::default();
        let mut backfilling = at(2);
        backfilling.status.is_backfilling = true;
        marks.open(&backfilling);
        assert!(covered(&marks).is_empty());
        marks.open(&at(4));
        marks.close(&at(6));
        marks.close(&at(7));
        assert_eq!(covered(&marks), [5, 6]);
        assert_eq!(protocol::wire::encode(&marks), [1, 1, 1, 7, 3, 4, 6], "the stored bytes");
        assert!([link(2, 7, 3, 0), link(1, 8, 3, 0), link(1, 7, 4, 0)].iter().all(|other| !marks.covers(other, 5)));
        marks.open(&at(7));
        assert_eq!(covered(&marks), [5, 6, 7, 8, 9, 10, 11]);
    }
}
