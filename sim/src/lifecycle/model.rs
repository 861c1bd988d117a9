//! [`Key`]: a pure, timeless model of lifecycle rules on one key. Anything that a short-lived rule selects may or may not have expired yet,
//! so a key has several possible states. Clients must see one of them, and finally one with nothing left to expire. Rules may race: a
//! version removed by one no longer protects an older version from another.

use super::rules::{is_over, is_soon};
use protocol::Versioning;
use protocol::lifecycle::{Expiration, Filter, Rule};
use std::collections::{BTreeMap, BTreeSet};

/// What rules ask of an object.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Object {
    pub bytes: u64,
    /// Sorted.
    pub tags: Vec<(String, String)>,
}

/// A version of a key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Version {
    /// The number of its write. `None`: a delete marker.
    pub object: Option<u64>,
    /// The null version of its key.
    pub null: bool,
}

/// The versions of a key, the oldest first.
pub(super) type VersionStack = Vec<Version>;

/// A key, and how it may stand by now.
#[derive(Clone, Debug)]
pub(super) struct Key {
    name: String,
    objects: BTreeMap<u64, Object>,
    ways: BTreeSet<VersionStack>,
}

impl Key {
    /// One that was never written.
    pub(super) fn new(name: &str) -> Key {
        Key { name: name.to_owned(), objects: BTreeMap::new(), ways: BTreeSet::from([VersionStack::new()]) }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// What was written under this number, with the tags that it has now.
    pub(super) fn object(&self, number: u64) -> Option<&Object> {
        self.objects.get(&number)
    }

    /// Some time goes by under `rules`.
    pub(super) fn pass(&mut self, rules: &[Rule], versioning: Versioning) {
        let mut new: Vec<VersionStack> = self.ways.iter().cloned().collect();
        while let Some(standing) = new.pop() {
            for next in self.next(&standing, rules, versioning) {
                if self.ways.insert(next.clone()) {
                    new.push(next);
                }
            }
        }
    }

    /// An object was written.
    pub(super) fn put(&mut self, versioning: Versioning, number: u64, object: Object) {
        self.objects.insert(number, object);
        let version = Version { object: Some(number), null: versioning != Versioning::Enabled };
        self.change(|standing| Some(with(standing, version)));
    }

    /// The key was deleted.
    pub(super) fn delete(&mut self, versioning: Versioning) {
        self.change(|standing| Some(deleted(standing, versioning)));
    }

    /// The current object was given these tags; `found`: there was one.
    pub(super) fn tag(&mut self, tags: Vec<(String, String)>, found: bool) {
        let current = |standing: &VersionStack| standing.last().and_then(|version| version.object);
        // Under nothing but markers there is the last one written, in every way in which there is an object at all.
        let number = self.ways.iter().filter_map(current).max();
        self.change(|standing| (current(standing).is_some() == found).then(|| standing.clone()));
        if let Some(object) = number.filter(|_| found).and_then(|number| self.objects.get_mut(&number)) {
            object.tags = tags;
        }
    }

    /// All ways in which it may stand, and of these the ones in which `rules` leave it for good.
    pub(super) fn ends(&self, rules: &[Rule], versioning: Versioning) -> (&BTreeSet<VersionStack>, BTreeSet<VersionStack>) {
        let is_end = |standing: &&VersionStack| self.next(standing, rules, versioning).is_empty();
        (&self.ways, self.ways.iter().filter(is_end).cloned().collect())
    }

    fn change(&mut self, change: impl Fn(&VersionStack) -> Option<VersionStack>) {
        self.ways = self.ways.iter().filter_map(change).collect();
    }

    /// What it is after one thing more has gone.
    fn next(&self, standing: &[Version], rules: &[Rule], versioning: Versioning) -> Vec<VersionStack> {
        let enabled = || rules.iter().filter(|rule| rule.enabled && has_prefix(&rule.filter, &self.name));
        let mut next = Vec::new();
        for (at, version) in standing.iter().enumerate() {
            let object = version.object.map(|number| &self.objects[&number]);
            let mut chosen = enabled().filter(|rule| chooses(&rule.filter, object));
            let without = || standing.iter().enumerate().filter(|(other, _)| *other != at).map(|(_, version)| *version).collect();
            let newer = &standing[at + 1..];
            match newer.split_last() {
                None if object.is_some() && chosen.any(expires) => next.push(deleted(standing, versioning)),
                None if object.is_none()
                    && standing.len() == 1
                    && chosen.any(|rule| expires(rule) || rule.expiration == Some(Expiration::Markers(true))) =>
                {
                    next.push(without());
                }
                None => {}
                Some((_, between)) => {
                    let objects = between.iter().filter(|version| version.object.is_some()).count();
                    let keeps = |newer: u32| usize::try_from(newer).is_ok_and(|newer| objects < newer);
                    if chosen.any(|rule| rule.noncurrent.is_some_and(|rule| is_soon(rule.days) && !keeps(rule.newer))) {
                        next.push(without());
                    }
                }
            }
        }
        next
    }
}

/// Whether an upload of `key` is given up soon.
pub(super) fn aborts(rules: &[Rule], key: &str) -> bool {
    rules.iter().any(|rule| rule.enabled && has_prefix(&rule.filter, key) && rule.abort_days.is_some_and(is_soon))
}

/// `version` comes on top; a key has one null version at most.
fn with(standing: &[Version], version: Version) -> VersionStack {
    let stays = |other: &&Version| !(version.null && other.null);
    standing.iter().filter(stays).copied().chain([version]).collect()
}

fn deleted(standing: &[Version], versioning: Versioning) -> VersionStack {
    match versioning {
        Versioning::Unversioned => VersionStack::new(),
        Versioning::Enabled => with(standing, Version { object: None, null: false }),
        Versioning::Suspended => with(standing, Version { object: None, null: true }),
    }
}

fn has_prefix(filter: &Filter, key: &str) -> bool {
    filter.prefix.as_deref().is_none_or(|prefix| key.starts_with(prefix))
}

/// A delete marker has neither tags nor a size, so no rule that asks for them chooses it.
fn chooses(filter: &Filter, object: Option<&Object>) -> bool {
    let Some(object) = object else { return filter.tags.is_empty() && filter.larger_than.or(filter.smaller_than).is_none() };
    filter.larger_than.is_none_or(|bytes| object.bytes > bytes)
        && filter.smaller_than.is_none_or(|bytes| object.bytes < bytes)
        && filter.tags.iter().all(|tag| object.tags.contains(tag))
}

/// Whether a rule removes current versions soon.
fn expires(rule: &Rule) -> bool {
    match rule.expiration {
        Some(Expiration::Days(days)) => is_soon(days),
        Some(Expiration::At(date_ms)) => is_over(date_ms),
        Some(Expiration::Markers(_)) | None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::lifecycle::NoncurrentExpiration;

    const FAR: u64 = 4_102_444_800_000;

    fn rule(prefix: &str) -> Rule {
        Rule { enabled: true, filter: Filter { prefix: Some(prefix.to_owned()), ..Filter::default() }, ..Rule::default() }
    }

    fn days(prefix: &str, days: u32) -> Rule {
        Rule { expiration: Some(Expiration::Days(days)), ..rule(prefix) }
    }

    fn noncurrent(newer: u32) -> Rule {
        Rule { noncurrent: Some(NoncurrentExpiration { days: 1, newer }), ..rule("") }
    }

    fn object(bytes: u64, tags: &[(&str, &str)]) -> Object {
        Object { bytes, tags: tags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect() }
    }

    /// The ends of a key with these objects, as text: numbers, `m` for a marker, the oldest first.
    fn ends(versioning: Versioning, objects: &[Object], rules: &[Rule]) -> Vec<String> {
        let mut key = Key::new("logs/1");
        for (number, object) in (1..).zip(objects) {
            key.put(versioning, number, object.clone());
        }
        key.pass(rules, versioning);
        texts(&key.ends(rules, versioning).1)
    }

    fn texts(standings: &BTreeSet<VersionStack>) -> Vec<String> {
        let version = |version: &Version| version.object.map_or_else(|| "m".to_owned(), |number| number.to_string());
        let mut texts: Vec<String> = standings.iter().map(|standing| standing.iter().map(version).collect()).collect();
        texts.sort();
        texts
    }

    #[test]
    fn without_versions_an_object_goes_if_a_rule_chooses_it_and_comes() {
        let one = |object: Object, rule: Rule| ends(Versioning::Unversioned, &[object], &[rule]) == [""];
        assert!(one(object(10, &[]), days("logs/", 2)));
        assert!(!one(object(10, &[]), days("logs/old/", 1)) && !one(object(10, &[]), days("logs/", 3650)));
        assert!(!one(object(10, &[]), Rule { enabled: false, ..days("", 1) }));
        assert!(one(object(10, &[]), Rule { expiration: Some(Expiration::At(1)), ..rule("") }));
        assert!(!one(object(10, &[]), Rule { expiration: Some(Expiration::At(FAR)), ..rule("") }));
        let tagged = Filter { tags: vec![("class".into(), "scratch".into())], ..Filter::default() };
        let tagged = Rule { filter: tagged, ..days("", 1) };
        assert!(one(object(10, &[("class", "scratch"), ("owner", "anna")]), tagged.clone()));
        assert!(!one(object(10, &[("class", "report")]), tagged));
        let sized = Rule { filter: Filter { larger_than: Some(10), smaller_than: Some(12), ..Filter::default() }, ..days("", 1) };
        assert_eq!([10, 11, 12].map(|bytes| one(object(bytes, &[]), sized.clone())), [false, true, false]);
    }

    #[test]
    fn versions_go_behind_markers_and_markers_alone() {
        let two = [object(10, &[]), object(20, &[])];
        let enabled = |rules: &[Rule]| ends(Versioning::Enabled, &two, rules);
        assert_eq!(enabled(&[days("", 1)]), ["12m"]);
        assert_eq!(enabled(&[noncurrent(0)]), ["2"]);
        assert_eq!(enabled(&[days("", 1), noncurrent(0)]), [""]);
        assert_eq!(enabled(&[days("", 1), noncurrent(1)]), ["2m"]);
        let markers = Rule { expiration: Some(Expiration::Markers(true)), ..rule("") };
        assert_eq!(enabled(&[markers.clone(), noncurrent(0)]), ["2"]);
        let large = Rule { filter: Filter { larger_than: Some(1), ..Filter::default() }, ..days("", 1) };
        assert_eq!(enabled(&[large.clone(), noncurrent(0)]), ["m"], "a marker has no size");
        assert_eq!(ends(Versioning::Suspended, &two, std::slice::from_ref(&large)), ["m"], "the null marker replaced the null version");
        assert_eq!(enabled(&[large, noncurrent(0), markers]), [""]);
    }

    #[test]
    fn rules_that_race_leave_one_thing_or_the_other() {
        let small = Rule { filter: Filter { smaller_than: Some(15), ..Filter::default() }, ..noncurrent(0) };
        let objects = [object(20, &[]), object(10, &[]), object(30, &[])];
        assert_eq!(ends(Versioning::Enabled, &objects, &[small, noncurrent(1)]), ["13", "3"]);
    }

    #[test]
    fn what_went_under_former_rules_may_be_gone_and_nothing_else() {
        let (mut key, old, new) = (Key::new("logs/1"), [days("", 1)], [noncurrent(0)]);
        key.put(Versioning::Enabled, 1, object(10, &[]));
        key.pass(&old, Versioning::Enabled);
        key.put(Versioning::Enabled, 2, object(10, &[]));
        key.pass(&new, Versioning::Enabled);
        let (ways, ends) = key.ends(&new, Versioning::Enabled);
        assert_eq!((texts(ways), texts(&ends)), (["12", "1m2", "2", "m2"].map(str::to_owned).to_vec(), vec!["2".to_owned()]));
    }

    #[test]
    fn tags_that_were_taken_tell_that_the_object_was_there() {
        let tag = |found| {
            let mut key = Key::new("logs/1");
            key.put(Versioning::Unversioned, 1, object(10, &[]));
            key.pass(&[days("", 1)], Versioning::Unversioned);
            key.tag(vec![("class".into(), "report".into())], found);
            (texts(key.ends(&[], Versioning::Unversioned).0), key.object(1).unwrap().tags.len())
        };
        assert_eq!((tag(true), tag(false)), ((vec!["1".to_owned()], 1), (vec![String::new()], 0)));
    }
}
