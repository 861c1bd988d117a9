//! [`Model`]: a sequential model of S3 buckets. It predicts the reply to each request and updates its state.
//!
//! Written from S3's documents and this project's tables of what is supported, not from the gateway. No clock and no I/O: ids of versions
//! and uploads, and times, are the server's to choose, so the model learns them from the answers that it found right.

mod conditions;
mod copies;
mod listings;
mod reads;
mod uploads;
mod writes;

use std::collections::BTreeMap;

use crate::s3::{Checksum, Content, Element};

use super::ask::{After, Ask, List, ObjectHeaders, RequestKind, Versioning, checksum, element};
use super::right::{ExpectedReply, Text};

pub(super) use uploads::Upload;

/// All buckets that are asked.
#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    pub buckets: Vec<Bucket>,
}

#[derive(Clone, Debug)]
pub(super) struct Bucket {
    pub name: String,
    pub versioning: Versioning,
    /// Versions of each key that has some, the newest last.
    pub keys: BTreeMap<String, Vec<Version>>,
    pub uploads: Vec<Upload>,
    /// The next page of a listing that was cut, as it was then.
    pub next_page: Option<List>,
    /// Versions that were ever made; the number of each is its place in that order.
    made: u64,
    /// Ids that were told, by key and number of the version. Versions of two keys may have the same.
    ids: BTreeMap<(String, u64), String>,
    learning: Vec<Learning>,
}

#[derive(Clone, Debug)]
pub(super) struct Version {
    pub number: u64,
    /// Its id is `null`.
    pub null: bool,
    /// `None`: a delete marker.
    pub object: Option<StoredObject>,
    /// Its Last-Modified, once a read has told it.
    pub modified: String,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct StoredObject {
    pub contents: Vec<Content>,
    /// With its quotes.
    pub etag: String,
    pub dress: ObjectHeaders,
    pub sum: Sum,
    /// Lengths of the parts that it was uploaded in, if it was.
    pub parts: Vec<u64>,
}

/// The checksum of an object.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Sum {
    pub kind: Checksum,
    pub value: String,
    /// Over the object; else over the checksums of its parts.
    pub whole: bool,
}

/// What the next answer tells.
#[derive(Clone, Debug)]
enum Learning {
    Id {
        key: String,
        number: u64,
    },
    Modified {
        key: String,
        number: u64,
    },
    /// Of the upload that was begun last.
    Upload,
    NextPage(List),
}

/// Why a read has no object.
enum AbsenceReason {
    /// No id has this form.
    BadId,
    Key,
    Version,
    /// A marker of this id is the newest version.
    Hidden(Text),
    /// The version that is named is a marker.
    Marker(Text),
}

impl Model {
    /// The right answer to `ask`, after which the model is as the bucket is; `None` if S3's documents do not settle it: then it must not
    /// be asked.
    pub(super) fn answer(&mut self, ask: &Ask) -> Option<ExpectedReply> {
        let source = match &ask.what {
            RequestKind::Copy(copy) => Some(self.source(&copy.source)),
            RequestKind::PartCopy { source, .. } => Some(self.source(source)),
            _ => None,
        };
        let bucket = self.bucket_mut(&ask.bucket);
        let key = ask.key.as_str();
        bucket.learning.clear();
        Some(match (&ask.what, source) {
            (RequestKind::Put(put), _) => bucket.put(key, put),
            (RequestKind::Read(read), _) => bucket.read(key, read)?,
            (RequestKind::Delete { version, conditions }, _) => bucket.delete(key, version, conditions),
            (RequestKind::DeleteMany { entries, quiet }, _) => bucket.delete_many(entries, *quiet),
            (RequestKind::Copy(copy), Some(source)) => bucket.copy(key, copy, source)?,
            (RequestKind::Tags { change, version }, _) => bucket.tags(key, change, version),
            (RequestKind::Begin { dress, kind, whole }, _) => bucket.begin(key, dress, *kind, *whole)?,
            (RequestKind::Part { upload, number, content, digest }, _) => bucket.part(upload, *number, *content, *digest)?,
            (RequestKind::PartCopy { upload, number, range, source: asked }, Some(source)) => {
                bucket.part_copy(upload, *number, *range, &asked.conditions, source)
            }
            (RequestKind::Parts { upload, after, max }, _) => bucket.parts(upload, *after, *max),
            (RequestKind::Complete(complete), _) => bucket.complete(key, complete)?,
            (RequestKind::Abort { upload }, _) => bucket.abort(upload),
            (RequestKind::List(list), _) => bucket.list(list),
            (RequestKind::Versioning(versioning), _) => {
                bucket.versioning = *versioning;
                ExpectedReply::good(200)
            }
            (RequestKind::Copy(_) | RequestKind::PartCopy { .. }, None) => unreachable!("sources of copies were looked up above"),
        })
    }

