//! [`Scenario`]: a claim as a text file of up to about 40 lines; what the cluster is, what is done with it and to it,
//! and what must hold. The same file is run by the simulator and, where the faults allow it, on real processes.
//!
//! Nothing is ignored: an unknown key, fault, target or expectation is refused with its line, and so is a fault that
//! what it names, or real processes if they are named, cannot receive. There is no seed in a file: a run draws
//! everything from its own.

mod change;
mod chores;
mod cluster;
mod expect;
mod fault;
pub mod folder;
mod hardware;
mod nemesis;
mod phase;
mod roster;
mod target;
mod text;
mod timing;
mod work;

pub use change::{Change, ChangeKind};
pub use chores::{Chores, LongStop, LostGroups, Restore, SPLIT_KIB, SplitSchedule};
pub use cluster::{Cluster, FileSystem, Knobs, Protection, RunsOn, Sweep};
pub use expect::{Acknowledged, Expect, Redundancy};
pub use fault::{Budget, Fault, Side, Strikes};
pub use hardware::Hardware;
pub use nemesis::{ANY_DISK_CHANGE, ANY_JOB_CALL, Nemesis, When};
pub use phase::Phase;
pub use roster::Roster;
pub use target::{Target, Unit};
pub use text::Rate;
pub use timing::{Allowance, ColdStart, Load, SlowHardware, Timing};
pub use work::{Workload, WorkloadKind};

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::Scheme;
use serde::Deserialize;
use toml::Spanned;

use change::ChangeTable;
use chores::ChoresTable;
use cluster::{ClusterTable, KnobsTable};
use expect::ExpectTable;
use nemesis::NemesisTable;
use work::WorkloadTable;

/// A parsed scenario.
#[derive(Clone, Debug, PartialEq)]
pub struct Scenario {
    /// From the first comment: `# Claim: ...`.
    pub claim: String,
    /// Invariants that it attacks, like `I4`.
    pub invariants: Vec<String>,
    pub runs_on: Vec<RunsOn>,
    pub sweep: Sweep,
    pub cluster: Cluster,
    pub knobs: Knobs,
    pub workloads: Vec<Workload>,
    pub nemeses: Vec<Nemesis>,
    /// By nemesis, from 0: what its strikes are drawn from. It is the place in the file, unless `number` gives another.
    pub nemesis_numbers: Vec<u64>,
    pub changes: Vec<Change>,
    pub chores: Chores,
    pub skipped_phases: BTreeSet<Phase>,
    pub roster: Roster,
    pub expect: Expect,
}

/// A scenario that is refused: where and why.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

impl Scenario {
    /// Parse the text of a scenario called `name` (for messages).
    pub fn parse(name: &str, text: &str) -> Result<Scenario, Error> {
        let fail = |at: usize, reason: &str| refusal(name, text, at, reason);
        let claim = claim(text).ok_or_else(|| fail(0, "a scenario begins with its claim: # Claim: ..."))?;
        let file = File::parse(name, text)?;
        let (cluster, refuse) = (Cluster::from(file.cluster), |(at, reason): (usize, String)| fail(at, &reason));
        let changes: Vec<_> = file.change.iter().flat_map(ChangeTable::changes).collect::<Result<_, _>>().map_err(refuse)?;
        let changes_hardware = changes.iter().any(|(_, change)| change.kind.hardware().is_some());
        let is_attended = file.chores.as_ref().is_some_and(|chores| chores.attended);
        file.nemesis.iter().try_for_each(|nemesis| nemesis.check_hardware(&cluster, changes_hardware, is_attended)).map_err(refuse)?;
        let scenario = Scenario {
            roster: Roster::of(&cluster, &changes).map_err(refuse)?,
            changes: changes.into_iter().map(|(_, change)| change).collect(),
            nemesis_numbers: nemesis::numbers(&file.nemesis).map_err(refuse)?,
            chores: file.chores.map(Chores::from).unwrap_or_default(),
            skipped_phases: file.skip,
            claim,
            invariants: file.invariants.into_iter().map(Spanned::into_inner).collect(),
            runs_on: file.runs_on.into_inner(),
            sweep: file.sweep,
            cluster,
            knobs: file.knobs.into(),
            workloads: file.workload.into_iter().map(Workload::from).collect(),
            nemeses: file.nemesis.into_iter().map(Nemesis::from).collect(),
            expect: file.expect.into(),
        };
        chores::unsound(&scenario).map_or(Ok(scenario), |why| Err(fail(text.find("[chores]").unwrap_or(0), why)))
    }

    /// The scheme of the founders, and those that changes set.
    pub fn schemes(&self) -> impl Iterator<Item = Scheme> {
        let set = |change: &Change| if let ChangeKind::SetClass { scheme, .. } = change.kind { Some(scheme) } else { None };
        std::iter::once(self.cluster.scheme).chain(self.changes.iter().filter_map(set))
    }

