//! Posts the events of the partitions that this node leads. Each queue has a task of its own, so a dead target holds up no other.
//!
//! Always holds: an event leaves its queue only after the target answered 2xx, or the root group confirmed that the target is gone. Nothing
//! is stored here, so the next leader goes on where the queue stands. It may repeat events, and overlap with the former one for a moment.

mod window;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use metadata::events::{Backlog, Event};
use prometheus_client::metrics::gauge::Gauge;
use protocol::GroupId;
use runtime::sync::Semaphore;
use runtime::task::Task;
use runtime::time;
use s3s::StdError;

use crate::Cluster;
use crate::events::message;
use crate::metrics::EventFigures;
use keys::event_target::Target;
use window::Window;

/// How often a node looks at what it leads, and a task that waits to retry looks at its target.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How often a partition is asked for new events, while the cluster has a target.
const POLL_EVERY: Duration = Duration::from_millis(250);
/// The same while it has none. Rules may still name a target that was removed.
const POLL_UNUSED_EVERY: Duration = Duration::from_mins(10);
/// A queue's task and connections end after it was empty for so many polls.
const IDLE_POLLS_MAX: u32 = 8;
/// A node's connections to targets, beyond the first of each queue.
const EXTRA_CONNECTIONS_MAX: usize = 256;
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_mins(5);
/// The longest wait for a reply from a partition or the root group.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// What the tasks of one node share.
pub(crate) struct Delivery {
    pub cluster: Cluster,
    pub region: String,
    pub figures: EventFigures,
}

impl Delivery {
    /// Serve the partitions that `led` names, for ever.
    pub(crate) async fn run(self: Arc<Self>, led: impl Fn() -> Vec<GroupId>) {
        let mut partitions: BTreeMap<GroupId, Task<()>> = BTreeMap::new();
        let budget = Arc::new(Semaphore::new(EXTRA_CONNECTIONS_MAX));
        let mut looked = time::now();
        loop {
            time::poll_pause(CHECK_EVERY).await;
            let led_now = led();
            partitions.retain(|partition, task| led_now.contains(partition) && !task.is_finished());
            if !self.has_targets() && time::since(looked) < POLL_UNUSED_EVERY {
                continue;
            }
            looked = time::now();
            for partition in led_now {
                partitions
                    .entry(partition)
                    .or_insert_with(|| self.job().spawn_part(self.clone().serve_partition(partition, budget.clone())));
            }
        }
    }

    /// Ends when nothing waits and the cluster has no target.
    async fn serve_partition(self: Arc<Self>, partition: GroupId, budget: Arc<Semaphore>) {
        let mut couriers: BTreeMap<String, Task<()>> = BTreeMap::new();
        let (mut waiting, mut dropped) = (Summand::of(&self.figures.waiting), Summand::of(&self.figures.dropped));
        let mut dropped_before = None;
        loop {
            let has_targets = self.has_targets();
            if let Ok(backlog) = self.cluster.metadata.backlog(partition, time::now() + REPLY_TIMEOUT).await {
                waiting.set(backlog.queues.values().map(|queue| queue.events).sum());
                dropped.set(backlog.dropped);
                // What the first look finds may be months old, or counted by the former leader.
                if let Some(before) = dropped_before.replace(backlog.dropped).filter(|before| *before < backlog.dropped) {
                    self.note_drops(partition, backlog.dropped - before, &backlog);
                }
                couriers.retain(|_, courier| !courier.is_finished());
                for name in backlog.queues.into_keys() {
                    let backoff = time::Backoff::new(RETRY_MIN, runtime::shrinkable("event-retry-pause", RETRY_MAX, 5 * RETRY_MIN));
                    let window = Window::new(budget.clone(), self.figures.clone());
                    let courier = Courier { delivery: self.clone(), partition, name: name.clone(), connected: None, window, backoff };
                    couriers.entry(name).or_insert_with(|| self.job().spawn_part(courier.run()));
                }
            }
            if waiting.value == 0 && !has_targets {
                return;
            }
            time::poll_pause(POLL_EVERY).await;
        }
    }

    fn note_drops(&self, partition: GroupId, count: u64, backlog: &Backlog) {
        // The partition does not record which queue has dropped them, and that one may have room again.
        let cause = match backlog.queues.keys().find(|name| backlog.is_full(name)) {
            Some(name) => format!("the queue of the webhook {name} was full"),
            None => "the queue of a webhook was full".to_owned(),
        };
        if self.figures.drops.recent().count == 0 {
            tracing::warn!(%partition, "dropping events, because {cause}");
        }
        self.figures.drops.add(count, &cause);
    }

