//! The S3 operations, one file per family. The gate has already refused what S3 would act on and they do not support.

mod acl;
mod attributes;
mod body_origin;
mod bucket;
mod bucket_encryption;
mod bucket_tagging;
mod class;
mod copy;
mod copy_jobs;
mod cors;
mod encryption;
mod expiration;
mod known_md5;
mod lifecycle;
mod list;
mod listed_metadata;
mod lock;
mod logging;
mod multipart;
mod naming;
mod notification;
mod object;
pub(crate) mod part_checksums;
mod policy;
mod quota;
mod replica;
mod replication;
pub(crate) mod retries;
mod select;
mod self_copy;
mod source_header;
mod tagging;
mod terms;
mod unset;
mod versioning;
mod versions;
mod website;

pub(crate) use listed_metadata::ListedMetadata;
pub(crate) use multipart::drop_unreached_parts;
pub(crate) use versions::{Order, interleave};

use crate::background::read_notes::ReadNotes;
use crate::blobs::cache::BlobCache;
use crate::blobs::read::ReadPath;
use crate::blobs::reads::Reads;
use crate::blobs::suspects::Suspects;
use crate::blobs::volumes::Volumes;
use crate::blobs::write::WritePath;
use crate::buckets::lifecycle_cache::LifecycleCache;
use crate::buckets::{Buckets, REPLY_TIMEOUT, reference};
use crate::documents::xml_text;
use crate::error::{self, details};
use crate::gate::operation::Operation;
use crate::memory::admission::Admission;
use crate::outcomes::RequestOutcomes;
use crate::permission::Permit;
use crate::quotas::Quotas;
use crate::replication::clock::MajorityClock;
use crate::tenants::tenant::Tenant;
use crate::tenants::turns::Turn;
use crate::values::revision;
use crate::values::text::without_aws_chunked;
use crate::values::time::timestamp;
use crate::values::version::{self, RequestedVersion};
use crate::{Cluster, Settings};
use access::ObjectFacts;
use async_trait::async_trait;
use control::{Bucket, BucketState, BucketView};
use http::{HeaderMap, HeaderValue};
use keys::masters::MasterKeys;
use keys::object_keys::StoreKey;
use metadata::BucketRef;
use protocol::limits::{KEY_BYTES_MAX, USER_METADATA_BYTES_MAX};
use protocol::record::Headers;
use protocol::{Body, Marker, Record, Revision, Version};
use retries::Repeats;
use runtime::probe::waypoint;
use runtime::sync::Semaphore;
use runtime::time::{Instant, now};
use s3s::dto::*;
use s3s::{S3, S3Error, S3Request, S3Response, S3Result, s3_error};
use std::sync::Arc;

pub use bucket::is_bucket_name;

/// S3's `Content-Type` for an object that was stored without one.
const DEFAULT_CONTENT_TYPE: &str = "binary/octet-stream";

/// S3 over the services of the cluster, under one permit. Each call runs on a value of its own, with the permit of its request.
///
/// A call that brings none may do nothing, unless the value came from [`Operations::on_behalf_of`].
#[derive(Clone)]
pub struct Operations {
    store: Arc<Store>,
    permit: Arc<Permit>,
}

impl std::ops::Deref for Operations {
    type Target = Store;

    fn deref(&self) -> &Store {
        &self.store
    }
}

/// What all calls share.
pub struct Store {
    region: String,
    /// Length of the days of lifecycles, in milliseconds.
    day_ms: u64,
    cluster: Cluster,
    admission: Arc<Admission>,
    buckets: Buckets,
    clock: MajorityClock,
    lifecycles: LifecycleCache,
    /// A permit for each of [`listed_metadata::LISTED_READS_MAX`].
    listed_reads: Semaphore,
    /// A permit for each of [`object::WIDE_DELETIONS_MAX`].
    wide_deletions: Semaphore,
    repeats: Repeats,
    copy_jobs: copy_jobs::CopyJobs,
    read_notes: ReadNotes,
    quotas: Quotas,
    queries: select::Queries,
    store_key: StoreKey,
    master_keys: MasterKeys,
    outcomes: Arc<RequestOutcomes>,
    write: Arc<WritePath>,
    read: Arc<ReadPath>,
}

