//! Says what a command waits for.
//!
//! Always holds: a command that the cluster or a node keeps waiting says so within 5 s, with the cause if that is known.

use crate::cli::endpoint::served;
use crate::cli::startup::node_folders::{NodeFolders, resolved};
use node_local::discovery::Contacts;
use node_local::notes::waiting_note;
use node_local::report::{self, ReportAnswer};
use node_operator::operator::Operator;
use runtime::time::{Instant, now, since, sleep, wall_ms};
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::time::Duration;

/// Most commands have ended by then. It is also the longest wait for the nodes' answers.
const PAUSE: Duration = Duration::from_millis(1250);
/// The longest wait for the root group.
const ROOT_WAIT: Duration = Duration::from_secs(2);
/// Most nodes that are asked, and named.
const NODES_MAX: usize = 8;
/// A node that runs has taken a request by then, or said why not.
const REQUEST_WAIT: Duration = Duration::from_secs(4);

/// Tells stderr whenever the root group stops answering, until the command ends.
pub(super) fn explain_silence(contacts: &Contacts) {
    static STARTED: Once = Once::new();
    // The node runs the watch beside a served command.
    if served::current().is_none() {
        STARTED.call_once(|| runtime::task::spawn(watch_root_group(contacts.clone())).detach());
    }
}

/// The work of [`explain_silence`].
pub(super) async fn watch_root_group(contacts: Contacts) -> Infallible {
    sleep(PAUSE).await;
    let (operator, mut answered) = (Operator::at(contacts.clone()), true);
    loop {
        let answers = operator.control().standing(now() + ROOT_WAIT).await.is_ok();
        if answered && !answers {
            let nodes = silent_nodes(&contacts).await;
            errln!("keepstone: waiting for the root group, which needs most of its nodes{nodes}");
        }
        answered = answers;
        sleep(PAUSE).await;
    }
}

/// A line for each node that does not answer, and advice.
async fn silent_nodes(contacts: &Contacts) -> String {
    let rpc = contacts.connect();
    let nodes: Vec<_> = rpc.known_peers().into_iter().take(NODES_MAX).collect();
    let survey = report::survey(&rpc, &nodes, now() + PAUSE).await;
    let lines = survey.answers.iter().filter_map(|(node, answer)| match answer {
        ReportAnswer::Silent(why) if !survey.has_reached(*node) => Some(format!("\n  {why}")),
        _ => None,
    });
    let lines: String = lines.collect();
    let advice =
        "\n  Start these nodes. If an address has changed, give the new one under `[rpc]` in the node's file: peers.ID = \"HOST:PORT\"";
    if lines.is_empty() { lines } else { lines + advice }
}

/// Follows a request that was just written into a drive's folder.
pub(super) struct RequestWatch {
    /// The node's note `waiting`, and the folder's position in it.
    note: Option<(PathBuf, usize)>,
    begun: Instant,
    begun_ms: u64,
    said: Option<String>,
}

impl RequestWatch {
    /// Without the `folders` of its node, only the node's log has the cause.
    pub(super) fn new(folder: &Path, folders: Option<&NodeFolders>) -> RequestWatch {
        let place = |folders: &NodeFolders| folders.drives().iter().position(|drive| resolved(drive) == resolved(folder));
        let note = folders.and_then(|folders| Some((folders.state.join(waiting_note::NOTE), place(folders)?)));
        RequestWatch { note, begun: now(), begun_ms: wall_ms(), said: None }
    }

    /// What to print now, while the request still waits.
    pub(super) fn news(&mut self) -> Option<String> {
        let noted = |(path, place): &(PathBuf, usize)| waiting_note::cause(&std::fs::read_to_string(path).ok()?, *place, self.begun_ms);
        let unknown = "the node of this folder must be running, and the root group must have a quorum. The node's log shows other causes";
        let is_overdue = self.said.is_none() && since(self.begun) >= REQUEST_WAIT;
        let cause = self.note.as_ref().and_then(noted).or_else(|| is_overdue.then(|| unknown.to_owned()));
        let cause = cause.filter(|cause| self.said.as_ref() != Some(cause))?;
        Some(format!("waiting: {}", self.said.insert(cause)))
    }
}
