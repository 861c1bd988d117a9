//! What a version has besides its bytes: from the headers of the source's answer to those of the request that stores it. It does no I/O.
//!
//! Always holds: a copy is encrypted if its source is, and locked at least as long.

use base64::prelude::{BASE64_STANDARD, Engine};
use gateway::replication::decode_words;
use http::{HeaderMap, HeaderName, HeaderValue};
use protocol::limits::USER_METADATA_BYTES_MAX;
use remote::Element;

pub(super) const ENCRYPTION: &str = "x-amz-server-side-encryption";
pub(super) const KMS_KEY: &str = "x-amz-server-side-encryption-aws-kms-key-id";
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
/// While it is `ON`, a version is protected beyond its date. Further headers that begin so say for how long after its release.
const EVENT_HOLD: &str = "x-amz-object-lock-event-hold";
const METADATA: &str = "x-amz-meta-";
const CHECKSUMS: [&str; 5] = ["CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"];

/// The headers of the PutObject or CreateMultipartUpload of a copy, without digests.
pub(super) fn of_copy(answer: &HeaderMap, tags: &[(String, String)]) -> HeaderMap {
    let mut headers = fitted(answer);
    headers.extend(lock(answer));
    match text(answer, ENCRYPTION) {
        None => {}
        Some("AES256") => set(&mut headers, ENCRYPTION, "AES256"),
        Some(_) => {
            set(&mut headers, ENCRYPTION, "aws:kms");
            kms_key(answer).into_iter().for_each(|key| set(&mut headers, KMS_KEY, key));
        }
    }
    let tags = kept_tags(tags);
    if !tags.is_empty() {
        let pairs: Vec<String> = tags.iter().map(|(key, value)| format!("{}={}", remote::encode(key), remote::encode(value))).collect();
        set(&mut headers, "x-amz-tagging", &pairs.join("&"));
    }
    headers
}

/// The name of the key that the copy asks for, if it names one.
pub(super) fn kms_key(answer: &HeaderMap) -> Option<&str> {
    text(answer, ENCRYPTION).filter(|method| *method != "AES256").and(text(answer, KMS_KEY)).map(key_name)
}

/// The content headers and user metadata.
pub(super) fn content(answer: &HeaderMap) -> HeaderMap {
    select(answer, |name| CONTENT.contains(&name) || name.starts_with(METADATA))
}

/// Whether this store takes that much user metadata.
pub(super) fn has_room(answer: &HeaderMap) -> bool {
    metadata_bytes(&fitted(answer)) <= USER_METADATA_BYTES_MAX
}

/// The same as [`content`], but metadata that is too long as the source sent it is decoded.
fn fitted(answer: &HeaderMap) -> HeaderMap {
    let mut headers = content(answer);
    let fits_a_header = |text: &String| !text.is_ascii() && !text.contains(char::is_control) && text.trim() == text;
    if metadata_bytes(&headers) > USER_METADATA_BYTES_MAX {
        for (_, value) in headers.iter_mut().filter(|(name, _)| name.as_str().starts_with(METADATA)) {
            if let Some(text) = value.to_str().ok().and_then(decode_words).filter(fits_a_header) {
                *value = HeaderValue::from_bytes(text.as_bytes()).expect("it has no control characters");
            }
        }
    }
    headers
}

fn metadata_bytes(headers: &HeaderMap) -> usize {
    headers.iter().filter_map(|(name, value)| Some(name.as_str().strip_prefix(METADATA)?.len() + value.len())).sum()
}

/// Those of a `Tagging` document, sorted by key.
pub(super) fn tags_of(document: &Element) -> Vec<(String, String)> {
    let text = |tag: &Element, name| tag.text_of(name).unwrap_or_default().to_owned();
    let mut tags: Vec<_> =
        document.all("TagSet").flat_map(|set| set.all("Tag")).map(|tag| (text(tag, "Key"), text(tag, "Value"))).collect();
    tags.sort();
    tags
}

/// Without those that only AWS may set.
pub(super) fn kept_tags(tags: &[(String, String)]) -> Vec<(String, String)> {
    tags.iter().filter(|(key, _)| !key.starts_with("aws:")).cloned().collect()
}

/// What the source's answer shows and a copy lacks.
pub(super) fn omissions(answer: &HeaderMap, tags: &[(String, String)]) -> Vec<String> {
    let mut all = Vec::new();
    for name in answer.keys().map(HeaderName::as_str) {
        let is_kept = |algorithm: &str| algorithm == "type" || CHECKSUMS.iter().any(|kept| kept.eq_ignore_ascii_case(algorithm));
        if let Some(algorithm) = name.strip_prefix("x-amz-checksum-").filter(|algorithm| !is_kept(algorithm)) {
            all.push(format!("its {algorithm} checksum, which this store can neither check nor keep"));
        } else if name.starts_with("x-amz-object-lock-") && !LOCK.contains(&name) && !name.starts_with(EVENT_HOLD) {
            all.push(format!("its {name}, a kind of lock that this store lacks: protect it with a legal hold"));
        }
    }
    let has_bad_date = text(answer, LOCK[1]).is_some_and(|date| !date.is_empty() && remote::parse_time(date).is_none());
    let others = [
        (has_event_hold(answer), "its event hold: the copy has a legal hold instead. Before you release that, extend its retention"),
        (has_bad_date, "its retention, whose date cannot be read: set it here"),
        (
            text(answer, "x-amz-missing-meta").is_some_and(|count| count != "0"),
            "some of its metadata, which the source cannot send in headers",
        ),
        (kept_tags(tags).len() < tags.len(), "its tags that begin with `aws:`, which only AWS may set"),
    ];
    all.extend(others.into_iter().filter(|(applies, _)| *applies).map(|(_, what)| what.to_owned()));
    all
}

/// The headers of retention and legal hold. An event hold becomes a legal hold.
pub(super) fn lock(answer: &HeaderMap) -> HeaderMap {
    let [_, until, hold] = LOCK;
    let has_date = text(answer, until).and_then(remote::parse_time).is_some();
    let mut headers = select(answer, |name| LOCK.contains(&name) && (has_date || name == hold) && text(answer, name) != Some(""));
    if has_event_hold(answer) {
        set(&mut headers, hold, "ON");
    }
    headers
}

fn has_event_hold(answer: &HeaderMap) -> bool {
    text(answer, EVENT_HOLD).is_some_and(|status| !status.is_empty() && status != "OFF")
}

/// What of a lock is in force at `now_ms`: the retention's mode and end, and the legal hold.
pub(super) fn lock_in_force(answer: &HeaderMap, now_ms: u64) -> (Option<(&str, u64)>, bool) {
    let [mode, until, hold] = LOCK.map(|name| text(answer, name));
    (mode.zip(until.and_then(remote::parse_time)).filter(|(_, until_ms)| *until_ms > now_ms), hold == Some("ON") || has_event_hold(answer))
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