impl Operations {
    pub fn new(settings: Settings, cluster: Cluster) -> Operations {
        let cluster = Cluster { metadata: cluster.metadata.with_outage_limit(runtime::rpc::flow::STALL_MAX), ..cluster };
        let admission = Arc::new(Admission::new(settings.bytes_max, WritePath::BEGINNING_MEMORY));
        let suspects = Arc::new(Suspects::default());
        let volumes = Volumes::of_each_class(&cluster, &suspects);
        let read = ReadPath::with_cache(cluster.clone(), admission.clone(), suspects.clone(), BlobCache::new(settings.cache_bytes));
        let inline = settings.inline_bytes_max.min(protocol::limits::COMMAND_BYTES_MAX / 2);
        let write = WritePath::new(cluster.clone(), admission.clone(), volumes, suspects, settings.blob_bytes, inline);
        let store_key = StoreKey::new(&cluster.secret_keys);
        let master_keys = MasterKeys::of_node(&cluster.secret_keys, &cluster.control);
        let buckets = Buckets::new(&cluster);
        let Settings { region, day_ms, .. } = settings;
        let store = Store {
            quotas: Quotas::new(cluster.control.clone(), cluster.metadata.walks()),
            read_notes: ReadNotes::new(cluster.control.clone(), cluster.metadata.walks(), day_ms),
            region,
            day_ms,
            cluster,
            admission,
            buckets,
            clock: MajorityClock::default(),
            lifecycles: LifecycleCache::default(),
            listed_reads: Semaphore::new(listed_metadata::LISTED_READS_MAX),
            wide_deletions: Semaphore::new(object::WIDE_DELETIONS_MAX),
            repeats: Repeats::default(),
            copy_jobs: copy_jobs::CopyJobs::default(),
            queries: select::Queries::new(settings.bytes_max),
            store_key,
            master_keys,
            outcomes: Arc::new(RequestOutcomes::new(inline)),
            write: Arc::new(write),
            read,
        };
        Operations { store: Arc::new(store), permit: Arc::default() }
    }

    /// For the store's own calls: they may do everything in the buckets of `account`, whatever their policies, and nothing elsewhere.
    pub fn on_behalf_of(&self, account: access::AccountId) -> Operations {
        self.under(Permit::of_store(account))
    }

    pub(crate) fn write_path(&self) -> &WritePath {
        &self.write
    }

    /// The same store, allowed nothing.
    pub(crate) fn without_permit(&self) -> Operations {
        self.under(Permit::default())
    }

    fn under(&self, permit: impl Into<Arc<Permit>>) -> Operations {
        Operations { store: self.store.clone(), permit: permit.into() }
    }

    /// Under the permit that the screen gave a request.
    fn for_call(&self, extensions: &http::Extensions) -> Operations {
        self.under(extensions.get::<Arc<Permit>>().cloned().unwrap_or_else(|| Arc::new(self.permit.renewed())))
    }

    pub(crate) fn failed_writes(&self) -> crate::FailedWrites {
        self.write.failed_writes.clone()
    }

    /// What moves blobs under this gateway's writer id, in the turns that `pace` gives.
    pub fn copier(&self, pace: Arc<storage::Pace>) -> crate::Copier {
        crate::Copier::new(&self.cluster, self.write.clone(), self.admission.clone(), self.reads().clone(), pace)
    }

    /// Send the replication tasks of the partitions that `led` names, for ever.
    pub(crate) async fn replicate(&self, led: impl Fn() -> Vec<protocol::GroupId>) {
        use crate::background::replication::{Resources, run};
        run(Resources::new(self.cluster.clone(), self.read.clone(), self.admission.clone()), led).await;
    }

    /// What a busy tenant holds during an operation. Those that move the bytes of objects take their turns blob by blob instead.
    async fn turn(&self, name: &'static str) -> Option<Turn> {
        let moves_bytes =
            matches!(name, "put_object" | "upload_part" | "copy_object" | "upload_part_copy" | "get_object" | "select_object_content");
        if moves_bytes { None } else { Tenant::turn(self.permit.tenant().as_deref(), name, 0).await }
    }

