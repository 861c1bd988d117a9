//! Requests by bucket. Each label is a time series that the monitoring system must keep, and clients choose the names of buckets. So only
//! a limited number of buckets are *named*, and the requests to all others are counted together.
//!
//! Always holds: only a bucket that was seen to exist is named. No count moves between a bucket and the rest, because Prometheus would
//! read that as a burst of requests, or as a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};

use control::settings::LiveSettings;

/// The requests of one gateway, by bucket.
pub struct BucketFigures {
    live: LiveSettings,
    counts: Mutex<TrafficByBucket>,
}

/// A reading of [`BucketFigures`].
#[derive(Clone, Default, Debug)]
pub struct TrafficByBucket {
    /// Of each named bucket, since it was named.
    pub named: BTreeMap<String, BucketTraffic>,
    /// Of all requests whose bucket was not named at the time, or did not exist.
    pub rest: BucketTraffic,
}

/// Counts of requests that have ended.
#[derive(Clone, Copy, Default, Debug)]
pub struct BucketTraffic {
    /// With those whose client left before the answer.
    pub requests: u64,
    /// Answers with a status from 400 to 499.
    pub client_errors: u64,
    /// Answers with a status of 500 or more.
    pub server_errors: u64,
    /// What has arrived of the requests' bodies.
    pub received_bytes: u64,
    /// What was sent of the answers' bodies.
    pub sent_bytes: u64,
}

impl BucketFigures {
    pub(crate) fn new(live: LiveSettings) -> BucketFigures {
        BucketFigures { live, counts: Mutex::default() }
    }

    pub(crate) fn is_on(&self) -> bool {
        self.named_max() > 0
    }

    /// Counts one request. While there is room, a bucket is named at once, so that its first requests are not missed.
    pub(crate) fn count(&self, bucket: &str, exists: impl FnOnce() -> bool, status: Option<u16>, received_bytes: u64, sent_bytes: u64) {
        let TrafficByBucket { named, rest } = &mut *self.lock();
        if named.len() < self.named_max() && !named.contains_key(bucket) && exists() {
            named.insert(bucket.to_owned(), BucketTraffic::default());
        }
        let traffic = named.get_mut(bucket).unwrap_or(rest);
        traffic.requests += 1;
        traffic.client_errors += u64::from(matches!(status, Some(400..500)));
        traffic.server_errors += u64::from(matches!(status, Some(500..)));
        traffic.received_bytes += received_bytes;
        traffic.sent_bytes += sent_bytes;
    }

    /// Names the first of these existing buckets, as many as the limit allows, and forgets the counts of all others.
    pub fn name_first<'a>(&self, ranked: impl IntoIterator<Item = &'a str>) {
        let chosen = BTreeSet::from_iter(ranked.into_iter().take(self.named_max()));
        let mut counts = self.lock();
        counts.named.retain(|name, _| chosen.contains(name.as_str()));
        for name in chosen {
            counts.named.entry(name.to_owned()).or_default();
        }
    }

    /// The present counts.
    pub fn read(&self) -> TrafficByBucket {
        self.lock().clone()
    }

    fn named_max(&self) -> usize {
        self.live.behaviour().metrics_buckets.into()
    }

    /// Forgets the buckets beyond a limit that was lowered.
    fn lock(&self) -> MutexGuard<'_, TrafficByBucket> {
        let mut counts = self.counts.lock().expect("nothing panics under this lock");
        for _ in self.named_max()..counts.named.len() {
            counts.named.pop_last();
        }
        counts
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use control::settings::Behaviour;

    #[test]
    fn only_a_few_existing_buckets_are_named_and_no_count_moves() {
        let limit = |metrics_buckets| LiveSettings::fixed(Behaviour { metrics_buckets, ..Behaviour::default() });
        let figures = BucketFigures::new(limit(2));
        let named = || Vec::from_iter(figures.read().named.iter().map(|(name, traffic)| format!("{name} {}", traffic.requests)));
        figures.count("invented", || false, Some(404), 0, 0);
        for bucket in ["a", "b", "c", "a"] {
            figures.count(bucket, || true, Some(503), 0, 0);
        }
        assert_eq!(named(), ["a 2", "b 1"]);
        figures.name_first(["c", "a", "b"]);
        assert_eq!(named(), ["a 2", "c 0"]);
        let rest = figures.read().rest;
        assert_eq!((rest.requests, rest.client_errors, rest.server_errors), (2, 1, 1));
        figures.live.publish((*limit(1).in_force()).clone());
        assert_eq!(named(), ["a 2"]);
    }
}
