//! The JSON that a target receives: S3's event message.

use metadata::events::{Event, EventKind};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;

use super::minio;
use crate::values::message_time::shown_time;
use crate::values::version;

/// S3 encodes keys as a form does, but keeps the slash.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b'*').remove(b' ');
/// What S3 gives as requester and address of its own changes. Consumers test for it.
const SERVICE: &str = "s3.amazonaws.com";

/// The message with this one event. `foreign_id` is that of an imported version, and `target` the name of the target's row.
pub(crate) fn of_event(event: &Event, foreign_id: Option<&String>, region: &str, target: &str) -> String {
    use EventKind::*;
    let owner = target.split('/').next().unwrap_or_default();
    let Event { origin, bucket_name, .. } = event;
    let key = utf8_percent_encode(&event.key, ESCAPED).to_string().replace(' ', "+");
    let mut object = json!({ "key": key, "sequencer": format!("{:016X}{:016X}", event.bucket.0, event.revision.0) });
    if let Some((bytes, etag)) = &event.object {
        object["size"] = json!(bytes);
        object["eTag"] = json!(etag);
    }
    if let Some(id) = event.version {
        object["versionId"] = json!(foreign_id.cloned().unwrap_or_else(|| version::shown(event.bucket, id)));
    }
    let event_version = match event.kind {
        Put | Posted | Copied | Completed | Deleted | DeletedBehindMarker | RestoreBegun | Restored { .. } => "2.1",
        Expired | ExpiredBehindMarker | TagsPut | TagsDeleted | AclPut | Transitioned(_) | RestoreEnded => "2.3",
    };
    let requester = if origin.requester.is_empty() { SERVICE } else { &origin.requester };
    let mut record = json!({
        "eventVersion": event_version,
        "eventSource": "aws:s3",
        "awsRegion": region,
        "eventTime": shown_time(origin.time_ms),
        "eventName": event.kind.name(),
        "userIdentity": { "principalId": requester },
        "requestParameters": { "sourceIPAddress": origin.source.map_or_else(|| SERVICE.to_owned(), |source| source.to_string()) },
        "responseElements": { "x-amz-request-id": origin.request_id, "x-amz-id-2": "" },
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": event.rule,
            "bucket": { "name": bucket_name, "ownerIdentity": { "principalId": owner }, "arn": format!("arn:aws:s3:::{bucket_name}") },
            "object": object,
        },
    });
    match event.kind {
        Transitioned(class) => {
            record["lifecycleEventData"] = json!({ "transitionEventData": { "destinationStorageClass": class.as_str() } })
        }
        Restored { class, until_ms } => {
            let restore = json!({ "lifecycleRestorationExpiryTime": shown_time(until_ms), "lifecycleRestoreStorageClass": class.as_str() });
            record["glacierEventData"] = json!({ "restoreEventData": restore });
        }
        _ => {}
    }
    if minio::id_of(target).is_some() {
        return minio::message(event, record).to_string();
    }
    json!({ "Records": [record] }).to_string()
}

/// The message that tries a target before a configuration is accepted.
pub(crate) fn of_test(bucket: &str, request_id: &str, now_ms: u64) -> String {
    let time = shown_time(now_ms);
    json!({ "Service": "Amazon S3", "Event": "s3:TestEvent", "Time": time, "Bucket": bucket, "RequestId": request_id, "HostId": "" })
        .to_string()
}
