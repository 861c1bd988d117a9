//! The file `xl.meta` holds the records of all versions of one key, and after them the *inline* shards of small versions.
//!
//! MinIO has changed this container three times, and rewrites a file only when its key changes. So one volume may hold all four forms.
//!
//! Always holds: inline shards are located, but not read. A key with thousands of small versions would otherwise fill the memory.

use crate::error::Error;
use crate::folder::DriveFile;
use crate::message_pack::Unpacker;
use crate::record::{Record, ShardClaim};
use std::borrow::Cow;
use std::collections::BTreeMap;
use twox_hash::XxHash64;

pub(crate) const FILE_NAME: &str = "xl.meta";
/// Room for about 100,000 versions.
const RECORDS_BYTES_MAX: usize = 64 << 20;
const VERSIONS_MAX: usize = 1 << 18;
/// One read of this length serves most keys.
const HEAD_BYTES: usize = 4096;
const MAGIC_BYTES: usize = 8;
/// The longest header of a MessagePack string or map, and the length of a 32-bit number.
const MARKER_BYTES_MAX: usize = 5;
pub(crate) const HASH_BYTES: usize = 32;
/// A version id as text and the first hash of its shard, each with its header.
const INLINE_ENTRY_BYTES_MAX: usize = 2 * MARKER_BYTES_MAX + 36 + HASH_BYTES;

/// One version on one drive.
pub(crate) struct VersionEntry {
    pub record: Record,
    pub claim: ShardClaim,
    pub inline: Option<InlineShard>,
}

/// Where a shard lies in `xl.meta`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InlineShard {
    pub offset: u64,
    pub bytes: u64,
    /// Its first bytes. They show if the file was replaced after it was decoded, and another shard now lies at this offset.
    pub first_hash: [u8; HASH_BYTES],
}

/// A file whose start is in memory.
struct Container<'a> {
    file: &'a (dyn DriveFile + 'static),
    head: Vec<u8>,
}

/// The versions in the order of the file.
pub(crate) fn read(file: &(dyn DriveFile + 'static)) -> Result<Vec<VersionEntry>, Error> {
    let container = Container { file, head: file.read(0, file.bytes().min(HEAD_BYTES as u64) as usize)? };
    let minor = match container.head.first_chunk::<MAGIC_BYTES>() {
        Some(b"XL2 1   ") => return decode_map(&file.read_whole(RECORDS_BYTES_MAX)?[MAGIC_BYTES..]),
        Some([b'X', b'L', b'2', b' ', 1, 0, minor @ 1..=3, 0]) => *minor,
        Some([b'X', b'L', b'2', b' ', version @ ..]) => return Err(Error::UnknownFormat(format!("xl.meta {}", hex::encode(version)))),
        _ => return Err(Error::Damaged("xl.meta does not begin as it must")),
    };
    let (records_bytes, start) = container.decode_at(MAGIC_BYTES as u64, MARKER_BYTES_MAX, |input| input.bytes_header())?;
    if records_bytes > RECORDS_BYTES_MAX {
        return Err(Error::TooLarge { what: "the length of its records", limit: RECORDS_BYTES_MAX });
    }
    let records = container.slice(start, records_bytes)?;
    let mut end = start + records_bytes as u64;
    if minor >= 2 {
        let checksum: u32;
        (checksum, end) = container.decode_at(end, MARKER_BYTES_MAX, |input| input.integer())?;
        if u64::from(checksum) != XxHash64::oneshot(0, &records) & 0xffff_ffff {
            return Err(Error::Damaged("the checksum of xl.meta is wrong"));
        }
    }
    let mut entries = if minor == 3 { decode_list(&records)? } else { decode_map(&records)? };
    // Damage behind the records costs only this drive's shards. The reader of the object then misses them, and says so.
    let _ = container.locate_shards(end, &mut entries);
    Ok(entries)
}

impl Container<'_> {
    fn locate_shards(&self, start: u64, entries: &mut [VersionEntry]) -> Result<(), Error> {
        if start == self.file.bytes() || *self.slice(start, 1)? != [1] {
            return Ok(());
        }
        let mut by_name = BTreeMap::from_iter(entries.iter_mut().map(|entry| (entry.record.id.to_string().into_bytes(), entry)));
        let (count, mut offset) = self.decode_at(start + 1, MARKER_BYTES_MAX, |input| input.map())?;
        for _ in 0..count.min(VERSIONS_MAX) {
            let ((entry, bytes, first_hash), shard_offset) = self.decode_at(offset, INLINE_ENTRY_BYTES_MAX, |input| {
                Ok((by_name.remove(input.bytes()?), input.bytes_header()? as u64, input.rest().first_chunk().copied()))
            })?;
            if let (Some(entry), Some(first_hash)) = (entry, first_hash) {
                entry.inline = Some(InlineShard { offset: shard_offset, bytes, first_hash });
            }
            offset = shard_offset + bytes;
        }
        Ok(())
    }

    /// Lets `decode` see up to `bytes_max` from `offset` on. Returns its result, and the offset at which it stopped.
    fn decode_at<T>(
        &self,
        offset: u64,
        bytes_max: usize,
        decode: impl FnOnce(&mut Unpacker) -> Result<T, Error>,
    ) -> Result<(T, u64), Error> {
        let window = self.slice(offset, self.file.bytes().saturating_sub(offset).min(bytes_max as u64) as usize)?;
        let mut input = Unpacker::new(&window);
        let value = decode(&mut input)?;
        Ok((value, offset + (window.len() - input.rest().len()) as u64))
    }

    fn slice(&self, offset: u64, bytes: usize) -> Result<Cow<'_, [u8]>, Error> {
        match usize::try_from(offset).ok().and_then(|offset| self.head.get(offset..)?.get(..bytes)) {
            Some(known) => Ok(known.into()),
            None => Ok(self.file.read(offset, bytes)?.into()),
        }
    }
}

/// Containers 1.0 to 1.2.
fn decode_map(records: &[u8]) -> Result<Vec<VersionEntry>, Error> {
    let mut input = Unpacker::new(records);
    for _ in 0..input.map()? {
        if input.bytes()? == b"Versions" {
            return (0..bounded(input.array()?)?).map(|_| decode_entry(&mut input)).collect();
        }
        input.skip()?;
    }
    Err(Error::Damaged("xl.meta lacks its versions"))
}

/// Container 1.3.
fn decode_list(records: &[u8]) -> Result<Vec<VersionEntry>, Error> {
    let mut input = Unpacker::new(records);
    let header_version: u64 = input.integer()?;
    let body_version: u64 = input.integer()?;
    if header_version > 3 || body_version > 3 {
        return Err(Error::UnknownFormat(format!("xl.meta with headers {header_version} and bodies {body_version}")));
    }
    let count = bounded(input.integer()?)?;
    // The header only repeats fields of the body.
    (0..count).map(|_| input.bytes().and_then(|_header| decode_entry(&mut Unpacker::new(input.bytes()?)))).collect()
}

fn decode_entry(input: &mut Unpacker) -> Result<VersionEntry, Error> {
    let (record, claim) = Record::decode(input)?;
    Ok(VersionEntry { record, claim, inline: None })
}

fn bounded(versions: usize) -> Result<usize, Error> {
    if versions <= VERSIONS_MAX { Ok(versions) } else { Err(Error::TooLarge { what: "the number of its versions", limit: VERSIONS_MAX }) }
}
