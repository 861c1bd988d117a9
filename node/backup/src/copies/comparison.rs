//! Compares the metadata copies on a drive with the running groups. A copy is *ahead* of a group that has lost entries which the copy has.
//!
//! Always holds: a copy is read before its groups are asked, and they answer after a linearizable read. So lag, and a commit index that a
//! crash took back, never make it ahead. The leaders' signatures decide, so it stays ahead after its group has overtaken it.
//!
//! A recovery that leaves out entries of a copy does not supersede it. The copy's drive may have been away then, so that neither the plan
//! nor the operator knew of it. Only a confirmation that names the copy gives it up. The same holds after a recovery that shares no history
//! with the copy, such as one from nothing. That proves no loss, so it counts only if the copy can be read through.

use crate::copy_folder::COPY_AHEAD;
use crate::name::FileName;
use crate::{Backup, BackupClient, BackupId, Error, GroupFile, REPLY_TIMEOUT, Store, envelope};
use consensus::export::{Export, ExportBranch, ExportPage};
use consensus::{Progress, ReachedEntry};
use keys::object_keys::StoreKey;
use keys::secret_keys::SecretKeys;
use node_local::drives::{DriveTable, times};
use node_local::notes::failover_notes::{FAILOVERS, Failover, Failovers};
use protocol::{ClusterId, GroupId, ROOT};
use runtime::disk::Disk;
use runtime::note::Reading;
use runtime::time::{now, sleep, timeout};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Repetitions of a failed read, and the pause before each.
const RETRIES: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(super) const KEPT: &str = "its metadata copy has changes that the store has lost, so it is kept: run `keepstone recover`";

/// How far each group had come in some copies.
#[derive(Default)]
pub(super) struct CopiedBranches {
    /// The copies that were read without a failure.
    pub ids: BTreeSet<u64>,
    by_group: BTreeMap<GroupId, Vec<(Backup, ExportBranch)>>,
    /// The failovers to the drives of their node.
    pub failovers: Failovers,
}

impl CopiedBranches {
    /// Whether the last failover of `group` was checked, and began at the recovery number of its copies.
    pub(super) fn has_failed_over(&self, group: GroupId) -> bool {
        self.checked_failover(group)
            .zip(self.by_group.get(&group))
            .is_some_and(|(failover, saved)| saved.iter().all(|(_, saved)| saved.milestone().recovery_number == failover.source_number))
    }

    /// Whether `group` was recovered apart from a copy whose file of it is intact.
    async fn is_passed_over(&self, group: GroupId, live: &ExportBranch) -> bool {
        // A mirror that serves only reads may go on from either drive in turn. Each has a history of its own then, and none has a write.
        // The note of a failover precedes its start, so an interrupted one has a higher number than the group.
        let has_failed_over = self.checked_failover(group).is_some_and(|failover| failover.number >= live.milestone().recovery_number);
        if has_failed_over {
            return false;
        }
        for (copy, saved) in &self.by_group[&group] {
            if live.was_recovered_apart_from(saved) && retried(|| copy.verify_group(group)).await.is_ok() {
                return true;
            }
        }
        false
    }

    fn checked_failover(&self, group: GroupId) -> Option<&Failover> {
        self.failovers.get(&group).filter(|failover| failover.is_checked)
    }
}

fn is_ahead(saved: &ExportBranch, live: &ExportBranch) -> bool {
    live.has_lost(saved) || live.was_recovered_without(saved)
}

/// The highest recovery number and log index of each group in the metadata copies on `disks`. It reads only their manifests, and skips
/// those that are damaged, or of another founding `mark`.
#[runtime::boxed]
pub async fn read_copied_progress(disks: Vec<Arc<dyn Disk>>, keys: &SecretKeys, cluster: ClusterId, mark: Option<u128>) -> Progress {
    let mut progress = Progress::new();
    for disk in disks {
        let store = Store::of_drive(disk);
        for (id, _) in store.numbers(cluster).await.unwrap_or_default() {
            let copy = Backup::read(&store, keys.clone(), FileName { id: BackupId(id), cluster, segment: None }).await;
            let Some(copy) = copy.ok().filter(|copy| copy.manifest.map.head.mark == mark) else { continue };
            for file in &copy.manifest.groups {
                let known = progress.entry(file.group).or_default();
                *known = ReachedEntry::new(file.head.members.recovery_number(), file.head.applied).max(*known);
            }
        }
    }
    progress
}

/// The failovers that the open drives have noted. A drive that hangs is left out.
pub(super) async fn read_failovers(drive_table: &DriveTable) -> Failovers {
    let mut copies = Vec::new();
    for disk in drive_table.disks() {
        if !times(&disk).is_hung() {
            copies.extend(timeout(REPLY_TIMEOUT, FAILOVERS.read(&disk)).await.ok());
        }
    }
    FAILOVERS.merge(copies).intact().unwrap_or_default()
}

