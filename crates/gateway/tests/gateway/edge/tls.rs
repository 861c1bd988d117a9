//! The HTTP layer behind TLS: the same requests pass, and the same guards hold.
//!
//! No test needs a fast machine. A limit is short only where the test waits for it to run out.

use super::*;
use runtime::io::{AsyncRead, AsyncWrite, Duplex, split};
use runtime::tls::{self, Certificate, Pem};

/// Longer than any test takes.
const NEVER: Duration = Duration::from_hours(1);
/// A test that takes this long hangs.
const HANG: Duration = Duration::from_secs(120);
const SHORT: Duration = Duration::from_millis(200);
const PATIENT: Limits = Limits {
    connections: 64,
    handshake_wait: NEVER,
    head_wait: NEVER,
    body_idle: NEVER,
    write_idle: NEVER,
    linger: NEVER,
    closed_wait: NEVER,
};

/// Runs `test` with a site and the certificate that it shows.
fn with_site(limits: Limits, test: impl AsyncFnOnce(Site, String)) {
    let pem = Pem::self_signed(&["s3.test".to_owned()], 0..2 * time::wall_ms()).unwrap();
    block_on(async {
        let site = Site::listen(limits, true, Some(Acceptor::new(Certificate::parse(&pem).unwrap()))).await;
        time::timeout(HANG, test(site, pem.chain)).await.expect("the test hangs");
    });
}

async fn connect(address: SocketAddr, trusted: &str) -> std::io::Result<Box<dyn Duplex>> {
    tls::connect(Box::new(TcpStream::connect(address).await?), "s3.test", trusted).await
}

/// A new connection on which a signed GET was sent.
async fn ask(site: &Site, trusted: &str, key: &str) -> std::io::Result<Box<dyn Duplex>> {
    let url = site.client.presigned_url(&get(key).auth(Auth::Query { expires_s: 600 }));
    let head = format!("GET {} HTTP/1.1\r\nhost: {}\r\n\r\n", &url[url.find("/bucket").unwrap()..], site.address);
    let mut stream = connect(site.address, trusted).await?;
    stream.write_all(head.as_bytes()).await?;
    stream.flush().await?;
    Ok(stream)
}

async fn pump(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> std::io::Result<()> {
    let mut buffer = vec![0; 4096];
    loop {
        match from.read(&mut buffer).await? {
            0 => return to.shutdown().await,
            bytes => to.write_all(&buffer[..bytes]).await?,
        }
        to.flush().await?;
    }
}

/// A client whose connections are wrapped in TLS while the task lives.
async fn tunnel(address: SocketAddr, trusted: String) -> (Client, Task<()>) {
    let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let client = Client::new(listener.local_addr().unwrap(), Credentials::new("AKIDEXAMPLE", "secret"), "here").with_timeout(HANG);
    let forwarding = task::spawn(async move {
        while let Ok((plain, _)) = listener.accept().await {
            let ((from_client, to_client), (from_site, to_site)) = (split(plain), split(connect(address, &trusted).await.unwrap()));
            task::spawn(futures::future::join(pump(from_client, to_site), pump(from_site, to_client))).detach();
        }
    });
    (client, forwarding)
}

#[test]
fn bodies_pass_in_every_framing_and_answers_are_flushed_to_their_end() {
    with_site(PATIENT, async |site, trusted| {
        let (client, _tunnel) = tunnel(site.address, trusted).await;
        let body = Bytes::from(crate::cluster::noise(300_000, 1));
        for payload in [8192, body.len()].into_iter().flat_map(payloads) {
            client.call_whole(&put("key").source(body.clone()).payload(payload)).await.unwrap();
            assert!(site.seen.object("key").unwrap() == body);
        }
        // The connection stays open, so no shutdown pushes the last bytes out.
        let reply = client.call(&get("large")).await.unwrap();
        time::sleep(SHORT).await;
        assert_eq!(reply.bytes(2 * LARGE_BYTES).await.unwrap().len(), LARGE_BYTES);
    });
}

#[test]
fn a_client_that_does_not_read_is_given_up() {
    with_site(Limits { write_idle: SHORT, ..PATIENT }, async |site, trusted| {
        let mut stream = ask(&site, &trusted, "endless").await.unwrap();
        assert_eq!(stream.read_u8().await.unwrap(), b'H');
        while site.seen.streams.load(Ordering::SeqCst) > 0 {
            time::sleep(SHORT).await;
        }
        assert_eq!(site.seen.take().len(), 1);
    });
}

#[test]
fn a_client_that_closes_its_side_gets_the_whole_answer() {
    with_site(PATIENT, async |site, trusted| {
        let (mut stream, mut answer) = (ask(&site, &trusted, "large").await.unwrap(), Vec::new());
        stream.shutdown().await.unwrap();
        time::sleep(SHORT).await;
        stream.read_to_end(&mut answer).await.unwrap();
        assert!(answer.starts_with(b"HTTP/1.1 200") && answer.ends_with(&vec![7; LARGE_BYTES]));
    });
}

#[test]
fn a_handshake_that_stalls_is_given_up() {
    with_site(Limits { handshake_wait: SHORT, ..PATIENT }, async |site, _| {
        for sent in [&b""[..], b"\x16\x03\x01\x02\x00\x01"] {
            let mut stream = TcpStream::connect(site.address).await.unwrap();
            stream.write_all(sent).await.unwrap();
            assert!(stream.read_u8().await.is_err());
        }
    });
}

#[test]
fn handshakes_that_stall_give_way() {
    with_site(Limits { connections: 2, ..PATIENT }, async |site, trusted| {
        let mut stalled = Vec::new();
        for _ in 0..2 {
            let mut stream = TcpStream::connect(site.address).await.unwrap();
            stream.write_all(b"\x16\x03").await.unwrap();
            stalled.push(stream);
        }
        assert_eq!(ask(&site, &trusted, "key").await.unwrap().read_u8().await.unwrap(), b'H');
        assert!(stalled[0].read_u8().await.is_err(), "the oldest gives way");
    });
}

#[test]
fn plain_http_is_told_to_use_https_and_reaches_no_operation() {
    with_site(PATIENT, async |site, _| {
        let reply = site.client.send(&get("key").timeout(HANG)).await.unwrap();
        assert_eq!(reply.status, 400);
        assert!(String::from_utf8_lossy(&reply.bytes(4096).await.unwrap()).contains("Use https://"));
        assert_eq!(site.seen.take(), [""; 0]);
    });
}
