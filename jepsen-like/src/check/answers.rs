//! Answers must agree: what cannot have changed since a client was told of it is the same in every later answer, and in every other.
//!
//! - A version keeps its time, its ETag, type and metadata, whether a GET, a HEAD, a listing or a 304 shows it. Where several writes may
//!   have put one value there (copies, repeated PUTs), they made no more versions than they are.
//! - A Complete that is repeated with the same parts is answered as the first one was.
//! - A version of a key is no older than the one that it replaced, by the time that both show: clients that look for what has changed go
//!   by it. Clocks that are further apart than [`CLOCKS_APART_S`] are not held back.

use std::collections::{BTreeMap, BTreeSet};

use super::Violation;
use super::register::registers;
use crate::history::{Action, History, ListedVersion, ObservedObject, Operation, Outcome, Value, VersionAttributes};

/// As clients call the null version, which may be another one tomorrow.
const NULL: &str = "null";
/// By so many seconds a clock may be behind, and what is written by it still shows no earlier time than what it replaces.
const CLOCKS_APART_S: u64 = 15 * 60;

/// What one thing is called in a bucket and key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Name<'a> {
    Id(&'a str),
    Value(Value),
}

/// What was told of each version, and where first.
type Stories<'a> = BTreeMap<(&'a str, &'a str, Name<'a>), BTreeMap<&'a VersionAttributes, &'a Operation>>;

/// Check that the answers of `history` agree.
pub fn answers(history: &History) -> Vec<Violation> {
    let mut violations = completes(history);
    let (stories, writes) = (stories(history), writes(history));
    for ((bucket, key, name), told) in &stories {
        let most = match name {
            Name::Id(_) => 1,
            Name::Value(value) => writes.most(bucket, key, *value),
        };
        let times: BTreeSet<u64> = told.keys().map(|told| told.modified_s).collect();
        let headers: BTreeSet<&String> = told.keys().filter_map(|told| told.headers.as_ref()).collect();
        let whole = told.keys().filter(|told| told.headers.is_some()).count();
        if times.contains(&0) || times.len().max(headers.len()).max(whole) > most {
            let told: Vec<String> = told.iter().map(|(told, operation)| format!("{told:?} (from {})", operation.begun)).collect();
            let reason = format!("{name:?}, of at most {most} versions, was shown as\n    {}", told.join("\n    "));
            violations.push(Violation::Answers { key: (*key).to_owned(), reason });
        }
    }
    violations
}

/// Check that no version shows an earlier time than the one that it replaced, where the order of both is known, and nothing can have
/// come between them. Only those writes are judged of which `promised` says that they keep to it.
pub fn times(history: &History, promised: impl Fn(&Operation) -> bool) -> Vec<Violation> {
    let (stories, writes) = (stories(history), writes(history));
    let mut violations = Vec::new();
    for ((bucket, key), steps) in registers(history, &[]) {
        let time = |value: Value| {
            let told = stories.get(&(bucket, key, Name::Value(value))).filter(|_| writes.most(bucket, key, value) == 1)?;
            told.keys().next().map(|told| told.modified_s)
        };
        let mut changes: Vec<_> = steps.iter().filter(|step| !step.effect.only_reads()).collect();
        if changes.iter().any(|change| change.ended.is_some() && change.revision.is_none()) {
            continue;
        }
        let doubt = changes.iter().filter(|change| change.ended.is_none()).map(|change| change.begun).min().unwrap_or(u64::MAX);
        changes.retain(|change| change.ended.is_some_and(|ended| ended < doubt));
        changes.sort_by_key(|change| change.revision);
        for pair in changes.windows(2) {
            let (Some(before), Some(after)) = (pair[0].effect.writes().and_then(time), pair[1].effect.writes().and_then(time)) else {
                continue;
            };
            if after < before && before - after < CLOCKS_APART_S && promised(pair[1].operation) {
                let reason = format!("a version of {before} s was replaced by one of {after} s:\n    {}", pair[1].describe());
                violations.push(Violation::Answers { key: key.to_owned(), reason });
            }
        }
    }
    violations
}

