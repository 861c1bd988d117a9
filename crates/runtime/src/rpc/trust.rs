//! Whom one end of the connections trusts: the cluster secrets, levels, nodes and founding mark that it accepts.
//!
//! Invariant: a connection ends as soon as it could not be made again. But one without a mark stays when a mark becomes required: its
//! peer was there before the cluster grew.

use hmac::{Hmac, KeyInit, Mac};
use protocol::{ClusterId, NodeId};
use sha2::Sha256;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::Secret;
use crate::side::peer_tls::PeerTls;
use crate::sync::watch;

/// Every end refuses a peer that announces less. Release 0.4.0 was the first to announce this level.
const PEER_LEVEL_MIN: u8 = 10;

/// The identity of one end of a connection.
pub(crate) struct Identity {
    pub node: NodeId,
    pub cluster: ClusterId,
    trust: watch::Sender<Trust>,
}

/// What an end accepts at one moment.
#[derive(Clone)]
pub(crate) struct Trust {
    /// In the order in which they are tried.
    pub secrets: Vec<Secret>,
    /// One key for each of `secrets`.
    pub tls: Arc<PeerTls>,
    /// A peer must announce at least this level.
    pub level_min: u8,
    /// The founding mark, once it is known.
    pub mark: Option<u128>,
    /// Nodes must show the mark.
    pub mark_required: bool,
    /// Nodes that were removed from the cluster.
    pub expelled: Arc<BTreeSet<NodeId>>,
}

impl Trust {
    /// Whether both ends have a mark, and not the same.
    pub(super) fn contradicts(&self, shown: Option<u128>) -> bool {
        self.mark.zip(shown).is_some_and(|(own, shown)| own != shown)
    }
}

/// What a connection was admitted on.
#[derive(Clone)]
pub(crate) struct Admission {
    pub secret: Secret,
    /// The level that the peer announced.
    pub level: u8,
    pub peer: NodeId,
    /// The founding mark that the peer showed.
    pub mark: Option<u128>,
}

impl Identity {
    pub(super) fn new(node: NodeId, cluster: ClusterId, secret: Secret) -> Identity {
        let secrets = vec![secret];
        let tls = tls(cluster, &secrets);
        let trust = Trust { tls, secrets, level_min: PEER_LEVEL_MIN, mark: None, mark_required: false, expelled: Arc::default() };
        Identity { node, cluster, trust: watch::channel(trust).0 }
    }

    /// Another end that trusts what this one does now.
    pub(super) fn renamed(&self, node: NodeId) -> Identity {
        Identity { node, cluster: self.cluster, trust: watch::channel(self.trust()).0 }
    }

    pub(super) fn set_mark(&self, mark: u128, required: bool) {
        self.trust.send_modify(|trust| (trust.mark, trust.mark_required) = (Some(mark), trust.mark_required || required));
    }

    pub(super) fn accept_unmarked(&self) {
        self.trust.send_modify(|trust| trust.mark_required = false);
    }

    pub(super) fn expel(&self, node: NodeId) {
        self.trust.send_if_modified(|trust| Arc::make_mut(&mut trust.expelled).insert(node));
    }

    pub(super) fn trust(&self) -> Trust {
        self.trust.borrow().clone()
    }

    /// Returns whether they differ from the former ones.
    pub(super) fn set_secrets(&self, secrets: &[Secret]) -> bool {
        self.trust.send_if_modified(|trust| {
            let differs = trust.secrets != secrets;
            if differs {
                (trust.secrets, trust.tls) = (secrets.to_vec(), tls(self.cluster, secrets));
            }
            differs
        })
    }

    pub(super) fn refuse_below(&self, level: u8) {
        self.trust.send_modify(|trust| trust.level_min = trust.level_min.max(level));
    }

    /// Waits until a connection with this admission must end, and returns the reason.
    pub(super) async fn revoked(&self, admission: Admission) -> String {
        let mut trust = self.trust.subscribe();
        let is_older = |trust: &Trust| admission.level < trust.level_min;
        let is_foreign = |trust: &Trust| trust.expelled.contains(&admission.peer) || trust.contradicts(admission.mark);
        // The sender lives as long as `self`.
        let _ = trust.wait_for(|trust| is_older(trust) || is_foreign(trust) || !trust.secrets.contains(&admission.secret)).await;
        "its cluster secret, its release or its node is no longer accepted".to_string()
    }
}

/// HMAC-SHA256 of `label` and `content` under `secret`.
pub(crate) fn prove(secret: &Secret, label: &[u8], content: &[u8]) -> Hmac<Sha256> {
    Hmac::<Sha256>::new_from_slice(&secret.0).expect("HMAC takes keys of any length").chain_update(label).chain_update(content)
}

fn tls(cluster: ClusterId, secrets: &[Secret]) -> Arc<PeerTls> {
    let seed = |secret| prove(secret, b"keepstone rpc tls key 1", &cluster.0.to_le_bytes()).finalize().into_bytes().into();
    Arc::new(PeerTls::new(&secrets.iter().map(seed).collect::<Vec<[u8; 32]>>()))
}
