//! The drill of the metadata copy and of adoption, on a mirror, on three machines with one drive each, or with three each.
//!
//! - A copy appears by itself. One that is unchanged is kept, and one that has rotted is replaced.
//! - A drive keeps an intact copy whenever its power fails. Successive seeds try each of its operations.
//! - A machine that has only its drives left comes back, by an invitation or by the secrets, also if its power fails meanwhile.
//! - After re-encoding and the loss of all metadata, each object that was unchanged since the copy reads back.
//! - With the default delay of collection, so does each object that was deleted since.
//! - No copy is written or deleted until that restore is confirmed. Copies give way to the operator, and to objects only if that
//!   ends a shortage. The status then warns, also after a restart.
//! - A copy that is ahead of the store is reported, and stays with its shards until a restore or a confirmation.

pub(crate) mod newer;
mod rollback;

use super::backup::{repeated, soon, wipe};
use super::{BUCKET, PATIENCE, Store, on_own_machine, until, until_done, until_within};
use crate::{Verdict, demand, done, same};
use jepsen_like::s3::Content;
use node_backup::{Backup, COPY_FOLDER};
use node_local::facts::DriveCopy;
use node_operator::operator::ClassRequest;
use node_recovery::restore::RestoreRequest;
use node_server::start::adoption::Adoption;
use protocol::limits::{is_short, room_for_large_shards};
use protocol::{GroupId, NodeId, Scheme};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::disk::Space;
use runtime::side::{Habits, Machine, SimDrive};
use runtime::time::{now, sleep};
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::nemesis::transient::TransientFault::{Blackout, Interruption};
use sim::nemesis::transient::progress;
use sim::plan::{Knobs, Shape};
use std::collections::BTreeMap;
use std::time::Duration;

/// Machines, the drives of each, the first scheme, and the second.
const STORES: [(usize, usize, Scheme, Scheme); 3] = [
    (1, 2, Scheme::Replicas { n: 1 }, Scheme::Replicas { n: 2 }),
    (3, 1, Scheme::ReedSolomon { k: 2, m: 1 }, Scheme::Replicas { n: 3 }),
    (3, 3, Scheme::ReedSolomon { k: 4, m: 2 }, Scheme::ReedSolomon { k: 3, m: 3 }),
];
/// In one run, spread evenly over the operations of a renewal.
const POWER_CUTS: u64 = 8;
const LOW_FREE_BYTES: u64 = 64 << 10;
const SMALL_DRIVE_BYTES: u64 = 32 << 20;
const PAUSE: Duration = Duration::from_secs(5);
/// The root leader's longest pause between two rounds. It follows a round that found no room for a copy.
const ROUND_PAUSE_MAX: Duration = Duration::from_hours(1);

struct CopyTrial {
    store: Store,
    objects: BTreeMap<String, Content>,
}

pub(crate) async fn run(seed: u64, random: ChaCha12Rng) -> Verdict {
    on_own_machine("copy-drill", Outsider::StoreDrill, async move {
        let ((zones, drives_per_node, scheme, next), turn) = (STORES[seed as usize % STORES.len()], seed / STORES.len() as u64);
        let shape = Shape { zones, nodes_per_zone: 1, drives_per_node, scheme };
        let knobs = Knobs { partitions: 2, drives: Habits::default(), collect_after_ms: 500, ..Knobs::usual(&shape) };
        let has_default_delay = seed % 7 == 6;
        let first_knobs = Knobs { collect_after_ms: if has_default_delay { 60_000 } else { 500 }, ..knobs.clone() };
        let store = Store { cluster: Cluster::start_at(Site::Drill, seed, &shape, &first_knobs), random };
        let mut trial = CopyTrial { store, objects: BTreeMap::new() };
        let verdict = if has_default_delay { trial.restore_deleted_objects().await } else { trial.go_through(next, turn).await };
        trial.store.end((zones, drives_per_node), verdict).await?;

        // A new store, so that only elections keep the volume ids of its branches apart.
        let knobs = Knobs { scrub_within_ms: 20_000, audit_after_ms: 50_000, ..knobs };
        trial.store.cluster = Cluster::start_at(Site::Peer, trial.store.random.random(), &shape, &knobs);
        trial.objects.clear();
        let verdict = trial.go_back_twice().await;
        trial.store.end((zones, drives_per_node, "set back"), verdict).await
    })
    .await
}

