//! The root key on a node: the pair that the node states, and the pair that is in force. The rules are in [`control::settings`].
//!
//! ```text
//! fingerprint = HMAC(HMAC(store secret, "keepstone root key 1" | cluster id), access key | 0 | secret key)
//! ```
//!
//! The secret key is encrypted like an [imported one](crate::imported_keys).
//!
//! Always holds: once the cluster has a root key, the node's own pair counts only if it is that key.

use crate::imported_keys;
use crate::object_keys::StoreKey;
use crate::secret_keys::{SecretKeys, mac};
use control::settings::{EncryptedPair, LiveSettings, PairFingerprint, RootPair};
use std::sync::{Arc, Mutex};

type DecryptedPair = (PairFingerprint, Arc<RootPair>);

/// Follows the settings of one node. It asks no other node, so it works without a quorum. Cheap to clone.
#[derive(Clone, Debug)]
pub struct RootKey {
    started_with: Arc<RootPair>,
    live: LiveSettings,
    keys: SecretKeys,
    /// Saves each request a decryption.
    decrypted: Arc<Mutex<Option<DecryptedPair>>>,
}

impl RootKey {
    pub fn new(started_with: RootPair, live: LiveSettings, keys: SecretKeys) -> RootKey {
        RootKey { started_with: Arc::new(started_with), live, keys, decrypted: Arc::default() }
    }

    /// What the node's file, flags or variables say now.
    pub fn stated(&self) -> Arc<RootPair> {
        self.live.edited_root_key().unwrap_or_else(|| self.started_with.clone())
    }

    /// The node's credentials file has changed to `pair`.
    pub fn edit(&self, pair: RootPair) {
        self.live.edit_root_key(pair);
    }

    /// The pair that signs. `None` if the cluster's is from a backup and unconfirmed, or was stored under another store secret.
    pub fn in_force(&self) -> Option<Arc<RootPair>> {
        let in_force = self.live.in_force();
        let Some(stored) = &in_force.row.root_key else { return Some(self.stated()) };
        if stored.is_restored {
            return None;
        }
        let EncryptedPair { access_key, secret, fingerprint } = &stored.pair;
        let mut decrypted = self.decrypted.lock().expect("nothing panics under this lock");
        if decrypted.as_ref().is_none_or(|(known, _)| known != fingerprint) {
            let secret_key = imported_keys::decrypt(&self.keys, access_key, secret)?;
            *decrypted = Some((*fingerprint, Arc::new(RootPair { access_key: access_key.clone(), secret_key })));
        }
        decrypted.as_ref().map(|(_, pair)| pair.clone())
    }

    /// The root key's access key, even if no pair is [in force](Self::in_force).
    pub fn access_key(&self) -> String {
        self.live.in_force().row.root_key.as_ref().map_or_else(|| self.stated().access_key.clone(), |stored| stored.pair.access_key.clone())
    }

    /// Compares with [`Self::access_key`], without the allocation.
    pub fn has_access_key(&self, access_key: &str) -> bool {
        match &self.live.in_force().row.root_key {
            Some(stored) => stored.pair.access_key == access_key,
            None => self.stated().access_key == access_key,
        }
    }
}

/// `pair` as the root group may see it, under a new salt.
pub fn encrypt(keys: &SecretKeys, pair: &RootPair) -> EncryptedPair {
    let RootPair { access_key, secret_key } = pair;
    let secret = imported_keys::encrypt(keys, access_key, secret_key);
    let mac = mac(&keys.derive(b"keepstone root key 1"), &[access_key.as_bytes(), &[0], secret_key.as_bytes()]);
    let fingerprint = PairFingerprint { store_secret: StoreKey::new(keys).fingerprint().0, mac };
    EncryptedPair { access_key: access_key.clone(), secret, fingerprint }
}
