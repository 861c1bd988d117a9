//! The S3 checksum that a client sent with an object.

use crate::error::Error;
use base64::prelude::{BASE64_STANDARD, Engine};

const MALFORMED: Error = Error::Damaged("its checksum is malformed");
const OF_PARTS: u64 = 64;
const OF_WHOLE_OBJECT: u64 = 512;
/// Each with its flag, and the length of its digest.
const ALGORITHMS: [(ChecksumAlgorithm, u64, usize); 5] = [
    (ChecksumAlgorithm::Sha256, 2, 32),
    (ChecksumAlgorithm::Sha1, 4, 20),
    (ChecksumAlgorithm::Crc32, 8, 4),
    (ChecksumAlgorithm::Crc32c, 16, 4),
    (ChecksumAlgorithm::Crc64Nvme, 256, 8),
];

/// A checksum, as MinIO has stored it. The reader does not compare it with the bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Checksum {
    pub algorithm: ChecksumAlgorithm,
    /// As in the header: base64, and for a composite checksum a dash and the number of parts.
    pub value: String,
}

/// The algorithms of S3.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChecksumAlgorithm {
    Crc32,
    Crc32c,
    Crc64Nvme,
    Sha1,
    Sha256,
}

impl ChecksumAlgorithm {
    /// The name of its header.
    pub fn header(self) -> &'static str {
        match self {
            ChecksumAlgorithm::Crc32 => "x-amz-checksum-crc32",
            ChecksumAlgorithm::Crc32c => "x-amz-checksum-crc32c",
            ChecksumAlgorithm::Crc64Nvme => "x-amz-checksum-crc64nvme",
            ChecksumAlgorithm::Sha1 => "x-amz-checksum-sha1",
            ChecksumAlgorithm::Sha256 => "x-amz-checksum-sha256",
        }
    }
}

impl Checksum {
    /// `upload_parts` is `None` if the object was not uploaded in parts. MinIO gives a copy the composite checksum of its source,
    /// although the copy lacks those parts. Such a checksum describes nothing, so this returns `None`.
    pub(crate) fn decode(mut bytes: &[u8], upload_parts: Option<usize>) -> Result<Option<Checksum>, Error> {
        let flags = decode_varint(&mut bytes)?;
        let (algorithm, _, digest_bytes) = ALGORITHMS.into_iter().find(|(_, flag, _)| flags & flag != 0).ok_or(MALFORMED)?;
        let value = BASE64_STANDARD.encode(bytes.split_off(..digest_bytes).ok_or(MALFORMED)?);
        if flags & OF_PARTS == 0 || flags & OF_WHOLE_OBJECT != 0 || algorithm == ChecksumAlgorithm::Crc64Nvme {
            return Ok(Some(Checksum { algorithm, value }));
        }
        let parts = decode_varint(&mut bytes)?;
        Ok((upload_parts.map(|count| count as u64) == Some(parts)).then(|| Checksum { algorithm, value: format!("{value}-{parts}") }))
    }
}

/// Seven bits a byte, the lowest first. No number here needs more than three bytes.
fn decode_varint(bytes: &mut &[u8]) -> Result<u64, Error> {
    let length = bytes.iter().take(3).position(|byte| byte & 0x80 == 0).ok_or(MALFORMED)? + 1;
    let digits = bytes.split_off(..length).ok_or(MALFORMED)?;
    Ok(digits.iter().rev().fold(0, |number, byte| number << 7 | u64::from(byte & 0x7f)))
}
