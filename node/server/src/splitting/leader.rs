//! The leader of one partition in one term: it reads, takes the [step](super::step) that follows, and reads again.
//!
//! Always holds: it may be dropped at any moment, and a former leader may still be at work. The logs of the groups refuse what comes late.

use super::beginning::SplitStarter;
use super::copying::{CopyProgress, LearnerWatch, has_no_quorum};
use super::findings::{LeaderFindings, LedPartitions};
use super::step::{PartitionFacts, SplitStep, UrgentStep, concerning, freeze_time, next_step, urgent_step, was_activated};
use consensus::GroupSpec;
use control::PartitionTable;
use control::partitions::{ChildRow, ChildState, SplitDesk, SplitEvidence, SplitObstacle};
use metadata::split::{Child, Median, Ownership, SplitOutcome, SplitPhase, SplitState};
use metadata::{Partitions, Visit, Walks};
use node_local::split_figures::SplitFigures;
use node_local::table_follower::{TableFollower, border, child, child_group, position};
use protocol::GroupId;
use runtime::jobs::RoundFailure;
use runtime::probe;
use runtime::probe::waypoint;
use runtime::time::{Backoff, Instant, now, poll_pause, since, sleep, timeout};
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for a group.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for a new child. If it stays silent, the table activates it later.
const ACTIVATION_WAIT: Duration = Duration::from_secs(2);
/// The same for the checkpoints of learners.
const CHECKPOINT_WAIT: Duration = Duration::from_secs(60);
/// Pauses after a round that has changed nothing.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// How often an idle leader polls the `SplitDesk`, which is in memory and costs no request.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// After each command that prunes, the leader rests for this multiple of its duration, as expiry does.
const PRUNE_REST: u32 = 4;

/// What the leaders of one node share.
pub(super) struct LeaderTools {
    pub host: Arc<consensus::Host>,
    pub groups: consensus::Client,
    pub control: control::Client,
    pub desk: SplitDesk,
    pub follower: Arc<TableFollower>,
    pub figures: Arc<SplitFigures>,
    pub led: Arc<LedPartitions>,
}

/// What it remembers saves work and times waits. No decision depends on it.
pub(super) struct PartitionLeader {
    tools: Arc<LeaderTools>,
    walks: Walks,
    partition: GroupId,
    term: u64,
    starter: SplitStarter,
    learners: Option<LearnerWatch>,
    /// When it sent the freeze that may still hold.
    frozen: Option<Instant>,
    /// The last child that it has activated.
    activated: Option<GroupId>,
}

/// When the next round is due.
enum NextRound {
    Now,
    Later,
}

impl PartitionLeader {
    pub(super) fn new(tools: Arc<LeaderTools>, partition: GroupId, term: u64) -> PartitionLeader {
        let walks = Walks::new(tools.groups.clone());
        let starter = SplitStarter::new(walks.clone(), tools.control.clone(), partition);
        PartitionLeader { tools, walks, partition, term, starter, learners: None, frozen: None, activated: None }
    }

    /// Never returns.
    pub(super) async fn run(mut self) {
        let mut pauses = PAUSES;
        loop {
            let noted = self.tools.follower.table();
            let outcome = self.take_round().await.map_err(|error| error.to_string());
            self.note(|findings| findings.failure = outcome.as_ref().err().cloned());
            match outcome {
                Ok(NextRound::Now) => pauses.reset(),
                Ok(NextRound::Later) | Err(_) => _ = timeout(pauses.next_pause(), self.tools.follower.changed_from(&noted)).await,
            }
        }
    }

    async fn take_round(&mut self) -> Result<NextRound, RoundFailure> {
        let (tools, partition) = (self.tools.clone(), self.partition);
        let (state, recovery_number) = self.walks.split_state(partition, now() + REPLY_TIMEOUT).await?;
        match urgent_step(&state, &tools.follower.table()) {
            Some(UrgentStep::Abandon(child)) => return self.abandon(child, "its handover was interrupted").await,
            Some(UrgentStep::Activate(child)) if self.activated != Some(child.group) => {
                probe!("split-activated-in-a-later-round");
                self.activate(&child, None).await;
            }
            _ => {}
        }
        let is_whole = tools.follower.is_unsplit() && !state.awaits_range && state.ownership == Ownership::WHOLE;
        let table = if is_whole { Arc::default() } else { tools.follower.fetch(now() + REPLY_TIMEOUT).await? };
        let members = tools.groups.known(partition)?;
        let facts = PartitionFacts { partition, state: &state, recovery_number, members: &members, table: &table };
        let step = next_step(&facts);
        self.note_step(&facts, &step);
        self.take_step(&facts, step).await
    }

