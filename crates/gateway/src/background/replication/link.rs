//! Schedules the transfers of one link in one partition.
//!
//! Always holds:
//! - A key has one transfer at a time, and that ends only after its report is committed.
//! - It holds about one page of each queue, however long the queues are.
//! - Nothing is sent while the link is paused, or while the partition or the root group is not [trusted](control::trust).

use super::destination::Destination;
use super::fault::SendFault;
use super::queue::{QueueReader, has_due};
use super::sender::{LOCAL_PAUSE, LinkSender, REPLY_TIMEOUT, Resources};
use super::transfer::{self, TaskProgress};
use crate::buckets::reference;
use control::Bucket;
use control::trust::{Basis, Purpose, Trust};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use keys::remotes::{Remote, RemoteOptions};
use metadata::replication::{LinkStatus, LinkUpdate, Queue, QueuedTask};
use protocol::{DeletionToken, GroupId};
use runtime::sync::watch;
use runtime::task::{Task, spawn};
use runtime::time::{Backoff, Instant, now, since, sleep, wall_ms};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Most keys that are sent at once.
const KEYS_MAX: usize = 32;
/// A backfill waits while so many tasks are pending, so that new writes do not queue behind all old ones.
const BACKFILL_PENDING_MAX: u64 = 1024;
/// Most steps of a backfill for each look at the link.
const BACKFILL_STEPS: usize = 4;
/// Bounds of the pause after a fault of the link.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_mins(5);
/// A worker without work ends after this time, and closes its connections.
const IDLE_MAX: Duration = Duration::from_secs(30);

type EndedTransfer = (QueuedTask, Result<TaskProgress, SendFault>);

pub(super) struct LinkWorker {
    sender: Arc<LinkSender>,
    statuses: watch::Receiver<LinkStatus>,
    status: LinkStatus,
    /// The remote's rows, and the remote itself if it has passed a probe since the last fault.
    row: Option<(Arc<Remote>, RemoteOptions)>,
    destination: Option<Arc<Destination>>,
    /// The recoveries that are known to be confirmed.
    confirmed: BTreeMap<GroupId, u64>,
    readers: [QueueReader; 2],
    waiting: VecDeque<QueuedTask>,
    running: FuturesUnordered<Task<EndedTransfer>>,
    /// Those of `waiting` and `running`.
    keys: BTreeSet<String>,
    backoff: Backoff,
    /// The last fault of the link and the end of its pause, until the remote answers again.
    problem: Option<(String, Instant)>,
}

/// Whether the link needs a worker.
pub(super) fn has_work(status: &LinkStatus) -> bool {
    is_undated(status) || (status.paused.is_none() && (status.is_backfilling || status.problem.is_some() || has_tasks(status)))
}

fn has_tasks(status: &LinkStatus) -> bool {
    has_due(Queue::Pending, status) || has_due(Queue::Failed, status)
}

fn is_undated(status: &LinkStatus) -> bool {
    status.first_pending.is_some() && status.oldest_ms.is_none()
}

impl LinkWorker {
    pub(super) fn new(
        resources: Arc<Resources>,
        partition: GroupId,
        bucket: Arc<Bucket>,
        statuses: watch::Receiver<LinkStatus>,
    ) -> LinkWorker {
        let status = statuses.borrow().clone();
        LinkWorker {
            sender: Arc::new(LinkSender::new(resources, partition, status.link(), bucket, status.remote.clone())),
            problem: status.problem.clone().map(|problem| (problem, now())),
            statuses,
            status,
            row: None,
            destination: None,
            confirmed: BTreeMap::new(),
            readers: [Queue::Pending, Queue::Failed].map(QueueReader::new),
            waiting: VecDeque::new(),
            running: FuturesUnordered::new(),
            keys: BTreeSet::new(),
            backoff: Backoff::new(PAUSE_MIN, runtime::shrinkable("replication-pause", PAUSE_MAX, 4 * PAUSE_MIN)),
        }
    }

