//! Ends a connection with an answer that hyper cannot write, because it is not well-formed HTTP. Only some refusals of `mc admin` need one.
//!
//! Always holds: only the first answer of a connection is replaced. On any other connection, every byte passes unchanged.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use runtime::io::{AsyncRead, AsyncWrite, ReadBuf};

/// An extension of a response that closes its connection: the text that is sent in its place, from the status line on.
#[derive(Clone)]
pub(crate) struct VerbatimAnswer(pub String);

/// The stream that hyper writes to. If `answer` is set before the first write, it sends that and discards what hyper writes.
pub(crate) struct Verbatim<S> {
    stream: S,
    answer: Arc<OnceLock<VerbatimAnswer>>,
    sent_bytes: usize,
    /// hyper has begun an answer of its own. It may still hold the end of that one when it takes the next request.
    is_passing: bool,
}

impl<S: AsyncWrite + Unpin> Verbatim<S> {
    pub(crate) fn new(stream: S, answer: Arc<OnceLock<VerbatimAnswer>>) -> Verbatim<S> {
        Verbatim { stream, answer, sent_bytes: 0, is_passing: false }
    }

    /// Sends the rest of the answer. Returns whether there is one.
    fn poll_answer(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        let Some(VerbatimAnswer(text)) = self.answer.get().filter(|_| !self.is_passing) else {
            self.is_passing = true;
            return Poll::Ready(Ok(false));
        };
        while self.sent_bytes < text.len() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &text.as_bytes()[self.sent_bytes..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => self.sent_bytes += bytes,
            }
        }
        Poll::Ready(Ok(true))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Verbatim<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Verbatim<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if ready!(self.poll_answer(cx))? {
            return Poll::Ready(Ok(bytes.len()));
        }
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, parts: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        if ready!(self.poll_answer(cx))? {
            return Poll::Ready(Ok(parts.iter().map(|part| part.len()).sum()));
        }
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
