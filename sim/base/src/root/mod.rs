//! A model of the root group, written apart from its state machine: buckets and their settings, groups, drives, writers and time.
//!
//! It predicts every reply in full, and the rows that queries show afterwards. It learns only new ids from the replies, and these must
//! rise. It follows the root group's log, and the drawn commands of the drill `root` that a cluster sends only in rare races.

mod buckets;
mod groups;
mod key_uses;
pub mod spread;

use crate::violation::Violation;
use buckets::BucketRows;
use consensus::StateMachine;
use consensus::rows::MemoryRows;
use control::commands::{Answer, Command, Query, Reply};
use control::root_messages::{RootAnswer, RootCommand};
use control::{Bootstrap, Error, Root};
use groups::GroupRows;
use protocol::{ReplicaId, WriterId, wire};
use std::collections::BTreeSet;
use std::mem::discriminant;

/// How far a group recovery advances each counter.
const SKIPPED: u64 = 1 << 32;
/// Clocks agree within this, and one mark advances cluster time by at most that, in milliseconds.
const AGREE_MS: u64 = 75_000;
const STEP_MS_MAX: u64 = 300_000;
/// From version 11, no earlier clock counts.
pub const FLOOR_MS: u64 = 1_735_689_600_000;

type Outcome = Result<Reply, Error>;

/// What the root group must hold by now.
#[derive(Default)]
pub struct RootModel {
    revision: u64,
    writer: u64,
    pub time_ms: u64,
    /// The time that ends locks.
    reached_ms: u64,
    is_at_second_level: bool,
    pub founded: Option<Bootstrap>,
    ids: Ids,
    pub buckets: BucketRows,
    pub groups: GroupRows,
    /// After a wrong reply the model no longer knows the rows.
    is_lost: bool,
}

/// The highest ids that were seen. Work on volumes takes attempts too, so the next one cannot be predicted.
#[derive(Default)]
struct Ids {
    attempt: u64,
    bucket: u64,
}

impl Ids {
    /// The new attempt: the one in the reply, unless that is an old one.
    fn next_attempt(&mut self, said: &Outcome) -> u64 {
        let told = match said {
            Ok(Reply::Bucket(bucket)) => bucket.attempt,
            Ok(Reply::Lifecycle(lifecycle)) => lifecycle.bucket.attempt,
            Ok(Reply::BucketAccess(access) | Reply::BucketWithReplication(access, ..)) => access.0.attempt,
            Ok(Reply::Group(group)) => group.replacing.map_or(0, |replacing| replacing.attempt),
            _ => 0,
        };
        self.attempt = told.max(self.attempt + 1);
        self.attempt
    }
}

/// A refusal whose words do not matter.
fn refused() -> Error {
    Error::Refused(String::new())
}

fn malformed() -> Error {
    Error::Malformed(String::new())
}

/// The reply to `query` in these rows of the root group.
pub fn ask(rows: &MemoryRows, query: &Query) -> Outcome {
    wire::decode::<Answer>(&Root.query(&rows.rows(), &wire::encode(query))).map_err(|_| malformed())?.result
}

fn same(what: impl FnOnce() -> String, said: &Outcome, due: &Outcome) -> Result<(), String> {
    match (said, due) {
        (Err(said), Err(due @ (Error::Refused(words) | Error::Malformed(words) | Error::Unavailable(words))))
            if words.is_empty() && discriminant(said) == discriminant(due) =>
        {
            Ok(())
        }
        _ if said == due => Ok(()),
        _ => Err(format!("{:.400} is answered {:.900}, not {:.900}", what(), format!("{said:?}"), format!("{due:?}"))),
    }
}

/// Whether `query` shows what is `due`.
fn shows(rows: &MemoryRows, query: &Query, due: &Outcome) -> Result<(), String> {
    same(|| format!("{query:?}"), &ask(rows, query), due)
}

