//! What an export hands over, and to whom.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use metadata::LockMode;
use metadata::contents::StoredVersion;
use protocol::encryption::{DEFAULT_KEY, Form};
use protocol::{Body, ChecksumKind, Record, Version};
use serde::Serialize;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// Takes one version after another. Its calls may block. An error ends the export.
pub trait Destination: Send {
    /// Whether an earlier run has stored the version, so that it need not be read. Asked once for each, ahead of its turn.
    fn has(&mut self, version: &ExportedVersion) -> Result<bool, String>;
    /// More bytes of the version that [`finish`](Self::finish) will name next, and their [`erasure::checksum`].
    fn append(&mut self, pieces: &[Bytes], checksum: u64) -> Result<(), String>;
    /// The bytes since the last call are all of `version`, or else `outcome` says why they must be dropped.
    fn finish(&mut self, version: ExportedVersion, outcome: Result<(), String>) -> Result<(), String>;
}

/// One version of an object. The names of its fields are those in an export's index.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ExportedVersion {
    /// `None` if the name is lost with the root group.
    pub bucket: Option<String>,
    pub key: String,
    /// Its id, as S3 shows it.
    pub version: String,
    pub is_current: bool,
    pub is_delete_marker: bool,
    pub bytes: u64,
    /// Without quotes; empty for a delete marker.
    pub etag: String,
    /// In milliseconds since 1970.
    pub modified_ms: u64,
    /// Content headers, user metadata, class, checksum, encryption and lock, under their names in S3.
    pub headers: BTreeMap<String, String>,
    pub tags: BTreeMap<String, String>,
    /// The size of each part, if it was uploaded in parts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub part_bytes: Vec<u64>,
    /// 32 hex digits that tell this write from all others, also among null versions.
    pub hash: String,
}

/// Keeps each version with its bytes, or with the reason why it was skipped. For tests.
#[derive(Default)]
pub struct MemoryDestination {
    pub versions: Vec<(ExportedVersion, Result<Vec<u8>, String>)>,
    body: Vec<u8>,
}

impl ExportedVersion {
    pub(super) fn of(stored: &StoredVersion, bucket: Option<String>, is_current: bool) -> ExportedVersion {
        let record = match &stored.version {
            Version::Object(record) => Some(record),
            Version::Marker(_) => None,
        };
        let (etag, modified_ms) = (record.map(|record| record.etag.clone()).unwrap_or_default(), stored.version.modified_ms());
        let write = format!("{} {} {modified_ms} {etag} {}", stored.bucket, stored.version.revision(), stored.key);
        ExportedVersion {
            bucket,
            key: stored.key.clone(),
            version: stored
                .foreign_id
                .clone()
                .unwrap_or_else(|| gateway::version_id(stored.bucket, stored.extra.version_id(&stored.version))),
            is_current,
            is_delete_marker: record.is_none(),
            bytes: record.map_or(0, |record| record.bytes),
            etag,
            modified_ms,
            headers: record.map(|record| headers(record, &stored.extra)).unwrap_or_default(),
            tags: record.iter().flat_map(|record| record.tags.iter().cloned()).collect(),
            part_bytes: record.map(part_bytes).unwrap_or_default(),
            hash: hex::encode(&Sha256::digest(write)[..16]),
        }
    }

    /// 32 hex digits that name its file if its key cannot. Unlike `hash`, they stay the same in a store that imports it.
    pub fn file_name(&self) -> String {
        let bucket = self.bucket.as_ref().unwrap_or(&self.hash);
        let version = format!("{bucket} {} {} {} {}", self.version, self.modified_ms, self.etag, self.key);
        hex::encode(&Sha256::digest(version)[..16])
    }
}

fn part_bytes(record: &Record) -> Vec<u64> {
    let Body::Parts { parts, .. } = &record.body else { return Vec::new() };
    parts.iter().map(|part| part.bytes).collect()
}