    /// Ends when the link has had no work for a while.
    pub(super) async fn run(mut self) {
        let (mut needed, mut is_news) = (now(), true);
        while since(needed) < IDLE_MAX {
            let has_more = match self.step(is_news).await {
                Ok(has_more) => has_more,
                Err(fault) => {
                    self.note_fault(fault);
                    false
                }
            };
            is_news = runtime::select! {
                changed = self.statuses.changed() => if changed.is_ok() { true } else { return },
                Some(ended) = self.running.next() => {
                    self.note_end(ended);
                    false
                }
                () = std::future::ready(()), if has_more => false,
            };
            while let Some(Some(ended)) = self.running.next().now_or_never() {
                self.note_end(ended);
            }
            if has_work(&self.status) || !self.running.is_empty() {
                needed = now();
            }
        }
    }

    /// Start what can be started. Returns whether another step may start more at once.
    async fn step(&mut self, is_news: bool) -> Result<bool, SendFault> {
        if is_news {
            self.take_news().await?;
        }
        let trust = if self.status.paused.is_some() { None } else { self.trust().await };
        let Some(trust) = trust else {
            self.running.clear();
            self.waiting.clear();
            self.keys.clear();
            self.readers = [Queue::Pending, Queue::Failed].map(QueueReader::new);
            return Ok(false);
        };
        if self.problem.as_ref().is_some_and(|(_, until)| now() < *until) {
            return Ok(false);
        }
        let has_read = self.waiting.len() < KEYS_MAX && self.read_queues().await?;
        if !self.waiting.is_empty() {
            let destination = self.connect().await?;
            // After a fault, transfers start one by one until one succeeds.
            let count = (KEYS_MAX - self.running.len()).min(if self.problem.is_some() { 1 } else { self.waiting.len() });
            for task in self.waiting.drain(..count) {
                let is_resumed = task.sequence <= self.status.retry_through;
                self.running.push(spawn(run_transfer(trust.token(), self.sender.clone(), destination.clone(), task, is_resumed)));
            }
            if let Some((_, until)) = &mut self.problem {
                *until = now() + PAUSE_MIN;
            }
        }
        Ok(has_read)
    }

    /// Take the link's new state, and do what only it gives cause for.
    async fn take_news(&mut self) -> Result<(), metadata::Error> {
        let sender = self.sender.clone();
        let (Resources { walks, cluster, .. }, partition, link) = (&*sender.resources, sender.partition, sender.link);
        let status = self.statuses.borrow_and_update().clone();
        let directory = cluster.control.directory(now() + LOCAL_PAUSE).await.ok().or_else(|| cluster.control.last_directory());
        let row =
            directory.and_then(|directory| Some((directory.get::<Remote>(&status.remote)?, RemoteOptions::of(&directory, &status.remote))));
        if row != self.row || status.retry_through != self.status.retry_through {
            self.destination = None;
            self.backoff.reset();
            self.problem.iter_mut().for_each(|(_, until)| *until = now());
        }
        if let Some((remote, _)) = &row {
            sender.rate.set_link(remote.bytes_per_second, walks.partition_count(&reference(&sender.bucket)));
        }
        if status.paused.is_some() || !has_tasks(&status) {
            self.problem = None;
        }
        (self.row, self.status) = (row, status);

        let problem = self.problem.as_ref().map(|(problem, _)| problem.clone());
        // The partition shortens long texts.
        let is_stored = match (&problem, &self.status.problem) {
            (Some(problem), Some(stored)) => problem.starts_with(stored),
            (problem, stored) => problem == stored,
        };
        if !is_stored {
            walks.update_link(partition, link, LinkUpdate::Problem(problem), now() + REPLY_TIMEOUT).await?;
        }
        if is_undated(&self.status) {
            walks.update_link(partition, link, LinkUpdate::SeenAt(wall_ms()), now() + REPLY_TIMEOUT).await?;
        }
        if self.status.is_backfilling
            && self.status.paused.is_none()
            && self.status.pending.versions < runtime::shrinkable("replication-backfill", BACKFILL_PENDING_MAX, 4)
        {
            for _ in 0..BACKFILL_STEPS {
                match walks.backfill(partition, link, now() + REPLY_TIMEOUT).await {
                    // Pruning may take an hour, and new writes must be sent meanwhile.
                    Err(error) if error.awaits_split() => break,
                    stepped => stepped?,
                }
            }
        }
        Ok(())
    }

