//! Hashes a version's bytes in a process that runs no gateway, for `keepstone replication verify --bytes`.

use std::sync::Arc;
use std::time::Duration;

use metadata::BucketRef;
use protocol::{Version, VersionId};
use sha2::{Digest, Sha256};

use crate::Cluster;
use crate::blobs::read::{Error, ReadPath, Source};
use crate::memory::admission::Admission;
use keys::masters::MasterKeys;
use keys::object_keys::ObjectName;

const READ_BYTES_MAX: usize = 4 << 20;
/// How often a record is read whose blobs are gone. The mover may have replaced them.
const READS_MAX: u32 = 3;
const RECORD_WAIT: Duration = Duration::from_secs(10);

/// Reads straight from the slots, whatever the storage class. Each call holds about 4 MiB.
pub struct DigestReader {
    metadata: metadata::Client,
    master_keys: MasterKeys,
    path: Arc<ReadPath>,
}

impl DigestReader {
    /// It checks no permission: `cluster` has the store secret.
    pub fn new(cluster: Cluster) -> DigestReader {
        let metadata = cluster.metadata.clone();
        let master_keys = MasterKeys::new(&cluster.secret_keys, &cluster.control);
        let admission = Arc::new(Admission::new(16 * READ_BYTES_MAX, READ_BYTES_MAX));
        DigestReader { metadata, master_keys, path: ReadPath::new(cluster, admission, Arc::default()) }
    }

    /// One that reads as the gateway of `path` does.
    pub(crate) fn with_path(cluster: &Cluster, path: Arc<ReadPath>) -> DigestReader {
        DigestReader { metadata: cluster.metadata.clone(), master_keys: MasterKeys::of_node(&cluster.secret_keys, &cluster.control), path }
    }

    /// The SHA-256 of the bytes that a GET would return. `None` if the version is gone or a marker. The error says why it cannot be read.
    pub async fn sha256(&self, bucket: &BucketRef, name: ObjectName<'_>, id: VersionId) -> Result<Option<[u8; 32]>, String> {
        for _ in 0..READS_MAX {
            let found = self.metadata.get_seen(bucket, name.key, Some(id), runtime::time::now() + RECORD_WAIT).await;
            let (found, _) = found.map_err(|error| error.to_string())?;
            let Some(record) = found.version.and_then(Version::record) else { return Ok(None) };
            let object_key = match &found.extra.encryption {
                Some(envelope) => Some(self.master_keys.open(envelope, name, None).await.map_err(|error| error.to_string())?),
                None => None,
            };
            let source = Source { bucket: bucket.clone(), key: name.key.to_owned(), body: record.body, object_key, reading: None };
            let (mut cursor, mut hash) = (self.path.cursor(source, 0..record.bytes), Sha256::new());
            loop {
                match cursor.next(READ_BYTES_MAX).await {
                    Ok(Some(pieces)) => pieces.iter().for_each(|piece| hash.update(piece)),
                    Ok(None) => return Ok(Some(hash.finalize().into())),
                    Err(Error::Gone) => break,
                    Err(error) => return Err(error.to_string()),
                }
            }
        }
        Err("its data was deleted; see `keepstone lost-objects list`".to_owned())
    }
}
