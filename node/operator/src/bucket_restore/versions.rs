//! Compares, copies and hides the versions of one bucket, by S3 requests. The gateway copies the bytes.
//!
//! Always holds: no request names a version to delete. A copy keeps metadata, tags, class and encryption, and is compared afterwards.

use crate::retry_budget::RetryBudget;
use http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use remote::{Bucket, Entry, Error, Part, Response, encode};
use runtime::time::{Backoff, sleep};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// Larger versions are copied in parts, so that a failed request loses little work.
const PIECE_BYTES_MAX: u64 = 64 << 20;
const PARTS_MAX: u64 = 10_000;
const RETRIES_MAX: u32 = 6;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(16));
const ALGORITHMS: [&str; 5] = ["crc64nvme", "crc32", "crc32c", "sha1", "sha256"];
const REDIRECT: &str = "x-amz-website-redirect-location";
const METADATA: [&str; 7] =
    ["cache-control", "content-disposition", "content-encoding", "content-language", "content-type", "expires", REDIRECT];
const STORAGE: [&str; 4] = [
    "x-amz-storage-class",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-server-side-encryption-bucket-key-enabled",
];

pub(super) struct BucketVersions {
    pub bucket: Bucket,
    /// The keys of unfinished copies, by upload id.
    uploads: Mutex<BTreeMap<String, String>>,
}

/// All that a copy must keep.
struct DescribedVersion {
    /// `null` for the null version.
    id: String,
    bytes: u64,
    etag: String,
    /// Its algorithm and value.
    checksum: Option<(&'static str, String)>,
    is_composite: bool,
    metadata: HeaderMap,
    storage: HeaderMap,
    tags: Vec<(String, String)>,
}

/// Repeats a request while the store may recover: for about half a minute, or much longer if it is only busy.
pub(super) async fn retry<T, F: Future<Output = Result<T, Error>>>(request: impl Fn() -> F) -> Result<T, Error> {
    let mut budget = RetryBudget::new(BACKOFF, RETRIES_MAX);
    loop {
        let pause = match request().await {
            Err(error) if error.is_transient() => budget.next_pause(error.code()).ok_or(error)?,
            result => return result,
        };
        sleep(pause).await;
    }
}

impl BucketVersions {
    pub(super) fn new(bucket: Bucket) -> BucketVersions {
        BucketVersions { bucket, uploads: Mutex::default() }
    }

    /// Whether two versions of a key have the same bytes, metadata, tags, class and encryption. False also if one cannot be read.
    pub(super) async fn hold_the_same(&self, one: &Entry, other: &Entry) -> Result<bool, Error> {
        if one.size != other.size {
            return Ok(false);
        }
        let compared = async {
            let first = self.describe(&one.key, one.version_id.as_deref()).await?;
            let second = self.describe(&one.key, other.version_id.as_deref()).await?;
            // A bucket's default may have encrypted a copy of a plain version.
            let is_stored_alike = first.storage.get(STORAGE[0]) == second.storage.get(STORAGE[0])
                && first.storage.iter().all(|(name, value)| second.storage.get(name) == Some(value));
            if is_stored_alike { self.are_same(&one.key, &first, &second).await } else { Ok(false) }
        };
        match compared.await {
            Err(Error::Refused { status: 400 | 403 | 404, .. }) => Ok(false),
            result => result,
        }
    }

