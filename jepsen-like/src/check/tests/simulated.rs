//! Histories of a real register under random interleavings; brute force; random damage.

use quickcheck::{Gen, QuickCheck};

use super::*;
use crate::check::register::{Effect, Step, registers};
use crate::check::{by_revision, by_search, by_zones};
use crate::history::Operation;
use crate::workload::Draws;

/// How a register is worked on.
#[derive(Clone, Copy)]
pub(super) struct Work {
    pub operations: u64,
    pub clients: usize,
    /// One reply in so many is lost; 0: none.
    pub lost: u64,
    /// Some deletions ask for a value.
    pub deletes_if: bool,
}

struct Running {
    entry: usize,
    action: Action,
    /// Once it took effect.
    reply: Option<(Outcome, Option<u64>)>,
}

/// A register that takes each operation at a random moment between its beginning and its end. What was sent and not
/// answered may take effect later, or never.
pub(super) fn simulated(seed: u64, work: Work) -> History {
    let mut draws = Draws::new(seed, "register");
    let mut log = Log::default();
    let (mut register, mut revision): (Option<Value>, u64) = (None, 0);
    let mut running: Vec<Running> = Vec::new();
    let mut loose: Vec<Action> = Vec::new();
    let mut next = 0;
    while next < work.operations || !running.is_empty() {
        // Other keys of the partition.
        revision += u64::from(draws.below(4) == 0);
        if !loose.is_empty() && draws.below(8) == 0 {
            let action = loose.swap_remove(usize::try_from(draws.below(loose.len() as u64)).unwrap());
            if draws.below(2) == 0 {
                take_effect(&action, &mut register, &mut revision);
            }
        }
        if draws.below(3) == 0 && next < work.operations && running.len() < work.clients {
            next += 1;
            let old = value(1 + draws.below(next));
            let action = match draws.below(if work.deletes_if { 9 } else { 8 }) {
                0 => Action::Delete,
                1 => Action::PutIfAbsent(value(next)),
                2 => Action::PutIfMatches { value: value(next), expected: register.unwrap_or(old) },
                3 => Action::PutIfMatches { value: value(next), expected: old },
                4 => Action::Put(value(next)),
                5 => Action::Head,
                8 => Action::DeleteIfMatches(if draws.below(2) == 0 { old } else { register.unwrap_or(old) }),
                _ => Action::Get,
            };
            running.push(Running { entry: log.begin(action.clone()), action, reply: None });
        } else if !running.is_empty() {
            let index = usize::try_from(draws.below(running.len() as u64)).unwrap();
            let lost = work.lost > 0 && draws.below(work.lost) == 0;
            if lost {
                let Running { entry, action, reply } = running.swap_remove(index);
                if reply.is_none() {
                    loose.push(action);
                }
                log.finish(entry, Outcome::Unknown("lost".to_owned()));
            } else if let Some((outcome, revision)) = running[index].reply.take() {
                let entry = running.swap_remove(index).entry;
                log.finish(entry, outcome);
                log.history.operations[entry].revision = revision;
            } else {
                running[index].reply = Some(take_effect(&running[index].action, &mut register, &mut revision));
            }
        }
    }
    log.history
}

pub(super) fn take_effect(action: &Action, register: &mut Option<Value>, revision: &mut u64) -> (Outcome, Option<u64>) {
    let done = |register: &mut Option<Value>, revision: &mut u64, value: Option<Value>| {
        *register = value;
        *revision += 1;
        (Outcome::Done, Some(*revision))
    };
    match action.clone() {
        Action::PutIfAbsent(_) if register.is_some() => (Outcome::PreconditionFailed, Some(*revision)),
        Action::PutIfMatches { expected, .. } if *register != Some(expected) => (Outcome::PreconditionFailed, None),
        Action::Put(value) | Action::PutIfAbsent(value) | Action::PutIfMatches { value, .. } => done(register, revision, Some(value)),
        Action::DeleteIfMatches(expected) if *register != Some(expected) => (Outcome::PreconditionFailed, Some(*revision)),
        Action::Delete if register.is_none() => (Outcome::Done, Some(*revision)),
        Action::Delete | Action::DeleteIfMatches(_) => done(register, revision, None),
        _ => (Outcome::Read(register.map_or(ObservedObject::Absent, ObservedObject::Value)), Some(*revision)),
    }
}

