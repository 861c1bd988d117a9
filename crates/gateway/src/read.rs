//! The read path: from a record to a stream of bytes, for any range.
//!
//! Always holds (I4):
//! - Decoded blocks have passed their checksum, come from one generation of one volume, and have a header that identifies this blob.
//! - A whole blob must also match the checksum in its record.
//! - An encrypted chunk must also match its tag.
//! - Bytes that fail are never returned. Before the first byte the request fails. Later the stream is cut (see `pieces`).

use crate::Cluster;
use crate::admission::Admission;
use crate::encryption::cipher::Decryptor;
use crate::encryption::keys::ObjectKey;
use crate::latency::{Budget, Latency};
use crate::reads::{ActiveRead, Reads};
use crate::share::Share;
use crate::suspects::{SUSPICION, Suspects};
use crate::transfers::Transfer;
use crate::volumes::{code_of, drive_names, slot_index};
use crate::window::{CHUNK_BYTES, Window};
use bytes::{Bytes, BytesMut};
use erasure::Stripes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use metadata::BucketRef;
use protocol::encryption::Salt;
use protocol::layout::{ShardAddress, SlotAddress};
use protocol::limits::SHARD_BLOCK_BYTES;
use protocol::{BlobRef, Body, Home, SlotPlace, Volume};
use runtime::time::Instant;
use std::collections::VecDeque;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The longest that one blob is waited for.
const BLOB_WAIT: Duration = Duration::from_secs(5);
/// The longest wait for memory, before the first byte and between blobs.
const ADMISSION_WAIT: Duration = Duration::from_secs(30);
/// At most so much is read at a time while others wait for memory too.
const PRESSED_BYTES: usize = 1 << 20;
/// A slot silent for longer than 4 x p99, within these bounds, is hedged.
const HEDGE_LEAST: Duration = Duration::from_millis(5);
const HEDGE_MOST: Duration = Duration::from_millis(50);
/// A slot silent for this long is given up whatever the hedges cost.
const GIVE_UP: Duration = Duration::from_millis(500);
/// Before a slot that is not ready is asked once more.
const ASK_AGAIN: Duration = Duration::from_millis(100);
/// Rows of parts fetched at a time.
const PART_ROWS: u32 = 16;

/// Reads bodies.
pub struct ReadPath {
    cluster: Cluster,
    admission: Arc<Admission>,
    suspects: Arc<Suspects>,
    reads: Latency,
    hedges: Budget,
    under_way: Arc<Reads>,
}

/// Where a version's bytes are.
#[derive(Clone)]
pub struct Source {
    pub bucket: BucketRef,
    pub key: String,
    pub body: Body,
    /// Of an encrypted body.
    pub object_key: Option<ObjectKey>,
}

/// Why bytes could not be read.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The version was replaced or deleted meanwhile.
    #[error("gone")]
    Gone,
    #[error("{have} of {need} shards, missing: {missing}")]
    TooFew {
        have: usize,
        need: usize,
        missing: String,
        /// The missing ones are lost or damaged rather than out of reach.
        lost: bool,
        /// Some slot has the shard, with a bad block among those asked for.
        met_rot: bool,
    },
    /// Enough shards, all with right checksums of their own, and they do not make the blob of the record.
    #[error("the blob fails its checksum")]
    Damaged,
    #[error("too many bytes held")]
    Busy,
    #[error(transparent)]
    Metadata(metadata::Error),
    #[error(transparent)]
    Placement(placement::Error),
}

impl ReadPath {
    pub fn new(cluster: Cluster, admission: Arc<Admission>, suspects: Arc<Suspects>) -> Arc<ReadPath> {
        let reads = Latency::new(Duration::from_millis(10));
        Arc::new(ReadPath { cluster, admission, suspects, reads, hedges: Budget::default(), under_way: Arc::default() })
    }

    /// Reads that are under way.
    pub fn under_way(&self) -> &Arc<Reads> {
        &self.under_way
    }

    /// Walk over `range` of the source, in memory that the caller has.
    pub fn cursor(self: &Arc<Self>, source: Source, range: Range<u64>) -> Cursor {
        Cursor::new(self.clone(), source, range)
    }

