//! ListObjectVersions. Versions and markers are shown in one order, that of S3: by key, newest first within it. s3s writes
//! them as two lists; [`interleave`] puts them back in their order.

use super::list::{escaping, page_size, possible_prefix, shown};
use super::listed_metadata::ListedKey;
use super::naming::ForeignIds;
use super::{Operations, etag, partition_deadline, signed, timestamp};
use crate::body::digest;
use crate::error::details::invalid_argument;
use crate::values::version;
use access::Acl;
use bytes::Bytes;
use metadata::{BucketRef, ListedVersion, RankFacts, VersionPage, VersionQuery};
use protocol::BucketId;
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result};

impl Operations {
    pub(super) async fn list_object_versions(
        &self,
        req: S3Request<ListObjectVersionsInput>,
    ) -> S3Result<S3Response<ListObjectVersionsOutput>> {
        let input = req.input;
        let escape = escaping(input.encoding_type.as_ref())?;
        let max = page_size(input.max_keys, "max-keys")?;
        let prefix = input.prefix.unwrap_or_default();
        let delimiter = input.delimiter.filter(|delimiter| !delimiter.is_empty());
        let after_key = input.key_marker.clone().filter(|marker| !marker.is_empty());
        let given = input.version_id_marker.as_deref().filter(|marker| !marker.is_empty());
        let marker = version::named_as("version-id-marker", given)?;
        if let (Some(given), None) = (given, &after_key) {
            let message = "A version-id marker cannot be specified without a key marker.";
            return Err(invalid_argument("version-id-marker", given, message));
        }
        // Even a page of nothing must prove that the bucket exists.
        let nothing = max == 0 || !possible_prefix(&prefix);
        let query = if nothing {
            VersionQuery { max: 1, ..VersionQuery::default() }
        } else {
            VersionQuery { prefix: prefix.clone(), delimiter: delimiter.clone(), after_key, after_version: None, max }
        };
        let (query, deadline) = (&query, partition_deadline());
        let list = |bucket: BucketRef| async move {
            self.fetch_version_page(&bucket, query.clone(), marker.map(|marker| marker.within(bucket.id)), deadline).await
        };
        let listed = self.in_view(&input.bucket, deadline, list).await;
        let (view, (page, foreign_ids)) = listed.map_err(|error| version::explain(error, "version-id-marker", marker))?;
        let owners = self.listed_owners().await?;
        let page = if nothing { VersionPage::default() } else { page };
        let order = Order(page.entries.iter().filter_map(is_marker).collect());
        let keys = self.permit.lists_metadata().then(|| listed_keys(&page, view.bucket.id, &foreign_ids));
        let mut page = Page::of(page, view.bucket.id, &foreign_ids, escape, |acl| Some(owners.as_ref()?.of_object(&view, acl)));
        if input.optional_object_attributes.is_none() {
            page.versions.iter_mut().for_each(|entry| entry.restore_status = None);
        }
        let mut response = S3Response::new(ListObjectVersionsOutput {
            name: Some(input.bucket),
            prefix: Some(shown(&prefix, escape)),
            delimiter: delimiter.map(|delimiter| shown(&delimiter, escape)),
            key_marker: Some(shown(&input.key_marker.unwrap_or_default(), escape)),
            version_id_marker: Some(input.version_id_marker.unwrap_or_default()),
            max_keys: Some(i32::try_from(max).unwrap_or(i32::MAX)),
            is_truncated: Some(page.truncated),
            next_key_marker: page.next.as_ref().map(|(key, _)| shown(key, escape)),
            next_version_id_marker: page.next.and_then(|(_, version)| version),
            versions: Some(page.versions),
            delete_markers: Some(page.markers),
            common_prefixes: Some(page.prefixes),
            encoding_type: input.encoding_type,
            ..ListObjectVersionsOutput::default()
        });
        response.extensions.insert(order);
        if let Some(keys) = keys {
            response.extensions.insert(self.fetch_listed_metadata(&view, keys).await?);
        }
        Ok(response)
    }
}

/// The versions of a page that are objects.
fn listed_keys(page: &VersionPage, bucket: BucketId, foreign_ids: &ForeignIds) -> Vec<ListedKey> {
    let objects = page.entries.iter().filter(|entry| is_marker(entry) == Some(false)).filter_map(|entry| entry.version(bucket));
    objects
        .map(|(key, id, facts)| {
            let shown_id = foreign_ids.get(&(key.to_owned(), facts.id)).cloned().unwrap_or_else(|| version::shown(bucket, id));
            ListedKey { key: key.to_owned(), version: Some((id, shown_id)) }
        })
        .collect()
}

/// Which entries of a page are markers, common prefixes left out; beside the response on its way out.
#[derive(Clone, Debug)]
pub(crate) struct Order(Vec<bool>);

fn is_marker(entry: &ListedVersion) -> Option<bool> {
    match entry {
        ListedVersion::Object { .. } => Some(false),
        ListedVersion::Marker { .. } | ListedVersion::RankedMarker { .. } => Some(true),
        ListedVersion::Prefix(_) => None,
    }
}

