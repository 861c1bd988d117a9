//! The calls about the store itself: the quotas and the usage of the first account's buckets, and the state of the nodes.
//!
//! Always holds: a figure that a partition has not answered for is an error, never a zero.

use super::fault::of_error;
use super::{AdmittedCall, deadline};
use crate::state::BRIEF_WAIT;
use access::AccountId;
use control::Bucket;
use control::directory::tenants::Quota;
use gateway::admin::MinioFault;
use gateway::gate::signing::format_iso;
use node_health::overview::{DriveCondition, ListedDrive};
use node_health::usage::UsageScope;
use node_operator::minio_admin::MinioView;
use node_operator::operator::{Error, QuotaTarget};
use runtime::time::{Instant, now, wall_ms};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Clients state the bytes in `size` or in `quota`. Zero means no limit.
#[derive(Deserialize, Default)]
#[serde(default)]
struct QuotaRequest {
    size: u64,
    quota: u64,
    rate: u64,
    requests: u64,
    quotatype: String,
}

/// What a bucket holds, in MinIO's terms.
#[derive(Serialize, Clone, Copy, Default)]
#[serde(rename_all = "camelCase")]
struct MinioUsage {
    size: u64,
    objects_count: u64,
    versions_count: u64,
    delete_markers_count: u64,
}

impl AdmittedCall<'_> {
    /// Limits on objects stay as they are.
    pub(super) async fn set_quota(&self) -> Result<Value, MinioFault> {
        let request: QuotaRequest = self.json()?;
        if request.rate > 0 || request.requests > 0 || !matches!(request.quotatype.as_str(), "" | "hard") {
            return Err(MinioFault::unsupported("all quotas but a hard one on bytes", "Use `keepstone rate-limit` for rates"));
        }
        let bytes = [request.size, request.quota].into_iter().find(|bytes| *bytes > 0);
        let target = QuotaTarget::Bucket(self.own_bucket().await?.name.clone());
        match self.state.operator.change_quota(&target, move |quota| Quota { bytes, ..quota }, deadline()).await {
            Err(Error::NotFound(_)) => Err(of_error(control::Error::NoSuchBucket)),
            other => other.map(|_| Value::Null).map_err(of_error),
        }
    }

    pub(super) async fn get_quota(&self) -> Result<Value, MinioFault> {
        let bucket = self.own_bucket().await?;
        let bytes = self.directory().await?.bucket_quota(bucket.id).bytes;
        let mut shown = json!({ "quota": bytes.unwrap_or_default(), "size": bytes.unwrap_or_default(), "rate": 0, "requests": 0 });
        if bytes.is_some() {
            shown["quotatype"] = "hard".into();
        }
        Ok(shown)
    }

    /// The answer of `info`. It has no `backend`, because `mc` would print MinIO's erasure sets and parity from that.
    pub(super) async fn get_servers(&self) -> Value {
        let overview = self.state.overview().await;
        let status: Value = serde_json::from_str(&overview.json()).expect("it is JSON");
        let drives = overview.drives();
        let server = |node: &Value| {
            let drives = Vec::from_iter(drives.iter().filter(|drive| json!(drive.node) == node["node"]).map(drive_json));
            let endpoint = node["address"].as_str().map_or_else(|| format!("node {}", node["node"]), str::to_owned);
            let version = format!("Keepstone {}", node["version"].as_str().unwrap_or_default());
            let uptime_s = node["running_s"].as_u64().unwrap_or_default();
            json!({ "state": presence(&node["answers"]), "endpoint": endpoint, "version": version, "uptime": uptime_s, "drives": drives })
        };
        let servers = Vec::from_iter(status["nodes"].as_array().into_iter().flatten().map(server));
        let mut shown = json!({ "mode": presence(&status["metadata_answers"]), "servers": servers });
        match self.fetch_usage(now() + BRIEF_WAIT).await {
            Ok(buckets) => {
                let total = MinioUsage::sum(&buckets);
                shown["buckets"] = json!({ "count": buckets.len() });
                shown["objects"] = json!({ "count": total.objects_count });
                shown["versions"] = json!({ "count": total.versions_count });
                shown["deletemarkers"] = json!({ "count": total.delete_markers_count });
                shown["usage"] = json!({ "size": total.size });
            }
            // The states of the nodes matter most when the usage is unknown.
            Err(fault) => {
                for name in ["buckets", "objects", "versions", "deletemarkers", "usage"] {
                    shown[name] = json!({ "error": fault.message });
                }
            }
        }
        shown
    }

    pub(super) async fn get_usage(&self) -> Result<Value, MinioFault> {
        let buckets = self.fetch_usage(deadline()).await?;
        let total = MinioUsage::sum(&buckets);
        let sizes = Map::from_iter(buckets.iter().map(|(name, usage)| (name.clone(), Value::from(usage.size))));
        Ok(json!({
            "lastUpdate": format_iso(wall_ms()),
            "objectsCount": total.objects_count,
            "versionsCount": total.versions_count,
            "deleteMarkersCount": total.delete_markers_count,
            "objectsTotalSize": total.size,
            "bucketsCount": buckets.len(),
            "bucketsUsageInfo": buckets,
            "bucketsSizes": sizes,
        }))
    }

    pub(super) async fn get_account(&self) -> Result<Value, MinioFault> {
        let buckets = self.fetch_usage(deadline()).await?;
        let directory = self.directory().await?;
        let access = json!({ "read": true, "write": true });
        let buckets = buckets
            .iter()
            .map(|(name, usage)| json!({ "name": name, "size": usage.size, "objects": usage.objects_count, "access": access }));
        let buckets = Vec::from_iter(buckets);
        Ok(json!({ "AccountName": self.call.access_key, "Policy": MinioView(&directory).combined_policy(None), "Buckets": buckets }))
    }

    /// The bucket of the parameter `bucket`. That of another account counts as missing.
    async fn own_bucket(&self) -> Result<Arc<Bucket>, MinioFault> {
        let bucket = self.state.operator.control().bucket_now(self.parameter("bucket"), deadline()).await.map_err(of_error)?;
        if AccountId::of_bucket_owner(&bucket.owner) == AccountId::FIRST { Ok(bucket) } else { Err(of_error(control::Error::NoSuchBucket)) }
    }

    /// By the name of the bucket.
    async fn fetch_usage(&self, deadline: Instant) -> Result<BTreeMap<String, MinioUsage>, MinioFault> {
        let report = self.state.operator.usage(&UsageScope::Account(AccountId::FIRST), deadline).await.map_err(of_error)?;
        let mut buckets = BTreeMap::new();
        for bucket in report.buckets {
            let usage = bucket.usage.ok_or_else(|| MinioFault::unavailable("A partition does not answer: see `keepstone status`"))?;
            let shown = MinioUsage {
                size: usage.bytes.saturating_sub(usage.part_bytes),
                objects_count: usage.objects.saturating_sub(usage.noncurrent_objects),
                versions_count: usage.objects,
                delete_markers_count: usage.delete_markers,
            };
            buckets.insert(bucket.name, shown);
        }
        Ok(buckets)
    }
}

