//! The unreadable objects that this node has found: their count, and some of their names.
//!
//! Always holds: memory is bounded, however much is lost. An object is recorded only after its loss was proved. It stays until it is
//! deleted or readable again.
//!
//! The partitions [record](metadata::losses) losses and searches. Only those stay here that could not be recorded yet,
//! beside a copy of what the partitions say that this node leads.

use control::DeletionDeferral;
use metadata::StoredPosition;
use protocol::{DriveId, GroupId};
use runtime::time::{Instant, now, since};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

/// Objects, or parts of such, that are known by name in each partition.
const KEPT_MAX: u32 = 64;
/// How long checks stay frequent after a volume beyond repair was last seen.
const HURRY: Duration = Duration::from_mins(5);
/// A search may depend on a drive that stays away. The suspicion that asked for it lapses after this time.
const SUSPICION_MAX: Duration = Duration::from_hours(1);
/// How long deletions wait after a check that could not tell whether shards have vanished.
const VERDICT_WAIT: Duration = Duration::from_secs(60);

pub(crate) fn names_max() -> u32 {
    runtime::shrinkable("named-losses", KEPT_MAX, 1)
}

/// An object of which more shards are lost than there is parity.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LostObject {
    pub bucket: String,
    pub key: String,
    /// Drives that were declared lost, and may have what is missing.
    pub drives: BTreeSet<DriveId>,
}

/// What is lost in one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionLosses {
    pub partition: GroupId,
    /// The number of lost objects found so far.
    pub objects: u64,
    pub some: Vec<LostObject>,
}

/// The lost objects that this node has found.
#[derive(Default)]
pub struct Losses(Mutex<State>);

#[derive(Default)]
struct State {
    found: BTreeMap<GroupId, LossTally>,
    /// Of each partition that this node leads: its rows, and whether it owes a search.
    recorded: BTreeMap<GroupId, (Option<PartitionLosses>, bool)>,
    /// The number of requests to search all partitions, and how many of them were served.
    sought: u64,
    looked: u64,
    /// The request for what an earlier process knew; 0 if there was none.
    resumed: u64,
    hurried: Option<Instant>,
    /// A read found too few shards, and its object could not be checked yet.
    has_undecided_reads: bool,
    held_orphans: u64,
    /// Since when [`Losses::suspect`] has been waiting for its searches.
    suspicion: Option<(Instant, DeletionDeferral)>,
    /// The last call of [`Losses::await_verdict`].
    awaited_verdict: Option<(Instant, DeletionDeferral)>,
    kept_orphan_bytes: u64,
    /// The shard bytes of the remains of cut uploads: those that will go by themselves, and those that wait for an operator.
    returning_remains_bytes: u64,
    kept_remains_bytes: u64,
    is_counting_orphans: bool,
    /// Alive while the records are checked after the start.
    first_look: Weak<()>,
}

#[derive(Default)]
struct LossTally {
    kept: BTreeMap<StoredPosition, LostObject>,
    /// Beyond those that are kept: in this walk so far, and in the last one.
    more: u64,
    more_before: u64,
}

impl Losses {
    /// What is lost, by partition.
    pub fn told(&self) -> Vec<PartitionLosses> {
        let of = |(partition, found): (&GroupId, &LossTally)| {
            let rows: BTreeSet<&[u8]> = found.kept.keys().map(|at| at.row.as_slice()).collect();
            let objects = rows.len() as u64 + found.more.max(found.more_before);
            (objects > 0).then(|| PartitionLosses { partition: *partition, objects, some: found.kept.values().cloned().collect() })
        };
        let state = self.state();
        let recorded = state.recorded.values().filter_map(|(losses, _)| losses.clone());
        let mut all: Vec<PartitionLosses> = state.found.iter().filter_map(of).chain(recorded).collect();
        all.sort_by_key(|losses| (losses.partition, std::cmp::Reverse(losses.objects)));
        all.dedup_by_key(|losses| losses.partition);
        all
    }

    /// Whether a search or the check of a failed read is pending: objects may be lost that are not known yet.
    pub fn is_seeking(&self) -> bool {
        let state = self.state();
        state.looked < state.sought || state.has_undecided_reads || state.recorded.values().any(|(_, is_owed)| *is_owed)
    }

    /// Whether a loss or a pending search is known that no partition has recorded.
    pub fn are_known_or_sought(&self) -> bool {
        let state = self.state();
        state.looked < state.sought || state.found.values().any(|found| !found.kept.is_empty() || found.more.max(found.more_before) > 0)
    }

    /// The number of orphan blobs that this node's audit has found, if they are too many to delete unasked; else 0. Their records may be lost.
    pub fn held_orphans(&self) -> u64 {
        self.state().held_orphans
    }

    /// The shard bytes of the orphan blobs that this node keeps until an operator confirms their deletion; else 0. They are few but too
    /// large, or they are too many remains of cut uploads.
    pub fn kept_orphan_bytes(&self) -> u64 {
        let state = self.state();
        // Both jobs search the sealed volumes, so a sum would count those twice.
        state.kept_orphan_bytes.max(state.kept_remains_bytes)
    }

