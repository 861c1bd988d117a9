//! The partition table: every child that a split has begun, and what became of it. The root group stores it, and nodes and backups keep
//! copies. `docs/internals/formats/placement.md` has its bytes.
//!
//! Always holds:
//! - A row is never removed, and only its state changes, in the order of [`ChildState`]. So copies can be merged in any order.
//! - **No child is active in a range that a later recovery of its parent has claimed.** The parent may have taken writes there since.
//! - The descendants of an abandoned child are abandoned.

mod desk;
mod following;
mod load;
mod status;

pub use desk::SplitDesk;
pub use desk::SplitOrders;
pub use following::{FollowedTable, RememberedTable};
pub use following::{TableCursor, TablePage};
pub use load::{LoadLimits, PartitionLoad};
pub use status::SplitLimits;
pub use status::{PartitionReport, PartitionStatus, SPLIT_BYTES, SplitCause, SplitObstacle, SplitWait, measured_from_bytes};

use crate::error::Error;
use consensus::{GroupSpec, ReplicaPlace};
use protocol::{BucketId, GroupId, Lineages};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Most partitions of a cluster. Below level 9 none splits beyond 1024.
pub const PARTITIONS_MAX: usize = 8192;

/// The number of partitions at which splits end.
pub fn partitions_max(level: u32) -> usize {
    if level > 8 { PARTITIONS_MAX } else { 1024 }
}

/// Where two ranges meet: the last position of the lower one. Ordered by bucket, then by the key's UTF-8 bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Border {
    pub bucket: BucketId,
    pub key: String,
}

/// How far a split has come. In a merge the later variant wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum ChildState {
    /// The parent's learners catch up. No replica of the child exists.
    Copying,
    /// The learners may have become the child's voters, and the parent may have handed over.
    Forking,
    Active,
    Abandoned,
}

/// One split.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ChildRow {
    /// Greater than the ids of its parent and of all earlier children.
    pub child: GroupId,
    pub parent: GroupId,
    /// The founding partition that it descends from.
    pub lineage: GroupId,
    /// The child owns the positions above it.
    pub low: Border,
    /// The parent's learners. They become the child's first voters, under the same replica ids.
    pub learners: Vec<ReplicaPlace>,
    /// The parent's, when the split began.
    pub recovery_number: u64,
    /// Cluster time, in milliseconds since 1970.
    pub begun_ms: u64,
    pub state: ChildState,
}

/// What is known of an open split. Each `recovery_number` is the one that the parent's rows had when that was found.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SplitEvidence {
    /// The learners have caught up.
    LearnersReady { recovery_number: u64 },
    /// The parent's log has the outcome. A recovery may apply entries that were never committed, so it counts only without one.
    ParentDecided { recovery_number: u64, is_handed_over: bool },
    /// The parent was recovered. That ends a split that is still copying.
    ParentRecovered { recovery_number: u64 },
    /// The child was never activated, and refuses that now. It counts only after a recovery: until then the parent may still hand over.
    ChildBarred { recovery_number: u64 },
    /// Some copy of the child was activated.
    ChildActive,
}

/// Under this recovery number, `partition` may have served up to `high`. `None` is no limit.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct RangeClaim {
    pub partition: GroupId,
    pub recovery_number: u64,
    pub high: Option<Border>,
}

/// All splits of a cluster, or those that one copy knows of.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(from = "StoredTable")]
pub struct PartitionTable {
    /// By child.
    rows: Vec<ChildRow>,
    /// By partition and recovery number. None includes another.
    claims: Vec<RangeClaim>,
    /// Parent and child of each row. Without it, a look at all partitions would cost the square of their number.
    #[serde(skip)]
    families: BTreeSet<(GroupId, GroupId)>,
}

/// What is encoded of a [`PartitionTable`].
#[derive(Deserialize)]
struct StoredTable {
    rows: Vec<ChildRow>,
    claims: Vec<RangeClaim>,
}

impl From<StoredTable> for PartitionTable {
    fn from(StoredTable { rows, claims }: StoredTable) -> PartitionTable {
        PartitionTable { families: rows.iter().map(|row| (row.parent, row.child)).collect(), rows, claims }
    }
}

impl Border {
    pub fn new(bucket: BucketId, key: impl Into<String>) -> Border {
        Border { bucket, key: key.into() }
    }
}

impl ChildState {
    /// Whether the split has no outcome yet.
    pub fn is_open(self) -> bool {
        self < ChildState::Active
    }
}

impl std::fmt::Display for ChildState {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.pad(match self {
            ChildState::Copying => "copying",
            ChildState::Forking => "forking",
            ChildState::Active => "active",
            ChildState::Abandoned => "abandoned",
        })
    }
}

