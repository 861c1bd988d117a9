//! Which partitions split now, and onto which drives. Pure.
//!
//! Always holds: no drive receives two children at a time, or one for which it lacks twice the size. A child is spread no worse than its
//! parent, or than the whole map allows. Load makes at most one small partition for each drive, and leaves half of the table to growth.

use super::load_balance::LoadMap;
use consensus::ReplicaPlace;
use control::partitions::{PartitionReport, SplitCause, SplitLimits, SplitObstacle, SplitWait};
use control::policy::replicas::{idlest_replacement, locations};
use control::rows::Group;
use protocol::{ClusterMap, DriveId, DriveState, GroupId, ReplicaId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The pause after abandoned splits doubles up to this.
const PAUSE_MAX: Duration = Duration::from_hours(1);
/// After so many in a row, it is a day: each leaves a row in the table for good.
const HOURLY_TRIES_MAX: u32 = 24;
/// Most partitions for which one plan looks for drives. Each look costs a pass over all voters and drives.
const PLACED_MAX: usize = 8;

/// A partition without an open split.
pub(crate) struct SplitCandidate<'a> {
    pub row: &'a Group,
    pub report: Option<&'a PartitionReport>,
    pub is_requested: bool,
    /// Its leader has found the median already, so it goes first.
    pub is_ready: bool,
    /// All its voters run and stay.
    pub is_healthy: bool,
    /// What is left of its [`pause_after`] abandoned splits.
    pub pause: Duration,
}

/// The cluster, as far as splits depend on it.
pub(crate) struct SplitPlanner<'a> {
    pub limits: SplitLimits,
    /// What stops all splits.
    pub stop: Option<SplitWait>,
    /// The partitions, with the children of open splits.
    pub count: usize,
    /// The drives that take replicas are In.
    pub map: &'a ClusterMap,
    /// The free bytes of those that take one now.
    pub free_bytes: BTreeMap<DriveId, u64>,
    /// The targets of open splits.
    pub busy: BTreeSet<DriveId>,
    /// The voters of all groups, future ones included.
    pub all: Vec<ReplicaPlace>,
    pub loads: LoadMap,
}

/// Why a partition should split, and the drives of its child's voters, or what it waits for.
pub(crate) type SplitVerdict = (SplitCause, Result<Vec<DriveId>, SplitWait>);

/// How long a partition rests after so many of its splits in a row were abandoned.
pub(crate) fn pause_after(abandoned: u32, limits: &SplitLimits) -> Duration {
    match abandoned {
        0 => Duration::ZERO,
        1..=HOURLY_TRIES_MAX => (limits.pause_min * (1 << (abandoned - 1))).min(PAUSE_MAX),
        _ => PAUSE_MAX * 24,
    }
}