    /// The shard bytes of cut uploads that this node will delete without an operator: after a day, or as soon as a drive refuses writes.
    pub fn returning_orphan_bytes(&self) -> u64 {
        self.state().returning_remains_bytes
    }

    /// Whether this node is searching for cut uploads, as after its start. More bytes may then be returning than it says.
    pub fn is_counting_orphans(&self) -> bool {
        self.state().is_counting_orphans
    }

    pub(crate) fn note_counting_orphans(&self, is_counting: bool) {
        self.state().is_counting_orphans = is_counting;
    }

    pub(crate) fn note_remains(&self, returning_bytes: u64, kept_bytes: u64) {
        let mut state = self.state();
        state.returning_remains_bytes = returning_bytes;
        state.kept_remains_bytes = kept_bytes;
    }

    /// Whether the remains of cut uploads exceed the bulk limit.
    pub(crate) fn keeps_remains(&self) -> bool {
        self.state().kept_remains_bytes > 0
    }

    /// Whether the audit's last look at the bulk limit has found it exceeded.
    pub(crate) fn is_audit_blocked(&self) -> bool {
        let state = self.state();
        state.held_orphans > 0 || state.kept_orphan_bytes > 0
    }

    pub(crate) fn keep_orphan_bytes(&self, bytes: u64) {
        self.state().kept_orphan_bytes = bytes;
    }

    pub(crate) fn hold_orphans(&self, orphans: u64) {
        if std::mem::replace(&mut self.state().held_orphans, orphans) == 0 && orphans > 0 {
            tracing::warn!(orphans, "the audit found too many orphan blobs, and deletes none: see `keepstone recover`");
        }
    }

    /// A volume is beyond repair, or a loss has outlasted a restart. Such a loss does not pass by itself, so checks need not be far apart.
    pub(crate) fn hurry(&self) {
        self.state().hurried = Some(now());
    }

    pub(crate) fn is_hurried(&self) -> bool {
        self.state().hurried.is_some_and(|at| since(at) < HURRY)
    }

    /// A referenced blob is lost: request a walk over all partitions now, whichever nodes lead them.
    pub(crate) fn seek(&self) {
        self.state().sought += 1;
    }

    /// As [`Losses::seek`], for a loss that may be a sign of restored drives. Garbage may then be all that is left of some keys, so
    /// deletions wait until the searches have ended and raised their doubts.
    pub(crate) fn suspect(&self, control: &control::Client) {
        let mut state = self.state();
        state.sought += 1;
        state.suspicion.get_or_insert_with(|| (now(), control.defer_deletions()));
    }

    /// While a suspicion stands: the number of the last request that all partitions have taken. Pass it to [`Losses::end_suspicion`].
    pub(crate) fn suspicion(&self) -> Option<u64> {
        let state = self.state();
        state.suspicion.as_ref().map(|_| state.looked)
    }

    /// The searches for all requests up to `served` have ended.
    pub(crate) fn end_suspicion(&self, served: u64) {
        let mut state = self.state();
        if served == state.sought {
            state.suspicion = None;
        }
    }

    /// A lost blob is absent from damaged slots. Only their rebuild shows whether rot took it, so deletions wait for a while.
    pub(crate) fn await_verdict(&self, control: &control::Client) {
        self.state().awaited_verdict.get_or_insert_with(|| (now(), control.defer_deletions())).0 = now();
    }

    /// The look lasts until the result is dropped.
    pub(crate) fn begin_first_look(&self) -> Arc<()> {
        let looking = Arc::new(());
        self.state().first_look = Arc::downgrade(&looking);
        looking
    }

    pub(crate) fn is_taking_first_look(&self) -> bool {
        self.state().first_look.strong_count() > 0
    }

    pub(crate) fn expire_deferrals(&self) {
        let mut state = self.state();
        state.suspicion.take_if(|(began, _)| since(*began) >= SUSPICION_MAX);
        state.awaited_verdict.take_if(|(renewed, _)| since(*renewed) >= VERDICT_WAIT);
    }

    /// An operator's listing has found lost objects: request a walk over all partitions, without the pauses between its checks.
    pub fn seek_now(&self) {
        self.hurry();
        self.seek();
    }

    /// An earlier process knew of lost objects: request a walk over all partitions.
    pub fn resume_seeking(&self) {
        let mut state = self.state();
        state.sought += 1;
        state.resumed = state.sought;
    }

    /// Whether the request of [`Losses::resume_seeking`] is pending.
    pub(crate) fn is_resuming(&self) -> bool {
        let state = self.state();
        state.looked < state.resumed
    }

    /// The number of the pending search, if any. Pass it to [`Losses::hand_over`].
    pub(crate) fn sought(&self) -> Option<u64> {
        let state = self.state();
        (state.looked < state.sought).then_some(state.sought)
    }

