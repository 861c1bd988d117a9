//! The calls for [lost objects](crate::machine::losses). They need no session.

use protocol::GroupId;
use runtime::time::Instant;

use crate::machine::losses::{LossCommand, LossPage};
use crate::machine::queued::QueuedPage;
use crate::machine::short::{ShortCommand, ShortPage};
use crate::{Error, PartitionCommand, PartitionQuery, PartitionReply, StoredPosition, Walks};

impl Walks {
    /// Record or clear a loss, or take a step of the search. Needs level 9.
    #[runtime::boxed]
    pub async fn change_losses(&self, partition: GroupId, command: LossCommand, deadline: Instant) -> Result<bool, Error> {
        Ok(self.partition_command(partition, PartitionCommand::Loss(command), deadline).await? == PartitionReply::Changed(true))
    }

    /// The losses of a partition, linearizable, with at most `max` entries. An empty `from` begins at the first. Needs level 9.
    #[runtime::boxed]
    pub async fn losses(&self, partition: GroupId, from: Vec<u8>, max: u32, deadline: Instant) -> Result<LossPage, Error> {
        match self.partition_query(partition, PartitionQuery::Losses { from, max }, deadline).await? {
            PartitionReply::Losses(page) => Ok(page),
            _ => Err(other_reply(partition)),
        }
    }

    /// Whether nothing would explain a loss of the entry `at`. `cause` is as in [`LossPage::owes_search`]. Linearizable. Needs level 10.
    #[runtime::boxed]
    pub async fn are_losses_unexplained(
        &self,
        partition: GroupId,
        at: StoredPosition,
        cause: u64,
        deadline: Instant,
    ) -> Result<bool, Error> {
        match self.partition_query(partition, PartitionQuery::Unexplained { at, cause }, deadline).await? {
            PartitionReply::Unexplained(answer) => Ok(answer),
            _ => Err(other_reply(partition)),
        }
    }

    /// Record or clear short blobs. Needs level 10.
    #[runtime::boxed]
    pub async fn change_short(&self, partition: GroupId, command: ShortCommand, deadline: Instant) -> Result<(), Error> {
        self.partition_command(partition, PartitionCommand::Short(command), deadline).await.map(drop)
    }

    /// A page of short rows. An empty `from` begins at the first. Linearizable. Needs level 10.
    #[runtime::boxed]
    pub async fn short(&self, partition: GroupId, from: Vec<u8>, deadline: Instant) -> Result<ShortPage, Error> {
        match self.partition_query(partition, PartitionQuery::Short { from }, deadline).await? {
            PartitionReply::Short(answer) => Ok(answer),
            _ => Err(other_reply(partition)),
        }
    }

    /// A page of all blobs in the garbage queue. The default `from` begins at its head. Linearizable. Needs level 10.
    #[runtime::boxed]
    pub async fn queued(&self, partition: GroupId, from: StoredPosition, deadline: Instant) -> Result<QueuedPage, Error> {
        match self.partition_query(partition, PartitionQuery::Queued { from }, deadline).await? {
            PartitionReply::Queued(answer) => Ok(answer),
            _ => Err(other_reply(partition)),
        }
    }
}

fn other_reply(partition: GroupId) -> Error {
    Error::Unavailable(format!("partition {partition} has answered another query"))
}
