//! Hunts all planted bugs together, in the sweep's order. Most runs find nothing, so each *place* of the order first runs with all unfound
//! bugs switched on. A failure is [bisected](super::bisection) until one bug fails alone. That comes before new places, since a bug that
//! is still on would fail many of them too. Only a failure that is costly, or that many runs have not explained, is *set aside* until the
//! search is over: most bugs also fail some cheaper run.
//!
//! Many bugs break nearly every run, and each hides the others until it is found. So the cheapest drills go first, and so do the cheapest
//! bisections. A place makes one run at a time, because each run decides what the next one is.
//!
//! Always holds: a failure that is still open when the hunt ends is reported as set aside.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::bisection::{Failure, HuntedBugs, Reason, Trial};
use super::learned::{Lesson, LessonFile, TimeSpent};
use crate::driver::bug_table::{self, Detection};
use crate::driver::defects::Defects;
use crate::driver::drill::Drill;
use crate::driver::outcome::Outcome;
use crate::driver::processes::{self, Driver, Run, Source};
use crate::driver::progress::Progress;
use crate::driver::sweep::{self, Order, ReachedProbes};
use crate::driver::which;
use crate::plan::Plan;

/// So many places without a failure are open at once: more than the first seeds of all drills.
const OPEN_MAX: usize = 160;
/// A failure is set aside if the rest of its bisection is likely to take longer.
const BISECTION_MS_MAX: u64 = 300_000;
/// A run is taken to hang after so many times its usual time, and so much more.
const SLOWDOWN_MAX: u64 = 4;
const SLACK_MS: u64 = 20_000;
/// The drills that take a few seconds at most, the cheapest first.
const CHEAP_DRILLS: &[Drill] = {
    use Drill::*;
    &[Limits, Volumes, Spread, Claims, Superblock, Root, Fences, Slot, Drive, Garbage, Rows, Leader, Repair, Host, Gateway, Handover, Group]
};

/// All hunts.
pub(super) struct Hunt {
    bugs: BTreeMap<String, Bug>,
    pub hunted: HuntedBugs,
    order: Order,
    /// Runs by place, for an order that has none.
    pub listed: BTreeMap<u64, Source>,
    /// A bug that was found is still sought at all other places.
    pub seeks_all_finders: bool,
    /// All that take turns.
    scenarios: Vec<String>,
    /// Folder of the varied plans, and of those with nearby seeds.
    varied: PathBuf,
    open: BTreeMap<u64, OpenPlace>,
    learned: LessonFile,
    wall: Option<Duration>,
    /// With the earlier hunts that this one continues.
    pub spent: TimeSpent,
    /// The reports of the places that are closed.
    unexplained: BTreeSet<String>,
    pub progress: Progress,
}

/// What is known of a planted bug.
#[derive(Default)]
struct Bug {
    /// The cheapest place that found it.
    found: Option<(u64, Source, Detection)>,
    /// The command lines of all places that found it.
    finders: BTreeSet<String>,
    /// A run that it kept from ending. It is not tried again, as each try could take the whole time limit.
    hung: Option<Source>,
    /// The rounds that did not find it, each with whether it reached the bug's code. Verdicts call a round a seed.
    missed: BTreeMap<u64, bool>,
}

/// Unless it is running, it has a next run.
struct OpenPlace {
    /// Lower ranks run first. Only the first places of an order have one, so that cheap drills starve nothing.
    rank: usize,
    source: Source,
    scenario: String,
    lesson: Lesson,
    is_running: bool,
    /// The order knows what it reached.
    is_told: bool,
}

/// A run that is under way.
pub(super) struct StartedTrial {
    place: u64,
    trial: Trial,
}

impl Hunt {
    pub(super) fn new(
        bugs: &[&str],
        order: Order,
        scenarios: Vec<String>,
        varied: PathBuf,
        learned: LessonFile,
        wall: Option<Duration>,
    ) -> Hunt {
        let names = || bugs.iter().map(|name| (*name).to_owned());
        Hunt {
            bugs: names().map(|name| (name, Bug::default())).collect(),
            hunted: HuntedBugs { sought: names().collect(), checks: BTreeMap::new() },
            order,
            listed: BTreeMap::new(),
            seeks_all_finders: false,
            scenarios,
            varied,
            open: BTreeMap::new(),
            spent: learned.spent(),
            learned,
            wall,
            unexplained: BTreeSet::new(),
            progress: Progress::new("bugs"),
        }
    }

