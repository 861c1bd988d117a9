//! The catalog of metadata backups, and their schedule. It is one row of the [directory](crate::directory), so each step is atomic.
//!
//! Always holds:
//! - Numbers rise. A backup whose hold has ended never completes, and is never held again.
//! - A backup is retired only for later ones that this row has as completed. So two leaders cannot prune each other's last backup.
//! - A backup is [`BackupState::Finishing`] before the root group is exported. So a restored root never abandons the backup that it came from.

use crate::{Directory, Error, Row};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub(crate) const NAME: &str = "catalog";
/// The most backups that one destination keeps, that have a hold, and that the catalog lists.
pub const KEEP_MAX: u32 = 48;
const HELD_MAX: usize = 64;
const ENTRIES_MAX: usize = 128;
/// A stored time that is further ahead came from wrong clocks.
const AHEAD_MS_MAX: u64 = 15 * 60_000;
/// Texts are cut to so many bytes, so that the row keeps its limit.
const TEXT_BYTES_MAX: usize = 400;

/// A disk format, like the types of its fields. Needs level 6.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackupCatalog {
    pub schedule: Option<BackupSchedule>,
    /// Why the last scheduled backup or its pruning failed, if it did.
    pub failure: Option<String>,
    /// By number: the start in seconds since 1970, raised if need be.
    pub entries: BTreeMap<u64, BackupEntry>,
}

/// The backups that the root leader takes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackupSchedule {
    /// The name of the remote's row.
    pub remote: String,
    pub every_ms: u64,
    pub keep: u32,
    pub hold_ms: u64,
    /// When it was set, in milliseconds since 1970.
    pub since_ms: u64,
}

/// One backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackupEntry {
    pub state: BackupState,
    /// In milliseconds since 1970. Unlike the number, it recovers from clocks that were ahead.
    pub started_ms: u64,
    /// For people.
    pub destination: String,
    pub is_scheduled: bool,
    /// The end of its hold in cluster time. `None` once the hold has ended.
    pub held_until_ms: Option<u64>,
}

/// How far a backup has come.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum BackupState {
    /// Its process raises the count while it lives.
    Running {
        heartbeats: u64,
    },
    /// Its manifest may exist.
    Finishing,
    /// With the size of its files.
    Completed {
        bytes: u64,
    },
    Failed(String),
    /// Later backups have replaced it, and its files may be deleted.
    Retired,
}

impl Row for BackupCatalog {
    const TABLE: &'static str = "backup";
    const ROWS_MAX: usize = 1;
}

/// Whether the schedule writes to the remote with this row name.
pub fn uses_remote(directory: &Directory, row_name: &str) -> bool {
    BackupCatalog::of(directory).schedule.is_some_and(|schedule| schedule.remote == row_name)
}

/// As much of `text` as the catalog stores.
pub fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}

impl BackupCatalog {
    /// The default if no backup was ever taken or scheduled.
    pub fn of(directory: &Directory) -> BackupCatalog {
        directory.get::<BackupCatalog>(NAME).as_deref().cloned().unwrap_or_default()
    }

    /// Enters a running backup under a number from `number_min` on. A scheduled one takes over from those of former leaders.
    /// `hold_ms` is from its start to the end of its hold. [`Error::Refused`] if too many are held.
    pub fn begin(&mut self, number_min: u64, destination: &str, is_scheduled: bool, hold_ms: Range<u64>) -> Result<u64, Error> {
        let former = self.entries.values_mut().filter(|entry| is_scheduled && entry.is_scheduled && entry.is_running());
        former.for_each(|entry| entry.fail("it was interrupted, and a later backup took over"));
        // Backups by hand cannot crowd out the schedule.
        if self.entries.values().filter(|entry| entry.held_until_ms.is_some() && entry.is_scheduled == is_scheduled).count() >= HELD_MAX {
            return Err(Error::Refused(format!("{HELD_MAX} backups have a hold already: end some with `keepstone backup release`")));
        }
        let number = self.entries.last_key_value().map_or(0, |(last, _)| last + 1).max(number_min);
        if self.entries.len() >= ENTRIES_MAX {
            let unheld = self.entries.iter().filter(|(_, entry)| entry.held_until_ms.is_none());
            let least = unheld.min_by_key(|(_, entry)| entry.is_completed()).map(|(number, _)| *number);
            self.entries.retain(|number, _| Some(*number) != least);
        }
        let (state, destination) = (BackupState::Running { heartbeats: 0 }, shortened(destination));
        self.entries
            .insert(number, BackupEntry { state, started_ms: hold_ms.start, destination, is_scheduled, held_until_ms: Some(hold_ms.end) });
        Ok(number)
    }

