//! Accepts, authenticates and serves the connections that other nodes dial.
//!
//! Invariants:
//! - An unauthenticated connection holds the buffers of one TLS handshake for at most [`HANDSHAKE_WAIT`].
//! - Unauthenticated and authenticated connections are each bounded in number.
//! - The limits on requests and their bytes apply before a request is read.
//! - Every request that was begun is answered, if the connection lives.
//! - A pong follows bytes from the caller, unless this end has stopped reading. So a cut in either direction silences the connection.

use protocol::NodeId;
use protocol::limits::REQUESTS_PER_CONNECTION_MAX;
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::frame::{self, Frame, FrameBatch, Header, Kind};
use super::handshake::{self, Session};
use super::invited;
use super::life::Liveness;
use super::outbox::{Outbox, Rank, outbox};
use super::services::{Answer, CAST_DEADLINE, Outcome, Services};
use super::strangers::{HandshakePermit, Strangers};
use super::trust::Identity;
use super::{Class, Method, Request};
use crate::io::{AsyncReadExt, BufReader, Duplex, split};
use crate::net::{TcpListener, TcpStream};
use crate::sync::{Notify, OwnedSemaphorePermit, Semaphore, StandingSemaphore};
use crate::task::TaskSet;
use crate::ticks::TICK;
use crate::time::{Instant, now, poll_pause, since, sleep, timeout};

/// The longest that a handshake may take.
const HANDSHAKE_WAIT: Duration = Duration::from_secs(3);
/// Connections that have not proved anything yet.
const STRANGERS_MAX: usize = 1024;
/// Pause between accepts while handshakes are being evicted. It gives each connection about a second for its hello, even in a flood.
const CROWD_PAUSE: Duration = Duration::from_millis(1);
/// Connections of peers.
pub const CONNECTIONS_MAX: usize = 4096;
/// Connections of one class from one peer: a new one and old ones whose end we have not noticed. The oldest gives way.
const CONNECTIONS_PER_PEER_MAX: usize = 4;
/// A control connection brings a ping each second: silent for this long, it is dead.
const CONTROL_SILENCE_MAX: Duration = Duration::from_secs(15);
/// A bulk connection is closed by its dialler when it is idle; silent for this long, it is dead.
const BULK_SILENCE_MAX: Duration = Duration::from_secs(90);
/// How often silence is looked at.
const WATCH: Duration = Duration::from_secs(1);
/// The longest that a service may take for one request, whatever the caller asks for.
const DEADLINE_MAX: Duration = Duration::from_mins(10);
/// Refusals that may wait beside the answers of requests under way.
const SPARE_ANSWERS_MAX: usize = 256;
/// Reads up to this size are buffered.
const READ_BUFFER_BYTES: usize = 8 << 10;
/// At most one line about refused peers in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Accepts connections for as long as it is polled; all of them end with it.
pub(crate) struct Listener {
    own: Arc<Identity>,
    services: Arc<Services>,
    connections: TaskSet,
    strangers: Arc<Strangers>,
    peers: Mutex<Peers>,
    invited: Semaphore,
    quiet: LogLimiter,
}

/// What a new connection turns out to be.
enum Arrival {
    Peer(Box<Session>),
    /// A machine that wants to join, with its only request.
    Invited(bytes::Bytes),
}

/// The connections of each peer, oldest first.
#[derive(Default)]
struct Peers {
    admitted: BTreeMap<(NodeId, Class), VecDeque<Arc<Notify>>>,
}

impl Listener {
    pub(super) fn new(own: Arc<Identity>, services: Arc<Services>) -> Listener {
        Listener {
            own,
            services,
            connections: TaskSet::new(STRANGERS_MAX + CONNECTIONS_MAX),
            strangers: Strangers::new(STRANGERS_MAX),
            peers: Mutex::default(),
            invited: Semaphore::new(invited::CALLS_MAX),
            quiet: LogLimiter::default(),
        }
    }

