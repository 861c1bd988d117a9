//! The calls on one bucket of another store. A `version` of `None` means the current one.

use http::{HeaderMap, Method};
use runtime::fetch::AnswerWait;

use crate::client::Client;
use crate::error::Error;
use crate::listing::{Listing, ListingKind};
use crate::request::{Body, Request};
use crate::response::{DOCUMENT_WAIT, Response};
use crate::text::format_time;
use crate::xml::{Element, escape};

/// See [`crate::replica`].
pub(crate) const REPLICA_HEADER: &str = "x-amz-keepstone-replica";
const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";
const CHECKSUMS: [&str; 5] = ["CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"];
const PARTS_MAX: usize = 10_000;
/// Of an answer that should have no body.
const STRAY_BYTES_MAX: usize = 64 << 10;

/// One bucket of another store. Clones are cheap.
#[derive(Clone)]
pub struct Bucket {
    client: Client,
    name: String,
}

/// The answer to a write.
#[derive(Clone, Debug)]
pub struct Written {
    /// `None` if the bucket keeps no versions.
    pub version_id: Option<String>,
    /// Without quotes.
    pub etag: Option<String>,
    pub headers: HeaderMap,
}

/// The answer to CreateMultipartUpload.
#[derive(Clone, Debug)]
pub struct Upload {
    pub id: String,
    pub headers: HeaderMap,
}

/// A part that the store has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Part {
    /// From 1.
    pub number: u32,
    /// Without quotes.
    pub etag: String,
    /// In bytes.
    pub size: u64,
    /// The algorithm, such as `CRC32C`, and the value in Base64.
    pub checksum: Option<(String, String)>,
}

impl Client {
    /// The bucket of this name. Nothing is sent.
    pub fn bucket(&self, name: &str) -> Bucket {
        Bucket { client: self.clone(), name: name.to_owned() }
    }
}

impl Bucket {
    /// Its name in the other store.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Sends what [`Bucket::request`] begins.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// A request for `key`, or for the bucket itself if that is empty.
    pub fn request<'a>(&self, method: Method, key: &str) -> Request<'a> {
        Request::new(method, &self.name, key)
    }

    /// Whether versioning is enabled, and not suspended.
    pub async fn is_versioned(&self) -> Result<bool, Error> {
        let document = self.fetch(self.request(Method::GET, "").query("versioning", ""), "VersioningConfiguration").await?;
        Ok(document.text_of("Status") == Some("Enabled"))
    }

    /// All versions and delete markers whose keys begin with `prefix`.
    pub fn versions(&self, prefix: &str) -> Listing {
        Listing::new(self.client.clone(), &self.name, prefix, ListingKind::Versions)
    }

    /// The current objects whose keys begin with `prefix`.
    pub fn objects(&self, prefix: &str) -> Listing {
        Listing::new(self.client.clone(), &self.name, prefix, ListingKind::Objects)
    }

    /// The same by the first version of ListObjects. Each page begins after the last key received, so it relies on no token of the store.
    pub fn objects_by_marker(&self, prefix: &str) -> Listing {
        Listing::new(self.client.clone(), &self.name, prefix, ListingKind::ObjectsByMarker)
    }

    /// PutObject. An answer without an ETag is no success: any web server can say 200.
    pub async fn put_object(&self, key: &str, headers: HeaderMap, body: Body<'_>) -> Result<Written, Error> {
        let written = self.write(self.request(Method::PUT, key).headers(headers).body(body)).await?;
        if written.etag.is_some() { Ok(written) } else { Err(no_etag()) }
    }

    /// GetObject. Callers read to prove that the store holds the bytes, so no cache may answer.
    pub async fn get_object(&self, key: &str, version: Option<&str>, mut headers: HeaderMap) -> Result<Response, Error> {
        headers.insert(http::header::CACHE_CONTROL, http::HeaderValue::from_static("no-cache"));
        self.client.send(self.request(Method::GET, key).version(version).headers(headers)).await
    }

