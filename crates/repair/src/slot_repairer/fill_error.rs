//! How a fill fails, and whether its target is at fault.

use control::FillFailure;
use protocol::Epoch;

/// Why a slot was not filled.
#[derive(Debug)]
pub(crate) enum FillError {
    /// The work was finished or abandoned.
    Over,
    /// It cannot be done there, or not now.
    Stuck(FillFailure),
}

/// A failure for which the target drive is not at fault.
pub(super) fn stuck(why: impl ToString) -> FillError {
    FillError::Stuck(FillFailure { why: why.to_string(), target: false, seen: Epoch(0) })
}

/// A failure of the target drive.
pub(super) fn refused(error: impl Into<storage::Error>) -> FillError {
    let why = match error.into() {
        storage::Error::Full => control::NO_ROOM.to_owned(),
        error => error.to_string(),
    };
    FillError::Stuck(FillFailure { why, target: true, seen: Epoch(0) })
}
