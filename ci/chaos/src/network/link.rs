//! The nature of one direction: delay, jitter, loss and bandwidth. Faults draw them from the same ranges as in simulation.

use rand::RngExt;
use std::ops::Range;
use std::time::Duration;

/// How one direction treats packets. Those of one connection keep their order. The default does them no harm.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Link {
    /// The delay of a burst of packets is drawn from this. An empty range stands for its start.
    pub latency: Range<Duration>,
    /// With this probability, a burst takes so much longer.
    pub tail: Option<(f64, Range<Duration>)>,
    /// Bandwidth for all connections together, headers included. Above 0.
    pub bytes_per_second: Option<u64>,
    /// The probability that a packet is lost, from 0 to 1.
    pub loss: f64,
}

impl Link {
    /// Draws the link of the fault `bad-network`.
    pub fn bad_network(random: &mut impl RngExt) -> Link {
        let base = Duration::from_micros(random.random_range(500..20_000));
        let tail = Some((random.random_range(0.001..0.05), base * 10..base * 100));
        Link { latency: base..base * 4, tail, bytes_per_second: None, loss: random.random_range(0.005..0.15) }
    }

    /// Draws the link of the fault `slow-link`.
    pub fn slow_link(random: &mut impl RngExt) -> Link {
        let base = Duration::from_millis(random.random_range(5..150));
        Link { latency: base..base * 2, bytes_per_second: Some(random.random_range(64 << 10..2 << 20)), ..Link::default() }
    }

    /// The error is the rule that it breaks.
    pub(super) fn check(&self) -> Result<(), &'static str> {
        let tail = self.tail.as_ref().map_or(0.0, |(probability, _)| *probability);
        if ![self.loss, tail].iter().all(|probability| (0.0..=1.0).contains(probability)) {
            return Err("a link's probabilities must lie between 0 and 1");
        }
        if self.bytes_per_second == Some(0) {
            return Err("a link's bandwidth must be above 0");
        }
        Ok(())
    }

    /// Draws the delay of one burst.
    pub(super) fn delay(&self, random: &mut impl RngExt) -> Duration {
        let tail = self.tail.as_ref().filter(|(probability, _)| random.random_bool(*probability)).map(|(_, tail)| tail);
        let ranges = [&self.latency].into_iter().chain(tail);
        ranges.map(|range| if range.is_empty() { range.start } else { random.random_range(range.clone()) }).sum()
    }
}
