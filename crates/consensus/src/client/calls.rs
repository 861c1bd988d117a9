//! The calls that one command or query makes: how long a replica is waited for, and when the next is asked.
//!
//! Always holds:
//! - A call stays open until it ends, even if it stalls. No replica has two open calls of one request.
//! - While a replica works on a command, no other is asked. A query that lags goes to one more.

use super::{Attempt, Client, ReplicaOrder};
use crate::place::ReplicaPlace;
use crate::wire::{self, ProposeRequest, ReadRequest, SessionStamp};
use bytes::Bytes;
use futures::future::BoxFuture;
use protocol::ReplicaId;
use protocol::wire::encode;
use runtime::rpc::flow::{LONE_QUERY_LAG, STALLED_AFTER, TICK, Target};
use runtime::rpc::{Class, Rpc};
use runtime::time::{self, Instant};
use std::task::Poll;
use std::time::Duration;

/// A replica that is cut off from its group may hold a request for so long before it notices. Only a longer wait is a sign of work.
const NOTICE: Duration = Duration::from_millis(2500);

#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Command(Option<SessionStamp>),
    Query,
}

pub(super) struct Calls<'a> {
    client: &'a Client,
    purpose: Purpose,
    body: Bytes,
    deadline: Instant,
    order: ReplicaOrder,
    /// The current replica of `order` has had its turn.
    is_asked: bool,
    hint: Option<ReplicaId>,
    open: Vec<OpenCall<'a>>,
    /// The request's beginning or the last sign of an election, postponed by the time in which a replica worked on it.
    outage_since: Instant,
    working_since: Option<Instant>,
    /// The latest wait was for a replica that worked.
    was_slow: bool,
    may_hedge: bool,
}

struct OpenCall<'a> {
    place: ReplicaPlace,
    attempt: BoxFuture<'a, Attempt>,
    stall: BoxFuture<'a, ()>,
    /// When `stall` last ended. It is then begun again, and ends again if the stall lasts.
    stalled_at: Option<Instant>,
}

