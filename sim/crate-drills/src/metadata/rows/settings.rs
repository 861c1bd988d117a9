//! Drawn settings of the model's buckets, and their removal.

use super::draw::{Draw, PREFIXES};
use super::host::soon;
use super::model::{EVENT_NAMES, Model, Refusals, matches, must};
use crate::{Verdict, same};
use metadata::events::{EventKind, EventRule, EventRules, KeyEnd};
use metadata::{BucketLock, Cursor, DefaultRetention, Deletion, Error, LockChange, Period, Protection, keys};
use protocol::lifecycle::{DAY_MS, Expiration, Filter, NoncurrentExpiration, Rule};
use protocol::{Lifecycle, Versioning};

const SUFFIXES: [&str; 5] = ["", "b", "/b", ".jpg", "a"];

fn event_rule(draw: &mut Draw) -> EventRule {
    let mut end = |ends: &[&str]| draw.maybe(0.3, |draw| KeyEnd { plain: draw.one(ends).to_owned(), written: "only shown".to_owned() });
    let (prefix, suffix) = (end(&PREFIXES), end(&SUFFIXES));
    let events = EVENT_NAMES.iter().filter(|_| draw.chance(0.25)).map(|(name, _)| (*name).to_owned()).collect();
    EventRule { id: draw.etag(), target: draw.one(&["1/t", "1/t2", "2/t"]).to_owned(), is_topic: false, events, prefix, suffix }
}

/// Two rules overlap if some change matches both. Then one does to a key that consists of their own prefixes and suffixes.
fn overlap(one: &EventRule, other: &EventRule) -> Verdict {
    let plain = |end: &Option<KeyEnd>| end.as_ref().map(|end| end.plain.clone()).unwrap_or_default();
    let mut keys = [one, other].into_iter().flat_map(|first| [one, other].map(|last| plain(&first.prefix) + &plain(&last.suffix)));
    let expected = keys.any(|key| EventKind::all().any(|kind| matches(one, kind, &key) && matches(other, kind, &key)));
    same(&format!("whether {one:?} and {other:?} overlap"), one.overlaps(other), expected)
}

fn lifecycle_rule(draw: &mut Draw) -> Rule {
    let filter = Filter {
        prefix: draw.maybe(0.4, |draw| draw.one(&PREFIXES).to_owned()),
        tags: draw.maybe(0.5, Draw::tags).unwrap_or_default(),
        larger_than: draw.maybe(0.15, |draw| draw.one(&[0, 9, 10])),
        smaller_than: draw.maybe(0.15, |draw| draw.one(&[10, 11, 65_521])),
    };
    let days = |draw: &mut Draw| draw.one(&[1, 1, 2, 3]);
    let expirations =
        [Expiration::Days(days(draw)), Expiration::Days(1), Expiration::At(draw.moment()), Expiration::Markers(draw.chance(0.7))];
    Rule {
        enabled: draw.chance(0.85),
        filter,
        expiration: draw.maybe(0.6, |draw| draw.one(&expirations)),
        noncurrent: draw.maybe(0.6, |draw| NoncurrentExpiration { days: days(draw), newer: draw.one(&[0, 0, 1, 2, 3]) }),
        abort_days: draw.maybe(0.5, days),
        transitions: (0..draw.below(3)).map(|_| super::classes::transition(draw)).collect(),
        ..Rule::default()
    }
}

impl Model {
    /// Change one setting, at the step `number`.
    pub(super) async fn configure(&mut self, number: usize) -> Verdict {
        let (draw, bucket, client) = (&mut self.draw, &mut self.bucket, &self.client);
        bucket.attempt += 1;
        let may_lock = number >= bucket.locked_from && bucket.versioning == Versioning::Enabled;
        let result = match draw.below(10) {
            0..3 if number >= bucket.versioned_from && !may_lock => {
                bucket.versioning = if bucket.versioning == Versioning::Enabled { Versioning::Suspended } else { Versioning::Enabled };
                client.set_versioning(&bucket.at, bucket.attempt, bucket.versioning, soon()).await
            }
            0..4 => {
                let periods =
                    [Period::Days(1), Period::Days(1), Period::Days(2), Period::Days(36_500), Period::Years(draw.one(&[1, 4, 5, 100]))];
                let default = draw.maybe(0.6, |draw| DefaultRetention { mode: draw.mode(), period: draw.one(&periods) });
                let protection =
                    Protection { lock: (may_lock && draw.chance(0.8)).then_some(BucketLock { default }), must_encrypt: draw.chance(0.2) };
                bucket.protection = Protection { lock: protection.lock.or(bucket.protection.lock), ..protection };
                client.set_protection(&bucket.at, bucket.attempt, protection, soon()).await
            }
            4..6 => {
                let rules: Vec<EventRule> = (0..draw.below(5)).map(|_| event_rule(draw)).collect();
                rules.iter().try_for_each(|one| rules.iter().try_for_each(|other| overlap(one, other)))?;
                bucket.event_rules = EventRules { bucket_name: format!("bucket-{}", bucket.at.id), rules };
                client.set_event_rules(&bucket.at, bucket.attempt, &bucket.event_rules, soon()).await
            }
            _ => {
                bucket.lifecycle =
                    (bucket.attempt, Lifecycle { day_ms: DAY_MS, rules: (0..draw.below(5)).map(|_| lifecycle_rule(draw)).collect() });
                client.set_lifecycle(&bucket.at, bucket.attempt, &bucket.lifecycle.1, soon()).await
            }
        };
        must("a setting", result)
    }

