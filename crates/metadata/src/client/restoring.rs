//! The calls for the [catalog](crate::machine::catalog) and for [restores](crate::machine::unconfirmed_restore). They need no session.

use protocol::{BucketId, GroupId};
use runtime::time::Instant;

use crate::format::commands::{Command, Query};
use crate::machine::catalog::CatalogEntry;
use crate::machine::unconfirmed_restore::RestoreMark;
use crate::{BucketName, Error, Walks};

impl Walks {
    /// All buckets that the partition has or had. Needs level 6.
    #[runtime::boxed]
    pub async fn catalog(&self, partition: GroupId, deadline: Instant) -> Result<Vec<CatalogEntry>, Error> {
        let mut all: Vec<CatalogEntry> = Vec::new();
        loop {
            let from = BucketId(all.last().map_or(0, |last| last.id.0 + 1));
            let (page, _): (Vec<CatalogEntry>, _) = self.ask(partition, &Query::Catalog { from }, deadline).await?;
            if page.is_empty() {
                return Ok(all);
            }
            all.extend(page);
        }
    }

    /// A bucket's name and owner. `None` if the partition was not told.
    #[runtime::boxed]
    pub async fn bucket_name(&self, partition: GroupId, bucket: BucketId, deadline: Instant) -> Result<Option<BucketName>, Error> {
        let page: Vec<CatalogEntry> = self.ask(partition, &Query::Catalog { from: bucket }, deadline).await?.0;
        Ok(page.into_iter().find(|entry| entry.id == bucket).and_then(|entry| entry.name))
    }

    /// Store a bucket's name and owner. [`Error::NotOpen`] if the partition does not have the bucket. Needs level 6.
    #[runtime::boxed]
    pub async fn name_bucket(&self, partition: GroupId, bucket: BucketId, name: BucketName, deadline: Instant) -> Result<(), Error> {
        self.command(partition, &Command::NameBucket { bucket, name }, deadline).await
    }

    /// The partition's unconfirmed restore.
    #[runtime::boxed]
    pub async fn restore_mark(&self, partition: GroupId, deadline: Instant) -> Result<Option<RestoreMark>, Error> {
        Ok(self.ask(partition, &Query::RestoreMark, deadline).await?.0)
    }

    /// One step of confirming a restore; true after the last. [`Error::StaleAttempt`] if its recovery number is higher than this one.
    #[runtime::boxed]
    pub async fn confirm_restore(&self, partition: GroupId, recovery_number: u64, deadline: Instant) -> Result<bool, Error> {
        self.command(partition, &Command::ConfirmRestore { recovery_number }, deadline).await
    }
}
