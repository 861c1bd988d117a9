//! Answers the calls of MinIO's admin API that scripts use: users, groups, policies, service accounts, quotas and `info`. The gateway has
//! verified their signatures. Nothing here knows HTTP beyond a status.
//!
//! Always holds:
//! - The root key may make every call. A user may only add, read and remove its own service accounts. No other caller may do anything.
//! - A key for an encrypted body is derived only for a caller that may make the call.
//! - A change that may have been made has an audit record. That has only listed fields of the call, so never a secret.

mod fault;
mod policies;
pub mod sealed;
mod service_accounts;
mod store;
mod users;

use crate::audit::{AuditedChange, ChangeAuthor};
use crate::state::State;
use control::Directory;
use control::directory::iam::Entity;
use fault::{denied, invalid, of_error};
use gateway::admin::{MinioCall, MinioFault, MinioOutcome, MinioResponder, MinioRoute};
use http::StatusCode;
use node_operator::minio_admin::{MinioView, PolicyChange};
use runtime::time::{Instant, now, timeout};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use std::sync::Arc;
use std::time::Duration;

/// The wait for the root group, for one step of a call.
const REPLY_TIMEOUT: Duration = Duration::from_secs(15);
/// The wait for the derivations of other calls.
const TURN_WAIT: Duration = Duration::from_secs(30);
/// The parameters and fields that an audit record shows.
const AUDITED: &str = "accessKey bucket expiration group isGroup isRemove members name newExpiration newName newPolicy newStatus policies \
    policy policyName quota size Statement status targetUser user userOrGroup";
/// The fields of all bodies but a policy's.
const FIELDS: &str = "accessKey description expiration group groupStatus isRemove members name newDescription newExpiration newName \
    newPolicy newSecretKey newStatus policies policy quota quotatype rate requests secretKey size status targetUser user";

/// A call that its signer may make.
struct AdmittedCall<'a> {
    state: &'a State,
    call: &'a MinioCall,
    /// Decrypted, if the route encrypts it.
    body: &'a [u8],
}

/// Has the node's gateway hand over its calls, once it serves.
pub(crate) async fn register(state: &Arc<State>) {
    state.until_started().await;
    // The gateway must not keep a node alive that has stopped.
    let weak = Arc::downgrade(state);
    let responder: MinioResponder = Arc::new(move |call| {
        let state = weak.upgrade();
        Box::pin(async move {
            let state = state.ok_or_else(|| MinioFault::unavailable("The node is stopping."))?;
            answer(&state, call).await
        })
    });
    if let Ok(gateway) = state.gateway() {
        gateway.serve_minio_admin(responder);
    }
}

#[runtime::boxed]
pub(crate) async fn answer(state: &State, call: MinioCall) -> MinioOutcome {
    let author = ChangeAuthor::user(&state.audit, format!("access key {}", call.access_key), call.source, Some(&call.access_key));
    if let Err(fault) = admit(state, &call).await {
        state.refusals.log(&author, &describe(&call, &[]), fault.status);
        return Err(fault);
    }
    let body = if has_encrypted_request(call.route) {
        let (secret_key, body) = (call.secret_key.clone(), call.body.clone());
        let opened = derive(state, move || sealed::open(&secret_key, &body)).await?;
        opened.map_err(|why| MinioFault::new(StatusCode::BAD_REQUEST, "XMinioAdminConfigBadJSON", why))?
    } else {
        call.body.clone()
    };
    let mut audited = is_change(call.route).then(|| AuditedChange::begin(author, describe(&call, &body)));
    let outcome = AdmittedCall { state, call: &call, body: &body }.run(&mut audited).await;
    if let Some(audited) = audited {
        audited.end(outcome.as_ref().map_or_else(|fault| fault.status, |_| StatusCode::OK));
    }
    Ok(match outcome? {
        Value::Null if matches!(call.route, MinioRoute::UpdateServiceAccount | MinioRoute::DeleteServiceAccount) => {
            (StatusCode::NO_CONTENT, Vec::new())
        }
        Value::Null => (StatusCode::OK, Vec::new()),
        value if has_encrypted_answer(call.route) => {
            let (secret_key, text) = (call.secret_key.clone(), value.to_string());
            let random = sealed::draw();
            (StatusCode::OK, derive(state, move || sealed::seal(&secret_key, random, text.as_bytes())).await?)
        }
        value => (StatusCode::OK, value.to_string().into_bytes()),
    })
}

