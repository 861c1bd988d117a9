//! The call by which a partition follows an operator's acceptance of the clocks. It needs no session.

use protocol::GroupId;
use runtime::time::Instant;

use crate::{Error, PartitionCommand, PartitionQuery, PartitionReply, Walks};

impl Walks {
    /// Unless it has followed `acceptance`, make the partition forget the times of its walks, and its age marks after `kept_ms_max`, which
    /// is given the acceptance that it followed last. `deadline` is asked for each step. Needs level 9.
    pub async fn follow_acceptance(
        &self,
        partition: GroupId,
        acceptance: u64,
        kept_ms_max: impl FnOnce(u64) -> u64,
        deadline: fn() -> Instant,
    ) -> Result<(), Error> {
        let unexpected = || Err(Error::Unavailable(format!("partition {partition} has answered another request")));
        let (kept_ms_max, mut after) = match self.partition_query(partition, PartitionQuery::Acceptance, deadline()).await? {
            PartitionReply::Acceptance(followed) if followed >= acceptance => return Ok(()),
            PartitionReply::Acceptance(followed) => (kept_ms_max(followed), None),
            _ => return unexpected(),
        };
        loop {
            match self.partition_command(partition, PartitionCommand::ForgetTimes { acceptance, kept_ms_max, after }, deadline()).await? {
                PartitionReply::LastBucket(None) => return Ok(()),
                PartitionReply::LastBucket(last) => after = last,
                _ => return unexpected(),
            }
        }
    }
}
