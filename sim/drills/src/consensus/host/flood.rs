//! [`Flood`]: requests that go straight to one replica, many at a time and without retries. So each answer is the replica's own.

use super::bench::{Bench, PATIENCE};
use super::node::{self, NODES, node_id};
use super::script::Step;
use super::table::{Command, Range};
use crate::demand;
use crate::methods::{CHANGE, COMMAND, QUERY};
use bytes::Bytes;
use consensus::Change;
use futures::future::join_all;
use protocol::limits::REQUESTS_PER_CONNECTION_MAX;
use protocol::wire::{decode, encode};
use protocol::{GroupId, ReplicaId};
use runtime::rpc::Class;
use runtime::task::{self, Task};
use runtime::{entropy, time};
use std::sync::{Arc, Mutex};

#[derive(Clone, Copy)]
pub(super) enum Request {
    /// A command of so many bytes, without a session.
    Command(usize),
    Query,
    Change(Change),
}

pub(super) struct Flood {
    group: GroupId,
    request: Request,
    answers: Arc<Mutex<Vec<Step>>>,
    calls: Vec<Task<()>>,
}

/// It changes only the count of commands, so the order of a flood does not matter.
pub(super) fn counting() -> Command {
    Command { writes: Vec::new(), range: Range::all(), reply_bytes: 0 }
}

impl Flood {
    /// Sends `count` requests to the first voter of `group` on the node `index`.
    pub(super) fn start(index: usize, group: GroupId, request: Request, count: usize) -> Flood {
        let replica = ReplicaId(node_id(index).0);
        let (method, meta, body) = match request {
            Request::Command(bytes) => (COMMAND, encode(&(group, replica, None::<()>)), counting().encode(bytes)),
            Request::Query => (QUERY, encode(&(group, replica)), encode(&Range::all()).into()),
            Request::Change(change) => (CHANGE, encode(&(group, replica, change)), Bytes::new()),
        };
        let (meta, answers) = (Bytes::from(meta), Arc::new(Mutex::new(Vec::new())));
        // A node takes only so many requests of one peer, and only a few connections. So each flood comes from new ones.
        let peer = |_| node::rpc(NODES + 1 + (entropy::u64() >> 8) as usize, |index| node::address(index.min(NODES)));
        let peers: Vec<_> = (0..count.div_ceil(REQUESTS_PER_CONNECTION_MAX)).map(peer).collect();
        let call = |nth: usize| {
            let (rpc, meta, body, answers) = (peers[nth % peers.len()].clone(), meta.clone(), vec![body.clone()], answers.clone());
            task::spawn(async move {
                let reply = rpc.call(node_id(index), Class::Control, method, 0, meta, body, time::now() + PATIENCE * 3).await;
                let answer = reply.map_or(Step::Silence, |reply| decode(&reply.meta).unwrap_or(Step::Novel));
                answers.lock().expect("no holder panics").push(answer);
            })
        };
        let calls = (0..count).map(call).collect();
        Flood { group, request, answers, calls }
    }

    /// The answers so far.
    pub(super) fn answers(&self) -> Vec<Step> {
        self.answers.lock().expect("no holder panics").clone()
    }

    pub(super) fn count(&self, answer: Step) -> usize {
        self.answers().iter().filter(|one| **one == answer).count()
    }

    /// Each request is served or refused as busy. The model takes the commands that were served. Returns how many requests were.
    pub(super) async fn end(mut self, bench: &mut Bench) -> Result<usize, String> {
        join_all(std::mem::take(&mut self.calls)).await;
        let other = self.answers().into_iter().find(|one| !matches!(one, Step::Reply | Step::Busy));
        demand(other.is_none(), || format!("a request of a flood ends with {other:?}; {}", bench.troubles()))?;
        let served = self.count(Step::Reply);
        if matches!(self.request, Request::Command(_)) {
            (0..served).for_each(|_| drop(bench.writers.entry(self.group).or_default().model.apply(&counting())));
        }
        Ok(served)
    }
}
