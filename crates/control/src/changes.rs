//! Recent changes to the root group's rows, for clients that cache them. They are kept in a ring in memory, and are lost with the process.
//!
//! Every root replica feeds its node's ring as it applies commands, so the next leader also knows the recent past. After a gap (a restart
//! or a snapshot) the ring starts empty.
//!
//! Always holds: a watcher gets either all changes in a range of revisions, in order, or a reset. A revision stands for one command, whose
//! outcome is the same on every replica (I9). So two replicas on a node can share the ring, and the first to apply a command may publish
//! it. It need not wait for its database transaction: Raft has already committed the command.

use crate::Bucket;
use crate::commands::Command;
use crate::live_map::MapEdit;
use crate::root::groups;
use crate::root::identities;
use crate::root::{buckets, counters, map_rows, volumes};
use crate::root_messages::RootCommand;
use crate::rows::{Group, Identity};
use consensus::{Election, Members, Rows, RowsMut, StateMachine};
use protocol::{DriveId, ROOT, Volume, VolumeId, wire};
use runtime::sync::{OwnedSemaphorePermit, StandingSemaphore, watch};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// Most watchers that wait at one node. Others retry later; meanwhile their caches expire by age.
pub const WATCHERS_MAX: usize = 2048;
/// With more watchers, routine changes are batched: each watcher adds this pause, so that all together ask 1000 times a second.
const UNBATCHED_WATCHERS_MAX: usize = 64;
const PAUSE_A_WATCHER: Duration = Duration::from_millis(1);

/// What bounds the ring and what one answer takes from it.
#[derive(Clone, Copy)]
struct Bounds {
    changes: usize,
    bytes: usize,
    page_changes: usize,
    page_bytes: usize,
}

const BOUNDS: Bounds = Bounds { changes: 8192, bytes: 2 << 20, page_changes: 1024, page_bytes: 256 << 10 };

/// A changed row, with its new value.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Change {
    /// The cluster was bootstrapped, or its map changed. The watcher must read it again.
    Bootstrap,
    /// `None`: there is no bucket of this name.
    Bucket {
        name: String,
        bucket: Option<Bucket>,
    },
    Volume(Volume),
    /// The row of the root group also stands for the partition table, which the watcher must read again.
    Group(Group),
    /// The drive will not come back.
    LostDrive(DriveId),
    /// `None`: there is no identity of this access key any more.
    Identity {
        access_key: String,
        identity: Option<Identity>,
    },
    /// The directory was edited. This and the next are sent only at level 2, when no watcher runs a release that lacks them.
    Directory,
    /// The level rose, or permissions were confirmed.
    Standing,
    /// The map changed, and any volume may have been sealed with that. Sent only at level 5.
    MapAndVolumes,
    /// Sent only at level 5.
    VolumeRemoved(VolumeId),
}

/// One answer to a watcher.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ChangeBatch {
    /// With this batch the watcher knows all changes up to this revision.
    pub revision: u64,
    /// The changes after the requested revision, in order, each with its revision. `None` is a reset: entries cached before `revision` may
    /// be outdated.
    pub changes: Option<Vec<(u64, Change)>>,
    /// Another page is ready.
    pub more: bool,
}

impl ChangeBatch {
    fn reset(revision: u64) -> ChangeBatch {
        ChangeBatch { revision, changes: None, more: false }
    }

    /// Whether the batch only confirms that nothing changed.
    pub fn is_nothing(&self) -> bool {
        self.changes.as_ref().is_some_and(Vec::is_empty)
    }
}

/// What the ring has after a revision.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Page {
    /// All changes up to `revision`, which is no less than what was asked for.
    Changes { changes: Vec<(u64, Change)>, revision: u64, more: bool },
    /// It does not reach back so far.
    Reset,
}

/// The changes after `base` up to `last`.
struct ChangeRing {
    bounds: Bounds,
    base: u64,
    last: u64,
    /// In revision order, each with its encoded size. Revisions that changed no watched row are left out.
    changes: VecDeque<(u64, Change, usize)>,
    bytes: usize,
    /// Rises whenever the partition table may have changed.
    table_changes: u64,
}

