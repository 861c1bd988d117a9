//! Multipart uploads: Create, UploadPart, Complete, Abort, ListParts, ListMultipartUploads.
//!
//! Parts are rows of their own, in their object's partition, so that Complete is one small command there.

use super::list::{escaping, page_size, possible_prefix, shown};
use super::part_checksums::{UploadedPart, object_checksum, upload_checksum};
use super::quota::Growth;
use super::{
    Operations, REPLY_TIMEOUT, check_key, content_headers, content_length, etag, partition_deadline, parts_of, set_checksums, signed,
    timestamp,
};
use crate::blobs::errors;
use crate::blobs::write::Memory;
use crate::body::digest::{self, ExpectedDigests};
use crate::body::incoming::IncomingBody;
use crate::documents::supplement::Supplement;
use crate::documents::tags;
use crate::documents::xml_text;
use crate::error;
use crate::error::details::{self, invalid_argument};
use crate::request::facts::RequestFacts;
use crate::values::conditions;
use crate::values::revision::{self, ObservedRevision};
use crate::values::version;
use keys::object_keys::ObjectName;
use metadata::{BucketRef, Client, Completion, NamedPart, Preconditions, Terms, Upload, UploadQuery, Wait};
use protocol::limits::PART_NUMBER_MAX;
use protocol::{ChecksumKind, Home, UploadId};
use runtime::probe::waypoint;
use runtime::time::{Instant, now};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result, s3_error};
use std::collections::BTreeMap;
use std::time::Duration;

/// Rows of parts fetched at a time.
const PART_ROWS: u32 = 500;
/// How long to ask for the outcome of a conditional Complete. A later retry gets the result of the first.
const SETTLE_WAIT: Duration = Duration::from_secs(3);

/// Parse an upload id: 32 hex digits. The first is a letter, except in ids of the first release.
pub(super) fn upload_id(text: &str) -> S3Result<UploadId> {
    let hex = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let id = u128::from_str_radix(text, 16).ok().filter(|_| hex);
    id.map(UploadId).ok_or_else(error::no_such_upload)
}

fn show_upload(id: UploadId) -> String {
    format!("{:032x}", id.0)
}

/// A part's number.
pub(super) fn check_part_number(asked: i32) -> S3Result<u16> {
    let number = u16::try_from(asked).ok().filter(|number| (1..=PART_NUMBER_MAX).contains(number));
    number.ok_or_else(|| no_part_number(asked))
}

/// 400 for a number that no part can have.
pub(super) fn no_part_number(asked: i32) -> S3Error {
    let message = format!("Part number must be an integer between 1 and {PART_NUMBER_MAX}, inclusive");
    invalid_argument("partNumber", &asked.to_string(), message)
}

/// The five checksum fields of an input, by kind.
macro_rules! checksum_fields {
    ($input:expr) => {
        [
            (ChecksumKind::Crc32, $input.checksum_crc32.as_deref()),
            (ChecksumKind::Crc32C, $input.checksum_crc32c.as_deref()),
            (ChecksumKind::Crc64Nvme, $input.checksum_crc64nvme.as_deref()),
            (ChecksumKind::Sha1, $input.checksum_sha1.as_deref()),
            (ChecksumKind::Sha256, $input.checksum_sha256.as_deref()),
        ]
    };
}

