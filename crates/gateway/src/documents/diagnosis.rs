//! Finds the element for which s3s refused a document. s3s itself says only `MalformedXML`.
//!
//! Always holds: it runs only after that refusal, so it decides nothing. Its work is linear in the document's length.

use std::collections::BTreeMap;

use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::Event;
use s3s::dto::{Timestamp, TimestampFormat};
use s3s::{Body, HttpResponse, S3ErrorCode};

use crate::error::details::MALFORMED;
use crate::gate::refusal::push_element;

/// Elements that may be repeated.
const LISTS: &str = "Rule CORSRule AllowedOrigin AllowedMethod AllowedHeader ExposeHeader Object Part Tag Grant Event FilterRule \
    QueueConfiguration TopicConfiguration Transition NoncurrentVersionTransition EncryptionType";

/// An element whose end has not been read yet.
#[derive(Default)]
struct OpenElement {
    name: String,
    /// Such as `/LifecycleConfiguration/Rule[2]`.
    path: String,
    children: BTreeMap<String, usize>,
    text: String,
}

/// Replace the general message that s3s gives the refusal of `document`, which `normal_form::restate` has accepted. That message is a
/// passage from AWS's manual, and not what S3 answers.
pub(crate) fn explain(response: &mut HttpResponse, document: &[u8]) {
    let error = response.body().bytes().unwrap_or_default();
    let error = String::from_utf8_lossy(&error);
    let Some((start, given)) = error.strip_suffix("</Message></Error>").and_then(|error| error.split_once("<Message>")) else { return };
    let given = unescape(given).unwrap_or_default();
    let is_general = |code: S3ErrorCode| code.default_message() == Some(&*given);
    let message = if is_general(S3ErrorCode::MalformedXML) {
        find_fault(document).map_or_else(|| MALFORMED.to_owned(), |fault| format!("{MALFORMED}: {fault}."))
    } else if is_general(S3ErrorCode::MissingRequestBodyError) {
        "Request Body is empty".to_owned()
    } else {
        return;
    };
    let mut xml = start.to_owned();
    push_element(&mut xml, "Message", &message);
    *response.body_mut() = Body::from(xml + "</Error>");
}

fn find_fault(document: &[u8]) -> Option<String> {
    let (mut reader, mut open) = (Reader::from_reader(document), vec![OpenElement::default()]);
    loop {
        match reader.read_event().ok()? {
            Event::Start(start) => {
                let (name, parent) = (start.name().as_ref().to_owned(), open.last_mut()?);
                let count = *parent.children.entry(name.clone()).and_modify(|count| *count += 1).or_insert(1);
                let is_list = LISTS.split(' ').any(|list| list == name) && parent.name != "Filter";
                let path = if is_list { format!("{}/{name}[{count}]", parent.path) } else { format!("{}/{name}", parent.path) };
                if count > 1 && !is_list {
                    return Some(format!("{path} occurs more than once"));
                }
                open.push(OpenElement { name, path, ..OpenElement::default() });
            }
            Event::Text(text) => open.last_mut()?.text.push_str(&text),
            Event::End(_) => {
                let element = open.pop()?;
                if let Some(need) = element.missing_child().or_else(|| element.missing_type()) {
                    return Some(format!("{} needs {need}", element.path));
                }
            }
            Event::Eof => return None,
            _ => {}
        }
    }
}

impl OpenElement {
    fn missing_child(&self) -> Option<&'static str> {
        let required: &[&str] = match self.name.as_str() {
            "LifecycleConfiguration" | "OwnershipControls" | "ServerSideEncryptionConfiguration" => &["Rule"],
            "Rule" if self.path.starts_with("/LifecycleConfiguration") => &["Status"],
            "Rule" if self.path.starts_with("/OwnershipControls") => &["ObjectOwnership"],
            "ApplyServerSideEncryptionByDefault" => &["SSEAlgorithm"],
            "CORSConfiguration" => &["CORSRule"],
            "CORSRule" => &["AllowedMethod", "AllowedOrigin"],
            "Delete" => &["Object"],
            "Object" => &["Key"],
            "LoggingEnabled" => &["TargetBucket", "TargetPrefix"],
            "QueueConfiguration" => &["Queue", "Event"],
            "TopicConfiguration" => &["Topic", "Event"],
            "RequestPaymentConfiguration" => &["Payer"],
            _ => &[],
        };
        required.iter().copied().find(|child| !self.children.contains_key(*child))
    }

    fn missing_type(&self) -> Option<&'static str> {
        let text = self.text.as_str();
        let (has_type, kind) = match self.name.as_str() {
            "Date" | "RetainUntilDate" => (Timestamp::parse(TimestampFormat::DateTime, text).is_ok(), "a date like 2030-01-31T00:00:00Z"),
            "Days" | "DaysAfterInitiation" | "MaxAgeSeconds" | "NewerNoncurrentVersions" | "NoncurrentDays" | "PartNumber" | "Years" => {
                (text.parse::<i32>().is_ok(), "a number of 32 bits")
            }
            "ObjectSizeGreaterThan" | "ObjectSizeLessThan" | "Size" => (text.parse::<i64>().is_ok(), "a number of 64 bits"),
            "BlockPublicAcls"
            | "BlockPublicPolicy"
            | "BucketKeyEnabled"
            | "ExpiredObjectDeleteMarker"
            | "IgnorePublicAcls"
            | "Quiet"
            | "RestrictPublicBuckets" => (matches!(text, "true" | "false"), "true or false"),
            _ => return None,
        };
        (!has_type).then_some(kind)
    }
}
