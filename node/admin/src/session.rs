//! Who makes a request. A bearer token is either stored, or a signed claim that is stored nowhere:
//!
//! ```text
//! token = base64url(claim as JSON) "." base64url(HMAC-SHA256(cluster secret, "keepstone admin claims 1" | cluster id | JSON))
//! ```
//!
//! Always holds:
//! - A claim holds no secret, and the S3 port accepts none.
//! - Only a link counts by itself. The key, role, stored token or login of any other claim is looked up at each use.
//! - No claim outlasts a [sign-out](crate::sign_outs) that this node knows of.
//! - A download ticket is no bearer token, and a bearer token no ticket.

use crate::audit::ChangeAuthor;
use crate::fault::Fault;
use crate::sign_outs::{self, SESSION_MS, SessionId};
use crate::state::{ANSWER_WAIT, State};
use access::Caller;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use control::Directory;
use gateway::admin::KeyProof;
use hmac::{Hmac, KeyInit, Mac};
use http::{HeaderMap, Request, StatusCode, header};
use keys::admin_token::{AdminScope, AdminToken};
use keys::operators::is_vouched;
use protocol::ClusterId;
use runtime::rpc::Secret;
use runtime::time::{now, wall_ms};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

const LINK_MS: u64 = 3_600_000;
/// How long a link waits to learn of its sign-out. It must work without a quorum.
const LINK_WAIT: Duration = Duration::from_secs(1);
const CLAIMS: &str = "keepstone admin claims 1";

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
    /// A key pair, or the ID token of a user that a role trusts.
    Key(KeyProof),
    Login(Login),
}

/// An operator that has shown a password or an ID token.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Login {
    pub name: String,
    pub scope: AdminScope,
    /// Names the row that gave the scope: see [`is_vouched`].
    pub voucher: String,
    /// After a sign-on: the provider's id of the user.
    pub subject: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Claim {
    pub credential: Credential,
    pub expires_ms: u64,
    /// Makes the claim a ticket for this bucket, key and query.
    pub download: Option<[String; 3]>,
    /// Of a ticket: the session that asked for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<SessionId>,
}

/// An authenticated caller.
pub(crate) struct Session {
    pub credential: Credential,
    pub rights: Rights,
    /// The token's or operator's name, the link's author, the access key, or `ROLE/SESSION`.
    pub name: String,
    pub expires_ms: Option<u64>,
    /// The end of the stored token, or of the role's session.
    pub credential_ends_ms: Option<u64>,
    /// `None` for a stored token that is sent itself.
    pub id: Option<SessionId>,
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
    pub(crate) fn scopes(self) -> &'static [&'static str] {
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
    pub(crate) fn of<Body>(request: &Request<Body>, source: IpAddr) -> Attempt {
        Attempt { source, line: format!("{} {}", request.method(), request.uri().path()) }
    }

    /// `session` is `None` if the token is not valid.
    pub(crate) fn log_refusal(&self, state: &State, session: Option<&Session>, fault: &Fault) {
        let author =
            session.map_or_else(|| ChangeAuthor::unknown(&state.audit, self.source), |session| session.change_author(state, self.source));
        state.refusals.log(&author, &self.line, fault.0);
    }
}

/// A link that logs in. Browsers send no fragment to a server. `None` if the port is off.
pub(crate) fn link(state: &State, scope: AdminScope, author: &str) -> Option<String> {
    let credential = Credential::Link { scope, author: format!("{author:.200}") };
    Some(format!("{}/#token={}", state.url.as_ref()?, Claim::begin(credential).sign(state)))
}

impl Session {
    /// The holder of the request's bearer token, or 401; 403 unless it belongs to `audience`. A token that is refused is audited.
    pub(crate) async fn admit(state: &State, attempt: &Attempt, headers: &HeaderMap, audience: Audience) -> Result<Session, Fault> {
        let session = Session::of_request(state, headers).await.inspect_err(|fault| {
            if fault.0 == StatusCode::UNAUTHORIZED && headers.contains_key(header::AUTHORIZATION) {
                attempt.log_refusal(state, None, fault);
            }
        })?;
        session.require(audience).inspect_err(|fault| attempt.log_refusal(state, Some(&session), fault))?;
        Ok(session)
    }

