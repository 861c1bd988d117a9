//! Moves healthy voters after the map has changed, and evens out voters and leaders, by load or else by number. This only records
//! replacements: [`replacing`](super::replacing) carries them out.
//!
//! Always holds: a group with a voter that is away, or with a replacement under way, is left to repair.

use super::following::StoredCluster;
use super::healing::STEP;
use super::slot_count::NODES_AT_ONCE;
use super::{RootLeader, WORK};
use crate::policy::voter_balance::{VoterMove, VoterTargets, next_leader};
use consensus::ReplicaPlace;
use control::commands::Command;
use control::messages::leader::{HAND_OVER, LED, LeaderReply};
use control::partitions::LoadLimits;
use control::policy::replicas::misplaced;
use control::{Error, Group};
use futures::{StreamExt, stream};
use protocol::{DriveId, GroupId, NodeId, ROOT, wire};
use runtime::jobs::{Job, JobPace};
use runtime::time::{Instant, now, since};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The interval between passes while voters move, and otherwise.
const PASS_INTERVAL: Duration = Duration::from_secs(2);
const IDLE_PASS_INTERVAL: Duration = Duration::from_secs(60);
/// No voter of a healthy group moves while this many groups replace one. That leaves a place for repair.
const REPLACING_MAX: usize = 3;
/// In a cluster that only outages have made uneven, voters and leaders stay until all has been well for this long.
const CALM: Duration = Duration::from_mins(5);
/// The least time between two handovers of one group. A leader that leaves a slow drive is not sent back at once.
const HANDOVER_PAUSE: Duration = Duration::from_hours(1);
/// A group that has moved for its load stays for so many times the span over which load is measured: an hour.
const LOAD_PAUSE_SPANS: u32 = 30;

/// What the task remembers within a term.
struct Regrouping {
    term: Option<u64>,
    /// The map version of the last pass that found nothing to move, and its time.
    settled: Option<(u64, Instant)>,
    /// When something last stood in the way of balance.
    disturbed: Instant,
    handed_over: BTreeMap<GroupId, Instant>,
    /// When voters, and when leaders, were moved for their load.
    relieved: [BTreeMap<GroupId, Instant>; 2],
    /// When load last called for no move.
    even: Option<Instant>,
}

/// Move voters and leaders, while leading.
pub(super) async fn regroup(root_leader: Arc<RootLeader>, job: Job) {
    let round = async move |memory: &mut Option<Regrouping>| {
        let term = root_leader.lead();
        memory.take_if(|memory| memory.term != term);
        let memory = memory.get_or_insert_with(|| Regrouping {
            term,
            settled: None,
            disturbed: now(),
            handed_over: BTreeMap::new(),
            relieved: Default::default(),
            even: None,
        });
        let is_ready = term.is_some() && root_leader.state().followed_in == term;
        if is_ready {
            root_leader.look_after_voters(memory).await?;
            root_leader.even_out_load(memory).await?;
        }
        Ok(())
    };
    job.repeat(JobPace::every(PASS_INTERVAL), round).await;
}

impl RootLeader {
    async fn look_after_voters(&self, memory: &mut Regrouping) -> Result<(), Error> {
        let cluster = self.cluster()?;
        if self.raise_voters(&cluster).await? {
            return Ok(());
        }
        let is_disturbed = self.with_gone(|state, _, gone| state.obstacle_to_balance(&cluster, gone).is_some())?;
        if is_disturbed {
            memory.disturbed = now();
        }
        let (version, shedding) = (cluster.live.head.version, cluster.live.shedding_replicas());
        let is_wanted = cluster.is_reshaped() || !shedding.is_empty() || since(memory.disturbed) >= CALM;
        if !cluster.is_seeded() || !is_wanted || memory.settled.is_some_and(|(seen, at)| seen == version && since(at) < IDLE_PASS_INTERVAL)
        {
            return Ok(());
        }
        let groups = self.groups_of_root().await?;
        let all = groups.iter().flat_map(|row| row.voters.iter().copied().chain(row.replacing.map(|one| one.enters))).collect();
        let barred = self.with_unusable(|_, unusable| unusable.clone())?;
        let mut targets = VoterTargets { map: &cluster.for_replicas, domains: &cluster.domains, barred, all };
        let is_moving = self.move_voters(&cluster, &groups, &shedding, &mut targets).await?;
        self.remove_former_replicas(&cluster, &shedding).await;
        if is_moving || is_disturbed && !cluster.live.head.balance_paused {
            return Ok(());
        }
        let loads = self.state().splits.load_map(&groups);
        let mut healthy: Vec<Group> = groups.into_iter().filter(|row| !is_disturbed && self.is_healthy(row, None)).collect();
        healthy.retain(|row| !loads.governs(row) && memory.relieved.iter().all(|moved| !moved.contains_key(&row.group)));
        if let Some(step) = targets.even_out(&healthy) {
            return self.begin_voter_move(step, "its node or drive has more voters than others").await;
        }
        memory.settled = self.state().slot_moves.stuck_voters.is_empty().then(|| (version, now()));
        self.move_a_leader(healthy, &targets.barred, &mut memory.handed_over).await;
        Ok(())
    }

