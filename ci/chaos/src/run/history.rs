//! Hands what the clients saw to the checkers of `jepsen-like`. No verdict here depends on the speed of the machine.

use super::findings::Findings;
use crate::undecided;
use jepsen_like::check;
use jepsen_like::history::{History, Outcome};
use jepsen_like::scenario::Scenario;
use jepsen_like::violation::Violation;
use jepsen_like::workload::{self, BucketContents};
use std::collections::BTreeMap;

/// `contents` is what each bucket held at the end.
pub(super) fn judge(scenario: &Scenario, history: &History, contents: &BTreeMap<String, BucketContents>, findings: &mut Findings) {
    let mut broken = Vec::new();
    for (bucket, BucketContents { finals, listed }) in contents {
        broken.extend(check::read_back(history, bucket, finals));
        match listed {
            Ok(listed) => broken.extend(check::listing(finals, listed)),
            Err(error) => findings.violations.push(Violation::new("listable-at-the-end", format!("no listing of {bucket}: {error}"))),
        }
    }
    broken.extend(check::answers(history));
    if scenario.expect.linearizable {
        broken.extend(check::linearizable(history));
        broken.extend(check::model::uploads(history));
        broken.extend(check::model::versions(history));
        broken.extend(check::model::buckets(history, &workload::buckets(scenario).iter().map(String::as_str).collect::<Vec<_>>()));
    }
    if scenario.expect.listings_complete {
        broken.extend(check::listings(history));
    }
    for violation in broken {
        match undecided::subject(&violation) {
            Some(key) => findings.not_judged(&format!("the order of {key}"), "too many unknown outcomes"),
            None => findings.violations.push(Violation::new(violation.check(), violation.to_string())),
        }
    }
    for operation in &history.operations {
        if let Outcome::Unknown(reason) | Outcome::NotDone(reason) = &operation.outcome
            && reason.starts_with("500 InternalError")
        {
            let text = format!("{}/{}: operation begun at {} was answered {reason}", operation.bucket, operation.key, operation.begun);
            findings.violations.push(Violation::new("no-failure-in-itself", text));
        }
    }
}
