//! Opens the replicas of a drive that was absent at the node's start, or that has closed since.
//!
//! To Raft they are replicas that were down for a while. But the drive may be an old copy, so they pass the checks of a start first.
//!
//! Always holds: nothing that the closed drive's replicas had in memory is used again. A drive that lacks what one of them had applied
//! is refused, because a group's only replica would serve old rows.

use super::set_back::find_short;
use super::{Host, old_copies};
use crate::error::Error;
use crate::log::Key;
use crate::opening::{FoundLog, OpenedDrive};
use crate::place::HostDrive;
use protocol::DriveId;
use std::collections::{BTreeMap, BTreeSet};

/// What this process knows of a replica whose drive has closed.
struct FormerReplica {
    applied: u64,
    to_be_replaced: bool,
}

impl Host {
    /// Runs the replicas on a drive that this host was opened without, or whose former disk is closed. The caller must first pass on its
    /// [fences](Host::raise_fences) and [children](Host::learn_children). The errors are those of [`Host::open`].
    #[runtime::boxed]
    pub async fn rejoin_drive(&self, given: HostDrive) -> Result<(), Error> {
        let drive = given.drive;
        let label = given.disk.label().to_owned();
        self.release_drive(drive);
        let mut found = self.open_drive(given, self.founders_on(drive)).await?;
        let logs: Vec<FoundLog> = Vec::from_iter(found.logs());
        let former = self.former_replicas(drive);
        if has_gone_back(&found, &logs, &former) {
            return Err(Error::WentBack { drive: label });
        }
        let given_up = self.find_given_up_among(&logs, &former);
        // This node is asked too: its other drives may know a later configuration.
        let nodes = Vec::from_iter(self.shared.rpc.known_peers().into_iter().chain([self.shared.node]));
        let outdated = old_copies::find(&self.client(), self.shared.node, &nodes, &logs).await;
        let set_back = self.find_set_back_among(logs);
        // No await from here on: a replica without a status passes for missing.
        former.keys().for_each(|key| self.shared.disconnect(*key));
        let twice: BTreeSet<_> = found.known().into_iter().filter(|key| self.shared.drive_of(*key).is_some()).collect();
        for key in found.keys().into_iter().filter(|key| !twice.contains(key)) {
            self.shared.connect(key, drive);
        }
        for key in found.known().into_iter().filter(|key| !twice.contains(key)) {
            self.shared.note_home(key, drive);
        }
        found.stop_those(&twice, "it is on two drives of this node, and might vote twice: it has to be replaced");
        found.stop_those(&outdated, "it is an old copy, and would serve old metadata: it has to be replaced");
        found.stop_those(&set_back, "its group seemed to lack writes while this drive was away: restart the node");
        found.stop_those(&given_up, "it was given up before its drive closed: it has to be replaced");
        self.start_driver(drive, found, self.shared.attach(drive, 1));
        Ok(())
    }

    fn former_replicas(&self, drive: DriveId) -> BTreeMap<Key, FormerReplica> {
        let applied_at_stop = self.shared.applied_at_stop().clone();
        let mut former = BTreeMap::new();
        for (key, (status, _)) in self.shared.statuses().iter().filter(|(_, (status, _))| status.drive == drive) {
            let applied = status.applied.max(applied_at_stop.get(key).copied().unwrap_or(0));
            former.insert(*key, FormerReplica { applied, to_be_replaced: status.to_be_replaced });
        }
        former
    }

    /// Those of `logs` whose replicas were stopped for good, although their drive may not record it. A fence stops its replicas anyway.
    fn find_given_up_among(&self, logs: &[FoundLog], former: &BTreeMap<Key, FormerReplica>) -> BTreeSet<Key> {
        let fences = self.fences();
        let is_fenced = |log: &FoundLog| fences.get(&log.key.group).is_some_and(|fence| *fence > log.last.recovery_number());
        let was_given_up = |log: &FoundLog| former.get(&log.key).is_some_and(|replica| replica.to_be_replaced);
        logs.iter().filter(|log| was_given_up(log) && !is_fenced(log)).map(|log| log.key).collect()
    }

    /// Those of the `late` logs whose group waits, or would now elect a leader that lacks committed entries. Only a start decides on them.
    fn find_set_back_among(&self, late: Vec<FoundLog>) -> BTreeSet<Key> {
        let keys: Vec<Key> = late.iter().map(|log| log.key).collect();
        let mut logs = self.found_logs.lock().expect("no holder panics");
        logs.retain(|log| !keys.contains(&log.key));
        logs.extend(late);
        let mut short = find_short(&logs, &self.progress);
        // A group that has committed more since has a quorum without this drive, and one behind a fence stops anyway.
        let fences = self.fences();
        short.retain(|group, end| {
            fences.get(group).is_none_or(|fence| *fence <= end.recovery_number)
                && self.status_of(*group).iter().all(|replica| replica.committed <= end.index)
        });
        keys.into_iter().filter(|key| self.is_set_back(key.group) || short.contains_key(&key.group)).collect()
    }
}

/// Whether the drive lacks entries that its `former` replicas had applied. A failed sync cannot have taken those: a replica applies only
/// what is durable on its own drive.
fn has_gone_back(found: &OpenedDrive, logs: &[FoundLog], former: &BTreeMap<Key, FormerReplica>) -> bool {
    let known = found.known();
    let is_missing = former.iter().any(|(key, replica)| replica.applied > 0 && !known.contains(key));
    is_missing || logs.iter().any(|log| former.get(&log.key).is_some_and(|replica| log.end.index < replica.applied))
}
