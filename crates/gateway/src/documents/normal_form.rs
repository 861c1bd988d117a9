//! Rewrites the XML documents of requests into a form that s3s reads correctly.
//!
//! s3s drops CDATA, rejects character references above U+FFFF, skips unexpected elements, text and attributes, and reads a number
//! only up to the first non-digit. That could address another key, lose tags, widen an expiry rule to the whole bucket, or turn "1,000"
//! days into one day. So text is rewritten, everything must be where S3 has it, and numbers must be numbers. Anything else is refused.
//!
//! Always holds: the work is linear in the document's length, however malformed it is. It shares its executor with all other requests.

use bytes::Bytes;
use quick_xml::escape::{EscapeError, ParseCharRefError, resolve_xml_entity};
use quick_xml::events::{BytesEnd, BytesRef, BytesStart, BytesText, Event};
use quick_xml::{Reader, Writer};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use crate::gate::operation::Operation;

/// Deeper than any document of S3.
const DEPTH_MAX: usize = 16;
const SHOWN_CHARACTERS_MAX: usize = 64;

/// The permitted children of each element; "" is the document itself. `None`: the operation has no document.
fn places(operation: Operation) -> Option<&'static [(&'static str, &'static [&'static str])]> {
    Some(match operation {
        // The operation itself refuses `Location` and `Bucket`.
        Operation::CreateBucket => &[
            ("", &["CreateBucketConfiguration"]),
            ("CreateBucketConfiguration", &["LocationConstraint", "Location", "Bucket", "Tags"]),
            ("Tags", &["Tag"]),
            ("Tag", &["Key", "Value"]),
            ("Location", &["Name", "Type"]),
            ("Bucket", &["DataRedundancy", "Type"]),
        ],
        Operation::DeleteObjects => {
            &[("", &["Delete"]), ("Delete", &["Object", "Quiet"]), ("Object", &["Key", "VersionId", "ETag", "LastModifiedTime", "Size"])]
        }
        Operation::PutObjectTagging | Operation::PutBucketTagging => {
            &[("", &["Tagging"]), ("Tagging", &["TagSet"]), ("TagSet", &["Tag"]), ("Tag", &["Key", "Value"])]
        }
        Operation::PutBucketLifecycleConfiguration => &[
            ("", &["LifecycleConfiguration"]),
            ("LifecycleConfiguration", &["Rule"]),
            (
                "Rule",
                &[
                    "ID",
                    "Status",
                    "Filter",
                    "Prefix",
                    "Expiration",
                    "NoncurrentVersionExpiration",
                    "AbortIncompleteMultipartUpload",
                    "Transition",
                    "NoncurrentVersionTransition",
                ],
            ),
            ("Filter", &["Prefix", "Tag", "And", "ObjectSizeGreaterThan", "ObjectSizeLessThan"]),
            ("And", &["Prefix", "Tag", "ObjectSizeGreaterThan", "ObjectSizeLessThan"]),
            ("Tag", &["Key", "Value"]),
            ("Expiration", &["Days", "Date", "ExpiredObjectDeleteMarker"]),
            ("NoncurrentVersionExpiration", &["NoncurrentDays", "NewerNoncurrentVersions"]),
            ("AbortIncompleteMultipartUpload", &["DaysAfterInitiation"]),
            ("Transition", &["Days", "Date", "StorageClass"]),
            ("NoncurrentVersionTransition", &["NoncurrentDays", "NewerNoncurrentVersions", "StorageClass"]),
        ],
        Operation::PutBucketEncryption => &[
            ("", &["ServerSideEncryptionConfiguration"]),
            ("ServerSideEncryptionConfiguration", &["Rule"]),
            ("Rule", &["ApplyServerSideEncryptionByDefault", "BucketKeyEnabled", "BlockedEncryptionTypes"]),
            ("BlockedEncryptionTypes", &["EncryptionType"]),
            ("ApplyServerSideEncryptionByDefault", &["SSEAlgorithm", "KMSMasterKeyID"]),
        ],
        Operation::PutBucketVersioning => &[("", &["VersioningConfiguration"]), ("VersioningConfiguration", &["Status", "MfaDelete"])],
        Operation::CompleteMultipartUpload => &[
            ("", &["CompleteMultipartUpload"]),
            ("CompleteMultipartUpload", &["Part"]),
            ("Part", &["PartNumber", "ETag", "ChecksumCRC32", "ChecksumCRC32C", "ChecksumCRC64NVME", "ChecksumSHA1", "ChecksumSHA256"]),
        ],
        Operation::PutObjectLockConfiguration => &[
            ("", &["ObjectLockConfiguration"]),
            ("ObjectLockConfiguration", &["ObjectLockEnabled", "Rule"]),
            ("Rule", &["DefaultRetention"]),
            ("DefaultRetention", &["Mode", "Days", "Years"]),
        ],
        Operation::PutObjectRetention => &[("", &["Retention"]), ("Retention", &["Mode", "RetainUntilDate"])],
        Operation::PutObjectLegalHold => &[("", &["LegalHold"]), ("LegalHold", &["Status"])],
        Operation::RestoreObject => &[
            ("", &["RestoreRequest"]),
            ("RestoreRequest", &["Days", "GlacierJobParameters", "Tier", "Description"]),
            ("GlacierJobParameters", &["Tier"]),
        ],
        Operation::SelectObjectContent => SELECT_PLACES,
        Operation::PutBucketReplication => super::replication::PLACES,
        _ => return places_of_settings(operation),
    })
}

