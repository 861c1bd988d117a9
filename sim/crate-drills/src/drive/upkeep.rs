//! When indexes are written and what they save, how much space deletions give back, and readers that both overtake.

use super::bench::{Bench, RECORDS, address, is, pass};
use super::shards::{AT, UNKNOWN};
use super::tricks::{ALL, StepKind, Trick};
use crate::{Verdict, demand, done, same};
use bytes::Bytes;
use drive::metrics::figures;
use drive::{Refusal, Slot, file_name};
use protocol::{BlobId, Epoch};
use rand::RngExt;
use runtime::task::spawn;
use runtime::time::{sleep, timeout};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

const PAGE: u64 = 4096;
/// More pages than the slot of an overtaken reader has blobs.
const PAGES_MAX: usize = 100;

#[derive(Clone, Copy, Debug)]
enum Question {
    Read,
    List,
    Ids,
    Scrub,
}

pub(super) async fn run(bench: &mut Bench) -> Verdict {
    due_indexes(bench).await?;
    single_shard(bench).await?;
    runs(bench).await?;
    due_search(bench).await?;
    for _ in 0..3 {
        overtaken_reader(bench).await?;
    }
    match bench.random.random_range(0..8) {
        0 => long_index(bench).await,
        1 | 2 => idle_slot(bench).await,
        3 | 4 => damage_behind_the_index(bench).await,
        _ => Ok(()),
    }
}

/// Whether an index was written since the steps were last taken.
fn was_indexed(bench: &Bench) -> bool {
    bench.tricks.take_steps().iter().any(|step| step.kind == StepKind::Write && step.name.contains(".index"))
}

/// An index is due after 8 changes, and a sixteenth of its rows. A start then skips the records that it covers.
async fn due_indexes(bench: &mut Bench) -> Verdict {
    // Around the ends of blocks of rows, and of records of tombstones.
    let rows = bench.any(&[8, 40, 126, 127, 128, 254, 255, 320]);
    let (drive, slot) = bench.begin(&format!("an index of {rows} rows")).await?;
    let (due, mut known) = ((rows / 16).max(8), 0);
    for (changes, is_due) in [(7, false), (rows - 7, true), (0, false), (due - 1, false), (1, true)] {
        bench.reopen(&slot).await?;
        let dead = if changes > 30 { bench.any(&[27, 28, 155, 156]).min(changes) } else { 0 };
        let dead: Vec<BlobId> = (0..dead).map(|_| bench.blob()).collect();
        bench.bury(&slot, &dead).await?;
        bench.put(&slot, &vec![100; changes - dead.len()]).await?;
        known += changes;
        bench.tidy(&drive, &slot).await?;
        same(&format!("whether an index is written at {known} blobs"), was_indexed(bench), is_due)?;
    }
    bench.lose_power();
    let (_, slot) = bench.restart().await?;
    let covered = RECORDS..slot.used_bytes() - 512;
    let read =
        bench.tricks.take_steps().into_iter().find(|step| step.is_on_slot_file(StepKind::Read) && covered.contains(&step.bytes.start));
    demand(read.is_none(), || format!("a start reads what the index covers: {read:?}"))?;
    bench.compare(&slot).await?;

    // The recovery in the background writes a missing one.
    bench.remove(&format!("{}.index", file_name(AT)))?;
    let drive = done("a start", bench.open().await)?;
    let _ = timeout(Duration::from_secs(1), drive.clone().recover_slots()).await;
    same("whether an index is written after a recovery", was_indexed(bench), true)?;
    bench.compare(&*done("the slot", drive.slot(AT))?).await
}

