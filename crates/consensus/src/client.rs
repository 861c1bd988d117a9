//! A client of Raft groups: finds leaders, proposes commands, reads linearizably.
//!
//! Only a group's leader accepts commands, and both the leader and the membership change without notice to clients. So a request starts at
//! the last known leader, follows redirects, and otherwise tries the voters in turn. After each fruitless *round* of the voters it backs
//! off, and it refreshes the membership if that looks stale.
//!
//! The hard case is a command that gets no reply: it may have been committed, or may yet be. Sending it again could apply it twice, unless
//! it has a [`Session`], by which the group recognises duplicates. Reporting it as failed would be wrong too: the caller might delete the
//! blobs of a record that then appears. Queries change nothing, so they can always be sent again.
//!
//! This file decides which replica is next and what its answer means. `calls.rs` decides how long to wait for it.
//!
//! Always holds:
//! - A command without a session is sent again only if no earlier attempt can take effect.
//! - [`Client::propose`] returns [`Error::Unavailable`] or [`Error::Busy`] only if none of its attempts has taken effect, or ever will.

mod calls;
mod directory;
mod exchange;
mod milestones;
mod splitting;

pub(crate) use directory::Directory;
pub use exchange::GroupView;
pub use splitting::{LearnerCondition, LearnerReport};

use crate::applied_signals::AppliedSignals;
use crate::members::Members;
use crate::place::{GroupSpec, ReplicaPlace};
use crate::wire::{Answer, ELECTING, SessionStamp};
use bytes::Bytes;
use calls::{Calls, Purpose};
use protocol::limits::COMMAND_BYTES_MAX;
use protocol::wire::decode;
use protocol::{CommandId, GroupId, NodeId, ReplicaId};
use runtime::rpc::{self, Class, Method, ReceivedReply, Rpc, flow};
use runtime::sync::watch;
use runtime::time::{self, Backoff, Instant};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// How long to wait for a status that a node answers from memory, such as a group's membership.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// The reason given when a request ends while one of its calls is still unanswered.
const STALLED: &str = "a replica's node or drive stands still";
/// The reason given when a request ends during an election.
const SLOW_ELECTION: &str = "it is electing a leader, on slow drives";
/// How long a request may spend on refreshing a stale membership before it tries the next replica.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(300);
/// The pause after each fruitless round, which gives an election time to finish.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(250));
/// The least time between two searches of all nodes for a group.
const SEARCH_PAUSE: Duration = Duration::from_secs(10);

/// Proposes to and reads from groups; cheap to clone.
#[derive(Clone)]
pub struct Client {
    inner: Arc<Inner>,
    outage_limit: Option<Duration>,
}

struct Inner {
    rpc: Rpc,
    directory: Arc<Directory>,
    /// The replica of each group to ask first: its last known leader, or one that answered a read in the place of a silent one.
    leaders: Mutex<BTreeMap<GroupId, ReplicaId>>,
    /// When all nodes were last searched for each group.
    searched: Mutex<BTreeMap<GroupId, Instant>>,
    /// Limits *hedged* reads: second copies of a slow query, sent to another replica.
    hedges: flow::Budget,
}

/// A command's place in its writer's session: the group remembers replies above `lowest_unfinished`, so that a
/// retried command is applied once and a late duplicate never.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Session {
    /// The writer, and its number for this command. Every retry must carry the same.
    pub id: CommandId,
    /// No command of this writer below it will be retried.
    pub lowest_unfinished: u64,
}

/// Why there is no reply.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// Certainly not applied, and never will be.
    #[error("group {group} does not answer: {reason}")]
    Unavailable { group: GroupId, reason: String },
    /// It may have been applied, or may yet be.
    #[error("outcome unknown in group {group}: {reason}")]
    Unknown { group: GroupId, reason: String },
    /// The group shed load before taking it.
    #[error("group {group} is busy")]
    Busy { group: GroupId },
    /// The session says that this command was finished long ago.
    #[error("command {id:?} is too old")]
    TooOld { id: CommandId },
}

