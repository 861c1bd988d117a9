//! Finds out whether this process is its node, or a copy such as a cloned VM (RPC service 13). The node is the process that the other nodes
//! reach at its address, because that is where they send shards and Raft messages.
//!
//! The process asks other nodes, its *diallers*, to call its node with a random number. Only the process that drew the number knows it. No
//! address is compared, so NAT and containers change nothing.
//!
//! Always holds:
//! - A process with drives and peers [stands aside](Rpc::stand_aside) from its start until a dialler has reached it. One with most voters
//!   of the root group cannot wait for that: it serves until a dialler fails to reach it, and then only if it has the node's IP address.
//! - It is displaced only on proof: another process has authenticated as this node and answered. Silence proves nothing.
//! - One that has served gives way later than one that has not. So of two that both find the other, the newcomer ends.

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use node_local::map_follower::MapFollower;
use protocol::{NodeId, ROOT, wire};
use runtime::rpc::{self, Class, Method, Reply, Request, Rpc};
use runtime::sync::watch;
use runtime::time::{Backoff, Instant, now, since, sleep, timeout};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

const SERVICE: u8 = 13;
/// Asks a dialler to send the meta, a [`Challenge`], to the caller's node. The reply is a [`DialOutcome`].
const CALL_BACK: Method = Method(0x0d01);
/// The meta is a [`Challenge`]. The reply says whether this process drew it.
const RECOGNIZE: Method = Method(0x0d02);
/// Diallers of one round, unless the process serves and has no doubt. It then asks one of so many, in turn.
const DIALLERS: usize = 3;
/// The longest wait for a call back. The caller waits twice as long for the dialler.
const CALL_WAIT: Duration = Duration::from_millis(1200);
/// The pause between rounds while the process serves, and the pauses while it stands aside.
const CHECK_EVERY: Duration = Duration::from_secs(2);
const RETRIES: Backoff = Backoff::new(Duration::from_millis(25), Duration::from_millis(500));
/// Rounds in a row that must find another process before one that has served gives way, and the pause between them.
const PROOFS_MIN: u32 = 4;
const PROOF_PAUSE: Duration = Duration::from_secs(1);
/// How long S3 waits for the first dialler. After that time the log says why the process stands aside.
const PATIENCE: Duration = Duration::from_secs(3);
/// Most characters of an error that a dialler passes on.
const REASON_CHARS_MAX: usize = 200;

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Challenge {
    number: u64,
    /// The asking process has served, and has found another one. That one may lack shards.
    has_diverged: bool,
}

/// What a dialler found at the node's address.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum DialOutcome {
    Same,
    Another,
    Nobody(String),
}

/// How far a process has come.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Standing {
    Unconfirmed,
    Confirmed,
    /// With the reason, for the operator.
    Displaced(String),
}

/// The check of one process.
pub(crate) struct IdentityCheck {
    rpc: Rpc,
    standing: watch::Sender<Standing>,
    /// The number of the present round.
    number: AtomicU64,
    /// Another process has served as this node.
    has_diverged: AtomicBool,
}

impl IdentityCheck {
    /// Registers the service. Call it before `rpc` listens: a process without the service passes for another one.
    pub(crate) fn new(rpc: &Rpc) -> Arc<IdentityCheck> {
        let (standing, number) = (watch::channel(Standing::Unconfirmed).0, runtime::entropy::u64().into());
        let check = Arc::new(IdentityCheck { rpc: rpc.clone(), standing, number, has_diverged: false.into() });
        // Weak: the registry must not keep itself alive.
        let served = Arc::downgrade(&check);
        rpc.register(SERVICE, Arc::new(move |request| answer(served.upgrade(), request).boxed()));
        check
    }

    /// Stands aside, if the process has drives that a copy could have too, and peers to ask. Call it before the replicas start.
    pub(crate) fn begin(&self, has_drives: bool) {
        self.set_serving(!has_drives || self.rpc.known_peers().is_empty());
    }

    /// Waits a while for the process to be confirmed. A gateway that starts sooner would take its own drives for failed.
    pub(crate) async fn confirmed_soon(&self) {
        let mut standing = self.standing.subscribe();
        let _ = timeout(PATIENCE, async { standing.wait_for(|standing| *standing == Standing::Confirmed).await.is_ok() }).await;
    }

    /// Waits until the process must end, and returns what to tell the operator.
    pub(crate) async fn displaced(&self) -> String {
        let mut standing = self.standing.subscribe();
        loop {
            if let Standing::Displaced(why) = standing.borrow_and_update().clone() {
                return why;
            }
            standing.changed().await.expect("the sender is held here");
        }
    }

