//! Client calls for S3 identities: an operator's changes, and a gateway's lookups.

use super::{Client, RETRY_PAUSE, refresh_deadline};
use crate::Error;
use crate::client::cache::CacheLookup;
use crate::commands::{Command, Query, Reply, applied_somehow, unexpected};
use crate::directory::accounts::{Holder, KeyOwner};
use crate::rows::{Identity, SALT_BYTES};
use access::AccountId;
use runtime::sync::Mutex;
use runtime::time::{Instant, now, timeout_at};

/// The start and result of the last load of all identities. Locked during a load, so that concurrent callers share one.
pub(super) type Loads = Mutex<Option<(Instant, Result<(), Error>)>>;

impl Client {
    /// Create an identity that may do everything in the first account.
    /// The caller draws `access_key` and `salt` at random. Idempotent.
    #[runtime::boxed]
    pub async fn create_identity(
        &self,
        access_key: &str,
        name: &str,
        salt: [u8; SALT_BYTES],
        deadline: Instant,
    ) -> Result<Identity, Error> {
        let holder = Holder::User { account: AccountId::FIRST, name: access_key.to_owned(), policies: None };
        self.issue_key(access_key, name, salt, &holder, deadline).await
    }

    /// Begin the next generation of an identity with another random `salt`: another secret key.
    #[runtime::boxed]
    pub async fn rotate_identity(&self, access_key: &str, salt: [u8; SALT_BYTES], deadline: Instant) -> Result<Identity, Error> {
        identity_of(self.command(Command::RotateIdentity { access_key: access_key.to_owned(), salt }, deadline).await?.1)
    }

    /// Enable or disable an identity. Gateways know within [`IDENTITY_AGE_MAX`](crate::IDENTITY_AGE_MAX).
    #[runtime::boxed]
    pub async fn set_identity_enabled(&self, access_key: &str, enabled: bool, deadline: Instant) -> Result<Identity, Error> {
        identity_of(self.command(Command::SetIdentityEnabled { access_key: access_key.to_owned(), enabled }, deadline).await?.1)
    }

    /// Remove an identity for good. Gateways know within [`IDENTITY_AGE_MAX`](crate::IDENTITY_AGE_MAX).
    #[runtime::boxed]
    pub async fn remove_identity(&self, access_key: &str, deadline: Instant) -> Result<(), Error> {
        match self.command(Command::RemoveIdentity { access_key: access_key.to_owned() }, deadline).await? {
            (_, Reply::Done) => Ok(()),
            (_, other) => Err(applied_somehow(&other)),
        }
    }

    /// All identities as they are now, linearizable, by access key.
    #[runtime::boxed]
    pub async fn identities(&self, deadline: Instant) -> Result<Vec<Identity>, Error> {
        Ok(self.list_identities(deadline).await?.1)
    }

    /// The identity of this access key, at most [`IDENTITY_AGE_MAX`](crate::IDENTITY_AGE_MAX) old; `None` if there is none. With a live
    /// watch it lags only by the network delay. Fails if the cache is too old and the root is unreachable.
    ///
    /// A lookup fetches all identities at once, one caller at a time, and nothing while the cache is fresh.
    #[runtime::boxed]
    pub async fn identity(&self, access_key: &str, deadline: Instant) -> Result<Option<Identity>, Error> {
        let known = self.caches().identity(access_key);
        if let CacheLookup::Fresh(found) = known {
            return Ok(found);
        }
        let is_known = matches!(known, CacheLookup::Stale(Some(_)));
        let loaded = self.load_identities(refresh_deadline(is_known, deadline)).await;
        // Check the age again: the process may have been paused since the query was sent.
        let mut caches = self.caches();
        match (loaded, caches.identity(access_key)) {
            (Ok(()), CacheLookup::Fresh(found) | CacheLookup::Stale(found)) => Ok(found),
            (Ok(()), CacheLookup::Absent) => Err(Error::Unavailable("the list of identities from the root group arrived too late".into())),
            // Never claim absence from a stale cache: a newly created identity would be called unknown.
            (
                Err(Error::Unavailable(_) | Error::Unknown(_) | Error::Busy),
                CacheLookup::Fresh(found @ Some(_)) | CacheLookup::Stale(found @ Some(_)),
            ) => {
                runtime::probe!("placement: a known identity was served while the root could not be asked");
                caches.excuse_identities();
                Ok(found)
            }
            (Err(error), _) => Err(error),
        }
    }

    /// As [`identity`](Self::identity), but `None` is linearizable: a key is found as soon as its creation was acknowledged.
    ///
    /// Callers with unknown keys share one small query at a time, so guessing access keys puts little load on the root.
    #[runtime::boxed]
    pub async fn identity_even_if_new(&self, access_key: &str, deadline: Instant) -> Result<Option<Identity>, Error> {
        let cached = self.identity(access_key, deadline).await?;
        if cached.is_some() || self.directory_now(deadline).await?.get::<KeyOwner>(access_key).is_none() {
            return Ok(cached);
        }
        self.load_identities(deadline).await?;
        self.identity(access_key, deadline).await
    }

    /// All identities, if a live watch covers them.
    pub fn covered_identities(&self) -> Option<Vec<Identity>> {
        self.caches().covered_identities()
    }

    /// Have the caches hold all identities as they were at some moment after this call.
    async fn load_identities(&self, limit: Instant) -> Result<(), Error> {
        let came = now();
        let Ok(mut last) = timeout_at(limit, self.inner.loads.lock()).await else { return Err(Error::Busy) };
        // A load that began after this call serves this caller too.
        if let Some((_, result)) = last.as_ref().filter(|(asked, _)| *asked >= came) {
            return result.clone();
        }
        let asked = now();
        if asked + RETRY_PAUSE >= limit {
            return Err(Error::Busy);
        }
        let result = self.list_identities(limit).await.map(|(revision, identities)| {
            self.caches().keep_identities(identities, revision, asked);
        });
        *last = Some((asked, result.clone()));
        result
    }

    pub(super) async fn list_identities(&self, deadline: Instant) -> Result<(u64, Vec<Identity>), Error> {
        match self.query(Query::Identities, deadline).await? {
            (revision, Reply::Identities(identities)) => Ok((revision, identities)),
            (_, other) => Err(unexpected(&other)),
        }
    }
}

fn identity_of(reply: Reply) -> Result<Identity, Error> {
    match reply {
        Reply::Identity(identity) => Ok(identity),
        other => Err(applied_somehow(&other)),
    }
}
