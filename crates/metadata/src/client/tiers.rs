//! The calls about [access tiers](crate::machine::tiers). They are safe to repeat, and need level 8.

use protocol::{ClassName, DeletionToken, GroupId, Record};
use runtime::time::Instant;

use super::partition_of;
use crate::client::batches::KeyBatches;
use crate::error::malformed;
use crate::format::commands::{Command, Query};
use crate::format::keys;
use crate::machine::tiers::{DueTiers, TierClock, TierRules, VERSIONS_MAX, is_tiered};
use crate::{BucketRef, ClassedPage, Error, Extra, Position, StoredPosition, Walks};

impl Walks {
    /// The lineage and the row by which a note names a version that was read. `None` unless it [is tiered](is_tiered).
    pub fn locate_read(bucket: &BucketRef, key: &str, record: &Record, extra: &Extra) -> Option<(GroupId, Vec<u8>)> {
        let partition = is_tiered(extra.class, record.bytes).then(|| partition_of(bucket, key).ok())??;
        Some((partition, keys::version(bucket.id, key, extra.ranked_id(bucket.id, record.revision))))
    }

    /// Note that these versions were read: at most 256 rows from [`Self::locate_read`]. A version that has a note of this day, from
    /// any gateway, is in no command.
    #[runtime::boxed]
    pub async fn note_reads(&self, partition: GroupId, read: Vec<Vec<u8>>, clock: TierClock, deadline: Instant) -> Result<(), Error> {
        let position = |row: &Vec<u8>| Some(Position::new(keys::bucket_in(row)?, keys::split(row)?.0));
        let positions: Option<_> = read.iter().enumerate().map(|(index, row)| Some((position(row)?, index))).collect();
        let mut batches = KeyBatches::new(partition, positions.ok_or_else(|| malformed("only rows of versions are read"))?, VERSIONS_MAX);
        while let Some((owner, indexes)) = batches.next_batch() {
            let query = Query::UnnotedReads { read: indexes.into_iter().map(|index| read[index].clone()).collect(), clock };
            let (read, mut range): (Vec<Vec<u8>>, _) = self.ask_owner(owner, &query, deadline).await?;
            if !read.is_empty() {
                range = range.intersection(&self.tell_owner::<()>(owner, &Command::NoteReads { read, clock }, deadline).await?.1);
            }
            batches.advance(&range);
        }
        Ok(())
    }

    /// A page of the versions whose tier is to change, or whose days are to begin. An empty `from` begins the search.
    #[runtime::boxed]
    pub async fn tiers_due(&self, partition: GroupId, from: Vec<u8>, rules: TierRules, deadline: Instant) -> Result<DueTiers, Error> {
        Ok(self.ask(partition, &Query::TiersDue { from, rules }, deadline).await?.0)
    }

    /// Make the changes that are still due in one such page.
    #[runtime::boxed]
    pub async fn retier(
        &self,
        _token: DeletionToken,
        partition: GroupId,
        found: Vec<Vec<u8>>,
        rules: TierRules,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.command(partition, &Command::Retier { found, rules }, deadline).await
    }

    /// As [`classed`](Self::classed), but a version in a cold tier has the class that it is stored like. A locked one gets
    /// none of the classes in `weaker`.
    #[runtime::boxed]
    pub async fn tiered(
        &self,
        partition: GroupId,
        from: StoredPosition,
        blobs_max: u32,
        weaker: Vec<ClassName>,
        deadline: Instant,
    ) -> Result<ClassedPage, Error> {
        Ok(self.ask(partition, &Query::Tiered { from, blobs_max, weaker }, deadline).await?.0)
    }
}
