//! Checks that running replicas catch up while other nodes stay away. After the faults a replica could get help from a node that is back.

use super::Judge;
use crate::plan::{DRIVE_BYTES, Plan};
use crate::violation::Violation;
use consensus::ReplicaStatus;
use jepsen_like::scenario::Fault;
use runtime::time;
use std::sync::Arc;
use std::time::Duration;

/// An election, 10 s of patience with a silent sender of a snapshot, and the next snapshot fit into this.
const WITHIN: Duration = Duration::from_secs(40);
const LOOK: Duration = Duration::from_secs(1);
/// Faults that leave the running nodes, their links and their drives alone.
const DEATHS: [Fault; 4] = [Fault::Kill, Fault::KillSilently, Fault::PowerCut, Fault::PowerCutMidWrite];

impl Judge {
    /// Call it as the faults of `plan` begin. It ends with them, and judges each long time in which no node died or started.
    pub async fn followers_keep_up(self: Arc<Judge>, plan: Plan) -> Vec<Violation> {
        let long = plan.faults.iter().filter(|planned| planned.lasts() > WITHIN);
        let Some(until) = long.map(|planned| time::now() + planned.until()).max() else { return Vec::new() };
        if plan.faults.iter().any(|planned| !DEATHS.contains(&planned.fault)) || plan.knobs.drive_bytes < DRIVE_BYTES {
            return Vec::new();
        }
        let lives = || -> Vec<_> {
            (0..plan.shape.nodes()).map(|node| (self.cluster.starts(node), self.cluster.machines[node].is_dead())).collect()
        };
        let (mut since, mut lived, mut then) = (time::now(), lives(), self.status());
        while time::now() < until {
            time::sleep(LOOK).await;
            let is_steady = lives() == lived;
            if is_steady && time::since(since) < WITHIN {
                continue;
            }
            let found = if is_steady { self.left_behind(&then) } else { Vec::new() };
            if !found.is_empty() {
                return found;
            }
            (since, lived, then) = (time::now(), lives(), self.status());
        }
        Vec::new()
    }

    /// Voters of groups with a leader that have not applied what others had applied `then`.
    fn left_behind(&self, then: &[ReplicaStatus]) -> Vec<Violation> {
        let (status, state) = (self.status(), self.advanced());
        let behind = |one: &ReplicaStatus| {
            let due = then.iter().filter(|other| other.group == one.group).map(|other| other.applied).max()?;
            let is_led = status.iter().any(|other| other.group == one.group && other.leader == Some(other.replica));
            let ReplicaStatus { replica, group, applied, .. } = one;
            let text = || format!("replica {replica} of group {group} has applied {applied}, and another had {due} {WITHIN:?} ago");
            let is_led = is_led && state.logs.shadows().contains_key(group);
            (is_led && *applied < due && state.logs.members(*group).is_voter(*replica)).then(|| Violation::new("follower-keeps-up", text()))
        };
        // A new voter may have been promoted a little behind, just now.
        let has_run = |one: &&ReplicaStatus| then.iter().any(|other| (other.group, other.replica) == (one.group, one.replica));
        status.iter().filter(has_run).filter_map(behind).collect()
    }
}
