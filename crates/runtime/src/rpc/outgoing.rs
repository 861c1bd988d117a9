//! Connections that this node dials: each [`Link`] has one [`Connection`] that takes new calls.
//!
//! Invariants:
//! - A call fails as unknown once writing it has begun. Before that it fails as busy if its connection works, or else as unreachable.
//! - A withdrawn call is not written. Only the batch that is being written keeps such frames in memory.
//! - The queue and the number of calls are bounded.
//! - A peer that owes an answer is given up after [`SILENCE_MAX`], even if no caller is waiting.
//! - A dead connection fails all its calls at once.
//! - A bulk connection takes no new calls once the control connection to its peer has broken.

use bytes::Bytes;
use protocol::limits::REQUESTS_PER_CONNECTION_MAX;
use protocol::{DriveId, NodeId};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use super::calls::{CallRefusal, Calls, Entry, UnsentRequest};
use super::dial::Dial;
use super::frame::{self, Frame, FrameBatch, Kind};
use super::handshake::{self, Session};
use super::life::Liveness;
use super::outbox::{Outbox, OutboxReader, Rank, outbox};
use super::progress::DriveStalls;
use super::trust::Identity;
use super::{Class, Error, Method, ReceivedReply};
use crate::counter::{Holding, Tally};
use crate::io::{BufReader, Duplex, split};
use crate::task::Task;
use crate::ticks::{STALLED_AFTER, TICK};
use crate::time::{Instant, now, poll_pause, since, timeout_at};

/// After a failure, calls fail at once for this long.
const BACKOFF: Duration = Duration::from_millis(200);
/// For this long after a peer was silent, calls fail at once while it is dialled again.
const SILENCE_REMEMBERED: Duration = Duration::from_secs(5);
/// Ticks between two pings while no call waits.
const IDLE_PING_TICKS: u64 = 4;
/// A connection that has owed an answer for this long, and shown no sign of life, is given up.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// A bulk connection without calls, and silent for this long, is closed.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// One-way messages that may wait beside the calls.
const CASTS_QUEUED_MAX: usize = 4096;
/// Reads up to this size are buffered.
const READ_BUFFER_BYTES: usize = 8 << 10;
/// Bytes of a refusal that are shown.
const REASON_BYTES_MAX: usize = 256;

/// Successive connections of one class to one peer.
pub(crate) struct Link {
    own: Arc<Identity>,
    to: NodeId,
    class: Class,
    /// The bulk links to the same peer that are renewed when this one breaks.
    dependents: Vec<Arc<Link>>,
    state: Mutex<State>,
}

struct State {
    address: String,
    current: Option<(Arc<Connection>, Task<()>)>,
    /// Former connections, which end when their last call has.
    draining: Vec<(Arc<Connection>, Task<()>)>,
    failed: Option<Failure>,
}

/// Why and when the last attempt or connection ended badly.
#[derive(Clone)]
struct Failure {
    at: Instant,
    reason: String,
    /// The peer did not even refuse.
    silent: bool,
}

/// One connection, from the first attempt to dial it to its end.
struct Connection {
    queue: Outbox<OutboundMessage>,
    life: Liveness,
    /// What the last pong said. `None` while it is dialled, and if the peer's release reports no progress.
    drives: Mutex<Option<DriveStalls>>,
    calls: Calls,
    established: AtomicBool,
    draining: AtomicBool,
    /// Bytes of one-way messages that wait to be written, or are being written.
    casts: Tally,
    /// Why calls do not wait for this connection to be established, if they do not.
    impatient: Option<String>,
}

impl Connection {
    fn is_working(&self) -> bool {
        self.established.load(Ordering::Relaxed) && self.life.stall() < STALLED_AFTER
    }

    fn drives(&self) -> MutexGuard<'_, Option<DriveStalls>> {
        self.drives.lock().expect("nothing panics under this lock")
    }
}

