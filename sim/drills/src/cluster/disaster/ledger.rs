//! What clients have written, what of it the drives held after the disaster, and the verdict on what the store serves.

mod export;

use super::{Disaster, PAUSE};
use crate::cluster::backup::soon;
use crate::cluster::shards::intact_slots;
use crate::cluster::{BUCKET, PATIENCE, Store, answered, served};
use crate::{Verdict, demand, done};
use jepsen_like::s3::{Content, Credentials};
use node_backup::COPY_FOLDER;
use node_operator::operator::IssuedKeys;
use node_operator::recovery::Loss;
use protocol::{BlobId, GroupId, Home};
use rand::RngExt;
use rand::seq::IteratorRandom;
use runtime::side::SimDrive;
use runtime::time::{now, sleep, wall_ms};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const KEYS: u64 = 16;
/// From a read that meets a lost object to a status that is not well.
const ALARM_WITHIN: Duration = Duration::from_secs(10);

/// The metadata copy is made after the first writes, and a machine may miss the third.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Phase {
    Before,
    First,
    Second,
    Third,
}

#[derive(Debug)]
struct Write {
    phase: Phase,
    acknowledged_ms: u64,
    /// With a size that no other write of the key has. `None` is a deletion.
    content: Option<(u64, Content)>,
    blobs: Vec<BlobId>,
    /// The drives held enough shards of each blob.
    is_held: bool,
    /// Or they would have, but for rot. No plan can count that.
    seems_held: bool,
}

#[derive(Debug)]
struct KeyHistory {
    partition: GroupId,
    /// The partitions that had it earlier, the oldest first.
    former: Vec<GroupId>,
    writes: Vec<Write>,
    /// By the label of a drive: it held the partition as it was after this phase.
    held_on: BTreeMap<String, Phase>,
}

impl KeyHistory {
    /// The last phase whose writes some drive held.
    fn held_to(&self) -> Phase {
        self.held_on.values().copied().max().unwrap_or(Phase::Before)
    }
}

pub(super) struct Ledger {
    keys: BTreeMap<String, KeyHistory>,
    /// The losses of all plans whose digest the operator has given.
    pub accepted: Vec<Loss>,
    /// It is in the metadata copy, and is removed after that.
    access_key: IssuedKeys,
}

impl Ledger {
    pub(super) async fn new(store: &Store) -> Result<Ledger, String> {
        let bucket = done("listing buckets", store.cluster.operator().buckets(PATIENCE).await)?.remove(0);
        let history = |key: String| {
            let partition = bucket.partitions.of_hash(Home::of(bucket.id, &key).key_hash).expect("a bucket has partitions");
            let absent =
                Write { phase: Phase::Before, acknowledged_ms: 0, content: None, blobs: Vec::new(), is_held: true, seems_held: true };
            (key, KeyHistory { partition, former: Vec::new(), writes: vec![absent], held_on: BTreeMap::new() })
        };
        let access_key = done("a new access key", store.cluster.operator().create_identity("removed", soon()).await)?;
        Ok(Ledger { keys: (0..KEYS).map(|key| history(key.to_string())).collect(), accepted: Vec::new(), access_key })
    }

    /// Splits a drawn partition that has some objects.
    pub(super) async fn split_if(&mut self, splits: bool, store: &mut Store) -> Verdict {
        let living = self.keys.values().filter(|history| history.writes.last().is_some_and(|write| write.content.is_some()));
        let living = Vec::from_iter(living.map(|history| history.partition));
        let large = living.iter().copied().filter(|one| living.iter().filter(|other| *other == one).count() > 2);
        let Some(parent) = large.choose(&mut store.random).filter(|_| splits) else { return Ok(()) };
        let operator = store.cluster.operator();
        done("a split", operator.split_partition(parent, |_| (), soon()).await)?;
        let table = done("reading the partitions", operator.control().partition_table_now(soon()).await)?;
        let row = table.next(parent).ok_or("a split has left no child")?;
        for (_, history) in self.keys.iter_mut().filter(|(key, history)| history.partition == parent && **key > row.low.key) {
            history.former.push(std::mem::replace(&mut history.partition, row.child));
        }
        sleep(PAUSE).await;
        Ok(())
    }

    pub(super) async fn remove_access_key(&self, store: &Store) -> Verdict {
        demand(self.is_access_key_served(store).await, || "a new access key does not work".to_owned())?;
        done("removing an access key", store.cluster.operator().remove_identity(&self.access_key.identity.access_key, soon()).await)
    }

