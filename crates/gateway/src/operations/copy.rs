//! CopyObject and UploadPartCopy. A copy writes new blobs. Each blob has one home, so a copy that shared blobs would lose its data when the
//! source is deleted. Only a copy onto itself can keep them: see `self_copy.rs`.
//!
//! Any other copy can outlast its client's timeout. If its status and headers are known beforehand, it offers an [`EarlyAnswer`].
//! A CopyObject can also be continued by its retry: see `copy_jobs.rs`.

use super::body_origin::BodyOrigin;
use super::copy_jobs::{CopiedBody, CopyWork};
use super::multipart::{check_part_number, upload_id};
use super::object::{CreatedVersion, WriteTerms};
use super::quota::Growth;
use super::retries::Call;
use super::source_header::named_source;
use super::{
    Operations, REPLY_TIMEOUT, ResolvedVersion, check_key, content_headers, etag, partition_deadline, parts_of, reference, set_checksums,
    timestamp,
};
use crate::blobs::errors;
use crate::blobs::orphans::Commit;
use crate::blobs::read::{self, Source};
use crate::blobs::write::{Memory, StoredBody};
use crate::body::digest::{self, ExpectedDigests, VerifiedDigests};
use crate::body::incoming::IncomingBody;
use crate::documents::tags;
use crate::encryption::headers::{SOURCE_CUSTOMER, has_any};
use crate::error::details::invalid_argument;
use crate::permission::LateValues;
use crate::request::early_answer::{CopiedBytes, EarlyAnswer, EarlyAnswerSender};
use crate::values::conditions::{self, Conditions, Verdict};
use crate::values::range;
use crate::values::revision;
use crate::values::version::RequestedVersion;
use access::Action;
use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};
use http::{Extensions, HeaderMap, HeaderValue};
use keys::cipher::{Encryptor, chunks_per_blob};
use keys::object_keys::ObjectName;
use metadata::{BucketRef, Part, Preconditions};
use protocol::encryption::CHUNK_PLAIN_BYTES;
use protocol::limits::PUT_BYTES_MAX;
use protocol::{Home, Record, Revision, Versioning};
use runtime::probe::waypoint;
use runtime::time::now;
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result, s3_error};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// When UploadPartCopy is answered early: before the 30 s after which the least patient SDKs give up.
const PART_ANSWER_AFTER: Duration = Duration::from_secs(20);
/// The same for CopyObject: just before the usual 60 s. It is late, because a failure after the 200 cannot tell the client its
/// reason, and a client that reads only the status would go on to delete the source.
const OBJECT_ANSWER_AFTER: Duration = Duration::from_secs(55);

