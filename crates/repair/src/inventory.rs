//! The clients with which a node or an operator's command compares all drives with all metadata after a loss.

use metadata::{Partitions, StoredPosition, Walks};
use protocol::layout::SlotAddress;
use protocol::{BlobRef, Home, Lineages, SlotIndex, SlotPlace, Volume, VolumeId};
use runtime::time::now;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long one request to a metadata group or a slot may wait for its reply.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// Takes stock of a whole cluster; cheap to clone.
#[derive(Clone)]
pub struct Inventory {
    pub control: control::Client,
    pub storage: storage::Client,
    pub walks: Walks,
    /// The founding partitions of the cluster.
    pub partitions: Lineages,
}

impl Inventory {
    /// All partitions of the cluster.
    pub fn partitions(&self) -> Partitions {
        Partitions::new(&self.walks, &self.partitions)
    }

    /// Gives `take` the blobs of all garbage queues, a page at a time, until it returns false.
    pub(crate) async fn walk_garbage(&self, mut take: impl FnMut(Vec<(Home, BlobRef)>) -> bool) -> Result<(), metadata::Error> {
        let mut cover = self.partitions().cover_in_turn();
        while let Some(visit) = cover.next_visit()? {
            let mut next = Some(StoredPosition::default());
            while let Some(from) = next {
                let page = visit.walks.queued(visit.partition, from, now() + REPLY_TIMEOUT).await?;
                if !take(page.blobs) {
                    return Ok(());
                }
                next = page.next;
            }
        }
        Ok(())
    }

    pub(crate) async fn fetch_volumes(&self) -> Result<BTreeMap<VolumeId, Volume>, control::Error> {
        let mut all = BTreeMap::new();
        loop {
            let page = self.control.volumes(all.keys().next_back().copied().unwrap_or(VolumeId(0)), now() + REPLY_TIMEOUT).await?;
            if page.is_empty() {
                return Ok(all);
            }
            all.extend(page.into_iter().map(|volume| (volume.id, volume)));
        }
    }
}

pub(crate) fn slots(volume: &Volume) -> impl Iterator<Item = (SlotAddress, SlotPlace)> {
    let at = |slot| SlotAddress { volume: volume.id, generation: volume.generation, slot: SlotIndex(slot) };
    volume.slots.iter().zip(0..).map(move |(place, slot)| (at(slot), *place))
}
