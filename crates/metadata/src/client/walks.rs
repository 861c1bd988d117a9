//! The client that background walks and shard rebuilds use to reach partitions.
//!
//! It needs no sessions, because its commands are safe to repeat. A mark stays true for ever, and a step states the cursor that it starts
//! from.

use bytes::Bytes;
use protocol::encryption::MasterKey;
use protocol::{BlobId, BucketId, ClassName, DeletionToken, GroupId, ROOT, Revision, Version, VersionId, WriterId, wire};
use runtime::time::Instant;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::client::coverage::Tally;
use crate::client::replies::{answer_of, reply_of};
use crate::client::router::{Delivery, Router, Served};
use crate::client::routes::{Routes, Target};
use crate::error::UNKNOWN_COMMAND;
use crate::format::command_versions::VERSION_8;
use crate::format::commands::{Command, Query, Reply, encode_named};
use crate::format::extra::Naming;
use crate::format::partition_messages::{self, PartitionCommand, PartitionQuery, PartitionReply};
use crate::format::range::Range;
use crate::machine::recovery_mark::{self, REVISIONS_PER_MS};
use crate::{
    ClassedPage, Cursor, Cutoff, EnvelopePage, Error, ExpiredItem, ExpiryStep, Garbage, GarbageId, Lookahead, OverduePage, Rebind, Rewrap,
    StoredEntry, StoredPage, StoredPosition, Terms,
};

/// Walks over partitions for the lifecycles of their buckets; cheap to clone.
#[derive(Clone)]
pub struct Walks {
    router: Router,
    seen: Arc<Mutex<PartitionSurvey>>,
    /// See [`Walks::with_transitions`].
    weaker: Option<Vec<ClassName>>,
    naming: Naming,
    /// Counts the replies of the partition that is being visited.
    tally: Option<Arc<Tally>>,
}

/// One step of [`Walks::stored_now`]: the answer, or where to ask next. `page` was asked for from `at`.
pub(crate) fn follow(at: &StoredPosition, page: StoredPage) -> ControlFlow<Option<StoredEntry>, StoredPosition> {
    // A page begins at an earlier row only if the row of `at` is gone. That is then the first row of its key.
    match page.entries.into_iter().next().filter(|first| first.at.row <= at.row) {
        // Asking again for this very entry would not end while a client keeps writing the key.
        Some(first) if first.at.part == at.part => ControlFlow::Break(Some(first)),
        Some(first) if first.at.row < at.row && (1..at.part).contains(&first.at.part) => {
            ControlFlow::Continue(StoredPosition { row: first.at.row, part: at.part })
        }
        _ => ControlFlow::Break(None),
    }
}

/// What partitions said of themselves.
#[derive(Default)]
struct PartitionSurvey {
    /// The greatest revision of each.
    revisions: BTreeMap<GroupId, Revision>,
    /// Those that went back: most of their drives hold what they held long ago, as after a backup was put back.
    gone_back: BTreeSet<GroupId>,
    /// The children that were visited, each with its lineage.
    children: BTreeMap<GroupId, GroupId>,
}

impl Walks {
    pub fn new(groups: consensus::Client) -> Walks {
        Walks::with_router(Router::new(groups))
    }

    pub(crate) fn with_router(router: Router) -> Walks {
        Walks { router, seen: Arc::default(), weaker: None, naming: Naming::default(), tally: None }
    }

    /// Changes whenever `partition` has applied commands while this node leads it.
    pub fn watch_applied(&self, partition: GroupId) -> runtime::sync::watch::Receiver<()> {
        self.router.groups.watch_applied(partition)
    }

    /// The same client, whose [`ahead`](Self::ahead) and [`expire`](Self::expire) include transitions. Locked versions take none to the
    /// classes in `weaker`. Needs level 5.
    pub fn with_transitions(&self, weaker: Vec<ClassName>) -> Walks {
        Walks { weaker: Some(weaker), ..self.clone() }
    }

    /// The same client, whose delete markers get ids that are unique in their bucket. Needs level 8.
    pub fn with_unique_ids(&self) -> Walks {
        Walks { naming: Naming { is_keyed: true, foreign_id: None }, ..self.clone() }
    }

    /// A page of the buckets after `after` that have a lifecycle, with their cursors; empty at the end. Also returns the partition's last
    /// revision, for [`Walks::mark_age`].
    #[runtime::boxed]
    pub async fn lifecycles(
        &self,
        partition: GroupId,
        after: Option<BucketId>,
        deadline: Instant,
    ) -> Result<(Vec<(BucketId, Cursor)>, Revision), Error> {
        self.ask(partition, &Query::Lifecycles { after }, deadline).await
    }

