//! The typed client of partitions. It chooses the partition, keeps the session and merges listings.
//!
//! A bucket's keys are spread over several Raft groups. A key's hash picks a *lineage*: a founding partition with all that have split from
//! it. Within the lineage, the key's range picks the *owner*. So a request for one key goes to one partition, while a listing or a change
//! of the bucket spans the lineages. Such a change carries an *attempt*, a rising number from the root group, so that a delayed command
//! cannot undo a newer one.
//!
//! A reply can be lost, and the command is then sent again. Its number in the writer's *session* lets the partition apply it only once.
//!
//! Always holds: each command has its own number, and is never sent again once its future has finished or been dropped. The outcome of a
//! write is uncertain only after [`Error::Unknown`] or a dropped future.

mod acceptance;
mod amend;
pub(crate) mod batches;
pub(crate) mod borders;
pub(crate) mod coverage;
mod events;
mod holds;
mod losses;
pub(crate) mod merge;
mod naming;
pub(crate) mod partitions;
mod ranks;
mod replication;
pub(crate) mod replies;
mod requests;
mod restoring;
pub(crate) mod router;
pub(crate) mod routes;
pub(crate) mod session;
mod splits;
mod tiers;
mod uploads;
mod usage;
pub(crate) mod walks;

use bytes::Bytes;
use protocol::{
    BlobId, BucketId, GroupId, Home, Lifecycle, Record, Revision, UploadId, Version, VersionId, Versioning, WriterId, key_hash,
};
use runtime::probe::waypoint;
use runtime::sync::Semaphore;
use runtime::time::{Instant, timeout_at};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use crate::client::batches::KeyBatches;
use crate::client::borders::ListedKeys;
use crate::client::replies::reply_of;
use crate::client::router::{Router, Served};
use crate::client::routes::Target;
use crate::client::session::Sessions;
use crate::format::answers::{self, WithExtra};
use crate::format::commands::{Command, Page, Query};
use crate::format::extra::Naming;
use crate::format::rows::Share;
use crate::{
    AppliedWrite, BucketRef, BucketUsage, Deletion, Error, FoundVersion, Garbage, GarbageId, ListPage, ListQuery, ListedVersion, Part,
    Partitions, Position, Preconditions, Protection, Range, Terms, VersionPage, VersionQuery, Visit,
};

/// The longest that it takes to learn what became of an upload.
const ASK_WAIT: Duration = Duration::from_secs(2);

/// Reads and writes records; cheap to clone. One writer id, one session per partition.
#[derive(Clone)]
pub struct Client {
    router: Router,
    counters: Arc<WriterCounters>,
    /// The terms that its commands carry. `None`: the default.
    terms: Option<Arc<Terms>>,
    naming: Naming,
    drops_part_bodies: bool,
    /// A permit for each of [`LISTING_CALLS_MAX`].
    listing_calls: Arc<Semaphore>,
}

/// How long an answer to a command is waited for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Wait {
    /// When to give up on a command that was certainly not applied.
    pub deadline: Instant,
    /// Until when to ask for the outcome of a command that may have been applied.
    pub settled: Instant,
}

impl From<Instant> for Wait {
    /// Given up at `deadline`, whatever became of it.
    fn from(deadline: Instant) -> Wait {
        Wait { deadline, settled: deadline }
    }
}

/// The result of a command, and the last revision that it saw or made. The revision orders refusals too. It is `None` if the partition did
/// not answer.
#[derive(Clone, Debug)]
pub struct CommandOutcome<T> {
    /// The partition's reply, or why there is none. After [`Error::Unknown`] the command may have been applied.
    pub result: Result<T, Error>,
    /// The command's place in the order of its partition.
    pub revision: Option<Revision>,
}

impl<T> CommandOutcome<T> {
    /// The outcome of a command that no partition answered. It has no revision.
    pub fn without_answer(error: Error) -> CommandOutcome<T> {
        CommandOutcome { result: Err(error), revision: None }
    }
}

/// Pages of listings that a client and its clones fetch at once. A listing asks all partitions of its bucket, so a few hundred listings
/// would otherwise take all the calls of a connection, and reads of single keys would be refused.
const LISTING_CALLS_MAX: usize = protocol::limits::REQUESTS_PER_CONNECTION_MAX / 4;

/// More commands for one partition, and more blobs, than a writer averages in a millisecond.
const NUMBERS_PER_MS: u64 = 64;

