//! Puts the elements of a reply into the order of S3's model. s3s writes most of them by the alphabet, and some parsers depend on S3's.
//!
//! The listings of buckets, objects and versions follow S3's answers, which differ from the model: they name the owner or the bucket
//! first, and the Java SDK copies that into each entry as it reads it.
//!
//! Always holds: whole elements change places, and no byte else. The work is linear in the document's length.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use futures::{Stream, TryStreamExt, future};

/// The children of `parent` in their order. Others follow them, as they came. A name may have several meanings, which share a list.
fn order(parent: &str) -> &'static str {
    match parent {
        "AccessControlPolicy" => "Owner AccessControlList",
        "And" | "Filter" => "Prefix Tag ObjectSizeGreaterThan ObjectSizeLessThan And",
        "ApplyServerSideEncryptionByDefault" => "SSEAlgorithm KMSMasterKeyID",
        "Bucket" => "Name CreationDate BucketRegion BucketArn",
        "CompleteMultipartUploadResult" => "Location Bucket Key ETag",
        "Contents" => "Key LastModified ETag ChecksumAlgorithm ChecksumType Size StorageClass Owner RestoreStatus",
        "CopyObjectResult" | "CopyPartResult" => "ETag LastModified ChecksumType",
        "CORSRule" => "ID AllowedHeader AllowedMethod AllowedOrigin ExposeHeader MaxAgeSeconds",
        "DefaultRetention" => "Mode Days Years",
        "Deleted" | "Error" => "Key VersionId DeleteMarker DeleteMarkerVersionId Code Message",
        "DeleteMarker" => "Owner Key VersionId IsLatest LastModified",
        "Destination" => "Bucket Account StorageClass AccessControlTranslation EncryptionConfiguration ReplicationTime Metrics",
        "GetObjectAttributesResponse" => "ETag Checksum ObjectParts StorageClass ObjectSize",
        "Initiator" => "ID DisplayName",
        "ListAllMyBucketsResult" => "Owner Buckets ContinuationToken Prefix",
        "ListBucketResult" => {
            "Name Prefix Marker NextMarker StartAfter ContinuationToken NextContinuationToken KeyCount MaxKeys Delimiter EncodingType \
             IsTruncated Contents CommonPrefixes"
        }
        "ListMultipartUploadsResult" => {
            "Bucket KeyMarker UploadIdMarker NextKeyMarker Prefix Delimiter NextUploadIdMarker MaxUploads IsTruncated Upload \
             CommonPrefixes EncodingType"
        }
        "ListPartsResult" | "ObjectParts" => {
            "Bucket Key UploadId PartsCount PartNumberMarker NextPartNumberMarker MaxParts IsTruncated Part Initiator Owner StorageClass"
        }
        // Versions and markers come last but for the prefixes, and keep their order among each other.
        "ListVersionsResult" => {
            "Name Prefix KeyMarker VersionIdMarker NextKeyMarker NextVersionIdMarker MaxKeys Delimiter EncodingType IsTruncated * \
             CommonPrefixes"
        }
        "LoggingEnabled" => "TargetBucket TargetGrants TargetPrefix TargetObjectKeyFormat",
        "Metrics" | "VersioningConfiguration" => "Status",
        "NoncurrentVersionExpiration" | "NoncurrentVersionTransition" => "NoncurrentDays StorageClass NewerNoncurrentVersions",
        "NotificationConfiguration" => "TopicConfiguration QueueConfiguration",
        "Part" => "PartNumber LastModified ETag Size",
        "Progress" | "Stats" => "BytesScanned BytesProcessed BytesReturned",
        "PublicAccessBlockConfiguration" => "BlockPublicAcls IgnorePublicAcls BlockPublicPolicy RestrictPublicBuckets",
        "QueueConfiguration" | "TopicConfiguration" => "Id Queue Topic Event Filter",
        "Rule" => {
            "Expiration ID Priority Prefix Filter Status Transition NoncurrentVersionTransition NoncurrentVersionExpiration \
             AbortIncompleteMultipartUpload SourceSelectionCriteria ExistingObjectReplication Destination DeleteMarkerReplication \
             ApplyServerSideEncryptionByDefault BucketKeyEnabled BlockedEncryptionTypes"
        }
        "SourceSelectionCriteria" => "SseKmsEncryptedObjects ReplicaModifications",
        "Upload" => "UploadId Key Initiated StorageClass Owner Initiator",
        "Version" => "ETag ChecksumAlgorithm ChecksumType Size StorageClass Key VersionId IsLatest LastModified Owner RestoreStatus",
        "WebsiteConfiguration" => "RedirectAllRequestsTo IndexDocument ErrorDocument RoutingRules",
        _ => "",
    }
}

/// Where `child` stands in `order`. `*` stands for all that are not named.
fn rank(order: &[&str], child: &str) -> usize {
    let place = |name: &str| order.iter().position(|listed| *listed == name);
    place(child).or_else(|| place("*")).unwrap_or(usize::MAX)
}

/// An element whose end has not been read yet.
struct OpenElement<'a> {
    name: &'a str,
    start: usize,
    /// Where its children begin in the list of all that have an open parent.
    first_child: usize,
}

