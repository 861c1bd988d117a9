//! Takes one backup, and then retires older ones.
//!
//! Always holds:
//! - A partition's rows are accepted only if they contain the backup's hold. So the hold is older than the frozen view. A
//!   [copy](super::copies) has neither a hold nor an entry in the catalog.
//! - A file speaks for the range in its rows. A child that is born later has inherited the hold, and its rows are in that file.
//! - The root group comes last, so it knows every volume and bucket that the partitions' rows name, or has deleted it.
//! - Nothing is taken or deleted while a loss of metadata is unconfirmed: a backup of what was lost must not replace one that has it.

use super::name::{BackupId, FileName};
use super::writer::RowWriter;
use super::{Backup, BackupClient, BackupRanges, Error, GroupFile, Manifest, REPLY_TIMEOUT, Store, envelope, ranges};
use consensus::GroupSpec;
use consensus::export::Export;
use control::directory::backups::{BackupCatalog, BackupState, KEEP_MAX};
use keys::object_keys::StoreKey;
use metadata::hold::{self, HoldChange};
use metadata::split::SplitState;
use node_local::report::{self, ReportAnswer};
use protocol::{GroupId, ROOT};
use runtime::time::{now, since, sleep, wall_ms};
use std::sync::Arc;
use std::time::Duration;

/// Attempts to export one group: more than it has voters.
const ATTEMPTS: u32 = 8;
const PAUSE: Duration = Duration::from_millis(500);
const HEARTBEAT_EVERY: Duration = Duration::from_secs(60);
const HOLD_MAX: Duration = Duration::from_hours(3650 * 24);

/// How long a backup is to last.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BackupRequest {
    /// For how long the cluster keeps data that is deleted after the backup; at most ten years.
    pub hold: Duration,
    /// Afterwards, release and delete all but so many of this cluster's backups in the destination, from 1 to 48. `None` keeps all.
    pub keep: Option<u32>,
}

/// A completed backup.
#[derive(Debug)]
pub struct TakenBackup {
    pub manifest: Manifest,
    /// The older backups that were released and deleted, or why some are left.
    pub pruned: Result<Vec<BackupId>, Error>,
}

impl BackupRequest {
    pub fn check(&self) -> Result<(), Error> {
        if self.keep.is_some_and(|keep| !(1..=KEEP_MAX).contains(&keep)) || self.hold.is_zero() || self.hold > HOLD_MAX {
            return Err(Error::Refused(format!("keep 1 to {KEEP_MAX} backups, each with a hold of up to 3650 days")));
        }
        Ok(())
    }
}

impl BackupClient {
    /// `progress` hears of each group that is written.
    #[runtime::boxed]
    pub async fn take(
        &self,
        store: &Store,
        request: BackupRequest,
        is_scheduled: bool,
        progress: &(dyn Fn(&GroupFile) + Sync),
    ) -> Result<TakenBackup, Error> {
        let mut manifest = self.begin(store, request, is_scheduled).await?;
        let (number, cluster) = (manifest.id.0, manifest.cluster);
        let mut ranges = BackupRanges::default();
        if let Err(error) = self.write_groups(store, &mut manifest, &mut ranges, progress).await {
            self.abandon(&manifest, &error).await;
            let _ = store.discard(cluster, number).await;
            return Err(error);
        }
        runtime::probe::waypoint("backup-before-manifest").await;
        if let Err(error) = self.write_manifest(store, &manifest, &ranges).await {
            // A manifest that may exist keeps its hold.
            if store.discard(cluster, number).await.is_ok() {
                self.abandon(&manifest, &error).await;
            }
            return Err(error);
        }
        runtime::probe::waypoint("backup-manifest-written").await;
        self.advance(manifest.id, BackupState::Completed { bytes: manifest.bytes() }).await?;
        let pruned = match request.keep {
            Some(keep) => self.prune(store, &manifest, keep, is_scheduled).await,
            None => Ok(Vec::new()),
        };
        Ok(TakenBackup { manifest, pruned })
    }

