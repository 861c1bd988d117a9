//! The trial of drives that go and return, under dozens of volumes. Each move must be the one that `docs/internals/repair.md` describes.

use super::nodes::ROOM_FOR_MOVES;
use super::stage::{SCHEME, Setup, Stage, done, soon, wait};
use crate::{Verdict, demand, same};
use control::{Allocator, Plan, Work};
use protocol::{ClusterMap, DriveId, SlotPlace, Volume, VolumeState};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Each has three domains of six drives: zones, racks or nodes.
const SHAPES: [(u64, u64, u64, u16); 4] = [(3, 1, 2, 3), (3, 2, 1, 3), (1, 3, 2, 3), (1, 1, 3, 6)];
const VOLUMES: u64 = 33;
const AFTER_S: u64 = 20;
const TO_DRIVE_MAX: usize = 2;
/// Two walks over all volumes have ended by then, in seconds: the first may find a volume still open.
const WALKED_S: f64 = 17.0;
const ROUND_S: f64 = 2.5;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Cause {
    Lost,
    Closed,
    NodeSilent,
    DomainClosed,
}

/// What the leader must know of the drives.
struct Drives {
    map: ClusterMap,
    all: Vec<SlotPlace>,
    gone: BTreeSet<DriveId>,
    /// They are there, but take no moves.
    barred: BTreeSet<DriveId>,
}

pub(super) const LOST_SETUP: Setup = Setup { rebuild_after_s: AFTER_S, ..Setup::USUAL };

pub(super) fn setup(random: &mut ChaCha12Rng) -> Setup {
    Setup { shape: *SHAPES.choose(random).expect("there are some"), rebuild_after_s: AFTER_S, ..Setup::USUAL }
}

pub(super) async fn drives_go(stage: &mut Stage) -> Verdict {
    let all = stage.reports().drives.clone();
    let mut drives = Drives { map: stage.map.clone(), all: all.clone(), gone: BTreeSet::new(), barred: BTreeSet::new() };
    let allocator = Allocator::new(&stage.map);
    for number in 1..=VOLUMES {
        let slots = allocator.choose(SCHEME.total(), number, &BTreeSet::new()).map_err(|_| "a volume does not fit")?;
        let state = if stage.random.random_ratio(1, 5) { VolumeState::Open } else { VolumeState::Sealed };
        stage.create(SCHEME, slots, false, state).await?;
    }
    let [victim, other] = [(); 2].map(|()| all[stage.random.random_range(0..all.len())]);
    let on_node = |of: SlotPlace| all.iter().filter(|place| place.node == of.node).map(|place| place.drive).collect::<Vec<_>>();
    for drive in on_node(victim).into_iter().filter(|drive| *drive != victim.drive).take(1) {
        let lacking = stage.random.random_range(0..=1);
        stage.reports().free_bytes.insert(drive, ROOM_FOR_MOVES - lacking);
        drives.barred.extend((lacking > 0).then_some(drive));
    }
    if stage.random.random_ratio(1, 3) {
        stage.reports().without_keeper.insert(other.node);
        drives.barred.extend(on_node(other));
        wait(15.0).await;
    }
    stage.settle().await?;

    let cause = [Cause::Lost, Cause::Closed, Cause::NodeSilent, Cause::DomainClosed][stage.random.random_range(0..4)];
    let domain: BTreeSet<_> = all.iter().filter(|place| drives.is_near(**place, victim, drives.level())).map(|place| place.drive).collect();
    let is_large = cause == Cause::DomainClosed && domain.len() > on_node(victim).len();
    drives.gone = match cause {
        Cause::Lost | Cause::Closed => [victim.drive].into(),
        Cause::NodeSilent => on_node(victim).into_iter().collect(),
        Cause::DomainClosed => domain,
    };
    let of = |text| format!("{cause:?} at {victim:?}: {text}");
    leave(stage, &drives, cause, victim, if is_large { AFTER_S * 2 } else { AFTER_S }).await.map_err(of)?;
    wait(WALKED_S).await;
    all_have_begun(stage, &drives).await.map_err(of)?;
    carry_out(stage, &drives, !is_large, |volume| drives.is_hit(volume)).await.map_err(of)?;

    // With all drives back that can come back, each volume must survive the loss of a domain again.
    stage.wake_all();
    {
        let mut reports = stage.reports();
        (reports.closed, reports.free_bytes, reports.without_keeper) = Default::default();
    }
    drives.barred.clear();
    drives.gone.retain(|_| cause == Cause::Lost);
    carry_out(stage, &drives, false, |volume| volume.at_risk).await.map_err(|text| of(format!("after the return, {text}")))
}

