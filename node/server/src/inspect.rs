//! Read-only access to the root group's rows, for the simulator's checks of raw drives.

use consensus::rows::MemoryRows;
use control::commands::{Answer, Query, Reply};
use control::{Bucket, Identity};
use node_local::raft_groups::machine;
use protocol::{DriveId, Lifecycle, ROOT, Volume, VolumeId, VolumeState, wire};

/// The volume in these rows of the root group.
pub fn volume(root: &MemoryRows, volume: VolumeId) -> Option<Volume> {
    match ask(root, &Query::Volume { volume })? {
        Reply::Volume(volume) => Some(volume),
        _ => None,
    }
}

/// The map in these rows of the root group; `None` before the bootstrap.
pub fn live_map(root: &MemoryRows) -> Option<control::LiveMap> {
    match ask(root, &Query::Map)? {
        Reply::Map(map) => Some(*map),
        _ => None,
    }
}

/// The drives that these rows of the root group call lost.
pub fn lost_drives(root: &MemoryRows) -> Vec<DriveId> {
    match ask(root, &Query::LostDrives) {
        Some(Reply::Drives(drives)) => drives,
        _ => Vec::new(),
    }
}

/// A drive that the root group's leader has chosen for a replica or a slot.
pub struct ChosenDrive {
    /// Never used again.
    pub attempt: u64,
    /// What the drive is to receive, as text.
    pub what: String,
    pub drive: DriveId,
}

/// Drives that are to take a replica or a slot by these rows of the root group.
pub fn chosen(root: &MemoryRows) -> Vec<ChosenDrive> {
    let mut chosen = Vec::new();
    if let Some(Reply::Groups(groups)) = ask(root, &Query::Groups { from: ROOT, max: control::root::groups::PAGE_MAX }) {
        let entering = groups.iter().filter_map(|group| Some((group.group, group.replacing.filter(|one| !one.is_dismissal())?)));
        chosen.extend(entering.map(|(group, replacing)| ChosenDrive {
            attempt: replacing.attempt,
            what: format!("replica {} of group {group}", replacing.enters.replica),
            drive: replacing.enters.drive,
        }));
    }
    if let Some(Reply::Works(works)) = ask(root, &Query::Works) {
        chosen.extend(works.iter().map(|work| {
            let control::Plan::Move { slot, to, .. } = work.plan;
            ChosenDrive { attempt: work.attempt, what: format!("slot {} of volume {}", slot.0, work.volume), drive: to.drive }
        }));
    }
    chosen
}

/// All drive replacements in these rows, as (old, new).
pub fn new_drives(root: &MemoryRows) -> Vec<(DriveId, DriveId)> {
    match ask(root, &Query::NewDrives) {
        Some(Reply::NewDrives(new)) => new.iter().map(|new| (new.replaces, new.drive.id)).collect(),
        _ => Vec::new(),
    }
}

/// What these rows of the root group say of the buckets that are being created, deleted or set.
pub fn unfinished_buckets(root: &MemoryRows) -> Vec<String> {
    match ask(root, &Query::UnfinishedBuckets { after: String::new() }) {
        Some(Reply::Buckets(buckets)) => buckets.iter().map(|bucket| format!("{bucket:?}")).collect(),
        _ => Vec::new(),
    }
}

/// The volumes that these rows of the root group call open.
pub fn open_volumes(root: &MemoryRows) -> Vec<Volume> {
    unsealed(root).0.into_iter().filter(|volume| volume.state == VolumeState::Open).collect()
}

/// What the index of unsealed volumes names, and how many volumes are counted as sealed, and at risk.
pub fn unsealed(root: &MemoryRows) -> (Vec<Volume>, u64, u64) {
    match ask(root, &Query::Unsealed) {
        Some(Reply::Unsealed(unsealed) | Reply::UnsealedWithClasses(unsealed, _)) => (unsealed.volumes, unsealed.sealed, unsealed.at_risk),
        _ => (Vec::new(), 0, 0),
    }
}

/// The retired volumes in these rows of the root group, up to one page.
pub fn retired_volumes(root: &MemoryRows) -> Vec<VolumeId> {
    let Some(Reply::VolumeUses(page)) = ask(root, &Query::VolumeUses { after: VolumeId(0), max: u32::MAX }) else { return Vec::new() };
    page.uses.into_iter().filter(|(_, used)| used.retired.is_some()).map(|(id, _)| id).collect()
}

/// The volumes in these rows of the root group, up to one page.
pub fn volumes(root: &MemoryRows) -> Vec<Volume> {
    match ask(root, &Query::Volumes { after: VolumeId(0), max: u32::MAX }) {
        Some(Reply::Volumes(volumes)) => volumes,
        _ => Vec::new(),
    }
}

/// The buckets in these rows of the root group, in any state.
pub fn buckets(root: &MemoryRows) -> Vec<Bucket> {
    let all = Query::Buckets { after: String::new(), max: 1000 };
    match ask(root, &all) {
        Some(Reply::Buckets(buckets)) => buckets,
        _ => Vec::new(),
    }
}

/// The identities in these rows of the root group.
pub fn identities(root: &MemoryRows) -> Vec<Identity> {
    match ask(root, &Query::Identities) {
        Some(Reply::Identities(identities)) => identities,
        _ => Vec::new(),
    }
}

/// Cluster time in these rows of the root group, in milliseconds since 1970.
pub fn cluster_time_ms(root: &MemoryRows) -> u64 {
    match ask(root, &Query::Time) {
        Some(Reply::Time { now_ms }) => now_ms,
        _ => 0,
    }
}

/// The bucket of this name in these rows of the root group.
pub fn bucket(root: &MemoryRows, name: &str) -> Option<Bucket> {
    match ask(root, &Query::Bucket { name: name.to_string() })? {
        Reply::Bucket(bucket) => Some(bucket),
        _ => None,
    }
}

/// The lifecycle of the bucket of this name in these rows of the root group. `None` while it is being set, or without such a bucket.
pub fn settled_lifecycle(root: &MemoryRows, name: &str) -> Option<Lifecycle> {
    match ask(root, &Query::BucketLifecycle { name: name.to_string() })? {
        Reply::Lifecycle(lifecycle) if lifecycle.setting.is_none() => Some(lifecycle.set),
        _ => None,
    }
}

/// The attempt of the work on `volume` in these rows of the root group, if there is one.
pub fn work_attempt(root: &MemoryRows, volume: VolumeId) -> Option<u64> {
    match ask(root, &Query::VolumeAndWork { volume })? {
        Reply::VolumeAndWork(_, work) => work.map(|work| work.attempt),
        _ => None,
    }
}

/// The drive that the work on `volume` fills, in these rows of the root group, if there is one.
pub fn work_target(root: &MemoryRows, volume: VolumeId) -> Option<DriveId> {
    let Reply::VolumeAndWork(_, work) = ask(root, &Query::VolumeAndWork { volume })? else { return None };
    let control::Plan::Move { to, .. } = work?.plan;
    Some(to.drive)
}

fn ask(root: &MemoryRows, query: &Query) -> Option<Reply> {
    let answer = machine(ROOT).query(&root.rows(), &wire::encode(query));
    wire::decode::<Answer>(&answer).ok()?.result.ok()
}
