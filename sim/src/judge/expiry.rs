//! [`Expiry`] checks that lifecycles remove or transition only what matches a rule and is old enough by cluster time.
//! It replays a partition's commands without the product's state machine.

use super::replies::accepted;
use super::versions::canonical;
use crate::violation::Violation;
use metadata::commands::Command;
use metadata::{AppliedWrite, CompletedUpload, ExpiredItem, ExpiryStep, ExpiryTarget, TaggedVersion};
use protocol::lifecycle::{Expiration, Filter, Rule, TransitionTime};
use protocol::{BucketId, Lifecycle, Record, Revision, UploadId, VersionId};
use std::collections::BTreeMap;
use std::fmt;

/// What stands in one partition, as far as lifecycles go.
#[derive(Clone, Default)]
pub(super) struct Expiry {
    lifecycles: BTreeMap<BucketId, Lifecycle>,
    /// By key, the oldest first.
    versions: BTreeMap<(BucketId, String), Vec<TrackedVersion>>,
    /// Cluster time when they were begun, at least.
    uploads: BTreeMap<(BucketId, UploadId), u64>,
    /// Readings of cluster time that were brought since they were last taken.
    readings: Vec<TimeReading>,
}

/// A time that a command has brought to a partition, in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TimeReading {
    /// Rows count their age from it. If it is too late, they expire late.
    OfAge(u64),
    /// What is due by it ends. If it is too late, they expire early.
    OfEnd(u64),
}

#[derive(Clone)]
struct TrackedVersion {
    revision: Revision,
    id: VersionId,
    /// `None`: it is a delete marker.
    object: Option<Object>,
    /// Cluster time when it was made, at least.
    made_ms: u64,
}

/// What rules ask of an object.
#[derive(Clone)]
struct Object {
    bytes: u64,
    tags: Vec<(String, String)>,
}

impl Object {
    fn of(record: &Record) -> Object {
        Object { bytes: record.bytes, tags: record.tags.clone() }
    }
}

impl Expiry {
    /// Take in a command that was applied, with its reply, when cluster time was no less than `known_ms`; says what it should not
    /// have removed.
    pub(super) fn judge(&mut self, command: &Command, reply: &[u8], known_ms: u64) -> Vec<Violation> {
        match command {
            Command::Put { bucket, key, record, .. } => {
                if let Some(AppliedWrite { revision, version, .. }) = accepted(reply) {
                    self.add(*bucket, key, revision, version, Some(Object::of(record)), known_ms);
                }
            }
            Command::CopyOntoItself { bucket, key, copy } if let Some(applied) = accepted::<AppliedWrite>(reply) => {
                let mut versions = self.versions.get(&(*bucket, key.clone())).into_iter().flatten();
                let source = versions.find(|one| one.revision == copy.source).and_then(|one| one.object.as_ref());
                let object = source.map(|source| Object { bytes: source.bytes, tags: copy.tags.clone() });
                self.add(*bucket, key, applied.revision, applied.version, object, known_ms);
            }
            Command::SetTags { bucket, key, version, tags } if let Some(tagged) = accepted::<TaggedVersion>(reply) => {
                let id = canonical(*bucket, version.or(tagged.version));
                let versions = self.versions.get_mut(&(*bucket, key.clone())).into_iter().flatten();
                for object in versions.filter(|one| one.id == id).filter_map(|one| one.object.as_mut()) {
                    object.tags.clone_from(tags);
                }
            }
            Command::Delete { bucket, key, version, .. } => match (accepted::<AppliedWrite>(reply), version) {
                (Some(applied), None) if applied.marker => {
                    self.add(*bucket, key, applied.revision, applied.version, None, known_ms);
                }
                (Some(_), _) => self.remove(*bucket, key, version.unwrap_or(VersionId::Null)),
                (None, _) => {}
            },
            Command::CreateUpload { bucket, upload, .. } if accepted::<()>(reply).is_some() => {
                self.uploads.insert((*bucket, *upload), known_ms);
            }
            Command::AbortUpload { bucket, upload, .. } if accepted::<()>(reply).is_some() => {
                self.uploads.remove(&(*bucket, *upload));
            }
            Command::CompleteUpload { bucket, key, upload, .. } => {
                // A repeated one makes nothing.
                if let Some(completed) = accepted::<CompletedUpload>(reply)
                    && self.uploads.remove(&(*bucket, *upload)).is_some()
                {
                    let (id, record) = (completed.version_id(), completed.record);
                    self.add(*bucket, key, record.revision, Some(id), Some(Object::of(&record)), known_ms);
                }
            }
            Command::SetLifecycle { bucket, lifecycle, .. } if accepted::<()>(reply).is_some() => {
                self.lifecycles.insert(*bucket, lifecycle.clone());
            }
            Command::MarkAge { now_ms, .. } if accepted::<()>(reply).is_some() => self.readings.push(TimeReading::OfAge(*now_ms)),
            Command::EndOverdue { cutoff, .. } => self.readings.push(TimeReading::OfEnd(cutoff.now_ms)),
            Command::Expire { bucket, now_ms, .. } | Command::LifecycleStep { bucket, now_ms, .. } => {
                if let Some(ExpiryStep { gone, .. }) = accepted(reply) {
                    self.readings.push(TimeReading::OfEnd(*now_ms));
                    let wrong = gone.iter().filter_map(|gone| Some((gone, self.unfounded(*bucket, gone, *now_ms)?)));
                    let text = |(gone, why): (&ExpiredItem, String)| format!("{} of {} expired: {why}", named(gone.what), gone.key);
                    let found = wrong.map(|wrong| Violation::new("expiry-by-rules", text(wrong))).collect();
                    for gone in &gone {
                        self.take_away(*bucket, gone, *now_ms);
                    }
                    return found;
                }
            }
            _ => {}
        }
        Vec::new()
    }

