//! The drill of master keys in a Transit engine. A key moves there and back while clients write, a node loses power, the engine fails and
//! the command is interrupted. In between, by the seed, the engine has a long outage, its key is rotated, or the root group is restored.
//!
//! - A move is refused if the engine cannot decrypt. Every acknowledged object reads back, and no blob is rewritten.
//! - After the move, an export with the store secret opens no object, and one with the engine opens all. After the move back, the engine's
//!   key is deleted and nothing is lost. No drive ever has an unwrapped key, a token or plain text.
//! - Requests do not notice a short outage. After five minutes they get 503, and the status names the cause. Starts, plain objects and
//!   repair go on.

mod engine;

use super::backup::{confirm, repeated, soon, wipe};
use super::{BUCKET, DATA, PARITY, PATIENCE, Store, on_own_machine, served};
use crate::methods::COMMAND;
use crate::{Verdict, demand, done, same};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use engine::{Engine, EngineFault, FAULTS, TOKEN_PREFIX, TRANSIT_KEY};
use jepsen_like::s3::{Content, Request};
use node_backup::{Backup, BackupRequest};
use node_health::check::CheckResult;
use node_recovery::export::{ExportProgress, ExportRequest, MemoryDestination, export};
use node_recovery::restore::RestoreRequest;
use protocol::encryption::DEFAULT_KEY;
use protocol::{BlobId, ROOT, Scheme};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::disk::Open;
use runtime::rpc::Leg;
use runtime::side::{self, Fate, Habits, Machine, SimDrive};
use runtime::time::{now, sleep, sleep_until};
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::nemesis::transient::TransientFault::{Crash, Interruption};
use sim::nemesis::transient::progress;
use sim::plan::{Knobs, Shape};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const FORM: &str = "x-amz-server-side-encryption";
const PLAIN: &str = "plain";
/// In an outage, nodes still hold their keys after the first time, and no longer after the second.
const STILL_HELD: Duration = Duration::from_secs(200);
const FORGOTTEN: Duration = Duration::from_secs(305);
/// Shorter than a call of an engine that hangs.
const READ_WAIT: Duration = Duration::from_secs(3);
/// So many bytes of a secret are searched for on the drives.
const SAMPLE_BYTES: usize = 16;

struct TransitTrial {
    store: Store,
    engine: Engine,
    /// The key of the ring that moves.
    key_name: &'static str,
    /// The encrypted objects that were acknowledged.
    objects: BTreeMap<String, Content>,
}

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    on_own_machine("transit-drill", Outsider::StoreDrill, async move {
        let shape = Shape { zones: 3, nodes_per_zone: 1, drives_per_node: 2, scheme: Scheme::ReedSolomon { k: DATA, m: PARITY } };
        let knobs = Knobs {
            partitions: 2,
            drives: Habits::default(),
            gateway_bytes_max: protocol::limits::GATEWAY_BYTES_MAX,
            rebuild_after_ms: 60_000,
            scrub_within_ms: 30_000,
            audit_after_ms: 3_600_000,
            ..Knobs::draw_all(seed, &shape)
        };
        side::shrink_limits(["rewrap-page".to_owned()].into());
        let key_name = if random.random() { DEFAULT_KEY } else { "payroll" };
        let store = Store { cluster: Cluster::start_at(Site::Drill, seed, &shape, &knobs), random };
        let mut trial = TransitTrial { store, engine: Engine::start(), key_name, objects: BTreeMap::new() };
        let verdict = trial.go_through(seed).await;
        trial.store.end(key_name, verdict).await
    })
    .await
}

