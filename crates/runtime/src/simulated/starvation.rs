//! Tasks that wait for a processor. The simulated executor runs a woken task at once. A loaded machine may not, while its other tasks go
//! on. So a task can act on an answer that has become old since it arrived.
//!
//! Invariant: while no machine starves, nothing is drawn and no task waits.

use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use super::Machine;
use super::clock::{Sleep, sleep};
use super::steps::{OnBehalf, inherited};

/// How the tasks of a machine starve.
#[derive(Clone, Debug)]
pub struct Starvation {
    /// A task waits at one of so many wake-ups. At least 1.
    pub one_in: u32,
    /// The longest wait. Short ones are more common.
    pub longest: Duration,
    pub random: ChaCha12Rng,
}

thread_local! {
    /// By machine. A simulation is one thread.
    static STARVING: RefCell<BTreeMap<u64, Starvation>> = const { RefCell::new(BTreeMap::new()) };
}

/// Let the tasks of `machine` starve, in this life and later ones. `None` ends that, but no wait that has begun.
pub fn starve(machine: &Machine, starvation: Option<Starvation>) {
    STARVING.with_borrow_mut(|starving| match starvation {
        Some(starvation) => starving.insert(machine.number(), starvation),
        None => starving.remove(&machine.number()),
    });
}

/// How long the task that was just woken waits.
fn draw_wait() -> Option<Duration> {
    STARVING.with_borrow_mut(|starving| {
        if starving.is_empty() {
            return None;
        }
        let Starvation { one_in, longest, random } = starving.get_mut(&super::machine_number())?;
        random.random_ratio(1, *one_in).then(|| longest.mul_f64(random.random::<f64>().powi(2)))
    })
}

/// The future of a task, which may have to wait before each poll.
pub(crate) struct Scheduled<T> {
    future: OnBehalf<dyn Future<Output = T> + Send>,
    wait: Option<Sleep>,
}

/// `future` as the executor is to run it.
pub(crate) fn scheduled<F: Future + Send + 'static>(future: F) -> Scheduled<F::Output> {
    let future: Pin<Box<dyn Future<Output = F::Output> + Send>> = Box::pin(future);
    Scheduled { future: inherited(future), wait: None }
}

impl<T> Future for Scheduled<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        if self.wait.is_none() {
            self.wait = draw_wait().map(sleep);
        }
        if let Some(wait) = &mut self.wait {
            // Wake-ups meanwhile are not lost: the future is polled afterwards in any case.
            ready!(Pin::new(wait).poll(cx));
            self.wait = None;
        }
        super::observer::observed(Pin::new(&mut self.future).poll(cx))
    }
}
