//! What the screen and the operations tell the access log about a request. Nothing is noted for a bucket that is not logged.

use std::sync::{Mutex, OnceLock};

use control::BucketView;
use s3s::S3Error;

use crate::buckets::logging::Log;

/// The notes of one request.
#[derive(Default, Debug)]
pub(crate) struct Notes {
    /// The log of the request's bucket, once that was looked up.
    pub(crate) log: OnceLock<Option<Log>>,
    others: Mutex<Vec<OtherKey>>,
}

/// A key that a request names beside its own. It gets a line too.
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
        self.other(("REST.COPY.OBJECT_GET", 200), view, key, version, error);
    }

    /// The request dealt with one key of its DeleteObjects.
    pub(crate) fn deletion(&self, view: &BucketView, key: &str, version: Option<&str>, error: Option<&S3Error>) {
        self.other(("BATCH.DELETE.OBJECT", 204), view, key, version, error);
    }

    fn other(
        &self,
        (operation, success): (&'static str, u16),
        view: &BucketView,
        key: &str,
        version: Option<&str>,
        error: Option<&S3Error>,
    ) {
        let Some(log) = Log::of(view) else { return };
        let status = error.map_or(success, |error| error.status_code().map_or(500, |status| status.as_u16()));
        let error = error.map_or("", |error| error.code().as_str()).to_owned();
        let other = OtherKey { log, operation, key: key.to_owned(), version: version.unwrap_or_default().to_owned(), status, error };
        self.others.lock().expect("no holder panics").push(other);
    }

    pub(crate) fn take_others(&self) -> Vec<OtherKey> {
        std::mem::take(&mut self.others.lock().expect("no holder panics"))
    }
}
