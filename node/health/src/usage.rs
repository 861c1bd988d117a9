//! What accounts and buckets hold, summed from the counts that partitions keep with each write. No object is read.
//!
//! Always holds: a figure that lacks a partition's answer is unknown, never too small.

use access::AccountId;
use control::directory::tenants::{Quota, RateLimit};
use control::{Account, Bucket, Client, Error};
use metadata::tiers::ColdAmounts;
use metadata::usage::Amount;
use metadata::usage::weight::WeighedUsage;
use metadata::{BucketRef, Walks};
use protocol::{ClassName, GroupId};
use runtime::time::{Instant, now};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The least time that partitions get to tell the tiers.
const TIERS_WAIT: Duration = Duration::from_secs(2);

/// What a report covers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UsageScope {
    /// All accounts and buckets.
    All,
    /// One account and its buckets.
    Account(AccountId),
    /// One bucket, which must exist.
    Bucket(String),
    /// Those of these buckets that exist.
    Buckets(Vec<String>),
    /// The accounts that have a quota, and the buckets that count against any quota.
    WithQuota,
}

/// What accounts and buckets hold. `keepstone usage --json` prints it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct UsageReport {
    /// By number. Empty if the scope names buckets.
    pub accounts: Vec<AccountUsage>,
    /// By name.
    pub buckets: Vec<BucketUsage>,
    /// For each bucket of unknown usage, a partition that did not answer.
    pub silent_partitions: BTreeSet<GroupId>,
}

/// All buckets of an account together.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct AccountUsage {
    /// Its number, in 12 digits.
    pub account: String,
    pub name: String,
    pub buckets: u64,
    /// `None`: a partition did not answer.
    pub usage: Option<Usage>,
    pub quota: Quota,
    pub limit: RateLimit,
}

/// One bucket.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct BucketUsage {
    pub name: String,
    /// Its owner's number, in 12 digits.
    pub account: String,
    /// `None`: a partition did not answer.
    pub usage: Option<Usage>,
    pub quota: Quota,
}

/// Bytes are those that clients see, without parity.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Usage {
    /// Of all versions, and of the parts of unfinished uploads.
    pub bytes: u64,
    /// All versions, without delete markers.
    pub objects: u64,
    /// The part of `objects` that lies behind a newer version or marker.
    pub noncurrent_objects: u64,
    pub noncurrent_bytes: u64,
    pub delete_markers: u64,
    /// Unfinished uploads.
    pub uploads: u64,
    /// The part of `bytes` that they hold.
    pub part_bytes: u64,
    /// Versions by the name of their storage class.
    pub classes: BTreeMap<&'static str, Amount>,
    /// Data from before an upgrade is still being counted: noncurrent versions, markers, parts, metadata and classes may be too low.
    pub counting: bool,
    /// The [weight](metadata::usage::weight) of keys, headers and tags. It is no part of `bytes`.
    pub metadata_bytes: u64,
    /// The versions of INTELLIGENT_TIERING by access tier: `FREQUENT`, `INFREQUENT` and `ARCHIVE_INSTANT`. Empty without such versions.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tiers: BTreeMap<&'static str, Amount>,
}

type BucketCounts = (WeighedUsage, ColdAmounts);

impl UsageReport {
    #[runtime::boxed]
    pub async fn fetch(control: &Client, walks: &Walks, scope: &UsageScope, deadline: Instant) -> Result<Self, Error> {
        let (directory, mut buckets) = futures::try_join!(control.directory_now(deadline), scope.fetch_buckets(control, deadline))?;
        let has_quota = |account: AccountId| directory.account_quota(account) != Quota::default();
        if *scope == UsageScope::WithQuota {
            buckets.retain(|it| directory.bucket_quota(it.id) != Quota::default() || has_quota(AccountId::of_bucket_owner(&it.owner)));
        }
        let references: Vec<_> = buckets.iter().map(|bucket| BucketRef { id: bucket.id, partitions: bucket.partitions.clone() }).collect();
        let counted = fetch_counts(control, walks, &references, deadline).await?;
        let mut owned: BTreeMap<AccountId, Vec<Option<&BucketCounts>>> = BTreeMap::new();
        let mut report = UsageReport { accounts: Vec::new(), buckets: Vec::new(), silent_partitions: BTreeSet::new() };
        for (bucket, counts) in buckets.into_iter().zip(&counted) {
            report.silent_partitions.extend(counts.as_ref().err());
            let (owner, counts, quota) =
                (AccountId::of_bucket_owner(&bucket.owner), counts.as_ref().ok(), directory.bucket_quota(bucket.id));
            owned.entry(owner).or_default().push(counts);
            report.buckets.push(BucketUsage { name: bucket.name, account: owner.to_string(), usage: Usage::sum(&[counts]), quota });
        }
        let is_covered = |account: &Arc<Account>| match scope {
            UsageScope::WithQuota => has_quota(account.id),
            _ => [UsageScope::All, UsageScope::Account(account.id)].contains(scope),
        };
        for account in directory.accounts().into_iter().filter(is_covered) {
            let own = owned.remove(&account.id).unwrap_or_default();
            report.accounts.push(AccountUsage {
                account: account.id.to_string(),
                name: account.name.clone(),
                buckets: own.len() as u64,
                usage: Usage::sum(&own),
                quota: directory.account_quota(account.id),
                limit: directory.rate_limit(account.id),
            });
        }
        Ok(report)
    }
}