    /// Record that all revisions up to this one were made no later than cluster time `now_ms`. The caller must start reading that time
    /// after it received the revision.
    #[runtime::boxed]
    pub async fn mark_age(&self, partition: GroupId, revision: Revision, now_ms: u64, deadline: Instant) -> Result<(), Error> {
        self.command(partition, &Command::MarkAge { revision, now_ms }, deadline).await
    }

    /// Look for what is due at `now_ms` of cluster time, from the row `at` on.
    #[runtime::boxed]
    pub async fn ahead(
        &self,
        partition: GroupId,
        bucket: BucketId,
        at: Vec<u8>,
        now_ms: u64,
        deadline: Instant,
    ) -> Result<Lookahead, Error> {
        let query = match self.weaker.clone() {
            Some(weaker) => Query::LifecycleAhead { bucket, at, now_ms, weaker },
            None => Query::Ahead { bucket, at, now_ms },
        };
        Ok(self.ask(partition, &query, deadline).await?.0)
    }

    /// Remove what is due at `now_ms` of cluster time from the row `at` on, some hundreds of rows at most.
    /// [`Error::StaleAttempt`]: the walk is not at `from` any more.
    #[runtime::boxed]
    pub async fn expire(
        &self,
        _token: DeletionToken,
        partition: GroupId,
        bucket: BucketId,
        from: Cursor,
        at: Vec<u8>,
        now_ms: u64,
        deadline: Instant,
    ) -> Result<ExpiryStep, Error> {
        let command = match self.weaker.clone() {
            Some(weaker) => Command::LifecycleStep { bucket, from, at, now_ms, weaker },
            None => Command::Expire { bucket, from, at, now_ms },
        };
        self.command(partition, &command, deadline).await
    }

    /// A page of the restores and uploads that are overdue. An empty `from` begins the search. Needs level 5.
    #[runtime::boxed]
    pub async fn overdue(&self, partition: GroupId, from: Vec<u8>, cutoff: Cutoff, deadline: Instant) -> Result<OverduePage, Error> {
        Ok(self.ask(partition, &Query::Overdue { from, cutoff }, deadline).await?.0)
    }

    /// End what is still overdue of one such page. Returns the uploads that were aborted.
    #[runtime::boxed]
    pub async fn end_overdue(
        &self,
        _token: DeletionToken,
        partition: GroupId,
        found: Vec<Vec<u8>>,
        cutoff: Cutoff,
        deadline: Instant,
    ) -> Result<Vec<(BucketId, ExpiredItem)>, Error> {
        self.command(partition, &Command::EndOverdue { found, cutoff }, deadline).await
    }

    /// Which of `asked` (at most 10,000) one partition references now. That proves no blob unreferenced: see
    /// [`Partitions::references`](crate::Partitions::references).
    #[runtime::boxed]
    pub(crate) async fn named(&self, partition: GroupId, asked: Vec<BlobId>, deadline: Instant) -> Result<Vec<BlobId>, Error> {
        Ok(self.ask(partition, &Query::Named { asked }, deadline).await?.0)
    }

    /// Fence `writer` in a partition, as [`Client::settle`](crate::Client::settle), without a question. Floors only rise: what comes late, or twice, changes nothing.
    #[runtime::boxed]
    pub async fn raise_floor(&self, partition: GroupId, writer: WriterId, up_to: u64, deadline: Instant) -> Result<(), Error> {
        let _named: Vec<BlobId> = self.command(partition, &Command::Settle { writer, up_to, asked: Vec::new() }, deadline).await?;
        Ok(())
    }

    /// Whether all of a partition's answers came from the original group, and its revision never went back. After a group recovery or a
    /// restore from backup, it may have lost commands. A recovered group has new replicas, which a client can reach only if it knows of the
    /// recovery. So no such answer goes unnoticed. A child begins as founded: no partition splits while a recovery is unconfirmed.
    pub fn is_as_founded(&self, partition: GroupId) -> bool {
        self.groups().known(partition).is_ok_and(|members| members.recovery_number() == 0) && !self.seen().gone_back.contains(&partition)
    }

    /// Whether one of `partitions` has answered with an older revision than before.
    pub fn has_gone_back(&self, partitions: &[GroupId]) -> bool {
        partitions.iter().any(|partition| self.seen().gone_back.contains(partition))
    }

