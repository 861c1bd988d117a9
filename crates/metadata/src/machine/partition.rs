//! The state machine of one *partition*: a Raft group that holds the records of some keys. It routes each command and query to the file
//! that implements it.
//!
//! Two things are settled before a request is served. Replicas may run different releases, so a command counts only if the group's *command
//! version* includes it. And a split may have moved the key elsewhere, so a partition that takes part in one checks its range first. Its
//! requests and replies travel in an *envelope*, whose *head* tells a client with a stale route where to go.
//!
//! Always holds:
//! - The same commands produce the same rows on every replica.
//! - **Refusals change nothing.** The state hash is the same before and after a refused command.
//! - **Revisions give the order.** The revision is a counter in the rows, and no clock takes it back. Every command that changes objects,
//!   uploads or parts raises it, and so does an election. Every reply carries the last revision that it saw.
//! - **Bounded work.** A command's work is proportional to its size, to one upload's 10,000 part rows without their blobs, or to the 256
//!   rows of an expiry step. A query's work is bounded by its page and by a limit on the rows read.
//!
//! A command that meets an unreadable row stops the replica. If it answered "refused" while other replicas applied the command, a gateway
//! would delete blobs that a record references.

use consensus::{Election, Rows, RowsMut, StateMachine};
use protocol::{GroupId, wire};
use serde::Serialize;

use crate::error::{UNKNOWN_COMMAND, UNKNOWN_QUERY, malformed};
use crate::format::answers::{self, WithExtra};
use crate::format::command_versions::{VERSION_6, VERSION_7, VERSION_9};
use crate::format::commands::{self, Command, Query, Reply};
use crate::format::envelope::{self, RequestHead};
use crate::format::extra::Naming;
use crate::format::partition_messages::{self, PartitionCommand};
use crate::format::rows::{Read, Share, skip_revisions};
use crate::machine::admission::{self, Admission};
use crate::machine::events::{self, EventKind};
use crate::machine::owned::OwnedRows;
use crate::machine::ownership::{SplitPhase, SplitState};
use crate::machine::replica::ReplicaWrite;
use crate::machine::replication::{self, Assignment, LinkRef, ReplicationCommand, ReplicationQuery, VersionPlace};
use crate::machine::split::{SplitCommand, SplitQuery, counts, median, prune, steps};
use crate::machine::usage::UsageRow;
use crate::machine::usage::weight::WeightRow;
use crate::machine::{
    ages, amend, archive_restores, blob, bucket, garbage, guard, jumps, lifecycle, listing, naming, object, overdue, partition_requests,
    protection, ranks, rebind, recovery_mark, rewrap, self_copy, stored, tags, tiers, upload, usage, versions,
};
use crate::{Completion, Deletion, Error, Part, Replica, Terms, Upload, VersionSource};

/// One partition. Its whole state is in its rows.
#[derive(Default)]
pub struct Partition;

impl StateMachine for Partition {
    fn version(&self) -> u32 {
        VERSION_9
    }

    fn note_election(&self, rows: &mut RowsMut<'_>, election: Election) {
        jumps::note_election(rows, election).expect("the counters and the range decode, as every command reads them");
    }

    fn keeps_history(&self, version: u32) -> bool {
        version >= VERSION_7
    }

    fn apply(&self, rows: &mut RowsMut<'_>, request: &[u8]) -> Vec<u8> {
        // The text is fixed: replies are part of what replicas must agree on.
        let Some((head, encoded)) = envelope::open::<RequestHead>(request) else { return unknown(rows) };
        // A command of a later version gets the same reply as from replicas whose release lacks it.
        let decoded = commands::decode_named(encoded).filter(|(_, command)| command.version(encoded) <= rows.version().max(1));
        let (state, decoded) = match (SplitState::find(rows), decoded) {
            (Err(error), _) => return applied::<()>(rows, Err(error)),
            // Without split state there is no range to check. A split's own commands skip the check, as they must reach a frozen or
            // inactive partition.
            (Ok(None), Some((prefix, command))) | (_, Some((prefix, command @ Command::Split(_)))) if head.is_none() => {
                return Partition::apply_command(rows, prefix, command);
            }
            (Ok(None), None) if head.is_none() => return apply_partition_command(rows, encoded),
            // An envelope without split state: the client knows of a split that these rows do not.
            (Ok(None), _) => return unknown(rows),
            (Ok(Some(state)), decoded) => (state, decoded),
        };
        enveloped(admission::of_command(&state, head.as_ref(), decoded.as_ref().map(|(_, command)| command)), || {
            let Some((prefix, mut command)) = decoded else { return apply_partition_command(rows, encoded) };
            // Rows of keys that were handed over stay here until they are pruned, and the command must not change them.
            match admission::confine(&state.ownership.range, &mut command) {
                Ok(()) => Partition::apply_command(rows, prefix, command),
                Err(error) => applied::<()>(rows, Err(error)),
            }
        })
    }