    pub(super) async fn accept_all(self, socket: TcpListener) {
        let listener = Arc::new(self);
        // The tasks of connections must not keep the set alive that holds them.
        let _end = ListenerGuard(listener.clone());
        loop {
            let (stream, address) = match socket.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    listener.quiet.log(|| format!("accept: {error}"));
                    // Out of file descriptors, or a peer that was gone already: do not spin.
                    sleep(Duration::from_millis(10)).await;
                    continue;
                }
            };
            let (place, crowded) = listener.strangers.take(address.ip());
            if crowded {
                listener.quiet.log(|| format!("{address}: {STRANGERS_MAX} connections are in their handshake: older ones give way"));
                sleep(CROWD_PAUSE).await;
            }
            let serving = listener.clone();
            let started = listener.connections.spawn(async move { serving.welcome(stream, address, place).await });
            if !started {
                listener.quiet.log(|| format!("{address}: too many connections"));
            }
        }
    }

    async fn greet(&self, mut socket: TcpStream, place: &HandshakePermit) -> Result<(Box<dyn Duplex>, Arrival), handshake::Error> {
        socket.keep_queue_short();
        let first = socket.read_u8().await?;
        if first == invited::FIRST_BYTE {
            let (stream, request) = invited::accept(socket, &self.own).await?;
            return Ok((stream, Arrival::Invited(request)));
        }
        let (stream, session) = handshake::accept(socket, first, &self.own, || place.greeted()).await?;
        Ok((stream, Arrival::Peer(Box::new(session))))
    }

    async fn welcome(&self, socket: TcpStream, address: SocketAddr, place: HandshakePermit) {
        let greeting = timeout(HANDSHAKE_WAIT, self.greet(socket, &place));
        let outcome = crate::select! {
            outcome = greeting => outcome,
            reason = place.asked() => return self.quiet.log(|| format!("{address}: refused: {reason}")),
        };
        let (stream, session) = match outcome {
            Ok(Ok((stream, Arrival::Peer(session)))) => (stream, *session),
            Ok(Ok((stream, Arrival::Invited(request)))) => {
                if let Ok(_permit) = self.invited.try_acquire()
                    && let Err(error) = invited::answer(stream, request, &self.services).await
                {
                    self.quiet.log(|| format!("{address}: a request to join got no answer: {error}"));
                }
                return;
            }
            Ok(Err(error)) => return self.quiet.log(|| format!("{address}: refused: {error}")),
            Err(_) => return self.quiet.log(|| format!("{address}: refused: no handshake within {HANDSHAKE_WAIT:?}")),
        };
        let (peer, class) = (session.peer, session.class);
        let give_way = self.admit(peer, class);
        drop(place);
        let reason = crate::select! {
            reason = self.own.revoked(session.admission.clone()) => reason,
            reason = self.serve(stream, session) => reason,
            _ = give_way.notified() => "newer connections took its place".to_string(),
        };
        tracing::debug!(from = %peer, ?class, %reason, "connection ended");
        self.dismiss(peer, class, &give_way);
    }

    fn admit(&self, peer: NodeId, class: Class) -> Arc<Notify> {
        let give_way = Arc::new(Notify::new());
        let mut peers = self.peers.lock().expect("nothing panics under this lock");
        let connections = peers.admitted.entry((peer, class)).or_default();
        if connections.len() >= CONNECTIONS_PER_PEER_MAX
            && let Some(oldest) = connections.pop_front()
        {
            oldest.notify_one();
        }
        connections.push_back(give_way.clone());
        give_way
    }

    fn dismiss(&self, peer: NodeId, class: Class, own: &Arc<Notify>) {
        let mut peers = self.peers.lock().expect("nothing panics under this lock");
        if let Some(connections) = peers.admitted.get_mut(&(peer, class)) {
            connections.retain(|other| !Arc::ptr_eq(other, own));
            if connections.is_empty() {
                peers.admitted.remove(&(peer, class));
            }
        }
    }

    async fn serve(&self, stream: Box<dyn Duplex>, session: Session) -> String {
        let (reader, mut writer) = split(stream);
        let mut reader = BufReader::with_capacity(READ_BUFFER_BYTES, reader);
        let (mut send, mut receive) = (session.send, session.receive);
        let life = Liveness::new();
        let (queue, mut queued) = outbox(REQUESTS_PER_CONNECTION_MAX + SPARE_ANSWERS_MAX);
        let serving = ServedConnection {
            services: &self.services,
            peer: session.peer,
            class: session.class,
            answers: Answers { queue: Arc::new(queue) },
            under_way: Arc::new(StandingSemaphore::new(REQUESTS_PER_CONNECTION_MAX)),
        };
        let services = Arc::downgrade(&self.services);
        crate::counter::register_recounted("requests under way on a connection", &serving.under_way, move |under_way| {
            let taken = REQUESTS_PER_CONNECTION_MAX - under_way.available_permits();
            services.upgrade().map_or((0, 0), |services| services.recount(taken))
        });

        let reading = async {
            loop {
                let header = match frame::read_header(&mut reader, &mut receive, &life).await {
                    Ok(Some(header)) => header,
                    Ok(None) => return "the peer closed it".to_string(),
                    Err(error) => return error.to_string(),
                };
                if let Err(error) = serving.take(&mut reader, &header, &life).await {
                    return error.to_string();
                }
            }
        };
        let writing = async {
            let mut batch = FrameBatch::default();
            loop {
                let answer = queued.next().await;
                batch.linger().await;
                let mut held = Vec::new();
                let mut next: Option<QueuedAnswer> = Some(answer);
                while let Some(answer) = next {
                    let overdue = answer.deadline.is_some_and(|deadline| now() > deadline);
                    if !overdue && let Err(error) = batch.push(&mut send, answer.frame) {
                        return error.to_string();
                    }
                    held.extend(answer.under_way.filter(|_| !overdue));
                    next = if batch.is_full() { None } else { queued.try_next() };
                }
                if let Err(error) = batch.write(&mut writer, &life).await {
                    return error.to_string();
                }
            }
        };
        // On a slow link, pings wait behind large frames.
        let reporting = async {
            loop {
                life.await_inflow().await;
                serving.pong(&life);
                sleep(TICK).await;
            }
        };
        let silence_max = if session.class == Class::Control { CONTROL_SILENCE_MAX } else { BULK_SILENCE_MAX };
        let watching = async {
            while life.silence() < silence_max {
                poll_pause(WATCH).await;
            }
            format!("silent for {} s", silence_max.as_secs())
        };
        crate::select! {
            reason = reading => reason,
            reason = reporting => reason,
            reason = writing => reason,
            reason = watching => reason,
        }
    }
}

