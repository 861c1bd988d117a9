//! What an overview says about bucket replication.

use super::judging::Finding;
use super::metrics::Gauge;
use super::text::{lasting, size};
use super::{ClusterView, Overview};
use crate::health::check::{CheckResult, Subject};
use crate::plural::count;
use crate::replication::verifier::LinkVerifier;
use crate::replication::{LinkSummary, ReplicationLink, stranded};
use gateway::secret_keys::SecretKeys;
use placement::feature;
use runtime::time::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

const LAG_S_MAX: u64 = 3600;
/// The same while the remote fails. It leaves time for a restart there.
const STALLED_S_MAX: u64 = 300;
const UNVERIFIED_S_MAX: u64 = 3 * 86_400;

/// What can be wrong with a link. Each has a check.
#[derive(Clone, Copy, PartialEq)]
enum LinkFault {
    Unread,
    Late,
    Failing,
    Unverified,
}

impl ClusterView {
    #[doc(hidden)]
    pub fn link_verifier(&self, secret_keys: &SecretKeys) -> LinkVerifier {
        let (rpc, placement, groups) = (self.rpc.clone(), self.placement.clone(), self.groups.clone());
        LinkVerifier { rpc, placement, groups, secret_keys: secret_keys.clone() }
    }

    /// `None` if the root group does not answer.
    pub(super) async fn links(&self, deadline: Instant) -> Option<Vec<LinkSummary>> {
        if self.placement.level() < feature::REPLICATION {
            return Some(Vec::new());
        }
        let (mut links, walks) =
            (ReplicationLink::fetch_all(&self.placement, deadline).await.ok()?, metadata::Walks::new(self.groups.clone()));
        links.extend(stranded::fetch_forgotten(&self.placement, &walks, &links, deadline).await.ok()?);
        LinkSummary::fetch(&self.placement, &walks, &links, deadline).await.ok()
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

impl LinkSummary {
    /// Such as `up to date`, or `2 versions (1.0 MiB) pending, lag 5 seconds, 1 failed`.
    pub fn progress(&self) -> String {
        let (versions, bytes) = (count(self.pending_versions, "version"), size(self.pending_bytes));
        let parts = [
            (!self.all_counted).then(|| if self.is_stranded() { "stranded" } else { "not fully counted" }.to_owned()),
            self.disabled.then(|| "all rules disabled".to_owned()),
            self.backfilling.then(|| "backfilling".to_owned()),
            (self.pending_versions > 0).then(|| format!("{versions} ({bytes}) pending, lag {}", lasting(Duration::from_secs(self.lag_s)))),
            (self.failed_versions > 0).then(|| format!("{} failed", self.failed_versions)),
            self.differing_keys.filter(|keys| *keys > 0).map(|keys| format!("{} different", count(keys, "key"))),
        ];
        parts.into_iter().flatten().reduce(|text, part| format!("{text}, {part}")).unwrap_or_else(|| "up to date".to_owned())
    }

    /// What needs the operator, with advice: one line each.
    pub fn troubles(&self) -> Vec<String> {
        self.faults().into_iter().map(|(_, line)| line).collect()
    }

    fn faults(&self) -> Vec<(LinkFault, String)> {
        if let Some(problem) = self.problem.as_ref().filter(|_| self.is_stranded()) {
            return vec![(LinkFault::Late, format!("replication of {} to {} {problem}", self.bucket, self.remote))];
        }
        let command = |verb: &str| format!("`keepstone replication {verb} {}`", self.bucket);
        let (lag, resume) = (lasting(Duration::from_secs(self.lag_s)), command("resume"));
        let verify = command(if self.differing_by_bytes > 0 { "verify --bytes" } else { "verify" });
        let delay = match &self.problem {
            _ if self.paused_by_recovery => {
                Some(format!("is paused after a recovery, because the remote may be newer: compare with {verify}, then run {resume}"))
            }
            _ if self.paused => (self.lag_s > LAG_S_MAX).then(|| format!("is paused and {lag} behind: run {resume}")),
            Some(problem) => (self.lag_s > STALLED_S_MAX).then(|| format!("is stalled and {lag} behind: check the remote ({problem})")),
            None => (self.lag_s > LAG_S_MAX).then(|| format!("is {lag} behind: check the network and the rate in `keepstone remote list`")),
        };
        let unverified = self.unverified_s.filter(|age_s| *age_s > UNVERIFIED_S_MAX).map(Duration::from_secs);
        let differing = self.differing_keys.filter(|keys| *keys > 0).map(|keys| count(keys, "key"));
        let failed = (self.failed_versions > 0).then(|| count(self.failed_versions, "version"));
        let unread = "was not reported by all partitions, so it may be behind: run the command again";
        let lines = [
            (LinkFault::Unread, (!self.all_counted).then(|| unread.to_owned())),
            (LinkFault::Late, delay),
            (LinkFault::Failing, failed.map(|versions| format!("failed for {versions}: see {}", command("failed")))),
            (LinkFault::Unverified, differing.map(|keys| format!("has {keys} that the remote lacks or serves differently: see {verify}"))),
            (LinkFault::Unverified, unverified.map(|age| format!("has not been verified for {}: run {verify}", lasting(age)))),
        ];
        let link = format!("replication of {} to {}", self.bucket, self.remote);
        lines.into_iter().filter_map(|(fault, line)| Some((fault, format!("{link} {}", line?)))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_that_is_unknown_late_failing_or_unverified_is_not_well() {
        let well = || LinkSummary { all_counted: true, lag_s: 301, differing_keys: Some(0), ..LinkSummary::default() };
        assert!(well().troubles().is_empty() && LinkSummary { paused: true, ..well() }.troubles().is_empty());
        for (link, words) in [
            (LinkSummary::default(), "not reported"),
            (LinkSummary { lag_s: 3601, ..well() }, "60 minutes behind"),
            (LinkSummary { lag_s: 3601, paused: true, ..well() }, "resume"),
            (LinkSummary { paused: true, paused_by_recovery: true, ..well() }, "may be newer"),
            (LinkSummary { problem: Some("refused".into()), ..well() }, "refused"),
            (LinkSummary { failed_versions: 1, ..well() }, "failed for 1 version"),
            (LinkSummary { differing_keys: Some(2), ..well() }, "2 keys"),
            (LinkSummary { unverified_s: Some(4 * 86_400), ..well() }, "4 days"),
        ] {
            assert!(matches!(&link.troubles()[..], [line] if line.contains(words)), "{:?}", link.troubles());
        }
    }
}
