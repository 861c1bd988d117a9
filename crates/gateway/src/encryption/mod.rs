//! Server-side encryption as S3 clients ask for it: its headers, and the kinds that a bucket blocks. The crate `keys` has the keys and the
//! cipher, and `operations/encryption.rs` applies them.
//!
//! Always holds: blobs, records, repair and scrub see only ciphertext and wrapped keys.

pub(crate) mod blocked;
pub(crate) mod headers;
