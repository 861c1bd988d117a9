//! [`Ask`]: a request as data, with every option that it has, and as it is sent.

use std::collections::BTreeMap;

use crate::s3::{Checksum, Content, Payload, Request, Source as Bytes, escape};

use super::super::object::tag_text;

/// One request for a key, or for its bucket.
#[derive(Clone, Debug)]
pub(super) struct Ask {
    pub bucket: String,
    pub key: String,
    pub what: RequestKind,
}

#[derive(Clone, Debug)]
pub(super) enum RequestKind {
    Put(Put),
    Read(Read),
    Delete { version: Option<String>, conditions: Conditions },
    DeleteMany { entries: Vec<Entry>, quiet: bool },
    Copy(Copy),
    Tags { change: Tags, version: Option<String> },
    Begin { dress: ObjectHeaders, kind: Option<Checksum>, whole: Option<bool> },
    Part { upload: String, number: u32, content: Content, digest: Digest },
    PartCopy { upload: String, number: u32, source: Source, range: Option<(u64, u64)> },
    Parts { upload: String, after: Option<u32>, max: Option<u32> },
    Complete(Complete),
    Abort { upload: String },
    List(List),
    Versioning(Versioning),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Versioning {
    /// It cannot be asked for, only left.
    Never,
    Enabled,
    Suspended,
}

/// What an object has beside its bytes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct ObjectHeaders {
    /// By their lower-case names.
    pub headers: BTreeMap<String, String>,
    pub tags: Vec<(String, String)>,
}

