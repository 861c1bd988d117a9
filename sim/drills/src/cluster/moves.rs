//! The drill of moving slots. Drives leave and return, more of them than there is parity, while objects are written and deleted. So slots
//! are rebuilt elsewhere, their old files come back as stale strays, and some of those hold last copies.
//!
//! If the drives that are there have enough shards, stray slots included, an object must be served and become whole. In the end each has
//! exactly one copy, and no report of a loss remains.
//!
//! Always holds: a drive that leaves keeps its files. So only rot and old copies of drives may cost a kept object a shard.

use super::shards::{BLOB_BYTES, Shard, intact_slots};
use super::{BUCKET, LOOK_EVERY, PATIENCE, Store, on_own_machine, served};
use crate::flaky::flaky;
use crate::{Verdict, demand};
use consensus::{Members, ReplicaPlace};
use jepsen_like::s3::Content;
use protocol::{BlobId, Home, Scheme};
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand_chacha::ChaCha12Rng;
use runtime::side::SimDrive;
use runtime::time::{self, Instant};
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::plan::{Knobs, Shape};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

const DRIVES_PER_NODE: usize = 5;
/// Each zone keeps room for its two slots of a new volume.
const AWAY_PER_NODE_MAX: usize = 3;
const SCHEMES: [Scheme; 6] = [
    Scheme::ReedSolomon { k: 4, m: 2 },
    Scheme::ReedSolomon { k: 4, m: 2 },
    Scheme::ReedSolomon { k: 3, m: 3 },
    Scheme::ReedSolomon { k: 2, m: 1 },
    Scheme::ReedSolomon { k: 2, m: 4 },
    Scheme::Replicas { n: 3 },
];
const OBJECT_BYTES: usize = 20_000;
const ROUNDS: usize = 5;
/// Comparisons that have failed for minutes pause for up to ten.
const MENDED_WITHIN: Duration = Duration::from_mins(15);

/// An acknowledged object of one blob.
struct Kept {
    key: String,
    content: Content,
    blob: BlobId,
    home: Home,
    /// It has intact shards of at least so many slots, on drives that are there or away.
    floor: usize,
}

/// A drive that has left.
struct Away {
    node: usize,
    drive: SimDrive,
}

struct Moves {
    store: Store,
    /// Of its scheme: so many shards restore a blob, and it has so many.
    data: usize,
    slots: usize,
    kept: Vec<Kept>,
    away: Vec<Away>,
    begun: Instant,
    /// For people.
    story: Vec<String>,
}

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    let scheme = *SCHEMES.choose(&mut random).expect("there are some");
    let shape = Shape { zones: 3, nodes_per_zone: 1, drives_per_node: DRIVES_PER_NODE, scheme };
    let knobs = Knobs {
        partitions: 1,
        blob_bytes: BLOB_BYTES,
        // Stray slots stay for as long.
        rebuild_after_ms: if random.random() { 2_000 } else { 6_000 },
        scrub_within_ms: if random.random() { 20_000 } else { 200_000 },
        collect_after_ms: 500,
        ..Knobs::usual(&shape)
    };
    on_own_machine("moves-drill", Outsider::MovesDrill, async move {
        let store = Store { cluster: Cluster::start_at(Site::MovesDrill, seed, &shape, &knobs), random };
        let mut drill = Moves {
            store,
            data: scheme.data(),
            slots: scheme.total(),
            kept: Vec::new(),
            away: Vec::new(),
            begun: time::now(),
            story: vec![scheme.to_string()],
        };
        let verdict = drill.rounds().await;
        drill.store.end(drill.story, verdict).await
    })
    .await
}

impl Moves {
    async fn rounds(&mut self) -> Verdict {
        create_buckets(self.store.cluster.client(0), vec![BUCKET.to_owned()], time::now() + PATIENCE).await?;
        for round in 0..ROUNDS {
            let copy = self.copy_a_drive();
            self.write_and_delete(round).await?;
            self.rot();
            let groups = self.groups();
            if let Some((node, drive, copy)) = copy {
                self.restore(node, &drive, &copy);
            }
            let returning = self.store.random.random_range(0..=2 * self.away.len()).min(self.away.len());
            let returned: Vec<SimDrive> = (0..returning).map(|_| self.bring_back()).collect();
            // Without strays, more losses than parity only make everything wait.
            let parity = self.slots - self.data;
            let leaving = if returned.is_empty() { 1..=parity } else { parity..=parity + 2 };
            for _ in 0..self.store.random.random_range(leaving) {
                self.take_away(&returned, &groups);
            }
            let Store { cluster, random } = &mut self.store;
            let is_flaky = random.random_ratio(1, 3);
            let failing: Vec<_> = cluster.machines.iter().filter(|_| is_flaky).map(|machine| flaky(machine, random)).collect();
            let end = time::now() + Duration::from_millis(random.random_range(1_000..20_000));
            self.watch(|_, _| (time::now() < end).then(String::new)).await?;
            drop(failing);
            match self.store.random.random_range(0..4) {
                0 => {}
                1 => self.await_readable().await?,
                _ => self.await_whole().await?,
            }
        }
        while !self.away.is_empty() {
            self.bring_back();
        }
        self.await_readable().await?;
        self.tell("awaiting one whole copy".to_owned());
        self.watch(|drill, shards| {
            let odd = drill.kept.iter().find(|object| !is_one_whole_copy(shards, object.blob, drill.slots))?;
            Some(format!("{} has stray shards, or too few with {} intact slots", odd.key, intact_slots(shards, odd.blob)))
        })
        .await?;
        self.watch(|drill, _| drill.store.reports_no_loss().err()).await
    }