impl Operations {
    pub(super) async fn create_multipart_upload(
        &self,
        req: S3Request<CreateMultipartUploadInput>,
    ) -> S3Result<S3Response<CreateMultipartUploadOutput>> {
        let S3Request { mut input, headers, .. } = req;
        check_key(&input.key)?;
        let checksum = upload_checksum(input.checksum_algorithm.as_ref(), input.checksum_type.as_ref())?;
        let content = content_headers!(input, &headers).into_record()?;
        let content = super::website::with_redirect(content, input.website_redirect_location.take())?;
        let tags = &tags::of_header(input.tagging.as_deref())?;
        let conditions = conditions::to_keep(&headers)?;
        let mut terms = self.terms_of_new(&input.bucket, &headers).await?;
        let encryption = self.encrypt_object(ObjectName { bucket: &input.bucket, key: &input.key }, &headers, &mut terms.extra).await?;
        terms.extra.initiator = self.permit.initiator(&self.bucket_access(&input.bucket, now() + REPLY_TIMEOUT).await?, conditions);
        let deadline = partition_deadline();
        self.follow_key_ring(ObjectName { bucket: &input.bucket, key: &input.key }, &mut terms.extra).await?;
        let weight = metadata::usage::weight::of(&input.key, &content, tags, &terms.extra);
        let _reserved = self.reserve_quotas(&input.bucket, &input.key, Growth::Upload { weight }, deadline).await?;
        let (metadata, key, content) = (&self.cluster.metadata.with(terms), input.key.as_str(), &content);
        let create = |bucket: BucketRef| async move {
            metadata.create_upload(&bucket, key, content.clone(), tags.clone(), checksum, runtime::time::wall_ms(), deadline).await
        };
        let (_, id) = self.in_bucket(&input.bucket, deadline, create).await?;
        waypoint("upload-created").await;
        let output = CreateMultipartUploadOutput {
            upload_id: Some(show_upload(id)),
            checksum_algorithm: checksum.map(|(kind, _)| ChecksumAlgorithm::from_static(digest::name(kind))),
            checksum_type: checksum.map(|(_, full)| digest::checksum_type(!full)),
            bucket: Some(input.bucket),
            key: Some(xml_text::fit(&input.key)),
            ..CreateMultipartUploadOutput::default()
        };
        Ok(S3Response::with_headers(output, encryption.response_headers))
    }

    /// Read the request's upload for its permit, if the decision depends on it. The client learns nothing of this read.
    pub(super) async fn show_upload_to_permit(&self) -> S3Result<()> {
        let Some((name, key, id)) = self.permit.awaited_upload() else { return Ok(()) };
        let Ok(id) = upload_id(id) else { return Ok(()) };
        let bucket = self.cluster.control.bucket(name, now() + REPLY_TIMEOUT).await.map_err(error::of_control)?;
        match self.cluster.metadata.upload(&super::reference(&bucket), key, id, partition_deadline()).await {
            Ok(upload) => self.permit.learn_upload(bucket.id, upload),
            Err(metadata::Error::NoSuchUpload) => {}
            Err(other) => return Err(error::of_metadata(other)),
        }
        Ok(())
    }

    /// The upload under way.
    pub(super) async fn upload(&self, bucket: &str, key: &str, id: UploadId) -> S3Result<(BucketRef, Upload)> {
        let deadline = partition_deadline();
        let metadata = &self.cluster.metadata;
        let get = |bucket: BucketRef| async move { metadata.upload(&bucket, key, id, deadline).await };
        self.in_bucket(bucket, deadline, get).await
    }

