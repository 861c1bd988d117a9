//! [`Caretaker`]: the operator who looks after the drives of an attended run, as the manual says. A node that has closed a drive is
//! restarted, and a drive that is dead, wrong or declared lost is replaced.
//!
//! Always holds: it wipes only drives that faults have damaged or that were declared lost. So it spends no budget, and hides no drive that
//! the product gives up without a reason.

use super::World;
use super::replaced::{answer, id_of, replace};
use super::spared::SparedFaults;
use crate::plan::{DriveAddress, Plan, restarts_groups};
use futures::future::join_all;
use jepsen_like::deadline::ProgressDeadline;
use jepsen_like::scenario::Fault;
use protocol::DriveId;
use rand::RngExt;
use rand::seq::IteratorRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::stream_for;
use runtime::task::{self, Task};
use runtime::time::{now, sleep};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const LOOK: Duration = Duration::from_secs(1);
/// The pause between two rounds, and the time for which a dead drive is left.
const PAUSE_S: std::ops::Range<u64> = 2..30;
/// The time for a rebuild, from the last fault, unless it still makes progress.
const REBUILT_WITHIN: Duration = Duration::from_mins(10);
/// The time for all nodes to start.
const START_MAX: Duration = Duration::from_secs(60);
/// These put hands on a drive too.
const HANDLE_DRIVES: &[Fault] =
    &[Fault::DriveReplaced, Fault::OldDriveCopy, Fault::DrivesSwapped, Fault::DriveMountedTwice, Fault::DriveDeclaredLost];

pub(super) struct Caretaker {
    are_faults_over: Arc<AtomicBool>,
    working: Task<()>,
}

impl Caretaker {
    /// First lets so many drives die in turn. In half of the runs it mends nothing else while faults strike.
    pub(super) fn start(world: Arc<World>, plan: &Plan, deaths: u8) -> Caretaker {
        let (are_faults_over, mut random) = (Arc::new(AtomicBool::new(false)), stream_for(plan.seed, "caretaker", 0, 0));
        let (is_over, needs_no_help) = (are_faults_over.clone(), world.judge.expects_mending(plan) && !restarts_groups(plan));
        let working = task::spawn(async move {
            if let Err(left) = wear_out(&world, deaths, &mut random).await {
                return world.violated("redundancy-returns", &format!("all dead drives were replaced, and still {left}"));
            }
            // A change may wait for a new drive.
            let mut next = if random.random() { now() } else { world.faults_end + Duration::from_secs(PAUSE_S.end) };
            while !is_over.load(Ordering::Relaxed) {
                if now() >= next {
                    tend(&world, &mut random).await;
                    next = now() + pause(&mut random);
                }
                sleep(LOOK).await;
            }
            world.shape.drives().into_iter().for_each(|place| world.drive(place).disarm());
            // Where the store has drives to spare, new ones would hide that it does not use them.
            if needs_no_help && !dead(&world).is_empty() {
                let lacking = world.judge.is_whole_by(now() + REBUILT_WITHIN).await;
                lacking.iter().take(1).for_each(|lack| world.violated(&lack.check, &format!("without an operator, {}", lack.text)));
            }
            // A node that was starting in the first round shows its drives only in the second.
            for _ in 0..2 {
                tend(&world, &mut random).await;
                sleep(LOOK).await;
                start_all(&world).await;
            }
        });
        Caretaker { are_faults_over, working }
    }

    /// All faults are healed, and all changes made. Returns when no drive is dead.
    pub(super) async fn finish(self) {
        self.are_faults_over.store(true, Ordering::Relaxed);
        self.working.await;
    }
}

