//! Routes for logins and tokens.

use crate::audit::{AuditedChange, ChangeAuthor};
use crate::call::{Call, Done, Outcome, Page, done};
use crate::fault::Fault;
use crate::schema::Schema::{Object, OneOf, Secret, Text, Whole};
use crate::schema::{COUNT, Fields, Schema, TEXTS};
use crate::session::{Claim, Credential, Rights};
use crate::state::ANSWER_WAIT;
use crate::{objects, sign_outs};
use control::directory::accounts::{KeyOwner, User};
use control::directory::roles::Role;
use keys::admin_token::AdminToken;
use protocol::NodeId;
use runtime::time::{now, wall_ms};
use serde::Serialize;
use std::time::Duration;

pub(super) const OPENED: Schema = Object(&[("token", Secret), ("expires_ms", COUNT)]);
pub(super) const SCOPE: (&str, Schema) = ("scope", OneOf(&["view", "admin"]));
pub(super) const TOKEN: Fields = &[("name", Text), SCOPE, ("created_ms", COUNT), ("expires_ms?", COUNT)];
pub(super) const NEW_TOKEN: Fields = &[("name", Text), SCOPE, ("expires_s?", Whole(1, 36_500 * 86_400))];
pub(super) const SESSION: Schema = Object(&[
    ("scope", OneOf(&["user", "view", "admin"])),
    ("name", Text),
    ("method", OneOf(&["link", "token", "key", "password", "sign-on"])),
    ("sign_on?", Text),
    ("expires_ms?", COUNT),
    ("now_ms", COUNT),
    ("node", COUNT),
    ("version", Text),
    ("region", Text),
    ("s3_url?", Text),
    ("store_flag?", TEXTS),
    ("account?", Text),
    ("account_name?", Text),
    ("user?", Text),
    ("role?", Text),
    ("policies?", TEXTS),
    ("keys?", TEXTS),
]);

#[derive(Serialize)]
pub(super) struct OpenedSession {
    token: String,
    expires_ms: u64,
}

#[derive(Serialize)]
pub(super) struct SessionAnswer {
    scope: &'static str,
    name: String,
    method: &'static str,
    sign_on: Option<String>,
    expires_ms: Option<u64>,
    /// A browser's own clock may be wrong.
    now_ms: u64,
    node: NodeId,
    version: &'static str,
    region: String,
    s3_url: Option<String>,
    /// Such as `--data` and its path. Only operators learn where the node's files are.
    store_flag: Option<[String; 2]>,
    /// For an operator these keys are absent.
    #[serde(flatten)]
    holder: Option<KeyHolder>,
}

/// The owner of the access key that logged in, or the role that a sign-on gave.
#[derive(Serialize)]
struct KeyHolder {
    /// That key first, then the owner's other keys.
    keys: Vec<String>,
    account: String,
    account_name: Option<String>,
    user: Option<String>,
    role: Option<String>,
    policies: Vec<String>,
}

#[derive(Serialize)]
pub(super) struct CreatedToken {
    token: String,
}

impl OpenedSession {
    /// A session of 12 hours, or until `ends_ms` if its credential ends sooner.
    pub(super) fn new(call: &Call, credential: Credential, ends_ms: Option<u64>) -> OpenedSession {
        let claim = Claim::begin(credential);
        OpenedSession { token: claim.sign(&call.state), expires_ms: claim.expires_ms.min(ends_ms.unwrap_or(u64::MAX)) }
    }
}

pub(super) async fn log_in(call: &Call) -> Outcome<OpenedSession> {
    let (gateway, logins) = (call.state.gateway()?, &call.state.logins);
    logins.admit(call.source, wall_ms())?;
    let Some(proof) = gateway.log_in(call.text("access_key").trim(), call.text("secret_key").trim()).await? else {
        // Not the claimed key: it may be a secret in the wrong field.
        ChangeAuthor::unknown(&call.state.audit, call.source).log("login", "failed with 403");
        return Err(Fault::forbidden("the access key or the secret key is wrong, or the key is disabled"));
    };
    logins.forgive(call.source);
    let name = format!("access key {}", proof.access_key());
    ChangeAuthor::user(&call.state.audit, name, call.source, Some(proof.access_key())).log("login", "done");
    Ok(OpenedSession::new(call, Credential::Key(proof), None))
}