/// As [`places`], for the other settings of buckets and objects.
fn places_of_settings(operation: Operation) -> Option<&'static [(&'static str, &'static [&'static str])]> {
    Some(match operation {
        Operation::PutBucketAcl | Operation::PutObjectAcl => &[
            ("", &["AccessControlPolicy"]),
            ("AccessControlPolicy", &["Owner", "AccessControlList"]),
            ("Owner", &["ID", "DisplayName"]),
            ("AccessControlList", &["Grant"]),
            ("Grant", &["Grantee", "Permission"]),
            ("Grantee", &["ID", "DisplayName", "EmailAddress", "URI"]),
        ],
        Operation::TagResource => {
            &[("", &["TagResourceRequest"]), ("TagResourceRequest", &["Tags"]), ("Tags", &["Tag"]), ("Tag", &["Key", "Value"])]
        }
        Operation::PutBucketCors => &[
            ("", &["CORSConfiguration"]),
            ("CORSConfiguration", &["CORSRule"]),
            ("CORSRule", &["ID", "AllowedOrigin", "AllowedMethod", "AllowedHeader", "ExposeHeader", "MaxAgeSeconds"]),
        ],
        Operation::PutBucketWebsite => &[
            ("", &["WebsiteConfiguration"]),
            ("WebsiteConfiguration", &["IndexDocument", "ErrorDocument", "RedirectAllRequestsTo", "RoutingRules"]),
            ("IndexDocument", &["Suffix"]),
            ("ErrorDocument", &["Key"]),
            ("RedirectAllRequestsTo", &["HostName", "Protocol"]),
            ("RoutingRules", &["RoutingRule"]),
            ("RoutingRule", &["Condition", "Redirect"]),
            ("Condition", &["KeyPrefixEquals", "HttpErrorCodeReturnedEquals"]),
            ("Redirect", &["HostName", "Protocol", "ReplaceKeyPrefixWith", "ReplaceKeyWith", "HttpRedirectCode"]),
        ],
        Operation::PutPublicAccessBlock => &[
            ("", &["PublicAccessBlockConfiguration"]),
            ("PublicAccessBlockConfiguration", &["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"]),
        ],
        Operation::PutBucketOwnershipControls => {
            &[("", &["OwnershipControls"]), ("OwnershipControls", &["Rule"]), ("Rule", &["ObjectOwnership"])]
        }
        Operation::PutBucketRequestPayment => &[("", &["RequestPaymentConfiguration"]), ("RequestPaymentConfiguration", &["Payer"])],
        Operation::PutBucketAccelerateConfiguration => &[("", &["AccelerateConfiguration"]), ("AccelerateConfiguration", &["Status"])],
        Operation::PutBucketLogging => &[
            ("", &["BucketLoggingStatus"]),
            ("BucketLoggingStatus", &["LoggingEnabled"]),
            ("LoggingEnabled", &["TargetBucket", "TargetPrefix", "TargetObjectKeyFormat"]),
            ("TargetObjectKeyFormat", &["SimplePrefix", "PartitionedPrefix"]),
            ("SimplePrefix", &[]),
            ("PartitionedPrefix", &["PartitionDateSource"]),
        ],
        Operation::PutBucketNotificationConfiguration => &[
            ("", &["NotificationConfiguration"]),
            ("NotificationConfiguration", &["QueueConfiguration", "TopicConfiguration"]),
            ("QueueConfiguration", &["Id", "Queue", "Event", "Filter"]),
            ("TopicConfiguration", &["Id", "Topic", "Event", "Filter"]),
            ("Filter", &["S3Key"]),
            ("S3Key", &["FilterRule"]),
            ("FilterRule", &["Name", "Value"]),
        ],
        _ => return None,
    })
}

