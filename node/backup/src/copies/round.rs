//! One round over the metadata copies of a cluster, and the root leader's schedule of rounds.
//!
//! The leader also tells its root service how old the copies are, so that deleted objects keep their data until a newer copy exists. That
//! is the copies' *hold*. If there is no room for a newer one, a copy stops holding at the age of [`CopyHold::AGE_MAX`]. It would otherwise
//! delay every deletion by that long, for ever.
//!
//! If a group has only one voter, a round also comes when that voter's Raft log is about to pass the copy, as far as the copy's share of
//! the time allows. A damaged replica then loses no write, because its log can be [replayed](consensus::replay) on the copy.
//!
//! A store that runs for less than a minute would never renew its copy, and so never free what that holds. So if garbage is queued
//! after all nodes have started, the first round comes early. It makes the [`StartCopy`].
//!
//! Always holds: a round keeps no record. It starts from what the nodes report, so any node or command can run the next one.

use super::choice::{Candidate, take_best};
use super::keeper::CopyKeeper;
use super::writing::expected_copy_bytes;
use super::{CopySetting, DRIVES_MAX, DriveCopy, EVERY_S_MAX, EVERY_S_MIN, TIME_PARTS, aged, says_no_room};
use crate::copy_folder::{NO_ROOM, is_low};
use crate::copy_messages::{Work, order};
use crate::{BackupClient, Error, REPLY_TIMEOUT};
use control::LiveMap;
use node_local::report::{self, NodeSurvey, ReportAnswer};
use placement::{CopyHold, StartCopy};
use protocol::{DriveId, NodeId};
use runtime::jobs::{JobPause, pause_by_uptime};
use runtime::time::{now, since, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A round ends after so many drives have failed.
const FAILURES_MAX: usize = 3;
/// How often the node checks whether it leads, and a round is due.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const PAUSE_MIN: Duration = Duration::from_secs(EVERY_S_MIN);
const NO_DRIVE: &str = "no data drive is open: see `keepstone status`, or back up elsewhere with `keepstone backup create`";

struct Round<'a> {
    client: &'a BackupClient,
    report: &'a mut (dyn FnMut(&str) + Send),
    /// Copies are renewed even if they are not due.
    is_forced: bool,
    /// The time that keepers have spent on copying.
    spent: Duration,
    /// The part of that time which went into attempts that failed.
    wasted: Duration,
    hold: &'a CopyHold,
    /// The round before it has failed for lack of space.
    lacked_room: bool,
}

impl CopyKeeper {
    /// Never ends. With `holds_garbage`, deleted objects keep their data while the copies reference it.
    pub async fn lead_rounds(self: Arc<Self>, leads_root: impl Fn() -> bool, holds_garbage: bool, is_new_cluster: bool) {
        // An earlier call may have held garbage.
        self.client.groups.annex::<CopyHold>().set(None);
        let hold: Arc<CopyHold> = if holds_garbage { self.client.groups.annex() } else { Arc::default() };
        // Until this node has led a round. What it learns there only grows older, so it stays safe for a later term.
        hold.set(Some(Duration::MAX));
        let mut pause = JobPause::begin(PAUSE_MIN);
        let mut looked = now();
        let mut lacked_room = false;
        // From when on the Raft log may cut the pause short. Not after a failure, which a round that comes sooner would only repeat.
        let mut rested_at = Some(now());
        let mut may_be_early = holds_garbage && !is_new_cluster;
        loop {
            sleep(POLL_INTERVAL).await;
            let mut is_early = false;
            if may_be_early && leads_root() && self.have_all_nodes_just_started().await {
                may_be_early = false;
                is_early = self.has_garbage().await;
            }
            let is_pressed = rested_at.is_some_and(|at| now() >= at) && self.is_log_passing_a_copy();
            if !leads_root() || self.client.control.is_below_base() {
                self.note_failure(None);
            } else if pause.is_over() || is_pressed || is_early {
                let begun = now();
                let mut report = |line: &str| tracing::debug!("{line}");
                let mut round = Round {
                    client: &self.client,
                    report: &mut report,
                    is_forced: is_pressed || is_early,
                    spent: Duration::ZERO,
                    wasted: Duration::ZERO,
                    hold: &hold,
                    lacked_room,
                };
                let outcome = round.run().await.map_err(|error| error.to_string());
                if is_early && outcome.is_ok() {
                    self.client.groups.annex::<StartCopy>().note_made(begun);
                }
                // After a regular first round, the process has run for long enough to go by the usual grace period.
                may_be_early &= !pause.is_over();
                // Garbage is freed only by a copy that follows its grace period. On a machine that runs briefly, that must come soon.
                let rest = rest_after(&outcome, round.spent, round.wasted);
                tracing::debug!(spent = ?round.spent, ?rest, "a round of metadata copies has ended");
                pause = JobPause::begin(pause_after(&outcome, round.spent)).at_least(rest);
                rested_at = outcome.is_ok().then(|| now() + round.spent * (TIME_PARTS - 1));
                let failure = outcome.err();
                lacked_room = failure.as_deref().is_some_and(says_no_room);
                self.note_failure(failure);
                if lacked_room {
                    let _ = self.follow_commands(&hold, lacked_room).await;
                }
                looked = now();
            } else if since(looked) >= PAUSE_MIN {
                // After a failure the hold stays as it is, which only keeps garbage longer.
                let _ = self.follow_commands(&hold, lacked_room).await;
                looked = now();
            }
        }
    }

