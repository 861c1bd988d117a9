//! Uploads by POST form. s3s would hold the whole file, so the form is read here and goes on as the PutObject that asks for the same.
//!
//! Always holds:
//! - No byte of the file is stored before signature and policy were verified.
//! - The PutObject asks only for what the fields say. The headers of the POST are not signed, and only tell who sent it.

mod fields;
mod policy;
mod reader;
mod signature;
mod success;

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};
use http::{HeaderMap, HeaderName, HeaderValue, Method, header, request};
use http_body::Frame;
use http_body_util::StreamBody;
use percent_encoding::utf8_percent_encode;
use protocol::limits::PUT_BYTES_MAX;
use s3s::path::S3Path;
use s3s::{Body, S3Error, S3ErrorCode};

use crate::body::BodyWatch;
use crate::gate::framing::{Framing, missing_length, read_length};
use crate::gate::permitted::CONDITIONAL;
use crate::gate::query::{Query, SIGNED};
use crate::gate::refusal::Refusal;
use crate::gate::signing::Mechanism;
use crate::gate::target::{Hosts, read_target};
use crate::gate::{AdmittedRequest, Gate, parameter};
use crate::leading_slash;
use crate::request::facts::{FormMetadata, FormSigner};
use fields::{FIELD_BYTES_MAX, Fields, invalid};
use reader::Reader;
use signature::Signature;
pub(crate) use success::Success;

/// The largest file, with fields before and behind it.
const FORM_BYTES_MAX: u64 = PUT_BYTES_MAX + 2 * FIELD_BYTES_MAX as u64;
/// Headers of the POST that its PutObject keeps.
const OF_THE_SENDER: [&str; 5] = ["host", "referer", "user-agent", "x-forwarded-for", "x-forwarded-proto"];

/// A form of which only the request's head was read.
pub(crate) struct Form {
    bucket: String,
    /// What stands before the key in the path of an object.
    folder: String,
    content_type: String,
    bytes: u64,
}

/// The PutObject that a form became.
pub(crate) struct Upload {
    pub admitted: AdmittedRequest,
    pub file: Body,
    pub success: Success,
}

impl Form {
    /// `None`: the request is no POST of a body to a bucket itself, and is left to the gate.
    pub(crate) fn of(head: &request::Parts, hosts: &Hosts) -> Result<Option<Form>, Refusal> {
        if head.method != Method::POST {
            return Ok(None);
        }
        let (Ok(target), Ok(query)) = (read_target(hosts, &head.uri, &head.headers), Query::parse(head.uri.query())) else {
            return Ok(None);
        };
        let (S3Path::Bucket { bucket }, Some(content_type)) = (target.path, head.headers.get(header::CONTENT_TYPE)) else {
            return Ok(None);
        };
        if !query.iter().all(|(name, value)| parameter::is_own(name) && !value.is_empty()) {
            return Ok(None);
        }
        let content_type = content_type.to_str().unwrap_or_default().to_owned();
        if !content_type.split(';').next().is_some_and(|kind| kind.trim().eq_ignore_ascii_case("multipart/form-data")) {
            return Err(Refusal::new(S3ErrorCode::PreconditionFailed, "At least one of the pre-conditions you specified did not hold")
                .detail("Condition", "Bucket POST must be of the enclosure-type multipart/form-data"));
        }
        let mut names = head.headers.keys().map(HeaderName::as_str).chain(query.iter().map(|(name, _)| name));
        if let Some(name) = names.find(|name| belongs_in_a_field(&name.to_ascii_lowercase())) {
            let message = format!("The header {name} is not implemented for POST forms. Signature and options belong in the fields.");
            return Err(Refusal::new(S3ErrorCode::NotImplemented, message).detail("Header", name));
        }
        let bytes = read_length(&head.headers, &header::CONTENT_LENGTH)?.filter(|_| !head.headers.contains_key(header::TRANSFER_ENCODING));
        let bytes = bytes.ok_or_else(|| missing_length("Content-Length"))?;
        if bytes > FORM_BYTES_MAX {
            return Err(reader::too_large(bytes, PUT_BYTES_MAX));
        }
        let folder = if target.host_bucket.is_some() { "/".to_owned() } else { format!("/{bucket}/") };
        Ok(Some(Form { bucket: bucket.into(), folder, content_type, bytes }))
    }

    /// The framing of the whole form.
    pub(crate) fn framing(&self) -> Framing {
        Framing::Plain { length: self.bytes }
    }