struct WriterCounters {
    writer: WriterId,
    sessions: Sessions,
    /// Uploads begun so far; with the writer id it makes upload ids.
    uploads: AtomicU64,
}

impl Client {
    /// A client of the same replicas for calls that need no session.
    pub fn walks(&self) -> crate::Walks {
        crate::Walks::with_router(self.router.clone())
    }

    /// A client for `writer`, the id that the root group gave to this start of this gateway. Call it once for each writer id, and clone the
    /// client: two clients would number their commands independently, and one would be refused.
    pub fn new(groups: consensus::Client, writer: WriterId) -> Client {
        let base = runtime::time::wall_ms().wrapping_mul(NUMBERS_PER_MS);
        let counters = Arc::new(WriterCounters { writer, sessions: Sessions::new(writer, base), uploads: AtomicU64::new(0) });
        let listing_calls = Arc::new(Semaphore::new(LISTING_CALLS_MAX));
        Client { router: Router::new(groups), counters, terms: None, naming: Naming::default(), drops_part_bodies: false, listing_calls }
    }

    /// The writer numbers its commands and blobs upwards from this, which follows the time of its start. A root group that was set back to
    /// a snapshot gives writer ids out again, while partitions may still have the replies to their commands, and slots their tombstones.
    pub fn counter_base(&self) -> u64 {
        self.counters.sessions.base
    }

    /// The same client, whose commands bring `terms`. Unless those are the default, a partition that has not risen yet refuses
    /// the commands: [`Error::OlderRelease`].
    pub fn with(&self, terms: Terms) -> Client {
        Client { terms: (terms != Terms::default()).then(|| Arc::new(terms)), ..self.clone() }
    }

    /// The same client, whose requests fail before their deadline once their partition has not worked on them for `limit`. See
    /// [`consensus::Client::with_outage_limit`].
    pub fn with_outage_limit(&self, limit: Duration) -> Client {
        Client { router: Router::new(self.router.groups.with_outage_limit(limit)), ..self.clone() }
    }

    /// Open the incarnation in each of its partitions under `attempt` (from the root group, rising). Idempotent.
    #[runtime::boxed]
    pub async fn open_bucket(&self, bucket: &BucketRef, attempt: u64, deadline: Instant) -> Result<(), Error> {
        let _: Vec<()> = self.everywhere(bucket, deadline, |share| Command::OpenBucket { bucket: bucket.id, attempt, share }).await?;
        Ok(())
    }

    /// [`Client::open_bucket`] that also stores the bucket's name. Needs level 11.
    #[runtime::boxed]
    pub async fn open_named_bucket(
        &self,
        bucket: &BucketRef,
        attempt: u64,
        name: &crate::BucketName,
        deadline: Instant,
    ) -> Result<(), Error> {
        let open = |share| Command::OpenNamedBucket { bucket: bucket.id, attempt, share, name: name.clone() };
        let _: Vec<()> = self.everywhere(bucket, deadline, open).await?;
        Ok(())
    }

    /// Close the bucket everywhere under `attempt`, so that writers get [`Error::Closed`]. Returns whether every partition has no key and
    /// no upload. One non-empty partition gives false, even if others were not reached: none has removed the bucket then, and none may
    /// under this attempt.
    #[runtime::boxed]
    pub async fn close_bucket(&self, bucket: &BucketRef, attempt: u64, deadline: Instant) -> Result<bool, Error> {
        let close = |share| Command::CloseBucket { bucket: bucket.id, attempt, share };
        let closed: Vec<Result<bool, Error>> = self.each(bucket, deadline, close).await?;
        if closed.contains(&Ok(false)) {
            return Ok(false);
        }
        closed.into_iter().collect::<Result<Vec<bool>, Error>>().map(|_| true)
    }

    /// Remove the closed, empty incarnation under `attempt`. Afterwards its partitions answer [`Error::NotOpen`], for ever.
    #[runtime::boxed]
    pub async fn remove_bucket(&self, bucket: &BucketRef, attempt: u64, deadline: Instant) -> Result<(), Error> {
        let _: Vec<()> = self.everywhere(bucket, deadline, |_| Command::RemoveBucket { bucket: bucket.id, attempt }).await?;
        Ok(())
    }

