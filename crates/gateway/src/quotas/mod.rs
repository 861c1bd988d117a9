//! Judges writes against the quotas of their bucket and of its owner.
//!
//! For each quota, a gateway keeps a [`Ledger`]: the last sum from the partitions, plus what it has committed itself since. A write renews
//! a sum that has grown old, so nothing is sent without quotas or without writes.
//!
//! Always holds:
//! - While partitions answer, the excess over a quota is at most what *other* gateways commit in 5 s, plus their pending commits.
//!   An account with very many buckets adds the time of two sums.
//! - A write is refused only by a sum that is newer than the write. So deleted space can be used at once.
//! - Without a new sum the last one holds. A write that does not fit it, or that finds none, gets 503.

pub(crate) mod allowance;

use crate::buckets::reference;
use access::AccountId;
use control::Bucket;
use control::directory::tenants::Quota;
use metadata::usage::weight::WeighedUsage;
use metadata::{BucketRef, Walks};
use protocol::BucketId;
use runtime::sync;
use runtime::time::{Instant, now, since, sleep_until, timeout_at};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// An older sum, or list of buckets, is renewed.
const AGE_MAX: Duration = Duration::from_secs(2);
/// The longest wait for a sum, if there is a former one.
const SUM_WAIT: Duration = Duration::from_secs(1);
/// An account gets as long again for each so many buckets. A sum that never ended in time would leave its quota unenforced.
const BUCKETS_A_WAIT: usize = 10_000;
/// After a sum, the next waits for this multiple of its duration. That bounds the load that refused writes cause.
const REST: u32 = 2;
/// Sums that a write may ask for. Commits that overlap a sum may count twice.
const SUMS_MAX: usize = 4;
/// Unused ledgers are dropped beyond this many: more than there can be quotas.
const LEDGERS_MAX: usize = 12_000;

/// What a quota covers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum QuotaScope {
    Bucket(BucketId),
    Account(AccountId),
}

/// What quotas limit. As part of a baseline, it is a disk format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Load {
    pub bytes: u64,
    /// The [weight](metadata::usage::weight) of metadata.
    pub metadata_bytes: u64,
    /// Versions and unfinished uploads.
    pub objects: u64,
    pub markers: u64,
}

/// Why a write may not go on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Error {
    /// It would exceed the quota on "bytes", "metadata", "objects", "delete markers" or "buckets".
    Exceeded(&'static str),
    /// The usage cannot be learned in time.
    Unknown,
}

/// The buckets of an account.
#[derive(Clone)]
struct OwnedBuckets {
    /// When the root group was asked.
    asked: Instant,
    buckets: Vec<BucketRef>,
}

pub(crate) struct Quotas {
    control: control::Client,
    walks: Walks,
    ledgers: Mutex<BTreeMap<QuotaScope, Arc<Ledger>>>,
}

#[derive(Default)]
struct Ledger {
    state: Mutex<State>,
    /// Held while a sum is fetched, so that concurrent writes share it.
    summing: sync::Mutex<()>,
    /// Held while a bucket is created.
    creating: Arc<sync::Mutex<()>>,
    /// How many reservations have ended.
    released: sync::watch::Sender<u64>,
}

#[derive(Default)]
struct State {
    /// With when it was asked for.
    sum: Option<(Instant, Load)>,
    /// Beginning and end of the last attempt to renew it.
    attempt: Option<(Instant, Instant)>,
    /// Own commits under way.
    reserved: Load,
    /// How many reservations were ever made.
    reservations: u64,
    /// Own commits that ended after the sum was asked for. One that failed may yet have been applied, so it counts too.
    ended: Load,
    /// When this gateway last took a turn to change the baseline.
    baseline_changed: Option<Instant>,
    owned: Option<OwnedBuckets>,
    /// Of `owned`, or of a longer list that is not complete yet.
    bucket_count: usize,
    /// Buckets that were written to, and when: the list of buckets may be older than they are.
    written: BTreeMap<BucketId, (Instant, BucketRef)>,
}

/// Room under one quota, held until the commit has ended.
pub(crate) struct QuotaReservation {
    ledger: Arc<Ledger>,
    amount: Load,
}

/// A write and one of its quotas.
#[derive(Clone, Copy)]
pub(crate) struct QuotaClaim<'a> {
    pub bucket: &'a Bucket,
    pub scope: QuotaScope,
    /// The most that may be stored with the write.
    pub limits: Load,
    pub amount: Load,
    /// Otherwise the write only asks, before its body, and reserves nothing.
    pub commits: bool,
}

