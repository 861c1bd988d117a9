//! The client's methods for ranked buckets, and for version ids that only they have.

use protocol::{RankedId, Revision, VersionId};
use runtime::time::Instant;

use super::{Client, CommandOutcome, capped, check_partitions, enough};
use crate::client::borders::ListedKeys;
use crate::client::merge;
use crate::format::commands::{Command, Page, Query};
use crate::{BucketRef, Error, ListedVersion, Lock, Partitions, Range, TaggedVersion, VersionPage, VersionQuery, Visit};

impl Client {
    /// Make the bucket ranked in each partition under `attempt`, for good, and say whether it takes replicas and imports from now on. The
    /// first `seed` stays; it must be random. Needs level 6.
    #[runtime::boxed]
    pub async fn set_ranked(&self, bucket: &BucketRef, attempt: u64, seed: u64, accepts: bool, deadline: Instant) -> Result<(), Error> {
        let _: Vec<()> = self.everywhere(bucket, deadline, |_| Command::SetRanked { bucket: bucket.id, attempt, seed, accepts }).await?;
        Ok(())
    }

    /// Whether the bucket may hold versions that were written here without a rank. Needs level 6.
    #[runtime::boxed]
    pub async fn has_old_rows(&self, bucket: &BucketRef, deadline: Instant) -> Result<bool, Error> {
        let query = &Query::HasOldRows { bucket: bucket.id };
        let ask = |visit: Visit| async move { visit.walks.ask::<bool>(visit.partition, query, deadline).await.map(|(answer, _)| answer) };
        let answers = Partitions::of_bucket(&self.walks(), bucket).try_cover(ask).await?;
        Ok(answers.contains(&true))
    }

    /// Merge tags and lock into the version that [`crate::Terms::replica`] names. Fails with [`Error::NoSuchVersion`] if that is missing,
    /// and with [`Error::Locked`] if neither retention includes the other.
    #[runtime::boxed]
    pub async fn merge_replica(
        &self,
        bucket: &BucketRef,
        key: &str,
        tags: Vec<(String, String)>,
        lock: Lock,
        deadline: Instant,
    ) -> CommandOutcome<TaggedVersion> {
        self.amend(bucket, key, &Command::MergeReplica { bucket: bucket.id, key: key.to_string(), tags, lock }, deadline).await
    }

    /// [`Client::list_versions`] for any bucket. `after` takes the place of [`VersionQuery::after_version`], and need not exist any more.
    /// If it is the null version or an alias, and that is gone, the listing repeats the versions of the key rather than skip any.
    #[runtime::boxed]
    pub async fn list_versions_after(
        &self,
        bucket: &BucketRef,
        query: VersionQuery,
        after: Option<VersionId>,
        deadline: Instant,
    ) -> Result<VersionPage, Error> {
        check_partitions(bucket)?;
        let after = match (&query.after_key, after) {
            (Some(key), Some(VersionId::Null | VersionId::Alias(_))) => {
                let (found, _) = self.get_seen(bucket, key, after, deadline).await?;
                let revision = found.version.map_or(Revision(u64::MAX), |version| version.revision());
                Some(found.extra.ranked.map_or(VersionId::Numbered(revision), |facts| VersionId::Ranked(facts.id)))
            }
            _ => after,
        };
        let (prefix, delimiter) = (&query.prefix, query.delimiter.as_deref());
        let listed =
            ListedKeys { bucket: bucket.id, prefix, delimiter, after: query.after_key.as_deref(), passed: None, may_end_empty: false };
        let fetch = |index: usize, first: String, position: merge::Position, max| {
            let (after_key, after) = match position.after {
                Some((key, place)) => (Some(key), place.map(version_at)),
                None => (query.after_key.clone(), after),
            };
            self.fetch_versions(bucket, (index, first), VersionQuery { max, after_key, ..query.clone() }, after, deadline)
        };
        let page = listed.page(bucket.partitions.len(), capped(query.max), enough(deadline), fetch).await?;
        Ok(VersionPage { entries: page.entries, truncated: page.truncated })
    }

    async fn fetch_versions(
        &self,
        bucket: &BucketRef,
        (index, first): (usize, String),
        query: VersionQuery,
        after: Option<VersionId>,
        deadline: Instant,
    ) -> Result<(Page<ListedVersion>, Range), Error> {
        let after_version = match after {
            Some(VersionId::Ranked(after)) => {
                let ranked = Query::ListVersionsAfter { bucket: bucket.id, query, after };
                return self.fetch_lines(bucket, index, first, ranked, deadline).await;
            }
            Some(VersionId::Numbered(revision)) => Some(revision),
            Some(VersionId::Null | VersionId::Alias(_)) | None => None,
        };
        let query = Query::ListVersions { bucket: bucket.id, query: VersionQuery { after_version, ..query } };
        self.fetch_lines(bucket, index, first, query, deadline).await
    }
}

/// The inverse of a [`ListedVersion`]'s place in a merge.
fn version_at(place: u128) -> VersionId {
    let half = |bits: u128| u64::try_from(bits & u128::from(u64::MAX)).expect("masked");
    let id = RankedId { rank: !half(place >> 64), name: half(place) };
    if id.is_old() { VersionId::Numbered(Revision(id.rank)) } else { VersionId::Ranked(id) }
}
