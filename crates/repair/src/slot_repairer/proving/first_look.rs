//! Checks the records after a start. If all slots are older than the metadata, they agree, and no comparison shows it.
//!
//! Each node looks at all partitions, whoever leads them: the last one to start may be the first that all slots answer.
//!
//! Always holds: the node's drives count as compared only after the look. Until then the status is not well, and deletions wait.
//! In a store that is too large for that, the [long check](super::long_check) takes over. The status is then well, with a notice.

use super::long_check::{CheckAccess, LOOK_MAX, LongCheck};
use super::{BLOBS, Prover, REPLY_TIMEOUT, REST, SlotRepairer};
use crate::record_check::RecordCheck;
use metadata::{StoredPosition, Visit};
use runtime::sync::Semaphore;
use runtime::task::{Task, spawn};
use runtime::time::{Backoff, now, since, sleep, timeout};
use std::time::Duration;

/// Pauses after failures. The first are short, because groups and slots are just opening.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

impl SlotRepairer {
    /// Check the records until the task is dropped, and start a search if one shows an unknown loss. Call it once, before
    /// [`SlotRepairer::run`] and before the collector runs.
    pub fn take_first_look(&self, node: CheckAccess) -> Task<()> {
        let prover = Prover { losses: self.losses.clone(), ..self.inventory().prover() };
        let looking = self.losses.begin_first_look();
        let check = self.record_check.clone();
        check.turn_on();
        spawn(async move {
            prover.await_base().await;
            let is_cut_short = timeout(LOOK_MAX, prover.sample_all(&check)).await.is_err();
            // Before the look ends, so that no report shows neither.
            check.note_slow(is_cut_short);
            drop(looking);
            let long_check = LongCheck { prover: &prover, check: &check, node: &node };
            prover.control.job("check-records").keep(|| long_check.run()).await;
        })
    }
}

impl Prover {
    /// Waits until the root group answers at the base level. Below it, a loss that the look finds could raise no doubt.
    async fn await_base(&self) {
        let mut backoff = BACKOFF;
        while !self.control.directory_now(now() + REPLY_TIMEOUT).await.is_ok_and(|directory| directory.level() >= self.control.base_level())
        {
            sleep(backoff.next_pause()).await;
        }
    }

    async fn sample_all(&self, check: &RecordCheck) {
        // The partitions take turns page by page, so the load does not grow with their number.
        let turns = &Semaphore::new(1);
        let mut backoff = BACKOFF;
        loop {
            let sample = |visit: Visit| async move { self.sample(&visit, turns, check).await };
            if self.all.cover(sample).await.iter().all(|outcome| matches!(outcome.result, Ok(true))) {
                break;
            }
            sleep(backoff.next_pause()).await;
        }
        // A status may have asked the partitions before they owed the search, and asks only this node again.
        while self.losses.suspicion().is_some() {
            sleep(backoff.next_pause()).await;
        }
    }

    /// True if all records of the partition could be checked, or a search takes over.
    async fn sample(&self, visit: &Visit, turns: &Semaphore, check: &RecordCheck) -> Result<bool, metadata::Error> {
        // Only the revision in this reply is of interest.
        let (_, revision) = visit.walks.lifecycles(visit.partition, None, now() + REPLY_TIMEOUT).await?;
        check.note_start(visit.partition, revision, visit.walks.recoveries(&[visit.partition]).remove(&visit.partition));
        let mut next = Some(StoredPosition::default());
        let mut is_whole = true;
        while let Some(at) = next {
            // Outside the turn, so that a silent partition holds up no other.
            let page =
                visit.walks.stored(visit.partition, at, runtime::shrinkable("record-page", BLOBS, 16), now() + REPLY_TIMEOUT).await?;
            let _turn = turns.acquire().await.expect("never closed");
            if self.losses.suspicion().is_some() {
                return Ok(true);
            }
            let begun = now();
            let (lost, is_checked) = self.find_unknown_losses(&visit.walks, visit.partition, page.entries).await.unwrap_or_default();
            if !lost.is_empty() {
                self.losses.suspect(&self.control);
                return Ok(true);
            }
            is_whole &= is_checked;
            next = page.next;
            if next.is_some() {
                sleep(since(begun) * REST).await;
            }
        }
        if is_whole {
            check.note_checked(visit.partition, revision);
        }
        Ok(is_whole)
    }
}
