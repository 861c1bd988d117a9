//! Asks the nodes, the root group and this machine for all that a plan depends on. It changes nothing.

use super::{ANSWER_WAIT, FolderState, Recovery};
use control::{LiveMap, MapDrive, MapEdit, Membership};
use node_backup::{Backup, NewerCopy};
use node_health::cause::{Cause, CauseKind};
use node_health::check::{CheckResult, Subject};
use node_health::overview::{DriveCondition, Overview};
use node_local::drives::replacement::is_pending;
use node_local::store_folders::layout::is_drive;
use node_recovery::restore::diagnosis::{self, GroupTrouble};
use protocol::{ClusterId, DriveId, NodeId};
use runtime::time::now;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// The checks that fail while a metadata group has no quorum.
const OF_GROUPS: [&str; 3] = ["mirror-runs", "root-answers", "partition-answers"];
/// The checks that only a confirmation lets pass.
pub(super) const OF_CONFIRMATIONS: [&str; 7] = [
    "permissions-confirmed",
    "recovery-confirmed",
    "orphans-few",
    "restore-reached-all",
    "replicas-agree",
    "copy-not-ahead",
    "metadata-trusted",
];
/// The longest wait for all volumes of the drives that are away.
const COUNT_WAIT: Duration = Duration::from_secs(120);

/// A store at one moment, as seen from one node's machine.
#[derive(Clone, Debug)]
pub(super) struct Findings {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub is_well: bool,
    pub diagnosis: Vec<Cause>,
    /// The code and the first line of each required check that has found something.
    pub problems: Vec<(&'static str, String)>,
    /// `None` if all groups answer.
    pub groups: Option<GroupTrouble>,
    pub source: SourceFindings,
    pub away: Vec<AwayDrive>,
    /// The drives whose metadata copies have changes that the groups have lost.
    pub ahead: Vec<MapDrive>,
    /// Empty unless a drive of this node is away.
    pub folders: Vec<(String, FolderState)>,
    /// The folders here that can take the place of a drive that is away.
    pub pairs: Vec<(String, DriveId)>,
    /// The drives that the root leader misses too, if giving them up would help.
    pub expendable: Vec<DriveId>,
    /// The volumes that cannot be read without the drives that are away, or why they were not counted.
    pub unreadable_volumes: Result<u64, String>,
}

/// What a metadata restore has, besides replicas.
#[derive(Clone, Debug, Default)]
pub(super) struct SourceFindings {
    /// The operator has named a backup.
    pub is_backup: bool,
    /// The metadata copies that the restore, or an unchecked failover, would leave out.
    pub newer_copies: Vec<NewerCopy>,
    /// A line for each node that answers, but does not say whether it has one.
    pub silences: Vec<String>,
    /// The drives have metadata copies, and none can be read.
    pub has_unread_copy: bool,
    /// What the search for a copy could not read, for people.
    pub warnings: Vec<String>,
}

/// A drive of the map that does not serve.
#[derive(Clone, Debug)]
pub(super) struct AwayDrive {
    pub drive: MapDrive,
    /// What its node says; `None` if that does not answer.
    pub why: Option<String>,
}

impl Findings {
    pub(super) fn new(cluster: ClusterId, node: NodeId) -> Findings {
        Findings {
            cluster,
            node,
            is_well: false,
            diagnosis: Vec::new(),
            problems: Vec::new(),
            groups: None,
            source: SourceFindings::default(),
            away: Vec::new(),
            ahead: Vec::new(),
            folders: Vec::new(),
            pairs: Vec::new(),
            expendable: Vec::new(),
            unreadable_volumes: Ok(0),
        }
    }

    pub(super) fn fails(&self, code: &str) -> bool {
        self.problems.iter().any(|(failed, _)| *failed == code)
    }

    pub(super) fn awaits_finish(&self) -> bool {
        OF_CONFIRMATIONS.iter().any(|code| self.fails(code))
    }

    pub(super) fn node_runs(&self) -> bool {
        self.away.iter().all(|away| away.drive.node != self.node || away.why.is_some())
    }