    async fn write_and_delete(&mut self, round: usize) -> Verdict {
        for nth in 0..self.store.random.random_range(2..6) {
            let (key, before) = (format!("{round}/{nth}"), self.store.blobs());
            let content = self.store.put(&key, OBJECT_BYTES).await?;
            // A write that was tried twice may have left two.
            if let [blob] = self.store.blobs_since(&before)[..] {
                let home = self.store.shards().iter().find(|shard| shard.blob == blob).expect("it is whole").home;
                self.kept.push(Kept { key, content, blob, home, floor: self.slots });
            }
        }
        demand(!self.kept.is_empty(), || "the drives show no whole blob of any object".to_owned())?;
        if self.kept.len() > 2 {
            let (client, object) = (self.store.client(), self.kept.swap_remove(self.store.random.random_range(0..self.kept.len())));
            served("a deletion", || client.delete(BUCKET, &object.key)).await?;
        }
        Ok(())
    }

    /// Some objects that can bear it lose a shard.
    fn rot(&mut self) {
        for object in self.kept.iter_mut().filter(|object| object.floor == self.slots) {
            if self.store.random.random_ratio(1, 16) {
                self.store.rot(object.blob);
                object.floor -= 1;
                self.story.push(format!("{} rots", object.key));
            }
        }
    }

    /// At times a copy is made of a drive without replicas: its node, the drive and the copy.
    fn copy_a_drive(&mut self) -> Option<(usize, SimDrive, SimDrive)> {
        let fit = self.drives().into_iter().filter(|(_, drive)| !has_replicas(drive) && !self.store.blobs_on(drive).is_empty());
        let (node, drive) = fit.collect::<Vec<_>>().choose(&mut self.store.random).cloned()?;
        self.store.random.random::<bool>().then(|| (node, drive.clone(), drive.copy("an old copy")))
    }

    /// An old copy takes the place of a drive, if every object can bear the loss of what the drive has.
    fn restore(&mut self, node: usize, drive: &SimDrive, copy: &SimDrive) {
        let shards = self.store.shards();
        let cost = |object: &Kept| shards.iter().filter(|shard| shard.blob == object.blob && shard.drive.label() == drive.label()).count();
        if has_replicas(drive) || self.kept.iter().any(|object| object.floor < self.data + cost(object)) {
            return;
        }
        self.kept.iter_mut().for_each(|object| object.floor -= cost(object));
        self.store.cluster.machines[node].kill();
        drive.bring_back(copy);
        self.store.cluster.machines[node].restart();
        self.tell(format!("{} is restored from an old copy", drive.label()));
    }

    /// The drives that are there, each with its node.
    fn drives(&self) -> Vec<(usize, SimDrive)> {
        let machines = self.store.cluster.machines.iter().enumerate();
        let all = machines.flat_map(|(node, machine)| machine.drives().iter().map(move |drive| (node, drive.clone())));
        all.filter(|(_, drive)| drive.gone().is_none()).collect()
    }

    /// A drive with a shard of the first kept object leaves, so that the losses meet in one volume. Each group keeps its quorum.
    fn take_away(&mut self, spared: &[SimDrive], groups: &[Members]) {
        let (Some(object), shards) = (self.kept.first(), self.store.shards()) else { return };
        let mut holders: BTreeSet<&str> =
            shards.iter().filter(|shard| shard.blob == object.blob).map(|shard| shard.drive.label()).collect();
        holders.retain(|label| spared.iter().all(|drive| drive.label() != *label));
        let drives = self.drives().into_iter().map(|(node, drive)| Away { node, drive });
        let may_leave = |one: &Away| {
            let has_room = self.away.iter().filter(|away| away.node == one.node).count() < AWAY_PER_NODE_MAX;
            let is_out = |place: &&ReplicaPlace| {
                let drive = self.store.cluster.bootstrap.map.drive(place.drive).expect("no drive is replaced").1;
                self.away.iter().chain([one]).any(|away| away.drive.label() == drive.label)
            };
            let keeps_quorum = groups.iter().all(|group| 2 * group.all().filter(is_out).count() < group.voters.len());
            has_room && keeps_quorum && holders.contains(one.drive.label())
        };
        let Some(leaves) = drives.filter(may_leave).choose(&mut self.store.random) else { return };
        leaves.drive.set_gone(Some("pulled"));
        self.tell(format!("{} leaves", leaves.drive.label()));
        self.away.push(leaves);
    }