impl ChangeRing {
    fn new(bounds: Bounds) -> ChangeRing {
        ChangeRing { bounds, base: 0, last: 0, changes: VecDeque::new(), bytes: 0, table_changes: 0 }
    }

    /// Record the command that made `revision`. True if watchers must be woken.
    fn push(&mut self, revision: u64, change: Option<Change>) -> bool {
        if revision <= self.last {
            // Another replica on this node was first, or a state was opened again as of an earlier checkpoint.
            return false;
        }
        let gap = revision != self.last + 1;
        if gap {
            // A snapshot was installed or the process restarted: this node has not seen the revisions in between.
            self.changes.clear();
            self.bytes = 0;
            self.base = revision - 1;
        }
        self.last = revision;
        self.table_changes += u64::from(gap || matches!(&change, Some(Change::Group(row)) if row.group == ROOT));
        let Some(change) = change else { return gap };
        let bytes = wire::encode(&change).len();
        self.bytes += bytes;
        self.changes.push_back((revision, change, bytes));
        while self.changes.len() > self.bounds.changes || self.bytes > self.bounds.bytes {
            let Some((revision, _, bytes)) = self.changes.pop_front() else { break };
            self.bytes -= bytes;
            self.base = revision;
        }
        true
    }

    /// What changed after `since`.
    fn page(&self, since: u64) -> Page {
        assert!(self.base <= self.last, "the ring drops only revisions that it has seen");
        if since < self.base {
            return Page::Reset;
        }
        let from = self.changes.partition_point(|(revision, ..)| *revision <= since);
        let (mut changes, mut total) = (Vec::new(), 0);
        let (mut revision, mut more) = (self.last.max(since), false);
        for (at, change, bytes) in self.changes.range(from..) {
            if changes.len() >= self.bounds.page_changes || (total + bytes > self.bounds.page_bytes && !changes.is_empty()) {
                runtime::probe!("placement: changes for a watcher filled a page");
                (revision, more) = (changes.last().map_or(since, |(at, _)| *at), true);
                break;
            }
            total += bytes;
            changes.push((*at, change.clone()));
        }
        Page::Changes { changes, revision, more }
    }
}

/// The changes that a node knows of; cheap to clone. Give it to the root group's machine and to the `placement::Service`.
#[derive(Clone)]
pub struct Changes {
    inner: Arc<Inner>,
}

struct Inner {
    ring: Mutex<ChangeRing>,
    /// Counts what watchers are to be woken for.
    signal: watch::Sender<u64>,
    /// The revision of the last change that is not batched.
    urgent: watch::Sender<u64>,
    places: Arc<StandingSemaphore>,
}

impl Default for Changes {
    fn default() -> Changes {
        let (signal, _) = watch::channel(0);
        let places = Arc::new(StandingSemaphore::new(WATCHERS_MAX));
        let bounds = runtime::shrinkable("change-ring", BOUNDS, Bounds { changes: 3, page_changes: 2, ..BOUNDS });
        let inner = Arc::new(Inner { ring: Mutex::new(ChangeRing::new(bounds)), signal, urgent: watch::channel(0).0, places });
        // At rest, each watcher that has a place waits for the signal.
        runtime::counter::register_recounted("places of watchers", &inner, |inner| {
            let taken = WATCHERS_MAX - inner.places.available_permits();
            (taken, taken.min(inner.signal.receiver_count()))
        });
        Changes { inner }
    }
}

impl Changes {
    /// Wrap the root state machine so that the commands it applies feed the ring.
    pub fn fed_by(&self, machine: Arc<dyn StateMachine>) -> Arc<dyn StateMachine> {
        Arc::new(WatchedMachine { machine, changes: self.clone() })
    }

    /// The answer for a watcher that knows all changes up to `since`, when the group has reached at least `revision`.
    pub fn news(&self, since: Option<u64>, revision: u64) -> ChangeBatch {
        let Some(since) = since.filter(|since| *since <= revision) else { return ChangeBatch::reset(revision) };
        match self.ring().page(since) {
            Page::Changes { changes, revision: reached, more } if more || reached >= revision => {
                ChangeBatch { revision: reached, changes: Some(changes), more }
            }
            _ => {
                runtime::probe!("placement: a watcher was told to begin anew");
                ChangeBatch::reset(revision)
            }
        }
    }