    /// Enters the backup in the catalog, and returns its manifest without groups.
    async fn begin(&self, store: &Store, request: BackupRequest, is_scheduled: bool) -> Result<Manifest, Error> {
        request.check()?;
        self.control.directory_now(now() + REPLY_TIMEOUT).await?.check_fingerprint(StoreKey::new(&self.keys).fingerprint())?;
        let (bootstrap, map) =
            (self.control.founding(now() + REPLY_TIMEOUT).await?, (*self.control.seeded_map(now() + REPLY_TIMEOUT).await?).clone());
        self.fetch_confirmed_holds().await?;
        // A restored catalog may lack the numbers of backups in the destination.
        let (cluster, level) = (bootstrap.map.cluster, self.control.level());
        let unused = store.numbers(cluster).await?.last_key_value().map_or(0, |(last, _)| last + 1);
        let started_ms = self.fetch_clock_ms().await?;
        let hold_until_ms = started_ms.max(self.control.cluster_time_ms(now() + REPLY_TIMEOUT).await?) + request.hold.as_millis() as u64;
        let number_min = unused.max(started_ms / 1000);
        let begun = self.control.edit_backups(now() + REPLY_TIMEOUT, |catalog, _| {
            catalog.begin(number_min, store.label(), is_scheduled, started_ms..hold_until_ms)
        });
        let id = BackupId(begun.await?);
        Ok(Manifest { id, cluster, level, started_ms, completed_ms: 0, hold_until_ms, bootstrap, map, groups: Vec::new() })
    }

    /// The median of the nodes' clocks. One wrong clock would spoil all later ids, and cluster time lags after an outage.
    pub async fn fetch_clock_ms(&self) -> Result<u64, Error> {
        let nodes: Vec<_> = self.control.live_map(now() + REPLY_TIMEOUT).await?.members().map(|node| node.id).collect();
        let answers = report::ask(&self.rpc, &nodes, now() + REPLY_TIMEOUT).await.into_values();
        let mut ahead: Vec<i64> =
            answers.filter_map(|answer| if let ReportAnswer::Said(_, ms) = answer { Some(ms) } else { None }).collect();
        ahead.sort_unstable();
        Ok(wall_ms().saturating_add_signed(ahead.get(ahead.len().saturating_sub(1) / 2).copied().unwrap_or(0)))
    }

    pub(crate) async fn write_groups(
        &self,
        store: &Store,
        manifest: &mut Manifest,
        ranges: &mut BackupRanges,
        progress: &(dyn Fn(&GroupFile) + Sync),
    ) -> Result<(), Error> {
        let (id, begun, has_hold) = (manifest.id, now(), !manifest.is_copy());
        let mut cover = self.fetch_partitions().await?.cover_in_turn();
        let name = FileName { id, cluster: manifest.cluster, segment: None };
        let of_partitions = async {
            while let Some(visit) = cover.next_visit().map_err(|error| Error::Refused(error.to_string()))? {
                let partition = visit.partition;
                if has_hold {
                    self.change_hold(partition, HoldChange::Place { backup: id.0, until_ms: manifest.hold_until_ms }).await?;
                    runtime::probe::waypoint("backup-hold-placed").await;
                }
                let (file, state) = self.write_group(store, name, partition, has_hold.then_some(id)).await?;
                progress(&file);
                manifest.groups.push(file);
                if let Some(next) = &state.ownership.next {
                    self.groups.introduce(&GroupSpec { group: next.group, voters: next.voters.clone() });
                }
                // The file counts, and not the reply to the hold: the partition may have split in between.
                visit.note(ranges.enter(partition, visit.lineage, state)).map_err(|error| Error::of_group(partition, error))?;
            }
            Ok::<(), Error>(())
        };
        if has_hold {
            runtime::select! {
                written = of_partitions => written?,
                refusal = self.send_heartbeats(id) => return Err(refusal),
            }
            self.advance(id, BackupState::Finishing).await?;
        } else {
            of_partitions.await?;
        }
        manifest.groups.push(self.write_group(store, name, ROOT, None).await.map(|(file, _)| file).inspect(progress)?);
        manifest.map = (*self.control.live_map_now(now() + REPLY_TIMEOUT).await?).clone();
        manifest.level = self.control.standing(now() + REPLY_TIMEOUT).await?.level;
        let table = self.control.partition_table_now(now() + REPLY_TIMEOUT).await?;
        if table.rows().next().is_some() {
            ranges.table.merge(&table);
        }
        let (store, keys) = (store.clone(), self.keys.clone());
        Backup { store, keys, manifest: Arc::new(manifest.clone()), ranges: Arc::new(ranges.clone()), damaged: Arc::default() }
            .verify()
            .await?;
        let (holds, _) = self.fetch_confirmed_holds().await?;
        let is_same_life = |file: &GroupFile| {
            self.groups.known(file.group).is_ok_and(|members| members.recovery_number() == file.head.members.recovery_number())
        };
        if (has_hold && !holds.iter().all(|holds| holds.contains_key(&id.0))) || !manifest.groups.iter().all(is_same_life) {
            return Err(Error::Refused("its hold ended, or a group was recovered, before it was complete".into()));
        }
        manifest.completed_ms = manifest.started_ms + since(begun).as_millis() as u64;
        Ok(())
    }

