//! The files of a backup, without a cluster.

use super::name::FileName;
use super::writer::RowWriter;
use super::*;
use bytes::Bytes;
use consensus::export::ExportPage;
use metadata::split::{Child, Ownership, SplitState};
use metadata::{Extent, Position, Range};
use protocol::{BucketId, wire};
use runtime::disk::{Disk, Open};
use runtime::process::block_on;
use runtime::rpc::Secret;
use std::sync::Arc;

const MANIFEST: FileName = FileName { id: BackupId(1_800_000_000), cluster: ClusterId(7), segment: None };
const SEGMENT: FileName = FileName { segment: Some((GroupId(1), 0, 0)), ..MANIFEST };
/// From a second implementation of the format's page, on OpenSSL.
const GOLDEN_SEGMENT: &str = "4b534241434b5550018bf786a5221ed98e000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f\
    0825e0767210a67cb66e1cba7f6b120d5bc160976ca6041189f4625aa5f8defc117983f5dd7c83";
const GOLDEN_MANIFEST: &str = "0180a4a7da06070601020307010101017a037a2d31007f000001010180800400640e6e6f6465203120647269766520310101\
    0101010975732d656173742d31070100010100010000000001000000010101017a037a2d31000080800200000180800480800401000e6e6f64652031\
    20647269766520310064000001000101090201000181800401808004000000818004010301fe8afa8af2c3cca778580001";

fn keys(secret: &str, cluster: ClusterId) -> SecretKeys {
    SecretKeys::new(&Secret(secret.as_bytes().into()), cluster)
}

fn page(table: u8, value: Vec<u8>) -> ExportPage {
    ExportPage { table, rows: vec![("k".into(), value.into())] }
}

fn folder() -> (tempfile::TempDir, Arc<dyn Disk>, Store) {
    let folder = tempfile::tempdir().unwrap();
    let disk = runtime::disk::open_folder(folder.path()).unwrap();
    (folder, disk.clone(), Store::folder(disk))
}

async fn write(store: &Store, name: FileName, secret: &str, pages: &[ExportPage]) -> Manifest {
    let node = "[[node]]\nid = 1\nzone = 'z'\naddress = '127.0.0.1:1'\ndrives = 1";
    let file = format!("id = '{}'\nsecret_file = 's'\nscheme = 'replicas(1)'\nbest_effort = true\npartitions = 1\n{node}", name.cluster);
    let bootstrap = node_local::settings::bootstrap(&toml::from_str(&file).unwrap()).unwrap();
    let spec = node_local::raft_groups::groups(&bootstrap).into_iter().find(|spec| spec.group == GroupId(1)).unwrap();
    let head = ExportHead { applied: 9, term: 2, members: consensus::Members::founding(&spec), state_hash: 3 };
    let (keys, map) = (keys(secret, name.cluster), control::LiveMap::founded(&bootstrap, &[], &[]));
    let mut writer = RowWriter::new(store, &keys, name, head, 0);
    for page in pages {
        writer.append(page).await.unwrap();
    }
    let (FileName { id, cluster, .. }, groups) = (name, vec![writer.finish().await.unwrap()]);
    let manifest = Manifest { id, cluster, level: 6, started_ms: 1, completed_ms: 2, hold_until_ms: 3, bootstrap, map, groups };
    store.write(name, envelope::seal(&keys, name, &wire::encode(&manifest))).await.unwrap();
    manifest
}

#[test]
fn the_bytes_stay_as_documented() {
    let mut plain = envelope::open(&keys("secret", SEGMENT.cluster), SEGMENT, &hex::decode(GOLDEN_SEGMENT).unwrap()).unwrap();
    assert_eq!(ExportPage::split_from(&mut plain), Some(page(0, b"v".into())));
    let (_folder, _, store) = folder();
    assert_eq!(hex::encode(wire::encode(&block_on(write(&store, MANIFEST, "secret", &[page(0, b"v".into())])))), GOLDEN_MANIFEST);
}

/// The rows of a partition that has given the keys above `m` to group 2, and has not pruned them.
fn narrowed() -> SplitState {
    let ownership = Ownership::new(Range::new(None, Some(Position::new(BucketId(7), "m"))), Some(Child::new(GroupId(2), Vec::new())));
    SplitState { ownership, ..SplitState::default() }
}

#[test]
fn only_the_manifest_of_a_split_store_has_ranges_and_their_bytes_stay_as_documented() {
    let (_folder, _, store) = folder();
    let (manifest, mut ranges) = (block_on(write(&store, MANIFEST, "secret", &[page(0, b"v".into())])), BackupRanges::default());
    assert_eq!(ranges.enter(GroupId(1), GroupId(1), SplitState::default()), Extent::WHOLE);
    assert_eq!(hex::encode(ranges.encode_after(&manifest)), GOLDEN_MANIFEST);
    ranges.enter(GroupId(1), GroupId(1), narrowed());
    assert_eq!(hex::encode(ranges.encode_after(&manifest)), format!("{GOLDEN_MANIFEST}0000010101000107016d0000"));
    assert_eq!(BackupRanges::decode_after(&ranges.encode_after(&manifest)).unwrap(), (manifest, ranges));
}

