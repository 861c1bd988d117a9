//! Accounts for the used space that no object takes. Pure.
//!
//! Such space is *returning* if the store frees it unaided, at the latest when writes need it. It is *held* if something must
//! happen first: a confirmation, the end of a backup's hold, the return of a drive. The status prints this account. A write that a full
//! store has refused gets its [outlook](SpaceAccount::outlook), so the two always agree.
//!
//! Always holds: all parts are in object bytes, like the room that the status shows. What takes space on the drives without being an
//! object is converted by the scheme of STANDARD.

use super::drive_checks::is_full;
use control::LiveMap;
use control::messages::garbage_holds::LONG_READ;
use gateway::{SpaceForecast, SpaceOutlook};
use node_backup::{BackupSummary, gives_way};
use node_local::facts::NodeFacts;
use node_local::plural::count;
use node_local::report::{DriveReport, NodeReport};
use node_local::units::{lasting, size};
use placement::CopyHold;
use protocol::limits::is_short;
use protocol::{DriveId, Scheme};
use repair::GarbageCount;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// From a deletion to its freed space, without a metadata copy: the grace period, and rounds of the collector.
const COLLECTION_S: u64 = 120;
/// The longest that a slot waits for its vacuum, with time for the work.
const VACUUM_S: u64 = 900;
const DAY_S: u64 = 86_400;
const SNAPSHOTS_OBSTACLE: &str = "Snapshots of the file system keep deleted data until the operator removes them";
/// Smaller parts are left out of a terminal's lines.
pub(super) const BRIEF_BYTES_MIN: u64 = 1 << 20;

/// What an account is made from.
pub(super) struct SpaceEvidence<'a> {
    pub garbage: &'a GarbageCount,
    pub reports: Vec<&'a NodeReport>,
    pub backups: &'a BackupSummary,
    pub scheme: Scheme,
    /// A node or a drive is away that may have shards, or running reads.
    pub has_absence: bool,
    /// A drive that writes go around. The metadata copy's hold does not yield to it.
    pub bypassed_drive: Option<DriveId>,
    /// The parts of unfinished multipart uploads, as far as they were counted.
    pub unfinished_bytes: u64,
}

/// `space` in the JSON.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize)]
pub(super) struct SpaceAccount {
    returning_bytes: u64,
    held_bytes: u64,
    /// If false, the sums are lower bounds.
    all_counted: bool,
    returning: Vec<SpacePart>,
    held: Vec<SpacePart>,
    /// What files of other programs take of the drives' file systems, in bytes on the drives. It includes the file systems' own overhead.
    other_files_bytes: u64,
    /// The drives whose file system has a snapshot. That keeps more than the store can count: all that was deleted since it was taken.
    snapshotted_drives: BTreeSet<u64>,
    /// The share of all shards that lies on those drives.
    #[serde(skip)]
    snapshotted_percent: u64,
    /// What would be returning without the snapshots.
    #[serde(skip)]
    pinned_bytes: u64,
    #[serde(skip)]
    metadata_bytes: u64,
    #[serde(skip)]
    is_short: bool,
    #[serde(skip)]
    outlook: SpaceOutlook,
}

