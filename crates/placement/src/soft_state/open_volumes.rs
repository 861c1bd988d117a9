//! The root leader's view of unsealed volumes, and its choice among them for writers. Pure.
//!
//! The view is a copy of rows and may be stale. Every action based on it is checked by the state machine or fenced by the slots.

use control::commands::UnsealedVolumes;
use control::policy::scheme_choice::{Exclusion, SchemeChoice};
use control::policy::stand_in::{StandInRules, StandIns, choose_around_full, choose_without_stalled};
use control::root::volumes::FIRST;
use control::{Allocator, Bootstrap, Error};
use protocol::{ClassName, DriveId, Epoch, NodeId, SlotIndex, SlotPlace, Volume, VolumeId, VolumeState};
use std::collections::{BTreeMap, BTreeSet};

/// Volumes that are kept open for each scheme at least, so that writers spread over drives.
pub const OPEN_MIN: usize = 4;
/// More are kept open until drives have this many open slots on average, up to a limit.
const OPEN_SLOTS_A_DRIVE: usize = 2;
const OPEN_WANTED_MAX: usize = 8192;
const OPEN_WANTED_BELOW_VERSION_9_MAX: usize = 512;
/// A writer that avoids under one drive in this many still helps to keep volumes open. Among many drives some are always slow.
const DRIVES_AN_AVOIDED_ONE: usize = 256;
/// Most usable volumes of a scheme, whichever drives the writers avoid; or twice those that are kept open, if that is more.
pub const OPEN_MAX: usize = 64;
/// While too few are open, every n-th answer is a Building volume: its first builder may have given up.
const BUILD_ALONG_EVERY: usize = 16;
/// Most volumes that one answer hands out: while [`OPEN_MIN`] are kept open, and in any case.
pub const HANDED_MAX: usize = 4;
const HANDED_WIDE_MAX: usize = 32;

/// Heartbeats needed to tell a full slot from a full drive. The first may have been sent before the refusal.
const DOUBT_HEARTBEATS: u8 = 2;

/// A slot that refused for want of space, its own or its drive's.
struct SpaceRefusal {
    place: SlotPlace,
    epoch: Option<Epoch>,
    why: String,
    /// Heartbeats from its node since the refusal.
    heartbeats: u8,
}

/// Volumes that are Building or Open.
#[derive(Default)]
pub struct OpenVolumes {
    volumes: BTreeMap<VolumeId, Volume>,
    /// Those that are not here are of STANDARD.
    classes: BTreeMap<VolumeId, ClassName>,
    /// The newest revision of the state that is reflected here.
    revision: u64,
    /// Volumes ever created: places the next one on the ring.
    created: u64,
    pub sealed: u64,
    pub at_risk: u64,
    /// Seals to propose, and why.
    to_seal: BTreeMap<VolumeId, (Epoch, String)>,
    /// Volumes withheld from writers until it is known whether the slot or its drive is full.
    doubted: BTreeMap<VolumeId, SpaceRefusal>,
    /// Where the next answer starts among equals.
    turn: usize,
    /// Answers that were given while too few were open and some were being built.
    short: usize,
    stand_ins: StandInRules,
    /// The drives that writes are spread over, with their free bytes.
    free_bytes: BTreeMap<DriveId, u64>,
    /// See [`idle_drives`](Self::idle_drives).
    idle: BTreeSet<DriveId>,
    /// The root group is at command version 9, which allows more unsealed volumes.
    pub allows_many: bool,
    /// For the next decision: the drives that its writer avoids, and that stand still by the word of their own nodes.
    pub(crate) stalled: BTreeSet<DriveId>,
    /// For the next decision: the drive that it may go around, if that is full.
    pub(crate) bypassed: Option<DriveId>,
    /// The scheme of the last decision that found one.
    pub(crate) last_choice: Option<SchemeChoice>,
}

/// What to do for a writer that asks for a volume.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Decision {
    /// Give these: open ones, or one that is being built and may be built by two.
    Hand(Vec<Volume>),
    /// Make another and give that.
    Create { choice: SchemeChoice, slots: Vec<SlotPlace> },
}

impl OpenVolumes {
    /// An empty view, whose decisions use these stand-in schemes.
    pub fn new(stand_ins: StandIns) -> OpenVolumes {
        OpenVolumes { stand_ins: StandInRules::new(stand_ins, false), ..OpenVolumes::default() }
    }

    /// Chooses schemes by these rules from now on. Returns whether they are new.
    pub(crate) fn follow_rules(&mut self, stand_ins: StandInRules) -> bool {
        std::mem::replace(&mut self.stand_ins, stand_ins) != stand_ins
    }

