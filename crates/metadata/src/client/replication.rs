//! Client calls for replication. All need level 6, and are safe to repeat.

use protocol::{BucketId, GroupId, VersionId};
use runtime::time::Instant;
use serde::de::DeserializeOwned;

use crate::client::{batches_of, owner_of};
use crate::error::Reason;
use crate::format::commands::{Command, Query};
use crate::machine::replication::RemovedVersion;
use crate::machine::replication::ReplicationRules;
use crate::machine::replication::rows::{LinkRef, Queue, VersionPlace};
use crate::machine::replication::{
    Assignment, BATCH_MAX, FailedTask, LinkPage, LinkStatus, LinkUpdate, QueuedTask, ReplicationCommand, ReplicationQuery, TaskCauses,
    TaskReport, VersionState,
};
use crate::{BucketRef, Client, Error, Partitions, Range, Visit, Walks};

impl Client {
    /// Set the rules in each partition of a ranked bucket. Once this is acknowledged, every write that they select makes a task.
    #[runtime::boxed]
    pub async fn set_replication_rules(
        &self,
        bucket: &BucketRef,
        attempt: u64,
        rules: &ReplicationRules,
        deadline: Instant,
    ) -> Result<(), Error> {
        let set = |_| Command::Replication(ReplicationCommand::SetRules { bucket: bucket.id, attempt, rules: rules.clone() });
        let _: Vec<()> = self.everywhere(bucket, deadline, set).await?;
        Ok(())
    }
}

impl Walks {
    /// The links of one bucket in a partition, or those of all.
    #[runtime::boxed]
    pub async fn links(&self, partition: GroupId, bucket: Option<BucketId>, deadline: Instant) -> Result<Vec<LinkStatus>, Error> {
        Ok(self.link_pages(partition, bucket, deadline).await?.links)
    }

    /// The same, as one page.
    #[runtime::boxed]
    pub async fn link_pages(&self, partition: GroupId, bucket: Option<BucketId>, deadline: Instant) -> Result<LinkPage, Error> {
        let mut all = LinkPage { next: bucket.or(Some(BucketId(0))), ..LinkPage::default() };
        while let Some(first) = all.next {
            let query = ReplicationQuery::Links { first, last: bucket.unwrap_or(BucketId(u64::MAX)) };
            let page: LinkPage = self.ask_links(partition, query, deadline).await?;
            all.links.extend(page.links);
            (all.next, all.has_discarded) = (page.next, page.has_discarded);
        }
        Ok(all)
    }

    /// A page of the link's failed tasks behind the position `after`, which is 0 at first. Empty at the end.
    #[runtime::boxed]
    pub async fn failed_tasks(
        &self,
        partition: GroupId,
        link: &LinkStatus,
        after: u64,
        deadline: Instant,
    ) -> Result<Vec<FailedTask>, Error> {
        self.ask_links(partition, ReplicationQuery::Failed { link: link.link(), after }, deadline).await
    }

    /// Pause or resume a link in all partitions. Resuming also ends a back-off and retries failed tasks. [`Error::Malformed`]: no such link.
    #[runtime::boxed]
    pub async fn set_link_paused(&self, bucket: &BucketRef, remote: &str, is_paused: bool, deadline: Instant) -> Result<(), Error> {
        let command = &ReplicationCommand::SetPaused { bucket: bucket.id, remote: remote.to_owned(), is_paused };
        let send = |visit: Visit| async move { visit.walks.change_links::<()>(visit.partition, command.clone(), deadline).await };
        Partitions::of_bucket(self, bucket).cover(send).await.into_iter().try_for_each(|outcome| outcome.result)
    }

