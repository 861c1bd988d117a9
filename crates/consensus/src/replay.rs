//! Replaying a damaged replica's log on top of older rows of its group.
//!
//! A group with one voter has no peer from which to fetch a state that has rotted. But a metadata copy or a backup has its rows as of some
//! entry, the *base*, and the [files of its log](crate::log) usually still have all entries after that, the *tail*. Applying the tail
//! to those rows gives the state that the replica has lost. A young group needs no rows: its log reaches back to its founding.
//!
//! Always holds:
//! - A tail begins right behind its base, and ends before the first entry that is missing. Nothing behind a gap is applied.
//! - The log is of the base's [history](crate::history). Term and index do not prove that, because a store that was set back uses both
//!   again. So the replica must have the signature of the base's leader, and none that contradicts it.

use crate::export::ExportHead;
use crate::history::Signature;
use crate::log::{Key, LogRemnant, Start, kind_of, read_leaders};
use crate::state::{self, Meta, State};
use crate::{GroupSpec, Members, Milestone, ReplicaPlace, StateMachine, inspect, manifest};
use bytes::Bytes;
use protocol::ReplicaId;
use raft::eraftpb::Entry;
use runtime::disk::Disk;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Entries that are applied in one transaction.
const ENTRIES_AT_ONCE: usize = 256;

/// The point in a group's history at which a replay begins. The order of fields is a wire format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReplayBase {
    pub head: ExportHead,
    /// The last one up to there.
    pub(crate) signature: Option<Signature>,
}

/// How far a tail leads. The order of fields is a wire format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReplayReach {
    /// Term and index of its last entry, or of the base if it has none.
    pub whole_to: (u64, u64),
    /// The log knows of no later entry, and does not end in damage.
    pub is_whole: bool,
    /// The replica was the group's only voter throughout, so its log had every acknowledged command.
    pub is_sole_voter: bool,
}

/// The entries that follow a base in a replica's log, committed or not.
pub struct LogTail {
    base: ReplayBase,
    pub(crate) entries: Vec<Entry>,
    pub reach: ReplayReach,
}

/// Why a log is not replayed. In these texts, "it" is the log.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("it has a gap: entry {0} is overwritten or damaged")]
    Gap(u64),
    #[error("it is older")]
    Older,
    #[error("it is of another history, as after a snapshot was restored")]
    OtherHistory,
    #[error("nothing proves that it is of the same history")]
    Unproven,
    #[error("its replica was set aside")]
    Barred,
    #[error("{0}")]
    Unreadable(String),
}

impl ReplayBase {
    /// The end of exported rows. `milestone` is that of their [branch](crate::export::ExportBranch).
    pub fn new(head: ExportHead, milestone: Milestone) -> ReplayBase {
        ReplayBase { head, signature: milestone.signature }
    }

    /// A founding group before its first entry. It has no rows.
    pub fn founding(spec: &GroupSpec) -> ReplayBase {
        ReplayBase { head: ExportHead { applied: 0, term: 0, members: Members::founding(spec), state_hash: 0 }, signature: None }
    }

    pub fn is_founding(&self) -> bool {
        self.head.applied == 0
    }

    /// Fails unless a replica that has written these `signatures` is of this base's history.
    fn check_history(&self, signatures: &[Signature]) -> Result<(), Refusal> {
        if self.is_founding() {
            return Ok(());
        }
        // Below level 9, leaders sign nothing.
        let own = self.signature.filter(|own| own.term() == self.head.term).ok_or(Refusal::Unproven)?;
        if signatures.iter().any(|other| other.contradicts(own, self.head.applied)) {
            return Err(Refusal::OtherHistory);
        }
        signatures.contains(&own).ok_or(Refusal::Unproven)
    }
}

impl LogTail {
    /// Of the replica at `place`, which is on `disk`. Its state need not be readable, and its node may run. Blocks.
    pub fn read(disk: &Arc<dyn Disk>, place: ReplicaPlace, base: ReplayBase) -> Result<LogTail, Refusal> {
        let key = Key { group: base.head.members.group, replica: place.replica };
        let (mut signatures, tail) = LogTail::read_unproven(disk.as_ref(), key, base)?;
        signatures.extend(read_leaders(disk, key));
        signatures.extend(inspect::read_signatures(disk.as_ref(), place.drive, key).unwrap_or_default());
        tail.base.check_history(&signatures)?;
        Ok(tail)
    }

