//! How much work each busy tenant may have in the cluster at once. No constant fits both one drive and a thousand, so it is measured.
//!
//! A *probe* holds the limit at its minimum, and learns how long each kind of work takes without a queue. Each following *round* compares
//! its times with those, and scales the limit towards the tolerated slowdown. Probes take about a twentieth of the time.
//!
//! A probe that meets a burst learns times that are too long, and would let the queue back in. So the first probes follow each other
//! quickly, a learned time rises only slowly, and a round that beats it clearly starts a new probe.

use runtime::time::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

/// One large blob, or four small requests.
pub(super) const UNITS_MIN: usize = 4;
const UNITS_MAX: usize = 1 << 16;
/// A round ends after this many samples, or after a quarter of them and [`ROUND_TIME`].
const SAMPLES: usize = 16;
const ROUND_TIME: Duration = Duration::from_millis(200);
/// The pause between two probes grows to this multiple of their duration.
const PROBE_REST: u32 = 20;
const PROBE_REST_MAX: Duration = Duration::from_secs(60);
/// The most that the limit rises in a round, and a learned time in a probe.
const GROWTH_MAX: f64 = 1.25;

/// Work of comparable duration: its name, and the magnitude of its bytes.
pub(super) type WorkKind = (&'static str, u32);

/// A finished piece of work.
pub(super) struct WorkSample {
    pub kind: WorkKind,
    pub begun: Instant,
    pub ended: Instant,
    /// It had to wait for the limit.
    pub was_limited: bool,
}

pub(super) struct ConcurrencyLimit {
    units: f64,
    /// Mean durations without a queue.
    unloaded: BTreeMap<WorkKind, Duration>,
    /// `None` during a probe.
    next_probe: Option<Instant>,
    probe_rest: u32,
    round_begun: Instant,
    samples: Vec<WorkSample>,
}

impl ConcurrencyLimit {
    /// Begins with a probe.
    pub(super) fn new(now: Instant) -> ConcurrencyLimit {
        ConcurrencyLimit {
            units: UNITS_MIN as f64,
            unloaded: BTreeMap::new(),
            next_probe: None,
            probe_rest: 1,
            round_begun: now,
            samples: Vec::new(),
        }
    }

    pub(super) fn units(&self) -> usize {
        if self.next_probe.is_some() { self.units as usize } else { UNITS_MIN }
    }

    /// Work may take `slowdown` times as long as in a probe.
    pub(super) fn learn(&mut self, sample: WorkSample, slowdown: f64) {
        // It ran under another limit.
        if sample.begun < self.round_begun {
            return;
        }
        let (now, lasted) = (sample.ended, sample.ended.saturating_duration_since(self.round_begun));
        self.samples.push(sample);
        // The quickest of a large batch end first, and would flatter it.
        let needed = if lasted < ROUND_TIME { SAMPLES } else { SAMPLES / 4 };
        if self.samples.len() < needed.max(self.units() / 2) {
            return;
        }
        self.next_probe = match self.next_probe {
            None => {
                self.end_probe();
                let rest = lasted * self.probe_rest;
                self.probe_rest = PROBE_REST.min(2 * self.probe_rest);
                Some(now + rest.min(PROBE_REST_MAX))
            }
            Some(next) => (self.end_round(slowdown) && now < next).then_some(next),
        };
        self.samples.clear();
        self.round_begun = now;
    }

    fn end_probe(&mut self) {
        self.samples.sort_by_key(|sample| sample.kind);
        for alike in self.samples.chunk_by(|left, right| left.kind == right.kind) {
            let mean = alike.iter().map(WorkSample::took).sum::<Duration>().div_f64(alike.len() as f64);
            self.unloaded.entry(alike[0].kind).and_modify(|known| *known = mean.min(known.mul_f64(GROWTH_MAX))).or_insert(mean);
        }
    }

    /// False if a probe is needed.
    fn end_round(&mut self, slowdown: f64) -> bool {
        let compared = self.samples.iter().filter_map(|sample| Some((*self.unloaded.get(&sample.kind)?, sample.took())));
        let Some((unloaded, took)) = compared.reduce(|sum, next| (sum.0 + next.0, sum.1 + next.1)) else { return false };
        tracing::trace!(units = self.units, ?unloaded, ?took, samples = self.samples.len(), "a round of busy accounts ended");
        if took.mul_f64(1.5) < unloaded {
            return false;
        }
        let growth_max = if self.samples.iter().any(|sample| sample.was_limited) { GROWTH_MAX } else { 1.0 };
        let factor = (slowdown * unloaded.div_duration_f64(took)).clamp(0.5, growth_max);
        self.units = (self.units * factor).clamp(UNITS_MIN as f64, UNITS_MAX as f64);
        true
    }
}

impl WorkSample {
    /// Never zero.
    fn took(&self) -> Duration {
        self.ended.saturating_duration_since(self.begun).max(Duration::from_micros(1))
    }
}
