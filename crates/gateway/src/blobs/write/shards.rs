//! The shards of a blob that is being written. The blob is encoded only once a volume is picked, as the volume decides the code.
//!
//! Always holds: after the first encoding only the shards are kept.

use crate::body::buffer::BlobBytes;
use bytes::Bytes;
use erasure::{BlockChecksums, Code};

/// A blob's bytes, whole or encoded.
pub(super) struct Shards {
    /// The pieces of the blob, until the first encoding.
    whole: Option<Vec<Bytes>>,
    pub bytes: usize,
    pub block_checksums: BlockChecksums,
    code: Option<Code>,
    pub shards: Vec<Bytes>,
    /// One for each of `shards`.
    pub checksums: Vec<u64>,
    pub is_of_small_object: bool,
}

impl Shards {
    pub(super) fn new(blob: BlobBytes) -> Shards {
        Shards {
            bytes: blob.bytes,
            whole: Some(blob.pieces),
            block_checksums: blob.checksums,
            code: None,
            shards: Vec::new(),
            checksums: Vec::new(),
            is_of_small_object: blob.is_of_small_object,
        }
    }

    /// Fill `shards` and `checksums` for `code`.
    pub(super) fn encode(&mut self, code: Code) {
        if self.code == Some(code) {
            return;
        }
        let whole = match (self.whole.take(), self.code) {
            (Some(whole), _) => whole,
            // This attempt's volume has another scheme than the last one's. The blob was not kept, so it is decoded from its shards.
            (None, Some(old)) => {
                let shards: Vec<Option<Bytes>> = self.shards.iter().cloned().map(Some).collect();
                vec![erasure::decode(old, self.bytes, &shards).expect("all shards are at hand")]
            }
            (None, None) => unreachable!("a blob is whole or encoded"),
        };
        self.shards = erasure::encode(code, &whole);
        self.checksums = self.block_checksums.shards(code, &self.shards);
        self.code = Some(code);
    }
}
