//! Groups the findings of the required checks by cause. One dead drive fails several checks, but is one thing to mend. Pure.
//!
//! An *item* is a cause, with the findings that follow from it as its *consequences*. A finding follows from an earlier one about the same
//! drive, or as [`CONSEQUENCES`] and [`is_loss_undecided`] say. Any other is a cause itself.
//!
//! Always holds: every required check that has found something is in an item. An item's command changes nothing.

use super::Overview;
use super::judging::{Check, Finding, JudgedCheck, NAMED_MAX, some};
use super::readability::Readability;
use crate::check::{CheckResult, Severity, Subject};
use node_local::drives::ClosedReason;
use node_local::plural::count;
use protocol::DriveId;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;

type Codes = &'static [&'static str];

/// The checks that find a node or drive out of service.
const OUTAGES: Codes = &["node-answers", "node-reports", "drive-reported", "drive-online", "drive-rebuilt"];

/// Checks that fail as a consequence, and the checks besides [`OUTAGES`] that find their causes. A cause stands in an earlier row, or in none.
const CONSEQUENCES: &[(Codes, Codes)] = &[
    (&["mirror-runs", "mirror-takes-writes"], &["raft-log-present", "replica-runs"]),
    (&["root-answers", "partition-answers"], &["mirror-runs", "metadata-current", "raft-log-present", "replica-runs"]),
    (&["store-writable", "class-writable"], &["drive-has-space"]),
    (&["volumes-whole"], &["slots-opened", "slots-sound", "drive-sound"]),
    (&["slots-settled", "rebuilds-unblocked"], &["slots-sound", "drive-sound", "volumes-whole", "drains-ended"]),
    (&["groups-whole", "voters-enough"], &["raft-log-present", "replica-runs", "voter-follows", "mirror-takes-writes"]),
    (&["volumes-spread", "objects-in-class"], &[]),
    (
        &["requests-succeed"],
        &["root-answers", "partition-answers", "store-writable", "transit-keys-usable", "drive-writes", "slots-opened"],
    ),
];

/// The effect of this check depends on what still fits: see [`Overview::refusal`].
const OF_REFUSAL: Codes = &["store-writable"];

/// What clients notice if these checks fail, the worst first.
const EFFECTS: &[(Codes, &str)] = &[
    (&["mirror-runs", "root-answers"], "writes and many reads fail"),
    (&["metadata-current", "partition-answers"], "requests that need this metadata fail"),
    (&["permissions-confirmed"], "most access keys are refused"),
    (&["objects-readable", "keys-usable"], "reads of these objects fail"),
    (&["transit-keys-usable"], "requests for objects under this key fail"),
    (&["mirror-takes-writes"], "writes are refused"),
    (OF_REFUSAL, "writes are refused"),
    (&["class-writable"], "that class refuses writes, or at least large ones"),
    (&["requests-succeed"], "some kinds of request keep failing"),
    (&["restore-reached-all", "replicas-agree", "copy-not-ahead", "metadata-trusted"], "acknowledged writes may be missing"),
    (&["recovery-confirmed", "orphans-few"], "acknowledged writes may be missing"),
    (&["fingerprint-matches"], "requests to this node fail"),
    (&["nodes-connected", "drive-writes", "slots-opened", "clock-near-median"], "some requests may fail"),
    (&["replication-current", "replication-complete", "replication-verified"], "the remote may lack versions"),
    (&["declaration-applied"], "a declared bucket, key or right may be missing"),
    (&["minio-converted"], "some of MinIO's objects may be missing"),
];

/// One cause. All but `checks` is text for people.
#[derive(Serialize)]
pub(super) struct Item {
    /// What has happened.
    text: String,
    consequences: Vec<String>,
    /// What clients notice.
    clients: &'static str,
    /// What to run next. `None` if `text` says so itself, with the conditions that its command has.
    command: Option<&'static str>,
    /// The codes of the cause and its consequences.
    checks: Vec<&'static str>,
}

