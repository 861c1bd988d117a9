//! `safe-as-said` for stores whose logs the judge cannot follow, because they were set back or have failed over. It takes the records
//! that the store serves, including those whose deletion was undone, and looks for their shards on the raw drives.

use super::slots;
use crate::cluster::Cluster;
use metadata::StoredPosition;
use protocol::{BlobId, VolumeId};
use runtime::side::Machine;
use runtime::time::now;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const ANSWER: Duration = Duration::from_secs(60);

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Call it on the operator's machine when the status is well. Fails if a blob of some record lacks a shard.
pub async fn served_records_are_whole(cluster: &Cluster) -> Result<(), String> {
    let unlisted = |error: Failure| format!("the status is well, and the records cannot be listed: {error}");
    let before = fetch_blobs(cluster).await.map_err(unlisted)?;
    let mut holders = BTreeMap::<_, BTreeSet<_>>::new();
    for drive in cluster.machines.iter().flat_map(Machine::drives).filter(|drive| !drive.has_failed()) {
        let disk = drive.inspect();
        for at in slots::files(disk.as_ref()).unwrap_or_default() {
            for (blob, _) in slots::living(disk.as_ref(), at) {
                holders.entry((at.volume, blob)).or_default().insert(at.slot);
            }
        }
    }
    // Only a blob that was referenced before and after the look must have been there.
    for (id, (key, total)) in fetch_blobs(cluster).await.map_err(unlisted)? {
        let shards = holders.get(&id).map_or(0, BTreeSet::len);
        if shards < total && before.contains_key(&id) {
            return Err(format!("safe-as-said: the status is well, and blob {} of {key} has {shards} of {total} shards", id.1));
        }
    }
    Ok(())
}

/// Every referenced blob, with its key and the number of slots of its volume.
async fn fetch_blobs(cluster: &Cluster) -> Result<BTreeMap<(VolumeId, BlobId), (String, usize)>, Failure> {
    let operator = cluster.following_operator();
    let inventory = operator.inventory(now() + ANSWER).await?;
    let mut cover = inventory.partitions().cover_in_turn();
    let mut blobs = BTreeMap::new();
    while let Some(visit) = cover.next_visit()? {
        let mut next = Some(StoredPosition::default());
        while let Some(from) = next {
            let page = visit.walks.stored(visit.partition, from, u32::MAX, now() + ANSWER).await?;
            for entry in page.entries {
                for named in entry.blobs {
                    let volume = inventory.control.volume(named.volume, now() + ANSWER).await?;
                    blobs.insert((named.volume, named.blob), (entry.key.clone(), volume.slots.len()));
                }
            }
            next = page.next;
        }
    }
    Ok(blobs)
}
