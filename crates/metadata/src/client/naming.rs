//! The client's methods for the version ids of level 8. All need that level.
//!
//! A *foreign id* is the id that an imported version has in the store that it came from. Clients see it in place of the version's own.

use futures::future::try_join_all;
use protocol::{GroupId, RankedId, Revision, VersionId};
use runtime::time::Instant;
use std::collections::BTreeMap;

use super::{Client, partition_of};
use crate::commands::Query;
use crate::events::Event;
use crate::extra::Naming;
use crate::naming::ASKED_MAX;
use crate::{BucketRef, Error, FoundVersion};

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
        self.ask_seen(partition_of(bucket, key)?, &query, deadline).await
    }

    /// The foreign ids of those of `versions` that exist and have one, by key and own id.
    #[runtime::boxed]
    pub async fn foreign_ids(
        &self,
        bucket: &BucketRef,
        versions: Vec<(String, RankedId)>,
        deadline: Instant,
    ) -> Result<BTreeMap<(String, RankedId), String>, Error> {
        let mut by_group: BTreeMap<GroupId, Vec<(String, RankedId)>> = BTreeMap::new();
        for version in versions {
            by_group.entry(partition_of(bucket, &version.0)?).or_default().push(version);
        }
        let mut asking = Vec::new();
        for (group, versions) in &by_group {
            for chunk in versions.chunks(runtime::shrinkable("foreign-id-batch", ASKED_MAX, 2)) {
                let query = Query::ForeignIds { bucket: bucket.id, versions: chunk.to_vec() };
                asking.push(async move { self.ask::<Vec<Option<String>>>(*group, &query, deadline).await });
            }
        }
        let answers = try_join_all(asking).await?;
        let found = by_group.into_values().flatten().zip(answers.into_iter().flatten());
        Ok(found.filter_map(|(version, foreign_id)| Some((version, foreign_id?))).collect())
    }

    /// [`Client::events`], each with the foreign id of its version.
    #[runtime::boxed]
    pub async fn events_with_foreign_ids(
        &self,
        partition: GroupId,
        target: &str,
        deadline: Instant,
    ) -> Result<Vec<(Option<String>, Event)>, Error> {
        self.ask(partition, &Query::EventsWithForeignIds { target: target.to_owned() }, deadline).await
    }
}
