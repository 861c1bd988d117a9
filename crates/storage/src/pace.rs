//! Paces background work by the latency of client requests.
//!
//! Scrubs, copies of blobs and single reads for repair run in small pieces. Each waits for its turn here, unless no client came
//! for a second. On average `load` pieces run at once: above 1 they overlap, below 1 each is followed by a rest.
//!
//! At the end of each [`PERIOD`] no piece starts for a moment. Requests that meet no piece give the baseline. It is compared with all
//! requests since background work began: one that meets a piece may be slow at any load, and the load decides how many do. The load
//! rises while their p99 is below [`SLOWER`] times the baseline, and falls otherwise. So no hardware speed has to be known, or measured
//! at startup, when it would be wrong.
//!
//! Always holds: the load is never below [`LOAD_MIN`], and no piece waits for longer than [`WAIT_MAX`].

use crate::latency_histogram::LatencyHistogram;
use protocol::DriveId;
use runtime::sync::{Mutex as Door, Notify};
use runtime::time::{Instant, now, sleep, timeout};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

/// How much slower the slowest requests may become: less than the double that is promised, as measurements lag behind.
const SLOWER: f64 = 1.5;
/// Bounds of the load, and what it begins with.
const LOAD_MIN: f64 = 1.0 / 3.0;
const LOAD_MAX: f64 = 16.0;
const LOAD_FIRST: f64 = 0.5;
/// Bytes that a piece writes and syncs at a load of 1.
const WRITE_BYTES: f64 = (1 << 20) as f64;
/// What a hard disk reads or writes in a microsecond.
const DISK_BYTES_PER_US: f64 = 150.0;
/// Most drives that share a turn.
const SHARING_MAX: usize = 16;
/// How far the load changes in a second: down at once, up with care.
const FALL_MAX: f64 = 0.6;
const RISE_MAX: f64 = 1.15;
/// And where too little is measured to say anything, up to one piece at a time.
const RISE_UNSEEN: f64 = 1.05;
/// What takes longer says more of the client, or of a drive that fails, than of what else this node does.
const COUNTED_MAX: Duration = Duration::from_secs(1);
/// Without any request for so long there are no clients.
const CLIENTS_STAY: Duration = Duration::from_secs(1);
/// For so long after a piece there is background work still, though it rests.
const WORK_STAYS: Duration = Duration::from_secs(5);
/// In each period no piece begins for this time.
const PERIOD: Duration = Duration::from_secs(2);
const QUIET: Duration = Duration::from_millis(250);
/// A request came to a node that was left alone if the last piece ended so long before it, and the next one began so long after.
const APART: Duration = Duration::from_millis(40);
/// Stretches without any piece that are remembered: requests that came then may end later.
const ALONE_MAX: usize = 16;
/// A piece that takes longer holds up no others: its drive may hang for ever.
const PIECE_MAX: Duration = Duration::from_secs(2);
/// The longest wait for a turn: a node that reads for another has a deadline.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// How long a wait lasts before it is reckoned again.
const RECHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Requests of a kind without which nothing is said of it, and how many must have taken longer than what is compared.
const ENOUGH: f32 = 20.0;
const ABOVE: f32 = 4.0;
/// What is left after a second of what was measured: alone, where there is little of it, and beside background work.
const ALONE_FADES: f32 = 0.97;
const BESIDE_FADES: f32 = 0.8;

/// Requests whose times can be compared with each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Of a shard, by a gateway.
    Read,
    Append,
    /// Of S3, at the gateway of this node: it waits for metadata, too.
    Asked,
    Changed,
}

const KINDS: usize = 4;

/// Gives pieces of background work their turns.
pub struct Pace {
    state: Mutex<State>,
    /// Pieces that wait for a turn stand in line here; only the first one reckons.
    door: Door<()>,
    ended: Notify,
    /// The latest turn that drives may share, and those that have had their part in it.
    shared: Mutex<(Weak<Turn>, Vec<DriveId>)>,
    sharing: Notify,
}