/// The map after an edit that succeeded. A reply leaves a large map out, and else must have the stored one.
fn edited_map(said: &Outcome, rows: &MemoryRows) -> Result<Option<control::LiveMap>, String> {
    if let Ok(Reply::Map(_)) = said {
        shows(rows, &Query::Map, said)?;
    }
    match ask(rows, &Query::Map) {
        Ok(Reply::Map(map)) if said.is_ok() => Ok(Some(*map)),
        _ => Ok(None),
    }
}

impl RootModel {
    /// `command` of the log was applied at `version`, gave `answer`, and left `rows`.
    pub fn judge(&mut self, command: &[u8], version: u32, answer: &[u8], rows: &MemoryRows) -> Option<Violation> {
        if self.is_lost {
            return None;
        }
        let followed = match RootCommand::decode(command) {
            Some(RootCommand::NoteKeyUses { .. }) if version < 12 => Err(format!("a node notes the uses of keys at version {version}")),
            Some(RootCommand::NoteKeyUses { uses }) => key_uses::judge(&uses, self.revision, rows),
            Some(command) => self.follow_root(&command, version, answer),
            None => self.follow(&wire::decode(command).ok()?, version, answer, rows),
        };
        let wrong = followed.err()?;
        self.is_lost = true;
        Some(Violation::new("root-as-modelled", wrong))
    }

    /// A leader was elected at this command version. Of the other ids the model demands only that they rise.
    pub fn elected(&mut self, election: consensus::Election, version: u32) {
        if version >= 12 {
            self.writer = election.jump(self.writer, 1);
        }
    }

    /// The root group was recovered.
    pub fn recovered(&mut self) {
        for number in [&mut self.revision, &mut self.writer, &mut self.ids.attempt, &mut self.ids.bucket] {
            *number += SKIPPED;
        }
        self.groups.recovered();
    }

    /// The root group was restored. The model cannot predict how that amends the rows, and judges no more.
    pub fn restored(&mut self) {
        self.is_lost = true;
    }

    /// A mirror that serves only reads has changed to its other drive, by the failover with this number.
    pub fn changed_sides(&mut self, recovery_number: u64) {
        for (number, per_ms) in [(&mut self.writer, 1), (&mut self.revision, 1 << 10), (&mut self.ids.attempt, 1 << 10)] {
            *number = consensus::restore::restarted_counter(*number, recovery_number, per_ms).unwrap_or(*number + SKIPPED);
        }
        self.ids.bucket += SKIPPED;
    }

    /// The recovery had this number.
    pub fn skip_by_time(&mut self, recovery_number: u64) {
        let time_ms = consensus::group_recovery::time_ms(recovery_number);
        (self.writer, self.ids.bucket) = (self.writer + time_ms, self.ids.bucket + time_ms);
        (self.revision, self.ids.attempt) = (self.revision + (time_ms << 10), self.ids.attempt + (time_ms << 10));
    }

