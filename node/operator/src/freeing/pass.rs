//! A [`Pass`] walks all keys that are left on MinIO's drives, and decides which of them go.
//!
//! It compares one key at a time, and rests as long as it has worked, so that clients keep most of the drives' time.
//!
//! Always holds: a key joins a batch only if the store has all its versions that can be read, or the operator has accepted exactly what
//! the store lacks of exactly these files. The trust for a batch is fetched after its last comparison.

use super::{Freeing, FreeingProgress, Remover, check_store, fetch_trust};
use crate::import::volume::{LossList, StoredBucket, VolumeFinding};
use crate::operator::Operator;
use minio_volume::KeyFiles;
use runtime::task::compute;
use runtime::time::{Instant, now, since, sleep};
use sha2::{Digest, Sha256};
use std::sync::Arc;
use std::time::Duration;

/// These bound the time between the comparison of a key and its removal. A batch shares its syncs and its trust.
const BATCH_KEYS_MAX: usize = 256;
const BATCH_BYTES_MAX: u64 = 256 << 20;
const BATCH_TIME_MAX: Duration = Duration::from_secs(2);
const REST_MAX: Duration = Duration::from_secs(30);
const STORE_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// One digest accepts so many keys, whose fingerprints take 64 MiB. Any further ones get the next digest.
const ACCEPTED_KEYS_MAX: usize = 1 << 22;

/// Stands for the files of a key, and the versions that the store lacks of them.
pub(super) type Fingerprint = [u8; 16];

/// The keys of which the store lacks a version.
#[derive(Default)]
pub(super) struct KeptKeys {
    pub list: LossList,
    pub fingerprints: Vec<Fingerprint>,
}

pub(super) struct Pass<'a> {
    freeing: &'a Freeing,
    operator: &'a Operator,
    remover: Arc<Remover>,
    /// Sorted.
    accepted: Vec<Fingerprint>,
    progress: &'a mut FreeingProgress,
    kept: KeptKeys,
    batch: Vec<KeyFiles>,
    batch_bytes: u64,
    batch_begun: Instant,
    store_checked: Instant,
}