    /// Read and verify the fields of `body`, and make `head` that of the PutObject. What goes wrong with the file later is told to `watch`.
    pub(crate) async fn open(
        self,
        gate: &Gate,
        behaviour: &control::settings::Behaviour,
        head: &mut request::Parts,
        body: Body,
        watch: Arc<BodyWatch>,
        is_tls: bool,
    ) -> Result<Upload, Refusal> {
        let verdict = watch.clone();
        let broke_off = move |_| verdict.failure().unwrap_or_else(|| Refusal::new(S3ErrorCode::IncompleteBody, "The form ended early."));
        let mut reader = Reader::new(body.map_err(broke_off).boxed(), &self.content_type)?;
        let mut fields = reader.fields().await?;
        let path_of = |key: &str| format!("{}{}", self.folder, utf8_percent_encode(key, SIGNED));
        let key = fields.required("key")?.to_owned();
        if key.is_empty() {
            return Err(invalid("key", "User key must have a length greater than 0."));
        }
        let mechanism = authenticate(gate, behaviour.any_region, &fields, head).await?;
        if fields.get("bucket").is_some_and(|named| named != self.bucket) {
            return Err(Refusal::new(S3ErrorCode::AccessDenied, "The bucket field does not match the bucket in the form's URL."));
        }
        fields.set("bucket", self.bucket);
        let lengths = fields.get("policy").map(|policy| policy::judge(policy, &fields, runtime::time::wall_ms())).transpose()?;
        let lengths = lengths.map_or(0..=PUT_BYTES_MAX, |lengths| *lengths.start()..=PUT_BYTES_MAX.min(*lengths.end()));
        let length_max = reader.file_bytes_max(self.bytes).await?.min(*lengths.end());

        head.method = Method::PUT;
        head.uri = path_of(&key).parse().map_err(|_| Refusal::new(S3ErrorCode::KeyTooLongError, "Your key is too long."))?;
        head.headers = put_headers(&head.headers, &fields, length_max)?;
        head.extensions.insert(FormMetadata(fields.metadata()));
        let admitted = gate.admit_form(head, mechanism, length_max)?;
        let host = head.headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
        // Anybody may claim this: it changes only the URL that they are told.
        let scheme = if is_tls || head.headers.get("x-forwarded-proto").is_some_and(|proto| proto == "https") { "https" } else { "http" };
        // The policy has judged the key as it was sent. The answer names the object, whose key may lack the leading slash.
        let stored_key = leading_slash::key::rewritten(&key).ok().flatten().filter(|_| behaviour.drop_leading_slash).unwrap_or(key);
        let location = format!("{scheme}://{host}{}", path_of(&stored_key));
        fields.set("key", stored_key);
        let success = Success::of(&fields, location);
        let frames = reader.file(lengths).map_ok(Frame::data).map_err(move |refusal| {
            watch.refuse(refusal.clone());
            S3Error::with_message(refusal.code, refusal.message)
        });
        Ok(Upload { admitted, file: Body::http_body_unsync(StreamBody::new(frames.boxed())), success })
    }
}

/// Whether a header of the POST has a meaning in HTTP that forms lack. Its `x-amz-*` headers mean nothing to S3.
fn belongs_in_a_field(name: &str) -> bool {
    matches!(name, "authorization" | "content-md5") || CONDITIONAL.contains(&name)
}

/// Verify the signature, if there is one, and name the signer in `head`.
async fn authenticate(gate: &Gate, any_region: bool, fields: &Fields, head: &mut request::Parts) -> Result<Mechanism, Refusal> {
    let stated = fields.get("x-amz-credential").filter(|_| any_region).and_then(crate::gate::signing::Scope::parse);
    let Some(signature) = Signature::of(fields, stated.map_or(gate.region.as_str(), |scope| scope.region), gate.presigned_v2)? else {
        head.extensions.insert(FormSigner { access_key: None });
        return Ok(Mechanism::Anonymous);
    };
    let identity = gate.identities.signer(signature.access_key).await;
    let identity = identity.map_err(|error| Refusal::from(error).detail("AWSAccessKeyId", signature.access_key))?;
    signature.verify(identity.secret_key())?;
    head.extensions.insert(FormSigner { access_key: Some(signature.access_key.to_owned()) });
    Ok(signature.mechanism())
}

fn put_headers(posted: &HeaderMap, fields: &Fields, length_max: u64) -> Result<HeaderMap, Refusal> {
    let mut headers = fields.headers()?;
    for (name, value) in posted.iter().filter(|(name, _)| OF_THE_SENDER.contains(&name.as_str())) {
        headers.append(name, value.clone());
    }
    headers.insert(header::CONTENT_LENGTH, HeaderValue::from(length_max));
    Ok(headers)
}
