//! Finds the volumes that lack too many slots to be read, but hold nothing. They are no reason to say that data cannot be read.
//!
//! The root leader retires an empty volume only after all its drives have reported it empty, which cannot happen during an outage. But
//! every blob is written to all slots of its volume, so the slots that are left can tell.
//!
//! Always holds: a volume counts as emptied only if all its readable slots are intact and have no shard, and one of them is on a drive
//! that is known to be sound. Without an answer it stays unreadable.

use super::{Availability, ClusterView};
use futures::future::join_all;
use protocol::layout::SlotAddress;
use protocol::{DriveId, Volume, VolumeId};
use runtime::time::Instant;
use std::collections::BTreeSet;

/// The most unreadable volumes that are asked. Of more, some hold data.
pub(super) const ASKED_MAX: u64 = 64;

impl ClusterView {
    /// Those that are found by `deadline`. The slots on the drives `unreliable` may lack shards without knowing it.
    pub(super) async fn find_emptied(
        &self,
        present: &Availability,
        unreliable: &BTreeSet<DriveId>,
        deadline: Instant,
    ) -> BTreeSet<VolumeId> {
        let mut emptied = BTreeSet::new();
        let mut after = VolumeId(0);
        while let Ok(page) = self.control.volumes(after, deadline).await
            && let Some(last) = page.last()
        {
            after = last.id;
            for volume in page.iter().filter(|volume| present.readable_slots(volume).count() < volume.scheme.data()) {
                if self.is_emptied(volume, present, unreliable, deadline).await {
                    emptied.insert(volume.id);
                }
            }
        }
        emptied
    }

    async fn is_emptied(&self, volume: &Volume, present: &Availability, unreliable: &BTreeSet<DriveId>, deadline: Instant) -> bool {
        if present.readable_slots(volume).all(|(_, place)| unreliable.contains(&place.drive)) {
            return false;
        }
        let storage = storage::Client::new(self.rpc.clone());
        let address = |slot| SlotAddress { volume: volume.id, generation: volume.generation, slot };
        let asked = Vec::from_iter(present.readable_slots(volume).map(|(slot, place)| storage.digest(place, address(slot), deadline)));
        join_all(asked).await.into_iter().all(|digest| digest.is_ok_and(|digest| digest.intact && digest.shards == 0))
    }
}
