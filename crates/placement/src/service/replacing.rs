//! Replaces Raft replicas that are lost, long unreachable, beyond repair or badly spread. The root leader chooses a drive, asks the group
//! to exchange the voter, and records the outcome. The next leader continues from the rows.
//!
//! Always holds: only the group decides its membership. The root's rows record the request, every step can be repeated, and only the
//! group's answer ends a replacement.

use super::RootLeader;
use crate::soft_state::liveness::SpentReplicas;
use consensus::members::{Change, ChangeRefusal};
use consensus::{Members, ReplicaPlace};
use control::Error;
use control::commands::{Command, Query, Reply, unexpected};
use control::messages::leader;
use control::policy::replicas::{misplaced, replacement};
use control::root::groups::PAGE_MAX;
use control::rows::{Group, Replacement};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use protocol::{DriveId, GroupId, NodeId, ROOT, ReplicaId};
use runtime::time::{now, sleep};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Interval between passes.
const PASS_INTERVAL: Duration = Duration::from_secs(2);
/// Every n-th pass also checks how replicas are spread.
const SPREAD_EVERY: u32 = 30;
/// The reason for moving a healthy replica.
const MISPLACED: &str = "its zone or node holds too many replicas of the group";
/// The longest that one group is waited for at a time: a learner may have to fetch a whole state.
const EXCHANGE: Duration = Duration::from_secs(60);
/// The longest wait for the root group, and for a group that is to refuse a replica.
const STEP: Duration = Duration::from_secs(5);
/// The longest wait for a replica that left to be removed; it removes itself when it comes back.
const REMOVE: Duration = Duration::from_secs(1);
/// Groups at a time: each sends a state over the network.
const GROUPS_AT_ONCE: usize = 4;
/// Groups at a time whose former replicas are notified: one message each.
const TOLD_AT_ONCE: usize = 16;

/// Replace what is lost and what is spent, while leading.
pub(crate) async fn replace_lost(root_leader: Arc<RootLeader>) {
    let mut queue: GroupQueue<BoxFuture<'static, Result<(), Error>>> = GroupQueue::default();
    // The term in which no replacement begun by an earlier leader was found.
    let mut settled = None;
    let look = |settled: Option<u64>, spread: Option<MisplacedReplicas>| {
        let root_leader = root_leader.clone();
        Box::pin(async move {
            sleep(PASS_INTERVAL).await;
            let term = root_leader.term()?;
            Some((term, root_leader.look(settled == Some(term), spread).await))
        })
    };
    // Passes since this node became leader, and the result of the last check of the spread.
    let (mut count, mut spread) = (1u32, MisplacedReplicas::new());
    let mut complaints: BTreeMap<GroupId, String> = BTreeMap::new();
    let mut looking = look(None, Some(MisplacedReplicas::new()));
    let mut telling = Box::pin(root_leader.tell_all_former());
    loop {
        runtime::select! {
            () = &mut telling => {}
            Some((group, outcome)) = queue.next() => {
                match outcome.map_err(|error| error.to_string()) {
                    Ok(()) => _ = complaints.remove(&group),
                    Err(error) if complaints.get(&group) == Some(&error) => tracing::debug!(%group, error, "cannot replace a replica yet"),
                    Err(error) => {
                        tracing::warn!(%group, error, "cannot replace a replica yet; retrying");
                        complaints.insert(group, error);
                    }
                }
            }
            found = &mut looking => {
                match found {
                    // The new leader continues.
                    None => (queue, count, spread) = (GroupQueue::default(), 0, MisplacedReplicas::new()),
                    Some((_, Err(error))) => tracing::debug!(%error, "the root's leader cannot look for replicas to replace"),
                    Some((term, Ok((due, groups, why)))) => {
                        spread.clone_from(&why.misplaced);
                        settled = (due.is_empty() && queue.is_empty()).then_some(term);
                        queue.line_up(due.into_iter().map(|row| {
                            let (group, root_leader, groups, why) = (row.group, root_leader.clone(), groups.clone(), why.clone());
                            (group, async move { root_leader.take_turn(&row, &groups, &why).await }.boxed())
                        }));
                    }
                }
                count = count.wrapping_add(1);
                looking = look(settled, (!count.is_multiple_of(SPREAD_EVERY)).then(|| spread.clone()));
            }
        }
    }
}