/// The items of `seen`, the critical ones first. `checks` are all its checks.
pub(super) fn items(seen: &Overview, checks: &[JudgedCheck], readability: Readability) -> Vec<Item> {
    let mut required = Vec::from_iter(checks.iter().filter(|judged| judged.check.severity.is_required()));
    // Causes are placed before what may follow from them.
    required.sort_by_key(|judged| (is_loss_undecided(judged.check, judged.result()), row_of(judged.check)));
    let closed = BTreeMap::from_iter(seen.closed());
    let mut groups: Vec<FindingGroup<'_>> = Vec::new();
    for judged in required {
        let check = judged.check;
        let groups_max = groups.len() + NAMED_MAX;
        let mut omitted = 0;
        for finding in &judged.findings {
            let has_room = groups.len() < groups_max;
            let mut causes = groups.iter_mut().filter(|group| group.explains(seen, check, finding));
            if let Some(group) = causes.next() {
                // Volumes and groups are counted for the whole cluster, so no share can be given to each cause.
                let prefix = if causes.next().is_some() { "with the other faults: " } else { "" };
                group.consequences.push(format!("{prefix}{}", consequence_text(check, finding)));
                group.findings.push((check, finding));
            } else if has_room {
                let text = drive_text(seen, &closed, check, finding).unwrap_or_else(|| finding.text.clone());
                groups.push(FindingGroup { text, consequences: Vec::new(), findings: vec![(check, finding)] });
            } else {
                omitted += 1;
            }
        }
        if let Some(last) = groups.last_mut().filter(|_| omitted > 0) {
            last.text += &format!(" (and {} of this kind)", count(omitted, "more fault"));
        }
    }
    groups.sort_by_key(|group| !group.is_critical());
    let is_serving = !groups.iter().any(|group| group.is_critical() || group.has(&["requests-succeed"]));
    groups.into_iter().map(|group| group.into_item(seen, readability, is_serving)).collect()
}

/// An item in the making.
struct FindingGroup<'a> {
    text: String,
    consequences: Vec<String>,
    /// The first is the cause.
    findings: Vec<(&'static Check, &'a Finding)>,
}

impl FindingGroup<'_> {
    fn explains(&self, seen: &Overview, check: &Check, finding: &Finding) -> bool {
        if is_loss_undecided(check, finding.result) {
            return self.has(OUTAGES);
        }
        if let Some(row) = row_of(check) {
            let is_alike = self.findings[0].0.code == check.code;
            return is_alike || self.has(OUTAGES) || self.has(CONSEQUENCES[row].1);
        }
        if let ("state-folder-writes", Subject::Node(node), Subject::Drive(drive)) =
            (check.code, &finding.subject, &self.findings[0].1.subject)
        {
            return self.has(OUTAGES) && seen.is_state_beside(*node, *drive);
        }
        let Subject::Drive(drive) = finding.subject else { return false };
        let node = seen.map.drive(drive).map(|(node, _)| node).filter(|_| self.has(OUTAGES));
        let (cause_check, cause) = self.findings[0];
        match &cause.subject {
            // A critical finding that names a drive is about the store's metadata, and has a remedy of its own.
            _ if check.severity == Severity::Critical || cause_check.severity == Severity::Critical => false,
            Subject::Drive(id) => *id == drive,
            Subject::Node(id) => node.is_some_and(|node| node.id == *id),
            Subject::Zone(zone) => node.is_some_and(|node| node.zone == *zone),
            _ => false,
        }
    }

    fn has(&self, codes: &[&str]) -> bool {
        self.findings.iter().any(|(check, _)| codes.contains(&check.code))
    }

    fn is_critical(&self) -> bool {
        self.findings.iter().any(|(check, _)| check.severity == Severity::Critical)
    }

    /// `is_serving`: no critical check of the store has found anything, and no kind of request keeps failing.
    fn into_item(self, seen: &Overview, readability: Readability, is_serving: bool) -> Item {
        let mut checks = Vec::from_iter(self.findings.iter().map(|(check, _)| check.code));
        checks.dedup();
        Item {
            clients: self.clients(seen, readability, is_serving),
            command: self.command().filter(|_| readability != Readability::Unasked),
            text: self.text,
            consequences: some(self.consequences, "consequence"),
            checks,
        }
    }

    fn clients(&self, seen: &Overview, readability: Readability, is_serving: bool) -> &'static str {
        let fails =
            |codes: Codes| self.findings.iter().any(|(check, found)| found.result == CheckResult::Failed && codes.contains(&check.code));
        if let Some((codes, effect)) = EFFECTS.iter().find(|(codes, _)| fails(codes)) {
            return seen.root.as_ref().ok().filter(|_| *codes == OF_REFUSAL).map_or(*effect, |root| seen.refusal(root));
        }
        match readability {
            Readability::Unasked => "unknown",
            _ if self.is_critical() => "some requests may fail",
            Readability::NotAll if self.has(OUTAGES) || self.has(&["volumes-whole"]) => "some reads fail",
            _ if self.has(&["node-answers", "node-reports"]) => "those that connect there must use another node",
            Readability::All | Readability::AllButAcknowledged if is_serving => "reads and writes go on",
            _ => "no effect of this alone is known",
        }
    }

    fn command(&self) -> Option<&'static str> {
        let advises = |command: &str| self.findings.iter().any(|(check, _)| check.remedy.contains(command));
        if self.text.contains("`keepstone ") {
            return None;
        }
        let advised = ["keepstone recover --finish", "keepstone recover"].into_iter().find(|command| advises(command));
        let is_drive = matches!(self.findings[0].1.subject, Subject::Drive(_));
        advised.or(Some(if is_drive && !self.has(OUTAGES) { "keepstone drive list" } else { "keepstone status --verbose" }))
    }
}

