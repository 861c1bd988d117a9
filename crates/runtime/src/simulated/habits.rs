//! The behaviour of a simulated drive without faults: its latencies, and when the kernel writes back unsynced data.
//!
//! Invariant: each drive draws these from its own random stream, and needs no timer. A drive without habits draws nothing.

use rand::{Rng, RngExt};
use rand_chacha::ChaCha12Rng;
use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};

/// A drive's own pace, in percent of the usual times.
const PACES: [u32; 5] = [25, 50, 100, 100, 200];
/// The longest stalls, and by how much the shortest are shorter.
const SYNC_STALL_MAX: Duration = Duration::from_millis(500);
const READ_STALL_MAX: Duration = Duration::from_millis(50);
const STALLS_APART: f64 = 100.0;
/// One stall in this many is a period in which every operation is slow.
const SLOW_WHILES: u32 = 4;
const SLOWER: u32 = 10;
/// The system looks for what it could write after so many milliseconds.
const WRITE_BACK_MS: std::ops::Range<u64> = 2_000..20_000;
/// One write in this many is written back at once.
const AT_ONCE_EVERY: u32 = 8;

/// What a drive is like. By default the same operation takes the same time, always, and only syncs write.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Habits {
    /// On average one read or sync in this many stalls, and all latencies vary. 0 disables both.
    pub stall_every: u32,
    pub write_back: WriteBack,
}

/// When the system writes by itself what was not synced, in any order.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WriteBack {
    #[default]
    Never,
    /// After some seconds.
    Later,
    /// Some of it also at once.
    AtOnceInPart,
}

/// What an operation is, for its cost, its faults and the event hash.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Read,
    Write,
    Sync,
    /// Reads names or lengths.
    Look,
    /// Changes names or lengths.
    Alter,
}

/// The habits of a drive, and how far it has come with them.
pub(super) struct HabitState {
    habits: Habits,
    random: ChaCha12Rng,
    /// In percent.
    pace: u32,
    /// Reads and syncs until the next stall.
    calm: u32,
    slow_until: Option<Instant>,
    write_back_at: Option<Instant>,
}

impl HabitState {
    pub(super) fn new(habits: Habits, mut random: ChaCha12Rng) -> HabitState {
        let pace = PACES[random.random_range(0..PACES.len())];
        let calm = until_stall(habits.stall_every, &mut random);
        HabitState { habits, random, pace, calm, slow_until: None, write_back_at: None }
    }

    /// The latency of an operation that normally takes `usual`.
    pub(super) fn time_of(&mut self, kind: Kind, usual: Duration, now: Instant) -> Duration {
        if self.habits.stall_every == 0 {
            return usual;
        }
        // From half as long to twice.
        let mut took = usual * (self.pace * (50 + self.random.next_u32() % 151)) / 10_000;
        if self.slow_until.is_some_and(|until| now < until) {
            took *= SLOWER;
        }
        let stall_max = match kind {
            Kind::Sync => SYNC_STALL_MAX,
            Kind::Read => READ_STALL_MAX,
            Kind::Write | Kind::Look | Kind::Alter => return took,
        };
        self.calm -= 1;
        if self.calm > 0 {
            return took;
        }
        self.calm = until_stall(self.habits.stall_every, &mut self.random);
        if self.random.random_ratio(1, SLOW_WHILES) {
            self.slow_until = Some(now + Duration::from_millis(self.random.random_range(500..1500)));
            return took;
        }
        // Every magnitude alike.
        took + stall_max.div_f64(STALLS_APART.powf(self.random.random()))
    }

    /// Whether the system writes back now. It is asked at each operation and before a loss of power.
    pub(super) fn writes_back(&mut self, now: Instant) -> Option<&mut ChaCha12Rng> {
        if self.habits.write_back == WriteBack::Never || self.write_back_at.is_some_and(|at| now < at) {
            return None;
        }
        let next = now + Duration::from_millis(self.random.random_range(WRITE_BACK_MS));
        // Nothing is old enough at the first operation.
        self.write_back_at.replace(next).map(|_| &mut self.random)
    }

    /// Whether the system takes up at once what was written now.
    pub(super) fn writes_at_once(&mut self) -> Option<&mut ChaCha12Rng> {
        let at_once = self.habits.write_back == WriteBack::AtOnceInPart && self.random.random_ratio(1, AT_ONCE_EVERY);
        at_once.then_some(&mut self.random)
    }
}

fn until_stall(every: u32, random: &mut ChaCha12Rng) -> u32 {
    random.random_range(1..=every.saturating_mul(2).max(1))
}
