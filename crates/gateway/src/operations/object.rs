//! PutObject, GetObject, HeadObject, DeleteObject and DeleteObjects.
//!
//! An object has two parts that no single step can write: its bytes, in *blobs* on the drives, and its *record*, in the Raft group
//! (*partition*) that owns its key. Readers find blobs only through a record. So a PUT first makes the blobs durable, and then
//! *commits* the record with one command. A crash in between leaves unreferenced blobs, and never half an object. A small body is
//! stored in the record itself. A DELETE is only a command: garbage collection reclaims the blobs later.
//!
//! Gateways take no lock on a key, so what one has read may be stale when it writes. Preconditions such as `If-Match` therefore travel
//! with the command, and the partition checks them as it applies it. A GET reads the record and then its blobs, which never change.
//!
//! Always holds:
//! - A record is committed only after its whole body is durable, and matches the digests that the client sent.
//! - The partition decides a write's preconditions and versioning. The gateway's cached bucket does not.
//! - The headers and bytes of one response belong to one version.

use super::body_origin::BodyOrigin;
use super::multipart::no_part_number;
use super::quota::{Growth, MarkerRoom};
use super::replication::status_header;
use super::{
    DEFAULT_CONTENT_TYPE, Operations, REPLY_TIMEOUT, ResolvedVersion, check_key, content_headers, content_length, etag, http_date,
    not_implemented, partition_deadline, parts_of, set_checksums, signed, tagging, timestamp,
};
use crate::blobs::errors;
use crate::blobs::orphans::Commit;
use crate::blobs::pieces::Pieces;
use crate::blobs::read::{self, Source};
use crate::blobs::write::Memory;
use crate::body::digest::{self, ExpectedDigests};
use crate::body::incoming::IncomingBody;
use crate::documents::tags;
use crate::documents::xml_text;
use crate::error::details;
use crate::gate::framing::Framing;
use crate::operations::retries::{self, Call};
use crate::outcomes::RequestKind;
use crate::request::body_notes::BodyNotes;
use crate::request::facts::RequestFacts;
use crate::values::conditions::{self, Conditions, Verdict};
use crate::values::range;
use crate::values::revision::{self, ObservedRevision};
use crate::values::version::{self, RequestedVersion};
use crate::website::object_redirect::{self, user_metadata};
use crate::{error, operations};
use access::Action;
use futures::{FutureExt, StreamExt};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use keys::object_keys::ObjectName;
use metadata::usage::weight;
use metadata::{BucketRef, Client, Deletion, Etags, Preconditions, Terms};
use protocol::limits::DELETE_OBJECTS_MAX;
use protocol::{Body, Home, Record, Revision};
use runtime::probe::waypoint;
use runtime::time::now;
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result, s3_error};

/// Deletions of one DeleteObjects under way at a time. Those that reach a partition together share its syncs.
const CONCURRENT_DELETES_MAX: usize = 128;
/// So many requests of a gateway get that many. A gateway may have only 1000 commands under way in a partition, and a few more such
/// requests would leave no room for its other writes.
pub(super) const WIDE_DELETIONS_MAX: usize = 2;
/// What further and smaller requests get.
const CONCURRENT_DELETES_MIN: usize = 16;

/// Set the fields that GetObject and HeadObject share, and return the content headers that must travel beside them. It is a macro because
/// s3s gives their inputs and outputs no common type.
macro_rules! describe {
    ($input:ident, $output:ident, $record:ident, $version:ident, $requested:ident, $checksum:ident) => {{
        $output.accept_ranges = Some("bytes".into());
        $output.content_length = Some(signed($requested.range.end - $requested.range.start));
        $output.content_range = $requested.partial.then(|| range::content_range(&$requested.range, $record.bytes));
        $output.parts_count = $requested.parts_count;
        $output.e_tag = Some(etag(&$record.etag));
        $output.last_modified = Some(timestamp($record.modified_ms));
        let stored = &$record.headers;
        let mut beside = HeaderMap::new();
        let mut content = |name: HeaderName, overridden: Option<String>, stored: Option<&str>| {
            overridden.or_else(|| stored.and_then(|text| ascii_or_beside(name, text, &mut beside)))
        };
        let content_type = stored.content_type.as_deref().unwrap_or(DEFAULT_CONTENT_TYPE);
        $output.content_type = content(header::CONTENT_TYPE, $input.response_content_type, Some(content_type));
        $output.content_encoding = content(header::CONTENT_ENCODING, $input.response_content_encoding, stored.content_encoding.as_deref());
        $output.content_language = content(header::CONTENT_LANGUAGE, $input.response_content_language, stored.content_language.as_deref());
        $output.content_disposition =
            content(header::CONTENT_DISPOSITION, $input.response_content_disposition, stored.content_disposition.as_deref());
        $output.cache_control = content(header::CACHE_CONTROL, $input.response_cache_control, stored.cache_control.as_deref());
        $output.expires = content(header::EXPIRES, $input.response_expires.as_ref().and_then(date_text), stored.expires.as_deref());
        $output.version_id = $version;
        $output.website_redirect_location = object_redirect::get(&$record.headers).cloned();
        let metadata: Metadata = user_metadata(&$record.headers).filter(|(name, _)| fits_a_header(name)).cloned().collect();
        $output.missing_meta = i32::try_from(user_metadata(&$record.headers).count() - metadata.len()).ok().filter(|count| *count > 0);
        $output.metadata = Some(metadata);
        $output.checksum_type = set_checksums!($output, $checksum);
        beside
    }};
}

