//! [`Ledger`]: what the owner has stored and deleted, and how much of each drive that may take. Pure.
//!
//! Every drive has a shard of every object, so one figure serves for all drives. The figures here are the manual's, and are not computed
//! by the product's own functions: a wrong rule there must not pass.

use super::due::Due;
use jepsen_like::s3::Content;
use protocol::Scheme;
use std::collections::BTreeMap;

const MIB: u64 = 1 << 20;
/// Objects up to this size still fit after larger ones are refused.
pub(super) const SMALL_BYTES_MAX: u64 = 4 * MIB;
const INLINE_BYTES_MAX: u64 = 8 << 10;
/// With its header.
const BLOB_BYTES_MAX: u64 = 8 * MIB + (8 << 10);
/// The Raft log of a small drive: a segment, a spare and a reserve.
const LOG_BYTES: u64 = 48 * MIB;
/// The databases without their objects, notes, slot headers, and waste that is too little for a vacuum.
const SLACK_BYTES: u64 = 8 * MIB;
/// What an object takes beyond its bytes: a record, headers and padding.
const OBJECT_OVERHEAD_BYTES: u64 = 4 << 10;
/// Database files grow in large steps, so inline objects take this multiple of their size.
const INLINE_FACTOR: u64 = 3;

pub(super) type Name = (&'static str, String);

pub(super) struct StoredObject {
    pub content: Content,
    pub expiry: Option<Deadline>,
}

/// The end of an object, a lock or an unfinished upload.
#[derive(Clone)]
pub(super) struct Deadline {
    pub earliest_ms: u64,
    pub due: Due,
}

/// A locked version or an unfinished upload.
pub(super) struct HeldItem {
    pub key: String,
    /// Of the version or the upload.
    pub id: String,
    pub content: Content,
    pub end: Deadline,
}

pub(super) struct Ledger {
    drive_bytes: u64,
    data_shards: u64,
    pub objects: BTreeMap<Name, StoredObject>,
    /// Writes without an acknowledgement. They count as objects once a listing shows them.
    pub unacknowledged: BTreeMap<Name, StoredObject>,
    pub locks: Vec<HeldItem>,
    pub uploads: Vec<HeldItem>,
    /// What deleted objects and cut uploads may still take of each drive.
    leftovers: Vec<(u64, Due)>,
    /// What small objects have taken of each drive since a large one was stored.
    small_bytes_since_large: u64,
    names_given: u64,
}

impl Ledger {
    pub(super) fn new(drive_bytes: u64, scheme: Scheme) -> Ledger {
        Ledger {
            drive_bytes,
            data_shards: scheme.data() as u64,
            objects: BTreeMap::new(),
            unacknowledged: BTreeMap::new(),
            locks: Vec::new(),
            uploads: Vec::new(),
            leftovers: Vec::new(),
            small_bytes_since_large: 0,
            names_given: 0,
        }
    }

    /// A key that was never used, and a content of `bytes` that no other has.
    pub(super) fn new_object(&mut self, prefix: &str, bytes: u64) -> (String, Content) {
        self.names_given += 1;
        // Simulated drives hold repeating contents in little memory.
        (format!("{prefix}/{:05}", self.names_given), Content::repeating(self.names_given, bytes))
    }

    pub(super) fn add(&mut self, bucket: &'static str, key: String, content: Content, expiry: Option<Deadline>) {
        self.objects.insert((bucket, key), StoredObject { content, expiry });
    }

    pub(super) fn add_cut_upload(&mut self, bucket: &'static str, key: String, content: Content, now_ms: u64) {
        self.leftovers.push((self.footprint(content.length), Due::of_orphans(now_ms)));
        self.unacknowledged.insert((bucket, key), StoredObject { content, expiry: None });
    }

    /// Records that a write of `bytes` was acknowledged.
    pub(super) fn note_write(&mut self, bytes: u64) {
        self.small_bytes_since_large = if bytes > SMALL_BYTES_MAX { 0 } else { self.small_bytes_since_large + self.footprint(bytes) };
    }

    /// Records that `bytes` were deleted, or written in vain.
    pub(super) fn note_garbage(&mut self, bytes: u64, now_ms: u64) {
        self.leftovers.push((self.footprint(bytes), Due::at(now_ms)));
    }

    /// This share of the object bytes that fit into the empty store.
    pub(super) fn percent_of_room(&self, percent: u64) -> u64 {
        (self.drive_bytes - self.kept_free_bytes() - LOG_BYTES) * self.data_shards * percent / 100
    }

    /// Whether the store must take a write of `bytes`: live data leaves room, or it is a small object and large ones have filled the store.
    /// A part is no small object, as it belongs to an upload of any size.
    pub(super) fn is_write_owed(&self, bytes: u64, is_part: bool) -> bool {
        let footprint = self.footprint(bytes);
        let fits = self.live_bytes() + footprint + self.kept_free_bytes() <= self.drive_bytes;
        fits || (!is_part && bytes <= SMALL_BYTES_MAX && self.small_bytes_since_large + footprint <= self.margin_bytes() / 8)
    }

    /// What live data and the fixed overhead take of each drive, at most.
    pub(super) fn live_bytes(&self) -> u64 {
        let held = self.locks.iter().chain(&self.uploads).map(|item| item.content);
        let contents = self.objects.values().map(|object| object.content).chain(held);
        LOG_BYTES + SLACK_BYTES + contents.map(|content| self.footprint(content.length)).sum::<u64>()
    }

    /// The least free space of each drive, now that all overdue leftovers must be gone.
    pub(super) fn free_bytes_min(&self) -> u64 {
        let waiting: u64 = self.leftovers.iter().filter(|(_, due)| !due.is_overdue()).map(|(bytes, _)| bytes).sum();
        self.drive_bytes.saturating_sub(self.live_bytes() + waiting)
    }

    /// A drive with less free space is full.
    pub(super) fn kept_free_bytes(&self) -> u64 {
        // A very small drive is full a little sooner, so that its last large blob leaves three quarters of the margin.
        let with_one_blob = (self.margin_bytes() * 3 / 4 + BLOB_BYTES_MAX).min(self.drive_bytes / 5);
        self.drive_bytes / 50 + self.margin_bytes().max(with_one_blob)
    }

    /// The objects that no rule removes.
    pub(super) fn lasting_objects(&self) -> Vec<(Name, Content)> {
        self.objects.iter().filter(|(_, object)| object.expiry.is_none()).map(|(name, object)| (name.clone(), object.content)).collect()
    }

    /// All work that the store owes.
    pub(super) fn dues(&mut self) -> impl Iterator<Item = &mut Due> {
        let expiries = self.objects.values_mut().filter_map(|object| object.expiry.as_mut());
        let ends = self.locks.iter_mut().chain(&mut self.uploads).map(|item| &mut item.end);
        expiries.chain(ends).map(|end| &mut end.due).chain(self.leftovers.iter_mut().map(|(_, due)| due))
    }

    fn margin_bytes(&self) -> u64 {
        (self.drive_bytes / 8).min(64 * MIB)
    }

    /// What an object of `bytes` takes of each drive.
    fn footprint(&self, bytes: u64) -> u64 {
        let stored = if bytes <= INLINE_BYTES_MAX { bytes * INLINE_FACTOR } else { bytes.div_ceil(self.data_shards) };
        stored + stored / 256 + OBJECT_OVERHEAD_BYTES
    }
}
