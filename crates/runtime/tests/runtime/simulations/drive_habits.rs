//! Simulated drives without faults: latencies, and write-back of unsynced data.

use runtime::disk::{self, DiskFile, Open};
use runtime::side::{self, Cut, Habits, Settings, SimDrive, WriteBack, stream_for};
use runtime::time::{now, sleep, timeout};
use std::sync::Arc;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);

fn drive(habits: Habits, seed: u64) -> SimDrive {
    let drive = SimDrive::new("drive", 64 << 20);
    drive.set_habits(habits, stream_for(seed, "habits", 0, 0));
    drive
}

/// Times of syncs, each after a write.
async fn times(drive: &SimDrive, count: usize) -> Vec<Duration> {
    let disk = drive.mount();
    let file = disk.open("a", Open::New).unwrap();
    let mut times = Vec::new();
    for _ in 0..count {
        let (file, begun): (Arc<dyn DiskFile>, _) = (file.clone(), now());
        disk::run(&disk, move || file.write_at(0, &[1; 512]).and_then(|()| file.sync())).await.unwrap();
        times.push(now() - begun);
    }
    times
}

#[test]
fn syncs_of_a_drive_take_the_same_time_unless_it_stalls_now_and_then() {
    if crate::passed_in_own_process() {
        return;
    }
    side::run(Settings::new(1), || async {
        let steady = times(&drive(Habits::default(), 1), 200).await;
        assert!(steady.iter().all(|time| *time < MS), "{:?}", steady.iter().max());
        let stalling = times(&drive(Habits { stall_every: 100, ..Habits::default() }, 1), 10_000).await;
        let longer = |than: Duration| stalling.iter().filter(|time| **time > than).count();
        assert!((20..200).contains(&longer(20 * MS)), "{}", longer(20 * MS));
        assert!(longer(200 * MS) > 0 && longer(550 * MS) == 0);
        assert!(stalling.iter().sum::<Duration>() < 40 * 1000 * MS);
    });
}

#[test]
fn a_bandwidth_slows_only_its_folder_and_shows_as_busy_time() {
    if crate::passed_in_own_process() {
        return;
    }
    side::run(Settings::new(1), || async {
        for (folder, expected) in [("", 100 * MS..101 * MS), ("other", Duration::ZERO..MS)] {
            let drive = drive(Habits::default(), 1);
            drive.set_bandwidth(folder, 5120);
            let took = times(&drive, 1).await[0];
            assert!(expected.contains(&took) && expected.contains(&drive.busy_time()), "{took:?} {:?}", drive.busy_time());
        }
    });
}

/// Bytes of a file of 64 pages that survive although nothing of them was synced, and as many that count as durable before.
async fn kept(write_back: WriteBack, wait: Duration) -> (usize, usize) {
    let drive = drive(Habits { write_back, ..Habits::default() }, 1);
    let disk = drive.mount();
    let file = disk.open("a", Open::New).unwrap();
    file.allocate(64 * 4096).unwrap();
    file.sync().unwrap();
    disk.sync_dir("").unwrap();
    for page in 0..64 {
        file.write_at(page * 4096, &[1; 4096]).unwrap();
    }
    sleep(wait).await;
    let count = |disk: Arc<dyn disk::Disk>| {
        let mut bytes = vec![0; 64 * 4096];
        disk.open("a", Open::Existing).unwrap().read_at(0, &mut bytes).unwrap();
        bytes.iter().filter(|byte| **byte == 1).count()
    };
    let durable = count(drive.durable());
    drive.cut_power_as(Some(Cut::DropAll), &mut stream_for(1, "cut", 0, 0));
    (count(drive.mount()), durable)
}

#[test]
fn what_the_system_wrote_by_itself_survives_and_was_never_durable() {
    if crate::passed_in_own_process() {
        return;
    }
    side::run(Settings::new(1), || async {
        let (short, long) = (10 * MS, Duration::from_secs(30));
        assert_eq!(kept(WriteBack::Never, long).await, (0, 0));
        assert_eq!(kept(WriteBack::Later, short).await, (0, 0));
        for (write_back, wait) in [(WriteBack::Later, long), (WriteBack::AtOnceInPart, short)] {
            let (kept, durable) = kept(write_back, wait).await;
            assert!(kept > 0 && kept < 64 * 4096 && durable == 0, "{write_back:?}: {kept}, {durable}");
        }
    });
}

#[test]
fn a_job_stands_still_at_a_waypoint_until_it_is_let_go() {
    if crate::passed_in_own_process() {
        return;
    }
    side::run(Settings::new(1), || async {
        let disk = drive(Habits::default(), 1).mount();
        let mut armed = side::arm_waypoint("drive-shards-written", 2);
        let pass = || disk::run(&disk, || runtime::probe::blocking_waypoint("drive-shards-written"));
        pass().await;
        let mut standing = Box::pin(pass());
        assert!(timeout(1000 * MS, &mut standing).await.is_err());
        let reached = armed.reached().await;
        pass().await;
        drop(reached);
        standing.await;
    });
}