/// More than one block of borders, and more than one write.
async fn long_index(bench: &mut Bench) -> Verdict {
    let rows = 127 * bench.any(&[254, 255, 260]);
    let (drive, slot) = bench.begin(&format!("an index of {rows} rows")).await?;
    let dead: Vec<BlobId> = (0..rows).map(|row| BlobId { counter: 2 * row + 2, ..UNKNOWN }).collect();
    done("a deletion", slot.delete(dead.clone()).await)?;
    bench.tidy(&drive, &slot).await?;
    same("whether an index is written", was_indexed(bench), true)?;
    let (_, slot) = bench.restart().await?;
    let sample: Vec<BlobId> = dead.iter().step_by(499).chain(dead.iter().rev().step_by(50).take(20)).copied().collect();
    let between: Vec<BlobId> = sample.iter().map(|blob| BlobId { counter: blob.counter + 1, ..*blob }).collect();
    same("what it lacks", done("a question", slot.lacks([sample, between.clone()].concat()).await)?, between)?;
    let scanned = bench.tricks.take_steps().iter().any(|step| step.is_on_slot_file(StepKind::Read) && step.bytes.start == RECORDS);
    demand(!scanned, || "the index is not used".to_owned())
}

/// Upkeep holds up appends, so it waits until an open slot has been idle for 30 s.
async fn idle_slot(bench: &mut Bench) -> Verdict {
    let (drive, _) = bench.begin("open slots").await?;
    let (idle, busy) = (address(8), address(9));
    let slot = bench.create(&drive, idle).await?;
    bench.put(&slot, &[100; 8]).await?;
    let slot = bench.create(&drive, busy).await?;
    let upkeep = spawn(drive.clone().keep_indexes());
    for (wait, expected) in [(20, [false, false]), (12, [true, false])] {
        bench.put(&slot, &[100; 8]).await?;
        sleep(Duration::from_secs(wait)).await;
        same("the indexes of an idle and a busy slot", [idle, busy].map(|at| bench.has(&format!("{}.index", file_name(at)))), expected)?;
    }
    drop(upkeep);
    drive.disk().close("the drill closed it");
    demand(timeout(Duration::from_secs(31), drive.keep_indexes()).await.is_ok(), || "the upkeep of a closed drive goes on".to_owned())
}

/// The scan that replaces a rotten index finds a lost record. The slot then claims no absence, and reclaims no runs.
async fn damage_behind_the_index(bench: &mut Bench) -> Verdict {
    let (mut drive, mut slot) = bench.begin("a rotten index over a rotten record").await?;
    let blobs = bench.put(&slot, &[1536; 20]).await?;
    bench.tidy(&drive, &slot).await?;
    bench.bury(&slot, &[&blobs[..5], &blobs[6..11]].concat()).await?;
    let (name, lost) = (file_name(AT), RECORDS as usize + 5 * 2048);
    bench.rot(&name, lost as u64 + 70)?;
    bench.rot(&format!("{name}.index"), PAGE + 5)?;
    let before = bench.content(&name);
    pass(&drive).await;
    demand(bench.content(&name) == before, || "a damaged slot has reclaimed runs".to_owned())?;
    for _ in 0..2 {
        is("the read of the lost record", slot.read(blobs[5], 0, 1).await, "corrupt")?;
        is("the read of a deleted shard", slot.read(blobs[0], 0, 1).await, "not found")?;
        is("the read of a sound shard", slot.read(blobs[19], 0, 1).await, "done")?;
        same("the damaged slots", drive.damaged_slots(8).await, vec![AT])?;
        same("shards and their bytes", slot.usage(), (9, 9 * 1536))?;
        (drive, slot) = bench.restart().await?;
    }
    Ok(())
}

/// The bytes of the whole pages within `range` of the slot file that are holes.
fn holes(bench: &Bench, range: Range<u64>) -> u64 {
    let file = bench.content(&file_name(AT));
    let pages = range.start.div_ceil(PAGE)..range.end / PAGE;
    pages.filter(|page| file[(page * PAGE) as usize..][..PAGE as usize] == [0; PAGE as usize]).count() as u64 * PAGE
}

