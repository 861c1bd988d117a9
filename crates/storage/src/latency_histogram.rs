//! A decaying histogram of recent request latencies. It takes a few kilobytes at most, for any number of requests.

use std::time::Duration;

/// Buckets per doubling of the latency.
const STEPS: usize = 8;
/// From a microsecond to more than an hour.
const COUNTS: usize = 30 * STEPS;

pub(crate) struct LatencyHistogram {
    counts: Vec<f32>,
    sum: f32,
}

impl Default for LatencyHistogram {
    fn default() -> LatencyHistogram {
        LatencyHistogram { counts: vec![0.0; COUNTS], sum: 0.0 }
    }
}

impl LatencyHistogram {
    pub(crate) fn note(&mut self, took: Duration) {
        self.counts[step(took)] += 1.0;
        self.sum += 1.0;
    }

    /// Multiply all counts by `by`, which is below 1.
    pub(crate) fn fade(&mut self, by: f32) {
        self.counts.iter_mut().for_each(|count| *count *= by);
        self.sum = self.counts.iter().sum();
    }

    /// The sum of the decayed counts.
    pub(crate) fn count(&self) -> f32 {
        self.sum
    }

    /// The time in microseconds that a `share` of the requests took longer than.
    pub(crate) fn exceeded_by(&self, share: f32) -> f32 {
        let mut left = self.sum * share;
        for (step, count) in self.counts.iter().enumerate().rev() {
            if *count > 0.0 && *count >= left {
                let (from, to) = (least_us(step) as f32, least_us(step + 1) as f32);
                return to - (to - from) * (left / count);
            }
            left -= count;
        }
        0.0
    }
}

fn step(took: Duration) -> usize {
    let us = usize::try_from(took.as_micros()).unwrap_or(usize::MAX);
    if us < STEPS {
        return us;
    }
    let doublings = (us.ilog2() - STEPS.ilog2()) as usize;
    (doublings * STEPS + (us >> doublings)).min(COUNTS - 1)
}

/// The lower bound of a bucket.
fn least_us(step: usize) -> u64 {
    match step.checked_sub(STEPS) {
        None => step as u64,
        Some(above) => ((STEPS + above % STEPS) as u64) << (above / STEPS),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quickcheck::quickcheck;

    quickcheck! {
        fn a_time_lies_within_its_step(us: u32) -> bool {
            let (us, step) = (u64::from(us), step(Duration::from_micros(u64::from(us))));
            least_us(step) <= us && us < least_us(step + 1)
        }
    }

    #[test]
    fn one_in_a_hundred_takes_longer_than_the_last_percentile() {
        let mut histogram = LatencyHistogram::default();
        (1..=10_000).for_each(|us| histogram.note(Duration::from_micros(us)));
        for (share, expected) in [(0.01, 9900.0), (0.5, 5000.0), (1.0, 1.0)] {
            let found = histogram.exceeded_by(share);
            assert!((found - expected).abs() <= expected / STEPS as f32, "{share}: {found} is more than a step away");
        }
        histogram.fade(0.5);
        assert!((histogram.count() - 5000.0).abs() < 1.0);
        assert!((histogram.exceeded_by(0.01) - 9900.0).abs() < 9900.0 / STEPS as f32, "what fades keeps its shape");
    }

    #[test]
    fn the_longest_times_share_the_last_step() {
        assert_eq!(step(Duration::MAX), COUNTS - 1);
        assert_eq!(LatencyHistogram::default().exceeded_by(0.01), 0.0, "nothing was noted");
    }
}
