//! The trials of a leader that takes the place of another, and of drives that do.

use super::stage::{Setup, Stage, done, soon, wait};
use crate::{Verdict, demand, same};
use control::messages::garbage_holds::{ReadAges, ReadReport};
use control::{Error, Plan};
use futures::future::try_join;
use protocol::{BucketId, DriveId, DriveState, Epoch, Home, NodeId, ROOT, SlotIndex, SlotPlace};
use rand::RngExt;
use runtime::time;
use std::time::Duration;

pub(super) const SETUP: Setup = Setup { root_voters: 2, ..Setup::USUAL };
const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);
const HOMES: [Home; 2] = [Home { bucket: BucketId(1), key_hash: 1 }, Home { bucket: BucketId(1), key_hash: 2 }];

pub(super) async fn leaders_change(stage: &mut Stage) -> Verdict {
    let (roomy, damaged, closed) = (stage.sealed([0; 6]).await?, stage.sealed([1; 6]).await?, stage.place(5, 3).drive);
    let (writer, keeper) = (NodeId(stage.random.random_range(1..=6)), damaged.slots[0].node);
    stage.give_room(&roomy, 2);
    stage.reports().damaged.push((damaged.slots[0], damaged.id, SlotIndex(0)));
    stage.reports().closed.insert(closed);
    let work = stage.work_begins("with a damaged slot", damaged.id, 7.0).await?;
    tell_room(stage, writer).await?;
    wait(15.0).await;

    // The new leader waits for reports of room, above all for that of the writer's node.
    hand_over(stage).await?;
    let keeps_work = async {
        // An answer without the work would make the keeper cancel it.
        same("the works at a new leader", done(stage.new_client(keeper).works(keeper, &[], Duration::ZERO, soon()).await)?, vec![work])
    };
    let ((volume, ()), ()) = try_join(try_join(stage.offer(writer, &[]), tell_room(stage, writer)), keeps_work).await?;
    same("the volume that a new leader offers", volume.id, roomy.id)?;
    same("the closed drives", done(stage.control.health(soon()).await)?.closed_drives, vec![(closed, "pulled".to_owned())])?;
    wait(6.0).await;
    same("the age of reads at a new leader", done(stage.control.reading(soon()).await)?, None)?;
    done(stage.control.seal_volume(volume.id, volume.epoch, soon()).await)?;

    // The first leader has forgotten its reports, and does not wait for new ones for long.
    hand_over(stage).await?;
    let begun = time::now();
    let (volume, took) = (stage.offer(writer, &[]).await?, time::since(begun));
    demand(volume.epoch == Epoch(1) && took < Duration::from_secs(5), || format!("without reports, {volume:?} comes after {took:?}"))?;
    reads_are_counted(stage, writer).await
}

/// Each node reports its room once, and `last` does so well after the others.
async fn tell_room(stage: &Stage, last: NodeId) -> Verdict {
    let others: Vec<NodeId> = stage.map.nodes.iter().map(|node| node.id).filter(|node| *node != last).collect();
    for node in others.into_iter().chain([last]) {
        wait(if node == last { 1.0 } else { 0.1 }).await;
        let room = stage.reports().room_of(node);
        done(stage.new_client(node).tell_room(room, soon()).await)?;
    }
    Ok(())
}

pub(super) async fn hand_over(stage: &Stage) -> Verdict {
    let leader = || stage.hosts.iter().find(|(_, host)| host.leads(ROOT).is_some()).map(|(node, _)| *node);
    let (former, deadline) = (leader().ok_or("the root group has no leader")?, soon());
    while leader().is_none_or(|leader| leader == former) {
        demand(time::now() < deadline, || "the root group keeps its leader".to_owned())?;
        stage.hosts[&former].transfer_leadership(ROOT);
        wait(0.1).await;
    }
    Ok(())
}