    pub(super) async fn upload_part(&self, req: S3Request<UploadPartInput>) -> S3Result<S3Response<UploadPartOutput>> {
        let S3Request { mut input, headers, trailing_headers, extensions, .. } = req;
        check_key(&input.key)?;
        let number = check_part_number(input.part_number)?;
        let id = upload_id(&input.upload_id)?;
        let bytes = content_length(input.content_length)?;
        let _arriving = self.cluster.control.note_arriving_part(id);
        let (bucket, upload) = self.upload(&input.bucket, &input.key, id).await?;
        let (encryption, extra) =
            self.encrypt_part(ObjectName { bucket: &input.bucket, key: &input.key }, &headers, &upload.extra, number).await?;
        let wanted = upload.checksum.map(|(kind, _)| kind);
        let expected = ExpectedDigests::of_request(&headers, input.checksum_algorithm.as_ref(), wanted)?;
        // The object gets a checksum even if the client asked for none.
        let expected = if wanted.is_none() { expected.and_default() } else { expected };
        self.check_quotas(&input.bucket, &input.key, Growth::Part { upload: id, number, bytes }).await?;
        let home = Home::of(bucket.id, &input.key);
        let source = extensions.get::<RequestFacts>().map(RequestFacts::body_source);
        let mut incoming =
            IncomingBody::of_client(input.body.take(), bytes, trailing_headers, expected, source).encrypted(encryption.encryptor);
        let stored = self.write.store_part(home, upload.extra.class, &mut incoming, Memory::PerBlob).await.map_err(errors::of_write)?;
        // Complete may name the checksum that came with the part. Without this one it would have to read the part again.
        let keeps_sent = stored.digested.beside.is_some() && self.cluster.control.level() >= control::feature::SENT_CHECKSUMS;
        let extra = metadata::Extra { sent_checksum: stored.digested.checksum.clone().filter(|_| keeps_sent).map(Box::new), ..extra };
        let part = metadata::Part {
            number,
            bytes: stored.bytes,
            etag: encryption.etags.etag(stored.digested.etag),
            checksum: stored.digested.beside.or_else(|| stored.digested.checksum.clone()),
            modified_ms: runtime::time::wall_ms(),
            body: stored.body,
            extra,
        };
        self.put_part(&input.bucket, &bucket, &input.key, id, &part, &stored.commit).await?;
        let mut output = UploadPartOutput { e_tag: Some(etag(&part.etag)), ..UploadPartOutput::default() };
        let _ = set_checksums!(output, digest::show(stored.digested.checksum.as_ref(), 1));
        Ok(S3Response::with_headers(output, encryption.response_headers))
    }