/// The outcome of one call to one replica. The strings are reasons for error messages.
enum Attempt {
    Reply(Bytes),
    /// Not accepted; may carry a hint at the leader.
    Elsewhere(Option<ReplicaId>, String),
    /// Not accepted, because the group is at work on an election.
    Electing,
    /// There is no such replica there (any more).
    Missing(String),
    /// The group is not ready for this request yet. A retry may succeed.
    Later(String),
    /// The replica shed the request under load.
    Busy,
    /// The RPC layer shed the request, whatever its group. Another node may have room.
    NodeBusy(String),
    /// No conclusive reply: a command may have been applied, or may yet be.
    Unknown(String),
    /// The session has moved past this command, and the group no longer has its reply.
    TooOld,
    /// Refused for good.
    Refused(String),
}

/// The order in which the replicas of a group are asked.
struct ReplicaOrder {
    group: GroupId,
    /// The version of the membership that `voters` was taken from.
    version: u64,
    voters: Vec<ReplicaPlace>,
    /// The index in `voters` of the replica whose turn it is.
    next: usize,
    /// Replicas that did not answer in this round: hints that name them are not followed.
    silent: Vec<ReplicaId>,
    /// Turns taken under this membership. A round is as many turns as there are voters, even if redirects repeat some of them.
    asked: usize,
    /// Fruitless rounds so far.
    rounds: usize,
    backoff: Backoff,
    /// An attempt suggested a stale membership, as a missing replica does. It is refreshed at the end of the round.
    may_be_stale: bool,
}

impl Client {
    /// A client of `groups`.
    pub fn new(rpc: Rpc, groups: Vec<GroupSpec>) -> Client {
        Client::with_directory(rpc, Arc::new(Directory::of(&groups)))
    }

    /// A client that shares what it knows of groups with others.
    pub(crate) fn with_directory(rpc: Rpc, directory: Arc<Directory>) -> Client {
        let inner = Inner { rpc, directory, leaders: Mutex::default(), searched: Mutex::default(), hedges: flow::Budget::default() };
        Client { inner: Arc::new(inner), outage_limit: None }
    }

    /// The same client, whose commands and queries fail before their deadline once no replica has worked on them for `limit` in all.
    /// So a deadline can be long enough for a slow group, and a group without a leader is still reported soon. An election that waits
    /// for slow drives starts the count again.
    pub fn with_outage_limit(&self, limit: Duration) -> Client {
        Client { inner: self.inner.clone(), outage_limit: Some(limit) }
    }

    /// What [`Client::with_outage_limit`] has set.
    pub fn outage_limit(&self) -> Option<Duration> {
        self.outage_limit
    }

    /// Make a group reachable that was founded after this client was made. It changes nothing for a group that is known.
    pub fn introduce(&self, spec: &GroupSpec) {
        self.inner.directory.introduce(spec);
    }

    /// The value of type `T` that is shared by this client's clones and all clients of the same host. A layer above keeps its own knowledge
    /// of groups there. The value must not hold a client, or neither is ever dropped.
    pub fn annex<T: std::any::Any + Default + Send + Sync>(&self) -> Arc<T> {
        self.inner.directory.annex()
    }

    /// Changes whenever a leader of `group` on this client's host has applied entries. It says nothing of leaders on other nodes.
    pub fn watch_applied(&self, group: GroupId) -> watch::Receiver<()> {
        self.annex::<AppliedSignals>().subscribe(group)
    }

