//! Garbage from before level 8 has no key. In a bucket that a split divides, both halves keep it, and leave its blobs to the audit. Pure.

use super::usage::scan;
use consensus::rows::MemoryRows;
use metadata::rows::{GarbageContent, GarbageRow, PartRow};
use metadata::{Range, blobs_of, keys};
use protocol::{BlobId, wire};

/// The blobs of such entries in the `rows` of a partition that owns `range`.
pub(super) fn left_to_the_audit(rows: &MemoryRows, range: &Range) -> Vec<BlobId> {
    let (queue, mut entries) = (keys::family(keys::GARBAGE), Vec::new());
    rows.rows().scan(&queue.start, &queue.end, &mut |_, value| {
        // An entry with a key has a later format version.
        entries.extend(wire::decode::<GarbageRow>(value).ok().filter(|entry| range.divides(entry.home.bucket)));
        true
    });
    entries.into_iter().flat_map(|entry| blobs_in(rows, entry.condemned)).collect()
}

/// The blobs of any entry of the garbage queue in `rows`.
pub(super) fn blobs_in(rows: &MemoryRows, condemned: GarbageContent) -> Vec<BlobId> {
    let (upload, numbers) = match condemned {
        GarbageContent::Blobs(own) => return own.iter().map(|blob| blob.blob).collect(),
        GarbageContent::Upload(upload) => (upload, None),
        GarbageContent::Unnamed(upload) => {
            let numbers = rows.rows().get(&keys::unnamed(upload)).and_then(|value| wire::decode::<Vec<u16>>(&value).ok());
            (upload, Some(numbers.unwrap_or_default()))
        }
    };
    let mut blobs = Vec::new();
    for (_, _, row) in scan::<PartRow>(rows, keys::parts(upload, 0)) {
        if numbers.as_ref().is_none_or(|numbers| numbers.contains(&row.part.number)) {
            blobs.extend(blobs_of(&row.part.body).iter().map(|blob| blob.blob));
        }
    }
    blobs
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::{GarbageId, Position};
    use protocol::{BlobRef, BucketId, Home, Revision, VolumeId, WriterId};

    #[test]
    fn only_an_entry_without_a_key_in_a_divided_bucket_is_left_to_the_audit() {
        let (mut rows, blob) = (MemoryRows::default(), |counter| BlobId { writer: WriterId(1), counter });
        for (number, bucket, has_key) in [(1, 1, false), (2, 2, false), (3, 2, true)] {
            let condemned = GarbageContent::Blobs(vec![BlobRef { volume: VolumeId(1), blob: blob(number), bytes: 1, checksum: 0 }]);
            let mut value = wire::encode(&GarbageRow { home: Home::of(BucketId(bucket), "k"), condemned });
            if has_key {
                value = [&[2, 1, 1, b'k'][..], &value[1..]].concat();
            }
            let key = keys::garbage(GarbageId { revision: Revision(number), ordinal: 0 });
            assert!(metadata::rows::decode::<GarbageRow>(&key, &value).is_ok());
            rows.rows_mut().put(&key, &value);
        }
        assert_eq!(left_to_the_audit(&rows, &Range::new(None, Some(Position::new(BucketId(2), "m")))), [blob(2)]);
        assert!(left_to_the_audit(&rows, &Range::WHOLE).is_empty());
    }
}