    /// Move voters off busy drives, and a leader off a busy node. Repair, drains and splits go first: they change the loads.
    async fn even_out_load(&self, memory: &mut Regrouping) -> Result<(), Error> {
        let (cluster, limits) = (self.cluster()?, LoadLimits::present());
        memory.relieved.iter_mut().for_each(|moved| moved.retain(|_, at| since(*at) < limits.span() * LOAD_PAUSE_SPANS));
        let changed = self.state().splits.loads.last_split.map_or(memory.disturbed, |split| split.max(memory.disturbed));
        let is_due = since(changed) >= limits.span() && memory.even.is_none_or(|at| since(at) >= limits.window);
        if !is_due || !cluster.is_seeded() || !self.state().splits.has_load() {
            return Ok(());
        }
        let mut groups = self.groups_of_root().await?;
        let barred = self.with_unusable(|_, unusable| unusable.clone())?;
        let targets = VoterTargets { map: &cluster.for_replicas, domains: &cluster.domains, barred, all: Vec::new() };
        let (mut loads, replacing) = (self.state().splits.load_map(&groups), groups.iter().filter(|row| row.replacing.is_some()).count());
        groups.retain(|row| loads.governs(row) && self.is_healthy(row, None));
        let fits = |group, drive| {
            let state = self.state();
            let free_bytes = cluster.live.drives.get(&drive).map_or(0, |known| state.liveness.space(known.node, drive).0);
            state.splits.report(group).is_some_and(|(_, report)| report.bytes() <= free_bytes / 2)
        };
        let [moved, handed_over] = &mut memory.relieved;
        let mut movable: Vec<Group> = groups.iter().filter(|row| !moved.contains_key(&row.group)).cloned().collect();
        memory.even = (replacing == 0).then(now);
        for _ in replacing..REPLACING_MAX {
            let Some(step) = loads.next_voter(&movable, &targets, fits) else { break };
            self.begin_voter_move(step, "its drive has more requests than others").await?;
            runtime::probe!("voter-moved-for-load");
            let voters = movable.iter().filter(|row| row.group == step.group).flat_map(|row| &row.voters);
            loads.shift(loads.of(step.group), voters.filter(|voter| voter.replica == step.leaves).map(|voter| voter.drive), [step.drive]);
            for rows in [&mut movable, &mut groups] {
                rows.retain(|row| row.group != step.group);
            }
            moved.insert(step.group, now());
            memory.even = None;
        }
        groups.retain(|row| !handed_over.contains_key(&row.group));
        let leaders = self.state().splits.loads.leaders();
        let Some((group, to)) = loads.next_leader(&groups, &leaders, &targets.barred) else { return Ok(()) };
        runtime::probe!("leader-moved-for-load");
        tracing::info!(%group, from = %leaders[&group], to = %to.node, "moving a leader to a node that has fewer requests");
        handed_over.insert(group, now());
        memory.even = None;
        if self.ask_node(leaders[&group], HAND_OVER, wire::encode(&(group, to.replica))).await.is_some() {
            self.state().splits.loads.expect_leader(group, to.node);
        }
        Ok(())
    }

    /// Dismiss surplus voters, and move others off `shedding` drives and out of crowded domains. True while any group replaces a voter.
    async fn move_voters(
        &self,
        cluster: &StoredCluster,
        groups: &[Group],
        shedding: &BTreeSet<DriveId>,
        targets: &mut VoterTargets<'_>,
    ) -> Result<bool, Error> {
        let mut replacing = groups.iter().filter(|row| row.replacing.is_some()).count();
        let may_dismiss = self.may_dismiss(cluster, groups).await?;
        let (mut stuck, mut are_leaving) = (BTreeMap::new(), false);
        // The root group goes last: changing it may move its leadership, which ends all work here.
        for row in groups.iter().rev() {
            let has_turn = replacing < if row.group == ROOT { 1 } else { REPLACING_MAX };
            if may_dismiss && let Some(leaves) = self.surplus_voter(cluster, row) {
                if has_turn {
                    self.propose(Command::BeginDismiss { group: row.group, leaves }, now() + STEP).await?;
                    self.state().slot_moves.has_new_replacement = true;
                    replacing += 1;
                }
                continue;
            }
            let shed: Vec<&ReplicaPlace> = row.voters.iter().filter(|voter| shedding.contains(&voter.drive)).collect();
            let able = shed.iter().filter(|voter| self.is_healthy(row, Some(voter.drive)));
            let mut step = able.clone().find_map(|voter| targets.evict(row, voter));
            are_leaving |= step.is_some() && replacing < REPLACING_MAX;
            if step.is_none() && row.replacing.is_none() {
                let why = if able.count() == 0 { "it must be repaired first" } else { "no usable drive keeps it as safe as it is" };
                stuck.extend(shed.iter().map(|voter| (voter.drive, format!("a voter of group {} cannot leave: {why}", row.group))));
            }
            if row.is_short() || row.replacing.is_some() {
                self.state().slot_moves.has_new_replacement = true;
            }
            if !has_turn {
                continue;
            }
            if shed.is_empty() && self.is_healthy(row, None) {
                let leaves = misplaced(targets.map, &row.voters, &[], &targets.barred);
                step = row.voters.iter().find(|voter| Some(voter.replica) == leaves).and_then(|voter| targets.evict(row, voter));
            }
            if let Some(step) = step {
                self.begin_voter_move(step, if shed.is_empty() { "its group is badly spread" } else { "its drive is being emptied" })
                    .await?;
                targets.all.push(ReplicaPlace { replica: step.leaves, node: step.node, drive: step.drive });
                replacing += 1;
            }
        }
        let moving = &mut self.state().slot_moves;
        (moving.stuck_voters, moving.are_voters_leaving) = (stuck, are_leaving);
        Ok(replacing > 0)
    }

