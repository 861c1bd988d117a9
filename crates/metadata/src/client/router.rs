//! [`Router`]: brings a request to the partition that serves it, without the root group.
//!
//! Always holds:
//! - **Only a refusal permits another try.** A command goes elsewhere, or again under a new number, only after its partition has refused it
//!   under its own number. An unknown outcome ends the call. So a command never applies in both parent and child.
//! - [Routes](crate::client::routes) are only hints, which replies correct. The partition checks the position.

use bytes::Bytes;
use protocol::{BucketId, GroupId};
use runtime::probe;
use runtime::time::{Backoff, Instant, now, since, sleep};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::Error;
use crate::client::coverage::ActiveChild;
use crate::client::replies::{command_error, query_error};
use crate::client::routes::{Route, Routes, Target};
use crate::client::session::Sessions;
use crate::error::{AWAITS_RANGE, FROZEN, NOT_OWNED, UNPRUNED};
use crate::format::envelope::{self, ReplyHead, RequestHead};
use crate::format::range::Extent;
use crate::format::range::{Position, Range};
use crate::machine::ownership::{Child, Ownership};

/// Pause before a group is asked again for the outcome of a command.
pub(crate) const ASK_PAUSE: Duration = Duration::from_millis(250);
/// Pauses while a partition is frozen or inactive.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(100));
/// The least time that a repeated request gets.
const TRY_MIN: Duration = Duration::from_millis(100);

/// What kind of request it is.
#[derive(Clone, Copy)]
pub(crate) enum Delivery<'a> {
    Query,
    /// A command that is safe to repeat.
    Command,
    /// A command that applies at most once. Its outcome is asked for until `settled`.
    Numbered {
        sessions: &'a Sessions,
        settled: Instant,
    },
}

/// A reply without its envelope.
pub(crate) struct Served {
    pub reply: Bytes,
    /// What it speaks for. Of a request that was routed to its single key it may be empty.
    pub extent: Extent,
}

/// Cheap to clone. All routers of one `consensus` client share the table, and what they learn.
#[derive(Clone)]
pub(crate) struct Router {
    pub groups: consensus::Client,
    routes: Arc<Mutex<Routes>>,
}

/// Give the partition table's active children to every [`Client`](crate::Client), [`Walks`](crate::Walks) and
/// [`Partitions`](crate::Partitions) that is or will be made from `groups`, or from another client of its host. They replace the former ones.
///
/// Without it a client reaches a child only through the partitions before it.
pub fn follow_table(groups: &consensus::Client, children: Vec<(ActiveChild, Child)>) {
    children.iter().for_each(|(_, child)| groups.introduce(&child.spec()));
    Router::new(groups.clone()).routes().set_table(children.into_iter().map(|(active, _)| active).collect());
}

impl Router {
    pub(crate) fn new(groups: consensus::Client) -> Router {
        Router { routes: groups.annex(), groups }
    }

    /// Send `request` until a partition serves it. It follows `Moved`, and waits out `Frozen` and `Inactive` until `deadline`.
    /// A frozen partition is at work. A range that nobody serves counts towards the client's limit for outages.
    pub(crate) async fn call(
        &self,
        target: Target<'_>,
        delivery: Delivery<'_>,
        request: &Bytes,
        deadline: Instant,
    ) -> Result<Served, Error> {
        let mut backoff = BACKOFF;
        let mut unserved_since = None;
        loop {
            let route = self.routes().find(target);
            let (head, reply) = self.exchange(route, target, delivery, request, deadline).await.inspect_err(|error| {
                if *error != Error::Busy {
                    self.routes().forget(route.partition);
                }
            })?;
            let why = match head {
                None => return Ok(Served { reply, extent: Extent::WHOLE }),
                Some(ReplyHead::Served(None)) => return Ok(Served { reply, extent: no_extent() }),
                Some(ReplyHead::Served(Some(ownership))) => {
                    self.learn(target, route.partition, &ownership);
                    // A command has been applied, so only a query can be repeated.
                    if !matches!(delivery, Delivery::Query) || !self.routes().contradicts(target, &ownership.range) {
                        return Ok(Served { reply, extent: ownership.extent() });
                    }
                    AWAITS_RANGE
                }
                Some(ReplyHead::Moved(ownership)) => {
                    probe!("metadata-request-moved");
                    self.learn(target, route.partition, &ownership);
                    if self.routes().find(target) != route && now() < deadline {
                        continue;
                    }
                    if matches!(target, Target::Partition(_)) {
                        return Err(unavailable(route, NOT_OWNED));
                    }
                    // Another request has just forgotten the child, or the table is outdated.
                    NOT_OWNED
                }
                Some(ReplyHead::Unpruned) => return Err(unavailable(route, UNPRUNED)),
                Some(ReplyHead::Frozen) => FROZEN,
                Some(ReplyHead::Inactive) => AWAITS_RANGE,
            };
            unserved_since = (why != FROZEN).then(|| unserved_since.unwrap_or_else(now));
            let is_out = unserved_since.zip(self.groups.outage_limit()).is_some_and(|(begun, limit)| since(begun) >= limit);
            let pause = backoff.next_pause();
            // A try that the deadline cuts off would end with an unknown outcome.
            if is_out || now() + pause + TRY_MIN >= deadline {
                self.routes().forget(route.partition);
                return Err(unavailable(route, why));
            }
            probe!("metadata-request-waited-for-a-split");
            sleep(pause).await;
        }
    }

