//! [`Knowledge`]: all states that an account can be in, by the answers so far.
//!
//! Always holds: if the cluster is right, its state is among them. A change without an answer takes effect at any later time, or never.

use super::model::{Account, Call, Outcome};
use runtime::time::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a gateway that is cut off may obey former rights, and a second for slow clocks.
pub(super) const STALE_MAX: Duration = Duration::from_secs(31);

pub(super) struct Knowledge {
    /// Each with a bit for every unanswered change that has taken effect in it.
    possible: BTreeSet<(Account, u32)>,
    unanswered: Vec<Call>,
    /// States that were possible before an answer, and until when.
    former: BTreeMap<Account, Instant>,
}

impl Knowledge {
    /// Of a new account.
    pub(super) fn new() -> Knowledge {
        Knowledge { possible: BTreeSet::from([(Account::default(), 0)]), unanswered: Vec::new(), former: BTreeMap::new() }
    }

    /// Take in an answer that came at `now`. If no state gives it, returns the answers that they give.
    pub(super) fn answered(&mut self, call: Call, outcome: &Outcome, now: Instant) -> Result<(), BTreeSet<Outcome>> {
        let (mut agreeing, mut others) = (BTreeSet::new(), BTreeSet::new());
        for (mut account, applied) in self.possible.iter().cloned() {
            let expected = account.apply(call);
            if expected == *outcome {
                agreeing.insert((account, applied));
            } else {
                others.insert(expected);
            }
        }
        if agreeing.is_empty() {
            return Err(others);
        }
        let before = std::mem::replace(&mut self.possible, agreeing);
        self.former.retain(|_, until| *until + STALE_MAX >= now);
        self.former.extend(before.into_iter().map(|(account, _)| (account, now)));
        self.let_late_changes_happen();
        Ok(())
    }

    /// Take in a change of unknown outcome.
    pub(super) fn unanswered(&mut self, call: Call) {
        self.unanswered.push(call);
        self.let_late_changes_happen();
    }

    /// Each may double the number of states.
    pub(super) fn unanswered_count(&self) -> usize {
        self.unanswered.len()
    }

    pub(super) fn present(&self) -> impl Iterator<Item = &Account> {
        self.possible.iter().map(|(account, _)| account)
    }

    /// The states that a gateway may obey in a request that began at `began`.
    pub(super) fn lately(&self, began: Instant) -> Vec<&Account> {
        let former = self.former.iter().filter(|(_, until)| **until + STALE_MAX >= began).map(|(account, _)| account);
        former.chain(self.present()).collect()
    }

    fn let_late_changes_happen(&mut self) {
        let mut left: Vec<(Account, u32)> = self.possible.iter().cloned().collect();
        while let Some((account, applied)) = left.pop() {
            for (index, call) in self.unanswered.iter().enumerate().filter(|(index, _)| applied & (1 << index) == 0) {
                let mut next = (account.clone(), applied | (1 << index));
                if next.0.apply(*call).is_ok() && next.0 != account && self.possible.insert(next.clone()) {
                    left.push(next);
                }
            }
        }
    }
}
