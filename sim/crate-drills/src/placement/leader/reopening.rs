//! The trial of sealed volumes with room (`docs/internals/placement.md`, "Reopening").

use super::stage::{OPERATOR, SCHEME, Stage, done, soon, wait};
use crate::{Verdict, demand, same};
use control::commands::Command;
use control::messages::leader::{DRIVE_AWAY, FULL};
use control::{Error, Plan};
use protocol::{Epoch, Generation, NodeId, Scheme, SlotIndex, Volume, VolumeId, VolumeState};
use rand::RngExt;
use rand::seq::SliceRandom;

const WRITER: NodeId = NodeId(1);

pub(super) async fn run(stage: &mut Stage) -> Verdict {
    stage.reports().tells_room = true;
    emptiest_go_first(stage).await?;
    stage.reports().roomy.clear();
    for volume in stage.volumes().await? {
        done(stage.control.seal_volume(volume.id, volume.epoch, soon()).await)?;
    }
    failures_back_off(stage).await
}

/// Three volumes fit. Emptier ones do not, each for one reason.
async fn emptiest_go_first(stage: &mut Stage) -> Verdict {
    let (closed, avoided, damaged) = (stage.place(1, 1), stage.place(2, 1), stage.place(3, 1));
    let (closed_one, avoided_one) = (stage.sealed([0, 1, 0, 0, 0, 0]).await?, stage.sealed([0, 0, 1, 0, 0, 0]).await?);
    let (damaged_one, worked_on) = (stage.sealed([0, 0, 0, 1, 0, 0]).await?, stage.sealed([0; 6]).await?);
    let plan = Plan::Move { slot: SlotIndex(0), to: stage.place(0, 2), at_risk: false };
    stage.propose(Command::BeginWork { volume: worked_on.id, epoch: worked_on.epoch, plan }).await?;
    let mut one_slot_full = stage.sealed([0; 6]).await?;
    one_slot_full.slots.pop();
    let unfit = [
        Volume { slots: stage.layout([0, 0, 0, 0, 2, 0]), ..stage.sealed([0; 6]).await? },
        Volume { generation: Generation(1), ..stage.sealed([0; 6]).await? },
        Volume { id: VolumeId(999), ..worked_on.clone() },
        stage.create(SCHEME, stage.layout([0; 6]), true, VolumeState::Sealed).await?,
        stage.create(Scheme::ReedSolomon { k: 3, m: 3 }, stage.layout([0; 6]), false, VolumeState::Sealed).await?,
    ];
    unfit.iter().chain([&closed_one, &avoided_one, &damaged_one, &worked_on, &one_slot_full]).for_each(|volume| stage.give_room(volume, 2));
    let mut fit = Vec::new();
    for _ in 0..3 {
        // Some have been sealed many times.
        let volume = stage.sealed([0; 6]).await?;
        for epoch in (1..=stage.random.random_range(0..8)).map(|nth| nth * 2) {
            stage.propose(Command::ReopenVolume { volume: volume.id, epoch: Epoch(epoch) }).await?;
            stage.propose(Command::SealVolume { volume: volume.id, epoch: Epoch(epoch + 1) }).await?;
        }
        fit.push(stage.volume(volume.id).await?);
    }
    fit.shuffle(&mut stage.random);
    fit.iter().zip(1..).for_each(|(volume, nth)| stage.give_room(volume, nth << 20));
    stage.reports().closed.insert(closed.drive);
    stage.reports().damaged.push((damaged, damaged_one.id, SlotIndex(3)));
    let rebuild = stage.work_begins("with a damaged slot", damaged_one.id, 5.0).await?;
    stage.fail(&rebuild, true).await?;
    stage.settle().await?;

    for volume in &fit {
        let offered = stage.offer(WRITER, &[avoided.drive]).await?;
        same(
            "the emptiest volume",
            &offered,
            &Volume { state: VolumeState::Building, epoch: Epoch(volume.epoch.0 + 1), ..volume.clone() },
        )?;
        let late = stage.control.volume_reopened(volume.id, Epoch(volume.epoch.0 - 1), soon()).await;
        demand(matches!(late, Err(Error::Refused(_))), || format!("a report of an earlier reopening gets {late:?}"))?;
        stage.open(&offered).await?;
    }
    let new = stage.offer(WRITER, &[avoided.drive]).await?;
    same(&format!("the epoch of {new:?}, where no sealed volume fits"), new.epoch, Epoch(1))
}

/// One volume has room, and fails again and again. Fewer than four are open throughout.
async fn failures_back_off(stage: &mut Stage) -> Verdict {
    let (id, control) = (stage.sealed([0; 6]).await?.id, stage.new_client(WRITER));
    stage.give_room(&stage.volume(id).await?, 2);
    stage.settle().await?;
    for (reason, backoff_s) in [("it broke", 1.0), ("it broke", 2.0), ("it broke", 4.0), ("it broke", 8.0), (DRIVE_AWAY, 0.0)] {
        let volume = offered(stage, id, true, &format!("before a backoff of {backoff_s} s")).await?;
        control.report_slot_at(id, Some(volume.epoch), SlotIndex(0), reason);
        if backoff_s > 2.0 {
            wait(backoff_s - 0.5).await;
            offered(stage, id, false, &format!("in a backoff of {backoff_s} s")).await?;
            wait(1.0).await;
        } else {
            wait(backoff_s + 0.7).await;
        }
    }
    // A refusal for lack of space voids the reports so far.
    let volume = offered(stage, id, true, "after its drive was away").await?;
    stage.reports().tells_room = false;
    wait(1.0).await;
    control.report_slot_at(id, Some(volume.epoch), SlotIndex(0), FULL);
    wait(4.5).await;
    offered(stage, id, false, "after a slot was full").await?;
    stage.reports().tells_room = true;
    stage.settle().await?;

    // Its writer dies. A gateway of an older build cannot continue, and after a minute the volume is sealed again.
    let volume = stage.offer(WRITER, &[]).await?;
    same("the volume that has room again", (volume.id, volume.state), (id, VolumeState::Building))?;
    for _ in 0..20 {
        let other = stage.offer(OPERATOR, &[]).await?;
        demand(other.id != id, || format!("a gateway that never reported room gets {other:?}"))?;
    }
    wait(56.0).await;
    same("a volume that is being reopened", &stage.volume(id).await?, &volume)?;
    wait(10.0).await;
    let sealed = Volume { state: VolumeState::Sealed, epoch: Epoch(volume.epoch.0 + 1), ..volume };
    same("a volume that was not reopened in a minute", stage.volume(id).await?, sealed)
}

/// Opens what a writer gets next, which must be the volume `id` or another.
async fn offered(stage: &Stage, id: VolumeId, is_it: bool, when: &str) -> Result<Volume, String> {
    let volume = stage.offer(WRITER, &[]).await?;
    same(&format!("whether volume {id} is reopened {when}"), volume.id == id, is_it)?;
    stage.open(&volume).await.map(|()| volume)
}
