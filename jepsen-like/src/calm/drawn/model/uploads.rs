//! Uploads in parts: what may be completed, and what it makes.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use md5::Digest as _;

use super::super::super::object::{slice, sum};
use super::super::ask::{Complete, Conditions, Digest, NamedPart, ObjectHeaders, checksum};
use super::super::right::{Body, Document, ExpectedReply, Text};
use super::copies::ResolvedSource;
use super::{Bucket, Learning, StoredObject, Sum, etag};
use crate::s3::{Checksum, Content, part_bytes_min};

/// Rows of a page that has no limit.
const ROWS_MAX: u32 = 1000;

#[derive(Clone, Debug)]
pub(in super::super) struct Upload {
    pub id: String,
    pub key: String,
    dress: ObjectHeaders,
    /// The checksum that was asked for, if one was.
    pub kind: Option<Checksum>,
    whole: bool,
    pub parts: BTreeMap<u16, Part>,
    /// ETags of parts that were replaced.
    pub former: Vec<NamedPart>,
    pub made: Option<Made>,
}

/// What came of an upload.
#[derive(Clone, Debug)]
pub(in super::super) struct Made {
    /// The request that completed it, and its answer.
    pub by: Complete,
    right: ExpectedReply,
    /// Number of the version that it made.
    number: u64,
}

#[derive(Clone, Debug)]
pub(in super::super) struct Part {
    pub contents: Vec<Content>,
    pub etag: String,
    sum: String,
}

impl Part {
    pub(crate) fn bytes(&self) -> u64 {
        self.contents.iter().map(|content| content.length).sum()
    }
}

impl Upload {
    /// The default checksum.
    fn sum_kind(&self) -> Checksum {
        self.kind.unwrap_or(Checksum::Crc64Nvme)
    }

    fn store(&mut self, number: u32, contents: Vec<Content>) -> Part {
        let part = Part { etag: etag(&contents), sum: checksum(self.sum_kind(), &contents), contents };
        let number = u16::try_from(number).expect("numbers were checked");
        if let Some(former) = self.parts.insert(number, part.clone()) {
            self.former.push(NamedPart { number, etag: former.etag, sum: None });
        }
        part
    }

    /// Why it cannot be completed so.
    fn faults(&self, complete: &Complete) -> Vec<(u16, &'static str)> {
        let parts = &complete.parts;
        let found: Vec<Option<&Part>> =
            parts.iter().map(|named| self.parts.get(&named.number).filter(|part| part.etag == named.etag)).collect();
        // Of those that have these numbers now, whatever their ETags are.
        let bytes: u64 = parts.iter().filter_map(|named| self.parts.get(&named.number)).map(Part::bytes).sum();
        let fits = |(named, part): (&NamedPart, &Option<&Part>)| {
            named.sum.as_ref().zip(part.as_ref()).is_none_or(|((kind, value), part)| *kind == self.sum_kind() && *value == part.sum)
        };
        let other_sums = !parts.iter().zip(&found).all(fits);
        let all_there = !parts.is_empty() && found.iter().all(Option::is_some);
        let other_sum = all_there && complete.sum.as_ref().is_some_and(|(_, value)| *value != self.made_of(parts).sum.value);
        let faults = [
            (other_sum || (complete.sum.is_some() && !all_there), (400, "BadDigest")),
            // S3 takes a part with another checksum for one that is not there; its documents also speak of a bad digest.
            (other_sums, (400, "InvalidPart")),
            (other_sums, (400, "BadDigest")),
            (parts.is_empty(), (400, "MalformedXML")),
            (parts.array_windows().any(|[one, next]| one.number >= next.number), (400, "InvalidPartOrder")),
            (found.iter().any(Option::is_none), (400, "InvalidPart")),
            (found.iter().rev().skip(1).flatten().any(|part| part.bytes() < part_bytes_min()), (400, "EntityTooSmall")),
            (complete.bytes.is_some_and(|announced| announced != bytes), (400, "InvalidRequest")),
        ];
        faults.into_iter().filter(|(is, _)| *is).map(|(_, end)| end).collect()
    }

    /// The part as a client names it that knows its checksum, if the upload has any.
    pub(crate) fn named(&self, number: u16) -> NamedPart {
        let part = &self.parts[&number];
        NamedPart { number, etag: part.etag.clone(), sum: self.kind.map(|kind| (kind, part.sum.clone())) }
    }

    /// The checksum of the whole object that these parts make, if that is what the upload has.
    pub(crate) fn sum_of(&self, named: &[NamedPart]) -> Option<(Checksum, String)> {
        let kind = self.kind.filter(|_| self.whole && !named.is_empty())?;
        Some((kind, self.made_of(named).sum.value))
    }