impl TransitTrial {
    async fn go_through(&mut self, seed: u64) -> Verdict {
        let client = self.store.client();
        let operator = self.store.cluster.operator();
        create_buckets(client.clone(), vec![BUCKET.to_owned()], soon()).await?;
        self.store.await_level().await?;
        if seed % 3 == 2 {
            // A metadata copy that is newer than the backup would rightly raise an alarm after the restore.
            done("turning copies off", operator.set_metadata_copy(false).await)?;
        }
        done("a new key", operator.create_key(self.key_name, soon()).await)?;
        self.write(6).await?;
        let blobs = BTreeSet::from_iter(self.store.blobs_since(&BTreeSet::new()));
        let plain = self.store.put(PLAIN, 20_000).await?;
        let part = Content::repeating(seed, 20_000);
        let upload = served("an upload", || client.create_upload_with(self.encrypted("POST", "upload"))).await?;
        let parts = [(1, served("a part", || client.upload_part(BUCKET, "upload", &upload, 1, part)).await?)];
        let backups = node_backup::Store::folder(SimDrive::new("backups", 1 << 30).mount());
        let request = BackupRequest { hold: Duration::from_hours(24), keep: None };
        done("a backup", operator.create_backup(&backups, request, |_| ()).await)?;

        done("setting the engine", operator.set_transit_engine(&Engine::settings(), soon()).await)?;
        self.engine.set_fault(Some(EngineFault::OnlyEncrypts));
        same("a move to an engine that cannot decrypt", operator.move_key(self.key_name, Some(TRANSIT_KEY)).await.ok(), None)?;
        self.write(1).await?;
        self.engine.set_fault(None);
        self.move_under_faults(Some(TRANSIT_KEY)).await?;
        same("the removal of an engine in use", operator.remove_transit_engine(soon()).await.ok(), None)?;
        repeated("the completion", || client.complete_upload(BUCKET, "upload", &upload, &parts)).await?;
        self.objects.insert("upload".to_owned(), part);
        self.read_all().await?;
        same("the objects that the store secret opens", self.exported(false).await?, 0)?;
        same("the objects that the engine opens", self.exported(true).await?, self.objects.len())?;

        match seed % 3 {
            0 => self.outage(FAULTS[(seed / 3) as usize % FAULTS.len()], plain, &blobs).await?,
            1 => self.rotate().await?,
            _ => self.restore_root(&backups).await?,
        }
        self.read_all().await?;

        if seed % 2 == 1 {
            self.move_without_the_former_key().await?;
        }
        self.move_under_faults(None).await?;
        self.engine.set_fault(Some(EngineFault::KeyDeleted));
        let operator = self.store.cluster.following_operator();
        self.store.insist("removing the engine", || operator.remove_transit_engine(soon())).await?;
        self.restart_all().await;
        self.read_all().await?;
        self.await_status(None).await?;
        same("the objects that the store secret opens again", self.exported(false).await?, self.objects.len())?;
        self.store.await_rebuilt(&blobs).await?;
        self.search_drives(plain)
    }

    /// The operator repeats the command only if it has not reported success.
    async fn move_under_faults(&mut self, target: Option<&'static str>) -> Verdict {
        let operator = self.store.cluster.following_operator();
        let name = self.key_name;
        let engine = self.engine.clone();
        let random = &mut self.store.random;
        let (fault, _) = *FAULTS.choose(random).expect("there are some");
        // The steps of a move take from milliseconds to many seconds, so all scales are drawn.
        let scale = 1_u64 << random.random_range(3..15_u32);
        let fault_after = Duration::from_millis(random.random_range(scale..2 * scale));
        tracing::info!(?target, ?fault, ?fault_after, "a key moves");
        let faults = self.store.faults().with(&[Crash, Interruption]);
        let moving = repeated("the move", || faults.command(|| operator.move_key(name, target)));
        let failing = async {
            sleep(fault_after).await;
            engine.set_fault(Some(fault));
            sleep(Duration::from_secs(8)).await;
            engine.set_fault(None);
        };
        let (moved, written, ()) = futures::join!(moving, self.write(12), failing);
        moved.and(written)?;
        self.write(3).await
    }

