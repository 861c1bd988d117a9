//! Nodes that answer a client from a script, whichever of them it asks. They live on the drill's own machine.

use super::bench::GROUP;
use super::node::{self, NODES, spec};
use crate::methods::{CHANGE, GROUP_SERVICE, MEMBERS};
use bytes::Bytes;
use consensus::{Change, Members};
use futures::FutureExt;
use protocol::wire::{decode, encode};
use protocol::{GroupId, ReplicaId};
use runtime::rpc::{Leg, Method, Reply, Request, Rpc};
use runtime::side::{self, Fate, Interception, Machine};
use runtime::task::Task;
use runtime::time::{self, Instant};
use serde::{Deserialize, Serialize};
use sim::cluster::Outsider;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

pub(super) const REPLY: &[u8] = b"the reply";

/// What meets one attempt. Up to `Failed` these are the answers of a replica, in the order of their numbers on the wire.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Step {
    Reply,
    NotLeader(Option<ReplicaId>),
    Dropped,
    Busy,
    Unknown,
    TooOld,
    WindowFull,
    ReplyNotKept,
    NoReplica,
    Malformed,
    Behind,
    Failed,
    /// An answer that only a later program knows.
    Novel,
    Silence,
    Unreachable,
    NodeBusy,
}

pub(super) struct Attempt {
    pub sent: Instant,
    pub step: Step,
    /// The node that it reached, counted from 0, and what it asked there.
    pub arrived: Option<(usize, Method, Bytes, Bytes)>,
}

pub(super) struct Script {
    /// The last one is repeated for ever.
    pub steps: Vec<Step>,
    /// This node replies, whatever the steps say.
    pub home: Option<usize>,
    /// What each node says of the group's members and leader.
    pub told: [Option<(Members, Option<ReplicaId>)>; NODES],
    /// The group as its changes leave it. Each change that is asked for also advances an exchange by one step.
    pub members: Members,
    pub attempts: Vec<Attempt>,
}

pub(super) struct Stage {
    script: Arc<Mutex<Script>>,
    pub caller: Rpc,
    _nodes: Vec<(Rpc, Task<()>)>,
    _interception: Interception,
}

pub(super) fn founding() -> Members {
    Members::founding(&spec(GROUP, 3))
}

impl Script {
    pub(super) fn of(steps: Vec<Step>) -> Script {
        Script { steps, home: None, told: Default::default(), members: founding(), attempts: Vec::new() }
    }

    fn begin_attempt(&mut self) -> Fate {
        let step = self.steps[self.attempts.len().min(self.steps.len() - 1)];
        self.attempts.push(Attempt { sent: time::now(), step, arrived: None });
        match step {
            Step::Unreachable => Fate::Lost,
            Step::NodeBusy => Fate::Busy,
            _ => Fate::Passes,
        }
    }

    /// The answer of a node, unless it is silent.
    fn answer(&mut self, node: usize, request: &Request) -> Option<(Step, Vec<u8>)> {
        if request.method == MEMBERS {
            return Some((Step::Reply, encode(&self.told[node])));
        }
        let attempt = self.attempts.last_mut()?;
        attempt.arrived = Some((node, request.method, request.meta.clone(), request.body.clone()));
        match if self.home == Some(node) { Step::Reply } else { attempt.step } {
            Step::Silence => None,
            Step::Reply if request.method == CHANGE => {
                let (_, _, change): (GroupId, ReplicaId, Change) = decode(&request.meta).ok()?;
                let reply = encode(&self.members.take(change).map(|_| self.members.clone()));
                let _ = self.members.take(if self.members.is_joint() { Change::Leave } else { Change::Release });
                Some((Step::Reply, reply))
            }
            step => Some((step, REPLY.to_vec())),
        }
    }
}

impl Stage {
    pub(super) async fn new(machine: &Machine) -> Stage {
        let script = Arc::new(Mutex::new(Script::of(vec![Step::Reply])));
        let mut nodes = Vec::new();
        for index in 0..NODES {
            let (rpc, script) = (node::rpc(index, address), script.clone());
            let serve = move |request: Request| {
                let answer = lock(&script).answer(index, &request);
                let reply = async move {
                    let Some((step, body)) = answer else {
                        time::sleep_until(request.deadline).await;
                        return Reply::default();
                    };
                    Reply { meta: encode(&step).into(), body: vec![body.into()] }
                };
                reply.boxed()
            };
            rpc.register(GROUP_SERVICE, Arc::new(serve));
            let listening = rpc.listen().await.expect("the machine is the drill's own");
            nodes.push((rpc, listening));
        }
        let shared = script.clone();
        let fate = move |method, leg| if leg == Leg::Request && method != MEMBERS { lock(&shared).begin_attempt() } else { Fate::Passes };
        Stage { script, caller: node::rpc(NODES, address), _nodes: nodes, _interception: side::intercept(machine, fate) }
    }

    pub(super) fn script(&self) -> MutexGuard<'_, Script> {
        lock(&self.script)
    }
}

fn address(index: usize) -> SocketAddr {
    SocketAddr::new(Outsider::HostDrill.address(), 7001 + index as u16)
}

fn lock(script: &Mutex<Script>) -> MutexGuard<'_, Script> {
    script.lock().expect("nothing panics under this lock")
}
