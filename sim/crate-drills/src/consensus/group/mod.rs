//! The drill of Raft groups. Two groups of a tiny state machine share four machines of their own, with logs of a few dozen sectors.
//! While clients append and read, one trial after another harms them in ways that a cluster's fault budget forbids or seldom reaches.
//!
//! - Log sectors rot or become unreadable, heads too, and whole files are lost. The node then starts while it reaches no peer. Each replica
//!   must have all that it had applied, or say that it has not. After a single bad sector it must heal.
//! - Power fails at drawn operations, writes fail, and drives fill up with or without reserves. No replica may need to be replaced.
//! - A voter is killed at a step of taking a snapshot, or its calls fail meanwhile. A drive is pulled under commands. A leader that stops
//!   in order must hand over before an election could begin. A tail that a new leader replaced stays replaced after a restart.
//! - Voters fall behind, are exchanged and get stale requests. Learners leave unawares. Programs are upgraded and rolled back.
//! - One replica computes a wrong state. Leaders are flooded.
//! - A storm: faults that destroy no data overlap on all nodes, with no regard for a quorum, while the members of both groups change.
//!
//! Always holds: a trial begins and ends with three voters in each group that run and agree.

mod damage;
mod deaths;
mod ledger;
mod list;
mod members;
mod node;
mod pressure;
mod storm;

use crate::{Verdict, demand, on_own_machine};
use consensus::{Client, Members, ReplicaPlace, ReplicaStatus, Settings};
use ledger::Ledger;
use list::Load;
use node::{CALLER, GROUPS, NODES, Node};
use protocol::{GroupId, ReplicaId};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Machine};
use runtime::{entropy, task, time};
use sim_base::outsider::Outsider;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Trials of one drill.
const TRIALS: usize = 6;
/// The longest wait for what must happen by itself. Healing pauses for up to 10 s at a time.
const PATIENCE: Duration = Duration::from_secs(40);
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// Writers of each group that run all the time.
const WRITERS: u64 = 2;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Trial {
    LogRots,
    FilesRot,
    PowerFails,
    DiesAtStep,
    WritesFail,
    DriveGoes,
    LeaderStops,
    TailIsReplaced,
    CallsFail,
    DrivesFill,
    FallsBehind,
    Overload,
    ReplicaErrs,
    Upgrade,
    Exchange,
    LearnerLeaves,
    Storm,
}

/// Each trial, and how often it is drawn.
const WEIGHTS: [(Trial, u32); 17] = [
    (Trial::LogRots, 9),
    (Trial::FilesRot, 3),
    (Trial::PowerFails, 3),
    (Trial::DiesAtStep, 3),
    (Trial::WritesFail, 2),
    (Trial::DriveGoes, 2),
    (Trial::LeaderStops, 2),
    (Trial::TailIsReplaced, 2),
    (Trial::CallsFail, 2),
    (Trial::DrivesFill, 4),
    (Trial::FallsBehind, 2),
    (Trial::Overload, 1),
    (Trial::ReplicaErrs, 2),
    (Trial::Upgrade, 1),
    (Trial::Exchange, 2),
    (Trial::LearnerLeaves, 2),
    (Trial::Storm, 10),
];

/// The worst that a trial may have done to the replicas of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Harm {
    /// They run without help from their peers.
    None,
    /// They may stop until their peers have healed them.
    Healable,
    /// They may have to be replaced, and the drive may be refused.
    Fatal,
}

/// What the writers send.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Traffic {
    None,
    #[default]
    Light,
    /// Commands that fill drives.
    Heavy,
}

struct GroupDrill {
    random: ChaCha12Rng,
    settings: Settings,
    nodes: Vec<Node>,
    client: Client,
    ledgers: Vec<Arc<Ledger>>,
    traffic: Arc<Mutex<Traffic>>,
    /// What the groups went through, for people.
    story: Vec<String>,
}

pub(crate) async fn run(random: ChaCha12Rng) -> Verdict {
    on_own_machine("group-drill", Outsider::GroupDrill, async move {
        let mut drill = GroupDrill::start(random);
        let verdict = drill.trials().await;
        let machines = Vec::from_iter(drill.nodes.iter().map(|node| node.machine.clone()));
        let verdict = crate::end_machines(&machines, verdict).await;
        verdict.map_err(|text| format!("{text}; after: {}", drill.story.join("; ")))
    })
    .await
}

