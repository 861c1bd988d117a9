//! S2 is the extension of Snappy with which MinIO compresses. A stream is a row of chunks, each with a type and a length of 24 bits.
//!
//! The library only expands single chunks here. Its own stream reader allocates up to 256 MiB before it checks a length, recurses for
//! each chunk that it skips, and takes a cut stream for a whole one.

use super::{Stage, Stream};
use crate::error::Error;
use bytes::{Buf, Bytes};
use crc_fast::CrcAlgorithm;

/// The limit of the format. MinIO writes chunks of 1 MiB.
const CHUNK_BYTES_MAX: usize = 4 << 20;
const CHECKSUM_BYTES: usize = 4;
const COMPRESSED: u8 = 0;
const UNCOMPRESSED: u8 = 1;
const IDENTIFIER: u8 = 0xff;
const MALFORMED: Error = Error::Damaged("its compressed bytes are malformed");

/// The plain bytes of an S2 stream.
pub(super) struct Decompressed {
    input: Stream,
    is_identified: bool,
}

impl Decompressed {
    pub(super) fn new(input: Stream) -> Decompressed {
        Decompressed { input, is_identified: false }
    }
}

impl Stage for Decompressed {
    fn next_chunk(&mut self) -> Result<Option<Bytes>, Error> {
        while !self.input.is_at_end()? {
            let mut header = self.input.take(4)?;
            let kind = header.get_u8();
            let bytes = header.get_uint_le(3) as usize;
            match kind {
                IDENTIFIER if bytes == 6 && matches!(&*self.input.take(bytes)?, b"S2sTwO" | b"sNaPpY") => self.is_identified = true,
                _ if !self.is_identified => return Err(MALFORMED),
                COMPRESSED | UNCOMPRESSED if (CHECKSUM_BYTES..=CHECKSUM_BYTES + CHUNK_BYTES_MAX).contains(&bytes) => {
                    return decode_chunk(kind, self.input.take(bytes)?).map(Some);
                }
                // Padding, or an index.
                0x80..IDENTIFIER => self.input.skip(bytes as u64)?,
                _ => return Err(MALFORMED),
            }
        }
        Ok(None)
    }
}

fn decode_chunk(kind: u8, mut chunk: Bytes) -> Result<Bytes, Error> {
    let expected = chunk.get_u32_le();
    if kind == COMPRESSED {
        let (plain_bytes, _) = minlz::decode_len(&chunk).map_err(|_| MALFORMED)?;
        if plain_bytes > CHUNK_BYTES_MAX {
            return Err(Error::TooLarge { what: "the length of a compressed chunk", limit: CHUNK_BYTES_MAX });
        }
        let mut plain = vec![0; plain_bytes];
        minlz::decode_into(&mut plain, &chunk).map_err(|_| MALFORMED)?;
        chunk = plain.into();
    }
    // Snappy's masked CRC-32C.
    let checksum = crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, &chunk) as u32;
    if checksum.rotate_right(15).wrapping_add(0xa282_ead8) != expected {
        return Err(Error::Damaged("the checksum of a compressed chunk is wrong"));
    }
    Ok(chunk)
}
