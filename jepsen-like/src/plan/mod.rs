//! A seed becomes a [`Plan`]: topology, knobs and faults as data, written before the run; the run follows it and nothing
//! else. A plan is saved as JSON and holds its scenario's text, so that it replays although the file has changed since.
//!
//! Invariants: the same scenario and seed give the same plan. Every nemesis, every strike of it and every purpose draws from
//! a stream of its own, and what is only known during the run is drawn from the fault's own `draw`: removing one fault or
//! step leaves all others as they were.

mod again;
pub mod budget;
mod draw;
mod fault;
mod shape;

pub use draw::{LeftOutFault, Reason, check_fixed_faults, faults, nemesis_of};
pub use fault::{Aim, Moment, PlannedFault};
pub use shape::{DriveAddress, Shape, node_names, sides, zone_name};

use crate::scenario::{Scenario, Target};
use crate::workload::{self, Step};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::time::Duration;

/// Version of the JSON.
const FORMAT_VERSION: u32 = 1;

/// The settings of a run that depend on its world: the simulator has many more than real processes.
pub trait WorldKnobs: Serialize + DeserializeOwned {
    /// The knobs that `seed` draws, but for those that the scenario fixes.
    fn of_seed(seed: u64, shape: &Shape, scenario: &Scenario) -> Self;

    /// Share of the scenario's clients that take part, from 1 to 100.
    fn clients_percent(&self) -> usize;

    /// Why knobs that were read from a file do not fit a cluster of this shape, if so.
    fn unsound(&self, shape: &Shape) -> Option<&'static str>;
}

/// What a run is made of. A seed draws the same faults in every world.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan<Knobs> {
    pub format_version: u32,
    /// Name of the scenario.
    pub scenario: String,
    /// The scenario itself, as it was.
    pub text: String,
    pub seed: u64,
    pub shape: Shape,
    pub knobs: Knobs,
    /// In the order of the times at which they strike at the earliest.
    pub faults: Vec<PlannedFault>,
    /// What clients do, in the order of their times.
    pub steps: Vec<Step>,
}

/// There is no such plan.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Scenario(#[from] crate::scenario::Error),
    #[error("the fault `{fault}` cannot strike {target}")]
    Target { fault: &'static str, target: Target },
    #[error("`{0}` on drives that hold logs is beyond any budget: budget = \"beyond\"")]
    ForgetfulLog(&'static str),
    #[error("nemesis {nemesis} has `always`, but would be left out: {fault} ({refusal}). Move it, or give it budget = \"beyond\"")]
    FixedFault { nemesis: usize, fault: String, refusal: budget::Refusal },
    #[error("no code has the waypoint `{0}`: see the list in sim/lists/waypoints.md")]
    Waypoint(String),
    #[error("the plan cannot be read: {0}")]
    Unreadable(String),
    #[error("the plan has version {0}, this program reads {FORMAT_VERSION}")]
    Version(u32),
}

impl<Knobs: WorldKnobs> Plan<Knobs> {
    /// The plan that `seed` draws for the scenario `name` with this text.
    pub fn draw(name: &str, text: &str, seed: u64) -> Result<Self, Error> {
        let scenario = Scenario::parse(name, text)?;
        let shape = Shape::of(&scenario);
        let knobs = Knobs::of_seed(seed, &shape, &scenario);
        let mut crowd = scenario.clone();
        for workload in &mut crowd.workloads {
            workload.clients = (workload.clients * knobs.clients_percent()).div_ceil(100);
        }
        Ok(Plan {
            format_version: FORMAT_VERSION,
            scenario: name.to_string(),
            text: text.to_string(),
            seed,
            shape,
            knobs,
            faults: faults(&scenario, &shape, seed)?,
            steps: workload::draw(&crowd, seed),
        })
    }

    /// The scenario that it was drawn for.
    pub fn scenario(&self) -> Result<Scenario, Error> {
        Ok(Scenario::parse(&self.scenario, &self.text)?)
    }

    /// The faults that its seed has drawn and left out. A plan whose faults were shrunk, varied or edited has no such list.
    pub fn left_out(&self) -> Vec<LeftOutFault> {
        let drawn = self.scenario().and_then(|scenario| draw::DrawnFaults::of(&scenario, &Shape::of(&scenario), self.seed));
        drawn.ok().filter(|drawn| drawn.planned == self.faults).map(|drawn| drawn.left_out).unwrap_or_default()
    }

    /// From JSON.
    pub fn from_json(json: &str) -> Result<Self, Error> {
        #[derive(Deserialize)]
        struct Version {
            format_version: u32,
        }
        let unreadable = |error: serde_json::Error| Error::Unreadable(error.to_string());
        let version: Version = serde_json::from_str(json).map_err(unreadable)?;
        if version.format_version != FORMAT_VERSION {
            return Err(Error::Version(version.format_version));
        }
        let plan: Self = serde_json::from_str(json).map_err(unreadable)?;
        plan.scenario()?;
        plan.check()?;
        Ok(plan)
    }

    /// As JSON, with a line for each fault and step so that two plans can be compared.
    pub fn to_json(&self) -> String {
        let lines = |values: Vec<String>| if values.is_empty() { "[]".to_string() } else { format!("[\n  {}\n]", values.join(",\n  ")) };
        let fields = [
            ("format_version", line(&self.format_version)),
            ("scenario", line(&self.scenario)),
            ("text", line(&self.text)),
            ("seed", line(&self.seed)),
            ("shape", line(&self.shape)),
            ("knobs", line(&self.knobs)),
            ("faults", lines(self.faults.iter().map(line).collect())),
            ("steps", lines(self.steps.iter().map(line).collect())),
        ];
        let fields: Vec<String> = fields.into_iter().map(|(name, json)| format!("\"{name}\": {json}")).collect();
        format!("{{\n{}\n}}\n", fields.join(",\n"))
    }

    /// Read a plan from a file.
    pub fn load(path: &Path) -> Result<Self, Error> {
        let json = std::fs::read_to_string(path).map_err(|error| Error::Unreadable(format!("{}: {error}", path.display())))?;
        Plan::from_json(&json)
    }

    /// Write it to a file.
    pub fn save(&self, path: &Path) -> std::io::Result<()> {
        std::fs::write(path, self.to_json())
    }

    /// A plan is edited by hand and by shrinking: whatever it names must exist.
    fn check(&self) -> Result<(), Error> {
        let nodes = self.shape.nodes();
        let mut places = self.faults.iter().filter_map(|fault| fault.aim.places(&self.shape)).flatten();
        if places.any(|place| place.node >= nodes || place.drive >= self.shape.drives_per_node) {
            return Err(Error::Unreadable("it names a node or drive that its cluster does not have".to_string()));
        }
        self.knobs.unsound(&self.shape).map_or(Ok(()), |reason| Err(Error::Unreadable(reason.to_owned())))
    }
}

fn line(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("a plan is plain data")
}

/// At most `count` different ones, in order.
fn pick<T: Copy + Ord>(count: usize, among: &[T], random: &mut ChaCha12Rng) -> Vec<T> {
    let mut left = among.to_vec();
    let mut picked = Vec::new();
    while picked.len() < count && !left.is_empty() {
        picked.push(left.swap_remove(random.random_range(0..left.len())));
    }
    picked.sort_unstable();
    picked
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).expect("a scenario is shorter than a life")
}
