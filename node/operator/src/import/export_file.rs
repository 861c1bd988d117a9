//! [`ExportFile`]: one version in the folder of an export, as its line of the index describes it.
//!
//! Always holds: its headers have a checksum of all its bytes. The gateway verifies that, so a damaged file is never stored.

use super::attributes::{self, set};
use super::obstacle::{Attempt, ImportObstacle};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use gateway::replication::original_header;
use http::{HeaderMap, HeaderName, HeaderValue};
use icu_normalizer::{ComposingNormalizer, DecomposingNormalizer};
use remote::Entry;
use runtime::private_folder::{FileReader, FolderReader};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

const CHUNK_BYTES: u64 = 1 << 20;
/// They mean the same in every Keepstone, but not in other stores.
const OWN_HEADERS: [&str; 3] =
    ["x-amz-storage-class", "x-amz-server-side-encryption-context", "x-amz-server-side-encryption-bucket-key-enabled"];

/// A line of the index. `docs/operating/export.md` describes its fields.
#[derive(Deserialize)]
pub(super) struct IndexLine {
    pub bucket: Option<String>,
    pub key: String,
    pub version: String,
    pub is_current: bool,
    pub is_delete_marker: bool,
    pub bytes: u64,
    pub etag: String,
    pub modified_ms: u64,
    pub headers: BTreeMap<String, String>,
    pub tags: BTreeMap<String, String>,
    /// Release 0.3.0 wrote none.
    #[serde(default)]
    pub part_bytes: Vec<u64>,
    pub path: Option<String>,
    pub crc64nvme: Option<String>,
    pub reason: Option<String>,
}

/// The default is that of a delete marker.
#[derive(Default)]
pub(super) struct ExportFile {
    file: Option<FileReader>,
    /// As the answer to a GET would have them.
    pub headers: HeaderMap,
    /// The names of those that HTTP cannot carry. Only a browser form stores such metadata.
    pub unfit_headers: Vec<String>,
    /// Sorted by key.
    pub tags: Vec<(String, String)>,
    /// Empty if it was not uploaded in parts, or the index does not say.
    pub parts: Vec<Range<u64>>,
}

impl IndexLine {
    pub(super) fn entry(&self) -> Entry {
        Entry {
            key: self.key.clone(),
            version_id: Some(self.version.clone()),
            is_latest: self.is_current,
            is_marker: self.is_delete_marker,
            modified_ms: self.modified_ms,
            etag: self.etag.clone(),
            size: self.bytes,
            storage_class: None,
        }
    }
}

impl ExportFile {
    pub(super) async fn open(folder: &FolderReader, line: &IndexLine) -> Attempt<ExportFile> {
        if line.is_delete_marker {
            return Ok(ExportFile::default());
        }
        let Some(path) = &line.path else {
            return Err(ImportObstacle::LeftOut(format!("the export skipped it: {}", line.reason.as_deref().unwrap_or("it has no file"))));
        };
        let unusable = |why: String| ImportObstacle::Failed(format!("its file {path:?} {why}. Restore that file, or export it again"));
        let file = find_file(folder, path).await.map_err(|error| unusable(format!("cannot be read: {error}")))?;
        if file.bytes() != line.bytes {
            return Err(unusable(format!("has {} bytes, but had {} when it was exported", file.bytes(), line.bytes)));
        }
        let mut opened = ExportFile { file: Some(file), tags: Vec::from_iter(line.tags.clone()), ..ExportFile::default() };
        let mut end = 0u64;
        for bytes in &line.part_bytes {
            let start = end;
            end = end.saturating_add(*bytes);
            opened.parts.push(start..end);
        }
        let checksum = line.crc64nvme.as_ref().and_then(|text| hex::decode(text).ok());
        let Some(checksum) = checksum.filter(|_| opened.parts.is_empty() || end == line.bytes) else {
            return Err(ImportObstacle::failed("its line of the index is damaged: export it again, to a new folder"));
        };
        for (name, text) in &line.headers {
            opened.add_header(name, text);
        }
        if attributes::checksum(&opened.headers).is_none() {
            set(&mut opened.headers, "x-amz-checksum-crc64nvme", &BASE64_STANDARD.encode(checksum));
        }
        Ok(opened)
    }

    fn add_header(&mut self, name: &str, text: &str) {
        // A composite checksum says nothing without the borders of its parts.
        if name.starts_with("x-amz-checksum-") && text.contains('-') && self.parts.is_empty() {
            return;
        }
        let (Ok(header), Ok(value)) = (HeaderName::try_from(name), HeaderValue::from_bytes(text.as_bytes())) else {
            return self.unfit_headers.push(name.to_owned());
        };
        // A record escapes the bytes of content headers that are no UTF-8.
        let original = original_header(&value).filter(|_| !name.starts_with("x-amz-"));
        self.headers.insert(header, original.unwrap_or(value));
    }

    /// Those that a copy gets besides [`attributes::of_copy`].
    pub(super) fn own_headers(&self) -> HeaderMap {
        OWN_HEADERS.into_iter().filter_map(|name| Some((HeaderName::from_static(name), self.headers.get(name)?.clone()))).collect()
    }

    pub(super) fn chunks(&self, range: Range<u64>) -> BoxStream<'static, io::Result<Bytes>> {
        let file = self.file.clone().expect("no bytes of a delete marker are read");
        let end = range.end;
        let read = move |offset: u64| {
            let file = file.clone();
            async move { file.read(offset, (end - offset).min(CHUNK_BYTES) as usize).await }
        };
        stream::iter(range.step_by(CHUNK_BYTES as usize)).then(read).boxed()
    }
}

/// Opens `path`, or the same name in another Unicode form. An export may have passed through a Mac's HFS+ volume, which stores `é` as `e`
/// and a separate accent, or through a tool that joins the two. The checksum refuses a file that belongs to another key.
async fn find_file(folder: &FolderReader, path: &str) -> io::Result<FileReader> {
    let missing = match folder.file(path).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound && !path.is_ascii() => error,
        found => return found,
    };
    for other in [DecomposingNormalizer::new_nfd().normalize(path), ComposingNormalizer::new_nfc().normalize(path)] {
        if let Ok(file) = folder.file(&other).await {
            return Ok(file);
        }
    }
    Err(io::Error::other(format!("{missing}. If `ls` shows it, a copy has changed how its name is encoded, and renaming it is enough")))
}
