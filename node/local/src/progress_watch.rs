//! A [`ProgressWatch`] on every node follows how far the store has come. It compares its [notes](crate::notes::reached_note) with the
//! groups, raises a [`Doubt`] for each milestone that a group has lost, and then notes where the groups stand now.
//!
//! Always holds:
//! - A folder's note is read before it is first overwritten.
//! - Deletions are deferred from the moment that a note is read until it is compared, and all its losses have their doubts.
//! - No note is written below level 10, unless one shows that the store had reached that level.

use crate::drives::drive_watch::SYNC_FREE_BYTES_MIN;
use crate::drives::{MountedDrive, times};
use crate::facts::NodeFacts;
use crate::map_follower::MapFollower;
use crate::notes::fence_note::Fences;
use crate::notes::reached_note::{NotedLoss, REACHED, ReachedNote};
use crate::notes::versioned_writes::VersionedWrites;
use crate::state_folder::NoteFolder;
use consensus::{AwaitedSource, MilestoneCheck, Progress, ReachedEntry};
use control::level::BASE_LEVEL;
use control::partitions::ChildState;
use control::{DeletionDeferral, Doubt, PartitionTable};
use futures::future::{BoxFuture, join_all};
use futures::{FutureExt, StreamExt};
use protocol::{GroupId, ROOT};
use runtime::disk::{self, Disk};
use runtime::sync::watch;
use runtime::time::{Instant, now, poll_pause, since, timeout, wall_ms};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Between two notes. It is shorter than the idle time after which a drive gets a test write, so the note takes that write's place.
const NOTE_EVERY: Duration = Duration::from_secs(15);
/// Between two looks for new drives, splits, recoveries and confirmations, which are all in memory.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The first pause after a comparison that has failed. The status waits for it.
const RETRY_MIN: Duration = Duration::from_millis(100);
/// The longest wait for a group or a read, and for a write.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
const WRITE_WAIT: Duration = Duration::from_secs(2);
/// The longest that a stop waits for the groups. The last nodes of a cluster find no quorum.
const LAST_WAIT: Duration = Duration::from_millis(500);
/// Partitions that are asked at a time.
const ASKED_AT_ONCE: usize = 32;

/// The notes that a node has found at its start.
#[derive(Default)]
pub struct FoundNotes {
    /// All of them, merged.
    pub all: ReachedNote,
    /// The one that was written last. Only it may make a group wait: an older one may be of a branch that the store has given up.
    pub latest: ReachedNote,
    folders: BTreeSet<NoteFolder>,
}

/// Keeps a running node's notes.
pub struct ProgressWatch {
    follower: Arc<MapFollower>,
    rounds: futures::lock::Mutex<WatchRounds>,
}

/// What the progress watch of a node knows at present. It is an annex of the node's clients.
#[derive(Default)]
pub struct NotedProgress(watch::Sender<Evidence>);

#[derive(Clone, Default)]
struct Evidence {
    note: ReachedNote,
    /// The groups that have not answered since a note of them was read.
    uncompared: BTreeSet<GroupId>,
    /// The folders whose notes were read.
    read: BTreeSet<NoteFolder>,
    /// The root group may have lost a change of rights, and has not suspended the permissions yet.
    may_lack_rights: bool,
}

/// What a round leaves to the next.
struct WatchRounds {
    evidence: Evidence,
    /// Reads that have not ended. A folder that hangs gets no second one.
    reading: BTreeMap<NoteFolder, BoxFuture<'static, ReachedNote>>,
    /// The losses whose doubts this process has stored.
    raised: BTreeSet<NotedLoss>,
    deferral: Option<DeletionDeferral>,
    writes: VersionedWrites<NoteFolder>,
    version: u64,
    /// The time of the last note, with the recoveries and the splits that it covers.
    noted: Option<(Instant, Fences, Arc<PartitionTable>)>,
}

