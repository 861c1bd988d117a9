//! How long drives may be away before their slots are rebuilt elsewhere.

use std::time::Duration;

/// By default, a large outage waits this many times as long as a single drive.
const OUTAGE_FACTOR: u32 = 6;

/// The delays before a rebuild. [`Liveness::out`](crate::soft_state::liveness::Liveness::out) decides which one applies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RebuildDelays {
    /// For a closed drive or a silent node.
    pub drive: Duration,
    /// For a whole zone, or another large outage. Not shorter than `drive`.
    pub zone: Duration,
}

impl From<Duration> for RebuildDelays {
    /// This delay for a drive, and the default that follows from it for a zone.
    fn from(drive: Duration) -> RebuildDelays {
        RebuildDelays { drive, zone: drive * OUTAGE_FACTOR }
    }
}
