//! The operator's commands for [metadata backups](node_backup). Each step has a time limit of its own.

use super::Operator;
use control::directory::backups::BackupSchedule;
use keys::object_keys::StoreKey;
use keys::remotes::Remote;
use keys::secret_keys::SecretKeys;
use node_backup::{Backup, BackupClient, BackupId, BackupList, BackupRequest, Error, GroupFile, Store, TakenBackup};
use node_health::check::CheckResult;
use node_local::facts::DriveCopy;
use node_recovery::takeover::{TakeoverProgress, TakeoverRequest};
use runtime::rpc::Secret;
use runtime::time::{Instant, now, sleep};
use std::collections::BTreeSet;
use std::time::Duration;

const WAIT: Duration = Duration::from_secs(10);
/// A node tries a comparison again within half of this time.
const COMPARISON_WAIT: Duration = Duration::from_secs(20);
const EVERY_MIN: Duration = Duration::from_secs(10);

impl Operator {
    /// Backs up all groups while the cluster serves, and reads the files back. `progress` hears of each group. Fails if a group has no
    /// quorum, a recovery is unconfirmed, or the store secret is wrong. Older backups are untouched then.
    pub async fn create_backup(
        &self,
        store: &Store,
        request: BackupRequest,
        progress: impl Fn(&GroupFile) + Sync,
    ) -> Result<TakenBackup, Error> {
        self.backup_client().await?.take(store, request, false, &progress).await
    }

    /// The remote for backups with this name. Fails if there is none, or if it is a bucket of this cluster.
    #[runtime::boxed]
    pub async fn backup_remote(&self, name: &str) -> Result<Store, Error> {
        self.backup_client().await?.open_remote(&Remote::backup_row_name(name)).await
    }

    /// Has the root leader back up to a remote: at once, and then at intervals of `every`, from 10 s to half of `hold`. `secret_copy` is
    /// the operator's own copy of the store secret. Refused if that is wrong, or the remote fails a test.
    #[runtime::boxed]
    pub async fn schedule_backups(
        &self,
        remote: &str,
        every: Duration,
        keep: u32,
        hold: Duration,
        secret_copy: &Secret,
    ) -> Result<(), Error> {
        BackupRequest { hold, keep: Some(keep) }.check()?;
        if every < EVERY_MIN || every > hold / 2 {
            return Err(Error::Refused("the interval must be from 10s to half of the hold, so that some backup always has one".into()));
        }
        self.check_store_secret(now() + WAIT).await?;
        let [needed, given] =
            [&self.secret_keys, &SecretKeys::new(secret_copy, self.map.cluster)].map(|keys| StoreKey::new(keys).fingerprint());
        if needed != given {
            return Err(Error::WrongSecret { needed, given });
        }
        let [every_ms, hold_ms] = [every, hold].map(|time| time.as_millis() as u64);
        let schedule = BackupSchedule { remote: Remote::backup_row_name(remote), every_ms, keep, hold_ms, since_ms: 0 };
        self.backup_client().await?.schedule(schedule).await
    }

    /// [Takes over](node_recovery::takeover) the settings in another cluster's backup. `report` gets the plan, and then the progress. Fails with
    /// nothing changed on conflicts that the request does not skip, and for this cluster's own backup. Any other error says whether to repeat
    /// the call. Rights suspend all permissions until [`Operator::confirm_permissions`].
    pub async fn take_over(
        &self,
        backup: &Backup,
        request: &TakeoverRequest,
        mut report: impl FnMut(TakeoverProgress<'_>) + Send,
    ) -> Result<(), Error> {
        self.check_store_secret(now() + WAIT).await?;
        node_recovery::takeover::run(&self.backup_client().await?, backup, request, &mut report).await
    }

    /// Ends the schedule, if there is one. Backups keep their files and holds.
    #[runtime::boxed]
    pub async fn unschedule_backups(&self, deadline: Instant) -> Result<(), control::Error> {
        let ending = self.control.edit_backups(deadline, |catalog, _| {
            (catalog.schedule, catalog.failure) = (None, None);
            Ok(())
        });
        ending.await
    }

    /// The backups that the cluster knows of. It does not look at their files.
    #[runtime::boxed]
    pub async fn backups(&self, deadline: Instant) -> Result<BackupList, control::Error> {
        BackupList::fetch(&self.control, &self.groups, &self.inventory(deadline).await?.partitions, deadline).await
    }

    /// Ends the holds of `chosen`, or of all backups, for good, and returns those that had one. Files stay. Safe to repeat.
    /// [`Error::Refused`] for an unknown id.
    #[runtime::boxed]
    pub async fn release_backups(&self, chosen: Option<&[BackupId]>) -> Result<BTreeSet<BackupId>, Error> {
        self.backup_client().await?.release(chosen).await
    }

    /// Renews the metadata copies on the data drives now, and returns them. While they are [off](Self::set_metadata_copy), it deletes those
    /// on the nodes that answer, and returns none. Fails if a group is silent or a recovery unconfirmed, and if fewer drives
    /// than possible have got a copy. `report` gets the progress.
    pub async fn copy_metadata(&self, mut report: impl FnMut(&str) + Send) -> Result<Vec<DriveCopy>, Error> {
        self.backup_client().await?.copy_metadata(&mut report).await
    }

    /// Turns the metadata copy on or off for the whole cluster.
    #[runtime::boxed]
    pub async fn set_metadata_copy(&self, is_on: bool) -> Result<(), control::Error> {
        self.backup_client().await?.set_metadata_copy(is_on).await
    }

    /// The [best](Backup::newest_copy) copy on the running nodes, for a [restore](Self::restore). It needs no group. `report` hears of the
    /// copies and nodes that are passed over.
    pub async fn metadata_copy(&self, mut report: impl FnMut(&str) + Send) -> Option<Backup> {
        node_recovery::restore::find_nodes(&self.view.rpc).await.map_err(|why| report(&why)).ok()?;
        Backup::fetch_newest_copy(&self.view.rpc, &self.secret_keys, &mut report).await
    }

    /// Waits a while until the nodes have compared their copies with the groups. Just after a recovery they have not, and a confirmation
    /// could not name a copy that is ahead. The nodes keep such a copy all the same, so a wait in vain only costs a second confirmation.
    #[runtime::boxed]
    pub async fn await_copy_comparisons(&self) {
        let end = now() + COMPARISON_WAIT;
        while now() < end {
            let checks = self.brief_overview(&[], now() + WAIT).await.checks();
            if !checks.iter().any(|row| row.code == "copy-compared" && row.result != CheckResult::Passed && row.waits_for.is_none()) {
                return;
            }
            sleep(COMPARISON_WAIT / 40).await;
        }
    }

    async fn backup_client(&self) -> Result<BackupClient, control::Error> {
        // That call learns where all nodes and groups are now.
        let control = self.inventory(now() + WAIT).await?.control;
        Ok(BackupClient { rpc: self.view.rpc.clone(), control, groups: self.groups.clone(), keys: self.secret_keys.clone() })
    }
}