    /// The entries that follow a replica's own state, for one whose log does not open. Empty if there are none. Blocks.
    pub(crate) fn read_after_state(disk: &dyn Disk, state: &Meta) -> Vec<Entry> {
        let head = ExportHead { applied: state.applied, term: state.term, members: state.members.clone(), state_hash: state.state_hash };
        // A replica's state and its log are of one history.
        LogTail::read_unproven(disk, state.key, ReplayBase { head, signature: None }).map(|(_, tail)| tail.entries).unwrap_or_default()
    }

    /// Also returns the signatures that the log still has.
    fn read_unproven(disk: &dyn Disk, key: Key, base: ReplayBase) -> Result<(Vec<Signature>, LogTail), Refusal> {
        let start = Start { index: base.head.applied, term: base.head.term };
        let unreadable = |error: crate::Error| Refusal::Unreadable(error.to_string());
        let mut remnant = LogRemnant::read(disk, key, start, votes_alone(&base.head.members, key.replica)).map_err(unreadable)?;
        if remnant.is_barred || manifest::list_diverged(disk).map_err(|error| unreadable(error.into()))?.contains(&key) {
            return Err(Refusal::Barred);
        }
        let entries: Vec<Entry> = (start.index + 1..).map_while(|index| remnant.entries.remove(&index)?.1).collect();
        check_start(start, remnant.entries.get(&start.index).map(|(term, _)| *term), entries.first(), remnant.end)?;
        let whole_to = entries.last().map_or((start.term, start.index), |last| (last.term, last.index));
        let is_whole = whole_to.1 >= remnant.end && !remnant.is_cut_short;
        let reach = ReplayReach { whole_to, is_whole, is_sole_voter: remnant.is_sole_voter };
        Ok((remnant.signatures, LogTail { base, entries, reach }))
    }

    /// The commands among its entries.
    pub fn commands(&self) -> Vec<Bytes> {
        commands_in(&self.entries)
    }

    /// `state` has the rows and the sessions of the base. Blocks.
    pub(crate) fn apply_to(&self, state: &State, machine: &dyn StateMachine) -> Result<(), state::Error> {
        // Commands must meet the version and the hash that they met the first time: a split records that hash in the rows.
        let ExportHead { applied, term, members, state_hash } = self.base.head.clone();
        state.checkpoint_as(Meta { applied, term, members, state_hash, ..state.meta() })?;
        apply_all(state, machine, &self.entries)
    }
}

/// Fails unless a log continues right behind `base`. It has the term `logged_term` there, if that is known, then the entry `next`, if that
/// is readable, and it ends at `end`.
fn check_start(base: Start, logged_term: Option<u64>, next: Option<&Entry>, end: u64) -> Result<(), Refusal> {
    // The base's own entry may be long gone from the log of a quiet group. The next one then shows its term, unless there was room for
    // another leader between the two.
    let implies_term = |next: &Entry| next.term == base.term || (next.term == base.term + 1 && Signature::of(next).is_some());
    match (logged_term, next) {
        (Some(term), _) if term != base.term => Err(Refusal::OtherHistory),
        (_, None) if end < base.index => Err(Refusal::Older),
        (Some(_), None) if end == base.index && end > 0 => Ok(()),
        (Some(_), Some(_)) => Ok(()),
        (None, Some(next)) if base.index == 0 || implies_term(next) => Ok(()),
        (None, Some(_)) => Err(Refusal::Unproven),
        (_, None) => Err(Refusal::Gap(base.index + 1)),
    }
}

fn votes_alone(members: &Members, replica: ReplicaId) -> bool {
    !members.is_joint() && matches!(members.voters[..], [only] if only.replica == replica)
}

/// The commands among `entries`, without their sessions.
pub(crate) fn commands_in(entries: &[Entry]) -> Vec<Bytes> {
    let command = |entry: &Entry| crate::wire::decode_command(&entry.data).map(|(_, command)| entry.data.slice_ref(command));
    entries.iter().filter(|entry| kind_of(entry) == 0).filter_map(command).collect()
}

/// Applies `entries` to a state that no replica runs on. Blocks.
pub(crate) fn apply_all(state: &State, machine: &dyn StateMachine, entries: &[Entry]) -> Result<(), state::Error> {
    let count = runtime::shrinkable("restore-entries", ENTRIES_AT_ONCE, 3);
    entries.chunks(count).try_for_each(|entries| state.apply(machine, entries).map(drop))
}
