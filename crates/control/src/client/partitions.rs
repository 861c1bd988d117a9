//! Client calls for the [partition table](crate::partitions), and for splits.
//!
//! Always holds: a watching client tells a recovered root leader that it has offered its table only once the root group has all of it.

use super::cache::CacheLookup;
use super::{Client, or_stale, refresh_deadline};
use crate::Error;
use crate::commands::{Command, Query, Reply, applied_somehow, unexpected};
use crate::messages::leader::{LeaderReply, LeaderRequest};
use crate::partitions::{Border, ChildRow, ChildState, FollowedTable, PartitionStatus, PartitionTable, SplitEvidence};
use crate::root::partitions::ENTRIES_MAX;
use protocol::GroupId;
use runtime::sync::watch;
use runtime::time::Instant;
use std::sync::Arc;

impl Client {
    /// The table, at most a few seconds old. While the root is unreachable, the last one that was seen.
    #[runtime::boxed]
    pub async fn partition_table(&self, deadline: Instant) -> Result<Arc<PartitionTable>, Error> {
        Ok(self.followed_table(deadline).await?.table)
    }

    /// The table as the root has it now, linearizably. Its children are then known to this client's [`consensus::Client`].
    #[runtime::boxed]
    pub async fn partition_table_now(&self, deadline: Instant) -> Result<Arc<PartitionTable>, Error> {
        Ok(self.fetch_table(deadline).await?.table)
    }

    /// The last table that was seen. Never asks the root.
    pub fn known_partition_table(&self) -> Option<Arc<PartitionTable>> {
        self.inner.tables.borrow().clone()
    }

    /// Each other table that this client sees. [`watch`](Self::watch) makes it see them promptly. After a recovery of the
    /// root group, a table may lack what an earlier one had.
    pub fn partition_table_updates(&self) -> watch::Receiver<Option<Arc<PartitionTable>>> {
        self.inner.tables.subscribe()
    }

    /// Let the [`watch`](Self::watch) give the root group what it lacks of `noted`, now and after each recovery. Call it before the watch
    /// begins: a recovered root leader waits for each node only until that watch has reported.
    pub fn remember_partition_table(&self, noted: &PartitionTable) {
        self.caches().remembered.take(noted);
    }

    /// Merge `table` into that of the root group. Idempotent.
    #[runtime::boxed]
    pub async fn offer_partition_table(&self, table: &PartitionTable, deadline: Instant) -> Result<(), Error> {
        let stored = self.fetch_table(deadline).await?.table;
        for part in table.lacking_in(&stored, ENTRIES_MAX) {
            self.table_command(Command::MergePartitions(part), deadline).await?;
            tracing::warn!("gave the root group rows of the partition table that it lacked");
        }
        Ok(())
    }

    /// Begin to split `parent` above `low`. The root leader chooses the child's drives. While a split of `parent` is open, the answer is
    /// that one, whatever its `low`. `recovery_number` is that of the parent's rows.
    ///
    /// [`Error::Refused`] says what it waits for. [`Error::StaleAttempt`]: the table shows that the parent's rows are outdated.
    #[runtime::boxed]
    pub async fn begin_split(&self, parent: GroupId, recovery_number: u64, low: Border, deadline: Instant) -> Result<ChildRow, Error> {
        let answer = self.inner.leader.ask(&LeaderRequest::BeginSplit { parent, recovery_number, low }, deadline).await;
        self.caches().doubt_table();
        match answer? {
            LeaderReply::Child(row) => {
                self.inner.groups.introduce(&row.spec());
                Ok(row)
            }
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// [`PartitionTable::advance`] in the root group. The state that it returns may not be the one that `evidence` stands for.
    #[runtime::boxed]
    pub async fn advance_split(&self, child: GroupId, evidence: SplitEvidence, deadline: Instant) -> Result<ChildState, Error> {
        match self.table_command(Command::AdvanceSplit { child, evidence }, deadline).await? {
            Reply::Child(row) => Ok(row.state),
            other => Err(applied_somehow(&other)),
        }
    }

    /// Record that the recovered `partition` is about to serve up to `high`, or without limit. A forgotten child of an earlier split in that
    /// range is abandoned for good. [`Error::StaleAttempt`] while a split of it is open, or if the table ends its range below `high`.
    #[runtime::boxed]
    pub async fn claim_range(
        &self,
        partition: GroupId,
        recovery_number: u64,
        high: Option<Border>,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.table_command(Command::ClaimRange { partition, recovery_number, high }, deadline).await.map(drop)
    }

    /// All partitions, by id.
    #[runtime::boxed]
    pub async fn partition_statuses(&self, deadline: Instant) -> Result<Vec<PartitionStatus>, Error> {
        match self.inner.leader.ask(&LeaderRequest::PartitionStatuses, deadline).await? {
            LeaderReply::PartitionStatuses(statuses) => Ok(statuses),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// Have `partition` split at any size, unless its [last active child](PartitionTable::last_active_child) is no longer `last_child`.
    /// Only the present root leader keeps the request, for 10 minutes, so repeat it while waiting.
    #[runtime::boxed]
    pub async fn request_split(
        &self,
        partition: GroupId,
        last_child: Option<GroupId>,
        deadline: Instant,
    ) -> Result<PartitionStatus, Error> {
        match self.inner.leader.ask(&LeaderRequest::RequestSplit { partition, last_child }, deadline).await? {
            LeaderReply::PartitionStatus(status) => Ok(status),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// The watch's part: fetch the table if it has changed, and give the root group what it lacks.
    pub(super) async fn follow_table(&self, deadline: Instant) -> Result<(), Error> {
        let stored = self.followed_table(deadline).await?;
        let lacking = self.caches().remembered.lacking_in(&stored.table, ENTRIES_MAX);
        // The cached table may be older than what is remembered. So the root group's is read again before anything is given.
        for part in &lacking {
            self.offer_partition_table(part, deadline).await?;
        }
        if stored.is_gathering {
            self.inner.leader.ask(&LeaderRequest::TableOffered { recovery_number: stored.cursor.recovery_number }, deadline).await?;
        }
        Ok(())
    }

    async fn table_command(&self, command: Command, deadline: Instant) -> Result<Reply, Error> {
        let answer = self.command(command, deadline).await;
        self.caches().doubt_table();
        Ok(answer?.1)
    }

    async fn followed_table(&self, deadline: Instant) -> Result<FollowedTable, Error> {
        let stale = match self.caches().table() {
            CacheLookup::Fresh(followed) => return Ok(followed),
            CacheLookup::Stale(followed) => Some(followed),
            CacheLookup::Absent => None,
        };
        let fetched = self.fetch_table(refresh_deadline(stale.is_some(), deadline)).await;
        let followed = or_stale(fetched, stale)?;
        self.caches().touch_table();
        Ok(followed)
    }

    async fn fetch_table(&self, deadline: Instant) -> Result<FollowedTable, Error> {
        let mut followed = self.caches().last_table().unwrap_or_default();
        let revision = loop {
            match self.query(Query::Partitions { after: followed.cursor }, deadline).await? {
                (revision, Reply::Partitions(page)) => {
                    if !followed.take(page) {
                        break revision;
                    }
                }
                (_, other) => return Err(unexpected(&other)),
            }
        };
        followed.introduce_to(&self.inner.groups);
        let mut caches = self.caches();
        caches.keep_table(followed.clone(), revision);
        // Under the lock, and from the cache, which keeps the later of two answers.
        let newest = caches.last_table().map(|last| last.table);
        if *self.inner.tables.borrow() != newest {
            self.inner.tables.send_modify(|known| *known = newest);
        }
        Ok(followed)
    }
}
