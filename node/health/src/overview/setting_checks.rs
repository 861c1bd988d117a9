//! The checks of the cluster's settings, and of nodes that serve plain HTTP beside others with TLS.

use super::judging::{Finding, some};
use super::text::named;
use super::{Overview, Root};
use control::feature::CLUSTER_SETTINGS;
use control::settings::{Behaviour, SettingKey, SettingsTables, Statement, UnsettledSetting};
use node_local::facts::NodeFacts;
use node_local::report::NodeReport;
use protocol::NodeId;
use std::collections::{BTreeMap, BTreeSet};

impl Overview {
    pub(super) fn unsettled_settings(&self, root: &Root) -> Vec<Finding> {
        let remedy = |command: String| match root.settings.is_open() {
            true => format!("choose with `keepstone settings {command}`"),
            false => format!("make their files alike and restart them, or run `keepstone settings {command}` at level {CLUSTER_SETTINGS}"),
        };
        let line = |UnsettledSetting { key, values }| {
            let mut users: BTreeMap<String, BTreeSet<NodeId>> = BTreeMap::new();
            for (node, value) in values {
                users.entry(key.print(&value)).or_default().insert(node);
            }
            let values = some(users.iter().map(|(value, nodes)| format!("{value:?} on {}", named(nodes))).collect(), "value").join("; ");
            format!("`{key}` is {values}. So the nodes behave differently: {}", remedy(format!("set {key}=VALUE")))
        };
        let mut lines = Vec::from_iter(root.settings.unsettled().into_iter().map(line));
        let holders = root.settings.differing_root_keys();
        if !holders.is_empty() {
            let pairs = holders.into_iter().map(|nodes| format!("one on {}", named(&BTreeSet::from_iter(nodes))));
            let pairs = some(pairs.collect(), "key").join("; ");
            let remedy = remedy("take root-key --from NODE".to_owned());
            lines.push(format!("the nodes have different root keys ({pairs}), and each accepts only its own: {remedy}"));
        }
        Finding::of_cluster(lines)
    }

    pub(super) fn closed_s3_port(&self, node: NodeId, report: &NodeReport) -> Option<Finding> {
        let why = report.facts.plain_refusal.as_ref()?.as_ref()?;
        Some(Finding::failed(node, format!("{} serves no S3: {why}", self.node_name(node))))
    }

    /// A node that keeps its port closed has no new statement, so it is not among these.
    pub(super) fn plain_nodes(&self, root: &Root) -> Vec<Finding> {
        let nodes_that = |is: fn(&Statement) -> bool| {
            let members = root.settings.statements.iter().filter(|(node, _)| self.map.node(**node).is_some());
            BTreeSet::from_iter(members.filter(|(_, stated)| is(stated)).map(|(node, _)| *node))
        };
        if nodes_that(|stated| stated.has_certificate).is_empty() {
            return Vec::new();
        }
        let advice = "give it a certificate, or set `plain = true` under `[s3]`, and restart it";
        let finding = |node: NodeId| {
            Finding::failed(node, format!("{} serves plain HTTP, although other nodes have TLS: {advice}", self.node_name(node)))
        };
        nodes_that(|stated| !stated.has_certificate && !stated.is_plain).into_iter().map(finding).collect()
    }
}

/// Why `node` does not go by what the root group has stored. Each change passes through such a moment, so it is only a notice.
pub(super) fn difference(tables: &SettingsTables, node: NodeId, facts: &NodeFacts) -> Option<&'static str> {
    let stated = tables.statements.get(&node).filter(|_| tables.is_open())?;
    // A node that has confirmed nothing is still starting.
    let confirmed = facts.settings_revision.filter(|confirmed| *confirmed > 0)?;
    if confirmed < tables.row.revision {
        return Some("it has not confirmed the newest settings");
    }
    let mut own = Behaviour::default();
    SettingKey::ALL.into_iter().for_each(|key| own.set(key, &stated.value(key)));
    let stored = tables.row.for_node(Some(stated)).over(&own).stand_in_rules().allows_single_copy();
    (facts.allows_single_copy? != stored).then_some("the root group has not stored its edit of `single_copy_writes`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_differs_while_it_lags_or_its_edit_of_single_copy_writes_is_not_stored() {
        let mut tables = SettingsTables { level: CLUSTER_SETTINGS, ..SettingsTables::default() };
        tables.state(NodeId(1), None, Statement::default());
        tables.row.revision = 5;
        let differs = |revision, allows| {
            let facts = NodeFacts { settings_revision: Some(revision), allows_single_copy: Some(allows), ..NodeFacts::default() };
            difference(&tables, NodeId(1), &facts).is_some()
        };
        assert_eq!([differs(5, false), differs(4, false), differs(5, true)], [false, true, true]);
    }
}
