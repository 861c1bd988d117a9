//! The headers of server-side encryption: what a request asks for, and what an answer tells.
//!
//! Always holds: no error repeats a customer's key. An empty header counts as absent.

use crate::error::details::{self, invalid_argument};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderValue, StatusCode};
use keys::object_keys::Key;
use md5::{Digest, Md5};
use protocol::encryption::{BucketEncryption, DEFAULT_KEY, Form, is_key_name};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};
use std::collections::BTreeMap;
use zeroize::Zeroizing;

pub(crate) const METHOD: &str = "x-amz-server-side-encryption";
pub(crate) const KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";
pub(crate) const CONTEXT: &str = "x-amz-server-side-encryption-context";
pub(crate) const BUCKET_KEY: &str = "x-amz-server-side-encryption-bucket-key-enabled";
/// Algorithm, key and the key's MD5, for the object that a request addresses.
pub(crate) const CUSTOMER: [&str; 3] = [
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-server-side-encryption-customer-key",
    "x-amz-server-side-encryption-customer-key-md5",
];
/// The same for the source of a copy.
pub(crate) const SOURCE_CUSTOMER: [&str; 3] = [
    "x-amz-copy-source-server-side-encryption-customer-algorithm",
    "x-amz-copy-source-server-side-encryption-customer-key",
    "x-amz-copy-source-server-side-encryption-customer-key-md5",
];

pub(crate) const AES256: &str = "AES256";
pub(crate) const KMS: &str = "aws:kms";
/// Most bytes of an encryption context, as JSON.
const CONTEXT_BYTES_MAX: usize = 2048;
/// Most bytes of a key's id, alias or ARN.
const KEY_ID_BYTES_MAX: usize = 256;

/// How a new object is to be encrypted.
pub(crate) enum Wish {
    S3,
    Kms { name: String, context: Vec<(String, String)>, bucket_key: bool },
    Customer(Key),
}

/// What the headers of a write ask for, or else the bucket's default. `None`: no encryption.
pub(crate) fn wish(headers: &HeaderMap, default: Option<&BucketEncryption>) -> S3Result<Option<Wish>> {
    let (method, key_id, context) = (text(headers, METHOD)?, text(headers, KEY_ID)?, text(headers, CONTEXT)?);
    if method.is_some() && has_any(headers, &CUSTOMER) {
        return Err(invalid(
            METHOD,
            "Server Side Encryption with Customer provided key is incompatible with the encryption method specified",
        ));
    }
    let kms = method.map(is_kms).transpose()?;
    if kms != Some(true) && (key_id.is_some() || context.is_some()) {
        return Err(invalid(
            METHOD,
            "Server Side Encryption with AWS KMS managed key requires HTTP header x-amz-server-side-encryption : aws:kms",
        ));
    }
    if let Some(key) = customer_key(headers, CUSTOMER)? {
        return Ok(Some(Wish::Customer(key)));
    }
    let (kms, key_id) = match (kms, default) {
        (Some(kms), _) => (kms, key_id),
        (None, Some(default)) => (default.kms, default.key_id.as_deref()),
        (None, None) => return Ok(None),
    };
    if !kms {
        return Ok(Some(Wish::S3));
    }
    let bucket_key = text(headers, BUCKET_KEY)?.map_or(default.is_some_and(|default| default.bucket_key), |value| value == "true");
    let context = context.map(read_context).transpose()?.unwrap_or_default();
    Ok(Some(Wish::Kms { name: key_name(key_id)?.to_owned(), context, bucket_key }))
}

/// Whether `method` is SSE-KMS rather than SSE-S3. Fails for any other.
pub(crate) fn is_kms(method: &str) -> S3Result<bool> {
    match method {
        AES256 => Ok(false),
        KMS => Ok(true),
        "aws:kms:dsse" | "aws:fsx" => Err(s3_error!(NotImplemented, "{METHOD}: {method} is not implemented. Use {AES256} or {KMS}.")),
        _ => Err(invalid_argument(METHOD, method, "The encryption method specified is not supported")),
    }
}

/// Whether the request has one of the headers `names`.
pub(crate) fn has_any(headers: &HeaderMap, names: &[&str]) -> bool {
    names.iter().any(|name| headers.get(*name).is_some_and(|value| !value.is_empty()))
}