    /// The cheapest bisection that is not set aside, or else the search.
    fn choose(&self) -> Option<StartedTrial> {
        let idle = || self.open.iter().filter(|(_, open)| !open.is_running);
        let is_search_over = self.open.values().all(OpenPlace::has_failure);
        let bisections = idle().filter_map(|(place, open)| {
            let (trial, runs) = open.lesson.bisection.follow_up(&self.hunted)?;
            let expected_ms = open.lesson.run_ms.max(1) * runs;
            let is_promising = expected_ms <= BISECTION_MS_MAX && !open.lesson.bisection.is_stuck();
            (is_promising || is_search_over).then_some((expected_ms, StartedTrial { place: *place, trial }))
        });
        if let Some((_, started)) = bisections.min_by_key(|(expected_ms, _)| *expected_ms) {
            return Some(started);
        }
        let (place, open) = idle().filter(|(_, open)| !open.has_failure()).min_by_key(|(_, open)| open.rank)?;
        Some(StartedTrial { place: *place, trial: open.lesson.bisection.search(&self.hunted)? })
    }

    /// Opens as many places as the order gives.
    fn open_places(&mut self) {
        while self.open_next().is_some() {}
        if self.open.values().any(|open| !open.is_running && !open.has_failure()) {
            return;
        }
        // A guided order waits for earlier places, but one that is set aside may not end for long. So it counts as having reached nothing.
        let awaited = Vec::from_iter(self.open.iter().filter(|(_, open)| open.has_failure() && !open.is_told).map(|(place, _)| *place));
        for place in awaited {
            self.open.get_mut(&place).expect("it is open").lesson.reached.get_or_insert_default();
            self.keep(place);
            self.tell_order(place);
        }
        while self.open_next().is_some() {}
    }

    /// Opens the next place, with what earlier hunts learned of it. `None` if there is none for now.
    fn open_next(&mut self) -> Option<u64> {
        if self.open.values().filter(|open| !open.has_failure()).count() >= OPEN_MAX || self.hunted.sought.is_empty() {
            return None;
        }
        let (place, source, scenario) = match self.order.next() {
            Some((place, turn)) => (place, sweep::source(&turn, &self.scenarios, &self.varied), turn.title()),
            None => self.listed.pop_first().map(|(place, source)| (place, source, String::new()))?,
        };
        let open = OpenPlace {
            rank: cheap_rank(&source).filter(|_| place < self.order.places().min(OPEN_MAX as u64)).unwrap_or(usize::MAX),
            lesson: self.learned.take(&source).unwrap_or_default(),
            source,
            scenario,
            is_running: false,
            is_told: false,
        };
        self.open.insert(place, open);
        self.learn(place);
        Some(place)
    }

    /// Takes in what `place` has shown so far. A bug that is no longer sought may settle failures at all other places.
    fn learn(&mut self, place: u64) {
        let sought = self.hunted.sought.len();
        self.settle(place);
        if self.hunted.sought.len() < sought {
            let idle = Vec::from_iter(self.open.iter().filter(|(_, open)| !open.is_running).map(|(place, _)| *place));
            idle.into_iter().for_each(|place| self.settle(place));
        }
    }

    /// Notes the verdicts of `place`, and closes it if it needs no further run.
    fn settle(&mut self, place: u64) {
        let open = self.open.get_mut(&place).expect("the caller has it open");
        open.lesson.bisection.settle(&self.hunted);
        let bisection = &open.lesson.bisection;
        for (name, bug) in &mut self.bugs {
            if let Some(is_reached) = bisection.reached_in_failures.contains(name).then_some(true).or(bisection.missed.get(name).copied()) {
                *bug.missed.entry(self.order.round_of(place)).or_default() |= is_reached;
            }
            if bisection.found.contains_key(name) {
                bug.finders.insert(open.source.arguments().join(" "));
            }
            if let Some((nearby, detection)) = bisection.found.get(name)
                && bug.found.as_ref().is_none_or(|(known_place, _, known)| (detection.cost, place) < (known.cost, *known_place))
            {
                bug.found = Some((place, open.source_at(*nearby, &self.varied), detection.clone()));
            }
            if let Some(nearby) = bisection.hung.get(name) {
                bug.hung.get_or_insert_with(|| open.source_at(*nearby, &self.varied));
            }
            if (bug.found.is_some() && !self.seeks_all_finders) || bug.hung.is_some() {
                self.hunted.sought.remove(name);
            }
        }
        let is_done = !open.has_failure() && bisection.search(&self.hunted).is_none();
        if is_done {
            self.unexplained.extend(open.reports(&self.varied));
            open.lesson.reached.get_or_insert_default();
        }
        self.tell_order(place);
        if is_done {
            self.open.remove(&place);
        }
    }

