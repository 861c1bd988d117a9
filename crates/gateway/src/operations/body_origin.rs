//! [`BodyOrigin`]: where the body of a new version comes from. That decides which command commits the version.

use crate::blobs::orphans::Commit;
use metadata::client::CommandOutcome;
use metadata::{AppliedWrite, BucketRef, Client, Error, Preconditions, SelfCopy, Wait};
use protocol::{Record, Revision};
use runtime::time::Instant;

#[derive(Clone)]
pub(super) enum BodyOrigin {
    /// This request has written it.
    Written(Commit),
    /// It is kept from the version `source` of the same key, which the new version replaces.
    Kept { source: Revision, deadline: Instant },
}

impl BodyOrigin {
    /// When the commit is given up.
    pub(super) fn deadline(&self) -> Instant {
        match self {
            BodyOrigin::Written(commit) => commit.deadline,
            BodyOrigin::Kept { deadline, .. } => *deadline,
        }
    }

    pub(super) async fn send(
        &self,
        metadata: &Client,
        bucket: &BucketRef,
        key: &str,
        record: Record,
        conditions: Preconditions,
        wait: Wait,
    ) -> CommandOutcome<AppliedWrite> {
        match self {
            BodyOrigin::Written(commit) => {
                let put = metadata.put(bucket, key, record, conditions, wait);
                // `written.send` keeps the blobs from being deleted as orphans, unless the partition definitely refuses the command.
                commit.written.send(put, |outcome| outcome.result.as_ref().err()).await
            }
            BodyOrigin::Kept { source, .. } => {
                let Record { headers, tags, modified_ms, .. } = record;
                metadata.copy_onto_itself(bucket, key, SelfCopy { source: *source, headers, tags, conditions, modified_ms }, wait).await
            }
        }
    }

    /// `None` if the partition has declined to keep the body. An unknown outcome stays an error: a second commit could undo a write that
    /// came after the first.
    pub(super) fn unless_declined(&self, result: Result<AppliedWrite, Error>) -> Result<Option<AppliedWrite>, Error> {
        match (self, result) {
            (BodyOrigin::Kept { .. }, Err(Error::Changed | Error::OlderRelease)) => Ok(None),
            (_, result) => result.map(Some),
        }
    }
}