/// A digest that comes with bytes, in a header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Digest {
    pub kind: Option<Checksum>,
    /// `Content-MD5`.
    pub md5: bool,
    /// Those that come are of other bytes.
    pub spoilt: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Put {
    pub content: Content,
    pub dress: ObjectHeaders,
    pub payload: Payload,
    pub digest: Digest,
    pub conditions: Conditions,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Read {
    pub head: bool,
    pub version: Option<String>,
    pub range: Option<String>,
    /// `If-Range`: the range counts only for the object of this ETag.
    pub if_range: Option<String>,
    pub part: Option<u32>,
    pub conditions: Conditions,
    /// Headers that the answer is to have, by their names.
    pub shapes: Vec<(&'static str, &'static str)>,
    pub checksums: bool,
}

/// `If-Match` and its kin, or those of the source of a copy.
#[derive(Clone, Debug, Default)]
pub(super) struct Conditions {
    pub matches: Option<String>,
    pub differs: Option<String>,
    pub modified: Option<Since>,
    pub unmodified: Option<Since>,
}

/// A date of a condition, and what it is to that which is judged.
#[derive(Clone, Debug)]
pub(super) struct Since {
    pub date: String,
    pub when: When,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum When {
    Before,
    /// The very second of its Last-Modified.
    Then,
    /// Later than any clock shows.
    Ahead,
}

#[derive(Clone, Debug)]
pub(super) struct Source {
    pub bucket: String,
    pub key: String,
    pub version: Option<String>,
    pub conditions: Conditions,
}

#[derive(Clone, Debug)]
pub(super) struct Copy {
    pub source: Source,
    /// Conditions on what stands under the key that is written.
    pub conditions: Conditions,
    /// Whether the directive says REPLACE; `None` without one.
    pub metadata: Option<bool>,
    pub tagging: Option<bool>,
    pub dress: ObjectHeaders,
    pub kind: Option<Checksum>,
}

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub key: String,
    pub version: Option<String>,
    pub etag: Option<String>,
}

#[derive(Clone, Debug)]
pub(super) enum Tags {
    Get,
    Put(Vec<(String, String)>),
    Delete,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct NamedPart {
    pub number: u16,
    pub etag: String,
    pub sum: Option<(Checksum, String)>,
}

#[derive(Clone, Debug)]
pub(super) struct Complete {
    pub upload: String,
    pub parts: Vec<NamedPart>,
    /// `x-amz-mp-object-size`.
    pub bytes: Option<u64>,
    /// What the checksum of the whole object is to be.
    pub sum: Option<(Checksum, String)>,
    pub conditions: Conditions,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Listing {
    First,
    Second,
    Versions,
}

/// Where a page begins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum After {
    Nothing,
    /// Behind this key or common prefix, by the parameter that takes it.
    Entry(String),
    /// Behind this version of a key: its id, and its number in the model.
    Version {
        key: String,
        id: String,
        number: u64,
    },
    /// Behind this entry, by a token that the server gave.
    Token {
        token: String,
        entry: String,
    },
}

#[derive(Clone, Debug)]
pub(super) struct List {
    pub listing: Listing,
    pub prefix: String,
    pub delimiter: String,
    pub after: After,
    pub max: Option<u32>,
    pub escaped: bool,
}

impl Conditions {
    /// On `request`, under names that begin with `prefix`.
    fn dress(&self, mut request: Request, prefix: &str) -> Request {
        let date = |since: &Option<Since>| since.as_ref().map(|since| since.date.clone());
        let all = [
            ("if-match", self.matches.clone()),
            ("if-none-match", self.differs.clone()),
            ("if-modified-since", date(&self.modified)),
            ("if-unmodified-since", date(&self.unmodified)),
        ];
        for (name, value) in all.into_iter().filter_map(|(name, value)| Some((name, value?))) {
            request = request.header(&format!("{prefix}{name}"), value);
        }
        request
    }
}

impl Source {
    fn dress(&self, request: Request) -> Request {
        let path = Request::object("GET", &self.bucket, &self.key).path;
        let path = self.version.as_ref().map_or(path.clone(), |id| format!("{path}?versionId={id}"));
        self.conditions.dress(request.header("x-amz-copy-source", path), "x-amz-copy-source-")
    }
}

impl ObjectHeaders {
    fn dress(&self, request: Request) -> Request {
        let request = self.headers.iter().fold(request, |request, (name, value)| request.header(name, value));
        if self.tags.is_empty() { request } else { request.header("x-amz-tagging", tag_text(&self.tags)) }
    }
}

impl Digest {
    fn dress(&self, mut request: Request, content: Content) -> Request {
        // Another content of the same seed has other bytes, or another length.
        let of = if self.spoilt { Content { length: content.length + 1, ..content } } else { content };
        if let Some(kind) = self.kind {
            request = request.header(kind.header(), checksum(kind, &[of]));
        }
        if self.md5 {
            use base64::Engine;
            let sum = super::super::object::sum(&[of]);
            request = request.header("content-md5", base64::engine::general_purpose::STANDARD.encode(sum));
        }
        request
    }
}

/// The checksum of `contents`, one behind the other.
pub(super) fn checksum(kind: Checksum, contents: &[Content]) -> String {
    let mut sum = kind.start();
    contents.iter().for_each(|content| Bytes::from(*content).walk(|piece| sum.update(piece)));
    sum.finish()
}

/// The element of a document that holds a checksum of this kind.
pub(super) fn element(kind: Checksum) -> &'static str {
    match kind {
        Checksum::Crc32 => "ChecksumCRC32",
        Checksum::Crc32c => "ChecksumCRC32C",
        Checksum::Crc64Nvme => "ChecksumCRC64NVME",
        Checksum::Sha1 => "ChecksumSHA1",
        Checksum::Sha256 => "ChecksumSHA256",
    }
}

fn versioned(request: Request, version: &Option<String>) -> Request {
    version.iter().fold(request, |request, id| request.query("versionId", id))
}

/// A document, with the digest that some operations ask for.
fn document(request: Request, body: String) -> Request {
    request.header("x-amz-checksum-crc32", Checksum::Crc32.of(body.as_bytes())).source(body)
}

impl Ask {
    pub(super) fn request(&self) -> Request {
        let object = |method: &str| Request::object(method, &self.bucket, &self.key);
        let of_upload = |method: &str, upload: &str| object(method).query("uploadId", upload);
        match &self.what {
            RequestKind::Put(put) => put.request(object("PUT")),
            RequestKind::Read(read) => read.request(object(if read.head { "HEAD" } else { "GET" })),
            RequestKind::Delete { version, conditions } => conditions.dress(versioned(object("DELETE"), version), ""),
            RequestKind::DeleteMany { entries, quiet } => {
                let rows: String = entries.iter().map(Entry::row).collect();
                let body = format!("<Delete>{rows}<Quiet>{quiet}</Quiet></Delete>");
                document(Request::bucket("POST", &self.bucket).query("delete", ""), body)
            }
            RequestKind::Copy(copy) => copy.request(object("PUT")),
            RequestKind::Tags { change: Tags::Get, version } => versioned(object("GET").query("tagging", ""), version),
            RequestKind::Tags { change: Tags::Delete, version } => versioned(object("DELETE").query("tagging", ""), version),
            RequestKind::Tags { change: Tags::Put(tags), version } => {
                let row =
                    |(name, value): &(String, String)| format!("<Tag><Key>{}</Key><Value>{}</Value></Tag>", escape(name), escape(value));
                let rows: String = tags.iter().map(row).collect();
                document(versioned(object("PUT").query("tagging", ""), version), format!("<Tagging><TagSet>{rows}</TagSet></Tagging>"))
            }
            RequestKind::Begin { dress, kind, whole } => {
                let mut request = dress.dress(object("POST").query("uploads", ""));
                if let Some(kind) = kind {
                    request = request.header("x-amz-checksum-algorithm", kind.name());
                }
                match whole {
                    Some(whole) => request.header("x-amz-checksum-type", if *whole { "FULL_OBJECT" } else { "COMPOSITE" }),
                    None => request,
                }
            }
            RequestKind::Part { upload, number, content, digest } => {
                let request = of_upload("PUT", upload).query("partNumber", number.to_string());
                digest.dress(request.source(*content).payload(Payload::Unsigned), *content)
            }
            RequestKind::PartCopy { upload, number, source, range } => {
                let request = source.dress(of_upload("PUT", upload).query("partNumber", number.to_string()));
                let range = range.map(|(first, last)| format!("bytes={first}-{last}"));
                range.into_iter().fold(request, |request, range| request.header("x-amz-copy-source-range", range))
            }
            RequestKind::Parts { upload, after, max } => {
                let request =
                    after.iter().fold(of_upload("GET", upload), |request, after| request.query("part-number-marker", after.to_string()));
                max.iter().fold(request, |request, max| request.query("max-parts", max.to_string()))
            }
            RequestKind::Complete(complete) => {
                let rows: String = complete.parts.iter().map(NamedPart::row).collect();
                let body = format!("<CompleteMultipartUpload>{rows}</CompleteMultipartUpload>");
                let request = of_upload("POST", &complete.upload).source(body);
                let request = complete.sum.iter().fold(request, |request, (kind, value)| request.header(kind.header(), value));
                let request =
                    complete.bytes.iter().fold(request, |request, bytes| request.header("x-amz-mp-object-size", bytes.to_string()));
                complete.conditions.dress(request, "")
            }
            RequestKind::Abort { upload } => of_upload("DELETE", upload),
            RequestKind::List(list) => list.request(Request::bucket("GET", &self.bucket)),
            RequestKind::Versioning(versioning) => {
                let body = format!("<VersioningConfiguration><Status>{versioning:?}</Status></VersioningConfiguration>");
                document(Request::bucket("PUT", &self.bucket).query("versioning", ""), body)
            }
        }
    }
}

impl Entry {
    fn row(&self) -> String {
        let id = self.version.as_ref().map_or(String::new(), |id| format!("<VersionId>{id}</VersionId>"));
        let etag = self.etag.as_ref().map_or(String::new(), |etag| format!("<ETag>{}</ETag>", escape(etag)));
        format!("<Object><Key>{}</Key>{id}{etag}</Object>", escape(&self.key))
    }
}

impl NamedPart {
    fn row(&self) -> String {
        let sum = self.sum.as_ref().map(|(kind, value)| format!("<{0}>{value}</{0}>", element(*kind)));
        format!("<Part><PartNumber>{}</PartNumber><ETag>{}</ETag>{}</Part>", self.number, escape(&self.etag), sum.unwrap_or_default())
    }
}

impl Put {
    fn request(&self, request: Request) -> Request {
        let mut request = self.dress.dress(request).source(self.content).payload(self.payload.clone());
        let framed = !matches!(self.payload, Payload::Signed | Payload::Unsigned);
        for (_, value) in request.headers.iter_mut().filter(|(name, _)| framed && name == "content-encoding") {
            *value = format!("aws-chunked,{value}");
        }
        self.conditions.dress(self.digest.dress(request, self.content), "")
    }
}

impl Read {
    fn request(&self, request: Request) -> Request {
        let mut request = self.conditions.dress(versioned(request, &self.version), "");
        if let Some(range) = &self.range {
            request = request.header("range", range);
        }
        if let Some(etag) = &self.if_range {
            request = request.header("if-range", etag);
        }
        if let Some(part) = self.part {
            request = request.query("partNumber", part.to_string());
        }
        if self.checksums {
            request = request.header("x-amz-checksum-mode", "ENABLED");
        }
        self.shapes.iter().fold(request, |request, (name, value)| request.query(&format!("response-{name}"), *value))
    }
}

impl Copy {
    fn request(&self, request: Request) -> Request {
        let mut request = self.conditions.dress(self.dress.dress(self.source.dress(request)), "");
        for (name, replaces) in [("x-amz-metadata-directive", self.metadata), ("x-amz-tagging-directive", self.tagging)] {
            if let Some(replaces) = replaces {
                request = request.header(name, if replaces { "REPLACE" } else { "COPY" });
            }
        }
        self.kind.iter().fold(request, |request, kind| request.header("x-amz-checksum-algorithm", kind.name()))
    }
}

impl List {
    fn request(&self, mut request: Request) -> Request {
        request = match self.listing {
            Listing::First => request,
            Listing::Second => request.query("list-type", "2"),
            Listing::Versions => request.query("versions", ""),
        };
        for (name, value) in [("prefix", &self.prefix), ("delimiter", &self.delimiter)] {
            request = if value.is_empty() { request } else { request.query(name, value) };
        }
        let marker = match self.listing {
            Listing::First => "marker",
            Listing::Second => "start-after",
            Listing::Versions => "key-marker",
        };
        request = match &self.after {
            After::Nothing => request,
            After::Entry(entry) => request.query(marker, entry),
            After::Version { key, id, .. } => request.query("key-marker", key).query("version-id-marker", id),
            After::Token { token, .. } => request.query("continuation-token", token),
        };
        if let Some(max) = self.max {
            request = request.query("max-keys", max.to_string());
        }
        if self.escaped { request.query("encoding-type", "url") } else { request }
    }
}

/// A request for people, with all that was asked.
pub(super) fn shown(request: &Request) -> String {
    let query: Vec<String> = request.query.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let mark = if query.is_empty() { "" } else { "?" };
    let mut text = format!("{} {}{mark}{}", request.method, request.path, query.join("&"));
    for (name, value) in &request.headers {
        text.push_str(&format!(" [{name}: {value}]"));
    }
    match &request.source {
        Bytes::Empty => {}
        Bytes::Bytes(document) => text.push_str(&format!(" with {}", String::from_utf8_lossy(document))),
        Bytes::Content(content) => text.push_str(&format!(" with {} bytes, {:?}", content.length, request.payload)),
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_shown_with_all_its_options() {
        let conditions = Conditions { matches: Some("\"a\"".to_owned()), ..Conditions::default() };
        let read =
            Read { version: Some("null".to_owned()), range: Some("bytes=0-".to_owned()), conditions, checksums: true, ..Read::default() };
        let ask = Ask { bucket: "b".to_owned(), key: "k".to_owned(), what: RequestKind::Read(read) };
        let expected = "GET /b/k?versionId=null [if-match: \"a\"] [range: bytes=0-] [x-amz-checksum-mode: ENABLED]";
        assert_eq!(shown(&ask.request()), expected);
    }

    #[test]
    fn a_copy_names_the_version_of_its_source_and_both_directives() {
        let source = Source {
            bucket: "from".to_owned(),
            key: "a+b".to_owned(),
            version: Some("null".to_owned()),
            conditions: Conditions::default(),
        };
        let copy = Copy {
            source,
            conditions: Conditions::default(),
            metadata: Some(true),
            tagging: Some(false),
            dress: ObjectHeaders::default(),
            kind: Some(Checksum::Sha1),
        };
        let text = shown(&Ask { bucket: "b".to_owned(), key: "k".to_owned(), what: RequestKind::Copy(copy) }.request());
        for part in ["/from/a%2Bb?versionId=null", "[x-amz-metadata-directive: REPLACE]", "[x-amz-tagging-directive: COPY]", "SHA1"] {
            assert!(text.contains(part), "{text} has no {part}");
        }
    }
}
