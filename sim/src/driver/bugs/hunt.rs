//! Hunts all planted bugs together, in the sweep's order. Most runs find nothing, so each *place* of the order first runs with all unfound
//! bugs switched on. Only if that fails does it run without any, and then the bugs are bisected until one fails alone. A failure that
//! neither half has is reported: it needs several bugs, or it is the product's own, under a timing that the bugs have caused.
//!
//! Many bugs break nearly every run, and bisecting them takes about as many runs as there are bugs. So the cheapest drills go first, and
//! all processors work on the halves of one place. Otherwise each would isolate the same bugs.
//!
//! Always holds: a bug is found by a run that reached the code of no other bug that was on, at a place that passes without it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use super::learned::{Lesson, LessonFile};
use crate::driver::bug_table::{self, Detection};
use crate::driver::defects::Defects;
use crate::driver::drill::Drill;
use crate::driver::outcome::Outcome;
use crate::driver::processes::{self, Driver, Run, Source};
use crate::driver::progress::Progress;
use crate::driver::sweep::{self, Order, ReachedProbes};

/// So many places are open at once: more than the first seeds of all drills.
const OPEN_MAX: usize = 160;
/// The drills that take a few seconds at most, the cheapest first.
const CHEAP_DRILLS: &[Drill] = {
    use Drill::*;
    &[Limits, Volumes, Spread, Claims, Superblock, Root, Fences, Slot, Drive, Garbage, Rows, Leader, Repair, Host, Gateway, Handover, Group]
};
/// A run with several bugs is bisected once it takes so many times as long as without them, and so many seconds more.
const SLOWDOWN_MAX: u64 = 4;
const SLACK_SECONDS: u64 = 20;
const VIOLATION_CHARS_MAX: usize = 160;

/// All hunts.
pub struct Hunt {
    bugs: BTreeMap<String, Bug>,
    order: Order,
    /// Runs by place, for an order that has none.
    pub listed: BTreeMap<u64, Source>,
    /// The check that each bug names. It guides the bisection, and decides nothing.
    pub checks: BTreeMap<String, String>,
    /// All that take turns.
    scenarios: Vec<String>,
    /// Folder of the varied plans.
    varied: PathBuf,
    open: BTreeMap<u64, OpenPlace>,
    learned: LessonFile,
    wall: Option<Duration>,
    /// A line for each failure that no single bug causes.
    pub unexplained: BTreeSet<String>,
    pub progress: Progress,
}

/// What is known of a planted bug.
#[derive(Default)]
struct Bug {
    /// The cheapest place that found it.
    found: Option<(u64, Source, Detection)>,
    /// A run that it kept from ending. It is not tried again, as each try could take the whole time limit.
    hung: Option<Source>,
    /// The rounds that missed it, each with whether it reached the bug's code. Verdicts call a round a seed.
    missed: BTreeMap<u64, bool>,
}

impl Bug {
    fn is_settled(&self) -> bool {
        self.found.is_some() || self.hung.is_some()
    }
}

struct OpenPlace {
    /// Lower ranks run first. Only the first places of an order have one, so that cheap drills starve nothing.
    rank: usize,
    source: Source,
    scenario: String,
    lesson: Lesson,
    /// The bugs of each run that is yet to be made, the next one last.
    waiting: Vec<Vec<String>>,
    /// The first run that failed, until the run without bugs has ended.
    unjudged: Option<(Vec<String>, Outcome)>,
    /// The smallest sets of several bugs that failed, each with the line that reports it.
    failed: Vec<(Vec<String>, String)>,
    running: usize,
    /// The order knows what it reached.
    is_told: bool,
}

impl Hunt {
    pub fn new(bugs: &[&str], order: Order, scenarios: Vec<String>, varied: PathBuf, learned: LessonFile, wall: Option<Duration>) -> Hunt {
        let bugs = bugs.iter().map(|name| ((*name).to_owned(), Bug::default())).collect();
        let progress = Progress::new("bugs");
        Hunt {
            bugs,
            order,
            listed: BTreeMap::new(),
            checks: BTreeMap::new(),
            scenarios,
            varied,
            open: BTreeMap::new(),
            learned,
            wall,
            unexplained: BTreeSet::new(),
            progress,
        }
    }

