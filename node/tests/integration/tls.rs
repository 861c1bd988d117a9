//! TLS on the S3 port of the real binary: the certificate of `up --tls`, those of a node file, and their renewal.

use crate::ports;
use crate::process::Process;
use crate::server::{ACCESS_KEY, SECRET_KEY, keepstone};
use jepsen_like::s3::{Auth, Client, Credentials, Payload, Request};
use runtime::io::{AsyncReadExt, AsyncWriteExt, Duplex};
use runtime::net::TcpStream;
use runtime::process::block_on;
use runtime::time;
use runtime::tls::{self, Pem};
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// A wait this long will not end.
const HANG: Duration = Duration::from_secs(120);

/// A server, and its output until it was ready.
struct Running {
    _process: Process,
    printed: String,
}

impl Running {
    fn start(command: Command, word: &'static str) -> Result<Running, String> {
        Process::start_until(command, word).map(|(_process, printed)| Running { _process, printed })
    }

    fn address(&self) -> SocketAddr {
        self.printed.split_whitespace().find_map(|word| word.strip_prefix("https://")).expect(&self.printed).parse().unwrap()
    }

    async fn connect(&self, name: &str, trusted: &str) -> std::io::Result<Box<dyn Duplex>> {
        tls::connect(Box::new(TcpStream::connect(self.address()).await?), name, trusted).await
    }

    /// Head and body of the answer, which must be 200. Like an SDK, it repeats a request after a 503.
    async fn ask(&self, trusted: &str, method: &str, path: &str, query: &[(&str, &str)], body: &str) -> String {
        let address = self.address();
        let request = query.iter().fold(Request::new(method, path), |request, (name, value)| request.query(name, *value));
        let signer = Client::new(address, Credentials::new(ACCESS_KEY, SECRET_KEY), "us-east-1");
        let url = signer.presigned_url(&request.auth(Auth::Query { expires_s: 600 }).payload(Payload::Unsigned));
        let (target, length) = (&url[url.find(path).unwrap()..], body.len());
        let text = format!("{method} {target} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}");
        let begun = time::now();
        loop {
            let (mut stream, mut answer) = (self.connect("localhost", trusted).await.unwrap(), String::new());
            stream.write_all(text.as_bytes()).await.unwrap();
            stream.flush().await.unwrap();
            stream.read_to_string(&mut answer).await.unwrap();
            if answer.starts_with("HTTP/1.1 200") {
                return answer;
            }
            assert!(answer.starts_with("HTTP/1.1 503") && time::since(begun) < HANG, "{answer}");
        }
    }
}

