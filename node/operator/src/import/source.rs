//! One bucket of the store that is imported.
//!
//! Always holds: it gets only GET and HEAD. A read returns the version that was listed, or fails.

use super::attributes::tags_of;
use super::obstacle::{Attempt, ImportObstacle, retry};
use super::plan::foreign_id;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method};
use protocol::limits::XML_BYTES_MAX;
use remote::{Element, Entry, Error, Listing, Request, Response};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

/// MinIO names it in every listing. A proxy may replace the header `Server`.
const MINIO_OWNER: &str = "02d6176db174dc93cb1b899f7c6078f08654445fe8cf1b6ce98d8855f66bdbf4";

pub(super) struct SourceBucket {
    bucket: remote::Bucket,
    /// `Enabled` or `Suspended`; `None` if it was never set.
    pub versioning: Option<String>,
    pub has_lock: bool,
    pub is_minio: bool,
    pub is_ceph: bool,
    sorts_first: AtomicBool,
    sorts_second: AtomicBool,
}

impl SourceBucket {
    pub(super) async fn open(bucket: remote::Bucket) -> Attempt<SourceBucket> {
        let (sorts_first, sorts_second) = (AtomicBool::new(false), AtomicBool::new(false));
        let mut source =
            SourceBucket { bucket, versioning: None, has_lock: false, is_minio: false, is_ceph: false, sorts_first, sorts_second };
        let status = source.document("versioning", None).await?.text_of("Status").map(str::to_owned);
        source.versioning = status.filter(|status| status == "Enabled" || status == "Suspended");
        source.has_lock =
            source.versioning.is_some() && source.document("object-lock", None).await?.text_of("ObjectLockEnabled") == Some("Enabled");
        (source.is_minio, source.is_ceph) = source.fetch_make().await?;
        Ok(source)
    }

    pub(super) fn client(&self) -> &remote::Client {
        self.bucket.client()
    }

    pub(super) fn listing(&self, prefix: &str) -> Listing {
        let listing = if self.versioning.is_some() { self.bucket.versions(prefix) } else { self.bucket.objects(prefix) };
        if self.sorts_first.load(Ordering::Relaxed) { listing.sorted() } else { listing }
    }

    /// The current objects, by another operation than [`Self::listing`] uses.
    pub(super) fn second_listing(&self) -> Listing {
        let listing = if self.versioning.is_some() { self.bucket.objects("") } else { self.bucket.objects_by_marker("") };
        if self.sorts_second.load(Ordering::Relaxed) { listing.sorted() } else { listing }
    }

    /// Makes later listings sort their keys: the second one alone if that may suffice, or else both. False if both do already.
    pub(super) fn sort_more(&self, second_may_suffice: bool) -> bool {
        let is_new = !self.sorts_second.swap(true, Ordering::Relaxed);
        (is_new && second_may_suffice) || !self.sorts_first.swap(true, Ordering::Relaxed)
    }

    /// Whether it is MinIO, and whether it is Ceph.
    async fn fetch_make(&self) -> Attempt<(bool, bool)> {
        let request = || {
            let request = self.bucket.request(Method::GET, "").query("max-keys", "1").query("encoding-type", "url");
            if self.versioning.is_some() { request.query("versions", "") } else { request }
        };
        let response = match retry(|| self.send(request())).await {
            Err(ImportObstacle::Source(Error::Refused { status: 400..=499 | 501, .. })) => return Ok((false, false)),
            answer => answer?,
        };
        let is_named = response.header("server").is_some_and(|server| server.starts_with("MinIO"));
        let is_ceph = response.header("x-amz-request-id").is_some_and(|id| id.starts_with("tx00000"));
        let page = Element::parse(&response.bytes(XML_BYTES_MAX).await.map_err(ImportObstacle::Source)?).unwrap_or_default();
        let mut owners = page.children.iter().filter_map(|entry| entry.child("Owner"));
        Ok((is_named || owners.any(|owner| owner.text_of("ID") == Some(MINIO_OWNER)), is_ceph))
    }

    /// A subresource of the bucket, or of a version. `None` if it is not set, or the source does not know it.
    pub(super) async fn subresource(&self, name: &str, of: Option<&Entry>) -> Attempt<Option<Bytes>> {
        retry(|| async {
            let request = of.map_or_else(|| self.bucket.request(Method::GET, ""), |entry| self.request(Method::GET, entry));
            match self.send(request.query(name, "")).await {
                // A store that ignores the parameter sends the object.
                Ok(response) if of.is_some_and(|entry| response.etag() == Some(&entry.etag) && response.length() == Some(entry.size)) => {
                    Ok(None)
                }
                Ok(response) => response.bytes(XML_BYTES_MAX).await.map(Some).map_err(ImportObstacle::Source),
                Err(ImportObstacle::Source(error)) if is_unset(&error) => Ok(None),
                Err(ImportObstacle::Source(error)) if error.code() == Some("AccessDenied") => Err(ImportObstacle::Failed(format!(
                    "the source does not let this key pair read `?{name}`: allow it s3:Get* and s3:List*"
                ))),
                Err(other) => Err(other),
            }
        })
        .await
    }

    /// The same as XML. It is empty if there is none.
    pub(super) async fn document(&self, name: &str, of: Option<&Entry>) -> Attempt<Element> {
        let bytes = self.subresource(name, of).await?.filter(|bytes| !bytes.is_empty());
        bytes.map_or(Ok(Element::default()), |bytes| Element::parse(&bytes).map_err(ImportObstacle::Source))
    }

    /// Sorted by key.
    pub(super) async fn tags(&self, entry: &Entry) -> Attempt<Vec<(String, String)>> {
        Ok(tags_of(&self.document("tagging", Some(entry)).await?))
    }

