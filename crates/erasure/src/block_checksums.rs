//! The checksums of a blob and of its data shards, from one pass over the blob.
//!
//! The CRC of two runs of bytes follows from the CRC of each and the length of the second. A blob and its data shards consist of the same
//! blocks, in another order. The sums are those of the blob's own memory, so a drive that checks a shard also checks that it was copied right.

use crate::stripe::BLOCK_BYTES;
use crate::{Code, checksum};
use bytes::Bytes;

/// The polynomial of CRC-64/NVME without its highest term. In all polynomials here, the highest bit is the coefficient of x^0.
const POLYNOMIAL: u64 = 0x9a6c_9329_ac4b_c9b5;
const BLOCK_SHIFT: u64 = shift(BLOCK_BYTES);

/// The [`checksum`] of a blob, and of each of its whole blocks.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BlockChecksums {
    blocks: Vec<u64>,
    blob: u64,
}

impl BlockChecksums {
    /// Reads `blob` once.
    pub fn of(blob: &[u8]) -> BlockChecksums {
        let (blocks, rest) = blob.as_chunks::<BLOCK_BYTES>();
        let blocks: Vec<u64> = blocks.iter().map(|block| checksum(block)).collect();
        BlockChecksums { blob: join(blocks.iter().copied(), rest), blocks }
    }

    /// The [`checksum`] of the blob.
    pub fn blob(&self) -> u64 {
        self.blob
    }

    /// The [`checksum`] of each of `shards`, which must be what [`encode`](crate::encode) made of this blob under `code`.
    /// Reads only the parity, and a last stripe that is not whole.
    pub fn shards(&self, code: Code, shards: &[Bytes]) -> Vec<u64> {
        if code.data == 1 {
            return vec![self.blob; shards.len()];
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
    match blocks.reduce(|before, block| multiply(before, BLOCK_SHIFT) ^ block) {
        Some(before) => multiply(before, shift(rest.len())) ^ checksum(rest),
        None => checksum(rest),
    }
}

/// What a CRC is multiplied by when so many `bytes` follow: x^(8 * bytes).
const fn shift(mut bytes: usize) -> u64 {
    let (mut power, mut square) = (1 << 63, 1 << (63 - 8));
    while bytes > 0 {
        if bytes & 1 == 1 {
            power = multiply(power, square);
        }
        (square, bytes) = (multiply(square, square), bytes >> 1);
    }
    power
}

/// The product modulo [`POLYNOMIAL`].
const fn multiply(mut one: u64, mut other: u64) -> u64 {
    let mut product = 0;
    while one != 0 {
        product ^= other * (one >> 63);
        (one, other) = (one << 1, (other >> 1) ^ (POLYNOMIAL * (other & 1)));
    }
    product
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
            let sums = BlockChecksums::of(&blob);
            assert_eq!(sums.blob(), checksum(&blob), "{} bytes", blob.len());
            for code in [(1, 2), (2, 0), (3, 3), (4, 2)].map(|(data, parity)| Code { data, parity }) {
                let shards = crate::encode(code, std::slice::from_ref(&blob));
                let read: Vec<u64> = shards.iter().map(|shard| checksum(shard)).collect();
                assert_eq!(sums.shards(code, &shards), read, "{} bytes under {code:?}", blob.len());
            }
        }
    }
}