enum OutboundMessage {
    /// Only the id. The request stays in the call table, and is freed if the call is withdrawn.
    Call(u64),
    Cast {
        method: Method,
        meta: Bytes,
        body: Vec<Bytes>,
        queued: Holding,
    },
    Ping,
}

impl Link {
    pub(super) fn new(own: &Arc<Identity>, to: NodeId, class: Class, address: &str, dependents: Vec<Arc<Link>>) -> Arc<Link> {
        let state = Mutex::new(State { address: address.to_owned(), current: None, draining: Vec::new(), failed: None });
        Arc::new(Link { own: own.clone(), to, class, dependents, state })
    }

    pub(super) fn address(&self) -> String {
        self.state().address.clone()
    }

    /// The peer is at `address` from now on.
    pub(super) fn set_address(&self, address: &str) {
        let replaced = {
            let mut state = self.state();
            if state.address == address {
                return;
            }
            address.clone_into(&mut state.address);
            state.failed = None;
            state.current.take()
        };
        drop(replaced);
    }

    /// End the connection; its calls fail.
    pub(super) fn close(&self) {
        let current = self.state().current.take();
        let draining = std::mem::take(&mut self.state().draining);
        drop((current, draining));
    }

    /// Dial anew for the next call. Calls under way finish on their connection.
    pub(super) fn renew(&self) {
        let mut state = self.state();
        state.draining.retain(|(connection, _)| !connection.calls.has_ended());
        if let Some(current) = state.current.take() {
            current.0.draining.store(true, Ordering::Relaxed);
            state.draining.push(current);
        }
    }

    /// False if the last attempt failed, or the connection broke and was not established again.
    pub(super) fn is_up(&self) -> bool {
        self.state().failed.is_none()
    }

    /// Whether a call would get a connection that is established and not stalled.
    pub(super) fn is_working(&self) -> bool {
        self.state().current.as_ref().is_some_and(|(connection, _)| connection.is_working() && !connection.calls.has_ended())
    }

    /// Whether a connection from before a renewal is still open.
    pub(super) fn is_draining(&self) -> bool {
        self.state().draining.iter().any(|(connection, _)| !connection.calls.has_ended())
    }

    /// Connect in the background, unless there is a connection or an attempt has just failed.
    pub(super) fn dial(self: &Arc<Self>) {
        let _ = self.connection();
    }

    /// For how long the newest connection, or `drive` behind it, has stood still, for a call that is `waited` old.
    pub(super) fn stall(&self, drive: Option<DriveId>, waited: Duration) -> Duration {
        let state = self.state();
        let newest = state.draining.iter().chain(&state.current).rfind(|(connection, _)| !connection.calls.has_ended());
        let Some((connection, _)) = newest else { return Duration::ZERO };
        let behind = connection.drives().as_ref().map_or(waited, |stalls| drive.map_or(Duration::ZERO, |drive| stalls.of(drive)));
        behind.max(connection.life.stall())
    }

    /// What the peer's last pong said of `drive`.
    pub(super) fn reported_stall(&self, drive: DriveId) -> Option<Duration> {
        let state = self.state();
        let (connection, _) = state.current.as_ref().filter(|(connection, _)| !connection.calls.has_ended())?;
        connection.drives().as_ref().map(|stalls| stalls.of(drive))
    }

