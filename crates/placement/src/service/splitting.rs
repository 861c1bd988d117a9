//! The root leader's part in splits: it hears sizes and loads of partitions, orders and begins splits, and objects to those that stand in the way
//! of repair. After a recovery it waits for the nodes' copies of the table. Each partition's own leader drives its split.
//!
//! Always holds: only [`RootLeader::begin_split`] proposes a split, and only one that a fresh plan allows.

use super::following::StoredCluster;
use super::{RootLeader, WORK};
use crate::policy::load_balance::LoadMap;
use crate::policy::splits::{SplitCandidate, SplitPlanner, SplitVerdict, pause_after};
use crate::soft_state::loads::LoadBook;
use control::commands::{Command, Query, Reply, VERSION_10, unexpected};
use control::level::LEVEL_8;
use control::messages::leader::{LeaderClient, LeaderReply, LeaderRequest, PARTITION_REPORTS, Refusal};
use control::partitions::{Border, ChildRow, FollowedTable, PartitionReport, PartitionStatus, PartitionTable};
use control::partitions::{
    LoadLimits, PARTITIONS_MAX, PartitionLoad, SplitCause, SplitDesk, SplitLimits, SplitOrders, SplitWait, partitions_max,
};
use control::policy::replicas::locations;
use control::root::partitions::CHILDREN_MAX;
use control::{Error, Group};
use futures::future::join_all;
use protocol::{DriveState, GroupId, NodeId, ROOT, wire};
use runtime::jobs::{Job, JobPace};
use runtime::rpc::Class;
use runtime::time::{Instant, now, since, timeout_at};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The pace of both jobs. It is also how long one plan answers all reports, and one round of questions to the nodes all operators.
const PASS_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for a node's reports.
const ASK: Duration = Duration::from_millis(500);
const REPORT_AGE_MAX: Duration = Duration::from_secs(15);
/// A request is forgotten this long after it was last repeated.
const REQUEST_AGE_MAX: Duration = Duration::from_mins(10);
/// A recovered root group does not wait for the table of a node that is silent for so long. Recovered partitions wait meanwhile.
const ABSENT_AFTER: Duration = Duration::from_secs(5);
/// The longest wait for the table of a node that sends heartbeats.
const GATHERING_MAX: Duration = Duration::from_secs(60);

/// The leader's soft state about splits.
#[derive(Default)]
pub(super) struct SplitState {
    followed: FollowedTable,
    /// The revision at which `followed` was read.
    revision: u64,
    /// The nodes that have offered their tables, each with the root group's recovery number.
    offered: BTreeMap<NodeId, u64>,
    reports: BTreeMap<GroupId, (Instant, NodeId, PartitionReport)>,
    pub loads: LoadBook,
    asked_all: Option<Instant>,
    requests: BTreeMap<GroupId, SplitRequest>,
    /// For each parent, its last abandoned child, and when this leader first saw that.
    abandoned: BTreeMap<GroupId, (GroupId, Instant)>,
    waiting_since: BTreeMap<GroupId, Instant>,
    plan: Option<(Instant, Arc<SplitPlan>)>,
}

struct SplitRequest {
    /// The request is fulfilled once the partition has another last active child.
    last_child: Option<GroupId>,
    /// Splits that were abandoned before the request cause it no pause.
    abandoned: u32,
    repeated: Instant,
}

struct SplitPlan {
    statuses: BTreeMap<GroupId, PartitionStatus>,
    verdicts: BTreeMap<GroupId, SplitVerdict>,
    /// Parent, child and reason.
    objections: Vec<(GroupId, GroupId, String)>,
}

