//! Restores a bucket, or the keys under a prefix, to a point in time from its versions.
//!
//! Always holds:
//! - It only adds versions and delete markers, and only while versioning is enabled. So another restore can undo it.
//! - A key that is as it was then is left alone. So a run that was interrupted can be repeated.
//! - Its memory does not grow with the number of keys or versions.

mod rule;
mod versions;

pub use rule::RestoreAction;

use crate::operator::{Error, Operator};
use futures::StreamExt;
use protocol::NodeId;
use remote::{Client, Entry, Fault, Listing};
use rule::KeyHistory;
use runtime::time::{now, sleep, timeout, wall_ms};
use serde::Serialize;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;
use versions::{BucketVersions, retry};

const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// A run that takes longer stops, and is repeated.
const SESSION_S: u64 = 7 * 86_400;
const PROGRESS_EVERY: Duration = Duration::from_secs(5);
/// Versioning is checked before each batch.
const BATCH_KEYS: usize = 250;
const KEYS_AT_ONCE: usize = 8;
const SUSPENDED: &str = "versioning is not enabled, so a restore could replace objects permanently";

/// What to restore, and to when.
#[derive(Clone, Debug)]
pub struct BucketRestore {
    /// The bucket's name.
    pub bucket: String,
    /// Only keys that begin with it are restored.
    pub prefix: String,
    /// Since 1970. Versions are dated in whole seconds, so all of this second count.
    pub time_ms: u64,
    /// Leaves the objects that did not exist then.
    pub keep_new: bool,
    /// Without it, the changes are only reported.
    pub apply: bool,
}

/// A key that differs from what it was.
#[derive(Clone, Debug, Serialize)]
pub struct RestoredKey {
    pub key: String,
    pub action: RestoreAction,
    /// Of the version that is copied or hidden.
    pub version_id: String,
    /// The size of that version.
    pub bytes: u64,
    /// Why the action failed. It may still have taken effect if the store did not answer.
    pub failure: Option<String>,
}

/// Numbers of keys. A key that failed counts only as that.
#[derive(Clone, Copy, Default, Debug, Serialize)]
pub struct RestoreTotals {
    pub unchanged: u64,
    pub undeleted: u64,
    pub reverted: u64,
    pub hidden: u64,
    pub failed: u64,
    /// The size of the versions that are copied.
    pub copied_bytes: u64,
}

/// What a restore reports while it runs.
#[derive(Clone, Copy, Debug)]
pub enum RestoreEvent<'a> {
    /// Once its action has ended.
    Key(&'a RestoredKey),
    /// Every five seconds.
    Progress(RestoreTotals),
    /// Last, if the restore has begun, and also if it then stops early.
    End(RestoreTotals),
}

/// One run of a restore.
struct RestorePass<'a> {
    restore: &'a BucketRestore,
    versions: BucketVersions,
    totals: Mutex<RestoreTotals>,
    observer: &'a (dyn Fn(RestoreEvent<'_>) + Sync),
}

