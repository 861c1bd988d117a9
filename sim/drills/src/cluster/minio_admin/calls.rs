//! Sends the model's changes and questions to the store: as calls of the admin API or IAM, as the operator's commands, and as S3 requests.
//!
//! Always holds: a function makes one try. It fails if the outcome is unknown, and a refusal is an answer.

use super::model::{ALL, AccountUpdate, Change, GROUP_POLICY, LIST, READ, Rights, Sender, WRITE};
use crate::cluster::BUCKET;
use crate::cluster::backup::soon;
use crate::{Verdict, done};
use access::AccountId;
use bytes::Bytes;
use jepsen_like::s3::{Client, Credentials, Error, Request, Tamper};
use node_admin::minio_bodies;
use node_operator::operator::Operator;
use serde_json::{Value, json};
use sim::cluster::Site;
use std::collections::BTreeSet;

/// The object that [`READ`] is tried on.
pub(super) const KEY: &str = "object";
const GROUP: &str = "team";

/// The body of a success, or the status of a refusal.
pub(super) type CallAnswer = Result<Bytes, u16>;

/// Whether the store has accepted `change`.
pub(super) async fn send(client: &Client, operator: &Operator, sender: &Sender, change: &Change) -> Result<bool, String> {
    let outcome = match (sender, change) {
        (Sender::Key(pair), _) => return Ok(call(client, pair, &admin_request(pair, change)).await?.is_ok()),
        (Sender::Root, _) => return Ok(call(client, &root(), &admin_request(&root(), change)).await?.is_ok()),
        (Sender::Native, Change::Join { name, is_member }) => {
            let request = iam(if *is_member { "AddUserToGroup" } else { "RemoveUserFromGroup" });
            return Ok(call(client, &root(), &request.query("GroupName", GROUP).query("UserName", *name)).await?.is_ok());
        }
        (Sender::Native, Change::Attach { name, policy, attached }) => {
            operator.control().set_attached(AccountId::FIRST, name, &format!("minio-{policy}"), *attached, soon()).await
        }
        (Sender::Native, Change::SwitchKey { name, enabled }) => operator.set_identity_enabled(name, *enabled, soon()).await.map(drop),
        (Sender::Native, Change::RemoveUser { name }) => operator.remove_identity(name, soon()).await,
        (Sender::Native, other) => unreachable!("only the admin API has {other:?}"),
    };
    match outcome {
        Ok(()) => Ok(true),
        Err(control::Error::Refused(_) | control::Error::NoSuchIdentity) => Ok(false),
        Err(error) => Err(error.to_string()),
    }
}

/// Creates the group, and gives it its policy.
pub(super) async fn create_group(client: &Client) -> Verdict {
    let create = admin("PUT", "update-group-members").source(json!({ "group": GROUP }).to_string());
    let attach = admin("PUT", "set-user-or-group-policy").query("isGroup", "true").query("userOrGroup", GROUP);
    for request in [create, attach.query("policyName", GROUP_POLICY)] {
        done(&request.path, call(client, &root(), &request).await?)?;
    }
    Ok(())
}

/// The access keys that `list-service-accounts` shows to `pair`.
pub(super) async fn list_accounts(client: &Client, pair: &Credentials) -> Result<BTreeSet<String>, String> {
    let body = done("the listing", call(client, pair, &admin("GET", "list-service-accounts")).await?)?;
    let listing: Value = done("parsing the listing", serde_json::from_slice(&minio_bodies::open(&pair.secret_key, &body)?))?;
    let accounts = listing["accounts"].as_array().into_iter().flatten();
    Ok(accounts.map(|account| account["accessKey"].as_str().unwrap_or_default().to_owned()).collect())
}

/// Whether S3 serves the request that needs the one `right`.
pub(super) async fn is_allowed(client: &Client, pair: &Credentials, right: Rights) -> Result<bool, String> {
    let request = match right {
        READ => Request::object("GET", BUCKET, KEY),
        WRITE => Request::object("PUT", BUCKET, "written").source("content"),
        _ => Request::bucket("GET", BUCKET).query("list-type", "2"),
    };
    match call(client, pair, &request).await? {
        Ok(_) => Ok(true),
        Err(403) => Ok(false),
        Err(status) => Err(format!("{} {} is answered {status}", request.method, request.path)),
    }
}