/// Drives that were declared lost make no large outage of a later failure. Its rebuild begins after the short delay.
pub(super) async fn lost_drives_do_not_count(stage: &mut Stage) -> Verdict {
    let volume = stage.sealed([0; 6]).await?;
    for node in 1..6 {
        let drive = stage.place(node, 1).drive;
        stage.reports().closed.insert(drive);
        done(stage.control.lose_drive(drive, soon()).await)?;
    }
    stage.reports().closed.insert(volume.slots[0].drive);
    stage.work_begins("beside lost drives", volume.id, AFTER_S as f64 + WALKED_S).await.map(drop)
}

/// Takes the drives away, and returns when they count as gone. Until then no slot moves, and only a closed drive seals a volume.
async fn leave(stage: &mut Stage, drives: &Drives, cause: Cause, victim: SlotPlace, after_s: u64) -> Verdict {
    let before = stage.volumes().await?;
    match cause {
        Cause::Lost => return done(stage.control.lose_drive(victim.drive, soon()).await),
        Cause::NodeSilent => stage.silence(victim.node),
        Cause::Closed | Cause::DomainClosed => stage.reports().closed = drives.gone.clone(),
    }
    wait(after_s as f64 - 2.5).await;
    same("the works before the delay is over", done(stage.control.all_works(soon()).await)?, Vec::new())?;
    for (before, now) in before.iter().zip(stage.volumes().await?) {
        let state = if cause != Cause::NodeSilent && drives.is_hit(before) { VolumeState::Sealed } else { before.state };
        same(&format!("the state of {before:?}"), now.state, state)?;
    }
    wait(2.5).await;
    Ok(())
}

/// No work has ended yet. A volume may wait only if all its best targets are busy, or work for a more urgent volume.
async fn all_have_begun(stage: &Stage, drives: &Drives) -> Verdict {
    let (works, volumes) = (done(stage.control.all_works(soon()).await)?, stage.volumes().await?);
    let missing = |volume: &Volume| volume.slots.iter().filter(|place| drives.gone.contains(&place.drive)).count();
    for volume in volumes.iter().filter(|volume| works.iter().all(|work| work.volume != volume.id)) {
        let Some(slot) = volume.slots.iter().position(|place| drives.gone.contains(&place.drive)) else { continue };
        let is_more_urgent = |work: &Work| volumes.iter().any(|other| other.id == work.volume && missing(other) > missing(volume));
        let is_reserved = |to: SlotPlace| works.iter().any(|work| target(work) == to && is_more_urgent(work));
        let is_idle = |to: &SlotPlace| coming(&works, *to) < TO_DRIVE_MAX && !is_reserved(*to);
        let idle = drives.best(volume, slot).into_iter().find(is_idle);
        demand(idle.is_none(), || format!("{volume:?} waits, and {idle:?} could take its slot"))?;
    }
    for place in &drives.all {
        let left = volumes.iter().filter(|volume| volume.slots.contains(place)).count() as u64;
        let told = done(stage.control.left_on(place.drive, soon()).await)?;
        same(&format!("the slots left on {place:?}"), told, drives.gone.contains(&place.drive).then_some(left))?;
    }
    for node in works.iter().map(|work| target(work).node).collect::<BTreeSet<_>>() {
        let mut told = done(stage.new_client(node).works(node, &[], Duration::ZERO, soon()).await)?;
        told.sort_by_key(|work| work.volume);
        same(&format!("the works of node {node}"), told, works.iter().filter(|work| target(work).node == node).copied().collect())?;
    }
    Ok(())
}

