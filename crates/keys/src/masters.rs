//! Wraps and unwraps object keys, whether the store secret or the Transit engine wraps their master key.
//!
//! Always holds: a master key that cannot be unwrapped fails the call. Nothing falls back to another key, or to plain text.

use crate::object_keys::{FreshKey, Key, ObjectKey, ObjectName, StoreKey};
use crate::secret_keys::SecretKeys;
use crate::transit::{Error, TransitKeys};
use futures::FutureExt;
use futures::future::BoxFuture;
use protocol::encryption::{Envelope, Form, MasterKey};
use runtime::time::now;
use std::time::Duration;

const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(2);

/// Reaches all master keys of a running store.
#[derive(Clone)]
pub struct MasterKeys {
    store: StoreKey,
    transit: TransitKeys,
    control: control::Client,
}

impl StoreKey {
    /// That of the store secret and cluster behind `secret_keys`.
    pub fn new(secret_keys: &SecretKeys) -> StoreKey {
        StoreKey::of(secret_keys.derive(b"keepstone key ring 1"))
    }
}

impl MasterKeys {
    /// With a cache of its own, which is erased when the last clone is dropped.
    pub fn new(secret_keys: &SecretKeys, control: &control::Client) -> MasterKeys {
        MasterKeys { store: StoreKey::new(secret_keys), transit: TransitKeys::default(), control: control.clone() }
    }

    /// With the cache that the node renews.
    pub fn of_node(secret_keys: &SecretKeys, control: &control::Client) -> MasterKeys {
        MasterKeys { transit: secret_keys.transit_keys().clone(), ..MasterKeys::new(secret_keys, control) }
    }

    /// The same object key, wrapped under `current`. Fails for a customer's key.
    pub async fn rewrap(&self, envelope: &Envelope, name: ObjectName<'_>, current: &MasterKey) -> Result<Envelope, Error> {
        let object = self.open(envelope, name, None).await?;
        let unwrapped = self.unwrapped(Some(current)).await?;
        Ok(self.store.wrap_again(&object, envelope, name, current, unwrapped.as_ref())?)
    }

    /// Whether the object key in `envelope` can be unwrapped. Fails for a customer's key.
    pub async fn check_decryptable(&self, envelope: &Envelope, name: ObjectName<'_>) -> Result<(), Error> {
        self.open(envelope, name, None).await.map(drop)
    }

    /// A new, random object key. `customer` counts only for that form.
    pub async fn draw(&self, form: Form, name: ObjectName<'_>, customer: Option<&Key>) -> Result<(Envelope, FreshKey), Error> {
        let unwrapped = self.unwrapped(form.master()).await?;
        Ok(self.store.draw(form, name, unwrapped.as_ref().or(customer))?)
    }

    /// The object key in `envelope`. Success proves that `customer` is the right key, if the form needs one.
    pub async fn open(&self, envelope: &Envelope, name: ObjectName<'_>, customer: Option<&Key>) -> Result<ObjectKey, Error> {
        let unwrapped = self.unwrapped(envelope.form.master()).await?;
        Ok(self.store.open(envelope, name, unwrapped.as_ref().or(customer))?)
    }

    /// `None` unless the Transit engine wraps `master`.
    async fn unwrapped(&self, master: Option<&MasterKey>) -> Result<Option<Key>, Error> {
        let Some(master) = master.filter(|master| master.transit_key().is_some()) else { return Ok(None) };
        match self.transit.held(master) {
            Some(key) => Ok(Some(key)),
            None => self.fetch(master).await.map(Some),
        }
    }

    /// Boxed, to keep the future of every request small.
    fn fetch<'a>(&'a self, master: &'a MasterKey) -> BoxFuture<'a, Result<Key, Error>> {
        let fetch = async move {
            // The last known address serves while the root group is away.
            let directory = self.control.directory(now() + DIRECTORY_TIMEOUT).await.ok().or_else(|| self.control.last_directory());
            let engine = directory.and_then(|directory| directory.transit_engine());
            self.transit.fetch(engine.as_deref(), master).await
        };
        fetch.boxed()
    }
}
