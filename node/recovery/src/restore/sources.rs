//! Chooses the rows from which a lost group is restored. Pure.
//!
//! Always holds: the chosen rows are complete for the group's present range. A group's own rows are never older than an ancestor's rows of
//! that range, which stopped changing at the split.

use crate::surviving_log::SurvivingLog;
use consensus::{Members, ReplicaPlace};
use control::PartitionTable;
use control::partitions::{ChildRow, ChildState};
use metadata::Range;
use metadata::staging::SurvivingRange;
use protocol::GroupId;

/// A surviving replica, a file of the backup, or what a surviving log makes of such a file or of no rows.
#[derive(Clone, Debug)]
pub(crate) struct RowCopy {
    pub group: GroupId,
    /// `None` for a file, and for a log.
    pub place: Option<ReplicaPlace>,
    pub members: Members,
    /// Term and index of its last entry.
    pub whole_to: (u64, u64),
    pub range: SurvivingRange,
    pub log: Option<SurvivingLog>,
}

impl RowCopy {
    /// `file` is the base of `log`, unless that begins with the group.
    pub(crate) fn replayed(log: SurvivingLog, file: Option<&RowCopy>) -> RowCopy {
        let mut range = log.range.clone();
        range.complete = range.complete.intersection(file.map_or(&Range::WHOLE, |file| &file.range.complete));
        let (group, members, whole_to) = (log.group(), log.base.head.members.clone(), log.reach.whole_to);
        RowCopy { group, place: None, members, whole_to, range, log: Some(log) }
    }

    /// Whether it needs a file of the backup.
    pub(crate) fn is_saved(&self) -> bool {
        self.place.is_none() && self.log.as_ref().is_none_or(|log| !log.base.is_founding())
    }

    /// Whether it certainly has no write from after the freeze for `split`. `backed_up` is the table at the end of the backup.
    fn predates(&self, split: &ChildRow, backed_up: Option<&PartitionTable>) -> bool {
        let has_entries = self.place.is_some() || self.log.is_some();
        let entries_predate = self.members.recovery_number() <= split.recovery_number && self.range.last_child < split.child;
        let file_predates = backed_up.and_then(|table| table.row(split.child)).is_none_or(|row| row.state == ChildState::Copying);
        (!has_entries || entries_predate) && (!self.is_saved() || file_predates)
    }
}

/// A replica of the group's latest child that still has the rows of `range` as of its freeze, unless the group may have newer ones.
pub(crate) fn choose_of_child<'a>(
    (table, backed_up): (&PartitionTable, Option<&PartitionTable>),
    group: GroupId,
    range: &Range,
    copies: &[&'a RowCopy],
) -> Option<&'a RowCopy> {
    let complete = |of: GroupId| copies.iter().copied().filter(move |copy| copy.group == of && copy.range.complete.includes(range));
    let splits = table.rows().rev().filter(|row| row.parent == group);
    // A restored child may have got its rows from any older source.
    let is_original = |copy: &&RowCopy| copy.place.is_some() && copy.members.recovery_number() == 0;
    splits.filter(|row| complete(group).all(|own| own.predates(row, backed_up))).find_map(|row| complete(row.child).find(is_original))
}

/// The newest of the group's own `copies` that is complete for `range`, or else of its nearest ancestor's. A file goes before a replica with the same rows.
pub(crate) fn choose<'a>(table: &PartitionTable, group: GroupId, range: &Range, copies: &[&'a RowCopy]) -> Option<&'a RowCopy> {
    [group].into_iter().chain(table.ancestors(group)).find_map(|of| {
        let complete = copies.iter().copied().filter(|copy| copy.group == of && copy.range.complete.includes(range));
        complete.max_by_key(|copy| (copy.members.recovery_number(), copy.whole_to, copy.place.is_none(), copy.log.is_some()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::restore::splits::ownership;
    use crate::restore::testing::{CHILD, PARENT, above, below, copy, row};
    use control::partitions::ChildState::Active;

    const GRANDCHILD: GroupId = GroupId(9);

    fn chosen(group: GroupId, copies: &[RowCopy]) -> Option<(GroupId, u64)> {
        let table = [row(CHILD, PARENT, "m", Active), row(GRANDCHILD, CHILD, "t", Active)].into_iter().collect();
        choose(&table, group, &ownership(&table, group).range, &Vec::from_iter(copies)).map(|copy| (copy.group, copy.whole_to.1))
    }

    #[test]
    fn a_lost_child_takes_its_own_rows_or_else_those_of_the_nearest_ancestor() {
        let copies = [copy(PARENT, 90, Range::WHOLE), copy(CHILD, 5, above("m")), copy(GRANDCHILD, 1, above("m"))];
        let with = |count: usize| chosen(GRANDCHILD, &copies[..count]);
        assert_eq!([3, 2, 1, 0].map(with), [Some((GRANDCHILD, 1)), Some((CHILD, 5)), Some((PARENT, 90)), None]);
        assert_eq!(chosen(PARENT, &copies[1..]), None);
    }

    #[test]
    fn a_lost_parent_takes_the_unpruned_rows_of_its_child_rather_than_an_older_copy() {
        let table: PartitionTable = [row(CHILD, PARENT, "m", Active)].into_iter().collect();
        let takes_child = |backed_up: Option<&PartitionTable>, copies: &[&RowCopy]| {
            choose_of_child((&table, backed_up), PARENT, &below("m"), copies).is_some_and(|copy| copy.group == CHILD)
        };
        let (child, survivor) = (copy(CHILD, 1, Range::WHOLE), copy(PARENT, 9, Range::WHOLE));
        let file = RowCopy { place: None, ..survivor.clone() };
        assert!(takes_child(None, &[&child]) && takes_child(Some(&PartitionTable::default()), &[&child, &file]));
        assert!(!takes_child(Some(&table), &[&child, &file]) && !takes_child(None, &[&copy(CHILD, 2, above("m"))]));

        let (mut decided, mut restored) = (survivor.clone(), survivor.clone());
        decided.range.last_child = CHILD;
        restored.members = survivor.members.recovered(protocol::NodeId(1), protocol::DriveId(1), 1_800_000_000, 7).unwrap();
        assert!(takes_child(None, &[&child, &survivor]), "the survivor lags behind the split");
        assert!(!takes_child(None, &[&child, &survivor, &decided]) && !takes_child(None, &[&child, &survivor, &restored]));
    }

    #[test]
    fn a_parent_that_has_begun_to_prune_gives_way_to_an_older_copy_that_has_not() {
        let copies = [copy(PARENT, 90, below("m")), copy(PARENT, 80, Range::WHOLE), copy(PARENT, 70, Range::WHOLE)];
        assert_eq!([PARENT, CHILD].map(|group| chosen(group, &copies)), [Some((PARENT, 90)), Some((PARENT, 80))]);
        assert_eq!(chosen(CHILD, &copies[..1]), None);
    }
}