    /// Asks diallers until the process is displaced.
    pub(crate) async fn run(self: Arc<Self>, follower: Arc<MapFollower>, repairer: Weak<repair::SlotRepairer>) {
        let (begun, mut retries, mut has_warned) = (now(), RETRIES, false);
        let (mut has_served, mut proofs, mut first) = (!self.rpc.stands_aside(), 0, 0);
        // It serves without a dialler's word; a dialler has failed to reach it.
        let (mut is_presumed, mut is_denied) = (false, false);
        loop {
            let wanted = if self.rpc.stands_aside() { DIALLERS } else { 1 };
            let challenge = Challenge { number: runtime::entropy::u64(), has_diverged: has_served && proofs > 0 };
            let mut found = self.ask(&follower, diallers(&self.rpc, first, wanted), challenge, proofs == 0).await;
            let is_reached = found.contains(&DialOutcome::Same);
            is_presumed &= !is_reached;
            is_denied = !is_reached && (is_denied || !found.is_empty());
            if !is_reached && (is_presumed || self.rpc.stands_aside()) && self.is_quorum(&follower) {
                // It must serve while the others are off, and behind a closed port if it has its address.
                let own = self.call_itself(&follower, challenge, is_denied).await;
                is_presumed = own == Some(DialOutcome::Same) || (!is_denied && own != Some(DialOutcome::Another));
                found.extend(if is_presumed { Some(DialOutcome::Same) } else { own });
                if !is_presumed {
                    self.set_serving(false);
                }
            } else if is_presumed && is_denied {
                is_presumed = false;
                self.set_serving(false);
            }
            has_served |= !self.rpc.stands_aside();
            let mut may_lack_shards = self.has_diverged.swap(false, Ordering::SeqCst);
            if found.contains(&DialOutcome::Another) {
                self.set_serving(false);
                proofs += 1;
                if !has_served || proofs >= PROOFS_MIN {
                    self.standing.send_replace(Standing::Displaced(self.why_displaced(&follower)));
                    return;
                }
            } else {
                first = if is_reached { (first + 1) % DIALLERS } else { first.wrapping_add(wanted) };
                // The other process may have ended since, after it had taken shards.
                if found.contains(&DialOutcome::Same) {
                    may_lack_shards |= std::mem::take(&mut proofs) > 0;
                    self.set_serving(true);
                }
            }
            repairer.upgrade().filter(|_| may_lack_shards).into_iter().for_each(|repairer| repairer.doubt_drives());
            if self.rpc.stands_aside() && !has_warned && since(begun) >= PATIENCE {
                has_warned = self.warn(&follower, &found);
            }
            sleep(match (self.rpc.stands_aside(), proofs) {
                (false, _) => CHECK_EVERY,
                (true, 0) => retries.next_pause(),
                (true, _) => PROOF_PAUSE,
            })
            .await;
        }
    }

    /// The outcomes of the diallers that answer. If it `may_hurry`, the process serves from the first good one: others may be dead.
    async fn ask(&self, follower: &MapFollower, diallers: Vec<NodeId>, challenge: Challenge, may_hurry: bool) -> Vec<DialOutcome> {
        self.number.store(challenge.number, Ordering::SeqCst);
        let note = follower.note();
        let has_drives = |dialler: NodeId| note.as_ref().is_none_or(|note| note.map.drives_of(dialler).next().is_some());
        let ask = |dialler: NodeId| ask_dialler(&self.rpc, dialler, has_drives(dialler), challenge);
        let mut asked: FuturesUnordered<_> = diallers.into_iter().map(ask).collect();
        let mut found = Vec::new();
        while let Some(outcome) = asked.next().await {
            found.extend(outcome);
            if found.contains(&DialOutcome::Another) {
                self.set_serving(false);
            } else if may_hurry && found.contains(&DialOutcome::Same) {
                self.set_serving(true);
            }
        }
        found
    }

    /// Whether most voters of the root group are on this node.
    fn is_quorum(&self, follower: &MapFollower) -> bool {
        let replicas = follower.host.upgrade().map(|host| host.status()).unwrap_or_default();
        let newest =
            replicas.into_iter().filter(|one| one.group == ROOT).filter_map(|one| one.members).max_by_key(|members| members.version);
        newest.is_some_and(|members| 2 * members.voters.iter().filter(|voter| voter.node == self.rpc.node()).count() > members.voters.len())
    }

    /// Calls the node's address in the map. `None` if it has none, or if it `is_denied` and the address is a host name: a copy has the
    /// original's `/etc/hosts`, where that name may mean the own machine.
    async fn call_itself(&self, follower: &MapFollower, challenge: Challenge, is_denied: bool) -> Option<DialOutcome> {
        let mapped = follower.note().and_then(|note| note.map.nodes.get(&self.rpc.node())?.address.clone());
        let address = mapped.or_else(|| follower.own_address()).filter(|address| !is_denied || address.parse::<SocketAddr>().is_ok())?;
        let outsider = self.rpc.as_operator();
        outsider.introduce_at(self.rpc.node(), &address);
        Some(call_back(&outsider, self.rpc.node(), wire::encode(&challenge).into(), now() + CALL_WAIT).await)
    }

