//! Fetches what [the rule for deletions](crate::trust) reads.

use super::doubts::DEFERRAL_MAX;
use super::{Client, or_stale, refresh_deadline};
use crate::trust::{Basis, Distrust, Purpose, Trust, judge};
use crate::{DivergedReplica, Doubt, Error, MissedRestoreRow};
use protocol::{GroupId, ROOT};
use runtime::time::{Instant, now, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

/// Nodes that start together get their answers at about the same time. This lets the doubts of the others arrive.
const OTHERS_WAIT: Duration = Duration::from_secs(2);
const NOTES_WAIT_MAX: Duration = Duration::from_secs(5);
const NOTES_POLL: Duration = Duration::from_millis(100);

/// The groups of which this node's notes may yet show a loss.
#[derive(Default)]
struct UncomparedGroups {
    groups: BTreeSet<GroupId>,
    waits_until: BTreeMap<GroupId, Instant>,
}

impl Client {
    /// Whether the metadata can be trusted for `purpose` now. Call it after the answers that it is to vouch for, and right before acting.
    #[runtime::boxed]
    pub async fn trust(&self, purpose: Purpose, basis: Basis, deadline: Instant) -> Result<Trust, Distrust> {
        // Before the directory is read: a node stores its doubt first, and ends its deferral second.
        if purpose.is_deferrable() && (self.defers_deletions() || self.reading(deadline).await?.is_none()) {
            return Err(Distrust::Deferred);
        }
        if matches!(purpose, Purpose::Backups | Purpose::Replication(_) | Purpose::LockedVersion(_)) {
            let limit = now() + NOTES_WAIT_MAX.min(deadline.saturating_duration_since(now()) / 2);
            while self.awaits_notes(purpose) {
                if now() >= limit {
                    return Err(Distrust::Deferred);
                }
                sleep(NOTES_POLL).await;
            }
        }
        let directory = match purpose {
            Purpose::References | Purpose::Reencoding => self.directory(deadline).await?,
            // These go on without the root group, which cannot store a new doubt then either.
            Purpose::FailedWrites(_) | Purpose::Replication(_) | Purpose::LockedVersion(_) => {
                let last = self.last_directory();
                or_stale(self.directory(refresh_deadline(last.is_some(), deadline)).await, last)?
            }
            _ => self.directory_now(deadline).await?,
        };
        // Below the base no doubt can be stored, so their absence proves nothing.
        if directory.level() < self.base_level() {
            return Err(Distrust::Deferred);
        }
        let mut unconfirmed = basis;
        if !unconfirmed.recoveries.is_empty() {
            unconfirmed.recoveries = self.confirmed_recoveries(deadline).await?.unconfirmed(unconfirmed.recoveries);
        }
        let mut relatives = Vec::new();
        if let Some(partition) = purpose.partition()
            && !(Doubt::unconfirmed(&directory).is_empty()
                && DivergedReplica::unconfirmed(&directory).is_empty()
                && directory.all::<MissedRestoreRow>().iter().all(|(_, row)| row.is_confirmed))
        {
            relatives = if matches!(purpose, Purpose::LockedVersion(_)) {
                let table = self.partition_table(deadline).await?;
                Doubt::unconfirmed(&directory).iter().map(|doubt| doubt.group).filter(|group| table.lineage(*group) == partition).collect()
            } else {
                self.fetch_ancestors(partition, deadline).await?
            };
        }
        judge(purpose, &unconfirmed, &directory, &relatives)
    }

    /// Names the groups whose notes this node has not compared yet, or whose doubts it has not stored. Its backups, replication and
    /// deletions in lock buckets wait for those that they rely on: until shortly after a call omits them, and for at most an hour.
    pub fn set_uncompared_groups(&self, groups: BTreeSet<GroupId>) {
        let shared = self.inner.groups.annex::<Mutex<UncomparedGroups>>();
        let mut uncompared = shared.lock().expect("nothing panics under this lock");
        let before = std::mem::take(&mut uncompared.groups);
        uncompared.waits_until.retain(|_, until| now() < *until);
        uncompared.waits_until.extend(groups.difference(&before).map(|group| (*group, now() + DEFERRAL_MAX)));
        uncompared.waits_until.extend(before.difference(&groups).map(|group| (*group, now() + OTHERS_WAIT)));
        uncompared.groups = groups;
    }

    fn awaits_notes(&self, purpose: Purpose) -> bool {
        let table = self.known_partition_table();
        let lineage = |group: GroupId| table.as_ref().map_or(group, |table| table.lineage(group));
        let is_relied_on = |group: GroupId| group == ROOT || purpose.partition().is_none_or(|own| lineage(own) == lineage(group));
        let shared = self.inner.groups.annex::<Mutex<UncomparedGroups>>();
        let uncompared = shared.lock().expect("nothing panics under this lock");
        uncompared.waits_until.iter().any(|(group, until)| now() < *until && is_relied_on(*group))
    }

    /// Whether this node asks all others to wait. A paused mirror may yet go on from its absent drive, which lacks the latest deletions.
    pub(super) fn defers_deletions(&self) -> bool {
        self.are_writes_paused() || !self.deferrals().is_empty()
    }

    async fn fetch_ancestors(&self, partition: GroupId, deadline: Instant) -> Result<Vec<GroupId>, Error> {
        let table = self.partition_table(deadline).await?;
        let parent = |child: &GroupId| table.row(*child).map(|row| row.parent);
        Ok(std::iter::successors(parent(&partition), parent).take(table.rows().count()).collect())
    }
}
