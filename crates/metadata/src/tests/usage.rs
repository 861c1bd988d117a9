//! Usage counts against a scan, also while an upgraded bucket is seeded.

use super::ranks::{replica, sending};
use super::*;
use crate::format::command_versions::{VERSION_3, VERSION_4, VERSION_5, VERSION_6};
use crate::format::keys;
use crate::format::rows::{PartRow, Read, UploadRow};
use crate::machine::usage::weight::{ExcessWeight, WeighedUsage, WeightRow};
use crate::machine::usage::{Amount, Breakdown, UsageCounts, UsageRow};
use crate::{AppliedWrite, Extra, Terms};
use protocol::{ClassName, Versioning};
use quickcheck::{Arbitrary, Gen};

pub(super) fn scan(machine: &Machine) -> UsageCounts {
    let (rows, mut counts, mut last) = (machine.rows.rows(), UsageCounts::default(), String::new());
    for row in machine.family(keys::OBJECTS) {
        let key = keys::split(&row).unwrap().0;
        match rows.row_with(&row).unwrap().unwrap() {
            (_, Version::Marker(_)) => counts.breakdown.delete_markers += 1,
            (extra, Version::Object(record)) => {
                let amount = Amount { objects: 1, bytes: record.bytes };
                counts.versions += amount;
                *counts.breakdown.classes.entry(extra.class).or_default() += amount;
                counts.breakdown.noncurrent += if key == last { amount } else { Amount::default() };
            }
        }
        last = key;
    }
    counts.breakdown.classes.remove(&ClassName::Standard);
    for row in machine.family(keys::UPLOADS) {
        let parts = (1..=2).filter_map(|number| rows.row::<PartRow>(&keys::part(keys::upload_of(&row).unwrap().1, number)).unwrap());
        counts.breakdown.part_bytes += parts.map(|row| row.part.bytes).sum::<u64>();
        counts.uploads += 1;
    }
    counts
}

/// One drawn command. Some are refused.
fn change(machine: &mut Machine, random: &mut Gen, step: u64, classes: &[ClassName]) {
    let (key, class) = (*random.choose(&["a", "a\0", "b"]).unwrap(), *random.choose(classes).unwrap());
    let version = random.choose(&machine.family(keys::OBJECTS)).and_then(|row| keys::version_of(row));
    let upload = random.choose(&machine.family(keys::UPLOADS)).and_then(|row| keys::upload_of(row));
    let (body, coin) = (blob(step, u32::from(u8::arbitrary(random)) + 1), bool::arbitrary(random));
    match (random.choose(&Vec::from_iter(0..14)).unwrap(), version, upload) {
        (0, ..) => drop(machine.delete(key)),
        (1, ..) => drop(machine.delete_version(key, Some(VersionId::Null))),
        (2 | 3, Some((key, revision)), _) => drop(machine.delete_version(&key, Some(VersionId::Numbered(revision)))),
        (4, Some((key, revision)), _) if classes.len() > 1 => {
            crate::machine::versions::set_class(
                &mut machine.rows.rows_mut(),
                BUCKET,
                &key,
                protocol::RankedId::of_revision(BUCKET, revision),
                class,
            )
            .unwrap();
        }
        (5, ..) => {
            let versioning = if coin { Versioning::Enabled } else { Versioning::Suspended };
            machine.apply::<()>(&Command::SetVersioning { bucket: BUCKET, attempt: 1, versioning }).unwrap();
        }
        (6, ..) => machine.create_upload(key, step.into()).unwrap(),
        (7 | 8, _, Some((key, upload))) => machine.put_part(&key, upload.0, part(1 + u16::from(coin), 1, &[body])).unwrap(),
        (9, _, Some((key, upload))) if coin => drop(machine.complete(&key, upload.0, vec![named(1, 1)])),
        (9, _, Some((key, upload))) => machine.apply(&Command::AbortUpload { bucket: BUCKET, key, upload }).unwrap(),
        _ => {
            let (record, conditions) = (record("e", Body::Blobs(vec![body])), Preconditions::default());
            let terms = Terms { extra: Extra { class, ..Extra::default() }, ..Terms::default() };
            machine.apply_with::<AppliedWrite>(&terms, &Command::Put { bucket: BUCKET, key: key.into(), record, conditions }).unwrap();
        }
    }
}

