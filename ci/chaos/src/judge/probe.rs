//! Asks with a single client whether the store has a feature at all. A missing feature is no violation of consistency.

use jepsen_like::s3::{Client, Condition, Error};

use super::property::Property;

/// No workload uses this key.
const KEY: &str = "probe";
const BODY: &str = "abc";
/// The MD5 of [`BODY`].
const ETAG: &str = "\"900150983cd24fb0d6963f7d28e17f72\"";
const OTHER_ETAG: &str = "\"00000000000000000000000000000000\"";

/// Why the store does not support `property`, if a single request shows that. An error means that the store cannot be judged.
pub(super) async fn missing_feature(client: &Client, bucket: &str, property: Property) -> Result<Option<String>, String> {
    let failed = |error: Error| format!("a request for {bucket}/{KEY} failed before any fault: {error}; check the store");
    if client.put(bucket, KEY, BODY.to_owned()).await.map_err(failed)?.etag != ETAG {
        return Err("the ETags of this store are not MD5 sums, which the checkers need: turn off its default encryption".to_owned());
    }
    let put_if = async |condition| client.put_if(bucket, KEY, BODY.to_owned(), &condition).await;
    let ignored = match property {
        Property::PutIfAbsent => put_if(Condition::Absent).await.map(|_| Some("If-None-Match")),
        Property::PutIfMatch => put_if(Condition::Matches(OTHER_ETAG.to_owned())).await.map(|_| Some("If-Match")),
        Property::Ranges => client.get_range(bucket, KEY, "bytes=1-1").await.map(|(_, bytes)| (bytes == BODY).then_some("Range")),
        _ => Ok(None),
    };
    client.delete(bucket, KEY).await.map_err(failed)?;
    match ignored {
        Ok(header) => Ok(header.map(|header| format!("the store silently ignores {header}"))),
        Err(error) if matches!(error.status(), Some(400 | 405 | 501)) => Ok(Some(error.to_string())),
        // 412 is right. Anything else is left to the checkers.
        Err(_) => Ok(None),
    }
}
