//! Keeps the [loss rows](metadata::losses) of the partitions that this node leads.
//!
//! Always holds:
//! - A search moves its cursor only behind the losses that it has recorded. So any leader can go on from there.
//! - A row is cleared only after the shards were read.
//! - What this node suspects stays in [`Losses`](crate::Losses) until every partition owes a search for it.

use super::{APART_HURRIED, APART_MAX, BLOBS, CheckDepth, Prover, REPLY_TIMEOUT, REST};
use crate::inventory::Inventory;
use crate::loss_survey::{BucketNames, fetch_cause, forget_acknowledgement, request_searches};
use crate::losses::names_max;
use futures::future::{join3, join4};
use metadata::losses::{LossCommand, LossPage, RecordedLoss};
use metadata::{StoredEntry, StoredPosition};
use protocol::GroupId;
use runtime::jobs::Job;
use runtime::probe;
use runtime::sync::{Semaphore, watch};
use runtime::task::Task;
use runtime::time::{Backoff, now, poll_pause, since, sleep, timeout};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The interval between looks at this node's leaderships and suspicions.
const TICK: Duration = Duration::from_secs(1);
/// How often a partition with losses is asked for its rows.
const ASK_EVERY: Duration = Duration::from_secs(2);
/// The same for a partition without losses, where another node may have requested a search, and for the root group's lost drives.
const ASK_IDLE_EVERY: Duration = Duration::from_secs(10);
/// Pauses after failures, and between searches that follow one another.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(20));
/// Between searches, the pause counts once for every so many steps of the last one. Otherwise one offline drive would keep a large partition
/// searching without rest.
const STEPS_PER_PAUSE: u32 = 8;
const PAUSE_MAX: Duration = Duration::from_mins(15);
/// Pages that a node searches at a time, and the longest rest after one. A page that has waited for a dead drive has cost nothing.
const PAGES_AT_ONCE: usize = 4;
const REST_MAX: Duration = Duration::from_secs(5);
/// Recorded losses are checked again after their age divided by this.
const AGE_SHARES: u32 = 16;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// The work for one partition, while this node leads it.
struct LossKeeper {
    prover: Prover,
    partition: GroupId,
    pages: Arc<Semaphore>,
}

impl Inventory {
    /// Read the objects that `partition` records as lost, and clear those that are readable again. Its leader does so within minutes.
    #[runtime::boxed]
    pub async fn check_recorded_losses(&self, partition: GroupId) -> Result<(), String> {
        let keeper = LossKeeper { prover: self.prover(), partition, pages: Arc::new(Semaphore::new(1)) };
        keeper.check_all().await.map_err(|error| error.to_string())
    }
}

impl Prover {
    pub(super) async fn keep_rows(&self, job: &Job, led: &(dyn Fn() -> Vec<GroupId> + Sync)) {
        // Below the base, a search could not raise the doubt for a loss that it finds.
        while self.control.is_below_base() {
            sleep(TICK).await;
        }
        let cause = watch::channel(None).0;
        let leading = self.follow_leaderships(job, &cause, led);
        join4(self.follow_cause(&cause, led), self.hand_over_requests(&cause), leading, self.follow_suspicions(led)).await;
    }

    async fn follow_cause(&self, cause: &watch::Sender<Option<u64>>, led: &(dyn Fn() -> Vec<GroupId> + Sync)) {
        // A lost drive changes the map, and a failover the leaderships. Neither costs a request to see.
        let signs = || (led(), self.control.known_map().map(|map| map.head.version));
        loop {
            let before = signs();
            let present =
                if before.0.is_empty() { None } else { fetch_cause(&self.control, &self.walks, now() + REPLY_TIMEOUT).await.ok() };
            cause.send_if_modified(|known| std::mem::replace(known, present) != present);
            let until = now() + if present.is_some() { ASK_IDLE_EVERY } else { ASK_EVERY };
            while now() < until && signs() == before {
                poll_pause(TICK).await;
            }
        }
    }

