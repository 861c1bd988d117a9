//! Who makes a request. A bearer token is either stored, or a signed claim that is stored nowhere:
//!
//! ```text
//! token = base64url(claim as JSON) "." base64url(HMAC-SHA256(cluster secret, "keepstone admin claims 1" | cluster id | JSON))
//! ```
//!
//! Always holds:
//! - A claim holds no secret, and the S3 port accepts none.
//! - A user's claim and a download ticket hold no rights. Their key or stored token is looked up at each use.
//! - A download ticket is no bearer token, and a bearer token no ticket.

use crate::audit;
use crate::fault::Fault;
use crate::state::{State, soon};
use access::Caller;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use gateway::admin::{AdminScope, AdminToken, KeyProof};
use hmac::{Hmac, KeyInit, Mac};
use http::{HeaderMap, Request, StatusCode, header};
use protocol::ClusterId;
use runtime::rpc::Secret;
use runtime::time::wall_ms;
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use std::net::IpAddr;
use std::sync::Arc;

const LINK_MS: u64 = 3_600_000;

/// What a caller has shown.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Credential {
    /// The cluster secret, through `keepstone console`.
    Link {
        scope: AdminScope,
        author: String,
    },
    /// The stored token with this row.
    Stored(String),
    Key(KeyProof),
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Claim {
    pub credential: Credential,
    pub expires_ms: u64,
    /// Makes the claim a ticket for this bucket, key and query.
    pub download: Option<[String; 3]>,
}

/// An authenticated caller.
pub(crate) struct Session {
    pub credential: Credential,
    pub rights: Rights,
    /// The token's name, the link's author, or the access key.
    pub name: String,
    pub expires_ms: Option<u64>,
}

pub(crate) enum Rights {
    Operator(AdminScope),
    User(Arc<Caller>),
}

/// Who may use a route.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Audience {
    /// It needs no token.
    Public,
    Any,
    /// Those that may reach objects: users and admins.
    Objects,
    View,
    Admin,
}

impl Audience {
    pub fn scopes(self) -> &'static [&'static str] {
        match self {
            Audience::Public | Audience::Any => &["user", "view", "admin"],
            Audience::Objects => &["user", "admin"],
            Audience::View => &["view", "admin"],
            Audience::Admin => &["admin"],
        }
    }
}

/// What the audit log says of a request that is refused.
pub(crate) struct Attempt {
    source: IpAddr,
    /// Method and path. The query and the body are left out: they are unchecked, and may hold a secret.
    line: String,
}

impl Attempt {
    pub fn of<Body>(request: &Request<Body>, source: IpAddr) -> Attempt {
        Attempt { source, line: format!("{} {}", request.method(), request.uri().path()) }
    }

    pub fn log_refusal(&self, state: &State, author: &str, fault: &Fault) {
        state.refusals.log(author, self.source, &self.line, fault.0);
    }
}

/// A link that logs in. Browsers send no fragment to a server. `None` if the port is off.
pub(crate) fn link(state: &State, scope: AdminScope, author: &str) -> Option<String> {
    let credential = Credential::Link { scope, author: format!("{author:.200}") };
    Some(format!("{}/#token={}", state.url.as_ref()?, Claim { credential, expires_ms: wall_ms() + LINK_MS, download: None }.sign(state)))
}

impl Session {
    /// The holder of the request's bearer token, or 401; 403 unless it belongs to `audience`. A token that is refused is audited.
    pub async fn admit(state: &State, attempt: &Attempt, headers: &HeaderMap, audience: Audience) -> Result<Session, Fault> {
        let session = Session::of_request(state, headers).await.inspect_err(|fault| {
            if fault.0 == StatusCode::UNAUTHORIZED && headers.contains_key(header::AUTHORIZATION) {
                attempt.log_refusal(state, audit::UNKNOWN, fault);
            }
        })?;
        session.require(audience).inspect_err(|fault| attempt.log_refusal(state, &session.author(), fault))?;
        Ok(session)
    }