impl CopyTrial {
    async fn go_through(&mut self, next: Scheme, turn: u64) -> Verdict {
        create_buckets(self.store.client(), vec![BUCKET.to_owned()], soon()).await?;
        for _ in 0..12 {
            self.add_object().await?;
        }
        repeated("the first copy", || self.status_shows(self.drives().len().min(3))).await?;
        self.keep_unchanged_and_replace_rotten().await?;
        self.cut_power_while_copying(turn).await?;
        self.adopt_one_machine().await?;
        self.keep_small_copies().await?;
        self.grow_the_copy().await?;
        self.outdate_the_copy(next, turn).await?;
        self.lose_all_and_restore().await?;
        self.give_way().await
    }

    /// The copy cannot be renewed for far longer than garbage otherwise waits, and the root group gets a new leader meanwhile.
    /// The drives are short of space, but have far more room than the deleted objects take.
    async fn restore_deleted_objects(&mut self) -> Verdict {
        create_buckets(self.store.client(), vec![BUCKET.to_owned()], soon()).await?;
        for _ in 0..12 {
            self.add_object().await?;
        }
        self.renew().await?;
        self.drives().iter().for_each(|drive| drive.set_refuses_writes(&[COPY_FOLDER]));
        self.drives().iter().for_each(make_short);
        let client = self.store.client();
        for key in self.objects.keys() {
            repeated("a deletion", || client.delete(BUCKET, key)).await?;
        }
        sleep(30 * PAUSE).await;
        self.cut_all_power();
        self.store.cluster.machines.iter().for_each(Machine::restart);
        sleep(30 * PAUSE).await;
        self.lose_all_and_restore().await?;
        self.free_large_garbage().await
    }

    /// The drives are not full, but the garbage that the copy holds is a third of their room.
    async fn free_large_garbage(&mut self) -> Verdict {
        let before = self.store.blobs();
        let keys = Vec::from_iter((0..60).map(|number| format!("garbage-{number}")));
        for key in &keys {
            self.store.put(key, 70_000).await?;
        }
        let garbage = &self.store.blobs() - &before;
        self.renew().await?;
        for drive in self.drives() {
            drive.set_refuses_writes(&[COPY_FOLDER]);
            let total = total_bytes(&drive);
            drive.set_free((0..total).step_by(1 << 20).find(|free| room_for_large_shards(*free, total) >= 12 << 20));
        }
        let client = self.store.client();
        for key in &keys {
            repeated("a deletion", || client.delete(BUCKET, key)).await?;
        }
        until_within(2 * PATIENCE, || Ok(self.store.blobs().intersection(&garbage).next().map(|blob| format!("{blob} is still held"))))
            .await
    }

    async fn keep_unchanged_and_replace_rotten(&mut self) -> Verdict {
        let (first, before) = (self.renew().await?, self.files());
        sleep(PAUSE).await;
        demand(self.renew().await?.current_ms > first.current_ms, || "an unchanged copy grows old".to_owned())?;
        same("the files of an unchanged copy", self.files(), before)?;
        self.rot(&first)?;
        self.renew().await?;
        intact_since_ms(&self.drive_of(&first)).await.map(drop)
    }

    async fn cut_power_while_copying(&mut self, turn: u64) -> Verdict {
        let victim = self.drive_of(&self.renew().await?);
        self.add_object().await?;
        let before = victim.operations();
        self.renew().await?;
        let stride = (victim.operations() - before).div_ceil(POWER_CUTS);
        for operation in (0..POWER_CUTS).map(|cut| cut * stride + turn % stride) {
            let victim = self.drive_of(&self.renew().await?);
            let since_ms = intact_since_ms(&victim).await?;
            self.add_object().await?;
            victim.cut_power_after(operation, &mut self.store.random);
            let operator = self.store.cluster.operator();
            runtime::select! {
                () = victim.power_lost() => {}
                _ = operator.copy_metadata(|_| ()) => victim.disarm(),
            }
            self.cut_all_power();
            let left_ms = done(&format!("a cut at operation {operation}"), intact_since_ms(&victim).await)?;
            demand(left_ms >= since_ms, || format!("after a cut at operation {operation}, the copy is an older one"))?;
            self.store.cluster.machines.iter().for_each(Machine::restart);
            repeated("the start", || self.status_shows(self.drives().len().min(3))).await?;
        }
        Ok(())
    }

