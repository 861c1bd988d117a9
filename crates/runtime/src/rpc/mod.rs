//! Requests between nodes: own frames with request ids, deadlines, epoch and checksum, over authenticated TLS.
//!
//! Each pair of nodes has separate connections in each direction for [`Class::Control`] and [`Class::Bulk`], so that a shard never
//! delays a heartbeat. A call to the own node takes a short cut inside the process that passes the same
//! limits, deadline and fences, but no socket.

mod calls;
mod dial;
pub mod flow;
mod frame;
mod handshake;
mod incoming;
mod invited;
mod life;
mod outbox;
mod outgoing;
mod peer;
mod progress;
mod services;
mod strangers;
mod trust;

use bytes::Bytes;
use futures::future::BoxFuture;
pub use handshake::{ANNOUNCED_LEVEL, HandshakeReason, OLDER_PEER};
pub use incoming::CONNECTIONS_MAX;
pub use invited::{JOIN, call_invited};
use protocol::{ClusterId, NodeId};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use self::incoming::Listener;
use self::peer::Peer;
use self::services::{Services, concat};
use self::trust::Identity;
use crate::jobs::Jobs;
use crate::net::TcpListener;
use crate::time::Instant;

/// Ids of nodes are below this, those of operators' commands are not.
pub const OPERATOR_ID_MIN: u64 = 1 << 40;

/// The services of storage and consensus, which keep state on a node's drives.
const DRIVE_SERVICES: [u16; 2] = [1, 2];

/// Number of a request's method. The high byte is the service: 1 storage, 2 consensus, 3 placement, 4 bootstrap, 5 reports,
/// 6 joining, 7 the map note.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Method(pub u16);

/// Which connection a call takes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Class {
    /// Small and urgent: Raft, heartbeats, metadata.
    Control,
    /// Shards and snapshots.
    Bulk,
}

/// A point in a call at which a simulator can intercept it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Leg {
    /// Nothing is sent yet.
    Request,
    /// The reply has come, and the caller has not seen it.
    Reply,
}

/// A request as its service sees it.
pub struct Request {
    pub from: NodeId,
    pub method: Method,
    /// The epoch that the caller acts under; 0 where the method has none.
    pub epoch: u64,
    /// When the caller gives up; a service stops working for it then.
    pub deadline: Instant,
    pub meta: Bytes,
    pub body: Bytes,
}

/// A reply. The parts of `body` are sent one after another without being copied together.
#[derive(Debug, Default)]
pub struct Reply {
    pub meta: Bytes,
    pub body: Vec<Bytes>,
}

/// A reply as the caller sees it.
#[derive(Debug, Clone)]
pub struct ReceivedReply {
    pub meta: Bytes,
    pub body: Bytes,
}

/// A reply in the form in which it reached the caller.
enum Arrival {
    /// From a service of this node, which has handed over its parts.
    Own(Reply),
    FromPeer(ReceivedReply),
}

/// Why a call has no reply. What was refused inside a service travels in the reply's meta instead.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// Certainly not done: it never left this node or the peer refused it before its service saw it.
    #[error("node {to} unreachable: {reason}")]
    Unreachable { to: NodeId, reason: String },
    /// It may have been done, or may yet be done.
    #[error("no reply from node {to}: {reason}")]
    Unknown { to: NodeId, reason: String },
    /// Too many requests under way here or there, or its deadline passed behind them; certainly not done.
    #[error("node {to} is busy")]
    Busy { to: NodeId },
}

/// What the text of an [`Error`] means, where a caller acts on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    /// The node answered, but lacks the method's service: it is starting, or runs an older release.
    NoService,
}

impl Reason {
    /// That of a message which quotes an [`Error`].
    pub fn decode(message: &str) -> Option<Reason> {
        message.contains(services::NO_SERVICE).then_some(Reason::NoService)
    }
}

impl Error {
    pub fn reason(&self) -> Option<Reason> {
        if let Error::Unreachable { reason, .. } = self { Reason::decode(reason) } else { None }
    }
}

/// Serves the methods of one service. Must return by the request's deadline.
pub type Service = Arc<dyn Fn(Request) -> BoxFuture<'static, Reply> + Send + Sync>;

/// This node's identity and its peers.
#[derive(Clone)]
pub struct Settings {
    pub node: NodeId,
    pub cluster: ClusterId,
    /// The cluster secret: both ends prove that they know it before the first request. [`Rpc::set_secrets`] replaces it.
    pub secret: Secret,
    pub listen: SocketAddr,
    pub peers: BTreeMap<NodeId, SocketAddr>,
}

