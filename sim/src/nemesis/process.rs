//! Faults of processes: killed visibly or silently, cut from power, paused, restarted in order, and leaders moved.

use super::{FaultStrike, NumberedCut, World, hold};
use crate::strike::SECOND_STRIKE;
use jepsen_like::scenario::Fault;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::time;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Operations of a drive until a power cut in the middle of its work strikes.
const OPERATIONS_UNTIL_CUT: u64 = 60;
/// The same for a second strike or a strike at a step, which aim at the writes that follow.
const OPERATIONS_NEAR: u64 = 6;
/// The longest wait for the operation of a [`NumberedCut`].
const NUMBERED_WITHIN: Duration = Duration::from_secs(10);
/// An orderly stop that takes longer than this is ended.
const STOP_MAX: Duration = Duration::from_secs(15);
/// How often is looked whether a process has ended.
const LOOK: Duration = Duration::from_millis(50);

/// How a process ends.
enum Death<'a> {
    Kill,
    Silent,
    Power(&'a mut ChaCha12Rng),
}

/// Strike and heal; false: the fault is none of processes.
pub(super) async fn carry_out(blow: &FaultStrike<'_>, random: &mut ChaCha12Rng) -> bool {
    let (world, nodes) = (blow.world, &blow.struck.nodes);
    match blow.planned.fault {
        Fault::Kill => nodes.iter().for_each(|node| world.take_down(*node, Death::Kill)),
        Fault::KillSilently => nodes.iter().for_each(|node| world.take_down(*node, Death::Silent)),
        Fault::PowerCut => nodes.iter().for_each(|node| world.take_down(*node, Death::Power(random))),
        Fault::PowerCutMidWrite => {
            // The task at the waypoint goes on, or nothing may ever be written.
            blow.let_go();
            mid_write(blow, random).await;
            nodes.iter().for_each(|node| world.take_down(*node, Death::Power(random)));
        }
        Fault::Pause if hold::is_at_step(blow.planned) => {
            let acts = hold::let_others_finish(blow.planned.lasts()).await;
            world.count("holds at a step");
            world.add("acts of jobs during holds", acts as usize);
            return true;
        }
        // Of no node: only the task at the waypoint stands still.
        Fault::Pause if nodes.is_empty() => {
            time::sleep(blow.planned.lasts()).await;
            return true;
        }
        Fault::Pause => {
            pause(blow).await;
            return true;
        }
        Fault::RollingRestart | Fault::RollingUpgrade | Fault::ConfigurationEdited => {
            rolling_restart(blow, random).await;
            return true;
        }
        Fault::LeaderTransfer => {
            if let (Some(node), Some(group)) = (nodes.first().and_then(|node| world.cluster.node(*node)), blow.struck.group) {
                node.host().transfer_leadership(group);
            }
            blow.let_go();
            return true;
        }
        _ => return false,
    }
    blow.last().await;
    nodes.iter().for_each(|node| world.bring_up(*node));
    true
}

/// Wait until some drive of the struck nodes has stopped halfway through a write, at most as long as the fault lasts.
async fn mid_write(blow: &FaultStrike<'_>, random: &mut ChaCha12Rng) {
    let machines: Vec<_> = blow.struck.nodes.iter().map(|node| blow.world.machine(*node)).collect();
    let (mut lost, numbered) = (Vec::new(), NumberedCut::get());
    let is_aimed = blow.planned.number == SECOND_STRIKE || hold::is_at_step(blow.planned);
    for drive in machines.iter().filter(|machine| !machine.is_dead()).flat_map(|machine| machine.drives()) {
        let drawn = random.random_range(0..if is_aimed { OPERATIONS_NEAR } else { OPERATIONS_UNTIL_CUT });
        drive.cut_power_after(numbered.map_or(drawn, |cut| cut.operations), random);
        lost.push(Box::pin(drive.power_lost()));
    }
    if !lost.is_empty() {
        // Without any write the power is cut all the same.
        let wait = if numbered.is_some() { NUMBERED_WITHIN } else { blow.planned.lasts() };
        let has_struck = time::timeout(wait, futures::future::select_all(lost)).await.is_ok();
        if let Some(cut) = numbered {
            cut.has_struck.store(has_struck, Ordering::Relaxed);
        }
    }
}