    /// The share of memory that a read of `bytes` draws on.
    pub fn share(&self, bytes: u64) -> Share {
        self.admission.share_of_read(bytes)
    }

    /// `range` of one blob, as pieces that follow one another.
    async fn fetch(&self, home: Home, blob: &BlobRef, range: Range<usize>) -> Result<Vec<Bytes>, Error> {
        self.hedges.earn();
        let deadline = runtime::time::now() + BLOB_WAIT;
        let layout = self.cluster.placement.volume(blob.volume, deadline).await.map_err(Error::Placement)?;
        let error = match self.gather(home, &layout, blob, range.clone(), deadline).await {
            Ok(bytes) => return Ok(bytes),
            Err(error) => error,
        };
        // The layout may have changed since it was cached: then the shards are elsewhere.
        runtime::probe!("layout-fetched-again-for-a-read");
        let fresh = match self.cluster.placement.refresh_volume(blob.volume, deadline).await {
            Ok(fresh) => fresh,
            Err(_) => return Err(error),
        };
        if fresh.generation == layout.generation && fresh.slots == layout.slots {
            return Err(error);
        }
        self.gather(home, &fresh, blob, range, deadline).await
    }

    /// Read `range` from the slots of one layout.
    async fn gather(
        &self,
        home: Home,
        layout: &Volume,
        blob: &BlobRef,
        range: Range<usize>,
        deadline: Instant,
    ) -> Result<Vec<Bytes>, Error> {
        let stripe_bytes = layout.scheme.data() * SHARD_BLOCK_BYTES;
        let stripes = range.start / stripe_bytes..range.end.div_ceil(stripe_bytes);
        let failure = match self.gather_at_once(home, layout, blob, range.clone(), deadline).await {
            Err(error @ Error::TooFew { met_rot: true, .. }) if stripes.len() > 1 && !runtime::planted("scattered-rot-loses-a-blob") => {
                error
            }
            outcome => return outcome,
        };
        // A slot refuses all blocks for one that is rotten. Each stripe may still have k intact ones.
        runtime::probe!("read-stripe-by-stripe");
        let mut pieces = Vec::new();
        for start in stripes.map(|stripe| stripe * stripe_bytes) {
            // A call without time would get healthy nodes reported as unreachable.
            if runtime::time::now() >= deadline {
                return Err(failure);
            }
            let part = start.max(range.start)..(start + stripe_bytes).min(range.end);
            pieces.extend(Box::pin(self.gather_at_once(home, layout, blob, part, deadline)).await?);
        }
        if range.len() == blob.bytes as usize && erasure::verify(&pieces, blob.checksum).is_err() {
            tracing::error!(volume = %layout.id, blob = ?blob.blob, "a decoded blob fails its checksum");
            return Err(Error::Damaged);
        }
        Ok(pieces)
    }

    /// Read all blocks of `range` from the same k slots, and decode them.
    async fn gather_at_once(
        &self,
        home: Home,
        layout: &Volume,
        blob: &BlobRef,
        range: Range<usize>,
        deadline: Instant,
    ) -> Result<Vec<Bytes>, Error> {
        let whole = range.start == 0 && range.end == blob.bytes as usize;
        let stripes = erasure::stripes_of(code_of(layout.scheme), blob.bytes as usize, range.clone());
        let mut gathering = BlobFetch {
            path: self,
            home,
            layout,
            blob,
            stripes,
            deadline,
            order: order(layout, |place| self.suspects.suspected(place)).into(),
            silent: Vec::new(),
            unready: Vec::new(),
            blocks: vec![None; layout.slots.len()],
            signed: vec![Vec::new(); layout.slots.len()],
            failed: Vec::new(),
            lost: 0,
            met_rot: false,
            events: FuturesUnordered::new(),
        };
        let decoded = gathering.run(whole).await?;
        let start = range.start - stripes.first as usize * layout.scheme.data() * SHARD_BLOCK_BYTES;
        let cut = cut(decoded, start..start + range.len());
        if cut.iter().map(Bytes::len).sum::<usize>() < range.len() { Err(Error::Damaged) } else { Ok(cut) }
    }
}

