//! Checks that a volume has one work at a time. A second plan would be made without knowing where the first puts its slot.

use crate::violation::Violation;
use consensus::rows::MemoryRows;
use control::commands::Command;
use node_server::inspect;
use protocol::{VolumeId, wire};

/// A work that a command of the root group must leave alone.
pub(super) struct StandingWork {
    volume: VolumeId,
    attempt: u64,
}

impl StandingWork {
    /// The work in `root` that `command` meets without being about it. Call this before the command is applied.
    pub(super) fn met_by(command: &[u8], root: &MemoryRows) -> Option<StandingWork> {
        let (volume, own) = match wire::decode(command).ok()? {
            Command::BeginWork { volume, .. } => (volume, None),
            Command::FinishWork { volume, attempt } | Command::AbandonWork { volume, attempt, .. } => (volume, Some(attempt)),
            _ => return None,
        };
        inspect::work_attempt(root, volume).filter(|attempt| own != Some(*attempt)).map(|attempt| StandingWork { volume, attempt })
    }

    /// Call this after the command was applied.
    pub(super) fn judge(self, root: &MemoryRows) -> Option<Violation> {
        let text = || format!("work {} on volume {} was ended by a command about another work", self.attempt, self.volume);
        (inspect::work_attempt(root, self.volume) != Some(self.attempt)).then(|| Violation::new("one-work-at-a-time", text()))
    }
}