    /// Whether the partition of `visit` owns a version or a delete marker of `bucket`.
    #[runtime::boxed]
    pub async fn owns_versions(&self, visit: &Visit, bucket: BucketId, deadline: Instant) -> Result<bool, Error> {
        let query = Query::ListVersions { bucket, query: VersionQuery { max: 1, ..VersionQuery::default() } };
        let ask = || async {
            let Served { reply, extent } = self.read(visit.partition.into(), &query, deadline).await?;
            Ok((reply, extent))
        };
        let reply: Bytes = visit.count(deadline, ask).await?;
        let page: Page<ListedVersion> = reply_of(&reply, answers::decode)?.result?;
        Ok(!page.entries.is_empty())
    }

    /// Abort all uploads of a bucket that is closed everywhere under `attempt` and holds no version. Fails with [`Error::Malformed`], and
    /// does nothing, if a replica runs a release without this command.
    #[runtime::boxed]
    pub async fn discard_uploads(&self, bucket: &BucketRef, attempt: u64, deadline: Instant) -> Result<(), Error> {
        let discard = |max| move |_| Command::DiscardUploads { bucket: bucket.id, attempt, max };
        // The first round discards nothing. If a partition refuses the command, no other has lost an upload yet.
        let mut done: Vec<bool> = self.everywhere(bucket, deadline, discard(0)).await?;
        while !done.iter().all(|done| *done) {
            done = self.everywhere(bucket, deadline, discard(u32::MAX)).await?;
        }
        Ok(())
    }

    /// Set in each partition, under `attempt`, the versioning that writes are judged by from then on.
    #[runtime::boxed]
    pub async fn set_versioning(&self, bucket: &BucketRef, attempt: u64, versioning: Versioning, deadline: Instant) -> Result<(), Error> {
        let set = |_| Command::SetVersioning { bucket: bucket.id, attempt, versioning };
        let _: Vec<()> = self.everywhere(bucket, deadline, set).await?;
        Ok(())
    }

    /// Set the lifecycle in each partition under `attempt`. One without rules removes it. Once this is acknowledged, the old rules expire
    /// nothing more.
    #[runtime::boxed]
    pub async fn set_lifecycle(&self, bucket: &BucketRef, attempt: u64, lifecycle: &Lifecycle, deadline: Instant) -> Result<(), Error> {
        let set = |_| Command::SetLifecycle { bucket: bucket.id, attempt, lifecycle: lifecycle.clone() };
        let _: Vec<()> = self.everywhere(bucket, deadline, set).await?;
        Ok(())
    }

    /// Set in each partition, under `attempt`, what the bucket demands of new versions from then on.
    #[runtime::boxed]
    pub async fn set_protection(&self, bucket: &BucketRef, attempt: u64, protection: Protection, deadline: Instant) -> Result<(), Error> {
        let _: Vec<()> = self.everywhere(bucket, deadline, |_| Command::SetProtection { bucket: bucket.id, attempt, protection }).await?;
        Ok(())
    }

    /// Commit a record, and queue what it replaces as garbage. The partition sets the record's `revision` and `null`. Every blob must be
    /// new: written for this commit and referenced by no other.
    ///
    /// # Errors
    /// - [`Error::Precondition`], [`Error::NoSuchKey`]: `conditions` do not hold.
    /// - [`Error::Closed`], [`Error::NotOpen`]: the bucket is being deleted, or `bucket` is stale.
    /// - [`Error::Settled`]: a blob was [fenced](Client::settle), and must be written anew.
    /// - [`Error::Unknown`]: the record may be committed, now or later, so the caller must not delete its blobs. Any other error means that
    ///   this call has committed nothing.
    pub async fn put(
        &self,
        bucket: &BucketRef,
        key: &str,
        record: Record,
        conditions: Preconditions,
        wait: impl Into<Wait>,
    ) -> CommandOutcome<AppliedWrite> {
        let wait = wait.into();
        let owner = match owner_of(bucket, key) {
            Ok(owner) => owner,
            Err(error) => return CommandOutcome::without_answer(error),
        };
        self.command_seen(owner, &Command::Put { bucket: bucket.id, key: key.to_string(), record, conditions }, wait).await
    }

    /// Delete the key, or one version of it. Deleting what is not there succeeds with `replaced: false`, as in S3, unless
    /// `If-Match` asks for a version: then it is [`Error::NoSuchKey`].
    pub async fn delete(&self, bucket: &BucketRef, key: &str, deletion: Deletion, wait: impl Into<Wait>) -> CommandOutcome<AppliedWrite> {
        let owner = match owner_of(bucket, key) {
            Ok(owner) => owner,
            Err(error) => return CommandOutcome::without_answer(error),
        };
        let Deletion { version, conditions, modified_ms } = deletion;
        let command = Command::Delete { bucket: bucket.id, key: key.to_string(), version, conditions, modified_ms };
        self.command_seen(owner, &command, wait.into()).await
    }

