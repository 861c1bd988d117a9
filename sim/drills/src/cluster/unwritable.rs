//! The drill of drives that cannot create slots, on one machine with six drives. Every volume of `rs(4,2)` needs all of them.
//! It also follows `requests-succeed` through its whole course, tries to raise that check by load, and has the status count a volume that
//! was emptied during an outage. On three drives, it damages the only file of a volume that could not be built.

use super::backup::{repeated, soon};
use super::{BUCKET, DATA, PARITY, Store, on_own_machine, served};
use crate::{Verdict, demand, done, same};
use jepsen_like::s3::{Auth, Content, Request};
use node_health::check::CheckResult;
use node_health::overview::Overview;
use protocol::Scheme;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::SimDrive;
use runtime::time::{now, since, sleep, sleep_until};
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::plan::{Knobs, Shape};
use std::time::Duration;

/// The end of the names of slot files that are being created.
const NEW_SLOTS: &str = ".slot.new";
/// The offsets of the two copies of a slot file's header.
const SLOT_HEADERS_AT: [u64; 2] = [0, 4096];
const BLOB_BYTES: usize = 40_000;
/// An overload: the drives take about one upload in two seconds.
const UPLOADERS: usize = 40;
const UPLOAD_BYTES: u64 = 512 << 10;
const SLOW_BYTES_PER_S: u64 = 64 << 10;
/// The three attempts of an SDK take about this long.
const PUT_MAX: Duration = Duration::from_secs(15);
/// Requests that have failed for this long fail `requests-succeed`, until this long after the last one.
const FAILING_MIN: Duration = Duration::from_secs(60);
const PROBLEM_FOR: Duration = Duration::from_secs(120);
/// Longer than a look at the status takes, and than the test writes that close a drive.
const MARGIN: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, Debug)]
enum Trial {
    OneDrive,
    MostDrives,
    EmptiedVolume,
    Overload,
    UnopenableSlots,
    HalfBuiltVolume,
}

pub(crate) async fn run(seed: u64, random: ChaCha12Rng) -> Verdict {
    let trial = [Trial::OneDrive, Trial::MostDrives, Trial::EmptiedVolume, Trial::Overload, Trial::UnopenableSlots][(seed % 5) as usize];
    let trial = if seed.is_multiple_of(10) { Trial::HalfBuiltVolume } else { trial };
    // With one parity shard, two drives make a volume unreadable and leave the metadata its majority.
    let (k, m) = if matches!(trial, Trial::EmptiedVolume) { (2, 1) } else { (DATA, PARITY) };
    let shape = Shape { zones: 1, nodes_per_zone: 1, drives_per_node: 6, scheme: Scheme::ReedSolomon { k, m } };
    let two_copies = Shape { drives_per_node: 3, scheme: Scheme::Replicas { n: 2 }, ..shape };
    let shape = if matches!(trial, Trial::HalfBuiltVolume) { two_copies } else { shape };
    let knobs = Knobs { partitions: 1, collect_after_ms: 2_000, ..Knobs::usual(&shape) };
    on_own_machine("unwritable-drill", Outsider::StoreDrill, async move {
        let mut store = Store { cluster: Cluster::start_at(Site::Drill, seed, &shape, &knobs), random };
        let verdict = async {
            create_buckets(store.client(), vec![BUCKET.to_owned()], soon()).await?;
            store.await_level().await?;
            store.await_well().await?;
            match trial {
                Trial::OneDrive => store.one_drive_is_closed().await,
                Trial::MostDrives => store.needed_drives_stay_open().await,
                Trial::UnopenableSlots => store.slow_downs_of_unopenable_slots_count().await,
                Trial::Overload => store.overload_raises_no_check().await,
                Trial::EmptiedVolume => store.emptied_volume_is_not_unreadable().await,
                Trial::HalfBuiltVolume => store.half_built_volume_is_written_off().await,
            }
        }
        .await;
        store.end(trial, verdict).await
    })
    .await
}

