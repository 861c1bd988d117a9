//! Opens the replicas of a drive that was absent at the node's start.
//!
//! To Raft they are replicas that were down for a while. But the drive may be an old copy, so they pass the checks of a start first.

use super::set_back::find_short;
use super::{Host, old_copies};
use crate::error::Error;
use crate::log::Key;
use crate::opening::FoundLog;
use crate::place::HostDrive;
use std::collections::BTreeSet;

impl Host {
    /// Runs the replicas on a drive that this host was opened without. The caller must first pass on the drive's
    /// [fences](Host::raise_fences) and [children](Host::learn_children). The errors are those of [`Host::open_with_memory`].
    #[runtime::boxed]
    pub async fn rejoin_drive(&self, given: HostDrive) -> Result<(), Error> {
        let drive = given.drive;
        let mut found = self.open_drive(given, self.founders_on(drive)).await?;
        let logs: Vec<FoundLog> = Vec::from_iter(found.logs());
        // This node is asked too: its other drives may know a later configuration.
        let nodes = Vec::from_iter(self.shared.rpc.known_peers().into_iter().chain([self.shared.node]));
        let outdated = old_copies::find(&self.client(), self.shared.node, &nodes, &logs).await;
        let set_back = self.find_set_back_among(logs);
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
        self.start_driver(drive, found, self.shared.attach(drive, 1));
        Ok(())
    }

    /// Those of the `late` logs whose group waits, or would now elect a leader that lacks committed entries. Only a start decides on them.
    fn find_set_back_among(&self, late: Vec<FoundLog>) -> BTreeSet<Key> {
        let keys: Vec<Key> = late.iter().map(|log| log.key).collect();
        let mut logs = self.found_logs.lock().expect("no holder panics");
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
