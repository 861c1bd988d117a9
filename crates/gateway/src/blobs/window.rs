//! The read-ahead buffer of a response. Its bytes are released if the client is slow and other requests need the memory.
//!
//! Always holds: bytes leave in order, each once. Released bytes are fetched again when their turn comes. The connection gets chunks
//! with buffers of their own, so a client that stalls keeps no shard in memory. The exception is a *loan*: slices of shards, which spare
//! the copy. Loans are bounded, and their memory stays admitted until the connection has dropped the last slice.
//! Slices of cached blobs count against the budget of the cache instead.

use super::cache::CachedRange;
use crate::connection::table::ConnectionHandle;
use crate::memory::admission::{Admission, AdmittedMemory};
use crate::memory::share::Share;
use crate::memory::transfers::{PACE_EASY, PACE_LEAST, PERIOD, Pace, Transfer};
use bytes::Bytes;
use runtime::time::{self, Instant};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// A run of bytes that has memory of its own: a connection holds up to two of them beyond our reach.
const CHUNK_BYTES: usize = 128 << 10;
/// The same while memory is plentiful. Each chunk is one write to the socket, and few large writes cost less.
const LARGE_CHUNK_BYTES: usize = 512 << 10;
/// Progress shows only when a whole chunk has left. A client that keeps [`PACE_LEAST`] needs at most so long for a large one.
const LARGE_CHUNK_TIME: Duration = Duration::from_secs((LARGE_CHUNK_BYTES + CHUNK_BYTES) as u64 / PACE_LEAST);
/// What is fetched at a time for a client that was slow while others waited.
const STEP_BYTES: usize = 256 << 10;
/// Whole stripes are read. With eight data shards, they exceed a range by up to so much.
const STRIPE_ENDS_BYTES: usize = 1 << 20;

/// A stalled client loses its buffer after only this long, as the bytes can be fetched again.
const GLANCE: Duration = Duration::from_millis(200);

/// What was fetched of a response and may still be held.
pub(crate) struct Window {
    share: Share,
    end: u64,
    connection: Option<Arc<ConnectionHandle>>,
    state: Mutex<State>,
}

struct State {
    /// Place in the object of the first byte that the connection has not taken.
    start: u64,
    /// What lies from there on.
    entries: VecDeque<Entry>,
    waiting: u64,
    /// Of the bytes in `entries`, those of the piece that was fetched last.
    last: u64,
    /// Bytes with memory of the bound, here and with the connection.
    held: usize,
    pace: Pace,
    steady_pace: Pace,
    /// When the connection took each large chunk that it still has, in order.
    large_since: VecDeque<Instant>,
    /// The client was slow while others waited.
    in_steps: bool,
    ending: bool,
    /// The response is over: nothing is taken any more.
    closed: bool,
    entered: bool,
}

enum Entry {
    Inline(Bytes),
    Fetched(Fetched),
    Cached(CachedRange, Admission),
}

/// Bytes of one blob, with the memory that was admitted for them.
pub(crate) struct Fetched {
    /// In order, and not all empty.
    pieces: VecDeque<Bytes>,
    /// Of the pieces before any was taken.
    fetched_bytes: usize,
    are_chunks: bool,
    /// Empty once the shards are `lent`.
    admitted: AdmittedMemory,
    lent: Option<Arc<ChunkMemory>>,
    admission: Admission,
}

impl Fetched {
    /// `are_chunks`: each piece has a buffer of its own, of at most [`CHUNK_BYTES`]. If not, they are slices of shards, which are freed
    /// with the last.
    pub(crate) fn new(pieces: Vec<Bytes>, are_chunks: bool, admitted: AdmittedMemory, admission: Admission) -> Fetched {
        let fetched_bytes = pieces.iter().map(Bytes::len).sum();
        Fetched { pieces: pieces.into(), fetched_bytes, are_chunks, admitted, lent: None, admission }
    }

    fn bytes(&self) -> usize {
        self.pieces.iter().map(Bytes::len).sum()
    }

