//! What the status says about one link: its progress, and its faults with advice.

use crate::LinkSummary;
use node_local::plural::count;
use node_local::units::{lasting, size};
use std::time::Duration;

const LAG_S_MAX: u64 = 3600;
/// The same while the remote fails. It leaves time for a restart there.
const STALLED_S_MAX: u64 = 300;
const UNVERIFIED_S_MAX: u64 = 3 * 86_400;

/// What can be wrong with a link. Each has a check.
#[derive(Clone, Copy, PartialEq)]
pub enum LinkFault {
    Unread,
    Late,
    Failing,
    Unverified,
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

    /// The lines of [`troubles`](Self::troubles), each with its kind.
    pub fn faults(&self) -> Vec<(LinkFault, String)> {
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
