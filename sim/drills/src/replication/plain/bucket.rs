//! [`PlainBucket`]: a versioned S3 bucket with object lock. It orders versions by arrival and gives them ids of its own.
//! It can also stand for a bucket without versioning.

use super::HIDDEN;
use super::message::{PlainAnswer, PlainRequest};
use crate::replication::inventory::{HOLD, Inventory, RETAINED_UNTIL, ServedVersion, tag_in};
use crate::replication::journal::{SENT, VALUE, content_of};
use base64::prelude::{BASE64_STANDARD, Engine};
use jepsen_like::s3::{Element, escape, iso_date, part_bytes_min};
use md5::{Digest, Md5};
use runtime::time::wall_ms;
use std::collections::{BTreeMap, BTreeSet};

const SUBRESOURCES: [&str; 10] =
    ["lifecycle", "versioning", "object-lock", "versions", "list-type", "uploads", "uploadId", "tagging", "retention", "legal-hold"];

#[derive(Default)]
pub(crate) struct PlainBucket {
    /// Bytes are compared when they arrive, and not kept.
    pub versions: Inventory,
    /// A late request may put an older tag back.
    pub tags_seen: BTreeSet<String>,
    /// Requests other than GET and HEAD. It also numbers versions and uploads.
    pub writes: usize,
    /// What no worker may have sent.
    pub wrong: Vec<String>,
    uploads: BTreeMap<String, PlainUpload>,
    is_unversioned: bool,
}

struct PlainUpload {
    creation: PlainRequest,
    parts: BTreeMap<String, Vec<u8>>,
}

impl PlainBucket {
    pub(crate) fn unversioned() -> PlainBucket {
        PlainBucket { is_unversioned: true, ..PlainBucket::default() }
    }

    pub(crate) fn apply(&mut self, request: &PlainRequest) -> PlainAnswer {
        self.writes += usize::from(request.is_write());
        if request.is_write() && !request.key.starts_with(SENT) {
            return self.refuse(request, "is for a key that no rule selects");
        }
        let digest = request.header("content-md5");
        if !digest.is_empty() && digest != BASE64_STANDARD.encode(Md5::digest(&request.body)) {
            return PlainAnswer::error(400, "BadDigest");
        }
        let subresource = SUBRESOURCES.into_iter().find(|name| request.query.contains_key(*name)).unwrap_or_default();
        match (request.method.as_str(), subresource) {
            ("GET", "versioning") if self.is_unversioned => PlainAnswer::document("VersioningConfiguration", ""),
            ("HEAD", "") if self.is_unversioned && request.key.is_empty() => PlainAnswer::empty(),
            ("GET", "versioning") => PlainAnswer::document("VersioningConfiguration", "<Status>Enabled</Status>"),
            ("GET", "object-lock") => PlainAnswer::document("ObjectLockConfiguration", "<ObjectLockEnabled>Enabled</ObjectLockEnabled>"),
            ("GET", "versions" | "list-type") => self.list(request.parameter("prefix")),
            ("GET", "lifecycle") => PlainAnswer::error(404, "NoSuchLifecycleConfiguration"),
            ("HEAD" | "GET", "") | ("GET", "tagging") => self.read(request, subresource),
            ("PUT", "") => self.store(request, &request.body, md5_of(&request.body)),
            ("DELETE", "") if request.query.is_empty() => self.add(&request.key, ServedVersion::default()),
            ("POST", "uploads") => {
                self.uploads.insert(self.writes.to_string(), PlainUpload { creation: request.clone(), parts: BTreeMap::new() });
                PlainAnswer::document("InitiateMultipartUploadResult", &format!("<UploadId>{}</UploadId>", self.writes))
            }
            (_, "uploadId") => self.apply_to_upload(request),
            ("PUT", "tagging" | "retention" | "legal-hold") | ("GET", "retention") => self.apply_to_version(request, subresource),
            _ => self.refuse(request, "is not a request of replication"),
        }
    }

    /// Whether it has the object of this name, with the right bytes.
    pub(crate) fn has(&self, key: &str, name: &str) -> bool {
        self.versions.get(key).is_some_and(|versions| versions.iter().any(|version| version.name == name))
    }