    /// Take over what a query returned, unless something newer is known.
    /// `classes` names those of the volumes that are not of STANDARD.
    pub fn refresh(&mut self, revision: u64, unsealed: UnsealedVolumes, classes: Vec<(VolumeId, ClassName)>) {
        if revision < self.revision {
            return;
        }
        self.revision = revision;
        self.classes = classes.into_iter().collect();
        self.created = self.created.max(unsealed.created);
        (self.sealed, self.at_risk) = (unsealed.sealed, unsealed.at_risk);
        self.volumes = unsealed.volumes.into_iter().map(|volume| (volume.id, volume)).collect();
        self.to_seal.retain(|volume, (epoch, _)| self.volumes.get(volume).is_some_and(|volume| volume.epoch == *epoch));
        self.doubted.retain(|volume, _| self.volumes.contains_key(volume));
    }

    /// Take over a volume of `class` that was created or reopened.
    pub fn enter(&mut self, revision: u64, volume: Volume, class: ClassName) {
        self.classes.insert(volume.id, class);
        self.learn(revision, volume);
    }

    /// Take over a later state of a volume. An unsealed one that is not here waits for the next refresh, which brings its class.
    pub fn update(&mut self, revision: u64, volume: Volume) {
        if volume.state == VolumeState::Sealed || self.has(volume.id) {
            self.learn(revision, volume);
        }
    }

    /// The class of an unsealed volume.
    pub fn class_of(&self, id: VolumeId) -> ClassName {
        self.classes.get(&id).copied().unwrap_or_default()
    }

    /// Take over the answer to a command about one volume. One that is not here counts as of STANDARD.
    pub fn learn(&mut self, revision: u64, volume: Volume) {
        self.revision = self.revision.max(revision);
        self.created = self.created.max(volume.id.0);
        if volume.state == VolumeState::Sealed {
            self.to_seal.remove(&volume.id);
            self.doubted.remove(&volume.id);
            // One that is not here was counted already.
            self.sealed += u64::from(self.volumes.remove(&volume.id).is_some());
        } else {
            let is_new_here = self.volumes.insert(volume.id, volume.clone()).is_none();
            // It was reopened.
            self.sealed = self.sealed.saturating_sub(u64::from(is_new_here && volume.epoch > FIRST));
            // It takes objects before the next refresh, and the status must not call those safe.
            self.at_risk += u64::from(is_new_here && volume.epoch == FIRST && volume.at_risk);
        }
    }

    /// Whether this one is unsealed.
    pub fn has(&self, id: VolumeId) -> bool {
        self.volumes.contains_key(&id)
    }

    /// Whether the volume is in its first build. Such a volume waits for a missing drive. It is empty, and if sealed without all its slots
    /// it could never be reopened.
    pub fn is_new(&self, id: VolumeId) -> bool {
        self.volumes.get(&id).is_some_and(is_new)
    }

    /// Volumes that were sealed, and whose slots are being reopened.
    pub fn reopening(&self) -> Vec<(VolumeId, Epoch)> {
        let is_reopened = |volume: &&Volume| volume.state == VolumeState::Building && !is_new(volume);
        self.volumes.values().filter(is_reopened).map(|volume| (volume.id, volume.epoch)).collect()
    }

    /// All unsealed volumes.
    pub fn unsealed(&self) -> impl Iterator<Item = &Volume> {
        self.volumes.values()
    }

    /// Volumes in state Open.
    pub fn open(&self) -> u64 {
        self.volumes.values().filter(|volume| volume.state == VolumeState::Open).count() as u64
    }

    /// Queue a seal for a failed slot, if the volume is still at the reporter's `epoch` (`None` if unknown). True if the seal is new.
    pub fn report(&mut self, id: VolumeId, epoch: Option<Epoch>, why: &str) -> bool {
        let Some(volume) = self.volumes.get(&id) else { return false };
        if epoch.is_some_and(|epoch| epoch != volume.epoch) || self.to_seal.contains_key(&id) {
            return false;
        }
        self.to_seal.insert(id, (volume.epoch, why.to_string()));
        true
    }

    /// A slot refused for lack of space, although its drive had space at the last heartbeat.
    pub fn doubt(&mut self, id: VolumeId, epoch: Option<Epoch>, place: SlotPlace, why: String) {
        self.doubted.entry(id).or_insert(SpaceRefusal { place, epoch, why, heartbeats: 0 });
    }

    /// Take a heartbeat of `node` into account. A volume with a full slot is sealed. One whose drive is full resumes when there is space.
    /// True if a seal was queued.
    pub fn heard(&mut self, node: NodeId, is_full: impl Fn(DriveId) -> bool) -> bool {
        let known = self.doubted.extract_if(.., |_, doubt| {
            doubt.heartbeats += u8::from(doubt.place.node == node);
            doubt.place.node == node && (doubt.heartbeats >= DOUBT_HEARTBEATS || is_full(doubt.place.drive))
        });
        let full_slots: Vec<(VolumeId, SpaceRefusal)> = known.filter(|(_, doubt)| !is_full(doubt.place.drive)).collect();
        full_slots.into_iter().fold(false, |any, (id, doubt)| self.report(id, doubt.epoch, &doubt.why) || any)
    }

