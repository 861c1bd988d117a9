//! The bootstrap protocol (RPC service 4): nodes exchange their [`FoundingState`] until each knows whether it may run.

use super::{Step, step};
use bytes::Bytes;
use control::Bootstrap;
use node_local::drives::{MountedDrive, RefusedDrive};
use node_local::notes::founding_note;
use protocol::{NodeId, wire};
use runtime::probe::waypoint;
use runtime::rpc::{Class, Method, Reply, Request, Rpc};
use runtime::time::{self, Backoff, Instant};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Number of this service among those of a node.
pub const SERVICE: u8 = 4;
/// Asks a node for its [`FoundingState`].
const STANDING: Method = Method(0x0401);
/// The longest wait for one node's answer.
const ATTEMPT: Duration = Duration::from_secs(2);
/// The pauses between rounds of questions.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));
/// What a node waits for is logged this often.
const LOG_EVERY: Duration = Duration::from_secs(5);

/// How far a node is in the bootstrap.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum FoundingState {
    /// Its drives are empty. The value comes from its cluster file.
    New(Bootstrap),
    /// It has written the record to at least one drive, and has run no replica.
    Noting(Bootstrap),
    /// It has written the record to all its drives, and has run no replica. It never accepts another record.
    Noted(Bootstrap),
    /// It has the record, and has run replicas.
    Founded(Bootstrap),
    /// It ran replicas under a release that wrote no record. The value comes from its cluster file.
    Unsure(Bootstrap),
}

impl FoundingState {
    /// The bootstrap record in this state.
    pub fn founding(&self) -> &Bootstrap {
        match self {
            FoundingState::New(founding) | FoundingState::Noting(founding) | FoundingState::Noted(founding) => founding,
            FoundingState::Founded(founding) | FoundingState::Unsure(founding) => founding,
        }
    }
}

/// A node's state, or why the node did not answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FoundingAnswer {
    Said(FoundingState),
    Silent(String),
}

/// Asks `nodes` for their state.
pub async fn ask(rpc: &Rpc, nodes: &[NodeId], until: Instant) -> BTreeMap<NodeId, FoundingAnswer> {
    let ask = async |node: NodeId| {
        let until = until.min(time::now() + ATTEMPT);
        let received = rpc.call(node, Class::Control, STANDING, 0, Bytes::new(), Vec::new(), until).await;
        let said = received.map_err(|error| error.to_string());
        let said = said.and_then(|received| wire::decode::<FoundingState>(&received.meta).map_err(|error| error.to_string()));
        (node, said.map_or_else(FoundingAnswer::Silent, FoundingAnswer::Said))
    };
    futures::future::join_all(nodes.iter().map(|node| ask(*node))).await.into_iter().collect()
}

/// Runs the protocol until this node may start, and returns the bootstrap record. By then `drives` hold the record, and `first_start` says
/// for each whether it may create replicas.
///
/// `standing` is the state at startup, and `refused` lists the unusable drives. An error says why the node cannot take part.
pub async fn settle(
    rpc: &Rpc,
    standing: FoundingState,
    drives: &mut [MountedDrive],
    refused: &[RefusedDrive],
) -> Result<Bootstrap, String> {
    let told = Arc::new(Mutex::new(standing));
    let answers = told.clone();
    let serve = move |_: Request| {
        let standing = wire::encode(&*answers.lock().expect("nothing panics under this lock"));
        let reply: futures::future::BoxFuture<'static, Reply> =
            Box::pin(std::future::ready(Reply { meta: Bytes::from(standing), body: Vec::new() }));
        reply
    };
    rpc.register(SERVICE, Arc::new(serve));
    let stand = |standing| *told.lock().expect("nothing panics under this lock") = standing;
    let (mut pauses, mut logged) = (PAUSES, time::now());
    loop {
        let own = told.lock().expect("nothing panics under this lock").clone();
        if let FoundingState::Founded(founding) = own {
            for drive in drives.iter_mut() {
                // The record was written before any replica ran, so this drive has had none. A drive without it may have lost some.
                drive.first_start = drive.founding.is_some() && !drive.has_had_replicas;
            }
            note_on(drives.iter_mut().filter(|drive| drive.has_had_replicas), &founding).await;
            return Ok(founding);
        }
        let others: Vec<NodeId> = own.founding().map.nodes.iter().map(|node| node.id).filter(|node| *node != rpc.node()).collect();
        let heard = ask(rpc, &others, time::now() + ATTEMPT).await;
        let next = match (step(rpc.node(), &own, &heard), &own) {
            (Step::Note(founding), FoundingState::New(_) | FoundingState::Noting(_)) => {
                match absent(rpc.node(), &founding, drives, refused) {
                    None => Step::Note(founding),
                    // A drive without the note would never have its replicas.
                    Some(why) if matches!(own, FoundingState::New(_)) => Step::Refuse(why),
                    Some(why) => Step::Wait(why),
                }
            }
            (next, _) => next,
        };
        match next {
            Step::Run => stand(FoundingState::Founded(own.founding().clone())),
            Step::Refuse(why) => return Err(why),
            Step::Note(founding) if matches!(own, FoundingState::Unsure(_)) => stand(FoundingState::Founded(founding)),
            Step::Note(founding) => {
                note_on(drives.iter_mut(), &founding).await;
                if let Some(drive) = drives.iter().find(|drive| drive.founding.as_ref() != Some(&founding)) {
                    let label = drive.disk.label();
                    return Err(format!("cannot write the bootstrap record to {label}: see the log"));
                }
                stand(FoundingState::Noted(founding));
                pauses.reset();
            }
            Step::Wait(why) => {
                if time::now().saturating_duration_since(logged) >= LOG_EVERY {
                    tracing::warn!(why, "waiting: the bootstrap of a new cluster needs all of its nodes");
                    logged = time::now();
                }
                time::sleep(pauses.next_pause()).await;
            }
        }
    }
}

