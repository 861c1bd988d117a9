//! [`WaitingMarks`]: the age marks whose date has not come yet, and the note `ages` that keeps them across a restart.
//!
//! An age mark says that a partition had made a revision by a date. While cluster time lags after a stop, that date comes from the clocks,
//! and lies ahead of cluster time. The mark cannot be sent yet, because a partition refuses to expire anything at a time before its last
//! mark. A store with short runs reaches the date only in its next run, so the node keeps the mark on its drives.
//!
//! Always holds: a mark stays true however late or often it is sent, unless its partition has lost the marked revision. Such a mark is
//! dropped if the partition is below that revision, or its last election has jumped over it. After an acceptance of the clocks, a partition
//! ignores all earlier marks. A lost mark only makes objects younger.

use futures::future::join_all;
use protocol::lifecycle::DAY_MS;
use protocol::{GroupId, Revision};
use runtime::disk::{self, Disk};
use runtime::note::Note;
use runtime::time::timeout;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const NOTE: Note<Marks> = Note::framed("ages", union);
/// The longest wait for a drive. One that takes longer keeps its former copy.
const DRIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Most marks that wait for one partition. Its newer rows get a mark once there is room again.
const MARKS_MAX: usize = 64;
/// Clocks that were slow by more need an acceptance when they are corrected, and that voids all marks.
const SLOW_CLOCK_MS_MAX: u64 = 30 * DAY_MS;

/// The date in milliseconds since 1970, the partition and its revision. It is a disk format.
type Marks = BTreeSet<(u64, GroupId, Revision)>;

#[derive(Default)]
pub(super) struct WaitingMarks {
    marks: Marks,
    /// What the note holds. `None` until it is read.
    noted: Option<Marks>,
}