/// `text` for a field of an output, if it is ASCII. s3s cannot write any other, so that goes into the headers `beside` the output.
fn ascii_or_beside(name: HeaderName, text: &str, beside: &mut HeaderMap) -> Option<String> {
    if text.is_ascii() {
        return Some(text.to_owned());
    }
    beside.extend(HeaderValue::from_bytes(text.as_bytes()).ok().map(|value| (name, value)));
    None
}

/// Whether a GET has `Cache-Control: no-cache`, by which a client makes sure that the drives still hold the bytes.
fn asks_for_shards(headers: &HeaderMap) -> bool {
    let mut directives = headers.get_all(header::CACHE_CONTROL).iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    directives.any(|directive| directive.trim_ascii().eq_ignore_ascii_case(b"no-cache"))
}

fn date_text(time: &Timestamp) -> Option<String> {
    let mut date = Vec::new();
    time.format(TimestampFormat::HttpDate, &mut date).ok()?;
    String::from_utf8(date).ok()
}

/// Whether a metadata name is a valid header name. Only a POST form can store another. As in S3, reads count those in
/// `x-amz-missing-meta`.
fn fits_a_header(name: &str) -> bool {
    http::HeaderName::try_from(name).is_ok()
}

impl Operations {
    pub(super) async fn put_object(&self, req: S3Request<PutObjectInput>) -> S3Result<S3Response<PutObjectOutput>> {
        let S3Request { mut input, headers, trailing_headers, extensions, .. } = req;
        // Refuse what can be refused before the body is read: a client that waits for `100 Continue` is then spared the upload.
        check_key(&input.key)?;
        if input.write_offset_bytes.is_some() {
            return Err(not_implemented("x-amz-write-offset-bytes"));
        }
        let bytes = content_length(input.content_length)?;
        let conditions = conditions::of_write(&headers)?;
        let expected = ExpectedDigests::of_request(&headers, input.checksum_algorithm.as_ref(), None)?.or_default();
        let content = content_headers!(input, &headers).into_record()?;
        let content = super::website::with_redirect(content, input.website_redirect_location.take())?;
        let tags = tags::of_header(input.tagging.as_deref())?;
        let mut terms = self.terms_of_new(&input.bucket, &headers).await?;
        let encryption = self.encrypt_object(ObjectName { bucket: &input.bucket, key: &input.key }, &headers, &mut terms.extra).await?;
        // A replica keeps the ETag of its source, which need not be the MD5 of its bytes.
        let source_etag = self.permit.replica().and_then(|replica| replica.etag.clone());
        // S3 demands a digest of an upload with object lock. A replica is exempt: its source may have none to give.
        if source_etag.is_none() {
            crate::values::lock::check_digest(terms.extra.lock, &headers)?;
        }
        let bucket = self.bucket(&input.bucket, now() + REPLY_TIMEOUT).await?;
        let bucket = operations::reference(&bucket);
        // A form announces only an upper bound of its size, which must not count against a quota.
        let is_form = self.permit.facts().is_some_and(|facts| matches!(facts.framing, Framing::Form { .. }));
        let weight = weight::of(&input.key, &content, &tags, &terms.extra);
        // This reserves nothing, so a slow upload holds no quota. `put` reserves the real size just before the commit.
        self.check_quotas(&input.bucket, &input.key, Growth::Object { bytes: if is_form { 0 } else { bytes }, weight }).await?;

        // Store the body. Each shard carries its *home*, the bucket and key hash, by which the audit of orphan blobs finds its record.
        let home = Home::of(bucket.id, &input.key);
        let source = extensions.get::<RequestFacts>().map(RequestFacts::body_source);
        let mut incoming =
            IncomingBody::of_client(input.body.take(), bytes, trailing_headers, expected, source).encrypted(encryption.encryptor);
        let stored = self.write.store(home, terms.extra.class, &mut incoming, Memory::PerBlob).await.map_err(errors::of_write)?;

        // The body is durable and verified, but no reader can find it before this record is committed.
        let record = Record {
            // A placeholder: the partition assigns the revision as it applies the command.
            revision: Revision(0),
            // The partition also decides whether this is the null version. The versioning in this gateway's cache may be stale.
            null: false,
            bytes: stored.bytes,
            etag: source_etag.unwrap_or_else(|| encryption.etags.etag(stored.digested.etag)),
            checksum: stored.digested.checksum,
            headers: content,
            modified_ms: runtime::time::wall_ms(),
            tags,
            body: stored.body,
        };
        let created = self
            .put(&input.bucket, &bucket, &input.key, &record, WriteTerms { conditions, headers: &headers, terms }, &stored.commit)
            .await?;

        // The object exists now, so nothing below may fail the request.
        let e_tag = Some(etag(&record.etag));
        let mut output = PutObjectOutput { e_tag, version_id: created.version, ..PutObjectOutput::default() };
        output.expiration = self.expiration(&input.bucket, &input.key, &record).await;
        output.checksum_type = set_checksums!(output, digest::show(record.checksum.as_ref(), 1));
        let mut response_headers = encryption.response_headers;
        response_headers.extend(revision::headers(created.revision));
        response_headers.extend(self.status_of_new(&input.bucket, &input.key, &record.tags));
        Ok(S3Response::with_headers(output, response_headers))
    }