    /// Ends only if the catalog has given the backup up.
    async fn send_heartbeats(&self, id: BackupId) -> Error {
        let mut heartbeats = 0;
        loop {
            sleep(HEARTBEAT_EVERY).await;
            heartbeats += 1;
            if let Err(refusal @ control::Error::Refused(_)) = self.advance(id, BackupState::Running { heartbeats }).await {
                return refusal.into();
            }
        }
    }

    async fn write_group(
        &self,
        store: &Store,
        name: FileName,
        group: GroupId,
        held_by: Option<BackupId>,
    ) -> Result<(GroupFile, SplitState), Error> {
        let mut attempt = 0;
        loop {
            let written = match Export::open(&self.rpc, &self.groups, group, attempt as usize).await {
                Ok(mut export) => {
                    let writer = RowWriter::new(store, &self.keys, name, export.head().clone(), attempt);
                    let written = copy(&mut export, writer, held_by).await;
                    export.close().await;
                    written
                }
                Err(reason) => Err(Error::of_group(group, reason)),
            };
            attempt += 1;
            match written {
                Err(Error::Group { .. }) if attempt < ATTEMPTS => sleep(PAUSE).await,
                outcome => return outcome,
            }
        }
    }

    pub(crate) async fn write_manifest(&self, store: &Store, manifest: &Manifest, ranges: &BackupRanges) -> Result<(), Error> {
        let name = FileName { id: manifest.id, cluster: manifest.cluster, segment: None };
        store.write(name, envelope::seal(&self.keys, name, &ranges.encode_after(manifest))).await?;
        Backup::read(store, self.keys.clone(), name).await.map(drop)
    }

    async fn advance(&self, id: BackupId, state: BackupState) -> Result<(), control::Error> {
        self.control.edit_backups(now() + REPLY_TIMEOUT, |catalog, _| catalog.advance(id.0, state.clone())).await
    }

    /// The root leader then releases the holds. If this fails, it notices the missing heartbeats.
    async fn abandon(&self, manifest: &Manifest, why: &Error) {
        let failing = self.control.edit_backups(now() + REPLY_TIMEOUT, |catalog, _| {
            catalog.entries.entry(manifest.id.0).and_modify(|entry| entry.fail(&why.to_string()));
            Ok(())
        });
        let _ = failing.await;
    }

    /// The root leader releases the holds of what the catalog has retired.
    async fn prune(&self, store: &Store, newest: &Manifest, keep: u32, is_scheduled: bool) -> Result<Vec<BackupId>, Error> {
        let (cluster, known) = (newest.cluster, BackupCatalog::of(&*self.control.directory_now(now() + REPLY_TIMEOUT).await?).entries);
        let mut stored = store.numbers(cluster).await?;
        for (number, has_manifest) in stored.clone() {
            if has_manifest && !known.contains_key(&number) && !self.is_of_same_bootstrap(store, BackupId(number), newest).await {
                stored.remove(&number);
            }
        }
        let (_, trust) = self.fetch_confirmed_holds().await?;
        let retired =
            self.control.edit_backups(now() + REPLY_TIMEOUT, |catalog, _| Ok(catalog.retire(&stored, keep, is_scheduled))).await?;
        runtime::probe::waypoint("backup-retired").await;
        store.delete(trust.token(), cluster, &retired).await?;
        Ok(retired.into_iter().map(BackupId).collect())
    }

    /// Two bootstraps may have one cluster id, as after a start without the drives. False also if the manifest of `id` cannot be read.
    async fn is_of_same_bootstrap(&self, store: &Store, id: BackupId, own: &Manifest) -> bool {
        let other = Backup::read(store, self.keys.clone(), FileName { id, cluster: own.cluster, segment: None }).await;
        other.is_ok_and(|other| other.manifest().map.head.mark == own.map.head.mark)
    }
}

/// Returns the file, and what its rows own. They must have the hold of `held_by`.
async fn copy(export: &mut Export, mut writer: RowWriter<'_>, held_by: Option<BackupId>) -> Result<(GroupFile, SplitState), Error> {
    let group = export.head().members.group;
    let (mut is_held, mut state) = (held_by.is_none(), SplitState::default());
    while let Some(page) = export.next().await.map_err(|reason| Error::of_group(group, reason))? {
        is_held = is_held || (page.table == 0 && hold::among(&page.rows).zip(held_by).is_some_and(|(holds, id)| holds.contains_key(&id.0)));
        if group != ROOT
            && page.table == 0
            && let Some(found) = SplitState::among(&page.rows).map_err(|error| Error::of_group(group, error))?
        {
            ranges::check_serving(&found).map_err(|reason| Error::of_group(group, reason))?;
            state = found;
        }
        writer.append(&page).await?;
    }
    if is_held { Ok((writer.finish().await?, state)) } else { Err(Error::of_group(group, "its rows lack the backup's hold")) }
}