/// An answer that waits to be written.
struct QueuedAnswer {
    frame: Frame,
    /// The caller has given up after this time.
    deadline: Option<Instant>,
    /// The request counts as under way until its answer is written.
    under_way: Option<OwnedSemaphorePermit>,
}

/// The way of answers to the connection's writer.
#[derive(Clone)]
struct Answers {
    queue: Arc<Outbox<QueuedAnswer>>,
}

impl Answers {
    /// Answer a request that is under way. There is always room: each holds one of as many permits as there are places.
    fn finish(&self, frame: Frame, deadline: Instant, under_way: OwnedSemaphorePermit) {
        let bytes = frame::section_bytes(&frame.meta, &frame.body);
        // A failure means that the connection is gone, and the caller knows.
        self.queue.push(Rank::of(bytes), bytes, QueuedAnswer { frame, deadline: Some(deadline), under_way: Some(under_way) });
    }

    /// Queue a refusal. It is dropped if the peer is not reading.
    fn tell(&self, frame: Frame) {
        if self.queue.room(Rank::Small) > REQUESTS_PER_CONNECTION_MAX {
            self.queue.push(Rank::Small, frame.meta.len(), QueuedAnswer { frame, deadline: None, under_way: None });
        }
    }
}

struct ServedConnection<'a> {
    services: &'a Arc<Services>,
    peer: NodeId,
    class: Class,
    answers: Answers,
    under_way: Arc<StandingSemaphore>,
}

