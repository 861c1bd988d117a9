//! A store with right clocks is switched off or suspended for up to 29 days at a time. It needs no acceptance, and its locks end: late by
//! one stop at most, and never early. Then all clocks jump ahead and the machines restart several times, which must end no lock.

use super::{PATIENCE, Trial, VAULT, with_body};
use crate::{Verdict, demand, same};
use jepsen_like::s3::{Request, iso_date};
use protocol::lifecycle::DAY_MS;
use rand::RngExt;
use runtime::side::{Clock, Machine, step_calendar, suspend};
use runtime::time::{self, sleep, wall_ms};
use sim::clocks;
use std::time::Duration;

const HOUR_MS: u64 = DAY_MS / 24;
const STOPS_MS: [u64; 5] = [2 * HOUR_MS, 16 * HOUR_MS, 63 * HOUR_MS, 7 * DAY_MS, 29 * DAY_MS];
/// Time for the election, and for hurrying across 30 days. It is under the two minutes that confirm a gap by running.
const SHORT_RUN: Duration = Duration::from_secs(60);
const LONG_RUN: Duration = Duration::from_secs(180);

/// The deletion of a locked version, and the true time from which it may succeed.
struct LockedVersion {
    deletion: Request,
    until_ms: u64,
}

impl Trial {
    pub(super) async fn run_with_stops(&mut self, clients: &Machine) -> Verdict {
        self.create_buckets().await?;
        let is_synchronised = self.random.random();
        self.cluster.machines.iter().for_each(|machine| machine.set_clock_synchronised(is_synchronised));
        let mut versions = Vec::new();
        for _ in 0..5 {
            let stop_ms = STOPS_MS[self.random.random_range(0..STOPS_MS.len())];
            for lasts_ms in [stop_ms / 2, stop_ms + HOUR_MS] {
                versions.push(self.lock_until(wall_ms() + lasts_ms).await?);
            }
            let stopped_ms = wall_ms();
            self.stop_for(stop_ms).await;
            let is_long = self.random.random();
            sleep(if is_long { LONG_RUN } else { SHORT_RUN }).await;
            same("the doubt under right clocks", self.status().await?.doubt, None)?;
            self.send(with_body(Request::object("PUT", VAULT, "default"), "x")).await?;
            let is_confirmed_by_running = is_long && stop_ms < clocks::confirmed_gap_ms_max(is_synchronised);
            let due_ms = if is_confirmed_by_running { wall_ms() } else { stopped_ms } - HOUR_MS / 2;
            versions = self.try_deletions(versions, due_ms).await?;
        }
        self.jump_and_restart(clients).await
    }

    async fn jump_and_restart(&mut self, clients: &Machine) -> Verdict {
        // This leaves a noted reading from before the jump, which the next start confirms.
        self.stop_for(20 * HOUR_MS).await;
        sleep(SHORT_RUN).await;
        let version = self.lock_until(wall_ms() + DAY_MS).await?;
        let days = self.random.random_range(2..8);
        clocks::set_all(&self.cluster, days);
        clients.set_clock(Clock { offset_ms: days * DAY_MS as i64, ..Clock::default() });
        sleep(Duration::from_secs(5)).await;
        for _ in 0..3 {
            self.stop_for(2 * HOUR_MS).await;
            sleep(LONG_RUN).await;
            demand(!self.gives_way(&version.deletion).await, || format!("a jump of {days} days and restarts have ended a lock"))?;
            demand(self.status().await?.doubt.is_some(), || "a restart has ended the doubt about a jump".to_owned())?;
        }
        clocks::set_all(&self.cluster, 0);
        clients.set_clock(Clock::default());
        sleep(SHORT_RUN).await;
        same("the doubt once the jump is undone", self.status().await?.doubt, None)
    }

    /// Suspends all machines, or cuts their power.
    async fn stop_for(&mut self, stop_ms: u64) {
        let span = Duration::from_millis(stop_ms);
        if self.random.random() {
            return suspend(&self.cluster.machines, span);
        }
        for machine in &self.cluster.machines {
            machine.cut_power(&mut self.random);
        }
        sleep(Duration::from_secs(1)).await;
        step_calendar(span);
        self.cluster.machines.iter().for_each(Machine::restart);
    }

    async fn lock_until(&mut self, until_ms: u64) -> Result<LockedVersion, String> {
        let until_ms = until_ms.next_multiple_of(1000);
        let put = Request::object("PUT", VAULT, "record").header("x-amz-object-lock-mode", "COMPLIANCE");
        let id = self.send(with_body(put.header("x-amz-object-lock-retain-until-date", iso_date(until_ms)), "x")).await?;
        Ok(LockedVersion { deletion: Request::object("DELETE", VAULT, "record").query("versionId", id), until_ms })
    }

    /// Locks up to `due_ms` must have ended. Returns the versions that are still locked.
    async fn try_deletions(&mut self, versions: Vec<LockedVersion>, due_ms: u64) -> Result<Vec<LockedVersion>, String> {
        let mut locked = Vec::new();
        for version in versions {
            let asked_ms = wall_ms();
            let Some(refusal) = self.refusal_of(&version.deletion).await? else {
                demand(wall_ms() >= version.until_ms, || format!("a lock has ended {} ms early", version.until_ms - wall_ms()))?;
                continue;
            };
            demand(version.until_ms > due_ms, || format!("a lock holds {} ms after its date", asked_ms - version.until_ms))?;
            let is_late = refusal.contains("cluster time has not reached");
            let is_explained = if is_late { version.until_ms <= wall_ms() } else { version.until_ms > asked_ms };
            demand(is_explained, || format!("at {asked_ms}, a lock until {} is refused with: {refusal}", version.until_ms))?;
            locked.push(version);
        }
        Ok(locked)
    }

    /// The text of the 403, or `None` if the request is served.
    async fn refusal_of(&mut self, request: &Request) -> Result<Option<String>, String> {
        let deadline = time::now() + PATIENCE;
        loop {
            match self.client().call_whole(request).await {
                Ok(_) => return Ok(None),
                Err(error) if error.status() == Some(403) => return Ok(Some(error.to_string())),
                Err(error) if time::now() >= deadline => return Err(error.to_string()),
                Err(_) => sleep(Duration::from_secs(1)).await,
            }
        }
    }
}
