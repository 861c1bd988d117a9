//! The state machine of the root group. Its rows hold its whole state; `docs/internals/formats/placement.md` lists them.
//!
//! Always holds: `apply` is a pure function of rows and command. A refused command changes no row. A command that changes something raises
//! `revision` by one, unless it only notes the use of keys.

pub mod buckets;
mod clock;
mod clock_steps;
pub mod drives;
pub mod groups;
pub mod identities;
mod invitations;
mod jumps;
mod key_uses;
pub mod map;
mod map_changes;
mod map_edits;
pub(crate) mod map_rows;
pub(crate) mod owners;
pub mod partitions;
pub mod pause;
mod recoveries;
pub mod restoring;
mod rights;
mod rule_levels;
mod tables;
pub mod time;
pub mod volumes;
pub mod writers;

pub use tables::fingerprint_in;

use crate::commands::{Answer, Command, LEVEL_4, LEVEL_5, LEVEL_6, LEVEL_7, LEVEL_8, LEVEL_9, LEVEL_10, LEVEL_11, Query, Reply};
use crate::commands::{VERSION_9, VERSION_11, VERSION_13};
use crate::root_messages::{RootCommand, RootQuery, RootReply};
use crate::{Bootstrap, BucketAccess, Error};
use buckets::{access_row, settings};
use bytes::Bytes;
use consensus::{Election, Rows, RowsMut, StateMachine};
use protocol::wire;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use volumes::{uses, works};

/// The root group's state machine. Its whole state is in its rows.
#[derive(Default)]
pub struct Root;

/// The numbers that never go back. No id below one of them is ever given out again.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Counters {
    /// Raised by each command that changed something.
    pub revision: u64,
    /// The last writer id given out.
    pub writer: u64,
    /// The last bucket incarnation given out.
    pub bucket: u64,
    /// The last attempt number: one counter for all buckets and groups, so that an attempt at a former bucket of the same
    /// name can never pass for one at the present bucket.
    pub attempt: u64,
    /// The last volume id given out.
    pub volume: u64,
    /// Rows of buckets, in whatever state.
    pub buckets: u64,
    /// Volumes in state Sealed.
    pub volumes_sealed: u64,
    /// Volumes in whatever state that are marked at risk.
    pub volumes_at_risk: u64,
}

const COUNTERS: &[u8] = b"counters";
/// How far a group recovery advances each counter: more than lost commands can have used.
const SKIPPED: u64 = 1 << 32;

/// The verdict on a command: what to reply, and whether rows were written (then the counters are too).
pub(crate) enum Verdict<R = Reply> {
    Changed(R),
    Unchanged(R),
}

impl Verdict {
    /// The same verdict on a [`RootCommand`] that has no result.
    fn done(self) -> Verdict<RootReply> {
        match self {
            Verdict::Changed(_) => Verdict::Changed(RootReply::Done),
            Verdict::Unchanged(_) => Verdict::Unchanged(RootReply::Done),
        }
    }
}

impl StateMachine for Root {
    fn version(&self) -> u32 {
        VERSION_13
    }

    fn note_election(&self, rows: &mut RowsMut<'_>, election: Election) {
        jumps::note_election(rows, election);
    }

