//! Within the parity, damage changes no answer. Beyond it, the reader names what is lost.

use super::fixture::{Fixture, current, describe, edit_records, read, replace};
use crate::{DriveState, Error, Volume};

const FORMAT: &str = ".minio.sys/format.json";

fn errors(volume: &Volume, bucket: &str) -> Vec<(String, Error)> {
    let error = |key: Result<crate::Key, crate::Finding>| match key {
        Ok(key) => describe(&key).err().map(|error| (key.name, error)),
        Err(finding) => Some((finding.place, finding.error)),
    };
    volume.keys(bucket, None).filter_map(error).collect()
}

#[test]
fn any_two_of_five_drives_may_be_missing() {
    let fixture = Fixture::load("pools-2023");
    for one in 1..=5 {
        for other in one + 1..=5 {
            let names = [("a", 0), ("b", 0), ("b", 5)].map(|(pool, base)| [one, other].map(|number| format!("{pool}{}", base + number)));
            let volume = fixture.without(&Vec::from_iter(names.iter().flatten().map(String::as_str))).open();
            fixture.assert_bucket(&volume, "history");
            fixture.assert_bucket(&volume, "rewritten");
            let blocks = volume.key("spread", "blocks").unwrap().unwrap();
            assert_eq!(describe(&blocks).unwrap(), fixture.expected("spread", "blocks"));
            // Its storage class has only one parity shard.
            assert_eq!(current(&volume, "spread", "reduced").unwrap_err(), Error::NoQuorum { copies: 3, needed: 4 });
        }
    }
}

#[test]
fn with_a_stale_and_a_missing_drive_only_deletions_are_in_doubt() {
    let mut fixture = Fixture::load("four-drives");
    fixture.drive("drive2").entries.clear();
    let volume = fixture.open();
    assert_eq!(volume.drives()[1].state, DriveState::Unused(Error::Missing));
    assert_eq!(volume.sets()[0].drives, ["drive1", "drive3", "drive4"]);
    let doubt = Error::NoQuorum { copies: 1, needed: 2 };
    assert_eq!(errors(&volume, "changed"), [("deleted".to_owned(), doubt.clone())]);
    assert_eq!(Vec::from_iter(volume.buckets().filter_map(Result::err)), [doubt.at("removed")]);
    for key in ["new", "replaced", "tagged"] {
        assert_eq!(describe(&volume.key("changed", key).unwrap().unwrap()).unwrap(), fixture.expected("changed", key));
    }
}

#[test]
fn a_stale_drive_never_decides_alone() {
    let volume = Fixture::load("four-drives").without(&["drive2", "drive3"]).open();
    let names = Vec::from_iter(errors(&volume, "changed").into_iter().map(|(name, _)| name));
    assert_eq!(names, ["deleted", "new", "replaced", "tagged"]);
}

#[test]
fn what_a_healing_drive_lacks_proves_nothing() {
    let mut fixture = Fixture::load("four-drives");
    for name in ["drive1", "drive2", "drive3"] {
        fixture.drive(name).entries.remove("files/size/1/xl.meta");
    }
    for (note, is_named) in [(&b"\x81\xa8Finished\xc3"[..], false), (b"\x81\xa8Finished\xc2", true), (b"\x80", true)] {
        fixture.drive("drive1").put(".minio.sys/buckets/.healing.bin", note);
        let key = fixture.open().key("files", "size/1").unwrap().unwrap();
        assert_eq!((describe(&key).is_err(), key.remains), (is_named, usize::from(!is_named)));
    }
}

#[test]
fn rot_on_all_drives_is_mended_block_by_block() {
    const BLOCK_BYTES: usize = 32 + (1 << 19);
    let mut fixture = Fixture::load("four-drives");
    let part = fixture.drive("drive1").files("files/size/2097157").into_iter().find(|path| path.ends_with("part.1")).unwrap();
    for (name, block) in [("drive1", 0), ("drive2", 0), ("drive3", 1), ("drive4", 1)] {
        fixture.drive(name).edit(&part, |bytes| bytes[block * BLOCK_BYTES + 99] ^= 1);
    }
    let volume = fixture.open();
    assert_eq!(describe(&volume.key("files", "size/2097157").unwrap().unwrap()).unwrap(), fixture.expected("files", "size/2097157"));
    assert!(volume.drives().iter().any(|drive| drive.first_fault.as_ref().is_some_and(|fault| fault.place == part)));

    fixture.drive("drive1").edit(&part, |bytes| bytes.truncate(BLOCK_BYTES + 99));
    let object = current(&fixture.open(), "files", "size/2097157").unwrap();
    let chunks = Vec::from_iter(object.read(0..object.bytes).map(|chunk| chunk.map(|chunk| chunk.len())));
    assert_eq!(chunks, [Ok(1 << 20), Err(Error::TooFewShards { part: 1, block: 1, intact: 1, needed: 2 })]);
}

#[test]
fn a_shard_on_the_wrong_drive_is_not_used() {
    const PATH: &str = "files/size/1000/xl.meta";
    let mut fixture = Fixture::load("four-drives");
    let files = Vec::from_iter(fixture.drives.values().map(|drive| drive.entries[PATH].clone().unwrap()));
    // Another drive's file, whose claim does not happen to equal the new position.
    let moved = |number: usize| {
        let claim = [&b"EcIndex"[..], &[number as u8 + 1]].concat();
        (1..4)
            .map(|step| &files[(number + step) % 4])
            .find(|file| !file.windows(claim.len()).any(|window| window == claim))
            .unwrap()
            .clone()
    };
    for number in 0..3 {
        fixture.drive(&format!("drive{}", number + 1)).put(PATH, moved(number));
        let lost = Error::TooFewShards { part: 1, block: 0, intact: 1, needed: 2 };
        let expected = if number < 2 { Ok(fixture.expected("files", "size/1000")) } else { Err(lost) };
        assert_eq!(describe(&fixture.open().key("files", "size/1000").unwrap().unwrap()), expected);
    }
}