    /// Opens the next place, with what earlier hunts learned of it. `None` if there is none for now.
    fn open_next(&mut self) -> Option<u64> {
        if self.open.len() >= OPEN_MAX || self.bugs.values().all(Bug::is_settled) {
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
            waiting: vec![self.bugs.keys().cloned().collect()],
            unjudged: None,
            failed: Vec::new(),
            running: 0,
            is_told: false,
        };
        self.open.insert(place, open);
        self.learn(place);
        Some(place)
    }

    /// Takes in what `place` has shown so far. Then drops the runs that have become needless, and the places that have none left.
    fn learn(&mut self, place: u64) {
        let open = self.open.get_mut(&place).expect("the caller has it open");
        for (name, bug) in &mut self.bugs {
            if let Some(is_reached) = open.lesson.missed.get(name) {
                *bug.missed.entry(self.order.round_of(place)).or_default() |= is_reached;
            }
            let found = open.lesson.found.get(name).map(|detection| (place, open.source.clone(), detection.clone()));
            bug.found = bug.found.take().into_iter().chain(found).min_by_key(|(place, _, detection)| (detection.cost, *place));
            if open.lesson.hung.contains(name) {
                bug.hung = Some(open.source.clone());
            }
        }
        self.unexplained.extend(open.lesson.unexplained.iter().cloned());
        if let Some(reached) = open.lesson.reached.as_ref().filter(|_| !open.is_told) {
            self.order.ended(place, open.source.clone(), &open.scenario, reached.clone());
            open.is_told = true;
        }
        self.open.retain(|_, open| {
            open.prune(&self.bugs);
            open.running > 0 || open.unjudged.is_some() || !open.waiting.is_empty()
        });
    }

    /// How many bugs were found, and of how many.
    pub fn found(&self) -> (usize, usize) {
        (self.bugs.values().filter(|bug| bug.found.is_some()).count(), self.bugs.len())
    }

    /// Writes what was found into the table. Plans are left out, since a hunt's own do not outlast it.
    pub fn record(&self) -> Result<(), String> {
        self.bugs.iter().try_for_each(|(name, bug)| match &bug.found {
            None | Some((_, Source::Plan(_), _)) => Ok(()),
            Some((_, source, detection)) => bug_table::record(name, source, detection),
        })
    }