    pub(super) fn has_cause(&self, kind: CauseKind) -> bool {
        self.diagnosis.iter().any(|cause| cause.kind == kind)
    }

    /// Another release hides what the drives hold, so nothing more can be planned.
    pub(super) fn has_wrong_release(&self) -> bool {
        self.has_cause(CauseKind::OlderCommand) || self.has_cause(CauseKind::OlderRelease)
    }

    /// `obstacles` are those to a start of this machine's node.
    fn read_checks(&mut self, overview: &Overview, obstacles: &[Cause]) {
        self.diagnosis = overview.diagnosis();
        if !overview.has_answered(self.node) {
            self.diagnosis.extend_from_slice(obstacles);
        }
        let mut rows = overview.checks();
        rows.retain(|row| row.severity.is_required() && row.result != CheckResult::Passed && row.waits_for.is_none());
        rows.dedup_by_key(|row| row.code);
        (self.is_well, self.problems) = (overview.is_well(), rows.into_iter().map(|row| (row.code, row.text)).collect());
    }
}

impl Recovery<'_> {
    /// Also returns the backup or metadata copy that a restore would use.
    #[runtime::boxed]
    pub(super) async fn find(&self, report: &mut (dyn FnMut(&str) + Send)) -> (Findings, Option<Backup>) {
        let mut found = Findings::new(self.operator.founded().map.cluster, self.machine.node());
        let mut overview = self.operator.brief_overview(&[], now() + ANSWER_WAIT).await;
        let look = self.start_obstacles.filter(|_| !overview.has_answered(found.node) && !overview.is_well());
        let obstacles = look.map(|look| look()).unwrap_or_default();
        found.read_checks(&overview, &obstacles);
        if found.is_well || found.has_wrong_release() {
            return (found, None);
        }
        let is_silent = overview.drives().iter().all(|drive| drive.state == DriveCondition::Unknown);
        if is_silent && found.fails("root-answers") && !found.fails("node-reports") {
            return (Findings { groups: Some(GroupTrouble::NoNode), folders: self.folder_states(), ..found }, None);
        }
        let (mut map, mut source) = (None, None);
        if OF_GROUPS.iter().any(|code| found.fails(code)) {
            (map, source) = self.diagnose(&mut found, &overview, report).await;
            if found.groups.is_none() {
                // They were only electing a leader.
                overview = self.operator.brief_overview(&[], now() + ANSWER_WAIT).await;
                found.read_checks(&overview, &obstacles);
            }
        }
        if found.groups.is_none() {
            map = self.operator.control().live_map_now(now() + ANSWER_WAIT).await.ok().map(|map| LiveMap::clone(&map));
        }
        if let Some(map) = map {
            self.find_drives(&mut found, &map, &overview).await;
            for row in overview.checks() {
                if let ("copy-not-ahead", Subject::Drive(drive)) = (row.code, row.subject) {
                    found.ahead.extend(map.drives.get(&drive).cloned());
                }
            }
        }
        (found, source)
    }

