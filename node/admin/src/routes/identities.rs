//! Routes for users and their access keys.

use crate::call::{Call, Done, Outcome, Page, done};
use crate::fault::Fault;
use crate::schema::Schema::{Flag, Text, Whole};
use crate::schema::{COUNT, Fields, TEXTS};
use crate::state::ANSWER_WAIT;
use control::directory::iam::KeyExpiry;
use node_operator::answers::{AccessKeyRow, KeyPair, UserRow};
use node_operator::operator::{KeyRights, RequestedOwner};
use runtime::time::{now, wall_ms};
use std::collections::BTreeMap;

pub(super) const USER: Fields = &[("account", Text), ("name", Text), ("id", Text), ("policies", TEXTS), ("keys", TEXTS)];
pub(super) const IDENTITY: Fields = &[
    ("access_key", Text),
    ("name", Text),
    ("enabled", Flag),
    ("created_ms", COUNT),
    ("generation", COUNT),
    ("account?", Text),
    ("user?", Text),
    ("policies", TEXTS),
    ("expires_ms?", COUNT),
    ("description?", Text),
    ("last_used_ms?", COUNT),
    ("last_used_service?", Text),
    ("last_use_known?", Flag),
    ("service_account?", Text),
];
pub(super) const NEW_IDENTITY: Fields = &[
    ("name?", Text),
    ("description?", Text),
    ("account?", Text),
    ("root?", Flag),
    ("user?", Text),
    ("policies?", TEXTS),
    ("expires_s?", Whole(1, 36_500 * 86_400)),
];

pub(super) async fn list_users(call: &Call) -> Outcome<Page<UserRow>> {
    let users = call.operator().users(now() + ANSWER_WAIT).await?;
    Ok(call.page(users.into_iter().map(UserRow::from), |row| format!("{}/{}", row.name, row.account)))
}

pub(super) async fn remove_user(call: &Call) -> Outcome<Done> {
    done(call.operator().remove_user(call.account().await?, call.text("user"), now() + ANSWER_WAIT).await)
}

pub(super) async fn list_identities(call: &Call) -> Outcome<Page<AccessKeyRow>> {
    let identities = call.operator().identities(now() + ANSWER_WAIT).await?.0;
    let rights: BTreeMap<String, KeyRights> =
        call.operator().accounts(now() + ANSWER_WAIT).await?.into_iter().flat_map(|listed| listed.keys).collect();
    let directory = call.operator().control().directory_now(now() + ANSWER_WAIT).await?;
    let uses = call.operator().control().last_key_uses(None, now() + ANSWER_WAIT).await?;
    let rows = identities.into_iter().map(|identity| {
        let rights = rights.get(&identity.access_key);
        AccessKeyRow::new(identity, rights).with_details(&directory, uses.as_ref())
    });
    Ok(call.page(rows, |row| row.access_key.clone()))
}

pub(super) async fn create_identity(call: &Call) -> Outcome<KeyPair> {
    let [account, user] = ["account", "user"].map(|name| call.optional(name).map(str::to_owned));
    let owner = RequestedOwner { account, root: call.flag("root"), user, policies: call.texts("policies") };
    let (name, description) = (call.text("name"), call.text("description"));
    let expiry = KeyExpiry { at_ms: call.number("expires_s").map(|lifetime_s| wall_ms() + lifetime_s * 1000) };
    Ok(KeyPair::from(&call.operator().create_described_identity(name, description, expiry, owner, ANSWER_WAIT).await?))
}

pub(super) async fn change_identity(call: &Call) -> Outcome<Done> {
    done(call.operator().set_identity_enabled(stored_key(call).await?, call.flag("enabled"), now() + ANSWER_WAIT).await)
}

pub(super) async fn describe_identity(call: &Call) -> Outcome<Done> {
    done(call.operator().describe_identity(stored_key(call).await?, call.text("description"), now() + ANSWER_WAIT).await)
}

pub(super) async fn remove_identity(call: &Call) -> Outcome<Done> {
    done(call.operator().remove_identity(stored_key(call).await?, now() + ANSWER_WAIT).await)
}

pub(super) async fn rotate_identity(call: &Call) -> Outcome<KeyPair> {
    Ok(KeyPair::from(&call.operator().rotate_identity(stored_key(call).await?, now() + ANSWER_WAIT).await?))
}

pub(super) async fn restrict_identity(call: &Call) -> Outcome<Done> {
    let policies = call.texts("policies").unwrap_or_default();
    done(call.operator().restrict_identity(stored_key(call).await?, call.optional("user"), &policies, now() + ANSWER_WAIT).await)
}

pub(super) async fn end_identity_sessions(call: &Call) -> Outcome<Done> {
    let access_key = call.text("access_key");
    let is_root_key = call.is_root_key(access_key).await?;
    done(call.operator().end_identity_sessions(access_key, is_root_key, now() + ANSWER_WAIT).await)
}

async fn stored_key(call: &Call) -> Result<&str, Fault> {
    let access_key = call.text("access_key");
    if call.is_root_key(access_key).await? {
        return Err(Fault::invalid("this is the root key: only `keepstone access-key rotate` or an edit of a credentials file changes it"));
    }
    Ok(access_key)
}
