//! The rule of one gateway: which scan counts for it, and what it knows of the policies of users and roles.
//!
//! Once the cluster has a value for the setting, one node scans for all and stores the result beside it. Until then, as below level 11,
//! a node that has the setting in its own file scans for itself after each start.
//!
//! A request that began before the setting was turned on could store a key with a slash behind the scan. So such *literal writes* are
//! counted, and the cluster's scan begins only when no node has one.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use access::AccountId;
use control::Directory;
use control::settings::{LiveSettings, SETTLED, SettingKey, SettingsInForce, SlashCheck};
use runtime::sync::watch;
use runtime::time::timeout;
use s3s::{S3Result, s3_error};
use serde::{Deserialize, Serialize};

use super::policies::{self, SlashedPolicy};
use crate::gate::AdmittedRequest;
use crate::gate::operation::Operation;

/// How long a request waits for the scan, which ends within moments on most stores.
pub(super) const SCAN_WAIT: Duration = Duration::from_secs(5);

/// The state of the rule that drops the slash before a key, in one gateway.
pub struct SlashRule {
    pub(super) live: LiveSettings,
    /// The result of this node's scan for itself.
    pub(super) own_check: watch::Sender<SlashCheck>,
    /// Why the last try of a scan on this node has failed.
    pub(super) failure: watch::Sender<Option<String>>,
    /// Each [`LiteralWrite`] holds a clone.
    literal_writes: Arc<()>,
    /// The directory that was last searched, and what it had. All requests share one search until the directory changes.
    searched: Mutex<(Weak<Directory>, Vec<SlashedPolicy>)>,
}

/// How far the scan for stored keys and policies with a leading slash has got, as one gateway knows it. The default is a scan that has not
/// ended.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct SlashScan {
    /// The scan has read everything and found nothing, so keys are rewritten.
    pub is_clean: bool,
    /// The first key or policy that it found, as a sentence. The scan has ended, and requests with such keys are refused.
    pub found: Option<String>,
    /// Why its last try failed. It keeps trying.
    pub failure: Option<String>,
    /// The gateway may still store a key with a leading slash: it has the setting off, or a request from that time is running.
    pub takes_literal_keys: bool,
}

/// A request that began without the rule, and could store what a scan must find. It counts until all clones are dropped.
#[derive(Clone, Debug)]
pub(crate) struct LiteralWrite {
    /// The setting was turned on before the request was counted. The scan may have begun, so the request must be refused.
    pub is_too_late: bool,
    _counted: Arc<()>,
}

/// Whether the node has the setting only from its own file.
pub(super) fn is_own(settings: &SettingsInForce) -> bool {
    settings.behaviour.drop_leading_slash && !settings.row.values.contains_key(&SettingKey::DropLeadingSlash)
}

/// Whether a node's scan for itself decides. If all nodes had the setting when it became the cluster's, it does so until the cluster's
/// scan has ended, so that an upgrade interrupts no client.
pub(super) fn is_own_check_in_force(settings: &SettingsInForce) -> bool {
    let stored = settings.row.values.get(&SettingKey::DropLeadingSlash);
    settings.behaviour.drop_leading_slash
        && stored.is_none_or(|stored| stored.changed == SETTLED && settings.row.slash_check == SlashCheck::Checking)
}

impl SlashRule {
    pub(crate) fn new(live: LiveSettings) -> SlashRule {
        SlashRule {
            live,
            own_check: watch::channel(SlashCheck::Checking).0,
            failure: watch::channel(None).0,
            literal_writes: runtime::counter::token("writes that may store a leading slash"),
            searched: Mutex::default(),
        }
    }

    /// The present state.
    pub fn scan(&self) -> SlashScan {
        let settings = self.live.in_force();
        // The count is read after the setting, and a request reads the setting after it is counted. So one of the two sees the other.
        let takes_literal_keys = !settings.behaviour.drop_leading_slash || Arc::strong_count(&self.literal_writes) > 1;
        let pending = SlashScan { takes_literal_keys, ..SlashScan::default() };
        match self.check(&settings) {
            SlashCheck::Checking => SlashScan { failure: self.failure.borrow().clone(), ..pending },
            SlashCheck::Passed => SlashScan { is_clean: true, ..pending },
            SlashCheck::Found(found) => SlashScan { found: Some(found), ..pending },
        }
    }

    /// Counts a request that began with the setting off, if it could store a key or a log prefix with a leading slash.
    pub(crate) fn begin_literal_write(&self, admitted: &AdmittedRequest) -> Option<LiteralWrite> {
        let has_slash = admitted.path.get_object_key().is_some_and(|key| key.starts_with('/'));
        if admitted.operation.only_reads() || !(has_slash || admitted.operation == Operation::PutBucketLogging) {
            return None;
        }
        let counted = self.literal_writes.clone();
        Some(LiteralWrite { is_too_late: self.live.behaviour().drop_leading_slash, _counted: counted })
    }

    /// Refuses unless the scan is clean. The error does not say what was found, which may be another account's.
    pub(crate) async fn check_scan(&self) -> S3Result<()> {
        match timeout(SCAN_WAIT, self.ended_check()).await {
            Ok(SlashCheck::Passed) => Ok(()),
            Ok(SlashCheck::Found(_)) => Err(s3_error!(
                InvalidRequest,
                "This node is set to drop the slash before a key, but the store has a key or policy with such a slash, so it refuses \
                 these keys. The operator should run `keepstone status`."
            )),
            _ => Err(s3_error!(
                ServiceUnavailable,
                "This node drops the slash before a key once the scan of the store for such keys has ended, and it has not finished. \
                 Please try again."
            )),
        }
    }

    /// Waits until the scan has ended or failed, or the setting is off.
    async fn ended_check(&self) -> SlashCheck {
        let mut changed_settings = self.live.subscribe();
        let mut own_checks = self.own_check.subscribe();
        let mut failures = self.failure.subscribe();
        loop {
            let settings = self.live.in_force();
            let check = self.check(&settings);
            if check != SlashCheck::Checking || !settings.behaviour.drop_leading_slash || self.failure.borrow().is_some() {
                return check;
            }
            runtime::select! {
                _ = changed_settings.changed() => {}
                _ = own_checks.changed() => {}
                _ = failures.changed() => {}
            }
        }
    }

    /// The result that counts under `settings`.
    fn check(&self, settings: &SettingsInForce) -> SlashCheck {
        if is_own_check_in_force(settings) {
            self.own_check.borrow().clone()
        } else if settings.behaviour.drop_leading_slash {
            settings.row.slash_check.clone()
        } else {
            SlashCheck::Checking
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
        formatter.debug_tuple("SlashRule").field(&self.scan()).finish()
    }
}