/// What lies in `range` of pieces that follow one another.
fn cut(pieces: Vec<Bytes>, range: Range<usize>) -> Vec<Bytes> {
    let mut at = 0;
    let within = pieces.into_iter().filter_map(|piece| {
        let start = at;
        at += piece.len();
        let (first, last) = (range.start.clamp(start, at), range.end.clamp(start, at));
        (first < last).then(|| piece.slice(first - start..last - start))
    });
    within.collect()
}

/// Copy the bytes into separate buffers of at most [`CHUNK_BYTES`], so that each is freed once the client has taken it.
fn chunks(pieces: &[Bytes]) -> Vec<Bytes> {
    let mut left: usize = pieces.iter().map(Bytes::len).sum();
    let mut chunks = Vec::with_capacity(left.div_ceil(CHUNK_BYTES));
    let mut chunk = BytesMut::with_capacity(left.min(CHUNK_BYTES));
    for piece in pieces {
        let mut piece = &piece[..];
        while !piece.is_empty() {
            let (now, later) = piece.split_at(piece.len().min(CHUNK_BYTES - chunk.len()));
            chunk.extend_from_slice(now);
            left -= now.len();
            piece = later;
            if chunk.len() == CHUNK_BYTES || left == 0 {
                chunks.push(std::mem::replace(&mut chunk, BytesMut::with_capacity(left.min(CHUNK_BYTES))).freeze());
            }
        }
    }
    chunks
}

/// The order in which slots are asked: data before parity, suspected slots last.
fn order(layout: &Volume, suspected: impl Fn(SlotPlace) -> bool) -> Vec<usize> {
    let mut order: Vec<usize> = (0..layout.slots.len()).collect();
    order.sort_by_key(|slot| suspected(layout.slots[*slot]));
    order
}

/// Blocks of one blob on their way here.
struct BlobFetch<'a> {
    path: &'a ReadPath,
    home: Home,
    layout: &'a Volume,
    blob: &'a BlobRef,
    stripes: Stripes,
    deadline: Instant,
    /// Slots that were not asked yet.
    order: VecDeque<usize>,
    /// Slots that were asked and have not answered.
    silent: Vec<usize>,
    /// Slots that were not read yet since their node started: they are asked again when no other is left.
    unready: Vec<usize>,
    blocks: Vec<Option<Bytes>>,
    /// For each slot, what its header says about all shards.
    signed: Vec<Vec<u64>>,
    failed: Vec<usize>,
    /// Of the failed ones, those that answered that they do not have it intact.
    lost: usize,
    met_rot: bool,
    events: FuturesUnordered<BoxFuture<'a, SlotAnswer>>,
}

struct SlotAnswer {
    slot: usize,
    took: Duration,
    result: Result<storage::client::Blocks, storage::Error>,
}