    fn job(&self) -> runtime::jobs::Job {
        self.cluster.control.job("deliver-events")
    }

    fn has_targets(&self) -> bool {
        self.cluster.control.last_directory().is_some_and(|directory| !directory.all::<Target>().is_empty())
    }
}

/// Empties one queue.
struct Courier {
    delivery: Arc<Delivery>,
    partition: GroupId,
    /// Of the target's row.
    name: String,
    /// The target that the window's connections lead to.
    connected: Option<Arc<Target>>,
    window: Window,
    backoff: time::Backoff,
}

impl Courier {
    async fn run(mut self) {
        let mut idle_polls = 0;
        while idle_polls < IDLE_POLLS_MAX {
            let target = self.cached_target();
            match self.step(target.clone()).await {
                Ok(true) => idle_polls = 0,
                Ok(false) => {
                    idle_polls += 1;
                    time::sleep(POLL_EVERY).await;
                }
                Err(error) => {
                    let pause = self.backoff.next_pause();
                    tracing::warn!(name = self.name, partition = %self.partition, %error, ?pause, "cannot deliver events; will retry");
                    let begun = time::now();
                    while time::since(begun) < pause && self.cached_target() == target {
                        time::sleep(CHECK_EVERY).await;
                    }
                }
            }
        }
    }

    /// Deal with the oldest events. Returns whether there were any.
    async fn step(&mut self, cached: Option<Arc<Target>>) -> Result<bool, StdError> {
        let cluster = &self.delivery.cluster;
        let (foreign_ids, events): (Vec<Option<String>>, Vec<Event>) =
            cluster.metadata.events_with_foreign_ids(self.partition, &self.name, time::now() + REPLY_TIMEOUT).await?.into_iter().unzip();
        if events.is_empty() {
            return Ok(false);
        }
        let target = match cached {
            Some(target) => Some(target),
            None => {
                let directory = cluster.control.directory_now(time::now() + REPLY_TIMEOUT).await?;
                // A recovered root group may have lost the row.
                directory.trusted()?;
                directory.get::<Target>(&self.name)
            }
        };
        match target {
            Some(target) => self.post(target, &events, foreign_ids).await?,
            None => {
                self.remove(&events).await?;
                self.delivery.figures.discarded.inc_by(events.iter().filter(|event| !self.window.is_accepted(event)).count() as u64);
            }
        }
        Ok(true)
    }

    /// Post some of the events, and remove all before the first that has not arrived.
    async fn post(&mut self, target: Arc<Target>, events: &[Event], foreign_ids: Vec<Option<String>>) -> Result<(), StdError> {
        let Delivery { cluster, region, .. } = &*self.delivery;
        if self.connected.replace(target.clone()).as_ref() != Some(&target) {
            self.window.keep_connections(0);
        }
        let foreign_ids: BTreeMap<_, _> = events.iter().zip(foreign_ids).filter_map(|(event, id)| Some((event.revision, id?))).collect();
        let message = |event: &Event| message::of_event(event, foreign_ids.get(&event.revision), region, &self.name);
        let outcome = self.window.post(events, || target.open(&cluster.secret_keys), message).await;
        let arrived = events.iter().take_while(|event| self.window.is_accepted(event)).count();
        if arrived > 0 {
            self.backoff.reset();
        }
        self.remove(&events[..arrived]).await?;
        Ok(outcome?)
    }

    async fn remove(&self, events: &[Event]) -> Result<(), metadata::Error> {
        let Some(last) = events.last() else { return Ok(()) };
        self.delivery.cluster.metadata.remove_events(self.partition, &self.name, last.revision, time::now() + REPLY_TIMEOUT).await
    }

    fn cached_target(&self) -> Option<Arc<Target>> {
        self.delivery.cluster.control.last_directory()?.get(&self.name)
    }
}

/// One partition's part of a gauge. It is taken out when the node stops leading the partition.
struct Summand {
    gauge: Gauge,
    value: i64,
}

impl Summand {
    fn of(gauge: &Gauge) -> Summand {
        Summand { gauge: gauge.clone(), value: 0 }
    }

    fn set(&mut self, value: u64) {
        let value = i64::try_from(value).unwrap_or(i64::MAX);
        self.gauge.inc_by(value - self.value);
        self.value = value;
    }
}

impl Drop for Summand {
    fn drop(&mut self) {
        self.set(0);
    }
}