    /// Where a slot of an unsealed volume is, and what state the volume is in.
    pub fn slot(&self, id: VolumeId, slot: SlotIndex) -> Option<(SlotPlace, VolumeState)> {
        let volume = self.volumes.get(&id)?;
        Some((*volume.slots.get(usize::from(slot.0))?, volume.state))
    }

    /// Queue a seal for every volume with a slot on one of these drives. With `keep_slots`, volumes in their first build are spared.
    pub fn close_drives(&mut self, closed: &[(DriveId, String)], keep_slots: bool) {
        let closed: BTreeMap<DriveId, &String> = closed.iter().map(|(drive, why)| (*drive, why)).collect();
        for volume in self.volumes.values().filter(|volume| !(keep_slots && is_new(volume))) {
            if let Some((drive, why)) = volume.slots.iter().find_map(|slot| closed.get_key_value(&slot.drive)) {
                self.to_seal.entry(volume.id).or_insert_with(|| (volume.epoch, format!("drive {drive} closed: {why}")));
            }
        }
    }

    /// Queue a seal for every volume with a slot on a drive that is being emptied, also in its first build.
    pub fn vacate(&mut self, drives: &BTreeSet<DriveId>) {
        for volume in self.volumes.values().filter(|volume| volume.slots.iter().any(|slot| drives.contains(&slot.drive))) {
            self.to_seal.entry(volume.id).or_insert_with(|| (volume.epoch, "one of its drives is being emptied".to_owned()));
        }
    }

    /// From now on keep an open slot on each of these drives, and more on those with more free bytes. Until then [`OPEN_MIN`] volumes serve.
    pub fn spread_over(&mut self, free_bytes: BTreeMap<DriveId, u64>) {
        self.free_bytes = free_bytes;
    }

    /// The drives without an open slot, if the last decision wanted another volume only for their sake.
    pub fn idle_drives(&self) -> &BTreeSet<DriveId> {
        &self.idle
    }

    /// Some of the seals to propose; each stays queued until its volume is known to be sealed.
    pub fn seals(&self, max: usize) -> Vec<(VolumeId, Epoch, String)> {
        self.to_seal.iter().take(max).map(|(volume, (epoch, why))| (*volume, *epoch, why.clone())).collect()
    }

    /// Decide for a writer that avoids the drives `avoid`. `reopens` is false for an older build, which gets no volume to reopen.
    ///
    /// [`Decision::Create`] comes with the open volumes to fall back on if creation fails.
    pub fn decide(
        &mut self,
        bootstrap: &Bootstrap,
        allocator: &Allocator,
        unusable: &BTreeMap<DriveId, Exclusion>,
        avoid: &BTreeSet<DriveId>,
        reopens: bool,
    ) -> Result<(Decision, Vec<Volume>), Error> {
        self.decide_for(ClassName::Standard, bootstrap, allocator, unusable, avoid, reopens)
    }

