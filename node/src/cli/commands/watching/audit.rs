//! `keepstone audit`: the records of the audit stream, from all nodes and the oldest first.
//!
//! Always holds: it succeeds only if the asked period has no gap. No text of a client reaches the terminal unescaped.

use super::trace::precise_time;
use crate::cli::flags::duration;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{Failure, output};
use clap::ValueEnum;
use gateway::audit::{AuditFilter, AuditRing};
use node_local::plural::count;
use node_operator::audit_search::{AuditQuestion, AuditSearch, MissingKind, NodeRecord};
use protocol::NodeId;
use runtime::time::wall_ms;

#[derive(clap::Args)]
pub(crate) struct Flags {
    /// Only this object and the changes of its bucket, or all of one bucket
    #[arg(value_name = "BUCKET[/KEY]", value_parser = bucket_and_key)]
    path: Option<(String, Option<String>)>,
    /// Take KEY as the beginning of keys, such as a folder
    #[arg(long, requires = "path")]
    prefix: bool,
    /// Only what this access key did, itself or through its sessions
    #[arg(long, value_name = "KEY", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    access_key: Option<String>,
    /// Only records since this long ago, such as 7d, or since a time, such as 2027-01-31T14:30:00Z. Default: all that the nodes keep
    #[arg(long, value_name = "WHEN", value_parser = past_time_ms)]
    since: Option<u64>,
    /// Only this kind of record
    #[arg(long, value_name = "KIND")]
    only: Option<RecordKind>,
    /// Only the records of this node. May be repeated
    #[arg(long, value_name = "ID")]
    node: Vec<u64>,
    /// Do not count removed nodes as gaps, because they left before the period began
    #[arg(long)]
    ignore_removed: bool,
    /// Print one JSON object for each record
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    store: StoreFlags,
}

#[derive(Clone, Copy, ValueEnum)]
enum RecordKind {
    Administration,
    Deletions,
    Requests,
}

pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let operator = flags.store.find_to_watch().await?;
    let (bucket, name) = flags.path.unzip();
    let mut filter = AuditFilter { bucket, access_key: flags.access_key, since_ms: flags.since, ..AuditFilter::default() };
    if flags.prefix {
        filter.prefix = name.flatten();
    } else {
        filter.key = name.flatten();
    }
    let ring = flags.only.map(|kind| match kind {
        RecordKind::Administration => AuditRing::Administration,
        RecordKind::Deletions => AuditRing::Deletions,
        RecordKind::Requests => AuditRing::Requests,
    });
    let nodes = flags.node.into_iter().map(NodeId).collect();
    let mut search = AuditSearch::begin(&operator, AuditQuestion { filter, nodes, ring, ..AuditQuestion::default() }).await?;
    let mut printed = 0;
    while !search.is_done() {
        search.fetch_pages().await;
        while let Some(found) = search.pop() {
            outln!("{}", if flags.json { json_line(&found) } else { line(&found) });
            printed += 1;
        }
        if output::is_closed() && !search.is_done() {
            return Err("the output was closed, so the search did not reach the end of the period".into());
        }
    }
    let mut coverage = search.coverage();
    coverage.gaps.retain(|gap| !(flags.ignore_removed && gap.kind == MissingKind::Removed));
    errln!("found {}", count(printed, "record"));
    coverage.reaches.iter().for_each(|reach| errln!("{}", reach.text));
    coverage.gaps.iter().for_each(|gap| errln!("gap: {}", gap.text));
    if coverage.gaps.iter().any(|gap| gap.kind == MissingKind::Removed) {
        errln!("if the removed nodes left before the period began, add --ignore-removed");
    }
    if coverage.gaps.is_empty() { Ok(()) } else { Err("the period has gaps, so records may be missing".into()) }
}

fn line(NodeRecord { record, node }: &NodeRecord) -> String {
    let time = precise_time(record.time_ms);
    let path = if record.key.is_empty() { record.bucket.clone() } else { format!("{}/{}", record.bucket, record.key) };
    let outcome = match record.status {
        _ if !record.outcome.is_empty() => record.outcome.clone(),
        Some(status) => format!("{status} {}", record.error),
        None => format!("interrupted {}", record.error),
    };
    let mut text = format!("{time}  node {node}  {}", record.operation.escape_debug());
    text.extend([&path, &record.change].into_iter().filter(|part| !part.is_empty()).map(|part| format!(" {part:?}")));
    text += &format!("  {}", outcome.trim_end().escape_debug());
    let parts = [
        ("version", &record.version),
        ("by", &record.requester),
        ("key", &record.access_key),
        ("session of", &record.parent_key),
        ("from", &record.source),
        ("agent", &record.user_agent),
        ("request", &record.request_id),
    ];
    // Quoted, so that no value can pass for another part of the line.
    text.extend(parts.into_iter().filter(|(_, value)| !value.is_empty()).map(|(label, value)| format!("  {label} {value:?}")));
    text
}

/// JSON needs only the first 32 control characters escaped, but a terminal also obeys the others, and those that reverse text.
fn json_line(found: &NodeRecord) -> String {
    let mut text = String::new();
    for character in output::json(found).chars() {
        if character.is_control()
            || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
        {
            text += &format!("\\u{:04x}", u32::from(character));
        } else {
            text.push(character);
        }
    }
    text
}

fn bucket_and_key(text: &str) -> Result<(String, Option<String>), &'static str> {
    let path = text.strip_prefix("s3://").unwrap_or(text);
    let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
    if bucket.is_empty() || key.len() > protocol::limits::KEY_BYTES_MAX {
        return Err("expected a bucket, or a bucket and a key of up to 1024 bytes, such as photos/2027/a.jpg");
    }
    Ok((bucket.to_owned(), (!key.is_empty()).then(|| key.to_owned())))
}

fn past_time_ms(text: &str) -> Result<u64, &'static str> {
    match duration::parse(text) {
        Ok(ago) => Ok(wall_ms().saturating_sub(ago.as_millis().try_into().unwrap_or(u64::MAX))),
        Err(_) => remote::parse_time(text).ok_or("expected a duration such as 7d, or a time with its zone, such as 2027-01-31T14:30:00Z"),
    }
}