    async fn of_request(state: &State, headers: &HeaderMap) -> Result<Session, Fault> {
        let given = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
        let Some(token) = given.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")).map(|(_, token)| token.trim()) else {
            let advice = "this port needs the header `Authorization: Bearer TOKEN`: see `keepstone token create`. S3 has another port";
            return Err(Fault(StatusCode::UNAUTHORIZED, advice.to_owned()));
        };
        if token.starts_with(AdminToken::PREFIX) {
            return Session::of(state, Credential::Stored(AdminToken::row_name(token)), None, None).await;
        }
        let claim = Claim::open(state, token).filter(|claim| claim.download.is_none()).ok_or_else(ended)?;
        let issued_ms = claim.expires_ms.saturating_sub(claim.credential.session_ms());
        // A claim has only one spelling that opens.
        let id = SessionId { issued_ms, digest: *Sha256::digest(token)[..].first_chunk().expect("32 bytes") };
        Session::of(state, claim.credential, Some(claim.expires_ms), Some(id)).await
    }

    /// The holder of a download ticket and what it may fetch, or 401.
    pub(crate) async fn of_ticket(state: &State, ticket: &str) -> Result<(Session, [String; 3]), Fault> {
        let Some(Claim { credential, expires_ms, download: Some(download), session }) = Claim::open(state, ticket) else {
            return Err(Fault(StatusCode::UNAUTHORIZED, "this download link has expired: start the download again".to_owned()));
        };
        Ok((Session::of(state, credential, Some(expires_ms), session).await?, download))
    }

    async fn of(state: &State, credential: Credential, expires_ms: Option<u64>, id: Option<SessionId>) -> Result<Session, Fault> {
        let control = state.operator.control();
        let (rights, name, credential_ends_ms) = match &credential {
            Credential::Link { scope, author } => (Rights::Operator(*scope), author.clone(), None),
            Credential::Stored(row) => {
                let token = look_up(control, |directory| AdminToken::valid(directory, row)).await?.ok_or_else(ended)?;
                (Rights::Operator(token.scope), token.name.clone(), token.expires_ms)
            }
            Credential::Key(proof) => {
                let holder = state.gateway()?.holder(proof).await?.ok_or_else(ended)?;
                (Rights::User(holder), proof.access_key().to_owned(), proof.role().map(|(_, ends_ms)| ends_ms))
            }
            Credential::Login(Login { name, scope, voucher, .. }) => {
                look_up(control, |directory| is_vouched(directory, voucher).then_some(())).await?.ok_or_else(ended)?;
                (Rights::Operator(*scope), name.clone(), None)
            }
        };
        let expires_ms = expires_ms.into_iter().chain(credential_ends_ms).min();
        let session = Session { credential, rights, name, expires_ms, credential_ends_ms, id };
        let Some(id) = id else { return Ok(session) };
        let directory = match session.credential {
            Credential::Link { .. } => control.directory(now() + LINK_WAIT).await.ok().or_else(|| control.last_directory()),
            _ => Some(control.directory(now() + ANSWER_WAIT).await.map_err(unchecked)?),
        };
        if directory.is_some_and(|directory| sign_outs::has_ended(&directory, &session.realm(), id)) { Err(ended()) } else { Ok(session) }
    }

    /// Whose sign-outs are kept together: the operators of one scope, or the users of one account.
    pub(crate) fn realm(&self) -> String {
        match &self.rights {
            Rights::Operator(scope) => scope.name().to_owned(),
            Rights::User(caller) => caller.account().expect("a user has an account").to_string(),
        }
    }

    pub(crate) fn scope(&self) -> &'static str {
        match self.rights {
            Rights::Operator(scope) => scope.name(),
            Rights::User(_) => "user",
        }
    }

    /// 403 unless the caller belongs to `audience`.
    pub(crate) fn require(&self, audience: Audience) -> Result<(), Fault> {
        if audience.scopes().contains(&self.scope()) {
            return Ok(());
        }
        Err(Fault::forbidden(&format!("this needs the scope {}, and the token has {}", audience.scopes().join(" or "), self.scope())))
    }

    /// It as the author of a change that comes from `source`.
    pub(crate) fn change_author(&self, state: &State, source: IpAddr) -> ChangeAuthor {
        match &self.credential {
            Credential::Key(proof) => {
                ChangeAuthor::user(&state.audit, self.author(), source, proof.role().is_none().then(|| proof.access_key()))
            }
            Credential::Link { .. } | Credential::Stored(_) | Credential::Login(_) => {
                ChangeAuthor::operator(&state.audit, self.author(), source)
            }
        }
    }

    /// What the audit log calls it.
    pub(crate) fn author(&self) -> String {
        match &self.credential {
            Credential::Link { .. } => format!("console link of {}", self.name),
            Credential::Stored(_) => format!("token {}", self.name),
            Credential::Key(proof) if proof.role().is_some() => format!("role {}/{}", self.realm(), self.name),
            Credential::Key(_) => format!("access key {}", self.name),
            Credential::Login(Login { subject: None, .. }) => format!("operator {}", self.name),
            Credential::Login(Login { subject: Some(subject), .. }) => {
                signed_on_author(self.credential.sign_on().unwrap_or_default(), &self.name, subject)
            }
        }
    }
}