    /// One request to one partition, and the head and content of its reply.
    async fn exchange(
        &self,
        route: Route,
        target: Target<'_>,
        delivery: Delivery<'_>,
        request: &Bytes,
        deadline: Instant,
    ) -> Result<(Option<ReplyHead>, Bytes), Error> {
        let request = if route.needs_envelope { Bytes::from(envelope::wrap(&head_for(target), request)) } else { request.clone() };
        let reply = match delivery {
            Delivery::Query => self.groups.read(route.partition, request, deadline).await.map_err(query_error),
            Delivery::Command => self.groups.propose(route.partition, None, request, deadline).await.map_err(command_error),
            Delivery::Numbered { sessions, settled } => self.propose_once(route.partition, sessions, request, deadline, settled).await,
        }?;
        match envelope::open(&reply) {
            Some((None, _)) if route.needs_envelope => Err(unavailable(route, "does not know its range of keys")),
            Some((head, content)) => Ok((head, reply.slice(reply.len() - content.len()..))),
            None if matches!(delivery, Delivery::Query) => Err(unavailable(route, "gave a reply that does not decode")),
            None => Err(Error::Unknown("the envelope of the reply does not decode".into())),
        }
    }

    /// Propose an encoded command under one number.
    async fn propose_once(
        &self,
        group: GroupId,
        sessions: &Sessions,
        encoded: Bytes,
        deadline: Instant,
        settled: Instant,
    ) -> Result<Bytes, Error> {
        // Held until this future ends, in whatever way: from then on the number counts as finished.
        let under_way = sessions.begin(group)?;
        let mut proposed = self.groups.propose(group, Some(under_way.session), encoded.clone(), deadline).await;
        // If an outage has ended the first try early, the time for asking begins early too.
        let settled = settled.min(now() + settled.saturating_duration_since(deadline));
        // Under the same number the group repeats its reply, or applies the command now. It never applies it twice.
        while matches!(proposed, Err(consensus::client::Error::Unknown { .. })) && now() < settled {
            probe!("metadata-outcome-asked-for");
            match self.groups.propose(group, Some(under_way.session), encoded.clone(), settled).await {
                // This says only that this try was not applied.
                Err(consensus::client::Error::Unavailable { .. } | consensus::client::Error::Busy { .. }) => sleep(ASK_PAUSE).await,
                outcome => proposed = outcome,
            }
        }
        proposed.map_err(command_error)
    }

    fn learn(&self, target: Target<'_>, partition: GroupId, ownership: &Ownership) {
        if let Some(next) = &ownership.next {
            self.groups.introduce(&next.spec());
        }
        self.routes().learn(target, partition, ownership);
    }

    pub(crate) fn routes(&self) -> MutexGuard<'_, Routes> {
        self.routes.lock().expect("nothing panics under this lock")
    }
}

fn head_for(target: Target<'_>) -> RequestHead {
    match target {
        Target::Partition(_) => RequestHead::default(),
        Target::Owner { bucket, key, .. } => RequestHead { position: Some(Position::new(bucket, key)) },
    }
}

fn no_extent() -> Extent {
    let nowhere = || Some(Position::new(BucketId(0), ""));
    Extent::new(Range::new(nowhere(), nowhere()), None)
}

fn unavailable(route: Route, why: &str) -> Error {
    Error::Unavailable(format!("partition {} {why}", route.partition))
}