    async fn diagnose(
        &self,
        found: &mut Findings,
        overview: &Overview,
        report: &mut (dyn FnMut(&str) + Send),
    ) -> (Option<LiveMap>, Option<Backup>) {
        report("asking the nodes which metadata their drives still hold");
        let mut source = self.backup.cloned();
        let mut outcome = self.operator.diagnose_groups(self.backup).await;
        found.source.is_backup = self.backup.is_some();
        if self.backup.is_none() && matches!(outcome, Ok((_, Some(GroupTrouble::Lost { .. })))) {
            report("looking for a metadata copy, and reading it through");
            let sort = |line: &str| match line.strip_prefix("WARNING: ") {
                Some(warning) => found.source.warnings.push(warning.to_owned()),
                None => report(line),
            };
            source = self.operator.metadata_copy(sort).await;
            found.source.has_unread_copy = source.is_none() && !overview.metadata_copies().is_empty();
            if source.is_some() {
                outcome = self.operator.diagnose_groups(source.as_ref()).await;
            }
        }
        match outcome {
            Ok((map, trouble)) => {
                if let (Some(_), Some(source)) = (&trouble, &source) {
                    // A node without replicas cannot tell that its release is too old for what a restore would load.
                    found.diagnosis.extend(overview.releases_below(source.manifest().level));
                }
                if let Some(GroupTrouble::Lost { sources, .. } | GroupTrouble::Mirror { sources, .. } | GroupTrouble::OldMirror(sources)) =
                    &trouble
                    && !sources.is_empty()
                {
                    let nodes = map.members().map(|node| node.id).filter(|node| overview.has_answered(*node)).collect();
                    let (rpc, keys) = (self.operator.rpc(), self.operator.secret_keys());
                    let (copies, silences) = NewerCopy::fetch(rpc, nodes, found.cluster, keys, sources, source.as_ref()).await;
                    found.source.newer_copies = copies;
                    found.source.silences = silences;
                }
                found.groups = trouble;
                (Some(map), source)
            }
            Err(why) => {
                found.groups = Some(GroupTrouble::Refused(diagnosis::reason(&why)));
                (None, None)
            }
        }
    }

    async fn find_drives(&self, found: &mut Findings, map: &LiveMap, overview: &Overview) {
        let (listed, closed) = (overview.drives(), BTreeMap::from_iter(overview.closed()));
        let states: BTreeMap<DriveId, DriveCondition> = listed.iter().map(|one| (one.drive, one.state)).collect();
        for drive in map.drives.values().filter(|drive| drive.state != Membership::Removed) {
            let why = match states.get(&drive.id) {
                _ if !overview.has_answered(drive.node) => None,
                _ if drive.lost => Some("it was given up".to_owned()),
                Some(DriveCondition::Hung | DriveCondition::Closed) => Some(closed.get(&drive.id).cloned().unwrap_or_default()),
                None | Some(DriveCondition::Unknown) if closed.contains_key(&drive.id) => closed.get(&drive.id).cloned(),
                // Release 0.3.0 reports an absent replacement under the id of the drive that was retired.
                None if found.groups.is_some() => {
                    let cause = Cause::on(drive.node, CauseKind::DriveMissing, format!("{drive} is missing from its node"));
                    found.diagnosis.push(cause.in_folder(&drive.label, Some(drive.id)));
                    Some("it is missing".to_owned())
                }
                _ => continue,
            };
            // Without the root group, the overview may have an older map, which lacks this node.
            if why.is_none() && !drive.lost && found.diagnosis.iter().all(|cause| cause.node != Some(drive.node)) {
                found.diagnosis.push(Cause::on(drive.node, CauseKind::NodeSilent, format!("node {} does not answer", drive.node)));
            }
            found.away.push(AwayDrive { drive: drive.clone(), why });
        }
        // No step brings back a drive that was retired.
        let is_retired = |id: DriveId| map.drives.get(&id).is_some_and(|drive| drive.lost || drive.state == Membership::Removed);
        found.diagnosis.retain(|cause| !cause.drive.is_some_and(is_retired));
        let here: Vec<&MapDrive> = found.away.iter().map(|away| &away.drive).filter(|drive| drive.node == found.node).collect();
        // A look at a folder that hangs would never end.
        if !here.is_empty() && here.iter().all(|drive| states.get(&drive.id) != Some(&DriveCondition::Hung)) {
            found.folders = self.folder_states();
            // Only a node that runs tells which of its drives it has.
            if found.node_runs() || found.folders.iter().all(|(_, state)| *state != FolderState::Drive) {
                found.pairs = pair(&found.folders, &here, map.drives_of(found.node).count());
            }
        }
        if found.groups.is_none() && !found.away.is_empty() {
            found.expendable = self.expendable(found).await;
            if !(found.pairs.is_empty() && found.expendable.is_empty()) {
                let away: Vec<DriveId> = found.away.iter().map(|away| away.drive.id).collect();
                let counted = self.operator.volumes_that_need(&away, map.lost(), now() + COUNT_WAIT).await;
                found.unreadable_volumes = counted.map_err(|error| error.to_string());
            }
        }
    }