/// Garbage is collected by the age of the oldest read, so the leader must never tell less.
async fn reads_are_counted(stage: &mut Stage, node: NodeId) -> Verdict {
    let (age, slack) = (Duration::from_secs(stage.random.random_range(10..1000)), Duration::from_secs(3));
    wait(15.0).await;
    for (reported, told) in [(DAY * 2, DAY..=DAY), (age, age..=age + slack)] {
        stage.reports().reading.insert(node, reported);
        stage.settle().await?;
        let reading = done(stage.control.reading(soon()).await)?;
        demand(reading.is_some_and(|reading| told.contains(&reading)), || format!("a read of {reported:?} is told as {reading:?}"))?;
    }
    stage.reports().without_keeper.insert(node);
    wait(1.0).await;
    let control = stage.new_client(node);
    for deferral in [Some(control.defer_deletions()), None] {
        done(control.works(node, &[], age, soon()).await)?;
        same("whether a deferral reaches other nodes", done(stage.control.reading(soon()).await)?.is_none(), deferral.is_some())?;
    }
    same("the keys that a node holds which names none", are_held(&control, age).await?, [true, true])?;
    let report = ReadReport { reads: ReadAges::new([(Some(HOMES[0]), age)], 1), ..ReadReport::default() };
    done(control.tell_reads(report, soon()).await)?;
    same("the keys that a node holds which names one", are_held(&control, age).await?, [true, false])?;
    wait(10.0).await;
    let reading = done(stage.control.reading(soon()).await)?;
    demand(reading >= Some(age + Duration::from_secs(9)), || format!("a read of {age:?} is told as {reading:?}, 10 s later"))?;
    wait(6.0).await;
    same("the age of reads while a live node does not report", done(stage.control.reading(soon()).await)?, None)?;
    stage.silence(node);
    wait(17.0).await;
    same("the keys that a silent node holds", are_held(&stage.control, age).await?, [true, true])?;
    same("the age of reads with a silent node", done(stage.control.reading(soon()).await)?, Some(HOUR))
}

/// For each of [`HOMES`], whether a read of this `age` holds its garbage.
async fn are_held(control: &control::Client, age: Duration) -> Result<[bool; 2], String> {
    let holds = done(control.garbage_holds(soon()).await)?;
    Ok(HOMES.map(|home| holds.reads.of(home) >= age))
}

/// Nothing replaces a drive that may still serve. A new drive gets into the map, and takes slots.
pub(super) async fn drives_are_replaced(stage: &mut Stage) -> Verdict {
    let volume = stage.sealed([0; 6]).await?;
    stage.reports().fill_drives();
    stage.settle().await?;
    done(stage.watcher.map(soon()).await)?;
    let (old, lost, silent) = (volume.slots[0], stage.place(1, 1), [stage.place(2, 1), stage.place(2, 2)]);
    is_kept(stage, old.drive, true).await?;
    stage.reports().closed.insert(old.drive);
    wait(1.0).await;
    let new = replaced(stage, old, false).await?;
    wait(1.0).await;
    let map = done(stage.watcher.map(soon()).await)?;
    let states = [old, new].map(|place| map.drive(place.drive).map(|(_, drive)| drive.state));
    same("the old and the new drive in a watched map", states, [Some(DriveState::Out), Some(DriveState::In)])?;
    stage.reports().drives.push(new);
    let work = stage.work_begins("with a new drive", volume.id, 16.0).await?;
    same("the plan", work.plan, Plan::Move { slot: SlotIndex(0), to: new, at_risk: false })?;
    done(stage.control.filled(&work, soon()).await)?;

    done(stage.control.lose_drive(lost.drive, soon()).await)?;
    replaced(stage, lost, false).await?;
    // A node that starts again is silent for a while too. Only it knows whether its drive is there.
    stage.silence(silent[0].node);
    wait(2.0).await;
    is_kept(stage, silent[0].drive, true).await?;
    wait(4.0).await;
    replaced(stage, silent[0], true).await?;
    wait(49.0).await;
    is_kept(stage, silent[1].drive, false).await?;
    wait(6.0).await;
    replaced(stage, silent[1], false).await?;
    same(
        "the lost drives",
        done(stage.control.lost_drives(soon()).await)?,
        [old, lost, silent[0], silent[1]].map(|place| place.drive).into(),
    )
}

async fn is_kept(stage: &Stage, drive: DriveId, by_its_node: bool) -> Verdict {
    let outcome = stage.control.replace_drive(drive, by_its_node, time::now() + Duration::from_millis(500)).await;
    let is_lost = done(stage.control.lost_drives(soon()).await)?.contains(&drive);
    demand(matches!(outcome, Err(Error::Unavailable(_))) && !is_lost, || format!("drive {drive} may serve; replacing it gives {outcome:?}"))
}

/// The place of the new drive. A second request gets the same.
async fn replaced(stage: &Stage, old: SlotPlace, by_its_node: bool) -> Result<SlotPlace, String> {
    let new = done(stage.control.replace_drive(old.drive, by_its_node, time::now() + Duration::from_secs(3)).await)?;
    same("the node of a new drive, and what it replaces", (new.node, new.replaces), (old.node, old.drive))?;
    same("a repeated replacement", &done(stage.control.replace_drive(old.drive, false, soon()).await)?, &new)?;
    Ok(SlotPlace { node: new.node, drive: new.drive.id })
}
