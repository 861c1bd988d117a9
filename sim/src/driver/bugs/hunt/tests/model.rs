//! Hunts in a model of runs that take time, and whose timing changes with the seed and with each bug that is switched on or off.

use std::hash::{DefaultHasher, Hash, Hasher};

use quickcheck::quickcheck;

use super::*;
use crate::driver::bugs::learned::Origin;

const BUGS: [&str; 12] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];
const CHECKS: [&str; 3] = ["lost", "late", "wrong"];
/// The places are seeds of a drill, so far apart that the nearby ones belong to no other place.
const SEEDS_PER_PLACE: u64 = 10;

/// A run that has ended.
struct MadeRun {
    run: Run,
    outcome: Outcome,
}

fn hunt_with(learned: LessonFile, drill: Drill, places: u64) -> Hunt {
    let mut hunt = Hunt::new(&BUGS, Order::new(Vec::new(), Vec::new(), 0, true), Vec::new(), PathBuf::new(), learned, None);
    hunt.listed = (0..places).map(|place| (place, Source::Drill { drill, seed: place * SEEDS_PER_PLACE })).collect();
    hunt
}

/// In a drill that is known to be cheap, so the hunt takes a long search for one that hangs, and kills it.
fn hunt_at(places: u64) -> Hunt {
    hunt_with(LessonFile::nothing(), Drill::Slot, places)
}

/// In a drill whose runs may take long.
fn patient_hunt_at(places: u64) -> Hunt {
    hunt_with(LessonFile::nothing(), Drill::Disaster, places)
}

/// As [`processes::drive`] does: runs end in the order of their times, and are killed at their limits. None starts after `wall_seconds`.
fn drive_for(hunt: &mut Hunt, jobs: usize, wall_seconds: f64, world: impl Fn(&Run) -> Outcome) -> Vec<MadeRun> {
    let mut made = Vec::new();
    let mut under_way: Vec<(f64, StartedTrial, Run, Outcome)> = Vec::new();
    let mut now = 0.0;
    loop {
        while under_way.len() < jobs
            && now < wall_seconds
            && let Some((started, run)) = hunt.next()
        {
            let mut ending = world(&run);
            if let Some(limit) = hunt.time_max(&started).map(|limit| limit.as_secs_f64()).filter(|limit| *limit < ending.wall_seconds) {
                ending = Outcome { hash: None, wall_seconds: limit, ..outcome(&[processes::TOO_LONG], &[]) };
            }
            under_way.push((now + ending.wall_seconds, started, run, ending));
        }
        under_way.sort_by(|one, other| other.0.total_cmp(&one.0));
        let Some((end, started, run, outcome)) = under_way.pop() else { return made };
        now = end;
        hunt.ended(started, outcome.clone());
        made.push(MadeRun { run, outcome });
        assert!(made.len() < 20_000, "the hunt goes round in circles");
    }
}

fn drill_seed(source: &Source) -> u64 {
    let Source::Drill { seed, .. } = source else { panic!("the model has only drills") };
    *seed
}

fn place_of(run: &Run) -> u64 {
    drill_seed(&run.source) / SEEDS_PER_PLACE
}

fn has(run: &Run, bug: &str) -> bool {
    run.defects.bugs.iter().any(|on| on == bug)
}

/// A run that reaches all bugs.
fn taking(wall_seconds: f64, check: Option<&str>) -> Outcome {
    Outcome { wall_seconds, ..outcome(check.as_slice(), &BUGS) }
}

/// Everything follows from the seed: which bugs a place reaches, how likely each is to fail there, and how long a run takes.
struct World {
    seed: u64,
    /// What a run that passes may take.
    seconds: &'static [f64],
}

impl World {
    fn draw(&self, what: impl Hash, count: usize) -> usize {
        let mut hasher = DefaultHasher::new();
        (self.seed, what).hash(&mut hasher);
        (hasher.finish() % count as u64) as usize
    }

    fn run(&self, run: &Run) -> Outcome {
        let place = place_of(run);
        let reached = Vec::from_iter(BUGS.into_iter().filter(|bug| self.draw(("reached", place, bug), 3) > 0));
        let active = Vec::from_iter(reached.iter().copied().filter(|bug| has(run, bug)));
        let timing = (drill_seed(&run.source), &active);
        // The product has a bug of its own. Each bug fails some places always, some under a third of all timings, and most never.
        let culprit = active.iter().copied().chain(["product"]).find(|bug| match self.draw(("harm", place, bug), 40) {
            0 => true,
            1 | 2 => self.draw(("race", timing, bug), 3) == 0,
            _ => false,
        });
        // Now and then the timing lets another check see it first.
        let shift = usize::from(self.draw(("shift", timing), 5) == 0);
        let check = culprit.map(|bug| CHECKS[(self.draw(("check", bug), CHECKS.len()) + shift) % CHECKS.len()]);
        let whole = self.seconds[self.draw(("length", place), self.seconds.len())];
        let wall_seconds = if check.is_some() { whole / (1 + self.draw(("end", timing), 8)) as f64 } else { whole };
        Outcome { wall_seconds, ..outcome(check.as_slice(), &reached) }
    }
}

