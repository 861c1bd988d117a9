//! Quotas and rate limits, as rows of the [directory](crate::directory). Gateways enforce them.

use crate::directory::{Directory, Row};
use access::AccountId;
use protocol::BucketId;
use serde::{Deserialize, Serialize};

/// The most that an account or a bucket may hold. `None` is unlimited. A disk format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Quota {
    /// Of all versions, and of the parts of unfinished uploads. It also sets [`Quota::metadata_bytes`].
    pub bytes: Option<u64>,
    /// Versions and unfinished uploads. There may be as many delete markers besides.
    pub objects: Option<u64>,
    /// Only of an account.
    pub buckets: Option<u64>,
}

/// The most that an account may ask of each gateway. `None` is unlimited. A disk format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RateLimit {
    /// At least 1.
    pub requests_per_s: Option<u64>,
    /// At least [`RateLimit::BYTES_PER_S_MIN`].
    pub read_bytes_per_s: Option<u64>,
    /// At least [`RateLimit::BYTES_PER_S_MIN`].
    pub write_bytes_per_s: Option<u64>,
}

impl Row for Quota {
    const TABLE: &'static str = "quota";
    /// One for each account, and for 10,000 buckets: every node holds them all.
    const ROWS_MAX: usize = 11_000;
}

impl Row for RateLimit {
    const TABLE: &'static str = "rate-limit";
    const ROWS_MAX: usize = 1000;
}

impl Quota {
    /// The most that metadata may weigh beside the data: as much as that, and at least 64 KiB.
    pub fn metadata_bytes(&self) -> Option<u64> {
        self.bytes.map(|bytes| bytes.max(64 << 10))
    }

    /// The name of a bucket's row. It goes by incarnation: the next bucket of that name may be another account's. An account's row has
    /// its number as its name.
    pub fn row_name(bucket: BucketId) -> String {
        format!("bucket-{}", bucket.0)
    }

    /// The inverse of [`Quota::row_name`].
    pub fn bucket_of(row_name: &str) -> Option<BucketId> {
        row_name.strip_prefix("bucket-")?.parse().ok().map(BucketId)
    }
}

impl RateLimit {
    /// Transfers pause between blobs. Below this rate, clients would time out in a pause.
    pub const BYTES_PER_S_MIN: u64 = 1_000_000;
}

impl Directory {
    /// The quota on all buckets of an account together; the default if it has none.
    pub fn account_quota(&self, account: AccountId) -> Quota {
        self.get::<Quota>(&account.to_string()).map(|row| *row).unwrap_or_default()
    }

    /// The quota of a bucket's incarnation; the default if it has none.
    pub fn bucket_quota(&self, bucket: BucketId) -> Quota {
        self.get::<Quota>(&Quota::row_name(bucket)).map(|row| *row).unwrap_or_default()
    }

    /// The rate limit of an account; the default if it has none.
    pub fn rate_limit(&self, account: AccountId) -> RateLimit {
        self.get::<RateLimit>(&account.to_string()).map(|row| *row).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::key;
    use protocol::wire;

    #[test]
    fn quotas_and_rate_limits_keep_their_bytes() {
        assert_eq!(wire::encode(&Quota { bytes: Some(7), objects: None, buckets: Some(9) }), [1, 1, 7, 0, 1, 9]);
        let limit = RateLimit { requests_per_s: Some(7), read_bytes_per_s: None, write_bytes_per_s: Some(9) };
        assert_eq!(wire::encode(&limit), [1, 1, 7, 0, 1, 9]);
        assert_eq!(key::<Quota>(&Quota::row_name(BucketId(12))), "quota/bucket-12");
        assert_eq!(key::<RateLimit>(&AccountId::FIRST.to_string()), "rate-limit/000000000001");
    }
}
