//! Decrypts whole blobs outside a gateway, with the store secret or the Transit engine alone.

use crate::cipher::Decryptor;
use crate::object_keys::{Error, ObjectKey, ObjectName, StoreKey};
use crate::transit::{self, TransitKeys};
use bytes::Bytes;
use control::TransitEngine;
use protocol::encryption::{Envelope, Salt};

/// The key of one version.
pub struct VersionKey(ObjectKey);

/// Decrypts one blob, or an inline body.
pub struct BlobKey(Decryptor);

impl VersionKey {
    /// Fails for a version with a customer's key.
    pub fn open(store: &StoreKey, envelope: &Envelope, name: ObjectName<'_>) -> Result<VersionKey, Error> {
        store.open(envelope, name, None).map(VersionKey)
    }

    /// For a version whose master key `engine` wraps. It needs no store secret.
    pub async fn fetch(
        keys: &TransitKeys,
        engine: &TransitEngine,
        envelope: &Envelope,
        name: ObjectName<'_>,
    ) -> Result<VersionKey, transit::Error> {
        let master = envelope.form.master().ok_or(Error::NoCustomerKey)?;
        Ok(VersionKey(keys.fetch(Some(engine), master).await?.unwrap_object(envelope, name)?))
    }

    /// One for each blob of the part `number`, given their stored lengths in order. Number and salt are zero for a body without parts.
    pub fn of_blobs(&self, number: u16, salt: &Salt, lengths: &[usize]) -> Vec<BlobKey> {
        Decryptor::of_blobs(self.0.cipher(number, salt), lengths).into_iter().map(BlobKey).collect()
    }
}

impl BlobKey {
    /// The plain text of all `stored` bytes; `None` unless they are authentic.
    pub fn decrypt(&self, stored: Vec<Bytes>) -> Option<Vec<Bytes>> {
        self.0.decrypt(&(0..self.0.plain_bytes()), stored).ok()
    }
}