    /// Take over what only the server knew, from the right answer to `ask`; says what it should have told.
    pub(super) fn learn(&mut self, ask: &Ask, headers: &BTreeMap<String, String>, root: &Element) -> Result<(), String> {
        let bucket = self.bucket_mut(&ask.bucket);
        let header = |name: &str| headers.get(name).cloned().unwrap_or_default();
        for learning in std::mem::take(&mut bucket.learning) {
            match learning {
                Learning::Id { key, number } => {
                    let row = root.all("Deleted").find(|row| row.text_of("Key") == key);
                    let id = row.map_or(header("x-amz-version-id"), |row| row.text_of("DeleteMarkerVersionId").to_owned());
                    if bucket.ids.iter().any(|((of, _), other)| *of == key && *other == id) {
                        return Err(format!("the id {id} was that of another version"));
                    }
                    bucket.ids.insert((key, number), id);
                }
                Learning::Modified { key, number } => {
                    let modified = header("last-modified");
                    if modified.is_empty() {
                        return Err("last-modified is missing".to_owned());
                    }
                    let versions = bucket.keys.get_mut(&key).into_iter().flatten();
                    versions.filter(|version| version.number == number).for_each(|version| version.modified = modified.clone());
                }
                Learning::Upload => {
                    let id = root.text_of("UploadId").to_owned();
                    if id.is_empty() || bucket.uploads.iter().any(|upload| upload.id == id) {
                        return Err(format!("{id:?} is no id of a new upload"));
                    }
                    bucket.uploads.last_mut().expect("one was begun").id = id;
                }
                Learning::NextPage(list) => bucket.next_page = Some(list.with_markers_of(root)),
            }
        }
        Ok(())
    }

    pub(super) fn bucket(&self, name: &str) -> &Bucket {
        self.buckets.iter().find(|bucket| bucket.name == name).expect("only buckets of the model are asked")
    }

    fn bucket_mut(&mut self, name: &str) -> &mut Bucket {
        self.buckets.iter_mut().find(|bucket| bucket.name == name).expect("only buckets of the model are asked")
    }
}

impl Bucket {
    pub(super) fn new(name: &str) -> Bucket {
        Bucket {
            name: name.to_owned(),
            versioning: Versioning::Never,
            keys: BTreeMap::new(),
            uploads: Vec::new(),
            next_page: None,
            made: 0,
            ids: BTreeMap::new(),
            learning: Vec::new(),
        }
    }

    /// The id of a version of `key`; empty if it was never told.
    pub(super) fn id(&self, key: &str, version: &Version) -> String {
        if version.null { "null".to_owned() } else { self.ids.get(&(key.to_owned(), version.number)).cloned().unwrap_or_default() }
    }

    fn id_text(&self, key: &str, version: &Version) -> Text {
        match self.id(key, version) {
            id if id.is_empty() => Text::Id,
            id => Text::Is(id),
        }
    }

    /// Whether replies name versions.
    fn tells_ids(&self) -> bool {
        self.versioning != Versioning::Never
    }

    /// What a key shows to those that name no version.
    pub(super) fn current(&self, key: &str) -> Option<&StoredObject> {
        self.keys.get(key)?.last()?.object.as_ref()
    }

