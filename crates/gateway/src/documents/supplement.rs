//! The parts of requests and replies that are newer than s3s 0.14. They pass it in the extensions, which clients cannot send.

use bytes::Bytes;
use http::{HeaderMap, Uri};
use memchr::memmem;
use s3s::S3Result;
use s3s::dto::Tag;
use s3s::xml::{DeserializeContent, Deserializer};

use crate::error::details::malformed;
use crate::gate::operation::{ACCOUNT_ID, Operation};
use crate::gate::query::Query;

/// What a request says beyond the input that s3s parses.
#[derive(Clone, Debug, Default)]
pub struct Supplement {
    /// Of CreateBucket and TagResource.
    pub tags: Vec<Tag>,
    /// Of UntagResource.
    pub tag_keys: Vec<String>,
    /// The account that a call of S3 Control names. `None` for any other request.
    pub account_id: Option<String>,
    /// Of PutBucketEncryption.
    pub blocked_types: Vec<String>,
    /// A CompleteMultipartUpload came without a document.
    pub has_no_document: bool,
}

/// The `BlockedEncryptionTypes` of a reply to GetBucketEncryption.
#[derive(Clone, Copy)]
pub struct BlockedType(pub &'static str);

impl Supplement {
    /// What the head says.
    pub fn of_head(operation: Operation, uri: &Uri, headers: &HeaderMap) -> Supplement {
        let mut supplement = Supplement::default();
        if operation.is_of_control() {
            supplement.account_id = Some(headers.get(ACCOUNT_ID.0).and_then(|id| id.to_str().ok()).unwrap_or_default().to_owned());
        }
        if operation == Operation::UntagResource {
            let query = Query::parse(uri.query()).expect("the gate has parsed it");
            supplement.tag_keys = query.iter().filter(|(name, _)| *name == "tagKeys").map(|(_, key)| key.to_owned()).collect();
        }
        supplement
    }

    /// Take what s3s would refuse out of a `document` that `document::restate` wrote. Fails with `MalformedXML`.
    pub fn take_from(&mut self, operation: Operation, document: &mut Bytes) -> S3Result<()> {
        match operation {
            Operation::CreateBucket => self.tags = take_list(document, "Tags", "Tag")?.unwrap_or_default(),
            Operation::TagResource => self.tags = take_list(document, "Tags", "Tag")?.ok_or_else(|| malformed("Tags is missing"))?,
            Operation::PutBucketEncryption => {
                self.blocked_types = take_list(document, "BlockedEncryptionTypes", "EncryptionType")?.unwrap_or_default();
            }
            Operation::PutBucketTagging | Operation::PutObjectTagging => *document = with_tag_set(std::mem::take(document)),
            Operation::CompleteMultipartUpload if document.is_empty() => {
                self.has_no_document = true;
                *document = Bytes::from_static(b"<CompleteMultipartUpload></CompleteMultipartUpload>");
            }
            _ => {}
        }
        Ok(())
    }
}

impl BlockedType {
    /// `document` with this type in its rule.
    pub fn added_to(self, document: &[u8]) -> String {
        let end = format!("<BlockedEncryptionTypes><EncryptionType>{}</EncryptionType></BlockedEncryptionTypes></Rule>", self.0);
        String::from_utf8_lossy(document).replace("</Rule>", &end)
    }
}

/// A restated `Tagging`. Without a `TagSet` it has no tags, as in S3.
pub fn with_tag_set(document: Bytes) -> Bytes {
    let is_bare = document.ends_with(b"</Tagging>") && memmem::find(&document, b"</TagSet>").is_none();
    if is_bare { Bytes::from_static(b"<Tagging><TagSet></TagSet></Tagging>") } else { document }
}

/// Cut out the element `list`. A restated document has no prefixes, comments, CDATA or empty tags, so a search finds it.
fn take_list<T: for<'xml> DeserializeContent<'xml>>(document: &mut Bytes, list: &str, member: &str) -> S3Result<Option<Vec<T>>> {
    let Some(start) = memmem::find(document, format!("<{list}").as_bytes()) else { return Ok(None) };
    let invalid = || malformed(&format!("{list} occurs more than once, or has a malformed {member}"));
    let end_tag = format!("</{list}>");
    let end = start + memmem::rfind(&document[start..], end_tag.as_bytes()).ok_or_else(invalid)? + end_tag.len();
    let members = {
        let mut reader = Deserializer::new(&document[start..end]);
        reader.named_element(list, |reader| reader.list_content(member)).and_then(|members| reader.expect_eof().map(|()| members))
    };
    *document = [&document[..start], &document[end..]].concat().into();
    members.map(Some).map_err(|_| invalid())
}
