//! Opens, closes, removes and configures buckets, under attempts that are late, present and new. Writes come in between, as from gateways
//! with stale caches.
//!
//! Always holds: the bucket's row alone decides what is accepted.

use super::host::{GROUPS, soon};
use super::model::{Bucket, Fence, Model, Refusals, judge, malformed};
use crate::metadata::partition::event_rules;
use crate::{Verdict, same};
use metadata::commands::Command;
use metadata::rows::Share;
use metadata::{BucketLock, Deletion, Error, Protection, Terms};
use protocol::{GroupId, Versioning};
use serde::de::DeserializeOwned;
use std::fmt::Debug;

const BUCKETS: u64 = 12;
const STEPS: usize = 40;
const KEY: &str = "key";
const GROUP: GroupId = GROUPS[0];
const SHARE: Share = Share { index: 0, of: 1 };

impl Model {
    /// Take new buckets through their lives. The model's first buckets are not kept.
    pub(super) async fn fence_buckets(&mut self) -> Verdict {
        for id in 1..=BUCKETS {
            self.bucket = Bucket { fence: Fence::Unknown, attempt: 0, ..Bucket::new(id, vec![GROUP], &mut self.draw) };
            for _ in 0..STEPS {
                let before = format!("a bucket that was {:?} under attempt {}", self.bucket.fence, self.bucket.attempt);
                self.fence_step().await.map_err(|text| format!("in {before}: {text}"))?;
                let Bucket { at, fence, attempt, versioning, uploads, .. } = &self.bucket;
                let usage = self.client.usage(GROUP, at.id, soon()).await;
                let told =
                    usage.map(|usage| usage.map(|usage| (usage.open, usage.removed, usage.attempt, usage.versioning, usage.uploads)));
                let known = (*fence == Fence::Open, *fence == Fence::Removed, *attempt, *versioning, uploads.len() as u64);
                same(&format!("the row of {before}"), told, Ok((*fence != Fence::Unknown).then_some(known)))?;
            }
        }
        Ok(())
    }

    async fn fence_step(&mut self) -> Verdict {
        let (bucket, fence, present) = (self.bucket.at.id, self.bucket.fence, self.bucket.attempt);
        let attempt = (present + self.draw.one(&[0, 1, 1, 2, 2])).saturating_sub(1);
        let (has_versions, has_uploads) = (self.bucket.find(KEY, None).is_some(), !self.bucket.uploads.is_empty());
        // What keeps a bucket from being emptied and removed.
        let unclosed = match fence {
            Fence::Unknown => Some(Error::NotOpen),
            _ if attempt < present => Some(Error::StaleAttempt),
            Fence::Removed => None,
            Fence::Closed if attempt == present => None,
            Fence::Closed | Fence::Open => Some(malformed()),
        };
        let is_reopened = fence == Fence::Open && attempt == present;
        match self.draw.below(20) {
            0..4 => {
                let refusal = (attempt < present || fence == Fence::Removed).then_some(Error::StaleAttempt);
                if self.send::<()>(&Command::OpenBucket { bucket, attempt, share: SHARE }, refusal)?.is_some() {
                    (self.bucket.fence, self.bucket.attempt) = (Fence::Open, attempt);
                }
            }
            4..6 => {
                let refusal = (attempt < present || is_reopened).then_some(Error::StaleAttempt);
                let Some(is_empty) = self.send(&Command::CloseBucket { bucket, attempt, share: SHARE }, refusal)? else { return Ok(()) };
                if fence != Fence::Removed {
                    (self.bucket.fence, self.bucket.attempt) = (Fence::Closed, attempt);
                }
                same("whether a closed bucket is empty", is_empty, !has_versions && !has_uploads)?;
            }
            6 => {
                let refusal = unclosed.or((has_versions || has_uploads).then(malformed));
                if self.send::<()>(&Command::RemoveBucket { bucket, attempt }, refusal)?.is_some() {
                    self.bucket.fence = Fence::Removed;
                    (self.bucket.protection, self.bucket.event_rules) = Default::default();
                }
            }
            // Objects keep their bucket, and then its uploads stay too.
            7 if unclosed.is_none() && has_versions => {}
            7 => {
                let refusal = if is_reopened { Some(Error::StaleAttempt) } else { unclosed };
                if self.send::<bool>(&Command::DiscardUploads { bucket, attempt, max: 1 }, refusal)?.is_some() {
                    self.bucket.uploads.pop_first();
                }
            }
            8..14 => self.set_under(attempt)?,
            14 => self.begin(KEY).await?,
            15..18 if has_versions => {
                let version = self.bucket.find(KEY, None).and_then(|newest| self.bucket.shown(&newest.version));
                let (deletion, terms) = (Deletion { version, ..Deletion::default() }, self.plain_terms(u64::MAX / 2));
                self.delete_as(KEY, deletion, terms, Refusals::new()).await?;
            }
            _ => self.put(KEY).await?,
        }
        Ok(())
    }

    /// Change a setting under `attempt`.
    fn set_under(&mut self, attempt: u64) -> Verdict {
        let Bucket { at, fence, versioning: was, protection: had, .. } = &self.bucket;
        let (bucket, fence, was, had) = (at.id, *fence, *was, *had);
        let is_late = attempt < self.bucket.attempt && fence != Fence::Removed;
        let fenced = is_late.then_some(Error::StaleAttempt).or(fence.refusal());
        let needs_versioning = |is_needed: bool| is_needed.then_some(Error::LockNeedsVersioning);
        match self.draw.below(3) {
            0 => {
                let versioning = self.draw.one(&[Versioning::Enabled, Versioning::Enabled, Versioning::Suspended, Versioning::Unversioned]);
                let unsound = needs_versioning(versioning != Versioning::Enabled && had.lock.is_some());
                let refusal = unsound.or((versioning == Versioning::Unversioned).then(malformed)).or(fenced);
                let Some(()) = self.send(&Command::SetVersioning { bucket, attempt, versioning }, refusal)? else { return Ok(()) };
                self.bucket.versioning = versioning;
            }
            1 => {
                let lock = self.draw.chance(0.4).then_some(BucketLock { default: None });
                let protection = Protection { lock, must_encrypt: self.draw.chance(0.3) };
                let refusal = fenced.or(needs_versioning(lock.is_some() && was != Versioning::Enabled));
                let Some(()) = self.send(&Command::SetProtection { bucket, attempt, protection }, refusal)? else { return Ok(()) };
                self.bucket.protection = Protection { lock: lock.or(had.lock), ..protection };
            }
            _ => {
                let rules = event_rules(self.draw.below(2));
                let Some(()) = self.send(&Command::SetEventRules { bucket, attempt, rules: rules.clone() }, fenced)? else { return Ok(()) };
                self.bucket.event_rules = rules;
            }
        }
        self.bucket.attempt = attempt;
        Ok(())
    }

    /// Apply one command without the client, which would send several. The answer, if it had to succeed.
    fn send<T: DeserializeOwned + Debug>(&self, command: &Command, refusal: Option<Error>) -> Result<Option<T>, String> {
        let result = self.host.with(GROUP, |replica| replica.partition.apply(&Terms::default(), command));
        judge(&format!("{command:?}"), result, refusal.as_slice())
    }
}