    /// Commit `record`, whose body is durable, to the bucket called `name`. After a 503 the record may or may not have been committed.
    pub(super) async fn put(
        &self,
        name: &str,
        bucket: &BucketRef,
        key: &str,
        record: &Record,
        request: WriteTerms<'_>,
        commit: &Commit,
    ) -> S3Result<CreatedVersion> {
        let created = self.commit_version(name, bucket, key, record, request, &BodyOrigin::Written(commit.clone())).await?;
        Ok(created.expect("only a kept body is declined"))
    }

    /// [`Self::put`] for a body of either origin. `None` if the partition has declined to keep a body, and so has changed nothing.
    pub(super) async fn commit_version(
        &self,
        name: &str,
        bucket: &BucketRef,
        key: &str,
        record: &Record,
        request: WriteTerms<'_>,
        origin: &BodyOrigin,
    ) -> S3Result<Option<CreatedVersion>> {
        let deadline = origin.deadline();
        // A replicated bucket orders versions by time. One from a clock that runs far ahead would hide later writes.
        self.check_own_time(name, record.modified_ms).await?;
        let mut request = WriteTerms { terms: self.with_time_for_default(name, request.terms, deadline).await?, ..request };
        self.follow_key_ring(ObjectName { bucket: name, key }, &mut request.terms.extra).await?;
        let weight = weight::of(key, &record.headers, &record.tags, &request.terms.extra);
        // Held until the commit returns, so that this gateway's concurrent writes cannot all claim the same remaining quota.
        let _reserved = self.reserve_quotas(name, key, Growth::Object { bytes: record.bytes, weight }, deadline).await?;
        let observed = &ObservedRevision::default();
        let request = &request;
        // This may run several times: `send_with` repeats it if the partition needs the time or the event's origin, and `Self::commit` if
        // the cached bucket was stale.
        let send = move |metadata: Client, bucket: BucketRef| async move {
            let record = record.clone();
            let conditions = request.conditions.clone();
            if conditions == Preconditions::default() {
                return observed.of(origin.send(&metadata, &bucket, key, record, conditions, deadline.into()).await);
            }
            // If the reply to a conditional write is lost, the SDK's retry would fail on the object that its first try created. So the
            // write runs in a task that outlives this request, and a retry at this gateway gets that task's outcome.
            let call = Call::of_request(request.headers, self.permit.requester(), bucket.id, key, &record.etag);
            let key = key.to_string();
            let origin = origin.clone();
            // The task sends its command again long after the deadline. Until it ends, the Transit key must not be given up.
            let master = request.terms.extra.encryption.as_ref().and_then(|envelope| envelope.form.master());
            let under_way = master.and_then(|master| self.cluster.secret_keys.transit_keys().begin_commit(master));
            let write = async move {
                let _under_way = under_way;
                origin.send(&metadata, &bucket, &key, record, conditions, retries::wait(deadline)).await
            };
            observed.of(self.repeats.once(call, deadline, write).await)
        };
        let put = |bucket: BucketRef| {
            let sent = self.send_with(&request.terms, deadline, move |metadata| send(metadata, bucket.clone()));
            sent.map(move |result| origin.unless_declined(result))
        };
        let (bucket, applied) = self.commit(name, bucket, &record.body, deadline, put).await.map_err(|error| observed.tell(error))?;
        let Some(applied) = applied else { return Ok(None) };
        let is_null = applied.version == Some(protocol::VersionId::Null);
        Ok(Some(CreatedVersion { is_null, revision: applied.revision, version: version::made(bucket.id, applied.version) }))
    }

    pub(super) async fn get_object(&self, req: S3Request<GetObjectInput>) -> S3Result<S3Response<GetObjectOutput>> {
        self.open_object(req, true).await
    }