    async fn adopt_one_machine(&mut self) -> Verdict {
        let (cluster, random) = (&self.store.cluster, &mut self.store.random);
        let (index, operator) = (random.random_range(0..cluster.machines.len()), cluster.operator());
        let (machine, node, mut token) = (&cluster.machines[index], NodeId(index as u64 + 1), None);
        let copies = Vec::from_iter(machine.drives().iter().map(|drive| drive.copy(&format!("copy of {}", drive.label())).mount()));
        let (mut twin, twin_state) = (Adoption::read(&copies).await?, SimDrive::new("state of the twin", 1 << 30).mount());
        refused(twin.check_store_secret(&runtime::rpc::Secret([7; 32].into())), "fingerprint")?;
        refused(twin.ask_peers(Site::Drill.secrets(), Default::default()).await, "still answers")?;
        if twin.is_alone() {
            refused(Adoption::read(&copies[..1]).await?.check_mirror(), "--unchecked")?;
        } else {
            let own = repeated("an invitation", || operator.invite_to_adopt(node, 10 * PATIENCE, soon())).await?;
            let other = repeated("an invitation", || operator.invite_to_adopt(NodeId(node.0 % 3 + 1), PATIENCE, soon())).await?;
            let plain = repeated("an invitation", || operator.invite(None, 1, PATIENCE, soon())).await?;
            refused(twin.fetch_welcome(&own, &twin_state, soon()).await, "still answers")?;
            refused(twin.fetch_welcome(&other, &twin_state, soon()).await, "is not for")?;
            refused(twin.fetch_welcome(&plain, &twin_state, soon()).await, "is not for")?;
            token = Some(own);
        }
        cluster.cut_power(index, random);
        cluster.lose_system_disk(index);
        cluster.adopt(index, token.clone());
        machine.restart();
        sleep(Duration::from_millis(1 << random.random_range(0..13))).await;
        cluster.cut_power(index, random);
        machine.restart();
        self.await_adoptions().await?;
        if let Some(token) = token {
            refused(twin.fetch_welcome(&token, &twin_state, now() + PATIENCE).await, "is used up")?;
        }
        self.read_all().await
    }

    /// Takes the last copy. All blobs then move, and a partition splits before or after it.
    async fn outdate_the_copy(&mut self, next: Scheme, turn: u64) -> Verdict {
        let operator = self.store.cluster.operator();
        let split = || operator.split_partition(GroupId(1), |_| (), soon());
        if turn % 3 == 1 {
            repeated("a split", split).await?;
        }
        self.add_object().await?;
        let last = self.renew().await?;
        self.drives().iter().for_each(|drive| drive.set_refuses_writes(&[COPY_FOLDER]));
        self.rot(&last)?;
        if turn % 3 == 2 {
            repeated("a split", split).await?;
        }
        let (former, request) = (self.store.blobs(), ClassRequest { scheme: Some(next), best_effort: true, ..ClassRequest::default() });
        self.store.insist("a new scheme", || operator.set_class(&request, false, soon())).await?;
        let referenced = self.objects.values().filter(|content| content.bytes().len() > protocol::limits::INLINE_BYTES_MAX).count();
        demand(referenced > 0 && former.len() >= referenced, || "no object has a blob".to_owned())?;
        until_done(|| Ok(self.store.blobs().intersection(&former).map(|blob| format!("{blob} was not re-encoded and deleted")).collect()))
            .await?;
        self.store.put("later", 20_000).await.map(drop)
    }

