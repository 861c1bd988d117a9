//! Reads one of a link's queues in order, a page at a time.
//!
//! A pass moves on behind tasks that are running or were put off, so none of them holds up the rest. The next pass finds those again.

use super::sender::{LinkSender, REPLY_TIMEOUT};
use metadata::replication::{LinkStatus, Queue, QueuedTask};
use runtime::time::{Instant, now, since, wall_ms};
use std::time::Duration;

/// A failed task is tried again after this many milliseconds.
const RETRY_MS: u64 = 3_600_000;
/// A pass that reached the end begins anew after this time, plus [`REST`] times that of its queries.
const PASS_MIN: Duration = Duration::from_secs(1);
const REST: u32 = 8;
/// The same for one that has not, as when writes come faster than they are sent.
const PASS_MAX: Duration = Duration::from_secs(60);

pub(super) struct QueueReader {
    queue: Queue,
    /// The position of the last task that was read.
    after: u64,
    /// The link's last number when the end was reached.
    ended_at: Option<u64>,
    begun: Instant,
    querying: Duration,
}

impl QueueReader {
    pub(super) fn new(queue: Queue) -> QueueReader {
        QueueReader { queue, after: 0, ended_at: None, begun: now(), querying: Duration::ZERO }
    }

    /// The next tasks that are due. It asks the partition only if `status` gives a reason.
    pub(super) async fn fetch(&mut self, sender: &LinkSender, status: &LinkStatus) -> Result<Vec<QueuedTask>, metadata::Error> {
        if since(self.begun) >= self.querying * REST + if self.ended_at.is_some() { PASS_MIN } else { PASS_MAX } {
            *self = QueueReader::new(self.queue);
        }
        if !has_due(self.queue, status) || self.ended_at == Some(status.sequence) {
            return Ok(Vec::new());
        }
        let asked = now();
        let mut page =
            sender.resources.walks.queued_tasks(sender.partition, sender.link, self.queue, self.after, now() + REPLY_TIMEOUT).await?;
        // The cap keeps slow answers from putting off the next pass for ever.
        self.querying = PASS_MAX.min(self.querying + since(asked).min(PASS_MIN / REST));
        page.retain(|task| task.failure.as_ref().is_none_or(|(_, failed_ms)| is_retry_due(status, task.sequence, *failed_ms)));
        self.after = page.last().map_or(self.after, |last| last.sequence);
        self.ended_at = page.is_empty().then_some(status.sequence);
        Ok(page)
    }
}

/// Whether the queue's first task is to be sent now.
pub(super) fn has_due(queue: Queue, status: &LinkStatus) -> bool {
    match queue {
        Queue::Pending => status.first_pending.is_some(),
        Queue::Failed => status.first_failed.is_some_and(|(sequence, failed_ms)| is_retry_due(status, sequence, failed_ms)),
    }
}

/// A time far ahead came from a wrong clock, and delays nothing.
fn is_retry_due(status: &LinkStatus, sequence: u64, failed_ms: u64) -> bool {
    sequence <= status.retry_through || wall_ms().abs_diff(failed_ms) >= runtime::shrinkable("replication-retry", RETRY_MS, 10_000)
}
