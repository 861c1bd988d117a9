//! Webhooks that stand in for MinIO's. MinIO's webhook `ID` is the webhook `minio+ID` here.
//!
//! Clients name it `arn:minio:sqs:REGION:ID:webhook`, and `mc` finds its rules only under that ARN. Its receiver expects MinIO's message,
//! and no test event. The name alone selects all that, so every node of a cluster acts alike, whichever command started it.

use metadata::events::Event;
use percent_encoding::utf8_percent_encode;
use serde_json::{Value, json};

use crate::gate::query::SIGNED;

/// How the name of a webhook begins that has MinIO's ARN, and gets MinIO's messages.
pub const MINIO_PREFIX: &str = "minio+";
/// MinIO's family of events for reads, which `mc event add` asks for by default.
pub(super) const READS: &str = "s3:ObjectAccessed";
/// `mc event add --ignore-existing` takes an error with these words for success. So only an exact repeat of a rule may get them.
pub(super) const RULE_EXISTS: &str = "An object key name filtering rule defined with overlapping prefixes, overlapping suffixes, or \
                                      overlapping combinations of prefixes and suffixes for the same event types";

/// MinIO's id of the target in the row `row_name`, if it has one.
pub(crate) fn id_of(row_name: &str) -> Option<&str> {
    row_name.split_once('/')?.1.strip_prefix(MINIO_PREFIX)
}

/// The name of the webhook that an ARN of MinIO's stands for.
pub(super) fn name_of(arn: &str) -> Option<String> {
    let (_region, id) = arn.strip_circumfix("arn:minio:sqs:", ":webhook")?.split_once(':')?;
    Some(format!("{MINIO_PREFIX}{id}")).filter(|name| access::is_valid_name(name))
}

/// MinIO's message around S3's `record` of `event`.
pub(super) fn message(event: &Event, mut record: Value) -> Value {
    let name = format!("s3:{}", event.kind.name());
    record["eventName"] = json!(name);
    record["eventSource"] = json!("minio:s3");
    record["eventVersion"] = json!("2.0");
    // Unlike S3, MinIO also encodes the slash, and receivers split keys at `%2F`.
    record["s3"]["object"]["key"] = json!(utf8_percent_encode(&event.key, SIGNED).to_string().replace("%20", "+"));
    record["requestParameters"]["principalId"] = record["userIdentity"]["principalId"].clone();
    record["requestParameters"]["region"] = record["awsRegion"].clone();
    record["source"] = json!({ "host": record["requestParameters"]["sourceIPAddress"], "port": "", "userAgent": "" });
    json!({ "EventName": name, "Key": format!("{}/{}", event.bucket_name, event.key), "Records": [record] })
}
