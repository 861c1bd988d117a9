//! Looks up where volumes and groups are during a run.

use super::Judge;
use crate::violation::Violation;
use protocol::{DriveId, Volume};

impl Judge {
    /// All volumes, as the root group's log has them.
    pub fn volumes(&self) -> Vec<Volume> {
        node_server::inspect::volumes(self.advanced().logs.root().rows())
    }

    /// The drives of each group's voters, as its log has them.
    pub fn voters(&self) -> Vec<Vec<DriveId>> {
        let state = self.advanced();
        state.logs.groups().map(|group| state.logs.voters(group).collect()).collect()
    }

    /// What was found to be wrong since the last call.
    pub fn take_found(&self) -> Vec<Violation> {
        std::mem::take(&mut self.state.lock().expect("nothing panics under this lock").found)
    }
}
