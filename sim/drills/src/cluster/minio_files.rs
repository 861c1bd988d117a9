//! The drill of MinIO's drives. A real volume with a stale drive, rot and strangers' files is converted, and clients overwrite and delete.
//! Then its files are freed, through kills, power cuts and read errors. In even seeds, all metadata is restored half way, from a backup
//! that was taken during the conversion.
//!
//! - Each version that MinIO served can be read from its files or from the store, until the operator accepts its loss.
//!   That includes one that differs from the store's only in its bytes.
//! - A conversion does not finish while the store lacks a version that its cursor has passed.
//! - Strangers' files, and MinIO's settings and users, stay as they are. Nothing goes while a restore is unconfirmed.
//! - A stale drive brings back neither a key nor a tag, and a service account keeps its narrow policy.
//! - What the store has is freed in the end, also if it was half removed.

mod cuts;
mod drives;

use super::backup::{confirm, repeated, wipe};
use super::{DATA, PARITY, Store, answered, on_own_machine, served};
use crate::{Verdict, demand, done, same};
use bytes::Bytes;
use drives::{Entries, FOUR_DRIVES, MinioDrives, ONE_DRIVE, ServedObject, master_key};
use futures::future::{Either, select};
use jepsen_like::s3::{Credentials, Request};
use minio_volume::{Content, Volume};
use node_backup::{Backup, BackupRequest};
use node_operator::freeing::{Freeing, FreeingProgress};
use node_operator::import::volume::{Conversion, Severity, VolumeEvent, VolumeObserver, VolumeSource};
use node_recovery::restore::RestoreRequest;
use protocol::{NodeId, Scheme};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::{Habits, Machine, SimDrive, shrink_limits, step_calendar};
use runtime::time::{now, sleep, timeout};
use sha2::{Digest, Sha256};
use sim::cluster::{Cluster, Outsider, Site};
use sim::nemesis::transient::progress;
use sim::plan::{Knobs, Shape};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Clients overwrite the first of these keys in the bucket `files`, and delete the others. `both/inner` lies in the folder of `both`.
const CHANGED_KEYS: [&str; 3] = ["both-y", "both/inner", "size/1000"];
/// With several drives, its `xl.meta` is damaged on one.
const DAMAGED_KEY: &str = "files/both-x";
const OWN_FILES: [&str; 2] = [".minio.sys/format.json", ".minio.sys/keepstone-freeing.json"];
const STOPS: usize = 4;
const CONVERSION_TRIES: usize = 12;
/// The freeing backs off while nodes start.
const FREEING_TIME_MAX: Duration = Duration::from_secs(900);

struct MinioTrial {
    store: Store,
    drives: MinioDrives,
    /// What must stay readable.
    objects: BTreeSet<ServedObject>,
    /// By drive: the files that must not change.
    foreign: Vec<Entries>,
    /// What the conversion has said that it leaves out, as `BUCKET/KEY`.
    left_out: Arc<Mutex<BTreeSet<String>>>,
}

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    let mut loaded = MinioDrives::load(FOUR_DRIVES);
    cuts::change_after_the_comparison(&loaded.0.entries())?;
    cuts::lose_a_drive(&loaded.0.entries())?;
    cuts::fail_a_read(&loaded.0.entries())?;
    cuts::stop_at_each_step(&loaded.0.entries(), &mut random)?;
    if seed.is_multiple_of(3) {
        loaded = MinioDrives::load(ONE_DRIVE);
    }
    let (drives, objects) = loaded;
    on_own_machine("minio-files-drill", Outsider::StoreDrill, async move {
        // The conversion and the freeing run on one thread, so their futures are not `Send`.
        let running = madsim::task::spawn_local(async move {
            let shape = Shape { zones: 3, nodes_per_zone: 1, drives_per_node: 2, scheme: Scheme::ReedSolomon { k: DATA, m: PARITY } };
            let knobs = Knobs {
                partitions: 2,
                drives: Habits::default(),
                gateway_bytes_max: protocol::limits::GATEWAY_BYTES_MAX,
                rebuild_after_ms: 60_000,
                scrub_within_ms: 600_000,
                audit_after_ms: 3_600_000,
                ..Knobs::draw_all(seed, &shape)
            };
            // Under small limits the store would refuse some of what the real MinIO took.
            shrink_limits(BTreeSet::new());
            // Simulated time begins years before MinIO wrote these volumes.
            judge_slow_clock(&drives).await?;
            step_calendar(Duration::from_hours(10 * 365 * 24));
            let cluster = Cluster::start_at(Site::Drill, seed, &shape, &knobs);
            cluster.enable_admin_service();
            let foreign = spoil(&drives, &mut random);
            let mut trial = MinioTrial { store: Store { cluster, random }, drives, objects, foreign, left_out: Arc::default() };
            let verdict = Box::pin(trial.go_through(seed)).await;
            trial.store.end(trial.foreign.len(), verdict).await
        });
        running.await.expect("nothing aborts it")
    })
    .await
}

