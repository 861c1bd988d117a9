//! From a history to a [`Verdict`], by the checkers of `jepsen-like`.
//!
//! Keepstone promises more than S3. Each checker therefore sees only the part of the history that S3 makes promises about.

use std::collections::BTreeMap;
use std::mem::discriminant;

use jepsen_like::check::{self, Violation};
use jepsen_like::history::{Action, History, ObservedObject, Operation, Outcome};
use jepsen_like::s3::part_bytes_min;
use md5::{Digest, Md5};
use serde::Serialize;

use super::property::Property;
use crate::undecided;

/// A property holds only if the store carried out this many writes, and this many of the requests that it is about.
const SUCCESSES_MIN: usize = 3;

/// What a run shows of one property.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Verdict {
    /// The checkers explained every answer.
    Holds,
    /// No correct store gives these answers.
    Violated,
    /// The store refuses or ignores the feature.
    NotSupported,
    /// The history proves nothing.
    Undecided,
}

/// A verdict with its evidence.
pub(super) struct Finding {
    pub verdict: Verdict,
    /// Empty if the property holds.
    pub reasons: Vec<String>,
    pub history: History,
}

/// Judges `history`, which ends with reads of all keys. `doubts` are known reasons why the property cannot be said to hold.
pub(super) fn judge(property: Property, mut history: History, mut doubts: Vec<String>) -> Finding {
    history.operations.retain(|operation| property.judges_listings() || !matches!(operation.action, Action::List(_)));
    // Only Keepstone sends revisions, and all stores get the same judge.
    history.operations.iter_mut().for_each(|operation| operation.revision = None);
    if property == Property::Copies {
        accept_unquoted_etags(&mut history);
    }
    if let Some(reason) = history.operations.iter().find_map(beyond_the_checkers) {
        return Finding { verdict: Verdict::Undecided, reasons: vec![reason.to_owned()], history };
    }
    let (proofs, open): (Vec<_>, Vec<_>) = violations(&history).into_iter().partition(is_proof);
    if !proofs.is_empty() {
        return Finding { verdict: Verdict::Violated, reasons: proofs.iter().map(ToString::to_string).collect(), history };
    }
    let succeeded = || history.operations.iter().filter(|operation| is_success(operation));
    let working: Vec<_> = succeeded().map(|operation| discriminant(&operation.action)).collect();
    let others = history.operations.iter().filter(|operation| !working.contains(&discriminant(&operation.action)));
    if let Some(reason) = others.filter_map(failure).find(|reason| is_not_implemented(reason)) {
        return Finding { verdict: Verdict::NotSupported, reasons: vec![reason.to_owned()], history };
    }
    // The store may lack just the option that the property is about.
    if let Some(reason) = history.operations.iter().filter_map(failure).find(|reason| is_not_implemented(reason)) {
        doubts.push(format!("a kind of request that also succeeded was answered {reason}"));
    }
    doubts.extend(open.iter().map(ToString::to_string));
    let writes = succeeded().filter(|operation| operation.writes().is_some()).count();
    if writes.min(succeeded().filter(|operation| property.is_about(&operation.action)).count()) < SUCCESSES_MIN {
        doubts.push(format!("too few requests succeeded, try more --seconds: {:?}", history.tally()));
    }
    Finding { verdict: if doubts.is_empty() { Verdict::Holds } else { Verdict::Undecided }, reasons: doubts, history }
}

/// Why `operation` has no answer that tells anything about the store's state.
pub(super) fn failure(operation: &Operation) -> Option<&str> {
    match &operation.outcome {
        Outcome::NotDone(reason) | Outcome::Unknown(reason) => Some(reason),
        _ => None,
    }
}

/// Whether a [`failure`] says that the store lacks the operation.
pub(super) fn is_not_implemented(reason: &str) -> bool {
    reason.starts_with("501 ") || reason.starts_with("405 ") || reason.ends_with("NotImplemented")
}

fn is_success(operation: &Operation) -> bool {
    failure(operation).is_none() && !matches!(operation.outcome, Outcome::PreconditionFailed | Outcome::Refused(_))
}

/// Some stores give the ETag of a copy without quotes. The workload records that as wrong, but it still tells what was copied.
fn accept_unquoted_etags(history: &mut History) {
    let written = history.operations.iter().filter_map(Operation::writes).filter(|value| !value.is_composed());
    let by_sum: BTreeMap<String, _> =
        written.map(|value| (format!("{:032x}", u128::from_be_bytes(Md5::digest(value.content().bytes()).into())), value)).collect();
    for operation in &mut history.operations {
        if let (Action::Copy(_), Outcome::Read(ObservedObject::Wrong(reason))) = (&operation.action, &operation.outcome)
            && let Some(value) = reason.split([' ', ',']).find_map(|word| by_sum.get(word))
        {
            operation.outcome = Outcome::Copied(*value);
        }
    }
}

/// An answer that S3 allows and the checkers cannot follow.
fn beyond_the_checkers(operation: &Operation) -> Option<&'static str> {
    match (&operation.action, &operation.outcome) {
        (Action::Put(_), Outcome::Made(None)) => Some("a PUT got no version id: versioning was accepted, but is not in force yet"),
        (Action::Complete { .. }, Outcome::Read(ObservedObject::Wrong(_))) => {
            Some("the ETag of an upload is not the MD5 of its parts' sums")
        }
        (Action::ListParts { .. }, Outcome::Read(ObservedObject::Wrong(reason)))
            if reason.contains("of no part") && !reason.contains('"') =>
        {
            Some("parts are listed with unquoted ETags")
        }
        _ => None,
    }
}

fn violations(history: &History) -> Vec<Violation> {
    let without = |is_left_out: fn(&Operation) -> bool| History {
        operations: history.operations.iter().filter(|operation| !is_left_out(operation)).cloned().collect(),
    };
    // A listing must show acknowledged writes. It need not agree with other readers about a write that is under way.
    let mut found = check::linearizable(&without(|operation| matches!(operation.outcome, Outcome::Listed(_))));
    found.extend(check::listings(history));
    found.extend(check::model::uploads(&without(completes_small_parts)));
    found.extend(check::model::versions(history));
    found
}

/// A store may accept smaller parts than S3 does.
fn completes_small_parts(operation: &Operation) -> bool {
    let Action::Complete { parts, .. } = &operation.action else { return false };
    parts.iter().rev().skip(1).any(|part| part.value.bytes < part_bytes_min())
}

/// False where a checker gave up, or two checkers disagree.
fn is_proof(violation: &Violation) -> bool {
    undecided::subject(violation).is_none() && !matches!(violation, Violation::Disagreement { .. })
}
