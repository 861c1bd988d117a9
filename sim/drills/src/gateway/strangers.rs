//! What callers without a key can make a gateway ask of the root group.

use super::bench::{Bench, pause};
use crate::methods::QUERY;
use crate::{Verdict, demand};
use futures::FutureExt;
use futures::future::{join, join_all};
use jepsen_like::s3::{Auth, Request};
use rand::RngExt;
use runtime::rpc::Leg;
use runtime::side::{self, Fate};
use runtime::time;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const CALLERS: usize = 40;
/// Look-ups of buckets that anonymous callers may have under way, and some queries of the gateway's own.
const QUERIES_MAX: usize = 8 + 4;
/// Shorter than the wait after which a query is made again.
const WATCHED_MS: u64 = 200;

/// Many ask for different missing buckets while the root group is slow. Only a few look-ups are under way, and all get their answer.
pub(super) async fn lookups_are_bounded(bench: Bench) -> Verdict {
    let queries = Arc::new(AtomicUsize::new(0));
    let counted = queries.clone();
    let until = time::now() + Duration::from_millis(WATCHED_MS + 50);
    let _slow = side::intercept(&bench.machine, move |method, leg| {
        if (method, leg) != (QUERY, Leg::Request) {
            return Fate::Passes;
        }
        counted.fetch_add(1, Ordering::Relaxed);
        Fate::Held(time::sleep_until(until).boxed())
    });
    // Preflights share the bound.
    let (method, refusal) = if bench.random.clone().random() { ("GET", "404 NoSuchBucket") } else { ("OPTIONS", "403 AccessForbidden") };
    let request = |nth| Request::bucket(method, &format!("nowhere-{nth}")).auth(Auth::Anonymous);
    let request = |nth| if method == "GET" { request(nth) } else { request(nth).header("origin", "null") };
    let asking = join_all((0..CALLERS).map(|nth| bench.ask(request(nth))));
    let counting = async {
        pause(WATCHED_MS).await;
        queries.load(Ordering::Relaxed)
    };
    let (answers, under_way) = join(asking, counting).await;
    demand((1..=QUERIES_MAX).contains(&under_way), || format!("{CALLERS} anonymous callers have {under_way} queries under way"))?;
    answers.into_iter().try_for_each(|answer| answer.is("an anonymous request to a missing bucket", refusal).map(drop))
}
