//! Routes for logins and tokens.

use crate::call::{Call, Done, Outcome, Page, done};
use crate::fault::Fault;
use crate::schema::Schema::{Object, OneOf, Text, Whole};
use crate::schema::{COUNT, Fields, Schema, TEXTS};
use crate::session::{Claim, Credential, Rights};
use crate::state::soon;
use crate::{audit, objects};
use gateway::admin::AdminToken;
use placement::accounts::{KeyOwner, User};
use protocol::NodeId;
use runtime::time::wall_ms;
use serde::Serialize;
use std::time::Duration;

const SESSION_MS: u64 = 12 * 3_600_000;
const SCOPE: (&str, Schema) = ("scope", OneOf(&["view", "admin"]));
pub const TOKEN: Fields = &[("name", Text), SCOPE, ("created_ms", COUNT), ("expires_ms?", COUNT)];
pub const NEW_TOKEN: Fields = &[("name", Text), SCOPE, ("expires_s?", Whole(1, 36_500 * 86_400))];
pub const SESSION: Schema = Object(&[
    ("scope", OneOf(&["user", "view", "admin"])),
    ("name", Text),
    ("expires_ms?", COUNT),
    ("node", COUNT),
    ("version", Text),
    ("region", Text),
    ("s3_url?", Text),
    ("account?", Text),
    ("account_name?", Text),
    ("user?", Text),
    ("policies?", TEXTS),
    ("keys?", TEXTS),
]);

#[derive(Serialize)]
pub struct OpenedSession {
    token: String,
    expires_ms: u64,
}

#[derive(Serialize)]
pub struct SessionAnswer {
    scope: &'static str,
    name: String,
    expires_ms: Option<u64>,
    node: NodeId,
    version: &'static str,
    region: String,
    s3_url: Option<String>,
    /// For an operator these keys are absent.
    #[serde(flatten)]
    holder: Option<KeyHolder>,
}

/// The owner of the access key that logged in.
#[derive(Serialize)]
struct KeyHolder {
    /// That key first, then the owner's other keys.
    keys: Vec<String>,
    account: String,
    account_name: Option<String>,
    user: Option<String>,
    policies: Vec<String>,
}

#[derive(Serialize)]
pub struct CreatedToken {
    token: String,
}

pub async fn log_in(call: &Call) -> Outcome<OpenedSession> {
    let (gateway, logins) = (call.state.gateway()?, &call.state.logins);
    if !logins.admit(call.source, wall_ms()) {
        return Err(Fault(http::StatusCode::TOO_MANY_REQUESTS, "too many logins from this address have failed: wait a minute".to_owned()));
    }
    let Some(proof) = gateway.log_in(call.text("access_key").trim(), call.text("secret_key").trim()).await? else {
        // Not the claimed key: it may be a secret in the wrong field.
        audit::log(audit::UNKNOWN, &call.source.to_string(), "login", "failed with 403");
        return Err(Fault::forbidden("the access key or the secret key is wrong, or the key is disabled"));
    };
    logins.forgive(call.source);
    audit::log(&format!("access key {}", proof.access_key()), &call.source.to_string(), "login", "done");
    let claim = Claim { credential: Credential::Key(proof), expires_ms: wall_ms() + SESSION_MS, download: None };
    Ok(OpenedSession { token: claim.sign(&call.state), expires_ms: claim.expires_ms })
}

pub async fn get_session(call: &Call) -> Outcome<SessionAnswer> {
    let session = call.session();
    let mut answer = SessionAnswer {
        scope: session.scope(),
        name: session.name.clone(),
        expires_ms: session.expires_ms,
        node: call.state.node,
        version: env!("CARGO_PKG_VERSION"),
        region: call.operator().founded().region.clone(),
        s3_url: objects::s3_url(call),
        holder: None,
    };
    if let Rights::User(caller) = &session.rights {
        let (directory, account) = (call.operator().placement().directory(soon()).await?, caller.account().expect("a key has an account"));
        let owner = directory.get::<KeyOwner>(&session.name);
        let user = owner.as_ref().and_then(|owner| directory.get::<User>(&owner.user_row()?));
        let others = directory.all::<KeyOwner>().into_iter().filter(|(key, other)| Some(other) == owner.as_ref() && *key != session.name);
        answer.holder = Some(KeyHolder {
            keys: std::iter::once(session.name.clone()).chain(others.map(|(key, _)| key)).collect(),
            account: account.to_string(),
            account_name: directory.account(account).map(|account| account.name.clone()),
            user: owner.and_then(|owner| owner.user.clone()),
            policies: user.map(|user| user.policies.clone()).unwrap_or_default(),
        });
    }
    Ok(answer)
}

pub async fn list_tokens(call: &Call) -> Outcome<Page<AdminToken>> {
    Ok(call.page(call.operator().tokens(soon()).await?, |row| row.name.clone()))
}

pub async fn create_token(call: &Call) -> Outcome<CreatedToken> {
    let (scope, lifetime) = (call.text("scope").parse().map_err(Fault::invalid)?, call.number("expires_s").map(Duration::from_secs));
    Ok(CreatedToken { token: call.operator().create_token(call.text("name"), scope, lifetime, soon()).await? })
}

pub async fn remove_token(call: &Call) -> Outcome<Done> {
    done(call.operator().remove_token(call.text("token"), soon()).await)
}
