//! Every time that an answer shows is the time at which its gateway made the object, marker, upload, part or bucket.

use std::ops::RangeInclusive;

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::super::BUCKETS_PREFIX;
use super::super::ask::{Answer, Calm};
use super::super::drawn::date;
use super::case::{DIGITS, ETAG, KEY, Place, good, texts};
use crate::s3::{Request, complete_upload};

pub(super) async fn work(calm: &mut Calm) {
    let place = Place { name: format!("{}cases-times", BUCKETS_PREFIX) };
    // One gateway writes, so one clock counts.
    let gateway = calm.draws.one_of(calm.gateways());
    let before = calm.ask_of(gateway, &place.bucket("HEAD")).await;
    calm.good_of(gateway, place.bucket("PUT")).await;
    calm.set_versioning(&place.name, "Enabled").await;
    let begun = calm.good_of(gateway, place.object("POST", "parts").query("uploads", "")).await.xml();
    let of_upload = |method: &str| place.object(method, "parts").query("uploadId", begun.text_of("UploadId"));
    let copy_part = place.copy_to("parts").query("uploadId", begun.text_of("UploadId")).query("partNumber", "2");
    let requests = [
        (place.put(KEY, DIGITS), None),
        (place.object("DELETE", "hidden"), None),
        (place.copy_to("copy"), Some("LastModified")),
        (of_upload("PUT").query("partNumber", "1").source(DIGITS), None),
        (copy_part, Some("LastModified")),
        (of_upload("GET"), Some("Part/LastModified")),
        (place.setting("GET", "uploads"), Some("Upload/Initiated")),
        (of_upload("POST").source(complete_upload(&[(1, ETAG.to_owned())])), None),
        (place.bucket("GET"), Some("Contents/LastModified")),
        (place.setting("GET", "versions"), Some("Version/LastModified")),
        (place.setting("GET", "versions"), Some("DeleteMarker/LastModified")),
        (Request::new("GET", "/").query("prefix", &place.name), Some("Buckets/Bucket/CreationDate")),
    ];
    for (request, path) in requests {
        let answer = calm.good_of(gateway, request).await;
        let Some((path, span)) = path.zip(span(&before, &answer)) else { continue };
        let shown = texts(&answer.xml(), path);
        if !shown.split('|').all(|text| OffsetDateTime::parse(text, &Rfc3339).is_ok_and(|time| span.contains(&time))) {
            calm.wrong(&answer, &format!("{path} is {shown:?}, not within {span:?}"));
        }
    }
    let head = calm.good(place.object("HEAD", KEY)).await;
    let attributes = good(place.get(KEY).query("attributes", "").header("x-amz-object-attributes", "ETag"));
    let answer = calm.case(attributes.header("last-modified", head.header("last-modified"))).await;
    calm.same(&answer, "whether it tells a revision", answer.headers.contains_key("x-keepstone-revision"), true);
}

/// From one answer to a later one, by their gateway's clock.
fn span(first: &Answer, last: &Answer) -> Option<RangeInclusive<OffsetDateTime>> {
    Some(date(first.header("date"))?..=date(last.header("date"))?)
}
