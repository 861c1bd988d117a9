//! Sends commands about volumes to a root group in memory, a part of them stale, repeated or unsound.

use super::spread;
use crate::{Verdict, demand, same};
use consensus::StateMachine;
use consensus::rows::MemoryRows;
use control::commands::{Answer, Command, Query, Reply};
use control::messages::relocation::Retirement;
use control::{Bootstrap, Plan, Root, Work};
use protocol::{DriveId, Epoch, Generation, GroupId, Scheme, SlotIndex, SlotPlace, Volume, VolumeId, VolumeState, wire};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use std::collections::{BTreeMap, BTreeSet};

const COMMANDS: usize = 300;
const VOLUMES_MAX: usize = 6;
const LOST_MAX: usize = 2;
const SCHEME: Scheme = Scheme::ReedSolomon { k: 2, m: 1 };

#[derive(Default)]
struct VolumeModel {
    places: Vec<SlotPlace>,
    lost: BTreeSet<DriveId>,
    volumes: BTreeMap<VolumeId, Volume>,
    works: BTreeMap<VolumeId, Work>,
    retired: BTreeSet<VolumeId>,
    removed: BTreeSet<VolumeId>,
    /// The last attempt that was given out.
    attempt: u64,
}

pub(crate) fn run(random: &mut ChaCha12Rng) -> Verdict {
    let map = spread::map(3, 1, 2, 2);
    let places = map.nodes.iter().flat_map(|node| node.drives.iter().map(|drive| SlotPlace { node: node.id, drive: drive.id })).collect();
    let (mut model, mut rows) = (VolumeModel { places, ..VolumeModel::default() }, MemoryRows::default());
    rows.set_version(Root.version());
    let founding = Bootstrap { map, partitions: [GroupId(1)].into(), scheme: SCHEME, best_effort: true, region: "us-east-1".to_owned() };
    apply(&mut rows, &Command::Bootstrap(founding)).ok_or("the cluster is not founded")?;
    for command in [Command::EnterFifthLevel, Command::SeedMap { mark: 1 }] {
        apply(&mut rows, &command).ok_or("the map is not stored")?;
    }
    let mut command = model.draw(random);
    for _ in 0..COMMANDS {
        let reply = apply(&mut rows, &command);
        let judged = model.take(&command, reply.as_ref()).and_then(|()| model.compare(&rows, random));
        judged.map_err(|text| format!("after {command:?}, {text}"))?;
        if random.random_bool(0.85) {
            command = model.draw(random);
        }
    }
    Ok(())
}

/// `None` if it is refused.
fn apply(rows: &mut MemoryRows, command: &Command) -> Option<Reply> {
    wire::decode::<Answer>(&Root.apply(&mut rows.rows_mut(), &wire::encode(command))).ok()?.result.ok()
}

fn ask(rows: &MemoryRows, query: &Query) -> Option<Reply> {
    wire::decode::<Answer>(&Root.query(&rows.rows(), &wire::encode(query))).ok()?.result.ok()
}

/// Mostly `right`, sometimes a number next to it.
fn about(right: u64, random: &mut ChaCha12Rng) -> u64 {
    match random.random_range(0..8) {
        0 => right.saturating_sub(1),
        1 => right + 1,
        _ => right,
    }
}

impl VolumeModel {
    fn next_id(&self) -> u64 {
        (self.volumes.len() + self.removed.len()) as u64 + 1
    }

    fn draw(&self, random: &mut ChaCha12Rng) -> Command {
        let volume = VolumeId(random.random_range(1..=self.next_id()));
        let (known, work) = (self.volumes.get(&volume), self.works.get(&volume));
        let epoch = Epoch(about(known.map_or(1, |known| known.epoch.0), random));
        let attempt = about(work.map_or(self.attempt, |work| work.attempt), random);
        match random.random_range(0..23) {
            0..3 if self.volumes.len() < VOLUMES_MAX => {
                let slots = (0..about(SCHEME.total() as u64, random)).map(|_| self.place(random)).collect();
                Command::CreateVolume { scheme: SCHEME, slots, at_risk: random.random() }
            }
            3 if self.lost.len() < LOST_MAX && random.random_bool(0.3) => {
                let target = self.works.values().map(|Work { plan: Plan::Move { to, .. }, .. }| *to).next();
                Command::LoseDrive { drive: target.unwrap_or_else(|| self.place(random)).drive }
            }
            0..5 => Command::VolumeBuilt { volume },
            5..8 => Command::SealVolume { volume, epoch },
            8..10 => Command::ReopenVolume { volume, epoch },
            10..12 => Command::VolumeReopened { volume, epoch },
            12..16 => {
                let own = known.and_then(|known| known.slots.choose(random).copied()).filter(|_| random.random_bool(0.3));
                let (slot, to) = (SlotIndex(random.random_range(0..4)), own.unwrap_or_else(|| self.place(random)));
                Command::BeginWork { volume, epoch, plan: Plan::Move { slot, to, at_risk: random.random() } }
            }
            16..19 => Command::FinishWork { volume, attempt },
            19 | 20 => Command::RetireVolumes {
                redefined: 0,
                volumes: vec![(volume, epoch, random.random_bool(0.6).then_some(Retirement::Outdated))],
            },
            21 => Command::RemoveVolume { volume, epoch },
            _ => Command::AbandonWork { volume, attempt, seen: Epoch(random.random_range(0..epoch.0 + 3)) },
        }
    }

