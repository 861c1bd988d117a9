//! Request bodies, checked before and after the library s3s decodes them.
//!
//! A client may stall, stop early, or announce a chunk that would fill the memory. [`GuardedBody`] checks the raw body for that. A wrong
//! signature or hash shows only at the end of a body, so [`DecodedBody`] keeps the last bytes from the operation until then.
//!
//! Always holds: a reader that reaches the end has read exactly the announced bytes, verified as the request announced. Any failure is
//! recorded in the request's [`BodyWatch`] and becomes the response.
//!
//! [`chunks`] follows the `aws-chunked` framing, and [`unsigned`] verifies the bodies that s3s does not. The write path reads a body
//! through [`incoming`], which computes its ETag and checksums with [`digest`]. [`patience`] is the timeout for a client that sends
//! or reads too slowly.

pub(crate) mod buffer;
mod chunks;
pub(crate) mod digest;
pub(crate) mod hashing;
pub(crate) mod incoming;
pub(crate) mod patience;
pub(crate) mod unsigned;

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::Stream;
use http_body::{Body, Frame, SizeHint};
use s3s::dto::StreamingBlob;
use s3s::stream::aws_chunked_stream::AwsChunkedStreamError;
use s3s::stream::upload_stream::UploadStreamError;
use s3s::stream::{ByteStream, RemainingLength};
use s3s::{S3Error, S3ErrorCode, StdError};

use self::chunks::ChunkWatch;
use self::patience::Patience;
use crate::gate::framing::Framing;
use crate::gate::refusal::Refusal;
use crate::memory::budget::{BudgetClaim, Claimant, FairBudget};
use crate::memory::transfers::Arrival;

/// A body that gives less than this while we wait for [`crate::http::Limits::body_idle`] is given up.
const BODY_BYTES_MIN: usize = 1024;

/// Smaller pieces of chunks are copied together, because many slices would take more memory than their data.
const SLICE_BYTES_MIN: usize = 4096;

/// Signed chunks up to this size need no claim on the budget for chunks. They are read only under the memory that their upload was
/// admitted, or that their document has claimed.
const CHUNK_BYTES_FREE: u64 = 1 << 20;

/// What became of a request's body.
#[derive(Debug, Default)]
pub struct BodyWatch {
    seen: Mutex<BodyProgress>,
    arrival: Arc<Arrival>,
    /// A reader is waiting for the client's next bytes.
    is_awaited: AtomicBool,
    received_bytes: AtomicU64,
    claimant: OnceLock<Claimant>,
}

#[derive(Debug, Default)]
struct BodyProgress {
    failure: Option<Refusal>,
    read_whole: bool,
    /// For the request's document, or for the page that answers it.
    claim: Option<BudgetClaim>,
    /// See [`BodyWatch::claim_received_bytes`].
    growing_claim: Option<BudgetClaim>,
}

impl BodyWatch {
    /// Why the body failed, if it did. This overrides any error of the operation that read it.
    pub fn failure(&self) -> Option<Refusal> {
        self.lock().failure.clone()
    }

    /// Keep the first failure.
    pub(crate) fn fail(&self, code: S3ErrorCode, message: &str) {
        self.refuse(Refusal::new(code, message));
    }

    /// The same, with details.
    pub(crate) fn refuse(&self, refusal: Refusal) {
        self.lock().failure.get_or_insert(refusal);
    }

    /// The pace at which it comes.
    pub(crate) fn arrival(&self) -> Arc<Arrival> {
        self.arrival.clone()
    }

    /// What has arrived so far, with the framing of signed chunks and forms.
    pub(crate) fn received_bytes(&self) -> u64 {
        self.received_bytes.load(Ordering::Relaxed)
    }

    /// Whether the client is waited for.
    pub(crate) fn is_awaited(&self) -> bool {
        self.is_awaited.load(Ordering::Relaxed)
    }

    /// Whether the client has nothing more to send.
    pub(crate) fn is_read_whole(&self) -> bool {
        self.lock().read_whole
    }

    /// Say whose share the request's claims count against. The first call decides.
    pub(crate) fn name_claimant(&self, claimant: impl FnOnce() -> Claimant) {
        self.claimant.get_or_init(claimant);
    }

    pub(crate) fn claimant(&self) -> Claimant {
        self.claimant.get().cloned().unwrap_or_default()
    }