    /// GetObject. With `is_access` the read counts as a use, which keeps a version of INTELLIGENT_TIERING in the frequent tier.
    pub(super) async fn open_object(&self, req: S3Request<GetObjectInput>, is_access: bool) -> S3Result<S3Response<GetObjectOutput>> {
        let S3Request { input, headers, extensions, .. } = req;
        let connection = extensions.get::<RequestFacts>().map(|facts| facts.connection.clone());
        let named = version::named(input.version_id.as_deref())?;
        let uses_cache = !asks_for_shards(&headers);
        // The revision whose first bytes could not be read, and why. The loop repeats only after such a failure.
        let mut failed: Option<(Revision, read::Error)> = None;
        loop {
            // A busy tenant queues for its fair share. This turn covers only the record: each blob takes its own.
            let turn = self.turn("read_record").await;
            // Register the read before fetching the record. Garbage collection waits for registered reads, so the blobs stay even if the
            // object is deleted right afterwards.
            let reading = Some(self.reads().begin());
            let current = self.read_record(&input.bucket, &input.key, named).await?;
            drop(turn);
            crate::values::class::check_readable(&current.extra)?;
            // Before preconditions and range: their errors would reveal the ETag or size to a caller without the SSE-C key.
            let object_key = self.object_key(ObjectName { bucket: &input.bucket, key: &input.key }, &headers, &current.extra).await?;
            let encryption_headers = self.encryption_headers(&current.extra, &headers);
            let requested = RequestedRange::of(&current, &headers, input.range, input.part_number)?;
            let restricted = self.restricted_headers(&current, &input.key, named.is_some());
            let checksum = self.checksum_of_read(&current, &input.key, &requested, input.checksum_mode.as_ref()).await?;
            let ResolvedVersion { bucket, record, extra, seen, version, .. } = current;
            // If this is the revision that has just failed, no overwrite explains the failure, and the client gets the error.
            match failed {
                Some((revision, error)) if revision == record.revision => return Err(errors::of_read(error)),
                _ => {}
            }
            if is_access {
                self.read_notes.note(&bucket, &input.key, &record, &extra);
            }
            let source = Source { bucket, key: input.key.clone(), body: record.body.clone(), object_key, reading };
            let is_open_range = matches!(input.range, Some(Range::Int { last: None, .. }));
            let range = requested.range.clone();
            // `open` fetches the first bytes, while a failure can still get an error status. A later one can only cut the response.
            let opening = Pieces::open(&self.read, source, range, is_open_range, uses_cache, connection.clone(), self.permit.tenant());
            let pieces = match opening.await {
                Ok(pieces) => pieces,
                // Overload or a failed metadata query would hit another version just the same.
                Err(error @ (read::Error::Busy | read::Error::Metadata(_))) => return Err(errors::of_read(error)),
                Err(error) => {
                    // The version may have been replaced meanwhile. No byte was sent yet, so its successor can be served instead.
                    runtime::probe!("record-read-again");
                    failed = Some((record.revision, error));
                    continue;
                }
            };
            let mut output = GetObjectOutput { body: Some(StreamingBlob::new(pieces)), ..GetObjectOutput::default() };
            // `x-amz-expiration` applies to the current version, and one that is requested by id may not be current.
            if named.is_none() {
                output.expiration = self.expiration_of_stored(&input.bucket, &input.key, &record, &extra).await;
            }
            let mut headers = describe!(input, output, record, version, requested, checksum);
            headers.extend(revision::headers(seen));
            headers.extend(encryption_headers);
            headers.extend(restricted);
            headers.extend(super::class::headers(&extra));
            headers.extend(status_header(extra.replication_status));
            return Ok(S3Response::with_headers(output, headers));
        }
    }

    pub(super) async fn head_object(&self, req: S3Request<HeadObjectInput>) -> S3Result<S3Response<HeadObjectOutput>> {
        let S3Request { input, headers, .. } = req;
        let named = version::named(input.version_id.as_deref())?;
        let current = self.read_record(&input.bucket, &input.key, named).await?;
        // HEAD decrypts nothing, but the headers of an SSE-C object are also only for a caller with its key.
        self.object_key(ObjectName { bucket: &input.bucket, key: &input.key }, &headers, &current.extra).await?;
        let encryption_headers = self.encryption_headers(&current.extra, &headers);
        let requested = RequestedRange::of(&current, &headers, input.range, input.part_number)?;
        let restricted = self.restricted_headers(&current, &input.key, named.is_some());
        let checksum = self.checksum_of_read(&current, &input.key, &requested, input.checksum_mode.as_ref()).await?;
        let ResolvedVersion { record, extra, seen, version, .. } = current;
        let mut output = HeadObjectOutput::default();
        if named.is_none() {
            output.expiration = self.expiration_of_stored(&input.bucket, &input.key, &record, &extra).await;
        }
        let mut headers = describe!(input, output, record, version, requested, checksum);
        headers.extend(revision::headers(seen));
        headers.extend(encryption_headers);
        headers.extend(restricted);
        headers.extend(super::class::headers(&extra));
        headers.extend(status_header(extra.replication_status));
        Ok(S3Response::with_headers(output, headers))
    }

