//! A check, the inputs that it needs, and how it comes to a result.
//!
//! Always holds: a check passes only if all its inputs are complete and its judge finds nothing. A judge also runs on incomplete inputs,
//! so a part that does not answer hides no failure of another.

use super::{Overview, Root};
use crate::check::{CheckResult, CheckRow, Severity, Subject};
use node_local::plural::count;
use node_local::report::{DriveReport, NodeReport, ReportAnswer};
use protocol::NodeId;

/// Lines of one kind in a text.
pub(super) const NAMED_MAX: usize = 8;
/// Rows of one check in the JSON.
const ROWS_MAX: usize = 100;

/// A source of evidence.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Input {
    RootGroup,
    Rows,
    Nodes,
    Drives,
    Partitions,
    Volumes,
    Splits,
    Links,
}

impl Input {
    /// What it is, for people.
    pub(super) fn name(self) -> &'static str {
        match self {
            Input::RootGroup => "the root group",
            Input::Rows => "the root group's rows",
            Input::Nodes => "all nodes",
            Input::Drives => "all drives",
            Input::Partitions => "all partitions",
            Input::Volumes => "the count of volumes",
            Input::Splits => "the state of splits",
            Input::Links => "the state of replication",
        }
    }

    /// If it is incomplete: the code of the required check that says why.
    fn gap(self, seen: &Overview) -> Option<&'static str> {
        let is_silent = |node: NodeId| matches!(seen.nodes.get(&node), Some(ReportAnswer::Silent(_)) | None);
        match (self, &seen.root) {
            (Input::Nodes, _) => {
                let node = seen.map.nodes.iter().find(|node| is_silent(node.id))?;
                Some(if seen.unreported.contains_key(&node.id) { "node-reports" } else { "node-answers" })
            }
            (Input::Drives, _) => Input::Nodes.gap(seen).or_else(|| (!seen.unreported_drives().is_empty()).then_some("drive-reported")),
            (_, Err(_)) => Some("root-answers"),
            (Input::RootGroup, Ok(_)) => None,
            (Input::Rows, Ok(_)) => (!seen.undecodable.is_empty()).then_some("rows-decoded"),
            (Input::Partitions, Ok(_)) => (!seen.silent.is_empty()).then_some("partition-answers"),
            (Input::Volumes, Ok(root)) => root.uncounted.then_some("volumes-counted"),
            (Input::Splits, Ok(root)) => root.splits.failure.is_some().then_some("splits-read"),
            (Input::Links, Ok(_)) if seen.links.iter().flatten().any(|link| link.is_stranded()) => Some("replication-current"),
            (Input::Links, Ok(_)) => (!seen.unread_links().is_empty()).then_some("replication-read"),
        }
    }
}

/// Why a check does not pass for one subject.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Finding {
    pub subject: Subject,
    pub result: CheckResult,
    /// One line, with the effect and what to do.
    pub text: String,
}

impl Finding {
    pub(super) fn failed(subject: impl Into<Subject>, text: impl Into<String>) -> Finding {
        Finding { result: CheckResult::Failed, ..Finding::unknown(subject, text) }
    }

    pub(super) fn unknown(subject: impl Into<Subject>, text: impl Into<String>) -> Finding {
        Finding { subject: subject.into(), result: CheckResult::default(), text: text.into() }
    }

    /// A failure of the whole cluster for each of `texts`.
    pub(super) fn of_cluster(texts: impl IntoIterator<Item = impl Into<String>>) -> Vec<Finding> {
        texts.into_iter().map(|text| Finding::failed(Subject::Cluster, text)).collect()
    }
}

/// The pure function of a check. What it is handed is an input of the check.
#[derive(Clone, Copy)]
pub(super) enum Judge {
    Whole(fn(&Overview) -> Vec<Finding>),
    WithRoot(fn(&Overview, &Root) -> Vec<Finding>),
    EachNode(fn(&Overview, NodeId, &NodeReport) -> Option<Finding>),
    EachOpenDrive(fn(&Overview, &DriveReport) -> Option<Finding>),
}

/// One row of the table.
#[derive(Clone, Copy)]
pub(super) struct Check {
    pub code: &'static str,
    pub severity: Severity,
    judge: Judge,
    needs: &'static [Input],
    /// What holds if it passes.
    pub claim: &'static str,
    pub remedy: &'static str,
    /// The page of the manual that says more, from `docs/operating/`.
    pub page: Option<&'static str>,
    noun: &'static str,
    /// If set, `ok-to-stop` refuses with these words, after the name of a node or drive. Findings on the nodes to be stopped do not count.
    pub against_stopping: Option<&'static str>,
}

