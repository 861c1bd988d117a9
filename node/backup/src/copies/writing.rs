//! Renews the metadata copy on one drive.
//!
//! Always holds: the folder has at most two copies, and the older one goes only after the newer one was read back. Their ids decide
//! which is newer, whatever the clocks show. Every export begins with a linearizable read, so the rows are fresh without a hold.

use super::CopySetting;
use super::comparison::KEPT;
use crate::copy_folder::{NO_ROOM, is_low};
use crate::name::FileName;
use crate::{Backup, BackupClient, BackupId, BackupRanges, Error, GroupFile, Manifest, REPLY_TIMEOUT, Store};
use consensus::export::{Export, ExportPage};
use keys::object_keys::StoreKey;
use node_local::drives::DriveTable;
use protocol::{ClusterId, ROOT};
use runtime::disk::{self, Disk};
use runtime::time::now;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A state file has free pages and half-empty ones, so it may be about this many times as large as a copy of its rows.
const STATE_BYTES_PER_ROW_BYTE: u64 = 4;

/// Hears of a copy that was read through: when it was last current, or `None` if it is damaged.
type Verified<'a> = &'a (dyn Fn(BackupId, Option<u64>) + Sync);

impl BackupClient {
    /// Afterwards `disk` has an intact copy with every write that was acknowledged before this call.
    ///
    /// If the Raft `log_is_passing` the last copy, that is replaced even if no row has changed: the ticks of cluster time fill the log too.
    pub(super) async fn renew_copy(
        &self,
        drive_table: &DriveTable,
        disk: Arc<dyn Disk>,
        clock_ms: u64,
        log_is_passing: bool,
        verified: Verified<'_>,
    ) -> Result<(), Error> {
        let directory = self.control.directory_now(now() + REPLY_TIMEOUT).await?;
        directory.check_fingerprint(StoreKey::new(&self.keys).fingerprint())?;
        if CopySetting::of(&directory).is_off {
            return Err(Error::Refused("the metadata copy was turned off".into()));
        }
        let (bootstrap, map) =
            (self.control.founding(now() + REPLY_TIMEOUT).await?, (*self.control.seeded_map(now() + REPLY_TIMEOUT).await?).clone());
        let (cluster, level) = (bootstrap.map.cluster, directory.level());
        self.check_not_ahead(drive_table, &disk, cluster, None).await?;
        let store = Store::for_new_copy(disk.clone());
        let numbers = store.numbers(cluster).await?;
        let complete = Vec::from_iter(numbers.iter().rev().filter(|(_, is_complete)| **is_complete).map(|(number, _)| BackupId(*number)));
        let last = self.first_intact(&store, cluster, &complete, verified).await;
        // A damaged copy stays if there is no better one: some of its groups may be intact.
        self.delete_copies(&store, cluster, last.as_ref().map(|last| last.manifest.id).or(complete.first().copied())).await?;
        let last_bytes = last.as_ref().map(|last| last.manifest.bytes());
        if let Some(last) = last.filter(|last| last.manifest.started_ms <= clock_ms && !log_is_passing)
            && self.is_current(&last).await
        {
            runtime::probe!("metadata-copy-unchanged");
            verified(last.manifest.id, Some(clock_ms));
            return Ok(());
        }
        self.check_room(&disk, last_bytes).await?;

        let id = BackupId(numbers.last_key_value().map_or(0, |(last, _)| last + 1).max(clock_ms / 1000));
        let manifest =
            Manifest { id, cluster, level, started_ms: clock_ms, completed_ms: 0, hold_until_ms: 0, bootstrap, map, groups: Vec::new() };
        if let Err(error) = self.write_copy(&store, manifest).await {
            let _ = store.discard(cluster, id.0).await;
            return Err(error);
        }
        verified(id, Some(clock_ms));
        // Another machine may have been set back meanwhile.
        if let Err(error) = self.check_not_ahead(drive_table, &disk, cluster, Some(id)).await {
            // With its higher id, a copy of the set-back state would hide the one that is ahead.
            if matches!(&error, Error::Refused(why) if why == KEPT) && self.is_redundant(&store, cluster, id).await {
                store.discard(cluster, id.0).await?;
            }
            return Err(error);
        }
        self.delete_copies(&store, cluster, Some(id)).await
    }