    /// Call and wait for the reply until `deadline`.
    pub(super) async fn call(
        self: &Arc<Self>,
        method: Method,
        epoch: u64,
        meta: Bytes,
        body: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<ReceivedReply, Error> {
        let to = self.to;
        if now() >= deadline {
            return Err(Error::Unreachable { to, reason: "the deadline passed before it was sent".to_string() });
        }
        let bytes = frame::section_bytes(&meta, &body);
        let mut unsent = UnsentRequest { method, epoch, deadline, meta, body };
        let (connection, id, mut receiver) = loop {
            let connection = self.connection()?;
            match connection.calls.enter(unsent) {
                Ok((id, receiver)) => break (connection, id, receiver),
                // An idle connection may have ended since; the next one is a new one.
                Err(CallRefusal::Ended(back)) => unsent = back,
                Err(CallRefusal::Full) => return Err(Error::Busy { to }),
            }
        };
        let entry = Entry { calls: &connection.calls, id };
        if !connection.queue.push(Rank::of(bytes), bytes, OutboundMessage::Call(id)) {
            return Err(Error::Busy { to });
        }
        match timeout_at(deadline, &mut receiver).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(Error::Unknown { to, reason: "the connection broke".to_string() }),
            Err(_) => match entry.withdraw() {
                Some(call) if !call.is_written() && connection.is_working() => Err(Error::Busy { to }),
                Some(call) if !call.is_written() => {
                    Err(Error::Unreachable { to, reason: "the deadline passed before it was sent".to_string() })
                }
                Some(_) => Err(Error::Unknown { to, reason: "no reply by the deadline".to_string() }),
                // The reply came at the last moment.
                None => receiver
                    .try_recv()
                    .unwrap_or_else(|_| Err(Error::Unknown { to, reason: "the reply was not complete by the deadline".to_string() })),
            },
        }
    }

    /// Send without waiting; dropped if it cannot be queued.
    pub(super) fn cast(self: &Arc<Self>, method: Method, meta: Bytes, body: Vec<Bytes>) {
        if let Ok(connection) = self.connection() {
            let bytes = frame::section_bytes(&meta, &body);
            let queued = connection.casts.hold(bytes);
            // One rank for all sizes keeps them in order.
            connection.queue.push(Rank::Small, bytes, OutboundMessage::Cast { method, meta, body, queued });
        }
    }

    /// Bytes of one-way messages that are not written yet.
    pub(super) fn queued_bytes(&self) -> usize {
        self.state().current.as_ref().map_or(0, |(connection, _)| connection.casts.get())
    }