    /// The checksum that GET and HEAD show. Clients compare it with the bytes that they get, so that of the whole never goes with a part.
    async fn checksum_of_read(
        &self,
        found: &ResolvedVersion,
        key: &str,
        requested: &RequestedRange,
        mode: Option<&ChecksumMode>,
    ) -> S3Result<Checksum> {
        let record = &found.record;
        match requested.part {
            _ if mode.is_none_or(|mode| mode.as_str() != ChecksumMode::ENABLED) => Ok(Checksum::default()),
            _ if requested.is_whole(record.bytes) => Ok(digest::show(record.checksum.as_ref(), parts_of(record))),
            // The only part has the checksum of the full object.
            Some(_) if parts_of(record) == 1 && record.checksum.as_ref().is_some_and(|checksum| !checksum.composite) => {
                Ok(digest::show(record.checksum.as_ref(), 1))
            }
            Some(number) => self.checksum_of_part(found, key, number).await,
            None => Ok(Checksum::default()),
        }
    }

    /// The tag count, retention and legal hold, as headers of GET and HEAD. Each needs a permission of its own, and is left out without
    /// it.
    fn restricted_headers(&self, found: &ResolvedVersion, key: &str, is_named: bool) -> HeaderMap {
        let mut all = tagging::count(&found.record.tags);
        all.extend(crate::values::lock::headers(found.extra.lock));
        let action = |name: &HeaderName| match name.as_str() {
            "x-amz-tagging-count" if is_named => Action::GetObjectVersionTagging,
            "x-amz-tagging-count" => Action::GetObjectTagging,
            "x-amz-object-lock-legal-hold" => Action::GetObjectLegalHold,
            _ => Action::GetObjectRetention,
        };
        let allowed = all.iter().filter(|(name, _)| self.permit.allows(&found.view, action(name), key, Some(found.facts())));
        allowed.map(|(name, value)| (name.clone(), value.clone())).collect()
    }

    pub(super) async fn delete_object(&self, req: S3Request<DeleteObjectInput>) -> S3Result<S3Response<DeleteObjectOutput>> {
        let S3Request { input, headers, .. } = req;
        check_key(&input.key)?;
        let named = version::named(input.version_id.as_deref())?;
        if input.if_match_last_modified_time.is_some() || input.if_match_size.is_some() {
            return Err(not_implemented("x-amz-if-match-last-modified-time, x-amz-if-match-size"));
        }
        let conditions = Preconditions { if_none_match: None, ..conditions::of_write(&headers)? };
        if named.is_none() {
            // A policy may allow deletions only while they add delete markers, and another gateway may just have suspended versioning.
            self.confirm_versioning(&input.bucket).await?;
        }
        let terms = self.terms_of_bypass(&input.bucket, &input.key, &headers).await?;
        let deleted = self.delete(&input.bucket, &input.key, named, WriteTerms { conditions, headers: &headers, terms }).await?;
        let delete_marker = deleted.marker.then_some(true);
        let version_id = deleted.version;
        let output = DeleteObjectOutput { delete_marker, version_id, ..DeleteObjectOutput::default() };
        let mut response = S3Response::with_status(output, StatusCode::NO_CONTENT);
        response.headers = deleted.observed.headers();
        Ok(response)
    }

    /// Remove the version `named`. Without one, the partition removes the object or adds a delete marker, as the bucket's versioning
    /// says.
    async fn delete(&self, bucket: &str, key: &str, named: Option<RequestedVersion>, request: WriteTerms<'_>) -> S3Result<DeletionOutcome> {
        let deadline = partition_deadline();
        // The outcome of `If-Match` reveals whether a guessed ETag is right, so it needs the permission to read as well.
        if matches!(request.conditions.if_match, Some(Etags::Of(_))) {
            let view = self.bucket_access(bucket, deadline).await?;
            self.permit.rely_on(&view);
            self.permit.demand(&view, Action::GetObject, key, None)?;
        }
        let modified_ms = runtime::time::wall_ms();
        let mut _reserved = Vec::new();
        if named.is_none() {
            // A delete marker is ordered by its time, like the version in `put`.
            self.check_own_time(bucket, modified_ms).await?;
        } else {
            self.check_locks_trusted(bucket, key, deadline).await?;
        }
        // Markers count against quotas, or deleting absent keys could grow the metadata without limit. Under `If-Match` a client's marker
        // can only hide an existing object, which a quota always allows.
        if named.is_none() && (request.conditions.if_match.is_none() || self.permit.replica().is_some()) {
            match Box::pin(self.reserve_marker(bucket, key, deadline)).await? {
                MarkerRoom::Reserved(reserved) => _reserved = reserved,
                // The quota is used up, and there is no object to hide. The key already reads as deleted, so succeed without a marker.
                MarkerRoom::Needless(seen) => {
                    return Ok(DeletionOutcome { marker: false, version: None, observed: ObservedRevision::at(seen) });
                }
            }
        }
        let observed = ObservedRevision::default();
        let request = &request;
        let observed_ref = &observed;
        let send = move |metadata: Client, bucket: BucketRef| async move {
            let version = named.map(|named| named.within(bucket.id));
            let deletion = Deletion { version, conditions: request.conditions.clone(), modified_ms };
            if deletion.conditions == Preconditions::default() {
                return observed_ref.of(metadata.delete(&bucket, key, deletion, deadline).await);
            }
            // As in `put`: a retry must get the first try's outcome, and not fail because that try has deleted the object.
            let call = Call::of_request(request.headers, self.permit.requester(), bucket.id, key, &format!("delete {version:?}"));
            let key = key.to_string();
            let write = async move { metadata.delete(&bucket, &key, deletion, retries::wait(deadline)).await };
            observed_ref.of(self.repeats.once(call, deadline, write).await)
        };
        let delete = |bucket: BucketRef| self.send_with(&request.terms, deadline, move |metadata| send(metadata, bucket.clone()));
        let (bucket, applied) = match self.in_bucket(bucket, deadline, delete).await {
            Ok(deleted) => deleted,
            Err(error) => {
                let error = Box::pin(self.explain_late_lock(error, bucket, key, named)).await;
                return Err(observed_ref.tell(version::explain(error, "versionId", named)));
            }
        };
        waypoint("gateway-key-deleted").await;
        // Echo the requested id, even an alias or one from a former bucket of this name.
        let version = named.map(|named| named.to_string()).or(applied.version.map(|id| version::shown(bucket.id, id)));
        Ok(DeletionOutcome { marker: applied.marker, version, observed })
    }

