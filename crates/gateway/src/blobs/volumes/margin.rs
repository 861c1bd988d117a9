//! Finds room for small objects on a full store, in the [margin](protocol::limits::takes_slots) of its drives.
//!
//! Always holds:
//! - The margin is asked for only after the ordinary request was refused for lack of space. If it has no room, or a node does not know the
//!   request, the client gets that first refusal.
//! - A volume in the margin is not kept. Otherwise the small blobs of a large upload would be written to it, and drives cannot tell those
//!   from small objects.

use super::{Destination, Error, FailedTargets, SlotRoom, Volumes};
use protocol::{Epoch, Volume, VolumeId, VolumeState};
use runtime::time::{Instant, timeout_at};
use std::sync::Arc;

impl Destination<'_> {
    /// As [`pick`](Self::pick), for a blob of a small object. `refused` lists the volumes that have answered it with `Full`.
    pub(in crate::blobs) async fn pick_for_small_object(
        self,
        blob_bytes: u32,
        failed: &FailedTargets,
        refused: &[(VolumeId, Epoch)],
        deadline: Instant,
    ) -> Result<Arc<Volume>, Error> {
        let picked = self.pick(blob_bytes as usize, failed.clone(), deadline).await;
        if !matches!(&picked, Err(Error::CannotPlace { missing, .. }) if control::policy::scheme_choice::names_a_full_drive(missing)) {
            return picked;
        }
        // Boxed, because every small write would otherwise carry the state of a build that it hardly ever needs.
        Box::pin(self.volumes.obtain_in_margin(blob_bytes, failed, refused, deadline)).await?.map_or(picked, Ok)
    }
}

impl Volumes {
    async fn obtain_in_margin(
        &self,
        blob_bytes: u32,
        failed: &FailedTargets,
        refused: &[(VolumeId, Epoch)],
        deadline: Instant,
    ) -> Result<Option<Arc<Volume>>, Error> {
        let _asking = timeout_at(deadline, self.asking.lock()).await.map_err(|_| control::Error::Busy)?;
        let offered = self.cluster.control.volume_in_margin(self.class, &failed.drives, blob_bytes, refused, deadline).await?;
        let Some(volume) = offered else { return Ok(None) };
        match volume.state {
            VolumeState::Open if !failed.volumes.contains(&(volume.id, volume.epoch)) => Ok(Some(Arc::new(volume))),
            VolumeState::Open | VolumeState::Sealed => Err(Error::Changing),
            VolumeState::Building => match self.build(&volume, SlotRoom::Margin, deadline).await {
                Ok(volume) => Ok(Some(volume)),
                // A drive has filled up since its last heartbeat, or its node is too old to create a slot in the margin.
                Err((_, Error::Build(_))) => Ok(None),
                Err((_, error)) => Err(error),
            },
        }
    }

    /// As [`writable`](Self::writable), but a full store may still take this one inline object of `bytes`.
    pub(in crate::blobs) async fn admit_inline(self: &Arc<Self>, bytes: usize, deadline: Instant) -> Result<(), Error> {
        let writable = self.writable(deadline).await;
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let is_full = matches!(writable, Err(Error::CannotPlace { .. }));
        if !(is_full && self.cluster.control.takes_inline_in_margin(bytes, deadline).await?) {
            writable?;
        }
        // Afterwards, so that refused objects neither wait nor use up the rate.
        self.pace_inline(bytes, deadline).await
    }
}
