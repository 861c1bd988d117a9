//! The operator's commands after a loss of all replicas of a group.

use super::{Error, Operator};
use control::rows::recoveries::RecoveryNumbers;
use control::{Directory, Edit};
use metadata::unconfirmed_restore::RestoreMark;
use metadata::{BucketRef, VersionQuery, Walks};
use node_backup::Backup;
use node_health::missed_restores::MissedRestore;
use node_recovery::restore::diagnosis::{GroupTrouble, RestoreOutline};
use node_recovery::restore::{self, RestoreRequest};
use protocol::{GroupId, Home, ROOT, WriterId};
use repair::OrphanList;
use runtime::time::{Instant, now, sleep};
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest wait for one answer.
const WAIT: Duration = Duration::from_secs(10);

impl Operator {
    /// [Restores](node_recovery::restore) the groups that have no quorum, and returns them. The nodes must run. `report` gets the plan and the
    /// progress, a line at a time. Every error is [`Error::Incomplete`], and says whether anything was changed.
    pub async fn restore(&self, request: RestoreRequest<'_>, mut report: impl FnMut(&str) + Send) -> Result<Vec<GroupId>, Error> {
        self.restore_within(request, None, &mut report).await
    }

    /// The newest map, and what would bring back the groups that do not answer. Changes nothing.
    pub(crate) async fn diagnose_groups(&self, backup: Option<&Backup>) -> Result<(control::LiveMap, Option<GroupTrouble>), String> {
        restore::diagnosis::run(&self.view, backup).await
    }

    /// Restores exactly what a diagnosis with this `backup` has outlined, or nothing.
    pub(crate) async fn restore_as(
        &self,
        outline: &RestoreOutline,
        backup: Option<&Backup>,
        report: &mut (dyn FnMut(&str) + Send),
    ) -> Result<(), Error> {
        let request = RestoreRequest { absent: outline.policy, apply: true, ..RestoreRequest::of_what_is_left(&self.view, backup) };
        self.restore_within(request, Some(outline), report).await.map(drop)
    }

    async fn restore_within(
        &self,
        request: RestoreRequest<'_>,
        accepted: Option<&RestoreOutline>,
        report: &mut (dyn FnMut(&str) + Send),
    ) -> Result<Vec<GroupId>, Error> {
        let applies_copy = request.apply && request.backup.is_some_and(|backup| backup.manifest().is_copy());
        let restored = restore::run(&self.view, &self.secret_keys, request, accepted, report).await.map_err(Error::Incomplete)?;
        if applies_copy {
            let unfinished = |why| format!("the groups run, but re-encoded objects may be unreadable; repeat the command: {why}");
            self.reattach_restored(report).await.map_err(|why| Error::Incomplete(unfinished(why)))?;
        }
        Ok(restored)
    }