    /// As [`decide`](Self::decide), among the volumes of `class`. `bootstrap` has the scheme and the drives of that class.
    pub fn decide_for(
        &mut self,
        class: ClassName,
        bootstrap: &Bootstrap,
        allocator: &Allocator,
        unusable: &BTreeMap<DriveId, Exclusion>,
        avoid: &BTreeSet<DriveId>,
        reopens: bool,
    ) -> Result<(Decision, Vec<Volume>), Error> {
        let mut excluded = unusable.clone();
        for drive in avoid {
            excluded.entry(*drive).or_insert(Exclusion::Avoided);
        }
        let stalled = std::mem::take(&mut self.stalled);
        let without_stalled = |error| choose_without_stalled(&bootstrap.map, bootstrap.scheme, &excluded, &stalled).ok_or(error);
        let bypassed = self.bypassed.take();
        let choice = self.choose_scheme(bootstrap, &excluded, bypassed).or_else(without_stalled)?;
        self.last_choice = Some(choice);
        let healthy = |volume: &&Volume| volume.slots.iter().all(|slot| !unusable.contains_key(&slot.drive));
        let welcome = |volume: &&Volume| volume.slots.iter().all(|slot| !avoid.contains(&slot.drive));
        let healthy: Vec<&Volume> = self.volumes.values().filter(|volume| self.serves(volume, class, choice)).filter(healthy).collect();
        let usable = |volume: &&Volume| reopens || volume.state == VolumeState::Open || is_new(volume);
        let welcome: Vec<&Volume> = healthy.iter().copied().filter(welcome).filter(usable).collect();
        let open: Vec<&Volume> = welcome.iter().copied().filter(|volume| volume.state == VolumeState::Open).collect();
        let building: Vec<&Volume> = welcome.iter().copied().filter(|volume| volume.state == VolumeState::Building).collect();

        let mut open_slots: BTreeMap<DriveId, u64> =
            self.free_bytes.keys().filter(|id| !unusable.contains_key(id)).map(|id| (*id, 0)).collect();
        healthy.iter().flat_map(|volume| &volume.slots).for_each(|slot| _ = open_slots.entry(slot.drive).and_modify(|count| *count += 1));
        let kept_max = if self.allows_many { OPEN_WANTED_MAX } else { OPEN_WANTED_BELOW_VERSION_9_MAX };
        let kept = (open_slots.len() * OPEN_SLOTS_A_DRIVE).div_ceil(choice.scheme.total()).clamp(OPEN_MIN, kept_max);
        // Among many drives, those that nobody can use are no reason for a writer to stay with few volumes.
        let avoided = if open_slots.len() > DRIVES_AN_AVOIDED_ONE { excluded.len() - unusable.len() } else { avoid.len() };
        // A writer that avoids many drives gets only the few volumes that it needs.
        let (open_max, spreads) = (OPEN_MAX.max(2 * kept), avoided * DRIVES_AN_AVOIDED_ONE < open_slots.len());
        let may_add = spreads && welcome.len() >= kept && healthy.len() < open_max;
        self.idle =
            open_slots.iter().filter(|(drive, count)| may_add && **count == 0 && !avoid.contains(drive)).map(|(drive, _)| *drive).collect();
        let wanted = if spreads { kept.max(welcome.len() + usize::from(!self.idle.is_empty())) } else { OPEN_MIN };
        let handed_max = wanted.clamp(HANDED_MAX, HANDED_WIDE_MAX);

        if open.len() < wanted && !building.is_empty() {
            self.short = self.short.wrapping_add(1);
            if self.short.is_multiple_of(BUILD_ALONG_EVERY) {
                runtime::probe!("placement: a volume that is being built was handed out to be built along");
                let volume = building[self.short / BUILD_ALONG_EVERY % building.len()].clone();
                return Ok((Decision::Hand(vec![volume]), Vec::new()));
            }
        }
        if !open.is_empty() && welcome.len() >= wanted {
            let handed = in_turn(&open, self.turn).take(handed_max).cloned().collect();
            self.turn = self.turn.wrapping_add(1);
            return Ok((Decision::Hand(handed), Vec::new()));
        }
        if welcome.len() >= wanted || healthy.len() >= open_max {
            // Enough volumes are being built, or too many exist: help to build one, or use an open one.
            let any = building.first().copied().or(open.first().copied());
            return any.map(|volume| (Decision::Hand(vec![volume.clone()]), Vec::new())).ok_or(Error::Busy);
        }
        let drives: BTreeSet<_> = excluded.keys().copied().collect();
        let cost = |drive| open_slots.get(&drive).map_or(0, |count| (count << 48) / ((self.free_bytes[&drive] >> 30) + 1));
        match allocator.choose_by(choice.scheme.total(), self.created + 1, &drives, &cost) {
            Ok(slots) => Ok((Decision::Create { choice, slots }, open.into_iter().take(handed_max).cloned().collect())),
            // The scheme was chosen for as many drives as there are.
            Err(shortage) => Err(Error::Unavailable(format!("{} drives of {} needed", shortage.usable, shortage.needed))),
        }
    }

    /// A few open volumes of an earlier decision's `choice`, whose slots are all on drives that `takes` accepts.
    pub(crate) fn offer(&mut self, class: ClassName, choice: SchemeChoice, takes: impl Fn(&SlotPlace) -> bool) -> Vec<Volume> {
        self.turn = self.turn.wrapping_add(1);
        let open: Vec<_> =
            self.volumes.values().filter(|volume| volume.state == VolumeState::Open && self.serves(volume, class, choice)).collect();
        in_turn(&open, self.turn).filter(|volume| volume.slots.iter().all(&takes)).take(HANDED_MAX).cloned().collect()
    }

    /// The scheme that a decision would choose without the `excluded` drives. It may go around the `bypassed` one.
    pub(crate) fn choose_scheme(
        &self,
        Bootstrap { map, scheme, .. }: &Bootstrap,
        excluded: &BTreeMap<DriveId, Exclusion>,
        bypassed: Option<DriveId>,
    ) -> Result<SchemeChoice, Error> {
        self.stand_ins.choose(map, *scheme, excluded).or_else(|error| choose_around_full(map, *scheme, excluded, bypassed).ok_or(error))
    }

    /// The next open volume of `choice` that `is_welcome`. It may be one that is withheld after a refusal: a smaller blob may still fit.
    pub(crate) fn next_open(&mut self, class: ClassName, choice: SchemeChoice, is_welcome: impl Fn(&Volume) -> bool) -> Option<Volume> {
        self.turn = self.turn.wrapping_add(1);
        let fits = |volume: &&Volume| volume.state == VolumeState::Open && self.matches(volume, class, choice) && is_welcome(volume);
        let open: Vec<&Volume> = self.volumes.values().filter(fits).collect();
        in_turn(&open, self.turn).next().cloned()
    }

