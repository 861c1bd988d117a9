//! The frames of the files to which a gateway appends: a length, a checksum and a payload.

use crc_fast::CrcAlgorithm;

/// The payload must not be empty, so that zeros are no frame.
pub(crate) fn frame(payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("the queues are bounded");
    [&length.to_be_bytes()[..], &checksum(payload), payload].concat()
}

/// The payload of the first frame of `bytes`, which then begin behind it. `None` if that frame is cut or damaged.
pub(crate) fn take_frame<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    let (expected, rest) = rest.split_first_chunk::<8>()?;
    let (payload, rest) = rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)?;
    if payload.is_empty() || checksum(payload) != *expected {
        return None;
    }
    *bytes = rest;
    Some(payload)
}

fn checksum(payload: &[u8]) -> [u8; 8] {
    crc_fast::checksum(CrcAlgorithm::Crc64Nvme, payload).to_be_bytes()
}
