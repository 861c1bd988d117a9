//! Finds what would keep this machine's node from starting, or from using a drive. A node that does not run cannot report that.
//!
//! Always holds: it takes no lock and no configured port, and writes nothing. So it cannot disturb a node that is starting.

use crate::cli::commands::cluster::drive;
use crate::cli::files;
use crate::cli::startup::node_folders::{NodeFolders, resolved};
use node_health::cause::{Cause, CauseKind};
use node_local::notes::waiting_note;
use protocol::{DriveId, NodeId};
use runtime::net::TcpListener;
use std::fs::OpenOptions;
use std::io::ErrorKind;
use std::path::Path;

/// After this time, the node's binary may have changed since it noted why a new drive waits.
const NOTE_AGE_MAX_MS: u64 = 600_000;

/// The addresses in the node's files that this machine does not have.
pub(crate) async fn of_addresses(config: &files::NodeConfig) -> Vec<Cause> {
    let node = NodeId(config.file.node);
    let dialled = config.contacts().ok().and_then(|(contacts, _)| contacts.addresses.address(node, contacts.note.as_ref()));
    let rpc = config.file.rpc.listen.or_else(|| node_local::discovery::default_listen(&dialled?));
    let mut causes = Vec::new();
    for address in rpc.into_iter().chain([config.file.s3.listen]) {
        let mut any_port = address;
        any_port.set_port(0);
        let kind = TcpListener::bind(any_port).await.err().and_then(|error| CauseKind::of_listener(&error.to_string()));
        let text = format!("node {node} cannot listen on {address}, because this machine does not have that address");
        causes.extend(kind.map(|kind| Cause::on(node, kind, text).at(Some(address.to_string()))));
    }
    causes
}

/// The node's folders that it could not use. Blocks for a few seconds on each that hangs.
pub(crate) fn of_folders(folders: &NodeFolders) -> Vec<Cause> {
    let mut causes = Vec::new();
    for (place, folder) in folders.drives().into_iter().enumerate() {
        let label = folder.display().to_string();
        let state = folders.state.clone();
        let since_ms = runtime::time::wall_ms().saturating_sub(NOTE_AGE_MAX_MS);
        let look = move || look_into(&folder).or_else(|| look_at_request(&folder, &state, place, since_ms));
        let found = runtime::disk::unless_blocked(files::LOOK_WAIT, look);
        let found = found.unwrap_or_else(|| Some((CauseKind::DriveFailed, "hangs".to_owned())));
        causes.extend(found.map(|(kind, what)| Cause::on(folders.node, kind, format!("{label} {what}")).in_folder(&label, None)));
    }
    causes
}

fn look_into(folder: &Path) -> Option<(CauseKind, String)> {
    if folder.join(format!("level-{}", control::level::LEVEL + 1)).exists() {
        return Some((CauseKind::OlderCommand, "was last used by a newer release than this one".to_owned()));
    }
    let error = OpenOptions::new().write(true).open(folder.join("superblock-a")).err()?;
    if error.kind() != ErrorKind::NotFound {
        return Some((CauseKind::of_drive(&error.to_string()), format!("cannot be written: {error}")));
    }
    let is_usable = drive::has_superblock(folder) || folder.join(::drive::REQUEST).exists();
    (!is_usable).then(|| (CauseKind::DriveMissing, "holds no drive".to_owned()))
}

/// A node whose drives are all new sends no reports. So only its note shows that the others refuse it.
fn look_at_request(folder: &Path, state: &Path, place: usize, since_ms: u64) -> Option<(CauseKind, String)> {
    if !folder.join(::drive::REQUEST).exists() {
        return None;
    }
    let note = drive::read_note(&state.join(waiting_note::NOTE)).ok().flatten()?;
    let kind = CauseKind::of_waiting(&waiting_note::cause(&note, place, since_ms)?)?;
    Some((kind, "cannot become a drive, because its node runs an older release than the store needs".to_owned()))
}

/// Those of the node's own drives among `found` that lie in none of its folders.
pub(crate) fn of_paths<'a>(folders: &NodeFolders, found: impl Iterator<Item = (DriveId, &'a str)>) -> Vec<Cause> {
    let node = folders.node;
    let listed = Vec::from_iter(folders.drives().iter().map(|folder| resolved(folder)));
    let moved = found.filter(|(drive, folder)| drive.is_of(node) && !listed.contains(&resolved(Path::new(folder))));
    let cause = |(drive, folder): (DriveId, &str)| {
        let text = format!("drive {drive} is in {folder}, where node {node} does not look for it");
        Cause::on(node, CauseKind::DriveMoved, text).in_folder(folder, Some(drive))
    };
    moved.map(cause).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_waits_for_a_newer_release_is_named_while_its_note_is_fresh() {
        let scratch = tempfile::tempdir().unwrap();
        let folder = scratch.path();
        let kind = |place, since_ms| look_at_request(folder, folder, place, since_ms).map(|(kind, _)| kind);
        let note = r#"{"written_ms":5,"causes":{"0":"refused: another version of the protocol","1":"Connection refused"}}"#;
        std::fs::write(folder.join(waiting_note::NOTE), note).unwrap();
        assert_eq!(kind(0, 5), None);
        std::fs::write(folder.join(::drive::REQUEST), "").unwrap();
        assert_eq!([kind(0, 5), kind(1, 5), kind(0, 6)], [Some(CauseKind::OlderRelease), None, None]);
    }
}
