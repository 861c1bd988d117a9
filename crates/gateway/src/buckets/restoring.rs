//! What a restore needs of buckets: their names in the partitions, and their settings as commands.

use super::{Steps, reference};
use crate::events::configuration;
use crate::replication;
use crate::values::lock;
use control::{Bucket, BucketLifecycle, BucketView};
use metadata::commands::Command;
use metadata::replication::ReplicationCommand;
use metadata::rows::Share;
use metadata::{BucketName, Partitions, Protection, Visit};
use protocol::{GroupId, Versioning};
use runtime::time::{Instant, now};
use s3s::S3Result;
use std::time::Duration;

/// The longest that a creation waits for its name to be stored.
const NAMING_WAIT: Duration = Duration::from_secs(1);

/// The commands that open the bucket in the founding `partition` or a descendant, with all that a partition keeps of its settings, pending
/// ones included. None if the bucket has no keys in that lineage. Fails if a stored setting cannot be read.
pub fn restoring_commands(view: &BucketView, lifecycle: &BucketLifecycle, partition: GroupId) -> S3Result<Vec<Command>> {
    let Bucket { id: bucket, attempt, ref partitions, versioning, setting, .. } = *view.bucket;
    let Some(index) = partitions.position(partition) else { return Ok(Vec::new()) };
    let narrow = |number: usize| u32::try_from(number).expect("a bucket has few partitions");
    let share = Share { index: narrow(index), of: narrow(partitions.len()) };
    let (access, versioning) = (&*view.access, setting.unwrap_or(versioning));
    let rules = Command::Replication(ReplicationCommand::SetRules { bucket, attempt, rules: replication::rules_of(access)? });
    let mut commands = vec![Command::OpenBucket { bucket, attempt, share }, Command::NameBucket { bucket, name: name_of(&view.bucket) }];
    commands.extend((versioning != Versioning::Unversioned).then_some(Command::SetVersioning { bucket, attempt, versioning }));
    if let Some(ranked) = &access.replication {
        commands.extend([Command::SetRanked { bucket, attempt, seed: ranked.seed, accepts: !ranked.senders.is_empty() }, rules]);
    }
    let protection = Protection { lock: lock::of_bucket(access)?, must_encrypt: access.encryption.is_some() };
    commands.extend([
        Command::SetProtection { bucket, attempt, protection },
        Command::SetEventRules { bucket, attempt, rules: configuration::stored(access)? },
        Command::SetLifecycle { bucket, attempt, lifecycle: lifecycle.setting.as_ref().unwrap_or(&lifecycle.set).clone() },
    ]);
    Ok(commands)
}

impl Steps {
    /// Open a new bucket in its partitions, and tell them its name and owner. From level 11 on, that takes one round.
    pub(super) async fn open_and_name(&self, bucket: &Bucket, deadline: Instant) -> Result<(), metadata::Error> {
        if self.control.level() >= control::feature::NAMED_OPENING {
            match self.metadata.open_named_bucket(&reference(bucket), bucket.attempt, &name_of(bucket), deadline).await {
                // A group that has just been founded or restored may not have raised its command version yet.
                Err(metadata::Error::OlderRelease) => {}
                opened => return opened,
            }
        }
        self.metadata.open_bucket(&reference(bucket), bucket.attempt, deadline).await?;
        self.send_name(bucket, deadline).await;
        Ok(())
    }

    /// If a partition misses the name, its leader makes up for it.
    async fn send_name(&self, bucket: &Bucket, deadline: Instant) {
        let (walks, deadline) = (self.metadata.walks(), deadline.min(now() + NAMING_WAIT));
        let send = |visit: Visit| async move { visit.walks.name_bucket(visit.partition, bucket.id, name_of(bucket), deadline).await };
        Partitions::of_bucket(&walks, &reference(bucket)).cover(send).await;
    }
}

fn name_of(bucket: &Bucket) -> BucketName {
    BucketName { name: bucket.name.clone(), owner: bucket.owner.clone(), created_ms: bucket.created_ms }
}
