//! Finds what would keep this machine's node from starting, or from using a drive. A node that does not run cannot report that.
//!
//! Always holds: it takes no lock and no configured port, and writes nothing. So it cannot disturb a node that is starting.

use crate::cli::node_folders::{NodeFolders, resolved};
use crate::cli::{drive, files};
use node::recovery::{Cause, CauseKind};
use protocol::{DriveId, NodeId};
use runtime::net::TcpListener;
use std::fs::OpenOptions;
use std::io::ErrorKind;
use std::path::Path;

/// The addresses in the node's files that this machine does not have.
pub async fn of_addresses(config: &files::NodeConfig) -> Vec<Cause> {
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
pub fn of_folders(folders: &NodeFolders) -> Vec<Cause> {
    let mut causes = Vec::new();
    for folder in folders.drives() {
        let label = folder.display().to_string();
        let found = runtime::disk::unless_blocked(files::LOOK_WAIT, move || look_into(&folder));
        let found = found.unwrap_or_else(|| Some((CauseKind::DriveFailed, "hangs".to_owned())));
        causes.extend(found.map(|(kind, what)| Cause::on(folders.node, kind, format!("{label} {what}")).in_folder(&label, None)));
    }
    causes
}

fn look_into(folder: &Path) -> Option<(CauseKind, String)> {
    if folder.join(format!("level-{}", placement::level::LEVEL + 1)).exists() {
        return Some((CauseKind::OlderCommand, "was last used by a newer release than this one".to_owned()));
    }
    let error = OpenOptions::new().write(true).open(folder.join("superblock-a")).err()?;
    if error.kind() != ErrorKind::NotFound {
        return Some((CauseKind::of_drive(&error.to_string()), format!("cannot be written: {error}")));
    }
    let is_usable = drive::has_superblock(folder) || folder.join(::drive::REQUEST).exists();
    (!is_usable).then(|| (CauseKind::DriveMissing, "holds no drive".to_owned()))
}

/// Those of the node's own drives among `found` that lie in none of its folders.
pub fn of_paths<'a>(folders: &NodeFolders, found: impl Iterator<Item = (DriveId, &'a str)>) -> Vec<Cause> {
    let node = folders.node;
    let listed = Vec::from_iter(folders.drives().iter().map(|folder| resolved(folder)));
    let moved = found.filter(|(drive, folder)| drive.is_of(node) && !listed.contains(&resolved(Path::new(folder))));
    let cause = |(drive, folder): (DriveId, &str)| {
        let text = format!("drive {drive} is in {folder}, where node {node} does not look for it");
        Cause::on(node, CauseKind::DriveMoved, text).in_folder(folder, Some(drive))
    };
    moved.map(cause).collect()
}
