//! What the client has written, what of it the drives held before the boot, and the verdicts on what the store makes of that.

use super::PAUSE;
use super::image::{self, content_of, exported};
use crate::cluster::backup::soon;
use crate::cluster::shards::{Shard, intact_slots};
use crate::cluster::{BUCKET, Store, served};
use crate::{Verdict, demand, done};
use futures::future::join_all;
use jepsen_like::s3::{Client, Request};
use protocol::BlobId;
use rand::RngExt;
use runtime::time::{Instant, now};
use sim::first_buckets::create_buckets;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

const KEYS: u32 = 16;
/// A bucket with versioning, and its only key.
const VERSIONED: &str = "versioned";
/// A disk that is this much newer than a write is its observer. The root group commits every 10 s, and each disk notes that every 20 s.
const OBSERVER_AFTER: Duration = Duration::from_secs(35);

/// A key of the plain bucket, or the id of a version.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Object {
    Key(String),
    Version(String),
}

struct Write {
    acknowledged: Instant,
    /// `None` is a deletion.
    size: Option<u64>,
    blobs: Vec<BlobId>,
    /// Before the boot, the drives had enough shards of each blob.
    was_whole: bool,
    /// It has an observer, or is older than all images.
    is_evident: bool,
}

pub(super) struct Ledger {
    /// The acknowledged writes before the rollback, the oldest first.
    histories: BTreeMap<Object, Vec<Write>>,
    /// The size under each version id, also after the rollback.
    ids: BTreeMap<String, u64>,
    /// The sizes that `export` saved before the boot.
    exportable: BTreeSet<u64>,
    puts: u64,
}

impl Ledger {
    pub(super) fn new() -> Ledger {
        Ledger { histories: BTreeMap::new(), ids: BTreeMap::new(), exportable: BTreeSet::new(), puts: 0 }
    }

    /// Creates the buckets, and writes each key.
    pub(super) async fn fill(&mut self, store: &mut Store) -> Verdict {
        let client = store.client();
        create_buckets(client.clone(), vec![BUCKET.to_owned(), VERSIONED.to_owned()], soon()).await?;
        let enable = Request::bucket("PUT", VERSIONED).query("versioning", "");
        let enable = enable.source("<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>");
        served("versioning", || client.call_whole(&enable)).await?;
        for key in 0..KEYS {
            self.put(store, BUCKET, &key.to_string(), true).await?;
        }
        Ok(())
    }

    /// Overwrites or deletes a key, and adds a version.
    pub(super) async fn write_some(&mut self, store: &mut Store) -> Verdict {
        let key = store.random.random_range(0..KEYS).to_string();
        if store.random.random_bool(0.2) {
            let client = store.client();
            served("a deletion", || client.delete(BUCKET, &key)).await?;
            self.record(Object::Key(key), None, Vec::new());
        } else {
            self.put(store, BUCKET, &key, true).await?;
        }
        let is_large = store.random.random_bool(0.3);
        self.put(store, VERSIONED, VERSIONED, is_large).await
    }

    async fn put(&mut self, store: &mut Store, bucket: &str, key: &str, is_large: bool) -> Verdict {
        let client = store.client();
        let size = self.next_size(is_large);
        let before = is_large.then(|| store.blobs());
        let reply = served("a write", || client.put(bucket, key, content_of(size))).await?;
        let blobs = before.map(|before| store.blobs_since(&before)).unwrap_or_default();
        demand(blobs.is_empty() != is_large, || format!("a write of {size} bytes has the blobs {blobs:?}"))?;
        let id = reply.version_id.filter(|_| bucket == VERSIONED);
        self.record(id.clone().map_or_else(|| Object::Key(key.to_owned()), Object::Version), Some(size), blobs);
        id.map_or(Ok(()), |id| self.record_id(id, size))
    }

    fn next_size(&mut self, is_large: bool) -> u64 {
        self.puts += 1;
        self.puts + if is_large { 10_000 } else { 0 }
    }

    fn record(&mut self, object: Object, size: Option<u64>, blobs: Vec<BlobId>) {
        tracing::info!(?object, size, ?blobs, "a write is acknowledged");
        self.histories.entry(object).or_default().push(Write { acknowledged: now(), size, blobs, was_whole: true, is_evident: true });
    }

