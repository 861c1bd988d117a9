//! The header of a slot file: which slot it is, and its fence. Two copies of one sector each, written alternately.
//! Invariant: a fence that was answered is in an intact copy, or the slot takes no shards.

use crate::read_error::ReadErrorPolicy;
use crate::{SECTOR_BYTES, crc_holds, seal_with_crc};
use bytes::{Buf, BufMut};
use protocol::layout::SlotAddress;
use protocol::{Epoch, Generation, Scheme, SlotIndex, VolumeId, limits};
use runtime::disk::{self, DiskFile};

/// Where the two copies lie: in different blocks of 4 KiB, so that one bad physical sector cannot take both.
pub(crate) const COPY_OFFSETS: [u64; 2] = [0, 4096];
/// Where records start.
pub(crate) const RECORDS_START: u64 = 8192;
/// Format version of slot files without tombstones, and of shard and void records.
pub(crate) const FIRST_VERSION: u32 = 1;
/// Format version of tombstones and of files that may contain them. An older build refuses such a file. It would otherwise take tombstones
/// for damage, and serve deleted shards.
pub(crate) const TOMBSTONES_VERSION: u32 = 2;
/// Format version of files that may have shards beyond 4 GiB, and tombstones. An older build would panic at a run of that length.
pub(crate) const LARGE_VERSION: u32 = 3;

/// What to do about a file of a version that this program does not know. Nodes report it as text, so its words stay.
pub(crate) const NEWER: &str = "start a newer build";

/// Whether `message` quotes the refusal of a superblock or slot file that a newer build wrote. Such a drive is intact.
pub fn is_newer_format(message: &str) -> bool {
    message.contains(NEWER)
}

const MAGIC: &[u8; 8] = b"KSTNSLOT";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SlotHeader {
    pub version: u32,
    /// Raised by each write; the higher of two intact copies counts.
    pub sequence: u64,
    /// Random, repeated in every record: bytes that a client stores cannot pass for records.
    pub salt: u64,
    pub address: SlotAddress,
    pub scheme: Scheme,
    pub epoch: Epoch,
    /// Fenced at `epoch`: takes no shards.
    pub sealed: bool,
    /// Bytes of the file that were durable before this header was written.
    pub durable: u64,
}

/// What the two copies say.
pub(crate) struct Headers {
    pub newest: SlotHeader,
    /// A copy is not intact. One sector is written wholly or not at all, so that this is damage, and the copy that
    /// was lost may have been the newer one.
    pub damaged: bool,
}

/// Why a header, or a slot file's pair of headers, cannot be used.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum HeaderError {
    #[error("{0}")]
    Damaged(String),
    /// The checksum matches, but this build does not know the format version.
    #[error("{0}")]
    NewerFormat(String),
}

/// The newest intact header, or why there is none.
pub(crate) fn read(file: &dyn DiskFile, unreadable: ReadErrorPolicy) -> disk::Result<Result<Headers, HeaderError>> {
    let mut intact: Vec<SlotHeader> = Vec::new();
    let mut reasons: Vec<String> = Vec::new();
    let mut is_newer = false;
    let len = file.len()?;
    for offset in COPY_OFFSETS {
        let mut sector = [0; SECTOR_BYTES];
        let decoded = if len < offset + SECTOR_BYTES as u64 {
            Err(HeaderError::Damaged("the file is too short".to_string()))
        } else {
            match file.read_at(offset, &mut sector) {
                Ok(()) => decode(&sector),
                Err(error) if unreadable.puts_up_with(&error) => Err(HeaderError::Damaged(error.to_string())),
                Err(error) => return Err(error),
            }
        };
        is_newer |= matches!(decoded, Err(HeaderError::NewerFormat(_)));
        match decoded {
            Ok(header) => intact.push(header),
            Err(reason) => reasons.push(format!("header at byte {offset}: {reason}")),
        }
    }
    let Some(newest) = intact.iter().max_by_key(|header| header.sequence).copied() else {
        let reason = reasons.join("; ");
        return Ok(Err(if is_newer { HeaderError::NewerFormat(reason) } else { HeaderError::Damaged(reason) }));
    };
    if intact.iter().any(|header| (header.salt, header.address, header.scheme) != (newest.salt, newest.address, newest.scheme)) {
        return Ok(Err(HeaderError::Damaged("its two headers are of different slots".to_string())));
    }
    // A crash may have left only one copy with the raised version. The version counts as raised when both have it.
    let version = intact.iter().map(|header| header.version).min().unwrap_or(FIRST_VERSION);
    Ok(Ok(Headers { newest: SlotHeader { version, ..newest }, damaged: !reasons.is_empty() }))
}

/// Overwrite the older copy. Not durable before a sync.
pub(crate) fn write(file: &dyn DiskFile, header: &SlotHeader) -> disk::Result<()> {
    file.write_at(COPY_OFFSETS[(header.sequence % 2) as usize], &encode(header))
}

