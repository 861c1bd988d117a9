//! Keeps a running node in step with the partition table: its notes, its replicas and the routes of its clients.
//!
//! Always holds:
//! - The node's table only grows: it merges all that the node has noted or heard. A recovered root group gets back what it lacks.
//! - A drive gets a replica of a child only after its note has the child. A start would otherwise disown the replica.

use crate::drives::{DriveTable, times};
use crate::notes::table_note;
use crate::notes::versioned_writes::VersionedWrites;
use consensus::{ChildGroup, ChildPhase};
use control::PartitionTable;
use control::partitions::{Border, ChildRow, ChildState};
use futures::FutureExt;
use metadata::split::Child;
use metadata::{ActiveChild, Position};
use protocol::DriveId;
use runtime::disk::Disk;
use runtime::sync::watch;
use runtime::time::{Instant, timeout};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How often the node checks for drives that lack the note.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest that a slow drive delays the next version on the others.
const WRITE_WAIT: Duration = Duration::from_secs(3);
/// The longest that a caller waits for all drives.
const ADOPTION_WAIT: Duration = Duration::from_secs(30);

/// A node's one view of the partition table.
pub struct TableFollower {
    control: control::Client,
    host: Weak<consensus::Host>,
    drive_table: Arc<DriveTable>,
    /// With the number of its changes since the start.
    table: watch::Sender<(u64, Arc<PartitionTable>)>,
    /// The last change that is durable on every drive that answers.
    written: watch::Sender<u64>,
    has_heard_root: AtomicBool,
}

impl TableFollower {
    /// Call it before the client's watch starts, which offers `noted` to a recovered root group.
    pub fn new(control: control::Client, host: &Arc<consensus::Host>, drive_table: Arc<DriveTable>, noted: &PartitionTable) -> Self {
        let (table, written) = (watch::channel((0, Arc::default())).0, watch::channel(0).0);
        let follower = TableFollower { control, host: Arc::downgrade(host), drive_table, table, written, has_heard_root: false.into() };
        follower.merge(noted);
        follower
    }

    /// Never returns.
    pub async fn run(&self) {
        futures::join!(self.follow_root(), self.keep_notes());
    }

    /// The node's table. It may be ahead of a recovered root group's, and behind any.
    pub fn table(&self) -> Arc<PartitionTable> {
        self.table.borrow().1.clone()
    }

    /// Waits until the node's table is another than `known`.
    pub async fn changed_from(&self, known: &Arc<PartitionTable>) {
        let _ = self.table.subscribe().wait_for(|(_, table)| !Arc::ptr_eq(table, known)).await;
    }

    /// Whether no split is known, although this node's drives may be old copies that lack their notes.
    pub fn is_unsplit(&self) -> bool {
        self.has_heard_root.load(Ordering::SeqCst) && self.table().is_empty()
    }

    /// The root group's table, linearizably. It is merged into the node's.
    pub async fn fetch(&self, deadline: Instant) -> Result<Arc<PartitionTable>, control::Error> {
        let table = self.control.partition_table_now(deadline).await?;
        self.merge(&table);
        self.has_heard_root.store(true, Ordering::SeqCst);
        Ok(table)
    }

    /// Merges `table` into the node's. False if a drive has not taken the result in time. A drive that hangs gets it once it answers.
    pub async fn adopt(&self, table: &PartitionTable) -> bool {
        self.merge(table);
        let (version, mut written) = (self.table.borrow().0, self.written.subscribe());
        timeout(ADOPTION_WAIT, written.wait_for(|written| *written >= version)).await.is_ok()
    }

    fn merge(&self, other: &PartitionTable) {
        // All under the channel's lock, so that no older table overtakes a newer one.
        self.table.send_if_modified(|(version, table)| {
            let mut merged = PartitionTable::clone(table);
            if !merged.merge(other) {
                return false;
            }
            if let Some(host) = self.host.upgrade() {
                host.learn_children(child_groups(&merged));
                route_by(&host.client(), &merged);
            }
            self.control.remember_partition_table(&merged);
            (*version, *table) = (*version + 1, Arc::new(merged));
            true
        });
    }

    async fn follow_root(&self) {
        let mut updates = self.control.partition_table_updates();
        loop {
            let latest = updates.borrow_and_update().clone();
            latest.iter().for_each(|table| self.merge(table));
            updates.changed().await.expect("the client that feeds it is held here");
        }
    }

    async fn keep_notes(&self) {
        let (mut tables, mut writes) = (self.table.subscribe(), VersionedWrites::new());
        let _ = tables.wait_for(|(_, table)| !table.is_empty()).await;
        loop {
            let (version, table) = tables.borrow_and_update().clone();
            let drives = self.drive_table.open();
            let write = |(drive, disk): (DriveId, Arc<dyn Disk>)| (drive, note_on(drive, disk, table.clone(), self.host.clone()).boxed());
            let due = drives.iter().cloned().map(write).collect();
            let is_durable = writes.round(version, due, WRITE_WAIT).await;
            if is_durable && drives.into_iter().all(|(drive, disk)| writes.has(drive, version) || times(&disk).is_hung()) {
                self.written.send_replace(version);
            }
            let _ = timeout(POLL_INTERVAL, tables.changed()).await;
        }
    }
}

async fn note_on(
    drive: DriveId,
    disk: Arc<dyn Disk>,
    table: Arc<PartitionTable>,
    host: Weak<consensus::Host>,
) -> runtime::disk::Result<()> {
    table_note::keep(&disk, table.clone()).await?;
    runtime::probe::waypoint("split-table-noted").await;
    if let Some(host) = host.upgrade() {
        host.admit_children(drive, child_groups(&table));
    }
    Ok(())
}

/// Lets all metadata clients that are made of `groups` reach the active children of `table` without their predecessors.
pub fn route_by(groups: &consensus::Client, table: &PartitionTable) {
    let active = |row: &ChildRow| (ActiveChild::new(row.lineage, row.child, position(&row.low)), child(row));
    metadata::split::follow_table(groups, table.active().map(active).collect());
}

/// All rows, abandoned ones too, as a host takes them.
pub fn child_groups(table: &PartitionTable) -> Vec<ChildGroup> {
    table.rows().map(child_group).collect()
}

pub fn child_group(row: &ChildRow) -> ChildGroup {
    let phase = match row.state {
        ChildState::Copying => ChildPhase::Copying,
        ChildState::Forking => ChildPhase::Forking,
        ChildState::Active => ChildPhase::Active,
        ChildState::Abandoned => ChildPhase::Abandoned,
    };
    ChildGroup { spec: row.spec(), parent: row.parent, phase }
}

pub fn child(row: &ChildRow) -> Child {
    Child::new(row.child, row.voters())
}

pub fn position(border: &Border) -> Position {
    Position::new(border.bucket, border.key.clone())
}

pub fn border(position: &Position) -> Border {
    Border::new(position.bucket, position.key.clone())
}
