//! Tells the tasks that only a leader runs which groups this node leads.

use protocol::{GroupId, ROOT};
use std::sync::Arc;

/// Which of these groups the replicas of this node lead at present.
pub(super) fn led(host: &Arc<consensus::Host>, groups: &[GroupId]) -> impl Fn() -> Vec<GroupId> + Clone + Send + Sync + use<> {
    // Weak: the caller must not keep the replicas alive.
    let (host, groups) = (Arc::downgrade(host), groups.to_vec());
    move || match host.upgrade() {
        Some(host) => groups.iter().copied().filter(|group| host.leads(*group).is_some()).collect(),
        None => Vec::new(),
    }
}

pub(super) fn leads_root(host: &Arc<consensus::Host>) -> impl Fn() -> bool + Clone + Send + Sync + 'static {
    let root = led(host, &[ROOT]);
    move || !root().is_empty()
}
