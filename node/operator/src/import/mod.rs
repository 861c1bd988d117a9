//! Imports buckets from another S3 store, with their versions and settings. `docs/operating/import.md` has the procedure.
//!
//! An import remembers only its source. Each *pass* merges the listings of both sides, and copies what is missing.
//!
//! Always holds:
//! - The source is only read. Here, only what an import wrote is replaced or deleted.
//! - All that the source lists is copied or reported.
//! - A comparison does not trust one listing: it lists a second way, and asks for the source's own count.
//! - A finished bucket takes no more copies: they would bring back the keys that clients have deleted since.

mod attributes;
mod bucket_settings;
mod compare;
mod copy;
mod destination;
mod export_file;
mod folder;
mod gap;
mod late_count;
mod merge;
mod minio;
mod obstacle;
mod origin;
mod pass;
mod plan;
mod report;
mod same_setting;
mod second_listing;
mod source;
mod source_count;
mod version_reader;
pub mod volume;
mod volume_file;
mod walk;

pub use folder::FolderImport;
pub use gap::{AcceptedGaps, ImportGap};
pub(crate) use minio::{BUILT_IN, StorablePolicy, built_in, denies_administration};
pub use minio::{IamExport, IamOutcome, translate_key_policy};
pub use report::{BucketReport, FindingKind, ImportEvent, ImportFinding, Observer};

use crate::operator::{Error, Operator};
use bucket_settings::LateSettings;
use destination::ImportDestination;
use late_count::LateCount;
use metadata::BucketRef;
use node_local::plural::count;
use obstacle::{Attempt, ImportObstacle};
use pass::{BucketPass, PassLog};
use protocol::NodeId;
use runtime::sync::Semaphore;
use runtime::time::{sleep, timeout};
use source::SourceBucket;
use source_count::SourceCount;
use std::collections::BTreeSet;
use std::num::NonZeroU16;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use walk::{ImportStage, WalkSummary, walk};

const PROGRESS_EVERY: Duration = Duration::from_secs(5);
const PUBLIC_HERE: &str = "it exists here with a public policy, which would apply to the copies: to accept that, name it with --bucket";
const CLEANUP_WAIT: Duration = Duration::from_secs(15);

/// What to import, and where to.
pub struct Import {
    pub source: remote::Client,
    /// The scheme, host and port of `source`, by which a bucket tells it from other stores.
    pub origin: String,
    /// All that the source lists, if there are none.
    pub buckets: BTreeSet<String>,
    /// The node whose gateway takes the copies. It must run on this machine.
    pub node: NodeId,
    /// The name or number of the account that owns the buckets. `None`: the first account.
    pub account: Option<String>,
    pub options: ImportOptions,
    pub observer: Observer,
}

/// What a pass does besides copying.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct ImportOptions {
    /// Change no bucket; report what a pass would copy, delete and leave out
    #[arg(long)]
    pub dry_run: bool,
    /// After copying, read every version on both sides and compare it. With --dry-run, or after --finish, only compare
    #[arg(long)]
    pub verify: bool,
    /// Permanently delete the imported versions that the source no longer has
    #[arg(long)]
    pub delete: bool,
    /// Maximum number of versions to delete in a bucket. Default: as many as earlier passes copied and the source still has
    #[arg(long, value_name = "N", requires = "delete")]
    pub max_delete: Option<u64>,
    /// The last pass, after the source's writers have stopped: update tags and locks, and set lifecycle, policy and other settings
    #[arg(long, conflicts_with = "dry_run")]
    pub finish: bool,
    /// Finish although some versions have failed or the source has changed
    #[arg(long, requires = "finish")]
    pub force: bool,
    /// The URL differs from that of earlier passes, but leads to the same store
    #[arg(long)]
    pub same_source: bool,
    /// Do not check bytes against ETags, for a source whose ETags only look like MD5
    #[arg(long)]
    pub ignore_etags: bool,
    /// Number of parallel transfers, up to 1024. A transfer of more than 1 MiB counts as four
    #[arg(long, value_name = "N", default_value = "64", value_parser = parallel)]
    pub parallel: NonZeroU16,
}

