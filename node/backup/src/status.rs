//! What the status and the metrics say about backups.

use crate::BackupSummary;
use node_local::units::{lasting, size};
use std::time::Duration;

/// A scheduled backup may be late by its interval, or by this much if that is more.
const LATE_S_MIN: u64 = 600;

impl BackupSummary {
    /// The last backup and the schedule, with warnings. Empty if there is neither, and nothing is held.
    pub fn lines(&self) -> Vec<String> {
        self.line().into_iter().chain(self.warning().map(|warning| format!("warning: {warning}"))).collect()
    }

    /// The first of [`lines`](Self::lines), without the warning.
    pub fn line(&self) -> Option<String> {
        let mut parts = Vec::from_iter(self.last.iter().zip(self.age_s).map(|(id, age)| format!("{id}, {} old", seconds(age))));
        parts.extend(self.hold_ends_in_s.map(|left| format!("its hold ends in {}", seconds(left))));
        parts.extend(self.held().map(|held| format!("{held} of deleted or moved data are held")));
        parts.extend(self.remote.iter().zip(self.every_s).map(|(remote, every)| format!("scheduled every {} to {remote}", seconds(every))));
        (!parts.is_empty()).then(|| format!("metadata backup: {}", parts.join("; ")))
    }

    /// Set if the last backup's hold has ended, or is in its last quarter.
    pub fn warning(&self) -> Option<String> {
        let when = match (self.age_s?, self.hold_ends_in_s) {
            (_, None) => "has ended, so",
            (age, Some(left)) if left < age / 3 => "ends soon; after that",
            _ => return None,
        };
        Some(format!("the last backup's hold {when} a restore loses the objects that were replaced since: take a new backup"))
    }

    /// The problems of the schedule. `is_short_of_space` adds what is held.
    pub fn troubles(&self, is_short_of_space: bool) -> Vec<String> {
        let late = self.due_for_s.filter(|due| self.every_s.is_some_and(|every| *due > every.max(LATE_S_MIN)));
        let lines = [
            self.failure.as_ref().map(|why| format!("the scheduled backup failed, and will be retried: {why}")),
            late.map(|late| format!("the scheduled backup is {} late: see `keepstone backup list`", seconds(late))),
            self.crowding().filter(|_| is_short_of_space),
        ];
        lines.into_iter().flatten().collect()
    }

    /// Names, meanings and values. What is unknown has no sample.
    pub fn gauges(&self) -> [(&'static str, &'static str, Option<u64>); 4] {
        let hold_s = self.age_s.map(|_| self.hold_ends_in_s.unwrap_or(0));
        [
            ("cluster_backup_age_seconds", "The time since the last completed metadata backup began", self.age_s),
            ("cluster_backup_hold_seconds", "What is left of its hold", hold_s),
            ("cluster_backup_held_bytes", "Deleted or moved object bytes that backups hold", self.held_bytes),
            ("cluster_backup_failing", "1 if the scheduled backup failed or is late", Some((!self.troubles(false).is_empty()).into())),
        ]
    }

    /// What to tell a store that is short of space. `None` if backups hold nothing.
    pub fn crowding(&self) -> Option<String> {
        Some(format!("backups hold {} of deleted or moved data, and deleting frees nothing: see `keepstone backup release`", self.held()?))
    }

    fn held(&self) -> Option<String> {
        self.held_bytes.filter(|bytes| *bytes > 0).map(size)
    }
}

fn seconds(seconds: u64) -> String {
    lasting(Duration::from_secs(seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failing_schedule_or_a_full_store_is_a_problem() {
        assert!(BackupSummary::default().lines().is_empty() && BackupSummary::default().troubles(true).is_empty());
        let old = BackupSummary { age_s: Some(900), hold_ends_in_s: Some(99), held_bytes: Some(1), ..BackupSummary::default() };
        assert!(old.troubles(false).is_empty() && old.lines()[1].contains("ends soon") && old.troubles(true)[0].contains("backup release"));
        let late = |due_for_s| BackupSummary { every_s: Some(3600), due_for_s: Some(due_for_s), ..old.clone() }.troubles(false).len();
        assert_eq!([late(3600), late(3601)], [0, 1]);
        assert!(BackupSummary { failure: Some("why".into()), ..old }.troubles(false)[0].ends_with("why"));
    }
}
