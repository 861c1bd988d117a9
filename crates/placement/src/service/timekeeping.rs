//! The root leader's part in cluster time: it proposes the marks, stores steps and jumps of the clocks, and
//! [hurries](control::catch_up) after a stop.
//!
//! Always holds: all of this runs in the leader's tick, one step after the other. So a jump that the watch has seen is stored before any
//! further mark is proposed.

use super::{RootLeader, State, WORK};
use crate::soft_state::clock_watch::{SteppedReading, Uptime};
use consensus::ReplicaPlace;
use control::Error;
use control::catch_up::{CatchUp, HurriedMarks, WatchedClocks};
use control::clock::{AHEAD_MS_MAX, FLOOR_MS};
use control::commands::{Command, Query, Reply, VERSION_12, VERSION_13, decoded};
use control::directory::Writes;
use control::level::BASE_LEVEL;
use control::messages::leader::error_of;
use control::root::time::{AGREE_MS, MARK_EVERY, agreed_ms};
use control::root_messages::{RootCommand, RootQuery, RootReply};
use protocol::{NodeId, ROOT, ReplicaId};
use runtime::time::{Instant, is_wall_clock_synchronised, now, wall_ms};
use std::time::Duration;

/// What the tick remembers of cluster time within one term.
#[derive(Default)]
pub(super) struct Timekeeping {
    /// Time led since the last mark. So frequent leader changes cannot speed up cluster time.
    pub led: Duration,
    /// Cluster time after the last mark, while nothing is left to catch up with. The leader then need not ask the root group about it.
    current_ms: Option<u64>,
    /// `None`: the catching up is reviewed at the next tick.
    next_review: Option<Instant>,
    /// The leader has asked whether its predecessor left a withheld step.
    knows_steps: bool,
}

impl State {
    /// Show the clock watch what the `voters` agree on. A follower counts no silence, so it keeps the readings of nodes that are off.
    /// Those are left out: their return would look like a jump.
    pub(super) fn watch_clocks(&mut self, voters: &[ReplicaPlace], at: Uptime) {
        let is_recent = |heard: &&Instant| at.monotonic.saturating_duration_since(**heard) < protocol::limits::SUSPECT_AFTER;
        let reading = |node: NodeId| self.heard.get(&node).filter(is_recent).and(self.liveness.clock_ms(node));
        let clocks = Vec::from_iter(voters.iter().map(|voter| (voter.replica, reading(voter.node))));
        self.clock_watch.observe(agreed_ms(&clocks).filter(|shown_ms| *shown_ms >= FLOOR_MS), at);
    }
}

impl RootLeader {
    /// Do what is due at this tick.
    pub(super) async fn keep_time(&self, kept: &mut Timekeeping) {
        // Not only before a mark: a jump that is not stored when the process ends looks like downtime to the next one.
        if let Err(error) = self.note_clock_jump().await {
            return tracing::debug!(%error, "cluster time waits until the jump of the clocks is stored");
        }
        if kept.led >= MARK_EVERY {
            kept.led = Duration::ZERO;
            let marked_ms = self.mark_time().await;
            kept.current_ms = kept.current_ms.and(marked_ms);
            if let Err(error) = self.tend_withheld_steps(kept).await {
                tracing::debug!(%error, "the running time of the withheld steps was not counted");
            }
        }
        let Some(clocks) = self.state().clock_watch.watched() else { return };
        // Clocks that are further back make the time that ends locks fall behind cluster time, which no mark's reply shows.
        kept.current_ms = kept.current_ms.filter(|current_ms| current_ms.abs_diff(clocks.shown_ms) < AHEAD_MS_MAX / 2);
        if kept.current_ms.is_some() || kept.next_review.is_some_and(|due| now() < due) {
            return;
        }
        kept.next_review = Some(now() + MARK_EVERY);
        if let Err(error) = self.review_catch_up(clocks, kept).await {
            tracing::debug!(%error, "cluster time is not hurried now");
        }
    }