    fn keeps_history(&self, version: u32) -> bool {
        version >= VERSION_11
    }

    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        let mut counters = counters(rows);
        if let Some(command) = RootCommand::decode(command).filter(|command| command.since() <= rows.version()) {
            let verdict = apply_root_command(rows, &mut counters, command);
            return conclude(rows, counters, verdict);
        }
        let verdict = match wire::decode::<Command>(command) {
            Ok(command) if command.since() <= rows.version() => {
                let changes_rights = rights::are_changed_by(&command);
                let verdict = apply_command(rows, &mut counters, command);
                if changes_rights && matches!(verdict, Ok(Verdict::Changed(_))) {
                    rights::note_change(rows, counters.revision + 1);
                }
                verdict
            }
            // The text is fixed, because replies are replicated state and builds may word decoding errors differently. Until all replicas
            // know a command, all refuse it.
            _ => Err(Error::Malformed("the root group cannot read this command".to_owned())),
        };
        conclude(rows, counters, verdict)
    }

    fn after_recovery(&self, rows: &mut RowsMut<'_>) {
        let mut counters = counters(rows);
        let Counters { revision, writer, bucket, attempt, volume, buckets: _, volumes_sealed: _, volumes_at_risk: _ } = &mut counters;
        for number in [revision, writer, bucket, attempt, volume] {
            *number += SKIPPED;
        }
        rows.put(COUNTERS, &wire::encode(&counters));
        groups::doubt(rows);
        drives::skip(rows);
        map_rows::skip(rows);
        map_changes::forget_all(rows);
        invitations::end_all(rows);
        // A lost command may have withdrawn a right. Also below level 2: the command that raised the level may be among the lost.
        tables::set_standing(rows, |standing| standing.unconfirmed = true);
    }

    fn note_recovery(&self, rows: &mut RowsMut<'_>, recovery_number: u64) {
        recoveries::skip_by_time(rows, recovery_number);
        partitions::doubt(rows, recovery_number);
    }

    /// Cluster time is a lower bound, and catches up by itself.
    fn is_routine(&self, command: &[u8]) -> bool {
        matches!(wire::decode::<Command>(command), Ok(Command::MarkTime { .. }))
            || matches!(RootCommand::decode(command), Some(RootCommand::NoteClockStep { expected_ms, shown_ms, .. }) if expected_ms == shown_ms)
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        let counters: Counters = decode_row(rows.get(COUNTERS)).unwrap_or_default();
        if let Some(query) = RootQuery::decode(query) {
            return wire::encode(&(counters.revision, answer_root_query(rows, query)));
        }
        let result = match wire::decode::<Query>(query) {
            Ok(Query::Bootstrap) => Ok(Reply::Bootstrap(decode_row(rows.get(map::BOOTSTRAP)))),
            Ok(Query::Bucket { name }) => buckets::query(rows, &name),
            Ok(Query::Buckets { after, max }) => Ok(buckets::query_page(rows, &after, max)),
            Ok(Query::Volume { volume }) => volumes::query(rows, volume),
            Ok(Query::Unsealed) => Ok(volumes::query_unsealed(rows, &counters)),
            Ok(Query::Time) => Ok(Reply::Time { now_ms: time::now_ms(rows.get(time::row())) }),
            Ok(Query::Groups { from, max }) => Ok(groups::query_page(rows, from, max, |group| partitions::is_future(rows, group))),
            Ok(Query::Partitions { after }) => Ok(partitions::query(rows, after)),
            Ok(Query::Recoveries) => Ok(recoveries::query(rows)),
            Ok(Query::LostDrives) => Ok(drives::query_lost(rows)),
            Ok(Query::BucketTags { name }) => settings::query_tags(rows, &name),
            Ok(Query::BucketLifecycle { name }) => settings::query_lifecycle(rows, &name),
            Ok(Query::Identities) => Ok(identities::query(rows)),
            Ok(Query::UnfinishedBuckets { after }) => Ok(buckets::query_unfinished(rows, &after)),
            Ok(Query::Volumes { after, max }) => Ok(volumes::query_page(rows, after, max)),
            Ok(Query::VolumeUses { after, max }) => Ok(uses::query(rows, &counters, after, max)),
            Ok(Query::RemovedVolumes { after }) => Ok(uses::query_removed(rows, after)),
            Ok(Query::Works) => Ok(works::query(rows)),
            Ok(Query::VolumeAndWork { volume }) => works::query_volume(rows, volume),
            Ok(Query::NewDrives) => Ok(drives::query(rows)),
            Ok(Query::Map) => map_edits::query(rows),
            Ok(Query::MapSince { revision }) => map_edits::query_since(rows, &counters, revision),
            Ok(Query::MapVersion) => Ok(Reply::MapVersion(map_rows::query_head(rows).map_or(0, |head| head.version))),
            Ok(Query::VolumesOn { drive, after, max }) => volumes::index::query(rows, drive, after, max),
            Ok(Query::Invitation { hash }) => Ok(invitations::query(rows, &hash)),
            Ok(Query::Standing) => Ok(Reply::Standing(tables::query_standing(rows))),
            Ok(Query::DirectoryIndex { known }) => Ok(tables::query_index(rows, known)),
            Ok(Query::DirectoryRows { keys }) => Ok(tables::query_rows(rows, &keys)),
            Ok(Query::ReplicatedBuckets { after }) => Ok(buckets::replication_row::query_page(rows, &after)),
            Ok(Query::BucketAccess { name }) => access_row::query(rows, &name),
            Err(error) => Err(Error::Malformed(error.to_string())),
        };
        wire::encode(&Answer { revision: counters.revision, result })
    }
}