/// Judges and finishes works until no volume `is_due`. The first ones need the best targets only if all drives changed `at_once`.
async fn carry_out(stage: &mut Stage, drives: &Drives, at_once: bool, is_due: impl Fn(&Volume) -> bool) -> Verdict {
    let (mut judged, mut idle_s) = (BTreeSet::new(), 0.0);
    for round in 0..100 {
        wait(ROUND_S).await;
        let works = done(stage.control.all_works(soon()).await)?;
        let volumes: BTreeMap<_, _> = stage.volumes().await?.into_iter().map(|volume| (volume.id, volume)).collect();
        let at_risk = volumes.values().filter(|volume| volume.at_risk).count() as u64;
        same("the volumes at risk", done(stage.control.health(soon()).await)?.volumes_at_risk, at_risk)?;
        let due = volumes.values().find(|volume| is_due(volume));
        if due.is_none() && works.is_empty() {
            return Ok(());
        }
        idle_s = if works.is_empty() { idle_s + ROUND_S } else { 0.0 };
        demand(idle_s < WALKED_S, || format!("nothing is done for {due:?}"))?;
        for work in &works {
            demand(coming(&works, target(work)) <= TO_DRIVE_MAX, || format!("too many works share a target: {works:?}"))?;
            if judged.insert(work.attempt) {
                let volume = &volumes[&work.volume];
                drives.judge(volume, work, at_once || round > 0).map_err(|text| format!("{work:?} on {volume:?}: {text}"))?;
            }
            if stage.random.random_ratio(4, 5) {
                done(stage.control.filled(work, soon()).await)?;
                if matches!(work.plan, Plan::Move { at_risk: true, .. }) {
                    let at_risk = stage.volumes().await?.iter().filter(|volume| volume.at_risk).count() as u64;
                    same("the volumes at risk after a fill", done(stage.control.health(soon()).await)?.volumes_at_risk, at_risk)?;
                }
            }
        }
    }
    Err("the moves do not end".to_owned())
}

fn target(work: &Work) -> SlotPlace {
    let Plan::Move { to, .. } = work.plan;
    to
}

/// The number of works for the drive of `to`.
fn coming(works: &[Work], to: SlotPlace) -> usize {
    works.iter().filter(|work| target(work) == to).count()
}

impl Drives {
    fn judge(&self, volume: &Volume, work: &Work, must_be_best: bool) -> Verdict {
        let Plan::Move { slot, to, at_risk } = work.plan;
        let (slot, mut after) = (usize::from(slot.0), volume.slots.clone());
        let from = std::mem::replace(&mut after[slot], to);
        let is_better = volume.at_risk && self.exposed(&after) < self.exposed(&volume.slots);
        demand(if self.is_hit(volume) { self.gone.contains(&from.drive) } else { is_better }, || "this slot need not move".to_owned())?;
        let targets = if must_be_best { self.best(volume, slot) } else { self.takers(volume).collect() };
        demand(targets.contains(&to), || format!("the target must be one of {targets:?}"))?;
        same("the mark of risk", at_risk, self.exposed(&after) > 0)
    }

    fn is_hit(&self, volume: &Volume) -> bool {
        volume.slots.iter().any(|place| self.gone.contains(&place.drive))
    }

    fn takers(&self, volume: &Volume) -> impl Iterator<Item = SlotPlace> {
        self.all
            .iter()
            .copied()
            .filter(|to| !self.gone.contains(&to.drive) && !self.barred.contains(&to.drive) && !volume.slots.contains(to))
    }

    /// The targets that leave zones, then racks, then nodes most even.
    fn best(&self, volume: &Volume, slot: usize) -> Vec<SlotPlace> {
        let staying = || volume.slots.iter().filter(|place| **place != volume.slots[slot] && !self.gone.contains(&place.drive));
        let crowd = |to: SlotPlace| [0, 1, 2].map(|level| staying().filter(|place| self.is_near(**place, to, level)).count());
        let least = self.takers(volume).map(crowd).min();
        self.takers(volume).filter(|to| Some(crowd(*to)) == least).collect()
    }

    /// The slots that have as many before them in their domain as there is parity.
    fn exposed(&self, slots: &[SlotPlace]) -> usize {
        let before = |nth: usize| slots[..nth].iter().filter(|other| self.is_near(**other, slots[nth], self.level())).count();
        (0..slots.len()).filter(|nth| before(*nth) >= SCHEME.parity()).count()
    }

    /// The level of the domains of which a volume must survive one.
    fn level(&self) -> usize {
        (0..2).find(|level| !self.is_near(self.all[0], self.all[self.all.len() - 1], *level)).unwrap_or(2)
    }

    /// Whether two places share a zone (level 0), a rack (1) or a node (2).
    fn is_near(&self, one: SlotPlace, other: SlotPlace, level: usize) -> bool {
        let [one, other] = [one, other].map(|place| self.map.node(place.node).expect("it is of this map"));
        [one.zone == other.zone, one.rack == other.rack, one.id == other.id][level]
    }
}
