//! The operator's commands for replication links, and for the keys that a bucket accepts replicas from. All are safe to repeat.

use super::{Error, Operator};
use control::rows::replication::SenderKind;
use gateway::replication_setting::SettingError;
use metadata::replication::LinkStatus;
use metadata::{Partitions, Visit, Walks};
use node_local::plural::count;
use node_replication::link::LinkReview;
use node_replication::verifier::PassPurpose;
use node_replication::{Gap, GapKind, LinkSummary, LinkVerdict, ReplicationLink, VerifyOptions, stranded};
use protocol::{RankedId, VersionId};
use runtime::time::{Instant, now, sleep, timeout_at};
use serde::Serialize;
use std::time::Duration;

/// The longest wait for one answer within a longer command.
const STEP_WAIT: Duration = Duration::from_secs(10);
const POLL_PAUSE: Duration = Duration::from_millis(250);
const DISABLED: &str = "its queue is empty, but all its rules are disabled, so the remote lacks what was written since. \
    Enable a rule, run `keepstone replication resync`, and wait again";
/// Most unsent keys that a wait names.
const NAMED_MAX: usize = 5;

/// A version that could not be sent. The names of its fields are those of `--json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct FailedVersion {
    pub key: String,
    pub version_id: String,
    /// Of the last try, since 1970.
    pub failed_ms: u64,
    pub reason: String,
}

impl Operator {
    /// Lets `access_key` write replicas into `bucket`, as far as its policies allow. Refused unless versioning is enabled. The key need
    /// not be an identity: it may be a node's own.
    #[runtime::boxed]
    pub async fn accept_replicas(&self, bucket: &str, access_key: &str, deadline: Instant) -> Result<(), Error> {
        let metadata = self.metadata_writer(deadline).await?;
        gateway::replication_setting::accept(&self.control, &metadata, bucket, access_key, SenderKind::Replication)
            .await
            .map_err(of_setting)
    }

    /// Undoes [`Operator::accept_replicas`], and returns whether the key was accepted. Its replicas stay.
    #[runtime::boxed]
    pub async fn revoke_replicas(&self, bucket: &str, access_key: &str, deadline: Instant) -> Result<bool, Error> {
        let metadata = self.metadata_writer(deadline).await?;
        gateway::replication_setting::withdraw(&self.control, &metadata, bucket, access_key).await.map_err(of_setting)
    }

    /// Each bucket that accepts replicas, with each access key that may write them.
    #[runtime::boxed]
    pub async fn accepted_keys(&self, deadline: Instant) -> Result<Vec<(String, String)>, control::Error> {
        let mut accepted = Vec::new();
        for (bucket, replication) in self.control.replicated_buckets(deadline).await? {
            let senders = replication.senders.into_iter().filter(|sender| sender.kind == SenderKind::Replication);
            accepted.extend(senders.map(|sender| (bucket.name.clone(), sender.access_key)));
        }
        Ok(accepted)
    }

    /// The links of one bucket, or of all, with those that a restore has [stranded](LinkSummary::is_stranded). Fails if there is no such
    /// bucket.
    #[runtime::boxed]
    pub async fn replication_links(&self, bucket: Option<&str>, deadline: Instant) -> Result<Vec<ReplicationLink>, control::Error> {
        if let Some(bucket) = bucket {
            self.control.bucket_now(bucket, deadline).await?;
        }
        let mut links = ReplicationLink::fetch_all(&self.control, deadline).await?;
        links.extend(stranded::fetch_forgotten(&self.control, &Walks::new(self.groups.clone()), &links, deadline).await?);
        links.retain(|link| bucket.is_none_or(|name| name == link.bucket.name));
        Ok(links)
    }

    /// The progress of each link. A silent partition is no error: see [`LinkSummary::all_counted`].
    #[runtime::boxed]
    pub async fn link_summaries(&self, links: &[ReplicationLink], deadline: Instant) -> Result<Vec<LinkSummary>, control::Error> {
        LinkSummary::fetch(&self.control, &Walks::new(self.groups.clone()), links, deadline).await
    }

    /// Calls `found` for each version that could not be sent.
    pub async fn failed_versions(&self, link: &ReplicationLink, mut found: impl FnMut(FailedVersion) + Send) -> Result<(), Error> {
        let mut cover = self.link_partitions(link).cover_in_turn();
        while let Some(Visit { partition, walks, .. }) = cover.next_visit().map_err(|error| unreported(link, error))? {
            let links = walks.links(partition, Some(link.bucket.id), now() + STEP_WAIT).await;
            let part = own_part(link, links.map_err(|error| unreported(link, error))?)?;
            let mut after = 0;
            // A task that fails again goes to the end of the queue, which must not make this endless.
            while after < part.sequence {
                let page = walks.failed_tasks(partition, &part, after, now() + STEP_WAIT).await.map_err(|error| unreported(link, error))?;
                after = page.last().map_or(u64::MAX, |last| last.sequence);
                for task in page {
                    let version_id = match task.version {
                        VersionId::Ranked(id) => id.to_string(),
                        VersionId::Numbered(revision) => RankedId::of_revision(link.bucket.id, revision).to_string(),
                        VersionId::Null | VersionId::Alias(_) => "null".to_owned(),
                    };
                    found(FailedVersion { key: task.key, version_id, failed_ms: task.failed_ms, reason: task.reason });
                }
            }
        }
        Ok(())
    }