/// Raise the revision if the command changed something, and encode the answer.
fn conclude<R: Serialize>(rows: &mut RowsMut<'_>, mut counters: Counters, verdict: Result<Verdict<R>, Error>) -> Vec<u8> {
    if matches!(verdict, Ok(Verdict::Changed(_))) {
        counters.revision += 1;
        rows.put(COUNTERS, &wire::encode(&counters));
    }
    let result = verdict.map(|(Verdict::Changed(reply) | Verdict::Unchanged(reply))| reply);
    wire::encode(&(self::counters(rows).revision, result))
}

fn answer_root_query(rows: &Rows<'_>, query: RootQuery) -> Result<RootReply, Error> {
    match query {
        RootQuery::BucketsOf { account, after } => Ok(RootReply::Buckets(buckets::index::query_owned(rows, account, &after))),
        RootQuery::KeyUses { access_key } => Ok(RootReply::KeyUses(key_uses::query(rows, access_key.as_deref()))),
        RootQuery::RightsRevision => Ok(RootReply::RightsRevision(rights::query(rows))),
        RootQuery::WithheldMs => Ok(RootReply::WithheldMs(clock_steps::withheld_ms(|key| rows.get(key)))),
        RootQuery::CatchUp => Ok(RootReply::CatchUp(clock::query_catch_up(rows))),
        RootQuery::Clock { clocks_ms } => Ok(RootReply::Clock(clock::query(rows, clocks_ms))),
    }
}

fn apply_root_command(rows: &mut RowsMut<'_>, counters: &mut Counters, command: RootCommand) -> Result<Verdict<RootReply>, Error> {
    match command {
        RootCommand::EnterNinthLevel => Ok(owners::enter_later_level(rows, counters, LEVEL_9).done()),
        RootCommand::EnterTenthLevel => Ok(owners::enter_later_level(rows, counters, LEVEL_10).done()),
        RootCommand::EnterEleventhLevel => Ok(owners::enter_later_level(rows, counters, LEVEL_11).done()),
        RootCommand::NoteClockJump { from_ms } => Ok(time::note_jump(rows, from_ms)),
        RootCommand::NoteClockStep { expected_ms, shown_ms, is_confirmed } => {
            Ok(clock_steps::note(rows, expected_ms, shown_ms, is_confirmed))
        }
        RootCommand::AcceptClock { cluster_ms, clocks_ms } => clock::accept(rows, counters, cluster_ms, clocks_ms),
        RootCommand::ReplaceSecret { access_key, salt, enabled, writes } => {
            let verdict = owners::replace_secret(rows, counters, &access_key, salt, enabled, writes)?;
            rights::note_change(rows, counters.revision + 1);
            Ok(verdict.done())
        }
        RootCommand::NoteKeyUses { uses } => Ok(key_uses::note(rows, &uses)),
        RootCommand::SkipVolumes { horizon } => Ok(jumps::skip_volumes(counters, horizon)),
        RootCommand::ClaimInvitation { hash, claimed } => invitations::claim(rows, &hash, &claimed).map(Verdict::done),
    }
}

