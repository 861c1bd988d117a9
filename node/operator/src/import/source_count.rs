//! Checks the source's listing against the source's own count, where it keeps one. Only that shows keys which every listing hides.
//!
//! Always holds: a count of MinIO confirms a listing only if MinIO has read every folder since the import began. No earlier time will
//! do, because no listing shows when a hidden key was written.

use super::gap::{AcceptedGaps, ImportGap};
use super::obstacle::{Attempt, ImportObstacle, retry};
use super::pass::BucketPass;
use http::Method;
use node_local::plural::count;
use remote::{Client, Error, Request};
use runtime::time::{Instant, now, sleep};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// By default MinIO begins a scan every minute. One that takes longer than this is not waited for.
const SCAN_WAIT: Duration = Duration::from_secs(90);
/// MinIO reads a small folder only in every 16th scan, and the first scan that ends may have begun too early.
const SCANS: usize = 17;
const ASK_EVERY: Duration = Duration::from_secs(1);
/// A bucket takes about 1 KiB.
const ANSWER_BYTES_MAX: usize = 256 << 20;

/// What a listing of the source showed.
#[derive(Clone, Copy, Default)]
pub(super) struct ListedCounts {
    /// Also those that have only delete markers.
    pub keys: u64,
    /// Without delete markers.
    pub versions: u64,
}

/// One for all buckets of an import.
#[derive(Default)]
pub(super) struct SourceCount {
    is_minio: bool,
    /// MinIO's time at its first answer about scans. This and the next count milliseconds since 1970.
    begun_ms: Option<u64>,
    /// The ends of the first [`SCANS`] that were seen since.
    scans_ms: BTreeSet<u64>,
    /// Until when to wait for the next scan.
    deadline: Option<Instant>,
    latest: MinioUsage,
    /// The listings that [`Self::check_deferred`] will check.
    deferred: Vec<(Arc<BucketPass>, ListedCounts)>,
}

/// The part of MinIO's `metrics` about its scanner.
#[derive(Deserialize)]
struct MinioScanner {
    collected: String,
    /// Of the last 16 scans.
    cycle_complete_times: Option<Vec<String>>,
}

/// The answer to MinIO's `datausageinfo`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct MinioUsage {
    last_update: String,
    buckets_usage_info: Option<BTreeMap<String, MinioBucketUsage>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct MinioBucketUsage {
    /// Of keys.
    objects_count: u64,
}

impl SourceCount {
    /// Call it before the bucket is copied, so that MinIO can renew its count meanwhile.
    pub(super) async fn begin(&mut self, pass: &BucketPass) {
        if pass.source.is_minio && !self.is_minio {
            pass.accepted.remark(super::minio::LEADING_SLASH_REMARK);
        }
        self.is_minio |= pass.source.is_minio;
        if pass.compares && pass.source.is_minio && self.begun_ms.is_none() {
            // `check` asks again, and reports a failure.
            let _ = self.fetch_scans(pass).await;
        }
    }

    /// Reports a gap unless the source's count confirms `listed`, or the source keeps none.
    pub(super) async fn check(&mut self, pass: &Arc<BucketPass>, listed: ListedCounts) -> Attempt<()> {
        if !pass.source.is_minio {
            check_ceph(pass, listed.versions).await?;
        } else if pass.accepted.counts_later() {
            self.deferred.push((pass.clone(), listed));
        } else {
            self.check_minio(pass, listed).await;
        }
        Ok(())
    }

    /// Does what [`Self::check`] has put off.
    pub(super) async fn check_deferred(&mut self, accepted: &AcceptedGaps) {
        if !self.deferred.is_empty() {
            accepted.remark("Keep MinIO running and unchanged until this command exits with 0: it may have keys that it does not list.");
        }
        for (pass, listed) in std::mem::take(&mut self.deferred) {
            self.check_minio(&pass, listed).await;
        }
    }

