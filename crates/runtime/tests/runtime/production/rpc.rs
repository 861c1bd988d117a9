//! RPC between two nodes over real sockets.

use bytes::Bytes;
use protocol::{ClusterId, NodeId};
use runtime::io::{AsyncReadExt, AsyncWriteExt};
use runtime::net::{TcpListener, TcpStream};
use runtime::rpc::{Class, Error, Method, Reply, Rpc, Secret, Service, Settings};
use runtime::task::Task;
use runtime::time::{Instant, now, sleep, timeout};
use std::assert_matches;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const ECHO: Method = Method(0x0101);
const SLOW: Method = Method(0x0102);
const PANIC: Method = Method(0x0103);
/// Runs until the server has got a [`NOTE`].
const HELD: Method = Method(0x0105);
const NOTE: Method = Method(0x0104);

struct Server {
    rpc: Rpc,
    address: SocketAddr,
    finished: Arc<AtomicUsize>,
    noted: Arc<std::sync::Mutex<Vec<u8>>>,
    listening: Task<()>,
}

fn settings(node: u64, secret: &str) -> Settings {
    Settings {
        node: NodeId(node),
        cluster: ClusterId(77),
        secret: Secret(secret.as_bytes().into()),
        listen: "127.0.0.1:0".parse().expect("an address"),
        peers: BTreeMap::new(),
    }
}

fn echo(finished: Arc<AtomicUsize>, noted: Arc<std::sync::Mutex<Vec<u8>>>) -> Service {
    Arc::new(move |request| {
        let (finished, noted) = (finished.clone(), noted.clone());
        if request.method == NOTE {
            noted.lock().expect("no panic").extend_from_slice(&request.meta);
        }
        Box::pin(async move {
            match request.method {
                SLOW => sleep(Duration::from_millis(300)).await,
                HELD => until(|| !noted.lock().expect("no panic").is_empty()).await,
                PANIC => panic!("as the test wants"),
                _ => {}
            }
            finished.fetch_add(1, Ordering::SeqCst);
            let meta = format!("{} {} {}", request.from, request.epoch, request.body.len()).into();
            Reply { meta, body: vec![request.meta, request.body] }
        })
    })
}

async fn server(node: u64, secret: &str) -> Server {
    let rpc = Rpc::new(settings(node, secret));
    let (finished, noted) = (Arc::new(AtomicUsize::new(0)), Arc::default());
    rpc.register(1, echo(finished.clone(), Arc::clone(&noted)));
    let listening = rpc.listen().await.expect("a free port");
    let address = rpc.address().expect("bound");
    Server { rpc, address, finished, noted, listening }
}

fn client(node: u64, secret: &str, server: u64, address: SocketAddr) -> Rpc {
    let mut settings = settings(node, secret);
    settings.peers.insert(NodeId(server), address);
    Rpc::new(settings)
}

async fn until(holds: impl Fn() -> bool) {
    let deadline = soon(60_000);
    while !holds() {
        assert!(now() < deadline, "it never holds");
        sleep(Duration::from_millis(10)).await;
    }
}

fn soon(ms: u64) -> Instant {
    now() + Duration::from_millis(ms)
}

async fn call(rpc: &Rpc, to: u64, method: Method, body: Vec<Bytes>, ms: u64) -> Result<runtime::rpc::ReceivedReply, Error> {
    rpc.call(NodeId(to), Class::Bulk, method, 9, Bytes::from_static(b"meta"), body, soon(ms)).await
}

#[tokio::test]
async fn a_call_brings_meta_epoch_and_all_parts_of_the_body_there_and_back() {
    let server = server(2, "secret").await;
    let client = client(1, "secret", 2, server.address);
    let parts = vec![Bytes::from(vec![1; 3]), Bytes::new(), Bytes::from(vec![2; 3 << 20])];
    for rpc in [&client, &client] {
        let reply = call(rpc, 2, ECHO, parts.clone(), 5000).await.unwrap();
        assert_eq!(reply.meta, format!("1 9 {}", 3 + (3 << 20)));
        assert_eq!(reply.body[..7], *b"meta\x01\x01\x01");
        assert!(reply.body[7..].iter().all(|byte| *byte == 2) && reply.body.len() == 7 + (3 << 20));
    }
    assert!(client.is_reachable(NodeId(2)));
    // The own node, by the short cut.
    let reply = call(&server.rpc, 2, ECHO, parts, 5000).await.unwrap();
    assert_eq!(reply.meta, format!("2 9 {}", 3 + (3 << 20)));
    assert_eq!(reply.body.len(), 7 + (3 << 20));
}