impl FoundNotes {
    /// Reads the notes of the cluster with this founding `mark`. A folder that hangs is left to the running node.
    #[runtime::boxed]
    pub async fn read(drives: &[MountedDrive], state: Option<&Arc<dyn Disk>>, mark: Option<u128>) -> FoundNotes {
        let mut found = FoundNotes::default();
        let Some(mark) = mark else { return found };
        let mut folders = Vec::from_iter(drives.iter().map(|drive| (NoteFolder::Drive(drive.identity.drive), &drive.disk)));
        folders.extend(state.map(|state| (NoteFolder::State(0), state)));
        for (folder, disk) in folders {
            let Ok(note) = timeout(REPLY_TIMEOUT, ReachedNote::read(disk, mark)).await else { continue };
            if note.written_ms > found.latest.written_ms {
                found.latest = note.clone();
            }
            found.all.merge(note);
            found.folders.insert(folder);
        }
        found
    }
}

impl ProgressWatch {
    /// Call it before the slot repairer runs, which tells the other nodes of the deferral.
    pub fn new(follower: Arc<MapFollower>, found: FoundNotes) -> Arc<ProgressWatch> {
        let mut evidence = Evidence { read: found.folders, ..Evidence::default() };
        evidence.add(found.all);
        let mut rounds = WatchRounds {
            evidence,
            reading: BTreeMap::new(),
            raised: BTreeSet::new(),
            deferral: None,
            writes: VersionedWrites::new(),
            version: 0,
            noted: None,
        };
        rounds.publish(&follower);
        Arc::new(ProgressWatch { follower, rounds: rounds.into() })
    }

    /// Never returns.
    pub async fn run(self: Arc<Self>) {
        let mut pause = RETRY_MIN;
        loop {
            if let Err(error) = self.rounds.lock().await.look(&self.follower).await {
                tracing::debug!(%error, "the note `reached` cannot be compared with the store yet");
            }
            poll_pause(pause).await;
            pause = POLL_INTERVAL.min(pause + RETRY_MIN);
        }
    }

    /// Notes the last writes before a stop. Call it after the task of [`run`](Self::run) was dropped, while the replicas still run.
    #[runtime::boxed]
    pub async fn note_stop(&self) {
        let Ok(mut rounds) = timeout(LAST_WAIT, self.rounds.lock()).await else { return };
        if rounds.keeps_notes(&self.follower) && matches!(timeout(LAST_WAIT, rounds.compare(&self.follower)).await, Ok(Ok(()))) {
            rounds.write(&self.follower).await;
        }
    }

    /// Sets what the node reports about its notes.
    pub fn add_facts(&self, facts: &mut NodeFacts) {
        let noted = self.follower.groups.annex::<NotedProgress>();
        let evidence = noted.0.borrow();
        facts.are_notes_compared = Some(evidence.uncompared.is_empty());
        facts.groups_gone_back = Some(evidence.note.losses.iter().map(|loss| loss.group).collect());
        facts.awaits_mirror_sighting = Some(crate::notes::failover_notes::awaits_sighting(&self.follower));
        let waiting = self.follower.host.upgrade().map(|host| host.waiting_groups()).unwrap_or_default();
        facts.waiting_groups = Some(waiting.into_iter().filter_map(|(group, source)| Some((group, advice(source)?))).collect());
    }
}

impl NotedProgress {
    /// Waits, for at most 10 s, until the node's notes show no lost change of rights, or the permissions are suspended. A gateway that
    /// opened sooner would accept keys that a snapshot has brought back.
    pub async fn until_rights_compared(groups: &consensus::Client) {
        let mut evidence = groups.annex::<NotedProgress>().0.subscribe();
        let _ = timeout(REPLY_TIMEOUT, evidence.wait_for(|evidence| !evidence.may_lack_rights)).await;
    }

    /// See [`ReachedNote::progress`]. `None` if the node has no note, as below level 10.
    pub fn progress(follower: &MapFollower) -> Option<Progress> {
        let noted = follower.groups.annex::<NotedProgress>();
        let evidence = noted.0.borrow();
        (!evidence.note.is_empty()).then(|| evidence.note.progress())
    }
}

impl Evidence {
    fn add(&mut self, note: ReachedNote) {
        self.uncompared.extend(note.milestones.keys());
        self.uncompared.extend(note.losses.iter().map(|loss| loss.group));
        self.may_lack_rights |= note.knows_rights();
        self.note.merge(note);
    }
}