    /// Propose `command` and return the state machine's reply. With a session it is retried over leader changes
    /// until `deadline`; without one it is sent once more only if it certainly was not taken. A leader that works is waited for.
    ///
    /// # Errors
    /// - [`Error::Unknown`]: the command may have been applied, or may yet be. The same holds if the future is dropped.
    /// - [`Error::Unavailable`], [`Error::Busy`]: this call has not applied it, and never will. A command over [`COMMAND_BYTES_MAX`] gets
    ///   the former.
    /// - [`Error::TooOld`]: the session has moved past the command, and its reply is no longer kept.
    #[runtime::boxed]
    pub async fn propose(&self, group: GroupId, session: Option<Session>, command: Bytes, deadline: Instant) -> Result<Bytes, Error> {
        if command.len() > COMMAND_BYTES_MAX {
            let reason = format!("a command of {} bytes is larger than {COMMAND_BYTES_MAX}", command.len());
            return Err(Error::Unavailable { group, reason });
        }
        let stamp = session.map(|session| SessionStamp {
            writer: session.id.writer.0,
            counter: session.id.counter,
            lowest_unfinished: session.lowest_unfinished,
        });
        let mut calls = Calls::new(self, self.replica_order(group)?, Purpose::Command(stamp), command, deadline);
        // Once set, this is never cleared: a refusal of a later attempt says nothing about the fate of an earlier one.
        let mut unknown: Option<String> = None;
        let mut reason = "no time was left".to_owned();
        let mut busy = false;
        while let Some((replica, attempt)) = calls.next().await {
            match attempt {
                Attempt::Reply(reply) => {
                    self.note_leader(group, replica);
                    return Ok(reply);
                }
                Attempt::Elsewhere(_, why) | Attempt::Missing(why) | Attempt::Later(why) => reason = why,
                Attempt::Electing => SLOW_ELECTION.clone_into(&mut reason),
                Attempt::NodeBusy(why) => {
                    reason = why;
                    busy = true;
                }
                // Pass backpressure to the caller at once, but only if no attempt can still apply: `Busy` promises that.
                Attempt::Busy if unknown.is_none() && !calls.is_open() => return Err(Error::Busy { group }),
                Attempt::Busy => busy = true,
                // Without a session the group could not tell a retry from a new command.
                Attempt::Unknown(why) if session.is_none() => return Err(Error::Unknown { group, reason: why }),
                Attempt::Unknown(why) => {
                    runtime::probe!("consensus-command-retried");
                    unknown = Some(why);
                }
                Attempt::TooOld => {
                    let id = session.map(|session| session.id);
                    return Err(id.map_or(Error::Unavailable { group, reason: "refused as too old".to_owned() }, |id| Error::TooOld { id }));
                }
                Attempt::Refused(why) => {
                    // Retrying is pointless. An unknown outcome stays unknown, and only takes the newer reason.
                    unknown = unknown.map(|_| why.clone());
                    reason = why;
                    busy = false;
                    break;
                }
            }
        }
        Err(match unknown {
            Some(reason) => Error::Unknown { group, reason },
            // An unanswered call is no refusal: the replica may have the command, and commit it when it resumes.
            None if calls.is_open() => Error::Unknown { group, reason: STALLED.to_owned() },
            None if busy => Error::Busy { group },
            None => Error::Unavailable { group, reason },
        })
    }

    /// Query linearizably (ReadIndex); retried over leader changes until `deadline`. Returns [`Error::Busy`] as soon as a second replica is
    /// busy: more retries would multiply the load that is being shed. Also if a replica is still at work at `deadline`.
    #[runtime::boxed]
    pub async fn read(&self, group: GroupId, query: Bytes, deadline: Instant) -> Result<Bytes, Error> {
        let order = self.replica_order(group)?;
        let begun = time::now();
        let first = order.place().replica;
        let mut calls = Calls::new(self, order, Purpose::Query, query, deadline);
        let mut reason = None;
        let mut busy = false;
        let mut was_shed = false;
        // Each read earns a fraction of a hedge, so hedging cannot double the load on a group that is slow already.
        self.inner.hedges.earn();
        while let Some((replica, attempt)) = calls.next().await {
            match attempt {
                Attempt::Reply(reply) => {
                    // Followers serve reads too, so a reply does not identify the leader. Still, prefer this replica if the first was slow:
                    // otherwise every read would wait for the same hung drive or silent node.
                    if replica != first && (calls.is_open() || time::since(begun) >= flow::LONE_QUERY_LAG / 2) {
                        self.note_leader(group, replica);
                    }
                    return Ok(reply);
                }
                Attempt::Elsewhere(_, why) | Attempt::Missing(why) | Attempt::Later(why) | Attempt::Unknown(why) => reason = Some(why),
                Attempt::Electing => reason = Some(SLOW_ELECTION.to_owned()),
                Attempt::Busy if was_shed => return Err(Error::Busy { group }),
                // The full queue belongs to one replica or its drive, so another replica may have room.
                Attempt::Busy => {
                    busy = true;
                    was_shed = true;
                }
                Attempt::NodeBusy(_) => busy = true,
                Attempt::TooOld => return Err(Error::Unavailable { group, reason: "refused as too old".to_owned() }),
                Attempt::Refused(why) => return Err(Error::Unavailable { group, reason: why }),
            }
        }
        let reason = reason.unwrap_or_else(|| if calls.is_open() { STALLED } else { "no time was left" }.to_owned());
        // A replica that was still working at the deadline means overload, not an outage.
        Err(if busy || calls.was_slow() { Error::Busy { group } } else { Error::Unavailable { group, reason } })
    }

