//! The reader sees what MinIO answered over S3, and names what it cannot read.

use super::fixture::{Fixture, current, read};
use crate::{Content, Encryption, Error, MasterKey};
use std::collections::BTreeMap;

fn assert_as_minio(name: &str) {
    let fixture = Fixture::load(name);
    let volume = fixture.open();
    fixture.assert_all(&volume);
    assert!(volume.drives().iter().all(|drive| drive.first_fault.is_none()), "{:?}", volume.drives());
}

#[test]
fn a_sealed_and_compressed_drive_of_2023_reads_as_at_minio() {
    assert_as_minio("sealed-2023");
}

#[test]
fn four_drives_of_which_one_is_stale_read_as_at_minio() {
    assert_as_minio("four-drives");
}

#[test]
fn two_pools_of_three_sets_read_as_at_minio() {
    assert_as_minio("pools-2023");
}

#[test]
fn the_three_old_containers_read_as_at_minio() {
    assert_as_minio("old-containers");
}

#[test]
fn a_range_is_a_slice_of_the_whole() {
    let sealed = Fixture::load("sealed-2023").open();
    let four = Fixture::load("four-drives").open();
    for (volume, bucket, key, border) in [
        (&four, "files", "size/2097157", 1 << 20),
        (&four, "files", "parts", (5 << 20) + 3),
        (&four, "packed", "lines.log", 10_000),
        (&four, "sealed", "parts.log", 5 << 20),
        (&sealed, "sealed", "two-packages", 1 << 16),
    ] {
        let object = current(volume, bucket, key).unwrap();
        let whole = read(&object, 0..object.bytes).unwrap();
        for range in [0..1, border - 1..border + 1, border..border, border..object.bytes, border + 1..object.bytes] {
            assert!(read(&object, range.clone()).unwrap() == whole[range.start as usize..range.end as usize], "{key} {range:?}");
        }
    }
}

#[test]
fn parts_and_encryption_are_as_the_client_sent_them() {
    let volume = Fixture::load("four-drives").open();
    let numbers = |key| Vec::from_iter(current(&volume, "sealed", key).unwrap().parts.iter().map(|part| part.number));
    assert_eq!(["small", "part", "parts.log"].map(numbers), [vec![], vec![5], vec![1, 3]]);
    let context = BTreeMap::from([("a".to_owned(), "2".to_owned()), ("z".to_owned(), "<1>".to_owned())]);
    assert_eq!(
        current(&volume, "sealed", "kms-context").unwrap().encryption,
        Some(Encryption::Kms { key_name: "site-key".into(), context })
    );
}

#[test]
fn a_checksum_that_no_key_opens_is_named() {
    let volume = Fixture::load("four-drives").open();
    for bucket in ["packed", "sealed"] {
        assert!(matches!(current(&volume, bucket, "copy").unwrap().checksum, Err(Error::Damaged(_))));
    }
}

#[test]
fn a_version_that_the_drives_do_not_give_keeps_its_place() {
    let fixture = Fixture::load("refused");
    let mut seen = Vec::new();
    for key in fixture.open().keys("refused", None).map(Result::unwrap) {
        let ids = Vec::from_iter(fixture.expected("refused", &key.name).iter().map(|version| version["id"].clone()));
        // MinIO lists its reminder to delete from the tier as a delete marker, if nothing else is left of the key.
        assert!(key.name == "tiered-deleted" || ids == Vec::from_iter(key.versions.iter().map(|version| version.id.to_string())));
        let errors =
            key.versions.into_iter().map(|version| if let Content::Unreadable(error) = version.content { Some(error) } else { None });
        seen.push((errors.collect::<Vec<_>>(), key.remains));
    }
    assert_eq!(seen, [(vec![Some(Error::CustomerKey), None], 0), (vec![Some(Error::RemoteTier)], 0), (vec![], 1)]);
}

#[test]
fn what_is_sealed_names_the_key_that_it_needs() {
    let fixture = Fixture::load("four-drives");
    let other = MasterKey::parse(&format!("site-key:{}=", "A".repeat(43))).unwrap();
    for (master_key, error) in [(None, Error::NeedsMasterKey("site-key".into())), (Some(other), Error::WrongMasterKey("site-key".into()))] {
        let volume = fixture.open_with(master_key).unwrap();
        assert_eq!(current(&volume, "sealed", "small").unwrap_err(), error);
        assert_eq!(volume.server_settings().unwrap_err().error, error);
        assert!(volume.iam_files().all(|file| file.is_err_and(|finding| finding.error == error)));
        fixture.assert_bucket(&volume, "vault");
    }
    for malformed in ["", "no-colon", "short:AAAA", "name:not base64"] {
        assert_eq!(MasterKey::parse(malformed).err(), Some(Error::MalformedMasterKey));
    }
}

#[test]
fn a_data_key_in_chacha20_is_refused_by_name() {
    let error = current(&Fixture::load("no-aes-2023").open(), "sealed", "small").unwrap_err();
    assert_eq!(error, Error::UnknownFormat("a key in ChaCha20Poly1305".into()));
}
