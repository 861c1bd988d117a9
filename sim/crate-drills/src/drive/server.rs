//! A server and its client: every answer and refusal arrives as what it is, and drives come and go.

use super::bench::{BLOCK, Bench, DRIVE_BYTES, EPOCH, LABEL, RECORDS, address, rpc};
use super::client::{answers, soon};
use super::shards::AT;
use super::tricks::{ALL, StepKind, Trick};
use crate::{Verdict, demand, same};
use drive::{Operation, file_name};
use protocol::layout::{ShardAddress, VolumeState};
use protocol::{BlobId, DriveId, Epoch, NodeId, SlotIndex, SlotPlace, Volume};
use runtime::side::SimDrive;
use runtime::time::{now, since, sleep, timeout};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use storage::{Client, DriveStatus, Error, List, ListedShard, PresenceReply, Server};

const NODE: NodeId = NodeId(1);
const GOOD: SlotPlace = place(1);
/// Fails while it is opened.
const BROKEN: SlotPlace = place(2);
const UNKNOWN: SlotPlace = place(9);
const SECOND: Duration = Duration::from_secs(1);

/// How a drive leaves its server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Departure {
    Pulled,
    Refused,
    Replaced,
}

const fn place(drive: u64) -> SlotPlace {
    SlotPlace { node: NODE, drive: DriveId(drive) }
}

fn shard(blob: BlobId) -> ShardAddress {
    ShardAddress { at: AT, blob }
}

pub(super) async fn run(bench: &mut Bench) -> Verdict {
    let (_, slot) = bench.begin("a server").await?;
    let blobs = bench.put(&slot, &[2 * BLOCK + 5, 700, 700, 700, 700, 700, 700, 700, 700]).await?;
    let broken = SimDrive::new("a broken drive", DRIVE_BYTES);
    broken.set_refuses_writes(&[""]);
    bench.tricks.plan(Trick::Waits, ALL, |step| step.is_on_slot_file(StepKind::Read));
    let own = rpc(1);
    let (server, failed) = Server::open(&own, vec![(GOOD.drive, bench.mount()), (BROKEN.drive, broken.mount())]).await;
    same("the drives that failed", failed.iter().map(|(id, _)| *id).collect(), vec![BROKEN.drive])?;
    let _listening = own.listen().await.map_err(|error| error.to_string())?;
    let client = Client::new(if bench.one_in(2) { own.clone() } else { rpc(2) });
    unread(bench, &server, &client, blobs[0]).await?;
    pacing(bench, &server, &client, blobs[0]).await?;
    fill_turns(bench, &server, &client, blobs[0]).await?;
    batches(bench, &server, &client, &blobs).await?;
    refusals(bench, &server, &client).await?;
    patience(bench, &client, blobs[0]).await?;
    questions(bench, &server, &client, &blobs).await?;
    drives(bench, &server, &client, blobs[0]).await?;
    stall(bench, &own, &server, &client).await
}

/// A read is sent on to other slots soon. A fence waits.
async fn unread(bench: &mut Bench, server: &Server, client: &Client, blob: BlobId) -> Verdict {
    same("the unread slots", server.unread_slots(), 1)?;
    let (begun, (new, header, bytes)) = (now(), bench.shard(700));
    answers("a read of an unread slot", client.read(GOOD, shard(blob), 0, 1, soon()).await, "NotReady")?;
    answers("an append to an unread slot", client.append(GOOD, shard(new), EPOCH, header, bytes, soon()).await, "NotReady")?;
    demand(since(begun) < SECOND, || format!("two refusals took {:?}", since(begun)))?;
    let epoch = Epoch(EPOCH.0 + 1);
    let (list, ()) = futures::join!(client.fence(GOOD, AT, epoch, soon()), async {
        sleep(SECOND).await;
        bench.tricks.end();
    });
    bench.model.take(&Operation::Fence { epoch });
    let shards = bench.model.living.iter().map(|(blob, (header, _))| ListedShard { blob: *blob, header: header.clone() }).collect();
    same("the list of a fence", list, Ok(List { shards, intact: true }))?;
    same("the unread slots", server.unread_slots(), 0)
}