pub(crate) fn encode(header: &SlotHeader) -> Vec<u8> {
    let mut sector = Vec::with_capacity(SECTOR_BYTES);
    sector.put_slice(MAGIC);
    sector.put_u32_le(header.version);
    sector.put_u32_le(0);
    sector.put_u64_le(header.sequence);
    sector.put_u64_le(header.salt);
    sector.put_u64_le(header.address.volume.0);
    sector.put_u32_le(header.address.generation.0);
    sector.put_u8(header.address.slot.0);
    sector.put_slice(&encode_scheme(header.scheme));
    sector.put_u64_le(header.epoch.0);
    sector.put_u8(if header.sealed { 2 } else { 1 });
    sector.put_bytes(0, 7);
    sector.put_u64_le(header.durable);
    sector.resize(SECTOR_BYTES, 0);
    seal_with_crc(&mut sector);
    sector
}

pub(crate) fn decode(sector: &[u8; SECTOR_BYTES]) -> Result<SlotHeader, HeaderError> {
    let mut fields = &sector[..];
    if fields[..8] != MAGIC[..] {
        return Err(HeaderError::Damaged("not a slot header".to_string()));
    }
    fields.advance(8);
    let format_version = fields.get_u32_le();
    if !crc_holds(sector) {
        return Err(HeaderError::Damaged("its checksum does not match".to_string()));
    }
    if !(FIRST_VERSION..=LARGE_VERSION).contains(&format_version) {
        return Err(HeaderError::NewerFormat(format!("format version {format_version}, this build reads up to {LARGE_VERSION}: {NEWER}")));
    }
    fields.advance(4);
    let sequence = fields.get_u64_le();
    let salt = fields.get_u64_le();
    let volume = VolumeId(fields.get_u64_le());
    let generation = Generation(fields.get_u32_le());
    let slot = SlotIndex(fields.get_u8());
    let scheme = decode_scheme([fields.get_u8(), fields.get_u8(), fields.get_u8()])
        .ok_or_else(|| HeaderError::Damaged("an unknown scheme".to_string()))?;
    if usize::from(slot.0) >= scheme.total() {
        return Err(HeaderError::Damaged(format!("slot {slot} of {scheme}")));
    }
    let epoch = Epoch(fields.get_u64_le());
    let sealed = match fields.get_u8() {
        1 => false,
        2 => true,
        state => return Err(HeaderError::Damaged(format!("unknown state {state}"))),
    };
    fields.advance(7);
    let durable = fields.get_u64_le();
    Ok(SlotHeader {
        version: format_version,
        sequence,
        salt,
        address: SlotAddress { volume, generation, slot },
        scheme,
        epoch,
        sealed,
        durable,
    })
}

/// A scheme in three bytes: its kind, k or n, m.
pub(crate) fn encode_scheme(scheme: Scheme) -> [u8; 3] {
    match scheme {
        Scheme::ReedSolomon { k, m } => [1, k, m],
        Scheme::Replicas { n } => [2, n, 0],
    }
}

/// The scheme, if it is one that can exist.
pub(crate) fn decode_scheme(bytes: [u8; 3]) -> Option<Scheme> {
    let scheme = match bytes {
        [1, k, m] => Scheme::ReedSolomon { k, m },
        [2, n, 0] => Scheme::Replicas { n },
        _ => return None,
    };
    is_sound(scheme).then_some(scheme)
}

/// Whether the scheme lies within the limits; schemes from the network are not trusted.
pub(crate) fn is_sound(scheme: Scheme) -> bool {
    let parts = match scheme {
        Scheme::ReedSolomon { k, m } => k >= 1 && m >= 1,
        Scheme::Replicas { n } => n >= 1,
    };
    parts && scheme.total() <= limits::SLOTS_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header() -> SlotHeader {
        SlotHeader {
            version: FIRST_VERSION,
            sequence: 3,
            salt: 0x1122_3344_5566_7788,
            address: SlotAddress { volume: VolumeId(0xaa), generation: Generation(2), slot: SlotIndex(5) },
            scheme: Scheme::ReedSolomon { k: 4, m: 2 },
            epoch: Epoch(7),
            sealed: true,
            durable: 0x2200,
        }
    }

    #[test]
    fn bytes_of_a_slot_header_never_change() {
        let sector = encode(&header());
        let hex: String = sector[..72].iter().map(|byte| format!("{byte:02x}")).collect();
        let expected = "4b53544e534c4f54010000000000000003000000000000008877665544332211aa0000000000000002000000050104020700000000000000\
                        02000000000000000022000000000000";
        assert_eq!(hex, expected);
        assert!(sector[72..508].iter().all(|&byte| byte == 0));
        assert_eq!(decode(&sector.try_into().unwrap()), Ok(header()));
    }

    #[test]
    fn mutated_headers_are_refused_without_panic() {
        fn holds(position: usize, flip: u8) -> bool {
            let mut sector: [u8; SECTOR_BYTES] = encode(&header()).try_into().unwrap();
            sector[position % SECTOR_BYTES] ^= flip;
            decode(&sector).is_ok() == (flip == 0)
        }
        quickcheck::quickcheck(holds as fn(usize, u8) -> bool);
    }
}
