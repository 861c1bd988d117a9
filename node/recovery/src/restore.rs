//! `keepstone metadata-group restore`: gives each group without a quorum a new life, from a backup, from a surviving replica, or empty. The nodes
//! run meanwhile, and one operator's command directs them.
//!
//! The command leases all nodes, surveys their drives, and stages a replica for each such group. It amends the staged rows by what
//! drives and partitions show. Only then does it start the groups, the root group first.
//!
//! Always holds:
//! - A group that answers, or of which most voters still have their votes and may repair each other, is left alone.
//! - A node obeys one command at a time. The next command's survey shows all that the previous one has started there.
//! - A metadata copy that a search has found is refused if a surveyed node shows a newer one.
//! - The plan names each metadata copy that is newer than its sources, or cannot be compared with them.
//! - No group starts before all leased nodes have [fenced](node_local::notes::fence_note) its former replicas.
//! - What a damaged replica's Raft log has beyond the backup is [replayed](logs), up to its first gap.
//! - Partitions get the ranges of the present partition table, also from rows that are older than a split.
//! - Nothing is deleted, and the command can be repeated from any interruption.

mod amendments;
pub mod diagnosis;
pub mod failover;
mod lease;
mod logs;
mod newer_copies;
mod order;
mod plan;
pub(crate) mod sources;
pub(crate) mod splits;
mod table;
#[cfg(test)]
mod testing;

use crate::messages::Step;
use consensus::Members;
use control::directory::backups::BackupCatalog;
use diagnosis::RestoreOutline;
use futures::future::join_all;
use keys::secret_keys::SecretKeys;
use lease::Leases;
pub use lease::find_nodes;
use node_backup::Backup;
use node_health::overview::ClusterView;
use node_local::notes::map_note::MapNote;
use plan::{ClusterSurvey, GroupPlan, RowSource};
use protocol::{GroupId, ROOT};
use runtime::time::{now, sleep, wall_ms};
use std::collections::BTreeSet;
use std::time::Duration;
use table::Settlement;

/// The longest wait for a group that should answer, and for one that should not.
const ANSWER_WAIT: Duration = Duration::from_secs(30);
const PROBE_WAIT: Duration = Duration::from_secs(3);

/// What an operator asks for. A group takes the newer of the backup and its best surviving replica. A child that has neither takes those
/// of its nearest ancestor that still has its keys.
#[derive(Clone, Default)]
pub struct RestoreRequest<'a> {
    pub backup: Option<&'a Backup>,
    /// Groups that do not use the backup, and begin empty if no replica survives. Without a backup, the root group and all founding
    /// partitions together stand for the children too.
    pub empty: BTreeSet<GroupId>,
    pub absent: AbsentPolicy,
    /// Without it, the plan is only reported.
    pub apply: bool,
}

/// Whether a restore goes on without drives that do not answer. They may hold newer replicas, or even a quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum AbsentPolicy {
    #[default]
    Refuse,
    /// Most nodes with drives must answer. So commands on both sides of a network partition never both go on.
    Minority,
    Any,
}

/// One run of the command. Errors are texts for the operator.
struct RestoreRun<'a> {
    view: &'a ClusterView,
    leases: &'a Leases,
    survey: ClusterSurvey,
    plans: Vec<GroupPlan>,
    settlement: Settlement,
    report: &'a mut (dyn FnMut(&str) + Send),
}

/// See [`Operator::restore`](node_operator::operator::Operator::restore). With an `accepted` outline, it refuses any other plan.
#[runtime::boxed]
pub async fn run<'a>(
    view: &'a ClusterView,
    keys: &SecretKeys,
    request: RestoreRequest<'a>,
    accepted: Option<&RestoreOutline>,
    report: &mut (dyn FnMut(&str) + Send),
) -> Result<Vec<GroupId>, String> {
    let note = lease::find_nodes(&view.rpc).await?;
    plan::check_request(&note, &request)?;
    let leases = Leases::take(&view.rpc, &note.map).await?;
    let work = async { RestoreRun::begin(view, &leases, note, report).await?.restore(&request, accepted, keys).await };
    let outcome = runtime::select! {
        outcome = work => outcome,
        never = leases.keep() => match never {},
    };
    leases.release().await;
    outcome
}

