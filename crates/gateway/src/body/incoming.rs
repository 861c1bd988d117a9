//! The body of a PUT or a copy on its way into blobs. It is counted, hashed and, if asked, encrypted.
//!
//! A body may be far larger than memory, so its first blobs are stored before its digests can be compared. The write path *takes* bytes
//! with `append_to`, and closes each blob with `end_blob`. After the last it calls `end` and `verify`, and may commit a record only if both
//! succeed.
//!
//! Always holds: each byte that is taken enters the digests once, in order, and as plain text.

use super::buffer::{BlobBuffer, BlobBytes};
use super::digest::{Digests, ExpectedDigests, VerifiedDigests};
use super::hashing::{HashingThreads, OffloadedMd5};
use crate::memory::transfers::Arrival;
use crate::tenants::tenant::Tenant;
use bytes::Bytes;
use futures::stream::{BoxStream, Peekable};
use futures::{StreamExt, TryStreamExt};
use keys::cipher::{CHUNK_BYTES, Encryptor, chunks_per_blob};
use s3s::dto::StreamingBlob;
use s3s::{S3Error, S3Result, StdError, TrailingHeaders, s3_error};
use std::pin::Pin;
use std::sync::Arc;

/// What a body needs to know of the request that brings it.
pub struct BodySource {
    /// The pace at which the bytes come, which an earlier layer measures.
    pub(crate) arrival: Arc<Arrival>,
    /// Whether the body is the file of a form, whose length is not announced.
    pub(crate) is_form: bool,
    pub(crate) tenant: Option<Arc<Tenant>>,
}

/// A body under way.
pub struct IncomingBody {
    stream: Peekable<BoxStream<'static, S3Result<Bytes>>>,
    trailing: Option<TrailingHeaders>,
    /// `None` once they were verified.
    digests: Option<Box<Digests>>,
    /// The MD5, if other threads compute it in place of `digests`. It shares the pieces of the blobs, unless those are encrypted.
    md5: Option<OffloadedMd5>,
    /// For an encrypted body, the copy of the plain text that `md5` gets next.
    plain: Vec<u8>,
    /// Received and counted, not yet hashed and taken.
    pending: Bytes,
    /// Bytes that are yet to come.
    awaited_bytes: u64,
    /// Whether `awaited_bytes` is only an upper bound. Such a stream has no empty pieces.
    may_end_early: bool,
    arrival: Arc<Arrival>,
    /// Whether arriving bytes are counted here, because no earlier layer counts them.
    tracks_arrival: bool,
    /// Bytes that were taken, before any encryption.
    taken: u64,
    encryptor: Option<Encryptor>,
    /// The tenant whose rate limit and share it counts against.
    pub(crate) tenant: Option<Arc<Tenant>>,
}

impl IncomingBody {
    /// A client's body of exactly `bytes`. It has a `source` if its request came through the edge.
    /// The file of a form has at most `bytes`.
    pub fn of_client(
        body: Option<StreamingBlob>,
        bytes: u64,
        trailing: Option<TrailingHeaders>,
        expected: ExpectedDigests,
        source: Option<BodySource>,
    ) -> IncomingBody {
        let stream = match body {
            Some(body) => body.map_err(|error| to_s3_error(&error)).boxed(),
            None => futures::stream::empty().boxed(),
        };
        let arrival = source.as_ref().map(|source| source.arrival.clone()).unwrap_or_default();
        let digests = Some(Box::new(Digests::new(expected)));
        let pending = Bytes::new();
        let may_end_early = source.as_ref().is_some_and(|source| source.is_form);
        IncomingBody {
            stream: stream.peekable(),
            may_end_early,
            trailing,
            digests,
            md5: None,
            plain: Vec::new(),
            pending,
            awaited_bytes: bytes,
            arrival,
            tracks_arrival: source.is_none(),
            tenant: source.and_then(|source| source.tenant),
            taken: 0,
            encryptor: None,
        }
    }

