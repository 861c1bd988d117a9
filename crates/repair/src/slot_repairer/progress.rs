//! How far a node's fills are, and how fast they go.
//!
//! A large slot is written for minutes, and then read back for as long. So only a mean over several slots predicts a rebuild's end.

use protocol::VolumeId;
use runtime::time::Instant;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The mean covers an hour at most.
const SAMPLE_EVERY: Duration = Duration::from_secs(60);
const SAMPLES_MAX: usize = 60;
/// Work that follows a longer pause is measured anew.
const PAUSE_MAX: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(super) struct FillProgress {
    /// Bytes in the file of each work.
    pub written: BTreeMap<VolumeId, u64>,
    /// The node's count of filled bytes at these times.
    samples: VecDeque<(Instant, u64)>,
    last_busy: Option<Instant>,
}

impl FillProgress {
    /// The node has work on these volumes.
    pub(super) fn note_works(&mut self, volumes: &[VolumeId], filled_bytes: u64, now: Instant) {
        self.written.retain(|volume, _| volumes.contains(volume));
        if !volumes.is_empty() {
            self.last_busy = Some(now);
        }
        if self.last_busy.is_none_or(|busy| busy + PAUSE_MAX < now) {
            self.samples.clear();
        } else if self.samples.back().is_none_or(|(at, _)| *at + SAMPLE_EVERY <= now) {
            self.samples.push_back((now, filled_bytes));
            self.samples.drain(..self.samples.len().saturating_sub(SAMPLES_MAX));
        }
    }

    pub(super) fn bytes_per_s(&self, filled_bytes: u64, now: Instant) -> u64 {
        let Some((at, before)) = self.samples.front() else { return 0 };
        (filled_bytes.saturating_sub(*before) as f64 / now.saturating_duration_since(*at).as_secs_f64().max(1.0)) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_includes_reading_back_and_short_pauses_but_no_idle_time() {
        let (mut progress, start) = (FillProgress::default(), runtime::time::now());
        let steps =
            [(0, 0, 0), (100, 1, 0), (200, 1, 8000), (290, 1, 8000), (300, 0, 8000), (330, 0, 8000), (400, 1, 8000), (410, 1, 8050)];
        let rates = steps.map(|(second, works, bytes)| {
            let now = start + Duration::from_secs(second);
            progress.note_works(&[VolumeId(1)][..works], bytes, now);
            progress.bytes_per_s(bytes, now)
        });
        assert_eq!(rates, [0, 0, 80, 42, 40, 0, 0, 5]);
    }
}
