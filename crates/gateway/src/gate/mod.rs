//! The gate: identifies a request's operation or refuses it, before s3s sees the request and before its body is read.
//!
//! A store that ignores what it does not implement can do harm: a PUT with an unknown subresource would overwrite the object. So each
//! operation has a *row* in a table, which lists its parameters and headers, and the gate checks the request against it.
//!
//! The library s3s reads some values differently from S3, but a signed value cannot change before s3s has verified it. The gate therefore
//! collects such changes in a *restatement*, which `http/dispatch.rs` applies afterwards.
//!
//! Always holds: a header or parameter to which S3 gives a meaning for the operation is honoured, or the request is refused. The rest is
//! ignored, as in S3, but must still be signed. See `meaning.rs` and `parameter.rs`, and `minio.rs` for MinIO's extensions.

pub(crate) mod absent;
pub(crate) mod canonical;
mod carried;
pub(crate) mod control;
pub(crate) mod coverage;
mod encryption;
pub(crate) mod folding;
pub mod framing;
mod meaning;
mod minio;
pub mod operation;
pub(crate) mod parameter;
pub mod permitted;
pub mod query;
pub mod refusal;
mod resigning;
pub mod restated;
pub mod signing;
pub mod target;

use std::borrow::Cow;
use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue, Method, Uri, header, request};
use percent_encoding::{CONTROLS, utf8_percent_encode};
use protocol::limits::{PART_NUMBER_MAX, USER_METADATA_BYTES_MAX};
use s3s::S3ErrorCode;
use s3s::dto::Range;
use s3s::path::S3Path;

use crate::auth::identity::Identities;
use crate::values::text;
use absent::AbsentConfiguration;
use carried::CarriedHeaders;
use coverage::SignatureCoverage;
use folding::Folding;
use framing::{Framing, read_framing};
use meaning::Meaning;
use operation::{Content, Level, Operation, Row, find_row};
use parameter::is_amazon;
use permitted::{CONDITIONAL, OBJECT_ATTRIBUTES, Spelling};
use query::Query;
use refusal::Refusal;
use restated::Restatement;
use signing::{Mechanism, PresignedClaim, SignedRequest, find_mechanism};
use target::{Hosts, read_target};

/// Most bytes of a request's path and query.
const URI_BYTES_MAX: usize = 16 << 10;
/// Most bytes of all headers, names and values.
const HEADER_BYTES_MAX: usize = 32 << 10;

/// Parameters whose value is a number.
const NUMERIC_PARAMETERS: [&str; 5] = ["max-buckets", "max-keys", "max-parts", "max-uploads", "part-number-marker"];

/// The rules of one gateway.
#[derive(Clone, Debug)]
pub struct Gate {
    /// Resolves access keys to their secrets and callers.
    pub identities: Identities,
    /// The region that signatures are expected to name.
    pub region: String,
    /// Tells whether a request's `Host` names a bucket.
    pub hosts: Hosts,
    /// Whether URLs that are presigned with signature version 2 are accepted.
    pub presigned_v2: bool,
}

/// A request that passed the gate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AdmittedRequest {
    /// The S3 operation that it asks for.
    pub operation: Operation,
    /// How its body is encoded, and the length that it announces.
    pub framing: Framing,
    /// How it is signed. Passing the gate does not verify the signature.
    pub mechanism: Mechanism,
    /// The service, bucket or object that it addresses.
    pub path: Arc<S3Path>,
    /// What is to be changed once the signature that covers it is verified.
    pub restated: Arc<Restatement>,
    /// A version 2 signature, still to be verified with the secret of its access key. s3s verifies the other kinds.
    claim: Option<PresignedClaim>,
    /// The same signature, if it also covers these headers of the query, which have no effect.
    with_idle: Option<Box<(PresignedClaim, HeaderMap)>>,
    /// s3s may refuse its signature although it is valid, unless [`Gate::resign`] has seen it first.
    pub(crate) may_need_resigning: bool,
}

