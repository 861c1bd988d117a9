//! The trial of the volumes that writers get, and of what seals them (`docs/internals/placement.md`, "The life of a volume").

use super::stage::{SCHEME, Stage, address, done, soon, wait};
use crate::{Verdict, demand, same};
use control::messages::leader::{DRIVE_AWAY, FULL};
use control::policy::scheme_choice::says_full;
use control::{Error, Health};
use futures::future::try_join_all;
use protocol::{DriveId, Epoch, NodeId, SlotIndex, Volume, VolumeId, VolumeState};
use rand::RngExt;
use rand::seq::SliceRandom;
use runtime::time;
use std::collections::BTreeSet;
use std::time::Duration;

const WRITER: NodeId = NodeId(1);
const OPEN_MIN: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Event {
    SlotFails,
    SlotFailedAtOtherEpoch,
    DriveIsAway,
    SlotIsFull,
    DriveIsFull,
    DriveCloses,
    DriveIsLost,
    DriveIsSlow,
    NodeIsSilent,
    NodeIsUnreachable,
}

/// Whether each event seals an open volume, whether it seals one in its first build, and whether writers get no volume on the drive.
const EVENTS: [(Event, [bool; 3]); 10] = [
    (Event::SlotFails, [true, true, false]),
    (Event::SlotFailedAtOtherEpoch, [false, false, false]),
    (Event::DriveIsAway, [true, false, false]),
    (Event::SlotIsFull, [true, false, false]),
    (Event::DriveIsFull, [false, false, true]),
    (Event::DriveCloses, [true, false, true]),
    (Event::DriveIsLost, [true, true, true]),
    (Event::DriveIsSlow, [false, false, true]),
    (Event::NodeIsSilent, [false, false, true]),
    (Event::NodeIsUnreachable, [false, false, true]),
];

pub(super) async fn run(stage: &mut Stage) -> Verdict {
    stage.reports().tells_room = true;
    stage.settle().await?;
    first_volumes(stage).await?;
    zones_are_avoided(stage).await?;
    let mut events = EVENTS;
    events.shuffle(&mut stage.random);
    for (event, [seals_open, seals_new, withholds]) in events {
        let is_new = stage.random.random_ratio(1, 3);
        let judged = meet(stage, event, is_new, if is_new { seals_new } else { seals_open }, withholds).await;
        judged.map_err(|text| format!("{event:?} (in the first build: {is_new}): {text}"))?;
    }
    nothing_can_be_placed(stage).await?;

    // While no leader answers, a gateway goes on with the volumes that it has, except those that failed it.
    let control = stage.new_client(WRITER);
    let failed = done(control.volume_for_writing(&[], soon()).await)?;
    stage.services.clear();
    control.report_slot(failed.id, SlotIndex(0), "it broke");
    wait(2.0).await;
    for _ in 0..OPEN_MIN {
        let begun = time::now();
        let volume = done(control.volume_for_writing(&[], soon()).await)?;
        let took = time::since(begun);
        demand(volume.id != failed.id && took < Duration::from_secs(1), || format!("without a leader, {volume:?} comes after {took:?}"))?;
    }
    Ok(())
}

/// Concurrent writers do not create one volume each, and all volumes take their turns.
async fn first_volumes(stage: &Stage) -> Verdict {
    try_join_all((0..3 * OPEN_MIN).map(|_| stage.offer(WRITER, &[])).collect::<Vec<_>>()).await?;
    let volumes = stage.volumes().await?;
    same("the volumes for a dozen writers", volumes.len(), OPEN_MIN)?;
    // Late requests may create no slot of a volume up to this id.
    let (volume, drive) = (&volumes[2], volumes[2].slots[4].drive);
    let lacking = address(volume, 4);
    same("the volumes that a drive has", done(stage.control.built_up_to(drive, |at| at != lacking, soon()).await)?, volumes[1].id)?;
    stage.open(volume).await?;
    same("the volumes that a drive has had", done(stage.control.built_up_to(drive, |at| at != lacking, soon()).await)?, volumes[3].id)?;
    // Their first builders have died. Later writers finish them.
    for _ in 0..20 * OPEN_MIN {
        stage.open(&stage.offer(WRITER, &[]).await?).await?;
    }
    let (control, mut ids) = (stage.new_client(WRITER), BTreeSet::new());
    for _ in 0..OPEN_MIN {
        ids.insert(done(control.volume_for_writing(&[], soon()).await)?.id);
    }
    same("the volumes that one gateway uses", ids, volumes.iter().map(|volume| volume.id).collect())?;
    let other = done(control.volume_for_writing(&[drive], soon()).await)?;
    demand(!has(&other, drive), || format!("a gateway that avoids drive {drive} uses {other:?}"))?;
    stage.open(&other).await
}

/// Without one zone another scheme stands in, and without two a volume is at risk. Other writers get neither.
async fn zones_are_avoided(stage: &Stage) -> Verdict {
    let all: Vec<DriveId> = stage.reports().drives.iter().map(|place| place.drive).collect();
    for zones in [1, 2] {
        let avoid = &all[..zones * all.len() / 3];
        let volume = stage.offer(WRITER, avoid).await?;
        let is_right = (volume.scheme == SCHEME, volume.at_risk) == (zones == 2, zones == 2);
        demand(is_right && avoid.iter().all(|drive| !has(&volume, *drive)), || format!("without {zones} zones a writer gets {volume:?}"))?;
        stage.open(&volume).await?;
        offers(stage, &[]).await?;
        done(stage.control.seal_volume(volume.id, volume.epoch, soon()).await)?;
    }
    Ok(())
}

