//! Trials at the limits: the window of a session, the largest command and reply, memory for entries, and the last sectors of a full drive.

use super::bench::{Bench, GROUP, MOMENT, OTHER, patiently, session, small};
use super::node::{set_file, spec};
use super::sectors::{SECTOR_BYTES, batches};
use super::table::{Command, Model, Range, Table};
use crate::{Verdict, demand, same};
use consensus::client::Error;
use consensus::rows::MemoryRows;
use consensus::{Settings, StateMachine};
use protocol::limits::COMMAND_BYTES_MAX;
use protocol::wire::encode;
use rand::RngExt;
use rand::seq::IndexedRandom;
use runtime::time;
use std::collections::BTreeMap;
use std::time::Duration;

/// Commands that a writer may have unfinished, and the largest reply that is kept for a retry.
const WINDOW: u64 = 1024;
const KEPT_BYTES: usize = 64 << 10;

#[derive(PartialEq, Debug)]
enum Answer {
    Reply(Vec<u8>),
    TooOld,
    WindowFull,
    ReplyNotKept,
}

/// A writer's lowest unfinished command, and the replies to its commands.
#[derive(Default)]
struct Session {
    lowest: u64,
    replies: BTreeMap<u64, Vec<u8>>,
}

/// Drawn commands of neighbouring writers are new, repeated, finished or beyond the window. Restarts change nothing.
pub(super) async fn sessions_are_kept(bench: &mut Bench) -> Verdict {
    let checkpoint_bytes = [1 << 10, 1 << 20][bench.random.random_range(0..2)];
    bench.found(Settings { checkpoint_bytes, ..small() }, 1).await?;
    let mut sessions: BTreeMap<u64, Session> = BTreeMap::new();
    for _ in 0..60 {
        let random = &mut bench.random;
        let writer = *[255, 256, u64::MAX].choose(random).expect("there are some");
        let known = sessions.entry(writer).or_default();
        let near = |random: &mut rand_chacha::ChaCha12Rng, steps: &[i64]| steps[random.random_range(0..steps.len())];
        let lowest = known.lowest.saturating_add_signed(near(random, &[0, 0, 0, 0, 0, -1, 1, 2, 1023]));
        let counter = lowest.saturating_add_signed(near(random, &[-1, 0, 0, 1, 1, 2, WINDOW as i64 - 1, WINDOW as i64]));
        let reply_bytes = *[0, 0, 0, 0, KEPT_BYTES, KEPT_BYTES + 1].choose(random).expect("there are some");
        let command = Command { reply_bytes, ..Command::draw(random) };
        if lowest <= counter {
            known.lowest = known.lowest.max(lowest);
        }
        let expected = match known.replies.get(&counter) {
            _ if counter < known.lowest.max(lowest) => Answer::TooOld,
            Some(reply) if reply.len() > KEPT_BYTES => Answer::ReplyNotKept,
            Some(reply) => Answer::Reply(reply.clone()),
            None if counter >= known.lowest + WINDOW => Answer::WindowFull,
            None => {
                let reply = bench.writers.entry(GROUP).or_default().model.apply(&command);
                Answer::Reply(known.replies.entry(counter).or_insert(reply).clone())
            }
        };
        let outcome = bench.client.propose(GROUP, session(writer, counter, lowest), command.encode(0), time::now() + MOMENT).await;
        let answer = match outcome {
            Ok(reply) => Answer::Reply(reply.to_vec()),
            Err(Error::TooOld { id }) if (id.writer.0, id.counter) == (writer, counter) => Answer::TooOld,
            Err(Error::Unavailable { .. }) => Answer::WindowFull,
            Err(Error::Unknown { .. }) => Answer::ReplyNotKept,
            Err(error) => return Err(error.to_string()),
        };
        let brief = |answer: &Answer| format!("{answer:?}").chars().take(60).collect::<String>();
        demand(answer == expected, || format!("command {counter} from {lowest}: {}, and {} is right", brief(&answer), brief(&expected)))?;
        if bench.random.random_ratio(1, 30) {
            bench.start([0]).await?;
            bench.read(GROUP).await?;
        }
    }
    bench.agree(GROUP, &[0]).await?;
    rows_in_memory(bench)
}

/// Rows in memory, on which the judge runs state machines, behave as those of a replica.
fn rows_in_memory(bench: &mut Bench) -> Verdict {
    let (table, mut rows, mut model) = (Table { version: 1, stumbles: Default::default() }, MemoryRows::default(), Model::default());
    for _ in 0..30 {
        let (command, range, hash) = (Command::draw(&mut bench.random), Range::draw(&mut bench.random), rows.state_hash());
        same("a reply from rows in memory", table.apply(&mut rows.rows_mut(), &command.encode(0)), model.apply(&command))?;
        same("a query of rows in memory", table.query(&rows.rows(), &encode(&range)), model.query(&range))?;
        demand(rows.state_hash() != hash, || "a write leaves the hash as it was".to_owned())?;
    }
    Ok(())
}