    /// A metadata copy has no hold, so the blobs that were re-encoded since it are gone from their former places.
    async fn reattach_restored(&self, report: &mut (dyn FnMut(&str) + Send)) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        report("searching the drives for data that has moved since the copy; S3 is served meanwhile");
        let inventory = self.inventory(now() + WAIT).await?;
        if !inventory.review_losses().await?.unconfirmed.is_empty() {
            let found = inventory.reattach(true).await?;
            report(&format!("found {}", node_local::plural::count(found.blobs, "moved blob")));
            for drive in found.silent_drives {
                report(&format!("WARNING: drive {drive} does not answer, and may hold more. If it returns, repeat the command"));
            }
        }
        Ok(())
    }

    /// Lets each group that lacks one of its two voters go on from the other, and returns those groups. It loses no command, or else
    /// refuses. It also refuses if a state folder cannot be asked whether the other drive went on, unless it `is_unchecked`. The rest is as
    /// in [`restore`](Self::restore). It also lets a store take writes that has failed over by itself.
    pub async fn fail_over(&self, is_unchecked: bool, mut report: impl FnMut(&str) + Send) -> Result<Vec<GroupId>, Error> {
        restore::failover::run(&self.view, &self.secret_keys, is_unchecked, &mut report).await.map_err(Error::Incomplete)
    }

    /// The unconfirmed restores of the partitions among `recoveries`. Fails if one of those does not answer.
    #[runtime::boxed]
    pub async fn restore_marks(&self, recoveries: &RecoveryNumbers) -> Result<BTreeMap<GroupId, RestoreMark>, metadata::Error> {
        let (walks, mut marks) = (Walks::new(self.groups.clone()), BTreeMap::new());
        for &group in recoveries.keys() {
            if group != ROOT {
                marks.extend(walks.restore_mark(group, now() + WAIT).await?.map(|mark| (group, mark)));
            }
        }
        Ok(marks)
    }

    /// The nodes that came back with replicas from before a restore, unless an operator has confirmed that.
    #[runtime::boxed]
    pub async fn missed_restores(&self, deadline: Instant) -> Result<Vec<MissedRestore>, control::Error> {
        Ok(MissedRestore::unconfirmed(&*self.control.directory_now(deadline).await?))
    }

    /// Accepts the loss of what the former replicas of `missed` have acknowledged. Safe to repeat.
    #[runtime::boxed]
    pub async fn confirm_missed_restores(&self, missed: &[MissedRestore], deadline: Instant) -> Result<(), control::Error> {
        let confirm = |directory: &Directory, edit: &mut Edit| {
            missed.iter().for_each(|missed| missed.confirm(directory, edit));
            Ok(())
        };
        self.control.edit(deadline, confirm).await
    }

    /// Has one node search all partitions for unreadable objects now, so that the status names them. False if no node agrees by `deadline`.
    #[runtime::boxed]
    pub async fn request_loss_search(&self, deadline: Instant) -> bool {
        node_local::report::start_loss_search(&self.view.rpc, deadline).await
    }

    pub(super) async fn confirm_restores(&self, recoveries: &RecoveryNumbers) -> Result<(), metadata::Error> {
        let walks = Walks::new(self.groups.clone());
        for group in self.restore_marks(recoveries).await?.into_keys() {
            let pruned_by = now() + WAIT;
            loop {
                match walks.confirm_restore(group, recoveries[&group], now() + WAIT).await {
                    Ok(true) => break,
                    Ok(false) => {}
                    // The partition first removes the rows of its relatives.
                    Err(error) if error.awaits_split() && now() < pruned_by => sleep(WAIT / 50).await,
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    /// The existing keys that some of `orphans` were written for. It lists all keys of their buckets, and fails if a group does not answer.
    #[runtime::boxed]
    pub async fn keys_of(&self, orphans: &OrphanList) -> Result<BTreeMap<Home, String>, Error> {
        // Listings need no session.
        let (metadata, mut keys) = (metadata::Client::new(self.groups.clone(), WriterId(0)), BTreeMap::new());
        for control::Bucket { id, partitions, name, .. } in self.buckets(WAIT).await? {
            let (bucket, mut query) = (BucketRef { id, partitions }, VersionQuery { max: u32::MAX, ..VersionQuery::default() });
            let mut has_more = orphans.by_home.range(Home { bucket: id, key_hash: 0 }..).next().is_some_and(|(home, _)| home.bucket == id);
            while has_more {
                let page = metadata.list_versions(&bucket, query.clone(), now() + WAIT).await;
                let page = page.map_err(|error| Error::Incomplete(format!("cannot list bucket {name}: {error}")))?;
                for (key, ..) in page.entries.iter().filter_map(|entry| entry.version(id)) {
                    keys.extend(orphans.by_home.get_key_value(&Home::of(id, key)).map(|(home, _)| (*home, key.to_owned())));
                    query.after_key = Some(key.to_owned());
                }
                has_more = page.truncated;
            }
        }
        Ok(keys)
    }
}
