//! Counts the faults that keep a node down or paused. It runs again when the last one lets go.

use crate::cluster::Cluster;
use crate::error::Result;
use std::sync::{Mutex, MutexGuard, PoisonError};

pub(super) struct Holds<'a> {
    cluster: &'a Cluster,
    nodes: Mutex<Vec<NodeHolds>>,
}

#[derive(Clone, Default)]
struct NodeHolds {
    down: u32,
    /// The faults that have paused the present process.
    pauses: Vec<u64>,
}

impl<'a> Holds<'a> {
    pub(super) fn new(cluster: &'a Cluster) -> Holds<'a> {
        Holds { cluster, nodes: Mutex::new(vec![NodeHolds::default(); cluster.nodes().len()]) }
    }

    /// No fault starts `nodes` during `work`, which has to end them. Afterwards they start, unless another fault holds them.
    pub(super) fn down(&self, nodes: &[usize], work: impl FnOnce() -> Result<()>) -> Result<()> {
        nodes.iter().for_each(|node| self.nodes()[*node].down += 1);
        work()?;
        for node in nodes {
            let held = &mut self.nodes()[*node];
            held.down -= 1;
            if held.down == 0 {
                held.pauses.clear();
                self.cluster.start(*node)?;
            }
        }
        Ok(())
    }

    /// Kill `nodes`, do `work`, and start them as above.
    pub(super) fn killed(&self, nodes: &[usize], work: impl FnOnce() -> Result<()>) -> Result<()> {
        self.down(nodes, || self.cluster.kill(nodes).and_then(|()| work()))
    }

    /// Start a node that has ended by itself, as its supervisor would.
    pub(super) fn revive(&self, node: usize) -> Result<()> {
        let held = &self.nodes()[node];
        if held.down == 0 { self.cluster.start(node) } else { Ok(()) }
    }

    /// Begin or end the pause of the fault `number`.
    pub(super) fn set_paused(&self, number: u64, nodes: &[usize], paused: bool) {
        for node in nodes {
            let pauses = &mut self.nodes()[*node].pauses;
            pauses.retain(|other| *other != number);
            pauses.extend(paused.then_some(number));
            self.cluster.set_paused(*node, !pauses.is_empty());
        }
    }

    fn nodes(&self) -> MutexGuard<'_, Vec<NodeHolds>> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
