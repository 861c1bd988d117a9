//! Which versions and uploads are due to expire or change their class under a lifecycle at a given cluster time. Pure.
//!
//! Always holds: what is due stays due as time passes, unless its state changes. A row without an age expires only by a date.

use protocol::lifecycle::{Expiration, Filter, Rule, TRANSITION_BYTES_MIN, Transition, TransitionTime, VARIES_ID};
use protocol::{ClassName, Lifecycle, Revision};

use crate::format::rows::Ages;
use crate::{Lock, Time};

/// Most that [`VersionRank::Noncurrent`] counts: S3 lets no rule keep more.
pub(crate) const NEWER_MAX: u32 = 100;

/// How long a bucket that accepts replicas keeps a marker that hides nothing. The version that it is to hide may still be on its way.
const LONE_MARKER_DAYS: u32 = 30;

/// A version as rules see it.
#[derive(Clone, Debug)]
pub(crate) struct VersionFacts<'a> {
    pub key: &'a str,
    pub revision: Revision,
    /// Bytes and tags. `None`: it is a delete marker.
    pub object: Option<(u64, &'a [(&'a str, &'a str)])>,
    pub standing: VersionRank,
}

/// How a version stands among those of its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum VersionRank {
    /// `alone`: there is no other one.
    Current { alone: bool },
    /// The next newer one has the revision `since`; between it and the current one are `newer` objects, or more than
    /// [`NEWER_MAX`].
    Noncurrent { since: Revision, newer: u32 },
}

/// The rules that are enabled, at one moment.
pub(crate) struct Judge<'a> {
    rules: Vec<TimedRule<'a>>,
    now_ms: u64,
    /// The classes that promise less than STANDARD. `None`: unknown, so no transition is due.
    weaker: Option<&'a [ClassName]>,
    /// Archive classes take objects of any size.
    archives_small: bool,
    /// The last revision whose marker may go when it is alone.
    lone_markers: Option<Revision>,
}

/// A rule, and the last revisions that are old enough for it.
struct TimedRule<'a> {
    rule: &'a Rule,
    expiration: Option<Revision>,
    noncurrent: Option<Revision>,
    upload: Option<Revision>,
    transitions: Vec<(Transition, Option<Revision>)>,
}

/// Every revision is old enough.
const ALL: Revision = Revision(u64::MAX);

