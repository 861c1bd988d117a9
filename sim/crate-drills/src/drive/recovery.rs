//! What a start makes of a harmed slot file or index: torn writes are dropped, damage is kept and told, and read errors are tried again.

use super::bench::{BLOCK, Bench, EPOCH, HEADERS, RECORDS, address, fill, is};
use super::shards::{AT, UNKNOWN, blocks};
use super::superblock::raise_version;
use super::tricks::{ALL, StepKind, Trick};
use crate::{Verdict, demand, done, same};
use drive::{Drive, Refusal, Slot, file_name};
use futures::future::join_all;
use rand::RngExt;
use runtime::time::{now, sleep, timeout};
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Harm {
    Zeros,
    Rot,
    Unreadable,
    /// The file ends there.
    Cut,
}

/// What shows that a batch was durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Proof {
    Nothing,
    Fence,
    Start,
    Append,
}

/// What becomes of an index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum IndexMishap {
    IsCut,
    IsNewer,
    IsOld,
    IsOfLostPast,
    IsRemovedInUse,
    CannotBeOpened,
    OutlivesItsEnd,
}

const NEVER_READY: &str = "the slot is not ready after four tries";

pub(super) async fn run(bench: &mut Bench) -> Verdict {
    for _ in 0..6 {
        last_batch(bench).await?;
    }
    for _ in 0..3 {
        outdated_index(bench).await?;
    }
    foreign_record(bench).await?;
    match bench.random.random_range(0..4) {
        0 => backoff(bench).await,
        1 => many_bad_sectors(bench).await,
        2 => unreadable_header(bench).await,
        _ => two_at_a_time(bench).await,
    }
}

/// Recovers the slot, and counts the tries that failed. Those may write nothing.
async fn persist(bench: &Bench, drive: &Arc<Drive>) -> Result<(Arc<Slot>, u32), String> {
    for tries in 0..4 {
        bench.tricks.take_steps();
        match drive.recovered_slot(AT).await {
            Err(Refusal::NotReady { .. }) => {}
            recovered => return Ok((done("the recovery", recovered)?, tries)),
        }
        demand(!bench.tricks.take_steps().iter().any(|step| step.kind == StepKind::Write), || "a try that failed has written".to_owned())?;
        sleep(Duration::from_secs(1 << tries)).await;
    }
    Err(NEVER_READY.to_owned())
}

