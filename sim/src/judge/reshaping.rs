//! Checks what changes of the map promise: a wiped drive held nothing, and slots and voters spread and even out.

use super::drives::{DriveLocation, Drives, Harm};
use super::mover::class_of;
use super::tidiness::replica_of;
use super::{Judge, removals, slots};
use crate::violation::Violation;
use control::policy::durability::Domain;
use node_server::inspect;
use protocol::layout::SlotAddress;
use protocol::{DriveId, SlotIndex, Volume, VolumeState};
use runtime::side::SimDrive;
use runtime::time::{Instant, now, sleep};
use std::collections::BTreeMap;
use std::time::Duration;

const LOOK: Duration = Duration::from_secs(2);
/// Drives are even if they differ by no more than a tenth, or than this.
const IGNORED_BYTES: u64 = 96 << 10;

/// A volume or a group.
pub(super) struct Placed {
    pub name: String,
    pub drives: Vec<DriveId>,
    /// How many of them it can lose.
    spare: usize,
    /// The loss that its class promises to survive. A group has the promise of STANDARD.
    promise: Option<Domain>,
    /// What it adds to the load of each: shard bytes, or one voter.
    load: u64,
    /// A retired volume that holds only garbage. Nothing is lost with it.
    pub is_vacated: bool,
}

impl Judge {
    /// The operator is about to wipe `drive`.
    pub fn called_safe_to_wipe(&self, id: DriveId, drive: &SimDrive) {
        let users = self.placed_volumes().into_iter().chain(self.placed_groups()).filter(|placed| placed.drives.contains(&id));
        let is_data = |name: &String| name.ends_with(".slot") || name.strip_prefix("raft/").and_then(replica_of).is_some();
        let left: Vec<String> =
            users.map(|placed| placed.name).chain(drive.files().into_iter().map(|file| file.name).filter(is_data)).collect();
        if !left.is_empty() {
            let text = format!("{} was called safe to wipe, and has {}", drive.label(), left.join(", "));
            self.advanced().found.push(Violation::new("safe-to-wipe", text));
        }
    }

    /// Waits for the spread and the balance that the scenario expects after `healed`.
    pub async fn spreads_and_evens_out(&self, healed: Instant) -> Vec<Violation> {
        let mut found = Vec::new();
        if let Some(within) = self.scenario.expect.spread_within {
            found.extend(ends("spread-as-promised", healed + within, || self.broken_promise()).await);
        }
        if let Some(within) = self.scenario.expect.balance_within {
            found.extend(ends("balance-evens-out", healed + within, || self.imbalance()).await);
        }
        found
    }

    /// Whether the scenario's changes have left a volume or a group that needs one of the zones.
    pub fn needs_a_zone_after_changes(&self) -> bool {
        !self.scenario.changes.is_empty() && self.lost_with(|_| Some(Domain::Zone)).is_some()
    }

    /// Whether all volumes can be read, and all groups have a majority, without any one rack.
    pub fn serves_without_any_rack(&self) -> bool {
        self.voters_min() >= 3 && self.lost_with(|_| Some(Domain::Rack)).is_none()
    }

    /// Whether a slot is on its way to another drive, or has reached one since the volumes were as in `earlier`.
    pub(super) fn has_moved_a_slot(&self, earlier: &[Volume]) -> bool {
        let state = self.advanced();
        let root = state.logs.root().rows();
        let has_arrived = |volume: &Volume| earlier.iter().any(|known| known.id == volume.id && known.slots != volume.slots);
        let is_on_its_way =
            |volume: &Volume| inspect::work_target(root, volume.id).is_some_and(|to| volume.slots.iter().all(|place| place.drive != to));
        let volumes = inspect::volumes(root);
        volumes.iter().any(|volume| has_arrived(volume) || is_on_its_way(volume))
    }

    pub(super) fn broken_promise(&self) -> Option<String> {
        let Some(map) = inspect::live_map(self.advanced().logs.root().rows()) else { return Some("there is no map".to_owned()) };
        let voters = map.due_rise().map_or(map.head.voters, |rise| rise.voters);
        let short = self.placed_groups().into_iter().find(|group| group.drives.len() != usize::from(voters));
        let short = short.map(|group| format!("{} has {} of {} voters", group.name, group.drives.len(), voters));
        short.or_else(|| self.lost_with(|placed| placed.promise))
    }