    /// Enable versioning, under a rule that keeps up to as many noncurrent objects as S3 allows.
    pub(super) async fn keep_newer_versions(&mut self) -> Verdict {
        let (bucket, noncurrent) = (&mut self.bucket, Some(NoncurrentExpiration { days: 1, newer: self.draw.one(&[0, 99, 100, 100]) }));
        let lifecycle = Lifecycle { day_ms: DAY_MS, rules: vec![Rule { enabled: true, noncurrent, ..Rule::default() }] };
        (bucket.attempt, bucket.versioning, bucket.lifecycle) = (bucket.attempt + 1, Versioning::Enabled, (bucket.attempt + 1, lifecycle));
        must("a setting", self.client.set_versioning(&bucket.at, bucket.attempt, bucket.versioning, soon()).await)?;
        must("a setting", self.client.set_lifecycle(&bucket.at, bucket.attempt, &bucket.lifecycle.1, soon()).await)
    }

    /// Remove both buckets. Only rows that are bounded, or stay by design, may be left.
    pub(super) async fn remove_buckets(&mut self) -> Verdict {
        for _ in 0..2 {
            self.list_all().await?;
            self.remove_bucket().await?;
            self.change_buckets();
        }
        for &group in self.bucket.at.partitions.clone().without_children() {
            self.collect(group).await?;
            while self.events.iter().any(|((of, _), events)| *of == group && !events.is_empty()) {
                self.deliver(group).await?;
            }
            let mut left = Vec::new();
            self.host.with(group, |replica| {
                replica.partition.rows.rows().scan(&[0], &[255], &mut |row, _| {
                    let stays = [
                        keys::BUCKETS,
                        keys::COMPLETED,
                        keys::COMPLETIONS,
                        keys::BACKLOG,
                        keys::COUNTERS,
                        keys::TRANSITIONS,
                        keys::AGES,
                        keys::FLOORS,
                    ]
                    .contains(&row[0]);
                    left.extend((!stays).then(|| row.escape_ascii().to_string()));
                    left.is_empty()
                });
            });
            same("a row that removed buckets leave behind", left.pop(), None)?;
        }
        Ok(())
    }

    async fn remove_bucket(&mut self) -> Verdict {
        let (at, attempt, terms) = (self.bucket.at.clone(), self.bucket.attempt + 1, self.plain_terms(u64::MAX / 2));
        let is_empty = self.bucket.keys.values().all(Vec::is_empty) && self.bucket.uploads.is_empty();
        same("whether a bucket is empty", self.client.close_bucket(&at, attempt, soon()).await, Ok(is_empty))?;
        let step = self
            .walks
            .expire(
                crate::deletion_token(),
                at.partitions.without_children()[0],
                at.id,
                Cursor::default(),
                Vec::new(),
                self.draw.now_ms,
                soon(),
            )
            .await;
        same("a step of a walk in a closed bucket", step, Err(Error::Closed))?;
        self.read("a").await?;
        must("reopening a bucket", self.client.open_bucket(&at, attempt, soon()).await)?;
        self.bucket.attempt = attempt;
        self.list().await?;
        for (key, versions) in self.bucket.keys.clone() {
            for (nth, stored) in versions.iter().enumerate().rev() {
                let version = self.bucket.shown(&stored.version);
                self.read_version(&key, version).await?;
                if stored.extra.lock.hold == Some(true) {
                    must("ending a hold", self.client.set_lock(&at, &key, version, LockChange::Hold(false), soon()).await.result)?;
                    self.bucket.keys.get_mut(&key).expect("it has versions")[nth].extra.lock.hold = Some(false);
                }
                self.delete_as(&key, Deletion { version, ..Deletion::default() }, terms.clone(), Refusals::new()).await?;
            }
        }
        let (client, attempt, uploads) = (&self.client, attempt + 1, std::mem::take(&mut self.bucket.uploads));
        same("whether a bucket without versions is empty", client.close_bucket(&at, attempt, soon()).await, Ok(uploads.is_empty()))?;
        must("discarding uploads", client.discard_uploads(&at, attempt, soon()).await)?;
        must("removing a bucket", client.remove_bucket(&at, attempt, soon()).await)?;
        let errors = [
            client.get(&at, "a", soon()).await.err(),
            client.place(&at, "a", protocol::VersionId::Null, soon()).await.err(),
            client.upload(&at, "a", protocol::UploadId(1), soon()).await.err(),
            client.list(&at, metadata::ListQuery { max: 1, ..Default::default() }, soon()).await.err(),
            client.list_versions(&at, metadata::VersionQuery { max: 1, ..Default::default() }, soon()).await.err(),
            client.list_uploads(&at, metadata::UploadQuery { max: 1, ..Default::default() }, soon()).await.err(),
            self.walks
                .expire(
                    crate::deletion_token(),
                    at.partitions.without_children()[0],
                    at.id,
                    Cursor::default(),
                    Vec::new(),
                    self.draw.now_ms,
                    soon(),
                )
                .await
                .err(),
        ];
        same("the answers about a removed bucket", errors, [const { Some(Error::NotOpen) }; 7])
    }
}
