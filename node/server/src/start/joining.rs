//! How a machine joins a cluster by invitation. This file is the newcomer's side.
//!
//! Always holds: the nonce is durable before the cluster sees it. So a repeated join gets the same node id, and a wiped machine gets a new
//! one. Drives are not part of a join: the running node [adds](node_local::drives::addition) them.

mod admission;
mod token;

pub(crate) use admission::Admissions;
pub use token::Token;

use control::policy::stand_in::StandIns;
use control::settings::{SettingKey, SettingValue};
use node_local::config::{Credentials, Repair};
use node_local::notes::map_note::MapNote;
use node_local::notes::settings_note::NEW_FILES;
use node_local::secrets::Secrets;
use protocol::{DriveId, NodeId, wire};
use runtime::disk::Disk;
use runtime::io::{AsyncReadExt, AsyncWriteExt};
use runtime::net::TcpListener;
use runtime::note::{self, Note};
use runtime::rpc::{Secret, call_invited};
use runtime::time::{Instant, now, sleep, timeout};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The note in the state folder that holds the nonce.
pub const NONCE_NOTE: &str = "join";
pub(crate) const NONCE: Note<u128> = Note::framed(NONCE_NOTE, note::first);
const TERMS_TAG: [u8; 32] = [0xff; 32];
/// Between two rounds over the token's addresses.
const PAUSE: Duration = Duration::from_secs(1);

/// A machine that wants to join.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Applicant {
    /// `HOST:PORT`, as other nodes dial it.
    pub address: String,
    /// Where it listens. The port must be free: the cluster dials back.
    pub listen: SocketAddr,
    /// By default the invitation's zone, or the cluster's only one.
    pub zone: Option<String>,
    /// By default a rack of its own.
    pub rack: Option<String>,
}

/// What a new node needs to start. It holds secrets, so it cannot be printed.
#[derive(Serialize, Deserialize)]
pub struct Welcome {
    pub node: NodeId,
    pub note: MapNote,
    /// Where the answering node dials each node.
    pub seeds: BTreeMap<NodeId, String>,
    /// Those of the answering node, so that clients' keys work on the new one.
    pub credentials: Credentials,
    /// This and `stand_ins` count only while the cluster has no values of its own.
    pub repair: Repair,
    pub stand_ins: StandIns,
    cluster_secret: Vec<u8>,
    second_secret: Option<Vec<u8>>,
    store_secret: Vec<u8>,
}

#[derive(Serialize, Deserialize)]
struct JoinRequest {
    secret: [u8; 32],
    nonce: u128,
    applicant: Applicant,
    dry_run: bool,
}

/// A member that has lost its files asks for them.
#[derive(Serialize, Deserialize)]
struct RejoinRequest {
    /// Zeros, where a [`JoinRequest`] has its secret.
    tag: [u8; 32],
    secret: [u8; 32],
    node: NodeId,
    /// With their uuids.
    drives: Vec<(DriveId, u128)>,
    /// From its first use on, the invitation holds only with this.
    nonce: u128,
    dry_run: bool,
}

/// A machine asks for the [`JoinTerms`]. A node of 0.5.0 refuses this, because it cannot read it.
#[derive(Serialize, Deserialize)]
struct TermsRequest {
    /// [`TERMS_TAG`], where a [`JoinRequest`] has its secret.
    tag: [u8; 32],
    secret: [u8; 32],
}

/// What a machine should know of the cluster's settings before it spends its invitation.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct JoinTerms {
    /// A node that has a certificate.
    pub certified_node: Option<NodeId>,
    /// Whether the cluster has the level at which files may have the keys that 0.5.0 refuses, and at which the TLS rule applies.
    pub has_settings: bool,
    /// The answering node's values of the keys that the cluster has none for, unless they are the defaults.
    pub unsettled: BTreeMap<SettingKey, SettingValue>,
}

#[derive(Serialize, Deserialize)]
enum JoinReply {
    Joined(Box<Welcome>),
    WouldJoin { zone: String },
    WouldRejoin { note: Box<MapNote>, seeds: BTreeMap<NodeId, String> },
    Terms(JoinTerms),
}

#[derive(Serialize, Deserialize)]
enum JoinFailure {
    /// Another node, or a later attempt, may succeed.
    Passing(String),
    Refused(String),
}

impl Welcome {
    /// The cluster's secrets.
    pub fn secrets(&self) -> Secrets {
        let secret = |bytes: &[u8]| Secret(Arc::from(bytes));
        let second = self.second_secret.as_deref().map(secret);
        Secrets { cluster: secret(&self.cluster_secret), second, store: secret(&self.store_secret) }
    }
}

