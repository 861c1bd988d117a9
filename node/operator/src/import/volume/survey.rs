//! The survey reads all metadata on MinIO's drives, before anything is written. It finds out how much there is, and what cannot be brought.
//!
//! Always holds: the same drives give the same findings in the same order, so that a digest of them can be accepted at the next start.

use super::finding::{LossList, Severity, VolumeDigest, VolumeFinding};
use super::key::{VolumeKey, digest_of};
use super::progress::{VolumeEvent, VolumeObserver, VolumeProgress, VolumeStage};
use super::settings::{TranslatedSettings, server_findings};
use super::source::{VolumeSource, take};
use super::users::VolumeUsers;
use crate::import::PROGRESS_EVERY;
use minio_volume::{Content, DriveState, Key};
use node_local::plural::count;
use protocol::limits::{BLOB_BYTES, INLINE_BYTES_MAX, SHARD_OVERHEAD_BYTES_MAX};
use remote::format_time;
use remote::replica::REPLICA_LEAD_MS_MAX;
use runtime::task::compute;
use runtime::time::{Instant, now, wall_ms};
use std::collections::{BTreeMap, BTreeSet};

/// One blocking step reads about this many versions.
const STEP_VERSIONS: usize = 1024;
/// Of a version in the store's metadata, without its key and headers.
const RECORD_BYTES: u64 = 400;
/// The tables round a large record up to a power of two, which can double it, and the log holds it once more.
const METADATA_FACTOR: u64 = 3;

/// What a survey has found. The counts are of what can be brought.
#[derive(Clone, Default, Debug)]
pub struct VolumeSurvey {
    pub buckets: u64,
    pub keys: u64,
    /// With delete markers.
    pub versions: u64,
    /// Plain.
    pub bytes: u64,
    /// About what MinIO's objects hold on all drives, with parity.
    pub minio_bytes: u64,
    /// The number of parity shards that most of MinIO's bytes have.
    pub parity: Option<usize>,
    /// Of all versions, tags, locks, bucket settings and users.
    pub digest: VolumeDigest,
    pub stops: u64,
    pub losses: LossList,
    pub warnings: u64,
    /// By name.
    pub(super) surveyed: Vec<SurveyedBucket>,
    pub(super) users: VolumeDigest,
    blobs: u64,
    blob_bytes: u64,
    record_bytes: u64,
    /// The time of the newest version, and its bucket and key.
    newest: Option<(u64, String)>,
}

/// A bucket that can be brought.
#[derive(Clone, Default, Debug)]
pub(super) struct SurveyedBucket {
    pub name: String,
    pub settings: TranslatedSettings,
    /// Of its keys.
    pub digest: VolumeDigest,
    pub versions: u64,
    pub bytes: u64,
    pub losses: u64,
}

struct Surveyor<'a> {
    source: &'a VolumeSource,
    observer: &'a VolumeObserver,
    survey: VolumeSurvey,
    bytes_by_parity: BTreeMap<usize, u64>,
    shown: Instant,
}

impl VolumeSource {
    /// Tells `observer` of each finding. It writes nothing, and needs no store.
    pub async fn survey(&self, observer: &VolumeObserver) -> VolumeSurvey {
        self.survey_part(&BTreeSet::new(), true, observer).await
    }

    /// All buckets, if `buckets` is empty.
    pub(super) async fn survey_part(&self, buckets: &BTreeSet<String>, with_users: bool, observer: &VolumeObserver) -> VolumeSurvey {
        let mut surveyor =
            Surveyor { source: self, observer, survey: VolumeSurvey::default(), bytes_by_parity: BTreeMap::new(), shown: now() };
        let volume = self.volume.clone();
        for found in compute(move || Vec::from_iter(volume.buckets())).await {
            match found {
                Ok(name) if buckets.is_empty() || buckets.contains(&name) => surveyor.bucket(name).await,
                Err(finding) if buckets.is_empty() || buckets.contains(&finding.place) => {
                    surveyor.note(&VolumeFinding::of_reader(&finding))
                }
                _ => {}
            }
        }
        if with_users {
            surveyor.users().await;
        }
        surveyor.drives().await;
        let parity = surveyor.bytes_by_parity.iter().max_by_key(|(_, bytes)| **bytes).map(|(parity, _)| *parity);
        VolumeSurvey { parity, ..surveyor.survey }
    }
}

