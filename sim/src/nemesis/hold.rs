//! Holds one task at a [step](sim_base::steps) while the rest of the cluster goes on. A job that is held at a call has decided, and then
//! acts on a state that other jobs have changed meanwhile.

use crate::plan::{Moment, PlannedFault};
use runtime::time::sleep;
use sim_base::steps;
use std::time::Duration;

/// A hold is divided into so many parts. Other jobs have finished if they have acted, and then rest for a whole part.
const PARTS: u32 = 5;

/// Whether `planned` strikes at a step.
pub(super) fn is_at_step(planned: &PlannedFault) -> bool {
    matches!(&planned.when, Moment::Reached { waypoint, .. } if steps::is_step(waypoint))
}

/// Returns when the other jobs have finished, or after `longest`. The result is the number of their acts meanwhile.
pub(super) async fn let_others_finish(longest: Duration) -> u64 {
    let first = steps::acts();
    for _ in 0..PARTS {
        let before = steps::acts();
        sleep(longest / PARTS).await;
        if before > first && steps::acts() == before {
            break;
        }
    }
    steps::acts() - first
}
