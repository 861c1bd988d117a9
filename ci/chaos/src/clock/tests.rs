//! The library in a real Rust process: the test program, started again, tells its time whenever it is asked.

use super::*;
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;
use std::time::{Duration, Instant};

fn wall_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64
}

fn tell_times() {
    for _ in io::stdin().lines() {
        let start = Instant::now();
        std::thread::sleep(Duration::from_millis(2));
        assert!(!start.elapsed().is_zero(), "the monotonic clock stands still");
        println!("\ntime {}", wall_ms());
    }
}

/// The slack of a second allows for a step of the machine's own clock.
fn assert_ahead(ask: &mut impl FnMut() -> i64, ahead_ms: i64) {
    let (before, shown, after) = (wall_ms(), ask(), wall_ms());
    assert!((before - 1000..after + 1000).contains(&(shown - ahead_ms)), "{} ms ahead, not {ahead_ms}", shown - before);
}

#[test]
fn a_running_process_follows_its_own_clock() {
    if std::env::var_os("CHAOS_CLOCK_FILE").is_some() {
        return tell_times();
    }
    // Beside the test program, where execution is allowed.
    let program = std::env::current_exe().unwrap();
    let folder = tempfile::tempdir_in(program.parent().unwrap()).unwrap();
    let clocks = Clocks::new(folder.path(), 2).unwrap();
    let mut command = Command::new(program);
    clocks.place(1, command.args(["--exact", std::thread::current().name().unwrap(), "--nocapture"]));
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut ask = || {
        writeln!(child.stdin.as_ref().unwrap()).unwrap();
        lines.find_map(|line| line.unwrap().strip_prefix("time ")?.parse::<i64>().ok()).unwrap()
    };
    let offset = |offset_ms| Clock { offset_ms, ..Clock::default() };

    clocks.set(1, 0, offset(50_000)).unwrap();
    assert_ahead(&mut ask, 0);
    // More changes than the file has slots.
    (0..=300).for_each(|seconds| clocks.set(2, 1, offset(seconds * 1000)).unwrap());
    clocks.set(3, 1, offset(-500_000)).unwrap();
    assert_ahead(&mut ask, -200_000);
    clocks.set(3, 1, Clock::FROZEN).unwrap();
    assert_eq!(ask(), ask());
    clocks.heal(3).unwrap();
    assert_ahead(&mut ask, 300_000);

    // A drift that began 100,000 seconds ago.
    let drifting = Setting::default().then(Clock { drift_ppm: 500, ..Clock::default() }, (wall_ms() - 100_000_000) * 1_000_000);
    clocks.nodes()[1].file.write_all_at(&drifting.encode().repeat(256), 0).unwrap();
    assert_ahead(&mut ask, 50_000);
    assert!(child.wait().unwrap().success());
}

#[test]
fn a_path_that_the_loader_would_split_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    assert!(matches!(Clocks::new(&folder.path().join("a b"), 1), Err(Error::Refused(_))));
}
