//! HTTP itself, on bare connections: bytes that are not UTF-8, `Expect`, lengths, half-closed connections, and clients that stall.

use std::time::Duration;

use futures::future::join_all;

use super::super::ask::Calm;
use super::super::manner::LINK;
use super::case::{DIGITS, KEY, Place, good, refused};
use crate::s3::{Client, Request, Step, raw_exchange};

/// Longer than a gateway waits for a silent client.
const QUIET: Duration = Duration::from_secs(60);
const REPLY_BYTES_MAX: usize = 1 << 16;
const CLOSE: &str = "Connection: close\r\n";
const CONTINUE: &str = "100 Continue";

/// What is sent on one connection. Texts stand for their bytes in ISO 8859-1.
struct Exchange {
    /// What it tries, for people.
    name: &'static str,
    steps: Vec<Step>,
    /// What comes back before the gateway closes the connection, in this order.
    holds: Vec<&'static str>,
    lacks: Option<&'static str>,
}

pub(super) async fn work(calm: &mut Calm) {
    let place = Place::new(calm, "wire").await;
    let client = calm.client();
    for exchange in texts(&client, &place).into_iter().chain(lengths(&client, &place)) {
        let fault = exchange.fault(&client).await;
        fault.into_iter().for_each(|text| calm.find("right-answer", text));
    }
    calm.case(place.untouched()).await;
}

/// A client that stalls for 30 s is given up. One that is slow is not.
pub(super) async fn slowly(calm: &mut Calm) {
    let place = Place::new(calm, "slow").await;
    let client = calm.client();
    let put = |key: &str, rest: &str| head(&client, place.object("PUT", key), rest);
    let mut slow = vec![put("slow", &format!("{CLOSE}content-length: 6000\r\n\r\n"))];
    for _ in 0..3 {
        slow.extend([Step::Pause(Duration::from_secs(12)), send(&"x".repeat(2000))]);
    }
    let mut trickle = vec![put("stalled", "content-length: 10\r\n\r\n")];
    for _ in 0..10 {
        trickle.extend([Step::Pause(Duration::from_secs(4)), send("x")]);
    }
    let exchanges = [
        Exchange::new("a slow body", slow, &["200 OK"]),
        Exchange::new("a body that stalls", vec![put("stalled", "content-length: 10\r\n\r\n01234")], &["400 Bad", "<Code>RequestTimeout<"]),
        // Its answer may be lost when the gateway closes the connection.
        Exchange::new("a body that trickles", trickle, &[]).without("200 OK"),
        Exchange::new("a head that stalls", vec![put("stalled", "content-le")], &[]),
        Exchange::new("an idle connection", vec![head(&client, place.get(KEY), "\r\n")], &["200 OK", DIGITS]),
    ];
    for fault in join_all(exchanges.iter().map(|exchange| exchange.fault(&client))).await.into_iter().flatten() {
        calm.find("right-answer", fault);
    }
    calm.case(good(place.get("slow")).body("x".repeat(6000))).await;
    calm.case(refused(place.get("stalled"), 404, "NoSuchKey")).await;
}

fn send(text: &str) -> Step {
    Step::Send(text.chars().map(|letter| u8::try_from(letter).expect("a letter of ISO 8859-1")).collect::<Vec<u8>>().into())
}

/// The first lines of `request` as a link, and `rest` after them.
fn head(client: &Client, request: Request, rest: &str) -> Step {
    let (method, link) = (request.method.clone(), client.presigned_url(&request.auth(LINK)));
    let (host, target) = link.trim_start_matches("http://").split_once('/').unwrap_or_default();
    send(&format!("{method} /{target} HTTP/1.1\r\nhost: {host}\r\n{rest}"))
}

