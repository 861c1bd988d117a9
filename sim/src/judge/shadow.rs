//! [`ShadowReplica`], or *shadow*: a replica of a group in the simulator's memory. It is fed with what the drives of the real replicas hold
//! durably, and so knows every version that was ever committed, and which blobs it has. It counts commands by itself:
//! a command that is retried is applied once here whatever the replicas do.
//!
//! The shadow of a child partition begins as a copy of its parent's at the freeze. So it knows all writes of its keys.

use super::expiry::{Expiry, TimeReading};
use super::ranges;
use super::replies::{accepted, opened};
use super::root_log::RootLog;
use super::rules::{Rules, owner_of};
use super::stamps;
use super::versions::{given_up_by, made_by};
use super::works::StandingWork;
use crate::violation::Violation;
use bytes::Bytes;
use consensus::inspect::{LoggedEntry, Session, decode_change, decode_command, decode_election};
use consensus::rows::MemoryRows;
use consensus::{Change, GroupSpec, Members, StateMachine};
use metadata::commands::Command;
use metadata::rows::{PartRow, decode};
use metadata::split::{SplitPhase, SplitState};
use metadata::{AppliedWrite, CompletedUpload, Rebind, keys};
use protocol::lifecycle::Rule;
use protocol::{BlobId, BlobRef, Body, BucketId, GroupId, Home, RankedId, Record, Revision};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// Commands of a writer that may be unfinished, as `consensus` promises.
const WINDOW: u64 = 1024;
/// Commands that are kept for sending them again: the latest, so that many of their writers have gone on since, and some not.
const ACCEPTED_MAX: usize = 128;
/// The command version from which a recovered partition awaits its range.
const RANGES_FROM: u32 = 6;
/// User metadata in which the workloads name what they wrote: `id:bytes`.
const VALUE: &str = "value";

/// A write of a key that was applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ShadowWrite {
    pub bucket: BucketId,
    /// The partition that applied it. A child may own the key by now.
    pub group: GroupId,
    /// Where in that group's log.
    pub index: u64,
    pub term: u64,
    pub revision: Revision,
    /// The key of the row that it made; empty if it made none.
    pub row: Vec<u8>,
    /// At which version of commands the group applied it.
    pub applied_at: u32,
    /// It took over the blobs of the version that it replaced, and wrote none.
    pub has_kept_body: bool,
    /// `None`: a delete, of the key or of one version of it.
    pub version: Option<Version>,
}

/// A version of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Version {
    pub etag: String,
    /// What the client called it, if it is a workload's.
    pub value: Option<String>,
    /// Empty: its bytes lie in its record.
    pub blobs: Vec<BlobRef>,
}

/// A command as it stands in the log, with its place in its writer's session.
#[derive(Clone)]
pub struct AcceptedCommand {
    pub session: Session,
    pub command: Bytes,
}

/// What the simulator knows of one group.
pub(super) struct ShadowReplica {
    pub group: GroupId,
    /// The partitions that it descends from, the founding one first.
    pub ancestors: Vec<GroupId>,
    /// Empty for a partition.
    pub root_log: RootLog,
    /// How many commands brought a replica.
    pub replicas_received: usize,
    /// Entries that were not applied: their commands were logged before, or their writers had given them up.
    pub repeated_commands: u64,
    pub given_up: BTreeSet<Vec<u8>>,
    pub left_to_the_audit: BTreeSet<BlobId>,
    machine: Arc<dyn StateMachine>,
    rows: MemoryRows,
    /// Row `B` of `rows`.
    split: SplitState,
    /// A restore has made it of an ancestor's rows.
    is_inherited: bool,
    /// The children of its freezes since they were last taken.
    born: Vec<(GroupSpec, ShadowReplica)>,
    applied: u64,
    /// The term of the last entry that was applied.
    term: u64,
    writers: BTreeMap<u64, Writer>,
    written: BTreeMap<String, Vec<ShadowWrite>>,
    accepted: VecDeque<AcceptedCommand>,
    /// Copies that versions got since they were last taken.
    rebound: BTreeSet<BlobId>,
    rules: Rules,
    expiry: Expiry,
    broken: Vec<Violation>,
    /// All entries from the first, those of its ancestors too. They are kept only where a restore may go back to one.
    entries: Option<Vec<KeptEntry>>,
}