    fn after_recovery(&self, rows: &mut RowsMut<'_>) {
        skip_revisions(rows).expect("the counters decode, as every command reads them");
    }

    fn note_recovery(&self, rows: &mut RowsMut<'_>, recovery_number: u64) {
        replication::pause_after_recovery(rows).expect("the links decode, as every write reads them");
        recovery_mark::note(rows, recovery_number).expect("the counters decode, as every command reads them");
    }

    fn convert(&self, rows: &mut RowsMut<'_>, child: GroupId, hash: u64) -> Option<u32> {
        steps::convert(rows, child, hash).ok()
    }

    fn is_inactive(&self, rows: &RowsMut<'_>) -> bool {
        SplitState::of(rows).is_ok_and(|state| matches!(state.phase, SplitPhase::Inactive { .. }))
    }

    /// The walks of background jobs do not count: each job sends only a few at a time, and must not wait behind the listings of clients.
    fn is_listing(&self, request: &[u8]) -> bool {
        let query = envelope::open::<RequestHead>(request).and_then(|(_, encoded)| wire::decode::<Query>(encoded).ok());
        matches!(query, Some(Query::List { .. } | Query::ListVersions { .. } | Query::ListVersionsAfter { .. } | Query::ListUploads { .. }))
    }

    fn query(&self, rows: &Rows<'_>, request: &[u8]) -> Vec<u8> {
        let unknown = || answered::<()>(rows, Err(malformed(UNKNOWN_QUERY)));
        let Some((head, encoded)) = envelope::open::<RequestHead>(request) else { return unknown() };
        let serve = |state: Option<&SplitState>, decoded| match (decoded, partition_messages::decode(encoded)) {
            (Some(query), _) => Partition::answer(&OwnedRows::new(rows, state), query),
            (None, Some(query)) => answered(rows, partition_requests::answer(&OwnedRows::new(rows, state), query)),
            (None, None) => unknown(),
        };
        // The same cases as in `apply`.
        let (state, decoded) = match (SplitState::find(rows), wire::decode::<Query>(encoded).ok()) {
            (Err(error), _) => return answered::<()>(rows, Err(error)),
            (Ok(state @ None), decoded) | (Ok(state), decoded @ Some(Query::Split(_))) if head.is_none() => {
                return serve(state.as_ref(), decoded);
            }
            (Ok(None), _) => return unknown(),
            (Ok(Some(state)), decoded) => (state, decoded),
        };
        enveloped(admission::of_query(&state, head.as_ref(), decoded.as_ref()), || serve(Some(&state), decoded))
    }
}

