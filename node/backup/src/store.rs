//! Where backups lie: a folder, a bucket of another S3 store, or a drive of the cluster.
//!
//! Always holds: a file that was written is durable, and a manifest appears as a whole or not at all. Reads bypass the page cache.

use super::Error;
use super::copy_folder::{self, COPY_FOLDER};
use super::copy_messages;
use super::name::{BackupId, FileName};
use bytes::Bytes;
use http::HeaderMap;
use protocol::{ClusterId, DeletionToken, DriveId, NodeId, ROOT};
use runtime::disk::{self, Disk, Open};
use runtime::rpc::Rpc;
use runtime::time::{Backoff, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// No file of a backup is longer.
pub const FILE_BYTES_MAX: usize = 64 << 20;
/// Most objects that are listed in a bucket.
const OBJECTS_MAX: usize = 2_000_000;
/// Repetitions of a request to a remote, and the pauses before them.
const RETRIES: u32 = 4;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(4));

/// A place for backups, of any number of clusters; cheap to clone.
#[derive(Clone)]
pub struct Store {
    label: String,
    medium: Medium,
}

#[derive(Clone)]
enum Medium {
    Folder(Arc<dyn Disk>),
    /// The [`COPY_FOLDER`] of a drive, and the bytes of the new copy that were written there. `None`: it is read-only.
    Drive(Arc<dyn Disk>, Option<Arc<AtomicU64>>),
    /// That folder, read through the drive's node. It lists only these names.
    Node(Arc<[String]>, Rpc, NodeId, DriveId),
    Bucket(remote::Bucket, String),
    ReadOnly(Arc<[String]>, Arc<ReadFile>),
}

type ReadFile = dyn Fn(&str) -> std::io::Result<Vec<u8>> + Send + Sync;
type Failure = Box<dyn std::error::Error + Send + Sync>;

impl Store {
    pub fn folder(disk: Arc<dyn Disk>) -> Store {
        Store { label: disk.label().to_owned(), medium: Medium::Folder(disk) }
    }

    /// The metadata copies on a drive. No backup can be written there.
    pub fn of_drive(disk: Arc<dyn Disk>) -> Store {
        Store { label: format!("{}/{COPY_FOLDER}", disk.label()), medium: Medium::Drive(disk, None) }
    }

    /// The same with room for one new copy, for as long as the drive does not run low.
    pub(crate) fn for_new_copy(disk: Arc<dyn Disk>) -> Store {
        Store { medium: Medium::Drive(disk.clone(), Some(Arc::default())), ..Store::of_drive(disk) }
    }

    pub(crate) fn on_node(rpc: Rpc, node: NodeId, drive: DriveId, manifests: Vec<String>) -> Store {
        Store { label: format!("drive {drive} of node {node}"), medium: Medium::Node(manifests.into(), rpc, node, drive) }
    }

    /// The objects in the folder `prefix` of a bucket, or at its top if that is empty.
    pub fn remote(bucket: remote::Bucket, prefix: &str) -> Store {
        let prefix = if prefix.is_empty() { String::new() } else { format!("{}/", prefix.trim_end_matches('/')) };
        Store { label: format!("s3://{}/{prefix}", bucket.name()), medium: Medium::Bucket(bucket, prefix) }
    }

    /// The files with these names, on a medium that may take no writes. `read` may block, and stop at [`FILE_BYTES_MAX`].
    pub fn read_only(label: &str, names: Vec<String>, read: impl Fn(&str) -> std::io::Result<Vec<u8>> + Send + Sync + 'static) -> Store {
        Store { label: label.to_owned(), medium: Medium::ReadOnly(names.into(), Arc::new(read)) }
    }

    /// Its name in messages.
    pub fn label(&self) -> &str {
        &self.label
    }

    /// The backups that have a manifest, oldest first. It needs no secret, and checks nothing.
    #[runtime::boxed]
    pub async fn backups(&self) -> Result<Vec<(BackupId, ClusterId)>, Error> {
        Ok(self.list().await?.into_iter().filter(|name| name.segment.is_none()).map(|name| (name.id, name.cluster)).collect())
    }

    /// That of the store secret which the newest backup needs, if there is one that can be read.
    pub async fn fingerprint(&self) -> Option<protocol::encryption::Fingerprint> {
        let (id, cluster) = self.backups().await.ok()?.pop()?;
        super::envelope::fingerprint(&self.read(FileName { id, cluster, segment: None }).await.ok()?)
    }

    /// Whether it is a drive that a search has reached through its node.
    pub(crate) fn is_on_node(&self) -> bool {
        matches!(self.medium, Medium::Node(..))
    }