impl Check {
    pub(super) const fn new(code: &'static str, severity: Severity, judge: Judge) -> Check {
        Check { code, severity, judge, needs: &[], claim: "", remedy: "", page: None, noun: "such line", against_stopping: None }
    }

    pub(super) const fn says(self, claim: &'static str, remedy: &'static str) -> Check {
        Check { claim, remedy, ..self }
    }

    pub(super) const fn see(self, page: &'static str) -> Check {
        Check { page: Some(page), ..self }
    }

    /// The inputs that its judge reads, beyond the one that it is handed.
    pub(super) const fn needs(self, needs: &'static [Input]) -> Check {
        Check { needs, ..self }
    }

    /// A long list ends with `and 3 more NOUNs`.
    pub(super) const fn counts(self, noun: &'static str) -> Check {
        Check { noun, ..self }
    }

    pub(super) const fn forbids_stopping(self, words: &'static str) -> Check {
        Check { against_stopping: Some(words), ..self }
    }

    pub(super) fn inputs(&self) -> impl Iterator<Item = Input> {
        let handed = match self.judge {
            Judge::Whole(_) => None,
            Judge::WithRoot(_) => Some(Input::RootGroup),
            Judge::EachNode(_) => Some(Input::Nodes),
            Judge::EachOpenDrive(_) => Some(Input::Drives),
        };
        handed.into_iter().chain(self.needs.iter().copied())
    }

    pub(super) fn run(&'static self, seen: &Overview) -> JudgedCheck {
        let findings = match self.judge {
            Judge::Whole(judge) => judge(seen),
            Judge::WithRoot(judge) => seen.root.iter().flat_map(|root| judge(seen, root)).collect(),
            Judge::EachNode(judge) => seen.reports().filter_map(|(node, report, _)| judge(seen, node, report)).collect(),
            Judge::EachOpenDrive(judge) => seen.open_drives().filter_map(|drive| judge(seen, drive)).collect(),
        };
        JudgedCheck { check: self, findings, gap: self.inputs().find_map(|input| Some((input, input.gap(seen)?))) }
    }
}

/// A check that has run.
pub(super) struct JudgedCheck {
    pub check: &'static Check,
    pub findings: Vec<Finding>,
    /// The first incomplete input, and the code of the check that says why.
    pub gap: Option<(Input, &'static str)>,
}

impl JudgedCheck {
    pub(super) fn result(&self) -> CheckResult {
        let of_inputs = if self.gap.is_none() { CheckResult::Passed } else { CheckResult::Unknown };
        self.findings.iter().map(|finding| finding.result).fold(of_inputs, Ord::max)
    }

    /// A gap has no line: another check reports its cause.
    pub(super) fn lines(&self) -> Vec<String> {
        self.shortened(self.findings.iter().map(|finding| finding.text.clone()).collect())
    }

    pub(super) fn shortened(&self, lines: Vec<String>) -> Vec<String> {
        some(lines, self.check.noun)
    }

    pub(super) fn rows(&self) -> Vec<CheckRow> {
        let Check { code, severity, claim, remedy, noun, .. } = *self.check;
        let row = |subject, result, text| CheckRow { code, subject, severity, result, text, remedy, waits_for: None };
        if self.findings.is_empty() {
            let text = self.gap.map_or_else(|| claim.to_owned(), |(input, _)| format!("not checked, as it needs {}", input.name()));
            return vec![CheckRow { waits_for: self.gap.map(|(_, cause)| cause), ..row(Subject::Cluster, self.result(), text) }];
        }
        let (listed, rest) = self.findings.split_at(self.findings.len().min(ROWS_MAX));
        let rest = rest.iter().map(|finding| finding.result).max().map(|result| row(Subject::Cluster, result, and_more(rest.len(), noun)));
        listed.iter().map(|finding| row(finding.subject.clone(), finding.result, finding.text.clone())).chain(rest).collect()
    }
}

/// The first of them, and how many more there are.
pub(super) fn some(mut lines: Vec<String>, noun: &str) -> Vec<String> {
    if lines.len() > NAMED_MAX {
        let more = lines.split_off(NAMED_MAX - 1).len();
        lines.push(and_more(more, noun));
    }
    lines
}

fn and_more(number: usize, noun: &str) -> String {
    format!("and {}", count(number as u64, &format!("more {noun}")))
}