/// Enters the map, and writes the note `map` into the state folder. No attempt begins after `deadline`. After an error or a crash, call it
/// again with the same `state`.
#[runtime::boxed]
pub async fn join(token: &Token, applicant: &Applicant, state: &Arc<dyn Disk>, deadline: Instant) -> Result<Welcome, String> {
    // Under another nonce, a node that has entered the map would enter it a second time.
    let advice = "If `keepstone node list` shows this node, remove it there. Then delete the file, and join with a new invitation";
    let noted = NONCE.try_read(state).await.map_err(|error| error.to_string())?;
    let nonce = noted.undamaged().map_err(|why| format!("{}: {why}. {advice}", state.label()))?.unwrap_or_else(new_nonce);
    // Also one that was read: its process may have died before the sync.
    NONCE.keep(state, nonce).await.map_err(|error| error.to_string())?;
    let request = JoinRequest { secret: token.secret, nonce, applicant: applicant.clone(), dry_run: false };
    let JoinReply::Joined(welcome) = send(token, &request, deadline).await? else { return Err("the cluster sent no node id".to_owned()) };
    NEW_FILES.keep(state, ()).await.map_err(|error| error.to_string())?;
    welcome.note.keep(state).await.map_err(|error| error.to_string())?;
    Ok(*welcome)
}

/// Checks the invitation and the address as [`join`] does, and returns the zone. Changes nothing.
#[runtime::boxed]
pub async fn check(token: &Token, applicant: &Applicant, deadline: Instant) -> Result<String, String> {
    let request = JoinRequest { secret: token.secret, nonce: new_nonce(), applicant: applicant.clone(), dry_run: true };
    match send(token, &request, deadline).await? {
        JoinReply::WouldJoin { zone } => Ok(zone),
        _ => Err("the cluster took the check for a join".to_owned()),
    }
}

/// Changes nothing. After a refusal the terms are empty: an earlier release has none, and the join itself reports any other cause.
#[runtime::boxed]
pub async fn fetch_terms(token: &Token, deadline: Instant) -> Result<JoinTerms, String> {
    match ask_each(token, &TermsRequest { tag: TERMS_TAG, secret: token.secret }, deadline).await {
        Ok(JoinReply::Terms(terms)) => Ok(terms),
        Err(error) if now() >= deadline => Err(error),
        _ => Ok(JoinTerms::default()),
    }
}

/// Fetches what the member `node` has lost. Afterwards the invitation holds only with the same `state`.
pub(super) async fn rejoin(
    token: &Token,
    (node, drives): (NodeId, &[drive::Identity]),
    state: &Arc<dyn Disk>,
    deadline: Instant,
) -> Result<Welcome, String> {
    let request = RejoinRequest::new(token, node, drives, Some(state)).await;
    NONCE.keep(state, request.nonce).await.map_err(|error| error.to_string())?;
    match ask_each(token, &request, deadline).await? {
        JoinReply::Joined(welcome) => Ok(*welcome),
        _ => Err("the cluster sent no secrets".to_owned()),
    }
}

/// Makes the checks of [`rejoin`], and returns the map and the seeds. Changes nothing.
pub(super) async fn check_rejoin(
    token: &Token,
    (node, drives): (NodeId, &[drive::Identity]),
    state: Option<&Arc<dyn Disk>>,
    deadline: Instant,
) -> Result<(MapNote, BTreeMap<NodeId, String>), String> {
    let request = RejoinRequest { dry_run: true, ..RejoinRequest::new(token, node, drives, state).await };
    match ask_each(token, &request, deadline).await? {
        JoinReply::WouldRejoin { note, seeds } => Ok((*note, seeds)),
        _ => Err("the cluster took the check for an adoption".to_owned()),
    }
}

impl RejoinRequest {
    /// With the nonce of an earlier attempt, if `state` has one. Its loss costs only a new invitation.
    async fn new(token: &Token, node: NodeId, drives: &[drive::Identity], state: Option<&Arc<dyn Disk>>) -> RejoinRequest {
        let noted = if let Some(state) = state { NONCE.read(state).await.intact() } else { None };
        let drives = drives.iter().map(|one| (one.drive, one.uuid)).collect();
        RejoinRequest { tag: [0; 32], secret: token.secret, node, drives, nonce: noted.unwrap_or_else(new_nonce), dry_run: false }
    }
}

async fn send(token: &Token, request: &JoinRequest, deadline: Instant) -> Result<JoinReply, String> {
    let listen = request.applicant.listen;
    let unusable = |error| format!("cannot listen on {listen}: {error}. Correct --address, or give --rpc-listen");
    let listener = TcpListener::bind(listen).await.map_err(unusable)?;
    runtime::select! {
        reply = ask_each(token, request, deadline) => reply,
        never = answer_dial_back(&listener, request.nonce) => match never {},
    }
}

