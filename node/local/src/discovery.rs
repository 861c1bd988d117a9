//! Where nodes are dialled, and how a node or a command learns the map from any node, without a quorum (RPC service 7).

use crate::notes::fence_note::Fences;
use crate::notes::map_note::MapNote;
use crate::secrets::Secrets;
use bytes::Bytes;
use control::Bootstrap;
use futures::future::join_all;
use protocol::{ClusterMap, NodeId, wire};
use runtime::rpc::{self, Class, Method, OPERATOR_ID_MIN, Rpc};
use runtime::time::{Instant, now};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

pub(crate) const SERVICE: u8 = 7;
/// The meta is the version that the caller has, and the body a [`Caller`] or empty. The reply's body is a [`NoteReply`].
const FETCH_NOTE: Method = Method(0x0701);
/// The same, but the body is empty or has the caller's founding mark and fences. Older releases answer it as they do the first.
const EXCHANGE_FENCES: Method = Method(0x0702);
/// Nodes that are asked where a few answers will do.
const SAMPLE_MAX: usize = 16;

#[derive(Serialize, Deserialize)]
pub struct NoteReply {
    /// Only if it is newer than the caller's.
    pub note: Option<MapNote>,
    /// Where other machines reach the answering node, if they can.
    pub address: Option<String>,
    /// Its founding mark and fences, if it has any. They travel as the reply's meta, which older releases ignore.
    #[serde(skip)]
    pub fences: Option<(u128, Fences)>,
}

/// A node that asks for the note. By it, a node that knows no running peer finds its cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Caller {
    pub node: NodeId,
    pub address: String,
}

impl Caller {
    /// The sender of `request`, if it names itself and has a newer note than `known`.
    pub fn ahead_of(request: &rpc::Request, known: Option<&MapNote>) -> Option<Caller> {
        let is_ahead =
            wire::decode::<u64>(&request.meta).ok()? > known.map_or(0, |note| note.map.head.version) && request.method == FETCH_NOTE;
        wire::decode::<Caller>(&request.body).ok().filter(|caller| is_ahead && runtime::net::check_address(&caller.address).is_ok())
    }
}

/// The addresses in a machine's files, as `HOST:PORT`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AddressBook {
    /// They apply where the map has none.
    pub hints: BTreeMap<NodeId, String>,
    /// They apply whatever the map says.
    pub overrides: BTreeMap<NodeId, String>,
}

impl AddressBook {
    /// Adds the addresses of `map` as hints, for nodes that have none yet.
    #[must_use]
    pub fn or_from(mut self, map: &ClusterMap) -> AddressBook {
        for node in &map.nodes {
            self.hints.entry(node.id).or_insert_with(|| node.address.to_string());
        }
        self
    }

    pub fn address(&self, node: NodeId, note: Option<&MapNote>) -> Option<String> {
        let mapped = note.and_then(|note| note.map.nodes.get(&node)?.address.as_ref());
        let founded = || Some(note?.founding.map.node(node)?.address.to_string());
        self.overrides.get(&node).or(mapped).or(self.hints.get(&node)).cloned().or_else(founded)
    }

    /// Gives `rpc` the peers and the founding mark of `note`. Without a note, it gets all addresses of the book.
    pub fn apply(&self, rpc: &Rpc, note: Option<&MapNote>) {
        let listed: Vec<NodeId> =
            note.map_or_else(|| self.hints.keys().copied().collect(), |note| note.map.nodes.keys().copied().collect());
        for node in listed.into_iter().chain(self.overrides.keys().copied()) {
            if note.is_some_and(|note| note.is_removed(node)) {
                rpc.expel(node);
            } else if let Some(address) = self.address(node, note) {
                rpc.introduce_at(node, &address);
            }
        }
        if let Some(note) = note
            && let Some(mark) = note.map.head.mark
        {
            rpc.set_mark(mark, note.has_grown());
        }
    }
}

/// What a machine's files say about how to reach its cluster.
#[derive(Clone)]
pub struct Contacts {
    /// The cluster file. That of a joined node lists no nodes.
    pub configured: Bootstrap,
    pub secrets: Secrets,
    pub addresses: AddressBook,
    pub note: Option<MapNote>,
}

impl Contacts {
    /// Those of a cluster file alone.
    pub fn of(configured: &Bootstrap, secrets: Secrets) -> Contacts {
        Contacts { configured: configured.clone(), secrets, addresses: AddressBook::default().or_from(&configured.map), note: None }
    }

    /// An RPC endpoint under an operator's id. Nothing is sent yet.
    pub fn connect(&self) -> Rpc {
        let rpc = connect_rpc(&self.configured.map, &self.secrets);
        self.addresses.apply(&rpc, self.note.as_ref());
        rpc
    }

