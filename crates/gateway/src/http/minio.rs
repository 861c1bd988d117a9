//! MinIO's health checks, under `/minio/health/`.
//!
//! Always holds: a bucket may be called `minio`. A health check yields to an object that its sender may read.

use http::request;
use runtime::time::now;
use s3s::HttpResponse;
use std::time::Duration;

use crate::gate::target::Hosts;
use crate::health::{self, Ability, Health, Question};
use crate::permission::Screen;

const BUCKET: &str = "minio";
/// A node without a quorum must still answer a liveness probe, which Kubernetes gives a second.
const LOOKUP_WAIT: Duration = Duration::from_millis(500);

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
