//! Makes the walks that the [check of the records](crate::record_check) owes in the partitions that this node leads, however long they take.
//!
//! Always holds: a page counts as checked only once each of its lost objects is recorded. Any doubt is stored before that.

use super::{APART_HURRIED, BLOBS, CheckDepth, Prover, REPLY_TIMEOUT, REST};
use crate::drive_notes::{keep_copies, read_copies};
use crate::record_check::{CheckPositions, RecordCheck, least};
use crate::references::trust;
use control::trust::{Distrust, Purpose};
use futures::future::{BoxFuture, join};
use metadata::{StoredEntry, Walks};
use protocol::GroupId;
use runtime::disk::Disk;
use runtime::note::Note;
use runtime::time::{Backoff, Instant, now, poll_pause, since, sleep};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const NOTE: Note<CheckPositions> = Note::framed("records-checked", least);
/// How long the status waits for the check after a start, from the root group's first answer. A check that takes longer is a notice.
pub(super) const LOOK_MAX: Duration = Duration::from_secs(30);
/// The interval between looks at this node's leaderships, and the shortest between two questions for refused writes.
const TICK: Duration = Duration::from_secs(3);
/// A restart repeats at most this much of a walk. A shorter walk writes no note.
const NOTE_EVERY: Duration = Duration::from_secs(10);
/// The longest rest after a page. One that has waited for a dead drive has cost nothing.
const REST_MAX: Duration = Duration::from_secs(5);
/// So many unknown losses end the look at a page. Each costs two queries, and one is enough to start a search that finds the rest.
const LOSSES_AT_ONCE: usize = 8;
/// The pauses of a partition that does not answer, or whose next page could not be checked.
const BACKOFF: Backoff = Backoff::new(TICK, Duration::from_secs(60));

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// What the check needs from the node that it runs on.
pub struct CheckAccess {
    /// The partitions that it leads.
    pub led: Box<dyn Fn() -> Vec<GroupId> + Send + Sync>,
    /// Those of its drives that can take a note.
    pub disks: Box<dyn Fn() -> Vec<Arc<dyn Disk>> + Send + Sync>,
    /// Asks all nodes whether they keep refusing writes for lack of space.
    pub are_writes_refused: Box<dyn Fn() -> BoxFuture<'static, bool> + Send + Sync>,
}

pub(super) struct LongCheck<'a> {
    pub prover: &'a Prover,
    pub check: &'a RecordCheck,
    pub node: &'a CheckAccess,
}