    /// A paused link still queues every write. Resuming also ends a back-off, and retries the failed versions.
    #[runtime::boxed]
    pub async fn set_link_paused(&self, link: &ReplicationLink, is_paused: bool, deadline: Instant) -> Result<(), Error> {
        if !is_paused {
            self.check_not_stranded(link).await?;
            // Recovered rows may have versions that the last search for unsent ones did not see.
            if self.link_parts(link).await.is_ok_and(|parts| LinkSummary::of(link, &parts, None).paused_by_recovery) {
                let forget = |directory: &control::Directory, edit: &mut control::Edit| {
                    if let Some(review) = directory.get::<LinkReview>(&link.row_name()) {
                        edit.put(&link.row_name(), &LinkReview { unsent_keys: None, ..LinkReview::clone(&review) });
                    }
                    Ok(())
                };
                self.control.edit(deadline, forget).await?;
            }
        }
        let set = Walks::new(self.groups.clone()).set_link_paused(&link.partitions(), &link.remote, is_paused, deadline).await;
        set.map_err(|error| Error::Incomplete(format!("{link}: not all partitions have the change ({error}): repeat the command")))
    }

    /// Compares what clients see of the bucket and of its remote, and calls `found` for each gap. Those of the `accepted` kinds stay out of
    /// the verdict, of a resync and, until the next call or a change of the bucket's settings, of `status`.
    /// [`Error::Incomplete`] if one side stops answering, or the link is disabled or stranded.
    pub async fn compare_link(
        &self,
        link: &ReplicationLink,
        options: VerifyOptions,
        accepted: &[GapKind],
        mut found: impl FnMut(Gap) + Send,
    ) -> Result<LinkVerdict, Error> {
        self.run_pass(link, PassPurpose::Command(options, accepted), &mut found).await
    }

    /// [`Operator::wait_for_queue`], and [`Error::Incomplete`] also if the remote lacks a selected version that was never queued. After a
    /// change of the bucket's settings that takes one walk over its versions.
    pub async fn wait_for_link(
        &self,
        link: &ReplicationLink,
        deadline: Option<Instant>,
        mut waiting: impl FnMut(&LinkSummary) + Send,
    ) -> Result<(), Error> {
        self.wait_for_queue(link, deadline, &mut waiting).await?;
        let attempt = self.control.bucket_now(&link.bucket.name, now() + STEP_WAIT).await?.attempt;
        let review = LinkReview::of(&*self.control.directory_now(now() + STEP_WAIT).await?, link, attempt);
        let summary = LinkSummary { backfilling: true, ..LinkSummary::of(link, &self.link_parts(link).await?, None) };
        if review.unsent_keys == Some(0) && !summary.paused_by_recovery {
            return Ok(());
        }
        let mut named = Vec::new();
        let mut name = |gap: Gap| named.extend((gap.kind == GapKind::Unsent && named.len() < NAMED_MAX).then_some(gap.key));
        // A small bucket is searched even if the deadline has just passed.
        let end = deadline.map(|deadline| deadline.max(now() + STEP_WAIT));
        let patience = async {
            while end.is_none_or(|end| now() < end) {
                sleep(POLL_PAUSE).await;
                waiting(&summary);
            }
        };
        let verdict = runtime::select! {
            verdict = self.run_pass(link, PassPurpose::Unsent, &mut name) => verdict?,
            () = patience => return Err(Error::Incomplete(format!("{link}: the search for unsent versions did not end in time"))),
        };
        let Some(unsent) = verdict.open.get(&GapKind::Unsent) else { return Ok(()) };
        named.dedup();
        Err(Error::Incomplete(format!(
            "{link} is not complete: the remote lacks at least {} written while no rule applied, among them versions of {named:?}. \
             Send them with `keepstone replication resync {}`, or add `--accept unsent`",
            count(*unsent, "version"),
            link.bucket.name
        )))
    }

