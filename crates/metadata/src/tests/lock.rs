//! Object lock in a partition, by cases and against a model.

use super::*;
use crate::LockMode::{Compliance, Governance};
use crate::{
    AppliedWrite, BucketLock, DefaultRetention, Extra, Lock, LockChange, Period, Protection, Retention, TaggedVersion, Terms, Time,
};
use protocol::Versioning;
use protocol::lifecycle::{DAY_MS, Expiration, Lifecycle, NoncurrentExpiration, Rule};

fn locking(period: Option<Period>) -> Protection {
    let default = period.map(|period| DefaultRetention { mode: Compliance, period });
    Protection { lock: Some(BucketLock { default }), must_encrypt: false }
}

fn at(cluster_ms: u64, clock_ms: u64) -> Terms {
    Terms { time: Some(Time { cluster_ms, clock_ms }), ..Terms::default() }
}

fn locked(lock: Lock) -> Terms {
    Terms { extra: Extra { lock, ..Extra::default() }, ..Terms::default() }
}

impl Machine {
    fn locking(period: Option<Period>) -> Machine {
        let mut machine = Machine::open_at(3);
        machine.switch(Versioning::Enabled).unwrap();
        machine.protect(2, locking(period)).unwrap();
        machine
    }

    fn switch(&mut self, versioning: Versioning) -> Result<(), Error> {
        self.apply(&Command::SetVersioning { bucket: BUCKET, attempt: 2, versioning })
    }

    fn make(&mut self, terms: &Terms) -> Result<VersionId, Error> {
        Ok(self.put_with(terms, record("e", inline("x")))?.version.unwrap_or(VersionId::Null))
    }

    fn relock(&mut self, terms: &Terms, id: VersionId, change: LockChange) -> Result<(), Error> {
        self.apply_with::<TaggedVersion>(terms, &Command::SetLock { bucket: BUCKET, key: "k".into(), version: Some(id), change }).map(drop)
    }

    fn remove(&mut self, terms: &Terms, id: VersionId) -> Result<(), Error> {
        let delete = Command::Delete { bucket: BUCKET, key: "k".into(), version: Some(id), conditions: Default::default(), modified_ms: 1 };
        self.apply_with::<AppliedWrite>(terms, &delete).map(drop)
    }

    fn until_ms(&self) -> Option<u64> {
        Some(self.found(None).extra.lock.retention?.until_ms)
    }
}

#[test]
fn lock_needs_versioning_keeps_it_and_reaches_the_null_version_of_before() {
    let mut machine = Machine::open_at(3);
    let none = Terms::default();
    let null = machine.make(&none).unwrap();
    assert_eq!(machine.make(&locked(Lock { retention: None, hold: Some(true) })), Err(Error::LockNotEnabled));
    assert_eq!(machine.relock(&none, null, LockChange::Hold(true)), Err(Error::LockNotEnabled));
    assert_eq!(machine.protect(2, locking(None)), Err(Error::LockNeedsVersioning));
    machine.switch(Versioning::Enabled).unwrap();
    machine.protect(2, locking(None)).unwrap();
    machine.protect(2, Protection::default()).unwrap();
    assert_eq!(machine.switch(Versioning::Suspended), Err(Error::LockNeedsVersioning));
    machine.switch(Versioning::Enabled).unwrap();
    machine.relock(&none, null, LockChange::Retention(Some(Retention { mode: Governance, until_ms: 9 }))).unwrap();
    machine.make(&none).unwrap();
    assert!(machine.delete("k").unwrap().marker);
    assert_eq!(machine.remove(&none, null), Err(Error::NeedsTime));
    assert_eq!(machine.remove(&at(8, 99), null), Err(Error::Locked));
    assert_eq!(machine.remove(&at(9, 0), null), Ok(()));
}

#[test]
fn a_default_begins_at_the_later_time_and_yields_to_a_versions_own_date() {
    let mut machine = Machine::locking(Some(Period::Days(2)));
    assert_eq!(machine.make(&Terms::default()), Err(Error::NeedsTime));
    for doubted in [at(0, 5), at(5, DAY_MS + 6), at(DAY_MS + 6, 5)] {
        assert_eq!(machine.make(&doubted), Err(Error::TimeInDoubt));
    }
    for time in [at(5, 9), at(9, 5)] {
        machine.make(&time).unwrap();
        assert_eq!(machine.until_ms(), Some(2 * DAY_MS + 9));
    }
    machine.make(&locked(Lock { retention: Some(Retention { mode: Governance, until_ms: 20 }), hold: None })).unwrap();
    assert_eq!(machine.until_ms(), Some(20));
}

