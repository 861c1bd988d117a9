//! Where a range of a blob lies in its data shards. They hold the blob's own bytes, block after block in turn. So a short range lies in
//! one or two of them, its *holders*, and needs no decoding.

use bytes::Bytes;
use erasure::{BLOCK_BYTES, Code};
use std::ops::Range;

/// The parts of a range that has fewer than k holders.
pub(super) struct Extents {
    /// In the order of the range: a slot, and a place in what that returns for the range's stripes. No slot occurs twice.
    parts: Vec<(usize, Range<usize>)>,
    /// What each slot returns for those stripes.
    reply_bytes: usize,
}

impl Extents {
    /// `None` if the range needs all data shards, is empty, or is the whole blob, which has a checksum to be compared with.
    pub(super) fn of(code: Code, blob_bytes: usize, range: Range<usize>) -> Option<Extents> {
        if range.is_empty() || range.len() == blob_bytes {
            return None;
        }
        let stripe_bytes = code.data * BLOCK_BYTES;
        let stripes = erasure::stripes_of(code, blob_bytes, range.clone());
        let mut parts = Vec::new();
        let mut at = range.start;
        while at < range.end {
            if parts.len() + 1 == code.data {
                return None;
            }
            let stripe = at / stripe_bytes;
            // The last stripe has shorter blocks.
            let block_bytes = erasure::block_bytes(code, blob_bytes, stripe);
            let in_stripe = at % stripe_bytes;
            let in_block = in_stripe % block_bytes;
            let bytes = (block_bytes - in_block).min(range.end - at);
            let start = (stripe - stripes.first as usize) * BLOCK_BYTES + in_block;
            parts.push((in_stripe / block_bytes, start..start + bytes));
            at += bytes;
        }
        Some(Extents { parts, reply_bytes: stripes.in_shard(code, blob_bytes).len() })
    }

    pub(super) fn holders(&self) -> Vec<usize> {
        self.parts.iter().map(|(slot, _)| *slot).collect()
    }

    /// The range from the `replies` of all slots. `None` while that of a holder is missing, or has a wrong length.
    pub(super) fn slices(&self, replies: &[Option<Bytes>]) -> Option<Vec<Bytes>> {
        let reply = |slot: usize| replies[slot].as_ref().filter(|reply| reply.len() == self.reply_bytes);
        self.parts.iter().map(|(slot, part)| Some(reply(*slot)?.slice(part.clone()))).collect()
    }
}

/// What lies in `range` of pieces that follow one another.
pub(super) fn cut(pieces: Vec<Bytes>, range: Range<usize>) -> Vec<Bytes> {
    let mut at = 0;
    let within = pieces.into_iter().filter_map(|piece| {
        let start = at;
        at += piece.len();
        let first = range.start.clamp(start, at);
        let last = range.end.clamp(start, at);
        (first < last).then(|| piece.slice(first - start..last - start))
    });
    within.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_holders_alone_give_what_decoding_gives() {
        const STRIPE_BYTES: usize = 4 * BLOCK_BYTES;
        const BLOB_BYTES: usize = 2 * STRIPE_BYTES + 37;
        let code = Code { data: 4, parity: 2 };
        let shard = |slot: usize| (0..=250_u8).cycle().skip(7 * slot).take(erasure::shard_bytes(code, BLOB_BYTES)).collect::<Bytes>();
        let shards: Vec<Option<Bytes>> = (0..6).map(|slot| Some(shard(slot))).collect();
        let blob = erasure::decode(code, BLOB_BYTES, &shards).unwrap();
        for (range, holders) in [
            (0..BLOCK_BYTES, vec![0]),
            (5 * BLOCK_BYTES + 9..7 * BLOCK_BYTES + 1, vec![1, 2, 3]),
            (STRIPE_BYTES - 1..STRIPE_BYTES + 1, vec![3, 0]),
            (2 * STRIPE_BYTES - 5..2 * STRIPE_BYTES + 11, vec![3, 0, 1]),
            (BLOB_BYTES - 8..BLOB_BYTES, vec![2, 3]),
        ] {
            let extents = Extents::of(code, BLOB_BYTES, range.clone()).unwrap();
            assert_eq!(extents.holders(), holders);
            let asked = erasure::stripes_of(code, BLOB_BYTES, range.clone()).in_shard(code, BLOB_BYTES);
            let mut replies: Vec<_> = (0..6).map(|slot| holders.contains(&slot).then(|| shard(slot).slice(asked.clone()))).collect();
            assert!(extents.slices(&replies).unwrap().concat() == blob[range]);
            replies[holders[0]].as_mut().unwrap().truncate(asked.len() - 1);
            assert!(extents.slices(&replies).is_none());
        }
        assert!(Extents::of(code, BLOB_BYTES, 0..3 * BLOCK_BYTES + 1).is_none());
        assert!(Extents::of(code, 1, 0..1).is_none());
        assert!(Extents::of(Code { data: 1, parity: 2 }, BLOB_BYTES, 0..1).is_none());
    }
}