/// Space that is taken for one reason.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
struct SpacePart {
    kind: SpaceKind,
    bytes: u64,
    /// When it is expected back at the latest. `None` if that depends on somebody's action, or on the size of the work.
    within_s: Option<u64>,
    /// For people: how much of what, and when it returns.
    text: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
enum SpaceKind {
    Deleted,
    Vacuum,
    Compaction,
    CutUploads,
    MetadataCopy,
    Doubt,
    Backup,
    LongRead,
    Absence,
    KeptOrphans,
    UnknownSlots,
    Scattered,
    FreePages,
    UnfinishedUploads,
    Snapshots,
}

impl SpaceAccount {
    pub(super) fn new(evidence: &SpaceEvidence<'_>) -> SpaceAccount {
        let mut account = SpaceAccount {
            is_short: evidence.open_drives().any(|drive| is_short(drive.free_bytes, drive.total_bytes)),
            metadata_bytes: evidence.open_drives().filter_map(|drive| drive.metadata_bytes).sum(),
            other_files_bytes: evidence.other_files_bytes(),
            snapshotted_drives: evidence.snapshotted_drives(),
            snapshotted_percent: evidence.snapshotted_percent(),
            ..SpaceAccount::default()
        };
        account.add_garbage(evidence);
        account.add_orphans(evidence);
        account.add_waste(evidence);
        account.add_free_pages(evidence);
        account.add_copies(evidence);
        let pinned = account.pinned_bytes + evidence.object_bytes(evidence.sum(|facts| facts.pinned_waste_bytes));
        account.hold(SpaceKind::Snapshots, pinned, "that snapshots of the file system may keep", "those are removed");
        let until = "each is completed or aborted: see `keepstone usage`";
        account.hold(SpaceKind::UnfinishedUploads, evidence.unfinished_bytes, "of unfinished multipart uploads", until);
        account.returning_bytes = account.returning.iter().map(|part| part.bytes).sum();
        account.held_bytes = account.held.iter().map(|part| part.bytes).sum();

        let garbage = evidence.garbage;
        let may_lack_returning = evidence.may_lack_returning();
        account.all_counted = !may_lack_returning && !garbage.has_more_doubted && evidence.backups.held_bytes.is_some();
        account.outlook.is_returning = account.outlook.returning_bytes > 0 || may_lack_returning;
        account.outlook.queue_position = garbage.position;
        account.outlook.silent_partitions.clone_from(&garbage.silent);
        let shard_bytes = evidence.shard_bytes();
        account.outlook.blob_bytes = (shard_bytes >= account.metadata_bytes).then(|| evidence.object_bytes(shard_bytes));
        account.outlook.obstacle = account.obstacle(evidence);
        account
    }

    fn add_garbage(&mut self, evidence: &SpaceEvidence<'_>) {
        const DELETED: &str = "of deleted objects";
        let garbage = evidence.garbage;
        self.hold(SpaceKind::Doubt, garbage.doubted_bytes, DELETED, "you confirm the loss of metadata: run `keepstone recover`");
        let until = "the backup's hold ends, or you run `keepstone backup release`";
        self.hold(SpaceKind::Backup, evidence.backups.held_bytes.unwrap_or(0), "of deleted or moved objects", until);

        let bytes = garbage.collectable_bytes();
        // A read may end, and a drive may return, at any moment. So a write waits for this garbage in every case.
        self.outlook.returning_bytes += bytes;
        let copy_wait_s = evidence.copy_wait_s();
        let mut needed = evidence.open_drives().filter(|drive| Some(DriveId(drive.drive)) != evidence.bypassed_drive);
        let has_hold_yielded = needed.any(|drive| CopyHold::yields(drive.free_bytes, drive.total_bytes, bytes));
        let bytes = bytes - self.add_long_reads(evidence, DELETED);
        if evidence.has_absence {
            self.hold(SpaceKind::Absence, bytes, DELETED, "the absent nodes and drives are back, or replaced");
        } else if garbage.is_deferred {
            self.expect(SpaceKind::Deleted, bytes, DELETED, "once all nodes have compared their drives with the metadata", None);
        } else if evidence.facts().any(|facts| facts.is_checking_records == Some(true)) {
            self.expect(SpaceKind::Deleted, bytes, DELETED, "once the records are checked, or as soon as writes are refused", None);
        } else if evidence.reports.iter().any(|report| !report.lost.is_empty()) {
            self.expect(SpaceKind::Deleted, bytes, DELETED, "in part only once the lost objects are deleted, or writes are refused", None);
        } else if has_hold_yielded || copy_wait_s == 0 {
            self.expect(SpaceKind::Deleted, bytes, DELETED, &format!("within {}", seconds(COLLECTION_S)), Some(COLLECTION_S));
        } else {
            let within_s = copy_wait_s + COLLECTION_S;
            let when = format!("within {}, after the next metadata copy, or as soon as writes need the space", seconds(within_s));
            self.expect(SpaceKind::Deleted, bytes, DELETED, &when, Some(within_s));
        }
    }

    /// Returns how much of the collectable garbage they hold.
    fn add_long_reads(&mut self, evidence: &SpaceEvidence<'_>, what: &str) -> u64 {
        let read_s = evidence.facts().filter_map(|facts| facts.oldest_read_s).max().unwrap_or(0);
        // An absent node holds the same garbage, and all the rest too.
        if evidence.has_absence || read_s < LONG_READ.as_secs() {
            return 0;
        }
        // In the partitions that an older release leads, any read holds all garbage.
        let do_all_name_keys = evidence.facts().all(|facts| facts.names_read_keys == Some(true));
        let bytes = evidence.garbage.long_read_bytes.filter(|_| do_all_name_keys).unwrap_or(evidence.garbage.collectable_bytes());
        self.hold(SpaceKind::LongRead, bytes, what, &format!("a read ends that has run for {}", seconds(read_s)));
        bytes
    }

