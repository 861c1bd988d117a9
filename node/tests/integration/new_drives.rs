//! Disks die and are swapped, one after another, and so are whole machines: nothing is lost, though more die than any parity has.

use crate::process::Process;
use crate::released::archive;
use crate::released::want::ExpectedContent;
use crate::server::{Up, folders, keepstone, remove_drive};
use crate::three_zones::{Zones, said};
use crate::watched::keep_renewing_copies;
use jepsen_like::s3::{Client, Content};
use runtime::process::block_on;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

const BUCKET: &str = "lasting";

fn content(number: u64) -> Content {
    Content::new(number, [2_000, 200_000, 9_000_000][(number % 3) as usize])
}

fn write(client: &Client, numbers: std::ops::Range<u64>) {
    block_on(async {
        for number in numbers {
            client.put(BUCKET, &format!("object-{number}"), content(number)).await.unwrap_or_else(|error| panic!("{number}: {error}"));
        }
    });
}

fn read(client: &Client, numbers: std::ops::Range<u64>) {
    block_on(async {
        for number in numbers {
            let reply = client.get_stream(BUCKET, &format!("object-{number}")).await.unwrap_or_else(|error| panic!("{number}: {error}"));
            reply.verify(content(number)).await.unwrap_or_else(|error| panic!("{number}: {error}"));
        }
    });
}

/// Bytes that slot files take of their disks.
fn on_disk(data: &Path) -> u64 {
    let slots = folders(data).into_iter().flat_map(|folder| fs::read_dir(folder.join("slots")).into_iter().flatten().flatten());
    slots.map(|file| file.metadata().map_or(0, |found| found.blocks() * 512)).sum()
}

fn empty(folder: &Path) {
    remove_drive(folder);
    fs::create_dir(folder).unwrap();
}

/// Until the slot files of `data` take no more than `bytes` of their disks.
fn wait_for_space(data: &Path, bytes: u64) {
    let deadline = Instant::now() + Duration::from_secs(240);
    while on_disk(data) > bytes {
        assert!(Instant::now() < deadline, "{} KiB are taken, {} are to be", on_disk(data) >> 10, bytes >> 10);
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// Waits for a new drive in `folder`.
fn replacing(folder: &Path) -> Process {
    let mut command = keepstone();
    command.args(["drive", "replace", "--wait", "240"]).arg(folder).stdout(Stdio::null());
    Process::start(&mut command)
}

mod slow {
    use super::*;

    #[test]
    fn each_folder_of_one_machine_can_be_lost_in_its_turn() {
        let folder = tempfile::tempdir().unwrap();
        let mut up = Up::start(folder.path());
        block_on(async { up.client().create_bucket(BUCKET).await.unwrap() });
        write(&up.client(), 0..12);
        let folders = folders(folder.path());
        // Bytes that are to come back until the end.
        let passing = Content::new(99, 64 << 20);
        block_on(async { up.client().put(BUCKET, "passing", passing).await.unwrap() });
        let taken = on_disk(folder.path());
        block_on(async { up.client().delete(BUCKET, "passing").await.unwrap() });
        let replace = |drive: usize, more: &[&str]| said(&[&["drive", "replace", folders[drive].to_str().unwrap()], more].concat());

        let serves = replace(0, &[]);
        assert!(!serves.success && serves.stderr.contains("not empty") && !serves.stderr.contains("move its contents"), "{serves:?}");
        for (drive, lost) in folders.iter().enumerate().take(4) {
            if drive == 2 {
                // Nothing empty becomes a drive by a start alone; that takes a replacement request.
                up.stop();
                empty(lost);
                up = Up::start(folder.path());
                assert!(up.printed.contains("REFUSED"), "{}", up.printed);
            } else {
                empty(lost);
            }
            let told = replace(drive, &["--wait", "120"]);
            assert!(told.success && told.stdout.contains("rebuild is complete"), "{told:?}");
            read(&up.client(), 0..12 + drive as u64);
            write(&up.client(), 12 + drive as u64..13 + drive as u64);
        }
        // A copy on request ends the wait for the scheduled one.
        crate::watched::until(|| said(&["backup", "copy", "--data", folder.path().to_str().unwrap()]), |said| said.success);
        wait_for_space(folder.path(), taken - (60 << 20));
        // More than there is parity were replaced by now: all of it lies on the new ones, also after a start.
        up.kill();
        let up = Up::start(folder.path());
        assert!(!up.printed.contains("REFUSED"), "{}", up.printed);
        read(&up.client(), 0..16);
        up.stop();
    }

    #[test]
    fn every_machine_can_be_renewed_in_its_turn() {
        let folder = tempfile::tempdir().unwrap();
        let zones = Zones::new(folder.path());
        zones.script(&["up"]);
        let clients = zones.clients();
        block_on(async { clients[0].create_bucket(BUCKET).await.unwrap() });
        write(&clients[0], 0..8);
        for node in 1..=6u16 {
            zones.kill(node);
            let drives: Vec<_> = (1..=2).map(|drive| zones.drive(node, drive)).collect();
            drives.iter().for_each(|drive| empty(drive));
            let waiting: Vec<Process> = drives.iter().map(|drive| replacing(drive)).collect();
            std::thread::sleep(Duration::from_millis(300));
            zones.start(node);
            zones.serves(node);
            let began = Instant::now();
            for mut replacing in waiting {
                assert!(replacing.wait().success(), "node {node} after {:?}", began.elapsed());
            }
            read(&clients[usize::from(node) - 1], 0..8);
        }
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            let status = zones.try_keepstone(3, &["status"]);
            if status.success && status.stdout.starts_with("all is well") {
                break;
            }
            assert!(Instant::now() < deadline, "{status:?}");
            std::thread::sleep(Duration::from_secs(1));
        }
        zones.down();
    }

    #[test]
    fn what_the_first_release_stored_is_made_whole_again_and_gives_its_space_back() {
        let release = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/32541a8");
        let folder = tempfile::tempdir().unwrap();
        archive::unpack(&release.join("one-process-killed.tar.zst"), folder.path());
        let data = folder.path().join("data");
        let want = ExpectedContent::read(&release.join("want.json"));
        let up = Up::start(&data);
        let _renewing = keep_renewing_copies(&data);
        // As many as the parity has, and one more.
        for lost in folders(&data).iter().take(3) {
            empty(lost);
            let told = said(&["drive", "replace", lost.to_str().unwrap(), "--wait", "120"]);
            assert!(told.success && told.stdout.contains("rebuild is complete"), "{told:?}");
        }
        let wrong = block_on(want.check(&up.client()));
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
        let taken = on_disk(&data);
        let deleted = block_on(want.delete_objects(&up.client()));
        // With parity it was half as much again.
        wait_for_space(&data, taken - deleted * 7 / 5);
        up.stop();
    }
}
