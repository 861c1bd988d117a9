//! Reconciles the buckets of a restored root group with what the partitions know.
//!
//! Always holds: a bucket that any partition has removed never returns. One that only the partitions know is private. For a setting the
//! higher attempt wins, and object lock never ends.

use super::{access_row, choose_partitions, find_mut, forget, serial, settings, store};
use crate::directory::accounts::Account;
use crate::root::{Counters, map, tables};
use crate::rows::replication::BucketReplication;
use crate::{Bucket, BucketState, Error};
use access::AccountId;
use consensus::RowsMut;
use protocol::encryption::BucketEncryption;
use protocol::{BucketId, Lifecycle, Versioning};
use serde::{Deserialize, Serialize};

/// One incarnation of a bucket, with the settings of the partition that has obeyed the highest attempt.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FoundBucket {
    pub id: BucketId,
    /// Its name in the staged rows, or else in a partition.
    pub name: Option<String>,
    pub owner: AccountId,
    /// In milliseconds since 1970.
    pub created_ms: u64,
    pub is_deleted: bool,
    /// The running partitions that do not have it open.
    pub not_open_in: Vec<protocol::GroupId>,
    /// The running partitions have obeyed different attempts.
    pub is_half_set: bool,
    pub attempt: u64,
    pub versioning: Versioning,
    pub lifecycle: Lifecycle,
    /// As in [`crate::BucketAccess`].
    pub lock: Option<Vec<u8>>,
    pub notification: Option<Vec<u8>>,
    pub must_encrypt: bool,
    /// The seed of its version ids, if it is ranked.
    pub seed: Option<u64>,
}

/// Returns what the operator should know.
pub(crate) fn reconcile(rows: &mut RowsMut<'_>, counters: &mut Counters, found: FoundBucket) -> Result<Option<String>, Error> {
    (counters.bucket, counters.attempt) = (counters.bucket.max(serial(found.id)), counters.attempt.max(found.attempt));
    let holder = found.name.as_ref().and_then(|name| find_mut(rows, name));
    let known = holder.clone().filter(|holder| holder.id == found.id);
    if found.is_deleted {
        return Ok(known.map(|known| {
            forget(rows, counters, &known.name);
            format!("bucket {} was deleted since, and stays deleted", known.name)
        }));
    }
    let (mut bucket, mut remark) = match known {
        Some(known) => (known, None),
        None => enter(rows, counters, &found, holder).map(|(bucket, remark)| (bucket, Some(remark)))?,
    };
    // Gateways end an abandoned deletion by opening the bucket everywhere, as no partition has removed it.
    let is_open = !found.not_open_in.iter().any(|lineage| bucket.partitions.contains(lineage));
    bucket.state = if is_open { BucketState::Live } else { BucketState::Deleting };
    if found.attempt > bucket.attempt {
        remark.get_or_insert_with(|| {
            format!("bucket {} was changed since: check its policy, default encryption and replication rules", bucket.name)
        });
        take_settings(rows, &mut bucket, found);
    }
    store(rows, &bucket);
    Ok(remark)
}

/// An earlier incarnation that `holder` is loses its row. It is entered under a substitute name when its own turn comes.
fn enter(rows: &mut RowsMut<'_>, counters: &mut Counters, found: &FoundBucket, holder: Option<Bucket>) -> Result<(Bucket, String), Error> {
    if let Some(earlier) = holder.filter(|holder| serial(holder.id) < serial(found.id)) {
        forget(rows, counters, &earlier.name);
    }
    let substitutes = (1..).map(|number| format!("restored-{}-{number}", found.id));
    let name = found.name.iter().cloned().chain(substitutes).find(|name| find_mut(rows, name).is_none()).expect("substitutes never end");
    let owner = tables::find::<Account>(rows, &found.owner.to_string()).map_or(AccountId::FIRST, |_| found.owner);
    let former = if owner == found.owner { String::new() } else { format!(", as its own account {} is forgotten", found.owner) };
    let remark = format!("bucket {name} was found in the partitions: it is private, and belongs to account {owner}{former}");
    counters.buckets += 1;
    let bucket = Bucket {
        name,
        id: found.id,
        owner: owner.to_string(),
        created_ms: found.created_ms,
        state: BucketState::Live,
        attempt: 0,
        partitions: choose_partitions(found.id, &map::stored(rows)?.partitions),
        versioning: Versioning::Unversioned,
        setting: None,
    };
    Ok((bucket, remark))
}

/// A half-done change is stored as pending, so that a gateway finishes it.
fn take_settings(rows: &mut RowsMut<'_>, bucket: &mut Bucket, found: FoundBucket) {
    (bucket.attempt, bucket.versioning) = (found.attempt, found.versioning);
    bucket.setting = Some(found.versioning).filter(|versioning| found.is_half_set && *versioning != Versioning::Unversioned);
    settings::restore_lifecycle(rows, &bucket.name, found.lifecycle, found.is_half_set);
    let mut access = access_row::find(rows, &bucket.name);
    let by_default = BucketEncryption { kms: false, key_id: None, bucket_key: false };
    access.encryption = found.must_encrypt.then(|| access.encryption.take().unwrap_or(by_default));
    access.lock = found.lock.or(access.lock);
    access.notification = found.notification.or(access.notification.map(|_| Vec::new()));
    access.replication = access.replication.or(found.seed.map(|seed| BucketReplication { seed, ..BucketReplication::default() }));
    access.spreading = found.is_half_set;
    access_row::store(rows, &bucket.name, &access);
}
