//! Copies the keys of one bucket in *batches*: rows of keys in order, which are first all copied, and then all compared.
//!
//! Always holds:
//! - A version that the store has is not copied again, so a batch can be repeated after a kill.
//! - A key's versions are copied from the newest on, and none is if the current one fails.

use super::finding::{Severity, VolumeDigest, VolumeFinding};
use super::key::{BELOW_LOST_VERSION, VolumeKey, digest_of};
use super::source::take;
use crate::import::compare::compare_from;
use crate::import::copy::copy_from;
use crate::import::destination::ImportDestination;
use crate::import::merge::LocalListing;
use crate::import::obstacle::{Attempt, ImportObstacle};
use crate::import::pass::{BucketPass, PassLog};
use crate::import::plan::{Counterpart, DestinationVersion, KeyPlan};
use crate::import::version_reader::VersionReader;
use crate::import::{AcceptedGaps, ImportOptions};
use control::BucketView;
use futures::stream::{self, LocalBoxStream, StreamExt, TryStreamExt};
use metadata::BucketRef;
use minio_volume::{Content, Finding, Key, Volume};
use remote::replica::codes;
use runtime::sync::Semaphore;
use runtime::task::spawn;
use runtime::time::wall_ms;
use std::num::NonZeroU16;
use std::sync::Arc;

const BATCH_VERSIONS: usize = 4096;
const BATCH_BYTES: u64 = 256 << 20;
/// While the last large object of one batch is under way, the others keep the drives busy. The pass bounds the bytes in flight.
const BATCHES_AT_ONCE: usize = 3;
/// Copies, and compares all bytes.
pub(super) const VERIFYING: ImportOptions = ImportOptions {
    dry_run: false,
    verify: true,
    delete: false,
    max_delete: None,
    finish: false,
    force: false,
    same_source: false,
    ignore_etags: false,
    parallel: NonZeroU16::new(64).expect("it is not zero"),
};

pub(super) struct BucketCopy {
    pub pass: BucketPass<()>,
    metadata: metadata::Client,
    /// `None` if the store lacks it.
    bucket: Option<BucketRef>,
}

#[derive(Default)]
pub(super) struct FinishedBatch {
    pub last_key: Option<String>,
    /// One for each key. They show whether the drives gave what they gave the survey.
    pub digests: Vec<VolumeDigest>,
    /// With those that have failed.
    pub versions: u64,
    pub bytes: u64,
    /// The imported versions of its keys that the store had when they were compared.
    pub stored: u64,
    /// Those that the survey could not foresee, by key.
    pub losses: Vec<VolumeFinding>,
}

impl BucketCopy {
    /// `view` is the bucket here, and `log` has its name. With `options.dry_run`, it only compares.
    pub(super) fn new(
        destination: &ImportDestination<'_>,
        view: Option<&BucketView>,
        options: ImportOptions,
        log: Arc<PassLog>,
    ) -> Arc<Self> {
        let pass = BucketPass {
            options,
            source: (),
            destination: destination.client.bucket(&log.report().bucket),
            encryption_keys: destination.encryption_keys.clone(),
            log,
            // No gap can be accepted by its kind here.
            compares: false,
            accepted: AcceptedGaps::new(Vec::new(), |_| {}),
            transfers: Semaphore::new(options.parallel.get().into()),
        };
        let bucket = view.map(|view| BucketRef { id: view.bucket.id, partitions: view.bucket.partitions.clone() });
        Arc::new(BucketCopy { pass, metadata: destination.metadata.clone(), bucket })
    }

    pub(super) fn listing(&self) -> LocalListing {
        LocalListing::new(self.metadata.clone(), self.bucket.clone())
    }

