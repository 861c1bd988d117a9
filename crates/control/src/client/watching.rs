//! The client's watch: one long poll waits at the root leader, and is sent again as soon as it is answered.
//!
//! Only the freshness of the caches depends on it. While it fails, entries expire by age.

use super::{Client, Inner, RETRY_PAUSE};
use crate::changes::{Change, ChangeBatch};
use crate::{Bucket, Group};
use protocol::Volume;
use runtime::task::Task;
use runtime::time::{Backoff, now, sleep};
use std::sync::Arc;
use std::time::Duration;

/// The longest pause before a retry.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The longest that the nodes of a group are waited for.
const ASK_GROUP: Duration = Duration::from_secs(1);
/// The longest that the directory is waited for.
const LOAD: Duration = Duration::from_secs(2);

impl Client {
    /// Keep the caches fresh until the task is dropped, by receiving changes to buckets, volumes, groups, identities, the directory, the
    /// map and the partition table from the root leader.
    pub fn watch(&self) -> Task<()> {
        self.job("watch-root").spawn_vital(watch(self.inner.clone()))
    }

    /// One long poll of the watch, for the changes after the revision `since`. It leaves the caches as they are.
    pub async fn changes_after(&self, since: Option<u64>) -> Result<ChangeBatch, crate::Error> {
        self.inner.leader.watch(since).await
    }

    /// The cached buckets and volumes that a live watch covers.
    pub fn covered(&self) -> (Vec<Arc<Bucket>>, Vec<Arc<Volume>>) {
        self.caches().covered()
    }
}

/// Marks the watch as not live when its task ends.
struct WatchGuard(Arc<Inner>);

impl Drop for WatchGuard {
    fn drop(&mut self) {
        self.0.caches().unheard();
    }
}

async fn watch(inner: Arc<Inner>) {
    let client = Client { inner: inner.clone(), bound: None };
    let WatchGuard(inner) = &WatchGuard(inner);
    let mut backoff = Backoff::new(RETRY_PAUSE, PAUSE_MAX);
    loop {
        let (since, asked) = (inner.caches().revision(), now());
        match inner.leader.watch(since).await {
            Ok(news) => {
                backoff.reset();
                let (revision, told) = (news.revision, news.changes.as_ref().map(Vec::len));
                tracing::debug!(?since, revision, ?told, "received changes of the root group");
                inner.caches().hear(&news, asked, now());
                // An answer without a list of changes may hide any.
                if news.changes.as_ref().is_none_or(|changes| changes.iter().any(|(_, change)| *change == Change::MapAndVolumes)) {
                    learn_seals(&client).await;
                }
                // Not left to the next request: the node must learn the level, and have the directory should the root become unreachable.
                if let Err(error) = client.directory(now() + LOAD).await {
                    tracing::debug!(%error, "the directory was not loaded");
                }
                if let Err(error) = client.map(now() + LOAD).await {
                    tracing::debug!(%error, "the map was not loaded");
                }
                if let Err(error) = client.follow_table(now() + LOAD).await {
                    tracing::debug!(%error, "the partition table was not loaded, or not offered to the root group");
                }
                inner.meet_groups(news).await;
            }
            Err(error) => {
                tracing::debug!(?since, %error, "the watch of the root group failed");
                inner.caches().unheard();
                sleep(backoff.next_pause()).await;
            }
        }
    }
}

/// A writer keeps its volume until the cache has a later state of it, and slots take shards until they are fenced.
async fn learn_seals(client: &Client) {
    let (unsealed, deadline) = (client.caches().unsealed(), now() + LOAD);
    for volume in unsealed {
        if let Err(error) = client.fetch_volume(volume, deadline).await {
            tracing::debug!(%volume, %error, "a volume that may have been sealed was not loaded");
        }
    }
}

impl Inner {
    /// Look up the new replicas of changed groups, before a request goes to the old ones.
    async fn meet_groups(&self, news: ChangeBatch) {
        let changed = news.changes.into_iter().flatten().filter_map(|(_, change)| match change {
            Change::Group(group) if group.replacing.is_none() => Some(group),
            _ => None,
        });
        for Group { group, voters, .. } in changed {
            let knows = self.groups.known(group).is_ok_and(|members| members.voters == voters);
            if !knows && let Err(error) = self.groups.members(group, now() + ASK_GROUP).await {
                tracing::debug!(%group, %error, "a group that has other replicas does not answer");
            }
        }
    }
}
