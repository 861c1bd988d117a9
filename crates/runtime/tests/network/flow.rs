//! Callers tell a slow peer, link or drive from one that stands still.

use super::calls::settings;
use super::simulated::*;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::join_all;
use protocol::{DriveId, NodeId};
use runtime::disk::{self, Disk, Open, timed};
use runtime::rpc::flow::{STALL_MAX, STALLED_AFTER, TICK, Target};
use runtime::rpc::{Class, Method, Reply, Request, Rpc, Secret};
use runtime::side::{self, Machine, SimDrive};
use runtime::task::Task;
use runtime::time::{now, sleep};
use std::sync::Arc;
use std::time::Duration;

pub(crate) const CLAIMS: &[Claim] = &[
    ("large-frames-on-a-slow-link-are-no-stall", || Box::pin(a_slow_link_is_no_stall())),
    ("a-peer-without-room-is-no-stall", || Box::pin(a_full_peer_is_no_stall())),
    ("a-paused-caller-finds-no-stall", || Box::pin(a_paused_caller_blames_nobody())),
    ("a-frozen-peer-is-a-stall", || Box::pin(stalls(WAIT, |nodes| nodes.two.pause()))),
    ("a-cut-towards-the-peer-is-a-stall", || Box::pin(stalls(WAIT, |nodes| side::block(&nodes.one, &nodes.two)))),
    ("a-cut-within-a-reply-is-a-stall", || Box::pin(stalls(DOWNLOAD, |nodes| side::block(&nodes.two, &nodes.one)))),
    ("a-hung-drive-is-a-stall-until-it-answers", || Box::pin(a_hung_drive_stalls())),
    ("small-frames-overtake-large-ones", || Box::pin(small_frames_overtake())),
    ("only-a-fast-peer-gets-three-bulk-connections", || Box::pin(a_fast_peer_gets_three_connections())),
    ("small-calls-get-three-bulk-connections-only-under-load", || Box::pin(small_calls_get_three_connections())),
];

const ECHO: Method = Method(0x0101);
/// Answers after ten seconds.
const WAIT: Method = Method(0x0102);
/// Answers with [`LARGE`].
const DOWNLOAD: Method = Method(0x0103);
/// Answers when the drive has synced, or has stood still for too long.
const SYNC: Method = Method(0x0104);
const SERVER: NodeId = NodeId(2);
const DRIVE: DriveId = DriveId(5);
/// Bytes a second. [`LARGE`] takes four seconds.
const SLOW_LINK: u64 = 1 << 20;
static LARGE: [u8; 4 << 20] = [0; 4 << 20];

/// A node on machine 1 that calls one with a drive on machine 2.
struct Nodes {
    one: Machine,
    two: Machine,
    client: Rpc,
    server: Rpc,
    drive: SimDrive,
    disk: Arc<dyn Disk>,
    _serving: Task<()>,
}

fn target(drive: DriveId) -> Target {
    Target::drive(SERVER, Class::Bulk, drive)
}

async fn serve(disk: Arc<dyn Disk>, request: Request) -> Reply {
    match request.method {
        WAIT => sleep(ms(10_000)).await,
        DOWNLOAD => return Reply { meta: Bytes::new(), body: vec![Bytes::from_static(&LARGE)] },
        SYNC => {
            let synced = disk.clone();
            disk::unless_stalled(&disk, disk::run(&disk, move || synced.open("a", Open::OrNew).unwrap().sync().unwrap())).await;
        }
        _ => {}
    }
    Reply::default()
}

impl Nodes {
    async fn start(bytes_per_second: u64) -> Nodes {
        let (one, two, drive) = (machine(1), machine(2), SimDrive::new("drive", 64 << 20));
        side::set_bandwidth(&two, bytes_per_second);
        let (server, disk) = (Rpc::new(settings(2)), timed::wrap(drive.mount()));
        let (rpc, served, watched) = (server.clone(), disk.clone(), disk.clone());
        server.register(1, Arc::new(move |request| serve(served.clone(), request).boxed()));
        let _serving = two.spawn(async move {
            let _listening = rpc.listen().await.unwrap();
            rpc.watch_drive(DRIVE, watched).await;
        });
        settle().await;
        Nodes { one, two, client: Rpc::new(settings(1)), server, drive, disk, _serving }
    }

