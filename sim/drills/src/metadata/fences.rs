//! Opens, closes, removes and configures buckets in a partition in memory, under attempts that are late, present and new. Writes come in
//! between, as from gateways with stale caches.
//!
//! Always holds: the row alone decides what is accepted, and a refusal changes nothing.

use super::partition::{MemoryPartition, create_upload, kind, put, record};
use crate::{Verdict, same};
use metadata::commands::{Command, Query};
use metadata::events::{EventRule, EventRules, Origin};
use metadata::rows::Share;
use metadata::{AppliedWrite, BucketLock, BucketUsage, Extra, Guard, Lock, Preconditions, Protection, Terms};
use protocol::{BucketId, UploadId, VersionId, Versioning};
use rand::Rng;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;

const BUCKETS: u64 = 8;
const STEPS: usize = 40;
const KEY: &str = "key";
const SHARE: Share = Share { index: 0, of: 1 };
const DONE: &str = "done";
const STALE: &str = "StaleAttempt";
const MALFORMED: &str = "Malformed";
const NOT_OPEN: &str = "NotOpen";

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum State {
    #[default]
    Unknown,
    Open,
    Closed,
    Removed,
}

/// What the partition must know of one bucket.
#[derive(Debug, Default)]
struct Model {
    state: State,
    attempt: u64,
    versioning: Option<Versioning>,
    protection: Protection,
    has_rules: bool,
    /// Of [`KEY`].
    versions: Vec<VersionId>,
    uploads: u64,
}

pub fn run(random: &mut ChaCha12Rng) -> Verdict {
    let mut partition = MemoryPartition::new();
    for bucket in (1..=BUCKETS).map(BucketId) {
        let mut model = Model::default();
        for _ in 0..STEPS {
            let before = format!("{model:?}");
            model.step(&mut partition, bucket, random).map_err(|text| format!("{text}; the bucket was {before}"))?;
            let usage: Option<BucketUsage> = partition.ask(&Query::Usage { bucket })?;
            let told = usage.map(|usage| (usage.open, usage.removed, usage.attempt, usage.versioning, usage.uploads));
            let (is_open, is_removed) = (model.state == State::Open, model.state == State::Removed);
            let known = (is_open, is_removed, model.attempt, model.versioning.unwrap_or(Versioning::Unversioned), model.uploads);
            same(&format!("the row of a bucket that was {before}"), told, (model.state != State::Unknown).then_some(known))?;
        }
    }
    Ok(())
}

impl Model {
    fn step(&mut self, partition: &mut MemoryPartition, bucket: BucketId, random: &mut ChaCha12Rng) -> Verdict {
        let attempt = (self.attempt + *[0, 1, 1, 2, 2].choose(random).expect("there are some")).saturating_sub(1);
        let is_late = self.state != State::Unknown && attempt < self.attempt;
        let is_empty = self.versions.is_empty() && self.uploads == 0;
        let (command, expected) = match random.random_range(0..20) {
            0..4 => {
                let expected = if is_late || self.state == State::Removed { STALE } else { DONE };
                if expected == DONE {
                    (self.state, self.attempt) = (State::Open, attempt);
                }
                (Command::OpenBucket { bucket, attempt, share: SHARE }, expected)
            }
            4..6 => {
                let got = partition.apply::<bool>(&Terms::default(), &Command::CloseBucket { bucket, attempt, share: SHARE });
                let is_stale = is_late || (self.state == State::Open && attempt == self.attempt);
                if !is_stale && self.state != State::Removed {
                    (self.state, self.attempt) = (State::Closed, attempt);
                }
                let expected = if is_stale { Err(metadata::Error::StaleAttempt) } else { Ok(is_empty) };
                return same(&format!("the answer to a close under attempt {attempt}"), got, expected);
            }
            6 => {
                let expected = match self.state {
                    State::Unknown => NOT_OPEN,
                    _ if is_late => STALE,
                    State::Removed => DONE,
                    State::Closed if attempt == self.attempt && is_empty => DONE,
                    State::Closed | State::Open => MALFORMED,
                };
                if expected == DONE {
                    (self.state, self.protection, self.has_rules) = (State::Removed, Protection::default(), false);
                }
                (Command::RemoveBucket { bucket, attempt }, expected)
            }
            7 => {
                let expected = match self.state {
                    State::Unknown => NOT_OPEN,
                    _ if is_late => STALE,
                    State::Removed => DONE,
                    State::Closed if attempt == self.attempt => DONE,
                    State::Open if attempt == self.attempt => STALE,
                    State::Closed | State::Open => MALFORMED,
                };
                // Objects keep their bucket, and then its uploads stay too.
                if expected == DONE && !self.versions.is_empty() {
                    return Ok(());
                }
                let discard = Command::DiscardUploads { bucket, attempt, max: 1 };
                self.uploads -= u64::from(expected == DONE && self.uploads > 0);
                return same(&format!("{discard:?}"), kind(&partition.apply::<bool>(&Terms::default(), &discard)).as_str(), expected);
            }
            8..14 => self.setting(bucket, attempt, random),
            _ => return self.write(partition, bucket, random),
        };
        same(&format!("{command:?}"), kind(&partition.apply::<()>(&Terms::default(), &command)).as_str(), expected)
    }

