//! Real runs, ended in every way while a thread and a child are blocked in the run's own FUSE server.
//!
//! Each test starts the test program again, with its own name as the filter. There it plays the run.

use super::*;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::process::CommandExt;
use std::time::Duration;

const PLAY_VARIABLE: &str = "KEEPSTONE_CHAOS_PLAY";
/// Only ends a test that has failed.
const PATIENCE: Duration = Duration::from_secs(120);

/// Mounts a file system that reads two requests and answers neither.
fn block_in_fuse(folder: &Path) -> (File, process::Child) {
    fs::create_dir(folder).unwrap();
    let mut device = File::options().read(true).write(true).open("/dev/fuse").unwrap();
    system::mount(c"fuse", folder, &format!("fd={},rootmode=40000,user_id=0,group_id=0", device.as_raw_fd())).unwrap();
    let mut request = vec![0; 1 << 20];
    assert!(device.read(&mut request).unwrap() > 0);
    // The answer to INIT: length, no error, the request's id, protocol 7.22, and no features.
    let (header, body) = ([40, 0].map(u32::to_ne_bytes), [7, 22, 0, 0, 0, 4096].map(u32::to_ne_bytes));
    device.write_all(&[header.as_flattened(), &request[8..16], body.as_flattened()].concat()).unwrap();
    let child = Command::new("stat").arg(folder).spawn().unwrap();
    let folder = folder.to_owned();
    std::thread::spawn(move || fs::metadata(folder));
    (0..2).for_each(|_| assert!(device.read(&mut request).unwrap() > 0));
    (device, child)
}

fn play(last: fn()) -> ! {
    let isolation = enter().unwrap();
    assert_eq!(Namespace::of_run().unwrap().run("ip", &["route"], "").unwrap(), "");
    let _blocked = (block_in_fuse(&isolation.scratch().join("drive")), Command::new("sleep").arg("600").process_group(0).spawn().unwrap());
    println!("\nscratch {}", isolation.scratch().display());
    last();
    std::thread::sleep(PATIENCE * 2);
    process::exit(1)
}

fn signal(pid: i32, signal: i32) {
    // SAFETY: the call takes no pointer.
    system::checked(unsafe { libc::kill(pid, signal) }).unwrap();
}

/// The run does `inside`, and the test does `outside` with the launcher's pid. Then nothing must be left.
fn assert_ends(inside: fn(), outside: fn(i32), code: i32) {
    if std::env::var_os(PLAY_VARIABLE).is_some() {
        play(inside);
    }
    if skipped() {
        return;
    }
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", std::thread::current().name().unwrap(), "--nocapture"]).env(PLAY_VARIABLE, "1");
    let mut launcher = command.process_group(0).stdout(Stdio::piped()).spawn().unwrap();
    let mut output = launcher.stdout.take().unwrap();
    let scratch = BufReader::new(&mut output).lines().find_map(|line| line.unwrap().strip_prefix("scratch ").map(PathBuf::from)).unwrap();
    assert!(!scratch.join("drive").exists(), "the run's mounts show outside");
    outside(launcher.id().cast_signed());
    // Every process of the run holds the pipe, so it hangs up when the last has ended.
    assert_eq!(poll([(output.as_fd(), 0)], Some(PATIENCE)).unwrap(), [true], "a process is left");
    assert_eq!(system::exit_code(launcher.wait().unwrap()), code);
    assert!(!scratch.exists());
}

#[test]
fn all_ends_when_the_run_exits() {
    assert_ends(|| process::exit(7), |_| (), 7);
}

#[test]
fn all_ends_when_the_run_is_killed() {
    assert_ends(|| signal(process::id().cast_signed(), libc::SIGKILL), |_| (), 137);
}

#[test]
fn all_ends_when_the_launcher_is_terminated() {
    assert_ends(|| (), |launcher| signal(launcher, libc::SIGTERM), 143);
}

#[test]
fn all_ends_when_the_process_group_is_killed() {
    assert_ends(|| (), |launcher| signal(-launcher, libc::SIGKILL), 137);
}
