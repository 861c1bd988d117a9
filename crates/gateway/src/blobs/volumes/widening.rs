//! Opens more volumes while large blobs outnumber them, so that one gateway can keep all drives of a large server busy.
//!
//! Always holds:
//! - No blob waits for a further volume. One that is no longer needed goes when its layout expires.
//! - The open volumes have about [`OPEN_SLOTS_A_DRIVE`] slots on each drive at most. More would only add seeks and syncs.

use super::{ANSWER_COUNTS, Error, FailedTargets, SPREAD_EVERY, State, Volumes};
use crate::blobs::rotation::OPEN_MIN;
use protocol::Scheme;
use runtime::rpc::flow::WORK_MAX;
use runtime::time::{now, sleep, timeout_at};
use std::collections::BTreeSet;
use std::sync::Arc;

/// As many volumes as one answer of the root leader has.
const OPEN_MAX: usize = 32;
/// The root leader keeps as many open.
const OPEN_SLOTS_A_DRIVE: usize = 2;

impl State {
    fn lacks_volumes(&self) -> bool {
        self.open.len() < self.rotation.large_blobs().min(self.open_max)
    }
}

impl Volumes {
    /// The most volumes of `scheme` that are worth keeping open.
    pub(in crate::blobs) fn open_max(&self, scheme: Scheme) -> usize {
        let Some(map) = self.cluster.control.known_map() else { return OPEN_MAX };
        let class = map.class(map.stored_as(self.class));
        let drives = map.drives.values().filter(|drive| drive.takes_shards() && class.matches(drive));
        (drives.take(OPEN_MAX * scheme.total()).count() * OPEN_SLOTS_A_DRIVE / scheme.total()).clamp(OPEN_MIN, OPEN_MAX)
    }

    /// Open the volumes that are lacking, in the background.
    pub(super) fn widen(self: &Arc<Self>) {
        let mut state = self.state();
        if !state.lacks_volumes() || state.widening.as_ref().is_some_and(|task| !task.is_finished()) {
            return;
        }
        let volumes = Arc::downgrade(self);
        state.widening = Some(runtime::task::spawn(async move {
            let Some(volumes) = volumes.upgrade() else { return };
            let pause = match volumes.obtain_lacking().await {
                Ok(true) => return,
                Ok(false) => ANSWER_COUNTS,
                Err(error) => {
                    tracing::debug!(%error, "no further volume");
                    SPREAD_EVERY
                }
            };
            drop(volumes);
            // No other such task starts meanwhile. Otherwise each blob would ask the root leader.
            sleep(pause).await;
        }));
    }

    /// False if the root leader has too few.
    async fn obtain_lacking(&self) -> Result<bool, Error> {
        // The map bounds their number.
        self.cluster.control.live_map(now() + WORK_MAX).await?;
        let mut offered = BTreeSet::new();
        while offered.len() <= OPEN_MAX {
            let deadline = now() + WORK_MAX;
            // Taken anew for each volume, so that a blob without any gets its turn.
            let _asking = timeout_at(deadline, self.asking.lock()).await.map_err(|_| control::Error::Busy)?;
            if !self.state().lacks_volumes() {
                return Ok(true);
            }
            let avoid = self.suspected_drives(deadline).await;
            let volume = self.obtain(&avoid, &FailedTargets::default(), deadline).await?;
            // Volumes are offered in turn, so a repeat ends the list.
            if !offered.insert(volume.id) {
                break;
            }
        }
        Ok(false)
    }
}
