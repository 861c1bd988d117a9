//! Faults of drives. Those that damage are for good; those that end are healed. Where a process has meanwhile closed the drive, or
//! does not get its replicas to run again by itself, its node is restarted, as its log advises.

use super::aim::SHARDS;
use super::{FaultStrike, Stage, World};
use crate::plan::{DriveAddress, PlannedFault};
use jepsen_like::scenario::Fault;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::disk::{Entry, Open};
use runtime::side::SimDrive;
use runtime::time;
use std::collections::BTreeSet;
use std::time::Duration;

/// A machine that was killed to have its drives changed is down for so long.
const HANDS: Duration = Duration::from_millis(500);
/// Time for replicas to run again by themselves, and how often is looked whether they do.
const BY_ITSELF: Duration = Duration::from_secs(15);
const LOOK: Duration = Duration::from_millis(250);
/// The longest wait for a moment in which an old copy may come back, and the pause between two looks.
const MOMENT_MAX: Duration = Duration::from_secs(2);
const MOMENT_LOOK: Duration = Duration::from_millis(3);
/// How long a dying drive is read-only, in milliseconds.
const READ_ONLY_MS: std::ops::Range<u64> = 100..2_000;
/// Parts of the paths of the files that an unwritable drive does not change.
const FILE_KINDS: [&str; 9] = ["", ".redb", ".redb", ".seg", ".manifest", ".tail", SHARDS, ".index", ".slot.new"];
const SECTOR_BYTES: u64 = 512;
/// Marks among the shards of a drive that counts as damaged anyway. The reads that follow would seldom meet a single one.
const FURTHER_MARKS: std::ops::Range<usize> = 4..32;
/// Draws of a place with content, before one without is taken.
const DRAWS_MAX: usize = 20;

/// Take the copies that an old-drive fault will bring back.
pub(super) fn copies(world: &World, planned: &PlannedFault, random: &mut ChaCha12Rng) -> Vec<(DriveAddress, SimDrive)> {
    let Some(struck) = world.resolve(planned, None, None, &mut random.clone()) else { return Vec::new() };
    struck.drives.iter().map(|place| (*place, world.drive(*place).copy("an old copy"))).collect()
}

/// Strike and heal.
pub(super) async fn carry_out(blow: &FaultStrike<'_>, copies: Vec<(DriveAddress, SimDrive)>, random: &mut ChaCha12Rng) {
    let (world, places) = (blow.world, &blow.struck.drives);
    if blow.planned.fault == Fault::DriveGone && places.iter().any(|place| world.is_yet_to_add(*place)) {
        blow.let_go();
        return world.note(blow.planned, Stage::Idle, "a change has yet to add the drive".to_owned());
    }
    let folder = match blow.planned.fault {
        // A log that forgets what it acknowledged is more than any quorum bears: see `budget`.
        Fault::LostWrite | Fault::MisdirectedWrite if !blow.planned.beyond => SHARDS,
        _ => blow.struck.folder,
    };
    let damaging = crate::plan::budget::cost(blow.planned.fault) == crate::plan::budget::Cost::Damage;
    // These lose nothing, but a node may refuse the drive, or a replica may give its state up.
    if damaging || matches!(blow.planned.fault, Fault::DriveMountedTwice | Fault::DriveUnwritable) {
        world.damaged(places);
    }
    let each = |what: fn(&SimDrive, &str, &mut ChaCha12Rng), random: &mut ChaCha12Rng| {
        places.iter().for_each(|place| what(world.drive(*place), folder, random));
    };
    match blow.planned.fault {
        Fault::DriveGone if random.random() => return read_only_then_gone(blow, random).await,
        Fault::DriveGone => each(|drive, _, _| drive.fail_for_good("pulled"), random),
        Fault::SyncError => each(|drive, _, random| drive.fail_next_sync(random), random),
        Fault::SectorError | Fault::BitRot if blow.planned.beyond && world.is_attended => destroy_a_blob(blow, random),
        Fault::SectorError | Fault::BitRot if world.reads_after_damage && !blow.planned.beyond => {
            let is_rot = blow.planned.fault == Fault::BitRot;
            for place in places {
                mark(world.drive(*place), folder, random, is_rot);
                (0..random.random_range(FURTHER_MARKS)).for_each(|_| mark(world.drive(*place), SHARDS, random, is_rot));
            }
        }
        Fault::SectorError => each(|drive, folder, random| mark(drive, folder, random, false), random),
        Fault::BitRot => each(|drive, folder, random| mark(drive, folder, random, true), random),
        Fault::MisdirectedWrite => each(|drive, folder, random| drive.misdirect_next_write(folder, random), random),
        Fault::MisdirectedRead => {
            world.done.lock().expect("nothing panics under this lock").misread.extend(places);
            each(|drive, folder, random| drive.misdirect_next_read(folder, random), random);
        }
        Fault::LostWrite => each(|drive, folder, _| drive.lose_next_write(folder), random),
        Fault::OldDriveCopy => {
            blow.let_go();
            if !blow.planned.beyond && !await_moment_to_forget(world, places).await {
                return world.note(blow.planned, Stage::Idle, "some entry has no majority without the drive".to_owned());
            }
            exchange(world, &copies.iter().map(|(place, _)| *place).collect::<Vec<_>>(), || {
                copies.iter().for_each(|(place, copy)| world.drive(*place).bring_back(copy));
            })
            .await;
        }
        Fault::DrivesSwapped => {
            blow.let_go();
            if let [one, other] = places[..] {
                exchange(world, places, || world.drive(one).swap_contents(world.drive(other))).await;
            }
        }
        Fault::DriveMountedTwice => mounted_twice(blow).await,
        Fault::DriveUnreadable => unreadable(blow, random).await,
        _ => return condition(blow, random).await,
    }
    blow.let_go();
}