    /// The current object, read linearizably. `None` if the key has no version, or its newest is a delete marker.
    #[runtime::boxed]
    pub async fn get(&self, bucket: &BucketRef, key: &str, deadline: Instant) -> Result<Option<Record>, Error> {
        Ok(self.get_seen(bucket, key, None, deadline).await?.0.version.and_then(Version::record))
    }

    /// The current version, or the one that is named, and the last revision of the partition that the read saw, which shows
    /// its place in the order of writes.
    #[runtime::boxed]
    pub async fn get_seen(
        &self,
        bucket: &BucketRef,
        key: &str,
        version: Option<VersionId>,
        deadline: Instant,
    ) -> Result<(FoundVersion, Revision), Error> {
        let owner = owner_of(bucket, key)?;
        self.ask_seen(owner, &Query::Get { bucket: bucket.id, key: key.to_string(), version }, deadline).await
    }

    /// Where the version of that name stands among those of its key; `None`: there is no such null version.
    #[runtime::boxed]
    pub async fn place(&self, bucket: &BucketRef, key: &str, version: VersionId, deadline: Instant) -> Result<Option<Revision>, Error> {
        let owner = owner_of(bucket, key)?;
        self.ask(owner, &Query::Place { bucket: bucket.id, key: key.to_string(), version }, deadline).await
    }

    /// Rows of a completed upload's parts, `first_number..` in order, at most `max`; parts that Complete did not
    /// name are not among them. Fewer than `max` only if there are no more.
    #[runtime::boxed]
    pub async fn completed_parts(
        &self,
        bucket: &BucketRef,
        key: &str,
        upload: UploadId,
        first_number: u16,
        max: u32,
        deadline: Instant,
    ) -> Result<Vec<Part>, Error> {
        let owner = owner_of(bucket, key)?;
        let mut parts: Vec<Part> = Vec::new();
        loop {
            let (first, wanted) = remaining_parts(&parts, first_number, max);
            let page: Page<Part> = self.asked(owner, Query::CompletedParts { upload, first_number: first, max: wanted }, deadline).await?;
            parts.extend(self.kept_of(page.entries));
            if !page.truncated || parts.len() >= max as usize {
                return Ok(parts);
            }
        }
    }

    /// One page, merged from the bucket's partitions. It goes no further than the smallest last key of a truncated partition. It ends
    /// early, possibly empty, rather than scan until `deadline`.
    #[runtime::boxed]
    pub async fn list(&self, bucket: &BucketRef, query: ListQuery, deadline: Instant) -> Result<ListPage, Error> {
        let max = capped(query.max);
        check_partitions(bucket)?;
        let listed = ListedKeys {
            bucket: bucket.id,
            prefix: &query.prefix,
            delimiter: query.delimiter.as_deref(),
            after: query.after.as_deref(),
            passed: query.passed.as_deref(),
            may_end_empty: true,
        };
        let fetch = |index: usize, first: String, position: merge::Position, count| {
            let mut query = ListQuery { max: count, ..query.clone() };
            query.after = position.after.map_or(query.after, |(name, _)| Some(name));
            query.passed = position.passed.or(query.passed);
            self.fetch_lines(bucket, index, first, Query::List { bucket: bucket.id, query }, deadline)
        };
        let page = listed.page(bucket.partitions.len(), max, enough(deadline), fetch).await?;
        Ok(ListPage { entries: page.entries, truncated: page.truncated, passed: page.passed, read: page.read })
    }

    /// One page of versions and markers, merged as [`Client::list`] does; each key's lie in one partition.
    #[runtime::boxed]
    pub async fn list_versions(&self, bucket: &BucketRef, query: VersionQuery, deadline: Instant) -> Result<VersionPage, Error> {
        let after = query.after_version.map(VersionId::Numbered);
        self.list_versions_after(bucket, query, after, deadline).await
    }

    /// Fence `writer` in one partition: later commits of a new blob with a counter up to `up_to` get [`Error::Settled`]. Returns which of
    /// `asked` are referenced. The others never will be.
    ///
    /// Refused as a whole unless `asked` has at most 10,000 blobs, all covered by the fence and at home in this partition.
    #[runtime::boxed]
    pub async fn settle(
        &self,
        partition: GroupId,
        writer: WriterId,
        up_to: u64,
        asked: Vec<(Home, BlobId)>,
        deadline: Instant,
    ) -> Result<Vec<BlobId>, Error> {
        self.command(partition.into(), &Command::Settle { writer, up_to, asked }, deadline).await
    }

