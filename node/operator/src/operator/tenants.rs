//! The operator's commands for usage, quotas and rate limits.

use super::{Error, Operator};
use access::AccountId;
use control::directory::tenants::{Quota, RateLimit};
use control::{Directory, Edit, Row};
use node_health::usage::{UsageReport, UsageScope};
use protocol::BucketId;
use runtime::time::Instant;
use std::collections::BTreeSet;

/// Most quotas of deleted buckets that one edit removes.
const PRUNED_MAX: usize = 100;

/// What a quota limits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum QuotaTarget {
    /// All its buckets together.
    Account(AccountId),
    /// The present bucket of this name. The quota ends with it.
    Bucket(String),
}

impl Operator {
    /// What accounts and buckets hold, with their quotas and limits. It includes every write that was acknowledged before the call. A
    /// silent partition is waited for until `deadline`, and makes figures unknown. [`Error::NotFound`] for a missing bucket.
    #[runtime::boxed]
    pub async fn usage(&self, scope: &UsageScope, deadline: Instant) -> Result<UsageReport, Error> {
        self.learn_groups(deadline).await?;
        UsageReport::fetch(&self.control, &metadata::Walks::new(self.groups.clone()), scope, deadline).await.map_err(of_lookup)
    }

    /// Replaces a quota; the default removes it. Fails as [`Operator::change_quota`] does.
    pub async fn set_quota(&self, target: &QuotaTarget, quota: Quota, deadline: Instant) -> Result<Quota, Error> {
        self.change_quota(target, |_| quota, deadline).await
    }

    /// Changes a quota and returns it. One below the present usage deletes nothing. [`Error::NotFound`] for a missing target, and
    /// [`Error::Invalid`] for a number of buckets on a bucket.
    pub async fn change_quota(&self, target: &QuotaTarget, change: impl Fn(Quota) -> Quota, deadline: Instant) -> Result<Quota, Error> {
        let name = match target {
            QuotaTarget::Account(account) => return self.change_row(*account, |quota| Ok(change(quota)), deadline).await,
            QuotaTarget::Bucket(name) => name,
        };
        // Rows first: the bucket of each one is then listed, unless it was deleted.
        let mut stale = self.control.directory_now(deadline).await?.all::<Quota>();
        let buckets = self.control.all_buckets(deadline).await?;
        let id = buckets.iter().find(|bucket| bucket.name == *name).ok_or_else(|| of_lookup(control::Error::NoSuchBucket))?.id;
        let present: BTreeSet<BucketId> = buckets.iter().map(|bucket| bucket.id).collect();
        stale.retain(|(row, _)| Quota::bucket_of(row).is_some_and(|bucket| !present.contains(&bucket)));
        let put = |directory: &Directory, edit: &mut Edit| {
            let quota = change(directory.bucket_quota(id));
            if quota.buckets.is_some() {
                return Err(Error::Invalid("only an account can have a quota on buckets".to_owned()));
            }
            stale.iter().take(PRUNED_MAX).for_each(|(row, _)| edit.remove::<Quota>(row));
            edit.put_unless_default(directory, &Quota::row_name(id), &quota);
            Ok(quota)
        };
        self.control.edit(deadline, |directory, edit| Ok(put(directory, edit))).await?
    }

    /// Replaces an account's rate limit; the default removes it. Fails as [`Operator::change_limit`] does.
    pub async fn set_limit(&self, account: AccountId, limit: RateLimit, deadline: Instant) -> Result<RateLimit, Error> {
        self.change_limit(account, |_| limit, deadline).await
    }

    /// Changes an account's rate limit and returns it. [`Error::NotFound`] for a missing account, [`Error::Invalid`] for too low a rate.
    pub async fn change_limit(
        &self,
        account: AccountId,
        change: impl Fn(RateLimit) -> RateLimit,
        deadline: Instant,
    ) -> Result<RateLimit, Error> {
        self.change_row(account, |limit| checked(change(limit)), deadline).await
    }

    async fn change_row<R>(&self, account: AccountId, change: impl Fn(R) -> Result<R, Error>, deadline: Instant) -> Result<R, Error>
    where
        R: Row + Copy + Default + PartialEq,
    {
        let put = |directory: &Directory, edit: &mut Edit| {
            directory.account(account).ok_or_else(|| Error::NotFound(format!("there is no account {account}")))?;
            let row = change(directory.get::<R>(&account.to_string()).map(|row| *row).unwrap_or_default())?;
            edit.put_unless_default(directory, &account.to_string(), &row);
            Ok(row)
        };
        self.control.edit(deadline, |directory, edit| Ok(put(directory, edit))).await?
    }
}

fn checked(limit: RateLimit) -> Result<RateLimit, Error> {
    if limit.requests_per_s == Some(0) {
        return Err(Error::Invalid(
            "a limit allows at least 1 request a second. To lock an account out, disable its access keys".to_owned(),
        ));
    }
    if [limit.read_bytes_per_s, limit.write_bytes_per_s].into_iter().flatten().any(|rate| rate < RateLimit::BYTES_PER_S_MIN) {
        return Err(Error::Invalid("a limit allows at least 1MB a second: below that, clients would time out".to_owned()));
    }
    Ok(limit)
}

pub(super) fn of_lookup(error: control::Error) -> Error {
    match error {
        control::Error::NoSuchBucket => Error::NotFound("there is no such bucket: see `keepstone bucket list`".to_owned()),
        other => other.into(),
    }
}
