//! [`Year`]: the downtime that measured incidents add up to at assumed [`FailureRates`].
//!
//! Downtime is failed requests divided by the request rate. Each incident costs what it did in the simulation, and its settled share of
//! failures for as long as it really lasts. Incidents that overlap are not simulated. Instead, all requests count as failed while two zones
//! lack any hardware, with zones failing independently. That is exact for three machines, and ever more pessimistic for larger clusters.

use super::incident::Incident;
use crate::plan::Shape;
use clap::Args;

const HOUR_SECONDS: f64 = 3600.0;
const YEAR_SECONDS: f64 = 8766.0 * HOUR_SECONDS;

#[derive(Args, Clone, Copy)]
pub(super) struct FailureRates {
    /// Rolling restarts in a year
    #[arg(long, value_name = "N", default_value_t = 12.0, value_parser = parse_amount)]
    restarts: f64,
    /// Failures of each drive in a year
    #[arg(long, value_name = "N", default_value_t = 0.02, value_parser = parse_amount)]
    drive_failures: f64,
    /// Hours until a failed drive is rebuilt
    #[arg(long, value_name = "HOURS", default_value_t = 72.0, value_parser = parse_amount)]
    drive_hours: f64,
    /// Failures of each node in a year
    #[arg(long, value_name = "N", default_value_t = 2.0, value_parser = parse_amount)]
    node_failures: f64,
    /// Failures of each zone in a year
    #[arg(long, value_name = "N", default_value_t = 1.0, value_parser = parse_amount)]
    zone_failures: f64,
    /// Hours until a failed node or zone is back
    #[arg(long, value_name = "HOURS", default_value_t = 4.0, value_parser = parse_amount)]
    outage_hours: f64,
}

/// What was measured of one kind of incident.
pub(super) struct IncidentCost {
    pub incident: Incident,
    /// The mean downtime of one.
    pub seconds: f64,
    /// The share of requests that failed once the cluster had settled.
    pub settled_share: f64,
}

/// Expected downtime.
pub(super) struct Year {
    single_seconds: f64,
    overlap_seconds: f64,
}

impl FailureRates {
    /// For a cluster of three zones, from the cost of each kind of incident.
    pub(super) fn year(&self, shape: &Shape, costs: &[IncidentCost]) -> Year {
        let (mut single_seconds, mut away_seconds) = (0.0, 0.0);
        for cost in costs {
            let (count, hours) = match cost.incident {
                // `ok-to-stop` keeps it apart from other incidents.
                Incident::RollingRestart => (self.restarts, 0.0),
                Incident::DeadDrive => (self.drive_failures * shape.drives().len() as f64, self.drive_hours),
                Incident::DeadNode => (self.node_failures * shape.nodes() as f64, self.outage_hours),
                Incident::LostZone => (self.zone_failures * shape.zones as f64, self.outage_hours),
            };
            single_seconds += count * (cost.seconds + cost.settled_share * hours * HOUR_SECONDS);
            away_seconds += count * hours * HOUR_SECONDS;
        }
        let impaired = (away_seconds / 3.0 / YEAR_SECONDS).min(1.0);
        Year { single_seconds, overlap_seconds: (3.0 * impaired.powi(2) - 2.0 * impaired.powi(3)) * YEAR_SECONDS }
    }
}

impl std::fmt::Display for Year {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Year { single_seconds, overlap_seconds } = self;
        let percent = 100.0 * (1.0 - (single_seconds + overlap_seconds) / YEAR_SECONDS).max(0.0);
        write!(formatter, "{percent:.4} %; {single_seconds:.0} s down in single incidents, {overlap_seconds:.0} s in overlapping ones")
    }
}

fn parse_amount(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|amount| (0.0..=10_000.0).contains(amount)).ok_or("give a number from 0 to 10000")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_year_adds_up_transitions_settled_failures_and_overlaps() {
        let shape = Shape { zones: 3, nodes_per_zone: 1, drives_per_node: 1, scheme: protocol::Scheme::Replicas { n: 3 } };
        // Each node is away for a hundredth of the year, so two or three are for 0.0298 % of it.
        let rates = FailureRates {
            restarts: 0.0,
            drive_failures: 0.0,
            drive_hours: 0.0,
            node_failures: 1.0,
            zone_failures: 0.0,
            outage_hours: 87.66,
        };
        let year = rates.year(&shape, &[IncidentCost { incident: Incident::DeadNode, seconds: 10.0, settled_share: 0.001 }]);
        assert_eq!(year.to_string(), "99.9671 %; 977 s down in single incidents, 9404 s in overlapping ones");
    }
}