impl MinioTrial {
    async fn go_through(&mut self, seed: u64) -> Verdict {
        let restores = seed.is_multiple_of(2);
        self.store.await_level().await?;
        // A metadata copy that is newer than the backup would rightly raise an alarm after the restore.
        done("turning copies off", self.store.cluster.operator().set_metadata_copy(false).await)?;
        let untouched = self.drives.entries();
        let backups = node_backup::Store::folder(SimDrive::new("backups", 1 << 30).mount());
        if seed % 4 == 1 {
            self.lose_a_version_behind_the_cursor().await?;
        }
        self.convert(restores.then_some(&backups)).await?;
        demand(self.drives.entries() == untouched, || "the conversion has changed MinIO's files".to_owned())?;
        self.judge_conversion().await?;

        let client = self.store.client();
        served("an overwrite", || client.put("files", CHANGED_KEYS[0], "written here".to_owned())).await?;
        served("a further version", || client.put("history", "doc", "written here".to_owned())).await?;
        for key in &CHANGED_KEYS[1..] {
            served("a deletion", || client.delete("files", key)).await?;
        }
        self.swap_bytes()?;
        let drive_count = self.foreign.len() as u64;
        for stop in 0..STOPS {
            // The first stop falls among the marks and the first note. The drives are closed by the second, as the restore needs.
            let steps = if stop == 0 { 0..5 * drive_count } else { 4 * drive_count..50 * drive_count };
            let steps = self.store.random.random_range(steps);
            self.free_until_step(steps).await?;
            self.judge().await?;
            if restores && stop == 1 {
                self.restore(&backups).await?;
            }
        }
        let outcome = self.free(Vec::new()).await?;
        self.judge().await?;
        if !restores {
            let mut lacking = self.left_out.lock().expect("nothing panics under this lock").clone();
            lacking.extend(CHANGED_KEYS.map(|key| format!("files/{key}")));
            lacking.insert("vault/held".to_owned());
            same("the keys that stay although the store has them", &self.keys_left() - &lacking, BTreeSet::new())?;
            demand(outcome.kept_keys >= CHANGED_KEYS.len() as u64 && outcome.untouched > 0, || format!("it reports {outcome:?}"))?;
        }
        let outcome = self.free(Vec::from_iter(outcome.accept_digest)).await?;
        self.drives.restart(true, &mut self.store.random);
        same("the keys that stay after their loss was accepted", (self.keys_left(), outcome.kept_keys), (BTreeSet::new(), 0))?;
        self.judge_foreign_files()
    }

