//! The drill of backup and restore. A small store is backed up under overwrites, a drain, re-encoding and faults. Then all of it is
//! replaced, and the collector gets its time. Twice, one group or all lose their replicas, and are restored from that backup.
//!
//! - The backup survives a power cut of its drive. All that it has reads back, and intact partitions lose nothing.
//! - No version id repeats. The simulator itself watches the ids of writers and blobs.
//! - No backup is taken before the restore is confirmed. After that and the release, all space returns.
//! - Even seeds add one of the [`endings`].

mod endings;

use super::shards::Shard;
use super::{BUCKET, DATA, PARITY, PATIENCE, Store, on_own_machine, served, until_done};
use crate::{Verdict, demand, done, same, small_limits};
use jepsen_like::s3::{Content, Request};
use node_backup::{Backup, BackupRequest};
use node_operator::operator::{ClassRequest, Hardware, Operator};
use node_recovery::restore::RestoreRequest;
use protocol::{GroupId, ROOT, Scheme};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::disk;
use runtime::side::{Habits, Machine, SimDrive, shrink_limits};
use runtime::time::{Instant, now, sleep};
use sim::cluster::{Cluster, Outsider, Site};
use sim::drill::Drill;
use sim::first_buckets::create_buckets;
use sim::nemesis::transient::{FaultWatch, TransientFault, progress};
use sim::plan::{Knobs, Shape};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

const VERSIONED: &str = "versioned";
const KEYS: usize = 6;
const REQUEST: BackupRequest = BackupRequest { hold: Duration::from_hours(24), keep: Some(1) };
/// Long enough for the collector and the audit to delete whatever they may.
const UPKEEP: Duration = Duration::from_secs(25);

struct BackupTrial {
    store: Store,
    /// By key: its last content, and those of which the backup has one.
    latest: BTreeMap<String, Content>,
    saved: BTreeMap<String, Vec<Content>>,
    /// Every version that was ever acknowledged, by key and id. With its content if the backup must have it.
    versions: BTreeMap<(String, String), Option<Content>>,
}

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    on_own_machine("backup-drill", Outsider::StoreDrill, async move {
        let shape = Shape { zones: 3, nodes_per_zone: 1, drives_per_node: 3, scheme: Scheme::ReedSolomon { k: DATA, m: PARITY } };
        let knobs = Knobs {
            partitions: 2,
            drives: Habits::default(),
            rebuild_after_ms: 10_000,
            scrub_within_ms: 8_000,
            collect_after_ms: 500,
            audit_after_ms: 10_000,
            ..Knobs::draw_all(seed, &shape)
        };
        // The group that is lost each time. `None`: all.
        let losses = [(); 2].map(|()| *[None, None, Some(ROOT), Some(GroupId(1))].choose(&mut random).expect("there are some"));
        let store = Store { cluster: Cluster::start_at(Site::Drill, seed, &shape, &knobs), random };
        let mut trial = BackupTrial { store, latest: BTreeMap::new(), saved: BTreeMap::new(), versions: BTreeMap::new() };
        let verdict = trial.go_through(losses, seed).await;
        trial.store.end(losses, verdict).await
    })
    .await
}

