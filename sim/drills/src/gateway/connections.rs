//! Clients that stall, leave or send on after a refusal. The waits for a head, a body, a next request and a reader are
//! tried against their limits. The wait for a TLS handshake is not, and `repeats` tries the end of the wait after a client has closed.

use super::bench::{Bench, content, pause, within};
use super::wire::{CLOSED, CUT, SILENT, Wire, forged};
use crate::methods::QUERY;
use crate::{Verdict, demand, same};
use futures::FutureExt;
use futures::future::try_join_all;
use runtime::time;
use std::ops::Range;

/// More than sockets and buffers hold.
const LARGE_BYTES: usize = 900_000;
/// When a head, an idle connection or a body is given up, in milliseconds.
const GIVEN_UP: Range<u64> = 29_500..30_500;
const TIMED_OUT: &str = "400 RequestTimeout";
/// The bytes of each piece of a body, the seconds before each, their number, and the outcome. 1 KiB must arrive in 30 s.
const BODIES: [(usize, u64, usize, &str); 6] =
    [(1, 40, 1, TIMED_OUT), (100, 4, 10, TIMED_OUT), (1023, 20, 3, TIMED_OUT), (1024, 28, 2, "200"), (300, 7, 8, "200"), (1, 9, 3, "200")];

pub(super) async fn stall(bench: Bench) -> Verdict {
    let bench = &bench;
    bench.expect(bench.put("small", 10), "200").await?;
    bench.expect(bench.put("large", LARGE_BYTES), "200").await?;
    leave(bench).await?;
    let mut cases = vec![heads(bench).boxed(), idle(bench).boxed(), slow_reader(bench).boxed(), refused(bench).boxed()];
    cases.extend(BODIES.map(|case| body(bench, case).boxed()));
    try_join_all(cases).await?;
    pause(500).await;
    same("the connections and the memory that are left", (bench.figure("s3_connections"), bench.held_bytes()), (0, 0))
}

/// A client that closes its sending side gets an answer that takes some seconds. An upload that is left gives back its memory at once.
async fn leave(bench: &Bench) -> Verdict {
    let _slow = bench.hold(QUERY, 0..usize::MAX, 4_000);
    let mut wire = Wire::asking(bench, bench.object("GET", "small"), 0).await?;
    wire.shut_down().await;
    wire.finish("a late answer to a client that has closed its side", "200").await?;
    same("the connection after that answer", wire.answer(1_000).await.as_str(), CLOSED)?;
    let mut wire = Wire::asking(bench, bench.object("PUT", "left"), 50_000).await?;
    wire.go_on(20_000).await;
    pause(300).await;
    demand(bench.held_bytes() >= 20_000, || "an upload holds bytes that were not admitted".to_owned())?;
    drop(wire);
    pause(500).await;
    same("the memory of an upload that was left", bench.held_bytes(), 0)
}

async fn heads(bench: &Bench) -> Verdict {
    let mut endless = Wire::open(bench).await?;
    endless.send(format!("GET / HTTP/1.1\r\nfiller: {}", "x".repeat(200_000)).as_bytes()).await;
    demand(endless.answer(3_000).await != SILENT, || "a head of 200,000 bytes is still being read".to_owned())?;
    let (mut wire, begun) = (Wire::open(bench).await?, time::now());
    while wire.send(b"G").await && wire.answer(4_000).await == SILENT && time::since(begun).as_secs() < 40 {}
    within("the end of a head that trickles", time::since(begun), GIVEN_UP)
}

async fn idle(bench: &Bench) -> Verdict {
    let mut wire = Wire::open(bench).await?;
    for (what, ms) in [("a first request", 0), ("a request on a connection that was idle", 28_000)] {
        pause(ms).await;
        wire.begin(bench, bench.object("GET", "small"), 0).await;
        wire.finish(what, "200").await?;
    }
    let begun = time::now();
    same("an idle connection", wire.answer(40_000).await.as_str(), CLOSED)?;
    within("the end of an idle connection", time::since(begun), GIVEN_UP)
}

async fn body(bench: &Bench, case: (usize, u64, usize, &str)) -> Verdict {
    let ((bytes, seconds, pieces, expected), what) = (case, format!("the body {case:?}"));
    let key = format!("body-{bytes}-{seconds}");
    let (mut wire, begun) = (Wire::asking(bench, bench.object("PUT", &key), bytes * pieces).await?, time::now());
    let mut outcome = wire.answer(seconds * 1000).await;
    for _ in 0..pieces {
        if outcome == SILENT {
            wire.go_on(bytes).await;
            outcome = wire.answer(seconds * 1000).await;
        }
    }
    same(&what, outcome.as_str(), expected)?;
    if expected != TIMED_OUT {
        return bench.holds(&key, bytes * pieces).await;
    }
    within(&what, time::since(begun), GIVEN_UP)?;
    same("the connection after a timeout", wire.answer(1_000).await.as_str(), CLOSED)
}

/// A response may make no progress for a minute at a time.
async fn slow_reader(bench: &Bench) -> Verdict {
    let mut late = Wire::asking(bench, bench.object("GET", "large"), 0).await?;
    let mut too_late = Wire::asking(bench, bench.object("GET", "large"), 0).await?;
    pause(58_000).await;
    while late.read_bytes < 100_000 && late.read().await {}
    pause(5_000).await;
    same("a response that stood still for 63 s", too_late.answer(5_000).await.as_str(), CUT)?;
    late.finish("a response that stood still for 58 s, and again", "200").await?;
    demand(late.body == content(LARGE_BYTES).bytes(), || "a response that stood still has wrong bytes".to_owned())
}

/// A client that sends its whole body before it reads gets to see the refusal. One that sends for ever is heard for 2 s.
async fn refused(bench: &Bench) -> Verdict {
    let request = || forged(bench.object("PUT", "refused"));
    for (request, outcome) in
        [(request(), "403 SignatureDoesNotMatch"), (bench.object("PUT", "refused").query("append", ""), "501 NotImplemented")]
    {
        let mut wire = Wire::asking(bench, request, LARGE_BYTES).await?;
        demand(wire.go_on(LARGE_BYTES).await, || "the body of a refused request cannot be sent to its end".to_owned())?;
        wire.finish("a refused request with a body", outcome).await?;
        same("the connection after it", wire.answer(1_000).await.as_str(), CLOSED)?;
    }
    let (mut wire, begun) = (Wire::asking(bench, request(), 100_000).await?, time::now());
    while wire.go_on(1_000).await && time::since(begun).as_secs() < 5 {
        pause(100).await;
    }
    within("discarding a refused body", time::since(begun), 1_900..2_600)
}