impl Operations {
    pub(super) async fn copy_object(&self, req: S3Request<CopyObjectInput>) -> S3Result<S3Response<CopyObjectOutput>> {
        let S3Request { mut input, headers, extensions, .. } = req;
        check_key(&input.key)?;
        let (source_bucket, source_key, source_version) = named_source(&headers, &input.copy_source)?;
        let (source_bucket, source_key) = (source_bucket.as_str(), source_key.as_str());
        let replace = match input.metadata_directive.as_ref().map(MetadataDirective::as_str) {
            None | Some(MetadataDirective::COPY) => false,
            Some(MetadataDirective::REPLACE) => true,
            Some(other) => return Err(invalid_argument("x-amz-metadata-directive", other, "Unknown metadata directive.")),
        };
        // As with metadata, what comes beside COPY counts for nothing.
        let new_tags = match input.tagging_directive.as_ref().map(TaggingDirective::as_str) {
            None | Some(TaggingDirective::COPY) => None,
            Some(TaggingDirective::REPLACE) => Some(tags::of_header(input.tagging.as_deref())?),
            Some(other) => return Err(invalid_argument("x-amz-tagging-directive", other, "Unknown tagging directive.")),
        };
        let conditions = conditions::of_write(&headers)?;
        let (source, resolved) = self.copy_source(source_bucket, source_key, source_version, new_tags.is_none(), &headers).await?;
        let ResolvedVersion { record, extra, .. } = &resolved;
        if record.bytes > PUT_BYTES_MAX {
            return Err(s3_error!(
                InvalidRequest,
                "The specified copy source is larger than the maximum allowable size for a copy source: {PUT_BYTES_MAX}"
            ));
        }
        let tags = new_tags.unwrap_or_else(|| record.tags.clone());
        self.permit.learn(LateValues { tags: tags.clone(), ..LateValues::default() });
        let mut terms = self.terms_of_new(&input.bucket, &headers).await?;
        let encryption = self.encrypt_object(ObjectName { bucket: &input.bucket, key: &input.key }, &headers, &mut terms.extra).await?;
        let changes_encryption = terms.extra.encryption.is_some() || has_any(&headers, &SOURCE_CUSTOMER);
        if !replace
            && !changes_encryption
            && input.storage_class.is_none()
            && extra.class == terms.extra.class
            && input.website_redirect_location.is_none()
            && source_version.is_none()
            && source_bucket == input.bucket.as_str()
            && source_key == input.key.as_str()
        {
            return Err(s3_error!(
                InvalidRequest,
                "This copy request is illegal because it is trying to copy an object to itself without changing the object's metadata, \
                 storage class, website redirect location or encryption attributes."
            ));
        }
        if !tags.is_empty() {
            self.permit.demand(
                &self.bucket_access(&input.bucket, now() + REPLY_TIMEOUT).await?,
                Action::PutObjectTagging,
                &input.key,
                None,
            )?;
        }
        let content = if replace { content_headers!(input, &headers).into_record()? } else { record.headers.clone() };
        let content = super::website::with_redirect(content, input.website_redirect_location.take())?;
        let asked_kind = input.checksum_algorithm.as_ref().map(digest::kind).transpose()?;
        let kind = asked_kind.or(record.checksum.as_ref().map(|checksum| checksum.kind)).unwrap_or(digest::DEFAULT);
        let bucket = self.bucket(&input.bucket, now() + REPLY_TIMEOUT).await?;
        let bucket = reference(&bucket);
        let home = Home::of(bucket.id, &input.key);
        let weight = metadata::usage::weight::of(&input.key, &content, &tags, &terms.extra);
        self.check_quotas(&input.bucket, &input.key, Growth::Object { bytes: record.bytes, weight }).await?;
        let copied = told(resolved.version.clone());
        if source_key == input.key.as_str() && self.may_keep_body(&resolved, bucket.id, &terms.extra, asked_kind) {
            let kept = Record { headers: content.clone(), tags: tags.clone(), modified_ms: runtime::time::wall_ms(), ..record.clone() };
            let request = WriteTerms { conditions: conditions.clone(), headers: &headers, terms: terms.clone() };
            let origin = BodyOrigin::Kept { source: record.revision, deadline: partition_deadline() };
            if let Some(made) = Box::pin(self.commit_version(&input.bucket, &bucket, &input.key, &kept, request, &origin)).await? {
                return Ok(self.copy_response(&input, &kept, made, copied, encryption.response_headers).await);
            }
            runtime::probe!("copy-onto-itself-fell-back-to-new-blobs");
        }
        let source_etags = source.object_key.as_ref().map(|key| key.etags.clone()).unwrap_or_default();
        // A copy of one blob is bounded like a PUT, and is not worth a task.
        let call = if record.bytes > self.write.blob_bytes() as u64 {
            // Between two tries the source or the default encryption may change. Of an SSE-C key, the headers have the digest.
            let source_version = format!("{:?}", (source.bucket.id, source_key, record.revision, &record.etag));
            let stored_as = format!("{:?}", (terms.extra.class, kind, &encryption.response_headers));
            Call::of_request(&headers, self.permit.requester(), bucket.id, &input.key, &[source_version, stored_as].concat())
        } else {
            None
        };
        let known = self.known_md5(&source, (record, extra), &(0..record.bytes), kind).await;
        let (storing, copied_bytes) =
            self.copy_bytes((home, terms.extra.class), source, 0..record.bytes, known.digests(kind), encryption.encryptor, false);
        let envelope = terms.extra.encryption.clone();
        let etags = encryption.etags;
        let mut work = CopyWork { body: storing.map_ok(move |stored| CopiedBody { stored, envelope, etags }).boxed(), copied_bytes };
        if let Some(call) = call {
            work = self.copy_jobs.join(call, work);
        }
        // SDKs take any error in the body of a 200 for a 500, so a 412 needs its status.
        if conditions == Preconditions::default() {
            let head = early_headers(&encryption.response_headers, copied.as_deref());
            self.offer_early_answer(&extensions, OBJECT_ANSWER_AFTER, self.is_never_versioned(&input.bucket), head, work.copied_bytes);
        }
        let CopiedBody { stored, envelope, etags } = work.body.await?;
        // Each try draws its own key, and only that of the try which began the job decrypts the blobs.
        terms.extra.encryption = envelope;
        known.prove(stored.digested.checksum.as_ref())?;
        // An ETag without a dash follows from the MD5 of the bytes: what was read must be what was once written.
        // So must a checksum of the whole object be the same, if it is of the same kind.
        let (was, is) = (record.checksum.as_ref().filter(|checksum| !checksum.composite), stored.digested.checksum.as_ref());
        let is_other = was.zip(is).is_some_and(|(was, is)| was.kind == is.kind && was.value != is.value);
        // Another store made the ETag of a replica or an imported version, perhaps with its own keys.
        let is_md5 = !record.etag.contains('-') && extra.source() == metadata::VersionSource::Client;
        if is_other || (is_md5 && source_etags.etag(stored.digested.etag.clone()) != record.etag) {
            tracing::error!(bucket = %input.bucket, key = %input.key, "a copy failed: the source's data does not match its digests");
            return Err(errors::of_read(read::Error::Damaged));
        }
        let copy = Record {
            revision: Revision(0),
            // The partition decides this, by the versioning of the bucket.
            null: false,
            bytes: stored.bytes,
            etag: etags.etag(stored.digested.etag),
            checksum: stored.digested.checksum,
            headers: content,
            modified_ms: runtime::time::wall_ms(),
            tags,
            body: stored.body,
        };
        let made = self
            .put(&input.bucket, &bucket, &input.key, &copy, WriteTerms { conditions, headers: &headers, terms }, &stored.commit)
            .await?;
        Ok(self.copy_response(&input, &copy, made, copied, encryption.response_headers).await)
    }