impl GroupDrill {
    fn start(mut random: ChaCha12Rng) -> GroupDrill {
        let mut one = |choices: &[usize]| *choices.choose(&mut random).expect("there are some");
        let settings = Settings {
            segment_bytes: one(&[32 << 10, 256 << 10]) as u64,
            segments_max: one(&[2, 4]),
            entries_bytes: 8 << 20,
            away_ticks: 30,
            checkpoint_bytes: one(&[16 << 10, 1 << 20]),
            checkpoint_after: Duration::from_secs(one(&[2, 30]) as u64),
            tail_bytes: one(&[0, 4 << 10, 256 << 10]),
            mark_interval: one(&[8, 32]) as u64,
            snapshot_page_bytes: one(&[4 << 10, 1 << 20]),
            ..Settings::default()
        };
        let nodes = (1..=NODES).map(|number| Node::start(number, settings.clone())).collect();
        let client = Client::new(node::rpc(CALLER), node::founding());
        let ledgers = GROUPS.map(|group| Arc::new(Ledger::new(group, client.clone()))).to_vec();
        GroupDrill { random, settings, nodes, client, ledgers, traffic: Arc::default(), story: Vec::new() }
    }

    async fn trials(&mut self) -> Verdict {
        self.settle(None).await?;
        let writers = self.ledgers.iter().flat_map(|ledger| (1..=WRITERS).map(move |writer| (ledger.clone(), writer)));
        let writing: Vec<_> = writers.map(|(ledger, writer)| task::spawn(keep_writing(ledger, writer, self.traffic.clone()))).collect();
        for _ in 0..TRIALS {
            self.pause(0..1_500).await;
            let (trial, _) = *WEIGHTS.choose_weighted(&mut self.random, |(_, weight)| *weight).expect("there are some");
            let (group, victim) = self.draw_victim().await?;
            self.tell(format!("{trial:?} at node {}", self.nodes[victim].id));
            let set_aside = || side::probes().get("consensus-diverged-replica-stopped").copied().unwrap_or(0);
            let due = set_aside() + u64::from(trial == Trial::ReplicaErrs);
            let in_trial = |text: String| format!("{trial:?}: {text}");
            let harm = match trial {
                Trial::LogRots => self.log_rots(victim).await,
                Trial::FilesRot => self.files_rot(victim).await,
                Trial::PowerFails => self.power_fails(victim).await,
                Trial::DiesAtStep => self.dies_at_step(victim).await,
                Trial::DriveGoes => self.drive_goes(group, victim).await,
                Trial::LeaderStops => self.leader_stops(group).await,
                Trial::TailIsReplaced => self.tail_is_replaced(group, victim).await,
                Trial::CallsFail => self.calls_fail(victim).await,
                Trial::WritesFail => self.writes_fail(victim).await,
                Trial::DrivesFill => self.drives_fill(victim).await,
                Trial::FallsBehind => self.falls_behind(victim).await,
                Trial::Overload => self.overload(group, victim).await,
                Trial::ReplicaErrs => self.replica_errs(victim).await,
                Trial::Upgrade => self.upgrade(victim).await,
                Trial::Exchange => self.exchange(group, victim).await,
                Trial::LearnerLeaves => self.learner_leaves(group).await,
                Trial::Storm => self.storm().await,
            }
            .map_err(in_trial)?;
            self.set_traffic(Traffic::Light);
            self.settle((harm == Harm::Fatal).then_some(victim)).await.map_err(in_trial)?;
            demand(set_aside() <= due, || "a replica was set aside as diverged without a reason".to_owned())?;
        }
        drop(writing);
        self.rows_agree().await
    }

    /// A group, and a node with one of its voters: the leader in half of the draws.
    async fn draw_victim(&mut self) -> Result<(GroupId, usize), String> {
        let group = *GROUPS.choose(&mut self.random).expect("there are some");
        let voters = self.members(group).await?.voters;
        let leader = self.nodes.iter().position(|node| node.host().is_some_and(|host| host.leads(group).is_some()));
        let any = index_of(voters.choose(&mut self.random).expect("a group has voters"));
        Ok((group, leader.filter(|_| self.random.random()).unwrap_or(any)))
    }

