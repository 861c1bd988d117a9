//! [`AppliedSignals`]: tells a node's background work that a group which the node leads has changed, so that it need not poll.
//!
//! Always holds: a signal follows the transaction, so a query that it causes sees the commands.

use protocol::GroupId;
use runtime::sync::watch;
use std::collections::BTreeMap;
use std::sync::Mutex;

/// An [annex](crate::Client::annex) of a host's clients. It has a signal for each group that was ever watched.
#[derive(Default)]
pub(crate) struct AppliedSignals(Mutex<BTreeMap<GroupId, watch::Sender<()>>>);

impl AppliedSignals {
    pub(crate) fn subscribe(&self, group: GroupId) -> watch::Receiver<()> {
        self.0.lock().expect("no holder panics").entry(group).or_default().subscribe()
    }

    pub(crate) fn raise(&self, group: GroupId) {
        if let Some(signal) = self.0.lock().expect("no holder panics").get(&group) {
            signal.send_replace(());
        }
    }
}
