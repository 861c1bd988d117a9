//! The reader, and what the freeing asks of a drive, on a real file system.

use super::fixture::{Fixture, archive, current, read};
use crate::{DriveFolder, DriveState, Error, RealFolder, Volume, WritableFolder, hand_over, is_moved, mark_moved};
use std::ffi::OsStr;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;

fn unpack() -> (tempfile::TempDir, Volume) {
    let folder = tempfile::tempdir().unwrap();
    archive("one-drive").unpack(folder.path()).unwrap();
    let drives = ["drive", "absent"].map(|name| Arc::new(RealFolder::new(&folder.path().join(name))) as Arc<dyn DriveFolder>);
    (folder, Volume::open(drives.into(), None).unwrap())
}

/// Every write, and every new name in a folder, renews this time.
fn change_times(path: &Path) -> Vec<(PathBuf, i64, i64)> {
    let found = fs::metadata(path).unwrap();
    let below = fs::read_dir(path).into_iter().flatten().flat_map(|entry| change_times(&entry.unwrap().path()));
    below.chain([(path.to_owned(), found.ctime(), found.ctime_nsec())]).collect()
}

#[test]
fn one_drive_reads_as_at_minio_and_stays_unchanged() {
    let (folder, volume) = unpack();
    let before = change_times(folder.path());
    Fixture::load("one-drive").assert_all(&volume);
    assert_eq!(volume.drives()[1].state, DriveState::Unused(Error::Missing));
    assert_eq!(change_times(folder.path()), before);
}

#[test]
fn no_link_is_followed_and_no_pipe_is_waited_for() {
    let (folder, volume) = unpack();
    let at = |path: &str| folder.path().join(path);
    for (path, outside) in [("drive/history", "bucket"), ("drive/vault/held", "key"), ("drive/vault/kept/xl.meta", "file")] {
        fs::rename(at(path), at(outside)).unwrap();
        symlink(at(outside), at(path)).unwrap();
    }
    fs::create_dir(at("drive/vault/pipe")).unwrap();
    rustix::fs::mknodat(rustix::fs::CWD, at("drive/vault/pipe/xl.meta"), rustix::fs::FileType::Fifo, rustix::fs::Mode::RUSR, 0).unwrap();
    fs::create_dir(at("drive/vault").join(OsStr::from_bytes(b"\xff\x1b"))).unwrap();
    for name in [".keepstone", "lost+found", ".snapshots"] {
        fs::create_dir(at("drive").join(name)).unwrap();
    }

    let findings = Vec::from_iter(volume.buckets().filter_map(Result::err));
    assert_eq!(findings, [Error::ForeignFile.at(".snapshots"), Error::Link.at("history")]);
    let findings = Vec::from_iter(volume.keys("vault", None).map(|key| key.unwrap_err().to_string()));
    let places = Vec::from_iter(findings.iter().map(|text| text.split('"').nth(1).unwrap()));
    assert_eq!(places, ["vault/held", "vault/kept", "vault/kept/xl.meta", "vault/pipe", "vault/pipe/xl.meta", "vault/\u{fffd}\\u{1b}"]);
    for (bucket, key) in [("history", "doc"), ("vault", "held"), ("..", "key"), ("vault", "../../key")] {
        assert!(matches!(volume.key(bucket, key).unwrap_err().error, Error::Io(_)), "{bucket} {key}");
    }
}

#[test]
fn an_inline_shard_that_was_replaced_meanwhile_is_not_read() {
    let (folder, volume) = unpack();
    let object = current(&volume, "files", "both-x").unwrap();
    // Both containers have the same length, so the other shard lies at the same offset, and its hash is right.
    let path = |key: &str| folder.path().join(format!("drive/files/{key}/xl.meta"));
    assert_eq!(fs::metadata(path("both-x")).unwrap().len(), fs::metadata(path("both-y")).unwrap().len());
    fs::copy(path("both-y"), path("both-x")).unwrap();
    assert!(read(&object, 0..object.bytes).is_err());
}

