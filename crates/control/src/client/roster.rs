//! The client's copy of all identities. Keeping all of them makes an unknown access key as cheap as a known one. Bounding their age ensures
//! that a removed identity is refused in time, even behind a network partition.
//!
//! Always holds: the rows matched the root group at [`Roster::true_at`] or later. That is when the request was *sent*, by this node's
//! monotonic clock. The arrival time would not do: an answer may sit in a buffer while the process is paused.

use super::AGE_MAX;
use crate::client::cache::CacheLookup;
use crate::rows::Identity;
use runtime::time::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest that a cached identity is trusted. This long after a removal, disabling or rotation, no gateway accepts the old secret key.
/// It exceeds two watch requests, so a gateway with a live watch never has to fetch.
pub const IDENTITY_AGE_MAX: Duration = Duration::from_secs(30);
/// After a failed fetch, lookups of known identities skip the root for this long.
const EXCUSED: Duration = Duration::from_secs(1);

pub(super) struct Roster {
    rows: BTreeMap<String, Identity>,
    /// All changes up to it are in the rows.
    revision: u64,
    true_at: Instant,
    /// Every change after `revision` was or will be received.
    covered: bool,
    excused: Option<Instant>,
}

impl Roster {
    /// What the root had at `revision`, when it was asked at `asked`.
    pub(super) fn new(identities: Vec<Identity>, revision: u64, asked: Instant, covered: bool) -> Roster {
        let rows = identities.into_iter().map(|identity| (identity.access_key.clone(), identity)).collect();
        Roster { rows, revision, true_at: asked, covered, excused: None }
    }

    /// Whether a list of `revision` is older than this one, where changes up to `told` are known.
    pub(super) fn is_later_than(&self, revision: u64, told: Option<u64>) -> bool {
        let covered_to = told.filter(|_| self.covered).unwrap_or(0);
        self.revision.max(covered_to) > revision
    }

    /// Apply a pushed change; `None` removes the identity.
    pub(super) fn take(&mut self, revision: u64, access_key: &str, identity: Option<&Identity>) {
        if revision <= self.revision {
            return;
        }
        if self.covered {
            // An uncovered roster may have missed other changes, so its revision must not advance.
            self.revision = revision;
        }
        match identity {
            Some(identity) => drop(self.rows.insert(access_key.to_owned(), identity.clone())),
            None => drop(self.rows.remove(access_key)),
        }
    }

    /// Nothing is known of changes up to `revision`.
    pub(super) fn doubt(&mut self, revision: u64) {
        self.covered &= self.revision >= revision;
    }

    /// The answer to a watch request sent at `asked` was applied in full.
    pub(super) fn confirm(&mut self, asked: Instant) {
        if self.covered {
            self.true_at = self.true_at.max(asked);
        }
    }

    /// A listing requested at `asked` had nothing newer.
    pub(super) fn confirm_as_listed(&mut self, asked: Instant) {
        self.true_at = self.true_at.max(asked);
    }

    /// The root cannot be asked at `now`.
    pub(super) fn excuse(&mut self, now: Instant) {
        self.excused = Some(now);
    }

    /// Look up an identity; the inner `None` means that there is none. `Absent` if the roster is too old. `live`: the watch is live.
    pub(super) fn get(&self, access_key: &str, now: Instant, live: bool) -> CacheLookup<Option<Identity>> {
        let age = now.saturating_duration_since(self.true_at);
        if age >= IDENTITY_AGE_MAX {
            runtime::probe!("placement: what is known of identities became too old");
            return CacheLookup::Absent;
        }
        let found = self.rows.get(access_key).cloned();
        let excused = self.excused.is_some_and(|at| now.saturating_duration_since(at) < EXCUSED);
        if (live && self.covered) || age < AGE_MAX || (excused && found.is_some()) {
            CacheLookup::Fresh(found)
        } else {
            CacheLookup::Stale(found)
        }
    }

    /// All identities, if the roster is covered.
    pub(super) fn covered(&self) -> Option<Vec<Identity>> {
        self.covered.then(|| self.rows.values().cloned().collect())
    }
}