/// All whole pages of a deleted shard go at once, or at the next start.
async fn single_shard(bench: &mut Bench) -> Verdict {
    let (fails, len) = (bench.one_in(2), bench.random.random_range(8192..30_000));
    let (drive, slot) = bench.begin(&format!("a deleted shard of {len} bytes, its punch fails: {fails}")).await?;
    let before = bench.random.random_range(1..4096);
    bench.put(&slot, &[before; 8]).await?;
    let start = slot.used_bytes() + 512;
    let blobs = bench.put(&slot, &[len, 700]).await?;
    let (range, counted) = (start..start + len as u64, figures().given_back_bytes);
    let whole = range.end / PAGE * PAGE - range.start.next_multiple_of(PAGE);
    if fails {
        bench.tricks.plan(Trick::Fails, ALL, |step| step.kind == StepKind::Punch);
    }
    bench.bury(&slot, &blobs[..1]).await?;
    same("the bytes that are counted as given back", figures().given_back_bytes - counted, if fails { 0 } else { whole })?;
    bench.tricks.end();
    if bench.one_in(2) {
        bench.tidy(&drive, &slot).await?;
    }
    bench.lose_power();
    let (_, slot) = bench.restart().await?;
    same("the bytes that are given back", holes(bench, range), whole)?;
    bench.compare(&slot).await
}

/// One pass reclaims all runs of small deleted shards. Later ones join what is deleted beside them.
async fn runs(bench: &mut Bench) -> Verdict {
    let (mut drive, mut slot) = bench.begin("runs of deleted shards").await?;
    // Records of 2 KiB. In each group the first lives, the next 12 go first, and the last 8 later.
    let (groups, record) = (bench.random.random_range(1..6), |number: usize| RECORDS + number as u64 * 2048);
    let blobs = bench.put(&slot, &vec![1536; 21 * groups]).await?;
    for (part, run) in [(1..13, 1..13), (13..21, 1..21)] {
        bench.bury(&slot, &blobs.chunks(21).flat_map(|group| group[part.clone()].to_vec()).collect::<Vec<_>>()).await?;
        if bench.one_in(3) {
            (drive, slot) = bench.restart().await?;
        }
        let counted = figures().given_back_bytes;
        bench.tidy(&drive, &slot).await?;
        let counted = figures().given_back_bytes - counted;
        bench.lose_power();
        for group in 0..groups {
            let range = record(21 * group + run.start) + 512..record(21 * group + run.end);
            let (whole, found) = (range.end / PAGE * PAGE - range.start.next_multiple_of(PAGE), holes(bench, range));
            // A small step may end within a run.
            let least = runtime::shrinkable("hole-bytes", whole, whole - 3 * PAGE);
            demand(found >= least, || format!("run {group} of {groups} has given back {found} of {whole} bytes"))?;
        }
        let deleted = (groups * part.len() * 2048) as u64;
        demand((deleted / 2..=deleted).contains(&counted), || format!("of {deleted} deleted bytes, {counted} count as given back"))?;
        // Also without the index, no deleted blob returns.
        let index = format!("{}.index", file_name(AT));
        if bench.one_in(2) && part.start > 1 && bench.has(&index) {
            bench.remove(&index)?;
        }
        (drive, slot) = bench.restart().await?;
        bench.compare(&slot).await?;
    }
    Ok(())
}