    /// A volume or a group that would not survive the loss that `loss_of` names for it.
    fn lost_with(&self, loss_of: impl Fn(&Placed) -> Option<Domain>) -> Option<String> {
        let (mut all, drives) = (self.placed_volumes().into_iter().chain(self.placed_groups()), self.drives());
        all.find_map(|placed| {
            let domain = loss_of(&placed)?;
            let level = [Domain::Zone, Domain::Rack, Domain::Node].iter().position(|known| *known == domain);
            let Placed { name, drives: members, spare, is_vacated, .. } = placed;
            let most = members.iter().map(|drive| level.map_or(1, |level| drives.neighbours(*drive, &members)[level])).max()?;
            (most > spare && !is_vacated)
                .then(|| format!("{name} has {most} of its {} drives in one {domain}, and can lose {spare}", members.len()))
        })
    }

    fn imbalance(&self) -> Option<String> {
        let (volumes, groups, drives) = (self.placed_volumes(), self.placed_groups(), self.drives());
        let harm = Harm::now(&drives, &self.cluster);
        let is_uneven = |from: u64, to: u64| from > to + IGNORED_BYTES.max(to / 10);
        useful_move(&volumes, &drives, &harm, |place| format!("the shard bytes of {}", place.drive.label()), is_uneven)
            .or_else(|| useful_move(&groups, &drives, &harm, |place| format!("the voters of node {}", place.machine + 1), |_, _| true))
    }

    pub(super) fn placed_volumes(&self) -> Vec<Placed> {
        let (mut volumes, drives) = (inspect::volumes(self.advanced().logs.root().rows()), self.drives());
        volumes.retain(|volume| volume.state != VolumeState::Building || volume.epoch.0 > 1);
        let retired = inspect::retired_volumes(self.advanced().logs.root().rows());
        let referenced = removals::referenced(&self.advanced().logs);
        let state = self.advanced();
        let root = state.logs.root().rows();
        let map = inspect::live_map(root);
        let placed = volumes.iter().map(|volume| {
            // The largest slot counts, as in the product's census: one of them may have lost shards or tombstones to rot.
            let at = |slot| SlotAddress { volume: volume.id, generation: volume.generation, slot: SlotIndex(slot) };
            let sizes =
                volume.slots.iter().zip(0..).map(|(place, slot)| slots::living_bytes(drives.durable(place.drive).as_ref(), at(slot)).1);
            let load = sizes.max().unwrap_or(0);
            let drives = volume.slots.iter().map(|slot| slot.drive).collect();
            let is_vacated = retired.contains(&volume.id) && !referenced.contains(&volume.id);
            let promise = map.as_ref().and_then(|map| map.class(class_of(root, volume.id)).survives);
            Placed { name: format!("volume {}", volume.id), drives, spare: volume.scheme.parity(), promise, load, is_vacated }
        });
        placed.collect()
    }

    fn placed_groups(&self) -> Vec<Placed> {
        let state = self.advanced();
        let promise = inspect::live_map(state.logs.root().rows()).and_then(|map| map.head.class.survives);
        let placed = state.logs.groups().map(|group| {
            let drives: Vec<DriveId> = state.logs.voters(group).collect();
            // Each of two voters holds all that was committed.
            let spare = if drives.len() == 2 { 1 } else { (drives.len() - 1) / 2 };
            Placed { name: format!("group {group}"), spare, promise, drives, load: 1, is_vacated: false }
        });
        placed.collect()
    }
}

/// A move that keeps the spread, and after which its target is still no fuller than its source. Loads add up under the names of `sum`.
fn useful_move(
    all: &[Placed],
    drives: &Drives,
    harm: &Harm,
    sum: fn(&DriveLocation) -> String,
    is_uneven: fn(u64, u64) -> bool,
) -> Option<String> {
    let usable = drives.promising().filter(|(id, _)| harm.out(*id).is_none());
    let names: BTreeMap<DriveId, String> = usable.map(|(id, place)| (id, sum(place))).collect();
    let parts = || all.iter().filter(|placed| placed.load > 0).flat_map(|placed| placed.drives.iter().map(move |drive| (placed, *drive)));
    let load = |name| parts().filter(|(_, drive)| names.get(drive) == Some(name)).map(|(placed, _)| placed.load).sum();
    let loads: BTreeMap<DriveId, u64> = names.iter().map(|(drive, name)| (*drive, load(name))).collect();
    parts().find_map(|(placed, from)| {
        let more = *loads.get(&from)?;
        let mut emptier = loads.iter().filter(|(_, less)| more >= **less + 2 * placed.load && is_uneven(more, **less));
        let (to, less) = emptier.find(|(to, _)| drives.keeps_spread(&placed.drives, from, **to))?;
        Some(format!("{} are {more} and {} are {less}, although {} could move", names[&from], names[to], placed.name))
    })
}

async fn ends(check: &str, deadline: Instant, wrong: impl Fn() -> Option<String>) -> Option<Violation> {
    loop {
        let text = wrong()?;
        if now() >= deadline {
            return Some(Violation::new(check, text));
        }
        sleep(LOOK).await;
    }
}