impl VolumeSurvey {
    /// Fails with the text for the operator if something stops the conversion, or if the digest of the losses is not among `accepted`.
    pub fn verdict(&self, accepted: &[String]) -> Result<(), String> {
        if self.stops > 0 {
            return Err(format!(
                "{} on MinIO's drives cannot be read: see the lines that begin with `cannot be read`. Correct that, or start MinIO again, \
                 and move its data with `keepstone import URL`",
                count(self.stops, "item")
            ));
        }
        // The store refuses versions from the future. They are no loss to accept: under a clock that is far behind, that is all of them.
        let clock_ms = wall_ms();
        if let Some((newest_ms, place)) = &self.newest
            && newest_ms.saturating_sub(clock_ms) > REPLICA_LEAD_MS_MAX
        {
            return Err(format!(
                "not started: this machine's clock shows {}, but MinIO has dated {place:?} over a day later, at {}. Set the clock, and \
                 start again. If the clock is right, start MinIO, copy that object onto itself, and delete the misdated version",
                format_time(clock_ms),
                format_time(*newest_ms)
            ));
        }
        self.losses.require(accepted)
    }

    /// What the shards need on all drives together, under a code of `data` and `parity` shards. It includes no reserves.
    pub fn shard_bytes(&self, data: usize, parity: usize) -> u64 {
        let on_each = self.blob_bytes.div_ceil(data.max(1) as u64).saturating_add(self.blobs.saturating_mul(SHARD_OVERHEAD_BYTES_MAX));
        on_each.saturating_mul((data + parity) as u64)
    }

    /// What one replica of all metadata needs, with the small objects that are stored in it.
    pub fn metadata_bytes(&self) -> u64 {
        self.record_bytes.saturating_mul(METADATA_FACTOR)
    }
}

