//! Three machines with one small drive each, which clients fill until they get 507.

use crate::full::Mount;
use crate::small_clusters::{put_with_retries, three_machines};
use crate::three_zones::{Zones, said};
use jepsen_like::s3::Content;
use runtime::process::block_on;
use std::cell::{Cell, RefCell};
use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::process::Command;
use std::time::{Duration, Instant};

struct SmallStore {
    zones: Zones,
    _mounts: Vec<Mount>,
    _folder: tempfile::TempDir,
}

impl SmallStore {
    fn start(scheme: &str) -> Option<SmallStore> {
        let mounts: Vec<Mount> = (0..3).map(|_| Mount::new("110m")).collect::<Option<_>>()?;
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("zones")).unwrap();
        for (node, mount) in (1..).zip(&mounts) {
            symlink(mount.folder.path(), folder.path().join(format!("zones/node-{node}"))).unwrap();
        }
        let (zones, _) = three_machines(folder.path(), 1, &format!("scheme = '{scheme}'\nbest_effort = true"));
        Some(SmallStore { zones, _mounts: mounts, _folder: folder })
    }

    /// Returns the numbers of the objects that were taken.
    fn fill(&self, bytes: u64) -> Vec<u64> {
        self.fill_from(0, bytes)
    }

    fn fill_from(&self, first_number: u64, bytes: u64) -> Vec<u64> {
        let (client, next, taken) = (self.zones.clients().remove(0), Cell::new(first_number), RefCell::new(Vec::new()));
        let client = client.with_timeout(Duration::from_secs(90));
        let deadline = Instant::now() + Duration::from_mins(10);
        let write = async |_| loop {
            let number = next.replace(next.get() + 1);
            match put_with_retries(&client, "small", &number.to_string(), Content::new(number, bytes)).await {
                Ok(()) => taken.borrow_mut().push(number),
                // The metadata copy gives way first, and the node counts what else may return.
                Err(error) if error.code() == Some("SlowDown") && Instant::now() < deadline => {}
                Err(error) => return assert_eq!(error.status(), Some(507), "{error}"),
            }
        };
        block_on(futures::future::join_all((0..16).map(write)));
        taken.into_inner()
    }

    fn delete(&self, numbers: &[u64]) {
        for numbers in numbers.chunks(200) {
            let keys: Vec<String> = numbers.iter().map(u64::to_string).collect();
            assert_eq!(block_on(self.zones.clients()[0].delete_objects("small", &keys)).unwrap(), []);
        }
    }

    fn verify(&self, numbers: &[u64], bytes: u64) {
        let client = self.zones.clients().remove(0);
        block_on(async {
            for number in numbers {
                client.get_stream("small", &number.to_string()).await.unwrap().verify(Content::new(*number, bytes)).await.unwrap();
            }
        });
    }

    /// The free and the total bytes of the fullest drive.
    fn least_space(&self) -> (u64, u64) {
        let space = |node| {
            let printed = Command::new("stat").args(["-f", "-c", "%a %b %S"]).arg(self.zones.drive(node, 1)).output().unwrap().stdout;
            let numbers: Vec<u64> = String::from_utf8(printed).unwrap().split_whitespace().map(|word| word.parse().unwrap()).collect();
            (numbers[0] * numbers[2], numbers[1] * numbers[2])
        };
        (1..=3).map(space).min().unwrap()
    }

    /// The most bytes that this folder takes of any drive.
    fn taken_by(&self, folder: &str) -> u64 {
        self.largest_sum(folder, |file| file.blocks() * 512)
    }

    fn largest_sum(&self, folder: &str, size: fn(&fs::Metadata) -> u64) -> u64 {
        let files = |node| fs::read_dir(self.zones.drive(node, 1).join(folder)).unwrap().flatten().flat_map(|file| file.metadata());
        (1..=3).map(|node| files(node).map(|file| size(&file)).sum::<u64>()).max().unwrap()
    }
}