    /// Send these versions again, and return how many have a task now. It skips those that no rule selects, noncurrent ones on a plain
    /// link, and replicas unless `with_replicas`.
    #[runtime::boxed]
    pub async fn enqueue_versions(
        &self,
        bucket: &BucketRef,
        remote: &str,
        versions: &[(String, VersionId)],
        with_replicas: bool,
        deadline: Instant,
    ) -> Result<u64, Error> {
        let mut queued = 0;
        for mut batches in batches_of(bucket, versions, BATCH_MAX)? {
            while let Some((owner, indexes)) = batches.next_batch() {
                let versions = indexes.iter().map(|index| versions[*index].clone()).collect();
                let command = ReplicationCommand::Enqueue { bucket: bucket.id, remote: remote.to_owned(), versions, with_replicas };
                let (count, range): (u64, _) = self.tell_owner(owner, &Command::Replication(command), deadline).await?;
                queued += count;
                batches.advance(&range);
            }
        }
        Ok(queued)
    }

    /// Send the tags and locks of these versions, which the remote has, and return how many have a task now. It skips those that no rule
    /// covers. Below level 8 it sends them whole, as [`Walks::enqueue_versions`] does with replicas.
    pub async fn enqueue_changes(
        &self,
        bucket: &BucketRef,
        remote: &str,
        versions: &[(String, VersionId)],
        deadline: Instant,
    ) -> Result<u64, Error> {
        let mut queued = 0;
        for mut batches in batches_of(bucket, versions, BATCH_MAX)? {
            while let Some((owner, indexes)) = batches.next_batch() {
                let batch: Vec<_> = indexes.iter().map(|index| versions[*index].clone()).collect();
                let command = ReplicationCommand::EnqueueChanges { bucket: bucket.id, remote: remote.to_owned(), versions: batch.clone() };
                let (count, range) = match self.tell_owner(owner, &Command::Replication(command), deadline).await {
                    Err(error) if error.reason() == Some(Reason::UnknownCommand) => {
                        (self.enqueue_versions(bucket, remote, &batch, true, deadline).await?, Range::WHOLE)
                    }
                    answer => answer?,
                };
                queued += count;
                batches.advance(&range);
            }
        }
        Ok(queued)
    }

    /// The rules that writes to `bucket` obey in one partition.
    pub async fn replication_rules(&self, partition: GroupId, bucket: BucketId, deadline: Instant) -> Result<ReplicationRules, Error> {
        self.ask_links(partition, ReplicationQuery::Rules { bucket }, deadline).await
    }

    /// The newest 8 of the removed versions that lay directly above `version`. Removals below level 8 are not known.
    pub async fn removed_versions(
        &self,
        bucket: &BucketRef,
        remote: &str,
        key: &str,
        version: VersionId,
        deadline: Instant,
    ) -> Result<Vec<RemovedVersion>, Error> {
        let query = ReplicationQuery::Removed { bucket: bucket.id, remote: remote.to_owned(), key: key.to_owned(), version };
        Ok(self.ask_owner(owner_of(bucket, key)?, &Query::Replication(query), deadline).await?.0)
    }

    /// Whether the version that a plain remote has as `id` was removed here, with all older ones of its key. A link knows the last million
    /// or so in each partition, from level 8 on.
    pub async fn was_removed(
        &self,
        bucket: &BucketRef,
        remote: &str,
        key: &str,
        id: Option<&str>,
        deadline: Instant,
    ) -> Result<bool, Error> {
        let (remote, remote_version) = (remote.to_owned(), id.map(str::to_owned));
        let query = ReplicationQuery::WasRemoved { bucket: bucket.id, remote, key: key.to_owned(), remote_version };
        Ok(self.ask_owner(owner_of(bucket, key)?, &Query::Replication(query), deadline).await?.0)
    }