#[test]
fn every_failure_is_repeated_by_one_bug_alone_or_reported() {
    fn holds(seed: u64, jobs: u8, wall_seconds: Option<u8>) {
        let world = World { seed, seconds: &[0.5, 1.0, 8.0, 8.0, 120.0] };
        let mut hunt = hunt_at(30);
        let wall_seconds = wall_seconds.map_or(f64::MAX, |seconds| 4.0 * f64::from(seconds));
        let made = drive_for(&mut hunt, 1 + usize::from(jobs % 4), wall_seconds, |run| world.run(run));
        let reports = hunt.reports();
        let is_alone = |made: &MadeRun| made.run.defects.bugs.iter().filter(|bug| made.outcome.places.contains(*bug)).count() == 1;
        for failed in made.iter().filter(|made| made.outcome.failed() && made.outcome.hash.is_some()) {
            let check = &failed.outcome.violations[0].check;
            let is_same = |run: &Run, outcome: &Outcome| place_of(run) == place_of(&failed.run) && outcome.checks().contains(check);
            let is_repeated = made.iter().any(|other| is_alone(other) && is_same(&other.run, &other.outcome));
            // The command of a report must show the failure.
            let is_reported = reports.iter().map(|report| again(report)).any(|run| is_same(&run, &world.run(&run)));
            assert!(is_repeated || is_reported, "{check} is dropped: {}", failed.run.command());
        }
    }
    quickcheck(holds as fn(_, _, _));
}

fn again(report: &str) -> Run {
    let mut parts = report.split_once("again: cargo sim ").unwrap().1.split(" --bug ");
    let source = Source::parse(parts.next().unwrap()).unwrap();
    Run { source, defects: Defects { bugs: parts.map(str::to_owned).collect(), canary: None } }
}

#[test]
fn a_found_bug_fails_alone_where_the_run_without_it_passes_and_a_finished_hunt_sets_nothing_aside() {
    fn holds(seed: u64, jobs: u8) {
        let world = World { seed, seconds: &[0.5, 8.0, 120.0] };
        let mut hunt = hunt_at(30);
        drive_for(&mut hunt, 1 + usize::from(jobs % 4), f64::MAX, |run| world.run(run));
        for (name, bug) in &hunt.bugs {
            let Some((_, source, detection)) = &bug.found else { continue };
            let with = |bugs: Vec<String>| world.run(&Run { source: source.clone(), defects: Defects { bugs, canary: None } });
            assert!(with(vec![name.clone()]).checks().contains(&detection.check) && !with(Vec::new()).failed(), "{name}");
        }
        assert!(hunt.found().0 > 0);
        assert!(hunt.hunted.sought.is_empty() || (hunt.open.is_empty() && hunt.listed.is_empty()), "{:?}", hunt.reports());
    }
    quickcheck(holds as fn(_, _));
}

#[test]
fn a_failure_with_few_suspects_is_explained_before_another_place_runs() {
    let world = |run: &Run| Outcome { wall_seconds: 30.0, ..outcome(has(run, "f").then_some("lost").as_slice(), &["b", "f", "k"]) };
    let mut hunt = patient_hunt_at(1000);
    let made = drive_for(&mut hunt, 1, 150.0, world);
    assert!(made.iter().all(|made| place_of(&made.run) == 0));
    assert_eq!((hunt.found().0, hunt.reports().len()), (1, 0));
}

#[test]
fn a_bug_that_fails_alone_is_found_at_once_although_its_half_passes() {
    let world = |run: &Run| taking(5.0, (has(run, "f") && [1, BUGS.len()].contains(&run.defects.bugs.len())).then_some("lost"));
    let mut hunt = patient_hunt_at(1000);
    // The search, the run without bugs, both halves, and the bugs up to `f`.
    drive_for(&mut hunt, 1, 50.0, world);
    assert_eq!(hunt.bugs["f"].found.as_ref().unwrap().0, 0);
}

#[test]
fn a_failure_that_many_runs_do_not_explain_lets_the_search_go_on() {
    let world = |run: &Run| taking(1.0, (place_of(run) == 0 && run.defects.bugs.len() == BUGS.len()).then_some("lost"));
    let mut hunt = patient_hunt_at(1000);
    let made = drive_for(&mut hunt, 1, 100.0, world);
    assert_eq!(made.iter().filter(|made| place_of(&made.run) == 0).count(), 1 + 24);
    assert!(hunt.reports().first().unwrap().starts_with("SET ASIDE: lost"));
}

#[test]
fn what_a_failure_that_is_set_aside_has_reached_counts_as_reached() {
    let mut hunt = patient_hunt_at(1000);
    drive_for(&mut hunt, 1, 1.0, |_| Outcome { wall_seconds: 1000.0, ..outcome(&["lost"], &["a", "b"]) });
    assert_eq!(hunt.verdicts()[0], "a missed (1 seeds; its code was reached in 1 of them)");
}

