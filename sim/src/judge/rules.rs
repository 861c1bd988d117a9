//! [`Rules`] checks each command of a partition's log without the product's state machine. So a broken fence (I10, I11) or a forbidden blob
//! reference (I5, Home) shows at once, long before data is lost.

use super::replies::accepted;
use super::usage::scan;
use super::versions::canonical;
use crate::violation::Violation;
use consensus::rows::MemoryRows;
use metadata::commands::Command;
use metadata::replication::ReplicationCommand;
use metadata::rows::{self, BucketRow, Share};
use metadata::{AppliedWrite, CompletedUpload, ExpiredItem, ExpiryStep, ExpiryTarget, Range, TaggedVersion};
use protocol::{BlobId, Body, BucketId, Home, RankedId, Revision, VersionId, Versioning, WriterId, key_hash};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The command version from which ids depend on their keys, and a write need only outrank the versions of its key.
const KEYED_FROM: u32 = 6;

/// What was accepted so far in one partition.
#[derive(Clone, Default)]
pub(super) struct Rules {
    buckets: BTreeMap<BucketId, BucketState>,
    /// By writer, the counter up to which nothing new may be named.
    settled: BTreeMap<WriterId, u64>,
    /// The last revision that a write of a key made.
    revision: Option<Revision>,
    /// Blobs that were named since they were last taken, and the homes that named them.
    named: Vec<(BlobId, Home)>,
    /// Of the command that is being judged.
    foreign_writes: Vec<Violation>,
    /// The version at which the partition applies commands.
    pub command_version: u32,
    /// The positions that it owns; `None`: all. The versions of other keys are kept, as a recovery may widen the range again.
    pub range: Option<Range>,
}

/// An incarnation of a bucket, as the accepted commands left it.
#[derive(Clone)]
struct BucketState {
    id: BucketId,
    state: State,
    /// The highest that was obeyed.
    attempt: u64,
    share: Share,
    versioning: Versioning,
    /// Keys with each version and marker that they have; the one of a key where versioning was never set is a null version.
    versions: BTreeSet<(String, VersionId)>,
    /// The highest rank that a client was told or a replica brought. `None`: it is not ranked.
    last_rank: Option<u64>,
    /// Whether the partition has reached [`KEYED_FROM`].
    is_keyed: bool,
    /// The ids that must be unique in the bucket, with their keys, since they were last taken.
    given: Vec<(RankedId, String)>,
}

/// What made a version.
#[derive(Clone, Copy, Debug)]
enum Author {
    Client,
    Lifecycle,
    Replication(RankedId),
}

impl BucketState {
    fn new(id: BucketId, state: State, attempt: u64, share: Share) -> BucketState {
        BucketState {
            id,
            state,
            attempt,
            share,
            versioning: Versioning::Unversioned,
            versions: BTreeSet::new(),
            last_rank: None,
            is_keyed: false,
            given: Vec::new(),
        }
    }

    /// How a bucket stands, for people.
    fn words(known: Option<&BucketState>) -> String {
        known.map_or_else(|| "unknown here".to_owned(), |standing| format!("{} under attempt {}", standing.state, standing.attempt))
    }

    /// The version id that a write of `revision` makes here, as returned to the client.
    fn told(&self, revision: Revision) -> Option<VersionId> {
        match self.versioning {
            Versioning::Unversioned => None,
            Versioning::Enabled => Some(VersionId::Numbered(revision)),
            Versioning::Suspended => Some(VersionId::Null),
        }
    }