/// For each badly spread group, the replica to move.
type MisplacedReplicas = BTreeMap<GroupId, ReplicaId>;

/// Runs work for a few groups at a time. A stuck group occupies one place and blocks no other.
pub(super) struct GroupQueue<F: Future> {
    under_way: FuturesUnordered<BoxFuture<'static, (GroupId, F::Output)>>,
    busy: BTreeSet<GroupId>,
    /// The others, as they were found last.
    waiting: VecDeque<(GroupId, F)>,
    /// How many had ended when each group did.
    ended: BTreeMap<GroupId, u64>,
    count: u64,
}

impl<F: Future> Default for GroupQueue<F> {
    fn default() -> GroupQueue<F> {
        GroupQueue { under_way: FuturesUnordered::new(), busy: BTreeSet::new(), waiting: VecDeque::new(), ended: BTreeMap::new(), count: 0 }
    }
}

impl<F: Future + Send + 'static> GroupQueue<F> {
    /// Replace the waiting work; running work continues. Groups that have had no turn go first, with the root group last among them.
    /// Changing the root group may move its leadership, which ends all work here.
    pub(super) fn line_up(&mut self, due: impl Iterator<Item = (GroupId, F)>) {
        let mut due: Vec<_> = due.filter(|(group, _)| !self.busy.contains(group)).collect();
        due.sort_by_key(|(group, _)| (self.ended.get(group).copied(), *group == ROOT, *group));
        self.waiting = due.into();
        self.fill();
    }

    fn fill(&mut self) {
        while self.busy.len() < GROUPS_AT_ONCE
            && let Some((group, work)) = self.waiting.pop_front()
        {
            self.busy.insert(group);
            self.under_way.push(async move { (group, work.await) }.boxed());
        }
        assert_eq!(self.busy.len(), self.under_way.len(), "a group has one piece of work at a time");
    }

    /// The next work to finish; `None` if none is running.
    pub(super) async fn next(&mut self) -> Option<(GroupId, F::Output)> {
        let (group, outcome) = self.under_way.next().await?;
        self.busy.remove(&group);
        self.count += 1;
        self.ended.insert(group, self.count);
        self.fill();
        Some((group, outcome))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.busy.is_empty() && self.waiting.is_empty()
    }
}

/// Why replicas are to be replaced.
struct ReplacementReasons {
    lost: BTreeSet<DriveId>,
    spent: SpentReplicas,
    /// Drives that are closed, or whose nodes are silent, for long.
    out_of_reach: BTreeSet<DriveId>,
    /// Recovered groups: the highest recovery number, and the node that reported it.
    refounded: BTreeMap<GroupId, (u64, NodeId)>,
    misplaced: MisplacedReplicas,
}

impl ReplacementReasons {
    /// The voter to replace, or `None` within to add a voter, and the reason. Only current voters count, and only reports from their own
    /// nodes.
    fn of(&self, row: &Group) -> Option<(Option<ReplicaId>, &'static str)> {
        let lost = row.voters.iter().find(|voter| self.lost.contains(&voter.drive));
        let spent = || row.voters.iter().find(|voter| self.spent.has(row.group, voter));
        let away = || row.voters.iter().find(|voter| self.out_of_reach.contains(&voter.drive));
        let leaves = lost.map(|voter| (voter, "its drive is lost")).or_else(|| spent().map(|voter| (voter, "it is beyond repair")));
        let leaves = leaves.or_else(|| away().map(|voter| (voter, "its drive has been unreachable for too long")));
        let replaced = leaves.map(|(voter, reason)| (Some(voter.replica), reason));
        let enters = || row.is_short().then_some((None, "its group has too few voters"));
        let misplaced = || self.misplaced.get(&row.group).filter(|replica| row.voters.iter().any(|voter| voter.replica == **replica));
        let spread = || misplaced().map(|replica| (Some(*replica), MISPLACED));
        replaced.or_else(enters).or_else(spread)
    }

    /// A node that knows of a later group recovery than the row does.
    fn knows_better(&self, row: &Group) -> Option<NodeId> {
        self.refounded.get(&row.group).filter(|(era, _)| *era > row.era).map(|(_, node)| *node)
    }

    /// Whether anything is to be done for the group.
    fn is_due(&self, row: &Group) -> bool {
        let after_recovery = row.doubtful || self.knows_better(row).is_some();
        after_recovery || row.replacing.is_some() || self.of(row).is_some()
    }

