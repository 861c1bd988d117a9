//! [`MemoryGroups`]: a stand-in for the Raft groups of partitions. It serves the clients of its own process, and fails as it is told to.

use crate::metadata::partition::MemoryPartition;
use crate::methods::{COMMAND, GROUP_SERVICE, QUERY};
use crate::{Verdict, demand, played_rpc};
use consensus::{GroupSpec, ReplicaPlace};
use futures::FutureExt;
use metadata::rows::{Counters, decode};
use metadata::{Client, commands, keys};
use protocol::{ClusterId, DriveId, GroupId, NodeId, ReplicaId, Revision, WriterId, wire};
use runtime::rpc::{Reply, Request};
use runtime::time::{self, Instant};
use sim_base::outsider::Outsider;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub(super) const GROUPS: [GroupId; 3] = [GroupId(1), GroupId(2), GroupId(3)];
/// Far more than a page may have, whatever was asked for.
const REPLY_BYTES_MAX: usize = 3 << 20;

/// Answers, numbered as in `consensus/src/wire.rs`.
const REPLY: u8 = 0;
const DROPPED: u8 = 2;
const BUSY: u8 = 3;
const UNKNOWN: u8 = 4;
const TOO_OLD: u8 = 5;
const WINDOW_FULL: u8 = 6;

/// How a group fails. The first three strike queries too.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    Busy,
    Leaderless,
    /// Applies a command, and answers what does not decode.
    Garbles,
    Refuses,
    /// Applies a command, and calls it too old, as it would a late second try.
    Outdates,
    /// Applies nothing, and leaves the outcome open.
    Swallows,
    LosesReply,
}

pub(super) struct Replica {
    pub partition: MemoryPartition,
    /// Each until its time, one after another.
    pub faults: Vec<(Fault, Instant)>,
    /// By writer and number.
    pub replies: BTreeMap<(u64, u64), Vec<u8>>,
    pub queries: usize,
    /// The lowest unfinished number of each writer.
    floors: BTreeMap<u64, u64>,
    before_last_command: Revision,
    complaint: Option<String>,
}

pub(super) struct MemoryGroups {
    pub groups: consensus::Client,
    replicas: Arc<Mutex<BTreeMap<GroupId, Replica>>>,
}

/// A deadline that only a fault lets pass.
pub(super) fn soon() -> Instant {
    time::now() + Duration::from_secs(60)
}

impl MemoryGroups {
    pub(super) fn new() -> MemoryGroups {
        let (node, listen) = (NodeId(1), SocketAddr::new(Outsider::RowsDrill.address(), 7000));
        let rpc = played_rpc(node, ClusterId(11), listen, BTreeMap::new());
        let replicas = Arc::new(Mutex::new(BTreeMap::from(GROUPS.map(|group| (group, Replica::new())))));
        let served = replicas.clone();
        let service = move |request: Request| {
            let (answer, body) = serve(&mut served.lock().expect("no holder panics"), &request);
            std::future::ready(Reply { meta: wire::encode(&answer).into(), body: vec![body.into()] }).boxed()
        };
        rpc.register(GROUP_SERVICE, Arc::new(service));
        let voters = vec![ReplicaPlace { replica: ReplicaId(1), node, drive: DriveId(1) }];
        MemoryGroups {
            groups: consensus::Client::new(rpc, GROUPS.map(|group| GroupSpec { group, voters: voters.clone() }).to_vec()),
            replicas,
        }
    }

    /// Each number serves one client of the whole drill. No cluster gives out such writer ids.
    pub(super) fn client(&self, number: u64) -> Client {
        Client::new(self.groups.clone(), WriterId((11 << 40) + number))
    }

    pub(super) fn with<T>(&self, group: GroupId, look: impl FnOnce(&mut Replica) -> T) -> T {
        look(self.replicas.lock().expect("no holder panics").get_mut(&group).expect("it is one of GROUPS"))
    }

    pub(super) fn revision(&self, group: GroupId) -> Revision {
        self.with(group, |replica| replica.revision())
    }

    /// The revision that the last command must have made.
    pub(super) fn made(&self, group: GroupId) -> Result<Revision, String> {
        let (before, revision) = self.with(group, |replica| (replica.before_last_command, replica.revision()));
        demand(revision > before, || format!("a change takes the revision from {before} to {revision}")).map(|()| revision)
    }

