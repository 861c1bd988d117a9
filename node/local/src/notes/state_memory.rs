//! [`StateMemory`]: what the state folder of a stopped node knows of its drives. An old drive cannot know that it is old.

use super::failover_notes::{RECOVERIES, SeenRecoveries, read_recoveries_in};
use super::fence_note::Fences;
use super::map_note::MAP;
use super::mirror_note::{MIRROR, MirrorNote};
use super::reached_note::REACHED;
use consensus::{Members, Progress, ReachedEntry};
use protocol::{DriveId, GroupId, NodeId};
use runtime::disk::{self, Disk};
use std::sync::Arc;

/// Only the node of a mirror or of a single drive keeps it current. The default knows nothing.
#[derive(Default)]
pub struct StateMemory {
    /// The node of the folder, if all notes are intact.
    node: Option<NodeId>,
    seen: SeenRecoveries,
    progress: Progress,
    claims: Fences,
}

impl StateMemory {
    /// What the folder of `node` knows of the cluster with this founding mark. It only reads.
    #[runtime::boxed]
    pub async fn read(node: NodeId, state: &Arc<dyn Disk>, mark: u128) -> StateMemory {
        let Some(note) = MAP.read(state).await.intact().filter(|note| note.map.head.mark == Some(mark)) else {
            return StateMemory::default();
        };
        let (seen, mirror) = (read_recoveries_in(state, mark).await, MirrorNote::read(Some(state.clone()), Some(&note), &[]).await);
        StateMemory {
            node: (seen.is_some() && !mirror.is_damaged).then_some(node),
            seen: seen.unwrap_or_default(),
            progress: mirror.record().progress.clone(),
            claims: mirror.record().claims(note.map.head.version),
        }
    }

    /// Whether clients may have written to `group` since it had this recovery `number`. `fence` is the highest that the drives show.
    pub fn is_replaced(&self, group: GroupId, number: u64, fence: u64) -> bool {
        let seen = self.seen.numbers.get(&group).copied().unwrap_or(0);
        fence > number.max(seen) || (seen > number && self.claims.get(&group).is_none_or(|claim| *claim > number))
    }

    /// Whether `group` has committed more than up to this recovery number and index. The last ten seconds may be unknown.
    /// It knows no progress from level 10 on, where the note `reached` has it.
    pub fn is_ahead_of(&self, group: GroupId, number: u64, index: u64) -> bool {
        self.progress.get(&group).is_some_and(|reached| ReachedEntry::new(number, index) < *reached)
    }

    /// Whether it would know if `members` had gone on without `drive`.
    pub fn vouches_for(&self, drive: DriveId, members: &Members) -> bool {
        let is_near = |drive| self.seen.companions.contains(&drive);
        members.with_vote().all(|voter| self.node == Some(voter.node) && (is_near(voter.drive) || !is_near(drive)))
    }
}

/// The notes of a state folder that hold only while the node runs on no other one.
pub(crate) fn names() -> [&'static str; 4] {
    [RECOVERIES.name(), MIRROR.name(), REACHED.name(), MAP.name()]
}

/// Makes `state` know as little as a new state folder, durably. One that may have missed a failover would vouch for the drive that was
/// left behind. Blocks.
pub fn forget(state: &Arc<dyn Disk>) -> disk::Result<()> {
    // This goes first: without it the folder vouches for nothing.
    RECOVERIES.remove_blocking(state)?;
    MIRROR.remove_blocking(state)?;
    REACHED.remove_blocking(state)?;
    MAP.remove_blocking(state)
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::{GroupSpec, ReplicaPlace};
    use protocol::{ROOT, ReplicaId};

    #[test]
    fn a_failover_replaces_a_drive_unless_writes_were_paused_ever_since() {
        let mut memory = StateMemory::default();
        memory.seen.numbers.insert(ROOT, 7);
        let replaced =
            |memory: &StateMemory| [(4, 0), (5, 7), (7, 7), (7, 8)].map(|(number, fence)| memory.is_replaced(ROOT, number, fence));
        assert_eq!(replaced(&memory), [true, true, false, true]);
        memory.claims.insert(ROOT, 5);
        assert_eq!(replaced(&memory), [true, false, false, true]);
    }

    #[test]
    fn it_vouches_neither_for_the_drive_that_it_lies_on_nor_for_two_machines() {
        let mut memory = StateMemory { node: Some(NodeId(1)), ..StateMemory::default() };
        memory.seen.companions.insert(DriveId(1));
        let place = |id, node| ReplicaPlace { replica: ReplicaId(id), node: NodeId(node), drive: DriveId(id) };
        let with = |node| Members::founding(&GroupSpec { group: ROOT, voters: vec![place(1, 1), place(2, node)] });
        assert_eq!([(2, 1), (1, 1), (2, 2)].map(|(drive, node)| memory.vouches_for(DriveId(drive), &with(node))), [true, false, false]);
    }
}
