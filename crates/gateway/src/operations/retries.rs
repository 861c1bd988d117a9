//! Runs conditional writes to completion, and gives a retry the outcome of the first try.
//!
//! If the answer to a conditional write is lost, the retry must not fail on the object that the first try created. That would leave a lock
//! without a holder. So each write runs in its own task, which keeps asking for the outcome after the client got a 503 or hung up.
//!
//! SDKs give all tries of one call the same id. A later try gets the first one's outcome. If that was certainly not applied, the write runs
//! again.
//!
//! Always holds: at most one try of a call is under way. Of the calls that ended, the last [`KNOWN_MAX`] are remembered.

use http::HeaderMap;
use metadata::client::CommandOutcome;
use metadata::{AppliedWrite, Error, Wait};
use protocol::BucketId;
use runtime::sync::watch;
use runtime::task::TaskSet;
use runtime::time::{self, Instant};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;
use tracing::Instrument;

/// The longest that the outcome is asked for.
const SETTLE_WAIT: Duration = Duration::from_secs(120);
/// Calls that are remembered, and for how long.
const KNOWN_MAX: usize = 4096;
const KNOWN_FOR: Duration = Duration::from_mins(5);
/// Conditional writes under way at a time.
const UNDER_WAY_MAX: usize = 4096;
/// Longest name of a call.
const NAME_BYTES_MAX: usize = 128;

type PendingOutcome = watch::Receiver<Option<CommandOutcome<AppliedWrite>>>;

/// The conditional writes of one gateway.
pub struct Repeats {
    under_way: TaskSet,
    known: Mutex<RememberedCalls>,
}

#[derive(Default)]
struct RememberedCalls {
    calls: BTreeMap<Call, PendingOutcome>,
    /// Oldest first.
    since: VecDeque<(Instant, Call)>,
}

/// One call of an SDK, whichever try it is, and what it is to do.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Call {
    name: String,
    /// Clients choose the names, so one caller's must not stand for another's.
    requester: String,
    bucket: BucketId,
    key: String,
    /// What it writes, or deletes.
    what: String,
}

impl Call {
    /// The call that a request belongs to, if it says so. All anonymous callers are one `requester`.
    pub fn of_request(headers: &HeaderMap, requester: &str, bucket: BucketId, key: &str, what: &str) -> Option<Call> {
        let name = headers.get("amz-sdk-invocation-id")?.to_str().ok()?;
        let named = !name.is_empty() && name.len() <= NAME_BYTES_MAX;
        named.then(|| Call {
            name: name.to_string(),
            requester: requester.to_string(),
            bucket,
            key: key.to_string(),
            what: what.to_string(),
        })
    }
}

/// For a conditional write that must be given up at `deadline` if it was not applied.
pub(crate) fn wait(deadline: Instant) -> Wait {
    Wait { deadline, settled: deadline + SETTLE_WAIT }
}

impl Default for Repeats {
    fn default() -> Repeats {
        Repeats { under_way: TaskSet::new(UNDER_WAY_MAX), known: Mutex::default() }
    }
}

impl Repeats {
    /// The outcome of `write`, or of an earlier try of the same call. It is unknown if that has not ended by `deadline`.
    pub async fn once(
        &self,
        call: Option<Call>,
        deadline: Instant,
        write: impl Future<Output = CommandOutcome<AppliedWrite>> + Send + 'static,
    ) -> CommandOutcome<AppliedWrite> {
        let mut not_applied = None;
        let outcome = loop {
            // One lock for looking up and remembering: two tries can arrive at once on different threads.
            let earlier = {
                let mut known = self.known();
                match call.as_ref().and_then(|call| known.latest_try(call, not_applied.as_ref())) {
                    Some(earlier) => earlier,
                    None => {
                        let (tell, outcome) = watch::channel(None);
                        if !self.under_way.spawn(async move { drop(tell.send_replace(Some(write.await))) }.in_current_span()) {
                            return CommandOutcome::without_answer(Error::Busy);
                        }
                        if let Some(call) = call {
                            known.remember(call, outcome.clone(), time::now());
                        }
                        break outcome;
                    }
                }
            };
            let seen = heard(earlier.clone(), deadline).await;
            if matches!(seen.result, Ok(_) | Err(Error::Unknown(_))) {
                runtime::probe!("conditional-write-repeated");
                return seen;
            }
            not_applied = Some(earlier);
        };
        heard(outcome, deadline).await
    }