/// How long a write waits for sums.
#[derive(Clone, Copy)]
pub(crate) struct Patience {
    /// The deadline under a quota of fewer than [`BUCKETS_A_WAIT`] buckets.
    pub usual: Instant,
    /// The deadline however many there are.
    pub latest: Instant,
}

impl Patience {
    /// It leaves time for a sum that is under way, and for the next. Ask anew for each step: the first sum finds the number of buckets.
    fn deadline(self, ledger: &Ledger) -> Instant {
        self.latest.min(self.usual + 2 * ledger.extra_wait())
    }
}

impl Quotas {
    pub(crate) fn new(control: control::Client, walks: Walks) -> Quotas {
        Quotas { control, walks, ledgers: Mutex::default() }
    }

    /// Make room for `claim`. `replaced` fetches by a deadline what the write would remove, only if the whole write does not fit.
    pub(crate) async fn reserve<Fut: Future<Output = Option<Load>>>(
        &self,
        mut claim: QuotaClaim<'_>,
        replaced: impl FnOnce(Instant) -> Fut,
        patience: Patience,
    ) -> Result<QuotaReservation, Error> {
        let (mut came, ledger) = (now(), self.ledger(claim.scope));
        if ledger.state().note_write(claim.bucket) {
            self.renew(&ledger, claim, None, patience).await;
        }
        if let Ok(reservation) = ledger.take(claim) {
            return Ok(reservation);
        }
        claim.amount = claim.amount.saturating_sub(replaced(patience.deadline(&ledger)).await.ok_or(Error::Unknown)?);
        for _ in 0..SUMS_MAX {
            if let Ok(reservation) = ledger.take(claim) {
                return Ok(reservation);
            }
            self.renew(&ledger, claim, Some(came), patience).await;
            let (_, sum) = ledger.state().sum.filter(|(asked, _)| *asked >= came).ok_or(Error::Unknown)?;
            judge(claim.limits, sum, claim.amount)?;
            if let Ok(reservation) = ledger.take(claim) {
                return Ok(reservation);
            }
            // Sums come faster than commits, and another would only say the same.
            ledger.wait_for_commits(halfway_to(patience.deadline(&ledger))).await;
            came = now();
        }
        // It fits the sum, but perhaps not beside the commits under way. Clients repeat a 503.
        ledger.take(claim).map_err(|_| Error::Unknown)
    }

    /// Count a write that passes whatever the quota.
    pub(crate) fn admit(&self, scope: QuotaScope, amount: Load) -> QuotaReservation {
        let ledger = self.ledger(scope);
        ledger.hold(&mut ledger.state(), amount)
    }

    /// The last sum. After [`Error::Exceeded`], it is newer than that write.
    pub(crate) fn last_sum(&self, scope: QuotaScope) -> Option<Load> {
        self.ledger(scope).state().sum.map(|(_, sum)| sum)
    }

    /// Whether the usage is known to be within `limits`. A sum whose renewal has failed proves nothing.
    pub(crate) fn is_within(&self, scope: QuotaScope, limits: Load) -> bool {
        let ledger = self.ledger(scope);
        let state = ledger.state();
        let is_current = state.sum.map(|(asked, _)| asked) == state.attempt.map(|(begun, _)| begun);
        is_current && state.used().is_some_and(|used| used.is_within(limits))
    }

    /// Whether this gateway may change the baseline now. Each change makes all nodes load the directory, so clients must not set the pace.
    pub(crate) fn take_baseline_turn(&self, scope: QuotaScope) -> bool {
        let ledger = self.ledger(scope);
        let mut state = ledger.state();
        let is_due = state.baseline_changed.is_none_or(|changed| since(changed) >= AGE_MAX);
        if is_due {
            state.baseline_changed = Some(now());
        }
        is_due
    }

    /// Leave to create the bucket `name`, if `owner` then has at most `buckets_max`. A name that is taken gets its usual answer.
    pub(crate) async fn reserve_bucket(
        &self,
        owner: AccountId,
        name: &str,
        buckets_max: u64,
        deadline: Instant,
    ) -> Result<sync::OwnedMutexGuard<()>, Error> {
        let creating = self.ledger(QuotaScope::Account(owner)).creating.clone();
        let creating = timeout_at(deadline, creating.lock_owned()).await.map_err(|_| Error::Unknown)?;
        let buckets_max = usize::try_from(buckets_max).unwrap_or(usize::MAX);
        if self.control.buckets_of(owner, "", buckets_max, deadline).await.map_err(|_| Error::Unknown)?.len() < buckets_max {
            return Ok(creating);
        }
        match self.control.bucket_now(name, deadline).await {
            Ok(bucket) if bucket.state != control::BucketState::Creating => Ok(creating),
            Ok(_) | Err(control::Error::NoSuchBucket) => Err(Error::Exceeded("buckets")),
            Err(_) => Err(Error::Unknown),
        }
    }

