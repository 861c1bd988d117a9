//! Places small objects on a full store.
//!
//! A backup program writes a lock and an index before it deletes anything, so a store that refuses all writes can never be pruned. A full
//! drive therefore gives a part of its [margin](protocol::limits::takes_slots) to small objects. A gateway asks for that only after its
//! ordinary request was refused. The leader then decides as usual, but counts full drives as usable if their margin has room for the object.
//!
//! Inline objects lie in the metadata, so no drive can refuse them. They also take their space only at the next checkpoint of their partition,
//! half a minute later. The leader therefore admits each one by itself, and subtracts those of the last minute from the drives' free space.
//!
//! Always holds:
//! - No volume is created or reopened while an open one would do.
//! - Only a lack of space is overlooked. A drive that is closed, silent or being emptied stays excluded.
//! - What is decided here is never cached for other writers.

use super::following::StoredCluster;
use super::{RootLeader, State};
use crate::soft_state::open_volumes::Decision;
use control::Error;
use control::messages::leader::MarginRequest;
use control::policy::scheme_choice::{Exclusion, names_a_full_drive};
use protocol::limits::{SHARD_OVERHEAD_BYTES_MAX, takes_inline_objects, takes_slots_for_small_objects, takes_small_shard};
use protocol::{ClassName, DriveId, NodeId, Volume};
use runtime::time::{Instant, now, sleep, timeout_at};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// A decision looks at every drive. In a large cluster each drive adds this to a pause after it, which bounds the leader's load.
const PAUSE_PER_DRIVE: Duration = Duration::from_micros(5);
/// After this long, heartbeats show the space of an inline object: twice the default time between two checkpoints.
const WRITTEN_AFTER: Duration = Duration::from_secs(60);
/// An inline object is taken to need this many times its size in the metadata's file, and so many bytes for its key and record.
const INLINE_FACTOR: u64 = 2;
const RECORD_BYTES: u64 = 1024;

/// The inline objects that were admitted to the margin within [`WRITTEN_AFTER`]. The margin bounds their number.
#[derive(Default)]
pub(super) struct UnwrittenInline {
    /// Oldest first, each with the bytes that it needs.
    admitted: VecDeque<(Instant, u64)>,
    sum_bytes: u64,
}

impl UnwrittenInline {
    fn bytes(&mut self, now: Instant) -> u64 {
        while let Some((_, bytes)) = self.admitted.pop_front_if(|(at, _)| now >= *at + WRITTEN_AFTER) {
            self.sum_bytes -= bytes;
        }
        self.sum_bytes
    }

    fn add(&mut self, bytes: u64, now: Instant) {
        self.admitted.push_back((now, bytes));
        self.sum_bytes += bytes;
    }
}

impl RootLeader {
    /// A volume for one blob of a writer at `from`: an open one, or one to build or reopen.
    pub(super) async fn volume_in_margin(&self, request: MarginRequest, from: NodeId, deadline: Instant) -> Result<Volume, Error> {
        self.prepare(deadline).await?;
        let cluster = self.cluster()?;
        let request = MarginRequest { class: cluster.live.stored_as(request.class), ..request };
        let avoid: BTreeSet<DriveId> = request.avoid.iter().take(control::root::map::DRIVES_MAX).copied().collect();
        let _turn = timeout_at(deadline, self.entering.lock()).await.map_err(|_| Error::Busy)?;
        pause_among_many_drives(&cluster).await;
        let (decision, unusable) = self.state().decide_in_margin(&cluster, &request, &avoid, from)?;
        match decision {
            Decision::Hand(mut volumes) => Ok(volumes.swap_remove(0)),
            Decision::Create { choice, slots } => match self.reopen(request.class, choice, Some(unusable), &avoid, from, deadline).await? {
                Some(volume) => Ok(volume),
                None => self.create_volume(request.class, choice, slots, deadline).await,
            },
        }
    }

    /// Fails with [`Error::CannotPlace`] unless enough drives have room for an inline object of `bytes`.
    pub(super) async fn admit_inline_in_margin(&self, bytes: u32, deadline: Instant) -> Result<(), Error> {
        self.prepare(deadline).await?;
        let cluster = self.cluster()?;
        let _turn = timeout_at(deadline, self.entering.lock()).await.map_err(|_| Error::Busy)?;
        pause_among_many_drives(&cluster).await;
        self.state().admit_inline_in_margin(&cluster, bytes, now())
    }
}

