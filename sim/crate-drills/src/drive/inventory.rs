//! A drive with slots in every state: what it reports of them, which files it keeps, and how they are replaced and removed.

use super::bench::{Bench, DRIVE_BYTES, EPOCH, HEADERS, RECORDS, address, fill, is, unpaced};
use super::shards::AT;
use super::superblock::raise_version;
use super::tricks::StepKind;
use crate::{Verdict, demand, done, same};
use drive::{Drive, DriveUsage, file_name};
use protocol::layout::SlotAddress;
use protocol::{Generation, Scheme, VolumeId};
use rand::RngExt;
use rand::seq::SliceRandom;
use runtime::time::timeout;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Sound,
    /// Sound, with the file that its rebuild set aside.
    Rebuilt,
    /// The first of its records is lost.
    Rotten,
    Unusable,
    /// Only the file that was set aside is there.
    SetAside,
    Missing,
    Newer,
}

use State::{Missing, Newer, Rebuilt, Rotten, SetAside, Sound, Unusable};

type States = BTreeMap<SlotAddress, State>;

const SCHEMES: [Scheme; 2] = [Scheme::ReedSolomon { k: 2, m: 1 }, Scheme::Replicas { n: 3 }];
/// Above the volumes of all drawn slots.
const LATER: u64 = 100;

pub(super) async fn run(bench: &mut Bench) -> Verdict {
    bench.clear("slots in every state", DRIVE_BYTES);
    let (states, usage, roomy) = prepare(bench).await?;
    let with = |wanted: &[State]| -> Vec<SlotAddress> { states.keys().copied().filter(|at| wanted.contains(&states[at])).collect() };
    let unusable = |bench: &Bench| with(&[Unusable, Newer]).into_iter().map(|at| bench.content(&file_name(at))).collect::<Vec<_>>();
    let (kept, unusable_before) = (bench.platter.files(), unusable(bench));
    let (sound, gone) = (file_name(with(&[Sound])[0]), file_name(address(LATER)));
    for name in [format!("{gone}.new"), format!("{gone}.index"), format!("{sound}.index.new"), format!("{sound}.{:016x}.target", 7)] {
        bench.replace(&name, b"left over");
    }
    let drive = done("a start", bench.open().await)?;
    same("the files after a start", bench.platter.files(), kept)?;
    let listed = states.len() as u64 - 1;
    same(
        "the usage of an unread drive",
        drive.usage(),
        DriveUsage { slots: listed, unread: listed - 1, damage: 1, ..DriveUsage::default() },
    )?;
    same("the slots with room of an unread drive", drive.roomy_slots(8), None)?;
    same("the damaged slots of an unread drive", drive.damaged_slots(8).await, with(&[SetAside]))?;
    same("the slots that were read", drive.read_slots().len(), 1)?;
    with(&[Missing, Sound]).into_iter().for_each(|at| drive.miss_slot(at));
    bench.tricks.take_steps();
    demand(timeout(Duration::from_secs(1), drive.clone().recover_slots()).await.is_ok(), || "the recovery does not end".to_owned())?;
    let opened = bench.tricks.take_steps().into_iter().filter(|step| step.is_on_slot_file(StepKind::Open)).map(|step| step.name);
    let newest_first = with(&[Sound, Rebuilt, Rotten, Unusable, Newer]).into_iter().rev().map(file_name);
    same("the order of recovery", opened.collect::<Vec<_>>(), newest_first.collect())?;

    same("the usage", drive.usage(), usage)?;
    let (readable, damaged) = (with(&[Sound, Rebuilt, Rotten]), with(&[Rotten, Unusable, SetAside, Missing]));
    let expected = states.keys().filter(|at| states[at] != Newer).map(|at| (*at, readable.contains(at))).collect();
    same("the slots that were read", drive.read_slots().into_iter().map(|(at, slot)| (at, slot.is_some())).collect::<Vec<_>>(), expected)?;
    for at in states.keys() {
        let next = readable.iter().find(|next| *next > at).or(readable.first());
        same("the next readable slot", drive.slot_behind(Some(*at)).map(|slot| slot.address()), next.copied())?;
        if !readable.contains(at) {
            is("an unusable slot", drive.recovered_slot(*at).await, "corrupt")?;
            is("the creation of an unusable slot", drive.create_slot(*at, EPOCH, SCHEMES[0]).await, "corrupt")?;
        }
    }
    // Slots that cannot be rebuilt do not hide the others.
    let (max, mut reported) = (bench.random.random_range(1..4), BTreeSet::new());
    for _ in 0..damaged.len().div_ceil(max) {
        let report = drive.damaged_slots(max).await;
        same("the length of a report of damaged slots", report.len(), max)?;
        reported.extend(report);
    }
    same("the damaged slots of some reports", Vec::from_iter(reported), damaged)?;
    let mut found = drive.roomy_slots(max).unwrap_or_default();
    found.sort_by_key(|(_, scheme, _)| *scheme);
    let of = |scheme| roomy.iter().copied().filter(move |(_, other, _)| *other == scheme).take(max);
    same("the emptiest slots", found, SCHEMES.into_iter().flat_map(of).collect())?;

    is("the filling of a newer build's slot", fill(&drive, with(&[Newer])[0], EPOCH, SCHEMES[0], Vec::new()).await, "invalid")?;
    is(
        "the removal of a newer build's slot",
        drive.remove_slot(crate::deletion_token(), with(&[Newer])[0], None, VolumeId(LATER)).await,
        "invalid",
    )?;
    demand(unusable(bench) == unusable_before, || "a file that cannot be used was changed".to_owned())?;
    let at = bench.any(&with(&[Unusable, SetAside, Missing]));
    replace(bench, &drive, at, states[&at]).await?;
    remove(bench, &drive, &states, at).await
}

