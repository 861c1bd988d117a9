//! The scan for stored keys and policies with a leading slash. [`rule`](super::rule) says which node runs it, and when.
//!
//! Keys are sorted, so one short listing with the prefix `/` answers for a bucket of any size. The partitions first count what a thousand
//! buckets hold in one query, and empty buckets are not listed. The root group is asked once for each bucket's settings.
//!
//! Always holds: the scan ends as clean only after every part has answered. A failed try is repeated for the buckets that remain.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use control::Bucket;
use control::settings::{SettingsInForce, SlashCheck};
use futures::StreamExt;
use metadata::usage::UsageCounts;
use metadata::{ListedVersion, UploadQuery, VersionQuery};
use protocol::{BucketId, GroupId};
use runtime::time::{Backoff, Instant, now, since, sleep};

use super::policies;
use super::rule::{SCAN_WAIT, SlashRule, is_own, is_own_check_in_force};
use crate::Cluster;
use crate::buckets::logging::Log;
use crate::buckets::reference;

/// Buckets that are listed and counted together.
const PAGE_BUCKETS_MAX: u32 = 1000;
/// Buckets that are scanned at once. Reads that overlap share the round trips of their Raft group.
const CONCURRENT_BUCKETS_MAX: usize = 16;
const READ_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_PAUSES: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(10));
/// The other nodes leave the cluster's scan to the root leader for this long. Its own S3 port may be closed.
const LEADER_WAIT: Duration = Duration::from_secs(60);
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Why a try ended before the last bucket.
enum ScanStop {
    Found(String),
    Failed(String),
}

/// Scans for this node alone whenever it has the setting and the cluster has none, for ever.
pub(crate) async fn for_node(cluster: Cluster, rule: Arc<SlashRule>) {
    loop {
        rule.live.until(is_own).await;
        let scanning = async {
            let check = Box::pin(scan(&cluster, &rule)).await;
            rule.own_check.send_replace(check);
            std::future::pending::<()>().await;
        };
        runtime::select! {
            () = rule.live.until(|settings| !is_own_check_in_force(settings)) => {}
            () = scanning => {}
        }
        rule.own_check.send_replace(SlashCheck::Checking);
        rule.failure.send_replace(None);
    }
}

/// See [`Gateway::scan_for_cluster`](crate::Gateway::scan_for_cluster). Each write of the settings makes it begin anew, because the setting
/// may have been off in between.
pub(crate) async fn for_cluster<F: Future<Output = Result<(), String>>>(
    cluster: &Cluster,
    rule: &SlashRule,
    leads_root: impl Fn() -> bool,
    ask_nodes: impl Fn(u64) -> F,
) {
    // A start also looks again at a stored finding, which the operator may have mended.
    let first_revision = rule.live.in_force().row.revision;
    let is_due = |settings: &SettingsInForce| match settings.row.slash_check {
        _ if !settings.behaviour.drop_leading_slash || is_own(settings) => false,
        SlashCheck::Checking => true,
        SlashCheck::Found(_) => settings.row.revision == first_revision,
        SlashCheck::Passed => false,
    };
    loop {
        let settings = rule.live.in_force();
        let revision = settings.row.revision;
        let scanning = async {
            if is_due(&settings) {
                let begun = now();
                while !leads_root() && since(begun) < LEADER_WAIT {
                    sleep(LEADER_POLL_INTERVAL).await;
                }
                Box::pin(scan_and_store(cluster, rule, revision, &ask_nodes)).await;
            }
            std::future::pending::<()>().await;
        };
        runtime::select! {
            () = rule.live.until(|settings| settings.row.revision != revision) => {}
            () = scanning => {}
        }
        rule.failure.send_replace(None);
    }
}

/// Waits for the nodes' literal writes, scans, and stores the result unless the settings have changed since `revision`.
async fn scan_and_store<F: Future<Output = Result<(), String>>>(
    cluster: &Cluster,
    rule: &SlashRule,
    revision: u64,
    ask_nodes: &impl Fn(u64) -> F,
) {
    let begun = now();
    let mut pauses = RETRY_PAUSES;
    while let Err(awaited) = ask_nodes(revision).await {
        // The nodes need a moment to confirm, and requests should wait for that instead of failing.
        if since(begun) >= SCAN_WAIT {
            note_failure(rule, awaited);
        }
        sleep(pauses.next_pause()).await;
    }
    let check = scan(cluster, rule).await;
    while let Err(error) = cluster.control.store_slash_check(revision, &check, deadline()).await {
        note_failure(rule, format!("cannot store its result: {error}"));
        sleep(pauses.next_pause()).await;
    }
}

/// Scans until it has an answer.
async fn scan(cluster: &Cluster, rule: &SlashRule) -> SlashCheck {
    let mut clean_buckets = BTreeSet::new();
    let mut pauses = RETRY_PAUSES;
    loop {
        match scan_store(cluster, &mut clean_buckets).await {
            Ok(()) => {
                tracing::info!(buckets = clean_buckets.len(), "no key or policy has a leading slash, so it is dropped from requests");
                return SlashCheck::Passed;
            }
            Err(ScanStop::Found(found)) => {
                tracing::error!("refusing requests for keys with a leading slash, because {found}. See `keepstone status`");
                return SlashCheck::Found(found);
            }
            Err(ScanStop::Failed(failure)) => note_failure(rule, failure),
        }
        sleep(pauses.next_pause()).await;
    }
}

