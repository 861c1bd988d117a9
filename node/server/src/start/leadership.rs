//! Tells the tasks that only the root leader's node runs whether this is that node.

use protocol::ROOT;
use std::sync::Arc;

pub(super) fn leads_root(host: &Arc<consensus::Host>) -> impl Fn() -> bool + Clone + Send + Sync + 'static {
    // Weak: the caller must not keep the replicas alive.
    let host = Arc::downgrade(host);
    move || host.upgrade().is_some_and(|host| host.leads(ROOT).is_some())
}
