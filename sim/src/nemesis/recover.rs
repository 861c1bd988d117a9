//! Tests group recovery. Nodes are declared lost, and the operator's tool recovers the groups that lost their quorum. It runs on a stopped
//! node, and power may fail meanwhile. The lost nodes later return and must learn that their replicas are obsolete.
//!
//! The nodes go in a moment in which one of the others durably has all that any replica has of such a group. So nothing that was acknowledged may be
//! missing afterwards, though a survivor has not applied all of it, or does not know that it was committed.
//!
//! They come back one after another, each when the one before was told: most of the former voters together would go on as the group that they were.
//! In an attended run the tool is also stopped again and again by power cuts and full drives, and so are the survivors after it.
//! Other outages strike again once the tool has run. Nothing harms a replica until the groups have their voters back.

use super::spared::{HARMS_A_REPLICA, SparedFaults};
use super::{FaultStrike, Stage, World};
use crate::cluster::OfflineTask;
use crate::plan::budget::{Cost, cost};
use crate::plan::node_names;
use consensus::group_recovery::{RecoveredGroup, RecoveryDecision};
use consensus::{ReplicaPlace, ReplicaStatus};
use jepsen_like::scenario::Fault;
use node_recovery::offline::{Plan, RecoveryRequest, Refusal, carry_out as tool, plan};
use node_recovery::survey::{Survey, survey};
use protocol::{DriveId, GroupId, NodeId, ReplicaId};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::disk::Disk;
use runtime::side::Machine;
use runtime::time;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The longest that the moment is waited for, and how often is looked for it.
const MOMENT_MAX: Duration = Duration::from_secs(20);
const MOMENT_LOOK: Duration = Duration::from_millis(3);
/// The longest that the survivors run without the others, until their operator stops them.
const ALONE_MAX: Duration = Duration::from_secs(2);
/// The delay before the operator runs the tool.
const HANDS: Duration = Duration::from_millis(500);
/// The longest that the tool works.
const TOOL_MAX: Duration = Duration::from_secs(60);
/// Operations of a drive until power fails while it works.
const OPERATIONS_UNTIL_CUT: u64 = 160;
/// The longest that a node that came back is waited for, and how often is looked whether it was told.
const TOLD_MAX: Duration = Duration::from_secs(180);
const LOOK: Duration = Duration::from_millis(50);

/// Strike, recover, and heal.
pub(super) async fn carry_out(blow: &FaultStrike<'_>, random: &mut ChaCha12Rng) {
    let (world, lost) = (blow.world, &blow.struck.nodes);
    blow.let_go();
    let is_outage = |fault: &Fault| cost(*fault) == Cost::Outage && *fault != Fault::GroupsRecovered;
    let _fragile = SparedFaults::once_healed(world, HARMS_A_REPLICA).await;
    let outages = SparedFaults::once_healed(world, &Fault::ALL.iter().copied().filter(is_outage).collect::<Vec<_>>()).await;
    let voters = world.judge.voters_min();
    let left: Vec<usize> = (0..world.shape.nodes()).filter(|node| !lost.contains(node)).collect();
    let away: BTreeSet<DriveId> = lost.iter().flat_map(|node| world.shape.drives_of(*node)).map(|place| world.id(place)).collect();
    let Some(groups) = moment(world, &away).await else {
        return world.note(blow.planned, Stage::Told, "something was on the nodes alone all the time: none was taken away".to_owned());
    };
    take_down(world, lost, random);
    let stuck: Vec<String> = groups.iter().map(|group| format!("group {group}")).collect();
    let stuck = if stuck.is_empty() { "all groups go on".to_owned() } else { format!("cannot go on: {}", stuck.join(", ")) };
    world.note(blow.planned, Stage::Told, format!("gone: {}; {stuck}", node_names(lost)));
    let mut anew = BTreeMap::new();
    if !groups.is_empty() {
        time::sleep(ALONE_MAX.mul_f64(random.random())).await;
        take_down(world, &left, random);
        time::sleep(HANDS).await;
        for group in groups {
            anew.extend(recover(blow, group, &left, random).await.map(|first| (group, first)));
        }
        left.iter().for_each(|node| world.bring_up(*node));
    }
    drop(outages);
    for _ in 0..mishaps(world, random) {
        time::sleep(ALONE_MAX.mul_f64(2.0 * random.random::<f64>())).await;
        take_down(world, &left, random);
        time::sleep(HANDS).await;
        left.iter().for_each(|node| world.bring_up(*node));
    }
    blow.last().await;
    for node in lost {
        world.bring_up(*node);
        let mut told = come_back(world, *node, &anew).await;
        if random.random() {
            // What it was told it knows for good.
            world.cut_power(*node, random);
            time::sleep(HANDS).await;
            world.bring_up(*node);
            told &= come_back(world, *node, &anew).await;
        }
        world.note(blow.planned, Stage::Told, format!("node {} is back{}", node + 1, if told { "" } else { ", and was not told" }));
    }
    world.await_voters(voters).await;
}

/// How many further faults strike a step.
fn mishaps(world: &World, random: &mut ChaCha12Rng) -> usize {
    if world.is_attended { random.random_range(0..=3) } else { 0 }
}

/// Wait for the moment in which nothing would be lost with what is `away`: the groups that could not go on then.
async fn moment(world: &World, away: &BTreeSet<DriveId>) -> Option<Vec<GroupId>> {
    let patience = time::now() + MOMENT_MAX;
    loop {
        match world.judge.endangered(away) {
            None if time::now() < patience => time::sleep(MOMENT_LOOK).await,
            found => return found,
        }
    }
}

