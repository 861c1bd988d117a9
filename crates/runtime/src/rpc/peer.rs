//! The links to one peer: one for control, and up to [`BULK_LINKS`] for bulk calls.
//!
//! One task encrypts and copies all bytes of a connection, so a core bounds it. *Further* bulk links lift that bound. They serve only
//! while the peer is *fast*: a slow network gains nothing from them, and a node accepts only so many connections.
//!
//! Small calls cost that task time too, but they gain from sharing the writes of one connection. So they make a peer fast only behind a
//! deep backlog, and leave the first link only while it has one.
//!
//! Always holds:
//! - A further link gets calls only while it and the first one work. So a failure to dial it fails no call.
//! - The first bulk link alone says whether the peer is reachable, as the others may never be dialled again.
//! - A link that moves does not hide the stall of another that has calls.

use bytes::Bytes;
use protocol::{DriveId, NodeId};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use super::outgoing::Link;
use super::trust::Identity;
use super::{Class, Error, Method, ReceivedReply, frame};
use crate::counter::Tally;
use crate::ticks::TICK;
use crate::time::{Instant, now};

/// Every release accepts four connections of a class. That leaves one for a renewal.
const BULK_LINKS: usize = 3;
/// Calls that move fewer bytes are small.
const LARGE_CALL_BYTES: usize = 128 << 10;
/// A peer is fast once the bytes of so many large calls have moved within a tick: 64 MiB/s.
const FAST_CALLS: usize = 128;
/// Or once so many small calls were answered within a tick. Each costs about as much as 32 KiB of a large one.
const FAST_SMALL_CALLS: usize = 512;
/// A deep backlog: the pending bytes of 64 small calls.
const BACKLOG_BYTES: usize = 64 * LARGE_CALL_BYTES;
/// A peer stays fast for this long.
const FAST_FOR: Duration = Duration::from_secs(2);

pub(super) struct Peer {
    pub control: Arc<Link>,
    bulk: [BulkLink; BULK_LINKS],
    /// In bytes.
    large_calls: Throughput,
    /// In calls.
    small_calls: Throughput,
}

struct BulkLink {
    link: Arc<Link>,
    /// Of its unanswered calls. Each counts as large at least, because the size of its reply is unknown.
    pending_bytes: Tally,
}

/// Whether calls of one kind have lately been answered fast.
#[derive(Default)]
struct Throughput(Mutex<TickCount>);

#[derive(Default)]
struct TickCount {
    /// What was answered in the tick up to `tick_end`.
    amount: usize,
    tick_end: Option<Instant>,
    fast_until: Option<Instant>,
}

impl Throughput {
    /// `fast_amount` within one tick makes the peer fast.
    fn add(&self, amount: usize, fast_amount: usize) {
        let now = now();
        let mut count = self.count();
        if count.tick_end.is_none_or(|end| end <= now) {
            count.tick_end = Some(now + TICK);
            count.amount = 0;
        }
        count.amount += amount;
        if count.amount >= fast_amount {
            count.fast_until = Some(now + FAST_FOR);
        }
    }

    fn is_fast(&self) -> bool {
        self.count().fast_until.is_some_and(|until| now() < until)
    }

    fn count(&self) -> MutexGuard<'_, TickCount> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

impl BulkLink {
    fn pending_bytes(&self) -> usize {
        self.pending_bytes.get()
    }
}

impl Peer {
    pub(super) fn new(own: &Arc<Identity>, to: NodeId, address: &str) -> Peer {
        let link = |class, dependents| Link::new(own, to, class, address, dependents);
        let second = link(Class::Bulk, Vec::new());
        let third = link(Class::Bulk, Vec::new());
        let bulk = [link(Class::Bulk, vec![second.clone(), third.clone()]), second, third];
        let control = link(Class::Control, bulk.to_vec());
        let bulk = bulk.map(|link| BulkLink { link, pending_bytes: Tally::new("bytes of unanswered bulk calls") });
        Peer { control, bulk, large_calls: Throughput::default(), small_calls: Throughput::default() }
    }

    /// Call and wait for the reply until `deadline`.
    pub(super) async fn call(
        &self,
        class: Class,
        method: Method,
        epoch: u64,
        meta: Bytes,
        body: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<ReceivedReply, Error> {
        if class == Class::Control {
            return self.control.call(method, epoch, meta, body, deadline).await;
        }
        let sent_bytes = frame::section_bytes(&meta, &body);
        let bulk = self.choose_bulk();
        let _pending = bulk.pending_bytes.hold(sent_bytes.max(LARGE_CALL_BYTES));
        let reply = bulk.link.call(method, epoch, meta, body, deadline).await?;
        self.note_moved(sent_bytes + reply.body.len());
        Ok(reply)
    }

    /// The working link with the fewest pending bytes. If even that has some, another is dialled for later calls.
    fn choose_bulk(&self) -> &BulkLink {
        let first = &self.bulk[0];
        if !self.needs_further_links() || !first.link.is_working() {
            return first;
        }
        let chosen = self.bulk.iter().filter(|bulk| bulk.link.is_working()).min_by_key(|bulk| bulk.pending_bytes()).unwrap_or(first);
        if chosen.pending_bytes() > 0
            && let Some(unused) = self.bulk.iter().find(|bulk| !bulk.link.is_working())
            // A fifth connection would make the peer close the oldest, and fail its calls.
            && !self.bulk.iter().any(|bulk| bulk.link.is_draining())
        {
            unused.link.dial();
        }
        chosen
    }

    fn needs_further_links(&self) -> bool {
        let pending_bytes = self.bulk[0].pending_bytes();
        (pending_bytes > 0 && self.large_calls.is_fast()) || (pending_bytes >= BACKLOG_BYTES && self.small_calls.is_fast())
    }

    fn note_moved(&self, bytes: usize) {
        let large_bytes = crate::shrinkable("large-call", LARGE_CALL_BYTES, 2 << 10);
        if bytes >= large_bytes {
            self.large_calls.add(bytes, FAST_CALLS * large_bytes);
        } else if self.bulk.iter().map(BulkLink::pending_bytes).sum::<usize>() >= BACKLOG_BYTES {
            self.small_calls.add(1, FAST_SMALL_CALLS);
        }
    }

    /// The longest [stall](Link::stall) among the links that a call of `class` may be on.
    pub(super) fn stall(&self, class: Class, drive: Option<DriveId>, waited: Duration) -> Duration {
        if class == Class::Control {
            return self.control.stall(drive, waited);
        }
        let further = self.bulk[1..].iter().filter(|bulk| bulk.pending_bytes() > 0);
        further.map(|bulk| bulk.link.stall(drive, waited)).fold(self.bulk[0].link.stall(drive, waited), Duration::max)
    }

    /// Whether both classes are [up](Link::is_up).
    pub(super) fn is_up(&self) -> bool {
        self.control.is_up() && self.bulk[0].link.is_up()
    }

    pub(super) fn links(&self) -> impl Iterator<Item = &Arc<Link>> {
        std::iter::once(&self.control).chain(self.bulk.iter().map(|bulk| &bulk.link))
    }
}
