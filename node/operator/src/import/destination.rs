//! This store as an import writes to it: through the S3 port of one node, with a key that exists only for one pass over one bucket.
//!
//! Always holds: the key's secret is never shown. A bucket accepts one import at a time, so a slow pass cannot undo a later one.

use super::obstacle::{Attempt, ImportObstacle, retry};
use crate::operator::{Error, Operator};
use access::AccountId;
use control::rows::replication::{EXPORT_LABEL_END, SenderKind};
use control::{BucketView, Holder};
use futures::TryFutureExt;
use gateway::replication_setting::{accept, finish_import, withdraw};
use http::Method;
use protocol::NodeId;
use protocol::encryption::DEFAULT_KEY;
use remote::{Client, Credentials, Endpoint, Request};
use runtime::time::now;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::time::Duration;

/// The label of a key goes on with its bucket. Those of earlier releases end here.
const LABEL: &str = gateway::admin::IMPORT_KEY_LABEL;
const LABEL_BYTES_MAX: usize = 64;
pub(super) const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct ImportDestination<'a> {
    pub operator: &'a Operator,
    pub account: AccountId,
    /// `None` if the import sends no S3 request here.
    access_key: Option<String>,
    endpoint: Endpoint,
    pub client: Client,
    pub metadata: metadata::Client,
    /// The names of the encryption keys that a copy can get.
    pub encryption_keys: BTreeSet<String>,
    /// Its keys are labelled so that a finished import does not bar them.
    pub brings_export: bool,
}

impl<'a> ImportDestination<'a> {
    /// `node` must run on this machine. S3 requests need [`Self::issue_key`] first.
    #[runtime::boxed(?Send)]
    pub(super) async fn open(operator: &'a Operator, node: NodeId, account: Option<&str>) -> Result<Self, Error> {
        let no_port = |why: String| Error::Invalid(format!("{why}. Start node {node}, or run this command on another node"));
        let port = operator.s3_port(node, now() + REPLY_TIMEOUT).await.map_err(no_port)?;
        let (account, metadata) =
            (operator.account_id(account, now() + REPLY_TIMEOUT).await?, operator.metadata_writer(now() + REPLY_TIMEOUT).await?);
        let endpoint = port.endpoint(Credentials { access_key: "unused".into(), secret_key: "unused".into(), session_token: None });
        let client = Client::pinned(&endpoint).map_err(|error| no_port(error.to_string()))?;
        let ring = operator.key_ring(now() + REPLY_TIMEOUT).await?;
        // The first request that needs the default key creates it.
        let encryption_keys = ring.keys.into_iter().map(|(name, _)| name).chain([DEFAULT_KEY.to_owned()]).collect();
        Ok(ImportDestination { operator, account, access_key: None, endpoint, client, metadata, encryption_keys, brings_export: false })
    }

    /// Creates a key of the account's root for a pass over this bucket. [`Self::remove_own_key`] removes it.
    #[runtime::boxed(?Send)]
    pub(super) async fn issue_key(&mut self, bucket: &str) -> Result<(), Error> {
        let account = self.account;
        let label = if self.brings_export { export_label(bucket) } else { label(bucket) };
        let new = self.operator.issue_key(&label, |_| Holder::Root(account), now() + REPLY_TIMEOUT).await?;
        self.access_key = Some(new.identity.access_key.clone());
        let credentials = Credentials { access_key: new.identity.access_key, secret_key: new.secret_key, session_token: None };
        self.client = Client::pinned(&Endpoint { credentials, ..self.endpoint.clone() }).expect("only its keys have changed").patient();
        Ok(())
    }

    /// Removes the keys of other passes over this bucket, whenever those were killed. With `also_unnamed`, also those that name no bucket.
    pub(super) async fn remove_other_keys(&self, bucket: &str, also_unnamed: bool) -> Attempt<()> {
        let labels = [label(bucket), export_label(bucket)];
        for identity in self.operator.control().identities(now() + REPLY_TIMEOUT).await.map_err(ImportObstacle::failed)? {
            let is_left = labels.contains(&identity.name) || (also_unnamed && identity.name == LABEL);
            if is_left && self.access_key.as_ref() != Some(&identity.access_key) {
                self.remove_key(&identity.access_key).await.map_err(ImportObstacle::failed)?;
            }
        }
        Ok(())
    }

