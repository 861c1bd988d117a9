//! The remote end of a link: what it must offer before anything is sent, and which of its answers count as success.
//!
//! Always holds:
//! - **No weaker copy.** A version whose lock or encryption the remote cannot keep fails. No lock is loosened there.
//! - **No false success.** A Keepstone must echo the replica header, and a plain remote must name a new version.

use super::fault::SendFault;
use crate::encryption::headers::METHOD;
use crate::values::lock;
use http::{HeaderMap, Method};
use keys::remotes::{Remote, RemoteKind, RemoteOptions};
use keys::secret_keys::SecretKeys;
use metadata::{Extra, Lock, LockMode, Retention};
use protocol::encryption::Form;
use remote::replica::{self, ReplicaHeader};
use remote::{Element, Written};
use runtime::sync::{Mutex, Semaphore, SemaphorePermit};
use std::sync::atomic::{AtomicBool, Ordering};

/// Most large bodies or parts that a link sends at once from one partition.
pub(super) const STREAMS_MAX: usize = 8;
/// A low rate is spread over fewer streams, as stores end slow requests.
const STREAM_BYTES_PER_SECOND_MIN: u64 = 1 << 20;
/// Longest version id or upload id of a remote that is stored.
const ID_BYTES_MAX: usize = 1024;
/// Most versions of one key that are looked at on each side.
pub(super) const VERSIONS_MAX: u32 = 256;
/// How the stored reason of a task begins whose copy the remote left unencrypted.
pub(super) const NOT_ENCRYPTED: &str = "it is encrypted, but the remote stored it without encryption";

pub(super) struct Destination {
    pub bucket: remote::Bucket,
    kind: RemoteKind,
    pub options: RemoteOptions,
    streams: Semaphore,
    /// Small bodies wait for the rate one at a time. Together they could stall a stream until the remote ends it.
    pub small_bodies: Mutex<()>,
    /// Object lock was seen enabled, which is permanent.
    has_lock: AtomicBool,
}

/// A version on either side of a plain link.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct KeyVersion {
    /// At the remote. `None` if that keeps no versions, or never got it.
    pub id: Option<String>,
    /// Size and ETag. `None` for a marker.
    pub content: Option<(u64, String)>,
}

impl KeyVersion {
    pub(super) fn bytes(&self) -> Option<u64> {
        self.content.as_ref().map(|(bytes, _)| *bytes)
    }
}

impl Destination {
    /// Nothing is sent.
    pub(super) fn open(row: &Remote, options: RemoteOptions, keys: &SecretKeys) -> Result<Destination, SendFault> {
        let bucket = row.open(keys).map_err(|error| SendFault::Link(error.to_string()))?;
        Ok(Destination {
            bucket,
            kind: row.kind,
            options,
            streams: Semaphore::new(STREAMS_MAX),
            small_bodies: Mutex::new(()),
            has_lock: AtomicBool::new(false),
        })
    }

