//! What a version has besides its bytes: from the headers of the source's answer to those of the request that stores it. It does no I/O.
//!
//! Always holds: a copy is encrypted if its source is, and locked at least as long.

use base64::prelude::{BASE64_STANDARD, Engine};
use http::{HeaderMap, HeaderName, HeaderValue};
use remote::Element;

pub(super) const ENCRYPTION: &str = "x-amz-server-side-encryption";
const KMS_KEY: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const CONTENT: [&str; 7] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    "x-amz-website-redirect-location",
];
const LOCK: [&str; 3] = ["x-amz-object-lock-mode", "x-amz-object-lock-retain-until-date", "x-amz-object-lock-legal-hold"];
const CHECKSUMS: [&str; 5] = ["CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"];

/// The headers of the PutObject or CreateMultipartUpload of a copy, without digests.
pub(super) fn of_copy(answer: &HeaderMap, tags: &[(String, String)]) -> HeaderMap {
    let mut headers = content(answer);
    headers.extend(lock(answer));
    match text(answer, ENCRYPTION) {
        None => {}
        Some("AES256") => set(&mut headers, ENCRYPTION, "AES256"),
        Some(_) => {
            set(&mut headers, ENCRYPTION, "aws:kms");
            text(answer, KMS_KEY).into_iter().for_each(|key| set(&mut headers, KMS_KEY, key_name(key)));
        }
    }
    if !tags.is_empty() {
        let pairs: Vec<String> = tags.iter().map(|(key, value)| format!("{}={}", remote::encode(key), remote::encode(value))).collect();
        set(&mut headers, "x-amz-tagging", &pairs.join("&"));
    }
    headers
}

/// The content headers and user metadata.
pub(super) fn content(answer: &HeaderMap) -> HeaderMap {
    select(answer, |name| CONTENT.contains(&name) || name.starts_with("x-amz-meta-"))
}

/// The headers of retention and legal hold.
pub(super) fn lock(answer: &HeaderMap) -> HeaderMap {
    select(answer, |name| LOCK.contains(&name) && text(answer, name) != Some(""))
}

/// What of a lock is in force at `now_ms`: the retention's mode and end, and the legal hold.
pub(super) fn lock_in_force(answer: &HeaderMap, now_ms: u64) -> (Option<(&str, u64)>, bool) {
    let [mode, until, hold] = LOCK.map(|name| text(answer, name));
    (mode.zip(until.and_then(remote::parse_time)).filter(|(_, until_ms)| *until_ms > now_ms), hold == Some("ON"))
}

/// The first content header that `copy` lacks or has otherwise. Stores spell text beyond ASCII differently, so that only has to exist.
pub(super) fn first_difference(source: &HeaderMap, copy: &HeaderMap) -> Option<HeaderName> {
    let joined =
        |headers: &HeaderMap, name: &HeaderName| headers.get_all(name).iter().map(HeaderValue::as_bytes).collect::<Vec<_>>().join(&b',');
    let differs = |name: &&HeaderName| match String::from_utf8(joined(source, name)) {
        Ok(text) if text.contains("aws-chunked") => false,
        Ok(text) if text.is_ascii() && !text.contains("=?") => text.as_bytes() != joined(copy, name),
        _ => !copy.contains_key(*name),
    };
    content(source).keys().find(differs).cloned()
}

/// The algorithm and value of the checksum. A composite one ends in `-` and the number of parts.
pub(super) fn checksum(answer: &HeaderMap) -> Option<(&'static str, &str)> {
    CHECKSUMS.into_iter().find_map(|algorithm| Some((algorithm, text(answer, &format!("x-amz-checksum-{algorithm}"))?)))
}

/// The `Content-MD5` that an ETag stands for, if it has that form.
pub(super) fn md5_of_etag(etag: &str) -> Option<String> {
    hex::decode(etag).ok().filter(|bytes| bytes.len() == 16).map(|bytes| BASE64_STANDARD.encode(bytes))
}

/// Whether an ACL grants anything to others than the owner.
pub(super) fn has_grants(acl: &Element) -> bool {
    let id = |of: Option<&Element>| of.and_then(|of| of.text_of("ID")).unwrap_or_default().to_owned();
    let mut grantees = acl.all("AccessControlList").flat_map(|list| list.all("Grant")).filter_map(|grant| grant.child("Grantee"));
    grantees.any(|to| id(Some(to)) != id(acl.child("Owner")) || to.child("URI").or(to.child("EmailAddress")).is_some())
}

/// The last part of a KMS key's ARN.
pub(super) fn key_name(id: &str) -> &str {
    id.rsplit([':', '/']).next().unwrap_or(id)
}

/// `value` must be printable ASCII.
pub(super) fn set(headers: &mut HeaderMap, name: &str, value: &str) {
    headers.insert(HeaderName::try_from(name).expect("a name of ours"), HeaderValue::try_from(value).expect("it is printable"));
}

fn select(answer: &HeaderMap, is_wanted: impl Fn(&str) -> bool) -> HeaderMap {
    answer.iter().filter(|(name, _)| is_wanted(name.as_str())).map(|(name, value)| (name.clone(), value.clone())).collect()
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}
