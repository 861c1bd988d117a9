//! Server-side encryption of bodies. `docs/internals/formats/encryption.md` has the bytes; `operations/encryption.rs` applies it.
//!
//! Always holds: blobs, records, repair and scrub see only ciphertext and wrapped keys.

pub(crate) mod blocked;
pub(crate) mod cipher;
pub(crate) mod headers;
pub mod keys;
pub mod masters;
pub mod plain;
pub mod transit;

// They draw keys, and a simulation build has no entropy outside a simulation.
#[cfg(test)]
#[cfg(not(madsim))]
mod tests;
