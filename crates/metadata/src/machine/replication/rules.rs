//! A bucket's replication rules, and which of them applies to a version. Pure. The order of fields is a disk format.

use serde::{Deserialize, Serialize};

/// Most rules of a bucket. Every write decodes them.
pub const RULES_MAX: usize = 100;
/// Most remotes that the rules of a bucket name.
pub const LINKS_MAX: usize = 4;

/// The rules of one bucket. Each remote that they name, also in a disabled rule, has a link.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ReplicationRules {
    pub rules: Vec<ReplicationRule>,
}

/// Which versions go to one remote.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ReplicationRule {
    /// The name of the remote's row in the directory.
    pub remote: String,
    /// The remote is no Keepstone, so it orders versions by their arrival.
    pub is_plain: bool,
    pub is_enabled: bool,
    /// Of the rules for one remote that select a version, the highest applies.
    pub priority: u32,
    pub prefix: String,
    /// A version needs all of these.
    pub tags: Vec<(String, String)>,
    pub delete_markers: bool,
    /// Versions that are older than the rule are backfilled.
    pub existing_objects: bool,
    /// Changes to the tags and locks of replicas are sent.
    pub replica_modifications: bool,
    /// The storage class at the remote. `None`: its default.
    pub class: Option<String>,
}

impl ReplicationRules {
    /// The rule that sends an object with `tags` to `remote`. Without tags it is a delete marker.
    pub fn matching(&self, remote: &str, key: &str, tags: Option<&[(String, String)]>) -> Option<&ReplicationRule> {
        let selecting = self.covering(remote, key).filter(|rule| rule.tags.iter().all(|tag| tags.unwrap_or_default().contains(tag)));
        selecting.max_by_key(|rule| rule.priority).filter(|rule| tags.is_some() || rule.delete_markers)
    }

    /// Whether any remote has a [matching](Self::matching) rule.
    pub fn matches(&self, key: &str, tags: Option<&[(String, String)]>) -> bool {
        self.rules.iter().any(|rule| self.matching(&rule.remote, key, tags).is_some())
    }

    /// Whether an enabled rule for `remote` has a prefix of `key`, whatever tags it asks for.
    pub fn covers(&self, remote: &str, key: &str) -> bool {
        self.covering(remote, key).next().is_some()
    }

    /// The enabled rules for `remote` whose prefix `key` has.
    pub(super) fn covering<'a>(&'a self, remote: &str, key: &str) -> impl Iterator<Item = &'a ReplicationRule> {
        self.enabled(remote).filter(move |rule| key.starts_with(&rule.prefix))
    }

    pub(super) fn enabled<'a>(&'a self, remote: &str) -> impl Iterator<Item = &'a ReplicationRule> {
        self.rules.iter().filter(move |rule| rule.is_enabled && rule.remote == remote)
    }
}