#[derive(Clone)]
struct KeptEntry {
    group: GroupId,
    index: u64,
    entry: LoggedEntry,
    /// The cluster time that was known then.
    known_ms: u64,
}

#[derive(Default)]
struct Writer {
    lowest: u64,
    done: BTreeSet<u64>,
}

impl ShadowReplica {
    /// Of a group that applied nothing yet.
    pub(super) fn new(group: GroupId, machine: Arc<dyn StateMachine>) -> ShadowReplica {
        ShadowReplica {
            group,
            ancestors: Vec::new(),
            root_log: RootLog::default(),
            replicas_received: 0,
            repeated_commands: 0,
            given_up: BTreeSet::new(),
            left_to_the_audit: BTreeSet::new(),
            machine,
            rows: MemoryRows::default(),
            split: SplitState::default(),
            is_inherited: false,
            born: Vec::new(),
            applied: 0,
            term: 0,
            writers: BTreeMap::new(),
            written: BTreeMap::new(),
            accepted: VecDeque::new(),
            rebound: BTreeSet::new(),
            rules: Rules::default(),
            expiry: Expiry::default(),
            broken: Vec::new(),
            entries: None,
        }
    }

    /// The shadows of the children that it was frozen for since the last call, with their first voters.
    pub(super) fn take_born(&mut self) -> Vec<(GroupSpec, ShadowReplica)> {
        std::mem::take(&mut self.born)
    }

    /// The founding partition that it is, or descends from.
    pub(super) fn lineage(&self) -> GroupId {
        self.ancestors.first().copied().unwrap_or(self.group)
    }

    /// Its range and phase.
    pub(super) fn split(&self) -> &SplitState {
        &self.split
    }

    /// Whether the key lies in its range.
    pub(super) fn owns(&self, bucket: BucketId, key: &str) -> bool {
        self.split.ownership.range.contains(bucket, key)
    }

    /// The version at which it applies commands.
    pub(super) fn command_version(&mut self) -> u32 {
        self.rows.rows_mut().version()
    }

    /// Rules that commands broke since the last call.
    pub(super) fn take_broken(&mut self) -> Vec<Violation> {
        std::mem::take(&mut self.broken)
    }

    /// Blobs that were named since the last call, and by which homes.
    pub(super) fn take_named(&mut self) -> Vec<(BlobId, Home)> {
        self.rules.take_named()
    }

    /// See [`Rules::take_given`].
    pub(super) fn take_given(&mut self) -> Vec<((BucketId, RankedId), String)> {
        self.rules.take_given()
    }

    /// The copies that versions got since the last call.
    pub(super) fn take_rebound(&mut self) -> BTreeSet<BlobId> {
        std::mem::take(&mut self.rebound)
    }

    /// The lifecycle rules that this partition obeys for `bucket`.
    pub(super) fn lifecycle_rules(&self, bucket: BucketId) -> &[Rule] {
        self.expiry.rules(bucket)
    }

    /// Readings of cluster time that commands brought since the last call.
    pub(super) fn take_readings(&mut self) -> Vec<TimeReading> {
        self.expiry.take_readings()
    }

    /// The last entry that was applied.
    pub(super) fn applied(&self) -> u64 {
        self.applied
    }

    /// The rows as of then.
    pub(super) fn rows(&self) -> &MemoryRows {
        &self.rows
    }

    /// Commands that were applied lately, the oldest first.
    pub(super) fn accepted(&self) -> impl Iterator<Item = &AcceptedCommand> {
        self.accepted.iter()
    }

    /// Writes of `key` in whatever bucket, in their order.
    pub(super) fn written(&self, key: &str) -> &[ShadowWrite] {
        self.written.get(key).map_or(&[], Vec::as_slice)
    }

    /// All writes, with their keys.
    pub(super) fn writes(&self) -> impl Iterator<Item = (&str, &ShadowWrite)> {
        self.written.iter().flat_map(|(key, writes)| writes.iter().map(move |write| (key.as_str(), write)))
    }