#[test]
fn an_unreadable_folder_never_looks_empty() {
    let mut fixture = Fixture::load("four-drives");
    for name in ["drive1", "drive2"] {
        fixture.drive(name).failing = Some("vault".into());
    }
    fixture.assert_bucket(&fixture.open(), "vault");
    fixture.drive("drive3").failing = Some("vault".into());
    let found = errors(&fixture.open(), "vault");
    assert!(found.iter().all(|(_, error)| matches!(error, Error::Io(_))));
    assert_eq!(Vec::from_iter(found.iter().map(|(place, _)| place)), ["vault/", "vault/held", "vault/held/", "vault/kept", "vault/kept/"]);
    assert_eq!(errors(&fixture.open(), "no-bucket"), [("no-bucket/".to_owned(), Error::Missing)]);
}

#[test]
fn what_is_no_key_is_named_and_the_walk_goes_on() {
    let mut fixture = Fixture::load("one-drive");
    let drive = fixture.drive("drive");
    drive.put("vault/ancient/xl.json", "{}");
    drive.put("vault/ancient/part.1", "bytes");
    drive.put("vault/copied.txt", "text");
    drive.put("vault/lost/some-id/part.1", "bytes");
    drive.edit("vault/held/xl.meta", |bytes| bytes[6] = 4);
    drive.edit("vault/kept/xl.meta", |bytes| edit_records(bytes, |records| replace(records, b"Type\x01", b"Type\x03")));
    drive.put(&format!("vault/{}x", "very-deep/".repeat(300)), "text");
    let expected = [
        Error::OldObjectFormat,
        Error::ForeignFile,
        Error::UnknownFormat("xl.meta 01000400".into()),
        Error::OldObjectFormat,
        Error::OrphanedShards,
        Error::TooLarge { what: "the length of its path", limit: 2048 },
    ];
    assert_eq!(Vec::from_iter(errors(&fixture.open(), "vault").into_iter().map(|(_, error)| error)), expected);
}

#[test]
fn a_version_that_awaits_its_purge_is_deleted() {
    let mut fixture = Fixture::load("one-drive");
    let purge = |records: &mut Vec<u8>| replace(records, b"inline-data", b"purgestatus");
    fixture.drive("drive").edit("vault/held/xl.meta", |bytes| edit_records(bytes, purge));
    let key = fixture.open().key("vault", "held").unwrap().unwrap();
    assert_eq!((key.versions.len(), key.remains), (0, 1));
}

#[test]
fn a_compressed_part_must_have_its_noted_length() {
    for (plain, text) in [(19_999_u16, "a part is longer than its record says"), (20_001, "a part is shorter than its record says")] {
        let mut fixture = Fixture::load("sealed-2023");
        let lie = |records: &mut Vec<u8>| {
            replace(records, b"20000", plain.to_string().as_bytes());
            replace(records, b"PartASizes\x91\xd1\x4e\x20", &[&b"PartASizes\x91\xd1"[..], &plain.to_be_bytes()].concat());
        };
        fixture.drive("drive").edit("packed/lines.log/xl.meta", |bytes| edit_records(bytes, lie));
        let object = current(&fixture.open(), "packed", "lines.log").unwrap();
        assert_eq!(read(&object, 0..object.bytes).unwrap_err(), Error::Damaged(text));
    }
}

#[test]
fn folders_that_are_not_one_whole_volume_are_refused() {
    let pools = Fixture::load("pools-2023");
    assert_eq!(pools.without(&["a1", "a2", "a3"]).refusal(), Error::TooFewDrives { usable: 2, drives: 5 });
    assert_eq!(pools.without(&["b1", "b2", "b3", "b4", "b5"]).refusal(), Error::TooFewDrives { usable: 0, drives: 5 });
    for pool in ['a', 'b'] {
        let mut fixture = pools.clone();
        fixture.drives.retain(|name, _| name.starts_with(pool));
        assert_eq!(fixture.refusal(), Error::MissingPool { found: 1, listed: 2 });
    }
    let one = Fixture::load("refused");
    let beside = |other: &Fixture, name: &str| {
        let mut fixture = one.clone();
        fixture.drives.insert("second".into(), other.drives[name].clone());
        fixture.refusal()
    };
    assert_eq!(beside(&pools, "a1"), Error::ForeignDrive("drive".into()));
    assert_eq!(beside(&one, "drive"), Error::DuplicateDrive("drive".into()));
    assert_eq!(one.without(&["drive"]).refusal(), Error::NoDrives);
    for (format, error) in [
        ("fs", Error::FsFormat),
        ("moved-to-keepstone", Error::Moved),
        ("xl-next", Error::UnknownFormat("xl-next".into())),
        ("\"", Error::Damaged("format.json is malformed")),
    ] {
        let mut fixture = one.clone();
        fixture.drive("drive").edit(FORMAT, |bytes| replace(bytes, b"xl-single", format.as_bytes()));
        assert_eq!(fixture.refusal(), error);
    }
}