    /// Keep `claim` for as long as the request lives, and return the one that was kept before.
    pub(crate) fn replace_claim(&self, claim: Option<BudgetClaim>) -> Option<BudgetClaim> {
        std::mem::replace(&mut self.lock().claim, claim)
    }

    /// For a reader that keeps all it gets before it knows the sender. While a claim is set, it grows to the received bytes whenever the
    /// reader asks for more, or the body fails with `SlowDown`.
    pub(crate) fn claim_received_bytes(&self, claim: Option<BudgetClaim>) {
        self.lock().growing_claim = claim;
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BodyProgress> {
        self.seen.lock().expect("no holder panics")
    }
}

/// The error that the reader of a failed body gets.
#[derive(Debug)]
pub(crate) struct BodyError(pub Refusal);

impl fmt::Display for BodyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)
    }
}

impl std::error::Error for BodyError {}

/// A body as the client sends it, guarded before anything is decoded.
pub(crate) struct GuardedBody<B> {
    inner: Option<B>,
    watch: Arc<BodyWatch>,
    chunks: Option<ChunkWatch>,
    chunk_budget: FairBudget,
    chunk_claim: Option<BudgetClaim>,
    /// Data of a signed chunk that came in small pieces, and was not passed on yet.
    small_pieces: BytesMut,
    /// Bytes to pass on next. The data of unsigned chunks is framed again.
    ready: VecDeque<Bytes>,
    patience: Patience,
}

impl<B> GuardedBody<B>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: fmt::Display,
{
    /// Guard `inner`, and record its progress and any failure in `watch`. It fails with `RequestTimeout` if less than 1 KiB arrives while
    /// its reader waits for `idle`, and with `SlowDown` if a signed chunk over 1 MiB does not fit into `chunk_budget`.
    pub(crate) fn new(inner: B, framing: &Framing, watch: Arc<BodyWatch>, chunk_budget: FairBudget, idle: Duration) -> GuardedBody<B> {
        if inner.is_end_stream() {
            watch.lock().read_whole = true;
        }
        let chunks = match framing {
            Framing::Plain { .. } | Framing::Form { .. } => None,
            Framing::Chunked { length, signed, trailer } => Some(ChunkWatch::new(*length, *signed, trailer.clone())),
        };
        let patience = Patience::new(idle, BODY_BYTES_MIN);
        GuardedBody {
            inner: Some(inner),
            watch,
            chunks,
            chunk_budget,
            chunk_claim: None,
            small_pieces: BytesMut::new(),
            ready: VecDeque::new(),
            patience,
        }
    }

    /// Record the failure for the response, stop reading, and release what is buffered.
    fn fail(&mut self, code: S3ErrorCode, message: &str) -> BodyError {
        self.watch.fail(code.clone(), message);
        self.inner = None;
        self.chunk_claim = None;
        self.ready.clear();
        BodyError(Refusal::new(code, message))
    }

    /// The reader asks for more: claim what it keeps meanwhile. This never waits. An upload may hold part of a blob, so that could deadlock.
    fn claim_kept_bytes(&mut self) -> Result<(), BodyError> {
        let received_bytes = usize::try_from(self.watch.received_bytes()).unwrap_or(usize::MAX);
        let is_refused = self.watch.lock().growing_claim.as_mut().is_some_and(|claim| claim.try_resize(received_bytes).is_err());
        if is_refused {
            return Err(self.fail(S3ErrorCode::SlowDown, "Too many large requests at once. Please reduce your request rate."));
        }
        // s3s asks only after the operation has taken all earlier chunks. Until then they are in memory, and their claim must stay.
        let chunk_bytes = self.chunks.as_ref().filter(|chunks| chunks.is_signed()).map_or(0, ChunkWatch::chunk_bytes);
        if chunk_bytes <= CHUNK_BYTES_FREE {
            self.chunk_claim = None;
            return Ok(());
        }
        let claim = self.chunk_claim.get_or_insert_with(|| self.chunk_budget.empty_claim(self.watch.claimant()));
        let claimed = claim.try_resize(usize::try_from(chunk_bytes).expect("at most 16 MiB"));
        claimed.map_err(|_| self.fail(S3ErrorCode::SlowDown, "Too many large chunks at once. Use smaller ones or slow down."))
    }

