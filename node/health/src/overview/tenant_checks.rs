//! The warnings of what tenants lose while the store itself is well: dropped events, dropped log lines, and writes above a quota.
//!
//! Always holds: they are only warnings. A tenant can cause each of them, and must not hold up an upgrade that waits for `status`.

use super::judging::Finding;
use super::{ClusterView, Overview};
use crate::check::Subject;
use crate::usage::{Usage, UsageReport, UsageScope};
use control::directory::tenants::Quota;
use gateway::RecentDrops;
use node_local::plural::count;
use node_local::report::NodeReport;
use node_local::units::lasting;
use protocol::NodeId;
use runtime::time::Instant;
use std::time::Duration;

/// A quota refuses the write that does not fit, so it is seldom used to its last byte. The shipped alerts have the same threshold.
const FULL_RATIO: f64 = 0.9;

/// The quotas that are nearly used up.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct QuotaSurvey {
    /// Each account or bucket by its name for people, with the used part of its quota. The fullest is first.
    pub full: Vec<(String, f64)>,
    /// Why some quotas could not be checked.
    pub failure: Option<String>,
}

impl QuotaSurvey {
    fn of(report: &UsageReport) -> QuotaSurvey {
        // The number of buckets is left out: an account may well have all its buckets for good.
        let used = |name: String, usage: Option<&Usage>, quota: Quota| Some((name, usage?.quota_used_ratio(0, quota)));
        let accounts = report.accounts.iter().filter_map(|it| used(format!("account {}", it.name), it.usage.as_ref(), it.quota));
        let buckets = report.buckets.iter().filter_map(|it| used(format!("bucket {}", it.name), it.usage.as_ref(), it.quota));
        let mut full = Vec::from_iter(accounts.chain(buckets).filter(|(_, ratio)| *ratio > FULL_RATIO));
        full.sort_by(|a, b| b.1.total_cmp(&a.1));
        QuotaSurvey { full, failure: report.silent_partitions.first().map(|partition| format!("partition {partition} does not answer")) }
    }
}

impl ClusterView {
    /// What an overview has until [`count_objects`](Self::count_objects) asks. The root leader builds one every few seconds, so an
    /// overview itself must not list buckets.
    pub(super) fn unasked_quotas(&self) -> QuotaSurvey {
        let failure = self.may_have_quotas().then(|| "only `keepstone status` and the console ask for their usage".to_owned());
        QuotaSurvey { full: Vec::new(), failure }
    }

    /// Goes by the rows that the survey of the root group has just read.
    fn may_have_quotas(&self) -> bool {
        self.control.last_directory().is_none_or(|directory| !directory.all::<Quota>().is_empty())
    }

    /// Lists all buckets, but asks nothing in a store without quotas.
    #[runtime::boxed]
    pub(super) async fn survey_quotas(&self, deadline: Instant) -> QuotaSurvey {
        if !self.may_have_quotas() {
            return QuotaSurvey::default();
        }
        let walks = metadata::Walks::new(self.groups.clone());
        match UsageReport::fetch(&self.control, &walks, &UsageScope::WithQuota, deadline).await {
            Ok(report) => QuotaSurvey::of(&report),
            Err(error) => QuotaSurvey { full: Vec::new(), failure: Some(error.to_string()) },
        }
    }
}

impl Overview {
    pub(super) fn dropped_events(&self, node: NodeId, report: &NodeReport) -> Option<Finding> {
        self.drop_finding(node, report.facts.dropped_events.as_ref()?, "event", "Check its receiver, and see `keepstone webhook list`")
    }

    pub(super) fn dropped_log_lines(&self, node: NodeId, report: &NodeReport) -> Option<Finding> {
        self.drop_finding(node, report.facts.dropped_log_lines.as_ref()?, "access log line", "Remove that cause")
    }

    pub(super) fn full_quotas(&self) -> Vec<Finding> {
        let full = self.quotas.full.iter().map(|(name, ratio)| {
            let percent = (ratio * 100.0).floor();
            format!(
                "{name} has used {percent}% of its quota, above which writes are refused: see `keepstone usage` and `keepstone quota set`"
            )
        });
        let mut findings = Finding::of_cluster(full);
        // Another check reports the partitions that are known to be silent.
        let failure = self.quotas.failure.as_ref().filter(|_| self.silent.is_empty());
        findings.extend(failure.map(|why| Finding::unknown(Subject::Cluster, format!("not all quotas could be checked: {why}"))));
        findings
    }

    fn drop_finding(&self, node: NodeId, drops: &RecentDrops, noun: &str, advice: &str) -> Option<Finding> {
        (drops.count > 0).then(|| {
            let name = self.node_name(node);
            let dropped = count(drops.count, noun);
            let quiet = lasting(Duration::from_secs(drops.quiet_s));
            Finding::failed(node, format!("{name} has dropped {dropped} for good, the last {quiet} ago, because {}. {advice}", drops.cause))
        })
    }
}