    fn tell_order(&mut self, place: u64) {
        let open = self.open.get_mut(&place).expect("the caller has it open");
        if let Some(reached) = open.lesson.reached.as_ref().filter(|_| !open.is_told) {
            self.order.ended(place, open.source.clone(), &open.scenario, reached.clone());
            open.is_told = true;
        }
    }

    fn keep(&mut self, place: u64) {
        let open = &self.open[&place];
        if let Err(error) = self.learned.keep(&open.source, &open.lesson) {
            self.progress.say(&format!("what was learned cannot be kept: {error}"));
        }
    }

    /// A text for each failure that no single bug is known to cause.
    pub(super) fn reports(&self) -> BTreeSet<String> {
        self.unexplained.iter().cloned().chain(self.open.values().flat_map(|open| open.reports(&self.varied))).collect()
    }

    /// A line for each bug and each place that found it, with a tab between them.
    pub(super) fn finders(&self) -> String {
        self.bugs.iter().flat_map(|(name, bug)| bug.finders.iter().map(move |run| format!("{name}\t{run}\n"))).collect()
    }

    /// How many bugs were found, and of how many.
    pub(super) fn found(&self) -> (usize, usize) {
        (self.bugs.values().filter(|bug| bug.found.is_some()).count(), self.bugs.len())
    }

    /// Writes what was found into the table. Plans are left out, since a hunt's own do not outlast it.
    pub(super) fn record(&self) -> Result<(), String> {
        self.bugs.iter().try_for_each(|(name, bug)| match &bug.found {
            None | Some((_, Source::Plan(_), _)) => Ok(()),
            Some((_, source, detection)) => bug_table::record(name, source, detection),
        })
    }

    /// A text for each bug: those that were found first come first, those that were missed last.
    pub(super) fn verdicts(&self) -> Vec<String> {
        let mut bugs = Vec::from_iter(&self.bugs);
        bugs.sort_by_key(|(_, bug)| bug.found.as_ref().map_or(u64::MAX, |(place, ..)| *place));
        let verdict = |(name, bug): (&String, &Bug)| match (&bug.found, &bug.hung) {
            (Some((place, source, Detection { cost, check, text })), _) => {
                let seeds = self.order.round_of(*place) + 1;
                format!("{name} found after {seeds} seeds ({}: {check})\n    {cost} events; {text}", title(source))
            }
            (None, Some(source)) => format!("{name} missed (given up, as this run did not end with it: {})", title(source)),
            (None, None) => {
                let reached = bug.missed.values().filter(|is_reached| **is_reached).count();
                format!("{name} missed ({} seeds; its code was reached in {reached} of them)", bug.missed.len())
            }
        };
        bugs.into_iter().map(verdict).collect()
    }
}

impl OpenPlace {
    fn has_failure(&self) -> bool {
        !self.lesson.bisection.failures.is_empty()
    }

    fn run(&self, trial: &Trial, folder: &Path) -> Run {
        Run { source: self.source_at(trial.nearby, folder), defects: Defects { bugs: trial.bugs.iter().cloned().collect(), canary: None } }
    }

    /// This place under a nearby seed. Another seed of a scenario would draw other faults, so its plan is saved in `folder` with only the
    /// seed changed. A drill has no plan, and takes one of its next seeds.
    fn source_at(&self, nearby: usize, folder: &Path) -> Source {
        let shift = |seed: u64| seed.wrapping_add(nearby as u64);
        match &self.source {
            own if nearby == 0 => own.clone(),
            Source::Drill { drill, seed } => Source::Drill { drill: *drill, seed: shift(*seed) },
            own => match which::plan(own).and_then(|plan| sweep::save(&Plan { seed: shift(plan.seed), ..plan }, folder)) {
                Ok(path) => Source::Plan(path),
                Err(reason) => {
                    eprintln!("sim: no nearby seed for {}: {reason}", title(own));
                    own.clone()
                }
            },
        }
    }