fn checksum_header(record: &Record) -> Option<(String, String)> {
    let checksum = record.checksum.as_ref()?;
    let algorithm = match checksum.kind {
        ChecksumKind::Crc32 => "crc32",
        ChecksumKind::Crc32C => "crc32c",
        ChecksumKind::Crc64Nvme => "crc64nvme",
        ChecksumKind::Sha1 => "sha1",
        ChecksumKind::Sha256 => "sha256",
    };
    let suffix = if checksum.composite { format!("-{}", part_bytes(record).len()) } else { String::new() };
    Some((format!("x-amz-checksum-{algorithm}"), BASE64_STANDARD.encode(&checksum.value) + &suffix))
}

fn kms_headers(form: &Form) -> Vec<(String, String)> {
    let Form::Kms { master, context, bucket_key } = form else { return Vec::new() };
    let json = serde_json::to_vec(&BTreeMap::from_iter(context.iter().cloned())).expect("a map of strings is JSON");
    let all = [
        ("aws-kms-key-id", (master.key_name() != DEFAULT_KEY).then(|| master.key_name().to_owned())),
        ("context", (!context.is_empty()).then(|| BASE64_STANDARD.encode(json))),
        ("bucket-key-enabled", bucket_key.then(|| "true".to_owned())),
    ];
    all.into_iter().filter_map(|(name, value)| Some((format!("x-amz-server-side-encryption-{name}"), value?))).collect()
}

fn headers(record @ Record { headers, .. }: &Record, extra: &metadata::Extra) -> BTreeMap<String, String> {
    let (retention, until) = (extra.lock.retention, extra.lock.retention.map(|retention| remote::format_time(retention.until_ms)));
    let encryption = extra.encryption.as_ref().map(|envelope| match envelope.form {
        Form::S3 { .. } => ("x-amz-server-side-encryption", Some("AES256")),
        Form::Kms { .. } => ("x-amz-server-side-encryption", Some("aws:kms")),
        Form::Customer => ("x-amz-server-side-encryption-customer-algorithm", Some("AES256")),
    });
    let standard = [
        ("content-type", headers.content_type.as_deref()),
        ("content-encoding", headers.content_encoding.as_deref()),
        ("content-language", headers.content_language.as_deref()),
        ("content-disposition", headers.content_disposition.as_deref()),
        ("cache-control", headers.cache_control.as_deref()),
        ("expires", headers.expires.as_deref()),
        ("x-amz-storage-class", Some(extra.class.as_str())),
        (
            "x-amz-object-lock-mode",
            retention.map(|retention| if retention.mode == LockMode::Compliance { "COMPLIANCE" } else { "GOVERNANCE" }),
        ),
        ("x-amz-object-lock-retain-until-date", until.as_deref()),
        ("x-amz-object-lock-legal-hold", extra.lock.hold.map(|is_on| if is_on { "ON" } else { "OFF" })),
    ];
    let standard = standard.into_iter().chain(encryption).filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned())));
    let standard = standard.chain(checksum_header(record)).chain(extra.encryption.iter().flat_map(|envelope| kms_headers(&envelope.form)));
    // A record keeps the redirect among the user's names, which are all in lower case.
    let named = |name: &str| if name == "Location" { "x-amz-website-redirect-location".to_owned() } else { format!("x-amz-meta-{name}") };
    standard.chain(headers.user.iter().map(|(name, value)| (named(name), value.clone()))).collect()
}

impl Destination for MemoryDestination {
    fn has(&mut self, _: &ExportedVersion) -> Result<bool, String> {
        Ok(false)
    }

    fn append(&mut self, pieces: &[Bytes], checksum: u64) -> Result<(), String> {
        erasure::verify(pieces, checksum).map_err(|error| error.to_string())?;
        pieces.iter().for_each(|piece| self.body.extend_from_slice(piece));
        Ok(())
    }

    fn finish(&mut self, version: ExportedVersion, outcome: Result<(), String>) -> Result<(), String> {
        let body = std::mem::take(&mut self.body);
        self.versions.push((version, outcome.map(|()| body)));
        Ok(())
    }
}
