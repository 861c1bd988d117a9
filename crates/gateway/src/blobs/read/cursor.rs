//! Walks over a range of a body: its parts, their blobs, and the memory that each step needs.

use super::slow_start::SlowStart;
use super::{Error, ReadPath, Source};
use crate::blobs::cache::{BlobCache, CachedRange};
use crate::blobs::throttle::Ticket;
use crate::blobs::window::{Fetched, Window};
use crate::memory::admission::{Admission, AdmittedMemory};
use crate::memory::share::Share;
use crate::memory::transfers::Transfer;
use crate::tenants::tenant::{Direction, Tenant};
use bytes::Bytes;
use keys::cipher::Decryptor;
use keys::object_keys::ObjectKey;
use protocol::encryption::{CHUNK_PLAIN_BYTES, Salt};
use protocol::limits::SHARD_BLOCK_BYTES;
use protocol::{BlobRef, Body, Home};
use runtime::rpc::flow::{ADMISSION_MAX, WORK_MAX};
use runtime::time::{Instant, now, timeout_at};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for memory and for room in the window, between blobs.
const NEXT_ADMISSION_WAIT: Duration = Duration::from_secs(30);
/// The longest wait for the memory of a whole blob.
const WHOLE_BLOB_WAIT: Duration = Duration::from_secs(3);
/// What a response reads at a time if it cannot have that.
const RATION_BYTES: usize = 1 << 20;
/// Most rows of parts fetched at a time.
const PART_ROWS: u32 = 16;

/// Walks over a range of a body, piece by piece: at most a blob at a time.
pub(crate) struct Cursor {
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
    /// No blob was admitted yet.
    is_new: bool,
    /// Whose allowance [`Cursor::fill`] spends.
    pub(crate) tenant: Option<Arc<Tenant>>,
    /// Whether blobs may come from the cache. A reader that proves or passes on what the drives hold leaves this off.
    pub(crate) uses_cache: bool,
    /// Up to where the tenant has paid. Bytes that are fetched again are free.
    paid_to: Option<u64>,
    slow_start: SlowStart,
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
    pub(super) fn new(path: Arc<ReadPath>, mut source: Source, range: Range<u64>) -> Cursor {
        let home = Home::of(source.bucket.id, &source.key);
        source.reading.get_or_insert_with(|| path.under_way.begin()).name(home);
        let (position, end) = (range.start, range.end);
        let mut cursor = Cursor {
            path,
            home,
            position,
            end,
            segments: VecDeque::new(),
            next_part: 0,
            next_start: 0,
            is_new: true,
            source,
            tenant: None,
            uses_cache: false,
            paid_to: None,
            slow_start: SlowStart::default(),
        };
        if !matches!(cursor.source.body, Body::Parts { .. }) {
            let body = std::mem::replace(&mut cursor.source.body, Body::Blobs(Vec::new()));
            cursor.add(0, body, 0, &Salt::default());
        }
        cursor
    }

    /// Let [`Cursor::fill`] begin with short steps, where that pays. `is_open_range`: the client has asked for `bytes=N-`.
    pub(crate) fn start_slowly(&mut self, is_open_range: bool) {
        self.slow_start = SlowStart::new(self.position..self.end, is_open_range);
    }

    /// The next pieces, at most a blob and at most `bytes_max`; none at the end of the range.
    pub(crate) async fn next(&mut self, bytes_max: usize) -> Result<Option<Vec<Bytes>>, Error> {
        self.forget(self.position);
        let Some((place, range)) = self.place(bytes_max).await? else { return Ok(None) };
        self.position += range.len() as u64;
        self.fetch(&place, range, now() + NEXT_ADMISSION_WAIT).await.map(Some)
    }

