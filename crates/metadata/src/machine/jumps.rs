//! The revision jumps at every [election](Election), so that a partition whose drives were set back repeats no version id.
//!
//! Always holds: a frozen partition keeps its revision, and jumps when the freeze ends. Its child's voters are copies from different
//! moments of the freeze, and must be equal. And the child must not begin below a revision that the parent has shown.

use consensus::{Election, RowsMut};
use protocol::Revision;

use crate::Error;
use crate::format::command_versions::VERSION_8;
use crate::format::keys;
use crate::format::rows::{Read, write};
use crate::machine::ownership::{SplitPhase, SplitState};
use crate::machine::recovery_mark::REVISIONS_PER_MS;

/// The revisions before and after the last jump.
const LAST: &[u8] = &[keys::JUMPS, 0];
/// The revision to which a frozen partition will jump.
const DEFERRED: &[u8] = &[keys::JUMPS, 1];

pub(crate) fn note_election(rows: &mut RowsMut<'_>, election: Election) -> Result<(), Error> {
    // The child of an older freeze would keep the deferred jump, which only some of its voters have.
    let version = match SplitState::of(rows)?.phase {
        SplitPhase::Frozen { copy, .. } => copy.command_version,
        _ => rows.version(),
    };
    if version < VERSION_8 {
        return Ok(());
    }
    let target = Revision(election.jump(rows.counters()?.revision.0, REVISIONS_PER_MS));
    write(rows, DEFERRED, &target);
    make_deferred(rows)
}

/// Jump if that is due, unless the partition is frozen.
pub(crate) fn make_deferred(rows: &mut RowsMut<'_>) -> Result<(), Error> {
    let Some(target) = rows.row::<Revision>(DEFERRED)? else { return Ok(()) };
    if matches!(SplitState::of(rows)?.phase, SplitPhase::Frozen { .. }) {
        return Ok(());
    }
    let mut counters = rows.counters()?;
    write(rows, LAST, &(counters.revision, target));
    counters.revision = target.max(counters.revision);
    write(rows, &keys::counters(), &counters);
    rows.remove(DEFERRED);
    Ok(())
}

/// The rows become those of a child, which jumps at its own first election. `version` is that of the freeze.
pub(crate) fn forget_deferred(rows: &mut RowsMut<'_>, version: u32) {
    // Also if the row is absent: the removal enters the state hash, which must be equal in all copies.
    if version >= VERSION_8 {
        rows.remove(DEFERRED);
    }
}

/// Whether the last jump has passed over `revision`. Then only a lost branch can have shown it.
pub(crate) fn has_skipped(rows: &impl Read, revision: Revision) -> Result<bool, Error> {
    Ok(rows.row::<(Revision, Revision)>(LAST)?.is_some_and(|(from, to)| from < revision && revision < to))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Partition;
    use crate::format::command_versions::VERSION_7;
    use crate::format::commands::Command;
    use crate::format::range::Position;
    use crate::format::rows::next_revision;
    use crate::machine::ownership::Child;
    use crate::machine::split::median::Median;
    use crate::machine::split::{SplitCommand, steps};
    use consensus::rows::MemoryRows;
    use consensus::{ReplicaPlace, StateMachine};
    use protocol::{BucketId, DriveId, GroupId, NodeId, ReplicaId, wire};

    fn at_version(version: u32) -> MemoryRows {
        let mut rows = MemoryRows::default();
        rows.set_version(version);
        rows
    }

    /// A copy of `rows` after an election without a clock, which adds 1024 and `step`.
    fn elected(rows: &MemoryRows, step: u64) -> MemoryRows {
        let mut rows = rows.clone();
        Partition.note_election(&mut rows.rows_mut(), Election::new(0, step << 33));
        rows
    }

    #[test]
    fn from_version_8_on_two_branches_give_different_revisions() {
        assert_eq!(elected(&at_version(VERSION_7), 1).state_hash(), 0);
        let [mut lost, mut kept] = [0, 128].map(|step| elected(&at_version(VERSION_8), step));
        assert_eq!([&mut lost, &mut kept].map(|rows| next_revision(&mut rows.rows_mut()).unwrap().0), [1025, 1153]);
        assert_eq!([0, 1025, 1152].map(|seen| has_skipped(&kept.rows(), Revision(seen)).unwrap()), [false, true, false]);
        assert_eq!(kept.rows().get(b"K\0").unwrap()[..], [1, 0, 0x80, 9]);
    }

    #[test]
    fn a_frozen_partition_jumps_afterwards_and_its_child_inherits_no_jump() {
        let child = GroupId(9);
        let voters = vec![ReplicaPlace { replica: ReplicaId(1), node: NodeId(1), drive: DriveId(1) }];
        let median = Median::uncounted(Position::new(BucketId(1), "m"));
        let mut frozen = at_version(VERSION_8);
        let hash = steps::freeze(&mut frozen.rows_mut(), Child::new(child, voters), median, 0).unwrap().hash;
        let mut parent = elected(&frozen, 0);
        assert_eq!(parent.rows().get(b"K\x01").unwrap()[..], [1, 0x80, 8]);

        let mut copy = parent.clone();
        steps::convert(&mut copy.rows_mut(), child, hash).unwrap();
        assert_eq!((copy.rows().get(DEFERRED), copy.rows().counters().unwrap().revision), (None, Revision(0)));

        Partition.apply(&mut parent.rows_mut(), &wire::encode(&Command::Split(SplitCommand::HandOver { child, hash })));
        assert_eq!(parent.rows().counters().unwrap().revision, Revision(1024));
    }
}