    /// Turn this node's requests for a search into debts of the partitions.
    async fn hand_over_requests(&self, cause: &watch::Sender<Option<u64>>) {
        loop {
            if let Some(sought) = self.losses.sought() {
                let (mut asked, mut backoff) = (BTreeSet::new(), BACKOFF);
                while let Err(error) = request_searches(&self.all, LossCommand::RequestSearch, &mut asked, now() + REPLY_TIMEOUT).await {
                    tracing::debug!(%error, "not all partitions have taken the request to search for lost objects");
                    sleep(backoff.next_pause()).await;
                }
                self.losses.hand_over(sought);
                cause.send_modify(|_| {});
            }
            poll_pause(TICK).await;
        }
    }

    async fn follow_leaderships(&self, job: &Job, cause: &watch::Sender<Option<u64>>, led: &(dyn Fn() -> Vec<GroupId> + Sync)) {
        let (mut keepers, pages) = (BTreeMap::<GroupId, Task<()>>::new(), Arc::new(Semaphore::new(PAGES_AT_ONCE)));
        loop {
            let leads = led();
            keepers.retain(|partition, task| leads.contains(partition) && !task.is_finished());
            self.losses.retain_recorded(&leads);
            for partition in leads {
                let keeper = || LossKeeper { prover: self.clone(), partition, pages: pages.clone() };
                keepers.entry(partition).or_insert_with(|| job.spawn_part(keeper().run(cause.subscribe())));
            }
            poll_pause(TICK).await;
        }
    }
}

impl LossKeeper {
    async fn run(self, cause: watch::Receiver<Option<u64>>) {
        join3(self.search(cause), self.check_again(), self.prover.keep_short_rows(self.partition)).await;
    }

    /// Keep this node's report current, and search whenever that is owed.
    async fn search(&self, mut causes: watch::Receiver<Option<u64>>) {
        let LossKeeper { prover: Prover { control, walks, losses, .. }, partition, .. } = self;
        let (mut names, mut backoff, mut steps, mut has_paused) = (BucketNames::default(), BACKOFF, 0_u32, false);
        loop {
            let cause = *causes.borrow_and_update();
            let Ok(page) = walks.losses(*partition, Vec::new(), names_max(), now() + REPLY_TIMEOUT).await else {
                sleep(ASK_EVERY).await;
                continue;
            };
            let owed = cause.filter(|cause| page.owes_search(*cause));
            losses.note_recorded(*partition, names.describe(control, *partition, &page, now() + REPLY_TIMEOUT).await, owed.is_some());
            let Some(cause) = owed else {
                (backoff, steps, has_paused) = (BACKOFF, 0, false);
                let _ = timeout(if page.objects > 0 { ASK_EVERY } else { ASK_IDLE_EVERY }, causes.changed()).await;
                continue;
            };
            if steps > 0 && page.search_cursor(cause).is_none() {
                let pause = backoff.next_pause() * std::mem::take(&mut steps).div_ceil(STEPS_PER_PAUSE);
                let _ = timeout(pause.min(PAUSE_MAX), causes.changed()).await;
                continue;
            }
            if let Err(error) = self.take_step(&page, cause, &mut has_paused).await {
                tracing::debug!(%partition, %error, "the search for lost objects has to wait");
                sleep(ASK_EVERY).await;
            } else {
                steps = steps.saturating_add(1);
            }
        }
    }

    /// Begin the search, or check the page at its cursor.
    async fn take_step(&self, state: &LossPage, cause: u64, has_paused: &mut bool) -> Result<(), Failure> {
        let (LossKeeper { prover, partition, .. }, step) = (self, state.step);
        let Some(at) = state.search_cursor(cause) else {
            prover.walks.change_losses(*partition, LossCommand::BeginSearch { step, cause }, now() + REPLY_TIMEOUT).await?;
            return Ok(());
        };
        let (suspects, next, mut is_partial) = self.find_suspects(at.clone()).await?;
        if !suspects.is_empty() {
            if !std::mem::replace(has_paused, true) && !prover.losses.is_hurried() {
                // Nodes that have just started must have time to report their stray slots.
                sleep(prover.share().min(APART_HURRIED)).await;
            }
            is_partial |= !prover.judge(&prover.walks, *partition, suspects, CheckDepth::ReadingIncomplete).await?;
        }
        prover.walks.change_losses(*partition, LossCommand::AdvanceSearch { step, next, is_partial }, now() + REPLY_TIMEOUT).await?;
        Ok(())
    }