#[test]
fn counts_equal_a_scan_in_new_buckets_and_in_those_seeded_between_writes() {
    let seed = Command::SeedUsage { from: BucketId(0), rows_max: 1 };
    for run in 0..200 {
        let (mut random, is_upgraded) = (Gen::from_size_and_seed(9, run), run % 4 > 0);
        let mut machine = Machine::open_at(if is_upgraded { VERSION_3 } else { VERSION_4 });
        if is_upgraded {
            (1..60).for_each(|step| change(&mut machine, &mut random, step, &[ClassName::Standard]));
            assert!(machine.apply::<()>(&seed).is_err());
            assert!(machine.family(keys::USAGE).is_empty() && machine.family(keys::UPLOAD_BYTES).is_empty(), "older replicas write none");
            machine.rows.set_version(VERSION_4);
        }
        for step in 100..200 {
            change(&mut machine, &mut random, step, &ClassName::ALL[..3]);
            let counts = machine.ask::<Vec<UsageCounts>>(&Query::UsageCounts { buckets: vec![BUCKET] }).unwrap().remove(0);
            if counts.is_partial {
                assert!(is_upgraded && step < 199, "run {run}");
                assert_eq!(machine.ask(&Query::UnseededUsage { from: BucketId(0) }), Ok(Some((BUCKET, true))));
            } else {
                assert_eq!(counts, scan(&machine), "run {run}, step {step}");
            }
            machine.apply::<()>(&seed).unwrap();
        }
        assert!(machine.family(keys::UPLOAD_BYTES).len() <= machine.family(keys::UPLOADS).len());
        assert_eq!(machine.ask(&Query::UnseededUsage { from: BucketId(0) }), Ok(None::<(BucketId, bool)>));
    }
}

/// The weight by a scan, for keys, user metadata and tags alone.
fn scan_weight(machine: &Machine) -> u64 {
    let rows = machine.rows.rows();
    let weigh = |row: &[u8], user: &[(String, String)], tags: &[(String, String)]| {
        let texts: usize = user.iter().chain(tags).map(|(name, value)| name.len() + value.len()).sum();
        (keys::split(row).unwrap().0.len() + texts).max(512) as u64
    };
    let versions = machine.family(keys::OBJECTS).into_iter().map(|row| match rows.row::<Version>(&row).unwrap().unwrap() {
        Version::Object(record) => weigh(&row, &record.headers.user, &record.tags),
        Version::Marker(_) => weigh(&row, &[], &[]),
    });
    let uploads = machine.family(keys::UPLOADS).into_iter().map(|row| {
        let upload = rows.row::<UploadRow>(&row).unwrap().unwrap().upload;
        let parts = (1..=2).filter(|number| rows.bytes(&keys::part(upload.id, *number)).is_some()).count();
        weigh(&row, &upload.headers.user, &upload.tags) + 512 * parts as u64
    });
    versions.chain(uploads).sum()
}

fn weighed(machine: &Machine) -> WeighedUsage {
    let counts = machine.ask::<Vec<UsageCounts>>(&Query::UsageCounts { buckets: vec![BUCKET] }).unwrap().remove(0);
    WeighedUsage::new(counts, machine.ask::<Vec<ExcessWeight>>(&Query::Weights { buckets: vec![BUCKET] }).unwrap().remove(0))
}

/// As [`change`], but often with much metadata.
fn change_heavily(machine: &mut Machine, random: &mut Gen, step: u64) {
    let key = random.choose(&["a".to_owned(), "b".to_owned(), "a".repeat(700)]).unwrap().clone();
    let text = "v".repeat(usize::from(u8::arbitrary(random)));
    let pairs = tags(&[("a", &text), ("b", &text), ("c", &text)]);
    let headers = Headers { user: pairs.clone(), ..Headers::default() };
    match random.choose(&Vec::from_iter(0..12)).unwrap() {
        0 => _ = machine.put(&key, Record { headers, ..record("e", inline("x")) }).unwrap(),
        1 => drop(machine.set_tags(&key, None, pairs)),
        2 => _ = machine.delete(&key).unwrap(),
        3 => {
            let upload = UploadId(step.into());
            let create = Command::CreateUpload { bucket: BUCKET, key, upload, headers, tags: pairs, checksum: None, created_ms: 9 };
            machine.apply::<()>(&create).unwrap();
        }
        _ => change(machine, random, step, &[ClassName::Standard]),
    }
}