/// `document` with its elements in order. It must be as s3s writes it: texts escaped, and nothing between two elements.
pub(crate) fn sorted(document: &str) -> Vec<u8> {
    let mut sorted = document.as_bytes().to_vec();
    let (mut open, mut children): (Vec<OpenElement<'_>>, Vec<(&str, Range<usize>)>) = (Vec::new(), Vec::new());
    let (mut scratch, mut orders) = (Vec::<u8>::new(), BTreeMap::<&str, Vec<&str>>::new());
    for (start, _) in document.match_indices('<') {
        let Some((tag, _)) = document[start + 1..].split_once('>') else { break };
        if tag.starts_with('?') {
            continue;
        }
        if !tag.starts_with('/') {
            open.push(OpenElement { name: tag.split([' ', '/']).next().unwrap_or(tag), start, first_child: children.len() });
            if !tag.ends_with('/') {
                continue;
            }
        }
        let Some(element) = open.pop() else { break };
        let own = &mut children[element.first_child..];
        if let [(_, first), .., (_, last)] = &*own {
            let all = first.start..last.end;
            let order: &[&str] = orders.entry(element.name).or_insert_with(|| order(element.name).split_whitespace().collect());
            if !order.is_empty() && own.array_windows().all(|[one, next]| one.1.end == next.1.start) {
                own.sort_by_cached_key(|(name, _)| rank(order, name));
                scratch.clear();
                own.iter().for_each(|(_, bytes)| scratch.extend_from_slice(&sorted[bytes.clone()]));
                sorted[all].copy_from_slice(&scratch);
            }
        }
        children.truncate(element.first_child);
        children.push((element.name, element.start..start + tag.len() + 2));
    }
    sorted
}

/// The same for Select's event stream. s3s gives a message in several pieces, which are joined here. No piece spans two messages.
pub(crate) fn sorted_events<E>(pieces: impl Stream<Item = Result<Bytes, E>>) -> impl Stream<Item = Result<Bytes, E>> {
    let mut pending = BytesMut::new();
    pieces.try_filter_map(move |piece: Bytes| {
        pending.extend_from_slice(&piece);
        let is_whole = pending.first_chunk::<4>().is_some_and(|length| u32::from_be_bytes(*length) as usize == pending.len());
        let message = is_whole.then(|| pending.split().freeze());
        future::ready(Ok(message.map(|message| sorted_event(&message).map_or(message, Bytes::from))))
    })
}

/// The same for one message, if it is `Stats` or `Progress`.
///
/// A message has its length, that of its headers and a CRC32 of both, each in 4 bytes; then headers, payload and a CRC32 of all.
fn sorted_event(message: &[u8]) -> Option<Vec<u8>> {
    let header_bytes = u32::from_be_bytes(message.get(4..8)?.try_into().ok()?) as usize;
    let (head, payload) = message.get(..message.len().checked_sub(4)?)?.split_at_checked(12 + header_bytes)?;
    memchr::memmem::find(head, b"text/xml")?;
    let mut message = [head, &sorted(std::str::from_utf8(payload).ok()?)].concat();
    let checksum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32IsoHdlc, &message);
    message.extend_from_slice(&checksum.to_be_bytes()[4..]);
    Some(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_change_places_with_all_that_they_hold() {
        let (version, marker) = ("<Version><Key>&lt;a&gt;</Key><Size>1</Size></Version>", "<DeleteMarker><Key>b</Key></DeleteMarker>");
        let document = |inner: &str| format!("<?xml version=\"1.0\"?><ListVersionsResult xmlns=\"a/b\">{inner}</ListVersionsResult>");
        let given = document(&format!("<CommonPrefixes/>{marker}{version}{marker}<Prefix></Prefix><Name>é</Name>"));
        let version = "<Version><Size>1</Size><Key>&lt;a&gt;</Key></Version>";
        let expected = document(&format!("<Name>é</Name><Prefix></Prefix>{marker}{version}{marker}<CommonPrefixes/>"));
        assert_eq!(String::from_utf8(sorted(&given)).unwrap(), expected);
    }

    #[test]
    fn the_figures_of_an_event_are_sorted_under_a_new_checksum() {
        use futures::FutureExt;
        use s3s::dto::{RecordsEvent, SelectObjectContentEvent as Event, SelectObjectContentEventStream, Stats, StatsEvent};
        let message = |event| {
            let pieces = SelectObjectContentEventStream::new(futures::stream::iter([Ok(event)])).into_byte_stream();
            pieces.try_collect::<Vec<Bytes>>().now_or_never().unwrap().unwrap().concat()
        };
        let details = Some(Stats { bytes_scanned: Some(1), bytes_processed: Some(2), bytes_returned: Some(3) });
        let stats = sorted_event(&message(Event::Stats(StatsEvent { details }))).unwrap();
        assert!(
            String::from_utf8_lossy(&stats).contains("<BytesScanned>1</BytesScanned><BytesProcessed>2</BytesProcessed><BytesReturned>")
        );
        // What needs no sorting comes back with the checksum that s3s gave it.
        let empty = message(Event::Stats(StatsEvent { details: Some(Stats::default()) }));
        assert_eq!(sorted_event(&empty).unwrap(), empty);
        assert_eq!(sorted_event(&message(Event::Records(RecordsEvent { payload: Some("<Stats>text/xml</Stats>".into()) }))), None);
    }
}