    /// A command that sets something, and its answer.
    fn setting(&mut self, bucket: BucketId, attempt: u64, random: &mut ChaCha12Rng) -> (Command, &'static str) {
        let mut expected = match self.state {
            State::Unknown | State::Removed => NOT_OPEN,
            _ if attempt < self.attempt => STALE,
            State::Closed => "Closed",
            State::Open => DONE,
        };
        let command = match random.random_range(0..3) {
            0 => {
                let versioning = *[Versioning::Enabled, Versioning::Enabled, Versioning::Suspended, Versioning::Unversioned]
                    .choose(random)
                    .expect("there are some");
                if versioning != Versioning::Enabled && self.protection.lock.is_some() {
                    expected = "LockNeedsVersioning";
                } else if versioning == Versioning::Unversioned {
                    expected = MALFORMED;
                } else if expected == DONE {
                    self.versioning = Some(versioning);
                }
                Command::SetVersioning { bucket, attempt, versioning }
            }
            1 => {
                let protection = Protection {
                    lock: random.random_bool(0.4).then_some(BucketLock { default: None }),
                    must_encrypt: random.random_bool(0.3),
                };
                if expected == DONE && protection.lock.is_some() && self.versioning != Some(Versioning::Enabled) {
                    expected = "LockNeedsVersioning";
                } else if expected == DONE {
                    self.protection = Protection { lock: protection.lock.or(self.protection.lock), ..protection };
                }
                Command::SetProtection { bucket, attempt, protection }
            }
            _ => {
                let rules = event_rules(usize::from(random.random::<bool>()));
                if expected == DONE {
                    self.has_rules = !rules.rules.is_empty();
                }
                Command::SetEventRules { bucket, attempt, rules }
            }
        };
        if expected == DONE {
            self.attempt = attempt;
        }
        (command, expected)
    }

    fn write(&mut self, partition: &mut MemoryPartition, bucket: BucketId, random: &mut ChaCha12Rng) -> Verdict {
        let (is_held, has_origin) = (random.random_bool(0.15), random.random_bool(0.8));
        let fenced = match self.state {
            State::Unknown | State::Removed => Some(NOT_OPEN),
            State::Closed => Some("Closed"),
            State::Open => None,
        };
        let lacks_origin = (self.has_rules && !has_origin).then_some("NeedsOrigin");
        let unlocked = (is_held && self.protection.lock.is_none()).then_some("LockNotEnabled");
        let unprotected = unlocked.or(self.protection.must_encrypt.then_some("MustEncrypt"));
        // A hold that is off locks nothing, and still needs a bucket with lock.
        let extra = Extra { lock: Lock { retention: None, hold: is_held.then_some(false) }, ..Extra::default() };
        let mut terms = Terms { origin: has_origin.then(|| Box::new(Origin::default())), ..Terms::default() };
        match (random.random_range(0..5), self.versions.last().copied()) {
            (0, _) => {
                let (command, expected) = (create_upload(bucket, KEY, UploadId(random.random())), fenced.or(unprotected));
                self.uploads += u64::from(expected.is_none());
                let got = partition.apply::<()>(&Terms { extra, ..terms }, &command);
                same("the answer to a new upload", kind(&got).as_str(), expected.unwrap_or(DONE))
            }
            (1..4, Some(version)) => {
                let conditions = Preconditions::default();
                let command = Command::Delete { bucket, key: KEY.to_owned(), version: Some(version), conditions, modified_ms: 0 };
                let expected = lacks_origin.or(fenced);
                if expected.is_none() {
                    self.versions.pop();
                }
                same(
                    "the answer to a deletion",
                    kind(&partition.apply::<AppliedWrite>(&terms, &command)).as_str(),
                    expected.unwrap_or(DONE),
                )
            }
            _ => {
                // Its permission was decided when the key had no version.
                terms.guard = random.random_bool(0.3).then(Guard::absent);
                let changed = terms.guard.as_ref().and_then(|_| fenced.or((!self.versions.is_empty()).then_some("Changed")));
                let got = partition.apply::<AppliedWrite>(&Terms { extra, ..terms }, &put(bucket, KEY, record()));
                if let Ok(applied) = &got {
                    let id =
                        if self.versioning == Some(Versioning::Enabled) { VersionId::Numbered(applied.revision) } else { VersionId::Null };
                    self.versions.retain(|known| *known != id);
                    self.versions.push(id);
                }
                same("the answer to a write", kind(&got).as_str(), changed.or(lacks_origin).or(fenced).or(unprotected).unwrap_or(DONE))
            }
        }
    }
}

/// So many rules, which send each new object to the target `target`.
pub(super) fn event_rules(count: usize) -> EventRules {
    let (target, events) = ("target".to_owned(), vec!["s3:ObjectCreated:*".to_owned()]);
    let rule = EventRule { id: "rule".to_owned(), target, is_topic: false, events, prefix: None, suffix: None };
    EventRules { bucket_name: "bucket".to_owned(), rules: vec![rule; count] }
}