    /// A version or a marker of `key` was made.
    fn made(&mut self, key: &str, revision: Revision, told: Option<VersionId>, author: Author, fence: &mut impl FnMut(String)) {
        let (made, versioning) = (canonical(self.id, told), self.versioning);
        let last_rank = self.last_rank.map(|last| if self.is_keyed { self.newest_rank(key) } else { last });
        let is_right = match (last_rank.filter(|_| versioning == Versioning::Enabled), author, made) {
            (Some(last), Author::Client, VersionId::Ranked(id)) => id.rank >= RankedId::rank_at(0).max(last + 2),
            (Some(_), Author::Lifecycle, VersionId::Ranked(_)) => true,
            (Some(_), Author::Replication(sent), VersionId::Ranked(id)) => id == sent,
            (None, Author::Client | Author::Lifecycle, VersionId::Ranked(id)) if told == Some(made) => {
                self.is_keyed && versioning == Versioning::Enabled && id.is_old() && id.rank == revision.0
            }
            (None, Author::Client | Author::Lifecycle, _) => told == self.told(revision),
            _ => false,
        };
        if !is_right {
            let state = format!("versioning is {versioning:?}, and the last rank {last_rank:x?}");
            fence(format!("a write of {key} by {author:?} at revision {revision} was told {}; {state}", named(told)));
        }
        if let (Some(last), Author::Client | Author::Replication(_), VersionId::Ranked(id)) = (&mut self.last_rank, author, made) {
            *last = id.rank.max(*last);
        }
        if let (true, Author::Client | Author::Lifecycle, Some(VersionId::Ranked(id))) = (self.is_keyed, author, told) {
            self.given.push((id, key.to_owned()));
        }
        self.versions.insert((key.to_owned(), made));
    }

    /// The highest rank among the versions of `key`, or 0.
    fn newest_rank(&self, key: &str) -> u64 {
        let of_key = self.versions.range((key.to_owned(), VersionId::Null)..).take_while(|(of, _)| of == key);
        of_key.filter_map(|(_, id)| if let VersionId::Ranked(id) = id { Some(id.rank) } else { None }).max().unwrap_or(0)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Open,
    Closed,
    Removed,
}

impl fmt::Display for State {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            State::Open => "open",
            State::Closed => "closed",
            State::Removed => "removed",
        })
    }
}

/// Bucket and key of the row that `rebind` changes.
pub(super) fn owner_of(rebind: &metadata::Rebind) -> Option<(BucketId, String)> {
    Some((metadata::keys::bucket_in(&rebind.at.row)?, metadata::keys::split(&rebind.at.row)?.0))
}

/// A version id as an answer has it, for people.
fn named(told: Option<VersionId>) -> String {
    told.map_or_else(|| "no version".to_owned(), |id| format!("version {id}"))
}

