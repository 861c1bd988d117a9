//! The owner's looks at the store: its listings, its locks, its status and the free space of its disks.

use super::chores::{ARCHIVE, BACKUPS, LOGS, VAULT};
use super::due::{Due, FullRun};
use super::ledger::{Deadline, Name};
use super::{DUE, Judged, KEPT, LifeTrial, WELL, require, unserved};
use jepsen_like::s3::{Content, Request};
use node_health::check::{CheckResult, CheckRow};
use node_health::overview::Overview;
use protocol::limits::HEARTBEAT;
use rand::seq::IndexedRandom;
use runtime::time::{now, since};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

const LOOK_EVERY: Duration = Duration::from_secs(20);
/// As `keepstone status` waits.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// The longest time for which the status of a healthy store may not be well, after a start or at any other time.
const UNWELL_MAX: Duration = Duration::from_secs(120);
/// The checks that say that a store is full.
const FULL_CHECKS: [&str; 2] = ["drive-has-space", "store-writable"];

impl LifeTrial {
    /// Compares the listings and the locks with the ledger, and reads one object.
    pub(super) async fn review(&mut self) -> Judged {
        self.review_objects(BACKUPS).await?;
        if self.buckets.contains(LOGS) {
            self.review_objects(LOGS).await?;
            self.review_uploads().await?;
        }
        self.review_locks().await?;
        // The large uploads are read once, in the end.
        let mut cheap = self.ledger.lasting_objects();
        cheap.retain(|((_, key), content)| !key.starts_with(ARCHIVE) && content.length < 10 << 20);
        match cheap.choose(&mut self.store.random) {
            Some((name, content)) => self.read_back(name, *content).await,
            None => Ok(()),
        }
    }

    /// Reads all objects that no rule may remove meanwhile.
    pub(super) async fn read_everything(&mut self) -> Judged {
        self.unwell_since = None;
        self.review().await?;
        let mut all = self.ledger.lasting_objects();
        all.extend(self.ledger.locks.iter().map(|lock| ((VAULT, lock.key.clone()), lock.content)));
        for (name, content) in all {
            self.read_back(&name, content).await?;
        }
        Ok(())
    }

    /// Counts a full run toward all work that the store owes.
    pub(super) fn note_full_run(&mut self, run: &FullRun) {
        self.healing.iter_mut().chain(&mut self.hidden_rot).for_each(|due| due.note(run));
        // Nothing is deleted on time while a drive is being repaired, or while cluster time is in doubt.
        if self.healing.is_none() && !self.is_time_upset {
            self.ledger.dues().for_each(|due| due.note(run));
        }
        if let Some(catching_up) = &mut self.catching_up {
            catching_up.note(run);
            if catching_up.is_overdue() {
                self.end_time_upset();
            }
        }
    }

    /// Demands the work that no listing shows: freeing space, and finding and repairing damage.
    pub(super) fn demand_due_work(&self) -> Judged {
        require(!self.hidden_rot.as_ref().is_some_and(Due::is_overdue), DUE, || "rot is not found in twice `scrub_days`".to_owned())?;
        let free_bytes = self.least_free_bytes();
        let free_bytes_min = self.ledger.free_bytes_min();
        tracing::info!(free_kib = free_bytes >> 10, free_kib_min = free_bytes_min >> 10, "a run ends");
        require(free_bytes >= free_bytes_min || !self.are_drives_sound(), DUE, || {
            format!("a drive has {} MiB free, and should have at least {} MiB by now", free_bytes >> 20, free_bytes_min >> 20)
        })
    }

    pub(super) async fn look_at_status_if_due(&mut self) -> Judged {
        if now() >= self.next_look { self.look_at_status().await } else { Ok(()) }
    }

    /// Demands that a healthy store is well, and notes when one has got over its trouble.
    pub(super) async fn look_at_status(&mut self) -> Judged {
        let is_full = std::mem::take(&mut self.was_full) || self.is_full();
        let status = self.fetch_status().await;
        self.next_look = now() + LOOK_EVERY;
        let checks = status.checks();
        if self.hidden_rot.is_some() && reports_damage(&status) {
            tracing::info!("the status reports the rot");
            self.hidden_rot = None;
            self.healing = Some(Due::at(self.true_ms()));
            return Ok(());
        }
        if self.is_drive_failing || self.clock_offset_ms != 0 {
            return Ok(());
        }
        // Until the first heartbeat after a resume, the status shows the clocks from before the suspension.
        if self.is_time_upset && since(self.run_begun) >= HEARTBEAT * 3 {
            self.tend_cluster_time(&status).await;
        }

        let is_in_order = |check: &CheckRow| check.result == CheckResult::Passed || (is_full && FULL_CHECKS.contains(&check.code));
        if checks.iter().filter(|check| check.severity.is_required()).all(is_in_order) {
            self.unwell_since = None;
            self.healing = None;
            return Ok(());
        }
        if let Some(healing) = &self.healing {
            return require(!healing.is_overdue(), DUE, || format!("the store has not got over the trouble of its drive:\n{status}"));
        }
        let lasted = since(*self.unwell_since.get_or_insert(now()));
        require(lasted < UNWELL_MAX, WELL, || format!("the status has not been well for {} s:\n{status}", lasted.as_secs()))
    }