impl Gate {
    /// Check a request at `now_ms` by our clock. Moves headers out of a presigned query into `head`. Also normalises the signature,
    /// non-UTF-8 values and repeated parameters, so that s3s sees what was signed. An anonymous request loses its ignored headers.
    ///
    /// `now_ms` counts from the Unix epoch. A refusal is the S3 error for the client, and `head` may be partly changed then. Path and query
    /// may have 16 KiB together, and the headers 32 KiB.
    pub fn admit(&self, head: &mut request::Parts, now_ms: u64) -> Result<AdmittedRequest, Refusal> {
        self.admit_with(head, now_ms, false)
    }

    /// With `any_region`, the signature may be for a region other than ours.
    pub(crate) fn admit_with(&self, head: &mut request::Parts, now_ms: u64, any_region: bool) -> Result<AdmittedRequest, Refusal> {
        check_head(head)?;
        let mut original_values = take_signed_texts(&mut head.headers);
        let query = Query::parse(head.uri.query())?;
        let mechanism = find_mechanism(&head.headers, &query, self.presigned_v2)?;
        check_form_type(head, &query, mechanism)?;
        let target = read_target(&self.hosts, &head.uri, &head.headers)?;
        minio::check_query(&head.method, Level::of(&target.path), &query, mechanism)?;

        // Find the operation. A copy differs from an upload only by one header, which a presigned URL may carry in its query.
        let is_copy_source = |name: &str| carried::is_presigned_header(mechanism, name) && name.eq_ignore_ascii_case("x-amz-copy-source");
        let copies = head.headers.contains_key("x-amz-copy-source") || query.iter().any(|(name, _)| is_copy_source(name));
        let is_signature_or_header = |name: &str| mechanism.is_parameter(name) || carried::is_presigned_header(mechanism, name);
        let mut restated = Restatement::default();
        let mut effective_query = Cow::Borrowed(&query);
        // These reads have no row. Each runs as another read of the same bucket or version, whose answer is replaced.
        if let Some(absent) = AbsentConfiguration::of(&head.method, Level::of(&target.path), &query).filter(|_| !control::is_call(head)) {
            let (own, other) = absent.selectors();
            effective_query.to_mut().rename(own, other);
            restated.read_absent(absent);
        }
        let (row, target) = if control::is_call(head) {
            control::read_call(head)?
        } else {
            (find_row(&head.method, Level::of(&target.path), &effective_query, copies, is_signature_or_header)?, target)
        };
        check_parameters(row, &effective_query, mechanism, &mut restated)?;
        if mechanism == Mechanism::QueryV2 && !row.presigned_v2 {
            return Err(Refusal::new(
                S3ErrorCode::InvalidRequest,
                format!("Signature version 2 does not sign all parameters of {}. Please use AWS4-HMAC-SHA256.", row.operation.name()),
            ));
        }

        // Check the signature's form, scope and date. `carried` are headers from the query that take effect, and `idle` those that do not.
        let CarriedHeaders { meant: carried, idle } = CarriedHeaders::read(row, mechanism, &query, &head.headers)?;
        let mut has_odd_region = false;
        let mut check_signing = |head: &request::Parts, headers: &HeaderMap| {
            let raw_path = head.uri.path();
            let host_bucket = target.host_bucket.as_deref();
            let signed = SignedRequest { method: &head.method, raw_path, host_bucket, headers, query: &query };
            let guessed = SignatureCoverage::of(mechanism, headers, &query).guessed_region(row.operation, any_region);
            // Signatures of chunks build on that of the head, so it cannot be replaced. Their client is told our region.
            let guessed = guessed.filter(|region| !coverage::is_odd(region) || !has_signed_chunks(headers));
            has_odd_region = guessed.is_some_and(coverage::is_odd);
            signing::check(mechanism, &signed, guessed.unwrap_or(&self.region), now_ms)
        };
        // Version 4 signs the query, and lists the headers that were sent. Version 2 signs what the query carries as headers.
        let mut claim = if mechanism == Mechanism::QueryV2 { None } else { check_signing(head, &head.headers)? };
        if !carried.is_empty() {
            for name in carried.keys() {
                original_values.remove(name);
                if mechanism == Mechanism::QueryV4 && carried::looks_unsigned(name, &query) {
                    restated.query_header(name);
                }
            }
            head.headers.extend(carried);
            // Check again, or the query would be a way around the limits on headers.
            check_head(head)?;
            check_form_type(head, &query, mechanism)?;
        }
        if mechanism == Mechanism::QueryV2 {
            claim = check_signing(head, &head.headers)?;
        }
        // A version 2 signature does not list its headers. It may or may not cover the idle ones, so keep a claim for each case.
        let mut with_idle = None;
        if !idle.is_empty() {
            idle.keys().for_each(|name| restated.header(name, None));
            let mut all = head.headers.clone();
            all.extend(idle.clone());
            with_idle = check_signing(head, &all)?.map(|claim| Box::new((claim, idle)));
        }
        // Proxies drop some headers that the client has signed. s3s needs them back to verify the signature.
        let dropped = SignatureCoverage::of(mechanism, &head.headers, &query).dropped_headers(&head.headers);
        let is_signed_as_empty = dropped.contains_key(header::CONTENT_LENGTH);
        if is_signed_as_empty && !head.headers.contains_key(header::TRANSFER_ENCODING) {
            head.headers.insert(header::CONTENT_LENGTH, HeaderValue::from(0));
        }
        // Check the headers. Those that S3 ignores for this operation are hidden first, so that their values cause no refusal.
        let effective_headers = hide_ignored(row, mechanism, &mut head.headers, &mut restated);
        check_headers(row, &effective_headers, &mut restated)?;
        minio::check_headers(row, &effective_headers)?;
        if let Some(source) = self.hosts.source_of_url(&effective_headers).filter(|_| row.copies) {
            restated.header(&HeaderName::from_static("x-amz-copy-source"), Some(source));
        }
        restated.keep_conditions(&effective_headers);
        if row.metadata {
            restated.keep_texts(&effective_headers, &original_values);
        }
        if has_useless_range(row, &effective_headers) {
            restated.header(&header::RANGE, None);
        }
        let framing = match read_framing(&effective_headers, row.operation, row.content, mechanism)? {
            Framing::Form { .. } if is_signed_as_empty => Framing::Form { length_max: 0 },
            framing => framing,
        };
        head.headers.extend(dropped);
        // `Form` stands for any body whose length has only an upper bound, such as one in HTTP chunks.
        let is_unsized = matches!(framing, Framing::Form { .. });
        restated.drops_body = row.content == Content::Nothing && (is_unsized || framing.length() > 0);
        if has_form_type(head) {
            if restated.drops_body && !is_unsized {
                return Err(misplaced_form());
            }
            restated.keep_form_type(&mut head.headers);
        }
        if mechanism == Mechanism::HeaderV4 {
            signing::restate(&mut head.headers);
            if matches!(framing, Framing::Chunked { trailer: None, .. }) && payload_has_trailers(&head.headers) {
                // s3s demands this header before it decodes such chunks. It reads the value only in its second pass.
                let name = HeaderName::from_static("x-amz-trailer");
                restated.header(&name, None);
                head.headers.insert(name, HeaderValue::from_static("none"));
            }
        }
        if let Some(query) = head.uri.query().and_then(query::in_signed_order) {
            head.uri = with_query(&head.uri, &query)?;
        }
        let is_version_4 = matches!(mechanism, Mechanism::HeaderV4 | Mechanism::QueryV4);
        let has_disputed_space = is_version_4 && !has_signed_chunks(&head.headers) && Folding::candidates(&head.headers).len() > 1;
        let may_need_resigning = has_odd_region || has_disputed_space;
        let path = Arc::new(target.path);
        let restated = Arc::new(restated);
        Ok(AdmittedRequest { operation: row.operation, framing, mechanism, path, restated, claim, with_idle, may_need_resigning })
    }

