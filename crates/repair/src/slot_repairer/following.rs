//! What the repairer does about changes of the map: it lists its files for the root leader, and fences its volumes after a new address.
//!
//! A node at a new address may be a copy of a machine that still runs. A gateway that knows only the old address could go on appending
//! there. So the other slots are fenced first, and only then compared with those here.

use super::SlotRepairer;
use super::comparing::indices;
use control::messages::movement::{DriveInventory, Inventory};
use control::trust::Purpose;
use control::{Error, LiveMap, MapEdit};
use futures::FutureExt;
use futures::future::join_all;
use protocol::layout::SlotAddress;
use protocol::{DriveId, GroupId, ReplicaId, Volume, VolumeId, VolumeState};
use runtime::disk::{self, Disk};
use runtime::task::Task;
use runtime::time::{now, sleep, timeout};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use storage::Drive;

/// The longest wait for the root group or a slot, and the pause after a failure.
const WAIT: Duration = Duration::from_secs(10);
/// A drive that takes longer to list its files is left out of the inventory.
const LIST_WAIT: Duration = Duration::from_secs(2);

/// Lists the replicas that have files on a drive.
type ListReplicas = fn(&dyn Disk) -> Result<Vec<(GroupId, ReplicaId)>, disk::Error>;

/// What the comparisons share with the task that follows the map.
#[derive(Default)]
pub(super) struct FollowedMap {
    /// Drives that are being emptied.
    pub shedding: BTreeSet<DriveId>,
    /// The last slot file of each drive that could not be removed, and why.
    pub kept: BTreeMap<DriveId, (SlotAddress, String)>,
}

impl SlotRepairer {
    /// Serve the node's inventory and follow the map, until the task is dropped. Panics if it is called twice on a node.
    pub fn follow_map(self: &Arc<SlotRepairer>, list_replicas: ListReplicas) -> Task<()> {
        // Weak: the registry outlives the repairer, and must not keep its drives open.
        let (weak, repairer) = (Arc::downgrade(self), self.clone());
        self.control.serve_inventory(move || match weak.upgrade() {
            Some(repairer) => async move { repairer.list_files(list_replicas).await }.boxed(),
            None => async { Inventory::default() }.boxed(),
        });
        let job = self.control.job("fence-volumes");
        job.clone().spawn_vital(async move {
            let mut updates = repairer.control.map_updates();
            let mut fencing: Option<(u64, Task<()>)> = None;
            loop {
                let latest = updates.borrow_and_update().clone();
                if let Some(map) = latest {
                    repairer.followed().shedding = map.shedding_shards();
                    let unfenced = map.nodes.get(&repairer.node).and_then(|node| node.unfenced);
                    if unfenced != fencing.as_ref().map(|(version, _)| *version) {
                        if unfenced.is_none() {
                            repairer.doubt_drives();
                        }
                        fencing =
                            unfenced.map(|version| (version, job.clone().spawn_vital(repairer.clone().fence_until_done(map, version))));
                    }
                }
                if updates.changed().await.is_err() {
                    return;
                }
            }
        })
    }

    pub(super) fn followed(&self) -> MutexGuard<'_, FollowedMap> {
        self.followed.lock().expect("nothing panics under this lock")
    }

    async fn list_files(&self, list_replicas: ListReplicas) -> Inventory {
        let each = self.server.open_drives().into_iter().map(|(id, drive)| self.inventory_of(id, drive, list_replicas));
        let drives = join_all(each).await.into_iter().flatten().collect();
        let trust = crate::references::trust(&self.control, Purpose::References, &self.partitions(), self.losses.held_orphans()).await;
        Inventory { drives, keeps_strays: trust.is_err() }
    }

    async fn inventory_of(&self, id: DriveId, drive: Arc<Drive>, list_replicas: ListReplicas) -> Option<DriveInventory> {
        let listed = drive.disk().clone();
        let listing = disk::run_if_awaited(drive.disk(), move || list_replicas(listed.as_ref()));
        let replicas = timeout(LIST_WAIT, listing).await.ok()?.ok()?;
        let (usage, slots) = (drive.usage(), drive.read_slots());
        let kept = self.followed().kept.get(&id).filter(|(at, _)| slots.iter().any(|(other, _)| other == at)).cloned();
        let kept = kept.map(|(at, why)| format!("the file of {at} stays: {why}"));
        let placed = slots.into_iter().filter_map(|(_, slot)| slot).filter(|slot| !slot.is_stray());
        let shard_bytes = placed.map(|slot| (slot.address().volume, slot.usage().1)).collect();
        Some(DriveInventory { drive: id, slot_files: usage.slots, is_loading: usage.unread > 0, shard_bytes, replicas, kept })
    }

    async fn fence_until_done(self: Arc<SlotRepairer>, map: Arc<LiveMap>, version: u64) {
        let mut fenced = BTreeSet::new();
        while let Err(error) = self.fence_all(&map, version, &mut fenced).await {
            tracing::warn!(%error, "this node's volumes are not all fenced since its address changed; retrying");
            sleep(WAIT).await;
        }
    }

    async fn fence_all(&self, map: &LiveMap, version: u64, fenced: &mut BTreeSet<VolumeId>) -> Result<(), Error> {
        let mut outcome = Ok(());
        for drive in map.drives_of(self.node).map(|drive| drive.id).collect::<Vec<_>>() {
            let mut page = self.control.volumes_on(drive, VolumeId(0), now() + WAIT).await?;
            while let Some(last) = page.last().map(|last| last.id) {
                page.retain(|volume| !fenced.contains(&volume.id));
                for volume in &page {
                    let done = self.fence_elsewhere(volume).await;
                    fenced.extend(done.is_ok().then_some(volume.id));
                    outcome = outcome.and(done);
                }
                page = self.control.volumes_on(drive, last, now() + WAIT).await?;
            }
        }
        outcome?;
        runtime::probe::waypoint("repair-volumes-fenced").await;
        self.control.edit_map(None, MapEdit::Fenced { node: self.node, version }, now() + WAIT).await.map(drop)
    }

    /// Fence the volume's slots on other nodes. One is enough, because a blob needs all its slots.
    async fn fence_elsewhere(&self, volume: &Volume) -> Result<(), Error> {
        if volume.slots.iter().all(|place| place.node == self.node) {
            return Ok(());
        }
        let mut known = Arc::new(volume.clone());
        // The change sealed all volumes. A gateway may have opened this one again before it learned the address.
        while known.state != VolumeState::Sealed {
            known = self.control.seal_volume(known.id, known.epoch, now() + WAIT).await?;
        }
        let mut fences = Vec::new();
        for (place, slot) in known.slots.iter().zip(indices(&known)).filter(|(place, _)| place.node != self.node) {
            let at = SlotAddress { volume: known.id, generation: known.generation, slot };
            fences.push(self.storage.fence_page(*place, at, known.epoch, None, now() + WAIT));
        }
        let is_fenced = join_all(fences).await.iter().any(|fence| matches!(fence, Ok(_) | Err(storage::Error::NotFound)));
        is_fenced.ok_or_else(|| Error::Unavailable(format!("no other node fences volume {}", known.id)))
    }
}
