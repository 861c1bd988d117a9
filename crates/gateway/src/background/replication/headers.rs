//! The request headers that carry a version's metadata to a remote. Pure.

use super::fault::SendFault;
use crate::body::digest;
use crate::encryption::headers::{AES256, BUCKET_KEY, CONTEXT, KEY_ID, KMS, METHOD};
use crate::values::lock;
use crate::values::text;
use crate::website::object_redirect;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::{HeaderMap, HeaderName, HeaderValue};
use keys::remotes::RemoteOptions;
use metadata::Lock;
use metadata::replication::Assignment;
use protocol::encryption::{DEFAULT_KEY, Form};
use protocol::{BucketId, Checksum, Record, Version};
use remote::replica::ReplicaHeader;
use std::collections::BTreeMap;

/// What a Keepstone needs to give the version the same id, time and ETag.
pub(super) fn replica(bucket: BucketId, Assignment { version, extra, .. }: &Assignment) -> ReplicaHeader {
    let id = extra.ranked_id(bucket, version.revision());
    let (modified_ms, etag) = match version {
        Version::Object(record) => (record.modified_ms, Some(record.etag.clone())),
        Version::Marker(marker) => (marker.modified_ms, None),
    };
    let (tags_rank, alias) = (extra.tags_rank(), extra.has_alias());
    ReplicaHeader { name: id.name, rank: id.rank, modified_ms, etag, tags_rank, alias, ..ReplicaHeader::default() }
}

/// Those of PutObject and CreateMultipartUpload. Owner and grants stay here.
pub(super) fn of_object(
    assignment: &Assignment,
    record: &Record,
    lock: Lock,
    is_plain: bool,
    options: &RemoteOptions,
) -> Result<HeaderMap, SendFault> {
    let (mut headers, stored) = (lock::headers(lock), &record.headers);
    let content = [
        ("content-type", &stored.content_type),
        ("content-encoding", &stored.content_encoding),
        ("content-language", &stored.content_language),
        ("content-disposition", &stored.content_disposition),
        ("cache-control", &stored.cache_control),
        ("expires", &stored.expires),
    ];
    for (name, kept) in content {
        let Some(kept) = kept else { continue };
        let kept = value(name, kept)?;
        let original = text::shown(&kept).unwrap_or(kept);
        // Stores disagree on how bytes that are not UTF-8 are signed.
        headers.insert(name, text::signed(&original).filter(|_| is_plain).unwrap_or(original));
    }
    for (name, text) in object_redirect::user_metadata(stored) {
        set(&mut headers, &format!("x-amz-meta-{name}"), text)?;
    }
    let tags: Vec<String> = record.tags.iter().map(|(key, value)| format!("{}={}", remote::encode(key), remote::encode(value))).collect();
    let mut optional = vec![
        ("x-amz-tagging", (!tags.is_empty() && !options.no_tags).then(|| tags.join("&"))),
        ("x-amz-storage-class", assignment.class.clone()),
        (object_redirect::HEADER, object_redirect::get(stored).cloned()),
    ];
    optional.extend(assignment.extra.encryption.iter().flat_map(|envelope| encryption(&envelope.form, options)));
    optional.into_iter().try_for_each(|(name, text)| text.map_or(Ok(()), |text| set(&mut headers, name, &text)))?;
    Ok(headers)
}

/// The remote encrypts anew, under the key that `options` name, or else under its own key of the same name.
fn encryption(form: &Form, options: &RemoteOptions) -> Vec<(&'static str, Option<String>)> {
    let Form::Kms { master, context, bucket_key } = form else { return vec![(METHOD, Some(AES256.into()))] };
    let json = serde_json::to_vec(&context.iter().cloned().collect::<BTreeMap<_, _>>()).expect("a map of strings is JSON");
    vec![
        (METHOD, Some(KMS.into())),
        (KEY_ID, options.kms_key(master.key_name()).or(Some(master.key_name()).filter(|name| *name != DEFAULT_KEY)).map(str::to_owned)),
        (CONTEXT, (!context.is_empty()).then(|| BASE64_STANDARD.encode(json))),
        (BUCKET_KEY, bucket_key.then(|| "true".into())),
    ]
}

/// Whether the answer to a HEAD shows the content headers and user metadata that were `sent`.
pub(super) fn has_metadata(answer: &HeaderMap, sent: &HeaderMap) -> bool {
    let is_user = |name: &&HeaderName| name.as_str().starts_with("x-amz-meta-");
    let is_content = |name: &&HeaderName| !name.as_str().starts_with("x-amz-");
    sent.keys().filter(is_content).chain(sent.keys().chain(answer.keys()).filter(is_user)).all(|name| answer.get(name) == sent.get(name))
}

/// Have the remote verify and keep `checksum`.
pub(super) fn set_checksum(headers: &mut HeaderMap, checksum: &Checksum) -> Result<(), SendFault> {
    set(headers, &format!("x-amz-checksum-{}", digest::name(checksum.kind)), &BASE64_STANDARD.encode(&checksum.value))
}

pub(super) fn set(headers: &mut HeaderMap, name: &str, text: &str) -> Result<(), SendFault> {
    headers.insert(HeaderName::try_from(name).map_err(|_| unfit(name))?, value(name, text)?);
    Ok(())
}

fn value(name: &str, text: &str) -> Result<HeaderValue, SendFault> {
    HeaderValue::from_bytes(text.as_bytes()).map_err(|_| unfit(name))
}

/// Only a browser form can store such metadata.
fn unfit(name: &str) -> SendFault {
    SendFault::Version(format!("its metadata {name:?} cannot be sent as an HTTP header; copy the object with other metadata"))
}
