//! RPC service 9: what commands and admin ports ask of other nodes. Messages are JSON, in the frame's body. An empty answer is a refusal.

use access::AccountId;
use bytes::Bytes;
use gateway::admin::TraceFilter;
use gateway::audit::AuditQuery;
use keys::admin_token::AdminScope;
use protocol::NodeId;
use runtime::rpc::{Class, Method, Rpc};
use runtime::time::Instant;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub const SERVICE: u8 = 9;
const ASK: Method = Method(0x0901);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AdminQuestion {
    /// The answer is a link that logs in, or null if the node has no admin port.
    Console { scope: AdminScope, author: String },
    /// The answer is the `Traffic` of each step of the last hour, by the time of its end.
    Traffic,
    /// The answer is a `TracePage`.
    Trace { cursor: Option<u64>, filter: TraceFilter },
    /// Writes a line of the audit log. The answer is null.
    Audit { author: String, change: String, outcome: String },
    /// Reads the audit stream. The answer is a `Result<AuditPage, String>`.
    Records(AuditQuery),
    /// The answer is an [`S3Port`], or null while the node does not serve S3.
    S3Port,
    /// An S3 request of the root of `account`. The answer is a `Result<(), S3Refusal>`.
    Bucket { account: AccountId, name: String, request: BucketRequest },
}

/// A change of a bucket.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BucketRequest {
    Create { object_lock: bool },
    SetVersioning { enabled: bool },
    Remove,
}

/// Reads or changes a setting of a bucket, as the root of `account`. The answer is a `Result<String, S3Refusal>` with S3's body.
#[derive(Serialize, Deserialize)]
pub struct SettingQuestion {
    pub account: AccountId,
    pub bucket: String,
    /// S3's name for the setting, such as `cors`.
    pub subresource: String,
    /// The new document and its `Content-MD5`. `None` reads.
    pub replacement: Option<(String, String)>,
    /// Removes the setting in place of reading it.
    #[serde(default)]
    pub removes: bool,
    /// The bucket's policy does not apply.
    #[serde(default)]
    pub waives_policy: bool,
}

/// The commands of 0.4.0 and 0.5.0 ask this before they remove a setting. The answer is null.
#[derive(Serialize, Deserialize)]
pub enum SettingProbe {
    Removals,
}

/// S3's answer to a request that failed.
#[derive(Serialize, Deserialize)]
pub struct S3Refusal {
    pub status: u16,
    pub code: String,
    pub message: String,
}

/// How a command on a node's machine reaches its gateway.
#[derive(Serialize, Deserialize)]
pub struct S3Port {
    pub address: std::net::SocketAddr,
    pub region: String,
    /// PEM, if the port has TLS.
    pub certificate: Option<String>,
}

impl S3Port {
    /// For a client on the node's machine, which pins the certificate.
    pub(crate) fn endpoint(self, credentials: remote::Credentials) -> remote::Endpoint {
        let S3Port { mut address, region, certificate } = self;
        if address.ip().is_unspecified() {
            address.set_ip(if address.is_ipv4() { std::net::Ipv4Addr::LOCALHOST.into() } else { std::net::Ipv6Addr::LOCALHOST.into() });
        }
        let url = format!("{}://{address}", if certificate.is_some() { "https" } else { "http" });
        remote::Endpoint { url, region, credentials, trusted: certificate }
    }
}

impl AdminQuestion {
    /// The answer of `node`, or why there is none.
    pub async fn ask<T: DeserializeOwned>(&self, rpc: &Rpc, node: NodeId, deadline: Instant) -> Result<T, String> {
        let is_large = matches!(self, AdminQuestion::Trace { .. } | AdminQuestion::Traffic | AdminQuestion::Records(_));
        let class = if is_large { Class::Bulk } else { Class::Control };
        ask(self, class, rpc, node, deadline).await
    }
}

pub(crate) async fn ask<T: DeserializeOwned>(
    question: &impl Serialize,
    class: Class,
    rpc: &Rpc,
    node: NodeId,
    deadline: Instant,
) -> Result<T, String> {
    let body = vec![Bytes::from(serde_json::to_vec(question).expect("text and numbers"))];
    match rpc.call(node, class, ASK, 0, Bytes::new(), body, deadline).await {
        Ok(reply) => serde_json::from_slice(&reply.body).map_err(|_| format!("node {node} is stopping, or runs another release")),
        Err(error) if error.reason() == Some(runtime::rpc::Reason::NoService) => Err(format!("node {node} is starting")),
        Err(error) => Err(error.to_string()),
    }
}
