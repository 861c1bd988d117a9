//! Seeded mutations of real files. None may make the reader panic, hang, or allocate for more bytes than a file has.
//!
//! A checksum would stop almost every mutation at the door. So some runs mend the checksums, and reach the decoders behind them.

use super::fixture::{Fixture, current, describe, edit_records, master_key, read};
use crate::settings::decode_pool_count;
use crate::{BucketSettings, Checksum, Error, Volume};
use highway::HighwayHash;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::Value;
use std::ops::Range;

const SEEDS: Range<u64> = 0..1000;
/// Small keys of each kind.
const KEYS: [(&str, &str); 9] = [
    ("files", "described"),
    ("files", "checksum/parts"),
    ("history", "paused"),
    ("packed", "lines.log"),
    ("packed", "noise.log"),
    ("sealed", "checksum"),
    ("sealed", "empty"),
    ("sealed", "kms-context"),
    ("sealed", "part"),
];
/// The headers of MessagePack's longest values, and the ends of the ranges of numbers.
const EXTREMES: [&[u8]; 9] = [
    b"\xc6\xff\xff\xff\xff",
    b"\xdd\xff\xff\xff\xff",
    b"\xdf\xff\xff\xff\xff",
    b"\xcf\xff\xff\xff\xff\xff\xff\xff\xff",
    b"\xd3\x7f\xff\xff\xff\xff\xff\xff\xff",
    b"\xce\x00\xff\xff\xff",
    b"\xc0",
    b"\xff",
    b"\x00",
];

fn mutate(dice: &mut ChaCha8Rng, bytes: &mut Vec<u8>) {
    for _ in 0..dice.random_range(1..=3) {
        if bytes.is_empty() {
            return;
        }
        let at = dice.random_range(0..bytes.len());
        let extreme = *EXTREMES.choose(dice).unwrap();
        match dice.random_range(0..16) {
            0 => bytes.truncate(at),
            1 => drop(bytes.remove(at)),
            2 => drop(bytes.splice(at..=at, extreme.iter().copied())),
            3..6 => bytes[at..].iter_mut().zip(extreme).for_each(|(byte, new)| *byte = *new),
            6..10 => bytes[at] = dice.random(),
            _ => bytes[at] ^= 1 << dice.random_range(0..8),
        }
    }
}

fn describe_key(volume: &Volume, bucket: &str, key: &str) -> Result<Vec<Value>, Error> {
    describe(&volume.key(bucket, key).map_err(|finding| finding.error)?.ok_or(Error::Missing)?)
}

/// Runs `round` for each seed. It returns whether the reader accepted the input. Both outcomes must occur, or the run has tested little.
fn fuzz(seeds: Range<u64>, mut round: impl FnMut(&mut ChaCha8Rng) -> bool) {
    let mut outcomes = [0, 0];
    for seed in seeds {
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| round(&mut ChaCha8Rng::seed_from_u64(seed))));
        outcomes[usize::from(outcome.unwrap_or_else(|_| panic!("seed {seed} fails")))] += 1;
    }
    assert!(!outcomes.contains(&0), "{outcomes:?}");
}

/// Only the files that the runs need, so that a copy is quick.
fn load_small(name: &str) -> Fixture {
    let mut fixture = Fixture::load(name);
    let folders = KEYS.map(|(bucket, key)| format!("{bucket}/{key}/"));
    for name in Vec::from_iter(fixture.drives.keys().cloned()) {
        let is_needed = |path: &str| path == ".minio.sys/format.json" || folders.iter().any(|folder| path.starts_with(folder));
        fixture.drive(&name).entries.retain(|path, _| is_needed(path));
    }
    fixture
}

fn one_bad_drive_of_four(seeds: Range<u64>) {
    let whole = load_small("four-drives");
    fuzz(seeds, |dice| {
        let mut fixture = whole.clone();
        let (bucket, key) = KEYS.choose(dice).unwrap();
        let drive = fixture.drive(&format!("drive{}", dice.random_range(1..=4)));
        let path = drive.files(&format!("{bucket}/{key}")).choose(dice).unwrap().clone();
        drive.edit(&path, |bytes| mutate(dice, bytes));
        let volume = fixture.open();
        assert_eq!(describe_key(&volume, bucket, key).unwrap(), whole.expected(bucket, key));
        volume.drives().iter().all(|drive| drive.fault_count == 0)
    });
}