impl BackupClient {
    /// Fails if the drive has a copy other than `except` that is ahead, or if a group does not answer.
    pub(super) async fn check_not_ahead(
        &self,
        drive_table: &DriveTable,
        disk: &Arc<dyn Disk>,
        cluster: ClusterId,
        except: Option<BackupId>,
    ) -> Result<(), Error> {
        let store = Store::of_drive(disk.clone());
        let mut ids = complete_copies(&store, cluster).await?;
        ids.retain(|id| Some(BackupId(*id)) != except);
        if ids.is_empty() {
            return Ok(());
        }
        let mut copied = self.read_branches(&store, cluster, &ids).await?;
        if !is_marked(disk).await {
            if self.fetch_groups_behind(&copied).await?.is_empty() {
                return Ok(());
            }
            // A failover may explain that. Its note is read only now, since any slow drive of the node would delay each renewal.
            copied.failovers = read_failovers(drive_table).await;
            if self.fetch_groups_behind(&copied).await?.is_empty() {
                return Ok(());
            }
        }
        Err(Error::Refused(KEPT.to_owned()))
    }

    /// Whether the copy `id` was read, and all groups have its entries.
    pub(super) async fn is_redundant(&self, store: &Store, cluster: ClusterId, id: BackupId) -> bool {
        let Ok(copied) = self.read_branches(store, cluster, &[id.0].into()).await else { return false };
        !copied.ids.is_empty() && self.fetch_groups_behind(&copied).await.is_ok_and(|behind| behind.is_empty())
    }

    /// Skips what is damaged or stays unreadable, or such a copy would never be replaced. Fails if this node has a wrong secret.
    pub(super) async fn read_branches(&self, store: &Store, cluster: ClusterId, ids: &BTreeSet<u64>) -> Result<CopiedBranches, Error> {
        let mut copied = CopiedBranches::default();
        for &id in ids {
            let name = FileName { id: BackupId(id), cluster, segment: None };
            let copy = match retried(|| Backup::read(store, self.keys.clone(), name)).await {
                Ok(copy) => copy,
                Err(Error::WrongSecret { .. }) => {
                    let directory = self.control.directory_now(now() + REPLY_TIMEOUT).await?;
                    directory.check_fingerprint(StoreKey::new(&self.keys).fingerprint())?;
                    continue;
                }
                Err(_) => continue,
            };
            copied.ids.insert(id);
            for file in &copy.manifest.groups {
                let mut branch = ExportBranch::new(file.head.clone());
                if read_leaders(&copy, file, &mut branch).await.is_err() {
                    copied.ids.remove(&id);
                }
                copied.by_group.entry(file.group).or_default().push((copy.clone(), branch));
            }
        }
        Ok(copied)
    }

    /// The groups that `copied` is ahead of. A group that does not answer is an error, unless another one is behind.
    pub(super) async fn fetch_groups_behind(&self, copied: &CopiedBranches) -> Result<Vec<GroupId>, Error> {
        let mut behind = Vec::new();
        let mut failure = None;
        // A child that the store has forgotten cannot be asked. Its parent has then lost the split, or was recovered.
        let partitions = self.fetch_holds().await?;
        for (&group, saved) in &copied.by_group {
            let fetched = match partitions.get(&group) {
                None if group != ROOT => continue,
                Some(Err(silence)) => Err(Error::Refused(silence.to_string())),
                _ => self.fetch_branch(group).await,
            };
            match fetched {
                Ok(live) => {
                    if saved.iter().any(|(_, saved)| is_ahead(saved, &live)) || copied.is_passed_over(group, &live).await {
                        behind.push(group);
                    }
                }
                Err(error) => failure = Some(error),
            }
        }
        match failure {
            Some(error) if behind.is_empty() => Err(error),
            _ => Ok(behind),
        }
    }

    async fn fetch_branch(&self, group: GroupId) -> Result<ExportBranch, Error> {
        let voters = self.groups.known(group).map_or(1, |members| members.voters.len());
        let mut why = String::new();
        // Backwards, so that the leader is asked first: a follower may be down.
        for attempt in (0..voters).rev() {
            let fetching = async { Export::open(&self.rpc, &self.groups, group, attempt).await?.into_branch().await };
            match fetching.await {
                Ok(branch) => return Ok(branch),
                Err(error) => why = error,
            }
        }
        Err(Error::of_group(group, why))
    }
}

/// The ids of the copies that have a manifest.
pub(super) async fn complete_copies(store: &Store, cluster: ClusterId) -> Result<BTreeSet<u64>, Error> {
    Ok(retried(|| store.numbers(cluster)).await?.into_iter().filter_map(|(id, is_complete)| is_complete.then_some(id)).collect())
}

/// One I/O error must not let a copy pass as not ahead.
async fn retried<T, F: Future<Output = Result<T, Error>>>(read: impl Fn() -> F) -> Result<T, Error> {
    for _ in 0..RETRIES {
        match read().await {
            Err(Error::Store { .. }) => {}
            outcome => return outcome,
        }
        sleep(RETRY_PAUSE).await;
    }
    read().await
}

pub(super) async fn is_marked(disk: &Arc<dyn Disk>) -> bool {
    COPY_AHEAD.read(disk).await == Reading::Present(())
}

/// The leaders are among the sessions, which end the file. So this usually reads one segment.
pub(super) async fn read_leaders(copy: &Backup, file: &GroupFile, branch: &mut ExportBranch) -> Result<(), Error> {
    for segment in (0..file.segments).rev() {
        let name = FileName { id: copy.manifest.id, cluster: copy.manifest.cluster, segment: Some((file.group, file.attempt, segment)) };
        let mut rest = envelope::open(&copy.keys, name, &retried(|| copy.store.read(name)).await?)?;
        let mut is_done = false;
        while let Some(page) = ExportPage::split_from(&mut rest) {
            is_done |= page.table == 0 || branch.learn(&page);
        }
        if is_done {
            break;
        }
    }
    Ok(())
}
