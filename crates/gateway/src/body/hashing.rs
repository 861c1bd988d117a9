//! Where the digests of a body are computed: in place, or on another thread while the body is read, encoded and sent.
//!
//! Always holds:
//! - Either way the digests cover every byte once, in order.
//! - A thread gets copies, at most [`QUEUED_BATCHES`] + 2 batches of them. A slice could keep a buffer of any size alive.

use super::digest::Digests;
use runtime::sync::{OwnedSemaphorePermit, Receiver, Semaphore, Sender, channel};
use runtime::task::{self, Task};
use std::sync::Arc;

/// Bodies of a gateway that are hashed on other threads at once. Further ones are hashed in place, so none waits for another.
const THREADS: usize = 4;
/// Enough to keep a thread busy while a blob is encoded.
const QUEUED_BATCHES: usize = 3;
const BATCHES_PER_BLOB: usize = 8;
const BATCH_BYTES_MIN: usize = 16 << 10;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// A body of up to this many batches is hashed in place.
const SHORT_BODY_BATCHES: usize = 4;

/// A gateway's allowance of threads for hashing.
pub struct HashingThreads {
    free: Arc<Semaphore>,
    batch_bytes: usize,
}

impl HashingThreads {
    pub fn new(blob_bytes: usize) -> HashingThreads {
        let batch_bytes = (blob_bytes / BATCHES_PER_BLOB).clamp(BATCH_BYTES_MIN, BATCH_BYTES_MAX);
        HashingThreads { free: Semaphore::new(THREADS).into(), batch_bytes }
    }
}

/// The digests of one body under way.
pub(super) enum Hashing {
    InPlace(Box<Digests>),
    OnThread { batch: Vec<u8>, queue: Sender<Vec<u8>>, task: Task<Box<Digests>>, _thread: OwnedSemaphorePermit },
}

impl Hashing {
    /// Continue on another thread, if one is free and the `remaining` bytes are worth it.
    pub fn offload(self, threads: &HashingThreads, remaining: u64) -> Hashing {
        let Hashing::InPlace(digests) = self else { return self };
        if remaining > (SHORT_BODY_BATCHES * threads.batch_bytes) as u64
            && let Ok(_thread) = threads.free.clone().try_acquire_owned()
        {
            let (queue, batches) = channel(QUEUED_BATCHES);
            let task = task::spawn(hash_batches(digests, batches));
            return Hashing::OnThread { batch: Vec::with_capacity(threads.batch_bytes), queue, task, _thread };
        }
        Hashing::InPlace(digests)
    }

    /// Wait until [`update`](Self::update) can take bytes, and return how many. Can be cancelled without loss.
    pub async fn room(&mut self) -> usize {
        let Hashing::OnThread { batch, queue, .. } = self else { return usize::MAX };
        if batch.len() == batch.capacity() {
            match queue.reserve().await {
                Ok(place) => place.send(std::mem::replace(batch, Vec::with_capacity(batch.len()))),
                // The task panicked or the node is stopping, so `finish` gives no digests.
                Err(_) => batch.clear(),
            }
        }
        batch.capacity() - batch.len()
    }

    /// The next bytes of the body, at most as many as there is [`room`](Self::room) for.
    pub fn update(&mut self, bytes: &[u8]) {
        match self {
            Hashing::InPlace(digests) => digests.update(bytes),
            Hashing::OnThread { batch, .. } => batch.extend_from_slice(bytes),
        }
    }

    /// The digests, once they cover all bytes.
    pub async fn finish(self) -> Box<Digests> {
        match self {
            Hashing::InPlace(digests) => digests,
            Hashing::OnThread { batch, queue, task, _thread } => {
                // This fails only if the task gives no result.
                _ = queue.send(batch).await;
                drop(queue);
                task.await
            }
        }
    }
}

/// Occupies a thread only while batches are queued.
async fn hash_batches(mut digests: Box<Digests>, mut batches: Receiver<Vec<u8>>) -> Box<Digests> {
    while let Some(first) = batches.recv().await {
        let hash_queued = move || {
            std::iter::once(first).chain(std::iter::from_fn(|| batches.try_recv().ok())).for_each(|batch| digests.update(&batch));
            (digests, batches)
        };
        (digests, batches) = task::compute(hash_queued).await;
    }
    digests
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use crate::body::digest::ExpectedDigests;
    use futures::FutureExt;
    use runtime::process::block_on;

    fn in_place() -> Hashing {
        Hashing::InPlace(Box::new(Digests::new(ExpectedDigests::default().or_default())))
    }

    #[test]
    fn a_thread_gives_the_same_digests_although_waits_are_cancelled() {
        block_on(async {
            for bytes in [0, 1, BATCH_BYTES_MIN, BATCH_BYTES_MIN + 1, 100 * BATCH_BYTES_MIN - 1] {
                let body: Vec<u8> = (0..=250).cycle().take(bytes).collect();
                let (mut here, mut there) = (in_place(), in_place().offload(&HashingThreads::new(0), u64::MAX));
                here.update(&body);
                let mut rest = &body[..];
                while !rest.is_empty() {
                    _ = there.room().now_or_never();
                    let room = there.room().await;
                    assert!((1..=BATCH_BYTES_MIN).contains(&room));
                    there.update(rest.split_off(..room.min(rest.len()).min(10_000)).unwrap());
                }
                assert_eq!(there.finish().await.finish(None).unwrap(), here.finish().await.finish(None).unwrap(), "{bytes} bytes");
            }
        });
    }

    #[test]
    fn threads_are_limited_and_a_dropped_body_frees_its_own() {
        block_on(async {
            let threads = HashingThreads::new(0);
            let offload = |bytes| Some(in_place().offload(&threads, bytes)).filter(|hashing| matches!(hashing, Hashing::OnThread { .. }));
            assert!(offload(1000).is_none());
            let mut bodies: Vec<_> = (0..=THREADS).filter_map(|_| offload(1 << 30)).collect();
            assert_eq!(bodies.len(), THREADS);
            bodies.pop();
            assert!(offload(1 << 30).is_some());
        });
    }
}
