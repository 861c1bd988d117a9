//! Queues a line for each object, version and upload that a lifecycle has expired or transitioned.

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
use crate::buckets::logging::{Log, wall_time};
use crate::values::version;

/// The longest wait for the root group to say whether a bucket is logged.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// What S3 gives as the requester of its own actions.
const REQUESTER: &str = "AmazonS3";

/// Ends when all senders are dropped.
pub(crate) async fn log(cluster: &Cluster, queue: &Queue, mut expiries: sync::Receiver<(BucketId, Vec<ExpiredItem>)>) {
    let mut names = BTreeMap::new();
    while let Some((bucket, items)) = expiries.recv().await {
        let at = wall_time();
        match fetch_log(&cluster.control, &mut names, bucket).await {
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

/// Partitions know a bucket only by its id, and the root group only by its name. `names` keeps the last listing.
async fn fetch_log(
    control: &control::Client,
    names: &mut BTreeMap<BucketId, String>,
    bucket: BucketId,
) -> Result<Option<Log>, control::Error> {
    let deadline = time::now() + REPLY_TIMEOUT;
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
    let view = control.bucket_view(&names[&bucket], deadline).await?;
    Ok(Log::of(&view).filter(|_| view.bucket.id == bucket))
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
