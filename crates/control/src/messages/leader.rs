//! The messages of RPC service 3, and the client that finds the root leader.
//!
//! Every request is safe to retry: a duplicate does no more than a second request would.

use crate::changes::ChangeBatch;
use crate::messages::garbage_holds::{GarbageHolds, ReadReport};
use crate::messages::movement::Movement;
use crate::messages::relocation::{MoverPermit, MoverReport, Reencoding};
use crate::messages::tally::{TallyRequest, VolumeTally};
use crate::partitions::{Border, ChildRow, PartitionLoad, PartitionReport, PartitionStatus, SplitOrders};
use crate::rows::{NewDrive, Work};
use crate::{Error, Health, Reachability};
use bytes::Bytes;
use protocol::layout::SlotAddress;
use protocol::{BucketId, ClassName, DriveId, Epoch, GroupId, NodeId, ROOT, Scheme, SlotIndex, SlotPlace, Volume, VolumeId, wire};
use runtime::rpc::{Class, Method, Rpc};
use runtime::time::{Backoff, Instant, now, sleep};
use serde::{Deserialize, Serialize};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// How gateways report a slot that refused for want of space, its own or its drive's.
pub const FULL: &str = "full";
/// How gateways report a slot whose drive is closed or missing. The drive may be back soon.
pub const DRIVE_AWAY: &str = "drive unavailable";
/// Most concurrent rebuilds onto one drive.
pub const COMING_TO_DRIVE_MAX: usize = 2;
/// The `reading_ms` of a node that defers deletions. A leader of level 9 takes it for a day, and so keeps that day's garbage.
pub const DEFERRING: u64 = u64::MAX;
/// Number of this service among those of a node.
pub const SERVICE: u8 = 3;
/// A [`Heartbeat`](crate::Heartbeat): taken by every node with a root replica, so that the next leader knows.
pub const HEARTBEAT: Method = Method(0x0301);
/// An [`LeaderRequest`]: answered by the leader alone.
pub const ASK: Method = Method(0x0302);
/// A [`WatchRequest`]: answered by the leader alone, and only when there is news or [`HOLD`] is over.
pub const WATCH: Method = Method(0x0303);
/// Asks any node for the highest level that it agrees to. Older releases answer that they have no such method.
pub const KNOWN_LEVEL: Method = Method(0x0304);
/// Asks a root voter which nodes it has heard lately.
pub const HEARD: Method = Method(0x0310);
/// Asks any node which groups it leads.
pub const LED: Method = Method(0x0311);
/// A group and a replica id: asks the group's leader to hand over to that voter.
pub const HAND_OVER: Method = Method(0x0312);
/// A list of nodes: asks any node whether it can connect to them.
pub const DIAL: Method = Method(0x0313);
/// Whether the root leader has orders for it: asks any node for its reports on the partitions that it leads.
pub const PARTITION_REPORTS: Method = Method(0x0314);
/// A level: tells any node that all agree to it, so that the groups which it leads may raise their command versions.
pub const PERMIT_LEVEL: Method = Method(0x0320);
/// Asks any node for the highest level that its hold allows. Without a hold, release 0.5.0 says `Done`.
pub const HELD_LEVEL: Method = Method(0x0321);
/// The service of a node's repairer. Its one method answers with an [`Inventory`](crate::messages::movement::Inventory).
pub(crate) const INVENTORY_SERVICE: u8 = 8;
pub const INVENTORY: Method = Method(0x0801);

/// The longest that a watcher is kept without news.
pub const HOLD: Duration = Duration::from_secs(10);
/// The watcher's timeout. It leaves the leader time for its linearizable reads.
const WATCH_ATTEMPT: Duration = Duration::from_secs(13);
/// The longest wait for one node before another is tried.
const ATTEMPT: Duration = Duration::from_millis(1500);
/// The same for a count of all volumes.
const TALLY_ATTEMPT: Duration = Duration::from_secs(5);
/// The pauses between rounds in which no node answered as the leader.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(320));

/// One partition's request for a share of a replication link's rate. Rates are in bytes a second.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct RateClaim {
    pub link: (BucketId, String),
    pub partition: GroupId,
    pub link_rate: u64,
    pub wanted: u64,
}