const SELECT_CHILDREN: &[&str] =
    &["Expression", "ExpressionType", "InputSerialization", "OutputSerialization", "RequestProgress", "ScanRange"];
const SELECT_PLACES: &[(&str, &[&str])] = &[
    // The examples of AWS's reference and minio-js use the second name.
    ("", &["SelectObjectContentRequest", "SelectRequest"]),
    ("SelectObjectContentRequest", SELECT_CHILDREN),
    ("SelectRequest", SELECT_CHILDREN),
    ("InputSerialization", &["CompressionType", "CSV", "JSON", "Parquet"]),
    ("OutputSerialization", &["CSV", "JSON"]),
    (
        "CSV",
        &[
            "AllowQuotedRecordDelimiter",
            "Comments",
            "FieldDelimiter",
            "FileHeaderInfo",
            "QuoteCharacter",
            "QuoteEscapeCharacter",
            "QuoteFields",
            "RecordDelimiter",
        ],
    ),
    ("JSON", &["Type", "RecordDelimiter"]),
    ("RequestProgress", &["Enabled"]),
    ("ScanRange", &["Start", "End"]),
];

/// Elements whose text is a whole number.
const NUMBERS: [&str; 13] = [
    "Days",
    "DaysAfterInitiation",
    "End",
    "MaxAgeSeconds",
    "NewerNoncurrentVersions",
    "NoncurrentDays",
    "ObjectSizeGreaterThan",
    "ObjectSizeLessThan",
    "PartNumber",
    "Priority",
    "Size",
    "Start",
    "Years",
];

/// Elements whose text is a boolean, a date, an ETag or one of a few words. As with numbers, white space around it is only layout.
const TOKENS: &str = "AllowedMethod BlockPublicAcls BlockPublicPolicy BucketKeyEnabled Date EncryptionType Event ExpiredObjectDeleteMarker \
    IgnorePublicAcls LocationConstraint MfaDelete Mode Name ObjectLockEnabled ObjectOwnership PartitionDateSource Payer Permission Quiet \
    RestrictPublicBuckets RetainUntilDate SSEAlgorithm Status AllowQuotedRecordDelimiter Enabled StorageClass Tier ETag";

/// Attributes of XML itself that may stand anywhere, beside namespaces. S3 reads only `xsi:type`, of a `Grantee`.
const ATTRIBUTES: [&str; 5] = ["xml:lang", "xml:space", "xsi:type", "xsi:schemaLocation", "xsi:noNamespaceSchemaLocation"];

/// Whether S3 gives the element `name` a meaning in `parent` that this store lacks.
fn is_lacking(parent: &str, name: &str) -> bool {
    matches!(
        (parent, name),
        ("Part", "ChecksumMD5" | "ChecksumSHA512" | "ChecksumXXHASH3" | "ChecksumXXHASH64" | "ChecksumXXHASH128")
            | ("RestoreRequest", "Type" | "SelectParameters" | "OutputLocation")
            | ("Destination", "Account" | "AccessControlTranslation" | "EncryptionConfiguration")
            | ("LoggingEnabled", "TargetGrants")
            | ("Retention", "EventHold" | "EventHoldDuration")
            | ("DefaultRetention", "DefaultEventHold")
            | ("NotificationConfiguration", "CloudFunctionConfiguration" | "EventBridgeConfiguration")
    )
}

fn is_number(text: &str) -> bool {
    let digits = text.trim_prefix(['-', '+']);
    !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
}

fn malformed() -> S3Error {
    let text = "The XML you provided was not well-formed or did not validate against our published schema.";
    S3Error::with_message(S3ErrorCode::MalformedXML, text)
}

