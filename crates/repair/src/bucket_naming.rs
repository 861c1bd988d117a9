//! Tells partitions the names and owners of the buckets that were created without: below level 6, or while a partition did not answer.
//! A restore finds buckets by them that the root group has forgotten.

use crate::inventory::{Inventory, REPLY_TIMEOUT};
use metadata::BucketName;
use protocol::GroupId;
use runtime::jobs::JobPace;
use runtime::time::{Instant, now, since};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often the job checks whether a partition that this node leads is due for naming.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// A partition is checked when this node begins to lead it, and then at this interval.
const CHECK_EVERY: Duration = Duration::from_hours(1);
const BUCKET_PAGE: u32 = 500;
const JOB: &str = "name-buckets";

impl Inventory {
    /// Names the buckets in the partitions that `led` returns. Never ends.
    pub async fn name_buckets(self, led: impl Fn() -> Vec<GroupId>) {
        let job = self.control.job(JOB);
        let round = async move |checked: &mut BTreeMap<GroupId, Instant>| {
            let mut partitions = led();
            let mut outcome = Ok(());
            checked.retain(|partition, at| partitions.contains(partition) && since(*at) < CHECK_EVERY);
            partitions.retain(|partition| !checked.contains_key(partition));
            for partition in partitions {
                match self.name_in(partition).await {
                    Ok(()) => _ = checked.insert(partition, now()),
                    Err(error) => outcome = Err(format!("partition {partition}: {error}").into()),
                }
            }
            outcome
        };
        job.repeat(JobPace::every(POLL_INTERVAL), round).await;
    }

    async fn name_in(&self, partition: GroupId) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let catalog = self.walks.catalog(partition, now() + REPLY_TIMEOUT).await?;
        let mut unnamed: BTreeSet<_> =
            catalog.iter().filter(|entry| entry.name.is_none() && !entry.is_removed()).map(|entry| entry.id).collect();
        let mut after = String::new();
        while !unnamed.is_empty() {
            let page = self.control.list_buckets(&after, runtime::shrinkable("bucket-page", BUCKET_PAGE, 2), now() + REPLY_TIMEOUT).await?;
            let Some(last) = page.last() else { break };
            after.clone_from(&last.name);
            for control::Bucket { id, name, owner, created_ms, .. } in page {
                if unnamed.remove(&id) {
                    self.control.job(JOB).note_page();
                    self.walks.name_bucket(partition, id, BucketName { name, owner, created_ms }, now() + REPLY_TIMEOUT).await?;
                }
            }
        }
        Ok(())
    }
}