    /// The connection to use: the present one, or a new one that is being dialled.
    fn connection(self: &Arc<Self>) -> Result<Arc<Connection>, Error> {
        let mut state = self.state();
        let connection = match &state.current {
            Some((connection, _)) if !connection.calls.has_ended() => connection.clone(),
            _ => {
                let failed = state.failed.as_ref().map(|failure| (failure, since(failure.at)));
                if let Some((failure, age)) = failed
                    && age < BACKOFF
                {
                    return Err(Error::Unreachable { to: self.to, reason: failure.reason.clone() });
                }
                let impatient =
                    failed.filter(|(failure, age)| failure.silent && *age < SILENCE_REMEMBERED).map(|(failure, _)| failure.reason.clone());
                let (queue, queued) = outbox(REQUESTS_PER_CONNECTION_MAX + CASTS_QUEUED_MAX);
                let connection = Arc::new(Connection {
                    queue,
                    life: Liveness::new(),
                    drives: Mutex::default(),
                    calls: Calls::new(self.to),
                    established: AtomicBool::new(false),
                    draining: AtomicBool::new(false),
                    casts: Tally::new("bytes of one-way messages that wait to be sent"),
                    impatient,
                });
                let driver = Driver {
                    link: Arc::downgrade(self),
                    own: self.own.clone(),
                    to: self.to,
                    class: self.class,
                    address: state.address.clone(),
                    connection: connection.clone(),
                };
                let task = crate::task::spawn(driver.drive(queued));
                state.current = Some((connection.clone(), task));
                connection
            }
        };
        match &connection.impatient {
            Some(reason) if !connection.established.load(Ordering::Relaxed) => {
                Err(Error::Unreachable { to: self.to, reason: reason.clone() })
            }
            _ => Ok(connection),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

/// Dials a connection and moves its frames. When it ends or is dropped, all waiting calls fail.
struct Driver {
    link: Weak<Link>,
    own: Arc<Identity>,
    to: NodeId,
    class: Class,
    address: String,
    connection: Arc<Connection>,
}

/// How a connection ended.
struct ConnectionEnd {
    reason: String,
    silent: bool,
    /// In good order: the next call dials at once.
    clean: bool,
}

impl Driver {
    async fn drive(self, queued: OutboxReader<OutboundMessage>) {
        let dial = Dial { own: &self.own, to: self.to, class: self.class, address: &self.address };
        let ended = match dial.connect().await {
            Ok((stream, session)) => {
                self.connection.established.store(true, Ordering::Relaxed);
                *self.connection.drives() = Some(DriveStalls::default());
                self.note(None);
                let ended = self.run(stream, session, queued).await;
                // An idle bulk connection is not pinged. If the peer has lost power, only its next call would find out, and fail.
                if let Some(link) = self.link.upgrade().filter(|_| !ended.clean) {
                    link.dependents.iter().for_each(|bulk| bulk.renew());
                }
                ended
            }
            Err(error) => {
                let silent = matches!(error, handshake::Error::Silent { .. });
                ConnectionEnd { reason: format!("{}: {error}", self.address), silent, clean: false }
            }
        };
        tracing::debug!(to = %self.to, class = ?self.class, reason = %ended.reason, "connection ended");
        let failure = Failure { at: now(), reason: ended.reason.clone(), silent: ended.silent };
        self.note(if ended.clean { None } else { Some(failure) });
        self.connection.calls.end(&ended.reason);
    }

    fn note(&self, failure: Option<Failure>) {
        if let Some(link) = self.link.upgrade() {
            let mut state = link.state();
            // Of an older connection only if no newer one took its place.
            if state.current.as_ref().is_none_or(|(current, _)| Arc::ptr_eq(current, &self.connection)) {
                state.failed = failure;
            }
        }
    }

    async fn run(&self, stream: Box<dyn Duplex>, session: Session, mut queued: OutboxReader<OutboundMessage>) -> ConnectionEnd {
        let (reader, mut writer) = split(stream);
        let mut reader = BufReader::with_capacity(READ_BUFFER_BYTES, reader);
        let (mut send, mut receive) = (session.send, session.receive);
        let life = &self.connection.life;
        let broken = |reason: String| ConnectionEnd { reason, silent: false, clean: false };

        let reading = async {
            loop {
                match self.read_one(&mut reader, &mut receive, life).await {
                    Ok(true) => {}
                    Ok(false) => return ConnectionEnd { reason: "the peer closed the connection".to_string(), silent: false, clean: true },
                    Err(error) => return broken(error.to_string()),
                }
            }
        };
        let writing = async {
            let mut batch = FrameBatch::default();
            loop {
                let outbound = queued.next().await;
                batch.linger().await;
                let mut held = Vec::new();
                let mut next = Some(outbound);
                while let Some(outbound) = next {
                    if let Some((frame, counted)) = self.frame(outbound) {
                        // Before the write, because a write to a dead peer may never finish.
                        life.ask();
                        held.extend(counted);
                        if let Err(error) = batch.push(&mut send, frame) {
                            return broken(error.to_string());
                        }
                    }
                    next = if batch.is_full() { None } else { queued.try_next() };
                }
                if let Err(error) = batch.write(&mut writer, life).await {
                    return broken(error.to_string());
                }
            }
        };
        crate::select! {
            reason = self.own.revoked(session.admission) => ConnectionEnd { reason, silent: false, clean: true },
            ended = reading => ended,
            ended = writing => ended,
            ended = self.watch() => ended,
        }
    }

    /// Pings the peer and counts its silence, until the connection should end.
    async fn watch(&self) -> ConnectionEnd {
        let Connection { life, calls, queue, draining, .. } = &*self.connection;
        let mut ticks = 0u64;
        loop {
            poll_pause(TICK).await;
            ticks += 1;
            // Not only while calls wait: callers that give up early must not hide that the peer is dead.
            let owed = life.unanswered();
            if let Some(silence) = owed.filter(|silence| *silence >= SILENCE_MAX && !self.connection.is_working()) {
                return ConnectionEnd { reason: format!("silent for {} s", silence.as_secs()), silent: true, clean: false };
            }
            let is_due = ticks.is_multiple_of(IDLE_PING_TICKS);
            if is_due && draining.load(Ordering::Relaxed) && calls.end_if_empty() {
                return ConnectionEnd { reason: "renewed".to_string(), silent: false, clean: true };
            }
            // Callers avoid a stalled drive, so only pings find out that it works again.
            let has_stalls = self.connection.drives().as_ref().is_some_and(|stalls| !stalls.is_empty());
            let pings = has_stalls || !calls.is_empty() || (is_due && (self.class == Class::Control || owed.is_some()));
            life.count_tick(pings);
            if pings {
                queue.push(Rank::Signal, 0, OutboundMessage::Ping);
            } else if is_due && life.silence() >= IDLE_MAX && calls.end_if_empty() {
                return ConnectionEnd { reason: "idle".to_string(), silent: false, clean: true };
            }
        }
    }

    /// The frame for `outbound`, with the guard that counts its bytes. `None` if the caller has given up.
    fn frame(&self, outbound: OutboundMessage) -> Option<(Frame, Option<Holding>)> {
        match outbound {
            OutboundMessage::Call(id) => {
                let begun = now();
                let UnsentRequest { method, epoch, deadline, meta, body } = self.connection.calls.begin_writing(id, begun)?;
                let remaining_ms = u32::try_from(deadline.saturating_duration_since(begun).as_millis()).unwrap_or(u32::MAX).max(1);
                Some((Frame { kind: Kind::Request, method: method.0, id, epoch, remaining_ms, meta, body }, None))
            }
            OutboundMessage::Cast { method, meta, body, queued } => {
                let frame = Frame { kind: Kind::Cast, method: method.0, id: 0, epoch: 0, remaining_ms: 0, meta, body };
                Some((frame, Some(queued)))
            }
            OutboundMessage::Ping => Some((Frame::bare(Kind::Ping, 0), None)),
        }
    }

    /// Read one frame and pass it to the waiting call. False if the peer closed the connection.
    async fn read_one<R>(&self, reader: &mut R, seal: &mut frame::Seal, life: &Liveness) -> Result<bool, frame::Error>
    where
        R: crate::io::AsyncRead + Unpin,
    {
        let Some(header) = frame::read_header(reader, seal, life).await? else { return Ok(false) };
        let to = self.to;
        let is_wanted = match header.kind {
            Kind::Pong => true,
            // The call stays in the table meanwhile, so that a peer that stops within its reply is pinged.
            Kind::Reply | Kind::Busy | Kind::Refused | Kind::Stopped => self.connection.calls.contains(header.id),
            got => return Err(frame::Error::Kind { got: got as u8 }),
        };
        if !is_wanted {
            frame::discard_sections(reader, &header, life).await?;
            return Ok(true);
        }
        let (meta, body) = frame::read_sections(reader, &header, life).await?;
        let result = match header.kind {
            Kind::Pong => {
                *self.connection.drives() = DriveStalls::decode(&meta);
                return Ok(true);
            }
            Kind::Reply => Ok(ReceivedReply { meta, body }),
            Kind::Busy => Err(Error::Busy { to }),
            Kind::Refused => {
                let reason = String::from_utf8_lossy(&meta[..meta.len().min(REASON_BYTES_MAX)]).into_owned();
                Err(Error::Unreachable { to, reason })
            }
            _ => Err(Error::Unknown { to, reason: "the service stopped before its end".to_string() }),
        };
        if let Some(call) = self.connection.calls.take(header.id) {
            call.finish(result);
        }
        Ok(true)
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.connection.calls.end("the connection was closed here");
    }
}
