//! [`Wire`]: a bare connection to a gateway, on which a trial decides when each byte is sent and read.

use super::bench::{Bench, content, outcome, text};
use crate::{Verdict, same};
use jepsen_like::s3::{Auth, Request};
use runtime::io::{AsyncReadExt, AsyncWriteExt};
use runtime::net::TcpStream;
use runtime::time;
use std::time::Duration;

/// Outcomes without a whole reply: nothing more has come, the connection has ended, or it has ended within a reply.
pub(super) const SILENT: &str = "silence";
pub(super) const CLOSED: &str = "closed";
pub(super) const CUT: &str = "cut";

pub(super) struct Wire {
    stream: TcpStream,
    unparsed: Vec<u8>,
    /// The part of an upload's body that was not sent yet.
    unsent: bytes::Bytes,
    /// Of the last reply.
    pub body: Vec<u8>,
    pub sent_bytes: usize,
    pub read_bytes: usize,
}

/// The head of `request` as a link, for a body of so many bytes.
pub(super) fn head(bench: &Bench, request: Request, bytes: usize) -> String {
    let headers: String = request.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    let (method, link) = (request.method.clone(), bench.client().presigned_url(&request.auth(Auth::Query { expires_s: 600 })));
    let (host, target) = link.trim_start_matches("http://").split_once('/').expect("it has a path");
    let length = if bytes > 0 { format!("content-length: {bytes}\r\n") } else { String::new() };
    format!("{method} /{target} HTTP/1.1\r\nhost: {host}\r\n{headers}{length}\r\n")
}

/// `request` with a wrong signature.
pub(super) fn forged(mut request: Request) -> Request {
    request.tamper.signature = true;
    request
}

impl Wire {
    pub(super) async fn open(bench: &Bench) -> Result<Wire, String> {
        let stream = TcpStream::connect(bench.settings.listen).await.map_err(text)?;
        Ok(Wire { stream, unparsed: Vec::new(), unsent: Default::default(), body: Vec::new(), sent_bytes: 0, read_bytes: 0 })
    }

    /// A new connection that has sent the head of `request`.
    pub(super) async fn asking(bench: &Bench, request: Request, bytes: usize) -> Result<Wire, String> {
        let mut wire = Wire::open(bench).await?;
        wire.begin(bench, request, bytes).await;
        Ok(wire)
    }

    /// Sends the head of a request, which announces a body of [`content`].
    pub(super) async fn begin(&mut self, bench: &Bench, request: Request, bytes: usize) {
        self.send(head(bench, request, bytes).as_bytes()).await;
        self.unsent = content(bytes).bytes();
    }

    /// Sends at most so many more bytes of the body. Returns whether the connection took them.
    pub(super) async fn go_on(&mut self, bytes: usize) -> bool {
        let piece = self.unsent.split_to(bytes.min(self.unsent.len()));
        self.send(&piece).await
    }

    /// Sends the rest of the body, and demands this outcome.
    pub(super) async fn finish(&mut self, what: &str, expected: &str) -> Verdict {
        self.go_on(usize::MAX).await;
        same(what, self.answer(5_000).await.as_str(), expected)
    }

    pub(super) async fn send(&mut self, bytes: &[u8]) -> bool {
        self.sent_bytes += bytes.len();
        matches!(time::timeout(Duration::from_secs(20), self.stream.write_all(bytes)).await, Ok(Ok(())))
    }

    /// Closes the sending side.
    pub(super) async fn shut_down(&mut self) {
        let _ = self.stream.shutdown().await;
    }

    /// Reads once. Returns false at the end of the connection.
    pub(super) async fn read(&mut self) -> bool {
        self.unparsed.reserve(64 << 10);
        let count = self.stream.read_buf(&mut self.unparsed).await.unwrap_or(0);
        self.read_bytes += count;
        count > 0
    }

    /// The outcome of the next reply, waited for at most `ms`.
    pub(super) async fn answer(&mut self, ms: u64) -> String {
        let deadline = time::now() + Duration::from_millis(ms);
        loop {
            if let Some(outcome) = self.parse() {
                return outcome;
            }
            match time::timeout_at(deadline, self.read()).await {
                Ok(true) => {}
                Ok(false) => return if self.unparsed.is_empty() { CLOSED } else { CUT }.to_owned(),
                Err(_) => return SILENT.to_owned(),
            }
        }
    }

    fn parse(&mut self) -> Option<String> {
        let start = self.unparsed.windows(4).position(|end| end == b"\r\n\r\n")? + 4;
        let head = String::from_utf8_lossy(&self.unparsed[..start]).into_owned();
        let length: usize = head.lines().find_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok()).unwrap_or(0);
        self.body = self.unparsed.get(start..start + length)?.to_vec();
        self.unparsed.drain(..start + length);
        Some(outcome(head.split(' ').nth(1).unwrap_or_default(), &self.body))
    }
}
