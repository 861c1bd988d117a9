//! Counters of held resources: memory, claimed space, permits, and work under way.
//!
//! A counter that is a little wrong harms no short run, but after months it refuses every request. So each counter registers itself, and
//! the simulator demands its *true value* whenever a store rests. That is zero, unless the counter says how to recount it.
//!
//! A [`Tally`] and a [`Semaphore`](crate::sync::Semaphore) register when they are made. A count inside other state needs [`Registered`]
//! or [`register`]. In production nothing is registered.
//!
//! Always holds: registering keeps nothing alive. A counter is forgotten with its owner, or with the process that made it.

use crate::side;
use std::borrow::Borrow;
use std::ops::Deref;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

/// A sum of what is held at present. Each part of it is a [`Holding`].
#[derive(Debug)]
pub struct Tally(Arc<AtomicUsize>);

/// A part of a [`Tally`], until it is dropped.
#[derive(Debug)]
#[must_use = "dropping it gives the amount back"]
pub struct Holding {
    sum: Arc<AtomicUsize>,
    amount: usize,
}

impl Tally {
    /// An empty one. `name` says what it counts, such as "bytes of queued messages".
    pub fn new(name: &'static str) -> Tally {
        let sum = Arc::new(AtomicUsize::new(0));
        register(name, &sum, |sum| sum.load(Ordering::Relaxed));
        Tally(sum)
    }

    #[inline]
    pub fn hold(&self, amount: usize) -> Holding {
        self.0.fetch_add(amount, Ordering::Relaxed);
        Holding { sum: self.0.clone(), amount }
    }

    #[inline]
    pub fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

impl Holding {
    /// Give back `amount`, or all if it has less.
    #[inline]
    pub fn release(&mut self, amount: usize) {
        let released = amount.min(self.amount);
        self.amount -= released;
        self.sum.fetch_sub(released, Ordering::Relaxed);
    }
}

impl Drop for Holding {
    #[inline]
    fn drop(&mut self) {
        self.release(self.amount);
    }
}

/// Register a counter of `owner` that is zero at rest. The simulator calls `count` between two tasks, so it must not take a lock that a
/// drive's job holds while it blocks.
#[inline(always)]
pub fn register<T: Send + Sync + 'static>(name: &'static str, owner: &Arc<T>, count: fn(&T) -> usize) {
    register_recounted(name, owner, move |owner| (count(owner), 0));
}

/// As [`register`], for a counter that is not zero at rest. `read` returns its value, and then its true value.
#[inline(always)]
pub fn register_recounted<T: Send + Sync + 'static>(
    name: &'static str,
    owner: &Arc<T>,
    read: impl Fn(&T) -> (usize, usize) + Send + Sync + 'static,
) {
    side::register_counter::<T>(name, owner, read);
}

/// A token whose clones are counted. Its maker keeps the result, and no other clone lives at rest.
pub fn token(name: &'static str) -> Arc<()> {
    let token = Arc::new(());
    let clones = Arc::downgrade(&token);
    // The maker has one reference, and the simulator has another while it reads.
    register_recounted(name, &token, move |()| (clones.strong_count().saturating_sub(2), 0));
    token
}

/// For reading a counter whose state is under a lock.
pub fn locked<T>(state: &Mutex<T>) -> MutexGuard<'_, T> {
    state.lock().expect("nothing panics under this lock")
}

/// State with counters that is in no `Arc` of its own. In production it is just the state.
#[derive(Debug)]
pub struct Registered<T>(side::CounterOwner<T>);

impl<T: Send + Sync + 'static> Registered<T> {
    /// See [`register`].
    #[inline(always)]
    pub fn new(name: &'static str, state: T, count: fn(&T) -> usize) -> Registered<T> {
        Registered::recounted(name, state, move |state| (count(state), 0))
    }

    /// See [`register_recounted`].
    #[inline(always)]
    pub fn recounted(name: &'static str, state: T, read: impl Fn(&T) -> (usize, usize) + Send + Sync + 'static) -> Registered<T> {
        Registered(side::counter_owner(state)).and_recounted(name, read)
    }

    /// Register a further counter of the same state.
    #[inline(always)]
    pub fn and_recounted(self, name: &'static str, read: impl Fn(&T) -> (usize, usize) + Send + Sync + 'static) -> Registered<T> {
        side::register_counter::<T>(name, &self.0, read);
        self
    }
}

impl<T> Deref for Registered<T> {
    type Target = T;

    #[inline(always)]
    fn deref(&self) -> &T {
        Borrow::<T>::borrow(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holding_gives_back_what_it_took_and_no_more() {
        let tally = Tally::new("bytes");
        let mut first = tally.hold(10);
        let second = tally.hold(5);
        first.release(4);
        assert_eq!(tally.get(), 11);
        first.release(100);
        drop(first);
        assert_eq!(tally.get(), 5);
        drop(second);
        assert_eq!(tally.get(), 0);
    }
}