    pub(super) async fn judge_access_key(&self, store: &Store) -> Verdict {
        let is_right = self.accepted.contains(&Loss::Withdrawals) || !self.is_access_key_served(store).await;
        demand(is_right, || format!("a removed access key works again. Accepted: {:?}", self.accepted))
    }

    async fn is_access_key_served(&self, store: &Store) -> bool {
        let keys = Credentials::new(&*self.access_key.identity.access_key, &*self.access_key.secret_key);
        let ask = |index| {
            let client = store.cluster.client(index).with_credentials(keys.clone()).with_timeout(PAUSE / 3);
            async move { client.head(BUCKET, "0").await.err().is_none_or(|error| error.status() == Some(404)) }
        };
        futures::future::join_all((0..store.cluster.machines.len()).map(ask)).await.contains(&true)
    }

    /// Writes or deletes some keys through one node, and leaves time for all followers to get that.
    pub(super) async fn write(&mut self, store: &mut Store, node: usize, phase: Phase) -> Verdict {
        let client = store.cluster.client(node);
        for (key, history) in &mut self.keys {
            if !store.random.random_bool(if phase == Phase::First { 0.8 } else { 0.4 }) {
                continue;
            }
            // Without a machine, a large object would get another scheme.
            let is_large = phase != Phase::Third && store.random.random_bool(0.6);
            let (bytes, before) = (phase as u64 + if is_large { 20_000 } else { 100 }, store.blobs());
            let content = store.random.random_bool(0.85).then_some((bytes, Content::repeating(store.random.random(), bytes)));
            match content {
                Some((_, content)) => _ = served("a write", || client.put(BUCKET, key, content)).await?,
                None => served("a deletion", || client.delete(BUCKET, key)).await?,
            }
            let blobs = store.blobs_since(&before);
            demand(blobs.is_empty() != (is_large && content.is_some()), || format!("{content:?} has the blobs {blobs:?}"))?;
            history.writes.push(Write { phase, acknowledged_ms: wall_ms(), content, blobs, is_held: true, seems_held: true });
        }
        sleep(PAUSE).await;
        Ok(())
    }

    /// Reads the files of all drives that have not died. They had enough shards of `blobs_before_rot`.
    pub(super) fn note_what_is_left(&mut self, store: &Store, disaster: &Disaster, blobs_before_rot: &[BlobId]) -> Verdict {
        for (index, machine) in store.cluster.machines.iter().enumerate() {
            for drive in machine.drives().iter().filter(|drive| !drive.has_failed()) {
                let replicas = done("listing replicas", consensus::inspect::stored_replicas(drive.inspect().as_ref()))?;
                let is_sound = !drive.fault_marks().iter().any(|mark| mark.file.starts_with("raft/"));
                for history in self.keys.values_mut() {
                    let held_to = match is_sound && replicas.iter().any(|(group, _)| *group == history.partition) {
                        true if disaster.lagging == Some(index) => Phase::Second,
                        true => Phase::Third,
                        false if disaster.has_copy && has_copy_of(drive, history) => Phase::First,
                        false => Phase::Before,
                    };
                    history.held_on.insert(drive.label().to_owned(), held_to);
                }
            }
        }
        let shards = store.shards();
        for write in self.keys.values_mut().flat_map(|history| &mut history.writes) {
            write.is_held = write.blobs.iter().all(|blob| intact_slots(&shards, *blob) >= store.scheme().data());
            write.seems_held = write.blobs.iter().all(|blob| blobs_before_rot.contains(blob));
        }
        Ok(())
    }

    /// A second disaster has struck `drive`. What the other drives held after the first one is still owed, since nothing was confirmed.
    pub(super) fn note_second_loss(&mut self, store: &Store, drive: &SimDrive) {
        let shards = store.shards();
        let slots_of = |blob: &BlobId| BTreeSet::from_iter(shards.iter().filter(|shard| shard.blob == *blob).map(|shard| shard.slot)).len();
        for history in self.keys.values_mut() {
            history.held_on.remove(drive.label());
            for write in &mut history.writes {
                write.is_held &= write.blobs.iter().all(|blob| intact_slots(&shards, *blob) >= store.scheme().data());
                write.seems_held &= write.blobs.iter().all(|blob| slots_of(blob) >= store.scheme().data());
            }
        }
    }

