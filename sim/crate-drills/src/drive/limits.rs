//! Both sides of a drive's limits: free space, the size of a slot, the queue of appends, and what a request may say.

use super::bench::{BLOCK, Bench, EPOCH, address, fill, is, pass, shards_of};
use super::shards::{AT, send};
use super::tricks::{ALL, StepKind, Trick};
use crate::{Verdict, demand, done, same};
use bytes::Bytes;
use drive::{Refusal, file_name};
use futures::future::join_all;
use protocol::layout::SlotAddress;
use protocol::{Epoch, Scheme, SlotIndex};
use runtime::time::{sleep, timeout};
use std::time::Duration;

const MIB: u64 = 1 << 20;
/// More than the headers of a few slots take.
const MARGIN: u64 = 48 << 10;
const MOMENT: Duration = Duration::from_millis(50);

pub(super) async fn run(bench: &mut Bench) -> Verdict {
    space(bench).await?;
    requests(bench).await?;
    queue(bench).await?;
    full_slot(bench).await
}

async fn space(bench: &mut Bench) -> Verdict {
    // The drive, the space that shards leave free, and the room for shards that a new slot needs.
    let (total, reserve, room) = bench.any(&[(400 * MIB, 8 * MIB, 50 * MIB), (64_000 * MIB, 256 * MIB, 64 * MIB)]);
    bench.clear(&format!("little space on {total} bytes"), total);
    let (drive, platter, scheme) = (done("a start", bench.open().await)?, bench.platter.clone(), bench.scheme);
    platter.set_free(Some(reserve + room - MARGIN));
    is("a creation without room", drive.create_slot(AT, EPOCH, scheme).await, "full")?;
    platter.set_free(Some(reserve + room + MARGIN));
    let slot = bench.create(&drive, AT).await?;
    platter.set_free(Some(reserve + room * 5 / 8 + MARGIN));
    is("a repeated creation without room", drive.create_slot(AT, EPOCH, scheme).await, "done")?;
    is("an append beyond the room for small shards", send(&slot, bench.append(BLOCK)).await, "full")?;
    platter.set_free(Some(reserve + room * 5 / 8 + 3 * MARGIN));
    let blobs = bench.put(&slot, &[1500; 10]).await?;

    // The reserve is there for deletions, fences and indexes.
    platter.set_free(Some(MARGIN));
    bench.bury(&slot, &blobs[..1]).await?;
    bench.tidy(&drive, &slot).await?;
    demand(bench.has(&format!("{}.index", file_name(AT))), || "a full drive writes no index".to_owned())?;
    bench.compare(&slot).await?;

    // New slots leave a twentieth free, all of them together. One that is rebuilt in place need not.
    let (left, shards) = (total / 20, shards_of(&bench.model));
    let expect = |volume, bytes| {
        let drive = drive.clone();
        async move { drive.begin_filling(address(volume), EPOCH, scheme).await?.expecting(bytes).await }
    };
    platter.set_free(Some(left + 10 * MIB));
    let mut first = done("a filling that has room", expect(1, 6 * MIB).await)?;
    same("whether a new slot is filled in place", first.is_in_place(), false)?;
    is("a second filling without room", expect(2, 4 * MIB + MARGIN).await, "full")?;
    is("a second filling that has room", expect(2, 4 * MIB - MARGIN).await, "done")?;
    done("a filling", first.add(vec![bench.shard(3 * BLOCK)]).await)?;
    is("a second filling once a part of the first is written", expect(2, 4 * MIB - MARGIN).await, "done")?;
    is("a second filling without room", expect(2, 4 * MIB + MARGIN).await, "full")?;
    platter.set_free(Some(left - MARGIN));
    is("a filling that runs out of room", first.add(vec![bench.shard(700)]).await, "full")?;
    let mut in_place = done("a filling in place", expect(AT.volume.0, total).await)?;
    done("a filling in place", in_place.add(shards).await)?;
    drop((first, in_place));
    sleep(MOMENT).await;
    platter.set_free(Some(left + 10 * MIB));
    is("a filling after the others were abandoned", expect(2, 10 * MIB - MARGIN).await, "done")
}