    /// The bound of the bytes of bodies.
    pub(crate) fn admission(&self) -> &Arc<Admission> {
        &self.admission
    }

    pub(crate) fn cache_figures(&self) -> crate::metrics::CacheFigures {
        self.read.cache.figures().clone()
    }

    pub(crate) fn outcomes(&self) -> &Arc<RequestOutcomes> {
        &self.store.outcomes
    }

    /// Counts how a client's request has ended. The store's own calls are left out.
    fn note_outcome(&self, error: Option<&S3Error>) {
        let Some(facts) = self.permit.facts() else { return };
        // DeleteObjects succeeds even if all its deletions fail, so it notes their outcome itself.
        if facts.operation == Operation::DeleteObjects && error.is_none() {
            return;
        }
        if let Some(kind) = self.outcomes.kind_of(facts.operation, facts.framing.length()) {
            self.outcomes.note(kind, error);
        }
    }

    /// Reads that decide the tiers of versions.
    pub(crate) fn read_notes(&self) -> &ReadNotes {
        &self.read_notes
    }

    /// Reads of objects that are under way.
    pub(crate) fn reads(&self) -> &Arc<Reads> {
        self.read.under_way()
    }

    /// The bucket and its settings, if the permit allows the request there. It may be in deletion: then its partitions decide.
    async fn bucket_access(&self, name: &str, deadline: Instant) -> S3Result<BucketView> {
        match self.permit.held(name) {
            Some(view) => self.permitted(Ok(view)).await,
            None => self.permitted(self.cluster.control.bucket_view(name, deadline.min(now() + REPLY_TIMEOUT)).await).await,
        }
    }

    /// The same, read from the root group and not the cache. For operations that ask no partition, which would notice a stale entry.
    async fn present_access(&self, name: &str, deadline: Instant) -> S3Result<BucketView> {
        self.permitted(self.cluster.control.bucket_view_now(name, deadline).await).await
    }

    /// The same, after a partition did not know the incarnation. The next one may be another account's.
    async fn next_incarnation(&self, name: &str, deadline: Instant) -> S3Result<BucketView> {
        self.cluster.control.forget_bucket(name);
        self.permitted(self.cluster.control.bucket_view(name, deadline.min(now() + REPLY_TIMEOUT)).await).await
    }

    async fn permitted(&self, fetched: Result<BucketView, control::Error>) -> S3Result<BucketView> {
        let view = fetched.map_err(error::of_control)?;
        if view.bucket.state == BucketState::Creating {
            return Err(error::no_such_bucket());
        }
        self.permit.check_bucket(&view).await?;
        Ok(view)
    }

    async fn bucket(&self, name: &str, deadline: Instant) -> S3Result<Arc<Bucket>> {
        Ok(self.bucket_access(name, deadline).await?.bucket)
    }

    async fn present_bucket(&self, name: &str, deadline: Instant) -> S3Result<Arc<Bucket>> {
        Ok(self.present_access(name, deadline).await?.bucket)
    }

    /// Do something in the bucket's partitions; once more if they do not know this incarnation, as it may be cached.
    async fn in_view<T, F, Fut>(&self, name: &str, deadline: Instant, what: F) -> S3Result<(BucketView, T)>
    where
        F: Fn(BucketRef) -> Fut + Send,
        Fut: Future<Output = Result<T, metadata::Error>> + Send,
    {
        let view = self.bucket_access(name, deadline).await?;
        match what(reference(&view.bucket)).await {
            Err(metadata::Error::NotOpen) => {}
            result => return Ok((view, result.map_err(error::of_metadata)?)),
        }
        let next = self.next_incarnation(name, deadline).await?;
        let result = what(reference(&next.bucket)).await.map_err(error::of_metadata)?;
        Ok((next, result))
    }

    /// As [`Self::in_view`], for callers that need no settings.
    async fn in_bucket<T, F, Fut>(&self, name: &str, deadline: Instant, what: F) -> S3Result<(BucketRef, T)>
    where
        F: Fn(BucketRef) -> Fut + Send,
        Fut: Future<Output = Result<T, metadata::Error>> + Send,
    {
        self.in_view(name, deadline, what).await.map(|(view, result)| (reference(&view.bucket), result))
    }

