//! A [`Conversion`] fills a new store from MinIO's drives, before that store serves.
//!
//! It copies and compares all buckets, sets their remaining settings, brings the users, and surveys the drives again.
//!
//! Always holds:
//! - The cursor passes a key only after its versions were read back and compared, or named as losses.
//! - The row is finished only if every loss is accepted, and the drives still have the digest that they had at the beginning.
//! - A restore can take the partitions back further than the cursor, since a backup saves the root group last. So the store's versions
//!   are counted before the row goes on.
//! - Every step can be repeated, so the process may be killed at any time.

use super::batches::{BucketCopy, VERIFYING};
use super::finding::{LossList, Severity, VolumeFinding};
use super::progress::{VolumeEvent, VolumeObserver, VolumeProgress, VolumeStage};
use super::row::{ConversionRow, ConversionStage, ConversionState};
use super::source::VolumeSource;
use super::stored::fetch_recoveries;
use super::survey::{SurveyedBucket, VolumeSurvey};
use super::users::VolumeUsers;
use crate::import::destination::ImportDestination;
use crate::import::obstacle::{Attempt, ImportObstacle, retry};
use crate::import::pass::PassLog;
use crate::import::{ImportEvent, ImportOptions, PROGRESS_EVERY};
use crate::operator::{Error, Operator};
use futures::{TryFutureExt, TryStreamExt};
use http::Method;
use protocol::NodeId;
use runtime::time::{now, sleep};
use std::cell::RefCell;
use std::sync::{Arc, Mutex};

const BEGIN_ANEW: &str = "move the folder .keepstone out of each drive, and start again";

/// What to convert, and where to.
pub struct Conversion {
    pub source: VolumeSource,
    /// The node whose gateway takes the copies. It must run on this machine, and no client may write to it.
    pub node: NodeId,
    /// That of the store's root key, which no user may take.
    pub root_access_key: Option<String>,
    /// The digests of the lists of losses that the operator accepts.
    pub accepted: Vec<String>,
    /// MinIO ran with `--no-compat`, so its ETags only look like MD5.
    pub ignore_etags: bool,
    pub observer: VolumeObserver,
}

/// Why a conversion is not finished.
#[derive(Debug, thiserror::Error)]
pub enum ConversionError {
    /// Something cannot be brought, and is not accepted.
    #[error("{0}")]
    Refused(String),
    /// The drives no longer have the digest with which the conversion began.
    #[error(
        "MinIO's drives have changed since their conversion began, so the new store lacks writes of MinIO. Make sure that MinIO has \
         stopped. To begin anew, move the folder .keepstone out of each drive"
    )]
    Changed,
    /// The next start goes on.
    #[error("the conversion has stopped, and goes on at the next start: {0}")]
    Store(#[from] Error),
}

/// One start's work on a conversion.
struct ConversionRun<'a> {
    conversion: &'a Conversion,
    operator: &'a Operator,
    survey: &'a VolumeSurvey,
    /// The progress when the present bucket was begun, and the log that counts from there.
    counted: RefCell<(VolumeProgress, Option<Arc<PassLog>>)>,
}