/// A drive that is full for large objects takes small shards, and slots for them.
pub(super) async fn small_objects(bench: &mut Bench) -> Verdict {
    let (total, reserve, room) = (64_000 * MIB, 256 * MIB, 64 * MIB);
    bench.clear("small objects on a full drive", total);
    bench.scheme = Scheme::ReedSolomon { k: 8, m: 2 };
    let (drive, platter, scheme) = (done("a start", bench.open().await)?, bench.platter.clone(), bench.scheme);
    let slot = bench.create(&drive, AT).await?;
    // Blobs of just over 4 MiB, and of just that.
    let (large, small) = (8 * BLOCK + 1, 8 * BLOCK);
    platter.set_free(Some(reserve + room * 7 / 8 + MIB));
    is("a large shard above seven eighths of the margin", send(&slot, bench.append(large)).await, "done")?;
    platter.set_free(Some(reserve + room * 7 / 8));
    is("a large shard below them", send(&slot, bench.append(large)).await, "full")?;
    is("a small shard below them", send(&slot, bench.append(small)).await, "done")?;
    is("an ordinary creation", drive.create_slot(address(20), EPOCH, scheme).await, "full")?;
    is("a creation for small objects", drive.create_slot_in_margin(address(20), EPOCH, scheme).await, "done")?;
    platter.set_free(Some(reserve + room * 5 / 8 + MIB));
    is("a creation with hardly any room to write", drive.create_slot_in_margin(address(21), EPOCH, scheme).await, "full")
}

/// Unsound requests change nothing. The smallest and largest sound ones survive a start.
async fn requests(bench: &mut Bench) -> Verdict {
    let (drive, slot) = bench.begin("unsound requests").await?;
    let (rs, copies) = (|k, m| Scheme::ReedSolomon { k, m }, |n| Scheme::Replicas { n });
    let sound = [(rs(1, 1), 1), (rs(20, 12), 31), (copies(1), 0), (copies(32), 31)];
    let unsound = [(rs(0, 2), 0), (rs(2, 0), 0), (rs(21, 12), 0), (copies(0), 0), (copies(33), 0), (rs(4, 2), 6), (copies(3), 3)];
    let at = |volume, index| SlotAddress { slot: SlotIndex(index), ..address(volume) };
    for (volume, (scheme, index)) in (10..).zip(sound.into_iter().chain(unsound)) {
        let expected = if volume < 10 + sound.len() as u64 { "done" } else { "invalid" };
        is(&format!("the creation of slot {index} of {scheme}"), drive.create_slot(at(volume, index), EPOCH, scheme).await, expected)?;
    }
    for mistake in 0..4 {
        let (blob, mut header, bytes) = bench.shard(700);
        match mistake {
            0 => header.scheme = if bench.scheme == copies(2) { rs(1, 1) } else { copies(2) },
            1 => header.shard_checksums.push(0),
            2 => header.shard_checksums.truncate(1),
            _ => header.blob_bytes += 4,
        }
        is(&format!("an append with mistake {mistake}"), slot.append(blob, EPOCH, header, bytes).await, "invalid")?;
    }
    let (blob, header, bytes) = bench.shard(0);
    done("the append of an empty shard", slot.append(blob, EPOCH, header.clone(), bytes).await)?;
    let (drive, slot) = bench.restart().await?;
    same("the header of an empty shard", done("its read", slot.read(blob, 0, 0).await)?.header, header)?;
    is("a read of blocks without number", slot.read(blob, u32::MAX, 1).await, "invalid")?;
    for (volume, (scheme, index)) in (10..).zip(sound) {
        same("a scheme after a start", done("the recovery", drive.recovered_slot(at(volume, index)).await)?.scheme(), scheme)?;
    }

    // A repeated append vouches for the stored shard.
    let (append, offset) = (bench.append(700), slot.used_bytes() + 600);
    done("an append", send(&slot, append.clone()).await)?;
    bench.rot(&file_name(AT), offset)?;
    is("the repeated append of a rotten shard", send(&slot, append).await, "corrupt")?;
    drive.disk().close("the drill closed it");
    let outcomes = [drive.slot(AT).err(), slot.read(blob, 0, 0).await.err(), slot.fence(EPOCH).await.err(), slot.ids(None).await.err()];
    demand(outcomes.iter().all(|error| matches!(error, Some(Refusal::Closed { .. }))), || format!("a closed drive answers {outcomes:?}"))
}