    /// The current object, or the version that is named, if the permit allows the request on it.
    async fn read_record(&self, bucket: &str, key: &str, named: Option<RequestedVersion>) -> S3Result<ResolvedVersion> {
        let deadline = partition_deadline();
        let get = |bucket: BucketRef| async move {
            let version = named.map(|named| named.within(bucket.id));
            self.fetch_version(&bucket, key, version, deadline).await
        };
        let (view, ((found, foreign_id), seen)) =
            self.in_view(bucket, deadline, get).await.map_err(|error| version::explain(error, "versionId", named))?;
        let facts = match &found.version {
            Some(Version::Object(record)) => Some(ObjectFacts { acl: &found.extra.acl, tags: &record.tags }),
            _ => None,
        };
        self.permit.check_version(&view, facts)?;
        let bucket = reference(&view.bucket);
        let own = |held| version::shown(bucket.id, found.extra.version_id(held));
        let id = foreign_id.or_else(|| found.version.as_ref().filter(|_| found.versioned).map(own));
        match (found.version, named) {
            (Some(Version::Object(record)), _) => Ok(ResolvedVersion { view, bucket, record, extra: found.extra, seen, version: id }),
            (Some(Version::Marker(marker)), named) => Err(revision::with_error(marker_error(marker, id.as_deref(), named), seen)),
            (None, None) => Err(revision::with_error(error::no_such_key(), seen)),
            (None, Some(_)) => Err(revision::with_error(error::no_such_version(), seen)),
        }
    }

    /// Send the last command of a write whose `body` was stored for `bucket`. If the partition does not know this incarnation, look the
    /// bucket up and retry once. Blobs of another incarnation have another home and cannot be committed.
    async fn commit<T, F, Fut>(&self, name: &str, bucket: &BucketRef, body: &Body, deadline: Instant, what: F) -> S3Result<(BucketRef, T)>
    where
        F: Fn(BucketRef) -> Fut + Send,
        Fut: Future<Output = Result<T, metadata::Error>> + Send,
    {
        waypoint("gateway-before-commit").await;
        match what(bucket.clone()).await {
            Err(metadata::Error::NotOpen) => {}
            result => {
                waypoint("gateway-committed-before-reply").await;
                return Ok((bucket.clone(), result.map_err(error::of_metadata)?));
            }
        }
        let present = reference(&self.next_incarnation(name, deadline).await?.bucket);
        if present.id != bucket.id && !matches!(body, Body::Inline(_)) {
            return Err(s3_error!(
                OperationAborted,
                "The bucket was deleted and created again while the body was being received. Try again."
            ));
        }
        let done = what(present.clone()).await.map_err(error::of_metadata)?;
        Ok((present, done))
    }
}

/// A version that is read.
struct ResolvedVersion {
    view: BucketView,
    bucket: BucketRef,
    record: Record,
    extra: metadata::Extra,
    /// The last revision that the read saw.
    seen: Revision,
    /// Its version id, if clients see one.
    version: Option<String>,
}

impl ResolvedVersion {
    /// What a decision about it looks at.
    fn facts(&self) -> ObjectFacts<'_> {
        ObjectFacts { acl: &self.extra.acl, tags: &self.record.tags }
    }
}

/// A delete marker where an object was asked for.
fn marker_error(marker: Marker, id: Option<&str>, named: Option<RequestedVersion>) -> S3Error {
    let mut headers = version::headers(true, id);
    let error = if named.is_some() {
        headers.insert(http::header::ALLOW, HeaderValue::from_static("DELETE"));
        if let Some(modified) = http_date(marker.modified_ms) {
            headers.insert(http::header::LAST_MODIFIED, modified);
        }
        s3_error!(MethodNotAllowed, "The specified method is not allowed against this resource.")
    } else {
        error::no_such_key()
    };
    details::with_headers(error, headers)
}

/// For tags, and for changes of a version: S3 answers 405 also if the marker is merely the current version.
fn not_on_a_marker(error: S3Error) -> S3Error {
    let is_marked = |headers: &&HeaderMap| headers.contains_key("x-amz-delete-marker");
    let Some(mut headers) = error.headers().filter(is_marked).cloned() else { return error };
    headers.insert(http::header::ALLOW, HeaderValue::from_static("DELETE"));
    details::with_headers(s3_error!(MethodNotAllowed, "The specified method is not allowed against this resource."), headers)
}