    /// Not atomic: each key has its own permission check, command and result.
    pub(super) async fn delete_objects(&self, req: S3Request<DeleteObjectsInput>) -> S3Result<S3Response<DeleteObjectsOutput>> {
        let S3Request { input, headers, extensions, .. } = req;
        let headers = &headers;
        // The admin port passes notes of its own.
        let notes = &extensions.get::<BodyNotes>().cloned().unwrap_or_default();
        let mut objects = input.delete.objects;
        if objects.is_empty() || objects.len() > DELETE_OBJECTS_MAX {
            return Err(s3_error!(
                MalformedXML,
                "The XML you provided was not well-formed or did not validate against our published schema"
            ));
        }
        let view = self.bucket_access(&input.bucket, now() + REPLY_TIMEOUT).await?;
        self.permit.rewrite_deletions(&view, &mut objects).await?;
        let may_delete = |object: &ObjectIdentifier| self.permit.for_deletion(&object.key, object.version_id.as_deref()).suffices(&view);
        // If an anonymous caller may delete none of the keys, refuse the whole request. It then causes no work for each key.
        if self.permit.account().is_none() && !objects.iter().any(may_delete) {
            return Err(error::access_denied());
        }
        let bucket = input.bucket.as_str();
        if objects.iter().any(|object| object.version_id.is_none() && may_delete(object)) {
            self.confirm_versioning(bucket).await?;
        }
        // The keys are noted first, as the request may be cancelled halfway.
        notes.begin_deletions(&objects);
        if let Some(facts) = self.permit.facts() {
            facts.notes.batch.get_or_init(|| notes.clone());
        }
        let wide = (objects.len() > CONCURRENT_DELETES_MIN).then(|| self.wide_deletions.try_acquire().ok()).flatten();
        let width = if wide.is_some() { CONCURRENT_DELETES_MAX } else { CONCURRENT_DELETES_MIN };
        let results = futures::stream::iter(objects.into_iter().enumerate().map(|(index, object)| async move {
            let operations = self.under(self.permit.for_deletion(&object.key, object.version_id.as_deref()));
            let result = operations.delete_one(bucket, &object, headers).await;
            notes.end_deletion(index, result.as_ref().map(|done| done.version.as_deref().filter(|_| done.marker)));
            (object, result)
        }));
        // `buffered` keeps the results in the order of the request.
        let results: Vec<_> = results.buffered(width).collect().await;
        // The bucket above may have come from a stale cache. If every deletion finds it missing, the request fails as a whole.
        let is_bucket_missing =
            |(_, result): &(_, S3Result<DeletionOutcome>)| result.as_ref().is_err_and(|error| error.code() == &S3ErrorCode::NoSuchBucket);
        if results.iter().all(is_bucket_missing) {
            return Err(error::no_such_bucket());
        }
        // One deleted key makes the request a success. Otherwise it counts once, however many keys it has.
        let mut faults =
            results.iter().filter_map(|(_, result)| result.as_ref().err()).filter(|error| error::fault::cause_of(error).is_some());
        if results.iter().any(|(_, result)| result.is_ok()) {
            self.outcomes.note(RequestKind::Deletions, None);
        } else if let Some(fault) = faults.next() {
            self.outcomes.note(RequestKind::Deletions, Some(fault));
        }
        let mut deleted = Vec::new();
        let mut errors = Vec::new();
        for (object, result) in results {
            match result {
                Ok(done) => deleted.push(DeletedObject {
                    key: Some(xml_text::fit(&object.key)),
                    version_id: object.version_id,
                    delete_marker: done.marker.then_some(true),
                    delete_marker_version_id: done.version.filter(|_| done.marker),
                }),
                Err(error) => errors.push(Error {
                    code: Some(error.code().as_str().to_string()),
                    message: error.message().map(xml_text::fit),
                    key: Some(xml_text::fit(&object.key)),
                    version_id: object.version_id.as_deref().map(xml_text::fit),
                }),
            }
        }
        if input.delete.quiet == Some(true) {
            deleted.clear();
        }
        let output = DeleteObjectsOutput { deleted: Some(deleted), errors: Some(errors), ..DeleteObjectsOutput::default() };
        Ok(S3Response::new(output))
    }

