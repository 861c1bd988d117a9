//! Counts the object versions that only [replicas which were set aside](node_recovery::set_aside) still name.
//!
//! Always holds: a replica that cannot be counted is reported as such, never as empty.

use super::{Error, Operator};
use consensus::ReplicaPlace;
use control::rows::recoveries::RecoveryNumbers;
use control::{Bucket, DivergedReplica, Membership};
use futures::{StreamExt, TryStreamExt};
use metadata::{BucketRef, ListedVersion, VersionQuery};
use node_health::missed_restores::MissedRestore;
use node_local::plural::count;
use node_recovery::set_aside::{KeptVersion, fetch_newest_versions, fetch_replicas};
use protocol::{GroupId, ROOT, WriterId};
use runtime::time::{Backoff, now, sleep};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

/// The longest wait for one answer, and for a node to read a whole replica.
const WAIT: Duration = Duration::from_secs(10);
const READ_WAIT: Duration = Duration::from_mins(5);
/// Nodes or keys that are asked about at a time.
const ASKED_AT_ONCE: usize = 16;
/// The pauses before a key is asked about again.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
/// Versions in a page of the listing of one key.
const PAGE_VERSIONS: u32 = 100;

/// What the store lacks of the metadata that was set aside.
#[derive(Clone, Debug, Default)]
pub struct SetAsideObjects {
    /// Object versions, each counted once. Those that clients have deleted since are among them.
    pub versions: u64,
    /// There may be more than `versions`.
    pub is_lower_bound: bool,
    /// The replicas to export: each adds versions to those before it, or could not be counted.
    pub replicas: Vec<(GroupId, ReplicaPlace)>,
    /// For people: a sentence without a full stop about each of those replicas, and about each node that could not be asked.
    pub findings: Vec<String>,
}

impl Operator {
    /// Compares the store with the replicas that its `unconfirmed` recoveries, and all unconfirmed divergences and missed restores, have
    /// left behind. It changes nothing, and fails if a metadata group does not answer.
    #[runtime::boxed]
    pub async fn set_aside_objects(&self, unconfirmed: &RecoveryNumbers) -> Result<SetAsideObjects, Error> {
        let mut found = SetAsideObjects::default();
        let replicas = self.find_left_behind(unconfirmed, &mut found).await?;
        let buckets = if replicas.is_empty() { Vec::new() } else { self.buckets(WAIT).await? };
        // Reads need no session.
        let metadata = metadata::Client::new(self.groups.clone(), WriterId(0));
        for of_group in replicas.chunk_by(|one, other| one.0 == other.0) {
            let mut compared = BTreeSet::new();
            for &(group, place) in of_group {
                let name =
                    format!("metadata replica {group}:{} on drive {} of node {} was set aside", place.replica, place.drive, place.node);
                let newest = match fetch_newest_versions(&self.view.rpc, group, place, now() + READ_WAIT).await {
                    Ok(newest) => newest,
                    Err(why) => {
                        found.is_lower_bound = true;
                        found.replicas.push((group, place));
                        found.findings.push(format!("{name}, and its objects cannot be counted: {why}"));
                        continue;
                    }
                };
                let lookups =
                    Vec::from_iter(newest.versions.difference(&compared).map(|version| fetch_is_missing(&metadata, &buckets, version)));
                let missing: Result<Vec<bool>, _> = futures::stream::iter(lookups).buffered(ASKED_AT_ONCE).try_collect().await;
                let missing =
                    missing.map_err(|error| Error::Incomplete(format!("{name}, and cannot be compared with the store: {error}")))?;
                let versions = missing.into_iter().filter(|is_missing| *is_missing).count() as u64;
                compared.extend(newest.versions);
                if versions > 0 {
                    let bound = if newest.is_truncated { "at least " } else { "" };
                    found.versions += versions;
                    found.is_lower_bound |= newest.is_truncated;
                    found.replicas.push((group, place));
                    found.findings.push(format!("{name}, and names {bound}{} that the store lacks", count(versions, "object version")));
                }
            }
        }
        Ok(found)
    }