    /// Takes the newest note that a node returns by `deadline`.
    pub async fn refresh(&mut self, deadline: Instant) {
        let rpc = self.connect();
        self.note = fetch_newer(&rpc, &rpc.known_peers(), self.note.as_ref(), deadline).await.or(self.note.take());
    }
}

/// An RPC endpoint from which an operator's command calls the nodes of `map`.
pub fn connect_rpc(map: &ClusterMap, secrets: &Secrets) -> Rpc {
    let rpc = Rpc::new(rpc::Settings {
        node: NodeId(OPERATOR_ID_MIN + runtime::entropy::u64() % OPERATOR_ID_MIN),
        cluster: map.cluster,
        secret: secrets.cluster.clone(),
        // It is never listened to.
        listen: SocketAddr::from(([0, 0, 0, 0], 0)),
        peers: map.nodes.iter().map(|node| (node.id, node.address)).collect(),
    });
    secrets.apply(&rpc);
    rpc
}

/// The replies of those `nodes` that answer by `deadline`.
pub async fn ask(rpc: &Rpc, nodes: &[NodeId], version: u64, deadline: Instant) -> Vec<NoteReply> {
    ask_as(rpc, None, nodes, version, deadline).await
}

/// As [`ask`], in the name of `caller`.
pub(crate) async fn ask_as(rpc: &Rpc, caller: Option<Caller>, nodes: &[NodeId], version: u64, deadline: Instant) -> Vec<NoteReply> {
    let body: Vec<Bytes> = caller.iter().map(|caller| wire::encode(caller).into()).collect();
    call_all(rpc, nodes, FETCH_NOTE, version, body, deadline).await
}

/// Gives `fences` to those `nodes` that answer by `deadline` and have the founding mark of `note`, and returns theirs. They have
/// stopped their former replicas when they answer.
pub async fn exchange_fences(rpc: &Rpc, nodes: &[NodeId], note: &MapNote, fences: &Fences, deadline: Instant) -> Fences {
    let Some(mark) = note.map.head.mark else { return Fences::new() };
    let body = if fences.is_empty() { Vec::new() } else { vec![wire::encode(&(mark, fences)).into()] };
    newest_with_fences(call_all(rpc, nodes, EXCHANGE_FENCES, u64::MAX, body, deadline).await, Some(note)).1
}

/// The fences that `request` brings, if its sender has the founding mark of `known`.
pub(crate) fn fences_in(request: &rpc::Request, known: Option<&MapNote>) -> Option<Fences> {
    let (mark, fences) = wire::decode::<(u128, Fences)>(&request.body).ok().filter(|_| request.method == EXCHANGE_FENCES)?;
    (known?.map.head.mark == Some(mark)).then_some(fences)
}

async fn call_all(rpc: &Rpc, nodes: &[NodeId], method: Method, version: u64, body: Vec<Bytes>, deadline: Instant) -> Vec<NoteReply> {
    let ask = async |node: NodeId| {
        let received = rpc.call(node, Class::Control, method, 0, wire::encode(&version).into(), body.clone(), deadline).await.ok()?;
        Some(NoteReply { fences: wire::decode(&received.meta).ok(), ..wire::decode::<NoteReply>(&received.body).ok()? })
    };
    join_all(nodes.iter().map(|node| ask(*node))).await.into_iter().flatten().collect()
}

fn sample_max() -> usize {
    runtime::shrinkable("node-sample", SAMPLE_MAX, 3)
}

/// All of `nodes` in a small cluster, and otherwise [`SAMPLE_MAX`] random ones.
pub fn sample(nodes: &[NodeId]) -> Vec<NodeId> {
    let mut nodes = nodes.to_vec();
    if nodes.len() > sample_max() {
        nodes.sort_by_cached_key(|_| runtime::entropy::u64());
        nodes.truncate(sample_max());
    }
    nodes
}

/// The newest note of `nodes`, if it is newer than `known`.
pub async fn fetch_newer(rpc: &Rpc, nodes: &[NodeId], known: Option<&MapNote>, deadline: Instant) -> Option<MapNote> {
    fetch_with_fences(rpc, nodes, known, deadline).await.0
}

/// As [`fetch_newer`], but content with a sample of many nodes if three quarters of it answer. The note may then be seconds behind.
pub async fn fetch_recent(rpc: &Rpc, nodes: &[NodeId], known: Option<&MapNote>, deadline: Instant) -> Option<MapNote> {
    if nodes.len() > sample_max() {
        let replies = ask_sample(rpc, nodes, known.map_or(0, |note| note.map.head.version), deadline).await;
        if 4 * replies.len() >= 3 * sample_max() {
            return MapNote::newest(replies.into_iter().filter_map(|reply| reply.note));
        }
    }
    fetch_newer(rpc, nodes, known, deadline).await
}