    fn serves(&self, volume: &Volume, class: ClassName, choice: SchemeChoice) -> bool {
        self.matches(volume, class, choice) && !self.doubted.contains_key(&volume.id)
    }

    fn matches(&self, volume: &Volume, class: ClassName, choice: SchemeChoice) -> bool {
        // A volume at risk serves only while nothing better can be made.
        let fits = volume.scheme == choice.scheme && (choice.at_risk || !volume.at_risk) && self.class_of(volume.id) == class;
        fits && !self.to_seal.contains_key(&volume.id)
    }
}

/// Each volume once. Most gateways use only the first few of an answer. Among many volumes these lie far apart, in bit-reversed order,
/// so that successive turns share none.
fn in_turn<'a>(volumes: &[&'a Volume], turn: usize) -> impl Iterator<Item = &'a Volume> {
    let (count, steps) = (volumes.len(), volumes.len().next_power_of_two());
    let offset = move |step: usize| {
        if count <= HANDED_WIDE_MAX {
            return (step < count).then_some(step);
        }
        let reversed = step.reverse_bits() >> (usize::BITS - steps.ilog2());
        // Of the steps that scale down to one offset, only the first counts.
        (reversed * count % steps < count).then_some(reversed * count / steps)
    };
    (0..steps).filter_map(offset).map(move |offset| volumes[(turn % count + offset) % count])
}

fn is_new(volume: &Volume) -> bool {
    volume.state == VolumeState::Building && volume.epoch == FIRST
}

#[cfg(test)]
mod tests {
    use super::*;
    use control::testing::bootstrap;
    use protocol::{Generation, Scheme};
    use std::assert_matches;

    struct Bench {
        bootstrap: Bootstrap,
        allocator: Allocator,
        volumes: OpenVolumes,
    }

    impl Bench {
        fn new(zones: u64, nodes: u64, drives: u16) -> Bench {
            let bootstrap = bootstrap(zones, nodes, drives);
            Bench { allocator: Allocator::new(&bootstrap.map), volumes: OpenVolumes::default(), bootstrap }
        }

        fn decide(&mut self, unusable: &BTreeMap<DriveId, Exclusion>, avoid: &[DriveId]) -> Result<Decision, Error> {
            let avoid = avoid.iter().copied().collect();
            self.volumes.decide(&self.bootstrap, &self.allocator, unusable, &avoid, true).map(|(decision, _)| decision)
        }

        /// Ask, and build at once what is to be made.
        fn write(&mut self, unusable: &BTreeMap<DriveId, Exclusion>, avoid: &[DriveId]) -> Result<Volume, Error> {
            match self.decide(unusable, avoid)? {
                Decision::Hand(volumes) => Ok(volumes[0].clone()),
                Decision::Create { choice, slots } => {
                    let id = VolumeId(self.volumes.created + 1);
                    let SchemeChoice { scheme, at_risk } = choice;
                    let (epoch, generation, state) = (Epoch(1), Generation(0), VolumeState::Open);
                    let volume = Volume { id, scheme, epoch, generation, state, slots, at_risk };
                    self.volumes.learn(id.0, volume.clone());
                    Ok(volume)
                }
            }
        }

        fn zone_gone(&self, zone: &str) -> BTreeMap<DriveId, Exclusion> {
            let nodes = self.bootstrap.map.nodes.iter().filter(|node| node.zone == zone);
            nodes.flat_map(|node| &node.drives).map(|drive| (drive.id, Exclusion::Node("silent".into()))).collect()
        }
    }

    #[test]
    fn a_few_volumes_are_made_and_then_taken_in_turns() {
        let mut bench = Bench::new(3, 2, 2);
        let ids: Vec<_> = (0..12).map(|_| bench.write(&BTreeMap::new(), &[]).unwrap().id.0).collect();
        assert_eq!(ids, [1, 2, 3, 4, 1, 2, 3, 4, 1, 2, 3, 4]);
        let Ok(Decision::Hand(handed)) = bench.decide(&BTreeMap::new(), &[]) else { panic!() };
        assert_eq!(handed.len(), HANDED_MAX);
    }

