//! [`SplitDesk`]: where a node leaves the reports on the partitions that it leads, and finds the root leader's orders.
//!
//! Always holds: a node whose partitions are small and quiet, and not asked to split, sends nothing.

use super::{PartitionLoad, PartitionReport, SplitLimits};
use protocol::GroupId;
use runtime::time::{Instant, now, since};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// How long reports and orders count.
const AGE_MAX: Duration = Duration::from_secs(15);

/// What the root leader wants of some partitions.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SplitOrders {
    /// They have a cause to split.
    pub wanted: BTreeSet<GroupId>,
    /// Those of them that wait for nothing.
    pub due: BTreeSet<GroupId>,
    /// The children of open splits that are to be abandoned, and why.
    pub objections: BTreeMap<GroupId, String>,
    /// Those of `due` whose cause is load. Earlier releases exchange this type, so it travels beside it.
    #[serde(skip)]
    pub for_load: BTreeSet<GroupId>,
}

/// No call waits or sends: `placement::Service` does that. Cheap to clone.
#[derive(Clone, Default)]
pub struct SplitDesk {
    papers: Arc<Mutex<Papers>>,
}

#[derive(Default)]
struct Papers {
    reports: Option<(Instant, Vec<PartitionReport>)>,
    loads: Vec<PartitionLoad>,
    orders: Option<(Instant, SplitOrders)>,
    /// The root leader has asked for the reports.
    is_called: bool,
}

impl SplitDesk {
    /// Replace the reports on all partitions that this node leads. They count for 15 seconds.
    pub fn report(&self, reports: Vec<PartitionReport>) {
        self.papers().reports = Some((now(), reports));
    }

    /// Replace the loads, which count as long as the reports. Give none below level 9.
    pub fn report_loads(&self, loads: Vec<PartitionLoad>) {
        self.papers().loads = loads;
    }

    /// Whether it [is due](Self::is_due) because of its load. Its leader is then to halve that, and not its bytes.
    pub fn is_due_for_load(&self, partition: GroupId) -> bool {
        fresh(&self.papers().orders).is_some_and(|orders| orders.for_load.contains(&partition))
    }

    /// Whether the partition has a cause to split. It may have to wait.
    pub fn is_wanted(&self, partition: GroupId) -> bool {
        fresh(&self.papers().orders).is_some_and(|orders| orders.wanted.contains(&partition))
    }

    /// Whether its leader is to find the median, and call [`Client::begin_split`](crate::Client::begin_split).
    pub fn is_due(&self, partition: GroupId) -> bool {
        fresh(&self.papers().orders).is_some_and(|orders| orders.due.contains(&partition))
    }

    /// Why the open split to `child` is to be abandoned, if it is.
    pub fn objection(&self, child: GroupId) -> Option<String> {
        fresh(&self.papers().orders)?.objections.get(&child).cloned()
    }

    /// The reports, for a root leader that asks. If it `has_orders`, they are also sent to it next.
    pub fn show(&self, has_orders: bool) -> Vec<PartitionReport> {
        let mut papers = self.papers();
        papers.is_called |= has_orders;
        fresh(&papers.reports).cloned().unwrap_or_default()
    }

    /// The reports, if it is time to send them.
    pub fn outgoing(&self) -> Option<Vec<PartitionReport>> {
        let (mut papers, limits) = (self.papers(), SplitLimits::of(0));
        let is_called = std::mem::take(&mut papers.is_called);
        let reports = fresh(&papers.reports).filter(|reports| !reports.is_empty())?;
        let is_busy = reports.iter().any(|report| report.is_splitting) || fresh(&papers.orders).is_some_and(|last| !last.due.is_empty());
        let is_large = reports.iter().any(|report| report.used_bytes > Some(limits.spread_bytes));
        let is_routine =
            (is_large || !papers.loads.is_empty()) && papers.orders.as_ref().is_none_or(|(at, _)| since(*at) >= limits.report_every);
        (is_called || is_busy || is_routine).then(|| reports.clone())
    }

    pub fn loads(&self) -> Vec<PartitionLoad> {
        self.papers().loads.clone()
    }

    pub fn receive(&self, orders: SplitOrders) {
        self.papers().orders = Some((now(), orders));
    }

    fn papers(&self) -> MutexGuard<'_, Papers> {
        self.papers.lock().expect("nothing panics under this lock")
    }
}

fn fresh<T>(dated: &Option<(Instant, T)>) -> Option<&T> {
    dated.as_ref().filter(|(at, _)| since(*at) < AGE_MAX).map(|(_, value)| value)
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn a_node_reports_only_a_large_partition_an_open_split_or_on_call() {
        let (desk, small) = (SplitDesk::default(), PartitionReport::new(GroupId(1), 8 << 30));
        desk.report(vec![small.clone()]);
        assert_eq!(desk.show(false), std::slice::from_ref(&small));
        assert_eq!(desk.outgoing(), None);
        desk.show(true);
        assert_eq!([desk.outgoing().is_some(), desk.outgoing().is_some()], [true, false]);
        desk.report(vec![PartitionReport { used_bytes: Some(1 << 30), ..small.clone() }]);
        assert!(desk.outgoing().is_some());
        desk.report(vec![PartitionReport { is_splitting: true, ..small }]);
        assert!(desk.outgoing().is_some());
    }
}
