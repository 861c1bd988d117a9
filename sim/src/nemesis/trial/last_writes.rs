//! [`LastWrite`]: what clients change just before the store makes a claim.
//!
//! A claim may overlook one kind of change, such as a deletion, or be wrong only in a store that has been idle. A fixed preparation would
//! hide both. So the seed draws which of these are made, and often none is.

use crate::nemesis::demands::BUCKET;
use jepsen_like::s3::{Client, Content, Error};

const NEW_BUCKET: &str = "trial";
/// Objects that every attended run stores before its faults.
const OVERWRITTEN: &str = "demanded-2";
const DELETED: &str = "demanded-4";

/// Each has a key or bucket of its own, so their order does not matter.
#[derive(Clone, Copy, Debug)]
pub(super) enum LastWrite {
    /// An object of several blobs.
    Large(Content),
    /// One that lies in its record.
    Inline,
    Overwrite,
    Delete,
    /// It stays empty.
    Bucket,
    /// An object that is written after the loss.
    AfterLoss(Content),
}

impl LastWrite {
    /// All that may come before a claim.
    pub(super) fn before_claim(large: Content) -> [LastWrite; 5] {
        [LastWrite::Large(large), LastWrite::Inline, LastWrite::Overwrite, LastWrite::Delete, LastWrite::Bucket]
    }

    /// It may be repeated.
    pub(super) async fn make(self, client: Client) -> Result<(), Error> {
        match (self, self.object()) {
            (_, Some((key, content))) => client.put(BUCKET, key, content).await.map(drop),
            (LastWrite::Delete, _) => client.delete(BUCKET, DELETED).await,
            _ => match client.create_bucket(NEW_BUCKET).await {
                Err(error) if error.code() == Some("BucketAlreadyOwnedByYou") => Ok(()),
                created => created,
            },
        }
    }

    /// Whether the store shows the change. Fails if it gives no answer.
    pub(super) async fn is_kept(self, client: Client) -> Result<bool, Error> {
        let found = match (self, self.object()) {
            (_, Some((key, content))) => async { client.get_stream(BUCKET, key).await?.verify(content).await }.await,
            (LastWrite::Delete, _) => client.get_stream(BUCKET, DELETED).await.map(drop),
            _ => client.list_all(NEW_BUCKET, "", usize::MAX).await.map(drop),
        };
        let must_exist = !matches!(self, LastWrite::Delete);
        match found {
            Ok(()) => Ok(must_exist),
            Err(error) if error.status() == Some(404) => Ok(!must_exist),
            Err(Error::WrongBytes(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn object(self) -> Option<(&'static str, Content)> {
        match self {
            LastWrite::Large(content) => Some(("large", content)),
            LastWrite::Inline => Some(("inline", Content::new(101, 100))),
            LastWrite::Overwrite => Some((OVERWRITTEN, Content::new(102, 20_000))),
            LastWrite::AfterLoss(content) => Some(("after", content)),
            LastWrite::Delete | LastWrite::Bucket => None,
        }
    }
}