#[test]
fn a_partition_that_split_before_its_export_needs_the_file_of_its_child() {
    let (_folder, _, store) = folder();
    let (mut manifest, mut ranges) = (block_on(write(&store, MANIFEST, "secret", &[])), BackupRanges::default());
    assert_eq!(ranges.enter(GroupId(1), GroupId(1), narrowed()).next, Some(GroupId(2)));
    let verified = block_on(async {
        store.write(MANIFEST, envelope::seal(&keys("secret", MANIFEST.cluster), MANIFEST, &ranges.encode_after(&manifest))).await.unwrap();
        Backup::open(&store, None, b"secret").await.unwrap().verify().await
    });
    assert!(verified.unwrap_err().to_string().contains("lacks a partition"));

    let mut child = SplitState::default();
    child.ownership.range.low = narrowed().ownership.range.high;
    manifest.groups.push(GroupFile { group: GroupId(2), ..manifest.groups[0].clone() });
    ranges.enter(GroupId(2), GroupId(1), child.clone());
    assert!(ranges.leave_no_gap(&manifest) && ranges::check_serving(&child).is_ok());
    child.awaits_range = true;
    assert!(ranges::check_serving(&child).is_err());
}

#[test]
fn any_flipped_bit_or_cut_is_damage_and_not_a_wrong_secret() {
    let (golden, keys) = (hex::decode(GOLDEN_SEGMENT).unwrap(), keys("secret", SEGMENT.cluster));
    let is_damaged = |file: &[u8]| matches!(envelope::open(&keys, SEGMENT, file), Err(Error::Damaged { .. }));
    for bit in 0..golden.len() * 8 {
        let mut file = golden.clone();
        file[bit / 8] ^= 1 << (bit % 8);
        assert!(is_damaged(&file) && is_damaged(&golden[..bit / 8]), "{bit}");
    }
    assert_ne!(envelope::seal(&keys, SEGMENT, b"rows"), envelope::seal(&keys, SEGMENT, b"rows"), "each file has its own salt");
}

quickcheck::quickcheck! {
    fn no_other_file_with_a_right_checksum_opens(kept: u8, added: Vec<u8>) -> bool {
        let golden = hex::decode(GOLDEN_SEGMENT).unwrap();
        let mut file = [&golden[..usize::from(kept) % golden.len()], &added].concat();
        file.extend(envelope::checksum(&file));
        envelope::open(&keys("secret", SEGMENT.cluster), SEGMENT, &file).is_ok() == (file == golden)
    }

    fn only_our_own_names_parse(id: u32, cluster: u128, segment: Option<(u64, u32, u32)>, at: usize, added: String) -> bool {
        let segment = segment.map(|(group, attempt, index)| (GroupId(group), attempt, index));
        let name = FileName { id: BackupId(id.into()), cluster: ClusterId(cluster), segment };
        let mut text = name.to_string();
        let is_sound = FileName::parse(&text) == Some(name) && runtime::disk::is_sound_name(&text);
        text.insert_str(at % text.len(), &added);
        is_sound && (added.is_empty() || FileName::parse(&text) != Some(name))
    }
}

#[test]
fn rows_read_back_unless_a_segment_is_missing_or_exchanged() {
    let ((_folder, disk, store), pages) = (folder(), [page(0, vec![1; 8 << 20]), page(0, vec![2]), page(1, vec![3])]);
    block_on(async {
        assert_eq!(write(&store, MANIFEST, "secret", &pages).await.groups[0].segments, 2);
        let backup = Backup::open(&store, None, b"secret").await.unwrap();
        let mut rows = backup.rows(GroupId(1)).unwrap();
        for page in pages.into_iter().map(Some).chain([None]) {
            assert!(rows.next().await.unwrap() == page);
        }
        let second = FileName { segment: Some((GroupId(1), 0, 1)), ..MANIFEST };
        for (name, fault) in [(SEGMENT, "altered or renamed"), (second, "does not match")] {
            store.write(second, envelope::seal(&backup.keys, name, &[])).await.unwrap();
            assert!(backup.verify().await.unwrap_err().to_string().contains(fault));
        }
        disk.remove(&second.to_string()).unwrap();
        assert!(backup.verify().await.unwrap_err().to_string().contains("not found"));
    });
}

#[test]
fn the_newest_manifest_of_the_secret_is_chosen_and_other_files_are_left_alone() {
    let (_folder, disk, store) = folder();
    let name = |id, cluster| FileName { id: BackupId(id), cluster: ClusterId(cluster), segment: None };
    let chosen = async |id: Option<u64>, secret: &str| {
        Backup::open(&store, id.map(BackupId), secret.as_bytes())
            .await
            .map(|backup| backup.manifest().id.0)
            .map_err(|error| error.to_string())
    };
    block_on(async {
        store.write(SEGMENT, Bytes::new()).await.unwrap();
        assert!(chosen(None, "a").await.unwrap_err().contains("no complete backup"));
        for (id, cluster, secret) in [(1, 7, "a"), (2, 7, "a"), (2, 8, "b"), (4, 9, "b")] {
            write(&store, name(id, cluster), secret, &[]).await;
        }
        assert_eq!([chosen(None, "a").await, chosen(Some(1), "a").await], [Ok(2), Ok(1)]);
        assert!(chosen(None, "b").await.unwrap_err().contains("several clusters"));
        assert!(chosen(None, "c").await.unwrap_err().contains("fingerprint"));
        store.write(name(2, 7), Bytes::new()).await.unwrap();
        assert!(chosen(None, "a").await.unwrap_err().contains("damaged"));
        let foreign = format!("{}-copy", name(2, 7));
        disk.open(&foreign, Open::New).unwrap();
        #[allow(clippy::disallowed_methods, reason = "a test deletes without asking")]
        let token = protocol::DeletionToken::unchecked();
        store.delete(token, ClusterId(7), &[2].into()).await.unwrap();
        assert_eq!((chosen(None, "a").await, chosen(Some(2), "b").await), (Ok(1), Ok(2)));
        assert!(disk.open(&foreign, Open::Existing).is_ok());
    });
}