impl Import {
    /// Runs one pass over each bucket. What goes wrong within a bucket is a finding, and no error. [`Error::Invalid`] if the source does
    /// not answer or is this cluster. [`Error::Incomplete`] once `stop` completes.
    /// The `accepted` gaps are no findings.
    pub async fn run(&self, operator: &Operator, accepted: &AcceptedGaps, stop: impl Future<Output = ()>) -> Result<(), Error> {
        let buckets = self.find_buckets(operator).await?;
        let mut destination = ImportDestination::open(operator, self.node, self.account.as_deref()).await?;
        let (mut stop, mut outcome, mut source_count) = (pin!(stop), Ok(()), SourceCount::default());
        let mut late_count = accepted.counts_later().then(|| LateCount::new(self));
        for name in &buckets {
            // Even a dry run reads the settings of a bucket that exists.
            if !self.options.dry_run || self.options.verify || !matches!(destination.find(name).await, Ok(None)) {
                destination.issue_key(name).await?;
            }
            let log = match &mut late_count {
                Some(late_count) => late_count.open_log(name),
                None => Arc::new(PassLog::new(name, self.observer.clone())),
            };
            outcome = run_pass(&destination, &log, self.pass(&destination, name, &log, accepted, &mut source_count), &mut stop).await;
            destination.remove_own_key().await?;
            if outcome.is_err() {
                break;
            }
        }
        if let Some(late_count) = late_count.filter(|_| outcome.is_ok()) {
            runtime::select! {
                () = &mut stop => outcome = Err("the wait for MinIO's count was interrupted, so keep MinIO"),
                result = late_count.conclude(accepted, &mut source_count) => outcome = result,
            }
        }
        if outcome.is_ok() && self.buckets.is_empty() {
            runtime::select! {
                () = &mut stop => outcome = Err("the import was interrupted"),
                () = self.name_unlisted_buckets(&buckets, accepted, &mut source_count) => {}
            }
        }
        outcome.map_err(stopped)
    }

    /// A store lists only the buckets that the key pair may see. Any other fails a comparison of the whole store.
    #[runtime::boxed(?Send)]
    async fn name_unlisted_buckets(&self, listed: &[String], accepted: &AcceptedGaps, source_count: &mut SourceCount) {
        let compares = self.options.verify || self.options.finish;
        let unlisted = source_count.fetch_unlisted_buckets(&self.source, listed).await;
        if compares && !source_count.is_current() {
            let buckets = count(listed.len() as u64, "bucket");
            accepted.remark(&format!("The source lists {buckets} for this key pair. Check that it has no others: no count confirms that."));
        }
        let reason = "MinIO counts this bucket, but did not list it for this key pair, so it is not imported. \
                      Allow the key pair s3:Get* and s3:List* on it, or choose buckets with --bucket";
        for name in unlisted {
            if compares {
                let log = PassLog::new(&name, self.observer.clone());
                log.gap(accepted, ImportGap::Hidden, None, reason);
                (self.observer)(ImportEvent::Done(&log.report()));
            } else {
                accepted.remark(&format!("{}: {reason}", name.escape_debug()));
            }
        }
    }

    /// Asks without retries, so that a wrong address or key fails at once.
    #[runtime::boxed(?Send)]
    async fn find_buckets(&self, operator: &Operator) -> Result<Vec<String>, Error> {
        let unusable = |error: remote::Error| {
            let remedy = if error.code() == Some("AccessDenied") { "Name the buckets with --bucket" } else { "Check its URL and keys" };
            Error::Invalid(format!("cannot read the source: {error}. Nothing was imported. {remedy}"))
        };
        let buckets = if self.buckets.is_empty() {
            self.source.list_buckets().await.map_err(unusable)?
        } else {
            Vec::from_iter(self.buckets.clone())
        };
        let first =
            buckets.first().ok_or_else(|| Error::Invalid("the source lists no bucket for this key pair: name one with --bucket".into()))?;
        match remote::replica::probe(&self.source.bucket(first)).await {
            Ok(Some(answer)) if answer.cluster == operator.founded().map.cluster.0 => {
                Err(Error::Invalid("the URL leads to this cluster: give that of the store to import from".into()))
            }
            Err(error @ remote::Error::Unreachable(_)) => Err(unusable(error)),
            _ => Ok(buckets),
        }
    }

