//! Lines that wait in memory for the spool.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use runtime::sync::Notify;
use time::{Date, OffsetDateTime};

use crate::buckets::logging::Log;
use crate::metrics::LogFigures;

/// Some 40,000 usual lines.
const BYTES_MAX: usize = 16 << 20;

/// By log and day: the time of the first line, and all lines.
pub(super) type Batches = BTreeMap<(Log, Date), (OffsetDateTime, String)>;

/// The lines of one gateway.
pub(crate) struct Queue {
    waiting: Mutex<Waiting>,
    pub(super) filled: Notify,
    pub(super) figures: LogFigures,
}

#[derive(Default)]
struct Waiting {
    batches: Batches,
    bytes: usize,
}

impl Queue {
    pub(crate) fn new(figures: LogFigures) -> Queue {
        Queue { waiting: Mutex::default(), filled: Notify::new(), figures }
    }

    /// Add the line of a request that came `at`, or count it as dropped.
    pub(super) fn push(&self, log: &Log, at: OffsetDateTime, line: &str) {
        let mut waiting = self.waiting();
        if waiting.bytes + line.len() > BYTES_MAX {
            self.figures.dropped.add(1, "its drives took them too slowly");
            return;
        }
        waiting.bytes += line.len();
        waiting.batches.entry((log.clone(), at.date())).or_insert((at, String::new())).1.push_str(line);
        self.filled.notify_one();
    }

    pub(super) fn take(&self) -> Batches {
        let Waiting { batches, bytes } = std::mem::take(&mut *self.waiting());
        assert_eq!(bytes, batches.values().map(|(_, lines)| lines.len()).sum::<usize>(), "each waiting line is counted once");
        batches
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().expect("nothing panics under this lock")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::buckets::logging::{KeyFormat, Logging};

    #[test]
    fn a_full_queue_drops_and_counts_until_it_is_taken() {
        let logging = Logging { target: "t".into(), target_id: protocol::BucketId(5), prefix: String::new(), format: KeyFormat::Simple };
        let (log, queue) = (Log { bucket: "b".into(), owner: access::AccountId::FIRST, logging }, Queue::new(LogFigures::default()));
        for round in 1..=2 {
            (0..17).for_each(|_| queue.push(&log, OffsetDateTime::UNIX_EPOCH, &"x".repeat(1 << 20)));
            assert_eq!(queue.figures.dropped.total.get(), round);
            assert_eq!(queue.take().values().map(|(_, lines)| lines.len()).sum::<usize>(), BYTES_MAX);
        }
    }
}
