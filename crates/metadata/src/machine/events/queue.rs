//! The queues of a partition's events, one for each target, in the order of their revisions.
//!
//! Always holds: the [`Backlog`] row counts exactly the event rows. A queue grows only while it is smaller than the room that is still free.
//! So a dead target takes at most half of the room, and leaves the rest to the others.

use std::collections::BTreeMap;

use consensus::RowsMut;
use protocol::Revision;
use serde::{Deserialize, Serialize};

use super::event::Event;
use crate::Error;
use crate::format::range::Range;
use crate::format::rows::{Read, unreadable, write};
use crate::format::{keys, prefixed};

/// Room for all queues of a partition. These limits decide what commands write: changing one needs a new command version.
const ROOM_BYTES: u64 = 128 << 20;
/// What a queue may hold however full the others are.
const GRANTED_BYTES: u64 = 1 << 20;
const EVENTS_MAX: u64 = 100_000;
/// Most events that one query shows and one command removes.
const PAGE_MAX: usize = 256;

/// The events that wait in a partition.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Backlog {
    /// By target. An empty queue has no entry.
    pub queues: BTreeMap<String, QueueSize>,
    /// Events that ever found their queue full.
    pub dropped: u64,
}

/// The size of one queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct QueueSize {
    pub events: u64,
    /// Of the rows' values.
    pub bytes: u64,
}

impl Backlog {
    /// Whether the next event for `target` is dropped.
    pub fn is_full(&self, target: &str) -> bool {
        let free_bytes = ROOM_BYTES.saturating_sub(self.queues.values().map(|queue| queue.bytes).sum());
        let queue = self.queues.get(target).copied().unwrap_or_default();
        queue.events >= runtime::shrinkable("queued-events", EVENTS_MAX, 5) || queue.bytes >= free_bytes.max(GRANTED_BYTES)
    }
}

fn page_max() -> usize {
    runtime::shrinkable("event-page", PAGE_MAX, 2)
}

pub(crate) fn backlog(rows: &impl Read) -> Result<Backlog, Error> {
    Ok(rows.row(&keys::backlog())?.unwrap_or_default())
}

/// Queue the event with the foreign id of its version, or count it as dropped.
pub(super) fn push(rows: &mut RowsMut<'_>, target: &str, event: &Event, foreign_id: &Option<String>) -> Result<(), Error> {
    let mut backlog = backlog(rows)?;
    if backlog.is_full(target) {
        backlog.dropped += 1;
    } else {
        let value = prefixed::encode(foreign_id, event);
        let queue = backlog.queues.entry(target.to_owned()).or_default();
        queue.events += 1;
        queue.bytes += value.len() as u64;
        rows.put(&keys::event(target, event.revision), &value);
    }
    write(rows, &keys::backlog(), &backlog);
    Ok(())
}

/// The oldest events for `target`.
pub(crate) fn page(rows: &impl Read, target: &str) -> Result<Vec<Event>, Error> {
    Ok(page_with_foreign_ids(rows, target)?.into_iter().map(|(_, event)| event).collect())
}

/// The same, each with the foreign id of its version.
pub(crate) fn page_with_foreign_ids(rows: &impl Read, target: &str) -> Result<Vec<(Option<String>, Event)>, Error> {
    let (all, mut events) = (keys::events(target, Revision(u64::MAX)), Vec::new());
    rows.visit(&all.start, &all.end, &mut |key, value| {
        events.push(prefixed::decode(value).map_err(|error| unreadable(key, &error.to_string())));
        events.len() < page_max()
    });
    events.into_iter().collect()
}

/// Remove the events for `target` up to revision `through`, a page at most. Revisions only rise, so a late repeat removes nothing.
pub(crate) fn remove(rows: &mut RowsMut<'_>, target: &str, through: Revision) -> Result<(), Error> {
    let mut backlog = backlog(rows)?;
    let Some(queue) = backlog.queues.get_mut(target) else { return Ok(()) };
    let (range, mut done) = (keys::events(target, through), Vec::new());
    rows.visit(&range.start, &range.end, &mut |key, value| {
        done.push((key.to_vec(), value.len() as u64));
        done.len() < page_max()
    });
    for (key, bytes) in done {
        rows.remove(&key);
        *queue = QueueSize { events: queue.events.saturating_sub(1), bytes: queue.bytes.saturating_sub(bytes) };
    }
    backlog.queues.retain(|_, queue| queue.events > 0);
    write(rows, &keys::backlog(), &backlog);
    Ok(())
}

/// Look at the first event from the row `at` on, and remove it if it is foreign. Events after revision `through` are not. Returns where to
/// go on, or `None` at the end.
pub(crate) fn prune_one(rows: &mut RowsMut<'_>, owned: &Range, through: Revision, at: &[u8]) -> Result<Option<Vec<u8>>, Error> {
    let Some((key, value)) = rows.first(at, &keys::family(keys::EVENTS).end) else { return Ok(None) };
    let (_, event): (Option<String>, Event) = prefixed::decode(&value).map_err(|error| unreadable(&key, &error.to_string()))?;
    let target = keys::target_of(&key).ok_or_else(|| unreadable(&key, "its key names no target"))?;
    if event.revision > through {
        return Ok(Some(keys::events(target, Revision(u64::MAX)).end));
    }
    if !owned.contains(event.bucket, &event.key) {
        let mut backlog = backlog(rows)?;
        if let Some(queue) = backlog.queues.get_mut(target) {
            *queue = QueueSize { events: queue.events.saturating_sub(1), bytes: queue.bytes.saturating_sub(value.len() as u64) };
        }
        backlog.queues.retain(|_, queue| queue.events > 0);
        write(rows, &keys::backlog(), &backlog);
        rows.remove(&key);
    }
    Ok(Some(keys::next(&key)))
}

/// The rows become a child's. What was dropped so far counts for the parent.
pub(crate) fn forget_dropped(rows: &mut RowsMut<'_>) -> Result<(), Error> {
    let backlog = backlog(rows)?;
    if backlog.dropped > 0 {
        write(rows, &keys::backlog(), &Backlog { dropped: 0, ..backlog });
    }
    Ok(())
}