    async fn lose_all_and_restore(&mut self) -> Verdict {
        let cluster = &self.store.cluster;
        wipe(&cluster.machines, None).await?;
        self.drives().iter().for_each(|drive| drive.set_refuses_writes(&[]));
        for (index, machine) in cluster.machines.iter().enumerate() {
            machine.kill();
            cluster.lose_system_disk(index);
            cluster.adopt(index, None);
            machine.restart();
        }
        self.store.faults().during(sleep(PAUSE)).await;
        self.await_adoptions().await?;
        let before = self.files();
        self.run_full().await;
        self.run_low().await;
        let faults = self.store.faults().with(&[Blackout, Interruption]);
        repeated("the restore", || faults.command(|| self.restore())).await?;
        self.read_all().await?;

        let operator = self.store.cluster.following_operator();
        refused(self.store.command(|| operator.copy_metadata(|_| ())).await.map_err(|error| error.to_string()), "confirm")?;
        self.run_full().await;
        self.run_low().await;
        same("the copies before the confirmation", self.files(), before)?;
        self.store.insist("the confirmation", || super::backup::confirm(&operator)).await?;
        repeated("the status", || async {
            let status = operator.overview(now() + PAUSE).await;
            demand(status.is_well(), || status.to_string())
        })
        .await?;
        self.read_all().await
    }

    async fn give_way(&mut self) -> Verdict {
        let operator = self.store.cluster.following_operator();
        self.renew().await?;
        self.run_low().await;
        // A round that falls into that time puts the next look at the folder off.
        self.run_low().await;
        same("the copies on drives that ran low", self.files(), Vec::new())?;
        self.drives().iter().for_each(|drive| drive.set_refuses_writes(&[COPY_FOLDER]));
        self.cut_all_power();
        self.store.cluster.machines.iter().for_each(Machine::restart);
        repeated("the warning after a restart", || async {
            let status = operator.overview(now() + PAUSE).await.to_string();
            demand(status.contains("no longer have a copy of the metadata"), || status.clone())
        })
        .await?;
        self.drives().iter().for_each(|drive| drive.set_refuses_writes(&[]));
        self.renew().await?;
        done("turning copies off", operator.set_metadata_copy(false).await)?;
        // The command would now run a round itself. Here the leader's next one must delete them, as on a drive that was away.
        let left = || Ok(self.files().pop().map(|file| format!("copies are off, and there is {file}")));
        until_within(ROUND_PAUSE_MAX + PATIENCE, left).await
    }

    async fn keep_small_copies(&mut self) -> Verdict {
        self.renew().await?;
        self.run_full().await;
        let copies = self.drives().iter().filter(|drive| !files_on(drive).is_empty()).count();
        demand(copies >= self.drives().len().min(3), || format!("only {copies} small copies are left on drives that were full"))
    }

    /// Makes the copy large enough to give way.
    async fn grow_the_copy(&mut self) -> Verdict {
        for number in 0..140 {
            self.store.put(&format!("inline-{number}"), protocol::limits::INLINE_BYTES_MAX).await?;
        }
        self.renew().await.map(drop)
    }

    async fn restore(&self) -> Verdict {
        let operator = self.store.cluster.following_operator();
        let copy = operator.metadata_copy(progress).await.ok_or("no copy is found")?;
        done(
            "restoring",
            operator.restore(RestoreRequest { backup: Some(&copy), apply: true, ..RestoreRequest::default() }, progress).await,
        )
        .map(drop)
    }

    /// For a while, other files fill all drives, so that deleting a copy would not help.
    async fn run_full(&self) {
        self.drives().iter().for_each(|drive| drive.set_free(Some(LOW_FREE_BYTES)));
        sleep(8 * PAUSE).await;
        self.drives().iter().for_each(|drive| drive.set_free(None));
    }

    /// For a while, the drives look so small and so nearly sufficient that a copy of a MiB decides whether they are short.
    async fn run_low(&self) {
        let free = (0..SMALL_DRIVE_BYTES).step_by(64 << 10).take_while(|free| is_short(*free, SMALL_DRIVE_BYTES)).last();
        self.drives().iter().for_each(|drive| drive.set_shown_space(free.map(|free| Space { total: SMALL_DRIVE_BYTES, free })));
        sleep(14 * PAUSE).await;
        self.drives().iter().for_each(|drive| drive.set_shown_space(None));
    }