/// Reads and appends count as clients. Reads for repair do not, and wait for their turn.
async fn pacing(bench: &mut Bench, server: &Server, client: &Client, blob: BlobId) -> Verdict {
    let has_clients = || server.pace().write_bytes() < usize::MAX;
    let read = client.read_to_repair(GOOD, shard(blob), 1, 2, soon()).await.map_err(|error| error.to_string())?;
    let (header, bytes) = &bench.model.living[&blob];
    demand(read.header == *header && read.bytes == bytes[BLOCK..], || "a read for repair has other content".to_owned())?;
    same("whether a read for repair counts as a client", has_clients(), false)?;
    let turn = server.pace().turn().await;
    let epoch = Epoch(bench.model.epoch + 1);
    same("a reopening", client.reopen(GOOD, AT, epoch, soon()).await, Ok(()))?;
    bench.model.take(&Operation::Reopen { epoch });
    let begun = now();
    if bench.one_in(2) {
        answers("a read", client.read(GOOD, shard(blob), 0, 1, soon()).await, "done")?;
    } else {
        let (blob, header, bytes) = bench.shard(700);
        same("an append", client.append(GOOD, shard(blob), epoch, header.clone(), bytes.clone(), soon()).await, Ok(()))?;
        bench.model.living.insert(blob, (header, bytes));
    }
    same("whether there are clients", has_clients(), true)?;
    answers("a read beside background work", client.read(GOOD, shard(blob), 0, 1, soon()).await, "done")?;
    demand(since(begun) < SECOND / 2, || "a client waits for background work".to_owned())?;
    let read = timeout(SECOND / 2, client.read_to_repair(GOOD, shard(blob), 0, 1, soon())).await;
    drop(turn);
    demand(read.is_err(), || "a read for repair does not wait for its turn".to_owned())
}

/// Fills get all the time of an idle drive, although its node has clients, and a third of a busy one's.
async fn fill_turns(bench: &mut Bench, server: &Server, client: &Client, blob: BlobId) -> Verdict {
    const PIECE: Duration = Duration::from_millis(200);
    // Gives the rest after a piece, counted in pieces, and the bytes of the next one.
    let rest = || async move {
        let turn = server.fill_turn(GOOD.drive).await;
        sleep(PIECE).await;
        drop(turn);
        let ended = now();
        server.pace().note(storage::Kind::Read, ended);
        let (_, bytes) = server.fill_turn(GOOD.drive).await;
        (since(ended).div_duration_f64(PIECE).round() as u32, bytes)
    };
    same("the rest of an idle drive, and its next piece", rest().await, (0, 4 << 20))?;
    bench.tricks.plan(Trick::Waits, ALL, |step| step.is_on_slot_file(StepKind::Read));
    let (read, (rested, bytes)) = futures::join!(client.read(GOOD, shard(blob), 0, 1, soon()), async {
        let outcome = rest().await;
        bench.tricks.end();
        outcome
    });
    answers("a read beside a fill", read, "done")?;
    demand(rested == 2 && bytes <= 1 << 20, || format!("a busy drive rests for {rested} pieces, and then takes {bytes} bytes"))
}

/// A batch has the shards that are there. It waits for its turn, but not for ever.
async fn batches(bench: &mut Bench, server: &Server, client: &Client, blobs: &[BlobId]) -> Verdict {
    answers("too long a batch", client.read_unverified_batch(GOOD, AT, vec![blobs[0]; 1001], soon()).await, "Invalid")?;
    let asked = vec![blobs[0], bench.blob(), blobs[2]];
    let _hanging = server.fill_turn(GOOD.drive).await;
    let begun = now();
    let batch = client.read_unverified_batch(GOOD, AT, asked, begun + 10 * SECOND).await.map_err(|error| error.to_string())?;
    same("the seconds that a batch waits behind a piece that hangs", since(begun).as_secs(), 5)?;
    let has = |blob: BlobId| batch.contains(&(blob, bench.model.living[&blob].1.clone()));
    demand(batch.len() == 2 && has(blobs[0]) && has(blobs[2]), || "a batch has other shards".to_owned())
}

/// While nothing says that the drive stands still, a patient call outlasts its deadline.
async fn patience(bench: &mut Bench, client: &Client, blob: BlobId) -> Verdict {
    bench.tricks.plan(Trick::Waits, ALL, |step| step.is_on_slot_file(StepKind::Read));
    let patient = client.patient();
    let (read, ()) = futures::join!(patient.read(GOOD, shard(blob), 0, 1, now() + SECOND), async {
        sleep(2 * SECOND).await;
        bench.tricks.end();
    });
    answers("a slow read of a patient client", read, "done")
}

/// A drive that stands still is left by a patient client at its deadline, and by the server after 5 s.
async fn stall(bench: &mut Bench, own: &runtime::rpc::Rpc, server: &Server, client: &Client) -> Verdict {
    let platter = SimDrive::new("a drive that hangs", DRIVE_BYTES);
    let (own, disk) = (own.clone(), runtime::disk::timed::wrap(platter.mount()));
    server.add_drive(UNKNOWN.drive, disk.clone()).await.map_err(|error| error.to_string())?;
    let _watch = runtime::task::spawn(async move { own.watch_drive(UNKNOWN.drive, disk).await });
    let (client, wait, ends) = if bench.one_in(2) { (client.patient(), 2, 1..4) } else { (client.clone(), 60, 4..8) };
    platter.set_stuck(true);
    let begun = now();
    let created = client.create_slot(UNKNOWN, AT, EPOCH, bench.scheme, begun + wait * SECOND).await;
    platter.set_stuck(false);
    answers("a creation on a drive that hangs", created, "Unknown")?;
    demand(ends.contains(&since(begun).as_secs()), || format!("a drive that hangs is left after {:?}", since(begun)))
}

