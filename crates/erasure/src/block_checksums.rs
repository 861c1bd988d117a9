//! The checksums of a blob and of its data shards, from one pass over the blob.
//!
//! The CRC of two runs of bytes follows from the CRC of each and the length of the second. A blob and its data shards consist of the same
//! blocks, in another order. The sums are those of the blob's own memory, so a drive that checks a shard also checks that it was copied right.

use crate::checksum::{checksum, extend_checksum};
use crate::stripe::BLOCK_BYTES;
use crate::{Code, Polynomial};
use bytes::Bytes;
use std::ops::Range;

const BLOCK_SHIFT: u64 = Polynomial::CRC64_NVME.power_of_x(8 * BLOCK_BYTES as u64);

/// The [`checksum`] of a blob, and of each of its whole blocks.
#[derive(Clone, Debug, Default)]
pub struct BlockChecksums {
    blocks: Vec<u64>,
    /// Of the bytes behind the whole blocks.
    rest: u64,
    rest_bytes: usize,
}

impl BlockChecksums {
    /// Reads `blob` once.
    pub fn of(blob: &[u8]) -> BlockChecksums {
        let mut checksums = BlockChecksums::default();
        checksums.update(blob);
        checksums
    }

    /// Add the next bytes of the blob, of any length.
    pub fn update(&mut self, mut bytes: &[u8]) {
        while let Some(end) = bytes.split_off(..BLOCK_BYTES - self.rest_bytes) {
            self.blocks.push(extend_checksum(self.rest, end));
            (self.rest, self.rest_bytes) = (0, 0);
        }
        (self.rest, self.rest_bytes) = (extend_checksum(self.rest, bytes), self.rest_bytes + bytes.len());
    }

    /// The [`checksum`] of the blob.
    pub fn blob(&self) -> u64 {
        Polynomial::CRC64_NVME.join(join(self.blocks.iter().copied(), &[]), self.rest, self.rest_bytes as u64)
    }

    /// Whether the blocks of `blob` that `range` touches are still those from which these checksums were made.
    pub fn matches(&self, blob: &[u8], range: Range<usize>) -> bool {
        let mut blocks = blob.chunks(BLOCK_BYTES).enumerate().take(range.end.div_ceil(BLOCK_BYTES)).skip(range.start / BLOCK_BYTES);
        blocks.all(|(index, block)| checksum(block) == self.blocks.get(index).copied().unwrap_or(self.rest))
    }

    /// The [`checksum`] of each of `shards`, which must be what [`encode`](crate::encode) made of this blob under `code`.
    /// Reads only the parity, and a last stripe that is not whole.
    pub fn shards(&self, code: Code, shards: &[Bytes]) -> Vec<u64> {
        if code.data == 1 {
            return vec![self.blob(); shards.len()];
        }
        let stripes = self.blocks.chunks_exact(code.data);
        let (data, parity) = shards.split_at(code.data);
        let of_data =
            |(index, shard): (usize, &Bytes)| join(stripes.clone().map(|stripe| stripe[index]), &shard[stripes.len() * BLOCK_BYTES..]);
        data.iter().enumerate().map(of_data).chain(parity.iter().map(|shard| checksum(shard))).collect()
    }
}

/// The checksum of whole blocks with these checksums, followed by `rest`.
fn join(blocks: impl Iterator<Item = u64>, rest: &[u8]) -> u64 {
    extend_checksum(blocks.fold(0, |before, block| Polynomial::CRC64_NVME.multiply(before, BLOCK_SHIFT) ^ block), rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksums_from_blocks_are_those_of_the_bytes() {
        let all: Bytes =
            (0..13 * BLOCK_BYTES as u64).map(|at| (at.wrapping_mul(at).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) as u8).collect();
        let lengths = (0..=12).flat_map(|blocks| [0, 1, 12_345, BLOCK_BYTES - 1].map(|rest| blocks * BLOCK_BYTES + rest));
        for blob in lengths.map(|bytes| all.slice(..bytes)) {
            let (head, tail) = blob.split_at(blob.len() / 3);
            let mut sums = BlockChecksums::of(head);
            tail.chunks(50_000).for_each(|piece| sums.update(piece));
            assert_eq!(sums.blob(), checksum(&blob), "{} bytes", blob.len());
            for code in [(1, 2), (2, 0), (3, 3), (4, 2)].map(|(data, parity)| Code { data, parity }) {
                let shards = crate::encode(code, std::slice::from_ref(&blob));
                let read: Vec<u64> = shards.iter().map(|shard| checksum(shard)).collect();
                assert_eq!(sums.shards(code, &shards), read, "{} bytes under {code:?}", blob.len());
            }
        }
    }
}
