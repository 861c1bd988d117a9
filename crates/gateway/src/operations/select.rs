//! SelectObjectContent: runs the crate `select` over what GetObject returns, so whatever refuses a GET refuses a query.
//!
//! Always holds:
//! - All bytes of one query have one ETag.
//! - `End` follows only a complete result.
//! - SQL is parsed and run off the threads that serve requests. The response owns the query: dropping it ends the work.

mod request;

use super::{Operations, etag, signed};
use futures::{FutureExt, StreamExt};
use runtime::sync::{OwnedSemaphorePermit, Semaphore, Sender};
use runtime::time;
use s3s::dto::{SelectObjectContentEvent as Event, *};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result, s3_error};
use select::{Scan, State, Totals};
use std::sync::Arc;
use std::time::Duration;
use tracing::Instrument;

/// A gateway admits one query for so much of its memory for bodies. Their read-ahead then leaves room for GETs.
const MEMORY_PER_QUERY: usize = 64 << 20;
const ADMISSION_WAIT: Duration = Duration::from_secs(5);
/// Slices that run at once.
const THREADS: usize = 2;
/// The time of all slices of one query.
const BUSY_MAX: Duration = Duration::from_mins(5);
const FEED_BYTES: usize = 1 << 20;
/// Of one `Records` event. The Java SDK fails on a message of 128 KiB.
const PAYLOAD_BYTES_MAX: usize = 64 << 10;
/// Slices without output before the response begins. Until then an error has an HTTP status. Enough for a header and a range's start.
const EARLY_SLICES: usize = 2;
/// Only a write shows that the client has left.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// What the queries of a gateway share.
pub(super) struct Queries {
    admitted: Arc<Semaphore>,
    /// Anonymous callers share one place, so that slow readers of a public object cannot take all.
    anonymous: Arc<Semaphore>,
    threads: Arc<Semaphore>,
}

impl Queries {
    /// `bytes_max` is the gateway's memory for bodies.
    pub(super) fn new(bytes_max: usize) -> Queries {
        Queries {
            admitted: Semaphore::new((bytes_max / MEMORY_PER_QUERY).clamp(2, 64)).into(),
            anonymous: Semaphore::new(1).into(),
            threads: Semaphore::new(THREADS).into(),
        }
    }

    async fn admit(&self, is_anonymous: bool) -> S3Result<Vec<OwnedSemaphorePermit>> {
        let mut places = if is_anonymous { vec![Queries::take(&self.anonymous).await?] } else { Vec::new() };
        places.push(Queries::take(&self.admitted).await?);
        Ok(places)
    }

    async fn take(places: &Arc<Semaphore>) -> S3Result<OwnedSemaphorePermit> {
        let admitted = time::timeout(ADMISSION_WAIT, places.clone().acquire_owned()).await;
        Ok(admitted.map_err(|_| s3_error!(SlowDown, "This node runs as many queries as it can. Try again."))?.expect("it is never closed"))
    }

    /// The result of `work`, and the time that it took once it had its turn.
    async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, select::Error> + Send + 'static,
    ) -> S3Result<(T, Duration)> {
        let turn = self.threads.clone().acquire_owned().await.expect("it is never closed");
        let begun = time::now();
        let (result, _) = runtime::task::compute(move || (work(), turn)).await;
        Ok((result.map_err(|error| bad_request(error.code(), error.to_string()))?, time::since(begun)))
    }
}

impl Operations {
    pub(super) async fn select_object_content(
        &self,
        req: S3Request<SelectObjectContentInput>,
    ) -> S3Result<S3Response<SelectObjectContentOutput>> {
        // First, so that a caller without the right takes no query's place.
        let record = self.read_record(&req.input.bucket, &req.input.key, None).await?.record;
        let request = request::translate(&req.input.request, record.bytes)?;
        let shows_progress = req.input.request.request_progress.as_ref().is_some_and(|progress| progress.enabled == Some(true));
        let ranged = request.range.is_some().then(|| (etag(&record.etag), record.bytes));
        let _admitted = self.queries.admit(self.permit.account().is_none()).await?;
        let (scan, busy) = self.queries.compute(move || Scan::new(request)).await?;
        let get = req.map_input(|input| GetObjectInput { bucket: input.bucket, key: input.key, ..GetObjectInput::default() });
        let mut object = ObjectReader { operations: self.under(self.permit.clone()), get, ranged, body: None, unread: 0..0 };
        // Even for a query that needs no byte: GET judges the key of an encrypted object.
        object.open(scan.wanted()).await?;
        let mut query = Box::new(RunningQuery { object, scan, state: State::NeedsInput, output: Vec::new(), busy, _admitted });
        for _ in 0..EARLY_SLICES {
            if query.output.is_empty() && query.state != State::Done {
                query = query.slice().await?;
            }
        }
        let (sender, mut receiver) = runtime::sync::channel(1);
        let send_events = async move {
            let last = query.stream(&sender, shows_progress).await.map(|()| Event::End(EndEvent {}));
            let _ = sender.send(last).await;
        };
        let task = runtime::task::spawn(send_events.in_current_span());
        let events = futures::stream::poll_fn(move |cx| {
            let _owned = &task;
            receiver.poll_recv(cx)
        });
        Ok(S3Response::new(SelectObjectContentOutput { payload: Some(SelectObjectContentEventStream::new(events)) }))
    }
}

