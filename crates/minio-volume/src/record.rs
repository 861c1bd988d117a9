//! A [`Record`] is what one drive says about one version. It leaves out what differs between drives, so that equal records mean that
//! the drives agree. A drive adds only its [`ShardClaim`].
//!
//! Always holds: a decoded [`Layout`] is consistent and within the limits, so no arithmetic on it overflows.

use crate::error::Error;
use crate::message_pack::Unpacker;
use erasure::{Code, SHARDS_MAX};
use std::collections::BTreeMap;
use std::fmt;

/// MinIO writes blocks of 1 MiB, and early releases wrote 10 MiB.
const BLOCK_BYTES_MAX: usize = 16 << 20;
const PARTS_MAX: usize = 10_000;
/// Ten times the largest object of S3.
const PART_BYTES_MAX: u64 = 50 << 40;
const FIELDS_MAX: usize = 4096;
const SYSTEM_PREFIX: &str = "x-minio-internal-";
pub(crate) const ENCRYPTION_PREFIX: &str = "server-side-encryption-";
/// With those of encryption, the system fields that the reader uses. Others, such as the state of replication, may differ between drives.
const SYSTEM_FIELDS: [&str; 7] =
    ["actual-size", "compression", "crc", "encrypted-multipart", "free-version", "purgestatus", "transition-status"];

/// The id of a version. It prints as in S3: as a UUID, or as `null`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct VersionId(pub [u8; 16]);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Record {
    pub id: VersionId,
    pub modified_ns: u64,
    /// `None` for a delete marker.
    pub layout: Option<Layout>,
    /// By their names in lower case, without [`SYSTEM_PREFIX`].
    pub system: BTreeMap<String, Vec<u8>>,
    /// By their names as MinIO spelled them.
    pub user: BTreeMap<String, Vec<u8>>,
}

/// How the stored bytes of an object are cut into shards.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Layout {
    /// The folder of the parts, within that of the key.
    pub folder: String,
    pub code: Code,
    pub block_bytes: usize,
    /// For each position in the set, the shard that MinIO has put on that drive, from 0.
    pub distribution: Vec<usize>,
    pub parts: Vec<StoredPart>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct StoredPart {
    pub number: u32,
    /// After compression and encryption.
    pub stored_bytes: u64,
    /// Before them, if MinIO has noted that.
    pub plain_bytes: Option<u64>,
}

/// Which shard a drive says it has, from 0. It may be wrong: see [`Layout::shard_at`].
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct ShardClaim(usize);

/// The fields of an object that are not yet checked against each other.
#[derive(Default)]
struct LayoutFields {
    folder: [u8; 16],
    data: usize,
    parity: usize,
    block_bytes: usize,
    index: usize,
    stored_bytes: u64,
    distribution: Vec<i64>,
    numbers: Vec<i64>,
    stored: Vec<i64>,
    plain: Vec<i64>,
}

impl VersionId {
    pub const NULL: VersionId = VersionId([0; 16]);
}

impl fmt::Display for VersionId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == VersionId::NULL { formatter.write_str("null") } else { formatter.write_str(&uuid_text(&self.0)) }
    }
}

impl Record {
    pub(crate) fn decode(input: &mut Unpacker) -> Result<(Record, ShardClaim), Error> {
        let mut kind = 0_u8;
        let mut object = None;
        let mut marker = None;
        for _ in 0..input.map()? {
            match input.bytes()? {
                _ if input.skip_nil() => {}
                b"Type" => kind = input.integer()?,
                b"V2Obj" => object = Some(decode_body(input)?),
                b"DelObj" => marker = Some(decode_body(input)?),
                _ => input.skip()?,
            }
        }
        match (kind, object, marker) {
            (1, Some((record, fields)), _) => {
                let claim = ShardClaim(fields.index.wrapping_sub(1));
                Ok((Record { layout: Some(fields.check()?), ..record }, claim))
            }
            (2, _, Some((record, ..))) => Ok((record, ShardClaim::default())),
            (3, ..) => Err(Error::OldObjectFormat),
            (0..=2, ..) => Err(Error::Damaged("a version lacks its type or its body")),
            _ => Err(Error::UnknownFormat(format!("a version of type {kind}"))),
        }
    }

    /// Whether a client has deleted the version, and MinIO only keeps it until a tier or a replica has followed.
    pub(crate) fn is_deleted(&self) -> bool {
        self.system.contains_key("free-version") || self.has("purgestatus")
    }

    /// Whether the system field `name` has a value.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.system.get(name).is_some_and(|value| !value.is_empty())
    }
}

impl Layout {
    /// The shard that the drive at `position` in its set holds. No hash would show a wrong answer: the bytes would only be scrambled.
    ///
    /// When a client copies an object onto itself, as for new metadata, MinIO overwrites each claim with the drive's position, and leaves
    /// the shards where they are. So the distribution decides. Any other claim means that the file was made for another drive.
    pub(crate) fn shard_at(&self, position: usize, claim: ShardClaim) -> Result<usize, Error> {
        let index = self.distribution.get(position).copied().filter(|index| [*index, position].contains(&claim.0));
        index.ok_or(Error::Damaged("its shard belongs on another drive"))
    }
}