/// All orders, one by one.
fn brute_force(steps: &[Step<'_>]) -> bool {
    fn go(steps: &[Step<'_>], left: u32, state: Option<Value>) -> bool {
        let is_left = |index: usize| left & (1 << index) != 0;
        let open = (0..steps.len()).filter(|index| is_left(*index));
        if open.clone().all(|index| steps[index].ended.is_none()) {
            return true;
        }
        let first_end = open.clone().map(|index| steps[index].end()).min().unwrap();
        open.clone().filter(|index| steps[*index].begun <= first_end).any(|index| {
            (0..steps[index].effect.ways())
                .any(|way| steps[index].effect.apply(state, way).is_some_and(|after| go(steps, left & !(1 << index), after)))
        })
    }
    assert!(steps.len() < 32);
    go(steps, (1 << steps.len()) - 1, None)
}

pub(super) fn verdicts(history: &History) -> [Verdict; 3] {
    let registers = registers(history, &[]);
    let steps = registers.values().next().map_or(&[][..], Vec::as_slice);
    [by_search::judge(steps), by_zones::judge(steps), by_revision::judge(steps)]
}

#[test]
fn whatever_a_register_does_is_explained_by_every_method() {
    fn holds(seed: u64) -> bool {
        let clients = 2 + usize::try_from(seed % 7).unwrap();
        let history = simulated(
            seed,
            Work { operations: 60, clients, lost: [0, 6, 30][usize::try_from(seed % 3).unwrap()], deletes_if: seed.is_multiple_of(2) },
        );
        let verdicts = verdicts(&history);
        if verdicts.iter().any(|verdict| matches!(verdict, Verdict::Violated(_))) {
            eprintln!("{}{}", history.to_lines(), verdicts.map(|verdict| verdict.to_string()).join("\n"));
            return false;
        }
        linearizable(&history).is_empty()
    }
    QuickCheck::new().rng(Gen::from_size_and_seed(100, 1)).tests(600).quickcheck(holds as fn(u64) -> bool);
}

/// How often each method could decide.
#[test]
fn few_histories_are_left_undecided() {
    let mut undecided = [0; 3];
    for seed in 0..500 {
        let history = simulated(seed, Work { operations: 80, clients: 5, lost: 20, deletes_if: false });
        for (count, verdict) in undecided.iter_mut().zip(verdicts(&history)) {
            *count += usize::from(matches!(verdict, Verdict::Undecided(_)));
        }
    }
    eprintln!("undecided of 500 by search, zones, revision: {undecided:?}");
    assert!(undecided[0] == 0 && undecided[1] <= 50 && undecided[2] <= 25, "{undecided:?}");
}

/// Change something at random: most results are no register's any more, some still are.
fn damage(history: &mut History, draws: &mut Draws) {
    let count = history.operations.len() as u64;
    let pick = |draws: &mut Draws| usize::try_from(draws.below(count)).unwrap();
    let (one, other) = (pick(draws), pick(draws));
    let operations = &mut history.operations;
    match draws.below(5) {
        // Another time.
        0 => {
            let times = |operation: &Operation| (operation.begun, operation.ended, operation.ended_us);
            let (left, right) = (times(&operations[one]), times(&operations[other]));
            (operations[one].begun, operations[one].ended, operations[one].ended_us) = right;
            (operations[other].begun, operations[other].ended, operations[other].ended_us) = left;
        }
        // Another result.
        1 | 2 => match operations[one].outcome.clone() {
            Outcome::Read(_) => {
                let seen = if draws.below(3) == 0 { ObservedObject::Absent } else { ObservedObject::Value(value(1 + draws.below(count))) };
                operations[one].outcome = Outcome::Read(seen);
            }
            Outcome::Done
                if matches!(operations[one].action, Action::PutIfAbsent(_) | Action::PutIfMatches { .. } | Action::DeleteIfMatches(_)) =>
            {
                operations[one].outcome = Outcome::PreconditionFailed;
            }
            Outcome::PreconditionFailed => operations[one].outcome = Outcome::Done,
            _ => {}
        },
        // No result.
        3 => operations[one].outcome = Outcome::Unknown("damaged".to_owned()),
        _ => {
            let revision = operations[one].revision;
            operations[one].revision = operations[other].revision;
            operations[other].revision = revision;
        }
    }
}

/// Small damaged histories: search is exact, zones are right wherever they decide, revisions never excuse.
fn agrees_with_brute_force(seed: u64, deletes_if: bool) -> [usize; 4] {
    let mut draws = Draws::new(seed, "damage");
    let work = Work {
        operations: 3 + draws.below(7),
        clients: 2 + usize::try_from(draws.below(4)).unwrap(),
        lost: draws.below(2) * 6,
        deletes_if,
    };
    let mut history = simulated(seed, work);
    for _ in 0..draws.below(4) {
        damage(&mut history, &mut draws);
    }
    let registers = registers(&history, &[]);
    let steps = registers.values().next().map_or(&[][..], Vec::as_slice);
    let truth = brute_force(steps);
    let [search, zones, revision] = verdicts(&history);
    let wrong = match (truth, &search, &zones, &revision) {
        (true, Verdict::Violated(_) | Verdict::Undecided(_), _, _) => "search",
        (false, Verdict::Linearizable | Verdict::Undecided(_), _, _) => "search",
        (true, _, Verdict::Violated(_), _) | (false, _, Verdict::Linearizable, _) => "zones",
        (false, _, _, Verdict::Linearizable) => "revision",
        _ => "",
    };
    assert!(wrong.is_empty(), "seed {seed}: {wrong} is wrong, truth is {truth}\n{}{zones}\n{revision}", history.to_lines());
    let is_undecided = |verdict| usize::from(matches!(verdict, &Verdict::Undecided(_)));
    [usize::from(truth), usize::from(!truth), is_undecided(&zones), usize::from(!truth) * is_undecided(&zones)]
}

#[test]
fn all_methods_agree_with_brute_force_on_small_histories() {
    let mut sums = [0; 4];
    for seed in 0..20_000 {
        for (sum, one) in sums.iter_mut().zip(agrees_with_brute_force(seed, false)) {
            *sum += one;
        }
    }
    eprintln!("{} linearizable, {} not; zones undecided {} ({} of the violated)", sums[0], sums[1], sums[2], sums[3]);
    assert!(sums[0] > 4000 && sums[1] > 4000 && sums[2] < 2000, "{sums:?}");
}

/// Zones leave more of them to the search.
#[test]
fn all_methods_agree_with_brute_force_on_deletes_that_ask_for_a_value() {
    let mut sums = [0; 4];
    for seed in 0..20_000 {
        for (sum, one) in sums.iter_mut().zip(agrees_with_brute_force(seed, true)) {
            *sum += one;
        }
    }
    eprintln!("{} linearizable, {} not; zones undecided {} ({} of the violated)", sums[0], sums[1], sums[2], sums[3]);
    assert!(sums[0] > 4000 && sums[1] > 4000 && sums[2] < 5000, "{sums:?}");
}

/// Present and WriteOneOf, which a register's clients alone never make, against brute force.
#[test]
fn copies_and_listings_agree_with_brute_force() {
    for seed in 0..5_000 {
        let mut draws = Draws::new(seed, "copies");
        let history = simulated(seed, Work { operations: 3 + draws.below(6), clients: 3, lost: 5, deletes_if: false });
        let registers = registers(&history, &[]);
        let mut steps = registers.values().next().map_or(Vec::new(), Clone::clone);
        for step in &mut steps {
            match step.effect {
                Effect::Read(Some(_)) if draws.below(3) == 0 => step.effect = Effect::Present(None),
                Effect::Write(value) if draws.below(4) == 0 && step.ended.is_none() => {
                    step.effect = Effect::WriteOneOf(vec![value, super::value(1 + draws.below(6))]);
                }
                Effect::Read(None) if draws.below(4) == 0 => step.effect = Effect::Present(None),
                _ => {}
            }
            // An altered result would contradict its revision.
            if draws.below(4) == 0 || matches!(step.effect, Effect::Present(_) | Effect::WriteOneOf(_)) {
                step.revision = None;
            }
        }
        let truth = brute_force(&steps);
        let verdicts = [by_search::judge(&steps), by_zones::judge(&steps), by_revision::judge(&steps)];
        let wrong = verdicts.iter().enumerate().any(|(method, verdict)| match verdict {
            Verdict::Linearizable => !truth,
            // Altered results may contradict the revisions, although some other order explains them.
            Verdict::Violated(_) => truth && method < 2,
            Verdict::Undecided(_) => false,
        });
        let lines = || steps.iter().map(|step| format!("{:?} {}", step.effect, step.describe())).collect::<Vec<_>>().join("\n");
        assert!(!wrong, "seed {seed}: truth is {truth}\n{}\n{verdicts:?}", lines());
        assert!(!matches!(verdicts[0], Verdict::Undecided(_)));
    }
}

mod slow {
    use super::*;

    /// Zones never claim a violation of a good history, and decide most of what few clients do.
    #[test]
    fn long_histories_are_never_said_to_be_violated() {
        let mut undecided = 0;
        for seed in 0..1000 {
            let verdicts = verdicts(&simulated(seed, Work { operations: 500, clients: 4, lost: 100, deletes_if: false }));
            assert!(!verdicts.iter().any(|verdict| matches!(verdict, Verdict::Violated(_))), "seed {seed}: {verdicts:?}");
            undecided += usize::from(matches!(verdicts[1], Verdict::Undecided(_)));
        }
        eprintln!("undecided of 1000 by zones: {undecided}");
        assert!(undecided < 400, "{undecided}");
    }
}