impl Store {
    async fn one_drive_is_closed(&mut self) -> Verdict {
        let drive = self.drawn_drives(1).remove(0);
        drive.set_refuses_opens(Some("slots"));
        let client = self.client();
        demand(client.put(BUCKET, "key", blob()).await.is_err(), || "a volume is built without a descriptor for a slot".to_owned())?;
        sleep(MARGIN).await;
        same("the drives that are closed for a lack of descriptors", self.fetch_status().await.closed(), Vec::new())?;
        drive.set_refuses_opens(None);
        self.await_well().await?;

        drive.set_refuses_writes(&[NEW_SLOTS]);
        let begun = now();
        let content = self.put("key", BLOB_BYTES).await?;
        demand(since(begun) < PUT_MAX, || format!("a PUT beside an unwritable drive took {:?}", since(begun)))?;
        let closed = self.fetch_status().await.closed();
        demand(matches!(&closed[..], [(_, why)] if why.contains("refuses writes")), || format!("the closed drives are {closed:?}"))?;
        self.reads_as("key", content).await
    }

    async fn needed_drives_stay_open(&mut self) -> Verdict {
        let drives = self.drawn_drives(4);
        drives.iter().for_each(|drive| drive.set_refuses_writes(&[NEW_SLOTS]));
        let client = self.client();
        let (mut first_failure, mut failures) = (None, 0);
        let last_failure = loop {
            demand(client.put(BUCKET, "key", blob()).await.is_err(), || "a blob is stored on drives that create no slots".to_owned())?;
            let failed = now();
            failures += 1;
            let lasted = since(*first_failure.get_or_insert(failed));
            // Other kinds of request go on, and hide nothing.
            let small = self.put("small", 100).await?;
            self.reads_as("small", small).await?;
            let open = self.open_checks().await;
            if failures >= 5 && lasted >= FAILING_MIN + MARGIN {
                same("the open checks", open, vec!["drive-writes", "requests-succeed"])?;
                break failed;
            }
            let is_early = failures < 5 || lasted < FAILING_MIN - MARGIN;
            demand(!(is_early && open.contains(&"requests-succeed")), || format!("{failures} failures in {lasted:?} fail the check"))?;
            sleep(Duration::from_millis(self.random.random_range(0..3_000))).await;
        };
        let ready = client.send(&Request::new("GET", "/health/ready").auth(Auth::Anonymous)).await;
        same("the answer of /health/ready", done("/health/ready", ready)?.status, 200)?;

        drives.iter().for_each(|drive| drive.set_refuses_writes(&[]));
        sleep_until(last_failure + PROBLEM_FOR - MARGIN).await;
        same("the open checks just before two minutes have passed", self.open_checks().await, vec!["requests-succeed"])?;
        sleep_until(last_failure + PROBLEM_FOR + MARGIN).await;
        same("the open checks after two minutes", self.open_checks().await, vec!["requests-resumed"])?;
        self.put("key", BLOB_BYTES).await?;
        same("the open checks after a success", self.open_checks().await, Vec::new())
    }

    /// After a start, the open volume has a slot that its drive cannot open. Uploads wait for it, as they would under overload.
    async fn slow_downs_of_unopenable_slots_count(&mut self) -> Verdict {
        self.put("key", BLOB_BYTES).await?;
        self.cluster.machines[0].kill();
        self.drawn_drives(1)[0].set_refuses_opens(Some("slots"));
        self.cluster.machines[0].restart();
        let client = self.client();
        served("a HEAD", || client.head(BUCKET, "key")).await?;
        let end = now() + FAILING_MIN * 3;
        while !self.open_checks().await.contains(&"requests-succeed") {
            let outcome = client.put(BUCKET, "key", blob()).await;
            demand(outcome.is_err() && now() < end, || format!("an upload ends with {outcome:?}, and `requests-succeed` passes"))?;
        }
        Ok(())
    }

