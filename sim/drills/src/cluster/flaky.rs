//! The drill of failing calls. Scrub, rebuild, audit, garbage collection and lifecycles all have work, while the calls of every node fail,
//! hang or lose their replies: singly, or all of one method for some seconds. Silence must never be taken for an answer.
//!
//! Shards rot, a drive goes and a node loses power. No rebuilt slot may lack a shard, and no file may stay unsynced, except those that are
//! synced late by design. Afterwards all shards must return, and all other blobs must go.
//!
//! Always holds: an object that is kept never loses a shard but by the drill's own faults, and no node reports a loss.

use super::shards::{BLOB_BYTES, intact_slots};
use super::{BUCKET, DATA, PARITY, PATIENCE, Store, on_own_machine, served, until, until_done};
use crate::flaky::flaky;
use crate::{Verdict, demand, same};
use futures::TryFutureExt;
use jepsen_like::s3::{Client, Content, Error, Request};
use protocol::{BlobId, Scheme, VolumeId};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::Machine;
use runtime::{task, time};
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::plan::{Knobs, Shape};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const OBJECT_BYTES: usize = 40_000;
/// So many are kept that the list of a slot has several small pages.
const KEPT: usize = 24;
/// So many are deleted, so many expire, and so many are written while calls fail.
const PASSING: usize = 3;
const LOOK: Duration = Duration::from_millis(250);
/// Looks at the drives while calls fail.
const LOOKS: usize = 100;
/// A file stays unsynced for no more looks in a row.
const UNSYNCED_MAX: usize = 6;
/// Ends of names. A state is synced at checkpoints, and a slot that is being filled at its end. The others never are.
const SYNCED_LATE: [&str; 4] = [".redb", ".target", ".tail", "scrubbed"];
/// A day lasts some seconds.
const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><ID>old</ID><Filter><Prefix>expired/</Prefix></Filter><Status>Enabled</Status>\
    <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    ShardsRot,
    DriveFails,
    /// It comes back when calls work again.
    DriveLeaves,
    PowerFails,
}

/// What must outlast the drill.
#[derive(Default)]
struct Kept {
    objects: Vec<(String, Content)>,
    /// The most intact shards that each of their blobs has had since the last fault.
    shards: BTreeMap<BlobId, usize>,
}

pub(crate) async fn run(seed: u64, random: ChaCha12Rng) -> Verdict {
    let shape = Shape { zones: 3, nodes_per_zone: 1, drives_per_node: 3, scheme: Scheme::ReedSolomon { k: DATA, m: PARITY } };
    let knobs = Knobs {
        partitions: 2,
        blob_bytes: BLOB_BYTES,
        rebuild_after_ms: 2_000,
        scrub_within_ms: 6_000,
        collect_after_ms: 500,
        audit_after_ms: 3_000,
        day_ms: Some(5_000),
        ..Knobs::usual(&shape)
    };
    on_own_machine("flaky-drill", Outsider::FlakyDrill, async move {
        let mut store = Store { cluster: Cluster::start_at(Site::FlakyDrill, seed, &shape, &knobs), random };
        let mut story = Vec::new();
        let verdict = store.calls_fail(&mut story).await;
        store.end(story, verdict).await
    })
    .await
}

impl Store {
    async fn calls_fail(&mut self, story: &mut Vec<Fault>) -> Verdict {
        create_buckets(self.cluster.client(0), vec![BUCKET.to_owned()], time::now() + PATIENCE).await?;
        let (client, mut kept) = (self.client(), Kept::default());
        for nth in 0..KEPT {
            let key = format!("kept/{nth}");
            kept.objects.push((key.clone(), self.put(&key, OBJECT_BYTES).await?));
        }
        // Only the row of a part references this blob.
        let part = Content::repeating(1, OBJECT_BYTES as u64);
        let upload = served("an upload", || client.create_upload(BUCKET, "uploaded")).await?;
        let parts = [(1, served("a part", || client.upload_part(BUCKET, "uploaded", &upload, 1, part)).await?)];
        kept.shards.extend(self.blobs_since(&BTreeSet::new()).into_iter().map(|blob| (blob, 0)));
        same("the number of kept blobs", kept.shards.len(), KEPT + 1)?;
        for key in (0..PASSING).flat_map(|nth| [format!("deleted/{nth}"), format!("expired/{nth}")]) {
            self.put(&key, OBJECT_BYTES).await?;
        }
        let lifecycle = Request::bucket("PUT", BUCKET).query("lifecycle", "").source(LIFECYCLE);
        served("a lifecycle", || client.call_whole(&lifecycle)).await?;
        self.seal_all().await?;

        let failing: Vec<_> = self.cluster.machines.iter().map(|machine| flaky(machine, &mut self.random)).collect();
        let working = task::spawn(write_and_delete(self.client()));
        self.watch_under_faults(&mut kept, story).await?;
        drop(failing);
        kept.objects.extend(working.await?);

        // Connections to a node that has started again are dead.
        let client = self.client();
        served("a completion", || client.complete_upload(BUCKET, "uploaded", &upload, &parts)).await?;
        kept.objects.push(("uploaded".to_owned(), part));
        self.await_rebuilt(&kept.shards.keys().copied().collect()).await?;
        self.seal_all().await?;
        // Each object has one blob. All others were deleted, have expired, or were never committed.
        until_done(|| {
            self.keeps(&mut kept.shards.clone())?;
            let blobs = self.blobs().len();
            Ok(vec![format!("{blobs} blobs are left of {} objects", kept.objects.len()); blobs.saturating_sub(kept.objects.len())])
        })
        .await?;
        for (key, content) in kept.objects {
            self.reads_as(&key, content).await?;
        }
        Ok(())
    }