    /// What happened after `since`, if anything is known to have.
    pub fn news_already(&self, since: u64) -> Option<ChangeBatch> {
        let ring = self.ring();
        match ring.page(since) {
            Page::Changes { changes, .. } if changes.is_empty() => None,
            Page::Changes { changes, revision, more } => Some(ChangeBatch { revision, changes: Some(changes), more }),
            Page::Reset => Some(ChangeBatch::reset(ring.last)),
        }
    }

    /// A permit for one waiting watcher; `None` if too many wait.
    pub fn place(&self) -> Option<OwnedSemaphorePermit> {
        self.inner.places.clone().try_acquire_owned().ok()
    }

    /// Among many watchers, let changes of volumes and of the map gather for one that knows `since`. Any other change ends the wait.
    pub async fn gather(&self, since: u64) {
        let watchers = WATCHERS_MAX - self.inner.places.available_permits();
        let is_far_behind = self.ring().last.saturating_sub(since) > BOUNDS.page_changes as u64;
        if watchers > runtime::shrinkable("many-watchers", UNBATCHED_WATCHERS_MAX, 0) && !is_far_behind {
            let mut urgent = self.inner.urgent.subscribe();
            let _ = runtime::time::timeout(PAUSE_A_WATCHER * watchers as u32, urgent.wait_for(|revision| *revision > since)).await;
        }
    }

    /// Changes when there is something to look for.
    pub fn signal(&self) -> watch::Receiver<u64> {
        self.inner.signal.subscribe()
    }

    /// Rises whenever a replica on this node may have changed the partition table.
    pub fn table_changes(&self) -> u64 {
        self.ring().table_changes
    }

    /// Wake all waiting watchers.
    pub fn wake(&self) {
        self.inner.signal.send_modify(|count| *count += 1);
    }

    /// Record the command that made `revision`, unless another replica on this node was first.
    pub fn push(&self, revision: u64, change: impl FnOnce() -> Option<Change>) {
        if revision <= self.ring().last {
            return;
        }
        // Not under the lock: a row that cannot be read unwinds.
        let change = change();
        let is_urgent = !matches!(change, None | Some(Change::Volume(_) | Change::VolumeRemoved(_) | Change::Bootstrap));
        if self.ring().push(revision, change) {
            if is_urgent {
                self.inner.urgent.send_modify(|last| *last = revision.max(*last));
            }
            self.wake();
        }
    }

    fn ring(&self) -> MutexGuard<'_, ChangeRing> {
        self.inner.ring.lock().expect("nothing panics under this lock")
    }
}

/// The root group's machine, watched as it applies.
struct WatchedMachine {
    machine: Arc<dyn StateMachine>,
    changes: Changes,
}

impl StateMachine for WatchedMachine {
    fn version(&self) -> u32 {
        self.machine.version()
    }

    fn note_election(&self, rows: &mut RowsMut<'_>, election: Election) {
        self.machine.note_election(rows, election);
    }

    fn keeps_history(&self, version: u32) -> bool {
        self.machine.keeps_history(version)
    }

    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        let before = counters(rows).revision;
        let reply = self.machine.apply(rows, command);
        let after = counters(rows).revision;
        if after != before {
            self.changes.push(after, || changed(rows, command));
        }
        reply
    }

    /// The node is stopped during a group recovery, so there are no watchers.
    fn after_recovery(&self, rows: &mut RowsMut<'_>) {
        self.machine.after_recovery(rows);
    }

    fn note_recovery(&self, rows: &mut RowsMut<'_>, recovery_number: u64) {
        self.machine.note_recovery(rows, recovery_number);
    }

    /// The group gives the same revisions to other commands, which the ring would take for known.
    fn note_divergence(&self) {
        let mut ring = self.changes.ring();
        *ring = ChangeRing { table_changes: ring.table_changes + 1, ..ChangeRing::new(ring.bounds) };
        self.machine.note_divergence();
    }

    fn is_routine(&self, command: &[u8]) -> bool {
        self.machine.is_routine(command)
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        self.machine.query(rows, query)
    }
}

