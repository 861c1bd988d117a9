//! [`ObjectReader`] streams the plain bytes of an object.
//!
//! MinIO compresses each part, encrypts the result, and cuts that into shards. The reader undoes these steps in reverse: [`shards`] joins
//! the blocks, [`Decrypted`] opens the packages, and [`s2`] expands the chunks.
//!
//! Always holds:
//! - It yields exactly the bytes of its range, or ends with an error. Each byte has passed the hash of its shard.
//! - It holds one block, one package and one chunk at a time, whatever the size of the object.

mod s2;
mod shards;

pub(crate) use shards::ShardSource;

use crate::dare::{PACKAGE_BYTES, PAYLOAD_BYTES, PackageOpener, SecretKey};
use crate::error::Error;
use crate::record::Layout;
use bytes::{Buf, Bytes, BytesMut};
use s2::Decompressed;
use shards::Blocks;
use std::ops::Range;
use std::sync::Arc;

const TOO_SHORT: Error = Error::Damaged("a part is shorter than its record says");

/// What it takes to read the bytes of one version.
pub(crate) struct StoredObject {
    /// The folder of its key.
    pub folder: String,
    pub layout: Layout,
    /// The place of each part in the plain bytes.
    pub ranges: Vec<Range<u64>>,
    pub shards: Vec<ShardSource>,
    pub key: Option<SecretKey>,
    pub has_part_keys: bool,
    pub is_compressed: bool,
}

/// Yields chunks that are not empty, usually of up to 1 MiB. After an error it yields nothing more. Calls block.
pub struct ObjectReader {
    object: Arc<StoredObject>,
    /// What is still to be yielded.
    range: Range<u64>,
    /// The positions of the parts that are still to be opened.
    parts: Range<usize>,
    /// The open part, and the plain offset of its end.
    part: Option<(Stream, u64)>,
}

/// One step of the decoding of a part.
trait Stage: Send {
    /// `None` at the end of the part.
    fn next_chunk(&mut self) -> Result<Option<Bytes>, Error>;
}

/// Hands out the bytes of a stage in pieces of the caller's choice.
struct Stream {
    stage: Box<dyn Stage>,
    chunk: Bytes,
}

/// The plain bytes of a row of DARE packages.
struct Decrypted {
    input: Stream,
    opener: PackageOpener,
    /// The next package's offset in the stored bytes.
    offset: u64,
    stored_bytes: u64,
}

impl ObjectReader {
    pub(crate) fn new(object: Arc<StoredObject>, range: Range<u64>) -> ObjectReader {
        // Empty parts at the borders are opened too, so that a record cannot hide bytes by calling its part empty.
        let first = object.ranges.partition_point(|part| part.end <= range.start && part.start < range.start);
        let end = object.ranges.partition_point(|part| part.start < range.end || part.end <= range.end);
        ObjectReader { object, range, parts: first..end, part: None }
    }

    fn next_chunk(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            let Some((stream, part_end)) = &mut self.part else {
                let Some(position) = self.parts.next() else { return Ok(None) };
                let part = &self.object.ranges[position];
                self.part = Some((open_part(&self.object, position, self.range.start - part.start)?, part.end));
                continue;
            };
            let end = self.range.end.min(*part_end);
            let chunk = stream.take_up_to(end - self.range.start)?;
            self.range.start += chunk.len() as u64;
            if self.range.start == end {
                // Checked before the last chunk goes out, because a caller that has all bytes may not ask again.
                if end == *part_end && !stream.is_at_end()? {
                    return Err(Error::Damaged("a part is longer than its record says"));
                }
                self.part = None;
            }
            if !chunk.is_empty() {
                return Ok(Some(chunk));
            }
        }
    }
}

impl Iterator for ObjectReader {
    type Item = Result<Bytes, Error>;

    fn next(&mut self) -> Option<Result<Bytes, Error>> {
        let next = self.next_chunk();
        if next.is_err() {
            self.parts = 0..0;
            self.part = None;
        }
        next.transpose()
    }
}

/// The plain bytes of the part at `position`, from `offset` on.
fn open_part(object: &Arc<StoredObject>, position: usize, offset: u64) -> Result<Stream, Error> {
    if !object.is_compressed {
        return open_decrypted(object, position, offset);
    }
    Stream::new(Decompressed::new(open_decrypted(object, position, 0)?), offset)
}

fn open_decrypted(object: &Arc<StoredObject>, position: usize, offset: u64) -> Result<Stream, Error> {
    let Some(key) = &object.key else { return open_stored(object, position, offset) };
    let part = object.layout.parts[position];
    let key = if object.has_part_keys { key.derive(&[&part.number.to_le_bytes()]) } else { key.clone() };
    let start = offset / PAYLOAD_BYTES * PACKAGE_BYTES;
    let input = open_stored(object, position, start)?;
    Stream::new(
        Decrypted { input, opener: PackageOpener::new(key), offset: start, stored_bytes: part.stored_bytes },
        offset % PAYLOAD_BYTES,
    )
}

fn open_stored(object: &Arc<StoredObject>, position: usize, offset: u64) -> Result<Stream, Error> {
    let block_bytes = object.layout.block_bytes as u64;
    Stream::new(Blocks::new(object.clone(), position, offset / block_bytes), offset % block_bytes)
}

impl Stream {
    fn new(stage: impl Stage + 'static, skipped_bytes: u64) -> Result<Stream, Error> {
        let mut stream = Stream { stage: Box::new(stage), chunk: Bytes::new() };
        stream.skip(skipped_bytes)?;
        Ok(stream)
    }

    fn is_at_end(&mut self) -> Result<bool, Error> {
        while self.chunk.is_empty() {
            let Some(chunk) = self.stage.next_chunk()? else { return Ok(true) };
            self.chunk = chunk;
        }
        Ok(false)
    }

    /// At least one byte, unless `bytes_max` is 0.
    fn take_up_to(&mut self, bytes_max: u64) -> Result<Bytes, Error> {
        if bytes_max > 0 && self.is_at_end()? {
            return Err(TOO_SHORT);
        }
        Ok(self.chunk.split_to(bytes_max.min(self.chunk.len() as u64) as usize))
    }

    /// Exactly `bytes`, which the caller bounds.
    fn take(&mut self, bytes: usize) -> Result<Bytes, Error> {
        let first = self.take_up_to(bytes as u64)?;
        if first.len() == bytes {
            return Ok(first);
        }
        let mut joined = BytesMut::from(first.chunk());
        while joined.len() < bytes {
            joined.extend_from_slice(&self.take_up_to((bytes - joined.len()) as u64)?);
        }
        Ok(joined.freeze())
    }

    fn skip(&mut self, mut bytes: u64) -> Result<(), Error> {
        while bytes > 0 {
            bytes -= self.take_up_to(bytes)?.len() as u64;
        }
        Ok(())
    }
}

impl Stage for Decrypted {
    fn next_chunk(&mut self) -> Result<Option<Bytes>, Error> {
        if self.offset >= self.stored_bytes {
            return Ok(None);
        }
        let number = u32::try_from(self.offset / PACKAGE_BYTES).expect("the length of the part was checked");
        let package = self.input.take((self.stored_bytes - self.offset).min(PACKAGE_BYTES) as usize)?;
        self.offset += package.len() as u64;
        Ok(Some(self.opener.open(&package, number, self.offset == self.stored_bytes)?.into()))
    }
}