#[tokio::test]
async fn a_reply_in_parts_from_the_own_node_is_not_copied() {
    let server = server(2, "secret").await;
    let client = client(1, "secret", 2, server.address);
    let sent = [Bytes::from(vec![1; 3]), Bytes::from(vec![2; 5])];
    let echo = async |rpc: &Rpc| {
        rpc.call_in_parts(NodeId(2), Class::Bulk, ECHO, 9, sent[0].clone(), vec![sent[1].clone()], soon(5000)).await.unwrap().body
    };
    let own = echo(&server.rpc).await;
    assert_eq!(Vec::from_iter(own.iter().map(|part| part.as_ptr())), [sent[0].as_ptr(), sent[1].as_ptr()]);
    assert_eq!(echo(&client).await.concat(), sent.concat());
}

#[tokio::test]
async fn many_calls_at_once_share_one_connection() {
    let server = server(2, "secret").await;
    let client = client(1, "secret", 2, server.address);
    let calls = (0..300).map(|i| {
        let client = client.clone();
        async move {
            let reply = client.call(NodeId(2), Class::Control, SLOW, i, Bytes::new(), vec![], soon(20_000)).await.unwrap();
            assert_eq!(reply.meta, format!("1 {i} 0"));
        }
    });
    let begun = now();
    futures::future::join_all(calls).await;
    assert!(begun.elapsed() < Duration::from_secs(10), "they do not wait for one another");
}

#[tokio::test]
async fn a_wrong_secret_cluster_or_node_is_refused() {
    let server = server(2, "secret").await;
    let wrong_secret = client(1, "another", 2, server.address);
    let error = call(&wrong_secret, 2, ECHO, vec![], 3000).await.unwrap_err();
    assert!(matches!(&error, Error::Unreachable { reason, .. } if reason.contains("secret")), "{error}");
    let wrong_node = client(1, "secret", 3, server.address);
    let error = call(&wrong_node, 3, ECHO, vec![], 3000).await.unwrap_err();
    assert!(matches!(&error, Error::Unreachable { reason, .. } if reason.contains("another node")), "{error}");
    let wrong_cluster =
        Rpc::new(Settings { cluster: ClusterId(78), peers: BTreeMap::from([(NodeId(2), server.address)]), ..settings(1, "secret") });
    let error = call(&wrong_cluster, 2, ECHO, vec![], 3000).await.unwrap_err();
    assert!(matches!(&error, Error::Unreachable { reason, .. } if reason.contains("another cluster")), "{error}");
    assert_eq!(server.finished.load(Ordering::SeqCst), 0);
    assert!(!wrong_cluster.is_reachable(NodeId(2)));
}

#[tokio::test]
async fn oversize_is_refused_before_it_is_sent_and_unknown_services_say_so() {
    let server = server(2, "secret").await;
    let client = client(1, "secret", 2, server.address);
    let huge = Bytes::from(vec![0; protocol::limits::FRAME_BODY_BYTES_MAX]);
    let error = call(&client, 2, ECHO, vec![huge, Bytes::from_static(b"x")], 3000).await.unwrap_err();
    assert!(matches!(error, Error::Unreachable { .. }), "{error}");
    let error = call(&client, 2, Method(0x0901), vec![Bytes::from(vec![0; 100_000])], 3000).await.unwrap_err();
    assert!(matches!(&error, Error::Unreachable { reason, .. } if reason.ends_with(" has no service 9 (yet)")), "{error}");
    assert_eq!(error.reason(), Some(runtime::rpc::Reason::NoService));
    call(&client, 2, ECHO, vec![], 3000).await.unwrap();
}