impl BlobFetch<'_> {
    async fn run(&mut self, whole: bool) -> Result<Vec<Bytes>, Error> {
        let need = self.layout.scheme.data();
        for _ in 0..need {
            self.ask();
        }
        let since = runtime::time::now();
        let hedge = self.path.reads.delay(4, HEDGE_LEAST, HEDGE_MOST);
        let mut alarms = [(since + hedge, false), (since + GIVE_UP, true)].into_iter().peekable();
        loop {
            if self.blocks.iter().flatten().count() >= need {
                match self.decode(whole) {
                    Some(decoded) => return Ok(decoded),
                    None if self.blocks.iter().flatten().count() >= need => return Err(Error::Damaged),
                    // A rotten shard was found out and dropped.
                    None => self.ask(),
                }
            }
            if self.events.is_empty() {
                return Err(self.too_few().await);
            }
            let next = alarms.peek().map_or(self.deadline, |(at, _)| *at).min(self.deadline);
            let mut alarm = pin!(runtime::time::sleep(next.saturating_duration_since(runtime::time::now())));
            let answer = runtime::select! {
                answer = self.events.next() => answer,
                () = &mut alarm => None,
            };
            match answer {
                Some(answer) => self.answered(answer),
                None if runtime::time::now() >= self.deadline => return Err(self.too_few().await),
                None => {
                    if let Some((_, forced)) = alarms.next() {
                        self.hedge(forced);
                    }
                }
            }
        }
    }

    /// Ask the next slot.
    fn ask(&mut self) {
        let Some(slot) = self.order.pop_front() else { return };
        self.silent.push(slot);
        let at = SlotAddress { volume: self.layout.id, generation: self.layout.generation, slot: slot_index(slot) };
        let shard = ShardAddress { at, blob: self.blob.blob };
        let (path, place, stripes, deadline) = (self.path, self.layout.slots[slot], self.stripes, self.deadline);
        let again = self.unready.contains(&slot);
        self.events.push(Box::pin(async move {
            if again {
                runtime::time::sleep(ASK_AGAIN).await;
            }
            let since = runtime::time::now();
            let result = path.cluster.storage.read(place, shard, stripes.first, stripes.count, deadline).await;
            SlotAnswer { slot, took: runtime::time::since(since), result }
        }));
    }

    fn answered(&mut self, answer: SlotAnswer) {
        let slot = answer.slot;
        self.silent.retain(|silent| *silent != slot);
        let result = match answer.result {
            // A header that names another blob is as good as rot: ids, home, scheme and checksum must all agree.
            Ok(blocks) if !self.fits(&blocks) => Err(storage::Error::Corrupt { detail: "the shard's header names another blob".into() }),
            result => result,
        };
        match result {
            Ok(blocks) => {
                self.path.reads.note(answer.took);
                self.signed[slot] = blocks.header.shard_checksums;
                self.blocks[slot] = Some(blocks.bytes);
            }
            Err(storage::Error::Corrupt { .. }) if runtime::planted("reconstruct-from-rotten-shard") => {
                let bytes = erasure::shard_bytes(code_of(self.layout.scheme), self.blob.bytes as usize);
                let first = (self.stripes.first as usize * SHARD_BLOCK_BYTES).min(bytes);
                let end = (first + self.stripes.count as usize * SHARD_BLOCK_BYTES).min(bytes);
                self.blocks[slot] = Some(Bytes::from(vec![0; end - first]));
            }
            Err(storage::Error::NotReady { .. }) => {
                if !self.unready.contains(&slot) {
                    self.unready.push(slot);
                }
                self.order.push_back(slot);
                self.ask();
            }
            Err(error) => {
                self.report(slot, &error);
                self.failed.push(slot);
                self.ask();
            }
        }
    }

    fn fits(&self, blocks: &storage::client::Blocks) -> bool {
        let header = &blocks.header;
        header.home == self.home
            && header.scheme == self.layout.scheme
            && header.blob_bytes == self.blob.bytes
            && header.blob_checksum == self.blob.checksum
    }

    /// Handle a slot that did not return its shard.
    fn report(&mut self, slot: usize, error: &storage::Error) {
        use storage::Error::*;
        let place = self.layout.slots[slot];
        let placement = &self.path.cluster.placement;
        tracing::warn!(volume = %self.layout.id, slot, node = %place.node, drive = %place.drive, blob = ?self.blob.blob, %error, "shard not read");
        match error {
            NotFound => {
                runtime::probe!("shard-missing-on-read");
                self.lost += 1;
            }
            Corrupt { .. } => {
                runtime::probe!("shard-corrupt-on-read");
                // One rotten shard says nothing about the next append: a volume that is sealed for it is closed for good.
                self.lost += 1;
                self.met_rot = true;
            }
            Drive { .. } => {
                self.path.suspects.suspect_drive(place.drive, SUSPICION);
                placement.report_slot(self.layout.id, slot_index(slot), placement::service::DRIVE_AWAY);
            }
            Unreachable { .. } => {
                self.path.suspects.suspect_node(place.node, SUSPICION);
                placement.report_unreachable(place.node);
            }
            Unknown { .. } => self.path.suspects.suspect_drive(place.drive, SUSPICION),
            Busy | NotReady { .. } | StaleEpoch { .. } | Sealed { .. } | Full | Invalid { .. } => {}
        }
    }

    /// Ask one more slot for each silent one.
    fn hedge(&mut self, forced: bool) {
        if forced {
            for slot in self.silent.iter().filter(|slot| !self.unready.contains(slot)) {
                self.path.suspects.suspect_drive(self.layout.slots[*slot].drive, SUSPICION);
            }
        }
        for _ in 0..self.silent.len() {
            if self.order.is_empty() || (!forced && !self.path.hedges.spend()) {
                return;
            }
            runtime::probe!("read-hedged");
            self.ask();
        }
    }

    /// The bytes of the stripes, if the shards at hand make them. If not, and a shard is not what its writer signed, that one is
    /// dropped.
    fn decode(&mut self, whole: bool) -> Option<Vec<Bytes>> {
        let code = code_of(self.layout.scheme);
        if self.blocks[..code.data].iter().any(Option::is_none) {
            runtime::probe!("read-reconstructed");
        }
        let decoded = erasure::decode_pieces(code, self.blob.bytes as usize, self.stripes, &self.blocks);
        match decoded {
            Ok(decoded) if !whole || erasure::checksum_of_pieces(&decoded) == self.blob.checksum => return Some(decoded),
            Ok(decoded) if runtime::planted("reconstruct-from-rotten-shard") => return Some(decoded),
            Ok(_) => {
                runtime::probe!("blob-checksum-wrong-after-decoding");
                tracing::error!(volume = %self.layout.id, blob = ?self.blob.blob, "a decoded blob fails its checksum");
            }
            Err(error) => tracing::error!(volume = %self.layout.id, blob = ?self.blob.blob, %error, "shards do not decode"),
        }
        let mut dropped = false;
        for slot in 0..self.blocks.len() {
            let Some(block) = &self.blocks[slot] else { continue };
            let rotten = whole && self.signed[slot].get(slot).is_some_and(|signed| *signed != erasure::checksum(block));
            if rotten {
                self.blocks[slot] = None;
                self.report(slot, &storage::Error::Corrupt { detail: "the shard is not what its writer signed".into() });
                self.failed.push(slot);
                // `run` asks one more; each further one is asked here.
                if dropped {
                    self.ask();
                }
                dropped = true;
            }
        }
        None
    }

    async fn too_few(&mut self) -> Error {
        let have = self.blocks.iter().flatten().count();
        let missing: Vec<SlotPlace> = self.failed.iter().chain(&self.silent).map(|slot| self.layout.slots[*slot]).collect();
        let soon = runtime::time::now() + Duration::from_millis(50);
        let map = runtime::time::timeout_at(soon, self.path.cluster.placement.map(soon)).await.ok().and_then(Result::ok);
        let need = self.layout.scheme.data();
        // The blob is not lost if the unreachable shards would be enough.
        let lost = self.layout.slots.len() - self.lost < need;
        Error::TooFew { have, need, missing: drive_names(map.as_deref(), &missing), lost, met_rot: self.met_rot }
    }
}

