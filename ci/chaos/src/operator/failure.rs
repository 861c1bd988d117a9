//! [`Failure`]: why a sequence ends early.

use crate::error::Error;

/// Tells faults of Keepstone from those of the test.
#[derive(Debug)]
pub(super) enum Failure {
    /// Keepstone broke the promise that `check` names.
    Violation { check: &'static str, text: String },
    /// There is no verdict.
    Instrument(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Instrument(error)
    }
}

/// Fails with a [`Failure::Violation`].
pub(super) fn violation<T>(check: &'static str, text: String) -> Result<T, Failure> {
    Err(Failure::Violation { check, text })
}
