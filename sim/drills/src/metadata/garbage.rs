//! Replaces and deletes versions, parts and uploads in a partition in memory, and collects its garbage in between.
//!
//! Always holds: a blob that a command stops referencing is queued under a revision of that command, and no other blob is queued.

use super::partition::MemoryPartition;
use crate::{Verdict, demand, same};
use metadata::commands::{Command, Query};
use metadata::rows::Share;
use metadata::{AppliedWrite, CompletedUpload, Extra, Garbage, NamedPart, Part, Preconditions, StoredPage, StoredPosition, Terms};
use protocol::record::Headers;
use protocol::{BlobId, BlobRef, Body, BucketId, Record, Revision, UploadId, VersionId, Versioning, VolumeId, WriterId};
use rand::Rng;
use rand::seq::IteratorRandom;
use rand_chacha::ChaCha12Rng;
use std::collections::{BTreeMap, BTreeSet};

const STEPS: usize = 160;
const BUCKET: BucketId = BucketId(1);
const KEYS: [&str; 3] = ["a", "a/b", "c"];
/// Large enough for a part. No byte of it exists.
const BLOB_BYTES: u32 = 5 << 20;

/// ETag and blobs of each part.
type Parts = BTreeMap<u16, (String, Vec<BlobId>)>;

struct GarbageModel {
    partition: MemoryPartition,
    attempt: u64,
    versioning: Versioning,
    /// By key and revision, which is 0 for the null version. A marker has no blobs.
    versions: BTreeMap<(&'static str, u64), Vec<BlobId>>,
    uploads: BTreeMap<u128, (&'static str, Parts)>,
    /// Each with the last revision at which it was referenced.
    queued: BTreeMap<BlobId, Revision>,
    /// All that were ever sent.
    blobs: Vec<BlobId>,
    floors: BTreeMap<WriterId, u64>,
}

pub fn run(random: &mut ChaCha12Rng) -> Verdict {
    let mut model = GarbageModel {
        partition: MemoryPartition::new(),
        attempt: 1,
        versioning: Versioning::Unversioned,
        versions: BTreeMap::new(),
        uploads: BTreeMap::new(),
        queued: BTreeMap::new(),
        blobs: Vec::new(),
        floors: BTreeMap::new(),
    };
    let share = Share { index: 0, of: 1 };
    model.partition.must::<()>(&Command::OpenBucket { bucket: BUCKET, attempt: 1, share })?;
    for number in 0..STEPS {
        model.change(|model| model.step(number, random))?;
    }
    model.walk(random)?;
    let attempt = model.attempt + 1;
    model.partition.must::<bool>(&Command::CloseBucket { bucket: BUCKET, attempt, share })?;
    model.change(|model| {
        let left = std::mem::take(&mut model.uploads).len();
        (0..left).try_for_each(|_| model.partition.must::<bool>(&Command::DiscardUploads { bucket: BUCKET, attempt, max: 2 }).map(drop))
    })?;
    // Each step takes an entry or a blob away.
    for _ in 0..model.blobs.len() + 2 * STEPS {
        if !model.collect(random)? {
            break;
        }
    }
    same("blobs that nothing references and no entry of the queue has", model.queued.keys().collect::<Vec<_>>(), Vec::new())?;
    model.change(|_| Ok(()))
}

fn ids(blobs: &[BlobRef]) -> Vec<BlobId> {
    blobs.iter().map(|blob| blob.blob).collect()
}

impl GarbageModel {
    fn referenced(&self) -> BTreeSet<BlobId> {
        let parts = self.uploads.values().flat_map(|(_, parts)| parts.values()).map(|(_, blobs)| blobs);
        self.versions.values().chain(parts).flatten().copied().collect()
    }

    /// Queue what `step` stops referencing, and compare the index of blobs.
    fn change(&mut self, step: impl FnOnce(&mut GarbageModel) -> Verdict) -> Verdict {
        let (before, revision) = (self.referenced(), self.partition.revision);
        step(self)?;
        let mut expected = self.referenced();
        self.queued.extend(before.difference(&expected).map(|blob| (*blob, revision)));
        expected.extend(self.queued.keys());
        let named: BTreeSet<BlobId> = self.partition.ask::<Vec<BlobId>>(&Query::Named { asked: self.blobs.clone() })?.into_iter().collect();
        let wrong = named.symmetric_difference(&expected).next();
        wrong.map_or(Ok(()), |blob| same(&format!("whether blob {blob} is named"), named.contains(blob), expected.contains(blob)))
    }

    fn step(&mut self, number: usize, random: &mut ChaCha12Rng) -> Verdict {
        let key = KEYS[random.random_range(0..KEYS.len())];
        match (random.random_range(0..24), self.uploads.keys().copied().choose(random)) {
            (0..4, _) => self.put(key, random),
            (4..7, _) => self.delete(key, random),
            (7, _) if number > STEPS / 3 => {
                self.attempt += 1;
                self.versioning = if random.random() { Versioning::Enabled } else { Versioning::Suspended };
                self.partition.must(&Command::SetVersioning { bucket: BUCKET, attempt: self.attempt, versioning: self.versioning })
            }
            (7..10, _) => self.collect(random).map(drop),
            (10, _) => self.settle(random),
            (11, Some(upload)) => {
                let (key, _) = self.uploads.remove(&upload).expect("it was chosen among them");
                self.partition.must(&Command::AbortUpload { bucket: BUCKET, key: key.to_owned(), upload: UploadId(upload) })
            }
            (12..14, Some(upload)) => self.complete(upload, random),
            (14..22, Some(upload)) => self.put_part(upload, random),
            _ => {
                let (upload, headers) = (UploadId(number as u128 + 1), Headers::default());
                self.uploads.insert(upload.0, (key, Parts::new()));
                let key = key.to_owned();
                self.partition.must(&Command::CreateUpload {
                    bucket: BUCKET,
                    key,
                    upload,
                    headers,
                    tags: Vec::new(),
                    checksum: None,
                    created_ms: 0,
                })
            }
        }
    }

    /// Blobs for a body, and whether a command may bring them. Some are settled, or have a home already.
    fn body(&mut self, random: &mut ChaCha12Rng) -> (Vec<BlobRef>, bool) {
        let mut blobs = Vec::new();
        for _ in 0..random.random_range(1..=3) {
            let blob = BlobId { writer: WriterId(random.random_range(1..=2)), counter: self.blobs.len() as u64 + 1 };
            self.blobs.push(blob);
            blobs.push(blob);
        }
        let mut is_new = blobs.iter().all(|blob| self.floors.get(&blob.writer).is_none_or(|floor| blob.counter > *floor));
        if random.random_bool(0.08) {
            let known = self.referenced().into_iter().chain(self.queued.keys().copied()).choose(random);
            blobs.push(known.filter(|_| random.random_bool(0.7)).unwrap_or(blobs[0]));
            is_new = false;
        }
        (blobs.into_iter().map(|blob| BlobRef { volume: VolumeId(1), blob, bytes: BLOB_BYTES, checksum: 0 }).collect(), is_new)
    }

    fn add_version(&mut self, key: &'static str, revision: Revision, blobs: Vec<BlobId>) {
        self.versions.insert((key, if self.versioning == Versioning::Enabled { revision.0 } else { 0 }), blobs);
    }

    fn put(&mut self, key: &'static str, random: &mut ChaCha12Rng) -> Verdict {
        let (blobs, is_new) = self.body(random);
        let record = Record {
            revision: Revision(0),
            null: true,
            bytes: blobs.len() as u64 * u64::from(BLOB_BYTES),
            etag: format!("{:032x}", random.random_range(0..2)),
            checksum: None,
            headers: Headers::default(),
            modified_ms: 0,
            tags: Vec::new(),
            body: Body::Blobs(blobs.clone()),
        };
        let command = Command::Put { bucket: BUCKET, key: key.to_owned(), record, conditions: Preconditions::default() };
        let applied: Option<AppliedWrite> = self.partition.apply(&Terms::default(), &command).ok();
        if let Some(applied) = &applied {
            self.add_version(key, applied.revision, ids(&blobs));
        }
        same(&format!("whether a record of {:?} is accepted", ids(&blobs)), applied.is_some(), is_new)
    }

    fn delete(&mut self, key: &'static str, random: &mut ChaCha12Rng) -> Verdict {
        let named = self.versions.keys().filter(|(of, _)| *of == key).map(|(_, revision)| *revision).choose(random);
        let named = named.filter(|_| random.random());
        let version = named.map(|revision| if revision == 0 { VersionId::Null } else { VersionId::Numbered(Revision(revision)) });
        let conditions = Preconditions::default();
        let applied: AppliedWrite =
            self.partition.must(&Command::Delete { bucket: BUCKET, key: key.to_owned(), version, conditions, modified_ms: 0 })?;
        if named.is_none() && self.versioning != Versioning::Unversioned {
            self.add_version(key, applied.revision, Vec::new());
        } else {
            self.versions.remove(&(key, named.unwrap_or(0)));
        }
        Ok(())
    }

    /// Few numbers and two ETags: parts replace others, equal ones too.
    fn put_part(&mut self, upload: u128, random: &mut ChaCha12Rng) -> Verdict {
        let (blobs, is_new) = self.body(random);
        let (number, etag) = (random.random_range(1..=3), format!("{:032x}", random.random_range(0..2)));
        let (key, parts) = self.uploads.get_mut(&upload).expect("it is under way");
        if is_new {
            parts.insert(number, (etag.clone(), ids(&blobs)));
        }
        let (bytes, body) = (blobs.len() as u64 * u64::from(BLOB_BYTES), Body::Blobs(blobs.clone()));
        let part = Part { number, bytes, etag, checksum: None, modified_ms: 0, body, extra: Extra::default() };
        let command = Command::PutPart { bucket: BUCKET, key: (*key).to_owned(), upload: UploadId(upload), part };
        same(
            &format!("whether a part of {:?} is accepted", ids(&blobs)),
            self.partition.apply::<()>(&Terms::default(), &command).is_ok(),
            is_new,
        )
    }

    fn complete(&mut self, upload: u128, random: &mut ChaCha12Rng) -> Verdict {
        let (key, mut parts) = self.uploads[&upload].clone();
        parts.retain(|_, _| random.random_bool(0.7));
        if parts.is_empty() {
            return Ok(());
        }
        let command = Command::CompleteUpload {
            bucket: BUCKET,
            key: key.to_owned(),
            upload: UploadId(upload),
            parts: parts.iter().map(|(number, (etag, _))| NamedPart { number: *number, etag: etag.clone(), checksum: None }).collect(),
            conditions: Preconditions::default(),
            checksum: None,
            modified_ms: 0,
        };
        let completed: CompletedUpload = self.partition.must(&command)?;
        self.uploads.remove(&upload);
        self.add_version(key, completed.record.revision, parts.into_values().flat_map(|(_, blobs)| blobs).collect());
        // A repeated one changes nothing.
        self.partition.must::<CompletedUpload>(&command).map(drop)
    }

    /// Raise a floor to about the next blob, and try to lower it.
    fn settle(&mut self, random: &mut ChaCha12Rng) -> Verdict {
        let (writer, up_to) = (WriterId(random.random_range(1..=2)), self.blobs.len() as u64 + random.random_range(0..4));
        let floor = self.floors.entry(writer).or_default();
        *floor = up_to.max(*floor);
        [up_to, up_to / 2]
            .into_iter()
            .try_for_each(|up_to| self.partition.must::<Vec<BlobId>>(&Command::Settle { writer, up_to, asked: Vec::new() }).map(drop))
    }

    /// Collect a step of some entry. False if the queue is empty.
    fn collect(&mut self, random: &mut ChaCha12Rng) -> Result<bool, String> {
        let entries: Vec<Garbage> = self.partition.ask(&Query::Garbage { after: None, max: 6 })?;
        for entry in &entries {
            for blob in ids(&entry.blobs) {
                let referenced = self.queued.get(&blob).ok_or_else(|| format!("blob {blob} is in the queue, and is no garbage"))?;
                demand(entry.id.revision > *referenced, || format!("blob {blob} is queued as of a revision that referenced it"))?;
            }
        }
        let Some((at, entry)) = entries.iter().enumerate().choose(random) else { return Ok(false) };
        if let Some(next) = entries.get(at + 1) {
            same("the page behind an entry", self.partition.ask(&Query::Garbage { after: Some(entry.id), max: 1 })?, vec![next.clone()])?;
        }
        let command = Command::Collect { entry: entry.id, through: entry.through };
        same("whether a step ends its entry", self.partition.must::<bool>(&command)?, !entry.more)?;
        // A second collector may have read the same step.
        self.partition.must::<bool>(&command)?;
        ids(&entry.blobs).iter().for_each(|blob| _ = self.queued.remove(blob));
        Ok(true)
    }

    /// The walk from records to shards must meet every blob of every version.
    fn walk(&self, random: &mut ChaCha12Rng) -> Verdict {
        let (mut unmet, mut from): (BTreeSet<BlobId>, _) = (self.versions.values().flatten().copied().collect(), StoredPosition::default());
        for _ in 0..self.blobs.len() + STEPS {
            let page: StoredPage = self.partition.ask(&Query::Stored { from, blobs_max: random.random_range(1..6) })?;
            page.entries.iter().flat_map(|entry| &entry.blobs).for_each(|blob| _ = unmet.remove(&blob.blob));
            let Some(next) = page.next else { return same("blobs that a walk over records leaves out", unmet, BTreeSet::new()) };
            from = next;
        }
        Err("a walk over records does not end".to_owned())
    }
}