    /// Waits until all voters run and have all that was acknowledged. Only those of `spent` may ask to be replaced, and then they are.
    async fn settle(&mut self, spent: Option<usize>) -> Verdict {
        if let Some(node) = spent.map(|index| &self.nodes[index]).filter(|node| node.refusal().is_some()) {
            node.renew_drive();
        }
        for ledger in self.ledgers.clone() {
            let (group, deadline) = (ledger.group, time::now() + PATIENCE);
            while let Err(error) = ledger.append(None, Load::Logged(0), Duration::from_secs(2)).await {
                demand(time::now() < deadline, || format!("group {group} takes no command: {error}; {}", self.troubles()))?;
            }
            let statuses = self.nodes.iter().flat_map(Node::replicas);
            let applied = statuses.filter(|status| status.group == group).map(|status| status.applied).max().unwrap_or(0);
            for voter in self.members(group).await?.voters {
                let node = &self.nodes[index_of(&voter)];
                let is_spent = || node.place(voter.replica) != voter || self.status(group, &voter).is_some_and(|one| one.to_be_replaced);
                let has_all = || self.status(group, &voter).is_some_and(|one| one.trouble.is_none() && one.applied >= applied);
                self.until(|| is_spent() || has_all(), &format!("replica {} of group {group} catches up", voter.replica)).await?;
                if is_spent() {
                    demand(spent == Some(index_of(&voter)), || format!("a replica is given up without a reason: {}", self.troubles()))?;
                    self.replace(group, voter).await?;
                }
            }
            ledger.read(Some(0), PATIENCE).await.map_err(|error| format!("group {group} cannot be read: {error}"))?;
            ledger.verdict()?;
        }
        Ok(())
    }

    /// No client writes any more: the voters of each group come to hold the same rows.
    async fn rows_agree(&self) -> Verdict {
        time::sleep(Duration::from_secs(1)).await;
        let mut digests = Vec::new();
        for node in &self.nodes {
            let host = node.host().ok_or_else(|| format!("node {} has ended", node.id))?;
            digests.extend(node.machine.spawn(async move { host.digests().await }).await);
        }
        for one in &digests {
            demand(one.digest.is_ok() && one.session_contradiction.is_none(), || format!("the rows are unsound: {one:?}"))?;
            let differs =
                |other: &&consensus::RowsDigest| (other.group, other.applied) == (one.group, one.applied) && other.digest != one.digest;
            digests.iter().find(differs).map_or(Ok(()), |other| Err(format!("replicas differ: {one:?} and {other:?}")))?;
        }
        Ok(())
    }

    /// Starts a dead node while it reaches no other. Each replica must have all that it had `before`, or say that it has not.
    async fn start_alone(&mut self, victim: usize, before: &[Promise], harm: Harm) -> Verdict {
        self.cut_off(victim, side::partition);
        let node = &self.nodes[victim];
        node.restart();
        self.until(|| node.host().is_some() || node.refusal().is_some(), "a node starts").await?;
        // Its driver has published every replica by then.
        time::sleep(self.settings.tick * 2).await;
        if let Some(reason) = node.refusal() {
            demand(harm == Harm::Fatal, || format!("a drive is refused: {reason}"))?;
        }
        for promise in before.iter().filter(|_| node.refusal().is_none()) {
            match node.replica(promise.group, promise.replica) {
                Some(status) if status.trouble.is_none() => {
                    let last = status.persisted.map_or(0, |(index, _)| index).max(status.applied);
                    let ends_well = status.persisted.is_none_or(|(_, term)| term >= promise.applied_term);
                    let is_kept = last >= promise.applied && status.term >= promise.term && ends_well;
                    demand(is_kept, || format!("a replica runs without what it had: {promise:?}, and now {status:?}"))?;
                }
                Some(status) => demand(harm != Harm::None, || format!("an unharmed replica does not run: {status:?}"))?,
                None => return Err(format!("a replica has vanished: {promise:?}")),
            }
        }
        self.cut_off(victim, side::heal);
        Ok(())
    }