impl MinioUsage {
    fn sum(buckets: &BTreeMap<String, MinioUsage>) -> MinioUsage {
        buckets.values().fold(MinioUsage::default(), |sum, usage| MinioUsage {
            size: sum.size + usage.size,
            objects_count: sum.objects_count + usage.objects_count,
            versions_count: sum.versions_count + usage.versions_count,
            delete_markers_count: sum.delete_markers_count + usage.delete_markers_count,
        })
    }
}

fn presence(answers: &Value) -> &'static str {
    if answers.as_bool() == Some(true) { "online" } else { "offline" }
}

fn drive_json(drive: &ListedDrive) -> Value {
    let state = match drive.state {
        DriveCondition::Ok | DriveCondition::Starting | DriveCondition::Full | DriveCondition::Draining | DriveCondition::Waiting => "ok",
        DriveCondition::Failing | DriveCondition::Damaged => "faulty",
        DriveCondition::Lost | DriveCondition::Unknown | DriveCondition::Hung | DriveCondition::Closed => "offline",
    };
    let used_bytes = drive.total_bytes.zip(drive.free_bytes).map(|(total, free)| total.saturating_sub(free));
    json!({
        "endpoint": drive.folder,
        "path": drive.folder,
        "state": state,
        "totalspace": drive.total_bytes,
        "usedspace": used_bytes,
        "availspace": drive.free_bytes,
    })
}
