//! Checks that derived rows (indexes, counts, queues) always agree with their source rows. A mismatch would mislead a volume walk, the
//! audit or DeleteBucket much later.

use super::logs::Logs;
use super::shadow::ShadowReplica;
use super::usage::scan;
use crate::violation::Violation;
use consensus::rows::MemoryRows;
use metadata::keys;
use metadata::rows::{BucketRow, BucketState, Counters, GarbageContent, GarbageRow, PartRow, decode};
use node_server::inspect;
use protocol::{BlobId, BlobRef, Body, RankedId, Revision, Version, VolumeId, VolumeState, WriterId};
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};

/// Most that are told of a group.
const TOLD: usize = 5;
/// More volumes are not looked at: one answer does not have them all.
const VOLUMES_MAX: usize = 1000;

/// What does not agree in the rows of any partition.
pub(super) fn judge(logs: &Logs) -> Vec<Violation> {
    let of_group = |shadow: &ShadowReplica| -> Vec<Violation> {
        let found = partition(shadow.rows());
        found.into_iter().take(TOLD).map(|what| violation(format!("in the rows of partition {}, {what}", shadow.group))).collect()
    };
    logs.partitions().flat_map(of_group).collect()
}

fn violation(text: String) -> Violation {
    Violation::new("rows-agree", text)
}

/// What of the root group's index of unsealed volumes, and of its counts, is not as the volumes are.
pub(super) fn judge_volumes(root: &MemoryRows) -> Option<Violation> {
    let all = inspect::volumes(root);
    if all.len() >= VOLUMES_MAX {
        return None;
    }
    let (index, sealed, at_risk) = inspect::unsealed(root);
    let ids = |volumes: &[protocol::Volume], is: fn(&protocol::Volume) -> bool| -> BTreeSet<VolumeId> {
        volumes.iter().filter(|volume| is(volume)).map(|volume| volume.id).collect()
    };
    let (unsealed, named) = (ids(&all, |volume| volume.state != VolumeState::Sealed), ids(&index, |_| true));
    if let Some(other) = unsealed.symmetric_difference(&named).next() {
        let is = if unsealed.contains(other) { "is not sealed, and not" } else { "is sealed, and" };
        return Some(violation(format!("volume {other} {is} in the index of those that are not")));
    }
    let counted = (all.len() - unsealed.len(), all.iter().filter(|volume| volume.at_risk).count());
    let said = (usize::try_from(sealed).ok()?, usize::try_from(at_risk).ok()?);
    (said != counted).then(|| violation(format!("{said:?} volumes are counted as sealed and at risk, and {counted:?} are")))
}

/// Show `visit` each row of a family.
fn each<T: DeserializeOwned>(rows: &MemoryRows, family: u8, mut visit: impl FnMut(&[u8], T)) {
    let range = keys::family(family);
    rows.rows().scan(&range.start, &range.end, &mut |key, value| {
        if let Ok(row) = decode(key, value) {
            visit(key, row);
        }
        true
    });
}

/// How many rows a family has.
fn count(rows: &MemoryRows, family: u8) -> u32 {
    let (range, mut count) = (keys::family(family), 0);
    rows.rows().scan(&range.start, &range.end, &mut |_, _| {
        count += 1;
        true
    });
    count
}

/// What the rows of a partition name.
#[derive(Default)]
struct ReferencedBlobs {
    blobs: BTreeSet<BlobId>,
    found: Vec<String>,
}

impl ReferencedBlobs {
    fn add(&mut self, blobs: &[BlobRef]) {
        for blob in blobs.iter().map(|blob| blob.blob) {
            if !self.blobs.insert(blob) {
                self.found.push(format!("blob {blob} is named twice"));
            }
        }
    }
}

/// Incarnation and key in the key of a row of an object, and of its null version.
type KeyBytes = Vec<u8>;