impl<'a> RestoreRun<'a> {
    async fn begin(
        view: &'a ClusterView,
        leases: &'a Leases,
        note: MapNote,
        report: &'a mut (dyn FnMut(&str) + Send),
    ) -> Result<RestoreRun<'a>, String> {
        let survey = ClusterSurvey::new(note, leases.ask_all(&Step::Survey).await?);
        // The nodes may have stopped since they told the map. An empty survey shows no group as lost.
        if survey.newest_members().is_empty() {
            return Err("nothing was changed: no node answers. Start all nodes; they run without a quorum".into());
        }
        let mut run = RestoreRun { view, leases, survey, plans: Vec::new(), settlement: Settlement::default(), report };
        run.survey_tables().await?;
        Ok(run)
    }

    async fn restore(
        &mut self,
        request: &RestoreRequest<'_>,
        accepted: Option<&RestoreOutline>,
        keys: &SecretKeys,
    ) -> Result<Vec<GroupId>, String> {
        let (intact, mut lost) = self.find_lost(request).await.map_err(|why| format!("nothing was changed: {why}"))?;
        self.survey.describe_unreadable(&lost).iter().for_each(|line| (self.report)(line));
        lost.retain(|members| self.survey.is_serving(members.group));
        self.plans = self.survey.plan(&lost, request, wall_ms(), runtime::entropy::u64())?;
        if accepted.is_some_and(|accepted| *accepted != self.outline()) {
            return Err("nothing was changed: other groups or drives answer than when the plan was made. Read the plan again".into());
        }
        if let Some(backup) = request.backup.filter(|_| !self.plans.is_empty()) {
            // The search for a copy came before the survey. A drive that has returned in between is not absent, and yet was not searched.
            let nodes = Vec::from_iter(self.survey.nodes.keys().copied());
            backup.check_newest(&self.view.rpc, nodes).await.map_err(|why| format!("nothing was changed: {why}. Repeat the command"))?;
        }
        self.describe_splits();
        self.survey.describe(&self.plans, request, wall_ms()).iter().for_each(|line| (self.report)(line));
        // An accepted plan has named them.
        if accepted.is_none() {
            self.warn_of_newer_copies(request, keys).await;
        }
        if let Some(backup) = request.backup.filter(|_| intact.iter().any(|members| members.group == ROOT)) {
            self.warn_if_released(backup).await;
        }
        if request.apply {
            self.carry_out(intact, request.backup)
                .await
                .map_err(|why| format!("the restore is not complete; repeat the command: {why}"))?;
        } else if let Some(backup) = request.backup {
            self.read_through(backup).await?;
        }
        Ok(lost.iter().map(|members| members.group).collect())
    }

    /// Reads the rows that the plans would load, so that a dry run fails where the restore would.
    async fn read_through(&mut self, backup: &Backup) -> Result<(), String> {
        let mut read = BTreeSet::new();
        for plan in self.plans.iter().filter(|plan| matches!(plan.source, RowSource::Backup { .. })) {
            if !read.insert(plan.of) {
                continue;
            }
            let unreadable = |error| format!("nothing was changed: {}", unreadable(plan.group(), &error));
            let mut reader = backup.rows(plan.of).map_err(unreadable)?;
            while reader.next().await.map_err(unreadable)?.is_some() {}
            (self.report)(&format!("the backup of group {} is intact", plan.of));
        }
        Ok(())
    }

    /// Only a running root group knows of a hold that ended early.
    async fn warn_if_released(&mut self, backup: &Backup) {
        let is_used = self.plans.iter().any(|plan| matches!(plan.source, RowSource::Backup { .. }) && !plan.replays_all());
        if is_used
            && backup.manifest().hold_until_ms >= wall_ms()
            && let Ok(directory) = self.view.control.directory_now(now() + ANSWER_WAIT).await
            && BackupCatalog::of(&directory).entries.get(&backup.manifest().id.0).is_none_or(|entry| entry.held_until_ms.is_none())
        {
            (self.report)("WARNING: the backup's hold was released, so objects that were replaced since may have no data");
        }
    }

    /// The newest configurations of the groups that answer, and of those that do not. The survey then has the table to restore by.
    async fn find_lost(&mut self, request: &RestoreRequest<'_>) -> Result<(Vec<Members>, Vec<Members>), String> {
        request.backup.iter().for_each(|backup| self.learn_table(&backup.ranges().table));
        let nodes = Vec::from_iter(self.survey.nodes.keys().copied());
        self.survey.learn_needs(&node_local::report::ask(&self.view.rpc, &nodes, now() + PROBE_WAIT).await);
        let (mut intact, mut lost) = self.probe(self.survey.newest_members()).await;
        if intact.iter().any(|members| members.group == ROOT) && !self.survey.predates_splits() {
            let table = self.view.control.partition_table_now(now() + ANSWER_WAIT).await.map_err(|error| error.to_string())?;
            self.learn_table(&table);
            let mut new = self.survey.newest_members();
            new.retain(|members| intact.iter().chain(&lost).all(|probed| probed.group != members.group));
            let (answering, silent) = self.probe(new).await;
            intact.extend(answering);
            lost.extend(silent);
        }
        self.survey.check_groups(request)?;
        if !lost.is_empty() {
            self.survey_ranges().await?;
            self.survey_logs(&lost, request).await?;
            self.judge_splits(&intact, &lost, request).await?;
            let children = self.survey.children_of_running(&intact, &lost);
            if !children.is_empty() {
                self.survey.check_not_formed(&children, &self.leases.ask_all(&Step::Survey).await?)?;
            }
        }
        Ok((intact, lost))
    }

    /// Sorts `all` into those that answer, and those that do not.
    async fn probe(&mut self, all: Vec<Members>) -> (Vec<Members>, Vec<Members>) {
        let client = &self.view.groups;
        let waits: Vec<_> = all.iter().map(|members| if self.survey.may_elect(members) { ANSWER_WAIT } else { PROBE_WAIT }).collect();
        all.iter().for_each(|members| client.learn(members.group, members));
        let answers =
            join_all(all.iter().zip(waits).map(|(members, wait)| client.read(members.group, Default::default(), now() + wait))).await;
        let (mut intact, mut lost) = (Vec::new(), Vec::new());
        for (members, answer) in all.into_iter().zip(answers) {
            let list = if answer.is_ok() { &mut intact } else { &mut lost };
            list.push(client.known(members.group).unwrap_or(members));
        }
        (intact, lost)
    }

    async fn carry_out(&mut self, intact: Vec<Members>, backup: Option<&Backup>) -> Result<(), String> {
        // An interrupted command may have started these.
        for members in intact.iter().filter(|members| members.recovery_number() > 0) {
            self.announce(members).await?;
        }
        self.end_splits().await?;
        let plans = self.plans.clone();
        let Some(number) = plans.first().map(|plan| plan.members.recovery_number()) else {
            return self.store_table(self.survey.table.clone()).await;
        };
        self.leases.ask_all::<()>(&Step::Prepare { number, intact }).await?;
        let (root, partitions) = plans.split_at(usize::from(plans[0].group() == ROOT));
        self.load(root, backup).await?;
        let of_root = self.fetch_table().await?;
        self.spread_children(&of_root).await?;
        self.load(partitions, backup).await?;
        self.amend_ranges(partitions).await?;
        let catalogs = self.fetch_catalogs().await?;
        self.fence_parents().await?;
        for plan in root {
            self.amend_root(plan, &catalogs).await?;
            self.start(plan).await?;
        }
        self.store_table(self.early_table()).await?;
        self.amend_partitions(partitions, &catalogs).await?;
        // A backup, a survivor and a log may each be older than the last scan. This comes before the partitions start, so that a
        // repeated command reaches it too.
        self.view.control.repeat_slash_check(now() + ANSWER_WAIT).await.map_err(|error| error.to_string())?;
        for plan in order::starts(partitions) {
            self.start(plan).await?;
        }
        self.store_table(self.survey.table.clone()).await?;
        for plan in &plans {
            self.view.groups.read(plan.group(), Default::default(), now() + ANSWER_WAIT).await.map_err(|error| error.to_string())?;
        }
        self.until_recorded().await;
        self.until_serving(partitions).await
    }

    async fn load(&mut self, plans: &[GroupPlan], backup: Option<&Backup>) -> Result<(), String> {
        for plan in plans {
            self.stage(plan, backup).await?;
            (self.report)(&format!("group {} is loaded", plan.group()));
            runtime::probe::waypoint("restore-group-loaded").await;
        }
        Ok(())
    }

    /// Waits a while until the root group has recorded all recoveries. It refuses a confirmation before that.
    async fn until_recorded(&mut self) {
        let (view, end) = (self.view, now() + ANSWER_WAIT);
        let is_recorded = |row: &control::Group| view.groups.known(row.group).is_ok_and(|known| known.recovery_number() <= row.era);
        while now() < end && !view.control.groups(end).await.is_ok_and(|rows| rows.iter().all(is_recorded)) {
            sleep(PROBE_WAIT / 10).await;
        }
    }

    async fn stage(&mut self, plan: &GroupPlan, backup: Option<&Backup>) -> Result<(), String> {
        let (group, node) = (plan.group(), plan.node());
        let members = plan.members.clone();
        let step = match plan.source {
            RowSource::Survivor(from) if plan.of != group => Step::StageInherited { members, ancestor: plan.of, from },
            RowSource::Survivor(from) => Step::Stage { members, from: Some(from) },
            RowSource::Backup { .. } | RowSource::WholeLog | RowSource::Empty => Step::Stage { members, from: None },
        };
        self.leases.ask::<()>(node, &step).await?;
        match (plan.source, backup) {
            (RowSource::Backup { .. }, Some(backup)) => self.fill(plan, backup).await?,
            (RowSource::WholeLog, _) => {}
            _ => return Ok(()),
        }
        // The log's commands need the sessions of their own group.
        self.replay(plan).await?;
        if plan.of == group { Ok(()) } else { self.leases.ask(node, &Step::ForgetSessions(group)).await }
    }

    async fn fill(&mut self, plan: &GroupPlan, backup: &Backup) -> Result<(), String> {
        let (group, node) = (plan.group(), plan.node());
        let unreadable = |error| unreadable(group, &error);
        let mut reader = backup.rows(plan.of).map_err(unreadable)?;
        while let Some(page) = reader.next().await.map_err(unreadable)? {
            let rows = page.rows.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
            self.leases.ask::<()>(node, &Step::Fill { group, table: page.table, rows }).await?;
        }
        let file = backup.manifest().groups.iter().find(|file| file.group == plan.of).expect("the plan chose this file");
        let check = Step::Check { group, at: (file.head.term, file.head.applied), rows: file.rows, rows_hash: file.rows_hash };
        self.leases.ask(node, &check).await
    }

    async fn start(&mut self, plan: &GroupPlan) -> Result<(), String> {
        // Every node must still be leased. One that has restarted may have got its replicas back.
        self.leases.ask_all::<()>(&Step::CheckLease).await?;
        self.fence(plan).await?;
        runtime::probe::waypoint("restore-group-fenced").await;
        self.leases.ask::<()>(plan.node(), &Step::Start(plan.group())).await?;
        (self.report)(&format!("group {} is restored", plan.group()));
        self.announce(&plan.members).await
    }

    /// Stops the group's former replicas on all nodes, for good. Their files stay.
    async fn fence(&mut self, plan: &GroupPlan) -> Result<(), String> {
        let (group, number) = (plan.group(), plan.members.recovery_number());
        self.leases.ask_all::<()>(&Step::Fence { group, number }).await?;
        (self.report)(&format!("group {group} is fenced: its former replicas no longer run"));
        Ok(())
    }

    /// Tells all nodes where the group runs.
    async fn announce(&mut self, members: &Members) -> Result<(), String> {
        self.view.groups.learn(members.group, members);
        self.leases.ask_all::<()>(&Step::Announce(members.clone())).await.map(drop)
    }
}

fn unreadable(group: GroupId, error: &node_backup::Error) -> String {
    format!("{error}. If the backup is damaged, choose another, or give up this group's file with --empty={group}")
}
