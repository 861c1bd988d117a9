//! A body as chunks of AES-256-GCM, so that any range decrypts alone.
//!
//! Always holds:
//! - A nonce is the chunk's number and whether it is the last. So swapped, repeated and cut-off chunks fail.
//! - No nonce repeats: an [`Encryptor`] consumes its key and only counts up.
//! - Every blob holds whole chunks.

use bytes::Bytes;
use protocol::encryption::{CHUNK_PLAIN_BYTES, TAG_BYTES, encrypted_bytes};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use std::ops::Range;
use std::sync::Arc;

/// Stored bytes of each chunk but the last.
pub const CHUNK_BYTES: usize = CHUNK_PLAIN_BYTES + TAG_BYTES;

/// An AES-256-GCM key for one body, one part or one wrapped key.
pub struct Cipher(Box<LessSafeKey>);

/// The key is another one, or the bytes are not those that were encrypted at this place.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NotAuthentic;

impl Cipher {
    pub(crate) fn new(key: &[u8; 32]) -> Cipher {
        Cipher(Box::new(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).expect("AES-256 takes 32 bytes"))))
    }

    /// Encrypts `text` in place, and returns its tag.
    pub(crate) fn encrypt(&self, number: u64, is_last: bool, text: &mut [u8]) -> [u8; TAG_BYTES] {
        let tag = self.0.seal_in_place_separate_tag(nonce(number, is_last), Aad::empty(), text).expect("GCM takes far more than a chunk");
        tag.as_ref().try_into().expect("a tag of GCM has 16 bytes")
    }

    /// Decrypts a chunk that ends with its tag in place, and returns the plain text.
    pub(crate) fn decrypt<'a>(&self, number: u64, is_last: bool, chunk: &'a mut [u8]) -> Result<&'a mut [u8], NotAuthentic> {
        self.0.open_in_place(nonce(number, is_last), Aad::empty(), chunk).map_err(|_| NotAuthentic)
    }
}

fn nonce(number: u64, is_last: bool) -> Nonce {
    let mut nonce = [0; 12];
    nonce[0] = u8::from(is_last) << 7;
    nonce[4..].copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

/// How many whole chunks a blob of about `blob_bytes` takes: at least one.
pub fn chunks_per_blob(blob_bytes: usize) -> usize {
    (blob_bytes / CHUNK_BYTES).max(1)
}

/// Encrypts one body in the buffers of its blobs, each chunk as soon as it is complete.
pub struct Encryptor {
    cipher: Cipher,
    /// Number of the chunk that is being filled.
    number: u64,
    /// Bytes of that chunk so far. They are still plain, at the end of the blob or in `carried`.
    filled: usize,
    /// What a blob that ended early left for the next one.
    carried: Vec<u8>,
}

impl Encryptor {
    /// `cipher` must never have encrypted anything.
    pub fn new(cipher: Cipher) -> Encryptor {
        Encryptor { cipher, number: 0, filled: 0, carried: Vec::new() }
    }

    /// Most plain bytes that the next `append` takes; at least 1.
    pub fn room(&self) -> usize {
        CHUNK_PLAIN_BYTES - self.filled
    }

    /// Stored bytes of all chunks that are not complete yet, if `plain_bytes` are still to come.
    pub fn remaining(&self, plain_bytes: u64) -> u64 {
        encrypted_bytes(self.filled as u64 + plain_bytes)
    }

    /// Adds `plain` to `blob`. `ends`: nothing of the body follows.
    pub fn append(&mut self, blob: &mut Vec<u8>, plain: &[u8], ends: bool) {
        assert!(plain.len() <= self.room(), "a piece stays within its chunk");
        blob.extend_from_slice(&std::mem::take(&mut self.carried));
        blob.extend_from_slice(plain);
        self.filled += plain.len();
        if self.filled == CHUNK_PLAIN_BYTES || (ends && self.filled > 0) {
            let start = blob.len() - self.filled;
            assert!(start.is_multiple_of(CHUNK_BYTES), "only whole chunks lie before this one");
            let tag = self.cipher.encrypt(self.number, ends, &mut blob[start..]);
            blob.extend_from_slice(&tag);
            (self.number, self.filled) = (self.number + 1, 0);
        }
    }

    /// Takes an incomplete chunk out of `blob`, for the next one. Afterwards `blob` holds no plain text.
    pub fn end_blob(&mut self, blob: &mut Vec<u8>) {
        if self.carried.is_empty() {
            self.carried = blob.split_off(blob.len() - self.filled);
        }
    }
}

/// Decrypts ranges of one blob, or of an inline body. Positions count from its start.
#[derive(Clone)]
pub struct Decryptor {
    cipher: Arc<Cipher>,
    /// Number of the blob's first chunk.
    first: u64,
    /// Chunks of the whole body or part.
    count: u64,
    stored_bytes: usize,
}

impl Decryptor {
    /// One for each blob of a body or part, given their stored lengths in order.
    pub fn of_blobs(cipher: Cipher, lengths: &[usize]) -> Vec<Decryptor> {
        let chunks = |bytes: &usize| bytes.div_ceil(CHUNK_BYTES) as u64;
        let (cipher, count, mut next) = (Arc::new(cipher), lengths.iter().map(chunks).sum(), 0);
        let of_blob = |bytes: &usize| {
            let first = next;
            next += chunks(bytes);
            Decryptor { cipher: cipher.clone(), first, count, stored_bytes: *bytes }
        };
        lengths.iter().map(of_blob).collect()
    }

    /// Bytes of plain text in the blob.
    pub fn plain_bytes(&self) -> usize {
        self.stored_bytes.saturating_sub(self.stored_bytes.div_ceil(CHUNK_BYTES) * TAG_BYTES)
    }

    /// The stored bytes of the chunks that hold `plain`.
    pub fn stored(&self, plain: &Range<usize>) -> Range<usize> {
        plain.start / CHUNK_PLAIN_BYTES * CHUNK_BYTES..(plain.end.div_ceil(CHUNK_PLAIN_BYTES) * CHUNK_BYTES).min(self.stored_bytes)
    }

    /// The bytes of `plain`, in one buffer for each chunk. `pieces` are the bytes of [`stored`](Self::stored), cut anywhere.
    pub fn decrypt(&self, plain: &Range<usize>, pieces: Vec<Bytes>) -> Result<Vec<Bytes>, NotAuthentic> {
        let (mut pieces, mut piece) = (pieces.into_iter(), Bytes::new());
        let mut decrypted = Vec::new();
        for start in self.stored(plain).step_by(CHUNK_BYTES) {
            let bytes = CHUNK_BYTES.min(self.stored_bytes - start);
            let mut chunk = Vec::with_capacity(bytes);
            while chunk.len() < bytes {
                if piece.is_empty() {
                    piece = pieces.next().ok_or(NotAuthentic)?;
                }
                chunk.extend_from_slice(&piece.split_to(piece.len().min(bytes - chunk.len())));
            }
            let index = start / CHUNK_BYTES;
            let (number, at) = (self.first + index as u64, index * CHUNK_PLAIN_BYTES);
            let held = self.cipher.decrypt(number, number + 1 == self.count, &mut chunk)?.len();
            let wanted = plain.start.saturating_sub(at)..held.min(plain.end - at);
            // A slice would keep more memory than was admitted for the range.
            decrypted.push(if wanted.len() < held { Bytes::copy_from_slice(&chunk[wanted]) } else { Bytes::from(chunk).slice(wanted) });
        }
        Ok(decrypted)
    }
}
