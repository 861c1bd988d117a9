//! The second phase of a start: opens the Raft replicas and the slots on the mounted drives. A drive that fails here is refused.

use super::membership::Membership;
use crate::splitting::LoadMeters;
use control::level::LevelGate;
use keys::secret_keys::SecretKeys;
use node_local::drives::{self, MountedDrive, RefusedDrive};
use node_local::notes::mirror_note::MirrorRecord;
use node_local::notes::reached_note::ReachedNote;
use node_local::notes::table_note;
use node_local::raft_groups;
use node_local::settings::Settings;
use node_local::table_follower::child_groups;
use protocol::{DriveId, GroupId, ROOT};
use runtime::disk::Space;
use std::sync::Arc;

/// What a node stores: replicas and slots.
pub(super) struct Stores {
    pub host: Arc<consensus::Host>,
    pub storage: Arc<storage::Server>,
    /// Fed by this node's replica of the root group.
    pub changes: control::Changes,
    /// Fed by its replicas of partitions.
    pub meters: LoadMeters,
    /// Limits the command versions of `host`.
    pub level_gate: LevelGate,
    /// Drives whose log is damaged. Their shards are served.
    pub without_replicas: Vec<RefusedDrive>,
    /// The space of each drive that tells it.
    pub spaces: Vec<(DriveId, Space)>,
    /// The partition table as the drives have noted it.
    pub noted: control::PartitionTable,
}

impl Stores {
    pub(super) async fn open(settings: &Settings, member: &mut Membership, mirror: &MirrorRecord, reached: &ReachedNote) -> Stores {
        let sources = if reached.is_empty() { None } else { Some(newer_sources(settings, member).await) };
        let level_gate = member.level_gate(settings.hold_level);
        let Membership { rpc, founded, fences, mounted, refused, .. } = member;
        let groups = raft_groups::groups(founded);
        let host_drives = mounted.iter().map(host_drive).collect();
        let changes = control::Changes::default();
        let meters = LoadMeters::default();
        let machine = fed(settings.machine, changes.clone(), meters.clone());
        let noted = table_note::read_all(mounted).await;
        let mut memory = consensus::HostMemory { children: child_groups(&noted), ..consensus::HostMemory::default() };
        let gate = level_gate.clone();
        memory.version_limit = Some(Box::new(move |group| gate.version_limit(group)));
        if level_gate.has_base() {
            memory.version_floor = Some(control::level::base_version);
        }
        memory.fences = std::mem::take(fences);
        // Below level 10 no doubt can report a loss, so a mirror that was set back always waits.
        memory.progress = if reached.is_empty() { mirror.progress.clone() } else { reached.progress() };
        memory.sources = sources;
        let (host, failed) = consensus::Host::open(settings.consensus.clone(), rpc.clone(), host_drives, groups, memory, machine).await;
        let host = Arc::new(host);
        let mut without_replicas = Vec::new();
        for (drive, error) in failed {
            // What a damaged log held is lost, votes and all, so that its replicas never run again. Slots do not depend on it.
            let slots_remain = matches!(error, consensus::Error::Damaged { .. });
            note_refused(if slots_remain { &mut without_replicas } else { &mut *refused }, mounted, drive, &error.to_string());
        }
        mark_first_start(mounted, refused, &without_replicas).await;
        let drives = mounted.iter().map(|drive| (drive.identity.drive, drive.disk.clone())).collect();
        let (storage, failed) = storage::Server::open(rpc, drives).await;
        let storage = Arc::new(storage);
        for (drive, error) in failed {
            note_refused(refused, mounted, drive, &error.to_string());
        }
        for drive in refused.iter() {
            tracing::error!(drive = %drive.label, reason = %drive.reason, "drive refused");
        }
        for drive in &without_replicas {
            storage.full_scrubs().suspect(drive.drive);
            tracing::error!(drive = %drive.label, reason = %drive.reason, "the drive's metadata replicas cannot run; its shards are still served");
        }
        let mut spaces = Vec::new();
        for drive in mounted.iter() {
            let disk = drive.disk.clone();
            // Not behind the slots, which are being read by now.
            let space = runtime::disk::run_metadata(&drive.disk, move || disk.space()).await;
            spaces.extend(space.ok().map(|space| (drive.identity.drive, space)));
        }
        Stores { host, storage, spaces, changes, meters, level_gate, without_replicas, noted }
    }
}

/// What could bring writes back if the logs on the mounted drives turn out to be old.
async fn newer_sources(settings: &Settings, member: &Membership) -> consensus::NewerSources {
    let mut sources = consensus::NewerSources::default();
    let Some(map) = member.note.as_ref().map(|note| &note.map) else { return sources };
    for drive in map.drives.values().filter(|drive| drive.state != control::Membership::Removed && !drive.lost) {
        if drive.node == settings.node {
            // A drive for shards may have a metadata copy.
            sources.has_absent_drive |= member.mounted.iter().all(|mounted| mounted.identity.drive != drive.id);
        } else if drive.holds != control::Holds::Shards && !sources.peers.contains(&drive.node) {
            sources.peers.push(drive.node);
        }
    }
    let disks = member.mounted.iter().map(|drive| drive.disk.clone()).collect();
    let keys = SecretKeys::new(&settings.secrets.store, map.head.cluster);
    sources.copies = node_backup::read_copied_progress(disks, &keys, map.head.cluster, map.head.mark).await;
    sources
}

/// The machines of a node, of which the root group's feeds `changes`, and the others `meters`.
fn fed(
    machine: fn(GroupId) -> Arc<dyn consensus::StateMachine>,
    changes: control::Changes,
    meters: LoadMeters,
) -> impl Fn(GroupId) -> Arc<dyn consensus::StateMachine> {
    move |group| if group == ROOT { changes.fed_by(machine(group)) } else { meters.attach(group, machine(group)) }
}

pub(super) fn host_drive(drive: &MountedDrive) -> consensus::HostDrive {
    let bootstrap = if drive.first_start { consensus::Bootstrap::First } else { consensus::Bootstrap::Again };
    consensus::HostDrive { drive: drive.identity.drive, disk: drive.disk.clone(), bootstrap }
}

fn note_refused(refused: &mut Vec<RefusedDrive>, mounted: &[MountedDrive], drive: DriveId, reason: &str) {
    let label = mounted.iter().find(|mounted| mounted.identity.drive == drive).map_or("?", |mounted| mounted.disk.label());
    // Errors of drives begin with the drive's name.
    let reason = drives::without_label(label, reason);
    refused.push(RefusedDrive { drive, label: label.to_string(), reason: reason.to_string() });
}

async fn mark_first_start(mounted: &[MountedDrive], refused: &mut Vec<RefusedDrive>, without_replicas: &[RefusedDrive]) {
    for drive in mounted.iter().filter(|drive| drive.first_start) {
        let id = drive.identity.drive;
        if refused.iter().chain(without_replicas).any(|refused| refused.drive == id) {
            continue;
        }
        let disk = drive.disk.clone();
        if let Err(error) = runtime::disk::run(&drive.disk, move || drives::mark_replicas_created(&disk)).await {
            note_refused(refused, mounted, id, &error.to_string());
        }
    }
}