    async fn of_request(state: &State, headers: &HeaderMap) -> Result<Session, Fault> {
        let given = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
        let Some(token) = given.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")).map(|(_, token)| token.trim()) else {
            let advice = "this port needs the header `Authorization: Bearer TOKEN`: see `keepstone token create`. S3 has another port";
            return Err(Fault(StatusCode::UNAUTHORIZED, advice.to_owned()));
        };
        if token.starts_with(AdminToken::PREFIX) {
            return Session::of(state, Credential::Stored(AdminToken::row_name(token)), None).await;
        }
        let claim = Claim::open(state, token).filter(|claim| claim.download.is_none()).ok_or_else(ended)?;
        Session::of(state, claim.credential, Some(claim.expires_ms)).await
    }

    /// The holder of a download ticket and what it may fetch, or 401.
    pub async fn of_ticket(state: &State, ticket: &str) -> Result<(Session, [String; 3]), Fault> {
        let Some(Claim { credential, expires_ms, download: Some(download) }) = Claim::open(state, ticket) else {
            return Err(Fault(StatusCode::UNAUTHORIZED, "this download link has expired: start the download again".to_owned()));
        };
        Ok((Session::of(state, credential, Some(expires_ms)).await?, download))
    }

    async fn of(state: &State, credential: Credential, expires_ms: Option<u64>) -> Result<Session, Fault> {
        let (rights, name, expires_ms) = match &credential {
            Credential::Link { scope, author } => (Rights::Operator(*scope), author.clone(), expires_ms),
            Credential::Stored(row) => {
                // No details: the client is not authenticated yet.
                let advice = "stored tokens cannot be checked now: see `keepstone status`. A link from `keepstone console` works";
                let token =
                    fetch_token(state.operator.placement(), row).await.map_err(|_| Fault::unavailable(advice))?.ok_or_else(ended)?;
                (Rights::Operator(token.scope), token.name.clone(), token.expires_ms)
            }
            Credential::Key(proof) => {
                (Rights::User(state.gateway()?.holder(proof).await?.ok_or_else(ended)?), proof.access_key().to_owned(), expires_ms)
            }
        };
        Ok(Session { credential, rights, name, expires_ms })
    }

    pub fn scope(&self) -> &'static str {
        match self.rights {
            Rights::Operator(scope) => scope.name(),
            Rights::User(_) => "user",
        }
    }

    /// 403 unless the caller belongs to `audience`.
    pub fn require(&self, audience: Audience) -> Result<(), Fault> {
        if audience.scopes().contains(&self.scope()) {
            return Ok(());
        }
        Err(Fault::forbidden(&format!("this needs the scope {}, and the token has {}", audience.scopes().join(" or "), self.scope())))
    }

    /// What the audit log calls it.
    pub fn author(&self) -> String {
        let kind = match self.credential {
            Credential::Link { .. } => "console link of",
            Credential::Stored(_) => "token",
            Credential::Key(_) => "access key",
        };
        format!("{kind} {}", self.name)
    }
}

async fn fetch_token(placement: &placement::Client, row: &str) -> Result<Option<Arc<AdminToken>>, placement::Error> {
    let mut directory = placement.directory(soon()).await?;
    if directory.get::<AdminToken>(row).is_none() {
        // It may be newer than the copy. Concurrent callers share one query.
        directory = placement.directory_now(soon()).await?;
    }
    directory.trusted().map(|()| AdminToken::valid(&directory, row))
}

fn ended() -> Fault {
    Fault(StatusCode::UNAUTHORIZED, "the token is unknown or has ended: log in again, or run `keepstone console`".to_owned())
}

impl Claim {
    pub fn sign(&self, state: &State) -> String {
        self.sign_with(&state.secrets.borrow().cluster, state.operator.founded().map.cluster)
    }

    fn open(state: &State, token: &str) -> Option<Claim> {
        let (secrets, cluster) = (state.secrets.borrow(), state.operator.founded().map.cluster);
        std::iter::once(&secrets.cluster).chain(&secrets.second).find_map(|secret| Claim::open_with(secret, cluster, token, wall_ms()))
    }

    fn sign_with(&self, secret: &Secret, cluster: ClusterId) -> String {
        let json = serde_json::to_vec(self).expect("text and numbers");
        format!("{}.{}", URL_SAFE_NO_PAD.encode(&json), URL_SAFE_NO_PAD.encode(mac(secret, cluster, &json).finalize().into_bytes()))
    }

    fn open_with(secret: &Secret, cluster: ClusterId, token: &str, now_ms: u64) -> Option<Claim> {
        let (json, signature) = token.split_once('.')?;
        let json = URL_SAFE_NO_PAD.decode(json).ok()?;
        mac(secret, cluster, &json).verify_slice(&URL_SAFE_NO_PAD.decode(signature).ok()?).ok()?;
        serde_json::from_slice::<Claim>(&json).ok().filter(|claim| now_ms < claim.expires_ms)
    }
}

fn mac(secret: &Secret, cluster: ClusterId, json: &[u8]) -> Hmac<Sha256> {
    let mac = Hmac::<Sha256>::new_from_slice(&secret.0).expect("HMAC takes keys of any length");
    mac.chain_update(b"keepstone admin claims 1").chain_update(cluster.0.to_be_bytes()).chain_update(json)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_opens_only_unchanged_in_its_own_cluster_and_before_its_end() {
        let secret = |text: &str| Secret(text.as_bytes().into());
        let opens = |text, cluster, token: &str, now_ms| Claim::open_with(&secret(text), ClusterId(cluster), token, now_ms).is_some();
        let credential = Credential::Link { scope: AdminScope::View, author: "ann".into() };
        let token = Claim { credential, expires_ms: 9, download: None }.sign_with(&secret("s"), ClusterId(1));
        assert!(opens("s", 1, &token, 8));
        assert!(!opens("s", 1, &token, 9) && !opens("s", 2, &token, 8) && !opens("t", 1, &token, 8));
        for at in 0..token.len() {
            let changed = format!("{}{}{}", &token[..at], if &token[at..=at] == "A" { "B" } else { "A" }, &token[at + 1..]);
            assert!(!opens("s", 1, &changed, 8) && !opens("s", 1, &token[..at], 8), "{at}");
        }
    }
}
