//! Where to look for a reference to a blob, and whether a blob without one may be given up.

use control::root::buckets::choose_partitions;
use control::trust::{Basis, Distrust, Purpose, Trust};
use metadata::{Partitions, Walks};
use protocol::{BlobId, BucketId, GroupId, Home, Lineages};
use runtime::time::{Instant, now};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long one request to the root group may wait for its reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// Groups blobs by the partitions that may own the key that they were written for: those of its bucket in its lineage. That is only a hint: a
/// reference there settles the question, but its absence proves nothing. A restored machine reuses blob ids under other keys, and the
/// bucket's row is not read.
pub(crate) fn by_home(walks: &Walks, blobs: impl Iterator<Item = (BlobId, Home)>, lineages: &Lineages) -> Vec<(Partitions, Vec<BlobId>)> {
    let (mut of_buckets, mut homes) = (BTreeMap::new(), BTreeMap::<(GroupId, BucketId), Vec<BlobId>>::new());
    for (blob, home) in blobs {
        let chosen = of_buckets.entry(home.bucket).or_insert_with(|| choose_partitions(home.bucket, lineages));
        if let Some(lineage) = chosen.of_hash(home.key_hash) {
            homes.entry((lineage, home.bucket)).or_default().push(blob);
        }
    }
    Partitions::grouped(walks, homes)
}

/// Fails unless `lineages` are all that the cluster was founded with. Blobs that another one references would pass for garbage.
pub(crate) async fn check_founding(control: &control::Client, lineages: &Lineages, deadline: Instant) -> Result<(), String> {
    if control.founding(deadline).await.map_err(|error| error.to_string())?.partitions != *lineages {
        return Err("this node's list of partitions differs from the cluster's: restart the node".to_owned());
    }
    Ok(())
}

/// [`control::Client::trust`] for a decision that rests on the answers of all `partitions`, on a node whose audit keeps `held_orphans`.
/// Call it after those answers: only they reveal a group recovery.
pub(crate) async fn trust(
    control: &control::Client,
    purpose: Purpose,
    partitions: &Partitions,
    held_orphans: u64,
) -> Result<Trust, Distrust> {
    let mut basis = Basis::new(partitions.recoveries());
    basis.has_gone_back = partitions.has_gone_back();
    basis.has_many_orphans = held_orphans > 0;
    control.trust(purpose, basis, now() + REPLY_TIMEOUT).await
}

/// Fails unless a blob that `partitions` do not reference can be taken for garbage. That permits no deletion yet.
pub(crate) async fn check_trusted(control: &control::Client, partitions: &Partitions) -> Result<(), String> {
    trust(control, Purpose::References, partitions, 0).await.map(drop).map_err(|why| why.to_string())
}

/// Whether `partition` was recovered, as far as its answers have shown, and no operator has confirmed that.
pub(crate) async fn is_unconfirmed(control: &control::Client, walks: &Walks, partition: GroupId) -> Result<bool, control::Error> {
    let Some(number) = walks.recoveries(&[partition]).remove(&partition) else { return Ok(false) };
    Ok(!control.are_confirmed([(partition, number)].into(), now() + REPLY_TIMEOUT).await?)
}