/// The deadline of a call to a partition that is slow but working. The metadata client gives up sooner if no replica works.
/// Calls to the root group get the shorter [`REPLY_TIMEOUT`].
fn partition_deadline() -> Instant {
    now() + runtime::rpc::flow::WORK_MAX
}

fn check_key(key: &str) -> S3Result<()> {
    if key.len() > KEY_BYTES_MAX {
        return Err(s3_error!(KeyTooLongError, "Your key is too long: {} bytes of UTF-8, at most {KEY_BYTES_MAX}.", key.len()));
    }
    if key.is_empty() { Err(s3_error!(UserKeyMustBeSpecified, "A key cannot be empty.")) } else { Ok(()) }
}

/// Conditions that only directory buckets know.
fn not_implemented(what: &str) -> S3Error {
    s3_error!(NotImplemented, "A header or parameter you provided implies functionality that is not implemented: {what}")
}

fn http_date(ms: u64) -> Option<HeaderValue> {
    let mut date = Vec::new();
    timestamp(ms).format(TimestampFormat::HttpDate, &mut date).ok()?;
    HeaderValue::from_bytes(&date).ok()
}

fn etag(etag: &str) -> ETag {
    ETag::Strong(etag.to_string())
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

/// Content headers as s3s parsed them, and what it loses.
struct ContentHeaders<'a> {
    content_type: Option<String>,
    content_encoding: Option<String>,
    content_language: Option<String>,
    content_disposition: Option<String>,
    cache_control: Option<String>,
    metadata: Option<Metadata>,
    request: &'a HeaderMap,
}

/// Take the fields of [`ContentHeaders`] out of an input that has them.
macro_rules! content_headers {
    ($input:expr, $headers:expr) => {
        crate::operations::ContentHeaders {
            content_type: $input.content_type.take(),
            content_encoding: $input.content_encoding.take(),
            content_language: $input.content_language.take(),
            content_disposition: $input.content_disposition.take(),
            cache_control: $input.cache_control.take(),
            metadata: $input.metadata.take(),
            request: $headers,
        }
    };
}
use content_headers;

impl ContentHeaders<'_> {
    /// As a record keeps them.
    fn into_record(self) -> S3Result<Headers> {
        // A std HashMap has no order; a record must have one.
        let mut user: Vec<(String, String)> =
            self.metadata.into_iter().flatten().map(|(name, value)| (name.to_ascii_lowercase(), value)).collect();
        user.sort();
        let bytes: usize = user.iter().map(|(name, value)| name.len() + value.len()).sum();
        if bytes > USER_METADATA_BYTES_MAX {
            return Err(s3_error!(
                MetadataTooLarge,
                "Your metadata headers exceed the maximum allowed metadata size: {bytes} bytes, at most {USER_METADATA_BYTES_MAX}."
            ));
        }
        Ok(Headers {
            content_type: self.content_type,
            content_encoding: self.content_encoding.and_then(without_aws_chunked),
            content_language: self.content_language,
            content_disposition: self.content_disposition,
            cache_control: self.cache_control,
            expires: self.request.get(http::header::EXPIRES).map(crate::values::text::kept),
            user,
        })
    }
}

/// The length of a body that must say it.
fn content_length(length: Option<i64>) -> S3Result<u64> {
    let length = length.and_then(|length| u64::try_from(length).ok());
    let length = length.ok_or_else(|| s3_error!(MissingContentLength, "You must provide the Content-Length HTTP header."))?;
    if length > protocol::limits::PUT_BYTES_MAX {
        return Err(s3_error!(EntityTooLarge, "Your proposed upload exceeds the maximum allowed size of 5 GiB; use a multipart upload."));
    }
    Ok(length)
}

/// Set the five checksum fields of an output.
macro_rules! set_checksums {
    ($output:expr, $shown:expr) => {{
        let shown = $shown;
        $output.checksum_crc32 = shown.checksum_crc32;
        $output.checksum_crc32c = shown.checksum_crc32c;
        $output.checksum_crc64nvme = shown.checksum_crc64nvme;
        $output.checksum_sha1 = shown.checksum_sha1;
        $output.checksum_sha256 = shown.checksum_sha256;
        shown.checksum_type
    }};
}
use set_checksums;