    /// Exactly `bytes` read from elsewhere in the cluster.
    pub fn of_copy(stream: BoxStream<'static, S3Result<Bytes>>, bytes: u64, expected: ExpectedDigests) -> IncomingBody {
        let digests = Some(Box::new(Digests::new(expected)));
        let pending = Bytes::new();
        IncomingBody {
            stream: stream.peekable(),
            may_end_early: false,
            trailing: None,
            digests,
            md5: None,
            plain: Vec::new(),
            pending,
            awaited_bytes: bytes,
            arrival: Arc::default(),
            tracks_arrival: false,
            tenant: None,
            taken: 0,
            encryptor: None,
        }
    }

    /// With an encryptor, blobs get ciphertext. Digests stay those of the plain text.
    pub fn encrypted(self, encryptor: Option<Encryptor>) -> IncomingBody {
        IncomingBody { encryptor, ..self }
    }

    /// Compute the MD5 on other threads, if the body is long. Panics if bytes were taken already.
    pub fn offload_hashing(&mut self, threads: &Arc<HashingThreads>) {
        assert_eq!(self.taken, 0, "one MD5 covers all bytes");
        if self.digests.as_ref().is_some_and(|digests| digests.needs_md5()) {
            self.md5 = threads.begin(self.remaining());
        }
    }

    /// Whether [`verify`](Self::verify) may have to wait for another thread.
    pub fn is_hashed_elsewhere(&self) -> bool {
        self.md5.is_some()
    }

    /// Whether a later [`verify`](Self::verify) is likely to take less processor time.
    pub fn is_hashed_in_crowd(&self) -> bool {
        self.md5.as_ref().is_some_and(OffloadedMd5::is_in_crowd)
    }

    /// The pace at which it arrives.
    pub(crate) fn arrival(&self) -> Arc<Arrival> {
        self.arrival.clone()
    }

    /// Bytes that have not been taken yet. For the file of a form it is an upper bound, but 0 as soon as the last byte was taken.
    pub fn remaining(&self) -> u64 {
        self.awaited_bytes + self.pending.len() as u64
    }

    /// Bytes that were taken so far, and how many they are in blobs once the body has ended.
    pub fn taken(&self) -> (u64, u64) {
        (self.taken, if self.encryptor.is_some() { protocol::encryption::encrypted_bytes(self.taken) } else { self.taken })
    }

    /// The room that the rest of the body takes in blobs.
    pub fn remaining_stored(&self) -> u64 {
        self.encryptor.as_ref().map_or(self.remaining(), |encryptor| encryptor.remaining(self.remaining()))
    }

    /// The size for a blob that has `begun` bytes and is offered `offered`. Encrypted blobs hold whole chunks.
    pub fn blob_size(&self, begun: usize, offered: usize) -> usize {
        let is_last = offered as u64 >= begun as u64 + self.remaining_stored();
        if self.encryptor.is_none() || is_last { offered } else { chunks_per_blob(offered) * CHUNK_BYTES }
    }

    /// Add the next bytes to `blob`, which must have fewer than its final `size` in bytes. Can be cancelled without loss. Fails with
    /// `IncompleteBody` if the length is not as announced, or with the error of the stream.
    pub async fn append_to(&mut self, blob: &mut BlobBuffer, size: usize) -> S3Result<()> {
        // A busy tenant yields the processor to others. The delay is ours, so it does not count against the client's pace.
        if let Some(tenant) = self.tenant.as_ref().filter(|tenant| self.pending.is_empty() && tenant.is_busy() && tenant.has_company()) {
            self.arrival.excuse(tenant.let_others_run()).await;
        }
        if let Some(md5) = &mut self.md5 {
            md5.flush().await;
        }
        let piece_bytes = self.md5.as_ref().map_or(usize::MAX, OffloadedMd5::piece_bytes);
        let missing_bytes = size - blob.bytes();
        let room = match &self.encryptor {
            Some(encryptor) => encryptor.room().min(piece_bytes - self.plain.len()),
            None => missing_bytes.min(piece_bytes - blob.open.len()),
        };
        let bytes = self.next(room).await?;
        // Nothing below may await: a cancellation would lose the bytes that were just taken.
        self.note_taken(&bytes);
        let is_last = self.remaining() == 0;
        let Some(encryptor) = &mut self.encryptor else {
            blob.open.reserve_exact(room);
            blob.open.extend_from_slice(&bytes);
            if blob.open.len() == piece_bytes {
                self.close_piece(blob);
            }
            return Ok(());
        };
        blob.open.reserve_exact(missing_bytes);
        encryptor.append(&mut blob.open, &bytes, is_last);
        if let Some(md5) = &mut self.md5 {
            self.plain.reserve_exact(room);
            self.plain.extend_from_slice(&bytes);
            if bytes.len() == room || is_last {
                md5.push(std::mem::take(&mut self.plain).into());
            }
        }
        Ok(())
    }

