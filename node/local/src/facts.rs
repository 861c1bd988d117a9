//! The part of a node's [report](crate::report::NodeReport) that it sends as the nested object `facts`.
//!
//! Always holds: every field is an `Option`, and `None` says only that the node's release does not know the field. A node that has not
//! looked yet, or cannot, says so inside the value.

use consensus::ReplicaPlace;
use gateway::{FailingRequests, RecentDrops, SlashScan};
use keys::transit::TransitFailure;
use protocol::{DriveId, GroupId, NodeId, ReplicaId, VolumeId};
use runtime::disk::{Disk, FileSystem};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What a drive is stored on: see [`runtime::disk::Backing`].
#[derive(Clone, PartialEq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct DriveBacking {
    pub disks: Vec<String>,
    pub is_complete: bool,
    /// What can go wrong on its file system, unless that is supported.
    pub risk: Option<String>,
}

impl DriveBacking {
    pub(crate) fn of(disk: &dyn Disk) -> Option<DriveBacking> {
        let (backing, risk) = (disk.backing()?, disk.file_system().and_then(FileSystem::risk).map(str::to_owned));
        Some(DriveBacking { disks: backing.disks.iter().cloned().collect(), is_complete: backing.is_complete, risk })
    }
}

/// The metadata copy on one drive, as its node reports it.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct DriveCopy {
    pub drive: u64,
    /// It has every write that was acknowledged before this time, in milliseconds since 1970.
    pub current_ms: u64,
    /// How far that time is from its node's clock.
    pub age_s: u64,
    /// The age at which it is renewed.
    pub every_s: u64,
    pub bytes: u64,
}

/// The copies of the secret, the keys and the lists of drives that `keepstone server` keeps.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct FileCopies {
    /// The folders in which all files were last found intact, and whose drive works.
    pub kept: usize,
    /// The folders of its command line; 0 for any other node.
    pub folders: usize,
}

/// What `keepstone server` reports about the MinIO whose folders it uses. Empty for any other node.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct MinioReport {
    /// Why the store may lack some of MinIO's data, and what to do.
    pub gap: Option<String>,
    /// How much space MinIO's files hold, and how to free it or how far that has come.
    pub files: Option<String>,
}

/// What a node reports about its state folder.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct StateReport {
    /// `None` if the node has started without one.
    pub path: Option<String>,
    /// Why it takes no writes, and what to do.
    pub failure: Option<String>,
}