fn partition(rows: &MemoryRows) -> Vec<String> {
    let mut named = ReferencedBlobs::default();
    // Uploads whose parts are wanted yet, or wait to be given back.
    let mut uploads: BTreeSet<[u8; 16]> = BTreeSet::new();
    // Objects, their bytes, and uploads under way.
    let mut counted: BTreeMap<[u8; 8], (u64, u64, u64)> = BTreeMap::new();
    // The ranks of null versions, and whether each is the newest of its key.
    let mut nulls: BTreeMap<KeyBytes, (Revision, bool)> = BTreeMap::new();
    let mut pieces = piece_bytes(rows);
    let (mut last, mut newest) = (KeyBytes::new(), Revision(0));
    for (row, extra, version) in scan::<Version>(rows, keys::family(keys::OBJECTS)) {
        let (Some(incarnation), Some((key, place))) = (keys::bucket_in(&row), keys::split(&row)) else { continue };
        let (bucket, of_key) = (incarnation.0.to_be_bytes(), &row[1..row.len() - place.len()]);
        let id = extra.ranked_id(incarnation, version.revision());
        if row != keys::version(incarnation, &key, id) {
            named.found.push(format!("version {id} of {key} lies in the row of another id"));
        }
        newest = newest.max(version.revision());
        let is_newest = last != of_key;
        last = of_key.to_vec();
        if version.is_null() && nulls.insert(last.clone(), (Revision(id.rank), is_newest)).is_some() {
            named.found.push(format!("a key of bucket {} has two null versions", u64::from_be_bytes(bucket)));
        }
        let Version::Object(record) = version else { continue };
        let (objects, bytes, _) = counted.entry(bucket).or_default();
        (*objects, *bytes) = (*objects + 1, *bytes + record.bytes);
        match record.body {
            Body::Inline(end) => {
                let held = end.0.len() as u64 + pieces.remove(&record.revision).unwrap_or(0);
                let due = if extra.encryption.is_some() { protocol::encryption::encrypted_bytes(record.bytes) } else { record.bytes };
                if held != due {
                    named.found.push(format!("version {id} of {key} has {held} of its {due} inline bytes"));
                }
            }
            Body::Blobs(blobs) => named.add(&blobs),
            Body::Parts { upload, .. } => _ = uploads.insert(upload.0.to_be_bytes()),
        }
    }
    each(rows, keys::UPLOADS, |key, _: metadata::rows::UploadRow| {
        let (Some(bucket), Some(upload)) = (number(key, 1), key.last_chunk::<16>()) else { return };
        counted.entry(bucket).or_default().2 += 1;
        uploads.insert(*upload);
    });
    each(rows, keys::GARBAGE, |_, row: GarbageRow| match row.condemned {
        GarbageContent::Blobs(blobs) => named.add(&blobs),
        GarbageContent::Upload(upload) | GarbageContent::Unnamed(upload) => _ = uploads.insert(upload.0.to_be_bytes()),
    });
    each(rows, keys::PARTS, |key, row: PartRow| {
        if let Body::Blobs(blobs) = &row.part.body {
            named.add(blobs);
        }
        if number::<16>(key, 1).is_some_and(|upload| !uploads.contains(&upload)) {
            named.found.push(format!("part {} is of an upload that nothing names", row.part.number));
        }
    });
    let ReferencedBlobs { blobs, mut found } = named;
    found.extend(pieces.keys().map(|revision| format!("revision {} has pieces of an inline body, and no version", revision.0)));
    found.extend(indexed(rows, &blobs));
    found.extend(counts(rows, &counted, newest));
    found.extend(super::usage::differences(rows));
    found.extend(super::replication::differences(rows));
    let ranked = scan::<RankedId>(rows, keys::family(keys::NULLS)).map(|(key, extra, id)| (key, extra, Revision(id.rank)));
    for (key, _, revision) in scan::<Revision>(rows, keys::family(keys::NULLS)).chain(ranked) {
        if nulls.remove(&key[1..]).is_none_or(|(is, _)| is != revision) {
            found.push(format!("a null version of revision {} is named, and is not there", revision.0));
        }
    }
    let hidden = nulls.values().filter(|(_, is_newest)| !is_newest);
    found.extend(hidden.map(|(revision, _)| format!("the null version of revision {} is hidden, and nothing names it", revision.0)));
    found
}

/// The bytes in the pieces of each inline body.
fn piece_bytes(rows: &MemoryRows) -> BTreeMap<Revision, u64> {
    let mut bytes = BTreeMap::new();
    for range in [keys::FULL_PIECES, keys::REMAINDERS].map(keys::family) {
        rows.rows().scan(&range.start, &range.end, &mut |key, value| {
            *bytes.entry(Revision(number(key, 1).map_or(0, u64::from_be_bytes))).or_default() += value.len() as u64;
            true
        });
    }
    bytes
}

/// `N` bytes of a row's key.
fn number<const N: usize>(key: &[u8], from: usize) -> Option<[u8; N]> {
    key.get(from..from + N)?.try_into().ok()
}

/// Where the index of blobs does not have exactly those that are `named`.
fn indexed(rows: &MemoryRows, named: &BTreeSet<BlobId>) -> Vec<String> {
    let (range, mut index) = (keys::family(keys::BLOBS), BTreeSet::new());
    rows.rows().scan(&range.start, &range.end, &mut |key, _| {
        if let (Some(writer), Some(counter)) = (number(key, 1), number(key, 9)) {
            index.insert(BlobId { writer: WriterId(u64::from_be_bytes(writer)), counter: u64::from_be_bytes(counter) });
        }
        true
    });
    let forgotten = named.difference(&index).map(|blob| format!("blob {blob} is named, and not in the index of blobs"));
    forgotten.chain(index.difference(named).map(|blob| format!("blob {blob} is in the index of blobs, and nothing names it"))).collect()
}

/// Where the counts of buckets, and that of completed uploads, are not what was `counted`.
fn counts(rows: &MemoryRows, counted: &BTreeMap<[u8; 8], (u64, u64, u64)>, newest: Revision) -> Vec<String> {
    let mut found = Vec::new();
    each(rows, keys::BUCKETS, |key, row: BucketRow| {
        let Some(bucket) = number(key, 1) else { return };
        let is = counted.get(&bucket).copied().unwrap_or_default();
        // What is left of a removed one is its mark alone.
        let said = if row.state == BucketState::Removed { (0, 0, 0) } else { (row.objects, row.bytes, row.uploads) };
        if is != said {
            let bucket = u64::from_be_bytes(bucket);
            found.push(format!("bucket {bucket} ({:?}) has {is:?} objects, bytes and uploads, and its row says {said:?}", row.state));
        }
    });
    let counters =
        rows.rows().get(&keys::counters()).and_then(|value| decode::<Counters>(&keys::counters(), &value).ok()).unwrap_or_default();
    let completed = (count(rows, keys::COMPLETED), count(rows, keys::COMPLETIONS));
    if completed != (counters.completed, counters.completed) {
        found.push(format!("{} completed uploads are counted, and {completed:?} have rows", counters.completed));
    }
    if newest > counters.revision {
        found.push(format!("a version has revision {}, and {} is the last one given", newest.0, counters.revision.0));
    }
    found
}