    /// The plain text in `range` of a segment.
    async fn fetch(&self, segment: &Segment, range: Range<usize>, launch_by: Instant) -> Result<Vec<Bytes>, Error> {
        let stored = segment.decryptor.as_ref().map_or(range.clone(), |decryptor| decryptor.stored(&range));
        let pieces = match &segment.stored {
            StoredBytes::Inline(inline) => vec![inline.slice(stored)],
            StoredBytes::Blob(blob) => {
                let pieces = self.fetch_stored(blob, stored.clone(), launch_by).await?;
                self.slow_start.verify(blob, stored, &pieces, &self.path.mismatched)?;
                pieces
            }
        };
        let Some(decryptor) = &segment.decryptor else { return Ok(pieces) };
        decryptor.decrypt(&range, pieces).map_err(|_| {
            if let StoredBytes::Blob(blob) = &segment.stored {
                self.path.mismatched.note(blob.blob);
            }
            tracing::error!(bucket = ?self.source.bucket.id, key = ?self.source.key, "an encrypted chunk fails its authentication");
            Error::Damaged
        })
    }

    /// `range` of `blob` as it is stored, from the cache or else from its shards.
    async fn fetch_stored(&self, blob: &BlobRef, range: Range<usize>, launch_by: Instant) -> Result<Vec<Bytes>, Error> {
        if let Some(bytes) = self.cache().and_then(|cache| cache.get(blob, range.clone())?.take(usize::MAX)) {
            return Ok(vec![bytes]);
        }
        let pieces = self.path.fetch(self.home, blob, range.clone(), launch_by).await.inspect_err(|error| {
            if matches!(error, Error::TooFew { lost: true, .. } | Error::Damaged) {
                self.path.cache.forget(blob);
                self.path.under_way.note_failed(&self.source.bucket, &self.source.key, *blob);
            }
        })?;
        if let Some(cache) = self.cache() {
            cache.offer(blob, range, &pieces);
        }
        Ok(pieces)
    }

    fn cache(&self) -> Option<&BlobCache> {
        self.uses_cache.then_some(&self.path.cache)
    }

    /// `range` of `segment`, if the window can send it straight from the cache.
    fn cached(&self, segment: &Segment, range: Range<usize>) -> Option<CachedRange> {
        let StoredBytes::Blob(blob) = &segment.stored else { return None };
        self.cache().filter(|_| segment.decryptor.is_none() && !self.slow_start.is_checking(blob.blob))?.get(blob, range)
    }

    /// Put what comes next into `window`, as much as it takes at a time: memory is admitted for that.
    pub(crate) async fn fill(&mut self, window: &Arc<Window>) -> Result<(), Error> {
        self.position = window.next();
        // What the client has not taken may be needed again, but nothing before.
        self.forget(window.start());
        let step_bytes = self.tenant.as_ref().map_or(usize::MAX, |tenant| tenant.step_bytes(Direction::Read));
        let Some((place, mut range)) = self.place(window.piece_bytes_max().min(step_bytes)).await? else { return Ok(()) };
        let at = self.position;
        let cached = self.cached(&place, range.clone());
        if cached.is_none() && self.slow_start.covers(at, range.len()) {
            self.shorten_to_step(&place, &mut range).await?;
        }
        self.await_rate_limit(at..at + range.len() as u64).await?;
        let is_new = std::mem::take(&mut self.is_new);
        if let Some(cached) = cached {
            window.push_cached(at, cached, self.path.admission.for_tenant(self.tenant.clone()));
            return Ok(());
        }
        let deadline = now() + if is_new { ADMISSION_MAX } else { NEXT_ADMISSION_WAIT };
        match place.stored {
            StoredBytes::Inline(_) => window.push_inline(at, self.fetch(&place, range, deadline).await?),
            StoredBytes::Blob(_) => {
                let admission = self.path.admission.for_tenant(self.tenant.clone());
                let admitting = self.admit(&admission, window.share(), &mut range, is_new, deadline);
                let (_backlog, mut admitted) = admission.unless_stopping(is_new, admitting).await.ok_or(Error::Busy)?;
                let _fetching = (window.share() == Share::Reads).then(|| self.path.fetching_bytes.hold(admitted.bytes()));
                let turn = Tenant::turn(self.tenant.as_deref(), "read", range.len()).await;
                let pieces = self.fetch(&place, range.clone(), deadline + turn.as_ref().map_or(Duration::ZERO, |turn| turn.waited)).await?;
                // A whole blob has no partial stripes beyond its ends.
                if range.len() as u64 == place.bytes() {
                    admitted.shrink_to(range.len());
                }
                // Decrypted pieces have small buffers of their own already.
                let are_chunks = place.decryptor.is_some();
                window.push(at, Fetched::new(pieces, are_chunks, admitted, admission));
            }
        }
        Ok(())
    }

