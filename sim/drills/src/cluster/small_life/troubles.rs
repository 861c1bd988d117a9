//! What goes wrong in some lives: rot, a failing drive or a wrong clock. The owner mends the cause, and leaves the rest to the store.

use super::chores::{LOGS, VAULT};
use super::due::Due;
use super::life::{DAY, HOUR, MINUTE, Run, Trouble};
use super::{HONEST, Judged, LifeTrial, STOP_MAX, is_passing, require};
use jepsen_like::s3::{Content, Request};
use node_health::check::CheckResult;
use node_health::overview::Overview;
use rand::seq::IndexedRandom;
use runtime::side::Clock;
use runtime::time::{Instant, now, since, sleep};
use std::time::Duration;

/// The bucket of the requests that are sent while a drive fails. The ledger does not follow it, as their outcomes are unknown.
const PROBES: &str = "probes";
const PROBING_LASTS: Duration = Duration::from_secs(240);
const PROBE_PAUSE: Duration = Duration::from_secs(5);
/// A kind of request *keeps failing* after so many failures in a row, over so long.
const FAILURES_MIN: u32 = 6;
const FAILING_MIN: Duration = Duration::from_secs(90);
const ANSWER_WAIT: Duration = Duration::from_secs(5);

impl LifeTrial {
    /// Sets the clock that the machine has when `run` begins.
    pub(super) fn set_clock_for(&mut self, run: &Run) {
        match run.trouble {
            Some(Trouble::WrongClock { jumps: true, .. }) => {}
            Some(Trouble::WrongClock { days, jumps: false }) => {
                self.set_clock(days * DAY.as_millis() as i64);
                // A clock that is fast by under 30 days at a start cannot be told from downtime.
                self.early_ms = u64::try_from(self.clock_offset_ms).ok().filter(|ms| *ms <= STOP_MAX.as_millis() as u64).unwrap_or(0);
            }
            _ => self.set_clock(0),
        }
    }

    pub(super) async fn suffer(&mut self, trouble: Trouble) -> Judged {
        match trouble {
            Trouble::Rot => {
                self.store.rot(*self.archive.first().expect("a life with rot has an archive"));
                self.hidden_rot = Some(Due::of_rot(self.true_ms()));
                Ok(())
            }
            Trouble::DriveGone | Trouble::SlotsReadOnly => {
                self.create_bucket(PROBES).await?;
                let drive = self.store.cluster.machines[0].drives().choose(&mut self.store.random).expect("a machine has a drive");
                if matches!(trouble, Trouble::DriveGone) {
                    drive.set_gone(Some("its cable is loose"));
                } else {
                    drive.set_refuses_writes(&["slots/"]);
                }
                self.is_drive_failing = true;
                self.probe().await
            }
            Trouble::ClockStep { hours } => {
                // By then cluster time has caught up with the last stop.
                self.idle(3 * MINUTE).await?;
                self.set_clock(hours * HOUR.as_millis() as i64);
                Ok(())
            }
            Trouble::WrongClock { jumps: false, .. } => Ok(()),
            Trouble::WrongClock { days, jumps: true } => {
                // The store must have seen the right clock first, or the jump would be part of the stop.
                self.idle(MINUTE).await?;
                self.set_clock(days * DAY.as_millis() as i64);
                Ok(())
            }
        }
    }

    /// Call it while the machine is off.
    pub(super) fn mend_drives(&mut self) {
        if std::mem::take(&mut self.is_drive_failing) {
            for drive in self.machine().drives() {
                drive.set_gone(None);
                drive.set_refuses_writes(&[]);
            }
            self.healing = Some(Due::at(self.true_ms()));
        }
    }

    pub(super) fn are_drives_sound(&self) -> bool {
        !self.is_drive_failing && self.healing.is_none() && self.hidden_rot.is_none()
    }

    /// Accepts the clock, which is right, if `status` advises that. One upset gives the store no right to ask again later.
    pub(super) async fn tend_cluster_time(&mut self, status: &Overview) {
        if status.checks().iter().all(|check| !check.code.starts_with("cluster-time-") || check.result == CheckResult::Passed) {
            return self.end_time_upset();
        }
        if self.catching_up.is_some() {
            return;
        }
        // `keepstone clock accept` prints these times. If it fails, the next look repeats it.
        let control = self.operator.control();
        let Ok(clocks) = control.clock_status(now() + ANSWER_WAIT).await else { return };
        if status.to_string().contains("keepstone clock accept") {
            let accepted = control.accept_clock(&clocks, now() + ANSWER_WAIT).await;
            tracing::info!(?accepted, "the owner accepts the clock");
        } else if let (Some(shown_ms), None) = (clocks.clocks_ms, clocks.doubt) {
            let lag = Duration::from_millis(shown_ms.saturating_sub(clocks.reached_ms));
            // A store without locks and lifecycle rules asks for no acceptance yet, and crosses so long a gap only by running.
            if self.buckets.contains(LOGS) || self.buckets.contains(VAULT) || lag <= STOP_MAX {
                self.catching_up = Some(Due::of_lag(self.true_ms(), lag));
            }
        }
    }

    pub(super) fn upset_time(&mut self) {
        self.is_time_upset = true;
        self.catching_up = None;
    }

    /// Cluster time is current again, or has had its time to catch up. So the store owes its work again.
    pub(super) fn end_time_upset(&mut self) {
        tracing::info!("cluster time has got over its upset");
        self.is_time_upset = false;
        self.catching_up = None;
        let now_ms = self.true_ms();
        self.ledger.dues().for_each(|due| due.begin_again(now_ms));
    }

    fn set_clock(&mut self, offset_ms: i64) {
        if offset_ms != 0 {
            self.upset_time();
        }
        self.clock_offset_ms = offset_ms;
        self.early_ms = 0;
        [self.machine(), &self.clients].into_iter().for_each(|machine| machine.set_clock(Clock { offset_ms, ..Clock::default() }));
        self.machine().set_clock_synchronised(self.has_time_server && offset_ms == 0);
    }

    /// Sends each kind of request again and again, and demands that the status is not well while one keeps failing.
    async fn probe(&mut self) -> Judged {
        let kinds = [
            ("inline writes", Request::object("PUT", PROBES, "small").source(Content::new(0, 100))),
            ("blob writes", Request::object("PUT", PROBES, "large").source(Content::new(0, 20_000))),
            ("reads", Request::object("GET", PROBES, "large")),
            ("listings", Request::bucket("GET", PROBES)),
            ("deletions", Request::object("DELETE", PROBES, "small")),
        ];
        // For each kind, since when it fails and how often it has.
        let mut streaks: [Option<(Instant, u32)>; 5] = [None; 5];
        let end = now() + PROBING_LASTS;
        while now() < end {
            for ((kind, request), streak) in kinds.iter().zip(&mut streaks) {
                let Some(error) = self.client.call_whole(request).await.err().filter(is_passing) else {
                    *streak = None;
                    continue;
                };
                let (begun, failures) = streak.get_or_insert((now(), 0));
                *failures += 1;
                if *failures >= FAILURES_MIN && since(*begun) >= FAILING_MIN {
                    let is_well = self.fetch_status().await.is_well();
                    require(!is_well, HONEST, || format!("the status is well, although the last {failures} {kind} failed: {error}"))?;
                }
            }
            sleep(PROBE_PAUSE).await;
        }
        Ok(())
    }
}
