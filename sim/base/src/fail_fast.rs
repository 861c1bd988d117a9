//! Ends a run at its first violation. A hunt or a shrink needs no more, and a broken cluster would sit out every later deadline.
//!
//! Always holds: up to that violation the run has its usual events, because no task or timer is added.

use std::pin::pin;
use std::sync::Mutex;

use futures::channel::oneshot;
use futures::future::{Either, select};

use crate::violation::Violation;

/// Stands for every check.
pub const ANY_CHECK: &str = "any";

static AWAITED: Mutex<Option<(String, oneshot::Sender<Vec<Violation>>)>> = Mutex::new(None);

/// Awaits `run`, or fails with the first violations of `check` that are [offered](offer).
pub async fn until_violation<T>(check: Option<String>, run: impl Future<Output = T>) -> Result<T, Vec<Violation>> {
    let Some(check) = check else { return Ok(run.await) };
    let (sender, receiver) = oneshot::channel();
    *AWAITED.lock().expect("nothing panics under this lock") = Some((check, sender));
    match select(receiver, pin!(run)).await {
        Either::Left((found, _)) => Err(found.expect("the sender is kept until it sends")),
        Either::Right((output, _)) => Ok(output),
    }
}

/// [Offers](offer) a violation and returns it, for a task that reports its findings only when it ends.
pub fn offered(violation: Violation) -> Violation {
    offer(std::slice::from_ref(&violation));
    violation
}

/// Ends the run if it awaits one of `found`. Offer nothing that a later step could excuse.
pub fn offer(found: &[Violation]) {
    let mut awaited = AWAITED.lock().expect("nothing panics under this lock");
    if let Some((_, sender)) = awaited.take_if(|(check, _)| found.iter().any(|one| *check == ANY_CHECK || *check == one.check)) {
        // The run may be over already.
        let _ = sender.send(found.to_vec());
    }
}