async fn refusals(bench: &mut Bench, server: &Server, client: &Client) -> Verdict {
    let (epoch, scheme, (blob, header, bytes)) = (Epoch(bench.model.epoch), bench.scheme, bench.shard(700));
    let append = |at, epoch, deadline| client.append(GOOD, ShardAddress { at, blob }, epoch, header.clone(), bytes.clone(), deadline);
    same("a stale append", append(AT, EPOCH, soon()).await, Err(Error::StaleEpoch { slot: epoch }))?;
    same("a stale fence", client.fence(GOOD, AT, EPOCH, soon()).await, Err(Error::StaleEpoch { slot: epoch }))?;
    same("a stale reopening", client.reopen(GOOD, AT, EPOCH, soon()).await, Err(Error::StaleEpoch { slot: epoch }))?;
    same("an append to no slot", append(address(8), epoch, soon()).await, Err(Error::NotFound))?;
    same("a deletion in no slot", client.delete(GOOD, address(8), vec![blob], soon()).await, Err(Error::NotFound))?;
    bench.platter.set_full(true);
    same("an append to a full drive", append(AT, epoch, soon()).await, Err(Error::Full))?;
    answers("a filling of a full drive", server.begin_filling(GOOD.drive, address(8), epoch, scheme, 1).await, "Full")?;
    bench.platter.set_full(false);
    answers("too large a filling", server.begin_filling(GOOD.drive, address(8), epoch, scheme, DRIVE_BYTES).await, "Full")?;
    same("a creation", client.create_slot(GOOD, address(8), epoch, scheme, soon()).await, Ok(()))?;
    bench.platter.set_stuck(true);
    answers("an append to a drive that hangs", append(address(8), epoch, now() + SECOND / 4).await, "Unknown")?;
    demand(server.held_bytes() >= bytes.len(), || "an append that still runs holds no bytes".to_owned())?;
    bench.platter.set_stuck(false);
    let listed = client.fence(GOOD, address(8), epoch, soon()).await.map(|list| list.shards.len());
    same("the shards of a fence behind an append", listed, Ok(1))?;
    same("an append to a sealed slot", append(address(8), epoch, soon()).await, Err(Error::Sealed { slot: epoch }))?;
    for place in [BROKEN, UNKNOWN] {
        answers("a creation on no drive", client.create_slot(place, AT, epoch, scheme, soon()).await, "Drive")?;
        answers("a read on no drive", client.read(place, shard(blob), 0, 1, soon()).await, "Drive")?;
        answers("a deletion on no drive", client.delete(place, AT, vec![blob], soon()).await, "Drive")?;
        answers("a digest on no drive", client.digest(place, AT, soon()).await, "Drive")?;
    }
    Ok(())
}

async fn questions(bench: &mut Bench, server: &Server, client: &Client, blobs: &[BlobId]) -> Verdict {
    let many: Vec<BlobId> = (0..1001).map(|_| bench.blob()).collect();
    answers("a question about too many", client.held(GOOD, AT, many.clone(), false, soon()).await, "Invalid")?;
    answers("a deletion of too many", client.delete(GOOD, AT, many.clone(), soon()).await, "Invalid")?;
    let absent = |absent: &[BlobId], intact| Ok(PresenceReply { absent: absent.to_vec(), intact });
    demand(client.held(GOOD, AT, many[1..].to_vec(), false, soon()).await == absent(&many[1..], true), || {
        "1000 blobs are refused".to_owned()
    })?;

    // One slot fails, and the other still deletes all.
    let (digest, slots) = (client.digest(GOOD, AT, soon()).await, vec![UNKNOWN, GOOD]);
    let (scheme, state) = (bench.scheme, VolumeState::Open);
    let volume = Volume { id: AT.volume, scheme, epoch: EPOCH, generation: AT.generation, state, slots, at_risk: false };
    let dead = [&many[..runtime::shrinkable("tombstone-batch", 1001, 7)], &blobs[1..2]].concat();
    let buried = client.delete_everywhere(crate::deletion_token(), &volume, &dead, SECOND).await;
    demand(matches!(buried, Err((SlotIndex(0), Error::Drive { .. }))), || format!("a deletion on all slots ends in {buried:?}"))?;
    bench.model.take(&Operation::Bury { blobs: dead });
    let after = client.digest(GOOD, AT, soon()).await.map_err(|error| error.to_string())?;
    same(
        "the digest",
        (after.shards, after.intact, digest.map(|before| before.hash == after.hash)),
        (bench.model.living.len() as u64, true, Ok(false)),
    )?;
    let living: Vec<BlobId> = bench.model.living.keys().copied().collect();
    same("the last ids", client.ids(GOOD, AT, Some(living[3]), soon()).await, Ok(living[4..].to_vec()))?;

    // A deleted blob is absent, but not lost.
    let asked = vec![blobs[0], blobs[1], many[0]];
    same("what is held", client.held(GOOD, AT, asked.clone(), true, soon()).await, absent(&asked[1..], true))?;
    same("the damaged slots", server.damaged_slots(8).await, Vec::new())?;
    let lost = bench.blob();
    same("what is held of a lost blob", client.held(GOOD, AT, vec![lost], true, soon()).await, absent(&[lost], false))?;
    same("the damaged slots", server.damaged_slots(8).await, vec![(GOOD.drive, AT)])?;
    // Earlier reads have missed shards.
    server.open_drives().iter().for_each(|(_, drive)| drop(drive.take_absent()));
    same("the digest of no slot", client.digest(GOOD, address(9), soon()).await, Err(Error::NotFound))?;
    same("the absent slots", server.open_drives().first().map(|(_, drive)| drive.take_absent()), Some(BTreeSet::from([address(9)])))
}

