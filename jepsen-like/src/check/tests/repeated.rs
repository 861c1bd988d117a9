//! Clients that repeat what was lost, as SDKs do, on a register whose gateways know the tries of a conditional write.

use super::simulated::take_effect;
use super::*;
use crate::workload::Draws;

type Answer = (Outcome, Option<u64>);

/// One call of a client, whichever try it is.
struct Call {
    client: u32,
    entry: usize,
    action: Action,
    tries: u32,
    reply: Option<Answer>,
    /// What an earlier try did, if the gateway knows it.
    known: Option<Answer>,
}

/// Any try may be lost on its way there or back; lost ones may take effect later, or never.
fn repeated(seed: u64, calls: u64, clients: usize) -> History {
    let mut draws = Draws::new(seed, "repeated");
    let mut log = Log::default();
    let (mut register, mut revision): (Option<Value>, u64) = (None, 0);
    let (mut running, mut loose): (Vec<Call>, Vec<Action>) = (Vec::new(), Vec::new());
    let mut next = 0;
    while next < calls || !running.is_empty() {
        if !loose.is_empty() && draws.once_in(6) {
            let action = loose.swap_remove(draws.one_of(loose.len()));
            if draws.once_in(2) {
                take_effect(&action, &mut register, &mut revision);
            }
        }
        if next < calls && running.len() < clients && draws.once_in(3) {
            next += 1;
            let expected = register.unwrap_or(value(1 + draws.below(next)));
            let action = match draws.below(8) {
                0 => Action::Delete,
                1 => Action::DeleteIfMatches(expected),
                2 => Action::PutIfAbsent(value(next)),
                3 => Action::PutIfMatches { value: value(next), expected },
                4 => Action::Put(value(next)),
                _ => Action::Get,
            };
            let entry = log.begin(action.clone());
            let client = u32::try_from(next).unwrap();
            log.history.operations[entry].client = client;
            running.push(Call { client, entry, action, tries: 1, reply: None, known: None });
            continue;
        }
        if running.is_empty() {
            continue;
        }
        let index = draws.one_of(running.len());
        let call = &mut running[index];
        let is_lost = call.tries < 3 && draws.once_in(5);
        if is_lost {
            let is_conditional = matches!(call.action, Action::PutIfAbsent(_) | Action::PutIfMatches { .. } | Action::DeleteIfMatches(_));
            match call.reply.take() {
                Some(answer) if is_conditional && answer.0 == Outcome::Done && draws.once_in(2) => call.known = Some(answer),
                Some(_) => {}
                None => loose.push(call.action.clone()),
            }
            log.finish(call.entry, Outcome::Unknown("lost".to_owned()));
            call.tries += 1;
            call.entry = log.begin(call.action.clone());
            log.history.operations[call.entry].client = call.client;
        } else if let Some((outcome, revision)) = call.reply.take() {
            let entry = running.swap_remove(index).entry;
            log.finish(entry, outcome);
            log.history.operations[entry].revision = revision;
        } else {
            call.reply = Some(call.known.clone().unwrap_or_else(|| take_effect(&call.action, &mut register, &mut revision)));
        }
    }
    log.history
}

#[test]
fn a_repeated_condition_must_have_held_at_some_time_since_the_first_try() {
    let mut log = Log::default();
    log.unknown(Action::PutIfAbsent(value(1))).get(Some(1)).done(Action::PutIfAbsent(value(1))).get(Some(1));
    assert_eq!(verdict(log), []);
    let mut log = Log::default();
    log.put(2).unknown(Action::PutIfAbsent(value(1))).get(Some(2)).done(Action::PutIfAbsent(value(1)));
    assert!(matches!(verdict(log)[..], [Violation::NotLinearizable { .. }]));
    // Another client's is another call.
    let mut log = Log::default();
    log.unknown(Action::PutIfAbsent(value(1))).get(Some(1)).done(Action::PutIfAbsent(value(1)));
    log.history.operations[2].client = 7;
    assert!(matches!(verdict(log)[..], [Violation::NotLinearizable { .. }]));
}

#[test]
fn a_refused_range_tells_how_long_the_object_is() {
    let judge = |bytes| {
        let mut log = Log::default();
        log.put(1).end(Action::Get, Outcome::BehindEnd(bytes)).get(Some(1));
        verdict(log).len()
    };
    assert_eq!((judge(value(1).bytes), judge(7)), (0, 1));
}

#[test]
fn a_read_on_condition_is_refused_only_if_the_object_has_changed() {
    let judge = |expected| {
        let mut log = Log::default();
        log.put(1).put(2).end(Action::GetIfMatches(value(expected)), Outcome::PreconditionFailed);
        verdict(log).len()
    };
    assert_eq!((judge(1), judge(2)), (0, 1));
}

mod slow {
    use super::*;

    #[test]
    fn repeated_requests_are_explained_and_decided() {
        for seed in 0..2000 {
            let history = repeated(seed, 60, 2 + usize::try_from(seed % 4).unwrap());
            let violations = linearizable(&history);
            assert!(violations.is_empty(), "seed {seed}: {}\n{}", violations[0], history.to_lines());
        }
    }
}
