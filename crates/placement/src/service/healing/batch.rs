//! Begins the work on due volumes. In a large cluster a batch of them shares one look at the drives, and is proposed concurrently.
//!
//! Always holds: a batch counts its own choices, so no target exceeds its limits. Targets are chosen outside the leader's lock.

use super::CHOSEN_MAX;
use crate::policy::move_choice::{LargeSlot, NextMove, many_nodes};
use crate::service::following::StoredCluster;
use crate::service::{RootLeader, State};
use control::Error;
use control::root::volumes::works::works_max;
use control::rows::Plan;
use futures::future::{join_all, try_join_all};
use protocol::limits::SLOT_BYTES_MAX;
use protocol::{DriveId, Volume, VolumeId, VolumeState};

/// The reason shown for a volume that has no possible target drive.
const NO_DRIVE: &str = "no drive is free (it needs 5% free space and no slot of this volume): bring one back, replace one, or make room";

impl StoredCluster {
    /// The volumes in one batch.
    pub(crate) fn batch_size(&self) -> usize {
        if self.moves().node_count() >= many_nodes() { CHOSEN_MAX } else { 1 }
    }
}

impl State {
    /// `None` unless the last count found the volume's slots large.
    pub(crate) fn large_slot(&self, volume: VolumeId) -> Option<LargeSlot> {
        let bytes = self.slot_moves.counted.slot_bytes(volume);
        (bytes > runtime::shrinkable("large-slot", SLOT_BYTES_MAX, 128 << 10))
            .then(|| LargeSlot { bytes, begun_on: self.healing.pauses.get(&volume).and_then(|backoff| backoff.begun_on) })
    }
}

impl RootLeader {
    /// The root group's limit on works.
    pub(crate) fn works_max(&self) -> usize {
        works_max(self.version().unwrap_or(0))
    }

    /// Begin work on due volumes, fewest spare slots first, as far as their targets have capacity.
    pub(super) async fn begin_moves(&self) -> Result<(), Error> {
        let all = self.state().healing.all_due();
        let size = if all.is_empty() { 1 } else { self.cluster()?.batch_size() };
        for batch in all.chunks(size) {
            if size == 1 || !self.begin_batch(batch).await? {
                break;
            }
        }
        // All get a turn in time, so that volumes which wait for their targets block no others.
        let turn = self.state().healing.due();
        for batch in turn.chunks(size) {
            self.begin_batch(batch).await?;
        }
        Ok(())
    }

    /// Whether any work began. The most urgent of `ids` must come first.
    async fn begin_batch(&self, ids: &[VolumeId]) -> Result<bool, Error> {
        let read = try_join_all(ids.iter().map(|id| self.read_volume(*id))).await?;
        let (cluster, limit, mut chosen) = (self.cluster()?, self.works_max(), Vec::new());
        let (mut targets, heirs, running) =
            self.with_gone(|state, map, gone| (state.targets(map, gone), state.able_heirs(map), state.healing.works.all().len()))?;
        // The targets of this batch, each with the spare slots of its volume. Their works are not listed until the batch ends.
        let mut taken: Vec<(usize, DriveId)> = Vec::new();
        let mut former_spare = None;
        for (&id, read) in ids.iter().zip(read) {
            let Some((volume, used)) = read else {
                self.state().healing.survey.remove(id);
                continue;
            };
            let spare = self.state().healing.spare_slots(id).unwrap_or(usize::MAX);
            if former_spare.replace(spare) != Some(spare) {
                targets.busy.extend(self.state().healing.reserved_drives(spare));
                targets.busy.extend(taken.iter().filter(|(its, _)| *its < spare).map(|(_, drive)| *drive));
            }
            targets.large_slot = self.state().large_slot(id);
            let next = match cluster.class(used.class).next_repair(cluster.moves(), &volume, &cluster.with_heir(&targets, &heirs, &volume))
            {
                NextMove::Move(_) if running + chosen.len() >= limit => NextMove::Wait,
                next => next,
            };
            let mut state = self.state();
            state.healing.note_choice(next);
            match next {
                NextMove::Wait => continue,
                NextMove::Nothing if volume.slots.iter().any(|slot| targets.gone.contains(&slot.drive)) => {
                    state.healing.note_wait(id, NO_DRIVE)
                }
                NextMove::Nothing => {}
                NextMove::Move(_) if volume.state != VolumeState::Sealed => {
                    state.volumes.report(id, Some(volume.epoch), "it is at risk, and better drives are available");
                }
                NextMove::Move(plan @ Plan::Move { to, .. }) => {
                    targets.add_repair(cluster.moves(), plan);
                    taken.push((spare, to.drive));
                    chosen.push(self.begin_repair(volume, plan));
                    // It stays in the queue, which knows how urgent its work is.
                    continue;
                }
            }
            state.healing.survey.remove(id);
        }
        join_all(chosen).await.into_iter().try_fold(false, |any, begun| Ok(begun? || any))
    }

    async fn begin_repair(&self, volume: Volume, plan: Plan) -> Result<bool, Error> {
        let has_begun = self.begin_work(&volume, plan).await?;
        if has_begun {
            let Plan::Move { slot, to, .. } = plan;
            runtime::probe!("placement: a slot is to come to another drive");
            tracing::info!(volume = %volume.id, %slot, drive = %to.drive, "a slot rebuild was scheduled");
        }
        Ok(has_begun)
    }
}
