//! An overview for programs. Keys are never removed, nor is their meaning changed. The lines in `troubles` are text for people, and
//! their wording may change.

use super::capacity::ObjectCount;
use super::drive_checks::is_full;
use super::space::SpaceAccount;
use super::spares::Spares;
use super::splits::PartitionAnswer;
use super::summary::Summary;
use super::{Overview, Root};
use crate::cause::Cause;
use crate::check::{CheckRow, Severity};
use crate::survival::{Survival, traced_shared_disks};
use control::messages::relocation::Reencoding;
use node_backup::BackupSummary;
use node_local::facts::{DriveCopy, FileCopies};
use node_local::report::{DriveComparison, DriveReport, LostObject, ReportAnswer, StoppedReplica};
use node_replication::LinkSummary;
use protocol::{DriveId, GroupId, Node, NodeId};
use runtime::jobs::JobStatus;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use storage::ScrubStatus;

/// The answer of `status --json`, and of the route `/status`.
#[derive(Serialize)]
struct StatusAnswer<'a> {
    well: bool,
    summary: Summary,
    checks: Vec<CheckRow>,
    diagnosis: Vec<Cause>,
    troubles: Vec<String>,
    warnings: Vec<String>,
    metadata_answers: bool,
    level: Option<u32>,
    level_waits_for: Option<String>,
    can_go_back: Option<bool>,
    protections_waiting: Option<Vec<&'static str>>,
    permissions_unconfirmed: Option<bool>,
    recoveries_unconfirmed: Option<&'a Vec<GroupId>>,
    restores_missed: Option<usize>,
    orphans_held: u64,
    nodes_away: BTreeSet<NodeId>,
    drives_closed: Vec<ClosedDrive>,
    partitions: Option<PartitionAnswer<'a>>,
    partitions_silent: Option<&'a Vec<GroupId>>,
    not_whole_elsewhere: Option<Vec<LeavingDrive>>,
    slots_being_rebuilt: Option<usize>,
    slots_to_be_rebuilt: Option<u64>,
    rebuilt_bytes_per_s: u64,
    rebuilt_in_s: Option<u64>,
    groups_short_of_voters: Option<usize>,
    groups: Option<GroupCounts>,
    volumes: Option<VolumeCounts>,
    reads_survive: Option<String>,
    writes_survive: Option<String>,
    survival: Option<Survival>,
    survival_text: Option<String>,
    shared_disks: Option<String>,
    write_scheme: Option<String>,
    stand_in_bytes: Option<BTreeMap<&'a str, u64>>,
    reencoding: Option<&'a Reencoding>,
    backup: Option<&'a BackupSummary>,
    file_copies: Option<FileCopies>,
    metadata_copies: Vec<&'a DriveCopy>,
    suggested_scheme: Option<String>,
    clocks_disagree: Option<bool>,
    stored_bytes: u64,
    metadata_bytes: u64,
    available_bytes: Option<u64>,
    space: Option<SpaceAccount>,
    objects: Option<ObjectCount>,
    replication: Option<&'a Vec<LinkSummary>>,
    scrub_age_s: Option<u64>,
    deleted_bytes: Option<u64>,
    given_back_bytes: u64,
    objects_lost: u64,
    some_lost: BTreeSet<LostObject>,
    found_damaged: u64,
    zones: BTreeSet<&'a str>,
    nodes: Vec<NodeAnswer<'a>>,
    not_in_force: Vec<SettingNotInForce<'a>>,
}

#[derive(Serialize)]
struct ClosedDrive {
    drive: DriveId,
    reason: String,
}

/// What is left to rebuild of a lost or closed drive.
#[derive(Serialize)]
struct LeavingDrive {
    drive: DriveId,
    /// `None` if they are not counted yet.
    volumes: Option<u64>,
    replicas: usize,
}

#[derive(Serialize)]
struct GroupCounts {
    by_spare: BTreeMap<String, u64>,
    without_majority: u64,
}

