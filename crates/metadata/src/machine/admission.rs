//! Decides which requests a partition with a row `B` serves. Pure.
//!
//! Always holds:
//! - **Only the owner serves a key.** The request's own key counts, whatever its envelope says.
//! - **Frozen rows do not change**, and an inactive partition serves nothing.
//! - **Only pruning changes foreign keys.** A command that names rows passes over the foreign ones, as it does over missing ones.

use protocol::{BucketId, VersionId};

use crate::Error;
use crate::format::commands::{Command, Query};
use crate::format::envelope::{ReplyHead, RequestHead};
use crate::format::keys;
use crate::format::range::{Position, Range};
use crate::machine::ownership::{PruneStage, SplitPhase, SplitState};
use crate::machine::replication::{ReplicationCommand, ReplicationQuery};

/// The head of the reply to a request that is served; `None` for a bare reply. Or the refusal.
pub(crate) type Admission = Result<Option<ReplyHead>, Box<ReplyHead>>;

/// What a request is about.
#[derive(Clone, Copy)]
enum Scope<'a> {
    Key(BucketId, &'a str),
    /// A key that only the envelope names.
    PositionInEnvelope,
    /// The partition's part of a bucket.
    Bucket(BucketId),
    /// Whatever the partition owns.
    Partition,
}

/// `command` is `None` if this release does not know it, or if it is a [`crate::PartitionCommand`].
pub(crate) fn of_command(state: &SplitState, head: Option<&RequestHead>, command: Option<&Command>) -> Admission {
    let served = admit(state, head, command.map_or(Scope::Partition, scope_of_command), state.awaits_range)?;
    // A backfill must not count foreign versions as done, as the range may widen again. A confirmation would queue foreign garbage.
    let needs_pruned = matches!(command, Some(Command::Replication(ReplicationCommand::Backfill { .. }) | Command::ConfirmRestore { .. }));
    match state.phase {
        SplitPhase::Frozen { .. } => Err(ReplyHead::Frozen.into()),
        _ if needs_pruned && state.pruning.is_some() => Err(ReplyHead::Unpruned.into()),
        _ => Ok(served),
    }
}

/// The same for a query.
pub(crate) fn of_query(state: &SplitState, head: Option<&RequestHead>, query: Option<&Query>) -> Admission {
    let awaits_range = state.awaits_range && !matches!(query, Some(Query::Catalog { .. }));
    let served = admit(state, head, query.map_or(Scope::Partition, scope_of_query), awaits_range)?;
    let reads_queue = matches!(query, Some(Query::Replication(ReplicationQuery::Queued { .. } | ReplicationQuery::Failed { .. })));
    let has_foreign_tasks = state.pruning.as_ref().is_some_and(|pruning| pruning.stage == PruneStage::Tasks);
    if reads_queue && has_foreign_tasks { Err(ReplyHead::Unpruned.into()) } else { Ok(served) }
}

fn admit(state: &SplitState, head: Option<&RequestHead>, scope: Scope<'_>, awaits_range: bool) -> Admission {
    if awaits_range || matches!(state.phase, SplitPhase::Inactive { .. }) {
        return Err(ReplyHead::Inactive.into());
    }
    let (range, moved) = (&state.ownership.range, || Err(ReplyHead::Moved(state.ownership.clone()).into()));
    let Some(RequestHead { position }) = head else { return if *range == Range::WHOLE { Ok(None) } else { moved() } };
    match (scope, position) {
        (_, Some(position)) if !range.contains(position.bucket, &position.key) => moved(),
        (Scope::Key(bucket, key), _) if !range.contains(bucket, key) => moved(),
        (Scope::PositionInEnvelope, None) => moved(),
        (Scope::Key(..) | Scope::PositionInEnvelope, Some(_)) => Ok(Some(ReplyHead::Served(None))),
        _ => Ok(Some(ReplyHead::Served(Some(state.ownership.clone())))),
    }
}

/// Take the foreign rows and keys out of a command that was admitted. Fails as the command would if they were pruned already.
pub(crate) fn confine(range: &Range, command: &mut Command) -> Result<(), Error> {
    if matches!(scope_of_command(command), Scope::Bucket(bucket) if !range.overlaps(&Range::of_bucket(bucket))) {
        return Err(Error::NotOpen);
    }
    // The command itself refuses a row that has no position.
    let owns = |row: &[u8]| keys::bucket_in(row).zip(keys::split(row)).is_none_or(|(bucket, (key, _))| range.contains(bucket, &key));
    let keep_owned = |bucket, versions: &mut Vec<(String, VersionId)>| versions.retain(|(key, _)| range.contains(bucket, key));
    match command {
        Command::Rebind(rebind) if !owns(&rebind.at.row) => return Err(Error::Changed),
        // A home has only the hash of its key, so the blob may be another partition's.
        Command::Settle { asked, .. } if !asked.is_empty() && *range != Range::WHOLE => return Err(Error::NotOpen),
        Command::EndOverdue { found: rows, .. } | Command::NoteReads { read: rows, .. } | Command::Retier { found: rows, .. } => {
            rows.retain(|row| owns(row));
        }
        Command::Rewrap { changes } => changes.retain(|change| owns(&change.row)),
        Command::Replication(ReplicationCommand::Report { link, reports }) => {
            reports.retain(|report| owns(&report.place.object_row(link.bucket)));
        }
        Command::Replication(
            ReplicationCommand::Enqueue { bucket, versions, .. } | ReplicationCommand::EnqueueChanges { bucket, versions, .. },
        ) => keep_owned(*bucket, versions),
        _ => {}
    }
    Ok(())
}