/// All that was told of versions.
fn stories(history: &History) -> Stories<'_> {
    let mut stories: Stories<'_> = BTreeMap::new();
    for operation in &history.operations {
        let mut tell = |key, name, told| {
            stories.entry((operation.bucket.as_str(), key, name)).or_default().entry(told).or_insert(operation);
        };
        let key = operation.key.as_str();
        match &operation.outcome {
            Outcome::Read(ObservedObject::Value(value)) => operation.told.iter().for_each(|told| tell(key, Name::Value(*value), told)),
            Outcome::Found { seen: ObservedObject::Value(value), version } => {
                for told in &operation.told {
                    tell(key, Name::Value(*value), told);
                    if let Some(id) = version.as_deref().filter(|id| *id != NULL) {
                        tell(key, Name::Id(id), told);
                    }
                }
            }
            Outcome::Listed(page) => {
                for (row, told) in page.keys.iter().zip(&operation.told) {
                    if let Some(value) = row.value {
                        tell(&row.key, Name::Value(value), told);
                    }
                }
            }
            Outcome::Versions(page) => {
                for (ListedVersion { key, id, value, .. }, told) in page.versions.iter().zip(&operation.told) {
                    if let Some(value) = value {
                        tell(key, Name::Value(*value), told);
                    }
                    if id != NULL {
                        tell(key, Name::Id(id), told);
                    }
                }
            }
            _ => {}
        }
    }
    stories
}

/// How many writes may have made a version of a value.
struct Writes<'a> {
    named: BTreeMap<(&'a str, &'a str, Value), usize>,
    /// Copies of unknown outcome may have written anything.
    any: BTreeMap<(&'a str, &'a str), usize>,
}

impl Writes<'_> {
    fn most(&self, bucket: &str, key: &str, value: Value) -> usize {
        let named = self.named.get(&(bucket, key, value)).copied().unwrap_or(0);
        (named + self.any.get(&(bucket, key)).copied().unwrap_or(0)).max(1)
    }
}

fn writes(history: &History) -> Writes<'_> {
    let mut writes = Writes { named: BTreeMap::new(), any: BTreeMap::new() };
    let mut completed: BTreeSet<(&str, Value)> = BTreeSet::new();
    for operation in history.operations.iter().filter(|operation| operation.may_change_key()) {
        let (bucket, key) = (operation.bucket.as_str(), operation.key.as_str());
        match (&operation.action, operation.writes()) {
            // An upload is completed once, however often it is asked for.
            (Action::Complete { upload, .. }, Some(value)) if !completed.insert((upload, value)) => {}
            (_, Some(value)) => *writes.named.entry((bucket, key, value)).or_default() += 1,
            (Action::Copy(_), None) => *writes.any.entry((bucket, key)).or_default() += 1,
            _ => {}
        }
    }
    writes
}