    /// Check the PutObject that a verified form became. Its file has at most `length_max` bytes.
    pub(crate) fn admit_form(&self, head: &mut request::Parts, mechanism: Mechanism, length_max: u64) -> Result<AdmittedRequest, Refusal> {
        let path = Arc::new(read_target(&self.hosts, &head.uri, &head.headers)?.path);
        check_head(head)?;
        let row = find_row(&Method::PUT, Level::Object, &Query::default(), false, |_| false)?;
        let mut restated = Restatement::default();
        let effective_headers = hide_ignored(row, mechanism, &mut head.headers, &mut restated);
        check_headers(row, &effective_headers, &mut restated)?;
        restated.keep_conditions(&effective_headers);
        restated.keep_texts(&effective_headers, &HeaderMap::new());
        let framing = Framing::Form { length_max };
        let restated = Arc::new(restated);
        Ok(AdmittedRequest {
            operation: row.operation,
            framing,
            mechanism,
            path,
            restated,
            claim: None,
            with_idle: None,
            may_need_resigning: false,
        })
    }

    /// Verify the signature of `admitted` if it is of version 2, and refuse an unknown key or a mismatch. Any other request passes
    /// unverified: s3s verifies version 4.
    pub async fn verify(&self, admitted: &AdmittedRequest) -> Result<(), Refusal> {
        self.verified_headers(admitted).await.map(drop)
    }