    /// False while one of them still compares its drives. It may find them set back, and the former copy may be needed then.
    async fn have_all_nodes_just_started(&self) -> bool {
        let holds = self.client.control.garbage_holds(now() + POLL_INTERVAL).await;
        holds.is_ok_and(|holds| !holds.is_deferred && holds.gateway_age.is_some())
    }

    /// Adjusts `hold` between two rounds, in which a command may have renewed the copies, or turned them off or on.
    async fn follow_commands(&self, hold: &CopyHold, lacked_room: bool) -> Result<(), Error> {
        let BackupClient { rpc, control, .. } = &self.client;
        if CopySetting::of(&*control.directory_now(now() + REPLY_TIMEOUT).await?).is_off {
            hold.set(None);
            return Ok(());
        }
        let nodes = Vec::from_iter(control.seeded_map(now() + REPLY_TIMEOUT).await?.members().map(|node| node.id));
        let begun = now();
        let clock_ms = self.client.fetch_clock_ms().await?;
        let survey = report::survey(rpc, &nodes, now() + REPLY_TIMEOUT).await;
        let ages_s = folders(&survey).into_values().flatten().map(|copy| aged(&copy, clock_ms).age_s);
        match holding_ages(ages_s, lacked_room).max() {
            Some(oldest) => hold.set(Some(oldest + since(begun))),
            None if lacked_room => hold.set(None),
            // The copies may be on nodes that are away.
            None => {}
        }
        Ok(())
    }
}

impl BackupClient {
    /// Renews the copies now, and returns them. While they are turned off, it deletes them instead, and returns none.
    pub async fn copy_metadata(&self, report: &mut (dyn FnMut(&str) + Send)) -> Result<Vec<DriveCopy>, Error> {
        Round {
            client: self,
            report,
            is_forced: true,
            spent: Duration::ZERO,
            wasted: Duration::ZERO,
            hold: &CopyHold::default(),
            lacked_room: false,
        }
        .run()
        .await
    }

    /// Turns copies on or off, from the next round on.
    pub async fn set_metadata_copy(&self, is_on: bool) -> Result<(), control::Error> {
        let setting = self.control.edit(now() + REPLY_TIMEOUT, |directory, edit| {
            edit.put_unless_default(directory, CopySetting::NAME, &CopySetting { is_off: !is_on });
            Ok(())
        });
        setting.await
    }
}

