//! Tells partitions which versions of INTELLIGENT_TIERING clients have read.
//!
//! Always holds:
//! - A request only adds a key to a set in memory. It never waits for a note, or fails because of one.
//! - The set holds at most [`BYTES_MAX`], and so does the batch that is being sent. Further reads are not noted, which costs a move.
//! - This node's clock has no say: notes bear cluster time.

use crate::buckets::REPLY_TIMEOUT;
use futures::future::join_all;
use metadata::tiers::{TierClock, VERSIONS_MAX};
use metadata::{BucketRef, Extra, Walks};
use protocol::{GroupId, Record};
use runtime::jobs::RoundFailure;
use runtime::time::{now, poll_pause};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// The pause between two batches.
const PAUSE: Duration = Duration::from_secs(2);
const BYTES_MAX: usize = 4 << 20;
/// What a note takes beside its row key.
const NOTE_BYTES: usize = 64;

/// The reads of one gateway that no partition knows of yet.
pub(crate) struct ReadNotes {
    control: control::Client,
    walks: Walks,
    day_ms: u64,
    unsent: Mutex<UnsentNotes>,
}

#[derive(Default)]
struct UnsentNotes {
    rows: BTreeMap<GroupId, BTreeSet<Vec<u8>>>,
    bytes: usize,
}

impl UnsentNotes {
    fn add(&mut self, partition: GroupId, row: Vec<u8>) {
        let bytes = self.bytes + NOTE_BYTES + row.capacity();
        if bytes <= BYTES_MAX && self.rows.entry(partition).or_default().insert(row) {
            self.bytes = bytes;
        }
    }
}

impl ReadNotes {
    pub(crate) fn new(control: control::Client, walks: Walks, day_ms: u64) -> ReadNotes {
        ReadNotes { control, walks, day_ms, unsent: Mutex::default() }
    }

    /// A client reads the bytes of this version.
    pub(crate) fn note(&self, bucket: &BucketRef, key: &str, record: &Record, extra: &Extra) {
        if let Some((partition, row)) = Walks::locate_read(bucket, key, record, extra) {
            self.unsent().add(partition, row);
        }
    }

    /// Send batches for ever.
    pub(crate) async fn run(&self) {
        let job = self.control.job("note-reads");
        loop {
            poll_pause(PAUSE).await;
            job.note(self.send_all().await);
        }
    }

    /// While nothing is tiered, it drops the notes and asks no group.
    async fn send_all(&self) -> Result<(), RoundFailure> {
        if self.unsent().rows.is_empty() {
            return Ok(());
        }
        if self.control.live_map(now() + REPLY_TIMEOUT).await?.cold_tiers().is_empty() {
            *self.unsent() = UnsentNotes::default();
            return Ok(());
        }
        let clock = TierClock::new(self.control.cluster_time_ms(now() + REPLY_TIMEOUT).await?, self.day_ms);
        let batch = std::mem::take(&mut *self.unsent()).rows;
        let sending: Vec<_> = batch.into_iter().map(|(partition, rows)| self.send(partition, Vec::from_iter(rows), clock)).collect();
        join_all(sending).await.into_iter().collect()
    }

    /// After a failure, the rest waits for the next batch.
    async fn send(&self, partition: GroupId, mut rows: Vec<Vec<u8>>, clock: TierClock) -> Result<(), RoundFailure> {
        while !rows.is_empty() {
            let some = rows.split_off(rows.len().saturating_sub(VERSIONS_MAX));
            if let Err(error) = self.walks.note_reads(partition, some.clone(), clock, now() + REPLY_TIMEOUT).await {
                let mut unsent = self.unsent();
                rows.into_iter().chain(some).for_each(|row| unsent.add(partition, row));
                return Err(format!("partition {partition} took no notes of reads: {error}").into());
            }
        }
        Ok(())
    }

    fn unsent(&self) -> MutexGuard<'_, UnsentNotes> {
        self.unsent.lock().expect("nothing panics under this lock")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_read_takes_no_room_and_many_reads_take_no_more_than_the_limit() {
        let mut unsent = UnsentNotes::default();
        (0..100_000).for_each(|_| unsent.add(GroupId(1), vec![0; 960]));
        assert_eq!(unsent.bytes, 1024);
        (0..10_000_u32).for_each(|number| unsent.add(GroupId(2), number.to_be_bytes().repeat(240)));
        assert_eq!((unsent.bytes, unsent.rows[&GroupId(2)].len()), (BYTES_MAX, 4095));
    }
}