/// An outage can start a search for lost objects. The search is its consequence, whereas a loss that it finds has a remedy of its own.
fn is_loss_undecided(check: &Check, result: CheckResult) -> bool {
    check.code == "objects-readable" && result == CheckResult::Unknown
}

/// Its position in [`CONSEQUENCES`].
fn row_of(check: &Check) -> Option<usize> {
    CONSEQUENCES.iter().position(|(codes, _)| codes.contains(&check.code))
}

/// A drive that is out of service, with the word that `drive list` has for it. The choice of a remedy is left to `recover`.
fn drive_text(seen: &Overview, closed: &BTreeMap<DriveId, String>, check: &Check, finding: &Finding) -> Option<String> {
    let Subject::Drive(drive) = finding.subject else { return None };
    let name = seen.name(drive);
    match (check.code, closed.get(&drive)) {
        ("drive-online" | "drive-rebuilt", Some(why)) if ClosedReason::decode(why) == Some(ClosedReason::Hangs) => {
            Some(format!("{name} is hung: check its disk and the kernel's log"))
        }
        ("drive-online" | "drive-rebuilt", Some(why)) => Some(format!("{name} is offline: {why}")),
        ("drive-rebuilt", None) => Some(format!("{name} is lost, and what it held is not rebuilt yet")),
        _ => None,
    }
}

/// Without the parts that the cause above it already says.
fn consequence_text(check: &Check, finding: &Finding) -> String {
    match (check.code, &finding.subject) {
        ("drive-rebuilt", Subject::Drive(drive)) => format!("what drive {drive} held is not rebuilt yet"),
        ("root-answers", _) if finding.result == CheckResult::Failed => "the metadata has no majority online".to_owned(),
        ("partition-answers", Subject::Group(group)) => format!("metadata group {group} does not answer"),
        _ => finding.text.clone(),
    }
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "* {}", self.text)?;
        self.consequences.iter().try_for_each(|line| writeln!(f, "    - {line}"))?;
        writeln!(f, "  clients   {}", self.clients)?;
        self.command.iter().try_for_each(|command| writeln!(f, "  run       {command}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tables_name_checks_that_exist() {
        let lists = CONSEQUENCES.iter().flat_map(|(codes, causes)| [*codes, *causes]).chain(EFFECTS.iter().map(|(codes, _)| *codes));
        for code in lists.flatten().chain(OUTAGES) {
            assert!(crate::overview::check_codes().contains(code), "{code}");
        }
    }
}