    #[runtime::boxed(?Send)]
    async fn pass(
        &self,
        destination: &ImportDestination<'_>,
        name: &str,
        log: &Arc<PassLog>,
        accepted: &AcceptedGaps,
        source_count: &mut SourceCount,
    ) -> Attempt<()> {
        let (mut view, mut options) = (destination.find(name).await?, self.options);
        if view.as_ref().and_then(|view| view.access.replication.as_ref()).is_some_and(|row| row.import_finished) {
            log.state().report.finished = true;
            if !options.dry_run {
                destination.remove_other_keys(name, options.finish).await?;
            }
            match options {
                // The source may have grown since, or be another one. Success would tell the operator that it can be erased.
                ImportOptions { finish: true, .. } | ImportOptions { verify: true, delete: false, .. } => {
                    options = ImportOptions { dry_run: true, finish: false, delete: false, force: false, ..options };
                }
                _ => return Err(ImportObstacle::LeftOut("its import is finished, and another pass would bring deleted keys back".into())),
            }
        } else if self.buckets.is_empty() && view.as_ref().and_then(|view| view.policy.as_deref()).is_some_and(access::Policy::is_public) {
            return Err(ImportObstacle::failed(PUBLIC_HERE));
        }
        let (source, transfers) = (SourceBucket::open(self.source.bucket(name)).await?, Semaphore::new(options.parallel.get().into()));
        let (compares, accepted) = (self.options.verify || self.options.finish, accepted.clone());
        let pass = Arc::new(BucketPass {
            options,
            source,
            destination: destination.client.bucket(name),
            encryption_keys: destination.encryption_keys.clone(),
            log: log.clone(),
            compares,
            accepted,
            transfers,
        });
        source_count.begin(&pass).await;
        let settings = LateSettings::fetch(&pass, destination.account).await?;
        if view.is_none() && !options.dry_run {
            view = Some(destination.create(name).await?);
        }
        if let Some(view) = &view {
            origin::claim(destination.operator.control(), view.bucket.id, &self.origin, options).await?;
        }
        if let Some(view) = view.as_ref().filter(|_| !options.dry_run) {
            destination.remove_other_keys(name, options.finish).await?;
            destination.take_over(view).await?;
            bucket_settings::prepare(&pass, view).await?;
        }
        if !options.finish {
            settings.compare(&pass, destination.operator, view.as_ref()).await?;
        }
        let bucket = view.map(|view| BucketRef { id: view.bucket.id, partitions: view.bucket.partitions.clone() });
        let run = |stage| walk(&pass, &destination.metadata, bucket.as_ref(), stage);

        let copied = run(ImportStage::Copy).await?;
        if options.delete && may_delete(&log.report(), options.max_delete)? {
            run(ImportStage::Delete).await?;
        }
        if pass.compares {
            let compared = run(ImportStage::Compare).await?;
            let change = change(&pass, &copied, &compared);
            match change {
                Some(why) if options.force => log.leave_out(None, &format!("a complete comparison, because {why}")),
                Some(_) => {}
                None => {
                    compared.second.iter().for_each(|second| second.report(&pass));
                    source_count.check(&pass, compared.listed).await?;
                }
            }
            if let Some(why) = change.or_else(|| doubt(&pass, &compared, &settings)).filter(|_| !options.force) {
                let effect = if options.finish { "the import is not finished" } else { "the comparison is incomplete" };
                return Err(ImportObstacle::Failed(format!("{effect}, because {why}")));
            }
        }
        if let Some(bucket) = bucket.as_ref().filter(|_| options.finish) {
            settings.apply(&pass, destination.operator).await?;
            destination.finish(name).await?;
            log.state().report.finished = true;
            // A row that stays does no harm.
            let _ = origin::forget(destination.operator.control(), bucket.id).await;
        }
        Ok(())
    }
}