impl<'a> Pass<'a> {
    /// The drives must be closed, and the store just checked.
    pub(super) fn new(
        freeing: &'a Freeing,
        operator: &'a Operator,
        remover: Arc<Remover>,
        mut accepted: Vec<Fingerprint>,
        progress: &'a mut FreeingProgress,
    ) -> Pass<'a> {
        accepted.sort_unstable();
        progress.begin_pass();
        let kept = KeptKeys::default();
        Pass {
            freeing,
            operator,
            remover,
            accepted,
            progress,
            kept,
            batch: Vec::new(),
            batch_bytes: 0,
            batch_begun: now(),
            store_checked: now(),
        }
    }

    pub(super) async fn run(mut self) -> Result<KeptKeys, String> {
        // No walk finds a key that has lost its last `xl.meta`, but its empty folders may be left.
        for (bucket, key) in self.remover.begun_keys() {
            let files = self.blocking(move |remover| remover.volume().key_files(&bucket, &key)).await;
            self.batch.extend(files.ok().filter(|files| files.drives.is_empty()));
        }
        self.remove_batch().await?;
        let mut buckets = self.remover.volume().buckets();
        while let (Some(bucket), rest) = next(buckets).await {
            buckets = rest;
            match bucket {
                Ok(bucket) => self.free_bucket(bucket).await?,
                Err(finding) => self.leave(finding.to_string()),
            }
        }
        self.blocking(Remover::write_note).await.map_err(|finding| finding.to_string())?;
        Ok(self.kept)
    }

    async fn free_bucket(&mut self, bucket: String) -> Result<(), String> {
        let staying_before = self.progress.kept_keys + self.progress.untouched;
        let stored = StoredBucket::open(self.operator, self.freeing.node, &bucket).await.map_err(|error| error.to_string())?;
        let outcome = self.free_keys(&stored, &bucket).await;
        // Also after a failure, because this removes an access key.
        let closed = stored.close().await.map_err(|error| error.to_string());
        outcome.and(closed)?;
        if self.progress.kept_keys + self.progress.untouched == staying_before {
            let token = fetch_trust(self.operator).await?.token();
            self.blocking(move |remover| remover.remove_empty_bucket(&bucket, token)).await.map_err(|finding| finding.to_string())?;
        }
        Ok(())
    }

    async fn free_keys(&mut self, stored: &StoredBucket<'_>, bucket: &str) -> Result<(), String> {
        let mut keys = self.remover.volume().keys(bucket, None);
        while let (Some(key), rest) = next(keys).await {
            keys = rest;
            let bucket = bucket.to_owned();
            match self.blocking(move |remover| remover.volume().key_files(&bucket, &key?.name)).await {
                Ok(files) => {
                    // Before the comparison, or a large key would keep the earlier ones waiting.
                    let is_full = self.batch.len() >= BATCH_KEYS_MAX || self.batch_bytes + files.bytes() > BATCH_BYTES_MAX;
                    if is_full || since(self.batch_begun) >= BATCH_TIME_MAX {
                        self.remove_batch().await?;
                    }
                    self.judge(stored, files).await?;
                }
                Err(finding) => self.leave(finding.to_string()),
            }
        }
        self.remove_batch().await
    }

    async fn judge(&mut self, stored: &StoredBucket<'_>, files: KeyFiles) -> Result<(), String> {
        let read_errors = self.remover.volume().read_error_count();
        // The walk has read the key before `files`. Only what is read after them is certain to be their content, if they stay the same.
        let own = files.clone();
        let key = match self.blocking(move |remover| remover.read_versions(&own)).await {
            Ok(key) => key,
            Err(finding) => {
                self.leave(finding.to_string());
                return Ok(());
            }
        };
        let lacking = if key.versions.is_empty() { Vec::new() } else { stored.lacks(&key).await.map_err(|error| error.to_string())? };
        let fingerprint = fingerprint_of(&files, &lacking);
        if lacking.is_empty() || self.accepted.binary_search(&fingerprint).is_ok() {
            for finding in &lacking {
                tracing::warn!("because of --minio-accept, this is deleted from MinIO's files for good: {finding}");
            }
            self.batch_bytes += files.bytes();
            self.batch.push(files);
        } else if self.remover.volume().read_error_count() != read_errors {
            // The store may well have it, so the operator is not asked to give it up.
            self.leave(format!("{:?}: a drive has failed while it was compared", files.folder));
        } else {
            self.keep(&files, &lacking, fingerprint);
        }
        Ok(())
    }

    fn keep(&mut self, files: &KeyFiles, lacking: &[VolumeFinding], fingerprint: Fingerprint) {
        self.progress.kept_keys += 1;
        self.progress.kept_bytes += files.bytes();
        lacking.iter().for_each(|finding| self.progress.name(finding.to_string()));
        if self.kept.fingerprints.len() < ACCEPTED_KEYS_MAX {
            self.kept.list.add(&hex::encode(fingerprint));
            self.kept.fingerprints.push(fingerprint);
        }
    }

    fn leave(&mut self, why: String) {
        self.progress.untouched += 1;
        self.progress.name(why);
    }

    /// Also reports and rests.
    async fn remove_batch(&mut self) -> Result<(), String> {
        let batch = std::mem::take(&mut self.batch);
        if !batch.is_empty() {
            if since(self.store_checked) >= STORE_CHECK_INTERVAL {
                check_store(self.operator).await?;
                self.store_checked = now();
            }
            let token = fetch_trust(self.operator).await?.token();
            let removing = self.blocking(move |remover| remover.remove(&batch, token).map(|are_gone| (batch, are_gone)));
            let (batch, are_gone) = removing.await.map_err(|finding| finding.to_string())?;
            for (files, is_gone) in batch.iter().zip(are_gone) {
                if is_gone {
                    self.progress.freed_keys += u64::from(!files.drives.is_empty());
                    self.progress.freed_bytes += files.bytes();
                } else {
                    self.leave(format!("{:?}: it has changed since it was compared, or a drive has failed", files.folder));
                }
            }
        }
        (self.freeing.observer)(self.progress);
        sleep(since(self.batch_begun).min(REST_MAX)).await;
        self.batch_bytes = 0;
        self.batch_begun = now();
        Ok(())
    }

    async fn blocking<T: Send + 'static>(&self, work: impl FnOnce(&Remover) -> T + Send + 'static) -> T {
        let remover = self.remover.clone();
        compute(move || work(&remover)).await
    }
}

/// One step of a walk that blocks.
async fn next<W: Iterator<Item: Send + 'static> + Send + 'static>(mut walk: W) -> (Option<W::Item>, W) {
    compute(move || (walk.next(), walk)).await
}

/// It leaves out the reasons, which may change with each write of a client.
fn fingerprint_of(files: &KeyFiles, lacking: &[VolumeFinding]) -> Fingerprint {
    let mut digests = Vec::from_iter(files.drives.iter().map(|own| hex::encode(own.digest)));
    // The operator may name the folders in another order next time.
    digests.sort();
    let versions = Vec::from_iter(lacking.iter().map(|finding| &finding.version));
    let text = serde_json::to_vec(&(&files.bucket, &files.key, digests, versions)).expect("texts are JSON");
    Sha256::digest(text)[..16].try_into().expect("the lengths are equal")
}