    fn add_orphans(&mut self, evidence: &SpaceEvidence<'_>) {
        let returning = evidence.object_bytes(evidence.sum(|facts| facts.returning_orphan_bytes));
        self.outlook.returning_bytes += returning;
        let when = "within a day, or as soon as a drive refuses writes";
        self.expect(SpaceKind::CutUploads, returning, "of uploads that a stop has cut off", when, Some(DAY_S));
        let until = "you run `keepstone metadata-group confirm`";
        let kept = evidence.object_bytes(evidence.sum(|facts| facts.kept_orphan_bytes));
        self.hold(SpaceKind::KeptOrphans, kept, "that no object references", until);
        let unknown = evidence.object_bytes(evidence.sum(|facts| facts.unknown_slot_bytes));
        let until = "`keepstone metadata-group confirm` enters those volumes again; it names any that it cannot enter";
        self.hold(SpaceKind::UnknownSlots, unknown, "in slots of volumes that the metadata does not know", until);
    }

    fn add_waste(&mut self, evidence: &SpaceEvidence<'_>) {
        const SMALL: &str = "of small deleted objects between live ones";
        let due = evidence.object_bytes(evidence.sum(|facts| facts.vacuum_due_bytes));
        self.outlook.returning_bytes += due;
        self.expect(
            SpaceKind::Vacuum,
            due,
            SMALL,
            &format!("within {}, when their files are rewritten", seconds(VACUUM_S)),
            Some(VACUUM_S),
        );
        let scattered = evidence.object_bytes(evidence.sum(|facts| facts.scattered_bytes));
        self.hold(SpaceKind::Scattered, scattered, SMALL, "a quarter of their file is deleted, and the rest fits into the free space");
    }

    fn add_free_pages(&mut self, evidence: &SpaceEvidence<'_>) {
        const PAGES: &str = "of deleted inline objects and records";
        let returning = evidence.object_bytes(evidence.sum_of_full_drives(|facts| facts.returning_page_bytes.as_ref()));
        // A pinned file is not compacted, so no write waits for that.
        self.outlook.returning_bytes += returning - self.pinned_part(returning);
        self.expect(SpaceKind::Compaction, returning, PAGES, "within minutes, when the metadata's files are compacted", None);
        let kept = evidence.object_bytes(evidence.sum_of_full_drives(|facts| facts.kept_page_bytes.as_ref()));
        self.hold(SpaceKind::FreePages, kept, PAGES, "a quarter of their metadata file is deleted");
    }

    fn add_copies(&mut self, evidence: &SpaceEvidence<'_>) {
        const COPIES: &str = "of metadata copies";
        let mut yielding = 0;
        let mut kept = 0;
        let sizes = BTreeMap::from_iter(evidence.copies().map(|copy| (copy.drive, copy.bytes)));
        for drive in evidence.open_drives() {
            let Some(&bytes) = sizes.get(&drive.drive) else { continue };
            if evidence.garbage.is_loss_unconfirmed {
                kept += bytes;
                continue;
            }
            let is_at_hidden_limit = evidence.facts().flat_map(|facts| &facts.hidden_limits).any(|all| all.contains_key(&drive.drive));
            yielding += if is_at_hidden_limit { 0 } else { bytes };
            if gives_way(drive.free_bytes, drive.total_bytes, bytes, is_at_hidden_limit) {
                self.outlook.returning_bytes += evidence.object_bytes(bytes);
            }
        }
        self.expect(SpaceKind::MetadataCopy, evidence.object_bytes(yielding), COPIES, "when objects need the space", None);
        self.hold(SpaceKind::Doubt, evidence.object_bytes(kept), COPIES, "you confirm the loss of metadata: run `keepstone recover`");
    }

    /// About how much of `bytes` lies on drives with snapshots. Which of that is newer than all of them is not known.
    fn pinned_part(&self, bytes: u64) -> u64 {
        bytes.saturating_mul(self.snapshotted_percent) / 100
    }