#[tokio::test]
async fn a_stranger_who_sends_garbage_or_nothing_is_closed() {
    let server = server(2, "secret").await;
    let mut garbage = TcpStream::connect(server.address).await.unwrap();
    garbage.write_all(&[0x55; 500]).await.unwrap();
    let mut silent = TcpStream::connect(server.address).await.unwrap();
    let mut rest = Vec::new();
    // Closed (or reset) at once, and after the time for the handshake.
    let _ = timeout(Duration::from_secs(1), garbage.read_to_end(&mut rest)).await.expect("closed");
    let _ = timeout(Duration::from_secs(20), silent.read_to_end(&mut rest)).await.expect("closed");
    assert!(rest.is_empty());
}

#[tokio::test]
async fn silent_connections_do_not_keep_a_node_out() {
    runtime::process::raise_open_files().unwrap();
    let server = server(2, "secret").await;
    // More than there are places for strangers; each is opened again when it is closed.
    let address = server.address;
    let hold = |_| async move {
        loop {
            let Ok(mut stream) = TcpStream::connect(address).await else { continue };
            let _ = stream.read(&mut [0; 1]).await;
        }
    };
    let mut strangers: Vec<Task<()>> = Vec::new();
    while strangers.len() < 1700 {
        strangers.extend((0..50).map(|number| runtime::task::spawn(hold(number))));
        // The system lets only so many wait at once: the rest would come seconds later.
        sleep(Duration::from_millis(5)).await;
    }
    sleep(Duration::from_millis(500)).await;
    for node in 10..14 {
        let client = client(node, "secret", 2, server.address);
        let begun = now();
        // A node dials again when an attempt failed, as its callers do.
        while let Err(error) = call(&client, 2, ECHO, vec![], 3000).await {
            assert!(begun.elapsed() < Duration::from_secs(10), "{error}");
            sleep(Duration::from_millis(50)).await;
        }
    }
}

#[tokio::test]
async fn a_dead_peer_fails_fast() {
    let free = TcpListener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap().local_addr().unwrap();
    let client = client(1, "secret", 2, free);
    let failure = async || {
        let begun = now();
        let error = call(&client, 2, ECHO, vec![], 60_000).await.unwrap_err();
        assert!(matches!(error, Error::Unreachable { .. }), "{error}");
        assert!(begun.elapsed() < Duration::from_secs(20), "it waits for its deadline");
        begun.elapsed()
    };
    // The pause outlasts the backoff. A stall of the machine delays only some tries.
    let fastest = async || {
        let mut least = Duration::MAX;
        for _ in 0..3 {
            sleep(Duration::from_millis(250)).await;
            least = least.min(failure().await);
        }
        least
    };
    assert!(fastest().await < Duration::from_millis(500));
    // A peer that accepts and says nothing costs the time of a handshake once, then nothing.
    let mute = TcpListener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    client.introduce(NodeId(2), mute.local_addr().unwrap());
    failure().await;
    assert!(fastest().await < Duration::from_millis(200));
}

#[tokio::test]
async fn a_request_runs_on_when_its_caller_is_gone() {
    let server = server(2, "secret").await;
    let client = client(1, "secret", 2, server.address);
    // The handshake must not use up the time of the short call.
    call(&client, 2, ECHO, vec![], 5000).await.unwrap();
    let error = call(&client, 2, HELD, vec![], 1000).await.unwrap_err();
    assert!(matches!(error, Error::Unknown { .. }), "{error}");
    drop(client);
    let own = server.rpc.clone();
    let error = call(&own, 2, HELD, vec![], 1000).await.unwrap_err();
    assert!(matches!(error, Error::Unknown { .. }), "{error}");
    server.noted.lock().unwrap().push(1);
    // The echo and both held requests.
    until(|| server.finished.load(Ordering::SeqCst) == 3).await;
}

#[tokio::test]
async fn a_service_that_panics_or_a_node_that_stops_fails_its_calls_as_unknown() {
    let server = server(2, "secret").await;
    let client = client(1, "secret", 2, server.address);
    let begun = now();
    let error = call(&client, 2, PANIC, vec![], 60_000).await.unwrap_err();
    assert!(matches!(error, Error::Unknown { .. }), "{error}");
    let stopping = async {
        sleep(Duration::from_millis(100)).await;
        drop(server.listening);
    };
    let (result, ()) = futures::join!(call(&client, 2, HELD, vec![], 60_000), stopping);
    assert_matches!(result, Err(Error::Unknown { .. }));
    assert!(begun.elapsed() < Duration::from_secs(20));
    assert!(matches!(call(&server.rpc, 2, ECHO, vec![], 1000).await, Err(Error::Unreachable { .. })));
    sleep(Duration::from_millis(50)).await;
    assert!(matches!(call(&client, 2, ECHO, vec![], 1000).await, Err(Error::Unreachable { .. })));
}