    /// HeadObject.
    pub async fn head_object(&self, key: &str, version: Option<&str>) -> Result<Response, Error> {
        self.client.send(self.request(Method::HEAD, key).version(version)).await
    }

    /// DeleteObject. Without `version`, a versioned bucket gets a delete marker.
    pub async fn delete_object(&self, key: &str, version: Option<&str>, headers: HeaderMap) -> Result<Written, Error> {
        self.write(self.request(Method::DELETE, key).version(version).headers(headers)).await
    }

    /// GetObjectTagging: keys and values.
    pub async fn get_tags(&self, key: &str, version: Option<&str>) -> Result<Vec<(String, String)>, Error> {
        let answer = self.client.send(self.request(Method::GET, key).query("tagging", "").version(version)).await?;
        // Ceph 16 answers so for an object whose tags it has lost.
        if answer.length() == Some(0) {
            return Ok(Vec::new());
        }
        let document = answer.xml("Tagging").await?;
        let tags = document.all("TagSet").flat_map(|set| set.all("Tag"));
        tags.map(|tag| Ok((tag.required("Key")?, tag.text_of("Value").unwrap_or("").to_owned()))).collect()
    }

    /// PutObjectTagging, which replaces all tags.
    pub async fn put_tags(
        &self,
        key: &str,
        version: Option<&str>,
        tags: &[(String, String)],
        headers: HeaderMap,
    ) -> Result<Written, Error> {
        let tags: String = tags.iter().map(|(key, value)| format!("<Tag>{}{}</Tag>", leaf("Key", key), leaf("Value", value))).collect();
        let body = document("Tagging", &format!("<TagSet>{tags}</TagSet>"));
        self.write(self.request(Method::PUT, key).query("tagging", "").version(version).headers(headers).body(body)).await
    }

    /// PutObjectRetention. `mode` is `GOVERNANCE` or `COMPLIANCE`, and `until_ms` counts from 1970.
    pub async fn put_retention(
        &self,
        key: &str,
        version: Option<&str>,
        mode: &str,
        until_ms: u64,
        headers: HeaderMap,
    ) -> Result<Written, Error> {
        let body = document("Retention", &(leaf("Mode", mode) + &leaf("RetainUntilDate", &format_time(until_ms))));
        self.write(self.request(Method::PUT, key).query("retention", "").version(version).headers(headers).body(body)).await
    }

    /// PutObjectLegalHold.
    pub async fn put_legal_hold(&self, key: &str, version: Option<&str>, is_on: bool, headers: HeaderMap) -> Result<Written, Error> {
        let body = document("LegalHold", &leaf("Status", if is_on { "ON" } else { "OFF" }));
        self.write(self.request(Method::PUT, key).query("legal-hold", "").version(version).headers(headers).body(body)).await
    }

    /// CreateMultipartUpload.
    pub async fn create_upload(&self, key: &str, headers: HeaderMap) -> Result<Upload, Error> {
        let response = self.client.send(self.request(Method::POST, key).query("uploads", "").headers(headers)).await?;
        let headers = response.headers.clone();
        Ok(Upload { id: response.xml("InitiateMultipartUploadResult").await?.required("UploadId")?, headers })
    }

    /// UploadPart. The part has the checksum that `headers` gave.
    pub async fn upload_part(&self, key: &str, upload: &str, number: u32, headers: HeaderMap, body: Body<'_>) -> Result<Part, Error> {
        let size = match &body {
            Body::Whole(bytes) => bytes.len() as u64,
            Body::Streamed(body) => body.length,
        };
        let checksum = find_checksum(|algorithm| headers.get(format!("x-amz-checksum-{algorithm}"))?.to_str().ok());
        let request = self.request(Method::PUT, key).query("uploadId", upload).query("partNumber", &number.to_string());
        let etag = self.write(request.headers(headers).body(body)).await?.etag.ok_or_else(no_etag)?;
        Ok(Part { number, etag, size, checksum })
    }