    fn known(&self) -> MutexGuard<'_, RememberedCalls> {
        self.known.lock().expect("nothing panics under this lock")
    }
}

impl RememberedCalls {
    /// The latest try of `call`, unless that is the one known as `not_applied`.
    fn latest_try(&self, call: &Call, not_applied: Option<&PendingOutcome>) -> Option<PendingOutcome> {
        self.calls.get(call).filter(|latest| not_applied.is_none_or(|refused| !refused.same_channel(latest))).cloned()
    }

    /// Makes room by forgetting the oldest calls that have ended. Those under way are bounded by [`UNDER_WAY_MAX`].
    fn remember(&mut self, call: Call, outcome: PendingOutcome, now: Instant) {
        for _ in 0..self.since.len() {
            let is_full = self.since.len() >= KNOWN_MAX;
            let goes = |(since, _): &mut (Instant, Call)| is_full || now.saturating_duration_since(*since) >= KNOWN_FOR;
            let Some((_, oldest)) = self.since.pop_front_if(goes) else { break };
            if self.calls.get(&oldest).is_some_and(is_under_way) {
                self.since.push_back((now, oldest));
            } else {
                self.calls.remove(&oldest);
            }
        }
        if self.calls.insert(call.clone(), outcome).is_none() {
            self.since.push_back((now, call));
        }
        assert_eq!(self.calls.len(), self.since.len(), "each remembered call waits once to be forgotten");
    }
}

fn is_under_way(outcome: &PendingOutcome) -> bool {
    outcome.has_changed().is_ok() && outcome.borrow().is_none()
}

