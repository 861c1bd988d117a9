//! Hunts against made-up runs.

mod model;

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
fn a_guided_order_does_not_wait_for_a_failure_that_is_set_aside() {
    let scenarios = vec![jepsen_like::swarm::NAME.to_owned()];
    let order = Order::new(scenarios.clone(), vec![1], 12, false);
    let mut hunt = Hunt::new(&["a", "b"], order, scenarios, PathBuf::new(), LessonFile::nothing(), None);
    let first = std::cell::OnceCell::new();
    let runs = drive(&mut hunt, 1, |run| match *first.get_or_init(|| run.source.clone()) == run.source {
        true => Outcome { wall_seconds: 1000.0, ..outcome(if run.command().contains("--bug a") { &["lost"] } else { &[] }, &["a", "b"]) },
        false => outcome(&[], &["a", "b"]),
    });
    assert_eq!(runs.iter().position(|run| run.defects.bugs.is_empty()), Some(12));
    assert_eq!(hunt.found(), (1, 2));
}

#[test]
fn all_bugs_share_a_run_until_one_fails() {
    let bugs = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let mut hunt = hunt(&bugs, 10);
    let rare = |run: &Run| run.defects.bugs.iter().any(|bug| bug == "f") && seed(run) == ("a", 8);
    let with = drive(&mut hunt, 1, |run| outcome(if rare(run) { &["lost"] } else { &[] }, &bugs));
    assert_eq!(hunt.verdicts()[0], "f found after 8 seeds (seed 8, scenario a: lost)\n    50000 events; Case");
    // All at each place, one run without any, five halves, and the two bugs that no half had alone.
    assert_eq!((with.len(), hunt.reports().len()), (10 + 1 + 5 + 1, 0));
    let mut hinted = self::hunt(&bugs, 10);
    hinted.hunted.checks.insert("f".to_owned(), "lost".to_owned());
    assert_eq!(drive(&mut hinted, 1, |run| outcome(if rare(run) { &["lost"] } else { &[] }, &bugs)).len(), 10 + 1 + 2);
    assert!(hunt.verdicts()[1..].iter().all(|verdict| verdict.contains("missed (10 seeds; its code was reached in 10 of them)")));
}

#[test]
fn a_check_that_fails_without_the_bug_too_finds_nothing() {
    let mut hunt = hunt(&["bug"], 4);
    assert_eq!(drive(&mut hunt, 1, |_| outcome(&["slow"], &["bug"])).len(), 8);
    assert_eq!(hunt.verdicts(), ["bug missed (4 seeds; its code was reached in 4 of them)"]);
    assert!(hunt.reports().first().unwrap().starts_with("FAILED WITHOUT A BUG: slow"));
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