    fn record_id(&mut self, id: String, size: u64) -> Verdict {
        let first = *self.ids.entry(id.clone()).or_insert(size);
        demand(first == size, || format!("{id} named a content of {first} bytes, and now one of {size}"))
    }

    /// Call it before the boot, with the time up to which each disk has everything.
    pub(super) async fn note_what_is_left(&mut self, store: &Store, disk_times: &[Instant]) {
        let shards = store.shards();
        for write in self.histories.values_mut().flatten() {
            write.was_whole = write.is_whole(store, &shards);
            let has_observer = disk_times.iter().any(|time| *time >= write.acknowledged + OBSERVER_AFTER);
            write.is_evident = has_observer || disk_times.iter().all(|time| *time >= write.acknowledged);
        }
        let images = image::of_drives(store);
        self.exportable = exported(&images, |_| ()).await;
        self.exportable.extend(exported(&images, |request| request.only_copy = true).await);
    }

    /// Rule 1, for a store that says it is well.
    pub(super) async fn judge_losses(&self, store: &Store) -> Verdict {
        let mut lost = Vec::new();
        for ((object, writes), in_effect) in self.histories.iter().zip(self.writes_in_effect(store).await) {
            lost.extend(writes[in_effect?..].iter().filter(|write| write.is_evident).map(|write| format!("{write} of {object:?}")));
        }
        demand_none("acknowledged writes are gone, and an online disk shows that", &lost)
    }

    /// Rule 3. It covers the last content of an object that has gone back or is not served, and the former content of one that lacks its
    /// shards. A client has replaced all other contents, so the store may have collected them before it met an observer.
    pub(super) async fn judge_what_is_kept(&self, store: &Store) -> Verdict {
        let in_effect = self.writes_in_effect(store).await;
        let shards = store.shards();
        let mut deleted = Vec::new();
        let mut owed = BTreeSet::new();
        for ((object, writes), in_effect) in self.histories.iter().zip(in_effect) {
            let (applied, undone) = writes.split_at(in_effect.unwrap_or(0));
            let last = undone.last().filter(|_| undone.iter().any(|write| write.is_evident));
            let is_unreadable = applied.last().is_some_and(|write| !write.was_whole);
            let former = applied.iter().rfind(|write| is_unreadable && write.was_whole);
            for (role, write) in [("last", last), ("former", former)] {
                let gone = write.filter(|write| write.was_whole && !write.is_whole(store, &shards));
                deleted.extend(gone.map(|write| format!("{write}, the {role} content of {object:?}")));
            }
            owed.extend(last.and_then(|write| write.size).filter(|size| self.exportable.contains(size)));
        }
        demand_none("contents were whole before the boot, and have lost their shards", &deleted)?;
        judge_exportable(store, owed).await
    }

    /// Rule 4. It adds versions through one node, for as long as that takes them.
    pub(super) async fn judge_new_ids(&mut self, store: &Store, node: usize) -> Verdict {
        let client = store.cluster.client(node).with_timeout(PAUSE);
        // The large ones come last, as they need more drives.
        for count in 0..8 {
            let size = self.next_size(count >= 6);
            let Ok(reply) = client.put(VERSIONED, VERSIONED, content_of(size)).await else { break };
            self.record_id(reply.version_id.ok_or("a version has no id")?, size)?;
        }
        Ok(())
    }

    /// Deletes the objects that cannot be read, as `status` advises, but none whose content the drives held.
    pub(super) async fn delete_unreadable(&mut self, store: &Store) {
        let client = store.cluster.client(0).with_timeout(PAUSE);
        for (object, size) in listed(&client).await.unwrap_or_default() {
            let was_lost = self.histories.values().flatten().any(|write| write.size == Some(size) && !write.was_whole);
            if was_lost && client.call_whole(&object.request("GET")).await.is_err() {
                let outcome = client.call_whole(&object.request("DELETE")).await.map(drop);
                tracing::info!(?object, ?outcome, "the operator deletes a lost object");
                self.histories.remove(&object);
            }
        }
    }