/// A request or report to the root leader.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum LeaderRequest {
    /// Volumes for writing that use none of these drives.
    Volumes {
        avoid: Vec<DriveId>,
    },
    /// Every slot of the new volume is durable.
    Built {
        volume: VolumeId,
    },
    /// A slot failed for good, as seen under `epoch`.
    Slot {
        volume: VolumeId,
        epoch: Option<Epoch>,
        slot: SlotIndex,
        reason: String,
    },
    /// A node could not be reached.
    Unreachable {
        node: NodeId,
    },
    Health,
    /// Fetch the work whose targets are on this node, and report the node's damaged slots.
    Works {
        node: NodeId,
        damaged: Vec<(DriveId, VolumeId, SlotIndex)>,
        /// The age of the oldest object read in progress at its gateway.
        reading_ms: u64,
    },
    /// The age of the oldest object read in progress at any gateway.
    Reading,
    /// The slot is whole on its new drive.
    Filled {
        volume: VolumeId,
        attempt: u64,
    },
    /// The fill failed.
    NotFilled {
        volume: VolumeId,
        attempt: u64,
        refusal: FillFailure,
    },
    /// Replace a drive that is gone. `by_its_node`: the request comes from the drive's own node.
    ReplaceDrive {
        drive: DriveId,
        by_its_node: bool,
    },
    /// How many volumes have a slot on a drive that is gone.
    LeftOn {
        drive: DriveId,
    },
    /// Every slot of the volume takes shards again, under this epoch.
    Reopened {
        volume: VolumeId,
        epoch: Epoch,
    },
    /// The sender's slots that have room. Also shows that the sender can reopen volumes.
    Room {
        drives: Vec<DriveRoom>,
    },
    /// The sender's stray slots that hold last copies, up to a limit. Replaces its previous report.
    LastCopies {
        slots: Vec<LastCopy>,
    },
    /// Those of this volume, wherever they are.
    LastCopiesOf {
        volume: VolumeId,
    },
    /// Volumes whose rebuild is blocked.
    Waits,
    /// The sender's slots that need a vacuum. Replaces its previous report.
    Waste {
        slots: Vec<WastefulSlot>,
    },
    /// All work but vacuums.
    Rebuilds,
    /// The groups whose recovery is not confirmed.
    UnconfirmedRecoveries,
    /// No object needs this volume, as it is sealed at `epoch`: rebuild its slots even from too few others.
    WriteOff {
        volume: VolumeId,
        epoch: Epoch,
    },
    /// The epoch at which this volume was written off, if it was.
    WrittenOff {
        volume: VolumeId,
    },
    /// How far drains and balance are.
    Movement,
    /// How long no root voter has heard a node.
    Silence {
        node: NodeId,
    },
    /// `Volumes` for another class than STANDARD.
    VolumesOf {
        class: ClassName,
        avoid: Vec<DriveId>,
    },
    /// How far the sender's movers are.
    Movers {
        reports: Vec<MoverReport>,
    },
    /// How far all movers are.
    Reencoding,
    /// The median of the root voters' clocks.
    MajorityClock,
    /// Count all volumes.
    Tally(TallyRequest),
    /// The connections that fail in one direction.
    Reachability,
    /// All partitions that the sender leads. Replaces its previous report.
    PartitionSizes {
        reports: Vec<PartitionReport>,
    },
    PartitionStatuses,
    /// An operator wants `partition` to get another last active child than `last_child`.
    RequestSplit {
        partition: GroupId,
        last_child: Option<GroupId>,
    },
    /// The leader of `parent` has found where to split it.
    BeginSplit {
        parent: GroupId,
        recovery_number: u64,
        low: Border,
    },
    /// The root group, recovered under this number, has all that the sender knows of the partition table.
    TableOffered {
        recovery_number: u64,
    },
    /// Like `MajorityClock`, but 0 unless most clocks agree.
    AgreedClock,
    /// `PartitionSizes` of a node that leads partitions with load. From level 9 on.
    PartitionLoads {
        reports: Vec<PartitionReport>,
        loads: Vec<PartitionLoad>,
    },
    /// A partition wants a part of a replication link's rate.
    LinkRate(RateClaim),
    /// A volume for a small object, after `Volumes` has found the store full. Releases up to 0.4.0 answer [`Error::Malformed`].
    VolumeInMargin(MarginRequest),
    /// Room for one inline object on a full store: `Done` if there is some. Releases up to 0.4.0 answer [`Error::Malformed`].
    InlineInMargin {
        bytes: u32,
    },
    /// How fast one gateway may store inline objects. Releases up to 0.5.0 answer [`Error::Malformed`].
    InlineRate,
    /// The sender's reads. Replaces its previous report. Releases up to 0.5.0 answer this and the next with [`Error::Malformed`].
    Reads(ReadReport),
    GarbageHolds,
}

/// A blob of a small object that asks for a place in the [margin](protocol::limits::takes_slots) of full drives.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct MarginRequest {
    pub class: ClassName,
    pub avoid: Vec<DriveId>,
    pub blob_bytes: u32,
    /// The volumes that have refused this blob for lack of space, in a slot or on a drive.
    pub refused: Vec<(VolumeId, Epoch)>,
}