    async fn trust(&mut self) -> Option<Trust> {
        let Resources { walks, cluster, .. } = &*self.sender.resources;
        let recoveries = walks.recoveries(&[self.sender.partition]);
        // Confirmed recoveries are left out, or each step would cost a query.
        let basis = if recoveries == self.confirmed { Basis::default() } else { Basis::new(recoveries.clone()) };
        let trust = cluster.control.trust(Purpose::Replication(self.sender.partition), basis, now() + REPLY_TIMEOUT).await;
        match &trust {
            Ok(_) => self.confirmed = recoveries,
            Err(why) => self.problem = Some((why.to_string(), now())),
        }
        trust.ok()
    }

    /// Returns whether a queue gave any task. One whose key is taken follows that key's transfer, or comes with the next pass.
    async fn read_queues(&mut self) -> Result<bool, metadata::Error> {
        let mut has_read = false;
        for reader in &mut self.readers {
            let page = reader.fetch(&self.sender, &self.status).await?;
            has_read |= !page.is_empty();
            self.waiting.extend(page.into_iter().filter(|task| self.keys.insert(task.key.clone())));
        }
        Ok(has_read)
    }

    async fn connect(&mut self) -> Result<Arc<Destination>, SendFault> {
        if let Some(destination) = &self.destination {
            return Ok(destination.clone());
        }
        let (row, options) =
            self.row.clone().ok_or_else(|| SendFault::Link("the remote is not known: see `keepstone remote list`".into()))?;
        let destination = Destination::open(&row, options, &self.sender.resources.cluster.secret_keys)?;
        destination.probe().await?;
        Ok(self.destination.insert(Arc::new(destination)).clone())
    }

    fn note_end(&mut self, (task, result): EndedTransfer) {
        if result.as_ref().is_ok_and(|progress| progress.is_acknowledged) {
            self.backoff.reset();
            self.problem = None;
        } else if result.is_ok() && self.destination.is_some() {
            self.problem = None;
        }
        match result {
            Ok(progress) if progress.has_next => return self.waiting.push_back(task),
            Ok(_) => {}
            Err(fault) => self.note_fault(fault),
        }
        self.keys.remove(&task.key);
    }

    fn note_fault(&mut self, fault: SendFault) {
        let (bucket, remote, partition) = (&self.sender.bucket.name, &self.status.remote, self.sender.partition);
        let SendFault::Link(problem) = fault else {
            return tracing::debug!(bucket, remote, %partition, %fault, "a replication task is put off");
        };
        // Transfers that fail together count once.
        if self.destination.take().is_some() || self.problem.as_ref().is_none_or(|(_, until)| now() >= *until) {
            let pause = self.backoff.next_pause();
            tracing::warn!(bucket, remote, %partition, problem, ?pause, "cannot replicate; will retry");
            self.problem = Some((problem, now() + pause));
        }
    }
}

/// It needs a token, because a transfer may overwrite or delete at the remote.
async fn run_transfer(
    _token: DeletionToken,
    sender: Arc<LinkSender>,
    destination: Arc<Destination>,
    task: QueuedTask,
    is_resumed: bool,
) -> EndedTransfer {
    let result = Box::pin(transfer::run(&sender, &destination, &task, is_resumed)).await;
    if matches!(result, Err(SendFault::Local(_))) {
        sleep(LOCAL_PAUSE).await;
    }
    (task, result)
}
