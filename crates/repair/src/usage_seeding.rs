//! Has upgraded partitions count their old buckets once. A partition that is done costs two queries whenever this node begins to lead it.

use metadata::{Error, Walks};
use protocol::{BucketId, GroupId};
use runtime::jobs::{Job, JobPace};
use runtime::time::{Instant, now, since, sleep};
use std::collections::BTreeSet;
use std::time::Duration;

/// How often the job checks whether a partition that this node leads needs its usage counted.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The longest wait for one step.
const WAIT: Duration = Duration::from_secs(10);
/// After each step the walk rests for this multiple of its duration.
const REST: u32 = 4;

/// Seed the usage rows and the weight rows of the partitions that `led` names. Never ends.
pub async fn seed_usage(control: control::Client, walks: Walks, led: impl Fn() -> Vec<GroupId>) {
    let job = control.job("count-old-usage");
    let pages = job.clone();
    let round = async move |done: &mut BTreeSet<GroupId>| {
        let partitions = led();
        let mut outcome = Ok(());
        // A group recovery may take a partition back.
        done.retain(|partition| partitions.contains(partition));
        for partition in partitions {
            if done.insert(partition)
                && let Err(error) = seed(&pages, &walks, partition).await
            {
                outcome = Err(format!("partition {partition}: {error}").into());
                done.remove(&partition);
            }
        }
        outcome
    };
    job.repeat(JobPace::every(POLL_INTERVAL), round).await;
}

async fn seed(job: &Job, walks: &Walks, partition: GroupId) -> Result<(), Error> {
    walk(job, |from, deadline| walks.seed_usage(partition, from, deadline)).await?;
    walk(job, |from, deadline| walks.seed_weights(partition, from, deadline)).await
}

async fn walk<Fut: Future<Output = Result<Option<BucketId>, Error>>>(
    job: &Job,
    step: impl Fn(BucketId, Instant) -> Fut,
) -> Result<(), Error> {
    let mut from = BucketId(0);
    loop {
        let begun = now();
        let Some(next) = step(from, begun + WAIT).await? else { return Ok(()) };
        from = next;
        job.note_page();
        sleep(since(begun) * REST).await;
    }
}
