//! The root key as the row `settings` stores it: an encrypted pair, and the fingerprints of the pairs that it has replaced.

use super::source::SettingSource;
use crate::directory::imported_keys::ImportedSecret;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// How many replaced pairs the row remembers.
pub(super) const REPLACED_MAX: usize = 32;

/// A key pair in clear. It is never stored, and its secret is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct RootPair {
    pub access_key: String,
    pub secret_key: String,
}

/// Tells key pairs apart. Two fingerprints can be compared only if they were made with the same store secret.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct PairFingerprint {
    /// The fingerprint of that store secret.
    pub store_secret: [u8; 8],
    pub mac: [u8; 32],
}

/// A key pair as the root group may see it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EncryptedPair {
    pub access_key: String,
    pub secret: ImportedSecret,
    pub fingerprint: PairFingerprint,
}

/// A part of the [row](super::SettingsRow). It holds no secret in clear.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoredRootKey {
    /// As [`StoredSetting::changed`](super::StoredSetting::changed).
    pub changed: u64,
    /// The revision that stored this pair. It is above `changed` if the pair stands in for one from a backup.
    pub(super) stored: u64,
    pub source: SettingSource,
    pub pair: EncryptedPair,
    /// It comes from a backup, so it may have been replaced since.
    pub is_restored: bool,
    /// The oldest first.
    pub(super) replaced: Vec<ReplacedPair>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(super) struct ReplacedPair {
    pub revision: u64,
    pub fingerprint: PairFingerprint,
    pub by_edit: bool,
}

/// What a node's file says about the root key.
#[derive(Clone, Debug)]
pub struct RootKeyOffer {
    pub pair: EncryptedPair,
    /// The node has drawn the pair at this start, because it found none.
    pub is_generated: bool,
}

impl fmt::Debug for RootPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RootPair").field("access_key", &self.access_key).finish_non_exhaustive()
    }
}

impl StoredRootKey {
    /// The later of the two keys, with what both have replaced.
    pub(super) fn merged(&self, other: &StoredRootKey) -> StoredRootKey {
        let rank = |key: &StoredRootKey| (key.changed, !key.is_restored, key.stored);
        let (later, earlier) = if rank(self) < rank(other) { (other, self) } else { (self, other) };
        let mut merged = later.clone();
        merged.remember(earlier.replaced.iter().copied());
        merged
    }

    pub(super) fn remember(&mut self, more: impl IntoIterator<Item = ReplacedPair>) {
        let mut all = Vec::from_iter(self.replaced.iter().copied().chain(more));
        all.sort_unstable_by(|one, other| other.cmp(one));
        let mut seen = BTreeSet::from([self.pair.fingerprint]);
        all.retain(|entry| seen.insert(entry.fingerprint));
        all.truncate(REPLACED_MAX);
        all.reverse();
        self.replaced = all;
    }

    /// Whether changes of the store secret alone lead from the replaced pair `fingerprint` to this one. A rotation would have left an
    /// entry that is not `by_edit`, and an edit would have left two pairs under one secret. With `may_undo_edits`, edits do not count.
    pub(super) fn has_only_changed_secret_since(&self, fingerprint: PairFingerprint, may_undo_edits: bool) -> bool {
        let Some(ended) = self.replacement_of(fingerprint) else { return false };
        let mut secrets = BTreeSet::from([self.pair.fingerprint.store_secret]);
        let mut since = self.replaced.iter().filter(|entry| entry.revision >= ended.revision);
        since.all(|entry| entry.by_edit && (may_undo_edits || secrets.insert(entry.fingerprint.store_secret)))
    }

    pub(super) fn replacement_of(&self, fingerprint: PairFingerprint) -> Option<ReplacedPair> {
        self.replaced.iter().copied().find(|entry| entry.fingerprint == fingerprint)
    }
}