    /// The key that has this home, if it was ever written.
    pub(super) fn key_of(&self, home: Home) -> Option<&str> {
        let is = |key: &str, written: &[ShadowWrite]| written.iter().any(|one| Home::of(one.bucket, key) == home);
        self.written.iter().find(|(key, written)| is(key, written)).map(|(key, _)| key.as_str())
    }

    /// The versions that its own keys have at present, also those that are not current.
    pub(super) fn living(&self) -> Vec<(&str, &ShadowWrite, &Version)> {
        let rows = self.rows.rows();
        let mut living = Vec::new();
        for (key, written) in &self.written {
            let stands = |one: &&ShadowWrite| self.owns(one.bucket, key) && rows.get(&one.row).is_some();
            let standing = written.iter().filter(stands);
            living.extend(standing.filter_map(|one| Some((key.as_str(), one, one.version.as_ref()?))));
        }
        living
    }

    /// Apply the next committed entry, which was made when cluster time was `known_ms` or later.
    pub(super) fn apply(&mut self, index: u64, entry: &LoggedEntry, known_ms: u64) {
        assert_eq!(index, self.applied + 1, "entries are applied one after another");
        self.applied = index;
        if let Some(entries) = &mut self.entries {
            entries.push(KeptEntry { group: self.group, index, entry: entry.clone(), known_ms });
        }
        let begins_term = std::mem::replace(&mut self.term, entry.term) != entry.term;
        if entry.change {
            // The state machine ignores membership, but tracks the command version.
            if let Some(Change::Raise(version)) = decode_change(&entry.data) {
                self.rows.set_version(version);
            }
            return;
        }
        if let Some(election) = decode_election(&entry.data).filter(|_| begins_term) {
            self.machine.note_election(&mut self.rows.rows_mut(), election);
            if self.group == protocol::ROOT {
                self.root_log.model.elected(election, self.rows.rows_mut().version());
            }
        }
        let Some((session, command)) = decode_command(&entry.data) else { return };
        if session.is_some_and(|session| !self.admit(session)) {
            self.repeated_commands += 1;
            return;
        }
        if let Some(session) = session {
            self.accepted.push_back(AcceptedCommand { session, command: Bytes::copy_from_slice(command) });
            self.accepted.drain(..self.accepted.len().saturating_sub(ACCEPTED_MAX));
        }
        let standing = if self.group == protocol::ROOT { StandingWork::met_by(command, &self.rows) } else { None };
        let translated = ranges::with_own_hash(command, &self.split);
        let reply = self.machine.apply(&mut self.rows.rows_mut(), translated.as_deref().unwrap_or(command));
        self.broken.extend(standing.and_then(|standing| standing.judge(&self.rows)));
        if self.group != protocol::ROOT {
            self.note(index, entry.term, command, &reply, known_ms);
        } else {
            self.broken.extend(self.root_log.judge(session, command, &reply, &mut self.rows));
        }
    }

    /// The group was recovered with all that was applied by now, as of the entry `index`.
    pub(super) fn refounded(&mut self, index: u64, recovery_number: u64) {
        self.machine.after_recovery(&mut self.rows.rows_mut());
        self.machine.note_recovery(&mut self.rows.rows_mut(), recovery_number);
        if self.group != protocol::ROOT && self.command_version() >= RANGES_FROM {
            metadata::split::await_range(&mut self.rows.rows_mut()).expect("rows in memory decode");
        }
        self.follow_split();
        self.root_log.model.skip_by_time(recovery_number);
        self.root_log.model.recovered();
        self.applied = index;
    }

    /// The group went on from one of its two voters, as of the entry `index`, with these `members`. If it `changed_sides`, it went on
    /// from the other drive earlier in the same pause of writes.
    pub(super) fn failed_over(&mut self, index: u64, members: &Members, changed_sides: bool) {
        self.rows.set_version(members.machine);
        if self.group != protocol::ROOT {
            metadata::staging::restart_revisions(&mut self.rows.rows_mut(), members.recovery_number()).expect("rows in memory decode");
        } else if changed_sides {
            control::root::pause::skip_paused_numbers(&mut self.rows.rows_mut(), members.recovery_number());
            self.root_log.model.changed_sides(members.recovery_number());
        }
        self.follow_split();
        self.applied = index;
    }

