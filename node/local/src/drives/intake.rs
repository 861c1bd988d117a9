//! Brings a formatted folder into use while the node runs.
//!
//! Always holds: a step that finds the drive full is tried again, and no step that has succeeded is repeated. The folder stays locked
//! meanwhile. The node may stop after any step: its next start takes the others, and refuses the drive if that is still full.

use crate::drives::{DriveTable, mark_replicas_created};
use crate::notes::map_note::{MAP, MapNote};
use protocol::{ClusterId, DriveId};
use runtime::disk::{self, Disk};
use std::sync::Arc;

/// A new drive that is in the map and formatted, but not in use yet.
pub(crate) struct Intake {
    pub id: DriveId,
    pub disk: Arc<dyn Disk>,
    next: Step,
}

#[derive(Clone)]
enum Step {
    /// An addition found no space for this note, so its request is still there.
    Note(Arc<MapNote>),
    Mount,
    Log,
    Mark,
}

/// Why a new drive is not in use.
pub(super) enum IntakeFailure {
    /// Call [`Intake::advance`] again later.
    Full(String),
    Lasting(String),
}

impl From<disk::Error> for IntakeFailure {
    fn from(error: disk::Error) -> IntakeFailure {
        match error {
            disk::Error::Full { .. } => IntakeFailure::Full(error.to_string()),
            _ => IntakeFailure::Lasting(error.to_string()),
        }
    }
}

impl From<drive::Error> for IntakeFailure {
    fn from(error: drive::Error) -> IntakeFailure {
        match error {
            drive::Error::Disk(error) => error.into(),
            _ => IntakeFailure::Lasting(error.to_string()),
        }
    }
}

/// The parts of a node that take a new drive.
pub(super) struct DriveUsers<'a> {
    pub cluster: ClusterId,
    pub drive_table: &'a DriveTable,
    pub storage: &'a storage::Server,
    pub host: &'a consensus::Host,
}

impl Intake {
    /// For a folder that has its notes, and no request any more.
    pub(crate) fn new(id: DriveId, disk: Arc<dyn Disk>) -> Intake {
        Intake { id, disk, next: Step::Mount }
    }

    /// For a folder that still lacks the `note` of the map.
    pub(crate) fn before_note(id: DriveId, disk: Arc<dyn Disk>, note: Arc<MapNote>) -> Intake {
        Intake { id, disk, next: Step::Note(note) }
    }

    /// Takes the remaining steps, and enters the drive into the table as the folder at `place`.
    pub(super) async fn advance(&mut self, place: usize, users: DriveUsers<'_>) -> Result<(), IntakeFailure> {
        let (id, cluster) = (self.id, users.cluster);
        loop {
            let disk = self.disk.clone();
            self.next = match self.next.clone() {
                Step::Note(note) => {
                    let noted = move || -> Result<(), drive::Error> {
                        // It checks the superblocks, which nothing has watched so far.
                        drive::mount(&disk, cluster, id)?;
                        MAP.keep_blocking(&disk, &note)?;
                        Ok(finish(&disk)?)
                    };
                    disk::run(&self.disk, noted).await?;
                    Step::Mount
                }
                Step::Mount => {
                    disk::run(&self.disk, move || drive::mount(&disk, cluster, id)).await?;
                    // Before the drive takes shards: it may be the next to be left alone.
                    users.drive_table.keep_secret(id, &self.disk).await;
                    users.storage.add_drive(id, self.disk.clone()).await?;
                    Step::Log
                }
                Step::Log => match users.host.add_drive(id, disk).await {
                    Ok(()) => {
                        runtime::probe::waypoint("new-drive-log-created").await;
                        Step::Mark
                    }
                    Err(consensus::Error::Disk(error @ disk::Error::Full { .. })) => return Err(error.into()),
                    Err(error) => {
                        // It can hold shards all the same.
                        users.drive_table.put(place, id, self.disk.clone(), true);
                        return Err(IntakeFailure::Lasting(error.to_string()));
                    }
                },
                Step::Mark => {
                    disk::run(&self.disk, move || mark_replicas_created(&disk)).await?;
                    users.drive_table.put(place, id, self.disk.clone(), false);
                    return Ok(());
                }
            };
        }
    }
}

/// Removes the request of an addition from a formatted drive, durably. Blocks.
pub fn finish(disk: &Arc<dyn Disk>) -> disk::Result<()> {
    match disk.remove(drive::REQUEST) {
        Err(disk::Error::NotFound { .. }) => Ok(()),
        removed => removed.and_then(|()| disk.sync_dir("")),
    }
}
