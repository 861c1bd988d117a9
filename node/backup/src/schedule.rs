//! The root leader's work: it takes the scheduled backups, and ends holds.
//!
//! Always holds: safety does not depend on which node leads: the catalog decides each step. Without backups, no partition is asked.

use super::upkeep::Heartbeats;
use super::{BackupClient, BackupRequest, Error, REPLY_TIMEOUT, Store};
use control::directory::backups::{BackupCatalog, BackupSchedule, shortened};
use keys::remotes::Remote;
use runtime::time::{Backoff, now, poll_pause, wall_ms};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Between two passes over the holds while the catalog stays the same: with some holds, and with none.
const RECONCILE_EVERY: Duration = Duration::from_secs(15);
const RECONCILE_IDLE: Duration = Duration::from_hours(1);
/// The pauses after failed backups.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_mins(10));

impl BackupClient {
    /// Never ends.
    pub async fn run(self, leads_root: impl Fn() -> bool + Sync) {
        futures::join!(self.follow_schedule(&leads_root), self.end_holds(&leads_root));
    }

    /// After a pause, the cached catalog, if this node leads.
    async fn look(&self, leads_root: &(dyn Fn() -> bool + Sync)) -> Option<BackupCatalog> {
        poll_pause(POLL_INTERVAL).await;
        if !leads_root() {
            return None;
        }
        Some(BackupCatalog::of(&*self.control.directory(now() + REPLY_TIMEOUT).await.ok()?))
    }

    async fn end_holds(&self, leads_root: &(dyn Fn() -> bool + Sync)) {
        let (mut heard, mut last, mut next) = (Heartbeats::new(), None, now());
        loop {
            let catalog = self.look(leads_root).await.filter(|catalog| super::summary::may_have_holds(catalog, &self.groups));
            if catalog.is_none() {
                heard.clear();
            } else if catalog != last || now() >= next {
                let is_held = self.reconcile(&mut heard).await.inspect_err(|error| tracing::debug!(%error, "holds stay as they are"));
                next = now() + if is_held.unwrap_or(true) { RECONCILE_EVERY } else { RECONCILE_IDLE };
            }
            last = catalog;
        }
    }

    async fn follow_schedule(&self, leads_root: &(dyn Fn() -> bool + Sync)) {
        let (mut backoff, mut retry) = (BACKOFF, None);
        loop {
            let Some(catalog) = self.look(leads_root).await else { continue };
            let Some(schedule) = catalog.schedule.clone() else { continue };
            let is_due = |now_ms| catalog.due_ms(now_ms) <= Some(now_ms);
            let is_waiting = retry.as_ref().is_some_and(|(failed, at)| *failed == schedule && now() < *at);
            if is_waiting || !is_due(wall_ms()) || !self.fetch_clock_ms().await.is_ok_and(is_due) {
                continue;
            }
            // An unconfirmed recovery is no failure of the schedule, and `status` reports it anyway.
            if matches!(self.fetch_confirmed_holds().await, Err(Error::Refused(_))) {
                continue;
            }
            let failure = self.take_scheduled(&schedule).await.err();
            match &failure {
                Some(error) => tracing::warn!(error, "a scheduled backup failed; it will be retried"),
                None => backoff.reset(),
            }
            let recording = self.control.edit_backups(now() + REPLY_TIMEOUT, |catalog, _| {
                if catalog.schedule.as_ref() == Some(&schedule) && (failure.is_none() || leads_root()) {
                    catalog.failure = failure.as_deref().map(shortened);
                }
                Ok(())
            });
            // If this fails, `status` still sees the age of the last backup.
            let _ = recording.await;
            retry = failure.map(|_| (schedule, now() + backoff.next_pause()));
        }
    }

    async fn take_scheduled(&self, schedule: &BackupSchedule) -> Result<(), String> {
        let request = BackupRequest { hold: Duration::from_millis(schedule.hold_ms), keep: Some(schedule.keep) };
        let store = self.open_remote(&schedule.remote).await.map_err(|error| error.to_string())?;
        let taken = self.take(&store, request, true, &|_| ()).await.map_err(|error| error.to_string())?;
        tracing::info!(id = %taken.manifest.id, bytes = taken.manifest.bytes(), "took a scheduled backup");
        taken.pruned.map(drop).map_err(|error| format!("it is complete, but older ones were not deleted: {error}"))
    }

    /// Tests the remote of `schedule`, and stores the schedule as beginning now.
    pub async fn schedule(&self, schedule: control::directory::backups::BackupSchedule) -> Result<(), Error> {
        let cluster = self.control.founding(now() + REPLY_TIMEOUT).await?.map.cluster;
        self.open_remote(&schedule.remote).await?.check(cluster).await?;
        let schedule = control::directory::backups::BackupSchedule { since_ms: self.fetch_clock_ms().await?, ..schedule };
        let setting = self.control.edit_backups(now() + REPLY_TIMEOUT, |catalog, directory| {
            directory.get::<Remote>(&schedule.remote).ok_or_else(|| control::Error::Refused("the remote was just removed".into()))?;
            (catalog.schedule, catalog.failure) = (Some(schedule.clone()), None);
            Ok(())
        });
        Ok(setting.await?)
    }

    /// The remote with this row name. Refused if it is a bucket of this cluster, which would be lost together with the metadata.
    pub async fn open_remote(&self, row_name: &str) -> Result<Store, Error> {
        let name = super::summary::remote_name(row_name);
        let failed = |reason: String| Error::Store { action: "use", place: format!("the remote {name}"), reason };
        let directory = self.control.directory_now(now() + REPLY_TIMEOUT).await?;
        let row = directory.get::<Remote>(row_name).ok_or_else(|| failed("add it first, with `keepstone remote add --backup`".into()))?;
        let bucket = row.open(&self.keys).map_err(|error| failed(error.to_string()))?;
        let answer = match remote::replica::probe(&bucket).await {
            Err(error) if error.is_transient() => return Err(failed(error.to_string())),
            // Another store need not permit this request.
            probed => probed.ok().flatten(),
        };
        if answer.is_some_and(|answer| answer.cluster.to_be_bytes() == *directory.cluster()) {
            return Err(failed("it is a bucket of this cluster, so the backup would be lost with the metadata. Use another store".into()));
        }
        Ok(Store::remote(bucket, ""))
    }
}
