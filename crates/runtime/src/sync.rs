//! Channels and locks between tasks. Bounded channels only.

/// In a simulation it registers as a [counter](crate::counter), and all its permits must be free at rest.
pub use crate::side::Semaphore;
/// A semaphore whose permits are held at rest too, such as by calls that wait for news. Its owner
/// [registers](crate::counter::register_recounted) it with a recount.
pub use tokio::sync::Semaphore as StandingSemaphore;
pub use tokio::sync::{
    Mutex, MutexGuard, Notify, OwnedMutexGuard, OwnedSemaphorePermit, RwLock, SemaphorePermit, broadcast, mpsc::Receiver, mpsc::Sender,
    mpsc::channel, mpsc::error::TrySendError, oneshot, watch,
};