/// A secret that is never printed.
#[derive(Clone)]
pub struct Secret(pub Arc<[u8]>);

/// In constant time.
impl PartialEq for Secret {
    fn eq(&self, other: &Secret) -> bool {
        subtle::ConstantTimeEq::ct_eq(&*self.0, &*other.0).into()
    }
}

impl Eq for Secret {}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// This node's end of all its connections; cheap to clone.
#[derive(Clone)]
pub struct Rpc {
    inner: Arc<Inner>,
}

struct Inner {
    own: Arc<Identity>,
    listen: SocketAddr,
    services: Arc<Services>,
    peers: Mutex<BTreeMap<NodeId, Arc<Peer>>>,
    address: Mutex<Option<SocketAddr>>,
    jobs: Jobs,
    stands_aside: AtomicBool,
}

impl Rpc {
    /// Not yet listening: services need a client before they can exist. Calls to other nodes work at once.
    pub fn new(settings: Settings) -> Rpc {
        let Settings { node, cluster, secret, listen, peers } = settings;
        let peers = peers.into_iter().map(|(peer, address)| (peer, address.to_string())).collect();
        Rpc::of(Identity::new(node, cluster, secret), listen, peers)
    }

    /// A new end under a random operator's id, with the secrets and peers that this one has now. Through it a node that its peers refuse
    /// can find out why.
    pub fn as_operator(&self) -> Rpc {
        let id = NodeId(OPERATOR_ID_MIN + crate::entropy::u64() % OPERATOR_ID_MIN);
        Rpc::of(self.inner.own.renamed(id), self.inner.listen, self.peer_addresses())
    }

    /// As [`Rpc::as_operator`], but it also reaches nodes that have no founding mark yet. Those with another mark are still refused.
    pub fn as_operator_to_unmarked(&self) -> Rpc {
        let rpc = self.as_operator();
        rpc.inner.own.accept_unmarked();
        rpc
    }

    fn of(own: Identity, listen: SocketAddr, peers: BTreeMap<NodeId, String>) -> Rpc {
        let services = Services::new(own.node);
        let (own, jobs, stands_aside) = (Arc::new(own), Jobs::default(), AtomicBool::new(false));
        let inner = Inner { own, listen, services, peers: Mutex::default(), address: Mutex::default(), jobs, stands_aside };
        let rpc = Rpc { inner: Arc::new(inner) };
        for (peer, address) in peers {
            rpc.introduce_at(peer, &address);
        }
        rpc
    }

    /// This node.
    pub fn node(&self) -> NodeId {
        self.inner.own.node
    }

    /// The background jobs of this node.
    pub fn jobs(&self) -> &Jobs {
        &self.inner.jobs
    }

    /// Accept any of these cluster secrets from now on, and dial with them in this order. Panics if there is none.
    ///
    /// Connections under any other secret are closed at once. The others that this end dialled finish their calls, and are replaced.
    pub fn set_secrets(&self, secrets: &[Secret]) {
        assert!(!secrets.is_empty(), "a node needs a cluster secret");
        if self.inner.own.set_secrets(secrets) {
            let peers: Vec<Arc<Peer>> = self.peers().values().cloned().collect();
            for peer in peers {
                peer.links().for_each(|link| link.renew());
            }
        }
    }

    /// Whether the first release answers at the address of `peer`. That release hangs up on TLS, but so does a proxy in front of a stopped
    /// node, so the error of a call cannot tell. This takes a few seconds at most.
    pub async fn runs_first_release(&self, peer: NodeId) -> bool {
        let Some(address) = self.peer_addresses().remove(&peer) else { return false };
        dial::Dial { own: &self.inner.own, to: peer, class: Class::Control, address: &address }.finds_first_release().await
    }

    /// Refuse peers that [announce](ANNOUNCED_LEVEL) less than `level`, in both directions, and close their connections. It holds for as
    /// long as this `Rpc` lives. Peers below level 10 are refused from the start.
    pub fn refuse_below(&self, level: u8) {
        self.inner.own.refuse_below(level);
    }

    /// While this is set, calls to the own node's storage and consensus fail as unreachable, and no one-way message is sent. So a process
    /// that may be a copy of the node uses none of its own shards or replicas, and does not vote. Calls from other nodes are still served.
    pub fn stand_aside(&self, stands_aside: bool) {
        self.inner.stands_aside.store(stands_aside, Ordering::SeqCst);
    }

    /// See [`Rpc::stand_aside`].
    pub fn stands_aside(&self) -> bool {
        self.inner.stands_aside.load(Ordering::SeqCst)
    }

