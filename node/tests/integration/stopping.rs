//! What SIGTERM does to the requests of a node.

use crate::machines::eventually;
use crate::server::{ACCESS_KEY, SECRET_KEY, Up, keepstone};
use jepsen_like::s3::{Auth, Request};
use runtime::process::block_on;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};
use tempfile::TempDir;

fn start(data: &TempDir, flags: &[&str]) -> Up {
    let up = Up::try_start_with(data.path(), &[&["--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY], flags].concat(), &[]).unwrap();
    block_on(up.client().create_bucket("bucket")).unwrap();
    up
}

/// A PUT of so many bytes that the node has asked for its body.
fn running_put(up: &Up, bytes: usize) -> TcpStream {
    let url = up.client().presigned_url(&Request::object("PUT", "bucket", "key").auth(Auth::Query { expires_s: 600 }));
    let mut stream = TcpStream::connect(up.address).unwrap();
    let target = &url[url.find("/bucket").unwrap()..];
    write!(stream, "PUT {target} HTTP/1.1\r\nHost: {}\r\nContent-Length: {bytes}\r\nExpect: 100-continue\r\n\r\n", up.address).unwrap();
    let mut asked = [0; 25];
    stream.read_exact(&mut asked).unwrap();
    assert_eq!(&asked, b"HTTP/1.1 100 Continue\r\n\r\n");
    stream
}

fn until_health_says(address: &str, wanted: &str) {
    eventually(|| {
        let said = String::from_utf8(keepstone().args(["health", address]).output().unwrap().stderr).unwrap();
        if said.contains(wanted) { Ok(()) } else { Err(said) }
    });
}

/// Waits for the end of the process, without a further signal.
fn until_ended(up: &Up) {
    until_health_says(&up.metrics().to_string(), "no answer");
}

#[test]
fn a_running_request_is_answered_and_an_idle_connection_is_not_waited_for() {
    let data = TempDir::new().unwrap();
    let up = start(&data, &["--stop-wait", "600"]);
    let (_idle, mut put) = (TcpStream::connect(up.address).unwrap(), running_put(&up, 4));
    let begun = Instant::now();
    up.process.signal("TERM");
    until_health_says(&up.address.to_string(), "no answer");
    put.write_all(b"data").unwrap();
    let mut answer = String::new();
    put.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200") && answer.contains("Connection: close"), "{answer}");
    until_ended(&up);
    assert!(begun.elapsed() < Duration::from_secs(25), "an idle connection times out only after 30 s");
}

#[test]
fn a_node_serves_on_while_it_is_unready_until_a_second_signal() {
    let data = TempDir::new().unwrap();
    let up = start(&data, &["--stop-delay", "600"]);
    up.process.signal("TERM");
    until_health_says(&up.address.to_string(), "cannot serve objects");
    until_health_says(&up.metrics().to_string(), "cannot serve objects");
    block_on(up.client().create_bucket("another")).unwrap();
    up.stop();
}

#[test]
fn an_upload_that_outlasts_the_wait_is_cut_and_its_data_is_deleted() {
    let data = TempDir::new().unwrap();
    let up = start(&data, &["--stop-wait", "1"]);
    let mut put = running_put(&up, 64 << 20);
    put.write_all(&vec![7; 20 << 20]).unwrap();
    let until_slots_hold = |wanted: Range<u64>| {
        eventually(|| {
            Some(slot_bytes(data.path())).filter(|bytes| !wanted.contains(bytes)).map_or(Ok(()), |bytes| Err(format!("{bytes} bytes")))
        });
    };
    until_slots_hold(16 << 20..u64::MAX);
    up.process.signal("TERM");
    assert_eq!(put.read(&mut [0]).unwrap_or(0), 0, "a body that stalls would be refused after 30 s");
    until_ended(&up);
    up.stop();

    // A start that found the data would keep it for a day.
    let _up = Up::try_start_with(data.path(), &["--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY], &[]).unwrap();
    until_slots_hold(0..4 << 20);
}

/// The disk space of all slot files below `path`.
fn slot_bytes(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| slot_bytes(&entry.path())).sum(),
        Err(_) if path.extension().is_some_and(|extension| extension == "slot") => path.metadata().map_or(0, |file| file.blocks() * 512),
        Err(_) => 0,
    }
}
