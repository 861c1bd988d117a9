//! The progress of links, summed over their partitions.
//!
//! Always holds: a link that one of its partitions did not report is marked as not counted. It never passes for up to date.

use super::gap::GapKind;
use super::link::{ByteDifferences, LastVerification, LinkReview, ReplicationLink};
use super::stranded::{STRANDED, fetch_problem};
use control::Directory;
use futures::{StreamExt, stream};
use metadata::replication::{LinkStatus, PauseCause};
use metadata::{Partitions, Visit, Walks};
use protocol::GroupId;
use runtime::time::{Instant, wall_ms};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

const LINKS_AT_ONCE: usize = 64;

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
    /// Some existing versions are not counted yet, as pending or as unsent.
    pub backfilling: bool,
    pub pending_versions: u64,
    pub pending_bytes: u64,
    pub failed_versions: u64,
    /// This and the next count from the creation of the link.
    pub sent_versions: u64,
    pub sent_bytes: u64,
    /// How long the oldest pending version has waited; 0 if none waits.
    pub lag_s: u64,
    /// Why a worker backs off, or that the link [is stranded](Self::is_stranded).
    pub problem: Option<String>,
    /// Time since the last complete verification, or else since the first attempt. `None` before that.
    pub unverified_s: Option<u64>,
    /// Keys that the remote should serve as this cluster does, and does not: as the last complete verification found, and the last
    /// search for unsent versions.
    pub differing_keys: Option<u64>,
    /// Those of them that only a verification of bytes finds, and clears.
    pub differing_by_bytes: u64,
}

impl LinkSummary {
    /// One for each of `links`. Only a silent root group is an error.
    pub async fn fetch(
        control: &control::Client,
        walks: &Walks,
        links: &[ReplicationLink],
        deadline: Instant,
    ) -> Result<Vec<LinkSummary>, control::Error> {
        if links.is_empty() {
            return Ok(Vec::new());
        }
        let directory = control.directory_now(deadline).await?;
        let lineages: BTreeSet<GroupId> = links.iter().flat_map(|link| link.bucket.partitions.without_children()).copied().collect();
        let partitions = Partitions::new(walks, &lineages.into_iter().collect());
        let answers = partitions.cover(|visit: Visit| async move { visit.walks.links(visit.partition, None, deadline).await });
        let problems: Vec<_> = links.iter().map(|link| fetch_problem(control, walks, link, deadline)).collect();
        let (answers, problems) = futures::join!(answers, stream::iter(problems).buffered(LINKS_AT_ONCE).collect::<Vec<_>>());
        let mut reported: BTreeMap<_, LinkStatus> = BTreeMap::new();
        for outcome in &answers {
            for status in outcome.result.iter().flatten() {
                reported.insert((outcome.partition, status.bucket, status.remote.clone()), status.clone());
            }
        }
        let summary = |(link, problem): (&ReplicationLink, Result<Option<String>, control::Error>)| {
            let bucket = link.partitions();
            let owners: Vec<GroupId> = answers.iter().filter(|it| it.concerns(&bucket)).map(|it| it.partition).collect();
            let parts: Vec<_> = owners.iter().filter_map(|owner| reported.remove(&(*owner, bucket.id, link.remote.clone()))).collect();
            let summary = LinkSummary { all_counted: parts.len() == owners.len(), ..LinkSummary::of(link, &parts, Some(&directory)) };
            match problem {
                Ok(None) => summary,
                problem => LinkSummary { all_counted: false, backfilling: false, problem: problem.ok().flatten(), ..summary },
            }
        };
        Ok(links.iter().zip(problems).map(summary).collect())
    }

    /// Whether a restore has left the root group with other rules than the partitions. Then `problem` says what to do.
    pub fn is_stranded(&self) -> bool {
        self.problem.as_ref().is_some_and(|problem| problem.starts_with(STRANDED))
    }

    /// Without `directory`, it says nothing of verifications.
    pub fn of(link: &ReplicationLink, parts: &[LinkStatus], directory: Option<&Directory>) -> LinkSummary {
        let verified = directory.and_then(|rows| rows.get::<LastVerification>(&link.row_name())).map(|last| *last);
        let differing_by_bytes = directory.and_then(|rows| rows.get::<ByteDifferences>(&link.row_name())).map_or(0, |found| found.keys);
        let review = directory.map(|rows| LinkReview::of(rows, link, link.bucket.attempt));
        let unsent = review.as_ref().filter(|it| !it.accepted.contains(&GapKind::Unsent)).and_then(|it| it.unsent_keys).unwrap_or(0);
        let differing = verified.and_then(|last| last.differing_keys).or((unsent > 0).then_some(0));
        let disabled = parts.iter().any(|part| part.is_disabled);
        let sum = |figure: fn(&LinkStatus) -> u64| parts.iter().map(figure).sum();
        let age_s = |time_ms: u64| wall_ms().saturating_sub(time_ms) / 1000;
        LinkSummary {
            bucket: link.bucket.name.clone(),
            account: link.remote.split('/').next().unwrap_or_default().to_owned(),
            remote: link.remote_name().to_owned(),
            all_counted: parts.len() >= link.bucket.partitions.len(),
            disabled,
            paused: parts.iter().any(|part| part.paused.is_some()),
            paused_by_recovery: parts.iter().any(|part| part.paused == Some(PauseCause::Recovery)),
            backfilling: parts.iter().any(|part| part.is_backfilling) || review.is_some_and(|it| it.unsent_keys.is_none() && !disabled),
            pending_versions: sum(|part| part.pending.versions),
            pending_bytes: sum(|part| part.pending.bytes),
            failed_versions: sum(|part| part.failed.versions),
            sent_versions: sum(|part| part.sent.versions),
            sent_bytes: sum(|part| part.sent.bytes),
            lag_s: parts.iter().filter_map(|part| part.oldest_ms).min().map_or(0, age_s),
            problem: parts.iter().find_map(|part| part.problem.clone()),
            unverified_s: verified.map(|last| age_s(last.time_ms)),
            differing_keys: differing.map(|keys| keys + unsent + differing_by_bytes),
            differing_by_bytes,
        }
    }
}
