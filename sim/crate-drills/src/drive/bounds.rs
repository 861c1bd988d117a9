//! What a drive bounds so that it survives overload: batches, reads, open files, and the wait for a hanging job.

use super::bench::{BLOCK, Bench, EPOCH, address, is, unpaced};
use super::shards::{AT, send};
use super::tricks::{ALL, StepKind, Trick};
use crate::{Verdict, demand, done, same};
use bytes::Bytes;
use drive::{Drive, Operation};
use futures::future::join_all;
use runtime::disk;
use runtime::time::{now, since, sleep, timeout};
use sim_base::log;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const MIB: usize = 1 << 20;
const SECOND: Duration = Duration::from_secs(1);

static FILES_LEFT: AtomicU64 = AtomicU64::new(0);

pub(super) async fn run(bench: &mut Bench) -> Verdict {
    batches(bench).await?;
    reads(bench).await?;
    unsynced_fill(bench).await?;
    if bench.one_in(4) { hanging_job(bench).await } else { open_files(bench).await }
}

/// One sync serves 256 appends or 32 MiB. Unsound ones between two sound ones count, and cost nothing.
async fn batches(bench: &mut Bench) -> Verdict {
    let (count, bytes, is_one_batch) =
        bench.any(&[(254, 1, true), (255, 1, false), (31, MIB, true), (32, MIB, false), (1, 33 * MIB, false)]);
    let (_, slot) = bench.begin(&format!("{count} appends of {bytes} bytes in a queue")).await?;
    let (blob, header, _) = bench.shard(700);
    let unsound = vec![Operation::Append { blob, epoch: EPOCH, header, bytes: Bytes::from(vec![0; bytes]) }; count];
    let (appends, syncs) = ([vec![bench.append(700)], unsound, vec![bench.append(700)]].concat(), bench.platter.syncs());
    let outcomes = timeout(5 * SECOND, join_all(appends.into_iter().map(|append| send(&slot, append)))).await;
    let got = (outcomes.ok().map(|all| all.iter().flatten().count()), bench.platter.syncs() - syncs);
    same(
        "the appends that succeed, and their syncs",
        got,
        (Some(2), if is_one_batch { runtime::shrinkable("group-commit", 1, 2) } else { 2 }),
    )
}

/// The pieces of a fill share a sync. It precedes all that calls them durable, and their reading back.
pub(super) async fn unsynced_fill(bench: &mut Bench) -> Verdict {
    let (drive, _) = bench.begin("a fill that syncs seldom").await?;
    let scheme = bench.scheme;
    let resume = || drive.resume_filling(address(8), EPOCH, scheme, || async {});
    let mut filling = done("a filling", resume().await)?;
    let syncs = bench.platter.syncs();
    for _ in 0..3 {
        done("a piece", filling.add_unsynced(vec![bench.shard(700)]).await)?;
    }
    same("the syncs of small pieces", bench.platter.syncs() - syncs, 0)?;
    drop(filling);
    let mut filling = done("the next filling", resume().await)?;
    same("the bytes that it takes for durable", filling.written_bytes(), 0)?;

    done("a piece", filling.add_unsynced(vec![bench.shard(700)]).await)?;
    let syncs = bench.platter.syncs();
    let (blob, header, _) = bench.shard(700);
    done("remains", filling.add_moved_remains(blob, header, vec![None]).await)?;
    same("the syncs before and after remains", bench.platter.syncs() - syncs, 2)?;

    done("a piece", filling.add_unsynced(vec![bench.shard(700)]).await)?;
    let syncs = bench.platter.syncs();
    done("a long piece", filling.add_unsynced(vec![bench.shard(200 << 10), bench.shard(700)]).await)?;
    // A slot that becomes large syncs its records, and then each copy of its header.
    let due = runtime::shrinkable("large-slot", 0, 3) + runtime::shrinkable("fill-sync", 0, 1);
    same("the syncs of a long piece", bench.platter.syncs() - syncs, due)?;

    done("a piece", filling.add_unsynced(vec![bench.shard(700)]).await)?;
    let syncs = bench.platter.syncs();
    bench.tricks.plan(Trick::Waits, ALL, |step| step.kind == StepKind::Read);
    let (finished, early_syncs) = futures::join!(filling.finish([].into(), || async { ((), MIB) }), async {
        sleep(SECOND).await;
        bench.tricks.end();
        bench.platter.syncs() - syncs
    });
    same("the syncs before the file is read back", early_syncs, 1)?;
    done("the end of the filling", finished)
}

