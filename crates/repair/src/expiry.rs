//! Walks over partitions to carry out bucket lifecycles, to end restores and abandoned uploads, and to cool unread versions.
//!
//! Always holds:
//! - The partition decides what expires, in the command that removes it. A walk only says where to look, and supplies the lesser of cluster
//!   time and this node's clock.
//! - An upload is named in a command only after the nodes have denied that a part of it is arriving, and a later query has found no new part.
//! - After an acceptance of the clocks, no partition is walked before it has forgotten its wrong times. That covers restored rows too.
//! - No age mark reaches a partition before cluster time has reached its date. Until then it [waits](waiting_marks).

mod waiting_marks;

use control::trust::{Basis, Purpose, Trust};
use metadata::tiers::{TierClock, TierRules};
use metadata::{Cursor, Cutoff, Error, ExpiredItem, Walks, keys};
use protocol::{BucketId, GroupId, Revision};
use runtime::disk::Disk;
use runtime::jobs::{Job, JobPace, RoundFailure};
use runtime::probe;
use runtime::sync;
use runtime::task::Task;
use runtime::time::{Instant, now, since, sleep, timeout, wall_ms};
use std::sync::Arc;
use std::time::Duration;
use waiting_marks::WaitingMarks;

/// How long one request to a metadata group may wait for its reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between readings of cluster time, which advances every ten seconds.
const SETTLE_PAUSE: Duration = Duration::from_secs(3);
/// Readings before a round takes cluster time for lagging: twice the time that two steps need.
const SETTLE_TRIES: u32 = 16;
/// After each answer a walk rests for this multiple of its duration. So it uses at most a fifth of a partition's time.
const REST: u32 = 4;
const REST_MIN: Duration = Duration::from_millis(1);
/// Reports that wait for their reader, and how long a walk waits for room among them.
const REPORTS_MAX: usize = 64;
const REPORT_WAIT: Duration = Duration::from_secs(1);

/// A node whose clock is further behind cluster time changes no tiers. Their days must not begin by a slow clock.
const TIER_LAG_MS_MAX: u64 = 15 * 60_000;

/// What each step of a walk has expired, and in which bucket. A step is *missed* if its answer was lost, or the reader is 64 steps behind.
pub type Expiries = sync::Receiver<(BucketId, Vec<ExpiredItem>)>;

/// Walk every `every` over the partitions that `led` says this node leads, until the task is dropped.
/// The second result reports what expired. The days of access tiers last `day_ms`. `disks` are the drives that can take a note.
/// `missed` is called for each step that is missed, with the time at which it began.
pub fn walk_for_expiry(
    control: control::Client,
    walks: Walks,
    every: Duration,
    day_ms: u64,
    led: impl Fn() -> Vec<GroupId> + Send + Sync + 'static,
    disks: impl Fn() -> Vec<Arc<dyn Disk>> + Send + Sync + 'static,
    missed: impl Fn(u64) + Send + Sync + 'static,
) -> (Task<()>, Expiries) {
    let (reports, expiries) = sync::channel(REPORTS_MAX);
    let job = control.job("lifecycles");
    let walker = Walker { job: job.clone(), control, walks, day_ms, reports, disks: Box::new(disks), missed: Box::new(missed) };
    let task = runtime::task::spawn(job.repeat(JobPace::every(every), async move |waiting: &mut WaitingMarks| {
        waiting.read_note_once((walker.disks)()).await;
        let partitions = led();
        // The marks of the last run are sent even if other nodes lead their partitions now.
        if partitions.is_empty() && waiting.is_empty() { Ok(()) } else { walker.round(partitions, waiting).await }
    }));
    (task, expiries)
}

struct Walker {
    job: Job,
    control: control::Client,
    walks: Walks,
    day_ms: u64,
    reports: sync::Sender<(BucketId, Vec<ExpiredItem>)>,
    disks: Box<dyn Fn() -> Vec<Arc<dyn Disk>> + Send + Sync>,
    missed: Box<dyn Fn(u64) + Send + Sync>,
}

/// A command that may remove something. Unless it is settled when it is dropped, as at a stop of the node, it counts as missed.
struct PendingStep<'a> {
    walker: &'a Walker,
    begun_ms: u64,
    is_settled: bool,
}