/// A piece of background work is under way until this is dropped.
pub struct Turn {
    pace: Arc<Pace>,
    begun: Instant,
}

impl Pace {
    pub(crate) fn new() -> Arc<Pace> {
        let pace = Arc::new(Pace {
            state: Mutex::new(State::new(now())),
            door: Door::new(()),
            ended: Notify::new(),
            shared: Mutex::default(),
            sharing: Notify::new(),
        });
        runtime::counter::register("turns of background work", &pace, |pace| pace.state().under_way.len());
        pace
    }

    /// Wait until a piece of background work may begin. What it does must not wait for another turn.
    pub async fn turn(self: &Arc<Pace>) -> Turn {
        // None goes past those that wait.
        let at_once = self.door.try_lock().ok().and_then(|_first| self.state().try_begin(now()));
        let begun = match at_once {
            Some(begun) => begun,
            None => timeout(WAIT_MAX, self.wait()).await.unwrap_or_else(|_| {
                runtime::probe!("background work waited for its turn in vain");
                self.state().begin(now())
            }),
        };
        Turn { pace: self.clone(), begun }
    }

    /// As [`turn`](Self::turn), for a piece that reads or writes one drive in a row, and about how many bytes it should take. Pieces on
    /// different drives share a turn: a request waits for the slowest of its drives, so together they delay it no more than one does.
    pub async fn turn_on(self: &Arc<Pace>, drive: DriveId) -> (Arc<Turn>, usize) {
        let turn = runtime::select! {
            turn = self.join(drive) => turn,
            turn = self.turn() => {
                let turn = Arc::new(turn);
                *self.shared.lock().expect("nothing panics under this lock") = (Arc::downgrade(&turn), vec![drive]);
                self.sharing.notify_waiters();
                turn
            }
        };
        (turn, self.piece_bytes())
    }

    /// About how many bytes of one drive a piece may take in a row without clients noticing. Unlimited without clients.
    pub(crate) fn piece_bytes(&self) -> usize {
        self.state().piece_bytes(now())
    }

    /// Wait for a turn of other drives that this one can share.
    async fn join(&self, drive: DriveId) -> Arc<Turn> {
        loop {
            let begun = self.sharing.notified();
            {
                let (turn, drives) = &mut *self.shared.lock().expect("nothing panics under this lock");
                if let Some(turn) = turn.upgrade().filter(|_| drives.len() < SHARING_MAX && !drives.contains(&drive)) {
                    drives.push(drive);
                    return turn;
                }
            }
            begun.await;
        }
    }

    /// Returns when the piece has begun.
    async fn wait(&self) -> Instant {
        let _first = self.door.lock().await;
        loop {
            if let Some(begun) = self.state().try_begin(now()) {
                return begun;
            }
            let rest = self.state().rest(now());
            // Cut short when a piece ends, after which there may be room for another.
            _ = timeout(rest.clamp(Duration::from_millis(1), RECHECK_INTERVAL), self.ended.notified()).await;
        }
    }

    /// About how many bytes one piece should write and sync now. A client's sync on the same drive waits for all of them, and no rest
    /// between pieces shortens that wait. Unlimited without clients.
    pub fn write_bytes(&self) -> usize {
        self.state().write_bytes(now())
    }

    /// Rest after work that took so long, as if it had been a piece: for what mostly waits for others.
    pub async fn rest(&self, took: Duration) {
        let rest = self.state().rest_after(now(), took);
        if !rest.is_zero() {
            sleep(rest).await;
        }
    }

    /// A request of a client that began then has been answered.
    pub fn note(&self, kind: Kind, begun: Instant) {
        self.state().note(kind, begun, now());
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.pace.state().end(self.begun, now());
        self.pace.ended.notify_one();
    }
}

