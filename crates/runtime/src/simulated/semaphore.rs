//! Tokio's semaphore, registered as a [counter](crate::counter): at rest, none of its permits is taken.

use std::ops::Deref;
use std::panic::Location;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::{AcquireError, OwnedSemaphorePermit, SemaphorePermit, TryAcquireError};

/// It has the methods of tokio's, and gives the same permits.
#[derive(Debug)]
pub struct Semaphore {
    inner: Arc<tokio::sync::Semaphore>,
    /// All permits, taken or not.
    total: Arc<AtomicUsize>,
}

impl Semaphore {
    /// The counter is named after the place of this call.
    #[track_caller]
    pub fn new(permits: usize) -> Semaphore {
        let place = Location::caller();
        let inner = Arc::new(tokio::sync::Semaphore::new(permits));
        let total = Arc::new(AtomicUsize::new(permits));
        // The test clients and the simulator may keep their own permits.
        if !place.file().starts_with("jepsen-like/") && !place.file().starts_with("sim/") {
            let name = format!("taken permits of the semaphore at {}:{}", place.file(), place.line());
            let total = total.clone();
            // A permit that was added without `add_permits` would show as a difference too.
            super::register_counter(&name, &inner, move |inner| (total.load(Ordering::Relaxed).abs_diff(inner.available_permits()), 0));
        }
        Semaphore { inner, total }
    }

    pub fn add_permits(&self, count: usize) {
        self.total.fetch_add(count, Ordering::Relaxed);
        self.inner.add_permits(count);
    }

    pub async fn acquire(&self) -> Result<SemaphorePermit<'_>, AcquireError> {
        self.inner.acquire().await
    }

    pub async fn acquire_owned(self: Arc<Self>) -> Result<OwnedSemaphorePermit, AcquireError> {
        self.inner.clone().acquire_owned().await
    }

    pub async fn acquire_many_owned(self: Arc<Self>, count: u32) -> Result<OwnedSemaphorePermit, AcquireError> {
        self.inner.clone().acquire_many_owned(count).await
    }

    pub fn try_acquire_owned(self: Arc<Self>) -> Result<OwnedSemaphorePermit, TryAcquireError> {
        self.inner.clone().try_acquire_owned()
    }

    pub fn try_acquire_many_owned(self: Arc<Self>, count: u32) -> Result<OwnedSemaphorePermit, TryAcquireError> {
        self.inner.clone().try_acquire_many_owned(count)
    }
}

impl Deref for Semaphore {
    type Target = tokio::sync::Semaphore;

    fn deref(&self) -> &tokio::sync::Semaphore {
        &self.inner
    }
}