    #[test]
    fn writes_reach_every_drive_and_a_new_one_with_the_next_volume() {
        for (zones, nodes, each) in [(1, 1, 7), (3, 1, 3), (4, 1, 2), (3, 4, 12), (7, 2, 1)] {
            let mut bench = Bench::new(zones, nodes, each);
            let all: Vec<DriveId> = bench.bootstrap.map.nodes.iter().flat_map(|node| &node.drives).map(|drive| drive.id).collect();
            bench.volumes.spread_over(all.iter().zip(1..).map(|(drive, nth)| (*drive, nth << 36)).collect());
            let unmounted = BTreeMap::from([(all[0], Exclusion::Drive("not mounted".into()))]);
            let used: BTreeSet<DriveId> =
                (0..99).flat_map(|_| bench.write(&unmounted, &[]).unwrap().slots).map(|slot| slot.drive).collect();
            assert_eq!(Vec::from_iter(used), all[1..]);
            assert!(bench.write(&BTreeMap::new(), &[]).unwrap().slots.iter().any(|slot| slot.drive == all[0]));
            (0..99).for_each(|_| _ = bench.write(&BTreeMap::new(), &[]));
            assert!(bench.volumes.open() as usize <= OPEN_MIN.max(all.len().div_ceil(3)) + 1);
        }
    }

    #[test]
    fn a_slot_that_lacks_space_seals_its_volume_only_if_its_drive_has_some() {
        let mut bench = Bench::new(3, 2, 2);
        let ids: Vec<VolumeId> = (0..4).map(|_| bench.write(&BTreeMap::new(), &[]).unwrap().id).collect();
        let handed = |bench: &mut Bench| -> BTreeSet<VolumeId> {
            let Ok(Decision::Hand(volumes)) = bench.decide(&BTreeMap::new(), &[]) else { return BTreeSet::new() };
            volumes.into_iter().map(|volume| volume.id).collect()
        };
        for full in [true, false] {
            let (place, _) = bench.volumes.slot(ids[0], SlotIndex(0)).unwrap();
            bench.volumes.doubt(ids[0], Some(Epoch(1)), place, "full".into());
            assert!(!handed(&mut bench).contains(&ids[0]));
            // What another node says, or this one said before, tells nothing of it.
            assert!(!bench.volumes.heard(NodeId(place.node.0 + 1), |_| false));
            assert!(!bench.volumes.heard(place.node, |_| false));
            assert!(bench.volumes.seals(9).is_empty());
            assert_eq!(bench.volumes.heard(place.node, |drive| full && drive == place.drive), !full);
            assert_eq!(bench.volumes.seals(9).len(), usize::from(!full));
            assert_eq!(handed(&mut bench).contains(&ids[0]), full);
        }
    }

    #[test]
    fn volumes_whose_builder_gave_up_are_handed_out_while_one_is_open() {
        let mut bench = Bench::new(3, 2, 2);
        for id in 1..=4 {
            let Ok(Decision::Create { choice, slots }) = bench.decide(&BTreeMap::new(), &[]) else { panic!("{id}") };
            let state = if id == 3 { VolumeState::Open } else { VolumeState::Building };
            let (scheme, at_risk) = (choice.scheme, choice.at_risk);
            let volume = Volume { id: VolumeId(id), scheme, epoch: Epoch(1), generation: Generation(0), state, slots, at_risk };
            bench.volumes.learn(id, volume);
        }
        let mut handed = BTreeMap::<u64, usize>::new();
        for _ in 0..20 * BUILD_ALONG_EVERY {
            let Ok(Decision::Hand(volumes)) = bench.decide(&BTreeMap::new(), &[]) else { panic!() };
            *handed.entry(volumes[0].id.0).or_default() += 1;
        }
        assert_eq!(handed.keys().copied().collect::<Vec<_>>(), [1, 2, 3, 4]);
        assert!(handed[&3] > 14 * BUILD_ALONG_EVERY, "a writer seldom waits for one to be built: {handed:?}");
    }

    #[test]
    fn without_a_zone_new_volumes_avoid_it_and_afterwards_the_former_serve_again() {
        let mut bench = Bench::new(3, 2, 2);
        (0..4).for_each(|_| drop(bench.write(&BTreeMap::new(), &[]).unwrap()));
        let gone = bench.zone_gone("z2");
        for _ in 0..8 {
            let volume = bench.write(&gone, &[]).unwrap();
            assert_eq!((volume.scheme, volume.at_risk), ("rs(4,4)".parse().unwrap(), false));
            assert!(volume.slots.iter().all(|slot| !gone.contains_key(&slot.drive)));
        }
        assert_eq!(bench.volumes.volumes.len(), 8);
        assert!(bench.volumes.seals(9).is_empty(), "suspicion seals nothing");
        assert!((0..8).all(|_| bench.write(&BTreeMap::new(), &[]).unwrap().id.0 <= 4));
    }

    #[test]
    fn volumes_at_risk_serve_only_while_nothing_better_can_be_made() {
        let mut bench = Bench::new(3, 2, 3);
        let mut gone = bench.zone_gone("z1");
        gone.extend(bench.zone_gone("z2"));
        let narrow = bench.write(&gone, &[]).unwrap();
        assert!(narrow.at_risk && narrow.scheme == bench.bootstrap.scheme);
        assert!((0..9).all(|_| !bench.write(&BTreeMap::new(), &[]).unwrap().at_risk));
    }

