//! PutBucketReplication, its Get and Delete, and the header `x-amz-replication-status`.
//!
//! Always holds: a rule sends only what its author could read, and only to a remote of the bucket's account that its author may write.

use super::unset::not_set;
use super::{Operations, REPLY_TIMEOUT, reference};
use crate::buckets::replication::part_of;
use crate::documents::xml_text;
use crate::error;
use crate::replication::configuration;
use control::BucketView;
use control::rows::replication::ReplicationChange;
use http::{HeaderMap, HeaderName, HeaderValue};
use keys::remotes::{Remote, RemoteKind};
use metadata::replication::ReplicationStatus;
use remote::replica::{ProbeAnswer, probe};
use runtime::time::now;
use s3s::dto::{DeleteBucketReplicationInput, DeleteBucketReplicationOutput, GetBucketReplicationInput, GetBucketReplicationOutput};
use s3s::dto::{PutBucketReplicationInput, PutBucketReplicationOutput};
use s3s::{S3Request, S3Response, S3Result, s3_error};
use std::time::Duration;

/// The longest wait for a new destination.
const PROBE_WAIT: Duration = Duration::from_secs(5);

impl Operations {
    pub(super) async fn put_bucket_replication(
        &self,
        req: S3Request<PutBucketReplicationInput>,
    ) -> S3Result<S3Response<PutBucketReplicationOutput>> {
        let (input, control) = (req.input, &self.cluster.control);
        let view = self.present_access(&input.bucket, now() + REPLY_TIMEOUT).await?;
        if !view.keeps_versions() {
            return Err(s3_error!(InvalidRequest, "Versioning must be 'Enabled' on the bucket to apply a replication configuration"));
        }
        let directory = control.directory_now(now() + REPLY_TIMEOUT).await.map_err(error::of_control)?;
        let checked = configuration::of_document(input.replication_configuration, view.owner(), &directory)?;
        if !checked.rules.rules.iter().all(|rule| self.permit.may_read_all(&view, &rule.prefix)) {
            return Err(s3_error!(
                AccessDenied,
                "Access Denied: the caller must be allowed to read every version under each rule's prefix."
            ));
        }
        for rule in &checked.rules.rules {
            let name = remote_name(&rule.remote);
            if !self.permit.may_write_remote(&view, name, &rule.prefix) {
                return Err(s3_error!(
                    AccessDenied,
                    "Access Denied: the caller must belong to the bucket's account, and have s3:PutObject on arn:aws:s3:::{name}/*."
                ));
            }
        }
        for (row, remote) in &checked.remotes {
            if !view.access.replication.as_ref().is_some_and(|known| known.remotes.contains(row)) {
                self.check_destination(&view, row, remote).await?;
            }
        }
        self.change_replication(&view, ReplicationChange::set_rules(checked.encoded, checked.remotes.into_keys().collect(), &directory))
            .await?;
        Ok(S3Response::new(PutBucketReplicationOutput::default()))
    }

    pub(super) async fn get_bucket_replication(
        &self,
        req: S3Request<GetBucketReplicationInput>,
    ) -> S3Result<S3Response<GetBucketReplicationOutput>> {
        let name = &req.input.bucket;
        let view = self.present_access(name, now() + REPLY_TIMEOUT).await?;
        let replication_configuration = configuration::document_of(&view.access)?.map(xml_text::fit_element);
        if view.access.replication.is_some() {
            self.buckets.finish_spreading(view).await?;
        }
        if replication_configuration.is_none() {
            return Err(not_set(name, "ReplicationConfigurationNotFoundError", "The replication configuration was not found"));
        }
        Ok(S3Response::new(GetBucketReplicationOutput { replication_configuration }))
    }