/// Harms one of the two records of the last batch.
async fn last_batch(bench: &mut Bench) -> Verdict {
    let harm = bench.any(&[Harm::Zeros, Harm::Zeros, Harm::Zeros, Harm::Rot, Harm::Rot, Harm::Cut, Harm::Cut, Harm::Unreadable]);
    let proof = if bench.one_in(2) { Proof::Nothing } else { bench.any(&[Proof::Fence, Proof::Start, Proof::Append]) };
    // A cut would take the later append with it.
    let proof = if (harm, proof) == (Harm::Cut, Proof::Append) { Proof::Fence } else { proof };
    let (which, in_header, len) = (bench.random.random_range(0..2), bench.one_in(2), bench.any(&[1024, BLOCK + 1024, 3 * BLOCK]));
    let trial = format!("{harm:?} in record {which} of a batch, in its header: {in_header}, {len} bytes, proof: {proof:?}");
    let (drive, slot) = bench.begin(&trial).await?;
    bench.put(&slot, &[512; 8]).await?;
    if bench.one_in(3) {
        bench.tidy(&drive, &slot).await?;
        bench.reopen(&slot).await?;
    }
    let record = slot.used_bytes() + (which * (512 + len)) as u64;
    let batch = bench.put(&slot, &[len, len]).await?;
    match proof {
        Proof::Nothing => {}
        Proof::Fence => bench.fence(&slot).await?,
        Proof::Start => _ = bench.restart().await?,
        Proof::Append => _ = bench.put(&slot, &[512]).await?,
    }
    let (name, end) = (file_name(AT), slot.used_bytes());
    let sector = if in_header { 0 } else { bench.random.random_range(1..=len as u64 / 512) };
    let (start, within) = (record + sector * 512, bench.any(&[0, 9, 130, 511]));
    match harm {
        Harm::Zeros => bench.edit(&name, |file| file.write_at(start, &[0; 512])),
        Harm::Rot => bench.rot(&name, start + within)?,
        Harm::Unreadable => bench.platter.damage(&name, start, 512).map_err(|error| error.to_string())?,
        Harm::Cut => bench.edit(&name, |file| file.set_len(start + within)),
    }
    let victims = &batch[which..if harm == Harm::Cut { 2 } else { which + 1 }];
    if proof == Proof::Nothing && matches!(harm, Harm::Zeros | Harm::Cut) {
        victims.iter().for_each(|blob| _ = bench.model.living.remove(blob));
        for _ in 0..2 {
            let (_, slot) = bench.restart().await?;
            bench.compare(&slot).await?;
            bench.put(&slot, &[700]).await?;
            bench.lose_power();
        }
        return Ok(());
    }
    for start in 0..if harm == Harm::Unreadable { 1 } else { 2 } {
        let drive = done("a start", bench.open().await)?;
        let (slot, tries) = persist(bench, &drive).await?;
        same("the end of a damaged file", slot.used_bytes(), end)?;
        // A start reads all headers, and the bytes of the last batch.
        if (in_header && harm != Harm::Cut) || (start == 0 && (proof == Proof::Nothing || harm == Harm::Cut)) {
            same("the tries that failed", tries, if harm == Harm::Unreadable { 3 } else { 0 })?;
            demand(!slot.digest().intact && drive.usage().damage > 0, || format!("start {start} tells of no damage"))?;
            is("the read of an unknown blob", slot.read(UNKNOWN, 0, 1).await, "corrupt")?;
        }
        for (blob, (_, bytes)) in &bench.model.living {
            let read = slot.read(*blob, 0, blocks(bytes)).await;
            if !victims.contains(blob) {
                demand(done("the read of a sound shard", read)?.bytes == bytes, || format!("blob {blob} has other bytes"))?;
                continue;
            }
            is("the read of a harmed shard", read, "corrupt")?;
            for block in (0..blocks(bytes)).filter(|_| !in_header && harm != Harm::Cut) {
                let is_harmed = u64::from(block) == (sector - 1) * 512 / BLOCK as u64;
                is("the read of one block", slot.read(*blob, block, 1).await, if is_harmed { "corrupt" } else { "done" })?;
            }
        }
        same("the damaged slots", drive.damaged_slots(8).await, vec![AT])?;
        bench.lose_power();
    }
    Ok(())
}

/// A record is valid only in its own file, at its own offset.
async fn foreign_record(bench: &mut Bench) -> Verdict {
    let is_moved = bench.one_in(2);
    let (_, slot) = bench.begin(if is_moved { "a record at another offset" } else { "a record of an earlier file" }).await?;
    let name = file_name(AT);
    let empty = bench.content(&name);
    let blobs = bench.put(&slot, &vec![512; 1 + usize::from(is_moved)]).await?;
    let record = bench.content(&name).split_off(slot.used_bytes() as usize - 1024);
    if is_moved {
        bench.replace(&name, &empty);
    } else {
        bench.remove(&name)?;
        let drive = done("a start", bench.open().await)?;
        bench.create(&drive, AT).await?;
    }
    bench.edit(&name, |file| file.write_at(RECORDS, &record));
    let (_, slot) = bench.restart().await?;
    same("what has no shard", done("a question", slot.without(blobs.clone()).await)?, blobs)
}