/// All that decides: given the time, it reads no clock.
struct State {
    load: f64,
    /// Periods are counted from here.
    origin: Instant,
    last_request: Option<Instant>,
    /// When each piece began that is under way.
    under_way: Vec<Instant>,
    /// When the last piece ended.
    last_piece: Option<Instant>,
    /// Until then all that was done is paid for with rest.
    paid: Instant,
    /// Stretches in which requests came to a node that was left alone.
    alone: VecDeque<(Instant, Instant)>,
    seen: [RequestLatencies; KINDS],
    reckoned: Instant,
}

/// What requests of a kind took.
#[derive(Default)]
struct RequestLatencies {
    alone: LatencyHistogram,
    /// All since there is background work.
    beside: LatencyHistogram,
}

impl State {
    fn new(now: Instant) -> State {
        State {
            load: LOAD_FIRST,
            origin: now,
            last_request: None,
            under_way: Vec::new(),
            last_piece: None,
            paid: now,
            alone: VecDeque::new(),
            seen: Default::default(),
            reckoned: now,
        }
    }

    fn has_clients(&self, now: Instant) -> bool {
        self.last_request.is_some_and(|last| now.saturating_duration_since(last) < CLIENTS_STAY)
    }

    fn write_bytes(&self, now: Instant) -> usize {
        if self.has_clients(now) { (WRITE_BYTES * self.load) as usize } else { usize::MAX }
    }

    /// Where requests are slow anyway, a piece may last as long as they may be delayed. Smaller ones would spend a hard disk on seeks.
    fn piece_bytes(&self, now: Instant) -> usize {
        let known = self.seen.iter().map(|seen| &seen.alone).filter(|alone| alone.count() >= ENOUGH);
        let slow_us = known.map(|alone| alone.exceeded_by((ABOVE / alone.count()).max(0.01))).min_by(f32::total_cmp);
        let unnoticed = f64::from(slow_us.unwrap_or(0.0)) * (SLOWER - 1.0) * DISK_BYTES_PER_US;
        self.write_bytes(now).max((unnoticed as usize).min(drive::STEP_BYTES_MAX))
    }

    /// Pieces under way.
    fn running(&self, now: Instant) -> usize {
        self.under_way.iter().filter(|begun| now.saturating_duration_since(**begun) < PIECE_MAX).count()
    }

    fn has_work(&self, now: Instant) -> bool {
        let rests = self.last_piece.is_some_and(|last| now.saturating_duration_since(last) < WORK_STAYS);
        self.running(now) > 0 || rests
    }

    /// Begin a piece if it may be now; returns when it began.
    fn try_begin(&mut self, now: Instant) -> Option<Instant> {
        self.reckon(now);
        let may = !self.has_clients(now) || ((self.running(now) as f64) < self.load.max(1.0) && self.rest(now).is_zero());
        may.then(|| self.begin(now))
    }

    fn begin(&mut self, now: Instant) -> Instant {
        if let Some(last) = self.last_piece
            && self.running(now) == 0
            && now.saturating_duration_since(last) > 2 * APART
        {
            self.alone.truncate(ALONE_MAX - 1);
            self.alone.push_front((last + APART, now - APART));
        }
        self.under_way.push(now);
        now
    }

    /// A piece that began then has ended.
    fn end(&mut self, begun: Instant, now: Instant) {
        if let Some(at) = self.under_way.iter().position(|other| *other == begun) {
            self.under_way.swap_remove(at);
        }
        self.last_piece = Some(now);
        if now.saturating_duration_since(begun) >= PIECE_MAX {
            // It waited for a drive that hangs: the others need no rest for that.
            return;
        }
        self.paid = match self.has_clients(now) {
            true => (self.paid.max(begun) + now.saturating_duration_since(begun).div_f64(self.load)).min(now + WAIT_MAX),
            false => now,
        };
    }

