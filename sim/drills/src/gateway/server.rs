//! [`Server`]: an HTTPS server on the drill's machine, which plays a target of events or an identity provider.

use super::bench::{certificate, pause, text};
use runtime::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Duplex};
use runtime::net::TcpListener;
use runtime::task::{self, Task, TaskSet};
use runtime::time::{self, Instant};
use runtime::tls::{Acceptor, Certificate, Pem};
use sim::cluster::Outsider;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

pub(super) struct Server {
    address: SocketAddr,
    paths: Arc<Paths>,
    _serving: Task<()>,
}

type Paths = Mutex<BTreeMap<String, Path>>;

#[derive(Default)]
struct Path {
    /// Of the next answers. The last one stays.
    statuses: VecDeque<u16>,
    delay_ms: u64,
    document: String,
    visits: Vec<Visit>,
}

#[derive(Clone)]
pub(super) struct Visit {
    pub at: Instant,
    pub status: u16,
    pub body: Vec<u8>,
}

pub(super) fn acceptor() -> Acceptor {
    Acceptor::new(Certificate::parse(&Pem { chain: certificate(), key: "7".to_owned() }).expect("it is well formed"))
}

impl Server {
    /// It also answers plain HTTP, so that a client which should refuse that is seen to use it.
    pub(super) async fn start() -> Result<Server, String> {
        let listener = TcpListener::bind(SocketAddr::from(([0, 0, 0, 0], 0))).await.map_err(text)?;
        let address = SocketAddr::new(Outsider::GatewayDrill.address(), listener.local_addr().map_err(text)?.port());
        let paths = Arc::<Paths>::default();
        let served = paths.clone();
        let serving = task::spawn(async move {
            let connections = TaskSet::new(1024);
            while let Ok((stream, _)) = listener.accept().await {
                let paths = served.clone();
                connections.spawn(async move { drop(converse(Box::new(stream), &paths).await) });
            }
        });
        Ok(Server { address, paths, _serving: serving })
    }

    pub(super) fn url(&self, path: &str) -> String {
        format!("https://{}{path}", self.address)
    }

    /// How `path` is answered from now on.
    pub(super) fn set(&self, path: &str, statuses: &[u16], delay_ms: u64, document: &str) {
        let mut paths = lock(&self.paths);
        let path = paths.entry(path.to_owned()).or_default();
        (path.statuses, path.delay_ms, path.document) = (statuses.iter().copied().collect(), delay_ms, document.to_owned());
    }

    pub(super) fn visits(&self, path: &str) -> Vec<Visit> {
        lock(&self.paths).get(path).map(|path| path.visits.clone()).unwrap_or_default()
    }
}

async fn converse(stream: Box<dyn Duplex>, paths: &Paths) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    if stream.fill_buf().await?.first().is_some_and(|first| !first.is_ascii_uppercase()) {
        stream = BufReader::new(acceptor().accept(Box::new(stream)).await?.0);
    }
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head).await? == 0 {
                return Ok(());
            }
        }
        let mut body = vec![0; head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok()).unwrap_or(0)];
        stream.read_exact(&mut body).await?;
        let (status, delay_ms, document) = {
            let mut paths = lock(paths);
            let path = paths.entry(head.split(' ').nth(1).unwrap_or_default().to_owned()).or_default();
            let status = if path.statuses.len() > 1 { path.statuses.pop_front() } else { path.statuses.front().copied() }.unwrap_or(404);
            path.visits.push(Visit { at: time::now(), status, body });
            (status, path.delay_ms, path.document.clone())
        };
        pause(delay_ms).await;
        stream.write_all(format!("HTTP/1.1 {status} Said\r\ncontent-length: {}\r\n\r\n{document}", document.len()).as_bytes()).await?;
    }
}

fn lock(paths: &Paths) -> MutexGuard<'_, BTreeMap<String, Path>> {
    paths.lock().expect("nothing panics under this lock")
}
