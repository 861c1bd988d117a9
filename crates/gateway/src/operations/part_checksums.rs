//! The checksum of a multipart object. Its kind is chosen when the upload begins, and its value is computed from the part checksums.

use super::{Operations, partition_deadline};
use crate::blobs::pieces::Pieces;
use crate::blobs::read::Source;
use crate::body::digest;
use crate::error;
use crate::error::details;
use futures::StreamExt;
use http::HeaderMap;
use keys::object_keys::ObjectName;
use metadata::{BucketRef, NamedPart, Upload};
use protocol::{Checksum, ChecksumKind};
use s3s::dto::{ChecksumAlgorithm, ChecksumType};
use s3s::{S3Result, s3_error};
use std::collections::BTreeMap;

/// What is known of an uploaded part when its upload completes.
pub struct UploadedPart {
    pub bytes: u64,
    pub checksum: Option<Checksum>,
    /// See [`metadata::Extra::sent_checksum`].
    pub sent: Option<Box<Checksum>>,
}

impl Operations {
    /// Compare a part with the checksum that Complete names. An upload that chose no algorithm has `stored` the default, and perhaps the
    /// one that was `sent` with the part. For any other kind, this reads the part.
    pub(super) async fn verify_part(
        &self,
        name: ObjectName<'_>,
        request: &HeaderMap,
        upload: &Upload,
        named: &NamedPart,
        stored: &Checksum,
        sent: Option<&Checksum>,
    ) -> S3Result<()> {
        let differs = || details::with(error::of_metadata(metadata::Error::InvalidPart { number: named.number }), &[("ETag", &named.etag)]);
        let Some(claimed) = &named.checksum else { return Ok(()) };
        if let Some(sent) = sent.filter(|sent| sent.kind == claimed.kind) {
            runtime::probe!("complete-compared-a-sent-checksum");
            return if sent.value == claimed.value { Ok(()) } else { Err(differs()) };
        }
        let reading = Some(self.reads().begin());
        let (metadata, deadline) = (&self.cluster.metadata, partition_deadline());
        let list =
            |bucket: BucketRef| async move { metadata.list_parts(&bucket, name.key, upload.id, named.number - 1, 1, deadline).await };
        let (bucket, (_, rows, _)) = self.in_bucket(name.bucket, deadline, list).await?;
        let is_named = |row: &metadata::Part| row.number == named.number && row.etag == named.etag && row.checksum.as_ref() == Some(stored);
        let row = rows.into_iter().find(is_named).ok_or_else(differs)?;
        let object_key =
            self.upload_key(name, request, &upload.extra).await?.map(|key| key.of_part(row.number, row.extra.salt.unwrap_or_default()));
        let source = Source { bucket, key: name.key.to_owned(), body: row.body, object_key, reading };
        let unread = || s3_error!(ServiceUnavailable, "Part {} cannot be read to verify its checksum. Please try again.", named.number);
        let mut pieces = Pieces::open(&self.read, source, 0..row.bytes, false, false, None, None).await.map_err(|_| unread())?;
        let mut hasher = digest::Hasher::new(claimed.kind);
        while let Some(piece) = pieces.next().await {
            hasher.update(&piece.map_err(|_| unread())?);
            runtime::task::yield_now().await;
        }
        if hasher.finish(claimed.kind) == claimed.value { Ok(()) } else { Err(differs()) }
    }
}

