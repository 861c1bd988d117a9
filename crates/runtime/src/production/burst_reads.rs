//! rustls asks its socket for 4 KiB at a time, so it needs a read buffer. With a small one, a shard takes many system calls, and most of
//! them also send an acknowledgement. A large one for every peer would take too much memory. So the buffer is large only during a *burst*,
//! which begins with a read that fills the small one.
//!
//! Always holds: a connection that waits for bytes has only the small buffer.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use crate::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// Of the small buffer.
pub(super) const READ_BUFFER_BYTES: usize = 32 << 10;
/// Much more would leave the processor's cache before it is decrypted.
const BURST_BYTES: usize = 256 << 10;

/// A stream whose reads are buffered. Writes pass through.
pub(super) struct BurstReads<S> {
    stream: S,
    buffer: Vec<u8>,
    /// Of `buffer`.
    taken_bytes: usize,
}

impl<S> BurstReads<S> {
    pub(super) fn new(stream: S) -> BurstReads<S> {
        BurstReads { stream, buffer: Vec::with_capacity(READ_BUFFER_BYTES), taken_bytes: 0 }
    }
}

impl<S: AsyncRead + Unpin> BurstReads<S> {
    /// Call it only when all of the buffer was taken.
    fn poll_refill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.buffer.len() == self.buffer.capacity() && self.buffer.capacity() < BURST_BYTES {
            self.buffer = Vec::with_capacity(BURST_BYTES);
        }
        self.buffer.clear();
        self.taken_bytes = 0;
        let read = pin!(self.stream.read_buf(&mut self.buffer)).poll(cx);
        if read.is_pending() && self.buffer.capacity() >= BURST_BYTES {
            self.buffer = Vec::with_capacity(READ_BUFFER_BYTES);
        }
        read
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for BurstReads<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, target: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.taken_bytes == this.buffer.len() {
            ready!(this.poll_refill(cx))?;
        }
        let rest = &this.buffer[this.taken_bytes..];
        let bytes = rest.len().min(target.remaining());
        target.put_slice(&rest[..bytes]);
        this.taken_bytes += bytes;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for BurstReads<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::{AsyncWriteExt, duplex};

    #[tokio::test]
    async fn bytes_keep_their_order_and_only_a_burst_has_the_large_buffer() {
        let (mut near, far) = duplex(4 * BURST_BYTES);
        let mut far = BurstReads::new(far);
        for bytes in [1, READ_BUFFER_BYTES, READ_BUFFER_BYTES + 1, 100, 3 * BURST_BYTES + 7] {
            let sent: Vec<u8> = (0..=250).cycle().take(bytes).collect();
            near.write_all(&sent).await.unwrap();
            let mut received = vec![0; bytes];
            for piece in received.chunks_mut(4000) {
                far.read_exact(piece).await.unwrap();
            }
            assert!(received == sent, "{bytes} bytes");
            assert_eq!(far.buffer.capacity() == BURST_BYTES, bytes > READ_BUFFER_BYTES);
            assert!(futures::poll!(pin!(far.read_u8())).is_pending());
            assert_eq!(far.buffer.capacity(), READ_BUFFER_BYTES);
        }
        drop(near);
        assert_eq!(far.read(&mut [0]).await.unwrap(), 0);
    }
}