/// Leaves two thirds of the time for the other nodes.
async fn ask_sample(rpc: &Rpc, nodes: &[NodeId], version: u64, deadline: Instant) -> Vec<NoteReply> {
    ask(rpc, &sample(nodes), version, now() + deadline.saturating_duration_since(now()) / 3).await
}

/// As [`fetch_newer`], with the fences of those nodes that have the founding mark of `known`.
pub async fn fetch_with_fences(rpc: &Rpc, nodes: &[NodeId], known: Option<&MapNote>, deadline: Instant) -> (Option<MapNote>, Fences) {
    let (mut version, mut replies) = (known.map_or(0, |note| note.map.head.version), Vec::new());
    if nodes.len() > sample_max() {
        // A note holds the whole map. A few nodes go first, so that the others send theirs only if it is newer still.
        replies = ask_sample(rpc, nodes, version, deadline).await;
        version = replies.iter().flat_map(|reply| &reply.note).map(|note| note.map.head.version).fold(version, u64::max);
    }
    replies.extend(ask(rpc, nodes, version, deadline).await);
    newest_with_fences(replies, known)
}

/// The newest note in `replies`, and the fences of those with the founding mark of `known`.
pub(crate) fn newest_with_fences(replies: Vec<NoteReply>, known: Option<&MapNote>) -> (Option<MapNote>, Fences) {
    let (own, mut fences) = (known.and_then(|note| note.map.head.mark), Fences::new());
    for (_, heard) in replies.iter().filter_map(|reply| reply.fences.clone()).filter(|(mark, _)| own == Some(*mark)) {
        consensus::restore::merge_fences(&mut fences, heard);
    }
    (MapNote::newest(replies.into_iter().filter_map(|reply| reply.note)), fences)
}

/// Whether only its own machine can reach `address`.
pub fn is_loopback(address: &str) -> bool {
    address.parse::<SocketAddr>().map_or(address.to_ascii_lowercase().starts_with("localhost:"), |literal| literal.ip().is_loopback())
}

/// Where a node that is dialled at `address` listens by default: there, or on all IPv4 interfaces if it is a host name.
pub fn default_listen(address: &str) -> Option<SocketAddr> {
    let ip = if is_loopback(address) { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED };
    address.parse().ok().or_else(|| Some(SocketAddr::from((ip, runtime::net::host_and_port(address)?.1))))
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    #[test]
    fn the_bytes_of_a_caller_stay_as_documented() {
        assert_eq!(wire::encode(&Caller { node: NodeId(2), address: "b:1".into() })[1..], [2, 3, b'b', b':', b'1']);
    }

    #[test]
    fn few_of_many_nodes_send_their_note_and_the_newest_is_still_found() {
        runtime::process::block_on(async {
            let map = ClusterMap { cluster: protocol::ClusterId(1), version: 1, nodes: Vec::new() };
            let rpc = connect_rpc(&map, &Secrets::undivided(rpc::Secret(b"secret".as_slice().into())));
            let founding = Bootstrap {
                map,
                partitions: Default::default(),
                scheme: "rs(2,1)".parse().unwrap(),
                best_effort: true,
                region: String::new(),
            };
            let (calls, sent) = (AtomicUsize::new(0), Arc::new(AtomicUsize::new(0)));
            let counted = sent.clone();
            // One endpoint plays all nodes. Only the 90th that is asked has version 8.
            let serve = move |request: rpc::Request| {
                let mut note = MapNote { map: control::LiveMap::founded(&founding, &[], &[]), founding: founding.clone() };
                note.map.head.version = if calls.fetch_add(1, Relaxed) == 89 { 8 } else { 7 };
                let note = Some(note).filter(|note| note.map.head.version > wire::decode::<u64>(&request.meta).unwrap());
                counted.fetch_add(usize::from(note.is_some()), Relaxed);
                let body = vec![wire::encode(&NoteReply { note, address: None, fences: None }).into()];
                std::future::ready(rpc::Reply { body, ..rpc::Reply::default() }).boxed()
            };
            rpc.register(SERVICE, Arc::new(serve));
            let newest = fetch_newer(&rpc, &[rpc.node(); 100], None, now() + std::time::Duration::from_secs(60)).await;
            assert_eq!((newest.unwrap().map.head.version, sent.load(Relaxed)), (8, SAMPLE_MAX + 1));
        });
    }
}
