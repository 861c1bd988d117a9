//! The reader on a real file system.

use super::fixture::{Fixture, archive, current, read};
use crate::{DriveFolder, DriveState, Error, RealFolder, Volume};
use std::ffi::OsStr;
use std::fs;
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