impl BucketRestore {
    /// Works through the S3 port of `node`, which must run on this machine, as the root of the bucket's account. It stores no key.
    /// [`Error::Invalid`] for a time in the future, or unless versioning is enabled. [`Error::Incomplete`] if a key has failed, if the store
    /// stops answering, or once `stop` completes.
    pub async fn run(
        &self,
        operator: &Operator,
        node: NodeId,
        observer: &(dyn Fn(RestoreEvent<'_>) + Sync),
        stop: impl Future<Output = ()>,
    ) -> Result<(), Error> {
        if self.time_ms > wall_ms() {
            return Err(Error::Invalid(format!("that time is in the future: it is {} now", remote::format_time(wall_ms()))));
        }
        let view = operator.control().bucket_view_now(&self.bucket, now() + REPLY_TIMEOUT).await?;
        match view.bucket.versioning {
            protocol::Versioning::Enabled => {}
            protocol::Versioning::Suspended => return Err(Error::Invalid(format!("{SUSPENDED}: enable it first"))),
            protocol::Versioning::Unversioned => {
                return Err(Error::Invalid("the bucket has kept no versions: its versioning is off".into()));
            }
        }
        let no_port = |why: String| Error::Invalid(format!("{why}. Start node {node}, or run this command on another node"));
        let port = operator.s3_port(node, now() + REPLY_TIMEOUT).await.map_err(no_port)?;
        operator.check_store_secret(now() + REPLY_TIMEOUT).await?;
        let credentials = gateway::admin::operator_credentials(operator.secret_keys(), view.owner(), SESSION_S);
        let client = Client::pinned(&port.endpoint(credentials)).map_err(|error| no_port(error.to_string()))?.patient();
        let versions = BucketVersions::new(client.bucket(&self.bucket));
        RestorePass { restore: self, versions, totals: Mutex::default(), observer }.run(stop).await
    }
}

impl RestorePass<'_> {
    async fn run(&self, stop: impl Future<Output = ()>) -> Result<(), Error> {
        let mut stop = std::pin::pin!(stop);
        let outcome = runtime::select! {
            () = &mut stop => Err("it was interrupted".to_owned()),
            outcome = Box::pin(self.walk()) => outcome,
            () = self.show_progress() => unreachable!("it does not end"),
        };
        let _ = timeout(REPLY_TIMEOUT, self.versions.abort_uploads()).await;
        let totals = *self.totals();
        (self.observer)(RestoreEvent::End(totals));
        let why = match outcome {
            Ok(()) if totals.failed == 0 => return Ok(()),
            Ok(()) => format!("{} of its keys failed", totals.failed),
            Err(why) => why,
        };
        let work = if self.restore.apply { "restore" } else { "preview" };
        Err(Error::Incomplete(format!("the {work} is not complete: {why}. Run the same command again to do the rest")))
    }

    /// The error says why it stopped early.
    async fn walk(&self) -> Result<(), String> {
        let bucket = &self.versions.bucket;
        let mut listing = bucket.versions(&self.restore.prefix);
        loop {
            if !retry(|| bucket.is_versioned()).await.map_err(|error| error.to_string())? {
                return Err(SUSPENDED.to_owned());
            }
            let mut batch = Vec::new();
            while batch.len() < BATCH_KEYS {
                let Some(history) = self.next_history(&mut listing).await.map_err(|error| error.to_string())? else { break };
                match history.step(self.restore.keep_new) {
                    Some((action, version)) => batch.push(self.restore_key(action, version.clone(), history.current.clone())),
                    None => self.totals().unchanged += 1,
                }
            }
            if batch.is_empty() {
                return Ok(());
            }
            // Those that have begun are awaited even after an obstacle, so that each change is reported.
            let (mut waiting, mut running, mut obstacle) = (batch.into_iter(), futures::stream::FuturesUnordered::new(), None);
            running.extend(waiting.by_ref().take(KEYS_AT_ONCE));
            while let Some(outcome) = running.next().await {
                obstacle = obstacle.or(outcome.err());
                running.extend(waiting.next().filter(|_| obstacle.is_none()));
            }
            obstacle.map_or(Ok(()), Err)?;
        }
    }

    async fn next_history(&self, listing: &mut Listing) -> Result<Option<KeyHistory>, remote::Error> {
        let Some(current) = listing.next().await? else { return Ok(None) };
        let mut history = KeyHistory::new(current, self.restore.time_ms);
        while listing.peek().await?.is_some_and(|entry| entry.key == history.current.key) {
            history.add(listing.next().await?.expect("it was just seen"));
        }
        Ok(Some(history))
    }

    /// Fails only if other keys would fail too.
    async fn restore_key(&self, action: RestoreAction, version: Entry, current: Entry) -> Result<(), String> {
        let is_same = if action == RestoreAction::Revert { self.versions.hold_the_same(&version, &current).await } else { Ok(false) };
        let outcome = match is_same {
            Ok(true) => {
                self.totals().unchanged += 1;
                return Ok(());
            }
            Ok(false) if !self.restore.apply => Ok(true),
            Ok(false) if action == RestoreAction::Hide => self.versions.hide(&current).await,
            Ok(false) => self.versions.copy(&version, &current).await,
            Err(error) => Err(error),
        };
        let Entry { key, version_id, size: bytes, .. } = version;
        let failure = outcome.as_ref().err().map(explain);
        self.report(&RestoredKey { key, action, version_id: version_id.unwrap_or_default(), bytes, failure });
        match outcome {
            Ok(false) => Err(SUSPENDED.to_owned()),
            Err(error) if stops_all(&error) => Err(error.to_string()),
            _ => Ok(()),
        }
    }

    fn report(&self, restored: &RestoredKey) {
        (self.observer)(RestoreEvent::Key(restored));
        let mut totals = self.totals();
        match restored.action {
            _ if restored.failure.is_some() => totals.failed += 1,
            RestoreAction::Undelete => totals.undeleted += 1,
            RestoreAction::Revert => totals.reverted += 1,
            RestoreAction::Hide => totals.hidden += 1,
        }
        if restored.failure.is_none() && restored.action != RestoreAction::Hide {
            totals.copied_bytes += restored.bytes;
        }
    }

    async fn show_progress(&self) {
        loop {
            sleep(PROGRESS_EVERY).await;
            let totals = *self.totals();
            (self.observer)(RestoreEvent::Progress(totals));
        }
    }

    fn totals(&self) -> MutexGuard<'_, RestoreTotals> {
        self.totals.lock().expect("nothing panics under this lock")
    }
}

/// A policy, an archive class or damage concerns single keys. A long copy reports its damage after the status 200.
fn stops_all(error: &remote::Error) -> bool {
    matches!(error.code(), Some("InvalidAccessKeyId" | "ExpiredToken"))
        || (error.fault() == Fault::Link && !matches!(error.status(), Some(200 | 403 | 500)))
}

fn explain(error: &remote::Error) -> String {
    match (error.status(), error.code()) {
        (Some(412), _) => "it was replaced after it was listed".to_owned(),
        (_, Some("InvalidObjectState")) => "the version is archived: send RestoreObject for it first".to_owned(),
        // The answer to a HEAD has no message.
        (_, Some("BadRequest")) => "the version needs its customer's encryption key (SSE-C): copy it with a client".to_owned(),
        _ => error.to_string(),
    }
}
