//! The short answer to "is my data safe?", for a terminal and the console: verdict, protection, space, and one item for each cause.
//!
//! Always holds: it has one statement of protection, in which folders that share a disk are lost together.

use super::items::{Item, items};
use super::judging::JudgedCheck;
use super::readability::{Readability, may_lack_shards};
use super::{Overview, Root};
use crate::check::Severity;
use crate::survival::folders_per_disk;
use node_local::plural::count;
use serde::Serialize;
use std::fmt;

/// The notice that is a part of the statement of protection.
const DISKS_KNOWN: &str = "disks-known";

/// `summary` in the JSON. All of it is text for people.
#[derive(Serialize)]
pub(super) struct Summary {
    verdict: &'static str,
    objects: &'static str,
    protection: String,
    space: String,
    space_details: Vec<String>,
    metadata_copy: Option<String>,
    items: Vec<Item>,
    warnings: Vec<String>,
    notices: Vec<String>,
}

impl Overview {
    /// The lines that `keepstone status` prints on a terminal. `Display` has all details.
    pub fn brief_text(&self) -> String {
        self.summary().to_string()
    }

    pub(super) fn summary(&self) -> Summary {
        let checks = Vec::from_iter(self.judged(|_| true));
        let root = self.root.as_ref().ok();
        let readability = Readability::of(self, &checks);
        let lines = |severity: Severity| {
            let shown = checks.iter().filter(move |judged| judged.check.severity == severity && judged.check.code != DISKS_KNOWN);
            shown.flat_map(JudgedCheck::lines)
        };
        let upgrade = root.and_then(Root::level_notice);
        Summary {
            verdict: self.verdict(),
            objects: readability.statement(),
            protection: root.and_then(|root| self.protection(root, &checks)).unwrap_or_else(|| "unknown".to_owned()),
            space: self.capacity_line().unwrap_or_else(|| "unknown".to_owned()),
            space_details: self.space_lines(),
            metadata_copy: self.copy_state(),
            items: items(self, &checks, readability),
            warnings: lines(Severity::Warning).collect(),
            notices: lines(Severity::Notice).chain(upgrade).collect(),
        }
    }

    /// `None` unless all volumes were counted.
    fn protection(&self, root: &Root, checks: &[JudgedCheck]) -> Option<String> {
        let mut survival = root.survival()?;
        let folders = survival.losses.drives;
        if folders == 0 {
            return Some(survival.to_string());
        }
        let bound = if may_lack_shards(checks) { "at best, " } else { "" };
        let mut remarks = String::new();
        let per_disk = folders_per_disk(&self.nodes);
        if let Some(most) = per_disk.first().filter(|most| **most > 1) {
            // The disks with the most folders are the worst to lose. But no disk takes more than its node.
            let disks = (1..=per_disk.len()).take_while(|disks| per_disk[..*disks].iter().sum::<usize>() <= folders).count();
            survival.losses.drives = disks.max(survival.losses.nodes);
            if survival.losses.drives == 0 {
                let spare = count(folders as u64, "folder");
                return Some(format!("none against a disk failure: {most} folders share one disk, and {bound}the store can lose {spare}"));
            }
            remarks += " (folders that share a disk count as one drive)";
        }
        if checks.iter().any(|judged| judged.check.code == DISKS_KNOWN && !judged.findings.is_empty()) {
            remarks += ", unless drives share a disk that the kernel does not show";
        }
        let tolerance = root.layout.tolerance();
        if tolerance.writes < tolerance.reads && !survival.needs_failover {
            remarks += "; writes may stop sooner";
        }
        Some(format!("{bound}{survival}{remarks}"))
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}: {}", self.verdict, self.objects)?;
        writeln!(f, "protection  {}", self.protection)?;
        writeln!(f, "space       {}", self.space)?;
        self.space_details.iter().try_for_each(|line| writeln!(f, "            {line}"))?;
        self.items.iter().try_for_each(|item| write!(f, "\n{item}"))?;
        if !(self.warnings.is_empty() && self.notices.is_empty()) {
            writeln!(f)?;
        }
        self.warnings.iter().try_for_each(|line| writeln!(f, "warning: {line}"))?;
        self.notices.iter().try_for_each(|line| writeln!(f, "notice: {line}"))
    }
}