    /// As [`RootModel::judge`], for a decoded command.
    pub fn follow(&mut self, command: &Command, version: u32, answer: &[u8], rows: &MemoryRows) -> Result<(), String> {
        let what = || format!("{:.400}", format!("{command:?}"));
        let Answer { revision, result: said } = wire::decode(answer).map_err(|error| format!("the answer to {}: {error}", what()))?;
        let before = std::mem::replace(&mut self.revision, revision);
        let name = buckets::name_in(command);
        let state = |model: &RootModel| {
            let bucket = name.as_ref().and_then(|name| model.buckets.rows.get(name).cloned());
            (bucket, model.groups.clone(), model.writer, model.time_ms)
        };
        self.groups.replaces_in_place = version >= 6;
        let former = state(self);
        let due = if version < since(command) { Some(Err(malformed())) } else { self.predict(command, version, &said, rows)? };
        let now = state(self);
        if let Some(due) = &due {
            same(what, &said, due)?;
        }
        // Watchers hear of a change only if it has a revision of its own.
        let steps = u64::from(now != former)..=u64::from(said.is_ok());
        if revision.checked_sub(before).is_none_or(|step| !steps.contains(&step)) {
            return Err(format!("{} takes the revision from {before} to {revision}", what()));
        }
        // Its reply has no map. Otherwise the next edit would seem to make this change, even if it is only repeated.
        if let (Command::Announce { .. }, Ok(_)) = (command, &said)
            && let Ok(Reply::Map(map)) = ask(rows, &Query::Map)
        {
            self.groups.follow(&map)?;
        }
        let shown = match &name {
            Some(name) => self.buckets.shows(name, rows),
            None if due.is_some() && !matches!(command, Command::OpenWriter) => {
                self.groups.shows(rows).and_then(|()| shows(rows, &Query::Time, &Ok(Reply::Time { now_ms: self.time_ms })))
            }
            None => Ok(()),
        };
        shown.map_err(|wrong| format!("after {}, {wrong}", what()))
    }

    /// The same for a command of level 9.
    fn follow_root(&mut self, command: &RootCommand, version: u32, answer: &[u8]) -> Result<(), String> {
        let (revision, said): RootAnswer = wire::decode(answer).map_err(|error| format!("the answer to {command:?}: {error}"))?;
        let before = std::mem::replace(&mut self.revision, revision);
        let since = match command {
            RootCommand::EnterEleventhLevel | RootCommand::NoteClockStep { .. } => 13,
            RootCommand::EnterTenthLevel => 12,
            _ => 11,
        };
        if version < since && !matches!(said, Err(Error::Malformed(_))) {
            return Err(format!("{command:?} is answered {said:?} at version {version}"));
        }
        if revision.checked_sub(before).is_none_or(|step| step > u64::from(said.is_ok())) {
            return Err(format!("{command:?} takes the revision from {before} to {revision}"));
        }
        if let (RootCommand::AcceptClock { cluster_ms, clocks_ms }, 11..) = (command, version) {
            let is_due = *cluster_ms == self.time_ms && *clocks_ms >= FLOOR_MS && self.time_ms > clocks_ms + 120_000;
            if said.is_ok() != is_due {
                return Err(format!("{command:?} is answered {said:?} at cluster time {}", self.time_ms));
            }
            if is_due {
                self.time_ms = if version < 12 { *clocks_ms } else { (*clocks_ms).min(self.reached_ms + STEP_MS_MAX) };
                self.reached_ms = self.time_ms;
            }
        }
        self.is_at_second_level |=
            matches!(command, RootCommand::EnterNinthLevel | RootCommand::EnterTenthLevel | RootCommand::EnterEleventhLevel)
                && said.is_ok();
        Ok(())
    }