/// The key in the headers `names`: [`CUSTOMER`] or [`SOURCE_CUSTOMER`]. Fails unless all three agree or all are absent.
pub(crate) fn customer_key(headers: &HeaderMap, names: [&str; 3]) -> S3Result<Option<Key>> {
    let lacks = |what: &str| {
        invalid(METHOD, &format!("Requests specifying Server Side Encryption with Customer provided keys must provide {what}."))
    };
    let (key, md5) = match (text(headers, names[0])?, text(headers, names[1])?, text(headers, names[2])?) {
        (None, None, None) => return Ok(None),
        (None, _, _) => return Err(lacks("a valid encryption algorithm")),
        (_, None, _) => return Err(lacks("an appropriate secret key")),
        (Some(AES256), Some(key), Some(md5)) => (key, md5),
        (Some(AES256), _, None) => return Err(lacks("the client calculated MD5 of the secret key")),
        (Some(_), _, _) => {
            return Err(s3_error!(
                InvalidEncryptionAlgorithmError,
                "The Encryption request you specified is not valid. Supported value: AES256."
            ));
        }
    };
    let bytes = Zeroizing::new(STANDARD.decode(key).unwrap_or_default());
    let key = Key::of(&bytes).ok_or_else(|| invalid(METHOD, "The secret key was invalid for the specified algorithm."))?;
    if STANDARD.encode(Md5::digest(&bytes[..])) != md5 {
        return Err(invalid(METHOD, "The calculated MD5 hash of the key did not match the hash that was provided."));
    }
    Ok(Some(key))
}

/// The name in `NAME`, `alias/NAME`, `arn:aws:kms:REGION:ACCOUNT:key/NAME` or `...:alias/NAME`. Without an id, that of the default key.
pub(crate) fn key_name(id: Option<&str>) -> S3Result<&str> {
    let Some(id) = id else { return Ok(DEFAULT_KEY) };
    let resource = id.strip_prefix("arn:aws:kms:").and_then(|rest| rest.splitn(3, ':').nth(2)).unwrap_or(id);
    match resource.strip_prefix("alias/").or_else(|| resource.strip_prefix("key/")).unwrap_or(resource) {
        _ if id.len() > KEY_ID_BYTES_MAX => Err(invalid(KEY_ID, &format!("A key id has at most {KEY_ID_BYTES_MAX} bytes."))),
        "aws/s3" => Ok(DEFAULT_KEY),
        name if is_key_name(name) => Ok(name),
        _ => Err(no_such_key(id)),
    }
}

/// 400 for a key that the key ring does not have.
pub(crate) fn no_such_key(id: &str) -> S3Error {
    let message = format!("Invalid keyId '{}'. The operator creates keys with `keepstone encryption-key create`.", id.escape_debug());
    let mut error = S3Error::with_message(S3ErrorCode::Custom("KMS.NotFoundException".into()), message);
    error.set_status_code(StatusCode::BAD_REQUEST);
    error
}

/// What the answer to `request` tells of an object of `form`.
pub(crate) fn told(form: &Form, request: &HeaderMap, region: &str) -> HeaderMap {
    let echo = |name: &'static str| Some((name, request.get(name).filter(|value| !value.is_empty())?.clone()));
    let fixed = |name: &'static str, value| Some((name, HeaderValue::from_static(value)));
    let told = match form {
        Form::S3 { .. } => vec![fixed(METHOD, AES256)],
        Form::Kms { master, bucket_key, .. } => {
            // The key ring belongs to the store, which is shown as its first account.
            let arn = HeaderValue::try_from(format!("arn:aws:kms:{region}:000000000001:key/{}", master.key_name())).ok();
            vec![fixed(METHOD, KMS), arn.map(|arn| (KEY_ID, arn)), echo(CONTEXT), fixed(BUCKET_KEY, "true").filter(|_| *bucket_key)]
        }
        Form::Customer => vec![fixed(CUSTOMER[0], AES256), echo(CUSTOMER[2])],
    };
    told.into_iter().flatten().map(|(name, value)| (http::HeaderName::from_static(name), value)).collect()
}

fn read_context(encoded: &str) -> S3Result<Vec<(String, String)>> {
    let json = STANDARD.decode(encoded).ok().filter(|json| json.len() <= CONTEXT_BYTES_MAX);
    match json.and_then(|json| serde_json::from_slice::<BTreeMap<String, String>>(&json).ok()) {
        Some(pairs) => Ok(pairs.into_iter().collect()),
        None => {
            Err(invalid(CONTEXT, &format!("The context must be base64 of a JSON object of strings, of at most {CONTEXT_BYTES_MAX} bytes.")))
        }
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> S3Result<Option<&'a str>> {
    let value = headers.get(name).filter(|value| !value.is_empty());
    value.map(|value| value.to_str().map_err(|_| invalid(name, "The header is not ASCII."))).transpose()
}

/// 400 that names the header, but not its value.
pub(crate) fn invalid(name: &str, message: &str) -> S3Error {
    details::with(S3Error::with_message(S3ErrorCode::InvalidArgument, message.to_owned()), &[("ArgumentName", name)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_named_by_name_alias_or_arn() {
        for id in ["pay", "alias/pay", "arn:aws:kms:us-east-1:000000000001:key/pay", "arn:aws:kms:r:1:alias/pay"] {
            assert_eq!(key_name(Some(id)).unwrap(), "pay");
        }
        assert_eq!([None, Some("alias/aws/s3")].map(|id| key_name(id).unwrap()), ["s3", "s3"]);
        for id in ["a b", "alias/", "arn:aws:s3:::pay", &"x".repeat(300)] {
            assert!(key_name(Some(id)).is_err(), "{id}");
        }
    }
}
