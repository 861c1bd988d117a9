//! Checks the records after a start. If all slots are older than the metadata, they agree, and no comparison shows it. Needs level 10.
//!
//! Each node looks at all partitions, whoever leads them: the last one to start may be the first that all slots answer.
//!
//! Always holds: the node's drives count as compared only after the look. Until then the status is not well, and deletions wait.
//! In a store that is too large for that, each node goes on with the partitions that it leads, and deletions wait for that too.
//! The status is then well, with a notice.

use super::{BLOBS, CheckDepth, Prover, REPLY_TIMEOUT, REST, SlotRepairer};
use control::feature;
use metadata::{StoredEntry, StoredPosition, Visit};
use protocol::GroupId;
use runtime::sync::Semaphore;
use runtime::task::{Task, spawn};
use runtime::time::{Backoff, now, since, sleep, timeout};
use std::time::Duration;

/// The longest look, from the root group's first answer. Of a large store, that is only a sample.
const LOOK_MAX: Duration = Duration::from_secs(30);
/// The longest continuation of a look. No deferral of deletions lasts longer.
const CONTINUATION_MAX: Duration = Duration::from_secs(3600);
/// Pauses after failures. The first are short, because groups and slots are just opening.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

type Failure = Box<dyn std::error::Error + Send + Sync>;

impl SlotRepairer {
    /// Check the records, and start a search if one shows an unknown loss. Call it once, before [`SlotRepairer::run`].
    pub fn take_first_look(&self, led_partitions: impl Fn() -> Vec<GroupId> + Send + Sync + 'static) -> Task<()> {
        let prover = Prover { losses: self.losses.clone(), ..self.inventory().prover() };
        let looking = self.losses.begin_first_look();
        spawn(async move {
            if prover.await_level().await < feature::SHORT_ROWS {
                return;
            }
            let mut has_reached_end = false;
            let _ = timeout(LOOK_MAX, prover.sample_all(&mut has_reached_end)).await;
            let deferral = (!has_reached_end).then(|| prover.placement.defer_deletions());
            // Before the first part ends, so that no report shows neither.
            let _continued = (!has_reached_end).then(|| prover.losses.continue_first_look());
            drop(looking);
            if deferral.is_some() {
                let _ = timeout(CONTINUATION_MAX, prover.check_once(&led_partitions())).await;
            }
        })
    }
}

impl Prover {
    async fn await_level(&self) -> u32 {
        let mut backoff = BACKOFF;
        loop {
            if let Ok(directory) = self.placement.directory_now(now() + REPLY_TIMEOUT).await {
                return directory.level();
            }
            sleep(backoff.next_pause()).await;
        }
    }

    async fn check_once(&self, partitions: &[GroupId]) {
        let turns = &Semaphore::new(1);
        let check = |visit: Visit| async move {
            if partitions.contains(&visit.partition) {
                return self.sample(&visit, turns).await.map(drop);
            }
            // Its answer leads to its children.
            visit.walks.lifecycles(visit.partition, None, now() + REPLY_TIMEOUT).await.map(drop)
        };
        self.all.cover(check).await;
    }

    async fn sample_all(&self, has_reached_end: &mut bool) {
        // The partitions take turns page by page, so the load does not grow with their number.
        let turns = &Semaphore::new(1);
        let mut backoff = BACKOFF;
        loop {
            let sample = |visit: Visit| async move { self.sample(&visit, turns).await };
            let outcomes = self.all.cover(sample).await;
            *has_reached_end = true;
            if outcomes.iter().all(|outcome| matches!(outcome.result, Ok(true))) {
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
    async fn sample(&self, visit: &Visit, turns: &Semaphore) -> Result<bool, metadata::Error> {
        let mut next = Some(StoredPosition::default());
        let mut is_whole = true;
        while let Some(at) = next {
            // Outside the turn, so that a silent partition holds up no other.
            let page = visit.walks.stored(visit.partition, at, BLOBS, now() + REPLY_TIMEOUT).await?;
            let _turn = turns.acquire().await.expect("never closed");
            if self.losses.suspicion().is_some() {
                return Ok(true);
            }
            let begun = now();
            is_whole &= self.sample_page(visit, page.entries).await.unwrap_or(false);
            next = page.next;
            if next.is_some() {
                sleep(since(begun) * REST).await;
            }
        }
        Ok(is_whole)
    }

    async fn sample_page(&self, visit: &Visit, entries: Vec<StoredEntry>) -> Result<bool, Failure> {
        let seen = self.look(&entries, CheckDepth::Quick).await?;
        let is_lost = |stored: &StoredEntry| stored.blobs.iter().any(|named| seen.lost.contains_key(&named.blob));
        for stored in entries {
            if !is_lost(&stored) || self.is_known(visit.partition, &stored.at).await? {
                continue;
            }
            let stored = Self::still_referenced(&visit.walks, visit.partition, stored).await?;
            if is_lost(&stored) {
                self.losses.suspect(&self.placement);
                return Ok(true);
            }
        }
        Ok(!seen.is_partial)
    }
}