fn await_shrinking(what: &str, size: impl Fn() -> u64, bytes: u64) {
    let deadline = Instant::now() + Duration::from_secs(400);
    while size() > bytes {
        assert!(Instant::now() < deadline, "{what} is {} bytes, not {bytes}", size());
        std::thread::sleep(Duration::from_secs(1));
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_store_emptied_of_inline_objects_has_its_space_back() {
        let Some(store) = SmallStore::start("replicas(3)") else { return };
        let new = store.taken_by("raft");
        store.delete(&store.fill(8000));
        // At once, and with retries only after 503: the write must wait for the compaction, and not get 507.
        let client = store.zones.clients().remove(0).with_timeout(Duration::from_secs(90));
        block_on(put_with_retries(&client, "small", "again", Content::new(1, 20 << 20))).unwrap();
        await_shrinking("the space of the metadata", || store.taken_by("raft"), new + (6 << 20));
    }

    #[test]
    fn a_full_store_frees_scattered_small_shards() {
        let Some(store) = SmallStore::start("rs(2,1)") else { return };
        // With two in five left, a vacuum halves a full slot, so it is due whatever holes have freed.
        let (kept, deleted): (Vec<u64>, Vec<u64>) = store.fill(10_000).into_iter().partition(|number| matches!(number % 5, 0 | 2));
        let length = || store.largest_sum("slots", fs::Metadata::len);
        let (full, full_length) = (store.taken_by("slots"), length());
        store.delete(&deleted);
        // Only a vacuum shortens a file. Shards that are collected after it may stay, as up to 30% of their slot.
        await_shrinking("the length of the slots", length, full_length * 85 / 100);
        await_shrinking("the space of the slots", || store.taken_by("slots"), full * 65 / 100);
        store.verify(&kept, 10_000);
    }

    #[test]
    fn a_store_that_was_filled_to_its_last_inline_object_starts_deletes_and_has_its_space_back() {
        let Some(store) = SmallStore::start("rs(2,1)") else { return };
        // Records reach the drives only at the next checkpoint. Those of ten times as many objects would then take more than the
        // 1.7 MiB that these small drives keep for inline objects.
        let (deleted, kept): (Vec<u64>, Vec<u64>) = store.fill(200_000).into_iter().partition(|number| number % 3 == 0);
        let (free, total) = store.least_space();
        assert!(!protocol::limits::takes_large_shard(free, total, 1), "small objects have stopped with {free} bytes free");
        let inline = store.fill_from(1 << 32, 8000);
        assert!(!inline.is_empty(), "inline objects have stopped together with the others");
        // The metadata's files grow only at their next checkpoints.
        std::thread::sleep(Duration::from_secs(40));
        // Half of the margin is a sixteenth of these drives. The records of the other objects may have taken a little of it.
        let room = protocol::limits::room_for_shards(store.least_space().0, total);
        assert!(room + (2 << 20) >= total / 16, "only {room} bytes of the margin are left");

        let full = store.taken_by("slots");
        (1..=3).for_each(|node| store.zones.kill(node));
        (1..=3).for_each(|node| store.zones.start(node));
        (1..=3).for_each(|node| store.zones.serves(node));
        store.delete(&deleted);
        store.delete(&Vec::from_iter(inline.iter().copied().step_by(3)));
        // Holes free the whole blocks within each deleted shard, which are more than half of it.
        await_shrinking("the space of the slots", || store.taken_by("slots"), full * 85 / 100);
        let client = store.zones.clients().remove(0);
        let is_taken = || block_on(client.put("small", "again", Content::new(1, 20_000))).is_ok();
        assert!((0..60).inspect(|_| std::thread::sleep(Duration::from_secs(1))).any(|_| is_taken()));
        store.verify(&kept, 200_000);
    }

    #[test]
    fn a_full_store_rebuilds_a_replaced_drive_of_the_same_size() {
        let Some(store) = SmallStore::start("rs(2,1)") else { return };
        let (taken, drive) = (store.fill(500_000), store.zones.drive(3, 1));
        store.zones.kill(3);
        fs::remove_dir_all(&drive).unwrap();
        fs::create_dir(&drive).unwrap();
        let told = std::thread::scope(|scope| {
            let replacing = scope.spawn(|| said(&["drive", "replace", drive.to_str().unwrap(), "--wait", "240"]));
            while !drive.join(drive::REQUEST).exists() && !replacing.is_finished() {
                std::thread::sleep(Duration::from_millis(20));
            }
            store.zones.start(3);
            replacing.join().unwrap()
        });
        assert!(told.success && told.stdout.contains("rebuild is complete"), "{told:?}");
        store.verify(&taken, 500_000);
    }
}