impl WatchRounds {
    async fn look(&mut self, follower: &MapFollower) -> Result<(), control::Error> {
        self.read_new_folders(follower).await;
        if !self.keeps_notes(follower) {
            return Ok(());
        }
        if !self.evidence.note.losses.is_subset(&self.raised) {
            // A deferral lapses, but a proven loss must not. A root group that went back below level 10 must first rise again.
            self.renew_waits(follower);
        }
        let recoveries = follower.host.upgrade().map(|host| host.fences()).unwrap_or_default();
        let table = follower.table();
        // A root group that forgets a split or a recovery must fall short of the note, however soon it is set back.
        let is_current = self.noted.as_ref().is_some_and(|(at, known_recoveries, known_table)| {
            since(*at) < NOTE_EVERY && *known_recoveries == recoveries && Arc::ptr_eq(known_table, &table)
        });
        let losses = self.evidence.note.losses.clone();
        if !is_current || !self.evidence.uncompared.is_empty() {
            self.compare(follower).await?;
            self.publish(follower);
        }
        // A root group that was set back again may have lost the rows, so each new note repeats them.
        let raising = self.raise_doubts(follower, None, !is_current).await;
        if !is_current || losses != self.evidence.note.losses {
            self.noted = Some((now(), recoveries, table));
            self.write(follower).await;
        }
        raising?;
        self.note_rights_compared(follower);
        self.retire_doubts(follower).await
    }

    /// Begins a new hour for all that waits for the losses without a doubt.
    fn renew_waits(&mut self, follower: &MapFollower) {
        self.deferral = Some(follower.control.defer_deletions());
        let unraised = BTreeSet::from_iter(self.evidence.note.losses.difference(&self.raised).map(|loss| loss.group));
        // A group's hour begins when it is named anew. Its wait outlasts the omission, so nothing slips in between.
        follower.control.set_uncompared_groups(&self.evidence.uncompared - &unraised);
        self.publish(follower);
    }

    fn note_rights_compared(&mut self, follower: &MapFollower) {
        if std::mem::take(&mut self.evidence.may_lack_rights) {
            self.publish(follower);
        }
    }

    fn keeps_notes(&self, follower: &MapFollower) -> bool {
        !self.evidence.note.is_empty() || (follower.control.level() >= BASE_LEVEL && !self.evidence.read.is_empty())
    }

    async fn read_new_folders(&mut self, follower: &MapFollower) {
        let Some(mark) = founding_mark(follower) else { return };
        let folders = follower.note_folders();
        self.evidence.read.retain(|folder| folders.contains_key(folder));
        self.reading.retain(|folder, _| folders.contains_key(folder));
        for (folder, disk) in folders {
            if !self.evidence.read.contains(&folder) {
                self.reading.entry(folder).or_insert_with(|| async move { ReachedNote::read(&disk, mark).await }.boxed());
            }
        }
        let mut reads = Vec::new();
        for (folder, read) in &mut self.reading {
            reads.push(async move { (*folder, timeout(POLL_INTERVAL, read).await) });
        }
        let outcomes = join_all(reads).await;
        for (folder, outcome) in outcomes {
            let Ok(note) = outcome else { continue };
            self.reading.remove(&folder);
            self.evidence.read.insert(folder);
            self.evidence.add(note);
            self.publish(follower);
        }
    }

