//! Reads the bytes of one version and streams them into requests.
//!
//! Always holds:
//! - The remote can verify each body by a digest that was taken when the client wrote it, or by one of bytes that were checked
//!   against their stored checksums.
//! - A stream holds one piece. The gateway's memory is admitted only while that is read, so a stalled remote delays no client.
//! - Each part is a read of its own, as a read holds back the garbage of its key.

use super::destination::Destination;
use super::fault::SendFault;
use super::headers;
use super::sender::{LinkSender, REPLY_TIMEOUT};
use crate::blobs::read::{self, Cursor, Source};
use crate::body::digest::{Digests, ExpectedDigests};
use crate::buckets::reference;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http::HeaderMap;
use keys::object_keys::ObjectName;
use metadata::replication::Assignment;
use protocol::encryption::Form;
use protocol::{Checksum, Record};
use runtime::sync::SemaphorePermit;
use runtime::time::now;
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// Most bytes that are read at a time, and that pass the rate limit at a time. A body within the latter is small.
const PIECE_BYTES: usize = 1 << 20;
const CHUNK_BYTES: usize = 64 << 10;

/// An object version on its way to a remote.
pub(super) struct OutgoingObject<'a> {
    pub sender: &'a LinkSender,
    pub destination: &'a Destination,
    pub assignment: &'a Assignment,
    pub record: &'a Record,
    pub source: Source,
    /// Why a stream ended early. The client of the remote only passes on its text.
    fault: OnceLock<SendFault>,
    /// A body with `rechecks` was read to its end, so the remote may have all of it.
    pub has_left: AtomicBool,
}

