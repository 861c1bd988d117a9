//! An [`Object`] is a version with bytes, described as a client of MinIO saw it: plain sizes, the plain ETag, and no internal field.

use crate::checksum::Checksum;
use crate::dare::{self, SecretKey};
use crate::error::Error;
use crate::master_key::{MasterKey, SealedKey, decode_base64};
use crate::reader::{ObjectReader, ShardSource, StoredObject};
use crate::record::{ENCRYPTION_PREFIX, Layout, Record};
use erasure::Code;
use percent_encoding::percent_decode;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

/// In the name of a folder, this stands for the final slash of a key.
pub(crate) const SLASH_SUFFIX: &str = "__XLDIR__";
const SEAL_ALGORITHM: &str = "DAREv2-HMAC-SHA256";
const SEALED_ETAG_DIGITS: usize = 96;

/// A version with bytes. It holds no open file.
#[derive(Clone)]
pub struct Object {
    /// Its plain length.
    pub bytes: u64,
    /// Without quotes. It is no MD5 with SSE-KMS, or if MinIO ran with `--no-compat`. The reader does not compare it with the bytes.
    pub etag: String,
    /// Empty if it was not uploaded in parts.
    pub parts: Vec<Part>,
    /// Content headers, user metadata, locks and the storage class, sorted, with names in lower case. A name repeats only if MinIO has
    /// stored it in two spellings with different values.
    pub headers: Vec<(String, Vec<u8>)>,
    /// Sorted by key.
    pub tags: Vec<(String, String)>,
    /// An error here leaves the bytes readable. MinIO's copies of encrypted objects carry checksums that no key opens.
    pub checksum: Result<Option<Checksum>, Error>,
    pub encryption: Option<Encryption>,
    stored: Arc<StoredObject>,
}

/// One part of a multipart upload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Part {
    /// The client's number. Numbers may have gaps.
    pub number: u32,
    /// Its place in the plain bytes.
    pub range: Range<u64>,
}

/// How a client or the bucket has asked MinIO to encrypt an object.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Encryption {
    S3,
    Kms { key_name: String, context: BTreeMap<String, String> },
}

/// A key in its bucket.
pub(crate) struct ObjectName<'a> {
    pub bucket: &'a str,
    pub key: &'a str,
}

impl ObjectName<'_> {
    /// Its folder on each drive.
    pub(crate) fn folder(&self) -> String {
        match self.key.strip_suffix('/') {
            Some(stem) => format!("{}/{stem}{SLASH_SUFFIX}", self.bucket),
            None => format!("{}/{}", self.bucket, self.key),
        }
    }
}

impl Object {
    pub(crate) fn new(
        record: &Record,
        layout: Layout,
        shards: Vec<ShardSource>,
        master_key: Option<&MasterKey>,
        name: &ObjectName,
    ) -> Result<Object, Error> {
        if record.has("transition-status") {
            return Err(Error::RemoteTier);
        }
        let (encryption, key) = open_object_key(record, master_key, name)?.unzip();
        let is_compressed = record.system.contains_key("compression");
        let ranges = plain_ranges(record, &layout, is_compressed, key.is_some())?;
        let mut headers = Vec::from_iter(record.user.iter().map(|(name, value)| (name.to_ascii_lowercase(), value.clone())));
        // MinIO empties a lock header to remove it.
        headers.retain(|(name, value)| !value.is_empty() || name.starts_with("x-amz-meta-"));
        headers.sort();
        headers.dedup();
        let etag = open_etag(&take_header(&mut headers, "etag")?, key.as_ref().zip(encryption.as_ref()))?;
        let tags = decode_tags(&take_header(&mut headers, "x-amz-tagging")?)?;
        let is_multipart = layout.parts.len() > 1 || etag.ends_with("-1");
        let parts = layout.parts.iter().zip(&ranges).map(|(part, range)| Part { number: part.number, range: range.clone() });
        let parts = if is_multipart { parts.collect() } else { Vec::new() };
        let checksum = open_checksum(record, key.as_ref(), is_multipart.then_some(parts.len()));
        let bytes = ranges.last().map_or(0, |range| range.end);
        let has_part_keys = record.system.contains_key("encrypted-multipart");
        let stored = StoredObject { folder: name.folder(), layout, ranges, shards, key, has_part_keys, is_compressed };
        Ok(Object { bytes, etag, parts, headers, tags, checksum, encryption, stored: Arc::new(stored) })
    }

    /// The plain bytes in `range`, which must lie within the object. In a compressed part, the reader starts at the part's first byte.
    pub fn read(&self, range: Range<u64>) -> ObjectReader {
        assert!(range.start <= range.end && range.end <= self.bytes, "the range {range:?} lies in the object of {} bytes", self.bytes);
        ObjectReader::new(self.stored.clone(), range)
    }

    /// Its numbers of data and parity shards. They differ between storage classes, and after writes while drives were away.
    pub fn code(&self) -> Code {
        self.stored.layout.code
    }

    /// Its length after compression and encryption, without parity.
    pub fn stored_bytes(&self) -> u64 {
        self.stored.layout.parts.iter().map(|part| part.stored_bytes).sum()
    }
}

impl fmt::Debug for Object {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Object").field("bytes", &self.bytes).field("etag", &self.etag).finish_non_exhaustive()
    }
}