async fn meet(stage: &mut Stage, event: Event, is_new: bool, seals: bool, withholds: bool) -> Verdict {
    let mut volume = stage.offer(WRITER, &[]).await?;
    stage.open(&volume).await?;
    if is_new {
        volume = stage.create(SCHEME, volume.slots, false, VolumeState::Building).await?;
        stage.settle().await?;
    }
    let slot = SlotIndex(stage.random.random_range(0..6));
    let (place, control) = (volume.slots[usize::from(slot.0)], stage.new_client(WRITER));
    let report = |epoch, reason| control.report_slot_at(volume.id, Some(epoch), slot, reason);
    match event {
        Event::SlotFails => control.report_slot(volume.id, slot, "it broke"),
        Event::SlotFailedAtOtherEpoch => report(Epoch(volume.epoch.0 + 1), "it broke"),
        Event::DriveIsAway => report(volume.epoch, DRIVE_AWAY),
        Event::SlotIsFull => report(volume.epoch, FULL),
        Event::DriveIsFull => {
            stage.reports().free_bytes.insert(place.drive, 1 << 20);
            report(volume.epoch, FULL);
        }
        Event::DriveCloses => _ = stage.reports().closed.insert(place.drive),
        Event::DriveIsLost => done(stage.control.lose_drive(place.drive, soon()).await)?,
        Event::DriveIsSlow => {}
        Event::NodeIsSilent => {
            stage.silence(place.node);
            wait(12.0).await;
        }
        Event::NodeIsUnreachable => {
            stage.silence(place.node);
            wait(0.5).await;
            control.report_unreachable(place.node);
        }
    }
    wait(4.5).await;
    let volumes = stage.volumes().await?;
    let now = volumes.iter().find(|known| known.id == volume.id).ok_or("a volume has vanished")?;
    same("whether the volume is sealed", now.state == VolumeState::Sealed, seals)?;
    let count = |state| volumes.iter().filter(|volume| volume.state == state).count() as u64;
    let Health { suspected_nodes, closed_drives, volumes_open, volumes_sealed, .. } = done(stage.control.health(soon()).await)?;
    same("the open and the sealed volumes", (volumes_open, volumes_sealed), (count(VolumeState::Open), count(VolumeState::Sealed)))?;
    let is_suspected = matches!(event, Event::NodeIsSilent | Event::NodeIsUnreachable);
    same("the suspected nodes", suspected_nodes, Vec::from_iter(is_suspected.then_some(place.node)))?;
    same("the closed drives", closed_drives, Vec::from_iter((event == Event::DriveCloses).then(|| (place.drive, "pulled".to_owned()))))?;
    if withholds {
        let offered = offers(stage, &Vec::from_iter((event == Event::DriveIsSlow).then_some(place.drive))).await?;
        demand(offered.iter().all(|volume| !has(volume, place.drive)), || format!("writers get {place:?} in {offered:?}"))?;
    }

    stage.wake_all();
    stage.reports().closed.clear();
    stage.reports().free_bytes.clear();
    stage.settle().await?;
    if !seals {
        stage.open(&volume).await?;
    }
    let offered: BTreeSet<VolumeId> = offers(stage, &[]).await?.iter().map(|volume| volume.id).collect();
    same("whether writers get the volume afterwards", offered.contains(&volume.id), !seals)
}

/// What writers get in a whole turn. All of it has the configured scheme, and is not at risk.
async fn offers(stage: &Stage, avoid: &[DriveId]) -> Result<Vec<Volume>, String> {
    let mut offered = Vec::new();
    for _ in 0..done(stage.control.health(soon()).await)?.volumes_open as usize + OPEN_MIN {
        let volume = stage.offer(WRITER, avoid).await?;
        demand(volume.scheme == SCHEME && !volume.at_risk, || format!("a writer gets {volume:?}, and better drives are there"))?;
        stage.open(&volume).await?;
        offered.push(volume);
    }
    Ok(offered)
}

/// Gateways tell a full store from missing drives by the error.
async fn nothing_can_be_placed(stage: &Stage) -> Verdict {
    let drives: Vec<DriveId> = stage.reports().drives[SCHEME.total() - 1..].iter().map(|place| place.drive).collect();
    stage.reports().free_bytes.extend(drives.iter().map(|drive| (*drive, 0)));
    stage.settle().await?;
    let full = stage.new_client(WRITER).volume_for_writing(&[], soon()).await;
    stage.reports().free_bytes.clear();
    stage.settle().await?;
    let avoided = stage.new_client(WRITER).volume_for_writing(&drives, soon()).await;
    for (outcome, is_full) in [(full, true), (avoided, false)] {
        let is_right = matches!(&outcome, Err(Error::CannotPlace { scheme: SCHEME, missing }) if says_full(missing) == is_full);
        demand(is_right, || format!("with five drives (the others are full: {is_full}) a writer gets {outcome:?}"))?;
    }
    Ok(())
}

fn has(volume: &Volume, drive: DriveId) -> bool {
    volume.slots.iter().any(|place| place.drive == drive)
}