    /// Check the next bytes, and queue those to pass on.
    fn admit_data(&mut self, bytes: Bytes) -> Result<(), BodyError> {
        let GuardedBody { chunks, ready, .. } = self;
        let Some(chunks) = chunks else {
            ready.push_back(bytes);
            return Ok(());
        };
        let is_signed = chunks.is_signed();
        // Unsigned data is framed anew as it arrives, because s3s cannot read all size lines that clients send: see `chunks.rs`.
        let mut gathered = BytesMut::new();
        let mut data_bytes = 0;
        let framing_check = chunks.feed(&bytes, |data| {
            data_bytes += data.len();
            if is_signed {
                // A signature covers the whole chunk, so it is passed on below with its own framing.
            } else if data.len() < SLICE_BYTES_MIN {
                gathered.extend_from_slice(&bytes[data]);
            } else {
                push_chunk(ready, gathered.split().freeze());
                push_chunk(ready, bytes.slice(data));
            }
        });
        push_chunk(ready, gathered.freeze());
        let bytes_before_trailers = bytes.len().saturating_sub(chunks.trailer_bytes());
        if let Err((code, message)) = framing_check {
            return Err(self.fail(code, message));
        }
        if !is_signed {
            return Ok(());
        }
        // s3s keeps each piece until its chunk ends, and even a piece of one byte keeps a whole read buffer alive. Only data is held
        // back: s3s can do nothing with it before the line end that follows.
        let is_gathered = data_bytes == bytes.len() && data_bytes < SLICE_BYTES_MIN;
        if is_gathered {
            self.small_pieces.extend_from_slice(&bytes);
        }
        if self.small_pieces.len() >= SLICE_BYTES_MIN || (!is_gathered && !self.small_pieces.is_empty()) {
            self.ready.push_back(std::mem::take(&mut self.small_pieces).freeze());
        }
        // Trailers are held back until the body has ended and they are checked.
        if !is_gathered && bytes_before_trailers > 0 {
            self.ready.push_back(bytes.slice(..bytes_before_trailers));
        }
        Ok(())
    }
}

/// Queue `data` as one unsigned chunk. Empty data is skipped, as an empty chunk would end the body.
fn push_chunk(ready: &mut VecDeque<Bytes>, data: Bytes) {
    if !data.is_empty() {
        ready.extend([Bytes::from(format!("{:x}\r\n", data.len())), data, Bytes::from_static(b"\r\n")]);
    }
}

