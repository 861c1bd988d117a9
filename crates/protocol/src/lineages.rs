//! The partitions that a cluster or a bucket began with.
//!
//! A partition may split at any moment. A *lineage* is a founding partition together with all that have split off it, and it goes by the id
//! of the founder. Code that took a list of founders for all partitions would miss the children, and a child may reference the very blob
//! that is deleted. So [`Lineages`] can be neither iterated nor indexed. `metadata::Partitions` asks all partitions of some lineages.
//!
//! Always holds: it is encoded and printed exactly as a list of ids.

use crate::GroupId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Lineages in a fixed order, which decides where a key lies.
///
/// ```compile_fail,E0277
/// for partition in &protocol::Lineages::default() {}
/// ```
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Lineages(Vec<GroupId>);

impl Lineages {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether `partition` has founded one of them.
    pub fn contains(&self, partition: &GroupId) -> bool {
        self.0.contains(partition)
    }

    /// The place of `lineage` in their order.
    pub fn position(&self, lineage: GroupId) -> Option<usize> {
        self.0.iter().position(|own| *own == lineage)
    }

    /// The lineage that holds the keys with this [hash](crate::key_hash). `None` if there is no lineage.
    pub fn of_hash(&self, key_hash: u64) -> Option<GroupId> {
        let index = key_hash.checked_rem(self.0.len() as u64)?;
        Some(self.0[usize::try_from(index).expect("less than a length")])
    }

    /// The founding partitions alone. It is for code that founds or starts these Raft groups, or that adds the children itself. Their
    /// answers say nothing about the keys that have split off.
    pub fn without_children(&self) -> &[GroupId] {
        &self.0
    }
}

impl fmt::Debug for Lineages {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, formatter)
    }
}

impl From<Vec<GroupId>> for Lineages {
    fn from(founders: Vec<GroupId>) -> Lineages {
        Lineages(founders)
    }
}

impl<const N: usize> From<[GroupId; N]> for Lineages {
    fn from(founders: [GroupId; N]) -> Lineages {
        Lineages(founders.into())
    }
}

impl FromIterator<GroupId> for Lineages {
    fn from_iter<I: IntoIterator<Item = GroupId>>(founders: I) -> Lineages {
        Lineages(founders.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire;

    #[test]
    fn lineages_are_encoded_and_printed_as_a_list() {
        let list = vec![GroupId(5), GroupId(300), GroupId(7)];
        let lineages = Lineages::from(list.clone());
        assert_eq!(wire::encode(&lineages), wire::encode(&list));
        assert_eq!(wire::decode::<Lineages>(&wire::encode(&list)).unwrap(), lineages);
        assert_eq!(format!("{lineages:?}"), format!("{list:?}"));
    }

    #[test]
    fn a_hash_chooses_a_lineage_by_its_remainder() {
        let lineages = Lineages::from([5, 9, 7].map(GroupId));
        assert_eq!([0, 1, 2, 4].map(|hash| lineages.of_hash(hash)), [5, 9, 7, 9].map(|id| Some(GroupId(id))));
        assert_eq!(Lineages::default().of_hash(1), None);
    }
}
