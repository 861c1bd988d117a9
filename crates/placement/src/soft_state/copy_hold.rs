//! The metadata copy counts as a running read: the blobs that it references outlast their deletion until a newer copy exists.
//!
//! The hold [yields](CopyHold::yields) when a drive needs the space. That depends on how much is held, which only the partitions know. So
//! the root service asks its node for a count, and only while a drive is nearly full, because a count costs a query of each partition.
//!
//! Always holds: the root leader delays collection for it by at most [`CopyHold::AGE_MAX`], and not at all while a full drive
//! refuses writes. A drive that writes [go around](control::policy::stand_in::lone_short_drive) does not count.

use protocol::limits::{is_short, room_for_large_shards, takes_slots};
use runtime::time::{Instant, now, since};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// Held bytes matter once they are one part in so many of a drive's room. They are object bytes, of which no drive has more than all.
const ROOM_PARTS: u64 = 4;
/// A count stands for this long, and so does the wish for one. That is several rounds of the collector.
const COUNT_LASTS: Duration = Duration::from_secs(60);

/// An [annex](consensus::Client::annex) by which a node tells its own root service how old the copy is. By default it holds nothing.
#[derive(Default)]
pub struct CopyHold(Mutex<State>);

#[derive(Default)]
struct State {
    /// The age of the copy, and when it had that age.
    age: Option<(Duration, Instant)>,
    /// The bytes of garbage, and when they were counted.
    count: Option<(u64, Instant)>,
    /// The held bytes at which the root service would last have let the hold yield, and when that was.
    asked: Option<(u64, Instant)>,
}

impl CopyHold {
    /// The longest that a copy holds a deleted blob: twice the longest interval between two copies.
    pub const AGE_MAX: Duration = Duration::from_hours(2);

    /// Whether a drive of `total` bytes, of which so many are free, needs the space of garbage of `held_bytes`.
    pub fn yields(free: u64, total: u64, held_bytes: u64) -> bool {
        yielding_bytes(free, total).is_some_and(|bytes| held_bytes >= bytes)
    }

    /// The copy has this `age` now, and grows older from here. [`Duration::MAX`] stands for an unknown age; `None` ends the hold.
    pub fn set(&self, age: Option<Duration>) {
        self.state().age = age.map(|age| (age, now()));
    }

    /// If a drive is nearly full, the held bytes at which the hold yields. A count for [`note_count`](Self::note_count) may stop there.
    pub fn wanted_count(&self) -> Option<u64> {
        self.state().asked.filter(|(_, asked)| since(*asked) < COUNT_LASTS).map(|(bytes, _)| bytes)
    }

    pub fn note_count(&self, held_bytes: u64) {
        self.state().count = Some((held_bytes, now()));
    }

    /// By how much the hold delays collection, given the free and total bytes of each open drive that writes need.
    pub(crate) fn delay(&self, drives: impl Iterator<Item = (u64, u64)>) -> Duration {
        let mut state = self.state();
        let Some((age, at)) = state.age else { return Duration::ZERO };
        // The hold stays until there is a count: what is collected meanwhile would be gone for good.
        let held_bytes = state.count.filter(|(_, counted)| since(*counted) < COUNT_LASTS).map_or(0, |(bytes, _)| bytes);
        if let Some(enough_bytes) = drives.filter_map(|(free, total)| yielding_bytes(free, total)).min() {
            state.asked = Some((enough_bytes, now()));
            if held_bytes >= enough_bytes {
                return Duration::ZERO;
            }
        }
        age.saturating_add(since(at)).min(Self::AGE_MAX)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no holder panics")
    }
}

/// The held bytes from which on a drive needs their space. `None` unless it is nearly full.
fn yielding_bytes(free: u64, total: u64) -> Option<u64> {
    if !takes_slots(free, total) {
        return Some(0);
    }
    // A fast client fills what a large drive has left once it is short before the collector has made a round.
    (free < total / 10 || is_short(free, total)).then(|| room_for_large_shards(free, total) / ROOM_PARTS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hold_yields_on_a_full_drive_and_on_a_nearly_full_one_whose_room_it_would_add_to() {
        let yields = |free_mib: u64, held_mib: u64| CopyHold::yields(free_mib << 20, 1 << 40, held_mib << 20);
        assert!(!yields(200_000, 500_000));
        // Under a tenth is free.
        assert_eq!([yields(50_000, 1000), yields(50_000, 20_000)], [false, true]);
        // The drive is short, with room for 288 MiB.
        assert_eq!([yields(600, 71), yields(600, 72)], [false, true]);
        assert!(yields(300, 0));
    }
}
