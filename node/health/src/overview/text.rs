//! An overview as text: the verdict, the problems, then a summary. It stays short however large the cluster is.

use super::{Overview, Root};
use crate::check::{CheckResult, Severity};
use crate::survival::traced_shared_disks;
use node_local::plural::count;
use node_local::units::{lasting, size};
use protocol::{NodeId, Scheme};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// Nodes that one line names.
const NAMED_MAX: usize = 8;

impl fmt::Display for Overview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.verdict())?;
        self.problems(f)?;
        writeln!(f, "{}", self.extent())?;
        if let Ok(root) = &self.root {
            let uncounted = if root.uncounted { " (and more, which were not counted in time)" } else { "" };
            if root.volumes.lacking == 0 {
                writeln!(f, "{}{uncounted}", root.volumes.describe("volume", "drive"))?;
            }
            if root.groups.lacking == 0 {
                writeln!(f, "{}", root.groups.describe("metadata group", "replica"))?;
            }
            let survival = root.survival();
            survival.iter().try_for_each(|survival| writeln!(f, "{survival}"))?;
            writeln!(f, "{}", root.layout.tolerance().statement(survival.map_or(0, |survival| survival.losses.drives)))?;
            traced_shared_disks(&self.nodes).iter().try_for_each(|line| writeln!(f, "{line}"))?;
            self.stand_ins(root, f)?;
            root.classes.notices(root.layout.class).try_for_each(|line| writeln!(f, "{line}"))?;
            root.splits.lines().iter().try_for_each(|line| writeln!(f, "{line}"))?;
            root.backups.line().iter().try_for_each(|line| writeln!(f, "{line}"))?;
        }
        self.copy_state().iter().try_for_each(|state| writeln!(f, "metadata copy: {state}"))?;
        if let Some(copies) = self.file_copies().filter(|copies| copies.folders > 1) {
            writeln!(f, "the store's secret and other files: in {} of {} folders", copies.kept, copies.folders)?;
        }
        self.capacity_line().iter().try_for_each(|line| writeln!(f, "{line}"))?;
        self.space_lines().iter().try_for_each(|line| writeln!(f, "{line}"))?;
        // Sums over no report would read as an empty, undamaged store.
        if self.reports().next().is_some() {
            self.bytes(f)?;
            self.scrub(f)?;
        }
        self.replication_line().iter().try_for_each(|line| writeln!(f, "{line}"))?;
        let clocks = self.clocks();
        if let (Some(first), Some(last)) = (clocks.values().min(), clocks.values().max())
            && clocks.len() > 1
        {
            let tenths = last.abs_diff(*first).div_ceil(100).max(1);
            writeln!(f, "clocks: within {}.{} s", tenths / 10, tenths % 10)?;
        }
        self.versions(f)?;
        if let Ok(root) = &self.root {
            root.write_level(f)?;
        }
        for judged in self.judged(|severity| !severity.is_required()) {
            let prefix = if judged.check.severity == Severity::Warning { "warning: " } else { "" };
            judged.lines().iter().try_for_each(|line| writeln!(f, "{prefix}{line}"))?;
        }
        Ok(())
    }
}