/// `document` in UTF-8 without comments and layout, and with CDATA and references replaced by plain text. Empty if it has no element:
/// some operations go without one. Fails with `MalformedXML` if it is not XML, declares entities, or has an element, text or attribute
/// where S3 has none. Fails with `NotImplemented` for an element of S3 that this store lacks.
pub(crate) fn restate(document: &[u8], operation: Operation) -> S3Result<Bytes> {
    // A comment in another encoding is harmless, because comments are dropped. So only what is kept must be free of invalid bytes.
    let decoded = runtime::text::decode(document);
    let restated = restate_text(&decoded.text, operation)?;
    if decoded.is_damaged(&String::from_utf8_lossy(&restated)) {
        return Err(malformed());
    }
    Ok(restated)
}

fn restate_text(document: &str, operation: Operation) -> S3Result<Bytes> {
    let mut reader = Reader::from_str(document);
    reader.config_mut().expand_empty_elements = true;
    let mut writer = Writer::new(Vec::with_capacity(document.len()));
    let mut path: Vec<String> = Vec::new();
    // Since the last tag.
    let mut said = String::new();
    loop {
        let mut write = |event: Event<'_>| writer.write_event(event).expect("memory takes what is written");
        match reader.read_event().map_err(|_| malformed())? {
            Event::Start(start) if path.len() < DEPTH_MAX => {
                let name = start.local_name().as_ref().to_owned();
                let parent = path.last().map_or("", String::as_str);
                check_place(operation, parent, &name)?;
                check_blank(parent, &said)?;
                check_attributes(&name, &start)?;
                let attributes = start.attributes_raw();
                write(Event::Start(BytesStart::from_content(format!("{name}{attributes}"), name.len())));
                path.push(name);
                said.clear();
            }
            Event::End(_) => {
                let name = path.pop().ok_or_else(malformed)?;
                write(Event::Text(BytesText::new(value(operation, &name, &said)?)));
                write(Event::End(BytesEnd::new(name)));
                said.clear();
            }
            Event::Text(text) => said.push_str(&text),
            Event::CData(text) => said.push_str(&text),
            Event::GeneralRef(reference) => match character_of(&reference)? {
                Some(character) => said.push(character),
                None => said.push_str(resolve_xml_entity(&reference).ok_or_else(malformed)?),
            },
            Event::Decl(_) | Event::Comment(_) | Event::PI(_) => {}
            Event::Eof if path.is_empty() => return check_blank("", &said).map(|()| writer.into_inner().into()),
            Event::Start(_) | Event::DocType(_) | Event::Eof => return Err(malformed()),
            Event::Empty(_) => unreachable!("the reader expands them"),
        }
    }
}

/// `None` for the reference to an entity.
fn character_of(reference: &BytesRef<'_>) -> S3Result<Option<char>> {
    match reference.resolve_char_ref() {
        // XML forbids these two, but a key may have them, and clients write them as references.
        Err(quick_xml::Error::Escape(EscapeError::InvalidCharRef(ParseCharRefError::IllegalCharacter(code @ (0xfffe | 0xffff))))) => {
            Ok(char::from_u32(code))
        }
        resolved => resolved.map_err(|_| malformed()),
    }
}

fn check_place(operation: Operation, parent: &str, name: &str) -> S3Result<()> {
    let Some(places) = places(operation) else { return Ok(()) };
    Err(match places.iter().find(|(within, _)| *within == parent) {
        Some((_, names)) if names.contains(&name) => return Ok(()),
        _ if is_lacking(parent, name) => {
            s3_error!(NotImplemented, "The element {name} of the document implies functionality that is not implemented.")
        }
        None | Some((_, [])) => s3_error!(MalformedXML, "The element {parent} cannot hold elements, but has {}.", shown(name)),
        Some(("", names)) => s3_error!(MalformedXML, "The root element must be {}, not {}.", names.join(" or "), shown(name)),
        Some((_, names)) => s3_error!(MalformedXML, "The element {parent} cannot hold {}, only {}.", shown(name), names.join(", ")),
    })
}

/// The value of `element`, which has `text` before its end tag.
fn value<'a>(operation: Operation, element: &str, text: &'a str) -> S3Result<&'a str> {
    let trimmed = text.trim_ascii();
    if holds_elements(operation, element) {
        check_blank(element, text).map(|()| "")
    } else if !NUMBERS.contains(&element) {
        Ok(if trimmed != text && TOKENS.split(' ').any(|token| token == element) { trimmed } else { text })
    } else if is_number(trimmed) {
        Ok(trimmed)
    } else {
        Err(s3_error!(MalformedXML, "The element {element} must hold a whole number."))
    }
}