async fn drives(bench: &mut Bench, server: &Server, client: &Client, blob: BlobId) -> Verdict {
    let status = client.status(NODE, soon()).await.map_err(|error| error.to_string())?;
    let (shards, bytes) = bench.model.living.values().fold((1, 700), |(shards, sum), (_, bytes)| (shards + 1, sum + bytes.len() as u64));
    let good = DriveStatus { drive: GOOD.drive, label: LABEL.to_owned(), closed: None, slots: 2, shards, bytes, damage: 0 };
    same("the state of the good drive", status.first(), Some(&good))?;
    same("the broken drive", status.get(1).map(|drive| (drive.label.as_str(), drive.closed.is_some())), Some(("a broken drive", true)))?;

    // However a drive goes, it is closed and let go of.
    let (way, spare) =
        (bench.any(&[Departure::Pulled, Departure::Refused, Departure::Replaced]), SimDrive::new("a spare drive", DRIVE_BYTES));
    let (disk, held) =
        server.open_drives().first().map(|(_, drive)| (drive.disk().clone(), Arc::downgrade(drive))).ok_or("no drive is open")?;
    let reason = "the drill took it";
    match way {
        Departure::Pulled => bench.platter.set_gone(Some(reason)),
        Departure::Refused => server.refuse_drive(GOOD.drive, LABEL.to_owned(), reason.to_owned()),
        Departure::Replaced => server.add_drive(GOOD.drive, spare.mount()).await.map_err(|error| error.to_string())?,
    }
    sleep(SECOND + SECOND / 10).await;
    same(&format!("whether a {way:?} drive is closed, and held"), (disk.closed().is_some(), held.strong_count()), (true, 0))?;
    let is_gone = way != Departure::Replaced;
    same("its state", server.status().first().map(|drive| (drive.closed.is_some(), drive.slots)), Some((is_gone, 0)))?;
    match client.read(GOOD, shard(blob), 0, 1, soon()).await {
        Err(Error::Drive { detail }) if is_gone && detail.contains(LABEL) && detail.contains(reason) => {}
        Err(Error::NotFound) if !is_gone => {}
        read => return Err(format!("a read on a {way:?} drive ends in {:?}", read.err())),
    }
    bench.platter.set_gone(None);
    server.add_drive(GOOD.drive, bench.mount()).await.map_err(|error| error.to_string())?;
    answers("a read on a drive that is back", client.read(GOOD, shard(blob), 0, 1, soon()).await, "done")?;

    // The header rots after the start, so only reading it can tell.
    bench.rot(&file_name(AT), RECORDS + 70)?;
    let list = client.fence(GOOD, AT, Epoch(bench.model.epoch), soon()).await.map(|list| (list.shards.len(), list.intact));
    same("the list with a rotten record", list, Ok((bench.model.living.len() - 1, false)))?;
    answers("the read of a rotten shard", client.read(GOOD, shard(blob), 0, 1, soon()).await, "Corrupt")?;
    if bench.one_in(6) {
        server.add_drive(BROKEN.drive, spare.mount()).await.map_err(|error| error.to_string())?;
        server.open_drives().iter().for_each(|(_, drive)| drive.miss_slot(AT));
        bench.tricks.plan(Trick::Waits, ALL, |step| step.kind == StepKind::Read);
        let damaged = timeout(31 * SECOND, server.damaged_slots(8)).await.ok();
        bench.tricks.end();
        same("the damaged slots while one drive hangs", damaged, Some(vec![(BROKEN.drive, AT)]))?;
    }
    Ok(())
}