    fn expect(&mut self, kind: SpaceKind, bytes: u64, what: &str, when: &str, within_s: Option<u64>) {
        let pinned = self.pinned_part(bytes);
        self.pinned_bytes += pinned;
        let bytes = bytes - pinned;
        self.returning.extend((bytes > 0).then(|| SpacePart { kind, bytes, within_s, text: format!("{} {what}, {when}", size(bytes)) }));
    }

    fn hold(&mut self, kind: SpaceKind, bytes: u64, what: &str, until: &str) {
        self.held.extend((bytes > 0).then(|| SpacePart {
            kind,
            bytes,
            within_s: None,
            text: format!("{} {what}, until {until}", size(bytes)),
        }));
    }

    /// Why a full store stays full, unless the reason is its objects. Every client that may write can read this text, so it has no figures
    /// and tells nothing of other tenants.
    fn obstacle(&self, evidence: &SpaceEvidence<'_>) -> Option<String> {
        // Deleting more objects is the cure for scattered ones and for free pages, and unfinished uploads are live data.
        let held = self
            .held
            .iter()
            .filter(|part| !matches!(part.kind, SpaceKind::Scattered | SpaceKind::FreePages | SpaceKind::UnfinishedUploads));
        if let Some(largest) = held.max_by_key(|part| part.bytes) {
            let cause = match largest.kind {
                SpaceKind::Backup => "A backup holds deleted data: the operator frees it with `keepstone backup release`",
                SpaceKind::KeptOrphans => "The store keeps unused data until the operator runs `keepstone metadata-group confirm`",
                SpaceKind::UnknownSlots => "The store keeps files that its metadata does not know: the operator sees `keepstone status`",
                SpaceKind::Doubt => "The store keeps deleted data until the operator runs `keepstone recover`",
                SpaceKind::Snapshots => SNAPSHOTS_OBSTACLE,
                SpaceKind::Absence => "The store keeps deleted data until its absent nodes and drives are back",
                _ => "The store keeps deleted data for now",
            };
            return Some(cause.to_owned());
        }
        if evidence.facts().any(|facts| facts.hidden_limits.as_ref().is_some_and(|drives| !drives.is_empty())) {
            return Some("A disk has reached a quota or has no inodes left: the operator sees `keepstone status`".to_owned());
        }
        if !self.snapshotted_drives.is_empty() {
            return Some(SNAPSHOTS_OBSTACLE.to_owned());
        }
        let own_bytes = self.metadata_bytes + evidence.shard_bytes();
        (self.other_files_bytes > own_bytes).then(|| "Other files take more of the disks than the store does".to_owned())
    }

    pub(super) fn outlook(self) -> SpaceOutlook {
        self.outlook
    }

    /// The sums, to follow the room in a terminal's line `space`. Empty if there is little to tell.
    pub(super) fn sums(&self) -> String {
        let least = if self.all_counted { "" } else { "at least " };
        let sums = [(self.returning_bytes, "returning"), (self.held_bytes, "held")];
        sums.iter()
            .filter(|(bytes, _)| *bytes >= BRIEF_BYTES_MIN)
            .map(|(bytes, state)| format!("; {least}{} {state}", size(*bytes)))
            .collect()
    }

    /// A line for each part that matters, and for the rest of the used space if a drive is short of it.
    pub(super) fn lines(&self) -> Vec<String> {
        let parts = self.returning.iter().map(|part| ("returning", part)).chain(self.held.iter().map(|part| ("held", part)));
        let shown = parts.filter(|(_, part)| part.bytes >= BRIEF_BYTES_MIN);
        let mut lines = Vec::from_iter(shown.map(|(state, part)| format!("{state}: {}", part.text)));
        if !self.snapshotted_drives.is_empty() {
            let drives = count(self.snapshotted_drives.len() as u64, "drive");
            lines.push(format!("snapshots of the file system keep what is deleted on {drives}; its space returns once they are removed"));
        }
        if self.is_short {
            let metadata = size(self.metadata_bytes);
            let others = size(self.other_files_bytes);
            lines.push(format!("also on the disks: {metadata} of metadata and inline objects, and {others} of other files"));
        }
        lines
    }
}

impl SpaceEvidence<'_> {
    fn may_lack_returning(&self) -> bool {
        let is_counting = self.facts().any(|facts| facts.is_counting_orphans == Some(true));
        is_counting || self.garbage.has_more || !self.garbage.silent.is_empty()
    }

