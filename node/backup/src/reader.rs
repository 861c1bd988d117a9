//! Reads a backup. It needs the store secret, and no cluster.
//!
//! Always holds: every row that is returned is authentic, and a group's rows end without an error only if none is missing. A damaged backup
//! is never passed over in favour of an older one.

use super::name::{BackupId, FileName};
use super::{BackupRanges, Error, GroupFile, Manifest, Store, envelope};
use bytes::Bytes;
use consensus::export::ExportPage;
use crc_fast::{CrcAlgorithm, Digest};
use keys::secret_keys::SecretKeys;
use protocol::{ClusterId, GroupId};
use runtime::rpc::Secret;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A backup with an authentic manifest; cheap to clone.
#[derive(Clone)]
pub struct Backup {
    pub(crate) store: Store,
    pub(crate) keys: SecretKeys,
    pub(crate) manifest: Arc<Manifest>,
    pub(crate) ranges: Arc<BackupRanges>,
    /// The groups of a metadata copy whose own files cannot be read, each with the copy that stands in, if one can.
    pub(crate) damaged: Arc<BTreeMap<GroupId, Option<Backup>>>,
}

/// The rows of one group, in order. It holds one segment in memory.
pub struct RowReader {
    backup: Backup,
    file: GroupFile,
    next_segment: u32,
    rest: Bytes,
    rows: u64,
    hash: Digest,
}

impl Backup {
    /// Opens the backup `id`, or else the newest of the cluster that has this secret. [`Error::Refused`] if there is none, or if several
    /// clusters have the secret.
    #[runtime::boxed]
    pub async fn open(store: &Store, id: Option<BackupId>, store_secret: &[u8]) -> Result<Backup, Error> {
        let (label, mut newest) = (store.label(), BTreeMap::<ClusterId, BackupId>::new());
        for (found, cluster) in store.backups().await? {
            newest.extend(id.is_none_or(|id| id == found).then_some((cluster, found)));
        }
        let which = id.map(|id| format!(" with the id {id}")).unwrap_or_default();
        let mut outcome = Err(Error::Refused(format!("{label} has no complete backup{which}")));
        for (cluster, id) in newest {
            let keys = SecretKeys::new(&Secret(store_secret.into()), cluster);
            match (Backup::read(store, keys, FileName { id, cluster, segment: None }).await, outcome.is_ok()) {
                (Ok(_), true) => return Err(Error::Refused(format!("{label} has backups of several clusters: choose one with --id"))),
                (Err(Error::WrongSecret { .. }), true) => {}
                (read @ (Ok(_) | Err(Error::WrongSecret { .. })), false) => outcome = read,
                (Err(error), _) => return Err(error),
            }
        }
        outcome
    }

    pub(crate) async fn read(store: &Store, keys: SecretKeys, name: FileName) -> Result<Backup, Error> {
        let plain = envelope::open(&keys, name, &store.read(name).await?)?;
        let decoded = BackupRanges::decode_after(&plain).ok().filter(|(manifest, _)| manifest.level <= control::level::LEVEL);
        let (manifest, ranges) =
            decoded.ok_or_else(|| Error::Refused(format!("a newer release took backup {}: use that release", name.id)))?;
        Ok(Backup { store: store.clone(), keys, manifest: Arc::new(manifest), ranges: Arc::new(ranges), damaged: Arc::default() })
    }

    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Which keys its files hold.
    pub fn ranges(&self) -> &BackupRanges {
        &self.ranges
    }

    /// What derives keys from the store secret of the backup's cluster.
    pub fn keys(&self) -> &SecretKeys {
        &self.keys
    }

    /// [`Error::Refused`] if the backup has no such group.
    pub fn rows(&self, group: GroupId) -> Result<RowReader, Error> {
        if let Some(Some(other)) = self.damaged.get(&group) {
            return other.rows(group);
        }
        let file = self.file(group).cloned();
        let file = file.ok_or_else(|| Error::Refused(format!("backup {} has no group {group}", self.manifest.id)))?;
        Ok(RowReader {
            backup: self.clone(),
            file,
            next_segment: 0,
            rest: Bytes::new(),
            rows: 0,
            hash: Digest::new(CrcAlgorithm::Crc64Nvme),
        })
    }

    /// Reads and checks all rows of all groups, and that some file has each key. It says nothing about the shards.
    #[runtime::boxed]
    pub async fn verify(&self) -> Result<(), Error> {
        if !self.ranges.leave_no_gap(&self.manifest) {
            let file = FileName { id: self.manifest.id, cluster: self.manifest.cluster, segment: None }.to_string();
            return Err(Error::Damaged { file, fault: "lacks a partition" });
        }
        for file in &self.manifest.groups {
            self.verify_group(file.group).await?;
        }
        Ok(())
    }

    pub(crate) async fn verify_group(&self, group: GroupId) -> Result<(), Error> {
        let mut rows = self.rows(group)?;
        while rows.next().await?.is_some() {}
        Ok(())
    }

    pub(crate) fn file(&self, group: GroupId) -> Option<&GroupFile> {
        self.manifest.groups.iter().find(|file| file.group == group)
    }
}

impl RowReader {
    /// The next page, of at most 1 MiB and one row. `None` once count and hash of all rows match the manifest.
    #[runtime::boxed]
    pub async fn next(&mut self) -> Result<Option<ExportPage>, Error> {
        let manifest = FileName { id: self.backup.manifest.id, cluster: self.backup.manifest.cluster, segment: None };
        while self.rest.is_empty() && self.next_segment < self.file.segments {
            let name = FileName { segment: Some((self.file.group, self.file.attempt, self.next_segment)), ..manifest };
            self.rest = envelope::open(&self.backup.keys, name, &self.backup.store.read(name).await?)?;
            self.hash.update(&self.rest);
            self.next_segment += 1;
        }
        match ExportPage::split_from(&mut self.rest) {
            Some(page) => {
                self.rows += page.rows.len() as u64;
                Ok(Some(page))
            }
            None if self.rest.is_empty() && (self.rows, self.hash.finalize()) == (self.file.rows, self.file.rows_hash) => Ok(None),
            None => Err(Error::Damaged { file: manifest.to_string(), fault: "does not match the rows of its segments" }),
        }
    }
}
