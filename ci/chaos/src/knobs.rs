//! The settings of a run on processes: those that configuration files, drives and links can express.

use jepsen_like::plan::{Shape, WorldKnobs};
use jepsen_like::scenario::Scenario;
use protocol::limits::GATEWAY_BYTES_MAX;
use rand::RngExt;
use runtime::seeded::stream_for;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// What a run on processes is made of.
pub(crate) type Plan = jepsen_like::plan::Plan<Knobs>;

/// The slowest pace.
pub(crate) const PACE_MAX: u64 = 100;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Knobs {
    /// Metadata partitions.
    pub partitions: u32,
    /// Bytes of objects that a gateway holds at a time.
    pub gateway_bytes_max: u64,
    /// Capacity of a drive. Only what is written takes memory.
    pub drive_bytes: u64,
    /// Time after which the slots of a drive that is away are rebuilt.
    pub rebuild_after_minutes: u64,
    /// Shortest and longest delay of all links, if they have one.
    pub latency: Option<(Duration, Duration)>,
    /// Clients go through their steps so many times slower than planned, and stop at the planned time. From 1 to [`PACE_MAX`].
    pub pace: u64,
    /// Every kind of request is sent after the faults.
    pub calm: bool,
    /// The canary: once clients begin, syncs make nothing durable.
    pub syncs_lie: bool,
}

impl Default for Knobs {
    fn default() -> Knobs {
        Knobs {
            partitions: 4,
            gateway_bytes_max: GATEWAY_BYTES_MAX as u64,
            drive_bytes: 64 << 30,
            rebuild_after_minutes: 10,
            latency: None,
            pace: 4,
            calm: true,
            syncs_lie: false,
        }
    }
}

impl WorldKnobs for Knobs {
    fn of_seed(seed: u64, _: &Shape, scenario: &Scenario) -> Knobs {
        let (fixed, usual) = (&scenario.knobs, Knobs::default());
        Knobs {
            partitions: fixed.partitions.unwrap_or_else(|| stream_for(seed, "plan knob partitions", 0, 0).random_range(1..=4)),
            gateway_bytes_max: fixed.gateway_bytes_max.unwrap_or(usual.gateway_bytes_max),
            drive_bytes: fixed.drive_bytes.unwrap_or(usual.drive_bytes),
            rebuild_after_minutes: fixed.rebuild_after.map_or(usual.rebuild_after_minutes, minutes),
            latency: fixed.latency.clone().map(std::ops::RangeInclusive::into_inner),
            ..usual
        }
    }

    fn clients_percent(&self) -> usize {
        100
    }

    fn unsound(&self, _: &Shape) -> Option<&'static str> {
        (!(1..=PACE_MAX).contains(&self.pace)).then_some("its pace is not between 1 and 100")
    }
}

/// Rounded up to what a node's file can say.
pub(crate) fn minutes(time: Duration) -> u64 {
    time.as_secs().div_ceil(60).max(1)
}
