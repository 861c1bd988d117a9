//! Judges the recent requests of one partition: how many, whether they last, and which position halves them. Pure.
//!
//! Always holds: a position counts only if it has divided every window. Ascending keys have no such position, nor has one hot key.

use control::partitions::{LoadLimits, PartitionLoad};
use metadata::Position;
use protocol::GroupId;
use std::cell::LazyCell;
use std::collections::VecDeque;
use std::time::Duration;

/// Of one window. Three windows then give the median within 2 % or so.
const SAMPLES_MAX: u64 = 256;

/// A partition's load, and the position that halves it if it is divisible.
pub(super) type MeasuredLoad = (PartitionLoad, Option<Position>);

/// The requests since a window began.
#[derive(Default)]
pub(super) struct LoadWindow {
    weight: u64,
    /// An even sample of the weight. `None` stands for a request without a key.
    samples: Vec<Option<Position>>,
}

/// The last windows, the oldest first. Each has its load a minute, and its samples unless it was quiet.
#[derive(Default)]
pub(super) struct LoadHistory(VecDeque<(u64, Vec<Position>)>);

impl LoadWindow {
    /// `position` is called only for the few requests that enter the sample.
    pub(super) fn count(&mut self, weight: u64, position: impl FnOnce() -> Option<Position>) {
        let position = LazyCell::new(position);
        for _ in 0..weight {
            self.weight += 1;
            if self.weight <= SAMPLES_MAX {
                self.samples.push((*position).clone());
            } else if let Some(sample) = usize::try_from(scrambled(self.weight) % self.weight).ok().and_then(|at| self.samples.get_mut(at))
            {
                sample.clone_from(&position);
            }
        }
    }
}

impl LoadHistory {
    pub(super) fn push(&mut self, window: LoadWindow, lasted: Duration, limits: &LoadLimits) {
        let (sampled, keyed) = (window.samples.len() as u64, Vec::from_iter(window.samples.into_iter().flatten()));
        let lasted_ms = u64::try_from(lasted.as_millis()).unwrap_or(u64::MAX);
        let per_minute = window.weight * keyed.len() as u64 / sampled.max(1) * 60_000 / lasted_ms.max(1);
        self.0.push_back((per_minute, if per_minute >= limits.busy_per_minute / 2 { keyed } else { Vec::new() }));
        if self.0.len() > limits.windows as usize {
            self.0.pop_front();
        }
    }

    /// `None` if there is too little load to report.
    pub(super) fn judge(&self, partition: GroupId, limits: &LoadLimits) -> Option<MeasuredLoad> {
        let rates = || self.0.iter().map(|(per_minute, _)| *per_minute);
        let mean = rates().sum::<u64>().checked_div(self.0.len() as u64).filter(|mean| *mean >= limits.noticed_per_minute())?;
        let mut load = PartitionLoad::new(partition, mean);
        load.is_steady = self.0.len() == limits.windows as usize && rates().all(|rate| rate >= mean / 2);
        let border = self.border().filter(|_| load.is_steady);
        load.is_divisible = border.is_some();
        Some((load, border))
    }

    /// The position that comes closest to halving the older windows, if each side has at least a quarter in each window. The newest has no
    /// say in the choice, so it shows whether the position also divides later requests.
    fn border(&self) -> Option<Position> {
        let mut all: Vec<&Position> = self.0.iter().rev().skip(1).flat_map(|(_, samples)| samples).collect();
        all.sort_unstable();
        let ends = (1..all.len()).filter(|lower| all[lower - 1] != all[*lower]);
        let border = all[ends.min_by_key(|lower| lower.abs_diff(all.len() / 2))? - 1];
        let divides = |samples: &[Position]| {
            let lower = samples.iter().filter(|sample| *sample <= border).count();
            4 * lower.min(samples.len() - lower) >= samples.len().max(1)
        };
        self.0.iter().all(|(_, samples)| divides(samples)).then(|| border.clone())
    }
}

/// Stands in for a random number, so that a meter costs no entropy. Every n-th request would fall in step with clients that take turns.
fn scrambled(number: u64) -> u64 {
    (0..3).fold(number, |mixed, _| (mixed ^ (mixed >> 29)).wrapping_mul(0x9e37_79b9_7f4a_7c15)) >> 16
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use protocol::BucketId;

    /// Of windows with so many writes. `key` gets their running number.
    fn judged(writes: &[u64], key: impl Fn(u64) -> Option<u64>) -> Option<(u64, bool, Option<u64>)> {
        let (mut history, mut numbers, limits) = (LoadHistory::default(), 0.., LoadLimits::present());
        for count in writes {
            let mut window = LoadWindow::default();
            for (_, number) in (0..*count).zip(&mut numbers) {
                window.count(LoadLimits::WRITE_WEIGHT, || Some(Position::new(BucketId(1), format!("{:09}", key(number)?))));
            }
            history.push(window, limits.window, &limits);
        }
        let (load, border) = history.judge(GroupId(1), &limits)?;
        Some((load.per_minute, load.is_steady, border.map(|at| at.key.parse().unwrap())))
    }

    #[test]
    fn only_a_lasting_load_that_one_position_halves_is_divisible() {
        let (steady, spread) = ([10_000; 5], |number| Some(number * 617 % 1001));
        assert!(matches!(judged(&steady, spread), Some((80_000, true, Some(440..=560)))));
        assert_eq!(judged(&steady, |number| Some(number % 2)), Some((80_000, true, Some(0))), "two hot keys");
        assert_eq!(judged(&steady, Some), Some((80_000, true, None)), "ascending keys");
        for streams in 2..6 {
            let border = judged(&steady, |number| Some(number % streams * 1_000_000 + number)).unwrap().2;
            assert!(border.is_none_or(|border| border >= 1_000_000), "all later keys of {streams} ascending streams lie above it");
        }
        let hot = |number: u64| if number.is_multiple_of(5) { spread(number) } else { Some(500) };
        assert_eq!(judged(&steady, hot), Some((80_000, true, None)), "one hot key");
        assert_eq!(judged(&steady[..3], spread), Some((80_000, false, None)), "too short");
        assert_eq!(judged(&[10_000, 10_000, 90_000, 10_000], spread), Some((240_000, false, None)), "a burst");
        assert_eq!([judged(&steady, |_| None), judged(&[100; 4], spread)], [None, None], "upkeep, and a light load");
    }
}
