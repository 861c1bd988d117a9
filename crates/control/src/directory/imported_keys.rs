//! Key pairs that come from another store. Their secret keys cannot be derived, so the directory holds them, encrypted.
//!
//! Always holds: an identity has a row here exactly while its generation is [`GENERATION`]. One command writes or removes both.

use crate::directory::Row;
use crate::directory::accounts::Holder;
use crate::directory::iam::KeyExpiry;
use crate::directory::key_description::KeyDescription;
use crate::directory::key_terms::KeyTerms;
use crate::rows::SALT_BYTES;
use serde::{Deserialize, Serialize};

/// The generation of an imported identity until its first rotation, and of one whose secret was replaced. All others begin at 1.
pub const GENERATION: u64 = 0;
/// Why [`is_access_key`] refuses one.
pub const ACCESS_KEY_RULE: &str = "an access key must have 3 to 64 letters, digits and characters of .@_-";

/// An encrypted secret key. The row's name is the access key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ImportedSecret {
    /// Equal to the salt of its identity.
    pub salt: [u8; SALT_BYTES],
    pub ciphertext: Vec<u8>,
}

impl Row for ImportedSecret {
    const TABLE: &'static str = "imported-secret";
    const ROWS_MAX: usize = 10_000;
    const LEVEL_8_ROWS_MAX: usize = 1000;
}

/// An identity that is to be created with given keys.
#[derive(Clone, Debug)]
pub struct ImportedKey {
    pub access_key: String,
    /// At most 64 bytes.
    pub label: String,
    pub enabled: bool,
    pub secret: ImportedSecret,
    pub holder: Holder,
    pub details: KeyDetails,
}

/// The rows that are written in one command with a key, so that it never works without them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyDetails {
    pub description: KeyDescription,
    pub expiry: KeyExpiry,
    /// Set for a service account.
    pub terms: Option<KeyTerms>,
}

/// Whether every kind of signature can carry `text`, and a user can be named after it. The root group applies this rule.
pub fn is_access_key(text: &str) -> bool {
    (3..=64).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".@_-".contains(&byte))
}
