//! GET and HEAD: which bytes, and which headers.

use super::super::super::object::slice;
use super::super::ask::Read;
use super::super::right::{Body, ExpectedReply, Text};
use super::{AbsenceReason, Bucket, Learning, StoredObject, Version};
use crate::s3::Checksum;

/// Most parts of an upload.
const PARTS_MAX: u32 = 10_000;

/// What of an object a range names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Bytes {
    /// From this byte to that one, both included.
    Some(u64, u64),
    /// The range counts for nothing.
    All,
    /// None: 416.
    None,
}

/// What `range` names of an object of `length` bytes. Several ranges, and what is none, count for nothing.
fn bytes(range: &str, length: u64) -> Bytes {
    let Some((first, last)) = range.strip_prefix("bytes=").and_then(|range| range.split_once('-')) else { return Bytes::All };
    let number = |text: &str| if text.bytes().all(|byte| byte.is_ascii_digit()) { text.parse::<u64>().ok() } else { None };
    match (number(first), number(last)) {
        (None, Some(suffix)) if first.is_empty() => match suffix.min(length) {
            0 => Bytes::None,
            suffix => Bytes::Some(length - suffix, length - 1),
        },
        (Some(first), Some(last)) if last < first => Bytes::All,
        (Some(first), _) if first >= length && (last.is_empty() || number(last).is_some()) => Bytes::None,
        (Some(first), Some(last)) => Bytes::Some(first, last.min(length - 1)),
        (Some(first), None) if last.is_empty() => Bytes::Some(first, length - 1),
        _ => Bytes::All,
    }
}

impl Bucket {
    pub(super) fn read(&mut self, key: &str, read: &Read) -> Option<ExpectedReply> {
        let object = self.shown(key, &read.version).and_then(|version| version.object.as_ref());
        if object.zip(read.part).and_then(|(object, part)| object.part(part)).is_some_and(|(_, length)| length == 0) {
            // No range says that it has no bytes.
            return None;
        }
        let mut faults = Vec::new();
        if let Some(range) = read.range.as_ref().filter(|_| read.part.is_some()) {
            if matches!(bytes(range, 1), Bytes::All) {
                // S3's documents leave open whether a range that is ignored conflicts with a part number.
                return None;
            }
            faults.push((400, "InvalidRequest"));
        }
        if read.part.is_some_and(|part| !(1..=PARTS_MAX).contains(&part)) {
            faults.push((400, "InvalidArgument"));
        }
        let right = match self.find(key, &read.version) {
            Ok(version) => self.found(key, version, read),
            Err(missing) => missing.refusal(),
        };
        if !faults.is_empty() {
            // Which fault is told of several, S3 does not say.
            faults.extend(right.ends.into_iter().filter(|(status, _)| *status >= 300));
            return Some(ExpectedReply { ends: faults, ..ExpectedReply::default() });
        }
        if right.is_good()
            && let Ok(Version { number, modified, .. }) = self.find(key, &read.version)
            && modified.is_empty()
        {
            let learning = Learning::Modified { key: key.to_owned(), number: *number };
            self.learning.push(learning);
        }
        Some(right)
    }

