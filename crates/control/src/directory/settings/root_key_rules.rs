//! The root key as a setting of the cluster: the key pair that a node's credentials file, flags or variables give.
//!
//! Keepstone never rewrites those files, so after a rotation they hold a key that may have leaked. The row therefore remembers the
//! fingerprints of the pairs that it has replaced. The rules here are pure, and see only ciphertexts and keyed fingerprints.
//!
//! Always holds:
//! - No file brings back one of the last 32 replaced pairs, except that a store of one node may undo an edit, and that a pair which
//!   only a change of the store secret has ended returns with its secret.
//! - A first statement, an unchanged file and a node with a wrong store secret replace no key that is in force.
//! - A key from a backup is not in force until a node's note or file confirms it.

use super::root_key::{EncryptedPair, PairFingerprint, ReplacedPair, RootKeyOffer, StoredRootKey};
use super::rows::{SETTLED, Statement};
use super::source::SettingSource;
use super::tables::SettingsTables;
use crate::{Error, feature};
use protocol::NodeId;
use protocol::encryption::Fingerprint;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl SettingsTables {
    /// Puts the fingerprint of `offer` into the statement of `node`, and obeys it if it is an edit. `previous` is the fingerprint that
    /// the node stated last; `None` for a first statement. `nodes` are those of the map. Repeating the call changes nothing.
    pub fn state_root_key(&mut self, node: NodeId, previous: Option<PairFingerprint>, offer: &RootKeyOffer, nodes: &BTreeSet<NodeId>) {
        let own = offer.pair.fingerprint;
        let has_wrong_secret = self.store_secret.is_some_and(|recorded| recorded != Fingerprint(own.store_secret));
        // Under a wrong secret an unchanged pair has another fingerprint, which would hide an edit from the next start.
        let stated = if has_wrong_secret { previous } else { Some(own) };
        let Some(statement) = self.statements.get_mut(&node) else { return };
        if statement.root_key != stated {
            let revision = self.next_revision.max(statement.revision + 1);
            *statement = Arc::new(Statement { revision, root_key: stated, ..Statement::clone(statement) });
        }
        if has_wrong_secret || !self.is_open() {
            return;
        }
        let is_alone = nodes.len() == 1;
        let comparable = previous.filter(|previous| previous.store_secret == own.store_secret);
        let is_edit = comparable.is_some_and(|previous| previous != own) && (is_alone || !offer.is_generated);
        let pair = offer.pair.clone();
        let Some(stored) = self.row.root_key.clone() else {
            if is_edit {
                self.replace_root_key(pair, SettingSource::File(node), self.next_revision, previous);
            } else if self.row.wanted_root_key == Some(own) {
                self.replace_root_key(pair, SettingSource::Command, self.next_revision, None);
            } else if self.lacking_statements(nodes).is_empty() && self.statements.values().all(|other| other.root_key == Some(own)) {
                self.replace_root_key(pair, SettingSource::Agreed, SETTLED, None);
            }
            return;
        };
        let replacement = stored.replacement_of(own);
        if stored.pair.fingerprint.store_secret != own.store_secret {
            // An earlier store secret is back. The pair that was in force under it returns too, unless this node's file was stale.
            let may_return =
                stored.has_only_changed_secret_since(own, is_alone) && previous.is_none_or(|previous| previous == stored.pair.fingerprint);
            // Without a recorded fingerprint, it may be this node that has the wrong secret.
            if self.store_secret.is_none() || (replacement.is_some() && !may_return) {
                return;
            }
            // The new secret cannot read the old fingerprints. But the node's last statement tells whether its file was stale.
            if comparable.is_none() && previous.is_some_and(|previous| stored.replacement_of(previous).is_some()) {
                let mut kept = stored;
                kept.remember([ReplacedPair { revision: self.next_revision, fingerprint: own, by_edit: false }]);
                self.row.root_key = Some(kept);
            } else {
                self.replace_root_key(pair, SettingSource::File(node), self.next_revision, None);
            }
        } else if stored.is_restored {
            // The pair keeps the rank of the backup, so a note of any later change still wins.
            if replacement.is_none() {
                self.replace_root_key(pair, SettingSource::File(node), stored.changed, None);
            }
        } else if is_edit && own != stored.pair.fingerprint && replacement.is_none_or(|replacement| replacement.by_edit && is_alone) {
            self.replace_root_key(pair, SettingSource::File(node), self.next_revision, None);
        }
    }

    /// An operator gives the root key a new secret.
    pub fn rotate_root_key(&mut self, pair: EncryptedPair) -> Result<(), Error> {
        self.require_root_key_row()?;
        if self.row.root_key.as_ref().is_some_and(|stored| stored.pair.access_key != pair.access_key) {
            return Err(Error::Refused(format!("{} is no longer the root key: see `keepstone access-key list`", pair.access_key)));
        }
        if !self.differing_root_keys().is_empty() {
            let advice = "choose one with `keepstone settings take root-key --from NODE`, and then rotate it";
            return Err(Error::Refused(format!("the nodes have different root keys: {advice}")));
        }
        self.replace_root_key(pair, SettingSource::Command, self.next_revision, None);
        Ok(())
    }

    /// Asks the node `from` to make its pair the cluster's, as only that node has the secret. Returns the pair's fingerprint.
    pub fn want_root_key(&mut self, from: NodeId) -> Result<PairFingerprint, Error> {
        self.require_root_key_row()?;
        let unknown = || Error::Refused(format!("node {from} has stated no root key: see `keepstone status`"));
        let wanted = self.statements.get(&from).and_then(|statement| statement.root_key).ok_or_else(unknown)?;
        match &self.row.root_key {
            None => self.row.wanted_root_key = Some(wanted),
            Some(stored) if stored.pair.fingerprint == wanted => {}
            Some(_) => {
                let advice = "`keepstone access-key rotate` or an edit of a node's credentials file changes it";
                return Err(Error::Refused(format!("the cluster has a root key already, and node {from} states another: {advice}")));
            }
        }
        Ok(wanted)
    }

    /// The nodes, grouped by their root keys. Empty unless they accept different ones.
    pub fn differing_root_keys(&self) -> Vec<Vec<NodeId>> {
        let mut groups: BTreeMap<PairFingerprint, Vec<NodeId>> = BTreeMap::new();
        for (node, statement) in &self.statements {
            if let Some(fingerprint) = statement.root_key {
                groups.entry(fingerprint).or_default().push(*node);
            }
        }
        if self.row.root_key.is_some() || groups.len() < 2 {
            return Vec::new();
        }
        let mut groups = Vec::from_iter(groups.into_values());
        groups.sort();
        groups
    }

    /// Whether the file of `node` has another pair than the cluster. That is normal after a rotation.
    pub fn has_stale_root_key(&self, node: NodeId) -> bool {
        let stated = self.statements.get(&node).and_then(|statement| statement.root_key);
        stated.zip(self.row.root_key.as_ref()).is_some_and(|(stated, stored)| stated != stored.pair.fingerprint)
    }

    fn require_root_key_row(&self) -> Result<(), Error> {
        if self.is_open() {
            return Ok(());
        }
        let level = feature::CLUSTER_SETTINGS;
        Err(Error::Refused(format!("below level {level} each node takes the root key from its credentials file: change it there")))
    }

    /// `previous` is a pair that was in force on a node, and that no statement has any more.
    fn replace_root_key(&mut self, pair: EncryptedPair, source: SettingSource, changed: u64, previous: Option<PairFingerprint>) {
        let (ended, replaced) = match self.row.root_key.take() {
            Some(stored) => (vec![stored.pair.fingerprint], stored.replaced),
            None => (Vec::from_iter(self.statements.values().filter_map(|statement| statement.root_key).chain(previous)), Vec::new()),
        };
        let revision = self.next_revision;
        let by_edit = matches!(source, SettingSource::File(_));
        let mut key = StoredRootKey { changed, stored: revision, source, pair, is_restored: false, replaced };
        key.remember(ended.into_iter().map(|fingerprint| ReplacedPair { revision, fingerprint, by_edit }));
        self.row.root_key = Some(key);
        self.row.wanted_root_key = None;
    }
}

#[cfg(test)]
mod tests;