/// Damages the same byte in several shards of one blob. Chance alone would hardly strike a blob more than once.
fn destroy_a_blob(blow: &FaultStrike<'_>, random: &mut ChaCha12Rng) {
    let (world, share) = (blow.world, random.random::<f64>());
    for shard in world.judge.shards_of_one_blob(random).unwrap_or_default() {
        let at = shard.bytes.start + ((shard.bytes.end - shard.bytes.start) as f64 * share) as u64;
        world.damaged(&Vec::from_iter(world.shape.drives().into_iter().find(|place| place.to_string() == shard.drive.label())));
        // A file that is being removed has nothing to damage.
        let _ = match blow.planned.fault {
            Fault::BitRot => shard.drive.rot(&shard.file, at, 1, random),
            _ => shard.drive.damage(&shard.file, at, 1),
        };
    }
}

/// The drives refuse writes and still read, as when the kernel remounts a file system after an error. Then they fail for good.
async fn read_only_then_gone(blow: &FaultStrike<'_>, random: &mut ChaCha12Rng) {
    let (world, number) = (blow.world, blow.planned.number);
    for place in &blow.struck.drives {
        world.standing().drives.entry(*place).or_default().unwritable.insert(number, "");
        world.set_conditions(*place);
    }
    blow.let_go();
    time::sleep(Duration::from_millis(random.random_range(READ_ONLY_MS))).await;
    for place in &blow.struck.drives {
        if !world.is_yet_to_add(*place) {
            world.drive(*place).fail_for_good("pulled");
        }
        world.standing().drives.entry(*place).or_default().unwritable.remove(&number);
        world.set_conditions(*place);
    }
}

/// An old copy forgets what it has acknowledged. While two majorities may have only that drive in common, that is borne only if
/// a voter that remembers is sure to run at the start.
async fn await_moment_to_forget(world: &World, places: &[DriveAddress]) -> bool {
    let (drives, patience) = (places.iter().map(|place| world.id(*place)).collect::<BTreeSet<_>>(), time::now() + MOMENT_MAX);
    while !world.judge.may_forget(&drives, !world.may_silence_peers) {
        if time::now() >= patience {
            return false;
        }
        time::sleep(MOMENT_LOOK).await;
    }
    world.judge.forgets(&drives, world.elapsed_us());
    true
}

/// Change drives while their machines are down.
async fn exchange(world: &World, places: &[DriveAddress], change: impl FnOnce()) {
    let mut nodes: Vec<usize> = places.iter().map(|place| place.node).collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes.iter().for_each(|node| world.kill(*node));
    world.done.lock().expect("nothing panics under this lock").exchanged.extend(places);
    let taken_out = places.iter().filter_map(|place| super::replaced::id_of(world.drive(*place)));
    world.done.lock().expect("nothing panics under this lock").taken_out.extend(taken_out);
    change();
    // Contents that were full in their time, or in their former place, must not stay so.
    places.iter().for_each(|place| world.set_conditions(*place));
    time::sleep(HANDS).await;
    nodes.iter().for_each(|node| world.bring_up(*node));
}

