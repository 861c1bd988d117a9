//! What the root leader knows of [group recoveries](control::rows::recoveries).

use super::RootLeader;
use control::Error;
use control::commands::{Query, Reply, unexpected};
use protocol::GroupId;
use runtime::time::Instant;

impl RootLeader {
    /// The groups with a recovery that is not confirmed, by the rows and by the heartbeats, which tell of one first.
    pub(crate) async fn unconfirmed_recoveries(&self, deadline: Instant) -> Result<Vec<GroupId>, Error> {
        let mut recoveries: Vec<_> = self.groups_of_root().await?.iter().map(|row| (row.group, row.era)).collect();
        recoveries.extend(self.refounded().into_iter().map(|(group, (number, _))| (group, number)));
        match self.read(Query::Recoveries, deadline).await? {
            (_, Reply::Recoveries(confirmed)) => Ok(confirmed.unconfirmed(recoveries).into_keys().collect()),
            (_, other) => Err(unexpected(&other)),
        }
    }
}