impl ChildRow {
    /// A split that is copying.
    pub fn new(child: GroupId, parent: GroupId, lineage: GroupId, low: Border, learners: Vec<ReplicaPlace>, recovery_number: u64) -> Self {
        ChildRow { child, parent, lineage, low, learners, recovery_number, begun_ms: 0, state: ChildState::Copying }
    }

    /// The child's first voters.
    pub fn voters(&self) -> Vec<ReplicaPlace> {
        self.learners.clone()
    }

    /// The child as it is founded.
    pub fn spec(&self) -> GroupSpec {
        GroupSpec { group: self.child, voters: self.voters() }
    }
}

impl RangeClaim {
    /// Whether it rules out every child that `other` does.
    fn includes(&self, other: &RangeClaim) -> bool {
        let is_as_wide = self.high.is_none() || other.high.is_some() && other.high <= self.high;
        self.partition == other.partition && self.recovery_number >= other.recovery_number && is_as_wide
    }

    fn rules_out(&self, row: &ChildRow) -> bool {
        self.recovery_number > row.recovery_number && self.high.as_ref().is_none_or(|high| row.low < *high)
    }
}

impl PartitionTable {
    /// Whether there is nothing to keep.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.claims.is_empty()
    }

    /// All rows, by child.
    pub fn rows(&self) -> impl DoubleEndedIterator<Item = &ChildRow> + Clone {
        self.rows.iter()
    }

    /// The rows of the children that own a range.
    pub fn active(&self) -> impl DoubleEndedIterator<Item = &ChildRow> + Clone {
        self.rows().filter(|row| row.state == ChildState::Active)
    }

    /// The rows without an outcome.
    pub fn open(&self) -> impl DoubleEndedIterator<Item = &ChildRow> + Clone {
        self.rows().filter(|row| row.state.is_open())
    }

    pub fn row(&self, child: GroupId) -> Option<&ChildRow> {
        self.index(child).ok().map(|index| &self.rows[index])
    }

    /// The split of `parent` that has no outcome. The oldest, if a merge has left several.
    pub fn open_split(&self, parent: GroupId) -> Option<&ChildRow> {
        self.children(parent).find(|row| row.state.is_open())
    }

    /// The `founding` partitions, and then the active children. A partition may have split since the table was read.
    pub fn partitions(&self, founding: &Lineages) -> Vec<GroupId> {
        founding.without_children().iter().copied().chain(self.active().map(|row| row.child)).collect()
    }

    /// The founding partition that `partition` descends from. A group without a row counts as a founding one.
    pub fn lineage(&self, partition: GroupId) -> GroupId {
        self.row(partition).map_or(partition, |row| row.lineage)
    }

    /// The border below the range of `partition`; `None` for a founding one.
    pub fn low(&self, partition: GroupId) -> Option<&Border> {
        self.row(partition).map(|row| &row.low)
    }

    /// The active child whose range follows that of `partition`, which therefore ends at that child's `low`.
    pub fn next(&self, partition: GroupId) -> Option<&ChildRow> {
        let (lineage, low) = (self.lineage(partition), self.low(partition));
        self.active().filter(|row| row.lineage == lineage && Some(&row.low) > low).min_by_key(|row| &row.low)
    }

    /// Its parent, that one's parent, and so on.
    pub fn ancestors(&self, partition: GroupId) -> Vec<GroupId> {
        let parent = |child: &GroupId| self.row(*child).map(|row| row.parent);
        std::iter::successors(parent(&partition), parent).take(self.rows.len()).collect()
    }

    /// The child of the last split of `parent` that succeeded.
    pub fn last_active_child(&self, parent: GroupId) -> Option<GroupId> {
        self.children(parent).rfind(|row| row.state == ChildState::Active).map(|row| row.child)
    }

    /// Take in all that `other` knows. True if that changes anything. The order and the repetition of merges make no difference.
    pub fn merge(&mut self, other: &PartitionTable) -> bool {
        let mut is_changed = false;
        for row in &other.rows {
            match self.index(row.child) {
                Ok(index) if self.rows[index].state >= row.state => continue,
                Ok(index) => self.rows[index].state = row.state,
                Err(index) => {
                    self.rows.insert(index, row.clone());
                    self.families.insert((row.parent, row.child));
                }
            }
            is_changed = true;
        }
        for claim in &other.claims {
            if !self.claims_of(claim.partition).iter().any(|known| known.includes(claim)) {
                self.claims.retain(|known| !claim.includes(known));
                self.claims.push(claim.clone());
                self.claims.sort_by_key(|claim| (claim.partition, claim.recovery_number));
                is_changed = true;
            }
        }
        self.abandon_ruled_out();
        is_changed
    }

    /// Bring the split to `child` as far as `evidence` proves, and return its state. An outcome stays, whatever the evidence.
    ///
    /// [`Error::StaleAttempt`] if this evidence does not count; [`Error::Refused`] if the table lacks the child.
    pub fn advance(&mut self, child: GroupId, evidence: SplitEvidence) -> Result<ChildState, Error> {
        let index = self.index(child).map_err(|_| Error::Refused(format!("no split to group {child} is known")))?;
        let row = &mut self.rows[index];
        let (begun_under, is_copying) = (row.recovery_number, row.state == ChildState::Copying);
        row.state = match evidence {
            _ if !row.state.is_open() => return Ok(row.state),
            SplitEvidence::LearnersReady { recovery_number } if recovery_number == begun_under => ChildState::Forking,
            SplitEvidence::ParentDecided { recovery_number, is_handed_over: true } if recovery_number == begun_under => ChildState::Active,
            SplitEvidence::ParentDecided { recovery_number, .. } if recovery_number == begun_under => ChildState::Abandoned,
            SplitEvidence::ParentRecovered { recovery_number } if recovery_number != begun_under && is_copying => ChildState::Abandoned,
            SplitEvidence::ChildBarred { recovery_number } if recovery_number != begun_under => ChildState::Abandoned,
            SplitEvidence::ChildActive => ChildState::Active,
            _ => return Err(Error::StaleAttempt),
        };
        self.abandon_ruled_out();
        Ok(self.rows[index].state)
    }

    /// A table of these rows and claims, which may come in any order.
    pub(crate) fn of(rows: Vec<ChildRow>, claims: Vec<RangeClaim>) -> PartitionTable {
        let mut table = PartitionTable::default();
        table.merge(&StoredTable { rows, claims }.into());
        table
    }

    pub(crate) fn claims(&self) -> &[RangeClaim] {
        &self.claims
    }

    pub(crate) fn claims_of(&self, partition: GroupId) -> &[RangeClaim] {
        let from = &self.claims[self.claims.partition_point(|claim| claim.partition < partition)..];
        &from[..from.partition_point(|claim| claim.partition == partition)]
    }

    /// How many splits of `parent` were abandoned since the last that succeeded, and the last of them.
    pub fn abandoned_in_a_row(&self, parent: GroupId) -> Option<(u32, GroupId)> {
        let ended = self.children(parent).rev().filter(|row| !row.state.is_open());
        let abandoned: Vec<_> = ended.take_while(|row| row.state == ChildState::Abandoned).collect();
        Some((u32::try_from(abandoned.len()).unwrap_or(u32::MAX), abandoned.first()?.child))
    }

    /// What `other` lacks, in parts of up to `entries_max`. Claims come first and parents before their children, so no prefix of the parts
    /// makes a child active that the whole rules out.
    pub(crate) fn lacking_in(&self, other: &PartitionTable, entries_max: usize) -> Vec<PartitionTable> {
        let is_known = |claim: &RangeClaim| other.claims_of(claim.partition).iter().any(|known| known.includes(claim));
        let claims: Vec<_> = self.claims.iter().filter(|claim| !is_known(claim)).cloned().collect();
        let rows: Vec<_> = self.rows().filter(|row| other.row(row.child).is_none_or(|known| known.state < row.state)).cloned().collect();
        let of_claims = claims.chunks(entries_max).map(|claims| StoredTable { rows: Vec::new(), claims: claims.to_vec() });
        of_claims
            .chain(rows.chunks(entries_max).map(|rows| StoredTable { rows: rows.to_vec(), claims: Vec::new() }))
            .map(Self::from)
            .collect()
    }

    fn children(&self, parent: GroupId) -> impl DoubleEndedIterator<Item = &ChildRow> {
        self.families.range((parent, GroupId(0))..=(parent, GroupId(u64::MAX))).filter_map(|(_, child)| self.row(*child))
    }

    fn index(&self, child: GroupId) -> Result<usize, usize> {
        self.rows.binary_search_by_key(&child, |row| row.child)
    }

    /// One pass is enough, because a parent comes before its children.
    fn abandon_ruled_out(&mut self) {
        for index in 0..self.rows.len() {
            let row = &self.rows[index];
            let is_orphan = self.row(row.parent).is_some_and(|parent| parent.state == ChildState::Abandoned);
            if is_orphan || self.claims_of(row.parent).iter().any(|claim| claim.rules_out(row)) {
                self.rows[index].state = ChildState::Abandoned;
            }
        }
    }
}

impl FromIterator<ChildRow> for PartitionTable {
    fn from_iter<Rows: IntoIterator<Item = ChildRow>>(rows: Rows) -> PartitionTable {
        PartitionTable::of(rows.into_iter().collect(), Vec::new())
    }
}

#[cfg(test)]
mod tests;
