//! A real volume in memory, which a test may damage, and what MinIO answered about it.

use crate::{Content, DriveFile, DriveFolder, Encryption, EntryKind, Error, Finding, Key, MasterKey, Object, Volume};
use bytes::Bytes;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read};
use std::ops::Range;
use std::sync::Arc;

const MASTER_KEY: &str = "site-key:MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";

#[derive(Clone)]
pub(super) struct Fixture {
    pub drives: BTreeMap<String, Arc<MemoryFolder>>,
    pub answers: Arc<Value>,
}

#[derive(Clone, Default)]
pub(super) struct MemoryFolder {
    name: String,
    /// By path. A folder has no bytes.
    pub entries: BTreeMap<String, Option<Bytes>>,
    /// Paths that begin with this cannot be read.
    pub failing: Option<String>,
}

impl Fixture {
    pub(super) fn load(name: &str) -> Fixture {
        let mut fixture = Fixture { drives: BTreeMap::new(), answers: Arc::default() };
        for entry in archive(name).entries().unwrap() {
            let mut entry = entry.unwrap();
            let path = entry.path().unwrap().to_str().unwrap().trim_start_matches("./").trim_end_matches('/').to_owned();
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes).unwrap();
            if let Some((drive, path)) = path.split_once('/') {
                fixture.drive(drive).entries.insert(path.to_owned(), entry.header().entry_type().is_file().then(|| bytes.into()));
            } else if path == "answers.json" {
                fixture.answers = Arc::new(serde_json::from_slice(&bytes).unwrap());
            }
        }
        fixture
    }

    pub(super) fn drive(&mut self, name: &str) -> &mut MemoryFolder {
        let empty = || Arc::new(MemoryFolder { name: name.to_owned(), ..MemoryFolder::default() });
        Arc::make_mut(self.drives.entry(name.to_owned()).or_insert_with(empty))
    }

    pub(super) fn without(&self, names: &[&str]) -> Fixture {
        let mut fixture = self.clone();
        fixture.drives.retain(|name, _| !names.contains(&name.as_str()));
        fixture
    }

    pub(super) fn open_with(&self, master_key: Option<MasterKey>) -> Result<Volume, Finding> {
        Volume::open(self.drives.values().map(|drive| drive.clone() as Arc<dyn DriveFolder>).collect(), master_key)
    }

    pub(super) fn open(&self) -> Volume {
        self.open_with(Some(master_key())).unwrap()
    }

    pub(super) fn refusal(&self) -> Error {
        self.open_with(None).err().expect("the volume is refused").error
    }

    pub(super) fn bucket_names(&self) -> Vec<String> {
        self.answers["buckets"].as_object().unwrap().keys().cloned().collect()
    }

    /// Asserts that the reader sees in `bucket` what MinIO saw.
    pub(super) fn assert_bucket(&self, volume: &Volume, bucket: &str) {
        let seen = Vec::from_iter(volume.keys(bucket, None).flat_map(|key| describe(&key.unwrap()).unwrap()));
        let expected = self.answers["buckets"][bucket].as_array().unwrap();
        for (seen, expected) in seen.iter().zip(expected) {
            assert_eq!(seen, expected, "in {bucket}");
        }
        assert_eq!(seen.len(), expected.len(), "in {bucket}");
    }

    pub(super) fn assert_all(&self, volume: &Volume) {
        assert_eq!(volume.buckets().collect::<Result<Vec<_>, _>>().unwrap(), self.bucket_names());
        for bucket in self.bucket_names() {
            self.assert_bucket(volume, &bucket);
        }
    }

    /// What MinIO answered about one key, in the form of [`describe`].
    pub(super) fn expected(&self, bucket: &str, key: &str) -> Vec<Value> {
        self.answers["buckets"][bucket].as_array().unwrap().iter().filter(|version| version["key"] == key).cloned().collect()
    }
}

impl MemoryFolder {
    pub(super) fn put(&mut self, path: &str, bytes: impl Into<Bytes>) {
        self.entries.extend(path.match_indices('/').map(|(end, _)| (path[..end].to_owned(), None)));
        self.entries.insert(path.to_owned(), Some(bytes.into()));
    }

    pub(super) fn edit(&mut self, path: &str, edit: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = self.entries[path].as_ref().unwrap().to_vec();
        edit(&mut bytes);
        self.put(path, bytes);
    }

    /// The paths of the files below `folder`.
    pub(super) fn files(&self, folder: &str) -> Vec<String> {
        let is_below = |path: &str| path.strip_prefix(folder).is_some_and(|rest| rest.starts_with('/'));
        self.entries.iter().filter(|(path, bytes)| bytes.is_some() && is_below(path)).map(|(path, _)| path.clone()).collect()
    }

    fn find(&self, path: &str) -> io::Result<&Option<Bytes>> {
        if self.failing.as_ref().is_some_and(|failing| path.starts_with(failing)) {
            return Err(ErrorKind::PermissionDenied.into());
        }
        if path.is_empty() { Ok(&None) } else { self.entries.get(path).ok_or(ErrorKind::NotFound.into()) }
    }
}

