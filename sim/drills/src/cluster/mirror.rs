//! The drill of a mirror: one node with two drives. Several times, a drawn drive fails under writes and deletions, and the operator fails
//! over. Crashes and power cuts interrupt that. Then the drive returns or is replaced.
//!
//! - No acknowledged write or deletion is lost, and nothing waits for a confirmation.
//! - The status names the command. The drive that was left behind serves nothing alone, and the command refuses it.
//! - The mirror comes back by itself, without former replicas.
//! - All that holds on ZFS too, where the drives have another size at each start.

mod automatic;
mod going_back;
mod rising;
mod shared_disk;
pub(crate) mod two_sites;

use super::{BUCKET, PATIENCE, Store, answered, on_own_machine, until};
use crate::{Verdict, demand, done, same};
use jepsen_like::s3::{Client, Content};
use node_health::overview::Overview;
use protocol::Scheme;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use runtime::side::{CopyOnWrite, SimDrive};
use runtime::time::{now, sleep};
use sim::cluster::{Cluster, MirrorRules, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::nemesis::guard::Guard;
use sim::nemesis::replaced::{answer, id_of, say};
use sim::nemesis::transient::{TransientFault, TransientFaults, progress};
use sim::plan::{DRIVE_BYTES, Knobs, Shape};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

const ROUNDS: usize = 3;
/// A failover makes fewer calls of its drive than this for each group.
const OPERATIONS_A_GROUP: u64 = 120;
const PAUSE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum DriveFailure {
    WhileRunning,
    WhileOff,
    Hangs,
    LosesItsLog,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum KeyState {
    Stored(Content),
    /// Its DELETE has failed, or is under way. It must be whole or absent.
    MaybeDeleted(Content),
    Deleted,
}

/// The keys whose PUT was acknowledged.
type AcknowledgedKeys = BTreeMap<String, KeyState>;

struct MirrorTrial<'a> {
    store: &'a mut Store,
    keys: &'a Mutex<AcknowledgedKeys>,
    /// The ordinal of the drive that is missing at each start.
    absent: Option<usize>,
    /// The partitions that splits have added.
    children: usize,
    /// The state folder lies on the disk of the first drive.
    shares_a_disk: bool,
    /// The store was founded at level 9.
    begins_old: bool,
}

/// With `is_automatic`, the node [fails over by itself](automatic).
pub(crate) async fn run(is_automatic: bool, seed: u64, mut random: ChaCha12Rng) -> Verdict {
    on_own_machine("mirror-drill", Outsider::StoreDrill, async move {
        let shape = Shape { zones: 1, nodes_per_zone: 1, drives_per_node: 2, scheme: Scheme::Replicas { n: 2 } };
        let drawn = Knobs::draw_all(seed, &shape);
        let knobs = Knobs { partitions: drawn.partitions.min(2), inline_bytes_max: protocol::limits::INLINE_BYTES_MAX, ..drawn };
        let knobs = Knobs { copy_on_write: seed.is_multiple_of(5).then_some(CopyOnWrite::Zfs), ..knobs };
        let cluster = Cluster::start_at(Site::Drill, seed, &shape, &knobs);
        move_sizes(&cluster);
        cluster.give_state_folder(0);
        let rules = MirrorRules { auto_failover: is_automatic, single_copy_writes: is_automatic && seed % 4 == 3 };
        cluster.set_mirror_rules(0, rules);
        let begins_old = is_automatic && seed % 4 == 2;
        if begins_old {
            cluster.play_held_release(0);
        }
        let (keys, client) = (Mutex::default(), cluster.client(0).with_timeout(PAUSE * 2));
        let writing = write(client, &keys, ChaCha12Rng::seed_from_u64(random.random()));
        let mut store = Store { cluster, random };
        let mut trial = MirrorTrial { store: &mut store, keys: &keys, absent: None, children: 0, shares_a_disk: false, begins_old };
        let verdict = runtime::select! {
            verdict = trial.go_through(rules) => verdict,
            never = writing => match never {},
        };
        store.end("mirror", verdict).await
    })
    .await
}

/// On ZFS, neighbours in the pool take or give up space. The size falls at every second start, and is larger than ever at the others.
fn move_sizes(cluster: &Cluster) {
    let starts = cluster.starts(0);
    let free_bytes = if starts % 2 == 1 { 512 << 20 } else { (0..starts.min(40)).fold(1 << 30, |bytes: u64, _| bytes + bytes / 10) };
    for drive in cluster.machines[0].drives().iter().filter(|drive| drive.copy_on_write().is_some()) {
        drive.set_free(Some(free_bytes));
    }
}

/// Each key is written once and deleted at most once, so a late request undoes nothing.
async fn write(client: Client, keys: &Mutex<AcknowledgedKeys>, mut random: ChaCha12Rng) -> Infallible {
    let mut number = 0u64;
    loop {
        sleep(Duration::from_millis(random.random_range(0..600))).await;
        number += 1;
        let (key, earlier) = (number.to_string(), random.random_range(0..number).to_string());
        let content = Content::repeating(number, if random.random_bool(0.7) { 100 } else { 20_000 });
        if client.put(BUCKET, &key, content).await.is_ok() {
            lock(keys).insert(key, KeyState::Stored(content));
        }
        if random.random_bool(0.3) {
            delete(&client, keys, earlier).await;
        }
    }
}

async fn delete(client: &Client, keys: &Mutex<AcknowledgedKeys>, key: String) {
    let Some(KeyState::Stored(content)) = lock(keys).get(&key).copied() else { return };
    lock(keys).insert(key.clone(), KeyState::MaybeDeleted(content));
    if client.delete(BUCKET, &key).await.is_ok() {
        lock(keys).insert(key, KeyState::Deleted);
    }
}

impl MirrorTrial<'_> {
    async fn go_through(&mut self, rules: MirrorRules) -> Verdict {
        create_buckets(self.store.client(), vec![BUCKET.to_owned()], now() + PATIENCE).await?;
        self.until_mirrored().await?;
        if self.begins_old {
            self.rise_while_paused().await.map_err(|text| format!("the rise of a paused mirror: {text}"))?;
        }
        if rules.auto_failover && self.store.random.random_bool(0.4) {
            self.store.await_level().await?;
            self.split().await?;
            self.children += 1;
            self.until_mirrored().await?;
        }
        let shares_a_disk = rules.auto_failover && self.store.random.random_bool(0.3);
        if rules.auto_failover && !rules.single_copy_writes {
            self.undo_deletions().await.map_err(|text| format!("undone deletions: {text}"))?;
        }
        if shares_a_disk {
            return self.share_a_disk(rules.single_copy_writes).await;
        }
        for _ in 0..ROUNDS {
            use DriveFailure::*;
            let failure = *[WhileRunning, WhileRunning, WhileOff, Hangs, LosesItsLog].choose(&mut self.store.random).expect("some");
            let verdict = match rules.auto_failover {
                true => self.survive_alone(failure, rules.single_copy_writes).await,
                false => self.survive(failure).await,
            };
            verdict.map_err(|text| format!("{failure:?}: {text}"))?;
        }
        self.read_all().await?;
        if rules.auto_failover && self.store.random.random_bool(0.6) {
            let step = *automatic::SPLIT_STEPS.choose(&mut self.store.random).expect("some");
            self.fail_in_a_split(step).await.map_err(|text| format!("at {step}: {text}"))?;
        } else if rules.auto_failover && !rules.single_copy_writes {
            self.meet_a_snapshot().await.map_err(|text| format!("a snapshot: {text}"))?;
        } else {
            self.set_both_back().await.map_err(|text| format!("both drives set back: {text}"))?;
            self.meet_a_given_up_drive().await.map_err(|text| format!("a drive that was given up: {text}"))?;
        }
        Ok(())
    }

    async fn survive(&mut self, failure: DriveFailure) -> Verdict {
        self.pause().await;
        let mut victim = self.store.random.random_range(0..2);
        tracing::info!(?failure, victim, "a drive fails");
        self.strike(victim, failure).await?;
        let mut has_failed_over = false;
        if failure == DriveFailure::Hangs {
            let at_once = self.store.cluster.operator().fail_over(false, progress).await;
            demand(!at_once.as_ref().is_ok_and(Vec::is_empty), || "the command finds nothing to do while a drive hangs".to_owned())?;
            has_failed_over = at_once.is_ok();
        }
        if !has_failed_over {
            let advises = |status: &Overview| status.to_string().contains("by `keepstone recover --apply`");
            self.until_status("the status does not advise the command", advises).await?;
        }
        let mut has_left = failure != DriveFailure::LosesItsLog;
        while self.store.random.random_bool(0.6) {
            self.interrupt_failover(1 - victim).await;
            // It may still go on, if nothing has gone on without it.
            if has_left && self.store.random.random_bool(0.3) && self.fail_over_alone(victim).await.is_ok() {
                victim = 1 - victim;
            }
            has_left &= self.store.random.random_bool(0.8);
            self.absent = has_left.then_some(victim);
            self.crash().await;
        }
        self.fail_over().await?;
        self.pause().await;
        self.read_all().await?;
        if has_left {
            if self.store.random.random() {
                let refusal = self.fail_over_alone(victim).await;
                demand(refusal.as_ref().is_err_and(|why| why.contains("left behind")), || format!("the old drive alone: {refusal:?}"))?;
                demand(self.store.client().head_bucket(BUCKET).await.is_err(), || "the old drive serves alone".to_owned())?;
                self.absent = Some(victim);
                self.crash().await;
            }
            if self.store.cluster.next_stream("lost state folder").random_ratio(1, 4) {
                // Only the survivor's own files are left to keep the old drive from serving.
                self.store.cluster.machines[0].kill();
                self.store.cluster.give_state_folder(0);
                self.absent = None;
                self.crash().await;
            } else {
                self.mend(victim, failure == DriveFailure::Hangs).await?;
            }
        }
        self.until_mirrored().await
    }

    async fn strike(&mut self, victim: usize, failure: DriveFailure) -> Verdict {
        let drive = self.drive(victim);
        self.absent = (failure != DriveFailure::LosesItsLog).then_some(victim);
        match failure {
            DriveFailure::WhileRunning => drive.set_gone(Some("it failed")),
            DriveFailure::WhileOff => self.crash().await,
            DriveFailure::Hangs => drive.set_stuck(true),
            DriveFailure::LosesItsLog => {
                self.store.cluster.machines[0].kill();
                done("wiping", Guard::Replicas.remove(&drive))?;
                self.crash().await;
            }
        }
        Ok(())
    }

    /// Cuts the power at a drawn call of the surviving drive.
    async fn interrupt_failover(&mut self, survivor: usize) {
        let (drive, operator) = (self.drive(survivor), self.store.cluster.operator());
        let operations = self.store.random.random_range(0..OPERATIONS_A_GROUP * self.groups() as u64);
        drive.cut_power_after(operations, &mut self.store.random);
        runtime::select! {
            () = drive.power_lost() => tracing::info!(operations, "the failover is interrupted"),
            _ = operator.fail_over(false, progress) => {}
        }
        self.store.cluster.cut_power(0, &mut self.store.random);
    }

    /// Starts the node with only this drive, and runs the command once.
    async fn fail_over_alone(&mut self, ordinal: usize) -> Result<(), String> {
        self.absent = Some(1 - ordinal);
        self.crash().await;
        self.run_failover().await
    }

    async fn run_failover(&self) -> Result<(), String> {
        let operator = self.store.cluster.operator();
        let deadline = now() + PATIENCE;
        loop {
            match self.faults().command(|| operator.fail_over(false, progress)).await.map_err(|error| error.to_string()) {
                // After a transient fault, the node first waits for its hung drive. An operator would run the command once it has started.
                Err(why) if why.contains("no node answers") && now() < deadline => sleep(PAUSE).await,
                outcome => return outcome.map(drop),
            }
        }
    }

    /// On a shared disk, a restart changes what the node may do: it no longer knows that the store has not gone on from the other disk.
    fn faults(&self) -> TransientFaults {
        self.store.faults().without(if self.shares_a_disk { &TransientFault::RESTARTS } else { &[] })
    }

    async fn fail_over(&mut self) -> Verdict {
        done("the failover", self.run_failover().await)?;
        let operator = self.store.cluster.operator();
        same("permissions wait", done("asking", operator.unconfirmed_permissions(now() + PATIENCE).await)?.is_some(), false)?;
        self.until_status("the failover is not confirmed", |status| !status.to_string().contains("run `keepstone recover --finish`")).await
    }

    /// The drive returns, or gets a new disk.
    async fn mend(&mut self, victim: usize, may_hang: bool) -> Verdict {
        if self.store.random.random() {
            self.absent = None;
            self.crash().await;
        } else {
            if may_hang {
                self.crash().await;
            }
            self.replace(victim).await?;
        }
        if self.store.random.random() {
            self.pause().await;
            self.crash().await;
        }
        Ok(())
    }

    /// Gives the drive a new disk, while the node runs.
    async fn replace(&mut self, victim: usize) -> Verdict {
        let drive = self.drive(victim);
        let former = id_of(&drive);
        drive.bring_back(&SimDrive::new(drive.label(), DRIVE_BYTES));
        drive.set_gone(None);
        self.absent = None;
        done("the request", say(&self.store.cluster.machines[0], &drive, former))?;
        until(|| Ok(answer(&drive).map(|answer| format!("the new drive is not taken: {answer}")))).await
    }

    /// Kills the node or cuts its power, and starts it without the absent drive.
    async fn crash(&mut self) {
        if self.store.random.random() {
            self.store.cluster.cut_power(0, &mut self.store.random);
        } else {
            self.store.cluster.machines[0].kill();
        }
        for ordinal in 0..2 {
            self.drive(ordinal).set_stuck(false);
            self.drive(ordinal).set_gone((self.absent == Some(ordinal)).then_some("it failed"));
        }
        move_sizes(&self.store.cluster);
        self.store.cluster.machines[0].restart();
        sleep(PAUSE).await;
        let _ = until(|| Ok(self.store.cluster.node(0).is_none().then(String::new))).await;
    }

    async fn until_mirrored(&mut self) -> Verdict {
        // The next incident comes while the mirror is not whole yet.
        self.faults().during(sleep(PAUSE * 2)).await;
        self.until_status("the status is not well", Overview::is_well).await?;
        sim::judge::served_records_are_whole(&self.store.cluster).await?;
        let groups = done("listing groups", self.store.cluster.operator().control().groups(now() + PATIENCE).await)?;
        demand(groups.iter().all(|group| group.voters.len() == 2), || format!("the status is well with {groups:?}"))?;
        until(|| {
            let stored = |ordinal| done("listing replicas", consensus::inspect::stored_replicas(self.drive(ordinal).inspect().as_ref()));
            let all = [stored(0)?, stored(1)?];
            Ok(all.iter().any(|replicas| replicas.len() != self.groups()).then(|| format!("the drives hold the replicas {all:?}")))
        })
        .await
    }

    async fn until_status(&self, what: &str, holds: impl Fn(&Overview) -> bool) -> Verdict {
        let (operator, end) = (self.store.cluster.operator(), now() + PATIENCE * 2);
        loop {
            let status = operator.overview(now() + PAUSE * 2).await;
            if holds(&status) {
                return Ok(());
            }
            demand(now() < end, || format!("{what}:\n{status}"))?;
            sleep(PAUSE).await;
        }
    }

    async fn read_all(&mut self) -> Verdict {
        let client = self.store.client();
        self.read_all_by(&client).await
    }

    async fn read_all_by(&self, client: &Client) -> Verdict {
        let keys = lock(self.keys).clone();
        for (key, state) in keys {
            let found = match answered(|| client.get(BUCKET, &key)).await {
                Ok((_, bytes)) => Some(bytes),
                Err(error) if error.code() == Some("NoSuchKey") => None,
                Err(error) => return Err(format!("key {key} is not served: {error}")),
            };
            let is_right = match (found, state) {
                (Some(bytes), KeyState::Stored(content) | KeyState::MaybeDeleted(content)) => bytes == content.bytes(),
                (Some(_), KeyState::Deleted) => false,
                // Its DELETE may have begun since `keys` was copied.
                (None, _) => !matches!(lock(self.keys)[&key], KeyState::Stored(_)),
            };
            demand(is_right, || format!("key {key} is not {state:?}"))?;
        }
        Ok(())
    }

    /// Stores a new object that is too large to be inline.
    async fn put_large(&mut self, client: &Client) -> Verdict {
        self.put_new(client, 20_000).await.map(drop)
    }

    /// Splits the first partition, once it has enough keys.
    async fn split(&mut self) -> Verdict {
        for _ in 0..40 {
            self.put_small().await?;
        }
        let (operator, parent) = (self.store.cluster.operator(), self.store.cluster.bootstrap.partitions.without_children()[0]);
        done("the split", operator.split_partition(parent, |_| {}, now() + PATIENCE).await).map(drop)
    }

    async fn put_small(&mut self) -> Verdict {
        let client = self.store.client();
        self.put_new(&client, 100).await.map(drop)
    }

    /// Returns the key.
    async fn put_new(&mut self, client: &Client, bytes: u64) -> Result<String, String> {
        let number: u64 = self.store.random.random();
        let (key, content) = (format!("new-{number}"), Content::repeating(number, bytes));
        super::served(&key, || client.put(BUCKET, &key, content)).await?;
        lock(self.keys).insert(key.clone(), KeyState::Stored(content));
        Ok(key)
    }

    async fn pause(&mut self) {
        sleep(Duration::from_millis(self.store.random.random_range(0..8_000))).await;
    }

    fn drive(&self, ordinal: usize) -> SimDrive {
        self.store.cluster.machines[0].drives()[ordinal].clone()
    }

    fn groups(&self) -> usize {
        self.store.cluster.bootstrap.partitions.len() + self.children + 1
    }
}

fn lock(keys: &Mutex<AcknowledgedKeys>) -> MutexGuard<'_, AcknowledgedKeys> {
    keys.lock().expect("nothing panics under this lock")
}
