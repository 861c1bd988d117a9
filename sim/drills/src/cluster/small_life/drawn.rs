//! Draws a [`Life`]. Its owner has habits, such as a run each night or each week, from which single runs depart.

use super::life::{Chore, CutUpload, DAY, Ending, HOUR, Life, MINUTE, Run, Trouble};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use std::time::Duration;

/// The large objects of one life add up to about this percentage of the room. Their bytes cost processor time.
const WRITTEN_PERCENT_MAX: u64 = 600;

pub(super) fn life(random: &mut ChaCha12Rng) -> Life {
    // More drives cost more processor time for each simulated second.
    let (drives, drive_mib, run_count) = one(random, &[(1, 160..=320, 40), (1, 160..=320, 40), (2, 128..=224, 28), (6, 100..=140, 18)]);
    let usual_stop = one(random, &[16 * HOUR, 23 * HOUR, 23 * HOUR, 3 * DAY, 7 * DAY, 9 * DAY]);
    let usual_ending = one(random, &[Ending::Stop, Ending::Stop, Ending::PowerCut, Ending::Suspension]);
    let mut written_percent = 0;
    let mut runs = vec![Run::new(&[Chore::Archive], MINUTE, usual_stop)];
    for number in 1..run_count {
        // Spread over the life, or its later runs would write nothing.
        let may_write = written_percent <= WRITTEN_PERCENT_MAX * number / run_count;
        let run = draw_run(random, usual_stop, usual_ending, may_write);
        written_percent += percent_written_by(&run);
        runs.push(run);
    }
    if random.random_ratio(1, 2) {
        add_trouble(random, &mut runs, drives);
    }
    Life {
        name: "a drawn life",
        drives,
        drive_bytes: random.random_range::<u64, _>(drive_mib) << 20,
        has_time_server: random.random(),
        // Five is restic's default.
        connections: one(random, &[1, 2, 5, 5]),
        runs,
    }
}

fn draw_run(random: &mut ChaCha12Rng, usual_stop: Duration, usual_ending: Ending, may_write: bool) -> Run {
    let lasts_s = match random.random_range(0..40) {
        0 => 1800,
        1..12 => random.random_range(600..700),
        12..22 => random.random_range(60..240),
        _ => random.random_range(15..60),
    };
    let then_off = match random.random_range(0..20) {
        0..3 => Duration::from_secs(random.random_range(5..300)),
        3..6 => HOUR * random.random_range(2..72),
        6 => DAY * random.random_range(8..30),
        _ => usual_stop,
    };
    let any_ending = one(random, &[Ending::Stop, Ending::Kill, Ending::PowerCut, Ending::Suspension]);
    let ending = if random.random() { usual_ending } else { any_ending };
    let upload = CutUpload { percent: random.random_range(10..70), sent_percent: random.random_range(20..=100) };
    let amid_upload = (may_write && random.random_ratio(1, 2)).then_some(upload);
    let chores = (0..random.random_range(0..4)).map(|_| draw_chore(random, may_write)).collect();
    Run { trouble: None, chores, lasts: Duration::from_secs(lasts_s), amid_upload, ending, then_off }
}

fn draw_chore(random: &mut ChaCha12Rng, may_write: bool) -> Chore {
    match random.random_range(if may_write { 0..16 } else { 9..16 }) {
        0..3 => Chore::Backup { percent: 200 },
        3..6 => Chore::Backup { percent: random.random_range(10..50) },
        6..9 => Chore::Upload { percent: random.random_range(10..80) },
        9 => Chore::Delete { percent: random.random_range(20..=100) },
        10..12 => Chore::Prune { percent: random.random_range(20..=100) },
        12 => Chore::SmallFiles { count: random.random_range(5..40), bytes: one(random, &[300, 7000, 20_000]) },
        13 => Chore::Logs,
        14 => Chore::Lock { days: one(random, &[None, None, Some(2), Some(20), Some(400)]) },
        _ => Chore::Wait(Duration::from_secs(random.random_range(1..90))),
    }
}

fn percent_written_by(run: &Run) -> u64 {
    let of_chore = |chore: &Chore| match *chore {
        // The store is seldom empty, so filling it takes less than its room.
        Chore::Backup { percent } | Chore::Upload { percent } => percent.min(70),
        _ => 0,
    };
    run.chores.iter().map(of_chore).sum::<u64>() + run.amid_upload.map_or(0, |upload| upload.percent * upload.sent_percent / 100)
}

/// Adds one kind of trouble in the first half of the life, so that the store has time to get over it.
fn add_trouble(random: &mut ChaCha12Rng, runs: &mut Vec<Run>, drives: usize) {
    let at = random.random_range(2..runs.len() / 2);
    let troubled = |trouble, then_off| Run { trouble: Some(trouble), ending: Ending::PowerCut, ..Run::new(&[], 3 * MINUTE, then_off) };
    // A single drive has no redundancy, so rot would lose the archive.
    match random.random_range(if drives > 1 { 0..7 } else { 2..7 }) {
        0..2 => runs[at].trouble = Some(Trouble::Rot),
        2 => runs.insert(at, troubled(Trouble::SlotsReadOnly, HOUR)),
        3 => runs.insert(at, troubled(Trouble::DriveGone, HOUR)),
        4 => runs[at].then_off = DAY * random.random_range(31..90),
        _ => {
            let clock = Trouble::WrongClock { days: one(random, &[-20_000, -40, -2, 3, 25, 45, 3650]), jumps: random.random() };
            // Twice, so that a restart must not make a jump look like downtime.
            runs.splice(at..at, [troubled(clock, 2 * HOUR), troubled(clock, DAY)]);
        }
    }
}

fn one<T: Clone>(random: &mut ChaCha12Rng, choices: &[T]) -> T {
    choices.choose(random).expect("there are choices").clone()
}
