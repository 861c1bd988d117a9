//! The note `reached`, on every drive and in every state folder: how far the root group and the node's own groups have come. A drive
//! that was restored from a snapshot cannot know that it is old, but any folder that was not restored with it does.
//!
//! Always holds: copies merge by union, and a milestone leaves the note only by its group's answer. If the group has lost it, it stays as
//! a [loss](NotedLoss). So no write of the note destroys evidence. A damaged note, or one of another store, proves nothing.

use super::fence_note::Fences;
use consensus::restore::merge_fences;
use consensus::{Milestone, MilestoneCheck, Progress, ReachedEntry};
use protocol::{GroupId, ROOT};
use runtime::disk::Disk;
use runtime::note::{self, Note};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// With the cluster's founding mark.
pub(crate) const REACHED: Note<(u128, ReachedNote)> = Note::framed("reached", note::first);

/// The order of the fields is a disk format. The default knows nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ReachedNote {
    /// By its node's clock, in milliseconds since 1970.
    pub(crate) written_ms: u64,
    /// A group has several only until the merged copies are compared with it.
    pub(crate) milestones: BTreeMap<GroupId, BTreeSet<Milestone>>,
    /// The revision of the root group's last change of rights, with the first milestone that was seen after it.
    rights: BTreeSet<(u64, Milestone)>,
    pub(crate) losses: BTreeSet<NotedLoss>,
    /// The recovery numbers under which groups ran here without a fence, as after an offline recovery.
    pub(crate) unfenced: Fences,
}

/// A milestone that its group has lost, until an operator confirms that. The order of the fields is a disk format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct NotedLoss {
    pub group: GroupId,
    pub milestone: Milestone,
    pub has_lost_rights: bool,
}

impl ReachedNote {
    /// The note on `disk` of the cluster with this founding mark, or else an empty one. The caller bounds the wait.
    pub async fn read(disk: &Arc<dyn Disk>, mark: u128) -> ReachedNote {
        let mut reading = REACHED.read(disk).await;
        if reading.is_damaged() {
            // One I/O error must not let the note be overwritten unread.
            reading = REACHED.read(disk).await;
        }
        reading.intact().filter(|(noted, _)| *noted == mark).map(|(_, note)| note).unwrap_or_default()
    }

    /// Adds all that `other` knows.
    pub fn merge(&mut self, other: ReachedNote) {
        for (group, milestones) in other.milestones {
            self.milestones.entry(group).or_default().extend(milestones);
        }
        self.written_ms = self.written_ms.max(other.written_ms);
        self.rights.extend(other.rights);
        self.losses.extend(other.losses);
        merge_fences(&mut self.unfenced, other.unfenced);
    }

    /// Whether it knows nothing, as below level 10.
    pub fn is_empty(&self) -> bool {
        self.milestones.is_empty() && self.losses.is_empty()
    }

    /// The highest recovery number and committed index of each group, apart from known losses.
    pub fn progress(&self) -> Progress {
        self.milestones.keys().filter_map(|group| Some((*group, self.progress_of(*group)?))).collect()
    }

    /// Whether a log of `group` that ends at this recovery `number` and `index` lacks committed entries.
    pub fn is_ahead_of(&self, group: GroupId, number: u64, index: u64) -> bool {
        self.progress_of(group) > Some(ReachedEntry::new(number, index))
            || self.losses.iter().any(|loss| loss.group == group && loss.milestone.recovery_number >= number)
    }

    /// Whether `group` is known to have run under this recovery `number` without a fence.
    pub fn is_unfenced(&self, group: GroupId, number: u64) -> bool {
        self.unfenced.get(&group) == Some(&number)
    }

    /// Whether it could show that a change of rights was lost.
    pub(crate) fn knows_rights(&self) -> bool {
        !self.rights.is_empty() || self.losses.iter().any(|loss| loss.has_lost_rights)
    }

