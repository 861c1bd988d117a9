//! [`VolumeImport`] reads MinIO's stopped drives into a store that serves, as `keepstone import FOLDER...` does.
//!
//! It keeps no cursor: each pass copies what is missing.
//!
//! Always holds: it deletes nothing, and replaces only what an import wrote. A bucket with a loss is finished only by force.

use super::batches::BucketCopy;
use super::finding::{Severity, VolumeDigest, VolumeFinding};
use super::progress::{VolumeEvent, VolumeObserver};
use super::source::VolumeSource;
use super::survey::{SurveyedBucket, VolumeSurvey};
use super::users::VolumeUsers;
use crate::import::destination::ImportDestination;
use crate::import::obstacle::{Attempt, ImportObstacle};
use crate::import::pass::PassLog;
use crate::import::{
    AcceptedGaps, BucketReport, FindingKind, ImportEvent, ImportFinding, ImportOptions, Observer, PUBLIC_HERE, origin, run_pass, stopped,
};
use crate::operator::{Error, Operator};
use futures::TryStreamExt;
use node_local::plural::count;
use node_local::units::size;
use protocol::NodeId;
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

/// Which drives to import, and how.
pub struct VolumeImport {
    pub source: VolumeSource,
    /// All on the drives, if there are none.
    pub buckets: BTreeSet<String>,
    /// The name or number of the account that owns the buckets and users. `None`: the first account.
    pub account: Option<String>,
    /// Also bring users, groups, policies and service accounts.
    pub with_users: bool,
    /// `delete` does not count.
    pub options: ImportOptions,
    /// A finding that concerns no bucket has the bucket `.minio.sys`, and is in no report.
    pub observer: Observer,
    /// Gets warnings, and other lines for the operator.
    pub remarks: AcceptedGaps,
}

impl VolumeImport {
    /// Names what cannot be brought, and says what the rest needs. A dry run that does not verify ends here, and needs no store.
    /// [`Error::Invalid`] if the drives cannot be imported.
    pub async fn survey(&self) -> Result<VolumeSurvey, Error> {
        let survey = Box::pin(self.source.survey_part(&self.buckets, self.with_users, &self.volume_observer())).await;
        if survey.stops > 0 {
            return Err(Error::Invalid(format!("{} cannot be read. Nothing was imported", count(survey.stops, "item"))));
        }
        if let Some(name) = self.buckets.iter().find(|name| survey.surveyed.iter().all(|bucket| bucket.name != **name)) {
            return Err(Error::Invalid(format!("the drives have no bucket {name:?} that can be imported. Nothing was imported")));
        }
        self.remarks.remark(&format!(
            "The drives hold {} in {} ({}). They need about {} before parity, and {} for each replica of the metadata.",
            count(survey.versions, "version"),
            count(survey.buckets, "bucket"),
            size(survey.bytes),
            size(survey.shard_bytes(1, 0)),
            size(survey.metadata_bytes())
        ));
        if let Some(counts) = survey.user_counts.as_ref().filter(|_| !VolumeImport::needs_store(self.options)) {
            self.remarks.remark(&format!("It would bring {counts}, unless the store refuses one of their names or policies."));
        }
        for bucket in survey.surveyed.iter().filter(|_| !VolumeImport::needs_store(self.options)) {
            let report =
                BucketReport { copied: bucket.versions, copied_bytes: bucket.bytes, left_out: bucket.losses, ..BucketReport::default() };
            (self.observer)(ImportEvent::Done(&BucketReport { bucket: bucket.name.clone(), ..report }));
        }
        Ok(survey)
    }

    /// Whether [`Self::run`] has anything to do under these `options`.
    pub fn needs_store(options: ImportOptions) -> bool {
        !options.dry_run || options.verify
    }

    /// Runs one pass over each bucket of `survey`, through the gateway of `node` on this machine. What goes wrong within a bucket is a
    /// finding, and no error. No user may take `root_access_key`. [`Error::Incomplete`] once `stop` completes.
    pub async fn run(
        &self,
        operator: &Operator,
        node: NodeId,
        root_access_key: Option<&str>,
        survey: &VolumeSurvey,
        stop: impl Future<Output = ()>,
    ) -> Result<(), Error> {
        if !self.options.dry_run {
            self.source.create_kms_key(operator).await?;
        }
        let mut destination = ImportDestination::open(operator, node, self.account.as_deref()).await?;
        let mut stop = pin!(stop);
        for bucket in &survey.surveyed {
            destination.issue_key(&bucket.name).await?;
            let log = Arc::new(PassLog::new(&bucket.name, self.observer.clone()));
            log.state().report.left_out = bucket.losses;
            let outcome = run_pass(&destination, &log, Box::pin(self.pass(&destination, bucket, &log)), &mut stop).await;
            destination.remove_own_key().await?;
            outcome.map_err(stopped)?;
        }
        if self.with_users && !self.options.dry_run {
            let observer = self.volume_observer();
            for finding in VolumeUsers::import(&self.source, survey.users, operator, self.account.as_deref(), root_access_key).await? {
                observer(VolumeEvent::Finding(&finding));
            }
        }
        Ok(())
    }