    /// The pieces of the next chunk. A copy is made only now, so that the socket finds it in the processor's cache.
    fn take(&mut self, share: Share) -> (Vec<Bytes>, Arc<ChunkMemory>) {
        let of = |admitted, loan| Arc::new(ChunkMemory { _admitted: admitted, _loan: loan });
        if !self.are_chunks {
            if self.lent.is_none()
                && let Some(loan) = self.admission.try_lend(self.admitted.bytes())
            {
                self.lent = Some(of(self.admitted.split(usize::MAX), Some(loan)));
            }
            if let Some(lent) = self.lent.clone() {
                return (self.cut(LARGE_CHUNK_BYTES), lent);
            }
            if let Some(admitted) = self.admission.try_large_chunk(LARGE_CHUNK_BYTES) {
                return (vec![self.copy_chunk(LARGE_CHUNK_BYTES)], of(admitted, None));
            }
            match self.admission.try_read(share, CHUNK_BYTES) {
                Some(admitted) => return (vec![self.copy_chunk(CHUNK_BYTES)], of(admitted, None)),
                None => self.copy_all(),
            }
        }
        let loan = if self.fetched_bytes > STEP_BYTES { self.admission.try_lend(LARGE_CHUNK_BYTES) } else { None };
        let room = if loan.is_some() { LARGE_CHUNK_BYTES } else { 0 };
        let (mut pieces, mut bytes) = (Vec::new(), 0);
        while let Some(piece) = self.pieces.pop_front_if(|piece| bytes == 0 || bytes + piece.len() <= room) {
            bytes += piece.len();
            pieces.push(piece);
        }
        (pieces, of(self.admitted.split(bytes), loan))
    }

    /// Replace the shards by chunks, so that memory is released with each one that the client takes.
    fn copy_all(&mut self) {
        let mut chunks = VecDeque::new();
        while !self.pieces.is_empty() {
            chunks.push_back(self.copy_chunk(CHUNK_BYTES));
        }
        (self.pieces, self.are_chunks) = (chunks, true);
        self.admitted.shrink_to(self.bytes());
    }

    fn copy_chunk(&mut self, bytes_max: usize) -> Bytes {
        self.cut(bytes_max).concat().into()
    }

    /// Remove the first `bytes`, or all if there are fewer.
    fn cut(&mut self, mut bytes: usize) -> Vec<Bytes> {
        let mut cut = Vec::new();
        while let Some(piece) = self.pieces.pop_front_if(|piece| piece.len() <= bytes) {
            bytes -= piece.len();
            cut.push(piece);
        }
        cut.extend(self.pieces.front_mut().filter(|_| bytes > 0).map(|piece| piece.split_to(bytes)));
        cut
    }
}

/// What keeps the memory of a chunk admitted. The chunks of lent shards share it.
struct ChunkMemory {
    _admitted: AdmittedMemory,
    _loan: Option<AdmittedMemory>,
}

/// A chunk that the connection has, with its memory.
struct AdmittedChunk {
    bytes: usize,
    /// Those of them that count in [`State::held`]: none of a cached blob.
    held_bytes: usize,
    _memory: Option<Arc<ChunkMemory>>,
    window: Arc<Window>,
}

struct ChunkPiece {
    bytes: Bytes,
    _chunk: Arc<AdmittedChunk>,
}

impl AsRef<[u8]> for ChunkPiece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for AdmittedChunk {
    fn drop(&mut self) {
        let mut state = self.window.lock();
        // A cached chunk is progress too, or its client would seem to stall on the fetched blob that waits behind it.
        if state.held > 0 {
            state.pace.progress(self.bytes);
            state.steady_pace.progress(self.bytes);
            state.release(self.held_bytes);
        }
        if self.bytes > CHUNK_BYTES {
            state.large_since.pop_front();
        }
    }
}

impl State {
    /// Count `bytes` as waiting, if `at` is still the place of the next ones.
    fn accept(&mut self, at: u64, bytes: usize, end: u64) -> bool {
        if self.closed || at != self.start + self.waiting {
            return false;
        }
        self.waiting += bytes as u64;
        self.last = bytes as u64;
        assert!(self.start + self.waiting <= end, "nothing is fetched beyond the range");
        true
    }