impl<'a> Calls<'a> {
    pub(super) fn new(client: &'a Client, order: ReplicaOrder, purpose: Purpose, body: Bytes, deadline: Instant) -> Calls<'a> {
        Calls {
            client,
            purpose,
            body,
            deadline,
            is_asked: false,
            hint: None,
            open: Vec::new(),
            outage_since: time::now(),
            working_since: None,
            was_slow: false,
            may_hedge: matches!(purpose, Purpose::Query) && order.voters.len() > 1,
            order,
        }
    }

    /// The next call that ends, and its replica. `None` at the deadline, or at the client's limit for outages.
    pub(super) async fn next(&mut self) -> Option<(ReplicaId, Attempt)> {
        loop {
            let now = time::now();
            let ended = if self.open.iter().any(|call| call.works(now)) {
                self.working_since.get_or_insert(now);
                self.wait().await
            } else {
                if let Some(since) = self.working_since.take() {
                    let worked = now.saturating_duration_since(since).saturating_sub(NOTICE);
                    self.outage_since += worked;
                    self.was_slow = !worked.is_zero();
                }
                if now >= self.give_up_at() {
                    return None;
                }
                self.ask_next(self.give_up_at()).await
            };
            if let Some((replica, attempt)) = ended {
                self.note(replica, &attempt);
                return Some((replica, attempt));
            }
        }
    }

    /// Whether a call has not ended. A command may yet take effect through it.
    pub(super) fn is_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Whether the time ran out while a replica worked.
    pub(super) fn was_slow(&self) -> bool {
        self.was_slow && time::now() >= self.deadline
    }

    fn give_up_at(&self) -> Instant {
        let limit = self.client.outage_limit.and_then(|limit| self.outage_since.checked_add(limit));
        limit.map_or(self.deadline, |limit| limit.min(self.deadline))
    }

    fn note(&mut self, replica: ReplicaId, attempt: &Attempt) {
        match attempt {
            Attempt::Elsewhere(hint, _) => self.hint = *hint,
            Attempt::Missing(_) | Attempt::Later(_) => self.order.may_be_stale = true,
            Attempt::Unknown(_) => self.order.silent.push(replica),
            Attempt::Busy if !self.is_open() => (self.outage_since, self.working_since) = (time::now(), None),
            // On busy disks an election takes several slow syncs in a row. The group works meanwhile, so that is no outage.
            Attempt::Electing => {
                runtime::probe!("consensus-client-waited-for-an-election");
                self.hint = None;
                (self.outage_since, self.working_since) = (time::now(), None);
            }
            _ => {}
        }
    }

    /// Waits until a call ends or stalls, or hedges a query that lags.
    async fn wait(&mut self) -> Option<(ReplicaId, Attempt)> {
        let event = next_event(&self.client.inner.rpc, &mut self.open);
        if !self.may_hedge {
            return event.await;
        }
        match time::timeout(LONE_QUERY_LAG, event).await {
            Ok(ended) => ended,
            Err(_) if self.client.inner.hedges.spend() => {
                runtime::probe!("consensus-query-hedged");
                self.may_hedge = false;
                self.ask_next(self.deadline).await
            }
            Err(_) => None,
        }
    }

    /// Goes on to the next replica, and calls it if that is safe and can help. Returns early with a call that ends meanwhile.
    async fn ask_next(&mut self, until: Instant) -> Option<(ReplicaId, Attempt)> {
        let client = self.client;
        let rpc = &client.inner.rpc;
        // Without a session, a second call could apply the command twice.
        if self.is_open() && matches!(self.purpose, Purpose::Command(None)) {
            return time::timeout_at(until.min(time::now() + TICK), next_end(rpc, &mut self.open)).await.ok();
        }
        if std::mem::replace(&mut self.is_asked, true) {
            let hint = self.hint.take().filter(|hint| !self.has_call_to(*hint));
            runtime::select! {
                ended = next_end(rpc, &mut self.open) => return Some(ended),
                () = client.try_next_replica(&mut self.order, hint, until) => {}
            }
        }
        let (group, place) = (self.order.group, self.order.place());
        if time::now() < until && !self.has_call_to(place.replica) {
            let (method, meta) = match self.purpose {
                Purpose::Command(session) => (wire::PROPOSE, encode(&ProposeRequest { group, replica: place.replica, session })),
                Purpose::Query => (wire::READ, encode(&ReadRequest { group, replica: place.replica })),
            };
            let attempt = Box::pin(client.attempt(place, method, meta, self.body.clone(), self.deadline));
            self.open.push(OpenCall { place, attempt, stall: stall_of(rpc, place), stalled_at: None });
        }
        None
    }

    fn has_call_to(&self, replica: ReplicaId) -> bool {
        self.open.iter().any(|call| call.place.replica == replica)
    }
}

impl OpenCall<'_> {
    fn works(&self, now: Instant) -> bool {
        self.stalled_at.is_none_or(|at| now > at + STALLED_AFTER + 2 * TICK)
    }
}

fn stall_of(rpc: &Rpc, place: ReplicaPlace) -> BoxFuture<'_, ()> {
    Box::pin(rpc.stalled(Target::drive(place.node, Class::Control, place.drive)))
}

/// Takes the next call that ends out of `open`. `None` as soon as one is seen to stall.
async fn next_event<'a>(rpc: &'a Rpc, open: &mut Vec<OpenCall<'a>>) -> Option<(ReplicaId, Attempt)> {
    std::future::poll_fn(|context| {
        for (index, call) in open.iter_mut().enumerate() {
            if let Poll::Ready(attempt) = call.attempt.as_mut().poll(context) {
                return Poll::Ready(Some((open.remove(index).place.replica, attempt)));
            }
            if call.stall.as_mut().poll(context).is_ready() {
                (call.stall, call.stalled_at) = (stall_of(rpc, call.place), Some(time::now()));
                return Poll::Ready(None);
            }
        }
        Poll::Pending
    })
    .await
}

async fn next_end<'a>(rpc: &'a Rpc, open: &mut Vec<OpenCall<'a>>) -> (ReplicaId, Attempt) {
    loop {
        if let Some(ended) = next_event(rpc, open).await {
            return ended;
        }
    }
}