    /// Leaves the cursor ahead of the store, as a restore does whose backup has saved the partitions before the root group.
    async fn lose_a_version_behind_the_cursor(&mut self) -> Verdict {
        let silent: VolumeObserver = Arc::new(|_: VolumeEvent<'_>| ());
        let accepted = vec![source_of(&self.drives)?.survey(&silent).await.losses.digest()];
        let operator = self.store.cluster.operator();
        // Buckets are converted in the order of their names.
        let is_past_files = async {
            while operator.control().bucket_view_now("history", now() + Duration::from_secs(10)).await.is_err() {
                sleep(Duration::from_millis(5)).await;
            }
        };
        if let Either::Left((outcome, _)) = select(Box::pin(self.convert_once(accepted)), Box::pin(is_past_files)).await {
            return Err(format!("the conversion ends before it reaches the bucket `history`: {outcome:?}"));
        }
        let client = self.store.client();
        served("a deletion", || client.delete("files", "folder-x")).await
    }

    /// The first try is cut short. The operator accepts each list of losses that a try names.
    async fn convert(&mut self, backups: Option<&node_backup::Store>) -> Verdict {
        let mut accepted: Vec<String> = Vec::new();
        let mut is_cut = false;
        let mut last_failure = String::new();
        for _ in 0..CONVERSION_TRIES {
            let limit = if is_cut { FREEING_TIME_MAX } else { Duration::from_millis(1 << self.store.random.random_range(7..15_u32)) };
            let outcome = timeout(limit, Box::pin(self.convert_once(accepted.clone()))).await;
            let outcome = outcome.unwrap_or_else(|_| Err("it does not end".to_owned()));
            let digests = outcome.as_ref().err().and_then(|text| text.split_once("--minio-accept ")?.1.split_whitespace().next());
            if let Some(digests) = digests {
                accepted = digests.split(',').map(str::to_owned).collect();
            } else if !is_cut {
                is_cut = true;
                self.cut_power_of_nodes().await;
                if let Some(backups) = backups {
                    let operator = self.store.cluster.operator();
                    let request = || BackupRequest { hold: Duration::from_hours(24), keep: None };
                    repeated("a backup", || operator.create_backup(backups, request(), |_| ())).await?;
                }
            } else if outcome.is_ok() {
                return Ok(());
            }
            last_failure = outcome.err().unwrap_or_default();
            sleep(Duration::from_secs(5)).await;
        }
        Err(format!("the conversion fails: {last_failure}"))
    }

    async fn convert_once(&self, accepted: Vec<String>) -> Verdict {
        let left_out = self.left_out.clone();
        let observer: VolumeObserver = Arc::new(move |event: VolumeEvent<'_>| {
            if let VolumeEvent::Finding(finding) = event {
                tracing::info!("{finding}");
                if let (Severity::Loss, Some(bucket), Some(key)) = (finding.severity, &finding.bucket, &finding.key) {
                    left_out.lock().expect("nothing panics under this lock").insert(format!("{bucket}/{key}"));
                }
            }
        });
        let source = source_of(&self.drives)?;
        let survey = source.survey(&observer).await;
        let conversion = Conversion { source, node: NodeId(1), root_access_key: None, accepted, ignore_etags: false, observer };
        conversion.run(&self.store.cluster.operator(), &survey).await.map(drop).map_err(|error| error.to_string())
    }

    async fn judge_conversion(&mut self) -> Verdict {
        let stored = self.stored_objects().await?;
        same("what the store has, and MinIO did not serve", &stored - &self.objects, BTreeSet::new())?;
        let left_out = self.left_out.lock().expect("nothing panics under this lock").clone();
        let is_named = |object: &ServedObject| object.bucket == "sealed" && left_out.contains(&format!("sealed/{}", object.key));
        same("a version that was not converted", self.objects.difference(&stored).find(|object| !is_named(object)), None)?;
        let client = self.store.client();
        if self.foreign.len() > 1 {
            let request = Request::object("GET", "changed", "tagged").query("tagging", "");
            let (_, tags) = served("tags", || client.call_whole(&request)).await?;
            demand(String::from_utf8_lossy(&tags).contains(">after<"), || format!("the tags are those of the stale drive: {tags:?}"))?;
        }
        let parent = client.with_credentials(Credentials::new("ann", "ann-secret-123"));
        let narrow = client.with_credentials(Credentials::new("annnarrow", "narrow-secret-123"));
        repeated("a user's read", || parent.get("files", "both")).await?;
        repeated("a read within a service account's policy", || narrow.get("vault", "kept")).await?;
        let outside = answered(|| narrow.get("files", "both")).await;
        same("the status of a read outside a service account's policy", outside.err().and_then(|error| error.status()), Some(403))
    }

    /// Gives MinIO's `vault/held` other bytes, with valid hashes. Its id, date, size and ETag still equal those in the store.
    fn swap_bytes(&mut self) -> Verdict {
        // The file ends with the inline shard, which its checksum does not cover: a hash, and this drive's share of four bytes.
        let shard_bytes = 32 + if self.foreign.len() == 1 { 4 } else { 2 };
        for (drive, entries) in self.drives.entries().iter().enumerate() {
            let [held, kept] = ["vault/held/xl.meta", "vault/kept/xl.meta"].map(|path| entries[path].clone().expect("it is a file"));
            let swapped = [&held[..held.len() - shard_bytes], &kept[kept.len() - shard_bytes..]].concat();
            self.drives.put(drive, "vault/held/xl.meta", swapped.into());
        }
        let sha256 = digests_of(&self.drives.volume()?, "vault", "held").pop().ok_or("the swapped bytes cannot be read")?;
        let is_new = self.objects.insert(ServedObject { bucket: "vault".to_owned(), key: "held".to_owned(), sha256 });
        demand(is_new, || "the swap has changed no byte".to_owned())
    }

