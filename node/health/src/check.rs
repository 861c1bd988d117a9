//! The result of a health check. `overview/table.rs` lists the checks.
//!
//! Always holds: a result is unknown until evidence decides it, and codes never change.

use node_local::report::DriveReport;
use protocol::{DriveId, GroupId, NodeId};
use serde::{Serialize, Serializer};
use std::fmt;

/// What a check found, the worst last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckResult {
    Passed,
    /// Evidence is missing.
    #[default]
    Unknown,
    Failed,
}

/// What it means if a check does not pass.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Requests fail, or data may be lost.
    Critical,
    /// The store serves, with less safety or with work left undone.
    Problem,
    /// The store is well, but an operator should look.
    Warning,
    /// The store is well.
    Notice,
}

impl Severity {
    /// Whether a store is well only if such a check has passed.
    pub fn is_required(self) -> bool {
        matches!(self, Severity::Critical | Severity::Problem)
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// What a result is about. Displayed and serialized as `cluster`, or as a kind and a name, such as `drive:20`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Subject {
    Cluster,
    Zone(String),
    Node(NodeId),
    Drive(DriveId),
    Group(GroupId),
    Bucket(String),
    Class(String),
    /// An encryption key.
    Key(String),
}

impl From<NodeId> for Subject {
    fn from(node: NodeId) -> Subject {
        Subject::Node(node)
    }
}

impl From<DriveId> for Subject {
    fn from(drive: DriveId) -> Subject {
        Subject::Drive(drive)
    }
}

impl From<&DriveReport> for Subject {
    fn from(report: &DriveReport) -> Subject {
        Subject::Drive(DriveId(report.drive))
    }
}

impl From<GroupId> for Subject {
    fn from(group: GroupId) -> Subject {
        Subject::Group(group)
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::Cluster => f.write_str("cluster"),
            Subject::Zone(zone) => write!(f, "zone:{zone}"),
            Subject::Node(node) => write!(f, "node:{node}"),
            Subject::Drive(drive) => write!(f, "drive:{drive}"),
            Subject::Group(group) => write!(f, "group:{group}"),
            Subject::Bucket(bucket) => write!(f, "bucket:{bucket}"),
            Subject::Class(class) => write!(f, "class:{class}"),
            Subject::Key(key) => write!(f, "key:{key}"),
        }
    }
}

impl Serialize for Subject {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// One entry of `checks` in `status --json`. A check that passed has one row. Any other has one for each thing that it found.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct CheckRow {
    pub code: &'static str,
    pub subject: Subject,
    pub severity: Severity,
    pub result: CheckResult,
    /// For people: what holds, what is wrong, or which evidence is missing.
    pub text: String,
    /// For people: what to do if the check fails.
    pub remedy: &'static str,
    /// The code of the check that reports why this one's evidence is missing.
    pub waits_for: Option<&'static str>,
}