/// Send the node's reports when they are due, and keep the orders.
pub(super) async fn report_partitions(leader: LeaderClient, desk: SplitDesk, job: Job) {
    let round = async move |(): &mut ()| {
        let Some(reports) = desk.outgoing() else { return Ok(()) };
        let loads = desk.loads();
        let request =
            if loads.is_empty() { LeaderRequest::PartitionSizes { reports } } else { LeaderRequest::PartitionLoads { reports, loads } };
        match leader.ask(&request, now() + WORK).await {
            Ok(LeaderReply::LoadOrders(orders, due)) => desk.receive(SplitOrders { for_load: due.into_iter().collect(), ..orders }),
            Ok(LeaderReply::SplitOrders(orders)) => desk.receive(orders),
            Ok(_) => desk.receive(SplitOrders::default()),
            Err(error) => return Err(error.into()),
        }
        Ok(())
    };
    job.repeat(JobPace::every(PASS_INTERVAL), round).await;
}

/// What the job remembers within a term.
struct TermMemory {
    term: u64,
    /// The count of changes to the table when it was last read.
    changes: Option<u64>,
    /// Since when the root group could end its gathering.
    able_since: Instant,
}

/// Follow the table, end its gathering, and pass on requests, while leading.
pub(super) async fn plan_splits(root_leader: Arc<RootLeader>, job: Job) {
    let round = async move |memory: &mut Option<TermMemory>| {
        let (Some(term), Ok(cluster)) = (root_leader.lead(), root_leader.cluster()) else { return Ok(()) };
        memory.take_if(|memory| memory.term != term);
        let memory = memory.get_or_insert_with(|| TermMemory { term, changes: None, able_since: now() });
        let changes = Some(root_leader.changes.table_changes());
        if memory.changes != changes {
            root_leader.read_table(now() + WORK).await?;
            memory.changes = changes;
        }
        let is_gathering = root_leader.state().splits.followed.is_gathering;
        if is_gathering && root_leader.version() >= Some(VERSION_10) {
            root_leader.end_gathering(&cluster, since(memory.able_since) >= GATHERING_MAX).await?;
        } else {
            memory.able_since = now();
        }
        let requested: BTreeSet<GroupId> = root_leader.state().splits.requests.keys().copied().collect();
        if !requested.is_empty() {
            root_leader.ask_leaders(|group| requested.contains(&group), true).await?;
            root_leader.recent_plan(now() + WORK).await?;
        }
        Ok(())
    };
    job.repeat(JobPace::every(PASS_INTERVAL), round).await;
}

impl SplitState {
    /// Replace what `node` has reported.
    fn hear(&mut self, node: NodeId, reports: Vec<PartitionReport>) {
        self.reports.retain(|_, (at, from, _)| *from != node && since(*at) < REPORT_AGE_MAX);
        self.reports.extend(reports.into_iter().take(PARTITIONS_MAX).map(|report| (report.partition, (now(), node, report))));
    }

    /// Whether any partition has a load that counts.
    pub(super) fn has_load(&mut self) -> bool {
        !self.loads.current(&self.followed.table).is_empty()
    }

    /// The loads of `groups`, and of the children of open splits.
    pub(super) fn load_map(&mut self, groups: &[Group]) -> LoadMap {
        let table = &self.followed.table;
        let is_unlisted = |row: &&ChildRow| groups.binary_search_by_key(&row.child, |listed| listed.group).is_err();
        let future: Vec<Group> = table.open().filter(is_unlisted).map(|row| Group::founded(row.spec())).collect();
        LoadMap::new(self.loads.current(table), groups.iter().chain(&future), LoadLimits::present().busy_per_minute)
    }

    pub(super) fn report(&self, partition: GroupId) -> Option<(NodeId, &PartitionReport)> {
        self.reports.get(&partition).filter(|(at, ..)| since(*at) < REPORT_AGE_MAX).map(|(_, node, report)| (*node, report))
    }