impl Conversion {
    /// Goes on where an earlier start has stopped, and copies nothing if that has finished. `survey` is that of this start.
    /// The future may be dropped at any time.
    #[runtime::boxed(?Send)]
    pub async fn run(&self, operator: &Operator, survey: &VolumeSurvey) -> Result<ConversionState, ConversionError> {
        let mut row = ConversionRow::fetch(operator).await?.unwrap_or_else(|| ConversionRow::new(survey.digest));
        if row.state().is_finished {
            // The earlier start has left no mark. If the marks were lost instead, clients may have written, so there must be a way on.
            let mut losses = LossList::default();
            if let Some(line) = self.find_loss_by_restore(operator, survey, &row).await? {
                losses.add(&line);
                if !losses.is_accepted(&self.accepted) {
                    let digest = losses.digest();
                    let advice = format!("If clients have written to this store, serve it as it is: start with --minio-accept {digest}");
                    return Err(ConversionError::Refused(format!("{line}. {advice}. Otherwise {BEGIN_ANEW}")));
                }
            }
            return Ok(row.state());
        }
        survey.verdict(&self.accepted).map_err(ConversionError::Refused)?;
        if row.digest != survey.digest {
            return Err(ConversionError::Changed);
        }
        if row.stage == ConversionStage::Copied && !row.losses.is_accepted(&self.accepted) {
            row.rewind();
        }
        // The digest is stored before the first copy, so that no later start mixes two states of the drives.
        row.commit(operator).await?;
        let run = ConversionRun { conversion: self, operator, survey, counted: RefCell::new((progress_of(&row, survey), None)) };
        runtime::select! {
            outcome = run.finish(row) => outcome,
            () = run.show_progress() => unreachable!("it never ends"),
        }
    }

    /// For a row that is past the copy. Lifecycle rules may have removed versions since, so a lower count alone shows no loss.
    async fn find_loss_by_restore(&self, operator: &Operator, survey: &VolumeSurvey, row: &ConversionRow) -> Result<Option<String>, Error> {
        if fetch_recoveries(operator).await.map_err(Error::Incomplete)?.is_empty() {
            return Ok(None);
        }
        let destination = ImportDestination::open(operator, self.node, None).await?;
        let stored = count_stored(&destination, survey).await?;
        let copied = row.cursor.stored;
        Ok((stored < copied)
            .then(|| format!("the store's metadata was restored, and has only {stored} of the {copied} converted versions")))
    }
}

