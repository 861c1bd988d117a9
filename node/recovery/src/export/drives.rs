//! [`StoppedDrives`]: the notes, metadata replicas and slot files on the drives of an export.

use super::ExportProgress;
use crate::restore::sources::RowCopy;
use crate::survey::{self, SurveyedReplica};
use consensus::inspect::{LogView, ReplicaLog, stored_replicas};
use consensus::restore::merge_fences;
use consensus::stopped_rows::{LogBranch, StoppedReplica, diverged_replicas};
use consensus::{GroupSpec, ReplicaPlace};
use control::PartitionTable;
use drive::Inspection;
use metadata::staging::SurvivingRange;
use node_local::notes::map_note::MAP;
use node_local::notes::{fence_note, table_note};
use node_local::raft_groups::{self, machine};
use protocol::layout::SlotAddress;
use protocol::{ClusterId, DriveId, GroupId, Lineages, NodeId, ROOT, ReplicaId};
use runtime::disk::{self, Disk, Lane, read_only};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) struct StoppedDrives {
    pub cluster: ClusterId,
    /// The founding mark, if a note has it.
    pub mark: Option<u128>,
    /// Read-only.
    pub disks: Vec<Arc<dyn Disk>>,
    /// The founding partitions; empty if no note has them.
    pub founding: Lineages,
    /// The first voters of those, and of the root group.
    pub founders: Vec<GroupSpec>,
    pub table: PartitionTable,
    pub fences: BTreeMap<GroupId, u64>,
    pub replicas: Vec<FoundReplica>,
    pub slots: Vec<(Arc<dyn Disk>, SlotAddress)>,
}

/// A metadata replica that has not left its group.
pub(super) struct FoundReplica {
    pub group: GroupId,
    /// Its place in [`StoppedDrives::disks`].
    pub disk: usize,
    pub survey: SurveyedReplica,
    pub is_diverged: bool,
    /// `None` if its state does not open.
    pub rows: Option<ReplicaRows>,
}

pub(super) struct ReplicaRows {
    pub copy: RowCopy,
    pub branch: LogBranch,
    /// Term and index of the last entry in its checkpoint.
    pub checkpointed_to: (u64, u64),
}

impl StoppedDrives {
    pub(super) async fn read(disks: &[Arc<dyn Disk>], scratch: &Arc<dyn Disk>, progress: &ExportProgress) -> Result<StoppedDrives, String> {
        let (disks, mut identities) = (Vec::from_iter(disks.iter().cloned().map(read_only::wrap)), Vec::new());
        for disk in &disks {
            identities.push(identify(disk, progress).await?);
        }
        let cluster = identities.iter().flatten().next().ok_or("none of these folders is a Keepstone drive")?.cluster;
        let (mark, founding, founders, table, fences, replicas, slots) = Default::default();
        let mut drives = StoppedDrives { cluster, mark, disks, founding, founders, table, fences, replicas, slots };
        // Each drive's log is in memory meanwhile. All are read on one thread, because an idle thread keeps the memory that it has freed.
        for (index, identity) in identities.into_iter().enumerate() {
            let (disk, progress) = (drives.disks[index].clone(), progress.clone());
            progress.begin(format!("reading drive {} of {}, {}", index + 1, drives.disks.len(), disk.label()));
            drives = disk::run_in(scratch, Lane::Log, move || drives.take_in(index, identity, &progress).map(|()| drives)).await?;
        }
        Ok(drives)
    }

    /// Whether something with this cluster id and founding mark belongs to these drives.
    pub(super) fn own(&self, cluster: ClusterId, mark: Option<u128>) -> bool {
        cluster == self.cluster && mark.zip(self.mark).is_none_or(|(one, other)| one == other)
    }