/// The first place's drive shows in the second place as well, whose node starts again and finds it there.
async fn mounted_twice(blow: &FaultStrike<'_>) {
    let world = blow.world;
    let [one, again] = blow.struck.drives[..] else { return blow.let_go() };
    world.kill(again.node);
    world.cluster.show(again, Some(world.drive(one).clone()));
    time::sleep(HANDS).await;
    world.bring_up(again.node);
    blow.last().await;
    world.kill(again.node);
    world.cluster.show(again, None);
    time::sleep(HANDS).await;
    world.bring_up(again.node);
}

/// Shards cannot be reached for a moment, just when their node starts and reads them.
async fn unreadable(blow: &FaultStrike<'_>, random: &mut ChaCha12Rng) {
    let (world, places) = (blow.world, &blow.struck.drives);
    let nodes: BTreeSet<usize> = places.iter().map(|place| place.node).collect();
    nodes.iter().for_each(|node| world.kill(*node));
    let opens: bool = random.random();
    let count = |change: fn(&mut u32)| {
        for place in places.iter().filter(|_| opens) {
            change(&mut world.standing().drives.entry(*place).or_default().unreadable);
            world.set_conditions(*place);
        }
    };
    count(|faults| *faults += 1);
    if !opens {
        places.iter().for_each(|place| world.drive(*place).fail_next_read(SHARDS));
        world.judge.reads_fail(places.len(), world.elapsed_us());
    }
    blow.let_go();
    time::sleep(HANDS).await;
    nodes.iter().for_each(|node| world.bring_up(*node));
    blow.last().await;
    count(|faults| *faults -= 1);
}

/// Full, slow, stuck or unwritable, for a while.
async fn condition(blow: &FaultStrike<'_>, random: &mut ChaCha12Rng) {
    let (world, number, fault) = (blow.world, blow.planned.number, blow.planned.fault);
    // Full at once, in the middle of some later write, or to where it takes no shards and everything else.
    let free = match random.random_range(0..3) {
        0 => 0,
        1 => random.random_range(0..256 << 10),
        _ => random.random_range(32 << 20..320 << 20),
    };
    let factor = random.random_range(20..200);
    let files = FILE_KINDS[random.random_range(0..FILE_KINDS.len())];
    for place in &blow.struck.drives {
        let drive = world.drive(*place);
        // Only drives with copy on write draw these, so that other runs keep their events.
        let mut comes_with = || fault == Fault::DriveFull && drive.copy_on_write().is_some() && random.random::<bool>();
        let (has_snapshot, is_hidden) = (comes_with(), comes_with());
        let mut standing = world.standing();
        let conditions = standing.drives.entry(*place).or_default();
        if has_snapshot {
            conditions.snapshots.insert(number);
            drive.take_snapshot();
        }
        match fault {
            Fault::DriveFull if is_hidden => drop(conditions.hidden_quotas.insert(number, drive.used_bytes() + free)),
            Fault::DriveFull => drop(conditions.full.insert(number, free)),
            Fault::DriveSlow => drop(conditions.slow.insert(number, factor)),
            Fault::DriveUnwritable => drop(conditions.unwritable.insert(number, files)),
            Fault::DriveStuck => conditions.stuck += 1,
            other => unreachable!("{} is no condition of a drive", other.name()),
        }
        drop(standing);
        world.set_conditions(*place);
    }
    blow.last().await;
    for place in &blow.struck.drives {
        {
            let mut standing = world.standing();
            let conditions = standing.drives.entry(*place).or_default();
            match fault {
                Fault::DriveFull => {
                    conditions.full.remove(&number);
                    conditions.hidden_quotas.remove(&number);
                    conditions.snapshots.remove(&number);
                }
                Fault::DriveSlow => drop(conditions.slow.remove(&number)),
                Fault::DriveUnwritable => drop(conditions.unwritable.remove(&number)),
                _ => conditions.stuck -= 1,
            }
        }
        world.set_conditions(*place);
        world.restart_if_it_gave_up(*place).await;
    }
}

/// Flip a few bits, or make a few sectors unreadable, where something was written.
fn mark(drive: &SimDrive, folder: &str, random: &mut ChaCha12Rng, rot: bool) {
    // A drive without any superblock is lost, which rot of a sector is not to mean: of the two the second stays.
    let is_chosen = |file: &Entry| file.bytes >= SECTOR_BYTES && file.name.starts_with(folder) && file.name != "superblock-b";
    let files: Vec<_> = drive.files().into_iter().filter(is_chosen).collect();
    let Some((file, sector)) = anywhere(drive, &files, random) else { return };
    let within = random.random_range(0..SECTOR_BYTES);
    let bytes = random.random_range(1..=4u64).min(file.bytes - sector - within);
    let marked = if rot { drive.rot(&file.name, sector + within, bytes, random) } else { drive.damage(&file.name, sector, SECTOR_BYTES) };
    // The file stood there a moment ago; if it is gone by now nothing is left to be damaged.
    drop(marked);
}

