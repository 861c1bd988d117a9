//! What both a machine and its cluster check before the machine adopts a node's drives. Pure.

use crate::start::founding;
use drive::Identity;
use node_local::notes::map_note::MapNote;
use protocol::NodeId;

/// Fails unless the cluster of `note` has `node`, and may have given it these drives.
pub(super) fn check_member(note: &MapNote, node: NodeId, drives: &[Identity]) -> Result<(), String> {
    if note.is_removed(node) {
        return Err(founding::removed(node));
    }
    let are_its_own = !drives.is_empty() && drives.iter().all(|one| one.drive.is_of(node)) && !note.disowns(drives);
    match note.map.nodes.contains_key(&node) && are_its_own {
        true => Ok(()),
        false => Err(format!("the cluster's map does not have these drives as those of node {node}: they may stem from another bootstrap")),
    }
}

pub(super) fn still_answers(node: NodeId) -> String {
    format!("node {node} still answers, so these drives are copies or former ones. If they are to take its place, stop that process first")
}
