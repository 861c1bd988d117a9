//! Snapshots of all machines are restored together. One is newer than the others, and boots after they have taken new writes.
//!
//! - That machine's diverged replicas are set aside, and no others. They outlast crashes and their replacement.
//! - The status is not well, and orphans stay, until an operator confirms. That holds on full drives too. Then the files go.
//! - The branches share no id.
//! - All voters agree again, and what was written since reads back without a node that `ok-to-stop` lets go.
//!
//! The judge follows one log for each group. So a run of the swarm does this after its verdict, on the cluster that its faults have left.

use crate::cluster::Cluster;
use crate::first_buckets::create_buckets;
use crate::nemesis::transient::{FaultWatch, TransientFaults};
use consensus::{ReplicaPlace, ReplicaStatus};
use control::DivergedReplica;
use jepsen_like::s3::{Content, Request};
use protocol::limits::takes_slots;
use protocol::{GroupId, ReplicaId};
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Machine, SimDrive};
use runtime::task::{self, Task};
use runtime::time::{Instant, now, sleep};
use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The steps of setting a replica aside and of replacing it.
pub const STEPS: [&str; 5] = [
    "consensus-diverged-before-mark",
    "consensus-diverged-marked",
    "consensus-replica-standing",
    "consensus-replica-made",
    "consensus-leader-entered-joint",
];
const BUCKET: &str = "snapshots";
const KEYS: u64 = 6;
/// The longest wait for what must happen by itself, and for one answer.
const PATIENCE: Duration = Duration::from_secs(240);
const WAIT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_secs(2);
/// Enough for a node with a full drive to find the orphans of ended writers, and to delete them if nothing forbade it.
const FULL_FOR: Duration = Duration::from_secs(120);

type Verdict = Result<(), String>;

/// What the machine with the newest snapshot meets.
#[derive(Clone, Copy, Default, Debug)]
pub struct LateBoot {
    /// It boots this long after the others.
    pub absence: Duration,
    /// All drives are full in its first two minutes.
    pub on_full_drives: bool,
}

struct SnapshotTrial<'a> {
    cluster: &'a Cluster,
    random: ChaCha12Rng,
    /// The machine with the newest snapshot.
    late: usize,
    others: Vec<usize>,
    /// Its replicas that have certainly committed what the other snapshots lack.
    forked: Vec<(GroupId, ReplicaId)>,
}

/// Call it on the operator's machine. Returns the numbers of diverged replicas and of orphans.
/// `None`, and nothing is restored, unless the cluster is well and can do without some node.
pub async fn restore_together(cluster: &Cluster, boot: LateBoot, mut random: ChaCha12Rng) -> Result<Option<(usize, u64)>, String> {
    let (status, mut others) = (cluster.following_operator().overview(soon()).await, Vec::from_iter(cluster.members()));
    others.shuffle(&mut random);
    let all_run = others.iter().all(|index| cluster.node(*index).is_some());
    let is_spare = |index: &usize| !running(cluster, *index).is_empty() && status.ok_to_stop(cluster.id(*index).as_slice()).is_ok();
    let Some(at) = others.iter().position(is_spare).filter(|_| others.len() >= 3 && all_run && status.is_well()) else { return Ok(None) };
    let mut trial = SnapshotTrial { cluster, random, late: others.remove(at), others, forked: Vec::new() };
    trial.fork().await?;
    sleep(boot.absence).await;
    let diverged = trial.boot_late(boot.on_full_drives).await?;
    trial.do_without_another().await?;
    let repeated = side::repeated();
    demand(repeated.is_empty(), format!("both branches have given out {repeated:?}"))?;
    let orphans = trial.confirm(&diverged).await?;
    crate::judge::served_records_are_whole(cluster).await?;
    Ok(Some((diverged.len(), orphans)))
}

/// Lets other files take so much of every drive that it refuses large objects. The store then deletes the orphans of ended writers at
/// once, instead of after a day, so only its doubts keep what a rollback has left without a record.
pub fn fill_drives(cluster: &Cluster) -> Verdict {
    for drive in cluster.members().flat_map(|index| cluster.machines[index].drives()) {
        let total = told(drive.inspect().space())?.total;
        let margin = (0..total).step_by(1 << 20).find(|free| takes_slots(*free, total)).ok_or("an empty drive takes no slots")?;
        drive.set_free(Some(margin - margin / 8));
    }
    Ok(())
}