    /// Slow drives get many times the uploads that they can take, and another client keeps writing to a bucket that does not exist.
    async fn overload_raises_no_check(&mut self) -> Verdict {
        self.put("key", BLOB_BYTES).await?;
        self.cluster.machines[0].drives().iter().for_each(|drive| drive.set_bandwidth("slots", SLOW_BYTES_PER_S));
        let end = now() + FAILING_MIN * 2;
        let upload = |number: usize| {
            let client = self.cluster.client(0).with_timeout(FAILING_MIN);
            async move {
                let mut slow_downs = 0;
                while now() < end {
                    let bucket = if number == 0 { "missing" } else { BUCKET };
                    let outcome = client.put(bucket, &format!("key-{number}"), Content::repeating(1, UPLOAD_BYTES)).await;
                    slow_downs += usize::from(outcome.is_err_and(|error| error.code() == Some("SlowDown")));
                    sleep(Duration::from_secs(1)).await;
                }
                slow_downs
            }
        };
        let watch = async {
            while now() < end {
                demand(!self.open_checks().await.contains(&"requests-succeed"), || "load has raised `requests-succeed`".to_owned())?;
                sleep(Duration::from_secs(1)).await;
            }
            Ok::<(), String>(())
        };
        let (slow_downs, verdict) = futures::future::join(futures::future::join_all((0..UPLOADERS).map(upload)), watch).await;
        verdict?;
        let slow_downs: usize = slow_downs.into_iter().sum();
        demand(slow_downs >= UPLOADERS, || format!("only {slow_downs} uploads got SlowDown, so the store was not overloaded"))
    }

    async fn emptied_volume_is_not_unreadable(&mut self) -> Verdict {
        self.put("key", BLOB_BYTES).await?;
        self.shards().iter().take(2).for_each(|shard| shard.drive.set_gone(Some("it was pulled")));
        self.await_unreadable_volumes(1).await?;
        let client = self.client();
        served("the deletion", || client.delete(BUCKET, "key")).await?;
        self.await_unreadable_volumes(0).await
    }

    /// No slot of the volume can list its blobs, so only the records show that it has none.
    async fn half_built_volume_is_written_off(&mut self) -> Verdict {
        let drives = self.drawn_drives(3);
        let (sound, refusing) = drives.split_first().expect("there are three");
        let slot_files = || Vec::from_iter(sound.files().into_iter().filter(|file| file.name.ends_with(".slot")));
        refusing.iter().for_each(|drive| drive.set_refuses_opens(Some("slots")));
        let client = self.client();
        repeated("a PUT that leaves one file", || async {
            let outcome = client.put(BUCKET, "key", blob()).await;
            demand(outcome.is_err() && !slot_files().is_empty(), || format!("no volume is half built: {outcome:?}"))
        })
        .await?;

        let machine = self.cluster.machines[0].clone();
        machine.kill();
        refusing.iter().for_each(|drive| drive.set_refuses_opens(None));
        for file in slot_files() {
            for header in SLOT_HEADERS_AT {
                done("the rot of a header", sound.rot(&file.name, header, 8, &mut self.random))?;
            }
        }
        machine.restart();
        let is_written_off = || runtime::side::probes().contains_key("repair-volume-unreferenced");
        repeated("the write-off", || async { demand(is_written_off(), || "no volume is written off".to_owned()) }).await?;
        self.await_well().await
    }

    /// Both ways to count volumes must come to `count`, while two drives are closed.
    async fn await_unreadable_volumes(&self, count: u64) -> Verdict {
        repeated("counting the unreadable volumes", || async {
            for status in [self.fetch_status().await, self.cluster.operator().overview(now() + MARGIN).await] {
                let json: serde_json::Value = done("the status", serde_json::from_str(&status.json()))?;
                demand(status.closed().len() == 2 && json["volumes"]["unreadable"] == count, || format!("not {count} in:\n{status}"))?;
            }
            Ok::<(), String>(())
        })
        .await
    }

    fn drawn_drives(&mut self, count: usize) -> Vec<SimDrive> {
        self.cluster.machines[0].drives().sample(&mut self.random, count).cloned().collect()
    }

    async fn fetch_status(&self) -> Overview {
        self.cluster.operator().brief_overview(&[], now() + MARGIN).await
    }

    /// The codes of the required checks, and of the warning about requests, that do not pass.
    async fn open_checks(&self) -> Vec<&'static str> {
        let mut rows = self.fetch_status().await.checks();
        rows.retain(|row| row.result != CheckResult::Passed && (row.severity.is_required() || row.code == "requests-resumed"));
        rows.dedup_by_key(|row| row.code);
        rows.iter().map(|row| row.code).collect()
    }

    async fn await_well(&self) -> Verdict {
        repeated("the status", || async { same("the open checks", self.open_checks().await, Vec::new()) }).await
    }
}

fn blob() -> Content {
    Content::repeating(1, BLOB_BYTES as u64)
}