/// Reads hold 64 MiB of a drive at most. Further ones wait and are not refused, and appends have a budget of their own.
async fn reads(bench: &mut Bench) -> Verdict {
    let (drive, slot) = bench.begin("many reads at once").await?;
    let (blob, blocks) = (bench.put(&slot, &[BLOCK]).await?[0], bench.any(&[16, 100, u32::MAX]));
    bench.tricks.plan(Trick::Waits, ALL, |step| step.kind == StepKind::Read);
    // The first ones occupy the drive's threads. The others ask for more blocks than there are, so they cost nothing.
    let reads = timeout(5 * SECOND, join_all((0..100).map(|nth| slot.read(blob, 0, if nth < 16 { 1 } else { blocks }))));
    let append = bench.append(700);
    let (outcomes, (held, appended)) = futures::join!(reads, async {
        sleep(SECOND / 10).await;
        let held = drive.held_bytes();
        (held, futures::join!(send(&slot, append), async { bench.tricks.end() }).0)
    });
    let least = 64 * MIB - (blocks as usize * BLOCK).min(32 * MIB) - BLOCK;
    demand((least..=64 * MIB).contains(&held), || format!("reads of {blocks} blocks hold {held} bytes"))?;
    is("an append beside them", appended, "done")?;
    let outcomes = outcomes.map_err(|_| "the reads do not end")?;
    outcomes.into_iter().enumerate().try_for_each(|(nth, read)| is("a read", read, if nth < 16 { "done" } else { "invalid" }))?;
    same("the bytes that are held afterwards", drive.held_bytes(), 0)
}

/// Without files to spare, unread slots wait and the log says so once. New slots are still made.
async fn open_files(bench: &mut Bench) -> Verdict {
    let (_, slot) = bench.begin("too many open files").await?;
    bench.put(&slot, &[700]).await?;
    let (disk, warnings) = (bench.mount(), log::warnings().count);
    let opened = done("a start", disk::run(&disk.clone(), move || Drive::open(disk)).await)?;
    let drive = Arc::new(opened.with_files_left(|| FILES_LEFT.load(Ordering::Relaxed)));
    FILES_LEFT.store(0, Ordering::Relaxed);
    let mut recovery = Box::pin(drive.clone().recover_slots());
    demand(timeout(3 * SECOND, &mut recovery).await.is_err(), || "the recovery ends".to_owned())?;
    is("an unread slot", drive.recovered_slot(AT).await, "not ready")?;
    is("a new slot", drive.create_slot(address(8), EPOCH, bench.scheme).await, "done")?;
    same("damaged slots, and lines in the log", (drive.damaged_slots(8).await.len(), log::warnings().count - warnings), (0, 1))?;
    FILES_LEFT.store(1, Ordering::Relaxed);
    demand(timeout(2 * SECOND, recovery).await.is_ok(), || "the recovery does not go on".to_owned())?;
    bench.compare(&*done("the slot", drive.slot(AT))?).await
}

/// A filling gives up on a drive that hangs for a minute, because other work waits for its memory. It cannot be finished afterwards.
async fn hanging_job(bench: &mut Bench) -> Verdict {
    let (drive, _) = bench.begin("a filling on a drive that hangs").await?;
    let (mut filling, begun) = (done("a filling", drive.begin_filling(address(8), EPOCH, bench.scheme).await)?, now());
    bench.platter.set_stuck(true);
    let added = timeout(70 * SECOND, filling.add(vec![bench.shard(700)])).await;
    bench.platter.set_stuck(false);
    demand(matches!(added, Ok(Err(_))) && since(begun) > 50 * SECOND, || format!("it ends in {added:?} after {:?}", since(begun)))?;
    demand(filling.finish(Default::default(), unpaced).await.is_err(), || "it is finished all the same".to_owned())?;
    sleep(SECOND).await;
    same("the files of slots", bench.platter.files().iter().filter(|file| file.name.contains(".slot")).count(), 1)
}
