//! The trial of damaged slots and last copies. Reports that are true lead to work, and outdated ones lead to none and block none.

use super::nodes::ROOM_FOR_MOVES;
use super::stage::{NOTICED_S, SCHEME, Stage, address, done, soon, wait};
use crate::{Verdict, demand, same};
use control::{LastCopy, Plan};
use protocol::layout::SlotAddress;
use protocol::{Epoch, Generation, SlotIndex, Volume, VolumeId, VolumeState};
use rand::RngExt;

const UNKNOWN: VolumeId = VolumeId(0);

pub(super) async fn run(stage: &mut Stage) -> Verdict {
    slots_are_damaged(stage).await?;
    last_copies_are_found(stage).await
}

async fn slots_are_damaged(stage: &mut Stage) -> Verdict {
    let (slot, stray) = (stage.random.random_range(0..6), stage.sealed([1; 6]).await?);
    let (to, index) = (stage.place(slot, 0), SlotIndex(slot as u8));
    let mut volumes = Vec::new();
    for nth in 0..3 {
        volumes.push(stage.create(SCHEME, stage.layout([0; 6]), nth == 1, VolumeState::Open).await?);
    }
    stage.settle().await?;
    let ids = [UNKNOWN, stray.id].into_iter().chain(volumes.iter().map(|volume| volume.id));
    stage.reports().damaged.extend(ids.map(|id| (to, id, index)));

    // Writers must keep other volumes, so only one is sealed every 5 s.
    wait(4.8).await;
    let open = done(stage.control.health(soon()).await)?.volumes_open;
    demand(open >= 2, || format!("{open} of three damaged volumes are open after 5 s"))?;
    wait(20.0).await;
    let works = done(stage.control.all_works(soon()).await)?;
    same("the number of rebuilds onto one drive", works.len(), 2)?;
    // The report that the leader has of a rebuilt slot is outdated, even if no later one comes.
    stage.reports().without_keeper.insert(to.node);
    wait(0.5).await;
    done(stage.control.filled(&works[0], soon()).await)?;
    stage.fail(&works[1], false).await?;
    wait(10.0 + NOTICED_S).await;
    for volume in volumes.iter().chain([&stray]) {
        let is_due = volume.id != works[0].volume && volume.id != stray.id;
        let plan = is_due.then_some(Plan::Move { slot: index, to, at_risk: volume.at_risk });
        same(&format!("the plan for {volume:?}"), stage.work(volume.id).await?.map(|work| work.plan), plan)?;
    }
    stage.reports().damaged.clear();
    stage.reports().without_keeper.clear();
    stage.settle().await?;
    for work in done(stage.control.all_works(soon()).await)? {
        done(stage.control.filled(&work, soon()).await)?;
    }
    Ok(())
}

async fn last_copies_are_found(stage: &mut Stage) -> Verdict {
    // Slot 0 lies on the first node. That and the second are a zone.
    let (near, far, lost, tight) = (stage.place(1, 2), stage.place(4, 2), stage.place(0, 3), stage.place(1, 3));
    done(stage.control.lose_drive(lost.drive, soon()).await)?;
    stage.reports().free_bytes.insert(tight.drive, ROOM_FOR_MOVES - 1);
    let open = stage.create(SCHEME, stage.layout([0; 6]), false, VolumeState::Open).await?;
    stage.settle().await?;
    let copy = |volume: &Volume, drive| LastCopy { at: address(volume, 0), drive, epoch: volume.epoch };
    let mut cases = Vec::new();
    for places in [vec![near], vec![far], vec![near, far], vec![lost], vec![tight]] {
        cases.push((stage.sealed([0; 6]).await?, places));
    }
    let idle = stage.sealed([0; 6]).await?;
    let right = copy(&idle, stage.place(3, 2).drive);
    let outdated = [
        LastCopy { epoch: Epoch(1), ..right },
        LastCopy { at: SlotAddress { generation: Generation(1), ..right.at }, ..right },
        LastCopy { at: address(&idle, 6), ..right },
        LastCopy { at: SlotAddress { volume: UNKNOWN, ..right.at }, ..right },
        copy(&open, right.drive),
    ];
    stage.reports().last_copies.extend(outdated);
    // The better of two copies is known first.
    for nth in 0..2 {
        let copies = cases.iter().filter_map(|(volume, places)| Some(copy(volume, places.get(nth)?.drive)));
        stage.reports().last_copies.extend(copies);
        wait(NOTICED_S).await;
    }
    // Each is tried again after failures, whichever kind of work has the turn.
    for backoff_s in [10.0, 20.0] {
        for work in done(stage.control.all_works(soon()).await)? {
            stage.fail(&work, false).await?;
        }
        wait(backoff_s + NOTICED_S).await;
        for (volume, places) in &cases {
            let told = done(stage.control.last_copies(volume.id, soon()).await)?;
            same("the last copies", told, places.iter().map(|place| (SlotIndex(0), *place)).collect())?;
            let Plan::Move { slot, to, at_risk } =
                stage.work_begins(&format!("with last copies at {places:?}"), volume.id, 0.0).await?.plan;
            // A drive that takes no slots is only a source.
            let is_right = if [lost, tight].contains(&places[0]) { to.node == lost.node && to != lost } else { to == places[0] };
            let is_right = is_right && (slot, at_risk) == (SlotIndex(0), to == far);
            demand(is_right, || format!("for last copies at {places:?}, slot {slot} goes to {to:?}; at risk: {at_risk}"))?;
        }
    }
    same("the work for outdated last copies", stage.work(idle.id).await?, None)?;
    same("the state of a volume with last copies", stage.volume(open.id).await?.state, VolumeState::Sealed)?;

    // A node speaks only of its own drives, and its report ends with the next or with its silence.
    done(stage.new_client(stage.place(5, 0).node).tell_last_copies(vec![copy(&cases[0].0, far.drive)], soon()).await)?;
    stage.reports().last_copies.retain(|copy| copy.drive != far.drive);
    stage.silence(near.node);
    for (seconds, count) in [(11.0, 1), (5.0, 0)] {
        wait(seconds).await;
        for (volume, _) in [&cases[0], &cases[2]] {
            same("the number of last copies at a silent node", done(stage.control.last_copies(volume.id, soon()).await)?.len(), count)?;
        }
    }
    Ok(())
}
