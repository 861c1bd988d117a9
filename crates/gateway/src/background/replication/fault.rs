//! Why a task was not completed, by what the worker does next.

use crate::blobs::read;

/// No text holds a secret.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum SendFault {
    /// The link backs off, and the task stays pending.
    #[error("{0}")]
    Link(String),
    /// The task fails, and the link goes on.
    #[error("{0}")]
    Version(String),
    /// A 403. It concerns the version if the remote still answers a probe, and else the link.
    #[error("{0}")]
    Denied(String),
    /// The task is read again soon: this cluster did not answer, or the task has changed.
    #[error("{0}")]
    Local(String),
    /// The blobs were deleted. Usually the version was removed or moved after its record was read.
    #[error("the version's data was deleted in this cluster; see `keepstone lost-objects list`")]
    Gone,
}

impl From<remote::Error> for SendFault {
    fn from(error: remote::Error) -> SendFault {
        match (error.code(), error.fault()) {
            (Some("AccessDenied" | "Forbidden" | "SignatureDoesNotMatch"), _) => SendFault::Denied(error.to_string()),
            // A lifecycle or another leader has ended the upload. The next try opens a new one.
            (Some("NoSuchUpload"), _) | (_, remote::Fault::Link) => SendFault::Link(error.to_string()),
            (Some(remote::replica::codes::CONFLICT), _) => {
                SendFault::Version(format!("{error}. If the remote is below level 8, upgrade it, then run `keepstone replication resume`"))
            }
            (_, remote::Fault::Version) => SendFault::Version(error.to_string()),
        }
    }
}

impl From<metadata::Error> for SendFault {
    fn from(error: metadata::Error) -> SendFault {
        SendFault::Local(error.to_string())
    }
}

impl From<read::Error> for SendFault {
    fn from(error: read::Error) -> SendFault {
        match error {
            read::Error::Gone => SendFault::Gone,
            read::Error::Damaged | read::Error::TooFew { lost: true, .. } => {
                SendFault::Version(format!("the version cannot be read in this cluster ({error}); see `keepstone lost-objects list`"))
            }
            _ => SendFault::Local(error.to_string()),
        }
    }
}
