//! Conditional writes with lost answers. A retry of the same call gets the outcome of its first try, and no other request does.

use super::bench::{Bench, ask, pause, soon, text, within};
use super::wire::{CLOSED, Wire};
use crate::methods::COMMAND;
use crate::{Verdict, demand, same};
use futures::FutureExt;
use futures::future::{join, join_all, join3, join4};
use gateway::inspect::{Call, Repeats};
use http::{HeaderMap, HeaderName};
use jepsen_like::s3::{Credentials, Request};
use metadata::client::CommandOutcome;
use metadata::{AppliedWrite, Error};
use protocol::{BucketId, Revision};
use rand::RngExt;
use runtime::rpc::Leg;
use runtime::rpc::flow::WORK_MAX;
use runtime::time;

const FAILED: &str = "412 PreconditionFailed";

pub(super) async fn outcomes_are_kept(mut bench: Bench) -> Verdict {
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
pub(super) async fn after_minutes(bench: &Bench) -> Verdict {
    for (key, ms) in [("remembered", 0), ("later", 290_000), ("remembered", 0)] {
        pause(ms).await;
        bench.expect(once(bench.put(key, 1), key), "200").await?;
    }
    Ok(())
}

/// 4096 calls are remembered, and not many more. One that is under way is never forgotten, and as many may be under way.
pub(super) async fn calls_fill(bench: &Bench) -> Verdict {
    let repeats = Repeats::default();
    let write = |name: &str, bucket: u64, ms: u64, result: Result<u64, Error>| {
        let headers = HeaderMap::from_iter([(HeaderName::from_static("amz-sdk-invocation-id"), name.parse().expect("it is plain text"))]);
        let applied = |revision| AppliedWrite { revision: Revision(revision), replaced: false, version: None, marker: false };
        let outcome =
            repeats.once(Call::of_request(&headers, "caller", BucketId(bucket), "key", "etag"), time::now() + WORK_MAX, async move {
                if ms > 0 {
                    pause(ms).await;
                }
                CommandOutcome { result: result.map(applied), revision: None }
            });
        outcome.map(|outcome| outcome.result.map(|applied| applied.revision.0))
    };
    for name in [String::new(), "n".repeat(1_000)] {
        same("two writes without a usable id", join(write(&name, 0, 0, Ok(1)), write(&name, 0, 0, Ok(2))).await, (Ok(1), Ok(2)))?;
    }
    let tries = join_all([Err(Error::Busy), Ok(1), Ok(2)].map(|result| write("thrice", 0, 10, result))).await;
    demand(tries[0].is_err() && tries[1].is_ok() && tries[1] == tries[2], || format!("three tries at once end as {tries:?}"))?;
    let unknown = Err(Error::Unknown(String::new()));
    same("a retry in doubt", join(write("doubt", 0, 0, unknown.clone()), write("doubt", 0, 0, Ok(1))).await, (unknown.clone(), unknown))?;
    if bench.random.clone().random() {
        // A client that hangs up does not end its write.
        (0..4096).for_each(|bucket| drop(write("crowd", bucket, 500, Ok(bucket)).now_or_never()));
        same("a write beyond the bound", write("beyond", 0, 0, Ok(1)).await, Err(Error::Busy))?;
        same("a retry at the bound", write("crowd", 4095, 0, Ok(0)).await, Ok(4095))?;
        pause(100).await;
        return same("a write after the crowd", write("beyond", 0, 0, Ok(2)).await, Ok(2));
    }
    write("slow", 0, 10_000, Ok(7)).now_or_never();
    for bucket in 0..4_200 {
        same("the same id in another bucket", write("many", bucket, 0, Ok(bucket)).await, Ok(bucket))?;
    }
    let retries = join3(write("many", 110, 0, Ok(1)), write("slow", 0, 0, Ok(1)), write("many", 0, 0, Ok(1))).await;
    same("retries of a recent call, of one under way and of an old one", retries, (Ok(110), Ok(7), Ok(1)))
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