    fn note_step(&self, facts: &PartitionFacts<'_>, step: &SplitStep<'_>) {
        // A recovered root group may still lack rows that this node has.
        let is_current = concerning(facts.table, self.partition) == concerning(&self.tools.follower.table(), self.partition);
        self.note(|findings| {
            findings.is_checked = step.confirms_range(facts.state) && (is_current || findings.is_checked);
            findings.is_splitting = facts.table.open_split(self.partition).is_some();
            if !matches!(step, SplitStep::Copy(_) | SplitStep::Rest) {
                findings.measured = None;
            }
            findings.settled = (*step == SplitStep::Rest).then(|| findings.settled.unwrap_or_else(now));
            findings.obstacle = match step {
                SplitStep::Copy(_) | SplitStep::Rest => None,
                _ if facts.state.awaits_range => Some(SplitObstacle::AwaitsRange),
                _ if facts.state.pruning.is_some() => Some(SplitObstacle::Unpruned),
                _ => Some(SplitObstacle::Other("its last split is being ended".to_owned())),
            };
        });
    }

    async fn take_step(&mut self, facts: &PartitionFacts<'_>, step: SplitStep<'_>) -> Result<NextRound, RoundFailure> {
        let partition = self.partition;
        match step {
            SplitStep::AwaitParent => return Ok(NextRound::Later),
            SplitStep::ReportActive => self.record(partition, SplitEvidence::ChildActive).await?,
            SplitStep::ActivateByTable => {
                probe!("split-child-activated-by-the-table");
                self.walks.activate_by_table(partition, now() + REPLY_TIMEOUT).await?;
            }
            SplitStep::ClaimRange(ownership) => {
                let high = ownership.range.high.as_ref().map(border);
                self.tools.control.claim_range(partition, facts.recovery_number, high, now() + REPLY_TIMEOUT).await?;
                self.set_range(facts.recovery_number, ownership).await?;
            }
            SplitStep::Narrow(ownership) => {
                probe!("split-forgotten-by-old-rows");
                tracing::warn!(%partition, "a partition has forgotten a split, as if its drives were old copies; its range is narrowed again");
                self.set_range(facts.recovery_number, ownership).await?;
            }
            SplitStep::Copy(row) => return self.copy(facts, row).await,
            SplitStep::Record(child, evidence) => self.record(child, evidence).await?,
            SplitStep::RecordUnlessActive(child, unless_active) => {
                let is_active = self.answers_as_active(facts.table, child).await;
                self.record(child, if is_active { SplitEvidence::ChildActive } else { unless_active }).await?;
            }
            SplitStep::Bar(row, unless_active) => {
                let evidence = if self.bar(row).await? { SplitEvidence::ChildActive } else { unless_active };
                self.record(row.child, evidence).await?;
            }
            SplitStep::RemoveLearners(row) => self.tools.groups.remove_learners(&child_group(row), now() + REPLY_TIMEOUT).await?,
            SplitStep::Prune => self.prune(facts).await?,
            SplitStep::Disagree(how) => return Err(how.into()),
            SplitStep::MissChild(child) => {
                return Err(format!("it has given keys to partition {child}, which the partition table does not show as active").into());
            }
            SplitStep::Rest => return self.rest(facts).await,
        }
        Ok(NextRound::Now)
    }

    /// Waits until the table has news for the partition, or its split has begun.
    async fn rest(&mut self, facts: &PartitionFacts<'_>) -> Result<NextRound, RoundFailure> {
        let (tools, partition) = (self.tools.clone(), self.partition);
        let (read, mut compared) = (concerning(facts.table, partition), Arc::<PartitionTable>::default());
        self.note(|findings| findings.failure = None);
        loop {
            let noted = tools.follower.table();
            if !Arc::ptr_eq(&noted, &compared) && concerning(&noted, partition) != read {
                return Ok(NextRound::Later);
            }
            compared = noted;
            let findings = tools.led.edit(partition, self.term, |findings| findings.clone()).unwrap_or_default();
            if self.starter.try_begin(&tools.desk, facts, findings).await? {
                // The node may still take the store for unsplit.
                tools.follower.fetch(now() + REPLY_TIMEOUT).await?;
                return Ok(NextRound::Now);
            }
            self.note(|findings| findings.obstacle = self.starter.obstacle());
            poll_pause(POLL_INTERVAL).await;
        }
    }