    /// It meets read errors, and is killed or loses power after so many changes and syncs.
    async fn free_until_step(&mut self, steps: u64) -> Verdict {
        let failing_reads = [(); 4].map(|()| self.store.random.random_range(1..2_000 * self.foreign.len() as u64));
        self.drives.fail_reads(&failing_reads);
        self.drives.stop_after(steps);
        let stopping = async {
            while !self.drives.has_stopped() {
                sleep(Duration::from_millis(100)).await;
            }
        };
        // A digest of another list must accept nothing.
        let freeing = Box::pin(self.free(vec!["0".repeat(16)]));
        if let Either::Left((outcome, _)) = select(freeing, Box::pin(stopping)).await {
            outcome?;
        }
        let is_power_cut = self.store.random.random_ratio(2, 3);
        tracing::info!(steps, is_power_cut, "the freeing stops");
        self.drives.restart(is_power_cut, &mut self.store.random);
        if is_power_cut {
            self.cut_power_of_nodes().await;
        }
        Ok(())
    }

    async fn free(&self, accepted: Vec<String>) -> Result<FreeingProgress, String> {
        let last = Arc::new(Mutex::new(FreeingProgress::default()));
        let seen = last.clone();
        let observer =
            Arc::new(move |progress: &FreeingProgress| seen.lock().expect("nothing panics under this lock").clone_from(progress));
        let freeing = Freeing { folders: self.drives.folders(), master_key: Some(master_key()), node: NodeId(1), accepted, observer };
        let operator = self.store.cluster.following_operator();
        let outcome = timeout(FREEING_TIME_MAX, Box::pin(freeing.run(&operator))).await;
        outcome.map_err(|_| format!("the freeing does not end: {}", last.lock().expect("nothing panics under this lock")))
    }

    async fn restore(&mut self, backups: &node_backup::Store) -> Verdict {
        let backup = done("opening the backup", Backup::open(backups, None, &Site::Drill.secrets().store.0).await)?;
        wipe(&self.store.cluster.machines, None).await?;
        self.drives.restart(true, &mut self.store.random);
        let operator = self.store.cluster.operator();
        let request = || RestoreRequest { backup: Some(&backup), apply: true, ..RestoreRequest::default() };
        self.store.insist("the restore", || operator.restore(request(), progress)).await?;
        // What was freed, and is newer than the backup, is the loss of the restore. All else must now stay.
        self.objects = self.minio_objects()?;
        let before = self.drives.entries();
        let early = timeout(Duration::from_secs(70), Box::pin(self.free(Vec::new()))).await;
        demand(early.is_err() && self.drives.entries() == before, || "the freeing goes on before the restore is confirmed".to_owned())?;
        self.store.insist("the confirmation", || confirm(&operator)).await
    }

    async fn judge(&mut self) -> Verdict {
        let readable = &self.stored_objects().await? | &self.minio_objects()?;
        same("the versions that neither MinIO's files nor the store have", &self.objects - &readable, BTreeSet::new())?;
        self.judge_foreign_files()
    }

    fn judge_foreign_files(&self) -> Verdict {
        for (entries, foreign) in self.drives.entries().iter().zip(&self.foreign) {
            let changed = foreign.iter().find(|(path, bytes)| entries.get(*path) != Some(*bytes));
            same("a file that was not to be touched", changed.map(|(path, _)| path), None)?;
            demand(entries.contains_key(OWN_FILES[0]), || "a format.json is gone".to_owned())?;
        }
        Ok(())
    }

    async fn stored_objects(&mut self) -> Result<BTreeSet<ServedObject>, String> {
        let client = self.store.client();
        let mut objects = BTreeSet::new();
        for bucket in repeated("listing buckets", || client.list_buckets()).await? {
            for row in repeated("a listing", || client.list_versions(&bucket)).await?.iter().filter(|row| row.name == "Version") {
                let key = row.text_of("Key");
                let request = Request::object("GET", &bucket, key).query("versionId", row.text_of("VersionId"));
                let (_, bytes) = repeated(key, || client.call_whole(&request)).await?;
                objects.insert(ServedObject { bucket: bucket.clone(), key: key.to_owned(), sha256: hex::encode(Sha256::digest(&bytes)) });
            }
        }
        Ok(objects)
    }

