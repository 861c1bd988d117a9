//! The trial of a root group that fails the leader's commands and queries. Writers go on where they can, and nothing is forgotten or
//! doubled.

use super::stage::{SCHEME, Stage, address, done, soon, wait};
use crate::{Verdict, demand, same};
use control::{Error, Heartbeat, LastCopy, Plan};
use protocol::{Epoch, NodeId, SlotIndex, VolumeId, VolumeState};
use rand::RngExt;
use rand::seq::IndexedRandom;
use runtime::time;
use std::time::Duration;

const WRITER: NodeId = NodeId(1);

pub(super) async fn run(stage: &mut Stage) -> Verdict {
    stage.reports().tells_room = true;
    stage.settle().await?;
    creations_fail(stage).await?;
    seals_fail(stage).await?;
    if stage.random.random() { reopenings_fail(stage).await } else { works_fail(stage).await }?;
    same("whether time is held while no voter's clock is heard", done(stage.control.health(soon()).await)?.cluster_time_held, true)?;
    reports_are_checked(stage).await
}

fn unavailable() -> Error {
    Error::Unavailable(String::new())
}

/// With no volume to fall back on, a writer retries with pauses until its deadline.
async fn writer_waits(stage: &Stage, command: &'static str) -> Verdict {
    stage.refuse(command, unavailable());
    let begun = time::now();
    let outcome = stage.new_client(WRITER).volume_for_writing(&[], begun + Duration::from_secs(3)).await;
    let (tries, took) = (stage.unrig(), time::since(begun).as_secs_f64());
    let is_right = matches!(outcome, Err(Error::Unavailable(_))) && (5..=25).contains(&tries) && (2.5..3.1).contains(&took);
    demand(is_right, || format!("while {command} fails, a writer gets {outcome:?} after {tries} tries in {took} s"))
}

async fn creations_fail(stage: &Stage) -> Verdict {
    writer_waits(stage, "CreateVolume").await?;
    stage.create(SCHEME, stage.layout([0; 6]), false, VolumeState::Open).await?;
    stage.settle().await?;
    for (kind, is_applied) in [("CreateVolume", false), ("CreateVolume", true), ("Unsealed", false)] {
        stage.rig(kind, Some(Error::Unknown(String::new())), is_applied);
        wait(1.1).await;
        for _ in 0..5 {
            stage.offer(WRITER, &[]).await.map_err(|text| format!("with an open volume, while {kind} fails, {text}"))?;
        }
    }
    stage.unrig();
    same("the volumes after creations of unknown outcome", stage.volumes().await?.len(), 4)
}

/// A report is not crowded out by repeated ones, nor held back for long by an earlier one. Its seal is retried.
async fn seals_fail(stage: &Stage) -> Verdict {
    let (control, id) = (stage.new_client(WRITER), VolumeId(1));
    stage.refuse("SealVolume", unavailable());
    control.report_slot_at(id, Some(Epoch(9)), SlotIndex(0), "it broke");
    wait(0.6).await;
    (0..300).for_each(|nth| control.report_slot(VolumeId(1000 + nth % 60), SlotIndex(0), "it broke"));
    control.report_slot_at(id, Some(Epoch(1)), SlotIndex(0), "it broke");
    wait(3.0).await;
    let offered = stage.offer(WRITER, &[]).await?;
    demand(offered.id != id, || format!("a writer gets {offered:?}, which is to be sealed"))?;
    let tries = stage.unrig();
    demand((2..=20).contains(&tries), || format!("a seal is tried {tries} times in 3 s"))?;
    wait(1.5).await;
    same("the state of a volume after its seal failed at first", stage.volume(id).await?.state, VolumeState::Sealed)
}

/// A volume that the root group does not reopen keeps no writer waiting, and is tried again later.
async fn reopenings_fail(stage: &mut Stage) -> Verdict {
    let (id, control) = (VolumeId(1), stage.control.clone());
    for volume in stage.volumes().await? {
        done(control.seal_volume(volume.id, volume.epoch, soon()).await)?;
    }
    stage.give_room(&stage.volume(id).await?, 2);
    stage.settle().await?;
    let kind = if stage.random.random() { "ReopenVolume" } else { "VolumeAndWork" };
    writer_waits(stage, kind).await?;
    stage.refuse("ReopenVolume", Error::Refused(String::new()));
    for _ in 0..2 {
        let new = stage.offer(WRITER, &[]).await?;
        same("the epoch of a volume in place of a reopened one", new.epoch, Epoch(1))?;
        // One that is left in its build may be handed out again.
        stage.open(&new).await?;
    }
    same("the tries to reopen a volume", stage.unrig(), 1)?;
    wait(10.0).await;
    same("the volume after the pause", stage.offer(WRITER, &[]).await?.id, id)
}

/// A move begins whichever step of a pass failed. It stays with its keeper until its end is recorded.
async fn works_fail(stage: &mut Stage) -> Verdict {
    let volume = stage.volume(VolumeId(1)).await?;
    let kinds = ["LostDrives", "NewDrives", "Works", "Volumes", "Volume {", "BeginWork", "BeginWork"];
    let kind = *kinds.choose(&mut stage.random).expect("there are some");
    let (error, is_applied) = (if stage.random.random() { unavailable() } else { Error::Refused(String::new()) }, stage.random.random());
    stage.rig(kind, Some(error), is_applied);
    done(stage.control.lose_drive(volume.slots[0].drive, soon()).await)?;
    wait(5.0).await;
    stage.unrig();
    let work = stage.work_begins(&format!("after {kind} failed"), volume.id, 20.0).await?;
    wait(2.5).await;
    let Plan::Move { to, .. } = work.plan;
    for (command, is_filled) in [("FinishWork", true), ("AbandonWork", false)] {
        stage.refuse(command, Error::Refused(String::new()));
        let outcome = if is_filled { done(stage.control.filled(&work, soon()).await) } else { stage.fail(&work, true).await };
        let works = done(stage.control.works(to.node, &[], Duration::ZERO, soon()).await)?;
        demand(outcome.is_err() && works.contains(&work), || format!("a refused {command} gives {outcome:?}, and leaves {works:?}"))?;
    }
    stage.unrig();
    done(stage.control.filled(&work, soon()).await)
}

/// A node speaks only for itself, and of its last copies only so many are kept.
async fn reports_are_checked(stage: &mut Stage) -> Verdict {
    let (control, drive, node) = (stage.new_client(WRITER), stage.place(0, 3).drive, stage.place(1, 0).node);
    let mut copy = LastCopy { at: address(&stage.volume(VolumeId(1)).await?, 0), drive, epoch: Epoch(0) };
    let copies = (1001..=1300).map(|id| {
        copy.at.volume = VolumeId(id);
        copy
    });
    done(control.tell_last_copies(copies.collect(), soon()).await)?;
    for (id, count) in [(1256, 1), (1257, 0)] {
        same(&format!("the last copies of volume {id}"), done(control.last_copies(VolumeId(id), soon()).await)?.len(), count)?;
    }
    stage.silence(node);
    let (drives, to_be_replaced, refounded) = Default::default();
    let heartbeat = Heartbeat { node, incarnation: 1, drives, clock_ms: 0, to_be_replaced, refounded };
    let _heartbeats = control.heartbeat(move || heartbeat.clone());
    wait(0.5).await;
    same("the closed drives after a heartbeat in another node's name", done(control.health(soon()).await)?.closed_drives, Vec::new())
}
