//! Format version 2 of rows, commands and replies: the byte 2, a prefix, then the value exactly as in format version 1.
//!
//! Always holds: **No prefix, old bytes.** A value whose prefix is the default is written in format version 1. So an older release reads
//! everything that it understands in full, and refuses the rest. It never takes an encrypted or locked version for a plain one.

use protocol::wire::{self, Error};
use serde::Serialize;
use serde::de::DeserializeOwned;

const FORMAT_VERSION: u8 = 2;

/// Encode `value` behind `prefix`.
pub(crate) fn encode<P: Serialize + Default + PartialEq, T: Serialize>(prefix: &P, value: &T) -> Vec<u8> {
    if *prefix == P::default() {
        return wire::encode(value);
    }
    wire::encode_as(FORMAT_VERSION, &(prefix, value))
}

/// The prefix, and the value still in postcard.
pub(crate) fn split<P: DeserializeOwned + Default>(encoded: &[u8]) -> Result<(P, &[u8]), Error> {
    match encoded.split_first().ok_or(Error::Empty)? {
        (&wire::FORMAT_VERSION, rest) => Ok((P::default(), rest)),
        (&FORMAT_VERSION, rest) => postcard::take_from_bytes(rest).map_err(Error::Malformed),
        (&got, _) => Err(Error::Version { got }),
    }
}

/// Decode all of `encoded`; trailing bytes are an error.
pub(crate) fn decode<P: DeserializeOwned + Default, T: DeserializeOwned>(encoded: &[u8]) -> Result<(P, T), Error> {
    let (prefix, rest) = split(encoded)?;
    let (value, rest) = postcard::take_from_bytes(rest).map_err(Error::Malformed)?;
    if rest.is_empty() { Ok((prefix, value)) } else { Err(Error::Trailing(rest.len())) }
}

/// Whether `encoded` is in format version 2.
pub(crate) fn has_prefix(encoded: &[u8]) -> bool {
    encoded.first() == Some(&FORMAT_VERSION)
}