    fn note_taken(&mut self, bytes: &[u8]) {
        let digests = self.digests.as_mut().expect("no bytes are taken from a verified body");
        if self.md5.is_none() {
            digests.update_md5(bytes);
        }
        if self.encryptor.is_some() {
            digests.update_checksums(bytes);
        } else {
            // Each blob gets a CRC-64 of these same bytes, and `end_blob` joins those. That saves a pass over the body.
            digests.update_checksums_except_crc64(bytes);
        }
        self.taken += bytes.len() as u64;
        if let Some(tenant) = &self.tenant {
            tenant.counters.written_bytes.inc_by(bytes.len() as u64);
        }
    }

    /// Only for plain text.
    fn close_piece(&mut self, blob: &mut BlobBuffer) {
        if let (Some(piece), Some(md5)) = (blob.close_piece(), &mut self.md5) {
            md5.push(piece);
        }
    }

    /// Nothing more goes into `blob`. What could not be encrypted yet moves to the next one.
    pub async fn end_blob(&mut self, mut blob: BlobBuffer) -> BlobBytes {
        match &mut self.encryptor {
            Some(encryptor) => encryptor.end_blob(&mut blob.open),
            None => self.close_piece(&mut blob),
        }
        if let Some(md5) = &mut self.md5 {
            md5.flush().await;
        }
        let blob = blob.finish();
        if self.encryptor.is_none() {
            let digests = self.digests.as_mut().expect("a body is verified after its last blob");
            digests.join_crc64(blob.checksums.blob(), blob.bytes as u64);
        }
        blob
    }

    /// The next bytes, at least one and at most `max`, while any remain. Can be cancelled without loss.
    async fn next(&mut self, max: usize) -> S3Result<Bytes> {
        while self.pending.is_empty() && self.awaited_bytes > 0 {
            let Some(bytes) = self.stream.next().await.transpose()? else {
                return Err(s3_error!(
                    IncompleteBody,
                    "You did not provide the number of bytes specified by the Content-Length HTTP header"
                ));
            };
            self.accept(bytes)?;
        }
        // Look ahead, so that `remaining` is 0 along with the last bytes. The encryptor must know which chunk is the last.
        if self.may_end_early && Pin::new(&mut self.stream).peek().await.is_none() {
            self.awaited_bytes = 0;
        }
        Ok(self.pending.split_to(self.pending.len().min(max)))
    }

    /// Read the stream to its end. Fails if more bytes follow, or a signature is wrong. Panics unless all announced bytes were taken.
    pub async fn end(&mut self) -> S3Result<()> {
        assert_eq!(self.remaining(), 0, "a body is finished only after all its bytes were taken");
        // Signatures of the last chunk and of the whole body are verified where the stream ends.
        while let Some(bytes) = self.stream.next().await.transpose()? {
            self.accept(bytes)?;
        }
        Ok(())
    }