    fn set_serving(&self, serves: bool) {
        self.rpc.stand_aside(!serves);
        self.standing.send_replace(if serves { Standing::Confirmed } else { Standing::Unconfirmed });
    }

    /// False if no dialler has answered. Then the other nodes are away, and the log says so already.
    fn warn(&self, follower: &MapFollower, found: &[DialOutcome]) -> bool {
        let Some(DialOutcome::Nobody(why)) = found.first() else { return false };
        let node = self.rpc.node();
        // `node set` needs a quorum.
        let remedy = match self.is_quorum(follower) {
            true => format!("set `[rpc] peers.{node}` in the files of all nodes, and restart them"),
            false => format!("stop it and run `keepstone node set {node} --address HOST:PORT`"),
        };
        tracing::warn!(
            "the other nodes do not reach this process as node {node} ({why}), so it uses none of its drives and does not vote. Open its RPC \
             port. If it has a new address, {remedy}. If it is a copy, stop it"
        );
        true
    }

    fn why_displaced(&self, follower: &MapFollower) -> String {
        let (node, address) = (self.rpc.node(), follower.own_address().unwrap_or_else(|| "its address".to_owned()));
        format!(
            "another process answers as node {node} at {address}, so this one stops: one of the two is a copy, such as a cloned VM, \
             or some node has a wrong address under `[rpc] peers`. \
             To make this machine a new node, delete its files, empty its drives and run `keepstone node join`. \
             To move node {node} here, stop the other process and run `keepstone node set {node} --address HOST:PORT`"
        )
    }
}

/// At most `count` of the peers, which follow this node in a ring of ids, from the `first` on. So all nodes testify equally often.
fn diallers(rpc: &Rpc, first: usize, count: usize) -> Vec<NodeId> {
    let peers = rpc.known_peers();
    let start = peers.partition_point(|peer| *peer < rpc.node()) + first % peers.len().max(1);
    peers.iter().cycle().skip(start).take(count.min(peers.len())).copied().collect()
}

/// `None` if the dialler does not answer. Also if it has no drives and reaches no process: a gateway's bad link must not stop a store.
async fn ask_dialler(rpc: &Rpc, dialler: NodeId, has_drives: bool, challenge: Challenge) -> Option<DialOutcome> {
    let received =
        rpc.call(dialler, Class::Control, CALL_BACK, 0, wire::encode(&challenge).into(), Vec::new(), now() + 2 * CALL_WAIT).await.ok()?;
    wire::decode::<DialOutcome>(&received.meta).ok().filter(|found| has_drives || !matches!(found, DialOutcome::Nobody(_)))
}

async fn answer(check: Option<Arc<IdentityCheck>>, request: Request) -> Reply {
    let Some(check) = check else { return Reply::default() };
    let meta = match (request.method, wire::decode::<Challenge>(&request.meta)) {
        (CALL_BACK, Ok(_)) => {
            wire::encode(&call_back(&check.rpc, request.from, request.meta, request.deadline.min(now() + CALL_WAIT)).await)
        }
        (RECOGNIZE, Ok(challenge)) => {
            let is_own = challenge.number == check.number.load(Ordering::SeqCst);
            check.has_diverged.fetch_or(challenge.has_diverged && !is_own, Ordering::SeqCst);
            wire::encode(&is_own)
        }
        _ => Vec::new(),
    };
    Reply { meta: meta.into(), body: Vec::new() }
}

async fn call_back(rpc: &Rpc, node: NodeId, challenge: Bytes, deadline: Instant) -> DialOutcome {
    match rpc.call(node, Class::Control, RECOGNIZE, 0, challenge, Vec::new(), deadline).await {
        Ok(received) => match wire::decode::<bool>(&received.meta) {
            Ok(true) => DialOutcome::Same,
            Ok(false) => DialOutcome::Another,
            Err(error) => DialOutcome::Nobody(error.to_string()),
        },
        // The asking process has it.
        Err(error) if error.reason() == Some(rpc::Reason::NoService) => DialOutcome::Another,
        Err(error) => DialOutcome::Nobody(error.to_string().chars().take(REASON_CHARS_MAX).collect()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_stay_as_documented() {
        assert_eq!(wire::encode(&Challenge { number: 300, has_diverged: true })[1..], [0xac, 2, 1]);
        let outcomes = [DialOutcome::Same, DialOutcome::Another, DialOutcome::Nobody("x".to_owned())];
        assert_eq!(outcomes.map(|outcome| wire::encode(&outcome)[1..].to_vec()), [vec![0], vec![1], vec![2, 1, b'x']]);
    }
}
