//! Conditions in their rarer spellings, the condition that an error names, and which retries get the outcome of their first try.

use std::time::Duration;

use time::format_description::well_known::Rfc2822;

use super::super::ask::Calm;
use super::super::drawn::date;
use super::case::{Case, DIGITS, ETAG, KEY, OTHER_ETAG, Place, answered, bad_argument, good, refused};
use crate::s3::{Request, complete_upload};

pub(super) async fn work(calm: &mut Calm) {
    let place = Place::new(calm, "conditions").await;
    calm.cases(etags(&place)).await;
    dates(calm, &place).await;
    uploads(calm, &place).await;
    repeated(calm, &place.name).await;
    calm.case(place.untouched()).await;
    let gateway = calm.draws.one_of(calm.gateways());
    let other = Place::new(calm, "conditions-other").await;
    for case in retries(&place, &other) {
        calm.case_of(gateway, case).await;
    }
}

fn failed(request: Request, condition: &str) -> Case {
    refused(request, 412, "PreconditionFailed").text("Condition", condition)
}

/// `If-Match` compares strongly and `If-None-Match` weakly. Several lines are one list.
fn etags(place: &Place) -> Vec<Case> {
    let (get, put, delete) = (|| place.get(KEY), || place.put(KEY, "other"), || place.object("DELETE", KEY));
    let (weak, list) = (format!("W/{ETAG}"), format!("{OTHER_ETAG} ,{}", ETAG.trim_matches('"')));
    let entry = |key: &str, etag: &str| place.delete(&format!("<Object><Key>{key}</Key><ETag>{etag}</ETag></Object>"));
    vec![
        failed(get().header("if-match", &weak), "If-Match"),
        failed(put().header("if-match", &weak), "If-Match"),
        failed(delete().header("if-match", &weak), "If-Match"),
        failed(put().header("if-none-match", &weak), "If-None-Match"),
        failed(put().header("if-match", ETAG).header("if-none-match", ETAG), "If-None-Match"),
        answered(get().header("if-none-match", &weak), 304).body(""),
        good(get().header("if-match", &list)),
        good(get().header("if-match", ETAG).header("if-match", OTHER_ETAG)),
        good(get().header("if-match", OTHER_ETAG).header("if-match", ETAG)),
        good(get().header("if-match", OTHER_ETAG).header("if-match", "*")),
        failed(get().header("if-match", OTHER_ETAG).header("if-match", "\"1\""), "If-Match"),
        failed(put().header("if-none-match", OTHER_ETAG).header("if-none-match", ETAG), "If-None-Match"),
        failed(delete().header("if-match", format!("{OTHER_ETAG}, \"1\"")), "If-Match"),
        bad_argument(put().header("if-match", "\"open")),
        bad_argument(get().header("if-none-match", "\"a\" \"b\"")),
        good(get().header("range", "bytes=1-2").header("if-range", &weak)).body(DIGITS),
        failed(place.copy_to("copy").header("x-amz-copy-source-if-match", &weak), "x-amz-copy-source-If-Match"),
        failed(place.copy_to("copy").header("x-amz-copy-source-if-none-match", &list), "x-amz-copy-source-If-None-Match"),
        good(place.copy_to("copy").header("x-amz-copy-source-if-match", &list)),
        failed(place.copy_to("copy").header("x-amz-copy-source-if-match", ETAG).header("if-none-match", "*"), "If-None-Match"),
        good(place.put("copy", "other").header("if-match", "*")),
        good(entry(KEY, &weak)).text("Error/Code", "PreconditionFailed"),
        good(entry("copy", "*")).text("Deleted/Key", "copy"),
        refused(place.put("copy", "other").header("if-match", "*"), 404, "NoSuchKey"),
    ]
}

/// A second before and after the object's time. A date that cannot be read is no condition.
async fn dates(calm: &mut Calm, place: &Place) {
    let Some(modified) = date(calm.case(place.untouched()).await.header("last-modified")) else { return };
    let at = |seconds: i64| (modified + time::Duration::seconds(seconds)).format(&Rfc2822).unwrap_or_default().replace("+0000", "GMT");
    let get = |name: &str, value: String| place.get(KEY).header(name, value);
    let ranged = |seconds: i64| get("if-range", at(seconds)).header("range", "bytes=1-2");
    let copy = |name: &str, value: String| place.copy_to("copy").header(&format!("x-amz-copy-source-{name}"), value);
    let cases = vec![
        good(get("if-modified-since", at(-1))),
        failed(get("if-unmodified-since", at(-1)), "If-Unmodified-Since"),
        good(get("if-unmodified-since", at(1))),
        good(get("if-unmodified-since", "yesterday".to_owned())),
        good(get("if-modified-since", "yesterday".to_owned())),
        good(ranged(-1)).body(DIGITS),
        good(ranged(1)).body(DIGITS),
        answered(ranged(0), 206).body("12"),
        failed(copy("if-unmodified-since", at(-1)), "x-amz-copy-source-If-Unmodified-Since"),
        good(copy("if-unmodified-since", "yesterday".to_owned())),
        good(copy("if-modified-since", at(-1))),
    ];
    calm.cases(cases).await;
}