    /// Whether the key's current version is an object.
    pub(crate) fn serves(&self, key: &str) -> bool {
        self.versions.get(key).is_some_and(|versions| !versions[0].is_marker())
    }

    /// The name of the object that a PUT or a request about an upload is for; else empty.
    pub(crate) fn object_of(&self, request: &PlainRequest) -> String {
        self.uploads.get(request.parameter("uploadId")).map_or(request, |upload| &upload.creation).header(VALUE).to_owned()
    }

    fn read(&self, request: &PlainRequest, subresource: &str) -> PlainAnswer {
        let named = request.query.get("versionId");
        let found = self.versions.get(&request.key).into_iter().flatten().find(|version| named.is_none_or(|id| *id == version.id));
        let Some((version, content)) = found.and_then(|version| Some((version, content_of(&version.name)?))) else {
            return PlainAnswer::error(404, "NoSuchKey");
        };
        if subresource == "tagging" {
            return PlainAnswer::document("Tagging", &format!("<TagSet><Tag><Key>tag</Key><Value>{}</Value></Tag></TagSet>", version.tag));
        }
        let answer = PlainAnswer { body: content.bytes().to_vec(), ..PlainAnswer::empty() };
        let answer = if self.is_unversioned { answer } else { answer.with("x-amz-version-id", &version.id) };
        let answer = answer.with("etag", &version.etag).with(HOLD, if version.is_held { "ON" } else { "OFF" });
        let answer = answer.with(VALUE, &version.name);
        let answer = if version.content_type.is_empty() { answer } else { answer.with("content-type", &version.content_type) };
        match version.retained_until.as_str() {
            "" => answer,
            until => answer.with("x-amz-object-lock-mode", "COMPLIANCE").with(RETAINED_UNTIL, until),
        }
    }

    fn store(&mut self, request: &PlainRequest, bytes: &[u8], etag: String) -> PlainAnswer {
        let [name, content_type, retained_until] = [VALUE, "content-type", RETAINED_UNTIL].map(|name| request.header(name).to_owned());
        if content_of(&name).is_none_or(|content| content.bytes() != bytes) {
            return self.refuse(request, "would store wrong bytes");
        }
        let tag = request.header("x-amz-tagging").replace("tag=", "");
        self.tags_seen.insert(tag.clone());
        let (is_held, quoted) = (request.header(HOLD) == "ON", format!("\"{etag}\""));
        let version = ServedVersion { name, etag, tag, content_type, is_held, retained_until, ..ServedVersion::default() };
        self.add(&request.key, version).with("etag", &quoted)
    }

    fn add(&mut self, key: &str, version: ServedVersion) -> PlainAnswer {
        if self.is_unversioned {
            self.versions.remove(key);
            if !version.is_marker() {
                self.versions.insert(key.to_owned(), vec![ServedVersion { modified: iso_date(wall_ms()), ..version }]);
            }
            return PlainAnswer::empty();
        }
        let id = format!("plain+{}", self.writes);
        let answer = PlainAnswer::empty().with("x-amz-version-id", &id);
        self.versions.entry(key.to_owned()).or_default().insert(0, ServedVersion { id, modified: iso_date(wall_ms()), ..version });
        answer
    }

    fn apply_to_upload(&mut self, request: &PlainRequest) -> PlainAnswer {
        let id = request.parameter("uploadId");
        let Some(mut upload) = self.uploads.remove(id) else { return PlainAnswer::error(404, "NoSuchUpload") };
        let answer = match request.method.as_str() {
            "DELETE" => return PlainAnswer::empty(),
            "POST" => return self.complete(request, &upload),
            "PUT" => {
                upload.parts.insert(request.parameter("partNumber").to_owned(), request.body.clone());
                PlainAnswer::empty().with("etag", &format!("\"{}\"", md5_of(&request.body)))
            }
            _ => {
                let row = |(number, bytes): (&String, &Vec<u8>)| {
                    format!("<Part><PartNumber>{number}</PartNumber><ETag>\"{}\"</ETag><Size>{}</Size></Part>", md5_of(bytes), bytes.len())
                };
                PlainAnswer::document("ListPartsResult", &upload.parts.iter().map(row).collect::<String>())
            }
        };
        self.uploads.insert(id.to_owned(), upload);
        answer
    }