impl LongCheck<'_> {
    /// Never returns.
    pub(super) async fn run(&self) {
        join(self.walk_whenever_due(), self.follow_refusals()).await;
    }

    async fn walk_whenever_due(&self) {
        // A drive without an intact copy may be older than the walk, so it counts as a copy at the beginning.
        let copies = read_copies(NOTE, (self.node.disks)()).await;
        self.check.resume(copies.into_iter().map(|copy| copy.intact().unwrap_or_default()).reduce(least).unwrap_or_default());
        // After a slow first look, that time has passed already.
        let mut slow_from = if self.check.is_slow() { now() } else { now() + LOOK_MAX };
        loop {
            self.walk_while_due(slow_from).await;
            self.check.note_slow(false);
            poll_pause(TICK).await;
            slow_from = now() + LOOK_MAX;
        }
    }

    async fn walk_while_due(&self, slow_from: Instant) {
        let mut pauses = BTreeMap::<GroupId, (Instant, Backoff)>::new();
        let mut noted = None;
        let mut next_note = now() + NOTE_EVERY;
        let mut had_evidence = false;
        let mut has_suspected = false;
        loop {
            let mut due = Vec::from_iter((self.node.led)().into_iter().filter(|partition| self.check.is_due(*partition)));
            // The end is noted too, or the next start would repeat the rest of the walk.
            let is_note_due = if due.is_empty() { noted.is_some() || self.check.is_slow() } else { now() >= next_note };
            if is_note_due {
                let positions = self.check.positions();
                if noted.as_ref() != Some(&positions) {
                    keep_copies(NOTE, (self.node.disks)(), positions.clone()).await;
                }
                noted = Some(positions);
                next_note = now() + NOTE_EVERY;
            }
            if due.is_empty() {
                return;
            }
            self.check.note_slow(now() >= slow_from);
            // Only once: evidence may stand for weeks, and the walk must be able to end meanwhile.
            if !had_evidence && self.has_evidence_of_a_rollback().await {
                had_evidence = true;
                self.check.discard_positions();
            }
            due.retain(|partition| pauses.get(partition).is_none_or(|(until, _)| now() >= *until));
            // Drawn, because each start owes all partitions a walk. In any fixed order, short runs would never reach the last ones.
            let Some(partition) = runtime::entropy::u64().checked_rem(due.len() as u64).map(|index| due[index as usize]) else {
                sleep(TICK).await;
                continue;
            };
            if let Err(error) = self.check_next_page(partition, &mut has_suspected).await {
                tracing::debug!(%partition, %error, "the check of the records has to wait");
                let (until, backoff) = pauses.entry(partition).or_insert((now(), BACKOFF));
                *until = now() + backoff.next_pause();
            } else {
                pauses.remove(&partition);
            }
        }
    }

    async fn has_evidence_of_a_rollback(&self) -> bool {
        let Prover { control, all, losses, .. } = self.prover;
        losses.suspicion().is_some() || !matches!(trust(control, Purpose::References, all, 0).await, Ok(_) | Err(Distrust::Unknown(_)))
    }

    async fn check_next_page(&self, partition: GroupId, has_suspected: &mut bool) -> Result<(), Failure> {
        let LongCheck { prover, check, .. } = *self;
        let begun = now();
        let Some(at) = check.next_page(partition) else {
            let (_, revision) = prover.walks.lifecycles(partition, None, now() + REPLY_TIMEOUT).await?;
            check.note_revision(partition, revision);
            return Ok(());
        };
        let page = prover.walks.stored(partition, at, runtime::shrinkable("record-page", BLOBS, 16), now() + REPLY_TIMEOUT).await?;
        let (lost, mut is_whole) = prover.find_unknown_losses(&prover.walks, partition, page.entries).await?;
        if !lost.is_empty() {
            // A suspicion defers all deletions. A loss that cannot be proved for a long time must not renew it again and again.
            if !std::mem::replace(has_suspected, true) {
                prover.losses.suspect(&prover.control);
            }
            // The search may reach these objects only after the suspicion has lapsed, so they are recorded here. Nodes that have just
            // started must first have time to report their stray slots.
            sleep(APART_HURRIED).await;
            is_whole &= prover.judge(&prover.walks, partition, lost, CheckDepth::Exact).await?;
        }
        // The walk stays at this page. Going on would make it void, and it may have taken days.
        if !is_whole {
            return Err("some slots could not be checked".into());
        }
        let is_last = page.next.is_none();
        check.advance(partition, page.next);
        if !is_last {
            sleep((since(begun) * REST).min(REST_MAX)).await;
        }
        Ok(())
    }

    async fn follow_refusals(&self) {
        let mut were_refused = false;
        loop {
            // The question costs a request to each node. In a large cluster, keep that to one request a second.
            let nodes = self.prover.control.known_map().map_or(0, |map| map.members().count());
            sleep(TICK.max(Duration::from_secs(nodes as u64))).await;
            if self.check.take_has_waiting_garbage() {
                let are_refused = (self.node.are_writes_refused)().await;
                if are_refused && !were_refused {
                    tracing::warn!("writes are refused, so the store frees deleted data that it has kept in case drives were set back");
                }
                were_refused = are_refused;
                self.check.note_refusals(are_refused);
            }
        }
    }
}

impl Prover {
    /// Those of `entries` that look lost and are not known to be, and whether all could be checked.
    pub(super) async fn find_unknown_losses(
        &self,
        walks: &Walks,
        partition: GroupId,
        entries: Vec<StoredEntry>,
    ) -> Result<(Vec<StoredEntry>, bool), Failure> {
        let seen = self.look(&entries, CheckDepth::Quick).await?;
        let is_lost = |stored: &StoredEntry| stored.blobs.iter().any(|named| seen.lost.contains_key(&named.blob));
        let mut lost = Vec::new();
        for stored in entries {
            if is_lost(&stored) && !self.is_known(partition, &stored.at).await? {
                lost.extend(Some(Self::still_referenced(walks, partition, stored).await?).filter(is_lost));
            }
            if lost.len() >= LOSSES_AT_ONCE {
                return Ok((lost, false));
            }
        }
        Ok((lost, !seen.is_partial))
    }
}
