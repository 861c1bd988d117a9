//! Steps: waypoints that no code declares. A window between two operations is rarely where its author expects one. So each call of a
//! background job, and each operation that changes a drive, is a [`Step`]. The simulator gives it a name, and arms that like a waypoint.
//!
//! A task belongs to the job that spawned it. Steps of drives have no job, because one task writes a file for all its callers.
//!
//! Always holds:
//! - A step that is not armed costs neither time nor a yield.
//! - While a call is held, the whole round or task around it stands still, so none of its timeouts ends the wait.

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use protocol::NodeId;
use std::cell::RefCell;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use super::waypoint::{let_go, trigger};
use crate::rpc::{Leg, Method};
use crate::time::Instant;

/// What a node is about to do.
#[derive(Clone, Copy, Debug)]
pub enum Step<'a> {
    /// A job sends a request with `meta` as its head, or receives a reply with it.
    Call { job: &'static str, to: NodeId, method: Method, leg: Leg, meta: &'a [u8] },
    /// A file or folder is opened, changed or synced. `what` is the name of the operation's event, such as `disk rename`.
    Disk { what: &'static str, name: &'a str },
}

/// The name under which a step can be armed, if it has one.
pub type StepNamer = fn(Step<'_>) -> Option<&'static str>;

/// Ready when the simulator lets a held call go on.
type Release = Shared<BoxFuture<'static, ()>>;

/// The innermost [`OnBehalf`] that is being polled.
struct Polled {
    job: Option<&'static str>,
    release: Option<Release>,
}

thread_local! {
    // A simulation is one thread.
    static NAMER: RefCell<Option<StepNamer>> = const { RefCell::new(None) };
    static POLLED: RefCell<Polled> = const { RefCell::new(Polled { job: None, release: None }) };
}

/// Show all steps to `namer` from now on. It runs inside the node's code, so it must not wait or change anything that this code sees.
pub fn name_steps(namer: StepNamer) {
    NAMER.set(Some(namer));
}

fn name_of(step: Step<'_>) -> Option<&'static str> {
    NAMER.with_borrow(|namer| *namer)?(step)
}

/// A future whose calls are steps of a job.
pub(crate) struct OnBehalf<F: ?Sized> {
    job: Option<&'static str>,
    release: Option<Release>,
    work: Pin<Box<F>>,
}

/// `work` as a part of `job`.
pub(crate) fn on_behalf<F: Future>(job: &'static str, work: F) -> OnBehalf<F> {
    OnBehalf { job: Some(job), release: None, work: Box::pin(work) }
}

/// `work` as a part of the job that runs now, if one does.
pub(super) fn inherited<F: ?Sized>(work: Pin<Box<F>>) -> OnBehalf<F> {
    OnBehalf { job: POLLED.with_borrow(|polled| polled.job), release: None, work }
}

impl<F: Future + ?Sized> Future for OnBehalf<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        if let Some(release) = &mut self.release {
            // Wake-ups meanwhile are not lost: the work is polled afterwards in any case.
            ready!(release.poll_unpin(cx));
        }
        let outer = POLLED.replace(Polled { job: self.job, release: None });
        let outcome = self.work.as_mut().poll(cx);
        self.release = POLLED.replace(outer).release;
        if self.release.is_some() {
            // The call that waits for the release may be dropped, so this future must wait for it by itself.
            cx.waker().wake_by_ref();
        }
        outcome
    }
}

/// Returns when a call may go on from `leg`. The result is `deadline`, later by the time for which the call was held: as if the task
/// had stood still just before it read the clock. Otherwise a long hold would only make the call fail.
pub(crate) async fn call_step(to: NodeId, method: Method, leg: Leg, meta: &[u8], deadline: Instant) -> Instant {
    let job = POLLED.with_borrow(|polled| polled.job);
    let name = job.and_then(|job| name_of(Step::Call { job, to, method, leg, meta }));
    let held = name.map(|name| trigger(name, Some(to))).unwrap_or_default();
    if held.is_empty() {
        return deadline;
    }
    let left = deadline.saturating_duration_since(super::now());
    let release = let_go(held).boxed().shared();
    POLLED.with_borrow_mut(|polled| polled.release = Some(release.clone()));
    release.await;
    super::now() + left
}

/// Returns when the operation `what` on `name` may begin. Outside a job of a drive it does not wait.
pub(super) fn disk_step(what: &'static str, name: &str) {
    let held = name_of(Step::Disk { what, name }).map(|name| trigger(name, None)).unwrap_or_default();
    if !held.is_empty() {
        super::job::wait(let_go(held));
    }
}
