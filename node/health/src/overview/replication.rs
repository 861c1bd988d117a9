//! What an overview says about bucket replication.

use super::judging::Finding;
use super::metrics::Gauge;
use super::{ClusterView, Overview};
use crate::check::{CheckResult, Subject};
use keys::secret_keys::SecretKeys;
use node_local::plural::count;
use node_replication::verifier::LinkVerifier;
use node_replication::{LinkFault, LinkSummary, ReplicationLink, stranded};
use runtime::time::Instant;
use std::collections::BTreeMap;

impl ClusterView {
    pub fn link_verifier(&self, secret_keys: &SecretKeys) -> LinkVerifier {
        let (rpc, control, groups) = (self.rpc.clone(), self.control.clone(), self.groups.clone());
        LinkVerifier { rpc, control, groups, secret_keys: secret_keys.clone() }
    }

    /// `None` if the root group does not answer.
    pub(super) async fn links(&self, deadline: Instant) -> Option<Vec<LinkSummary>> {
        let (mut links, walks) =
            (ReplicationLink::fetch_all(&self.control, deadline).await.ok()?, metadata::Walks::new(self.groups.clone()));
        links.extend(stranded::fetch_forgotten(&self.control, &walks, &links, deadline).await.ok()?);
        LinkSummary::fetch(&self.control, &walks, &links, deadline).await.ok()
    }
}

impl Overview {
    pub(super) fn unread_links(&self) -> Vec<Finding> {
        if self.links.is_none() && self.root.is_ok() {
            return vec![Finding::unknown(Subject::Cluster, "the state of replication could not be read in time: run the command again")];
        }
        self.links_with(LinkFault::Unread).into_iter().map(|finding| Finding { result: CheckResult::Unknown, ..finding }).collect()
    }

    pub(super) fn late_links(&self) -> Vec<Finding> {
        self.links_with(LinkFault::Late)
    }

    pub(super) fn failing_links(&self) -> Vec<Finding> {
        self.links_with(LinkFault::Failing)
    }

    pub(super) fn unverified_links(&self) -> Vec<Finding> {
        self.links_with(LinkFault::Unverified)
    }

    fn links_with(&self, wanted: LinkFault) -> Vec<Finding> {
        let findings = self.links.iter().flatten().flat_map(|link| {
            let faults = link.faults().into_iter().filter(move |(fault, _)| *fault == wanted);
            faults.map(|(_, line)| Finding::failed(Subject::Bucket(link.bucket.clone()), line))
        });
        findings.collect()
    }

    /// `None` without links.
    pub(super) fn replication_line(&self) -> Option<String> {
        let links = self.links.as_ref()?;
        let all = LinkSummary {
            lag_s: links.iter().map(|link| link.lag_s).max()?,
            all_counted: links.iter().all(|link| link.all_counted),
            disabled: links.iter().all(|link| link.disabled),
            backfilling: links.iter().any(|link| link.backfilling),
            pending_versions: links.iter().map(|link| link.pending_versions).sum(),
            pending_bytes: links.iter().map(|link| link.pending_bytes).sum(),
            failed_versions: links.iter().map(|link| link.failed_versions).sum(),
            differing_keys: Some(links.iter().filter_map(|link| link.differing_keys).sum()),
            ..LinkSummary::default()
        };
        let paused = links.iter().filter(|link| link.paused).count();
        let paused = if paused > 0 { format!(" ({paused} paused)") } else { String::new() };
        let disabled = links.iter().filter(|link| link.disabled).count();
        let disabled = if disabled > 0 && !all.disabled { format!(" ({disabled} disabled)") } else { String::new() };
        Some(format!("replication: {}{paused}{disabled}, {}", count(links.len() as u64, "link"), all.progress()))
    }

    /// By remote, because the names of buckets stay out of metrics. A remote with a link that was not counted has no figures.
    pub(super) fn link_gauges(&self) -> [Gauge; 7] {
        let mut remotes: BTreeMap<_, Vec<&LinkSummary>> = BTreeMap::new();
        for link in self.links.iter().flatten() {
            remotes.entry(vec![("account", link.account.clone()), ("remote", link.remote.clone())]).or_default().push(link);
        }
        remotes.retain(|_, links| links.iter().all(|link| link.all_counted));
        let folded = |figure: fn(&LinkSummary) -> u64, fold: fn(u64, u64) -> u64| -> Vec<_> {
            remotes.iter().map(|(labels, links)| (labels.clone(), links.iter().copied().map(figure).fold(0, fold) as f64)).collect()
        };
        let sum = |figure: fn(&LinkSummary) -> u64| folded(figure, u64::saturating_add);
        [
            ("replication_lag_seconds", "How long the oldest pending version has waited", folded(|link| link.lag_s, u64::max)),
            ("replication_pending_versions", "Versions that are still to be sent", sum(|link| link.pending_versions)),
            ("replication_pending_bytes", "Their object bytes", sum(|link| link.pending_bytes)),
            ("replication_failed_versions", "Versions that could not be sent", sum(|link| link.failed_versions)),
            ("replication_sent_bytes", "Object bytes that the present links have sent", sum(|link| link.sent_bytes)),
            ("replication_paused_links", "Links that wait for `replication resume`", sum(|link| link.paused.into())),
            ("replication_differing_keys", "As the last verification found", sum(|link| link.differing_keys.unwrap_or(0))),
        ]
    }
}
