//! Signature Version 4 in the `Authorization` header.
//!
//! Always holds: every header of the request is signed.

use hmac::{Hmac, KeyInit, Mac};
use http::header::{AUTHORIZATION, HeaderName, HeaderValue};
use sha2::{Digest, Sha256};

use crate::credentials::Credentials;
use crate::text::format_time;

/// Signs `head`, which has `Host`, and whose path and query are in canonical form. `payload` is the body's SHA-256 in hex, or
/// `UNSIGNED-PAYLOAD`. Credentials and region must have been checked.
pub(crate) fn sign(head: &mut http::Request<()>, payload: &str, credentials: &Credentials, region: &str, now_ms: u64) {
    let value = |text: &str| HeaderValue::from_str(text).expect("it is printable ASCII");
    let time = format_time(now_ms)[..19].replace(['-', ':'], "") + "Z";
    let mut canonical = format!("{}\n{}\n{}\n", head.method(), head.uri().path(), head.uri().query().unwrap_or("")).into_bytes();
    let headers = head.headers_mut();
    headers.insert("x-amz-date", value(&time));
    headers.insert("x-amz-content-sha256", value(payload));
    if let Some(token) = &credentials.session_token {
        headers.insert("x-amz-security-token", value(token));
    }
    let mut names: Vec<&str> = headers.keys().map(HeaderName::as_str).collect();
    names.sort_unstable();
    for name in &names {
        let values: Vec<Vec<u8>> = headers.get_all(*name).iter().map(collapse_spaces).collect();
        canonical.extend([name.as_bytes(), b":", &values.join(&b','), b"\n"].concat());
    }
    let names = names.join(";");
    canonical.extend(format!("\n{names}\n{payload}").bytes());

    let scope = format!("{}/{region}/s3/aws4_request", &time[..8]);
    let key = scope.split('/').fold(format!("AWS4{}", credentials.secret_key).into_bytes(), |key, part| hmac(&key, part));
    let signature = hex::encode(hmac(&key, &format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", hex::encode(Sha256::digest(canonical)))));
    let authorization =
        format!("AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={names}, Signature={signature}", credentials.access_key);
    headers.insert(AUTHORIZATION, value(&authorization));
}

fn collapse_spaces(value: &HeaderValue) -> Vec<u8> {
    // Bytes that are not UTF-8 are ISO 8859-1 on the wire, and SDKs sign that text as UTF-8.
    let text = String::from_utf8(value.as_bytes().into()).unwrap_or_else(|_| value.as_bytes().iter().copied().map(char::from).collect());
    text.as_bytes().split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).collect::<Vec<_>>().join(&b' ')
}

fn hmac(key: &[u8], text: &str) -> Vec<u8> {
    Hmac::<Sha256>::new_from_slice(key).expect("any length will do").chain_update(text).finalize().into_bytes().to_vec()
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    /// The four examples of the S3 API reference for a payload in a single chunk.
    #[test]
    fn signatures_are_those_of_the_examples_of_aws() {
        let (access_key, secret_key) = ("AKIAIOSFODNN7EXAMPLE".into(), "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".into());
        let credentials = Credentials { access_key, secret_key, session_token: None };
        let put = Request::put("/test%24file.text").header("x-amz-storage-class", "REDUCED_REDUNDANCY");
        let put = put.header("date", " Fri,  24 May 2013 00:00:00 GMT");
        for (request, body, signature) in [
            (
                Request::get("/test.txt").header("range", "bytes=0-9"),
                "",
                "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41",
            ),
            (put, "Welcome to Amazon S3.", "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd"),
            (Request::get("/?lifecycle="), "", "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543"),
            (Request::get("/?max-keys=2&prefix=J"), "", "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"),
        ] {
            let mut head = request.header("host", "examplebucket.s3.amazonaws.com").body(()).unwrap();
            sign(&mut head, &hex::encode(Sha256::digest(body)), &credentials, "us-east-1", 1_369_353_600_000);
            assert!(head.headers()[AUTHORIZATION].to_str().unwrap().ends_with(signature), "{head:?}");
        }
    }
}