/// Walks over a range of a body, piece by piece: at most a blob at a time.
pub struct Cursor {
    path: Arc<ReadPath>,
    source: Source,
    home: Home,
    position: u64,
    end: u64,
    /// What is known to lie around `position`, in order, each with its first byte's place in the object.
    segments: VecDeque<(u64, Segment)>,
    /// Of a body in parts: the index of the next part to load, and its place.
    next_part: usize,
    next_start: u64,
    _reading: ActiveRead,
}

/// A blob or an inline body. Positions in it are those of the plain text.
#[derive(Clone)]
struct Segment {
    stored: StoredBytes,
    decryptor: Option<Decryptor>,
}

impl Segment {
    fn bytes(&self) -> u64 {
        self.decryptor.as_ref().map_or(self.stored.bytes(), Decryptor::plain_bytes) as u64
    }
}

#[derive(Clone)]
enum StoredBytes {
    Inline(Bytes),
    Blob(BlobRef),
}

impl StoredBytes {
    fn bytes(&self) -> usize {
        match self {
            StoredBytes::Inline(bytes) => bytes.len(),
            StoredBytes::Blob(blob) => blob.bytes as usize,
        }
    }
}

impl Cursor {
    fn new(path: Arc<ReadPath>, source: Source, range: Range<u64>) -> Cursor {
        let home = Home::of(source.bucket.id, &source.key);
        let _reading = path.under_way.begin();
        let (position, end) = (range.start, range.end);
        let mut cursor = Cursor { path, home, position, end, segments: VecDeque::new(), next_part: 0, next_start: 0, _reading, source };
        if !matches!(cursor.source.body, Body::Parts { .. }) {
            let body = std::mem::replace(&mut cursor.source.body, Body::Blobs(Vec::new()));
            cursor.add(0, body, 0, &Salt::default());
        }
        cursor
    }

