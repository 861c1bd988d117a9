//! The start of a node on a new machine: it finds its cluster, and replaces all its drives.
//!
//! Its files may name no node that still runs: those of the first machine name none at all. It then listens, and learns the map from a node
//! that dials it.

use crate::start::founding::{self, FoundingAnswer, FoundingState};
use crate::start::serving::WRITER_TRY;
use control::Bootstrap;
use node_local::discovery::{self, Caller, Contacts};
use node_local::drives::{DriveFolder, replacement};
use node_local::map_follower::{Callers, serve_note};
use node_local::notes::waiting_note::{Causes, WaitingNote};
use node_local::raft_groups;
use node_local::settings::{ListenPolicy, Settings};
use protocol::NodeId;
use runtime::rpc::{self, Rpc};
use runtime::sync::watch;
use runtime::task::Task;
use runtime::time::{now, sleep};
use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::Duration;

/// Attempts to replace all drives, and the pause after each.
const ATTEMPTS: usize = 60;
const PAUSE: Duration = Duration::from_secs(1);
/// The longest wait for the peers' notes.
const PEERS_WAIT: Duration = Duration::from_secs(1);
/// Most nodes that a message names.
const NAMED_MAX: usize = 3;

/// The node's RPC port while it serves nothing but requests for the note.
struct EarlyPort {
    callers: Callers,
    _rpc: Rpc,
    _listener: Task<()>,
}

/// Replaces all drives before startup, if some folders hold a replacement request and none holds a drive. The other nodes must have a quorum
/// of the root group. A node that still has some drives starts with those, and replaces the others while it runs.
pub(super) async fn renew(settings: &Settings, contacts: &mut Contacts, drives: &[DriveFolder]) {
    if replacement::requests(drives).await.is_empty() || !replacement::formatted(drives).await.is_empty() {
        return;
    }
    let (node, mut port, mut waiting) = (settings.node, None::<EarlyPort>, WaitingNote::default());
    for _ in 0..ATTEMPTS {
        contacts.refresh(now() + PEERS_WAIT).await;
        if let Some(caller) = port.as_ref().and_then(|port| port.callers.send_replace(None)) {
            learn_from(caller, contacts).await;
        }
        let (rpc, mut causes) = (contacts.connect(), Causes::new());
        match fetch_founding(&rpc, node).await {
            Ok(founded) => {
                port = None;
                let groups = consensus::Client::new(rpc.clone(), raft_groups::groups(&founded));
                let control = control::Client::new(rpc.clone(), groups);
                let (asked, taken) = (replacement::requests(drives).await, replacement::formatted(drives).await);
                replacement::replace(node, &founded, &control, &taken, asked, &mut causes).await;
            }
            Err(why) => {
                if port.is_none() && settings.listens != ListenPolicy::Never {
                    port = EarlyPort::open(settings, contacts).await;
                }
                let calls = if port.is_some() { "It waits for one to call. " } else { "" };
                let why = format!("{why}. {calls}Start the other nodes, or name one under `[rpc]` in its file: seeds.ID = \"HOST:PORT\"");
                causes.extend(replacement::requests(drives).await.iter().map(|(_, request)| (request.place, why.clone())));
            }
        }
        waiting.tell(settings.state.clone(), causes).await;
        if replacement::requests(drives).await.is_empty() {
            return;
        }
        sleep(PAUSE).await;
    }
    tracing::error!("cannot replace this node's drives yet, for the reason above: start it again once that is corrected");
}

/// The bootstrap record of any other node, or why there is none.
async fn fetch_founding(rpc: &Rpc, node: NodeId) -> Result<Bootstrap, String> {
    let others: Vec<NodeId> = rpc.known_peers().into_iter().filter(|other| *other != node).collect();
    let mut errors = Vec::new();
    for (other, heard) in founding::ask(rpc, &others, now() + WRITER_TRY).await {
        match heard {
            FoundingAnswer::Said(FoundingState::Founded(founding)) => return Ok(founding),
            FoundingAnswer::Said(_) => errors.push(format!("node {other} has not started yet")),
            FoundingAnswer::Silent(why) => errors.push(why),
        }
    }
    errors.truncate(NAMED_MAX);
    Err(match errors.is_empty() {
        true => format!("node {node} knows no other node"),
        false => format!("node {node} reaches no other node ({})", errors.join("; ")),
    })
}

async fn learn_from(Caller { node, address }: Caller, contacts: &mut Contacts) {
    let rpc = contacts.connect();
    rpc.introduce_at(node, &address);
    if let Some(note) = discovery::fetch_newer(&rpc, &[node], contacts.note.as_ref(), now() + WRITER_TRY).await {
        contacts.note = Some(note);
    }
}

impl EarlyPort {
    /// `None` if the node does not know its own address, or cannot listen there.
    async fn open(settings: &Settings, contacts: &Contacts) -> Option<EarlyPort> {
        let (node, cluster, secret) = (settings.node, settings.configured.map.cluster, settings.secrets.cluster.clone());
        let listen =
            settings.rpc_listen.or_else(|| discovery::default_listen(&contacts.addresses.address(node, contacts.note.as_ref())?))?;
        let rpc = Rpc::new(rpc::Settings { node, cluster, secret, listen, peers: BTreeMap::new() });
        settings.secrets.apply(&rpc);
        let callers = serve_note(&rpc, Default::default(), watch::channel(None).1, Weak::new());
        Some(EarlyPort { callers, _listener: rpc.listen().await.ok()?, _rpc: rpc })
    }
}