impl<'a> Judge<'a> {
    /// When cluster time is `now_ms`.
    pub(super) fn new(
        lifecycle: &'a Lifecycle,
        ages: &Ages,
        now_ms: u64,
        weaker: Option<&'a [ClassName]>,
        accepts_replicas: bool,
    ) -> Judge<'a> {
        // Days end at midnight: what was made at t goes at the first midnight that is no earlier than t and so many days.
        let days_ago = |days: u32| {
            let midnight_ms = now_ms - now_ms % lifecycle.day_ms.max(1);
            midnight_ms.checked_sub(u64::from(days).checked_mul(lifecycle.day_ms)?).and_then(|made_ms| ages.made_by(made_ms))
        };
        let last_due = |due| match due {
            TransitionTime::Days(days) | TransitionTime::Noncurrent { days, .. } => days_ago(days),
            TransitionTime::At(time_ms) => (time_ms <= now_ms).then_some(ALL),
        };
        let timed = |rule: &'a Rule| TimedRule {
            rule,
            expiration: match rule.expiration {
                None | Some(Expiration::Markers(_)) => None,
                Some(Expiration::Days(days)) => days_ago(days),
                Some(Expiration::At(time_ms)) => (time_ms <= now_ms).then_some(ALL),
            },
            noncurrent: rule.noncurrent.and_then(|noncurrent| days_ago(noncurrent.days)),
            upload: rule.abort_days.and_then(days_ago),
            transitions: rule.transitions.iter().map(|transition| (*transition, last_due(transition.due))).collect(),
        };
        let archives_small = lifecycle.rules.iter().any(|rule| rule.id == VARIES_ID);
        let lone_markers = if accepts_replicas { days_ago(LONE_MARKER_DAYS) } else { Some(ALL) };
        Judge {
            rules: lifecycle.rules.iter().filter(|rule| rule.enabled).map(timed).collect(),
            now_ms,
            weaker,
            archives_small,
            lone_markers,
        }
    }

    /// Whether this lock keeps its version, whatever the rules say.
    pub(super) fn is_kept_by(&self, lock: Lock) -> bool {
        lock.check_removal(Some(Time::of_cluster(self.now_ms)), false).is_err()
    }

    /// Whether some rule dooms this version.
    pub(super) fn dooms(&self, seen: &VersionFacts<'_>) -> bool {
        let is_kept = seen.standing == (VersionRank::Current { alone: true }) && self.lone_markers < Some(seen.revision);
        !is_kept && self.rules.iter().any(|timed| timed.dooms(seen))
    }

    /// The class that a version of class `present` is due for. Permission to set rules must not be a way to weaken a locked version.
    pub(super) fn next_class(&self, seen: &VersionFacts<'_>, present: ClassName, lock: Lock) -> Option<ClassName> {
        let (weaker, (bytes, _)) = (self.weaker?, seen.object?);
        let due = self.rules.iter().flat_map(|timed| {
            let Filter { larger_than, smaller_than, .. } = timed.rule.filter;
            let is_large_enough = bytes >= TRANSITION_BYTES_MIN || larger_than.or(smaller_than).is_some();
            timed.due_classes(seen).filter(move |class| is_large_enough || (self.archives_small && class.is_archive()))
        });
        due.filter(|class| *class > present && !(weaker.contains(class) && self.is_kept_by(lock))).max()
    }

    /// Whether some rule dooms an upload that was begun at this revision.
    pub(super) fn dooms_upload(&self, key: &str, begun: Revision) -> bool {
        self.rules.iter().any(|timed| timed.upload >= Some(begun) && !timed.rule.filter.is_of_objects() && has_prefix(timed.rule, key))
    }
}

impl TimedRule<'_> {
    fn due_classes(&self, seen: &VersionFacts<'_>) -> impl Iterator<Item = ClassName> {
        self.transitions.iter().filter_map(move |(transition, last)| {
            let is_due = match (transition.due, seen.standing) {
                (TransitionTime::Days(_) | TransitionTime::At(_), VersionRank::Current { .. }) => *last >= Some(seen.revision),
                (TransitionTime::Noncurrent { newer: kept, .. }, VersionRank::Noncurrent { since, newer }) => {
                    *last >= Some(since) && kept <= newer
                }
                _ => false,
            };
            (is_due && has_prefix(self.rule, seen.key) && chooses(&self.rule.filter, seen.object)).then_some(transition.class)
        })
    }

    fn dooms(&self, seen: &VersionFacts<'_>) -> bool {
        let due = match (seen.standing, seen.object) {
            (VersionRank::Current { .. }, Some(_)) => self.expiration >= Some(seen.revision),
            (VersionRank::Current { alone: false }, None) => false,
            (VersionRank::Current { alone: true }, None) => {
                self.rule.expiration == Some(Expiration::Markers(true)) || self.expiration >= Some(seen.revision)
            }
            (VersionRank::Noncurrent { since, newer }, _) => {
                self.noncurrent >= Some(since) && self.rule.noncurrent.is_some_and(|noncurrent| noncurrent.newer <= newer)
            }
        };
        due && has_prefix(self.rule, seen.key) && chooses(&self.rule.filter, seen.object)
    }
}

fn has_prefix(rule: &Rule, key: &str) -> bool {
    rule.filter.prefix.as_ref().is_none_or(|prefix| key.starts_with(prefix.as_str()))
}

fn chooses(filter: &Filter, object: Option<(u64, &[(&str, &str)])>) -> bool {
    let Some((bytes, tags)) = object else { return !filter.is_of_objects() };
    let has = |(key, value): &(String, String)| tags.contains(&(key.as_str(), value.as_str()));
    filter.larger_than.is_none_or(|least| bytes > least)
        && filter.smaller_than.is_none_or(|most| bytes < most)
        && filter.tags.iter().all(has)
}