impl Partition {
    /// Apply a command that the partition's range and phase admit.
    pub(crate) fn apply_command(rows: &mut RowsMut<'_>, (mut terms, naming): (Terms, Naming), command: Command) -> Vec<u8> {
        if let Err(error) = guard::check(rows, &terms, &command) {
            return applied::<()>(rows, Err(error));
        }
        // This replica is a version that bucket replication brings from another store, not a member of the Raft group.
        if let Some(replica) = &terms.replica {
            return apply_replica(rows, replica, &terms, naming.foreign_id.as_deref(), command);
        }
        let origin = terms.origin.take();
        let is_keyed = naming.is_keyed;
        match command {
            Command::OpenBucket { bucket, attempt, share } => {
                let result = open_bucket(rows, bucket, attempt, share);
                applied(rows, result)
            }
            Command::OpenNamedBucket { bucket, attempt, share, name } => {
                // The name is checked first, because a refusal must change nothing.
                let opened = crate::machine::catalog::check_name(&name).and_then(|()| open_bucket(rows, bucket, attempt, share));
                let result = opened.and_then(|()| crate::machine::catalog::set_name(rows, bucket, &name));
                applied(rows, result)
            }
            Command::CloseBucket { bucket, attempt, share } => {
                let is_new = rows.get(&crate::format::keys::bucket(bucket)).is_none();
                let result = bucket::close(rows, bucket, attempt, share);
                if is_new && result.is_ok() {
                    usage::begin(rows, bucket);
                }
                applied(rows, result)
            }
            Command::RemoveBucket { bucket, attempt } => {
                let result = bucket::remove(rows, bucket, attempt);
                if result == Ok(true) {
                    lifecycle::forget(rows, bucket);
                    protection::forget(rows, bucket);
                    usage::forget(rows, bucket);
                    crate::machine::catalog::forget(rows, bucket);
                    ranks::forget(rows, bucket);
                    events::forget_rules(rows, bucket);
                    replication::forget(rows, bucket).expect("the links decode, as every write reads them");
                }
                applied(rows, result.map(|_| ()))
            }
            Command::Put { bucket, key, record, conditions } => {
                let put = |rows: &mut RowsMut<'_>| object::put(rows, bucket, &key, record, &conditions, terms, is_keyed);
                // The notification is queued by the same command, so a crash cannot keep the object and lose its event.
                let result = events::noting(rows, (bucket, &key, origin.as_deref()), put, |_| (EventKind::Put, None));
                applied(rows, result)
            }
            Command::CopyOntoItself { bucket, key, copy } => {
                let copy = |rows: &mut RowsMut<'_>| self_copy::apply(rows, (bucket, &key), copy, terms.extra, is_keyed);
                let result = events::noting(rows, (bucket, &key, origin.as_deref()), copy, |_| (EventKind::Copied, None));
                applied(rows, result)
            }
            Command::Delete { bucket, key, version, conditions, modified_ms } => {
                let kind = |is_marker| if is_marker && version.is_none() { EventKind::DeletedBehindMarker } else { EventKind::Deleted };
                let delete = |rows: &mut RowsMut<'_>| {
                    object::delete(
                        rows,
                        bucket,
                        &key,
                        &Deletion { version, conditions, modified_ms },
                        &terms,
                        VersionSource::Client,
                        is_keyed,
                    )
                };
                let subject = (bucket, key.as_str(), origin.as_deref());
                let result = events::noting_removal(rows, subject, version, delete, |done| (kind(done.marker), done.version));
                applied(rows, result)
            }
            Command::CreateUpload { bucket, key, upload, headers, tags, checksum, created_ms } => {
                let result =
                    upload::create(rows, bucket, Upload { id: upload, key, headers, tags, checksum, created_ms, extra: terms.extra });
                applied(rows, result)
            }
            Command::PutPart { bucket, key, upload, part } => {
                let result = upload::put_part(rows, bucket, &key, upload, Part { extra: terms.extra, ..part });
                applied(rows, result)
            }
            Command::CompleteUpload { bucket, key, upload, parts, conditions, checksum, modified_ms } => {
                let completion = Completion { parts, conditions, checksum, modified_ms };
                let complete = |rows: &mut RowsMut<'_>| upload::complete(rows, bucket, &key, upload, completion, terms.time, is_keyed);
                let result = events::noting(rows, (bucket, &key, origin.as_deref()), complete, |_| (EventKind::Completed, None));
                applied(rows, result)
            }
            Command::AbortUpload { bucket, key, upload } => {
                let result = upload::abort(rows, bucket, &key, upload);
                applied(rows, result)
            }
            Command::Settle { writer, up_to, asked } => {
                let result = blob::settle(rows, writer, up_to, &asked);
                applied(rows, result)
            }
            Command::Collect { entry, through } => {
                let result = garbage::collect(rows, entry, through);
                applied(rows, result)
            }
            Command::SetVersioning { bucket, attempt, versioning } => {
                let allowed = protection::check_versioning(rows, bucket, versioning);
                let result = allowed.and_then(|()| bucket::set_versioning(rows, bucket, attempt, versioning));
                applied(rows, result)
            }
            Command::SetTags { bucket, key, version, tags } => {
                let set = |rows: &mut RowsMut<'_>| tags::set(rows, bucket, &key, version, tags, terms.time);
                let result = events::noting(rows, (bucket, &key, origin.as_deref()), set, |_| (EventKind::TagsPut, version));
                applied(rows, result)
            }
            Command::SetLifecycle { bucket, attempt, lifecycle } => {
                let result = lifecycle::set(rows, bucket, attempt, lifecycle);
                applied(rows, result)
            }
            Command::MarkAge { revision, now_ms } => {
                let result = ages::mark(rows, revision, now_ms);
                applied(rows, result)
            }
            Command::Expire { bucket, from, at, now_ms } => {
                let result = lifecycle::expire(rows, bucket, &from, &at, now_ms, None, is_keyed);
                applied(rows, result)
            }
            Command::LifecycleStep { bucket, from, at, now_ms, weaker } => {
                let result = lifecycle::expire(rows, bucket, &from, &at, now_ms, Some(&weaker), is_keyed);
                applied(rows, result)
            }
            Command::Restore { bucket, key, version, until_ms } => {
                let result = archive_restores::begin(rows, (bucket, &key, origin.as_deref()), version, until_ms);
                applied(rows, result)
            }
            Command::EndOverdue { found, cutoff } => {
                let result = overdue::end(rows, &found, cutoff);
                applied(rows, result)
            }
            Command::DiscardUploads { bucket, attempt, max } => {
                let result = upload::discard(rows, bucket, attempt, max);
                applied(rows, result)
            }
            Command::SetProtection { bucket, attempt, protection } => {
                let result = protection::set(rows, bucket, attempt, protection);
                applied(rows, result)
            }
            Command::SetRanked { bucket, attempt, seed, accepts } => {
                let result = ranks::set(rows, bucket, attempt, seed, accepts);
                applied(rows, result)
            }
            Command::MergeReplica { .. } => applied::<()>(rows, Err(malformed("the terms name no replica"))),
            Command::Rebind(change) => {
                let result = rebind::apply(rows, &change);
                applied(rows, result)
            }
            Command::SeedUsage { from, rows_max } => {
                let result = usage::seed::step::<UsageRow>(rows, from, rows_max);
                applied(rows, result)
            }
            Command::SeedWeights { from, rows_max } => {
                let result = usage::seed::step::<WeightRow>(rows, from, rows_max);
                applied(rows, result)
            }
            Command::NoteReads { read, clock } => {
                let result = tiers::note_reads(rows, &read, clock);
                applied(rows, result)
            }
            Command::Retier { found, rules } => {
                let result = tiers::retier(rows, &found, &rules);
                applied(rows, result)
            }
            Command::NameBucket { bucket, name } => {
                let result = crate::machine::catalog::set_name(rows, bucket, &name);
                applied(rows, result)
            }
            Command::ConfirmRestore { recovery_number } => {
                let result = crate::machine::unconfirmed_restore::confirm(rows, recovery_number);
                applied(rows, result)
            }
            Command::Hold(change) => {
                let result = crate::machine::hold::apply(rows, change);
                applied(rows, result)
            }
            Command::Rewrap { changes } => {
                let result = rewrap::apply(rows, changes);
                applied(rows, result)
            }
            Command::SetAcl { bucket, key, version, acl } => {
                let set = |rows: &mut RowsMut<'_>| amend::acl(rows, bucket, &key, version, acl);
                let result = events::noting(rows, (bucket, &key, origin.as_deref()), set, |_| (EventKind::AclPut, version));
                applied(rows, result)
            }
            Command::SetLock { bucket, key, version, change } => {
                let result = amend::lock(rows, bucket, &key, version, change, &terms);
                applied(rows, result)
            }
            Command::SetEventRules { bucket, attempt, rules } => {
                let result = events::set_rules(rows, bucket, attempt, &rules);
                applied(rows, result)
            }
            Command::Replication(command) => apply_replication(rows, command),
            Command::Split(command) => apply_split(rows, command),
            Command::RemoveEvents { target, through } => {
                let result = events::queue::remove(rows, &target, through);
                applied(rows, result)
            }
        }
    }

    fn answer(rows: &OwnedRows<'_, Rows<'_>>, query: Query) -> Vec<u8> {
        match query {
            Query::Get { bucket, key, version } => answered_with_extra(rows, object::get(rows, bucket, &key, version)),
            Query::CompletedParts { upload, first_number, max } => {
                answered_with_extra(rows, upload::completed_parts(rows, upload, first_number, max))
            }
            Query::List { bucket, query } => answered_with_extra(rows, listing::objects(rows, bucket, &query, listing::work_bytes())),
            Query::Upload { bucket, key, upload } => answered_with_extra(rows, upload::get(rows, bucket, &key, upload)),
            Query::ListParts { bucket, key, upload, after, max } => {
                answered_with_extra(rows, upload::list_parts(rows, bucket, &key, upload, after, max))
            }
            Query::ListUploads { bucket, query } => {
                answered_with_extra(rows, listing::uploads(rows, bucket, &query, listing::work_bytes()))
            }
            Query::FormerEnvelopes { current, from } => answered(rows, rewrap::list(rows, &current, &from)),
            Query::Named { asked } => answered(rows, blob::named(rows, &asked)),
            Query::Garbage { after, max } => answered(rows, garbage::list(rows, after, max)),
            Query::Usage { bucket } => answered(rows, counts::totals(rows, bucket)),
            Query::ListVersions { bucket, query } => {
                answered_with_extra(rows, listing::versions(rows, bucket, &query, None, listing::work_bytes()))
            }
            Query::ListVersionsAfter { bucket, query, after } => {
                answered_with_extra(rows, listing::versions(rows, bucket, &query, Some(after), listing::work_bytes()))
            }
            Query::HasOldRows { bucket } => answered(rows, ranks::has_old_rows(rows, bucket)),
            Query::VersionIdAt { row } => answered(rows, versions::id_at(rows, &row)),
            Query::Place { bucket, key, version } => {
                let readable = bucket::readable(rows, bucket);
                answered(rows, readable.and_then(|_| versions::place(rows, bucket, &key, version)))
            }
            Query::Lifecycles { after } => answered(rows, lifecycle::list(rows, after)),
            Query::Ahead { bucket, at, now_ms } => answered(rows, lifecycle::ahead(rows, bucket, &at, now_ms, None)),
            Query::LifecycleAhead { bucket, at, now_ms, weaker } => {
                answered(rows, lifecycle::ahead(rows, bucket, &at, now_ms, Some(&weaker)))
            }
            Query::Overdue { from, cutoff } => answered(rows, overdue::list(rows, &from, cutoff)),
            Query::Stored { from, blobs_max } => answered(rows, stored::list(rows, &from, blobs_max)),
            Query::Classed { from, blobs_max } => answered(rows, stored::list_classed(rows, &from, blobs_max)),
            Query::Tiered { from, blobs_max, weaker } => answered(rows, stored::list_tiered(rows, &from, blobs_max, &weaker)),
            Query::UnnotedReads { read, clock } => answered(rows, tiers::unnoted(rows, read, clock)),
            Query::TiersDue { from, rules } => answered(rows, tiers::list_due(rows, &from, &rules)),
            Query::ColdAmounts { buckets } => answered(rows, counts::cold_amounts(rows, &buckets)),
            Query::Catalog { from } | Query::Split(SplitQuery::Catalog { from }) => {
                answered(rows, crate::machine::catalog::page(rows, from))
            }
            Query::RestoreMark => answered(rows, crate::machine::unconfirmed_restore::mark(rows)),
            Query::GetWithForeignId { bucket, key, version } => {
                let found = object::get(rows, bucket, &key, version);
                answered_with_extra(rows, found.and_then(|found| naming::foreign(rows, bucket, &key, &found.extra).map(|id| (found, id))))
            }
            Query::ForeignIds { bucket, versions } => answered(rows, naming::foreign_ids(rows, bucket, &versions)),
            Query::EventsWithForeignIds { target } => answered(rows, events::queue::page_with_foreign_ids(rows, &target)),
            Query::Holds => answered(rows, crate::machine::hold::list(rows)),
            Query::Transitions => answered(rows, crate::machine::transitions::count(rows)),
            Query::UsageCounts { buckets } => answered(rows, counts::usage(rows, &buckets)),
            Query::UnseededUsage { from } => answered(rows, usage::seed::find::<UsageRow>(rows, from)),
            Query::Weights { buckets } => answered(rows, counts::weights(rows, &buckets)),
            Query::UnseededWeights { from } => answered(rows, usage::seed::find::<WeightRow>(rows, from)),
            Query::RecoveryMark => answered(rows, recovery_mark::mark(rows)),
            Query::Replication(query) => answer_replication(rows, query),
            Query::Split(SplitQuery::State) => answered(rows, steps::state(rows)),
            Query::Split(SplitQuery::Measure(cursor)) => answered(rows, median::measure(rows, *cursor)),
            Query::Backlog => answered(rows, events::queue::backlog(rows)),
            Query::Events { target } => answered(rows, events::queue::page(rows, &target)),
        }
    }
}

