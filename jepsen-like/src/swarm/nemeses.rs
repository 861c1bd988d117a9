//! The faults of a mix: a few kinds out of all that there are, in bursts that overlap. A new kind joins by itself, with the targets and
//! times of its family. The plan's budget decides which strikes stay.

use rand::RngExt;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha12Rng;

use super::{Mix, one, waypoints};
use crate::plan::budget::{Cost, cost};
use crate::scenario::{ANY_DISK_CHANGE, ANY_JOB_CALL, Fault, Hardware, RunsOn, Strikes, Target, Unit};

/// For so many seconds a simulated mix has only its [`opening`].
pub(super) const OPENING: u64 = 40;
/// Bursts begin this many seconds apart, and last up to twice as long.
const BURST_EVERY: u64 = 20;
/// A recovery or restore is often over after this many seconds. Until then, faults that take a drive are left out.
const PROCEDURE: u64 = 45;
/// These strike once: nothing undoes them, and the budget does not count them all.
const ONCE: [Fault; 6] =
    [Fault::RollingUpgrade, Fault::DriveGone, Fault::DriveDeclaredLost, Fault::DriveReplaced, Fault::DrivesSwapped, Fault::GroupsRecovered];
/// After these a drive may stay out of use.
const TAKE_A_DRIVE: [Fault; 5] = [Fault::DriveGone, Fault::SyncError, Fault::DriveDeclaredLost, Fault::LogRuined, Fault::DrivesSwapped];
/// The budget takes what these destroy to be intact on all other drives. So they share their drives with all other damage.
const LOG_ROT: [Fault; 2] = [Fault::LogRot, Fault::LastBatchRot];

/// Whether a mix of so many seconds has time for an [`opening`] and a procedure after it. None on real processes has.
pub(super) fn has_opening(seconds: u64) -> bool {
    seconds > OPENING + BURST_EVERY + PROCEDURE
}

/// Whether the cluster may not be well again after `fault` without an operator.
pub(super) fn may_last(fault: Fault) -> bool {
    destroys(fault) || matches!(fault, Fault::ClockJump | Fault::DriveMountedTwice)
}

/// Whether `fault` costs a copy of something, by itself or once the operator has dealt with it.
pub(super) fn destroys(fault: Fault) -> bool {
    matches!(cost(fault), Cost::Damage | Cost::State)
        || LOG_ROT.contains(&fault)
        || matches!(fault, Fault::DriveDeclaredLost | Fault::GroupsRecovered)
}

/// The kinds of fault that the mix has. The first can strike again and again.
pub(super) fn kinds(mix: &Mix, random: &mut ChaCha12Rng) -> Vec<Fault> {
    let mut kinds: Vec<Fault> = Fault::ALL.iter().copied().filter(|fault| suits(*fault, mix)).collect();
    kinds.shuffle(random);
    let first = kinds.iter().position(|fault| cost(*fault) == Cost::Outage && !ONCE.contains(fault)).expect("a kill suits every mix");
    kinds.swap(0, first);
    kinds.truncate(one(random, &[3, 5, 8, 8, 12, 20]));
    // Drains are short and few, so chance alone would hardly let a drive die in one.
    if !mix.changes.drains.is_empty() && suits(Fault::DriveGone, mix) && !kinds.contains(&Fault::DriveGone) && random.random() {
        kinds.push(Fault::DriveGone);
    }
    // A swap draws its own two drives, beside those that the budget does not count.
    if kinds.iter().any(|fault| LOG_ROT.contains(fault) || *fault == Fault::DriveDeclaredLost) {
        kinds.retain(|fault| *fault != Fault::DrivesSwapped);
    }
    // A copy of a machine that has a majority of the voters is a cluster of its own, and no node can tell.
    let has_majority = mix.changes.nodes_min < 3;
    kinds.into_iter().map(|fault| if has_majority && fault == Fault::NodeCloned { Fault::Kill } else { fault }).collect()
}

