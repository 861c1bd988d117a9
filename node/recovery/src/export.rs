//! `keepstone export`: reads the objects on the drives of stopped nodes, without a quorum or a cluster.
//!
//! It finds the newest rows of each partition, walks their versions, and decodes each blob from whichever slot files hold it.
//!
//! Always holds:
//! - The drives are only read.
//! - A version counts as exported only if every blob has the checksum in its record, and all decrypt to the record's length.
//! - A report is complete only if the drives prove that no write is missing which was acknowledged before they last ran.
//! - Only open slots take more memory in a larger store, as they do in a node. All else that grows goes to the scratch drive.

mod bodies;
mod destination;
mod drives;
mod rows;
mod shards;
mod sources;
mod walk;

pub use destination::{Destination, ExportedVersion, MemoryDestination};

use bodies::BodyQueue;
use control::TransitEngine;
use drives::StoppedDrives;
use keys::object_keys::StoreKey;
use keys::secret_keys::SecretKeys;
use node_backup::Backup;
use protocol::{GroupId, NodeId, ReplicaId};
use rows::OpenRows;
use runtime::disk::Disk;
use runtime::rpc::Secret;
use serde::Serialize;
use shards::Shards;
use sources::Sources;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use walk::Walk;

/// Most remarks in a report.
const REMARKS_MAX: usize = 1000;

/// What to export.
pub struct ExportRequest {
    /// Of one cluster. Empty ones are passed over.
    pub drives: Vec<Arc<dyn Disk>>,
    /// For temporary files, which the caller removes. It needs room for one partition if that is read from a copy or a backup.
    pub scratch: Arc<dyn Disk>,
    /// Without it, the objects that it encrypts are skipped and no metadata copy is read.
    pub store_secret: Option<Secret>,
    /// Without it, objects whose master key is in a Transit engine are skipped.
    pub transit_engine: Option<TransitEngine>,
    /// Also older versions and delete markers.
    pub all_versions: bool,
    /// Only the objects in this metadata replica, even if it has diverged.
    pub replica: Option<(GroupId, ReplicaId)>,
    /// Only the objects in the metadata copy: one that is marked as ahead of the store, or else the newest. It needs the store secret.
    pub only_copy: bool,
    /// Used where it is newer than the metadata on the drives.
    pub backup: Option<Backup>,
    /// Only the objects in `backup`, whatever the metadata on the drives says.
    pub only_backup: bool,
    /// Only the buckets of these names, unless there are none.
    pub buckets: BTreeSet<String>,
    /// Only the keys that begin with one of these, unless there are none.
    pub prefixes: Vec<String>,
    /// A stopped node and its state folder, which is only read. It shows whether the drives of a mirror are current.
    pub state: Option<(NodeId, Arc<dyn Disk>)>,
}

/// What an export has done.
#[derive(Clone, Default, Debug, Serialize)]
pub struct ExportReport {
    /// Versions that this run has written, without delete markers.
    pub files: u64,
    /// Bytes that it has given to the destination.
    pub bytes: u64,
    /// Versions that the destination had already.
    pub kept: u64,
    /// Versions that could not be read.
    pub skipped: u64,
    /// Older versions that were not asked for.
    pub older_versions: u64,
    /// Unfinished multipart uploads. They are never exported.
    pub uploads: u64,
    /// The time of the newest version or delete marker, in milliseconds since 1970. It gives away drives that are all old snapshots.
    pub newest_ms: Option<u64>,
    /// The buckets that the root group lists, of those that were asked for.
    pub buckets: Vec<String>,
    /// Why objects may be missing or out of date.
    pub doubts: BTreeSet<String>,
    /// The group and replica, if only the objects of that one were asked for.
    pub only_replica: Option<(GroupId, ReplicaId)>,
    /// The id of the backup, if only the objects in that one were asked for.
    pub only_backup: Option<String>,
    /// The buckets that were asked for; empty for all.
    pub only_buckets: BTreeSet<String>,
    /// The prefixes that were asked for; empty for all keys.
    pub only_prefixes: Vec<String>,
    /// The names of the encryption keys that a Transit engine wraps for some of the versions.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub keys_in_transit: BTreeSet<String>,
    /// The first 1000 things that could not be read. Others may have stood in for them.
    pub remarks: Vec<String>,
}

