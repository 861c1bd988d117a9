#![doc = include_str!("../README.md")]

mod block_checksums;
mod checksum;
mod code;
mod combine;
mod decode;
mod encode;
mod md5;
mod polynomial;
mod stripe;

pub use self::md5::Md5;
pub use block_checksums::BlockChecksums;
pub use checksum::{checksum, checksum_of_pieces, extend_checksum};
pub use code::{Code, SHARDS_MAX};
pub use decode::{decode, decode_pieces, decode_stripes, rebuild, rebuild_one};
pub use encode::encode;
pub use polynomial::Polynomial;
pub use stripe::{BLOCK_BYTES, Stripes, block_bytes, shard_bytes, stripe_count, stripes_of};

// Only `benches/` uses it. A development dependency cannot be optional, and would be built for every test.
#[cfg(feature = "bench")]
use criterion as _;

/// Why shards do not make a blob.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{have} shards of {need} needed")]
    TooFew { have: usize, need: usize },
    #[error("shard {index} has {got} bytes, expected {expected}")]
    Length { index: usize, got: usize, expected: usize },
    #[error("checksum of the blob is {got:016x}, expected {expected:016x}")]
    Checksum { got: u64, expected: u64 },
}

/// Check `blob` against the checksum in its record. This is the last check before a whole blob is served or counts as rebuilt.
pub fn verify(blob: &[bytes::Bytes], expected: u64) -> Result<(), Error> {
    let got = checksum_of_pieces(blob);
    if got == expected { Ok(()) } else { Err(Error::Checksum { got, expected }) }
}
