//! The records and gaps that wait in memory for the writer.

use std::sync::{Mutex, MutexGuard};

use runtime::sync::Notify;

use super::frame::RecordChunk;
use super::gap::{AuditGap, GapCause};
use super::record::AuditRecord;
use super::ring::AuditRing;

/// Of each ring: 8 MiB, or some 40,000 usual records.
const CHUNKS_MAX: usize = 128;
/// With so many, the writer does not wait for the second to end.
const CHUNKS_URGENT: usize = CHUNKS_MAX / 4;

#[derive(Default)]
pub(super) struct AuditQueue {
    state: Mutex<State>,
    /// Wakes an idle writer.
    pub filled: Notify,
    /// Ends the writer's pause.
    pub urgent: Notify,
}

#[derive(Default)]
struct State {
    round: WriteRound,
    dropped: u64,
    last_gap_ms: Option<u64>,
}

/// What the writer takes at once.
#[derive(Default)]
pub(super) struct WriteRound {
    pub batches: [RingBatch; 3],
    /// The calls of [`AuditQueue::ask_for_round`] so far.
    pub ticket: u64,
    /// The node is stopping.
    pub is_last: bool,
}

#[derive(Default)]
pub(super) struct RingBatch {
    pub chunks: Vec<RecordChunk>,
    pub gaps: Vec<AuditGap>,
}

impl AuditQueue {
    /// Adds a [bounded](AuditRecord::bounded) record, or counts it in a gap.
    pub(super) fn push(&self, ring: AuditRing, record: &AuditRecord) {
        let mut state = self.state();
        let chunks = &mut state.round.batches[ring as usize].chunks;
        if chunks.last().is_none_or(RecordChunk::is_full) {
            if chunks.len() == CHUNKS_MAX {
                let gap = AuditGap { dropped: 1, ..AuditGap::between(record.time_ms, record.time_ms, GapCause::QueueFull) };
                return state.add_gap(ring, gap);
            }
            chunks.push(RecordChunk::default());
            self.filled.notify_one();
            if chunks.len() == CHUNKS_URGENT {
                self.urgent.notify_one();
            }
        }
        chunks.last_mut().expect("one was added").push(record);
    }

    pub(super) fn push_gap(&self, ring: AuditRing, gap: AuditGap) {
        self.state().add_gap(ring, gap);
        self.filled.notify_one();
    }

    /// Counts a gap that the writer has found, and keeps itself.
    pub(super) fn count_gap(&self, gap: AuditGap) {
        self.state().count_gap(gap);
    }

    /// Has the writer begin a round at once. The round whose ticket is at least the result has all that waits now.
    pub(super) fn ask_for_round(&self, is_last: bool) -> u64 {
        let round = &mut self.state().round;
        round.ticket += 1;
        round.is_last |= is_last;
        self.filled.notify_one();
        self.urgent.notify_one();
        round.ticket
    }

    pub(super) fn take(&self) -> WriteRound {
        let round = &mut self.state().round;
        WriteRound { batches: std::mem::take(&mut round.batches), ticket: round.ticket, is_last: round.is_last }
    }

    pub(super) fn dropped(&self) -> u64 {
        self.state().dropped
    }

    pub(super) fn last_gap_ms(&self) -> Option<u64> {
        self.state().last_gap_ms
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

impl State {
    fn add_gap(&mut self, ring: AuditRing, gap: AuditGap) {
        gap.merge_into(&mut self.round.batches[ring as usize].gaps);
        self.count_gap(gap);
    }

    fn count_gap(&mut self, gap: AuditGap) {
        self.dropped += gap.dropped;
        // The operator has asked for a gap of this kind.
        if gap.cause != GapCause::Off {
            self.last_gap_ms = Some(gap.until_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_counts_what_it_drops_in_one_gap_and_leaves_the_other_rings_their_room() {
        let queue = AuditQueue::default();
        let record = |time_ms: u64| AuditRecord { time_ms, change: "x".repeat(16 << 10), ..AuditRecord::default() };
        let room = 4 * CHUNKS_MAX as u64;
        (0..room + 3).for_each(|time_ms| queue.push(AuditRing::Requests, &record(time_ms)));
        queue.push(AuditRing::Deletions, &record(0));
        let [_, deletions, requests] = queue.take().batches;
        assert_eq!(requests.chunks.iter().map(|chunk| u64::from(chunk.count)).sum::<u64>(), room);
        assert_eq!(requests.gaps, [AuditGap { from_ms: room, until_ms: room + 2, cause: GapCause::QueueFull, dropped: 3 }]);
        assert_eq!((deletions.chunks.len(), deletions.gaps.len()), (1, 0));
        queue.push(AuditRing::Requests, &record(0));
        assert_eq!((queue.dropped(), queue.last_gap_ms()), (3, Some(room + 2)));
    }
}
