//! Decides which volumes a writer gets. A decision looks at every drive, so a large cluster makes one only now and then. In between,
//! writers are offered open volumes of the scheme that was last chosen.
//!
//! Always holds: the drives of an offered volume are checked against the present health and map. A weaker scheme that was chosen because of
//! what one writer avoids is offered to no other.

use super::State;
use super::following::StoredCluster;
use crate::soft_state::open_volumes::Decision;
use control::Error;
use control::policy::scheme_choice::SchemeChoice;
use control::policy::stand_in::{are_writable_around, lone_short_drive};
use protocol::{ClassName, DriveId, NodeId, SlotPlace, Volume, VolumeState};
use runtime::time::Instant;
use std::collections::BTreeSet;
use std::time::Duration;

/// Up to this many drives, every request gets a decision.
const FEW_DRIVES_MAX: usize = 1024;
/// Each drive adds this to the pause between decisions: while more volumes are wanted, and otherwise.
const PAUSE_OPENING: Duration = Duration::from_micros(5);
const PAUSE_SETTLED: Duration = Duration::from_micros(80);
/// How long a choice still serves once the next decision is due. That one may be waiting for the root group.
const OVERDUE_MAX: Duration = Duration::from_secs(1);

/// The last decision for a class that holds for all writers.
pub(super) struct StandingChoice {
    choice: Result<SchemeChoice, Error>,
    map_version: u64,
    next_due: Instant,
}

/// Open volumes for a writer, at least one.
pub(super) struct VolumeOffer {
    pub volumes: Vec<Volume>,
    pub is_decision_due: bool,
}

impl StoredCluster {
    pub(super) fn has_few_drives(&self) -> bool {
        self.live.drives.len() <= runtime::shrinkable("many-drives", FEW_DRIVES_MAX, 0)
    }
}

impl State {
    /// What a writer can have without a decision.
    pub(super) fn offer(
        &mut self,
        cluster: &StoredCluster,
        class: ClassName,
        avoid: &BTreeSet<DriveId>,
        now: Instant,
    ) -> Result<Option<VolumeOffer>, Error> {
        let holds = |last: &&StandingChoice| last.map_version == cluster.live.head.version && now < last.next_due + OVERDUE_MAX;
        let Some(last) = self.choices.get(&class).filter(holds) else { return Ok(None) };
        let (is_decision_due, definition) = (now >= last.next_due, cluster.live.class(class));
        if is_decision_due && last.choice.is_err() {
            return Ok(None);
        }
        let takes = |&SlotPlace { node, drive }: &SlotPlace| {
            let is_of_class = || cluster.live.drives.get(&drive).is_some_and(|row| row.takes_shards() && definition.matches(row));
            !avoid.contains(&drive) && !self.lost.contains(&drive) && self.liveness.is_usable(node, drive) && is_of_class()
        };
        let volumes = self.volumes.offer(class, last.choice.clone()?, takes);
        Ok((!volumes.is_empty()).then_some(VolumeOffer { volumes, is_decision_due }))
    }

