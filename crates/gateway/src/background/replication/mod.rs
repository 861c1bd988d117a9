//! The replication worker: the leader of each partition sends that partition's tasks. `docs/internals/replication.md` describes the whole.
//!
//! All progress is in the partition's rows, so the next leader goes on from there. Two leaders may overlap for a moment.
//!
//! Always holds: a partition in which no bucket replicates is asked once when this node begins to lead it, and the root group only when
//! some bucket has changed.

mod body;
mod borders;
mod destination;
mod doubts;
mod fault;
mod headers;
mod link;
mod multipart;
mod queue;
mod rate;
mod restored;
mod sender;
mod transfer;

pub(crate) use sender::Resources;

use crate::buckets::reference;
use control::Bucket;
use link::LinkWorker;
use metadata::replication::{LinkId, LinkStatus};
use metadata::{BucketRef, Partitions, Walks};
use protocol::{BucketId, GroupId};
use runtime::sync::watch;
use runtime::task::Task;
use runtime::time::{Backoff, now, poll_pause, since, sleep};
use sender::REPLY_TIMEOUT;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How often a node looks at what it leads, and at links without work in a partition that does not change.
const TICK: Duration = Duration::from_secs(1);
/// The pauses between two looks at a partition's links. They grow while there is work, so that a stream of writes is taken in batches.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(40), Duration::from_millis(250));
/// After a slow answer the pause is so many times as long, up to a tick.
const REST: u32 = 4;

/// The buckets for which the root group has rules.
type ReplicatedBuckets = BTreeMap<BucketId, Arc<Bucket>>;

/// Serve the partitions that `led` names, for ever.
pub(crate) async fn run(resources: Arc<Resources>, led: impl Fn() -> Vec<GroupId>) {
    let control = &resources.cluster.control;
    let (buckets, _) = watch::channel(ReplicatedBuckets::new());
    let (mut partitions, mut changes_seen) = (BTreeMap::<GroupId, Task<()>>::new(), None);
    loop {
        poll_pause(TICK).await;
        let served = led();
        partitions.retain(|partition, task| served.contains(partition) && !task.is_finished());
        for partition in served {
            partitions
                .entry(partition)
                .or_insert_with(|| control.job("replicate").spawn_part(serve_partition(resources.clone(), partition, buckets.subscribe())));
        }
        let changes = control.bucket_changes();
        if !partitions.is_empty()
            && (changes.is_none() || changes != changes_seen)
            && let Ok(found) = control.replicated_buckets(now() + REPLY_TIMEOUT).await
        {
            let sending = found.into_iter().filter(|(_, replication)| !replication.remotes.is_empty());
            buckets.send_replace(sending.map(|(bucket, _)| (bucket.id, Arc::new(bucket))).collect());
            changes_seen = changes;
        }
    }
}

/// Tell each link's worker the state of its link, and start one where there is work.
async fn serve_partition(resources: Arc<Resources>, partition: GroupId, mut buckets: watch::Receiver<ReplicatedBuckets>) {
    let mut workers: BTreeMap<LinkId, (watch::Sender<LinkStatus>, Task<()>)> = BTreeMap::new();
    let mut applied = resources.walks.watch_applied(partition);
    let mut pauses = PAUSES;
    loop {
        // Before the query, so that a write which it misses causes another.
        applied.mark_unchanged();
        let asked = now();
        let Ok(page) = resources.walks.link_pages(partition, None, now() + REPLY_TIMEOUT).await else {
            sleep(TICK).await;
            continue;
        };
        let is_unused = page.links.is_empty() && !page.has_discarded;
        let has_work = page.has_discarded || page.links.iter().any(link::has_work);
        let mut former = std::mem::take(&mut workers);
        for status in page.links {
            let id = status.id;
            let Some(bucket) = buckets.borrow().get(&status.bucket).cloned() else { continue };
            if let Some(worker) = former.remove(&id).filter(|(_, task)| !task.is_finished()) {
                worker.0.send_replace(status);
                workers.insert(id, worker);
            } else if link::has_work(&status) {
                let (sender, receiver) = watch::channel(status);
                let worker = LinkWorker::new(resources.clone(), partition, bucket, receiver);
                workers.insert(id, (sender, resources.cluster.control.job("replicate").spawn_part(worker.run())));
            }
        }
        drop(former);
        if page.has_discarded
            && let Err(error) = resources.walks.sweep_links(partition, now() + REPLY_TIMEOUT).await
        {
            tracing::debug!(%partition, %error, "rows of a removed replication link stay for now");
        }
        if !has_work {
            pauses.reset();
        }
        sleep((since(asked) * REST).clamp(pauses.next_pause(), TICK)).await;
        if is_unused {
            let all = Partitions::new(&resources.walks, &resources.cluster.partitions);
            let is_needed =
                |buckets: &ReplicatedBuckets| may_hold(&resources.walks, &all, partition, buckets.values().map(|it| reference(it)));
            if buckets.wait_for(is_needed).await.is_err() {
                return;
            }
        }
        if !has_work {
            // Work comes with a command, except when a failed task is due again.
            runtime::select! {
                _ = applied.changed() => {}
                () = poll_pause(TICK) => {}
            }
        }
    }
}

/// Whether `partition` may own keys of one of `buckets`. A child that `all` does not know yet may own any.
fn may_hold(walks: &Walks, all: &Partitions, partition: GroupId, mut buckets: impl Iterator<Item = BucketRef>) -> bool {
    let is_known = all.known().contains(&partition);
    buckets.any(|bucket| !is_known || Partitions::of_bucket(walks, &bucket).expected().contains(&partition))
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use metadata::split::{Child, follow_table};
    use metadata::{ActiveChild, Position};
    use protocol::{ClusterId, NodeId};
    use runtime::rpc::{Rpc, Secret, Settings};

    #[test]
    fn a_replicated_bucket_wakes_the_children_that_may_own_its_keys() {
        let (secret, listen) = (Secret(b"secret".as_slice().into()), "127.0.0.1:0".parse().unwrap());
        let rpc = Rpc::new(Settings { node: NodeId(1), cluster: ClusterId(1), secret, listen, peers: BTreeMap::new() });
        let groups = consensus::Client::new(rpc, Vec::new());
        let child = |group, bucket| {
            (ActiveChild::new(GroupId(1), GroupId(group), Position::new(BucketId(bucket), "m")), Child::new(GroupId(group), Vec::new()))
        };
        follow_table(&groups, vec![child(3, 7), child(4, 8)]);
        let (walks, bucket) = (Walks::new(groups), BucketRef { id: BucketId(7), partitions: [GroupId(1)].into() });
        let all = Partitions::new(&walks, &[GroupId(1), GroupId(2)].into());
        let woken = [1, 2, 3, 4, 5].map(|group| may_hold(&walks, &all, GroupId(group), std::iter::once(bucket.clone())));
        assert_eq!(woken, [true, false, true, false, true]);
    }
}