/// Only white space may stand beside elements.
fn check_blank(element: &str, text: &str) -> S3Result<()> {
    match element {
        _ if text.trim_ascii().is_empty() => Ok(()),
        "" => Err(s3_error!(MalformedXML, "The XML you provided was not well-formed: it has text outside its root element.")),
        _ => Err(s3_error!(MalformedXML, "The element {element} cannot hold text. Put each value into an element of its own.")),
    }
}

fn check_attributes(element: &str, start: &BytesStart<'_>) -> S3Result<()> {
    // The search for repeated attributes is not needed, and would not be linear.
    for attribute in start.attributes().with_checks(false) {
        let key = attribute.map_err(|_| malformed())?.key;
        let name: &str = key.as_ref();
        if key.as_namespace_binding().is_none() && !ATTRIBUTES.contains(&name) {
            return Err(s3_error!(MalformedXML, "The element {element} has no attribute {}. Write each value as an element.", shown(name)));
        }
    }
    Ok(())
}

/// A name that the client chose, as an error repeats it.
fn shown(name: &str) -> String {
    name.escape_debug().take(SHOWN_CHARACTERS_MAX).collect()
}

fn holds_elements(operation: Operation, element: &str) -> bool {
    places(operation).unwrap_or_default().iter().any(|(within, _)| *within == element)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn restated(operation: Operation, document: &str) -> Result<String, S3ErrorCode> {
        let restated = restate(document.as_bytes(), operation).map_err(|error| error.code().clone())?;
        Ok(String::from_utf8(restated.to_vec()).unwrap())
    }

    fn key(text: &str) -> Result<String, S3ErrorCode> {
        let document = format!("<?xml version=\"1.0\"?><!-- no --><Delete><Object><Key>{text}</Key></Object></Delete>");
        let restated = restated(Operation::DeleteObjects, &document)?;
        let (_, rest) = restated.split_once("<Key>").unwrap();
        Ok(rest.split_once("</Key>").unwrap().0.to_owned())
    }

    #[test]
    fn no_part_of_a_key_is_left_out() {
        for (given, said) in [
            ("logs/<![CDATA[2024]]>", "logs/2024"),
            ("<![CDATA[a<b>&amp;]]>c", "a&lt;b&gt;&amp;amp;c"),
            ("a&amp;b&lt;&#x1F600;&#65;", "a&amp;b&lt;\u{1f600}A"),
            (" a <!-- no -->b", " a b"),
            ("&#xFFFF;&#65534;&#1;", "\u{ffff}\u{fffe}\u{1}"),
        ] {
            assert_eq!(key(given).as_deref(), Ok(said), "{given}");
        }
        for wrong in ["&nbsp;", "&#0;", "&#xD800;", "&#x110000;", "<Part/>"] {
            assert_eq!(key(wrong), Err(S3ErrorCode::MalformedXML), "{wrong}");
        }
    }

    #[test]
    fn only_a_comment_may_be_in_another_encoding() {
        let document = |key: &[u8]| [b"<Delete><Object><Key>", key, b"</Key></Object></Delete>"].concat();
        let check = |key: &[u8]| restate(&document(key), Operation::DeleteObjects).map_err(|error| error.code().clone());
        assert_eq!(check(b"a<!-- f\xfcr -->"), Ok(document(b"a").into()));
        assert_eq!(check(b"f\xfcr"), Err(S3ErrorCode::MalformedXML));
        assert_eq!(check("\u{fffd}".as_bytes()), Ok(document("\u{fffd}".as_bytes()).into()));
    }

    #[test]
    fn white_space_around_an_etag_is_layout() {
        let parts = |etag: &str| format!("<CompleteMultipartUpload><Part><ETag>{etag}</ETag></Part></CompleteMultipartUpload>");
        let objects = |etag: &str| format!("<Delete><Object><Key>a</Key><ETag>{etag}</ETag></Object></Delete>");
        for etag in ["abc", "\"abc\""] {
            let indented = format!("\r\n\t {etag}\n  ");
            for (operation, pretty, plain) in [
                (Operation::CompleteMultipartUpload, parts(&indented), parts(etag)),
                (Operation::DeleteObjects, objects(&indented), objects(etag)),
            ] {
                assert_eq!(restated(operation, &pretty).unwrap(), restated(operation, &plain).unwrap());
            }
        }
    }

    #[test]
    fn numbers_are_numbers() {
        let rule = |inside: &str| format!("<LifecycleConfiguration><Rule>{inside}</Rule></LifecycleConfiguration>");
        let check = |inside: &str| restated(Operation::PutBucketLifecycleConfiguration, &rule(inside)).map(drop);
        for days in ["1", "365", "+7", "-1", "<![CDATA[30]]>", "&#51;0", "\n  7\n"] {
            assert_eq!(check(&format!("<Expiration><Days>{days}</Days></Expiration>")), Ok(()), "{days}");
        }
        for days in ["1,000", "1 000", "1O0", "1e6", "1_000", "", "7<!-- -->x", "0x10", "-"] {
            assert_eq!(check(&format!("<Expiration><Days>{days}</Days></Expiration>")), Err(S3ErrorCode::MalformedXML), "{days}");
        }
        let outside = "<LifecycleConfiguration><Filter><Prefix>a</Prefix></Filter></LifecycleConfiguration>";
        assert_eq!(restated(Operation::PutBucketLifecycleConfiguration, outside), Err(S3ErrorCode::MalformedXML));
        let part = "<CompleteMultipartUpload><Part><PartNumber>1O</PartNumber></Part></CompleteMultipartUpload>";
        assert_eq!(restated(Operation::CompleteMultipartUpload, part), Err(S3ErrorCode::MalformedXML));
    }

    #[test]
    fn elements_stand_where_they_belong() {
        let tag = "<Key>a</Key><Value>b</Value>";
        let check = |document: &str| restated(Operation::PutObjectTagging, document).map(drop);
        assert_eq!(check(&format!("<t:Tagging xmlns:t=\"u\"><t:TagSet><Tag>{tag}</Tag></t:TagSet></t:Tagging>")), Ok(()));
        assert_eq!(check("<Tagging><TagSet/></Tagging>"), Ok(()));
        for wrong in [
            format!("<Tagging><TagSet>{tag}</TagSet></Tagging>"),
            format!("<Tagging><TagSet/><Tag>{tag}</Tag></Tagging>"),
            "<TagSet/>".to_owned(),
            "<Tagging><TagSet></Tagging>".to_owned(),
            "<Tagging>".to_owned(),
            "<!DOCTYPE x [<!ENTITY e \"v\">]><Tagging><TagSet/></Tagging>".to_owned(),
        ] {
            assert_eq!(check(&wrong), Err(S3ErrorCode::MalformedXML), "{wrong}");
        }
        let misplaced = "<Delete><Object><Key>a</Key></Object><Key>x</Key></Delete>";
        assert_eq!(restated(Operation::DeleteObjects, misplaced), Err(S3ErrorCode::MalformedXML));
        // No operation of these has a document, so all elements may stand anywhere.
        let deep = format!("{}{}", "<a>".repeat(DEPTH_MAX + 1), "</a>".repeat(DEPTH_MAX + 1));
        assert_eq!(restated(Operation::GetObject, &deep), Err(S3ErrorCode::MalformedXML));
        assert_eq!(restated(Operation::CreateBucket, " \n"), Ok(String::new()));
    }

    #[test]
    fn text_and_attributes_that_would_be_ignored_are_refused() {
        let rule = |inside: &str| format!("<LifecycleConfiguration><Rule>{inside}</Rule></LifecycleConfiguration>");
        let check = |inside: &str| restated(Operation::PutBucketLifecycleConfiguration, &rule(inside)).map(drop);
        for right in ["<Filter>\r\n\t <Prefix>logs/</Prefix>\n</Filter>", "<Filter xmlns='' xmlns:xsi='u' xsi:type='a' xml:lang='en' />"] {
            assert_eq!(check(right), Ok(()), "{right}");
        }
        for wrong in [
            "<Filter>logs/</Filter>",
            "<Filter><![CDATA[logs/]]></Filter>",
            "<Filter>logs/<Prefix/></Filter>",
            "<Filter><Prefix/>logs/</Filter>",
            "<Filter/>logs/",
            "<Filter Prefix='logs/'/>",
            "<Filter logs/>",
            "<Filter><Prefix value='logs/'/></Filter>",
        ] {
            assert_eq!(check(wrong), Err(S3ErrorCode::MalformedXML), "{wrong}");
        }
    }

    #[test]
    fn every_container_of_every_document_refuses_text_and_attributes_but_not_layout() {
        for row in &crate::gate::operation::TABLE {
            let Some(places) = places(row.operation) else { continue };
            let children = |parent: &str| places.iter().find(|(within, _)| *within == parent).map(|(_, names)| *names);
            let mut open = vec![("", String::new(), String::new())];
            while let Some((element, before, after)) = open.pop() {
                let with = |inside: &str| restated(row.operation, &format!("\u{feff}{before}{inside}{after}\r\n"));
                assert_eq!(with("\r\n\t <!-- note --> "), Ok(format!("{before}{after}")));
                for wrong in ["x", "<![CDATA[x]]>", "&amp;", "&#120;", "\u{a0}", "<Other/>"] {
                    assert_eq!(with(wrong), Err(S3ErrorCode::MalformedXML), "{before}{wrong}");
                }
                for &child in children(element).unwrap() {
                    let text = if children(child).is_some() { "" } else { "1" };
                    for (attribute, inner, behind) in [(" a='b'", "", ""), (" xsi:a='b'", "", ""), ("", "<Other/>", ""), ("", "", "x")] {
                        let wrong = format!("<{child}{attribute}>{text}{inner}</{child}>{behind}");
                        assert_eq!(with(&wrong), Err(S3ErrorCode::MalformedXML), "{before}{wrong}");
                    }
                    open.extend(children(child).map(|_| (child, format!("{before}<{child}>"), format!("</{child}>{after}"))));
                }
            }
        }
        assert!(holds_elements(Operation::PutBucketLogging, "SimplePrefix"));
        assert_eq!(value(Operation::PutBucketVersioning, "Status", "\n  Enabled\n").unwrap(), "Enabled");
    }

    #[test]
    fn elements_that_would_be_ignored_are_refused() {
        let check = |operation, document: &str| restated(operation, document).map(drop);
        let location =
            "<c:CreateBucketConfiguration xmlns:c=\"u\"><c:LocationConstraint>a</c:LocationConstraint></c:CreateBucketConfiguration>";
        assert_eq!(check(Operation::CreateBucket, location), Ok(()));
        let tags = "<CreateBucketConfiguration><Tags><Tag><Key>a</Key></Tag></Tags></CreateBucketConfiguration>";
        assert_eq!(check(Operation::CreateBucket, tags), Ok(()));
        let delete = |object: &str| format!("<?xml version=\"1.0\"?>\n<Delete><!-- <Foo> --><Quiet/><Object>{object}</Object></Delete>");
        for object in ["<Key>a</Key><VersionId>null</VersionId>", "<Key><![CDATA[<Foo>]]></Key>", "<Key >&lt;Foo&gt;</Key >"] {
            assert_eq!(check(Operation::DeleteObjects, &delete(object)), Ok(()), "{object}");
        }
        assert_eq!(check(Operation::DeleteObjects, &delete("<Key>a</Key><IfOlder>1</IfOlder>")), Err(S3ErrorCode::MalformedXML));
        let part = "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>x</ETag><ChecksumMD5>y</ChecksumMD5></Part>";
        assert_eq!(check(Operation::CompleteMultipartUpload, part), Err(S3ErrorCode::NotImplemented));
        assert_eq!(check(Operation::CompleteMultipartUpload, "hello < <<<< >"), Err(S3ErrorCode::MalformedXML));
    }

    #[test]
    #[cfg(not(madsim))]
    fn the_work_is_linear_however_a_document_is_malformed() {
        let bytes = protocol::limits::XML_BYTES_MAX;
        let filled = |start: &str, piece: &str| format!("{start}{}", piece.repeat((bytes - start.len()) / piece.len()));
        for piece in ["<", "<a", "&", "<!--", "<![CDATA[", "<?", "a", "]]>", "<a ", "<a>", "&amp;", "<a/>", "</a>"] {
            for start in ["", "<Delete><Object><Key>"] {
                let document = filled(start, piece);
                let begun = runtime::time::now();
                let _ = restate(document.as_bytes(), Operation::DeleteObjects);
                // Takes milliseconds; quadratic work took an hour. Debug builds on busy machines are slow.
                let taken = runtime::time::since(begun);
                assert!(taken < std::time::Duration::from_secs(20), "{start}{piece}...: {taken:?}");
            }
        }
    }
}
