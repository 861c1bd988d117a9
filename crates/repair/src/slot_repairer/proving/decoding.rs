//! Reads the shards of a blob, to tell whether a GET can succeed. That a slot lists a blob does not prove it: the shard may have rotted,
//! or belong to another blob that got the same id after a restore.

use super::{Prover, REPLY_TIMEOUT};
use bytes::Bytes;
use erasure::{Code, Stripes};
use protocol::layout::{ShardAddress, SlotAddress};
use protocol::{BlobRef, SlotPlace, Volume};
use runtime::time::now;

impl Prover {
    /// Whether these slots give enough of each stripe of a blob, and that decodes to the checksum in its record. Of a damaged shard some
    /// blocks may be whole. Fails if a slot does not answer.
    pub(super) async fn can_be_read(&self, volume: &Volume, named: &BlobRef, holders: &[(SlotAddress, SlotPlace)]) -> Result<bool, String> {
        let code = Code { data: volume.scheme.data(), parity: volume.scheme.parity() };
        let all = Stripes::all(code, named.bytes as usize);
        let mut pieces = Vec::new();
        match self.fetch_stripes(code, named, holders, all).await? {
            Some(whole) => pieces = whole,
            None if all.count <= 1 => return Ok(false),
            // A slot refuses all blocks for one that is rotten.
            None => {
                for first in 0..all.count {
                    let Some(stripe) = self.fetch_stripes(code, named, holders, Stripes { first, count: 1 }).await? else {
                        return Ok(false);
                    };
                    pieces.extend(stripe);
                }
            }
        }
        Ok(erasure::verify(&pieces, named.checksum).is_ok())
    }

    /// The decoded `stripes`, if enough holders give them. All holders are read, so that each learns of its own rot.
    async fn fetch_stripes(
        &self,
        code: Code,
        named: &BlobRef,
        holders: &[(SlotAddress, SlotPlace)],
        stripes: Stripes,
    ) -> Result<Option<Vec<Bytes>>, String> {
        let is_whole = stripes.count == Stripes::all(code, named.bytes as usize).count;
        let mut shards = vec![None; code.total()];
        for (at, place) in holders {
            let shard = ShardAddress { at: *at, blob: named.blob };
            let fetch = |first, count| self.storage.read_to_repair(*place, shard, first, count, now() + REPLY_TIMEOUT);
            let read = match fetch(stripes.first, stripes.count).await {
                Ok(read) => read,
                Err(storage::Error::Corrupt { .. } | storage::Error::NotFound) => continue,
                // The slot has a shorter blob under this id.
                Err(storage::Error::Invalid { .. }) if fetch(0, 0).await.is_ok_and(|read| read.header.blob_bytes != named.bytes) => {
                    continue;
                }
                Err(error) => return Err(error.to_string()),
            };
            let slot = usize::from(at.slot.0);
            let is_of_blob = (read.header.blob_bytes, read.header.blob_checksum) == (named.bytes, named.checksum);
            if is_of_blob && (!is_whole || read.header.shard_checksums.get(slot) == Some(&erasure::checksum(&read.bytes))) {
                shards[slot] = Some(read.bytes);
            }
        }
        Ok(erasure::decode_pieces(code, named.bytes as usize, stripes, &shards).ok())
    }
}