async fn pause(blow: &FaultStrike<'_>) {
    let (world, nodes) = (blow.world, &blow.struck.nodes);
    let mut paused = Vec::new();
    for node in nodes.iter().copied().filter(|node| !world.machine(*node).is_dead()) {
        let process = &mut world.standing().processes[node];
        process.paused += 1;
        paused.push((node, process.life));
        if process.paused == 1 {
            world.machine(node).pause();
        }
    }
    blow.last().await;
    for (node, life) in paused {
        let process = &mut world.standing().processes[node];
        // A pause ends with the life that it stopped.
        if process.life == life {
            process.paused -= 1;
            if process.paused == 0 {
                world.machine(node).resume();
            }
        }
    }
}

/// Each node in its turn: an orderly stop, and a start.
async fn rolling_restart(blow: &FaultStrike<'_>, random: &mut ChaCha12Rng) {
    let (world, nodes) = (blow.world, &blow.struck.nodes);
    blow.let_go();
    let turn = blow.planned.lasts() / nodes.len().max(1) as u32;
    for node in nodes {
        let next = time::now() + turn;
        world.stop(*node).await;
        match blow.planned.fault {
            Fault::RollingUpgrade => world.cluster.upgrade(*node),
            Fault::ConfigurationEdited => world.cluster.edit(*node, random),
            _ => {}
        }
        world.bring_up(*node);
        time::sleep_until(next).await;
    }
}

impl World {
    fn take_down(&self, node: usize, death: Death<'_>) {
        let machine = self.machine(node);
        let mut standing = self.standing();
        let process = &mut standing.processes[node];
        process.down += 1;
        process.life += 1;
        if std::mem::take(&mut process.paused) > 0 {
            machine.resume();
        }
        match death {
            // What is dead already stays as it died, unless power goes too.
            Death::Kill | Death::Silent if machine.is_dead() => {}
            Death::Kill => machine.kill(),
            Death::Silent => machine.kill_silently(),
            Death::Power(random) => self.cluster.cut_power(node, random),
        }
    }

    /// A kill, until [`World::bring_up`].
    pub(super) fn kill(&self, node: usize) {
        self.take_down(node, Death::Kill);
    }

    /// A loss of power, until [`World::bring_up`].
    pub(super) fn cut_power(&self, node: usize, random: &mut ChaCha12Rng) {
        self.take_down(node, Death::Power(random));
    }

    /// Undo one taking down; the last one starts the machine.
    pub(super) fn bring_up(&self, node: usize) {
        let process = &mut self.standing().processes[node];
        process.down -= 1;
        if process.down == 0 {
            self.start(node);
        }
    }

    /// Start a machine that ended by itself: what an operator, or its supervisor, does.
    pub(super) fn revive(&self, node: usize) {
        if self.standing().processes[node].down == 0 && self.machine(node).is_dead() {
            self.start(node);
        }
    }

    fn start(&self, node: usize) {
        self.judge.before_start(node);
        self.impaired().note_node(node);
        self.machine(node).restart();
    }

    /// Let a node end in order, until [`World::bring_up`].
    pub(super) async fn stop(&self, node: usize) {
        let machine = self.machine(node);
        let life = {
            let process = &mut self.standing().processes[node];
            process.down += 1;
            process.life
        };
        self.cluster.stop(node);
        let deadline = time::now() + STOP_MAX;
        while !machine.is_dead() && time::now() < deadline {
            time::sleep(LOOK).await;
        }
        let process = &mut self.standing().processes[node];
        if process.life == life {
            process.life += 1;
            process.paused = 0;
            if !machine.is_dead() {
                machine.resume();
                machine.kill();
            }
        }
    }
}