    /// The decision for a writer at `from`, and the open volumes that would do if nothing can be created now.
    pub(super) fn decide(
        &mut self,
        cluster: &StoredCluster,
        class: ClassName,
        avoid: &BTreeSet<DriveId>,
        from: NodeId,
        now: Instant,
    ) -> Result<(Decision, Vec<Volume>), Error> {
        let drives = cluster.class(class);
        let unusable = self.unusable(&drives.bootstrap.map);
        let taking = cluster.live.drives.values().filter(|drive| cluster.is_seeded() && drive.takes_shards() && drive.weight > 0);
        self.volumes.spread_over(taking.map(|drive| (drive.id, self.liveness.space(drive.node, drive.id).0)).collect());
        self.volumes.bypassed = lone_short_drive(self.liveness.drive_spaces());
        let decided = self.volumes.decide_for(class, &drives.bootstrap, &drives.allocator, &unusable, avoid, self.reopening.is_able(from));
        let choice = match &decided {
            Err(error @ Error::CannotPlace { .. }) => Err(error.clone()),
            Err(_) => return decided,
            Ok(_) => Ok(self.volumes.last_choice.expect("a decision has a scheme")),
        };
        let avoids_more = avoid.iter().any(|drive| !unusable.contains_key(drive));
        let is_regular = choice == Ok(SchemeChoice { scheme: drives.bootstrap.scheme, at_risk: false });
        if !cluster.has_few_drives() && (is_regular || !avoids_more) {
            let has_enough = matches!(&decided, Ok((Decision::Hand(volumes), _)) if volumes[0].state == VolumeState::Open);
            let pause = if has_enough && !avoids_more { PAUSE_SETTLED } else { PAUSE_OPENING } * cluster.live.drives.len() as u32;
            self.choices.insert(class, StandingChoice { choice, map_version: cluster.live.head.version, next_due: now + pause });
        }
        decided
    }

    /// The drive that is short of space or full, but refuses no write, because those of every class can go around it.
    pub(super) fn bypassed_drive(&self, cluster: &StoredCluster) -> Option<DriveId> {
        let classes = cluster.classes.values().map(|class| (class.bootstrap.scheme, &class.bootstrap.map));
        let drive = lone_short_drive(self.liveness.drive_spaces())?;
        are_writable_around(drive, classes, &self.unusable(&cluster.in_service)).then_some(drive)
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use ClassName::Standard;
    use control::LiveMap;
    use control::testing::{bootstrap, sealed_volume};

    /// A cluster in which a writer that avoids the first `avoided` drives has opened a volume.
    fn with_a_volume(nodes_a_zone: u64, avoided: usize, now: Instant) -> (State, StoredCluster, Volume) {
        let founding = bootstrap(3, nodes_a_zone, 12);
        let (mut state, cluster) = (State::default(), StoredCluster::new(founding.clone(), LiveMap::founded(&founding, &[], &[])));
        state.liveness.begin_term(&founding.map);
        let avoid = cluster.live.drives.keys().copied().take(avoided).collect();
        let Ok((Decision::Create { choice, slots }, _)) = state.decide(&cluster, Standard, &avoid, NodeId(1), now) else { panic!() };
        let volume = Volume { scheme: choice.scheme, at_risk: choice.at_risk, state: VolumeState::Open, slots, ..sealed_volume(1, [0; 6]) };
        state.volumes.learn(1, volume.clone());
        (state, cluster, volume)
    }

    #[test]
    fn only_a_large_cluster_offers_and_never_the_weaker_scheme_of_one_writer() {
        let now = runtime::time::now();
        for (nodes_a_zone, avoided, offers) in [(2, 0, false), (30, 0, true), (30, 3, true), (30, 720, false)] {
            let (mut state, cluster, _) = with_a_volume(nodes_a_zone, avoided, now);
            assert_eq!(state.offer(&cluster, Standard, &BTreeSet::new(), now).unwrap().is_some(), offers, "{nodes_a_zone} {avoided}");
        }
    }

    #[test]
    fn an_offer_heeds_what_happened_after_the_decision() {
        for event in ["avoided", "unreachable", "lost", "failed", "edited", "late"] {
            let (mut now, mut avoid) = (runtime::time::now(), BTreeSet::new());
            let (mut state, mut cluster, volume) = with_a_volume(30, 0, now);
            match event {
                "avoided" => _ = avoid.insert(volume.slots[3].drive),
                "unreachable" => state.liveness.unreachable(volume.slots[3].node),
                "lost" => _ = state.lost.insert(volume.slots[3].drive),
                "failed" => _ = state.volumes.report(volume.id, None, "EIO"),
                "edited" => cluster.live.head.version += 1,
                _ => now += OVERDUE_MAX * 2,
            }
            assert!(state.offer(&cluster, Standard, &avoid, now).unwrap().is_none(), "{event}");
        }
    }
}
