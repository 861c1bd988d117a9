//! The latest requests of a gateway, for `keepstone trace`.
//!
//! Always holds: nothing is recorded unless a reader has asked within [`READER_GONE`]. No request waits for a reader: a slow one is told
//! how many it missed.

use crate::audit::AuditRecord;
use runtime::time::{self, Instant};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

const READER_GONE: Duration = Duration::from_secs(10);
/// Requests that are kept, and that one page holds.
const KEPT_MAX: usize = 16_384;
const PAGE_MAX: usize = 4096;

/// Which requests a reader wants. All parts must match. The default matches everything.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct TraceFilter {
    pub bucket: Option<String>,
    /// The number of the signer's account, as 12 digits.
    pub account: Option<String>,
    /// The least and greatest status of each range. One must match, unless there is none.
    pub statuses: Vec<(u16, u16)>,
    pub duration_us_min: u64,
}

/// One read of a [`Trace`].
#[derive(Default, Debug, Serialize, Deserialize)]
pub struct TracePage {
    pub requests: Vec<Arc<AuditRecord>>,
    /// Where the next read begins.
    pub next: u64,
    /// Requests that were forgotten before this read, whether or not they match.
    pub missed: u64,
}

/// The recorder of one gateway.
#[derive(Default)]
pub struct Trace {
    is_read: AtomicBool,
    kept: Mutex<KeptRequests>,
}

#[derive(Default)]
struct KeptRequests {
    read_at: Option<Instant>,
    /// The number of the next request. It begins at the clock in microseconds, so that no cursor is valid across a restart.
    end: u64,
    first: u64,
    requests: VecDeque<Arc<AuditRecord>>,
}

impl Trace {
    pub(crate) fn record(&self, request: impl FnOnce() -> AuditRecord) {
        if !self.is_read.load(Ordering::Relaxed) {
            return;
        }
        let (request, mut kept) = (Arc::new(request()), self.kept());
        kept.end += 1;
        if kept.read_at.is_none_or(|at| time::since(at) > READER_GONE) {
            self.is_read.store(false, Ordering::Relaxed);
            kept.requests = VecDeque::new();
            return;
        }
        if kept.requests.len() == KEPT_MAX {
            kept.requests.pop_front();
        }
        kept.requests.push_back(request);
    }

    /// The matching requests from `cursor` on, which is the last page's `next`. Without one, recording begins now.
    pub fn read(&self, cursor: Option<u64>, filter: &TraceFilter) -> TracePage {
        let mut kept = self.kept();
        if kept.read_at.replace(time::now()).is_none() {
            kept.first = time::wall_ms() * 1000;
            kept.end = kept.first;
        }
        self.is_read.store(true, Ordering::Relaxed);
        let cursor = cursor.filter(|cursor| (kept.first..=kept.end).contains(cursor)).unwrap_or(kept.end);
        let oldest = kept.end - kept.requests.len() as u64;
        let mut page = TracePage { requests: Vec::new(), next: cursor.max(oldest), missed: oldest.saturating_sub(cursor) };
        for request in kept.requests.iter().skip((page.next - oldest) as usize) {
            if page.requests.len() == PAGE_MAX {
                break;
            }
            page.next += 1;
            page.requests.extend(filter.matches(request).then(|| request.clone()));
        }
        page
    }

    fn kept(&self) -> MutexGuard<'_, KeptRequests> {
        self.kept.lock().expect("nothing panics under this lock")
    }
}

impl TraceFilter {
    fn matches(&self, request: &AuditRecord) -> bool {
        let has_status = |(least, greatest): &(u16, u16)| request.status.is_some_and(|status| (*least..=*greatest).contains(&status));
        self.bucket.as_ref().is_none_or(|bucket| *bucket == request.bucket)
            && self.account.as_deref().is_none_or(|account| request.requester.split(':').nth(4) == Some(account))
            && (self.statuses.is_empty() || self.statuses.iter().any(has_status))
            && request.duration_us >= self.duration_us_min
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn a_reader_gets_each_request_once_or_learns_that_it_missed_it() {
        let (trace, all) = (Trace::default(), TraceFilter::default());
        trace.record(|| unreachable!("there is no reader"));
        let mut cursor = trace.read(None, &all).next;
        let numbers = 0..KEPT_MAX as u64 + 7;
        numbers.clone().for_each(|duration_us| trace.record(|| AuditRecord { duration_us, ..AuditRecord::default() }));
        assert_eq!(trace.read(Some(cursor), &TraceFilter { duration_us_min: numbers.end - 2, ..all.clone() }).requests.len(), 2);
        let (mut seen, mut missed) = (Vec::new(), 0);
        for _ in 0..=KEPT_MAX / PAGE_MAX {
            let page = trace.read(Some(cursor), &all);
            seen.extend(page.requests.iter().map(|request| request.duration_us));
            (cursor, missed) = (page.next, missed + page.missed);
        }
        assert_eq!((missed, seen), (7, numbers.skip(7).collect()));
    }
}