    /// Returns the first of the copies.
    async fn renew(&self) -> Result<DriveCopy, String> {
        let operator = self.store.cluster.following_operator();
        repeated("a copy", || async {
            let copies = operator.copy_metadata(|_| ()).await.map_err(|error| error.to_string())?;
            same("the number of copies", copies.len(), self.drives().len().min(3)).map(|()| copies[0].clone())
        })
        .await
    }

    /// Also that each machine has one.
    async fn status_shows(&self, copies: usize) -> Verdict {
        let status = self.store.cluster.operator().overview(now() + PAUSE).await;
        let is_spread = self.store.cluster.machines.iter().all(|machine| machine.drives().iter().any(|drive| !files_on(drive).is_empty()));
        demand(is_spread && status.is_well() && status.to_string().contains(&format!(", on {copies} drives")), || status.to_string())
    }

    async fn await_adoptions(&self) -> Verdict {
        let cluster = &self.store.cluster;
        let waiting = || (0..cluster.machines.len()).find(|index| cluster.id(*index).is_none() || cluster.node(*index).is_none());
        until(|| Ok(waiting().map(|index| format!("machine {index} is no node: {:?}", cluster.join_failure(index))))).await
    }

    async fn add_object(&mut self) -> Verdict {
        let (key, bytes) = (self.objects.len().to_string(), [20_000, 10, 70_000][self.objects.len() % 3]);
        let content = self.store.put(&key, bytes).await?;
        self.objects.insert(key, content);
        Ok(())
    }

    async fn read_all(&mut self) -> Verdict {
        for (key, content) in &self.objects {
            self.store.reads_as(key, *content).await?;
        }
        Ok(())
    }

    fn rot(&mut self, copy: &DriveCopy) -> Verdict {
        let drive = self.drive_of(copy);
        let (files, random) = (files_on(&drive), &mut self.store.random);
        done("rot", drive.rot(&files[random.random_range(0..files.len())], 50, 8, random))
    }

    fn cut_all_power(&mut self) {
        (0..self.store.cluster.machines.len()).for_each(|index| self.store.cluster.cut_power(index, &mut self.store.random));
    }

    fn drives(&self) -> Vec<SimDrive> {
        self.store.cluster.machines.iter().flat_map(Machine::drives).cloned().collect()
    }

    fn drive_of(&self, copy: &DriveCopy) -> SimDrive {
        let mut founded = self.store.cluster.bootstrap.map.nodes.iter().flat_map(|node| &node.drives);
        self.drives().swap_remove(founded.position(|drive| drive.id.0 == copy.drive).expect("no drive is added"))
    }

    fn files(&self) -> Vec<String> {
        self.drives().iter().flat_map(files_on).collect()
    }
}

/// Leaves the drive the most free space, in MiB, with which it is short.
fn make_short(drive: &SimDrive) {
    let total = total_bytes(drive);
    drive.set_free((0..total).step_by(1 << 20).take_while(|free| is_short(*free, total)).last());
}

fn total_bytes(drive: &SimDrive) -> u64 {
    drive.inspect().space().expect("the drive works").total
}

fn files_on(drive: &SimDrive) -> Vec<String> {
    drive.files().into_iter().map(|file| file.name).filter(|name| name.starts_with(COPY_FOLDER)).collect()
}

/// The start of the drive's newest copy. Fails if it has none, or a damaged one.
async fn intact_since_ms(drive: &SimDrive) -> Result<u64, String> {
    let (stores, mut lines) = ([node_backup::Store::of_drive(drive.copy("an image").mount())], String::new());
    let copy = Backup::newest_copy(&stores, &Site::Drill.secrets().store.0, &mut |line| lines.push_str(line)).await;
    let intact = copy.filter(|_| !lines.contains("WARNING"));
    intact.map(|copy| copy.manifest().started_ms).ok_or_else(|| format!("{} has no intact copy: {lines}", drive.label()))
}

fn refused<T>(outcome: Result<T, String>, words: &str) -> Verdict {
    let error = outcome.err();
    demand(error.as_ref().is_some_and(|why| why.contains(words)), || format!("expected a refusal with {words:?}, and got {error:?}"))
}