/// An index is a cache. Whatever has become of it, the slot holds the same.
async fn outdated_index(bench: &mut Bench) -> Verdict {
    use IndexMishap::*;
    let way = bench.any(&[IsCut, IsNewer, IsOld, IsOfLostPast, IsRemovedInUse, CannotBeOpened, OutlivesItsEnd]);
    let (drive, mut slot) = bench.begin(&format!("an index that {way:?}")).await?;
    let (name, index) = (file_name(AT), format!("{}.index", file_name(AT)));
    bench.put(&slot, &[1500; 2]).await?;
    let (early_file, early_model) = (bench.content(&name), bench.model.clone());
    let first = bench.put(&slot, &[1500; 8]).await?;
    bench.tidy(&drive, &slot).await?;
    bench.reopen(&slot).await?;
    let old_index = bench.content(&index);
    demand(!old_index.is_empty(), || "no index is written".to_owned())?;
    match way {
        IsCut => {
            let len = bench.any(&[0, 600, 4096, 8192]);
            bench.edit(&index, |file| file.set_len(len));
        }
        IsNewer => bench.edit(&index, |file| raise_version(file, 0, 2)),
        IsOld => {
            // It ends inside a run that is one void record now.
            let second = bench.put(&slot, &[1500; 8]).await?;
            bench.bury(&slot, &[&first[3..], &second[..6]].concat()).await?;
            bench.tidy(&drive, &slot).await?;
            bench.replace(&index, &old_index);
        }
        IsOfLostPast | OutlivesItsEnd => {
            bench.replace(&name, &early_file);
            bench.model = early_model;
            if way == IsOfLostPast {
                bench.remove(&index)?;
                slot = bench.restart().await?.1;
                bench.put(&slot, &[1500; 9]).await?;
                bench.replace(&index, &old_index);
            } else {
                // The file grows to that end again, and has a hole there. The index must not pass for a good one now.
                slot = bench.restart().await?.1;
                let blobs = bench.put(&slot, &[8 * 2048 - 512]).await?;
                bench.bury(&slot, &blobs).await?;
            }
        }
        IsRemovedInUse | CannotBeOpened => {
            // The first lookup opens the index for good, so only a slot without one meets the mishap.
            if bench.one_in(3) {
                bench.bury(&slot, &first[..2]).await?;
                bench.put(&slot, &[1500]).await?;
            }
            if way == IsRemovedInUse {
                bench.remove(&index)?;
            } else {
                bench.tricks.plan(Trick::Fails, ALL, |step| step.kind == StepKind::Open && step.name.ends_with(".index"));
                for _ in 0..20 {
                    let read = slot.read(first[4], 0, 1).await;
                    demand(matches!(read, Ok(_) | Err(Refusal::NotReady { .. })), || format!("a read ends in {:?}", read.err()))?;
                }
            }
            bench.compare(&slot).await?;
        }
    }
    let drive = done("a start", bench.open().await)?;
    let (slot, _) = persist(bench, &drive).await?;
    let struck = bench.tricks.end();
    demand(way != CannotBeOpened || struck.is_some(), || "the index is never opened".to_owned())?;
    if way == IsNewer {
        let read_rows = bench.tricks.take_steps().iter().any(|step| step.name == index && step.bytes.start > 0);
        demand(!read_rows, || "an index of another version is used".to_owned())?;
    }
    bench.compare(&slot).await
}