fn open_bucket(rows: &mut RowsMut<'_>, bucket: protocol::BucketId, attempt: u64, share: Share) -> Result<(), Error> {
    let is_new = rows.get(&crate::format::keys::bucket(bucket)).is_none();
    bucket::open(rows, bucket, attempt, share)?;
    if is_new {
        usage::begin(rows, bucket);
    }
    Ok(())
}

/// The refusal, or what `serve` replies.
fn enveloped(admission: Admission, serve: impl FnOnce() -> Vec<u8>) -> Vec<u8> {
    match admission {
        Ok(None) => serve(),
        Ok(Some(head)) => envelope::wrap(&head, &serve()),
        Err(refusal) => envelope::wrap(&refusal, &[]),
    }
}

/// Apply a request that is no [`Command`]: a [`PartitionCommand`], or else an unknown one.
fn apply_partition_command(rows: &mut RowsMut<'_>, encoded: &[u8]) -> Vec<u8> {
    let decoded = partition_messages::decode::<PartitionCommand>(encoded).filter(|command| command.version() <= rows.version());
    let Some(command) = decoded else { return unknown(rows) };
    let result = partition_requests::apply(rows, command);
    applied(rows, result)
}

fn apply_split(rows: &mut RowsMut<'_>, command: SplitCommand) -> Vec<u8> {
    fn run<T: Serialize>(rows: &mut RowsMut<'_>, step: impl FnOnce(&mut RowsMut<'_>) -> Result<T, Error>) -> Vec<u8> {
        // The step may have ended a freeze.
        let result = step(rows).and_then(|reply| jumps::make_deferred(rows).map(|()| reply));
        applied(rows, result)
    }
    match command {
        SplitCommand::Freeze { child, median, recovery_number } => run(rows, |rows| steps::freeze(rows, child, *median, recovery_number)),
        SplitCommand::HandOver { child, hash } => run(rows, |rows| steps::hand_over(rows, child, hash)),
        SplitCommand::Abandon { child } => run(rows, |rows| steps::abandon(rows, child)),
        SplitCommand::Activate { hash } => run(rows, |rows| steps::activate(rows, Some(hash))),
        SplitCommand::ActivateByTable => run(rows, |rows| steps::activate(rows, None)),
        SplitCommand::Bar => run(rows, steps::bar),
        SplitCommand::SetRange { recovery_number, ownership } => run(rows, |rows| steps::set_range(rows, recovery_number, ownership)),
        SplitCommand::Prune { range } => run(rows, |rows| prune::step(rows, &range)),
    }
}