    /// Fails if the root group does not answer. A partition that does not keeps its milestones.
    #[runtime::boxed]
    async fn compare(&mut self, follower: &MapFollower) -> Result<(), control::Error> {
        // Both come before the root's milestone, so that it covers that change of rights and the splits of these partitions.
        let own = own_partitions(follower);
        let rights = follower.control.rights_revision(now() + REPLY_TIMEOUT).await?;
        let (_, root) = ask(follower, ROOT, &self.evidence.note).await;
        let root = root.ok_or_else(|| control::Error::Unavailable("no voter of the root group compares milestones".into()))?;
        if root.lost.is_empty() || self.raise_root_doubts(follower, &root, rights).await {
            // S3 need not wait for a silent partition.
            self.note_rights_compared(follower);
        }

        let Evidence { note, uncompared, .. } = &mut self.evidence;
        let mut due = uncompared.clone();
        due.extend(own.iter().filter(|(group, applied)| note.progress_of(**group) != Some(**applied)).map(|(group, _)| *group));
        due.extend(note.milestones.keys().filter(|group| !own.contains_key(group) || !root.lost.is_empty()));
        due.extend(note.losses.iter().map(|loss| loss.group));
        due.remove(&ROOT);
        let mut questions = Vec::new();
        for group in due {
            questions.push(ask(follower, group, note).boxed());
        }
        let mut answers: Vec<_> = futures::stream::iter(questions).buffer_unordered(ASKED_AT_ONCE).collect().await;
        let has_silent = answers.iter().any(|(_, check)| check.is_none());
        let table = if has_silent { Some(follower.control.partition_table_now(now() + REPLY_TIMEOUT).await?) } else { None };
        answers.push((ROOT, Some(root)));

        // While a mirror serves only reads, it may yet go on from its absent drive, which must not look old then.
        let is_paused = follower.control.are_writes_paused();
        let fences = follower.host.upgrade().map(|host| host.fences()).unwrap_or_default();
        for (group, check) in answers {
            match check {
                Some(check) => {
                    note.compare(group, &check, rights);
                    if group != ROOT && !own.contains_key(&group) {
                        note.milestones.remove(&group);
                    } else if !is_paused {
                        note.advance(group, check.current, rights);
                    }
                    let number = check.current.recovery_number;
                    note.unfenced.remove(&group);
                    note.unfenced.extend((number > fences.get(&group).copied().unwrap_or(0)).then_some((group, number)));
                }
                // A child that the root group has forgotten cannot be asked. The root's own milestone shows that loss.
                None if table.as_ref().is_some_and(|table| !is_serving(follower, table, group)) => _ = note.milestones.remove(&group),
                None => continue,
            }
            uncompared.remove(&group);
        }
        Ok(())
    }

    /// Whether they are stored. If not, the partitions must still be compared, and the round tries again after that.
    async fn raise_root_doubts(&mut self, follower: &MapFollower, root: &MilestoneCheck, rights: u64) -> bool {
        // The loss stays in the question, so a later round asks all partitions too. The same answer adds no second loss.
        self.evidence.note.compare(ROOT, root, rights);
        self.publish(follower);
        // A partition's noted loss awaits its answer: the newer drives may be back.
        self.raise_doubts(follower, Some(ROOT), false).await.is_ok()
    }

    async fn raise_doubts(&mut self, follower: &MapFollower, only: Option<GroupId>, repeats: bool) -> Result<(), control::Error> {
        for loss in self.evidence.note.losses.clone() {
            if only.is_none_or(|group| group == loss.group) && (repeats || !self.raised.contains(&loss)) {
                follower.control.raise_doubt(doubt_of(follower, &loss), now() + REPLY_TIMEOUT).await?;
                self.raised.insert(loss);
                self.publish(follower);
            }
        }
        Ok(())
    }

    /// Forgets the losses that an operator has confirmed, and then removes their rows.
    async fn retire_doubts(&mut self, follower: &MapFollower) -> Result<(), control::Error> {
        let confirmed = |directory: &control::Directory| {
            let own = Doubt::all(directory).into_iter().filter(|doubt| doubt.observer() == Some(follower.rpc.node()));
            Vec::from_iter(own.filter(|doubt| doubt.is_confirmed_in(directory)))
        };
        let has_rows = follower.control.last_directory().is_some_and(|directory| !confirmed(&directory).is_empty());
        if !has_rows && self.evidence.note.losses.is_empty() {
            return Ok(());
        }
        let directory = follower.control.directory_now(now() + REPLY_TIMEOUT).await?;
        let is_confirmed = |loss: &NotedLoss| doubt_of(follower, loss).is_confirmed_in(&directory);
        if self.evidence.note.losses.iter().any(is_confirmed) {
            self.evidence.note.losses.retain(|loss| !is_confirmed(loss));
            self.raised.retain(|loss| !is_confirmed(loss));
            self.publish(follower);
            self.write(follower).await;
        }
        // A folder that still has the loss would raise it again at the next start.
        if self.evidence.read.iter().all(|folder| self.writes.has(*folder, self.version)) {
            for doubt in confirmed(&directory) {
                follower.control.retire_doubt(doubt, now() + REPLY_TIMEOUT).await?;
            }
        }
        Ok(())
    }

