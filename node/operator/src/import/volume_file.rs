//! [`VolumeFile`]: one version on MinIO's drives, with the headers that a GET would have had.

use super::attributes::{self, ENCRYPTION, KMS_KEY, set};
use super::obstacle::{Attempt, ImportObstacle};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use http::{HeaderMap, HeaderName, HeaderValue};
use minio_volume::{Encryption, Object, ObjectReader};
use runtime::task::compute;
use std::io;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// One blocking step reads at least this much. Encrypted objects come in pieces of 64 KiB, too small for a change of threads each.
const STEP_BYTES: usize = 1 << 20;
const CONTEXT: &str = "x-amz-server-side-encryption-context";

/// The default is that of a delete marker.
#[derive(Default)]
pub(super) struct VolumeFile {
    object: Option<Object>,
    /// Only those that a copy keeps.
    pub headers: HeaderMap,
    /// Sorted by key.
    pub tags: Vec<(String, String)>,
    /// What its copy will lack.
    pub omissions: Vec<String>,
    /// Why a read has failed. To the sender of a request, a failed body looks like a broken connection, which it would try again.
    fault: Arc<OnceLock<minio_volume::Error>>,
}

impl VolumeFile {
    pub(super) fn new(object: &Object) -> VolumeFile {
        let mut stored = HeaderMap::new();
        let mut omissions = Vec::new();
        for (name, value) in &object.headers {
            match (HeaderName::try_from(name), HeaderValue::from_bytes(value)) {
                (Ok(header), _) if stored.contains_key(&header) => omissions.push(format!("the second value of its metadata {name:?}")),
                (Ok(header), Ok(value)) => _ = stored.insert(header, value),
                _ => omissions.push(format!("its metadata {name:?}, which no HTTP header can carry")),
            }
        }
        omissions.extend(attributes::omissions(&stored, &object.tags));
        let mut headers = attributes::content(&stored);
        headers.extend(attributes::lock(&stored));
        // MinIO does not serve a checksum that it cannot open either.
        if let Ok(Some(checksum)) = &object.checksum {
            set(&mut headers, checksum.algorithm.header(), &checksum.value);
        }
        match &object.encryption {
            None => {}
            Some(Encryption::S3) => set(&mut headers, ENCRYPTION, "AES256"),
            Some(Encryption::Kms { key_name, context }) => {
                set(&mut headers, ENCRYPTION, "aws:kms");
                headers.extend(HeaderValue::try_from(key_name).ok().map(|name| (HeaderName::from_static(KMS_KEY), name)));
                if !context.is_empty() {
                    set(&mut headers, CONTEXT, &BASE64_STANDARD.encode(serde_json::json!(context).to_string()));
                }
            }
        }
        VolumeFile { object: Some(object.clone()), headers, tags: attributes::kept_tags(&object.tags), omissions, fault: Arc::default() }
    }

    /// The sizes of its parts. Empty if it was not uploaded in parts.
    pub(super) fn part_bytes(&self) -> Vec<u64> {
        self.object.iter().flat_map(|object| &object.parts).map(|part| part.range.end - part.range.start).collect()
    }

    /// Those that a copy gets besides [`attributes::of_copy`].
    pub(super) fn own_headers(&self) -> HeaderMap {
        self.headers.get(CONTEXT).map(|context| (HeaderName::from_static(CONTEXT), context.clone())).into_iter().collect()
    }

    /// Fails at once if an earlier read has failed.
    pub(super) fn chunks(&self, range: Range<u64>) -> Attempt<BoxStream<'static, io::Result<Bytes>>> {
        if let Some(error) = self.fault.get() {
            return Err(ImportObstacle::failed(error));
        }
        let reader = self.object.as_ref().expect("no bytes of a delete marker are read").read(range);
        let steps = stream::try_unfold((reader, self.fault.clone()), |(reader, fault)| async move {
            match compute(move || read_step(reader)).await {
                Ok((_, chunks)) if chunks.is_empty() => Ok(None),
                Ok((reader, chunks)) => Ok(Some((stream::iter(chunks), (reader, fault)))),
                Err(error) => Err(io::Error::other(fault.get_or_init(|| error).clone())),
            }
        });
        Ok(steps.try_flatten().boxed())
    }
}

/// Blocks. Returns no chunks at the end.
fn read_step(mut reader: ObjectReader) -> Result<(ObjectReader, Vec<io::Result<Bytes>>), minio_volume::Error> {
    let mut chunks = Vec::new();
    let mut bytes = 0;
    while bytes < STEP_BYTES
        && let Some(chunk) = reader.next().transpose()?
    {
        bytes += chunk.len();
        chunks.push(Ok(chunk));
    }
    Ok((reader, chunks))
}
