//! Finds the volumes on some drives: by the root group's index, or by reading all volumes while that is incomplete.
//!
//! Always holds: an index that is missing or incomplete makes an answer slow, never short. Pages are no snapshot, so a slot that moves
//! meanwhile may be missed. A volume's absence from an answer is no reason to delete anything.

use super::Client;
use crate::Error;
use protocol::{DriveId, SlotPlace, Volume, VolumeId};
use runtime::time::{Instant, now};
use std::collections::BTreeMap;
use std::time::Duration;

impl Client {
    /// As [`volumes_on`](Self::volumes_on). But until the index is complete, the page also has the volumes of other drives.
    #[runtime::boxed]
    pub async fn volumes_covering(&self, drive: DriveId, after: VolumeId, deadline: Instant) -> Result<Vec<Volume>, Error> {
        match self.volumes_on(drive, after, deadline).await {
            Err(Error::Unavailable(_)) => self.volumes(after, deadline).await,
            answer => answer,
        }
    }

    /// The volumes with a slot on a drive that `is_wanted`. A drive that the [cached map](Self::live_map) lacks may be missed.
    /// Fails if an answer of the root group takes longer than `wait`.
    pub async fn volumes_at(&self, is_wanted: impl Fn(SlotPlace) -> bool, wait: Duration) -> Result<BTreeMap<VolumeId, Volume>, Error> {
        let mut found = BTreeMap::new();
        // Returns the cursor for the next page.
        let mut keep = |mut page: Vec<Volume>| {
            let last = page.last()?.id;
            page.retain(|volume| volume.slots.iter().any(|place| is_wanted(*place)));
            found.extend(page.into_iter().map(|volume| (volume.id, volume)));
            Some(last)
        };
        let map = self.live_map(now() + wait).await?;
        if map.head.indexed {
            for drive in map.drives.values() {
                let mut next = is_wanted(SlotPlace { node: drive.node, drive: drive.id }).then_some(VolumeId(0));
                while let Some(after) = next {
                    next = keep(self.volumes_covering(drive.id, after, now() + wait).await?);
                }
            }
        } else {
            let mut next = Some(VolumeId(0));
            while let Some(after) = next {
                next = keep(self.volumes(after, now() + wait).await?);
            }
        }
        Ok(found)
    }
}
