//! The lifecycle rules of buckets, cached for the header `x-amz-expiration`. Nothing expires by them.
//!
//! Every change of a lifecycle raises the attempt in its bucket's row, which the gateway caches anyway. So the root group is asked once for
//! each attempt, and not for each request.
//!
//! Always holds: no request fails here, and requests wait only during the first [`REPLY_TIMEOUT`] of an attempt.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use protocol::lifecycle::Rule;
use protocol::{BucketId, Lifecycle, wire};
use runtime::sync::watch;
use runtime::task::{self, Task};
use runtime::time::{self, Instant};

/// How long requests wait for rules that are being fetched. Then they go on without them.
const REPLY_TIMEOUT: Duration = Duration::from_millis(250);
/// Rules that have not come after this time are fetched again by the next request.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// The cache is emptied when about this much was put into it.
const BYTES_MAX: usize = 32 << 20;
/// What an entry counts without its rules.
const ENTRY_BYTES: usize = 2 << 10;

/// `None` until they have come.
type Rules = watch::Receiver<Option<Arc<Lifecycle>>>;

/// The rules of the buckets that were used.
#[derive(Default)]
pub struct LifecycleCache {
    entries: Mutex<BTreeMap<BucketId, Entry>>,
    added_bytes: Arc<AtomicUsize>,
}

struct Entry {
    attempt: u64,
    wait_until: Instant,
    retry_at: Instant,
    rules: Rules,
    _fetching: Task<()>,
}

impl LifecycleCache {
    /// The rules of `bucket` as of `attempt` or later, if they are known in time. `fetch` asks the root group, and gives `None` on failure.
    pub async fn get<F>(&self, bucket: BucketId, attempt: u64, fetch: impl FnOnce() -> F) -> Option<Arc<Lifecycle>>
    where
        F: Future<Output = Option<Lifecycle>> + Send + 'static,
    {
        let now = time::now();
        let (mut rules, wait_until) = self.look_up(bucket, attempt, now, fetch);
        if now < wait_until && rules.borrow().is_none() {
            let _ = time::timeout_at(wait_until, rules.changed()).await;
        }
        rules.borrow().clone()
    }

    /// The rules, and until when to wait for them. Starts a fetch if one is due.
    fn look_up<F>(&self, bucket: BucketId, attempt: u64, now: Instant, fetch: impl FnOnce() -> F) -> (Rules, Instant)
    where
        F: Future<Output = Option<Lifecycle>> + Send + 'static,
    {
        let mut entries = self.entries.lock().expect("nothing panics under this lock");
        let wait_until = match entries.get(&bucket).filter(|entry| entry.attempt >= attempt) {
            Some(entry) if now < entry.retry_at || entry.rules.borrow().is_some() => return (entry.rules.clone(), entry.wait_until),
            Some(failed) => failed.wait_until,
            None => now + REPLY_TIMEOUT,
        };
        if self.added_bytes.fetch_add(ENTRY_BYTES, Ordering::Relaxed) >= runtime::shrinkable("lifecycle-cache", BYTES_MAX, 4 * ENTRY_BYTES)
        {
            entries.clear();
            self.added_bytes.store(ENTRY_BYTES, Ordering::Relaxed);
        }
        let ((sender, rules), fetched, added_bytes) = (watch::channel(None), fetch(), self.added_bytes.clone());
        let fetching = task::spawn(async move {
            if let Some(lifecycle) = fetched.await {
                added_bytes.fetch_add(wire::encode(&lifecycle).len() + lifecycle.rules.len() * size_of::<Rule>(), Ordering::Relaxed);
                sender.send_replace(Some(Arc::new(lifecycle)));
            }
        });
        entries.insert(bucket, Entry { attempt, wait_until, retry_at: now + RETRY_AFTER, rules: rules.clone(), _fetching: fetching });
        (rules, wait_until)
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use runtime::process::block_on;
    use std::future::{pending, ready};

    #[test]
    fn the_root_is_asked_once_for_an_attempt_and_a_retry_is_not_waited_for() {
        block_on(async {
            let (cache, start) = (LifecycleCache::default(), time::now());
            // (attempt, second, the root answers, it is asked, the request would wait)
            for step in [
                (1, 0, false, true, true),
                (1, 9, true, false, false),
                (1, 10, true, true, false),
                (1, 99, true, false, false),
                (2, 100, true, true, true),
                (1, 101, true, false, false),
            ] {
                let (attempt, second, answers, ..) = step;
                let (now, mut is_asked) = (start + Duration::from_secs(second), false);
                let (mut rules, wait_until) = cache.look_up(BucketId(1), attempt, now, || {
                    is_asked = true;
                    ready(answers.then(Lifecycle::default))
                });
                let _ = rules.changed().await;
                assert_eq!((attempt, second, answers, is_asked, now < wait_until), step);
            }
            assert_eq!(cache.get(BucketId(1), 2, pending).await, Some(Arc::default()));
            assert_eq!(cache.get(BucketId(1), 3, pending).await, None, "a silent root holds no request");
        });
    }

    #[test]
    fn a_full_cache_is_emptied() {
        block_on(async {
            let cache = LifecycleCache::default();
            for bucket in 0..=(BYTES_MAX / ENTRY_BYTES) as u64 {
                cache.look_up(BucketId(bucket), 1, time::now(), pending);
            }
            assert_eq!(cache.entries.lock().unwrap().len(), 1);
        });
    }
}