    /// The recovery number of each recovered group among `partitions` and the root group. It covers all answers so far, as
    /// [`Walks::is_as_founded`] does.
    pub fn recoveries(&self, partitions: &[GroupId]) -> BTreeMap<GroupId, u64> {
        let number = |group: &GroupId| Some((*group, self.groups().known(*group).ok()?.recovery_number()));
        partitions.iter().chain([&ROOT]).filter_map(number).filter(|(_, number)| *number > 0).collect()
    }

    /// The number of the last recovery of the rows in `partition`, also if they were then an ancestor's. Like [`Walks::recoveries`] it covers
    /// the answers so far. Only a partition that has taken part in a split is asked, and only once.
    #[runtime::boxed]
    pub async fn last_recovery(&self, partition: GroupId, deadline: Instant) -> Result<Option<u64>, Error> {
        let own = || self.recoveries(&[partition]).remove(&partition);
        if own().is_some() || !self.routes().is_narrowed(partition) {
            return Ok(own());
        }
        let known = self.routes().inherited_recoveries.get(&partition).copied();
        if let Some(inherited) = known {
            return Ok(inherited);
        }
        let inherited = Some(self.split_state(partition, deadline).await?.1).filter(|number| *number > 0);
        self.routes().inherited_recoveries.insert(partition, inherited);
        Ok(own().or(inherited))
    }

    /// Whether `version`, which `partition` has just shown, was written before its [last recovery](Self::last_recovery).
    #[runtime::boxed]
    pub async fn predates_recovery(&self, partition: GroupId, version: &Version, deadline: Instant) -> Result<bool, Error> {
        let Some(number) = self.last_recovery(partition, deadline).await? else { return Ok(false) };
        if self.revisions_jump(partition)
            && let PartitionReply::RecoveredAt(Some(at)) = self.partition_query(partition, PartitionQuery::RecoveredAt, deadline).await?
        {
            return Ok(version.revision() <= at);
        }
        Ok(recovery_mark::predates_recovery(version, number))
    }

    fn revisions_jump(&self, partition: GroupId) -> bool {
        self.groups().known(partition).is_ok_and(|members| members.machine >= VERSION_8)
    }

    /// Whether `partition`, which is at `revision`, has lost the writes up to the one that it has shown `before`.
    #[runtime::boxed]
    async fn has_lost(&self, partition: GroupId, before: Revision, revision: Revision, deadline: Instant) -> Result<bool, Error> {
        // A node without a replica may not know the command version. A jump by any real clock passes `SKIPPED`.
        let may_have_jumped = revision.0 > crate::format::rows::SKIPPED || self.revisions_jump(partition);
        // An election takes a partition that went back past what it has lost. No jump is smaller than this.
        if revision.0.saturating_sub(before.0) < REVISIONS_PER_MS || !may_have_jumped {
            return Ok(revision < before);
        }
        self.has_skipped(partition, before, deadline).await
    }

    /// Whether the last election of `partition` has jumped over `revision`. Then only a branch that was lost can have shown it.
    #[runtime::boxed]
    pub async fn has_skipped(&self, partition: GroupId, revision: Revision, deadline: Instant) -> Result<bool, Error> {
        Ok(self.partition_query(partition, PartitionQuery::HasSkipped(revision), deadline).await? == PartitionReply::HasSkipped(true))
    }

    /// The last writer that had blobs in `partition` at its recovery `number`. `None` if an older release has recovered it.
    #[runtime::boxed]
    pub async fn last_writer_before(&self, partition: GroupId, number: u64, deadline: Instant) -> Result<Option<WriterId>, Error> {
        let (mark, _): (Option<(u64, WriterId)>, _) = self.ask(partition, &Query::RecoveryMark, deadline).await?;
        Ok(mark.filter(|(marked, _)| *marked == number).map(|(_, writer)| writer))
    }

    /// The version that `stored` belongs to. `None` for a part of an unfinished upload.
    #[runtime::boxed]
    pub async fn version_of(&self, partition: GroupId, stored: &crate::StoredEntry, deadline: Instant) -> Result<Option<VersionId>, Error> {
        let row = &stored.at.row;
        let Some((_, revision)) = crate::format::keys::version_of(row).filter(|_| row[0] == crate::format::keys::OBJECTS) else {
            return Ok(None);
        };
        let (id, _): (Option<VersionId>, _) = self.ask(partition, &Query::VersionIdAt { row: row.clone() }, deadline).await?;
        if id.is_some() {
            return Ok(id);
        }
        // The version was just deleted.
        let query = Query::Place { bucket: stored.bucket, key: stored.key.clone(), version: VersionId::Null };
        let (null, _): (Option<Revision>, _) = self.ask(partition, &query, deadline).await?;
        Ok(Some(if null == Some(revision) { VersionId::Null } else { VersionId::Numbered(revision) }))
    }