    /// All partitions owe a search for request `sought`. It will find the objects that are only counted here.
    pub(crate) fn hand_over(&self, sought: u64) {
        let mut state = self.state();
        state.looked = state.looked.max(sought);
        state.found.values_mut().for_each(|found| (found.more, found.more_before) = (0, 0));
    }

    pub(crate) fn note_recorded(&self, partition: GroupId, losses: Option<PartitionLosses>, owes_search: bool) {
        self.state().recorded.insert(partition, (losses, owes_search));
    }

    pub(crate) fn retain_recorded(&self, led: &[GroupId]) {
        self.state().recorded.retain(|partition, _| led.contains(partition));
    }

    pub(crate) fn has_recorded(&self, partition: GroupId) -> bool {
        self.state().recorded.get(&partition).is_some_and(|(losses, _)| losses.is_some())
    }

    pub(crate) fn note_undecided_reads(&self, are_some: bool) {
        self.state().has_undecided_reads = are_some;
    }

    /// Whether this node remembers the loss of the object at `at`, or has more losses in its partition than it can name.
    pub(crate) fn covers(&self, partition: GroupId, at: &StoredPosition) -> bool {
        let covers = |found: &LossTally| found.more.max(found.more_before) > 0 || found.kept.keys().any(|kept| kept.row == at.row);
        self.state().found.get(&partition).is_some_and(covers)
    }

    /// A walk over the partition begins.
    pub(crate) fn begin_walk(&self, partition: GroupId) {
        if let Some(found) = self.state().found.get_mut(&partition) {
            found.more_before = found.more.max(found.more_before);
            found.more = 0;
        }
    }

    /// It came to the end.
    pub(crate) fn end_walk(&self, partition: GroupId) {
        if let Some(found) = self.state().found.get_mut(&partition) {
            found.more_before = found.more;
        }
    }

    /// Record an unreadable object. True unless it is already known by name.
    pub(crate) fn enter(&self, partition: GroupId, at: StoredPosition, object: LostObject) -> bool {
        let mut state = self.state();
        let found = state.found.entry(partition).or_default();
        if let Some(known) = found.kept.get_mut(&at) {
            *known = object;
            return false;
        }
        match found.kept.len() < names_max() as usize {
            true => _ = found.kept.insert(at, object),
            false => found.more += 1,
        }
        true
    }

    /// All that are known by name.
    pub(crate) fn kept(&self) -> Vec<(GroupId, StoredPosition)> {
        let state = self.state();
        state.found.iter().flat_map(|(partition, found)| found.kept.keys().map(|at| (*partition, at.clone()))).collect()
    }

    /// The object was deleted or is readable again.
    pub(crate) fn forget(&self, partition: GroupId, at: &StoredPosition) {
        let mut state = self.state();
        let Some(found) = state.found.get_mut(&partition) else { return };
        found.kept.remove(at);
        if found.kept.is_empty() && found.more.max(found.more_before) > 0 {
            // What has become of the others only a walk can tell.
            state.sought += 1;
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(key: &str) -> LostObject {
        LostObject { bucket: "b".into(), key: key.into(), drives: BTreeSet::new() }
    }

    fn at(row: u8, part: u16) -> StoredPosition {
        StoredPosition { row: vec![row], part }
    }

    #[test]
    fn parts_of_an_object_are_one_loss_and_what_is_beyond_memory_is_counted() {
        let (losses, partition) = (Losses::default(), GroupId(1));
        losses.begin_walk(partition);
        assert!(losses.enter(partition, at(0, 1), object("a")) && losses.enter(partition, at(0, 2), object("a")));
        assert!(!losses.enter(partition, at(0, 2), object("a")), "told once");
        assert_eq!(losses.told()[0].objects, 1);
        (1..=100).for_each(|row| _ = losses.enter(partition, at(row, 0), object("more")));
        losses.end_walk(partition);
        let told = losses.told();
        assert_eq!((told[0].objects, told[0].some.len()), (101, KEPT_MAX as usize));
        losses.begin_walk(partition);
        assert_eq!(losses.told()[0].objects, 101, "until the next walk knows better");
        losses.end_walk(partition);
        losses.kept().iter().for_each(|(partition, at)| losses.forget(*partition, at));
        assert!(losses.told().is_empty() && !losses.is_seeking());
    }

    #[test]
    fn where_all_that_were_remembered_are_gone_the_others_are_sought() {
        let (losses, partition) = (Losses::default(), GroupId(1));
        (0..100).for_each(|row| _ = losses.enter(partition, at(row, 0), object("a")));
        losses.kept().iter().for_each(|(partition, at)| losses.forget(*partition, at));
        let sought = losses.sought().unwrap();
        losses.seek();
        losses.hand_over(sought);
        assert!(losses.is_seeking(), "something new came meanwhile");
        losses.hand_over(losses.sought().unwrap());
        assert!(!losses.is_seeking());
    }
}