impl<B> Body for GuardedBody<B>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: fmt::Display,
{
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = &mut *self;
        loop {
            if let Some(bytes) = this.ready.pop_front() {
                return Poll::Ready(Some(Ok(Frame::data(bytes))));
            }
            if this.inner.is_some()
                && let Err(error) = this.claim_kept_bytes()
            {
                return Poll::Ready(Some(Err(error)));
            }
            let Some(inner) = &mut this.inner else {
                // Ended; or failed, and then an end would look like success.
                return Poll::Ready(this.watch.failure().map(|refusal| Err(BodyError(refusal))));
            };
            let polled = Pin::new(inner).poll_frame(cx);
            this.watch.is_awaited.store(polled.is_pending(), Ordering::Relaxed);
            match polled {
                Poll::Pending => {
                    ready!(this.patience.poll_exhausted(cx));
                    let message = "Your socket connection to the server was not read from or written to within the timeout period.";
                    return Poll::Ready(Some(Err(this.fail(S3ErrorCode::RequestTimeout, message))));
                }
                Poll::Ready(Some(Ok(frame))) => {
                    // Trailers of HTTP itself carry nothing that S3 knows.
                    let Ok(data) = frame.into_data() else { continue };
                    this.patience.progress(data.len());
                    this.watch.arrival.progress(data.len());
                    this.watch.received_bytes.fetch_add(data.len() as u64, Ordering::Relaxed);
                    if let Err(error) = this.admit_data(data) {
                        return Poll::Ready(Some(Err(error)));
                    }
                }
                Poll::Ready(Some(Err(error))) => {
                    let message = format!("The request body ended early or is malformed: {error}");
                    return Poll::Ready(Some(Err(this.fail(S3ErrorCode::IncompleteBody, &message))));
                }
                Poll::Ready(None) => {
                    this.watch.lock().read_whole = true;
                    // HTTP may end cleanly while the aws-chunked framing inside it is incomplete.
                    if let Some(Err((code, message))) = this.chunks.as_mut().map(ChunkWatch::finish) {
                        return Poll::Ready(Some(Err(this.fail(code, message))));
                    }
                    this.inner = None;
                    if let Some(chunks) = &this.chunks {
                        let last_chunk = if chunks.is_signed() { "" } else { "0\r\n" };
                        this.ready.push_back(format!("{last_chunk}{}", chunks.ending()).into());
                    }
                }
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        // A chunked body's end has to be judged, so it must be asked for.
        self.chunks.is_none() && self.ready.is_empty() && self.inner.as_ref().is_some_and(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        match &self.inner {
            Some(inner) if self.chunks.is_none() => inner.size_hint(),
            _ => SizeHint::default(),
        }
    }
}

/// A body as the operation reads it: decoded, and exactly as long as announced. The last bytes are held back until the end is verified. So
/// a reader that only counts bytes cannot miss a bad signature or digest.
pub(crate) struct DecodedBody {
    inner: StreamingBlob,
    watch: Arc<BodyWatch>,
    /// Bytes that `inner` has yet to deliver.
    remaining_bytes: u64,
    /// The last bytes, until `inner` has ended without an error.
    last: Option<Bytes>,
    ended: bool,
}

impl DecodedBody {
    /// A body of exactly `length` decoded bytes. Any other length fails with `IncompleteBody`. Failures are also recorded in `watch`.
    pub(crate) fn new(inner: StreamingBlob, length: u64, watch: Arc<BodyWatch>) -> DecodedBody {
        DecodedBody { inner, watch, remaining_bytes: length, last: None, ended: false }
    }

    fn fail(&mut self, code: S3ErrorCode, message: &str) -> StdError {
        self.watch.fail(code.clone(), message);
        self.ended = true;
        self.last = None;
        // What went wrong first says more than what followed from it.
        let failure = self.watch.failure().unwrap_or_else(|| Refusal::new(code, message));
        Box::new(S3Error::with_message(failure.code, failure.message))
    }
}

impl Stream for DecodedBody {
    type Item = Result<Bytes, StdError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        loop {
            if this.ended {
                return Poll::Ready(None);
            }
            match ready!(Pin::new(&mut this.inner).poll_next(cx)) {
                Some(Ok(bytes)) if bytes.is_empty() => {}
                Some(Ok(bytes)) => {
                    let length = bytes.len() as u64;
                    if length > this.remaining_bytes {
                        return Poll::Ready(Some(Err(this.fail(S3ErrorCode::IncompleteBody, "The body is longer than announced."))));
                    }
                    this.remaining_bytes -= length;
                    if this.remaining_bytes > 0 {
                        return Poll::Ready(Some(Ok(bytes)));
                    }
                    // Poll once more before these are returned: s3s may report a mismatch only at the end of its stream.
                    this.last = Some(bytes);
                }
                Some(Err(error)) => {
                    let (code, message) = classify(&error);
                    return Poll::Ready(Some(Err(this.fail(code, message))));
                }
                None if this.remaining_bytes > 0 => {
                    return Poll::Ready(Some(Err(this.fail(S3ErrorCode::IncompleteBody, "The body is shorter than announced."))));
                }
                None => {
                    this.ended = true;
                    return Poll::Ready(this.last.take().map(Ok));
                }
            }
        }
    }
}

impl ByteStream for DecodedBody {
    fn remaining_length(&self) -> RemainingLength {
        let remaining_bytes = self.remaining_bytes + self.last.as_ref().map_or(0, |bytes| bytes.len() as u64);
        usize::try_from(remaining_bytes).map_or_else(|_| RemainingLength::unknown(), RemainingLength::new_exact)
    }
}

/// What an error of s3s's decoders means.
pub(crate) fn classify(error: &StdError) -> (S3ErrorCode, &'static str) {
    if matches!(error.downcast_ref::<UploadStreamError>(), Some(UploadStreamError::Sha256Mismatch)) {
        let code = S3ErrorCode::Custom("XAmzContentSHA256Mismatch".into());
        return (code, "The provided 'x-amz-content-sha256' header does not match what was computed.");
    }
    match error.downcast_ref::<AwsChunkedStreamError>() {
        Some(AwsChunkedStreamError::SignatureMismatch) => {
            (S3ErrorCode::SignatureDoesNotMatch, "The signature of a chunk or of the trailers does not match.")
        }
        None | Some(AwsChunkedStreamError::Underlying(_) | AwsChunkedStreamError::Incomplete | AwsChunkedStreamError::LengthMismatch) => {
            (S3ErrorCode::IncompleteBody, "You did not provide the number of bytes specified by the Content-Length HTTP header.")
        }
        Some(_) => (S3ErrorCode::InvalidRequest, "The aws-chunked body is malformed."),
    }
}

// On the real executor: one process runs one simulation, and these are many.
#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use crate::memory::budget::RequestBudgets;
    use crate::memory::share::Share;
    use crate::memory::transfers::{PERIOD, Transfer as _, Upload};
    use futures::{FutureExt, StreamExt, stream};
    use http_body_util::{BodyExt, StreamBody};
    use runtime::process::block_on;

