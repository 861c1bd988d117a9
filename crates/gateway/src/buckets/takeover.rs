//! Gives a bucket the settings that it had in another cluster, by the steps that S3 requests take. The caller is an operator, so no
//! permission is checked.

use super::replication::part_of;
use super::{REPLY_TIMEOUT, Steps, reference};
use crate::buckets::logging::Logging;
use crate::error;
use crate::replication::configuration;
use access::AccountId;
use control::rows::replication::ReplicationChange;
use control::{AccessPart, Bucket, BucketAccess, Tags};
use keys::remotes::RemoteKind;
use protocol::{BucketId, Lifecycle, Versioning, wire};
use runtime::time::now;
use s3s::dto::ReplicationConfiguration;
use s3s::{S3Error, S3Result, s3_error};

/// One change of a bucket. Each can be repeated, except `Create`.
#[derive(Clone, Debug)]
pub enum BucketChange {
    /// A private bucket without settings.
    Create,
    /// Prepares it for replication rules.
    Rank,
    Versioning(Versioning),
    Access(AccessPart),
    Tags(Tags),
    Lifecycle(Lifecycle),
    /// The target bucket must exist by then.
    Logging(LogSetting),
    /// The remotes must exist by then.
    Links(LinkRules),
}

/// Where a bucket's access logs go.
#[derive(Clone, Debug)]
pub struct LogSetting(Logging);

/// A bucket's replication configuration.
#[derive(Clone, PartialEq, Debug)]
pub struct LinkRules(ReplicationConfiguration);

impl LogSetting {
    /// `None` if the bucket is not logged.
    pub fn of(access: &BucketAccess) -> Option<LogSetting> {
        wire::decode(access.logging.as_deref()?).ok().map(LogSetting)
    }

    /// The name of the bucket that gets the logs, and its incarnation in the cluster that the setting is from.
    pub fn target(&self) -> (&str, BucketId) {
        (&self.0.target, self.0.target_id)
    }

    /// The stored form, for the incarnation `target_id`.
    pub fn encode(&self, target_id: BucketId) -> Vec<u8> {
        wire::encode(&Logging { target_id, ..self.0.clone() })
    }
}

impl LinkRules {
    /// The bucket's rules for the remotes whose names `keep` accepts; `None` if there are none. Fails if they cannot be read.
    pub fn of(access: &BucketAccess, keep: impl Fn(&str) -> bool) -> Result<Option<LinkRules>, String> {
        let Some(mut document) = configuration::document_of(access).map_err(|error| text_of(&error))? else { return Ok(None) };
        document.rules.retain(|rule| rule.destination.bucket.rsplit(':').next().is_some_and(&keep));
        Ok((!document.rules.is_empty()).then_some(LinkRules(document)))
    }
}

impl BucketChange {
    /// Changes the bucket `name`, unless another account than `owner` has it. After an error the change may still take effect.
    #[runtime::boxed]
    pub async fn apply(self, control: &control::Client, metadata: &metadata::Client, name: &str, owner: AccountId) -> Result<(), String> {
        let steps = Steps { control: control.clone(), metadata: metadata.clone() };
        steps.take_over(name, owner, self).await.map_err(|error| text_of(&error))
    }
}

impl Steps {
    async fn take_over(&self, name: &str, owner: AccountId, change: BucketChange) -> S3Result<()> {
        if matches!(change, BucketChange::Create) {
            return self.create(name, owner, &BucketAccess::default(), Vec::new()).await;
        }
        let bucket = self.control.bucket_now(name, now() + REPLY_TIMEOUT).await.map_err(error::of_control)?;
        if AccountId::of_bucket_owner(&bucket.owner) != owner {
            return Err(s3_error!(BucketAlreadyExists, "another account has a bucket of this name now"));
        }
        let bound = Steps { control: self.control.bound_to(bucket.id), metadata: self.metadata.clone() };
        let part = match change {
            BucketChange::Create => unreachable!("it was handled above"),
            BucketChange::Versioning(versioning) => {
                return bound.set_versioning(name, Some(versioning), now() + REPLY_TIMEOUT).await.map(drop);
            }
            BucketChange::Lifecycle(lifecycle) => return bound.set_lifecycle(name, Some(lifecycle), now() + REPLY_TIMEOUT).await.map(drop),
            BucketChange::Tags(tags) => {
                return bound.control.set_bucket_tags(name, tags, now() + REPLY_TIMEOUT).await.map_err(error::of_control);
            }
            BucketChange::Rank => part_of(ReplicationChange::Rank),
            BucketChange::Access(part) => part,
            BucketChange::Logging(setting) => {
                let target = self.control.bucket_now(setting.target().0, now() + REPLY_TIMEOUT).await.map_err(error::of_control)?;
                AccessPart::Logging(Some(setting.encode(target.id)))
            }
            BucketChange::Links(rules) => self.check_links(&bucket, owner, rules).await?,
        };
        self.set_part(&bucket, part).await
    }

    async fn check_links(&self, bucket: &Bucket, owner: AccountId, rules: LinkRules) -> S3Result<AccessPart> {
        let directory = self.control.directory_now(now() + REPLY_TIMEOUT).await.map_err(error::of_control)?;
        let checked = configuration::of_document(rules.0, owner, &directory)?;
        if checked.remotes.values().any(|remote| remote.kind == RemoteKind::Keepstone) {
            self.set_part(bucket, part_of(ReplicationChange::Rank)).await?;
            if self.metadata.has_old_rows(&reference(bucket), now() + REPLY_TIMEOUT).await.map_err(error::of_metadata)? {
                let why =
                    "it has versions from before replication, so its remotes must be checked: put its rules with PutBucketReplication";
                return Err(s3_error!(InvalidRequest, "{why}"));
            }
        }
        Ok(part_of(ReplicationChange::set_rules(checked.encoded, checked.remotes.into_keys().collect(), &directory)))
    }

    async fn set_part(&self, bucket: &Bucket, part: AccessPart) -> S3Result<()> {
        let view = self.control.set_bucket_access(&bucket.name, bucket.id, part, now() + REPLY_TIMEOUT).await.map_err(error::of_control)?;
        self.finish_spreading(view).await
    }
}

fn text_of(error: &S3Error) -> String {
    error.message().unwrap_or(error.code().as_str()).to_owned()
}