struct RunningQuery {
    object: ObjectReader,
    scan: Scan,
    /// What the last slice left.
    state: State,
    output: Vec<Vec<u8>>,
    busy: Duration,
    _admitted: Vec<OwnedSemaphorePermit>,
}

impl RunningQuery {
    /// Send all events but the last.
    async fn stream(mut self: Box<Self>, events: &Sender<S3Result<Event>>, shows_progress: bool) -> S3Result<()> {
        // The receiver goes only together with this task.
        let send = |event| events.send(Ok(event)).map(drop);
        let mut due = time::now() + HEARTBEAT;
        loop {
            for piece in std::mem::take(&mut self.output) {
                send(Event::Records(RecordsEvent { payload: Some(piece.into()) })).await;
            }
            let Totals { scanned, processed, returned } = self.scan.totals();
            let [bytes_scanned, bytes_processed, bytes_returned] = [scanned, processed, returned].map(|bytes| Some(signed(bytes)));
            let progress = || Event::Progress(ProgressEvent { details: Some(Progress { bytes_scanned, bytes_processed, bytes_returned }) });
            if self.state == State::Done {
                drop(self);
                if shows_progress {
                    send(progress()).await;
                }
                send(Event::Stats(StatsEvent { details: Some(Stats { bytes_scanned, bytes_processed, bytes_returned }) })).await;
                return Ok(());
            }
            let mut slice = std::pin::pin!(self.slice());
            self = loop {
                if let Ok(query) = time::timeout_at(due, &mut slice).await {
                    break query?;
                }
                // Never wait for the client here: the slice may hold a turn that other queries need.
                let _ = events.try_send(Ok(if shows_progress { progress() } else { Event::Cont(ContinuationEvent {}) }));
                due = time::now() + HEARTBEAT;
            };
        }
    }

    async fn slice(mut self: Box<Self>) -> S3Result<Box<Self>> {
        if self.busy > BUSY_MAX {
            return Err(bad_request("QueryLimitExceeded", "The query has computed for 5 minutes. Simplify it, or divide it by ScanRange."));
        }
        if self.state == State::NeedsInput {
            self.object.feed(&mut self.scan).await?;
        }
        let store = self.object.operations.store.clone();
        let work = move || {
            self.state = self.scan.run()?;
            self.output = self.scan.take_pieces(PAYLOAD_BYTES_MAX);
            Ok(self)
        };
        let (mut query, spent) = store.queries.compute(work).await?;
        query.busy += spent;
        Ok(query)
    }
}

/// Reads the object under the caller's permit: by one GET, or with `ScanRange` by one for the header and one for the range.
struct ObjectReader {
    operations: Operations,
    get: S3Request<GetObjectInput>,
    /// With `ScanRange`: the ETag and length of the version that it refers to.
    ranged: Option<(ETag, u64)>,
    body: Option<StreamingBlob>,
    /// The bytes of the object that `body` has yet to give.
    unread: std::ops::Range<u64>,
}

impl ObjectReader {
    async fn open(&mut self, wanted: std::ops::Range<u64>) -> S3Result<()> {
        // Its memory goes back before more is asked for.
        self.body = None;
        let mut get = self.get.clone();
        let first = self.ranged.as_ref().and_then(|(_, bytes)| bytes.checked_sub(1)).map(|last| wanted.start.min(last));
        get.input.range = first.map(|first| Range::Int { first, last: Some(wanted.end - 1) });
        let replaced = || s3_error!(ServiceUnavailable, "The object was replaced while the query began. Try again.");
        // As in S3, a query changes no access tier.
        let got = Box::pin(self.operations.open_object(get, false)).await;
        let output = got.map_err(|error| if *error.code() == S3ErrorCode::InvalidRange { replaced() } else { error })?.output;
        if self.ranged.as_ref().is_some_and(|(etag, _)| Some(etag) != output.e_tag.as_ref()) {
            return Err(replaced());
        }
        let (start, bytes) = (first.unwrap_or(0), output.content_length.expect("GET tells the length").unsigned_abs());
        (self.body, self.unread) = (output.body, start..start + bytes);
        Ok(())
    }

    /// Wait for the next bytes, and add those that are at hand.
    async fn feed(&mut self, scan: &mut Scan) -> S3Result<()> {
        let wanted = scan.wanted();
        if wanted.start >= self.ranged.as_ref().map_or(self.unread.end, |(_, bytes)| *bytes) {
            scan.finish();
            return Ok(());
        }
        if wanted.start != self.unread.start || self.unread.is_empty() {
            self.open(wanted).await?;
        }
        let body = self.body.as_mut().expect("GET has a body");
        let (mut next, mut fed) = (Some(body.next().await), 0);
        while let Some(piece) = next {
            let Some(Ok(piece)) = piece else {
                return Err(s3_error!(ServiceUnavailable, "The object cannot be read to its end, so the result is incomplete. Try again."));
            };
            scan.feed(&piece);
            fed += piece.len();
            self.unread.start += piece.len() as u64;
            next = if fed < FEED_BYTES && !self.unread.is_empty() { body.next().now_or_never() } else { None };
        }
        Ok(())
    }
}

fn bad_request(code: &'static str, message: impl Into<String>) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), message.into());
    error.set_status_code(http::StatusCode::BAD_REQUEST);
    error
}
