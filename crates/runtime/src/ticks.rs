//! The time scale of stalls, which drives and connections share. Callers find it in `rpc::flow`.

use std::time::Duration;

use crate::time::sleep;

/// The step in which stalls are counted and reported.
pub const TICK: Duration = Duration::from_millis(250);
/// A target that has stood still for this long is stalled: use another one, if there is one.
pub const STALLED_AFTER: Duration = Duration::from_secs(1);
/// The longest wait without a working target or leader.
pub const STALL_MAX: Duration = Duration::from_secs(5);
/// Between two looks at a stall that is about to reach its limit.
const CLOSE_LOOK: Duration = Duration::from_millis(50);

/// Ends when `stall` reaches `limit`. It is given the sum of the pauses so far.
pub(crate) async fn await_stall(limit: Duration, stall: impl Fn(Duration) -> Duration) {
    let (mut waited, mut pause) = (Duration::ZERO, TICK);
    loop {
        sleep(pause).await;
        waited += pause;
        pause = match limit.saturating_sub(stall(waited)) {
            Duration::ZERO => return,
            left if left <= TICK => CLOSE_LOOK,
            _ => TICK,
        };
    }
}