    /// The same. Returns the headers that the signature covers beyond those of the request, which s3s needs to verify it again.
    pub(crate) async fn verified_headers(&self, admitted: &AdmittedRequest) -> Result<HeaderMap, Refusal> {
        let Some(claim) = &admitted.claim else { return Ok(HeaderMap::new()) };
        match self.identities.signer(&claim.access_key).await {
            Ok(identity) => match admitted.with_idle.as_deref() {
                Some((wider, idle)) if wider.verify(&identity).is_ok() => Ok(idle.clone()),
                _ => claim.verify(&identity).map(|()| HeaderMap::new()),
            },
            Err(error) if error.code() == &S3ErrorCode::InvalidAccessKeyId => Err(signing::unknown_access_key(&claim.access_key)),
            Err(error) => Err(Refusal::new(error.code().clone(), error.message().unwrap_or_default())),
        }
    }
}

fn has_signed_chunks(headers: &HeaderMap) -> bool {
    headers.get("x-amz-content-sha256").is_some_and(|payload| payload.as_bytes().starts_with(b"STREAMING-AWS4-"))
}

fn payload_has_trailers(headers: &HeaderMap) -> bool {
    headers.get("x-amz-content-sha256").is_some_and(|payload| payload.as_bytes().ends_with(b"-TRAILER"))
}

fn with_query(uri: &Uri, query: &str) -> Result<Uri, Refusal> {
    let invalid = || Refusal::new(S3ErrorCode::InvalidURI, "The query cannot be read.");
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(format!("{}?{query}", uri.path()).parse().map_err(|_| invalid())?);
    Uri::from_parts(parts).map_err(|_| invalid())
}

/// Replace non-UTF-8 values by the form that the client signed. Returns the originals.
fn take_signed_texts(headers: &mut HeaderMap) -> HeaderMap {
    let mut original_values = HeaderMap::new();
    for (name, value) in headers.iter_mut() {
        if let Some(signed) = text::signed(value) {
            original_values.append(name, std::mem::replace(value, signed));
        }
    }
    original_values
}

/// Checks that apply whatever the sender.
fn check_head(head: &request::Parts) -> Result<(), Refusal> {
    if head.uri.path_and_query().is_some_and(|path| path.as_str().len() > URI_BYTES_MAX) {
        return Err(Refusal::new(S3ErrorCode::InvalidURI, format!("The path and query have more than {URI_BYTES_MAX} bytes.")));
    }
    let header_bytes: usize = head.headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
    if header_bytes > HEADER_BYTES_MAX {
        return Err(Refusal::new(
            S3ErrorCode::RequestHeaderSectionTooLarge,
            format!("The headers have more than {HEADER_BYTES_MAX} bytes."),
        ));
    }
    Ok(())
}

/// s3s buffers a whole form before it authenticates the sender. In a multipart upload that type is the object's, and is hidden from s3s.
fn check_form_type(head: &request::Parts, query: &Query, mechanism: Mechanism) -> Result<(), Refusal> {
    if !has_form_type(head) {
        Ok(())
    } else if !query.has("uploads") && !query.has("uploadId") {
        Err(misplaced_form())
    } else if mechanism == Mechanism::QueryV2 {
        Err(Refusal::new(S3ErrorCode::NotImplemented, "This Content-Type needs signature version 4. Please use AWS4-HMAC-SHA256."))
    } else {
        Ok(())
    }
}

