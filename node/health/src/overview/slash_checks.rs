//! The checks of `drop_leading_slash`, with which a node serves the key `/a` as `a`.

use super::Overview;
use super::judging::Finding;
use super::text::named;
use node_local::report::ReportAnswer;
use protocol::NodeId;
use std::collections::BTreeSet;

impl Overview {
    /// A node whose release does not know the setting takes keys literally, so it counts as one without it.
    pub(super) fn differing_slash_rules(&self) -> Vec<Finding> {
        let answering = self.nodes.iter().filter(|(_, answer)| !matches!(answer, ReportAnswer::Silent(_))).map(|(node, _)| *node);
        let is_on = |node: &NodeId| self.report_of(*node).is_some_and(|report| report.facts.drops_leading_slash == Some(true));
        let (on, off): (BTreeSet<NodeId>, BTreeSet<NodeId>) = answering.partition(is_on);
        if on.is_empty() || off.is_empty() {
            return Vec::new();
        }
        Finding::of_cluster([format!(
            "`drop_leading_slash` is on for {} and off for {}, so the key /a names another object on each: see `keepstone settings`. \
             An older release has it off until it is upgraded",
            named(&on),
            named(&off)
        )])
    }

    pub(super) fn unserved_slashes(&self) -> Vec<Finding> {
        let with_setting = self.facts().filter(|(_, facts)| facts.drops_leading_slash == Some(true));
        let unserved = with_setting.map(|(node, facts)| (*node, facts.slash_scan.clone().unwrap_or_default()));
        let finding = |(node, scan): (NodeId, gateway::SlashScan)| {
            let name = self.node_name(node);
            if let Some(found) = scan.found {
                let advice = "Turn `drop_leading_slash` off, rename or remove all such keys and policies, and turn it on again";
                return Finding::failed(node, format!("{name} refuses keys with a leading slash, because {found}. {advice}"));
            }
            let cause = scan.failure.unwrap_or_else(|| "wait, and run the command again".to_owned());
            Finding::unknown(node, format!("{name} answers 503 for keys with a leading slash until the store is scanned: {cause}"))
        };
        unserved.filter(|(_, scan)| !scan.is_clean).map(finding).collect()
    }
}