/// Whether `fault` has something to strike in the mix, and the checks can judge what follows.
fn suits(fault: Fault, mix: &Mix) -> bool {
    let (changes, settings) = (&mix.changes, &mix.settings);
    let (nodes, drives) = (changes.nodes_min, changes.fewest.drives());
    match fault {
        _ if changes.has_hardware && fault.needs_the_founders() && !settings.chores.attended => false,
        // The budget counts the voters of the founders.
        Fault::DrivesSwapped if drives < 5 && changes.has_hardware => false,
        _ if mix.world == RunsOn::Processes && !fault.strikes_processes() => false,
        // These mixes spend the budget in ways of their own.
        _ if (mix.is_beyond || settings.chores.drive_deaths > 0) && destroys(fault) => false,
        Fault::GroupsRecovered if settings.chores.guarded => false,
        Fault::GroupsRecovered if mix.is_small && !has_opening(mix.seconds) => false,
        // Until it is confirmed, the product refuses issued keys, and neither moves, expires nor replicates data.
        Fault::GroupsRecovered => {
            let waits = !changes.tables.is_empty() || settings.identities || settings.chores.replicate;
            nodes >= 3 && !waits && settings.chores.restore.is_none()
        }
        // Beside those, `clock_jumps` draws it.
        Fault::ClockJump => settings.day.is_none() && !settings.has_locks(),
        Fault::LastBatchRot => nodes >= 3,
        Fault::DriveMountedTwice | Fault::DrivesSwapped if nodes < 2 => false,
        // With fewer voters the budget allows no damage.
        _ if drives < 3 && destroys(fault) => false,
        // Without an operator, a drain or a rebuild would wait for a new drive.
        _ if TAKE_A_DRIVE.contains(&fault) && !settings.chores.attended => changes.drains.is_empty() && drives > changes.shards_max.max(3),
        _ => match fault.strikes() {
            Strikes::Arrangement => nodes >= 3,
            Strikes::Leaders => drives >= 3,
            _ => true,
        },
    }
}

/// `[[nemesis]]` tables, in which each of `kinds` occurs.
pub(super) fn tables(mix: &Mix, kinds: &[Fault], random: &mut ChaCha12Rng) -> Vec<String> {
    let aims = Aims::new(mix, kinds, random);
    let (once, repeated): (Vec<Fault>, Vec<Fault>) = kinds.iter().partition(|fault| ONCE.contains(fault));
    let first = if has_opening(mix.seconds) { OPENING } else { 1 };
    let (mut tables, mut from, end) = (Vec::new(), first, mix.seconds - 5);
    if once.contains(&Fault::GroupsRecovered) {
        // The rig's operator needs all surviving drives to work, so it comes first. The others strike the nodes that return.
        from += random.random_range(8..20);
        tables.push(table(&format!("at = \"{}s\"", from - 1), Fault::GroupsRecovered, Target::MajorityOfNodes, "10s..16s"));
    }
    let restore_at = mix.settings.chores.restore.map(|restore| restore.at.as_secs());
    let last = restore_at.max((from > first).then_some(from));
    let spared_until = last.map_or(from, |at| at + PROCEDURE);
    for fault in once.into_iter().filter(|fault| *fault != Fault::GroupsRecovered) {
        let drain = mix.changes.drains.last().filter(|(at, _)| fault == Fault::DriveGone && (last.is_none() || *at >= spared_until));
        let at_ms = random.random_range(drain.map_or(1000 * spared_until..1000 * end, |(at, _)| 1000 * at..1000 * (at + 8)));
        tables.push(table(&format!("at = \"{at_ms}ms\""), fault, aims.draw(fault, random), "1s..4s"));
    }
    let starts: Vec<u64> = (from..end - 5).step_by(BURST_EVERY as usize).collect();
    let bursts = (starts.len() * random.random_range(2..=3)).max(repeated.len());
    for (fault, start) in repeated.iter().cycle().zip(starts.iter().cycle()).take(bursts) {
        let until = end.min(start + random.random_range(BURST_EVERY..=2 * BURST_EVERY));
        let (every, lasts) = one(random, &[(4, "100ms..1s"), (6, "500ms..4s"), (6, "500ms..4s"), (12, "2s..12s")]);
        // Long enough for slots to be rebuilt, and voters to be replaced.
        let is_long = fault.ends() && start + 90 < end && random.random_ratio(1, 12);
        let (when, lasts) = match is_long {
            true => (format!("at = \"{start}s\""), "15s..90s"),
            false => (format!("during = \"{start}s..{until}s\"\nrate = \"1 per {every}s\""), lasts),
        };
        tables.push(table(&when, *fault, aims.draw(*fault, random), lasts));
    }
    let at_waypoints = [Fault::Kill, Fault::PowerCut, Fault::PowerCutMidWrite, Fault::Pause, Fault::Partition, Fault::DriveFull];
    let moments = if mix.world == RunsOn::Sim { waypoints::moments(mix, kinds, &starts, end, random) } else { Vec::new() };
    // A full drive would end the copy's hold on deleted blobs.
    let needs_room = mix.settings.chores.restore.is_some_and(|restore| restore.from_copy) && !kinds.contains(&Fault::DriveFull);
    for when in moments {
        let fault = Some(one(random, &at_waypoints)).filter(|fault| *fault != Fault::DriveFull || !needs_room).unwrap_or(Fault::Kill);
        tables.push(table(&when, fault, Target::NodeThere, "200ms..4s"));
    }
    tables
}

