//! The links to one peer: one for control, and up to [`BULK_LINKS`] for bulk calls.
//!
//! One task encrypts and copies all bytes of a connection, so a core bounds it. *Further* bulk links lift that bound. They serve only
//! while the peer is *fast*: a slow network gains nothing from them, and a node accepts only so many connections.
//!
//! Always holds:
//! - A further link gets calls only while it and the first one work. So a failure to dial it fails no call.
//! - The first bulk link alone says whether the peer is reachable, as the others may never be dialled again.
//! - A link that moves does not hide the stall of another that has calls.

use bytes::Bytes;
use protocol::{DriveId, NodeId};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use super::outgoing::{Link, QueuedBytes};
use super::trust::Identity;
use super::{Class, Error, Method, ReceivedReply, frame};
use crate::ticks::TICK;
use crate::time::{Instant, now};

/// Every release accepts four connections of a class. That leaves one for a renewal.
const BULK_LINKS: usize = 3;
/// Smaller calls do not make a peer fast, as they gain from sharing a connection's writes.
const LARGE_CALL_BYTES: usize = 128 << 10;
/// A peer is fast once the bytes of so many large calls have moved within a tick: 64 MiB/s.
const FAST_CALLS: usize = 128;
/// It stays so for this long.
const FAST_FOR: Duration = Duration::from_secs(2);

pub(super) struct Peer {
    pub control: Arc<Link>,
    bulk: [BulkLink; BULK_LINKS],
    throughput: Mutex<Throughput>,
}

struct BulkLink {
    link: Arc<Link>,
    /// Of its unanswered calls. Each counts as large at least, because the size of its reply is unknown.
    pending_bytes: Arc<AtomicUsize>,
}

#[derive(Default)]
struct Throughput {
    /// Of the large calls that were answered in the tick up to `tick_end`.
    bytes: usize,
    tick_end: Option<Instant>,
    fast_until: Option<Instant>,
}

impl BulkLink {
    fn pending_bytes(&self) -> usize {
        self.pending_bytes.load(Ordering::Relaxed)
    }
}

impl Peer {
    pub fn new(own: &Arc<Identity>, to: NodeId, address: &str) -> Peer {
        let link = |class, dependents| Link::new(own, to, class, address, dependents);
        let second = link(Class::Bulk, Vec::new());
        let third = link(Class::Bulk, Vec::new());
        let bulk = [link(Class::Bulk, vec![second.clone(), third.clone()]), second, third];
        let control = link(Class::Control, bulk.to_vec());
        Peer { control, bulk: bulk.map(|link| BulkLink { link, pending_bytes: Arc::default() }), throughput: Mutex::default() }
    }

    /// Call and wait for the reply until `deadline`.
    pub async fn call(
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
        let _pending = QueuedBytes::new(&bulk.pending_bytes, sent_bytes.max(LARGE_CALL_BYTES));
        let reply = bulk.link.call(method, epoch, meta, body, deadline).await?;
        self.note_moved(sent_bytes + reply.body.len());
        Ok(reply)
    }

    /// The working link with the fewest pending bytes. If even that has some, another is dialled for later calls.
    fn choose_bulk(&self) -> &BulkLink {
        let first = &self.bulk[0];
        if first.pending_bytes() == 0 || !self.is_fast() || !first.link.is_working() {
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

    fn is_fast(&self) -> bool {
        self.throughput().fast_until.is_some_and(|until| now() < until)
    }

    fn note_moved(&self, bytes: usize) {
        let large_bytes = crate::shrinkable("large-call", LARGE_CALL_BYTES, 2 << 10);
        if bytes < large_bytes {
            return;
        }
        let now = now();
        let mut throughput = self.throughput();
        if throughput.tick_end.is_none_or(|end| end <= now) {
            throughput.tick_end = Some(now + TICK);
            throughput.bytes = 0;
        }
        throughput.bytes += bytes;
        if throughput.bytes >= FAST_CALLS * large_bytes {
            throughput.fast_until = Some(now + FAST_FOR);
        }
    }

    /// The longest [stall](Link::stall) among the links that a call of `class` may be on.
    pub fn stall(&self, class: Class, drive: Option<DriveId>, waited: Duration) -> Duration {
        if class == Class::Control {
            return self.control.stall(drive, waited);
        }
        let further = self.bulk[1..].iter().filter(|bulk| bulk.pending_bytes() > 0);
        further.map(|bulk| bulk.link.stall(drive, waited)).fold(self.bulk[0].link.stall(drive, waited), Duration::max)
    }

    /// Whether both classes are [up](Link::is_up).
    pub fn is_up(&self) -> bool {
        self.control.is_up() && self.bulk[0].link.is_up()
    }

    pub fn links(&self) -> impl Iterator<Item = &Arc<Link>> {
        std::iter::once(&self.control).chain(self.bulk.iter().map(|bulk| &bulk.link))
    }

    fn throughput(&self) -> MutexGuard<'_, Throughput> {
        self.throughput.lock().expect("nothing panics under this lock")
    }
}