    /// How many splits of `partition` were abandoned in a row, and what is left of the pause after them.
    fn back_off(&mut self, table: &PartitionTable, partition: GroupId, limits: &SplitLimits) -> (u32, Duration) {
        let Some((count, child)) = table.abandoned_in_a_row(partition) else { return (0, Duration::ZERO) };
        let seen = self.abandoned.entry(partition).or_insert((child, now()));
        if seen.0 != child {
            *seen = (child, now());
        }
        let forgiven = self.requests.get(&partition).map_or(0, |request| request.abandoned);
        (count, pause_after(count.saturating_sub(forgiven), limits).saturating_sub(since(seen.1)))
    }
}

impl RootLeader {
    /// The table as it is now. Its children are reachable afterwards.
    pub(super) async fn read_table(&self, deadline: Instant) -> Result<FollowedTable, Error> {
        let mut followed = self.state().splits.followed.clone();
        let revision = loop {
            match self.read(Query::Partitions { after: followed.cursor }, deadline).await? {
                (revision, Reply::Partitions(page)) => {
                    if !followed.take(page) {
                        break revision;
                    }
                }
                (_, other) => return Err(unexpected(&other)),
            }
        };
        followed.introduce_to(&self.groups);
        let splits = &mut self.state().splits;
        if revision >= splits.revision {
            (splits.followed, splits.revision) = (followed.clone(), revision);
        }
        Ok(followed)
    }

    /// The table as it was last read: at most about a second behind.
    pub(super) fn known_table(&self) -> Arc<PartitionTable> {
        self.state().splits.followed.table.clone()
    }

    pub(super) fn hear_of_offer(&self, node: NodeId, recovery_number: u64) {
        self.state().splits.offered.insert(node, recovery_number);
    }

    /// End the gathering once every node has offered its table or is silent, or if it `is_overdue`.
    async fn end_gathering(&self, cluster: &StoredCluster, is_overdue: bool) -> Result<(), Error> {
        let (recovery_number, awaited) = {
            let state = self.state();
            let number = state.splits.followed.cursor.recovery_number();
            let is_awaited =
                |node: &NodeId| state.splits.offered.get(node) != Some(&number) && state.liveness.silence(*node) < ABSENT_AFTER;
            (number, cluster.in_service.nodes.iter().map(|node| node.id).filter(is_awaited).collect::<Vec<_>>())
        };
        if awaited.is_empty() || is_overdue {
            self.propose(Command::EndGathering { recovery_number }, now() + WORK).await?;
            tracing::info!(missing = ?awaited, "the recovered root group has gathered the partition tables of the nodes that answer");
        }
        Ok(())
    }

    /// Take a node's reports, and give it the orders for these partitions.
    pub(super) async fn hear_of_partitions(
        &self,
        from: NodeId,
        reports: Vec<PartitionReport>,
        mut loads: Vec<PartitionLoad>,
        deadline: Instant,
    ) -> Result<LeaderReply, Error> {
        let led: BTreeSet<GroupId> = reports.iter().map(|report| report.partition).collect();
        self.state().splits.hear(from, reports);
        // Such a load was measured before the split, and the child counts with half of it already.
        let table = self.known_table();
        loads.retain(|load| table.open_split(load.partition).is_none());
        self.state().splits.loads.hear(from, loads);
        let plan = self.recent_plan(deadline).await?;
        let verdicts = plan.verdicts.iter().filter(|(partition, _)| led.contains(partition));
        let objections = plan.objections.iter().filter(|(parent, ..)| led.contains(parent));
        let orders = SplitOrders {
            wanted: verdicts.clone().map(|(partition, _)| *partition).collect(),
            due: verdicts.filter(|(_, (_, drives))| drives.is_ok()).map(|(partition, _)| *partition).collect(),
            objections: objections.map(|(_, child, why)| (*child, why.clone())).collect(),
            ..SplitOrders::default()
        };
        let for_load: Vec<GroupId> = orders.due.iter().copied().filter(|due| plan.verdicts[due].0 == SplitCause::Load).collect();
        Ok(if for_load.is_empty() { LeaderReply::SplitOrders(orders) } else { LeaderReply::LoadOrders(orders, for_load) })
    }