#[test]
fn tags_that_a_replica_merges_are_weighed() {
    let mut machine = Machine::open_at(VERSION_6);
    machine.set_versioning(Versioning::Enabled);
    let (mut machine, text) = (machine.ranked(1), "v".repeat(255));
    machine.receive(replica("e", 1)).unwrap();
    let terms = sending(crate::Replica { tags_rank: 5, ..replica("e", 1) });
    let tags = tags(&[("a", &text), ("b", &text), ("c", &text)]);
    let merge = Command::MergeReplica { bucket: BUCKET, key: "k".into(), tags, lock: crate::Lock::default() };
    machine.apply_with::<crate::TaggedVersion>(&terms, &merge).unwrap();
    assert_eq!(weighed(&machine).metadata_bytes, 1 + 3 * 256);
}

#[test]
fn weight_rows_keep_their_bytes() {
    assert_eq!(wire::encode(&WeightRow { excess_bytes: 300, cursor: Some(vec![9]) }), [1, 0xAC, 2, 1, 1, 9]);
    assert_eq!(wire::encode(&Command::SeedWeights { from: BUCKET, rows_max: 2 }), [1, 34, 7, 2]);
    assert_eq!(keys::weight(BUCKET), b"W\0\0\0\0\0\0\0\x07");
    assert_eq!(keys::upload_weight(UploadId(1)), [&b"X"[..], &[0; 15], &[1]].concat());
}

#[test]
fn usage_rows_keep_their_bytes() {
    let classes = [(ClassName::ALL[2], Amount { objects: 6, bytes: 7 })].into();
    let breakdown = Breakdown { noncurrent: Amount { objects: 2, bytes: 3 }, delete_markers: 4, part_bytes: 5, classes };
    assert_eq!(wire::encode(&UsageRow { breakdown, cursor: Some(vec![9]) }), [1, 2, 3, 4, 5, 1, 2, 6, 7, 1, 1, 9]);
    assert_eq!(keys::usage(BUCKET), b"y\0\0\0\0\0\0\0\x07");
    assert_eq!(keys::upload_bytes(UploadId(1)), [&b"Y"[..], &[0; 15], &[1]].concat());
}

mod slow {
    use super::*;

    #[test]
    fn weights_equal_a_scan_in_new_buckets_and_in_those_seeded_between_writes() {
        let seed = Command::SeedWeights { from: BucketId(0), rows_max: 2 };
        for run in 0..100 {
            let (mut random, is_upgraded) = (Gen::from_size_and_seed(9, run), run % 4 > 0);
            let mut machine = Machine::open_at(if is_upgraded { VERSION_5 } else { VERSION_6 });
            if is_upgraded {
                (1..60).for_each(|step| change_heavily(&mut machine, &mut random, step));
                assert!(machine.apply::<()>(&seed).is_err());
                assert!(
                    machine.family(keys::WEIGHTS).is_empty() && machine.family(keys::UPLOAD_WEIGHTS).is_empty(),
                    "older replicas write none"
                );
                machine.rows.set_version(VERSION_6);
            }
            for step in 100..200 {
                change_heavily(&mut machine, &mut random, step);
                let (usage, scanned) = (weighed(&machine), scan_weight(&machine));
                if usage.counts.is_partial {
                    assert!(is_upgraded && step < 199 && usage.metadata_bytes <= scanned, "run {run}");
                    assert_eq!(machine.ask(&Query::UnseededWeights { from: BucketId(0) }), Ok(Some((BUCKET, true))));
                } else {
                    assert_eq!(usage.metadata_bytes, scanned, "run {run}, step {step}");
                }
                machine.apply::<()>(&seed).unwrap();
            }
            assert!(machine.family(keys::UPLOAD_WEIGHTS).len() <= machine.family(keys::UPLOADS).len());
            assert_eq!(machine.ask(&Query::UnseededWeights { from: BucketId(0) }), Ok(None::<(BucketId, bool)>));
        }
    }
}
