//! Background work beside clients that it slows by a drawn law. It gets all that they hardly notice, and never less than a third.

use super::bench::{Bench, rpc};
use crate::{Verdict, demand, same};
use rand::RngExt;
use runtime::task::{TaskSet, spawn};
use runtime::time::{Instant, now, since, sleep, timeout};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use storage::{Kind, Pace, Server};

const SECOND: Duration = Duration::from_secs(1);
const PIECE: Duration = Duration::from_millis(60);
/// `PERIOD` of `storage/src/pace.rs`, and its `QUIET` end in which no piece begins, less 10 ms on either side.
const PERIOD_MS: u128 = 2000;
const QUIET_MS: Range<u128> = 1760..1990;

/// Clients and work, and the load that they must end in.
#[derive(Clone)]
struct Case {
    name: &'static str,
    request_every: Duration,
    /// How many times as long a request takes beside so many pieces.
    slower: fn(u32) -> f64,
    /// From the first request. After that, nothing slows them.
    harms_for: Duration,
    /// Between two pieces. With none, there is always one that waits.
    pause: Duration,
    load: RangeInclusive<f64>,
}

/// Beside clients, different drives share a turn. A drive's next piece waits for another.
async fn shared_turns() -> Verdict {
    let server = Server::open(&rpc(1), Vec::new()).await.0;
    let (pace, other) = (server.pace(), server.pace().turn().await);
    pace.note(Kind::Read, now());
    let turns = futures::future::join_all([1, 2, 1, 3].map(|drive| timeout(SECOND / 2, pace.turn_on(protocol::DriveId(drive)))));
    let (turns, ()) = futures::join!(turns, async move { drop(other) });
    same("the pieces that begin", turns.iter().map(Result::is_ok).collect(), vec![true, true, false, true])
}

pub(super) async fn run(bench: &mut Bench) -> Verdict {
    shared_turns().await?;
    let usual = Case {
        name: "harmless work",
        request_every: SECOND / 50,
        slower: |_| 1.0,
        harms_for: Duration::MAX,
        pause: Duration::ZERO,
        load: 16.0..=16.0,
    };
    let cases = [
        Case { name: "rare work", pause: 2 * SECOND + PIECE, ..usual.clone() },
        Case { name: "few clients", request_every: SECOND / 2, load: 0.99..=1.0, ..usual.clone() },
        Case { name: "work that harms a little", slower: |pieces| if pieces > 0 { 1.2 } else { 1.0 }, load: 2.0..=16.0, ..usual.clone() },
        Case { name: "harmful work", slower: |pieces| if pieces > 0 { 2.2 } else { 1.0 }, load: 0.33..=0.34, ..usual.clone() },
        Case { name: "work that harms by its amount", slower: |pieces| 1.0 + f64::from(pieces) / 8.0, load: 1.0..=8.0, ..usual.clone() },
        Case {
            name: "work that harms at first",
            slower: |pieces| 1.0 + f64::from(pieces),
            harms_for: 6 * SECOND,
            load: 2.0..=16.0,
            ..usual.clone()
        },
        usual,
    ];
    let case = cases[bench.random.random_range(0..cases.len())].clone();
    bench.clear(&format!("the pace of {}", case.name), 0);
    let (origin, server) = (now(), Server::open(&rpc(1), Vec::new()).await.0);
    let (pace, running) = (server.pace().clone(), Arc::new(AtomicU32::new(0)));
    sleep(SECOND).await;
    waits_for_nothing(&pace).await?;
    sleep(6 * SECOND).await;

    // One kind of request suffers. Another is slower anyway, and must not hide that.
    let (kinds, first) = ([Kind::Read, Kind::Append, Kind::Asked, Kind::Changed], bench.random.random_range(0..4));
    let (usual, noted, pieces) = (Duration::from_micros(bench.random.random_range(100..4000)), pace.clone(), running.clone());
    let clients = spawn(async move {
        let begun = now();
        loop {
            let slower = if since(begun) < case.harms_for { (case.slower)(pieces.load(Ordering::Relaxed)) } else { 1.0 };
            noted.note(kinds[first], now() - usual.mul_f64(slower));
            noted.note(kinds[(first + 1) % 4], now() - 3 * usual);
            sleep(case.request_every).await;
        }
    });
    sleep(3 * SECOND).await;
    let begun = work(&pace, &running, origin, case.pause).await?;
    let load = load(&pace);
    demand(case.load.contains(&load), || format!("the load ends at {load}, and {:?} is right", case.load))?;
    // A steady load is used, except for the quiet eighth of each period.
    let used = begun as f64 * PIECE.as_secs_f64() / 4.0;
    let fits = !case.pause.is_zero() || case.load.end() - case.load.start() > 1.0 || (0.7 * load..=1.15 * load).contains(&used);
    demand(fits, || format!("{used} pieces run on average at a load of {load}"))?;
    if load < 0.5 {
        at_the_least_load(&pace).await?;
    }
    drop(clients);
    sleep(SECOND + PIECE).await;
    waits_for_nothing(&pace).await
}

