//! Outgoing HTTP against scripted servers on loopback.
#![expect(clippy::unwrap_used, reason = "a helper of tests")]

use std::time::Duration;

use runtime::fetch::{Client, Url};
use runtime::io::{AsyncReadExt, AsyncWriteExt, Duplex};
use runtime::net::TcpListener;
use runtime::task::{self, Task};
use runtime::tls::{Acceptor, Certificate, Pem};

const LONG: Duration = Duration::from_secs(60);
const FOUR_BYTES: &str = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nab\r\n2\r\ncd\r\n0\r\n\r\n";

/// Gives `answer` to the first request of each connection, and closes it when more arrives.
async fn serve(answer: &'static str, tls: Option<Acceptor>) -> (Url, Task<()>) {
    let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let scheme = if tls.is_some() { "https" } else { "http" };
    let url = Url::parse(&format!("{scheme}://{}?secret", listener.local_addr().unwrap())).unwrap();
    let server = task::spawn(async move {
        loop {
            let mut stream: Box<dyn Duplex> = Box::new(listener.accept().await.unwrap().0);
            if let Some(tls) = &tls {
                let Ok((inner, _)) = tls.accept(stream).await else { continue };
                stream = inner;
            }
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                let Ok(byte) = stream.read_u8().await else { return };
                head.push(byte);
            }
            assert!(String::from_utf8(head).unwrap().contains(" /?secret HTTP/1.1\r\n"));
            let _ = (stream.write_all(answer.as_bytes()).await, stream.flush().await, stream.read_u8().await);
        }
    });
    (url, server)
}

#[test]
fn a_url_is_http_or_https_and_never_shows_its_path() {
    assert_eq!(format!("{:?}", Url::parse("https://[::1]:8443/secret?secret").unwrap()), "https://[::1]:8443");
    for text in ["a.test", "/secret", "ftp://a.test", "http://u:secret@a.test", "http://a.test:70000", "http://:80", "http://a.test/a b"] {
        assert!(!Url::parse(text).expect_err(text).to_string().contains("secret"));
    }
}

#[test]
fn an_answer_is_bounded_and_only_success_counts() {
    runtime::process::block_on(async {
        let (url, _server) = serve(FOUR_BYTES, None).await;
        let mut client = Client::new(url, None);
        assert_eq!(client.get(4, LONG).await.unwrap(), b"abcd");
        client.post(&[], "", LONG).await.expect("a closed connection is replaced");
        assert!(client.get(3, LONG).await.unwrap_err().to_string().contains("longer than 3"));

        let (url, _server) = serve("HTTP/1.1 307 Elsewhere\r\nlocation: /other\r\ncontent-length: 0\r\n\r\n", None).await;
        assert!(Client::new(url, None).post(&[], "", LONG).await.unwrap_err().to_string().contains("307"));

        let (url, _server) = serve("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\na", None).await;
        assert_eq!(Client::new(url, None).get(4, Duration::from_millis(50)).await.unwrap_err().kind(), std::io::ErrorKind::TimedOut);
    });
}

#[test]
fn a_server_must_show_a_trusted_certificate() {
    runtime::process::block_on(async {
        let [own, other] = [(); 2].map(|()| Pem::self_signed(&["127.0.0.1".to_owned()], 0..4_000_000_000_000).unwrap());
        let (url, _server) = serve(FOUR_BYTES, Some(Acceptor::new(Certificate::parse(&own).unwrap()))).await;
        for trusted in [None, Some(other.chain)] {
            assert!(Client::new(url.clone(), trusted).get(4, LONG).await.is_err());
        }
        assert_eq!(Client::new(url, Some(own.chain)).get(4, LONG).await.unwrap(), b"abcd");
    });
}

#[test]
fn a_servers_own_certificate_is_trusted_as_openssl_makes_it() {
    let authority = |common: &str, others: &[&str], years: std::ops::Range<i32>| {
        let mut params = rcgen::CertificateParams::new(others.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        params.distinguished_name.push(rcgen::DnType::CommonName, common);
        (params.not_before, params.not_after) = (rcgen::date_time_ymd(years.start, 1, 1), rcgen::date_time_ymd(years.end, 1, 1));
        let key = rcgen::KeyPair::generate().unwrap();
        Pem { chain: params.self_signed(&key).unwrap().pem(), key: key.serialize_pem() }
    };
    runtime::process::block_on(async {
        for (common, others, years, is_accepted) in [
            ("hook", &["127.0.0.1"][..], 2000..3000, true),
            ("127.0.0.1", &[], 2000..3000, true),
            ("127.0.0.1", &["other.test"], 2000..3000, false),
            ("hook", &[], 2000..3000, false),
            ("hook", &["127.0.0.1"], 2000..2001, false),
            ("hook", &["127.0.0.1"], 2999..3000, false),
        ] {
            let [own, namesake] = [(); 2].map(|()| authority(common, others, years.clone()));
            let (url, _server) = serve(FOUR_BYTES, Some(Acceptor::new(Certificate::parse(&own).unwrap()))).await;
            assert!(Client::new(url.clone(), Some(namesake.chain)).get(4, LONG).await.is_err());
            let answer = Client::new(url, Some(own.chain)).get(4, LONG).await;
            assert_eq!(answer.is_ok(), is_accepted, "{common} {others:?} {years:?}: {answer:?}");
        }
    });
}
