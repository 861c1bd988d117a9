//! Second strikes: many bugs need a fault in a narrow window, which a run has shown by reaching a waypoint. A sweep of the swarm
//! chooses such waypoints itself. `cargo sim strike` tries those of one run.

mod branch;

pub(crate) use branch::{BLOWS, Branch, early_end};
pub(crate) use sim_base::passages::{self, SECOND_STRIKE};