async fn pause_among_many_drives(cluster: &StoredCluster) {
    if !cluster.has_few_drives() {
        sleep(PAUSE_PER_DRIVE * cluster.live.drives.len() as u32).await;
    }
}

impl State {
    /// The decision, and the drives that it had to do without.
    fn decide_in_margin(
        &mut self,
        cluster: &StoredCluster,
        request: &MarginRequest,
        avoid: &BTreeSet<DriveId>,
        from: NodeId,
    ) -> Result<(Decision, BTreeMap<DriveId, Exclusion>), Error> {
        let (class, drives) = (request.class, cluster.class(request.class));
        let shard_bytes = u64::from(request.blob_bytes).div_ceil(drives.bootstrap.scheme.data() as u64) + SHARD_OVERHEAD_BYTES_MAX;
        let takes_shard = |free, total| takes_small_shard(free, total, shard_bytes);
        let for_shard = self.unusable_in_margin(cluster, class, takes_shard);
        let for_slot =
            self.unusable_in_margin(cluster, class, |free, total| takes_shard(free, total) && takes_slots_for_small_objects(free, total));

        // A volume that refused although its drives have room has a full slot. No ordinary report seals it while a drive counts as full.
        let has_room = |volume: &&Volume| volume.slots.iter().all(|slot| !for_slot.contains_key(&slot.drive));
        let has_refused = |volume: &Volume| request.refused.contains(&(volume.id, volume.epoch));
        let with_full_slot = self.volumes.unsealed().filter(|volume| has_refused(volume)).filter(has_room);
        for (id, epoch) in Vec::from_iter(with_full_slot.map(|volume| (volume.id, volume.epoch))) {
            self.volumes.report(id, Some(epoch), "one of its slots is full");
        }

        let mut excluded = for_shard;
        for drive in avoid {
            excluded.entry(*drive).or_insert(Exclusion::Avoided);
        }
        let choice = self.volumes.choose_scheme(&drives.bootstrap, &excluded)?;
        let is_welcome = |volume: &Volume| !has_refused(volume) && volume.slots.iter().all(|slot| !excluded.contains_key(&slot.drive));
        if let Some(volume) = self.volumes.next_open(class, choice, is_welcome) {
            runtime::probe!("placement: a small object is placed in the margin");
            return Ok((Decision::Hand(vec![volume]), excluded));
        }
        let reopens = self.reopening.is_able(from);
        let (decision, _) = self.volumes.decide_for(class, &drives.bootstrap, &drives.allocator, &for_slot, avoid, reopens)?;
        Ok((decision, for_slot))
    }

    fn admit_inline_in_margin(&mut self, cluster: &StoredCluster, bytes: u32, now: Instant) -> Result<(), Error> {
        let needed_bytes = u64::from(bytes) * INLINE_FACTOR + RECORD_BYTES;
        let unwritten_bytes = self.unwritten_inline.bytes(now) + needed_bytes;
        let unusable =
            self.unusable_in_margin(cluster, ClassName::Standard, |free, total| takes_inline_objects(free, total, unwritten_bytes));
        match self.volumes.choose_scheme(&cluster.class(ClassName::Standard).bootstrap, &unusable) {
            Ok(_) => {}
            // An inline object needs no volume, so it does not matter that drives are away.
            Err(Error::CannotPlace { missing, .. }) if !names_a_full_drive(&missing) => {}
            Err(error) => return Err(error),
        }
        self.unwritten_inline.add(needed_bytes, now);
        Ok(())
    }

