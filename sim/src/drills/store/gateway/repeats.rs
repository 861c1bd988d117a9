//! Conditional writes with lost answers. A retry of the same call gets the outcome of its first try, and no other request does.

use super::bench::{Bench, ask, pause, soon, text, within};
use super::wire::{CLOSED, Wire};
use crate::drills::methods::COMMAND;
use crate::drills::{Verdict, demand, same};
use futures::future::join4;
use jepsen_like::s3::{Credentials, Request};
use rand::Rng;
use runtime::rpc::Leg;
use runtime::time;

const FAILED: &str = "412 PreconditionFailed";

pub async fn outcomes_are_kept(mut bench: Bench) -> Verdict {
    // The objects are too large to be inline. An inline write may first send a command that opens a volume. Its reply would be lost
    // too, and the write would fail before it is tried.
    let (bytes, name) = (20_000, "n".repeat(bench.random.random_range(127..=128)));
    let member = bench.operator.create_identity("repeating", soon()).await.map_err(text)?;
    let etag = bench.expect(bench.put("source", bytes), "200").await?.header("etag").to_owned();
    bench.expect(bench.put("doomed", bytes), "200").await?;
    let (first, success) = match bench.random.random_range(0..3) {
        0 => (once(bench.put("key", bytes), &name), "200"),
        1 => (once(bench.copy("source", "key"), &name), "200"),
        _ => (bench.object("DELETE", "doomed").header("if-match", etag).header("amz-sdk-invocation-id", &name), "204"),
    };
    let (bench, lost) = (&bench, bench.lose(COMMAND, Leg::Reply, 0));
    let healing = async move {
        pause(27_000).await;
        drop(lost);
    };
    let retrying = async {
        pause(15_000).await;
        bench.ask(first.clone()).await
    };
    let (unknown, retry, left, ()) = join4(bench.ask(first.clone()), retrying, leave(bench, bytes), healing).await;
    let unknown = unknown.came_within("a conditional write that is not answered", "503 ServiceUnavailable", 20_000..26_000)?;
    demand(unknown.text().contains("not known whether"), || format!("a write of unknown outcome says {}", unknown.text()))?;
    let retry = retry.is("a retry while the first try is under way", success)?;
    left?;
    for number in 0..bench.random.clone().random_range(0..12) {
        bench.expect(once(bench.put(&format!("between-{number}"), 1), &number.to_string()), "200").await?;
    }
    let later = bench.expect(first, success).await?;
    same("the revision that a retry is told", later.header("x-keepstone-revision"), retry.header("x-keepstone-revision"))?;

    let of_left = || once(bench.put("left", bytes), "left");
    bench.expect(of_left(), "200").await?;
    bench.holds("left", bytes).await?;
    let member = bench.client().with_credentials(Credentials::new(&*member.identity.access_key, &*member.secret_key));
    ask(member, of_left()).await.is("the same call by another caller", FAILED)?;
    for other in
        [once(bench.put("left", bytes), "other"), once(bench.put("left", bytes + 1), "left"), once(bench.put("source", bytes), "left")]
    {
        bench.expect(other, FAILED).await?;
    }
    // A try that was not applied decides nothing for the next one.
    bench.expect(bench.object("DELETE", "source"), "204").await?;
    for _ in 0..2 {
        bench.expect(once(bench.put("source", bytes), "left"), "200").await?;
    }
    bench.holds("source", bytes).await
}

/// A call is remembered for five minutes.
pub async fn after_minutes(bench: &Bench) -> Verdict {
    for (key, ms) in [("remembered", 0), ("later", 290_000), ("remembered", 0)] {
        pause(ms).await;
        bench.expect(once(bench.put(key, 1), key), "200").await?;
    }
    Ok(())
}

/// A client closes its side while its write is not answered. It is kept for 5 s, and the write goes on without it.
async fn leave(bench: &Bench, bytes: usize) -> Verdict {
    let mut wire = Wire::asking(bench, once(bench.object("PUT", "left"), "left"), bytes).await?;
    wire.go_on(bytes).await;
    wire.shut_down().await;
    let begun = time::now();
    same("a connection without an answer", wire.answer(10_000).await.as_str(), CLOSED)?;
    within("the end of that connection", time::since(begun), 4_900..5_500)
}

/// `request` as the call `name` of an SDK, if its key is absent.
fn once(request: Request, name: &str) -> Request {
    request.header("if-none-match", "*").header("amz-sdk-invocation-id", name)
}
