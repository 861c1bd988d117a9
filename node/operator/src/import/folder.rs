//! Imports the folder that `keepstone export` has written. It copies and compares as an import from another store does.
//!
//! An export may be old, or hold a single partition. So what it lacks means nothing, and there is no last pass.
//!
//! Always holds:
//! - The folder is only read. No version here is deleted or changed, and only `replace_older` replaces one.
//! - Each version in the index is here afterwards, or was replaced by a later write, or is reported.

mod index;
mod placing;
mod stamp;

use super::attributes;
use super::compare::compare_from;
use super::copy::{copy_from, copy_over};
use super::destination::{ImportDestination, REPLY_TIMEOUT};
use super::export_file::{ExportFile, IndexLine};
use super::merge::LocalListing;
use super::obstacle::{Attempt, ImportObstacle, retry};
use super::pass::{BucketPass, PassLog};
use super::plan::DestinationVersion;
use super::version_reader::VersionReader;
use super::{AcceptedGaps, ImportOptions, Observer, PUBLIC_HERE, bucket_settings, origin, run_pass, stopped};
use crate::operator::{Error, Operator};
use futures::{TryStreamExt, stream};
use index::{ExportIndex, IndexListing, IndexedBucket};
use metadata::BucketRef;
use node_local::plural::count;
use placing::{VersionPlace, keeps_id, places};
use protocol::{NodeId, Version, VersionId, Versioning};
use remote::Entry;
use runtime::private_folder::FolderReader;
use runtime::sync::Semaphore;
use runtime::time::{now, wall_ms};
use stamp::{STAMP_HEADER, STAMP_NAME, WriteStamp};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

/// Which export to import, and where to.
pub struct FolderImport {
    folder: FolderReader,
    node: NodeId,
    options: ImportOptions,
    observer: Observer,
    /// All of the export, if there are none.
    pub buckets: BTreeSet<String>,
    /// The name or number of the account that owns the buckets. `None`: the first account.
    pub account: Option<String>,
    /// Overwrite an object without a version id if the export has a later write of its key.
    pub replace_older: bool,
}

/// One walk through the keys of one bucket.
struct FolderWalk<'a> {
    import: &'a FolderImport,
    pass: &'a BucketPass<()>,
    metadata: &'a metadata::Client,
    /// `None` in a dry run, if the bucket does not exist here.
    bucket: Option<&'a BucketRef>,
    compares: bool,
    /// The walk before this one has reported nothing, so no version may be missing.
    expects_all: bool,
    /// Versions that later writes have replaced.
    outdated: Cell<u64>,
}

impl FolderImport {
    /// The gateway of `node` takes the copies; it must run on this machine. Of `options`, only `dry_run`, `verify` and `parallel` count.
    pub fn new(folder: FolderReader, node: NodeId, options: ImportOptions, observer: Observer) -> FolderImport {
        FolderImport { folder, node, options, observer, buckets: BTreeSet::new(), account: None, replace_older: false }
    }

    /// Runs one pass over each bucket. What goes wrong within a bucket is a finding, and no error. `remarks` gets lines for the operator.
    /// [`Error::Invalid`] if the folder is no export. [`Error::Incomplete`] once `stop` completes, and at the end if the index has flaws.
    pub async fn run(&self, operator: &Operator, remarks: &AcceptedGaps, stop: impl Future<Output = ()>) -> Result<(), Error> {
        remarks.remark("Reading the index of the export.");
        let index =
            ExportIndex::scan(&self.folder).await.map_err(|error| Error::Invalid(format!("cannot read {error}. Nothing was imported")))?;
        if let Some(name) = self.buckets.iter().find(|name| !index.buckets.contains_key(*name)) {
            return Err(Error::Invalid(format!("the export has no bucket {name:?}. Nothing was imported")));
        }
        for doubt in &index.doubts {
            remarks.remark(&format!("The export has warned: {}", doubt.replace(char::is_control, " ")));
        }
        for name in &index.keys_in_transit {
            let ring = operator.key_ring(now() + REPLY_TIMEOUT).await?;
            if !ring.keys.iter().any(|(known, key)| known == name && key.current.transit_key().is_some()) {
                remarks.remark(&format!(
                    "WARNING: key {name:?} was in a Transit engine, but here the store secret will decrypt its objects. To prevent that, run \
                     `keepstone encryption-key move` before the import."
                ));
            }
        }
        remarks.remark("An export has no owners, policies, ACLs or other bucket settings. New buckets are private: set those again.");
        let mut destination = ImportDestination::open(operator, self.node, self.account.as_deref()).await?;
        destination.brings_export = true;
        let mut stop = pin!(stop);
        for (name, bucket) in index.buckets.iter().filter(|(name, _)| self.buckets.is_empty() || self.buckets.contains(*name)) {
            if bucket.runs.is_empty() && destination.has(name).await {
                continue;
            }
            if !self.options.dry_run || self.options.verify {
                destination.issue_key(name).await?;
            }
            let log = Arc::new(PassLog::new(name, self.observer.clone()));
            let outcome = run_pass(&destination, &log, self.pass(&destination, &index, name, &log, remarks), &mut stop).await;
            destination.remove_own_key().await?;
            outcome.map_err(stopped)?;
        }
        index.flaws.is_empty().ok_or_else(|| Error::Incomplete(format!("objects may be missing: {}", index.flaws.join("; "))))
    }