impl Overview {
    pub(super) fn verdict(&self) -> &'static str {
        match &self.root {
            _ if self.is_well() => "all is well",
            _ if self.older_command().is_some() => "unknown",
            Err(_) => "unavailable",
            Ok(root) if root.rebuilding > 0 => "degraded, and repair is in progress",
            Ok(_) => "degraded",
        }
    }

    /// The lines of the required checks, and then their codes.
    fn problems(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut codes, mut may_recover) = (Vec::new(), false);
        for judged in self.judged(Severity::is_required).filter(|judged| !judged.findings.is_empty()) {
            judged.lines().iter().try_for_each(|line| writeln!(f, "- {line}"))?;
            codes.push(judged.check.code.to_owned() + if judged.result() == CheckResult::Unknown { " (unknown)" } else { "" });
            may_recover |= judged.check.remedy.contains("keepstone recover");
        }
        if may_recover {
            writeln!(f, "to see the way back, and what it would lose, run `keepstone recover`")?;
        }
        if codes.is_empty() { Ok(()) } else { writeln!(f, "checks that did not pass: {}", codes.join(", ")) }
    }

    /// `3 zones, 6 nodes, 12 drives: 41 % full, the fullest 44 %`
    fn extent(&self) -> String {
        let zones: BTreeSet<&str> = self.map.nodes.iter().map(|node| node.zone.as_str()).collect();
        let drives: usize = self.map.nodes.iter().map(|node| node.drives.len()).sum();
        let mut text = format!(
            "{}, {}, {}",
            count(zones.len() as u64, "zone"),
            count(self.map.nodes.len() as u64, "node"),
            count(drives as u64, "drive")
        );
        let known = || self.reports().flat_map(|(_, report, _)| &report.drives).filter(|drive| drive.total_bytes > 0);
        let full = |free: u64, total: u64| 100.0 * (1.0 - free as f64 / total as f64);
        let (free, total) = known().fold((0, 0), |(free, total), drive| (free + drive.free_bytes, total + drive.total_bytes));
        if total > 0 {
            let fullest = known().map(|drive| full(drive.free_bytes, drive.total_bytes)).fold(0.0, f64::max);
            text += &format!(": {:.0} % full, the fullest {fullest:.0} %", full(free, total));
        }
        text
    }

    /// A line for each binary that answering nodes run. It names the nodes if they differ.
    fn versions(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut binaries: BTreeMap<(&str, &str), BTreeSet<NodeId>> = BTreeMap::new();
        for (node, report, _) in self.reports() {
            let commit = report.commit.as_deref();
            binaries.entry((report.version.as_str(), commit.unwrap_or("unknown"))).or_default().insert(node);
        }
        for ((version, commit), nodes) in &binaries {
            let nodes = if binaries.len() == 1 { count(nodes.len() as u64, "node") } else { named(nodes) };
            writeln!(f, "version {version} (commit {commit}) on {nodes}")?;
        }
        Ok(())
    }

    fn stand_ins(&self, root: &Root, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let class = root.layout.class;
        if let Some(scheme) = root.write_scheme().ok().filter(|scheme| *scheme != class) {
            writeln!(f, "notice: new objects are stored as {scheme} instead of {class}")?;
        }
        for (scheme, bytes) in self.stand_in_bytes(root) {
            let less = scheme.parse::<Scheme>().ok().map(|scheme| scheme.parity()).filter(|parity| *parity < class.parity());
            let less =
                less.map(|parity| format!(", which survives the loss of {} instead of {}", count(parity as u64, "drive"), class.parity()));
            writeln!(f, "notice: {} on the drives were written during outages as {scheme}{}", size(bytes), less.unwrap_or_default())?;
        }
        Ok(())
    }

    /// `None` without the root group.
    pub(super) fn capacity_line(&self) -> Option<String> {
        let stored = self.objects.map(|objects| {
            let least = if objects.all_counted { "" } else { "at least " };
            format!("{least}{} in {}; ", size(objects.bytes), count(objects.count, "object"))
        });
        let others = self.space_account().map(|account| account.sums()).unwrap_or_default();
        Some(format!("{}room for up to {} more{others}", stored.unwrap_or_default(), size(self.available_bytes()?)))
    }

    /// The lines that explain the sums of [`Self::capacity_line`].
    pub(super) fn space_lines(&self) -> Vec<String> {
        self.space_account().map(|account| account.lines()).unwrap_or_default()
    }

    fn bytes(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let drives = || self.reports().flat_map(|(_, report, _)| &report.drives);
        let (stored, given_back) = (
            drives().map(|drive| drive.shard_bytes).sum::<u64>(),
            self.reports().map(|(_, report, _)| report.given_back_bytes).sum::<u64>(),
        );
        let unread: u64 = drives().map(|drive| drive.unread).sum();
        let partly =
            if unread > 0 { format!(", not counting {} still unread since startup", count(unread, "slot")) } else { String::new() };
        write!(f, "{} stored on the drives{partly}", size(stored))?;
        if self.metadata_bytes() > 0 {
            write!(f, ", and {} of metadata and inline objects", size(self.metadata_bytes()))?;
        }
        if let Some(deleted) = self.deleted().filter(|deleted| deleted.bytes > 0) {
            let has_more = deleted.has_more || deleted.has_more_doubted;
            write!(f, "; deleted and not yet reclaimed: {}{}", size(deleted.bytes), if has_more { " or more" } else { "" })?;
        }
        writeln!(f, "; reclaimed since the nodes started: {}", size(given_back))
    }

    /// The longest time since a drive with shards ended a scrub. `None` if one never did, or a node does not answer.
    pub(super) fn scrub_age(&self) -> Option<Duration> {
        let ages = self.reports().flat_map(|(_, report, _)| {
            let used = report.drives.iter().filter(|drive| drive.shards > 0);
            used.map(|drive| Some(report.clock_ms.saturating_sub(drive.scrub.as_ref()?.ended_ms?)))
        });
        ages.reduce(|a, b| Some(a?.max(b?)))?.filter(|_| self.away().is_empty()).map(Duration::from_millis)
    }

    fn scrub(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shares = || self.reports().flat_map(|(_, report, _)| &report.drives).filter_map(|drive| drive.scrubbed);
        let found: u64 = self.reports().map(|(_, report, _)| report.found_damaged).sum();
        let found = if found == 0 { "nothing damaged found".to_owned() } else { format!("{} found damaged", count(found, "shard")) };
        let ended =
            self.scrub_age().map(|age| format!("; each drive completed one in the last {}", lasting(age.max(Duration::from_secs(2)))));
        let found = found + &ended.unwrap_or_default();
        match shares().count() {
            0 => writeln!(f, "scrub: not started yet; {found}"),
            drives => writeln!(f, "scrub: {:.0} % of this round; {found}", 100.0 * shares().sum::<f64>() / drives as f64),
        }
    }
}

pub(super) fn named(nodes: &BTreeSet<NodeId>) -> String {
    let some: Vec<String> = nodes.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    let more = if nodes.len() > NAMED_MAX { format!(" and {} more", nodes.len() - NAMED_MAX) } else { String::new() };
    format!("node{} {}{more}", if nodes.len() == 1 { "" } else { "s" }, some.join(", "))
}