    /// Those of `objects` that can be read from what is left of MinIO's files.
    fn minio_objects(&self) -> Result<BTreeSet<ServedObject>, String> {
        let volume = self.drives.volume()?;
        let is_readable = |wanted: &&ServedObject| digests_of(&volume, &wanted.bucket, &wanted.key).contains(&wanted.sha256);
        Ok(self.objects.iter().filter(is_readable).cloned().collect())
    }

    /// The folders with an `xl.meta` that was not put beyond reach.
    fn keys_left(&self) -> BTreeSet<String> {
        let drives = self.drives.entries();
        let files = drives.iter().flatten().filter(|(path, bytes)| bytes.is_some() && !self.foreign[0].contains_key(*path));
        let keys = files.filter_map(|(path, _)| path.strip_suffix("/xl.meta"));
        keys.filter(|key| !key.starts_with(".minio.sys/")).map(|key| key.replace("__XLDIR__", "/")).collect()
    }

    async fn cut_power_of_nodes(&mut self) {
        self.store.cluster.machines.iter().for_each(|machine| machine.cut_power(&mut self.store.random));
        self.store.cluster.machines.iter().for_each(Machine::restart);
        sleep(Duration::from_secs(5)).await;
    }
}

/// A clock that is behind MinIO's dates stops the conversion, and no digest gets past that.
async fn judge_slow_clock(drives: &MinioDrives) -> Verdict {
    let silent: VolumeObserver = Arc::new(|_: VolumeEvent<'_>| ());
    let survey = source_of(drives)?.survey(&silent).await;
    let verdict = survey.verdict(&[survey.losses.digest()]);
    let names_clock = verdict.as_ref().is_err_and(|text| text.contains("clock shows") && !text.contains("--minio-accept"));
    demand(names_clock, || format!("under a clock that is years behind, the survey says {verdict:?}"))
}

/// The SHA-256 of each version of a key that can be read.
fn digests_of(volume: &Volume, bucket: &str, key: &str) -> Vec<String> {
    let versions = volume.key(bucket, key).ok().flatten().map(|key| key.versions).unwrap_or_default();
    let digests = versions.iter().filter_map(|version| {
        let Content::Object(object) = &version.content else { return None };
        let chunks: Result<Vec<Bytes>, _> = object.read(0..object.bytes).collect();
        Some(hex::encode(Sha256::digest(chunks.ok()?.concat())))
    });
    digests.collect()
}

fn source_of(drives: &MinioDrives) -> Result<VolumeSource, String> {
    Ok(VolumeSource { volume: drives.volume()?, root_user: Some("rootkey".to_owned()), root_password: None })
}

/// Adds strangers' files, and rot that the other drives make up for. Returns for each drive the files that must not change.
fn spoil(drives: &MinioDrives, random: &mut ChaCha12Rng) -> Vec<Entries> {
    let all = drives.entries();
    let part = all[0].keys().find(|path| path.starts_with("files/size/300000/") && path.ends_with("/part.1")).expect("it has a part");
    let strangers = ["files/size/1/notes.txt".to_owned(), part.replace("part.1", "notes.txt")];
    let mut kept_folders = vec![".minio.sys/".to_owned()];
    for path in &strangers {
        drives.put(random.random_range(0..all.len()), path, Bytes::from_static(b"a stranger's"));
    }
    if all.len() > 1 {
        for path in [part.clone(), format!("{DAMAGED_KEY}/xl.meta")] {
            let drive = random.random_range(0..all.len());
            let mut bytes = all[drive][&path].clone().expect("it is a file").to_vec();
            bytes[40] ^= 1;
            drives.put(drive, &path, bytes.into());
        }
        kept_folders.push(format!("{DAMAGED_KEY}/"));
    }
    let is_foreign = |path: &String| {
        strangers.contains(path) || (kept_folders.iter().any(|folder| path.starts_with(folder)) && !OWN_FILES.contains(&path.as_str()))
    };
    drives.entries().into_iter().map(|entries| entries.into_iter().filter(|(path, _)| is_foreign(path)).collect()).collect()
}