    /// Those of the keys after `after`, in order. An error means that the store has failed.
    pub(super) fn batches(self: Arc<Self>, volume: &Volume, after: Option<String>) -> LocalBoxStream<'static, Attempt<FinishedBatch>> {
        let walk = volume.keys(self.pass.destination.name(), after.as_deref());
        let read = stream::unfold((walk, after), |(walk, after)| async move {
            let mut versions = 0;
            let mut bytes = 0u64;
            let (walk, found) = take(walk, move |found: &Result<Key, Finding>| {
                versions += found.as_ref().map_or(1, |key| key.versions.len().max(1));
                for version in found.iter().flat_map(|key| &key.versions) {
                    if let Content::Object(object) = &version.content {
                        bytes = bytes.saturating_add(object.bytes);
                    }
                }
                versions >= BATCH_VERSIONS || bytes >= BATCH_BYTES
            })
            .await;
            if found.is_empty() {
                return None;
            }
            // The survey has named what is no key. A key that only now cannot be read is missing from the digests.
            let keys = Vec::from_iter(found.into_iter().flatten());
            let last = keys.last().map(|key| key.name.clone()).or_else(|| after.clone());
            Some(((keys, after), (walk, last)))
        });
        read.map(move |(keys, after)| self.clone().batch(keys, after)).buffered(BATCHES_AT_ONCE).boxed_local()
    }

    /// `after` is the key before `found`.
    async fn batch(self: Arc<Self>, found: Vec<Key>, after: Option<String>) -> Attempt<FinishedBatch> {
        let mut batch = FinishedBatch { last_key: found.last().map(|key| key.name.clone()), ..FinishedBatch::default() };
        let mut keys = Vec::new();
        for key in found {
            batch.digests.extend(digest_of(&key));
            let mut key = VolumeKey::new(self.pass.destination.name(), &key);
            // The survey has named these.
            key.findings.clear();
            batch.versions += key.versions.len() as u64;
            batch.bytes = key.versions.iter().fold(batch.bytes, |sum, (entry, _)| sum.saturating_add(entry.size));
            keys.push(key);
        }
        let options = self.pass.options;
        if !options.dry_run {
            (keys, _) = self.visit(keys, after.clone(), false).await?;
        }
        if options.verify || options.finish {
            (keys, batch.stored) = self.visit(keys, after, true).await?;
        }
        batch.losses.extend(keys.into_iter().flat_map(|key| key.findings));
        Ok(batch)
    }

    /// Copies or compares `keys`, many at once, and returns them in order. Also returns how many imported versions of them it has listed.
    async fn visit(self: &Arc<Self>, keys: Vec<VolumeKey>, after: Option<String>, compares: bool) -> Attempt<(Vec<VolumeKey>, u64)> {
        let mut listing = self.listing().within("", after);
        let mut listed = Vec::new();
        for key in keys {
            let local = listing.versions_of(&key.name).await?;
            listed.push((key, local));
        }
        let stored = listed.iter().flat_map(|(_, local)| local).filter(|version| version.is_imported()).count() as u64;
        let tasks = stream::iter(listed).map(|(key, local)| spawn(self.clone().visit_key(key, local, compares)));
        let mut keys: Vec<VolumeKey> = tasks.buffer_unordered(self.pass.options.parallel.get().into()).try_collect().await?;
        keys.sort_by(|one, other| one.name.cmp(&other.name));
        Ok((keys, stored))
    }

    async fn visit_key(self: Arc<Self>, mut key: VolumeKey, local: Vec<DestinationVersion>, compares: bool) -> Attempt<VolumeKey> {
        if !compares {
            Box::pin(self.copy(&mut key, &local)).await?;
            return Ok(key);
        }
        let is_stale = plan_of(&key, &local).is_stale;
        let current = key.versions.first().map(|(entry, _)| entry.clone()).filter(|entry| entry.is_latest);
        Box::pin(self.compare(&mut key, &local)).await?;
        if let Some(entry) = current.filter(|_| is_stale && key.findings.is_empty()) {
            key.note(Severity::Loss, &entry, "another imported version of its key is current here");
        }
        Ok(key)
    }

    /// Turns each version that fails into a finding of `key`.
    async fn copy(&self, key: &mut VolumeKey, local: &[DestinationVersion]) -> Attempt<()> {
        let counterparts = plan_of(key, local).versions;
        let mut lacks_current = false;
        for ((entry, file), (_, counterpart)) in std::mem::take(&mut key.versions).into_iter().zip(counterparts.into_iter().rev()) {
            let result = match counterpart {
                Counterpart::Present(_) => {
                    self.pass.log.state().report.present += 1;
                    Ok(())
                }
                Counterpart::Superseded => Err(ImportObstacle::failed("it would replace or hide what a client has written here")),
                Counterpart::Missing(_) if lacks_current => Err(ImportObstacle::failed(BELOW_LOST_VERSION)),
                Counterpart::Missing(id) => {
                    let result = copy_from(&self.pass, VersionReader::Volume(&file), &entry, id).await;
                    lacks_current = entry.is_latest && result.is_err();
                    result
                }
            };
            match result {
                Ok(()) => key.versions.push((entry, file)),
                Err(obstacle) if obstacle.ends_pass() => return Err(obstacle),
                Err(ImportObstacle::Here(error)) if error.code() == Some(codes::AHEAD) => {
                    key.note(Severity::Stop, &entry, "it is dated over a day ahead of the store's clock. Check that clock");
                }
                Err(obstacle) => key.note(Severity::Loss, &entry, obstacle),
            }
        }
        Ok(())
    }

    /// Gives `key` a finding for each version that is missing or differs among `local`, its versions here.
    pub(super) async fn compare(&self, key: &mut VolumeKey, local: &[DestinationVersion]) -> Attempt<()> {
        let counterparts = plan_of(key, local).versions;
        for ((entry, file), (_, counterpart)) in std::mem::take(&mut key.versions).into_iter().zip(counterparts.into_iter().rev()) {
            let result = match counterpart {
                Counterpart::Present(held) => compare_from(&self.pass, VersionReader::Volume(&file), &entry, &held).await,
                Counterpart::Superseded => Err(ImportObstacle::failed("a client has replaced or deleted it here")),
                Counterpart::Missing(_) => Err(ImportObstacle::failed("it is missing here")),
            };
            match result {
                Ok(()) => {}
                Err(obstacle) if obstacle.ends_pass() => return Err(obstacle),
                Err(obstacle) => key.note(Severity::Loss, &entry, obstacle),
            }
        }
        Ok(())
    }
}

/// Its versions are those of `key`, in reverse.
fn plan_of(key: &VolumeKey, local: &[DestinationVersion]) -> KeyPlan {
    KeyPlan::new(key.name.clone(), key.versions.iter().map(|(entry, _)| entry.clone()).collect(), local, wall_ms())
}