    /// Whether a replica that is to enter at this place would be for nothing.
    fn bars(&self, group: GroupId, place: &ReplicaPlace) -> bool {
        self.lost.contains(&place.drive) || self.out_of_reach.contains(&place.drive) || self.spent.has(group, place)
    }
}

impl RootLeader {
    /// Returns the groups that need work, all groups, and the reasons. `settled`: no unknown replacement is in progress. `spread` holds the
    /// misplaced replicas found earlier; `None` computes them again.
    async fn look(
        &self,
        settled: bool,
        spread: Option<MisplacedReplicas>,
    ) -> Result<(Vec<Group>, Arc<Vec<Group>>, Arc<ReplacementReasons>), Error> {
        let lost: BTreeSet<DriveId> = match self.read(Query::LostDrives, now() + STEP).await? {
            (_, Reply::Drives(drives)) => drives.into_iter().collect(),
            (_, other) => return Err(unexpected(&other)),
        };
        let (spent, out_of_reach, refounded) = (self.spent(), self.out_of_reach(), self.refounded());
        let is_thorough = spread.is_none();
        let mut why = ReplacementReasons { lost, spent, out_of_reach, refounded, misplaced: spread.unwrap_or_default() };
        let is_calm = why.lost.is_empty() && why.spent.is_empty() && why.out_of_reach.is_empty() && why.refounded.is_empty();
        let has_news = std::mem::take(&mut self.state().slot_moves.has_new_replacement);
        if settled && !has_news && !is_thorough && is_calm && why.misplaced.is_empty() {
            return Ok((Vec::new(), Arc::default(), Arc::new(why)));
        }
        let groups = self.groups_of_root().await?;
        if is_thorough {
            let all: Vec<ReplicaPlace> = groups.iter().flat_map(|row| row.voters.clone()).collect();
            why.misplaced = self.with_unusable(|map, unusable| {
                let barred: BTreeSet<DriveId> = why.lost.union(unusable).copied().collect();
                groups.iter().filter_map(|row| Some((row.group, misplaced(map, &row.voters, &all, &barred)?))).collect()
            })?;
        }
        // A move would end the split.
        let table = self.known_table();
        why.misplaced.retain(|group, _| table.open_split(*group).is_none());
        let due = groups.iter().filter(|row| why.is_due(row)).cloned().collect();
        Ok((due, Arc::new(groups), Arc::new(why)))
    }

    /// A group that grows gets two voters in one turn. With an even number it survives less, so it must not wait for all other groups.
    async fn take_turn(&self, row: &Group, groups: &[Group], why: &ReplacementReasons) -> Result<(), Error> {
        self.replace_in(row, groups, why).await?;
        if row.voters.len() + 2 > usize::from(row.wanted) {
            return Ok(());
        }
        let groups = self.groups_of_root().await?;
        match groups.iter().find(|now| now.group == row.group && now.is_short() && now.voters.len().is_multiple_of(2)) {
            Some(even) => self.replace_in(even, &groups, why).await,
            None => Ok(()),
        }
    }

    /// Bring one group a step further, to the end if it can be.
    async fn replace_in(&self, row: &Group, groups: &[Group], why: &ReplacementReasons) -> Result<(), Error> {
        let knows_better = why.knows_better(row);
        if row.doubtful || knows_better.is_some() {
            // The next look sees what comes of it.
            return self.note_members(row, knows_better).await;
        }
        let replacing = match row.replacing {
            Some(replacing) if replacing.is_dismissal() => return self.dismiss(row, replacing).await,
            Some(replacing) => replacing,
            None if why.of(row).is_none() => return Ok(()),
            None => self.begin(row, groups, why).await?,
        };
        let Replacement { leaves, enters, .. } = replacing;
        if why.bars(row.group, &enters) && self.abandon(row.group, replacing).await? {
            return Ok(());
        }
        let entering = async {
            match leaves {
                Some(leaves) => self.groups.exchange(row.group, enters, leaves, now() + EXCHANGE).await,
                None => self.groups.enlarge(row.group, enters, now() + EXCHANGE).await,
            }
        };
        // Its learner would never catch up. The next pass abandons it, or finishes the exchange if it has become a voter.
        let lost_meanwhile = async {
            while why.lost.contains(&enters.drive) || !self.is_lost(enters.drive) {
                sleep(PASS_INTERVAL).await;
            }
        };
        let entered = runtime::select! {
            entered = entering => entered,
            () = lost_meanwhile => return Err(Error::Unavailable(format!("drive {} of the new replica was declared lost", enters.drive))),
        };
        match entered {
            Ok(members) => self.finish(row, replacing, &members).await,
            Err(error @ consensus::client::Error::Unknown { .. }) if !self.is_barred(enters.drive) => Err(leader::error_of(error)),
            Err(error) => {
                // The new replica cannot be made or kept: another drive may do, if the group has not taken it as a voter.
                self.abandon(row.group, replacing).await?;
                Err(leader::error_of(error))
            }
        }
    }