/// Also returns the usage, and the slots with room, the emptiest first.
async fn prepare(bench: &mut Bench) -> Result<(States, DriveUsage, Vec<(SlotAddress, Scheme, u64)>), String> {
    let drive = done("a start", bench.open().await)?;
    let mut drawn = [Sound, Sound, Sound, Sound, Sound, Rebuilt, Rotten, Unusable, Unusable, SetAside, Missing, Newer];
    drawn.shuffle(&mut bench.random);
    bench.create(&drive, AT).await?;
    let stranger = bench.content(&file_name(AT));
    bench.remove(&file_name(AT))?;
    let (mut states, mut usage, mut roomy) = (States::new(), DriveUsage::default(), Vec::new());
    for (volume, state) in (10..).zip(drawn) {
        let at = SlotAddress { generation: Generation(bench.random.random()), ..address(volume) };
        bench.scheme = bench.any(&SCHEMES);
        let (slot, name, len) = (bench.create(&drive, at).await?, file_name(at), 512 * (volume as usize * 7 % 13 + 1));
        bench.put(&slot, &[len; 2]).await?;
        bench.fence(&slot).await?;
        match (state, bench.random.random_range(0..4)) {
            (Sound, _) => {}
            (Rebuilt | SetAside, _) => bench.replace(&format!("{name}.damaged"), b"set aside"),
            (Rotten, _) => bench.rot(&name, RECORDS + 70)?,
            (Unusable, 0) => HEADERS.into_iter().try_for_each(|copy| bench.rot(&name, copy + 8))?,
            (Unusable, 1) => bench.edit(&name, |file| file.set_len(300)),
            (Unusable, 2) => bench.replace(&name, &stranger),
            (Unusable, _) => bench.edit(&name, |file| file.write_at(0, &stranger[..512])),
            (Newer, _) => bench.edit(&name, |file| HEADERS.into_iter().try_for_each(|copy| raise_version(file, copy, 4))),
            (Missing, _) => {}
        }
        if matches!(state, SetAside | Missing) {
            bench.remove(&name)?;
        }
        let is_sound = matches!(state, Sound | Rebuilt);
        let shards = if is_sound { 2 } else { u64::from(state == Rotten) };
        (usage.slots, usage.damage) = (usage.slots + 1, usage.damage + u64::from(!is_sound));
        (usage.shards, usage.bytes) = (usage.shards + shards, usage.bytes + shards * len as u64);
        roomy.extend(is_sound.then_some((at, bench.scheme, slot.used_bytes())));
        states.insert(at, state);
    }
    roomy.sort_by_key(|(.., used)| *used);
    for name in ["slots/letter.txt", "slots/7-0-1.slot"] {
        bench.replace(name, b"not ours");
    }
    Ok((states, usage, roomy))
}

