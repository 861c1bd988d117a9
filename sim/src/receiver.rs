//! [`Receiver`]: a simulated machine that takes the events of all targets. At times it refuses one, drops the connection, or is slow.
//!
//! Always holds: an event counts as received only if the receiver answers 2xx in time.

use crate::cluster::Outsider;
use jepsen_like::protection::guarded::Post;
use keys::event_target::Webhook;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use runtime::net::{TcpListener, TcpStream};
use runtime::side::{Machine, stream_for};
use runtime::task::TaskSet;
use runtime::time;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

const PORT: u16 = 8080;
const CONNECTIONS_MAX: usize = 4096;
/// Longer than a node waits for an answer.
const TOO_LATE: Duration = Duration::from_secs(11);

#[derive(Clone)]
pub struct Receiver(Arc<Mutex<State>>);

struct State {
    random: ChaCha12Rng,
    /// The paths that accept events, and the target of each. All others refuse.
    open: BTreeMap<String, String>,
    /// It may keep a node waiting until that gives up.
    may_hang: bool,
    accepted: Vec<Post>,
    /// Requests that were not as their webhook says.
    wrong: Vec<String>,
}

/// What becomes of one post.
enum Fate {
    Answer { status: u16, after: Duration },
    HangUp,
}

impl Receiver {
    /// Starts its machine.
    pub fn start(seed: u64) -> Receiver {
        let random = stream_for(seed, "receiver", 0, 0);
        let state = State { random, open: BTreeMap::new(), may_hang: false, accepted: Vec::new(), wrong: Vec::new() };
        let receiver = Receiver(Arc::new(Mutex::new(state)));
        start_server("receiver", SocketAddr::new(Outsider::Receiver.address(), PORT), receiver.clone(), Receiver::converse);
        receiver
    }

    /// The address number `door` of a target.
    pub fn webhook(target: &str, door: u32) -> Webhook {
        let path = path(target, door);
        Webhook { url: format!("http://{}:{PORT}{path}", Outsider::Receiver.address()), token: Some(token(&path)), trusted: None }
    }

    /// From now on only this address of a target accepts its events, or none.
    pub fn open(&self, target: &str, door: Option<u32>) {
        let mut state = self.state();
        state.open.retain(|_, of| of != target);
        state.open.extend(door.map(|door| (path(target, door), target.to_owned())));
    }

    pub fn set_may_hang(&self, may_hang: bool) {
        self.state().may_hang = may_hang;
    }

    /// What it has accepted since the last call.
    pub fn take_posts(&self) -> Vec<Post> {
        std::mem::take(&mut self.state().accepted)
    }

    /// The first request that was not as its webhook says.
    pub fn wrong(&self) -> Option<String> {
        self.state().wrong.first().cloned()
    }

    async fn converse(self, mut stream: BufReader<TcpStream>) -> io::Result<()> {
        loop {
            let (head, body) = read_request(&mut stream).await?;
            let fate = self.state().decide(&head, String::from_utf8_lossy(&body).into_owned());
            let Fate::Answer { status, after } = fate else { return Ok(()) };
            time::sleep(after).await;
            stream.write_all(format!("HTTP/1.1 {status} Said\r\ncontent-length: 0\r\n\r\n").as_bytes()).await?;
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

impl State {
    fn decide(&mut self, head: &str, body: String) -> Fate {
        let at_once = |status| Fate::Answer { status, after: Duration::ZERO };
        let path = head.strip_prefix("POST ").and_then(|rest| rest.split(' ').next()).unwrap_or_default();
        // A batch of audit records has one on each line.
        let content_type = if body.ends_with('\n') { "application/x-ndjson" } else { "application/json" };
        if header(head, "authorization") != format!("Bearer {}", token(path)) || header(head, "content-type") != content_type {
            self.wrong.push(format!("a post lacks its target's path, token or type: {head:?}"));
        }
        let Some(target) = self.open.get(path).cloned() else { return at_once(503) };
        // A test event decides the answer to a client.
        let fate = match if body.contains("s3:TestEvent") { u32::MAX } else { self.random.random_range(0..120) } {
            0 => return at_once(500),
            1 => return at_once(404),
            2 => return at_once(301),
            3 => return Fate::HangUp,
            4 if self.may_hang => return Fate::Answer { status: 200, after: TOO_LATE },
            5 if self.may_hang => Fate::Answer { status: 200, after: Duration::from_secs(7) },
            5 | 6 => Fate::Answer { status: 200, after: Duration::from_millis(1_100) },
            7..30 => at_once(202),
            _ => at_once(200),
        };
        self.accepted.push(Post { target, body });
        fate
    }
}

fn path(target: &str, door: u32) -> String {
    format!("/hooks/{target}?door={door}")
}

fn token(path: &str) -> String {
    format!("token-of-{path}")
}

/// Starts a machine that listens at `address`, and gives each connection to `converse`.
pub fn start_server<S, F>(name: &str, address: SocketAddr, state: S, converse: fn(S, BufReader<TcpStream>) -> F) -> Machine
where
    S: Clone + Send + Sync + 'static,
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let serve = move |state: S| async move {
        let listener = TcpListener::bind(address).await.expect("the machine is its own");
        let connections = TaskSet::new(CONNECTIONS_MAX);
        loop {
            let Ok((stream, _)) = listener.accept().await else { continue };
            let conversation = converse(state.clone(), BufReader::new(stream));
            connections.spawn(async move { drop(conversation.await) });
        }
    };
    Machine::start(name, address.ip(), Vec::new(), move || serve(state.clone()))
}

/// The head and the body of the next HTTP request. Fails once the connection has ended.
pub async fn read_request(stream: &mut BufReader<TcpStream>) -> io::Result<(String, Vec<u8>)> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if stream.read_line(&mut head).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    let mut body = vec![0; header(&head, "content-length").parse().unwrap_or(0)];
    stream.read_exact(&mut body).await?;
    Ok((head, body))
}

/// The value of a header in `head`; empty if it is missing.
pub fn header<'a>(head: &'a str, name: &str) -> &'a str {
    head.lines().filter_map(|line| line.split_once(": ")).find(|(has, _)| has.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value)
}