// Not under the simulator: unit tests have no simulated machine, and so no clock.
#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use runtime::time::now;

    fn identity(access_key: &str, generation: u64) -> Identity {
        Identity { access_key: access_key.into(), name: String::new(), generation, salt: [7; 16], enabled: true, created_ms: 5 }
    }

    fn generation(cached: CacheLookup<Option<Identity>>) -> (&'static str, Option<u64>) {
        match cached {
            CacheLookup::Fresh(found) => ("fresh", found.map(|identity| identity.generation)),
            CacheLookup::Stale(found) => ("stale", found.map(|identity| identity.generation)),
            CacheLookup::Absent => ("absent", None),
        }
    }

    #[test]
    fn what_is_told_is_fresh_while_it_is_told_and_nothing_outlives_the_bound() {
        let asked = now();
        let at = |seconds| asked + Duration::from_secs(seconds);
        let mut roster = Roster::new(vec![identity("A", 1)], 7, asked, true);
        assert_eq!(generation(roster.get("A", at(25), true)), ("fresh", Some(1)));
        assert_eq!(generation(roster.get("A", at(25), false)), ("stale", Some(1)));
        assert_eq!(generation(roster.get("B", at(25), true)), ("fresh", None));
        assert_eq!(generation(roster.get("A", at(30), true)), ("absent", None));
        roster.confirm(at(20));
        assert_eq!(generation(roster.get("A", at(49), true)), ("fresh", Some(1)));
        assert_eq!(generation(roster.get("A", at(49), false)), ("stale", Some(1)));
        assert_eq!(generation(roster.get("A", at(50), false)), ("absent", None));
        // A watch answer does not make an uncovered roster younger.
        roster.doubt(9);
        roster.confirm(at(40));
        assert_eq!(generation(roster.get("A", at(24), true)), ("fresh", Some(1)), "it is young");
        assert_eq!(generation(roster.get("A", at(26), true)), ("stale", Some(1)));
        roster.confirm_as_listed(at(40));
        assert_eq!(generation(roster.get("A", at(44), false)), ("fresh", Some(1)));
    }

    #[test]
    fn changes_are_taken_once_and_in_order() {
        let asked = now();
        let mut roster = Roster::new(vec![identity("A", 3)], 7, asked, true);
        roster.take(7, "A", None);
        roster.take(5, "B", Some(&identity("B", 1)));
        assert_eq!(generation(roster.get("A", asked, true)), ("fresh", Some(3)), "the list has it already");
        roster.take(8, "B", Some(&identity("B", 1)));
        roster.take(9, "A", None);
        assert_eq!((roster.rows.get("A"), roster.rows.get("B")), (None, Some(&identity("B", 1))));
        assert_eq!(roster.covered().map(|all| all.len()), Some(1));
        assert!(roster.is_later_than(8, None) && !roster.is_later_than(9, None) && roster.is_later_than(11, Some(12)));
        roster.doubt(12);
        assert!(!roster.is_later_than(9, Some(12)) && roster.covered().is_none());
        // It knows of this one, and not of what may have changed before.
        roster.take(15, "C", Some(&identity("C", 1)));
        assert!(roster.rows.contains_key("C") && !roster.is_later_than(13, Some(15)));
    }

    #[test]
    fn while_the_root_cannot_be_asked_only_those_who_are_known_are_spared_the_wait() {
        let asked = now();
        let at = |ms| asked + Duration::from_millis(ms);
        let mut roster = Roster::new(vec![identity("A", 1)], 7, asked, false);
        roster.excuse(at(6_000));
        assert_eq!(generation(roster.get("A", at(6_500), false)), ("fresh", Some(1)));
        assert_eq!(generation(roster.get("B", at(6_500), false)), ("stale", None));
        assert_eq!(generation(roster.get("A", at(7_000), false)), ("stale", Some(1)));
        roster.excuse(at(29_900));
        assert_eq!(generation(roster.get("A", at(30_000), false)), ("absent", None), "no excuse outlives the bound");
    }
}