    /// The object that these parts make.
    fn made_of(&self, named: &[NamedPart]) -> StoredObject {
        let parts: Vec<&Part> = named.iter().map(|named| &self.parts[&named.number]).collect();
        let contents: Vec<Content> = parts.iter().flat_map(|part| part.contents.clone()).collect();
        let sums: Vec<u8> = parts.iter().flat_map(|part| sum(&part.contents)).collect();
        let kind = self.sum_kind();
        let value = if self.whole {
            checksum(kind, &contents)
        } else {
            let raw: Vec<u8> = parts.iter().flat_map(|part| BASE64.decode(&part.sum).expect("made by us")).collect();
            format!("{}-{}", kind.of(&raw), parts.len())
        };
        StoredObject {
            contents,
            etag: format!("\"{}-{}\"", hex::encode(md5::Md5::digest(&sums)), parts.len()),
            dress: self.dress.clone(),
            sum: Sum { kind, value, whole: self.whole },
            parts: parts.iter().map(|part| part.bytes()).collect(),
        }
    }
}

/// Numbers that parts may have.
fn numbered(number: u32) -> bool {
    (1..=10_000).contains(&number)
}

impl Bucket {
    /// The upload of this id, if it is under way.
    fn under_way(&mut self, id: &str) -> Option<&mut Upload> {
        self.uploads.iter_mut().find(|upload| upload.id == id && upload.made.is_none())
    }

    pub(super) fn begin(&mut self, key: &str, dress: &ObjectHeaders, kind: Option<Checksum>, whole: Option<bool>) -> Option<ExpectedReply> {
        let can_be_whole = !matches!(kind, Some(Checksum::Sha1 | Checksum::Sha256));
        let can_be_composite = !matches!(kind, None | Some(Checksum::Crc64Nvme));
        let right = match (kind, whole) {
            // A type without an algorithm: nothing says what it is of.
            (None, Some(_)) => return None,
            (Some(_), Some(whole)) if !(if whole { can_be_whole } else { can_be_composite }) => {
                return Some(ExpectedReply::refused(400, "InvalidRequest"));
            }
            (None, None) => ExpectedReply::good(200),
            (Some(kind), _) => ExpectedReply::good(200).with("x-amz-checksum-algorithm", kind.name()),
        };
        let whole = whole.unwrap_or(!can_be_composite);
        self.uploads.push(Upload {
            id: String::new(),
            key: key.to_owned(),
            dress: dress.clone(),
            kind,
            whole,
            parts: BTreeMap::new(),
            former: Vec::new(),
            made: None,
        });
        self.learning.push(Learning::Upload);
        let texts = vec![("Bucket", Text::is(&self.name)), ("Key", Text::is(key))];
        let right = if kind.is_some() { right.with("x-amz-checksum-type", if whole { "FULL_OBJECT" } else { "COMPOSITE" }) } else { right };
        Some(ExpectedReply { body: Body::Document(Document { texts, ..Document::default() }), ..right })
    }

    pub(super) fn part(&mut self, upload: &str, number: u32, content: Content, digest: Digest) -> Option<ExpectedReply> {
        let mut ends = Vec::new();
        if !numbered(number) {
            ends.push((400, "InvalidArgument"));
        }
        if digest.spoilt {
            ends.push((400, "BadDigest"));
        }
        let Some(upload) = self.under_way(upload) else {
            ends.push((404, "NoSuchUpload"));
            return Some(ExpectedReply { ends, ..ExpectedReply::default() });
        };
        if !ends.is_empty() {
            return Some(ExpectedReply { ends, ..ExpectedReply::default() });
        }
        // Documents forbid another kind than the upload's, and do not say how it is refused.
        if digest.kind.is_some() && upload.kind.is_some() && digest.kind != upload.kind {
            return None;
        }
        let part = upload.store(number, vec![content]);
        let right = ExpectedReply::good(200).with("etag", &part.etag);
        Some(match (upload.kind, digest.kind) {
            (Some(kind), Some(_)) => right.with(kind.header(), &part.sum),
            // Whether a checksum is told that was not sent, or is not kept, is left open.
            (Some(kind), None) | (None, Some(kind)) => right.with_text(kind.header(), Text::Any),
            (None, None) => right.with_text(Checksum::Crc64Nvme.header(), Text::Any),
        })
    }