impl Rules {
    /// Take in a command that was applied, with the replica in its terms and its reply; says what it should not have done.
    pub(super) fn judge(&mut self, command: &Command, replica: Option<RankedId>, reply: &[u8]) -> Vec<Violation> {
        let (mut found, author) = (Vec::new(), replica.map_or(Author::Client, Author::Replication));
        let mut fence = |text: String| found.push(Violation::new("bucket-fence", format!("I11: {text}")));
        self.buckets.values_mut().for_each(|standing| standing.is_keyed = self.command_version >= KEYED_FROM);
        match command {
            Command::OpenBucket { bucket, attempt, share } | Command::OpenNamedBucket { bucket, attempt, share, .. }
                if accepted::<()>(reply).is_some() =>
            {
                self.obey(*bucket, *attempt, *share, State::Open, &mut fence);
            }
            // One that is removed stays so, and says that it is empty.
            Command::CloseBucket { bucket, .. } if self.buckets.get(bucket).is_some_and(|known| known.state == State::Removed) => {}
            Command::CloseBucket { bucket, attempt, share } if accepted::<bool>(reply).is_some() => {
                self.obey(*bucket, *attempt, *share, State::Closed, &mut fence);
            }
            Command::RemoveBucket { bucket, attempt } if accepted::<()>(reply).is_some() => match self.buckets.get_mut(bucket) {
                None => fence(format!("bucket {bucket} was removed where it was never opened")),
                Some(standing) => {
                    if *attempt < standing.attempt || standing.state == State::Open {
                        fence(format!(
                            "bucket {bucket} was removed by attempt {attempt}; it is {} under {}",
                            standing.state, standing.attempt
                        ));
                    }
                    let is_own = |key: &str| self.range.as_ref().is_none_or(|range| range.contains(*bucket, key));
                    if let Some((key, version)) = standing.versions.iter().find(|(key, _)| is_own(key)) {
                        fence(format!("bucket {bucket} was removed with {} versions, {version} of {key} for one", standing.versions.len()));
                    }
                    standing.state = State::Removed;
                }
            },
            Command::Put { bucket, key, record, .. } if let Some(applied) = accepted::<AppliedWrite>(reply) => {
                self.revision = self.revision.max(Some(applied.revision));
                self.write(*bucket, key, &mut fence).made(key, applied.revision, applied.version, author, &mut fence);
                self.name(*bucket, key, &record.body, &mut found);
            }
            Command::CopyOntoItself { bucket, key, .. } if let Some(applied) = accepted::<AppliedWrite>(reply) => {
                self.revision = self.revision.max(Some(applied.revision));
                self.write(*bucket, key, &mut fence).made(key, applied.revision, applied.version, author, &mut fence);
            }
            Command::Delete { bucket, key, version, .. } if let Some(applied) = accepted::<AppliedWrite>(reply) => {
                self.revision = self.revision.max(Some(applied.revision));
                let standing = self.write(*bucket, key, &mut fence);
                if version.is_none() && standing.versioning != Versioning::Unversioned {
                    standing.made(key, applied.revision, applied.version, author, &mut fence);
                } else {
                    standing.versions.remove(&(key.clone(), canonical(*bucket, *version)));
                }
            }
            Command::CreateUpload { bucket, key, .. } | Command::AbortUpload { bucket, key, .. } if accepted::<()>(reply).is_some() => {
                self.write(*bucket, key, &mut fence);
            }
            Command::PutPart { bucket, key, part, .. } if accepted::<()>(reply).is_some() => {
                self.write(*bucket, key, &mut fence);
                self.name(*bucket, key, &part.body, &mut found);
            }
            Command::Rebind(rebind) if let (Some(()), Some((bucket, key))) = (accepted(reply), owner_of(rebind)) => {
                self.write(bucket, &key, &mut fence);
                self.name(bucket, &key, &Body::Blobs(rebind.swaps.iter().map(|(_, copy)| *copy).collect()), &mut found);
            }
            Command::CompleteUpload { bucket, key, .. } if let Some(completed) = accepted::<CompletedUpload>(reply) => {
                let record = &completed.record;
                // A repeated one answers with the record that it made before, whatever became of the key since.
                let repeated = Some(record.revision) <= self.revision;
                self.revision = self.revision.max(Some(record.revision));
                let standing = self.write(*bucket, key, &mut fence);
                if !repeated {
                    standing.made(key, record.revision, completed.versioned.then(|| completed.version_id()), author, &mut fence);
                }
            }
            Command::SetVersioning { bucket, attempt, versioning } if accepted::<()>(reply).is_some() => match self.buckets.get_mut(bucket)
            {
                Some(standing) if standing.state == State::Open && *attempt >= standing.attempt => {
                    (standing.attempt, standing.versioning) = (*attempt, *versioning);
                }
                known => {
                    let known = BucketState::words(known.as_deref());
                    fence(format!("bucket {bucket} obeyed attempt {attempt} to set its versioning to {versioning:?}; it is {known}"));
                }
            },
            Command::SetLifecycle { bucket, attempt, .. }
            | Command::SetProtection { bucket, attempt, .. }
            | Command::SetRanked { bucket, attempt, .. }
            | Command::Replication(ReplicationCommand::SetRules { bucket, attempt, .. })
                if accepted::<()>(reply).is_some() =>
            {
                match self.buckets.get_mut(bucket) {
                    Some(standing) if standing.state == State::Open && *attempt >= standing.attempt => {
                        standing.attempt = *attempt;
                        standing.last_rank = standing.last_rank.or(matches!(command, Command::SetRanked { .. }).then_some(0));
                    }
                    known => {
                        let known = BucketState::words(known.as_deref());
                        fence(format!("bucket {bucket} obeyed attempt {attempt} to change a setting; it is {known}"));
                    }
                }
            }
            Command::Expire { bucket, .. } | Command::LifecycleStep { bucket, .. }
                if let Some(ExpiryStep { gone, .. }) = accepted(reply) =>
            {
                for ExpiredItem { key, what, revision, marker } in gone {
                    self.revision = self.revision.max(Some(revision));
                    let standing = self.write(*bucket, &key, &mut fence);
                    match (what, marker) {
                        (ExpiryTarget::Current(_), Some(_)) => standing.made(&key, revision, marker, Author::Lifecycle, &mut fence),
                        (ExpiryTarget::Current(_), None) => drop(standing.versions.remove(&(key, VersionId::Null))),
                        (ExpiryTarget::Version(_, id), _) => drop(standing.versions.remove(&(key, canonical(*bucket, Some(id))))),
                        (ExpiryTarget::Upload(_) | ExpiryTarget::Transition(..), _) => {}
                    }
                }
            }
            Command::SetTags { bucket, key, version, .. }
            | Command::SetAcl { bucket, key, version, .. }
            | Command::SetLock { bucket, key, version, .. }
                if let Some(tagged) = accepted::<TaggedVersion>(reply) =>
            {
                self.revision = self.revision.max(Some(tagged.revision));
                let standing = self.write(*bucket, key, &mut fence);
                let place = (key.clone(), canonical(*bucket, version.or(tagged.version)));
                if !standing.versions.contains(&place) {
                    fence(format!("tags, an ACL or a lock were given to version {} of {key}, which is not there", place.1));
                }
                if version.is_some() && tagged.version.is_some() && place.1 != canonical(*bucket, tagged.version) {
                    fence(format!("{} of {key} was to be changed, and {} was", named(*version), named(tagged.version)));
                }
            }
            Command::Settle { writer, up_to, .. } if accepted::<Vec<BlobId>>(reply).is_some() => {
                let floor = self.settled.entry(*writer).or_default();
                *floor = (*floor).max(*up_to);
            }
            _ => {}
        }
        found.append(&mut self.foreign_writes);
        found
    }

