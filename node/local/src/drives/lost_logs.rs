//! Gives new Raft logs to the drives that were without a usable one at the node's start, as soon as that is safe.

use crate::drives::{DriveTable, MountedDrive, RefusedDrive};
use crate::table_follower::TableFollower;
use control::trust::{Basis, Purpose};
use repair::Inventory;
use runtime::task::{Task, spawn};
use runtime::time::{now, sleep};
use std::sync::Arc;
use std::time::Duration;

/// The pause before each try, and the longest wait for the root group.
const PAUSE: Duration = Duration::from_secs(10);

/// The task ends when each drive in `logless` has a log or is closed.
pub fn renew(
    host: Arc<consensus::Host>,
    table: Arc<DriveTable>,
    follower: Arc<TableFollower>,
    inventory: Inventory,
    mounted: &[MountedDrive],
    logless: &[RefusedDrive],
) -> Task<()> {
    let drives = mounted.iter().map(|drive| (drive.identity.drive, drive.disk.clone()));
    let mut left: Vec<_> = drives.filter(|(drive, _)| logless.iter().any(|logless| logless.drive == *drive)).collect();
    let (partitions, control) = (inventory.partitions(), inventory.control);
    spawn(async move {
        if !left.is_empty() && host.status().is_empty() {
            tracing::error!(
                "this node has lost all its metadata replicas. If folders raft/ were moved, stop it and put them back. Otherwise leave it \
                 running: it gets new replicas if the other nodes have a quorum. If they have none, run `keepstone recover`. Wipe no drive"
            );
        }
        while !left.is_empty() {
            sleep(PAUSE).await;
            // The groups that must have a quorum without the drive include the children.
            if let Err(error) = follower.fetch(now() + PAUSE).await {
                tracing::info!(%error, "no drive can get a new Raft log yet");
                continue;
            }
            for (drive, disk) in std::mem::take(&mut left) {
                let is_confirmed =
                    async { control.trust(Purpose::StateFiles(drive), Basis::new(partitions.recoveries()), now() + PAUSE).await.is_ok() };
                match host.renew_log(drive, disk.clone(), is_confirmed).await {
                    Ok(()) => {
                        table.note_new_log(drive);
                        tracing::warn!(drive = disk.label(), "the drive has a new Raft log; its former replicas are being replaced");
                    }
                    Err(_) if disk.closed().is_some() => {}
                    Err(reason) => {
                        tracing::info!(drive = disk.label(), reason, "the drive cannot get a new Raft log yet");
                        left.push((drive, disk));
                    }
                }
            }
        }
    })
}