    /// The bucket of this name, if it exists. Fails if it is another account's.
    pub(super) async fn find(&self, name: &str) -> Attempt<Option<BucketView>> {
        match self.operator.control().bucket_view_now(name, now() + REPLY_TIMEOUT).await {
            Ok(view) if view.owner() == self.account => Ok(Some(view)),
            Ok(view) => Err(ImportObstacle::Failed(format!("it exists here in account {}: name that with --account", view.owner()))),
            Err(control::Error::NoSuchBucket) => Ok(None),
            Err(error) => Err(ImportObstacle::failed(error)),
        }
    }

    /// Whether the bucket is known to exist, in any account.
    pub(super) async fn has(&self, name: &str) -> bool {
        self.operator.control().bucket_view_now(name, now() + REPLY_TIMEOUT).await.is_ok()
    }

    pub(super) async fn create(&self, name: &str) -> Attempt<BucketView> {
        let created = retry(|| self.client.send(Request::new(Method::PUT, name, "")).map_err(ImportObstacle::Here)).await;
        // A retry may have met the bucket that the first try created.
        self.find(name).await?.ok_or_else(|| created.err().unwrap_or_else(|| ImportObstacle::failed("it was deleted here meanwhile")))
    }

    /// Lets this import write into the bucket, and no other.
    pub(super) async fn take_over(&self, view: &BucketView) -> Attempt<()> {
        let (control, name) = (self.operator.control(), &view.bucket.name);
        for other in view.access.replication.iter().flat_map(|row| &row.senders).filter(|sender| sender.kind == SenderKind::Import) {
            withdraw(control, &self.metadata, name, &other.access_key).await.map_err(ImportObstacle::failed)?;
        }
        let access_key = self.access_key.as_deref().expect("an import that writes has a key");
        accept(control, &self.metadata, name, access_key, SenderKind::Import).await.map_err(ImportObstacle::failed)
    }

    /// Undoes [`Self::take_over`], if that happened.
    pub(super) async fn release(&self, name: &str) -> Attempt<()> {
        let (Some(access_key), Some(view)) = (&self.access_key, self.find(name).await?) else { return Ok(()) };
        if view.access.replication.as_ref().is_some_and(|row| row.accepts(access_key, SenderKind::Import)) {
            withdraw(self.operator.control(), &self.metadata, name, access_key).await.map_err(ImportObstacle::failed)?;
        }
        Ok(())
    }

    /// No import writes into the bucket afterwards.
    pub(super) async fn finish(&self, name: &str) -> Attempt<()> {
        finish_import(self.operator.control(), &self.metadata, name).await.map_err(ImportObstacle::failed)
    }

    #[runtime::boxed(?Send)]
    pub(super) async fn remove_own_key(&mut self) -> Result<(), Error> {
        let Some(key) = self.access_key.take() else { return Ok(()) };
        let stays = |error| {
            Error::Incomplete(format!("the import's temporary key may still exist: {error}. Run `keepstone access-key remove {key}`"))
        };
        self.remove_key(&key).await.map_err(stays)
    }

    async fn remove_key(&self, access_key: &str) -> Result<(), control::Error> {
        match self.operator.remove_identity(access_key, now() + REPLY_TIMEOUT).await {
            Err(control::Error::NoSuchIdentity) => Ok(()),
            other => other,
        }
    }
}

fn export_label(bucket: &str) -> String {
    format!("{LABEL} #{}{EXPORT_LABEL_END}", hex::encode(&Sha256::digest(bucket)[..12]))
}

fn label(bucket: &str) -> String {
    let named = format!("{LABEL} {}", bucket.escape_default());
    if named.len() <= LABEL_BYTES_MAX { named } else { format!("{LABEL} #{}", hex::encode(&Sha256::digest(bucket)[..16])) }
}
