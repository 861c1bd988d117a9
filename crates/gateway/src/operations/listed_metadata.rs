//! MinIO's `metadata=true`: a listing that also shows the headers and tags of each object. Clients take an entry without them for an
//! object that has none, and `mc find --tags` deletes on that ground. So the parameter must never be ignored.
//!
//! A partition's pages hold neither, so each entry costs one more read.
//!
//! Always holds: an entry shows headers only if its caller is allowed GetObject, and tags only with GetObjectTagging. If a read fails, the
//! listing fails.

use access::{Action, ObjectFacts};
use control::BucketView;
use futures::{StreamExt, TryStreamExt, stream};
use protocol::encryption::Form;
use protocol::record::Headers;
use protocol::{Version, VersionId};
use runtime::time::timeout_at;
use s3s::S3Result;

use super::{DEFAULT_CONTENT_TYPE, Operations, partition_deadline};
use crate::buckets::reference;
use crate::error;
use crate::gate::refusal::push_element;
use crate::permission::Permit;
use crate::website::object_redirect::user_metadata;

/// Records that one listing reads at a time.
const CONCURRENT_READS_MAX: usize = 32;
/// The same for all listings of a gateway. More would take the calls to other nodes that reads of single keys need.
pub(super) const LISTED_READS_MAX: usize = 4 * CONCURRENT_READS_MAX;

/// An object of a page.
pub(super) struct ListedKey {
    pub key: String,
    /// In a listing of versions: its id, and that id as the client sees it.
    pub version: Option<(VersionId, String)>,
}

/// The further elements of each object of a page, in its order. s3s cannot write them, so they travel beside the response.
#[derive(Clone, Debug)]
pub(crate) struct ListedMetadata(Vec<String>);

impl ListedMetadata {
    /// The listing with these elements. Texts are escaped, so a search finds the end of each entry.
    pub(crate) fn added_to(&self, document: &[u8]) -> String {
        let document = String::from_utf8_lossy(document);
        let end_tag = if document.contains("</Contents>") { "</Contents>" } else { "</Version>" };
        let additions = self.0.iter().map(String::as_str).chain(std::iter::repeat(""));
        let entries: Vec<String> = document.split(end_tag).zip(additions).map(|(entry, added)| [entry, added].concat()).collect();
        entries.join(end_tag)
    }
}

impl Operations {
    pub(super) async fn fetch_listed_metadata(&self, view: &BucketView, keys: Vec<ListedKey>) -> S3Result<ListedMetadata> {
        let reader = &self.permit.for_listed_objects();
        let fetched = stream::iter(keys).map(|listed| self.fetch_entry_elements(view, reader, listed));
        fetched.buffered(CONCURRENT_READS_MAX).try_collect().await.map(ListedMetadata)
    }

    async fn fetch_entry_elements(&self, view: &BucketView, reader: &Permit, listed: ListedKey) -> S3Result<String> {
        let key = &listed.key;
        let (id, shown_id) = listed.version.unzip();
        let bucket = reference(&view.bucket);
        let deadline = partition_deadline();
        let turn = timeout_at(deadline, self.listed_reads.acquire()).await.map_err(|_| error::slow_down())?;
        let ((found, _), _) = self.fetch_version(&bucket, key, id, deadline).await.map_err(error::of_metadata)?;
        drop(turn);
        let mut xml = String::new();
        // It may have been deleted since it was listed.
        let Some(Version::Object(record)) = &found.version else { return Ok(xml) };
        let reader = reader.for_source(key, shown_id.as_deref());
        let facts = ObjectFacts { acl: &found.extra.acl, tags: &record.tags };
        let may = |current, named| reader.allows(view, if id.is_some() { named } else { current }, key, Some(facts));
        // S3 shows the headers of an SSE-C object only to the holder of its key. MinIO lists them.
        let needs_key = found.extra.encryption.as_ref().is_some_and(|envelope| envelope.form == Form::Customer) && !reader.is_like_minio();
        if !needs_key && may(Action::GetObject, Action::GetObjectVersion) {
            push_headers(&mut xml, &record.headers);
        }
        if !record.tags.is_empty() && may(Action::GetObjectTagging, Action::GetObjectVersionTagging) {
            let tags = record.tags.iter().map(|(name, value)| format!("{}={}", remote::encode(name), remote::encode(value)));
            push_element(&mut xml, "UserTags", &Vec::from_iter(tags).join("&"));
        }
        Ok(xml)
    }
}

/// Clients look names up as MinIO spells them: HTTP's in lower case, and the user's capitalised.
fn push_headers(xml: &mut String, headers: &Headers) {
    xml.push_str("<UserMetadata>");
    push_element(xml, "content-type", headers.content_type.as_deref().unwrap_or(DEFAULT_CONTENT_TYPE));
    for (name, value) in [
        ("cache-control", &headers.cache_control),
        ("content-disposition", &headers.content_disposition),
        ("content-encoding", &headers.content_encoding),
        ("content-language", &headers.content_language),
        ("expires", &headers.expires),
    ] {
        if let Some(value) = value {
            push_element(xml, name, value);
        }
    }
    for (name, value) in user_metadata(headers) {
        // The name becomes that of an element. Any other character would break the whole page, or forge entries in it.
        if name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)) {
            push_element(xml, &capitalised(&format!("x-amz-meta-{name}")), value);
        }
    }
    xml.push_str("</UserMetadata>");
}

fn capitalised(name: &str) -> String {
    let previous = std::iter::once('-').chain(name.chars());
    name.chars().zip(previous).map(|(letter, previous)| if previous == '-' { letter.to_ascii_uppercase() } else { letter }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_or_value_breaks_the_page() {
        let user = [("a-b_c", "<"), ("a><key", "1")].map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
        let mut xml = String::new();
        push_headers(&mut xml, &Headers { user, ..Headers::default() });
        assert!(xml.ends_with("</content-type><X-Amz-Meta-A-B_c>&lt;</X-Amz-Meta-A-B_c></UserMetadata>"), "{xml}");
    }
}