impl Walker {
    /// A partition that fails holds up no other. The last failure is returned.
    async fn round(&self, partitions: Vec<GroupId>, waiting: &mut WaitingMarks) -> Result<(), RoundFailure> {
        let mut outcome = Ok(());
        // Read revisions first: every row up to them then exists before the time is read.
        let mut seen: Vec<(GroupId, Revision)> = Vec::new();
        let mut has_rules = false;
        for partition in partitions {
            match self.walks.lifecycles(partition, None, now() + REPLY_TIMEOUT).await {
                Ok((buckets, revision)) => {
                    has_rules |= !buckets.is_empty();
                    seen.push((partition, revision));
                }
                Err(error) => outcome = Err(format!("partition {partition} does not answer: {error}")),
            }
        }
        let (now_ms, settled) = self.read_time().await?;
        // After the time, so that an accepted time never comes without its acceptance.
        let status = self.control.stored_clock_status(now() + REPLY_TIMEOUT).await?;
        let date_ms = if settled { Some(now_ms) } else { self.date_by_clocks().await.map(|date_ms| waiting.not_before_any(date_ms)) };
        waiting.add(&seen, date_ms);
        // All of them before the first walk, which may take long.
        for (at_ms, partition, revision) in waiting.take_reached(now_ms.min(status.reached_ms).min(wall_ms())) {
            let has_waited = !seen.contains(&(partition, revision));
            if let Err(error) = self.send_mark(partition, revision, at_ms, has_waited).await
                && !error.awaits_split()
            {
                outcome = Err(format!("partition {partition} took no age mark: {error}"));
            }
        }
        let is_kept = waiting.keep_note(now_ms, (self.disks)()).await;
        // Without rules, a store whose objects get no age has nothing that its owner must know.
        if has_rules && date_ms.is_none() {
            self.job.note_skipped("at its last round the date was in doubt, so rules that count days do not apply to new objects yet");
        } else if has_rules && !is_kept {
            self.job.note_skipped("no drive took the note of the ages of new objects, so rules that count days may apply to them late");
        }
        let now_ms = now_ms.min(status.reached_ms);
        for (partition, _) in seen.into_iter().filter(|_| now_ms > 0) {
            if let Some(it) = status.acceptance
                && let Err(error) = self
                    .walks
                    .follow_acceptance(partition, it.number, move |followed| it.kept_ms_max(followed), || now() + REPLY_TIMEOUT)
                    .await
            {
                if !error.awaits_split() {
                    outcome = Err(format!("partition {partition} has not followed the acceptance of the clocks: {error}"));
                }
                continue;
            }
            if let Err(error) = self.end_overdue(partition, now_ms).await
                && !error.awaits_split()
            {
                outcome = Err(format!("the search for overdue restores and uploads in partition {partition} ended early: {error}"));
            }
            match self.walk(partition, now_ms).await {
                Ok(0) => {}
                Ok(removed) => tracing::info!(%partition, removed, "lifecycles removed or transitioned versions and uploads"),
                // The cursor is in the rows, so parent and child go on from it.
                Err(error) if error.awaits_split() => {}
                // Another node walks there, or will.
                Err(error) => outcome = Err(format!("the walk over partition {partition} ended early: {error}")),
            }
            // Days that began at a lagging time would end early.
            if settled
                && let Err(error) = self.retier(partition).await
                && !error.awaits_split()
            {
                outcome = Err(format!("the search for unread versions in partition {partition} ended early: {error}"));
            }
        }
        Ok(outcome?)
    }

    /// Read cluster time, and whether it is fit for an age mark: no earlier than most root voters' clocks at the time of this call.
    ///
    /// Cluster time stops while no majority agrees, and then catches up in maximal steps. Objects created meanwhile would seem much older
    /// than they are. So it must advance twice, each time by less than a maximal step. The first advance may use readings from before this
    /// process or the whole cluster was suspended. The second uses newer heartbeats.
    async fn read_time(&self) -> Result<(u64, bool), control::Error> {
        let mut before = self.control.cluster_time_ms(now() + REPLY_TIMEOUT).await?;
        let mut steps = 0;
        for _ in 0..SETTLE_TRIES {
            sleep(SETTLE_PAUSE).await;
            let now_ms = self.control.cluster_time_ms(now() + REPLY_TIMEOUT).await?;
            match now_ms.saturating_sub(before) {
                0 => {}
                step if step < control::root::time::STEP_MS_MAX => steps += 1,
                _ => steps = 0,
            }
            if steps == 2 {
                return Ok((now_ms, true));
            }
            before = now_ms;
        }
        probe!("lifecycle-walk-without-marks");
        Ok((before, false))
    }