/// A file that cannot be opened is tried again after 1 s, doubling up to a minute. It is neither damaged nor replaced.
async fn backoff(bench: &mut Bench) -> Verdict {
    let (_, slot) = bench.begin("a slot file that cannot be opened").await?;
    bench.put(&slot, &[700]).await?;
    let pauses: &[u64] = if bench.one_in(4) { &[1, 2, 4, 8, 16, 32, 60] } else { &[1, 2, 4] };
    let drive = done("a start", bench.open().await)?;
    bench.tricks.plan(Trick::Fails, 0..pauses.len(), |step| step.is_on_slot_file(StepKind::Open));
    bench.tricks.take_steps();
    let (begun, all) = (now(), Duration::from_secs(pauses.iter().sum()));
    is("a filling in its place", fill(&drive, AT, EPOCH, bench.scheme, Vec::new()).await, "not ready")?;
    while now() < begun + all - Duration::from_millis(500) {
        is("the slot", drive.recovered_slot(AT).await, "not ready")?;
        is("its creation", drive.create_slot(AT, EPOCH, bench.scheme).await, "not ready")?;
        same("the damaged slots", drive.damaged_slots(8).await, Vec::new())?;
        sleep(Duration::from_millis(250)).await;
    }
    demand(timeout(Duration::from_secs(5), drive.clone().recover_slots()).await.is_ok(), || "it is not tried again".to_owned())?;
    bench.tricks.end();
    let tries: Vec<_> = bench.tricks.take_steps().into_iter().filter(|step| step.is_on_slot_file(StepKind::Open)).collect();
    let found: Vec<u64> = tries.array_windows().map(|[one, next]| (next.when - one.when + Duration::from_millis(100)).as_secs()).collect();
    // The background looks once a second.
    let fits = found.len() == pauses.len() && found.iter().zip(pauses).all(|(found, pause)| (*pause..=pause + 1).contains(found));
    demand(fits, || format!("the pauses are {found:?} s, and {pauses:?} is right"))?;
    bench.compare(&*done("the slot", drive.slot(AT))?).await
}

/// Up to 64 unreadable places count as lost. A slot with more stays unread.
async fn many_bad_sectors(bench: &mut Bench) -> Verdict {
    let sectors = bench.any(&[64, 65]);
    let (_, slot) = bench.begin(&format!("{sectors} unreadable sectors")).await?;
    let blobs = bench.put(&slot, &[BLOCK, 700]).await?;
    bench.fence(&slot).await?;
    bench.platter.damage(&file_name(AT), RECORDS, sectors * 512).map_err(|error| error.to_string())?;
    let drive = done("a start", bench.open().await)?;
    match persist(bench, &drive).await {
        Ok((slot, _)) if sectors == 64 => is("the read of the shard behind them", slot.read(blobs[1], 0, 1).await, "done"),
        Ok(_) => Err("the slot is recovered".to_owned()),
        Err(text) if sectors == 65 && text == NEVER_READY => is("the slot", drive.slot(AT), "not ready"),
        Err(text) => Err(text),
    }
}

/// The copy may have held a fence, so the slot is sealed for good.
async fn unreadable_header(bench: &mut Bench) -> Verdict {
    let (_, slot) = bench.begin("an unreadable copy of the header").await?;
    bench.put(&slot, &[700]).await?;
    let copy = bench.any(&HEADERS);
    bench.platter.damage(&file_name(AT), copy, 512).map_err(|error| error.to_string())?;
    let drive = done("a start", bench.open().await)?;
    same("the tries that failed", persist(bench, &drive).await?.1, 3)?;
    bench.model.sealed = true;
    // Both copies were written anew, so either is enough.
    bench.lose_power();
    if bench.one_in(2) {
        let copy = bench.any(&HEADERS);
        bench.rot(&file_name(AT), copy)?;
    }
    let (_, slot) = bench.restart().await?;
    bench.compare(&slot).await
}

/// At most two slots are read at a time, and each once.
async fn two_at_a_time(bench: &mut Bench) -> Verdict {
    let (drive, _) = bench.begin("many requests for unread slots").await?;
    for volume in 1..=3 {
        bench.create(&drive, address(volume)).await?;
    }
    let drive = done("a start", bench.open().await)?;
    bench.tricks.plan(Trick::Waits, ALL, |step| step.kind == StepKind::Read);
    bench.tricks.take_steps();
    let opened = || bench.tricks.take_steps().iter().filter(|step| step.is_on_slot_file(StepKind::Open)).count();
    let (slots, at_once) = futures::join!(join_all([1, 1, 2, 3, 3].map(|volume| drive.recovered_slot(address(volume)))), async {
        sleep(Duration::from_millis(100)).await;
        bench.tricks.end();
        opened()
    });
    same("the files that are read at once, and later", (at_once, opened()), (2, 1))?;
    slots.into_iter().try_for_each(|slot| is("a slot", slot, "done"))
}