    fn is_lost(&self, drive: DriveId) -> bool {
        self.state().lost.contains(&drive)
    }

    /// Update the row to the group's actual members. Either `node` has a replica of the recovered group, or the row is doubtful.
    async fn note_members(&self, row: &Group, node: Option<NodeId>) -> Result<(), Error> {
        let (group, until) = (row.group, now() + STEP);
        let members = match node {
            Some(node) => self.groups.members_by(group, node, until).await.filter(|members| members.recovery_number() > row.era),
            // This step changes nothing, but its answer is authoritative.
            None => self.groups.change(group, Change::Release, until).await.map_err(leader::error_of)?.ok(),
        };
        let Some(members) = members else { return Err(Error::Unavailable(format!("no replica of group {group} answers"))) };
        // No row explains these learners: remove them.
        let table = self.read_table(until + STEP).await?.table;
        let of_splits = table.open().filter(|open| open.parent == group).flat_map(|open| &open.learners);
        let explained: Vec<ReplicaPlace> = of_splits.copied().chain(row.replacing.map(|replacing| replacing.enters)).collect();
        let unknown = |learner: &&ReplicaPlace| node.is_none() && !explained.contains(learner);
        for learner in members.learners.iter().filter(unknown) {
            let _ = self.groups.change(group, Change::RemoveLearner(learner.replica), now() + STEP).await;
        }
        let (version, voters) = (members.version, members.voters.len());
        self.propose(Command::NoteMembers { members }, now() + STEP).await?;
        runtime::probe!("placement: what a recovered group is was noted");
        tracing::warn!(%group, version, voters, "recorded the members of a group after a group recovery");
        Ok(())
    }

    /// Keep notifying former replicas while this node leads. This runs apart from replacements, which may wait long for a voter. Meanwhile
    /// a majority of former replicas could carry on as the old group.
    async fn tell_all_former(&self) {
        loop {
            sleep(PASS_INTERVAL).await;
            // While writes are paused, fences stop the former replicas, and the store may still have to go on from them.
            if self.term().is_none() || self.refounded().is_empty() || self.groups.annex::<consensus::CommandScreen>().is_set() {
                continue;
            }
            let mut groups = self.groups_of_root().await.unwrap_or_default();
            groups.retain(|row| !row.doubtful && !row.former.is_empty());
            futures::stream::iter(groups)
                .for_each_concurrent(TOLD_AT_ONCE, |row| async move { self.stop_former_replicas(&row).await })
                .await;
        }
    }

    /// Stop the replicas from before a group recovery. They were presumed lost, and must not serve if they return.
    async fn stop_former_replicas(&self, row: &Group) {
        let Ok(members) = self.groups.known(row.group) else { return };
        // Also those on drives that were declared lost: they may come back all the same.
        for place in row.former.iter().filter(|place| members.recovery_number() >= row.era && !self.is_silent(place.node)) {
            let told = self.groups.remove_replica(row.group, *place, &members, now() + REMOVE).await;
            let told = match told {
                Ok(()) => self.propose(Command::FormerTold { group: row.group, replica: place.replica }, now() + STEP).await.map(drop),
                Err(error) => Err(leader::error_of(error)),
            };
            match told {
                Ok(()) => {
                    tracing::warn!(group = %row.group, replica = %place.replica, "a former replica was notified of its group's recovery")
                }
                Err(error) => {
                    tracing::debug!(group = %row.group, replica = %place.replica, %error, "a former replica could not be notified yet")
                }
            }
        }
    }