    /// The rules that were last set for `bucket`.
    pub(super) fn rules(&self, bucket: BucketId) -> &[Rule] {
        self.lifecycles.get(&bucket).map_or(&[], |lifecycle| &lifecycle.rules)
    }

    /// Readings of cluster time since the last call.
    pub(super) fn take_readings(&mut self) -> Vec<TimeReading> {
        std::mem::take(&mut self.readings)
    }

    fn add(&mut self, bucket: BucketId, key: &str, revision: Revision, id: Option<VersionId>, object: Option<Object>, made_ms: u64) {
        let id = canonical(bucket, id);
        if id == VersionId::Null {
            self.remove(bucket, key, id);
        }
        self.versions.entry((bucket, key.to_owned())).or_default().push(TrackedVersion { revision, id, object, made_ms });
    }

    fn remove(&mut self, bucket: BucketId, key: &str, id: VersionId) {
        if let Some(versions) = self.versions.get_mut(&(bucket, key.to_owned())) {
            versions.retain(|one| one.id != canonical(bucket, Some(id)));
        }
    }

    fn take_away(&mut self, bucket: BucketId, gone: &ExpiredItem, now_ms: u64) {
        match (gone.what, gone.marker) {
            // Made in that very step.
            (ExpiryTarget::Current(_), Some(id)) => self.add(bucket, &gone.key, gone.revision, Some(id), None, now_ms),
            (ExpiryTarget::Current(_), None) => self.remove(bucket, &gone.key, VersionId::Null),
            (ExpiryTarget::Version(_, id), _) => self.remove(bucket, &gone.key, id),
            (ExpiryTarget::Upload(id), _) => drop(self.uploads.remove(&(bucket, id))),
            (ExpiryTarget::Transition(..), _) => {}
        }
    }

