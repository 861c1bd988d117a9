//! How a node learns the bootstrap record (in code, the *founding*): the nodes, drives, scheme and region that the cluster started with.
//! The node looks on its own drives, then asks the other nodes. It uses the cluster file only if the cluster is new.
//!
//! Always holds:
//! - The record is written once, to every drive. Later edits of the configuration do not change it.
//! - No replica runs before every node has the record. So once any replica has run, a node without the record has lost its data.
//!   That node creates no replicas: their ids may have voted before.
//! - No node ever has two records, and an interrupted bootstrap continues at the next start.

mod asking;

pub use asking::{FoundingAnswer, FoundingState, SERVICE, ask, correct, permit, settle};

use control::Bootstrap;
use protocol::NodeId;
use std::collections::BTreeMap;

/// A node's next step in the bootstrap.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Ask again later, for this reason.
    Wait(String),
    /// Write this record, then ask again.
    Note(Bootstrap),
    /// Run with the record that was written.
    Run,
    /// This node cannot take part. The text says why, and what to do.
    Refuse(String),
}

/// Advice for when nodes have written different records, or one that can no longer be completed.
const START_OVER: &str = "Nothing is stored yet. Restore the cluster file that the bootstrap began with; \
    or stop all nodes, empty the folders of their drives, and begin again with `keepstone bootstrap`";

/// The next step of `node`, from its `own` state and the answers of all other nodes.
pub fn step(node: NodeId, own: &FoundingState, heard: &BTreeMap<NodeId, FoundingAnswer>) -> Step {
    let standings = || {
        heard.iter().filter_map(|(node, heard)| match heard {
            FoundingAnswer::Said(standing) => Some((*node, standing)),
            FoundingAnswer::Silent(_) => None,
        })
    };
    let founded = standings().find_map(|(_, standing)| match standing {
        FoundingState::Founded(founding) => Some(founding),
        _ => None,
    });
    if let Some(founding) = founded {
        return match own {
            FoundingState::Founded(_) => Step::Run,
            // Every node has the record, or no node would be running.
            FoundingState::Noting(noted) | FoundingState::Noted(noted) if founding.is_same_as(noted) => Step::Run,
            _ if founding.map.node(node).is_none() => Step::Refuse(stranger(node)),
            FoundingState::Noting(_) | FoundingState::Noted(_) => Step::Refuse(format!(
                "the running cluster has a different bootstrap record than the drives of node {node}. They hold no data: leave this node off"
            )),
            FoundingState::New(_) => Step::Refuse(lost(node)),
            FoundingState::Unsure(_) => Step::Note(founding.clone()),
        };
    }
    let has_noted = |standing: &FoundingState| matches!(standing, FoundingState::Noting(_) | FoundingState::Noted(_));
    let silent = heard.iter().find_map(|(node, heard)| match heard {
        FoundingAnswer::Silent(reason) => Some(format!("node {node} does not answer ({reason})")),
        FoundingAnswer::Said(_) => None,
    });
    let apart = || {
        let mine = own.founding();
        let (other, standing) = standings().find(|(_, standing)| !standing.founding().is_same_as(mine))?;
        let what = standing.founding().differences(mine).join("; ");
        Some(match (has_noted(own), has_noted(standing)) {
            (false, false) => format!("node {other} has a different cluster file than this node; correct one of them: {what}"),
            (true, _) => format!("node {other} disagrees with this node's bootstrap record: {what}. {START_OVER}"),
            (false, true) => {
                format!("node {other} has a bootstrap record that differs from this node's cluster file: {what}. {START_OVER}")
            }
        })
    };
    let behind = |is_ready: fn(&FoundingState) -> bool| {
        let (other, _) = standings().find(|(_, standing)| !is_ready(standing))?;
        Some(format!("node {other} has not written the bootstrap record yet"))
    };
    match own {
        FoundingState::Founded(_) => Step::Run,
        FoundingState::New(mine) => silent.or_else(apart).map_or_else(|| Step::Note(mine.clone()), Step::Wait),
        FoundingState::Noting(noted) => Step::Note(noted.clone()),
        FoundingState::Noted(_) => {
            let silent = silent.map(|why| format!("{why}. {START_OVER}"));
            silent.or_else(apart).or_else(|| behind(|other| matches!(other, FoundingState::Noted(_)))).map_or(Step::Run, Step::Wait)
        }
        FoundingState::Unsure(mine) => {
            let ready = |other: &FoundingState| matches!(other, FoundingState::Noted(_) | FoundingState::Unsure(_));
            silent.or_else(apart).or_else(|| behind(ready)).map_or_else(|| Step::Note(mine.clone()), Step::Wait)
        }
    }
}

/// The error for a node that the running cluster does not know.
pub fn stranger(node: NodeId) -> String {
    format!(
        "the cluster was bootstrapped without node {node}. To add this machine, run `keepstone node invite` on a node, and `keepstone node join` here"
    )
}

/// The message of a node that was removed.
pub fn removed(node: NodeId) -> String {
    format!(
        "node {node} was removed from the cluster. This machine can return only as a new node: with empty folders, new files and `keepstone node join`"
    )
}

/// The error for a node whose drives are empty although the cluster runs.
pub fn lost(node: NodeId) -> String {
    format!(
        "node {node} belongs to an existing cluster, but its drives here are empty: what they held is missing, if it ever ran. \
         Bring its drives back, or mount them, and start it again. If they are gone for good, run `keepstone drive replace FOLDER` \
         for each empty folder, and start this node: its data is rebuilt. To give up the machine instead, leave this node off: \
         `keepstone metadata-group status` names its drives, and `keepstone metadata-group replace --drive NUMBER` rebuilds each one elsewhere"
    )
}

#[cfg(test)]
mod tests;