impl ConversionRun<'_> {
    async fn finish(&self, mut row: ConversionRow) -> Result<ConversionState, ConversionError> {
        let Conversion { source, accepted, node, .. } = self.conversion;
        source.create_kms_key(self.operator).await?;
        let mut destination = ImportDestination::open(self.operator, *node, None).await?;
        if row.stage == ConversionStage::Copying {
            let first = row.cursor.bucket.clone();
            for bucket in self.survey.surveyed.iter().filter(|bucket| bucket.name >= first) {
                destination.issue_key(&bucket.name).await?;
                let outcome = Box::pin(self.copy_bucket(&destination, bucket, &mut row)).await;
                destination.remove_own_key().await?;
                outcome.map_err(|obstacle| stopped(bucket, &obstacle))?;
            }
            row.stage = ConversionStage::Copied;
            row.commit(self.operator).await?;
        }
        if row.stage == ConversionStage::Copied {
            if let Err(advice) = row.losses.require(accepted) {
                let hint = "If MinIO ran with --no-compat, its ETags are no MD5: give that flag here too, and not --ignore-etags.";
                return Err(ConversionError::Refused(format!("{advice}\n{}\n{hint}", row.examples.join("\n"))));
            }
            // Now is the last chance to copy again. The next start skips the versions that are there.
            let stored = count_stored(&destination, self.survey).await?;
            if stored != row.cursor.stored {
                ConversionRow::new(row.digest).commit(self.operator).await?;
                let copied = row.cursor.stored;
                let why = format!("the store has {stored} versions, but {copied} were copied. Its metadata may have been restored");
                return Err(Error::Incomplete(why).into());
            }
            row.stage = ConversionStage::Settling;
            row.commit(self.operator).await?;
        }
        let refused = Box::pin(self.settle(&mut destination)).await?;
        refused.require(accepted).map_err(ConversionError::Refused)?;

        // MinIO takes no lock, so it may have run meanwhile. The first survey has shown the findings.
        let observer = self.conversion.observer.clone();
        let progress_only: VolumeObserver = Arc::new(move |event: VolumeEvent<'_>| {
            if matches!(event, VolumeEvent::Progress(_)) {
                observer(event);
            }
        });
        if Box::pin(source.survey(&progress_only)).await.digest != row.digest {
            return Err(ConversionError::Changed);
        }
        if let Some(line) = Box::pin(self.conversion.find_loss_by_restore(self.operator, self.survey, &row)).await? {
            return Err(ConversionError::Refused(format!("{line}. It is too late to copy the others, so {BEGIN_ANEW}")));
        }
        row.stage = ConversionStage::Finished { accepted_losses: self.survey.losses.count() + row.losses.count() + refused.count() };
        row.commit(self.operator).await?;
        Ok(row.state())
    }

    async fn copy_bucket(&self, destination: &ImportDestination<'_>, bucket: &SurveyedBucket, row: &mut ConversionRow) -> Attempt<()> {
        let name = bucket.name.as_str();
        let view = match destination.find(name).await? {
            Some(view) => view,
            None => destination.create(name).await?,
        };
        destination.remove_other_keys(name, false).await?;
        destination.take_over(&view).await?;
        let log = Arc::new(PassLog::silent(name));
        let options = ImportOptions { ignore_etags: self.conversion.ignore_etags, ..VERIFYING };
        let copy = BucketCopy::new(destination, Some(&view), options, log.clone());
        bucket.settings.protect(&copy.pass, &view).await?;
        abort_uploads(&copy.pass.destination).await?;

        row.enter(name);
        self.counted.replace((progress_of(row, self.survey), Some(log)));
        let mut batches = copy.batches(&self.conversion.source.volume, row.cursor.key.clone());
        while let Some(batch) = batches.try_next().await? {
            // The clock may have been set back since the survey.
            if let Some(VolumeFinding { reason, key: Some(key), .. }) = batch.losses.iter().find(|loss| loss.severity == Severity::Stop) {
                return Err(ImportObstacle::Failed(format!("{key:?}: {reason}")));
            }
            batch.losses.iter().for_each(|loss| (self.conversion.observer)(VolumeEvent::Finding(loss)));
            row.advance(&batch);
            row.commit(self.operator).await.map_err(ImportObstacle::failed)?;
        }
        self.counted.replace((progress_of(row, self.survey), None));
        // A key that a drive failed to give only this time has no finding. It is not known where it was, so the cursor starts over.
        if row.cursor.digest != bucket.digest {
            ConversionRow::new(row.digest).commit(self.operator).await.map_err(ImportObstacle::failed)?;
            return Err(ImportObstacle::failed(
                "its keys differ from those of the survey. Make sure that MinIO has stopped, and check the drives",
            ));
        }
        destination.release(name).await
    }

    /// Sets the remaining settings of all buckets, and brings the users. Returns what the store has refused.
    async fn settle(&self, destination: &mut ImportDestination<'_>) -> Result<LossList, Error> {
        let mut findings = Vec::new();
        for bucket in &self.survey.surveyed {
            destination.issue_key(&bucket.name).await?;
            let outcome = self.settle_bucket(destination, bucket).await;
            destination.remove_own_key().await?;
            findings.extend(outcome.map_err(|obstacle| stopped(bucket, &obstacle))?);
        }
        let Conversion { source, root_access_key, observer, .. } = self.conversion;
        findings.extend(VolumeUsers::import(source, self.survey.users, self.operator, None, root_access_key.as_deref()).await?);
        let mut losses = LossList::default();
        for finding in &findings {
            observer(VolumeEvent::Finding(finding));
            if finding.severity == Severity::Loss {
                losses.add(&finding.to_string());
            }
        }
        Ok(losses)
    }

    async fn settle_bucket(&self, destination: &ImportDestination<'_>, bucket: &SurveyedBucket) -> Attempt<Vec<VolumeFinding>> {
        let name = bucket.name.as_str();
        let view = destination.find(name).await?.ok_or_else(|| ImportObstacle::failed("it is missing from the new store"))?;
        destination.remove_other_keys(name, false).await?;
        let refused = Arc::new(Mutex::new(Vec::new()));
        let collected = refused.clone();
        let collect = move |event: ImportEvent<'_>| {
            if let ImportEvent::Finding(finding) = event {
                let loss = VolumeFinding::new(Severity::Loss, &finding.reason).in_bucket(&finding.bucket);
                collected.lock().expect("a push does not panic").push(loss);
            }
        };
        let copy = BucketCopy::new(destination, Some(&view), VERIFYING, Arc::new(PassLog::new(name, Arc::new(collect))));
        bucket.settings.apply(&copy.pass, self.operator, &view).await?;
        // A later import of the same drives would bring back the keys that clients have deleted.
        if !view.access.replication.as_ref().is_some_and(|row| row.import_finished) {
            destination.finish(name).await?;
        }
        Ok(std::mem::take(&mut *refused.lock().expect("a push does not panic")))
    }

    async fn show_progress(&self) {
        let began = now();
        let earlier = self.progress();
        loop {
            sleep(PROGRESS_EVERY).await;
            let progress = self.progress().estimated(&earlier, now().saturating_duration_since(began));
            (self.conversion.observer)(VolumeEvent::Progress(&progress));
        }
    }

    /// The cursor alone would stand still during a large object.
    fn progress(&self) -> VolumeProgress {
        let (progress, log) = self.counted.borrow().clone();
        let report = log.map(|log| log.report()).unwrap_or_default();
        let versions = (progress.versions + report.copied + report.present).min(progress.versions_total);
        VolumeProgress { versions, bytes: progress.bytes.saturating_add(report.copied_bytes).min(progress.bytes_total), ..progress }
    }
}

