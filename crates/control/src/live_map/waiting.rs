//! The advice for drives that are Waiting. Pure.

use super::promise::shape;
use super::{LiveMap, MapEdit, Membership};
use crate::policy::durability::Domain;
use protocol::NodeId;

impl LiveMap {
    /// Why drives are Waiting, and what takes them in. `None` if none is.
    pub fn waiting_advice(&self) -> Option<String> {
        let waiting = match self.in_state(Membership::Waiting).len() {
            0 => return None,
            1 => "1 drive is waiting and holds nothing".to_owned(),
            count => format!("{count} drives are waiting and hold nothing"),
        };
        // The command shrinks the groups if only smaller ones keep its promise.
        let mut smallest = self.clone();
        smallest.head.voters = self.head.voters.min(3);
        let mut all = smallest.with_all_admitted();
        all.head.class.survives = all.added_risk(self).max(self.head.class.survives);
        let advice = match (smallest.advised(true).map(|best| (smallest.command_for(&best), best)), all.check_promise()) {
            (Some((command, best)), _) if best.needs_witness() => format!(
                "{waiting}: to mirror the data, run `{command}`. The store can then stop while one side is off. To prevent that, add a \
                 small third machine with `keepstone node join --witness`"
            ),
            (Some((command, best)), Err(why)) if best.risk_warning(self).is_some() => {
                format!("{waiting}: {why}. Add machines or drives, or accept the risk with `{command}`")
            }
            (Some((command, _)), _) => format!("{waiting}: to use all drives, run `{command}`"),
            (None, _) => format!("{waiting}: add machines or drives"),
        };
        let moving = self.node_to_replace().map(|node| format!(". To replace node {node} instead, run `keepstone node drain {node}`"));
        Some(advice + &moving.unwrap_or_default())
    }

    /// What the [added risk](Self::added_risk) means, for the operator. A witness in a zone of its own adds none.
    pub fn risk_warning(&self, before: &LiveMap) -> Option<String> {
        let domain = self.added_risk(before)?;
        if self.needs_witness() {
            return Some(format!(
                "each {domain} gets enough to read all object data, but the metadata can lose its quorum with one. \
                 `keepstone node join --witness` on a third machine prevents that"
            ));
        }
        let spread = self.widest_of_data();
        (spread == Domain::Drive || self.survived_by_data().min(self.survives()) < Some(spread)).then(|| {
            format!("this spreads data over a further {domain}, and the loss of one {domain} then loses data. A drain undoes that")
        })
    }

    /// Whether all data survives the loss of either of two machines or zones, and the quorum does not.
    pub fn needs_witness(&self) -> bool {
        let side = self.widest_of_data();
        side > Domain::Drive && self.survived_by_data() >= Some(side) && self.survived_by_voters(self.head.voters) < Some(side)
    }

    fn survived_by_data(&self) -> Option<Domain> {
        self.defined_classes().map(|(name, _)| self.survived_by_class(name)).min().flatten()
    }

    /// Whether shards lie in several zones, on several nodes, or neither.
    fn widest_of_data(&self) -> Domain {
        match shape(&self.for_shards()).widest() {
            Domain::Rack => Domain::Node,
            widest => widest,
        }
    }

    /// The only node with drives in use, if the Waiting drives can take their place.
    fn node_to_replace(&self) -> Option<NodeId> {
        let drives = self.in_state(Membership::In);
        let node = self.drives[drives.first()?].node;
        let is_alone = drives.iter().all(|id| self.drives[id].node == node);
        (is_alone && self.resizing_for(&MapEdit::Drain { drives: drives.into_iter().collect(), cancel: false }).is_ok()).then_some(node)
    }
}