impl WaitingMarks {
    pub(super) async fn read_note_once(&mut self, disks: Vec<Arc<dyn Disk>>) {
        if self.noted.is_none() {
            let copies = join_all(disks.iter().map(|disk| timeout(DRIVE_TIMEOUT, NOTE.read(disk)))).await;
            self.marks = NOTE.merge(copies.into_iter().flatten()).intact().unwrap_or_default();
            self.noted = Some(self.marks.clone());
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.marks.is_empty()
    }

    /// Raises a date that comes from the clocks to that of the latest waiting mark. The clocks may be slow now, and have been right then.
    /// The root leader notes its highest reading for the same reason, but cannot while its group takes no edits.
    pub(super) fn not_before_any(&self, date_ms: u64) -> u64 {
        let dates = self.marks.iter().map(|(at_ms, ..)| *at_ms);
        dates.filter(|at_ms| at_ms.saturating_sub(date_ms) <= SLOW_CLOCK_MS_MAX).fold(date_ms, u64::max)
    }

    /// Takes in the present revisions of some partitions, and the date by which they were made, if that is known.
    pub(super) fn add(&mut self, seen: &[(GroupId, Revision)], date_ms: Option<u64>) {
        let present = BTreeMap::from_iter(seen.iter().copied());
        // A mark of a higher revision is about writes that were lost. One of a later date says less than the new mark.
        self.marks.retain(|(at_ms, partition, revision)| {
            present.get(partition).is_none_or(|present| revision <= present && date_ms.is_none_or(|date_ms| *at_ms < date_ms))
        });
        let Some(date_ms) = date_ms else { return };
        let mut revisions: BTreeMap<GroupId, Vec<Revision>> = BTreeMap::new();
        for (_, partition, revision) in &self.marks {
            revisions.entry(*partition).or_default().push(*revision);
        }
        for (partition, revision) in present {
            if revisions.get(&partition).is_none_or(|waiting| waiting.len() < MARKS_MAX && !waiting.contains(&revision)) {
                self.marks.insert((date_ms, partition, revision));
            }
        }
    }

    /// Removes the marks that a walk at `now_ms` has reached, and returns them, oldest first.
    pub(super) fn take_reached(&mut self, now_ms: u64) -> Marks {
        let (reached, waiting): (Marks, Marks) = std::mem::take(&mut self.marks).into_iter().partition(|(at_ms, ..)| *at_ms <= now_ms);
        self.marks = waiting;
        reached
    }

    /// Stores the marks that are ahead of `cluster_ms`, and returns whether a drive has them. The others wait only for a slow clock on this
    /// node. They stay in memory, so that an idle store writes no note.
    pub(super) async fn keep_note(&mut self, cluster_ms: u64, disks: Vec<Arc<dyn Disk>>) -> bool {
        let ahead = Marks::from_iter(self.marks.iter().copied().filter(|(at_ms, ..)| *at_ms > cluster_ms));
        if self.noted.as_ref() == Some(&ahead) {
            return true;
        }
        let writes = disks.iter().map(|disk| {
            let own = disk.clone();
            let marks = ahead.clone();
            // No file must appear in a folder that was just emptied for a replacement.
            timeout(DRIVE_TIMEOUT, disk::run(disk, move || own.verify().and_then(|()| NOTE.keep_blocking(&own, &marks))))
        });
        let is_kept = join_all(writes).await.into_iter().flatten().any(|written| written.is_ok());
        if !is_kept {
            return ahead.is_empty();
        }
        self.noted = Some(ahead);
        true
    }
}

/// Where two copies differ, a drive has missed a write. The marks of both are true.
fn union(mut one: Marks, other: Marks) -> Marks {
    one.extend(other);
    one
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITION: GroupId = GroupId(7);

    /// The marks that wait after these rounds, each with its revision and its date.
    fn after(rounds: impl IntoIterator<Item = (u64, Option<u64>)>) -> WaitingMarks {
        let mut waiting = WaitingMarks::default();
        rounds.into_iter().for_each(|(revision, date_ms)| waiting.add(&[(PARTITION, Revision(revision))], date_ms));
        waiting
    }

    fn take(waiting: &mut WaitingMarks, now_ms: u64) -> Vec<(u64, u64)> {
        waiting.take_reached(now_ms).into_iter().map(|(at_ms, _, revision)| (revision.0, at_ms)).collect()
    }

    #[test]
    fn a_mark_waits_for_its_date_and_keeps_it() {
        let mut waiting = after([(1, Some(100)), (2, Some(200)), (2, Some(250)), (3, None), (4, Some(400))]);
        assert_eq!([99, 399, 400].map(|now_ms| take(&mut waiting, now_ms)), [vec![], vec![(1, 100), (2, 200)], vec![(4, 400)]]);
        assert!(waiting.is_empty());
    }

    #[test]
    fn marks_of_fast_clocks_and_of_lost_writes_are_dropped() {
        assert_eq!(take(&mut after([(1, Some(100)), (2, Some(9000)), (3, Some(300))]), u64::MAX), [(1, 100), (3, 300)]);
        assert_eq!(take(&mut after([(1, Some(100)), (8, Some(200)), (5, None)]), u64::MAX), [(1, 100)]);
    }

    #[test]
    fn a_slow_clock_dates_nothing_before_a_mark_that_waits() {
        let waiting = after([(1, Some(40 * DAY_MS))]);
        assert_eq!([41, 33, 10, 9].map(|day| waiting.not_before_any(day * DAY_MS) / DAY_MS), [41, 40, 40, 9]);
    }

    #[test]
    fn only_the_oldest_marks_wait_if_there_are_too_many() {
        let taken = take(&mut after((1..100).map(|round| (round, Some(round)))), u64::MAX);
        assert_eq!((taken.len(), taken.last()), (MARKS_MAX, Some(&(64, 64))));
    }

    #[test]
    fn the_bytes_of_the_note_stay_as_documented() {
        assert_eq!(NOTE.encode(&after([(5, Some(300))]).marks)[4..], [1, 1, 0xac, 2, 7, 5]);
    }
}
