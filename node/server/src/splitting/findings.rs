//! What a node has found out about the partitions that it leads.
//!
//! Always holds: a finding counts only in the term in which it was made.

use super::load::MeasuredLoad;
use control::partitions::{PartitionLoad, PartitionReport, SplitObstacle};
use metadata::Position;
use protocol::GroupId;
use runtime::time::Instant;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// A file may change this long after its last command, by a checkpoint. From then on, this is the time between two looks at it.
const QUIET: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct LedPartitions(Mutex<BTreeMap<GroupId, LeaderFindings>>);

/// Of one partition in one term.
#[derive(Clone, Default)]
pub(super) struct LeaderFindings {
    pub term: u64,
    /// Its range lies within the one that the root group's table gives it.
    pub is_checked: bool,
    pub is_splitting: bool,
    /// Since when it is pruned and has no open split. Only then does its size tell whether it should split.
    pub settled: Option<Instant>,
    pub file_bytes: Option<u64>,
    pub file_watch: FileWatch,
    pub measured: Option<MeasuredSize>,
    /// The position that halves its load, while there is one.
    pub load_border: Option<Position>,
    pub obstacle: Option<SplitObstacle>,
    /// Why the last round of its leader failed.
    pub failure: Option<String>,
}

#[derive(Clone, Copy)]
pub(super) struct MeasuredSize {
    pub used_bytes: u64,
    pub at: Instant,
    /// The log index up to which it was applied.
    pub applied: u64,
}

/// Paces the looks at one file.
#[derive(Clone, Copy, Default)]
pub(super) struct FileWatch {
    /// The applied index, and when it was first seen.
    changed: Option<(u64, Instant)>,
    looked: Option<Instant>,
}

impl FileWatch {
    /// Whether to look at the file now. If so, that look counts as made.
    pub(super) fn take_look(&mut self, applied: u64, at: Instant) -> bool {
        self.changed.take_if(|(last, _)| *last != applied);
        let (_, changed) = *self.changed.get_or_insert((applied, at));
        let is_due = at < changed + QUIET || self.looked.is_none_or(|looked| at >= looked + QUIET);
        if is_due {
            self.looked = Some(at);
        }
        is_due
    }
}

impl LedPartitions {
    /// The node leads exactly these partitions, in these terms.
    pub(super) fn follow(&self, terms: &BTreeMap<GroupId, u64>) {
        let mut all = self.lock();
        all.retain(|partition, findings| terms.get(partition) == Some(&findings.term));
        for (partition, term) in terms {
            all.entry(*partition).or_insert_with(|| LeaderFindings { term: *term, ..LeaderFindings::default() });
        }
    }

    /// `None`, and no change, once the term is over.
    pub(super) fn edit<T>(&self, partition: GroupId, term: u64, edit: impl FnOnce(&mut LeaderFindings) -> T) -> Option<T> {
        self.lock().get_mut(&partition).filter(|findings| findings.term == term).map(edit)
    }

    pub(super) fn is_checked(&self, partition: GroupId, term: u64) -> bool {
        self.edit(partition, term, |findings| findings.is_checked) == Some(true)
    }

    pub(super) fn all(&self) -> BTreeMap<GroupId, LeaderFindings> {
        self.lock().clone()
    }

    /// One for each partition whose file size is known.
    pub(super) fn reports(&self) -> Vec<PartitionReport> {
        let report = |(partition, findings): (&GroupId, &LeaderFindings)| {
            let mut report = PartitionReport::new(*partition, findings.file_bytes?);
            report.used_bytes = findings.measured.map(|measured| measured.used_bytes);
            (report.obstacle, report.is_splitting) = (findings.obstacle.clone(), findings.is_splitting);
            Some(report)
        };
        self.lock().iter().filter_map(report).collect()
    }

    /// Keeps the borders of the partitions that the node leads, and returns their loads.
    pub(super) fn note_loads(&self, mut measured: BTreeMap<GroupId, MeasuredLoad>) -> Vec<PartitionLoad> {
        let note = |(partition, findings): (&GroupId, &mut LeaderFindings)| {
            let (load, border) = measured.remove(partition).unzip();
            findings.load_border = border.flatten();
            load
        };
        self.lock().iter_mut().filter_map(note).collect()
    }

    /// Of the first partition that has one.
    pub(super) fn failure(&self) -> Option<String> {
        self.lock().iter().find_map(|(partition, findings)| Some(format!("partition {partition}: {}", findings.failure.as_ref()?)))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupId, LeaderFindings>> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use runtime::time::now;

    #[test]
    fn the_file_of_an_idle_partition_is_looked_at_once_a_minute() {
        let (mut watch, begun) = (FileWatch::default(), now());
        let looks = [(1, 0), (1, 59), (1, 60), (1, 118), (1, 119), (1, 120), (2, 121), (2, 122)];
        let taken = looks.map(|(applied, seconds)| watch.take_look(applied, begun + Duration::from_secs(seconds)));
        assert_eq!(taken, [true, true, false, false, true, false, true, true]);
    }

    #[test]
    fn a_check_of_the_range_does_not_outlive_its_term() {
        let (led, partition) = (LedPartitions::default(), GroupId(1));
        let check = |term| led.edit(partition, term, |findings| findings.is_checked = true);
        led.follow(&[(partition, 3)].into());
        check(3);
        assert_eq!([3, 4].map(|term| led.is_checked(partition, term)), [true, false]);
        led.follow(&[(partition, 4)].into());
        check(3);
        assert_eq!([3, 4].map(|term| led.is_checked(partition, term)), [false, false]);
    }
}
