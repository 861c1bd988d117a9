//! [`VersionReader`] gives a copy or a comparison the headers, tags and bytes of one version, from a store, an export or MinIO's drives.

use super::export_file::ExportFile;
use super::obstacle::{Attempt, ImportObstacle};
use super::source::SourceBucket;
use super::volume_file::VolumeFile;
use bytes::Bytes;
use futures::stream::{BoxStream, Fuse, StreamExt, TryStreamExt};
use http::HeaderMap;
use remote::Entry;
use std::io;
use std::ops::Range;

#[derive(Clone, Copy)]
pub(super) enum VersionReader<'a> {
    Store(&'a SourceBucket),
    Export(&'a ExportFile),
    Volume(&'a VolumeFile),
}

pub(super) struct OpenVersion {
    pub headers: HeaderMap,
    pub has_tags: bool,
    pub chunks: Fuse<BoxStream<'static, io::Result<Bytes>>>,
}

impl VersionReader<'_> {
    pub(super) async fn head(self, entry: &Entry) -> Attempt<HeaderMap> {
        match self {
            VersionReader::Store(bucket) => Ok(bucket.head(entry).await?.headers),
            VersionReader::Export(ExportFile { headers, .. }) | VersionReader::Volume(VolumeFile { headers, .. }) => Ok(headers.clone()),
        }
    }

    /// Sorted by key.
    pub(super) async fn tags(self, entry: &Entry) -> Attempt<Vec<(String, String)>> {
        match self {
            VersionReader::Store(bucket) => bucket.tags(entry).await,
            VersionReader::Export(ExportFile { tags, .. }) | VersionReader::Volume(VolumeFile { tags, .. }) => Ok(tags.clone()),
        }
    }

    /// The version, or a range of it that is not empty. It tries once: the caller repeats the whole transfer.
    pub(super) async fn get(self, entry: &Entry, range: Option<Range<u64>>) -> Attempt<OpenVersion> {
        match self {
            VersionReader::Store(bucket) => {
                let mut answer = bucket.get(entry, range).await?;
                let has_tags = answer.header("x-amz-tagging-count").is_some_and(|count| count != "0");
                Ok(OpenVersion { headers: std::mem::take(&mut answer.headers), has_tags, chunks: answer.into_stream().fuse() })
            }
            VersionReader::Export(file) => {
                let chunks = file.chunks(range.unwrap_or(0..entry.size)).fuse();
                Ok(OpenVersion { headers: file.headers.clone(), has_tags: !file.tags.is_empty(), chunks })
            }
            VersionReader::Volume(file) => {
                let chunks = file.chunks(range.unwrap_or(0..entry.size))?.fuse();
                Ok(OpenVersion { headers: file.headers.clone(), has_tags: !file.tags.is_empty(), chunks })
            }
        }
    }

    /// The next bytes of what [`Self::get`] has returned, or `None` at the end.
    pub(super) async fn next_chunk(self, version: &mut OpenVersion) -> Attempt<Option<Bytes>> {
        version.chunks.try_next().await.map_err(|error| match self {
            VersionReader::Store(_) => ImportObstacle::Source(remote::Error::Unreachable(format!("the answer broke off: {error}"))),
            VersionReader::Export(_) => ImportObstacle::Failed(format!("its file cannot be read: {error}")),
            VersionReader::Volume(_) => ImportObstacle::failed(error),
        })
    }
}