#[tokio::test]
async fn one_way_messages_arrive_in_order() {
    let server = server(2, "secret").await;
    let client = client(1, "secret", 2, server.address);
    for number in 0..100 {
        client.cast(NodeId(2), NOTE, Bytes::from(vec![number]), vec![]);
    }
    assert_eq!(client.queued_bytes(NodeId(2)), 100);
    for _ in 0..100 {
        sleep(Duration::from_millis(20)).await;
        if server.finished.load(Ordering::SeqCst) == 100 {
            break;
        }
    }
    assert_eq!(*server.noted.lock().unwrap(), (0..100).collect::<Vec<u8>>());
    assert_eq!(client.queued_bytes(NodeId(2)), 0);
    for number in 0..100 {
        server.rpc.cast(NodeId(2), NOTE, Bytes::from(vec![number]), vec![]);
    }
    until(|| server.finished.load(Ordering::SeqCst) == 200).await;
    assert_eq!(server.noted.lock().unwrap().len(), 200);
}

#[tokio::test]
async fn a_restarted_peer_is_reached_again() {
    let first = server(2, "secret").await;
    let client = client(1, "secret", 2, first.address);
    call(&client, 2, ECHO, vec![], 3000).await.unwrap();
    drop(first);
    sleep(Duration::from_millis(100)).await;
    let second = server(2, "secret").await;
    client.introduce(NodeId(2), second.address);
    call(&client, 2, ECHO, vec![], 3000).await.unwrap();
}

fn secrets(texts: &[&str]) -> Vec<Secret> {
    texts.iter().map(|text| Secret(text.as_bytes().into())).collect()
}

/// Passes connections on to `target`, and keeps what was sent to it. If `older`, it hangs up on TLS, as an older release does.
async fn relay(target: SocketAddr, older: bool) -> (SocketAddr, Arc<std::sync::Mutex<Vec<u8>>>, Task<()>) {
    let socket = TcpListener::bind("127.0.0.1:0".parse().expect("an address")).await.expect("a free port");
    let (address, sent) = (socket.local_addr().expect("bound"), Arc::<std::sync::Mutex<Vec<u8>>>::default());
    let kept = sent.clone();
    let task = runtime::task::spawn(async move {
        while let Ok((mut near, _)) = socket.accept().await {
            let mut far = TcpStream::connect(target).await.expect("it listens");
            let (mut there, mut back, mut first) = ([0; 4096], [0; 4096], true);
            loop {
                runtime::select! {
                    read = near.read(&mut there) => {
                        let Ok(read @ 1..) = read else { break };
                        if std::mem::take(&mut first) && older && there[0] != b'K' {
                            break;
                        }
                        kept.lock().expect("no panic").extend(&there[..read]);
                        let _ = far.write_all(&there[..read]).await;
                    }
                    read = far.read(&mut back) => {
                        let Ok(read @ 1..) = read else { break };
                        let _ = near.write_all(&back[..read]).await;
                    }
                }
            }
        }
    });
    (address, sent, task)
}

#[tokio::test]
async fn no_call_travels_in_plain_text_even_if_the_peer_hangs_up_on_tls() {
    for older in [false, true] {
        let server = server(2, "secret").await;
        let (address, sent, _relay) = relay(server.address, older).await;
        let client = client(1, "secret", 2, address);
        assert_eq!(call(&client, 2, ECHO, vec![Bytes::from_static(b"readable")], 9000).await.is_err(), older);
        assert!(!sent.lock().unwrap().windows(4).any(|bytes| bytes == b"read" || bytes == b"KSHK"));
        assert!(!older || !client.runs_first_release(NodeId(2)).await, "this release answers behind the relay");
    }
}

