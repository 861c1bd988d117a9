//! [`Sequence`]: what an operator does, as data. Saved, it has one step of JSON on each line.
//!
//! Nodes and drives are counted from 1, as in configuration files.

use serde::{Deserialize, Serialize};

/// The nodes that the cluster is founded with: two in each of three zones.
pub(super) const MEMBERS: [usize; 6] = [1, 2, 3, 4, 5, 6];
/// The members, and three machines that the operator may try to add.
pub(super) const MACHINES: usize = 9;
/// The drives of each node.
pub(super) const DRIVES: [usize; 2] = [1, 2];
const STEPS_MAX: usize = 500;

/// Steps in order. They include [`Step::Found`], and the last is a [`Step::Check`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Sequence {
    pub steps: Vec<Step>,
}

/// One action of the operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Step {
    /// Bootstrap and start the members, and store the first objects.
    Found,
    /// Change the files on these machines. Each has its own copies.
    Edit { nodes: Vec<usize>, edit: Edit },
    /// Use the released binary, or the tested one, for the next starts and commands.
    Install { nodes: Vec<usize>, released: bool },
    /// Send SIGTERM, and wait.
    Stop(Vec<usize>),
    /// Send SIGKILL.
    Kill(Vec<usize>),
    /// Start the nodes in this order. Each may refuse.
    Start(Vec<usize>),
    /// `keepstone bootstrap`, which may refuse.
    Bootstrap(Vec<usize>),
    /// Empty these drive folders.
    Wipe { node: usize, drives: Vec<usize> },
    /// `keepstone metadata-group replace` for the drive that was in this folder at the founding. It must succeed.
    GroupReplace { node: usize, drive: usize },
    /// `keepstone drive replace` for these folders at once, and start the node if it is down. It must succeed.
    DriveReplace { node: usize, drives: Vec<usize> },
    /// Wipe a machine, bootstrap it and start it. If Keepstone refuses, replace its drives as the manual says.
    Renew(usize),
    /// `keepstone access-key rotate` on this machine. The first rotation creates the identity.
    RotateIdentity(usize),
    /// Create a bucket for all later objects, through the running node with the highest number.
    NewBucket,
    /// Store new objects through every running node. Requests may fail.
    Write,
    /// Leave the cluster alone for so many seconds.
    Wait(u8),
    /// Every member that was not stopped serves, and everything acknowledged is there.
    Check,
}

/// A change of `cluster.toml` or `node.toml`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Edit {
    /// `drives` of every node in the cluster file.
    Drives(u8),
    Partitions(u8),
    Scheme(String),
    Region(String),
    /// Move a node to the zone with this number; 0 to 2 exist.
    Zone {
        node: usize,
        zone: u8,
    },
    /// Append entries to the cluster file. A member is then listed twice.
    AddNodes(Vec<usize>),
    RemoveNode(usize),
    ReverseNodes,
    /// The id of another cluster.
    ClusterId,
    /// The node file claims to be this node's.
    NodeId(usize),
    AddFolder,
    /// Leave out the last folder.
    RemoveFolder,
    ReverseFolders,
    /// Both files as they were at the founding.
    Restore,
}

impl Sequence {
    /// The text of a saved sequence.
    pub(super) fn to_lines(&self) -> String {
        self.steps.iter().map(|step| step.to_line() + "\n").collect()
    }

    /// Reads a saved sequence, which may have been edited. The error names the line.
    pub(super) fn from_lines(text: &str) -> Result<Sequence, String> {
        let mut steps = Vec::new();
        for (line, number) in text.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty()) {
            let step: Step = serde_json::from_str(line).map_err(|error| format!("line {number}: {error}"))?;
            if !step.is_in_bounds() {
                return Err(format!("line {number}: name nodes from 1 to {MACHINES}, and drives from 1 to {}", DRIVES.len()));
            }
            steps.push(step);
        }
        let first = steps.iter().find(|step| !matches!(step, Step::Install { .. }));
        let foundings = steps.iter().filter(|step| **step == Step::Found).count();
        if first != Some(&Step::Found) || foundings > 1 || steps.last() != Some(&Step::Check) || steps.len() > STEPS_MAX {
            return Err(format!("begin with one \"found\" (after any \"install\"), end with \"check\", and use at most {STEPS_MAX} steps"));
        }
        Ok(Sequence { steps })
    }

    /// Whether it needs the released binary.
    pub(super) fn uses_release(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Install { released: true, .. }))
    }
}

impl Step {
    /// As it is saved and printed.
    pub(super) fn to_line(&self) -> String {
        serde_json::to_string(self).expect("a step has only plain fields")
    }

    /// Edits the files of `nodes`, and restarts these nodes together.
    pub(super) fn reconfigure(nodes: &[usize], edit: Edit) -> [Step; 3] {
        [Step::Edit { nodes: nodes.to_vec(), edit }, Step::Stop(nodes.to_vec()), Step::Start(nodes.to_vec())]
    }

    fn is_in_bounds(&self) -> bool {
        let within = |numbers: &[usize], last| !numbers.is_empty() && numbers.iter().all(|number| (1..=last).contains(number));
        let exist = |nodes: &[usize]| within(nodes, MACHINES);
        match self {
            Step::Edit { nodes, edit: Edit::AddNodes(added) } => exist(nodes) && exist(added),
            Step::Edit { nodes, edit: Edit::Zone { node, .. } | Edit::RemoveNode(node) | Edit::NodeId(node) } => {
                exist(nodes) && exist(&[*node])
            }
            Step::Edit { nodes, .. } | Step::Install { nodes, .. } => exist(nodes),
            Step::Stop(nodes) | Step::Kill(nodes) | Step::Start(nodes) | Step::Bootstrap(nodes) => exist(nodes),
            Step::Wipe { node, drives } | Step::DriveReplace { node, drives } => exist(&[*node]) && within(drives, DRIVES.len()),
            Step::GroupReplace { node, drive } => exist(&[*node]) && DRIVES.contains(drive),
            Step::Renew(node) | Step::RotateIdentity(node) => exist(&[*node]),
            Step::Found | Step::NewBucket | Step::Write | Step::Wait(_) | Step::Check => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_line_is_named() {
        let with = |line: &str| Sequence::from_lines(&format!("\"found\"\n{line}\n\"check\"\n"));
        assert_eq!(with(r#"{"kill":[9]}"#).unwrap().steps[1], Step::Kill(vec![9]));
        for line in [r#"{"kill":[0]}"#, r#"{"renew":10}"#, r#"{"wipe":{"node":1,"drives":[3]}}"#, r#""dance""#] {
            assert!(with(line).unwrap_err().starts_with("line 2: "), "{line}");
        }
    }

    #[test]
    fn a_sequence_that_could_not_fail_is_refused() {
        for text in ["", "\"found\"", "\"check\""] {
            assert!(Sequence::from_lines(text).is_err(), "{text}");
        }
    }
}