    /// The answer to a CopyObject that has `made` a version of `copy`, from the version `copied`.
    async fn copy_response(
        &self,
        input: &CopyObjectInput,
        copy: &Record,
        made: CreatedVersion,
        copied: Option<String>,
        mut response_headers: HeaderMap,
    ) -> S3Response<CopyObjectOutput> {
        let mut result = CopyObjectResult {
            e_tag: Some(etag(&copy.etag)),
            last_modified: Some(timestamp(self.time_of(&input.bucket, &input.key, &made).await.unwrap_or(copy.modified_ms))),
            ..CopyObjectResult::default()
        };
        result.checksum_type = set_checksums!(result, digest::show(copy.checksum.as_ref(), parts_of(copy)));
        let output = CopyObjectOutput {
            copy_object_result: Some(result),
            expiration: self.expiration(&input.bucket, &input.key, copy).await,
            copy_source_version_id: copied,
            version_id: made.version.or(made.is_null.then(|| "null".to_owned())),
            ..CopyObjectOutput::default()
        };
        response_headers.extend(revision::headers(made.revision));
        response_headers.extend(self.status_of_new(&input.bucket, &input.key, &copy.tags));
        S3Response::with_headers(output, response_headers)
    }

    pub(super) async fn upload_part_copy(&self, req: S3Request<UploadPartCopyInput>) -> S3Result<S3Response<UploadPartCopyOutput>> {
        let S3Request { input, headers, extensions, .. } = req;
        check_key(&input.key)?;
        let number = check_part_number(input.part_number)?;
        let id = upload_id(&input.upload_id)?;
        let (source_bucket, source_key, source_version) = named_source(&headers, &input.copy_source)?;
        let _arriving = self.cluster.control.note_arriving_part(id);
        let (bucket, upload) = self.upload(&input.bucket, &input.key, id).await?;
        let (source, ResolvedVersion { record, extra: source_extra, version: copied, .. }) =
            self.copy_source(&source_bucket, &source_key, source_version, false, &headers).await?;
        let range = match &input.copy_source_range {
            Some(text) => range::of_copy_source(text, record.bytes)?,
            None => 0..record.bytes,
        };
        if range.end - range.start > PUT_BYTES_MAX {
            return Err(s3_error!(
                InvalidRequest,
                "The specified copy source is larger than the maximum allowable size for a copy source: {PUT_BYTES_MAX}"
            ));
        }
        let home = Home::of(bucket.id, &input.key);
        let (encryption, extra) =
            self.encrypt_part(ObjectName { bucket: &input.bucket, key: &input.key }, &headers, &upload.extra, number).await?;
        self.check_quotas(&input.bucket, &input.key, Growth::Part { upload: id, number, bytes: range.end - range.start }).await?;
        let kind = upload.checksum.map_or(digest::DEFAULT, |(kind, _)| kind);
        let known = self.known_md5(&source, (&record, &source_extra), &range, kind).await;
        let (storing, copied_bytes) =
            self.copy_bytes((home, upload.extra.class), source, range, known.digests(kind), encryption.encryptor, true);
        let copied = told(copied);
        let head = early_headers(&encryption.response_headers, copied.as_deref());
        self.offer_early_answer(&extensions, PART_ANSWER_AFTER, ready(true).boxed(), head, copied_bytes);
        let stored = storing.await?;
        known.prove(stored.digested.checksum.as_ref())?;
        let VerifiedDigests { etag: tag, checksum, .. } = stored.digested;
        let part = Part {
            number,
            bytes: stored.bytes,
            etag: encryption.etags.etag(tag),
            checksum,
            modified_ms: runtime::time::wall_ms(),
            body: stored.body,
            extra,
        };
        self.put_part(&input.bucket, &bucket, &input.key, id, &part, &stored.commit).await?;
        let mut result =
            CopyPartResult { e_tag: Some(etag(&part.etag)), last_modified: Some(timestamp(part.modified_ms)), ..CopyPartResult::default() };
        // Part checksums are returned only if the upload asked for checksums.
        let _ = set_checksums!(result, digest::show(part.checksum.as_ref().filter(|_| upload.checksum.is_some()), 1));
        let output =
            UploadPartCopyOutput { copy_part_result: Some(result), copy_source_version_id: copied, ..UploadPartCopyOutput::default() };
        Ok(S3Response::with_headers(output, encryption.response_headers))
    }