    /// One look at the learners, and what follows from it.
    async fn copy(&mut self, facts: &PartitionFacts<'_>, row: &ChildRow) -> Result<NextRound, RoundFailure> {
        let (tools, group) = (self.tools.clone(), child_group(row));
        if let Some(why) = tools.desk.objection(row.child) {
            probe!("split-objected-to");
            return self.abandon(row.child, &why).await;
        }
        let Some(reports) = tools.host.learners(&group, now() + REPLY_TIMEOUT).await else { return Ok(NextRound::Later) };
        self.learners.take_if(|watch| watch.child != row.child);
        match self.learners.get_or_insert_with(|| LearnerWatch::new(row.child, now())).judge(row.state, facts.members, &reports, now()) {
            CopyProgress::Failed(why) => {
                probe!("split-learner-failed");
                return self.abandon(row.child, &why).await;
            }
            CopyProgress::Missing => {
                tools.groups.add_learners(&group, now() + REPLY_TIMEOUT).await?;
                waypoint("split-learners-added").await;
                return Ok(NextRound::Later);
            }
            CopyProgress::Behind => return Ok(NextRound::Later),
            CopyProgress::Ready => {}
        }
        // Twice: the first may take long, and a recovery of the parent is harder once the child is forking.
        if let Err(error) = tools.groups.checkpoint_learners(&group, now() + CHECKPOINT_WAIT).await {
            return self.abandon(row.child, &error.to_string()).await;
        }
        if row.state == ChildState::Forking {
            return self.hand_over(facts, row).await;
        }
        waypoint("split-learners-ready").await;
        tools
            .control
            .advance_split(row.child, SplitEvidence::LearnersReady { recovery_number: facts.recovery_number }, now() + REPLY_TIMEOUT)
            .await?;
        waypoint("split-forking").await;
        Ok(NextRound::Now)
    }

    /// From the freeze to the activation. Clients wait for all of it.
    async fn hand_over(&mut self, facts: &PartitionFacts<'_>, row: &ChildRow) -> Result<NextRound, RoundFailure> {
        let median = self.starter.take_median(&position(&row.low));
        self.frozen = Some(now());
        let hash = match self.fork(row, median, facts.recovery_number, now() + freeze_time(facts.table, row)).await {
            Ok(hash) => hash,
            Err(why) => {
                probe!("split-fork-failed");
                return self.abandon(row.child, &why).await;
            }
        };
        // If the outcome is unknown, the next round finds it in the rows.
        if self.walks.hand_over(self.partition, row.child, hash, now() + REPLY_TIMEOUT).await? == SplitOutcome::HandedOver {
            waypoint("split-handed-over").await;
            self.activate(&child(row), Some(hash)).await;
        } else {
            probe!("split-handover-came-second");
            self.frozen = None;
        }
        Ok(NextRound::Now)
    }

    /// Freezes the parent, and makes the child of its learners. Returns the hash of the frozen rows, once the child has answered with it.
    async fn fork(&self, row: &ChildRow, median: Median, recovery_number: u64, deadline: Instant) -> Result<u64, String> {
        let frozen = self.walks.freeze(self.partition, child(row), median, recovery_number, deadline).await;
        let stamp = frozen.map_err(|error| format!("the parent did not freeze: {error}"))?;
        waypoint("split-frozen").await;
        let converted = self.tools.groups.convert(&child_group(row), stamp.hash, deadline).await;
        converted.map_err(|error| format!("a learner did not become a voter of the child in time: {error}"))?;
        waypoint("split-converted").await;
        let read = self.walks.split_state(row.child, deadline).await;
        match read.map_err(|error| format!("the child did not answer in time: {error}"))?.0.phase {
            SplitPhase::Inactive { copy, is_barred: false } if copy == stamp => Ok(stamp.hash),
            _ => Err("the child does not have the frozen rows".to_owned()),
        }
    }

    /// Without `hash` it takes the child's own: a parent freezes only once for a child.
    async fn activate(&mut self, child: &Child, hash: Option<u64>) {
        let (walks, group, deadline) = (&self.walks, child.group, now() + ACTIVATION_WAIT);
        self.tools.groups.introduce(&GroupSpec { group, voters: child.voters.clone() });
        let activated = async {
            let hash = match hash {
                Some(hash) => hash,
                None => match walks.split_state(group, deadline).await?.0.phase {
                    SplitPhase::Inactive { copy, .. } => copy.hash,
                    _ => return Ok(()),
                },
            };
            walks.activate(group, hash, deadline).await
        };
        let (outcome, partition): (Result<(), metadata::Error>, _) = (activated.await, self.partition);
        if let Some(pause) = self.frozen.take().map(since) {
            self.tools.figures.note_end(true, Some(pause));
            tracing::info!(%partition, child = %group, pause_ms = pause.as_millis(), "a partition has split");
        }
        match outcome {
            Ok(()) => {
                self.activated = Some(group);
                waypoint("split-activated").await;
            }
            Err(error) => {
                tracing::warn!(%partition, child = %group, %error, "a new partition is not active yet; requests for its keys wait")
            }
        }
    }

