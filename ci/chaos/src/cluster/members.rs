//! Which machines are nodes of the cluster now, and under which ids. A machine that is no member has no files, and does not start.

use super::{Cluster, Founder, files};
use crate::error::{Result, at};
use jepsen_like::plan::DriveAddress;
use jepsen_like::scenario::Scenario;
use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};

/// A machine that is a node.
#[derive(Clone)]
pub struct Member {
    pub id: u64,
    /// The id of each drive in use, by its index. A replacement keeps the entry of the drive that it replaced.
    pub drives: BTreeMap<usize, u64>,
}

impl Founder {
    pub fn all_of(scenario: &Scenario) -> Vec<Founder> {
        let founder = |&node: &usize| Founder { node, drives: scenario.roster.first_drives[node], rack: scenario.cluster.rack_of(node) };
        scenario.roster.founders.iter().map(founder).collect()
    }

    pub(super) fn member(&self) -> Member {
        let id = self.node as u64 + 1;
        Member { id, drives: (0..self.drives).zip(id << 16..).collect() }
    }
}

impl Cluster {
    /// By machine. Starts wait while this is held.
    pub fn members(&self) -> MutexGuard<'_, BTreeMap<usize, Member>> {
        self.members.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `None` if the machine is no member.
    pub fn node_id(&self, node: usize) -> Option<u64> {
        Some(self.members().get(&node)?.id)
    }

    /// `None` if the drive is not in use.
    pub fn drive_id(&self, place: DriveAddress) -> Option<u64> {
        self.members().get(&place.node)?.drives.get(&place.drive).copied()
    }

    /// The machine has got its files from `node join`. Adds the knobs to them.
    pub fn enter(&self, node: usize, id: u64) -> Result<()> {
        let path = self.folder(node).join(files::NODE_FILE);
        let text = std::fs::read_to_string(&path).map_err(at(&path))?;
        let text = text.replace("[s3]\n", &format!("[s3]\nbytes_max = {}\n", self.setup.knobs.gateway_bytes_max));
        std::fs::write(&path, text).map_err(at(&path))?;
        self.members().insert(node, Member { id, drives: BTreeMap::new() });
        Ok(())
    }

    /// Kills a removed node and deletes its files. Its exits after the first `own_ends` were due to the removal.
    pub fn leave(&self, node: usize, own_ends: usize) -> Result<()> {
        self.members().remove(&node);
        self.kill(&[node])?;
        self.processes[node].forget_exits(own_ends);
        let mounts: Vec<_> = self.setup.shape.drives_of(node).map(|place| self.drive_folder(place)).collect();
        for entry in std::fs::read_dir(self.folder(node))? {
            let path = entry?.path();
            if !mounts.contains(&path) {
                (if path.is_dir() { std::fs::remove_dir_all(&path) } else { std::fs::remove_file(&path) }).map_err(at(&path))?;
            }
        }
        Ok(())
    }
}