    /// The version that a read finds.
    pub(super) fn shown(&self, key: &str, version: &Option<String>) -> Option<&Version> {
        self.find(key, version).ok()
    }

    fn find(&self, key: &str, version: &Option<String>) -> Result<&Version, AbsenceReason> {
        let versions = self.keys.get(key).map_or(&[][..], Vec::as_slice);
        let Some(id) = version else {
            let newest = versions.last().ok_or(AbsenceReason::Key)?;
            return if newest.object.is_some() { Ok(newest) } else { Err(AbsenceReason::Hidden(self.id_text(key, newest))) };
        };
        if id != "null" && !(id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit())) {
            return Err(AbsenceReason::BadId);
        }
        let found = versions.iter().find(|version| self.id(key, version) == *id).ok_or(AbsenceReason::Version)?;
        if found.object.is_some() { Ok(found) } else { Err(AbsenceReason::Marker(self.id_text(key, found))) }
    }

    /// A new version on top of the others, or in the place of the null version: an object, or a marker. Tells its number.
    fn add(&mut self, key: &str, object: Option<StoredObject>) -> u64 {
        let null = self.versioning != Versioning::Enabled;
        self.made += 1;
        let versions = self.keys.entry(key.to_owned()).or_default();
        if null {
            versions.retain(|version| !version.null);
        } else {
            self.learning.push(Learning::Id { key: key.to_owned(), number: self.made });
        }
        versions.push(Version { number: self.made, null, object, modified: String::new() });
        self.made
    }

    /// The answer to what made an object: it names the new version, but for the null version.
    fn made(&self, right: ExpectedReply) -> ExpectedReply {
        if self.versioning == Versioning::Enabled { right.with_text("x-amz-version-id", Text::Id) } else { right }
    }
}

impl AbsenceReason {
    /// The answer to a request for it.
    fn refusal(self) -> ExpectedReply {
        let marked = |right: ExpectedReply, id: Text| right.with("x-amz-delete-marker", "true").with_text("x-amz-version-id", id);
        match self {
            AbsenceReason::BadId => ExpectedReply::refused(400, "InvalidArgument"),
            AbsenceReason::Key => ExpectedReply::refused(404, "NoSuchKey"),
            AbsenceReason::Version => ExpectedReply::refused(404, "NoSuchVersion"),
            AbsenceReason::Hidden(id) => marked(ExpectedReply::refused(404, "NoSuchKey"), id),
            AbsenceReason::Marker(id) => marked(ExpectedReply::refused(405, "MethodNotAllowed").with("allow", "DELETE"), id),
        }
    }
}

impl StoredObject {
    /// An object that came in one piece, or was copied.
    fn whole(contents: Vec<Content>, dress: ObjectHeaders, kind: Checksum) -> StoredObject {
        let sum = Sum { kind, value: checksum(kind, &contents), whole: true };
        StoredObject { etag: etag(&contents), contents, dress, sum, parts: Vec::new() }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.contents.iter().map(|content| content.length).sum()
    }
}

impl Sum {
    fn type_name(&self) -> &'static str {
        if self.whole { "FULL_OBJECT" } else { "COMPOSITE" }
    }

    /// On an answer that shows it in headers.
    fn on(&self, right: ExpectedReply) -> ExpectedReply {
        right.with(self.kind.header(), &self.value).with("x-amz-checksum-type", self.type_name())
    }

    /// The elements of a document that shows it, and no other.
    fn texts(&self) -> Vec<(&'static str, Text)> {
        let value = |kind: Checksum| if kind == self.kind { self.value.as_str() } else { "" };
        Checksum::ALL.into_iter().map(|kind| (element(kind), Text::is(value(kind)))).collect()
    }
}

/// The ETag of bytes that came in one piece.
pub(super) fn etag(contents: &[Content]) -> String {
    format!("\"{}\"", hex::encode(super::super::object::sum(contents)))
}

impl After {
    fn entry(&self) -> &str {
        match self {
            After::Nothing => "",
            After::Entry(entry) | After::Token { entry, .. } => entry,
            After::Version { key, .. } => key,
        }
    }
}

#[cfg(test)]
mod tests;