    /// A recovered group must skip all revisions that its lost replicas can have given out.
    pub(super) fn recover(&self, group: GroupId) -> Verdict {
        let before = self.revision(group);
        self.with(group, |replica| replica.partition.machine.after_recovery(&mut replica.partition.rows.rows_mut()));
        let after = self.revision(group);
        demand(after.0 >= before.0 + 1_000_000_000, || format!("a recovery takes the revision from {before} to {after}"))
    }

    /// Whether a refusal changed rows, or a reply was too large.
    pub(super) fn verdict(&self) -> Verdict {
        GROUPS.into_iter().find_map(|group| self.with(group, |replica| replica.complaint.take())).map_or(Ok(()), Err)
    }
}

fn serve(replicas: &mut BTreeMap<GroupId, Replica>, request: &Request) -> (u8, Vec<u8>) {
    let asked: Option<(GroupId, ReplicaId, Option<[u64; 3]>)> = match request.method {
        COMMAND => wire::decode(&request.meta).ok(),
        QUERY => wire::decode(&request.meta).ok().map(|(group, replica)| (group, replica, None)),
        _ => None,
    };
    let Some((group, _, session)) = asked else { return (DROPPED, Vec::new()) };
    let replica = replicas.get_mut(&group).expect("clients know no other groups");
    replica.queries += usize::from(request.method == QUERY);
    let fault = replica.faults.iter().find(|(_, until)| time::now() < *until).map(|(fault, _)| *fault);
    let reply = match fault {
        Some(Fault::Busy) => return (BUSY, Vec::new()),
        Some(Fault::Leaderless) => return (DROPPED, Vec::new()),
        _ if request.method == QUERY => Some(replica.partition.machine.query(&replica.partition.rows.rows(), &request.body)),
        Some(Fault::Refuses) => return (WINDOW_FULL, Vec::new()),
        Some(Fault::Swallows) => return (UNKNOWN, Vec::new()),
        _ => replica.apply_once(session, &request.body),
    };
    let Some(reply) = reply else { return (TOO_OLD, Vec::new()) };
    if reply.len() > REPLY_BYTES_MAX {
        replica.complaint = Some(format!("a reply has {} bytes", reply.len()));
    }
    match fault {
        Some(Fault::Garbles) => (REPLY, vec![9]),
        Some(Fault::Outdates) if request.method == COMMAND => (TOO_OLD, Vec::new()),
        Some(Fault::LosesReply) if request.method == COMMAND => (UNKNOWN, Vec::new()),
        _ => (REPLY, reply),
    }
}

impl Replica {
    fn new() -> Replica {
        let (faults, replies, queries, floors, complaint) = Default::default();
        Replica { partition: MemoryPartition::new(), faults, replies, queries, floors, before_last_command: Revision(0), complaint }
    }

    fn revision(&self) -> Revision {
        let row = self.partition.rows.rows().get(&keys::counters());
        row.and_then(|row| decode::<Counters>(&[], &row).ok()).unwrap_or_default().revision
    }

    /// `None` if the writer has called this command finished.
    fn apply_once(&mut self, session: Option<[u64; 3]>, command: &[u8]) -> Option<Vec<u8>> {
        let Some([writer, number, lowest_unfinished]) = session else { return Some(self.apply(command)) };
        let floor = lowest_unfinished.max(self.floors.get(&writer).copied().unwrap_or(0));
        if self.floors.insert(writer, floor) != Some(floor) {
            self.replies.retain(|(of, number), _| *of != writer || *number >= floor);
        }
        if number >= floor && !self.replies.contains_key(&(writer, number)) {
            let reply = self.apply(command);
            self.replies.insert((writer, number), reply);
        }
        self.replies.get(&(writer, number)).cloned()
    }

    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        self.before_last_command = self.revision();
        let hash = self.partition.rows.state_hash();
        let reply = self.partition.machine.apply(&mut self.partition.rows.rows_mut(), command);
        if let Ok(commands::Reply::<()> { result: Err(error), .. }) = wire::decode(&reply)
            && self.partition.rows.state_hash() != hash
        {
            self.complaint = Some(format!("rows changed with the refusal {error:?}"));
        }
        reply
    }
}