    /// Call it before the first entry, if the group may be restored.
    pub(super) fn keep_entries(&mut self) {
        self.entries = Some(Vec::new());
    }

    /// The group begins again at the entry `index`, from a backup of the entry `backed_up` of `source`, which is itself or an ancestor.
    /// Returns all blobs that it had named. It applies nothing before [`ShadowReplica::restored`].
    pub(super) fn go_back(&mut self, source: GroupId, backed_up: u64, index: u64) -> Vec<BlobId> {
        let (entries, mut named) = (self.entries.take().expect("a run has one restore"), Vec::new());
        if self.group == protocol::ROOT {
            self.root_log.model.restored();
        } else {
            named = self.replayed(&entries, self.group, u64::MAX).take_named();
            let past = self.replayed(&entries, source, backed_up);
            let (group, ancestors) = (self.group, self.ancestors.clone());
            *self = ShadowReplica { group, ancestors, born: Vec::new(), broken: Vec::new(), rebound: BTreeSet::new(), ..past };
            self.is_inherited = source != group;
            self.take_given();
        }
        self.accepted.clear();
        self.applied = index;
        named.into_iter().map(|(blob, _)| blob).collect()
    }

    /// The shadow of `source` as of its entry `last`, or of its freeze for the next of this one's ancestors.
    /// A child has a higher id than its parent.
    fn replayed(&self, entries: &[KeptEntry], source: GroupId, last: u64) -> ShadowReplica {
        let mut shadow = ShadowReplica::new(self.lineage(), self.machine.clone());
        for group in self.ancestors.iter().chain([&self.group]).filter(|group| **group <= source) {
            if let Some((_, child)) = shadow.take_born().pop() {
                shadow = child;
            }
            for kept in entries.iter().filter(|kept| kept.group == *group && (kept.group < source || kept.index <= last)) {
                shadow.apply(kept.index, &kept.entry, kept.known_ms);
            }
        }
        shadow
    }

    /// The restored group began with `rows`, at this command version. A partition must have exactly the objects and uploads of the backup.
    pub(super) fn restored(&mut self, rows: MemoryRows, version: u32) {
        let all = |rows: &MemoryRows, family: u8| {
            let (range, mut all) = (keys::family(family), BTreeSet::new());
            rows.rows().scan(&range.start, &range.end, &mut |key, value| all.insert((key.to_vec(), value.to_vec())));
            all
        };
        if self.group != protocol::ROOT {
            // A repeated restore may copy the restored ancestor, which has taken writes to its own keys since.
            let (range, is_inherited) = (ranges::state_in(&rows).ownership.range, self.is_inherited);
            let counts = |row: &[u8]| {
                let position = || keys::bucket_in(row).zip(keys::split(row)).filter(|_| matches!(row[0], keys::OBJECTS | keys::UPLOADS));
                !is_inherited || position().is_some_and(|(bucket, (key, _))| range.contains(bucket, &key))
            };
            for family in [keys::OBJECTS, keys::UPLOADS, keys::PARTS, keys::BLOBS, keys::GARBAGE, keys::FULL_PIECES, keys::REMAINDERS] {
                if let Some((key, _)) = all(&self.rows, family).symmetric_difference(&all(&rows, family)).find(|(row, _)| counts(row)) {
                    let text = format!("the row {} of group {} is not as it was at the backup", key.escape_ascii(), self.group);
                    self.broken.push(Violation::new("restored-as-backed-up", text));
                }
            }
            self.rules.follow_settings(&rows);
        }
        self.rows = rows;
        self.rows.set_version(version);
        self.follow_split();
    }

    /// Row `B` may have changed.
    fn follow_split(&mut self) {
        if self.group != protocol::ROOT {
            self.split = ranges::state_in(&self.rows);
            self.rules.range = Some(self.split.ownership.range.clone());
            self.left_to_the_audit.extend(super::keyless::left_to_the_audit(&self.rows, &self.split.ownership.range));
        }
    }