/// The single key that an encoded command is about, if it is about one.
pub fn position_of_command(request: &[u8]) -> Option<Position> {
    let (_, encoded) = crate::format::envelope::open::<RequestHead>(request)?;
    position_in(scope_of_command(&crate::format::commands::decode_named(encoded)?.1))
}

/// The same for a query. A listing has none.
pub fn position_of_query(request: &[u8]) -> Option<Position> {
    let (_, encoded) = crate::format::envelope::open::<RequestHead>(request)?;
    position_in(scope_of_query(&protocol::wire::decode(encoded).ok()?))
}

fn position_in(scope: Scope<'_>) -> Option<Position> {
    if let Scope::Key(bucket, key) = scope { Some(Position::new(bucket, key)) } else { None }
}

fn scope_of_command(command: &Command) -> Scope<'_> {
    use Command::*;
    use ReplicationCommand::*;
    match command {
        Put { bucket, key, .. }
        | CopyOntoItself { bucket, key, .. }
        | Delete { bucket, key, .. }
        | CreateUpload { bucket, key, .. }
        | PutPart { bucket, key, .. }
        | CompleteUpload { bucket, key, .. }
        | AbortUpload { bucket, key, .. }
        | SetTags { bucket, key, .. }
        | SetAcl { bucket, key, .. }
        | SetLock { bucket, key, .. }
        | Restore { bucket, key, .. }
        | MergeReplica { bucket, key, .. } => Scope::Key(*bucket, key),
        OpenBucket { bucket, .. }
        | OpenNamedBucket { bucket, .. }
        | CloseBucket { bucket, .. }
        | RemoveBucket { bucket, .. }
        | SetVersioning { bucket, .. }
        | SetLifecycle { bucket, .. }
        | Expire { bucket, .. }
        | LifecycleStep { bucket, .. }
        | DiscardUploads { bucket, .. }
        | SetProtection { bucket, .. }
        | SetEventRules { bucket, .. }
        | SetRanked { bucket, .. }
        | NameBucket { bucket, .. }
        | Replication(SetRules { bucket, .. } | SetPaused { bucket, .. } | Enqueue { bucket, .. } | EnqueueChanges { bucket, .. }) => {
            Scope::Bucket(*bucket)
        }
        Replication(Backfill { link, .. } | Report { link, .. } | Update { link, .. }) => Scope::Bucket(link.bucket),
        Settle { .. } | Collect { .. } | MarkAge { .. } | RemoveEvents { .. } | Hold(_) | Replication(Sweep) => Scope::Partition,
        SeedUsage { .. } | SeedWeights { .. } | ConfirmRestore { .. } | Split(_) => Scope::Partition,
        // These name rows, which `confine` checks.
        Rewrap { .. } | EndOverdue { .. } | Rebind(_) | NoteReads { .. } | Retier { .. } => Scope::Partition,
    }
}

/// A query about several keys needs no check here: it does not see the foreign ones, and its reply has the range.
fn scope_of_query(query: &Query) -> Scope<'_> {
    use Query::*;
    use ReplicationQuery::*;
    match query {
        Get { bucket, key, .. }
        | GetWithForeignId { bucket, key, .. }
        | Upload { bucket, key, .. }
        | ListParts { bucket, key, .. }
        | Place { bucket, key, .. }
        | Replication(Removed { bucket, key, .. } | WasRemoved { bucket, key, .. }) => Scope::Key(*bucket, key),
        CompletedParts { .. } => Scope::PositionInEnvelope,
        List { .. } | ListUploads { .. } | ListVersions { .. } | ListVersionsAfter { .. } | ForeignIds { .. } => Scope::Partition,
        Named { .. } | Garbage { .. } | Stored { .. } | Classed { .. } | Tiered { .. } | VersionIdAt { .. } => Scope::Partition,
        Lifecycles { .. } | Ahead { .. } | LifecycleAhead { .. } | Overdue { .. } | FormerEnvelopes { .. } => Scope::Partition,
        Usage { .. } | UsageCounts { .. } | UnseededUsage { .. } | Weights { .. } | UnseededWeights { .. } => Scope::Partition,
        UnnotedReads { .. } | TiersDue { .. } | ColdAmounts { .. } | Transitions | HasOldRows { .. } | Catalog { .. } => Scope::Partition,
        Backlog | Events { .. } | EventsWithForeignIds { .. } | RecoveryMark | RestoreMark | Holds | Split(_) => Scope::Partition,
        Replication(Causes { .. }) => Scope::Partition,
        Replication(Links { .. } | Queued { .. } | Failed { .. } | Assignment { .. } | IsDue { .. } | States { .. } | Rules { .. }) => {
            Scope::Partition
        }
    }
}