    async fn delete_one(&self, bucket: &str, object: &ObjectIdentifier, headers: &HeaderMap) -> S3Result<DeletionOutcome> {
        check_key(&object.key)?;
        let named = version::named(object.version_id.as_deref())?;
        if object.last_modified_time.is_some() || object.size.is_some() {
            return Err(not_implemented("LastModifiedTime, Size"));
        }
        let if_match = object.e_tag.as_ref().map(|tag| match tag {
            ETag::Strong(tag) if tag == "*" => Etags::Any,
            ETag::Strong(tag) => Etags::Of(vec![tag.clone()]),
            // `If-Match` uses strong comparison, in which a weak ETag matches nothing.
            ETag::Weak(_) => Etags::Of(Vec::new()),
        });
        let conditions = Preconditions { if_match, if_none_match: None };
        let terms = self.terms_of_bypass(bucket, &object.key, headers).await?;
        self.delete(bucket, &object.key, named, WriteTerms { conditions, headers, terms }).await
    }
}

/// What a write's command carries besides the record. `headers` identify the SDK's call, so that its retries are recognised.
pub(super) struct WriteTerms<'a> {
    pub conditions: Preconditions,
    pub headers: &'a HeaderMap,
    pub terms: Terms,
}

/// The version that a commit created.
pub(super) struct CreatedVersion {
    pub revision: Revision,
    /// Its version id, if clients see one.
    pub version: Option<String>,
    /// It is the null version of a bucket whose versioning is suspended. Only CopyObject's response depends on that.
    pub is_null: bool,
}

/// What a deletion did.
struct DeletionOutcome {
    /// It made a marker, or removed one.
    marker: bool,
    /// The marker that it made, or the version that it was to remove.
    version: Option<String>,
    observed: ObservedRevision,
}

/// The bytes of a version that a read asks for, once its conditions have passed.
struct RequestedRange {
    range: std::ops::Range<u64>,
    /// The response is a 206 with `Content-Range`, even if the range covers the whole object.
    partial: bool,
    /// The number of parts, if `partNumber` was given for a multipart object.
    parts_count: Option<i32>,
    /// Then also the number that the part was uploaded with. Uploads may skip numbers, and reads count without gaps.
    part: Option<u16>,
}

impl RequestedRange {
    /// Check the preconditions, and resolve the range or part. An error carries the id and revision of the version that was checked.
    fn of(current: &ResolvedVersion, headers: &HeaderMap, range: Option<Range>, part: Option<i32>) -> S3Result<RequestedRange> {
        RequestedRange::of_record(&current.record, headers, range, part).map_err(|error| {
            let mut response_headers = version::headers(false, current.version.as_deref());
            // The website port follows an object's redirect whatever the range and preconditions, so it needs the location on errors too.
            if let Some(Ok(location)) = object_redirect::get(&current.record.headers).map(HeaderValue::try_from) {
                response_headers.insert(object_redirect::HEADER, location);
            }
            details::with_headers(revision::with_error(error, current.seen), response_headers)
        })
    }

    fn of_record(record: &Record, headers: &HeaderMap, range: Option<Range>, part: Option<i32>) -> S3Result<RequestedRange> {
        // Preconditions come before the range, as HTTP demands: 304 and 412 take precedence over 416.
        match Conditions::of_request(headers, "", runtime::time::wall_ms())?.judge(&record.etag, record.modified_ms) {
            Verdict::Proceed => {}
            Verdict::NotModified => return Err(not_modified(record)),
            Verdict::Failed => return Err(s3_error!(PreconditionFailed, "At least one of the pre-conditions you specified did not hold")),
        }
        if let Some(number) = part {
            if range.is_some() {
                return Err(s3_error!(InvalidRequest, "Cannot specify both Range header and partNumber query parameter."));
            }
            return RequestedRange::part(record, number);
        }
        match range {
            // If `If-Range` names another version, the client's partial copy is stale, and it gets the whole object.
            Some(range) if conditions::range_holds(headers, &record.etag, record.modified_ms) => {
                Ok(RequestedRange { range: range::resolve(range, record.bytes)?, partial: true, parts_count: None, part: None })
            }
            _ => Ok(RequestedRange { range: 0..record.bytes, partial: false, parts_count: None, part: None }),
        }
    }

    /// Whether it gives all bytes of an object of `bytes`, and not as a part of it.
    fn is_whole(&self, bytes: u64) -> bool {
        self.range == (0..bytes) && self.parts_count.is_none()
    }