/// A refused Complete leaves its upload as it is.
async fn uploads(calm: &mut Calm, place: &Place) {
    let upload = place.begin(calm, "parts").await;
    let of_upload = |method: &str| place.object(method, "parts").query("uploadId", &upload);
    let part = || of_upload("PUT").query("partNumber", "1").header("x-amz-copy-source", place.get(KEY).path);
    let complete = |name: &str, value: &str| of_upload("POST").source(complete_upload(&[(1, ETAG.to_owned())])).header(name, value);
    let (with, without) = (format!("{OTHER_ETAG}, {ETAG}"), format!("{OTHER_ETAG}, \"1\""));
    let cases = vec![
        failed(part().header("x-amz-copy-source-if-match", &without), "x-amz-copy-source-If-Match"),
        failed(part().header("x-amz-copy-source-if-none-match", &with), "x-amz-copy-source-If-None-Match"),
        good(part().header("x-amz-copy-source-if-match", &with)),
        refused(complete("if-match", ETAG), 404, "NoSuchKey"),
        good(place.put("parts", DIGITS)),
        failed(complete("if-none-match", "*"), "If-None-Match"),
        failed(complete("if-none-match", &with), "If-None-Match"),
        failed(complete("if-match", &without), "If-Match"),
        good(complete("if-match", &with)),
        // Its own object does not refuse the retry.
        good(complete("if-match", &with)),
    ];
    calm.cases(cases).await;
}

/// A client gives up in the midst of a conditional write, and repeats the call as SDKs do: it is not refused for what it made itself.
async fn repeated(calm: &mut Calm, bucket: &str) {
    for round in 0..8u32 {
        let object = calm.object(bucket, &format!("repeated {round}"), 60);
        let request = calm.put_request(&object).header("if-none-match", "*").header("amz-sdk-invocation-id", format!("call-{round}"));
        let (gateway, patience) = (round as usize, Duration::from_micros(150 << round));
        calm.ask_of(gateway, &request.clone().timeout(patience)).await;
        let answer = calm.good_of(gateway, request.clone()).await;
        calm.same(&answer, "the ETag", answer.header("etag"), &object.etag);
        calm.shows(&object).await;
        let other = calm.put_request(&object).header("if-none-match", "*");
        calm.refused(other, 412, "PreconditionFailed").await;
    }
}

/// A retry is the same call with the same bucket, key and bytes. Only what was applied is remembered.
fn retries(place: &Place, other: &Place) -> Vec<Case> {
    let call = |request: Request, name: &str| request.header("amz-sdk-invocation-id", name);
    let create = |place: &Place, key: &str, body: &str| call(place.put(key, body).header("if-none-match", "*"), "create");
    let copy = || call(place.copy_to("copied once").header("if-none-match", "*"), "copy");
    let delete = || call(place.object("DELETE", "once").header("if-match", ETAG), "delete");
    let nameless = || call(place.put("nameless", DIGITS).header("if-none-match", "*"), "");
    vec![
        good(create(place, "once", DIGITS)),
        good(create(place, "once", DIGITS)).header("etag", ETAG),
        failed(create(place, "once", "other bytes"), "If-None-Match"),
        failed(create(place, KEY, DIGITS), "If-None-Match"),
        good(create(other, "once", DIGITS)),
        good(other.get("once")).body(DIGITS),
        good(copy()),
        good(copy()).text("ETag", ETAG),
        answered(delete(), 204),
        good(place.put("once", DIGITS)),
        answered(delete(), 204),
        good(place.get("once")).body(DIGITS),
        answered(place.object("DELETE", "once"), 204),
        good(create(place, "once", "other bytes")),
        good(place.get("once")).body("other bytes"),
        good(nameless()),
        failed(nameless(), "If-None-Match"),
    ]
}