/// Shows the progress of `pass`, cleans up after it and reports its end. An error says why no further bucket is to be begun.
async fn run_pass(
    destination: &ImportDestination<'_>,
    log: &PassLog,
    pass: impl Future<Output = Attempt<()>>,
    stop: impl Future<Output = ()>,
) -> Result<(), &'static str> {
    let mut outcome = Ok(());
    runtime::select! {
        () = stop => outcome = Err("the import was interrupted"),
        result = pass => if let Err(obstacle) = result {
            log.note_obstacle(None, None, &obstacle);
            if let ImportObstacle::Source(remote::Error::Unreachable(_)) | ImportObstacle::Here(remote::Error::Unreachable(_)) = obstacle {
                outcome = Err("the import stopped, because a store does not answer");
            }
        },
        () = show_progress(log) => {}
    }
    // What is left does no harm: uploads expire, and the next pass withdraws the key.
    let _ = timeout(CLEANUP_WAIT, clean_up(destination, &log.report().bucket, log)).await;
    (log.observer)(ImportEvent::Done(&log.report()));
    outcome
}

async fn show_progress(log: &PassLog) {
    loop {
        sleep(PROGRESS_EVERY).await;
        (log.observer)(ImportEvent::Progress(&log.report()));
    }
}

fn stopped(why: &str) -> Error {
    Error::Incomplete(format!("{why}. What was copied stays: run the same command again to go on"))
}

/// Whether there is anything to delete. Fails if it is so much that the source may be the wrong one, or may have lost its data.
fn may_delete(report: &BucketReport, max: Option<u64>) -> Attempt<bool> {
    let BucketReport { gone_from_source: gone, present, .. } = *report;
    if gone > max.unwrap_or(present) {
        let lacked = count(gone, "imported version");
        return Err(ImportObstacle::Failed(format!(
            "the source lacks {lacked}, and still has {present}. Nothing was deleted: if it is the right source, give --max-delete {gone}"
        )));
    }
    Ok(gone > 0)
}

/// Why the comparison does not cover the source.
fn change(pass: &BucketPass, copied: &WalkSummary, compared: &WalkSummary) -> Option<&'static str> {
    let report = pass.log.report();
    if copied.digest != compared.digest {
        Some(
            "the source changed during the pass, or its pages skip entries: stop its writers and lifecycle rules, and run the command again",
        )
    } else if !pass.options.dry_run && compared.present < report.present + report.copied {
        Some("imported versions were replaced or deleted here during the pass: run the command again")
    } else {
        None
    }
}

/// Why the import must not be finished.
fn doubt(pass: &BucketPass, compared: &WalkSummary, settings: &LateSettings) -> Option<&'static str> {
    let (options, report) = (pass.options, pass.log.report());
    if options.finish && report.failed > 0 {
        Some("of the failures above: correct them and run the command again, or give --force")
    } else if options.finish && compared.own > 0 && settings.affect_objects() {
        Some(
            "the source's lifecycle or policy would also apply to the objects that clients have written here: to accept that, give --force",
        )
    } else {
        None
    }
}

#[runtime::boxed(?Send)]
async fn clean_up(destination: &ImportDestination<'_>, name: &str, log: &PassLog) {
    let (uploads, bucket) = (std::mem::take(&mut log.state().uploads), destination.client.bucket(name));
    let _ = destination.release(name).await;
    futures::future::join_all(uploads.iter().map(|(upload, key)| bucket.abort_upload(key, upload))).await;
}

fn parallel(text: &str) -> Result<NonZeroU16, &'static str> {
    text.parse().ok().filter(|number: &NonZeroU16| number.get() <= 1024).ok_or("expected a number from 1 to 1024")
}