    pub(super) async fn partition_statuses(&self, deadline: Instant) -> Result<Vec<PartitionStatus>, Error> {
        let asked = self.state().splits.asked_all;
        if asked.is_none_or(|at| since(at) >= PASS_INTERVAL) {
            self.ask_leaders(|_| true, false).await?;
            let splits = &mut self.state().splits;
            (splits.asked_all, splits.plan) = (Some(now()), None);
        }
        Ok(self.recent_plan(deadline).await?.statuses.values().cloned().collect())
    }

    pub(super) async fn request_split(
        &self,
        partition: GroupId,
        last_child: Option<GroupId>,
        deadline: Instant,
    ) -> Result<PartitionStatus, Error> {
        self.ask_leaders(|group| group == partition, true).await?;
        let _turn = timeout_at(deadline, self.splitting.lock()).await.map_err(|_| Error::Busy)?;
        let table = self.read_table(deadline).await?.table;
        if table.last_active_child(partition) == last_child {
            let abandoned = table.abandoned_in_a_row(partition).map_or(0, |(count, _)| count);
            let requests = &mut self.state().splits.requests;
            let known = requests.get(&partition).filter(|known| known.last_child == last_child);
            let request = SplitRequest { last_child, abandoned: known.map_or(abandoned, |known| known.abandoned), repeated: now() };
            requests.insert(partition, request);
        }
        let status = self.plan(None, deadline).await?.statuses.get(&partition).cloned();
        status.ok_or_else(|| Error::Refused(format!("group {partition} is not a partition. `keepstone partition list` shows them")))
    }

