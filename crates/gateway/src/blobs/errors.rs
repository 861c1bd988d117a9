//! Maps the errors of the write and read paths to S3 error codes. [`crate::error`] does the same for the crates below, and tests both.

use super::space_wait::SpaceVerdict;
use super::{read, volumes, write};
use crate::error::fault::{store_fault, store_fault_because};
use crate::error::{cannot_place, no_such_key, of_control, of_metadata, slow_down, store_full};
use s3s::{S3Error, s3_error};

/// No volume takes the bytes.
fn of_volumes(error: volumes::Error) -> S3Error {
    match error {
        volumes::Error::CannotPlace { scheme, missing } => cannot_place(&scheme.to_string(), &missing),
        volumes::Error::Build(reasons) | volumes::Error::Refused(reasons) => store_fault(s3_error!(
            ServiceUnavailable,
            "No volume could be opened in time ({reasons}); nothing was stored. Please try again."
        )),
        volumes::Error::Changing => {
            store_fault(s3_error!(ServiceUnavailable, "Volumes are being reconfigured; nothing was stored. Please try again."))
        }
        volumes::Error::Placement(error) => of_control(error),
    }
}

/// The bytes could not be made safe.
pub(crate) fn of_write(error: write::Error) -> S3Error {
    match error {
        write::Error::Body(error) => error,
        write::Error::Busy => slow_down(),
        error @ write::Error::Unready { .. } => store_fault_because(slow_down(), error.to_string()),
        write::Error::Volumes(error) => of_volumes(error),
        write::Error::NoSpace { missing, verdict: SpaceVerdict::Full { obstacle } } => store_full(&missing, obstacle.as_deref()),
        write::Error::NoSpace { verdict: SpaceVerdict::Returning, .. } => {
            s3_error!(SlowDown, "Nothing was stored: the drives are full for now, but space may be on its way back. Please try again.")
        }
        write::Error::Late { waiting } => store_fault(s3_error!(
            ServiceUnavailable,
            "Writing to the drives timed out; nothing was stored. Please try again. Waiting for: {waiting}."
        )),
    }
}

/// The bytes could not be read.
pub(crate) fn of_read(error: read::Error) -> S3Error {
    match error {
        read::Error::Busy => slow_down(),
        read::Error::Gone => no_such_key(),
        read::Error::TooFew { have, need, missing, lost: true, .. } => {
            s3_error!(InternalError, "The object is damaged: only {have} of {need} required shards are intact. Lost: {missing}.")
        }
        read::Error::TooFew { have, need, missing, lost: false, .. } => store_fault(s3_error!(
            ServiceUnavailable,
            "The object is temporarily unavailable: only {have} of {need} required shards are reachable. Bring back: {missing}."
        )),
        read::Error::Damaged => s3_error!(InternalError, "The object is damaged: its bytes fail their checksum and were not returned."),
        read::Error::Metadata(error) => of_metadata(error),
        read::Error::Placement(error) => of_control(error),
    }
}