#[test]
fn a_hunt_for_all_finders_seeks_a_bug_that_it_has_found() {
    let world = |run: &Run| taking(1.0, ((has(run, "b") && place_of(run) != 1) || (has(run, "k") && place_of(run) == 2)).then_some("lost"));
    let mut hunt = hunt_at(3);
    hunt.seeks_all_finders = true;
    drive_for(&mut hunt, 2, f64::MAX, world);
    assert_eq!(hunt.finders(), "b\tdrill slot --seed 0\nb\tdrill slot --seed 20\nk\tdrill slot --seed 20\n");
}

#[test]
fn a_costly_failure_is_set_aside_and_its_bug_is_found_where_that_is_cheap() {
    let world = |run: &Run| match place_of(run) {
        0 => taking(300.0, has(run, "f").then_some("lost")),
        place => taking(5.0, (place == 20 && has(run, "f")).then_some("lost")),
    };
    let mut hunt = patient_hunt_at(1000);
    let made = drive_for(&mut hunt, 1, 1800.0, world);
    assert_eq!(made.iter().filter(|made| place_of(&made.run) == 0).count(), 1);
    assert_eq!(hunt.bugs["f"].found.as_ref().unwrap().0, 20);
    assert!(hunt.reports().first().unwrap().starts_with("SET ASIDE: lost\n    again: cargo sim drill disaster --seed 0 --bug a "));
    // The run without bugs, and seven halves.
    assert_eq!(hunt.spent.to_string(), "bisection took 2.2 % of the time of all runs: 40 s of 1800 s");
}

#[test]
fn a_failure_that_needs_the_timing_of_other_bugs_is_narrowed_by_removals_and_found_under_a_nearby_seed() {
    let world = |run: &Run| {
        let fails = has(run, "b") && (has(run, "k") || drill_seed(&run.source) == 2);
        taking(1.0, fails.then_some("lost"))
    };
    let mut hunt = hunt_at(1);
    drive_for(&mut hunt, 1, f64::MAX, world);
    assert!(hunt.verdicts()[0].starts_with("b found after 1 seeds (seed 2, drill slot: lost)"), "{:?}", hunt.verdicts());
    assert_eq!((hunt.found().0, hunt.reports().len()), (1, 0));
}

#[test]
fn a_failure_that_needs_two_bugs_is_reported_with_just_those() {
    let mut hunt = hunt_at(1);
    drive_for(&mut hunt, 1, f64::MAX, |run| taking(1.0, (has(run, "b") && has(run, "k")).then_some("lost")));
    assert_eq!(Vec::from_iter(hunt.reports()), ["VANISHED IN BISECTION: lost\n    again: cargo sim drill slot --seed 0 --bug b --bug k"]);
    assert_eq!(hunt.found().0, 0);
}

#[test]
fn a_failure_whose_halves_fail_another_check_is_reported() {
    let mut hunt = hunt_at(1);
    drive_for(&mut hunt, 1, f64::MAX, |run| taking(1.0, has(run, "b").then_some(if has(run, "k") { "lost" } else { "late" })));
    let report =
        "VANISHED IN BISECTION: lost\n    some of its bugs fail instead: late\n    again: cargo sim drill slot --seed 0 --bug b --bug k";
    assert_eq!((Vec::from_iter(hunt.reports()), hunt.found().0), (vec![report.to_owned()], 1));
}

#[test]
fn a_hunt_that_is_stopped_again_and_again_makes_the_same_runs() {
    let world = World { seed: 1, seconds: &[0.5, 8.0] };
    let mut whole = hunt_at(30);
    let expected = Vec::from_iter(drive_for(&mut whole, 1, f64::MAX, |run| world.run(run)).into_iter().map(|made| made.run));
    let path = std::env::temp_dir().join(format!("keepstone-hunt-{}.jsonl", std::process::id()));
    let mut runs = Vec::new();
    loop {
        let (learned, _) = LessonFile::open(&path, &Origin::default(), runs.is_empty()).unwrap();
        let mut hunt = hunt_with(learned, Drill::Slot, 30);
        let made = drive_for(&mut hunt, 1, 10.0, |run| world.run(run));
        if made.is_empty() {
            assert_eq!((hunt.reports(), hunt.spent, hunt.found()), (whole.reports(), whole.spent, whole.found()));
            break;
        }
        runs.extend(made.into_iter().map(|made| made.run));
    }
    std::fs::remove_file(path).unwrap();
    assert_eq!(runs, expected);
}

#[test]
fn a_nearby_seed_of_a_scenario_has_the_same_faults_and_requests() {
    let source = Source::Seed { scenario: "smoke".to_owned(), seed: 7 };
    let open = OpenPlace { rank: 0, source, scenario: String::new(), lesson: Lesson::default(), is_running: false, is_told: false };
    let folder = std::env::temp_dir().join(format!("keepstone-nearby-{}", std::process::id()));
    let nearby = which::plan(&open.source_at(2, &folder)).unwrap();
    std::fs::remove_dir_all(folder).unwrap();
    assert_eq!(nearby.to_json(), Plan { seed: 9, ..which::plan(&open.source).unwrap() }.to_json());
}