/// Of each of `buckets`, or a partition that did not answer. Only buckets with versions of INTELLIGENT_TIERING are asked for their tiers.
async fn fetch_counts(
    control: &Client,
    walks: &Walks,
    buckets: &[BucketRef],
    deadline: Instant,
) -> Result<Vec<Result<BucketCounts, GroupId>>, Error> {
    // A silent partition uses up the time of the first step. It must not make the buckets of other partitions unknown.
    let weighed = walks.weighed_usage(buckets, deadline).await;
    let deadline = deadline.max(now() + TIERS_WAIT);
    let has_class = |usage: &WeighedUsage| usage.counts.breakdown.classes.contains_key(&ClassName::IntelligentTiering);
    let mut tiered = Vec::new();
    for (bucket, usage) in buckets.iter().zip(&weighed) {
        tiered.extend(usage.as_ref().is_ok_and(has_class).then(|| bucket.clone()));
    }
    // When tiering ends, the rows of tiers stay until the next hourly walk.
    if !tiered.is_empty() && control.live_map(deadline).await?.cold_tiers().is_empty() {
        tiered.clear();
    }
    let amounts = walks.cold_amounts(&tiered, deadline).await;
    let mut cold: BTreeMap<_, _> = tiered.iter().map(|bucket| bucket.id).zip(amounts).collect();
    let both = buckets.iter().zip(weighed).map(|(bucket, usage)| Ok((usage?, cold.remove(&bucket.id).transpose()?.unwrap_or_default())));
    Ok(both.collect())
}

impl UsageScope {
    async fn fetch_buckets(&self, control: &Client, deadline: Instant) -> Result<Vec<Bucket>, Error> {
        let mut buckets = match self {
            UsageScope::Bucket(name) => vec![Bucket::clone(&*control.bucket_now(name, deadline).await?)],
            UsageScope::Account(account) => control.buckets_of(*account, "", usize::MAX, deadline).await?,
            _ => control.all_buckets(deadline).await?,
        };
        if let UsageScope::Buckets(names) = self {
            let names = BTreeSet::from_iter(names);
            buckets.retain(|bucket| names.contains(&bucket.name));
        }
        Ok(buckets)
    }
}

impl Usage {
    /// How full the fullest limit of `quota` is, with so many `buckets`; 0 without a limit.
    pub fn quota_used_ratio(&self, buckets: u64, quota: Quota) -> f64 {
        let all = [
            (self.bytes, quota.bytes),
            (self.metadata_bytes, quota.metadata_bytes()),
            (self.objects + self.uploads, quota.objects),
            (self.delete_markers, quota.objects),
            (buckets, quota.buckets),
        ];
        all.into_iter().filter_map(|(used, quota)| Some(used as f64 / quota?.max(1) as f64)).fold(0.0, f64::max)
    }

    /// `None` if one of `buckets` is unknown.
    fn sum(buckets: &[Option<&BucketCounts>]) -> Option<Usage> {
        let (mut sum, mut cold) = BucketCounts::default();
        for counts in buckets {
            let (usage, amounts) = (*counts)?;
            sum += usage;
            cold += amounts;
        }
        let WeighedUsage { counts: sum, metadata_bytes } = sum;
        let tiers = sum.breakdown.classes.get(&ClassName::IntelligentTiering).map(|all| {
            let frequent = all.saturating_sub(cold.infrequent).saturating_sub(cold.archive_instant);
            [("FREQUENT", frequent), ("INFREQUENT", cold.infrequent), ("ARCHIVE_INSTANT", cold.archive_instant)]
        });
        Some(Usage {
            bytes: sum.bytes(),
            objects: sum.versions.objects,
            noncurrent_objects: sum.breakdown.noncurrent.objects,
            noncurrent_bytes: sum.breakdown.noncurrent.bytes,
            delete_markers: sum.breakdown.delete_markers,
            uploads: sum.uploads,
            part_bytes: sum.breakdown.part_bytes,
            classes: sum.classes().map(|(class, amount)| (class.as_str(), amount)).collect(),
            counting: sum.is_partial,
            metadata_bytes,
            tiers: tiers.into_iter().flatten().collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_in_json_stay() {
        let expected = concat!(
            r#"{"bytes":0,"objects":0,"noncurrent_objects":0,"noncurrent_bytes":0,"delete_markers":0,"uploads":0,"part_bytes":0,"#,
            r#""classes":{},"counting":false,"metadata_bytes":0}"#,
        );
        let usage = Usage { classes: BTreeMap::new(), ..Usage::sum(&[]).unwrap() };
        assert_eq!(serde_json::to_string(&usage).unwrap(), expected);
    }
}