    /// The bytes of the part `requested`, counted from 1. An object that was not uploaded in parts is its own first part.
    fn part(record: &Record, requested: i32) -> S3Result<RequestedRange> {
        let number = usize::try_from(requested).ok().filter(|number| (1..=usize::from(protocol::limits::PART_NUMBER_MAX)).contains(number));
        let number = number.ok_or_else(|| no_part_number(requested))?;
        let (range, parts_count, part) = match &record.body {
            Body::Parts { parts, .. } if number <= parts.len() => {
                let start: u64 = parts[..number - 1].iter().map(|part| part.bytes).sum();
                (start..start + parts[number - 1].bytes, i32::try_from(parts.len()).ok(), Some(parts[number - 1].number))
            }
            Body::Inline(_) | Body::Blobs(_) if number == 1 => (0..record.bytes, None, None),
            _ => {
                let mut error =
                    S3Error::with_message(S3ErrorCode::Custom("InvalidPartNumber".into()), "The requested partnumber is not satisfiable");
                error.set_status_code(StatusCode::RANGE_NOT_SATISFIABLE);
                return Err(error);
            }
        };
        // An empty object has no range that a header could name.
        Ok(RequestedRange { partial: !range.is_empty(), range, parts_count, part })
    }
}

/// 304 with the headers that caches need.
fn not_modified(record: &Record) -> S3Error {
    let mut error = S3Error::new(S3ErrorCode::NotModified);
    error.set_status_code(StatusCode::NOT_MODIFIED);
    let mut headers = HeaderMap::new();
    headers.extend(http_date(record.modified_ms).map(|date| (header::LAST_MODIFIED, date)));
    let mut set = |name: HeaderName, value: Option<String>| {
        if let Some(value) = value.and_then(|value| HeaderValue::try_from(value.into_bytes()).ok()) {
            headers.insert(name, value);
        }
    };
    set(header::ETAG, Some(format!("\"{}\"", record.etag)));
    set(header::CACHE_CONTROL, record.headers.cache_control.clone());
    set(header::EXPIRES, record.headers.expires.clone());
    error.set_headers(headers);
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::UploadId;
    use protocol::record::{Headers, PartRef, run};

    fn record(body: Body, bytes: u64) -> Record {
        Record {
            revision: Revision(1),
            null: true,
            bytes,
            etag: "abc".into(),
            checksum: None,
            headers: Headers::default(),
            modified_ms: 1_000,
            tags: Vec::new(),
            body,
        }
    }

    fn parts(bytes: &[u64]) -> Record {
        let refs = bytes.iter().zip(1..).map(|(bytes, number)| PartRef { number, bytes: *bytes }).collect();
        record(Body::Parts { upload: UploadId(1), parts: refs }, bytes.iter().sum())
    }

    #[test]
    fn a_part_number_names_the_bytes_of_that_part() {
        let record = parts(&[5, 7, 2]);
        let requested = RequestedRange::part(&record, 2).unwrap();
        assert_eq!((requested.range, requested.partial, requested.parts_count), (5..12, true, Some(3)));
        assert_eq!(RequestedRange::part(&record, 4).err().unwrap().status_code(), Some(StatusCode::RANGE_NOT_SATISFIABLE));
        assert_eq!(RequestedRange::part(&record, 0).err().unwrap().code(), &S3ErrorCode::InvalidArgument);
        assert_eq!(RequestedRange::part(&record, 10_001).err().unwrap().code(), &S3ErrorCode::InvalidArgument);
    }

    #[test]
    fn an_object_without_parts_is_its_own_first_part() {
        let record = record(Body::Inline(run::Bytes("hello".into())), 5);
        let requested = RequestedRange::part(&record, 1).unwrap();
        assert_eq!((requested.range, requested.parts_count), (0..5, None));
        assert!(RequestedRange::part(&record, 2).is_err());
    }

    #[test]
    fn a_range_of_all_bytes_is_the_whole_object() {
        let record = record(Body::Inline(run::Bytes("hello".into())), 5);
        let is_whole = |range: &str| {
            let requested = RequestedRange::of_record(&record, &HeaderMap::new(), Some(Range::parse(range).unwrap()), None).unwrap();
            assert!(requested.partial, "still 206");
            requested.is_whole(5)
        };
        assert!(is_whole("bytes=0-") && is_whole("bytes=0-4") && is_whole("bytes=-9"));
        assert!(!is_whole("bytes=1-") && !is_whole("bytes=0-3"));
        assert!(!RequestedRange::part(&parts(&[5]), 1).unwrap().is_whole(5), "clients compare it with the part");
    }

    #[test]
    fn a_range_and_a_part_number_exclude_each_other() {
        let range = Some(Range::Int { first: 0, last: None });
        assert!(RequestedRange::of_record(&parts(&[5]), &HeaderMap::new(), range, Some(1)).is_err());
    }

    #[test]
    fn not_modified_tells_what_caches_need() {
        let error = not_modified(&parts(&[5]));
        assert_eq!(error.status_code(), Some(StatusCode::NOT_MODIFIED));
        let headers = error.headers().unwrap();
        assert_eq!(headers["etag"], "\"abc\"");
        assert_eq!(headers["last-modified"], "Thu, 01 Jan 1970 00:00:01 GMT");
    }
}