/// Completes of one upload with the same parts made one version, and say so.
fn completes(history: &History) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut first: BTreeMap<(&str, &str, Value), &Operation> = BTreeMap::new();
    for operation in history.operations.iter().filter(|operation| operation.is_acknowledged()) {
        let (Action::Complete { upload, .. }, Some(value)) = (&operation.action, operation.writes()) else { continue };
        let first = *first.entry((&operation.bucket, upload, value)).or_insert(operation);
        if (&first.outcome, first.revision) != (&operation.outcome, operation.revision) {
            let told = [first, operation].map(|one| format!("{:?} of revision {:?} (from {})", one.outcome, one.revision, one.begun));
            let reason = format!("upload {upload} was completed as {}, and as {}", told[0], told[1]);
            violations.push(Violation::Answers { key: operation.key.clone(), reason });
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::read_back::tests::{Log, value};
    use crate::history::{ListedKey, Page, Part};

    fn told(modified_s: u64, headers: &str) -> VersionAttributes {
        VersionAttributes { modified_s, headers: (!headers.is_empty()).then(|| headers.to_owned()) }
    }

    /// A reading of value `id` that told this.
    fn read(log: &mut Log, id: u64, told: VersionAttributes) {
        log.get(Some(id)).history.operations.last_mut().unwrap().told = vec![told];
    }

    fn list(log: &mut Log, id: u64, modified_s: u64) {
        let page = Page { keys: vec![ListedKey { key: "k".to_owned(), value: Some(value(id)) }], ..Page::default() };
        log.end(Action::ListUploads, Outcome::Listed(page)).history.operations.last_mut().unwrap().told = vec![told(modified_s, "")];
    }

    #[test]
    fn a_version_is_shown_the_same_by_all_answers() {
        let good = || {
            let mut log = Log::default();
            log.put(1).put(2);
            read(&mut log, 1, told(7, "a"));
            read(&mut log, 1, told(7, ""));
            read(&mut log, 2, told(8, "b"));
            list(&mut log, 1, 7);
            log
        };
        assert_eq!(answers(&good().history), []);
        let lies: [&dyn Fn(&mut Log); 5] = [
            &|log| read(log, 1, told(8, "a")),
            &|log| read(log, 1, told(7, "b")),
            &|log| read(log, 2, told(9, "")),
            &|log| read(log, 3, told(0, "c")),
            &|log| list(log, 1, 6),
        ];
        for (number, lie) in lies.iter().enumerate() {
            let mut log = good();
            lie(&mut log);
            assert!(matches!(answers(&log.history)[..], [Violation::Answers { .. }]), "lie {number}");
        }
    }

    #[test]
    fn a_value_that_was_put_twice_has_two_stories_at_most() {
        let mut log = Log::default();
        log.unknown(Action::Put(value(1))).put(1);
        read(&mut log, 1, told(7, "a"));
        read(&mut log, 1, told(8, "a"));
        assert_eq!(answers(&log.history), []);
        read(&mut log, 1, told(9, "a"));
        assert_eq!(answers(&log.history).len(), 1);
    }

    #[test]
    fn a_version_id_means_one_version() {
        let mut log = Log::default();
        let found = |log: &mut Log, id: &str, modified_s| {
            let outcome = Outcome::Found { seen: ObservedObject::Value(value(1)), version: Some(id.to_owned()) };
            log.end(Action::Get, outcome).history.operations.last_mut().unwrap().told = vec![told(modified_s, "a")];
        };
        log.unknown(Action::Put(value(1))).put(1);
        found(&mut log, "x", 7);
        found(&mut log, "y", 8);
        assert_eq!(answers(&log.history), []);
        found(&mut log, "x", 8);
        assert_eq!(answers(&log.history).len(), 1);
    }

    #[test]
    fn a_repeated_complete_is_answered_as_the_first() {
        let complete = || Action::Complete { upload: "u".to_owned(), parts: vec![Part { number: 1, value: value(1) }], if_absent: false };
        let mut log = Log::default();
        log.unknown(complete()).done(complete()).done(complete());
        assert_eq!(answers(&log.history), []);
        log.history.operations[2].revision = Some(7);
        assert_eq!(answers(&log.history).len(), 1);
    }

    #[test]
    fn a_version_is_no_older_than_the_one_it_replaced() {
        let judge = |first: u64, second: u64, between: Option<Action>| {
            let mut log = Log::default();
            log.put(1);
            read(&mut log, 1, told(first, "a"));
            if let Some(between) = between {
                log.done(between);
            }
            log.put(2);
            read(&mut log, 2, told(second, "b"));
            for (number, operation) in log.history.operations.iter_mut().enumerate() {
                operation.revision = Some(number as u64);
            }
            let promised = times(&log.history, |_| true).len();
            assert_eq!(times(&log.history, |_| false), []);
            promised
        };
        assert_eq!([judge(1000, 1000, None), judge(1000, 1001, None), judge(1000, 100, None)], [0, 0, 0]);
        assert_eq!(judge(1000, 999, None), 1);
        // Behind a deletion nothing holds it back.
        assert_eq!(judge(1000, 999, Some(Action::Delete)), 0);
    }
}