    /// Next steps of a partition's garbage queue, as [`Client::garbage`](crate::Client::garbage).
    #[runtime::boxed]
    pub async fn garbage(&self, partition: GroupId, after: Option<GarbageId>, max: u32, deadline: Instant) -> Result<Vec<Garbage>, Error> {
        Ok(self.ask(partition, &Query::Garbage { after, max }, deadline).await?.0)
    }

    /// The events that wait in a partition, as [`Client::backlog`](crate::Client::backlog).
    #[runtime::boxed]
    pub async fn backlog(&self, partition: GroupId, deadline: Instant) -> Result<crate::events::Backlog, Error> {
        Ok(self.ask(partition, &Query::Backlog, deadline).await?.0)
    }

    /// The counts of a bucket in one partition, as [`Client::usage`](crate::Client::usage).
    #[runtime::boxed]
    pub async fn usage(&self, partition: GroupId, bucket: BucketId, deadline: Instant) -> Result<Option<crate::BucketUsage>, Error> {
        Ok(self.ask(partition, &Query::Usage { bucket }, deadline).await?.0)
    }

    /// Forget a step of the queue whose blobs are gone from all slots, as [`Client::collect`](crate::Client::collect). What comes twice does nothing the
    /// second time.
    #[runtime::boxed]
    pub async fn collect(&self, partition: GroupId, entry: GarbageId, through: u16, deadline: Instant) -> Result<bool, Error> {
        self.command(partition, &Command::Collect { entry, through }, deadline).await
    }

    /// What is stored in a partition from `from` on, with `blobs_max` blobs or hardly more.
    #[runtime::boxed]
    pub async fn stored(&self, partition: GroupId, from: StoredPosition, blobs_max: u32, deadline: Instant) -> Result<StoredPage, Error> {
        Ok(self.ask(partition, &Query::Stored { from, blobs_max }, deadline).await?.0)
    }

    /// The entry that would have the blobs of the one that a walk met at `at`, also after a copy onto itself. It may be a later write, so
    /// the caller compares the blobs.
    #[runtime::boxed]
    pub async fn stored_now(&self, partition: GroupId, at: StoredPosition, deadline: Instant) -> Result<Option<StoredEntry>, Error> {
        let mut from = at;
        loop {
            let page = self.stored(partition, from.clone(), 1, deadline).await?;
            match follow(&from, page) {
                ControlFlow::Break(entry) => return Ok(entry),
                ControlFlow::Continue(next) => from = next,
            }
        }
    }

    /// As [`stored`](Self::stored), with classes and with uploads first. Needs level 5.
    #[runtime::boxed]
    pub async fn classed(&self, partition: GroupId, from: StoredPosition, blobs_max: u32, deadline: Instant) -> Result<ClassedPage, Error> {
        Ok(self.ask(partition, &Query::Classed { from, blobs_max }, deadline).await?.0)
    }

    /// How often a version has changed its class, and the partition's last revision. Needs level 5.
    #[runtime::boxed]
    pub async fn transitions(&self, partition: GroupId, deadline: Instant) -> Result<(u64, Revision), Error> {
        self.ask(partition, &Query::Transitions, deadline).await
    }

    /// [`Client::rebind`](crate::Client::rebind) for a caller that never deletes the copies: here a repetition is refused.
    #[runtime::boxed]
    pub async fn rebind(&self, partition: GroupId, rebind: Rebind, deadline: Instant) -> Result<(), Error> {
        self.command(partition, &Command::Rebind(rebind), deadline).await
    }

    /// A page of what is under former generations of the key `current`. An empty `from` begins the walk.
    #[runtime::boxed]
    pub async fn former_envelopes(
        &self,
        partition: GroupId,
        current: MasterKey,
        from: Vec<u8>,
        deadline: Instant,
    ) -> Result<EnvelopePage, Error> {
        Ok(self.ask(partition, &Query::FormerEnvelopes { current, from }, deadline).await?.0)
    }

    /// Exchange the envelopes of one such page. Returns how many were still the old ones.
    #[runtime::boxed]
    pub async fn rewrap(&self, partition: GroupId, changes: Vec<Rewrap>, deadline: Instant) -> Result<u32, Error> {
        self.command(partition, &Command::Rewrap { changes }, deadline).await
    }