impl BackupTrial {
    async fn go_through(&mut self, losses: [Option<GroupId>; 2], seed: u64) -> Verdict {
        let gateway = self.store.random.random_range(0..self.store.cluster.machines.len());
        let client = self.store.cluster.client(gateway);
        create_buckets(client.clone(), vec![BUCKET.to_owned(), VERSIONED.to_owned()], soon()).await?;
        self.store.await_level().await?;
        // A metadata copy that is newer than the backup would rightly keep its objects after the restore.
        done("turning copies off", self.store.cluster.operator().set_metadata_copy(false).await)?;
        let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>".to_owned();
        let enable = Request::bucket("PUT", VERSIONED).query("versioning", "").source(enabled);
        served("versioning", || client.call_whole(&enable)).await?;
        self.write_all(true).await?;

        let medium = SimDrive::new("backups", 1 << 30);
        self.back_up(&node_backup::Store::folder(medium.mount())).await?;
        medium.cut_power(&mut self.store.random);
        let folder = node_backup::Store::folder(medium.mount());
        same("the backups that are kept", done("listing", folder.backups().await)?.len(), 1)?;
        let backup = done("opening", Backup::open(&folder, None, &Site::Drill.secrets().store.0).await)?;
        // If the gateway lost power during a backup, the first client still keeps a dead connection, and its next request would be reset.
        let client = self.store.cluster.client(gateway);
        // The blobs of the backup now belong to rows that it lacks, and must be held all the same when those are replaced.
        for key in self.latest.keys() {
            served("a copy onto itself", || client.copy_onto_itself(BUCKET, key, "after the backup")).await?;
        }
        for (round, lost) in losses.into_iter().enumerate() {
            self.write_all(false).await?;
            sleep(UPKEEP).await;
            wipe(&self.store.cluster.machines, lost).await?;
            let operator = self.store.cluster.operator();
            let request = || RestoreRequest { backup: Some(&backup), apply: true, ..RestoreRequest::default() };
            self.store.insist("the restore", || operator.restore(request(), progress)).await?;
            self.read_all(lost).await?;
            let early = self
                .store
                .command(|| operator.create_backup(&folder, REQUEST, |_| progress("a group is saved")))
                .await
                .map(|taken| taken.manifest.id);
            demand(early.is_err(), || format!("a backup before the confirmation: {early:?}"))?;
            if round > 0 || self.store.random.random() {
                self.store.insist("the confirmation", || self.confirm()).await?;
            }
        }
        self.write_all(false).await?;
        // Under `large-state` the root group may change its leader every few seconds, and each new one defers deletions for 15 s.
        let limits = small_limits(Drill::Backup, seed);
        shrink_limits(limits.iter().filter(|name| *name != "large-state").cloned().collect());
        self.space_returns().await?;
        shrink_limits(limits);
        self.versions.values_mut().for_each(|content| *content = None);
        match seed % 4 {
            0 => self.restore_a_scheduled_backup(seed).await,
            2 => self.miss_a_restore().await,
            _ => Ok(()),
        }
    }

    /// Two backups, of which the second replaces the first. Each movement of data begins before it, or after it.
    async fn back_up(&mut self, folder: &node_backup::Store) -> Verdict {
        let operator = self.store.cluster.operator();
        done("the first backup", self.store.command(|| operator.create_backup(folder, REQUEST, |_| progress("a group is saved"))).await)?;
        self.write_all(true).await?;
        let is_early: [bool; 2] = self.store.random.random();
        self.move_data(is_early).await?;
        self.saved = self.latest.iter().map(|(key, content)| (key.clone(), vec![*content])).collect();
        let faults = self.store.faults().with(&[TransientFault::Crash]);
        let (taken, written) = futures::join!(
            faults.command(|| operator.create_backup(folder, REQUEST, |_| progress("a group is saved"))),
            self.write_all(false)
        );
        written.and(done("pruning", done("the backup", taken)?.pruned))?;
        self.saved.iter_mut().for_each(|(key, contents)| contents.push(self.latest[key]));
        self.move_data(is_early.map(|is_early| !is_early)).await?;
        sleep(UPKEEP).await;
        Ok(())
    }

    async fn move_data(&self, [drains, reencodes]: [bool; 2]) -> Verdict {
        let operator = self.store.cluster.operator();
        if drains {
            let drive = Hardware::Drive(self.store.cluster.bootstrap.map.nodes[0].drives[0].id);
            self.store.insist("a drain", || operator.drain(&drive, false, false, soon())).await?;
        }
        if reencodes {
            let request = ClassRequest { scheme: Some(Scheme::ReedSolomon { k: 3, m: 3 }), ..ClassRequest::default() };
            self.store.insist("a new scheme", || operator.set_class(&request, false, soon())).await?;
        }
        Ok(())
    }

    /// Replaces each object, and adds a version to each versioned key.
    async fn write_all(&mut self, is_before_backup: bool) -> Verdict {
        for key in (0..KEYS).map(|key| key.to_string()) {
            let bytes = *[10, 20_000, 70_000].choose(&mut self.store.random).expect("there are some");
            let (content, client) = (self.store.put(&key, bytes).await?, self.store.client());
            self.latest.insert(key.clone(), content);
            let id = served("a version", || client.put(VERSIONED, &key, content)).await?.version_id.ok_or("a version has no id")?;
            let former = self.versions.insert((key, id.clone()), is_before_backup.then_some(content));
            demand(former.is_none(), || format!("the version id {id} repeats"))?;
        }
        Ok(())
    }