    /// Advance cluster time from the voters' clocks, and return it. Readings are not corrected for their age: that would rely on this
    /// node's clock.
    async fn mark_time(&self) -> Option<u64> {
        let clocks = self.voters_clocks()?;
        let agreed_ms = agreed_ms(&clocks);
        let held = agreed_ms.is_none();
        if held && !std::mem::replace(&mut self.state().time_held, held) {
            tracing::error!(
                ?clocks,
                "no majority of the root voters' clocks agrees: cluster time has stopped and nothing expires; correct the clocks"
            );
        }
        self.state().time_held = held;
        // The state machine knows the floor only from version 11, and a new cluster's first mark may come before that.
        if agreed_ms.is_some_and(|agreed_ms| agreed_ms < FLOOR_MS) {
            return None;
        }
        // Heartbeats may have come since the tick looked, and the watch must see each reading that a mark carries.
        self.state().clock_watch.observe(agreed_ms, Uptime::now());
        if let Err(error) = self.note_clock_jump().await {
            tracing::debug!(%error, "cluster time waits until the jump of the clocks is stored");
            return None;
        }
        match self.propose(Command::MarkTime { clocks }, now() + WORK).await {
            Ok((_, Reply::Time { now_ms })) => Some(now_ms),
            other => {
                tracing::debug!(?other, "cluster time was not brought forward");
                None
            }
        }
    }

    /// While the root group withholds a step, tell it the reading of the clocks, by which it counts the running time.
    async fn tend_withheld_steps(&self, kept: &mut Timekeeping) -> Result<(), Error> {
        if self.version() < Some(VERSION_13) {
            return Ok(());
        }
        if !kept.knows_steps {
            let answer = self.groups.read(ROOT, RootQuery::WithheldMs.encode().into(), now() + WORK).await.map_err(error_of)?;
            let (_, reply): (u64, RootReply) = decoded(&answer)?;
            self.state().withholds_steps = reply != RootReply::WithheldMs(0);
            kept.knows_steps = true;
        }
        let reading = self.state().clock_watch.stepped_reading();
        let Some(reading) = reading.filter(|_| self.state().withholds_steps) else { return Ok(()) };
        self.note_clock_step(reading).await
    }

    async fn note_clock_step(&self, SteppedReading { shown_ms, step_ms }: SteppedReading) -> Result<(), Error> {
        let command = RootCommand::NoteClockStep { expected_ms: shown_ms - step_ms, shown_ms, is_confirmed: is_confirmed(shown_ms) };
        let (_, reply) = self.propose_root(command, now() + WORK).await?;
        let mut state = self.state();
        state.clock_watch.pass_step(step_ms);
        state.withholds_steps = reply != RootReply::WithheldMs(0);
        Ok(())
    }

    /// If the clocks have come to their last reading by a step or a jump, store that.
    async fn note_clock_jump(&self) -> Result<(), Error> {
        let stepped = self.state().clock_watch.stepped_reading().filter(|reading| reading.step_ms > 0);
        if let Some(reading) = stepped.filter(|_| self.version() >= Some(VERSION_13)) {
            self.note_clock_step(reading).await?;
        }
        let Some(from_ms) = self.state().clock_watch.jumped_from_ms() else { return Ok(()) };
        // The tick runs before the rise too. Such a group is below the level that stores jumps, and need not be asked at each tick.
        if self.version().is_some_and(|version| version < VERSION_12) {
            return Ok(());
        }
        let (_, standing) = self.read(Query::Standing, now() + WORK).await?;
        if matches!(standing, Reply::Standing(standing) if standing.level >= BASE_LEVEL) {
            self.propose_root(RootCommand::NoteClockJump { from_ms }, now() + WORK).await?;
            self.state().clock_watch.restart();
        }
        Ok(())
    }

