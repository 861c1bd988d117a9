//! What the store owes while hardware is away, and which drives the operator has to look after.

use super::Judge;
use crate::plan::DriveAddress;
use consensus::ReplicaPlace;
use control::Membership;
use control::policy::durability::Domain;
use control::policy::stand_in::StandIns;
use node_server::inspect;
use protocol::{DriveId, Scheme, Volume, VolumeState};
use std::collections::BTreeSet;

/// The requests that must succeed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum OwedRequests {
    Nothing,
    Reads,
    ReadsAndWrites,
}

impl Judge {
    /// What is owed without the drives in `places`. They must lie in one domain of the kind that the class promises to survive, and shards
    /// and voters must have spread so far. `stand_ins` are those that the manual promises for their faults.
    pub fn owed_without(&self, places: &BTreeSet<DriveAddress>, stand_ins: Option<StandIns>) -> OwedRequests {
        let away = Vec::from_iter(self.all_drives_at(places));
        let (state, drives) = (self.advanced(), self.drives());
        let (logs, map) = (&state.logs, inspect::live_map(state.logs.root().rows()));
        let Some(first) = away.first() else { return OwedRequests::ReadsAndWrites };
        let [zone, rack, node] = drives.neighbours(*first, &away).map(|near| near == away.len());
        let domains = [
            (Domain::Drive, away.iter().all(|id| drives.label(*id) == drives.label(*first))),
            (Domain::Node, node),
            (Domain::Rack, rack),
            (Domain::Zone, zone),
        ];
        let promised = map.as_ref().and_then(|map| map.head.class.survives).unwrap_or(Domain::Drive);
        let has_majority = |voters: &[ReplicaPlace]| {
            voters.is_empty() || 2 * voters.iter().filter(|voter| away.contains(&voter.drive)).count() < voters.len()
        };
        let is_readable = |volume: &Volume| {
            volume.state == VolumeState::Building
                || volume.slots.iter().filter(|slot| away.contains(&slot.drive)).count() <= volume.scheme.parity()
        };
        let is_within = domains.into_iter().any(|(domain, holds_all)| holds_all && domain <= promised)
            && logs
                .groups()
                .map(|group| logs.members(group))
                .all(|members| has_majority(&members.voters) && has_majority(&members.outgoing))
            && inspect::volumes(logs.root().rows()).iter().all(is_readable);
        // A stand-in scheme is never a single copy.
        let class = map.map_or(self.cluster.bootstrap.scheme, |map| map.head.class.scheme);
        let needed = match stand_ins {
            Some(StandIns::Any) => 2,
            // Up to three copies stand in for a code. More parity needs two data shards.
            Some(StandIns::FullParity) if matches!(class, Scheme::ReedSolomon { .. }) => {
                class.parity() + if class.parity() <= 2 { 1 } else { 2 }
            }
            _ => class.total(),
        };
        match is_within {
            false => OwedRequests::Nothing,
            true if drives.promising().filter(|(id, _)| !away.contains(id)).count() < needed => OwedRequests::Reads,
            true => OwedRequests::ReadsAndWrites,
        }
    }

    /// The last drive that the root group has taken in at `place`, even if it was removed since.
    pub fn last_drive_at(&self, place: DriveAddress) -> Option<DriveId> {
        let replaced = inspect::new_drives(self.advanced().logs.root().rows());
        let drives = self.drives();
        let last = drives.at(place).filter(|id| replaced.iter().all(|(former, _)| former != id));
        last.max_by_key(|id| drives.iter().any(|(kept, _)| kept == *id))
    }

    /// The drive that belongs at `place` now, and whether it was declared lost.
    pub fn member_at(&self, place: DriveAddress) -> Option<(DriveId, bool)> {
        let id = self.last_drive_at(place)?;
        let map = inspect::live_map(self.advanced().logs.root().rows())?;
        map.drives.get(&id).filter(|row| row.state != Membership::Removed).map(|row| (id, row.lost))
    }

    /// Why no further drive may die yet: each volume and group that is still to be rebuilt.
    pub fn left_to_rebuild(&self) -> Vec<String> {
        let lost = inspect::lost_drives(self.advanced().logs.root().rows());
        let volumes =
            self.placed_volumes().into_iter().filter(|one| !one.is_vacated && one.drives.iter().any(|drive| lost.contains(drive)));
        let voters: Vec<_> = lost.iter().filter(|drive| self.has_voter_on(**drive)).collect();
        let state = self.advanced();
        let groups = state.logs.groups().map(|group| (group, state.logs.members(group)));
        let short = groups.filter(|(_, members)| members.voters.len() < 3 || members.is_joint());
        (volumes.map(|volume| format!("{} on {:?} needs one of the lost drives {lost:?}", volume.name, volume.drives)))
            .chain(voters.into_iter().map(|drive| format!("the lost drive {drive} has a voter")))
            .chain(short.map(|(group, members)| format!("group {group} has {members:?}")))
            .collect()
    }
}
