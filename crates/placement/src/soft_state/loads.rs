//! The loads of partitions, as their leaders have reported them.
//!
//! Always holds: a split leaves the sum as it is. Until parent and child have measured their own loads, each counts with half.

use control::partitions::{LoadLimits, PARTITIONS_MAX, PartitionLoad, PartitionTable};
use protocol::{GroupId, NodeId};
use runtime::time::{Instant, now, since};
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct LoadBook {
    /// Each with when it was last true, and the node that led the partition.
    entries: BTreeMap<GroupId, (Instant, NodeId, PartitionLoad)>,
    first_heard: Option<Instant>,
    /// When a partition with load last began to split.
    pub last_split: Option<Instant>,
}

impl LoadBook {
    pub(crate) fn hear(&mut self, node: NodeId, loads: Vec<PartitionLoad>) {
        if self.entries.is_empty() {
            self.first_heard = Some(now());
        }
        self.entries.extend(loads.into_iter().take(PARTITIONS_MAX).map(|load| (load.partition, (now(), node, load))));
    }

    pub(crate) fn halve(&mut self, parent: GroupId, child: GroupId) {
        let Some((_, node, load)) = self.entries.get(&parent).copied() else { return };
        self.entries.extend([parent, child].map(|half| (half, (now(), node, PartitionLoad::new(half, load.per_minute / 2)))));
        self.last_split = Some(now());
    }

    /// The loads that count. None until all nodes have had time to report: the first would look like the only busy one.
    pub(crate) fn current(&mut self, table: &PartitionTable) -> BTreeMap<GroupId, PartitionLoad> {
        let limits = LoadLimits::present();
        for half in table.open().flat_map(|row| [row.parent, row.child]) {
            self.entries.entry(half).and_modify(|(at, ..)| *at = now());
        }
        self.entries.retain(|_, (at, ..)| since(*at) < limits.span());
        if self.first_heard.is_none_or(|at| since(at) < limits.window) {
            return BTreeMap::new();
        }
        // A load that is no longer reported may have ended, so it causes nothing.
        let dated =
            |at, load: PartitionLoad| if since(at) < limits.window { load } else { PartitionLoad::new(load.partition, load.per_minute) };
        self.entries.iter().map(|(partition, (at, _, load))| (*partition, dated(*at, *load))).collect()
    }

    pub(crate) fn leaders(&self) -> BTreeMap<GroupId, NodeId> {
        self.entries.iter().map(|(partition, (_, node, _))| (*partition, *node)).collect()
    }

    /// `node` was told to take over. Its report may take some seconds.
    pub(crate) fn expect_leader(&mut self, partition: GroupId, node: NodeId) {
        self.entries.entry(partition).and_modify(|(_, leader, _)| *leader = node);
    }
}