/// The error for a drive of `node` that is missing during bootstrap, if there is one.
fn absent(node: NodeId, founding: &Bootstrap, drives: &[MountedDrive], refused: &[RefusedDrive]) -> Option<String> {
    let listed = &founding.map.node(node)?.drives;
    let absent = listed.iter().find(|listed| drives.iter().all(|drive| drive.identity.drive != listed.id))?;
    let what = match refused.iter().find(|refused| refused.drive == absent.id) {
        Some(refused) => format!("{}: {}", refused.label, refused.reason),
        None => format!("no folder of the node's file holds {}", absent.label),
    };
    Some(format!("{what}. A new cluster needs all of its drives: make this one usable, and start this node again"))
}

/// Checks that `node` may format its drives for a new cluster. Fails if a reachable node says that the cluster already runs.
#[runtime::boxed]
pub async fn permit(rpc: &Rpc, node: NodeId, file: &Bootstrap) -> Result<(), String> {
    let others: Vec<NodeId> = file.map.nodes.iter().map(|node| node.id).filter(|other| *other != node).collect();
    let heard = ask(rpc, &others, time::now() + ATTEMPT).await;
    let founded = heard.iter().find_map(|(other, heard)| match heard {
        FoundingAnswer::Said(FoundingState::Founded(founding)) => Some((other, founding)),
        _ => None,
    });
    let Some((other, founding)) = founded else { return Ok(()) };
    let why = match founding.map.node(node) {
        // The drives have not been looked at yet.
        Some(_) => format!("If the drives of this node are intact, it needs no bootstrap. Otherwise, {}", super::lost(node)),
        None => format!("However, {}", super::stranger(node)),
    };
    Err(format!("nothing was formatted: node {other} says that the cluster is already running. {why}"))
}

/// Overwrites records that differ from the root group's. That happens if the cluster file was edited before an upgrade from a release that
/// wrote no records.
pub async fn correct(drives: &mut [MountedDrive], founding: &Bootstrap) {
    let wrong = drives.iter_mut().filter(|drive| drive.founding.as_ref().is_some_and(|noted| !noted.is_same_as(founding)));
    note_on(wrong, founding).await;
}

/// Writes the record to each drive that lacks it. A failed write is logged.
async fn note_on(drives: impl Iterator<Item = &mut MountedDrive>, founding: &Bootstrap) {
    for drive in drives.filter(|drive| drive.founding.as_ref() != Some(founding)) {
        let (disk, note) = (drive.disk.clone(), founding.clone());
        match runtime::disk::run(&drive.disk, move || founding_note::keep(&disk, &note)).await {
            Ok(()) => {
                drive.founding = Some(founding.clone());
                waypoint("founding-drive-noted").await;
            }
            Err(error) => tracing::warn!(%error, "cannot write the bootstrap record to a drive"),
        }
    }
}
