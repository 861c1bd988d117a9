//! Counts of requests, bytes and latencies that can be added across gateways and subtracted across time.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Latency buckets for each doubling, so a quantile is within 9 % of the truth.
const BUCKETS_PER_DOUBLING: f64 = 4.0;
/// The last bucket holds everything above an hour.
pub(super) const BUCKETS: usize = 128;

/// What was answered in some period.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Traffic {
    /// Answers with a status of 500 or more, except 501.
    pub errors: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    /// Requests by latency bucket. Bucket n begins at 2^(n/4) microseconds.
    pub(super) latencies: BTreeMap<u8, u64>,
}

pub(super) fn bucket_of(took: Duration) -> usize {
    (((took.as_micros().max(1) as f64).log2() * BUCKETS_PER_DOUBLING) as usize).min(BUCKETS - 1)
}

impl Traffic {
    /// What a gateway has counted since it gave `earlier`.
    pub fn since(&self, earlier: &Traffic) -> Traffic {
        let latencies = self.latencies.iter().map(|(bucket, count)| (*bucket, count - earlier.latencies.get(bucket).unwrap_or(&0)));
        Traffic {
            errors: self.errors - earlier.errors,
            received_bytes: self.received_bytes - earlier.received_bytes,
            sent_bytes: self.sent_bytes - earlier.sent_bytes,
            latencies: latencies.filter(|(_, count)| *count > 0).collect(),
        }
    }

    /// Counts `other` too.
    pub fn add(&mut self, other: &Traffic) {
        self.errors += other.errors;
        self.received_bytes += other.received_bytes;
        self.sent_bytes += other.sent_bytes;
        other.latencies.iter().for_each(|(bucket, count)| *self.latencies.entry(*bucket).or_default() += count);
    }

    /// All answers, errors too.
    pub fn requests(&self) -> u64 {
        self.latencies.values().sum()
    }

    /// The time within which `percent` of the requests got the head of their answer; `None` without requests.
    pub fn latency_ms(&self, percent: u64) -> Option<f64> {
        let mut left = (self.requests() * percent).div_ceil(100);
        let (bucket, _) = self.latencies.iter().find(|(_, count)| {
            left = left.saturating_sub(**count);
            left == 0
        })?;
        Some(((f64::from(*bucket) + 0.5) / BUCKETS_PER_DOUBLING).exp2().round() / 1000.0)
    }
}