/// A slot whose file is worth rewriting without its deleted shards. Ordered by the cost of that.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct WastefulSlot {
    /// The most space that the new file takes.
    pub needed_bytes: u64,
    pub at: SlotAddress,
    pub drive: DriveId,
}

/// A stray slot with shards of referenced blobs that the layout cannot supply.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct LastCopy {
    pub at: SlotAddress,
    pub drive: DriveId,
    /// The volume's epoch when this was found.
    pub epoch: Epoch,
}

/// Slots of a drive that have room: the emptiest ones, if there are many.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct DriveRoom {
    pub drive: DriveId,
    pub slots: Vec<RoomySlot>,
}

/// A slot that is less than half full and has no known damage.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct RoomySlot {
    pub at: SlotAddress,
    pub scheme: Scheme,
    /// The file's size, including deleted shards: reclaiming them makes no room in the slot.
    pub used_bytes: u64,
}

/// The [`FillFailure::why`] of a target drive with too little space.
pub const NO_ROOM: &str = "the drive that was chosen has too little space, as rebuilding leaves a twentieth of each free";

/// Why a slot was not filled.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct FillFailure {
    /// The reason, for operators.
    pub why: String,
    /// The target drive is at fault, and gets no work for a while.
    pub target: bool,
    /// The greatest epoch at which a slot of the volume was found.
    pub seen: Epoch,
}

/// A long poll for changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WatchRequest {
    /// The watcher knows all changes up to this revision; `None` if it knows nothing.
    pub since: Option<u64>,
}

/// What the leader answers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LeaderReply {
    Done,
    Volumes(Vec<Volume>),
    Volume(Volume),
    Health(Health),
    News(ChangeBatch),
    Works(Vec<Work>),
    NewDrive(NewDrive),
    /// `None`: it is not counted yet.
    Left(Option<u64>),
    /// `None`: not all nodes have reported to this leader yet.
    Reading(Option<u64>),
    /// Stray slots and their locations.
    LastCopies(Vec<(SlotIndex, SlotPlace)>),
    /// Volumes, and for what each waits.
    Waits(Vec<(VolumeId, String)>),
    KnownLevel(u32),
    UnconfirmedRecoveries(Vec<protocol::GroupId>),
    WrittenOff(Option<Epoch>),
    Movement(Movement),
    Silence(Duration),
    Heard(Vec<NodeId>),
    Led(Vec<GroupId>),
    MoverPermit(MoverPermit),
    Reencoding(Reencoding),
    /// Milliseconds since 1970.
    MajorityClock(u64),
    Tally(VolumeTally),
    /// Nodes, and whether a connection to each could be opened.
    Dialled(Vec<(NodeId, Result<(), String>)>),
    Reachability(Reachability),
    SplitOrders(SplitOrders),
    PartitionReports(Vec<PartitionReport>),
    PartitionStatuses(Vec<PartitionStatus>),
    PartitionStatus(PartitionStatus),
    Child(ChildRow),
    /// With [`SplitOrders::for_load`].
    LoadOrders(SplitOrders, Vec<GroupId>),
    /// Bytes a second.
    LinkRate(u64),
    /// Bytes a second.
    InlineRate(u64),
    GarbageHolds(GarbageHolds),
}

/// Why a request was refused.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Refusal {
    /// Ask this one, if it is known.
    NotLeader {
        hint: Option<NodeId>,
    },
    Failed(Error),
}

/// Finds the leader among the nodes that hold root replicas, and remembers it.
pub struct LeaderClient {
    rpc: Rpc,
    groups: consensus::Client,
    last: Mutex<LeaderGuess>,
}

/// The outcome of asking one node.
enum Attempt {
    Answered(LeaderReply),
    /// It does not lead, or does not answer.
    Elsewhere(Error),
    /// It leads, and cannot do it just now.
    Later(Error),
    /// A final error: retrying does not help.
    Failed(Error),
}

#[derive(Default)]
struct LeaderGuess {
    leader: Option<NodeId>,
    /// Which node is tried next while no leader is known.
    turn: usize,
}

impl LeaderClient {
    pub fn new(rpc: Rpc, groups: consensus::Client) -> LeaderClient {
        LeaderClient { rpc, groups, last: Mutex::default() }
    }

    pub fn rpc(&self) -> &Rpc {
        &self.rpc
    }