    async fn read_all(&mut self, lost: Option<GroupId>) -> Verdict {
        let (client, operator) = (self.store.client(), self.store.cluster.operator());
        let buckets = repeated("listing buckets", || operator.buckets(PATIENCE)).await?;
        let bucket = buckets.iter().find(|bucket| bucket.name == BUCKET).ok_or("the bucket is gone")?;
        for (key, latest) in &self.latest {
            let partition = bucket.partitions.of_hash(protocol::Home::of(bucket.id, key).key_hash).expect("a bucket has partitions");
            let right = if lost.is_none_or(|group| group == partition) { self.saved[key].clone() } else { vec![*latest] };
            let (_, bytes) = served(&format!("after the restore, key {key}"), || client.get(BUCKET, key)).await?;
            demand(right.iter().any(|content| content.bytes() == bytes), || format!("key {key} of partition {partition} has other bytes"))?;
        }
        for ((key, id), content) in &self.versions {
            let (Some(content), get) = (content, Request::object("GET", VERSIONED, key).query("versionId", id)) else { continue };
            done("a version of the backup", served("a version of the backup", || client.call(&get)).await?.verify(*content).await)?;
        }
        Ok(())
    }

    async fn confirm(&self) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        confirm(&self.store.cluster.operator()).await
    }

    async fn space_returns(&mut self) -> Verdict {
        let (client, operator) = (self.store.client(), self.store.cluster.operator());
        for key in self.latest.keys() {
            served("a deletion", || client.delete(BUCKET, key)).await?;
            // A write that was repeated may have left a version whose id no client has seen.
            while let Ok(head) = super::answered(|| client.head(VERSIONED, key)).await {
                let delete = Request::object("DELETE", VERSIONED, key).query("versionId", head.version_id.unwrap_or_default());
                served("a deletion by id", || client.call_whole(&delete)).await?;
            }
        }
        demand(!done("the release", operator.release_backups(None).await)?.is_empty(), || "the hold has ended by itself".to_owned())?;
        // Audits look only at sealed volumes.
        self.store.seal_all().await?;
        let describe = |shard: &Shard| format!("{} of {} still has {}", shard.file, shard.drive.label(), shard.blob);
        until_done(|| Ok(self.store.shards().iter().map(describe).collect())).await
    }
}

/// Gives both confirmations of a restore.
pub(crate) async fn confirm(operator: &Operator) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    operator.control().confirm_permissions(soon()).await?;
    let review = operator.inventory(soon()).await?.review_losses().await?;
    Ok(operator.confirm_losses(&review, soon()).await?)
}

/// Removes the files of the replicas of one group, or all of `raft/`, while the nodes are down.
pub(crate) async fn wipe(machines: &[Machine], lost: Option<GroupId>) -> Verdict {
    machines.iter().for_each(Machine::kill);
    sleep(Duration::from_secs(1)).await;
    for drive in machines.iter().flat_map(Machine::drives) {
        let (disk, part) = (drive.mount(), lost.map_or(String::new(), |group| format!("g{}-r", group.0)));
        let own = disk.clone();
        let remove = move || {
            for entry in own.list("raft")?.iter().filter(|entry| entry.name.contains(&part)) {
                own.remove(&format!("raft/{}", entry.name))?;
            }
            own.sync_dir("raft")
        };
        done("wiping", disk::run(&disk, remove).await)?;
    }
    machines.iter().for_each(Machine::restart);
    sleep(Duration::from_secs(5)).await;
    Ok(())
}

/// Repeats a command until it succeeds, as an operator does while nodes start. Its patience begins anew after transient faults.
pub(crate) async fn repeated<T, E: Display, F: Future<Output = Result<T, E>>>(what: &str, command: impl Fn() -> F) -> Result<T, String> {
    let mut deadline = soon();
    loop {
        let watch = FaultWatch::begin();
        match done(what, command().await) {
            Err(_) if watch.has_met_faults() => deadline = soon(),
            Err(error) if now() < deadline => tracing::info!(error, "the operator tries again"),
            outcome => return outcome,
        }
        sleep(Duration::from_secs(2)).await;
    }
}

pub(crate) fn soon() -> Instant {
    now() + PATIENCE
}