    /// All pages of ListParts.
    pub async fn list_parts(&self, key: &str, upload: &str) -> Result<Vec<Part>, Error> {
        let mut parts: Vec<Part> = Vec::new();
        loop {
            let after = parts.last().map_or(0, |last| last.number);
            let request = self.request(Method::GET, key).query("uploadId", upload).query("part-number-marker", &after.to_string());
            let page = self.fetch(request, "ListPartsResult").await?;
            for part in page.all("Part") {
                let checksum = find_checksum(|algorithm| part.text_of(&format!("Checksum{algorithm}")));
                let etag = part.required::<String>("ETag")?.trim_matches('"').to_owned();
                parts.push(Part { number: part.required("PartNumber")?, etag, size: part.required("Size")?, checksum });
            }
            if page.text_of("IsTruncated") != Some("true") {
                return Ok(parts);
            }
            if parts.len() > PARTS_MAX || parts.last().is_none_or(|last| last.number <= after) {
                return Err(Error::Malformed("the list of parts does not end".into()));
            }
        }
    }

    /// CompleteMultipartUpload. Only a complete result is a success, because a store sends the status 200 before it knows. The
    /// result may lack an ETag, as Ceph's does.
    pub async fn complete_upload(&self, key: &str, upload: &str, parts: &[Part], headers: HeaderMap) -> Result<Written, Error> {
        let mut content = String::new();
        for Part { number, etag, checksum, .. } in parts {
            let checksum = checksum.as_ref().map_or(String::new(), |(algorithm, value)| leaf(&format!("Checksum{algorithm}"), value));
            content += &format!("<Part><PartNumber>{number}</PartNumber><ETag>\"{}\"</ETag>{checksum}</Part>", escape(etag));
        }
        // A Keepstone answers soon and takes a repeat, so a dead connection to one need not hold up the key.
        let answer_wait = (!headers.contains_key(REPLICA_HEADER)).then_some(AnswerWait(DOCUMENT_WAIT));
        let mut request = self.request(Method::POST, key).query("uploadId", upload).headers(headers);
        request.answer_wait = answer_wait;
        let response = self.client.send(request.body(document("CompleteMultipartUpload", &content))).await?;
        let written = Written::of(&response);
        let result = response.xml("CompleteMultipartUploadResult").await?;
        let etag = result.text_of("ETag").map(|etag| etag.trim_matches('"')).filter(|etag| !etag.is_empty());
        Ok(Written { etag: etag.map(str::to_owned), ..written })
    }

    /// AbortMultipartUpload. An upload that is gone already is no error.
    pub async fn abort_upload(&self, key: &str, upload: &str) -> Result<(), Error> {
        match self.write(self.request(Method::DELETE, key).query("uploadId", upload)).await {
            Err(error) if !error.is_not_found() => Err(error),
            _ => Ok(()),
        }
    }

    async fn fetch(&self, request: Request<'_>, root: &str) -> Result<Element, Error> {
        self.client.send(request).await?.xml(root).await
    }

    async fn write(&self, request: Request<'_>) -> Result<Written, Error> {
        let response = self.client.send(request).await?;
        let written = Written::of(&response);
        response.bytes(STRAY_BYTES_MAX).await?;
        Ok(written)
    }
}

impl Written {
    fn of(response: &Response) -> Written {
        let (version_id, etag) = (response.version_id().map(str::to_owned), response.etag().map(str::to_owned));
        Written { version_id, etag, headers: response.headers.clone() }
    }
}

fn document<'a>(root: &str, content: &str) -> Body<'a> {
    Body::bytes(format!("<{root} xmlns=\"{NAMESPACE}\">{content}</{root}>"))
}

fn leaf(name: &str, text: &str) -> String {
    format!("<{name}>{}</{name}>", escape(text))
}

fn find_checksum<'a>(value_of: impl Fn(&str) -> Option<&'a str>) -> Option<(String, String)> {
    CHECKSUMS.into_iter().find_map(|name| value_of(name).filter(|value| !value.is_empty()).map(|value| (name.into(), value.into())))
}

fn no_etag() -> Error {
    Error::Malformed("it lacks an ETag".into())
}