    /// The protections whose workloads run, at most two.
    pub fn protections(&self) -> impl Iterator<Item = Protection> + use<> {
        self.knobs.protection.into_iter().chain(self.chores.second_protection)
    }

    /// Whether `kind` is among its [protections](Self::protections).
    pub fn has_protection(&self, kind: Protection) -> bool {
        self.protections().any(|own| own == kind)
    }

    /// Whether it attacks I14. The simulator then lets partitions split at some KiB.
    pub fn has_splits(&self) -> bool {
        self.invariants.iter().any(|invariant| invariant == "I14")
    }

    /// When the last workload ends.
    pub fn until(&self) -> Duration {
        self.workloads.iter().map(|workload| workload.until).max().unwrap_or_default()
    }

    /// Whether some fault is beyond the budget, so that what was acknowledged may be lost.
    pub fn beyond_budget(&self) -> bool {
        self.nemeses.iter().any(|nemesis| nemesis.budget == Budget::Beyond)
    }
}

/// The comment at the top, without its `Claim:`.
fn claim(text: &str) -> Option<String> {
    // Some editors begin a file with a byte-order mark. The TOML parser skips it too.
    let text = runtime::text::decode(text.as_bytes()).text;
    let lines: Vec<&str> = text.lines().map_while(|line| line.strip_prefix('#')).map(str::trim).collect();
    let claim = lines.join(" ");
    claim.strip_prefix("Claim:").map(|claim| claim.trim().to_owned()).filter(|claim| !claim.is_empty())
}

fn refusal(name: &str, text: &str, at: usize, reason: &str) -> Error {
    let line = text[..at.min(text.len())].matches('\n').count() + 1;
    Error(format!("scenario {name}: line {line}: {reason}"))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    invariants: Vec<Spanned<String>>,
    runs_on: Spanned<Vec<RunsOn>>,
    #[serde(default)]
    sweep: Sweep,
    #[serde(default)]
    skip: BTreeSet<Phase>,
    cluster: ClusterTable,
    #[serde(default)]
    knobs: KnobsTable,
    #[serde(default)]
    hardware: SlowHardware,
    #[serde(default)]
    load: Vec<Spanned<Load>>,
    #[serde(default)]
    workload: Vec<WorkloadTable>,
    #[serde(default)]
    nemesis: Vec<NemesisTable>,
    #[serde(default)]
    change: Vec<ChangeTable>,
    chores: Option<ChoresTable>,
    #[serde(default)]
    expect: ExpectTable,
}

impl File {
    fn parse(name: &str, text: &str) -> Result<File, Error> {
        let fail = |at: usize, reason: &str| refusal(name, text, at, reason);
        let file: File = toml::from_str(text).map_err(|error| fail(error.span().map_or(0, |span| span.start), error.message()))?;
        file.unsound().map_or(Ok(file), |(at, reason)| Err(fail(at, &reason)))
    }

    /// What parses but makes no sense: where it begins, and why.
    fn unsound(&self) -> Option<(usize, String)> {
        for invariant in &self.invariants {
            let number = invariant.get_ref().strip_prefix('I').and_then(|number| number.parse::<u32>().ok());
            if !number.is_some_and(|number| (1..=15).contains(&number)) {
                return Some((invariant.span().start, format!("there is no invariant {}: I1 to I15", invariant.get_ref())));
            }
        }
        if self.runs_on.get_ref().is_empty() {
            return Some((self.runs_on.span().start, "runs nowhere".to_owned()));
        }
        if let Some(knob) = self.knobs.simulated_only().filter(|_| self.runs_on.get_ref().contains(&RunsOn::Processes)) {
            return Some((self.runs_on.span().start, format!("real processes cannot have the knob `{knob}`")));
        }
        if self.runs_on.get_ref().contains(&RunsOn::Processes) && (self.chores.is_some() || !self.skip.is_empty()) {
            return Some((self.runs_on.span().start, "real processes have neither `[chores]` nor `skip`".to_owned()));
        }
        if self.runs_on.get_ref().contains(&RunsOn::Processes) && (self.hardware != SlowHardware::default() || !self.load.is_empty()) {
            return Some((self.runs_on.span().start, "real processes have neither `[hardware]` nor `[[load]]`".to_owned()));
        }
        if let Some(first) = self.nemesis.first().filter(|first| first.follows()) {
            return Some((first.at(), "`after` needs a nemesis before it in the file".to_owned()));
        }
        let beyond = self.nemesis.iter().any(NemesisTable::is_beyond_budget);
        (self.cluster.unsound())
            .or_else(|| self.knobs.unsound())
            .or_else(|| timing::unsound(&self.load, self.cluster.nodes()))
            .or_else(|| self.workload.iter().find_map(WorkloadTable::unsound))
            .or_else(|| self.nemesis.iter().find_map(|nemesis| nemesis.unsound(self.runs_on.get_ref())))
            .or_else(|| self.expect.unsound(beyond))
    }
}
