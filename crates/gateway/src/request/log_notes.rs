//! What the screen and the operations tell the access log and the audit stream about a request.

use std::sync::{Mutex, OnceLock};

use control::BucketView;
use s3s::S3Error;

use super::body_notes::{BodyNotes, status_and_code};
use crate::audit::VerifiedKey;
use crate::buckets::logging::Log;

/// The notes of one request.
#[derive(Default, Debug)]
pub(crate) struct Notes {
    /// The log of the request's bucket, once that was looked up.
    pub(crate) log: OnceLock<Option<Log>>,
    pub(crate) signer: OnceLock<VerifiedKey>,
    /// Set once the request has passed the screen. Until then it has changed nothing.
    pub(crate) permitted: OnceLock<()>,
    /// Set once a DeleteObjects has begun with its keys.
    pub(crate) batch: OnceLock<BodyNotes>,
    others: Mutex<Vec<OtherKey>>,
}

/// A key that a request names beside its own, in a bucket that is logged. It gets a line too.
#[derive(Debug)]
pub(crate) struct OtherKey {
    pub log: Log,
    pub operation: &'static str,
    pub key: String,
    pub version: String,
    pub status: u16,
    pub error: String,
}

impl Notes {
    /// The request's bucket, as it was before the request.
    pub(crate) fn bucket(&self, view: &BucketView) {
        self.log.get_or_init(|| Log::of(view));
    }

    /// The request looked up the source of its copy.
    pub(crate) fn source(&self, view: &BucketView, key: &str, version: Option<&str>, error: Option<&S3Error>) {
        let Some(log) = Log::of(view) else { return };
        let (status, error) = status_and_code(200, error);
        let version = version.unwrap_or_default().to_owned();
        let other = OtherKey { log, operation: "REST.COPY.OBJECT_GET", key: key.to_owned(), version, status, error };
        self.others.lock().expect("no holder panics").push(other);
    }

    /// The source of a copy, or the keys that a DeleteObjects has dealt with.
    pub(crate) fn take_others(&self) -> Vec<OtherKey> {
        let mut others = std::mem::take(&mut *self.others.lock().expect("no holder panics"));
        if let (Some(Some(log)), Some(batch)) = (self.log.get(), self.batch.get()) {
            others.extend(batch.deletions().into_iter().filter_map(|deletion| {
                Some(OtherKey {
                    log: log.clone(),
                    operation: "BATCH.DELETE.OBJECT",
                    status: deletion.status?,
                    key: deletion.key,
                    version: deletion.version.unwrap_or_default(),
                    error: deletion.error,
                })
            }));
        }
        others
    }
}