    /// The reply that is due; `None` for commands about the map, splits, volumes, identities and accounts.
    fn predict(&mut self, command: &Command, version: u32, said: &Outcome, rows: &MemoryRows) -> Result<Option<Outcome>, String> {
        Ok(match (command, &self.founded) {
            (Command::Bootstrap(wanted), Some(stored)) => Some(if wanted == stored { Ok(Reply::Done) } else { Err(refused()) }),
            (Command::Bootstrap(wanted), None) if said.is_ok() => {
                self.groups = GroupRows::founded(wanted, rows)?;
                self.founded = Some(wanted.clone());
                shows(rows, &Query::Bootstrap, &Ok(Reply::Bootstrap(self.founded.clone())))?;
                Some(Ok(Reply::Done))
            }
            (Command::OpenWriter, _) => {
                self.writer += 1;
                Some(Ok(Reply::Writer(WriterId(self.writer))))
            }
            (Command::MarkTime { clocks }, _) => Some(self.mark(clocks, version)),
            (
                Command::EnterSecondLevel
                | Command::EnterThirdLevel
                | Command::EnterFourthLevel
                | Command::EnterFifthLevel
                | Command::EnterSixthLevel
                | Command::EnterSeventhLevel
                | Command::EnterEighthLevel,
                _,
            ) => {
                self.is_at_second_level |= said.is_ok();
                None
            }
            (Command::SeedMap { .. } | Command::EditMap { .. } | Command::JoinNode { .. }, _) => {
                if let Some(map) = edited_map(said, rows)? {
                    self.groups.follow(&map)?;
                }
                None
            }
            (Command::ResizeMap { .. }, _) => {
                if let Some(map) = edited_map(said, rows)? {
                    self.groups.rows.values_mut().for_each(|row| row.wanted = map.head.voters);
                    self.groups.follow(&map)?;
                    self.groups.shows(rows)?;
                }
                None
            }
            (
                Command::BeginSplit { .. } | Command::AdvanceSplit { .. } | Command::MergePartitions(_) | Command::ClaimRange { .. },
                Some(_),
            ) => {
                self.groups.follow_table(command, control::root::partitions::table(&rows.rows()))?;
                self.groups.shows(rows)?;
                None
            }
            (_, None) => said.is_ok().then(|| buckets::name_in(command)).flatten().map(|_| Err(Error::Unavailable(String::new()))),
            (_, Some(founded)) => match self.groups.predict(command, founded, &mut self.ids, said) {
                Some(due) => Some(due),
                None => self.buckets.predict(command, founded, self.is_at_second_level, &mut self.ids, said),
            },
        })
    }

    /// No run with this model has clocks that are a month ahead of cluster time.
    fn mark(&mut self, clocks: &[(ReplicaId, Option<u64>)], version: u32) -> Outcome {
        if clocks.is_empty() || clocks.iter().map(|(voter, _)| voter).collect::<BTreeSet<_>>().len() < clocks.len() {
            return Err(malformed());
        }
        let heard: Vec<u64> = clocks.iter().filter_map(|(_, shown)| *shown).collect();
        let is_most = |count: usize| count > clocks.len() / 2;
        let agree = heard.iter().any(|from| is_most(heard.iter().filter(|other| (*from..=from + AGREE_MS).contains(other)).count()));
        // The latest time that a majority has reached.
        let reached = heard.iter().copied().filter(|time| is_most(heard.iter().filter(|other| *other >= time).count())).max();
        if let Some(reached) = reached.filter(|reached| agree && (version < 11 || *reached >= FLOOR_MS)) {
            self.time_ms = if self.time_ms == 0 { reached } else { reached.clamp(self.time_ms, self.time_ms + STEP_MS_MAX) };
            let aim = if self.time_ms > reached + 120_000 { reached } else { self.time_ms };
            self.reached_ms = if version < 12 || self.reached_ms == 0 { aim } else { aim.min(self.reached_ms + STEP_MS_MAX) };
        }
        Ok(Reply::Time { now_ms: self.time_ms })
    }
}

/// The command version below which a modelled command is refused.
fn since(command: &Command) -> u32 {
    match command {
        Command::ReplaceDrive { .. } => 2,
        Command::EnterSecondLevel
        | Command::BeginBucket { .. }
        | Command::SetBucketAccess { .. }
        | Command::FinishSpreading { .. }
        | Command::InBucket { .. } => 4,
        Command::EnterThirdLevel => 5,
        Command::EnterFourthLevel => 6,
        Command::CreateClassVolume { .. } | Command::RetireVolumes { .. } | Command::RemoveVolume { .. } => 7,
        Command::EnterFifthLevel => 7,
        Command::EnterSixthLevel => 8,
        Command::EnterSeventhLevel => 9,
        Command::EnterEighthLevel | Command::BeginDismiss { .. } => 10,
        Command::BeginSplit { .. } | Command::AdvanceSplit { .. } | Command::MergePartitions(_) | Command::ClaimRange { .. } => 10,
        _ => 1,
    }
}