/// The largest command is taken, and one byte more is not. A state that needs several blocks of checksums is read back after a power cut.
pub(super) async fn sizes_are_large(bench: &mut Bench) -> Verdict {
    bench.found(Settings { checkpoint_bytes: 1 << 20, ..small() }, 1).await?;
    let mut command = Command::draw(&mut bench.random);
    command.writes = (0..5).map(|key| (vec![key], Some((key, bench.random.random_range(700 << 10..1 << 20))))).collect();
    let refused = bench.client.propose(GROUP, None, command.encode(COMMAND_BYTES_MAX + 1), patiently()).await;
    demand(matches!(refused, Err(Error::Unavailable { .. })), || format!("a command above the limit: {refused:?}"))?;
    bench.expect(GROUP, &command, COMMAND_BYTES_MAX);
    bench.send(GROUP, patiently()).await?;
    bench.write(GROUP, 0).await?;
    time::sleep(MOMENT.mul_f64(bench.random.random::<f64>().powi(3))).await;
    bench.nodes[0].machine.cut_power(&mut bench.random);
    bench.start([0]).await?;
    bench.read(GROUP).await
}

/// Two voters start on full drives, without spares, and with only the end of a segment left. Elections and reads go on, commands are
/// refused, and they are taken again without a restart once there is room.
pub(super) async fn log_is_full(bench: &mut Bench) -> Verdict {
    const SECTORS: usize = 1024;
    bench.found(Settings { segment_bytes: (SECTORS * SECTOR_BYTES) as u64, ..small() }, 2).await?;
    let drives = [0, 1].map(|index| bench.nodes[index].drives[0].clone());
    loop {
        let used = drives.iter().map(|drive| Ok(batches(drive)?.last().map_or(0, |batch| batch.sectors.end)));
        let used = used.collect::<Result<Vec<usize>, String>>()?;
        let left = (SECTORS - SECTORS / 16).saturating_sub(used[0].max(used[1]));
        if left < 6 {
            break;
        }
        bench.write(GROUP, (left - 5) * 460).await?;
    }
    bench.agree(GROUP, &[0, 1]).await?;
    for (index, drive) in drives.iter().enumerate() {
        bench.nodes[index].kill();
        for file in drive.files().into_iter().filter(|file| file.name.starts_with("raft/spare-")) {
            set_file(drive, &file.name, None).await?;
        }
        drive.set_free(Some(0));
    }
    let outcome = on_full_drives(bench).await;
    drives.iter().for_each(|drive| drive.set_free(None));
    outcome?;
    // The driver looks for room twice a second.
    time::sleep(MOMENT * 6).await;
    bench.write(GROUP, 100 << 10).await?;
    bench.agree(GROUP, &[0, 1]).await
}

async fn on_full_drives(bench: &mut Bench) -> Verdict {
    bench.start(0..2).await?;
    bench.read(GROUP).await?;
    for _ in 0..3 {
        bench.hand_over().await?;
    }
    let refused = bench.client.propose(GROUP, None, Command::draw(&mut bench.random).encode(400 << 10), patiently()).await;
    demand(matches!(refused, Err(Error::Busy { .. })), || format!("a command for which no drive has room: {refused:?}"))?;
    bench.read(GROUP).await
}

/// Two groups of one drive each stay below its memory for applied entries, and together they exceed it. Only that makes a checkpoint due.
pub(super) async fn entries_share_memory(bench: &mut Bench) -> Verdict {
    const MEMORY_BYTES: usize = 256 << 10;
    const COMMANDS: usize = 10;
    let (checkpoint_bytes, checkpoint_after) = (64 << 20, Duration::from_hours(1));
    let settings = Settings { log_memory_bytes: MEMORY_BYTES, tail_bytes: 4096, checkpoint_bytes, checkpoint_after, ..Settings::default() };
    bench.clear(settings, vec![spec(GROUP, 1), spec(OTHER, 1)]);
    bench.start([0]).await?;
    for group in [GROUP, OTHER].repeat(COMMANDS) {
        bench.write(group, MEMORY_BYTES * 4 / 5 / COMMANDS).await?;
    }
    bench.until(Duration::from_secs(5), "applied entries fit into their memory", || bench.nodes[0].held().entries <= MEMORY_BYTES).await
}