    pub(super) async fn fetch_status(&self) -> Overview {
        self.operator.brief_overview(&[], now() + ANSWER_WAIT).await
    }

    async fn review_objects(&mut self, bucket: &'static str) -> Judged {
        let rows = self.served("a listing", |client| async move { client.list_all(bucket, "", usize::MAX).await }).await?;
        let listed: BTreeSet<Name> = rows.into_iter().map(|row| (bucket, row.key)).collect();
        for name in &listed {
            if let Some(object) = self.ledger.unacknowledged.remove(name) {
                self.ledger.note_write(object.content.length);
                self.ledger.objects.insert(name.clone(), object);
            }
            require(self.ledger.objects.contains_key(name), KEPT, || format!("{} is listed, although it was deleted", name.1))?;
        }
        let names: Vec<Name> = self.ledger.objects.keys().filter(|name| name.0 == bucket).cloned().collect();
        for name in names {
            let object = &self.ledger.objects[&name];
            let bytes = object.content.length;
            let has_ended = !listed.contains(&name);
            match &object.expiry {
                Some(expiry) => self.judge_end(&format!("the object {}", name.1), expiry, has_ended)?,
                None => require(!has_ended, KEPT, || format!("{} was acknowledged, and is not listed", name.1))?,
            }
            if has_ended {
                self.ledger.objects.remove(&name);
                self.ledger.note_garbage(bytes, self.true_ms());
            }
        }
        Ok(())
    }

    async fn review_uploads(&mut self) -> Judged {
        let listed = self.served("a listing of uploads", |client| async move { client.list_uploads(LOGS, "").await }).await?;
        for upload in std::mem::take(&mut self.ledger.uploads) {
            let has_ended = listed.iter().all(|(_, id)| *id != upload.id);
            self.judge_end(&format!("the unfinished upload {}", upload.key), &upload.end, has_ended)?;
            if has_ended {
                self.ledger.note_garbage(upload.content.length, self.true_ms());
            } else {
                self.ledger.uploads.push(upload);
            }
        }
        Ok(())
    }

    /// Tries to delete each locked version.
    async fn review_locks(&mut self) -> Judged {
        for lock in std::mem::take(&mut self.ledger.locks) {
            let delete = &Request::object("DELETE", VAULT, &lock.key).query("versionId", &lock.id);
            let has_ended = match self.insist(|client| async move { client.call_whole(delete).await }).await? {
                Ok(_) => true,
                Err(error) if error.code() == Some("AccessDenied") => false,
                Err(error) => return Err(unserved(&format!("deleting the locked {}", lock.key), &error)),
            };
            self.judge_end(&format!("the lock of {}", lock.key), &lock.end, has_ended)?;
            if has_ended {
                self.ledger.note_garbage(lock.content.length, self.true_ms());
            } else {
                self.ledger.locks.push(lock);
            }
        }
        Ok(())
    }

    /// Demands that `what` ends neither early nor late.
    fn judge_end(&self, what: &str, end: &Deadline, has_ended: bool) -> Judged {
        if !has_ended {
            return require(!end.due.is_overdue(), DUE, || format!("{what} has not ended in two full runs after it was due"));
        }
        let early_ms = end.earliest_ms.saturating_sub(self.true_ms());
        require(early_ms <= self.early_ms, KEPT, || format!("{what} has ended {} s early", early_ms / 1000))
    }

    async fn read_back(&mut self, (bucket, key): &Name, content: Content) -> Judged {
        self.served(&format!("reading {key}"), |client| async move { client.get_stream(bucket, key).await?.verify(content).await }).await
    }
}

/// The count of damaged shards begins anew at each start, but a drive remembers its damage until it is repaired.
fn reports_damage(status: &Overview) -> bool {
    let json: Value = serde_json::from_str(&status.json()).expect("the status is JSON");
    let is_damaged = |check: &CheckRow| check.code == "drive-sound" && check.result == CheckResult::Failed;
    json["found_damaged"].as_u64().is_some_and(|shards| shards > 0) || status.checks().iter().any(is_damaged)
}