#[derive(Serialize)]
struct VolumeCounts {
    open: u64,
    sealed: u64,
    at_risk: u64,
    by_spare: BTreeMap<String, u64>,
    unreadable: u64,
    all_counted: bool,
}

/// What only the node knows is `None` while it does not answer.
#[derive(Serialize)]
struct NodeAnswer<'a> {
    node: NodeId,
    zone: &'a str,
    address: Option<&'a String>,
    answers: bool,
    version: Option<&'a str>,
    commit: Option<&'a str>,
    running_s: Option<u64>,
    clock_ahead_ms: Option<i64>,
    replicas_stopped: Option<&'a Vec<StoppedReplica>>,
    jobs: Option<&'a Vec<JobStatus>>,
    comparisons: Option<&'a Vec<DriveComparison>>,
    drives: Option<Vec<DriveAnswer<'a>>>,
}

#[derive(Serialize)]
struct DriveAnswer<'a> {
    drive: u64,
    label: &'a str,
    closed: Option<&'a str>,
    file_system: Option<u64>,
    full: bool,
    free_bytes: u64,
    total_bytes: u64,
    slots: u64,
    stored_bytes: u64,
    damaged_parts: u64,
    scrubbed: Option<f64>,
    scrub: Option<&'a ScrubStatus>,
}

#[derive(Serialize)]
struct SettingNotInForce<'a> {
    what: &'a str,
    nodes: &'a BTreeSet<NodeId>,
}

impl Overview {
    /// One object, with sorted keys. What only the root group knows is null while that does not answer.
    pub fn json(&self) -> String {
        serde_json::to_value(self.status_answer()).expect("it has only text as keys").to_string()
    }

