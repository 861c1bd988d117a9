//! [`Phase`]: a part of a simulated run that may be skipped. A scenario lists them under `skip`; `shrink` adds those that a failure does not need.

use serde::{Deserialize, Serialize};

/// Faults, clients, the read-back and the final checks are not phases: every run has them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Lifecycles, protected buckets, changes of identities, and chores.
    Companions,
    /// The workload of locks, encryption, events and access logs.
    Guarded,
    /// The callers that work below S3.
    Callers,
    /// The wait until what was lost is rebuilt or reported. It runs anyway if a later phase does, as those rely on it.
    Repair,
    /// The waits for files to go and members to be recorded.
    Tidiness,
    /// Requests to the healed cluster, and the last power cut.
    Calm,
    /// Upkeep, and the wait for the space of deleted objects.
    Space,
}

impl Phase {
    /// In the order in which they begin. The last four follow the faults, so skipping them changes no race under faults.
    pub const ALL: [Phase; 7] =
        [Phase::Companions, Phase::Guarded, Phase::Callers, Phase::Repair, Phase::Tidiness, Phase::Calm, Phase::Space];
}