    /// `pieces` for the connection. `chunk` lives until it has dropped the last of them.
    fn hand_out(&mut self, pieces: Vec<Bytes>, chunk: AdmittedChunk) -> Vec<Bytes> {
        if chunk.bytes > CHUNK_BYTES {
            self.large_since.push_back(time::now());
        }
        let chunk = Arc::new(chunk);
        pieces.into_iter().map(|bytes| Bytes::from_owner(ChunkPiece { bytes, _chunk: chunk.clone() })).collect()
    }

    fn release(&mut self, bytes: usize) {
        self.held -= bytes;
        if self.held == 0 {
            // The client waits for us.
            self.pace.pause();
            self.steady_pace.pause();
        }
    }
}

impl Window {
    /// For `range` of an object. `connection` is its client's.
    pub(crate) fn open(range: Range<u64>, share: Share, connection: Option<Arc<ConnectionHandle>>) -> Arc<Window> {
        let state = State {
            start: range.start,
            entries: VecDeque::new(),
            waiting: 0,
            last: 0,
            held: 0,
            pace: Pace::over(GLANCE),
            steady_pace: Pace::over(PERIOD),
            large_since: VecDeque::new(),
            in_steps: false,
            ending: false,
            closed: false,
            entered: false,
        };
        Arc::new(Window { share, end: range.end, connection, state: Mutex::new(state) })
    }

    /// Place in the object of the first byte that may be fetched again.
    pub(crate) fn start(&self) -> u64 {
        self.lock().start
    }

    /// Place in the object of the next byte to fetch.
    pub(crate) fn next(&self) -> u64 {
        let state = self.lock();
        state.start + state.waiting
    }

    /// How much to fetch at a time.
    pub(crate) fn piece_bytes_max(&self) -> usize {
        let mut state = self.lock();
        if state.in_steps && state.pace.judge().is_some_and(|pace| pace >= PACE_EASY) {
            state.in_steps = false;
        }
        if state.in_steps { STEP_BYTES } else { usize::MAX }
    }

    /// Add what lies at `at` of an inline body, for which no memory is admitted. Dropped if something else is next by now.
    pub(crate) fn push_inline(&self, at: u64, pieces: Vec<Bytes>) {
        let mut state = self.lock();
        if state.accept(at, pieces.iter().map(Bytes::len).sum(), self.end) {
            state.entries.extend(pieces.into_iter().map(Entry::Inline));
        }
    }

    /// The same for a cached blob.
    pub(crate) fn push_cached(&self, at: u64, cached: CachedRange, admission: Admission) {
        let mut state = self.lock();
        if state.accept(at, cached.bytes(), self.end) {
            state.entries.push_back(Entry::Cached(cached, admission));
        }
    }

    /// Add what lies at `at` of a blob. Dropped if something else is next by now.
    pub(crate) fn push(self: &Arc<Self>, at: u64, mut fetched: Fetched) {
        let bytes = fetched.bytes();
        // The shards of a short range can be much larger than the range.
        if !fetched.are_chunks && bytes <= STEP_BYTES {
            fetched.copy_all();
        }
        // Shards keep what was admitted for the partial stripes at both ends.
        fetched.admitted.shrink_to(if fetched.are_chunks { bytes } else { bytes + STRIPE_ENDS_BYTES });
        let mut state = self.lock();
        if !state.accept(at, bytes, self.end) {
            return;
        }
        state.pace.resume();
        state.steady_pace.resume();
        state.held += bytes;
        if !std::mem::replace(&mut state.entered, true) {
            let transfer: Arc<dyn Transfer> = self.clone();
            fetched.admission.transfers().enter(Arc::downgrade(&transfer));
        }
        state.entries.push_back(Entry::Fetched(fetched));
    }

    /// Whether it is time to fetch: at most one piece waits beside the one that is being sent, and none for a slow client.
    pub(crate) fn wants_more(&self) -> bool {
        let state = self.lock();
        let ahead = if state.in_steps { 0 } else { state.last };
        state.waiting <= ahead && state.start + state.waiting < self.end
    }

