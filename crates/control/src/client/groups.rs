//! Client calls for groups and lost drives, used by operator commands.

use super::Client;
use crate::Error;
use crate::commands::{Command, Query, Reply, unexpected};
use crate::root::groups::PAGE_MAX;
use crate::rows::Group;
use protocol::{DriveId, GroupId, ROOT};
use runtime::time::Instant;

impl Client {
    /// Declare a drive lost, so that the root leader replaces its replicas and rebuilds its slots. Permanent and idempotent.
    #[runtime::boxed]
    pub async fn lose_drive(&self, drive: DriveId, deadline: Instant) -> Result<(), Error> {
        match self.command(Command::LoseDrive { drive }, deadline).await? {
            (_, Reply::Done) => Ok(()),
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// Drives that were lost.
    #[runtime::boxed]
    pub async fn lost_drives(&self, deadline: Instant) -> Result<Vec<DriveId>, Error> {
        match self.query(Query::LostDrives, deadline).await? {
            (_, Reply::Drives(drives)) => Ok(drives),
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// All groups, the root group first. The child of a split counts once it is active.
    #[runtime::boxed]
    pub async fn groups(&self, deadline: Instant) -> Result<Vec<Group>, Error> {
        let mut groups: Vec<Group> = Vec::new();
        loop {
            let from = groups.last().map_or(ROOT, |last| GroupId(last.group.0 + 1));
            match self.query(Query::Groups { from, max: runtime::shrinkable("group-page", PAGE_MAX, 2) }, deadline).await? {
                (_, Reply::Groups(page)) if page.is_empty() => return Ok(groups),
                (_, Reply::Groups(page)) => groups.extend(page),
                (_, other) => return Err(unexpected(&other)),
            }
        }
    }
}
