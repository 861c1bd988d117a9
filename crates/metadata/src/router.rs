//! [`Router`]: brings a request to the partition that serves it, without the root group.
//!
//! Always holds:
//! - **Only a refusal permits another try.** A command goes elsewhere, or again under a new number, only after its partition has refused it
//!   under its own number. An unknown outcome ends the call. So a command never applies in both parent and child.
//! - Routes are only hints, which replies correct. The partition checks the position.

use bytes::Bytes;
use protocol::{BucketId, GroupId};
use runtime::probe;
use runtime::time::{Backoff, Instant, now, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::Error;
use crate::coverage::Extent;
use crate::envelope::{self, ReplyHead, RequestHead};
use crate::ownership::Ownership;
use crate::range::{Position, Range};
use crate::replies::{command_error, query_error};
use crate::session::Sessions;

/// Pause before a group is asked again for the outcome of a command.
pub(crate) const ASK_PAUSE: Duration = Duration::from_millis(250);
/// Pauses while a partition is frozen or inactive.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(100));

/// The partition that a request is for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target<'a> {
    /// This one, whatever it owns.
    Partition(GroupId),
    /// The owner of a key in its lineage.
    Owner { lineage: GroupId, bucket: BucketId, key: &'a str },
}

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

/// Cheap to clone; the clones share what they learn.
#[derive(Clone)]
pub(crate) struct Router {
    pub groups: consensus::Client,
    routes: Arc<Mutex<Routes>>,
}

/// What replies have told of splits.
#[derive(Default)]
struct Routes {
    /// The children of each lineage, each after the lower end of its range, and sorted by that.
    children: BTreeMap<GroupId, Vec<(Position, GroupId)>>,
    /// The partitions that need an envelope.
    narrowed: BTreeSet<GroupId>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Route {
    partition: GroupId,
    needs_envelope: bool,
}

impl Router {
    pub fn new(groups: consensus::Client) -> Router {
        Router { groups, routes: Arc::default() }
    }

    /// Send `request` until a partition serves it. It follows `Moved`, and waits out `Frozen` and `Inactive` until `deadline`.
    pub async fn call(&self, target: Target<'_>, delivery: Delivery<'_>, request: &Bytes, deadline: Instant) -> Result<Served, Error> {
        let mut backoff = BACKOFF;
        loop {
            let route = self.routes().find(target);
            let (head, reply) = self.exchange(route, target, delivery, request, deadline).await.inspect_err(|error| {
                if *error != Error::Busy {
                    self.routes().forget(target, route.partition);
                }
            })?;
            let why = match head {
                None => return Ok(Served { reply, extent: Extent::WHOLE }),
                Some(ReplyHead::Served(None)) => return Ok(Served { reply, extent: no_extent() }),
                Some(ReplyHead::Served(Some(ownership))) => {
                    self.learn(target, route.partition, &ownership);
                    return Ok(Served { reply, extent: ownership.extent() });
                }
                Some(ReplyHead::Moved(ownership)) => {
                    probe!("metadata-request-moved");
                    self.learn(target, route.partition, &ownership);
                    if self.routes().find(target) == route || now() >= deadline {
                        return Err(unavailable(route, "does not own the key"));
                    }
                    continue;
                }
                Some(ReplyHead::Unpruned) => return Err(unavailable(route, "still removes the rows that a split has moved")),
                Some(ReplyHead::Frozen) => "is being split",
                Some(ReplyHead::Inactive) => "waits for its range of keys",
            };
            let pause = backoff.next_pause();
            if now() + pause >= deadline {
                self.routes().forget(target, route.partition);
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
        let request = if route.needs_envelope { Bytes::from(envelope::wrap(&target.head(), request)) } else { request.clone() };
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

    fn learn(&self, target: Target<'_>, partition: GroupId, Ownership { range, next }: &Ownership) {
        if let Some(next) = next {
            self.groups.introduce(&next.spec());
        }
        let mut routes = self.routes();
        if *range != Range::WHOLE {
            routes.narrowed.insert(partition);
        }
        let Some((low, next)) = range.high.as_ref().zip(next.as_ref()) else { return };
        routes.narrowed.insert(next.group);
        if let Target::Owner { lineage, .. } = target {
            let children = routes.children.entry(lineage).or_default();
            match children.binary_search_by(|(known, _)| known.cmp(low)) {
                Ok(index) => children[index].1 = next.group,
                Err(index) => children.insert(index, (low.clone(), next.group)),
            }
        }
    }

    fn routes(&self) -> MutexGuard<'_, Routes> {
        self.routes.lock().expect("nothing panics under this lock")
    }
}

impl Routes {
    fn find(&self, target: Target<'_>) -> Route {
        let partition = match target {
            Target::Partition(partition) => partition,
            Target::Owner { lineage, bucket, key } => {
                let children = self.children.get(&lineage).map_or(&[][..], Vec::as_slice);
                let below = children.partition_point(|(low, _)| (low.bucket, low.key.as_str()) < (bucket, key));
                children[..below].last().map_or(lineage, |(_, child)| *child)
            }
        };
        Route { partition, needs_envelope: self.narrowed.contains(&partition) }
    }

    /// A restore may have abandoned a child that does not serve. The partition before it tells the next request.
    fn forget(&mut self, target: Target<'_>, partition: GroupId) {
        if let Target::Owner { lineage, .. } = target
            && let Some(children) = self.children.get_mut(&lineage)
        {
            children.retain(|(_, child)| *child != partition);
        }
    }
}

impl Target<'_> {
    fn head(self) -> RequestHead {
        match self {
            Target::Partition(_) => RequestHead::default(),
            Target::Owner { bucket, key, .. } => RequestHead { position: Some(Position::new(bucket, key)) },
        }
    }
}

impl From<GroupId> for Target<'_> {
    fn from(partition: GroupId) -> Self {
        Target::Partition(partition)
    }
}

fn no_extent() -> Extent {
    let nowhere = || Some(Position::new(BucketId(0), ""));
    Extent::new(Range::new(nowhere(), nowhere()), None)
}

fn unavailable(route: Route, why: &str) -> Error {
    Error::Unavailable(format!("partition {} {why}", route.partition))
}