impl Round<'_> {
    async fn run(&mut self) -> Result<Vec<DriveCopy>, Error> {
        let BackupClient { rpc, control, .. } = self.client;
        let (is_off, map) = (
            CopySetting::of(&*control.directory_now(now() + REPLY_TIMEOUT).await?).is_off,
            control.seeded_map(now() + REPLY_TIMEOUT).await?,
        );
        let nodes = Vec::from_iter(map.members().map(|node| node.id));
        let survey = report::survey(rpc, &nodes, now() + REPLY_TIMEOUT).await;
        let mut surplus = folders(&survey);
        // Without a copy that holds, the hold begins now: the new one may take longer than garbage waits.
        let newest = holding_ages(surplus.values().flatten().map(|copy| copy.age_s), self.lacked_room).min();
        self.hold.set((!is_off).then_some(newest.unwrap_or_default()));
        if is_off {
            return self.delete(surplus).await.map(|()| Vec::new());
        }
        self.client.fetch_confirmed_holds().await?;
        let voters =
            control.groups(now() + REPLY_TIMEOUT).await?.into_iter().flat_map(|group| group.voters).map(|voter| voter.drive).collect();
        // Without this guess, each drive still refuses a copy for which it has no room.
        let state_bytes = self.client.fetch_state_bytes().await.unwrap_or(0);
        let (mut candidates, has_low_drives) = candidates(&map, &survey, &voters, state_bytes);
        let (mut chosen, mut copies, mut failures) = (Vec::new(), Vec::new(), Vec::new());
        let (clock_ms, begun) = (self.client.fetch_clock_ms().await?, now());
        while chosen.len() < DRIVES_MAX
            && failures.len() < FAILURES_MAX
            && let Some(best) = take_best(&mut candidates, &chosen)
        {
            let (place, name) = ((best.node, best.drive), map.drives[&best.drive].to_string());
            match self.renew(place, &name, surplus.get(&place).cloned().flatten(), clock_ms + since(begun).as_millis() as u64).await {
                Ok(copy) => {
                    surplus.remove(&place);
                    copies.push(copy);
                    chosen.push(best);
                }
                Err(why) => {
                    (self.report)(&format!("that has failed: {why}"));
                    failures.push(format!("{name}: {why}"));
                }
            }
        }
        if chosen.is_empty() || (chosen.len() < DRIVES_MAX && !failures.is_empty()) {
            let without_attempt = if has_low_drives { NO_ROOM } else { NO_DRIVE };
            return Err(Error::Refused(failures.into_iter().next().unwrap_or_else(|| without_attempt.to_owned())));
        }
        let oldest_s = copies.iter().map(|copy| copy.age_s).max().unwrap_or(0);
        self.hold.set(Some(Duration::from_secs(oldest_s) + since(begun)));
        self.delete(surplus).await.map(|()| copies)
    }

    async fn renew(&mut self, (node, drive): Place, name: &str, known: Option<DriveCopy>, clock_ms: u64) -> Result<DriveCopy, String> {
        // Half of the time since the last round, so that all copies come to be renewed in the same one. Soon after a start, that time is
        // half of the uptime.
        let uptime_s = pause_by_uptime(Duration::MAX).as_secs();
        let is_recent = |copy: &DriveCopy| copy.age_s < copy.every_s.min(uptime_s / 2) / 2;
        if let Some(recent) = known.map(|copy| aged(&copy, clock_ms)).filter(|copy| !self.is_forced && is_recent(copy)) {
            return Ok(recent);
        }
        (self.report)(&format!("copying the metadata to {name}"));
        let (rpc, begun) = (&self.client.rpc, now());
        let outcome = order(rpc, node, drive, Work::Renew { clock_ms }).await;
        self.spent += since(begun);
        outcome.inspect_err(|_| self.wasted += since(begun))?;
        let reported = folders(&report::survey(rpc, &[node], now() + REPLY_TIMEOUT).await).remove(&(node, drive)).flatten();
        Ok(aged(&reported.ok_or("its node does not report the new copy")?, clock_ms))
    }

    async fn delete(&mut self, folders: Folders) -> Result<(), Error> {
        let mut outcome = Ok(());
        for (node, drive) in folders.into_keys() {
            (self.report)(&format!("deleting the copy on drive {drive} of node {node}"));
            let deleted = order(&self.client.rpc, node, drive, Work::Delete).await;
            outcome = outcome.and(deleted.map_err(|why| Error::Refused(format!("the copy on drive {drive} is not deleted yet: {why}"))));
        }
        outcome
    }
}

type Place = (NodeId, DriveId);
/// The drives with files of a copy, each with that copy if it is usable.
type Folders = BTreeMap<Place, Option<DriveCopy>>;

fn folders(survey: &NodeSurvey) -> Folders {
    let mut all = Folders::new();
    for (node, report) in survey.reports() {
        all.extend(report.facts.metadata_copies.iter().flatten().map(|(drive, copy)| ((node, DriveId(*drive)), copy.clone())));
    }
    all
}

/// The time until the next round is due, after one that has `spent` so long on copying.
fn pause_after(outcome: &Result<Vec<DriveCopy>, String>, spent: Duration) -> Duration {
    let due_s = match outcome {
        Ok(copies) => copies.iter().map(|copy| copy.every_s.saturating_sub(copy.age_s)).min().unwrap_or(0),
        // A copy that almost fits is written and discarded. An idle store must not do that every minute.
        Err(failure) if says_no_room(failure) && !spent.is_zero() => EVERY_S_MAX,
        Err(_) => 0,
    };
    Duration::from_secs(due_s.min(EVERY_S_MAX))
}

