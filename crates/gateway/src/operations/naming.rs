//! Version ids: new ones are unique in their bucket, and an imported version shows the id that it had at its source.

use super::{Operations, partition_deadline};
use crate::error;
use crate::values::version;
use metadata::{BucketRef, Client, Error, FoundVersion, ListedVersion, Terms, VersionPage, VersionQuery};
use protocol::{RankedId, Revision, VersionId};
use runtime::time::Instant;
use s3s::S3Result;
use std::collections::BTreeMap;

/// By key and own id.
pub(super) type ForeignIds = BTreeMap<(String, RankedId), String>;

impl Operations {
    /// The client for a command with `terms`.
    pub(super) fn client_with(&self, terms: Terms) -> Client {
        self.cluster.metadata.with(terms).with_unique_ids(self.permit.sender().and_then(|sender| sender.foreign_id.clone()))
    }

    /// A version with its foreign id, and the last revision that the read saw.
    pub(super) async fn fetch_version(
        &self,
        bucket: &BucketRef,
        key: &str,
        id: Option<VersionId>,
        deadline: Instant,
    ) -> Result<((FoundVersion, Option<String>), Revision), Error> {
        self.cluster.metadata.get_with_foreign_id(bucket, key, id, deadline).await
    }

    /// The id that clients see for the version of `key` that a command has named `id` in its reply.
    pub(super) async fn fetch_shown_id(&self, bucket: &BucketRef, key: &str, id: VersionId) -> S3Result<String> {
        let foreign_id = match id {
            VersionId::Ranked(own) if !own.is_old() => {
                let found = self.cluster.metadata.foreign_ids(bucket, vec![(key.to_owned(), own)], partition_deadline()).await;
                found.map_err(error::of_metadata)?.into_values().next()
            }
            _ => None,
        };
        Ok(foreign_id.unwrap_or_else(|| version::shown(bucket.id, id)))
    }

    /// The page behind a client's version id marker, and the foreign ids of its entries.
    pub(super) async fn fetch_version_page(
        &self,
        bucket: &BucketRef,
        query: VersionQuery,
        marker: Option<VersionId>,
        deadline: Instant,
    ) -> Result<(VersionPage, ForeignIds), Error> {
        let metadata = &self.cluster.metadata;
        let after = match marker {
            // In this form the partition also looks for a foreign id with these digits.
            Some(VersionId::Numbered(revision)) => Some(VersionId::Ranked(RankedId::of_revision(bucket.id, revision))),
            _ => marker,
        };
        let page = metadata.list_versions_after(bucket, query, after, deadline).await?;
        let imported = |entry: &ListedVersion| {
            entry.version(bucket.id).filter(|(_, _, facts)| facts.has_alias).map(|(key, _, facts)| (key.to_owned(), facts.id))
        };
        let asked: Vec<(String, RankedId)> = page.entries.iter().filter_map(imported).collect();
        let foreign_ids = metadata.foreign_ids(bucket, asked, deadline).await?;
        Ok((page, foreign_ids))
    }
}