    async fn abandon(&mut self, child: GroupId, why: &str) -> Result<NextRound, RoundFailure> {
        if self.walks.abandon(self.partition, child, now() + REPLY_TIMEOUT).await? == SplitOutcome::HandedOver {
            probe!("split-abandonment-came-second");
            return Ok(NextRound::Now);
        }
        let pause = self.frozen.take().map(since);
        self.tools.figures.note_end(false, pause);
        let (partition, pause_ms) = (self.partition, pause.unwrap_or_default().as_millis());
        tracing::warn!(%partition, %child, pause_ms, why, "a split was abandoned; the partition stays whole until the next try");
        waypoint("split-abandoned").await;
        Ok(NextRound::Now)
    }

    /// Silence counts as no: most abandoned children never had a quorum.
    async fn answers_as_active(&self, table: &PartitionTable, child: GroupId) -> bool {
        let Some(row) = table.row(child).filter(|row| row.state == ChildState::Forking) else { return false };
        if self.was_never_formed(row).await {
            return false;
        }
        self.walks.split_state(child, now() + ACTIVATION_WAIT).await.is_ok_and(|(state, _)| was_activated(&state, row))
    }

    async fn was_never_formed(&self, row: &ChildRow) -> bool {
        self.tools.host.learners(&child_group(row), now() + REPLY_TIMEOUT).await.is_some_and(|reports| has_no_quorum(&reports))
    }

    /// Whether the child is active. If not, its parent can no longer activate it.
    async fn bar(&self, row: &ChildRow) -> Result<bool, RoundFailure> {
        let is_active = match self.walks.bar(row.child, now() + REPLY_TIMEOUT).await {
            Ok(is_active) => is_active,
            Err(_) if self.was_never_formed(row).await => {
                probe!("split-child-never-formed");
                false
            }
            Err(error) => {
                let advice = "start its nodes, or run `keepstone metadata-group restore`";
                return Err(format!("partition {} may own some of its keys, and is silent: {advice} ({error})", row.child).into());
            }
        };
        waypoint("split-child-barred").await;
        Ok(is_active)
    }

    async fn record(&self, child: GroupId, evidence: SplitEvidence) -> Result<(), RoundFailure> {
        let state = self.tools.control.advance_split(child, evidence, now() + REPLY_TIMEOUT).await?;
        if matches!(evidence, SplitEvidence::ParentRecovered { .. } | SplitEvidence::ChildBarred { .. }) {
            probe!("split-ended-after-a-recovery");
            tracing::warn!(partition = %self.partition, %child, %state, "ended a split that a recovery had interrupted");
        }
        waypoint("split-outcome-recorded").await;
        Ok(())
    }

    async fn set_range(&self, recovery_number: u64, ownership: Ownership) -> Result<(), RoundFailure> {
        waypoint("split-before-set-range").await;
        Ok(self.walks.set_range(self.partition, recovery_number, ownership, now() + REPLY_TIMEOUT).await?)
    }

    /// Removes all foreign rows. While they are complete they may be the last copy, so their owners must answer first.
    async fn prune(&self, facts: &PartitionFacts<'_>) -> Result<(), RoundFailure> {
        let (partition, SplitState { ownership, complete, .. }) = (self.partition, facts.state);
        if *complete != ownership.range {
            let owners = Partitions::new(&self.walks, &[facts.table.lineage(partition)].into()).within(complete.clone());
            owners.try_cover(|visit: Visit| async move { visit.walks.restore_mark(visit.partition, now() + REPLY_TIMEOUT).await }).await?;
        }
        self.note(|findings| findings.failure = None);
        loop {
            waypoint("split-before-prune").await;
            let begun = now();
            if self.walks.prune(partition, ownership.range.clone(), now() + REPLY_TIMEOUT).await? {
                tracing::info!(%partition, "a partition has removed the rows that a split has moved");
                return Ok(());
            }
            sleep(since(begun) * PRUNE_REST).await;
        }
    }

    fn note(&self, edit: impl FnOnce(&mut LeaderFindings)) {
        self.tools.led.edit(self.partition, self.term, edit);
    }
}