    /// How long nothing may begin, as far as is known.
    fn rest(&self, now: Instant) -> Duration {
        let phase = Duration::from_nanos((now.saturating_duration_since(self.origin).as_nanos() % PERIOD.as_nanos()) as u64);
        let quiet = if phase >= PERIOD - QUIET { PERIOD - phase } else { Duration::ZERO };
        quiet.max(self.paid.saturating_duration_since(now))
    }

    fn rest_after(&self, now: Instant, took: Duration) -> Duration {
        match self.has_clients(now) {
            true => took.mul_f64((1.0 / self.load - 1.0).max(0.0)).min(WAIT_MAX),
            false => Duration::ZERO,
        }
    }

    fn note(&mut self, kind: Kind, begun: Instant, now: Instant) {
        self.last_request = Some(now);
        let took = now.saturating_duration_since(begun);
        if took > COUNTED_MAX {
            return self.reckon(now);
        }
        let (has_work, was_alone) = (self.has_work(now), self.was_alone(begun, now));
        let seen = &mut self.seen[kind as usize];
        if was_alone {
            seen.alone.note(took);
        }
        if has_work {
            seen.beside.note(took);
        }
        self.reckon(now);
    }

    /// Whether there was no piece about this time.
    fn was_alone(&self, then: Instant, now: Instant) -> bool {
        let is_still = self.running(now) == 0 && self.last_piece.is_none_or(|last| then >= last + APART);
        is_still || self.alone.iter().any(|(from, to)| (*from..=*to).contains(&then))
    }

    /// Once a second, let the load follow.
    fn reckon(&mut self, now: Instant) {
        let seconds = now.saturating_duration_since(self.reckoned).as_secs();
        if seconds == 0 {
            return;
        }
        self.reckoned = now;
        if self.has_work(now) {
            self.load = match self.slower() {
                Some(slower) => (self.load * (SLOWER / slower).clamp(FALL_MAX, RISE_MAX)).clamp(LOAD_MIN, LOAD_MAX),
                None => self.load.max((self.load * RISE_UNSEEN).min(1.0)),
            };
        }
        let seconds = i32::try_from(seconds.min(60)).expect("at most 60");
        for seen in &mut self.seen {
            seen.alone.fade(ALONE_FADES.powi(seconds));
            seen.beside.fade(BESIDE_FADES.powi(seconds));
        }
    }