    fn complete(&mut self, request: &PlainRequest, upload: &PlainUpload) -> PlainAnswer {
        let (document, mut bytes, mut sizes) = (Element::parse(&request.body).unwrap_or_default(), Vec::new(), Vec::new());
        for named in document.all("Part") {
            let part = upload.parts.get(named.text_of("PartNumber")).filter(|part| named.text_of("ETag").contains(&md5_of(part)));
            let Some(part) = part else { return self.refuse(request, "names a part that was not uploaded") };
            bytes.extend_from_slice(part);
            sizes.push(part.len());
        }
        if sizes.windows(2).any(|pair| pair[0] != sizes[0] || pair[1] > sizes[0]) {
            return self.refuse(request, "has parts of different sizes");
        }
        // The ETag of the writer's two parts, so that the comparison can tell the object.
        let (first, second) = bytes.split_at(bytes.len().min(usize::try_from(part_bytes_min()).expect("it is small")));
        let etag = format!("{}-2", md5_of(&[&Md5::digest(first)[..], &Md5::digest(second)[..]].concat()));
        let body = PlainAnswer::document("CompleteMultipartUploadResult", &format!("<ETag>\"{etag}\"</ETag>")).body;
        PlainAnswer { body, ..self.store(&upload.creation, &bytes, etag) }
    }

    fn apply_to_version(&mut self, request: &PlainRequest, subresource: &str) -> PlainAnswer {
        let found = self.versions.get_mut(&request.key).into_iter().flatten().find(|version| version.id == request.parameter("versionId"));
        let Some(version) = found else { return self.refuse(request, "names no version id of this store") };
        let document = Element::parse(&request.body).unwrap_or_default();
        let until = document.text_of("RetainUntilDate");
        match subresource {
            "tagging" => {
                version.tag = tag_in(&request.body);
                self.tags_seen.insert(version.tag.clone());
            }
            "legal-hold" => version.is_held = document.text_of("Status") == "ON",
            _ if !request.is_write() && version.retained_until.is_empty() => {
                return PlainAnswer::error(404, "NoSuchObjectLockConfiguration");
            }
            _ if !request.is_write() => {
                let content = format!("<Mode>COMPLIANCE</Mode><RetainUntilDate>{}</RetainUntilDate>", version.retained_until);
                return PlainAnswer::document("Retention", &content);
            }
            _ if remote::parse_time(until) < remote::parse_time(&version.retained_until) => return PlainAnswer::error(403, "AccessDenied"),
            _ => version.retained_until = until.to_owned(),
        }
        PlainAnswer::empty()
    }

    /// On one page, and without URL encoding.
    fn list(&self, prefix: &str) -> PlainAnswer {
        let (root, object_row) = if self.is_unversioned { ("ListBucketResult", "Contents") } else { ("ListVersionsResult", "Version") };
        let mut rows = "<IsTruncated>false</IsTruncated>".to_owned();
        for (key, versions) in self.versions.iter().filter(|(key, _)| key.starts_with(prefix) && (*key != HIDDEN || !prefix.is_empty())) {
            for (index, version @ ServedVersion { name, id, modified, etag, .. }) in versions.iter().enumerate() {
                let (key, is_latest, bytes) = (escape(key), index == 0, content_of(name).map_or(0, |content| content.length));
                let row = if version.is_marker() { "DeleteMarker" } else { object_row };
                rows += &format!(
                    "<{row}><Key>{key}</Key><VersionId>{id}</VersionId><IsLatest>{is_latest}</IsLatest>\
                     <LastModified>{modified}</LastModified><ETag>\"{etag}\"</ETag><Size>{bytes}</Size></{row}>"
                );
            }
        }
        PlainAnswer::document(root, &rows)
    }

    fn refuse(&mut self, request: &PlainRequest, why: &str) -> PlainAnswer {
        self.wrong.push(format!("{} {} {:?} {why}", request.method, request.key, request.query));
        PlainAnswer::error(400, "InvalidRequest")
    }
}

fn md5_of(bytes: &[u8]) -> String {
    hex::encode(Md5::digest(bytes))
}