    /// For each history, how many of its writes the store shows. It reads no shard.
    async fn writes_in_effect(&self, store: &Store) -> Vec<Result<usize, String>> {
        let ask = |(object, writes): (&Object, &Vec<Write>)| {
            let client = store.cluster.client(0).with_timeout(PAUSE);
            let object = object.clone();
            let sizes = Vec::from_iter(writes.iter().map(|write| write.size));
            async move {
                let size = match client.call(&object.request("HEAD")).await {
                    Ok(reply) => reply.header("content-length").parse::<u64>().ok(),
                    Err(error) if error.status() == Some(404) => None,
                    Err(error) => return Err(format!("{object:?} is not served: {error}")),
                };
                Ok(sizes.iter().rposition(|written| *written == size).map_or(0, |at| at + 1))
            }
        };
        join_all(self.histories.iter().map(ask)).await
    }
}

/// Rule 2, for a store that says it is well.
pub(super) async fn judge_listed(store: &Store) -> Verdict {
    // Taken first, because a GET may start the repair of what it misses.
    let images = image::of_drives(store);
    let client = store.cluster.client(0);
    let objects = listed(&client).await?;
    let mut unreadable = Vec::new();
    for (object, size) in &objects {
        match client.call_whole(&object.request("GET")).await {
            Ok((_, bytes)) => demand(bytes == content_of(*size).bytes(), || format!("{object:?} has other bytes than were written"))?,
            Err(error) => unreadable.push(format!("{object:?} of {size} bytes ({error})")),
        }
    }
    demand_none("listed objects do not read", &unreadable)?;
    let parity = store.scheme().parity();
    if parity == 0 {
        return Ok(());
    }
    for first in (0..images.len()).step_by(parity) {
        let mut images = Vec::from_iter(images.iter().map(|image| image.copy(image.label())));
        images.rotate_left(first);
        done("removing slots", images[..parity].iter().try_for_each(image::remove_slots))?;
        let saved = exported(&images, |_| ()).await;
        let short = objects.iter().filter(|(_, size)| !saved.contains(size)).map(|(object, size)| format!("{object:?} of {size} bytes"));
        let spared = Vec::from_iter(images[..parity].iter().map(|image| image.label()));
        demand_none(&format!("listed objects cannot be exported without the shards on {spared:?}"), &Vec::from_iter(short))?;
    }
    Ok(())
}

/// Demands that some export still saves each of the `owed` sizes: a plain one, one of the copy, or one of a single replica.
async fn judge_exportable(store: &Store, mut owed: BTreeSet<u64>) -> Verdict {
    let images = image::of_drives(store);
    let mut sources = vec![(false, None), (true, None)];
    for image in &images {
        let replicas = done("listing replicas", consensus::inspect::stored_replicas(image.inspect().as_ref()))?;
        sources.extend(replicas.into_iter().filter(|(group, _)| *group != protocol::ROOT).map(|replica| (false, Some(replica))));
    }
    for (only_copy, replica) in sources {
        if owed.is_empty() {
            break;
        }
        let saved = exported(&images, |request| {
            request.only_copy = only_copy;
            request.replica = replica;
        });
        owed = &owed - &saved.await;
    }
    demand(owed.is_empty(), || format!("`export` saved the lost contents of {owed:?} bytes before the boot, and no longer does"))
}

/// All objects and versions, with their sizes.
async fn listed(client: &Client) -> Result<Vec<(Object, u64)>, String> {
    let keys = done("listing keys", client.list_all(BUCKET, "", 1000).await)?;
    let mut objects = Vec::from_iter(keys.into_iter().map(|row| (Object::Key(row.key), row.bytes)));
    for row in done("listing versions", client.list_versions(VERSIONED).await)? {
        objects.push((Object::Version(row.text_of("VersionId").to_owned()), done("reading a size", row.text_of("Size").parse::<u64>())?));
    }
    Ok(objects)
}

fn demand_none(what: &str, found: &[String]) -> Verdict {
    demand(found.is_empty(), || format!("{} {what}; the first is {}", found.len(), found[0]))
}

impl Object {
    fn request(&self, method: &str) -> Request {
        match self {
            Object::Key(key) => Request::object(method, BUCKET, key),
            Object::Version(id) => Request::object(method, VERSIONED, VERSIONED).query("versionId", id),
        }
    }
}

impl Write {
    fn is_whole(&self, store: &Store, shards: &[Shard]) -> bool {
        self.blobs.iter().all(|blob| intact_slots(shards, *blob) >= store.scheme().data())
    }
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.size {
            Some(size) => write!(f, "the PUT of {size} bytes"),
            None => write!(f, "a DELETE"),
        }
    }
}