    /// A command of a split was applied. A new freeze makes a child, which has no sessions and begins behind its entry 1.
    fn note_split(&mut self) {
        let before = self.split.phase.clone();
        self.follow_split();
        let SplitPhase::Frozen { child, copy, .. } = &self.split.phase else { return };
        if self.split.phase == before {
            return;
        }
        let mut born = ShadowReplica {
            ancestors: [&self.ancestors[..], &[self.group]].concat(),
            rows: self.rows.clone(),
            applied: 1,
            written: self.written.clone(),
            rules: self.rules.clone(),
            expiry: self.expiry.clone(),
            entries: self.entries.clone(),
            ..ShadowReplica::new(child.group, self.machine.clone())
        };
        self.machine.convert(&mut born.rows.rows_mut(), child.group, copy.hash).expect("the rows are frozen for this child");
        born.follow_split();
        born.take_given();
        self.born.push((GroupSpec { group: child.group, voters: child.voters.clone() }, born));
    }

    /// Whether a command is new, and within its writer's window.
    fn admit(&mut self, session: Session) -> bool {
        let writer = self.writers.entry(session.writer).or_default();
        if session.lowest_unfinished > writer.lowest && session.lowest_unfinished <= session.counter {
            writer.lowest = session.lowest_unfinished;
            writer.done = writer.done.split_off(&writer.lowest);
        }
        let sound = session.counter >= writer.lowest && session.lowest_unfinished <= session.counter;
        let room = session.counter - writer.lowest.min(session.counter) < WINDOW && (writer.done.len() as u64) < WINDOW;
        sound && room && writer.done.insert(session.counter)
    }

    fn note(&mut self, index: u64, term: u64, command: &[u8], reply: &[u8], known_ms: u64) {
        let Some((terms, command)) = metadata::commands::decode(command) else { return };
        let replica = terms.replica.map(|replica| replica.id);
        self.replicas_received += usize::from(replica.is_some());
        if matches!(command, Command::Split(_)) {
            return self.note_split();
        }
        let reply = match opened(reply, &self.split.ownership) {
            Ok(Some(reply)) => reply,
            Ok(None) => return,
            Err(why) => return self.broken.push(Violation::new("judge-sees-all", format!("{why} (group {}, entry {index})", self.group))),
        };
        self.given_up.extend(given_up_by(&command));
        self.rules.command_version = self.rows.rows_mut().version();
        let mut broken = self.rules.judge(&command, replica, reply);
        broken.extend(ranges::served_out_of_turn(&command, &self.split));
        // A replica keeps its time, and no simulated lifecycle selects one.
        if replica.is_none() {
            broken.extend(self.expiry.judge(&command, reply, known_ms));
            broken.extend(stamps::judge(&command, reply, &self.rows));
        }
        self.broken.extend(broken.into_iter().map(|mut broken| {
            broken.text += &format!(" (group {}, entry {index})", self.group);
            broken
        }));
        let has_kept_body = matches!(command, Command::CopyOntoItself { .. });
        let (bucket, key, revision, version) = match command {
            Command::CopyOntoItself { bucket, key, copy } => {
                let Some(AppliedWrite { revision, .. }) = accepted(reply) else { return };
                let version = self.kept_version(bucket, &key, copy.source, revision);
                (bucket, key, revision, version)
            }
            Command::Put { bucket, key, record, .. } => {
                let Some(AppliedWrite { revision, .. }) = accepted(reply) else { return };
                (bucket, key, revision, Some(self.version(&record)))
            }
            Command::Delete { bucket, key, .. } => {
                let Some(AppliedWrite { revision, .. }) = accepted(reply) else { return };
                (bucket, key, revision, None)
            }
            Command::CompleteUpload { bucket, key, .. } => {
                let Some(CompletedUpload { record, .. }) = accepted(reply) else { return };
                // A repeated Complete answers with the record that it made before: nothing new was written.
                if self.written(&key).iter().any(|one| one.bucket == bucket && one.revision == record.revision) {
                    return;
                }
                (bucket, key, record.revision, Some(self.version(&record)))
            }
            Command::Rebind(rebind) if accepted::<()>(reply).is_some() => return self.follow(&rebind),
            _ => return,
        };
        let applied_at = self.rows.rows_mut().version();
        let row = made_by(&self.rows, bucket, &key, revision).map(|(row, _)| row).unwrap_or_default();
        crate::subject::note_key(&key);
        let writes = self.written.entry(key).or_default();
        // A replica that was deleted and sent again has its former row key. A delete without effect only repeats the last revision.
        let is_replaced = |former: &ShadowWrite| former.row == row && (version.is_some() || former.revision != revision);
        writes.iter_mut().filter(|former| is_replaced(former)).for_each(|former| former.row.clear());
        writes.push(ShadowWrite { bucket, group: self.group, index, term, revision, row, applied_at, has_kept_body, version });
    }

