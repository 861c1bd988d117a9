//! Computes the MD5 of long bodies on other threads, while they are read, encoded and sent.
//!
//! Active bodies get a thread each, at once, while they are fewer than [`CROWD`] or take at most half of the cores. More are a *crowd*, and
//! share the lanes of vector registers. Their bytes arrive in bursts, so each body may fall a blob behind to meet the others.
//!
//! Always holds:
//! - A digest covers every byte of its body once, in order.
//! - No body waits for the bytes of another: one that needs room or its digest is hashed, alone if need be.
//! - At most [`QUEUED_PIECES`] times the size of a piece is queued. That memory may outlast the admission of its blobs.

use bytes::{Buf, Bytes};
use erasure::Md5;
use runtime::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use runtime::task;
use runtime::time::{Instant, now};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// So many threads may run on any machine.
const THREADS_MIN: usize = 4;
/// The queue has two pieces for each.
const SPARE_CORES_MAX: usize = QUEUED_PIECES / 2;
/// From so many bodies on, lanes save more than half of the time.
const CROWD: usize = 4;
/// A body counts for so long after each piece. Slow and waiting ones would hardly fill a lane.
const ACTIVE: Duration = Duration::from_millis(500);
const PIECES_PER_BLOB: usize = 8;
const PIECE_BYTES_MIN: usize = 16 << 10;
const PIECE_BYTES_MAX: usize = 1 << 20;
/// More than the bodies that wait for company can hold together, so a full queue is always being hashed.
const QUEUED_PIECES: usize = CROWD * PIECES_PER_BLOB;
/// A body of up to this many pieces is not worth another thread.
const SHORT_BODY_PIECES: usize = 4;
/// After so many rounds a thread is given back, so that a stopping node does not wait for it.
const ROUNDS_MAX: usize = 32;

/// The hashing of one gateway.
pub struct HashingThreads {
    piece_bytes: usize,
    /// Counts queued bytes.
    room: Arc<Semaphore>,
    schedule: Mutex<Schedule>,
}

#[derive(Default)]
struct Schedule {
    bodies: BTreeMap<u64, QueuedBody>,
    last_id: u64,
    /// The bodies that have pieces and are in no round, the longest waiting first.
    ready: VecDeque<u64>,
    threads: usize,
    /// So many threads may run with lanes that are not full. At least one.
    spare_cores: usize,
    /// A crowd outlasts the gap between two requests of a client. Otherwise all that has waited would be hashed singly then.
    crowded_until: Option<Instant>,
}

#[derive(Default)]
struct QueuedBody {
    /// `None` during a round, and once it was returned.
    md5: Option<Md5>,
    pieces: VecDeque<(Bytes, OwnedSemaphorePermit)>,
    /// The memory of `pieces`.
    bytes: usize,
    active_until: Option<Instant>,
    /// Who waits for the digest.
    awaited: Option<oneshot::Sender<Md5>>,
}

/// A body in a round, with its first piece.
struct Lane {
    id: u64,
    md5: Md5,
    piece: Bytes,
}

/// The MD5 of one body under way.
pub(super) struct OffloadedMd5 {
    threads: Arc<HashingThreads>,
    id: u64,
    unqueued: VecDeque<Bytes>,
}

impl HashingThreads {
    pub fn new(blob_bytes: usize) -> Arc<HashingThreads> {
        let piece_bytes = (blob_bytes / PIECES_PER_BLOB).clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX);
        let spare_cores = (runtime::process::cores() / 2).clamp(1, SPARE_CORES_MAX);
        let schedule = Mutex::new(Schedule { spare_cores, ..Schedule::default() });
        Arc::new(HashingThreads { piece_bytes, room: Semaphore::new(QUEUED_PIECES * piece_bytes).into(), schedule })
    }

    /// Begin a body of `bytes`, unless it is short.
    pub(super) fn begin(self: &Arc<Self>, bytes: u64) -> Option<OffloadedMd5> {
        let is_long = bytes > (SHORT_BODY_PIECES * self.piece_bytes) as u64;
        is_long.then(|| OffloadedMd5 { threads: self.clone(), id: self.schedule().enter(), unqueued: VecDeque::new() })
    }

    /// Change the schedule, and start a thread if that has made work for one.
    fn change(self: &Arc<Self>, change: impl FnOnce(&mut Schedule)) {
        let mut schedule = self.schedule();
        change(&mut schedule);
        if schedule.threads < schedule.spare_cores.max(THREADS_MIN) && schedule.has_round(schedule.threads, self.piece_bytes) {
            schedule.threads += 1;
            drop(schedule);
            // It ends when nothing is due, so at the latest with the last body.
            task::spawn(self.clone().work()).detach();
        }
    }

    async fn work(self: Arc<Self>) {
        loop {
            let threads = self.clone();
            if !task::compute(move || (0..ROUNDS_MAX).all(|_| threads.hash_round())).await {
                return;
            }
        }
    }

    /// False if there was nothing to do. The thread then no longer counts.
    fn hash_round(&self) -> bool {
        let mut lanes = self.schedule().begin_round(self.piece_bytes);
        let Some(bytes) = lanes.iter().map(|lane| lane.piece.len()).min() else { return false };
        Md5::update_together(&mut lanes.iter_mut().map(|lane| (&mut lane.md5, &lane.piece[..bytes])).collect::<Vec<_>>());
        self.schedule().end_round(lanes, bytes);
        true
    }

    fn schedule(&self) -> MutexGuard<'_, Schedule> {
        self.schedule.lock().expect("nothing panics under this lock")
    }
}