/// Parts that a composite checksum of this record names.
fn parts_of(record: &Record) -> usize {
    match &record.body {
        Body::Parts { parts, .. } => parts.len(),
        Body::Inline(_) | Body::Blobs(_) => 1,
    }
}

/// The trait's methods, each to the method of the same name in its family's file.
macro_rules! operations {
    ($($name:ident($input:ty) -> $output:ty;)*) => {
        #[async_trait]
        impl S3 for Operations {
            $(
                async fn $name(&self, req: S3Request<$input>) -> S3Result<S3Response<$output>> {
                    let operations = self.for_call(&req.extensions);
                    let _turn = operations.turn(stringify!($name)).await;
                    operations.show_upload_to_permit().await.map_err(xml_text::fit_error)?;
                    operations.check_replica_time().await.map_err(xml_text::fit_error)?;
                    let answer = Operations::$name(&operations, req).await;
                    operations.note_outcome(answer.as_ref().err());
                    operations.permit.release(answer).map(|done| operations.with_echo(done)).map_err(xml_text::fit_error)
                }
            )*
        }
    };
}

operations! {
    create_bucket(CreateBucketInput) -> CreateBucketOutput;
    head_bucket(HeadBucketInput) -> HeadBucketOutput;
    delete_bucket(DeleteBucketInput) -> DeleteBucketOutput;
    list_buckets(ListBucketsInput) -> ListBucketsOutput;
    get_bucket_location(GetBucketLocationInput) -> GetBucketLocationOutput;
    get_bucket_versioning(GetBucketVersioningInput) -> GetBucketVersioningOutput;
    put_bucket_versioning(PutBucketVersioningInput) -> PutBucketVersioningOutput;
    get_bucket_tagging(GetBucketTaggingInput) -> GetBucketTaggingOutput;
    put_bucket_tagging(PutBucketTaggingInput) -> PutBucketTaggingOutput;
    delete_bucket_tagging(DeleteBucketTaggingInput) -> DeleteBucketTaggingOutput;
    get_bucket_lifecycle_configuration(GetBucketLifecycleConfigurationInput) -> GetBucketLifecycleConfigurationOutput;
    put_bucket_lifecycle_configuration(PutBucketLifecycleConfigurationInput) -> PutBucketLifecycleConfigurationOutput;
    delete_bucket_lifecycle(DeleteBucketLifecycleInput) -> DeleteBucketLifecycleOutput;
    put_object(PutObjectInput) -> PutObjectOutput;
    get_object(GetObjectInput) -> GetObjectOutput;
    head_object(HeadObjectInput) -> HeadObjectOutput;
    get_object_attributes(GetObjectAttributesInput) -> GetObjectAttributesOutput;
    select_object_content(SelectObjectContentInput) -> SelectObjectContentOutput;
    restore_object(RestoreObjectInput) -> RestoreObjectOutput;
    delete_object(DeleteObjectInput) -> DeleteObjectOutput;
    delete_objects(DeleteObjectsInput) -> DeleteObjectsOutput;
    put_object_tagging(PutObjectTaggingInput) -> PutObjectTaggingOutput;
    get_object_tagging(GetObjectTaggingInput) -> GetObjectTaggingOutput;
    delete_object_tagging(DeleteObjectTaggingInput) -> DeleteObjectTaggingOutput;
    copy_object(CopyObjectInput) -> CopyObjectOutput;
    list_objects(ListObjectsInput) -> ListObjectsOutput;
    list_objects_v2(ListObjectsV2Input) -> ListObjectsV2Output;
    list_object_versions(ListObjectVersionsInput) -> ListObjectVersionsOutput;
    create_multipart_upload(CreateMultipartUploadInput) -> CreateMultipartUploadOutput;
    upload_part(UploadPartInput) -> UploadPartOutput;
    upload_part_copy(UploadPartCopyInput) -> UploadPartCopyOutput;
    complete_multipart_upload(CompleteMultipartUploadInput) -> CompleteMultipartUploadOutput;
    abort_multipart_upload(AbortMultipartUploadInput) -> AbortMultipartUploadOutput;
    list_parts(ListPartsInput) -> ListPartsOutput;
    list_multipart_uploads(ListMultipartUploadsInput) -> ListMultipartUploadsOutput;
    get_bucket_acl(GetBucketAclInput) -> GetBucketAclOutput;
    put_bucket_acl(PutBucketAclInput) -> PutBucketAclOutput;
    get_object_acl(GetObjectAclInput) -> GetObjectAclOutput;
    put_object_acl(PutObjectAclInput) -> PutObjectAclOutput;
    get_bucket_policy(GetBucketPolicyInput) -> GetBucketPolicyOutput;
    put_bucket_policy(PutBucketPolicyInput) -> PutBucketPolicyOutput;
    delete_bucket_policy(DeleteBucketPolicyInput) -> DeleteBucketPolicyOutput;
    get_bucket_policy_status(GetBucketPolicyStatusInput) -> GetBucketPolicyStatusOutput;
    get_bucket_cors(GetBucketCorsInput) -> GetBucketCorsOutput;
    put_bucket_cors(PutBucketCorsInput) -> PutBucketCorsOutput;
    delete_bucket_cors(DeleteBucketCorsInput) -> DeleteBucketCorsOutput;
    get_bucket_website(GetBucketWebsiteInput) -> GetBucketWebsiteOutput;
    put_bucket_website(PutBucketWebsiteInput) -> PutBucketWebsiteOutput;
    delete_bucket_website(DeleteBucketWebsiteInput) -> DeleteBucketWebsiteOutput;
    get_bucket_replication(GetBucketReplicationInput) -> GetBucketReplicationOutput;
    put_bucket_replication(PutBucketReplicationInput) -> PutBucketReplicationOutput;
    delete_bucket_replication(DeleteBucketReplicationInput) -> DeleteBucketReplicationOutput;
    get_bucket_encryption(GetBucketEncryptionInput) -> GetBucketEncryptionOutput;
    put_bucket_encryption(PutBucketEncryptionInput) -> PutBucketEncryptionOutput;
    delete_bucket_encryption(DeleteBucketEncryptionInput) -> DeleteBucketEncryptionOutput;
    get_public_access_block(GetPublicAccessBlockInput) -> GetPublicAccessBlockOutput;
    put_public_access_block(PutPublicAccessBlockInput) -> PutPublicAccessBlockOutput;
    delete_public_access_block(DeletePublicAccessBlockInput) -> DeletePublicAccessBlockOutput;
    get_object_lock_configuration(GetObjectLockConfigurationInput) -> GetObjectLockConfigurationOutput;
    put_object_lock_configuration(PutObjectLockConfigurationInput) -> PutObjectLockConfigurationOutput;
    get_object_retention(GetObjectRetentionInput) -> GetObjectRetentionOutput;
    put_object_retention(PutObjectRetentionInput) -> PutObjectRetentionOutput;
    put_object_legal_hold(PutObjectLegalHoldInput) -> PutObjectLegalHoldOutput;
    get_object_legal_hold(GetObjectLegalHoldInput) -> GetObjectLegalHoldOutput;
    get_bucket_ownership_controls(GetBucketOwnershipControlsInput) -> GetBucketOwnershipControlsOutput;
    put_bucket_ownership_controls(PutBucketOwnershipControlsInput) -> PutBucketOwnershipControlsOutput;
    delete_bucket_ownership_controls(DeleteBucketOwnershipControlsInput) -> DeleteBucketOwnershipControlsOutput;
    get_bucket_request_payment(GetBucketRequestPaymentInput) -> GetBucketRequestPaymentOutput;
    put_bucket_request_payment(PutBucketRequestPaymentInput) -> PutBucketRequestPaymentOutput;
    get_bucket_accelerate_configuration(GetBucketAccelerateConfigurationInput) -> GetBucketAccelerateConfigurationOutput;
    put_bucket_accelerate_configuration(PutBucketAccelerateConfigurationInput) -> PutBucketAccelerateConfigurationOutput;
    get_bucket_logging(GetBucketLoggingInput) -> GetBucketLoggingOutput;
    put_bucket_logging(PutBucketLoggingInput) -> PutBucketLoggingOutput;
    get_bucket_notification_configuration(GetBucketNotificationConfigurationInput) -> GetBucketNotificationConfigurationOutput;
    put_bucket_notification_configuration(PutBucketNotificationConfigurationInput) -> PutBucketNotificationConfigurationOutput;
    list_bucket_analytics_configurations(ListBucketAnalyticsConfigurationsInput) -> ListBucketAnalyticsConfigurationsOutput;
    get_bucket_analytics_configuration(GetBucketAnalyticsConfigurationInput) -> GetBucketAnalyticsConfigurationOutput;
    delete_bucket_analytics_configuration(DeleteBucketAnalyticsConfigurationInput) -> DeleteBucketAnalyticsConfigurationOutput;
    list_bucket_intelligent_tiering_configurations(ListBucketIntelligentTieringConfigurationsInput)
        -> ListBucketIntelligentTieringConfigurationsOutput;
    get_bucket_intelligent_tiering_configuration(GetBucketIntelligentTieringConfigurationInput)
        -> GetBucketIntelligentTieringConfigurationOutput;
    delete_bucket_intelligent_tiering_configuration(DeleteBucketIntelligentTieringConfigurationInput)
        -> DeleteBucketIntelligentTieringConfigurationOutput;
    list_bucket_inventory_configurations(ListBucketInventoryConfigurationsInput) -> ListBucketInventoryConfigurationsOutput;
    get_bucket_inventory_configuration(GetBucketInventoryConfigurationInput) -> GetBucketInventoryConfigurationOutput;
    delete_bucket_inventory_configuration(DeleteBucketInventoryConfigurationInput) -> DeleteBucketInventoryConfigurationOutput;
    list_bucket_metrics_configurations(ListBucketMetricsConfigurationsInput) -> ListBucketMetricsConfigurationsOutput;
    get_bucket_metrics_configuration(GetBucketMetricsConfigurationInput) -> GetBucketMetricsConfigurationOutput;
    delete_bucket_metrics_configuration(DeleteBucketMetricsConfigurationInput) -> DeleteBucketMetricsConfigurationOutput;
}