    /// Some drive, rarely with the wrong node.
    fn place(&self, random: &mut ChaCha12Rng) -> SlotPlace {
        let [one, other] = [(); 2].map(|()| self.places[random.random_range(0..self.places.len())]);
        if random.random_bool(0.05) { SlotPlace { node: other.node, ..one } } else { one }
    }

    fn takes(&self, place: &SlotPlace) -> bool {
        self.places.contains(place) && !self.lost.contains(&place.drive)
    }

    fn is_sound(&self, volume: &Volume, Plan::Move { slot, to, .. }: Plan) -> bool {
        let mut others = (0..).zip(&volume.slots).filter(|(index, _)| *index != slot.0);
        usize::from(slot.0) < volume.slots.len() && self.takes(&to) && others.all(|(_, place)| place.drive != to.drive)
    }

    /// Follow a command, and judge its reply.
    fn take(&mut self, command: &Command, reply: Option<&Reply>) -> Verdict {
        match *command {
            Command::LoseDrive { drive } => {
                self.lost.insert(drive);
                same("whether it is accepted", reply.is_some(), true)
            }
            Command::RetireVolumes { ref volumes, .. } => {
                let (volume, epoch, why) = volumes[0];
                let fits = self.volumes.get(&volume).is_some_and(|known| known.state == VolumeState::Sealed && known.epoch == epoch);
                if fits {
                    self.retired.remove(&volume);
                    self.retired.extend(why.map(|_| volume));
                }
                same("whether it is accepted", reply.is_some(), fits)
            }
            Command::RemoveVolume { volume, epoch } => {
                let is_idle = self.volumes.get(&volume).is_some_and(|known| known.epoch == epoch) && !self.works.contains_key(&volume);
                if is_idle && self.retired.remove(&volume) {
                    self.volumes.remove(&volume);
                    self.removed.insert(volume);
                }
                same("whether it is accepted", reply.is_some(), self.removed.contains(&volume))
            }
            Command::BeginWork { volume, epoch, plan } => {
                let fits = |known: &Volume| known.state == VolumeState::Sealed && known.epoch == epoch && self.is_sound(known, plan);
                let expected = match (self.works.get(&volume), reply) {
                    (Some(work), _) => Some(*work).filter(|work| (work.epoch, work.plan) == (epoch, plan)),
                    (None, _) if !self.volumes.get(&volume).is_some_and(fits) => None,
                    (None, Some(Reply::Work(Work { attempt, .. }))) => {
                        demand(*attempt > self.attempt, || format!("attempt {attempt} is given out again"))?;
                        self.attempt = *attempt;
                        Some(Work { volume, epoch, attempt: *attempt, plan })
                    }
                    (None, _) => return Err("no work begins".to_owned()),
                };
                self.works.extend(expected.map(|work| (volume, work)));
                same("the reply", reply, expected.map(Reply::Work).as_ref())
            }
            _ => {
                let expected = self.outcome(command);
                self.volumes.extend(expected.clone().map(|volume| (volume.id, volume)));
                same("the reply", reply, expected.map(Reply::Volume).as_ref())
            }
        }
    }

