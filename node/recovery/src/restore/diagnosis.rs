//! What a failover or a restore would do with the groups that do not answer. It asks their own planners, and changes nothing.

use super::failover::FailoverKind;
use super::lease::{self, Leases};
use super::plan::RowSource;
use super::{AbsentPolicy, RestoreRequest, RestoreRun};
use control::LiveMap;
use node_backup::{Backup, RecoverySource};
use node_health::overview::ClusterView;
use protocol::{DriveId, GroupId, ROOT};
use runtime::time::wall_ms;
use std::collections::{BTreeMap, BTreeSet};

/// Why metadata groups do not answer, by what would help.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GroupTrouble {
    NoNode,
    /// A failover does. With a doubt, which is a text for people, only an unchecked one, from these sources.
    Mirror {
        doubt: Option<String>,
        sources: Vec<RecoverySource>,
    },
    /// An unchecked failover does, from an old copy of the drive that holds these sources.
    OldMirror(Vec<RecoverySource>),
    /// Only a restore does. The remarks are for people.
    Lost {
        outline: RestoreOutline,
        remarks: Vec<String>,
        sources: Vec<RecoverySource>,
    },
    /// Why neither can be planned.
    Refused(String),
}

/// All that decides what a restore loses. The default restores no group.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RestoreOutline {
    pub sources: BTreeMap<GroupId, RestoredFrom>,
    /// Drives in use that do not answer.
    pub absent: BTreeSet<DriveId>,
    pub policy: AbsentPolicy,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum RestoredFrom {
    /// A replica of the group itself.
    Replica,
    /// A replica of its ancestor or child, which has nothing since their split.
    Relative,
    /// With its start, in milliseconds since 1970.
    Backup(u64),
    /// The backup, and all that a damaged replica's Raft log has after it.
    BackupAndLog,
    /// A damaged replica's Raft log, from the group's beginning on.
    Log,
    Nothing,
}

impl<'a> RestoreRequest<'a> {
    /// A dry run that goes on with whatever is left.
    pub fn of_what_is_left(view: &ClusterView, backup: Option<&'a Backup>) -> RestoreRequest<'a> {
        let empty = match backup {
            Some(backup) => backup.unreadable_groups().into_iter().collect(),
            None => view.partitions.without_children().iter().copied().chain([ROOT]).collect(),
        };
        RestoreRequest { backup, empty, absent: AbsentPolicy::Any, apply: false }
    }
}

/// The newest map, and the trouble unless all groups answer after all.
#[runtime::boxed]
pub async fn run(view: &ClusterView, backup: Option<&Backup>) -> Result<(LiveMap, Option<GroupTrouble>), String> {
    let (note, request) = (lease::find_nodes(&view.rpc).await?, RestoreRequest::of_what_is_left(view, backup));
    super::plan::check_request(&note, &request)?;
    let (map, mut report) = (note.map.clone(), |_: &str| ());
    let leases = Leases::take(&view.rpc, &map).await?;
    let work = async { RestoreRun::begin(view, &leases, note, &mut report).await?.diagnose(&request).await };
    let outcome = runtime::select! {
        outcome = work => outcome,
        never = leases.keep() => match never {},
    };
    leases.release().await;
    Ok((map, outcome.unwrap_or_else(|why| Some(GroupTrouble::Refused(reason(&why))))))
}

/// A refusal without its assurance, which a plan does not need.
pub fn reason(refusal: &str) -> String {
    refusal.trim_start_matches("nothing was changed: ").to_owned()
}

impl RestoreRun<'_> {
    async fn diagnose(&mut self, request: &RestoreRequest<'_>) -> Result<Option<GroupTrouble>, String> {
        let mut remarks = Vec::new();
        match self.plan_failovers(FailoverKind::Checked).await {
            Ok((_, plans)) if plans.is_empty() => {}
            Ok(_) => return Ok(Some(GroupTrouble::Mirror { doubt: None, sources: Vec::new() })),
            Err(doubt) => match self.plan_failovers(FailoverKind::Unchecked).await {
                Ok((_, plans)) if plans.iter().any(|plan| plan.is_old_copy) => {
                    return Ok(Some(GroupTrouble::OldMirror(self.unchecked_sources(&plans))));
                }
                Ok((_, plans)) => {
                    let sources = self.unchecked_sources(&plans);
                    return Ok(Some(GroupTrouble::Mirror { doubt: Some(first_sentence(&doubt)), sources }));
                }
                Err(why) if self.survey.note.map.head.voters == 2 => remarks.push(format!("no failover helps: {}", first_sentence(&why))),
                Err(_) => {}
            },
        }
        let (_, mut lost) = self.find_lost(request).await?;
        let mut lines = self.survey.describe_unreadable(&lost);
        lost.retain(|members| self.survey.is_serving(members.group));
        self.plans = self.survey.plan(&lost, request, wall_ms(), runtime::entropy::u64())?;
        let used = request.backup.filter(|_| self.plans.iter().any(|plan| matches!(plan.source, RowSource::Backup { .. })));
        lines.extend(self.survey.describe(&self.plans, &RestoreRequest { backup: used, ..request.clone() }, wall_ms()));
        remarks.extend(lines.iter().filter_map(|line| line.strip_prefix("WARNING: ")).map(str::to_owned));
        Ok((!self.plans.is_empty()).then(|| GroupTrouble::Lost {
            outline: self.outline(),
            remarks,
            sources: self.planned_sources(request),
        }))
    }

    pub(super) fn outline(&self) -> RestoreOutline {
        if self.plans.is_empty() {
            return RestoreOutline::default();
        }
        let sources = self.plans.iter().map(|plan| {
            let from = match plan.source {
                _ if let Some(from) = plan.bound_by_log() => from,
                RowSource::Survivor(_) if plan.of == plan.group() => RestoredFrom::Replica,
                RowSource::Survivor(_) | RowSource::WholeLog => RestoredFrom::Relative,
                RowSource::Backup { started_ms } => RestoredFrom::Backup(started_ms),
                RowSource::Empty => RestoredFrom::Nothing,
            };
            (plan.group(), from)
        });
        let open = self.survey.open_drives();
        let absent = self.survey.drives_in_use().map(|drive| drive.id).filter(|drive| !open.contains(drive)).collect();
        let policy = [AbsentPolicy::Refuse, AbsentPolicy::Minority].into_iter().find(|policy| self.survey.check_absent(*policy).is_ok());
        RestoreOutline { sources: sources.collect(), absent, policy: policy.unwrap_or(AbsentPolicy::Any) }
    }
}

/// The rest of a refusal is advice for the users of that command.
fn first_sentence(refusal: &str) -> String {
    reason(refusal.split(". ").next().unwrap_or(refusal))
}