impl<'a> OutgoingObject<'a> {
    /// Unwraps its key. An archived version needs no restore: that only binds clients.
    pub(super) async fn open(
        sender: &'a LinkSender,
        destination: &'a Destination,
        assignment: &'a Assignment,
        key: &str,
        record: &'a Record,
    ) -> Result<OutgoingObject<'a>, SendFault> {
        destination.check_encryption(&assignment.extra)?;
        let name = ObjectName { bucket: &sender.bucket.name, key };
        let object_key = match &assignment.extra.encryption {
            Some(envelope) => Some(sender.resources.master_keys.open(envelope, name, None).await),
            None => None,
        };
        // An absent Transit engine also fails only this task, so that the link goes on with other objects.
        let object_key = object_key.transpose().map_err(|error| SendFault::Version(format!("it cannot be decrypted: {error}")))?;
        let source =
            Source { bucket: reference(&sender.bucket), key: key.to_owned(), body: record.body.clone(), object_key, reading: None };
        Ok(OutgoingObject { sender, destination, assignment, record, source, fault: OnceLock::new(), has_left: AtomicBool::new(false) })
    }

    /// Wait until a body of `bytes` may begin. The caller holds the result until its request ends.
    pub(super) async fn turn(&self, bytes: u64) -> Option<[SemaphorePermit<'_>; 2]> {
        if let Some(small) = usize::try_from(bytes).ok().filter(|bytes| *bytes <= CHUNK_BYTES) {
            let _first = self.destination.small_bodies.lock().await;
            self.sender.rate.pace(small).await;
            return None;
        }
        let of_link = self.destination.stream(self.sender.rate.bytes_per_second()).await;
        Some([of_link, self.sender.resources.streams.acquire().await.expect("the semaphore is never closed")])
    }

    /// The header by which the remote verifies `range`. `etag` is given if this cluster computed it.
    pub(super) async fn digest(&self, range: Range<u64>, etag: Option<&str>, checksum: Option<&Checksum>) -> Result<HeaderMap, SendFault> {
        let mut digest = HeaderMap::new();
        // Many plain stores ignore all digests but the MD5.
        if let Some(checksum) = checksum.filter(|_| !self.destination.is_plain()) {
            return headers::set_checksum(&mut digest, checksum).map(|()| digest);
        }
        let is_md5 = self.assignment.extra.encryption.as_ref().is_none_or(|envelope| matches!(envelope.form, Form::S3 { .. }));
        let md5 = match etag.filter(|_| is_md5) {
            Some(etag) => etag.to_owned(),
            None => self.compute_md5(range, checksum).await?,
        };
        headers::set(&mut digest, "content-md5", &BASE64_STANDARD.encode(hex::decode(md5).map_err(|_| read::Error::Damaged)?))?;
        Ok(digest)
    }

    async fn compute_md5(&self, range: Range<u64>, checksum: Option<&Checksum>) -> Result<String, SendFault> {
        let mut digests = Digests::new(checksum.map(|checksum| ExpectedDigests::compute(checksum.kind)).unwrap_or_default());
        let mut cursor = self.sender.resources.read.cursor(self.source.clone(), range);
        while let Some(chunks) = self.read_piece(&mut cursor).await? {
            chunks.iter().for_each(|chunk| digests.update(chunk));
        }
        let verified = digests.finish(None).ok().filter(|found| found.checksum.as_ref() == checksum);
        Ok(verified.ok_or(read::Error::Damaged)?.etag)
    }

    /// The bytes of `range`. With `rechecks`, the last of them leave only after [`Self::check_still_due`].
    pub(super) fn body(&self, range: Range<u64>, rechecks: bool) -> remote::Body<'_> {
        let bytes = range.end - range.start;
        let cursor = self.sender.resources.read.cursor(self.source.clone(), range);
        let pieces = stream::try_unfold(cursor, move |mut cursor| async move {
            match self.read_piece(&mut cursor).await? {
                Some(chunks) => Ok(Some((stream::iter(chunks).map(Ok::<Bytes, SendFault>), cursor))),
                None if rechecks => {
                    let is_due = self.check_still_due().await;
                    self.has_left.store(is_due.is_ok(), Ordering::Relaxed);
                    is_due.map(|()| None)
                }
                None => Ok(None),
            }
        });
        let paced = pieces.try_flatten().and_then(move |chunk| async move {
            if bytes > CHUNK_BYTES as u64 {
                self.sender.rate.pace(chunk.len()).await;
            }
            Ok(chunk)
        });
        remote::Body::stream(bytes, paced.map_err(|fault| std::io::Error::other(self.fault.get_or_init(|| fault).clone())))
    }

    async fn read_piece(&self, cursor: &mut Cursor) -> Result<Option<Vec<Bytes>>, SendFault> {
        let bytes = usize::try_from(self.record.bytes).unwrap_or(PIECE_BYTES).clamp(1, PIECE_BYTES);
        // Shards and what is made of them are held at once.
        let _admitted = self.sender.resources.admission.copy(bytes * 2, now() + REPLY_TIMEOUT).await.map_err(|_| read::Error::Busy)?;
        let Some(pieces) = cursor.next(runtime::shrinkable("replication-piece", PIECE_BYTES, 64 << 10)).await? else { return Ok(None) };
        Ok(Some(pieces.iter().flat_map(|piece| piece.chunks(CHUNK_BYTES).map(|chunk| piece.slice_ref(chunk))).collect()))
    }

    /// Another leader may have sent this version and the next meanwhile. Finishing would then make the older one current at a plain remote.
    pub(super) async fn check_still_due(&self) -> Result<(), SendFault> {
        let LinkSender { resources, partition, link, .. } = self.sender;
        let is_due = resources.walks.is_task_due(*partition, *link, self.assignment.place.clone(), now() + REPLY_TIMEOUT).await?;
        is_due.ok_or_else(|| SendFault::Local("the task ended or was paused while it was sent".into()))
    }

    /// What the failure of a request with one of these bodies means.
    pub(super) fn fault_of(&self, error: remote::Error) -> SendFault {
        self.fault.get().cloned().unwrap_or_else(|| error.into())
    }
}