    /// Wait for a stream. At a low rate it takes the place of several.
    pub(super) async fn stream(&self, bytes_per_second: Option<u64>) -> SemaphorePermit<'_> {
        let streams = bytes_per_second.map_or(u64::MAX, |rate| rate / STREAM_BYTES_PER_SECOND_MIN);
        let places = u32::try_from((STREAMS_MAX as u64).div_ceil(streams.max(1))).expect("at most all streams");
        self.streams.acquire_many(places).await.expect("the semaphore is never closed")
    }

    pub(super) fn is_plain(&self) -> bool {
        self.kind != RemoteKind::Keepstone
    }

    pub(super) fn is_versioned(&self) -> bool {
        self.kind != RemoteKind::Unversioned
    }

    /// Fails with [`SendFault::Link`] unless the remote answers, and is still of its kind.
    pub(super) async fn probe(&self) -> Result<(), SendFault> {
        let of_link = |error: remote::Error| SendFault::Link(error.to_string());
        match self.kind {
            RemoteKind::Keepstone => match replica::probe(&self.bucket).await.map_err(of_link)? {
                Some(answer) if answer.accepted => Ok(()),
                Some(_) => Err(SendFault::Link("the remote does not accept this key: run `keepstone replication accept` there".into())),
                None => Err(no_echo()),
            },
            RemoteKind::Plain => self.bucket.is_versioned().await.map_err(of_link)?.ok_or_else(no_versioning),
            RemoteKind::Unversioned => self.bucket.client().send(self.bucket.request(Method::HEAD, "")).await.map(drop).map_err(of_link),
        }
    }

    /// Judge the answer to a write that makes a version. Returns the id that a plain remote gave.
    pub(super) fn check_answer(&self, sent: Option<&ReplicaHeader>, written: &Written) -> Result<Option<String>, SendFault> {
        match (sent, &written.version_id) {
            (Some(_), _) => check_echo(sent, &written.headers).map(|()| None),
            (None, None) if self.kind == RemoteKind::Plain => Err(no_versioning()),
            (None, id) => id.clone().map(checked_id).transpose(),
        }
    }

    /// Fails if a remote with versioning still serves `key` after a DELETE for which it named no marker.
    pub(super) async fn check_hidden(&self, key: &str) -> Result<(), SendFault> {
        if self.kind == RemoteKind::Unversioned {
            return Ok(());
        }
        match self.bucket.head_object(key, None).await {
            Ok(_) => Err(SendFault::Link("the remote acknowledged a DELETE, but made no delete marker and still serves the key".into())),
            Err(error) if error.is_not_found() => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// The newest versions of `key` at a plain remote, the current one first.
    pub(super) async fn fetch_versions(&self, key: &str) -> Result<Vec<KeyVersion>, SendFault> {
        let mut found = Vec::new();
        if self.is_versioned() {
            let mut listing = self.bucket.versions(key);
            while found.len() < VERSIONS_MAX as usize
                && let Some(entry) = listing.next().await?.filter(|entry| entry.key == key)
            {
                let copy = KeyVersion { id: entry.version_id, content: (!entry.is_marker).then_some((entry.size, entry.etag)) };
                found.insert(if entry.is_latest { 0 } else { found.len() }, copy);
            }
        }
        if found.is_empty() {
            match self.bucket.head_object(key, None).await {
                Ok(head) => {
                    let content = Some((head.length().unwrap_or_default(), head.etag().unwrap_or_default().to_owned()));
                    found.push(KeyVersion { id: head.version_id().map(str::to_owned), content });
                }
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(found)
    }

    /// Fails unless the version's bytes may travel to this remote.
    pub(super) fn check_encryption(&self, extra: &Extra) -> Result<(), SendFault> {
        match extra.encryption.as_ref().map(|envelope| &envelope.form) {
            Some(Form::Customer) => Err(SendFault::Version("it is encrypted with a customer's key (SSE-C), which the store lacks".into())),
            Some(_) if !self.bucket.client().is_tls() => {
                Err(SendFault::Version("it is encrypted, so the remote needs an https URL".into()))
            }
            _ => Ok(()),
        }
    }

    /// Fails unless the remote can keep `lock`. A plain one might ignore the headers.
    pub(super) async fn check_lock(&self, lock: Lock) -> Result<(), SendFault> {
        if lock == Lock::default() || self.has_lock.load(Ordering::Relaxed) {
            return Ok(());
        }
        let has_lock = if self.is_plain() {
            let setting = self.fetch_setting("", None, "object-lock", "ObjectLockConfiguration").await?;
            setting.text_of("ObjectLockEnabled") == Some("Enabled")
        } else {
            replica::probe(&self.bucket).await?.ok_or_else(no_echo)?.has_lock
        };
        self.has_lock.store(has_lock, Ordering::Relaxed);
        has_lock.ok_or_else(|| SendFault::Version("it is locked, so the remote bucket needs object lock".into()))
    }

    /// A plain remote may ignore the request to encrypt, and only its answer shows that. Then the copy is taken back.
    pub(super) async fn check_encrypted_copy(&self, key: &str, written: &Written) -> Result<(), SendFault> {
        let version = written.version_id.as_deref();
        if written.headers.contains_key(METHOD) || self.bucket.head_object(key, version).await?.header(METHOD).is_some() {
            return Ok(());
        }
        let fate = match self.bucket.delete_object(key, version, HeaderMap::new()).await {
            Ok(_) => "that copy was deleted".to_owned(),
            Err(error) => format!("delete that copy by hand ({error})"),
        };
        Err(SendFault::Version(format!("{NOT_ENCRYPTED}; {fate}. Enable encryption there, then run `keepstone replication resume`")))
    }

    /// Make the lock of a version at a plain remote at least as strong as `lock`.
    pub(super) async fn tighten_lock(&self, key: &str, version: Option<&str>, lock: Lock) -> Result<(), SendFault> {
        if lock.hold == Some(true) {
            self.bucket.put_legal_hold(key, version, true, HeaderMap::new()).await?;
        }
        let Some(ours) = lock.retention else { return Ok(()) };
        let setting = self.fetch_setting(key, version, "retention", "Retention").await?;
        let mode = if setting.text_of("Mode") == Some("COMPLIANCE") { LockMode::Compliance } else { LockMode::Governance };
        let theirs = setting.text_of("RetainUntilDate").and_then(remote::parse_time).map(|until_ms| Retention { mode, until_ms });
        if !theirs.is_some_and(|theirs| covers(theirs, ours)) {
            // Without the bypass header, the remote itself refuses a change that would weaken its own retention.
            self.bucket.put_retention(key, version, lock::mode_name(ours.mode), ours.until_ms, HeaderMap::new()).await?;
        }
        Ok(())
    }

    /// Set the tags of a new version at a plain remote, if that says that it has none. Others need no right to tag a version.
    pub(super) async fn mend_lost_tags(&self, key: &str, version: Option<&str>, tags: &[(String, String)]) -> Result<(), SendFault> {
        if tags.is_empty() || self.options.no_tags {
            return Ok(());
        }
        match self.bucket.head_object(key, version).await {
            Ok(head) if head.header("x-amz-tagging-count") == Some("0") => {}
            Err(error) if error.is_transient() => return Err(error.into()),
            _ => return Ok(()),
        }
        Ok(self.bucket.put_tags(key, version, tags, HeaderMap::new()).await.map(drop)?)
    }

    /// The document `root` of a subresource; an empty one if it is not set or not known.
    async fn fetch_setting(&self, key: &str, version: Option<&str>, name: &str, root: &str) -> Result<Element, remote::Error> {
        let request = self.bucket.request(Method::GET, key).query(name, "").version(version);
        match async { self.bucket.client().send(request).await?.xml(root).await }.await {
            Err(error) if error.fault() == remote::Fault::Version || matches!(error, remote::Error::Malformed(_)) => Ok(Element::default()),
            other => other,
        }
    }
}

fn covers(one: Retention, other: Retention) -> bool {
    one.until_ms >= other.until_ms && (one.mode == other.mode || one.mode == LockMode::Compliance)
}

/// Fails if a replica header was sent, and the answer does not repeat it.
pub(super) fn check_echo(sent: Option<&ReplicaHeader>, answer: &HeaderMap) -> Result<(), SendFault> {
    if sent.is_none_or(|header| header.is_echoed(answer)) { Ok(()) } else { Err(no_echo()) }
}

/// An id that the remote gave, if a row may hold it.
pub(super) fn checked_id(id: String) -> Result<String, SendFault> {
    if id.len() <= ID_BYTES_MAX { Ok(id) } else { Err(SendFault::Link(format!("the remote gave an id of over {ID_BYTES_MAX} bytes"))) }
}

fn no_echo() -> SendFault {
    SendFault::Link(format!("the remote does not answer as a Keepstone: check its URL, and that no proxy drops {}", replica::HEADER))
}

fn no_versioning() -> SendFault {
    SendFault::Link("the remote bucket does not keep versions: enable versioning there".into())
}