    /// Shards prove themselves, so those of a drive without an identity count too. Blocks.
    fn take_in(&mut self, index: usize, identity: Option<drive::Identity>, progress: &ExportProgress) -> Result<(), String> {
        let disk = self.disks[index].clone();
        let files = disk.list("slots").inspect_err(|error| progress.remark(error.to_string())).unwrap_or_default();
        self.slots.extend(files.iter().filter_map(|file| Some((disk.clone(), drive::inspect::address_of(&file.name)?))));
        let Some(identity) = identity else { return Ok(()) };
        let note = MAP.read_blocking(&disk).intact();
        if !self.own(identity.cluster, note.as_ref().and_then(|note| note.map.head.mark)) {
            return Err(format!("{} belongs to another store than the drives before it: export each store by itself", disk.label()));
        }
        if let Some(note) = note {
            self.founders = raft_groups::groups(&note.founding);
            (self.mark, self.founding) = (self.mark.or(note.map.head.mark), note.founding.partitions);
        }
        self.table.merge(&table_note::read_blocking(&disk).unwrap_or_default());
        match fence_note::read_blocking(&disk).undamaged() {
            Ok(fences) => merge_fences(&mut self.fences, fences.unwrap_or_default()),
            Err(why) => progress.doubt(format!("{} may know of a metadata restore that the other drives missed: {why}", disk.label())),
        }
        self.replicas.extend(read_replicas(index, identity.drive, &disk, progress));
        Ok(())
    }
}

async fn identify(disk: &Arc<dyn Disk>, progress: &ExportProgress) -> Result<Option<drive::Identity>, String> {
    let (own, label) = (disk.clone(), disk.label());
    progress.begin(format!("opening {label}"));
    progress.remark(match disk::run(disk, move || drive::inspect(&own)).await {
        Ok(Inspection::Formatted(identity)) => return Ok(Some(identity)),
        Ok(Inspection::NewerFormat { detail }) => return Err(format!("{label}: {detail}")),
        Ok(Inspection::Empty) => format!("{label} is empty. Is its disk mounted?"),
        Ok(Inspection::Foreign { .. } | Inspection::Corrupt { .. }) => {
            format!("{label} has no intact superblock: its metadata replicas are not used")
        }
        Err(error) => error.to_string(),
    });
    Ok(None)
}

fn read_replicas(index: usize, drive: DriveId, disk: &Arc<dyn Disk>, progress: &ExportProgress) -> Vec<FoundReplica> {
    let mut view = LogView::default();
    let is_cut_short = view.advance(disk.as_ref()).and_then(|_| view.is_cut_short(disk.as_ref())).unwrap_or(true);
    if is_cut_short || view.lost_batches() > 0 {
        progress.remark(format!("{}: a part of its metadata log is damaged", disk.label()));
    }
    // A state is of use even if its log is gone.
    let keys = BTreeSet::from_iter(stored_replicas(disk.as_ref()).unwrap_or_default().into_iter().chain(view.replicas().keys().copied()));
    let (diverged, no_log, mut found) = (diverged_replicas(disk.as_ref()).unwrap_or_default(), ReplicaLog::default(), Vec::new());
    for key @ (group, replica) in keys {
        let (log, is_cut_short) = view.replica(group, replica).map_or((&no_log, true), |log| (log, is_cut_short));
        let is_diverged = diverged.contains(&key);
        if log.removed && !is_diverged {
            continue;
        }
        let mut survey = survey::remains(drive, disk, group, replica, log, is_cut_short);
        survey.out = survey.out.or(is_diverged.then_some("it has diverged"));
        let remark =
            |why: &String| progress.remark(format!("metadata replica {group}:{replica} on {} cannot be read: {why}", disk.label()));
        found.push(FoundReplica {
            group,
            disk: index,
            survey,
            is_diverged,
            rows: read_rows(drive, disk, key, log, is_cut_short).inspect_err(remark).ok(),
        });
    }
    found
}

fn read_rows(
    drive: DriveId,
    disk: &Arc<dyn Disk>,
    key: (GroupId, ReplicaId),
    log: &ReplicaLog,
    is_cut_short: bool,
) -> Result<ReplicaRows, String> {
    let ((group, replica), mut range) = (key, SurvivingRange::WHOLE);
    let mut stopped = StoppedReplica::open((drive, disk), key, log, machine(group), None)?;
    if is_cut_short {
        stopped.read_past_damage(disk.as_ref());
    }
    if group != ROOT {
        let row = stopped.checkpoint().read(|rows| rows.get(&[metadata::keys::RANGE]))?;
        range = SurvivingRange::after(row.as_deref(), &stopped.commands()).map_err(|error| error.to_string())?;
    }
    // No choice depends on the node.
    let place = Some(ReplicaPlace { replica, node: NodeId(0), drive });
    let copy = RowCopy { group, place, members: stopped.members(), whole_to: stopped.whole_to(), range, log: None };
    Ok(ReplicaRows { copy, branch: stopped.branch(), checkpointed_to: stopped.checkpointed_to() })
}
