//! The clients with which a node or an operator's command compares all drives with all metadata after a loss.

use metadata::{Partitions, Walks};
use protocol::layout::SlotAddress;
use protocol::{GroupId, SlotIndex, SlotPlace, Volume, VolumeId};
use runtime::time::now;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long one request to a metadata group or a slot may wait for its reply.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// Takes stock of a whole cluster; cheap to clone.
#[derive(Clone)]
pub struct Inventory {
    pub placement: placement::Client,
    pub storage: storage::Client,
    pub walks: Walks,
    /// The founding partitions of the cluster.
    pub partitions: Vec<GroupId>,
}

impl Inventory {
    /// All partitions of the cluster.
    pub fn partitions(&self) -> Partitions {
        Partitions::new(&self.walks, &self.partitions)
    }

    pub(crate) async fn fetch_volumes(&self) -> Result<BTreeMap<VolumeId, Volume>, placement::Error> {
        let mut all = BTreeMap::new();
        loop {
            let page = self.placement.volumes(all.keys().next_back().copied().unwrap_or(VolumeId(0)), now() + REPLY_TIMEOUT).await?;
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