    /// Whether the reply comes before a stall.
    fn call(&self, method: Method, body: &'static [u8]) -> Task<bool> {
        self.call_with_patience(method, body, STALLED_AFTER)
    }

    /// The time that `callers` need for 3072 calls of 16 KiB in all, each with one under way.
    async fn time_small_calls(&self, callers: usize) -> Duration {
        let caller = |_| async move {
            for _ in 0..3072 / callers {
                assert!(self.call(ECHO, &LARGE[..16 << 10]).await);
            }
        };
        time(join_all((0..callers).map(caller))).await.0
    }

    fn call_with_patience(&self, method: Method, body: &'static [u8], limit: Duration) -> Task<bool> {
        let client = self.client.clone();
        self.one.spawn(async move {
            let call = client.call(SERVER, Class::Bulk, method, 0, Bytes::new(), vec![body.into()], now() + ms(60_000));
            client.unless_stalled(target(DRIVE), limit, call).await.map(Result::unwrap).is_some()
        })
    }
}

async fn a_slow_link_is_no_stall() {
    let nodes = Nodes::start(SLOW_LINK).await;
    for (method, body) in [(ECHO, &LARGE[..]), (DOWNLOAD, &[])] {
        let (took, replies) = time(join_all((0..3).map(|_| nodes.call(method, body)))).await;
        assert!(replies == [true; 3] && took > 2 * STALL_MAX, "{method:?}: {replies:?} after {took:?}");
    }
    assert_eq!(side::connections(&nodes.one).open, 1, "more would not help");
}

async fn a_full_peer_is_no_stall() {
    let nodes = Nodes::start(1 << 30).await;
    // It has room for 24.
    let (took, replies) = time(join_all((0..26).map(|_| nodes.call(WAIT, &LARGE)))).await;
    assert!(replies == [true; 26] && took > ms(20_000), "{replies:?} after {took:?}");
    nodes.server.raise_bulk_limit(26 * LARGE.len());
    let (took, _) = time(join_all((0..26).map(|_| nodes.call(WAIT, &LARGE)))).await;
    assert!(took < ms(20_000) && nodes.server.held_bytes() == 0, "with room for all, {took:?}");
}

async fn a_fast_peer_gets_three_connections() {
    side::set_default_link(side::Link::calm(Duration::from_micros(50)..Duration::from_micros(100)));
    let nodes = Nodes::start(1 << 30).await;
    for (method, body) in [(ECHO, &LARGE[..]), (DOWNLOAD, &[])] {
        for _ in 0..4 {
            assert_eq!(join_all((0..4).map(|_| nodes.call(method, body))).await, [true; 4]);
        }
        assert_eq!(side::connections(&nodes.one).open, 3, "{method:?}");
        // A renewal under load must not make the peer close a connection that has calls.
        let waiting: Vec<_> = (0..3).map(|_| nodes.call(WAIT, &[])).collect();
        sleep(ms(10)).await;
        nodes.client.set_secrets(&[settings(1).secret, Secret(method.0.to_le_bytes().as_slice().into())]);
        for _ in 0..2 {
            assert_eq!(join_all((0..4).map(|_| nodes.call(method, body))).await, [true; 4]);
        }
        assert_eq!(join_all(waiting).await, [true; 3]);
        sleep(ms(35_000)).await;
        assert_eq!(side::connections(&nodes.one).open, 0);
    }
}