    pub(super) async fn begin_split(
        &self,
        parent: GroupId,
        recovery_number: u64,
        low: Border,
        deadline: Instant,
    ) -> Result<ChildRow, Error> {
        // Held until the row is stored, so that the next plan counts it.
        let _turn = timeout_at(deadline, self.splitting.lock()).await.map_err(|_| Error::Busy)?;
        let plan = self.plan(Some(parent), deadline).await?;
        if let Some(open) = self.known_table().open_split(parent) {
            return Ok(open.clone());
        }
        let (cause, drives) = match plan.verdicts.get(&parent) {
            Some((cause, Ok(drives))) => (*cause, drives.clone()),
            Some((_, Err(wait))) => return Err(Error::Refused(format!("partition {parent} cannot split now: {wait}"))),
            None => return Err(Error::Refused(format!("partition {parent} has no cause to split"))),
        };
        let begun = self.propose(Command::BeginSplit { parent, recovery_number, low, drives }, deadline).await;
        self.state().splits.plan = None;
        match begun? {
            (_, Reply::Child(row)) => {
                runtime::probe!("placement: a split was begun");
                if cause == SplitCause::Load {
                    runtime::probe!("split-begun-for-load");
                }
                self.state().splits.loads.halve(parent, row.child);
                tracing::info!(%parent, child = %row.child, %cause, "splitting a partition");
                self.groups.introduce(&row.spec());
                Ok(row)
            }
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// Fetch the reports of the nodes that have voters of some partitions. With `has_orders`, those nodes then come for their orders.
    async fn ask_leaders(&self, is_meant: impl Fn(GroupId) -> bool, has_orders: bool) -> Result<(), Error> {
        let groups = self.groups_of_root().await?;
        let meant = groups.iter().filter(|row| row.group != ROOT && is_meant(row.group));
        let mut nodes: BTreeSet<NodeId> = meant.flat_map(|row| &row.voters).map(|voter| voter.node).collect();
        let silent = self.state().liveness.suspected();
        nodes.retain(|node| !silent.contains_key(node));
        let calls: Vec<_> = nodes.into_iter().map(|node| self.ask_for_reports(node, has_orders)).collect();
        join_all(calls).await;
        Ok(())
    }

    async fn ask_for_reports(&self, node: NodeId, has_orders: bool) {
        let meta = wire::encode(&has_orders).into();
        let Ok(received) = self.rpc.call(node, Class::Control, PARTITION_REPORTS, 0, meta, Vec::new(), now() + ASK).await else { return };
        if let Ok(Ok(LeaderReply::PartitionReports(reports))) = wire::decode::<Result<LeaderReply, Refusal>>(&received.meta) {
            self.state().splits.hear(node, reports);
        }
    }

    async fn recent_plan(&self, deadline: Instant) -> Result<Arc<SplitPlan>, Error> {
        let _turn = timeout_at(deadline, self.splitting.lock()).await.map_err(|_| Error::Busy)?;
        let recent = self.state().splits.plan.clone().filter(|(at, _)| since(*at) < PASS_INTERVAL);
        match recent {
            Some((_, plan)) => Ok(plan),
            None => self.plan(None, deadline).await,
        }
    }

    /// Read the rows and decide. `ready` is a partition whose leader has its median. The caller holds `self.splitting`.
    async fn plan(&self, ready: Option<GroupId>, deadline: Instant) -> Result<Arc<SplitPlan>, Error> {
        self.prepare(deadline).await?;
        let (cluster, followed, groups) = (self.cluster()?, self.read_table(deadline).await?, self.groups_of_root().await?);
        let (table, members) = (&*followed.table, groups.iter().filter(|row| row.group != ROOT));
        // A child that became active after the table was read is still open in it.
        let members: Vec<&Group> = members.filter(|row| table.row(row.group).is_none_or(|child| !child.state.is_open())).collect();
        let level = match self.read(Query::Standing, deadline).await? {
            (_, Reply::Standing(standing)) => standing.level,
            (_, other) => return Err(unexpected(&other)),
        };
        let stop = self.stop_to_splits(&followed, level, members.len(), deadline).await?;
        let limits = SplitLimits::of(cluster.bootstrap.partitions.len());
        let healthy: Vec<bool> = members.iter().map(|row| self.may_split(&cluster, row)).collect();
        let parent_of = |open: &ChildRow| groups.iter().find(|row| row.group == open.parent);
        let objections = table.open().filter_map(|open| Some((open.parent, open.child, self.objection(&cluster, parent_of(open)?, open)?)));
        let objections = objections.collect();
        let unusable = self.with_unusable(|_, unusable| unusable.clone())?;

        let mut state = self.state();
        let usable = locations(&cluster.for_replicas).filter(|(at, state)| *state == DriveState::In && !unusable.contains(&at.drive));
        let future = table.open().flat_map(|row| &row.learners);
        let planner = SplitPlanner {
            limits: SplitLimits { count_max: limits.count_max.min(partitions_max(level)), ..limits },
            loads: state.splits.load_map(&groups),
            stop,
            count: members.len() + table.open().count(),
            map: &cluster.for_replicas,
            free_bytes: usable.map(|(at, _)| (at.drive, state.liveness.space(at.node, at.drive).0)).collect(),
            busy: future.clone().map(|place| place.drive).collect(),
            all: groups.iter().flat_map(|row| &row.voters).chain(future).copied().collect(),
        };
        let (statuses, verdicts) = state.splits.decide(planner, table, &members, &healthy, ready);
        let plan = Arc::new(SplitPlan { statuses, verdicts, objections });
        state.splits.plan = Some((now(), plan.clone()));
        Ok(plan)
    }

    /// What keeps all `count` partitions from splitting.
    async fn stop_to_splits(
        &self,
        followed: &FollowedTable,
        level: u32,
        count: usize,
        deadline: Instant,
    ) -> Result<Option<SplitWait>, Error> {
        // `status` asks for the plan before the rise too.
        Ok(if level < LEVEL_8 {
            Some(SplitWait::Level)
        } else if followed.table.rows().count() >= CHILDREN_MAX {
            Some(SplitWait::Limit { partitions: u32::try_from(count).unwrap_or(u32::MAX) })
        } else if followed.is_gathering || !self.unconfirmed_recoveries(deadline).await?.is_empty() {
            Some(SplitWait::Recovery)
        } else {
            None
        })
    }

    /// Whether the group has the voters that it is to have, and all of them run and stay.
    fn may_split(&self, cluster: &StoredCluster, row: &Group) -> bool {
        let stays = |drive| cluster.live.drives.get(&drive).is_some_and(|drive| drive.takes_replicas());
        let is_settled = row.replacing.is_none() && !row.doubtful && row.voters.len() == usize::from(row.wanted);
        is_settled && row.drives().all(stays) && self.stopped_voters(row).is_empty()
    }

    /// Why the `open` split of `parent` should not go on. A node that restarts is no reason.
    fn objection(&self, cluster: &StoredCluster, parent: &Group, open: &ChildRow) -> Option<String> {
        if parent.replacing.is_some() || parent.is_short() {
            return Some("the parent's voters are changing".to_owned());
        }
        let away = self.out_of_reach();
        let takes = |drive| cluster.live.drives.get(&drive).is_some_and(|drive| drive.takes_replicas() && !drive.lost);
        let gone = open.learners.iter().find(|place| !takes(place.drive) || away.contains(&place.drive))?;
        Some(format!("drive {} of the child is being emptied, lost or away", gone.drive))
    }
}

impl SplitState {
    /// The statuses of `members`, and the verdicts on those that should split. `healthy` has a flag for each member.
    fn decide(
        &mut self,
        planner: SplitPlanner<'_>,
        table: &PartitionTable,
        members: &[&Group],
        healthy: &[bool],
        ready: Option<GroupId>,
    ) -> (BTreeMap<GroupId, PartitionStatus>, BTreeMap<GroupId, SplitVerdict>) {
        let is_member = |partition: GroupId| members.iter().any(|row| row.group == partition);
        self.requests.retain(|partition, request| {
            is_member(*partition) && since(request.repeated) < REQUEST_AGE_MAX && table.last_active_child(*partition) == request.last_child
        });
        let back_offs: Vec<_> = members.iter().map(|row| self.back_off(table, row.group, &planner.limits)).collect();
        let whole = members.iter().enumerate().filter(|(_, row)| table.open_split(row.group).is_none());
        let candidates = whole.map(|(index, row)| SplitCandidate {
            row,
            report: self.report(row.group).map(|(_, report)| report),
            is_requested: self.requests.contains_key(&row.group),
            is_ready: ready == Some(row.group),
            is_healthy: healthy[index],
            pause: back_offs[index].1,
        });
        let verdicts = planner.plan(candidates.collect());
        let wait_of = |partition: &GroupId| verdicts.get(partition).and_then(|(_, drives)| drives.as_ref().err());
        self.requests.retain(|partition, _| !wait_of(partition).is_some_and(SplitWait::is_final));
        let waiting = verdicts.keys().filter(|partition| wait_of(partition).is_some());
        self.waiting_since =
            waiting.map(|partition| (*partition, self.waiting_since.get(partition).copied().unwrap_or_else(now))).collect();
        let statuses = members.iter().zip(back_offs).map(|(row, (abandoned, _))| {
            let (partition, report) = (row.group, self.report(row.group));
            let mut status = PartitionStatus::new(partition, table.lineage(partition));
            status.leader = report.map(|(node, _)| node);
            status.bytes = report.map(|(_, report)| report.bytes());
            status.is_measured = report.is_some_and(|(_, report)| report.used_bytes.is_some());
            status.cause = verdicts.get(&partition).map(|(cause, _)| *cause);
            status.split = table.open_split(partition).map(|open| (open.child, open.state));
            status.waits_for = wait_of(&partition).cloned();
            status.waited = self.waiting_since.get(&partition).map_or(Duration::ZERO, |at| since(*at));
            status.abandoned = abandoned;
            (partition, status)
        });
        (statuses.collect(), verdicts)
    }
}
