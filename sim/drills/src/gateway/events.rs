//! A target that refuses its events, beside one that takes them: the pauses between tries, the end of the wait, and the node's metrics.

use super::bench::{Bench, ask, certificate, figure, pause, soon, text};
use super::server::Server;
use crate::cluster::Store;
use crate::methods::WATCH;
use crate::{Verdict, demand, same};
use access::AccountId;
use jepsen_like::s3::{Auth, Request};
use keys::event_target::{Target, Webhook};
use rand::RngExt;
use runtime::rpc::Leg;
use serde_json::Value;

/// Events that a queue holds under the small limit `queued-events`.
const QUEUED: usize = 5;

pub(super) async fn targets_refuse(mut bench: Bench, store: &Store) -> Verdict {
    let server = Server::start().await?;
    server.set("/steady", &[200], 0, "");
    server.set("/shaky", &[500], 0, "");
    let mut rules = String::new();
    for name in ["steady", "shaky"] {
        set_target(&bench, name, Some(server.url(&format!("/{name}")))).await?;
        let filter = format!("<Filter><S3Key><FilterRule><Name>prefix</Name><Value>{name}</Value></FilterRule></S3Key></Filter>");
        let queue = format!("<Queue>arn:aws:sqs:us-east-1:000000000001:{name}</Queue>");
        rules += &format!("<QueueConfiguration>{queue}<Event>s3:ObjectCreated:*</Event>{filter}</QueueConfiguration>");
    }
    let request = Request::bucket("PUT", &bench.bucket).query("notification", "").header("x-amz-skip-destination-validation", "true");
    // The gateway has cached the bucket, and does not hear of its rules. The partition asks it for what an event says of its request.
    bench.expect(bench.put("unnoticed", 1), "200").await?;
    let deaf = bench.lose(WATCH, Leg::Reply, 0);
    bench.elsewhere(request.source(format!("<NotificationConfiguration>{rules}</NotificationConfiguration>"))).await?;
    let id = bench.expect(bench.put("shaky", 1), "200").await?.header("x-amz-request-id").to_owned();
    drop(deaf);
    pause(2_000).await;
    let first = server.visits("/shaky").first().map(|visit| String::from_utf8_lossy(&visit.body).into_owned());
    demand(first.as_ref().is_some_and(|event| event.contains(&id)), || format!("the event of request {id} is {first:?}"))?;
    // The size of its object tells an event from the others.
    let dropped = bench.random.random_range(0..3);
    for bytes in 2..=QUEUED + dropped {
        bench.expect(bench.put("shaky", bytes), "200").await?;
    }
    for bytes in 1..=3 {
        bench.expect(bench.put("steady", bytes), "200").await?;
        pause(1_000).await;
        same("the events a second after their changes", accepted(&server, "/steady"), (1..=bytes).collect())?;
    }
    pause(15_000).await;
    let tries = server.visits("/shaky");
    let pauses: Vec<_> = tries.array_windows().map(|[one, next]| (next.at - one.at).as_secs_f64().round() as u64).collect();
    same("the seconds between tries", pauses, runtime::shrinkable("event-retry-pause", vec![1, 2, 4, 8], vec![1, 2, 4, 5, 5]))?;
    counted(store, [QUEUED, dropped, 3, tries.len(), 0]).await?;
    let queues = store.cluster.operator().target_queues(soon()).await.map_err(|error| error.to_string())?;
    same("the listed queues", Vec::from_iter(queues.values().map(|queue| (queue.waiting as usize, queue.full))), vec![(QUEUED, true)])?;

    // A slow target that refuses one event in between. That one is tried again after the shortest pause.
    let (failed, all) = (server.visits("/shaky").len(), (1..=QUEUED).collect::<Vec<_>>());
    let (path, url, ms) = match bench.random.random_range(0..3) {
        0 => ("/shaky", None, 22_000),
        1 => ("/new", Some(Some(server.url("/new"))), 7_000),
        _ => ("/removed", Some(None), 4_000),
    };
    server.set(path, &[200, 202, 503, 200], 400, "");
    if let Some(url) = url {
        set_target(&bench, "shaky", url).await?;
    }
    pause(ms).await;
    if path == "/removed" {
        counted(store, [0, dropped, 3, failed, QUEUED]).await?;
    } else {
        same(&format!("the events that {path} has accepted"), accepted(&server, path), all)?;
        counted(store, [0, dropped, 3 + QUEUED, failed + 1, 0]).await?;
    }
    same("the events of the steady target", accepted(&server, "/steady"), vec![1, 2, 3])?;
    warned(store, dropped).await?;
    set_target(&bench, "shaky", None).await?;
    set_target(&bench, "steady", None).await
}

/// Adds, replaces or removes a target.
async fn set_target(bench: &Bench, name: &str, url: Option<String>) -> Verdict {
    let webhook = url.map(|url| Webhook { url, token: None, trusted: Some(certificate()) });
    let target = webhook.map(|webhook| Target::new(&webhook, bench.operator.secret_keys())).transpose().map_err(text)?;
    let row = Target::row_name(AccountId::FIRST, name);
    let change = bench.operator.control().edit(soon(), |_, edit| {
        match &target {
            Some(target) => edit.put(&row, target),
            None => edit.remove::<Target>(&row),
        }
        Ok(())
    });
    change.await.map_err(text)
}

/// The sizes in the events that `path` has accepted, in their order.
fn accepted(server: &Server, path: &str) -> Vec<usize> {
    let size = |body: &[u8]| serde_json::from_slice::<Value>(body).ok()?["Records"][0]["s3"]["object"]["size"].as_u64();
    server.visits(path).iter().filter(|visit| visit.status < 300).map(|visit| size(&visit.body).unwrap_or(0) as usize).collect()
}

/// The warning outlasts the full queue, and names its webhook.
async fn warned(store: &Store, dropped: usize) -> Verdict {
    let checks = store.cluster.operator().brief_overview(&[], soon()).await.checks();
    let text = checks.into_iter().find(|row| row.code == "events-kept").map(|row| row.text).unwrap_or_default();
    let warns = text.contains(&format!("has dropped {dropped} event")) && text.contains("/shaky was full");
    demand(warns == (dropped > 0), || format!("after {dropped} drops, the status says: {text}"))
}

async fn counted(store: &Store, counts: [usize; 5]) -> Verdict {
    let names = ["events_waiting", "events_dropped", "events_delivered_total", "event_posts_failed_total", "events_discarded_total"];
    let page = ask(store.cluster.watcher(0), Request::new("GET", "/metrics").auth(Auth::Anonymous)).await.text();
    same(&format!("{names:?}"), names.map(|name| figure(&page, &format!("keepstone_{name}"))), counts)
}
