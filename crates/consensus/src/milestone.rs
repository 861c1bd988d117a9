//! A [`Milestone`] names a committed entry, so that a note or a metadata copy can later show that its group has lost it.
//!
//! An index alone is not enough: a group that was set back soon overtakes it. The [signature](crate::history) of the entry's leader tells
//! the two branches apart.
//!
//! Always holds: a group is compared only after a linearizable read. So lag, and a commit index that a crash took back, never count as
//! a loss. Neither does a signature that a full history has dropped.

use crate::history::{History, Signature};
use serde::{Deserialize, Serialize};

/// A committed entry of a group. The order of the fields is a disk and wire format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Milestone {
    /// The group's [recovery number](crate::Members::recovery_number) at that time.
    pub recovery_number: u64,
    pub term: u64,
    pub index: u64,
    pub(crate) signature: Option<Signature>,
}

/// A group's answer to [`Client::check_milestones`](crate::Client::check_milestones). The order of the fields is a wire format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MilestoneCheck {
    /// It covers every command that was acknowledged before the question.
    pub current: Milestone,
    /// The milestones of the question that the group has provably lost. A later recovery supersedes a milestone.
    pub lost: Vec<Milestone>,
}

impl Milestone {
    /// The entry at `term` and `index` of a log with this `history`.
    pub(crate) fn new(recovery_number: u64, term: u64, index: u64, history: &History) -> Milestone {
        Milestone { recovery_number, term, index, signature: history.signature_at(index) }
    }

    /// Whether a group that stands here, with this `history`, has provably lost `earlier`.
    pub(crate) fn has_lost(&self, history: &History, earlier: &Milestone) -> bool {
        if self.recovery_number != earlier.recovery_number {
            return self.recovery_number < earlier.recovery_number;
        }
        self.index < earlier.index || self.term < earlier.term || history.has_forked_from(earlier.signature, earlier.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_recovery_supersedes_a_milestone_and_a_forgotten_one_is_a_loss() {
        let history = History::default();
        let at = |number, index| Milestone::new(number, 1, index, &history);
        let lost = [at(5, 9), at(5, 8), at(6, 1), at(0, 99)].map(|current| current.has_lost(&history, &at(5, 9)));
        assert_eq!(lost, [false, true, false, true]);
        assert_eq!(protocol::wire::encode(&MilestoneCheck { current: at(5, 9), lost: vec![at(0, 2)] }), [1, 5, 1, 9, 0, 1, 0, 1, 2, 0]);
    }
}
