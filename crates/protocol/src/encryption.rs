//! What is stored about an encrypted body. `docs/internals/formats/encryption.md` says how the keys are made and used.
//!
//! Always holds:
//! - Nothing here is secret: every key is wrapped, that is, encrypted under another key.
//! - An [`Envelope`] and the store secret, the Transit engine or the customer's key are enough to decrypt a body. No other row is needed.
//! - The order of fields and variants is a disk format and never changes.

use crate::limits::SHARD_BLOCK_BYTES;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Bytes of the authentication tag at the end of each chunk.
pub const TAG_BYTES: usize = 16;
/// Bytes of plain text in each chunk but the last. With its tag, a chunk fills one block of a shard.
pub const CHUNK_PLAIN_BYTES: usize = 65_520;
const _: () = assert!(CHUNK_PLAIN_BYTES + TAG_BYTES == SHARD_BLOCK_BYTES);
/// The key of SSE-S3, and of SSE-KMS where no key is named. It is created on first use.
pub const DEFAULT_KEY: &str = "s3";
/// Most bytes of a key's name.
pub const KEY_NAME_BYTES_MAX: usize = 128;

/// Random bytes that make a derived key unique.
pub type Salt = [u8; 16];

/// The stored length of an encrypted body or part with `plain_bytes` of plain text.
pub fn encrypted_bytes(plain_bytes: u64) -> u64 {
    plain_bytes.saturating_add(plain_bytes.div_ceil(CHUNK_PLAIN_BYTES as u64) * TAG_BYTES as u64)
}

/// Whether a key of the key ring may have this name: 1 to [`KEY_NAME_BYTES_MAX`] ASCII letters, digits, `-`, `_` and `.`.
pub fn is_key_name(name: &str) -> bool {
    (1..=KEY_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

/// The key of one version or upload, and how to unwrap it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Envelope {
    pub form: Form,
    pub object_key: WrappedKey,
}

/// What an object key is wrapped under.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Form {
    /// SSE-S3.
    S3 { master: MasterKey },
    /// SSE-KMS.
    Kms {
        master: MasterKey,
        /// The encryption context, sorted by name.
        context: Vec<(String, String)>,
        /// `BucketKeyEnabled`, which is only told back to clients.
        bucket_key: bool,
    },
    /// SSE-C: a key that the client sends with each request.
    Customer,
}

impl Form {
    /// The master key, unless the key is the customer's.
    pub fn master(&self) -> Option<&MasterKey> {
        match self {
            Form::S3 { master } | Form::Kms { master, .. } => Some(master),
            Form::Customer => None,
        }
    }
}

/// One generation of a key of the key ring, wrapped under the store secret or by the Transit engine of Vault.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MasterKey {
    /// `NAME`, or from level 10 on `NAME:TRANSIT_KEY:CIPHERTEXT`. No key's name has a colon. Read it by [`MasterKey::key_name`].
    pub name: String,
    /// Of the store secret that unwraps it. Zeros if the Transit engine does.
    pub fingerprint: Fingerprint,
    /// Its salt identifies the generation. A counter could repeat after a group recovery.
    pub wrapped: WrappedKey,
}

impl MasterKey {
    /// A generation of the key `name`. The engine's key `transit_key` decrypts `ciphertext` to the key that `wrapped` is under.
    pub fn of_transit(name: &str, transit_key: &str, ciphertext: &str, wrapped: WrappedKey) -> MasterKey {
        MasterKey { name: format!("{name}:{transit_key}:{ciphertext}"), fingerprint: Fingerprint([0; 8]), wrapped }
    }

    /// The name by which clients and the key ring know the key.
    pub fn key_name(&self) -> &str {
        self.name.split_once(':').map_or(self.name.as_str(), |(name, _)| name)
    }

    /// The key of the Transit engine that wraps this generation. `None`: the store secret does.
    pub fn transit_key(&self) -> Option<&str> {
        self.transit_fact().map(|(transit_key, _)| transit_key)
    }

    /// That key, and the ciphertext that it decrypts.
    pub fn transit_fact(&self) -> Option<(&str, &str)> {
        self.name.split_once(':')?.1.split_once(':')
    }
}

/// A key of 32 bytes, encrypted under a key that is derived with `salt`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct WrappedKey {
    pub salt: Salt,
    pub encrypted: [u8; 32],
    pub tag: [u8; TAG_BYTES],
}

/// Tells store secrets apart without revealing them. Shown as 16 hex digits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Fingerprint(pub [u8; 8]);

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", u64::from_be_bytes(self.0))
    }
}

/// How a bucket encrypts writes that ask for nothing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BucketEncryption {
    /// SSE-KMS if true, else SSE-S3.
    pub kms: bool,
    /// With SSE-KMS, the key as the client named it. `None`: [`DEFAULT_KEY`].
    pub key_id: Option<String>,
    /// `BucketKeyEnabled`, which is only told back to clients.
    pub bucket_key: bool,
}