    /// Needs level 9. [`Error::OlderRelease`] until the partition has raised its command version, which takes a few seconds more.
    pub(crate) async fn partition_command(
        &self,
        partition: GroupId,
        command: PartitionCommand,
        deadline: Instant,
    ) -> Result<PartitionReply, Error> {
        let encoded = Bytes::from(partition_messages::encode(&command));
        match answer_of(&self.call(partition, Delivery::Command, &encoded, deadline).await?)?.result {
            Err(Error::Malformed(why)) if why == UNKNOWN_COMMAND => Err(Error::OlderRelease),
            result => result,
        }
    }

    /// Linearizable. Needs level 9.
    pub(crate) async fn partition_query(
        &self,
        partition: GroupId,
        query: PartitionQuery,
        deadline: Instant,
    ) -> Result<PartitionReply, Error> {
        let encoded = Bytes::from(partition_messages::encode(&query));
        reply_of(&self.call(partition, Delivery::Query, &encoded, deadline).await?, wire::decode)?.result
    }

    /// The same client for one visit.
    pub(crate) fn counting(&self, tally: Arc<Tally>) -> Walks {
        if tally.stretch.partition != tally.stretch.lineage {
            self.seen().children.insert(tally.stretch.partition, tally.stretch.lineage);
        }
        Walks { tally: Some(tally), ..self.clone() }
    }

    /// The children that this client and its clones have visited, each with its lineage.
    pub(crate) fn visited_children(&self) -> BTreeMap<GroupId, GroupId> {
        self.seen().children.clone()
    }

    pub(crate) async fn command<T: DeserializeOwned>(&self, partition: GroupId, command: &Command, deadline: Instant) -> Result<T, Error> {
        let encoded = Bytes::from(encode_named(&Terms::default(), &self.naming, command));
        answer_of(&self.call(partition, Delivery::Command, &encoded, deadline).await?)?.result
    }

    /// A command to the owner of a key, and the range for which it was applied.
    pub(crate) async fn tell_owner<T: DeserializeOwned>(
        &self,
        owner: Target<'_>,
        command: &Command,
        deadline: Instant,
    ) -> Result<(T, Range), Error> {
        let Served { reply, extent } = self.router.call(owner, Delivery::Command, &Bytes::from(wire::encode(command)), deadline).await?;
        Ok((answer_of(&reply)?.result?, extent.range))
    }

    /// The same for a query.
    pub(crate) async fn ask_owner<T: DeserializeOwned>(
        &self,
        owner: Target<'_>,
        query: &Query,
        deadline: Instant,
    ) -> Result<(T, Range), Error> {
        let Served { reply, extent } = self.router.call(owner, Delivery::Query, &Bytes::from(wire::encode(query)), deadline).await?;
        Ok((reply_of(&reply, wire::decode)?.result?, extent.range))
    }

    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        partition: GroupId,
        query: &Query,
        deadline: Instant,
    ) -> Result<(T, Revision), Error> {
        // What is asked from now on is no older than what was answered before.
        let before = self.seen().revisions.get(&partition).copied();
        let reply = self.call(partition, Delivery::Query, &Bytes::from(wire::encode(query)), deadline).await?;
        let Reply { result, revision } = reply_of::<T>(&reply, wire::decode)?;
        let answer = result?;
        let has_lost = self.has_lost(partition, before.unwrap_or(revision), revision, deadline).await?;
        let mut seen = self.seen();
        if has_lost && seen.gone_back.insert(partition) {
            tracing::error!(%partition, ?revision, ?before, "partition lost committed writes; orphan cleanup is disabled");
        }
        let newest = seen.revisions.entry(partition).or_insert(revision);
        *newest = revision.max(*newest);
        Ok((answer, revision))
    }

    pub(crate) fn groups(&self) -> &consensus::Client {
        &self.router.groups
    }

    pub(crate) fn routes(&self) -> MutexGuard<'_, Routes> {
        self.router.routes()
    }

    async fn call(&self, partition: GroupId, delivery: Delivery<'_>, request: &Bytes, deadline: Instant) -> Result<Bytes, Error> {
        let call = || async {
            let Served { reply, extent } = self.router.call(partition.into(), delivery, request, deadline).await?;
            Ok((reply, extent))
        };
        match &self.tally {
            Some(tally) if tally.stretch.partition == partition => tally.count(deadline, call).await,
            _ => Ok(call().await?.0),
        }
    }

    fn seen(&self) -> MutexGuard<'_, PartitionSurvey> {
        self.seen.lock().expect("nothing panics under this lock")
    }
}
