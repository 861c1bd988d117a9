//! A client's socket. It times out if the client does not read, and lingers at the end if the client is still sending.
//!
//! A write that waits does not prove that the client has stopped. The kernel queues megabytes for a socket, and takes more only once a
//! third of them is gone, which lasts over a minute at 16 KB/s. So before the socket gives up, it checks whether that queue has shrunk.
//! A shorter queue would work too, but would make every fast download wake up more often.
//!
//! Always holds: it lies below TLS. So every wait for the client passes here, also that for bytes which TLS has buffered.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use runtime::io::{AsyncRead, AsyncWrite, ReadBuf};
use runtime::net::TcpStream;
use runtime::time;

use super::table::ConnectionHandle;
use crate::body::patience::Patience;
use crate::metrics::Figures;

/// A response of which less than this is taken in `write_idle` is given up.
const WRITE_BYTES_MIN: usize = 4096;
/// Most bytes of a refused request that are still read.
const LINGER_BYTES_MAX: usize = 64 << 20;

/// A TCP stream that reports to its [`ConnectionHandle`] and to the metrics.
pub(crate) struct Socket {
    stream: TcpStream,
    patience: Patience,
    /// While a write waits: the bytes in the kernel's queue when the wait began, or when it was last prolonged.
    queued_bytes: Option<usize>,
    /// Whether all bytes that were read belong to requests that were read whole.
    is_clean: Arc<AtomicBool>,
    /// Whether the client has closed its side.
    is_closed: bool,
    linger_wait: Duration,
    linger: Option<Linger>,
    handle: Arc<ConnectionHandle>,
    figures: Figures,
}

struct Linger {
    end: Pin<Box<dyn Future<Output = ()> + Send>>,
    bytes_left: usize,
}

impl Socket {
    /// Writes fail after `write_idle` almost without progress. Unless `is_clean` is set, a shutdown reads on for up to `linger_wait`.
    pub(crate) fn new(
        stream: TcpStream,
        is_clean: Arc<AtomicBool>,
        write_idle: Duration,
        linger_wait: Duration,
        handle: Arc<ConnectionHandle>,
        figures: Figures,
    ) -> Socket {
        let patience = Patience::new(write_idle, WRITE_BYTES_MIN);
        Socket { stream, patience, queued_bytes: None, is_clean, is_closed: false, linger_wait, linger: None, handle, figures }
    }

    /// Count what was written, or give up when the client has taken too little for too long.
    fn judge_write(&mut self, written: Poll<io::Result<usize>>, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        self.handle.set_writing(written.is_pending());
        match written {
            Poll::Ready(Ok(bytes)) => {
                self.queued_bytes = None;
                self.patience.progress(bytes);
                self.figures.sent(bytes);
                Poll::Ready(Ok(bytes))
            }
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Pending => {
                ready!(self.poll_stalled(cx));
                Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client does not read the response")))
            }
        }
    }

    /// Call while a write waits. Ready once the client has taken too little from the kernel's queue during a whole `write_idle`.
    fn poll_stalled(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let queued_before = self.queued_bytes.get_or_insert_with(|| self.stream.queued_bytes());
        loop {
            ready!(self.patience.poll_exhausted(cx));
            let queued_now = self.stream.queued_bytes();
            let taken_bytes = queued_before.saturating_sub(queued_now);
            if taken_bytes < WRITE_BYTES_MIN {
                return Poll::Ready(());
            }
            *queued_before = queued_now;
            self.patience.progress(taken_bytes);
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.remaining();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        if buffer.remaining() < before {
            self.is_clean.store(false, Ordering::Relaxed);
            self.handle.heard();
            self.figures.received(before - buffer.remaining());
        } else if before > 0 {
            self.is_closed = true;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.judge_write(written, cx)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, parts: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        self.judge_write(written, cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.linger.is_none() {
            ready!(Pin::new(&mut this.stream).poll_shutdown(cx))?;
            if this.is_clean.load(Ordering::Relaxed) || this.is_closed {
                return Poll::Ready(Ok(()));
            }
            this.linger = Some(Linger { end: Box::pin(time::sleep(this.linger_wait)), bytes_left: LINGER_BYTES_MAX });
        }
        let linger = this.linger.as_mut().expect("set above");
        let mut sink = [0; 16 << 10];
        loop {
            // First the clock: a client that never stops sending must not starve it.
            if linger.end.as_mut().poll(cx).is_ready() {
                return Poll::Ready(Ok(()));
            }
            let mut read = ReadBuf::new(&mut sink);
            match ready!(Pin::new(&mut this.stream).poll_read(cx, &mut read)) {
                Ok(()) if !read.filled().is_empty() && read.filled().len() < linger.bytes_left => linger.bytes_left -= read.filled().len(),
                Ok(()) | Err(_) => return Poll::Ready(Ok(())),
            }
        }
    }
}
