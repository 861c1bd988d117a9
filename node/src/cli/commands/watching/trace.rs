//! `keepstone trace`: the S3 requests of all nodes, as they end.

use crate::cli::flags::duration;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, FIND_WAIT, Failure, output};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use gateway::admin::TraceFilter;
use gateway::audit::AuditRecord;
use gateway::gate::signing::format_iso;
use protocol::NodeId;
use runtime::time::{now, sleep};
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

const ASK_EVERY: Duration = Duration::from_millis(200);

#[derive(clap::Args)]
pub(crate) struct Flags {
    /// Only requests to this bucket
    #[arg(long, value_name = "NAME")]
    bucket: Option<String>,
    /// Only requests that this account signed, by its name or number
    #[arg(long, value_name = "ACCOUNT")]
    account: Option<String>,
    /// Only these HTTP statuses, such as 403 or 5xx. Separate them by commas, or repeat the flag
    #[arg(long, value_name = "STATUS", value_delimiter = ',', value_parser = statuses)]
    status: Vec<(u16, u16)>,
    /// Only requests that took at least this long, such as 250ms or 2s
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    slower_than: Option<Duration>,
    /// Exit after this many requests
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Print one JSON object for each request
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    store: StoreFlags,
}

#[derive(Serialize)]
struct TraceLine<'a> {
    #[serde(flatten)]
    request: &'a AuditRecord,
    node: NodeId,
}

/// Runs until it is interrupted. Fails if no node answers at first.
pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let operator = &flags.store.find_to_watch().await?;
    let account = match flags.account {
        Some(name) if access::AccountId::parse(&name).is_none() => {
            Some(operator.account_id(Some(&name), now() + ANSWER_WAIT).await?.to_string())
        }
        number => number,
    };
    let duration_us_min = flags.slower_than.unwrap_or_default().as_micros().try_into()?;
    let filter = &TraceFilter { bucket: flags.bucket, account, statuses: flags.status, duration_us_min };
    let ask = |node, cursor, pause| async move {
        sleep(pause).await;
        (node, cursor, operator.trace(node, cursor, filter, now() + FIND_WAIT).await)
    };
    // Each node is asked by itself, so that a silent one holds up no other.
    let (mut asked, mut answers) = (FuturesUnordered::new(), BTreeMap::<NodeId, Option<bool>>::new());
    let (mut left, mut was_answered) = (flags.count.unwrap_or(u64::MAX), false);
    while left > 0 && !output::is_closed() {
        for node in operator.known_nodes() {
            answers.entry(node).or_insert_with(|| {
                asked.push(ask(node, None, Duration::ZERO));
                None
            });
        }
        if !was_answered && answers.values().all(|answer| *answer == Some(false)) {
            return Err("no node can be traced: see `keepstone status`".into());
        }
        let (node, cursor, page) = asked.next().await.expect("each node is asked again");
        was_answered |= page.is_ok();
        if answers.insert(node, Some(page.is_ok())) != Some(Some(page.is_ok())) {
            match &page {
                Ok(_) => errln!("tracing node {node}"),
                Err(why) => errln!("the requests of node {node} are missing: {why}"),
            }
        }
        asked.push(ask(node, page.as_ref().map_or(cursor, |page| Some(page.next)), ASK_EVERY));
        let page = page.unwrap_or_default();
        if page.missed > 0 {
            errln!("missed {} requests of node {node}: they came faster than they were read", page.missed);
        }
        for request in page.requests.iter().take(left.try_into().unwrap_or(usize::MAX)) {
            outln!("{}", line(node, request, flags.json));
            left -= 1;
        }
    }
    Ok(())
}

fn line(node: NodeId, request: &AuditRecord, json: bool) -> String {
    if json {
        return output::json(&TraceLine { request, node });
    }
    let AuditRecord { time_ms, request_id, source, requester, operation, bucket, key, request_bytes, sent_bytes, .. } = request;
    let status = request.status.map_or("abandoned".to_owned(), |status| format!("{status} {}", request.error).trim_end().to_owned());
    let time = precise_time(*time_ms);
    let ms = request.duration_us as f64 / 1000.0;
    // Quoted: a client chose the key, and a terminal shows it.
    let path = if key.is_empty() { bucket.clone() } else { format!("{bucket}/{key}") };
    let who = if requester.is_empty() { "-" } else { requester };
    format!("{time}  node {node}  {operation} {path:?}  {status}  {ms:.1} ms  in {request_bytes} out {sent_bytes}  ")
        + &format!("{source}  {who}  {request_id}")
}

/// In UTC, with milliseconds.
pub(super) fn precise_time(time_ms: u64) -> String {
    format_iso(time_ms).replace('Z', &format!(".{:03}Z", time_ms % 1000))
}

fn statuses(text: &str) -> Result<(u16, u16), &'static str> {
    let class = text.strip_suffix("xx");
    let bound = |digits| class.map_or(text.to_owned(), |class| format!("{class}{digits}")).parse().ok();
    bound("00")
        .zip(bound("99"))
        .filter(|(least, _)| (100..600).contains(least))
        .ok_or("expected a status such as 403, or a class such as 5xx")
}
