//! Reads a file of a small zip archive in memory: stored or deflated, without encryption or ZIP64.
//!
//! Always holds: what is returned has the length and the checksum that the archive's directory states.

use flate2::Crc;
use flate2::read::DeflateDecoder;
use std::io::Read;

const FILE_BYTES_MAX: usize = 64 << 20;
const STORED: usize = 0;
const DEFLATED: usize = 8;

/// `None` if the archive lacks the file or is damaged. The offsets are those of PKWARE's APPNOTE, 4.3.
pub(super) fn extract(archive: &[u8], name: &str) -> Option<Vec<u8>> {
    let end = archive.windows(4).rposition(|bytes| bytes == b"PK\x05\x06")?;
    let mut entry = archive.get(number(archive, end + 16, 4)?..)?;
    while entry.starts_with(b"PK\x01\x02") {
        let name_end = 46 + number(entry, 28, 2)?;
        if entry.get(46..name_end)? == name.as_bytes() {
            return unpack(archive, entry);
        }
        let extra_bytes = number(entry, 30, 2)?;
        let comment_bytes = number(entry, 32, 2)?;
        entry = entry.get(name_end + extra_bytes + comment_bytes..)?;
    }
    None
}

/// Sizes come from the directory's `entry`: a streaming writer leaves those in the local header at zero.
fn unpack(archive: &[u8], entry: &[u8]) -> Option<Vec<u8>> {
    let length = number(entry, 24, 4).filter(|length| *length <= FILE_BYTES_MAX)?;
    let local = archive.get(number(entry, 42, 4)?..)?;
    let header_bytes = 30 + number(local, 26, 2)? + number(local, 28, 2)?;
    let packed = local.get(header_bytes..)?.get(..number(entry, 20, 4)?)?;
    let mut content = Vec::new();
    match number(entry, 10, 2)? {
        STORED => content.extend_from_slice(packed),
        DEFLATED => _ = DeflateDecoder::new(packed).take(length as u64).read_to_end(&mut content).ok()?,
        _ => return None,
    }
    let mut checksum = Crc::new();
    checksum.update(&content);
    (content.len() == length && checksum.sum().to_le_bytes() == entry.get(16..20)?).then_some(content)
}

/// Little-endian.
fn number(bytes: &[u8], offset: usize, width: usize) -> Option<usize> {
    Some(bytes.get(offset..offset + width)?.iter().rev().fold(0, |sum, byte| (sum << 8) | usize::from(*byte)))
}

#[cfg(test)]
mod tests {
    use super::extract;

    #[test]
    fn a_damaged_archive_never_yields_other_content() {
        let archive = include_bytes!("../../../../tests/integration/import/minio-iam.zip");
        let name = "iam-assets/policies.json";
        let content = extract(archive, name).unwrap();
        for place in 0..archive.len() {
            let mut flipped = archive.to_vec();
            flipped[place] ^= 0x81;
            assert!([&flipped[..], &archive[..place]].into_iter().filter_map(|bytes| extract(bytes, name)).all(|read| read == content));
        }
    }
}