    /// By group, and then the longest log first: it usually makes an export of the others needless.
    async fn find_left_behind(
        &self,
        unconfirmed: &RecoveryNumbers,
        found: &mut SetAsideObjects,
    ) -> Result<Vec<(GroupId, ReplicaPlace)>, Error> {
        let directory = self.control.directory_now(now() + WAIT).await?;
        let missed = MissedRestore::unconfirmed(&directory);
        let diverged = DivergedReplica::unconfirmed(&directory).into_iter().filter(|one| one.group != ROOT && !one.is_copy());
        let mut replicas = Vec::from_iter(diverged.map(|one| (one.group, one.place)));
        let map = self.control.live_map_now(now() + WAIT).await?;
        let drives = map.drives.values().filter(|drive| drive.state != Membership::Removed && !unconfirmed.is_empty());
        let nodes = BTreeSet::from_iter(drives.map(|drive| drive.node).chain(missed.iter().map(MissedRestore::node)));
        let ask = |node| async move { (node, fetch_replicas(&self.view.rpc, node, now() + WAIT).await) };
        let answers: Vec<_> = futures::stream::iter(nodes).map(ask).buffered(ASKED_AT_ONCE).collect().await;
        let mut kept = Vec::new();
        for (node, answer) in answers {
            let has_missed = missed.iter().any(|one| one.node() == node);
            match answer {
                // A restore takes the newest of the replicas that it sees. Those differ from the store only by what clients did since.
                Ok(its) => kept.extend(its.into_iter().filter(|one| has_missed || unconfirmed.get(&one.group) > Some(&one.last_restore))),
                Err(why) => {
                    found.is_lower_bound |= has_missed;
                    found.findings.push(format!("any metadata that node {node} has set aside was not counted: {why}"));
                }
            }
        }
        kept.retain(|one| !replicas.contains(&(one.group, one.place)));
        kept.sort_by_key(|one| Reverse(one.committed));
        replicas.extend(kept.iter().map(|one| (one.group, one.place)));
        replicas.sort_by_key(|(group, _)| *group);
        Ok(replicas)
    }
}

/// Waits for a busy partition: the comparison's own lookups may be what fills its queue, and one refusal would end the whole comparison.
async fn fetch_is_missing(metadata: &metadata::Client, buckets: &[Bucket], kept: &KeptVersion) -> Result<bool, metadata::Error> {
    let deadline = now() + WAIT;
    let mut backoff = BACKOFF;
    loop {
        match is_missing(metadata, buckets, kept).await {
            Err(metadata::Error::Busy) if now() < deadline => sleep(backoff.next_pause()).await,
            outcome => return outcome,
        }
    }
}

/// Whether the store has neither this content under the key, nor a later write that would have replaced it. An import gives buckets and
/// versions other internal ids, so those are not compared.
async fn is_missing(metadata: &metadata::Client, buckets: &[Bucket], kept: &KeptVersion) -> Result<bool, metadata::Error> {
    let is_its = |bucket: &&Bucket| kept.bucket_name.as_ref().map_or(bucket.id == kept.bucket, |name| *name == bucket.name);
    let Some(bucket) = buckets.iter().find(is_its) else { return Ok(true) };
    let bucket = BucketRef { id: bucket.id, partitions: bucket.partitions.clone() };
    // A listing asks all partitions of the bucket.
    if metadata.get(&bucket, &kept.key, now() + WAIT).await?.is_some_and(|current| current.etag == kept.etag) {
        return Ok(false);
    }
    let covers = |entry: &ListedVersion| {
        matches!(entry, ListedVersion::Object { key, etag, null, modified_ms, .. }
            if *key == kept.key && (*etag == kept.etag || (*null && kept.is_null && *modified_ms >= kept.modified_ms)))
    };
    let mut query = VersionQuery { prefix: kept.key.clone(), max: PAGE_VERSIONS, ..VersionQuery::default() };
    let mut after = None;
    loop {
        let page = metadata.list_versions_after(&bucket, query.clone(), after, now() + WAIT).await?;
        if page.entries.iter().any(covers) {
            return Ok(false);
        }
        match page.entries.last().and_then(|entry| entry.version(bucket.id)) {
            Some((key, version, _)) if page.truncated && key == kept.key => after = Some(version),
            _ => return Ok(true),
        }
        query.after_key = Some(kept.key.clone());
    }
}
