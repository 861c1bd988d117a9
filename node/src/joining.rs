//! How a machine joins a cluster by invitation. This file is the newcomer's side.
//!
//! Always holds: the nonce is durable before the cluster sees it. So a repeated join gets the same node id, and a wiped machine gets a new
//! one. Drives are not part of a join: the running node [adds](crate::addition) them.

mod admission;
mod token;

pub(crate) use admission::Admissions;
pub use token::Token;

use crate::config::{Credentials, Encryption, Repair};
use crate::founding_note;
use crate::map_note::MapNote;
use crate::secrets::Secrets;
use placement::stand_in::StandIns;
use protocol::{NodeId, wire};
use runtime::disk::{self, Disk};
use runtime::io::{AsyncReadExt, AsyncWriteExt};
use runtime::net::TcpListener;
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

#[derive(Serialize, Deserialize)]
enum JoinReply {
    Joined(Box<Welcome>),
    WouldJoin { zone: String },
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
        Secrets { cluster: secret(&self.cluster_secret), second, store: secret(&self.store_secret), encryption: Encryption::Require }
    }
}

/// Enters the map, and writes the note `map` into the state folder. No attempt begins after `deadline`. After an error or a crash, call it
/// again with the same `state`.
pub async fn join(token: &Token, applicant: &Applicant, state: &Arc<dyn Disk>, deadline: Instant) -> Result<Welcome, String> {
    let (noted, drawn) = (state.clone(), new_nonce());
    let nonce = disk::run(state, move || {
        let nonce = founding_note::read_named(&noted, NONCE_NOTE)?.unwrap_or(drawn);
        // Also one that was read: its process may have died before the sync.
        founding_note::keep_named(&noted, NONCE_NOTE, &nonce).map(|()| nonce)
    });
    let nonce = nonce.await.map_err(|error| error.to_string())?;
    let request = JoinRequest { secret: token.secret, nonce, applicant: applicant.clone(), dry_run: false };
    let JoinReply::Joined(welcome) = send(token, &request, deadline).await? else { return Err("the cluster sent no node id".to_owned()) };
    welcome.note.keep(state).await.map_err(|error| error.to_string())?;
    Ok(*welcome)
}

/// Checks the invitation and the address as [`join`] does, and returns the zone. Changes nothing.
pub async fn check(token: &Token, applicant: &Applicant, deadline: Instant) -> Result<String, String> {
    let request = JoinRequest { secret: token.secret, nonce: new_nonce(), applicant: applicant.clone(), dry_run: true };
    match send(token, &request, deadline).await? {
        JoinReply::WouldJoin { zone } => Ok(zone),
        JoinReply::Joined(_) => Err("the cluster took the check for a join".to_owned()),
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

async fn ask_each(token: &Token, request: &JoinRequest, deadline: Instant) -> Result<JoinReply, String> {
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