    #[test]
    fn a_new_volume_at_risk_is_counted_without_a_refresh_and_only_once() {
        let mut bench = Bench::new(3, 2, 3);
        bench.write(&BTreeMap::new(), &[]).unwrap();
        let mut gone = bench.zone_gone("z1");
        gone.extend(bench.zone_gone("z2"));
        let narrow = bench.write(&gone, &[]).unwrap();
        assert_eq!(bench.volumes.at_risk, 1);
        bench.volumes.update(3, narrow.clone());
        bench.volumes.update(4, Volume { state: VolumeState::Sealed, epoch: Epoch(2), ..narrow.clone() });
        bench.volumes.learn(5, Volume { state: VolumeState::Building, epoch: Epoch(3), ..narrow });
        assert_eq!(bench.volumes.at_risk, 1);
    }

    #[test]
    fn an_avoided_drive_is_not_used_and_no_gateway_makes_volumes_without_end() {
        let mut bench = Bench::new(3, 4, 4);
        let all: Vec<_> = bench.bootstrap.map.nodes.iter().flat_map(|node| &node.drives).map(|drive| drive.id).collect();
        let mut number = 1u64;
        for _ in 0..500 {
            number = control::policy::allocator::mix(number);
            let avoid: Vec<_> = all.iter().copied().filter(|drive| number >> (drive.0 % 61) & 3 == 0).collect();
            match bench.write(&BTreeMap::new(), &avoid) {
                Ok(volume) => assert!(volume.slots.iter().all(|slot| !avoid.contains(&slot.drive))),
                Err(error) => assert_eq!(error, Error::Busy),
            }
        }
        let mut by_scheme = BTreeMap::<_, usize>::new();
        bench.volumes.volumes.values().for_each(|volume| *by_scheme.entry(volume.scheme).or_default() += 1);
        assert!(by_scheme.values().all(|count| *count <= OPEN_MAX), "{by_scheme:?}");
    }

    #[test]
    fn a_failed_slot_seals_once_and_under_the_reported_epoch_only() {
        let mut bench = Bench::new(1, 1, 6);
        let volume = bench.write(&BTreeMap::new(), &[]).unwrap();
        assert!(!bench.volumes.report(volume.id, Some(Epoch(9)), "old news"));
        assert!(bench.volumes.report(volume.id, Some(volume.epoch), "full"));
        assert!(!bench.volumes.report(volume.id, None, "full"));
        assert_eq!(bench.volumes.seals(9), [(volume.id, Epoch(1), "full".to_string())]);
        // No longer handed out even before the seal is committed.
        assert_ne!(bench.write(&BTreeMap::new(), &[]).unwrap().id, volume.id);
        bench.volumes.learn(9, Volume { state: VolumeState::Sealed, epoch: Epoch(2), ..volume });
        assert!(bench.volumes.seals(9).is_empty());
    }

    #[test]
    fn a_closed_drive_seals_its_volumes_and_no_others() {
        let mut bench = Bench::new(3, 4, 4);
        let volumes: Vec<_> = (0..4).map(|_| bench.write(&BTreeMap::new(), &[]).unwrap()).collect();
        let drive = volumes[0].slots[0].drive;
        bench.volumes.close_drives(&[(drive, "EIO".into())], true);
        let sealed: Vec<_> = bench.volumes.seals(9).into_iter().map(|(volume, _, _)| volume).collect();
        let touched: Vec<_> =
            volumes.iter().filter(|volume| volume.slots.iter().any(|slot| slot.drive == drive)).map(|volume| volume.id).collect();
        assert_eq!(sealed, touched);
    }

    #[test]
    fn what_is_being_made_waits_for_a_drive_that_is_away_and_is_sealed_for_one_that_is_gone() {
        let mut bench = Bench::new(1, 1, 6);
        let volume = Volume { state: VolumeState::Building, ..bench.write(&BTreeMap::new(), &[]).unwrap() };
        bench.volumes.learn(2, volume.clone());
        let away = [(volume.slots[0].drive, "EIO".to_owned())];
        bench.volumes.close_drives(&away, true);
        assert!(bench.volumes.seals(9).is_empty());
        bench.volumes.close_drives(&away, false);
        assert_eq!(bench.volumes.seals(9).len(), 1);
        // One that is being reopened has blobs.
        let reopened = Volume { id: VolumeId(7), epoch: Epoch(3), ..volume };
        bench.volumes.learn(3, reopened);
        bench.volumes.close_drives(&away, true);
        assert_eq!(bench.volumes.seals(9).len(), 2);
    }