/// A browser then keeps something that ends, in place of the token.
pub(super) async fn log_in_with_token(call: &Call) -> Outcome<OpenedSession> {
    let session = call.session();
    if session.id.is_some() {
        return Err(Fault::invalid("a session cannot begin another: send a stored token"));
    }
    session.change_author(&call.state, call.source).log("login", "done");
    Ok(OpenedSession::new(call, session.credential.clone(), session.credential_ends_ms))
}

pub(super) async fn log_out(call: &Call) -> Outcome<Done> {
    let session = call.session();
    let id = session.id.ok_or_else(|| Fault::invalid("a stored token is no session: `keepstone token remove` ends it"))?;
    call.state.logins.admit_change(&session.author(), wall_ms())?;
    let audited = AuditedChange::begin(session.change_author(&call.state, call.source), "logout".to_owned());
    let outcome = done(sign_outs::end(call.operator().control(), &session.realm(), id).await);
    audited.end(outcome.as_ref().map_or_else(|fault| fault.0, |_| http::StatusCode::OK));
    outcome
}

pub(super) async fn get_session(call: &Call) -> Outcome<SessionAnswer> {
    let session = call.session();
    let mut answer = SessionAnswer {
        scope: session.scope(),
        name: session.name.clone(),
        method: session.credential.method(),
        sign_on: session.credential.sign_on().map(str::to_owned),
        expires_ms: session.expires_ms,
        now_ms: wall_ms(),
        node: call.state.node,
        version: env!("CARGO_PKG_VERSION"),
        region: call.operator().founded().region.clone(),
        s3_url: objects::s3_url(call),
        store_flag: call.state.settings.store_flag.clone().filter(|_| !matches!(session.rights, Rights::User(_))),
        holder: None,
    };
    if let Rights::User(caller) = &session.rights {
        let (directory, account) =
            (call.operator().control().directory(now() + ANSWER_WAIT).await?, caller.account().expect("a key has an account"));
        let owner = directory.get::<KeyOwner>(&session.name);
        let user = owner.as_ref().and_then(|owner| directory.get::<User>(&owner.user_row()?));
        let others = directory.all::<KeyOwner>().into_iter().filter(|(key, other)| Some(other) == owner.as_ref() && *key != session.name);
        let role = session.credential.role().map(str::to_owned);
        let of_role =
            role.as_ref().and_then(|role| directory.get::<Role>(&Role::row_name(account, role))).map(|role| role.policies.clone());
        answer.holder = Some(KeyHolder {
            keys: role.is_none().then(|| session.name.clone()).into_iter().chain(others.map(|(key, _)| key)).collect(),
            account: account.to_string(),
            account_name: directory.account(account).map(|account| account.name.clone()),
            user: owner.and_then(|owner| owner.user.clone()),
            role,
            policies: user.map(|user| user.policies.clone()).or(of_role).unwrap_or_default(),
        });
    }
    Ok(answer)
}

pub(super) async fn list_tokens(call: &Call) -> Outcome<Page<AdminToken>> {
    Ok(call.page(call.operator().tokens(now() + ANSWER_WAIT).await?, |row| row.name.clone()))
}

pub(super) async fn create_token(call: &Call) -> Outcome<CreatedToken> {
    let (scope, lifetime) = (call.text("scope").parse().map_err(Fault::invalid)?, call.number("expires_s").map(Duration::from_secs));
    Ok(CreatedToken { token: call.operator().create_token(call.text("name"), scope, lifetime, now() + ANSWER_WAIT).await? })
}

pub(super) async fn remove_token(call: &Call) -> Outcome<Done> {
    done(call.operator().remove_token(call.text("token"), now() + ANSWER_WAIT).await)
}