/// The shortest pause after a round that has `spent` so long on copying, and `wasted` so much of that on attempts that failed. It limits
/// the share of time that rounds take.
///
/// Unless attempts have failed, it ends when the last copy is due, at the latest. A copy's interval allows for the time that writing it
/// took, whereas `spent` also has the checks before and after. A longer pause would keep deleted objects beyond the time that `status`
/// derives from those intervals.
fn rest_after(outcome: &Result<Vec<DriveCopy>, String>, spent: Duration, wasted: Duration) -> Duration {
    let last_due_s = outcome.iter().flatten().map(|copy| copy.every_s.saturating_sub(copy.age_s)).max();
    let rest = (spent * (TIME_PARTS - 1)).min(last_due_s.map_or(Duration::MAX, Duration::from_secs));
    // No interval allows for a drive that fails slowly, and each round may try that drive again.
    rest.max(wasted * (TIME_PARTS - 1)).max(PAUSE_MIN)
}

/// Of copies with these ages, the ages of those that hold garbage.
fn holding_ages(ages_s: impl Iterator<Item = u64>, lacked_room: bool) -> impl Iterator<Item = Duration> {
    ages_s.map(Duration::from_secs).filter(move |age| !lacked_room || *age <= CopyHold::AGE_MAX)
}

/// The drives that may get a copy, and whether others are left out only because they are low.
fn candidates(map: &LiveMap, survey: &NodeSurvey, voters: &BTreeSet<DriveId>, state_bytes: u64) -> (Vec<Candidate>, bool) {
    let (folders, mut all) = (folders(survey), Vec::new());
    let mut has_low_drives = false;
    for (&node, answer) in &survey.answers {
        let ReportAnswer::Said(report, _) = answer else { continue };
        for one in report.drives.iter().filter(|one| one.closed.is_none() && !one.is_failing()) {
            let (drive, zone) = (DriveId(one.drive), map.nodes[&node].zone.clone());
            if map.drives.get(&drive).is_some_and(|row| row.takes_shards() && !row.lost) {
                let last_bytes = folders.get(&(node, drive)).and_then(|copy| Some(copy.as_ref()?.bytes));
                // Such a drive would refuse the order, and a few refusals end the round before the drives with room are asked.
                if is_low(one.free_bytes, one.total_bytes, expected_copy_bytes(last_bytes, state_bytes)) {
                    has_low_drives = true;
                    continue;
                }
                let (has_voters, has_copy) = (voters.contains(&drive), last_bytes.is_some());
                all.push(Candidate { drive, node, zone, device: one.device, has_voters, has_copy, free_bytes: one.free_bytes });
            }
        }
    }
    (all, has_low_drives)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_round_is_repeated_soon_unless_it_wrote_a_copy_that_found_no_room() {
        let pause_s = |failure: &str, spent_ms| pause_after(&Err(format!("drive 1: {failure}")), Duration::from_millis(spent_ms)).as_secs();
        assert_eq!([pause_s(NO_ROOM, 20), pause_s(NO_ROOM, 0), pause_s("the drive is closed", 20)], [3600, 0, 0]);
    }

    /// The rest after a round that has left copies with these intervals, each 10 s old.
    fn rest_s(intervals_s: &[u64], spent_s: u64, wasted_s: u64) -> u64 {
        let copy = |every_s: &u64| DriveCopy { every_s: *every_s, age_s: 10, ..DriveCopy::default() };
        rest_after(&Ok(intervals_s.iter().map(copy).collect()), Duration::from_secs(spent_s), Duration::from_secs(wasted_s)).as_secs()
    }

    #[test]
    fn a_slow_round_delays_the_next_one_no_longer_than_its_copies_announce() {
        assert_eq!([rest_s(&[300, 400], 13, 0), rest_s(&[300, 400], 2, 0), rest_s(&[60], 13, 0)], [390, 98, 60]);
        // Copies that take long to write announce intervals of over an hour, and keep them.
        assert_eq!(rest_s(&[15_000], 400, 0), 14_990);
    }

    #[test]
    fn a_drive_that_fails_slowly_takes_no_more_than_its_share_of_the_time() {
        assert_eq!(rest_s(&[60, 60, 60], 31, 30), 1470);
        assert_eq!(rest_after(&Err("the drive is closed".to_owned()), Duration::from_secs(13), Duration::ZERO).as_secs(), 637);
    }

    #[test]
    fn an_old_copy_stops_holding_only_once_there_is_no_room_for_a_newer_one() {
        let oldest_s = |ages_s: &[u64], lacked_room| holding_ages(ages_s.iter().copied(), lacked_room).max().map(|age| age.as_secs());
        assert_eq!([oldest_s(&[9000], false), oldest_s(&[9000], true), oldest_s(&[9000, 7200], true)], [Some(9000), None, Some(7200)]);
    }
}
