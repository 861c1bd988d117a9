//! The blobs of one body on their way to the drives, while the next one is read.
//!
//! Always holds:
//! - Blobs are listed in the order of the body, whichever is durable first. None is listed behind one that failed.
//! - Two blobs are sent at once only if the last one was quick. The second keeps the drives busy while the first is confirmed. On a slow
//!   link it would only double the time of both, and cause hedges and timeouts.

use super::Error;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use protocol::BlobRef;
use runtime::time;
use std::pin::pin;
use std::time::Duration;

/// A blob is quick if it is durable within this time: half of the least after which a slot counts as slow.
const QUICK: Duration = Duration::from_millis(100);

/// Blobs make progress only while one of its methods is awaited. After an error the caller drops it.
#[derive(Default)]
pub(super) struct Pipeline<'a> {
    /// Each gives the time that it took.
    sending: FuturesOrdered<BoxFuture<'a, Result<(BlobRef, Duration), Error>>>,
    safe: Vec<BlobRef>,
    was_quick: bool,
}

impl<'a> Pipeline<'a> {
    /// Take the next blob, after [`make_room`](Self::make_room).
    pub fn send(&mut self, blob: impl Future<Output = Result<BlobRef, Error>> + Send + 'a) {
        let since = time::now();
        self.sending.push_back(Box::pin(async move { Ok((blob.await?, time::since(since))) }));
    }

    /// Await `future` while the blobs are being sent.
    pub async fn alongside<T>(&mut self, future: impl Future<Output = T>) -> Result<T, Error> {
        let mut future = pin!(future);
        while self.is_sending() {
            runtime::select! {
                sent = self.await_oldest() => sent?,
                done = &mut future => return Ok(done),
            }
        }
        Ok(future.await)
    }

    /// Wait until another blob may be sent.
    pub async fn make_room(&mut self) -> Result<(), Error> {
        while self.sending.len() > usize::from(self.was_quick) {
            self.await_oldest().await?;
        }
        Ok(())
    }

    /// Wait until the oldest blob that is being sent, if any, is durable. Can be cancelled without loss.
    pub async fn await_oldest(&mut self) -> Result<(), Error> {
        if let Some((blob, took)) = self.sending.next().await.transpose()? {
            self.safe.push(blob);
            self.was_quick = took < QUICK;
        }
        Ok(())
    }

    /// All blobs, once they are durable.
    pub async fn finish(mut self) -> Result<Vec<BlobRef>, Error> {
        while self.is_sending() {
            self.await_oldest().await?;
        }
        Ok(self.safe)
    }

    pub fn is_sending(&self) -> bool {
        !self.sending.is_empty()
    }

    /// Blobs that are durable or being sent.
    pub fn blob_count(&self) -> usize {
        self.safe.len() + self.sending.len()
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use futures::FutureExt;
    use protocol::{BlobId, VolumeId, WriterId};
    use runtime::sync::oneshot;

    fn blob(counter: u64) -> BlobRef {
        BlobRef { volume: VolumeId(1), blob: BlobId { writer: WriterId(1), counter }, bytes: 1, checksum: 0 }
    }

    /// A blob that fails if the sender is dropped.
    fn send(pipeline: &mut Pipeline<'_>) -> oneshot::Sender<BlobRef> {
        let (sender, receiver) = oneshot::channel();
        pipeline.send(receiver.map(|sent| sent.map_err(|_| Error::Busy)));
        sender
    }

    #[test]
    fn a_blob_that_overtakes_keeps_its_place_and_hides_no_failure() {
        for succeeds in [true, false] {
            let mut pipeline = Pipeline::default();
            let first = send(&mut pipeline);
            send(&mut pipeline).send(blob(2)).unwrap();
            let mut finished = pin!(pipeline.finish());
            assert!(finished.as_mut().now_or_never().is_none());
            if succeeds {
                first.send(blob(1)).unwrap()
            } else {
                drop(first)
            }
            assert_eq!(runtime::process::block_on(finished).ok(), succeeds.then(|| vec![blob(1), blob(2)]));
        }
    }

    #[test]
    fn two_blobs_are_sent_at_once_only_after_a_quick_one() {
        for (times, at_once) in [(vec![], 1), (vec![QUICK / 2], 2), (vec![QUICK / 2, QUICK], 1)] {
            let mut pipeline = Pipeline::default();
            for took in times {
                pipeline.sending.push_back(Box::pin(async move { Ok((blob(1), took)) }));
                pipeline.await_oldest().now_or_never().unwrap().unwrap();
            }
            let sent: Vec<_> = (0..3).map_while(|_| pipeline.make_room().now_or_never().map(|_| send(&mut pipeline))).collect();
            assert_eq!(sent.len(), at_once);
        }
    }
}