    /// How many times as long the slowest requests take as when the node is left alone, of the kind that suffers most.
    fn slower(&self) -> Option<f64> {
        let of_kind = |seen: &RequestLatencies| {
            let fewest = seen.alone.count().min(seen.beside.count());
            // The p99, or the highest percentile that so few of them tell.
            let share = (ABOVE / fewest).max(0.01);
            (fewest >= ENOUGH).then(|| f64::from(seen.beside.exceeded_by(share) / seen.alone.exceeded_by(share).max(1.0)))
        };
        self.seen.iter().filter_map(of_kind).max_by(f64::total_cmp).map(|slower| slower.max(0.1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quickcheck::quickcheck;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn writes_are_cut_to_the_load_only_while_there_are_clients() {
        let origin = now();
        let mut state = State::new(origin);
        state.note(Kind::Append, origin, origin);
        assert_eq!(state.write_bytes(origin), 512 << 10);
        state.load = LOAD_MAX;
        assert_eq!(state.write_bytes(origin), 16 << 20);
        assert_eq!(state.write_bytes(origin + CLIENTS_STAY), usize::MAX);
    }

    #[test]
    fn pieces_are_larger_where_all_kinds_of_requests_are_slow_anyway() {
        let origin = now();
        let mut state = State::new(origin);
        (0..50).for_each(|_| state.note(Kind::Append, origin, origin + ms(40)));
        assert!((2_700_000..3_300_000).contains(&state.piece_bytes(origin)));
        (0..50).for_each(|_| state.note(Kind::Read, origin, origin + ms(1)));
        assert_eq!(state.piece_bytes(origin), state.write_bytes(origin));
    }

    /// A node on which pieces of `piece` ms always wait for their turn, and a request comes each millisecond: how long it takes is told by the number of pieces under way.
    /// Returns the share of the time with a piece under way in the last third, and how many times slower the p99 of requests was there than without pieces.
    fn live(piece: u64, takes: impl Fn(usize, u64) -> u64) -> (f64, f64) {
        let (origin, all) = (now(), 90_000);
        let (mut state, mut pieces, mut requests) = (State::new(origin), Vec::new(), VecDeque::new());
        let (mut busy, mut took) = (0, Vec::new());
        for at in 0..all {
            let now = origin + ms(at);
            pieces.retain(|end: &u64| {
                if *end <= at {
                    state.end(origin + ms(end - piece), now);
                }
                *end > at
            });
            while pieces.len() < 64 && state.try_begin(now).is_some() {
                pieces.push(at + piece);
            }
            let takes = takes(pieces.len(), at);
            requests.push_back((at, at + takes));
            requests.retain(|(begun, end)| {
                if *end <= at {
                    state.note(Kind::Read, origin + ms(*begun), now);
                }
                *end > at
            });
            if at > all * 2 / 3 {
                busy += u64::from(!pieces.is_empty());
                took.push(takes);
            }
        }
        took.sort_unstable();
        let mut alone: Vec<u64> = (0..all).map(self::alone).collect();
        alone.sort_unstable();
        let p99 = |all: &[u64]| all[all.len() * 99 / 100] as f64;
        (busy as f64 / (all as f64 / 3.0), p99(&took) / p99(&alone))
    }

    /// What a request takes when nothing else goes on: 4 to 20 ms.
    fn alone(at: u64) -> u64 {
        4 + at * 7919 % 17
    }

    #[test]
    fn work_that_disturbs_nobody_goes_on_all_the_time_but_for_the_quiet() {
        let (busy, slower) = live(10, |_, at| alone(at));
        assert!(busy > 0.8 && slower < 1.1, "{busy} {slower}");
    }

    #[test]
    fn work_that_disturbs_by_its_amount_is_done_in_the_amount_that_clients_hardly_see() {
        let (busy, slower) = live(10, |pieces, at| alone(at) * (4 + pieces as u64) / 4);
        assert!(busy > 0.5 && slower < 2.0, "{busy} {slower}");
    }

    #[test]
    fn work_that_disturbs_badly_is_held_back_and_does_not_starve() {
        let (busy, slower) = live(10, |pieces, at| alone(at) * if pieces > 0 { 10 } else { 1 });
        assert!((0.2..0.4).contains(&busy), "{busy} {slower}");
    }

    #[test]
    fn nothing_waits_where_no_client_came_for_a_second() {
        let begun = now();
        let mut state = State::new(begun);
        state.note(Kind::Append, begun, begun);
        assert!(state.try_begin(begun + ms(1)).is_some());
        assert!(state.try_begin(begun + ms(2)).is_none(), "one at a time beside clients, to begin with");
        for at in 1001..1100 {
            assert!(state.try_begin(begun + ms(at)).is_some());
        }
        assert_eq!(state.rest_after(begun + ms(1100), ms(10)), Duration::ZERO);
    }

    quickcheck! {
        fn whatever_comes_the_load_stays_within_its_bounds(steps: Vec<(u8, u16, u16)>) -> bool {
            let mut now = now();
            let mut state = State::new(now);
            let mut begun = Vec::new();
            steps.into_iter().cycle().take(2000).all(|(what, time, took)| {
                now += ms(u64::from(time) / 50);
                match what % 4 {
                    0 => begun.extend(state.try_begin(now)),
                    1 if !begun.is_empty() => state.end(begun.remove(0), now),
                    _ => state.note([Kind::Read, Kind::Changed][usize::from(what & 1)], now - Duration::from_micros(u64::from(took)), now),
                }
                (LOAD_MIN..=LOAD_MAX).contains(&state.load) && state.under_way.len() == begun.len()
            })
        }
    }
}
