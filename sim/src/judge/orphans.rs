//! Checks that unreferenced shards, from deletions and failed writes, are removed.

use super::drives::Drives;
use super::logs::Logs;
use super::slots;
use crate::cluster::Cluster;
use crate::violation::Violation;
use jepsen_like::deadline::ProgressDeadline;
use metadata::keys;
use node_server::inspect;
use protocol::{BlobId, VolumeId};
use runtime::time::{Instant, now, sleep};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Between two looks.
const LOOK: Duration = Duration::from_secs(2);
/// The longest wait until a volume is sealed.
const SEAL: Duration = Duration::from_secs(5);
/// Most that are told of.
const TOLD: usize = 5;

/// A living shard of a blob that no record names.
pub(super) struct Orphan {
    blob: BlobId,
    volume: VolumeId,
    drive: String,
    /// Some record named it: it was deleted, and its bytes were to be given back.
    was_named: bool,
}

impl fmt::Display for Orphan {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Orphan { blob, volume, drive, was_named } = self;
        let since = if *was_named { "any more" } else { "and none did" };
        write!(formatter, "a shard of blob {blob} of volume {volume} lives on {drive}, no record names it {since}")
    }
}

/// All of them in the slots that their volumes have now: what a slot left behind elsewhere is no part of it.
pub(super) fn find(drives: &Drives, logs: &Logs) -> Vec<Orphan> {
    let mut found = Vec::new();
    for (id, _) in drives.iter() {
        let disk = drives.durable(id);
        for at in slots::files(disk.as_ref()).unwrap_or_default() {
            let volume = inspect::volume(logs.root().rows(), at.volume);
            if volume.is_none_or(|volume| volume.slots.get(usize::from(at.slot.0)).is_none_or(|place| place.drive != id)) {
                continue;
            }
            let unnamed = slots::living(disk.as_ref(), at).into_iter().map(|(blob, _)| blob).filter(|blob| !is_named(logs, *blob));
            let orphan = |blob| Orphan { blob, volume: at.volume, drive: drives.label(id), was_named: logs.has_home(blob) };
            found.extend(unnamed.map(orphan));
        }
    }
    found
}

fn is_named(logs: &Logs, blob: BlobId) -> bool {
    logs.partitions().any(|shadow| shadow.rows().rows().get(&keys::blob(blob)).is_some())
}

/// What was deleted and lives all the same, now that no queue has it any more.
pub(super) fn risen(orphans: &[Orphan], logs: &Logs) -> Vec<Violation> {
    let audited = logs.left_to_the_audit();
    let risen = orphans.iter().filter(|orphan| orphan.was_named && !audited.contains(&orphan.blob)).take(TOLD);
    risen.map(|orphan| Violation::new("deleted-for-good", format!("{orphan}, and nothing will delete it"))).collect()
}

/// Wait until `look` finds none: until `deadline`, or longer while orphans go. Volumes that still take blobs are sealed, because
/// only then are they audited.
pub(super) async fn judge(
    cluster: &Arc<Cluster>,
    open: impl Fn() -> Vec<VolumeId>,
    look: impl Fn() -> Vec<Orphan>,
    deadline: Instant,
) -> Vec<Violation> {
    let mut deadline = ProgressDeadline::new(deadline);
    loop {
        for volume in open() {
            seal(cluster, volume).await;
        }
        let left = look();
        if left.is_empty() {
            return Vec::new();
        }
        if deadline.has_passed_with(left.len(), now()) {
            let text = |orphan: &Orphan| format!("{orphan}, and {deadline} ({} such shards)", left.len());
            return left.iter().take(TOLD).map(|orphan| Violation::new("no-orphans", text(orphan))).collect();
        }
        sleep(LOOK).await;
    }
}

/// What fails is done again at the next look.
pub(super) async fn seal(cluster: &Arc<Cluster>, volume: VolumeId) {
    let running = cluster.machines.iter().enumerate().find_map(|(index, machine)| Some((machine, cluster.node(index)?)));
    if let Some((machine, node)) = running {
        let _ = machine.spawn(async move { node.seal_volume(volume, now() + SEAL).await.is_ok() }).await;
    }
}