/// The outcome that the write's task reports, if it does so in time.
async fn heard(mut outcome: PendingOutcome, deadline: Instant) -> CommandOutcome<AppliedWrite> {
    // The write itself ends at the same deadline: only one of unknown outcome takes longer.
    let said = time::timeout_at(deadline + runtime::rpc::flow::TICK, outcome.wait_for(Option::is_some)).await;
    match said {
        Ok(Ok(seen)) => seen.clone().expect("waited for"),
        Ok(Err(_)) | Err(_) => CommandOutcome::without_answer(Error::Unknown("the gateway is still waiting for the outcome".into())),
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use protocol::Revision;
    use runtime::process::block_on;
    use runtime::sync::oneshot;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    fn call(name: &str, key: &str) -> Option<Call> {
        let headers = HeaderMap::from_iter([(http::HeaderName::from_static("amz-sdk-invocation-id"), name.parse().unwrap())]);
        Call::of_request(&headers, "ann", BucketId(1), key, "etag")
    }

    fn seen(result: Result<u64, Error>) -> CommandOutcome<AppliedWrite> {
        let made = |revision| AppliedWrite { revision: Revision(revision), replaced: false, version: None, marker: false };
        CommandOutcome { result: result.map(made), revision: None }
    }

    async fn outcome(repeats: &Repeats, call: Option<Call>, result: Result<u64, Error>) -> Result<u64, Error> {
        repeats.once(call, time::now() + SETTLE_WAIT, async move { seen(result) }).await.result.map(|applied| applied.revision.0)
    }

    #[test]
    fn a_call_that_was_applied_is_answered_by_what_it_did_and_others_are_judged() {
        block_on(async {
            let repeats = Repeats::default();
            let refused = || Err(Error::Precondition);
            assert_eq!(outcome(&repeats, call("a", "k"), Ok(1)).await, Ok(1));
            assert_eq!(outcome(&repeats, call("a", "k"), refused()).await, Ok(1), "its own object");
            assert_eq!(outcome(&repeats, call("b", "k"), refused()).await, refused(), "another client");
            assert_eq!(outcome(&repeats, call("a", "other"), refused()).await, refused(), "another key of the same call");
            assert_eq!(outcome(&repeats, None, refused()).await, refused(), "the call has no id");
            assert_eq!(outcome(&repeats, call("b", "k"), Ok(2)).await, Ok(2), "what was refused is tried again");
        });
    }

    #[test]
    fn a_write_comes_to_its_end_although_its_client_hung_up() {
        block_on(async {
            let repeats = Repeats::default();
            let (release, released) = oneshot::channel::<()>();
            let slow = async move {
                let _ = released.await;
                seen(Ok(7))
            };
            assert!(time::timeout(Duration::from_millis(10), repeats.once(call("a", "k"), time::now() + SETTLE_WAIT, slow)).await.is_err());
            release.send(()).unwrap();
            assert_eq!(outcome(&repeats, call("a", "k"), Err(Error::Precondition)).await, Ok(7));
        });
    }

    #[test]
    fn of_tries_that_waited_for_a_refused_one_only_one_writes() {
        block_on(async {
            let repeats = Repeats::default();
            let slowly = |result| async move {
                time::sleep(Duration::from_millis(10)).await;
                seen(result)
            };
            let tries =
                [Err(Error::Busy), Ok(1), Ok(2)].map(|result| repeats.once(call("a", "k"), time::now() + SETTLE_WAIT, slowly(result)));
            let ends: Vec<_> = futures::future::join_all(tries).await.into_iter().map(|end| end.result.map(|made| made.revision)).collect();
            assert!(ends[0].is_err() && ends[1].is_ok() && ends[1] == ends[2], "{ends:?}");
        });
    }

    #[test]
    fn tries_on_different_threads_write_once() {
        block_on(async {
            let repeats = Arc::new(Repeats::default());
            for round in 0..500 {
                let arrived = Arc::new(AtomicUsize::new(0));
                let [one, other] = [1, 2].map(|revision| {
                    let (repeats, arrived, call) = (repeats.clone(), arrived.clone(), call(&round.to_string(), "k"));
                    runtime::task::spawn(async move {
                        // Waking a thread takes longer than the race lasts. The wait is bounded, as there may be only one thread.
                        arrived.fetch_add(1, Ordering::SeqCst);
                        let until = time::now() + Duration::from_millis(2);
                        while arrived.load(Ordering::SeqCst) < 2 && time::now() < until {
                            std::hint::spin_loop();
                        }
                        outcome(&repeats, call, Ok(revision)).await
                    })
                });
                assert_eq!(one.await, other.await, "round {round}");
            }
        });
    }

    #[test]
    fn what_is_remembered_is_bounded() {
        let mut known = RememberedCalls::default();
        let (_, outcome) = watch::channel(Some(seen(Ok(1))));
        let now = time::now();
        let (tell, under_way) = watch::channel(None);
        known.remember(call("slow", "k").unwrap(), under_way, now);
        for number in 0..KNOWN_MAX + 10 {
            known.remember(call(&number.to_string(), "k").unwrap(), outcome.clone(), now);
        }
        assert_eq!((known.calls.len(), known.since.len()), (KNOWN_MAX, KNOWN_MAX));
        assert!(known.latest_try(&call("slow", "k").unwrap(), None).is_some(), "a call under way is not forgotten");
        drop(tell);
        known.remember(call("last", "k").unwrap(), outcome, now + KNOWN_FOR);
        assert_eq!((known.calls.len(), known.since.len()), (1, 1));
        assert!(call(&"x".repeat(NAME_BYTES_MAX + 1), "k").is_none() && call("", "k").is_none());
    }
}