    fn status_answer(&self) -> StatusAnswer<'_> {
        let root = self.root.as_ref().ok();
        let reports = || self.reports().map(|(_, report, _)| report);
        let ((speed, lasts), (objects_lost, some_lost), clocks) = (self.rebuilding(), self.lost(), self.clocks());
        let (tolerance, survival) = (root.map(|root| root.layout.tolerance()), root.and_then(Root::survival));
        StatusAnswer {
            well: self.is_well(),
            summary: self.summary(),
            checks: self.checks(),
            diagnosis: self.diagnosis(),
            troubles: self.troubles(),
            warnings: self.judged(|severity| severity == Severity::Warning).flat_map(|judged| judged.lines()).collect(),
            metadata_answers: root.is_some(),
            level: root.map(|root| root.standing.level),
            level_waits_for: root.and_then(Root::level_waits_for),
            can_go_back: root.and_then(Root::can_go_back),
            protections_waiting: root.map(Root::waiting_protections),
            permissions_unconfirmed: root.map(|root| root.standing.unconfirmed),
            recoveries_unconfirmed: root.map(|root| &root.recovered),
            restores_missed: root.map(|root| root.missed_restores.len()),
            orphans_held: reports().map(|report| report.held_orphans).sum(),
            nodes_away: self.away(),
            drives_closed: self.closed().into_iter().map(|(drive, reason)| ClosedDrive { drive, reason }).collect(),
            partitions: root.map(|root| root.splits.answer()),
            partitions_silent: root.map(|_| &self.silent),
            not_whole_elsewhere: root.map(leaving),
            slots_being_rebuilt: root.map(|root| root.rebuilding),
            slots_to_be_rebuilt: root.map(|root| root.slots_left()),
            rebuilt_bytes_per_s: speed,
            rebuilt_in_s: lasts.map(|lasts| lasts.as_secs()),
            groups_short_of_voters: root.map(|root| root.short),
            groups: root.map(|root| GroupCounts { by_spare: by_spare(&root.groups), without_majority: root.groups.dead() }),
            volumes: root.map(volumes),
            reads_survive: tolerance.and_then(|tolerance| tolerance.reads).map(|domain| domain.to_string()),
            writes_survive: tolerance.and_then(|tolerance| tolerance.writes).map(|domain| domain.to_string()),
            survival,
            survival_text: survival.map(|survival| survival.to_string()),
            shared_disks: traced_shared_disks(&self.nodes),
            write_scheme: root.and_then(|root| root.write_scheme().ok()).map(|scheme| scheme.to_string()),
            stand_in_bytes: root.map(|root| self.stand_in_bytes(root)),
            reencoding: root.and_then(|root| root.classes.reencoding.as_ref()),
            backup: root.map(|root| &root.backups),
            file_copies: self.file_copies(),
            metadata_copies: self.metadata_copies(),
            suggested_scheme: root.and_then(|root| root.classes.suggested).map(|scheme| scheme.to_string()),
            clocks_disagree: root.map(|root| root.health.cluster_time_held),
            stored_bytes: reports().flat_map(|report| &report.drives).map(|drive| drive.shard_bytes).sum(),
            metadata_bytes: self.metadata_bytes(),
            available_bytes: self.available_bytes(),
            space: self.space_account(),
            objects: self.objects,
            replication: self.links.as_ref(),
            scrub_age_s: self.scrub_age().map(|age| age.as_secs()),
            deleted_bytes: self.deleted().map(|deleted| deleted.bytes),
            given_back_bytes: reports().map(|report| report.given_back_bytes).sum(),
            objects_lost,
            some_lost,
            found_damaged: reports().map(|report| report.found_damaged).sum(),
            zones: self.map.nodes.iter().map(|node| node.zone.as_str()).collect(),
            nodes: self.map.nodes.iter().map(|node| self.node(node, clocks.get(&node.id).copied())).collect(),
            not_in_force: self.not_in_force.iter().map(|(what, nodes)| SettingNotInForce { what, nodes }).collect(),
        }
    }

    fn node<'a>(&'a self, node: &'a Node, clock_ahead_ms: Option<i64>) -> NodeAnswer<'a> {
        let heard = self.nodes.get(&node.id);
        let report = self.report_of(node.id);
        NodeAnswer {
            node: node.id,
            zone: &node.zone,
            address: self.addresses.get(&node.id),
            answers: !matches!(heard, Some(ReportAnswer::Silent(_)) | None),
            version: report.map(|report| report.version.as_str()),
            commit: report.and_then(|report| report.commit.as_deref()),
            running_s: report.map(|report| report.running_s),
            clock_ahead_ms,
            replicas_stopped: report.map(|report| &report.stopped_replicas),
            jobs: report.map(|report| &report.jobs),
            comparisons: report.map(|report| &report.comparisons),
            drives: report.map(|report| report.drives.iter().map(drive).collect()),
        }
    }
}

fn drive(drive: &DriveReport) -> DriveAnswer<'_> {
    DriveAnswer {
        drive: drive.drive,
        label: &drive.label,
        closed: drive.closed.as_deref(),
        file_system: drive.device,
        full: is_full(drive),
        free_bytes: drive.free_bytes,
        total_bytes: drive.total_bytes,
        slots: drive.slots,
        stored_bytes: drive.shard_bytes,
        damaged_parts: drive.damage,
        scrubbed: drive.scrubbed,
        scrub: drive.scrub.as_ref(),
    }
}

fn leaving(root: &Root) -> Vec<LeavingDrive> {
    root.leaving.iter().map(|(&drive, &(volumes, replicas))| LeavingDrive { drive, volumes, replicas }).collect()
}

/// How many volumes or groups can lose each number of drives.
fn by_spare(spares: &Spares) -> BTreeMap<String, u64> {
    spares.by_spare.iter().filter(|(spare, _)| **spare >= 0).map(|(spare, number)| (spare.to_string(), *number)).collect()
}

fn volumes(root: &Root) -> VolumeCounts {
    VolumeCounts {
        open: root.health.volumes_open,
        sealed: root.health.volumes_sealed,
        at_risk: root.health.volumes_at_risk,
        by_spare: by_spare(&root.volumes),
        unreadable: root.volumes.dead(),
        all_counted: !root.uncounted,
    }
}
