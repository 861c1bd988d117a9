//! Names for the [steps](Step) of a run, so that a fault can strike at any of them as it does at a waypoint.
//!
//! Steps of one *kind* share a name, which also counts as a probe:
//! - `job-JOB-CALL`: a background job is about to make a call that may change something, or has just got the answer to a query.
//! - `disk-OPERATION-FILE`: a drive is about to open, change or sync a file. The numbers in the file's name are left out.
//!
//! A plan cannot know which kinds its run will have. So it arms [`ANY_JOB_CALL`] or [`ANY_DISK_CHANGE`], and the run *draws* a step. A draw
//! among all steps would nearly always take a write of the Raft log. So the chance of a step falls with the number of earlier ones of
//! its kind.
//!
//! Always holds: naming waits for nothing, and takes no number from a stream of the run.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

pub use jepsen_like::scenario::{ANY_DISK_CHANGE, ANY_JOB_CALL};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use runtime::rpc::Leg;
use runtime::side::{self, ArmedWaypoint, ReachedWaypoint, Step};

const OF_JOBS: &str = "job-";
const OF_DISKS: &str = "disk-";
/// The methods that change something. Their numbers are part of the wire format.
const ACTS: [(u16, &str); 16] = [
    (0x0101, "create-slot"),
    (0x0102, "append"),
    (0x0104, "fence"),
    (0x0105, "reopen"),
    (0x0107, "delete"),
    (0x0120, "append"),
    (0x0126, "create-slot"),
    (0x0202, "propose"),
    (0x0205, "change-members"),
    (0x0207, "create-replica"),
    (0x0208, "remove-replica"),
    (0x020b, "add-learner"),
    (0x020c, "convert"),
    (0x020d, "campaign"),
    (0x0312, "hand-over"),
    (0x0c01, "recover"),
];
/// The methods that carry many kinds of request. The byte after the format version tells which.
const MIXED: [(u16, &str); 2] = [(0x0302, "ask-leader"), (0x0e01, "ask-copy")];
/// The query of a Raft group. A job mostly decides by its answer.
const QUERY: u16 = 0x0203;
/// The first so many steps of a kind always count for a draw. All later ones together count about as often.
const CERTAIN_STEPS: f64 = 3.0;
/// The weight in a draw of a step that often changes nothing. At full weight, the polls of all jobs took five draws in six.
const UNCERTAIN_WEIGHT: f64 = 0.1;

#[derive(Default)]
struct Steps {
    /// How often each kind was seen.
    kinds: BTreeMap<&'static str, u64>,
    /// All names that were ever made, so that each is allocated once.
    names: BTreeSet<&'static str>,
    acts: u64,
    draws: Vec<Draw>,
    last_draw: u64,
}

/// An armed wish for any step whose name begins with `prefix`.
struct Draw {
    /// The waypoint that the drawn step passes in place of its own.
    waypoint: &'static str,
    prefix: &'static str,
    /// Steps that must still count. 0 once one is drawn.
    left: u64,
    random: ChaCha12Rng,
}

thread_local! {
    /// A simulation is one thread.
    static STEPS: RefCell<Steps> = RefCell::default();
}

/// Name all steps from now on. Call it inside the simulation, and well before a draw, which must know the common kinds.
pub fn watch() {
    side::name_steps(|step| STEPS.with_borrow_mut(|steps| steps.pass(step)));
}

/// Whether `waypoint` stands for calls of jobs.
pub fn is_job_call(waypoint: &str) -> bool {
    waypoint == ANY_JOB_CALL || waypoint.starts_with(OF_JOBS)
}

/// Whether `waypoint` stands for steps, and not for a place that code declares.
pub fn is_step(waypoint: &str) -> bool {
    is_job_call(waypoint) || waypoint == ANY_DISK_CHANGE || waypoint.starts_with(OF_DISKS)
}

/// How many calls that change something all jobs have begun so far.
pub fn acts() -> u64 {
    STEPS.with_borrow(|steps| steps.acts)
}

/// A waypoint, a kind of step or a draw that is armed until this is dropped.
pub struct ArmedStep {
    armed: ArmedWaypoint,
    draw: Option<&'static str>,
}

impl ArmedStep {
    /// As [`side::arm_waypoint`]. If `waypoint` asks for any step, `seed` decides which steps count.
    pub fn new(waypoint: &str, nth: u64, seed: u64) -> ArmedStep {
        let prefix = match waypoint {
            ANY_JOB_CALL => OF_JOBS,
            ANY_DISK_CHANGE => OF_DISKS,
            _ => return ArmedStep { armed: side::arm_waypoint(waypoint, nth), draw: None },
        };
        let waypoint = STEPS.with_borrow_mut(|steps| {
            steps.last_draw += 1;
            let waypoint = steps.intern(&format!("draw {}", steps.last_draw));
            steps.draws.push(Draw { waypoint, prefix, left: nth.max(1), random: ChaCha12Rng::seed_from_u64(seed) });
            waypoint
        });
        ArmedStep { armed: side::arm_waypoint(waypoint, 1), draw: Some(waypoint) }
    }

    pub async fn reached(&mut self) -> ReachedWaypoint {
        self.armed.reached().await
    }
}