    /// Puts a delete marker on `current`, unless that was replaced. Returns whether the bucket still kept versions.
    pub(super) async fn hide(&self, current: &Entry) -> Result<bool, Error> {
        match retry(|| self.bucket.delete_object(&current.key, None, condition(current))).await {
            Ok(marker) => Ok(marker.version_id.is_some()),
            // An earlier try, or a client, has deleted it.
            Err(error) if error.is_not_found() => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Puts a copy of `wanted` on `current`, unless that was replaced. Returns whether the bucket still kept versions.
    pub(super) async fn copy(&self, wanted: &Entry, current: &Entry) -> Result<bool, Error> {
        let key = &wanted.key;
        let source = self.describe(key, wanted.version_id.as_deref()).await?;
        let path = format!("{}/{}?versionId={}", self.bucket.name(), encode(key), encode(&source.id));
        let from = headers([("x-amz-copy-source", path), ("x-amz-copy-source-if-match", format!("\"{}\"", wanted.etag))]);
        let pieces = self.pieces(key, &source).await?;
        let copied = if pieces.is_empty() {
            let mut all = source.storage.clone();
            all.extend(source.metadata.get(REDIRECT).map(|location| (HeaderName::from_static(REDIRECT), location.clone())));
            // One id for all tries, so that a retry joins the copy that the gateway has begun.
            all.extend(remote::new_invocation_id());
            let request = || self.bucket.request(Method::PUT, key).headers(all.clone()).headers(from.clone()).headers(condition(current));
            retry(|| self.bucket.client().copy(request(), "CopyObjectResult")).await.map(drop)
        } else {
            self.copy_parts(&source, &pieces, &from, current).await
        };
        // After a lost answer, the retry meets the copy that the first try made.
        let refusal = match copied {
            Err(error) if error.status() != Some(412) => return Err(error),
            other => other.err(),
        };
        let copy = self.describe(key, None).await?;
        if !self.are_same(key, &source, &copy).await? {
            return Err(refusal.unwrap_or_else(|| Error::Invalid("its copy differs from it, or was replaced at once".into())));
        }
        Ok(refusal.is_some() || copy.id != "null")
    }

    /// Aborts the copies that were interrupted.
    pub(super) async fn abort_uploads(&self) {
        let uploads = std::mem::take(&mut *self.uploads());
        for (upload, key) in uploads {
            // One that stays expires.
            let _ = self.bucket.abort_upload(&key, &upload).await;
        }
    }

    fn uploads(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.uploads.lock().expect("nothing panics under this lock")
    }

    async fn head(&self, key: &str, version: Option<&str>, part: Option<u64>) -> Result<Response, Error> {
        let request = || {
            let request = self.bucket.request(Method::HEAD, key).version(version);
            match part {
                Some(part) => request.query("partNumber", &part.to_string()),
                None => request.headers(headers([("x-amz-checksum-mode", "ENABLED".to_owned())])),
            }
        };
        retry(|| self.bucket.client().send(request())).await
    }

    async fn describe(&self, key: &str, version: Option<&str>) -> Result<DescribedVersion, Error> {
        let head = self.head(key, version, None).await?;
        let id = head.version_id().unwrap_or("null").to_owned();
        let has_tags = head.headers.contains_key("x-amz-tagging-count");
        let mut tags = if has_tags { retry(|| self.bucket.get_tags(key, Some(&id))).await? } else { Vec::new() };
        tags.sort();
        let having = |is_wanted: fn(&str) -> bool| -> HeaderMap {
            head.headers.iter().filter(|(name, _)| is_wanted(name.as_str())).map(|(name, value)| (name.clone(), value.clone())).collect()
        };
        Ok(DescribedVersion {
            id,
            bytes: length(&head)?,
            etag: head.etag().unwrap_or_default().to_owned(),
            checksum: ALGORITHMS.into_iter().find_map(|name| Some((name, head.header(&format!("x-amz-checksum-{name}"))?.to_owned()))),
            is_composite: head.header("x-amz-checksum-type") == Some("COMPOSITE"),
            metadata: having(|name| name.starts_with("x-amz-meta-") || METADATA.contains(&name)),
            storage: having(|name| STORAGE.contains(&name)),
            tags,
        })
    }

    /// Reads both only if neither their ETags nor their checksums can be compared.
    async fn are_same(&self, key: &str, one: &DescribedVersion, other: &DescribedVersion) -> Result<bool, Error> {
        if (one.bytes, &one.metadata, &one.tags) != (other.bytes, &other.metadata, &other.tags) {
            return Ok(false);
        }
        let is_whole = !one.is_composite && !other.is_composite;
        match (&one.checksum, &other.checksum) {
            _ if one.etag == other.etag => Ok(true),
            (Some(first), Some(second)) if is_whole && first.0 == second.0 && first.1 != second.1 => Ok(false),
            // Other bytes can be given any CRC.
            (Some(first), Some(second)) if first == second && first.0.starts_with("sha") => Ok(true),
            _ => Ok(retry(|| self.fetch_digest(key, &one.id)).await? == retry(|| self.fetch_digest(key, &other.id)).await?),
        }
    }

    async fn fetch_digest(&self, key: &str, version: &str) -> Result<Vec<u8>, Error> {
        let (mut body, mut digest) = (self.bucket.get_object(key, Some(version), HeaderMap::new()).await?, Sha256::new());
        while let Some(chunk) = body.chunk().await? {
            digest.update(&chunk);
        }
        Ok(digest.finalize().to_vec())
    }

    /// The sizes of the copy's parts; none if one request makes it. They are the source's if possible, which keeps its ETag.
    async fn pieces(&self, key: &str, source: &DescribedVersion) -> Result<Vec<u64>, Error> {
        let mut sizes = Vec::new();
        if source.etag.contains('-') {
            let first = self.head(key, Some(&source.id), Some(1)).await?;
            for part in 1..=first.header("x-amz-mp-parts-count").and_then(|count| count.parse().ok()).unwrap_or(0u64) {
                sizes.push(length(&self.head(key, Some(&source.id), Some(part)).await?)?);
            }
        }
        sizes.retain(|bytes| *bytes > 0);
        if sizes.iter().copied().max().unwrap_or(source.bytes) <= PIECE_BYTES_MAX {
            return Ok(sizes);
        }
        let piece = PIECE_BYTES_MAX.max(source.bytes.div_ceil(PARTS_MAX));
        Ok((0..source.bytes.div_ceil(piece)).map(|place| piece.min(source.bytes - place * piece)).collect())
    }

    async fn copy_parts(&self, source: &DescribedVersion, pieces: &[u64], from: &HeaderMap, current: &Entry) -> Result<(), Error> {
        let (key, mut all) = (&current.key, source.metadata.clone());
        all.extend(source.storage.clone());
        if !source.tags.is_empty() {
            let pairs: Vec<String> = source.tags.iter().map(|(name, value)| format!("{}={}", encode(name), encode(value))).collect();
            all.extend(headers([("x-amz-tagging", pairs.join("&"))]));
        }
        if let Some((algorithm, _)) = &source.checksum {
            // Only CRCs can be combined into one of the whole object.
            let kind = if source.is_composite || algorithm.starts_with("sha") { "COMPOSITE" } else { "FULL_OBJECT" };
            all.extend(headers([("x-amz-checksum-algorithm", algorithm.to_uppercase()), ("x-amz-checksum-type", kind.to_owned())]));
        }
        let upload = retry(|| self.bucket.create_upload(key, all.clone())).await?.id;
        self.uploads().insert(upload.clone(), key.clone());
        let copied = async {
            let (mut parts, mut start) = (Vec::new(), 0u64);
            for (number, size) in (1u32..).zip(pieces.iter().copied()) {
                let range = headers([("x-amz-copy-source-range", format!("bytes={start}-{}", start + size - 1))]);
                let request = || {
                    let request = self.bucket.request(Method::PUT, key).query("uploadId", &upload).query("partNumber", &number.to_string());
                    request.headers(from.clone()).headers(range.clone())
                };
                let result = retry(|| self.bucket.client().copy(request(), "CopyPartResult")).await?;
                let etag = result.text_of("ETag").unwrap_or_default().trim_matches('"').to_owned();
                parts.push(Part { number, etag, size, checksum: None });
                start += size;
            }
            retry(|| self.bucket.complete_upload(key, &upload, &parts, condition(current))).await
        };
        let copied = copied.await;
        if copied.is_err() {
            // The first failure is the one to report.
            let _ = self.bucket.abort_upload(key, &upload).await;
        }
        self.uploads().remove(&upload);
        copied.map(drop)
    }
}

/// Lets a write succeed only while the key is as it was listed.
fn condition(current: &Entry) -> HeaderMap {
    if current.is_marker {
        HeaderMap::from_iter([(header::IF_NONE_MATCH, HeaderValue::from_static("*"))])
    } else {
        headers([("if-match", format!("\"{}\"", current.etag))])
    }
}

/// A value that no header can carry becomes one that the gateway refuses.
fn headers<const N: usize>(pairs: [(&'static str, String); N]) -> HeaderMap {
    let value = |text: String| HeaderValue::try_from(text.into_bytes()).unwrap_or(HeaderValue::from_static("invalid"));
    pairs.into_iter().map(|(name, text)| (HeaderName::from_static(name), value(text))).collect()
}

fn length(head: &Response) -> Result<u64, Error> {
    head.length().ok_or_else(|| Error::Malformed("it lacks a length".into()))
}