fn progress_of(row: &ConversionRow, survey: &VolumeSurvey) -> VolumeProgress {
    VolumeProgress {
        stage: VolumeStage::Copy,
        versions: row.cursor.versions,
        bytes: row.cursor.bytes,
        versions_total: survey.versions,
        bytes_total: survey.bytes,
        left: None,
    }
}

/// The imported versions in all buckets of `survey`. It reads only the store's listings.
async fn count_stored(destination: &ImportDestination<'_>, survey: &VolumeSurvey) -> Result<u64, Error> {
    let mut count = 0;
    for bucket in &survey.surveyed {
        let view = destination.find(&bucket.name).await.map_err(|obstacle| stopped(bucket, &obstacle))?;
        let copy = BucketCopy::new(destination, view.as_ref(), VERIFYING, Arc::new(PassLog::silent(&bucket.name)));
        count += copy.listing().count_imported().await.map_err(|obstacle| stopped(bucket, &obstacle))?;
    }
    Ok(count)
}

fn stopped(bucket: &SurveyedBucket, obstacle: &ImportObstacle) -> Error {
    Error::Incomplete(format!("bucket {}: {obstacle}", bucket.name))
}

/// Frees the parts that a killed start has left. No client has written yet, so all uploads are the conversion's.
async fn abort_uploads(bucket: &remote::Bucket) -> Attempt<()> {
    loop {
        let page = retry(|| async {
            let request = bucket.request(Method::GET, "").query("uploads", "").query("encoding-type", "url");
            bucket
                .client()
                .send(request)
                .await
                .map_err(ImportObstacle::Here)?
                .xml("ListMultipartUploadsResult")
                .await
                .map_err(ImportObstacle::Here)
        })
        .await?;
        for upload in page.all("Upload") {
            let (Some(key), Some(id)) = (upload.text_of("Key").and_then(remote::decode_key), upload.text_of("UploadId")) else {
                return Err(ImportObstacle::failed("the list of its uploads has an unknown form"));
            };
            retry(|| bucket.abort_upload(&key, id).map_err(ImportObstacle::Here)).await?;
        }
        if page.text_of("IsTruncated") != Some("true") {
            return Ok(());
        }
    }
}