fn apply_command(rows: &mut RowsMut<'_>, counters: &mut Counters, command: Command) -> Result<Verdict, Error> {
    match command {
        Command::Bootstrap(bootstrap) if rows.version() < VERSION_9 => apply_bootstrap(rows, &bootstrap, map::DRIVES_BELOW_VERSION_9_MAX),
        Command::Bootstrap(bootstrap) => apply_bootstrap(rows, &bootstrap, map::DRIVES_MAX),
        Command::OpenWriter => Ok(writers::open(counters)),
        Command::BeginCreateBucket { name, owner, created_ms } => {
            buckets::begin_create(rows, counters, name, owner, created_ms, &BucketAccess::default())
        }
        Command::FinishCreateBucket { name, attempt } => buckets::finish_create(rows, &name, attempt),
        Command::BeginDeleteBucket { name } => buckets::begin_delete(rows, counters, &name),
        Command::FinishDeleteBucket { name, attempt, removed } => buckets::finish_delete(rows, counters, &name, attempt, removed),
        Command::CreateVolume { scheme, slots, at_risk } => volumes::create(rows, counters, scheme, slots, at_risk),
        Command::CreateClassVolume { class, scheme, slots, at_risk } => uses::create(rows, counters, class, scheme, slots, at_risk),
        Command::RetireVolumes { redefined, volumes } => uses::retire(rows, counters, redefined, &volumes),
        Command::RemoveVolume { volume, epoch } => uses::remove(rows, counters, volume, epoch),
        Command::VolumeBuilt { volume } => volumes::open(rows, volume, volumes::FIRST),
        Command::SealVolume { volume, epoch } => volumes::seal(rows, counters, volume, epoch),
        Command::BeginSetVersioning { name, versioning } => buckets::begin_set_versioning(rows, counters, &name, versioning),
        Command::FinishSetVersioning { name, attempt } => buckets::finish_set_versioning(rows, &name, attempt),
        Command::MarkTime { clocks } => time::mark(rows, &clocks, clock::has_deadlines),
        Command::BeginReplace { group, leaves, node, drive } => groups::begin_replace(rows, counters, group, leaves, node, drive),
        Command::FinishReplace { group, attempt } => groups::finish_replace(rows, group, attempt),
        Command::AbandonReplace { group, attempt } => groups::abandon_replace(rows, group, attempt),
        Command::NoteMembers { members } => groups::note_members(rows, &members),
        Command::ConfirmRecoveries { numbers, orphans } => recoveries::confirm(rows, numbers, orphans),
        Command::AdoptVolume(found) => volumes::adoption::adopt(rows, counters, found),
        Command::FormerTold { group, replica } => groups::former_told(rows, group, replica),
        Command::LoseDrive { drive } => drives::lose_drive(rows, drive),
        Command::SetBucketTags { name, tags } => settings::set_tags(rows, &name, &tags),
        Command::ChangeBucketTags { name, id, added, removed } => settings::change_tags(rows, &name, id, added, &removed),
        Command::BeginSetLifecycle { name, lifecycle } => settings::begin_set_lifecycle(rows, counters, &name, lifecycle),
        Command::FinishSetLifecycle { name, attempt } => settings::finish_set_lifecycle(rows, &name, attempt),
        Command::CreateIdentity { .. } if tables::check_level(rows).is_ok() => Err(Error::Refused(crate::reason::NEEDS_AN_OWNER.into())),
        Command::CreateIdentity { access_key, name, salt } => identities::create(rows, access_key, name, salt),
        Command::RotateIdentity { access_key, salt } => owners::rotate_key(rows, counters, &access_key, salt),
        Command::SetIdentityEnabled { access_key, enabled } => identities::set_enabled(rows, &access_key, enabled),
        Command::RemoveIdentity { access_key } => owners::remove_key(rows, counters, &access_key),
        Command::TakeOverBucket { name, attempt } => buckets::take_over(rows, counters, &name, attempt),
        Command::BeginWork { volume, epoch, plan } => works::begin(rows, counters, volume, epoch, plan),
        Command::FinishWork { volume, attempt } => works::finish(rows, counters, volume, attempt),
        Command::AbandonWork { volume, attempt, seen } => works::abandon(rows, volume, attempt, seen),
        Command::ReplaceDrive { drive } => drives::replace(rows, drive),
        Command::SeedMap { mark } => map_edits::seed(rows, counters, mark),
        Command::IndexVolumes => map_edits::index_volumes(rows),
        Command::EditMap { version, edit } => map_edits::edit(rows, counters, version, &edit),
        Command::ResizeMap { version, resizing, edit } => map_edits::resize(rows, counters, version, &resizing, edit.as_ref()),
        Command::BeginDismiss { group, leaves } => groups::begin_dismiss(rows, counters, group, leaves),
        Command::BeginSplit { parent, recovery_number, low, drives } => partitions::begin(rows, parent, recovery_number, low, &drives),
        Command::AdvanceSplit { child, evidence } => partitions::advance(rows, child, evidence),
        Command::MergePartitions(copy) => partitions::merge(rows, &copy),
        Command::ClaimRange { partition, recovery_number, high } => partitions::claim(rows, partition, recovery_number, high),
        Command::EndGathering { recovery_number } => Ok(partitions::end_gathering(rows, recovery_number)),
        Command::Announce { node, address, drives } => map_edits::announce(rows, node, address, drives),
        Command::Invite { hash, invitation } => invitations::invite(rows, &hash, &invitation),
        Command::JoinNode { invitation, newcomer, now_ms } => invitations::join(rows, invitation, newcomer, now_ms),
        Command::MarkRisk { volume, epoch, at_risk } => volumes::mark_risk(rows, counters, volume, epoch, at_risk),
        Command::ReopenVolume { volume, epoch } => volumes::reopen(rows, counters, volume, epoch),
        Command::VolumeReopened { volume, epoch } => volumes::open(rows, volume, epoch),
        Command::EnterSecondLevel => Ok(owners::enter_second_level(rows, counters)),
        Command::EnterThirdLevel => Ok(owners::enter_third_level(rows, counters)),
        Command::EnterFourthLevel => Ok(owners::enter_later_level(rows, counters, LEVEL_4)),
        Command::EnterFifthLevel => Ok(owners::enter_later_level(rows, counters, LEVEL_5)),
        Command::EnterSixthLevel => Ok(owners::enter_later_level(rows, counters, LEVEL_6)),
        Command::EnterSeventhLevel => Ok(owners::enter_later_level(rows, counters, LEVEL_7)),
        Command::EnterEighthLevel => Ok(owners::enter_later_level(rows, counters, LEVEL_8)),
        Command::ConfirmPermissions => owners::set_unconfirmed(rows, false),
        Command::SuspendPermissions => owners::set_unconfirmed(rows, true),
        Command::Edit(writes) => owners::edit(rows, counters, writes),
        Command::IssueKey { access_key, name, salt, writes } => owners::issue_key(rows, counters, access_key, name, salt, writes),
        Command::SwitchKey { access_key, enabled, writes } => owners::switch_key(rows, counters, &access_key, enabled, writes),
        Command::WithdrawKey { access_key, seen } => owners::withdraw_key(rows, counters, &access_key, seen),
        Command::ImportKey { access_key, name, salt, enabled, writes } => {
            owners::import_key(rows, counters, identities::imported(rows, access_key, name, salt, enabled)?, writes)
        }
        Command::BeginBucket { name, owner, created_ms, settings } => access_row::begin(rows, counters, name, owner, created_ms, &settings),
        Command::SetBucketAccess { name, id, part } => access_row::set(rows, counters, &name, id, part),
        Command::FinishSpreading { name, attempt } => access_row::finish_spreading(rows, &name, attempt),
        Command::InBucket { id, command } => {
            let malformed = || Error::Malformed("this command names no bucket".into());
            // An older replica cannot decode a later command, and all must answer alike.
            let command = wire::decode::<Command>(&command).ok().filter(|inner| inner.since() <= rows.version()).ok_or_else(malformed)?;
            buckets::of_incarnation(rows, command.named_bucket().ok_or_else(malformed)?, id)?;
            apply_command(rows, counters, command)
        }
    }
}