impl Drop for ArmedStep {
    fn drop(&mut self) {
        // The simulation's tasks may be dropped while its thread ends.
        let _ = STEPS.try_with(|steps| steps.borrow_mut().draws.retain(|draw| Some(draw.waypoint) != self.draw));
    }
}

impl Steps {
    /// The waypoint that `step` passes.
    fn pass(&mut self, step: Step<'_>) -> Option<&'static str> {
        let name = self.intern(&kind_of(step)?);
        let is_act = matches!(step, Step::Call { method, .. } if word_of(&ACTS, method.0).is_some());
        let is_change = is_act || matches!(step, Step::Disk { what, .. } if what != "disk open");
        self.acts += u64::from(is_act);
        let seen = self.kinds.entry(name).or_default();
        *seen += 1;
        let chance = (CERTAIN_STEPS / *seen as f64).powi(2).min(1.0) * if is_change { 1.0 } else { UNCERTAIN_WEIGHT };
        let drawn = self.draws.iter_mut().find_map(|draw| draw.takes(name, chance).then_some(draw.waypoint));
        if drawn.is_some() {
            tracing::info!(step = name, "a fault strikes at a drawn step");
            side::probe(self.intern(&format!("a fault struck at {name}")));
            // It is no passage of its kind: a branch counts only those at which it could strike.
            return drawn;
        }
        side::probe(name);
        Some(name)
    }

    fn intern(&mut self, name: &str) -> &'static str {
        self.names.get(name).copied().unwrap_or_else(|| {
            let name: &'static str = name.to_owned().leak();
            self.names.insert(name);
            name
        })
    }
}

impl Draw {
    fn takes(&mut self, name: &str, chance: f64) -> bool {
        let counts = self.left > 0 && name.starts_with(self.prefix) && self.random.random_bool(chance);
        self.left -= u64::from(counts);
        counts && self.left == 0
    }
}

fn kind_of(step: Step<'_>) -> Option<String> {
    match step {
        // These serve clients. Their steps have waypoints, and the drill `steps` tries each.
        Step::Call { job, .. } if job.starts_with("serve-") => None,
        Step::Call { job, method, leg: Leg::Reply, .. } => (method.0 == QUERY).then(|| format!("{OF_JOBS}{job}-answered")),
        Step::Call { job, method, meta, .. } => match word_of(&ACTS, method.0) {
            Some(act) => Some(format!("{OF_JOBS}{job}-{act}")),
            None => Some(format!("{OF_JOBS}{job}-{}-{}", word_of(&MIXED, method.0)?, meta.get(1)?)),
        },
        Step::Disk { what, name } => {
            let words = what.split(' ').chain(name.split(|letter: char| !letter.is_ascii_alphanumeric()).filter(|word| !is_number(word)));
            Some(Vec::from_iter(words).join("-"))
        }
    }
}

fn word_of(table: &[(u16, &'static str)], method: u16) -> Option<&'static str> {
    table.iter().find_map(|(number, word)| (*number == method).then_some(*word))
}

/// Whether a part of a file's name differs between files of one kind. Hexadecimal numbers may lack digits.
fn is_number(word: &str) -> bool {
    word.bytes().any(|byte| byte.is_ascii_digit())
        || (matches!(word.len(), 0 | 2 | 8..) && word.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::NodeId;
    use runtime::rpc::Method;

    fn write(name: &str) -> Step<'_> {
        Step::Disk { what: "disk write", name }
    }

    #[test]
    fn a_kind_is_named_by_its_job_and_call_or_by_its_file_without_numbers() {
        let call = |job, method, leg| kind_of(Step::Call { job, to: NodeId(1), method: Method(method), leg, meta: &[1, 7] });
        assert_eq!(call("collect", 0x0107, Leg::Request).unwrap(), "job-collect-delete");
        assert_eq!(call("collect", QUERY, Leg::Reply).unwrap(), "job-collect-answered");
        assert_eq!(call("rebuild", 0x0302, Leg::Request).unwrap(), "job-rebuild-ask-leader-7");
        assert_eq!([call("collect", QUERY, Leg::Request), call("serve-s3", 0x0102, Leg::Request)], [None, None]);
        assert_eq!(kind_of(write("slots/00000000000000a1-00000001-ab.slot.new")).unwrap(), "disk-write-slots-slot-new");
        assert_eq!(kind_of(write("superblock-b")).unwrap(), "disk-write-superblock-b");
        assert!(runtime::probe::WAYPOINTS.iter().all(|name| !is_step(name)));
    }

    #[test]
    fn a_draw_takes_one_step_and_mostly_a_rare_one_among_a_hundred_common_ones() {
        let takes_the_rare_one = |seed: &u64| {
            let mut steps = Steps::default();
            (0..500).for_each(|_| _ = steps.pass(write("raft/log")));
            steps.draws.push(Draw { waypoint: "draw", prefix: OF_DISKS, left: 1, random: ChaCha12Rng::seed_from_u64(*seed) });
            let names = ["raft/log"; 100].into_iter().chain(["index"; 2]);
            let passed: Vec<_> = names.map(|name| steps.pass(write(name)).unwrap()).collect();
            assert_eq!(passed.iter().filter(|waypoint| **waypoint == "draw").count(), 1);
            passed[100] == "draw"
        };
        assert!((0..100).filter(takes_the_rare_one).count() > 90);
    }
}