impl Schedule {
    fn enter(&mut self) -> u64 {
        self.last_id += 1;
        self.bodies.insert(self.last_id, QueuedBody { md5: Some(Md5::default()), ..QueuedBody::default() });
        self.last_id
    }

    fn push(&mut self, id: u64, piece: Bytes, room: OwnedSemaphorePermit) {
        let (now, body) = (now(), self.body(id));
        body.active_until = Some(now + ACTIVE);
        body.bytes += room.num_permits();
        body.pieces.push_back((piece, room));
        if body.pieces.len() == 1 {
            self.ready.push_back(id);
        }
        if self.bodies.values().filter(|body| body.active_until > Some(now)).nth(self.crowd() - 1).is_some() {
            self.crowded_until = Some(now + ACTIVE);
        }
    }

    /// The fewest bodies that share lanes.
    fn crowd(&self) -> usize {
        CROWD.max(self.spare_cores + 1)
    }

    fn is_crowded(&self) -> bool {
        self.ready.len() >= self.crowd() || self.crowded_until > Some(now())
    }

    /// Whether there is work for a thread beside so many `others`.
    fn has_round(&self, others: usize, piece_bytes: usize) -> bool {
        let is_due = |bytes| self.ready.iter().map(|id| &self.bodies[id]).any(|body| body.awaited.is_some() || body.bytes >= bytes);
        match (self.is_crowded(), others < self.spare_cores) {
            (false, _) => is_due(piece_bytes),
            (true, true) => self.ready.len() >= CROWD || is_due(PIECES_PER_BLOB * piece_bytes + 1),
            (true, false) => self.ready.len() >= Md5::LANES,
        }
    }

    /// The next work of a thread. If there is none, the thread must end.
    fn begin_round(&mut self, piece_bytes: usize) -> Vec<Lane> {
        // The pieces of an encrypted body are far smaller than `piece_bytes`. A thread that stopped as soon as less than that is queued
        // would be started again for each of them. Outside a crowd, waiting gains nothing for a thread that runs already.
        let can_go_on = !self.is_crowded() && !self.ready.is_empty();
        if !can_go_on && !self.has_round(self.threads - 1, piece_bytes) {
            self.threads -= 1;
            return Vec::new();
        }
        let width = if self.is_crowded() { self.ready.len().min(Md5::LANES) } else { 1 };
        let lane = |id| {
            let body = self.bodies.get_mut(&id).expect("a dropped body is not ready");
            Lane { id, md5: body.md5.take().expect("a ready body is in no round"), piece: body.pieces[0].0.clone() }
        };
        self.ready.drain(..width).map(lane).collect()
    }

    /// The first `bytes` of each piece were hashed.
    fn end_round(&mut self, lanes: Vec<Lane>, bytes: usize) {
        for Lane { id, md5, .. } in lanes {
            let Some(body) = self.bodies.get_mut(&id) else { continue };
            body.md5 = Some(md5);
            body.pieces[0].0.advance(bytes);
            body.bytes -= body.pieces.pop_front_if(|(piece, _)| piece.is_empty()).map_or(0, |(_, room)| room.num_permits());
            body.answer_if_done();
            if !body.pieces.is_empty() {
                self.ready.push_back(id);
            }
        }
    }

    fn body(&mut self, id: u64) -> &mut QueuedBody {
        self.bodies.get_mut(&id).expect("a body stays until it is dropped")
    }
}

impl QueuedBody {
    fn answer_if_done(&mut self) {
        if let Some(awaited) = self.awaited.take_if(|_| self.pieces.is_empty()) {
            // The request may have been cancelled.
            _ = awaited.send(self.md5.take().expect("a body without pieces is in no round, and finishes once"));
        }
    }
}

impl OffloadedMd5 {
    /// The best size of a piece, and the largest.
    pub(super) fn piece_bytes(&self) -> usize {
        self.threads.piece_bytes
    }

    /// Whether asking for the digest later is likely to save processor time.
    pub(super) fn is_in_crowd(&self) -> bool {
        self.threads.schedule().is_crowded()
    }

    /// Add the next bytes, which fill their buffer. The caller must [`flush`](Self::flush) before it reads more.
    pub(super) fn push(&mut self, piece: Bytes) {
        assert!(piece.len() <= self.piece_bytes(), "a larger piece might never get room");
        self.unqueued.push_back(piece);
    }

