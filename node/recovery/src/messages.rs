//! RPC service 12: what a restore asks of a node. A request's meta is a [`LeaseCall`], and its body a [`Step`] or empty. The reply's body
//! is a [`LeaseReply`]. Variants are only appended.

use crate::surviving_log::SurvivingLog;
use consensus::replay::ReplayBase;
use consensus::restore::Survivor;
use consensus::{Members, Progress, ReplicaPlace};
use control::PartitionTable;
use control::root::restoring::RootAmendment;
use metadata::staging::PartitionAmendment;
use node_local::notes::failover_notes::{Failover, Failovers, SeenRecoveries};
use protocol::{DriveId, GroupId, ReplicaId};
use runtime::rpc::Method;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

pub const SERVICE: u8 = 12;
pub const CALL: Method = Method(0x0c01);
/// It takes no lease, and has [messages of its own](crate::set_aside).
pub(crate) const SET_ASIDE: Method = Method(0x0c02);
// Release 0.5.0 uses method 0x0c03, so that number is not free.
/// After this time without a call, another command may take the node.
pub const LEASE: Duration = Duration::from_secs(15);

/// Why a step failed that the node could not decode or begin.
pub const NOT_UNDERSTOOD: &str = "it is stopping, or runs another release";

/// `holder` is a random number of the command.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct LeaseCall {
    pub holder: u64,
    pub action: LeaseAction,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum LeaseAction {
    Take,
    Renew,
    Release,
    /// Run the step in the body once, however often it is sent. The numbers of steps rise.
    Run(u64),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum LeaseReply {
    /// With the encoded result of a step.
    Done(Vec<u8>),
    /// The step still runs: send it again.
    Running,
    /// Another command has the lease, or the node has restarted.
    NotHeld,
    Failed(String),
}

/// The result is `()` unless a comment names it.
#[derive(Serialize, Deserialize)]
pub enum Step {
    CheckLease,
    /// [`NodeSurvey`]
    Survey,
    /// Note the recovery number on all drives, and give a new log to those without one. `intact` are the groups that answer.
    Prepare {
        number: u64,
        intact: Vec<Members>,
    },
    Stage {
        members: Members,
        from: Option<ReplicaId>,
    },
    Fill {
        group: GroupId,
        table: u8,
        rows: Vec<(Vec<u8>, Vec<u8>)>,
    },
    Check {
        group: GroupId,
        at: (u64, u64),
        rows: u64,
        rows_hash: u64,
    },
    /// What the state machine answers.
    Query {
        group: GroupId,
        query: Vec<u8>,
    },
    /// A remark for the operator: `Option<String>`
    AmendRoot(RootAmendment),
    AmendPartition(GroupId, PartitionAmendment),
    Start(GroupId),
    Announce(Members),
    /// Stop the group's replicas below this recovery number, and store that on all drives.
    Fence {
        group: GroupId,
        number: u64,
    },
    /// [`MirrorSurvey`].
    SurveyMirror,
    /// Stop, copy, fence and start a group's complete replica.
    FailOver {
        members: Members,
        from: ReplicaId,
        failover: Failover,
    },
    /// The [`PartitionTable`] that it has noted.
    SurveyTable,
    /// Merge it into the notes of all drives.
    AdoptTable(PartitionTable),
    /// The [`SurvivingRange`](metadata::staging::SurvivingRange) of a survivor.
    SurveyRange {
        group: GroupId,
        place: ReplicaPlace,
    },
    /// [`Step::Stage`] from the replica of an ancestor, or of an unpruned child, without its sessions.
    StageInherited {
        members: Members,
        ancestor: GroupId,
        from: ReplicaId,
    },
    /// Follows the [`Step::Check`] of an ancestor's file.
    ForgetSessions(GroupId),
    /// For each replica of the group of `base` that is not `skipped`: a `Result<SurvivingLog, String>`. Releases up to 0.5.0 lack it, and
    /// the next.
    SurveyLogs {
        base: ReplayBase,
        skipped: Vec<ReplicaId>,
    },
    /// Apply the log to the staged rows of `group`, which are those of its base.
    Replay {
        group: GroupId,
        log: SurvivingLog,
    },
}

/// The steps that level 9 has added for mirrors.
#[derive(Serialize, Deserialize)]
pub enum MirrorStep {
    /// [`MirrorMemory`]
    Recall,
    /// Pause writes, and then take [`Step::FailOver`].
    FailOverForReads { members: Members, from: ReplicaId, failover: Failover },
    /// End the pause. `bool`: whether there was one.
    Resume,
}

impl MirrorStep {
    /// No [`Step`] begins with this byte.
    const MARK: u8 = 0xff;

    /// The body of a request.
    pub fn encode(&self) -> Vec<u8> {
        [vec![Self::MARK], protocol::wire::encode(self)].concat()
    }

    pub(crate) fn decode(body: &[u8]) -> Option<MirrorStep> {
        protocol::wire::decode(body.strip_prefix(&[Self::MARK])?).ok()
    }
}

/// What a node's state folder knows of both drives of a mirror.
#[derive(Default, Debug, Serialize, Deserialize)]
pub struct MirrorMemory {
    /// A recovery number and a commit index that each group has reached.
    pub progress: Progress,
    /// While writes are paused: for each group, the lowest recovery number whose complete replicas have all writes of clients.
    pub claims: BTreeMap<GroupId, u64>,
    /// Writes are paused, and the node would not know if the store had gone on from the absent drive since.
    pub is_paused_in_doubt: bool,
}

/// What a failover needs to know of a node besides its [`NodeSurvey`].
#[derive(Debug, Serialize, Deserialize)]
pub struct MirrorSurvey {
    /// The replicas that have all that their groups have committed.
    pub complete: Vec<Survivor>,
    /// A drive whose note is damaged has no entry.
    pub failovers: BTreeMap<DriveId, Failovers>,
    /// What its state folder remembers; `None` if that cannot tell.
    pub recoveries: Option<SeenRecoveries>,
}

/// What a node has of all groups.
#[derive(Default, Debug, Serialize, Deserialize)]
pub struct NodeSurvey {
    /// Its open drives, with their free bytes.
    pub drives: BTreeMap<DriveId, u64>,
    pub survivors: Vec<Survivor>,
    /// The replicas that run, or may run again once they are healed.
    pub voting: Vec<(GroupId, ReplicaId)>,
    /// The newest configuration of each group that it has heard of.
    pub members: Vec<Members>,
    /// The recovery number of the last restore that its drives took part in, or 0.
    pub last_restore: u64,
    pub level: u32,
    /// In milliseconds since 1970.
    pub clock_ms: u64,
    /// The replicas that cannot be read: which, and why.
    pub unreadable: Vec<(GroupId, String)>,
    pub fences: node_local::notes::fence_note::Fences,
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::ReachedEntry;

    #[test]
    fn the_memory_of_a_mirror_keeps_its_bytes() {
        let group = GroupId(3);
        let progress = [(group, ReachedEntry::new(4, 300))].into();
        let memory = MirrorMemory { progress, claims: [(group, 2)].into(), is_paused_in_doubt: true };
        assert_eq!(protocol::wire::encode(&memory), [1, 1, 3, 4, 0xac, 2, 1, 3, 2, 1]);
    }
}