    pub(super) async fn complete_multipart_upload(
        &self,
        req: S3Request<CompleteMultipartUploadInput>,
    ) -> S3Result<S3Response<CompleteMultipartUploadOutput>> {
        let S3Request { input, headers, extensions, .. } = req;
        check_key(&input.key)?;
        let id = upload_id(&input.upload_id)?;
        let mut conditions = conditions::of_write(&headers)?;
        if extensions.get::<Supplement>().is_some_and(|supplement| supplement.has_no_document) {
            self.upload(&input.bucket, &input.key, id).await?;
            return Err(s3_error!(InvalidRequest, "You must specify at least one part"));
        }
        let mut parts = named_parts(input.multipart_upload.as_ref())?;
        let stated = digest::named(checksum_fields!(input), Some(parts.len()))?;
        let mut deadline = partition_deadline();
        let mut sizes = BTreeMap::new();
        let mut response_headers = None;
        let checksum = match self.uploaded(&input.bucket, &input.key, id, deadline).await? {
            Some((upload, uploaded)) => {
                self.check_upload_encryption(ObjectName { bucket: &input.bucket, key: &input.key }, &headers, &upload.extra).await?;
                response_headers = Some(self.encryption_headers(&upload.extra, &headers));
                conditions = conditions::with_kept(conditions, &upload)?;
                check_size(input.mpu_object_size, &parts, &uploaded)?;
                sizes.extend(uploaded.iter().map(|(number, part)| (*number, part.bytes)));
                if let (Some((_, full)), Some(stated)) = (upload.checksum, &input.checksum_type)
                    && *stated != digest::checksum_type(!full)
                {
                    return Err(s3_error!(
                        InvalidRequest,
                        "The upload was created using the {} checksum mode. The complete request must use the same checksum mode.",
                        digest::checksum_type(!full).as_str()
                    ));
                }
                let checksum = object_checksum(upload.checksum, &parts, &uploaded, stated.as_ref())?;
                // Send the part checksums too, so that the partition compares them, and notices a part that is replaced meanwhile.
                for part in &mut parts {
                    let Some(UploadedPart { checksum: Some(stored), sent, .. }) = uploaded.get(&part.number) else { continue };
                    if part.checksum.as_ref().is_some_and(|named| named.kind != stored.kind) {
                        let name = ObjectName { bucket: &input.bucket, key: &input.key };
                        Box::pin(self.verify_part(name, &headers, &upload, part, stored, sent.as_deref())).await?;
                        (part.checksum, deadline) = (None, partition_deadline());
                    }
                    part.checksum.get_or_insert_with(|| stored.clone());
                }
                checksum
            }
            // Completed before: the partition compares the parts and answers as it did then.
            None => None,
        };
        let (terms, key, checksum, parts) = (&Terms::default(), input.key.as_str(), &checksum, &parts);
        let (observed, conditions) = (&ObservedRevision::default(), &conditions);
        waypoint("upload-before-complete").await;
        let modified_ms = runtime::time::wall_ms();
        self.check_own_time(&input.bucket, modified_ms).await?;
        let settled = if *conditions == Preconditions::default() { deadline } else { deadline + SETTLE_WAIT };
        let send = move |metadata: Client, bucket: BucketRef| async move {
            let completion = Completion { parts: parts.clone(), conditions: conditions.clone(), checksum: checksum.clone(), modified_ms };
            let wait = Wait { deadline, settled };
            let seen = metadata.complete_upload(&bucket, key, id, completion, wait).await;
            observed.of(seen)
        };
        let complete = |bucket: BucketRef| self.send_with(terms, deadline, move |metadata| send(metadata, bucket.clone()));
        let completed = self.in_bucket(&input.bucket, deadline, complete).await;
        waypoint("upload-completed").await;
        let (bucket, completed) = completed.map_err(|error| of_part(observed.tell(error), parts, &sizes))?;
        let (id, record) = (completed.version_id(), completed.record);
        let mut response_headers = match response_headers {
            Some(response_headers) => response_headers,
            None => {
                // A repeated Complete finds no upload, but its version, unless that is gone.
                let found =
                    self.cluster.metadata.get_seen(&bucket, &input.key, Some(id), now() + REPLY_TIMEOUT).await.ok().map(|(found, _)| found);
                let found = found.filter(|found| found.version.as_ref().is_some_and(|version| version.revision() == record.revision));
                found.map(|found| self.encryption_headers(&found.extra, &headers)).unwrap_or_default()
            }
        };
        response_headers.extend(self.status_of_new(&input.bucket, &input.key, &record.tags));
        let host = headers.get(http::header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
        let scheme = if extensions.get::<RequestFacts>().is_some_and(|facts| facts.is_tls) { "https" } else { "http" };
        let mut output = CompleteMultipartUploadOutput {
            location: Some(format!("{scheme}://{host}/{}/{}", input.bucket, shown(&input.key, true))),
            e_tag: Some(etag(&record.etag)),
            expiration: self.expiration(&input.bucket, &input.key, &record).await,
            version_id: version::made(bucket.id, completed.versioned.then_some(id)),
            bucket: Some(input.bucket),
            key: Some(xml_text::fit(&input.key)),
            ..CompleteMultipartUploadOutput::default()
        };
        output.checksum_type = set_checksums!(output, digest::show(record.checksum.as_ref(), parts_of(&record)));
        // Of the first Complete, if this one repeats it.
        response_headers.extend(revision::headers(record.revision));
        Ok(S3Response::with_headers(output, response_headers))
    }

    /// The upload and all its parts; none if it is not under way.
    async fn uploaded(
        &self,
        bucket: &str,
        key: &str,
        id: UploadId,
        deadline: Instant,
    ) -> S3Result<Option<(Upload, BTreeMap<u16, UploadedPart>)>> {
        let metadata = &self.cluster.metadata.without_part_bodies();
        let mut found = BTreeMap::new();
        let mut after = 0;
        loop {
            let list = |bucket: BucketRef| async move {
                match metadata.list_parts(&bucket, key, id, after, runtime::shrinkable("part-page", PART_ROWS, 1), deadline).await {
                    Ok(page) => Ok(Some(page)),
                    Err(metadata::Error::NoSuchUpload) => Ok(None),
                    Err(other) => Err(other),
                }
            };
            let (_, page) = self.in_bucket(bucket, deadline, list).await?;
            let Some((upload, parts, more)) = page else { return Ok(None) };
            let last = parts.last().map(|part| part.number);
            found.extend(
                parts
                    .into_iter()
                    .map(|part| (part.number, UploadedPart { bytes: part.bytes, checksum: part.checksum, sent: part.extra.sent_checksum })),
            );
            match last {
                Some(last) if more => after = last,
                _ => return Ok(Some((upload, found))),
            }
        }
    }

    pub(super) async fn abort_multipart_upload(
        &self,
        req: S3Request<AbortMultipartUploadInput>,
    ) -> S3Result<S3Response<AbortMultipartUploadOutput>> {
        let input = req.input;
        check_key(&input.key)?;
        if input.if_match_initiated_time.is_some() {
            return Err(super::not_implemented("x-amz-if-match-initiated-time"));
        }
        let id = upload_id(&input.upload_id)?;
        let deadline = partition_deadline();
        let (metadata, key) = (&self.cluster.metadata, input.key.as_str());
        let abort = |bucket: BucketRef| async move { metadata.abort_upload(&bucket, key, id, deadline).await };
        self.in_bucket(&input.bucket, deadline, abort).await?;
        waypoint("upload-aborted").await;
        Ok(S3Response::with_status(AbortMultipartUploadOutput::default(), http::StatusCode::NO_CONTENT))
    }

    pub(super) async fn list_parts(&self, req: S3Request<ListPartsInput>) -> S3Result<S3Response<ListPartsOutput>> {
        let input = req.input;
        check_key(&input.key)?;
        let id = upload_id(&input.upload_id)?;
        let max = page_size(input.max_parts, "max-parts")?;
        let marker = input.part_number_marker.unwrap_or(0);
        let message = "Argument part-number-marker must be an integer between 0 and 2147483647";
        let marker = u32::try_from(marker).map_err(|_| invalid_argument("part-number-marker", &marker.to_string(), message))?;
        let mut after = u16::try_from(marker).unwrap_or(u16::MAX);
        let deadline = partition_deadline();
        let (metadata, key) = (&self.cluster.metadata.without_part_bodies(), input.key.as_str());
        let mut rows: Vec<metadata::Part> = Vec::new();
        let (view, upload, truncated) = loop {
            let wanted = (max - u32::try_from(rows.len()).unwrap_or(max)).clamp(1, runtime::shrinkable("part-page", PART_ROWS, 1));
            let list = |bucket: BucketRef| async move { metadata.list_parts(&bucket, key, id, after, wanted, deadline).await };
            let (view, (upload, page, more)) = self.in_view(&input.bucket, deadline, list).await?;
            if max == 0 {
                break (view, upload, false);
            }
            let progress = page.last().map(|part| part.number);
            rows.extend(page);
            match progress {
                Some(last) if more && rows.len() < max as usize => after = last,
                _ => break (view, upload, more),
            }
        };
        let owners = self.listed_owners().await?;
        self.check_listing_of_parts(ObjectName { bucket: &input.bucket, key: &input.key }, &req.headers, &upload).await?;
        let next = rows.last().map(|part| i32::from(part.number));
        let parts = rows
            .into_iter()
            .map(|part| {
                let mut row = Part {
                    part_number: Some(i32::from(part.number)),
                    size: Some(signed(part.bytes)),
                    e_tag: Some(etag(&part.etag)),
                    last_modified: Some(timestamp(part.modified_ms)),
                    ..Part::default()
                };
                let _ = set_checksums!(row, digest::show(part.checksum.as_ref().filter(|_| upload.checksum.is_some()), 1));
                row
            })
            .collect();
        Ok(S3Response::new(ListPartsOutput {
            bucket: Some(input.bucket),
            key: Some(xml_text::fit(&input.key)),
            upload_id: Some(show_upload(id)),
            part_number_marker: Some(i32::try_from(marker).unwrap_or(i32::MAX)),
            // Also of the last page, and 0 of one without parts.
            next_part_number_marker: Some(next.unwrap_or(0)),
            max_parts: Some(i32::try_from(max).unwrap_or(i32::MAX)),
            is_truncated: Some(truncated),
            parts: Some(parts),
            owner: owners.as_ref().map(|owners| owners.of_object(&view, &upload.extra.acl)),
            initiator: owners.as_ref().map(|owners| owners.initiator(&view, upload.extra.initiator.as_deref())),
            storage_class: Some(StorageClass::from_static(upload.extra.class.as_str())),
            checksum_algorithm: upload.checksum.map(|(kind, _)| ChecksumAlgorithm::from_static(digest::name(kind))),
            checksum_type: upload.checksum.map(|(_, full)| digest::checksum_type(!full)),
            ..ListPartsOutput::default()
        }))
    }

    pub(super) async fn list_multipart_uploads(
        &self,
        req: S3Request<ListMultipartUploadsInput>,
    ) -> S3Result<S3Response<ListMultipartUploadsOutput>> {
        let input = req.input;
        let escape = escaping(input.encoding_type.as_ref())?;
        let max = page_size(input.max_uploads, "max-uploads")?;
        let prefix = input.prefix.clone().unwrap_or_default();
        let delimiter = input.delimiter.clone().filter(|delimiter| !delimiter.is_empty());
        let key_marker = input.key_marker.clone().filter(|marker| !marker.is_empty());
        // An upload marker means something only beside its key.
        let upload_marker = input.upload_id_marker.as_deref().filter(|marker| !marker.is_empty() && key_marker.is_some());
        let invalid = |marker| invalid_argument("upload-id-marker", marker, "Invalid uploadId marker");
        let after_upload = upload_marker.map(|marker| upload_id(marker).map_err(|_| invalid(marker))).transpose()?;
        // Even a page of nothing must prove that the bucket exists.
        let nothing = max == 0 || !possible_prefix(&prefix);
        let query = if nothing {
            UploadQuery { max: 1, ..UploadQuery::default() }
        } else {
            UploadQuery { prefix: prefix.clone(), delimiter: delimiter.clone(), after_key: key_marker.clone(), after_upload, max }
        };
        let deadline = partition_deadline();
        let (metadata, query) = (&self.cluster.metadata, &query);
        let list = |bucket: BucketRef| async move { metadata.list_uploads(&bucket, query.clone(), deadline).await };
        let (view, listed) = self.in_view(&input.bucket, deadline, list).await?;
        let page = if nothing { metadata::UploadPage::default() } else { listed };
        let (next_key, next_upload) = next_markers(&page);
        let owners = self.listed_owners().await?;
        let uploads = page
            .uploads
            .iter()
            .map(|upload| MultipartUpload {
                key: Some(shown(&upload.key, escape)),
                upload_id: Some(show_upload(upload.id)),
                initiated: Some(timestamp(upload.created_ms)),
                owner: owners.as_ref().map(|owners| owners.of_object(&view, &upload.extra.acl)),
                initiator: owners.as_ref().map(|owners| owners.initiator(&view, upload.extra.initiator.as_deref())),
                storage_class: Some(StorageClass::from_static(upload.extra.class.as_str())),
                checksum_algorithm: upload.checksum.map(|(kind, _)| ChecksumAlgorithm::from_static(digest::name(kind))),
                checksum_type: upload.checksum.map(|(_, full)| digest::checksum_type(!full)),
            })
            .collect();
        let prefixes = page.prefixes.iter().map(|prefix| CommonPrefix { prefix: Some(shown(prefix, escape)) }).collect();
        Ok(S3Response::new(ListMultipartUploadsOutput {
            bucket: Some(input.bucket),
            prefix: Some(shown(&prefix, escape)),
            delimiter: delimiter.map(|delimiter| shown(&delimiter, escape)),
            key_marker: Some(shown(&key_marker.unwrap_or_default(), escape)),
            upload_id_marker: Some(xml_text::fit(&input.upload_id_marker.unwrap_or_default())),
            // Also of the last page.
            next_key_marker: Some(shown(&next_key.unwrap_or_default(), escape)),
            next_upload_id_marker: Some(next_upload.map(show_upload).unwrap_or_default()),
            max_uploads: Some(i32::try_from(max).unwrap_or(i32::MAX)),
            is_truncated: Some(page.truncated),
            uploads: Some(uploads),
            common_prefixes: Some(prefixes),
            encoding_type: input.encoding_type,
            ..ListMultipartUploadsOutput::default()
        }))
    }
}

/// Where the next page of uploads goes on: after the greater of the last upload and the last prefix.
fn next_markers(page: &metadata::UploadPage) -> (Option<String>, Option<UploadId>) {
    match (page.uploads.last(), page.prefixes.last()) {
        (Some(upload), Some(prefix)) if *prefix > upload.key => (Some(prefix.clone()), None),
        (Some(upload), _) => (Some(upload.key.clone()), Some(upload.id)),
        (None, prefix) => (prefix.cloned(), None),
    }
}

/// Drop the parts that [`named_parts`] would not reach, as it refuses the list before. An empty `<Part/>` takes thirty times its length
/// once it is parsed, which is far more than its document has claimed, and the request may wait before the list is judged.
pub(crate) fn drop_unreached_parts(upload: Option<&mut CompletedMultipartUpload>) {
    let Some(parts) = upload.and_then(|upload| upload.parts.as_mut()) else { return };
    if parts.len() > usize::from(PART_NUMBER_MAX) {
        parts.clear();
    } else if let Some(incomplete) = parts.iter().position(|part| part.part_number.is_none() || part.e_tag.is_none()) {
        parts.truncate(incomplete + 1);
    }
    parts.shrink_to_fit();
}

/// The parts that Complete names, in their order.
fn named_parts(upload: Option<&CompletedMultipartUpload>) -> S3Result<Vec<NamedPart>> {
    let malformed = || s3_error!(MalformedXML, "The XML you provided was not well-formed or did not validate against our published schema");
    let parts = upload.and_then(|upload| upload.parts.as_deref()).unwrap_or_default();
    if parts.is_empty() || parts.len() > usize::from(PART_NUMBER_MAX) {
        return Err(malformed());
    }
    let mut named: Vec<NamedPart> = Vec::with_capacity(parts.len());
    for part in parts {
        let number = check_part_number(part.part_number.ok_or_else(malformed)?)?;
        if named.last().is_some_and(|last| last.number >= number) {
            return Err(s3_error!(InvalidPartOrder, "The list of parts was not in ascending order. Parts must be ordered by part number."));
        }
        // Some clients quote the ETag that they got, which has quotes already.
        let etag = part.e_tag.as_ref().ok_or_else(malformed)?.value().trim_matches('"').to_string();
        let checksum = digest::named(checksum_fields!(part), None)?;
        named.push(NamedPart { number, etag, checksum });
    }
    Ok(named)
}

/// An error that names a part, with what is known of that.
fn of_part(error: S3Error, parts: &[NamedPart], sizes: &BTreeMap<u16, u64>) -> S3Error {
    let number = details::of(&error, "PartNumber").and_then(|number| number.parse().ok());
    let Some(part) = parts.iter().find(|part| Some(part.number) == number) else { return error };
    let error = details::with(error, &[("ETag", &part.etag)]);
    match sizes.get(&part.number) {
        Some(size) if *error.code() == S3ErrorCode::EntityTooSmall => details::with(error, &[("ProposedSize", &size.to_string())]),
        _ => error,
    }
}

/// `x-amz-mp-object-size` must be the sum of the parts.
fn check_size(stated: Option<i64>, parts: &[NamedPart], uploaded: &BTreeMap<u16, UploadedPart>) -> S3Result<()> {
    let Some(stated) = stated else { return Ok(()) };
    let bytes: u64 = parts.iter().filter_map(|part| uploaded.get(&part.number)).map(|part| part.bytes).sum();
    if u64::try_from(stated) == Ok(bytes) {
        return Ok(());
    }
    Err(s3_error!(InvalidRequest, "The provided 'x-amz-mp-object-size' header value {stated} does not match what was computed: {bytes}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn completed(parts: &[(i32, &str)]) -> CompletedMultipartUpload {
        let parts = parts.iter().map(|(number, tag)| CompletedPart {
            part_number: Some(*number),
            e_tag: Some(etag(tag)),
            ..CompletedPart::default()
        });
        CompletedMultipartUpload { parts: Some(parts.collect()) }
    }

    fn code(result: S3Result<Vec<NamedPart>>) -> String {
        result.unwrap_err().code().as_str().to_string()
    }

    #[test]
    fn a_list_with_empty_parts_keeps_few_of_them_and_is_refused_alike() {
        for (second, empty_parts, kept, refusal) in
            [(3, 2000, 3, "MalformedXML"), (1, 2000, 3, "InvalidPartOrder"), (1, 20_000, 0, "MalformedXML")]
        {
            let mut upload = completed(&[(2, "a"), (second, "b")]);
            upload.parts.as_mut().unwrap().extend(std::iter::repeat_n(CompletedPart::default(), empty_parts));
            assert_eq!(code(named_parts(Some(&upload))), refusal);
            drop_unreached_parts(Some(&mut upload));
            assert_eq!(code(named_parts(Some(&upload))), refusal);
            assert_eq!(upload.parts.unwrap().capacity(), kept);
        }
    }

    #[test]
    fn upload_ids_are_32_hex_digits_and_nothing_else() {
        let id = UploadId(0xabc << 64 | 7);
        assert_eq!(upload_id(&show_upload(id)).unwrap(), id);
        for text in ["", "0", "+0000000000000000000000000000007", &"g".repeat(32), &"0".repeat(33)] {
            assert!(upload_id(text).is_err(), "{text}");
        }
    }

    #[test]
    fn parts_must_ascend_and_be_named_soundly() {
        assert_eq!(named_parts(Some(&completed(&[(1, "a"), (3, "b")]))).unwrap().len(), 2);
        assert_eq!(code(named_parts(Some(&completed(&[(2, "a"), (1, "b")])))), "InvalidPartOrder");
        assert_eq!(code(named_parts(Some(&completed(&[(1, "a"), (1, "a")])))), "InvalidPartOrder");
        assert_eq!(code(named_parts(Some(&completed(&[(0, "a")])))), "InvalidArgument");
        assert_eq!(code(named_parts(Some(&completed(&[(10_001, "a")])))), "InvalidArgument");
        assert_eq!(code(named_parts(Some(&completed(&[])))), "MalformedXML");
        assert_eq!(code(named_parts(None)), "MalformedXML");
    }

    #[test]
    fn the_next_page_of_uploads_goes_on_after_the_greater_of_upload_and_prefix() {
        let upload = Upload {
            id: UploadId(5),
            key: "m".into(),
            extra: Default::default(),
            headers: Default::default(),
            tags: Vec::new(),
            checksum: None,
            created_ms: 0,
        };
        let page = |uploads: Vec<Upload>, prefixes: &[&str]| metadata::UploadPage {
            uploads,
            prefixes: prefixes.iter().map(|prefix| prefix.to_string()).collect(),
            truncated: true,
        };
        assert_eq!(next_markers(&page(vec![upload.clone()], &["a/"])), (Some("m".into()), Some(UploadId(5))));
        assert_eq!(next_markers(&page(vec![upload], &["z/"])), (Some("z/".into()), None));
        assert_eq!(next_markers(&page(vec![], &["z/"])), (Some("z/".into()), None));
        assert_eq!(next_markers(&page(vec![], &[])), (None, None));
    }
}
