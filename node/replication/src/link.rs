//! A link as the root group knows it, and the rows that keep the results of its verifications.

use super::gap::GapKind;
use control::{Bucket, Directory};
use metadata::BucketRef;
use runtime::time::{Instant, wall_ms};
use serde::{Deserialize, Serialize};

/// A bucket with one remote that its rules name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicationLink {
    pub bucket: Bucket,
    /// The remote's row in the directory: `ACCOUNT/NAME`.
    pub remote: String,
}

/// A row of the directory, named by [`ReplicationLink::row_name`]. The order of fields is a disk format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct LastVerification {
    /// When the last complete one ended, or else when the first began, in milliseconds since 1970.
    pub time_ms: u64,
    /// Keys that the remote should serve as this cluster does, and does not. Without unsent ones. `None` until one is complete.
    pub differing_keys: Option<u64>,
}

impl control::Row for LastVerification {
    const TABLE: &'static str = "link-verification";
    const ROWS_MAX: usize = 10_000;
}

/// What the last verification of bytes found beyond the listings. Only another such one changes it. Named like [`LastVerification`].
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ByteDifferences {
    pub keys: u64,
}

impl control::Row for ByteDifferences {
    const TABLE: &'static str = "link-byte-differences";
    const ROWS_MAX: usize = <LastVerification as control::Row>::ROWS_MAX;
}

/// What is known of a link under one state of its bucket's settings. Named like [`LastVerification`]. The order of fields is a disk format.
///
/// While the settings stay, every write that a rule selects is queued. So one search for unsent versions holds until they change.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LinkReview {
    /// The bucket's [`Bucket::attempt`].
    pub attempt: u64,
    /// At least so many keys have a gap of the kind [`GapKind::Unsent`]. `None` until they are counted.
    pub unsent_keys: Option<u64>,
    /// What the operator's last verification accepted.
    pub accepted: Vec<GapKind>,
    /// When the link got its first review, in milliseconds since 1970. It outlasts attempts.
    pub since_ms: u64,
}

impl control::Row for LinkReview {
    const TABLE: &'static str = "link-review";
    const ROWS_MAX: usize = <LastVerification as control::Row>::ROWS_MAX;
}

impl LinkReview {
    /// The stored one if it is of this attempt, and else an empty one.
    pub fn of(directory: &Directory, link: &ReplicationLink, attempt: u64) -> LinkReview {
        match directory.get::<LinkReview>(&link.row_name()) {
            Some(stored) if stored.attempt == attempt => LinkReview::clone(&stored),
            other => LinkReview { attempt, since_ms: other.map_or_else(wall_ms, |stored| stored.since_ms), ..LinkReview::default() },
        }
    }
}

impl ReplicationLink {
    /// The links of all buckets, by the bucket's name.
    pub async fn fetch_all(control: &control::Client, deadline: Instant) -> Result<Vec<ReplicationLink>, control::Error> {
        let mut links = Vec::new();
        for (bucket, replication) in control.replicated_buckets(deadline).await? {
            links.extend(replication.remotes.into_iter().map(|remote| ReplicationLink { bucket: bucket.clone(), remote }));
        }
        Ok(links)
    }

    /// The remote's name, as rules and commands give it.
    pub fn remote_name(&self) -> &str {
        self.remote.split_once('/').map_or(&self.remote, |(_, name)| name)
    }

    pub fn partitions(&self) -> BucketRef {
        BucketRef { id: self.bucket.id, partitions: self.bucket.partitions.clone() }
    }

    pub fn row_name(&self) -> String {
        gateway::replication::link_row_name(self.bucket.id, &self.remote)
    }
}

impl std::fmt::Display for ReplicationLink {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{} to {}", self.bucket.name, self.remote_name())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_stored_bytes_do_not_change() {
        assert_eq!(protocol::wire::encode(&super::LastVerification { time_ms: 5, differing_keys: Some(7) }), [1, 5, 1, 7]);
        assert_eq!(protocol::wire::encode(&super::ByteDifferences { keys: 7 }), [1, 7]);
        let review = super::LinkReview {
            attempt: 5,
            unsent_keys: Some(7),
            accepted: vec![super::GapKind::Missing, super::GapKind::OnlyAtRemote],
            since_ms: 9,
        };
        assert_eq!(protocol::wire::encode(&review), [1, 5, 1, 7, 2, 0, 12, 9]);
    }
}