/// Store the bootstrap and, the first time, the rows of all groups.
fn apply_bootstrap(rows: &mut RowsMut<'_>, bootstrap: &Bootstrap, drives_max: usize) -> Result<Verdict, Error> {
    let verdict = map::bootstrap(rows, bootstrap, drives_max)?;
    if matches!(verdict, Verdict::Changed(_)) {
        groups::found(rows, bootstrap);
    }
    Ok(verdict)
}

/// The counters as they are stored.
pub(crate) fn counters(rows: &RowsMut<'_>) -> Counters {
    decode_row(rows.get(COUNTERS)).unwrap_or_default()
}

/// A row's value. Rows are written only by this state machine and checksummed below it, so one that does not
/// decode is our bug or a newer build's state: going on would make replicas differ.
pub(crate) fn decode_row<T: DeserializeOwned>(row: Option<Bytes>) -> Option<T> {
    row.map(|bytes| wire::decode(&bytes).expect("rows of the root group are written by this state machine"))
}

/// `prefix` and a number in big endian, so that rows are ordered by number.
pub(crate) fn numbered(prefix: &[u8], number: u64) -> Vec<u8> {
    let mut key = prefix.to_vec();
    key.extend_from_slice(&number.to_be_bytes());
    key
}

#[cfg(test)]
pub(crate) mod testing {
    //! A root group in memory, for the tests of this crate.

