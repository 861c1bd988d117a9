//! The scrub reads each shard once a round, from the drive itself and evenly. It goes on after a restart, and after an error.

use super::bench::{Bench, DRIVE_BYTES, RECORDS, address, rpc};
use super::tricks::{Step, StepKind, Trick, Tricks};
use crate::{Verdict, demand, done, same};
use drive::file_name;
use drive::metrics::figures;
use protocol::DriveId;
use rand::RngExt;
use runtime::time::{now, sleep};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use storage::{Rounds, Server};

const DRIVE: DriveId = DriveId(1);
const SHARDS: usize = 80;
/// Of a shard with its header.
const RECORD_BYTES: u64 = 1024;
/// The volumes that the shards are spread over. In each, one step may find no shard.
const SLOTS: u32 = 4;
/// The shards of one step, by `STEPS_MIN` of `storage/src/scrub.rs`.
const SCRUBBED_AT_ONCE: u32 = 4;
/// The rest after a step that found no shard, as in `storage/src/scrub.rs`.
const IDLE_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ScrubTrial {
    TwoRounds,
    Restart,
    DriveAddedAgain,
    FailedStep,
}

use ScrubTrial::{DriveAddedAgain, FailedStep, Restart, TwoRounds};

pub(super) async fn run(bench: &mut Bench) -> Verdict {
    let trial = bench.any(&[TwoRounds, Restart, DriveAddedAgain, FailedStep]);
    bench.clear(&format!("a scrub, {trial:?}"), DRIVE_BYTES);
    let drive = done("a start", bench.open().await)?;
    let (first, last) = (bench.random.random_range(4..10), bench.random.random_range(1..6));
    for (volume, shards) in (1..).zip([first, 0, SHARDS - first - last, last]) {
        let slot = bench.create(&drive, address(volume)).await?;
        bench.put(&slot, &vec![512; shards]).await?;
        bench.fence(&slot).await?;
    }
    let server = Arc::new(Server::open(&rpc(1), vec![(DRIVE, bench.mount())]).await.0);
    sleep(Duration::from_secs(1)).await;
    let round = Duration::from_secs(if matches!(trial, TwoRounds | FailedStep) { 30 } else { 100 });
    let (rounds, counted, begun) = (Arc::new(Rounds::default()), figures(), now());
    let share = || server.open_drives().first().and_then(|(_, drive)| rounds.share(DRIVE, drive));
    same("the progress before the first step", share(), None)?;
    bench.tricks.take_steps();
    let scrub = storage::scrub(server.clone(), round, rounds.clone());
    match trial {
        TwoRounds => {
            let record = bench.random.random_range(0..last as u64);
            bench.rot(&file_name(address(4)), RECORDS + record * RECORD_BYTES + 600)?;
            sleep(round / 2).await;
            same("the progress in the third of four slots", share(), Some(0.75))?;
            sleep(round * 2).await;
            drop(scrub);
            sleep(Duration::from_millis(100)).await;
            let read = scrubbed(bench)?;
            demand(read.len() > 2 * SHARDS, || format!("{} shards of {SHARDS} are read in two rounds and a half", read.len()))?;
            read.as_chunks::<SHARDS>().0.iter().try_for_each(|round| same("the shards of a round", distinct(round), SHARDS))?;
            for (number, step) in (0..).zip(&read) {
                // A step reads its later shards ahead of their time. One that finds none rests.
                let (due, at) = (round * number / SHARDS as u32, step.when - begun);
                let rests = IDLE_PAUSE * SLOTS * (number / SHARDS as u32 + 1);
                let ahead = round * SCRUBBED_AT_ONCE / SHARDS as u32;
                demand(at + ahead >= due && at <= due + rests + round / 100, || format!("shard {number} is read after {at:?}"))?;
            }
            same("the bytes that count as scrubbed", figures().scrubbed_bytes - counted.scrubbed_bytes, read.len() as u64 * RECORD_BYTES)?;
            same("the damage that two rounds count", figures().found_damaged - counted.found_damaged, 2)?;
            same("the damaged slots", server.damaged_slots(8).await, vec![(DRIVE, address(4))])
        }
        FailedStep => {
            bench.tricks.plan(Trick::Fails, 0..1, |step| step.kind == StepKind::Forget);
            // Beside clients, a step waits for its turn.
            let turn = server.pace().turn().await;
            server.pace().note(storage::Kind::Read, now());
            sleep(Duration::from_millis(900)).await;
            let has_read = bench.tricks.take_steps().iter().any(|step| step.kind == StepKind::Forget);
            demand(!has_read, || "a step does not wait for its turn".to_owned())?;
            drop(turn);
            sleep(round + round / 2).await;
            bench.tricks.end();
            same("the shards that are read", distinct(&scrubbed(bench)?[SCRUBBED_AT_ONCE as usize..]), SHARDS)
        }
        Restart | DriveAddedAgain => {
            // The position was saved after a minute. From the beginning, the time that follows would not be enough.
            sleep(Duration::from_secs(68)).await;
            let scrub = (trial != Restart).then_some(scrub);
            server.add_drive(DRIVE, bench.mount()).await.map_err(|error| error.to_string())?;
            sleep(Duration::from_secs(1)).await;
            let _scrub = scrub.unwrap_or_else(|| storage::scrub(server.clone(), round, rounds.clone()));
            sleep(Duration::from_secs(60)).await;
            same("the shards that are read", distinct(&scrubbed(bench)?), SHARDS)?;
            let added = Tricks::new();
            done("adding a drive", server.add_drive(DriveId(2), added.over(bench.platter.copy("a second drive").mount())).await)?;
            sleep(Duration::from_secs(1)).await;
            added.take_steps();
            sleep(round / 4).await;
            demand(added.take_steps().iter().any(|step| step.kind == StepKind::Forget), || "an added drive is not read".to_owned())
        }
    }
}