/// All of them, in the same moment.
fn take_down(world: &World, nodes: &[usize], random: &mut ChaCha12Rng) {
    let power: bool = random.random();
    for node in nodes {
        match power {
            true => world.cut_power(*node, random),
            false => world.kill(*node),
        }
    }
}

/// What the operator does for one group: the replica with which it goes on.
async fn recover(blow: &FaultStrike<'_>, group: GroupId, left: &[usize], random: &mut ChaCha12Rng) -> Option<ReplicaId> {
    let world = blow.world;
    let note = |what: String| world.note(blow.planned, Stage::Told, what);
    let cut = random.random_bool(0.5).then(|| random.random_range(0..OPERATIONS_UNTIL_CUT));
    let mut cuts: Vec<Option<u64>> = (0..mishaps(world, random)).map(|_| Some(random.random_range(0..OPERATIONS_UNTIL_CUT))).collect();
    cuts.extend([cut, None]);
    for cut in cuts {
        let places = left.iter().flat_map(|node| world.shape.drives_of(*node));
        let drives: Vec<(DriveId, Arc<dyn Disk>)> = places.map(|place| (world.id(place), world.drive(place).inspect())).collect();
        let (surveys, unreadable) = survey(&drives);
        unreadable.into_iter().for_each(note);
        let Some(found) = surveys.into_iter().find(|survey| survey.group == group) else {
            note(format!("nothing is left of group {group}"));
            return None;
        };
        let plan = match wished(&found, world.machine(left[0]).wall_ms().0 / 1000, random.random()) {
            Ok(plan) => plan,
            // It was decided before power failed.
            Err(Refusal::Quorum) => return found.members().filter(|members| members.recovery_number() > 0).map(|members| members.last),
            Err(refusal) => {
                note(format!("group {group} is not recovered: {refusal}"));
                return None;
            }
        };
        world.judge.expects(&plan.refounding);
        let RecoveryDecision { from: ReplicaPlace { replica, .. }, whole_to, .. } = plan.refounding;
        note(format!("group {group} is to go on from replica {replica}, with all entries to {whole_to}"));
        match run(world, plan, cut, random).await {
            Ok(done) => return Some(done.members.last),
            Err(reason) => note(format!("group {group} is not recovered yet: {reason}")),
        }
    }
    None
}

/// Absent nodes are declared lost, as the tool asks for it.
fn wished(found: &Survey, at_s: u64, random: u64) -> Result<Plan, Refusal> {
    match plan(found, &RecoveryRequest::default(), at_s, random) {
        Err(Refusal::NotNamed(missing)) => {
            let lost = missing.iter().map(|place| place.replica).collect();
            plan(found, &RecoveryRequest { from: None, lost }, at_s, random)
        }
        outcome => outcome,
    }
}

/// Run the tool on the machine of the survivor. With `cut`, power fails after so many operations of its drive, or at the end.
async fn run(world: &World, plan: Plan, cut: Option<u64>, random: &mut ChaCha12Rng) -> Result<RecoveredGroup, String> {
    let ReplicaPlace { node, drive, .. } = plan.refounding.from;
    let node = (0..world.shape.nodes()).find(|index| NodeId(*index as u64 + 1) == node);
    let Some(place) = node.and_then(|node| world.place(node, drive)) else { return Err("its drive is nowhere".to_owned()) };
    let outcome: Arc<Mutex<Option<Result<RecoveredGroup, String>>>> = Arc::default();
    let told = outcome.clone();
    let work = move |drives: &[(DriveId, Arc<dyn Disk>)], settings: &consensus::Settings| {
        let done = tool(&plan, drives, settings);
        *told.lock().expect("nothing panics under this lock") = Some(done);
    };
    let machine: &Machine = world.machine(place.node);
    world.cluster.send(place.node, Some(OfflineTask { drive: place.drive, work: Arc::new(work) }));
    if let Some(operations) = cut {
        world.drive(place).cut_power_after(operations, random);
        if world.is_attended && random.random_ratio(1, 3) {
            world.drive(place).set_free(Some(random.random_range(0..64 << 10)));
        }
    }
    machine.restart();
    let patience = time::now() + TOOL_MAX;
    while time::now() < patience && !machine.is_dead() {
        time::sleep(LOOK).await;
    }
    world.cluster.send(place.node, None);
    if world.is_attended {
        world.set_conditions(place);
    }
    match cut {
        Some(_) => machine.cut_power(random),
        None => machine.kill(),
    }
    outcome.lock().expect("nothing panics under this lock").take().unwrap_or_else(|| Err("the tool does not end".to_owned()))
}

/// Wait until a node that came back runs none of the replicas that are of before. `anew`: with which replica each group was recovered.
async fn come_back(world: &World, node: usize, anew: &BTreeMap<GroupId, ReplicaId>) -> bool {
    let patience = time::now() + TOLD_MAX;
    let untold = |one: &ReplicaStatus| anew.get(&one.group).is_some_and(|first| one.replica < *first) && !one.to_be_replaced;
    while time::now() < patience {
        if world.cluster.node(node).is_some_and(|node| !node.host().status().iter().any(untold)) {
            return true;
        }
        time::sleep(LOOK).await;
    }
    false
}
