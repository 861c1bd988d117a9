//! What the body of a request asked for, and what came of it, for the audit log of the admin port.

use bytes::Bytes;
use s3s::S3Error;
use s3s::dto::ObjectIdentifier;
use std::sync::{Arc, Mutex, MutexGuard};

/// An extension of a request. The gateway fills it as it goes, so it also tells of a request that was interrupted. Clones share the notes.
#[derive(Clone, Default)]
pub struct BodyNotes(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    document: Bytes,
    deletions: Vec<NotedDeletion>,
}

/// One entry of a DeleteObjects. Its texts are the client's, unchecked.
#[derive(Clone, Debug)]
pub struct NotedDeletion {
    pub key: String,
    pub version: Option<String>,
    /// With S3's error code. `None`: not known, so it may have been deleted.
    pub outcome: Option<Result<(), String>>,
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
        let begun =
            |object: &ObjectIdentifier| NotedDeletion { key: object.key.clone(), version: object.version_id.clone(), outcome: None };
        self.state().deletions = objects.iter().map(begun).collect();
    }

    pub(crate) fn end_deletion(&self, index: usize, error: Option<&S3Error>) {
        self.state().deletions[index].outcome = Some(error.map_or(Ok(()), |error| Err(error.code().as_str().to_owned())));
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nothing panics under this lock")
    }
}
