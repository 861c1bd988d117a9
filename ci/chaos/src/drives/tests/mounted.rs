//! A drive as the kernel shows it. No step has a time limit.

use crate::drives::{Condition, CutEffect, Damage, Drive, Image};
use crate::isolation::report_skipped;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{ptr, thread};

/// Give this thread mounts of its own, which end with it.
fn isolate() -> io::Result<()> {
    // SAFETY: the path is a string that ends in a zero. A change of propagation reads no other pointer.
    let is_private = unsafe {
        libc::unshare(libc::CLONE_NEWNS) == 0
            && libc::mount(ptr::null(), c"/".as_ptr(), ptr::null(), libc::MS_REC | libc::MS_PRIVATE, ptr::null()) == 0
    };
    is_private.ok_or_else(io::Error::last_os_error)
}

#[test]
fn faults_show_through_a_real_mount() {
    let folder = tempfile::tempdir().unwrap();
    let path = &folder.path().join("one");
    let drive = match isolate().and_then(|()| Drive::mount(path, 1 << 20, 1).map_err(io::Error::other)) {
        Ok(drive) => drive,
        Err(error) => return report_skipped(&format!("it needs root and FUSE: {error}")),
    };
    power_cut(&drive, path);
    waiting(&drive, &path.join("d/kept"));
    exchanges(&drive, path);
    drive.cover(None).unwrap();
    drive.begin(Condition::Gone);
    drop(drive);
    fs::remove_dir(path).expect("nothing is mounted there");
}

fn power_cut(drive: &Drive, path: &Path) {
    let [folder, kept, moved] = ["d", "d/kept", "moved"].map(|name| path.join(name));
    fs::create_dir(&folder).unwrap();
    fs::write(&kept, [1; 5000]).unwrap();
    for synced in [path, &folder, &kept] {
        File::open(synced).unwrap().sync_all().unwrap();
    }
    let open = File::create(&kept).unwrap();
    open.try_lock().unwrap();
    assert!(File::open(&kept).unwrap().try_lock().is_err());
    open.write_all_at(b"new", 0).unwrap();
    fs::rename(&kept, &moved).unwrap();
    assert_eq!(fs::read(&moved).unwrap(), b"new");
    for number in 0..200 {
        File::create(folder.join(format!("{number:0200}"))).unwrap();
    }
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 200);

    assert_eq!(drive.cut_power(CutEffect::Dropped), 202);
    assert!(open.write_all_at(b"late", 0).is_err());
    assert!(!moved.try_exists().unwrap());
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
    assert_eq!(fs::read(&kept).unwrap(), [1; 5000]);
}

fn waiting(drive: &Drive, file: &Path) {
    for is_killed in [true, false] {
        drive.begin(Condition::Stuck);
        let mut child = Command::new("sync").arg(file).spawn().unwrap();
        while !drive.holds_a_sync() {
            assert_eq!(child.try_wait().unwrap(), None);
            thread::sleep(Duration::from_millis(2));
        }
        if is_killed {
            child.kill().unwrap();
            child.wait().unwrap();
        }
        drive.end(Condition::Stuck);
        assert_eq!(child.wait().unwrap().success(), !is_killed);
    }
    drive.begin(Condition::Slow { factor: 100 });
    let start = Instant::now();
    File::open(file).unwrap().sync_data().unwrap();
    assert!(start.elapsed() >= Duration::from_millis(40));
    drive.end(Condition::Slow { factor: 100 });
}

fn exchanges(drive: &Drive, path: &Path) {
    let (kept, old) = (path.join("d/kept"), drive.copy());
    let (open, mut data) = (File::open(&kept).unwrap(), [0; 5000]);
    open.read_exact_at(&mut data, 0).unwrap();
    drive.damage(Damage::BitRot, "d/").unwrap();
    drive.cover(None).unwrap();
    assert_eq!(fs::metadata(path).unwrap().dev(), fs::metadata(path.parent().unwrap()).unwrap().dev());
    open.read_exact_at(&mut data, 0).unwrap();
    assert_ne!(data, [1; 5000]);
    drive.uncover().unwrap();
    assert!(kept.exists());
    drive.replace(Image::default());
    assert!(!kept.exists());

    let other = Drive::mount(&path.with_file_name("other"), 1 << 20, 2).unwrap();
    other.replace(old);
    drive.cover(Some(&other)).unwrap();
    assert_eq!(fs::read(&kept).unwrap(), [1; 5000]);
    drive.uncover().unwrap();
}