    /// A mark that `has_waited` may be of writes that the partition has lost since. It would then date newer rows with lower revisions.
    async fn send_mark(&self, partition: GroupId, revision: Revision, at_ms: u64, has_waited: bool) -> Result<(), Error> {
        if has_waited && self.walks.has_skipped(partition, revision, now() + REPLY_TIMEOUT).await? {
            return Ok(());
        }
        self.walks.mark_age(partition, revision, at_ms, now() + REPLY_TIMEOUT).await
    }

    /// The date for age marks while cluster time lags. The walk does not need it, so a failure does not end the round.
    async fn date_by_clocks(&self) -> Option<u64> {
        let date_ms = self.control.time_ms_max(now() + REPLY_TIMEOUT).await;
        date_ms.inspect_err(|error| tracing::debug!(%error, "new objects get no age in this round")).ok().flatten()
    }

    /// Over all buckets of a partition that have a lifecycle; how much was removed.
    async fn walk(&self, partition: GroupId, now_ms: u64) -> Result<usize, Error> {
        let (mut removed, mut after) = (0, None);
        loop {
            let (page, _) = self.walks.lifecycles(partition, after, now() + REPLY_TIMEOUT).await?;
            let Some((last, _)) = page.last() else { return Ok(removed) };
            after = Some(*last);
            for (bucket, cursor) in page {
                match self.walk_bucket(partition, bucket, cursor, now_ms, &mut removed).await {
                    // It is being deleted.
                    Ok(()) | Err(Error::Closed | Error::NotOpen) => {}
                    // The lifecycle has changed, or another node is walking with a later time. That node or the next round does the rest.
                    Err(Error::StaleAttempt) => return Ok(removed),
                    Err(error) => return Err(error),
                }
            }
        }
    }

    /// From where the walk is to the end of the bucket.
    async fn walk_bucket(
        &self,
        partition: GroupId,
        bucket: BucketId,
        mut cursor: Cursor,
        now_ms: u64,
        removed: &mut usize,
    ) -> Result<(), Error> {
        let mut at = cursor.at.clone();
        loop {
            let (walks, begun) = (self.for_step().await?, now());
            let ahead = walks.ahead(partition, bucket, at, now_ms.min(wall_ms()), now() + REPLY_TIMEOUT).await?;
            self.rest(begun).await;
            if !ahead.due && !ahead.end {
                at = ahead.at;
                continue;
            }
            if !ahead.due && cursor.at.is_empty() {
                // Nothing is due from the first row to the last, so no command is needed.
                return Ok(());
            }
            let Some(trust) = self.trust(partition).await else { return Ok(()) };
            let (begun, walk) = (now(), cursor.walk);
            let mut step = PendingStep::begin(self);
            let expired =
                walks.expire(trust.token(), partition, bucket, cursor, ahead.at, now_ms.min(wall_ms()), now() + REPLY_TIMEOUT).await;
            let expired = expired.inspect_err(|error| step.fail(error))?;
            *removed += expired.gone.len();
            step.report(partition, vec![(bucket, expired.gone)]).await;
            self.rest(begun).await;
            if expired.cursor.walk != walk {
                return Ok(());
            }
            at = expired.cursor.at.clone();
            cursor = expired.cursor;
        }
    }

    /// The client for the next step. A walk may take hours, and a class may be weakened meanwhile.
    async fn for_step(&self) -> Result<Walks, Error> {
        let walks = self.walks.with_transitions(self.control.live_map(now() + REPLY_TIMEOUT).await.map_err(unavailable)?.weaker_classes());
        Ok(walks.with_unique_ids())
    }

