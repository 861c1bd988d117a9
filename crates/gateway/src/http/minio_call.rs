//! A call of MinIO's admin API, as the gateway hands it to the node, and what comes back. The gateway cannot answer such calls itself,
//! because they need the operator's client, which lies above it.

use std::net::IpAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use http::{Method, StatusCode};

use crate::gate::query::Query;

/// Answers the calls of one gateway.
pub type MinioResponder = Arc<dyn Fn(MinioCall) -> BoxFuture<'static, MinioOutcome> + Send + Sync>;

/// The status and the body of a success, or why there is none.
pub type MinioOutcome = Result<(StatusCode, Vec<u8>), MinioFault>;

/// A call whose signature was verified. Nothing has judged yet whether its key may make it. It has no `Debug`, because it holds a secret.
pub struct MinioCall {
    pub route: MinioRoute,
    pub query: Query,
    /// As it arrived. Some routes encrypt it under `secret_key`.
    pub body: Vec<u8>,
    pub access_key: String,
    pub secret_key: String,
    /// The root key itself has signed, not another key or a session of the root.
    pub is_root_key: bool,
    pub source: IpAddr,
}

/// An error as MinIO's clients read it. They branch on the code, and some on the message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MinioFault {
    pub status: StatusCode,
    pub code: &'static str,
    pub message: String,
}

/// The calls that are served.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MinioRoute {
    AddUser,
    SetUserStatus,
    RemoveUser,
    ListUsers,
    GetUser,
    UpdateGroupMembers,
    SetGroupStatus,
    ListGroups,
    GetGroup,
    AddPolicy,
    RemovePolicy,
    ListPolicies,
    GetPolicy,
    AttachPolicies,
    DetachPolicies,
    SetPolicies,
    ListPolicyHolders,
    AddServiceAccount,
    UpdateServiceAccount,
    DeleteServiceAccount,
    ListServiceAccounts,
    GetServiceAccount,
    ListAccessKeys,
    GetAccessKey,
    SetQuota,
    GetQuota,
    GetServers,
    GetUsage,
    GetAccount,
}

impl MinioFault {
    pub fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> MinioFault {
        MinioFault { status, code, message: message.into() }
    }

    /// 501, with `advice` on what to do instead.
    pub fn unsupported(what: &str, advice: &str) -> MinioFault {
        let message = format!("This is Keepstone, which lacks {what} in MinIO's admin API. {advice}");
        MinioFault::new(StatusCode::NOT_IMPLEMENTED, "NotImplemented", message)
    }

    /// 503. Clients repeat the call.
    pub fn unavailable(message: impl Into<String>) -> MinioFault {
        MinioFault::new(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable", message)
    }
}

impl MinioRoute {
    /// The route of the path `/minio/admin/v3/NAME`.
    pub fn of(method: &Method, name: &str) -> Option<MinioRoute> {
        Some(match (method.as_str(), name) {
            ("PUT", "add-user") => MinioRoute::AddUser,
            ("PUT", "set-user-status") => MinioRoute::SetUserStatus,
            ("DELETE", "remove-user") => MinioRoute::RemoveUser,
            ("GET", "list-users") => MinioRoute::ListUsers,
            ("GET", "user-info") => MinioRoute::GetUser,
            ("PUT", "update-group-members") => MinioRoute::UpdateGroupMembers,
            ("PUT", "set-group-status") => MinioRoute::SetGroupStatus,
            ("GET", "groups") => MinioRoute::ListGroups,
            ("GET", "group") => MinioRoute::GetGroup,
            ("PUT", "add-canned-policy") => MinioRoute::AddPolicy,
            ("DELETE", "remove-canned-policy") => MinioRoute::RemovePolicy,
            ("GET", "list-canned-policies") => MinioRoute::ListPolicies,
            ("GET", "info-canned-policy") => MinioRoute::GetPolicy,
            ("POST", "idp/builtin/policy/attach") => MinioRoute::AttachPolicies,
            ("POST", "idp/builtin/policy/detach") => MinioRoute::DetachPolicies,
            ("PUT", "set-user-or-group-policy") => MinioRoute::SetPolicies,
            ("GET", "idp/builtin/policy-entities") => MinioRoute::ListPolicyHolders,
            ("PUT", "add-service-account") => MinioRoute::AddServiceAccount,
            ("POST", "update-service-account") => MinioRoute::UpdateServiceAccount,
            ("DELETE", "delete-service-account") => MinioRoute::DeleteServiceAccount,
            ("GET", "list-service-accounts") => MinioRoute::ListServiceAccounts,
            ("GET", "info-service-account") => MinioRoute::GetServiceAccount,
            ("GET", "list-access-keys-bulk") => MinioRoute::ListAccessKeys,
            ("GET", "info-access-key") => MinioRoute::GetAccessKey,
            ("PUT", "set-bucket-quota") => MinioRoute::SetQuota,
            ("GET", "get-bucket-quota") => MinioRoute::GetQuota,
            ("GET", "info") => MinioRoute::GetServers,
            ("GET", "datausageinfo") => MinioRoute::GetUsage,
            ("GET", "accountinfo") => MinioRoute::GetAccount,
            _ => return None,
        })
    }
}