    /// Searches the link for unsent versions, unless that is done for the bucket's present settings. [`Operator::link_summaries`] then
    /// counts them. [`Error::Incomplete`] if the search fails, or does not end by `deadline`.
    #[runtime::boxed]
    pub async fn search_link(&self, link: &ReplicationLink, deadline: Instant) -> Result<(), Error> {
        let directory = self.control.directory_now(now() + STEP_WAIT).await?;
        if LinkReview::of(&directory, link, link.bucket.attempt).unsent_keys.is_some() {
            return Ok(());
        }
        let mut ignore = |_: Gap| {};
        let search = self.run_pass(link, PassPurpose::Unsent, &mut ignore);
        let late = |_| Error::Incomplete(format!("{link}: the search did not end in time"));
        timeout_at(deadline, search).await.map_err(late)?.map(drop)
    }

    /// Returns once the remote has acknowledged all that was queued before the call, and the backfill. Calls `waiting` four times a second.
    /// [`Error::Incomplete`] if a version has failed, if the link is disabled, stranded, or paused with work left, or after `deadline`.
    pub async fn wait_for_queue(
        &self,
        link: &ReplicationLink,
        deadline: Option<Instant>,
        mut waiting: impl FnMut(&LinkSummary) + Send,
    ) -> Result<(), Error> {
        self.check_not_stranded(link).await?;
        let (first, name) = (self.link_parts(link).await?, &link.bucket.name);
        let incomplete = |why: String| Err(Error::Incomplete(format!("{link} is not complete: {why}")));
        let is_busy = |(part, earlier): &(&LinkStatus, &LinkStatus)| {
            !part.has_caught_up_with(earlier) || part.first_failed.is_some_and(|(position, _)| position <= part.retry_through)
        };
        loop {
            let parts = match self.link_parts(link).await {
                Err(Error::Incomplete(_)) => Vec::new(),
                parts => parts?,
            };
            let summary = LinkSummary::of(link, &parts, None);
            let busy: Vec<_> = parts.iter().zip(&first).filter(is_busy).collect();
            if busy.iter().any(|(part, earlier)| part.id != earlier.id) {
                return incomplete("its rules were removed meanwhile, and its queue with them".into());
            } else if busy.iter().any(|(part, _)| part.paused.is_some()) {
                return incomplete(format!("it is paused: run `keepstone replication resume {name}`"));
            } else if summary.all_counted && busy.is_empty() {
                return match summary.failed_versions {
                    0 if summary.disabled => incomplete(DISABLED.into()),
                    0 => Ok(()),
                    failed => incomplete(format!("{} failed: see `keepstone replication failed {name}`", count(failed, "version"))),
                };
            } else if deadline.is_some_and(|deadline| now() >= deadline) {
                return incomplete(summary.problem.iter().fold(summary.progress(), |text, problem| format!("{text}; {problem}")));
            }
            waiting(&summary);
            sleep(POLL_PAUSE).await;
        }
    }

    async fn run_pass(
        &self,
        link: &ReplicationLink,
        purpose: PassPurpose<'_>,
        found: &mut (dyn FnMut(Gap) + Send),
    ) -> Result<LinkVerdict, Error> {
        self.check_store_secret(now() + STEP_WAIT).await?;
        let verified = self.view.link_verifier(&self.secret_keys).verify(link, purpose, found).await;
        verified.map_err(|error| Error::Incomplete(format!("{link}: the comparison did not reach the end: {error}")))
    }

    async fn check_not_stranded(&self, link: &ReplicationLink) -> Result<(), Error> {
        let problem = stranded::fetch_problem(&self.control, &Walks::new(self.groups.clone()), link, now() + STEP_WAIT).await?;
        problem.map_or(Ok(()), |problem| Err(Error::Incomplete(format!("{link} {problem}"))))
    }

    /// The link in each of its partitions, in their order. [`Error::Incomplete`] if one is silent.
    async fn link_parts(&self, link: &ReplicationLink) -> Result<Vec<LinkStatus>, Error> {
        let ask = |visit: Visit| async move { visit.walks.links(visit.partition, Some(link.bucket.id), now() + STEP_WAIT).await };
        let answers = self.link_partitions(link).try_cover(ask).await.map_err(|error| unreported(link, error))?;
        answers.into_iter().map(|links| own_part(link, links)).collect()
    }

    fn link_partitions(&self, link: &ReplicationLink) -> Partitions {
        Partitions::of_bucket(&Walks::new(self.groups.clone()), &link.partitions())
    }
}

/// The part of `link` among the links of its bucket in one partition.
fn own_part(link: &ReplicationLink, links: Vec<LinkStatus>) -> Result<LinkStatus, Error> {
    let part = links.into_iter().find(|part| part.remote == link.remote);
    part.ok_or_else(|| Error::NotFound(format!("{link}: the bucket's rules are changing: repeat the command")))
}

fn unreported(link: &ReplicationLink, error: metadata::Error) -> Error {
    Error::Incomplete(format!("{link}: a partition does not answer ({error}): see `keepstone status`"))
}

fn of_setting(error: SettingError) -> Error {
    match error {
        SettingError::Root(error) => error.into(),
        other => Error::Incomplete(other.to_string()),
    }
}