    /// Why no rule could have doomed it, if so.
    fn unfounded(&self, bucket: BucketId, gone: &ExpiredItem, now_ms: u64) -> Option<String> {
        let Some(lifecycle) = self.lifecycles.get(&bucket) else { return Some("the bucket has no lifecycle".to_owned()) };
        let versions = self.versions.get(&(bucket, gone.key.clone())).map_or(&[][..], Vec::as_slice);
        let midnight_ms = now_ms / lifecycle.day_ms.max(1) * lifecycle.day_ms;
        let due = |made_ms: u64, days: u32| made_ms.saturating_add(u64::from(days) * lifecycle.day_ms) <= midnight_ms;
        let expires = |rule: &Rule, made_ms: u64| match rule.expiration {
            Some(Expiration::Days(days)) => due(made_ms, days),
            Some(Expiration::At(time_ms)) => time_ms <= now_ms,
            Some(Expiration::Markers(_)) | None => false,
        };
        let chosen = |rule: &&Rule| rule.enabled && rule.filter.prefix.as_ref().is_none_or(|prefix| gone.key.starts_with(prefix.as_str()));
        let said = |one: &TrackedVersion| format!("{one} that was made at most {} before", ago(now_ms, one.made_ms));
        let any = |object: Option<&Object>, doomed: &dyn Fn(&Rule) -> bool| {
            lifecycle.rules.iter().filter(chosen).any(|rule| asks_for(&rule.filter, object) && doomed(rule))
        };
        match gone.what {
            ExpiryTarget::Current(revision) => match versions.last() {
                Some(one) if one.revision != revision || one.object.is_none() => Some(format!("{} is newer", said(one))),
                Some(one) if !any(one.object.as_ref(), &|rule| expires(rule, one.made_ms)) => Some(format!("no rule takes {}", said(one))),
                Some(one) => match (one.id, gone.marker) {
                    (VersionId::Ranked(covered), Some(VersionId::Ranked(marker)))
                        if !marker.is_old() && marker.rank != covered.rank + 1 =>
                    {
                        Some(format!("its marker {marker} could hide what another cluster wrote on top of {covered}"))
                    }
                    _ => None,
                },
                None => Some("it is not there".to_owned()),
            },
            ExpiryTarget::Version(revision, id) => {
                let Some(at) = versions.iter().position(|one| one.revision == revision && one.id == canonical(bucket, Some(id))) else {
                    return Some("it is not there".to_owned());
                };
                let (one, newer) = (&versions[at], &versions[at + 1..]);
                let Some(next) = newer.first() else {
                    let alone = one.object.is_none() && versions.len() == 1;
                    let founded = any(None, &|rule| rule.expiration == Some(Expiration::Markers(true)) || expires(rule, one.made_ms));
                    return (!alone || !founded).then(|| format!("it is current, {}, of {} versions", said(one), versions.len()));
                };
                let objects = newer[..newer.len() - 1].iter().filter(|one| one.object.is_some()).count();
                let founded = |rule: &Rule| {
                    rule.noncurrent.is_some_and(|rule| due(next.made_ms, rule.days) && objects >= usize::try_from(rule.newer).unwrap_or(0))
                };
                (!any(one.object.as_ref(), &founded)).then(|| {
                    let since = ago(now_ms, next.made_ms);
                    format!("no rule takes {one} that is not current for at most {since}, and has {objects} newer ones that are not")
                })
            }
            ExpiryTarget::Transition(revision, _, class) => {
                let mut from_it = versions.iter().skip_while(|one| one.revision != revision);
                let Some(one) = from_it.next() else { return Some("it is not there".to_owned()) };
                let next = from_it.next();
                let is_due = |time| match (time, next) {
                    (TransitionTime::Days(days), None) => due(one.made_ms, days),
                    (TransitionTime::At(time_ms), None) => time_ms <= now_ms,
                    (TransitionTime::Noncurrent { days, .. }, Some(next)) => due(next.made_ms, days),
                    _ => false,
                };
                let leads_there = |rule: &Rule| rule.transitions.iter().any(|step| step.class == class && is_due(step.due));
                (!any(one.object.as_ref(), &leads_there)).then(|| format!("no rule gives {class} to {}", said(one)))
            }
            ExpiryTarget::Upload(id) => match self.uploads.get(&(bucket, id)) {
                Some(begun_ms) if any(None, &|rule| rule.abort_days.is_some_and(|days| due(*begun_ms, days))) => None,
                Some(begun_ms) => Some(format!("no rule takes one that was begun at most {} before", ago(now_ms, *begun_ms))),
                None => Some("it is not there".to_owned()),
            },
        }
    }
}

/// Whether the tags and the size that a rule asks for are those of `object`. A marker and an upload have neither.
fn asks_for(filter: &Filter, object: Option<&Object>) -> bool {
    let Some(Object { bytes, tags }) = object else { return !filter.is_of_objects() };
    let sized = filter.larger_than.is_none_or(|least| *bytes > least) && filter.smaller_than.is_none_or(|most| *bytes < most);
    sized && filter.tags.iter().all(|tag| tags.contains(tag))
}

/// How long before `now_ms` it was, for people. Cluster time is 0 until it is known.
fn ago(now_ms: u64, at_ms: u64) -> String {
    if at_ms == 0 { "an unknown time".to_owned() } else { format!("{:.1} s", now_ms.saturating_sub(at_ms) as f64 / 1000.0) }
}

fn named(what: ExpiryTarget) -> String {
    match what {
        ExpiryTarget::Current(revision) => format!("the current object (revision {revision})"),
        ExpiryTarget::Version(_, id) => format!("version {id}"),
        ExpiryTarget::Transition(_, id, _) => format!("the class of version {id}"),
        ExpiryTarget::Upload(id) => format!("upload {:032x}", id.0),
    }
}