    /// The entries of one page that look lost or lack shards, the next page, and whether some entry could not be checked.
    async fn find_suspects(&self, at: StoredPosition) -> Result<(Vec<StoredEntry>, Option<StoredPosition>, bool), Failure> {
        let (_turn, begun, prover) = (self.pages.acquire().await.expect("never closed"), now(), &self.prover);
        let page = prover.walks.classed(self.partition, at, runtime::shrinkable("record-page", BLOBS, 16), now() + REPLY_TIMEOUT).await?;
        let mut entries: Vec<StoredEntry> = page.entries.into_iter().map(|(stored, _)| stored).collect();
        // This spares the root group most questions. A cached layout may be outdated, so it vouches only for blobs with all their shards.
        let whole = prover.look(&entries, CheckDepth::Quick).await?.whole;
        entries.retain(|stored| !stored.blobs.iter().all(|named| whole.contains(&named.blob)));
        let mut is_partial = false;
        if !entries.is_empty() {
            let seen = prover.check_page(&entries, CheckDepth::ReadingIncomplete, &mut |_| is_partial = true).await?;
            is_partial |= !seen.away.is_empty();
            entries.retain(|stored| seen.concerns(stored));
        }
        if page.next.is_some() {
            sleep((since(begun) * REST).min(REST_MAX)).await;
        }
        Ok((entries, page.next, is_partial))
    }

    /// Read the lost objects again and again, and ever more seldom. A drive may have returned.
    async fn check_again(&self) {
        let (LossKeeper { prover, partition, .. }, mut none_at) = (self, now());
        loop {
            let pause_max = prover.share().min(if prover.losses.is_hurried() { APART_HURRIED } else { APART_MAX });
            sleep((since(none_at) / AGE_SHARES).min(pause_max).max(ASK_EVERY)).await;
            if !prover.losses.has_recorded(*partition) {
                none_at = now();
            } else if let Err(error) = self.check_all().await {
                tracing::debug!(%partition, %error, "whether objects are still lost is not known");
            }
        }
    }

    async fn check_all(&self) -> Result<(), Failure> {
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            let fetch = || self.prover.walks.losses(self.partition, from.clone(), u32::MAX, now() + REPLY_TIMEOUT);
            let page = fetch().await?;
            for mut loss in page.entries {
                // An entry names only the first lost part of its object.
                while self.clear_if_readable(loss.clone()).await? && loss.at.part > 0 {
                    let Some(rest) = fetch().await?.entries.into_iter().find(|rest| rest.at.row == loss.at.row) else { break };
                    loss = rest;
                }
            }
            next = page.next;
        }
        Ok(())
    }

    async fn clear_if_readable(&self, RecordedLoss { at, proof, .. }: RecordedLoss) -> Result<bool, Failure> {
        let LossKeeper { prover, partition, .. } = self;
        let (_turn, begun) = (self.pages.acquire().await.expect("never closed"), now());
        // Otherwise the row has just gone with its object.
        let Some(stored) = Prover::still(&prover.walks, *partition, &at).await? else { return Ok(false) };
        let is_readable = prover.is_unreadable(&stored).await == Ok(false);
        sleep((since(begun) * REST).min(REST_MAX)).await;
        if !is_readable {
            return prover.judge_again(*partition, stored).await.map(|()| false);
        }
        // It may still lack shards, and its row is all that shows that.
        if !prover.judge(&prover.walks, *partition, vec![stored], CheckDepth::Exact).await? {
            prover.losses.seek();
        }
        probe!("repair: a lost object is readable again");
        // Before the row goes, or nothing would repeat this after a failure.
        forget_acknowledgement(&prover.control, &at.row, now() + REPLY_TIMEOUT).await?;
        Ok(prover.walks.change_losses(*partition, LossCommand::Clear { at, proof }, now() + REPLY_TIMEOUT).await?)
    }
}