    /// Does nothing unless the request came through the S3 port.
    fn offer_early_answer(
        &self,
        extensions: &Extensions,
        after: Duration,
        is_allowed: BoxFuture<'static, bool>,
        headers: HeaderMap,
        copied_bytes: CopiedBytes,
    ) {
        if let (Some(EarlyAnswerSender(sender)), Some(facts)) = (extensions.get::<EarlyAnswerSender>(), self.permit.facts()) {
            let _ = sender.try_send(EarlyAnswer { after, is_allowed, request_id: facts.request_id.clone(), headers, copied_bytes });
        }
    }

    /// Whether a write to `bucket` gets no version id, at the time when the result is polled. False if the root group does not say.
    fn is_never_versioned(&self, bucket: &str) -> BoxFuture<'static, bool> {
        let control = self.cluster.control.clone();
        let name = bucket.to_owned();
        Box::pin(async move {
            let view = control.bucket_view_now(&name, now() + REPLY_TIMEOUT).await;
            view.is_ok_and(|view| view.bucket.versioning == Versioning::Unversioned && view.bucket.setting.is_none())
        })
    }

    /// The time that the partition gave a version which was just made, in milliseconds: not always that of this gateway's clock.
    async fn time_of(&self, bucket: &str, key: &str, made: &CreatedVersion) -> Option<u64> {
        let now = self.read_record(bucket, key, None).await.ok()?.record;
        // Another write may have followed.
        (now.revision == made.revision).then_some(now.modified_ms)
    }

    /// The source's current version, or the one that is named, if the caller may read it and it passes the conditions on it.
    async fn copy_source(
        &self,
        bucket: &str,
        key: &str,
        named: Option<RequestedVersion>,
        with_tags: bool,
        headers: &HeaderMap,
    ) -> S3Result<(Source, ResolvedVersion)> {
        let conditions = Conditions::of_request(headers, "x-amz-copy-source-", runtime::time::wall_ms())?;
        let id = named.map(|named| named.to_string());
        let reader = self.under(self.permit.for_source(key, id.as_deref()));
        let reading = Some(self.reads().begin());
        let found = reader.read_record(bucket, key, named).await;
        let view = reader.permit.held(bucket).or_else(|| self.cluster.control.cached_bucket_view(bucket));
        if let (Some(facts), Some(view)) = (self.permit.facts(), view) {
            facts.notes.source(&view, key, id.as_deref(), found.as_ref().err());
        }
        let current = found.map_err(|error| match error.code() {
            S3ErrorCode::MethodNotAllowed => {
                s3_error!(InvalidRequest, "The source of a copy request may not specifically refer to a delete marker by version id.")
            }
            _ => error,
        })?;
        crate::values::class::check_readable(&current.extra)?;
        let object_key = self.source_key(ObjectName { bucket, key }, headers, &current.extra).await?;
        let record = &current.record;
        if with_tags && !record.tags.is_empty() {
            let action = if named.is_some() { Action::GetObjectVersionTagging } else { Action::GetObjectTagging };
            reader.permit.demand(&current.view, action, key, Some(current.facts()))?;
        }
        match conditions.judge(&record.etag, record.modified_ms) {
            Verdict::Proceed => {}
            Verdict::NotModified | Verdict::Failed => {
                return Err(s3_error!(PreconditionFailed, "At least one of the pre-conditions you specified did not hold"));
            }
        }
        self.read_notes.note(&current.bucket, key, record, &current.extra);
        let source = Source { bucket: current.bucket.clone(), key: key.to_string(), body: record.body.clone(), object_key, reading };
        waypoint("copy-source-chosen").await;
        Ok((source, current))
    }

    /// The work that reads a range of the source and makes it safe, for an object or for a part of one, and its progress.
    fn copy_bytes(
        &self,
        (home, class): (Home, protocol::ClassName),
        source: Source,
        range: std::ops::Range<u64>,
        expected: ExpectedDigests,
        encryptor: Option<Encryptor>,
        part: bool,
    ) -> (BoxFuture<'static, S3Result<StoredBody>>, CopiedBytes) {
        let (bytes, blob_bytes) = (range.end - range.start, self.write.blob_bytes());
        let blob_bytes = if encryptor.is_some() { chunks_per_blob(blob_bytes) * CHUNK_PLAIN_BYTES } else { blob_bytes };
        let cursor = self.read.cursor(source, range);
        // What is read at a time ends where a blob of the copy does: so nothing is held between two of them.
        let pieces = stream::try_unfold((cursor, blob_bytes), move |(mut cursor, room)| async move {
            match cursor.next(room).await {
                Ok(Some(pieces)) => {
                    let read: usize = pieces.iter().map(Bytes::len).sum();
                    let room = if read < room { room - read } else { blob_bytes };
                    Ok(Some((stream::iter(pieces.into_iter().map(Ok)), (cursor, room))))
                }
                Ok(None) => Ok(None),
                Err(error) => Err(of_source(error)),
            }
        });
        let copied_bytes = CopiedBytes::default();
        let counter = copied_bytes.clone();
        let pieces: BoxStream<'static, S3Result<Bytes>> = pieces.try_flatten().boxed();
        let pieces = pieces.inspect_ok(move |piece| {
            counter.fetch_add(piece.len() as u64, Ordering::Relaxed);
        });
        let mut incoming = IncomingBody::of_copy(pieces.boxed(), bytes, expected).encrypted(encryptor);
        incoming.tenant = self.permit.tenant();
        let write = self.write.clone();
        let storing = async move {
            let stored = if part {
                write.store_part(home, class, &mut incoming, Memory::Copy).await
            } else {
                write.store(home, class, &mut incoming, Memory::Copy).await
            };
            stored.map_err(errors::of_write)
        };
        (storing.boxed(), copied_bytes)
    }

    /// Commit a part whose body is safe.
    pub(super) async fn put_part(
        &self,
        name: &str,
        bucket: &BucketRef,
        key: &str,
        upload: protocol::UploadId,
        part: &Part,
        commit: &Commit,
    ) -> S3Result<()> {
        let _reserved =
            self.reserve_quotas(name, key, Growth::Part { upload, number: part.number, bytes: part.bytes }, commit.deadline).await?;
        let metadata = &self.cluster.metadata;
        let put = |bucket: BucketRef| async move {
            let put = metadata.put_part(&bucket, key, upload, part.clone(), commit.deadline);
            commit.written.send(put, |put| put.as_ref().err()).await
        };
        self.commit(name, bucket, &part.body, commit.deadline, put).await.map(|_| ())
    }
}

/// The id of the version that was copied; S3 does not tell it of a null version.
fn told(copied: Option<String>) -> Option<String> {
    copied.filter(|id| id != "null")
}

/// The headers of a success that are known before the bytes are copied.
fn early_headers(encryption: &HeaderMap, source_version: Option<&str>) -> HeaderMap {
    let mut headers = encryption.clone();
    if let Some(id) = source_version.and_then(|id| HeaderValue::from_str(id).ok()) {
        headers.insert("x-amz-copy-source-version-id", id);
    }
    headers
}

/// The source was there when the copy began.
fn of_source(error: read::Error) -> S3Error {
    match error {
        read::Error::Gone => s3_error!(ServiceUnavailable, "The source was replaced or deleted while it was being copied. Try again."),
        other => errors::of_read(other),
    }
}
