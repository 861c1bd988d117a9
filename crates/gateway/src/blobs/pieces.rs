//! The body of a response as a stream: a `Cursor` fetches into a `Window` while the client takes from it.
//!
//! Always holds: a stream that cannot continue is cut, never padded.

use super::read::{Cursor, Error, ReadPath, Source};
use super::window::Window;
use crate::connection::table::ConnectionHandle;
use crate::tenants::tenant::Tenant;
use bytes::Bytes;
use futures::Stream;
use runtime::sync::oneshot;
use runtime::task::Task;
use s3s::StdError;
use s3s::stream::{ByteStream, RemainingLength};
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tracing::{Instrument, Span};

/// The bytes of a response.
pub(crate) struct Pieces {
    window: Arc<Window>,
    /// What is left of the chunk that was taken last.
    chunk: std::vec::IntoIter<Bytes>,
    connection: Option<Arc<ConnectionHandle>>,
    /// At hand while nothing is being fetched.
    cursor: Option<Cursor>,
    fetching: Option<Task<(Cursor, Result<(), Error>)>>,
    /// Resolves once that task has asked the slots. The executor keeps a new task for the thread that spawned it. If that thread went on
    /// writing to a client that never makes it wait, the next blob would be fetched only after this one was sent.
    launched: Option<oneshot::Receiver<()>>,
    failure: Option<Error>,
    remaining: u64,
    /// The request's span. The connection polls this stream after the operation has returned, and so outside that span.
    span: Span,
}

impl Pieces {
    /// Stream `range` of the source. Returns once the first piece is fetched. `connection` is the client's.
    /// `is_open_range`: the client has asked for `bytes=N-`. Without `uses_cache`, all bytes come from the drives.
    pub(crate) async fn open(
        path: &Arc<ReadPath>,
        source: Source,
        range: Range<u64>,
        is_open_range: bool,
        uses_cache: bool,
        connection: Option<Arc<ConnectionHandle>>,
        tenant: Option<Arc<Tenant>>,
    ) -> Result<Pieces, Error> {
        let remaining = range.end - range.start;
        let window = Window::open(range.clone(), path.share(remaining), connection.clone());
        let mut cursor = path.cursor(source, range);
        cursor.tenant = tenant;
        cursor.uses_cache = uses_cache;
        cursor.start_slowly(is_open_range);
        cursor.fill(&window).await?;
        Ok(Pieces {
            window,
            chunk: Vec::new().into_iter(),
            connection,
            cursor: Some(cursor),
            fetching: None,
            launched: None,
            failure: None,
            remaining,
            span: Span::current(),
        })
    }

    fn fetched(&mut self, cursor: Cursor, result: Result<(), Error>) {
        self.fetching = None;
        self.cursor = Some(cursor);
        if let Err(error) = result {
            runtime::probe!("response-cut");
            self.span.in_scope(|| tracing::warn!(%error, "a read failed; the response is truncated"));
            self.failure = Some(error);
        }
    }
}

impl Drop for Pieces {
    fn drop(&mut self) {
        // The chunks that the connection still has keep the window alive.
        self.window.clear(true);
    }
}

impl Stream for Pieces {
    type Item = Result<Bytes, StdError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        while this.remaining > 0 {
            if let Some(piece) = this.chunk.next() {
                if let Some(connection) = this.connection.as_ref().filter(|_| this.chunk.len() > 0) {
                    connection.cork();
                }
                this.remaining -= piece.len() as u64;
                return Poll::Ready(Some(Ok(piece)));
            }
            if let Some(task) = this.fetching.as_mut().filter(|task| task.is_finished())
                && let Poll::Ready((cursor, result)) = Pin::new(task).poll(cx)
            {
                this.fetched(cursor, result);
            }
            if this.failure.is_none()
                && this.window.wants_more()
                && let Some(mut cursor) = this.cursor.take()
            {
                let (window, (launch, launched)) = (this.window.clone(), oneshot::channel());
                this.launched = Some(launched);
                let fetch = async move {
                    let (result, _) = futures::future::join(cursor.fill(&window), async { launch.send(()) }).await;
                    (cursor, result)
                };
                this.fetching = Some(runtime::task::spawn(fetch.instrument(this.span.clone())));
            }
            if let Some(launched) = &mut this.launched {
                _ = ready!(Pin::new(launched).poll(cx));
                this.launched = None;
            }
            if let Some(chunk) = this.window.take() {
                this.chunk = chunk.into_iter();
            } else if let Some(task) = &mut this.fetching {
                let (cursor, result) = ready!(Pin::new(task).poll(cx));
                this.fetched(cursor, result);
            } else if let Some(error) = this.failure.take() {
                this.remaining = 0;
                return Poll::Ready(Some(Err(Box::new(error))));
            }
        }
        Poll::Ready(None)
    }
}

impl ByteStream for Pieces {
    fn remaining_length(&self) -> RemainingLength {
        RemainingLength::new_exact(usize::try_from(self.remaining).unwrap_or(usize::MAX))
    }
}