    async fn write(&mut self, follower: &MapFollower) {
        let Some(mark) = founding_mark(follower) else { return };
        self.version += 1;
        // It rises even if the clock has gone back, so that a start can tell the latest note.
        let next_ms = self.evidence.note.written_ms.saturating_add(1);
        self.evidence.note.written_ms = wall_ms().max(next_ms);
        let content = Arc::new((mark, self.evidence.note.clone()));
        let mut due = Vec::new();
        for (folder, disk) in follower.note_folders() {
            if self.evidence.read.contains(&folder) && !times(&disk).is_hung() {
                let content = content.clone();
                let write = async move { disk::run(&disk.clone(), move || write_blocking(&disk, &content)).await };
                // Fused: a stop may cut a round short, and its own round then polls the finished writes again.
                due.push((folder, write.fuse().boxed()));
            }
        }
        self.writes.round(self.version, due, WRITE_WAIT).await;
    }

    /// Shows the evidence to the rest of the node, and defers deletions for as long as the root group has not got all of it.
    fn publish(&mut self, follower: &MapFollower) {
        if self.evidence.uncompared.is_empty() && self.evidence.note.losses.is_subset(&self.raised) {
            self.deferral = None;
        } else if self.deferral.is_none() {
            self.deferral = Some(follower.control.defer_deletions());
        }
        let unraised = self.evidence.note.losses.difference(&self.raised).map(|loss| loss.group);
        follower.control.set_uncompared_groups(self.evidence.uncompared.iter().copied().chain(unraised).collect());
        follower.groups.annex::<NotedProgress>().0.send_replace(self.evidence.clone());
    }
}

async fn ask(follower: &MapFollower, group: GroupId, note: &ReachedNote) -> (GroupId, Option<MilestoneCheck>) {
    (group, follower.groups.check_milestones(group, &note.question(group), now() + REPLY_TIMEOUT).await)
}

fn write_blocking(disk: &Arc<dyn Disk>, content: &(u128, ReachedNote)) -> disk::Result<()> {
    // No file must appear in a folder that was just emptied for a replacement.
    disk.verify()?;
    if disk.space()?.free < SYNC_FREE_BYTES_MIN { Ok(()) } else { REACHED.keep_blocking(disk, content) }
}

/// The partitions with a running replica on this node, each with the recovery number and the index that it has applied.
fn own_partitions(follower: &MapFollower) -> Progress {
    let table = follower.table();
    let mut own = Progress::new();
    for replica in follower.host.upgrade().map(|host| host.status()).unwrap_or_default() {
        if let Some(members) = replica.members.as_ref().filter(|_| is_serving(follower, &table, replica.group)) {
            let known = own.entry(replica.group).or_default();
            *known = ReachedEntry::new(members.recovery_number(), replica.applied).max(*known);
        }
    }
    own
}

/// A child that is not active may still be abandoned, which loses no write.
fn is_serving(follower: &MapFollower, table: &PartitionTable, partition: GroupId) -> bool {
    table.row(partition).map_or_else(|| follower.founding.partitions.contains(&partition), |row| row.state == ChildState::Active)
}

fn founding_mark(follower: &MapFollower) -> Option<u128> {
    follower.note()?.map.head.mark
}

fn doubt_of(follower: &MapFollower, loss: &NotedLoss) -> Doubt {
    let doubt = Doubt::went_back(loss.group, follower.rpc.node(), loss.milestone.recovery_number, loss.milestone.index);
    if loss.has_lost_rights { doubt.with_lost_rights() } else { doubt }
}

/// Why a group waits, and the way out that loses least. A mirror below level 10 has its own advice.
fn advice(source: AwaitedSource) -> Option<String> {
    Some(match source {
        AwaitedSource::Drive => "an absent drive may have the later writes: bring it back, and restart the node".to_owned(),
        AwaitedSource::Node(peer) => format!("node {peer} may have the later writes: start it, and then restart this node"),
        AwaitedSource::Copy => "a metadata copy has later writes: restore from it".to_owned(),
        _ => return None,
    })
}