/// The document with its elements `Version` and `DeleteMarker` in this order. Texts are escaped and neither element holds
/// one of its own name, so they are found by their tags.
pub(crate) fn interleave(document: &Bytes, order: &Order) -> Bytes {
    let Ok(text) = std::str::from_utf8(document) else { return document.clone() };
    let (mut around, mut at) = (String::with_capacity(text.len()), None);
    let mut found: [std::collections::VecDeque<&str>; 2] = Default::default();
    const TAGS: [(&str, &str); 2] = [("<Version>", "</Version>"), ("<DeleteMarker>", "</DeleteMarker>")];
    let find = |kind: usize, from: usize| text[from..].find(TAGS[kind].0).map(|place| from + place);
    // Each is searched again only behind the one that was found: the work is linear, also where there is none of one kind.
    let mut next = [find(0, 0), find(1, 0)];
    let mut done = 0;
    while let Some((start, kind)) = (0..2).filter_map(|kind| Some((next[kind]?, kind))).min() {
        let end = TAGS[kind].1;
        let Some(length) = text[start..].find(end).map(|length| length + end.len()) else { return document.clone() };
        around.push_str(&text[done..start]);
        at.get_or_insert(around.len());
        found[kind].push_back(&text[start..start + length]);
        done = start + length;
        next[kind] = find(kind, done);
    }
    around.push_str(&text[done..]);
    let ordered: String = order.0.iter().filter_map(|marker| found[usize::from(*marker)].pop_front()).collect();
    // As long as before: nothing was lost.
    if ordered.len() + around.len() != document.len() {
        return document.clone();
    }
    around.insert_str(at.unwrap_or(0), &ordered);
    Bytes::from(around)
}

/// A page as it is shown.
struct Page {
    versions: Vec<ObjectVersion>,
    markers: Vec<DeleteMarkerEntry>,
    prefixes: Vec<CommonPrefix>,
    truncated: bool,
    /// Key and version that the next page goes on behind.
    next: Option<(String, Option<String>)>,
}

impl Page {
    fn of(page: VersionPage, bucket: BucketId, foreign_ids: &ForeignIds, escape: bool, owner: impl Fn(&Acl) -> Option<Owner>) -> Page {
        let foreign =
            |key: &str, facts: RankFacts| facts.has_alias.then(|| foreign_ids.get(&(key.to_owned(), facts.id)).cloned()).flatten();
        // Identify even a null version by its rank: `null` may soon mean another version. Nor will a foreign id do: once its version is
        // deleted it has no place, the next page repeats the key, and a client that keeps the first n versions deletes the newest.
        let next = page.entries.last().filter(|_| page.truncated).and_then(|last| match last {
            ListedVersion::Prefix(prefix) => Some((prefix.clone(), None)),
            _ => last.version(bucket).map(|(key, _, facts)| (key.to_owned(), Some(facts.id.to_string()))),
        });
        let mut shows = Page { versions: Vec::new(), markers: Vec::new(), prefixes: Vec::new(), truncated: page.truncated, next };
        for entry in page.entries {
            let version_id =
                entry.version(bucket).map(|(key, id, facts)| foreign(key, facts).unwrap_or_else(|| version::shown(bucket, id)));
            match entry {
                ListedVersion::Prefix(prefix) => shows.prefixes.push(CommonPrefix { prefix: Some(shown(&prefix, escape)) }),
                ListedVersion::Marker { key, latest, marker } | ListedVersion::RankedMarker { key, latest, marker, .. } => {
                    shows.markers.push(DeleteMarkerEntry {
                        key: Some(shown(&key, escape)),
                        version_id,
                        is_latest: Some(latest),
                        last_modified: Some(timestamp(marker.modified_ms)),
                        owner: owner(&Acl::default()),
                    })
                }
                ListedVersion::Object { key, latest, bytes, etag: tag, modified_ms, checksum, extra, .. } => {
                    shows.versions.push(ObjectVersion {
                        key: Some(shown(&key, escape)),
                        version_id,
                        is_latest: Some(latest),
                        size: Some(signed(bytes)),
                        e_tag: Some(etag(&tag)),
                        last_modified: Some(timestamp(modified_ms)),
                        checksum_algorithm: checksum.map(|(kind, _)| vec![ChecksumAlgorithm::from_static(digest::name(kind))]),
                        checksum_type: checksum.map(|(_, composite)| digest::checksum_type(composite)),
                        owner: owner(&extra.acl),
                        storage_class: Some(ObjectVersionStorageClass::from_static(extra.class.as_str())),
                        restore_status: super::class::restore_status(&extra),
                    });
                }
            }
        }
        shows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_and_markers_come_in_one_order() {
        let document = |inner: &str| Bytes::from(format!("<?xml?><R><DM>x</DM>{inner}<Name>&lt;Version&gt;</Name></R>"));
        let (a, b, c) = ("<Version><VersionId>1</VersionId></Version>", "<Version>2</Version>", "<DeleteMarker>3</DeleteMarker>");
        let told = document(&format!("{c}<Max>1</Max>{a}{b}"));
        let expected = document(&format!("{a}{c}{b}<Max>1</Max>"));
        assert_eq!(interleave(&told, &Order(vec![false, true, false])), expected);
        assert_eq!(interleave(&told, &Order(vec![false, true])), told, "rather out of order than incomplete");
        assert_eq!(interleave(&document(""), &Order(vec![])), document(""));
    }

    #[test]
    #[cfg(not(madsim))]
    fn a_page_without_markers_is_searched_once_for_them() {
        let version = format!("<Version><Key>{}</Key></Version>", "&amp;".repeat(1024));
        let document = Bytes::from(version.repeat(1000));
        let begun = runtime::time::now();
        assert_eq!(interleave(&document, &Order(vec![false; 1000])), document);
        // A hundredth of that, where nothing else runs; searched once for each version it takes minutes.
        assert!(runtime::time::since(begun) < std::time::Duration::from_secs(10));
    }
}
