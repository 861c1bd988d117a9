//! Where backups lie: a folder, or a bucket of another S3 store.
//!
//! Always holds: a file that was written is durable, and a manifest appears as a whole or not at all. Reads bypass the page cache.

use super::Error;
use super::name::{BackupId, FileName};
use bytes::Bytes;
use http::HeaderMap;
use protocol::{ClusterId, ROOT};
use runtime::disk::{self, Disk, Open};
use runtime::time::{Backoff, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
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
    Bucket(remote::Bucket, String),
    ReadOnly(Arc<[String]>, Arc<ReadFile>),
}

type ReadFile = dyn Fn(&str) -> std::io::Result<Vec<u8>> + Send + Sync;
type Failure = Box<dyn std::error::Error + Send + Sync>;

impl Store {
    pub fn folder(disk: Arc<dyn Disk>) -> Store {
        Store { label: disk.label().to_owned(), medium: Medium::Folder(disk) }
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

    /// The number of each backup of `cluster` that has a file here, and whether it has a manifest.
    pub(super) async fn numbers(&self, cluster: ClusterId) -> Result<BTreeMap<u64, bool>, Error> {
        let mut numbers = BTreeMap::new();
        for name in self.list().await?.into_iter().filter(|name| name.cluster == cluster) {
            *numbers.entry(name.id.0).or_default() |= name.segment.is_none();
        }
        Ok(numbers)
    }

    /// Deletes these backups, each manifest before its segments.
    pub(super) async fn delete(&self, cluster: ClusterId, numbers: &BTreeSet<u64>) -> Result<(), Error> {
        for name in self.list().await? {
            if name.cluster == cluster && numbers.contains(&name.id.0) {
                self.medium.remove(name.to_string()).await.map_err(|error| self.failed("delete", name, &error))?;
            }
        }
        Ok(())
    }

    /// Fails unless a file can be written, read, listed and deleted.
    #[doc(hidden)]
    pub async fn check(&self, cluster: ClusterId) -> Result<(), Error> {
        let name = FileName { id: BackupId(0), cluster, segment: Some((ROOT, 0, 0)) };
        self.write(name, Bytes::from_static(b"a test of this destination")).await?;
        self.read(name).await?;
        self.delete(cluster, &[name.id.0].into()).await
    }

    pub(super) async fn write(&self, name: FileName, content: Bytes) -> Result<(), Error> {
        self.medium.write(name, content).await.map_err(|error| self.failed("write", name, &error))
    }

    pub(super) async fn read(&self, name: FileName) -> Result<Bytes, Error> {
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
    async fn list(&self) -> Result<BTreeSet<FileName>, Failure> {
        match self {
            Medium::Folder(disk) => {
                Ok(on(disk, |disk| disk.list("")).await?.iter().filter_map(|entry| FileName::parse(&entry.name)).collect())
            }
            Medium::ReadOnly(names, _) => Ok(names.iter().filter_map(|name| FileName::parse(name)).collect()),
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
            Medium::Folder(disk) => Ok(on(disk, move |disk| write_file(disk, name, &content)).await?),
            Medium::ReadOnly(..) => Err("it is read-only".into()),
            Medium::Bucket(bucket, prefix) => {
                let key = format!("{prefix}{name}");
                retried(|| bucket.put_object(&key, HeaderMap::new(), remote::Body::bytes(content.clone()))).await.map(drop)
            }
        }
    }

    async fn read(&self, name: String) -> Result<Bytes, Failure> {
        match self {
            Medium::Folder(disk) => Ok(on(disk, move |disk| read_file(disk, &name)).await?),
            Medium::ReadOnly(_, read) => Ok(read(&name)?.into()),
            Medium::Bucket(bucket, prefix) => {
                let key = format!("{prefix}{name}");
                retried(|| async { bucket.get_object(&key, None, HeaderMap::new()).await?.bytes(FILE_BYTES_MAX).await }).await
            }
        }
    }

    async fn remove(&self, name: String) -> Result<(), Failure> {
        match self {
            Medium::Folder(disk) => Ok(on(disk, move |disk| disk.remove(&name).and_then(|()| disk.sync_dir(""))).await?),
            Medium::ReadOnly(..) => Err("it is read-only".into()),
            Medium::Bucket(bucket, prefix) => {
                let key = format!("{prefix}{name}");
                retried(|| bucket.delete_object(&key, None, HeaderMap::new())).await.map(drop)
            }
        }
    }
}

fn write_file(disk: &dyn Disk, name: FileName, content: &[u8]) -> disk::Result<()> {
    // The draft has the name of a segment that no manifest lists, so a leftover is deleted with its backup.
    let draft = FileName { segment: Some((ROOT, u32::MAX, 0)), ..name }.to_string();
    let file = disk.open(&draft, Open::OrNew)?;
    file.set_len(0)?;
    file.write_at(0, content)?;
    file.sync()?;
    disk.rename(&draft, &name.to_string())?;
    disk.sync_dir("")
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