    /// Try for a sum that is asked for after `after`, or with `None` for one that is not due.
    async fn renew(&self, ledger: &Ledger, claim: QuotaClaim<'_>, after: Option<Instant>, patience: Patience) {
        let _summing = loop {
            match timeout_at(patience.deadline(ledger), ledger.summing.lock()).await {
                Ok(summing) => break summing,
                Err(_) if now() < patience.deadline(ledger) => {}
                Err(_) => return,
            }
        };
        let attempt = ledger.state().attempt;
        if let Some((begun, ended)) = attempt {
            let rested = ended + ((ended - begun) * REST).min(SUM_WAIT);
            if after.map_or_else(|| !ledger.state().is_due(), |after| begun > after) || rested >= patience.deadline(ledger) {
                return;
            }
            sleep_until(rested).await;
        }
        let (begun, included) = (now(), ledger.state().ended);
        let has_sum = ledger.state().sum.is_some();
        let latest = if has_sum { begun + SUM_WAIT + ledger.extra_wait() } else { patience.latest };
        let sum = self.fetch_sum(ledger, claim, Patience { latest: latest.min(patience.latest), ..patience }).await;
        let mut state = ledger.state();
        state.attempt = Some((begun, now()));
        if let Some(sum) = sum {
            (state.sum, state.ended) = (Some((begun, sum)), state.ended.saturating_sub(included));
        }
    }

    async fn fetch_sum(&self, ledger: &Ledger, claim: QuotaClaim<'_>, patience: Patience) -> Option<Load> {
        let mut buckets = vec![reference(claim.bucket)];
        if let QuotaScope::Account(account) = claim.scope {
            let OwnedBuckets { asked: listed_at, buckets: listed, .. } = self.fetch_owned(ledger, account, patience).await?;
            let mut state = ledger.state();
            state.written.retain(|_, (at, _)| *at >= listed_at);
            buckets.extend(state.written.values().map(|(_, bucket)| bucket.clone()).chain(listed));
            buckets.sort_by_key(|bucket| bucket.id);
            buckets.dedup();
        }
        let mut sum = Load::default();
        for usage in self.walks.weighed_usage(&buckets, patience.deadline(ledger)).await {
            let WeighedUsage { counts, metadata_bytes } = usage.ok()?;
            // Complete always passes, so an upload counts as its object from the start.
            let objects = counts.versions.objects + counts.uploads;
            sum += Load { bytes: counts.bytes(), metadata_bytes, objects, markers: counts.breakdown.delete_markers };
        }
        Some(sum)
    }

    /// Without the root group no bucket is created, so the last list serves.
    async fn fetch_owned(&self, ledger: &Ledger, account: AccountId, patience: Patience) -> Option<OwnedBuckets> {
        let (asked, is_due) = (now(), ledger.state().owned.as_ref().is_none_or(|owned| since(owned.asked) >= AGE_MAX));
        let (mut buckets, mut after) = (Vec::new(), String::new());
        while is_due
            && let Ok(part) = self.control.buckets_of(account, &after, buckets_a_wait(), halfway_to(patience.deadline(ledger))).await
        {
            buckets.extend(part.iter().map(reference));
            let mut state = ledger.state();
            let Some(last) = part.get(buckets_a_wait() - 1) else {
                (state.bucket_count, state.owned) = (buckets.len(), Some(OwnedBuckets { asked, buckets }));
                break;
            };
            state.bucket_count = state.bucket_count.max(buckets.len());
            after.clone_from(&last.name);
        }
        ledger.state().owned.clone()
    }

    fn ledger(&self, scope: QuotaScope) -> Arc<Ledger> {
        let mut ledgers = self.ledgers.lock().expect("nothing panics under this lock");
        if ledgers.len() >= LEDGERS_MAX {
            ledgers.retain(|_, ledger| Arc::strong_count(ledger) > 1);
        }
        ledgers.entry(scope).or_insert_with(Ledger::registered).clone()
    }
}

fn buckets_a_wait() -> usize {
    runtime::shrinkable("quota-buckets", BUCKETS_A_WAIT, 2)
}

/// A deadline that leaves half of the time to what follows.
pub(crate) fn halfway_to(deadline: Instant) -> Instant {
    now() + deadline.saturating_duration_since(now()) / 2
}