fn the_only_drive(seeds: Range<u64>) {
    let whole = load_small("sealed-2023");
    fuzz(seeds, |dice| {
        let mut fixture = whole.clone();
        let (bucket, key) = KEYS.choose(dice).unwrap();
        let drive = fixture.drive("drive");
        let path = drive.files(&format!("{bucket}/{key}")).choose(dice).unwrap().clone();
        let mends = path.ends_with("xl.meta") && dice.random_bool(0.7);
        drive.edit(&path, |bytes| if mends { edit_records(bytes, |records| mutate(dice, records)) } else { mutate(dice, bytes) });
        let seen = describe_key(&fixture.open(), bucket, key);
        assert!(mends || seen.as_ref().ok().is_none_or(|seen| *seen == whole.expected(bucket, key)));
        seen.is_ok()
    });
}

fn old_containers(seeds: Range<u64>) {
    let whole = Fixture::load("old-containers");
    fuzz(seeds, |dice| {
        let mut fixture = whole.clone();
        let bucket = format!("container-{}", dice.random_range(0..3));
        let path = if dice.random_bool(0.1) { ".minio.sys/format.json".to_owned() } else { format!("{bucket}/doc/xl.meta") };
        fixture.drive("drive").edit(&path, |bytes| mutate(dice, bytes));
        fixture.open_with(None).is_ok_and(|volume| describe_key(&volume, &bucket, "doc").is_ok())
    });
}

/// The shard is the end of `xl.meta`, and has one block.
fn compressed_and_encrypted_bytes(seeds: Range<u64>) {
    let whole = load_small("sealed-2023");
    let hash_key = hex::decode("4be734fa8e238acd263e83e6bb968552040f935da39f441497e09d1322de36a0").unwrap();
    let hash_key = highway::Key(std::array::from_fn(|at| u64::from_le_bytes(hash_key.as_chunks().0[at])));
    fuzz(seeds, |dice| {
        let mut fixture = whole.clone();
        let (bucket, key) = [("packed", "lines.log"), ("packed", "noise.log"), ("sealed", "checksum")].choose(dice).unwrap();
        let stored_bytes = current(&whole.open(), bucket, key).unwrap().stored_bytes() as usize;
        fixture.drive("drive").edit(&format!("{bucket}/{key}/xl.meta"), |bytes| {
            let mut piece = bytes.split_off(bytes.len() - stored_bytes);
            // Half of the runs hit the headers.
            let tail = piece.split_off(if dice.random() { 30 } else { stored_bytes });
            mutate(dice, &mut piece);
            piece.extend(tail);
            piece.resize(stored_bytes, 0);
            bytes.truncate(bytes.len() - 32);
            bytes.extend(highway::HighwayHasher::new(hash_key).hash256(&piece).map(u64::to_le_bytes).concat());
            bytes.extend(piece);
        });
        let seen = describe_key(&fixture.open(), bucket, key);
        assert!(!matches!(seen, Err(Error::TooFewShards { .. })), "the hash was mended");
        assert!(seen.as_ref().ok().is_none_or(|seen| *seen == whole.expected(bucket, key)));
        seen.is_ok()
    });
}

fn settings(seeds: Range<u64>) {
    const USER: &str = "config/iam/users/ann/identity.json";
    let volume = Fixture::load("sealed-2023").open();
    let files = ["buckets/history/.metadata.bin", "pool.bin", USER].map(|key| {
        let object = current(&volume, ".minio.sys", key).unwrap();
        read(&object, 0..object.bytes).unwrap()
    });
    let open = |bytes: Vec<u8>| crate::master_key::open_file(Some(&master_key()), &format!(".minio.sys/{USER}"), bytes.into());
    let plain = open(files[2].clone()).unwrap();
    fuzz(seeds, |dice| {
        let [mut bucket, mut pools, mut user] = files.clone();
        let mut checksum = b"\xc8\x01abcd\x02efghijkl".to_vec();
        for bytes in [&mut bucket, &mut pools, &mut user, &mut checksum] {
            mutate(dice, bytes);
        }
        let _ = (decode_pool_count(&pools), Checksum::decode(&checksum, Some(2)));
        assert!(open(user).ok().is_none_or(|opened| opened == plain));
        BucketSettings::decode(&bucket).is_ok()
    });
}

#[test]
fn one_bad_drive_of_four_changes_no_answer() {
    one_bad_drive_of_four(SEEDS);
}

#[test]
fn damage_on_the_only_drive_gives_an_error_or_the_truth() {
    the_only_drive(SEEDS);
}

#[test]
fn old_containers_survive_mutations() {
    old_containers(SEEDS);
}

#[test]
fn bad_compressed_or_encrypted_bytes_never_pass() {
    compressed_and_encrypted_bytes(SEEDS);
}

#[test]
fn settings_survive_mutations() {
    settings(SEEDS);
}

mod slow {
    use super::*;

    #[test]
    fn many_more_seeds_find_nothing() {
        for run in [one_bad_drive_of_four, the_only_drive, old_containers, compressed_and_encrypted_bytes, settings] {
            run(SEEDS.end..20 * SEEDS.end);
        }
    }
}