    /// The room that writes will have once `returning_bytes` are back. `None` if more may return, as far as the nodes that answer know.
    pub(super) fn forecast(&self, live: &LiveMap, returning_bytes: u64) -> Option<SpaceForecast> {
        // A node that has just started knows neither the waste in its slots nor its metadata copies, and older releases do not tell them.
        let has_looked = self.open_drives().all(|drive| drive.unread == 0)
            && self.facts().all(|facts| facts.is_listing_copies != Some(true) && facts.is_counting_orphans.is_some());
        let spaces = self.open_drives().map(|drive| (DriveId(drive.drive), (drive.free_bytes, drive.total_bytes))).collect();
        (has_looked && !self.may_lack_returning()).then(|| SpaceForecast::new(live, &spaces, returning_bytes))
    }

    fn facts(&self) -> impl Iterator<Item = &NodeFacts> {
        self.reports.iter().map(|report| &report.facts)
    }

    fn open_drives(&self) -> impl Iterator<Item = &DriveReport> {
        self.reports.iter().flat_map(|report| &report.drives).filter(|drive| drive.closed.is_none())
    }

    fn shard_bytes(&self) -> u64 {
        self.open_drives().map(|drive| drive.shard_bytes).sum()
    }

    fn snapshotted_drives(&self) -> BTreeSet<u64> {
        self.facts().flat_map(|facts| facts.snapshotted_drives.iter().flatten()).map(|drive| drive.0).collect()
    }

    fn snapshotted_percent(&self) -> u64 {
        let snapshotted = self.snapshotted_drives();
        // A store of inline objects has no shards. Its drives then count alike.
        let weight = |drive: &DriveReport| drive.shard_bytes + 1;
        let of_those: u64 = self.open_drives().filter(|drive| snapshotted.contains(&drive.drive)).map(weight).sum();
        of_those.saturating_mul(100) / self.open_drives().map(weight).sum::<u64>().max(1)
    }

    fn sum(&self, bytes: impl Fn(&NodeFacts) -> Option<u64>) -> u64 {
        self.facts().filter_map(bytes).sum()
    }

    /// Free pages matter only on a full drive: elsewhere new rows reuse them, and their estimate may be old.
    fn sum_of_full_drives(&self, by_drive: impl Fn(&NodeFacts) -> Option<&BTreeMap<u64, u64>>) -> u64 {
        let full = BTreeSet::from_iter(self.open_drives().filter(|drive| is_full(drive)).map(|drive| drive.drive));
        let all = self.facts().filter_map(by_drive).flatten();
        all.filter(|(drive, _)| full.contains(*drive)).map(|(_, bytes)| bytes).sum()
    }

    /// The bytes of objects that take `drive_bytes` on the drives.
    fn object_bytes(&self, drive_bytes: u64) -> u64 {
        drive_bytes / self.scheme.total() as u64 * self.scheme.data() as u64
    }

    fn copies(&self) -> impl Iterator<Item = &node_local::facts::DriveCopy> {
        self.facts().flat_map(|facts| facts.metadata_copies.iter().flatten()).filter_map(|(_, copy)| copy.as_ref())
    }

    /// For how long the metadata copies may hold what is deleted now.
    fn copy_wait_s(&self) -> u64 {
        self.copies().map(|copy| copy.every_s.max(copy.age_s)).max().unwrap_or(0).min(CopyHold::AGE_MAX.as_secs())
    }

    /// The used space of the drives' file systems, each counted once, without what the store knows to be its own.
    fn other_files_bytes(&self) -> u64 {
        let mut used_bytes = 0;
        for report in &self.reports {
            let open = report.drives.iter().filter(|drive| drive.closed.is_none());
            let by_device = open.map(|drive| (drive.device.ok_or(drive.drive), drive.total_bytes.saturating_sub(drive.free_bytes)));
            used_bytes += BTreeMap::from_iter(by_device).values().sum::<u64>();
        }
        let of_drives: u64 = self.open_drives().map(|drive| drive.shard_bytes + drive.metadata_bytes.unwrap_or(0)).sum();
        let of_copies: u64 = self.copies().map(|copy| copy.bytes).sum();
        let of_vacuums = self.sum(|facts| facts.vacuum_due_bytes) + self.sum(|facts| facts.pinned_waste_bytes);
        used_bytes.saturating_sub(of_drives + of_copies + of_vacuums + self.sum(|facts| facts.scattered_bytes))
    }
}

fn seconds(seconds: u64) -> String {
    lasting(Duration::from_secs(seconds))
}

#[cfg(test)]
mod tests;