    #[runtime::boxed(?Send)]
    async fn pass(
        &self,
        destination: &ImportDestination<'_>,
        index: &ExportIndex,
        name: &str,
        log: &Arc<PassLog>,
        remarks: &AcceptedGaps,
    ) -> Attempt<()> {
        let indexed = &index.buckets[name];
        let pass = BucketPass {
            options: self.options,
            source: (),
            destination: destination.client.bucket(name),
            encryption_keys: destination.encryption_keys.clone(),
            log: log.clone(),
            compares: self.options.verify,
            accepted: remarks.clone(),
            transfers: Semaphore::new(self.options.parallel.get().into()),
        };
        let bucket = self.prepare(destination, &pass, indexed).await?;
        for compares in [false].into_iter().chain(self.options.verify.then_some(true)) {
            let report = log.report();
            let expects_all = compares && report.failed + report.left_out == 0;
            let walk = FolderWalk {
                import: self,
                pass: &pass,
                metadata: &destination.metadata,
                bucket: bucket.as_ref(),
                compares,
                expects_all,
                outdated: Cell::new(0),
            };
            let listing = index.listing(indexed).await.map_err(unreadable_index)?;
            walk.run(listing, LocalListing::new(destination.metadata.clone(), bucket.clone())).await?;
            if walk.outdated.get() > 0 {
                let keys = count(walk.outdated.get(), "key");
                remarks.remark(&format!("{}: this store has later writes of {keys}, and keeps those.", name.escape_debug()));
            }
        }
        Ok(())
    }

    /// Makes the bucket here take the copies. A dry run only looks for it.
    async fn prepare(
        &self,
        destination: &ImportDestination<'_>,
        pass: &BucketPass<()>,
        indexed: &IndexedBucket,
    ) -> Attempt<Option<BucketRef>> {
        let name = pass.destination.name();
        let warn = |text: &str| pass.accepted.remark(&format!("{name}: {text}"));
        let view = match destination.find(name).await? {
            Some(view) => {
                warn("it exists here. Keys and versions that were deleted since the export come back.");
                view
            }
            None if !gateway::is_bucket_name(name) => {
                return Err(ImportObstacle::failed("no new bucket can have this name: correct it in _index.jsonl and _summary.json"));
            }
            None if self.options.dry_run => return Ok(None),
            None => destination.create(name).await?,
        };
        if self.buckets.is_empty() && view.policy.as_deref().is_some_and(access::Policy::is_public) {
            return Err(ImportObstacle::failed(PUBLIC_HERE));
        }
        if origin::is_claimed(destination.operator.control(), view.bucket.id).await? {
            warn("its import from another store is not finished. A further pass of that may replace or delete these copies.");
        }
        // Suspended versioning takes imported versions too, but no locks.
        let enables = indexed.needs_lock || (indexed.needs_versioning && view.bucket.versioning == Versioning::Unversioned);
        if indexed.needs_lock && view.access.lock.is_none() {
            warn("the import turns on versioning and object lock, which its versions need. That cannot be undone.");
        } else if enables && view.bucket.versioning != Versioning::Enabled {
            warn("the import turns on versioning, which its versions need.");
        }
        if !self.options.dry_run {
            destination.remove_other_keys(name, false).await?;
            destination.take_over(&view).await?;
            bucket_settings::protect(pass, &view, enables.then_some("Enabled"), indexed.needs_lock).await?;
        }
        Ok(Some(BucketRef { id: view.bucket.id, partitions: view.bucket.partitions.clone() }))
    }
}

