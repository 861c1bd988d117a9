//! The route that searches the audit stream.

use crate::call::{Call, Outcome};
use crate::fault::Fault;
use crate::schema::Schema::{List, Object, OneOf, Text, Whole};
use crate::schema::{COUNT, Fields, Schema};
use gateway::audit::AuditFilter;
use node_operator::audit_search::{AuditCoverage, AuditQuestion, AuditSearch, NodeRecord};
use runtime::time::now;
use serde::Serialize;
use std::time::Duration;

/// After this time the route fetches no further page. It answers with what it has, and the caller goes on from `next`.
const SEARCH_TIME: Duration = Duration::from_secs(5);

pub(super) const QUESTION: Fields = &[
    ("bucket?", Text),
    ("key?", Text),
    ("prefix?", Text),
    ("access_key?", Text),
    ("since_ms?", COUNT),
    ("after?", Text),
    ("limit?", Whole(1, 1000)),
];
const RECORD: Schema = Object(&[
    ("time_ms", COUNT),
    ("node", COUNT),
    ("sequence", COUNT),
    ("request_id", Text),
    ("source", Text),
    ("requester", Text),
    ("access_key", Text),
    ("parent_key", Text),
    ("user_agent", Text),
    ("operation", Text),
    ("bucket", Text),
    ("key", Text),
    ("version", Text),
    ("status?", COUNT),
    ("error", Text),
    ("request_bytes", COUNT),
    ("sent_bytes", COUNT),
    ("duration_us", COUNT),
    ("change", Text),
    ("outcome", Text),
]);
const GAP: Schema = Object(&[("node", COUNT), ("kind", OneOf(&["silent", "removed", "unrecorded", "expired"])), ("text", Text)]);
const REACH: Schema = Object(&[("node", COUNT), ("since_ms?", COUNT), ("text", Text)]);
pub(super) const ANSWER: Schema = Object(&[("records", List(&RECORD)), ("next?", Text), ("gaps", List(&GAP)), ("reaches", List(&REACH))]);

#[derive(Serialize)]
pub(super) struct FoundRecords {
    records: Vec<NodeRecord>,
    next: Option<String>,
    #[serde(flatten)]
    coverage: AuditCoverage,
}

pub(super) async fn search_audit(call: &Call) -> Outcome<FoundRecords> {
    let [bucket, key, prefix, access_key, after] = ["bucket", "key", "prefix", "access_key", "after"]
        .map(|name| call.optional(name).filter(|text| !text.is_empty()).map(str::to_owned));
    if bucket.is_none() && (key.is_some() || prefix.is_some()) {
        return Err(Fault::invalid("`key` and `prefix` need `bucket`"));
    }
    let filter = AuditFilter { bucket, key, prefix, access_key, since_ms: call.number("since_ms"), until_ms: None };
    let question = AuditQuestion { filter, newest_first: true, after, ..AuditQuestion::default() };
    let mut search = AuditSearch::begin(call.operator(), question).await?;
    let deadline = now() + SEARCH_TIME;
    let mut records = Vec::new();
    while records.len() < call.limit() && !search.is_done() {
        match search.pop() {
            Some(record) => records.push(record),
            None if now() < deadline => search.fetch_pages().await,
            None => break,
        }
    }
    Ok(FoundRecords { records, next: search.bookmark(), coverage: search.coverage() })
}