/// `None` if the object is not encrypted.
fn open_object_key(record: &Record, master_key: Option<&MasterKey>, name: &ObjectName) -> Result<Option<(Encryption, SecretKey)>, Error> {
    const INCOMPLETE: Error = Error::Damaged("a field of its encryption is missing or malformed");
    if !record.system.keys().any(|name| name.starts_with(ENCRYPTION_PREFIX) || name == "encrypted-multipart") {
        return Ok(None);
    }
    let field = |name: &str| record.system.get(&format!("{ENCRYPTION_PREFIX}{name}")).ok_or(INCOMPLETE);
    if field("sealed-key").is_ok() {
        return Err(Error::CustomerKey);
    }
    let algorithm = String::from_utf8_lossy(field("seal-algorithm")?);
    if algorithm != SEAL_ALGORITHM {
        return Err(Error::unknown_format(&algorithm));
    }
    let key_name = String::from_utf8_lossy(field("s3-kms-key-id")?);
    let mut binding = BTreeMap::new();
    let (encryption, domain, sealed_object_key) = match field("kms-sealed-key") {
        Ok(sealed) => {
            if let Ok(context) = field("context") {
                binding = serde_json::from_slice(&decode_base64(context)?).map_err(|_| INCOMPLETE)?;
            }
            (Encryption::Kms { key_name: key_name.to_string(), context: binding.clone() }, "SSE-KMS", sealed)
        }
        Err(_) => (Encryption::S3, "SSE-S3", field("s3-sealed-key")?),
    };
    let path = format!("{}/{}", name.bucket, name.key.trim_end_matches('/'));
    binding.entry(name.bucket.to_owned()).or_insert_with(|| path.clone());
    let data_key =
        SealedKey { master_key_name: &key_name, bytes: &decode_base64(field("s3-kms-sealed-key")?)?, binding }.open(master_key)?;
    let sealing_key = data_key.derive(&[&decode_base64(field("iv")?)?, domain.as_bytes(), SEAL_ALGORITHM.as_bytes(), path.as_bytes()]);
    let object_key = dare::open_field(sealing_key, &decode_base64(sealed_object_key)?)?;
    Ok(Some((encryption, SecretKey::new(&object_key).ok_or(INCOMPLETE)?)))
}

/// The place of each part in the plain bytes. Only compression needs MinIO's note of the plain lengths.
fn plain_ranges(record: &Record, layout: &Layout, is_compressed: bool, is_encrypted: bool) -> Result<Vec<Range<u64>>, Error> {
    const UNKNOWN: Error = Error::Damaged("its plain length is missing or contradicts its parts");
    let noted = record.system.get("actual-size").and_then(|text| str::from_utf8(text).ok()?.parse::<u64>().ok()).filter(|_| is_compressed);
    let mut ranges = Vec::new();
    let mut end = 0;
    for part in &layout.parts {
        let decrypted = if is_encrypted { dare::plain_bytes(part.stored_bytes)? } else { part.stored_bytes };
        let plain = if is_compressed { part.plain_bytes.or(noted.filter(|_| layout.parts.len() == 1)).ok_or(UNKNOWN)? } else { decrypted };
        ranges.push(end..end + plain);
        end += plain;
    }
    if noted.is_some_and(|noted| noted != end) { Err(UNKNOWN) } else { Ok(ranges) }
}

/// Empty if there is no such header.
fn take_header(headers: &mut Vec<(String, Vec<u8>)>, wanted: &str) -> Result<Vec<u8>, Error> {
    let mut values = Vec::from_iter(headers.extract_if(.., |(name, _)| name == wanted).map(|(_, value)| value));
    if values.len() > 1 { Err(Error::Damaged("it has two ETags or two sets of tags")) } else { Ok(values.pop().unwrap_or_default()) }
}

fn open_etag(stored: &[u8], encryption: Option<(&SecretKey, &Encryption)>) -> Result<String, Error> {
    const MALFORMED: Error = Error::Damaged("its ETag is malformed");
    let plain = match encryption.filter(|_| stored.len() == SEALED_ETAG_DIGITS) {
        Some((key, Encryption::S3)) => {
            return Ok(hex::encode(dare::open_field(key.derive(&[b"SSE-etag"]), &hex::decode(stored).map_err(|_| MALFORMED)?)?));
        }
        Some((_, Encryption::Kms { .. })) => &stored[SEALED_ETAG_DIGITS - 32..],
        None => stored,
    };
    String::from_utf8(plain.to_vec()).map_err(|_| MALFORMED)
}

fn open_checksum(record: &Record, key: Option<&SecretKey>, upload_parts: Option<usize>) -> Result<Option<Checksum>, Error> {
    match (record.system.get("crc").filter(|field| !field.is_empty()), key) {
        (None, _) => Ok(None),
        (Some(field), None) => Checksum::decode(field, upload_parts),
        (Some(field), Some(key)) => Checksum::decode(&dare::open_field(key.derive(&[b"object-checksum"]), field)?, upload_parts),
    }
}

/// Tags are stored as the query of a URL.
fn decode_tags(query: &[u8]) -> Result<Vec<(String, String)>, Error> {
    let decode = |text: &[u8]| {
        let spaced = Vec::from_iter(text.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }));
        String::from_utf8(percent_decode(&spaced).collect()).map_err(|_| Error::Damaged("a tag is no UTF-8"))
    };
    let mut tags = Vec::new();
    for pair in query.split(|byte| *byte == b'&').filter(|pair| !pair.is_empty()) {
        let mut sides = pair.splitn(2, |byte| *byte == b'=');
        tags.push((decode(sides.next().unwrap_or_default())?, decode(sides.next().unwrap_or_default())?));
    }
    tags.sort();
    Ok(tags)
}