impl FolderWalk<'_> {
    async fn run(&self, exported: IndexListing, local: LocalListing) -> Attempt<()> {
        let keys = stream::try_unfold((exported, local), |(mut exported, mut local)| async move {
            let lines = exported.next().await.map_err(unreadable_index)?;
            let Some(newest) = lines.first() else { return Attempt::Ok(None) };
            let held = local.versions_of(&newest.key).await?;
            Ok(Some(((lines, held), (exported, local))))
        });
        keys.try_for_each_concurrent(usize::from(self.pass.options.parallel.get()), |(lines, held)| Box::pin(self.key(lines, held))).await
    }

    async fn key(&self, lines: Vec<IndexLine>, local: Vec<DestinationVersion>) -> Attempt<()> {
        let entries = Vec::from_iter(lines.iter().map(IndexLine::entry));
        let mut lacks_current = false;
        // Newest first, so that readers never get an older version meanwhile.
        for ((line, entry), place) in lines.iter().zip(&entries).zip(places(&entries, &local, wall_ms())) {
            let place = match self.place_by_stamps(line, place, &local).await {
                Ok(place) => place,
                // The walk that copies has reported it.
                Err(ImportObstacle::Failed(_)) if self.compares && !self.expects_all => continue,
                Err(obstacle) => {
                    lacks_current |= line.is_current;
                    self.pass.log.settle(&line.key, Some(&line.version), Err(obstacle))?;
                    continue;
                }
            };
            let result = match place {
                VersionPlace::Present(held) if self.compares && line.reason.is_none() => self.compare(line, entry, &held).await,
                VersionPlace::Free(_) | VersionPlace::NoRank | VersionPlace::Occupied if self.expects_all => {
                    Err(ImportObstacle::failed("it is missing here after the copy, perhaps deleted meanwhile: run this again"))
                }
                _ if self.compares => Ok(()),
                VersionPlace::Free(_) if !lines[0].is_current => Err(ImportObstacle::LeftOut(
                    "the export has no current version of its key, and this older one would pass for that: copy its file with any client"
                        .into(),
                )),
                VersionPlace::Free(id) if lacks_current && local.iter().all(|held| held.facts.id < id) => Err(ImportObstacle::failed(
                    "it would pass for the current version, which is missing. Mend that, or write or delete its key, and run this again",
                )),
                place => self.copy(line, entry, place, &local).await,
            };
            lacks_current |= line.is_current && result.is_err();
            let result = result.map_err(|obstacle| match &obstacle {
                ImportObstacle::Here(error) if error.code() == Some("BadDigest") => ImportObstacle::Failed(format!(
                    "its file {:?} has changed since it was exported. Restore that file, or export it again",
                    line.path.as_deref().unwrap_or_default()
                )),
                ImportObstacle::Here(error) if error.code() == Some("InvalidObjectState") => {
                    ImportObstacle::LeftOut("the comparison of its bytes, because it is archived here".into())
                }
                _ => obstacle,
            });
            self.pass.log.settle(&line.key, Some(&line.version), result)?;
        }
        Ok(())
    }

    /// Corrects the place of a null version if its key has a replacement here, whose date is only that of an import.
    async fn place_by_stamps(&self, line: &IndexLine, place: VersionPlace, local: &[DestinationVersion]) -> Attempt<VersionPlace> {
        if !matches!(place, VersionPlace::Outdated | VersionPlace::Occupied) {
            return Ok(place);
        }
        let exported = stamp_of(line);
        for held in local {
            // With versioning enabled, a replacement has an id.
            let Some((bytes, etag)) = held.content.as_ref().filter(|(bytes, _)| held.is_null || *bytes == line.bytes) else { continue };
            let Some(stamp) = self.fetch_stamp(&line.key, held).await? else { continue };
            let is_export_dated = exported.vouches_for(&line.etag);
            if stamp == exported && *bytes == line.bytes && (is_export_dated || *etag == line.etag) {
                return Ok(VersionPlace::Present(held.clone()));
            }
            // A write lies between its stamp and its date, and at its stamp if that vouches for it.
            let held_ms_max = if stamp.vouches_for(etag) { stamp.written_ms } else { held.modified_ms };
            let exported_ms_max = if is_export_dated { exported.written_ms } else { line.modified_ms };
            if held.is_null {
                return match (held_ms_max < exported.written_ms, exported_ms_max <= stamp.written_ms) {
                    (true, _) => Ok(VersionPlace::Occupied),
                    (_, true) => Ok(VersionPlace::Outdated),
                    _ => Err(ImportObstacle::failed(
                        "its object here stems from another export, and it is unknown which is later. That one stays: to take this \
                         one, delete it, and run this again",
                    )),
                };
            }
        }
        Ok(place)
    }

    /// Asks the partition, because a dry run has no key for S3.
    async fn fetch_stamp(&self, key: &str, held: &DestinationVersion) -> Attempt<Option<WriteStamp>> {
        let Some(bucket) = self.bucket else { return Ok(None) };
        let id = if held.is_null { VersionId::Null } else { VersionId::Ranked(held.facts.id) };
        let (found, _) = retry(|| async move {
            let found = self.metadata.get_seen(bucket, key, Some(id), now() + REPLY_TIMEOUT).await;
            found.map_err(|error| ImportObstacle::Here(remote::Error::Unreachable(format!("its metadata cannot be read: {error}"))))
        })
        .await?;
        let Some(record) = found.version.and_then(Version::record) else { return Ok(None) };
        Ok(record.headers.user.iter().find(|(name, _)| name == STAMP_NAME).and_then(|(_, text)| WriteStamp::parse(text, key)))
    }

    async fn copy(&self, line: &IndexLine, entry: &Entry, place: VersionPlace, local: &[DestinationVersion]) -> Attempt<()> {
        let pass = self.pass;
        let warn = |text: &str| pass.accepted.remark(&format!("{} {:?}: {text}", pass.destination.name(), line.key));
        match place {
            VersionPlace::Present(_) => pass.log.state().report.present += 1,
            VersionPlace::Outdated => self.outdated.set(self.outdated.get() + 1),
            _ if pass.options.dry_run && pass.options.verify => return Err(ImportObstacle::failed("it is missing here")),
            VersionPlace::Free(id) => {
                copy_from(pass, VersionReader::Export(&self.open(line, entry).await?), entry, id).await?;
                if !keeps_id(entry, id) {
                    let version = line.version.escape_debug();
                    warn(&format!("version {version} gets the id {id}, because the versions here leave no place for its own."));
                }
                if entry.is_latest && local.first().is_some_and(|held| held.content.is_some() && held.facts.id < id) {
                    let kind = if entry.is_marker { "delete marker" } else { "version" };
                    warn(&format!("the export's later {kind} becomes current. The object here stays as an older version."));
                }
            }
            VersionPlace::Occupied => {
                let mut file = self.open(line, entry).await?;
                let etag = match local {
                    [DestinationVersion { content: Some((_, etag)), .. }] if entry.is_latest && !entry.is_marker => etag,
                    _ => return Err(ImportObstacle::failed("its key has an older null version here: delete that, and run this again")),
                };
                if !self.import.replace_older {
                    return Err(ImportObstacle::failed("its key has an older object here: to overwrite that, give --replace-older"));
                }
                attributes::set(&mut file.headers, STAMP_HEADER, &stamp_of(line).to_string());
                if !attributes::has_room(&file.headers) {
                    return Err(ImportObstacle::failed(
                        "its metadata leaves no room for the time of its write: delete the older object here, and run this again",
                    ));
                }
                copy_over(pass, VersionReader::Export(&file), entry, etag).await?;
                warn("the export's later write replaces the object here.");
            }
            VersionPlace::NoRank => pass.log.leave_out(Some(entry), "it would hide a later version here: copy its file to another key"),
        }
        Ok(())
    }

    async fn open(&self, line: &IndexLine, entry: &Entry) -> Attempt<ExportFile> {
        let file = ExportFile::open(&self.import.folder, line).await?;
        for name in &file.unfit_headers {
            self.pass.log.leave_out(Some(entry), &format!("its metadata {name:?}, which no HTTP header can carry"));
        }
        Ok(file)
    }

    async fn compare(&self, line: &IndexLine, entry: &Entry, held: &DestinationVersion) -> Attempt<()> {
        let mut file = ExportFile::open(&self.import.folder, line).await?;
        // A replacement has its own stamp in place of one that a client has copied from another key.
        file.headers.remove(STAMP_HEADER);
        compare_from(self.pass, VersionReader::Export(&file), entry, held).await
    }
}

/// An exported object may itself be a replacement.
fn stamp_of(line: &IndexLine) -> WriteStamp {
    let carried = line.headers.get(STAMP_HEADER).and_then(|text| WriteStamp::parse(text, &line.key));
    carried.unwrap_or_else(|| WriteStamp::new(&line.key, &line.etag, line.modified_ms))
}

fn unreadable_index(error: std::io::Error) -> ImportObstacle {
    ImportObstacle::Failed(format!("the index of the export cannot be read: {error}"))
}
