//! Doubts: recorded evidence that acknowledged writes were lost, as when drives are restored from snapshots. What is left of those
//! writes looks like garbage, so a doubt [stops deletions](crate::trust) until an operator confirms it.
//!
//! - A group *went back*: a node, the *observer*, has noted a committed log position that the group lacks. The confirmed row stays until
//!   the observer has replaced its note and [retires](crate::Client::retire_doubt) the row. Until then, raising it again does nothing.
//!   A slot of a volume that the root group has forgotten shows the same. That evidence ends when the review adopts the volume.
//! - A partition has *missing shards*: a live blob is absent from intact slots. The confirmation removes the row. So raise it only for a
//!   blob that has no loss row yet, and before writing that row: it then never comes back for the same object, and no crash loses it.
//!
//! Always holds: a row outlives its evidence and its observer until an operator has confirmed that very row.

use super::{Directory, Edit, Row};
use protocol::{GroupId, NodeId, ROOT, VolumeId, WriterId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A row of level 10. The order of its fields is a disk format. Displayed as one sentence without a full stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Doubt {
    /// The group whose metadata is in doubt.
    pub group: GroupId,
    evidence: Evidence,
    /// In a stored row: the permissions have been suspended for it.
    pub(crate) has_lost_rights: bool,
    /// A writer id that was drawn when the row was stored. Higher ones began after the loss, unless the root group went back.
    pub(crate) last_writer: WriterId,
    is_confirmed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Evidence {
    WentBack { observer: NodeId, recovery: u64, index: u64 },
    MissingShards,
}

impl Row for Doubt {
    const TABLE: &'static str = "doubt";
    const ROWS_MAX: usize = 100_000;
}

impl Doubt {
    /// `group` lacks the entry at log `index`, which `observer` has noted as committed under the recovery number `recovery`.
    pub fn went_back(group: GroupId, observer: NodeId, recovery: u64, index: u64) -> Doubt {
        Doubt { evidence: Evidence::WentBack { observer, recovery, index }, ..Doubt::missing_shards(group) }
    }

    /// The root group lacks the creation of `volume`, of which `observer` has a slot with shards. The row has the volume in place of a log
    /// index, under a recovery number that no group reaches, so every release takes it for a root group that went back.
    pub fn forgot_volume(observer: NodeId, volume: VolumeId) -> Doubt {
        Doubt::went_back(ROOT, observer, u64::MAX, volume.0)
    }

    /// A live blob of `partition` is absent from too many intact slots, and no lost drive explains that.
    pub fn missing_shards(partition: GroupId) -> Doubt {
        let evidence = Evidence::MissingShards;
        Doubt { group: partition, evidence, has_lost_rights: false, last_writer: WriterId(u64::MAX), is_confirmed: false }
    }

    /// The same doubt, with proof that the root group lost a change of rights. Raising it also suspends all permissions, once.
    #[must_use]
    pub fn with_lost_rights(self) -> Doubt {
        Doubt { has_lost_rights: true, ..self }
    }

    /// The node that saw the group go back. `None` for missing shards.
    pub fn observer(&self) -> Option<NodeId> {
        match self.evidence {
            Evidence::WentBack { observer, .. } => Some(observer),
            Evidence::MissingShards => None,
        }
    }

    /// All stored doubts, including the confirmed ones that their observers have not retired yet.
    pub fn all(directory: &Directory) -> Vec<Doubt> {
        directory.all::<Doubt>().into_iter().map(|(_, row)| *row).collect()
    }

    /// The doubts that wait for an operator.
    pub fn unconfirmed(directory: &Directory) -> Vec<Doubt> {
        Doubt::all(directory).into_iter().filter(|row| !row.is_confirmed).collect()
    }

    /// Whether an operator has accepted this loss. Never true of missing shards, whose row goes with the confirmation.
    pub fn is_confirmed_in(&self, directory: &Directory) -> bool {
        self.stored_in(directory).is_some_and(|row| row.is_confirmed)
    }

    /// Confirms a row from [`unconfirmed`](Self::unconfirmed). Does nothing if the doubt has been raised anew since.
    pub fn confirm(&self, directory: &Directory, edit: &mut Edit) {
        let Some(row) = self.stored_in(directory).filter(|row| row.last_writer == self.last_writer && !row.is_confirmed) else { return };
        match row.evidence {
            Evidence::WentBack { .. } => edit.put(&row.name(), &Doubt { is_confirmed: true, ..row }),
            Evidence::MissingShards => edit.remove::<Doubt>(&row.name()),
        }
    }

    pub(crate) fn stored_in(&self, directory: &Directory) -> Option<Doubt> {
        directory.get::<Doubt>(&self.name()).map(|row| *row)
    }

    pub(crate) fn name(&self) -> String {
        match self.evidence {
            Evidence::WentBack { observer, recovery, index } => format!("{}/{}/{recovery}/{index}", self.group.0, observer.0),
            Evidence::MissingShards => format!("{}/shards", self.group.0),
        }
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let group = self.group;
        match self.observer() {
            Some(node) => write!(f, "metadata group {group} has gone back to an earlier state: it lacks changes that node {node} has seen"),
            None => write!(f, "metadata group {group} lists objects whose shards are missing from intact drives"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_the_row_stay_as_documented() {
        for (doubt, name, bytes) in [
            (Doubt::went_back(GroupId(3), NodeId(4), 5, 300).with_lost_rights(), "3/4/5/300", vec![1, 3, 0, 4, 5, 0xac, 2, 1, 7, 0]),
            (Doubt::missing_shards(GroupId(3)), "3/shards", vec![1, 3, 1, 0, 7, 0]),
        ] {
            assert_eq!(doubt.name(), name);
            assert_eq!(protocol::wire::encode(&Doubt { last_writer: WriterId(7), ..doubt }), bytes);
        }
    }
}
