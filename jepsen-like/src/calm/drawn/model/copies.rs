//! CopyObject: which attributes come from the source, and which from the request.

use super::super::ask::{Copy, ObjectHeaders, Source, Versioning};
use super::super::right::{Body, Document, ExpectedReply, Text};
use super::{Bucket, Model, StoredObject};

/// What a copy takes from.
pub(super) struct ResolvedSource {
    pub object: StoredObject,
    /// How the answer names its version, if it does: `null` is told to reads and deletions alone.
    pub id: Option<Text>,
}

impl ResolvedSource {
    /// On an answer that tells which version was copied.
    pub(super) fn on(&self, right: ExpectedReply) -> ExpectedReply {
        match &self.id {
            Some(id) => right.with_text("x-amz-copy-source-version-id", id.clone()),
            None => right,
        }
    }
}

impl Model {
    /// The object that `source` names, or the refusal.
    pub(super) fn source(&self, source: &Source) -> Result<ResolvedSource, ExpectedReply> {
        let bucket = self.bucket(&source.bucket);
        let version = bucket.find(&source.key, &source.version).map_err(|missing| missing.refusal_of_source())?;
        let object = version.object.clone().expect("markers are not found");
        match source.conditions.of_source(&object.etag) {
            Some((status, code)) => Err(ExpectedReply::refused(status, code)),
            None => Ok(ResolvedSource { object, id: (bucket.tells_ids() && !version.null).then(|| bucket.id_text(&source.key, version)) }),
        }
    }
}

impl Bucket {
    pub(super) fn copy(&mut self, key: &str, copy: &Copy, source: Result<ResolvedSource, ExpectedReply>) -> Option<ExpectedReply> {
        let mut ends = copy.conditions.of_write(self.current(key).map(|object| object.etag.as_str()));
        let onto_itself = copy.source.bucket == self.name && copy.source.key == key;
        if onto_itself && copy.metadata != Some(true) {
            // Whether new tags, another checksum or an id of the current version make it another object, S3's documents do not say.
            if copy.tagging == Some(true) || copy.kind.is_some() || copy.source.version.is_some() {
                return None;
            }
            ends.push((400, "InvalidRequest"));
        }
        let source = match source {
            Ok(source) if ends.is_empty() => source,
            Ok(_) => return Some(ExpectedReply { ends, ..ExpectedReply::default() }),
            Err(refused) => return Some(ExpectedReply { ends: [refused.ends, ends].concat(), ..ExpectedReply::default() }),
        };
        // Whether an object keeps its parts depends on its encryption, its class and the store's level, which this model does not know.
        if onto_itself && source.object.etag.contains('-') && self.versioning != Versioning::Enabled {
            return None;
        }
        let (of_source, of_request) = (&source.object.dress, &copy.dress);
        let dress = ObjectHeaders {
            headers: if copy.metadata == Some(true) { of_request.headers.clone() } else { of_source.headers.clone() },
            tags: if copy.tagging == Some(true) { of_request.tags.clone() } else { of_source.tags.clone() },
        };
        let object = StoredObject::whole(source.object.contents.clone(), dress, copy.kind.unwrap_or(source.object.sum.kind));
        let mut texts = object.sum.texts();
        texts.extend([("ETag", Text::is(&object.etag)), ("ChecksumType", Text::is(object.sum.type_name()))]);
        self.add(key, Some(object));
        let right = source.on(self.made(ExpectedReply::good(200)));
        let right = if self.versioning == Versioning::Suspended { right.with("x-amz-version-id", "null") } else { right };
        Some(ExpectedReply { body: Body::Document(Document { texts, ..Document::default() }), ..right })
    }
}
