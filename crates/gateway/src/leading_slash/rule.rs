//! The rule of one gateway: its scan, and what it knows of the policies of users and roles.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use access::AccountId;
use control::Directory;
use runtime::sync::watch;
use runtime::task::Task;
use runtime::time::timeout;
use s3s::{S3Result, s3_error};
use serde::{Deserialize, Serialize};

use super::policies::{self, SlashedPolicy};

/// How long a request waits for the scan, which ends within moments of the start on most stores.
const SCAN_WAIT: Duration = Duration::from_secs(5);

/// Exists only in a gateway that drops leading slashes. Dropping it ends the scan.
pub(crate) struct SlashRule {
    scan: watch::Receiver<SlashScan>,
    /// The directory that was last searched, and what it had. All requests share one search until the directory changes.
    searched: Mutex<(Weak<Directory>, Vec<SlashedPolicy>)>,
    _scanning: Task<()>,
}

/// How far a gateway with [`drop_leading_slash`](crate::Leniency::drop_leading_slash) has got in its scan for stored keys and policies with
/// a leading slash. The default is a scan that has not ended.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct SlashScan {
    /// The scan has read everything and found nothing, so keys are rewritten.
    pub is_clean: bool,
    /// The first key or policy that it found, as a sentence. The scan has ended, and requests with such keys are refused.
    pub found: Option<String>,
    /// Why its last try failed. It keeps trying.
    pub failure: Option<String>,
}

impl SlashRule {
    /// A rule whose `scan` is kept up to date by the task `scanning`.
    pub(crate) fn new(scan: watch::Receiver<SlashScan>, scanning: Task<()>) -> SlashRule {
        SlashRule { scan, searched: Mutex::default(), _scanning: scanning }
    }

    /// Follows the scan.
    pub(crate) fn scan(&self) -> watch::Receiver<SlashScan> {
        self.scan.clone()
    }

    /// Refuses unless the scan is clean. The error does not say what was found, which may be another account's.
    pub(crate) async fn check_scan(&self) -> S3Result<()> {
        let mut scan = self.scan();
        // Whether or not the wait runs out, the state afterwards decides.
        let _ = timeout(SCAN_WAIT, scan.wait_for(|scan| *scan != SlashScan::default())).await;
        match &*self.scan.borrow() {
            SlashScan { is_clean: true, .. } => Ok(()),
            SlashScan { found: Some(_), .. } => Err(s3_error!(
                InvalidRequest,
                "This node is set to drop the slash before a key, but the store has a key or policy with such a slash, so it refuses \
                 these keys. The operator should run `keepstone status`."
            )),
            _ => Err(s3_error!(
                ServiceUnavailable,
                "This node drops the slash before a key once it has scanned the store for such keys, and has not finished. \
                 Please try again."
            )),
        }
    }

    /// Whether `directory` has a policy with a leading slash that a user or role of `account` could hold. The log names a new one.
    pub(crate) fn has_slashed_policy(&self, directory: &Arc<Directory>, account: AccountId) -> bool {
        let mut searched = self.searched.lock().expect("nothing panics under this lock");
        let (known, found) = &mut *searched;
        if known.as_ptr() != Arc::as_ptr(directory) {
            let earlier = std::mem::replace(found, policies::in_directory(directory));
            let earlier = BTreeSet::from_iter(earlier.into_iter().map(|policy| policy.finding));
            if let Some(new) = found.iter().find(|policy| !earlier.contains(&policy.finding)) {
                tracing::warn!("refusing keys with a leading slash to the users and roles that could hold this policy: {}", new.finding);
            }
            *known = Arc::downgrade(directory);
        }
        found.iter().any(|policy| policy.account.is_none_or(|own| own == account))
    }
}

impl std::fmt::Debug for SlashRule {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("SlashRule").field(&*self.scan.borrow()).finish()
    }
}