/// A sector of one of `files`, and where in it: one where something was written, if one is drawn soon.
pub(super) fn anywhere<'f>(drive: &SimDrive, files: &'f [Entry], random: &mut ChaCha12Rng) -> Option<(&'f Entry, u64)> {
    let looking = drive.inspect();
    let mut chosen = None;
    for _ in 0..DRAWS_MAX {
        let (which, share): (f64, f64) = (random.random(), random.random());
        let file = files.get((which * files.len() as f64) as usize)?;
        let sector = (share * (file.bytes / SECTOR_BYTES) as f64) as u64 * SECTOR_BYTES;
        let mut bytes = [0; SECTOR_BYTES as usize];
        let read = looking.open(&file.name, Open::Existing).and_then(|opened| opened.read_at(sector, &mut bytes));
        chosen = Some((file, sector));
        if read.is_ok() && bytes.iter().any(|byte| *byte != 0) {
            break;
        }
    }
    chosen
}

impl World {
    fn is_yet_to_add(&self, place: DriveAddress) -> bool {
        self.cluster.has_changes && super::replaced::id_of(self.drive(place)).is_none()
    }

    /// The time of the clients' history.
    pub(super) fn elapsed_us(&self) -> u64 {
        u64::try_from(time::now().saturating_duration_since(self.start).as_micros()).expect("a run ends within centuries")
    }

    pub(super) fn set_conditions(&self, place: DriveAddress) {
        let conditions = self.standing().drives.entry(place).or_default().clone();
        let drive = self.drive(place);
        if conditions.snapshots.is_empty() {
            drive.drop_snapshots();
        }
        drive.set_hidden_quota(conditions.hidden_quotas.values().min().copied());
        drive.set_free(conditions.full.values().min().copied());
        drive.set_slow(conditions.slow.values().max().copied().unwrap_or(1));
        drive.set_stuck(conditions.stuck > 0);
        drive.set_refuses_writes(&conditions.unwritable.into_values().collect::<Vec<_>>());
        drive.set_refuses_opens((conditions.unreadable > 0).then_some(SHARDS));
    }

    /// A drive that is healed serves again only after its node's start, if its process has closed it; replicas that stopped for
    /// want of room run again by themselves.
    async fn restart_if_it_gave_up(&self, place: DriveAddress) {
        let patience = time::now() + BY_ITSELF;
        // A node that is starting may have given the drive up already, and cannot be asked yet.
        while time::now() < patience && self.cluster.node(place.node).is_none() && !self.machine(place.node).is_dead() {
            time::sleep(LOOK).await;
        }
        // Until its next test write has passed, the node may still close the drive.
        while time::now() < patience && self.has_failed_a_test_write(place) {
            time::sleep(LOOK).await;
        }
        while time::now() < patience && self.gave_up(place, false) && !self.gave_up(place, true) {
            time::sleep(LOOK).await;
        }
        if self.gave_up(place, false) && self.standing().processes[place.node].down == 0 {
            self.kill(place.node);
            self.bring_up(place.node);
        }
        self.revive(place.node);
    }

    fn has_failed_a_test_write(&self, place: DriveAddress) -> bool {
        let mut drives = self.cluster.node(place.node).into_iter().flat_map(|node| node.report().drives);
        drives.any(|drive| drive.drive == self.id(place).0 && drive.closed.is_none() && drive.write_error.is_some())
    }

    /// Whether something of a drive does not run; with `closed`, whether its process has closed it altogether.
    fn gave_up(&self, place: DriveAddress, closed: bool) -> bool {
        let id = self.id(place);
        self.cluster.node(place.node).is_some_and(|node| {
            let stopped = node.host().status().iter().any(|replica| replica.drive == id && replica.trouble.is_some());
            let shut = node.storage().status().iter().any(|drive| drive.drive == id && drive.closed.is_some());
            let refused = || node.refused().iter().chain(node.without_replicas()).any(|refused| refused.drive == id);
            shut || refused() || (stopped && !closed)
        })
    }
}
