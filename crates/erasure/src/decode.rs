//! Decodes a blob from its shards, and rebuilds lost shards.
//!
//! A blob is cut into *stripes* of k blocks. Data shard i holds block i of each stripe, unchanged. So with all data shards at hand,
//! decoding only puts their blocks back in order. A missing shard is a linear combination of any k others. With k = 1, each shard is a
//! copy of the blob.
//!
//! Only lengths are checked here. A damaged shard decodes to wrong bytes without an error, so the caller must verify checksums.
//!
//! Always holds:
//! - The first k shards that are present are used, so parity is used only in place of missing data.
//! - Inputs are read in place, and never copied into the codec's containers.

use crate::code::Row;
use crate::combine::combine;
use crate::stripe::{BLOCK_BYTES, Stripes, shard_bytes, stripe_count};
use crate::{Code, Error};
use bytes::{Bytes, BytesMut};

/// Decode a blob of `blob_bytes` from any k whole shards. `shards` has one entry for each slot, `None` if its shard is missing.
///
/// # Errors
/// [`Error::Length`] if a shard's length does not fit the blob. Otherwise [`Error::TooFew`] if fewer than k are present.
///
/// # Panics
/// If `code` has no data shard or too many shards, or if `shards.len()` is not `code.total()`.
pub fn decode(code: Code, blob_bytes: usize, shards: &[Option<Bytes>]) -> Result<Bytes, Error> {
    decode_stripes(code, blob_bytes, Stripes::all(code, blob_bytes), shards)
}

/// Decode `stripes` of a blob of `blob_bytes` into one buffer, without padding. The caller cuts it to the range that it wants.
/// `blocks` has one entry for each slot: that shard's blocks of these stripes, or `None`.
///
/// Fails and panics as [`decode`] does. It also panics if `stripes` reach beyond the blob.
pub fn decode_stripes(code: Code, blob_bytes: usize, stripes: Stripes, blocks: &[Option<Bytes>]) -> Result<Bytes, Error> {
    let mut pieces = decode_pieces(code, blob_bytes, stripes, blocks)?;
    // A single piece is contiguous already, which saves the copy.
    if pieces.len() == 1 {
        return Ok(pieces.swap_remove(0));
    }
    let mut joined = BytesMut::with_capacity(pieces.iter().map(Bytes::len).sum());
    pieces.iter().for_each(|piece| joined.extend_from_slice(piece));
    Ok(joined.freeze())
}

/// Like [`decode_stripes`], with the same errors and panics, but returns consecutive pieces, none of them empty.
/// Data shards that are present are sliced, not copied, so a piece keeps its shard's whole buffer alive.
pub fn decode_pieces(code: Code, blob_bytes: usize, stripes: Stripes, blocks: &[Option<Bytes>]) -> Result<Vec<Bytes>, Error> {
    code.check();
    let stripes_end = stripes.first as usize + stripes.count as usize;
    assert!(stripes_end <= stripe_count(code, blob_bytes), "{stripes:?} lie in a blob of {blob_bytes} bytes");
    let shard_range = stripes.in_shard(code, blob_bytes);
    let present = select_inputs(code, shard_range.len(), blocks)?;
    if shard_range.is_empty() {
        return Ok(Vec::new());
    }
    if code.data == 1 {
        return Ok(vec![blocks[present[0]].clone().expect("present")]);
    }
    // Missing parity is not computed: it holds none of the blob's bytes.
    let lost: Vec<usize> = (0..code.data).filter(|&index| blocks[index].is_none()).collect();
    let mut restored = restore(code, &present, &lost, blocks).into_iter();
    let data: Vec<Bytes> =
        blocks[..code.data].iter().map(|block| block.clone().unwrap_or_else(|| restored.next().expect("one for each lost"))).collect();

    // Take one block from each data shard in turn, which is their order in the blob.
    let mut remaining_bytes = stripes.in_blob(code, blob_bytes).len();
    let mut pieces = Vec::with_capacity(code.data * stripes.count as usize);
    let mut start = 0;
    while start < shard_range.len() {
        let block_end = (start + BLOCK_BYTES).min(shard_range.len());
        for shard in &data {
            // The last blocks of the last stripe may be padding.
            let piece_bytes = remaining_bytes.min(block_end - start);
            remaining_bytes -= piece_bytes;
            if piece_bytes > 0 {
                pieces.push(shard.slice(start..start + piece_bytes));
            }
        }
        start = block_end;
    }
    Ok(pieces)
}

/// Compute the shards that are `None`, data or parity, from any k whole shards. Returns only those, in slot order.
///
/// Takes the arguments of [`decode`], and fails and panics as it does.
pub fn rebuild(code: Code, blob_bytes: usize, shards: &[Option<Bytes>]) -> Result<Vec<Bytes>, Error> {
    code.check();
    let present = select_inputs(code, shard_bytes(code, blob_bytes), shards)?;
    let lost: Vec<usize> = (0..code.total()).filter(|&index| shards[index].is_none()).collect();
    if code.data == 1 {
        return Ok(lost.iter().map(|_| shards[present[0]].clone().expect("present")).collect());
    }
    Ok(restore(code, &present, &lost, shards))
}

/// Like [`rebuild`], for only the missing shard at `index`, which must be below `code.total()`.
pub fn rebuild_one(code: Code, blob_bytes: usize, shards: &[Option<Bytes>], index: usize) -> Result<Bytes, Error> {
    code.check();
    let present = select_inputs(code, shard_bytes(code, blob_bytes), shards)?;
    if code.data == 1 {
        return Ok(shards[present[0]].clone().expect("present"));
    }
    Ok(restore(code, &present, &[index], shards).swap_remove(0))
}

/// Check that each shard has the `expected` length in bytes. Returns the indexes of the first k that are present.
fn select_inputs(code: Code, expected: usize, shards: &[Option<Bytes>]) -> Result<Vec<usize>, Error> {
    assert_eq!(shards.len(), code.total(), "one place for each shard of {code:?}");
    for (index, shard) in shards.iter().enumerate() {
        if let Some(shard) = shard
            && shard.len() != expected
        {
            return Err(Error::Length { index, got: shard.len(), expected });
        }
    }
    let mut present: Vec<usize> = (0..code.total()).filter(|&index| shards[index].is_some()).collect();
    if present.len() < code.data {
        return Err(Error::TooFew { have: present.len(), need: code.data });
    }
    // Data shards have the lowest indexes, so this drops only parity.
    present.truncate(code.data);
    Ok(present)
}

/// Compute the shards at the indexes `lost`, in that order, from the k at the indexes `present`.
fn restore(code: Code, present: &[usize], lost: &[usize], shards: &[Option<Bytes>]) -> Vec<Bytes> {
    if lost.is_empty() {
        return Vec::new();
    }
    let inputs: Vec<&Bytes> = present.iter().map(|&index| shards[index].as_ref().expect("present")).collect();
    let input_bytes = inputs[0].len();
    // One row of coefficients for each lost shard.
    let rows: Vec<Row> = code.rows(present, lost);
    let mut outputs = vec![BytesMut::zeroed(input_bytes); lost.len()];
    let mut start = 0;
    // Block by block, so that the inputs stay in the processor's cache for all outputs.
    while start < input_bytes {
        let end = (start + BLOCK_BYTES).min(input_bytes);
        let blocks: Vec<&[u8]> = inputs.iter().map(|input| &input[start..end]).collect();
        for (row, output) in rows.iter().zip(&mut outputs) {
            combine(row, &blocks, &mut output[start..end]);
        }
        start = end;
    }
    outputs.into_iter().map(BytesMut::freeze).collect()
}
