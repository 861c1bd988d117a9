//! The two secrets of a cluster. The cluster secret admits nodes and operators, and can be changed. The store secret is what S3's secret
//! keys and the key ring derive from, and stays for good.

use runtime::rpc::{Rpc, Secret};

/// What a node or an operator's command knows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Secrets {
    /// The cluster secret that is tried first.
    pub cluster: Secret,
    /// Another that is accepted while the cluster secret is being changed.
    pub second: Option<Secret>,
    pub store: Secret,
}

impl Secrets {
    /// One secret for both uses.
    pub fn undivided(secret: Secret) -> Secrets {
        Secrets { cluster: secret.clone(), second: None, store: secret }
    }

    /// Whether the store secret is the only cluster secret, as in releases that had no store secret.
    pub fn is_undivided(&self) -> bool {
        self.second.is_none() && self.cluster == self.store
    }

    /// Makes `rpc` trust these cluster secrets and no others.
    pub fn apply(&self, rpc: &Rpc) {
        rpc.set_secrets(&std::iter::once(&self.cluster).chain(&self.second).cloned().collect::<Vec<_>>());
    }
}
