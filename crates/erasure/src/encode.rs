//! Encodes a blob into the data and parity shards of a Reed-Solomon code.
//!
//! A read of a short range should not need whole shards. So a blob is cut into *stripes*, and each is encoded on its own. A stripe has one
//! *block* for each shard: its data blocks are consecutive bytes of the blob, and its parity blocks are computed from them. Shard i is
//! block i of every stripe.
//!
//! Always holds: all shards of a blob have the same length, and their bytes do not depend on the pieces in which the blob arrived.

use crate::Code;
use crate::combine::combine;
use crate::stripe::{BLOCK_BYTES, block_bytes, shard_bytes, stripe_count};
use bytes::Bytes;

/// The shards of `blob`, in slot order: data, then parity. `blob` is given as consecutive pieces of any length, and may be empty.
///
/// A shard shares the blob's memory if it lies within one piece, and is either a copy or an unpadded data shard of a single stripe.
///
/// # Panics
/// If `code` has no data shard, or more shards than a code may have.
pub fn encode(code: Code, blob: &[Bytes]) -> Vec<Bytes> {
    code.check();
    let blob_bytes = blob.iter().map(Bytes::len).sum();
    let mut pieces = Pieces { pieces: blob, offset: 0 };
    // With one data shard the code is replication, and there is no parity to compute.
    if code.data == 1 {
        return vec![pieces.take(blob_bytes); code.total()];
    }
    match stripe_count(code, blob_bytes) {
        0 => vec![Bytes::new(); code.total()],
        1 => one_stripe(code, blob_bytes, pieces),
        stripes => many_stripes(code, blob_bytes, stripes, pieces),
    }
}

/// Each data shard is one contiguous part of the blob, so most need no copy.
fn one_stripe(code: Code, blob_bytes: usize, mut pieces: Pieces<'_>) -> Vec<Bytes> {
    let block_length = block_bytes(code, blob_bytes, 0);
    let mut remaining_bytes = blob_bytes;
    let mut shards = Vec::with_capacity(code.total());
    for _ in 0..code.data {
        let data_bytes = remaining_bytes.min(block_length);
        remaining_bytes -= data_bytes;
        if data_bytes == block_length {
            shards.push(pieces.take(block_length));
        } else {
            // The blob ends before this block does. Parity needs blocks of equal length, so zeros fill the rest.
            let mut padded = Vec::with_capacity(block_length);
            pieces.append_to(&mut padded, data_bytes);
            padded.resize(block_length, 0);
            shards.push(padded.into());
        }
    }
    if code.parity > 0 {
        let data: Vec<&[u8]> = shards.iter().map(Bytes::as_ref).collect();
        let mut parity = vec![vec![0; block_length]; code.parity];
        code.matrices().parity.iter().zip(&mut parity).for_each(|(row, parity)| combine(row, &data, parity));
        shards.extend(parity.into_iter().map(Bytes::from));
    }
    shards
}

/// The blocks of a data shard lie apart in the blob, so they are copied together.
fn many_stripes(code: Code, blob_bytes: usize, stripes: usize, mut pieces: Pieces<'_>) -> Vec<Bytes> {
    let shard_bytes = shard_bytes(code, blob_bytes);
    let matrices = (code.parity > 0).then(|| code.matrices());
    let mut shards: Vec<Vec<u8>> = (0..code.total()).map(|_| Vec::with_capacity(shard_bytes)).collect();
    let mut remaining_bytes = blob_bytes;
    for stripe in 0..stripes {
        let start = stripe * BLOCK_BYTES;
        let block_length = block_bytes(code, blob_bytes, stripe);
        let (data, parity) = shards.split_at_mut(code.data);
        for shard in data.iter_mut() {
            let data_bytes = remaining_bytes.min(block_length);
            remaining_bytes -= data_bytes;
            pieces.append_to(shard, data_bytes);
            shard.resize(start + block_length, 0);
        }
        // Compute parity straight after the copy, while the stripe is still in the processor's cache.
        if let Some(matrices) = &matrices {
            let data: Vec<&[u8]> = data.iter().map(|shard| &shard[start..]).collect();
            for (row, shard) in matrices.parity.iter().zip(parity) {
                shard.resize(start + block_length, 0);
                combine(row, &data, &mut shard[start..]);
            }
        }
    }
    shards.into_iter().map(Bytes::from).collect()
}

/// A blob's bytes in order, from the pieces in which it came.
struct Pieces<'a> {
    pieces: &'a [Bytes],
    /// Bytes of the first piece that were taken.
    offset: usize,
}

impl Pieces<'_> {
    /// The next `bytes`, shared if they lie in one piece.
    fn take(&mut self, bytes: usize) -> Bytes {
        self.skip_empty();
        match self.pieces.first() {
            Some(piece) if piece.len() - self.offset >= bytes => {
                let taken = piece.slice(self.offset..self.offset + bytes);
                self.offset += bytes;
                taken
            }
            _ => {
                let mut joined = Vec::with_capacity(bytes);
                self.append_to(&mut joined, bytes);
                joined.into()
            }
        }
    }

    fn append_to(&mut self, target: &mut Vec<u8>, mut bytes: usize) {
        while bytes > 0 {
            self.skip_empty();
            let piece = &self.pieces.first().expect("the lengths of the pieces were added up")[self.offset..];
            let count = piece.len().min(bytes);
            target.extend_from_slice(&piece[..count]);
            self.offset += count;
            bytes -= count;
        }
    }

    fn skip_empty(&mut self) {
        while let Some(piece) = self.pieces.first()
            && piece.len() == self.offset
        {
            self.pieces = &self.pieces[1..];
            self.offset = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_and_single_stripes_share_the_memory_of_the_blob() {
        let blob = Bytes::from(vec![7; 4000]);
        let inside = |shard: &Bytes| blob.as_ptr_range().contains(&shard.as_ptr());
        assert!(encode(Code { data: 1, parity: 2 }, std::slice::from_ref(&blob)).iter().all(inside));
        let shards = encode(Code { data: 4, parity: 2 }, std::slice::from_ref(&blob));
        assert!(shards[..4].iter().all(inside));
    }

    #[test]
    fn shards_of_a_small_blob_are_as_documented() {
        // Golden: 5 bytes under rs(2,1) are blocks of 3 bytes, the last zero filled; parity of rs(2,1) is 3a + 2b.
        let shards = encode(Code { data: 2, parity: 1 }, &[Bytes::from_static(&[1, 2]), Bytes::from_static(&[3, 4, 5])]);
        assert_eq!(shards[0], &[1, 2, 3][..]);
        assert_eq!(shards[1], &[4, 5, 0][..]);
        assert_eq!(shards[2], &[11, 12, 5][..]);
    }
}
