//! The real binary on a small file system that another writer keeps full: it starts, reads and deletes, and takes writes again when there is space.

use crate::server::{Up, folders};
use crate::three_zones::said;
use jepsen_like::s3::{Client, Content};
use runtime::process::block_on;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const BUCKET: &str = "full";
/// What the drives' logs and states take at first, nearly three times.
pub(crate) const SIZE: &str = "768m";
/// For what follows within seconds on a quiet machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// A file system of its own, unmounted when dropped.
pub(crate) struct Mount {
    pub folder: tempfile::TempDir,
    tenant: Option<Tenant>,
}

/// A thread that takes all free space, including any that is reclaimed.
struct Tenant {
    leaves: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Mount {
    /// Where mounting is not allowed, reports the calling test as skipped and returns `None`.
    pub(crate) fn new(size: &str) -> Option<Mount> {
        let folder = tempfile::tempdir().unwrap();
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"]).arg(folder.path()).output();
        if mounted.is_ok_and(|output| output.status.success()) {
            return Some(Mount { folder, tenant: None });
        }
        // The test harness would hide `eprintln!`.
        let line = format!("SKIPPED TEST {}: cannot mount a tmpfs, which needs root\n", std::thread::current().name().unwrap());
        std::io::stderr().write_all(line.as_bytes()).unwrap();
        None
    }

    /// Beyond `count` files and folders, creating one fails as on a full disk.
    fn allow_files(&self, count: u32) {
        assert!(
            Command::new("mount").args(["-o", &format!("remount,nr_inodes={count}")]).arg(self.folder.path()).status().unwrap().success()
        );
    }

    fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    fn filler(&self) -> PathBuf {
        self.folder.path().join("filler")
    }

    /// From now on there is no space.
    pub(crate) fn fill(&mut self) {
        let mut filler = OpenOptions::new().append(true).create(true).open(self.filler()).unwrap();
        let mut take = move || {
            for bytes in [1 << 20, 4096] {
                while filler.write_all(&vec![1; bytes]).is_ok() {}
            }
        };
        take();
        let leaves = Arc::new(AtomicBool::new(false));
        let told = leaves.clone();
        let thread = std::thread::spawn(move || {
            while !told.load(Ordering::Relaxed) {
                take();
                std::thread::sleep(Duration::from_millis(1));
            }
        });
        self.tenant = Some(Tenant { leaves, thread });
    }

    pub(crate) fn free(&mut self) {
        let Tenant { leaves, thread } = self.tenant.take().unwrap();
        leaves.store(true, Ordering::Relaxed);
        thread.join().unwrap();
        fs::remove_file(self.filler()).unwrap();
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        if self.tenant.is_some() {
            self.free();
        }
        let _ = Command::new("umount").arg("-l").arg(self.folder.path()).status();
    }
}

fn content(number: u64) -> Content {
    Content::new(number, if number.is_multiple_of(2) { 1000 } else { 200_000 })
}

/// Write until it is answered with `status`; `None`: until it succeeds.
async fn put_until(client: &Client, key: &str, bytes: u64, status: Option<u16>) {
    // A write gets 507 at the latest three minutes after the store last freed something. After a start, collecting the deleted
    // objects can take two minutes, so the two together can exceed five minutes.
    let deadline = Instant::now() + if status.is_some() { 10 * PATIENCE } else { PATIENCE };
    loop {
        let answer = client.put(BUCKET, key, Content::new(7, bytes)).await;
        let told = answer.as_ref().err().map(ToString::to_string);
        if answer.err().map(|error| error.status()) == status.map(Some) {
            if let Some(told) = told {
                assert!(told.contains("the store is full"), "{told}");
            }
            return;
        }
        assert!(Instant::now() < deadline, "{bytes} bytes, {status:?} wanted: {told:?}");
        runtime::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Objects `from..40` are there, and can be deleted one after another; returns the next.
async fn reads_and_deletes(client: &Client, from: u64) -> u64 {
    put_until(client, "refused", 100_000, Some(507)).await;
    put_until(client, "refused", 1000, Some(507)).await;
    for number in from..40 {
        let reply = client.get_stream(BUCKET, &format!("object-{number:02}")).await.unwrap_or_else(|error| panic!("{number}: {error}"));
        reply.verify(content(number)).await.unwrap_or_else(|error| panic!("{number}: {error}"));
    }
    for number in from..from + 5 {
        client.delete(BUCKET, &format!("object-{number:02}")).await.unwrap_or_else(|error| panic!("{number}: {error}"));
    }
    let listed = client.list_all(BUCKET, "object", 1000).await.unwrap();
    assert_eq!(listed.len() as u64, 40 - from - 5);
    from + 5
}

async fn writes(client: &Client) {
    for bytes in [100_000, 1000] {
        put_until(client, "again", bytes, None).await;
    }
    client.delete(BUCKET, "again").await.unwrap();
}

/// As a drive has none that was written by the first release.
fn remove_spares(data: &Path) {
    for folder in folders(data) {
        for file in fs::read_dir(folder.join("raft")).unwrap().map(|file| file.unwrap()) {
            let name = file.file_name().to_string_lossy().into_owned();
            if name.starts_with("spare-") || name.starts_with("room-") {
                fs::remove_file(file.path()).unwrap();
            }
        }
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_drive_without_inodes_is_full_until_it_has_some_again() {
        let Some(mount) = Mount::new(SIZE) else { return };
        let up = Up::start(&mount.data());
        let data = mount.data();
        let status = || said(&["status", "--data", data.to_str().unwrap()]);
        block_on(async { up.client().create_bucket(BUCKET).await.unwrap() });
        mount.allow_files(1000);
        let crowd = mount.filler();
        fs::create_dir(&crowd).unwrap();
        (0..).take_while(|number: &u32| fs::write(crowd.join(number.to_string()), "").is_ok()).for_each(drop);
        crate::watched::until(status, |said| !said.success && said.stdout.contains("has run out of inodes"));
        block_on(async { put_until(&up.client(), "refused", 100_000, Some(507)).await });
        fs::remove_dir_all(crowd).unwrap();
        block_on(async { writes(&up.client()).await });
        crate::watched::until(status, |said| said.success);
        up.stop();
    }

    #[test]
    fn a_store_without_inodes_starts_reads_and_deletes() {
        let Some(mount) = Mount::new(SIZE) else { return };
        let up = Up::start(&mount.data());
        block_on(async {
            let client = up.client();
            client.create_bucket(BUCKET).await.unwrap();
            for number in 0..2 {
                client.put(BUCKET, &format!("object-{number}"), content(number)).await.unwrap();
            }
        });
        up.kill();
        mount.allow_files(1000);
        fs::create_dir(mount.filler()).unwrap();
        (0..).take_while(|number: &u32| fs::write(mount.filler().join(number.to_string()), "").is_ok()).for_each(drop);
        let up = Up::start(&mount.data());
        block_on(async {
            let client = up.client();
            for number in 0..2 {
                client.get_stream(BUCKET, &format!("object-{number}")).await.unwrap().verify(content(number)).await.unwrap();
                client.delete(BUCKET, &format!("object-{number}")).await.unwrap();
            }
            assert!(client.list_all(BUCKET, "object", 1000).await.unwrap().is_empty());
        });
    }

    #[test]
    fn a_full_store_starts_reads_and_deletes_and_writes_again_when_there_is_space() {
        let Some(mut mount) = Mount::new(SIZE) else { return };
        let mut up = Up::start(&mount.data());
        assert!(up.printed.contains("unsupported file system: tmpfs"), "{}", up.printed);
        let mut next = block_on(async {
            let client = up.client();
            client.create_bucket(BUCKET).await.unwrap();
            for number in 0..40 {
                client.put(BUCKET, &format!("object-{number:02}"), content(number)).await.unwrap();
            }
            mount.fill();
            let next = reads_and_deletes(&client, 0).await;
            mount.free();
            writes(&client).await;
            next
        });
        for spares in [true, false] {
            mount.fill();
            up.kill();
            if !spares {
                remove_spares(&mount.data());
            }
            for _ in 0..8 {
                up = Up::start(&mount.data());
                up.kill();
            }
            up = Up::start(&mount.data());
            next = block_on(async {
                let client = up.client();
                let next = reads_and_deletes(&client, next).await;
                mount.free();
                writes(&client).await;
                next
            });
        }
        up.stop();
    }

    #[test]
    fn a_burst_of_inline_objects_leaves_the_margin_of_a_disk_that_six_drives_share() {
        let Some(mount) = Mount::new("600m") else { return };
        let up = Up::start(&mount.data());
        block_on(async {
            let client = up.client().with_timeout(2 * PATIENCE);
            client.create_bucket(BUCKET).await.unwrap();
            let deadline = Instant::now() + 10 * PATIENCE;
            let write = async |writer| {
                for number in 0u64.. {
                    assert!(Instant::now() < deadline, "the store does not fill up");
                    let answer = client.put(BUCKET, &format!("{writer}-{number}"), Content::new(number, 8000)).await;
                    if answer.is_err_and(|error| error.status() == Some(507)) {
                        break;
                    }
                }
            };
            futures::future::join_all((0..32u64).map(write)).await;
            client.put(BUCKET, "lock", Content::new(1, 150)).await.unwrap();
        });
        // A stop writes all rows to their files.
        up.stop();
        let space = runtime::disk::open_folder(mount.folder.path()).unwrap().space().unwrap();
        assert!(protocol::limits::takes_inline_object(space.free, space.total, 150), "only {} bytes are free", space.free);
    }

    #[test]
    fn drive_add_waits_at_each_file_that_finds_no_space_until_the_drive_is_in_use() {
        let Some(mount) = Mount::new(SIZE) else { return };
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        let up = Up::start(&data);
        let (data, drive) = (data.to_str().unwrap(), mount.folder.path().to_str().unwrap());
        // The root, the request and the lock.
        mount.allow_files(3);
        let added = std::thread::scope(|scope| {
            let adding = scope.spawn(|| said(&["drive", "add", drive, "--data", data, "--wait", "120"]));
            for count in (4..).take_while(|_| !adding.is_finished()) {
                // The node tries once a second.
                std::thread::sleep(Duration::from_millis(1500));
                mount.allow_files(count);
            }
            adding.join().unwrap()
        });
        assert!(added.success && added.stderr.contains("as soon as its file system has space"), "{added:?}");
        assert!(mount.folder.path().join("replicas-created").exists(), "the command ended before the drive was in use");
        mount.allow_files(10_000);
        crate::watched::until(|| said(&["status", "--data", data]), |said| said.success && said.stdout.contains("7 drives"));
        up.stop();
    }
}