    fn found(&self, key: &str, version: &Version, read: &Read) -> ExpectedReply {
        let object = version.object.as_ref().expect("markers are not found");
        if let Some((status, code)) = read.conditions.of_read(&object.etag) {
            let refused = ExpectedReply::refused(status, code);
            if status != 304 {
                return refused;
            }
            // A cache renews these from a 304.
            let stored = |name: &str| object.dress.headers.get(name).cloned().unwrap_or_default();
            let mut right = refused.with("etag", &object.etag);
            if read.shapes.is_empty() {
                right = right.with("cache-control", stored("cache-control")).with("expires", stored("expires"));
            }
            if self.tells_ids() {
                right = right.with_text("x-amz-version-id", self.id_text(key, version));
            }
            return if version.modified.is_empty() { right } else { right.with("last-modified", &version.modified) };
        }
        let length = object.bytes();
        let is_of = |etag: &String| *etag == object.etag;
        let range =
            read.range.as_ref().filter(|_| read.if_range.as_ref().is_none_or(is_of)).map_or(Bytes::All, |range| bytes(range, length));
        let part = read.part.map(|part| object.part(part));
        let (status, first, last) = match (part, range) {
            (Some(None), _) => return ExpectedReply::refused(416, "InvalidPartNumber"),
            (None, Bytes::None) => return ExpectedReply::refused(416, "InvalidRange").with("content-range", format!("bytes */{length}")),
            (Some(Some((first, length))), _) => (206, first, first + length - 1),
            (None, Bytes::Some(first, last)) => (206, first, last),
            (None, Bytes::All) => (200, 0, length.saturating_sub(1)),
        };
        let taken = if length == 0 { 0 } else { last - first + 1 };
        let mut right = object.described(read).with("content-length", taken);
        right.ends = vec![(status, "")];
        if status == 206 {
            right = right.with("content-range", format!("bytes {first}-{last}/{length}"));
        }
        if read.part.is_some() && !object.parts.is_empty() {
            right = right.with("x-amz-mp-parts-count", object.parts.len());
        }
        if read.checksums && read.part.is_some() {
            // Of the part or of the whole: S3's documents say both.
            right = Checksum::ALL.into_iter().fold(right, |right, kind| right.with_text(kind.header(), Text::Any));
            right = right.with_text("x-amz-checksum-type", Text::Any);
        } else if read.checksums && taken == length {
            right = object.sum.on(right);
        }
        if self.tells_ids() {
            right = right.with_text("x-amz-version-id", self.id_text(key, version));
        }
        let modified = if version.modified.is_empty() { Text::Any } else { Text::is(&version.modified) };
        right = right.with_text("last-modified", modified);
        if !read.head {
            right.body = Body::Bytes(slice(&object.contents, first, taken));
        }
        right
    }
}

impl StoredObject {
    /// First byte and length of a part, counted from 1. What came in one piece has one.
    fn part(&self, number: u32) -> Option<(u64, u64)> {
        let whole = [self.bytes()];
        let parts = if self.parts.is_empty() { &whole[..] } else { &self.parts[..] };
        let before = usize::try_from(number).expect("64 bits").checked_sub(1)?;
        let length = parts.get(before)?;
        Some((parts[..before].iter().sum(), *length))
    }

    /// The headers that it came with, and those that the reader wishes in their place.
    fn described(&self, read: &Read) -> ExpectedReply {
        let mut right =
            ExpectedReply::good(200).with("etag", &self.etag).with("accept-ranges", "bytes").with("content-type", "binary/octet-stream");
        for (name, value) in &self.dress.headers {
            right = right.with(name, value);
        }
        if !self.dress.tags.is_empty() {
            right = right.with("x-amz-tagging-count", self.dress.tags.len());
        }
        read.shapes.iter().fold(right, |right, (name, value)| right.with(name, value))
    }
}

impl AbsenceReason {
    /// The answer to a request that would copy it.
    pub(super) fn refusal_of_source(self) -> ExpectedReply {
        match self {
            AbsenceReason::Marker(_) => ExpectedReply::refused(400, "InvalidRequest"),
            AbsenceReason::Hidden(_) => ExpectedReply::refused(404, "NoSuchKey"),
            other => other.refusal(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_names_bytes_that_are_there() {
        for (range, expected) in [
            ("bytes=0-", Bytes::Some(0, 9)),
            ("bytes=3-99", Bytes::Some(3, 9)),
            ("bytes=-4", Bytes::Some(6, 9)),
            ("bytes=-40", Bytes::Some(0, 9)),
            ("bytes=-0", Bytes::None),
            ("bytes=10-", Bytes::None),
            ("bytes=10-12", Bytes::None),
            ("bytes=5-2", Bytes::All),
            ("bytes=0-0,2-3", Bytes::All),
            ("bytes=-", Bytes::All),
            ("lines=1-2", Bytes::All),
        ] {
            assert_eq!(bytes(range, 10), expected, "{range}");
        }
        assert_eq!((bytes("bytes=0-0", 0), bytes("bytes=-1", 0)), (Bytes::None, Bytes::None));
    }
}
