//! The class of a new version, RestoreObject, and what reads and listings show of both.
//!
//! Always holds: the version's row alone says whether it is restored. No gateway compares the end with its own clock, so all agree.

use super::{Operations, REPLY_TIMEOUT, http_date, timestamp};
use crate::error;
use crate::error::details::{invalid_argument, malformed};
use crate::values::class;
use crate::values::version;
use http::{HeaderMap, HeaderValue, StatusCode};
use metadata::client::CommandOutcome;
use metadata::{BucketRef, Client, Extra, Terms};
use protocol::ClassName;
use runtime::time::now;
use s3s::dto::{RestoreObjectInput, RestoreObjectOutput, RestoreRequest, RestoreStatus, Tier};
use s3s::{S3Request, S3Response, S3Result};
use std::sync::atomic::{AtomicBool, Ordering};

const DAYS_MAX: u64 = 36_500;

/// The class that a request asks for its new version or upload.
pub(super) fn of_new(headers: &HeaderMap) -> S3Result<ClassName> {
    let named = headers.get(class::HEADER).filter(|name| !name.is_empty());
    named.map_or(Ok(ClassName::Standard), |name| class::parse(name.to_str().unwrap_or_default()))
}

impl Operations {
    pub(super) async fn restore_object(&self, req: S3Request<RestoreObjectInput>) -> S3Result<S3Response<RestoreObjectOutput>> {
        let input = req.input;
        let named = version::named(input.version_id.as_deref())?;
        let days = days_of(input.restore_request.unwrap_or_default())?;
        // Cluster time lags after an outage, which would shorten the restore.
        let now_ms =
            self.cluster.control.cluster_time_ms(now() + REPLY_TIMEOUT).await.map_err(error::of_control)?.max(runtime::time::wall_ms());
        let until_ms = (now_ms + days * self.day_ms).next_multiple_of(self.day_ms);
        let (key, was_restored) = (input.key.as_str(), &AtomicBool::new(false));
        let restore = |metadata: Client, bucket: BucketRef, version, deadline| async move {
            let CommandOutcome { result, revision } = metadata.restore(&bucket, key, version, until_ms, deadline).await;
            was_restored.store(matches!(result, Ok((_, true))), Ordering::Relaxed);
            CommandOutcome { result: result.map(|(changed, _)| changed), revision }
        };
        let (id, mut headers) = self.change_version(&input.bucket, key, named, Terms::default(), restore).await?;
        headers.extend(version::headers(false, id.as_deref()));
        let mut response = S3Response::with_headers(RestoreObjectOutput::default(), headers);
        if !was_restored.load(Ordering::Relaxed) {
            response.extensions.insert(StatusCode::ACCEPTED);
        }
        Ok(response)
    }
}

/// A tier names the longest wait. Every restore is ready at once, which meets all of them.
fn days_of(request: RestoreRequest) -> S3Result<u64> {
    let mut tiers = request.glacier_job_parameters.map(|job| job.tier).into_iter().chain(request.tier);
    if !tiers.all(|tier| [Tier::EXPEDITED, Tier::STANDARD, Tier::BULK].contains(&tier.as_str())) {
        return Err(malformed("Tier must be Expedited, Standard or Bulk"));
    }
    let days = request.days.ok_or_else(|| malformed("a RestoreRequest needs Days"))?;
    let valid = u64::try_from(days).ok().filter(|days| (1..=DAYS_MAX).contains(days));
    valid.ok_or_else(|| invalid_argument("Days", &days.to_string(), format!("A restore lasts 1 to {DAYS_MAX} days.")))
}

/// What GET and HEAD show. As in S3, they do not name STANDARD.
pub(super) fn headers(extra: &Extra) -> HeaderMap {
    let mut headers = HeaderMap::new();
    if extra.class != ClassName::Standard {
        headers.insert(class::HEADER, HeaderValue::from_static(extra.class.as_str()));
    }
    if let Some(end) = extra.restored_until_ms.and_then(http_date) {
        let text = format!("ongoing-request=\"false\", expiry-date=\"{}\"", end.to_str().unwrap_or_default());
        headers.insert("x-amz-restore", HeaderValue::try_from(text).expect("a date fits a header"));
    }
    headers
}

/// What a listing shows of a restore, if the client asks for it.
pub(super) fn restore_status(extra: &Extra) -> Option<RestoreStatus> {
    Some(RestoreStatus { is_restore_in_progress: Some(false), restore_expiry_date: Some(timestamp(extra.restored_until_ms?)) })
}