impl SplitPlanner<'_> {
    /// The verdicts on those `candidates` that should split. All that wait for nothing can split together. Requests go first, then
    /// partitions that are too large, then busy ones.
    pub(crate) fn plan(mut self, mut candidates: Vec<SplitCandidate<'_>>) -> BTreeMap<GroupId, SplitVerdict> {
        let exceeds = |one: &SplitCandidate<'_>, bytes| one.report.is_some_and(|report| report.used_bytes > Some(bytes));
        candidates.sort_by_cached_key(|one| {
            let (is_large, bytes) = (exceeds(one, self.limits.large_bytes), one.report.map(PartitionReport::bytes));
            Reverse((one.is_ready, one.is_requested, is_large, self.loads.of(one.row.group), bytes))
        });
        // Partitions never merge, and a load that wanders would leave ever more small ones behind.
        let sizable = candidates.iter().filter(|one| exceeds(one, self.limits.spread_bytes)).count();
        let for_load_max = (sizable + self.free_bytes.len()).min(self.limits.count_max / 2);
        let nodes = self.map.nodes.iter().filter(|node| node.drives.iter().any(|drive| drive.state == DriveState::In)).count();
        let (mut verdicts, mut looks, mut last_wait) = (BTreeMap::new(), 0, SplitWait::DrivesBusy);
        for candidate in candidates {
            let Some(cause) = self.cause(&candidate, nodes, for_load_max) else { continue };
            let drives = self.needed_bytes(&candidate).and_then(|bytes| {
                looks += 1;
                if looks > PLACED_MAX {
                    return Err(last_wait.clone());
                }
                self.reserve(candidate.row, bytes).inspect_err(|wait| last_wait = wait.clone())
            });
            verdicts.insert(candidate.row.group, (cause, drives));
        }
        verdicts
    }

    fn cause(&self, candidate: &SplitCandidate<'_>, nodes: usize, for_load_max: usize) -> Option<SplitCause> {
        match candidate.report.and_then(|report| report.used_bytes) {
            _ if candidate.is_requested => Some(SplitCause::Requested),
            Some(bytes) if bytes > self.limits.large_bytes => Some(SplitCause::Size),
            _ if self.count < for_load_max && self.loads.calls_for_split(candidate.row, self.free_bytes.keys().copied()) => {
                Some(SplitCause::Load)
            }
            Some(bytes) if bytes > self.limits.spread_bytes && self.count < nodes => Some(SplitCause::Spread),
            _ => None,
        }
    }

    /// The free space that each target needs, unless the partition waits wherever its child would go.
    fn needed_bytes(&self, candidate: &SplitCandidate<'_>) -> Result<u64, SplitWait> {
        if let Some(stop) = &self.stop {
            return Err(stop.clone());
        }
        if self.count >= self.limits.count_max {
            return Err(SplitWait::Limit { partitions: u32::try_from(self.count).unwrap_or(u32::MAX) });
        }
        if !candidate.is_healthy {
            return Err(SplitWait::Repair);
        }
        let report = candidate.report.ok_or(SplitWait::Leader)?;
        if let Some(obstacle) = &report.obstacle {
            return Err(SplitWait::Local(obstacle.clone()));
        }
        if !candidate.pause.is_zero() {
            return Err(SplitWait::BackOff { seconds: candidate.pause.as_secs() + 1 });
        }
        // The report is older than the end of that split.
        if report.is_splitting && !candidate.is_ready {
            return Err(SplitWait::Local(SplitObstacle::Unpruned));
        }
        let (bytes, wanted) = (report.bytes().saturating_mul(2), usize::from(candidate.row.wanted));
        let lacks_room = self.free_bytes.len() >= wanted && self.free_bytes.values().filter(|free| **free >= bytes).count() < wanted;
        if lacks_room { Err(SplitWait::Room { bytes }) } else { Ok(bytes) }
    }

    /// Choose the drives of a child of `parent`, and keep them from the next.
    fn reserve(&mut self, parent: &Group, bytes: u64) -> Result<Vec<DriveId>, SplitWait> {
        let best = self.choose(parent, |_| true).ok_or(SplitWait::Repair)?;
        let (ideal, inherited) = (self.crowding(&best), self.crowding(&parent.voters));
        let keeps_spread = |voters: &Vec<ReplicaPlace>| {
            let crowding = self.crowding(voters);
            (0..crowding.len()).all(|level| crowding[level] <= ideal[level].max(inherited[level]))
        };
        let among = |takes: &dyn Fn(&DriveId) -> bool| self.choose(parent, takes).filter(keeps_spread);
        let has_room = |drive: &DriveId| self.free_bytes.get(drive).is_some_and(|free| *free >= bytes);
        let Some(voters) = among(&|drive| has_room(drive) && !self.busy.contains(drive)) else {
            return Err(match among(&has_room) {
                Some(_) => SplitWait::DrivesBusy,
                None if among(&|drive| self.free_bytes.contains_key(drive)).is_some() => SplitWait::Room { bytes },
                None => SplitWait::Repair,
            });
        };
        let drives: Vec<DriveId> = voters.iter().map(|voter| voter.drive).collect();
        self.count += 1;
        self.loads.shift(self.loads.of(parent.group) / 2, parent.voters.iter().map(|voter| voter.drive), drives.iter().copied());
        self.busy.extend(&drives);
        self.all.extend(voters);
        Ok(drives)
    }

    /// The least loaded drives that keep the voters apart. The first voter, which leads first, gets the best.
    fn choose(&self, parent: &Group, takes: impl Fn(&DriveId) -> bool) -> Option<Vec<ReplicaPlace>> {
        let barred = locations(self.map).map(|(at, _)| at.drive).filter(|drive| !takes(drive)).collect();
        let relief = |drive| if parent.voters.iter().any(|voter| voter.drive == drive) { self.loads.of(parent.group) / 2 } else { 0 };
        let requests = |drive| self.loads.on(drive).saturating_sub(relief(drive));
        let mut voters = Vec::new();
        for replica in 1..=parent.wanted {
            let (node, drive) = idlest_replacement(self.map, &voters, None, &self.all, &barred, requests)?;
            voters.push(ReplicaPlace { replica: ReplicaId(replica.into()), node, drive });
        }
        Some(voters)
    }

    /// The most `voters` in one zone, in one rack, and on one node.
    fn crowding(&self, voters: &[ReplicaPlace]) -> [usize; 3] {
        let nodes: Vec<_> = voters.iter().filter_map(|voter| self.map.node(voter.node)).collect();
        let most = |share: &dyn Fn(&protocol::Node, &protocol::Node) -> bool| {
            nodes.iter().map(|one| nodes.iter().filter(|other| share(one, other)).count()).max().unwrap_or(0)
        };
        [
            most(&|one, other| one.zone == other.zone),
            most(&|one, other| one.zone == other.zone && one.rack == other.rack),
            most(&|one, other| one.id == other.id),
        ]
    }
}

#[cfg(test)]
mod tests;