    /// Takes a backup to its next state. [`Error::Refused`] if its hold has ended.
    pub fn advance(&mut self, number: u64, state: BackupState) -> Result<(), Error> {
        let entry = self.entries.get_mut(&number).filter(|entry| entry.held_until_ms.is_some());
        entry.ok_or_else(|| Error::Refused("its hold ended or was released before it was complete".into()))?.state = state;
        Ok(())
    }

    /// Retires what is older than the `keep` newest completed backups of one kind, and returns the backups whose files may go. `stored`
    /// has those in one destination, each with whether its manifest is there. A held backup of the other kind stays.
    pub fn retire(&mut self, stored: &BTreeMap<u64, bool>, keep: u32, is_scheduled: bool) -> BTreeSet<u64> {
        let of_kind = self.entries.iter().rev().filter(|(_, entry)| entry.is_completed() && entry.is_scheduled == is_scheduled);
        let mut kept = of_kind.map(|(number, _)| *number).filter(|number| stored.get(number) == Some(&true));
        let Some(oldest_kept) = kept.nth(keep.max(1) as usize - 1) else { return BTreeSet::new() };
        let mut retired: BTreeSet<u64> = stored.range(..oldest_kept).map(|(number, _)| *number).collect();
        for (number, entry) in self.entries.range_mut(..oldest_kept) {
            if entry.is_scheduled != is_scheduled && entry.held_until_ms.is_some() {
                retired.remove(number);
            } else if retired.contains(number) || (is_scheduled && entry.is_scheduled) {
                (entry.state, entry.held_until_ms) = (BackupState::Retired, None);
            }
        }
        retired
    }

    /// Whether a partition is to keep its hold for this backup. A recovered root group may have forgotten one: that stays until a later
    /// backup is completed. So an outdated catalog never ends a new hold.
    pub fn wants_hold(&self, number: u64) -> bool {
        match self.entries.get(&number) {
            Some(entry) => entry.held_until_ms.is_some(),
            None => !self.entries.range(number..).any(|(_, later)| later.is_completed()),
        }
    }

    /// When the next scheduled backup is due, in milliseconds since 1970. The first one is due at once.
    pub fn due_ms(&self, now_ms: u64) -> Option<u64> {
        let (schedule, latest_ms) = (self.schedule.as_ref()?, now_ms + AHEAD_MS_MAX);
        let credible = (if schedule.since_ms > latest_ms { 0 } else { schedule.since_ms })..=latest_ms;
        let last = self.entries.values().rfind(|entry| entry.is_scheduled && entry.is_completed() && credible.contains(&entry.started_ms));
        Some(last.map_or(schedule.since_ms.min(now_ms), |entry| entry.started_ms + schedule.every_ms))
    }
}

impl BackupEntry {
    pub fn is_running(&self) -> bool {
        matches!(self.state, BackupState::Running { .. })
    }

    pub fn is_completed(&self) -> bool {
        matches!(self.state, BackupState::Completed { .. })
    }

    /// Gives up a backup that has no manifest.
    pub fn fail(&mut self, why: &str) {
        (self.state, self.held_until_ms) = (BackupState::Failed(shortened(why)), None);
    }