/// The current value of the row that `command` changed; `None` if that row is not watched. A bucket's change stands for its access
/// row too, and an identity's for the directory.
fn changed(rows: &RowsMut<'_>, command: &[u8]) -> Option<Change> {
    let volume = |id: VolumeId| volumes::find_mut(rows, id).map(Change::Volume);
    if let Some(command) = RootCommand::decode(command) {
        return match command {
            RootCommand::AcceptClock { .. }
            | RootCommand::NoteClockJump { .. }
            | RootCommand::NoteClockStep { .. }
            | RootCommand::NoteKeyUses { .. }
            | RootCommand::ClaimInvitation { .. }
            | RootCommand::SkipVolumes { .. } => None,
            RootCommand::EnterNinthLevel | RootCommand::EnterTenthLevel | RootCommand::EnterEleventhLevel => Some(Change::Standing),
            RootCommand::ReplaceSecret { access_key, .. } => {
                let identity = identities::find(rows, &access_key);
                Some(Change::Identity { access_key, identity })
            }
        };
    }
    match wire::decode::<Command>(command).ok()? {
        // The map has another drive then.
        Command::Bootstrap(_) | Command::ReplaceDrive { .. } => Some(Change::Bootstrap),
        Command::EditMap { edit: MapEdit::SetNode { .. } | MapEdit::SetClass { .. } | MapEdit::DefineClass { .. }, .. } => {
            Some(Change::MapAndVolumes)
        }
        Command::SeedMap { .. } | Command::EditMap { .. } | Command::JoinNode { .. } | Command::Announce { .. } => Some(Change::Bootstrap),
        Command::ResizeMap { edit: Some(MapEdit::SetNode { .. } | MapEdit::SetClass { .. } | MapEdit::DefineClass { .. }), .. } => {
            Some(Change::MapAndVolumes)
        }
        Command::ResizeMap { .. } => Some(Change::Bootstrap),
        Command::IndexVolumes => map_rows::head(rows)?.indexed.then_some(Change::Bootstrap),
        Command::Invite { .. } => None,
        // Bucket tags and lifecycle rules are never pushed. A lifecycle's attempt is, as part of the bucket row.
        Command::OpenWriter | Command::MarkTime { .. } | Command::SetBucketTags { .. } | Command::ChangeBucketTags { .. } => None,
        Command::BeginCreateBucket { name, .. }
        | Command::FinishCreateBucket { name, .. }
        | Command::BeginDeleteBucket { name }
        | Command::FinishDeleteBucket { name, .. }
        | Command::BeginSetVersioning { name, .. }
        | Command::FinishSetVersioning { name, .. }
        | Command::BeginSetLifecycle { name, .. }
        | Command::FinishSetLifecycle { name, .. }
        | Command::BeginBucket { name, .. }
        | Command::SetBucketAccess { name, .. }
        | Command::FinishSpreading { name, .. }
        | Command::TakeOverBucket { name, .. } => {
            let bucket = buckets::find_mut(rows, &name);
            Some(Change::Bucket { name, bucket })
        }
        // Its id is the last one that was given out.
        Command::CreateVolume { .. } | Command::CreateClassVolume { .. } => volume(VolumeId(counters(rows).volume)),
        Command::RemoveVolume { volume, .. } => Some(Change::VolumeRemoved(volume)),
        Command::RetireVolumes { .. } => None,
        Command::VolumeBuilt { volume: id }
        | Command::SealVolume { volume: id, .. }
        | Command::MarkRisk { volume: id, .. }
        | Command::FinishWork { volume: id, .. }
        | Command::AbandonWork { volume: id, .. }
        | Command::ReopenVolume { volume: id, .. }
        | Command::VolumeReopened { volume: id, .. } => volume(id),
        Command::AdoptVolume(found) => volume(found.id),
        Command::BeginWork { .. } | Command::ConfirmRecoveries { .. } => None,
        Command::EnterSecondLevel
        | Command::EnterThirdLevel
        | Command::EnterFourthLevel
        | Command::EnterFifthLevel
        | Command::EnterSixthLevel
        | Command::EnterSeventhLevel
        | Command::EnterEighthLevel
        | Command::SuspendPermissions
        | Command::ConfirmPermissions => Some(Change::Standing),
        Command::Edit(_) => Some(Change::Directory),
        Command::InBucket { command, .. } => changed(rows, &command),
        Command::BeginReplace { group, .. }
        | Command::BeginDismiss { group, .. }
        | Command::FinishReplace { group, .. }
        | Command::AbandonReplace { group, .. }
        | Command::FormerTold { group, .. }
        | Command::NoteMembers { members: Members { group, .. } } => groups::find(rows, group).ok().map(Change::Group),
        Command::BeginSplit { .. }
        | Command::AdvanceSplit { .. }
        | Command::MergePartitions(_)
        | Command::ClaimRange { .. }
        | Command::EndGathering { .. } => groups::find(rows, ROOT).ok().map(Change::Group),
        Command::LoseDrive { drive } => Some(Change::LostDrive(drive)),
        Command::CreateIdentity { access_key, .. }
        | Command::RotateIdentity { access_key, .. }
        | Command::SetIdentityEnabled { access_key, .. }
        | Command::IssueKey { access_key, .. }
        | Command::ImportKey { access_key, .. }
        | Command::SwitchKey { access_key, .. }
        | Command::WithdrawKey { access_key, .. }
        | Command::RemoveIdentity { access_key } => {
            let identity = identities::find(rows, &access_key);
            Some(Change::Identity { access_key, identity })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{Query, Reply, VERSION_2};
    use crate::root::testing::Model;
    use crate::root::{Root, numbered};
    use crate::rows::Plan;
    use consensus::GroupSpec;
    use consensus::members::VERSIONS_PER_RECOVERY;
    use consensus::rows::MemoryRows;
    use protocol::{Epoch, NodeId, ReplicaId, SlotIndex, SlotPlace, Versioning};
    use std::collections::BTreeMap;

    fn drive(id: u64) -> Change {
        Change::LostDrive(DriveId(id))
    }

    /// Follow the ring from `since` to the end: the changes received, and whether there was a reset.
    fn follow(ring: &ChangeRing, mut since: u64) -> (Vec<(u64, Change)>, u64, bool) {
        let (mut told, mut pages) = (Vec::new(), 0);
        loop {
            match ring.page(since) {
                Page::Reset => return (told, since, true),
                Page::Changes { changes, revision, more } => {
                    assert!(changes.len() <= ring.bounds.page_changes);
                    assert!(revision > since || !more, "each page brings the watcher forward");
                    told.extend(changes);
                    since = revision;
                    if !more {
                        return (told, since, false);
                    }
                }
            }
            pages += 1;
            assert!(pages < 10_000);
        }
    }

    #[test]
    fn whoever_asks_is_told_exactly_what_changed_or_to_begin_anew() {
        // Steps: 0 an unwatched revision, 1 to 5 a change, 6 a gap as after a snapshot, 7 a repeated push.
        fn holds(steps: Vec<u8>, sinces: Vec<u8>) -> bool {
            let bounds = Bounds { changes: 12, bytes: 40, page_changes: 3, page_bytes: 9 };
            let mut ring = ChangeRing::new(bounds);
            let (mut all, mut revision, mut seen_from) = (BTreeMap::new(), 0u64, 0u64);
            for step in steps {
                match step % 8 {
                    0 => {
                        revision += 1;
                        assert!(!ring.push(revision, None) || ring.base == revision - 1);
                    }
                    6 => {
                        revision += 3;
                        seen_from = revision - 1;
                        all.insert(revision, drive(revision));
                        assert!(ring.push(revision, Some(drive(revision))));
                    }
                    7 => assert!(revision == 0 || !ring.push(revision, Some(drive(999)))),
                    _ => {
                        revision += 1;
                        all.insert(revision, drive(revision << (step % 8)));
                        assert!(ring.push(revision, Some(drive(revision << (step % 8)))));
                    }
                }
                assert!(ring.changes.len() <= bounds.changes && ring.bytes <= bounds.bytes);
            }
            sinces.into_iter().map(u64::from).chain([0, revision, revision + 1]).all(|since| {
                let (told, reached, reset) = follow(&ring, since);
                let exact: Vec<(u64, Change)> = all.range(since + 1..).map(|(at, change)| (*at, change.clone())).collect();
                let after = exact.len();
                if reset {
                    // Only one that lags further than the ring can hold, or than this node has seen.
                    told.is_empty() && (since < seen_from || after > 3)
                } else {
                    told == exact && reached == revision.max(since)
                }
            })
        }
        quickcheck::quickcheck(holds as fn(Vec<u8>, Vec<u8>) -> bool);
    }

    #[test]
    fn a_watcher_is_told_no_less_than_the_group_has_done() {
        let changes = Changes::default();
        assert_eq!(changes.news(None, 7), ChangeBatch::reset(7));
        // This process has applied nothing yet, and the group was at 7 all the time.
        assert!(changes.news(Some(7), 7).is_nothing());
        assert_eq!(changes.news(Some(6), 7), ChangeBatch::reset(7));
        assert_eq!(changes.news(Some(8), 7), ChangeBatch::reset(7), "of a group that went back nothing is known");
        changes.push(8, || Some(drive(8)));
        changes.push(9, || None);
        let told = ChangeBatch { revision: 9, changes: Some(vec![(8, drive(8))]), more: false };
        assert_eq!(changes.news(Some(7), 9), told);
        assert_eq!(changes.news_already(7), Some(told));
        assert_eq!(changes.news_already(8), None);
        assert!(changes.news(Some(8), 9).is_nothing());
        assert_eq!(changes.news(Some(8), 10), ChangeBatch::reset(10), "what the group did since is not in the ring");
        assert_eq!(changes.news_already(3), Some(ChangeBatch::reset(9)));
    }

    #[test]
    fn who_waits_is_woken_by_what_it_watches_only() {
        let changes = Changes::default();
        changes.push(1, || Some(drive(1)));
        let mut signal = changes.signal();
        signal.borrow_and_update();
        changes.push(2, || None);
        changes.push(1, || Some(drive(1)));
        assert!(!signal.has_changed().unwrap());
        changes.push(3, || Some(drive(3)));
        assert!(signal.has_changed().unwrap());
    }

    /// The rows that are watched, as they are.
    fn watched(rows: &MemoryRows) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let mut all = BTreeMap::new();
        rows.rows().scan(b"", b"\xff", &mut |key, value| {
            let prefixes: [&[u8]; 6] = [b"bootstrap", b"bucket/", b"group/", b"identity/", b"lost/", b"volume/"];
            if prefixes.iter().any(|prefix| key.starts_with(prefix)) {
                all.insert(key.to_vec(), value.to_vec());
            }
            true
        });
        all
    }

    #[test]
    fn a_copy_that_takes_in_every_change_is_what_the_rows_are() {
        fn command(model: &Model, step: (u8, u8, bool)) -> Command {
            let (kind, which, yes) = step;
            let name = format!("bucket-{}", which % 3);
            let attempt = match model.query(Query::Bucket { name: name.clone() }).result {
                Ok(Reply::Bucket(bucket)) => bucket.attempt,
                _ => 1,
            };
            let slots = (0..6).map(|n| SlotPlace { node: NodeId(1), drive: DriveId::at_bootstrap(NodeId(1), n) }).collect();
            let volume = VolumeId(u64::from(which % 4) + 1);
            let Ok(Reply::Groups(groups)) = model.query(Query::Groups { from: ROOT, max: 9 }).result else { panic!("no groups") };
            let row = &groups[usize::from(which) % groups.len()];
            let (group, attempt_of_group) = (row.group, row.replacing.map_or(row.ended, |replacing| replacing.attempt));
            let leaves = row.voters.first().map_or(ReplicaId(1), |voter| voter.replica);
            let spare = DriveId::at_bootstrap(NodeId(1), u16::from(which % 8));
            let (access_key, salt) = (format!("ACCESSKEY{:08}", which % 3), [which / 16; 16]);
            let attempt_at = |id: VolumeId| match model.query(Query::Works).result {
                Ok(Reply::Works(works)) => works.iter().find(|work| work.volume == id).map_or(1, |work| work.attempt),
                other => panic!("{other:?}"),
            };
            match kind % 24 {
                0 => Command::BeginCreateBucket { name, owner: "ann".into(), created_ms: 1 },
                1 => Command::FinishCreateBucket { name, attempt },
                2 => Command::BeginDeleteBucket { name },
                3 => Command::FinishDeleteBucket { name, attempt, removed: yes },
                4 => Command::CreateVolume { scheme: "rs(4,2)".parse().unwrap(), slots, at_risk: yes },
                5 => Command::VolumeBuilt { volume },
                6 => Command::SealVolume { volume, epoch: Epoch(1) },
                7 => Command::BeginSetVersioning { name, versioning: Some(Versioning::Enabled) },
                8 => Command::FinishSetVersioning { name, attempt },
                9 => Command::MarkTime { clocks: vec![(ReplicaId(1), Some(u64::from(which)))] },
                10 => Command::BeginReplace { group, leaves: (!row.is_short()).then_some(leaves), node: NodeId(1), drive: spare },
                11 => Command::FinishReplace { group, attempt: attempt_of_group },
                12 => Command::AbandonReplace { group, attempt: attempt_of_group },
                13 => Command::CreateIdentity { access_key, name: name.clone(), salt },
                14 => Command::RotateIdentity { access_key, salt },
                15 => Command::SetIdentityEnabled { access_key, enabled: yes },
                16 => Command::RemoveIdentity { access_key },
                17 if yes => Command::LoseDrive { drive: spare },
                18 => {
                    let known = Members::founding(&GroupSpec { group, voters: row.voters.clone() });
                    let known = Members { version: row.era * VERSIONS_PER_RECOVERY, ..known };
                    Command::NoteMembers { members: known.recovered(NodeId(1), spare, 0, 0).expect("ids are left") }
                }
                19 => Command::FormerTold { group, replica: row.former.first().map_or(leaves, |former| former.replica) },
                20 => Command::TakeOverBucket { name, attempt },
                21 => {
                    let to = SlotPlace { node: NodeId(1), drive: spare };
                    let plan = Plan::Move { slot: SlotIndex(which % 6), to, at_risk: yes };
                    Command::BeginWork { volume, epoch: Epoch(2), plan }
                }
                22 => Command::FinishWork { volume, attempt: attempt_at(volume) },
                23 => Command::AbandonWork { volume, attempt: attempt_at(volume), seen: Epoch(u64::from(which % 5)) },
                _ => Command::OpenWriter,
            }
        }
        fn holds(steps: Vec<(u8, u8, bool)>) -> bool {
            let mut model = Model::founded(1, 1, 8);
            model.0.set_version(VERSION_2);
            let mut copy = watched(&model.0);
            let changes = Changes::default();
            let machine = changes.fed_by(Arc::new(Root));
            let mut since = model.query(Query::LostDrives).revision;
            for step in steps {
                let command = command(&model, step);
                machine.apply(&mut model.0.rows_mut(), &wire::encode(&command));
                let revision = model.query(Query::LostDrives).revision;
                let news = changes.news(Some(since), revision);
                since = news.revision;
                for (_, change) in news.changes.expect("it saw every one") {
                    let (key, value) = match change {
                        Change::Bootstrap => unreachable!("it is founded"),
                        Change::Directory | Change::Standing | Change::MapAndVolumes | Change::VolumeRemoved(_) => {
                            unreachable!("it stays at level 1")
                        }
                        Change::Bucket { name, bucket } => {
                            (format!("bucket/{name}").into_bytes(), bucket.map(|bucket| wire::encode(&bucket)))
                        }
                        Change::Volume(volume) => (numbered(b"volume/", volume.id.0), Some(wire::encode(&volume))),
                        Change::Group(group) => (numbered(b"group/", group.group.0), Some(wire::encode(&group))),
                        Change::LostDrive(drive) => (numbered(b"lost/", drive.0), Some(Vec::new())),
                        Change::Identity { access_key, identity } => {
                            (format!("identity/{access_key}").into_bytes(), identity.map(|identity| wire::encode(&identity)))
                        }
                    };
                    match value {
                        Some(value) => drop(copy.insert(key, value)),
                        None => drop(copy.remove(&key)),
                    }
                }
                if since != revision || copy != watched(&model.0) {
                    return false;
                }
            }
            true
        }
        quickcheck::quickcheck(holds as fn(Vec<(u8, u8, bool)>) -> bool);
    }
}
