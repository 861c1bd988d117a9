//! The client's methods for the version ids of level 8. All need that level.
//!
//! A *foreign id* is the id that an imported version has in the store that it came from. Clients see it in place of the version's own.

use futures::future::try_join_all;
use protocol::{BucketId, GroupId, RankedId, Revision, VersionId};
use runtime::time::Instant;
use std::collections::BTreeMap;

use super::{Client, batches_of, owner_of};
use crate::client::batches::KeyBatches;
use crate::format::commands::Query;
use crate::format::extra::Naming;
use crate::machine::events::Event;
use crate::machine::naming::ASKED_MAX;
use crate::{BucketRef, Error, FoundVersion, Walks};

impl Client {
    /// The same client, whose new versions get ids that are unique in their bucket. A replica keeps `foreign_id`, if it is new. It is
    /// refused unless it has an alias, and its name is [`crate::alias_of`] that id.
    pub fn with_unique_ids(self, foreign_id: Option<String>) -> Client {
        Client { naming: Naming { is_keyed: true, foreign_id }, ..self }
    }

    /// [`Client::get_seen`], with the version's foreign id.
    #[runtime::boxed]
    pub async fn get_with_foreign_id(
        &self,
        bucket: &BucketRef,
        key: &str,
        version: Option<VersionId>,
        deadline: Instant,
    ) -> Result<((FoundVersion, Option<String>), Revision), Error> {
        let query = Query::GetWithForeignId { bucket: bucket.id, key: key.to_owned(), version };
        self.ask_seen(owner_of(bucket, key)?, &query, deadline).await
    }

    /// The foreign ids of those of `versions` that exist and have one, by key and own id.
    #[runtime::boxed]
    pub async fn foreign_ids(
        &self,
        bucket: &BucketRef,
        versions: Vec<(String, RankedId)>,
        deadline: Instant,
    ) -> Result<BTreeMap<(String, RankedId), String>, Error> {
        let (walks, mut asking) = (self.walks(), Vec::new());
        for batches in batches_of(bucket, &versions, runtime::shrinkable("foreign-id-batch", ASKED_MAX, 2))? {
            asking.push(foreign_ids_in(&walks, bucket.id, &versions, batches, deadline));
        }
        Ok(try_join_all(asking).await?.into_iter().flatten().collect())
    }

    /// [`Client::events`], each with the foreign id of its version.
    #[runtime::boxed]
    pub async fn events_with_foreign_ids(
        &self,
        partition: GroupId,
        target: &str,
        deadline: Instant,
    ) -> Result<Vec<(Option<String>, Event)>, Error> {
        self.ask(partition.into(), &Query::EventsWithForeignIds { target: target.to_owned() }, deadline).await
    }
}

/// Those of one lineage.
async fn foreign_ids_in(
    walks: &Walks,
    bucket: BucketId,
    versions: &[(String, RankedId)],
    mut batches: KeyBatches,
    deadline: Instant,
) -> Result<Vec<((String, RankedId), String)>, Error> {
    let mut found = Vec::new();
    while let Some((owner, indexes)) = batches.next_batch() {
        let query = Query::ForeignIds { bucket, versions: indexes.iter().map(|index| versions[*index].clone()).collect() };
        let (ids, range): (Vec<Option<String>>, _) = walks.ask_owner(owner, &query, deadline).await?;
        found.extend(indexes.into_iter().zip(ids).filter_map(|(index, id)| Some((versions[index].clone(), id?))));
        batches.advance(&range);
    }
    Ok(found)
}