/// A search for runs is due after 8 deletions, and a 64th of the shards. The hourly one finds the rest, also what a crash interrupted.
async fn due_search(bench: &mut Bench) -> Verdict {
    let (shards, deleted, is_due) =
        bench.any(&[(20, 7, false), (20, 7, false), (20, 8, true), (20, 8, true), (640, 9, false), (640, 10, true)]);
    let (fails, restarts) = (is_due && bench.one_in(2), bench.one_in(2));
    let (mut drive, mut slot) =
        bench.begin(&format!("{deleted} of {shards} shards deleted, punches fail: {fails}, restart: {restarts}")).await?;
    let blobs = bench.put(&slot, &[1536; 12]).await?;
    bench.put(&slot, &vec![1; shards - 12]).await?;
    bench.bury(&slot, &blobs[2..2 + deleted]).await?;
    bench.tricks.plan(Trick::Fails, if fails { ALL } else { 0..0 }, |step| step.kind == StepKind::Punch);
    bench.tidy(&drive, &slot).await?;
    // The index of a large slot may have taken the whole pass.
    pass(&drive).await;
    bench.tricks.end();
    let is_reclaimed = |bench: &Bench| holes(bench, RECORDS + 2 * PAGE..RECORDS + 4 * PAGE) == 2 * PAGE;
    same("whether a pass reclaims them", is_reclaimed(bench), is_due && !fails)?;
    if !is_reclaimed(bench) && runtime::shrinkable("hourly-passes", false, true) {
        if fails || restarts {
            (drive, slot) = bench.restart().await?;
        }
        // Six pauses between passes stand for an hour, and the pass after them is the hourly one.
        let _ = timeout(Duration::from_secs(7 * 30), drive.keep_indexes()).await;
        same("whether the hourly pass reclaims them", is_reclaimed(bench), true)?;
    }
    bench.compare(&slot).await
}

/// A reader stands still at one of its steps, while shards are deleted and reclaimed, and the index is replaced. That is no damage.
async fn overtaken_reader(bench: &mut Bench) -> Verdict {
    let (question, step) = (bench.any(&[Question::Read, Question::List, Question::Ids, Question::Scrub]), bench.random.random_range(0..5));
    let (drive, slot) = bench.begin(&format!("{question:?}, overtaken at step {step}")).await?;
    let mut blobs = bench.put(&slot, &[9000; 8]).await?;
    bench.tidy(&drive, &slot).await?;
    bench.reopen(&slot).await?;
    blobs.extend(bench.put(&slot, &[9000; 7]).await?);
    bench.fence(&slot).await?;
    bench.tricks.plan(Trick::Waits, step..step + 1, |step| matches!(step.kind, StepKind::Open | StepKind::Read));
    let found_damaged = figures().found_damaged;
    let reader = spawn(ask(slot.clone(), question, blobs[1], bench.model.living[&blobs[1]].1.clone()));
    sleep(Duration::from_millis(20)).await;
    // Only the reader may wait, even if it had fewer steps.
    bench.tricks.plan(Trick::Waits, 0..0, |_| false);
    bench.bury(&slot, &blobs[1..10]).await?;
    pass(&drive).await;
    bench.tricks.end();
    if let Some(named) = reader.await? {
        demand(bench.model.living.keys().all(|blob| named.contains(blob)), || "a living shard is left out".to_owned())?;
    }
    same("the shards that count as damaged", figures().found_damaged, found_damaged)?;
    bench.compare(&slot).await
}

/// The blobs that the answer names, if it is a list. A read of `blob` gives its `bytes`, or finds it deleted.
async fn ask(slot: Arc<Slot>, question: Question, blob: BlobId, bytes: Bytes) -> Result<Option<Vec<BlobId>>, String> {
    let (mut named, mut after, epoch): (_, _, Epoch) = (Vec::new(), None, slot.fence_state().0);
    for _ in 0..PAGES_MAX {
        after = match question {
            Question::Read => {
                return match slot.read(blob, 0, 1).await {
                    Err(Refusal::NotFound) => Ok(None),
                    read => demand(done("the read", read)?.bytes == bytes, || "the read gives other bytes".to_owned()).map(|()| None),
                };
            }
            Question::Scrub => return done("the scrub", slot.scrub(None).await).map(|_| None),
            Question::List => {
                let page = done("the list", slot.list(epoch, after).await)?;
                demand(page.intact, || "the list is not intact".to_owned())?;
                named.extend(page.shards.into_iter().map(|(blob, _)| blob));
                page.next
            }
            Question::Ids => {
                let page = done("the list of ids", slot.ids(after).await)?;
                named.extend(&page);
                page.last().copied()
            }
        };
        if after.is_none() {
            return Ok(Some(named));
        }
    }
    Err("the pages do not end".to_owned())
}