    fn replica_order(&self, group: GroupId) -> Result<ReplicaOrder, Error> {
        let leader = self.inner.leaders.lock().expect("no holder panics").get(&group).copied();
        let order = ReplicaOrder::of(group, &self.known(group)?, leader, self.inner.rpc.node());
        order.ok_or_else(|| Error::Unavailable { group, reason: "it has no voters".to_owned() })
    }

    /// Advance `order` after a fruitless attempt, and refresh its membership if that looks stale. `hint` is the leader that a replica has
    /// redirected to.
    async fn try_next_replica(&self, order: &mut ReplicaOrder, hint: Option<ReplicaId>, deadline: Instant) {
        let until = deadline.min(time::now() + REFRESH_TIMEOUT);
        // A redirect to an unknown replica suggests that the membership has changed, and that the redirecting node knows how.
        if hint.is_some_and(|hint| order.find(hint).is_none()) {
            self.ask_members(order.group, order.place().node, until).await;
        }
        // This turn ends a round. Redirects count too: the replicas that give them may not know the new membership either.
        if (order.asked + 1).is_multiple_of(order.voters.len()) {
            order.rounds += 1;
            // Asking every node is expensive, and one fruitless round is usually just an election. After two, the group may have moved
            // entirely to other nodes while this one was away.
            if order.rounds > 1 && self.may_search(order.group) {
                self.ask_all_members(order.group, until).await;
            } else if std::mem::take(&mut order.may_be_stale) {
                let nodes: BTreeSet<NodeId> = order.voters.iter().map(|place| place.node).collect();
                self.ask_nodes(order.group, nodes, until).await;
            }
        }
        // The directory is shared, so another request may have learned another membership too. Start over with it, without a pause.
        if let Ok(known) = self.known(order.group)
            && (known.version > order.version || !known.with_vote().eq(&order.voters))
        {
            runtime::probe!("consensus-client-learned-members");
            order.version = known.version;
            order.voters = known.with_vote().copied().collect();
            order.silent.clear();
            order.asked = 0;
            order.next = hint.and_then(|hint| order.find(hint)).unwrap_or(0);
            return;
        }
        order.follow(hint, deadline).await;
    }

    /// Whether a search of all nodes for `group` is due. If so, the next one is postponed.
    fn may_search(&self, group: GroupId) -> bool {
        let now = time::now();
        let mut searched = self.inner.searched.lock().expect("no holder panics");
        let due = searched.get(&group).is_none_or(|last| now.saturating_duration_since(*last) >= SEARCH_PAUSE);
        if due {
            searched.insert(group, now);
        }
        due
    }

    fn note_leader(&self, group: GroupId, leader: ReplicaId) {
        self.inner.leaders.lock().expect("no holder panics").insert(group, leader);
    }

    async fn send(&self, node: NodeId, method: Method, meta: Vec<u8>, body: Bytes, until: Instant) -> Result<ReceivedReply, rpc::Error> {
        let body = if body.is_empty() { Vec::new() } else { vec![body] };
        self.inner.rpc.call(node, Class::Control, method, 0, meta.into(), body, until).await
    }