    /// The nodes known to hold root replicas, plus the last known leader, which may have joined since.
    pub fn root_nodes(&self) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = Vec::new();
        for place in self.groups.known(ROOT).iter().flat_map(|members| members.all()) {
            if !nodes.contains(&place.node) {
                nodes.push(place.node);
            }
        }
        let leader = self.last().leader.filter(|leader| !nodes.contains(leader));
        nodes.extend(leader);
        nodes
    }

    /// Send the request until the leader answers or `deadline` passes. Transient errors are retried.
    pub async fn ask(&self, ask: &LeaderRequest, deadline: Instant) -> Result<LeaderReply, Error> {
        self.ask_unless(ask, None, deadline).await
    }

    /// As [`Self::ask`], but the leader's answer `enough` is not retried.
    pub async fn ask_unless(&self, ask: &LeaderRequest, enough: Option<Error>, deadline: Instant) -> Result<LeaderReply, Error> {
        let meta = Bytes::from(wire::encode(ask));
        let patience = if matches!(ask, LeaderRequest::Tally(_)) { TALLY_ATTEMPT } else { ATTEMPT };
        let mut why = Error::Unavailable("no node holds the root group".into());
        let mut backoff = BACKOFF;
        loop {
            let nodes = self.root_nodes();
            // Once around, and the same again for hints, before waiting.
            for _ in 0..nodes.len() * 2 {
                if now() >= deadline {
                    return Err(why);
                }
                match self.attempt(&nodes, ASK, meta.clone(), deadline.min(now() + patience)).await {
                    Attempt::Answered(told) => return Ok(told),
                    Attempt::Failed(error) => return Err(error),
                    Attempt::Elsewhere(error) => why = error,
                    Attempt::Later(error) if enough.as_ref() == Some(&error) => return Err(error),
                    Attempt::Later(error) => {
                        why = error;
                        break;
                    }
                }
            }
            let left = deadline.saturating_duration_since(now());
            if left.is_zero() || nodes.is_empty() {
                return Err(why);
            }
            sleep(backoff.next_pause().min(left)).await;
        }
    }

    /// Ask the presumed leader once for the changes after `since`. After an error another node may be the leader.
    pub async fn watch(&self, since: Option<u64>) -> Result<ChangeBatch, Error> {
        let meta = Bytes::from(wire::encode(&WatchRequest { since }));
        let nodes = self.root_nodes();
        if nodes.is_empty() {
            return Err(Error::Unavailable("no node holds the root group".into()));
        }
        match self.attempt(&nodes, WATCH, meta, now() + WATCH_ATTEMPT).await {
            Attempt::Answered(LeaderReply::News(news)) => Ok(news),
            Attempt::Answered(other) => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
            Attempt::Failed(error) | Attempt::Elsewhere(error) | Attempt::Later(error) => Err(error),
        }
    }

    /// Ask the one of `nodes` that seems to lead, until `limit`.
    async fn attempt(&self, nodes: &[NodeId], method: Method, meta: Bytes, limit: Instant) -> Attempt {
        let to = self.next(nodes);
        let received = self.rpc.call(to, Class::Control, method, 0, meta, Vec::new(), limit).await.map_err(|error| error.to_string());
        let answer = received.and_then(|received| {
            wire::decode::<Result<LeaderReply, Refusal>>(&received.meta).map_err(|error| format!("node {to}: {error}"))
        });
        match answer {
            Ok(Ok(told)) => {
                self.last().leader = Some(to);
                Attempt::Answered(told)
            }
            Ok(Err(Refusal::NotLeader { hint })) => {
                self.note_not_leader(nodes, to, hint.filter(|hint| *hint != to));
                Attempt::Elsewhere(Error::Unavailable("the root group has no leader that is known".into()))
            }
            Ok(Err(Refusal::Failed(error @ (Error::Unavailable(_) | Error::Unknown(_) | Error::Busy)))) => Attempt::Later(error),
            Ok(Err(Refusal::Failed(error))) => Attempt::Failed(error),
            Err(reason) => {
                self.note_not_leader(nodes, to, None);
                Attempt::Elsewhere(Error::Unavailable(reason))
            }
        }
    }

    fn next(&self, nodes: &[NodeId]) -> NodeId {
        let last = self.last();
        last.leader.unwrap_or_else(|| nodes[last.turn % nodes.len()])
    }

    /// `node` does not lead or does not answer.
    fn note_not_leader(&self, nodes: &[NodeId], node: NodeId, hint: Option<NodeId>) {
        let mut last = self.last();
        last.leader = hint;
        if hint.is_none() && nodes[last.turn % nodes.len()] == node {
            last.turn = last.turn.wrapping_add(1);
        }
    }

    fn last(&self) -> MutexGuard<'_, LeaderGuess> {
        self.last.lock().expect("nothing panics under this lock")
    }
}

/// Convert an error of the consensus client.
pub fn error_of(error: consensus::client::Error) -> Error {
    use consensus::client::Error as Groups;
    match error {
        Groups::Unavailable { .. } => Error::Unavailable(error.to_string()),
        Groups::Unknown { .. } | Groups::TooOld { .. } => Error::Unknown(error.to_string()),
        Groups::Busy { .. } => Error::Busy,
    }
}
