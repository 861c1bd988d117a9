//! [`Routes`]: which partition to ask for a key, by the partition table and by what replies have told since. Pure.
//!
//! Always holds: a child that the table shows is asked directly, and is never forgotten. So its keys do not depend on another partition.

use protocol::{BucketId, GroupId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::client::coverage::ActiveChild;
use crate::format::range::{Position, Range};
use crate::machine::ownership::Ownership;

/// The partition that a request is for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target<'a> {
    /// This one, whatever it owns.
    Partition(GroupId),
    /// The owner of a key in its lineage.
    Owner { lineage: GroupId, bucket: BucketId, key: &'a str },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Route {
    pub partition: GroupId,
    pub needs_envelope: bool,
}

#[derive(Default)]
pub(crate) struct Routes {
    /// Sorted by lineage and `low`.
    table: Arc<[ActiveChild]>,
    /// The children that replies have named since the table last changed, in the same order.
    learned: Vec<ActiveChild>,
    /// The partitions that need an envelope. None leaves: rows that have forgotten their split must refuse.
    narrowed: BTreeSet<GroupId>,
    /// The recovery number in the rows of narrowed partitions that were not recovered themselves.
    pub inherited_recoveries: BTreeMap<GroupId, Option<u64>>,
}

impl Routes {
    pub(crate) fn set_table(&mut self, mut table: Vec<ActiveChild>) {
        table.sort_by(|one, other| place(one).cmp(&place(other)));
        if table[..] != self.table[..] {
            self.narrowed.extend(table.iter().flat_map(|child| [child.lineage, child.partition]));
            self.table = table.into();
            // A restore may have abandoned some.
            self.learned.clear();
        }
    }

    pub(crate) fn table(&self) -> Arc<[ActiveChild]> {
        self.table.clone()
    }

    pub(crate) fn is_narrowed(&self, partition: GroupId) -> bool {
        self.narrowed.contains(&partition)
    }

    pub(crate) fn find(&self, target: Target<'_>) -> Route {
        let partition = match target {
            Target::Partition(partition) => partition,
            Target::Owner { lineage, bucket, key } => {
                let nearest = [&self.learned[..], &self.table[..]].map(|children| around(children, (lineage, bucket, key)).0);
                // Of equals it takes the last, which is the table's.
                nearest.into_iter().flatten().max_by_key(|child| place(child)).map_or(lineage, |child| child.partition)
            }
        };
        Route { partition, needs_envelope: self.is_narrowed(partition) }
    }

    /// Whether the owner of `target` claims positions that the table gives to a child. Its rows for those are outdated.
    pub(crate) fn contradicts(&self, target: Target<'_>, range: &Range) -> bool {
        let Target::Owner { lineage, bucket, key } = target else { return false };
        around(&self.table, (lineage, bucket, key)).1.is_some_and(|next| range.high.as_ref().is_none_or(|high| *high > next.low))
    }

    /// Take in what `partition` has said of itself.
    pub(crate) fn learn(&mut self, target: Target<'_>, partition: GroupId, Ownership { range, next }: &Ownership) {
        if *range != Range::WHOLE {
            self.narrowed.insert(partition);
        }
        let Some((low, next)) = range.high.as_ref().zip(next.as_ref()) else { return };
        self.narrowed.insert(next.group);
        if let Target::Owner { lineage, .. } = target {
            match self.learned.binary_search_by(|known| place(known).cmp(&(lineage, low.bucket, low.key.as_str()))) {
                Ok(index) => self.learned[index].partition = next.group,
                Err(index) => self.learned.insert(index, ActiveChild::new(lineage, next.group, low.clone())),
            }
        }
    }

    /// A restore may have abandoned a child that does not serve. Unless the table shows it, the partition before it tells the next request.
    pub(crate) fn forget(&mut self, partition: GroupId) {
        self.learned.retain(|child| child.partition != partition);
    }
}

impl From<GroupId> for Target<'_> {
    fn from(partition: GroupId) -> Self {
        Target::Partition(partition)
    }
}

fn place(ActiveChild { lineage, low: Position { bucket, key }, .. }: &ActiveChild) -> (GroupId, BucketId, &str) {
    (*lineage, *bucket, key)
}

/// Of the sorted `children` in a key's lineage: the last that begins below the key, and the first that does not.
fn around<'a>(children: &'a [ActiveChild], key: (GroupId, BucketId, &str)) -> (Option<&'a ActiveChild>, Option<&'a ActiveChild>) {
    let (below, above) = children.split_at(children.partition_point(|child| place(child) < key));
    (below.last().filter(|child| child.lineage == key.0), above.first().filter(|child| child.lineage == key.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::ownership::Child;

    const LINEAGE: GroupId = GroupId(2);

    fn at(key: &str) -> Position {
        Position::new(BucketId(1), key)
    }

    fn owner(key: &str) -> Target<'_> {
        Target::Owner { lineage: LINEAGE, bucket: BucketId(1), key }
    }

    fn learn(routes: &mut Routes, high: &str, next: u64) {
        let ownership = Ownership::new(Range::new(None, Some(at(high))), Some(Child::new(GroupId(next), Vec::new())));
        routes.learn(owner(high), LINEAGE, &ownership);
    }

    #[test]
    fn the_table_outlasts_failures_and_replies_only_add_to_it() {
        let child = |lineage, group, low| ActiveChild::new(GroupId(lineage), GroupId(group), at(low));
        let table = vec![child(3, 9, "b"), child(2, 5, "m"), child(1, 8, "a")];
        let owners = |routes: &Routes| ["c", "d", "m", "n"].map(|key| routes.find(owner(key)).partition.0);
        let mut routes = Routes::default();
        assert_eq!(routes.find(owner("n")), Route { partition: LINEAGE, needs_envelope: false });
        routes.set_table(table.clone());
        assert_eq!((owners(&routes), routes.find(owner("c")).needs_envelope), ([2, 2, 2, 5], true));

        [("c", 6), ("m", 7)].into_iter().for_each(|(high, next)| learn(&mut routes, high, next));
        routes.set_table(table);
        assert_eq!(owners(&routes), [2, 6, 6, 5]);
        [5, 6].into_iter().for_each(|group| routes.forget(GroupId(group)));
        assert_eq!(owners(&routes), [2, 2, 2, 5]);
        routes.set_table(Vec::new());
        assert_eq!(owners(&routes), [2; 4], "an abandoned child is still asked");
    }
}