    /// A text for each bug: those that were found first come first, those that were missed last.
    pub fn verdicts(&self) -> Vec<String> {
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
    /// The run with `bugs` has ended.
    fn tried(&mut self, bugs: Vec<String>, outcome: Outcome, checks: &BTreeMap<String, String>) {
        if !outcome.failed() {
            self.lesson.reached.get_or_insert_with(|| ReachedProbes::by(&outcome));
            return self.miss(bugs.iter(), &outcome);
        }
        let Some((cost, _)) = self.lesson.baseline else {
            self.unjudged = Some((bugs, outcome));
            return;
        };
        // A bug whose code was not reached has changed nothing yet. A run that crashed does not say which those are.
        let (suspects, others): (Vec<_>, Vec<_>) = bugs.into_iter().partition(|bug| outcome.hash.is_none() || outcome.places.contains(bug));
        let conclusive = outcome.violations.iter().find(|one| !processes::INCONCLUSIVE.contains(&one.check.as_str()));
        let of_own_check = |bug: &String| outcome.violations.iter().find(|one| checks.get(bug) == Some(&one.check));
        match &suspects[..] {
            [] => _ = self.lesson.unexplained.insert(self.report("NOT DETERMINISTIC", &others, &outcome)),
            [bug] => {
                if let Some(violation) = of_own_check(bug).or(conclusive) {
                    let text = violation.text.replace('\n', " ").chars().take(VIOLATION_CHARS_MAX).collect();
                    self.lesson.found.insert(bug.clone(), Detection { cost, check: violation.check.clone(), text });
                } else {
                    self.lesson.hung.insert(bug.clone());
                }
                self.waiting.push(others);
            }
            [first, ..] => {
                let line = self.report("VANISHED IN BISECTION", &suspects, &outcome);
                self.failed.retain(|(more, _)| !more.contains(first));
                self.failed.extend(conclusive.map(|_| (suspects.clone(), line)));
                let (likely, unlikely): (Vec<String>, Vec<String>) = suspects.iter().cloned().partition(|bug| of_own_check(bug).is_some());
                let has_hint = !likely.is_empty() && !unlikely.is_empty();
                let (some, rest) = if has_hint { (&likely[..], &unlikely[..]) } else { suspects.split_at(suspects.len() / 2) };
                self.waiting.extend([[rest, &others[..]].concat(), some.to_vec()]);
            }
        }
    }

    /// The run without bugs has ended, after one with `bugs` had ended in `failure`.
    fn judge(&mut self, bugs: Vec<String>, failure: Outcome, plain: &Outcome, checks: &BTreeMap<String, String>) {
        self.lesson.reached.get_or_insert_with(|| ReachedProbes::by(plain));
        if plain.failed() {
            self.lesson.unexplained.insert(self.report("FAILED WITHOUT A BUG", &[], plain));
            return self.miss(bugs.iter(), plain);
        }
        self.lesson.baseline = Some((plain.cost(), plain.wall_seconds.ceil() as u64));
        // With only such a bug the run would be the same, event by event.
        self.miss(bugs.iter().filter(|bug| !plain.places.contains(*bug)), plain);
        self.tried(bugs, failure, checks);
    }

    fn miss<'a>(&mut self, bugs: impl Iterator<Item = &'a String>, outcome: &Outcome) {
        self.lesson.missed.extend(bugs.map(|bug| (bug.clone(), outcome.places.contains(bug))));
    }

    /// Forgets the bugs that are settled, or missed here. A failure that is left when nothing waits has vanished.
    fn prune(&mut self, bugs: &BTreeMap<String, Bug>) {
        let is_settled = |bug: &String| bugs[bug].is_settled() || self.lesson.found.contains_key(bug) || self.lesson.hung.contains(bug);
        self.waiting.iter_mut().for_each(|group| group.retain(|bug| !is_settled(bug) && !self.lesson.missed.contains_key(bug)));
        self.waiting.retain(|group| !group.is_empty());
        self.failed.retain(|(group, _)| !group.iter().any(is_settled));
        if self.waiting.is_empty() && self.running == 0 {
            self.lesson.unexplained.extend(self.failed.drain(..).map(|(_, line)| line));
        }
    }

    fn run(&self, bugs: &[String]) -> Run {
        Run { source: self.source.clone(), defects: Defects { bugs: bugs.to_vec(), canary: None } }
    }

