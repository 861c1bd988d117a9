//! The drill of a split's handover. Three machines have one drive each, so each drive has a voter of the root group, a voter of the parent,
//! and a learner that becomes a voter of the child. Power fails at one operation of a drive, counted from the moment at which the child is
//! forking. The seed names the operation and the victim, and the full suite tries them all. All judges of a run apply.

use jepsen_like::violation::Violation;
use runtime::side;
use sim::drill::{HANDOVER_OPERATIONS, HANDOVER_VICTIMS};
use sim::nemesis::NumberedCut;
use sim::plan::{Knobs, Plan, SPLIT_LIMIT};
use sim::timeline::Watch;

/// The parent's leader, one of its followers, and all machines at once: a target, and how many nodes further the victim is.
const VICTIMS: [(&str, usize); HANDOVER_VICTIMS as usize] = [("the node there", 0), ("the node there", 1), ("all nodes", 0)];

pub(crate) async fn run(seed: u64) -> Vec<Violation> {
    let (operation, (target, nodes_further)) = (seed / HANDOVER_VICTIMS % HANDOVER_OPERATIONS, VICTIMS[(seed % HANDOVER_VICTIMS) as usize]);
    let mut plan = Plan::draw("handover", &scenario(target), seed).expect("the drill writes a sound scenario");
    // Under the same knobs, a handover has about the same operations in every seed.
    let (small_limits, skipped_phases) = ([SPLIT_LIMIT.to_owned()].into(), plan.knobs.skipped_phases.clone());
    plan.knobs = Knobs { partitions: 1, latency_us: (100, 1_000), small_limits, skipped_phases, ..Knobs::usual(&plan.shape) };
    side::shrink_limits(plan.knobs.small_limits.clone());

    let (cut, mut recorded) = (NumberedCut::set(operation, nodes_further), side::arm_waypoint("split-outcome-recorded", 1));
    let mut came_after_the_handover = false;
    let watching = async {
        recorded.reached().await;
        came_after_the_handover = !cut.has_struck();
        std::future::pending::<()>().await;
    };
    let mut found = runtime::select! {
        report = sim::run::run(plan, Watch::off()) => report.violations,
        () = watching => unreachable!("it never ends"),
    };
    if !cut.has_struck() {
        found.push(Violation::new("handover-is-cut", "no drive has reached that operation".to_owned()));
    } else if operation == HANDOVER_OPERATIONS - 1 && !came_after_the_handover {
        found.push(Violation::new("handover-is-cut", "a handover has more operations: raise HANDOVER_OPERATIONS".to_owned()));
    }
    found.iter_mut().for_each(|one| one.text = format!("operation {operation} of {target} + {nodes_further}: {}", one.text));
    found
}

fn scenario(target: &str) -> String {
    format!(
        r#"# Claim: power may fail at any operation of a drive while a partition hands keys to its child.
invariants = ["I1", "I2", "I3", "I14"]
runs_on = ["sim"]
skip = ["guarded", "callers", "repair", "tidiness", "calm", "space"]

[cluster]
zones = 3
nodes_per_zone = 1
drives_per_node = 1
scheme = "replicas(3)"

[[workload]]
kind = "put-get-delete"
clients = 1
keys = 40
object_bytes = "2..3KiB"
pause = "100ms"
# A drawn lull would put the split off until the fault no longer waits for it.
lull = "1ms..2ms"
until = "12s"

[[workload]]
kind = "list"
clients = 1
keys = 20
object_bytes = "2..3KiB"
pause = "300ms"
until = "12s"

[[nemesis]]
on = "split-forking"
during = "0s..12s"
fault = "power-cut-mid-write"
target = "{target}"
lasts = "300ms..2s"
always = true

[expect]
reads = "linearizable"
listings = "complete"
acknowledged = "never lost"
"#
    )
}