    fn reports(&self, folder: &Path) -> Vec<String> {
        let bisection = &self.lesson.bisection;
        let closed = bisection.unexplained.iter().map(|(reason, failure)| match reason {
            Reason::WithoutBugs => ("FAILED WITHOUT A BUG", failure),
            Reason::Hidden => ("HIDDEN BY A FAILURE WITHOUT A BUG", failure),
            Reason::NotDeterministic => ("NOT DETERMINISTIC", failure),
            Reason::Vanished => ("VANISHED IN BISECTION", failure),
        });
        let set_aside = bisection.failures.iter().map(|failure| ("SET ASIDE", failure));
        closed.chain(set_aside).map(|(heading, failure)| self.report(heading, failure, folder)).collect()
    }

    fn report(&self, heading: &str, failure: &Failure, folder: &Path) -> String {
        let mut text = format!("{heading}: {}", Vec::from_iter(failure.checks().cloned()).join("; "));
        if !failure.other_checks.is_empty() {
            text += &format!("\n    some of its bugs fail instead: {}", Vec::from_iter(failure.other_checks.iter().cloned()).join("; "));
        }
        format!("{text}\n    again: {}", self.run(&failure.trial, folder).command())
    }
}

fn title(source: &Source) -> String {
    match source {
        Source::Seed { seed, scenario } => format!("seed {seed}, scenario {scenario}"),
        Source::Drill { seed, drill } => format!("seed {seed}, {}", processes::drill_title(*drill)),
        Source::Plan(path) => format!("plan {}", path.display()),
    }
}

fn cheap_rank(source: &Source) -> Option<usize> {
    CHEAP_DRILLS.iter().position(|cheap| matches!(source, Source::Drill { drill, .. } if drill == cheap))
}

impl Driver for Hunt {
    type Tag = StartedTrial;

    fn next(&mut self) -> Option<(StartedTrial, Run)> {
        // First of all, so that no run repeats what an earlier hunt learned at a later place.
        self.open_places();
        if self.hunted.sought.is_empty() || self.wall.is_some_and(|wall| self.progress.elapsed() >= wall) {
            return None;
        }
        let started = self.choose()?;
        let open = self.open.get_mut(&started.place).expect("it was chosen among the open ones");
        open.is_running = true;
        let run = open.run(&started.trial, &self.varied);
        Some((started, run))
    }

    fn ended(&mut self, StartedTrial { place, trial }: StartedTrial, outcome: Outcome) {
        let open = self.open.get_mut(&place).expect("open while it runs");
        open.is_running = false;
        let took_ms = (outcome.wall_seconds * 1000.0).ceil() as u64;
        let (search_ms, bisection_ms) = if open.has_failure() { (0, took_ms) } else { (took_ms, 0) };
        open.lesson.spent.add(TimeSpent { search_ms, bisection_ms });
        self.spent.add(TimeSpent { search_ms, bisection_ms });
        open.lesson.run_ms = open.lesson.run_ms.max(took_ms);
        if trial.nearby == 0 && (!outcome.failed() || trial.bugs.is_empty()) {
            open.lesson.reached.get_or_insert_with(|| ReachedProbes::by(&outcome));
        }
        open.lesson.bisection.record(trial, &outcome, &self.hunted);
        open.lesson.bisection.settle(&self.hunted);
        self.keep(place);
        self.learn(place);
        let (found, bugs) = self.found();
        let part = place as f64 / self.order.places().max(place + 1 + (self.open.len() + self.listed.len()) as u64) as f64;
        let part = self.wall.map_or(part, |wall| part.max(self.progress.elapsed().as_secs_f64() / wall.as_secs_f64()));
        self.progress.show(part, &format!("{found} of {bugs} found, {} seeds", self.order.round_of(place)));
    }

    fn fail_fast(&self) -> Option<&str> {
        Some(crate::fail_fast::ANY_CHECK)
    }

    fn time_max(&self, StartedTrial { place, trial }: &StartedTrial) -> Option<Duration> {
        let open = &self.open[place];
        let usual_ms = open.lesson.bisection.usual_ms().or(cheap_rank(&open.source).map(|_| 0));
        // A run that seems to hang is bisected. A bug that is sought gets the whole time alone, so this limit costs no verdict.
        let is_decisive = trial.bugs.len() <= 1 && trial.bugs.is_subset(&self.hunted.sought);
        usual_ms.filter(|_| !is_decisive).map(|usual_ms| Duration::from_millis(SLOWDOWN_MAX * usual_ms + SLACK_MS))
    }
}

#[cfg(test)]
mod tests;