async fn queue(bench: &mut Bench) -> Verdict {
    let (drive, slot) = bench.begin("the queue of appends").await?;
    let syncs = bench.platter.syncs();
    let blobs = bench.put(&slot, &[700; 20]).await?;
    let (syncs, most) = (bench.platter.syncs() - syncs, runtime::shrinkable("group-commit", 1, 10));
    demand(syncs <= most, || format!("20 appends at once cost {syncs} syncs"))?;

    // While the drive hangs, an append is given up before it begins. Then others fill the queue: unsound ones, which cost nothing.
    let (begun, abandoned, (blob, header, _)) = (bench.append(700), bench.append(700), bench.shard(1));
    bench.model.take(&begun);
    bench.platter.set_stuck(true);
    for append in [begun, abandoned] {
        demand(timeout(MOMENT, send(&slot, append)).await.is_err(), || "an append is answered before its sync".to_owned())?;
    }
    let bytes = Bytes::from(vec![0; 1_000_000]);
    let (hang, accepted) = bench.any(&[(MOMENT, 100), (runtime::rpc::flow::STALLED_AFTER + MOMENT, 50)]);
    let appends = join_all((0..110).map(|_| slot.append(blob, EPOCH, header.clone(), bytes.clone())));
    let (outcomes, fence, held) = futures::join!(appends, slot.fence(Epoch(EPOCH.0 + 1)), async {
        sleep(hang).await;
        bench.platter.set_stuck(false);
        drive.held_bytes() as u64
    });
    same(
        "the appends of a million bytes that fit 96 MiB, or 48 for over a second",
        outcomes.iter().filter(|outcome| **outcome != Err(Refusal::Busy)).count() as u64,
        accepted,
    )?;
    demand(held.abs_diff(accepted * 1_000_000) < MIB, || format!("a full queue holds {held} bytes"))?;
    is("a fence behind a full queue", fence, "done")?;
    (bench.model.epoch, bench.model.sealed) = (EPOCH.0 + 1, true);
    bench.compare(&slot).await?;

    bench.tricks.plan(Trick::Waits, ALL, |step| step.kind == StepKind::Read);
    let _ = timeout(MOMENT, slot.read(blobs[0], 0, 1)).await;
    demand(drive.held_bytes() >= BLOCK, || "a read that was given up still runs, and holds no bytes".to_owned())?;
    bench.tricks.end();
    sleep(MOMENT).await;
    same("the bytes that an idle drive holds", drive.held_bytes(), 0)
}

/// A shard with a header of two sectors. If slots are small, it fills half of one.
async fn full_slot(bench: &mut Bench) -> Verdict {
    let (drive, _) = bench.begin("a large shard").await?;
    bench.scheme = Scheme::Replicas { n: 32 };
    let (at, index) = (address(9), format!("{}.index", file_name(address(9))));
    let slot = bench.create(&drive, at).await?;
    bench.put(&slot, &[34 * BLOCK, 1, 1, 1, 1, 1, 1, 1]).await?;
    let is_small = runtime::shrinkable("slot-bytes", false, true);
    same("whether the slot has room", drive.roomy_slots(8).unwrap_or_default().iter().any(|(other, ..)| *other == at), !is_small)?;
    if is_small {
        let rest = (4 * MIB - slot.used_bytes()) as usize - 512;
        is("an append beyond the size of the slot", send(&slot, bench.append(rest + 1)).await, "full")?;
        let last = bench.put(&slot, &[rest]).await?;
        let unknown = bench.blob();
        bench.bury(&slot, &[unknown]).await?;
        // The slots of a volume may differ in size, so a rebuild takes more.
        let mut shards = shards_of(&bench.model);
        shards.push(bench.shard(BLOCK));
        is("a filling beyond the size of a slot", fill(&drive, address(10), EPOCH, bench.scheme, shards).await, "done")?;
        bench.bury(&slot, &last).await?;
    }
    bench.fence(&slot).await?;
    if bench.one_in(2) {
        pass(&drive).await;
        demand(bench.has(&index), || "no index is written".to_owned())?;
    }
    let drive = done("a start", bench.open().await)?;
    bench.compare(&*done("the recovery", drive.recovered_slot(at).await)?).await
}