/// One fault of what the store promises to survive. It stands alone, and outlasts a client's retries.
pub(super) fn opening(mix: &Mix, random: &mut ChaCha12Rng) -> Option<String> {
    let of_nodes = [Fault::Kill, Fault::KillSilently, Fault::PowerCut, Fault::Pause, Fault::Partition, Fault::AsymmetricPartition];
    let (fault, target) = match mix.changes.fewest.promise(mix.layout.cluster.scheme) {
        // A single voter cannot be spared, and two need each other.
        _ if mix.changes.fewest.drives() <= 2 => (Fault::DriveSlow, Target::PartitionLeader),
        "zone" if random.random() => (one(random, &of_nodes), Target::Some(1, Unit::Zone)),
        "zone" | "rack" | "node" if random.random_ratio(2, 3) => {
            (one(random, &of_nodes), one(random, &[Target::RootLeader, Target::PartitionLeader]))
        }
        _ => (one(random, &[Fault::DriveStuck, Fault::DriveSlow]), one(random, &[Target::Some(1, Unit::Drive), Target::PartitionLeader])),
    };
    has_opening(mix.seconds).then(|| table("at = \"2s\"", fault, target, &format!("25s..{}s", OPENING - 2)))
}

/// What destroys objects: rot in more shards than there is parity, or as many dead drives where the metadata survives that.
pub(super) fn beyond_budget(mix: &Mix, random: &mut ChaCha12Rng) -> Vec<String> {
    if !mix.is_beyond {
        return Vec::new();
    }
    let (drives, end) = (mix.changes.fewest.drives(), mix.seconds - 5);
    let dead = random.random_range(0..=if drives >= 5 && !mix.changes.has_hardware { 2 } else { u32::from(drives >= 3) });
    let at = format!("at = \"{}s\"", random.random_range(end / 2..end));
    let during = format!("during = \"{}s..{}s\"\nrate = \"1 per 6s\"", end - 40, mix.seconds);
    let rot = table(&during, one(random, &[Fault::BitRot, Fault::SectorError]), Target::DrivesThatHoldShards, "");
    let deaths = (dead > 0).then(|| table(&at, Fault::DriveGone, Target::Some(dead, Unit::Drive), ""));
    [rot].into_iter().chain(deaths).map(|table| table + "budget = \"beyond\"\n").collect()
}

/// Sometimes a table of clock jumps beside locks or lifecycles.
pub(super) fn clock_jumps(mix: &Mix, random: &mut ChaCha12Rng) -> Option<String> {
    (mix.world == RunsOn::Sim && !suits(Fault::ClockJump, mix) && random.random_ratio(1, 3)).then(|| {
        let target = one(random, &[Target::Some(1, Unit::Node), Target::PartitionLeader, Target::All(Unit::Node)]);
        table(&format!("during = \"1s..{}s\"\nrate = \"1 per 15s\"", mix.seconds - 5), Fault::ClockJump, target, "")
    })
}

/// In two simulated mixes of three: power cuts at drawn disk operations and calls of jobs, holds of jobs, or both.
pub(super) fn at_steps(mix: &Mix, kinds: &[Fault], random: &mut ChaCha12Rng) -> Vec<String> {
    let (cuts, holds) = if mix.world == RunsOn::Sim { one(random, &[(0, 0), (0, 0), (3, 0), (6, 0), (0, 2), (3, 1)]) } else { (0, 0) };
    let first = if has_opening(mix.seconds) { OPENING } else { 1 };
    // A recovery needs the nodes that it has left.
    let first = first + if kinds.contains(&Fault::GroupsRecovered) { BURST_EVERY } else { 0 };
    let strike = |step: &str, fault, lasts, end: u64, random: &mut ChaCha12Rng| {
        let when = format!("on = \"{step}\"\nnth = \"1..4\"\nduring = \"{}s..{end}s\"", random.random_range(first..=first.midpoint(end)));
        table(&when, fault, Target::NodeThere, lasts)
    };
    let mut tables = Vec::new();
    for _ in 0..cuts {
        let step = one(random, &[ANY_DISK_CHANGE, ANY_DISK_CHANGE, ANY_JOB_CALL]);
        let fault = one(random, &[Fault::PowerCut, Fault::PowerCutMidWrite]);
        tables.push(strike(step, fault, "200ms..4s", mix.seconds - 5, random));
    }
    for _ in 0..holds {
        // It begins early enough that clients and other faults still give the other jobs work.
        tables.push(strike(ANY_JOB_CALL, Fault::Pause, "10s..30s", mix.seconds - 20, random));
    }
    tables
}

