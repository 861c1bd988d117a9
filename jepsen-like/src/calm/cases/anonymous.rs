//! Bodies of requests without a signature. They are decoded and verified like all others.

use std::time::Duration;

use runtime::time;
use sha2::{Digest, Sha256};

use super::super::ask::Calm;
use super::case::{DIGITS, ETAG, KEY, Place, STALL, answered, bad_argument, bad_request, good, refused, tampered, unsupported};
use crate::s3::{Auth, Checksum, Payload};

/// Every gateway obeys a new policy within this time.
const OBEYED_WITHIN: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(200);
const HASH: &str = "x-amz-content-sha256";

pub(super) async fn work(calm: &mut Calm) {
    let place = Place::new(calm, "anonymous").await;
    let statement = format!(r#"{{"Effect":"Allow","Principal":"*","Action":"s3:PutObject","Resource":"arn:aws:s3:::{}/*"}}"#, place.name);
    calm.case(answered(place.setting("DELETE", "publicAccessBlock"), 204)).await;
    let open = place.setting("PUT", "policy").source(format!(r#"{{"Version":"2012-10-17","Statement":[{statement}]}}"#));
    calm.good(open).await;
    let put = |key: &str, body: &str| place.put(key, body).auth(Auth::Anonymous);
    let (gateway, deadline) = (calm.draws.one_of(calm.gateways()), time::now() + OBEYED_WITHIN);
    while calm.ask_of(gateway, &put("open", DIGITS)).await.status == 403 && time::now() < deadline {
        time::sleep(PAUSE).await;
    }
    let checksum = Checksum::ALL[calm.draws.one_of(5)];
    let sum = checksum.of(DIGITS.as_bytes());
    let chunked = |key: &str, body: &str| put(key, body).payload(Payload::UnsignedTrailer { chunk_bytes: 4, checksum });
    let hash = hex::encode(Sha256::digest(DIGITS));
    let cases = [
        good(put("open", DIGITS).header(HASH, &hash)).header("etag", ETAG),
        good(put("open", DIGITS).header(HASH, "UNSIGNED-PAYLOAD")).header("etag", ETAG),
        good(chunked("open", DIGITS).header(HASH, "STREAMING-UNSIGNED-PAYLOAD-TRAILER")).header("etag", ETAG),
        good(chunked("open", DIGITS)).header("etag", ETAG).header(checksum.header(), &sum),
        good(place.get("open").header("x-amz-checksum-mode", "ENABLED"))
            .body(DIGITS)
            .header(checksum.header(), &sum)
            .header("content-encoding", ""),
        refused(put(KEY, "other").header(HASH, &hash), 400, "XAmzContentSHA256Mismatch"),
        bad_argument(put(KEY, "other").header(HASH, "no hash")),
        unsupported(chunked(KEY, "other").header(HASH, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER")),
        refused(tampered(chunked(KEY, "other"), |tamper| tamper.trailer_value = Some(sum.clone())), 400, "BadDigest"),
        bad_request(tampered(chunked(KEY, "other"), |tamper| tamper.omit_trailer = true)),
        refused(tampered(chunked(KEY, "other"), |tamper| tamper.omit_last_chunk = true), 400, "IncompleteBody"),
        place.untouched(),
    ];
    for case in cases {
        calm.case_of(gateway, case).await;
    }
    documents(calm, gateway, &place).await;
}

/// An address has room for five of the largest documents, and gets it back when they are broken off.
async fn documents(calm: &mut Calm, gateway: usize, place: &Place) {
    let delete = || place.delete("<Object><Key>k</Key></Object>").auth(Auth::Anonymous);
    let stalling = tampered(delete(), |tamper| (tamper.content_length, tamper.pace) = (Some(Some(2 << 20)), Some((usize::MAX, STALL))));
    calm.crowd(gateway, &stalling, 9).await;
    calm.case_of(gateway, bad_request(delete())).await;
}
