//! What the enforcement of [quotas and rate limits](crate::directory::tenants) needs of the root group.

use super::Client;
use crate::level::LEVEL_5;
use crate::{Bucket, Directory, Error};
use runtime::time::{Instant, now};
use std::sync::Arc;
use std::time::Duration;

/// The longest that a request waits for a changed directory.
const WAIT: Duration = Duration::from_secs(1);

impl Client {
    /// The directory to take quotas and rate limits from. They grant nothing, so without the root the last copy serves at once, however
    /// old. `None` below level 5, or if none could ever be loaded.
    #[runtime::boxed]
    pub async fn directory_for_limits(&self) -> Option<Arc<Directory>> {
        if self.level() < LEVEL_5 {
            return None;
        }
        let known = self.caches().directory();
        match known {
            Some(known) if !known.is_due || !self.caches().is_live(now()) => Some(known.value),
            // Boxed, to keep the future of every request small.
            known => Box::pin(self.directory(now() + WAIT)).await.ok().or(known.map(|known| known.value)),
        }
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