    /// At most `max` next steps of a partition's garbage queue, oldest entries first, behind `after`. Empty at the end.
    #[runtime::boxed]
    pub async fn garbage(&self, partition: GroupId, after: Option<GarbageId>, max: u32, deadline: Instant) -> Result<Vec<Garbage>, Error> {
        self.ask(partition.into(), &Query::Garbage { after, max }, deadline).await
    }

    /// All blobs of this step are gone from all slots of their volumes: forget them. Returns whether the entry is
    /// finished; if not, [`Client::garbage`] gives its next step.
    #[runtime::boxed]
    pub async fn collect(&self, partition: GroupId, entry: GarbageId, through: u16, deadline: Instant) -> Result<bool, Error> {
        self.command(partition.into(), &Command::Collect { entry, through }, deadline).await
    }

    /// State and counts of a bucket in one partition. `None`: it was never opened or closed there.
    #[runtime::boxed]
    pub async fn usage(&self, partition: GroupId, bucket: BucketId, deadline: Instant) -> Result<Option<BucketUsage>, Error> {
        self.ask(partition.into(), &Query::Usage { bucket }, deadline).await
    }

    /// One command to each partition at once. Waits for all of them, also when one fails: none is abandoned.
    pub(crate) async fn everywhere<T: DeserializeOwned>(
        &self,
        bucket: &BucketRef,
        deadline: Instant,
        command: impl Fn(Share) -> Command,
    ) -> Result<Vec<T>, Error> {
        self.each(bucket, deadline, command).await?.into_iter().collect()
    }

    /// [`Client::everywhere`], with what each of them answered.
    async fn each<T: DeserializeOwned>(
        &self,
        bucket: &BucketRef,
        deadline: Instant,
        command: impl Fn(Share) -> Command,
    ) -> Result<Vec<Result<T, Error>>, Error> {
        let of = u32::try_from(bucket.partitions.len()).map_err(|_| Error::Malformed("too many partitions".into()))?;
        check_partitions(bucket)?;
        let commands: Vec<Command> = (0..of).map(|index| command(Share { index, of })).collect();
        let send = |visit: Visit| {
            // A split divides a range of keys, not the hashes. So all partitions of a lineage get the same share.
            let index = bucket.partitions.position(visit.lineage).expect("only its lineages are visited");
            self.command_in(visit, &commands[index], deadline)
        };
        let outcomes = Partitions::of_bucket(&self.walks(), bucket).cover(send).await;
        Ok(outcomes.into_iter().map(|outcome| outcome.result).collect())
    }

    /// Send a bucket's command to the partition of `visit`.
    async fn command_in<T: DeserializeOwned>(&self, visit: Visit, command: &Command, deadline: Instant) -> Result<T, Error> {
        let send = || self.answer::<T>(visit.partition.into(), command, deadline.into());
        let reply = visit.count(deadline, send).await;
        waypoint("bucket-step-in-one-partition").await;
        reply?.result
    }

    /// Exchange blobs for their copies. Retries have the same number, so a refusal proves that it was never applied. Needs level 5.
    #[runtime::boxed]
    pub async fn rebind(&self, partition: GroupId, rebind: crate::Rebind, deadline: Instant) -> Result<(), Error> {
        self.command(partition.into(), &Command::Rebind(rebind), deadline).await
    }

    /// A page of a listing from the owner of the key `first` in the bucket's lineage `index`, and the range that it was read under.
    async fn fetch_lines<L: DeserializeOwned + WithExtra>(
        &self,
        bucket: &BucketRef,
        index: usize,
        first: String,
        query: Query,
        deadline: Instant,
    ) -> Result<(Page<L>, Range), Error> {
        let owner = Target::Owner { lineage: bucket.partitions.without_children()[index], bucket: bucket.id, key: &first };
        let _call = timeout_at(deadline, self.listing_calls.acquire()).await.map_err(|_| Error::Busy)?;
        let Served { reply, extent } = self.read(owner, &query, deadline).await?;
        Ok((reply_of(&reply, answers::decode)?.result?, extent.range))
    }
}

