//! Figures about a running node, for status files and benches.

use crate::node::Node;
use consensus::{Members, ReplicaPlace, ReplicaStatus};
use node_local::drives::RefusedDrive;
use protocol::{DriveId, GroupId, ReplicaId};
use serde::Serialize;
use storage::DriveStatus;

#[derive(Serialize)]
struct NodeFigures<'a> {
    syncs: u64,
    drives: Vec<DriveFigures>,
    /// Slots are read in the background after startup, so this falls to 0.
    slots_unread: u64,
    replicas: Vec<ReplicaFigures>,
    refused: Vec<UnusedDrive<'a>>,
    without_replicas: Vec<UnusedDrive<'a>>,
}

#[derive(Serialize)]
struct DriveFigures {
    drive: DriveId,
    label: String,
    closed: Option<String>,
    slots: u64,
    shards: u64,
    bytes: u64,
}

#[derive(Serialize)]
struct ReplicaFigures {
    group: GroupId,
    replica: ReplicaId,
    drive: DriveId,
    term: u64,
    leader: Option<ReplicaId>,
    applied: u64,
    committed: u64,
    /// In 16 hex digits.
    state_hash: String,
    trouble: Option<String>,
    program_too_old: bool,
    members: Option<MemberIds>,
}

#[derive(Serialize)]
struct MemberIds {
    version: u64,
    voters: Vec<ReplicaId>,
    outgoing: Vec<ReplicaId>,
    parting: Vec<ReplicaId>,
    learners: Vec<ReplicaId>,
}

#[derive(Serialize)]
struct UnusedDrive<'a> {
    label: &'a str,
    reason: &'a str,
}

/// One JSON object with sorted keys: drives, replicas, and what the process has synced so far.
pub fn figures(node: &Node) -> String {
    let figures = NodeFigures {
        drives: node.storage().status().into_iter().map(drive).collect(),
        replicas: node.host().status().into_iter().map(replica).collect(),
        syncs: runtime::disk::syncs(),
        slots_unread: node.storage().unread_slots(),
        refused: unused(node.refused()),
        without_replicas: unused(node.without_replicas()),
    };
    serde_json::to_value(figures).expect("it has only text as keys").to_string()
}

fn drive(DriveStatus { drive, label, closed, slots, shards, bytes, .. }: DriveStatus) -> DriveFigures {
    DriveFigures { drive, label, closed, slots, shards, bytes }
}

fn replica(status: ReplicaStatus) -> ReplicaFigures {
    ReplicaFigures {
        group: status.group,
        replica: status.replica,
        drive: status.drive,
        term: status.term,
        leader: status.leader,
        applied: status.applied,
        committed: status.committed,
        state_hash: format!("{:016x}", status.state_hash),
        trouble: status.trouble,
        program_too_old: status.program_too_old,
        members: status.members.as_ref().map(member_ids),
    }
}

fn member_ids(members: &Members) -> MemberIds {
    let ids = |places: &[ReplicaPlace]| places.iter().map(|place| place.replica).collect::<Vec<_>>();
    MemberIds {
        version: members.version,
        voters: ids(&members.voters),
        outgoing: ids(&members.outgoing),
        parting: ids(&members.parting),
        learners: ids(&members.learners),
    }
}

fn unused(drives: &[RefusedDrive]) -> Vec<UnusedDrive<'_>> {
    drives.iter().map(|drive| UnusedDrive { label: &drive.label, reason: &drive.reason }).collect()
}
