//! Keeps a connection open for a client that closed its sending side and still waits for the answer.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use runtime::io::{AsyncRead, AsyncWrite, Duplex, ReadBuf};
use runtime::time::{self, Instant};

use super::table::{CLOSED_GLANCE, ConnectionHandle};

/// The stream that hyper sees. While a request is active it hides the client's EOF, which hyper would take for the end of the connection.
/// It lies above TLS, which has an EOF of its own.
pub(crate) struct HalfClose {
    stream: Box<dyn Duplex>,
    handle: Arc<ConnectionHandle>,
    /// When the client was seen to have closed its side.
    closed: Option<Instant>,
    closed_wait: Duration,
    /// Pause until the next check of whether hyper may see the EOF.
    closed_pause: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl HalfClose {
    /// After the client's EOF, a request has `closed_wait` to begin its answer.
    pub(crate) fn new(stream: Box<dyn Duplex>, handle: Arc<ConnectionHandle>, closed_wait: Duration) -> HalfClose {
        HalfClose { stream, handle, closed: None, closed_wait, closed_pause: None }
    }

    /// Ready once the client is no longer owed an answer.
    fn poll_closed(&mut self, closed: Instant, cx: &mut Context<'_>) -> Poll<()> {
        while self.handle.is_owed_an_answer(time::since(closed), self.closed_wait) {
            let pause = self.closed_pause.get_or_insert_with(|| Box::pin(time::sleep(CLOSED_GLANCE)));
            ready!(pause.as_mut().poll(cx));
            self.closed_pause = None;
        }
        Poll::Ready(())
    }
}

impl AsyncRead for HalfClose {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let closed = match self.closed {
            Some(closed) => closed,
            None => {
                let before = buffer.remaining();
                match ready!(Pin::new(&mut self.stream).poll_read(cx, buffer)) {
                    // Many clients leave out TLS's `close_notify`. A request that was cut shows by its length.
                    Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
                    read => read?,
                }
                if buffer.remaining() < before || before == 0 {
                    return Poll::Ready(Ok(()));
                }
                *self.closed.insert(time::now())
            }
        };
        self.poll_closed(closed, cx).map(Ok)
    }
}

impl AsyncWrite for HalfClose {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, parts: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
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