    const IDLE: Duration = Duration::from_secs(30);
    const SIGNATURE: &str = ";chunk-signature=e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

    #[test]
    fn a_silent_body_is_given_up_and_one_that_trickles_too() {
        let framing = Framing::Plain { length: 100_000 };
        let read = |gap_ms: u64, bytes: usize| {
            let frames = stream::unfold((), move |()| async move {
                runtime::time::sleep(Duration::from_millis(gap_ms)).await;
                Some((Ok::<_, BodyError>(Frame::data(Bytes::from(vec![0; bytes]))), ()))
            });
            let watch = Arc::new(BodyWatch::default());
            let body = StreamBody::new(Box::pin(frames.take(20)));
            let body = GuardedBody::new(body, &framing, watch.clone(), RequestBudgets::default().chunks, Duration::from_millis(200));
            (block_on(body.collect()).is_ok(), watch.failure().map(|refusal| refusal.code))
        };
        assert_eq!(read(5_000, 1 << 20), (false, Some(S3ErrorCode::RequestTimeout)));
        assert_eq!(read(50, 1), (false, Some(S3ErrorCode::RequestTimeout)));
        assert_eq!(read(20, 4096), (true, None));
    }

    #[test]
    fn the_reader_s_own_pauses_are_not_the_client_s() {
        let framing = Framing::Plain { length: 10 };
        let frames = stream::iter((0..10).map(|_| Ok::<_, BodyError>(Frame::data(Bytes::from_static(b"x")))));
        let mut body = GuardedBody::new(
            StreamBody::new(frames),
            &framing,
            Arc::default(),
            RequestBudgets::default().chunks,
            Duration::from_millis(50),
        );
        block_on(async {
            for _ in 0..10 {
                runtime::time::sleep(Duration::from_millis(20)).await;
                assert!(body.frame().await.unwrap().is_ok());
            }
        });
    }