    /// Judges each key. Those that are rightly unreadable are then deleted, as `status` advises. `is_well` is what the store has
    /// just said.
    pub(super) async fn judge(&mut self, store: &mut Store, is_well: bool) -> Verdict {
        let (client, mut unreadable, mut outdated) = (store.client(), Vec::new(), 0);
        for (key, history) in &self.keys {
            let wrong = |what: &str| format!("key {key} {what}: {history:?}. Accepted: {:?}", self.accepted);
            let size = match answered(|| client.head(BUCKET, key)).await {
                Ok(head) => Some(head.bytes),
                Err(error) if error.status() == Some(404) => None,
                Err(error) => return Err(wrong(&format!("is not served ({error})"))),
            };
            let at = history.writes.iter().rposition(|write| write.content.map(|(bytes, _)| bytes) == size);
            let (found, undone) = history.writes[at.ok_or_else(|| wrong("was never written so"))?..].split_first().expect("it was found");
            if let Some(first) = undone.first() {
                demand(first.phase > history.held_to(), || wrong(&format!("lacks the write of {:?}, which the drives held", first.phase)))?;
                demand(self.accepted.iter().any(|loss| names(loss, history.partition, first)), || wrong("has lost a write unannounced"))?;
                outdated += 1;
            }
            let Some((_, content)) = found.content else { continue };
            if found.is_held {
                let (_, bytes) =
                    served("it", || client.get(BUCKET, key)).await.map_err(|why| wrong(&format!("had its shards, but {why}")))?;
                demand(bytes == content.bytes(), || wrong("has other bytes"))?;
            } else {
                // A plan that undoes a write says that the earlier one may be without its data.
                let names_objects =
                    |loss: &Loss| matches!(loss, Loss::Drives { volumes: 1.., .. } | Loss::Drives { is_lower_bound: true, .. });
                let is_announced = !undone.is_empty() || self.accepted.iter().any(names_objects);
                demand(is_announced || found.seems_held, || wrong("has lost its shards unannounced"))?;
                // Rot may have hit a part of a shard that no read needs.
                let read = client.get(BUCKET, key).await.ok();
                if read.is_none() {
                    // Only rot can be unknown to the store, and only until a read meets it.
                    demand(!is_well || found.seems_held, || wrong("lacks its shards, and the store says that it is well"))?;
                    demand(stops_being_well(store).await, || wrong("has failed a read, and the store stays well"))?;
                }
                demand(read.is_none_or(|(_, bytes)| found.seems_held && bytes == content.bytes()), || {
                    wrong("is served without its shards")
                })?;
                unreadable.push(key.clone());
            }
        }
        tracing::info!(keys = self.keys.len(), outdated, unreadable = unreadable.len(), "the keys are judged");
        for key in unreadable {
            served("deleting a lost object", || client.delete(BUCKET, &key)).await?;
            self.keys.remove(&key);
        }
        Ok(())
    }
}

async fn stops_being_well(store: &Store) -> bool {
    let deadline = now() + ALARM_WITHIN;
    while now() < deadline {
        if !store.cluster.following_operator().overview(now() + PAUSE).await.is_well() {
            return true;
        }
        sleep(ALARM_WITHIN / 10).await;
    }
    false
}

/// Whether the drive has a metadata copy whose manifest and files for this key have not rotted.
fn has_copy_of(drive: &SimDrive, history: &KeyHistory) -> bool {
    let is_of = |file: &str, group: &GroupId| file.contains(&format!(".g{group}-"));
    let is_manifest = |file: &str| file.starts_with(COPY_FOLDER) && file.ends_with("manifest");
    let is_needed = |file: &str| is_manifest(file) || history.former.iter().chain([&history.partition]).any(|group| is_of(file, group));
    drive.files().iter().any(|file| is_manifest(&file.name)) && !drive.fault_marks().iter().any(|mark| is_needed(&mark.file))
}

/// Whether `loss` covers this write to `partition`.
fn names(loss: &Loss, partition: GroupId, write: &Write) -> bool {
    match loss {
        Loss::LastChanges { groups } | Loss::AllMetadata { groups } => groups.contains(&partition),
        Loss::ChangesSince { groups, after_ms } => groups.contains(&partition) && write.acknowledged_ms >= *after_ms,
        _ => false,
    }
}