impl Surveyor<'_> {
    fn note(&mut self, finding: &VolumeFinding) {
        match finding.severity {
            Severity::Stop => self.survey.stops += 1,
            Severity::Loss => self.survey.losses.add(&finding.to_string()),
            Severity::Warning => self.survey.warnings += 1,
        }
        (self.observer)(VolumeEvent::Finding(finding));
    }

    async fn bucket(&mut self, name: String) {
        let losses_before = self.survey.losses.count();
        let settings = self.settings(&name).await;
        let mut bucket = SurveyedBucket { name, settings, ..SurveyedBucket::default() };
        let is_allowed = gateway::is_bucket_name(&bucket.name);
        let mut has_classes = false;
        let mut walk = self.source.volume.keys(&bucket.name, None);
        loop {
            let mut versions = 0;
            let (rest, step) = take(walk, move |found| {
                versions += found.as_ref().map_or(1, |key| key.versions.len().max(1));
                versions >= STEP_VERSIONS
            })
            .await;
            if step.is_empty() {
                break;
            }
            walk = rest;
            for found in step {
                match found {
                    Ok(key) => {
                        digest_of(&key).into_iter().for_each(|digest| bucket.digest.add(digest.0));
                        has_classes |= self.count_stored(&key);
                        if is_allowed {
                            self.count_copies(&mut bucket, &key);
                        }
                    }
                    Err(finding) => self.note(&VolumeFinding::of_reader(&finding).in_bucket(&bucket.name)),
                }
            }
            self.show_progress();
        }
        self.survey.digest.add(bucket.digest.0);
        if !is_allowed {
            return self.note(
                &VolumeFinding::new(Severity::Loss, "the whole bucket, because none can have this name here").in_bucket(&bucket.name),
            );
        }
        if has_classes {
            self.note(
                &VolumeFinding::new(Severity::Warning, "all its objects are STANDARD here, whatever their class").in_bucket(&bucket.name),
            );
        }
        bucket.losses = self.survey.losses.count() - losses_before;
        self.survey.buckets += 1;
        self.survey.surveyed.push(bucket);
    }

    async fn settings(&mut self, bucket: &str) -> TranslatedSettings {
        let volume = self.source.volume.clone();
        let name = bucket.to_owned();
        self.survey.digest.add(bucket);
        let stored = match compute(move || volume.bucket_settings(&name)).await {
            Ok(stored) => stored.unwrap_or_default(),
            Err(finding) => {
                self.note(&VolumeFinding::of_reader(&finding).in_bucket(bucket));
                return TranslatedSettings::unknown();
            }
        };
        // MinIO seals the remotes of a bucket anew by itself.
        for (name, document) in stored.documents.iter().filter(|(name, _)| !name.starts_with("BucketTargets")) {
            self.survey.digest.add(name);
            self.survey.digest.add(document);
        }
        let (settings, findings) = TranslatedSettings::new(bucket, &stored);
        findings.iter().for_each(|finding| self.note(finding));
        settings
    }

    /// Counts what the key holds on MinIO's drives. Returns whether a version has a storage class.
    fn count_stored(&mut self, key: &Key) -> bool {
        let mut has_class = false;
        for version in &key.versions {
            let Content::Object(object) = &version.content else { continue };
            let code = object.code();
            let bytes = object.stored_bytes().div_ceil(code.data as u64).saturating_mul(code.total() as u64);
            self.survey.minio_bytes = self.survey.minio_bytes.saturating_add(bytes);
            let of_parity = self.bytes_by_parity.entry(code.parity).or_default();
            *of_parity = of_parity.saturating_add(bytes);
            has_class |= object.headers.iter().any(|(name, value)| name == "x-amz-storage-class" && value != b"STANDARD");
        }
        has_class
    }

    /// Counts what the key will hold here, and names the rest.
    fn count_copies(&mut self, bucket: &mut SurveyedBucket, key: &Key) {
        let judged = VolumeKey::new(&bucket.name, key);
        judged.findings.iter().for_each(|finding| self.note(finding));
        let survey = &mut self.survey;
        survey.keys += u64::from(!judged.versions.is_empty());
        for (entry, file) in &judged.versions {
            bucket.versions += 1;
            bucket.bytes = bucket.bytes.saturating_add(entry.size);
            survey.versions += 1;
            survey.bytes = survey.bytes.saturating_add(entry.size);
            if survey.newest.as_ref().is_none_or(|(newest_ms, _)| entry.modified_ms > *newest_ms) {
                survey.newest = Some((entry.modified_ms, format!("{}/{}", bucket.name, entry.key)));
            }
            let headers = file.headers.iter().map(|(name, value)| name.as_str().len() + value.len());
            let tags = file.tags.iter().map(|(name, value)| name.len() + value.len());
            survey.record_bytes += RECORD_BYTES + (entry.key.len() + headers.chain(tags).sum::<usize>()) as u64;
            let parts = file.part_bytes().len() as u64;
            if parts == 0 && entry.size <= INLINE_BYTES_MAX as u64 {
                survey.record_bytes += entry.size;
            } else {
                // Each part ends with a blob that is not full.
                survey.blobs += entry.size / BLOB_BYTES as u64 + parts.max(1);
                survey.blob_bytes = survey.blob_bytes.saturating_add(entry.size);
            }
        }
    }

    /// Also the settings of the server, which decide who may do what.
    async fn users(&mut self) {
        let users = VolumeUsers::read(self.source).await;
        users.findings.iter().for_each(|finding| self.note(finding));
        self.survey.users = users.digest;
        self.survey.digest.add(users.digest.0);
        let volume = self.source.volume.clone();
        match compute(move || volume.server_settings()).await {
            Ok(json) => json.iter().flat_map(|json| server_findings(json)).for_each(|finding| self.note(&finding)),
            Err(finding) => self.note(&VolumeFinding::of_reader(&finding)),
        }
    }

    /// Comes last, when the reader has met all damage that other drives make up for.
    async fn drives(&mut self) {
        const UPLOADS: &str = "multipart/";
        let volume = self.source.volume.clone();
        let first = compute(move || volume.keys(".minio.sys", Some(UPLOADS)).next()).await;
        if matches!(first, Some(Ok(key)) if key.name.starts_with(UPLOADS)) {
            self.note(&VolumeFinding::new(
                Severity::Warning,
                "unfinished multipart uploads are not brought: their clients must begin again",
            ));
        }
        for drive in self.source.volume.drives() {
            let why = match (drive.state, drive.first_fault) {
                (DriveState::Unused(error), _) => format!("is not read, because its format.json is missing or unusable: {error}"),
                (_, Some(fault)) => format!("has damage, such as {fault}"),
                _ => continue,
            };
            self.note(&VolumeFinding::new(Severity::Warning, format!("the drive {:?} {why}", drive.name)));
        }
    }

    fn show_progress(&mut self) {
        if now().saturating_duration_since(self.shown) >= PROGRESS_EVERY {
            self.shown = now();
            let VolumeSurvey { versions, bytes, .. } = self.survey;
            let progress = VolumeProgress { stage: VolumeStage::Survey, versions, bytes, versions_total: 0, bytes_total: 0, left: None };
            (self.observer)(VolumeEvent::Progress(&progress));
        }
    }
}
