//! What the enforcement of [quotas and rate limits](crate::directory::tenants) needs of the root group.

use super::Client;
use crate::root::buckets::LIST_BUCKETS_MAX;
use crate::root_messages::{RootQuery, RootReply};
use crate::{Bucket, Directory, Error};
use access::AccountId;
use runtime::time::{Instant, now};
use std::sync::Arc;
use std::time::Duration;

/// The longest that a request waits for a changed directory.
const WAIT: Duration = Duration::from_secs(1);

impl Client {
    /// The directory to take quotas and rate limits from. They grant nothing, so without the root the last copy serves at once, however
    /// old. `None` if none could ever be loaded.
    #[runtime::boxed]
    pub async fn directory_for_limits(&self) -> Option<Arc<Directory>> {
        let known = self.caches().directory();
        match known {
            Some(known) if !known.is_due || !self.caches().is_live(now()) => Some(known.value),
            // Boxed, to keep the future of every request small.
            known => Box::pin(self.directory(now() + WAIT)).await.ok().or(known.map(|known| known.value)),
        }
    }

    /// The first `max` buckets of `account` whose names follow `after`, by name.
    #[runtime::boxed]
    pub async fn buckets_of(&self, account: AccountId, after: &str, max: usize, deadline: Instant) -> Result<Vec<Bucket>, Error> {
        let (mut owned, mut next) = (Vec::new(), Some(after.to_owned()));
        while let Some(after) = next.filter(|_| owned.len() < max) {
            let page = match self.root_query(RootQuery::BucketsOf { account, after }, deadline).await? {
                (_, RootReply::Buckets(page)) => page,
                (_, other) => return Err(Error::Malformed(format!("unexpected answer {other:?}"))),
            };
            next = page.get(LIST_BUCKETS_MAX - 1).map(|last| last.name.clone());
            owned.extend(page.into_iter().filter(|bucket| AccountId::of_bucket_owner(&bucket.owner) == account));
        }
        owned.truncate(max);
        Ok(owned)
    }

    /// All buckets, by name.
    #[runtime::boxed]
    pub async fn all_buckets(&self, deadline: Instant) -> Result<Vec<Bucket>, Error> {
        let mut all: Vec<Bucket> = Vec::new();
        loop {
            let page = self.list_buckets(all.last().map_or("", |last| &last.name), u32::MAX, deadline).await?;
            if page.is_empty() {
                return Ok(all);
            }
            all.extend(page);
        }
    }
}
