//! Counts the garbage queues of all partitions, for the status and for writes that wait for space.
//!
//! Always holds: it asks [`trust`](control::trust) exactly as the [collector](crate::collecting) does, so garbage counts as doubted only
//! if the collector leaves it. What a backup holds is in no listing, and so in no count.

use crate::collecting::fetch_trust;
use crate::record_check::RecordCheck;
use control::messages::garbage_holds::{LONG_READ, ReadAges};
use control::trust::{Basis, Distrust, Purpose};
use futures::future::join_all;
use metadata::{Garbage, GarbageId, Partitions, Visit, Walks};
use protocol::{GroupId, Lineages, WriterId};
use runtime::time::{Instant, now, timeout_at};
use std::collections::BTreeMap;

/// The most entries in one query, and the most queries for one partition. A longer queue makes the count a lower bound.
const PAGE_ENTRIES: u32 = 256;
const PAGES_MAX: usize = 4;
/// The same while the caller wants more bytes counted. Even of the smallest blobs, so many entries have over 128 MiB.
const DEEP_PAGES_MAX: usize = 64;

/// The blobs of deleted, replaced and re-encoded objects that are not collected yet.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct GarbageCount {
    /// Object bytes, without parity.
    pub bytes: u64,
    /// The part of `bytes` that stays until an operator confirms a loss.
    pub doubted_bytes: u64,
    /// The part of the rest that a read holds which has run for [long](LONG_READ). `None` if the root leader did not say.
    pub long_read_bytes: Option<u64>,
    /// Some queue that is being collected has more than was counted.
    pub has_more: bool,
    /// The same for a queue that waits as a whole for a confirmation.
    pub has_more_doubted: bool,
    /// There is unconfirmed evidence of a loss, whether or not it concerns any garbage.
    pub is_loss_unconfirmed: bool,
    /// All deletions wait for now, as after a node's start, or the root group did not say whether they may go on.
    pub is_deferred: bool,
    /// Changes when a queue that is too long to be counted has its first entry collected, apart from those that a long read holds.
    pub position: u64,
    /// The partitions that did not answer, and are left out.
    pub silent: Vec<GroupId>,
}

/// The beginning of one partition's queue.
#[derive(Default)]
struct QueueCount {
    /// An unconfirmed loss may protect the blobs of some writers only.
    bytes_by_writer: BTreeMap<WriterId, u64>,
    /// The part of those that a long read holds.
    long_read_bytes_by_writer: BTreeMap<WriterId, u64>,
    has_more: bool,
    position: Option<u64>,
}

impl GarbageCount {
    /// Asks all partitions that descend from the `founding` ones. Those that have not answered by `deadline` are silent. A long queue is
    /// counted beyond its first pages only until it has shown `enough_bytes`. The garbage that waits for `check` is left out.
    #[runtime::boxed]
    pub async fn fetch(
        control: &control::Client,
        walks: &Walks,
        founding: &Lineages,
        check: &RecordCheck,
        enough_bytes: u64,
        deadline: Instant,
    ) -> GarbageCount {
        let partitions = Partitions::new(walks, founding);
        // A silent root leader must leave the partitions most of the time.
        let holds = control.garbage_holds(now() + deadline.saturating_duration_since(now()) / 4).await.ok();
        let mut count = GarbageCount { long_read_bytes: holds.is_some().then_some(0), ..GarbageCount::default() };
        let reads = &holds.unwrap_or_default().reads;
        let mut queues = Vec::new();
        // Beside the listing, so that a silent partition does not use up the time for this question.
        let (outcomes, verdict) = futures::join!(
            partitions.cover(|visit| QueueCount::fetch(check.last_waiting(visit.partition), visit, reads, enough_bytes, deadline)),
            control.trust(Purpose::Unreferenced, Basis::default(), deadline)
        );
        for outcome in outcomes {
            match outcome.result {
                Ok(queue) => queues.push((outcome.partition, queue)),
                Err(_) => count.silent.push(outcome.partition),
            }
        }
        // That purpose waits for every kind of evidence. Usually it is granted, which spares the root group a question for each partition.
        count.is_deferred = matches!(verdict, Err(Distrust::Deferred | Distrust::Unknown(_)));
        count.is_loss_unconfirmed = verdict.is_err() && !count.is_deferred;
        let recoveries = partitions.recoveries();
        if !recoveries.is_empty() {
            count.is_loss_unconfirmed |= control.are_confirmed(recoveries, deadline).await == Ok(false);
        }
        let asks_trust = count.is_loss_unconfirmed && !count.is_deferred;
        let trusts = queues.iter().map(|(partition, queue)| async move {
            if !asks_trust || queue.bytes_by_writer.is_empty() {
                return None;
            }
            timeout_at(deadline, fetch_trust(control, walks, *partition)).await.ok()?.ok()
        });
        let trusts = join_all(trusts).await;
        for ((_, queue), trust) in queues.iter().zip(trusts) {
            match trust {
                None => count.add(queue, Some(&|_| true)),
                Some(Ok(trust)) => count.add(queue, Some(&|writer| trust.covers(writer))),
                Some(Err(_)) => count.add(queue, None),
            }
        }
        count
    }