/// Kind of an upload's checksum, and whether it is of the full object, from what CreateMultipartUpload asks for.
pub(super) fn upload_checksum(
    algorithm: Option<&ChecksumAlgorithm>,
    checksum_type: Option<&ChecksumType>,
) -> S3Result<Option<(ChecksumKind, bool)>> {
    let Some(algorithm) = algorithm else {
        return match checksum_type {
            None => Ok(None),
            Some(_) => {
                Err(s3_error!(InvalidRequest, "The x-amz-checksum-type header can only be used with the x-amz-checksum-algorithm header."))
            }
        };
    };
    let kind = digest::kind(algorithm)?;
    let full = match checksum_type.map(ChecksumType::as_str) {
        None => !digest::can_be_composite(kind),
        Some(ChecksumType::FULL_OBJECT) => true,
        Some(ChecksumType::COMPOSITE) => false,
        Some(_) => return Err(s3_error!(InvalidRequest, "Value for x-amz-checksum-type header is invalid.")),
    };
    let possible = if full { digest::can_be_of_full_object(kind) } else { digest::can_be_composite(kind) };
    if !possible {
        let wanted = if full { ChecksumType::FULL_OBJECT } else { ChecksumType::COMPOSITE };
        return Err(s3_error!(
            InvalidRequest,
            "The {wanted} checksum type cannot be used with the {} checksum algorithm.",
            digest::name(kind).to_lowercase()
        ));
    }
    Ok(Some((kind, full)))
}

/// The object's checksum from those of its parts. What is stated must be what was computed.
pub fn object_checksum(
    wanted: Option<(ChecksumKind, bool)>,
    parts: &[NamedPart],
    uploaded: &BTreeMap<u16, UploadedPart>,
    stated: Option<&Checksum>,
) -> S3Result<Option<Checksum>> {
    let has_default = |part: &NamedPart| {
        let row = uploaded.get(&part.number);
        row.is_none_or(|row| row.checksum.as_ref().is_some_and(|checksum| checksum.kind == digest::DEFAULT))
    };
    let (kind, full, stated) = match (wanted, stated) {
        (Some((kind, full)), stated) => {
            check_kinds(kind, parts, stated)?;
            (kind, full, stated)
        }
        // Nothing was asked for. As on S3, one of another kind is not compared with anything: the parts' own were verified.
        (None, stated) if parts.iter().all(has_default) => (digest::DEFAULT, true, stated.filter(|stated| stated.kind == digest::DEFAULT)),
        // Parts that a gateway of the first release took: they have what came with them, or nothing.
        (None, Some(stated)) => (stated.kind, !stated.composite && digest::can_be_of_full_object(stated.kind), Some(stated)),
        (None, None) => return Ok(None),
    };
    let mut sums = Vec::with_capacity(parts.len());
    for part in parts {
        // A part that is missing is refused by the partition, with its number.
        let Some(row) = uploaded.get(&part.number) else { return Ok(None) };
        match &row.checksum {
            Some(checksum) if checksum.kind == kind => sums.push((checksum.value.as_slice(), row.bytes)),
            _ => {
                return Err(s3_error!(
                    InvalidRequest,
                    "The upload's part {} has no {} checksum, so that of the object cannot be verified.",
                    part.number,
                    digest::name(kind)
                ));
            }
        }
    }
    let computed = match full {
        true => digest::combined(kind, sums),
        false => Some(digest::composite(kind, sums.into_iter().map(|(value, _)| value))),
    };
    match (&computed, stated) {
        (Some(computed), Some(stated)) if computed.value != stated.value => Err(digest::bad_digest(kind)),
        _ => Ok(computed),
    }
}