/// How far an export has come. A clone shows the same to another task.
#[derive(Clone, Default)]
pub struct ExportProgress(Arc<Mutex<(String, ExportReport)>>);

impl ExportRequest {
    /// The current versions, without a secret.
    pub fn new(drives: Vec<Arc<dyn Disk>>, scratch: Arc<dyn Disk>) -> ExportRequest {
        ExportRequest {
            drives,
            scratch,
            store_secret: None,
            transit_engine: None,
            all_versions: false,
            replica: None,
            only_copy: false,
            backup: None,
            only_backup: false,
            buckets: BTreeSet::new(),
            prefixes: Vec::new(),
            state: None,
        }
    }

    fn takes_bucket(&self, name: &str) -> bool {
        self.buckets.is_empty() || self.buckets.contains(name)
    }
}

impl ExportReport {
    /// Whether the destination has every acknowledged version that was asked for.
    pub fn is_complete(&self) -> bool {
        self.skipped == 0 && self.doubts.is_empty()
    }
}

impl ExportProgress {
    /// The present step in words, and the report so far.
    pub fn now(&self) -> (String, ExportReport) {
        self.state().clone()
    }

    /// Names the present step.
    pub fn begin(&self, step: String) {
        self.state().0 = step;
    }

    fn count(&self, change: impl FnOnce(&mut ExportReport)) {
        change(&mut self.state().1);
    }

    fn doubt(&self, text: String) {
        self.state().1.doubts.insert(text);
    }

    fn remark(&self, text: String) {
        self.count(|report| report.remarks.extend((report.remarks.len() < REMARKS_MAX).then_some(text)));
    }

    fn state(&self) -> MutexGuard<'_, (String, ExportReport)> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

/// Gives `destination` all that the drives hold. Fails if they are not of one cluster, or if the destination fails. Damage is no error: it
/// shows in the report.
#[runtime::boxed]
pub async fn export(request: ExportRequest, destination: &mut dyn Destination, progress: &ExportProgress) -> Result<ExportReport, String> {
    let drives = StoppedDrives::read(&request.drives, &request.scratch, progress).await?;
    let key = request.store_secret.as_ref().map(|secret| StoreKey::new(&SecretKeys::new(secret, drives.cluster)));
    let shards = Arc::new(Shards::new(&drives, request.scratch.clone(), progress.clone()));
    let mut sources = Sources::find(drives, &request, progress.clone()).await?;
    let names = sources.read_root().await;
    let newest: BTreeMap<_, _> = names.iter().map(|(id, name)| (name.clone(), *id)).collect();
    progress.count(|report| {
        report.buckets = newest.keys().filter(|name| request.takes_bucket(name)).cloned().collect();
        report.only_replica = request.replica;
        report.only_backup = request.backup.as_ref().filter(|_| request.only_backup).map(|backup| backup.manifest().id.to_string());
        report.only_buckets.clone_from(&request.buckets);
        report.only_prefixes.clone_from(&request.prefixes);
    });
    let unmet = request.buckets.iter().filter(|name| !newest.contains_key(*name)).cloned().collect();
    let partitions = sources.partitions();
    let bodies = BodyQueue::new(shards, key, request.transit_engine.clone(), destination, progress.clone());
    let mut walk = Walk { request: &request, sources, bodies, names, newest, unmet, progress };
    for (index, group) in partitions.iter().enumerate() {
        walk.partition(*group, &format!("partition {} of {}", index + 1, partitions.len())).await?;
    }
    walk.bodies.finish().await?;
    for name in &walk.unmet {
        progress.doubt(format!(
            "this metadata has no bucket {name:?}. If it was deleted, name an earlier backup with --backup, --id and --only-backup"
        ));
    }
    Ok(progress.now().1)
}