    /// Giving drives up helps if others can take their place, or if a confirmation waits for them.
    async fn expendable(&self, found: &Findings) -> Vec<DriveId> {
        let Ok(health) = self.operator.control().health(now() + ANSWER_WAIT).await else { return Vec::new() };
        // This machine alone may be cut off from a node.
        let is_missed = |away: &&AwayDrive| !away.drive.lost && (away.why.is_some() || health.suspected_nodes.contains(&away.drive.node));
        let drives: Vec<DriveId> = found.away.iter().filter(is_missed).map(|away| away.drive.id).collect();
        let drain = MapEdit::Drain { drives: drives.clone(), cancel: false };
        let helps =
            !drives.is_empty() && (found.awaits_finish() || self.operator.change_map(&drain, true, now() + ANSWER_WAIT).await.is_ok());
        if helps { drives } else { Vec::new() }
    }

    /// A request that was refused or has expired is as good as none.
    fn folder_states(&self) -> Vec<(String, FolderState)> {
        let state = |folder: &str| match self.machine.state_of(folder) {
            FolderState::Requested(text) if !is_pending(&text) => FolderState::Empty,
            state => state,
        };
        self.machine.folders().into_iter().map(|folder| (folder.clone(), state(&folder))).collect()
    }
}

/// Gives each empty folder the drive of `away` that lay there. Names that have changed decide nothing, so the rest is paired only if no
/// choice is left: the node has as many `drives` as folders, and all that are away get one.
fn pair(folders: &[(String, FolderState)], away: &[&MapDrive], drives: usize) -> Vec<(String, DriveId)> {
    let (mut left, mut pairs, mut unnamed) = (BTreeSet::from_iter(away.iter().map(|drive| drive.id)), Vec::new(), Vec::new());
    for (folder, _) in folders.iter().filter(|(_, state)| *state == FolderState::Empty) {
        // `up` and `server` label a founding drive with the last part of its path.
        let lay_here = |label: &str| Path::new(folder) == Path::new(label) || (is_drive(label) && Path::new(folder).ends_with(label));
        match away.iter().find(|drive| lay_here(&drive.label) && left.remove(&drive.id)) {
            Some(drive) => pairs.push((folder.clone(), drive.id)),
            None => unnamed.push(folder.clone()),
        }
    }
    if folders.len() == drives && unnamed.len() == left.len() {
        pairs.extend(unnamed.into_iter().zip(left));
    }
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;
    use FolderState::{Drive, Empty};

    #[test]
    fn a_folder_is_paired_with_its_own_drive_or_where_no_choice_is_left() {
        let first = crate::tests::note().map.drives.into_values().next().unwrap();
        let [one, two] = [1, 2].map(|id| MapDrive { id: DriveId(id), label: format!("/disks/{id}"), ..first.clone() });
        let paired = |folders: [(&str, FolderState); 2], away: &[&MapDrive], drives| {
            let pairs = pair(&folders.map(|(name, state)| (name.to_owned(), state)), away, drives);
            pairs.iter().map(|(folder, drive)| format!("{folder}={drive}")).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(paired([("/disks/2", Empty), ("/disks/1", Empty)], &[&one, &two], 2), "/disks/2=2 /disks/1=1");
        let founding = MapDrive { label: "drive-2".to_owned(), ..two.clone() };
        assert_eq!(paired([("/a/drive-1", Drive), ("/b/drive-2", Empty)], &[&one, &founding], 2), "/b/drive-2=2");
        assert_eq!(paired([("a", Drive), ("b", Empty)], &[&two], 2), "b=2");
        assert_eq!(paired([("a", Drive), ("b", Empty)], &[&one, &two], 2), "", "either may lie in the first folder");
        assert_eq!(paired([("/disks/1", Drive), ("/disks/9", Empty)], &[&one], 1), "", "the folder of a drive that was removed");
    }
}