    /// The [unusable](Self::unusable) drives, without the full ones of whose free and total bytes `has_room` approves.
    fn unusable_in_margin(
        &self,
        cluster: &StoredCluster,
        class: ClassName,
        has_room: impl Fn(u64, u64) -> bool,
    ) -> BTreeMap<DriveId, Exclusion> {
        let has_margin = |drive: &DriveId| {
            let Some(row) = cluster.live.drives.get(drive).filter(|row| row.takes_shards()) else { return false };
            let (free, total) = self.liveness.space(row.node, row.id);
            has_room(free, total)
        };
        let mut unusable = self.unusable(&cluster.class(class).bootstrap.map);
        unusable.retain(|drive, why| !(matches!(why, Exclusion::Full(_)) && has_margin(drive)));
        unusable
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use control::policy::scheme_choice::says_full;
    use control::testing::{bootstrap, sealed_volume};
    use control::{DriveHealth, Heartbeat, LiveMap};
    use protocol::VolumeState;

    /// A cluster of six drives with one open volume.
    struct FullStore {
        state: State,
        cluster: StoredCluster,
        volume: Volume,
    }

    impl FullStore {
        /// Each drive has `margin_mib` of its margin of 64 MiB left.
        fn new(margin_mib: u64) -> FullStore {
            let founding = bootstrap(3, 1, 2);
            let cluster = StoredCluster::new(founding.clone(), LiveMap::founded(&founding, &[], &[]));
            let mut state = State::default();
            state.liveness.begin_term(&founding.map);
            let first = state.decide(&cluster, ClassName::Standard, &BTreeSet::new(), NodeId(1), now());
            let Ok((Decision::Create { choice, slots }, _)) = first else { panic!("{first:?}") };
            let volume = Volume { scheme: choice.scheme, state: VolumeState::Open, slots, ..sealed_volume(1, [0; 6]) };
            state.volumes.learn(1, volume.clone());
            for node in &founding.map.nodes {
                let (free_bytes, total_bytes) = ((256 + margin_mib) << 20, 1 << 40);
                let health = |drive| DriveHealth { drive, closed: None, without_replicas: false, free_bytes, total_bytes };
                let drives = node.drives.iter().map(|drive| health(drive.id)).collect();
                let heartbeat =
                    Heartbeat { node: node.id, incarnation: 1, drives, clock_ms: 1, to_be_replaced: Vec::new(), refounded: Vec::new() };
                state.liveness.heard(&founding.map, heartbeat);
            }
            FullStore { state, cluster, volume }
        }

        fn decide(&mut self, has_refused: bool) -> &'static str {
            let refused = Vec::from_iter(has_refused.then_some((self.volume.id, self.volume.epoch)));
            let request = MarginRequest { class: ClassName::Standard, avoid: Vec::new(), blob_bytes: 20_000, refused };
            match self.state.decide_in_margin(&self.cluster, &request, &BTreeSet::new(), NodeId(1)) {
                Ok((Decision::Hand(volumes), _)) if volumes == [self.volume.clone()] => "open",
                Ok((Decision::Create { .. }, _)) => "new",
                Err(Error::CannotPlace { missing, .. }) if says_full(&missing) => "full",
                other => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn small_objects_get_an_open_volume_until_five_eighths_are_left_and_inline_ones_are_taken_until_half_is() {
        for (margin_mib, small, takes_inline) in [(60, "open", true), (41, "open", true), (40, "full", true), (32, "full", false)] {
            let mut store = FullStore::new(margin_mib);
            let ordinary = store.state.decide(&store.cluster, ClassName::Standard, &BTreeSet::new(), NodeId(1), now());
            assert!(matches!(ordinary, Err(Error::CannotPlace { .. })), "{margin_mib}");
            assert_eq!(
                (store.decide(false), store.state.admit_inline_in_margin(&store.cluster, 150, now()).is_ok()),
                (small, takes_inline)
            );
        }
    }

    #[test]
    fn inline_objects_count_for_a_minute_although_heartbeats_do_not_show_them_yet() {
        // Each needs 16 KiB. The room ends at half of the margin, or after an eighth of it.
        for (margin_mib, fitting) in [(33, 64), (60, 512)] {
            let FullStore { mut state, cluster, .. } = FullStore::new(margin_mib);
            let mut admitted = |at| (0..9999).take_while(|_| state.admit_inline_in_margin(&cluster, 7680, at).is_ok()).count();
            let begun = now();
            assert_eq!([begun, begun + WRITTEN_AFTER / 2, begun + WRITTEN_AFTER].map(&mut admitted), [fitting, 0, fitting]);
        }
    }

    #[test]
    fn a_volume_that_refused_is_sealed_and_replaced_only_if_its_drives_have_room() {
        for (margin_mib, decision, seals) in [(50, "new", 1), (41, "full", 0)] {
            let mut store = FullStore::new(margin_mib);
            assert_eq!((store.decide(true), store.state.volumes.seals(8).len()), (decision, seals));
        }
    }

    #[test]
    fn a_volume_that_has_just_refused_a_large_blob_takes_a_small_one_unless_a_drive_is_lost() {
        let mut store = FullStore::new(58);
        let place = store.volume.slots[0];
        store.state.volumes.doubt(store.volume.id, None, place, "full".into());
        store.state.liveness.full(place.node, place.drive);
        assert_eq!(store.decide(false), "open");
        store.state.lost.insert(place.drive);
        assert_eq!(store.decide(false), "new");
    }
}