    /// Bytes of the admission budget held by requests to this node, rounded to 1 KiB.
    pub fn held_bytes(&self) -> usize {
        self.inner.services.held_bytes()
    }

    /// Let the bulk requests to this node hold up to `bytes` together. The limit starts at 96 MiB, and is never lowered.
    pub fn raise_bulk_limit(&self, bytes: usize) {
        self.inner.services.raise_bulk_limit(bytes);
    }

    /// `peer` is reached at `address` from now on. The own node needs no introduction.
    pub fn introduce(&self, peer: NodeId, address: SocketAddr) {
        self.introduce_at(peer, &address.to_string());
    }

    /// As [`Rpc::introduce`], with `HOST:PORT` or `IP:PORT`. A name is resolved at each dial. An expelled node stays unknown.
    pub fn introduce_at(&self, peer: NodeId, address: &str) {
        if peer == self.node() || self.inner.own.trust().expelled.contains(&peer) {
            return;
        }
        let known = self.peers().entry(peer).or_insert_with(|| Arc::new(Peer::new(&self.inner.own, peer, address))).clone();
        known.links().for_each(|link| link.set_address(address));
    }

    /// Forgets a node that was removed, closes its connections and refuses new ones, for as long as this `Rpc` lives.
    pub fn expel(&self, peer: NodeId) {
        self.inner.own.expel(peer);
        let forgotten = self.peers().remove(&peer);
        drop(forgotten);
    }

    /// Shows this founding mark from now on, and refuses peers that show another. Once it was `required`, nodes that show none get no new
    /// connection in either direction. Operators need none.
    pub fn set_mark(&self, mark: u128, required: bool) {
        self.inner.own.set_mark(mark, required);
    }

    /// The mark of [`Rpc::set_mark`].
    pub fn founding_mark(&self) -> Option<u128> {
        self.inner.own.trust().mark
    }

    /// The public TLS key that belongs to the first cluster secret. [`call_invited`] pins it.
    pub fn public_key(&self) -> Vec<u8> {
        self.inner.own.trust().tls.public_key()
    }

    /// Where each known peer is dialled.
    pub fn peer_addresses(&self) -> BTreeMap<NodeId, String> {
        self.peers().iter().map(|(id, peer)| (*id, peer.control.address())).collect()
    }

    /// The other nodes of which an address is known, whether they can be reached or not.
    pub fn known_peers(&self) -> Vec<NodeId> {
        self.peers().keys().copied().collect()
    }

    /// Serve all methods whose high byte is `service`. Panics if it is taken.
    ///
    /// Requests run as tasks of their own, in no order. One-way messages of one sender are handed over in the order in
    /// which they were sent: the service's function is called and its future polled once, in turn; so a service that
    /// needs their order must have taken its place in a queue by its first await.
    pub fn register(&self, service: u8, serve: Service) {
        self.inner.services.register(service, serve);
    }

    /// Listen, and serve until the returned task is dropped. Then all services are ended and forgotten, calls to the
    /// own node fail, and connections to others are closed.
    #[crate::boxed]
    pub async fn listen(&self) -> std::io::Result<crate::task::Task<()>> {
        let socket = TcpListener::bind(self.inner.listen).await?;
        *self.inner.address.lock().expect("nothing panics under this lock") = Some(socket.local_addr()?);
        let listener = Listener::new(self.inner.own.clone(), self.inner.services.clone());
        let stop = StopGuard(Arc::downgrade(&self.inner));
        Ok(crate::task::spawn(async move {
            let _stop = stop;
            listener.accept_all(socket).await;
        }))
    }

    /// The configured listening address.
    pub fn listens_at(&self) -> SocketAddr {
        self.inner.listen
    }

    /// The address that [`Rpc::listen`] bound: the port, if 0 was asked for.
    pub fn address(&self) -> Option<SocketAddr> {
        *self.inner.address.lock().expect("nothing panics under this lock")
    }