    /// The state of each of these versions on the link to `remote`, in their order.
    #[runtime::boxed]
    pub async fn version_states(
        &self,
        bucket: &BucketRef,
        remote: &str,
        versions: &[(String, VersionId)],
        deadline: Instant,
    ) -> Result<Vec<VersionState>, Error> {
        let mut states = vec![VersionState::Excluded; versions.len()];
        for mut batches in batches_of(bucket, versions, BATCH_MAX)? {
            while let Some((owner, indexes)) = batches.next_batch() {
                let versions = indexes.iter().map(|index| versions[*index].clone()).collect();
                let query = ReplicationQuery::States { bucket: bucket.id, remote: remote.to_owned(), versions };
                let (found, range): (Vec<VersionState>, _) = self.ask_owner(owner, &Query::Replication(query), deadline).await?;
                indexes.into_iter().zip(found).for_each(|(index, state)| states[index] = state);
                batches.advance(&range);
            }
        }
        Ok(states)
    }

    /// See [`ReplicationQuery::Queued`].
    #[runtime::boxed]
    pub async fn queued_tasks(
        &self,
        partition: GroupId,
        link: LinkRef,
        queue: Queue,
        after: u64,
        deadline: Instant,
    ) -> Result<Vec<QueuedTask>, Error> {
        self.ask_links(partition, ReplicationQuery::Queued { link, queue, after }, deadline).await
    }

    /// See [`ReplicationQuery::Assignment`].
    #[runtime::boxed]
    pub async fn assignment(
        &self,
        partition: GroupId,
        link: LinkRef,
        task: &QueuedTask,
        deadline: Instant,
    ) -> Result<Option<Assignment>, Error> {
        let retry = task.failure.as_ref().map(|(place, _)| place.clone());
        self.ask_links(partition, ReplicationQuery::Assignment { link, key: task.key.clone(), retry }, deadline).await
    }

    /// See [`ReplicationQuery::IsDue`].
    #[runtime::boxed]
    pub async fn is_task_due(&self, partition: GroupId, link: LinkRef, place: VersionPlace, deadline: Instant) -> Result<bool, Error> {
        self.ask_links(partition, ReplicationQuery::IsDue { link, place }, deadline).await
    }

    /// See [`ReplicationQuery::Causes`].
    #[runtime::boxed]
    pub async fn task_causes(
        &self,
        partition: GroupId,
        link: LinkRef,
        place: VersionPlace,
        deadline: Instant,
    ) -> Result<TaskCauses, Error> {
        self.ask_links(partition, ReplicationQuery::Causes { link, place }, deadline).await
    }

    /// Record what became of up to [`BATCH_MAX`] tasks.
    #[runtime::boxed]
    pub async fn report_tasks(&self, partition: GroupId, link: LinkRef, reports: Vec<TaskReport>, deadline: Instant) -> Result<(), Error> {
        self.change_links(partition, ReplicationCommand::Report { link, reports }, deadline).await
    }

    /// Record what the worker knows of its link.
    #[runtime::boxed]
    pub async fn update_link(&self, partition: GroupId, link: LinkRef, update: LinkUpdate, deadline: Instant) -> Result<(), Error> {
        self.change_links(partition, ReplicationCommand::Update { link, update }, deadline).await
    }

    /// Advance the link's backfill by one batch.
    #[runtime::boxed]
    pub async fn backfill(&self, partition: GroupId, link: LinkRef, deadline: Instant) -> Result<(), Error> {
        let rows_max = runtime::shrinkable("replication-backfill", u32::MAX, 3);
        self.change_links(partition, ReplicationCommand::Backfill { link, rows_max }, deadline).await
    }

    /// Remove some rows of a discarded link.
    #[runtime::boxed]
    pub async fn sweep_links(&self, partition: GroupId, deadline: Instant) -> Result<(), Error> {
        self.change_links(partition, ReplicationCommand::Sweep, deadline).await
    }

    async fn ask_links<T: DeserializeOwned>(&self, partition: GroupId, query: ReplicationQuery, deadline: Instant) -> Result<T, Error> {
        Ok(self.ask(partition, &Query::Replication(query), deadline).await?.0)
    }

    async fn change_links<T: DeserializeOwned>(
        &self,
        partition: GroupId,
        command: ReplicationCommand,
        deadline: Instant,
    ) -> Result<T, Error> {
        self.command(partition, &Command::Replication(command), deadline).await
    }
}