    /// The pieces of the next chunk, if it was fetched.
    pub(crate) fn take(self: &Arc<Self>) -> Option<Vec<Bytes>> {
        let mut state = self.lock();
        let (chunk, bytes) = match state.entries.pop_front()? {
            Entry::Inline(piece) => {
                let bytes = piece.len();
                (vec![piece], bytes)
            }
            Entry::Fetched(mut fetched) => {
                let (pieces, memory) = fetched.take(self.share);
                let bytes = pieces.iter().map(Bytes::len).sum();
                if !fetched.pieces.is_empty() {
                    state.entries.push_front(Entry::Fetched(fetched));
                }
                assert!(!pieces.is_empty(), "an entry goes with its last piece");
                let chunk = AdmittedChunk { bytes, held_bytes: bytes, _memory: Some(memory), window: self.clone() };
                (state.hand_out(pieces, chunk), bytes)
            }
            Entry::Cached(mut cached, admission) => {
                // TLS makes a copy of a large chunk, so the bound on loans holds here too.
                let loan = if cached.bytes() > CHUNK_BYTES { admission.try_lend(LARGE_CHUNK_BYTES) } else { None };
                // The check comes only now, so that it is the last look at the bytes, and the socket finds them in the processor's cache.
                let piece = cached.take(if loan.is_some() { LARGE_CHUNK_BYTES } else { CHUNK_BYTES });
                if cached.bytes() > 0 {
                    state.entries.push_front(Entry::Cached(cached, admission));
                }
                let Some(piece) = piece else {
                    // The cursor fetches from here again, and now gets the shards.
                    drop(state);
                    self.clear(false);
                    return None;
                };
                let bytes = piece.len();
                let memory = loan.map(|loan| Arc::new(ChunkMemory { _admitted: loan, _loan: None }));
                let chunk = AdmittedChunk { bytes, held_bytes: 0, _memory: memory, window: self.clone() };
                (state.hand_out(vec![piece], chunk), bytes)
            }
        };
        state.start += bytes as u64;
        state.waiting -= bytes as u64;
        let is_consistent = state.waiting == 0 || !state.entries.is_empty();
        // A chunk that is dropped takes the lock.
        drop(state);
        assert!(is_consistent, "the bytes that wait are those of the entries");
        Some(chunk)
    }

    /// Drop what waits, and return how many of its bytes were admitted; it is counted as not taken.
    /// Unless the response is closed, shards stay of which
    /// the connection has a slice: dropping them would free nothing.
    pub(crate) fn clear(&self, close: bool) -> usize {
        let mut state = self.lock();
        state.closed |= close;
        let kept_bytes = match state.entries.front() {
            Some(Entry::Fetched(fetched)) if !close && fetched.lent.as_ref().is_some_and(|lent| Arc::strong_count(lent) > 1) => {
                fetched.bytes()
            }
            _ => 0,
        };
        let held_before = state.held;
        for entry in state.entries.split_off(usize::from(kept_bytes > 0)) {
            if let Entry::Fetched(fetched) = entry {
                state.release(fetched.bytes());
            }
        }
        state.waiting = kept_bytes as u64;
        held_before - state.held
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

impl Transfer for Window {
    fn share(&self) -> Share {
        self.share
    }

    /// None while the client has taken all that there was for it.
    fn pace(&self) -> Option<u64> {
        let mut state = self.lock();
        if state.held == 0 { None } else { state.pace.judge() }
    }

    fn steady_pace(&self) -> Option<u64> {
        let mut state = self.lock();
        let is_early = state.large_since.front().is_some_and(|since| time::since(*since) < LARGE_CHUNK_TIME);
        if state.held == 0 || is_early { None } else { state.steady_pace.judge() }
    }

    fn owed(&self) -> usize {
        let state = self.lock();
        if state.ending { state.held } else { 0 }
    }

    fn give_back(&self) -> usize {
        {
            let mut state = self.lock();
            // Little memory is held. Fetching it twice is not worth it, unless the client is very slow.
            if state.in_steps && state.steady_pace.judge().is_none_or(|pace| pace >= PACE_LEAST) {
                return 0;
            }
        }
        let bytes = self.clear(false);
        if bytes > 0 {
            runtime::probe!("response-fetched-again-for-others");
            self.lock().in_steps = true;
        }
        bytes
    }

    fn end(&self) -> usize {
        let Some(connection) = &self.connection else { return 0 };
        connection.end("the client read too slowly while other requests waited for memory");
        let mut state = self.lock();
        state.ending = true;
        state.held
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;