/// A piece has 1 MiB times the load.
fn load(pace: &Pace) -> f64 {
    pace.write_bytes() as f64 / f64::from(1 << 20)
}

/// Works for 34 s. Returns how many pieces began in the last 4 s.
async fn work(pace: &Arc<Pace>, running: &Arc<AtomicU32>, origin: Instant, pause: Duration) -> Result<usize, String> {
    let (pieces, end, mut begun) = (TaskSet::new(64), now() + 34 * SECOND, 0);
    while now() < end {
        let turn = pace.turn().await;
        let (others, phase) = (running.fetch_add(1, Ordering::Relaxed), since(origin).as_millis() % PERIOD_MS);
        demand(f64::from(others) < load(pace).max(1.0) + 0.01, || format!("a piece joins {others} at a load of {}", load(pace)))?;
        demand(!QUIET_MS.contains(&phase), || format!("a piece begins {phase} ms into a period"))?;
        begun += usize::from(now() + 4 * SECOND >= end);
        let running = running.clone();
        pieces.spawn(async move {
            sleep(PIECE).await;
            running.fetch_sub(1, Ordering::Relaxed);
            drop(turn);
        });
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }
    sleep(2 * PIECE).await;
    Ok(begun)
}

async fn at_the_least_load(pace: &Arc<Pace>) -> Verdict {
    for (took, rest) in [(100, 200), (60_000, 5000)] {
        let begun = now();
        pace.rest(Duration::from_millis(took)).await;
        demand(since(begun).as_millis().abs_diff(rest) < 20, || format!("{took} ms of work are followed by {:?} of rest", since(begun)))?;
    }
    // A piece that hangs holds up the others for 2 s, and costs no rest when it ends.
    let (hanging, begun) = (pace.turn().await, now());
    drop(pace.turn().await);
    demand((1990..2500).contains(&since(begun).as_millis()), || format!("a piece that hangs holds up another for {:?}", since(begun)))?;
    drop(hanging);
    demand(timeout(SECOND / 2, pace.turn()).await.is_ok(), || "a piece that hung is paid for with rest".to_owned())?;
    let turns = timeout(5 * SECOND + PIECE, futures::future::join_all((0..8).map(|_| pace.turn()))).await;
    demand(turns.is_ok(), || "a piece waits for more than 5 s".to_owned())
}

async fn waits_for_nothing(pace: &Arc<Pace>) -> Verdict {
    let work = async {
        let _turns = futures::future::join_all((0..20).map(|_| pace.turn())).await;
        pace.rest(SECOND).await;
    };
    demand(timeout(PIECE / 10, work).await.is_ok(), || "work waits although there are no clients".to_owned())?;
    same("the bytes of a write without clients", pace.write_bytes(), usize::MAX)
}