    /// The next pieces, at most a blob and at most `bytes_max`; none at the end of the range.
    pub async fn next(&mut self, bytes_max: usize) -> Result<Option<Vec<Bytes>>, Error> {
        self.forget(self.position);
        let Some((place, range)) = self.place(bytes_max).await? else { return Ok(None) };
        self.position += range.len() as u64;
        self.fetch(&place, range).await.map(Some)
    }

    /// The plain text in `range` of a segment.
    async fn fetch(&self, segment: &Segment, range: Range<usize>) -> Result<Vec<Bytes>, Error> {
        let stored = segment.decryptor.as_ref().map_or(range.clone(), |decryptor| decryptor.stored(&range));
        let pieces = match &segment.stored {
            StoredBytes::Inline(inline) => vec![inline.slice(stored)],
            StoredBytes::Blob(blob) => self.path.fetch(self.home, blob, stored).await?,
        };
        let Some(decryptor) = &segment.decryptor else { return Ok(pieces) };
        decryptor.decrypt(&range, pieces).map_err(|_| {
            tracing::error!(bucket = ?self.source.bucket.id, key = ?self.source.key, "an encrypted chunk fails its authentication");
            Error::Damaged
        })
    }

    /// Put what comes next into `window`, as much as it takes at a time: memory is admitted for that.
    pub async fn fill(&mut self, window: &Arc<Window>) -> Result<(), Error> {
        self.position = window.next();
        // What the client has not taken may be needed again, but nothing before.
        self.forget(window.start());
        let Some((place, mut range)) = self.place(window.piece_bytes_max()).await? else { return Ok(()) };
        let at = self.position;
        let transfers = self.path.admission.transfers();
        match place.stored {
            StoredBytes::Inline(_) => window.push(at, self.fetch(&place, range).await?, None, transfers),
            StoredBytes::Blob(_) => {
                // Shards and what is made of them are held at once.
                let admission = &self.path.admission;
                let admitted = match admission.try_read(window.share(), range.len() * 2) {
                    Some(admitted) => admitted,
                    None => {
                        range.end = range.end.min(range.start + PRESSED_BYTES);
                        let deadline = runtime::time::now() + ADMISSION_WAIT;
                        admission.read(window.share(), range.len() * 2, deadline).await.map_err(|_| Error::Busy)?
                    }
                };
                let pieces = self.fetch(&place, range).await?;
                // Decrypted pieces have small buffers of their own already.
                let pieces = if place.decryptor.is_some() { pieces } else { chunks(&pieces) };
                window.push(at, pieces, Some(admitted), transfers);
            }
        }
        Ok(())
    }

    /// Nothing before `place` is read again.
    fn forget(&mut self, place: u64) {
        while self.segments.front().is_some_and(|(start, segment)| start + segment.bytes() <= place) {
            self.segments.pop_front();
        }
    }