    /// A restore has given the buckets in `amended` the settings that the root group has.
    pub(super) fn follow_settings(&mut self, amended: &MemoryRows) {
        for (key, _, row) in scan::<BucketRow>(amended, metadata::keys::family(metadata::keys::BUCKETS)) {
            let Some(id) = metadata::keys::bucket_in(&key) else { continue };
            let state = match row.state {
                rows::BucketState::Open => State::Open,
                rows::BucketState::Closed => State::Closed,
                rows::BucketState::Removed => State::Removed,
            };
            let standing = self.buckets.entry(id).or_insert(BucketState::new(id, state, row.attempt, row.share));
            (standing.state, standing.attempt, standing.versioning) = (state, row.attempt, row.versioning);
            standing.last_rank = standing.last_rank.or(amended.rows().get(&metadata::keys::ranking(id)).map(|_| 0));
        }
    }

    /// Blobs that were named since the last call.
    pub(super) fn take_named(&mut self) -> Vec<(BlobId, Home)> {
        std::mem::take(&mut self.named)
    }

    /// The version ids that were given since the last call and must be unique in their bucket, with their keys.
    pub(super) fn take_given(&mut self) -> Vec<((BucketId, RankedId), String)> {
        let of_bucket = |standing: &mut BucketState| {
            let bucket = standing.id;
            std::mem::take(&mut standing.given).into_iter().map(move |(id, key)| ((bucket, id), key))
        };
        self.buckets.values_mut().flat_map(of_bucket).collect()
    }

    fn obey(&mut self, bucket: BucketId, attempt: u64, share: Share, state: State, fence: &mut impl FnMut(String)) {
        let standing = self.buckets.entry(bucket).or_insert(BucketState::new(bucket, state, attempt, share));
        if attempt < standing.attempt {
            fence(format!("bucket {bucket} obeyed attempt {attempt} to be {state} after it had obeyed {}", standing.attempt));
        }
        if standing.state == State::Removed {
            fence(format!("bucket {bucket} was removed, and attempt {attempt} made it {state}"));
        }
        standing.attempt = standing.attempt.max(attempt);
        standing.state = state;
        if state == State::Open {
            standing.share = share;
        }
    }

