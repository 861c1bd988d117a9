//! The calls for [lost objects](crate::losses). They need no session.

use protocol::GroupId;
use runtime::time::Instant;

use crate::losses::{LossCommand, LossPage};
use crate::{Error, PartitionCommand, PartitionQuery, PartitionReply, Walks};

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
            _ => Err(Error::Unavailable(format!("partition {partition} has answered another query"))),
        }
    }
}
