//! The drill of the audit stream. Two access keys change objects in a store of one node, between faults of the node, of its drives and of
//! the receiver of its audit webhook. The drill notes each change that the store has acknowledged or shows.
//!
//! - No change has two records, and each record names the key that signed the request.
//! - A change without a record lies in a gap that the node reports. No gap excuses a change that was made well before the next fault.
//! - The receiver gets each record that the node still has, and for every other change its record or a gap.
//! - Without faults there is no gap. Small rings stay within their size, and a restart does not post old records again.

use super::backup::{repeated, soon};
use super::{BUCKET, Store, on_own_machine, until};
use crate::{Verdict, demand, done, same};
use gateway::audit::{AuditFilter, AuditGap, AuditPage, AuditQuery, AuditRing, PAGE_RECORDS_MAX};
use jepsen_like::s3::{Client, Credentials};
use protocol::Scheme;
use rand::RngExt;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::{Machine, SimDrive};
use runtime::time::{now, sleep, timeout};
use serde_json::Value;
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::plan::{Knobs, Shape};
use sim::receiver::Receiver;
use std::collections::BTreeMap;
use std::time::Duration;

const FOLDER: &str = "audit-records/";
const WEBHOOK: &str = "audit";
/// The ring of deletions then has four files of one block.
const TINY_BYTES: u64 = 64 << 10;
/// A record is on a drive after so long, or has been given up.
const WRITTEN: Duration = Duration::from_millis(2_500);
/// After so long, a client gives a request up. It never repeats one, so each change has one request.
const REQUEST_WAIT: Duration = Duration::from_secs(2);
/// Longer than the longest pause between two posts, and the wait for a file that cannot be read.
const DELIVERED: Duration = Duration::from_mins(5);
/// Enough for a few refused posts, and for the note of the cursors.
const CURSORS_KEPT: Duration = Duration::from_secs(25);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Trial {
    Faultless,
    Faults,
    /// The same faults.
    TinyRings,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Disturbance {
    OrderlyRestart,
    InterruptedBatch,
    Kill,
    PowerCut,
    /// No drive takes records, but all take everything else.
    RefusedWrites,
    /// The drive with the newest records is full, and the others nearly.
    FullDrive,
    HungDrive,
}

/// An operation and a key. No two requests have the same.
type ChangeName = (String, String);

struct Change {
    name: ChangeName,
    access_key: String,
    /// By the node's clock: before the request, and after it has ended.
    from_ms: u64,
    until_ms: u64,
    /// No fault followed until its record had to be on a drive.
    is_calm: bool,
}

/// A gap as the receiver got it.
#[derive(Debug)]
struct PostedGap {
    ring: String,
    from_ms: u64,
    until_ms: u64,
    cause: String,
}

/// What the receiver has accepted.
#[derive(Default)]
struct Posted {
    /// With their access keys.
    records: BTreeMap<ChangeName, String>,
    gaps: Vec<PostedGap>,
}

struct AuditTrial {
    store: Store,
    trial: Trial,
    receiver: Receiver,
    /// Access keys and their secrets.
    signers: Vec<(String, String)>,
    changes: Vec<Change>,
    /// The number of prefixes that were used for keys.
    prefixes: usize,
}

pub(crate) async fn run(seed: u64, random: ChaCha12Rng) -> Verdict {
    let trial = [Trial::Faultless, Trial::Faults, Trial::TinyRings][(seed % 3) as usize];
    let shape = Shape { zones: 1, nodes_per_zone: 1, drives_per_node: 3, scheme: Scheme::ReedSolomon { k: 2, m: 1 } };
    let knobs = Knobs { partitions: 1, ..Knobs::usual(&shape) };
    on_own_machine("audit-drill", Outsider::StoreDrill, async move {
        let store = Store { cluster: Cluster::start_at(Site::Drill, seed, &shape, &knobs), random };
        if trial == Trial::TinyRings {
            store.cluster.retune(|settings| settings.audit.bytes = Some(TINY_BYTES));
        }
        let mut audit = AuditTrial { store, trial, receiver: Receiver::start(seed), signers: Vec::new(), changes: Vec::new(), prefixes: 0 };
        let verdict = audit.go_through().await;
        audit.store.end(trial, verdict).await
    })
    .await
}

impl AuditTrial {
    async fn go_through(&mut self) -> Verdict {
        use Disturbance::*;
        self.found_store().await?;
        let mut disturbances = vec![OrderlyRestart, InterruptedBatch];
        if self.trial != Trial::Faultless {
            disturbances.extend([Kill, PowerCut, RefusedWrites, FullDrive, HungDrive]);
        }
        disturbances.shuffle(&mut self.store.random);
        for (round, disturbance) in disturbances.into_iter().enumerate() {
            let is_refusing = self.trial != Trial::Faultless && (round == 1 || self.store.random.random_ratio(1, 3));
            self.receiver.open(WEBHOOK, (!is_refusing).then_some(0));
            self.change_objects(true).await;
            sleep(WRITTEN).await;
            self.disturb(disturbance).await.map_err(|text| format!("{disturbance:?}: {text}"))?;
            self.await_service().await?;
        }
        // The node then has all its drives again.
        self.restart_in_order().await?;
        self.receiver.open(WEBHOOK, Some(0));
        self.change_objects(true).await;
        let calm = self.changes.iter().filter(|change| change.is_calm).count();
        demand(calm >= 30, || format!("the store has acknowledged only {calm} changes between the faults"))?;

        let recorded = self.judge_rings().await?;
        self.judge_posts(&recorded).await?;
        self.judge_cursors().await
    }

    async fn found_store(&mut self) -> Verdict {
        create_buckets(self.store.cluster.client(0), vec![BUCKET.to_owned()], soon()).await?;
        self.store.await_level().await?;
        let operator = self.store.cluster.operator();
        for name in ["one", "other"] {
            let issued = done("a new access key", operator.create_identity(name, soon()).await)?;
            self.signers.push((issued.identity.access_key.clone(), issued.secret_key.clone()));
        }
        let batch_size = self.store.random.random_range(4..40);
        let webhook = Receiver::webhook(WEBHOOK, 0);
        done("a new audit webhook", operator.add_audit_target(WEBHOOK, &webhook, batch_size, false, soon()).await)?;
        self.await_service().await
    }

    async fn disturb(&mut self, disturbance: Disturbance) -> Verdict {
        let machine = self.machine();
        match disturbance {
            Disturbance::OrderlyRestart => {
                // The stop must write these at once.
                self.change_objects(true).await;
                self.restart_in_order().await?;
            }
            Disturbance::InterruptedBatch => self.interrupt_a_batch().await?,
            Disturbance::Kill | Disturbance::PowerCut => {
                self.change_objects(false).await;
                if disturbance == Disturbance::Kill {
                    machine.kill()
                } else {
                    machine.cut_power(&mut self.store.random)
                }
                machine.restart();
            }
            Disturbance::RefusedWrites => {
                machine.drives().iter().for_each(|drive| drive.set_refuses_writes(&[FOLDER]));
                self.change_objects(false).await;
                sleep(WRITTEN).await;
                machine.drives().iter().for_each(|drive| drive.set_refuses_writes(&[]));
            }
            Disturbance::FullDrive => {
                machine.drives().iter().for_each(|drive| drive.set_free(Some(200 << 20)));
                self.newest_drive()?.set_free(Some(512 << 10));
                // Another drive takes the records.
                self.change_objects(true).await;
                sleep(WRITTEN).await;
                machine.drives().iter().for_each(|drive| drive.set_free(None));
            }
            Disturbance::HungDrive => {
                let drive = self.newest_drive()?;
                drive.set_stuck(true);
                self.change_objects(false).await;
                sleep(Duration::from_secs(self.store.random.random_range(1..9))).await;
                drive.set_stuck(false);
            }
        }
        Ok(())
    }

    /// Writes a few objects, and deletes them alone and in a batch. A request may fail.
    async fn change_objects(&mut self, is_calm: bool) {
        let (client, access_key) = self.draw_signer();
        let (_, mut keys) = self.put_objects(&client, &access_key, is_calm).await;
        let batch = keys.split_off(2);
        for key in keys {
            let from_ms = self.now_ms();
            if client.delete(BUCKET, &key).await.is_ok() {
                self.note("DeleteObject", key, &access_key, from_ms, is_calm);
            }
        }
        let from_ms = self.now_ms();
        let Ok(failed) = client.delete_objects(BUCKET, &batch).await else { return };
        for key in batch.into_iter().filter(|key| !failed.iter().any(|(other, _)| other == key)) {
            self.note("DeleteObjects", key, &access_key, from_ms, is_calm);
        }
    }

    /// The client leaves while the drives hold up its DeleteObjects. Each key that is gone afterwards counts as a change.
    async fn interrupt_a_batch(&mut self) -> Verdict {
        let (client, access_key) = self.draw_signer();
        let (prefix, keys) = self.put_objects(&client, &access_key, true).await;
        let before = repeated("a listing", || client.list_all(BUCKET, &prefix, 1000)).await?;
        let from_ms = self.now_ms();
        self.machine().drives().iter().for_each(|drive| drive.delay(Duration::from_millis(300)));
        let answer = timeout(Duration::from_millis(100), client.delete_objects(BUCKET, &keys)).await;
        demand(answer.is_err(), || "the batch has ended although the drives stood still".to_owned())?;
        drop(client);
        sleep(WRITTEN).await;
        let client = self.store.cluster.client(0);
        let after = repeated("a listing", || client.list_all(BUCKET, &prefix, 1000)).await?;
        for row in before.into_iter().filter(|row| !after.iter().any(|left| left.key == row.key)) {
            self.note("DeleteObjects", row.key, &access_key, from_ms, true);
        }
        Ok(())
    }

    /// Tries to write a few objects under a new prefix. Returns it, and all their keys.
    async fn put_objects(&mut self, client: &Client, access_key: &str, is_calm: bool) -> (String, Vec<String>) {
        self.prefixes += 1;
        let prefix = format!("{}/", self.prefixes);
        let count = self.store.random.random_range(5..9);
        let keys = Vec::from_iter((0..count).map(|number: u32| format!("{prefix}{number}")));
        for key in &keys {
            let from_ms = self.now_ms();
            if client.put(BUCKET, key, "bytes").await.is_ok() {
                self.note("PutObject", key.clone(), access_key, from_ms, is_calm);
            }
        }
        (prefix, keys)
    }

    fn note(&mut self, operation: &str, key: String, access_key: &str, from_ms: u64, is_calm: bool) {
        let until_ms = self.now_ms();
        self.changes.push(Change { name: (operation.to_owned(), key), access_key: access_key.to_owned(), from_ms, until_ms, is_calm });
    }

    /// Returns the changes that the node has records of, with their access keys.
    async fn judge_rings(&self) -> Result<BTreeMap<ChangeName, String>, String> {
        let mut recorded = BTreeMap::new();
        for ring in AuditRing::ALL {
            let page = self.read_ring(ring).await?;
            demand(self.trial != Trial::Faultless || page.gaps.is_empty(), || format!("{ring:?} has the gaps {:?}", page.gaps))?;
            if ring == AuditRing::Deletions {
                same("whether the ring of deletions has wrapped", page.has_wrapped, self.trial == Trial::TinyRings)?;
            }
            for record in page.records.iter().filter(|record| record.key.contains('/')) {
                let earlier = recorded.insert((record.operation.clone(), record.key.clone()), record.access_key.clone());
                demand(earlier.is_none(), || format!("{record:?} is the second record of its request"))?;
            }
            for change in self.changes.iter().filter(|change| change.ring() == ring) {
                if let Some(access_key) = recorded.get(&change.name) {
                    same(&format!("the access key of {:?}", change.name), access_key, &change.access_key)?;
                    continue;
                }
                let may_wrap = self.trial == Trial::TinyRings && page.has_wrapped;
                let is_dropped = may_wrap && page.reaches_ms.is_some_and(|reaches_ms| change.from_ms <= reaches_ms);
                let is_in_gap = !change.is_calm && page.gaps.iter().any(|gap| change.overlaps(gap.from_ms, gap.until_ms));
                demand(is_dropped || is_in_gap, || format!("{} has no record. The gaps are {:?}", change.describe(), page.gaps))?;
            }
        }
        let files = Vec::from_iter(self.machine().drives().iter().flat_map(SimDrive::files));
        let bytes: u64 = files.iter().filter(|file| file.name.starts_with(FOLDER)).map(|file| file.bytes).sum();
        demand(self.trial != Trial::TinyRings || bytes <= TINY_BYTES, || format!("the rings take {bytes} bytes"))?;
        Ok(recorded)
    }

    async fn judge_posts(&self, recorded: &BTreeMap<ChangeName, String>) -> Verdict {
        let deadline = now() + DELIVERED;
        let mut posted = Posted::default();
        loop {
            posted.add(&self.receiver)?;
            let is_lacking = |change: &&Change| !posted.accounts_for(change, recorded.contains_key(&change.name));
            let Some(change) = self.changes.iter().find(is_lacking) else { break };
            demand(now() < deadline, || format!("{} was never posted. The posted gaps are {:?}", change.describe(), posted.gaps))?;
            sleep(Duration::from_secs(1)).await;
        }
        for change in &self.changes {
            let access_key = posted.records.get(&change.name).unwrap_or(&change.access_key);
            same(&format!("the posted access key of {:?}", change.name), access_key, &change.access_key)?;
        }
        demand(self.trial != Trial::Faultless || posted.gaps.is_empty(), || format!("the receiver got the gaps {:?}", posted.gaps))?;
        self.receiver.wrong().map_or(Ok(()), Err)
    }

    /// Once all is posted, a kill must not bring it again.
    async fn judge_cursors(&self) -> Verdict {
        sleep(CURSORS_KEPT).await;
        self.receiver.take_posts();
        self.machine().kill();
        self.machine().restart();
        self.await_service().await?;
        sleep(2 * WRITTEN).await;
        let mut posted = Posted::default();
        posted.add(&self.receiver)?;
        let repeat = self.changes.iter().find(|change| posted.records.contains_key(&change.name));
        repeat.map_or(Ok(()), |change| Err(format!("{} is posted again long after it was accepted", change.describe())))
    }

    /// All pages as one.
    async fn read_ring(&self, ring: AuditRing) -> Result<AuditPage, String> {
        let stream = self.store.cluster.node(0).ok_or("the node does not run")?.audit().clone();
        let reading = self.machine().spawn(async move {
            let mut query =
                AuditQuery { ring, filter: AuditFilter::default(), newest_first: false, cursor: None, records_max: PAGE_RECORDS_MAX };
            let mut records = Vec::new();
            let mut gaps: Vec<AuditGap> = Vec::new();
            loop {
                let mut page = stream.read(&query).await?;
                records.append(&mut page.records);
                gaps.append(&mut page.gaps);
                if page.is_last {
                    return Ok::<_, String>(AuditPage { records, gaps, ..page });
                }
                query.cursor = Some(page.next);
            }
        });
        reading.await
    }

    async fn restart_in_order(&self) -> Verdict {
        let machine = self.machine();
        self.store.cluster.stop(0);
        until(|| Ok((!machine.is_dead()).then(|| "the node has not stopped".to_owned()))).await?;
        machine.restart();
        self.await_service().await
    }

    /// Waits until both keys can write. The key of this object has no slash, so it is no change of the drill.
    async fn await_service(&self) -> Verdict {
        for index in 0..self.signers.len() {
            let client = self.client_of(index);
            repeated("a write", || client.put(BUCKET, "probe", "bytes")).await?;
        }
        Ok(())
    }

    /// A client with connections of its own, and its access key.
    fn draw_signer(&mut self) -> (Client, String) {
        let index = self.store.random.random_range(0..self.signers.len());
        (self.client_of(index), self.signers[index].0.clone())
    }

    fn client_of(&self, index: usize) -> Client {
        let (access_key, secret_key) = &self.signers[index];
        self.store.cluster.client(0).with_credentials(Credentials::new(access_key.as_str(), secret_key.as_str())).with_timeout(REQUEST_WAIT)
    }

    /// The drive with the newest file of deletions. Their names sort by age.
    fn newest_drive(&self) -> Result<SimDrive, String> {
        let start = format!("{FOLDER}{}", AuditRing::Deletions.name());
        let newest = |drive: &SimDrive| drive.files().into_iter().map(|file| file.name).filter(|name| name.starts_with(&start)).max();
        let machine = self.machine();
        let drive = machine.drives().iter().filter_map(|drive| Some((newest(drive)?, drive))).max_by_key(|(name, _)| name.clone());
        drive.map(|(_, drive)| drive.clone()).ok_or_else(|| "no drive has a file of deletions".to_owned())
    }

    fn machine(&self) -> Machine {
        self.store.cluster.machines[0].clone()
    }

    fn now_ms(&self) -> u64 {
        self.machine().wall_ms().0
    }
}

impl Change {
    fn ring(&self) -> AuditRing {
        if self.name.0 == "PutObject" { AuditRing::Requests } else { AuditRing::Deletions }
    }

    fn overlaps(&self, from_ms: u64, until_ms: u64) -> bool {
        from_ms <= self.until_ms && self.from_ms <= until_ms
    }

    fn describe(&self) -> String {
        format!("{:?}, from {} to {} ms,", self.name, self.from_ms, self.until_ms)
    }
}

impl Posted {
    /// Takes what `receiver` has accepted since the last call.
    fn add(&mut self, receiver: &Receiver) -> Verdict {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        for post in receiver.take_posts() {
            for line in post.body.lines() {
                let message: Value = done("parsing a posted line", serde_json::from_str(line))?;
                let gap = &message["keepstone"]["gap"];
                if let (Some(from_ms), Some(until_ms)) = (gap["from_ms"].as_u64(), gap["until_ms"].as_u64()) {
                    self.gaps.push(PostedGap { ring: text(&message["keepstone"]["ring"]), from_ms, until_ms, cause: text(&gap["cause"]) });
                } else {
                    self.records.insert((text(&message["api"]["name"]), text(&message["api"]["object"])), text(&message["accessKey"]));
                }
            }
        }
        Ok(())
    }

    /// Whether the receiver has the record of `change`, or a gap for it. Only a file that was gone excuses one that `is_recorded`.
    fn accounts_for(&self, change: &Change, is_recorded: bool) -> bool {
        let excuses = |gap: &PostedGap| {
            let is_of_file = matches!(gap.cause.as_str(), "wrapped" | "unreadable");
            gap.ring == change.ring().name() && change.overlaps(gap.from_ms, gap.until_ms) && (is_of_file || !is_recorded)
        };
        self.records.contains_key(&change.name) || self.gaps.iter().any(excuses)
    }
}