#[test]
fn a_removal_takes_one_name_and_follows_no_link() {
    let (folder, _) = unpack();
    let at = |path: &str| folder.path().join(path);
    let drive = RealFolder::new(&at("drive"));
    fs::rename(at("drive/vault"), at("outside")).unwrap();
    symlink(at("outside"), at("drive/vault")).unwrap();
    fs::create_dir(at("outside/empty")).unwrap();
    symlink(at("outside/held/xl.meta"), at("drive/files/link")).unwrap();
    symlink(at("outside/held/xl.meta"), at("drive/.minio.sys/note.keepstone-draft")).unwrap();
    let outside = change_times(&at("outside"));

    for path in ["vault/held/xl.meta", "vault", "files/link", "files/both", "../outside/held/xl.meta", "files/..", ""] {
        assert!(drive.remove_file(path).is_err(), "{path}");
    }
    for path in ["vault/empty", "vault", "../outside/empty", ""] {
        assert!(drive.remove_empty_folder(path).is_err(), "{path}");
    }
    assert!(drive.replace("vault/held/xl.meta", b"new").is_err());
    drive.replace(".minio.sys/note", b"new").unwrap();
    assert_eq!(fs::read(at("drive/.minio.sys/note")).unwrap(), b"new");
    assert_eq!(change_times(&at("outside")), outside);
    assert!(at("drive/vault").is_symlink() && at("drive/files/link").is_symlink());

    drive.remove_file("files/both/xl.meta").unwrap();
    assert_eq!(drive.remove_file("files/both/xl.meta").unwrap_err().kind(), ErrorKind::NotFound);
    assert_eq!(drive.remove_empty_folder("files/both").unwrap_err().kind(), ErrorKind::DirectoryNotEmpty);
    assert!(at("drive/files/both/inner/xl.meta").exists());
}

#[test]
fn the_files_of_a_key_are_only_those_that_it_names() {
    let (folder, volume) = unpack();
    let at = |path: &str| folder.path().join("drive").join(path);
    let before = volume.key_files("files", "parts").unwrap();
    let own = &before.drives[0];
    assert_eq!(own.parts, ["part.1", "part.4"].map(|name| format!("{}/{name}", own.part_folders[0])));
    fs::write(at(&own.part_folders[0]).join("part.2"), "a stranger's").unwrap();
    assert_eq!(volume.key_files("files", "parts").unwrap(), before);

    fs::rename(at(&own.parts[0]), at("../outside")).unwrap();
    symlink(at("../outside"), at(&own.parts[0])).unwrap();
    assert!(volume.key_files("files", "parts").is_err());
    fs::write(at("files/both/xl.meta"), "not MinIO's").unwrap();
    assert!(volume.key_files("files", "both").is_err());

    let flagged = Fixture::load("four-drives").open().key_files("rewritten", "flagged").unwrap();
    assert_eq!(Vec::from_iter(flagged.drives.iter().map(|drive| drive.parts.len())), [1; 4], "its flag says that it is inline");
}

#[test]
fn the_copy_of_another_minios_object_does_not_pass_for_remains() {
    let copied = Fixture::load("one-drive").drives["drive"].entries["files/both-x/xl.meta"].clone().unwrap();
    let mut fixture = Fixture::load("four-drives");
    fixture.drive("drive1").put("files/copied/xl.meta", copied);
    let volume = fixture.open();
    assert!(volume.key("files", "copied").unwrap().unwrap().versions.is_empty());
    assert!(matches!(volume.key_files("files", "copied").unwrap_err().error, Error::Damaged(_)));
}

#[test]
fn a_moved_drive_opens_only_for_the_freeing() {
    let (folder, _) = unpack();
    let drive = Arc::new(RealFolder::new(&folder.path().join("drive")));
    let drives = vec![drive.clone() as Arc<dyn DriveFolder>];
    assert!(!is_moved(&drives));
    for _ in 0..2 {
        mark_moved(&*drive).unwrap();
    }
    assert!(is_moved(&drives));
    assert_eq!(Volume::open(drives.clone(), None).err().unwrap().error, Error::Moved);
    Fixture::load("one-drive").assert_bucket(&Volume::open_moved(drives, None).unwrap(), "history");
}

#[test]
fn only_the_files_of_keys_are_handed_over() {
    let (folder, volume) = unpack();
    let at = |path: &str| folder.path().join("drive").join(path);
    let owner = |path: &str| fs::symlink_metadata(at(path)).unwrap().uid();
    if owner(".minio.sys") != 0 {
        eprintln!("SKIPPED TEST only_the_files_of_keys_are_handed_over: it needs root");
        return;
    }
    fs::write(at("files/both/notes.txt"), "a stranger's").unwrap();
    fs::create_dir(at("certs")).unwrap();
    fs::write(at("certs/private.key"), "a stranger's").unwrap();
    fs::rename(at("vault/held"), at("../outside")).unwrap();
    symlink(at("../outside"), at("vault/held")).unwrap();
    fs::hard_link(at("vault/kept/xl.meta"), at("../second-name")).unwrap();
    hand_over(&[at("")], 10_001, 10_001).unwrap();

    let part = volume.key_files("files", "parts").unwrap().drives.remove(0).parts.remove(0);
    for path in [".minio.sys", ".minio.sys/format.json", "nothing", "files/size", "files/both/inner/xl.meta", "vault/kept", part.as_str()] {
        assert_eq!(owner(path), 10_001, "{path}");
    }
    for path in ["files/both/notes.txt", "certs", "certs/private.key", "vault/held", "../outside", "../outside/xl.meta", "../second-name"] {
        assert_eq!(owner(path), 0, "{path}");
    }
}