    async fn check_minio(&mut self, pass: &BucketPass, listed: ListedCounts) {
        // Only a listed key hides others.
        if listed.keys == 0 || (self.is_current() && self.keys_of(pass) == listed.keys) {
            return;
        }
        let failure = self.await_usage(pass, listed.keys).await.err();
        let counted = self.keys_of(pass);
        let figures = format!("MinIO counts {} and lists {}", count(counted, "key"), listed.keys);
        if counted > listed.keys {
            let remedy = "Find them on its drives, as the manual's page on imports shows, and copy them with any client";
            let lag = "After deletions its count lags: then run the command again later";
            pass.gap(ImportGap::Hidden, None, &format!("{figures}: it hides a key a/b behind a key a. {remedy}. {lag}"));
        } else if let Some(obstacle) = failure {
            let why = format!("MinIO hides a key a/b behind a key a, and its count of keys cannot be checked: {obstacle}");
            pass.gap(ImportGap::Uncounted, None, &format!("{why}. Allow this key pair admin:DataUsageInfo and admin:ServerInfo"));
        } else if counted < listed.keys || !self.is_current() {
            let scans = format!("It has ended {} of the {SCANS} scans that renew it", self.scans_ms.len());
            let remedy = "Run the command again, or look for them on its drives, as the manual's page on imports shows";
            let why = "its count may be out of date, so hidden keys are not ruled out";
            pass.gap(ImportGap::Uncounted, None, &format!("{figures}: {why}. {scans}. {remedy}"));
        }
    }

    /// The buckets that the source counts beyond those `listed`. There may be more unless the count [is current](Self::is_current).
    pub(super) async fn fetch_unlisted_buckets(&mut self, source: &Client, listed: &[String]) -> Vec<String> {
        if self.is_minio
            && let Ok(usage) = fetch_usage(source).await
        {
            self.latest = usage;
        }
        let (listed, mut unlisted) = (BTreeSet::from_iter(listed), Vec::new());
        for name in self.latest.buckets_usage_info.iter().flat_map(BTreeMap::keys).filter(|name| !listed.contains(name)) {
            // The count keeps a deleted bucket until the next scan.
            if !source.send(Request::new(Method::HEAD, name, "")).await.is_err_and(|error| error.status() == Some(404)) {
                unlisted.push(name.clone());
            }
        }
        unlisted
    }

    /// Returns once the count is current or too high, or MinIO scans too slowly. A pass that has failed anyway does not wait.
    async fn await_usage(&mut self, pass: &BucketPass, listed: u64) -> Attempt<()> {
        loop {
            let scans = self.fetch_scans(pass).await;
            self.latest = fetch_usage(pass.source.client()).await?;
            scans?;
            // After deletions a count that is too high may still fall. That is worth the wait if the writers have gone on.
            let is_too_high = !self.scans_ms.is_empty() && self.keys_of(pass) > listed;
            let is_decided = self.is_current() || (is_too_high && !pass.accepted.counts_later());
            let is_needless = pass.accepted.contains(ImportGap::Uncounted) || pass.log.report().failed > 0;
            if is_decided || is_needless || self.deadline.is_none_or(|deadline| now() >= deadline) {
                return Ok(());
            }
            if pass.log.is_first("source count") {
                let scans = count((SCANS + 1 - self.scans_ms.len()) as u64, "more scan");
                pass.accepted.remark(&format!(
                    "Waiting for MinIO to count its keys anew, which shows hidden ones. That takes {scans}, by default one a minute. \
                     `--accept uncounted` skips it."
                ));
            }
            sleep(ASK_EVERY).await;
        }
    }

    async fn fetch_scans(&mut self, pass: &BucketPass) -> Attempt<()> {
        let request = || Request::new(Method::GET, "minio", "admin/v3/metrics").query("n", "1").query("types", "1");
        let metrics: serde_json::Value = fetch(pass.source.client(), request).await?;
        let scanner = MinioScanner::deserialize(&metrics["aggregated"]["scanner"]).map_err(|_| unknown_form())?;
        let collected_ms = remote::parse_time(&scanner.collected).ok_or_else(unknown_form)?;
        let ends_ms = Vec::from_iter(scanner.cycle_complete_times.iter().flatten().filter_map(|time| remote::parse_time(time)));
        if self.note_scans(collected_ms, &ends_ms) {
            self.deadline = Some(now() + SCAN_WAIT);
        }
        Ok(())
    }