    /// Bring the noted readings up to date, and propose one batch of hurried marks if a confirmed reading is ahead.
    async fn review_catch_up(&self, mut clocks: WatchedClocks, kept: &mut Timekeeping) -> Result<(), Error> {
        let answer = self.groups.read(ROOT, RootQuery::CatchUp.encode().into(), now() + WORK).await.map_err(error_of)?;
        let (_, RootReply::CatchUp(catch_up)) = decoded(&answer)? else {
            return Err(Error::Malformed("unexpected answer about cluster time".into()));
        };
        if catch_up.is_over(&clocks) {
            kept.current_ms = Some(catch_up.status.cluster_ms);
            return Ok(());
        }
        clocks.is_synchronised = is_confirmed(clocks.shown_ms);
        // A mirror refuses the edit while its writes are paused. That is no reason not to hurry.
        if let Err(error) = self.note_readings(&catch_up, &clocks).await {
            tracing::debug!(%error, "the reading of the clocks was not noted");
        }
        let Some(HurriedMarks { reading_ms, count }) = catch_up.hurried_marks(&clocks) else { return Ok(()) };
        runtime::probe!("placement: cluster time is hurried");
        let voters = self.groups.known(ROOT).map_err(error_of)?.voters;
        let readings = Vec::from_iter(voters.iter().map(|voter| (voter.replica, Some(reading_ms))));
        let deadline = now() + WORK;
        let marks = (0..count).map(|_| self.propose(Command::MarkTime { clocks: readings.clone() }, deadline));
        for outcome in futures::future::join_all(marks).await {
            outcome?;
        }
        // The next batch follows at once, but after the tick has looked at the clocks again.
        kept.next_review = None;
        self.wake.notify_one();
        Ok(())
    }

    async fn note_readings(&self, catch_up: &CatchUp, clocks: &WatchedClocks) -> Result<(), Error> {
        let readings = catch_up.readings(clocks);
        let highest_ms = catch_up.next_highest_ms(clocks);
        // Any edit would change the digest of the permissions that an operator is about to confirm. Forgetting a reading cannot wait.
        let can_wait = readings == catch_up.noted || readings.0.last() > catch_up.noted.0.last();
        if (readings == catch_up.noted && highest_ms == catch_up.highest_ms) || (can_wait && catch_up.standing.unconfirmed) {
            return Ok(());
        }
        let rows = readings.rows_with(highest_ms);
        self.propose(Command::Edit(Writes { seen: catch_up.standing.edited, rows }), now() + WORK).await.map(drop)
    }

    /// Give a new cluster its time as soon as most clocks agree: a default retention cannot begin before. Returns whether it had one.
    pub(super) async fn start_time(&self) -> bool {
        if self.agreed_clock_ms() < Some(FLOOR_MS) {
            return false;
        }
        let Ok((_, Reply::Time { now_ms })) = self.read(Query::Time, now() + WORK).await else { return false };
        if now_ms == 0 {
            self.mark_time().await;
        }
        now_ms > 0
    }

    pub(super) fn agreed_clock_ms(&self) -> Option<u64> {
        agreed_ms(&self.voters_clocks()?)
    }

    /// The latest reading of each root voter's clock, in milliseconds; `None` for one that was not heard.
    pub(super) fn voters_clocks(&self) -> Option<Vec<(ReplicaId, Option<u64>)>> {
        let members = self.groups.known(ROOT).ok()?;
        let state = self.state();
        Some(members.voters.iter().map(|voter| (voter.replica, state.liveness.clock_ms(voter.node))).collect())
    }
}

/// Whether a time service vouches for this node's clock, and that clock agrees with `shown_ms`.
fn is_confirmed(shown_ms: u64) -> bool {
    is_wall_clock_synchronised() && wall_ms().abs_diff(shown_ms) <= AGREE_MS
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use control::Heartbeat;
    use control::clock::JUMP_MS_MAX;
    use protocol::DriveId;

    #[test]
    fn voters_that_return_one_by_one_after_days_are_no_jump() {
        let map = control::testing::map(5, 1, 1);
        let place = |node: NodeId| ReplicaPlace { replica: ReplicaId(node.0), node, drive: DriveId(node.0) };
        let voters = Vec::from_iter(map.nodes.iter().map(|node| place(node.id)));
        let mut state = State::default();
        let start = now();
        let outage_ms = 3 * JUMP_MS_MAX;
        for (running, elapsed_ms) in [(5, 0), (2, outage_ms), (5, outage_ms + 1000)] {
            let since_boot = Duration::from_millis(elapsed_ms);
            let at = Uptime { monotonic: start + since_boot, since_boot };
            for node in voters[..running].iter().map(|voter| voter.node) {
                let clock_ms = FLOOR_MS + elapsed_ms + node.0;
                let heartbeat = Heartbeat { node, incarnation: 1, drives: vec![], clock_ms, to_be_replaced: vec![], refounded: vec![] };
                state.liveness.heard(&map, heartbeat);
                state.heard.insert(node, at.monotonic);
            }
            state.watch_clocks(&voters, at);
        }
        assert!(state.clock_watch.watched().is_some());
    }
}
