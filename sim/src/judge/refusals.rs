//! Checks that, within the fault budget, clients see no internal error and no valid request is called invalid. Failures must be 503, or 507
//! for lack of space, so that clients know to retry.

use crate::violation::Violation;
use jepsen_like::history::{Action, History, Outcome};

/// Refusals of sound requests that another request, or a fault, may cause; those that tell something of the state are outcomes of their own.
const MAY_BE: [&str; 8] = [
    // To a reader that hangs up; of a part whose source has gone, or is another one by now.
    "NoSuchKey",
    "PreconditionFailed",
    // Of an object that is shorter than the one before.
    "InvalidRange",
    // Another request came first.
    "ConditionalRequestConflict",
    "OperationAborted",
    // A body that a fault held up, or cut.
    "IncompleteBody",
    "RequestTimeout",
    // A clock that a fault has set.
    "RequestTimeTooSkewed",
];

/// All such answers of a history. Each of the ascending times `failed_reads_us` excuses one later read: EIO in more shards than there is
/// parity looks like their loss.
pub(super) fn judge(history: &History, failed_reads_us: &[u64]) -> Vec<Violation> {
    let (mut found, mut excuses) = (Vec::new(), failed_reads_us.iter().peekable());
    for operation in &history.operations {
        let (Outcome::Unknown(reason) | Outcome::NotDone(reason)) = &operation.outcome else { continue };
        let reads = matches!(
            operation.action,
            Action::Get | Action::GetIfMatches(_) | Action::GetVersion(_) | Action::Copy(_) | Action::CopyVersion { .. }
        );
        if reads && reason == "500 InternalError" && excuses.next_if(|at_us| Some(**at_us) <= operation.ended_us).is_some() {
            continue;
        }
        if let Some(check) = unfit(reason) {
            let text =
                format!("{} of {}/{} was answered {reason}", super::acknowledged::name(&operation.action), operation.bucket, operation.key);
            found.push(Violation::new(check, text));
        }
    }
    found
}

/// The check that an answer with this status and code breaks. What is no status came from no server.
fn unfit(reason: &str) -> Option<&'static str> {
    let (status, code) = reason.split_once(' ').unwrap_or((reason, ""));
    match status.parse::<u16>().ok()? {
        503 | 507 => None,
        // One that began as a success, and says in its body what became of it.
        500 if matches!(code, "ServiceUnavailable" | "SlowDown" | "InsufficientStorage") => None,
        500.. => Some("no-failure-in-itself"),
        400..500 if !MAY_BE.contains(&code) => Some("sound-request-refused"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trouble_is_told_as_such_and_sound_requests_are_not_refused() {
        for reason in
            ["503 SlowDown", "507 InsufficientStorage", "500 ServiceUnavailable", "409 OperationAborted", "timed out", "rude, cut"]
        {
            assert_eq!(unfit(reason), None, "{reason}");
        }
        for (reason, check) in [
            ("500 InternalError", "no-failure-in-itself"),
            ("500 ", "no-failure-in-itself"),
            ("400 InvalidArgument", "sound-request-refused"),
            ("403 SignatureDoesNotMatch", "sound-request-refused"),
            ("403 AccessDenied", "sound-request-refused"),
        ] {
            assert_eq!(unfit(reason), Some(check), "{reason}");
        }
    }
}
