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
use metadata::inline_footprint_bytes;
use minio_volume::{Content, DriveState, Key};
use node_local::plural::count;
use protocol::encryption::encrypted_bytes;
use protocol::limits::{BLOB_BYTES, INLINE_BYTES_MAX};
use remote::format_time;
use remote::replica::REPLICA_LEAD_MS_MAX;
use runtime::task::compute;
use runtime::time::{Instant, now, wall_ms};
use std::collections::{BTreeMap, BTreeSet};

/// One blocking step reads about this many versions.
const STEP_VERSIONS: usize = 1024;
/// Of a version in the store's metadata, without its key, headers and body.
const RECORD_BYTES: u64 = 400;
/// What a record needs to name one blob.
const BLOB_REFERENCE_BYTES: u64 = 80;
/// A shard has a header of at most two sectors of 512 bytes, padding of less than one, and 32 bytes in the index of its slot.
const SHARD_OVERHEAD_BYTES: u64 = 2 << 10;
/// A busy Raft log has up to four segments of 16 MiB more than an empty one.
const LOG_GROWTH_BYTES_MAX: u64 = 64 << 20;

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
    /// How many users, groups and service accounts can be brought, in words. `None` if they were not read, or cannot be trusted.
    pub(super) user_counts: Option<String>,
    blobs: u64,
    blob_bytes: u64,
    /// Of all records and inline bodies, as the log and the metadata copy hold them.
    row_bytes: u64,
    /// Of the database pages that hold the same.
    page_bytes: u64,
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
        let on_each = self.blob_bytes.div_ceil(data.max(1) as u64).saturating_add(self.blobs.saturating_mul(SHARD_OVERHEAD_BYTES));
        on_each.saturating_mul((data + parity) as u64)
    }

    /// What one replica of all metadata needs, with the small objects that are stored in it.
    pub fn metadata_bytes(&self) -> u64 {
        // A database is compacted only once a quarter of its file is free.
        self.page_bytes + self.page_bytes / 3 + self.row_bytes.min(LOG_GROWTH_BYTES_MAX)
    }

    /// What one metadata copy needs.
    pub fn metadata_copy_bytes(&self) -> u64 {
        self.row_bytes
    }

    /// Counts the space of one version. `text_bytes` are those of its key, headers and tags. `parts` is 0 if it was put whole.
    fn count_space(&mut self, text_bytes: u64, body_bytes: u64, parts: u64) {
        self.row_bytes += RECORD_BYTES + text_bytes;
        // The tables round a large record up to a power of two, which can double it.
        self.page_bytes += RECORD_BYTES + 2 * text_bytes;
        if parts == 0 && body_bytes <= INLINE_BYTES_MAX as u64 {
            // The few bytes that encryption adds can decide whether two bodies share a page.
            let sealed_bytes = encrypted_bytes(body_bytes);
            self.row_bytes += sealed_bytes;
            self.page_bytes += inline_footprint_bytes(body_bytes as usize).max(inline_footprint_bytes(sealed_bytes as usize)) as u64;
        } else {
            // Each part ends with a blob that is not full.
            let blobs = body_bytes / BLOB_BYTES as u64 + parts.max(1);
            self.blobs += blobs;
            self.blob_bytes = self.blob_bytes.saturating_add(body_bytes);
            self.row_bytes += blobs * BLOB_REFERENCE_BYTES;
            self.page_bytes += blobs * BLOB_REFERENCE_BYTES;
        }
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
            let text_bytes = entry.key.len() + headers.chain(tags).sum::<usize>();
            survey.count_space(text_bytes as u64, entry.size, file.part_bytes().len() as u64);
        }
    }

    /// Also the settings of the server, which decide who may do what.
    async fn users(&mut self) {
        let users = VolumeUsers::read(self.source).await;
        users.findings.iter().for_each(|finding| self.note(finding));
        self.survey.users = users.digest;
        self.survey.user_counts = users.describe_counts(self.source.root_user.as_deref());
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

#[cfg(test)]
mod tests {
    use super::*;

    /// The MiB of one replica and one copy.
    fn estimate_mib(objects: u64, body_bytes: u64) -> u64 {
        let mut survey = VolumeSurvey::default();
        (0..objects).for_each(|_| survey.count_space(60, body_bytes, 0));
        (survey.metadata_bytes() + survey.metadata_copy_bytes()) >> 20
    }

    #[test]
    fn the_estimate_for_small_objects_is_a_little_above_what_real_conversions_took() {
        // Without the 48 MiB of an empty drive.
        for (objects, body_bytes, measured_mib) in [(100_000, 4096, 976), (6000, 8192, 147)] {
            let mib = estimate_mib(objects, body_bytes);
            assert!((measured_mib..measured_mib * 5 / 4).contains(&mib), "{mib} MiB for {objects} objects");
        }
    }

    #[test]
    fn the_estimate_for_small_shards_is_a_little_above_what_a_real_conversion_took() {
        let mut survey = VolumeSurvey::default();
        (0..3000).for_each(|_| survey.count_space(60, 10_000, 0));
        let mib = survey.shard_bytes(1, 0) >> 20;
        assert!((31..38).contains(&mib), "{mib} MiB");
    }

    #[test]
    fn a_body_that_shares_no_page_counts_with_the_whole_page() {
        assert!(estimate_mib(100_000, 2280) > estimate_mib(100_000, 2048) * 4 / 3);
    }
}