    async fn pass(&self, destination: &ImportDestination<'_>, bucket: &SurveyedBucket, log: &Arc<PassLog>) -> Attempt<()> {
        let name = bucket.name.as_str();
        let control = destination.operator.control();
        let mut options = self.options;
        let mut view = destination.find(name).await?;
        if view.as_ref().and_then(|view| view.access.replication.as_ref()).is_some_and(|row| row.import_finished) {
            log.state().report.finished = true;
            if !(options.verify || options.finish) {
                return Err(ImportObstacle::LeftOut("its import is finished, and another pass would bring deleted keys back".into()));
            }
            options.dry_run = true;
        } else if self.buckets.is_empty() && view.as_ref().and_then(|view| view.policy.as_deref()).is_some_and(access::Policy::is_public) {
            return Err(ImportObstacle::failed(PUBLIC_HERE));
        }
        if view.is_none() && !options.dry_run {
            view = Some(destination.create(name).await?);
        }
        let copy = BucketCopy::new(destination, view.as_ref(), options, log.clone());
        let written = view.as_ref().filter(|_| !options.dry_run);
        if let Some(view) = written {
            // Drives have no address. Others, or these after MinIO has run, could replace the copies of this pass.
            let origin = format!("MinIO's drives, on which it has the digest {}", hex::encode(&bucket.digest.0[..8]));
            origin::claim(control, view.bucket.id, &origin, options).await?;
            destination.remove_other_keys(name, options.finish).await?;
            destination.take_over(view).await?;
            bucket.settings.protect(&copy.pass, view).await?;
        }
        let mut digest = VolumeDigest::default();
        let mut batches = copy.clone().batches(&self.source.volume, None);
        while let Some(batch) = batches.try_next().await? {
            batch.digests.iter().for_each(|key| digest.add(key.0));
            batch.losses.iter().for_each(|loss| log.note(FindingKind::Failed, loss.key.as_deref(), loss.version.as_deref(), &loss.reason));
        }
        if digest != bucket.digest {
            return Err(ImportObstacle::failed(
                "its keys changed during the pass: stop MinIO, check the drives, and run the command again",
            ));
        }
        let Some(view) = written.filter(|_| options.finish) else { return Ok(()) };
        let report = log.report();
        if !options.force && report.left_out + report.failed > 0 {
            return Err(ImportObstacle::failed("the import is not finished, because of the findings above: correct them, or give --force"));
        }
        if !options.force && bucket.settings.late_settings().affect_objects() && copy.listing().has_own_versions().await? {
            return Err(ImportObstacle::failed(
                "the import is not finished, because MinIO's lifecycle or policy would also apply to the objects that clients have written \
                 here: to accept that, give --force",
            ));
        }
        bucket.settings.apply(&copy.pass, destination.operator, view).await?;
        destination.finish(name).await?;
        log.state().report.finished = true;
        // A row that stays does no harm.
        let _ = origin::forget(control, view.bucket.id).await;
        Ok(())
    }

    /// Passes stops and losses on as findings, and all else as remarks.
    fn volume_observer(&self) -> VolumeObserver {
        let observer = self.observer.clone();
        let remarks = self.remarks.clone();
        Arc::new(move |event: VolumeEvent<'_>| match event {
            VolumeEvent::Progress(progress) => remarks.remark(&format!("{progress} ...")),
            VolumeEvent::Finding(finding) if finding.severity == Severity::Warning => remarks.remark(&finding.to_string()),
            VolumeEvent::Finding(finding) => {
                let VolumeFinding { severity, bucket, key, version, reason } = finding.clone();
                let kind = if severity == Severity::Stop { FindingKind::Failed } else { FindingKind::LeftOut };
                let bucket = bucket.unwrap_or_else(|| ".minio.sys".to_owned());
                observer(ImportEvent::Finding(&ImportFinding { kind, bucket, key, version, reason }));
            }
        })
    }
}