    async fn outage(&mut self, (fault, cause): (EngineFault, &str), plain: Content, blobs: &BTreeSet<BlobId>) -> Verdict {
        let clients = [0, 1, 2].map(|index| self.store.cluster.client(index));
        for client in &clients {
            repeated("a read before the outage", || client.get(BUCKET, "0")).await?;
        }
        self.await_status(None).await?;
        let began = now();
        self.engine.set_fault(Some(fault));
        sleep(STILL_HELD).await;
        for client in &clients {
            done(&format!("a read early in {fault:?}"), client.with_timeout(READ_WAIT).get(BUCKET, "0").await)?;
        }
        self.write(1).await?;
        sleep_until(began + FORGOTTEN).await;
        for client in &clients {
            let read = client.get(BUCKET, "0").await.err();
            let write = client.put_with(self.encrypted("PUT", "refused").source(plain)).await.err();
            same(&format!("a read and a write late in {fault:?}"), [read, write].map(|error| error?.status()), [Some(503); 2])?;
        }
        self.await_status(Some(cause)).await?;
        self.restart_all().await;
        self.store.reads_as(PLAIN, plain).await?;
        self.store.rot(*blobs.first().ok_or("no encrypted object has a blob")?);
        self.store.await_rebuilt(blobs).await?;
        self.await_status(Some(cause)).await?;
        self.engine.set_fault(None);
        self.await_status(None).await?;
        same("the refused object", self.store.client().head(BUCKET, "refused").await.err().and_then(|error| error.status()), Some(404))
    }

    /// In the order of the manual. One PUT begins before it, and takes a minute, which is longer than the retirement.
    async fn rotate(&mut self) -> Verdict {
        let operator = self.store.cluster.operator();
        let name = self.key_name;
        self.engine.rotate();
        let client = self.store.client().with_timeout(PATIENCE);
        let content = Content::repeating(self.store.random.random(), 60_000);
        let mut slow = self.encrypted("PUT", "slow").source(content);
        slow.tamper.pace = Some((1_000, Duration::from_secs(1)));
        let retiring = async {
            sleep(Duration::from_secs(2)).await;
            repeated("the rotation", || operator.rotate_key(name, soon())).await?;
            repeated("the retirement", || operator.retire_key(name)).await
        };
        let (retired, put, written) = futures::join!(retiring, repeated("a slow write", || client.put_with(slow.clone())), self.write(9));
        retired.and(put).and(written)?;
        self.objects.insert("slow".to_owned(), content);
        self.engine.revoke_former_versions();
        self.restart_all().await;
        same("the objects that the store secret opens after a rotation", self.exported(false).await?, 0)?;
        self.retire_beside(self.encrypted("PUT", "late"), Duration::from_secs(15)).await?;
        // A conditional write is sent again after its deadline.
        self.retire_beside(self.encrypted("PUT", "later").header("if-none-match", "*"), Duration::from_secs(45)).await
    }

    /// The commit of `put` leaves its gateway after `delay`, under a former generation. It must not arrive behind the retirement.
    async fn retire_beside(&self, put: Request, delay: Duration) -> Verdict {
        let operator = self.store.cluster.operator();
        let client = self.store.cluster.client(0).with_timeout(PATIENCE);
        let content = Content::repeating(1, 100);
        repeated("a write before the delay", || client.put_with(self.encrypted("PUT", "early").source(content))).await?;
        let held = side::intercept(&self.store.cluster.machines[0], move |method, leg| {
            if method == COMMAND && matches!(leg, Leg::Request) { Fate::Held(Box::pin(sleep(delay))) } else { Fate::Passes }
        });
        let earliest = now() + delay.saturating_sub(READ_WAIT);
        let releasing = async move {
            sleep(delay).await;
            drop(held);
            sleep(READ_WAIT).await;
        };
        let retiring = async {
            sleep(Duration::from_secs(2)).await;
            repeated("the rotation", || operator.rotate_key(self.key_name, soon())).await?;
            repeated("the retirement", || operator.retire_key(self.key_name)).await?;
            demand(now() >= earliest, || format!("a retirement ends while a commit is held for {delay:?}"))
        };
        let (retired, _, ()) = futures::join!(retiring, client.put_with(put.source(content)), releasing);
        retired?;
        let walk = repeated("a further walk", || operator.retire_generations(self.key_name)).await?;
        same(&format!("the versions under a retired generation, with commits {delay:?} late"), walk.found, 0)
    }