    #[test]
    fn a_volume_that_is_being_reopened_is_given_to_those_alone_that_can_do_it() {
        let mut bench = Bench::new(1, 1, 6);
        let volume = bench.write(&BTreeMap::new(), &[]).unwrap();
        bench.volumes.learn(2, Volume { state: VolumeState::Sealed, epoch: Epoch(2), ..volume.clone() });
        assert_eq!((bench.volumes.open(), bench.volumes.sealed), (0, 1));
        for id in 1..=4 {
            bench.volumes.learn(3, Volume { id: VolumeId(id), state: VolumeState::Building, epoch: Epoch(3), ..volume.clone() });
        }
        assert_eq!(bench.volumes.sealed, 0);
        assert!(matches!(bench.decide(&BTreeMap::new(), &[]), Ok(Decision::Hand(_))));
        let Bench { bootstrap, allocator, volumes } = &mut bench;
        let decided = volumes.decide(bootstrap, allocator, &BTreeMap::new(), &BTreeSet::new(), false);
        assert_matches!(decided, Ok((Decision::Create { .. }, _)));
    }

    #[test]
    fn writers_build_along_when_enough_volumes_are_on_their_way() {
        let mut bench = Bench::new(1, 1, 6);
        for id in 1..=4 {
            let Ok(Decision::Create { choice, slots }) = bench.decide(&BTreeMap::new(), &[]) else { panic!() };
            let (epoch, generation, state) = (Epoch(1), Generation(0), VolumeState::Building);
            let volume = Volume { id: VolumeId(id), scheme: choice.scheme, epoch, generation, state, slots, at_risk: false };
            bench.volumes.learn(id, volume);
        }
        let Ok(Decision::Hand(handed)) = bench.decide(&BTreeMap::new(), &[]) else { panic!() };
        assert_eq!(handed[0].state, VolumeState::Building);
    }

    #[test]
    fn an_older_answer_does_not_undo_a_newer_one() {
        let mut bench = Bench::new(1, 1, 6);
        let volume = bench.write(&BTreeMap::new(), &[]).unwrap();
        bench.volumes.learn(10, volume.clone());
        bench.volumes.refresh(9, UnsealedVolumes::default(), Vec::new());
        assert_eq!(bench.volumes.open(), 1);
        bench.volumes.refresh(11, UnsealedVolumes { created: 1, sealed: 1, ..UnsealedVolumes::default() }, Vec::new());
        assert_eq!((bench.volumes.open(), bench.volumes.sealed), (0, 1));
    }

    #[test]
    fn a_turn_has_each_volume_once() {
        let volumes: Vec<Volume> = (0..200).map(|id| control::testing::sealed_volume(id, [0; 6])).collect();
        for count in 0..volumes.len() {
            let mut ids: Vec<_> = in_turn(&Vec::from_iter(&volumes[..count]), 77).map(|volume| volume.id.0 as usize).collect();
            ids.sort_unstable();
            assert_eq!(ids, Vec::from_iter(0..count));
        }
    }

    #[test]
    fn gateways_that_use_two_volumes_each_reach_all_volumes_together() {
        let mut bench = Bench::new(3, 8, 8);
        let all = bench.bootstrap.map.nodes.iter().flat_map(|node| &node.drives);
        bench.volumes.spread_over(all.map(|drive| (drive.id, 1 << 40)).collect());
        (0..99).for_each(|_| _ = bench.write(&BTreeMap::new(), &[]));
        let mut used = BTreeSet::new();
        for _ in 0..32 {
            let Ok(Decision::Hand(handed)) = bench.decide(&BTreeMap::new(), &[]) else { panic!() };
            used.extend([handed[0].id, handed[1].id]);
        }
        assert_eq!((used.len(), bench.volumes.open()), (64, 64));
    }

    #[test]
    fn a_new_leader_hands_no_volume_to_another_class_of_the_same_scheme() {
        let scheme = Scheme::Replicas { n: 1 };
        let cluster = Bootstrap { scheme, ..bootstrap(1, 1, 1) };
        let node = &cluster.map.nodes[0];
        let slots = vec![SlotPlace { node: node.id, drive: node.drives[0].id }];
        let (epoch, generation, state) = (Epoch(1), Generation(0), VolumeState::Open);
        let built = Volume { id: VolumeId(1), scheme, epoch, generation, state, slots, at_risk: false };
        let offers = |view: &mut OpenVolumes, class| match view
            .decide_for(class, &cluster, &Allocator::new(&cluster.map), &[].into(), &[].into(), true)
            .unwrap()
        {
            (Decision::Hand(volumes), _) | (Decision::Create { .. }, volumes) => volumes.len(),
        };
        let mut view = OpenVolumes::default();
        view.update(1, built.clone());
        assert_eq!(offers(&mut view, ClassName::Standard), 0);
        let unsealed = UnsealedVolumes { volumes: vec![built], created: 1, sealed: 0, at_risk: 0 };
        view.refresh(2, unsealed, vec![(VolumeId(1), ClassName::Glacier)]);
        assert_eq!([ClassName::Standard, ClassName::Glacier].map(|class| offers(&mut view, class)), [0, 1]);
    }
}