/// An unusable file is kept until it is asked to go, and the new one is read back from the drive itself.
async fn replace(bench: &mut Bench, drive: &Arc<Drive>, at: SlotAddress, state: State) -> Verdict {
    let shards: Vec<_> = (0..bench.random.random_range(4..10)).map(|_| bench.shard(700)).collect();
    let mut filling = done("a filling", drive.begin_filling(at, EPOCH, bench.scheme).await)?;
    same("whether the filling is in place", filling.is_in_place(), true)?;
    let (blob, header, bytes) = bench.shard(700);
    is("a rebuilt shard with other bytes", filling.add(vec![(blob, header, vec![1; bytes.len()].into())]).await, "invalid")?;
    done("a filling", filling.add(shards.clone()).await)?;
    let name = bench.platter.files().into_iter().map(|file| file.name).find(|name| name.ends_with(".target")).unwrap_or_default();
    let record = bench.random.random_range(0..shards.len() as u64);
    bench.rot(&name, RECORDS + record * 1536 + 600)?;
    is("the end of a filling that has rotted", filling.finish(BTreeSet::new(), unpaced).await, "corrupt")?;

    bench.tricks.take_steps();
    done("a filling", fill(drive, at, EPOCH, bench.scheme, shards.clone()).await)?;
    let (steps, slot) = (bench.tricks.take_steps(), done("the filled slot", drive.slot(at))?);
    let first = steps.iter().find(|step| matches!(step.kind, StepKind::Forget | StepKind::Read) && step.name.ends_with(".target"));
    let is_uncached =
        first.is_some_and(|step| step.kind == StepKind::Forget && step.bytes.start <= RECORDS && step.bytes.end >= slot.used_bytes());
    demand(is_uncached, || "a filled slot is verified in the cache".to_owned())?;
    let settled = bench.content(&file_name(at)).chunks(4096).take(2).any(|copy| copy[64..72] == slot.used_bytes().to_le_bytes());
    demand(settled, || "the last shards of a filled slot could be taken for torn".to_owned())?;
    let aside = format!("{}.damaged", file_name(at));
    same("whether a file is set aside", bench.has(&aside), state != Missing)?;
    done("the removal of what was set aside", drive.remove_set_aside(at).await)?;
    same("the files of the slot", (bench.has(&file_name(at)), bench.has(&aside)), (true, false))?;

    // Only shards that are given up may be left out. The file that was judged before is another one then.
    for (given_up, expected) in [(1, "invalid"), (0, "done")] {
        let mut filling = done("a filling", drive.begin_filling(at, EPOCH, bench.scheme).await)?;
        done("a filling", filling.add(shards[1..].to_vec()).await)?;
        let turns = AtomicUsize::new(0);
        let turn = || std::future::ready((turns.fetch_add(1, Ordering::Relaxed), 1));
        is("a filling that lacks a shard", filling.finish(BTreeSet::from([shards[given_up].0]), turn).await, expected)?;
        same("the turns of a verification in steps of one shard", turns.into_inner(), shards.len() - 1)?;
    }
    is(
        "the removal of a slot that was rebuilt since",
        drive.remove_slot(crate::deletion_token(), at, Some(slot), at.volume).await,
        "invalid",
    )
}

/// A removal takes all files, and its horizon never falls.
async fn remove(bench: &mut Bench, drive: &Arc<Drive>, states: &States, replaced: SlotAddress) -> Verdict {
    let mut horizon = LATER;
    for (at, slot) in drive.read_slots().into_iter().filter(|(at, _)| states[at] != Sound && *at != replaced) {
        done("a removal", drive.remove_slot(crate::deletion_token(), at, slot, VolumeId(horizon)).await)?;
        is("a removed slot", drive.slot(at), "not found")?;
        demand(!bench.platter.files().iter().any(|file| file.name.starts_with(&file_name(at))), || format!("a file of {at} is left"))?;
        horizon -= 1;
    }
    let newest = states.keys().filter(|at| drive.slot(**at).is_ok() || states[at] == Newer).map(|at| at.volume.0).max().unwrap_or(0);
    bench.lose_power();
    // If the note is damaged, the newest volume on the drive counts.
    let horizon = if bench.one_in(2) { LATER } else { bench.rot("slots-removed", 1).map(|()| newest)? };
    let drive = done("a start", bench.open().await)?;
    is("a creation at the horizon", drive.create_slot(address(horizon), EPOCH, bench.scheme).await, "invalid")?;
    let next = address(horizon + 1);
    let (one, other) = futures::join!(drive.create_slot(next, EPOCH, SCHEMES[0]), drive.create_slot(next, EPOCH, SCHEMES[1]));
    demand(one.is_ok() != other.is_ok(), || format!("two creations under different schemes end in {one:?} and {other:?}"))?;
    is("a rebuild below the horizon", fill(&drive, AT, EPOCH, bench.scheme, Vec::new()).await, "done")?;

    // A file that has its name is never overwritten by a creation.
    let late = address(LATER + 2);
    bench.replace(&file_name(late), b"of an earlier creation");
    demand(drive.create_slot(late, EPOCH, bench.scheme).await.is_err(), || "a creation takes an unusable file for a slot".to_owned())?;
    same("the file after a creation", bench.content(&file_name(late)).as_slice(), b"of an earlier creation".as_slice())?;

    (0..2000).for_each(|volume| drive.note_absent(address(volume)));
    demand((1..2000).contains(&drive.take_absent().len()), || "absent slots are noted without a limit, or not at all".to_owned())?;
    same("the absent slots that were told already", drive.take_absent().len(), 0)
}
