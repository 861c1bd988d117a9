//! The blobs of one body on their way to the drives, while the next one is read.
//!
//! Always holds: blobs are listed in the order of the body, whichever is durable first. None is listed behind one that failed.

use super::Error;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use protocol::BlobRef;
use std::pin::pin;

/// Most blobs of a body that are being read or sent. With 8 MiB each they fill a link of 1 Gbit/s and 100 ms.
pub(super) const BLOBS_MAX: usize = 4;

/// Blobs make progress only while one of its methods is awaited. After an error the caller drops it.
#[derive(Default)]
pub(super) struct Pipeline<'a> {
    sending: FuturesOrdered<BoxFuture<'a, Result<BlobRef, Error>>>,
    safe: Vec<BlobRef>,
}

impl<'a> Pipeline<'a> {
    /// Take the next blob, after [`make_room`](Self::make_room).
    pub(super) fn send(&mut self, blob: impl Future<Output = Result<BlobRef, Error>> + Send + 'a) {
        self.sending.push_back(Box::pin(blob));
    }

    /// Await `future` while the blobs are being sent.
    pub(super) async fn alongside<T>(&mut self, future: impl Future<Output = T>) -> Result<T, Error> {
        let mut future = pin!(future);
        while self.is_sending() {
            runtime::select! {
                sent = self.await_oldest() => sent?,
                done = &mut future => return Ok(done),
            }
        }
        Ok(future.await)
    }

    /// Wait until another blob may be read. A body reads ahead only while the window `has_room`, so that bodies take turns on a full link.
    pub(super) async fn make_room(&mut self, has_room: impl Fn() -> bool) -> Result<(), Error> {
        while self.sending.len() >= BLOBS_MAX || (self.is_sending() && !has_room()) {
            self.await_oldest().await?;
        }
        Ok(())
    }

    /// Wait until the oldest blob that is being sent, if any, is durable. Can be cancelled without loss.
    pub(super) async fn await_oldest(&mut self) -> Result<(), Error> {
        self.safe.extend(self.sending.next().await.transpose()?);
        Ok(())
    }

    /// All blobs, once they are durable.
    pub(super) async fn finish(mut self) -> Result<Vec<BlobRef>, Error> {
        while self.is_sending() {
            self.await_oldest().await?;
        }
        Ok(self.safe)
    }

    pub(super) fn is_sending(&self) -> bool {
        !self.sending.is_empty()
    }

    /// Blobs that are durable or being sent.
    pub(super) fn blob_count(&self) -> usize {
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
    fn several_blobs_are_sent_at_once_only_while_the_window_has_room() {
        for (has_room, at_once) in [(false, 1), (true, BLOBS_MAX)] {
            let mut pipeline = Pipeline::default();
            let sent: Vec<_> = (0..9).map_while(|_| pipeline.make_room(|| has_room).now_or_never().map(|_| send(&mut pipeline))).collect();
            assert_eq!(sent.len(), at_once);
        }
    }
}