    /// Compare the digests with the headers and trailers. The last blob and the body must have [ended](Self::end).
    ///
    /// Fails with `BadDigest` on a mismatch, and with `InternalError` if it is called twice.
    pub async fn verify(&mut self) -> S3Result<VerifiedDigests> {
        let trailers = self.trailing.as_ref().and_then(TrailingHeaders::take);
        let mut digests = self.digests.take().ok_or_else(|| s3_error!(InternalError, "a body ended twice"))?;
        if let Some(md5) = &mut self.md5 {
            digests.set_md5(md5.finish().await);
        }
        digests.finish(trailers.as_ref())
    }

    fn accept(&mut self, bytes: Bytes) -> S3Result<()> {
        let count = bytes.len() as u64;
        if count > self.awaited_bytes {
            return Err(s3_error!(
                IncompleteBody,
                "The body is longer than the Content-Length or x-amz-decoded-content-length header says"
            ));
        }
        self.awaited_bytes -= count;
        if self.tracks_arrival {
            self.arrival.progress(bytes.len());
        }
        assert!(self.pending.is_empty(), "more is read only after all pending bytes were taken: they would be lost");
        self.pending = bytes;
        Ok(())
    }
}

/// The error of a body that broke off or failed verification. `body/mod.rs` has already classified it as an [`S3Error`].
fn to_s3_error(error: &StdError) -> S3Error {
    let mut cause: Option<&(dyn std::error::Error + 'static)> = Some(error.as_ref());
    while let Some(error) = cause {
        if let Some(classified) = error.downcast_ref::<S3Error>() {
            let mut copy = S3Error::new(classified.code().clone());
            if let Some(message) = classified.message() {
                copy.set_message(message.to_string());
            }
            if let Some(status) = classified.status_code() {
                copy.set_status_code(status);
            }
            return copy;
        }
        cause = error.source();
    }
    tracing::debug!(%error, "request body broke off");
    s3_error!(IncompleteBody, "The request body terminated unexpectedly")
}

#[cfg(test)]
mod tests {
    use super::*;
    use s3s::S3ErrorCode;

    #[test]
    fn what_is_said_of_a_body_is_kept() {
        let classified: StdError = Box::new(s3_error!(EntityTooLarge, "more than 5 GiB"));
        assert_eq!(to_s3_error(&classified).code(), &S3ErrorCode::EntityTooLarge);
        assert_eq!(to_s3_error(&"connection reset".into()).code(), &S3ErrorCode::IncompleteBody);
    }

    #[test]
    #[cfg(not(madsim))]
    fn the_crc64_that_is_joined_from_the_blobs_is_that_of_the_body() {
        use protocol::ChecksumKind;
        let all: Bytes = (0..400_000_u64).map(|at| ((at * at).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) as u8).collect();
        let digested = async |kind: ChecksumKind, blob_bytes: usize| {
            let pieces: Vec<S3Result<Bytes>> = all.chunks(7001).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
            let expected = ExpectedDigests::compute(kind).and_default();
            let mut body = IncomingBody::of_copy(futures::stream::iter(pieces).boxed(), all.len() as u64, expected);
            while body.remaining() > 0 {
                let (mut blob, size) = (BlobBuffer::default(), blob_bytes.min(body.remaining() as usize));
                while blob.bytes() < size {
                    body.append_to(&mut blob, size).await.unwrap();
                }
                body.end_blob(blob).await;
            }
            body.end().await.unwrap();
            body.verify().await.unwrap()
        };
        runtime::process::block_on(async {
            let crc64 = erasure::checksum(&all).to_be_bytes();
            let crc32 = (crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32IsoHdlc, &all) as u32).to_be_bytes();
            for blob_bytes in [30_000, 131_072, 150_001, 400_000] {
                assert_eq!(digested(ChecksumKind::Crc64Nvme, blob_bytes).await.checksum.unwrap().value, crc64);
                let both = digested(ChecksumKind::Crc32, blob_bytes).await;
                assert_eq!(both.checksum.unwrap().value, crc32);
                assert_eq!(both.beside.unwrap().value, crc64);
            }
        });
    }
}
