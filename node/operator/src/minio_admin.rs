//! MinIO's users, groups and policies in terms of this store, for its admin API. All of them lie in the first account.
//!
//! A *user* is a user with an access key of its own name. A *group* is a group. A *policy* is a set of
//! [translated parts](control::directory::minio_policy), which a user or group holds together.
//!
//! Always holds:
//! - A change of groups or policies is one edit, which is judged in the directory that it is applied to.
//! - A change can be repeated after a lost answer. One of several steps never passes through more rights than it begins or ends with.

mod changes;
mod view;

pub use changes::PolicyChange;
pub use view::{MinioView, ShownPolicy};

use crate::operator::Error;
use control::directory::iam::KeyExpiry;
use std::ops::RangeInclusive;

/// How far ahead MinIO lets a service account expire.
const EXPIRY_AHEAD_MS: RangeInclusive<u64> = 15 * 60_000..=365 * protocol::lifecycle::DAY_MS;

/// The failures that MinIO's clients tell apart.
#[derive(Debug, thiserror::Error)]
pub enum MinioError {
    #[error("there is no such user")]
    NoSuchUser,
    #[error("there is no such group")]
    NoSuchGroup,
    #[error("there is no such policy")]
    NoSuchPolicy,
    /// The name belongs to a service account, to another account, or to a user of another name.
    #[error("the access key is not that of a user")]
    NotAUser,
    #[error("the group has members")]
    GroupNotEmpty,
    #[error("the policy is attached")]
    PolicyInUse,
    #[error("the change is in effect already")]
    AlreadyApplied,
    #[error("the policy is refused: {0}")]
    MalformedPolicy(String),
    #[error(transparent)]
    Other(#[from] Error),
}

impl From<control::Error> for MinioError {
    fn from(error: control::Error) -> MinioError {
        MinioError::Other(error.into())
    }
}

/// The expiry that a client has stated for a service account. The start of 1970 and earlier times mean never.
pub fn parse_expiry(text: &str, now_ms: u64) -> Result<KeyExpiry, Error> {
    match remote::parse_time(text) {
        Some(0) => Ok(KeyExpiry::default()),
        Some(at_ms) if EXPIRY_AHEAD_MS.contains(&at_ms.saturating_sub(now_ms)) => Ok(KeyExpiry { at_ms: Some(at_ms) }),
        _ => Err(Error::Invalid("an expiration is a time of RFC 3339, from 15 minutes to 365 days ahead".to_owned())),
    }
}
