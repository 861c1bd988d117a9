//! Shares the time of one drive between fills and everything else.
//!
//! A pace for the whole node leaves most of its drives idle. So the *pieces* of fills, a read or write of a few MiB each, take turns on
//! each drive. After a piece the drive *rests*: it serves other work until it is idle, but for at most twice as long as the piece took.
//! Requests do nothing for this. The piece that is next looks at the drive.
//!
//! Always holds: fills get a drive's idle time, and at least a third of all its time. No piece waits for longer than [`WAIT_MAX`].

use crate::Pace;
use drive::{Drive, STEP_BYTES_MAX};
use runtime::sync::{Mutex, OwnedMutexGuard};
use runtime::time::{Instant, now, since, sleep, timeout};
use std::sync::Arc;
use std::time::Duration;

/// A rest lasts at most so many times as long as its piece.
const REST_FACTOR: u32 = 2;
/// And at most this long: a piece may have hung.
const REST_MAX: Duration = Duration::from_secs(2);
/// The drive is looked at about so often in a rest, with at least this pause.
const LOOKS: u32 = 32;
const LOOK_MIN: Duration = Duration::from_millis(1);
/// The longest wait for a turn. A piece that struggles with bad sectors must not hold up the rescue of the drive's other slots.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// A piece beside clients that leave the drive idle at times. It delays them by 35 ms on a hard disk, of which the seek is a quarter.
const SHARED_PIECE_BYTES: usize = 4 << 20;
/// A drive counts as saturated for so long after a rest in which it was never idle.
const SATURATED_FOR: Duration = Duration::from_millis(100);

/// Gives the pieces on one drive their turns, in the order of their arrival.
#[derive(Clone, Default)]
pub(crate) struct DrivePace(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    rest_until: Option<Instant>,
    saturated_until: Option<Instant>,
}

/// A piece of a fill has its drive until this is dropped.
pub struct DriveTurn {
    /// With the beginning of the piece. `None` if it runs out of turn.
    held: Option<(OwnedMutexGuard<State>, Instant)>,
}

impl DrivePace {
    /// Wait until a piece may begin on `drive`. Also returns about how many bytes it should take.
    pub(crate) async fn turn(&self, drive: &Drive, node_pace: &Pace) -> (DriveTurn, usize) {
        let waiting = async {
            let mut state = self.0.clone().lock_owned().await;
            state.rest(drive).await;
            state
        };
        let Ok(state) = timeout(WAIT_MAX, waiting).await else { return DriveTurn::out_of_turn() };
        let is_saturated = state.saturated_until.is_some_and(|until| now() < until);
        // The node's pace knows what its clients hardly notice, and sets no limit without any.
        let bytes = node_pace.piece_bytes().clamp(if is_saturated { 1 } else { SHARED_PIECE_BYTES }, STEP_BYTES_MAX);
        (DriveTurn { held: Some((state, now())) }, bytes)
    }
}

impl State {
    async fn rest(&mut self, drive: &Drive) {
        let Some(until) = self.rest_until else { return };
        let pause = (until.saturating_duration_since(now()) / LOOKS).max(LOOK_MIN);
        let mut was_busy = false;
        while now() < until {
            let is_busy = is_busy(drive);
            // A client that was just served gets one pause to send its next request.
            if !is_busy && !was_busy {
                return;
            }
            was_busy = is_busy;
            sleep(pause).await;
        }
        if was_busy {
            self.saturated_until = Some(now() + SATURATED_FOR);
        }
    }
}

/// The admission shows requests for shards, also those that wait for a thread. The timer shows the metadata's calls too.
fn is_busy(drive: &Drive) -> bool {
    drive.held_bytes() > 0 || drive.disk().timer().is_some_and(|timer| !timer.is_idle())
}

impl DriveTurn {
    /// For a piece whose drive hangs or is gone.
    pub(crate) fn out_of_turn() -> (DriveTurn, usize) {
        (DriveTurn { held: None }, SHARED_PIECE_BYTES)
    }
}

impl Drop for DriveTurn {
    fn drop(&mut self) {
        if let Some((state, begun)) = &mut self.held {
            state.rest_until = Some(now() + (since(*begun) * REST_FACTOR).min(REST_MAX));
        }
    }
}
