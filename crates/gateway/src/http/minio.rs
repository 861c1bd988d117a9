//! The paths under `/minio/` that MinIO's tools call: its health checks, and the API of `mc admin`.
//!
//! Always holds: a bucket may be called `minio`. A health check yields to an object that its sender may read.

use http::{HeaderValue, StatusCode, header, request};
use runtime::time::now;
use s3s::{Body, HttpResponse};
use std::time::Duration;

use crate::gate::target::Hosts;
use crate::health::{self, Ability, Health, Question};
use crate::permission::Screen;

const BUCKET: &str = "minio";
/// A node without a quorum must still answer a liveness probe, which Kubernetes gives a second.
const LOOKUP_WAIT: Duration = Duration::from_millis(500);
/// A part of the name of a call, and the commands that do its work. The first match counts.
const COMMANDS: [(&str, &str); 16] = [
    ("add-user", "`keepstone access-key import` or `keepstone apply`"),
    ("set-user-status", "`keepstone access-key disable KEY` or `enable KEY` for each key that `keepstone user list` shows for the user"),
    ("service-account", "`keepstone access-key`"),
    ("access-key", "`keepstone access-key`"),
    ("polic", "`keepstone policy` or `keepstone apply`"),
    ("user", "`keepstone user` and `keepstone access-key`"),
    ("group", "`aws iam`"),
    ("quota", "`keepstone quota`"),
    ("usage", "`keepstone usage`"),
    ("trace", "`keepstone trace`"),
    ("heal", "`keepstone scrub`"),
    ("kms", "`keepstone encryption-key`"),
    ("idp", "`keepstone oidc` and `keepstone sign-on`"),
    ("remote-target", "`keepstone remote`"),
    ("replication", "`keepstone replication`"),
    ("info", "`keepstone status`"),
];

/// One of MinIO's health checks.
#[derive(Clone, Copy)]
pub(super) enum HealthCheck {
    Node(Question),
    Cluster(Ability),
}

impl HealthCheck {
    pub(super) fn at(path: &str) -> Option<HealthCheck> {
        match path.strip_prefix("/minio/health/")? {
            "live" => Some(HealthCheck::Node(Question::Live)),
            "ready" => Some(HealthCheck::Node(Question::Ready)),
            "cluster" => Some(HealthCheck::Cluster(Ability::Writes)),
            "cluster/read" => Some(HealthCheck::Cluster(Ability::Reads)),
            _ => None,
        }
    }

    pub(super) async fn answer(self, health: &Health) -> HttpResponse {
        health::response(match self {
            HealthCheck::Node(question) => health.answer(question).await,
            HealthCheck::Cluster(ability) => health.answer_for_cluster(ability).await,
        })
    }
}

/// The health check that the request asks for under MinIO's name for it.
pub(super) fn question(head: &request::Parts, hosts: &Hosts) -> Option<HealthCheck> {
    HealthCheck::at(head.uri.path()).filter(|_| health::may_be_check(head, hosts))
}

/// Whether the bucket `minio` is known to exist.
pub(super) async fn has_bucket(control: Option<&control::Client>, screen: &Screen) -> bool {
    let (Some(control), deadline) = (control, now() + LOOKUP_WAIT) else { return false };
    let Ok(_turn) = screen.anonymous_turn(control, BUCKET, LOOKUP_WAIT).await else { return false };
    control.bucket_view(BUCKET, deadline).await.is_ok()
}

/// The answer to a call of MinIO's admin library, in the form that it prints. `None` for any other request.
pub(super) fn refuse_admin(head: &request::Parts) -> Option<HttpResponse> {
    let call = head.uri.path().strip_prefix("/minio/").filter(|call| call.starts_with("admin/v") || call.starts_with("kms/v"))?;
    head.headers.get(header::USER_AGENT)?.to_str().ok().filter(|agent| agent.contains("madmin-go"))?;
    let command = COMMANDS.iter().find(|(part, _)| call.contains(part)).map_or("`keepstone --help` to find the command", |(_, it)| it);
    let document = format!(r#"{{"Code":"NotImplemented","Message":"This is Keepstone, which lacks MinIO's admin API. Use {command}"}}"#);
    let mut response = HttpResponse::new(Body::from(document));
    *response.status_mut() = StatusCode::NOT_IMPLEMENTED;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Some(response)
}
