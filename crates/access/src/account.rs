//! The two ids of an account: its number, which is stored, and its canonical id, which is computed.

use std::fmt;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The number of an account, shown as 12 digits. Stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AccountId(pub u64);

impl AccountId {
    /// The account that every store has from the start.
    pub const FIRST: AccountId = AccountId(1);
    /// The greatest number with 12 digits.
    pub const MAX: AccountId = AccountId(999_999_999_999);

    /// `None` unless `text` is exactly 12 digits.
    pub fn parse(text: &str) -> Option<AccountId> {
        text.parse().ok().filter(|_| text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit())).map(AccountId)
    }

    /// The account that a bucket's `owner` field names. Buckets older than accounts hold no number, and belong to the first.
    pub fn of_bucket_owner(owner: &str) -> AccountId {
        AccountId::parse(owner).unwrap_or(AccountId::FIRST)
    }
}

impl fmt::Display for AccountId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:012}", self.0)
    }
}

/// What ACLs and listings call an account, shown as 64 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CanonicalId([u8; 32]);

impl CanonicalId {
    /// The id of `account` in the cluster with this id. Users write it into policies, so it must never change.
    pub fn of(cluster: &[u8; 16], account: AccountId) -> CanonicalId {
        let hash = Sha256::new().chain_update(b"keepstone account 1").chain_update(cluster).chain_update(account.0.to_be_bytes());
        CanonicalId(hash.finalize().into())
    }

    /// `None` unless `text` is exactly 64 hexadecimal digits.
    pub fn parse(text: &str) -> Option<CanonicalId> {
        let mut bytes = [0; 32];
        hex::decode_to_slice(text, &mut bytes).ok().map(|()| CanonicalId(bytes))
    }
}

impl fmt::Display for CanonicalId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&hex::encode(self.0))
    }
}

/// Whether a user, role, session or policy may have this name: 1 to 64 ASCII letters, digits and `+=,.@_-`.
pub fn is_valid_name(name: &str) -> bool {
    (1..=64).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+=,.@_-".contains(&byte))
}