    /// Fails if a new copy would probably make the drive low. Each round would otherwise fill the drive that far, and discard its work.
    async fn check_room(&self, disk: &Arc<dyn Disk>, last_bytes: Option<u64>) -> Result<(), Error> {
        let expected_bytes = expected_copy_bytes(last_bytes, self.fetch_state_bytes().await?);
        let own = disk.clone();
        let space = disk::run(disk, move || own.space()).await.map_err(|error| Error::Refused(error.to_string()))?;
        if is_low(space.free.saturating_sub(expected_bytes), space.total, expected_bytes) {
            return Err(Error::Refused(NO_ROOM.to_owned()));
        }
        Ok(())
    }

    /// The size of all partitions' state files, with one replica of each.
    pub(super) async fn fetch_state_bytes(&self) -> Result<u64, Error> {
        let partitions = self.control.partition_statuses(now() + REPLY_TIMEOUT).await?;
        Ok(partitions.iter().filter_map(|partition| partition.bytes).sum())
    }

    /// Deletes all copies but `kept`, and what is left of unfinished ones. Fails if a group is silent, or a loss is unconfirmed.
    pub(super) async fn delete_copies(&self, store: &Store, cluster: ClusterId, kept: Option<BackupId>) -> Result<(), Error> {
        let (_, trust) = self.fetch_confirmed_holds().await?;
        let others: BTreeSet<u64> = store.numbers(cluster).await?.into_keys().filter(|number| Some(BackupId(*number)) != kept).collect();
        store.delete(trust.token(), cluster, &others).await
    }

    async fn first_intact(&self, store: &Store, cluster: ClusterId, ids: &[BackupId], verified: Verified<'_>) -> Option<Backup> {
        for &id in ids {
            let reading = async {
                let copy = Backup::read(store, self.keys.clone(), FileName { id, cluster, segment: None }).await?;
                copy.verify().await.map(|()| copy)
            };
            match reading.await {
                Ok(copy) => return Some(copy),
                Err(error) => tracing::warn!(%error, "a metadata copy cannot be read, and will be replaced"),
            }
            verified(id, None);
        }
        None
    }

    async fn write_copy(&self, store: &Store, mut manifest: Manifest) -> Result<(), Error> {
        let mut ranges = BackupRanges::default();
        self.write_groups(store, &mut manifest, &mut ranges, &|_| ()).await?;
        self.write_manifest(store, &manifest, &ranges).await
    }

    /// Whether no group has changed since `copy`, which a split would do too. False if that cannot be told.
    async fn is_current(&self, copy: &Backup) -> bool {
        for file in &copy.manifest.groups {
            let Ok(mut export) = Export::open(&self.rpc, &self.groups, file.group, 0).await else { return false };
            let is_same = has_rows_of(&mut export, copy, file).await;
            export.close().await;
            if is_same != Some(true) {
                return false;
            }
        }
        true
    }
}

/// Guesses the size of the next copy. The guess errs low: the store checks each write too, whereas a guess that is too high would refuse
/// every round. The state files bound the size of the last copy, because many objects may have been deleted since.
pub(super) fn expected_copy_bytes(last_bytes: Option<u64>, state_bytes: u64) -> u64 {
    last_bytes.map_or(state_bytes / STATE_BYTES_PER_ROW_BYTE, |last| last.min(state_bytes))
}

async fn has_rows_of(export: &mut Export, copy: &Backup, file: &GroupFile) -> Option<bool> {
    let is_same_life = export.head().members.recovery_number() == file.head.members.recovery_number();
    if file.group != ROOT || !is_same_life {
        return Some(is_same_life && export.head().state_hash == file.head.state_hash);
    }
    // The root group's hash changes with every tick of cluster time.
    let (mut reader, mut saved, mut live) = (copy.rows(ROOT).ok()?, Sha256::new(), Sha256::new());
    while let Some(page) = reader.next().await.ok()? {
        saved.update(without_ticks(page));
    }
    while let Some(page) = export.next().await.ok()? {
        live.update(without_ticks(page));
    }
    Some(saved.finalize() == live.finalize())
}

fn without_ticks(mut page: ExportPage) -> Vec<u8> {
    let mut encoded = Vec::new();
    page.rows.retain(|(key, _)| page.table == 0 && !control::root::time::is_ticking(key));
    page.encode_into(&mut encoded);
    encoded
}