/// Undoes [`fill_drives`]. Fails if no drive is full any more, because the trial has then shown nothing.
pub fn free_drives(cluster: &Cluster) -> Verdict {
    let mut has_full_drive = false;
    for drive in cluster.members().flat_map(|index| cluster.machines[index].drives()) {
        let space = told(drive.inspect().space())?;
        has_full_drive |= !takes_slots(space.free, space.total);
        drive.set_free(None);
    }
    demand(has_full_drive, "no drive has stayed full".to_owned())
}

impl SnapshotTrial<'_> {
    /// Leaves the other machines running on a branch of their own.
    async fn fork(&mut self) -> Verdict {
        create_buckets(self.cluster.client(self.others[0]), vec![BUCKET.to_owned()], now() + PATIENCE).await?;
        self.write(0).await?;
        sleep(PAUSE).await;
        let mut snapshots: Vec<_> = self.others.iter().flat_map(|index| self.snapshot(*index)).collect();
        let ends: Vec<ReplicaStatus> = self.others.iter().flat_map(|index| running(self.cluster, *index)).collect();
        // After one election both branches have the same term, and the same writes give them about the same index.
        let elections = *[0, 0, 1, 1, 1, 2].choose(&mut self.random).expect("there are some");
        tracing::info!(late = self.late + 1, elections, "snapshots are taken");
        for _ in 0..elections {
            self.cluster.members().for_each(|index| self.cluster.machines[index].restart());
            sleep(WAIT).await;
        }
        if self.random.random_bool(0.4) {
            self.exchange_a_voter().await?;
        }
        self.write(1).await?;
        // A commit index becomes durable with later entries. The root group gets one every 10 s.
        sleep(WAIT * 2 + PAUSE).await;
        let midway = running(self.cluster, self.late);
        self.write(2).await?;
        snapshots.extend(self.snapshot(self.late));
        // A copy has what was committed before its last entry came.
        let committed_again = |one: &ReplicaStatus| {
            running(self.cluster, self.late)
                .iter()
                .any(|later| (later.group, later.replica) == (one.group, one.replica) && later.applied > one.committed)
        };
        let is_ahead = |one: &ReplicaStatus| {
            ends.iter().all(|old| old.group != one.group || old.persisted.is_some_and(|(last, _)| last < one.committed))
        };
        self.forked = midway.iter().filter(|one| is_ahead(one) && committed_again(one)).map(|one| (one.group, one.replica)).collect();
        self.cluster.members().for_each(|index| self.cluster.machines[index].kill());
        snapshots.iter().for_each(|(drive, copy)| drive.bring_back(copy));
        sleep(PAUSE).await;
        self.others.iter().for_each(|index| self.cluster.machines[*index].restart());
        sleep(WAIT).await;
        if self.random.random() {
            self.write(3).await?;
        }
        self.write(4).await
    }

    /// Gives the branches of one partition different members.
    async fn exchange_a_voter(&mut self) -> Verdict {
        let mut partitions = running(self.cluster, self.late).into_iter().filter(|one| one.group != protocol::ROOT);
        let (Some(members), Some(node)) = (partitions.find_map(|one| one.members), self.cluster.node(self.late)) else { return Ok(()) };
        let leaves = *members.voters.choose(&mut self.random).expect("a group has voters");
        let (enters, groups) = (ReplicaPlace { replica: ReplicaId(members.last.0 + 1), ..leaves }, node.host().client());
        tracing::info!(group = %members.group, ?leaves, "a voter is exchanged");
        let exchange = async move { told(groups.exchange(members.group, enters, leaves.replica, now() + PATIENCE).await).map(drop) };
        self.cluster.machines[self.late].spawn(exchange).await
    }

    /// Returns the replicas that are set aside, once all are replaced.
    async fn boot_late(&mut self, on_full_drives: bool) -> Result<Vec<DivergedReplica>, String> {
        let steps: Vec<&str> = STEPS.into_iter().filter(|_| self.random.random_bool(0.4)).collect();
        let crashes: Vec<_> = steps.into_iter().map(|step| self.crash_at(step)).collect();
        if on_full_drives {
            fill_drives(self.cluster)?;
        }
        self.cluster.machines[self.late].restart();
        // If another machine failed now, the late one could win an election, and its branch would rightly be the one that stays.
        TransientFaults::drawn(self.cluster).confined_to(self.late).during(sleep(WAIT)).await;
        if on_full_drives {
            sleep(FULL_FOR).await;
            // No new replica is made on a full drive.
            free_drives(self.cluster)?;
        }
        let diverged = until(|| self.replaced()).await?;
        drop(crashes);
        self.cluster.cut_power(self.late, &mut self.random);
        self.cluster.machines[self.late].restart();
        sleep(WAIT).await;
        let later = until(|| self.replaced()).await?;
        demand(diverged.iter().all(|one| later.contains(one)), format!("a power cut has left {later:?} of {diverged:?}"))?;
        let status = self.cluster.following_operator().overview(soon()).await;
        let is_told = diverged.is_empty() || (!status.is_well() && status.to_string().contains("has diverged"));
        demand(is_told, format!("the status hides {diverged:?}:\n{status}"))?;
        Ok(later)
    }

    /// The rows of diverged replicas, if exactly those are set aside, and all voters run with the same state.
    async fn replaced(&self) -> Result<Vec<DivergedReplica>, String> {
        let operator = self.cluster.following_operator();
        let (rows, groups) = (told(operator.diverged_replicas(soon()).await)?, told(operator.control().groups(soon()).await)?);
        let (copies, rows): (Vec<_>, Vec<_>) = rows.into_iter().partition(DivergedReplica::is_copy);
        let are_late = copies.iter().all(|copy| Some(copy.place.node) == self.cluster.id(self.late));
        demand(are_late, format!("a metadata copy of an older snapshot counts as ahead: {copies:?}"))?;
        let aside = self.cluster.node(self.late).ok_or("the late node does not run")?.host().diverged_replicas();
        let is_recorded = rows.len() == aside.len() && rows.iter().all(|row| aside.contains(&(row.group, row.place)) && self.stores(row));
        demand(is_recorded, format!("the root group has {rows:?}, and the late node {aside:?}"))?;
        let is_found = self.forked.iter().all(|one| rows.iter().any(|row| (row.group, row.place.replica) == *one));
        demand(is_found, format!("{:?} have diverged, and only {rows:?} are set aside", self.forked))?;
        let all: Vec<ReplicaStatus> = self.cluster.members().flat_map(|index| running(self.cluster, index)).collect();
        for row in groups {
            let states: Vec<_> =
                all.iter().filter(|one| one.group == row.group).map(|one| (one.replica, one.applied, one.state_hash)).collect();
            let is_whole =
                states.len() == row.voters.len() && row.voters.iter().all(|voter| states.iter().any(|one| one.0 == voter.replica));
            let agree = states.iter().all(|one| (one.1, one.2) == (states[0].1, states[0].2));
            demand(is_whole && agree && row.replacing.is_none(), format!("{row:?} has the replicas, indexes and hashes {states:?}"))?;
        }
        Ok(rows)
    }

    async fn do_without_another(&self) -> Verdict {
        let operator = self.cluster.following_operator();
        let status = operator.overview(soon()).await;
        let spare = self.others.iter().find(|index| status.ok_to_stop(self.cluster.id(**index).as_slice()).is_ok());
        tracing::info!(?spare, "another machine stops");
        spare.iter().for_each(|index| self.cluster.machines[**index].kill());
        let client = &self.cluster.client(self.late);
        for key in 0..KEYS {
            let (_, bytes) = until(|| async move { told(client.get(BUCKET, &key.to_string()).await) }).await?;
            demand(bytes == content(4, key).bytes(), format!("key {key} is not as it was written after the restore"))?;
        }
        spare.iter().for_each(|index| self.cluster.machines[**index].restart());
        until(|| self.replaced()).await.map(drop)
    }

    async fn confirm(&mut self, diverged: &[DivergedReplica]) -> Result<u64, String> {
        let _crash = self.random.random::<bool>().then(|| self.crash_at("consensus-replica-left"));
        let (trial, operator) = (&*self, &self.cluster.following_operator());
        let counted = &AtomicU64::new(0);
        let confirm = || async move {
            let inventory = told(operator.inventory(soon()).await)?;
            let review = told(inventory.review_losses().await)?;
            // After an attempt that has confirmed, the next one may find none left.
            counted.fetch_max(review.orphans, Ordering::Relaxed);
            told(operator.confirm_losses(&review, soon()).await)?;
            let copies = Vec::from_iter(told(operator.diverged_replicas(soon()).await)?.into_iter().filter(DivergedReplica::is_copy));
            told(operator.confirm_diverged_replicas(&copies, soon()).await)?;
            told(operator.confirm_diverged_replicas(diverged, soon()).await)
        };
        let faults = TransientFaults::drawn(self.cluster);
        until(|| faults.command(&confirm)).await?;
        let orphans = counted.load(Ordering::Relaxed);
        tracing::info!(orphans, replicas = diverged.len(), "the operator has confirmed");
        until(|| async move {
            let rows = DivergedReplica::all(&*told(operator.control().directory_now(soon()).await)?);
            demand(rows.is_empty() && !diverged.iter().any(|one| trial.stores(one)), format!("files or rows stay: {rows:?}"))?;
            let status = operator.overview(soon()).await;
            demand(status.is_well(), format!("the status is not well after the confirmation:\n{status}")).map(|()| orphans)
        })
        .await
    }

    /// Cuts the power of the next machine that reaches `step`, and starts it again.
    fn crash_at(&mut self, step: &'static str) -> Task<()> {
        let mut armed = side::arm_waypoint(step, self.random.random_range(1..=2));
        let (machines, mut random) = (self.cluster.machines.clone(), self.random.clone());
        task::spawn(async move {
            let reached = armed.reached().await;
            tracing::info!(step, "power fails");
            let there: Option<&Machine> = machines.iter().find(|machine| reached.is_on(machine));
            there.iter().for_each(|machine| machine.cut_power(&mut random));
            drop(reached);
            there.iter().for_each(|machine| machine.restart());
        })
    }

    fn snapshot(&self, index: usize) -> Vec<(SimDrive, SimDrive)> {
        let drives = self.cluster.machines[index].drives().iter().cloned().chain(self.cluster.state_folder(index));
        drives.map(|drive| (drive.clone(), drive.copy("a snapshot"))).collect()
    }

    fn stores(&self, one: &DivergedReplica) -> bool {
        let name = format!("raft/g{}-r{}-", one.group, one.place.replica);
        let mut files = self.cluster.machines[self.late].drives().iter().flat_map(SimDrive::files);
        files.any(|file| file.name.starts_with(&name) && file.name.ends_with(".redb"))
    }

    async fn write(&self, round: u64) -> Verdict {
        let client = &self.cluster.client(self.others[0]);
        for key in 0..KEYS {
            let put = || async move {
                let request = Request::object("PUT", BUCKET, &key.to_string()).source(content(round, key));
                let (headers, _) = told(client.call_whole(&request).await)?;
                let revision = headers.get("x-keepstone-revision").and_then(|value| value.to_str().ok());
                told(revision.unwrap_or_default().parse::<u64>())
            };
            let revision = until(put).await?;
            // A version id is made of it.
            runtime::probe::never_twice("revision of a key", &[key, revision]);
        }
        Ok(())
    }
}

fn running(cluster: &Cluster, index: usize) -> Vec<ReplicaStatus> {
    cluster.node(index).iter().flat_map(|node| node.host().status()).filter(|one| one.trouble.is_none()).collect()
}

fn content(round: u64, key: u64) -> Content {
    Content::repeating(round * KEYS + key, if key.is_multiple_of(2) { 10 } else { 20_000 })
}

/// Repeats `attempt` until it succeeds.
async fn until<T, F: Future<Output = Result<T, String>>>(attempt: impl Fn() -> F) -> Result<T, String> {
    let mut deadline = now() + PATIENCE;
    loop {
        let watch = FaultWatch::begin();
        match attempt().await {
            Err(_) if watch.has_met_faults() => deadline = now() + PATIENCE,
            Err(_) if now() < deadline => {}
            outcome => return outcome,
        }
        sleep(PAUSE).await;
    }
}

fn told<T>(outcome: Result<T, impl Display>) -> Result<T, String> {
    outcome.map_err(|error| error.to_string())
}

fn demand(holds: bool, text: String) -> Verdict {
    if holds { Ok(()) } else { Err(text) }
}

fn soon() -> Instant {
    now() + WAIT
}
