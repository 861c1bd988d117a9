//! [`RebuildRate`]: a disk of a wide node dies, and is rebuilt beside light clients.
//!
//! A full disk has one or two hundred slots, so each other disk of its node takes several, one after another. The study has about as many,
//! but they are a thousandth of the size. Its rate by the clock includes the end, when most disks idle while the last slots are filled.
//! That takes the same share of a real rebuild. The start and the end of each fill count for more here than they do in large slots.

use super::{BUCKET, WideNodes, start};
use crate::cluster::Cluster;
use crate::driver::scaling::hardware::{Measurement, Stopwatch};
use crate::driver::scaling::objects::{Objects, Verb};
use crate::driver::scaling::victim::{Victim, VolumeContent};
use futures::future::try_join_all;
use protocol::{ClusterMap, Scheme, SlotPlace};
use rand::seq::{IteratorRandom, SliceRandom};
use rand_chacha::ChaCha12Rng;
use runtime::side::stream_for;
use runtime::time;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const SERVERS: u8 = 3;
const GBIT: u64 = 25;
/// The rates are extrapolated to a full disk of this size.
const DISK_BYTES: f64 = 12e12;
const OBJECT_BYTES: u64 = 1 << 20;
const GETS_PER_S: u32 = 10;
const PUTS_PER_S: u32 = 2;
/// The clients begin so long before the disk dies, so that repair knows of them.
const LEAD: Duration = Duration::from_secs(3);
/// Between two counts of the fills.
const LOOK: Duration = Duration::from_millis(10);

/// One row of the result.
#[derive(Serialize, Deserialize)]
pub(crate) struct RebuildRate {
    /// From the start of the first fill to the end of the last.
    by_clock: Measurement,
    fills_max: usize,
}

impl WideNodes {
    /// The rate with so many `disks` in each node. Fails if a client reads wrong bytes, or a shard is missing in the end.
    pub(crate) async fn measure_rebuild(self, seed: u64, disks: usize) -> Result<RebuildRate, String> {
        let shape = self.shape(SERVERS, disks);
        let cluster = start(seed, shape, 1).await?;
        let objects = Objects::new(seed, vec![BUCKET.to_owned()], OBJECT_BYTES);
        for number in 0..2 * shape.nodes() * disks {
            objects.request(&cluster.client(number % shape.nodes()), Verb::Put).await?;
        }
        let mut random = stream_for(seed, "layouts", 0, 0);
        let slots = (disks - 1) * usize::from(self.slots_per_disk);
        let layouts = (0..slots).map(|_| draw_layout(&cluster.bootstrap.map, self.scheme, &mut random)).collect();
        let content = VolumeContent { scheme: self.scheme, blobs: self.blobs, blob_bytes: usize::from(self.blob_kib) << 10 };
        let victim = Victim::write(&cluster, layouts, content).await?;

        self.slow_down(&cluster, GBIT);
        let mut rate = None;
        let rebuilding = async {
            time::sleep(LEAD).await;
            victim.rebuild(&cluster).await
        };
        runtime::select! {
            rebuilt = rebuilding => rebuilt?,
            served = send_light_load(&cluster, &objects) => served?,
            () = watch_fills(&cluster, &victim, &mut rate) => {}
        }
        victim.verify(&cluster).await?;
        let mut rate = rate.ok_or("the fills were too short to be seen: raise --blobs")?;
        rate.by_clock.failed = objects.take_counts().1;
        Ok(rate)
    }
}

impl RebuildRate {
    pub(crate) const HEADER: &str = "| nodes, drives | fills at once | MiB/s | hours for 12 TB \
        | drives busy: mean, most | failed requests |\n|---|---|---|---|---|---|";

    /// Its line under [`RebuildRate::HEADER`].
    pub(crate) fn row(&self) -> String {
        let Measurement { nodes, drives, mib_per_second, busy_mean, busy_most, failed, .. } = self.by_clock;
        let hours = DISK_BYTES / f64::from(1 << 20) / mib_per_second / 3600.0;
        let busy = [busy_mean, busy_most].map(|share| format!("{:.0} %", 100.0 * share)).join(", ");
        format!("| {nodes}, {drives} | {} | {mib_per_second:.0} | {hours:.1} | {busy} | {failed} |", self.fills_max)
    }
}

/// Keeps `rate` as it would be if the fills that were seen so far were all. Never returns.
async fn watch_fills(cluster: &Cluster, victim: &Victim, rate: &mut Option<RebuildRate>) {
    while victim.running_fills(cluster) == 0 {
        time::sleep(LOOK).await;
    }
    let stopwatch = Stopwatch::start(cluster);
    let mut fills_max = 0;
    loop {
        let fills = victim.running_fills(cluster);
        time::sleep(LOOK).await;
        if fills > 0 {
            fills_max = fills.max(fills_max);
            *rate = Some(RebuildRate { by_clock: stopwatch.stop("rebuild", victim.bytes(), 0), fills_max });
        }
    }
}

/// Clients at all gateways send one request a second each. Returns only with an error.
async fn send_light_load(cluster: &Cluster, objects: &Objects) -> Result<(), String> {
    try_join_all((0..GETS_PER_S + PUTS_PER_S).map(|number| send_each_second(cluster, objects, number))).await.map(drop)
}

async fn send_each_second(cluster: &Cluster, objects: &Objects, number: u32) -> Result<(), String> {
    let client = cluster.client(number as usize % cluster.machines.len());
    let verb = if number < PUTS_PER_S { Verb::Put } else { Verb::Get };
    let mut due = time::now() + Duration::from_secs(1) * number / (GETS_PER_S + PUTS_PER_S);
    loop {
        time::sleep_until(due).await;
        objects.request(&client, verb).await?;
        due += Duration::from_secs(1);
    }
}

/// The nodes take slots in turn, from the victim's on, each on a drawn disk.
fn draw_layout(map: &ClusterMap, scheme: Scheme, random: &mut ChaCha12Rng) -> Vec<SlotPlace> {
    let mut slots = vec![Victim::place(map)];
    for node in map.nodes.iter().cycle().take(scheme.total() - 1) {
        let free = node.drives.iter().filter(|drive| slots.iter().all(|slot| slot.drive != drive.id));
        let drive = free.choose(random).expect("a node has a disk for each of its slots").id;
        slots.push(SlotPlace { node: node.id, drive });
    }
    slots.shuffle(random);
    slots
}
