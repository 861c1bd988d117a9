//! Posts the oldest events of one queue, those of different keys side by side.
//!
//! Always holds: an event is posted only after the target accepted all earlier ones of its key. A queue can always make one post, whatever
//! other queues do.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use metadata::events::Event;
use protocol::Revision;
use runtime::sync::{OwnedSemaphorePermit, Semaphore};
use runtime::time;

use crate::metrics::EventFigures;
use keys::event_target::Poster;

/// Posts of one queue at once: at first, and at most.
const WIDTH_FIRST: usize = 4;
const WIDTH_MAX: usize = 16;
/// No post begins later in a round, so that accepted events leave their queue. A crash repeats those that have not.
const ROUND: Duration = Duration::from_secs(1);
/// A later answer narrows the window. A target that works serially would otherwise let its posts time out.
const SLOW_ANSWER: Duration = Duration::from_secs(3);
/// Rounds without a failure after which a lowered ceiling rises by one. A failure pauses the whole queue, so it must stay rare.
const CLEAN_ROUNDS: u32 = 30;

/// The posts of one queue.
pub(super) struct Window {
    /// Most posts at once. It grows with each prompt answer, and is 1 after a failure.
    width: usize,
    /// The limit of `width`. It halves when one of several posts fails, because the target may limit its concurrency.
    ceiling: usize,
    clean_rounds: u32,
    /// Accepted events that are still queued, because a queue is removed only from its head.
    accepted: BTreeSet<Revision>,
    idle: Vec<Poster>,
    /// The node's budget for connections beyond each queue's first, and this queue's share of it.
    budget: Arc<Semaphore>,
    permits: Vec<OwnedSemaphorePermit>,
    figures: EventFigures,
}

impl Window {
    pub(super) fn new(budget: Arc<Semaphore>, figures: EventFigures) -> Window {
        Window {
            width: WIDTH_FIRST,
            ceiling: WIDTH_MAX,
            clean_rounds: 0,
            accepted: BTreeSet::new(),
            idle: Vec::new(),
            budget,
            permits: Vec::new(),
            figures,
        }
    }

    /// One round over `events`, the head of the queue. After a failure no post begins, and those under way are awaited.
    pub(super) async fn post(
        &mut self,
        events: &[Event],
        open: impl Fn() -> io::Result<Poster>,
        message: impl Fn(&Event) -> String,
    ) -> io::Result<()> {
        self.accepted = events.iter().map(|event| event.revision).filter(|revision| self.accepted.contains(revision)).collect();
        let mut waiting: Vec<&Event> = events.iter().filter(|event| !self.is_accepted(event)).collect();
        let (mut posts, mut busy_keys) = (FuturesUnordered::new(), BTreeSet::new());
        let (begun, mut outcome, mut posts_max, mut has_stalled) = (time::now(), Ok(()), 1, false);
        loop {
            while outcome.is_ok() && time::since(begun) < ROUND {
                let next = waiting.iter().position(|event| !busy_keys.contains(&(&event.bucket_name, &event.key)));
                let Some(next) = next.filter(|_| self.make_room(posts.len())) else { break };
                let (event, poster) = (waiting.remove(next), self.idle.pop().map_or_else(&open, Ok)?);
                busy_keys.insert((&event.bucket_name, &event.key));
                posts.push(post_one(poster, event, message(event)));
                posts_max = posts_max.max(posts.len());
            }
            if has_stalled {
                // A target that serves one connection at a time waits for the idle ones to close.
                self.idle.clear();
            }
            match time::timeout(ROUND, posts.next()).await {
                Err(_) => has_stalled = true,
                Ok(None) => break,
                Ok(Some(Ok((poster, event, took)))) => {
                    self.figures.delivered.inc();
                    self.accepted.insert(event.revision);
                    busy_keys.remove(&(&event.bucket_name, &event.key));
                    self.idle.push(poster);
                    self.width = if took < SLOW_ANSWER { self.width + 1 } else { self.width - 1 }.clamp(1, self.ceiling);
                }
                Ok(Some(Err(error))) => {
                    self.figures.failed.inc();
                    outcome = Err(error);
                }
            }
        }
        self.clean_rounds += 1;
        if outcome.is_err() {
            (self.width, self.clean_rounds) = (1, 0);
            self.ceiling = if posts_max > 1 { self.ceiling.div_ceil(2) } else { self.ceiling };
        } else if self.clean_rounds == CLEAN_ROUNDS {
            (self.ceiling, self.clean_rounds) = (WIDTH_MAX.min(self.ceiling + 1), 0);
        }
        self.keep_connections(posts_max.min(self.width));
        outcome
    }

    /// Whether the target has answered 2xx to this event of the last round.
    pub(super) fn is_accepted(&self, event: &Event) -> bool {
        self.accepted.contains(&event.revision)
    }

    /// Close all connections but `count`.
    pub(super) fn keep_connections(&mut self, count: usize) {
        self.idle.truncate(count);
        self.permits.truncate(count.saturating_sub(1));
    }

    /// Whether another post may begin beside those under way.
    fn make_room(&mut self, under_way: usize) -> bool {
        if under_way >= self.width {
            return false;
        }
        if under_way > self.permits.len() {
            self.permits.extend(self.budget.clone().try_acquire_owned().ok());
        }
        under_way <= self.permits.len()
    }
}

async fn post_one(mut poster: Poster, event: &Event, message: String) -> io::Result<(Poster, &Event, Duration)> {
    let begun = time::now();
    poster.post(&message).await?;
    Ok((poster, event, time::since(begun)))
}