    /// The backup knows neither the engine nor the generation that the objects are under.
    async fn restore_root(&self, backups: &node_backup::Store) -> Verdict {
        let backup = done("opening the backup", Backup::open(backups, None, &Site::Drill.secrets().store.0).await)?;
        wipe(&self.store.cluster.machines, Some(ROOT)).await?;
        let operator = self.store.cluster.operator();
        let request = || RestoreRequest { backup: Some(&backup), apply: true, ..RestoreRequest::default() };
        self.store.insist("the restore", || operator.restore(request(), progress)).await?;
        repeated("the warning of the forgotten move", || async {
            let warning = operator.forgotten_move_warning().await.unwrap_or_default();
            demand(warning.starts_with("objects of key"), || format!("it is {warning:?}"))
        })
        .await?;
        self.store.insist("the confirmation", || confirm(&operator)).await?;
        let settings = Engine::settings();
        repeated("setting the engine again", || operator.set_transit_engine(&settings, soon())).await?;
        let walk = self.store.insist("a walk after the restore", || operator.retire_generations(self.key_name)).await?;
        let removal = self.store.command(|| operator.remove_transit_engine(soon())).await;
        same("the removal of an engine that only objects need", removal.ok(), None)?;
        same("what it takes out of the engine, and whether it objects", (walk.rewrapped, walk.obstacle.is_some()), (0, true))
    }

    fn encrypted(&self, method: &str, key: &str) -> Request {
        let request = Request::object(method, BUCKET, key);
        match self.key_name {
            DEFAULT_KEY => request.header(FORM, "AES256"),
            name => request.header(FORM, "aws:kms").header("x-amz-server-side-encryption-aws-kms-key-id", name),
        }
    }

    /// Adds `count` objects, inline and in blobs, with growing pauses.
    async fn write(&mut self, count: u64) -> Verdict {
        for nth in 0..count {
            let key = self.objects.len().to_string();
            let content = Content::repeating(self.store.random.random(), if nth % 2 == 0 { 70_000 } else { 100 });
            let client = self.store.client();
            repeated("an encrypted write", || client.put_with(self.encrypted("PUT", &key).source(content))).await?;
            self.objects.insert(key, content);
            sleep(Duration::from_millis(20 * nth * nth)).await;
        }
        Ok(())
    }

    async fn read_all(&mut self) -> Verdict {
        for (key, content) in &self.objects {
            self.store.reads_as(key, *content).await?;
        }
        Ok(())
    }

    /// The status must remember what the move has met, although no client reads and all nodes restart. A later move ends that.
    async fn move_without_the_former_key(&self) -> Verdict {
        let operator = self.store.cluster.following_operator();
        self.engine.set_fault(Some(EngineFault::KeyDeleted));
        repeated("a move that meets undecryptable objects", || async {
            let outcome = operator.move_key(self.key_name, None).await.map_err(|error| error.to_string());
            demand(outcome.as_ref().is_err_and(|text| text.contains("left under former generations")), || format!("{outcome:?}"))
        })
        .await?;
        self.restart_all().await;
        repeated("the status", || async {
            let checks = operator.overview(soon()).await.checks();
            let has_alarm = checks.iter().any(|row| row.code == "keys-usable" && row.result == CheckResult::Failed);
            demand(has_alarm, || "it does not name the objects that cannot be decrypted".to_owned())
        })
        .await?;
        self.engine.set_fault(None);
        Ok(())
    }

