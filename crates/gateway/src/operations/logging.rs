//! PutBucketLogging, GetBucketLogging, and the writing of log objects.
//!
//! Always holds: logs go only to a bucket of the same account, where whoever set them could have written. They replace no object.

use super::{Operations, REPLY_TIMEOUT, check_key, signed};
use crate::buckets::logging::{KeyFormat, Log, LogObject, Logging, wall_time};
use crate::documents::xml_text;
use crate::error;
use access::Action;
use control::{AccessPart, BucketState, BucketView};
use http::{HeaderMap, HeaderValue, header};
use runtime::time::now;
use s3s::dto::*;
use s3s::{S3ErrorCode, S3Request, S3Response, S3Result, s3_error};
use time::OffsetDateTime;

impl Operations {
    pub(super) async fn put_bucket_logging(&self, req: S3Request<PutBucketLoggingInput>) -> S3Result<S3Response<PutBucketLoggingOutput>> {
        let view = self.present_access(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        let stored = match req.input.bucket_logging_status.logging_enabled {
            Some(asked) => Some(protocol::wire::encode(&self.permitted_logging(&view, asked).await?)),
            None => None,
        };
        if view.access.logging != stored {
            self.set_access(&view, AccessPart::Logging(stored)).await?;
        }
        Ok(S3Response::new(PutBucketLoggingOutput::default()))
    }

    pub(super) async fn get_bucket_logging(&self, req: S3Request<GetBucketLoggingInput>) -> S3Result<S3Response<GetBucketLoggingOutput>> {
        let view = self.present_access(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        let logging_enabled = Log::of(&view).map(|Log { logging, .. }| LoggingEnabled {
            target_bucket: logging.target,
            target_grants: None,
            target_object_key_format: shown_format(logging.format),
            target_prefix: xml_text::fit(&logging.prefix),
        });
        Ok(S3Response::new(GetBucketLoggingOutput { logging_enabled }))
    }

    async fn permitted_logging(&self, source: &BucketView, asked: LoggingEnabled) -> S3Result<Logging> {
        let format = key_format(asked.target_object_key_format)?;
        // No client could read or delete the log objects.
        if self.permit.has_setting(|behaviour| behaviour.drop_leading_slash) && asked.target_prefix.starts_with('/') {
            return Err(s3_error!(InvalidArgument, "This store drops the slash before a key, so TargetPrefix cannot begin with one."));
        }
        let invalid = || s3_error!(InvalidTargetBucketForLogging, "The target bucket must exist and belong to the same account.");
        if !s3s::path::check_bucket_name(&asked.target_bucket) {
            return Err(invalid());
        }
        // Not by `present_access`: that would ask for the right to set the target's own logging.
        let target =
            match self.cluster.control.bucket_view_now(&asked.target_bucket, now() + REPLY_TIMEOUT).await.map_err(error::of_control) {
                Ok(target) if target.owner() == source.owner() && target.bucket.state != BucketState::Creating => target,
                Err(error) if *error.code() != S3ErrorCode::NoSuchBucket => return Err(error),
                _ => return Err(invalid()),
            };
        let logging = Logging { target: asked.target_bucket, target_id: target.bucket.id, prefix: asked.target_prefix, format };
        let log = Log { bucket: source.bucket.name.clone(), owner: source.owner(), logging };
        // Keys have a date. A right to the keys of this year alone is not enough.
        for at in [wall_time(), OffsetDateTime::UNIX_EPOCH] {
            let key = log.object(&self.region, at).key;
            check_key(&key).map_err(|_| s3_error!(InvalidArgument, "TargetPrefix is too long for the keys of log objects."))?;
            self.permit.demand(&target, Action::PutObject, &key, None)?;
        }
        Ok(log.logging)
    }

    /// Store `lines` as `object`, unless it exists. `NoSuchBucket`: its incarnation of the bucket is gone.
    pub(crate) async fn store_log(&self, object: &LogObject, lines: Vec<u8>) -> S3Result<()> {
        let view = self.cluster.control.bucket_view_now(&object.bucket, now() + REPLY_TIMEOUT).await.map_err(error::of_control)?;
        if view.bucket.id != object.bucket_id || view.owner() != object.owner {
            return Err(error::no_such_bucket());
        }
        let writer = self.on_behalf_of(object.owner);
        writer.permit.check_bucket(&view).await?;
        writer.permit.rely_on(&view);
        let input = PutObjectInput {
            bucket: object.bucket.clone(),
            key: object.key.clone(),
            content_type: Some("text/plain".to_owned()),
            content_length: Some(signed(lines.len() as u64)),
            body: Some(s3s::Body::from(lines).into()),
            ..PutObjectInput::default()
        };
        let request = S3Request {
            input,
            method: http::Method::PUT,
            uri: http::Uri::default(),
            headers: HeaderMap::from_iter([(header::IF_NONE_MATCH, HeaderValue::from_static("*"))]),
            extensions: http::Extensions::new(),
            credentials: None,
            region: None,
            service: None,
            trailing_headers: None,
        };
        match Box::pin(writer.put_object(request)).await {
            Err(error) if *error.code() != S3ErrorCode::PreconditionFailed => Err(error),
            _ => Ok(()),
        }
    }
}

fn key_format(asked: Option<TargetObjectKeyFormat>) -> S3Result<KeyFormat> {
    let Some(asked) = asked else { return Ok(KeyFormat::Unstated) };
    let source = asked.partitioned_prefix.as_ref().map(|it| it.partition_date_source.as_ref().map(PartitionDateSource::as_str));
    match (asked.simple_prefix.is_some(), source) {
        (true, None) => Ok(KeyFormat::Simple),
        (false, Some(Some(PartitionDateSource::EVENT_TIME))) => Ok(KeyFormat::ByEventTime),
        (false, Some(None | Some(PartitionDateSource::DELIVERY_TIME))) => Ok(KeyFormat::ByDeliveryTime),
        _ => Err(s3_error!(MalformedXML, "TargetObjectKeyFormat needs SimplePrefix, or PartitionedPrefix by EventTime or DeliveryTime.")),
    }
}

fn shown_format(format: KeyFormat) -> Option<TargetObjectKeyFormat> {
    let by = |source| Some(PartitionedPrefix { partition_date_source: Some(PartitionDateSource::from_static(source)) });
    let (simple_prefix, partitioned_prefix) = match format {
        KeyFormat::Unstated => return None,
        KeyFormat::Simple => (Some(SimplePrefix {}), None),
        KeyFormat::ByEventTime => (None, by(PartitionDateSource::EVENT_TIME)),
        KeyFormat::ByDeliveryTime => (None, by(PartitionDateSource::DELIVERY_TIME)),
    };
    Some(TargetObjectKeyFormat { partitioned_prefix, simple_prefix })
}