    /// `entry` with its ETag. Ceph 16 can list a version without one after its tags have changed.
    pub(super) async fn with_etag(&self, entry: Entry) -> Attempt<Entry> {
        if entry.is_marker || !entry.etag.is_empty() {
            return Ok(entry);
        }
        match retry(|| self.send(self.request(Method::HEAD, &entry))).await {
            Ok(answer) => Ok(Entry { etag: answer.etag().unwrap_or_default().to_owned(), ..entry }),
            Err(obstacle) if obstacle.ends_pass() => Err(obstacle),
            // Its copy will fail, and say why.
            Err(_) => Ok(entry),
        }
    }

    /// The headers of a version.
    pub(super) async fn head(&self, entry: &Entry) -> Attempt<Response> {
        retry(|| async {
            match self.read(Method::HEAD, entry, None).await {
                // Only the answer to a GET says why.
                Err(ImportObstacle::Source(Error::Refused { status: 400..=499, .. })) => self.get(entry, None).await,
                other => other,
            }
        })
        .await
    }

    /// A version, or a range of it that is not empty. It tries once: the caller repeats the whole transfer.
    pub(super) async fn get(&self, entry: &Entry, range: Option<Range<u64>>) -> Attempt<Response> {
        self.read(Method::GET, entry, range).await
    }

    /// The bytes in a part; `None` if the source does not say.
    pub(super) async fn part_bytes(&self, entry: &Entry, number: usize) -> Attempt<Option<u64>> {
        match retry(|| self.send(self.request(Method::HEAD, entry).query("partNumber", &number.to_string()))).await {
            Err(ImportObstacle::Source(Error::Refused { status: 400 | 405 | 416 | 501, .. })) => Ok(None),
            answer => Ok(answer?.length()),
        }
    }

    /// What a new listing shows of one key. If that is nothing, the source must also answer 404 for it.
    pub(super) async fn versions_now(&self, key: &str) -> Attempt<Vec<Entry>> {
        let (mut listing, mut versions) = (self.listing(key), Vec::new());
        while let Some(entry) = listing.next().await.map_err(ImportObstacle::Source)?.filter(|entry| entry.key == key) {
            versions.push(entry);
        }
        if !versions.is_empty() {
            return Ok(versions);
        }
        // MinIO does not list `a/b` while it has a key `a`. Behind a delete marker, a 404 would not show that.
        for parent in Vec::from_iter(key.match_indices('/').map(|(end, _)| &key[..end])) {
            if self.versioning.is_some() && parent.len() + 1 < key.len() && self.lists(parent).await? {
                return Err(ImportObstacle::Failed(format!("the source may only hide it behind the key {parent:?}, so it stays here")));
            }
        }
        match retry(|| self.send(self.bucket.request(Method::GET, key))).await {
            Err(ImportObstacle::Source(error)) if error.is_not_found() => Ok(versions),
            answer => answer.and(Err(ImportObstacle::failed("the source has this key but does not list it, so it stays here"))),
        }
    }

    /// Whether `key` has a version or marker.
    async fn lists(&self, key: &str) -> Attempt<bool> {
        let request = || self.bucket.request(Method::GET, "").query("versions", "").query("prefix", key).query("max-keys", "1");
        let page = retry(|| self.send(request())).await?.xml("ListVersionsResult").await.map_err(ImportObstacle::Source)?;
        Ok(page.children.iter().any(|entry| entry.text_of("Key") == Some(key)))
    }

    async fn read(&self, method: Method, entry: &Entry, range: Option<Range<u64>>) -> Attempt<Response> {
        let mut headers = HeaderMap::new();
        // A comparison is about what the source stores, not about what a cache remembers.
        headers.insert("cache-control", HeaderValue::from_static("no-cache"));
        // A proxy must not compress the body.
        headers.insert("accept-encoding", HeaderValue::from_static("identity"));
        if foreign_id(entry).is_none() {
            let etag = format!("\"{}\"", entry.etag);
            headers.insert("if-match", HeaderValue::from_bytes(etag.as_bytes()).map_err(ImportObstacle::failed)?);
        }
        let span = range.as_ref().map(|range| format!("{}-{}", range.start, range.end - 1));
        match &span {
            Some(span) => headers.insert("range", format!("bytes={span}").parse().expect("digits")),
            None => headers.insert("x-amz-checksum-mode", HeaderValue::from_static("ENABLED")),
        };
        let response = self.send(self.request(method, entry).headers(headers)).await?;
        let is_named = response.version_id().is_some() && response.version_id() == foreign_id(entry);
        let is_extent = match span {
            Some(span) => response.header("content-range") == Some(&format!("bytes {span}/{}", entry.size)),
            None => response.length().is_none_or(|length| length == entry.size),
        };
        if !is_extent || !(is_named || response.etag() == Some(&entry.etag)) {
            return Err(ImportObstacle::failed("the source sent another version or size than it listed: run another pass"));
        }
        Ok(response)
    }

    fn request(&self, method: Method, entry: &Entry) -> Request<'static> {
        self.bucket.request(method, &entry.key).version(entry.version_id.as_deref())
    }

    /// Sends a GET or HEAD, once.
    pub(super) async fn send(&self, request: Request<'static>) -> Attempt<Response> {
        self.bucket.client().send(request).await.map_err(ImportObstacle::Source)
    }
}

fn is_unset(error: &Error) -> bool {
    match error.code() {
        Some("NoSuchKey" | "NoSuchVersion") => false,
        Some("NoSuchObjectLockConfiguration" | "NotImplemented") => true,
        _ => error.is_not_found() || matches!(error.status(), Some(405 | 501)),
    }
}
