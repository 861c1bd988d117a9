//! What the cluster was founded as, as a node comes to know it: from its own drives, else from the other nodes, and from its
//! configuration file only if the cluster is new.
//!
//! Always holds:
//! - A founding is written once, in a note on every drive. Files that say otherwise later change nothing.
//! - No replica runs before every node of the cluster has the note. So a node without it, in a cluster in which any replica ever
//!   ran, has lost what it had: it must not vote again under ids that may have voted, and makes nothing.

mod asking;

pub use asking::{FoundingAnswer, FoundingState, SERVICE, ask, correct, permit, settle};

use placement::Bootstrap;
use protocol::NodeId;
use std::collections::BTreeMap;

/// What a node does next about the founding, by what it and the others have.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Ask again: why.
    Wait(String),
    /// Note this founding, and ask again.
    Note(Bootstrap),
    /// Run under the founding that is noted.
    Run,
    /// This node cannot take part as it is: why, and what to do.
    Refuse(String),
}

/// What leads out when nodes have noted different foundings, or one that cannot come about any more.
const START_OVER: &str = "Nothing is stored yet. Found the cluster as the note says, with the file that it was made from; \
    or stop all nodes, empty the folders of their drives, and begin again with `keepstone bootstrap`";

/// The step of `node`, which stands as `own`, when all others of its founding said `heard`.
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
            // All have noted it: else nobody would run.
            FoundingState::Noting(noted) | FoundingState::Noted(noted) if founding.is_same_as(noted) => Step::Run,
            _ if founding.map.node(node).is_none() => Step::Refuse(stranger(node)),
            FoundingState::Noting(_) | FoundingState::Noted(_) => Step::Refuse(format!(
                "the cluster runs, and was founded otherwise than the drives of node {node} have noted. They hold nothing: leave this node off"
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
            (false, false) => format!("node {other} has another file than this one, correct one of them: {what}"),
            (true, _) => format!("node {other} would found the cluster otherwise than this node has noted: {what}. {START_OVER}"),
            (false, true) => format!("node {other} has noted another founding than this node's file says: {what}. {START_OVER}"),
        })
    };
    let behind = |is_ready: fn(&FoundingState) -> bool| {
        let (other, _) = standings().find(|(_, standing)| !is_ready(standing))?;
        Some(format!("node {other} has not noted yet what the cluster is founded as"))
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

/// What to tell the operator of a node that the running cluster does not know.
pub fn stranger(node: NodeId) -> String {
    format!(
        "the cluster was founded without node {node}, and nodes cannot join yet: take it out of the cluster's file, and do not start it"
    )
}

/// What to tell the operator of a node whose drives are empty though the cluster runs.
pub fn lost(node: NodeId) -> String {
    format!(
        "the cluster is founded, and node {node} belongs to it, but its drives here are empty: what they held is missing, if it ever ran. \
         Bring its drives back, or mount them, and start it again. If they are gone for good, leave this node off: the others go on. \
         `keepstone group status` names its drives, and `keepstone group replace --drive NUMBER` has the metadata on each of them made anew elsewhere"
    )
}

#[cfg(test)]
mod tests;