async fn small_calls_get_three_connections() {
    // A simulated connection has a fixed window. At this latency that bounds it, as one core bounds a real one.
    side::set_default_link(side::Link::calm(ms(1)..Duration::from_micros(1100)));
    let nodes = Nodes::start(1 << 30).await;
    let on_one = nodes.time_small_calls(48).await;
    assert!(on_one < 6 * TICK, "{on_one:?} are too slow for further connections anyway");
    assert_eq!(side::connections(&nodes.one).open, 1, "a light load shares its writes");
    for _ in 0..3 {
        assert_eq!(join_all((0..256).map(|_| nodes.call(WAIT, &[]))).await, [true; 256]);
    }
    assert_eq!(side::connections(&nodes.one).open, 1, "more would not help a backlog that waits for drives");

    nodes.time_small_calls(256).await;
    assert_eq!(side::connections(&nodes.one).open, 3);
    let on_three = nodes.time_small_calls(256).await;
    assert!(on_three * 5 < on_one * 2, "each carries about a third: {on_three:?} after {on_one:?}");
    let light_again = nodes.time_small_calls(48).await;
    assert!(light_again * 5 > on_one * 4, "a light load returns to the first: {light_again:?} after {on_one:?}");
}

async fn a_paused_caller_blames_nobody() {
    let nodes = Nodes::start(SLOW_LINK).await;
    let call = nodes.call(WAIT, &[]);
    sleep(ms(1000)).await;
    // It falls asleep with an unanswered ping, and wakes before the peer, as when their host is suspended.
    nodes.two.pause();
    sleep(TICK).await;
    nodes.one.pause();
    sleep(ms(7000)).await;
    nodes.one.resume();
    settle().await;
    nodes.two.resume();
    assert!(call.await);
}

async fn stalls(method: Method, fault: impl FnOnce(&Nodes)) {
    let nodes = Nodes::start(SLOW_LINK).await;
    let call = nodes.call(method, &[]);
    sleep(ms(2100)).await;
    fault(&nodes);
    let (took, is_answered) = time(call).await;
    assert!(!is_answered && (ms(900)..ms(1600)).contains(&took), "{is_answered} after {took:?}");
    assert!(nodes.client.is_stalled(Target::node(SERVER, Class::Bulk)));
}

async fn a_hung_drive_stalls() {
    let nodes = Nodes::start(SLOW_LINK).await;
    let verdicts = |drive| [&nodes.client, &nodes.server].map(|rpc| rpc.is_stalled(target(drive)));
    assert!(nodes.call(SYNC, &[]).await);
    nodes.drive.set_stuck(true);
    let patient = nodes.call_with_patience(SYNC, &[], Duration::MAX);
    let (took, replies) = time(join_all((0..4).map(|_| nodes.call(SYNC, &[])))).await;
    assert!(replies == [false; 4] && (ms(1000)..ms(1600)).contains(&took), "{replies:?} after {took:?}");
    assert_eq!([DRIVE, DriveId(6)].map(verdicts), [[true; 2], [false; 2]]);
    // All threads for other work are held.
    assert!(hangs(ms(10), disk::run(&nodes.disk, || ())).await && !hangs(ms(10), disk::run_metadata(&nodes.disk, || ())).await);
    let took = took + time(patient).await.0;
    assert!((ms(4900)..ms(5500)).contains(&took), "the server ended the call after {took:?}");

    sleep(ms(3000)).await;
    assert_eq!(verdicts(DRIVE), [true; 2]);
    nodes.drive.set_stuck(false);
    sleep(2 * TICK).await;
    assert_eq!(verdicts(DRIVE), [false; 2], "no call is needed to learn it");
}

async fn small_frames_overtake() {
    let nodes = Nodes::start(SLOW_LINK).await;
    for (method, body) in [(ECHO, &LARGE[..]), (DOWNLOAD, &[])] {
        let large: Vec<_> = (0..3).map(|_| nodes.call(method, body)).collect();
        sleep(ms(1000)).await;
        assert!(nodes.call(ECHO, &[]).await);
        assert!(large.iter().filter(|call| call.is_finished()).count() <= 1, "{method:?}");
        join_all(large).await;
    }
}