fn apply_replication(rows: &mut RowsMut<'_>, command: ReplicationCommand) -> Vec<u8> {
    let result = match command {
        ReplicationCommand::SetRules { bucket, attempt, rules } => replication::set_rules(rows, bucket, attempt, &rules),
        ReplicationCommand::SetPaused { bucket, remote, is_paused } => replication::set_paused(rows, bucket, &remote, is_paused),
        ReplicationCommand::Enqueue { bucket, remote, versions, with_replicas } => {
            let result = replication::enqueue(rows, bucket, &remote, &versions, with_replicas);
            return applied(rows, result);
        }
        ReplicationCommand::Backfill { link, rows_max } => replication::backfill(rows, link, rows_max),
        ReplicationCommand::Report { link, reports } => replication::report(rows, link, reports),
        ReplicationCommand::Update { link, update } => replication::update(rows, link, update),
        ReplicationCommand::Sweep => replication::sweep(rows),
        ReplicationCommand::EnqueueChanges { bucket, remote, versions } => {
            let result = replication::enqueue_changes(rows, bucket, &remote, &versions);
            return applied(rows, result);
        }
    };
    applied(rows, result)
}

fn answer_replication(rows: &OwnedRows<'_, Rows<'_>>, query: ReplicationQuery) -> Vec<u8> {
    let hides = |link: &LinkRef, place: &VersionPlace| place.key().is_ok_and(|key| rows.hides(link.bucket, &key));
    match query {
        // The worker of the key's owner sends it. Two workers could send its versions out of order.
        ReplicationQuery::IsDue { link, place } if hides(&link, &place) => answered(rows, Ok(false)),
        ReplicationQuery::Assignment { link, key, .. } if rows.hides(link.bucket, &key) => answered(rows, Ok(None::<Assignment>)),
        ReplicationQuery::Links { first, last } => answered(rows, replication::link_page(rows, first, last)),
        ReplicationQuery::Queued { link, queue, after } => answered(rows, replication::queued_tasks(rows, link, queue, after)),
        ReplicationQuery::Failed { link, after } => answered(rows, replication::failed_tasks(rows, link, after)),
        ReplicationQuery::Assignment { link, key, retry } => answered(rows, replication::assignment(rows, link, &key, retry)),
        ReplicationQuery::IsDue { link, place } => answered(rows, replication::is_due(rows, link, &place)),
        ReplicationQuery::Causes { link, place } => answered(rows, replication::task_causes(rows, link, &place)),
        ReplicationQuery::States { bucket, remote, versions } => {
            answered(rows, replication::version_states(rows, bucket, &remote, &versions))
        }
        ReplicationQuery::WasRemoved { bucket, remote, key, remote_version } => {
            answered(rows, replication::was_removed(rows, bucket, &remote, &key, remote_version.as_deref()))
        }
        ReplicationQuery::Rules { bucket } => answered(rows, replication::rows::rules_of(rows, bucket)),
        ReplicationQuery::Removed { bucket, remote, key, version } => {
            answered(rows, replication::removed_over(rows, bucket, &remote, &key, version))
        }
    }
}