    /// Wait until all pieces are queued. Can be cancelled without loss.
    pub(super) async fn flush(&mut self) {
        while let Some(piece) = self.unqueued.front().cloned() {
            let room = self.threads.room.clone().acquire_many_owned(piece.len() as u32).await.expect("it is never closed");
            self.unqueued.pop_front();
            self.threads.change(|schedule| schedule.push(self.id, piece, room));
        }
    }

    /// The MD5 of all pieces. Call it once.
    pub(super) async fn finish(&mut self) -> Md5 {
        self.flush().await;
        let (awaited, md5) = oneshot::channel();
        self.threads.change(|schedule| {
            let body = schedule.body(self.id);
            body.awaited = Some(awaited);
            body.answer_if_done();
        });
        md5.await.expect("the sender stays with the body")
    }
}

impl Drop for OffloadedMd5 {
    fn drop(&mut self) {
        let mut schedule = self.threads.schedule();
        schedule.ready.retain(|id| *id != self.id);
        schedule.bodies.remove(&self.id);
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use futures::FutureExt;
    use runtime::process::block_on;

    /// Pushes so many pieces of uneven sizes, with cancelled waits. Returns the body and its right digest.
    async fn fed(threads: &Arc<HashingThreads>, pieces: usize) -> (OffloadedMd5, [u8; 16]) {
        let (mut body, mut plain) = (threads.begin(u64::MAX).unwrap(), Md5::default());
        for number in 0..pieces {
            let piece = Bytes::from(vec![(number + pieces) as u8; PIECE_BYTES_MIN - number * pieces % 1000]);
            plain.update(&piece);
            body.push(piece);
            _ = body.flush().now_or_never();
            body.flush().await;
        }
        (body, plain.finish())
    }

    #[test]
    fn any_number_of_bodies_get_their_digests_beside_stalled_and_dropped_ones() {
        block_on(async {
            for (stalled, active) in [(0, 1), (0, 3), (3, 1), (50, 1), (0, 5), (2, 40)] {
                let threads = HashingThreads::new(0);
                let stalled = futures::future::join_all((0..stalled).map(|_| fed(&threads, PIECES_PER_BLOB))).await;
                let upload = async |number: usize| {
                    drop(fed(&threads, number).await);
                    let (mut body, expected) = fed(&threads, 78 - 2 * number).await;
                    assert_eq!(body.finish().await.finish(), expected);
                };
                futures::future::join_all((0..active).map(upload)).await;
                drop(stalled);
                assert_eq!(threads.room.available_permits(), QUEUED_PIECES * PIECE_BYTES_MIN);
            }
        });
    }

    #[test]
    fn one_thread_hashes_all_small_pieces_that_it_was_started_for() {
        const PIECES: usize = 16;
        let mut schedule = Schedule { spare_cores: 1, ..Schedule::default() };
        let (id, room) = (schedule.enter(), Arc::new(Semaphore::new(PIECES)));
        for _ in 0..PIECES {
            assert!(!schedule.has_round(0, PIECES), "fewer bytes are not worth a thread");
            schedule.push(id, "x".into(), room.clone().try_acquire_owned().unwrap());
        }
        assert!(schedule.has_round(0, PIECES));
        schedule.threads = 1;
        for _ in 0..PIECES {
            let lanes = schedule.begin_round(PIECES);
            assert_eq!(lanes.len(), 1);
            schedule.end_round(lanes, 1);
        }
        assert!(schedule.begin_round(PIECES).is_empty());
        assert_eq!((schedule.threads, room.available_permits()), (0, PIECES));
    }

    #[test]
    fn few_bodies_are_hashed_at_once_and_a_crowd_waits_for_full_lanes() {
        let cases: [(&[usize], usize, usize, usize); 10] = [
            (&[1], 1, 1, 1),
            (&[1; 3], 1, 3, 1),
            (&[0, 8, 8, 8], 1, 1, 0),
            (&[0, 0, 9, 1], 1, 1, 2),
            (&[1; 4], 1, 1, 4),
            (&[1; 7], 1, 2, 0),
            (&[1; 9], 1, 2, 8),
            (&[1; 7], 4, 2, 7),
            (&[1; 16], 16, 16, 1),
            (&[1; 17], 16, 1, 8),
        ];
        let far_off = Some(now() + Duration::from_hours(1));
        for (queued, spare_cores, threads, lanes) in cases {
            let mut schedule = Schedule { threads, spare_cores, ..Schedule::default() };
            let room = Arc::new(Semaphore::new(QUEUED_PIECES));
            for pieces in queued {
                let id = schedule.enter();
                (0..*pieces).for_each(|_| schedule.push(id, "x".into(), room.clone().try_acquire_owned().unwrap()));
                schedule.body(id).active_until = far_off;
                // An idle body beside each is no company.
                schedule.enter();
            }
            schedule.crowded_until = schedule.crowded_until.and(far_off);
            assert_eq!(schedule.begin_round(1).len(), lanes, "{queued:?} on {threads} threads");
        }
    }
}