/// Each drive dies once the store can bear that again, and is replaced a little later. Fails with what is not rebuilt in time.
async fn wear_out(world: &World, deaths: u8, random: &mut ChaCha12Rng) -> Result<(), String> {
    for _ in 0..deaths {
        sleep(pause(random)).await;
        let mut deadline = ProgressDeadline::new(now().max(world.faults_end) + REBUILT_WITHIN);
        loop {
            let left = world.judge.left_to_rebuild();
            let Some(example) = left.first() else { break };
            if deadline.has_passed_with(left.len(), now()) {
                return Err(format!("{example}, and {deadline}"));
            }
            sleep(LOOK).await;
        }
        world.impaired().damaged.clear();
        let is_in_use = |place: &DriveAddress| world.judge.member_at(*place).is_some_and(|(id, _)| id_of(world.drive(*place)) == Some(id));
        let Some(place) = world.shape.drives().into_iter().filter(is_in_use).choose(random) else { continue };
        tracing::info!(%place, "a drive dies");
        world.damaged(&[place]);
        world.drive(place).fail_for_good("it is worn out");
        world.count("drives worn out");
        sleep(pause(random)).await;
        tend(world, random).await;
    }
    Ok(())
}

async fn tend(world: &World, random: &mut ChaCha12Rng) {
    if !dead(world).is_empty() {
        let _hands_off = SparedFaults::once_healed(world, HANDLE_DRIVES).await;
        let mut replacements = Vec::new();
        for (place, former) in dead(world) {
            tracing::info!(%place, %former, "the operator replaces a drive");
            world.damaged(&[place]);
            world.count("drives replaced");
            // An old copy of a replaced drive may stand here and vote, and the operator wipes it all the same.
            if let Some(working) = id_of(world.drive(place)).filter(|_| !world.drive(place).has_failed()) {
                world.judge.loses_logs(&BTreeSet::from([working]), world.elapsed_us());
            }
            // A node lets go only of a drive that has failed.
            let is_off = !world.drive(place).has_failed() || random.random();
            replacements.push(replace(world, place, Some(former), is_off, world.faults_end));
        }
        join_all(replacements).await;
    }
    let closed = damaged(world).into_iter().filter(|place| world.drive(*place).gone().is_none() && is_closed(world, *place));
    for node in closed.map(|place| place.node).collect::<BTreeSet<usize>>() {
        tracing::info!(node = node + 1, "the operator restarts a node for a closed drive");
        world.kill(node);
        world.bring_up(node);
    }
}

/// Starts the nodes that have ended, until all run. The later checks judge one that does not.
async fn start_all(world: &World) {
    let deadline = now() + START_MAX;
    while now() < deadline && world.cluster.members().any(|node| world.machine(node).is_dead() || world.cluster.node(node).is_none()) {
        (0..world.shape.nodes()).for_each(|node| world.revive(node));
        sleep(LOOK).await;
    }
}

/// The places that need a new disk, each with the drive that belongs there.
fn dead(world: &World) -> Vec<(DriveAddress, DriveId)> {
    let damaged = damaged(world);
    let dead = |place: DriveAddress| {
        let (drive, (id, is_lost)) = (world.drive(place), world.judge.member_at(place)?);
        let is_being_added = id_of(drive).is_none() && answer(drive).is_some() && world.cluster.has_changes;
        let is_wrong = damaged.contains(&place) && id_of(drive) != Some(id) && !is_being_added && !world.standing().wiped.contains(&id);
        (drive.has_failed() || is_lost || is_wrong).then_some((place, id))
    };
    world.shape.drives().into_iter().filter_map(dead).collect()
}

fn damaged(world: &World) -> BTreeSet<DriveAddress> {
    world.done.lock().expect("nothing panics under this lock").damaged.clone()
}

fn is_closed(world: &World, place: DriveAddress) -> bool {
    let (Some((id, _)), Some(node)) = (world.judge.member_at(place), world.cluster.node(place.node)) else { return false };
    let is_open = node.storage().status().iter().any(|drive| drive.drive == id && drive.closed.is_none());
    !is_open || node.host().failed_drives().contains(&id)
}

fn pause(random: &mut ChaCha12Rng) -> Duration {
    Duration::from_secs(random.random_range(PAUSE_S))
}
