//! The calls for the [holds](crate::machine::hold) of backups. They need no session.

use protocol::GroupId;
use runtime::time::Instant;

use crate::format::commands::{Command, Query};
use crate::machine::hold::{HoldChange, Holds};
use crate::{Error, Walks};

impl Walks {
    /// Place or release a hold. Needs level 6.
    #[runtime::boxed]
    pub async fn change_hold(&self, partition: GroupId, change: HoldChange, deadline: Instant) -> Result<(), Error> {
        self.command(partition, &Command::Hold(change), deadline).await
    }

    /// The holds of a partition, linearizable. Needs level 6.
    #[runtime::boxed]
    pub async fn holds(&self, partition: GroupId, deadline: Instant) -> Result<Holds, Error> {
        Ok(self.ask(partition, &Query::Holds, deadline).await?.0)
    }
}
