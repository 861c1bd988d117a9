//! The calls that drive a split. They need level 8, are safe to repeat, and are served in every phase.
//!
//! [`Error::StaleAttempt`] means that the partition has moved on: read its state, and decide again.

use bytes::Bytes;
use protocol::{GroupId, wire};
use runtime::time::{Instant, now, since, sleep};
use serde::de::DeserializeOwned;
use std::time::Duration;

use crate::client::replies::{answer_of, command_error, query_error, reply_of};
use crate::format::commands::{Command, Query};
use crate::format::range::Range;
use crate::machine::ownership::{Child, FreezeStamp, Ownership, SplitOutcome, SplitState};
use crate::machine::split::median::{Median, MedianSearch};
use crate::machine::split::messages::{SplitCommand, SplitQuery};
use crate::{Error, Walks};

impl Walks {
    /// See [`SplitQuery::State`].
    #[runtime::boxed]
    pub async fn split_state(&self, partition: GroupId, deadline: Instant) -> Result<(SplitState, u64), Error> {
        self.ask_split(partition, SplitQuery::State, deadline).await
    }

    /// Row `B` of a partition that its answers so far, or the table, show as narrowed. For any other it is `None`, without a request.
    #[runtime::boxed]
    pub async fn narrowed_state(&self, partition: GroupId, deadline: Instant) -> Result<Option<SplitState>, Error> {
        if !self.routes().is_narrowed(partition) {
            return Ok(None);
        }
        Ok(Some(self.split_state(partition, deadline).await?.0))
    }

    /// Walk the partition once for the position that halves its rows by bytes. `None` if one part would get less than a tenth, as with one
    /// huge key. Each step reads about 1 MiB, and has `wait`. The walk then rests as long as the step took.
    #[runtime::boxed]
    pub async fn median(&self, partition: GroupId, wait: Duration) -> Result<Option<Median>, Error> {
        Ok(self.search(partition, None, wait).await?.median())
    }

    /// The same walk up to a position that is chosen already, for the counts of the lower part.
    #[runtime::boxed]
    pub async fn count_to(&self, partition: GroupId, at: crate::Position, wait: Duration) -> Result<Median, Error> {
        Ok(self.search(partition, Some(&at), wait).await?.counted_to(at))
    }

    async fn search(&self, partition: GroupId, end: Option<&crate::Position>, wait: Duration) -> Result<MedianSearch, Error> {
        let mut search = MedianSearch::new();
        loop {
            let begun = now();
            let page = self.ask_split(partition, SplitQuery::Measure(Box::new(search.cursor.clone())), begun + wait).await?;
            if search.take(page) || end.is_some_and(|end| search.has_passed(end)) {
                return Ok(search);
            }
            sleep(since(begun)).await;
        }
    }

    /// See [`SplitCommand::Freeze`].
    #[runtime::boxed]
    pub async fn freeze(
        &self,
        parent: GroupId,
        child: Child,
        median: Median,
        recovery_number: u64,
        deadline: Instant,
    ) -> Result<FreezeStamp, Error> {
        self.change_split(parent, SplitCommand::Freeze { child, median: Box::new(median), recovery_number }, deadline).await
    }

    /// See [`SplitCommand::HandOver`].
    #[runtime::boxed]
    pub async fn hand_over(&self, parent: GroupId, child: GroupId, hash: u64, deadline: Instant) -> Result<SplitOutcome, Error> {
        self.change_split(parent, SplitCommand::HandOver { child, hash }, deadline).await
    }

    /// See [`SplitCommand::Abandon`].
    #[runtime::boxed]
    pub async fn abandon(&self, parent: GroupId, child: GroupId, deadline: Instant) -> Result<SplitOutcome, Error> {
        self.change_split(parent, SplitCommand::Abandon { child }, deadline).await
    }

    /// See [`SplitCommand::Activate`].
    #[runtime::boxed]
    pub async fn activate(&self, child: GroupId, hash: u64, deadline: Instant) -> Result<(), Error> {
        self.change_split(child, SplitCommand::Activate { hash }, deadline).await
    }

    /// See [`SplitCommand::ActivateByTable`].
    #[runtime::boxed]
    pub async fn activate_by_table(&self, child: GroupId, deadline: Instant) -> Result<(), Error> {
        self.change_split(child, SplitCommand::ActivateByTable, deadline).await
    }

    /// See [`SplitCommand::Bar`].
    #[runtime::boxed]
    pub async fn bar(&self, child: GroupId, deadline: Instant) -> Result<bool, Error> {
        self.change_split(child, SplitCommand::Bar, deadline).await
    }

    /// See [`SplitCommand::SetRange`].
    #[runtime::boxed]
    pub async fn set_range(&self, partition: GroupId, recovery_number: u64, ownership: Ownership, deadline: Instant) -> Result<(), Error> {
        self.change_split(partition, SplitCommand::SetRange { recovery_number, ownership }, deadline).await
    }

    /// See [`SplitCommand::Prune`].
    #[runtime::boxed]
    pub async fn prune(&self, partition: GroupId, range: Range, deadline: Instant) -> Result<bool, Error> {
        self.change_split(partition, SplitCommand::Prune { range }, deadline).await
    }

    /// Without an envelope, which rows that have lost their range would refuse.
    async fn change_split<T: DeserializeOwned>(&self, partition: GroupId, command: SplitCommand, deadline: Instant) -> Result<T, Error> {
        let encoded = Bytes::from(wire::encode(&Command::Split(command)));
        answer_of(&self.groups().propose(partition, None, encoded, deadline).await.map_err(command_error)?)?.result
    }

    async fn ask_split<T: DeserializeOwned>(&self, partition: GroupId, query: SplitQuery, deadline: Instant) -> Result<T, Error> {
        let encoded = Bytes::from(wire::encode(&Query::Split(query)));
        reply_of(&self.groups().read(partition, encoded, deadline).await.map_err(query_error)?, wire::decode)?.result
    }
}