impl Partitions {
    /// The partition that holds `key`, perhaps with some that precede it. Fails if `bucket` has no partitions.
    pub fn around_key(walks: &crate::Walks, bucket: &BucketRef, key: &str) -> Result<Partitions, Error> {
        // A range excludes its lower limit, and a key has no direct predecessor.
        let mut below = Position::new(bucket.id, key);
        below.key.pop();
        let span = Range::new(Some(below), Some(Position::new(bucket.id, key)));
        Ok(Partitions::new(walks, &[partition_of(bucket, key)?].into()).within(span))
    }
}

/// The partition that holds `key`.
pub(crate) fn owner_of<'a>(bucket: &BucketRef, key: &'a str) -> Result<Target<'a>, Error> {
    Ok(Target::Owner { lineage: partition_of(bucket, key)?, bucket: bucket.id, key })
}

/// The keys of `versions`, for each lineage of `bucket`.
pub(crate) fn batches_of<T>(bucket: &BucketRef, versions: &[(String, T)], batch_max: usize) -> Result<Vec<KeyBatches>, Error> {
    let mut by_lineage: BTreeMap<GroupId, Vec<(Position, usize)>> = BTreeMap::new();
    for (index, (key, _)) in versions.iter().enumerate() {
        by_lineage.entry(partition_of(bucket, key)?).or_default().push((Position::new(bucket.id, key), index));
    }
    Ok(by_lineage.into_iter().map(|(lineage, keys)| KeyBatches::new(lineage, keys, batch_max)).collect())
}

impl BucketRef {
    /// The founding partition of the lineage that holds `key`. `None` for a bucket without partitions.
    pub fn lineage_of(&self, key: &str) -> Option<GroupId> {
        partition_of(self, key).ok()
    }
}

/// The founding partition of the lineage that holds `key`.
pub(crate) fn partition_of(bucket: &BucketRef, key: &str) -> Result<GroupId, Error> {
    check_partitions(bucket)?;
    Ok(bucket.partitions.of_hash(key_hash(bucket.id, key)).expect("it has partitions"))
}

fn check_partitions(bucket: &BucketRef) -> Result<(), Error> {
    if bucket.partitions.is_empty() { Err(Error::Malformed("a bucket without partitions".into())) } else { Ok(()) }
}

/// The entries of a page for which a caller asks `max`.
fn capped(max: u32) -> usize {
    (max as usize).min(protocol::limits::LIST_KEYS_MAX)
}

/// Returns a test for whether a listing has scanned long enough and should end its page. Otherwise a listing over many hidden keys would
/// lose all progress at the deadline.
fn enough(deadline: Instant) -> impl Fn() -> bool {
    let begun = runtime::time::now();
    let until = begun + deadline.saturating_duration_since(begun) * runtime::shrinkable("listing-time", 2, 0) / 5;
    move || runtime::time::now() >= until
}

/// Where to go on behind `parts`, and how many are still wanted.
fn remaining_parts(parts: &[Part], first: u16, max: u32) -> (u16, u32) {
    let first = parts.last().map_or(first, |last| last.number.saturating_add(1));
    (first, max.saturating_sub(u32::try_from(parts.len()).unwrap_or(u32::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_without_partitions_is_refused() {
        let bucket = BucketRef { id: BucketId(1), partitions: Default::default() };
        assert!(matches!(partition_of(&bucket, "k"), Err(Error::Malformed(_))));
    }

    #[test]
    fn a_key_lies_in_the_partition_whose_share_holds_its_hash() {
        let bucket = BucketRef { id: BucketId(1), partitions: [GroupId(5), GroupId(9), GroupId(7)].into() };
        let mut hit = std::collections::BTreeSet::new();
        for number in 0..100 {
            let key = format!("key {number}");
            let group = partition_of(&bucket, &key).unwrap();
            let index = bucket.partitions.position(group).unwrap();
            for other in 0..3 {
                assert_eq!(Share { index: other, of: 3 }.holds(key_hash(bucket.id, &key)), other as usize == index);
            }
            hit.insert(group);
        }
        assert_eq!(hit.len(), 3);
    }

    /// Gateways hold these futures across threads.
    #[allow(dead_code, reason = "compiling is the test")]
    fn futures_are_send(client: &Client, bucket: &BucketRef, deadline: Instant) {
        fn send(_: impl Send) {}
        send(client.list(bucket, ListQuery::default(), deadline));
        send(client.list_uploads(bucket, crate::UploadQuery::default(), deadline));
        send(client.close_bucket(bucket, 1, deadline));
        send(client.list_versions(bucket, VersionQuery::default(), deadline));
        send(client.delete(bucket, "k", Deletion::default(), deadline));
    }
}