fn has_form_type(head: &request::Parts) -> bool {
    const FORM: &[u8] = b"multipart/form-data";
    let is_form = |value: &HeaderValue| value.as_bytes().to_ascii_lowercase().windows(FORM.len()).any(|window| window == FORM);
    head.method == Method::POST && head.headers.get_all(header::CONTENT_TYPE).iter().any(is_form)
}

fn misplaced_form() -> Refusal {
    Refusal::new(S3ErrorCode::NotImplemented, "A form is implemented only as POST to a bucket, without a subresource.")
}

/// Refuse query parameters that are unsupported or invalid, and note in `restated` those that s3s would misread.
fn check_parameters(row: &Row, query: &Query, mechanism: Mechanism, restated: &mut Restatement) -> Result<(), Refusal> {
    for (name, value) in query.iter() {
        if name == "partNumber" && value.parse::<i32>().is_err() {
            let message = format!("Part number must be an integer between 1 and {PART_NUMBER_MAX}, inclusive");
            return Err(invalid_argument(name, value, message));
        }
        if mechanism.is_parameter(name) || carried::is_header(row, mechanism, name, value) || row.selectors.contains(&name) {
            continue;
        }
        let Some((_, rule)) = row.parameters.iter().find(|(permitted, _)| *permitted == name) else {
            if is_ignored_parameter(row, name, value) {
                continue;
            }
            return Err(Refusal::parameter_not_implemented(name));
        };
        if mechanism == Mechanism::QueryV2 && !signing::is_signed_by_version_2(name) {
            let message = format!("Signature version 2 does not sign the parameter {name}. Leave it out, or use AWS4-HMAC-SHA256.");
            return Err(Refusal::new(S3ErrorCode::InvalidRequest, message).detail("ArgumentName", name));
        }
        restated.answer(name, value)?;
        match rule.spelling(value) {
            // s3s takes a number that is not there for a wrong one.
            _ if value.is_empty() && NUMERIC_PARAMETERS.contains(&name) => restated.parameter(name, None),
            _ if value.parse::<i32>().is_err() && NUMERIC_PARAMETERS.contains(&name) => {
                let message = format!("Provided {name} not an integer or within integer range");
                return Err(invalid_argument(name, value, message));
            }
            _ if value.is_empty() && (row.operation, name) == (Operation::ListBuckets, "continuation-token") => {
                restated.parameter(name, None)
            }
            Some(Spelling::Same) => {}
            Some(Spelling::Of(known)) => restated.parameter(name, Some(known)),
            // It asks for nothing.
            None if value.is_empty() => restated.parameter(name, None),
            None => {
                return Err(invalid_argument(name, value, format!("The query parameter {name} has an invalid value.")));
            }
        }
    }
    Ok(())
}

/// Whether S3 ignores a parameter that the row does not list.
fn is_ignored_parameter(row: &Row, name: &str, value: &str) -> bool {
    match name {
        // These two select ListDirectoryBuckets and GetPart.
        "x-id" => value != "ListDirectoryBuckets",
        "part" if row.operation == Operation::ListParts => false,
        _ if is_amazon(name) => matches!(Meaning::of(row, &name.to_ascii_lowercase()), Meaning::Ignored),
        // Without a value it may be a subresource that is newer than this release. Only a read can then do no harm.
        _ if parameter::is_own(name) => row.is_read() || !value.is_empty(),
        _ => !parameter::is_subresource(name),
    }
}

fn invalid_argument(name: &str, value: &str, message: String) -> Refusal {
    Refusal::new(S3ErrorCode::InvalidArgument, message).detail("ArgumentName", name).detail("ArgumentValue", value)
}

