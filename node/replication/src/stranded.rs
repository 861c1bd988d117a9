//! Links that a restore of the root group has *stranded*: the root group has the rules of its backup, and the partitions have later ones.
//! Nothing chooses between the two, because either could send objects where they must no longer go, or drop a queue. Putting or deleting
//! the bucket's configuration ends the state.

use super::link::ReplicationLink;
use control::Error;
use metadata::replication::ReplicationRules;
use metadata::{Partitions, Visit, Walks};
use protocol::{BucketId, ROOT};
use runtime::time::Instant;
use std::collections::{BTreeMap, BTreeSet};

/// How the problem of a stranded link begins.
pub(crate) const STRANDED: &str = "was stranded by a restore";
const BUCKET_PAGE: u32 = 500;

/// It is known once the root group has answered.
fn is_root_restored(walks: &Walks) -> bool {
    walks.recoveries(&[]).contains_key(&ROOT)
}

/// The links that only partitions have, beside those that are `known` to the root group. Silent partitions are left out.
pub async fn fetch_forgotten(
    control: &control::Client,
    walks: &Walks,
    known: &[ReplicationLink],
    deadline: Instant,
) -> Result<Vec<ReplicationLink>, Error> {
    if !is_root_restored(walks) {
        return Ok(Vec::new());
    }
    let known: BTreeSet<_> = known.iter().map(|link| (link.bucket.id, link.remote.clone())).collect();
    let partitions = Partitions::new(walks, &control.founding(deadline).await?.partitions);
    let mut remotes = BTreeMap::<BucketId, BTreeSet<String>>::new();
    // A silent partition must leave time for the root group.
    let halfway = deadline - deadline.saturating_duration_since(runtime::time::now()) / 2;
    let answers = partitions.cover(|visit: Visit| async move { visit.walks.links(visit.partition, None, halfway).await }).await;
    for part in answers.into_iter().flat_map(|outcome| outcome.result).flatten() {
        if !known.contains(&(part.bucket, part.remote.clone())) {
            remotes.entry(part.bucket).or_default().insert(part.remote);
        }
    }
    let (mut forgotten, mut after) = (Vec::new(), String::new());
    while !remotes.is_empty() {
        let page = control.list_buckets(&after, runtime::shrinkable("bucket-page", BUCKET_PAGE, 2), deadline).await?;
        let Some(last) = page.last() else { break };
        after.clone_from(&last.name);
        for bucket in page {
            for remote in remotes.remove(&bucket.id).unwrap_or_default() {
                let link = ReplicationLink { bucket: bucket.clone(), remote };
                forgotten.extend(fetch_problem(control, walks, &link, deadline).await?.map(|_| link));
            }
        }
    }
    Ok(forgotten)
}

/// What is wrong and what to do, if the link is stranded. The text continues a sentence about the link.
pub async fn fetch_problem(
    control: &control::Client,
    walks: &Walks,
    link: &ReplicationLink,
    deadline: Instant,
) -> Result<Option<String>, Error> {
    if !is_root_restored(walks) {
        return Ok(None);
    }
    let own = |rules: ReplicationRules| Vec::from_iter(rules.rules.into_iter().filter(|rule| rule.remote == link.remote));
    let view = control.bucket_view_now(&link.bucket.name, deadline).await?;
    let shown = own(gateway::replication::rules_of(&view.access).map_err(|error| Error::Malformed(error.to_string()))?);
    let ask = |visit: Visit| async move { visit.walks.replication_rules(visit.partition, link.bucket.id, deadline).await };
    let answers = Partitions::of_bucket(walks, &link.partitions()).cover(ask).await;
    let Some(obeyed) = answers.into_iter().flat_map(|outcome| outcome.result).map(own).find(|obeyed| *obeyed != shown) else {
        return Ok(None);
    };
    if view.access.spreading || control.bucket_now(&link.bucket.name, deadline).await?.attempt != view.bucket.attempt {
        return Ok(None);
    }
    let put = "put the bucket's replication configuration again";
    Ok(Some(match (shown.is_empty(), obeyed.is_empty()) {
        (true, _) => format!(
            "{STRANDED}: its rules are newer than the backup, so its queue is not sent. Add the remote if it is missing, and {put}. \
             To drop the queue, delete that configuration"
        ),
        (_, true) => format!("{STRANDED}: its rules were removed after the backup, so no write is queued. Delete or {put}"),
        _ => format!("{STRANDED}: its rules were changed after the backup, and GetBucketReplication shows the old ones. Correct and {put}"),
    }))
}