    /// What the collector could free of the garbage that was counted.
    pub fn collectable_bytes(&self) -> u64 {
        self.bytes - self.doubted_bytes
    }

    /// `may_go` says whose blobs the collector takes. `None` if it leaves the whole queue.
    fn add(&mut self, queue: &QueueCount, may_go: Option<&dyn Fn(WriterId) -> bool>) {
        for (writer, bytes) in &queue.bytes_by_writer {
            self.bytes += bytes;
            if may_go.is_some_and(|may_go| may_go(*writer)) {
                let held_bytes = queue.long_read_bytes_by_writer.get(writer).copied().unwrap_or(0);
                self.long_read_bytes = self.long_read_bytes.map(|sum| sum + held_bytes);
            } else {
                self.doubted_bytes += bytes;
            }
        }
        self.has_more |= queue.has_more && may_go.is_some();
        self.has_more_doubted |= queue.has_more && may_go.is_none();
        self.position = self.position.wrapping_add(if queue.has_more { queue.position.unwrap_or(0) } else { 0 });
    }
}

impl QueueCount {
    async fn fetch(
        mut after: Option<GarbageId>,
        visit: Visit,
        reads: &ReadAges,
        enough_bytes: u64,
        deadline: Instant,
    ) -> Result<QueueCount, metadata::Error> {
        let mut count = QueueCount::default();
        for pages in 0..DEEP_PAGES_MAX {
            if pages >= PAGES_MAX && count.bytes_by_writer.values().sum::<u64>() >= enough_bytes {
                break;
            }
            let page = visit.walks.garbage(visit.partition, after, PAGE_ENTRIES, deadline).await?;
            // Only an empty page ends the queue: a page is also cut short by the size of its entries.
            let Some(last) = page.last() else { return Ok(count) };
            after = Some(last.id);
            page.iter().for_each(|entry| count.add(entry, reads.of(entry.home) >= LONG_READ));
        }
        count.has_more = true;
        Ok(count)
    }

    fn add(&mut self, entry: &Garbage, has_long_read: bool) {
        self.has_more |= entry.more;
        if !has_long_read {
            self.position.get_or_insert(entry.id.revision.0.wrapping_add(entry.through.into()));
        }
        // The collector takes an entry only if all its blobs may go, and the oldest writer is the first to be protected.
        if let Some(oldest) = entry.blobs.iter().map(|reference| reference.blob.writer).min() {
            let bytes: u64 = entry.blobs.iter().map(|blob| u64::from(blob.bytes)).sum();
            *self.bytes_by_writer.entry(oldest).or_default() += bytes;
            if has_long_read {
                *self.long_read_bytes_by_writer.entry(oldest).or_default() += bytes;
            }
        }
    }
}