    /// The version that a copy onto itself has made at `revision`. It must have the body that `source` had after its last Rebind.
    fn kept_version(&mut self, bucket: BucketId, key: &str, source: Revision, revision: Revision) -> Option<Version> {
        let record = made_by(&self.rows, bucket, key, revision).and_then(|(_, version)| version.record());
        let stored = record.map(|record| self.version(&record));
        let mut of_source = self.written(key).iter().rev().filter(|one| one.bucket == bucket && one.revision == source);
        let before = of_source.find_map(|one| one.version.clone());
        if stored.as_ref().is_none_or(|stored| before.as_ref().is_some_and(|was| was.etag != stored.etag || was.blobs != stored.blobs)) {
            let text = format!("I1: after a copy onto itself, {key} is {stored:?}, and was {before:?}");
            self.broken.push(Violation::new("rebind-keeps-the-version", text));
        }
        stored
    }

    /// Make the swaps in the version that was recorded, and compare it with its rows. An upload is recorded when it completes.
    fn follow(&mut self, rebind: &Rebind) {
        let named = &rebind.at.row;
        let Some((bucket, key)) = owner_of(rebind).filter(|_| named[0] == keys::OBJECTS) else { return };
        // If the row that it names is gone, it has followed the body to the latest copy onto itself.
        let is_gone = self.rows.rows().get(named).is_none();
        let kept = self.written(&key).iter().rfind(|one| is_gone && one.bucket == bucket && one.has_kept_body);
        let row = &kept.map_or_else(|| named.clone(), |one| one.row.clone());
        let record = self.rows.rows().get(row).and_then(|value| decode::<protocol::Version>(row, &value).ok()?.record());
        let stored = record.map(|record| self.version(&record));
        let writes = self.written.get_mut(&key).into_iter().flatten();
        let version = writes.filter(|one| one.row == *row).find_map(|one| one.version.as_mut());
        let followed = version.and_then(|version| {
            for (old, copy) in &rebind.swaps {
                *version.blobs.iter_mut().find(|held| **held == *old && (old.bytes, old.checksum) == (copy.bytes, copy.checksum))? = *copy;
            }
            Some(version.clone())
        });
        if followed.is_none() || followed != stored {
            let text = format!("I1: after a Rebind of {:?}, {key} is {stored:?} instead of {followed:?}", rebind.swaps);
            self.broken.push(Violation::new("rebind-keeps-the-version", text));
        }
        self.rebound.extend(rebind.swaps.iter().map(|(_, copy)| copy.blob));
    }

    fn version(&self, record: &Record) -> Version {
        let value = record.headers.user.iter().find(|(name, _)| name == VALUE).map(|(_, value)| value.clone());
        Version { etag: record.etag.clone(), value, blobs: self.blobs(&record.body) }
    }

    fn blobs(&self, body: &Body) -> Vec<BlobRef> {
        match body {
            Body::Inline(_) => Vec::new(),
            Body::Blobs(blobs) => blobs.clone(),
            Body::Parts { upload, parts } => {
                let rows = self.rows.rows();
                let part = |number| {
                    let key = keys::part(*upload, number);
                    let row: Option<PartRow> = rows.get(&key).and_then(|value| decode(&key, &value).ok());
                    row.map_or_else(Vec::new, |row| self.blobs(&row.part.body))
                };
                parts.iter().flat_map(|named| part(named.number)).collect()
            }
        }
    }
}
