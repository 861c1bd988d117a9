//! What a client that has read both sides expects `verify` and `wait` to say. Pure, and without the product's states of versions.

use super::inventory::{Inventory, ServedVersion};
use jepsen_like::s3::iso_date;
use std::collections::BTreeSet;

/// A bucket's one rule.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct DrawnRule {
    pub is_enabled: bool,
    pub prefix: &'static str,
    pub markers: bool,
    pub existing: bool,
}

/// One side's view of a link.
pub(super) struct SeenLink<'a> {
    pub rule: DrawnRule,
    pub here: &'a Inventory,
    pub there: &'a Inventory,
    pub is_plain: bool,
    /// The keys and names of the versions that each side has deleted by id.
    pub erased_here: &'a BTreeSet<(String, String)>,
    pub erased_there: &'a BTreeSet<(String, String)>,
    /// Nothing has happened that makes this side forget which versions it deleted.
    pub remembers: bool,
    /// When this side's bucket was created, in milliseconds since 1970.
    pub created_ms: u64,
}

/// What `verify` has to do about a key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum KeyVerdict {
    Pass,
    /// The difference is deliberate or harmless, but the cluster may be unable to tell.
    Either,
    Fail,
}

impl SeenLink<'_> {
    pub(super) fn verdict(&self, key: &str) -> KeyVerdict {
        let (ours, theirs) = (versions(self.here, key), versions(self.there, key));
        if !key.starts_with(self.rule.prefix) {
            return KeyVerdict::Pass;
        }
        let of_versions = ours.iter().enumerate().map(|(place, version)| self.of_version(version, place == 0, theirs));
        of_versions.fold(self.of_current(key, ours, theirs), KeyVerdict::max)
    }

    /// A selected version of this side's clients that the remote never had. `wait` must fail then.
    pub(super) fn find_unsent(&self) -> Option<(&str, &ServedVersion)> {
        for (key, ours) in self.here.iter().filter(|(key, _)| key.starts_with(self.rule.prefix)) {
            // A plain remote takes only what is current at its turn, and nothing tells its markers apart.
            let may_be_uncovered = self.erased_here.iter().any(|(erased, _)| erased == key);
            let due = if self.is_plain { &ours[..usize::from(!may_be_uncovered)] } else { &ours[..] };
            let theirs = versions(self.there, key);
            let has_arrived = |version: &ServedVersion| match version.is_marker() {
                true if self.is_plain => theirs.is_empty() || theirs.iter().any(ServedVersion::is_marker),
                _ => {
                    theirs.iter().any(|copy| self.is_copy(version, copy))
                        || self.erased_there.contains(&(key.clone(), version.name.clone()))
                }
            };
            if let Some(version) = due.iter().find(|it| self.is_selected(it) && it.status != "REPLICA" && !has_arrived(it)) {
                return Some((key, version));
            }
        }
        None
    }

    fn is_selected(&self, version: &ServedVersion) -> bool {
        self.rule.markers || !version.is_marker()
    }

    /// In whole seconds. Without its `Z`, a date sorts before all times in its second.
    fn predates_bucket(&self, version: &ServedVersion) -> bool {
        version.modified.as_str() < iso_date(self.created_ms).trim_end_matches('Z')
    }

    fn is_copy(&self, version: &ServedVersion, copy: &ServedVersion) -> bool {
        if self.is_plain { copy.name == version.name } else { copy.id == version.id }
    }

    fn of_version(&self, version: &ServedVersion, is_current: bool, theirs: &[ServedVersion]) -> KeyVerdict {
        let mut copies = theirs.iter().filter(|copy| self.is_copy(version, copy));
        match copies.next() {
            None if self.is_selected(version) && !self.is_plain => KeyVerdict::Fail,
            None => KeyVerdict::Pass,
            Some(copy) if !self.is_plain || (is_current && self.is_copy(version, &theirs[0])) => {
                if copy.amendments() == version.amendments() { KeyVerdict::Pass } else { KeyVerdict::Fail }
            }
            // Without ids a client cannot tell which older version is the copy.
            Some(copy) if copies.chain([copy]).any(|copy| copy.amendments() != version.amendments()) => KeyVerdict::Either,
            Some(_) => KeyVerdict::Pass,
        }
    }

    /// By what a GET serves.
    fn of_current(&self, key: &str, ours: &[ServedVersion], theirs: &[ServedVersion]) -> KeyVerdict {
        let [own, other] = [ours, theirs].map(|all| all.first().filter(|version| !version.is_marker()));
        let is_same = own.zip(other).map_or(own.is_none() && other.is_none(), |(own, other)| self.is_copy(own, other));
        // A plain remote's marker has no name.
        let is_erased = |latest: &ServedVersion| {
            self.erased_here.iter().any(|(erased, name)| erased == key && (*name == latest.name || latest.name.is_empty()))
        };
        match theirs.first() {
            _ if is_same => KeyVerdict::Pass,
            _ if ours.first().is_some_and(|current| !self.is_selected(current)) => KeyVerdict::Either,
            // A clock that went back makes it look like the only copy of a former bucket's object.
            Some(latest) if is_erased(latest) && ours.is_empty() && self.predates_bucket(latest) => KeyVerdict::Either,
            Some(latest) if is_erased(latest) && self.remembers && !self.is_plain => KeyVerdict::Pass,
            Some(latest) if is_erased(latest) => KeyVerdict::Either,
            _ => KeyVerdict::Fail,
        }
    }
}

pub(super) fn versions<'a>(inventory: &'a Inventory, key: &str) -> &'a [ServedVersion] {
    inventory.get(key).map_or(&[], Vec::as_slice)
}
