//! Tracks whether the peer of a connection is alive.
//!
//! Invariant: after a write, the peer owes an answer until bytes arrive from it. This holds even if every caller has given up.

use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use crate::sync::Notify;
use crate::ticks::TICK;
use crate::time::{Instant, now, since};

/// No answer is owed.
const NOTHING: u64 = u64::MAX;
/// So many bytes may keep a ping waiting on a slow link. One TLS record.
const INFLOW_BYTES: usize = 16 << 10;

/// When a connection last showed life (bytes came in, or a full socket drained), and since when it owes an answer.
#[derive(Debug)]
pub(crate) struct Liveness {
    start: Instant,
    last_ms: AtomicU64,
    unanswered_since_ms: AtomicU64,
    /// Ticks without bytes, from that of a ping on.
    quiet_ticks: AtomicU32,
    /// Bytes that came in since [`Liveness::forget_inflow`].
    inflow_bytes: AtomicUsize,
    inflow: Notify,
}

impl Liveness {
    pub(super) fn new() -> Liveness {
        Liveness {
            start: now(),
            last_ms: AtomicU64::new(0),
            unanswered_since_ms: AtomicU64::new(NOTHING),
            quiet_ticks: AtomicU32::new(0),
            inflow_bytes: AtomicUsize::new(0),
            inflow: Notify::new(),
        }
    }

    /// It lives, though the peer may not have said anything.
    pub(super) fn touch(&self) {
        self.last_ms.store(self.age_ms(), Ordering::Relaxed);
    }

    /// Bytes came in.
    pub(super) fn hear(&self, bytes: usize) {
        self.touch();
        self.unanswered_since_ms.store(NOTHING, Ordering::Relaxed);
        self.quiet_ticks.store(0, Ordering::Relaxed);
        let before = self.inflow_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before < INFLOW_BYTES && before + bytes >= INFLOW_BYTES {
            self.inflow.notify_one();
        }
    }

    /// Waits until many bytes have come in since [`Liveness::forget_inflow`].
    pub(super) async fn await_inflow(&self) {
        while self.inflow_bytes.load(Ordering::Relaxed) < INFLOW_BYTES {
            self.inflow.notified().await;
        }
    }

    pub(super) fn forget_inflow(&self) {
        self.inflow_bytes.store(0, Ordering::Relaxed);
    }

    /// A tick has passed; `pings` if a ping is queued with it.
    pub(super) fn count_tick(&self, pings: bool) {
        if pings || self.quiet_ticks.load(Ordering::Relaxed) > 0 {
            self.quiet_ticks.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// For how long no byte has followed a ping.
    pub(super) fn stall(&self) -> Duration {
        TICK * self.quiet_ticks.load(Ordering::Relaxed).saturating_sub(1)
    }

    /// Something is being written that the peer must answer.
    pub(super) fn ask(&self) {
        if self.unanswered_since_ms.load(Ordering::Relaxed) == NOTHING {
            self.unanswered_since_ms.store(self.age_ms(), Ordering::Relaxed);
        }
    }

    /// How long there has been no sign of life.
    pub(super) fn silence(&self) -> Duration {
        self.after_ms(self.last_ms.load(Ordering::Relaxed))
    }

    /// How long an answer has been owed without any sign of life. None: none is owed.
    pub(super) fn unanswered(&self) -> Option<Duration> {
        let asked_ms = self.unanswered_since_ms.load(Ordering::Relaxed);
        // A large frame takes its time: while the socket drains, the peer takes it in.
        (asked_ms != NOTHING).then(|| self.after_ms(asked_ms.max(self.last_ms.load(Ordering::Relaxed))))
    }

    fn age_ms(&self) -> u64 {
        since(self.start).as_millis() as u64
    }

    fn after_ms(&self, ms: u64) -> Duration {
        since(self.start).saturating_sub(Duration::from_millis(ms))
    }
}
