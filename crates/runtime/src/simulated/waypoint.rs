//! Waypoints: places in the code at which the simulator can hold a task and let a fault strike.
//!
//! Invariant: a waypoint that is not armed costs neither time nor a yield, so that arming one changes nothing before it is
//! reached.

use protocol::NodeId;
use std::sync::Mutex;
use tokio::sync::{mpsc, oneshot};

/// The armed waypoints.
static ARMED: Mutex<Vec<WaypointTrigger>> = Mutex::new(Vec::new());
/// Number of the next arming.
static NEXT: Mutex<u64> = Mutex::new(0);

struct WaypointTrigger {
    number: u64,
    name: String,
    /// Passages until it counts.
    left: u64,
    reached: mpsc::Sender<ReachedWaypoint>,
}

/// A waypoint that is armed until this is dropped or it was reached.
pub struct ArmedWaypoint {
    number: u64,
    reached: mpsc::Receiver<ReachedWaypoint>,
}

/// A task stands at a waypoint. It goes on when this is dropped.
pub struct ReachedWaypoint {
    /// Number of the machine that it runs on.
    machine: u64,
    callee: Option<NodeId>,
    _go: oneshot::Sender<()>,
}

/// Let the `nth` task (from 1) that passes the waypoint `name` from now on stand still there. Several armings of one
/// waypoint count each for itself.
pub fn arm_waypoint(name: &str, nth: u64) -> ArmedWaypoint {
    // One task at most is sent: an arming counts once.
    let (sender, reached) = mpsc::channel(1);
    let mut next = NEXT.lock().expect("nothing panics under this lock");
    *next += 1;
    let waiting = WaypointTrigger { number: *next, name: name.to_string(), left: nth.max(1), reached: sender };
    ARMED.lock().expect("nothing panics under this lock").push(waiting);
    ArmedWaypoint { number: *next, reached }
}

impl ArmedWaypoint {
    /// Wait until it is reached.
    pub async fn reached(&mut self) -> ReachedWaypoint {
        match self.reached.recv().await {
            Some(reached) => reached,
            // Reached before and taken by an earlier call: never again.
            None => std::future::pending().await,
        }
    }
}

impl Drop for ArmedWaypoint {
    fn drop(&mut self) {
        ARMED.lock().expect("nothing panics under this lock").retain(|waiting| waiting.number != self.number);
    }
}

impl ReachedWaypoint {
    /// Whether the task that stands here is one of `machine`.
    pub fn is_on(&self, machine: &super::Machine) -> bool {
        self.machine == machine.number()
    }

    /// The node that the task calls, if it stands at the [step](super::Step) of a call.
    pub fn callee(&self) -> Option<NodeId> {
        self.callee
    }
}

/// See [`crate::probe::waypoint`].
pub(crate) async fn waypoint(name: &'static str) {
    let_go(reach(name)).await;
}

/// See [`crate::probe::blocking_waypoint`].
pub(crate) fn blocking_waypoint(name: &'static str) {
    let held = reach(name);
    if !held.is_empty() {
        super::job::wait(let_go(held));
    }
}

pub(super) async fn let_go(held: Vec<oneshot::Receiver<()>>) {
    for wait in held {
        // An error means that it was let go.
        let _ = wait.await;
    }
}

fn reach(name: &'static str) -> Vec<oneshot::Receiver<()>> {
    assert!(crate::probe::WAYPOINTS.contains(&name), "the waypoint {name} is not in the list");
    super::probe(name);
    trigger(name, None)
}

/// Trigger the armings of this waypoint or step that are due. The task must wait for every returned receiver.
pub(super) fn trigger(name: &'static str, callee: Option<NodeId>) -> Vec<oneshot::Receiver<()>> {
    let mut held = Vec::new();
    ARMED.lock().expect("nothing panics under this lock").retain_mut(|waiting| {
        if waiting.name != name {
            return true;
        }
        waiting.left -= 1;
        if waiting.left > 0 {
            return true;
        }
        let (go, wait) = oneshot::channel();
        // If the arming was dropped, the task is not held.
        if waiting.reached.try_send(ReachedWaypoint { machine: super::machine_or_simulator(), callee, _go: go }).is_ok() {
            held.push(wait);
        }
        false
    });
    if !held.is_empty() {
        super::note("waypoint", name.as_bytes());
    }
    held
}