async fn ask_each(token: &Token, request: &impl Serialize, deadline: Instant) -> Result<JoinReply, String> {
    let (encoded, mut failures) = (wire::encode(request), BTreeMap::new());
    while now() < deadline {
        for address in token.addresses.iter().take_while(|_| now() < deadline) {
            let reply = call_invited(address, &token.public_key, &encoded).await.map_err(|error| error.to_string());
            match reply.and_then(|reply| wire::decode::<Result<JoinReply, JoinFailure>>(&reply).map_err(|error| error.to_string())) {
                Ok(Ok(reply)) => return Ok(reply),
                Ok(Err(JoinFailure::Refused(why))) => return Err(format!("the cluster refuses this machine: {why}")),
                Ok(Err(JoinFailure::Passing(why))) | Err(why) => {
                    if failures.insert(address, format!("\n  {address}: {why}")).is_none() {
                        tracing::warn!(address, why, "not joined yet; trying again");
                    }
                }
            }
        }
        sleep(PAUSE).await;
    }
    Err(format!("the join is not complete. Fix the cause, and repeat the command:{}", failures.into_values().collect::<String>()))
}

/// Shows the cluster that the address leads to this machine.
async fn answer_dial_back(listener: &TcpListener, nonce: u128) -> std::convert::Infallible {
    loop {
        let Ok((mut stream, _)) = listener.accept().await else {
            sleep(PAUSE).await;
            continue;
        };
        if stream.write_all(&dial_back_proof(nonce)).await.is_ok() {
            let _ = timeout(PAUSE, stream.read_u8()).await;
        }
    }
}

fn dial_back_proof(nonce: u128) -> [u8; 32] {
    Sha256::digest(nonce.to_le_bytes()).into()
}

/// 128 random bits.
pub fn new_nonce() -> u128 {
    let mut bytes = [0; 16];
    runtime::entropy::fill(&mut bytes);
    u128::from_le_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The messages embed parts of the node file, where a new key would change them.
    #[test]
    fn the_bytes_of_the_messages_stay_as_they_are() {
        let applicant = Applicant { address: "h:1".into(), listen: ([127, 0, 0, 1], 2).into(), zone: Some("b".into()), rack: None };
        let request = JoinRequest { secret: [7; 32], nonce: 9, applicant, dry_run: true };
        assert_eq!(wire::encode(&request), [&[1][..], &[7; 32], b"\x09\x03h:1\0\x7f\0\0\x01\x02\x01\x01b\0\x01"].concat());
        let request =
            RejoinRequest { tag: [0; 32], secret: [7; 32], node: NodeId(2), drives: vec![(DriveId(3), 4)], nonce: 9, dry_run: true };
        assert_eq!(wire::encode(&request), [&[1][..], &[0; 32], &[7; 32], &[2, 1, 3, 4, 9, 1]].concat());

        let (reply, note) = (|reply: &Result<JoinReply, JoinFailure>| wire::encode(reply), crate::tests::note());
        assert_eq!(reply(&Ok(JoinReply::WouldJoin { zone: "b".into() })), [1, 0, 1, 1, b'b']);
        assert_eq!(wire::encode(&TermsRequest { tag: TERMS_TAG, secret: [7; 32] }), [&[1][..], &[0xff; 32], &[7; 32]].concat());
        let unsettled = [(SettingKey::AnyRegion, SettingValue::Flag(true))].into();
        let terms = JoinTerms { certified_node: Some(NodeId(2)), has_settings: true, unsettled };
        assert_eq!(reply(&Ok(JoinReply::Terms(terms))), [1, 0, 3, 1, 2, 1, 1, 3, 0, 1]);
        assert_eq!(reply(&Err(JoinFailure::Passing("p".into()))), [1, 1, 0, 1, b'p']);
        assert_eq!(reply(&Err(JoinFailure::Refused("r".into()))), [1, 1, 1, 1, b'r']);
        let checked = JoinReply::WouldRejoin { note: Box::new(note.clone()), seeds: [(NodeId(1), "s".into())].into() };
        assert_eq!(reply(&Ok(checked)), [&[1, 0, 2][..], &wire::encode(&note)[1..], &[1, 1, 1, b's']].concat());
        let welcome = Welcome {
            node: NodeId(2),
            note: note.clone(),
            seeds: [(NodeId(1), "s".into())].into(),
            credentials: Credentials { access_key: "a".into(), secret_key: "k".into() },
            repair: Repair { after_minutes: 3, zone_after_minutes: Some(4), reclaim_after_seconds: 5, scrub_days: 6 },
            stand_ins: StandIns::FullParity,
            cluster_secret: vec![7],
            second_secret: Some(vec![8]),
            store_secret: vec![9],
        };
        let rest = [1, 1, 1, b's', 1, b'a', 1, b'k', 3, 1, 4, 5, 6, 1, 1, 7, 1, 1, 8, 1, 9];
        assert_eq!(reply(&Ok(JoinReply::Joined(Box::new(welcome)))), [&[1, 0, 0, 2][..], &wire::encode(&note)[1..], &rest].concat());
    }
}