    /// The volume after a command that answers with it; `None` if the command must be refused.
    fn outcome(&mut self, command: &Command) -> Option<Volume> {
        let next = |known: Volume, state| Volume { state, epoch: Epoch(known.epoch.0 + 1), ..known };
        let open = |known: Volume, epoch| {
            (known.epoch == epoch && known.state != VolumeState::Sealed).then_some(Volume { state: VolumeState::Open, ..known })
        };
        let find = |volume| self.volumes.get(&volume).cloned();
        match *command {
            Command::CreateVolume { scheme, ref slots, at_risk } => {
                let drives: BTreeSet<DriveId> = slots.iter().filter(|slot| self.takes(slot)).map(|slot| slot.drive).collect();
                let (id, state) = (VolumeId(self.next_id()), VolumeState::Building);
                let volume = Volume { id, scheme, epoch: Epoch(1), generation: Generation(0), state, slots: slots.clone(), at_risk };
                (drives.len() == scheme.total() && slots.len() == scheme.total()).then_some(volume)
            }
            Command::VolumeBuilt { volume } => open(find(volume)?, Epoch(1)),
            Command::VolumeReopened { volume, epoch } => open(find(volume)?, epoch),
            Command::SealVolume { volume, epoch } => {
                let known = find(volume)?;
                Some(if known.epoch == epoch && known.state != VolumeState::Sealed { next(known, VolumeState::Sealed) } else { known })
            }
            Command::ReopenVolume { volume, epoch } => {
                let known = find(volume)?;
                if known.state == VolumeState::Building && known.epoch.0 == epoch.0 + 1 {
                    return Some(known);
                }
                let is_idle = known.state == VolumeState::Sealed && known.epoch == epoch && !self.works.contains_key(&volume);
                (is_idle && !self.retired.contains(&volume) && known.slots.iter().all(|slot| self.takes(slot)))
                    .then(|| next(known, VolumeState::Building))
            }
            Command::FinishWork { volume, attempt } => {
                let mut known = find(volume)?;
                let work = self.works.get(&volume).filter(|work| work.attempt == attempt && self.is_sound(&known, work.plan))?;
                let Plan::Move { slot, to, at_risk } = work.plan;
                (known.slots[usize::from(slot.0)], known.at_risk) = (to, at_risk);
                self.works.remove(&volume);
                Some(next(known, VolumeState::Sealed))
            }
            Command::AbandonWork { volume, attempt, seen } => {
                let known = find(volume)?;
                self.works.get(&volume).filter(|work| work.attempt == attempt)?;
                self.works.remove(&volume);
                Some(Volume { epoch: known.epoch.max(seen), ..known })
            }
            _ => unreachable!("no other command is drawn"),
        }
    }

    /// Ask for all that the rows say of volumes.
    fn compare(&self, rows: &MemoryRows, random: &mut ChaCha12Rng) -> Verdict {
        let all = || self.volumes.values().cloned();
        same("the volumes", ask(rows, &Query::Volumes { after: VolumeId(0), max: u32::MAX }), Some(Reply::Volumes(all().collect())))?;
        let unsealed: Vec<Volume> = all().filter(|volume| volume.state != VolumeState::Sealed).collect();
        let (sealed, at_risk) = (self.volumes.len() - unsealed.len(), all().filter(|volume| volume.at_risk).count());
        let Some(Reply::Unsealed(told) | Reply::UnsealedWithClasses(told, _)) = ask(rows, &Query::Unsealed) else {
            return Err("the unsealed volumes are not told".to_owned());
        };
        same("the unsealed volumes and the counts", (told.volumes, told.sealed, told.at_risk), (unsealed, sealed as u64, at_risk as u64))?;
        let Some(Reply::VolumeUses(page)) = ask(rows, &Query::VolumeUses { after: VolumeId(0), max: u32::MAX }) else {
            return Err("the uses of volumes are not told".to_owned());
        };
        let retired = page.uses.into_iter().filter(|(_, used)| used.retired.is_some()).map(|(id, _)| id);
        same("the retired volumes", Vec::from_iter(retired), self.retired.iter().copied().collect())?;
        same("the works", ask(rows, &Query::Works), Some(Reply::Works(self.works.values().copied().collect())))?;
        let (volume, max) = (VolumeId(random.random_range(0..=self.volumes.len() as u64)), random.random_range(1..4));
        let page = all().filter(|known| known.id > volume).take(max as usize).collect();
        same("a page of volumes", ask(rows, &Query::Volumes { after: volume, max }), Some(Reply::Volumes(page)))?;
        let both = self.volumes.get(&volume).map(|known| Reply::VolumeAndWork(known.clone(), self.works.get(&volume).copied()));
        same("a volume with its work", ask(rows, &Query::VolumeAndWork { volume }), both)
    }
}
