//! Headers that a query carries. Presigners move them there, so that the holder of a link need not send them.
//!
//! Always holds: a parameter that stands for a header of its operation becomes that header, or the request is refused. In a signed
//! request it does so only if the signature covers it. The one exception is a checksum that was computed before the body existed.

use http::{HeaderMap, HeaderName, HeaderValue, header};
use s3s::S3ErrorCode;

use super::meaning::Meaning;
use super::operation::{Content, Operation, Row};
use super::parameter::is_amazon;
use super::permitted::CONDITIONAL;
use super::query::Query;
use super::refusal::Refusal;
use super::restated::TEXTS;
use super::signing::Mechanism;

/// The checksums of an empty body, by the header that states them.
const OF_NO_BODY: [(&str, &str); 11] = [
    ("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg=="),
    ("x-amz-checksum-crc32", "AAAAAA=="),
    ("x-amz-checksum-crc32c", "AAAAAA=="),
    ("x-amz-checksum-crc64nvme", "AAAAAAAAAAA="),
    ("x-amz-checksum-md5", "1B2M2Y8AsgTpgAmY7PhCfg=="),
    ("x-amz-checksum-sha1", "2jmj7l5rSw0yVb/vlWAYkK/YBwk="),
    ("x-amz-checksum-sha256", "47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU="),
    ("x-amz-checksum-sha512", "z4PhNX7vuL3xVChQ1m2AB9Yg5AULVxXcg/SpIdNs6c5H0NE8XYXysP+DGNKHfuwvY7kxvUdBeoGlODJ6+SfaPg=="),
    ("x-amz-checksum-xxhash128", "maoG0wFHmNhgAcMkRo1Jfw=="),
    ("x-amz-checksum-xxhash3", "LQaABTjTlMI="),
    ("x-amz-checksum-xxhash64", "70bbN1HY6Zk="),
];

/// Whether `name` is a header in a presigned query, whatever the operation. Elsewhere S3 takes `x-amz-*` for no header.
pub(super) fn is_presigned_header(mechanism: Mechanism, name: &str) -> bool {
    match mechanism {
        Mechanism::QueryV4 => is_amazon(name) && !mechanism.is_parameter(name),
        Mechanism::QueryV2 => is_signed_by_version_2(name),
        _ => false,
    }
}

/// Whether a parameter stands for a header of the operation.
pub(super) fn is_header(row: &Row, mechanism: Mechanism, name: &str, value: &str) -> bool {
    if is_presigned_header(mechanism, name) {
        return true;
    }
    let reads_bytes = matches!(row.operation, Operation::GetObject | Operation::HeadObject);
    match name.to_ascii_lowercase().as_str() {
        _ if mechanism.is_parameter(name) => false,
        "content-md5" | "content-length" => row.content != Content::Nothing,
        // Any other value is the client's own, and would be ignored as a header too.
        "range" => reads_bytes && value.starts_with("bytes="),
        "if-range" => reads_bytes,
        name if CONDITIONAL.contains(&name) => !matches!(Meaning::of(row, name), Meaning::Ignored),
        name => row.metadata && TEXTS.iter().any(|text| text == name),
    }
}

/// The headers of a query.
#[derive(Default)]
pub(super) struct CarriedHeaders {
    /// To be added to those that were sent. One that is stored with an object replaces what was sent: HTTP clients add a `Content-Type`
    /// of their own. If the replaced one was signed, the signature fails.
    pub meant: HeaderMap,
    /// Of version 2: those that have no effect. Its signature may cover all of them, or none.
    pub idle: HeaderMap,
}

impl CarriedHeaders {
    /// Refuses a header that version 2 does not sign, or that contradicts one that was `sent`.
    pub(super) fn read(row: &Row, mechanism: Mechanism, query: &Query, sent: &HeaderMap) -> Result<CarriedHeaders, Refusal> {
        let mut carried = CarriedHeaders::default();
        for (name, value) in query.iter().filter(|(name, value)| is_header(row, mechanism, name, value)) {
            let (Ok(header), Ok(text)) = (HeaderName::from_bytes(name.as_bytes()), HeaderValue::from_bytes(value.as_bytes())) else {
                return Err(Refusal::parameter_not_implemented(name));
            };
            let (is_sent, is_early) = (sent.contains_key(&header), is_of_no_body(name, value));
            if sent.get_all(&header).iter().eq([&text]) || (is_early && is_sent) {
                continue;
            }
            if mechanism == Mechanism::QueryV2 {
                check_version_2(name, is_sent)?;
                if is_early || (is_amazon(name) && matches!(Meaning::of(row, header.as_str()), Meaning::Ignored)) {
                    carried.idle.append(header, text);
                    continue;
                }
            } else if is_early && !is_listed_as_signed(name, query) {
                continue;
            }
            // The length is HTTP's: only the header frames the body.
            let differs = header == header::CONTENT_LENGTH || (is_sent && !TEXTS.contains(&header));
            if differs || carried.meant.insert(header, text).is_some() {
                let message = format!("The parameter {name} occurs more than once, or differs from the header of that name.");
                return Err(Refusal::new(S3ErrorCode::InvalidArgument, message).detail("ArgumentName", name));
            }
        }
        Ok(carried)
    }
}

/// Whether s3s would refuse the header `name` that a query of version 4 carries. It does not know that the signature covers it there.
/// It makes an exception for the hash of the payload, which it needs in order to verify the body.
pub(super) fn looks_unsigned(name: &HeaderName, query: &Query) -> bool {
    let name = name.as_str();
    is_amazon(name) && name != "x-amz-content-sha256" && !is_listed_as_signed(name, query)
}

fn is_listed_as_signed(name: &str, query: &Query) -> bool {
    query.get("X-Amz-SignedHeaders").unwrap_or_default().split(';').any(|signed| signed.eq_ignore_ascii_case(name))
}

fn check_version_2(name: &str, is_sent: bool) -> Result<(), Refusal> {
    if !is_signed_by_version_2(name) {
        let message = format!("Signature version 2 does not sign {name} in a query. Send it as a header, or use AWS4-HMAC-SHA256.");
        return Err(Refusal::new(S3ErrorCode::InvalidRequest, message).detail("ArgumentName", name));
    }
    if is_sent {
        let message = format!("The URL was signed with the header {name}: leave that header out, or send the value given in the URL.");
        return Err(Refusal::new(S3ErrorCode::SignatureDoesNotMatch, message));
    }
    Ok(())
}

/// Version 2 signs no such parameter, but the header of its name. So the parameter becomes that header before the signature is verified.
fn is_signed_by_version_2(name: &str) -> bool {
    is_amazon(name) || ["content-type", "content-md5"].iter().any(|signed| name.eq_ignore_ascii_case(signed))
}

/// Whether it is what SDKs put into a link whose body does not exist yet: the checksum of an empty one, or the name of its algorithm.
fn is_of_no_body(name: &str, value: &str) -> bool {
    // A `+` that was not escaped was read as a space.
    let is_listed = |(header, empty): &(&str, &str)| name.eq_ignore_ascii_case(header) && value.replace(' ', "+") == *empty;
    name.eq_ignore_ascii_case("x-amz-sdk-checksum-algorithm") || OF_NO_BODY.iter().any(is_listed)
}
