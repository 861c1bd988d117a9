//! What a soak measures, and whether it levels off.

use crate::cluster::Cluster;
use jepsen_like::violation::Violation;
use std::fmt;
use std::time::Duration;

/// A figure may rise by `percent` and by `slack` more, from the middle third of a soak to the last.
struct Gauge {
    name: &'static str,
    percent: u64,
    slack: u64,
}

/// What grows steadily from nothing rises by 67 %. Latency also depends on what else the machine does.
const GAUGES: [Gauge; 4] = [
    Gauge { name: "MiB of memory", percent: 10, slack: 8 },
    Gauge { name: "open files", percent: 10, slack: 8 },
    Gauge { name: "MiB on drives", percent: 15, slack: 16 },
    Gauge { name: "ms at p99", percent: 50, slack: 100 },
];

pub(super) struct Sample {
    requests: usize,
    /// For each of [`GAUGES`]: its value on each node, or the one value of the cluster.
    values: [Vec<u64>; GAUGES.len()],
}

impl Sample {
    /// `latencies` are those since the last sample. `None` if a node does not run.
    pub(super) fn take(cluster: &Cluster, mut latencies: Vec<Duration>) -> Option<Sample> {
        let (mut memory, mut files) = (Vec::new(), Vec::new());
        for node in cluster.nodes() {
            let process = format!("/proc/{}", cluster.process_id(node)?);
            let status = std::fs::read_to_string(format!("{process}/status")).ok()?;
            let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?.split_whitespace().next()?;
            memory.push(kib.parse::<u64>().ok()? >> 10);
            files.push(std::fs::read_dir(format!("{process}/fd")).ok()?.count() as u64);
        }
        let space = cluster.nodes().map(|node| cluster.drives_of(node).map(|drive| drive.used_bytes()).sum::<u64>() >> 20).collect();
        latencies.sort_unstable();
        let p99 = latencies.get(latencies.len() * 99 / 100).unwrap_or(&super::SAMPLE_EVERY).as_millis() as u64;
        Some(Sample { requests: latencies.len(), values: [memory, files, space, vec![p99]] })
    }
}

impl fmt::Display for Sample {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} requests", self.requests)?;
        GAUGES.iter().zip(&self.values).try_for_each(|(gauge, values)| write!(formatter, "; {values:?} {}", gauge.name))
    }
}

/// Compares the medians of the last two thirds. The first third is for warming up. It needs three samples.
pub(super) fn judge(samples: &[Sample]) -> Vec<Violation> {
    let (middle, last) = samples[samples.len() / 3..].split_at(samples.len() / 3);
    let mut found = Vec::new();
    for (number, Gauge { name, percent, slack }) in GAUGES.iter().enumerate() {
        let medians = |third: &[Sample]| {
            let median = |place: usize| {
                let mut values: Vec<u64> = third.iter().map(|sample| sample.values[number][place]).collect();
                *values.select_nth_unstable(third.len() / 2).1
            };
            (0..third[0].values[number].len()).map(median).collect::<Vec<u64>>()
        };
        let (before, after) = (medians(middle), medians(last));
        if before.iter().zip(&after).any(|(before, after)| *after > before + before * percent / 100 + slack) {
            found.push(Violation::new("levels-off", format!("{before:?} {name} in the middle third, and {after:?} in the last")));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_growth_on_one_node_fails_and_warming_up_a_sawtooth_and_a_spike_pass() {
        let failed = |value: fn(u64) -> u64| {
            let sample = |time| Sample { requests: 1, values: std::array::from_fn(|_| vec![5000, value(time)]) };
            judge(&(0..120).map(sample).collect::<Vec<_>>()).len()
        };
        assert_eq!(failed(|time| 20 * time), GAUGES.len());
        assert_eq!(failed(|time| 20 * time.min(50)), 0);
        assert_eq!(failed(|time| 100 * (time % 10)), 0);
        assert_eq!(failed(|time| if time > 115 { 9000 } else { 100 }), 0);
    }
}
