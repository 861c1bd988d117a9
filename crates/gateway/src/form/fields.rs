//! The fields of a form that stand before its file, and the headers of a PUT that they stand for.
//!
//! Always holds: a name has one value. What a policy judges is what the upload uses.

use std::collections::BTreeMap;

use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::S3ErrorCode;
use s3s::dto::Tagging;
use s3s::xml::{Deserialize, Deserializer};

use crate::documents::normal_form;
use crate::documents::supplement;
use crate::documents::tags;
use crate::gate::operation::Operation;
use crate::gate::refusal::Refusal;

/// Most fields before the file, besides metadata: S3 limits that only by its bytes.
pub(super) const FIELDS_MAX: usize = 100;
/// Most bytes before the file, and of all values once the file's name is put in.
pub(super) const FIELD_BYTES_MAX: usize = 64 << 10;
/// Begins the name of a field of user metadata.
pub(super) const METADATA: &str = "x-amz-meta-";
const FILENAME: &str = "${filename}";

/// Values by their names in lower case. It has no `Debug`: values can be tokens and customer keys.
#[derive(Default)]
pub(crate) struct Fields(BTreeMap<String, String>);

impl Fields {
    /// Join the values of a repeated name by commas, as S3 does, and put `filename` without its folders in for `${filename}`.
    pub(crate) fn new(pairs: Vec<(String, String)>, filename: Option<&str>) -> Result<Fields, Refusal> {
        let filename = filename.and_then(|path| path.rsplit(['/', '\\']).next()).unwrap_or(FILENAME);
        let (mut fields, mut bytes) = (Fields::default(), 0);
        for (name, value) in pairs {
            bytes += value.len() + value.matches(FILENAME).count() * filename.len();
            if bytes > FIELD_BYTES_MAX {
                return Err(too_long());
            }
            let (name, value) = (name.to_ascii_lowercase(), value.replace(FILENAME, filename));
            match fields.0.get_mut(&name) {
                Some(_) if name == "key" => return Err(invalid("key", "POST only supports one key parameter per request.")),
                Some(list) => list.extend([",", &value]),
                None => fields.set(&name, value),
            }
        }
        Ok(fields)
    }

    /// The value of `name`, which is in lower case.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Replace the value of `name`, which is in lower case.
    pub(crate) fn set(&mut self, name: &str, value: String) {
        self.0.insert(name.to_owned(), value);
    }

    /// The value of a field that must be there. `name` is spelt as the error shows it.
    pub(crate) fn required(&self, name: &str) -> Result<&str, Refusal> {
        self.get(&name.to_ascii_lowercase()).ok_or_else(|| {
            let advice = "If it is specified, please check the order of the fields.";
            invalid(name, format!("Bucket POST must contain a field named '{name}'.  {advice}")).detail("ArgumentValue", "")
        })
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// The user metadata, without the prefix of its names. As in a header, ASCII white space around a value is no part of it.
    pub(crate) fn metadata(&self) -> Vec<(String, String)> {
        self.0.iter().filter_map(|(name, value)| Some((name.strip_prefix(METADATA)?.to_owned(), value.trim_ascii().to_owned()))).collect()
    }

    /// The headers of the PUT that asks for the same, except for [`Fields::metadata`]. The gate still has to check them.
    pub(crate) fn headers(&self) -> Result<HeaderMap, Refusal> {
        let mut headers = HeaderMap::new();
        // Browsers send the inputs that were left empty, too.
        for (name, value) in self.0.iter().filter(|(name, value)| !value.is_empty() && !name.starts_with(METADATA)) {
            let Some(header) = header_of(name) else { continue };
            let value = if name == "tagging" { tagging_header(value)? } else { value.clone() };
            let (Ok(header), Ok(value)) = (HeaderName::try_from(header), HeaderValue::try_from(value.into_bytes())) else {
                return Err(invalid(name, "The field has characters that a header cannot carry."));
            };
            headers.append(header, value);
        }
        Ok(headers)
    }
}

/// The header that a field stands for, if any.
fn header_of(field: &str) -> Option<&str> {
    match field {
        "acl" => Some("x-amz-acl"),
        "tagging" => Some("x-amz-tagging"),
        "x-amz-checksum-algorithm" => Some("x-amz-sdk-checksum-algorithm"),
        "x-amz-algorithm" | "x-amz-credential" | "x-amz-signature" => None,
        // These describe the framing of a PUT's body.
        "x-amz-content-sha256" | "x-amz-decoded-content-length" | "x-amz-trailer" => None,
        "cache-control" | "content-disposition" | "content-encoding" | "content-language" | "content-type" | "expires" => Some(field),
        "content-md5" | "if-match" | "if-none-match" => Some(field),
        _ => field.starts_with("x-amz-").then_some(field),
    }
}

/// The tags of a `Tagging` document, as `x-amz-tagging` has them.
fn tagging_header(xml: &str) -> Result<String, Refusal> {
    // A GET has no document, so any well-formed one passes. S3 finds no tags under another root.
    let any = normal_form::restate(xml.as_bytes(), Operation::GetObject)?;
    if !any.is_empty() && !any.starts_with(b"<Tagging") {
        return Ok(String::new());
    }
    let xml = supplement::with_tag_set(normal_form::restate(xml.as_bytes(), Operation::PutObjectTagging)?);
    let mut reader = Deserializer::new(&xml);
    let tagging = Tagging::deserialize(&mut reader).ok().filter(|_| reader.expect_eof().is_ok());
    let message = "The XML you provided was not well-formed or did not validate against our published schema";
    let tags = tags::of_document(tagging.ok_or_else(|| Refusal::new(S3ErrorCode::MalformedXML, message))?.tag_set)?;
    let escaped = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    Ok(tags.iter().map(|(key, value)| format!("{}={}", escaped(key), escaped(value))).collect::<Vec<_>>().join("&"))
}

/// 400 for the field `name`.
pub(super) fn invalid(name: &str, message: impl Into<String>) -> Refusal {
    Refusal::new(S3ErrorCode::InvalidArgument, message).detail("ArgumentName", name)
}

/// 400 beyond [`FIELDS_MAX`] or [`FIELD_BYTES_MAX`].
pub(super) fn too_long() -> Refusal {
    let message = format!("At most {FIELDS_MAX} fields and {FIELD_BYTES_MAX} bytes may precede the file of a POST request.");
    Refusal::new(S3ErrorCode::MaxPostPreDataLengthExceededError, message)
}
