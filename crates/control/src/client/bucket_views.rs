//! Client calls for a bucket together with its [`BucketAccess`].

use super::Client;
use super::roster::IDENTITY_AGE_MAX;
use crate::commands::{Command, Query, Reply, applied_somehow, unexpected};
use crate::directory::ClusterStanding;
use crate::directory::accounts::Account;
use crate::rows::bucket_access::{AccessPart, BucketAccess, BucketView, bound_text};
use crate::{Bucket, BucketState, Error};
use access::{AccountId, Kind, NamedPrincipal, Policy};
use protocol::{BucketId, wire};
use runtime::time::{Instant, now};

/// What a cached view costs besides its settings, roughly.
const VIEW_BYTES: usize = 1024;

impl Client {
    /// The bucket and its settings, possibly cached. With a live watch the view lags by the network delay, and without one by 5 s. If the
    /// root is unreachable the last known view is returned, [outdated](BucketView::outdated) after 30 s. States are treated as by
    /// [`bucket`](Self::bucket).
    #[runtime::boxed]
    pub async fn bucket_view(&self, name: &str, deadline: Instant) -> Result<BucketView, Error> {
        let known = self.caches().view(name);
        let limit = match known {
            Some(known) if !known.is_due => return Ok(known.value),
            Some(_) => self.caches().refresh_deadline(deadline),
            None => deadline,
        };
        match self.bucket_view_now(name, limit).await {
            Err(error @ (Error::Unavailable(_) | Error::Unknown(_) | Error::Busy)) => {
                self.caches().views.excuse(name, now());
                self.cached_bucket_view(name).ok_or(error)
            }
            fetched => fetched,
        }
    }