    fn report(&self, title: &str, bugs: &[String], outcome: &Outcome) -> String {
        format!("{title}: {}\n    again: {}", Vec::from_iter(outcome.checks()).join("; "), self.run(bugs).command())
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
    /// The place, and the bugs that are on.
    type Tag = (u64, Vec<String>);

    fn next(&mut self) -> Option<(Self::Tag, Run)> {
        // First of all, so that no run repeats what an earlier hunt learned at a later place.
        while self.open_next().is_some() {}
        if self.wall.is_some_and(|wall| self.progress.elapsed() >= wall) {
            return None;
        }
        let ready = self.open.iter_mut().filter(|(_, open)| open.running == 0 || !open.waiting.is_empty());
        let (place, open) = ready.min_by_key(|(_, open)| open.rank)?;
        // Nothing waits beside an unjudged failure, so the run without bugs follows it.
        let bugs = open.waiting.pop().unwrap_or_default();
        let run = open.run(&bugs);
        open.running += 1;
        Some(((*place, bugs), run))
    }

    fn ended(&mut self, (place, bugs): Self::Tag, outcome: Outcome) {
        let open = self.open.get_mut(&place).expect("open while it runs");
        open.running -= 1;
        match open.unjudged.take() {
            Some((bugs, failure)) => open.judge(bugs, failure, &outcome, &self.checks),
            None => open.tried(bugs, outcome, &self.checks),
        }
        open.prune(&self.bugs);
        if let Err(error) = self.learned.keep(&open.source, &open.lesson) {
            self.progress.say(&format!("what was learned cannot be kept: {error}"));
        }
        self.learn(place);
        let (found, bugs) = self.found();
        let part = place as f64 / self.order.places().max(place + 1 + (self.open.len() + self.listed.len()) as u64) as f64;
        let part = self.wall.map_or(part, |wall| part.max(self.progress.elapsed().as_secs_f64() / wall.as_secs_f64()));
        self.progress.show(part, &format!("{found} of {bugs} found, {} seeds", self.order.round_of(place)));
    }

    fn fail_fast(&self) -> Option<&str> {
        Some(crate::fail_fast::ANY_CHECK)
    }

    fn time_max(&self, (place, bugs): &Self::Tag) -> Option<Duration> {
        let open = &self.open[place];
        let usual_seconds = open.lesson.baseline.map(|(_, seconds)| seconds).or(cheap_rank(&open.source).map(|_| 0))?;
        // A single bug gets the whole time, so this limit costs no verdict.
        (bugs.len() > 1).then(|| Duration::from_secs(SLOWDOWN_MAX * usual_seconds + SLACK_SECONDS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::violation::Violation;

    fn hunt(bugs: &[&str], places: u64) -> Hunt {
        let scenarios = vec!["a".to_owned(), "b".to_owned()];
        let order = Order::new(scenarios.clone(), vec![1], places, true);
        Hunt::new(bugs, order, scenarios, PathBuf::new(), LessonFile::nothing(), None)
    }

    /// A run that fails `checks` and comes to the places of `bugs`.
    fn outcome(checks: &[&str], bugs: &[&str]) -> Outcome {
        let violations = checks.iter().map(|check| Violation::new(check, "Case")).collect();
        let places = bugs.iter().map(|bug| (*bug).to_owned()).collect();
        Outcome { hash: Some(String::new()), violations, places, ..Outcome::default() }
    }

    /// Run the hunt alone, `jobs` at once; its runs, in order.
    fn drive(hunt: &mut Hunt, jobs: usize, judge: impl Fn(&Run) -> Outcome) -> Vec<Run> {
        let (mut with, mut under_way) = (Vec::new(), std::collections::VecDeque::new());
        loop {
            while under_way.len() < jobs
                && let Some(next) = hunt.next()
            {
                under_way.push_back(next);
            }
            let Some((tag, run)) = under_way.pop_front() else { return with };
            let outcome = judge(&run);
            hunt.ended(tag, outcome);
            with.push(run);
        }
    }

    fn seed(run: &Run) -> (&str, u64) {
        match &run.source {
            Source::Seed { scenario, seed } => (scenario, *seed),
            Source::Plan(_) | Source::Drill { .. } => panic!("strict turns have seeds only"),
        }
    }

    #[test]
    fn each_bug_is_found_at_the_lowest_place_and_not_tried_after_it() {
        for jobs in [1, 2, 5] {
            let mut hunt = hunt(&["first", "third", "never"], 10);
            let with = drive(&mut hunt, jobs, |run| {
                let fails = run.defects.bugs.iter().any(|bug| bug == "first" || bug == "third" && seed(run).1 >= 3);
                outcome(if fails { &["lost"] } else { &[] }, &["first", "third", "never"])
            });
            let expected = [
                "first found after 1 seeds (seed 1, scenario b: lost)\n    50000 events; Case",
                "third found after 3 seeds (seed 3, scenario b: lost)\n    50000 events; Case",
                "never missed (10 seeds; its code was reached in 10 of them)",
            ];
            assert_eq!((hunt.verdicts(), hunt.found()), (expected.map(str::to_owned).to_vec(), (2, 3)), "{jobs} at once");
            assert!(!with.last().unwrap().command().contains("first"), "{jobs} at once");
        }
    }

    #[test]
    fn a_verdict_names_the_drill_that_found_the_bug_and_drills_do_not_count_as_seeds() {
        let mut hunt = hunt(&["bug", "never"], 30);
        hunt.order = hunt.order.with_drills();
        let runs = drive(&mut hunt, 2, |run| {
            let fails = run.source == Source::Drill { drill: Drill::Slot, seed: 1 } && run.defects.bugs.iter().any(|bug| bug == "bug");
            outcome(if fails { &["lost"] } else { &[] }, &["bug", "never"])
        });
        assert_eq!(cheap_rank(&runs[0].source), Some(0));
        let verdicts = hunt.verdicts();
        assert!(verdicts[0].ends_with(" seeds (seed 1, drill slot: lost)\n    50000 events; Case"), "{verdicts:?}");
        assert_eq!(verdicts[1], "never missed (30 seeds; its code was reached in 30 of them)");
    }

    #[test]
    fn all_bugs_share_a_run_until_one_fails() {
        let bugs = ["a", "b", "c", "d", "e", "f", "g", "h"];
        let mut hunt = hunt(&bugs, 10);
        let rare = |run: &Run| run.defects.bugs.iter().any(|bug| bug == "f") && seed(run) == ("a", 8);
        let with = drive(&mut hunt, 1, |run| outcome(if rare(run) { &["lost"] } else { &[] }, &bugs));
        assert_eq!(hunt.verdicts()[0], "f found after 8 seeds (seed 8, scenario a: lost)\n    50000 events; Case");
        // All at each place, one run without any, and three times two halves.
        assert_eq!((with.len(), hunt.unexplained.len()), (10 + 1 + 6, 0));
        let mut hinted = self::hunt(&bugs, 10);
        hinted.checks.insert("f".to_owned(), "lost".to_owned());
        assert_eq!(drive(&mut hinted, 1, |run| outcome(if rare(run) { &["lost"] } else { &[] }, &bugs)).len(), 10 + 1 + 2);
        assert!(hunt.verdicts()[1..].iter().all(|verdict| verdict.contains("missed (10 seeds; its code was reached in 10 of them)")));
    }

    #[test]
    fn a_failure_that_neither_half_has_is_reported_with_the_fewest_bugs_that_had_it() {
        let bugs = ["a", "b", "c", "d"];
        let mut hunt = hunt(&bugs, 1);
        let has_both = |run: &Run| run.command().contains("--bug a --bug b");
        drive(&mut hunt, 1, |run| outcome(if has_both(run) { &["lost"] } else { &[] }, &bugs));
        assert_eq!(Vec::from_iter(&hunt.unexplained), ["VANISHED IN BISECTION: lost\n    again: cargo sim run b --seed 1 --bug a --bug b"]);
        assert_eq!(hunt.found(), (0, 4));
    }

    #[test]
    fn a_check_that_fails_without_the_bug_too_finds_nothing() {
        let mut hunt = hunt(&["bug"], 4);
        assert_eq!(drive(&mut hunt, 1, |_| outcome(&["slow"], &["bug"])).len(), 8);
        assert_eq!(hunt.verdicts(), ["bug missed (4 seeds; its code was reached in 4 of them)"]);
        assert!(hunt.unexplained.first().unwrap().starts_with("FAILED WITHOUT A BUG: slow"));
    }

    #[test]
    fn a_run_that_was_not_made_or_took_too_long_finds_nothing_and_is_not_repeated() {
        for check in processes::INCONCLUSIVE {
            let mut hunt = hunt(&["bug"], 4);
            let judge = |run: &Run| if run.defects.bugs.is_empty() { outcome(&[], &["bug"]) } else { outcome(&[check], &["bug"]) };
            assert_eq!(drive(&mut hunt, 1, judge).len(), 2);
            assert_eq!(hunt.found(), (0, 1), "{check}");
        }
    }

    #[test]
    fn the_only_bug_that_a_failed_run_reached_needs_no_bisection() {
        let mut hunt = hunt(&["bug", "other"], 1);
        let runs = drive(&mut hunt, 1, |run| outcome(if run.defects.bugs.is_empty() { &[] } else { &["lost"] }, &["bug"]));
        assert_eq!((runs.len(), hunt.found()), (2, (1, 2)));
        assert_eq!(hunt.verdicts()[1], "other missed (1 seeds; its code was reached in 0 of them)");
    }
}
