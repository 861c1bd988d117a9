//! The note `settings`: a node's copy of the cluster's settings and of its own statement, on each drive and in its state folder. The node
//! uses it until the root group answers, and offers it to a root group that a restore has set back. It appears at level 11.

use control::settings::{SettingsRow, Statement};
use protocol::NodeId;
use runtime::disk::Disk;
use runtime::note::{Note, Reading};
use runtime::time::timeout;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// Without an intact copy, the root group's rows count.
pub(crate) const SETTINGS: Note<SettingsNote> = Note::framed("settings", merged);
/// In the state folder: `node join` or `node adopt` has written the node's files anew, so what they say is no edit.
pub const NEW_FILES: Note<()> = Note::mark("new-files");
/// A folder that hangs must not hold up a start.
pub(crate) const FOLDER_WAIT: Duration = Duration::from_secs(2);

/// A disk format. It has only what the root group has committed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct SettingsNote {
    /// The founding mark. A state folder may outlive its cluster, or its node.
    pub mark: u128,
    pub node: NodeId,
    pub row: SettingsRow,
    pub statement: Option<Statement>,
}

fn merged(mut one: SettingsNote, other: SettingsNote) -> SettingsNote {
    one.row.take_newer(&other.row);
    one.row.revision = one.row.revision.max(other.row.revision);
    one.statement = one.statement.into_iter().chain(other.statement).max_by_key(|statement| statement.revision);
    one
}

/// The copies that `node` of the cluster with this `mark` has written, merged.
pub(crate) async fn read_all(disks: &[Arc<dyn Disk>], mark: u128, node: NodeId) -> Option<SettingsNote> {
    let copies = futures::future::join_all(disks.iter().map(|disk| timeout(FOLDER_WAIT, SETTINGS.read(disk)))).await;
    let own = copies.into_iter().filter_map(|copy| copy.ok()?.intact()).filter(|note| note.mark == mark && note.node == node);
    SETTINGS.merge(own.map(Reading::Present)).intact()
}

impl SettingsNote {
    /// Writes the note durably, unless it is there already.
    pub(crate) async fn keep(self, disk: Arc<dyn Disk>) -> runtime::disk::Result<()> {
        if SETTINGS.read(&disk).await.intact().as_ref() == Some(&self) {
            return Ok(());
        }
        SETTINGS.keep(&disk, self).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::wire;

    /// The bytes of each row are tested where it is stored alone.
    #[test]
    fn the_bytes_of_the_note_stay_as_documented() {
        let (row, statement) = (SettingsRow { revision: 9, ..SettingsRow::default() }, Statement { revision: 4, ..Statement::default() });
        let parts = [&[1, 5, 2][..], &wire::encode(&row)[1..], &[1], &wire::encode(&statement)[1..]].concat();
        let note = SettingsNote { mark: 5, node: NodeId(2), row, statement: Some(statement) };
        assert_eq!(SETTINGS.encode(&note)[4..], parts);
    }
}
