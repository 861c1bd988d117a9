//! What is known about versions that cannot be read, beyond the partitions' records of lost shards.
//!
//! The alarm about an unreadable version ends when the version is deleted. An object lock can forbid that for years, and an alarm that
//! never ends hides the next loss. So an operator can *acknowledge* such a version, which turns its alarm into a warning.
//!
//! Always holds: these rows only change what the status reports. No request is served and nothing is deleted because of them, so losing one
//! loses no data. An older release ignores them.

use super::key_ring::RingKey;
use super::{Directory, Row};
use protocol::BucketId;
use protocol::encryption::MasterKey;
use serde::{Deserialize, Serialize};

/// A locked version whose loss an operator has acknowledged. The order of variants is a disk format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AcknowledgedLoss {
    /// Too few of its shards are left.
    Shards,
    /// It is under a former generation of the key with this name, which cannot be unwrapped.
    Key(String),
}

/// Why versions are left under former generations of the key that names the row. The order of variants and fields is a disk format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum KeyObstacle {
    /// A walk could not decrypt a version or an upload, for this reason.
    Undecryptable(String),
    /// A walk has stopped at a version or an upload, because the Transit engine was out of service for this reason.
    Outage(String),
    /// A whole walk found nothing but acknowledged versions under other generations than this one.
    OnlyAcknowledged(MasterKey),
}

impl Row for AcknowledgedLoss {
    const TABLE: &'static str = "acknowledged-loss";
    const ROWS_MAX: usize = 10_000;
}

impl Row for KeyObstacle {
    const TABLE: &'static str = "key-obstacle";
    const ROWS_MAX: usize = RingKey::ROWS_MAX;
}

impl AcknowledgedLoss {
    /// The name of the row. `rank` is the end of the version's key in its partition, which tells the versions of an object key apart. The
    /// object key is hashed, because it may be longer than a name.
    pub fn name(bucket: BucketId, key: &str, rank: &[u8]) -> String {
        let rank: String = rank.iter().map(|byte| format!("{byte:02x}")).collect();
        format!("{}/{:016x}/{rank}", bucket.0, protocol::key_hash(bucket, key))
    }
}

impl Directory {
    /// Whether all that is left under former generations of the key `name` is acknowledged, as a walk to its current one has found.
    pub fn has_only_acknowledged_losses(&self, name: &str) -> bool {
        let current = self.get::<RingKey>(name).map(|key| KeyObstacle::OnlyAcknowledged(key.current.clone()));
        current.is_some() && self.get::<KeyObstacle>(name).as_deref() == current.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::wire::encode;

    #[test]
    fn the_rows_and_their_names_stay_as_documented() {
        assert_eq!(
            [AcknowledgedLoss::Shards, AcknowledgedLoss::Key("k".into())].map(|row| encode(&row)),
            [vec![1, 0], vec![1, 1, 1, b'k']]
        );
        assert_eq!(encode(&KeyObstacle::Undecryptable("w".into())), [1, 0, 1, b'w']);
        assert_eq!(encode(&KeyObstacle::Outage("w".into())), [1, 1, 1, b'w']);
        let master = MasterKey::of_transit("s3", "k", "text", Default::default());
        assert_eq!(encode(&KeyObstacle::OnlyAcknowledged(master.clone())), [&[1, 2], &encode(&master)[1..]].concat());
        let hash = protocol::key_hash(BucketId(7), "a");
        assert_eq!(AcknowledgedLoss::name(BucketId(7), "a", &[0xff, 1]), format!("7/{hash:016x}/ff01"));
    }
}