    /// Call `method` on node `to` and wait for the reply until `deadline`.
    ///
    /// A peer that is known to be unreachable fails the call at once; otherwise each step of connecting takes at most a second.
    #[allow(clippy::too_many_arguments)] // They are the fields of a request; a struct would only name them twice.
    #[crate::boxed]
    pub async fn call(
        &self,
        to: NodeId,
        class: Class,
        method: Method,
        epoch: u64,
        meta: Bytes,
        body: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<ReceivedReply, Error> {
        Ok(match self.exchange(to, class, method, epoch, meta, body, deadline).await? {
            Arrival::Own(Reply { meta, body }) => ReceivedReply { meta, body: concat(body) },
            Arrival::FromPeer(reply) => reply,
        })
    }

    /// As [`call`](Self::call), for a caller that does not need the reply's body in one piece. A reply of this node keeps the parts that
    /// its service made, which saves a copy. A peer's reply has one part.
    #[allow(clippy::too_many_arguments)] // As for `call`.
    #[crate::boxed]
    pub async fn call_in_parts(
        &self,
        to: NodeId,
        class: Class,
        method: Method,
        epoch: u64,
        meta: Bytes,
        body: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<Reply, Error> {
        Ok(match self.exchange(to, class, method, epoch, meta, body, deadline).await? {
            Arrival::Own(reply) => reply,
            Arrival::FromPeer(ReceivedReply { meta, body }) => Reply { meta, body: vec![body] },
        })
    }

    #[allow(clippy::too_many_arguments)] // As for `call`.
    async fn exchange(
        &self,
        to: NodeId,
        class: Class,
        method: Method,
        epoch: u64,
        meta: Bytes,
        body: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<Arrival, Error> {
        crate::side::count_call(method.0);
        let deadline = crate::side::call_step(to, method, Leg::Request, &meta, deadline).await;
        crate::side::pass(to, method, Leg::Request).await?;
        let reply = if to == self.node() {
            if self.stands_aside() && DRIVE_SERVICES.contains(&(method.0 >> 8)) {
                return Err(Error::Unreachable { to, reason: "no other node has reached this process at the node's address".to_string() });
            }
            let reply = self.inner.services.call_own(Method(crate::side::served_as(method.0)), epoch, meta, body, deadline).await?;
            crate::side::count_reply(method.0, reply.body.iter().map(Bytes::len).sum());
            Arrival::Own(reply)
        } else {
            frame::check_sizes(meta.len(), body.iter().map(Bytes::len).sum())
                .map_err(|error| Error::Unreachable { to, reason: error.to_string() })?;
            let peer = self.peer(to).ok_or_else(|| Error::Unreachable { to, reason: "its address is not known".to_string() })?;
            let reply = peer.call(class, method, epoch, meta, body, deadline).await?;
            crate::side::count_reply(method.0, reply.body.len());
            Arrival::FromPeer(reply)
        };
        crate::side::pass(to, method, Leg::Reply).await?;
        let (Arrival::Own(Reply { meta, .. }) | Arrival::FromPeer(ReceivedReply { meta, .. })) = &reply;
        crate::side::call_step(to, method, Leg::Reply, meta, deadline).await;
        Ok(reply)
    }

    /// Send a one-way message on the control connection; dropped if it cannot go at once.
    pub fn cast(&self, to: NodeId, method: Method, meta: Bytes, body: Vec<Bytes>) {
        if self.stands_aside() {
            return;
        }
        crate::side::count_call(method.0);
        if frame::check_sizes(meta.len(), body.iter().map(Bytes::len).sum()).is_err() {
            tracing::error!(%to, method = method.0, "a one-way message is too large and was dropped");
        } else if to == self.node() {
            self.inner.services.cast_own(method, meta, body);
        } else if let Some(peer) = self.peer(to) {
            peer.control.cast(method, meta, body);
        }
    }

    /// Bytes of one-way messages queued for `to`. The queue bounds only their number, so a sender of large messages must check this first.
    pub fn queued_bytes(&self, to: NodeId) -> usize {
        self.peer(to).map_or(0, |peer| peer.control.queued_bytes())
    }

    /// A hint: false if the last attempt to reach `to` failed, in either class, and none has succeeded since; or if its
    /// address is not known.
    pub fn is_reachable(&self, to: NodeId) -> bool {
        to == self.node() || self.peer(to).is_some_and(|peer| peer.is_up())
    }

    fn peer(&self, to: NodeId) -> Option<Arc<Peer>> {
        self.peers().get(&to).cloned()
    }

    fn peers(&self) -> MutexGuard<'_, BTreeMap<NodeId, Arc<Peer>>> {
        self.inner.peers.lock().expect("nothing panics under this lock")
    }
}

/// Closes the connections that this node dialled when it stops listening.
struct StopGuard(Weak<Inner>);

impl Drop for StopGuard {
    fn drop(&mut self) {
        let Some(inner) = self.0.upgrade() else { return };
        inner.services.stop();
        let peers: Vec<Arc<Peer>> = inner.peers.lock().expect("nothing panics under this lock").values().cloned().collect();
        for peer in peers {
            peer.links().for_each(|link| link.close());
        }
    }
}
