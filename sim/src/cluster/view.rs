//! [`ClusterView`]: what a timeline looks at. Unlike the cluster, which its drill owns, it can be kept anywhere.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use node::Node;
use runtime::side::Machine;
use sim_base::driver::process::HAS_CLUSTER;

use super::{Cluster, MachineState, Site, lock};
use crate::plan::Shape;

/// By [`ClusterView::is_peer`].
static LATEST: Mutex<BTreeMap<bool, Arc<ClusterView>>> = Mutex::new(BTreeMap::new());

pub(crate) struct ClusterView {
    pub(crate) machines: Vec<Machine>,
    pub(crate) shape: Shape,
    /// It runs beside another cluster.
    pub(crate) is_peer: bool,
    seats: Vec<Arc<Mutex<MachineState>>>,
}

impl ClusterView {
    pub(crate) fn of(cluster: &Cluster) -> ClusterView {
        let is_peer = matches!(cluster.site, Site::Peer);
        ClusterView { machines: cluster.machines.clone(), shape: cluster.shape, is_peer, seats: cluster.seats.clone() }
    }

    /// `cluster` has just been started. It takes the place of an earlier one, which its drill has ended.
    pub(super) fn note_start(cluster: &Cluster) {
        HAS_CLUSTER.store(true, Ordering::Relaxed);
        let view = ClusterView::of(cluster);
        LATEST.lock().expect("nothing panics under this lock").insert(view.is_peer, Arc::new(view));
    }

    /// The cluster that this process has started last, and its last peer.
    pub(crate) fn latest() -> Vec<Arc<ClusterView>> {
        LATEST.lock().expect("nothing panics under this lock").values().cloned().collect()
    }

    /// As [`Cluster::node`].
    pub(crate) fn node(&self, index: usize) -> Option<Arc<Node>> {
        lock(&self.seats[index]).running.upgrade()
    }
}
