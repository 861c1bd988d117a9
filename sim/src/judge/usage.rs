//! Checks that the usage counts and the weight of each bucket equal a scan of its rows, as far as its seeding has come.

use consensus::rows::MemoryRows;
use metadata::rows::{BucketRow, BucketState, PartRow, UploadRow, decode_with};
use metadata::tiers::{ColdAmounts, TierRow, is_tiered};
use metadata::usage::weight::{self, WEIGHT_MIN};
use metadata::usage::{Amount, Breakdown, UsageRow};
use metadata::{Extra, keys};
use protocol::{ClassName, Version};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::ops::Range;

/// Where the counts of a partition differ from a scan.
pub(super) fn differences(rows: &MemoryRows) -> Vec<String> {
    let mut found = Vec::new();
    let mut upload_sums: BTreeMap<Vec<u8>, u64> =
        scan(rows, keys::family(keys::UPLOAD_BYTES)).map(|(key, _, bytes)| (key, bytes)).collect();
    for (key, _, usage) in scan::<UsageRow>(rows, keys::family(keys::USAGE)) {
        let bucket = keys::bucket_in(&key).expect("a usage row names its bucket");
        let is_counted = |row: &Vec<u8>| usage.cursor.as_ref().is_none_or(|cursor| row < cursor);
        let (mut scanned, mut last) = (Breakdown::default(), None);
        for (row, extra, version) in scan(rows, keys::prefixed(keys::OBJECTS, bucket, "")).filter(|(row, ..)| is_counted(row)) {
            let name = keys::split(&row).map(|(name, _)| name);
            match version {
                Version::Marker(_) => scanned.delete_markers += 1,
                Version::Object(record) => {
                    let amount = Amount { objects: 1, bytes: record.bytes };
                    *scanned.classes.entry(extra.class).or_default() += amount;
                    scanned.noncurrent += if name == last { amount } else { Amount::default() };
                }
            }
            last = name;
        }
        scanned.classes.remove(&ClassName::Standard);
        for (_, _, begun) in scan::<UploadRow>(rows, keys::prefixed(keys::UPLOADS, bucket, "")).filter(|(row, ..)| is_counted(row)) {
            let bytes: u64 = scan::<PartRow>(rows, keys::parts(begun.upload.id, 0)).map(|(.., row)| row.part.bytes).sum();
            let said = upload_sums.remove(&keys::upload_bytes(begun.upload.id)).unwrap_or(0);
            found.extend((said != bytes).then(|| format!("an upload has parts of {bytes} bytes, and {said} are counted")));
            scanned.part_bytes += bytes;
        }
        if scanned != usage.breakdown {
            found.push(format!("bucket {} has {scanned:?}, and its usage row says {:?}", bucket.0, usage.breakdown));
        }
        if scan::<BucketRow>(rows, keys::prefixed(keys::BUCKETS, bucket, "")).all(|(.., row)| row.state == BucketState::Removed) {
            found.push(format!("bucket {} is gone, and has a usage row", bucket.0));
        }
    }
    found.extend(upload_sums.values().map(|bytes| format!("{bytes} bytes are counted for an upload that is gone")));
    found.extend(weight_differences(rows));
    found.extend(tier_differences(rows));
    found
}

fn tier_differences(rows: &MemoryRows) -> Vec<String> {
    let (mut found, mut scanned) = (Vec::new(), BTreeMap::<Vec<u8>, ColdAmounts>::new());
    for (key, _, tier) in scan::<TierRow>(rows, keys::family(keys::TIERS)) {
        let row = [&[keys::OBJECTS][..], &key[1..]].concat();
        let version = rows.rows().get(&row).and_then(|value| decode_with::<Version>(&row, &value).ok());
        let Some(bytes) = version.and_then(|(extra, version)| Some(version.record()?.bytes).filter(|bytes| is_tiered(extra.class, *bytes)))
        else {
            found.push(format!("{:?} has a tier, and no tiered version", keys::version_of(&row)));
            continue;
        };
        if let Some(class) = tier.cold {
            let amounts = scanned.entry(keys::cold_amounts(keys::bucket_in(&key).expect("a tier names its bucket"))).or_default();
            let amount = if class == ClassName::StandardIa { &mut amounts.infrequent } else { &mut amounts.archive_instant };
            *amount += Amount { objects: 1, bytes };
        }
    }
    let said: BTreeMap<Vec<u8>, ColdAmounts> =
        scan(rows, keys::family(keys::COLD_AMOUNTS)).map(|(key, _, amounts)| (key, amounts)).collect();
    found.extend((said != scanned).then(|| format!("the cold tiers hold {scanned:?}, and their rows say {said:?}")));
    found
}

fn weight_differences(rows: &MemoryRows) -> Vec<String> {
    let mut found = Vec::new();
    for (key, _, (said, cursor)) in scan::<(u64, Option<Vec<u8>>)>(rows, keys::family(keys::WEIGHTS)) {
        let bucket = keys::bucket_in(&key).expect("a weight row names its bucket");
        let is_counted = |row: &Vec<u8>| cursor.as_ref().is_none_or(|cursor| row < cursor);
        let mut scanned = 0;
        for (row, extra, version) in scan::<Version>(rows, keys::prefixed(keys::OBJECTS, bucket, "")).filter(|(row, ..)| is_counted(row)) {
            let (name, _) = keys::split(&row).expect("the row of a version has a key");
            scanned += weight::of_version(&name, &version, &extra) - WEIGHT_MIN;
        }
        for (_, extra, begun) in scan::<UploadRow>(rows, keys::prefixed(keys::UPLOADS, bucket, "")).filter(|(row, ..)| is_counted(row)) {
            let (upload, parts) = (&begun.upload, scan::<PartRow>(rows, keys::parts(begun.upload.id, 0)).count() as u64);
            scanned += weight::of(&upload.key, &upload.headers, &upload.tags, &extra) - WEIGHT_MIN + parts * WEIGHT_MIN;
        }
        found.extend((said != scanned).then(|| format!("bucket {} has an excess weight of {scanned}, and its row says {said}", bucket.0)));
    }
    found
}

/// The rows in `range` that decode, with their keys.
pub(super) fn scan<T: DeserializeOwned>(rows: &MemoryRows, range: Range<Vec<u8>>) -> impl Iterator<Item = (Vec<u8>, Extra, T)> {
    let mut all = Vec::new();
    rows.rows().scan(&range.start, &range.end, &mut |key, value| {
        all.extend(decode_with(key, value).ok().map(|(extra, row)| (key.to_vec(), extra, row)));
        true
    });
    all.into_iter()
}