fn table(when: &str, fault: Fault, target: Target, lasts: &str) -> String {
    let lasts = if fault.ends() { format!("lasts = \"{lasts}\"\n") } else { String::new() };
    format!("[[nemesis]]\n{when}\nfault = \"{}\"\ntarget = \"{target}\"\n{lasts}always = true\n", fault.name())
}

/// Draws targets.
struct Aims<'a> {
    mix: &'a Mix,
    /// Each is a machine and its drive. The budget allows few damaged drives, so kinds of damage meet by striking the same ones.
    victims: Vec<(usize, usize)>,
    /// No other drive is damaged.
    spares_others: bool,
}

impl<'a> Aims<'a> {
    fn new(mix: &'a Mix, kinds: &[Fault], random: &mut ChaCha12Rng) -> Aims<'a> {
        let (cluster, changes) = (&mix.layout.cluster, &mix.changes);
        let mut victims = match changes.drains.last() {
            Some((_, drained)) if random.random() => drained.drives(cluster),
            _ => (0..cluster.nodes()).flat_map(|node| Hardware::Node(node).drives(cluster)).collect(),
        };
        victims.shuffle(random);
        // The last batch rots on all drives of a machine.
        victims.truncate(if mix.bears_two_damaged_drives() && !kinds.contains(&Fault::LastBatchRot) { 2 } else { 1 });
        Aims { mix, victims, spares_others: kinds.iter().any(|fault| LOG_ROT.contains(fault) || TAKE_A_DRIVE.contains(fault)) }
    }

    fn draw(&self, fault: Fault, random: &mut ChaCha12Rng) -> Target {
        let (node, drive) = one(random, &self.victims);
        let victim = Target::Named(Hardware::Drive { node, drive });
        let (a_node, a_drive, all_nodes) = (Target::Some(1, Unit::Node), Target::Some(1, Unit::Drive), Target::All(Unit::Node));
        let leader = one(random, &[Target::RootLeader, Target::PartitionLeader]);
        let drive_of_leader = if self.mix.world == RunsOn::Sim { leader } else { a_drive };
        let several = one(random, &[Target::Some(2, Unit::Node), Target::Some(1, Unit::Zone), Target::MajorityOfNodes, all_nodes]);
        let is_damage = matches!(cost(fault), Cost::Damage | Cost::State);
        match (fault, fault.strikes()) {
            (Fault::RollingUpgrade, _) => all_nodes,
            (Fault::DrivesSwapped, _) => Target::Some(2, Unit::Drive),
            (Fault::DriveMountedTwice, _) => a_drive,
            (Fault::LastBatchRot, _) => Target::Named(Hardware::Node(node)),
            (Fault::LogRot | Fault::DriveDeclaredLost, _) => victim,
            (Fault::NodeCloned, _) => one(random, &[a_node, leader]),
            _ if is_damage && self.spares_others => victim,
            (Fault::LostWrite | Fault::MisdirectedWrite | Fault::OldDriveCopy, _) => one(random, &[victim, a_drive]),
            _ if is_damage => one(random, &[victim, victim, Target::DrivesThatHoldShards, Target::DrivesThatHoldLogs]),
            (_, Strikes::Drives) => {
                one(random, &[a_drive, a_drive, drive_of_leader, Target::Some(2, Unit::Drive), Target::All(Unit::Drive)])
            }
            (_, Strikes::Links) if self.mix.layout.cluster.nodes() == 1 => Target::Clients,
            (_, Strikes::Links) => one(random, &[a_node, a_node, leader, leader, several, Target::Clients]),
            (_, Strikes::Nodes) => one(random, &[a_node, leader, several]),
            (_, Strikes::Arrangement) => all_nodes,
            (_, Strikes::Leaders) => leader,
            (_, Strikes::Volumes) => Target::Volume,
            (_, Strikes::Partitions) => Target::All(Unit::Partition),
        }
    }
}