    /// End the restores and uploads of a partition that are overdue.
    async fn end_overdue(&self, partition: GroupId, now_ms: u64) -> Result<(), Error> {
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            // Read for each page, so that an operator can stop it.
            let upload_ms_max = self.control.upload_expiry(now() + REPLY_TIMEOUT).await.map_err(unavailable)?.after_ms;
            let (cutoff, begun) = (Cutoff { now_ms: now_ms.min(wall_ms()), upload_ms_max }, now());
            let page = self.walks.overdue(partition, from.clone(), cutoff, now() + REPLY_TIMEOUT).await?;
            if !page.rows.is_empty()
                && let Some(trust) = self.trust(partition).await
            {
                runtime::probe::waypoint("expiry-rows-found").await;
                let rows = self.without_active_uploads(partition, from, cutoff, page.rows).await?;
                let mut step = PendingStep::begin(self);
                let aborted = self.walks.end_overdue(trust.token(), partition, rows, cutoff, now() + REPLY_TIMEOUT).await;
                let aborted = aborted.inspect_err(|error| step.fail(error))?;
                let mut reports = Vec::new();
                for of_bucket in aborted.chunk_by(|one, other| one.0 == other.0) {
                    let (bucket, count) = (of_bucket[0].0, of_bucket.len());
                    tracing::info!(%partition, %bucket, count, "aborted unfinished uploads: see `keepstone uploads`");
                    reports.push((bucket, of_bucket.iter().map(|(_, item)| item.clone()).collect()));
                }
                step.report(partition, reports).await;
            }
            self.rest(begun).await;
            next = page.next;
        }
        Ok(())
    }

    /// The overdue `rows` of the page at `from`, less the uploads of which a part is arriving, or has arrived since the page was read.
    async fn without_active_uploads(
        &self,
        partition: GroupId,
        from: Vec<u8>,
        cutoff: Cutoff,
        mut rows: Vec<Vec<u8>>,
    ) -> Result<Vec<Vec<u8>>, Error> {
        let upload_in = |row: &Vec<u8>| keys::upload_of(row).map(|(_, upload)| upload);
        let uploads = Vec::from_iter(rows.iter().filter_map(upload_in));
        if uploads.is_empty() {
            return Ok(rows);
        }
        // The nodes come first. In the other order, a part that is committed in between would be in neither answer.
        let active = self.control.uploads_with_arriving_parts(&uploads, now() + REPLY_TIMEOUT).await.map_err(unavailable)?;
        let still_overdue = self.walks.overdue(partition, from, cutoff, now() + REPLY_TIMEOUT).await?.rows;
        rows.retain(|row| upload_in(row).is_none_or(|upload| !active.contains(&upload) && still_overdue.contains(row)));
        Ok(rows)
    }

    /// Give the versions of INTELLIGENT_TIERING in a partition the tiers that are due.
    async fn retier(&self, partition: GroupId) -> Result<(), Error> {
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            // Read for each page: a walk may take hours, and meets versions that were written meanwhile.
            let now_ms = self.control.cluster_time_ms(now() + REPLY_TIMEOUT).await.map_err(unavailable)?;
            if now_ms.saturating_sub(wall_ms()) > TIER_LAG_MS_MAX {
                break;
            }
            let map = self.control.live_map(now() + REPLY_TIMEOUT).await.map_err(unavailable)?;
            let (rules, begun) = (TierRules::new(TierClock::new(now_ms, self.day_ms), map.cold_tiers(), map.weaker_classes()), now());
            let page = self.walks.tiers_due(partition, from, rules.clone(), now() + REPLY_TIMEOUT).await?;
            if !page.rows.is_empty()
                && let Some(trust) = self.trust(partition).await
            {
                runtime::probe::waypoint("expiry-rows-found").await;
                self.walks.retier(trust.token(), partition, page.rows, rules, now() + REPLY_TIMEOUT).await?;
            }
            self.rest(begun).await;
            next = page.next;
        }
        Ok(())
    }

    /// A loss may have brought back a withdrawn rule, or undone a lock or the completion of an upload.
    async fn trust(&self, partition: GroupId) -> Option<Trust> {
        let basis = Basis::new(self.walks.recoveries(&[partition]));
        let trust = self.control.trust(Purpose::Expiry(partition), basis, now() + REPLY_TIMEOUT).await;
        trust.inspect_err(|distrust| self.job.note_skipped(distrust)).ok()
    }

    /// Rests after a page whose work has `begun` then.
    async fn rest(&self, begun: Instant) {
        self.job.note_page();
        sleep((since(begun) * REST).max(REST_MIN)).await;
    }
}

impl<'a> PendingStep<'a> {
    fn begin(walker: &'a Walker) -> PendingStep<'a> {
        PendingStep { walker, begun_ms: wall_ms(), is_settled: false }
    }

    fn fail(&mut self, error: &Error) {
        self.is_settled = !matches!(error, Error::Unknown(_));
    }

    /// Hands on what the command has removed in each bucket.
    async fn report(mut self, partition: GroupId, reports: Vec<(BucketId, Vec<ExpiredItem>)>) {
        for report in reports {
            if !report.1.is_empty() && !matches!(timeout(REPORT_WAIT, self.walker.reports.send(report)).await, Ok(Ok(()))) {
                tracing::warn!(%partition, "expiries are in no access log and no audit record: the gateway does not take them");
                return;
            }
        }
        self.is_settled = true;
    }
}

impl Drop for PendingStep<'_> {
    fn drop(&mut self) {
        if !self.is_settled {
            (self.walker.missed)(self.begun_ms);
        }
    }
}

fn unavailable(error: control::Error) -> Error {
    Error::Unavailable(error.to_string())
}