/// A node runs for seconds at a time, with rounds of 14 days. Each start must read another piece, and an overdue round all the rest.
pub(super) async fn short_runs(bench: &mut Bench) -> Verdict {
    const DAY: Duration = Duration::from_hours(24);
    let (_, slot) = bench.begin("a scrub on a machine that is mostly off").await?;
    bench.put(&slot, &[512; SHARDS]).await?;
    bench.fence(&slot).await?;
    let mut read = Vec::new();
    // By the days for which the machine was off before it: the shards that all runs so far have read.
    for (days_off, expected) in [(0, 4), (6, 8), (6, 12), (6, SHARDS)] {
        runtime::side::step_calendar(DAY * days_off);
        let server = Arc::new(Server::open(&rpc(1), vec![(DRIVE, bench.mount())]).await.0);
        sleep(Duration::from_secs(1)).await;
        bench.tricks.take_steps();
        let scrub = storage::scrub(server, DAY * 14, Arc::default());
        sleep(Duration::from_secs(10)).await;
        drop(scrub);
        read.extend(scrubbed(bench)?);
        same("the shards that are read", distinct(&read), expected)?;
    }
    demand(read.len() <= SHARDS + SCRUBBED_AT_ONCE as usize, || format!("{} shards are read: the pauses do not come back", read.len()))
}

/// A step for each shard that was dropped from the cache. All of its record must be.
fn scrubbed(bench: &Bench) -> Result<Vec<Step>, String> {
    let steps: Vec<Step> = bench.tricks.take_steps().into_iter().filter(|step| step.kind == StepKind::Forget).collect();
    demand(!steps.is_empty(), || "nothing is read from the drive itself".to_owned())?;
    let is_whole = |step: &Step| step.bytes.start.is_multiple_of(RECORD_BYTES) && step.bytes.end.is_multiple_of(RECORD_BYTES);
    demand(steps.iter().all(is_whole), || "a part of a shard is read from the cache".to_owned())?;
    let records =
        |step: Step| step.bytes.clone().step_by(RECORD_BYTES as usize).map(move |at| Step { bytes: at..at + RECORD_BYTES, ..step.clone() });
    Ok(steps.into_iter().flat_map(records).collect())
}

fn distinct(steps: &[Step]) -> usize {
    steps.iter().map(|step| (&step.name, step.bytes.start)).collect::<BTreeSet<_>>().len()
}