    use super::*;
    use crate::root_messages::RootAnswer;
    use crate::testing::bootstrap;
    use consensus::rows::MemoryRows;

    #[derive(Default)]
    pub(crate) struct Model(pub MemoryRows);

    impl Model {
        pub(crate) fn founded(zones: u64, nodes: u64, drives: u16) -> Model {
            let mut model = Model::default();
            model.apply(Command::Bootstrap(bootstrap(zones, nodes, drives))).result.unwrap();
            model
        }

        pub(crate) fn at_second_level() -> Model {
            let mut model = Model::founded(1, 1, 6);
            model.0.set_version(crate::commands::VERSION_4);
            model.apply(Command::EnterSecondLevel).result.unwrap();
            model
        }

        pub(crate) fn apply(&mut self, command: Command) -> Answer {
            wire::decode(&Root.apply(&mut self.0.rows_mut(), &wire::encode(&command))).unwrap()
        }

        pub(crate) fn apply_root(&mut self, command: RootCommand) -> RootAnswer {
            wire::decode(&Root.apply(&mut self.0.rows_mut(), &command.encode())).unwrap()
        }

        pub(crate) fn query_root(&self, query: RootQuery) -> RootAnswer {
            wire::decode(&Root.query(&self.0.rows(), &query.encode())).unwrap()
        }

        pub(crate) fn query(&self, query: Query) -> Answer {
            wire::decode(&Root.query(&self.0.rows(), &wire::encode(&query))).unwrap()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::testing::*;
    use super::*;

    #[test]
    fn a_command_that_does_not_decode_is_answered_and_changes_nothing() {
        let mut model = Model::founded(1, 1, 6);
        let before = model.query(Query::Bootstrap).revision;
        let answer: Answer = wire::decode(&Root.apply(&mut model.0.rows_mut(), &[9, 9, 9])).unwrap();
        assert!(matches!(answer.result, Err(Error::Malformed(_))));
        assert_eq!(answer.revision, before);
        let answer: Answer = wire::decode(&Root.query(&model.0.rows(), &[])).unwrap();
        assert!(matches!(answer.result, Err(Error::Malformed(_))));
    }

    #[test]
    fn a_refused_command_leaves_the_revision_and_an_accepted_one_raises_it_by_one() {
        let mut model = Model::founded(1, 1, 6);
        assert_eq!(model.query(Query::Unsealed).revision, 1);
        assert!(model.apply(Command::BeginDeleteBucket { name: "none".into() }).result.is_err());
        assert_eq!(model.query(Query::Unsealed).revision, 1);
        assert_eq!(model.apply(Command::OpenWriter).revision, 2);
    }

    #[test]
    fn the_bytes_of_the_counters_row_stay_as_documented() {
        let counters =
            Counters { revision: 1, writer: 2, bucket: 3, attempt: 4, volume: 300, buckets: 5, volumes_sealed: 6, volumes_at_risk: 7 };
        assert_eq!(wire::encode(&counters), [1, 1, 2, 3, 4, 0xac, 2, 5, 6, 7]);
    }
}