/// What Complete states of the object and of its parts must be of the kind that the upload was begun with.
fn check_kinds(kind: ChecksumKind, parts: &[NamedPart], stated: Option<&Checksum>) -> S3Result<()> {
    for part in parts {
        if let Some(other) = part.checksum.as_ref().filter(|named| named.kind != kind) {
            let other = digest::name(other.kind).to_lowercase();
            return Err(s3_error!(BadDigest, "The {other} you specified for part {} did not match what we received.", part.number));
        }
    }
    if stated.is_some_and(|stated| stated.kind != kind) { Err(digest::bad_digest(kind)) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body::digest::ExpectedDigests;

    fn named(numbers: &[u16]) -> Vec<NamedPart> {
        numbers.iter().map(|number| NamedPart { number: *number, etag: "a".into(), checksum: None }).collect()
    }

    #[test]
    fn each_kind_has_its_types() {
        let asked = |kind: &'static str, of: Option<&'static str>| {
            upload_checksum(Some(&ChecksumAlgorithm::from_static(kind)), of.map(ChecksumType::from_static).as_ref()).ok().flatten()
        };
        assert_eq!(asked("CRC32", None), Some((ChecksumKind::Crc32, false)));
        assert_eq!(asked("CRC32C", Some("FULL_OBJECT")), Some((ChecksumKind::Crc32C, true)));
        assert_eq!(asked("CRC64NVME", None), Some((ChecksumKind::Crc64Nvme, true)));
        assert_eq!(asked("CRC64NVME", Some("COMPOSITE")), None);
        assert_eq!(asked("SHA256", None), Some((ChecksumKind::Sha256, false)));
        assert_eq!(asked("SHA1", Some("FULL_OBJECT")), None);
        assert!(upload_checksum(None, Some(&ChecksumType::from_static("COMPOSITE"))).is_err());
    }

    #[test]
    fn a_stated_object_checksum_is_verified_or_refused() {
        let sum = |body: &[u8]| {
            let mut digests = digest::Digests::new(ExpectedDigests::compute(ChecksumKind::Crc32));
            digests.update(body);
            digests.finish(None).unwrap().checksum.unwrap()
        };
        let row = |body: &[u8]| UploadedPart { bytes: body.len() as u64, checksum: Some(sum(body)), sent: None };
        let uploaded = BTreeMap::from([(1, row(b"hello ")), (2, row(b"world"))]);
        let parts = named(&[1, 2]);
        let whole = sum(b"hello world");
        let full = object_checksum(Some((ChecksumKind::Crc32, true)), &parts, &uploaded, Some(&whole)).unwrap().unwrap();
        assert_eq!(full, whole);
        let wrong = sum(b"other");
        assert_eq!(
            object_checksum(Some((ChecksumKind::Crc32, true)), &parts, &uploaded, Some(&wrong)).unwrap_err().code(),
            &s3s::S3ErrorCode::BadDigest
        );
        let composite = object_checksum(Some((ChecksumKind::Crc32, false)), &parts, &uploaded, None).unwrap().unwrap();
        assert!(composite.composite && composite.value != whole.value);
        assert_eq!(object_checksum(None, &parts, &uploaded, Some(&whole)).unwrap().unwrap(), whole);
        let other = Checksum { kind: ChecksumKind::Sha1, value: vec![0; 20], composite: true };
        assert!(object_checksum(None, &parts, &uploaded, Some(&other)).is_err());
        assert_eq!(object_checksum(None, &parts, &uploaded, None).unwrap(), None);
        let code = |result: S3Result<Option<Checksum>>| result.unwrap_err().code().as_str().to_string();
        assert_eq!(code(object_checksum(Some((ChecksumKind::Crc32, true)), &parts, &uploaded, Some(&other))), "BadDigest");
        let mut restated = parts;
        restated[1].checksum = Some(other);
        assert_eq!(code(object_checksum(Some((ChecksumKind::Crc32, true)), &restated, &uploaded, None)), "BadDigest");
    }

    #[test]
    fn an_object_whose_upload_asked_for_no_checksum_has_that_of_its_whole() {
        let sum = |body: &[u8]| {
            let mut digests = digest::Digests::new(ExpectedDigests::default().and_default());
            digests.update(body);
            digests.finish(None).unwrap().beside.unwrap()
        };
        let row = |body: &[u8]| UploadedPart { bytes: body.len() as u64, checksum: Some(sum(body)), sent: None };
        let uploaded = BTreeMap::from([(1, row(b"hello ")), (2, row(b"world"))]);
        let parts = named(&[1, 2]);
        let whole = sum(b"hello world");
        assert_eq!(object_checksum(None, &parts, &uploaded, None).unwrap().as_ref(), Some(&whole));
        assert_eq!(object_checksum(None, &parts, &uploaded, Some(&whole)).unwrap().as_ref(), Some(&whole));
        assert!(object_checksum(None, &parts, &uploaded, Some(&sum(b"other"))).is_err());
        let unchecked = Checksum { kind: ChecksumKind::Crc32, value: vec![0; 4], composite: false };
        assert_eq!(object_checksum(None, &parts, &uploaded, Some(&unchecked)).unwrap(), Some(whole));
    }
}