    /// Whether it is a drive whose metadata copy is marked as ahead of the store.
    pub(crate) async fn is_marked_ahead(&self) -> bool {
        match &self.medium {
            Medium::Drive(disk, ..) => copy_folder::COPY_AHEAD.read(disk).await == runtime::note::Reading::Present(()),
            Medium::Node(names, ..) => names.iter().any(|name| name == copy_messages::LISTED_MARK),
            _ => false,
        }
    }

    /// The number of each backup of `cluster` that has a file here, and whether it has a manifest.
    pub(crate) async fn numbers(&self, cluster: ClusterId) -> Result<BTreeMap<u64, bool>, Error> {
        let mut numbers = BTreeMap::new();
        for name in self.list().await?.into_iter().filter(|name| name.cluster == cluster) {
            *numbers.entry(name.id.0).or_default() |= name.segment.is_none();
        }
        Ok(numbers)
    }

    /// Deletes these backups, each manifest before its segments.
    pub(crate) async fn delete(&self, _token: DeletionToken, cluster: ClusterId, numbers: &BTreeSet<u64>) -> Result<(), Error> {
        self.remove(cluster, numbers).await
    }

    async fn remove(&self, cluster: ClusterId, numbers: &BTreeSet<u64>) -> Result<(), Error> {
        let names = self.list().await?.into_iter().filter(|name| name.cluster == cluster && numbers.contains(&name.id.0));
        for (index, name) in Vec::from_iter(names).into_iter().enumerate() {
            if index == 0 {
                // A killed process may have named a newer backup without a sync, and a power cut must not take both.
                self.medium.sync_names().await.map_err(|error| self.failed("delete", name, &error))?;
            }
            self.medium.remove(name.to_string()).await.map_err(|error| self.failed("delete", name, &error))?;
        }
        Ok(())
    }

    /// Deletes a backup that the caller has just written itself, and so needs no [trust](control::trust).
    pub(crate) async fn discard(&self, cluster: ClusterId, number: u64) -> Result<(), Error> {
        self.remove(cluster, &[number].into()).await
    }

    /// Fails unless a file can be written, read, listed and deleted.
    pub async fn check(&self, cluster: ClusterId) -> Result<(), Error> {
        let name = FileName { id: BackupId(0), cluster, segment: Some((ROOT, 0, 0)) };
        self.write(name, Bytes::from_static(b"a test of this destination")).await?;
        self.read(name).await?;
        self.remove(cluster, &[name.id.0].into()).await
    }

    pub(crate) async fn write(&self, name: FileName, content: Bytes) -> Result<(), Error> {
        self.medium.write(name, content).await.map_err(|error| self.failed("write", name, &error))
    }

    pub(crate) async fn read(&self, name: FileName) -> Result<Bytes, Error> {
        self.medium.read(name.to_string()).await.map_err(|error| self.failed("read", name, &error))
    }

    async fn list(&self) -> Result<BTreeSet<FileName>, Error> {
        self.medium.list().await.map_err(|error| self.failed("list", "the files", &error))
    }

    fn failed(&self, action: &'static str, what: impl std::fmt::Display, error: &Failure) -> Error {
        Error::Store { action, place: format!("{what} in {}", self.label), reason: error.to_string() }
    }
}

