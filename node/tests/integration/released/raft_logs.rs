//! How far each group has risen, as the Raft logs on the drives show it. No command can say that while the root group has no quorum.

use consensus::Change;
use consensus::inspect::{LogView, LoggedEntry, decode_change};
use control::level::base_version;
use protocol::GroupId;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// For each group, the number of replicas on `drives` whose log raises it to its base version. Their nodes may run.
pub(super) fn count_raises(drives: &[PathBuf]) -> BTreeMap<GroupId, usize> {
    let mut counts = BTreeMap::new();
    for drive in drives {
        let view = read_log(drive);
        for ((group, _), log) in view.replicas() {
            let raise = Change::Raise(base_version(*group));
            let is_raise = |entry: &LoggedEntry| entry.change && decode_change(&entry.data) == Some(raise);
            *counts.entry(*group).or_default() += usize::from(log.entries.values().any(is_raise));
        }
    }
    counts
}

fn read_log(drive: &Path) -> LogView {
    // A running node has locked its drive, so this reads a folder of links to the log's files.
    let links = tempfile::tempdir_in(drive.parent().unwrap()).unwrap();
    let folder = links.path().join("raft");
    fs::create_dir(&folder).unwrap();
    for entry in fs::read_dir(drive.join("raft")).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with("log-") {
            // The node may have renamed the file since.
            let _ = fs::hard_link(entry.path(), folder.join(entry.file_name()));
        }
    }
    let disk = runtime::disk::read_only::open_folder(links.path()).unwrap();
    let mut view = LogView::default();
    // A read can fail while the node writes. The view then has what came before.
    let _ = view.advance(disk.as_ref());
    view
}