    /// Each blob loses a shard to rot, and then perhaps another with its drive. Later rot could strike a new copy just when the
    /// old one is removed.
    async fn watch_under_faults(&mut self, kept: &mut Kept, story: &mut Vec<Fault>) -> Verdict {
        let mut times = [(); 3].map(|()| self.random.random_range(0..LOOKS / 2));
        times.sort_unstable();
        let second = *[Fault::DriveFails, Fault::DriveLeaves].choose(&mut self.random).expect("there are two");
        let faults = [Fault::ShardsRot, second, Fault::PowerFails].into_iter().zip(times);
        let faults: Vec<(Fault, usize)> = faults.filter(|_| self.random.random_ratio(3, 4)).collect();
        let mut unsynced = BTreeMap::new();
        for look in 0..LOOKS {
            for (fault, _) in faults.iter().filter(|(_, at)| *at == look) {
                story.push(*fault);
                self.inflict(*fault, kept);
                // The shards of a drive that has left still count. A power cut may take back a slot that was being rebuilt.
                let cost = usize::from(*fault != Fault::DriveLeaves);
                kept.shards.values_mut().for_each(|most| *most = most.saturating_sub(cost));
            }
            self.keeps(&mut kept.shards)?;
            self.syncs_soon(&mut unsynced)?;
            time::sleep(LOOK).await;
        }
        for machine in &self.cluster.machines {
            // A node takes a drive that has failed back only at its start.
            for drive in machine.drives().iter().filter(|drive| drive.gone().is_some() && !drive.has_failed()) {
                drive.set_gone(None);
                machine.restart();
            }
        }
        Ok(())
    }

    fn inflict(&mut self, fault: Fault, kept: &Kept) {
        let drive = self.shards().choose(&mut self.random).expect("objects are stored").drive.clone();
        match fault {
            Fault::ShardsRot => kept.shards.keys().for_each(|blob| self.rot(*blob)),
            Fault::DriveFails => drive.fail_for_good("pulled"),
            Fault::DriveLeaves => drive.set_gone(Some("pulled")),
            Fault::PowerFails => {
                let machine = self.cluster.machines.choose(&mut self.random).expect("there are some");
                machine.cut_power(&mut self.random);
                machine.restart();
            }
        }
    }

    /// Demands that no blob has fewer intact shards than `before`, that each slot has all of them that its volume has, and that no
    /// node reports a loss.
    fn keeps(&self, before: &mut BTreeMap<BlobId, usize>) -> Verdict {
        let shards = self.shards();
        let of_kept = || shards.iter().filter(|shard| before.contains_key(&shard.blob));
        let volumes: BTreeMap<BlobId, VolumeId> = of_kept().map(|shard| (shard.blob, shard.volume)).collect();
        let mut slots = BTreeMap::new();
        of_kept().for_each(|shard| *slots.entry((shard.drive.label(), &shard.file, shard.volume)).or_insert(0) += 1);
        for ((drive, file, volume), has) in slots {
            same(&format!("the kept blobs in {file} on {drive}"), has, volumes.values().filter(|of| **of == volume).count())?;
        }
        for (blob, most) in before {
            let now = intact_slots(&shards, *blob);
            demand(now >= *most, || format!("blob {}/{} had {most} shards, and has {now}", blob.writer.0, blob.counter))?;
            *most = now;
        }
        self.reports_no_loss()
    }

    /// Demands that nothing is written and then left to the page cache. `looks` counts how long each file has been unsynced.
    fn syncs_soon(&self, looks: &mut BTreeMap<(String, String), usize>) -> Verdict {
        let before = std::mem::take(looks);
        for drive in self.cluster.machines.iter().flat_map(Machine::drives).filter(|drive| drive.gone().is_none()) {
            for file in drive.unsynced().into_iter().filter(|name| !SYNCED_LATE.iter().any(|end| name.ends_with(end))) {
                let place = (drive.label().to_owned(), file);
                let count = before.get(&place).map_or(1, |count| count + 1);
                demand(count <= UNSYNCED_MAX, || format!("{} on {} is not synced", place.1, place.0))?;
                looks.insert(place, count);
            }
        }
        Ok(())
    }

    /// Only sealed volumes are audited.
    pub(crate) async fn seal_all(&self) -> Verdict {
        until(|| Ok(self.cluster.node(0).is_none().then(|| "a node does not start".to_owned()))).await?;
        let volumes: BTreeSet<VolumeId> = self.shards().iter().map(|shard| shard.volume).collect();
        let node = self.cluster.node(0).expect("it runs");
        let sealing = async move {
            for volume in volumes {
                // One that stays open keeps its orphans, and the drill fails.
                drop(node.seal_volume(volume, time::now() + PATIENCE).await);
            }
        };
        self.cluster.machines[0].spawn(sealing).await;
        Ok(())
    }
}

/// Deletes some objects, and writes others until each is acknowledged. Returns those.
async fn write_and_delete(client: Client) -> Result<Vec<(String, Content)>, String> {
    // These requests may be repeated, even if their gateway died.
    let as_unsent = |error| if let Error::Unknown(why) = error { Error::Unsent(why) } else { error };
    let mut written = Vec::new();
    for nth in 0..PASSING {
        let (deleted, key, content) =
            (format!("deleted/{nth}"), format!("late/{nth}"), Content::repeating(nth as u64, OBJECT_BYTES as u64));
        served("a deletion", || client.delete(BUCKET, &deleted).map_err(as_unsent)).await?;
        served("a write", || client.put(BUCKET, &key, content).map_err(as_unsent)).await?;
        written.push((key, content));
        time::sleep(8 * LOOK).await;
    }
    Ok(written)
}