/// Fails unless the signer may make calls of this route.
async fn admit(state: &State, call: &MinioCall) -> Result<(), MinioFault> {
    use MinioRoute::*;
    let is_for_users = matches!(
        call.route,
        AddServiceAccount | DeleteServiceAccount | ListServiceAccounts | GetServiceAccount | ListAccessKeys | GetAccessKey
    );
    if !call.is_root_key && !is_for_users {
        return Err(denied());
    }
    match state.operator.control().require_level_of(control::feature::MINIO_ADMIN, deadline()).await {
        Err(control::Error::Refused(why)) => {
            return Err(MinioFault::unsupported("every call", &format!("The API begins with level 11, but {why}")));
        }
        other => other.map_err(of_error)?,
    }
    if !call.is_root_key {
        let directory = state.operator.minio_directory(deadline()).await.map_err(of_error)?;
        signing_user(state, call, &directory)?;
    }
    Ok(())
}

/// The user that has signed, if it may have service accounts of its own. A service account or a session is no user.
fn signing_user(state: &State, call: &MinioCall, directory: &Directory) -> Result<Entity, MinioFault> {
    let view = MinioView(directory);
    let user = view.user(&call.access_key).map_err(|_| denied())?;
    // The gateway may not know yet that the secret was replaced, or that another user has the name now.
    let is_current = state.operator.is_imported(directory, &call.access_key, &call.secret_key);
    if is_current && view.is_enabled(&user) && view.may_have_own_service_accounts(&user) { Ok(user) } else { Err(denied()) }
}

/// Runs `work`, which derives a key, on a blocking thread and after all earlier ones.
async fn derive<T: Send + 'static>(state: &State, work: impl FnOnce() -> T + Send + 'static) -> Result<T, MinioFault> {
    let turn = timeout(TURN_WAIT, state.deriving.clone().lock_owned()).await;
    let turn = turn.map_err(|_| MinioFault::unavailable("Too many calls are waiting. Please try again."))?;
    // The thread holds the turn, because it goes on if the client leaves.
    let in_turn = move || {
        let _turn = turn;
        work()
    };
    Ok(runtime::task::compute(in_turn).await)
}

impl AdmittedCall<'_> {
    /// The JSON of the answer; null if it has none.
    async fn run(&self, audited: &mut Option<AuditedChange>) -> Result<Value, MinioFault> {
        match self.call.route {
            MinioRoute::AddUser => self.add_user().await,
            MinioRoute::SetUserStatus => self.set_user_status().await,
            MinioRoute::RemoveUser => self.remove_user().await,
            MinioRoute::ListUsers => self.list_users().await,
            MinioRoute::GetUser => self.get_user().await,
            MinioRoute::UpdateGroupMembers => self.update_group_members().await,
            MinioRoute::SetGroupStatus => self.set_group_status().await,
            MinioRoute::ListGroups => self.list_groups().await,
            MinioRoute::GetGroup => self.get_group().await,
            MinioRoute::AddPolicy => self.add_policy().await,
            MinioRoute::RemovePolicy => self.remove_policy().await,
            MinioRoute::ListPolicies => self.list_policies().await,
            MinioRoute::GetPolicy => self.get_policy().await,
            MinioRoute::AttachPolicies => self.change_policies(PolicyChange::Attach, "policiesAttached").await,
            MinioRoute::DetachPolicies => self.change_policies(PolicyChange::Detach, "policiesDetached").await,
            MinioRoute::SetPolicies => self.set_policies().await,
            MinioRoute::ListPolicyHolders => self.list_policy_holders().await,
            MinioRoute::AddServiceAccount => self.add_service_account(audited).await,
            MinioRoute::UpdateServiceAccount => self.update_service_account().await,
            MinioRoute::DeleteServiceAccount => self.delete_service_account().await,
            MinioRoute::ListServiceAccounts => self.list_service_accounts().await,
            MinioRoute::GetServiceAccount | MinioRoute::GetAccessKey => self.get_service_account().await,
            MinioRoute::ListAccessKeys => self.list_access_keys().await,
            MinioRoute::SetQuota => self.set_quota().await,
            MinioRoute::GetQuota => self.get_quota().await,
            MinioRoute::GetServers => Ok(self.get_servers().await),
            MinioRoute::GetUsage => self.get_usage().await,
            MinioRoute::GetAccount => self.get_account().await,
        }
    }

    /// Empty if it is missing.
    fn parameter(&self, name: &str) -> &str {
        self.call.query.get(name).unwrap_or_default()
    }

    /// All values of a parameter that may be repeated.
    fn parameters(&self, name: &str) -> Vec<&str> {
        self.call.query.iter().filter(|(own, value)| *own == name && !value.is_empty()).map(|(_, value)| value).collect()
    }

    fn json<T: DeserializeOwned>(&self) -> Result<T, MinioFault> {
        // The parser's own message may quote a value, which may be a secret.
        serde_json::from_value(Value::Object(fields_of(self.body)?)).map_err(|_| invalid("a field of the call's JSON has the wrong type"))
    }

    async fn directory(&self) -> Result<Arc<Directory>, MinioFault> {
        self.state.operator.minio_directory(deadline()).await.map_err(of_error)
    }

    /// Whether a root key has this access key: the cluster's, or the one in this node's file.
    fn is_root_name(&self, directory: &Directory, access_key: &str) -> bool {
        let stored = control::settings::SettingsRow::of(directory).root_key;
        (self.call.is_root_key && access_key == self.call.access_key)
            || access_key == self.state.settings.node_key
            || stored.is_some_and(|stored| stored.pair.access_key == access_key)
    }

    /// For the listings that MinIO can narrow to those with rights on one bucket.
    fn refuse_bucket_filter(&self) -> Result<(), MinioFault> {
        match self.parameter("bucket") {
            "" => Ok(()),
            _ => Err(MinioFault::unsupported("listings by bucket", "Use `keepstone policy test`")),
        }
    }
}

