//! [`CommitTimes`]: how far the groups had committed at each moment. It tells when a metadata copy was taken, which the nodes do by
//! themselves and date by clocks that may be wrong. Pure.

use protocol::GroupId;
use std::collections::BTreeMap;
use std::ops::Range;

/// The last entry of each group.
pub(super) type Entries = BTreeMap<GroupId, u64>;

/// In the order of their times.
pub(super) struct CommitTimes<T>(pub Vec<(T, Entries)>);

impl<T: Copy + Ord> CommitTimes<T> {
    /// A copy with the entries up to `applied` has all that was committed before this span, and nothing from after it. `None` if it lacks
    /// something from before the first moment.
    pub(super) fn span_of(&self, applied: &Entries) -> Option<Range<T>> {
        let is_within = |less: &Entries, more: &Entries| less.iter().all(|(group, index)| more.get(group) >= Some(index));
        let (start, _) = self.0.iter().take_while(|(_, committed)| is_within(committed, applied)).last()?;
        let (end, _) = self.0.iter().find(|(_, committed)| is_within(applied, committed)).or(self.0.last())?;
        Some(*start..*end.max(start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_spans_from_its_oldest_group_to_its_newest() {
        let entries = |indexes: &[u64]| (0..).map(GroupId).zip(indexes.iter().copied()).collect::<Entries>();
        let times = CommitTimes(vec![(0, entries(&[5, 5])), (1, entries(&[5, 7])), (2, entries(&[6, 9])), (3, entries(&[8, 9, 1]))]);
        let spans = [[4, 9], [5, 7], [6, 6], [8, 9]].map(|copy| times.span_of(&entries(&copy)));
        assert_eq!(spans, [None, Some(1..1), Some(0..2), Some(2..3)]);
    }
}