    /// Where the next bytes lie, at most `bytes_max` of them.
    async fn place(&mut self, bytes_max: usize) -> Result<Option<(Segment, Range<usize>)>, Error> {
        while self.position < self.end {
            let found = self.segments.iter().find(|(start, segment)| start + segment.bytes() > self.position);
            let Some((start, segment)) = found else {
                self.load_parts().await?;
                continue;
            };
            let first = usize::try_from(self.position - start).map_err(|_| Error::Damaged)?;
            let last = usize::try_from((self.end - start).min(segment.bytes())).map_err(|_| Error::Damaged)?;
            return Ok(Some((segment.clone(), first..last.min(first.saturating_add(bytes_max)))));
        }
        Ok(None)
    }

    /// Note the segments of a body, or of the part `number` with its `salt`.
    fn add(&mut self, mut start: u64, body: Body, number: u16, salt: &Salt) {
        let all: Vec<StoredBytes> = match body {
            Body::Inline(bytes) => vec![StoredBytes::Inline(bytes.0)],
            Body::Blobs(blobs) => blobs.into_iter().map(StoredBytes::Blob).collect(),
            Body::Parts { .. } => Vec::new(),
        };
        let of_blobs =
            |key: &ObjectKey| Decryptor::of_blobs(key.cipher(number, salt), &all.iter().map(StoredBytes::bytes).collect::<Vec<_>>());
        let mut decryptors = self.source.object_key.as_ref().map(of_blobs).into_iter().flatten();
        for stored in all {
            let segment = Segment { stored, decryptor: decryptors.next() };
            let end = start + segment.bytes();
            if end > self.position && start < self.end {
                self.segments.push_back((start, segment));
            }
            start = end;
        }
    }

    /// Load the rows of the parts that come next.
    async fn load_parts(&mut self) -> Result<(), Error> {
        let Body::Parts { upload, parts } = &self.source.body else {
            // The record's size and its blobs disagree.
            return Err(Error::Damaged);
        };
        while let Some(part) = parts.get(self.next_part)
            && self.next_start + part.bytes <= self.position
        {
            self.next_start += part.bytes;
            self.next_part += 1;
        }
        let wanted = parts.get(self.next_part).ok_or(Error::Damaged)?;
        let first = if runtime::planted("place-of-a-part-taken-for-its-number") {
            u16::try_from(self.next_part + 1).unwrap_or(u16::MAX)
        } else {
            wanted.number
        };
        let deadline = runtime::time::now() + BLOB_WAIT;
        let metadata = &self.path.cluster.metadata;
        let rows = metadata.completed_parts(
            &self.source.bucket,
            &self.source.key,
            *upload,
            first,
            runtime::shrinkable("read-part-page", PART_ROWS, 1),
            deadline,
        );
        let rows = rows.await.map_err(Error::Metadata)?;
        let mut found = Vec::new();
        let (mut index, mut start) = (self.next_part, self.next_start);
        for row in rows {
            match parts.get(index) {
                Some(part) if part.number == row.number && part.bytes == row.bytes => {
                    found.push((start, row));
                    start += part.bytes;
                    index += 1;
                }
                _ => break,
            }
        }
        if found.is_empty() {
            // The rows went with the version that they belonged to.
            return Err(Error::Gone);
        }
        (self.next_part, self.next_start) = (index, start);
        for (start, row) in found {
            self.add(start, row.body, row.number, &row.extra.salt.unwrap_or_default());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{DriveId, Epoch, Generation, NodeId, Scheme, VolumeId, VolumeState};

    fn layout(n: u64) -> Volume {
        Volume {
            id: VolumeId(1),
            scheme: Scheme::ReedSolomon { k: 4, m: 2 },
            epoch: Epoch(1),
            generation: Generation(1),
            state: VolumeState::Open,
            slots: (0..n).map(|i| SlotPlace { node: NodeId(i / 2), drive: DriveId(i) }).collect(),
            at_risk: false,
        }
    }

    #[test]
    fn suspected_slots_are_asked_last() {
        assert_eq!(order(&layout(6), |_| false), [0, 1, 2, 3, 4, 5]);
        assert_eq!(order(&layout(6), |place| place.drive.0 < 2), [2, 3, 4, 5, 0, 1]);
        assert_eq!(order(&layout(6), |_| true), [0, 1, 2, 3, 4, 5]);
    }
}