/// What the audit log calls the user of a sign-on.
pub(crate) fn signed_on_author(sign_on: &str, name: &str, subject: &str) -> String {
    format!("sign-on {sign_on} user {name} subject {subject}")
}

impl Credential {
    /// How the caller has signed in.
    pub(crate) fn method(&self) -> &'static str {
        match self {
            _ if self.sign_on().is_some() => "sign-on",
            Credential::Link { .. } => "link",
            Credential::Stored(_) => "token",
            Credential::Key(_) => "key",
            Credential::Login(_) => "password",
        }
    }

    /// The name of the sign-on that the caller came through.
    pub(crate) fn sign_on(&self) -> Option<&str> {
        let voucher = match self {
            Credential::Key(proof) => proof.voucher()?,
            Credential::Login(Login { voucher, subject: Some(_), .. }) => voucher.as_str(),
            _ => return None,
        };
        voucher.split('/').nth(1)
    }

    /// The name of the role that a sign-on gave.
    pub(crate) fn role(&self) -> Option<&str> {
        let Credential::Key(proof) = self else { return None };
        Some(proof.role()?.0)
    }

    fn session_ms(&self) -> u64 {
        if matches!(self, Credential::Link { .. }) { LINK_MS } else { SESSION_MS }
    }
}

/// What `find` sees in the directory. 503 while no right may be derived from that.
async fn look_up<T>(control: &control::Client, find: impl Fn(&Directory) -> Option<T>) -> Result<Option<T>, Fault> {
    let mut directory = control.directory(now() + ANSWER_WAIT).await.map_err(unchecked)?;
    if find(&directory).is_none() {
        // It may be newer than the copy. Concurrent callers share one query.
        directory = control.directory_now(now() + ANSWER_WAIT).await.map_err(unchecked)?;
    }
    directory.trusted().map(|()| find(&directory)).map_err(unchecked)
}

/// No details: the client is not authenticated yet.
pub(crate) fn unchecked(_: control::Error) -> Fault {
    Fault::unavailable("logins and stored tokens cannot be checked now: see `keepstone status`. A link from `keepstone console` works")
}

fn ended() -> Fault {
    Fault(StatusCode::UNAUTHORIZED, "the token is unknown or has ended: log in again, or run `keepstone console`".to_owned())
}

