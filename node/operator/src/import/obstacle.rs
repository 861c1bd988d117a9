//! Why a step of an import did not succeed, and how far that reaches.

use crate::retry_budget::RetryBudget;
use remote::replica::codes;
use remote::{Error, Fault};
use runtime::time::{Backoff, sleep};
use std::fmt;
use std::time::Duration;

/// About 40 s in all: longer than an election, or the restart of a server.
const RETRIES_MAX: u32 = 9;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(8));
/// Refusals of this store that follow from the object itself.
const BEYOND_LIMITS: [&str; 6] =
    ["BadRequest", "InvalidBucketName", "InvalidTag", "KeyTooLongError", "MetadataTooLarge", "RequestHeaderSectionTooLarge"];

pub(super) type Attempt<T> = Result<T, ImportObstacle>;

#[derive(Clone, Debug)]
pub(super) enum ImportObstacle {
    /// The source answered so.
    Source(Error),
    /// This store answered so.
    Here(Error),
    LeftOut(String),
    Failed(String),
}

/// Repeats `step` while it fails in a way that may pass.
pub(super) async fn retry<T, F: Future<Output = Attempt<T>>>(step: impl Fn() -> F) -> Attempt<T> {
    let mut budget = RetryBudget::new(BACKOFF, RETRIES_MAX);
    loop {
        let obstacle = match step().await {
            Err(obstacle) if obstacle.is_transient() => obstacle,
            result => return result,
        };
        // Only this store's `SlowDown` is known to pass. One object that the source keeps refusing must not hold up the others.
        let code_here = if let ImportObstacle::Here(error) = &obstacle { error.code() } else { None };
        let Some(pause) = budget.next_pause(code_here) else { return Err(obstacle) };
        tracing::info!(%obstacle, "trying again");
        sleep(pause).await;
    }
}

impl ImportObstacle {
    pub(super) fn failed(reason: impl fmt::Display) -> ImportObstacle {
        ImportObstacle::Failed(reason.to_string())
    }

    /// Whether no later pass would do better.
    pub(super) fn is_permanent(&self) -> bool {
        match self {
            ImportObstacle::Source(error) => is_archived(error) || needs_customer_key(error),
            ImportObstacle::Here(error) => error.code().is_some_and(|code| BEYOND_LIMITS.contains(&code)),
            ImportObstacle::LeftOut(_) => true,
            ImportObstacle::Failed(_) => false,
        }
    }

    /// Whether the other objects of the bucket would fail too. One damaged or forbidden object at the source must not hold them up.
    pub(super) fn ends_pass(&self) -> bool {
        match self {
            _ if self.is_permanent() => false,
            ImportObstacle::Source(Error::Refused { status: 500.., .. }) => false,
            ImportObstacle::Source(error) | ImportObstacle::Here(error) => {
                error.fault() == Fault::Link && error.code() != Some("AccessDenied")
            }
            _ => false,
        }
    }

    fn is_transient(&self) -> bool {
        match self {
            ImportObstacle::Here(Error::Source(_)) => true,
            // The gateway may not have heard of the import's key yet.
            ImportObstacle::Here(error) => error.is_transient() || is_unknown_key(error),
            ImportObstacle::Source(error) => error.is_transient(),
            _ => false,
        }
    }
}

impl fmt::Display for ImportObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use ImportObstacle::{Failed, Here, LeftOut, Source};
        match self {
            Source(error) if is_archived(error) => f.write_str("it is archived: restore it at the source before the last pass"),
            Source(error) if needs_customer_key(error) => f.write_str("it is encrypted with SSE-C: copy it with a client that has its key"),
            Source(error) if error.status() == Some(412) || matches!(error.code(), Some("NoSuchKey" | "NoSuchVersion")) => {
                f.write_str("it changed at the source after it was listed: run another pass")
            }
            Source(error) | Here(error @ Error::Source(_)) => write!(f, "at the source, {error}"),
            Here(error) if is_unknown_key(error) => write!(f, "here, {error}. Another import may have taken over"),
            Here(error) if error.code() == Some("BadDigest") => f.write_str(MISMATCH),
            Here(error) if error.code() == Some("KMS.NotFoundException") => {
                write!(f, "here, {error}. Add it with `keepstone encryption-key create`")
            }
            Here(error) => write!(f, "here, {error}"),
            LeftOut(reason) | Failed(reason) => f.write_str(reason),
        }
    }
}

pub(super) const MISMATCH: &str =
    "its bytes do not match its ETag or checksum, so it may be damaged at the source. If ETags are no MD5 there, give --ignore-etags";

fn is_archived(error: &Error) -> bool {
    error.code() == Some("InvalidObjectState")
}

fn needs_customer_key(error: &Error) -> bool {
    matches!(error, Error::Refused { status: 400, message, .. } if message.to_ascii_lowercase().contains("encrypt"))
}

fn is_unknown_key(error: &Error) -> bool {
    matches!(error.code(), Some("InvalidAccessKeyId" | codes::NOT_ACCEPTED))
}