    pub(super) fn part_copy(
        &mut self,
        upload: &str,
        number: u32,
        range: Option<(u64, u64)>,
        _judged_with_the_source: &Conditions,
        source: Result<ResolvedSource, ExpectedReply>,
    ) -> ExpectedReply {
        let mut ends = Vec::new();
        if !numbered(number) {
            ends.push((400, "InvalidArgument"));
        }
        let length = source.as_ref().map_or(u64::MAX, |source| source.object.bytes());
        if range.is_some_and(|(first, last)| first > last || last >= length) {
            // Documents want the range inside the source, and name no code.
            ends.extend([(400, "InvalidArgument"), (416, "InvalidRange"), (400, "InvalidRequest")]);
        }
        let upload = self.under_way(upload);
        if upload.is_none() {
            ends.push((404, "NoSuchUpload"));
        }
        let (upload, source) = match (upload, source) {
            (Some(upload), Ok(source)) if ends.is_empty() => (upload, source),
            (_, Ok(_)) => return ExpectedReply { ends, ..ExpectedReply::default() },
            (_, Err(refused)) => return ExpectedReply { ends: [refused.ends, ends].concat(), ..ExpectedReply::default() },
        };
        let contents = match range {
            Some((first, last)) => slice(&source.object.contents, first, last - first + 1),
            None => source.object.contents.clone(),
        };
        let part = upload.store(number, contents);
        let mut texts = vec![("ETag", Text::is(&part.etag))];
        if let Some(kind) = upload.kind {
            texts.extend(Sum { kind, value: part.sum, whole: true }.texts());
        }
        ExpectedReply { body: Body::Document(Document { texts, ..Document::default() }), ..source.on(ExpectedReply::good(200)) }
    }

    pub(super) fn parts(&mut self, upload: &str, after: Option<u32>, max: Option<u32>) -> ExpectedReply {
        let name = Text::is(&self.name);
        let Some(upload) = self.under_way(upload) else { return ExpectedReply::refused(404, "NoSuchUpload") };
        let limit = usize::try_from(max.unwrap_or(ROWS_MAX).min(ROWS_MAX)).expect("64 bits");
        let behind = upload.parts.iter().filter(|(number, _)| u32::from(**number) > after.unwrap_or(0));
        let all: Vec<(&u16, &Part)> = behind.collect();
        let row = |(number, part): &(&u16, &Part)| {
            vec![("PartNumber", Text::is(number)), ("ETag", Text::is(&part.etag)), ("Size", Text::is(part.bytes()))]
        };
        let truncated = all.len() > limit;
        let mut texts = vec![
            ("Bucket", name),
            ("Key", Text::is(&upload.key)),
            ("UploadId", Text::is(&upload.id)),
            ("IsTruncated", Text::is(truncated)),
        ];
        if truncated {
            texts.push(("NextPartNumberMarker", Text::is(all[limit - 1].0)));
        }
        let rows = vec![("Part", all.iter().take(limit).map(row).collect())];
        ExpectedReply { body: Body::Document(Document { texts, rows, ..Document::default() }), ..ExpectedReply::good(200) }
    }

    pub(super) fn complete(&mut self, key: &str, complete: &Complete) -> Option<ExpectedReply> {
        let made = self.uploads.iter().find(|upload| upload.id == complete.upload).and_then(|upload| upload.made.as_ref());
        if let Some(made) = made {
            // The same once more has the same answer. Documents do not say what another one has.
            let right = made.right.clone();
            let id = self.ids.get(&(key.to_owned(), made.number)).filter(|_| right.headers.contains_key("x-amz-version-id"));
            let right = id.into_iter().fold(right, |right, id| right.with("x-amz-version-id", id));
            return (made.by.parts == complete.parts).then_some(right);
        }
        let mut ends = complete.conditions.of_write(self.current(key).map(|object| object.etag.as_str()));
        let Some(upload) = self.under_way(&complete.upload) else {
            ends.push((404, "NoSuchUpload"));
            if complete.parts.is_empty() {
                ends.push((400, "MalformedXML"));
            }
            return Some(ExpectedReply { ends, ..ExpectedReply::default() });
        };
        ends.extend(upload.faults(complete));
        if !ends.is_empty() {
            return Some(ExpectedReply { ends, ..ExpectedReply::default() });
        }
        let object = upload.made_of(&complete.parts);
        let mut texts = vec![("Bucket", Text::is(&self.name)), ("Key", Text::is(key)), ("ETag", Text::is(&object.etag))];
        texts.extend(object.sum.texts());
        texts.push(("ChecksumType", Text::is(object.sum.type_name())));
        let number = self.add(key, Some(object));
        let right =
            ExpectedReply { body: Body::Document(Document { texts, ..Document::default() }), ..self.made(ExpectedReply::good(200)) };
        self.uploads
            .iter_mut()
            .filter(|upload| upload.id == complete.upload)
            .for_each(|upload| upload.made = Some(Made { by: complete.clone(), right: right.clone(), number }));
        Some(right)
    }

    pub(super) fn abort(&mut self, upload: &str) -> ExpectedReply {
        let Some(at) = self.uploads.iter().position(|one| one.id == upload) else { return ExpectedReply::refused(404, "NoSuchUpload") };
        if self.uploads[at].made.is_some() {
            // There is nothing left to give up: a success or a refusal, as documents have it.
            return ExpectedReply { ends: vec![(404, "NoSuchUpload"), (204, "")], ..ExpectedReply::default() };
        }
        self.uploads.remove(at);
        ExpectedReply::good(204)
    }
}
