//! The progress of links, summed over their partitions.
//!
//! Always holds: a link that one of its partitions did not report is marked as not counted. It never passes for up to date.

use super::link::{ByteDifferences, LastVerification, ReplicationLink};
use metadata::Walks;
use metadata::replication::{LinkStatus, PauseCause};
use placement::Directory;
use protocol::GroupId;
use runtime::time::{Instant, wall_ms};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// One link at one moment. The names of its fields are those of `--json` and of the admin API.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize)]
pub struct LinkSummary {
    pub bucket: String,
    /// The number of the account that has bucket and remote.
    pub account: String,
    pub remote: String,
    /// If false, the figures are lower bounds.
    pub all_counted: bool,
    /// All its rules are disabled, so new writes are not sent.
    pub disabled: bool,
    /// In at least one partition.
    pub paused: bool,
    /// A recovery of the metadata paused it, because the remote may be newer.
    pub paused_by_recovery: bool,
    /// Some existing versions are not counted as pending yet.
    pub backfilling: bool,
    pub pending_versions: u64,
    pub pending_bytes: u64,
    pub failed_versions: u64,
    /// This and the next count from the creation of the link.
    pub sent_versions: u64,
    pub sent_bytes: u64,
    /// How long the oldest pending version has waited; 0 if none waits.
    pub lag_s: u64,
    /// Why a worker backs off.
    pub problem: Option<String>,
    /// Time since the last complete verification, or else since the first attempt. `None` before that.
    pub unverified_s: Option<u64>,
    /// What the last complete verification found: keys that the remote should serve as this cluster does, and does not.
    pub differing_keys: Option<u64>,
    /// Those of them that only a verification of bytes finds, and clears.
    pub differing_by_bytes: u64,
}

impl LinkSummary {
    /// One for each of `links`. Only a silent root group is an error.
    pub(crate) async fn fetch(
        placement: &placement::Client,
        walks: &Walks,
        links: &[ReplicationLink],
        deadline: Instant,
    ) -> Result<Vec<LinkSummary>, placement::Error> {
        if links.is_empty() {
            return Ok(Vec::new());
        }
        let directory = placement.directory_now(deadline).await?;
        let partitions: BTreeSet<GroupId> = links.iter().flat_map(|link| link.bucket.partitions.clone()).collect();
        let answers = futures::future::join_all(partitions.into_iter().map(|partition| walks.links(partition, None, deadline))).await;
        let mut reported: BTreeMap<_, Vec<LinkStatus>> = BTreeMap::new();
        for status in answers.into_iter().flatten().flatten() {
            reported.entry((status.bucket, status.remote.clone())).or_default().push(status);
        }
        let summary = |link: &ReplicationLink| {
            let parts = reported.remove(&(link.bucket.id, link.remote.clone())).unwrap_or_default();
            LinkSummary::of(link, &parts, Some(&directory))
        };
        Ok(links.iter().map(summary).collect())
    }

    /// Without `directory`, it says nothing of verifications.
    pub(crate) fn of(link: &ReplicationLink, parts: &[LinkStatus], directory: Option<&Directory>) -> LinkSummary {
        let verified = directory.and_then(|rows| rows.get::<LastVerification>(&link.row_name())).map(|last| *last);
        let differing_by_bytes = directory.and_then(|rows| rows.get::<ByteDifferences>(&link.row_name())).map_or(0, |found| found.keys);
        let sum = |figure: fn(&LinkStatus) -> u64| parts.iter().map(figure).sum();
        let age_s = |time_ms: u64| wall_ms().saturating_sub(time_ms) / 1000;
        LinkSummary {
            bucket: link.bucket.name.clone(),
            account: link.remote.split('/').next().unwrap_or_default().to_owned(),
            remote: link.remote_name().to_owned(),
            all_counted: parts.len() == link.bucket.partitions.len(),
            disabled: parts.iter().any(|part| part.is_disabled),
            paused: parts.iter().any(|part| part.paused.is_some()),
            paused_by_recovery: parts.iter().any(|part| part.paused == Some(PauseCause::Recovery)),
            backfilling: parts.iter().any(|part| part.is_backfilling),
            pending_versions: sum(|part| part.pending.versions),
            pending_bytes: sum(|part| part.pending.bytes),
            failed_versions: sum(|part| part.failed.versions),
            sent_versions: sum(|part| part.sent.versions),
            sent_bytes: sum(|part| part.sent.bytes),
            lag_s: parts.iter().filter_map(|part| part.oldest_ms).min().map_or(0, age_s),
            problem: parts.iter().find_map(|part| part.problem.clone()),
            unverified_s: verified.map(|last| age_s(last.time_ms)),
            differing_keys: verified.and_then(|last| last.differing_keys).map(|keys| keys + differing_by_bytes),
            differing_by_bytes,
        }
    }
}
