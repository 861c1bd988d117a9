//! The mover: the leader of each partition finds the blobs that lie in retired volumes, or in those of another class, and moves them.
//!
//! A round is one walk that counts, one that moves the urgent blobs, and one that moves the rest. Nothing is stored about it: a new
//! leader counts again, and two movers at once only waste copies.
//!
//! It also replaces [short](metadata::short) blobs. Their tombstones are final, so only a copy under a new id can have all its shards.
//!
//! Always holds:
//! - It holds one page for each partition, and [`COPYING_BYTES`] of blobs with their shards.
//! - No move begins without a recent permit of the root leader.
//! - It reports that nothing is pending only after a whole walk found nothing.
//! - While no volume is retired and all classes are like STANDARD, it reads no records and asks no drive.

use crate::Cluster;
use crate::blobs::copier::{Copier, MoveOutcome};
use control::messages::relocation::{MoverPermit, MoverReport, Relocation, Urgency};
use control::trust::{Basis, Purpose};
use futures::StreamExt;
use metadata::{StoredEntry, StoredPosition, Walks};
use protocol::{ClassName, GroupId};
use runtime::sync::Semaphore;
use runtime::task::Task;
use runtime::time::{Backoff, Instant, now, poll_pause, since, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// The interval of reports, and of looks at the root group while nothing can be due.
const TICK: Duration = Duration::from_secs(1);
const IDLE_TICK: Duration = Duration::from_secs(10);
/// The longest wait for a reply from a partition or the root group. A permit to move blobs expires this long after it was requested.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// Pauses before a round that looks for late commits, or repeats failed moves. They stay short while a volume or a blob waits.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_hours(24));
const WAITING_PAUSE_MAX: Duration = Duration::from_secs(120);
/// After a page, and after a round that moved nothing, it rests so many times as long as that took.
const REST: u32 = 4;
/// Approximate blobs per page, and most blobs per command.
const PAGE_BLOBS: u32 = 512;
const BATCH_BLOBS: usize = 8;
/// Most bytes of blobs, and most blobs, that one node copies at once. A larger blob is copied alone.
const COPYING_BYTES: u32 = 16 << 20;
const COPYING_BLOBS: u32 = 32;

/// Blobs that a permit treats alike.
type MoveKind = (Urgency, ClassName);

/// The movers of one node.
pub(crate) struct Mover {
    control: control::Client,
    walks: Walks,
    copier: Copier,
    /// Counts bytes.
    copying: Semaphore,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    relocation: Arc<Relocation>,
    /// With the time at which it was asked for.
    permit: Option<(Instant, MoverPermit)>,
    partitions: BTreeMap<GroupId, MoveProgress>,
}

#[derive(Default)]
struct MoveProgress {
    /// Of the last count.
    generation: Option<u64>,
    /// Bytes. None of them is 0.
    pending: BTreeMap<MoveKind, u64>,
    /// Pending kinds that lacked a permit since the last count.
    held: BTreeSet<MoveKind>,
    walking: Option<Urgency>,
    moved_bytes: u64,
    /// The first since the last count.
    problem: Option<String>,
}

impl MoveProgress {
    fn note(&mut self, kind: MoveKind, outcome: MoveOutcome) {
        self.moved_bytes += outcome.moved_bytes;
        // Blobs that were committed after the count are moved too, so only the next count can say 0.
        self.pending.entry(kind).and_modify(|bytes| *bytes = bytes.saturating_sub(outcome.moved_bytes).max(1));
        if let (None, Some(problem)) = (&self.problem, outcome.problem) {
            tracing::warn!(problem, "some blobs were not re-encoded; they will be tried again");
            self.problem = Some(problem);
        }
    }

    fn report(&self, partition: GroupId) -> MoverReport {
        MoverReport {
            partition,
            generation: self.generation,
            pending_bytes: self.pending.values().sum(),
            urgent_bytes: self.pending.iter().filter(|((urgency, _), _)| *urgency == Urgency::Urgent).map(|(_, bytes)| bytes).sum(),
            moved_bytes: self.moved_bytes,
            problem: self.problem.clone(),
        }
    }
}

impl Mover {
    pub(crate) fn new(cluster: &Cluster, copier: Copier) -> Arc<Mover> {
        let (control, walks) = (cluster.control.clone(), cluster.metadata.walks());
        Arc::new(Mover { control, walks, copier, copying: Semaphore::new(COPYING_BYTES as usize), state: Mutex::default() })
    }

    /// Serve the partitions that `led` names, for ever.
    pub(crate) async fn run(self: Arc<Self>, led: impl Fn() -> Vec<GroupId>) {
        let mut copying_short: Option<Task<()>> = None;
        let mut asked_for_short = now();
        let mut tasks: BTreeMap<GroupId, Task<()>> = BTreeMap::new();
        let (mut looked, mut walked, job) = (now(), None, self.control.job("move-blobs"));
        loop {
            poll_pause(TICK).await;
            let mut served = led();
            if since(asked_for_short) >= IDLE_TICK && copying_short.as_ref().is_none_or(Task::is_finished) {
                asked_for_short = now();
                copying_short = Some(job.spawn_part(self.clone().replace_short(served.clone())));
            }
            // The map shows when the root leader has retired the volumes of a changed class.
            let before = std::mem::replace(&mut walked, self.control.known_map().map(|map| map.head.walked));
            if !served.is_empty() && (!tasks.is_empty() || walked != before || since(looked) >= IDLE_TICK) {
                looked = now();
                if let Err(error) = self.consult_root().await {
                    tracing::debug!(%error, "the mover has no new permit");
                }
            }
            served.retain(|_| self.relocation().may_have_work());
            self.state().partitions.retain(|partition, _| served.contains(partition));
            tasks.retain(|partition, task| served.contains(partition) && !task.is_finished());
            for partition in served {
                tasks.entry(partition).or_insert_with(|| job.spawn_part(self.clone().serve(partition)));
            }
        }
    }

    async fn replace_short(self: Arc<Self>, partitions: Vec<GroupId>) {
        for partition in partitions {
            let mut next = Some(Vec::new());
            while let Some(from) = next.take()
                && let Ok(page) = self.walks.short(partition, from, now() + REPLY_TIMEOUT).await
            {
                for (entry, class) in page.entries {
                    if let Err(error) = self.copy_short(partition, entry, class).await {
                        tracing::debug!(%partition, error, "an object that lacks shards is copied later");
                        // The next one is likely to fail too.
                        sleep(TICK).await;
                    }
                }
                next = page.next;
            }
        }
    }

    async fn copy_short(&self, partition: GroupId, entry: StoredEntry, class: ClassName) -> Result<(), String> {
        for blobs in entry.blobs.chunks(BATCH_BLOBS) {
            let batch = StoredEntry { blobs: blobs.to_vec(), ..entry.clone() };
            let _copying = self.copying.acquire_many(copying_bytes(&batch)).await.expect("the semaphore is never closed");
            let relocation = self.control.relocation_for_moves(now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
            let permit = self.control.report_movers(Vec::new(), now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
            if let Some(obstacle) = permit.obstacle(class, Urgency::Urgent) {
                return Err(obstacle.to_owned());
            }
            if let Some(problem) = self.copier.relocate(partition, &batch, class, &relocation, &permit.avoid).await.problem {
                return Err(problem);
            }
        }
        Ok(())
    }

    async fn consult_root(&self) -> Result<(), control::Error> {
        let asked = now();
        let relocation = self.control.relocation_for_moves(asked + REPLY_TIMEOUT).await?;
        self.state().relocation = relocation.clone();
        if relocation.may_have_work() {
            let reports = self.state().partitions.iter().map(|(partition, progress)| progress.report(*partition)).collect();
            let mut permit = self.control.report_movers(reports, asked + REPLY_TIMEOUT).await?;
            // The permit covers recoveries: the root leader hears of those of all groups.
            if let Err(why) = self.control.trust(Purpose::Reencoding, Basis::default(), asked + REPLY_TIMEOUT).await {
                permit.defer(why.to_string());
            }
            self.state().permit = Some((asked, permit));
        }
        Ok(())
    }

    /// Begin a round whenever it may find something to move.
    async fn serve(self: Arc<Self>, partition: GroupId) {
        let (mut cause, mut counted_at, mut backoff, mut retry) = (None, None, BACKOFF, now());
        loop {
            sleep(TICK).await;
            let Ok((transitions, revision)) = self.walks.transitions(partition, now() + REPLY_TIMEOUT).await else { continue };
            let relocation = self.relocation();
            let (held, has_failed, before) = self.progress(partition, |it| (it.held.clone(), it.problem.is_some(), it.moved_bytes));
            let present = (relocation.generation, transitions);
            if cause.replace(present) != Some(present) || held.into_iter().any(|kind| self.permit(kind).is_some()) {
                backoff = BACKOFF;
            } else if now() < retry || (counted_at == Some(revision) && !has_failed) {
                continue;
            }
            let begun = now();
            if self.round(partition, relocation.generation).await.is_none() || self.progress(partition, |it| it.moved_bytes) > before {
                cause = None;
                continue;
            }
            let is_awaited = relocation.has_retired() || self.progress(partition, |it| !it.pending.is_empty());
            let pause = backoff.next_pause().min(if is_awaited { WAITING_PAUSE_MAX } else { Duration::MAX });
            (counted_at, retry) = (Some(revision), now() + pause.max(since(begun) * REST));
        }
    }

    /// `None` if it ended early, because other blobs are due than in `generation`. The count and the urgent walk never do: a flapping
    /// drive may have stand-ins retired more often than a large partition can be walked.
    async fn round(&self, partition: GroupId, generation: u64) -> Option<()> {
        let (mut pending, mut next) = (BTreeMap::new(), Some(StoredPosition::default()));
        while next.is_some() {
            for (kind, batch) in self.fetch_due(partition, &mut next).await {
                *pending.entry(kind).or_default() += batch.blobs.iter().map(|blob| u64::from(blob.bytes)).sum::<u64>();
            }
        }
        let counted = MoveProgress { generation: Some(generation), pending: pending.clone(), ..MoveProgress::default() };
        self.progress(partition, |it| *it = MoveProgress { moved_bytes: it.moved_bytes, ..counted });
        for urgency in [Urgency::Urgent, Urgency::Normal] {
            self.progress(partition, |it| it.walking = Some(urgency));
            let kinds: Vec<MoveKind> = pending.keys().copied().filter(|kind| kind.0 == urgency).collect();
            let mut next = Some(StoredPosition::default());
            while next.is_some() && kinds.iter().any(|kind| self.permit_or_hold(partition, *kind).is_some()) {
                if urgency == Urgency::Normal && self.relocation().generation != generation {
                    return None;
                }
                let mut batches = self.fetch_due(partition, &mut next).await;
                batches.retain(|(kind, _)| kind.0 == urgency);
                let moves = futures::stream::iter(batches);
                moves.for_each_concurrent(COPYING_BLOBS as usize, |(kind, batch)| self.move_batch(partition, kind, batch)).await;
            }
        }
        Some(())
    }

    /// The due blobs of the page at `next`, which it advances unless the partition is silent.
    async fn fetch_due(&self, partition: GroupId, next: &mut Option<StoredPosition>) -> Vec<(MoveKind, StoredEntry)> {
        let Some(from) = next.clone() else { return Vec::new() };
        let begun = now();
        let blobs_max = runtime::shrinkable("mover-page", PAGE_BLOBS, 5);
        // A definition of the class holds at once, also for versions that the next hourly walk has yet to take out of their tiers.
        let page = if self.relocation().stored_as(ClassName::IntelligentTiering) == ClassName::Standard {
            // The map is no older than the relocation, which was read with it.
            let weaker = self.control.known_map().map_or_else(|| ClassName::ALL.to_vec(), |map| map.weaker_classes());
            self.walks.tiered(partition, from, blobs_max, weaker, begun + REPLY_TIMEOUT).await
        } else {
            self.walks.classed(partition, from, blobs_max, begun + REPLY_TIMEOUT).await
        };
        sleep(if page.is_ok() { TICK.min(since(begun) * REST) } else { TICK }).await;
        let relocation = self.relocation();
        let page = match page {
            Ok(page) => page,
            Err(error) => {
                self.progress(partition, |it| it.problem = Some(format!("partition {partition} cannot be read: {error}")));
                return Vec::new();
            }
        };
        *next = page.next;
        let (mut batches, batch_blobs) = (Vec::new(), runtime::shrinkable("mover-batch", BATCH_BLOBS, 2));
        for (mut entry, class) in page.entries {
            let blobs = std::mem::take(&mut entry.blobs);
            for urgency in [Urgency::Urgent, Urgency::Normal] {
                let due: Vec<_> = blobs.iter().copied().filter(|blob| relocation.due(blob.volume, class) == Some(urgency)).collect();
                batches
                    .extend(due.chunks(batch_blobs).map(|some| ((urgency, class), StoredEntry { blobs: some.to_vec(), ..entry.clone() })));
            }
        }
        batches
    }

    async fn move_batch(&self, partition: GroupId, kind: MoveKind, batch: StoredEntry) {
        while kind.0 == Urgency::Normal && self.has_urgent_walk() {
            sleep(TICK).await;
        }
        let _copying = self.copying.acquire_many(copying_bytes(&batch)).await.expect("the semaphore is never closed");
        let relocation = self.relocation();
        let is_due = batch.blobs.iter().all(|blob| relocation.due(blob.volume, kind.1).is_some());
        let Some(permit) = self.permit_or_hold(partition, kind).filter(|_| is_due) else { return };
        let outcome = self.copier.relocate(partition, &batch, kind.1, &relocation, &permit.avoid).await;
        let has_failed = outcome.problem.is_some();
        self.progress(partition, |it| it.note(kind, outcome));
        if has_failed {
            // The next batch is likely to fail too.
            sleep(TICK).await;
        }
    }

    /// The present permit, if it allows such blobs to move.
    fn permit(&self, (urgency, class): MoveKind) -> Option<MoverPermit> {
        let (asked, permit) = self.state().permit.clone()?;
        (since(asked) < REPLY_TIMEOUT && permit.obstacle(class, urgency).is_none()).then_some(permit)
    }

    /// The same. Without one, the next round begins as soon as there is one.
    fn permit_or_hold(&self, partition: GroupId, kind: MoveKind) -> Option<MoverPermit> {
        let permit = self.permit(kind);
        self.progress(partition, |it| it.held.extend(permit.is_none().then_some(kind)));
        permit
    }

    /// One that meets problems does not count: it could hold up the others for long.
    fn has_urgent_walk(&self) -> bool {
        self.state().partitions.values().any(|it| it.walking == Some(Urgency::Urgent) && it.problem.is_none())
    }

    fn relocation(&self) -> Arc<Relocation> {
        self.state().relocation.clone()
    }

    fn progress<T>(&self, partition: GroupId, with: impl FnOnce(&mut MoveProgress) -> T) -> T {
        with(self.state().partitions.entry(partition).or_default())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

/// The share of [`COPYING_BYTES`] that copying `batch` takes.
fn copying_bytes(batch: &StoredEntry) -> u32 {
    batch.blobs.iter().map(|blob| blob.bytes).fold(COPYING_BYTES / COPYING_BLOBS, u32::max).min(COPYING_BYTES)
}
