//! Checks that nodes report every lost object soon after the last fault, and never a recoverable one.

use super::acknowledged;
use super::drives::{Drives, Harm, OutageCause};
use super::ledger::Ledger;
use super::logs::Logs;
use super::slots::Slots;
use crate::cluster::Cluster;
use crate::violation::Violation;
use control::Bucket;
use drive::file_name;
use node_server::inspect;
use protocol::{BlobId, Home};
use runtime::time::{Instant, now, sleep};
use std::collections::BTreeSet;
use std::time::Duration;

/// Between two looks.
const LOOK: Duration = Duration::from_secs(2);

/// Bucket and key of each object that the ledger calls lost.
pub(super) fn names(ledger: &Ledger, buckets: &[Bucket]) -> BTreeSet<String> {
    let bucket = |id| buckets.iter().find(|bucket| bucket.id == id).map_or("?", |bucket| bucket.name.as_str());
    ledger.lost().map(|line| format!("{}/{}", bucket(line.bucket), line.key)).collect()
}

/// Wait until nodes name what is `lost`, and nothing else, until `deadline`.
pub(super) async fn judge(cluster: &Cluster, lost: impl Fn() -> BTreeSet<String>, deadline: Instant) -> Vec<Violation> {
    loop {
        let (lost, told) = (lost(), told(cluster));
        if lost == told {
            return Vec::new();
        }
        if now() >= deadline {
            let untold = lost.difference(&told).map(|name| format!("{name} is lost, and no node tells that"));
            let wrong = told.difference(&lost).map(|name| format!("{name} is not lost, and a node says that it is"));
            return untold.chain(wrong).map(|text| Violation::new("losses-are-told", text)).collect();
        }
        sleep(LOOK).await;
    }
}

fn told(cluster: &Cluster) -> BTreeSet<String> {
    let nodes = (0..cluster.machines.len()).filter_map(|index| cluster.node(index));
    let lost = nodes.flat_map(|node| node.report().lost).flat_map(|lost| lost.some);
    lost.map(|object| format!("{}/{}", object.bucket, object.key)).collect()
}

/// A node is about to tell that this blob cannot be read: whether enough of it is on drives all the same, be they away.
pub(super) fn readable(blob: BlobId, drives: &Drives, harm: &Harm, logs: &Logs, slots: &mut Slots) -> Option<Violation> {
    for (_, key, written, version) in logs.living() {
        let Some(named) = version.blobs.iter().find(|named| named.blob == blob) else { continue };
        let volume = inspect::volume(logs.root().rows(), named.volume)?;
        let mut whole = 0;
        for (slot, place) in volume.slots.iter().enumerate().filter(|(_, place)| harm.out(place.drive) != Some(OutageCause::Drive)) {
            let Ok(shard) = acknowledged::shard(&volume, slot, named, Home::of(written.bucket, key), drives, slots) else { continue };
            let name = file_name(shard.view.address.at);
            let is_marked = harm.mark(place.drive, &name, &shard.view.checked()).is_some();
            whole += usize::from(!is_marked);
        }
        if whole >= volume.scheme.data() {
            let text = format!("{key} is called lost, and {whole} shards of its blob {blob} are whole");
            return Some(Violation::new("lost-without-reason", text));
        }
    }
    None
}
