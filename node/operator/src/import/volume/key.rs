//! [`VolumeKey`]: which versions of one key can be brought, as far as its metadata shows. It does no I/O.
//!
//! Always holds: if the current version is left out, so are all older ones. Readers would take the newest of them for the current one.

use super::finding::{Severity, VolumeDigest, VolumeFinding};
use crate::import::attributes;
use crate::import::volume_file::VolumeFile;
use minio_volume::{Content, Key};
use protocol::limits::USER_METADATA_BYTES_MAX;
use remote::Entry;
use std::fmt;

pub(super) const BELOW_LOST_VERSION: &str = "the current version of its key is left out, and this older one would pass for it";

pub(super) struct VolumeKey {
    bucket: String,
    pub name: String,
    /// The newest first.
    pub versions: Vec<(Entry, VolumeFile)>,
    pub findings: Vec<VolumeFinding>,
}

impl VolumeKey {
    pub(super) fn new(bucket: &str, key: &Key) -> VolumeKey {
        let mut judged = VolumeKey { bucket: bucket.to_owned(), name: key.name.clone(), versions: Vec::new(), findings: Vec::new() };
        for (position, version) in key.versions.iter().enumerate() {
            let mut entry = Entry {
                key: key.name.clone(),
                version_id: Some(version.id.to_string()),
                is_latest: position == 0,
                is_marker: true,
                modified_ms: version.modified_ns / 1_000_000,
                etag: String::new(),
                size: 0,
                storage_class: None,
            };
            let file = match &version.content {
                Content::Marker => VolumeFile::default(),
                Content::Object(object) => {
                    entry = Entry { is_marker: false, etag: object.etag.clone(), size: object.bytes, ..entry };
                    VolumeFile::new(object)
                }
                Content::Unreadable(error) => {
                    judged.note(if Severity::of(error) == Severity::Stop { Severity::Stop } else { Severity::Loss }, &entry, error);
                    continue;
                }
            };
            if position > 0 && judged.versions.is_empty() {
                judged.note(Severity::Loss, &entry, BELOW_LOST_VERSION);
            } else if !entry.etag.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
                judged.note(Severity::Loss, &entry, "its ETag is malformed");
            } else if !attributes::has_room(&file.headers) {
                judged.note(Severity::Loss, &entry, format!("its metadata exceeds {USER_METADATA_BYTES_MAX} bytes"));
            } else {
                file.omissions.iter().for_each(|omission| judged.note(Severity::Loss, &entry, omission));
                judged.versions.push((entry, file));
            }
        }
        judged
    }

    pub(super) fn note(&mut self, severity: Severity, entry: &Entry, reason: impl fmt::Display) {
        let finding = VolumeFinding::new(severity, reason).in_bucket(&self.bucket);
        self.findings.push(VolumeFinding { key: Some(self.name.clone()), version: entry.version_id.clone(), ..finding });
    }
}

/// Of all that a client of MinIO can change in a key. `None` if only remains are left, which MinIO removes by itself.
pub(super) fn digest_of(key: &Key) -> Option<VolumeDigest> {
    let mut digest = VolumeDigest::default();
    digest.add(&key.name);
    for version in &key.versions {
        digest.add(version.id.0);
        digest.add(version.modified_ns.to_le_bytes());
        match &version.content {
            Content::Marker => digest.add("marker"),
            Content::Unreadable(_) => digest.add("unreadable"),
            Content::Object(object) => digest.add(protocol::wire::encode(&(object.bytes, &object.etag, &object.headers, &object.tags))),
        }
    }
    (!key.versions.is_empty()).then_some(digest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use minio_volume::{Error, Version, VersionId};

    fn key(readable: &[bool]) -> Key {
        let version = |(number, is_readable): (u8, &bool)| Version {
            id: VersionId([number; 16]),
            modified_ns: 7,
            content: if *is_readable { Content::Marker } else { Content::Unreadable(Error::CustomerKey) },
        };
        Key { name: "k".into(), versions: (0..=u8::MAX).zip(readable).map(version).collect(), remains: 0 }
    }

    quickcheck::quickcheck! {
        fn each_version_is_brought_or_named_and_none_passes_for_the_current_one(readable: Vec<bool>) -> bool {
            let key = key(&readable);
            let judged = VolumeKey::new("b", &key);
            judged.versions.len() + judged.findings.len() == key.versions.len()
                && judged.versions.first().map(|(entry, _)| entry.is_latest) == readable.first().copied().filter(|is_readable| *is_readable)
        }
    }

    #[test]
    fn the_digest_of_a_key_does_not_change_between_releases() {
        assert_eq!(
            digest_of(&key(&[true, false])).unwrap().to_string(),
            "189be4567aa1458925606864e00d736ca498e582d938e0241b2121e02697c232"
        );
        assert_eq!(digest_of(&key(&[])), None);
    }
}