    /// All milestones to ask `group` about.
    pub(crate) fn question(&self, group: GroupId) -> Vec<Milestone> {
        let mut asked = self.milestones.get(&group).cloned().unwrap_or_default();
        asked.extend(self.losses.iter().filter(|loss| loss.group == group).map(|loss| loss.milestone));
        asked.extend(self.rights.iter().filter(|_| group == ROOT).map(|(_, milestone)| *milestone));
        asked.into_iter().collect()
    }

    /// Takes the answer to the [question](Self::question). `rights` is the revision of the last change of rights, read before it.
    pub(crate) fn compare(&mut self, group: GroupId, check: &MilestoneCheck, rights: u64) {
        let is_lost = |milestone: &Milestone| check.lost.contains(milestone);
        // The newer drives are back, or a recovery has taken the place of the loss.
        self.losses.retain(|loss| loss.group != group || is_lost(&loss.milestone));
        // A change is first seen some seconds after it was made. If it is still the last one, only those seconds were lost.
        let has_lost_rights = group == ROOT && self.rights.iter().any(|(noted, seen)| *noted != rights && is_lost(seen));
        let Some(milestones) = self.milestones.get_mut(&group) else { return };
        let last_lost = milestones.iter().copied().rfind(is_lost);
        self.losses.extend(last_lost.map(|milestone| NotedLoss { group, milestone, has_lost_rights }));
        milestones.retain(|milestone| !is_lost(milestone));
        self.rights.retain(|(_, seen)| group != ROOT || !is_lost(seen));
    }

    /// Replaces the milestones of `group`, which must have been [compared](Self::compare) with the same answer.
    pub(crate) fn advance(&mut self, group: GroupId, current: Milestone, rights: u64) {
        self.milestones.insert(group, [current].into());
        if group == ROOT {
            let first_seen = self.rights.iter().copied().find(|(noted, _)| *noted == rights);
            self.rights = first_seen.or((rights > 0).then_some((rights, current))).into_iter().collect();
        }
    }

    pub(crate) fn progress_of(&self, group: GroupId) -> Option<ReachedEntry> {
        self.milestones.get(&group)?.iter().map(|milestone| ReachedEntry::new(milestone.recovery_number, milestone.index)).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::wire::{decode, encode};

    fn at(index: u8) -> Milestone {
        decode(&[1, 0, 2, index, 0]).unwrap()
    }

    /// A root group answers that stands at `index`, and has lost all later entries.
    fn meet(note: &mut ReachedNote, index: u8, rights: u64) {
        let lost = Vec::from_iter(note.question(ROOT).into_iter().filter(|milestone| *milestone > at(index)));
        note.compare(ROOT, &decode(&encode(&(at(index), lost))).unwrap(), rights);
        note.advance(ROOT, at(index), rights);
    }

    #[test]
    fn only_a_lost_change_of_rights_counts_as_one() {
        let losses = |index, rights| {
            let mut note = ReachedNote::default();
            meet(&mut note, 10, 7);
            meet(&mut note, 20, 7);
            meet(&mut note, index, rights);
            Vec::from_iter(note.losses.iter().map(|loss| loss.has_lost_rights))
        };
        assert!(losses(20, 7).is_empty());
        assert_eq!(losses(15, 8), [false], "rights have changed again since the rollback");
        assert_eq!(losses(9, 7), [false], "the change was made before it was seen");
        assert_eq!(losses(5, 3), [true]);
    }

    #[test]
    fn a_loss_outlasts_later_notes_and_the_bytes_stay_as_documented() {
        let mut note = ReachedNote { written_ms: 4, unfenced: [(GroupId(3), 8)].into(), ..ReachedNote::default() };
        for index in [20, 5, 6] {
            meet(&mut note, index, 7);
        }
        assert_eq!(encode(&(9u128, &note)), [1, 9, 4, 1, 0, 1, 0, 2, 6, 0, 1, 7, 0, 2, 5, 0, 1, 0, 0, 2, 20, 0, 0, 1, 3, 8]);
        assert!(note.is_ahead_of(ROOT, 0, 30) && !note.is_ahead_of(ROOT, 1, 1));
    }
}