/// Apply a write that bucket replication brings from another store.
fn apply_replica(rows: &mut RowsMut<'_>, replica: &Replica, terms: &Terms, foreign_id: Option<&str>, command: Command) -> Vec<u8> {
    let knows_keyed_ids = rows.version() >= VERSION_6;
    match command {
        Command::Put { bucket, key, record, .. } => {
            let result = ReplicaWrite { bucket, key: &key, replica, terms, foreign_id, knows_keyed_ids }.put(rows, record);
            applied(rows, result)
        }
        Command::CompleteUpload { bucket, key, upload, parts, conditions, checksum, modified_ms } => {
            let completion = Completion { parts, conditions, checksum, modified_ms };
            let result =
                ReplicaWrite { bucket, key: &key, replica, terms, foreign_id, knows_keyed_ids }.complete(rows, upload, &completion);
            applied(rows, result)
        }
        Command::Delete { bucket, key, version, .. } => {
            let result = ReplicaWrite { bucket, key: &key, replica, terms, foreign_id, knows_keyed_ids }.delete(rows, version);
            applied(rows, result)
        }
        Command::MergeReplica { bucket, key, tags, lock } => {
            let result = ReplicaWrite { bucket, key: &key, replica, terms, foreign_id, knows_keyed_ids }.merge(rows, tags, lock);
            applied(rows, result)
        }
        _ => unreachable!("the check of the terms refuses a replica for other commands"),
    }
}

