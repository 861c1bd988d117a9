//! What the body of a request asked for, and what came of it, for the audit stream and the access logs.

use bytes::Bytes;
use s3s::S3Error;
use s3s::dto::ObjectIdentifier;
use std::sync::{Arc, Mutex, MutexGuard};

/// An extension of a request. The gateway fills it as it goes, so it also tells of a request that was interrupted. Clones share the notes.
#[derive(Clone, Default, Debug)]
pub struct BodyNotes(Arc<Mutex<State>>);

#[derive(Default, Debug)]
struct State {
    document: Bytes,
    deletions: Vec<NotedDeletion>,
}

/// One entry of a DeleteObjects. Its texts are the client's, unchecked.
#[derive(Clone, Default, Debug)]
pub struct NotedDeletion {
    pub key: String,
    pub version: Option<String>,
    /// The version id of the delete marker that it has made or removed.
    pub marker: Option<String>,
    /// 204 if it was deleted. `None`: not known, so it may have been.
    pub status: Option<u16>,
    /// S3's error code, or empty.
    pub error: String,
}

impl BodyNotes {
    /// The XML or JSON document of the request, at most 2 MiB. Empty if none was read. Never the bytes of an object.
    pub fn document(&self) -> Bytes {
        self.state().document.clone()
    }

    /// The entries of a DeleteObjects in their order, at most 1000.
    pub fn deletions(&self) -> Vec<NotedDeletion> {
        self.state().deletions.clone()
    }

    pub(crate) fn note_document(&self, document: &Bytes) {
        self.state().document = document.clone();
    }

    pub(crate) fn begin_deletions(&self, objects: &[ObjectIdentifier]) {
        let begun = |object: &ObjectIdentifier| NotedDeletion {
            key: object.key.clone(),
            version: object.version_id.clone(),
            ..NotedDeletion::default()
        };
        self.state().deletions = objects.iter().map(begun).collect();
    }

    /// A success may name a delete marker.
    pub(crate) fn end_deletion(&self, index: usize, outcome: Result<Option<&str>, &S3Error>) {
        let (status, error) = status_and_code(204, outcome.err());
        let deletion = &mut self.state().deletions[index];
        deletion.marker = outcome.ok().flatten().map(str::to_owned);
        deletion.status = Some(status);
        deletion.error = error;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

/// How a part of a request has ended: with `success` and no code, or as `error` says.
pub(super) fn status_and_code(success: u16, error: Option<&S3Error>) -> (u16, String) {
    let Some(error) = error else { return (success, String::new()) };
    (error.status_code().map_or(500, |status| status.as_u16()), error.code().as_str().to_owned())
}