#[cfg(test)]
mod tests {
    use super::*;
    use s3s::S3ErrorCode;

    #[test]
    fn aws_chunked_is_no_encoding_of_the_object() {
        let kept = |text: &str| without_aws_chunked(text.to_string());
        assert_eq!(kept("aws-chunked"), None);
        assert_eq!(kept("AWS-chunked, gzip"), Some("gzip".into()));
        assert_eq!(kept("gzip,aws-chunked,br"), Some("gzip,br".into()));
        assert_eq!(kept("gzip"), Some("gzip".into()));
    }

    #[test]
    fn user_metadata_is_sorted_and_bounded() {
        let headers = |pairs: &[(&str, String)]| {
            let metadata: Metadata = pairs.iter().map(|(name, value)| (name.to_string(), value.clone())).collect();
            ContentHeaders {
                content_type: None,
                content_encoding: None,
                content_language: None,
                content_disposition: None,
                cache_control: None,
                metadata: Some(metadata),
                request: &HeaderMap::new(),
            }
            .into_record()
        };
        let record = headers(&[("b", "2".into()), ("A", "1".into()), ("c", "3".into())]).unwrap();
        assert_eq!(record.user, [("a", "1"), ("b", "2"), ("c", "3")].map(|(name, value)| (name.to_string(), value.to_string())));
        let error = headers(&[("a", "x".repeat(2048))]).unwrap_err();
        assert_eq!(error.code(), &S3ErrorCode::MetadataTooLarge);
    }

    #[test]
    fn a_body_must_say_its_length_and_keep_to_five_gib() {
        assert_eq!(content_length(Some(5 << 30)).unwrap(), 5 << 30);
        assert_eq!(content_length(Some((5 << 30) + 1)).unwrap_err().code(), &S3ErrorCode::EntityTooLarge);
        assert_eq!(content_length(None).unwrap_err().code(), &S3ErrorCode::MissingContentLength);
        assert_eq!(content_length(Some(-1)).unwrap_err().code(), &S3ErrorCode::MissingContentLength);
    }
}