#[tokio::test]
async fn a_change_of_the_secret_fails_no_call_and_shuts_out_the_former_one() {
    let server = server(2, "old").await;
    let (left, client) = (client(3, "old", 2, server.address), client(1, "old", 2, server.address));
    call(&left, 2, ECHO, vec![], 9000).await.unwrap();
    for step in [&["old", "new"][..], &["new", "old"], &["new"]] {
        for end in [&client, &server.rpc] {
            let change = async { end.set_secrets(&secrets(step)) };
            futures::join!(call(&client, 2, SLOW, vec![], 9000), change).0.unwrap();
        }
    }
    call(&left, 2, ECHO, vec![], 9000).await.unwrap_err();
    // One secret in common is enough, wherever it stands.
    client.set_secrets(&secrets(&["newer", "new"]));
    server.rpc.set_secrets(&secrets(&["other", "new"]));
    call(&client, 2, ECHO, vec![], 9000).await.unwrap();
}

async fn ping(from: &Rpc, to: u64) -> Result<(), String> {
    let called = from.call(NodeId(to), Class::Control, ECHO, 0, Bytes::new(), Vec::new(), now() + Duration::from_secs(10)).await;
    called.map(drop).map_err(|error| error.to_string())
}

#[tokio::test]
async fn a_peer_is_dialled_by_its_name() {
    let (server, client) = (server(1, "secret").await, Rpc::new(settings(2, "secret")));
    client.introduce_at(NodeId(1), &format!("localhost:{}", server.address.port()));
    assert_eq!(ping(&client, 1).await, Ok(()));
    for sound in ["a:1", "pod-0.zone_a.svc.:7100", "[::1]:1"] {
        assert_eq!(runtime::net::check_address(sound), Ok(()));
    }
    for wrong in ["", "a", ":1", "a:0", "a:+1", "a b:1", "0.0.0.0:1", "127.0.0.1:0", "1.2.3:1", "http://a:1"] {
        assert!(runtime::net::check_address(wrong).is_err(), "{wrong}");
    }
}

#[tokio::test]
async fn different_founding_marks_never_talk_and_a_required_one_must_be_shown() {
    let (shown, required) = (Some((1, false)), Some((1, true)));
    for (one, other, talk) in [(shown, None, true), (required, shown, true), (required, None, false), (shown, Some((2, false)), false)] {
        for (listening, dialling) in [(one, other), (other, one)] {
            let server = server(1, "secret").await;
            let client = client(2, "secret", 1, server.address);
            for (rpc, mark) in [(&server.rpc, listening), (&client, dialling)] {
                mark.into_iter().for_each(|(mark, required)| rpc.set_mark(mark, required));
            }
            assert_eq!(ping(&client, 1).await.is_ok(), talk, "{listening:?} {dialling:?}");
            assert_eq!(ping(&client.as_operator(), 1).await.is_ok(), talk || dialling.is_none());
        }
    }
}

#[tokio::test]
async fn an_expelled_node_loses_its_connections_and_is_told_why() {
    let server = server(1, "secret").await;
    let connected = client(2, "secret", 1, server.address);
    assert_eq!(ping(&connected, 1).await, Ok(()));
    server.rpc.expel(NodeId(2));
    assert!(ping(&connected, 1).await.is_err());
    assert!(ping(&client(2, "secret", 1, server.address), 1).await.is_err_and(|error| error.contains("removed")));
    server.rpc.introduce(NodeId(2), server.address);
    assert_eq!(server.rpc.known_peers(), []);
}

#[tokio::test]
async fn an_invited_machine_sends_a_small_request_and_only_to_the_pinned_key() {
    let server = server(1, "secret").await;
    server.rpc.register(6, echo(server.finished.clone(), Arc::default()));
    let (address, key) = (server.address.to_string(), server.rpc.public_key());
    assert!(runtime::rpc::call_invited(&address, &Rpc::new(settings(1, "other")).public_key(), b"join").await.is_err());
    assert!(runtime::rpc::call_invited(&address, &key, &[0; 4097]).await.is_err());
    assert_eq!(server.finished.load(Ordering::SeqCst), 0);
    assert_eq!(runtime::rpc::call_invited(&address, &key, b"join").await.expect("a reply"), "0 0 0");
}