    /// The nodes forget their unwrapped keys.
    async fn restart_all(&self) {
        self.store.cluster.machines.iter().for_each(Machine::kill);
        sleep(Duration::from_secs(1)).await;
        self.store.cluster.machines.iter().for_each(Machine::restart);
    }

    /// Waits until the status gives `cause` for failing requests, or without one until it finds no fault with the keys.
    async fn await_status(&self, cause: Option<&str>) -> Verdict {
        let operator = self.store.cluster.following_operator();
        repeated("the status", || async {
            let mut open = operator.overview(soon()).await.checks();
            open.retain(|row| row.result != CheckResult::Passed);
            let is_right = match cause {
                Some(cause) => open.iter().any(|row| row.code == "transit-keys-usable" && row.text.contains(cause)),
                None => !open.iter().any(|row| row.code.starts_with("transit-") || row.code == "key-moves-finished"),
            };
            let counts_losses = open.iter().any(|row| matches!(row.code, "objects-readable" | "keys-usable"));
            demand(is_right && !counts_losses, || format!("with the cause {cause:?}, it has {open:?}"))
        })
        .await
    }

    fn drives(&self) -> Vec<SimDrive> {
        self.store.cluster.machines.iter().flat_map(Machine::drives).cloned().collect()
    }

    /// How many encrypted objects an export reads from images of the drives: with the engine alone, or with the store secret alone.
    async fn exported(&self, with_engine: bool) -> Result<usize, String> {
        // Lets the last commits reach all replicas.
        sleep(Duration::from_secs(5)).await;
        let images = self.drives().iter().map(|drive| drive.copy(&format!("image-of-{}", drive.label())).mount()).collect();
        let mut request = ExportRequest::new(images, SimDrive::new("export-scratch", 1 << 30).mount());
        request.transit_engine = with_engine.then(Engine::settings);
        request.store_secret = (!with_engine).then(|| Site::Drill.secrets().store);
        let mut files = MemoryDestination::default();
        export(request, &mut files, &ExportProgress::default()).await?;
        let mut opened = 0;
        for (key, content) in &self.objects {
            let (_, body) = files.versions.iter().find(|(version, _)| version.key == *key).ok_or("the export does not list an object")?;
            opened += usize::from(body.as_ref().is_ok_and(|bytes| content.bytes() == *bytes));
        }
        Ok(opened)
    }

    /// Searches all files for secrets. The `plain` object shows that the search works.
    fn search_drives(&self, plain: Content) -> Verdict {
        let mut secrets = vec![(plain.bytes().to_vec(), "the plain object"), (TOKEN_PREFIX.as_bytes().to_vec(), "a token")];
        secrets.extend(self.objects.values().map(|content| (content.bytes().to_vec(), "an encrypted object")));
        for text in self.engine.plain_texts() {
            secrets.push((done("decoding a key", BASE64_STANDARD.decode(&text))?, "an unwrapped key"));
            secrets.push((text.into_bytes(), "an unwrapped key"));
        }
        let samples = BTreeMap::from_iter(secrets.iter().map(|(bytes, what)| (&bytes[..SAMPLE_BYTES], *what)));
        let mut found = BTreeSet::new();
        for drive in self.drives() {
            for entry in drive.files() {
                let Ok(file) = drive.inspect().open(&entry.name, Open::Existing) else { continue };
                let bytes = done("reading a file", file.len().and_then(|length| file.read_new(0, length as usize)))?;
                // Most of a file is allocated ahead.
                let written = Vec::from_iter(bytes.chunks(512).filter(|sector| **sector != [0_u8; 512])).concat();
                found.extend(written.windows(SAMPLE_BYTES).filter_map(|window| samples.get(window).copied()));
            }
        }
        same("what the drives show", found, BTreeSet::from(["the plain object"]))
    }
}
