//! The JSON that an audit webhook receives. It has the fields of MinIO's audit entries, and under `keepstone` what those lack.
//!
//! Always holds: a message is one line, whatever its texts hold.

use http::StatusCode;
use protocol::{ClusterId, NodeId};
use serde_json::{Value, json};

use super::gap::AuditGap;
use super::record::AuditRecord;
use super::ring::AuditRing;
use crate::values::message_time::shown_time;

/// The ring that a message comes from.
pub(super) struct MessageOrigin {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub ring: AuditRing,
}

impl MessageOrigin {
    pub(super) fn of_record(&self, record: &AuditRecord) -> String {
        let nanoseconds = record.duration_us.saturating_mul(1000);
        let mut api = json!({
            "name": record.operation,
            "bucket": record.bucket,
            "object": record.key,
            "rx": record.request_bytes,
            "tx": record.sent_bytes,
            "timeToResponse": format!("{nanoseconds}ns"),
            "timeToResponseInNS": nanoseconds.to_string(),
        });
        if let Some(status) = record.status {
            api["statusCode"] = json!(status);
            api["status"] = json!(StatusCode::from_u16(status).ok().and_then(|status| status.canonical_reason()).unwrap_or_default());
        }
        let mut message = self.envelope(record.time_ms, if record.requester == "lifecycle" { "ilm:expiry" } else { "incoming" }, api);
        let common = [
            ("remotehost", &record.source),
            ("requestID", &record.request_id),
            ("userAgent", &record.user_agent),
            ("accessKey", &record.access_key),
            ("parentUser", &record.parent_key),
            ("error", &record.error),
        ];
        add_texts(&mut message, &common);
        let own =
            [("requester", &record.requester), ("version", &record.version), ("change", &record.change), ("outcome", &record.outcome)];
        add_texts(&mut message["keepstone"], &own);
        message["keepstone"]["sequence"] = json!(record.sequence);
        message.to_string()
    }

    pub(super) fn of_gap(&self, gap: &AuditGap) -> String {
        self.gap(gap.until_ms, json!(gap))
    }

    /// The gap of records that the ring had, and dropped before they were posted.
    pub(super) fn of_wrap(&self, from_ms: u64, until_ms: u64) -> String {
        self.gap(until_ms, json!({ "from_ms": from_ms, "until_ms": until_ms, "cause": "wrapped", "dropped": 0 }))
    }

    fn gap(&self, time_ms: u64, gap: Value) -> String {
        let mut message = self.envelope(time_ms, "gap", json!({ "name": "AuditGap" }));
        message["keepstone"]["gap"] = gap;
        message.to_string()
    }

    fn envelope(&self, time_ms: u64, trigger: &str, api: Value) -> Value {
        json!({
            "version": "1",
            "deploymentid": self.cluster.to_string(),
            "time": shown_time(time_ms),
            "trigger": trigger,
            "api": api,
            "keepstone": { "node": self.node.0, "ring": self.ring },
        })
    }
}

/// As at MinIO, an empty text has no field.
fn add_texts(object: &mut Value, texts: &[(&str, &String)]) {
    for (name, text) in texts.iter().filter(|(_, text)| !text.is_empty()) {
        object[*name] = json!(text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::gap::GapCause;

    const ORIGIN: MessageOrigin = MessageOrigin { cluster: ClusterId(7), node: NodeId(2), ring: AuditRing::Deletions };

    fn parse(message: &str) -> Value {
        serde_json::from_str(message).unwrap()
    }

    #[test]
    fn a_record_has_the_fields_of_minio() {
        let record = AuditRecord {
            time_ms: 1500,
            request_id: "ID".into(),
            source: "192.0.2.1".into(),
            requester: "arn".into(),
            operation: "DeleteObject".into(),
            bucket: "b".into(),
            key: "k".into(),
            status: Some(204),
            duration_us: 3,
            access_key: "SESSION".into(),
            parent_key: "PARENT".into(),
            user_agent: "agent".into(),
            sequence: 17,
            ..AuditRecord::default()
        };
        let expected = json!({
            "version": "1", "deploymentid": ClusterId(7).to_string(), "time": "1970-01-01T00:00:01.500Z", "trigger": "incoming",
            "api": {
                "name": "DeleteObject", "bucket": "b", "object": "k", "status": "No Content", "statusCode": 204, "rx": 0, "tx": 0,
                "timeToResponse": "3000ns", "timeToResponseInNS": "3000",
            },
            "remotehost": "192.0.2.1", "requestID": "ID", "userAgent": "agent", "accessKey": "SESSION", "parentUser": "PARENT",
            "keepstone": { "node": 2, "ring": "deletions", "sequence": 17, "requester": "arn" },
        });
        assert_eq!(parse(&ORIGIN.of_record(&record)), expected);
    }

    #[test]
    fn both_kinds_of_gap_have_one_form() {
        let mut expected = parse(&ORIGIN.of_gap(&AuditGap::between(1, 2, GapCause::Crash)));
        assert_eq!(expected["keepstone"]["gap"], json!({ "from_ms": 1, "until_ms": 2, "cause": "crash", "dropped": 0 }));
        expected["keepstone"]["gap"]["cause"] = json!("wrapped");
        assert_eq!(parse(&ORIGIN.of_wrap(1, 2)), expected);
    }

    quickcheck::quickcheck! {
        fn texts_stay_text_on_one_line(text: String) -> bool {
            let key = format!("\"}}\r\n{text}");
            let message = ORIGIN.of_record(&AuditRecord { key: key.clone(), user_agent: key.clone(), ..AuditRecord::default() });
            let parsed = parse(&message);
            !message.contains(['\n', '\r']) && parsed["api"]["object"] == key && parsed["userAgent"] == key
        }
    }
}