impl fmt::Display for TrackedVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.object {
            None => write!(formatter, "a marker (revision {})", self.revision),
            Some(Object { bytes, tags }) => {
                write!(formatter, "an object (revision {}, {bytes} bytes, {} tags)", self.revision, tags.len())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::commands::Reply;
    use metadata::{Cursor, Preconditions};
    use protocol::lifecycle::NoncurrentExpiration;
    use protocol::wire;
    use serde::Serialize;

    const BUCKET: BucketId = BucketId(7);

    fn done<T: Serialize>(result: T) -> Vec<u8> {
        wire::encode(&Reply { revision: Revision(1), result: Ok(result) })
    }

    /// With rules of a day of 10 ms, and versions of `k` that were made at these times, the last one at most a marker.
    fn standing(times: &[u64], marker: bool) -> Expiry {
        let mut expiry = Expiry::default();
        let rule = Rule {
            enabled: true,
            expiration: Some(Expiration::Days(1)),
            noncurrent: Some(NoncurrentExpiration { days: 2, newer: 0 }),
            ..Rule::default()
        };
        let lifecycle = Lifecycle { day_ms: 10, rules: vec![rule] };
        expiry.judge(&Command::SetLifecycle { bucket: BUCKET, attempt: 1, lifecycle }, &done(()), 0);
        for (number, made_ms) in (1..).zip(times) {
            let id = Some(VersionId::Numbered(Revision(number)));
            let applied =
                AppliedWrite { revision: Revision(number), replaced: false, version: id, marker: marker && number == times.len() as u64 };
            let (key, conditions) = ("k".to_owned(), Preconditions::default());
            // Which command it is tells only whether a version or a marker is made.
            let delete = Command::Delete { bucket: BUCKET, key, version: None, conditions, modified_ms: 0 };
            if applied.marker {
                expiry.judge(&delete, &done(applied), *made_ms);
            } else {
                let object = Object { bytes: 100, tags: Vec::new() };
                expiry.add(BUCKET, "k", applied.revision, id, Some(object), *made_ms);
            }
        }
        expiry
    }

    fn found(mut expiry: Expiry, what: ExpiryTarget, now_ms: u64) -> usize {
        let gone = vec![ExpiredItem { key: "k".to_owned(), what, revision: Revision(9), marker: Some(VersionId::Numbered(Revision(9))) }];
        let command = Command::Expire { bucket: BUCKET, from: Cursor::default(), at: Vec::new(), now_ms };
        let found = expiry.judge(&command, &done(ExpiryStep { gone, cursor: Cursor::default() }), 0).len();
        assert_eq!(expiry.take_readings(), [TimeReading::OfEnd(now_ms)]);
        found
    }

    #[test]
    fn what_goes_too_early_or_is_not_as_a_rule_asks_is_found() {
        let version = |number| ExpiryTarget::Version(Revision(number), VersionId::Numbered(Revision(number)));
        let current = |number| ExpiryTarget::Current(Revision(number));
        assert_eq!((found(standing(&[101], false), current(1), 119), found(standing(&[101], false), current(1), 120)), (1, 0));
        assert_eq!(found(standing(&[101, 115], false), current(1), 120), 1, "another one is current");
        assert_eq!(found(standing(&[101, 115], false), current(2), 120), 1, "the newer one is young");
        assert_eq!((found(standing(&[1, 115], false), version(1), 139), found(standing(&[1, 115], false), version(1), 140)), (1, 0));
        assert_eq!(found(standing(&[1, 115], false), version(2), 200), 1, "a current object goes by Delete");
        assert_eq!((found(standing(&[1], true), version(1), 20), found(standing(&[1, 2], true), version(2), 200)), (0, 1));
        assert_eq!(found(Expiry::default(), current(1), 200), 1);
    }

    #[test]
    fn what_has_other_tags_or_another_size_than_its_rule_asks_for_is_found() {
        let with = |change: fn(&mut Filter)| {
            let mut expiry = standing(&[1], false);
            expiry.lifecycles.values_mut().flat_map(|lifecycle| &mut lifecycle.rules).for_each(|rule| change(&mut rule.filter));
            found(expiry, ExpiryTarget::Current(Revision(1)), 200)
        };
        assert_eq!((with(|filter| filter.larger_than = Some(99)), with(|filter| filter.larger_than = Some(100))), (0, 1));
        assert_eq!((with(|filter| filter.smaller_than = Some(101)), with(|filter| filter.smaller_than = Some(100))), (0, 1));
        assert_eq!(with(|filter| filter.tags = vec![("class".to_owned(), "scratch".to_owned())]), 1);
    }
}
