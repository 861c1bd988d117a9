//! Keys, metadata and stored headers: at their limits, and with characters that something on the way could change.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::super::ask::Calm;
use super::case::{Case, DIGITS, ETAG, KEY, Place, answered, bad_argument, good, refused, reworded};
use crate::s3::{Request, complete_upload};

/// Headers as they are sent, and as a read returns them.
const STORED: [(&str, &[&str], &str); 10] = [
    ("expires", &["never"], "never"),
    ("cache-control", &["no-cache", "private"], "no-cache,private"),
    ("content-disposition", &["attachment; filename=\"größe \u{f7a0}.txt\""], "attachment; filename=\"größe \u{f7a0}.txt\""),
    ("content-language", &["de", "fr"], "de,fr"),
    ("content-type", &["tëxt"], "tëxt"),
    ("content-encoding", &["gzip, AWS-Chunked, br"], "gzip, br"),
    ("x-amz-meta-list", &["1", "2"], "1,2"),
    ("x-amz-meta-word", &["=?UTF-8?Q?a_b?="], "=?UTF-8?Q?a_b?="),
    ("x-amz-meta-spaces", &["a  b"], "a  b"),
    ("X-Amz-Meta-Upper", &["Case"], "Case"),
];

pub(super) async fn work(calm: &mut Calm) {
    let place = Place::new(calm, "texts").await;
    calm.cases(keys(&place)).await;
    calm.cases(metadata(&place)).await;
    stored(calm, &place).await;
    calm.case(place.untouched()).await;
}

fn keys(place: &Place) -> Vec<Case> {
    let longest = "ü".repeat(512);
    let mut cases = Vec::new();
    // Each is a key of its own: no path is normalised.
    let names = [&longest, "/k", "k/", "./k", "x/../k", "k ", "K", "%6B", "\u{1f600}", "c/\u{1}\r\n\t\u{fffe}"];
    cases.extend(names.map(|key| good(place.put(key, key))));
    cases.extend(names.map(|key| good(place.get(key)).body(key)));
    let list = || place.bucket("GET").query("prefix", "c/");
    cases.extend([
        good(list()).text("Contents/Key", "c/\u{fffd}\r\n\t\u{fffd}"),
        good(list().query("encoding-type", "url")).text("Contents/Key", "c/%01%0D%0A%09%EF%BF%BE"),
        good(place.bucket("GET").query("prefix", &longest)).text("Contents/Key", &longest),
        good(place.bucket("GET").query("prefix", format!("{longest}x"))).text("Contents/Key", ""),
        good(reworded(place.bucket("GET").query("prefix", "k "), |target, _| *target = target.replace("%20", "+")))
            .text("Contents/Key", "k "),
        good(place.object("PUT", "copy").header("x-amz-copy-source", place.get(&longest).path)),
        answered(place.object("DELETE", &longest), 204),
        refused(place.put(&format!("{longest}x"), "1"), 400, "KeyTooLongError").text("Size", 1025).text("MaxSizeAllowed", 1024),
        refused(place.put("k\0", "1"), 400, "InvalidURI"),
        refused(Request::new("GET", format!("/{}/%FF", place.name)), 400, "InvalidURI"),
    ]);
    cases
}

fn metadata(place: &Place) -> Vec<Case> {
    // Names count without their prefix.
    let sized =
        |request: Request, bytes: usize| request.header("x-amz-meta-a", "1".repeat(1023)).header("x-amz-meta-b", "2".repeat(bytes - 1025));
    let too_large = |request: Request| refused(sized(request, 2049), 400, "MetadataTooLarge");
    let many = (0..150).fold(place.put("many", "1"), |request, number| request.header(&format!("x-amz-meta-{number}"), "x"));
    vec![
        good(sized(place.put("full", "1"), 2048)),
        good(place.get("full")).header("x-amz-meta-b", "2".repeat(1023)),
        too_large(place.put(KEY, "1")).text("Size", 2049),
        too_large(place.object("POST", KEY).query("uploads", "")),
        too_large(place.copy_to(KEY).header("x-amz-metadata-directive", "REPLACE")),
        // Our client cannot read so many headers back.
        good(many),
        answered(place.object("DELETE", "many"), 204),
        good(place.put("word", "1").header("x-amz-meta-name", "größe")),
        good(place.get("word")).header("x-amz-meta-name", format!("=?UTF-8?B?{}?=", BASE64.encode("größe"))),
        good(place.get(KEY).query("response-expires", "0")).header("expires", "0"),
        good(place.object("HEAD", KEY).query("response-expires", "0")).header("expires", "0"),
        refused(place.get("never").query("response-expires", "0"), 404, "NoSuchKey").header("expires", ""),
        bad_argument(place.get(KEY).query("response-content-disposition", "€")).argument("response-content-disposition", "€"),
        bad_argument(place.get(KEY).query("response-content-type", "a\r\nb: c")),
    ]
}

/// Each operation that makes an object keeps its headers, and a copy takes them along.
async fn stored(calm: &mut Calm, place: &Place) {
    let dress = |request: Request| {
        let lines = STORED.iter().flat_map(|(name, values, _)| values.iter().map(move |value| (*name, *value)));
        lines.fold(request, |request, (name, value)| request.header(name, value))
    };
    calm.case(good(dress(place.put("put", DIGITS)))).await;
    calm.case(good(dress(place.copy_to("replaced").header("x-amz-metadata-directive", "replace")))).await;
    calm.case(good(place.object("PUT", "copied").header("x-amz-copy-source", place.get("put").path))).await;
    let begun = calm.case(good(dress(place.object("POST", "parts").query("uploads", "")))).await.xml();
    let of_upload = |method: &str| place.object(method, "parts").query("uploadId", begun.text_of("UploadId"));
    calm.case(good(of_upload("PUT").query("partNumber", "1").source(DIGITS))).await;
    calm.case(good(of_upload("POST").source(complete_upload(&[(1, ETAG.to_owned())])))).await;
    for key in ["put", "replaced", "copied", "parts"] {
        for method in ["GET", "HEAD"] {
            let case =
                STORED.iter().fold(good(place.object(method, key)), |case, (name, _, shown)| case.header(&name.to_lowercase(), shown));
            calm.case(case).await;
        }
        calm.lasts(place.get(key));
    }
}