fn up(data: &Path, flags: &[&str], word: &'static str) -> Result<Running, String> {
    let mut command = keepstone();
    command.args(["up", "--metrics", "off", "--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY, "--data"]).arg(data).args(flags);
    Running::start(command, word)
}

fn write(path: &Path, content: &str, mode: u32) {
    fs::write(path, content).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

fn between<'a>(text: &'a str, before: &str, after: &str) -> &'a str {
    text.split_once(before).and_then(|(_, rest)| rest.split_once(after)).expect(text).0
}

#[test]
fn up_makes_a_certificate_says_how_to_trust_it_and_keeps_it() {
    let folder = tempfile::tempdir().unwrap();
    let start = |name| up(folder.path(), &["--listen", "0", "--tls", "--tls-name", name], "Ctrl-C");
    let first = start("s3.test").unwrap();
    let trusted = &fs::read_to_string(between(&first.printed, "AWS_CA_BUNDLE='", "'")).unwrap();
    block_on(async {
        first.ask(trusted, "PUT", "/bucket", &[], "").await;
        let created = first.ask(trusted, "POST", "/bucket/key", &[("uploads", "")], "").await;
        let upload = ("uploadId", between(&created, "<UploadId>", "<"));
        let part = first.ask(trusted, "PUT", "/bucket/key", &[upload, ("partNumber", "1")], "hello").await;
        let part = format!("<Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>", between(&part, "ETag: ", "\r"));
        let document = format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>");
        let completed = first.ask(trusted, "POST", "/bucket/key", &[upload], &document).await;
        assert_eq!(between(&completed, "<Location>", "<"), format!("https://{}/bucket/key", first.address()));
    });
    drop(first);

    let refused = start("other.test").err().expect("the certificate lacks that name");
    assert!(refused.contains("not made for other.test"), "{refused}");
    let second = start("s3.test").unwrap();
    for (name, is_covered) in [("s3.test", true), ("127.0.0.1", true), ("other.test", false)] {
        assert_eq!(block_on(async { second.connect(name, trusted).await.is_ok() }), is_covered, "{name}");
    }
}

#[test]
fn plain_http_beyond_loopback_and_an_expired_certificate_are_warned_of() {
    let folder = tempfile::tempdir().unwrap();
    up(&folder.path().join("plain"), &["--listen", ":0"], "without TLS").unwrap();
    let (both, pem) = (folder.path().join("both.pem"), Pem::self_signed(&["localhost".to_string()], 0..1000).unwrap());
    write(&both, &format!("{}{}", pem.key, pem.chain), 0o600);
    let flags = ["--listen", ":0", "--tls-certificate", both.to_str().unwrap(), "--tls-key", both.to_str().unwrap()];
    let running = up(&folder.path().join("expired"), &flags, "has expired").unwrap();
    assert!(!running.printed.contains("without TLS"), "{}", running.printed);
}

#[test]
fn a_node_refuses_unsafe_files_and_takes_a_renewed_certificate_while_it_runs() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    let command = |verb: &str| {
        let mut command = keepstone();
        command.args([verb, "--config"]).arg(at("node.toml"));
        command
    };
    let start = || Running::start(command("node"), "serves S3");
    let port = ports::reserve();
    let cluster = format!(
        "id = '00112233445566778899aabbccddeeff'\nsecret_file = 'secret'\nscheme = 'rs(4,2)'\nbest_effort = true\n\
         [[node]]\nid = 1\nzone = 'a'\naddress = '127.0.0.1:{port}'\ndrives = 6\n"
    );
    write(&at("cluster.toml"), &cluster, 0o644);
    write(&at("secret"), &hex::encode((0..32).collect::<Vec<u8>>()), 0o600);
    write(&at("credentials.toml"), &format!("access_key = '{ACCESS_KEY}'\nsecret_key = '{SECRET_KEY}'\n"), 0o600);
    let node = "cluster_file = 'cluster.toml'\nnode = 1\ndrives = ['1', '2', '3', '4', '5', '6']\n[metrics]\nlisten = 'off'\n\
         [s3]\nlisten = '0'\ncredentials_file = 'credentials.toml'\ntls_certificate = 'chain.pem'\n";
    write(&at("node.toml"), node, 0o644);
    assert!(start().is_err_and(|printed| printed.contains("needs both")));
    write(&at("node.toml"), &format!("{node}tls_key = 'key.pem'\n"), 0o644);
    assert!(command("bootstrap").output().unwrap().status.success());

    let install = |key_mode| {
        let pem = Pem::self_signed(&["localhost".to_string()], 0..2 * time::wall_ms()).unwrap();
        write(&at("chain.pem"), &pem.chain, 0o644);
        write(&at("key.pem"), &pem.key, key_mode);
        pem.chain
    };
    install(0o644);
    assert!(start().is_err_and(|printed| printed.contains("chmod 600")));
    let old = install(0o600);
    let running = start().unwrap();
    block_on(async {
        running.ask(&old, "PUT", "/bucket", &[], "").await;
        let (new, begun) = (install(0o600), time::now());
        while running.connect("localhost", &new).await.is_err() {
            assert!(time::since(begun) < HANG, "the new certificate is not served");
            time::sleep(Duration::from_millis(200)).await;
        }
        running.ask(&new, "HEAD", "/bucket", &[], "").await;
        assert!(running.connect("localhost", &old).await.is_err());
    });
}
