//! The ways in which a simulated drive fails: wrong bytes, and failed operations.

use std::ops::Range;

/// In which way bytes of a drive are wrong.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Corruption {
    /// Bits flipped.
    Rotten,
    /// EIO.
    Unreadable,
    /// A write was reported as done, and the old bytes are still there.
    Lost,
    /// Bytes that belong elsewhere were written over them.
    Overwritten,
}

/// Bytes of a file that are shown wrongly or not at all.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FaultMark {
    pub file: String,
    pub bytes: Range<u64>,
    pub wrong: Corruption,
}

/// Why an operation failed; the drive adds its name.
#[derive(Debug)]
pub(super) enum Fault {
    NotFound,
    Exists,
    Full,
    Io { offset: u64, reason: &'static str },
}