pub(super) async fn call(client: &Client, pair: &Credentials, request: &Request) -> Result<CallAnswer, String> {
    match client.with_credentials(pair.clone()).call_whole(request).await {
        Ok((_, body)) => Ok(Ok(body)),
        Err(Error::Refused { status: status @ 400..500, code, message }) => {
            tracing::debug!(path = request.path.as_str(), status, code = code.as_str(), why = message.as_str(), "a call is refused");
            Ok(Err(status))
        }
        Err(error) => Err(error.to_string()),
    }
}

pub(super) fn admin(method: &str, name: &str) -> Request {
    Request::new(method, format!("/minio/admin/v3/{name}")).tamper(Tamper { region: Some(String::new()), ..Tamper::default() })
}

pub(super) fn iam(action: &str) -> Request {
    Request::new("POST", "/").query("Action", action).tamper(Tamper { service: Some("iam".to_owned()), ..Tamper::default() })
}

/// `add-service-account`, as `pair` would send it. `parent` is an access key.
pub(super) fn add_account(pair: &Credentials, parent: &str, key: &str, secret: &str, policy: Option<Rights>) -> Request {
    let body = json!({ "targetUser": parent, "accessKey": key, "secretKey": secret, "policy": policy.map(document) });
    admin("PUT", "add-service-account").source(sealed(pair, &body))
}

pub(super) fn root() -> Credentials {
    let (access_key, secret_key) = Site::Drill.keys();
    Credentials::new(access_key, secret_key)
}

fn admin_request(pair: &Credentials, change: &Change) -> Request {
    let status = |enabled: bool| if enabled { "enabled" } else { "disabled" };
    match change.clone() {
        Change::PutPolicy { name, rights } => admin("PUT", "add-canned-policy").query("name", name).source(document(rights).to_string()),
        Change::PutUser { name, secret, enabled } => {
            let body = json!({ "secretKey": secret, "status": status(enabled) });
            admin("PUT", "add-user").query("accessKey", name).source(sealed(pair, &body))
        }
        Change::SwitchUser { name, enabled } => admin("PUT", "set-user-status").query("accessKey", name).query("status", status(enabled)),
        Change::SwitchKey { .. } => unreachable!("the admin API switches a key only together with its user"),
        Change::RemoveUser { name } => admin("DELETE", "remove-user").query("accessKey", name),
        Change::Attach { name, policy, attached } => {
            let route = if attached { "idp/builtin/policy/attach" } else { "idp/builtin/policy/detach" };
            admin("POST", route).source(sealed(pair, &json!({ "policies": [policy], "user": name })))
        }
        Change::Join { name, is_member } => {
            admin("PUT", "update-group-members").source(json!({ "group": GROUP, "members": [name], "isRemove": !is_member }).to_string())
        }
        Change::AddAccount { key, parent, secret, policy } => {
            add_account(pair, parent.unwrap_or(Site::Drill.keys().0), key, &secret, policy)
        }
        Change::UpdateAccount { key, update } => {
            let body = match update {
                AccountUpdate::Name => json!({ "newName": "renamed" }),
                AccountUpdate::Secret(secret) => json!({ "newSecretKey": secret }),
                AccountUpdate::Status(enabled) => json!({ "newStatus": status(enabled) }),
                AccountUpdate::Policy(policy) => json!({ "newPolicy": policy.map_or_else(|| json!({}), document) }),
            };
            admin("POST", "update-service-account").query("accessKey", key).source(sealed(pair, &body))
        }
        Change::RemoveAccount { key } => admin("DELETE", "delete-service-account").query("accessKey", key),
    }
}

/// A policy in MinIO's meaning that allows exactly `rights`.
fn document(rights: Rights) -> Value {
    assert!((1..=ALL).contains(&rights), "a policy without statements would mean no limit");
    let actions = [(READ, "s3:GetObject", "/*"), (WRITE, "s3:PutObject", "/*"), (LIST, "s3:ListBucket", "")];
    let statements = actions.into_iter().filter(|(right, ..)| rights & right != 0).map(|(_, action, rest)| {
        let resource = format!("arn:aws:s3:::{BUCKET}{rest}");
        json!({ "Effect": "Allow", "Action": [action], "Resource": [resource] })
    });
    let statements = Vec::from_iter(statements);
    json!({ "Version": "2012-10-17", "Statement": statements })
}

fn sealed(pair: &Credentials, body: &Value) -> Vec<u8> {
    minio_bodies::seal(&pair.secret_key, minio_bodies::draw(), body.to_string().as_bytes())
}