fn texts(client: &Client, place: &Place) -> Vec<Exchange> {
    let closing = |request: Request, rest: &str| vec![head(client, request, &format!("{CLOSE}{rest}"))];
    let (latin, signed) = ("Content-Disposition: größe\r\n", "Cache-Control: für\r\n");
    let put = place.object("PUT", "latin").header("cache-control", "für");
    let both = vec![
        head(client, place.get(KEY), "range: bytes=0-4\r\n\r\n"),
        head(client, place.get(KEY), &format!("{CLOSE}range: bytes=5-\r\n\r\n")),
    ];
    vec![
        // Libraries send such a header in ISO 8859-1, and SDKs sign it as UTF-8.
        Exchange::new("headers that are not UTF-8", closing(put, &format!("{latin}{signed}content-length: 1\r\n\r\n1")), &["200 OK"]),
        Exchange::new("a GET of such a header", closing(place.get("latin"), "\r\n"), &["200 OK", latin]),
        Exchange::new("a HEAD of such a header", closing(place.object("HEAD", "latin"), "\r\n"), &["200 OK", signed]),
        Exchange::new("such a header by request", closing(place.get(KEY).query("response-content-disposition", "größe"), "\r\n"), &[latin]),
        Exchange::new("two hosts", closing(place.get(KEY), "host: other.test\r\n\r\n"), &["400 Bad"]),
        Exchange::new("a refused HEAD", closing(place.object("HEAD", "never"), "\r\n"), &["404 Not"]).without("<Error>"),
        Exchange::new("two requests at once", both, &["206 Partial", "\r\n\r\n01234", "206 Partial", "\r\n\r\n56789"]),
        Exchange::new("a client that closes its side", vec![head(client, place.get(KEY), "\r\n"), Step::Shutdown], &["200 OK", DIGITS]),
    ]
}

/// A request that is refused by its head is never asked for its body, and its connection is closed.
fn lengths(client: &Client, place: &Place) -> Vec<Exchange> {
    let put = || place.object("PUT", KEY);
    let expecting =
        |request: Request, bytes: u64| vec![head(client, request, &format!("expect: 100-continue\r\ncontent-length: {bytes}\r\n\r\n"))];
    let early = |name: &'static str, steps: Vec<Step>, code: &'static str| Exchange::new(name, steps, &[CLOSE, code]).without(CONTINUE);
    let mut forged = put();
    forged.tamper.signature = true;
    let continued = vec![
        head(client, place.object("PUT", "continued"), &format!("{CLOSE}expect: 100-continue\r\ncontent-length: 1\r\n\r\n")),
        Step::Pause(Duration::from_millis(300)),
        send("1"),
    ];
    let cut = |request: Request, bytes: u64| vec![head(client, request, &format!("content-length: {bytes}\r\n\r\n01234")), Step::Shutdown];
    vec![
        Exchange::new("a body that is asked for", continued, &["200 OK"]),
        early("a wrong signature", expecting(forged, 5), "<Code>SignatureDoesNotMatch<"),
        early("a missing bucket", expecting(Request::object("PUT", "calm-nowhere", KEY), 5), "<Code>NoSuchBucket<"),
        early("a missing upload", expecting(put().query("partNumber", "1").query("uploadId", "a".repeat(32)), 5), "<Code>NoSuchUpload<"),
        early("more than 5 GiB", expecting(put(), (5 << 30) + 1), "<Code>EntityTooLarge<"),
        early("a document above 2 MiB", expecting(put().query("tagging", ""), (2 << 20) + 1), "<Code>MaxMessageLengthExceeded<"),
        Exchange::new("a cut body", cut(put(), 6), &["<Code>IncompleteBody<"]),
        Exchange::new("a cut body of 5 GiB", cut(put(), 5 << 30), &["<Code>IncompleteBody<"]),
        Exchange::new("a cut document of 2 MiB", cut(put().query("tagging", ""), 2 << 20), &["<Code>IncompleteBody<"]),
        Exchange::new("no length", vec![head(client, put(), &format!("{CLOSE}\r\n"))], &["<Code>MissingContentLength<"]),
    ]
}

impl Exchange {
    fn new(name: &'static str, steps: Vec<Step>, holds: &[&'static str]) -> Exchange {
        Exchange { name, steps, holds: holds.to_vec(), lacks: None }
    }

    fn without(self, text: &'static str) -> Exchange {
        Exchange { lacks: Some(text), ..self }
    }

    /// Carry it out. Returns what is wrong, for people.
    async fn fault(&self, client: &Client) -> Option<String> {
        let about = format!("{} on a bare connection to {}", self.name, client.endpoint());
        let (bytes, is_closed) = match raw_exchange(client.endpoint(), &self.steps, QUIET, REPLY_BYTES_MAX).await {
            Ok(read) => read,
            Err(error) => return Some(format!("{about}: {error}")),
        };
        let text: String = bytes.iter().copied().map(char::from).collect();
        let rest = self.holds.iter().try_fold(text.as_str(), |rest, part| Some(rest.split_once(part)?.1));
        let is_right = is_closed && rest.is_some() && self.lacks.is_none_or(|part| !text.contains(part));
        let end = if is_closed { "" } else { " and stays open" };
        (!is_right).then(|| format!("{about} is answered {text:?}{end}, not with {:?} and without {:?}", self.holds, self.lacks))
    }
}