/// Returns the record without its layout, and the fields of that.
fn decode_body(input: &mut Unpacker) -> Result<(Record, LayoutFields), Error> {
    let mut id = None;
    let mut modified_ns = None;
    let mut metadata = BTreeMap::new();
    let mut system = BTreeMap::new();
    let mut fields = LayoutFields::default();
    for _ in 0..input.map()? {
        match input.bytes()? {
            b"ID" => id = Some(VersionId(decode_uuid(input)?)),
            b"MTime" => modified_ns = Some(input.integer()?),
            b"MetaSys" => system = decode_fields(input)?,
            b"MetaUsr" => metadata = decode_fields(input)?,
            b"DDir" => fields.folder = decode_uuid(input)?,
            b"EcM" => fields.data = input.integer::<u8>()?.into(),
            b"EcN" => fields.parity = input.integer::<u8>()?.into(),
            b"EcBSize" => fields.block_bytes = input.integer()?,
            b"EcIndex" => fields.index = input.integer()?,
            b"EcDist" => fields.distribution = decode_numbers(input)?,
            b"Size" => fields.stored_bytes = input.integer()?,
            b"PartNums" => fields.numbers = decode_numbers(input)?,
            b"PartSizes" => fields.stored = decode_numbers(input)?,
            b"PartASizes" => fields.plain = decode_numbers(input)?,
            b"EcAlgo" | b"CSumAlgo" => match input.integer::<u8>()? {
                1 => {}
                other => return Err(Error::UnknownFormat(format!("the erasure code or hash number {other}"))),
            },
            _ => input.skip()?,
        }
    }
    let (Some(id), Some(modified_ns)) = (id, modified_ns) else { return Err(Error::Damaged("a version lacks its id or its time")) };
    let mut record = Record { id, modified_ns, layout: None, system: BTreeMap::new(), user: BTreeMap::new() };
    // A system field must never pass for a header, whichever map holds it.
    system.extend(metadata.extract_if(.., |name, _| name.to_ascii_lowercase().starts_with(SYSTEM_PREFIX)));
    record.user = metadata;
    for (name, value) in system {
        let name = name.to_ascii_lowercase();
        let name = name.strip_prefix(SYSTEM_PREFIX).unwrap_or(&name);
        if SYSTEM_FIELDS.contains(&name) || name.starts_with(ENCRYPTION_PREFIX) {
            record.system.insert(name.to_owned(), value);
        }
    }
    Ok((record, fields))
}

impl LayoutFields {
    fn check(self) -> Result<Layout, Error> {
        let code = Code { data: self.data, parity: self.parity };
        if code.data == 0 || code.total() > SHARDS_MAX || self.block_bytes == 0 {
            return Err(Error::Damaged("its erasure code is impossible"));
        }
        if self.block_bytes > BLOCK_BYTES_MAX {
            return Err(Error::TooLarge { what: "the length of its blocks", limit: BLOCK_BYTES_MAX });
        }
        let distribution = Vec::from_iter(self.distribution.iter().map(|number| (*number as usize).wrapping_sub(1)));
        if distribution.len() != code.total() || !(0..code.total()).all(|index| distribution.contains(&index)) {
            return Err(Error::Damaged("its shards are not distributed one to a drive"));
        }
        let bounded = |bytes: &i64| u64::try_from(*bytes).ok().filter(|bytes| *bytes <= PART_BYTES_MAX);
        let part = |(at, number): (usize, &i64)| {
            let number = u32::try_from(*number).ok()?;
            Some(StoredPart { number, stored_bytes: bounded(self.stored.get(at)?)?, plain_bytes: self.plain.get(at).and_then(bounded) })
        };
        let parts: Option<Vec<StoredPart>> = self.numbers.iter().enumerate().map(part).collect();
        let parts = parts
            .filter(|parts| parts.is_sorted_by(|one, next| one.number < next.number))
            .filter(|parts| parts.iter().map(|part| part.stored_bytes).sum::<u64>() == self.stored_bytes)
            .ok_or(Error::Damaged("its parts do not add up to its size"))?;
        Ok(Layout { folder: uuid_text(&self.folder), code, block_bytes: self.block_bytes, distribution, parts })
    }
}

fn decode_uuid(input: &mut Unpacker) -> Result<[u8; 16], Error> {
    input.bytes()?.try_into().map_err(|_| Error::Damaged("an id does not have 16 bytes"))
}

fn decode_numbers(input: &mut Unpacker) -> Result<Vec<i64>, Error> {
    match input.array()? {
        count @ ..=PARTS_MAX => (0..count).map(|_| input.integer()).collect(),
        _ => Err(Error::TooLarge { what: "the number of its parts", limit: PARTS_MAX }),
    }
}

fn decode_fields(input: &mut Unpacker) -> Result<BTreeMap<String, Vec<u8>>, Error> {
    match input.map()? {
        count @ ..=FIELDS_MAX => {
            (0..count).map(|_| Ok((String::from_utf8_lossy(input.bytes()?).into_owned(), input.bytes()?.to_vec()))).collect()
        }
        _ => Err(Error::TooLarge { what: "the number of its metadata fields", limit: FIELDS_MAX }),
    }
}

fn uuid_text(id: &[u8; 16]) -> String {
    [&id[..4], &id[4..6], &id[6..8], &id[8..10], &id[10..]].map(hex::encode).join("-")
}