impl Claim {
    /// A session that begins now.
    pub(crate) fn begin(credential: Credential) -> Claim {
        Claim { expires_ms: wall_ms() + credential.session_ms(), credential, download: None, session: None }
    }

    pub(crate) fn sign(&self, state: &State) -> String {
        sign(state, CLAIMS, self)
    }

    fn open(state: &State, token: &str) -> Option<Claim> {
        open::<Claim>(state, CLAIMS, token).filter(|claim| claim.lasts_at(wall_ms()))
    }

    fn lasts_at(&self, now_ms: u64) -> bool {
        now_ms < self.expires_ms
    }
}

/// `value`, so that any node can [`open`] it under the same `label`. Its holder can read it.
pub(crate) fn sign(state: &State, label: &str, value: &impl Serialize) -> String {
    sign_with(mac(&state.secrets.borrow().cluster, label, state.operator.founded().map.cluster), value)
}

/// `None` unless a node has signed `token` under `label`.
pub(crate) fn open<T: DeserializeOwned>(state: &State, label: &str, token: &str) -> Option<T> {
    let (secrets, cluster) = (state.secrets.borrow(), state.operator.founded().map.cluster);
    std::iter::once(&secrets.cluster).chain(&secrets.second).find_map(|secret| open_with(mac(secret, label, cluster), token))
}

fn sign_with(mac: Hmac<Sha256>, value: &impl Serialize) -> String {
    let json = serde_json::to_vec(value).expect("text and numbers");
    format!("{}.{}", URL_SAFE_NO_PAD.encode(&json), URL_SAFE_NO_PAD.encode(mac.chain_update(&json).finalize().into_bytes()))
}

fn open_with<T: DeserializeOwned>(mac: Hmac<Sha256>, token: &str) -> Option<T> {
    let (json, signature) = token.split_once('.')?;
    let json = URL_SAFE_NO_PAD.decode(json).ok()?;
    mac.chain_update(&json).verify_slice(&URL_SAFE_NO_PAD.decode(signature).ok()?).ok()?;
    serde_json::from_slice(&json).ok()
}

fn mac(secret: &Secret, label: &str, cluster: ClusterId) -> Hmac<Sha256> {
    let mac = Hmac::<Sha256>::new_from_slice(&secret.0).expect("HMAC takes keys of any length");
    mac.chain_update(label).chain_update(cluster.0.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_opens_only_unchanged_and_for_its_own_cluster_and_use() {
        let keyed = |secret: &str, label, cluster| mac(&Secret(secret.as_bytes().into()), label, ClusterId(cluster));
        let opens = |secret, label, cluster, token: &str| open_with::<Claim>(keyed(secret, label, cluster), token).is_some();
        let credential = Credential::Link { scope: AdminScope::View, author: "ann".into() };
        let claim = Claim { credential, expires_ms: 9, download: None, session: None };
        let released = r#"{"credential":{"Link":{"scope":"view","author":"ann"}},"expires_ms":9,"download":null}"#;
        assert_eq!(serde_json::to_string(&claim).unwrap(), released);
        assert!(claim.lasts_at(8) && !claim.lasts_at(9));
        let token = sign_with(keyed("s", CLAIMS, 1), &claim);
        assert!(opens("s", CLAIMS, 1, &token) && !opens("s", CLAIMS, 1, &format!("{token}=")));
        assert!(!opens("s", "other", 1, &token) && !opens("s", CLAIMS, 2, &token) && !opens("t", CLAIMS, 1, &token));
        for at in 0..token.len() {
            let changed = format!("{}{}{}", &token[..at], if &token[at..=at] == "A" { "B" } else { "A" }, &token[at + 1..]);
            assert!(!opens("s", CLAIMS, 1, &changed) && !opens("s", CLAIMS, 1, &token[..at]), "{at}");
        }
    }
}
