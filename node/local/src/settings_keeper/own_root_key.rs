//! The pair that a node states as its root key, in the form that the root group may see.

use crate::settings::Settings;
use control::settings::{PairFingerprint, RootKeyOffer, RootPair, StoredRootKey};
use keys::root_key;
use keys::secret_keys::SecretKeys;
use protocol::ClusterId;

pub(super) struct OwnRootKey {
    keys: SecretKeys,
    pub offer: RootKeyOffer,
    /// The last remark in the log, and the pair that it was about.
    logged: Option<(&'static str, PairFingerprint)>,
}

impl OwnRootKey {
    pub(super) fn new(settings: &Settings, cluster: ClusterId) -> OwnRootKey {
        let keys = SecretKeys::new(&settings.secrets.store, cluster);
        let pair = root_key::encrypt(&keys, &settings.gateway.root_pair());
        OwnRootKey { keys, offer: RootKeyOffer { pair, is_generated: settings.stated.has_generated_root_key }, logged: None }
    }

    pub(super) fn edit(&mut self, pair: &RootPair) {
        self.offer = RootKeyOffer { pair: root_key::encrypt(&self.keys, pair), is_generated: false };
    }

    /// Logs once why the node's own pair is not the one in force.
    pub(super) fn compare(&mut self, stored: &StoredRootKey) {
        let own = self.offer.pair.fingerprint;
        let remark = if stored.is_restored {
            "no root key is in force: the stored one is from a backup, and this node's was replaced before that backup"
        } else if stored.pair.fingerprint.store_secret != own.store_secret {
            "no root key is in force on this node: it was stored under another store secret"
        } else if stored.pair.fingerprint != own {
            "the cluster has another root key than this node's file, flags or variables, whose pair is refused"
        } else {
            self.logged = None;
            return;
        };
        if self.logged.replace((remark, own)) != Some((remark, own)) {
            tracing::warn!("{remark}. If you need a new secret, run `keepstone access-key rotate {}`", stored.pair.access_key);
        }
    }
}
