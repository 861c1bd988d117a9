//! The root group of a large cluster: five real voters, each a process with the placement service, against made-up nodes on real RPC.
//!
//! Every phase of the running cluster has a time limit. One that fails is reported in place of its figures, and the next one runs.

mod balance;
mod made_up_node;
mod phases;
mod rows;
mod shape;
pub(crate) mod voter;

use std::path::Path;
use std::time::{Duration, Instant};

use runtime::time::{now, sleep, timeout};

use crate::cells::Plan;
use crate::upkeep::Upkeep;
use phases::RunningCluster;
use rows::RootRows;
use shape::ClusterShape;

pub(crate) const NAME: &str = "root";
/// From a spare node in each zone, to what the ports below the ephemeral ones allow.
pub(crate) const NODES: std::ops::RangeInclusive<u64> = 15..=12_000;
const PHASE_MAX: Duration = Duration::from_secs(180);
/// The interval at which a phase looks whether it has ended.
const POLL: Duration = Duration::from_millis(50);

type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;
type Figures = Vec<(&'static str, f64)>;

/// The results for one size.
struct PhaseLog {
    nodes: u64,
    lines: Vec<Upkeep>,
}

/// Measures clusters of each of `sizes` nodes, or of the default sizes if there is none.
pub(crate) async fn run(sizes: &[u64], folder: &Path, plan: &Plan) -> Vec<Upkeep> {
    let default: &[u64] = if plan.quick { &[100] } else { &[100, 1000, 10_000] };
    let mut lines = Vec::new();
    for &nodes in if sizes.is_empty() { default } else { sizes } {
        let mut log = PhaseLog { nodes, lines: Vec::new() };
        if let Err(error) = measure(&ClusterShape::new(nodes), folder, plan, &mut log).await {
            log.add("setup", Err(error));
        }
        lines.extend(log.lines);
        let _ = std::fs::remove_dir_all(folder);
    }
    lines
}

async fn measure(shape: &ClusterShape, folder: &Path, plan: &Plan, log: &mut PhaseLog) -> Outcome<()> {
    let volumes = shape.volumes(if plan.quick { 4 } else { 80 });
    let mut rows = RootRows::new(shape)?;
    log.add("placement", balance::place(shape, &rows.map, volumes, plan.cell * 2));
    log.add("rows", Ok(rows.add_volumes(volumes)?));
    shape.check_limits()?;
    let mut cluster = RunningCluster::start(shape, rows, folder).await?;
    let meter = cluster.meter();
    log.add("new leader", meter.beside(cluster.first_census()).await);
    log.add("idle", meter.beside(phases::idle(plan.cell)).await);
    log.add("status", meter.beside(cluster.status(true)).await);
    log.add("writers", meter.beside(cluster.write(plan.cell)).await);
    log.add("dead drive", meter.beside(cluster.fail_drive()).await);
    log.add("dead node", meter.beside(cluster.fail_node()).await);
    log.add("snapshot", meter.beside(cluster.replace_voter()).await);
    log.add("join", meter.beside(cluster.join()).await);
    Ok(())
}

impl PhaseLog {
    fn add(&mut self, phase: &str, outcome: Outcome<Figures>) {
        let name = format!("{} nodes, {phase}", self.nodes);
        self.lines.push(match outcome {
            Ok(figures) => Upkeep::new(name, figures),
            Err(error) => Upkeep::new(format!("{name} ({error})"), vec![("STOPPED", 1.0)]),
        });
    }
}

/// Repeats `check` until it succeeds. After [`PHASE_MAX`] its last error is returned.
async fn until<T>(mut check: impl AsyncFnMut() -> Outcome<T>) -> Outcome<T> {
    let begun = Instant::now();
    loop {
        match timeout(PHASE_MAX, check()).await? {
            Err(error) if begun.elapsed() > PHASE_MAX => return Err(format!("after {PHASE_MAX:?}: {error}").into()),
            Err(_) => sleep(POLL).await,
            done => return done,
        }
    }
}

fn require(holds: bool, otherwise: impl Into<String>) -> Outcome<()> {
    holds.ok_or_else(|| otherwise.into().into())
}

/// The deadline of one request.
fn soon() -> runtime::time::Instant {
    now() + Duration::from_secs(30)
}