/// The reply to a command that this release, or the group's command version, lacks.
fn unknown(rows: &RowsMut<'_>) -> Vec<u8> {
    applied::<()>(rows, Err(malformed(UNKNOWN_COMMAND)))
}

/// Encode a command's reply with the current revision. Panics if the command met an unreadable row.
fn applied<T: Serialize>(rows: &RowsMut<'_>, result: Result<T, Error>) -> Vec<u8> {
    // Other replicas may have applied the command, so a refusal from this one would be false.
    if let Err(Error::Unavailable(why)) = &result {
        panic!("a command met a row that this replica cannot read: {why}");
    }
    let revision = rows.counters().expect("the counters were read or written by the command, or decode").revision;
    wire::encode(&Reply { revision, result })
}

/// Encode a query's reply with the current revision. A query changes nothing, so an unreadable row is only an error.
fn answered<T: Serialize>(rows: &impl Read, result: Result<T, Error>) -> Vec<u8> {
    wire::encode(&reply(rows, result))
}

fn answered_with_extra<T: Serialize + WithExtra>(rows: &impl Read, result: Result<T, Error>) -> Vec<u8> {
    answers::encode(reply(rows, result))
}

fn reply<T>(rows: &impl Read, result: Result<T, Error>) -> Reply<T> {
    match rows.counters() {
        Ok(counters) => Reply { revision: counters.revision, result },
        Err(error) => Reply { revision: protocol::Revision(0), result: Err(error) },
    }
}
