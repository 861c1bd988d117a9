//! Queues a line for each object, version and upload that a lifecycle has expired or transitioned, and an audit record for
//! each that it has expired.

use std::collections::BTreeMap;
use std::time::Duration;

use access::CanonicalId;
use metadata::{ExpiredItem, ExpiryTarget};
use protocol::{BucketId, ClassName};
use runtime::sync;
use runtime::time;

use super::line::Line;
use super::queue::Queue;
use crate::Cluster;
use crate::audit::{AuditRecord, AuditRing, AuditStream};
use crate::buckets::logging::{Log, wall_time};
use crate::values::version;

/// The longest wait for the root group to say whether a bucket is logged.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// What S3 gives as the requester of its own actions.
const REQUESTER: &str = "AmazonS3";

/// The steps of the walks that have no audit records yet. If the node stops with some, they become a gap.
struct Backlog<'a> {
    steps: sync::Receiver<(BucketId, Vec<ExpiredItem>)>,
    audit: Option<&'a AuditStream>,
    /// Since when the gateway has been working on steps without a pause.
    busy_since_ms: Option<u64>,
}

/// Ends when all senders are dropped.
pub(crate) async fn log(
    cluster: &Cluster,
    queue: &Queue,
    audit: Option<&AuditStream>,
    steps: sync::Receiver<(BucketId, Vec<ExpiredItem>)>,
) {
    let mut names = BTreeMap::new();
    let mut backlog = Backlog { steps, audit, busy_since_ms: None };
    while let Some((bucket, items)) = backlog.steps.recv().await {
        let (at, at_ms) = (wall_time(), time::wall_ms());
        backlog.busy_since_ms.get_or_insert(at_ms);
        let deadline = time::now() + REPLY_TIMEOUT;
        let name = fetch_name(&cluster.control, &mut names, bucket, deadline).await;
        if let Some(audit) = audit {
            let known = name.as_ref().ok().and_then(Option::as_deref);
            if known.is_none() {
                // The records are kept under the bucket's id, where no search for its name finds them.
                backlog.note_gap();
            }
            let shown = known.map_or_else(|| format!("#{bucket}"), str::to_owned);
            for (ring, record) in items.iter().filter_map(|item| record(bucket, item)) {
                audit.record(ring, AuditRecord { time_ms: at_ms, bucket: shown.clone(), ..record });
            }
        }
        if backlog.steps.is_empty() {
            backlog.busy_since_ms = None;
        }
        let view = match name {
            Ok(Some(name)) => cluster.control.bucket_view(&name, deadline).await,
            Ok(None) => continue,
            Err(error) => Err(error),
        };
        match view.map(|view| Log::of(&view).filter(|_| view.bucket.id == bucket)) {
            Ok(Some(log)) => {
                let owner = CanonicalId::of(&cluster.secret_keys.cluster().0.to_be_bytes(), log.owner).to_string();
                for item in items {
                    queue.push(&log, at, &line(bucket, item).text(&owner, &log.bucket, at));
                }
            }
            Ok(None) | Err(control::Error::NoSuchBucket) => {}
            Err(error) => tracing::warn!(%error, count = items.len(), "expiries are in no access log: the root group does not answer"),
        }
    }
}

impl Backlog<'_> {
    fn note_gap(&self) {
        // A step comes after its command, and may have waited for one answer of the root group.
        let since_ms = self.busy_since_ms.unwrap_or_else(time::wall_ms).saturating_sub(2 * REPLY_TIMEOUT.as_secs() * 1000);
        if let Some(audit) = self.audit {
            audit.note_missed_expiries(since_ms);
        }
    }
}

impl Drop for Backlog<'_> {
    fn drop(&mut self) {
        if self.busy_since_ms.is_some() || !self.steps.is_empty() {
            self.note_gap();
        }
    }
}

/// Partitions know a bucket only by its id, and the root group only by its name. `names` keeps the last listing.
async fn fetch_name(
    control: &control::Client,
    names: &mut BTreeMap<BucketId, String>,
    bucket: BucketId,
    deadline: time::Instant,
) -> Result<Option<String>, control::Error> {
    if !names.contains_key(&bucket) {
        names.clear();
    }
    let mut after = String::new();
    while !names.contains_key(&bucket) {
        let page = control.list_buckets(&after, 1000, deadline).await?;
        let Some(last) = page.last() else { return Ok(None) };
        after.clone_from(&last.name);
        names.extend(page.into_iter().map(|listed| (listed.id, listed.name)));
    }
    Ok(names.get(&bucket).cloned())
}

/// Without its time and the bucket's name. `None` for a transition, which removes nothing.
fn record(bucket: BucketId, item: &ExpiredItem) -> Option<(AuditRing, AuditRecord)> {
    let (ring, operation, id) = match item.what {
        ExpiryTarget::Current(_) => (AuditRing::Deletions, "ExpireObject", item.marker),
        ExpiryTarget::Version(_, id) => (AuditRing::Deletions, "ExpireVersion", Some(id)),
        ExpiryTarget::Upload(_) => (AuditRing::Requests, "ExpireUpload", None),
        ExpiryTarget::Transition(..) => return None,
    };
    let record = AuditRecord {
        requester: "lifecycle".to_owned(),
        operation: operation.to_owned(),
        key: item.key.clone(),
        version: id.map(|id| version::shown(bucket, id)).unwrap_or_default(),
        status: Some(204),
        ..AuditRecord::default()
    };
    Some((ring, record))
}

fn line(bucket: BucketId, item: ExpiredItem) -> Line {
    let (operation, id) = match item.what {
        ExpiryTarget::Current(_) if item.marker.is_some() => ("S3.CREATE.DELETEMARKER", item.marker),
        ExpiryTarget::Current(_) => ("S3.EXPIRE.OBJECT", None),
        ExpiryTarget::Version(_, id) => ("S3.EXPIRE.OBJECT", Some(id)),
        ExpiryTarget::Upload(_) => ("S3.DELETE.UPLOAD", None),
        ExpiryTarget::Transition(_, id, class) => (transition_to(class), Some(id)),
    };
    Line {
        requester: REQUESTER.to_owned(),
        request_id: format!("{:016X}", runtime::entropy::u64()),
        operation: operation.to_owned(),
        key: item.key,
        version: id.map(|id| version::shown(bucket, id)).unwrap_or_default(),
        ..Line::default()
    }
}

fn transition_to(class: ClassName) -> &'static str {
    match class {
        ClassName::StandardIa => "S3.TRANSITION_SIA.OBJECT",
        ClassName::IntelligentTiering => "S3.TRANSITION_INT.OBJECT",
        ClassName::OnezoneIa => "S3.TRANSITION_ZIA.OBJECT",
        ClassName::GlacierIr => "S3.TRANSITION_GIR.OBJECT",
        ClassName::DeepArchive => "S3.TRANSITION_GDA.OBJECT",
        ClassName::Glacier | ClassName::Standard | ClassName::ReducedRedundancy => "S3.TRANSITION.OBJECT",
    }
}
