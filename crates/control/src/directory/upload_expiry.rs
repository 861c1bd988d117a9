//! The cluster's setting for multipart uploads that are never finished. It is a row of the [directory](crate::directory).
//!
//! Always holds: without the row no upload ends. Only an operator or a node that has just bootstrapped the cluster writes it, so an upgrade
//! deletes nothing.

use crate::{Client, Directory, Edit, Error, Row};
use protocol::lifecycle::DAY_MS;
use runtime::time::{Instant, now, sleep};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const NAME: &str = "default";
/// One try to store the setting of a new cluster, and the pause between two.
const WAIT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);

/// When an unfinished upload is aborted, unless a lifecycle rule of its bucket decides that.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UploadExpiry {
    /// Milliseconds of cluster time since the upload's last part, or since it began if it has none. `None`: never.
    pub after_ms: Option<u64>,
}

impl UploadExpiry {
    /// Seven days.
    pub const OF_NEW_CLUSTERS: UploadExpiry = UploadExpiry { after_ms: Some(7 * DAY_MS) };
}

impl Row for UploadExpiry {
    const TABLE: &'static str = "upload-expiry";
    const ROWS_MAX: usize = 1;
}

impl Client {
    /// The setting, linearizable.
    pub async fn upload_expiry(&self, deadline: Instant) -> Result<UploadExpiry, Error> {
        Ok(self.directory_now(deadline).await?.get::<UploadExpiry>(NAME).map(|row| *row).unwrap_or_default())
    }

    /// Replace the setting. It also applies to uploads that have already begun.
    pub async fn set_upload_expiry(&self, expiry: UploadExpiry, deadline: Instant) -> Result<(), Error> {
        let put = |_: &Directory, edit: &mut Edit| {
            edit.put(NAME, &expiry);
            Ok(())
        };
        self.edit(deadline, put).await
    }

    /// Give a cluster that the caller has just bootstrapped its first setting. Returns once it has one.
    pub async fn seed_upload_expiry(self) {
        let put = |directory: &Directory, edit: &mut Edit| {
            if directory.get::<UploadExpiry>(NAME).is_none() {
                edit.put(NAME, &UploadExpiry::OF_NEW_CLUSTERS);
            }
            Ok(())
        };
        while self.edit(now() + WAIT, put).await.is_err() {
            sleep(PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_bytes_of_the_row_stay_as_documented() {
        assert_eq!(protocol::wire::encode(&super::UploadExpiry { after_ms: Some(300) }), [1, 1, 0xac, 2]);
    }
}