    pub(super) async fn delete_bucket_replication(
        &self,
        req: S3Request<DeleteBucketReplicationInput>,
    ) -> S3Result<S3Response<DeleteBucketReplicationOutput>> {
        let view = self.present_access(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        // Removing what was never set ranks no bucket.
        if view.access.replication.is_some() {
            self.change_replication(&view, ReplicationChange::RemoveRules).await?;
        }
        Ok(S3Response::new(DeleteBucketReplicationOutput::default()))
    }

    async fn change_replication(&self, view: &BucketView, change: ReplicationChange) -> S3Result<()> {
        self.buckets.spread(&view.bucket.name, view.bucket.id, part_of(change)).await
    }

    /// Refuse a new link that cannot work. A remote that is away passes, unless the order of versions depends on its answer.
    async fn check_destination(&self, view: &BucketView, row: &str, remote: &Remote) -> S3Result<()> {
        let name = remote_name(row);
        let refuse = |why: &str| Err(s3_error!(InvalidRequest, "The destination {name} cannot be used: {why}."));
        let asked = self.fetch_destination(remote).await;
        // Only the log says why: the address is the operator's.
        let asked =
            asked.inspect_err(|error| tracing::warn!(remote = row, %error, "the remote of a new replication rule cannot be probed")).ok();
        match asked {
            Some((false, _)) if remote.kind != RemoteKind::Unversioned => return refuse("its bucket must have versioning enabled"),
            Some((_, Some(peer))) if (peer.cluster, peer.bucket) == (self.cluster.secret_keys.cluster().0, view.bucket.id.0) => {
                return refuse("it is this bucket itself");
            }
            _ if remote.kind != RemoteKind::Keepstone => return Ok(()),
            Some((_, peer)) if !peer.is_some_and(|peer| peer.accepted) => {
                return refuse("it takes no replicas from the remote's key until its operator runs `keepstone replication accept`");
            }
            Some((_, Some(peer))) if !peer.has_old_rows => return Ok(()),
            _ => {}
        }
        // Until the bucket is ranked, any write may add such a version.
        self.change_replication(view, ReplicationChange::Rank).await?;
        if !self.cluster.metadata.has_old_rows(&reference(&view.bucket), now() + REPLY_TIMEOUT).await.map_err(error::of_metadata)? {
            return Ok(());
        }
        if asked.is_none() {
            return Err(s3_error!(
                ServiceUnavailable,
                "The destination {name} cannot be checked, so no rule was changed. The node's log says why."
            ));
        }
        refuse("both buckets have versions from before replication, which have no common order. Replicate into an empty bucket")
    }

    /// Whether its versioning is enabled, and what it says if it is a Keepstone.
    async fn fetch_destination(&self, remote: &Remote) -> Result<(bool, Option<ProbeAnswer>), String> {
        let bucket = remote.open(&self.cluster.secret_keys).map_err(|error| error.to_string())?;
        let asked = runtime::time::timeout(PROBE_WAIT, futures::future::try_join(bucket.is_versioned(), probe(&bucket))).await;
        asked.map_err(|_| "it did not answer in time".to_owned())?.map_err(|error| error.to_string())
    }

    /// The status of a version that this request has made, by the rules that the request saw. HEAD has the partition's word.
    pub(super) fn status_of_new(&self, bucket: &str, key: &str, tags: &[(String, String)]) -> HeaderMap {
        if self.permit.replica().is_some_and(|replica| !replica.import) {
            return status_header(Some(ReplicationStatus::Replica));
        }
        let Some(view) = self.permit.held(bucket) else { return HeaderMap::new() };
        let rules = configuration::rules_of(&view.access).unwrap_or_default();
        status_header(rules.matches(key, Some(tags)).then_some(ReplicationStatus::Pending))
    }
}

fn remote_name(row: &str) -> &str {
    row.rsplit('/').next().unwrap_or(row)
}

/// Nothing for a version that no rule covers.
pub(super) fn status_header(status: Option<ReplicationStatus>) -> HeaderMap {
    HeaderMap::from_iter(
        status.map(|status| (HeaderName::from_static("x-amz-replication-status"), HeaderValue::from_static(status.as_str()))),
    )
}