    /// End `range`, which is next in `segment`, with its first step.
    async fn shorten_to_step(&self, segment: &Segment, range: &mut Range<usize>) -> Result<(), Error> {
        let StoredBytes::Blob(blob) = &segment.stored else { return Ok(()) };
        // Only a blob that is fetched whole can enter the cache.
        if range.len() as u64 == segment.bytes() && self.cache().is_some_and(|cache| cache.wants(blob)) {
            return Ok(());
        }
        // An encrypted chunk fills one block, together with its tag.
        let block_bytes = if segment.decryptor.is_some() { CHUNK_PLAIN_BYTES } else { SHARD_BLOCK_BYTES };
        let Some(end) = self.slow_start.step_end(&self.path, blob, range.start / block_bytes).await? else { return Ok(()) };
        range.end = range.end.min(end * block_bytes);
        if range.start == 0 && self.position + segment.bytes() <= self.end {
            self.slow_start.begin_checksum(blob.blob);
        }
        Ok(())
    }

    /// Join the backlog, and get the memory for `range` or for its beginning. Shards and what is made of them are held at once.
    async fn admit(
        &self,
        admission: &Admission,
        share: Share,
        range: &mut Range<usize>,
        is_new: bool,
        deadline: Instant,
    ) -> Option<(Ticket<'_>, AdmittedMemory)> {
        let (path, is_favoured) = (&*self.path, admission.is_favoured());
        let mut backlog = if is_new && !is_favoured {
            path.throttle.admit(range.len(), deadline).await?
        } else {
            path.throttle.admit_at_once(range.len())
        };
        if let Some(admitted) = admission.try_read(share, range.len() * 2) {
            return Some((backlog, admitted));
        }
        if range.len() > RATION_BYTES {
            let whole_bytes = range.len() * 2;
            let in_turn = async {
                let _turn = path.whole_blobs.lock().await;
                // Where the drives set the pace, whole blobs spare them seeks. Elsewhere they would serve only a few clients at a time.
                if !admission.do_reads_wait_for_drives(path.fetching_bytes.get()) {
                    return None;
                }
                admission.read(share, whole_bytes, deadline).await.ok()
            };
            if !is_favoured && let Ok(Some(admitted)) = Box::pin(timeout_at(deadline.min(now() + WHOLE_BLOB_WAIT), in_turn)).await {
                return Some((backlog, admitted));
            }
            range.end = range.start + RATION_BYTES;
            backlog = path.throttle.admit_at_once(RATION_BYTES);
        }
        Some((backlog, admission.read(share, range.len() * 2, deadline).await.ok()?))
    }

    /// Wait until the tenant's rate limit lets `range` of the object out.
    async fn await_rate_limit(&mut self, range: Range<u64>) -> Result<(), Error> {
        let bytes = range.end.saturating_sub(self.paid_to.unwrap_or(range.start));
        let Some(tenant) = self.tenant.as_ref().filter(|_| bytes > 0) else { return Ok(()) };
        let is_first = self.paid_to.replace(range.end).is_none();
        tenant.pace(Direction::Read, usize::try_from(bytes).unwrap_or(usize::MAX), is_first).await.map_err(|_| Error::Busy)?;
        tenant.counters.read_bytes.inc_by(bytes);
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
        let deadline = now() + WORK_MAX;
        let metadata = &self.path.cluster.metadata;
        let starts =
            parts[self.next_part..].iter().scan(self.next_start, |start, part| Some(std::mem::replace(start, *start + part.bytes)));
        let needed = (0..runtime::shrinkable("read-part-page", PART_ROWS, 1)).zip(starts).filter(|(_, start)| *start < self.end).count();
        let rows = metadata.completed_parts(&self.source.bucket, &self.source.key, *upload, wanted.number, needed as u32, deadline);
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