/// What a node reports under the key `facts`. A field never changes its meaning.
#[derive(Clone, PartialEq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeFacts {
    /// Whether it has compared its store secret with the store's since it started. Until then it serves no S3.
    pub is_secret_compared: Option<bool>,
    /// For each open drive that should have the store secret beside it and has not, by its id: why, or `None` until the node has looked.
    pub missing_secret_copies: Option<BTreeMap<u64, Option<String>>>,
    /// What its start was to apply and could not, one line for each.
    pub unapplied: Option<Vec<String>>,
    /// The state of the switch from MinIO.
    pub minio: Option<MinioReport>,
    /// How many folders have the store's files.
    pub file_copies: Option<FileCopies>,
    /// Whether it has a state folder, and whether that takes writes.
    pub state_folder: Option<StateReport>,
    /// Tables of the root group in which it has met a row that it cannot decode.
    pub undecodable_tables: Option<Vec<String>>,
    /// For each group that it leads: the term, and the voters that do not follow.
    pub lagging_voters: Option<Vec<(GroupId, u64, Vec<ReplicaId>)>>,
    /// Its replicas that are set aside, whether or not the root group knows of them.
    pub diverged_replicas: Option<Vec<(GroupId, ReplicaPlace)>>,
    /// What each open drive is stored on, by its id. A drive that is no real folder has no entry.
    pub backings: Option<BTreeMap<u64, DriveBacking>>,
    /// The open drives that are full although their file systems show free space, by their ids. True for one that lacks inodes.
    pub hidden_limits: Option<BTreeMap<u64, bool>>,
    /// For each open drive, by its id: its [least sync time](runtime::disk::timed::CallTimer::least_sync), in microseconds.
    pub least_sync_us: Option<BTreeMap<u64, u64>>,
    /// See [`consensus::Host::read_wait_percents`].
    pub read_wait_percents: Option<Vec<(DriveId, u64)>>,
    /// For each slot that it is filling: its volume, and the bytes in its file so far.
    pub fills: Option<Vec<(VolumeId, u64)>>,
    /// See [`repair::SlotRepairer::filled_bytes_per_s`].
    pub filled_bytes_per_s: Option<u64>,
    /// What deleted shards take of its drives in slots that need a vacuum: see [`repair::Waste`].
    pub vacuum_due_bytes: Option<u64>,
    /// The same in slots that have too few of them for a vacuum, or too many live shards for the free space.
    pub scattered_bytes: Option<u64>,
    /// The same in slots that a snapshot of the file system pins.
    pub pinned_waste_bytes: Option<u64>,
    /// The open drives whose file system has a snapshot of their files.
    pub snapshotted_drives: Option<Vec<DriveId>>,
    /// For each drive, by its id: the free pages of metadata files that will be compacted if the drive is full. See
    /// [`consensus::Host::free_page_bytes`].
    pub returning_page_bytes: Option<BTreeMap<u64, u64>>,
    /// The same in files that have too few of them for a compaction.
    pub kept_page_bytes: Option<BTreeMap<u64, u64>>,
    /// See [`repair::SlotRepairer::oldest_read`].
    pub oldest_read_s: Option<u64>,
    /// Whether it names the keys of its long reads, and collects the garbage of other keys beside such a read.
    pub names_read_keys: Option<bool>,
    /// Whether `single_copy_writes` is in force on it.
    pub allows_single_copy: Option<bool>,
    /// Whether its replicas refuse writes, as after an automatic failover.
    pub are_writes_paused: Option<bool>,
    /// For each open drive with files of a metadata copy, by its id: that copy, unless it is incomplete or damaged.
    pub metadata_copies: Option<BTreeMap<u64, Option<DriveCopy>>>,
    /// Whether an open drive has had a metadata copy, now or earlier.
    pub had_copy: Option<bool>,
    /// Whether it has yet to look for the metadata copy on some open drive.
    pub is_listing_copies: Option<bool>,
    /// See [`repair::Losses::kept_orphan_bytes`].
    pub kept_orphan_bytes: Option<u64>,
    /// See [`repair::RecordCheck::is_slow`].
    pub is_checking_records: Option<bool>,
    /// Whether its gateway has let writes wait for space for 25 s or more, until less than a minute ago.
    pub has_refused_writes: Option<bool>,
    /// See [`repair::SlotRepairer::unknown_slot_bytes`].
    pub unknown_slot_bytes: Option<u64>,
    /// See [`repair::Losses::returning_orphan_bytes`].
    pub returning_orphan_bytes: Option<u64>,
    /// See [`repair::Losses::is_counting_orphans`].
    pub is_counting_orphans: Option<bool>,
    /// The writer of its gateway, once it has one. A writer is named here before it writes its first blob.
    pub writers: Option<Vec<protocol::WriterId>>,
    /// Whether its mirror runs on both drives, and its watch has not noted that yet. A failover without an operator needs that note.
    pub awaits_mirror_sighting: Option<bool>,
    /// Why the copies were not renewed, if it leads the root group.
    pub copy_failures: Option<Vec<String>>,
    /// The open drives whose metadata copy is ahead of a group, or was not compared with all groups yet.
    pub uncleared_copies: Option<Vec<DriveId>>,
    /// Whether it has compared the notes `reached` in its folders with all groups that they name.
    pub are_notes_compared: Option<bool>,
    /// The groups that have lost what it has noted, until it learns of a confirmation.
    pub groups_gone_back: Option<Vec<GroupId>>,
    /// The groups whose replicas it has not started because they were set back, each with advice.
    pub waiting_groups: Option<Vec<(GroupId, String)>>,
    /// The highest level that its release knows. Releases without this field know at most level 9.
    pub known_level: Option<u32>,
    /// The master keys that the Transit engine does not unwrap for it, up to a limit.
    pub transit_failures: Option<Vec<TransitFailure>>,
    /// The master keys for which it has no answer of the Transit engine yet, up to a limit.
    pub untried_transit_keys: Option<Vec<String>>,
    /// The kinds of request that keep failing at its gateway.
    pub failing_requests: Option<Vec<FailingRequests>>,
    /// See [`gateway::Figures::dropped_events`].
    pub dropped_events: Option<RecentDrops>,
    /// See [`gateway::Figures::dropped_log_lines`].
    pub dropped_log_lines: Option<RecentDrops>,
    /// The addresses that it uses whatever the map says: `[rpc] peers`.
    pub address_overrides: Option<Vec<(NodeId, String)>>,
    /// The revision of the cluster's settings that it has in force and has noted; 0 before the first.
    pub settings_revision: Option<u64>,
    /// Why it keeps its S3 and website ports closed, if the TLS rule is the reason.
    pub plain_refusal: Option<Option<String>>,
    /// Whether it has `[s3] drop_leading_slash`.
    pub drops_leading_slash: Option<bool>,
    /// The scan that this setting needs. Without the setting it never begins.
    pub slash_scan: Option<SlashScan>,
    /// See [`gateway::audit::AuditStream::last_gap_ms`]. 0: its audit stream has had no gap in this run.
    pub audit_gap_ms: Option<u64>,
    /// See [`gateway::audit::AuditStream::failing_webhooks`].
    pub failing_audit_webhooks: Option<BTreeMap<String, u64>>,
}

impl NodeFacts {
    /// What the drive with this id is stored on, if its node reports that.
    pub fn backing(&self, drive: u64) -> Option<&DriveBacking> {
        self.backings.as_ref()?.get(&drive)
    }
}