    /// What the running replicas of a node have on its drive at least. Takes a moment, in which their terms become durable.
    async fn promises(&self, victim: usize) -> Vec<Promise> {
        let earlier = self.nodes[victim].replicas();
        time::sleep(self.settings.tick).await;
        let is_full = self.nodes[victim].drive.inspect().space().is_ok_and(|space| space.free < self.settings.segment_bytes);
        let promise = |ReplicaStatus { group, replica, term, .. }| {
            let now = self.nodes[victim].replica(group, replica).filter(|now| now.trouble.is_none())?;
            // On a full drive a new term waits in memory.
            let term = if is_full { now.persisted.map_or(0, |(_, term)| term) } else { term };
            let applied_term = now.persisted.filter(|(index, _)| *index == now.applied).map_or(0, |(_, term)| term);
            Some(Promise { group, replica, term, applied: now.applied, applied_term })
        };
        earlier.into_iter().filter_map(promise).collect()
    }

    /// Blocks or heals the links between one node and all others. Clients still reach it.
    fn cut_off(&self, victim: usize, change: fn(&[Machine], &[Machine])) {
        let mut others: Vec<Machine> = self.nodes.iter().map(|node| node.machine.clone()).collect();
        change(&[others.remove(victim)], &others);
    }

    async fn members(&self, group: GroupId) -> Result<Members, String> {
        Ok(self.client.members(group, time::now() + PATIENCE).await.map_err(|error| error.to_string())?.members)
    }

    fn status(&self, group: GroupId, place: &ReplicaPlace) -> Option<ReplicaStatus> {
        self.nodes[index_of(place)].replica(group, place.replica)
    }

    fn ledger(&self, group: GroupId) -> Arc<Ledger> {
        self.ledgers.iter().find(|ledger| ledger.group == group).expect("each group has one").clone()
    }

    async fn until(&self, holds: impl Fn() -> bool, what: &str) -> Verdict {
        let deadline = time::now() + PATIENCE;
        while !holds() {
            demand(time::now() < deadline, || format!("not within {PATIENCE:?}: {what}; {}", self.troubles()))?;
            time::sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    fn set_traffic(&self, traffic: Traffic) {
        *self.traffic.lock().expect("nothing panics under this lock") = traffic;
    }

    async fn pause(&mut self, ms: std::ops::Range<u64>) {
        time::sleep(Duration::from_millis(self.random.random_range(ms))).await;
    }

    fn tell(&mut self, what: String) {
        tracing::info!("the group drill: {what}");
        self.story.push(what);
    }

    /// How all replicas are, for people.
    fn troubles(&self) -> String {
        let line = |node: &Node, one: ReplicaStatus| {
            let trouble = one.trouble.as_deref().unwrap_or("runs");
            format!("node {} group {} replica {} at {} in term {}: {trouble}", node.id, one.group, one.replica, one.applied, one.term)
        };
        self.nodes.iter().flat_map(|node| node.replicas().into_iter().map(move |one| line(node, one))).collect::<Vec<_>>().join(", ")
    }
}

/// What a replica has made durable.
#[derive(Debug)]
struct Promise {
    group: GroupId,
    replica: ReplicaId,
    term: u64,
    applied: u64,
    /// The term of that entry, or 0 if it is not known. No later entry can have a lower one.
    applied_term: u64,
}

fn index_of(place: &ReplicaPlace) -> usize {
    place.node.0 as usize - 1
}

/// Appends and reads for ever. The ledger judges the outcomes.
async fn keep_writing(ledger: Arc<Ledger>, writer: u64, traffic: Arc<Mutex<Traffic>>) {
    let below = |bound: u64| entropy::u64() % bound;
    loop {
        time::sleep(Duration::from_millis(below(500))).await;
        let wait = Duration::from_millis(200 + below(2_000));
        let load = match *traffic.lock().expect("nothing panics under this lock") {
            Traffic::None => continue,
            Traffic::Light => Load::Logged(below(900) as usize),
            Traffic::Heavy if below(2) == 0 => Load::Stored(below(12_000) as usize),
            Traffic::Heavy => Load::Logged(below(24_000) as usize),
        };
        match below(6) {
            0 => drop(ledger.read(None, wait).await),
            1 => drop(ledger.append(None, load, wait).await),
            _ => drop(ledger.append(Some(writer), load, wait).await),
        }
    }
}