/// An outage is logged once. `keepstone status` has the latest cause.
fn note_failure(rule: &SlashRule, failure: String) {
    if rule.failure.borrow().is_none() {
        tracing::warn!("requests for keys with a leading slash get 503 until the scan for such keys succeeds: {failure}");
    }
    rule.failure.send_replace(Some(failure));
}

/// One try. It skips `clean_buckets`, and adds to them.
async fn scan_store(cluster: &Cluster, clean_buckets: &mut BTreeSet<BucketId>) -> Result<(), ScanStop> {
    let directory = cluster.control.directory_now(deadline()).await.map_err(failed("the policies"))?;
    // A recovered root group may lack policies, which the operator puts back before confirming it.
    directory.trusted().map_err(failed("the policies"))?;
    if let Some(policy) = policies::in_directory(&directory).into_iter().next() {
        return Err(ScanStop::Found(policy.finding));
    }
    let mut after = String::new();
    loop {
        let mut page = cluster.control.list_buckets(&after, PAGE_BUCKETS_MAX, deadline()).await.map_err(failed("the list of buckets"))?;
        let Some(last) = page.last() else { return Ok(()) };
        after.clone_from(&last.name);
        page.retain(|bucket| !clean_buckets.contains(&bucket.id));
        let references = Vec::from_iter(page.iter().map(reference));
        let counts = cluster.metadata.walks().usage_of_buckets(&references, deadline()).await;
        let scans = futures::stream::iter(page.into_iter().zip(counts)).map(|(bucket, counts)| scan_bucket(cluster, bucket, counts));
        let mut scans = scans.buffered(CONCURRENT_BUCKETS_MAX);
        while let Some(scanned) = scans.next().await {
            clean_buckets.insert(scanned?);
        }
    }
}

/// Returns the bucket's id if it is clean. `counts` is what it holds, or a partition that did not tell.
async fn scan_bucket(cluster: &Cluster, bucket: Bucket, counts: Result<UsageCounts, GroupId>) -> Result<BucketId, ScanStop> {
    let name = &bucket.name;
    scan_settings(cluster, name).await?;
    let what = format!("the keys of bucket {name}");
    let counts = counts.map_err(|partition| format!("partition {partition} does not answer")).map_err(failed(&what))?;
    let reference = reference(&bucket);
    // Uploads come first: one that completes between the two listings then shows in the second.
    if counts.is_partial || counts.uploads > 0 {
        let query = UploadQuery { prefix: "/".to_owned(), max: 1, ..UploadQuery::default() };
        let page = cluster.metadata.list_uploads(&reference, query, deadline()).await.map_err(failed(&what))?;
        if let Some(upload) = page.uploads.first() {
            return Err(ScanStop::Found(format!("bucket {name} has an unfinished upload of {:?}", upload.key)));
        }
    }
    if counts.is_partial || counts.uploads > 0 || counts.versions.objects > 0 || counts.breakdown.delete_markers > 0 {
        let query = VersionQuery { prefix: "/".to_owned(), max: 1, ..VersionQuery::default() };
        let page = cluster.metadata.list_versions(&reference, query, deadline()).await.map_err(failed(&what))?;
        if let Some(entry) = page.entries.first() {
            let (kind, key) = match entry {
                ListedVersion::Object { key, .. } | ListedVersion::Prefix(key) => ("the key", key),
                ListedVersion::Marker { key, .. } | ListedVersion::RankedMarker { key, .. } => ("a delete marker of", key),
            };
            return Err(ScanStop::Found(format!("bucket {name} has {kind} {key:?}")));
        }
    }
    Ok(bucket.id)
}

async fn scan_settings(cluster: &Cluster, name: &str) -> Result<(), ScanStop> {
    let view = match cluster.control.bucket_view_now(name, deadline()).await {
        // It was deleted since it was listed, or is still being created.
        Err(control::Error::NoSuchBucket) => return Ok(()),
        fetched => fetched.map_err(failed(&format!("the settings of bucket {name}")))?,
    };
    if let Some(fault) = view.access.policy.as_deref().and_then(policies::fault) {
        return Err(ScanStop::Found(format!("the policy of bucket {name} {fault}")));
    }
    // The store itself would write such keys after the scan.
    match Log::of(&view).filter(|log| log.logging.prefix.starts_with('/')) {
        Some(log) => Err(ScanStop::Found(format!("bucket {name} writes its access log under the prefix {:?}", log.logging.prefix))),
        None => Ok(()),
    }
}

fn failed<E: std::fmt::Display>(what: &str) -> impl FnOnce(E) -> ScanStop {
    move |error| ScanStop::Failed(format!("cannot read {what}: {error}"))
}

fn deadline() -> Instant {
    now() + READ_TIMEOUT
}
