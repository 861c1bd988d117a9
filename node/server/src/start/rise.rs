//! A node's part in the rise to the [base level](control::level::BASE_LEVEL), which cannot be undone.
//!
//! Two upgraded nodes of three suffice for that rise. In a rolling upgrade they would shut the third one out, and close the way back
//! unseen. So a node whose drives are below the base first asks whether any peer objects.
//!
//! Always holds: a start that is refused here has only read its folders. A peer that does not answer objects to nothing. If it runs an
//! older release, the handshake keeps it away from this node.

use super::Error;
use control::level::{BASE_LEVEL, BaseObjection, HOLD_VARIABLE, fetch_base_objection, why_base_is_awaited};
use futures::future::join_all;
use node_local::discovery::Contacts;
use node_local::drives::{self, DriveFolder};
use node_local::notes::level_note;
use node_local::notes::map_note::{MAP, MapNote};
use node_local::raft_groups;
use node_local::settings::Settings;
use protocol::NodeId;
use runtime::rpc::Rpc;
use runtime::time::{now, since, sleep, timeout};
use std::time::Duration;

/// The longest wait for the peers. It covers all steps of a slow handshake.
const PEERS_WAIT: Duration = Duration::from_secs(4);
/// The longest wait for the root group to show its level.
const ROOT_WAIT: Duration = Duration::from_secs(2);
/// The longest wait for the state folder.
const STATE_WAIT: Duration = Duration::from_secs(2);
/// The longest wait for one answer of the root group.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between two looks at the level grows from the first to the second: most stores rise within moments.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// How often a wait for the level is logged.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// Fails if the store is below the base, and this node's `hold` or a running peer objects to the rise. `contacts` has no map yet.
/// Call it before the drives are mounted, which writes to them.
pub(super) async fn check(settings: &Settings, mut contacts: Contacts, folders: &[DriveFolder]) -> Result<(), Error> {
    let hold = settings.hold_level;
    let cluster = settings.configured.map.cluster;
    let disks = drives::own_disks(cluster, settings.node, folders).await;
    if level_note::read_on(&disks).await >= BASE_LEVEL {
        return Ok(());
    }

    // The cluster file lacks the nodes that have joined or moved.
    let mut notes = Vec::new();
    for disk in &disks {
        notes.extend(MAP.read(disk).await.intact());
    }
    if let Some(state) = &settings.state {
        notes.extend(timeout(STATE_WAIT, MAP.read(state)).await.ok().and_then(|read| read.intact()));
    }
    notes.retain(|note| note.map.head.cluster == cluster);
    contacts.note = MapNote::newest(notes);

    let rpc = contacts.connect();
    let mut peers = rpc.known_peers();
    peers.retain(|peer| *peer != settings.node);
    let until = now() + PEERS_WAIT;
    let asking = join_all(peers.iter().map(|peer| fetch_base_objection(&rpc, *peer, until)));
    // A node without drives never has a note of the level, so a silent peer would delay each of its starts.
    let is_member = contacts.note.is_some();
    let objections = runtime::select! {
        objections = asking => objections,
        true = has_risen(&rpc, &contacts), if is_member => return Ok(()),
    };
    let answers = Vec::from_iter(peers.into_iter().zip(objections));
    let Some(why) = level_note::check_hold(hold).err().or_else(|| refusal(&answers)) else { return Ok(()) };

    // The store may have risen while this node was away, or before it joined. No objection can bring the way back then.
    if !answers.is_empty() && has_risen(&rpc, &contacts).await {
        return Ok(());
    }
    Err(Error::Rise(why))
}

/// False also if the root group does not answer in time.
async fn has_risen(rpc: &Rpc, contacts: &Contacts) -> bool {
    let founding = contacts.note.as_ref().map_or(&contacts.configured, |note| &note.founding);
    if founding.map.nodes.is_empty() {
        return false;
    }
    let groups = consensus::Client::new(rpc.clone(), raft_groups::groups(founding));
    let control = control::Client::new(rpc.clone(), groups);
    control.standing(now() + ROOT_WAIT).await.is_ok_and(|standing| standing.level >= BASE_LEVEL)
}

/// An older release comes first, because the stop of all nodes that it needs also ends the holds.
fn refusal(answers: &[(NodeId, Option<BaseObjection>)]) -> Option<String> {
    let named = |objection: BaseObjection| {
        let nodes = Vec::from_iter(answers.iter().filter(|(_, given)| *given == Some(objection)).map(|(node, _)| node.to_string()));
        (!nodes.is_empty()).then(|| format!("node {}", nodes.join(", node ")))
    };
    let effect = format!("This release would raise the store to level {BASE_LEVEL} for good, so the node does not start");
    if let Some(nodes) = named(BaseObjection::Older) {
        return Some(format!(
            "an older release than 0.4.0 still runs on {nodes}. {effect}. Stop all nodes first, and then start each with this release. \
             To upgrade without that stop, upgrade all nodes to 0.5.0 first"
        ));
    }
    let nodes = named(BaseObjection::Holds)?;
    Some(format!(
        "{HOLD_VARIABLE} holds level 9 on {nodes}. {effect}. Restart each of them without the variable, or stop it, and then start this \
         node again. To keep the way back to 0.3.0 open, run 0.5.0 on this node"
    ))
}

/// Waits until the root group is at the base. The cached level would not do: the drives may have noted it before a snapshot took the
/// root group back.
pub(super) async fn until_risen(control: &control::Client) {
    let mut pause = PAUSE_MIN;
    let mut logged = now();
    loop {
        let level = match control.standing(now() + REPLY_TIMEOUT).await {
            Ok(standing) if standing.level >= BASE_LEVEL => return,
            Ok(standing) => standing.level,
            Err(error) => {
                tracing::warn!(%error, "waiting for the root group");
                control.level()
            }
        };
        if level < BASE_LEVEL && since(logged) >= LOG_EVERY {
            tracing::warn!("S3 is not served: {}", why_base_is_awaited(level));
            logged = now();
        }
        sleep(pause).await;
        pause = (pause + pause / 8).min(PAUSE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_the_nodes_that_object_and_the_step_that_suffices() {
        let silent = (NodeId(1), None);
        let holder = (NodeId(2), Some(BaseObjection::Holds));
        let older = (NodeId(3), Some(BaseObjection::Older));
        assert_eq!(refusal(&[silent]), None);
        let why = refusal(&[silent, holder]).unwrap();
        assert!(why.contains("holds level 9 on node 2.") && why.contains("without the variable"), "{why}");
        let why = refusal(&[silent, holder, older]).unwrap();
        assert!(why.contains("still runs on node 3.") && why.contains("Stop all nodes first"), "{why}");
    }
}