    fn guarded(framing: &Framing, pieces: &[&'static str]) -> (Result<Bytes, String>, Arc<BodyWatch>) {
        let frames: Vec<_> = pieces.iter().map(|piece| Ok::<_, BodyError>(Frame::data(Bytes::from_static(piece.as_bytes())))).collect();
        let watch = Arc::new(BodyWatch::default());
        let body = GuardedBody::new(StreamBody::new(stream::iter(frames)), framing, watch.clone(), RequestBudgets::default().chunks, IDLE);
        let read = block_on(body.collect()).map(|collected| collected.to_bytes()).map_err(|error| error.to_string());
        (read, watch)
    }

    #[test]
    fn a_cut_chunked_body_is_an_error_although_it_ends_between_chunks() {
        let framing = Framing::Chunked { length: 10, signed: false, trailer: None };
        let (read, watch) = guarded(&framing, &["5\r\nhello\r\n"]);
        assert!(read.is_err());
        assert_eq!(watch.failure().unwrap().code, S3ErrorCode::IncompleteBody);
        let (read, watch) = guarded(&framing, &["5\r\nhello\r\n", "5\r\nworld\r\n0\r\n\r\n"]);
        assert_eq!(read.unwrap(), "5\r\nhello\r\n5\r\nworld\r\n0\r\n\r\n");
        assert!(watch.failure().is_none() && watch.is_read_whole());
    }

    #[test]
    fn an_oversized_chunk_is_refused_before_its_data_is_read() {
        let framing = Framing::Chunked { length: 1 << 31, signed: true, trailer: None };
        let (read, watch) = guarded(&framing, &["80000000", SIGNATURE, "\r\n", "data"]);
        assert!(read.is_err());
        assert_eq!(watch.failure().unwrap().message, "A signed chunk is larger than 16 MiB.");
        assert!(!watch.is_read_whole());
    }

    #[test]
    fn unsigned_chunks_go_on_as_they_come_whatever_their_size() {
        let framing = Framing::Chunked { length: 1 << 31, signed: false, trailer: None };
        let budgets = RequestBudgets::default();
        let mut bodies: Vec<_> = (0..100)
            .map(|_| {
                let came =
                    ["80000000\r\n", "hello", "world"].map(|piece| Ok::<_, BodyError>(Frame::data(Bytes::from_static(piece.as_bytes()))));
                let frames = stream::iter(came).chain(stream::pending());
                GuardedBody::new(StreamBody::new(frames), &framing, Arc::default(), budgets.chunks.clone(), IDLE)
            })
            .collect();
        for body in &mut bodies {
            for piece in ["5\r\n", "hello", "\r\n", "5\r\n", "world", "\r\n"] {
                assert_eq!(block_on(body.frame()).unwrap().unwrap().into_data().unwrap(), piece);
            }
        }
        assert_eq!(budgets.held_bytes(), 0);
        let trailer = Some("x-amz-checksum-crc32".to_owned());
        let (read, _) = guarded(
            &Framing::Chunked { length: 5, signed: false, trailer },
            &["5\r\nhel", "lo\r\n0\r\nX-Amz-Checksum-Crc32: NhCmhg==\r\n\r\n"],
        );
        assert_eq!(read.unwrap(), "3\r\nhel\r\n2\r\nlo\r\n0\r\nX-Amz-Checksum-Crc32: NhCmhg==\r\n\r\n");
    }

    #[test]
    fn the_pace_of_a_signed_chunk_is_known_before_it_is_whole() {
        let framing = Framing::Chunked { length: 1 << 20, signed: true, trailer: None };
        let line = Bytes::from(format!("20000{SIGNATURE}\r\n"));
        let frames = [line, Bytes::from(vec![0; 100_000])].map(|bytes| Ok::<_, BodyError>(Frame::data(bytes)));
        let mut body =
            GuardedBody::new(StreamBody::new(stream::iter(frames)), &framing, Arc::default(), RequestBudgets::default().chunks, IDLE);
        let upload = Upload::new(Share::Large, 1, body.watch.arrival());
        block_on(async {
            runtime::time::sleep(PERIOD).await;
            assert_eq!(upload.pace(), Some(0));
            for _ in 0..2 {
                body.frame().await.unwrap().unwrap();
            }
        });
        assert!(upload.pace().is_some_and(|pace| pace >= 100_000));
    }

    /// A body in signed chunks of which only `pieces` have come.
    fn unfinished(
        pieces: Vec<Bytes>,
        account: u64,
        budgets: &RequestBudgets,
    ) -> GuardedBody<impl Body<Data = Bytes, Error = BodyError> + Unpin + use<>> {
        let framing = Framing::Chunked { length: 1 << 30, signed: true, trailer: None };
        let frames = stream::iter(pieces).map(|piece| Ok::<_, BodyError>(Frame::data(piece))).chain(stream::pending());
        let watch = Arc::new(BodyWatch::default());
        watch.name_claimant(|| Claimant::of(&access::Principal::Root { account: access::AccountId(account) }, [127, 0, 0, 1].into()));
        GuardedBody::new(StreamBody::new(frames), &framing, watch, budgets.chunks.clone(), IDLE)
    }

    /// The pieces that `body` has at hand.
    fn drain(body: &mut GuardedBody<impl Body<Data = Bytes, Error = BodyError> + Unpin>) -> Vec<Bytes> {
        block_on(async { std::iter::from_fn(|| body.frame().now_or_never()??.ok()?.into_data().ok()).collect() })
    }

    #[test]
    fn large_chunks_of_one_caller_leave_room_for_those_of_another() {
        let budgets = RequestBudgets::default();
        let begin = |account| {
            let mut body = unfinished(vec![format!("1000000{SIGNATURE}\r\n").into()], account, &budgets);
            drain(&mut body);
            body
        };
        let bodies = [1, 1, 1, 1, 1, 2].map(begin);
        let failures = bodies.each_ref().map(|body| body.watch.failure().map(|refusal| refusal.code));
        assert_eq!(failures, [None, None, None, None, Some(S3ErrorCode::SlowDown), None]);
        drop(bodies);
        assert_eq!(budgets.held_bytes(), 0);
    }

    #[test]
    fn a_whole_chunk_is_claimed_until_its_reader_asks_for_more() {
        let budgets = RequestBudgets::default();
        let mut body = unfinished(vec![format!("200000{SIGNATURE}\r\n").into(), vec![0; 2 << 20].into(), "\r\n".into()], 1, &budgets);
        for _ in 0..3 {
            block_on(body.frame()).unwrap().unwrap();
        }
        assert_eq!(budgets.held_bytes(), 2 << 20);
        drain(&mut body);
        assert_eq!(budgets.held_bytes(), 0);
    }

    #[test]
    fn a_signed_chunk_that_comes_byte_by_byte_is_passed_on_in_few_pieces() {
        let data: String = (0..10_000).map(|number| char::from(b'a' + (number % 23) as u8)).collect();
        let chunk = Bytes::from(format!("2710{SIGNATURE}\r\n{data}\r\n"));
        let pieces = drain(&mut unfinished((0..chunk.len()).map(|at| chunk.slice(at..=at)).collect(), 1, &RequestBudgets::default()));
        assert_eq!(pieces.concat(), chunk);
        assert_eq!(pieces.len(), chunk.len() - data.len() + 3);
    }

    fn decoded(length: u64, pieces: Vec<Result<Bytes, StdError>>) -> (Vec<Result<Bytes, String>>, Arc<BodyWatch>) {
        let watch = Arc::new(BodyWatch::default());
        let frames = stream::iter(pieces).map(|piece| piece.map(Frame::data));
        let body = DecodedBody::new(StreamingBlob::from(s3s::Body::http_body_unsync(StreamBody::new(frames))), length, watch.clone());
        (block_on(body.map(|piece| piece.map_err(|error| error.to_string())).collect()), watch)
    }

    #[test]
    fn the_last_bytes_wait_for_the_verdict() {
        let data = |text: &'static str| Ok(Bytes::from_static(text.as_bytes()));
        let (pieces, watch) = decoded(10, vec![data("hello"), data("world")]);
        assert_eq!(pieces, [Ok("hello".into()), Ok("world".into())]);
        assert!(watch.failure().is_none());
        let failures: [(StdError, S3ErrorCode); 4] = [
            (UploadStreamError::Sha256Mismatch.into(), S3ErrorCode::Custom("XAmzContentSHA256Mismatch".into())),
            (AwsChunkedStreamError::SignatureMismatch.into(), S3ErrorCode::SignatureDoesNotMatch),
            (AwsChunkedStreamError::FormatError.into(), S3ErrorCode::InvalidRequest),
            (AwsChunkedStreamError::Incomplete.into(), S3ErrorCode::IncompleteBody),
        ];
        for (error, code) in failures {
            let (pieces, watch) = decoded(10, vec![data("hello"), data("world"), Err(error)]);
            assert_eq!(pieces.len(), 2, "{pieces:?}");
            assert!(pieces[1].is_err(), "{code:?}: the last bytes were given away");
            assert_eq!(watch.failure().unwrap().code, code);
        }
    }

    #[test]
    fn decoded_bodies_are_as_long_as_announced() {
        let data = |text: &'static str| Ok(Bytes::from_static(text.as_bytes()));
        for pieces in [vec![data("hell")], vec![data("hello!")], vec![data("hello"), data("!")], vec![]] {
            let (read, watch) = decoded(5, pieces);
            assert!(read.last().unwrap().is_err(), "{read:?}");
            assert_eq!(watch.failure().unwrap().code, S3ErrorCode::IncompleteBody);
        }
        assert_eq!(decoded(0, vec![]).0, []);
    }

    #[test]
    fn the_first_failure_is_the_verdict() {
        let watch = BodyWatch::default();
        watch.fail(S3ErrorCode::RequestTimeout, "first");
        watch.fail(S3ErrorCode::IncompleteBody, "second");
        assert_eq!(watch.failure().unwrap().code, S3ErrorCode::RequestTimeout);
    }
}