    /// Ends its hold. A running backup fails.
    pub fn release(&mut self) {
        self.held_until_ms = None;
        if self.is_running() {
            self.fail("its hold ended before it was complete");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DONE: BackupState = BackupState::Completed { bytes: 9 };

    fn complete(catalog: &mut BackupCatalog, number: u64, is_scheduled: bool) {
        assert_eq!(catalog.begin(number, "d", is_scheduled, 8..50), Ok(number));
        catalog.advance(number, DONE).unwrap();
    }

    #[test]
    fn a_former_leader_neither_completes_nor_prunes_the_backup_of_its_successor() {
        let mut catalog = BackupCatalog::default();
        complete(&mut catalog, 1, true);
        let [former, present] = [7, 2].map(|clock| catalog.begin(clock, "d", true, 8..50).unwrap());
        assert!(catalog.advance(former, BackupState::Finishing).is_err() && !catalog.wants_hold(former));
        let stored = [(1, true), (former, true), (present, true)].into();
        assert_eq!(catalog.retire(&stored, 1, true), [].into(), "a manifest alone does not count");
        catalog.advance(present, DONE).unwrap();
        assert_eq!(catalog.retire(&stored, 1, true), [1, former].into());
        assert!(catalog.wants_hold(present) && !catalog.wants_hold(1));
    }

    #[test]
    fn pruning_counts_only_what_is_in_its_destination_and_spares_the_other_kind() {
        let mut catalog = BackupCatalog::default();
        (1..=5).for_each(|number| complete(&mut catalog, number, number > 1));
        assert_eq!(catalog.retire(&[(1, true), (2, true), (3, true), (4, false), (5, true)].into(), 2, true), [2].into());
        complete(&mut catalog, 6, false);
        assert_eq!(catalog.retire(&[(6, true)].into(), 1, false), [].into());
        assert!([1, 3, 4, 5, 6].into_iter().all(|number| catalog.wants_hold(number)));
    }

    #[test]
    fn a_restored_catalog_keeps_the_holds_of_its_own_backup_and_of_later_ones() {
        let mut catalog = BackupCatalog::default();
        catalog.begin(1, "d", true, 8..50).and_then(|own| catalog.advance(own, BackupState::Finishing)).unwrap();
        catalog.begin(9, "d", true, 8..50).unwrap();
        assert!(catalog.wants_hold(1) && catalog.wants_hold(2));
        catalog.advance(9, DONE).unwrap();
        assert!(catalog.wants_hold(1) && !catalog.wants_hold(2));
    }

    #[test]
    fn failures_neither_outgrow_the_row_nor_displace_a_completed_backup() {
        let (mut catalog, long) = (BackupCatalog::default(), "€".repeat(999));
        complete(&mut catalog, 1, false);
        catalog.entries.values_mut().for_each(BackupEntry::release);
        for _ in 0..300 {
            let number = catalog.begin(1 << 40, &long, true, 8..50).unwrap();
            catalog.entries.get_mut(&number).unwrap().fail(&long);
        }
        assert!(catalog.entries.contains_key(&1) && protocol::wire::encode(&catalog).len() < crate::directory::ROW_BYTES_MAX);
        assert_eq!((0..99).filter(|_| catalog.begin(0, "d", false, 8..50).is_ok()).count(), HELD_MAX);
    }

    #[test]
    fn the_schedule_goes_on_after_clocks_were_far_ahead() {
        for since_ms in [6, 1 << 40] {
            let schedule = Some(BackupSchedule { remote: "r".into(), every_ms: 20, keep: 1, hold_ms: 40, since_ms });
            let mut catalog = BackupCatalog { schedule, ..BackupCatalog::default() };
            catalog.begin(1, "d", true, 1 << 40..1 << 41).and_then(|number| catalog.advance(number, DONE)).unwrap();
            assert!(catalog.due_ms(7) <= Some(7));
            complete(&mut catalog, 2, true);
            assert_eq!(catalog.due_ms(9), Some(28));
        }
    }

    #[test]
    fn the_bytes_of_the_row_stay_as_documented() {
        let schedule = Some(BackupSchedule { remote: "r".into(), every_ms: 2, keep: 3, hold_ms: 4, since_ms: 6 });
        let mut catalog = BackupCatalog { schedule, ..BackupCatalog::default() };
        complete(&mut catalog, 7, true);
        assert_eq!(protocol::wire::encode(&catalog), [1, 1, 1, b'r', 2, 3, 4, 6, 0, 1, 7, 2, 9, 8, 1, b'd', 1, 1, 50]);
    }
}