impl Medium {
    /// Within its disk, if it has one.
    fn folder(&self) -> &'static str {
        if matches!(self, Medium::Drive(..)) { COPY_FOLDER } else { "" }
    }

    async fn list(&self) -> Result<BTreeSet<FileName>, Failure> {
        let folder = self.folder();
        match self {
            Medium::Folder(disk) | Medium::Drive(disk, ..) => {
                Ok(on(disk, move |disk| disk.list(folder)).await?.iter().filter_map(|entry| FileName::parse(&entry.name)).collect())
            }
            Medium::Node(names, ..) if names.iter().any(|name| name == copy_messages::LISTING_FAILED) => {
                Err("its node cannot read that folder".into())
            }
            Medium::ReadOnly(names, _) | Medium::Node(names, ..) => Ok(names.iter().filter_map(|name| FileName::parse(name)).collect()),
            Medium::Bucket(bucket, prefix) => {
                let (mut listing, mut names) = (bucket.objects(prefix), BTreeSet::new());
                for _ in 0..OBJECTS_MAX {
                    let Some(entry) = listing.next().await? else { return Ok(names) };
                    names.extend(entry.key.strip_prefix(prefix.as_str()).and_then(FileName::parse));
                }
                Err("it has too many objects: give backups a bucket of their own".into())
            }
        }
    }

    async fn write(&self, name: FileName, content: Bytes) -> Result<(), Failure> {
        match self {
            Medium::Folder(disk) => Ok(on(disk, move |disk| write_file(disk, "", name, &content)).await?),
            Medium::Drive(disk, Some(written)) => {
                let (space, bytes) = (on(disk, |disk| disk.space()).await?, content.len() as u64);
                let all = written.fetch_add(bytes, Ordering::Relaxed) + bytes;
                if copy_folder::is_low(space.free.saturating_sub(bytes), space.total, all) {
                    return Err(copy_folder::NO_ROOM.into());
                }
                Ok(on(disk, move |disk| disk.create_folder(COPY_FOLDER).and_then(|()| write_file(disk, COPY_FOLDER, name, &content)))
                    .await?)
            }
            Medium::Drive(_, None) | Medium::ReadOnly(..) | Medium::Node(..) => Err("it is read-only".into()),
            Medium::Bucket(bucket, prefix) => {
                let key = format!("{prefix}{name}");
                retried(|| bucket.put_object(&key, HeaderMap::new(), remote::Body::bytes(content.clone()))).await.map(drop)
            }
        }
    }

    async fn read(&self, name: String) -> Result<Bytes, Failure> {
        let path = within(self.folder(), &name);
        match self {
            Medium::Folder(disk) | Medium::Drive(disk, ..) => Ok(on(disk, move |disk| read_file(disk, &path)).await?),
            Medium::Node(_, rpc, node, drive) => Ok(copy_messages::fetch_file(rpc, *node, *drive, &name, FILE_BYTES_MAX).await?),
            Medium::ReadOnly(_, read) => Ok(read(&name)?.into()),
            Medium::Bucket(bucket, prefix) => {
                let key = format!("{prefix}{name}");
                retried(|| async { bucket.get_object(&key, None, HeaderMap::new()).await?.bytes(FILE_BYTES_MAX).await }).await
            }
        }
    }

    async fn sync_names(&self) -> Result<(), Failure> {
        let folder = self.folder();
        match self {
            Medium::Folder(disk) | Medium::Drive(disk, ..) => Ok(on(disk, move |disk| disk.sync_dir(folder)).await?),
            Medium::ReadOnly(..) | Medium::Node(..) | Medium::Bucket(..) => Ok(()),
        }
    }

    async fn remove(&self, name: String) -> Result<(), Failure> {
        let folder = self.folder();
        match self {
            Medium::Folder(disk) | Medium::Drive(disk, ..) => {
                Ok(on(disk, move |disk| disk.remove(&within(folder, name)).and_then(|()| disk.sync_dir(folder))).await?)
            }
            Medium::ReadOnly(..) | Medium::Node(..) => Err("it is read-only".into()),
            Medium::Bucket(bucket, prefix) => {
                let key = format!("{prefix}{name}");
                retried(|| bucket.delete_object(&key, None, HeaderMap::new())).await.map(drop)
            }
        }
    }
}

fn within(folder: &str, name: impl std::fmt::Display) -> String {
    if folder.is_empty() { name.to_string() } else { format!("{folder}/{name}") }
}

fn write_file(disk: &dyn Disk, folder: &str, name: FileName, content: &[u8]) -> disk::Result<()> {
    // The draft has the name of a segment that no manifest lists, so a leftover is deleted with its backup.
    let draft = within(folder, FileName { segment: Some((ROOT, u32::MAX, 0)), ..name });
    let file = disk.open(&draft, Open::OrNew)?;
    file.set_len(0)?;
    file.write_at(0, content)?;
    file.sync()?;
    disk.rename(&draft, &within(folder, name))?;
    disk.sync_dir(folder)
}

fn read_file(disk: &dyn Disk, name: &str) -> disk::Result<Bytes> {
    let file = disk.open(name, Open::Existing)?;
    let length = file.len()?;
    file.forget_cached(0..length)?;
    file.read_new(0, usize::try_from(length).unwrap_or(usize::MAX).min(FILE_BYTES_MAX))
}

async fn on<T: Send + 'static>(disk: &Arc<dyn Disk>, work: impl FnOnce(&dyn Disk) -> T + Send + 'static) -> T {
    let own = disk.clone();
    disk::run(disk, move || work(&*own)).await
}

async fn retried<T, F: Future<Output = Result<T, remote::Error>>>(request: impl Fn() -> F) -> Result<T, Failure> {
    for retry in 0..RETRIES {
        match request().await {
            Err(error) if error.is_transient() => {}
            outcome => return Ok(outcome?),
        }
        sleep(BACKOFF.nth_pause(retry)).await;
    }
    Ok(request().await?)
}