    /// The standing of a bucket that took a write to `key`.
    fn write(&mut self, bucket: BucketId, key: &str, fence: &mut impl FnMut(String)) -> &mut BucketState {
        if let Some(range) = self.range.as_ref().filter(|range| !range.contains(bucket, key)) {
            let text = format!("I14: a partition that owns {range:?} took a write to {key} of bucket {bucket}");
            self.foreign_writes.push(Violation::new("only-the-owner-serves", text));
        }
        let nowhere = Share { index: 0, of: 0 };
        let known = self.buckets.contains_key(&bucket);
        let standing = self.buckets.entry(bucket).or_insert(BucketState::new(bucket, State::Closed, 0, nowhere));
        if !known {
            fence(format!("bucket {bucket} took a write to {key}, and was never opened there"));
        } else if standing.state != State::Open {
            fence(format!("bucket {bucket} took a write to {key}, and is {}", standing.state));
        } else if !standing.share.holds(key_hash(bucket, key)) {
            fence(format!("bucket {bucket} took a write to {key}, which lies in another partition"));
        }
        standing
    }

    fn name(&mut self, bucket: BucketId, key: &str, body: &Body, found: &mut Vec<Violation>) {
        let Body::Blobs(blobs) = body else { return };
        for blob in blobs.iter().map(|named| named.blob) {
            if self.settled.get(&blob.writer).is_some_and(|floor| blob.counter <= *floor) {
                let text = format!("I5: blob {blob} was named by {key} of bucket {bucket} after it was settled that it never would be");
                found.push(Violation::new("settled-blob", text));
            }
            self.named.push((blob, Home::of(bucket, key)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::Preconditions;
    use metadata::commands::Reply;
    use protocol::record::Headers;
    use protocol::wire;
    use protocol::{BlobRef, Record, VolumeId};
    use serde::Serialize;

    const BUCKET: BucketId = BucketId(7);
    const ALL: Share = Share { index: 0, of: 1 };

    fn done<T: Serialize>(result: T) -> Vec<u8> {
        wire::encode(&Reply { revision: Revision(1), result: Ok(result) })
    }

    fn open(attempt: u64) -> (Command, Vec<u8>) {
        (Command::OpenBucket { bucket: BUCKET, attempt, share: ALL }, done(()))
    }

    fn close(attempt: u64) -> (Command, Vec<u8>) {
        (Command::CloseBucket { bucket: BUCKET, attempt, share: ALL }, done(true))
    }

    fn remove(attempt: u64) -> (Command, Vec<u8>) {
        (Command::RemoveBucket { bucket: BUCKET, attempt }, done(()))
    }

    fn put(counter: u64) -> (Command, Vec<u8>) {
        put_as(counter, None)
    }

    /// One that is told that it made `version`.
    fn put_as(counter: u64, version: Option<VersionId>) -> (Command, Vec<u8>) {
        let blob = BlobId { writer: WriterId(3), counter };
        let record = Record {
            revision: Revision(0),
            null: true,
            bytes: 1,
            etag: String::new(),
            checksum: None,
            headers: Headers::default(),
            modified_ms: 0,
            tags: Vec::new(),
            body: Body::Blobs(vec![BlobRef { volume: VolumeId(1), blob, bytes: 1, checksum: 0 }]),
        };
        let conditions = Preconditions::default();
        let applied = AppliedWrite { revision: Revision(1), replaced: false, version, marker: false };
        (Command::Put { bucket: BUCKET, key: "k".into(), record, conditions }, done(applied))
    }

    fn settle(up_to: u64) -> (Command, Vec<u8>) {
        (Command::Settle { writer: WriterId(3), up_to, asked: Vec::new() }, done(Vec::<BlobId>::new()))
    }

    /// How many of `commands` break a rule.
    fn broken(commands: &[(Command, Vec<u8>)]) -> usize {
        let mut rules = Rules::default();
        commands.iter().map(|(command, reply)| rules.judge(command, None, reply).len()).sum()
    }

    #[test]
    fn what_the_fences_let_pass_is_accepted() {
        assert_eq!(broken(&[open(1), put(1), close(2), open(2), put(2)]), 0);
        assert_eq!(broken(&[close(3), open(3), close(4), remove(4), close(5)]), 0);
        let refused = wire::encode(&Reply::<AppliedWrite> { revision: Revision(1), result: Err(metadata::Error::Closed) });
        assert_eq!(broken(&[open(1), close(2), (put(1).0, refused)]), 0);
    }

    #[test]
    fn a_command_that_passes_a_fence_is_found() {
        for commands in [
            vec![put(1)],
            vec![open(1), close(2), put(1)],
            vec![open(2), close(3), open(2)],
            vec![open(1), close(2), remove(2), open(3)],
            vec![open(1), put(1), close(2), remove(2)],
            vec![open(1), remove(1)],
        ] {
            assert_eq!(broken(&commands), 1, "{:?}", commands.last());
        }
        let elsewhere = Share { index: 1 - (key_hash(BUCKET, "k") % 2) as u32, of: 2 };
        assert_eq!(broken(&[(Command::OpenBucket { bucket: BUCKET, attempt: 1, share: elsewhere }, done(())), put(1)]), 1);
    }

    #[test]
    fn a_foreign_key_takes_no_write_and_keeps_no_bucket_from_being_removed() {
        let mut rules = Rules::default();
        let mut judge = |range, (command, reply): (Command, Vec<u8>)| {
            rules.range = range;
            rules.judge(&command, None, &reply).len()
        };
        let lower = || Some(Range::new(None, Some(metadata::Position::new(BUCKET, "j"))));
        assert_eq!([judge(None, open(1)), judge(None, put(1)), judge(lower(), put(2))], [0, 0, 1]);
        assert_eq!([judge(lower(), close(2)), judge(lower(), remove(2))], [0, 0]);
    }

    #[test]
    fn a_version_is_made_as_the_partition_was_told_last() {
        let set = |attempt, versioning| (Command::SetVersioning { bucket: BUCKET, attempt, versioning }, done(()));
        let numbered = Some(VersionId::Numbered(Revision(1)));
        let enabled = [open(1), put(1), set(2, Versioning::Enabled)];
        let after = |last: (Command, Vec<u8>)| broken(&[enabled.to_vec(), vec![last]].concat());
        assert_eq!(after(put_as(2, numbered)), 0);
        assert_eq!(after(put_as(2, Some(VersionId::Null))), 1);
        assert_eq!(after(put(2)), 1);
        assert_eq!(after(set(1, Versioning::Suspended)), 1);
        assert_eq!(broken(&[open(1), set(2, Versioning::Suspended), put_as(1, numbered)]), 1);
        // A marker hides the version before it; the bucket is not empty.
        let marker = AppliedWrite { revision: Revision(2), replaced: true, version: Some(VersionId::Numbered(Revision(2))), marker: true };
        let delete =
            Command::Delete { bucket: BUCKET, key: "k".into(), version: None, conditions: Preconditions::default(), modified_ms: 0 };
        assert_eq!(broken(&[enabled.to_vec(), vec![(delete, done(marker)), close(3), remove(3)]].concat()), 1);
    }

    #[test]
    fn tags_are_given_to_versions_that_are_there() {
        let tag = |version: Option<VersionId>, told| {
            let command = Command::SetTags { bucket: BUCKET, key: "k".into(), version, tags: Vec::new() };
            (command, done(TaggedVersion { revision: Revision(2), version: told }))
        };
        let numbered = Some(VersionId::Numbered(Revision(1)));
        let set = (Command::SetVersioning { bucket: BUCKET, attempt: 2, versioning: Versioning::Enabled }, done(()));
        assert_eq!(broken(&[open(1), put(1), tag(None, None), tag(Some(VersionId::Null), None)]), 0);
        let versioned = [open(1), set, put_as(1, numbered)];
        let after = |last: (Command, Vec<u8>)| broken(&[versioned.to_vec(), vec![last]].concat());
        assert_eq!((after(tag(None, numbered)), after(tag(numbered, numbered))), (0, 0));
        assert_eq!((after(tag(Some(VersionId::Null), Some(VersionId::Null))), after(tag(None, Some(VersionId::Null)))), (1, 1));
        assert_eq!(broken(&[open(1), tag(None, None)]), 1);
        assert_eq!(broken(&[open(1), put(1), close(2), tag(None, None)]), 1);
    }

    #[test]
    fn a_blob_that_is_named_after_it_was_settled_is_found() {
        assert_eq!(broken(&[open(1), settle(4), put(5)]), 0);
        assert_eq!(broken(&[open(1), settle(4), put(4)]), 1);
    }
}