/// The headers without those that S3 ignores here. Where a signature covers them, they stay in `headers` until it is verified.
fn hide_ignored<'a>(row: &Row, mechanism: Mechanism, headers: &'a mut HeaderMap, restated: &mut Restatement) -> Cow<'a, HeaderMap> {
    let is_chunked = headers.get("x-amz-content-sha256").is_some_and(|payload| payload.as_bytes().starts_with(b"STREAMING-"));
    let changes_replica =
        row.operation == Operation::PutObjectTagging && headers.get(remote::replica::HEADER).is_some_and(|text| !text.is_empty());
    let is_ignored = |name: &str| match name {
        "x-amz-decoded-content-length" | "x-amz-trailer" if is_chunked => false,
        _ if changes_replica && permitted::LOCK.iter().any(|(lock, _)| *lock == name) => false,
        _ => (is_amazon(name) || CONDITIONAL.contains(&name)) && matches!(Meaning::of(row, name), Meaning::Ignored),
    };
    let ignored: Vec<HeaderName> = headers.keys().filter(|name| is_ignored(name.as_str())).cloned().collect();
    if matches!(mechanism, Mechanism::Anonymous | Mechanism::FormV4 | Mechanism::FormV2) {
        for name in ignored {
            headers.remove(name);
        }
        return Cow::Borrowed(headers);
    }
    let mut effective_headers = Cow::Borrowed(&*headers);
    for name in ignored {
        restated.header(&name, None);
        effective_headers.to_mut().remove(name);
    }
    effective_headers
}

/// Refuse headers that are unsupported, invalid or too large, and note in `restated` those that s3s would misread.
fn check_headers(row: &Row, headers: &HeaderMap, restated: &mut Restatement) -> Result<(), Refusal> {
    let mut metadata_bytes = 0;
    for name in headers.keys() {
        let text = name.as_str();
        if !text.starts_with("x-amz-") {
            if CONDITIONAL.contains(&text) && !row.conditions.contains(&text) {
                return Err(Refusal::header_not_implemented(text));
            }
            continue;
        }
        let mut values = headers.get_all(name).iter();
        let value = values.next().expect("every name has a value");
        let value = std::str::from_utf8(value.as_bytes())
            .map_err(|_| Refusal::new(S3ErrorCode::InvalidArgument, format!("The header {text} is not UTF-8.")))?;
        if let Some(key) = text.strip_prefix("x-amz-meta-") {
            if key.is_empty() {
                return Err(Refusal::header_not_implemented(text));
            }
            // Several lines are one list.
            metadata_bytes += key.len() + value.len() + values.map(|value| value.len() + 1).sum::<usize>();
            continue;
        }
        if values.next().is_some() && text != OBJECT_ATTRIBUTES.0 {
            return Err(Refusal::new(S3ErrorCode::InvalidArgument, format!("The header {text} occurs more than once.")));
        }
        if text == "x-amz-copy-source" && !value.is_ascii() {
            // Not every client escapes it, and s3s reads ASCII alone.
            let escaped = utf8_percent_encode(value, CONTROLS).to_string();
            restated.header(name, HeaderValue::try_from(escaped).ok());
        }
        let spelling = match Meaning::of(row, text) {
            Meaning::Honoured(rule) => rule.spelling(value),
            Meaning::Lacking => None,
            Meaning::Ignored => continue,
        };
        match spelling {
            Some(Spelling::Same) => {}
            Some(Spelling::Of(known)) => restated.header(name, Some(HeaderValue::from_static(known))),
            // It asks for nothing, and s3s does not see it.
            None if value.is_empty() => {}
            None => return Err(meaning::refusal_of_value(text, value)),
        }
    }
    if metadata_bytes > USER_METADATA_BYTES_MAX {
        return Err(Refusal::new(S3ErrorCode::MetadataTooLarge, "Your metadata headers exceed the maximum allowed metadata size.")
            .detail("Size", metadata_bytes.to_string())
            .detail("MaxSizeAllowed", USER_METADATA_BYTES_MAX.to_string()));
    }
    Ok(())
}

/// S3 serves the whole object for several ranges and for garbage; s3s would answer 400.
fn has_useless_range(row: &Row, headers: &HeaderMap) -> bool {
    if !matches!(row.operation, Operation::GetObject | Operation::HeadObject) || !headers.contains_key(header::RANGE) {
        return false;
    }
    let mut values = headers.get_all(header::RANGE).iter();
    let range = values.next().and_then(|value| value.to_str().ok());
    // s3s takes a suffix without digits for one of no bytes.
    let range = range.filter(|value| !value.ends_with("=-")).and_then(|value| Range::parse(value).ok());
    range.is_none() || values.next().is_some()
}

#[cfg(test)]
mod tests;