    /// The newest members that any node knows of each group.
    fn groups(&self) -> Vec<Members> {
        let nodes = (0..self.store.cluster.machines.len()).filter_map(|index| self.store.cluster.node(index));
        let mut all: Vec<Members> = nodes.flat_map(|node| node.host().status()).filter_map(|status| status.members).collect();
        all.sort_by_key(|members| (members.group, Reverse(members.version)));
        all.dedup_by_key(|members| members.group);
        all
    }

    /// A node takes a drive back only at its start.
    fn bring_back(&mut self) -> SimDrive {
        let Away { node, drive, .. } = self.away.swap_remove(self.store.random.random_range(0..self.away.len()));
        let machine = &self.store.cluster.machines[node];
        machine.kill();
        drive.set_gone(None);
        machine.restart();
        self.tell(format!("{} returns", drive.label()));
        drive
    }

    /// If the drives that are there have enough shards of every blob, all objects become whole on them.
    async fn await_whole(&mut self) -> Verdict {
        let (all, present) = (self.store.shards(), there(self.store.shards()));
        if all.iter().any(|shard| intact_slots(&all, shard.blob) >= self.data && intact_slots(&present, shard.blob) < self.data) {
            return self.await_readable().await;
        }
        self.tell("awaiting rebuilds".to_owned());
        self.watch(|drill, shards| {
            let present = there(shards.to_vec());
            let short = drill.kept.iter().find(|object| intact_slots(&present, object.blob) < drill.slots)?;
            Some(format!("{} is not whole on the drives that are there", short.key))
        })
        .await
    }

    /// Each object with enough shards on the drives that are there comes to be served, even if stray slots hold them.
    async fn await_readable(&mut self) -> Verdict {
        self.tell("awaiting reads".to_owned());
        let present = there(self.store.shards());
        let readable = self.kept.iter().filter(|object| intact_slots(&present, object.blob) >= self.data);
        let deadline = self.deadline();
        for (key, content) in readable.map(|object| (object.key.clone(), object.content)).collect::<Vec<_>>() {
            loop {
                match self.store.client().get(BUCKET, &key).await {
                    Ok((_, bytes)) => break demand(bytes == content.bytes(), || format!("{key} has wrong bytes"))?,
                    // It counts as damaged while more slots than there is parity were filled without it.
                    Err(error) => {
                        let may_pass = error.status().is_none_or(|status| status >= 500) && time::now() < deadline;
                        demand(may_pass, || format!("{key} has enough shards, and is not served: {error}"))?;
                    }
                }
                self.look()?;
                time::sleep(4 * LOOK_EVERY).await;
            }
        }
        Ok(())
    }

    /// Waits until `lacks` names nothing, and demands that nothing is lost meanwhile.
    async fn watch(&mut self, lacks: impl Fn(&Moves, &[Shard]) -> Option<String>) -> Verdict {
        let deadline = self.deadline();
        loop {
            let shards = self.look()?;
            let Some(what) = lacks(self, &shards) else { return Ok(()) };
            demand(time::now() < deadline, || format!("after more than {MENDED_WITHIN:?}, {what}"))?;
            time::sleep(2 * LOOK_EVERY).await;
        }
    }

    /// Demands that no object has lost a shard. Returns all shards.
    fn look(&mut self) -> Result<Vec<Shard>, String> {
        let shards = self.store.shards();
        for object in &mut self.kept {
            // The mover copies a blob whose missing shard cannot be rebuilt in its slot. The collector then deletes the original.
            if intact_slots(&shards, object.blob) < object.floor
                && let Some(copy) = shards.iter().find(|shard| shard.home == object.home && intact_slots(&shards, shard.blob) == self.slots)
            {
                object.blob = copy.blob;
            }
            let slots = intact_slots(&shards, object.blob);
            demand(slots >= object.floor, || format!("{} is left with {slots} intact slots", object.key))?;
            if is_one_whole_copy(&shards, object.blob, self.slots) {
                object.floor = self.slots;
            }
        }
        Ok(shards)
    }

    /// A rebuild may pause for as long again as it has been failing.
    fn deadline(&self) -> Instant {
        time::now() + MENDED_WITHIN + time::since(self.begun)
    }

    fn tell(&mut self, what: String) {
        tracing::info!("the drill of moves: {what}");
        self.story.push(what);
    }
}

fn has_replicas(drive: &SimDrive) -> bool {
    drive.files().iter().any(|file| file.name.ends_with(".redb"))
}

/// Those of `shards` that lie on drives which are there.
fn there(mut shards: Vec<Shard>) -> Vec<Shard> {
    shards.retain(|shard| shard.drive.gone().is_none());
    shards
}

fn is_one_whole_copy(shards: &[Shard], blob: BlobId, slots: usize) -> bool {
    intact_slots(shards, blob) == slots && shards.iter().filter(|shard| shard.blob == blob).count() == slots
}