fn deadline() -> Instant {
    now() + REPLY_TIMEOUT
}

fn is_change(route: MinioRoute) -> bool {
    use MinioRoute::*;
    has_encrypted_request(route)
        || matches!(route, SetUserStatus | RemoveUser | UpdateGroupMembers | SetGroupStatus | DeleteServiceAccount)
        || matches!(route, AddPolicy | RemovePolicy | SetPolicies | SetQuota)
}

fn has_encrypted_request(route: MinioRoute) -> bool {
    use MinioRoute::*;
    matches!(route, AddUser | AttachPolicies | DetachPolicies | AddServiceAccount | UpdateServiceAccount)
}

fn has_encrypted_answer(route: MinioRoute) -> bool {
    use MinioRoute::*;
    matches!(route, ListUsers | AttachPolicies | DetachPolicies | ListPolicyHolders)
        || matches!(route, AddServiceAccount | ListServiceAccounts | GetServiceAccount | ListAccessKeys | GetAccessKey)
}

/// The fields of a JSON object, spelled as in [`FIELDS`]. MinIO ignores the case of their names. If a `Policy` or a `TargetUser` were
/// passed over here, a service account would get all the rights of the root.
fn fields_of(body: &[u8]) -> Result<Map<String, Value>, MinioFault> {
    let given: Map<String, Value> =
        serde_json::from_slice(body).map_err(|error| invalid(format!("the JSON of the call is wrong at column {}", error.column())))?;
    let mut fields = Map::new();
    for (name, value) in given {
        let known = FIELDS.split(' ').find(|known| known.eq_ignore_ascii_case(&name));
        if fields.insert(known.map_or(name, str::to_owned), value).is_some() {
            return Err(invalid("the JSON of the call has a field in two spellings"));
        }
    }
    Ok(fields)
}

/// The call for its audit record, with the plain `body`.
fn describe(call: &MinioCall, body: &[u8]) -> String {
    let mut fields = fields_of(body).unwrap_or_default();
    let has_new_secret = fields.get("newSecretKey").is_some_and(|secret| secret != "");
    fields.extend(call.query.iter().map(|(name, value)| (name.to_owned(), Value::from(value))));
    fields.retain(|name, _| AUDITED.split(' ').any(|audited| audited == name));
    let fields = Value::Object(fields).to_string();
    format!("minio:{:?} {fields:.24000}{}", call.route, if has_new_secret { " with a new secret" } else { "" })
}
