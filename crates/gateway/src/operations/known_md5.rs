//! [`KnownMd5`]: the MD5 that a copy takes from the ETag of its source. Computing it again would be about half of the copy's work.
//!
//! Comparing a new MD5 with the ETag proves that a copy has all blobs of its source, in their order. A checksum of the same bytes proves
//! that too, and the copy computes one anyway.
//!
//! Always holds: an MD5 is taken only together with a checksum of exactly the copied bytes, and the copy fails unless it has that checksum.

use super::{Operations, partition_deadline};
use crate::blobs::errors;
use crate::blobs::read::{self, Source};
use crate::body::digest::ExpectedDigests;
use metadata::{Extra, VersionSource};
use protocol::{Body, Checksum, ChecksumKind, Record};
use s3s::S3Result;
use std::ops::Range;

/// The default knows nothing, and has the MD5 computed.
#[derive(Default)]
pub(super) struct KnownMd5(Option<([u8; 16], Checksum)>);

impl KnownMd5 {
    /// Of an object or part with this ETag and checksum, for a copy that computes `kind`. The ETag of a multipart object is no MD5.
    fn of(etag: &str, checksum: Option<&Checksum>, kind: ChecksumKind) -> KnownMd5 {
        let md5 = hex::decode(etag).ok().and_then(|md5| <[u8; 16]>::try_from(md5).ok());
        KnownMd5(md5.zip(checksum.filter(|checksum| checksum.kind == kind && !checksum.composite).cloned()))
    }

    /// What the copy must compute.
    pub(super) fn digests(&self, kind: ChecksumKind) -> ExpectedDigests {
        ExpectedDigests::compute(kind).with_md5(self.0.as_ref().map(|(md5, _)| *md5))
    }

    /// Fails if the MD5 was taken for other bytes than those that have the checksum `computed`.
    pub(super) fn prove(&self, computed: Option<&Checksum>) -> S3Result<()> {
        let Some((_, checksum)) = &self.0 else { return Ok(()) };
        if computed != Some(checksum) {
            tracing::error!("a copy failed: the source's data does not match its checksum");
            return Err(errors::of_read(read::Error::Damaged));
        }
        runtime::probe!("copy-took-the-md5-of-its-source");
        Ok(())
    }
}

impl Operations {
    /// The MD5 of `range` of a source with this record and these facts, if the range is all of it or exactly one of its parts.
    pub(super) async fn known_md5(
        &self,
        source: &Source,
        (record, extra): (&Record, &Extra),
        range: &Range<u64>,
        kind: ChecksumKind,
    ) -> KnownMd5 {
        // Another store may have made the ETag in any way, and SSE-C and SSE-KMS hide the MD5.
        if extra.source() != VersionSource::Client || source.object_key.as_ref().is_some_and(|key| !key.etags.shows_md5()) {
            return KnownMd5::default();
        }
        let Body::Parts { upload, parts } = &record.body else {
            return KnownMd5::of(&record.etag, record.checksum.as_ref().filter(|_| *range == (0..record.bytes)), kind);
        };
        let Some(number) = part_at(parts, range) else { return KnownMd5::default() };
        let metadata = self.cluster.metadata.without_part_bodies();
        // After a failure the copy computes the MD5. It needs the same row, so it reports what is wrong.
        let rows = metadata.completed_parts(&source.bucket, &source.key, *upload, number, 1, partition_deadline()).await;
        let row = rows.unwrap_or_default().into_iter().find(|row| row.number == number);
        row.map(|row| KnownMd5::of(&row.etag, row.checksum.as_ref(), kind)).unwrap_or_default()
    }
}

/// The number of the part that has exactly these bytes of its object.
fn part_at(parts: &[protocol::record::PartRef], range: &Range<u64>) -> Option<u16> {
    let mut end = 0;
    parts.iter().find_map(|part| {
        let start = end;
        end += part.bytes;
        (*range == (start..end)).then_some(part.number)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body::digest::{DEFAULT, Digests, VerifiedDigests};
    use protocol::record::PartRef;

    fn digested(known: &KnownMd5, body: &[u8]) -> VerifiedDigests {
        let mut digests = Digests::new(known.digests(DEFAULT));
        digests.update(body);
        digests.finish(None).unwrap()
    }

    #[test]
    fn a_taken_md5_passes_only_with_the_checksum_of_its_source() {
        let source = digested(&KnownMd5::default(), b"first second");
        let known = KnownMd5::of(&source.etag, source.checksum.as_ref(), DEFAULT);
        assert_eq!(digested(&known, b"first second"), source);
        assert!(known.prove(source.checksum.as_ref()).is_ok());
        let swapped = digested(&known, b"second first");
        assert_eq!(swapped.etag, source.etag, "it is not computed");
        assert!(known.prove(swapped.checksum.as_ref()).is_err() && known.prove(None).is_err());
    }

    #[test]
    fn no_md5_is_taken_without_a_checksum_that_the_copy_can_compare() {
        let VerifiedDigests { etag, checksum, .. } = digested(&KnownMd5::default(), b"body");
        let composite = checksum.clone().map(|checksum| Checksum { composite: true, ..checksum });
        assert!(KnownMd5::of(&etag, None, DEFAULT).0.is_none());
        assert!(KnownMd5::of(&etag, composite.as_ref(), DEFAULT).0.is_none());
        assert!(KnownMd5::of(&etag, checksum.as_ref(), ChecksumKind::Sha1).0.is_none());
        assert!(KnownMd5::of(&format!("{etag}-1"), checksum.as_ref(), DEFAULT).0.is_none());
    }

    #[test]
    fn only_the_exact_range_of_a_part_names_it() {
        let parts = [PartRef { number: 2, bytes: 5 }, PartRef { number: 7, bytes: 3 }];
        assert_eq!([0..5, 5..8, 0..8, 1..5, 5..7].map(|range| part_at(&parts, &range)), [Some(2), Some(7), None, None, None]);
    }
}