    async fn begin(&self, row: &Group, groups: &[Group], why: &ReplacementReasons) -> Result<Replacement, Error> {
        let Some((leaves, reason)) = why.of(row) else { return Err(Error::Refused("nothing is to be replaced".into())) };
        // Without a majority nothing would come of it, and an id would be burned for nothing.
        let view = self.groups.members(row.group, now() + STEP).await.map_err(leader::error_of)?;
        if view.leader.is_none() {
            return Err(Error::Unavailable(format!("group {} has no leader that is known", row.group)));
        }
        let all: Vec<ReplicaPlace> = groups.iter().flat_map(|row| row.voters.clone()).collect();
        let allowed = if row.voters.len() == 1 && leaves.is_none() { self.state().full_halves_of_mirror() } else { Vec::new() };
        let found = self.with_unusable(|map, unusable| {
            let barred: BTreeSet<DriveId> =
                why.lost.iter().chain(unusable.iter().filter(|drive| !allowed.contains(drive))).copied().collect();
            // Drives may have gone or come since it was found misplaced.
            let is_due = reason != MISPLACED || misplaced(map, &row.voters, &all, &barred) == leaves;
            is_due.then(|| replacement(map, &row.voters, leaves, &all, &barred))
        })?;
        let found = found.ok_or_else(|| Error::Refused("the group is spread well again".into()))?;
        let Some((node, drive)) = found.or_else(|| self.own_drive(row, leaves?, why)) else {
            return Err(Error::Unavailable(format!("no drive is left for a replica of group {}: bring one back", row.group)));
        };
        let begin = Command::BeginReplace { group: row.group, leaves, node, drive };
        match self.propose(begin, now() + STEP).await? {
            (_, Reply::Group(Group { replacing: Some(replacing), .. })) => {
                let Replacement { leaves, enters, .. } = replacing;
                tracing::warn!(group = %row.group, ?leaves, enters = %enters.replica, %node, %drive, reason, "adding a replica");
                Ok(replacing)
            }
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// The drive of the voter `leaves`, if only that replica is beyond repair, so that its successor can take its place there.
    fn own_drive(&self, row: &Group, leaves: ReplicaId, why: &ReplacementReasons) -> Option<(NodeId, DriveId)> {
        let voter = row.voters.iter().find(|voter| voter.replica == leaves && why.spent.has(row.group, voter))?;
        let is_usable = !why.lost.contains(&voter.drive) && !self.is_barred(voter.drive);
        (is_usable && self.version() >= Some(control::commands::VERSION_6)).then_some((voter.node, voter.drive))
    }

    async fn finish(&self, row: &Group, replacing: Replacement, members: &Members) -> Result<(), Error> {
        let Replacement { attempt, leaves, enters } = replacing;
        self.propose(Command::FinishReplace { group: row.group, attempt }, now() + STEP).await?;
        runtime::probe!("placement: a lost replica was replaced");
        tracing::warn!(group = %row.group, ?leaves, enters = %enters.replica, "added a replica");
        if let Some(place) = row.voters.iter().find(|voter| Some(voter.replica) == leaves) {
            // It may be gone with its drive.
            let _ = self.groups.remove_replica(row.group, *place, members, now() + REMOVE).await;
        }
        Ok(())
    }

    /// Have the group refuse the new replica for good. False if it has taken it as a voter already: then the exchange is to be
    /// finished, and the new replica replaced in its turn.
    async fn abandon(&self, group: GroupId, replacing: Replacement) -> Result<bool, Error> {
        let Replacement { attempt, enters, .. } = replacing;
        match self.groups.change(group, Change::RemoveLearner(enters.replica), now() + STEP).await.map_err(leader::error_of)? {
            Ok(_) => {
                runtime::probe!("placement: a replacement was abandoned");
                self.propose(Command::AbandonReplace { group, attempt }, now() + STEP).await?;
                Ok(true)
            }
            Err(ChangeRefusal::NotLearner(_)) => Ok(false),
            Err(why) => Err(Error::Unavailable(why.to_string())),
        }
    }

    pub(super) async fn groups_of_root(&self) -> Result<Vec<Group>, Error> {
        let mut groups: Vec<Group> = Vec::new();
        loop {
            let from = groups.last().map_or(ROOT, |last| GroupId(last.group.0 + 1));
            match self.read(Query::Groups { from, max: PAGE_MAX }, now() + STEP).await? {
                (_, Reply::Groups(page)) if page.is_empty() => return Ok(groups),
                (_, Reply::Groups(page)) => groups.extend(page),
                (_, other) => return Err(unexpected(&other)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::soft_state::liveness::Liveness;
    use control::testing::map;
    use control::{DriveHealth, Heartbeat};

    #[test]
    fn a_group_that_is_stuck_keeps_its_own_place_and_no_other() {
        let mut queue = GroupQueue::default();
        let work = |group: u64| -> (GroupId, BoxFuture<'static, ()>) {
            let stuck = (3..6).contains(&group);
            (GroupId(group), if stuck { futures::future::pending().boxed() } else { futures::future::ready(()).boxed() })
        };
        queue.line_up((0..9).map(work));
        let mut ended = Vec::new();
        while let Some(Some((group, ()))) = queue.next().now_or_never() {
            ended.push(group.0);
        }
        assert_eq!(ended, [1, 2, 6, 7, 8, 0], "the root last");
        // A newly due group does not wait for the stuck ones, and a failed one queues behind it.
        queue.line_up([9, 1, 4].into_iter().map(work));
        let next = |queue: &mut GroupQueue<BoxFuture<'static, ()>>| queue.next().now_or_never().flatten().map(|(group, ())| group.0);
        assert_eq!([next(&mut queue), next(&mut queue), next(&mut queue)], [Some(9), Some(1), None]);
        assert!(!queue.is_empty());
    }

    #[test]
    fn only_a_voter_of_the_row_is_replaced_and_only_by_the_word_of_its_own_node() {
        let drive = |node: u64, ordinal| DriveId::at_bootstrap(NodeId(node), ordinal);
        let place = |replica, node| ReplicaPlace { replica: ReplicaId(replica), node: NodeId(node), drive: drive(node, 0) };
        let voters = vec![place(1, 1), place(2, 2), place(3, 3)];
        let row = Group {
            group: GroupId(7),
            voters,
            last: ReplicaId(3),
            replacing: None,
            ended: 0,
            wanted: 3,
            era: 0,
            doubtful: false,
            former: Vec::new(),
        };
        let says = |node: u64, replica: u64, without_replicas| {
            let health = DriveHealth { drive: drive(node, 0), closed: None, without_replicas, free_bytes: 1, total_bytes: 1 };
            let to_be_replaced = vec![(GroupId(7), ReplicaId(replica))];
            Heartbeat { node: NodeId(node), incarnation: 1, drives: vec![health], clock_ms: 0, to_be_replaced, refounded: Vec::new() }
        };
        let due = |heartbeats: Vec<Heartbeat>, lost: &[DriveId]| {
            let map = map(3, 1, 2);
            let mut liveness = Liveness::default();
            for heartbeat in heartbeats {
                liveness.heard(&map, heartbeat);
            }
            let lost = lost.iter().copied().collect();
            let why = ReplacementReasons {
                lost,
                spent: liveness.spent(),
                out_of_reach: BTreeSet::new(),
                refounded: BTreeMap::new(),
                misplaced: BTreeMap::new(),
            };
            why.of(&row).map(|(leaves, reason)| (leaves.expect("none is short").0, reason))
        };
        assert_eq!(due(vec![says(2, 2, false)], &[]), Some((2, "it is beyond repair")));
        assert_eq!(due(vec![says(1, 2, false)], &[]), None, "it is another node's");
        assert_eq!(due(vec![says(2, 4, false)], &[]), None, "it does not vote, or no more");
        assert_eq!(due(vec![says(3, 9, true)], &[]), Some((3, "it is beyond repair")), "the log of its drive is damaged");
        assert_eq!(due(vec![says(2, 2, false)], &[drive(3, 0)]), Some((3, "its drive is lost")));
        assert_eq!(due(Vec::new(), &[drive(3, 1)]), None);
        let mut why = ReplacementReasons {
            lost: BTreeSet::new(),
            spent: SpentReplicas::default(),
            out_of_reach: BTreeSet::from([drive(3, 0)]),
            refounded: BTreeMap::new(),
            misplaced: BTreeMap::from([(GroupId(7), ReplicaId(1))]),
        };
        assert_eq!(why.of(&row), Some((Some(ReplicaId(3)), "its drive has been unreachable for too long")));
        why.out_of_reach.clear();
        assert_eq!(why.of(&row).and_then(|(leaves, _)| leaves), Some(ReplicaId(1)), "when nothing else is to be done");
    }
}