/// What adds nothing passes, even above the quota.
fn judge(limits: Load, used: Load, added: Load) -> Result<(), Error> {
    let total = used.combine(added, u64::saturating_add);
    let measures = [
        ("bytes", added.bytes > 0 && total.bytes > limits.bytes),
        ("objects", added.objects > 0 && total.objects > limits.objects),
        // Every object may be hidden by a marker that is not judged. So too many markers also stop new objects.
        ("delete markers", added.markers + added.objects > 0 && total.markers > limits.markers),
        ("metadata", added.metadata_bytes > 0 && total.metadata_bytes > limits.metadata_bytes),
    ];
    measures.into_iter().find(|(_, is_exceeded)| *is_exceeded).map_or(Ok(()), |(measure, _)| Err(Error::Exceeded(measure)))
}

impl QuotaScope {
    /// The name of its quota's row in the directory.
    pub(crate) fn row_name(self) -> String {
        match self {
            QuotaScope::Bucket(bucket) => Quota::row_name(bucket),
            QuotaScope::Account(account) => account.to_string(),
        }
    }
}

impl Load {
    /// The most that `quota` allows. A measure that it does not limit has the highest number.
    pub(crate) fn limits_of(quota: Quota) -> Load {
        let [bytes, metadata_bytes, objects] = [quota.bytes, quota.metadata_bytes(), quota.objects].map(|max| max.unwrap_or(u64::MAX));
        Load { bytes, metadata_bytes, objects, markers: objects }
    }

    /// Whether no measure is above that of `limits`.
    pub(crate) fn is_within(self, limits: Load) -> bool {
        self.saturating_sub(limits) == Load::default()
    }

    fn saturating_sub(self, other: Load) -> Load {
        self.combine(other, u64::saturating_sub)
    }

    pub(crate) fn combine(self, other: Load, by: fn(u64, u64) -> u64) -> Load {
        Load {
            bytes: by(self.bytes, other.bytes),
            metadata_bytes: by(self.metadata_bytes, other.metadata_bytes),
            objects: by(self.objects, other.objects),
            markers: by(self.markers, other.markers),
        }
    }
}

impl AddAssign for Load {
    fn add_assign(&mut self, other: Load) {
        *self = self.combine(other, u64::saturating_add);
    }
}

impl Ledger {
    fn registered() -> Arc<Ledger> {
        let ledger = Arc::<Ledger>::default();
        runtime::counter::register("bytes and objects that are reserved under a quota", &ledger, |ledger| {
            let Load { bytes, metadata_bytes, objects, markers } = ledger.state().reserved;
            (bytes + metadata_bytes + objects + markers) as usize
        });
        ledger
    }

    /// What a sum may take beyond [`SUM_WAIT`].
    fn extra_wait(&self) -> Duration {
        SUM_WAIT * u32::try_from(self.state().bucket_count / buckets_a_wait()).unwrap_or(0)
    }

    fn take(self: &Arc<Ledger>, claim: QuotaClaim<'_>) -> Result<QuotaReservation, Error> {
        let mut state = self.state();
        judge(claim.limits, state.used().ok_or(Error::Unknown)?, claim.amount)?;
        Ok(self.hold(&mut state, if claim.commits { claim.amount } else { Load::default() }))
    }

    fn hold(self: &Arc<Ledger>, state: &mut State, amount: Load) -> QuotaReservation {
        state.reserved += amount;
        state.reservations += 1;
        QuotaReservation { ledger: self.clone(), amount }
    }

    /// Wait until as many reservations have ended as were made by now.
    async fn wait_for_commits(&self, deadline: Instant) {
        let (made, mut released) = (self.state().reservations, self.released.subscribe());
        timeout_at(deadline, async { released.wait_for(|released| *released >= made).await.is_ok() }).await.ok();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

impl State {
    /// Returns whether the sum is due.
    fn note_write(&mut self, bucket: &Bucket) -> bool {
        self.written.entry(bucket.id).or_insert_with(|| (now(), reference(bucket)));
        self.is_due()
    }

    /// The last sum, with this gateway's own commits since.
    fn used(&self) -> Option<Load> {
        let (_, mut used) = self.sum?;
        used += self.ended;
        used += self.reserved;
        Some(used)
    }

    fn is_due(&self) -> bool {
        self.attempt.is_none_or(|(_, ended)| since(ended) >= AGE_MAX)
    }
}

impl Drop for QuotaReservation {
    fn drop(&mut self) {
        let mut state = self.ledger.state();
        state.reserved = state.reserved.saturating_sub(self.amount);
        state.ended += self.amount;
        self.ledger.released.send_modify(|released| *released += 1);
    }
}
