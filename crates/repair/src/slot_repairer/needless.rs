//! Decides whether a stray slot is needless, by the second rule of [comparing](super::comparing).

use super::SlotRepairer;
use super::comparing::indices;
use control::trust::Purpose;
use protocol::{DriveId, SlotIndex, Volume, VolumeState};
use storage::{Digest, Slot};

impl SlotRepairer {
    /// Check that all slots of the layout are complete, and lack nothing that the stray slot has. Returns what its removal amounts to.
    pub(super) async fn check_needless(&self, volume: &Volume, drive: DriveId, stray: Option<&Slot>) -> Result<Purpose, String> {
        if volume.at_risk {
            // The slot may move back here, and this file would then save most of the transfer.
            return Err("its volume is not yet spread over enough failure domains".to_owned());
        }
        let layout: Vec<SlotIndex> = indices(volume).collect();
        let digests = self.digests(volume, &layout).await;
        // A volume that was given up before it was built lacks some slots for good, and has nothing in the others.
        let has_nothing = |digest: &Result<Digest, storage::Error>| match digest {
            Ok(digest) => digest.intact && digest.shards == 0,
            Err(error) => *error == storage::Error::NotFound,
        };
        if stray.is_some_and(|stray| has_nothing(&Ok(stray.digest().into()))) && digests.iter().all(has_nothing) {
            return Ok(Purpose::SpareSlot);
        }
        let digests = digests.into_iter().collect::<Result<Vec<Digest>, _>>().map_err(|error| error.to_string())?;
        if !digests.iter().all(|digest| digest.intact) {
            return self
                .check_moved_with_remains(volume, drive, stray, "a slot of its volume is damaged".to_owned())
                .await
                .map(|()| Purpose::Unreferenced);
        }
        let mut is_spare = stray.is_some_and(|stray| Digest::from(stray.digest()).intact);
        let mut after = None;
        loop {
            let (held, next) = self.held(volume, &layout, stray, after).await?;
            is_spare &= held.values().all(|holders| !holders.has_stray() || holders.slots() == layout.len());
            let partial = held.into_iter().filter(|(_, holders)| holders.slots() < layout.len()).map(|(blob, _)| blob).collect();
            let mut named = self.named_now(partial).await?;
            if !named.is_empty() && volume.state == VolumeState::Open {
                // They may have been in flight when the lists were made. Under steady writes some always are.
                let (again, _) = self.held(volume, &layout, None, after).await?;
                named.retain(|blob| again.get(blob).is_none_or(|holders| holders.slots() < layout.len()));
            }
            if let Some(first) = named.first() {
                let flaw = format!("{} blobs lack shards in its volume, for example {first:?}", named.len());
                return self.check_moved_with_remains(volume, drive, stray, flaw).await.map(|()| Purpose::Unreferenced);
            }
            if next.is_none() {
                break;
            }
            after = next;
        }
        Ok(if is_spare { Purpose::SpareSlot } else { Purpose::Unreferenced })
    }
}