    /// The bucket and its settings as the root has them now, linearizable.
    #[runtime::boxed]
    pub async fn bucket_view_now(&self, name: &str, deadline: Instant) -> Result<BucketView, Error> {
        let asked = now();
        let answer = self.query(Query::BucketAccess { name: name.to_owned() }, deadline).await;
        if answer == Err(Error::NoSuchBucket) {
            self.forget_bucket(name);
        }
        match answer? {
            (revision, Reply::BucketAccess(found)) => Ok(self.keep_view(*found, None, revision, asked)),
            (revision, Reply::BucketWithWebsite(found, website)) => Ok(self.keep_view(*found, Some(website), revision, asked)),
            (revision, Reply::BucketWithReplication(mut found, website, replication)) => {
                found.1.replication = Some(*replication);
                Ok(self.keep_view(*found, website, revision, asked))
            }
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// The view if it is cached, however long ago. Never asks the root.
    pub fn cached_bucket_view(&self, name: &str) -> Option<BucketView> {
        self.caches().view(name).map(|known| known.value)
    }

    /// Like [`begin_create_bucket`](Self::begin_create_bucket), for a bucket that has `settings` from its first moment. With a lock its
    /// versioning is enabled, and the caller gives both to the partitions before it finishes.
    ///
    /// An unfinished creation by another account is [`Error::BucketExists`]; one with another lock is [`Error::Refused`].
    #[runtime::boxed]
    pub async fn begin_bucket(
        &self,
        name: &str,
        owner: AccountId,
        created_ms: u64,
        mut settings: BucketAccess,
        deadline: Instant,
    ) -> Result<Bucket, Error> {
        if owner == AccountId::FIRST && settings == BucketAccess::default() {
            return self.begin_create_bucket(name, &Account::first().name, created_ms, deadline).await;
        }
        if let Some(text) = &mut settings.policy {
            self.bind_policy(name, text, deadline).await?;
        }
        let command = Command::BeginBucket { name: name.to_owned(), owner, created_ms, settings: Box::new(settings) };
        let begun = self.bucket_command(command, deadline).await?;
        runtime::probe::never_twice("bucket attempt", &[begun.attempt]);
        Ok(begun)
    }

    /// Replace one setting of the live bucket `id`. See also [`refusals`](crate::refusals).
    ///
    /// Lock, encryption, notification and replication take a new attempt. The caller gives them all to every partition under it, then calls
    /// [`finish_spreading`](Self::finish_spreading). Until then the bucket is [unfinished](Self::unfinished_buckets).
    #[runtime::boxed]
    pub async fn set_bucket_access(&self, name: &str, id: BucketId, mut part: AccessPart, deadline: Instant) -> Result<BucketView, Error> {
        if let AccessPart::Policy(Some(text)) = &mut part {
            self.bind_policy(name, text, deadline).await?;
        }
        let asked = now();
        let answer = self.command(Command::SetBucketAccess { name: name.to_owned(), id, part }, deadline).await;
        self.mark_bucket_stale(name);
        match answer? {
            (revision, Reply::BucketAccess(set)) => Ok(self.keep_view(*set, None, revision, asked)),
            (revision, Reply::BucketWithWebsite(set, website)) => Ok(self.keep_view(*set, Some(website), revision, asked)),
            (revision, Reply::BucketWithReplication(mut set, website, replication)) => {
                set.1.replication = Some(*replication);
                Ok(self.keep_view(*set, website, revision, asked))
            }
            (_, other) => Err(applied_somehow(&other)),
        }
    }

    /// Every partition has the bucket's settings under `attempt`. [`Error::StaleAttempt`] if another attempt has begun.
    #[runtime::boxed]
    pub async fn finish_spreading(&self, name: &str, attempt: u64, deadline: Instant) -> Result<(), Error> {
        self.done(name, Command::FinishSpreading { name: name.to_owned(), attempt }, deadline).await
    }

    /// A client that deletes only the bucket `id`, and sets versioning, tags and lifecycle only for it. For a later bucket of the same
    /// name, which may have another owner, these fail with [`Error::NoSuchBucket`].
    pub fn bound_to(&self, id: BucketId) -> Client {
        Client { inner: self.inner.clone(), bound: Some(id) }
    }

    /// The bucket's policy [as a reader gets it](crate::Directory::shown_policy); `None` if it has none.
    #[runtime::boxed]
    pub async fn shown_policy(&self, view: &BucketView, deadline: Instant) -> Result<Option<String>, Error> {
        match (&view.access.policy, &view.policy) {
            (Some(text), Some(policy)) if policy.named_principals().any(NamedPrincipal::can_have_namesake) => {
                Ok(Some(self.directory_now(deadline).await?.shown_policy(text, policy.bound())))
            }
            (text, _) => Ok(text.clone()),
        }
    }

    /// Check the principals of a policy, and turn its text into what is stored. A text that does not parse denies everything anyway.
    async fn bind_policy(&self, bucket: &str, text: &mut String, deadline: Instant) -> Result<(), Error> {
        let Ok(policy) = Policy::parse(Kind::Bucket(bucket), text) else { return Ok(()) };
        // The stored form depends on the level, so this cannot leave the wait to the proposal.
        self.require_level_of(self.base_level(), deadline).await?;
        *text = self.policy_to_store(&policy, text, deadline).await?;
        let has_names = policy.named_principals().next().is_some();
        if has_names && let Some(bound) = self.directory_now(deadline).await?.bind(&policy)? {
            *text = bound_text(bound, text);
        }
        Ok(())
    }

    fn keep_view(
        &self,
        (bucket, settings, standing): (Bucket, BucketAccess, ClusterStanding),
        website: Option<Vec<u8>>,
        revision: u64,
        asked: Instant,
    ) -> BucketView {
        // Twice, for the compiled policy.
        let bytes = VIEW_BYTES + 2 * wire::encode(&settings).len() + website.as_ref().map_or(0, Vec::len);
        let bytes = bytes + settings.replication.as_ref().map_or(0, |replication| wire::encode(replication).len());
        let settings = BucketAccess { website, ..settings };
        let mut view = BucketView::new(bucket, settings, self.learn(standing).unconfirmed);
        let mut caches = self.caches();
        caches.keep_bucket(&view.bucket, revision);
        if view.bucket.state == BucketState::Live {
            caches.views.keep(&view.bucket.name, view.clone(), bytes, revision, asked);
        }
        // The process may have been paused since it asked.
        view.expire_if(now().saturating_duration_since(asked) >= IDENTITY_AGE_MAX);
        view
    }
}
