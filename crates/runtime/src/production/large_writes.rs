//! rustls encrypts at most 64 KiB ahead of the socket, so a download would take a system call for each 64 KiB. A higher limit for every
//! connection would let stalled clients hold memory that nothing has admitted. So only a *large* write gets one, and it is reported as
//! done only once the socket has taken all of it.
//!
//! Always holds: more than [`USUAL_BYTES`] are buffered only while the caller still holds their plain text. So whatever bounds the
//! caller's large buffers bounds these too.

use std::io::{self, IoSlice, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio_rustls::server::TlsStream;

use crate::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The default limit of rustls.
const USUAL_BYTES: usize = 64 << 10;
/// A write of more than this is large. A gateway's ordinary chunk stays below it, together with what hyper has buffered.
const ORDINARY_BYTES_MAX: usize = 192 << 10;
/// A gateway's large chunk fits, with the head of its response.
const LARGE_BYTES_MAX: usize = 576 << 10;

/// A server's TLS stream. After a write that was pending, the caller must offer the same bytes again, as hyper and `write_all` do.
pub(super) struct LargeWrites<S> {
    stream: TlsStream<S>,
    /// Bytes that are encrypted already, and that the caller takes to be unwritten.
    unreported_bytes: usize,
}

impl<S> LargeWrites<S> {
    pub(super) fn new(stream: TlsStream<S>) -> LargeWrites<S> {
        LargeWrites { stream, unreported_bytes: 0 }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for LargeWrites<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(self: Pin<&mut Self>, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let offered_bytes: usize = parts.iter().map(|part| part.len()).sum();
        if this.unreported_bytes == 0 {
            if offered_bytes <= ORDINARY_BYTES_MAX {
                return Pin::new(&mut this.stream).poll_write_vectored(cx, parts);
            }
            // The buffer has at most the usual bytes now, so it takes some of these.
            let (_, connection) = this.stream.get_mut();
            connection.set_buffer_limit(Some(LARGE_BYTES_MAX));
            let written = connection.writer().write_vectored(parts);
            connection.set_buffer_limit(Some(USUAL_BYTES));
            this.unreported_bytes = written?;
        }
        ready!(Pin::new(&mut this.stream).poll_flush(cx))?;
        let reported_bytes = this.unreported_bytes.min(offered_bytes);
        this.unreported_bytes -= reported_bytes;
        Poll::Ready(Ok(reported_bytes))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for LargeWrites<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}
