//! [`PlainStore`]: a simulated machine that serves a model of another vendor's S3 bucket. While it is faulty, it fails requests before or
//! after they take effect, applies them seconds late, damages bodies, and answers 200 for what it did not store.
//!
//! Always holds: a careful client can tell each false success from a true one.

mod bucket;
mod message;

use super::journal::content_of;
pub(super) use bucket::PlainBucket;
use message::{PlainAnswer, PlainRequest};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::io::{AsyncWriteExt, BufReader};
use runtime::net::TcpStream;
use runtime::side::{Machine, stream_for};
use runtime::time::sleep;
use sim::cluster::Outsider;
use sim::receiver::start_server;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// It is served, and listed under a prefix, but not in the listing of the whole bucket.
pub(super) const HIDDEN: &str = "sent/hidden/key";
const LATE_MS_MAX: u64 = 8_000;

pub(super) struct PlainStore {
    pub machine: Machine,
    state: Arc<State>,
}

struct State {
    bucket: Mutex<PlainBucket>,
    random: Mutex<ChaCha12Rng>,
    is_faulty: AtomicBool,
}

/// What becomes of one request.
#[derive(Debug)]
enum RequestFate {
    Served,
    /// It has no effect.
    Answered(PlainAnswer),
    /// The connection closes at once, and the request takes effect after this time.
    Late(Duration),
}

impl PlainStore {
    pub(super) fn start(seed: u64) -> PlainStore {
        let random = Mutex::new(stream_for(seed, "plain store", 0, 0));
        let state = Arc::new(State { bucket: Mutex::default(), random, is_faulty: AtomicBool::new(false) });
        PlainStore { machine: start_server("plain-store", address(), state.clone(), State::converse), state }
    }

    pub(super) fn set_faulty(&self, is_faulty: bool) {
        self.state.is_faulty.store(is_faulty, Ordering::Relaxed);
    }

    pub(super) fn bucket(&self) -> MutexGuard<'_, PlainBucket> {
        self.state.bucket()
    }
}

pub(super) fn address() -> SocketAddr {
    SocketAddr::new(Outsider::PlainStore.address(), 9000)
}

/// Whether a bit flips in each body of this object while the store is faulty. So its task fails, and newer versions overtake it.
pub(super) fn is_damaged_on_the_way(name: &str) -> bool {
    content_of(name).is_some_and(|content| content.seed.is_multiple_of(7))
}

impl State {
    async fn converse(self: Arc<Self>, mut stream: BufReader<TcpStream>) -> io::Result<()> {
        loop {
            let mut request = PlainRequest::receive(&mut stream).await?;
            let fate = self.disturb(&mut request);
            tracing::debug!(request.method, request.key, ?request.query, name = self.bucket().object_of(&request), ?fate);
            let answer = match fate {
                RequestFate::Served => self.bucket().apply(&request),
                RequestFate::Answered(answer) => answer,
                RequestFate::Late(delay) => {
                    drop(stream);
                    sleep(delay).await;
                    self.bucket().apply(&request);
                    return Ok(());
                }
            };
            stream.write_all(&answer.encode(&request)).await?;
        }
    }

    fn disturb(&self, request: &mut PlainRequest) -> RequestFate {
        if !self.is_faulty.load(Ordering::Relaxed) || !request.is_write() {
            return RequestFate::Served;
        }
        let is_damaged = request.method == "PUT" && is_damaged_on_the_way(&self.bucket().object_of(request));
        request.body.iter_mut().take(usize::from(is_damaged)).for_each(|byte| *byte ^= 1);
        let mut random = self.random.lock().expect("nothing panics under this lock");
        let completes = request.method == "POST" && request.query.contains_key("uploadId");
        let with_id = |answer| RequestFate::Answered(PlainAnswer { status: 200, ..answer }.with("x-amz-version-id", "never-stored"));
        match random.random_range(0..32) {
            0 => RequestFate::Answered(PlainAnswer::error(503, "SlowDown")),
            1 => RequestFate::Late(Duration::ZERO),
            2 | 3 => RequestFate::Late(Duration::from_millis(random.random_range(0..LATE_MS_MAX))),
            // As from a proxy, or a bucket whose versioning is suspended.
            4 | 5 if request.query.is_empty() && (request.method == "PUT" || self.bucket().serves(&request.key)) => {
                RequestFate::Answered(PlainAnswer::empty().with("etag", "\"0\""))
            }
            // A store sends the status of a Complete before it knows the result.
            4..12 if completes => with_id(PlainAnswer::error(500, "InternalError")),
            12..16 if completes => with_id(PlainAnswer::empty()),
            _ => RequestFate::Served,
        }
    }

    fn bucket(&self) -> MutexGuard<'_, PlainBucket> {
        self.bucket.lock().expect("nothing panics under this lock")
    }
}