impl DriveFolder for MemoryFolder {
    fn name(&self) -> String {
        self.name.clone()
    }

    fn list(&self, path: &str, visit: &mut dyn FnMut(&[u8], EntryKind)) -> io::Result<()> {
        self.find(path)?;
        let prefix = if path.is_empty() { String::new() } else { format!("{path}/") };
        let below = self.entries.range(prefix.clone()..).map_while(|(path, bytes)| Some((path.strip_prefix(&prefix)?, bytes)));
        let mut entries = Vec::from_iter(below.filter(|(name, _)| !name.contains('/')));
        // A file system lists in no order.
        entries.sort_by_key(|(name, _)| name.bytes().next_back());
        for (name, bytes) in entries {
            visit(name.as_bytes(), if bytes.is_some() { EntryKind::File } else { EntryKind::Folder });
        }
        Ok(())
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn DriveFile>> {
        Ok(Box::new(self.find(path)?.clone().ok_or(ErrorKind::IsADirectory)?))
    }
}

impl DriveFile for Bytes {
    fn bytes(&self) -> u64 {
        self.len() as u64
    }

    /// Panics if the reader has allocated for more bytes than the file has.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        buffer.copy_from_slice(&self[offset as usize..][..buffer.len()]);
        Ok(())
    }
}

pub(super) fn archive(name: &str) -> tar::Archive<impl Read + use<>> {
    let file = std::fs::File::open(format!("{}/tests/volumes/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"))).unwrap();
    tar::Archive::new(flate2::read::GzDecoder::new(file))
}

pub(super) fn master_key() -> MasterKey {
    MasterKey::parse(MASTER_KEY).unwrap()
}

/// The current version.
pub(super) fn current(volume: &Volume, bucket: &str, key: &str) -> Result<Object, Error> {
    match volume.key(bucket, key).map_err(|finding| finding.error)?.unwrap().versions.remove(0).content {
        Content::Object(object) => Ok(*object),
        Content::Unreadable(error) => Err(error),
        Content::Marker => panic!("{key} is deleted"),
    }
}

pub(super) fn read(object: &Object, range: Range<u64>) -> Result<Vec<u8>, Error> {
    let bytes = object.read(range.clone()).collect::<Result<Vec<_>, _>>()?.concat();
    assert_eq!(bytes.len() as u64, range.end - range.start);
    Ok(bytes)
}

/// Its versions with all their bytes, as `make.py` describes them.
pub(super) fn describe(key: &Key) -> Result<Vec<Value>, Error> {
    let mut versions = Vec::new();
    for version in &key.versions {
        let object = match &version.content {
            Content::Object(object) => describe_object(object)?,
            Content::Marker => Value::Null,
            Content::Unreadable(error) => return Err(error.clone()),
        };
        versions
            .push(json!({"key": key.name, "id": version.id.to_string(), "modified_ms": version.modified_ns / 1_000_000, "object": object}));
    }
    Ok(versions)
}

fn describe_object(object: &Object) -> Result<Value, Error> {
    let sha256 = ring::digest::digest(&ring::digest::SHA256, &read(object, 0..object.bytes)?);
    let checksums = object.checksum.iter().flatten().map(|checksum| (checksum.algorithm.header().to_owned(), json!(checksum.value)));
    Ok(json!({
        "bytes": object.bytes,
        "sha256": hex::encode(sha256),
        "etag": object.etag,
        "headers": Map::from_iter(object.headers.iter().map(|(name, value)| (name.clone(), json!(String::from_utf8_lossy(value))))),
        "tags": Map::from_iter(object.tags.iter().map(|(key, value)| (key.clone(), json!(value)))),
        "checksums": Map::from_iter(checksums),
        "encryption": object.encryption.as_ref().map(|encryption| if *encryption == Encryption::S3 { "AES256" } else { "aws:kms" }),
        "first_part_bytes": object.parts.first().map_or(object.bytes, |part| part.range.end),
    }))
}

/// Replaces the first `old` in `bytes`.
pub(super) fn replace(bytes: &mut Vec<u8>, old: &[u8], new: &[u8]) {
    let at = bytes.windows(old.len()).position(|window| window == old).unwrap();
    bytes.splice(at..at + old.len(), new.iter().copied());
}

/// Lets `edit` change the records in an `xl.meta` of container 1.3, and mends their length and checksum.
pub(super) fn edit_records(file: &mut Vec<u8>, edit: impl FnOnce(&mut Vec<u8>)) {
    assert_eq!(file[..9], *b"XL2 \x01\0\x03\0\xc6");
    let end = 13 + u32::from_be_bytes(file[9..13].try_into().unwrap()) as usize;
    let mut records = file[13..end].to_vec();
    edit(&mut records);
    let checksum = twox_hash::XxHash64::oneshot(0, &records) as u32;
    file.splice(9..end + 5, [&(records.len() as u32).to_be_bytes()[..], &records, &[0xce], &checksum.to_be_bytes()].concat());
}
