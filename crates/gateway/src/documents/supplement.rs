//! The parts of requests for which the inputs of s3s have no field. They pass it in the extensions, which clients cannot send.

use bytes::Bytes;
use http::{HeaderMap, Uri};
use memchr::memmem;
use s3s::S3Result;
use s3s::dto::Tag;
use s3s::xml::Deserializer;

use crate::error::details::malformed;
use crate::gate::operation::{ACCOUNT_ID, Operation};
use crate::gate::query::Query;

/// What a request says beyond the input that s3s parses.
#[derive(Clone, Debug, Default)]
pub(crate) struct Supplement {
    /// Of TagResource.
    pub tags: Vec<Tag>,
    /// Of UntagResource.
    pub tag_keys: Vec<String>,
    /// The account that a call of S3 Control names. `None` for any other request.
    pub account_id: Option<String>,
    /// A CompleteMultipartUpload came without a document.
    pub has_no_document: bool,
}

impl Supplement {
    /// What the head says.
    pub(crate) fn of_head(operation: Operation, uri: &Uri, headers: &HeaderMap) -> Supplement {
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

    /// Read what s3s does not from a restated `document`, and add what s3s would miss in it. Fails with `MalformedXML`.
    pub(crate) fn take_from(&mut self, operation: Operation, document: &mut Bytes) -> S3Result<()> {
        match operation {
            Operation::TagResource => self.tags = read_tags(document)?,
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

/// A restated `Tagging`. Without a `TagSet` it has no tags, as in S3.
pub(crate) fn with_tag_set(document: Bytes) -> Bytes {
    let is_bare = document.ends_with(b"</Tagging>") && memmem::find(&document, b"</TagSet>").is_none();
    if is_bare { Bytes::from_static(b"<Tagging><TagSet></TagSet></Tagging>") } else { document }
}

/// The tags of a restated `TagResourceRequest`.
fn read_tags(document: &[u8]) -> S3Result<Vec<Tag>> {
    if memmem::find(document, b"</Tags>").is_none() {
        return Err(malformed("Tags is missing"));
    }
    let mut reader = Deserializer::new(document);
    let tags = reader.named_element("TagResourceRequest", |reader| reader.named_element("Tags", |reader| reader.list_content("Tag")));
    tags.and_then(|tags| reader.expect_eof().map(|()| tags)).map_err(|_| malformed("Tags occurs more than once, or has a malformed Tag"))
}