    /// Whether the group needs no repair, apart from a voter on the drive `except`. Only such a drive is worth ending a split for.
    fn is_healthy(&self, row: &Group, except: Option<DriveId>) -> bool {
        let is_settled = row.replacing.is_none() && !row.doubtful && !row.is_short();
        let is_free = except.is_some() || self.known_table().open_split(row.group).is_none();
        is_settled && is_free && self.stopped_voters(row).iter().all(|voter| Some(voter.drive) == except && row.voters.len() > 2)
    }

    /// The voters that are lost, beyond repair or away.
    pub(super) fn stopped_voters(&self, row: &Group) -> Vec<ReplicaPlace> {
        let state = self.state();
        let spent = state.liveness.spent_on(row.voters.iter().map(|voter| voter.node));
        let runs = |voter: &ReplicaPlace| {
            !state.lost.contains(&voter.drive) && !spent.has(row.group, voter) && state.liveness.away_for(voter.node, voter.drive).is_none()
        };
        row.voters.iter().copied().filter(|voter| !runs(voter)).collect()
    }

    async fn begin_voter_move(&self, step: VoterMove, reason: &str) -> Result<(), Error> {
        let VoterMove { group, leaves, node, drive } = step;
        self.propose(Command::BeginReplace { group, leaves: Some(leaves), node, drive }, now() + STEP).await?;
        tracing::info!(%group, %leaves, %node, %drive, reason, "moving a replica");
        self.state().slot_moves.has_new_replacement = true;
        Ok(())
    }

    /// A replica that was down or stopped when it left its group may never learn of that, and its files would hold up the drain.
    async fn remove_former_replicas(&self, cluster: &StoredCluster, shedding: &BTreeSet<DriveId>) {
        for drive in shedding {
            let listed = self.state().slot_moves.counted.drives.get_mut(drive).map(|count| std::mem::take(&mut count.replicas));
            for (group, replica) in listed.unwrap_or_default() {
                if !self.groups.known(group).is_ok_and(|members| members.is_gone(replica)) {
                    continue;
                }
                // After a restore of snapshots it may have left only on the lost branch. So without the leader's word, the drain waits.
                let confirmed = self.groups.confirmed_members(group, now() + WORK).await;
                let Some(members) = confirmed.filter(|members| members.is_gone(replica)) else { continue };
                let place = ReplicaPlace { replica, node: cluster.live.drives[drive].node, drive: *drive };
                if let Err(error) = self.groups.remove_replica(group, place, &members, now() + WORK).await {
                    tracing::debug!(%group, %replica, %error, "a former replica stays for now");
                    break;
                }
            }
        }
    }

    /// Hand over one of `groups`, at most once a minute.
    async fn move_a_leader(&self, mut groups: Vec<Group>, barred: &BTreeSet<DriveId>, handed_over: &mut BTreeMap<GroupId, Instant>) {
        handed_over.retain(|_, at| since(*at) < HANDOVER_PAUSE);
        if handed_over.values().any(|at| since(*at) < IDLE_PASS_INTERVAL) {
            return;
        }
        let nodes: BTreeSet<NodeId> = groups.iter().flat_map(|row| &row.voters).map(|voter| voter.node).collect();
        let calls: Vec<_> = nodes.iter().map(|node| self.ask_node(*node, LED, Vec::new())).collect();
        let answers: Vec<_> = stream::iter(calls).buffered(NODES_AT_ONCE).collect().await;
        let mut leaders = BTreeMap::new();
        for (node, answer) in nodes.into_iter().zip(answers) {
            let Some(LeaderReply::Led(led)) = answer else { return };
            leaders.extend(led.into_iter().map(|group| (group, node)));
        }
        groups.retain(|row| !handed_over.contains_key(&row.group));
        let Some((group, to)) = next_leader(&groups, &leaders, barred) else { return };
        tracing::info!(%group, from = %leaders[&group], to = %to.node, "moving a leader to a node that leads fewer groups");
        handed_over.insert(group, now());
        self.ask_node(leaders[&group], HAND_OVER, wire::encode(&(group, to.replica))).await;
    }
}