    /// Returns whether the answer is the first, or has a new scan that counts.
    fn note_scans(&mut self, collected_ms: u64, ends_ms: &[u64]) -> bool {
        let before = (self.begun_ms, self.scans_ms.len());
        // The node that scans may have another clock than the one that answers.
        let begun_ms = *self.begun_ms.get_or_insert_with(|| ends_ms.iter().copied().fold(collected_ms, u64::max));
        self.scans_ms.extend(ends_ms.iter().filter(|end_ms| **end_ms > begun_ms));
        self.scans_ms = self.scans_ms.iter().copied().take(SCANS).collect();
        before != (self.begun_ms, self.scans_ms.len())
    }

    /// MinIO also renews the time of its count in the middle of a scan, so that alone proves nothing.
    pub(super) fn is_current(&self) -> bool {
        remote::parse_time(&self.latest.last_update).is_some_and(|updated_ms| self.scans_ms.range(..updated_ms).count() >= SCANS)
    }

    fn keys_of(&self, pass: &BucketPass) -> u64 {
        let buckets = self.latest.buckets_usage_info.as_ref();
        buckets.and_then(|buckets| buckets.get(pass.destination.name())).map_or(0, |bucket| bucket.objects_count)
    }
}

async fn fetch_usage(source: &Client) -> Attempt<MinioUsage> {
    fetch(source, || Request::new(Method::GET, "minio", "admin/v3/datausageinfo")).await
}

async fn fetch<T: DeserializeOwned>(source: &Client, request: impl Fn() -> Request<'static>) -> Attempt<T> {
    let bytes = retry(|| async {
        source.send(request()).await.map_err(ImportObstacle::Source)?.bytes(ANSWER_BYTES_MAX).await.map_err(ImportObstacle::Source)
    });
    serde_json::from_slice(&bytes.await?).map_err(|_| unknown_form())
}

fn unknown_form() -> ImportObstacle {
    ImportObstacle::failed("the answer has an unknown form")
}

/// Ceph's index counts versions and the parts of unfinished uploads. Newer releases send the count only for `read-stats`.
async fn check_ceph(pass: &BucketPass, listed: u64) -> Attempt<()> {
    let request = || Request::new(Method::HEAD, pass.destination.name(), "").query("read-stats", "true");
    let counted = match retry(|| pass.source.send(request())).await {
        Err(ImportObstacle::Source(Error::Refused { status: 400..=499 | 501, .. })) => None,
        answer => answer?.header("x-rgw-object-count").and_then(|text| text.parse::<u64>().ok()),
    };
    if counted.is_none() && pass.source.is_ceph {
        pass.gap(ImportGap::Uncounted, None, "Ceph did not send its count of versions, the header X-RGW-Object-Count of HeadBucket");
    } else if let Some(counted) = counted.filter(|counted| *counted > listed) {
        let remedy = "It also counts the parts of unfinished uploads: abort those, and run `radosgw-admin bucket check`";
        pass.gap(ImportGap::Hidden, None, &format!("Ceph counts {} and lists {listed}. {remedy}", count(counted, "version")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_is_current_only_after_17_scans_that_ended_during_the_import() {
        let is_current = |answers: &[std::ops::Range<u64>], updated_s: u64| {
            let latest = MinioUsage { last_update: remote::format_time(updated_s * 1000), buckets_usage_info: None };
            let mut source_count = SourceCount { latest, ..SourceCount::default() };
            answers.iter().for_each(|ends| _ = source_count.note_scans(100_000, &Vec::from_iter(ends.clone().map(|end_s| end_s * 1000))));
            source_count.is_current()
        };
        assert!(is_current(&[0..0, 101..117, 102..118], 118));
        assert!(!is_current(&[0..0, 101..117, 102..118], 117), "the count is older than the last scan");
        assert!(!is_current(&[0..0, 101..117, 101..117], 100_000), "a slow scan does not end by waiting");
        assert!(!is_current(&[0..0, 80..96, 90..106], 118), "a restarted MinIO shows its earlier scans late");
        assert!(!is_current(&[90..106, 102..118], 118), "the first answer's scans are over, whatever their times");
    }
}
