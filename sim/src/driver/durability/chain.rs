//! How often a volume is lost, by a Markov chain. Its states are the slots that a volume lacks, and how far the rebuild of one of them is:
//!
//! ```text
//!          n/L          (n-1)/L                  (n-m)/L
//!   whole ─────> lacks 1 ─────> lacks 2  ...  m ─────────> lost
//!         <─────         <─────
//!          1/R             1/R
//! ```
//!
//! Here a volume has n slots and may lack m, drives last L on average, and rebuilds take R. With m = 2 and R much shorter than L, a volume
//! lasts L³ / (n (n-1) (n-2) R²) on average. That textbook formula assumes exponential rebuild times, but real ones are nearly constant. So
//! a rebuild has s exponential stages here, fitted to the measured times (s = mean² / variance). With many stages a volume lasts twice as
//! long as the formula says, because the first rebuild is partly done when the second slot is lost.
//!
//! Assumptions: drives fail independently of each other, at one rate whatever their age; the slots of a volume are rebuilt one after another, as the product does it;
//! a rebuild that is under way goes on when another slot is lost; each volume waits as long for its turn as the measured ones did, which is part of R.

/// Times of rebuilds, in seconds.
#[derive(Clone, Copy, PartialEq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(super) struct Times {
    pub count: u64,
    sum: f64,
    squares: f64,
}

/// Stages beyond these change nothing.
const STAGES_MAX: usize = 12;

impl Times {
    pub(super) fn note(&mut self, seconds: f64) {
        self.add(&Times { count: 1, sum: seconds, squares: seconds * seconds });
    }

    pub(super) fn add(&mut self, other: &Times) {
        self.count += other.count;
        self.sum += other.sum;
        self.squares += other.squares;
    }

    pub(super) fn mean(&self) -> f64 {
        self.sum / self.count.max(1) as f64
    }

    pub(super) fn deviation(&self) -> f64 {
        (self.squares / self.count.max(1) as f64 - self.mean().powi(2)).max(0.0).sqrt()
    }

    /// Stages that make times as even as these.
    pub(super) fn stages(&self) -> usize {
        let stages = (self.mean() / self.deviation().max(f64::MIN_POSITIVE)).powi(2).round();
        stages.clamp(1.0, STAGES_MAX as f64) as usize
    }
}

/// What the chain goes by.
#[derive(Clone, Copy, Debug)]
pub(super) struct Chain {
    pub slots: usize,
    /// Slots that may be lacking.
    pub parity: usize,
    /// Seconds until a drive fails, on average.
    pub drive_lasts: f64,
    /// Seconds from the loss of a slot of a whole volume until one is rebuilt, and from then until the next one is.
    pub rebuilt: [f64; 2],
    pub stages: usize,
}

impl Chain {
    /// Seconds until a volume that is whole is lost, on average.
    pub(super) fn volume_lasts(&self) -> f64 {
        let Chain { slots, parity, drive_lasts, rebuilt, stages } = *self;
        // 0 is whole; then by lacking slots, whether one was rebuilt since it was whole, and stage.
        let state = |lacking: usize, then: usize, stage: usize| 1 + ((lacking - 1) * 2 + then) * stages + stage;
        let count = 1 + parity * 2 * stages;
        // The time from a state is that until it is left, and the times from those that follow, as likely as they are.
        let mut rows = vec![vec![0.0; count + 1]; count];
        let mut leads = |from: usize, to: Option<usize>, rate: f64| {
            rows[from][from] += rate;
            if let Some(to) = to {
                rows[from][to] -= rate;
            }
        };
        leads(0, Some(state(1, 0, 0)), slots as f64 / drive_lasts);
        for lacking in 1..=parity {
            for (then, takes) in rebuilt.into_iter().enumerate() {
                for stage in 0..stages {
                    let more = (lacking < parity).then(|| state(lacking + 1, then, stage));
                    leads(state(lacking, then, stage), more, (slots - lacking) as f64 / drive_lasts);
                    let next = match (stage + 1 < stages, lacking) {
                        (true, _) => state(lacking, then, stage + 1),
                        (false, 1) => 0,
                        (false, _) => state(lacking - 1, 1, 0),
                    };
                    leads(state(lacking, then, stage), Some(next), stages as f64 / takes);
                }
            }
        }
        rows.iter_mut().for_each(|row| row[count] = 1.0);
        solve(rows)[0]
    }
}

/// The unknowns of linear equations, each a row with its right side at the end. No row is exchanged: in each of these the diagonal outweighs the others.
fn solve(mut rows: Vec<Vec<f64>>) -> Vec<f64> {
    let count = rows.len();
    for at in 0..count {
        let pivot = rows[at].clone();
        for (_, row) in rows.iter_mut().enumerate().filter(|(index, _)| *index != at) {
            let factor = row[at] / pivot[at];
            row.iter_mut().zip(&pivot).for_each(|(value, pivot)| *value -= factor * pivot);
        }
    }
    rows.iter().enumerate().map(|(at, row)| row[count] / row[at]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHAIN: Chain = Chain { slots: 6, parity: 2, drive_lasts: 1e6, rebuilt: [10.0, 10.0], stages: 1 };

    #[test]
    fn two_copies_last_as_the_textbook_has_it() {
        let chain = Chain { slots: 2, parity: 1, drive_lasts: 100.0, rebuilt: [5.0, 5.0], stages: 1 };
        let (fails, mends) = (0.01, 0.2);
        let expected = (3.0 * fails + mends) / (2.0 * fails * fails);
        assert!((chain.volume_lasts() / expected - 1.0).abs() < 1e-9);
    }

    #[test]
    fn even_rebuilds_make_volumes_last_up_to_twice_as_long() {
        let textbook = 1e18 / (6.0 * 5.0 * 4.0 * 100.0);
        assert!((CHAIN.volume_lasts() / textbook - 1.0).abs() < 0.01);
        let even = Chain { stages: STAGES_MAX, ..CHAIN }.volume_lasts() / textbook;
        assert!((1.7..2.0).contains(&even), "{even}");
    }

    #[test]
    fn times_tell_their_stages() {
        let times = |all: &[f64]| {
            all.iter().fold(Times::default(), |mut times, time| {
                times.note(*time);
                times
            })
        };
        assert_eq!(times(&[5.0, 5.0]).stages(), STAGES_MAX);
        assert_eq!(times(&[0.0, 10.0]).stages(), 1);
        assert_eq!(times(&[2.0, 4.0, 6.0]).mean(), 4.0);
    }
}
