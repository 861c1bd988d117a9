//! Encodes a blob into shards. A shard that is a contiguous part of the blob shares its memory: in replicated and single-stripe blobs.

use crate::Code;
use crate::combine::combine;
use crate::stripe::{BLOCK_BYTES, block_bytes, shard_bytes, stripe_count};
use bytes::Bytes;

/// The n shards of `blob`, in slot order. Copies share the blob's memory, and so do the data shards of a blob of
/// one stripe where a shard lies within one piece.
pub fn encode(code: Code, blob: &[Bytes]) -> Vec<Bytes> {
    code.check();
    let blob_bytes = blob.iter().map(Bytes::len).sum();
    let mut pieces = Pieces { pieces: blob, at: 0 };
    if code.data == 1 {
        return vec![pieces.take(blob_bytes); code.total()];
    }
    match stripe_count(code, blob_bytes) {
        0 => vec![Bytes::new(); code.total()],
        1 => one_stripe(code, blob_bytes, pieces),
        stripes => many_stripes(code, blob_bytes, stripes, pieces),
    }
}

fn one_stripe(code: Code, blob_bytes: usize, mut pieces: Pieces<'_>) -> Vec<Bytes> {
    let block = block_bytes(code, blob_bytes, 0);
    let mut left = blob_bytes;
    let mut shards = Vec::with_capacity(code.total());
    for _ in 0..code.data {
        let taken = left.min(block);
        left -= taken;
        if taken == block {
            shards.push(pieces.take(block));
        } else {
            let mut padded = Vec::with_capacity(block);
            pieces.append_to(&mut padded, taken);
            padded.resize(block, 0);
            shards.push(padded.into());
        }
    }
    if code.parity > 0 {
        let data: Vec<&[u8]> = shards.iter().map(Bytes::as_ref).collect();
        let mut parity = vec![vec![0; block]; code.parity];
        code.matrices().parity.iter().zip(&mut parity).for_each(|(row, parity)| combine(row, &data, parity));
        shards.extend(parity.into_iter().map(Bytes::from));
    }
    shards
}

fn many_stripes(code: Code, blob_bytes: usize, stripes: usize, mut pieces: Pieces<'_>) -> Vec<Bytes> {
    let shard_bytes = shard_bytes(code, blob_bytes);
    let matrices = (code.parity > 0).then(|| code.matrices());
    let mut shards: Vec<Vec<u8>> = (0..code.total()).map(|_| Vec::with_capacity(shard_bytes)).collect();
    let mut left = blob_bytes;
    for stripe in 0..stripes {
        let start = stripe * BLOCK_BYTES;
        let block = block_bytes(code, blob_bytes, stripe);
        let (data, parity) = shards.split_at_mut(code.data);
        for shard in data.iter_mut() {
            let taken = left.min(block);
            left -= taken;
            pieces.append_to(shard, taken);
            shard.resize(start + block, 0);
        }
        // Straight after the copy, while the stripe is in the cache.
        if let Some(matrices) = &matrices {
            let data: Vec<&[u8]> = data.iter().map(|shard| &shard[start..]).collect();
            for (row, shard) in matrices.parity.iter().zip(parity) {
                shard.resize(start + block, 0);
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
    at: usize,
}

impl Pieces<'_> {
    /// The next `bytes`, shared if they lie in one piece.
    fn take(&mut self, bytes: usize) -> Bytes {
        self.skip_empty();
        match self.pieces.first() {
            Some(piece) if piece.len() - self.at >= bytes => {
                let taken = piece.slice(self.at..self.at + bytes);
                self.at += bytes;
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
            let piece = &self.pieces.first().expect("the lengths of the pieces were added up")[self.at..];
            let count = piece.len().min(bytes);
            target.extend_from_slice(&piece[..count]);
            self.at += count;
            bytes -= count;
        }
    }

    fn skip_empty(&mut self) {
        while let Some(piece) = self.pieces.first()
            && piece.len() == self.at
        {
            self.pieces = &self.pieces[1..];
            self.at = 0;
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