#[test]
fn complete_takes_the_default_of_its_own_moment() {
    let mut machine = Machine::locking(Some(Period::Days(2)));
    machine.create_upload("k", 1).unwrap();
    machine.put_part("k", 1, part(1, 1, &[blob(1, 5)])).unwrap();
    machine.protect(3, locking(Some(Period::Years(1)))).unwrap();
    let (upload, parts, conditions) = (UploadId(1), vec![named(1, 1)], Preconditions::default());
    let complete = Command::CompleteUpload { bucket: BUCKET, key: "k".into(), upload, parts, conditions, checksum: None, modified_ms: 1 };
    assert_eq!(machine.apply::<CompletedUpload>(&complete), Err(Error::NeedsTime));
    for now_ms in [7, 99] {
        machine.apply_with::<CompletedUpload>(&at(now_ms, now_ms), &complete).unwrap();
        assert_eq!(machine.until_ms(), Some(366 * DAY_MS + 7));
    }
}

/// Whether a retention forbids a deletion, as S3's manual says it.
fn binds(lock: Lock, now_ms: u64, bypass: bool) -> bool {
    lock.retention.is_some_and(|kept| now_ms < kept.until_ms && (kept.mode == Compliance || !bypass))
}

quickcheck::quickcheck! {
    /// With wild clocks, and a lifecycle that would expire everything.
    fn a_version_goes_and_its_lock_changes_exactly_when_the_model_says(steps: Vec<(u8, u8, u8, bool, bool, u64)>) -> () {
        let mut machine = Machine::locking(None);
        let noncurrent = Some(NoncurrentExpiration { days: 1, newer: 0 });
        let rule = Rule { id: "r".into(), enabled: true, expiration: Some(Expiration::Days(1)), noncurrent, ..Rule::default() };
        let lifecycle = Lifecycle { day_ms: 1, rules: vec![rule] };
        machine.apply::<()>(&Command::SetLifecycle { bucket: BUCKET, attempt: 3, lifecycle }).unwrap();
        let (mut model, mut now_ms) = (Vec::<(VersionId, Lock)>::new(), 1);
        for (step, which, length, flag, bypass, clock_ms) in steps {
            now_ms += 1;
            let terms = Terms { bypass, ..at(now_ms, clock_ms) };
            let mode = if flag { Compliance } else { Governance };
            let retention = (length % 5 > 0).then_some(Retention { mode, until_ms: now_ms + u64::from(length % 32) });
            let verdict = |allowed: bool| allowed.ok_or(Error::Locked);
            let index = usize::from(which) % model.len().max(1);
            match (step % 8, model.get(index).copied()) {
                (0 | 1, _) | (_, None) => {
                    let lock = Lock { retention, hold: None };
                    model.push((machine.make(&locked(lock)).unwrap(), lock));
                }
                (2, Some((id, _))) => {
                    machine.relock(&terms, id, LockChange::Hold(flag)).unwrap();
                    model[index].1.hold = Some(flag);
                }
                (3 | 4, Some((id, lock))) => {
                    let extends = lock.retention.zip(retention).is_some_and(|(old, new)| old.mode == mode && old.until_ms <= new.until_ms);
                    let allowed = extends || !binds(lock, now_ms, bypass);
                    assert_eq!(machine.relock(&terms, id, LockChange::Retention(retention)), verdict(allowed));
                    model[index].1.retention = if allowed { retention } else { lock.retention };
                }
                (5 | 6, Some((id, lock))) => {
                    let allowed = lock.hold != Some(true) && !binds(lock, now_ms, bypass);
                    assert_eq!(machine.remove(&terms, id), verdict(allowed));
                    model.retain(|(other, _)| *other != id || !allowed);
                }
                _ => {
                    // The first walk hides the current version, and the second may remove it.
                    for _ in 0..2 {
                        machine.mark(now_ms);
                        now_ms += 1;
                        machine.walk(now_ms);
                    }
                    assert!(machine.found(None).version.and_then(Version::record).is_none());
                    model.retain(|(_, lock)| lock.hold == Some(true) || binds(*lock, now_ms, false));
                }
            }
            let usage: Option<crate::BucketUsage> = machine.ask(&Query::Usage { bucket: BUCKET }).unwrap();
            assert_eq!(usage.unwrap().objects, model.len() as u64);
            assert!(model.iter().all(|(id, lock)| machine.found(Some(*id)).extra.lock == *lock));
        }
    }
}
