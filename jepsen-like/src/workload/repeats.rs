//! Retries as SDKs do: with the same body, condition and call id, while the server fails or is silent. Each try is an operation of the
//! history.

use std::time::Duration;

use super::answer::UNSENT;
use super::step::Step;
use crate::history::Outcome;
use crate::s3::Client;

/// Least pause before the second try; each further one is twice as long.
const PAUSE: Duration = Duration::from_millis(100);

/// Whether SDKs ask again after this.
pub(super) fn is_repeated(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Unknown(_) => true,
        Outcome::NotDone(reason) => reason.starts_with(UNSENT),
        _ => false,
    }
}

/// How long the client waits before try number `number`, from the second on; `name` spreads the pauses of different requests.
pub(super) fn pause_before(number: u8, name: u64) -> Duration {
    (PAUSE + Duration::from_millis(name.wrapping_mul(37) % 100)) * (1 << (number - 2).min(8))
}

/// `client` as it sends `step`: gateways know the tries of one call by its name.
pub(super) fn named(client: &Client, step: &Step) -> Client {
    if step.tries > 1 { client.with_header("amz-sdk-invocation-id", format!("{:032x}", step.name())) } else { client.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_refused_is_not_asked_again() {
        assert!(is_repeated(&Outcome::Unknown("503 SlowDown".to_owned())) && is_repeated(&Outcome::NotDone(format!("{UNSENT}x"))));
        assert!(!is_repeated(&Outcome::NotDone("403 AccessDenied".to_owned())) && !is_repeated(&Outcome::PreconditionFailed));
        assert!(pause_before(2, 7) * 2 == pause_before(3, 7) && pause_before(2, 0) == PAUSE);
    }
}