    async fn attempt(&self, place: ReplicaPlace, method: Method, meta: Vec<u8>, body: Bytes, until: Instant) -> Attempt {
        let received = match self.send(place.node, method, meta, body, until).await {
            Ok(received) => received,
            // `Unreachable` and `Busy` guarantee that the request has no effect. Only `Unknown` leaves the outcome open.
            Err(rpc::Error::Unreachable { reason, .. }) => return Attempt::Elsewhere(None, reason),
            Err(rpc::Error::Busy { to }) => return Attempt::NodeBusy(format!("node {to} is busy")),
            Err(rpc::Error::Unknown { reason, .. }) => return Attempt::Unknown(reason),
        };
        match decode::<Answer>(&received.meta) {
            Ok(Answer::Reply) => Attempt::Reply(received.body),
            Ok(Answer::NotLeader { leader: None }) if received.body == ELECTING => Attempt::Electing,
            Ok(Answer::NotLeader { leader }) => Attempt::Elsewhere(leader, "it has no leader".to_owned()),
            Ok(Answer::Dropped) => Attempt::Elsewhere(None, "its leader changed".to_owned()),
            Ok(Answer::NoReplica) => Attempt::Missing(format!("replica {} does not run", place.replica)),
            Ok(Answer::Behind) => Attempt::Later("a change before it, or a learner, is not ready".to_owned()),
            Ok(Answer::Failed) => Attempt::Refused(String::from_utf8_lossy(&received.body).into_owned()),
            Ok(Answer::Busy) => Attempt::Busy,
            Ok(Answer::WindowFull) => Attempt::Refused("its writer has too many unfinished commands".to_owned()),
            Ok(Answer::Unknown) => Attempt::Unknown("its leader changed, or was too slow".to_owned()),
            Ok(Answer::ReplyNotKept) => Attempt::Unknown("it was applied, and its reply was too large to be kept".to_owned()),
            Ok(Answer::TooOld) => Attempt::TooOld,
            Ok(Answer::Malformed) => Attempt::Refused("it was refused as malformed".to_owned()),
            // The node got the request, and an undecodable reply does not say what it did with it.
            Err(error) => Attempt::Unknown(error.to_string()),
        }
    }
}

impl ReplicaOrder {
    /// The order of the possible leaders, for a client on `node`; `None` if there are no voters.
    fn of(group: GroupId, members: &Members, leader: Option<ReplicaId>, node: NodeId) -> Option<ReplicaOrder> {
        let mut order = ReplicaOrder {
            group,
            version: members.version,
            voters: members.with_vote().copied().collect(),
            next: 0,
            silent: Vec::new(),
            asked: 0,
            rounds: 0,
            backoff: BACKOFF,
            may_be_stale: false,
        };
        // Without a known leader, start at a replica on this node: its redirect costs no network round trip.
        let own = || order.voters.iter().position(|voter| voter.node == node);
        order.next = leader.and_then(|leader| order.find(leader)).or_else(own).unwrap_or(0);
        (!order.voters.is_empty()).then_some(order)
    }

    fn place(&self) -> ReplicaPlace {
        self.voters[self.next]
    }

    fn find(&self, replica: ReplicaId) -> Option<usize> {
        self.voters.iter().position(|voter| voter.replica == replica)
    }

    /// `replica` did not answer, or is not there.
    fn note_silent(&mut self, replica: ReplicaId) {
        self.silent.push(replica);
        self.may_be_stale = true;
    }

    /// Go on to the leader that was hinted at, or to the next replica; pause when all were asked.
    async fn follow(&mut self, hint: Option<ReplicaId>, deadline: Instant) {
        self.asked += 1;
        // Followers redirect to a dead leader until they notice its death. Following them would spend the round on that one replica.
        let hinted = hint.filter(|hint| !self.silent.contains(hint) && *hint != self.place().replica);
        let hinted = hinted.and_then(|hint| self.find(hint));
        self.next = hinted.unwrap_or((self.next + 1) % self.voters.len());
        if self.asked.is_multiple_of(self.voters.len()) {
            // A silent replica may be back by the next round.
            self.silent.clear();
            time::sleep_until(deadline.min(time::now() + self.backoff.next_pause())).await;
        }
    }
}

#[cfg(test)]
mod tests;
