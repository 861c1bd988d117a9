//! The callers that wait for entries which this replica appended as leader.
//!
//! Always holds: a caller gets a reply only if the applied entry has the index and the term of its proposal.

use super::Waiter;
use crate::wire::Answer;
use bytes::Bytes;
use std::collections::BTreeMap;

/// Most proposals of one group that wait for their outcome; beyond it the group is busy.
const PROPOSALS_MAX: usize = 4096;

struct Proposal {
    term: u64,
    waiter: Waiter,
}

#[derive(Default)]
pub(crate) struct Proposals {
    by_index: BTreeMap<u64, Proposal>,
}

impl Proposals {
    pub(super) fn is_full(&self) -> bool {
        self.by_index.len() >= PROPOSALS_MAX
    }

    pub(super) fn insert(&mut self, index: u64, term: u64, waiter: Waiter) {
        self.by_index.insert(index, Proposal { term, waiter });
    }

    /// This replica no longer leads: its proposals may be committed by the next leader, or not.
    pub(crate) fn forget(&mut self) {
        for (_, proposal) in std::mem::take(&mut self.by_index) {
            let _ = proposal.waiter.send((Answer::Unknown, Bytes::new()));
        }
    }

    /// Answer all proposals up to index `applied`.
    pub(crate) fn answer_applied(&mut self, answers: Vec<(u64, u64, Answer, Bytes)>, applied: u64) {
        for (index, term, answer, reply) in answers {
            if let Some(proposal) = self.by_index.remove(&index) {
                // Another term's entry at its index: the proposal itself can never be committed.
                let outcome = if proposal.term == term { (answer, reply) } else { (Answer::Dropped, Bytes::new()) };
                let _ = proposal.waiter.send(outcome);
            }
        }
        let above = self.by_index.split_off(&(applied + 1));
        for (_, proposal) in std::mem::replace(&mut self.by_index, above) {
            let _ = proposal.waiter.send((Answer::Dropped, Bytes::new()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use runtime::sync::oneshot;

    #[test]
    fn only_the_proposed_entry_is_acknowledged() {
        let mut proposals = Proposals::default();
        let callers = [1, 2, 3, 4].map(|index| {
            let (waiter, caller) = oneshot::channel();
            proposals.insert(index, 5, waiter);
            caller
        });
        // A later leader wrote an empty entry at 2 and a command at 3. Entry 4 is not applied yet.
        proposals.answer_applied(vec![(1, 5, Answer::Reply, Bytes::new()), (3, 6, Answer::Reply, Bytes::new())], 3);
        proposals.forget();
        let answers = callers.map(|mut caller| caller.try_recv().unwrap().0);
        assert_eq!(answers, [Answer::Reply, Answer::Dropped, Answer::Dropped, Answer::Unknown]);
    }
}
