//! The fixed lives of the first seeds. Each shows one way in which a healthy small store can fail its owner, in as few runs as it takes.

use super::life::Chore::{Archive, Backup, Delete, Lock, Logs, Prune, SmallFiles, Upload, Wait};
use super::life::{Chore, CutUpload, DAY, Ending, HOUR, Life, MINUTE, Run, Trouble};
use sim::drill::SMALL_LIFE_STORIES;
use std::time::Duration;

const BRIEFLY: Duration = Duration::from_secs(20);

/// A name, the number of drives, their size in MiB, and the runs.
type Story = (&'static str, usize, u64, fn() -> Vec<Run>);

const STORIES: [Story; SMALL_LIFE_STORIES as usize] = [
    ("a cut upload is repeated", 1, 256, cut_upload),
    ("a deleted backup is replaced", 1, 800, deleted_backup),
    ("a full store is pruned", 1, 200, full_store),
    ("lifecycle rules at 30 minutes a day", 1, 200, daily_half_hour),
    ("rot on a machine that is mostly off", 2, 200, rare_scrub),
    ("a laptop sleeps over the weekend", 1, 200, weekend),
    ("a default retention in weekly use", 1, 200, weekly_use),
    ("lifecycle rules on a laptop that is never restarted", 1, 200, daily_resume),
    ("lifecycle rules on a store that is always one stop behind", 1, 200, always_behind),
    ("short runs after an accepted stop", 1, 200, short_runs_after_acceptance),
    ("the clock is set past the end of a lock", 1, 200, stepped_clock),
    ("a virtual machine is paused every night", 1, 200, nightly_pause),
];

/// `None` for the seeds that draw their life.
pub(super) fn of_seed(seed: u64) -> Option<Life> {
    let (name, drives, drive_mib, runs) = *STORIES.get(usize::try_from(seed.checked_sub(1)?).ok()?)?;
    Some(Life { name, drives, drive_bytes: drive_mib << 20, has_time_server: false, connections: 1, runs: runs() })
}

/// The remains of the first attempt leave no room for the second.
fn cut_upload() -> Vec<Run> {
    let amid_upload = Some(CutUpload { percent: 70, sent_percent: 85 });
    let killed = Run { amid_upload, ending: Ending::Kill, ..Run::new(&[], BRIEFLY, MINUTE) };
    vec![killed, Run::new(&[Upload { percent: 70 }], BRIEFLY, HOUR)]
}

/// The small files make the metadata copy so large that it is renewed only every ten minutes. It holds deleted data until then.
fn deleted_backup() -> Vec<Run> {
    let backup = Backup { percent: 58 };
    let chores = [SmallFiles { count: 1500, bytes: 7000 }, backup, Wait(2 * MINUTE), Delete { percent: 100 }, Wait(4 * MINUTE), backup];
    vec![Run::new(&chores, BRIEFLY, HOUR)]
}

/// The last backup needs the space that pruning has only just freed.
fn full_store() -> Vec<Run> {
    vec![Run::new(&[Backup { percent: 200 }, Wait(MINUTE), Prune { percent: 60 }, Backup { percent: 30 }], BRIEFLY, HOUR)]
}

fn daily_half_hour() -> Vec<Run> {
    let day = |chores| Run::new(chores, 30 * MINUTE, DAY - 30 * MINUTE);
    [vec![day(&[Logs])], vec![day(&[]); 5]].concat()
}

/// The archive is written last, so that a scrub that begins anew at each start never reaches it.
fn rare_scrub() -> Vec<Run> {
    let run = |chores| Run::new(chores, 10 * MINUTE, 7 * DAY + HOUR);
    vec![run(&[Backup { percent: 30 }, Archive]), Run { trouble: Some(Trouble::Rot), ..run(&[]) }, run(&[]), run(&[]), run(&[]), run(&[])]
}

fn weekend() -> Vec<Run> {
    let friday = Run { ending: Ending::Suspension, ..Run::new(&[Logs], 3 * MINUTE, 63 * HOUR) };
    vec![friday, Run::new(&[], 4 * MINUTE, MINUTE), Run::new(&[], 3 * MINUTE, HOUR)]
}

/// No single stop comes near 30 days, but together they pass it twice.
fn weekly_use() -> Vec<Run> {
    vec![Run::new(&[Lock { days: None }], BRIEFLY, 7 * DAY); 10]
}

/// The first run is so long that the hourly jobs have reached their full pause.
fn daily_resume() -> Vec<Run> {
    let day = |chores: &[Chore]| Run { ending: Ending::Suspension, ..Run::new(chores, 10 * MINUTE, 23 * HOUR) };
    vec![day(&[Wait(70 * MINUTE), Logs]), day(&[]), day(&[])]
}

/// Without a time server, ten minutes are too short to catch up with three days. So cluster time is never current after the first run.
fn always_behind() -> Vec<Run> {
    let run = |chores| Run { ending: Ending::PowerCut, ..Run::new(chores, 10 * MINUTE, 3 * DAY) };
    vec![Run::new(&[], BRIEFLY, 3 * DAY), run(&[Logs]), run(&[]), run(&[]), run(&[])]
}

/// The later stops add up to over 30 days, and must need no second acceptance. The last lock shows that the accepted gap has been closed.
fn short_runs_after_acceptance() -> Vec<Run> {
    let lock = [Lock { days: None }];
    let short = Run::new(&[], 3 * MINUTE, 16 * DAY);
    let full = |chores| Run::new(chores, 10 * MINUTE, 4 * DAY);
    [vec![Run::new(&lock, BRIEFLY, 31 * DAY)], vec![short; 3], vec![full(&[]), full(&lock), full(&[]), full(&[])]].concat()
}

/// The lock has four hours left when the clock is set. It must also outlast the restart that follows.
fn stepped_clock() -> Vec<Run> {
    let stepped = Run { trouble: Some(Trouble::ClockStep { hours: 23 }), ..Run::new(&[], 8 * MINUTE, MINUTE) };
    vec![Run::new(&[Lock { days: Some(1) }], MINUTE, 20 * HOUR), stepped]
}

/// Two pauses add up to over a day, which as one jump would need an acceptance.
fn nightly_pause() -> Vec<Run> {
    vec![Run { ending: Ending::Pause, ..Run::new(&[Lock { days: None }], 4 * MINUTE, 14 * HOUR) }; 4]
}