impl ServedConnection<'_> {
    fn pong(&self, life: &Liveness) {
        life.forget_inflow();
        let frame = Frame { meta: self.services.drives.stalls().encode(), ..Frame::bare(Kind::Pong, 0) };
        self.answers.queue.push(Rank::Signal, frame.meta.len(), QueuedAnswer { frame, deadline: None, under_way: None });
    }

    /// Waits for room for a request. No ping is read meanwhile, so the pongs go out unasked.
    async fn reserve(&self, bytes: u32, deadline: Instant, life: &Liveness) -> Option<OwnedSemaphorePermit> {
        let mut reserving = std::pin::pin!(self.services.reserve(self.class, bytes, deadline));
        loop {
            crate::select! {
                room = &mut reserving => return room,
                () = sleep(TICK) => self.pong(life),
            }
        }
    }

    /// Read what follows `header` and act on it.
    async fn take<R>(&self, reader: &mut R, header: &Header, life: &Liveness) -> Result<(), frame::Error>
    where
        R: crate::io::AsyncRead + Unpin,
    {
        match header.kind {
            Kind::Request => self.take_request(reader, header, life).await,
            Kind::Cast => {
                let deadline = now() + CAST_DEADLINE;
                let Some(room) = self.services.reserve(self.class, header.bytes(), now()).await else {
                    return frame::discard_sections(reader, header, life).await;
                };
                let (meta, body) = frame::read_sections(reader, header, life).await?;
                self.services.deliver(Request {
                    from: self.peer,
                    method: Method(header.method),
                    epoch: header.epoch,
                    deadline,
                    meta,
                    body,
                });
                drop(room);
                Ok(())
            }
            Kind::Ping => {
                frame::discard_sections(reader, header, life).await?;
                self.pong(life);
                Ok(())
            }
            got => Err(frame::Error::Kind { got: got as u8 }),
        }
    }

    async fn take_request<R>(&self, reader: &mut R, header: &Header, life: &Liveness) -> Result<(), frame::Error>
    where
        R: crate::io::AsyncRead + Unpin,
    {
        let deadline = now() + Duration::from_millis(u64::from(header.remaining_ms)).min(DEADLINE_MAX);
        let method = Method(crate::side::served_as(header.method));
        let serve = match self.services.find(method) {
            Ok(serve) => serve,
            Err(reason) => {
                frame::discard_sections(reader, header, life).await?;
                self.answers.tell(Frame { meta: reason.into(), ..Frame::bare(Kind::Refused, header.id) });
                return Ok(());
            }
        };
        let Ok(under_way) = self.under_way.clone().try_acquire_owned() else {
            return self.refuse_as_busy(reader, header, life).await;
        };
        let room = self.reserve(header.bytes(), deadline, life).await;
        life.touch();
        let Some(room) = room else {
            return self.refuse_as_busy(reader, header, life).await;
        };
        let (meta, body) = frame::read_sections(reader, header, life).await?;
        let request = Request { from: self.peer, method, epoch: header.epoch, deadline, meta, body };
        let (answers, id) = (self.answers.clone(), header.id);
        let answer = Answer::new(move |outcome| {
            let frame = match outcome {
                Outcome::Reply(reply) => {
                    let frame = Frame { meta: reply.meta, body: reply.body, ..Frame::bare(Kind::Reply, id) };
                    match frame.check() {
                        Ok(()) => frame,
                        Err(error) => {
                            tracing::error!(method = method.0, %error, "cannot send an RPC reply");
                            Frame::bare(Kind::Stopped, id)
                        }
                    }
                }
                Outcome::Stopped => Frame::bare(Kind::Stopped, id),
            };
            answers.finish(frame, deadline, under_way);
        });
        if !self.services.begin(serve, request, answer, room) {
            // Dropping the answer told the peer that it stopped, which is the careful thing to say.
            tracing::debug!(from = %self.peer, "too many requests under way on this node");
        }
        Ok(())
    }

    async fn refuse_as_busy<R>(&self, reader: &mut R, header: &Header, life: &Liveness) -> Result<(), frame::Error>
    where
        R: crate::io::AsyncRead + Unpin,
    {
        frame::discard_sections(reader, header, life).await?;
        self.answers.tell(Frame::bare(Kind::Busy, header.id));
        Ok(())
    }
}

/// Ends all connections and services when the accepting task ends.
struct ListenerGuard(Arc<Listener>);

impl Drop for ListenerGuard {
    fn drop(&mut self) {
        self.0.connections.end();
        self.0.services.stop();
    }
}

/// Rate-limits the log lines that unauthenticated peers can cause.
#[derive(Default)]
struct LogLimiter(Mutex<(Option<Instant>, u64)>);

impl LogLimiter {
    fn log(&self, line: impl FnOnce() -> String) {
        let mut state = self.0.lock().expect("nothing panics under this lock");
        let (last, kept_quiet) = &mut *state;
        if last.is_some_and(|last| since(last) < LOG_INTERVAL) {
            *kept_quiet += 1;
            return;
        }
        tracing::warn!(kept_quiet = *kept_quiet, "{}", line());
        (*last, *kept_quiet) = (Some(now()), 0);
    }
}
