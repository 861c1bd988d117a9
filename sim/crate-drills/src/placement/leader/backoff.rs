//! The trials of works that fail or cannot begin. None may be tried too often, forgotten, or block another.

use super::nodes::ROOM_FOR_MOVES;
use super::stage::{FAILURE, NOTICED_S, Setup, Stage, address, done, soon, wait};
use crate::{Verdict, demand, same};
use control::{Error, FillFailure, LastCopy, Plan, Work};
use protocol::{Epoch, SlotIndex, VolumeId};
use rand::RngExt;
use rand::seq::SliceRandom;
use std::collections::BTreeSet;

pub(super) const SETUP: Setup = Setup { rebuild_after_s: 4, ..Setup::USUAL };
/// The same with a walk over all volumes.
const WALKED_S: f64 = 16.0;
/// More volumes than one pass looks at.
const CROWD: u64 = 80;
/// From seeing a new work until halfway to the next pass. In the middle of a pass, whichever kind of work comes next would win.
const BETWEEN_PASSES_S: f64 = 0.8;

/// One volume needs a move (slot 0), a rebuild in place (slot 1) and a last copy (slot 2), and all of them keep failing.
pub(super) async fn works_fail(stage: &mut Stage) -> Verdict {
    let (volume, best) = (stage.sealed([0; 6]).await?, stage.place(0, 1));
    stage.reports().free_bytes.extend([2, 3].map(|ordinal| (stage.place(0, ordinal).drive, ROOM_FOR_MOVES - 1)));
    stage.reports().closed.insert(stage.place(5, 3).drive);
    wait(8.0).await;
    // The other two kinds become due during a first rebuild.
    stage.reports().damaged.push((volume.slots[1], volume.id, SlotIndex(1)));
    let first = stage.work_begins("with a damaged slot", volume.id, NOTICED_S).await?;
    let copy = LastCopy { at: address(&volume, 2), drive: stage.place(2, 1).drive, epoch: Epoch(volume.epoch.0 + 1) };
    stage.reports().last_copies.push(copy);
    done(stage.control.lose_drive(volume.slots[0].drive, soon()).await)?;
    wait(6.0 + BETWEEN_PASSES_S).await;
    done(stage.control.filled(&first, soon()).await)?;

    let mut work = stage.work_begins("after a finished work", volume.id, NOTICED_S).await?;
    same("the slot of the first work, where a last copy waits", slot(&work), 2)?;
    let mut slots = BTreeSet::from([2]);
    for backoff_s in [10.0, 20.0] {
        work = retried(stage, &work, false, backoff_s).await?;
        slots.insert(slot(&work));
    }
    same("the slots of three works in a row", slots, [0, 1, 2].into())?;

    stage.fail(&work, false).await?;
    done(stage.control.lose_drive(stage.place(4, 3).drive, soon()).await)?;
    work = stage.work_begins("in a backoff, after another drive went", volume.id, NOTICED_S).await?;
    stage.fail(&work, false).await?;
    stage.reports().closed.clear();
    work = stage.work_begins("in a backoff, after a drive returned", volume.id, NOTICED_S).await?;
    stage.reports().last_copies.clear();
    stage.reports().damaged.clear();
    wait(NOTICED_S).await;
    stage.fail(&work, false).await?;
    stage.reports().last_copies.push(copy);
    work = stage.work_begins("in a backoff, after a last copy was found", volume.id, NOTICED_S).await?;
    stage.reports().last_copies.clear();
    wait(NOTICED_S).await;

    // Only the move is left. A target that failed gets nothing for a minute.
    for (target, backoff_s, is_best) in [(false, 10.0, true), (true, 20.0, false), (false, 40.0, true)] {
        work = retried(stage, &work, target, backoff_s).await?;
        let Plan::Move { to, .. } = work.plan;
        same(&format!("whether {work:?} has the best target after {backoff_s} s"), to == best, is_best)?;
    }
    let seen = Epoch(work.epoch.0 + 3);
    done(stage.control.not_filled(&work, FillFailure { why: FAILURE.to_owned(), target: false, seen }, soon()).await)?;
    same("the epoch after a slot was found ahead", stage.volume(volume.id).await?.epoch, seen)?;
    same("the end of an abandoned work", stage.control.filled(&work, soon()).await, Err(Error::StaleAttempt))
}

/// Fails a work, and returns the next one.
async fn retried(stage: &Stage, work: &Work, target: bool, backoff_s: f64) -> Result<Work, String> {
    wait(BETWEEN_PASSES_S).await;
    stage.fail(work, target).await?;
    wait(backoff_s - 0.5).await;
    same(&format!("the work in a backoff of {backoff_s} s"), stage.work(work.volume).await?, None)?;
    same("the blocked volumes", done(stage.control.waits(soon()).await)?, [(work.volume, FAILURE.to_owned())].into())?;
    let next = stage.work_begins(&format!("after a backoff of {backoff_s} s"), work.volume, NOTICED_S).await?;
    same("the blocked volumes, once work has begun", done(stage.control.waits(soon()).await)?.len(), 0)?;
    Ok(next)
}

fn slot(work: &Work) -> u8 {
    let Plan::Move { slot, .. } = work.plan;
    slot.0
}

/// Volumes lack sources or targets for a while, and then their targets leave.
pub(super) async fn walks_go_on(stage: &mut Stage) -> Verdict {
    // By the number of their slots on closed drives.
    let mut volumes = [(0, [0; 6]), (1, [0, 1, 0, 0, 0, 0]), (2, [0, 1, 1, 0, 0, 0]), (3, [0, 1, 1, 1, 0, 0])];
    volumes.shuffle(&mut stage.random);
    let mut ids = [VolumeId(0); 4];
    for (closed, ordinals) in volumes {
        ids[closed] = stage.sealed(ordinals).await?.id;
    }
    let (lost, unreadable) = (stage.place(0, 0).drive, ids[3]);
    stage.reports().closed.extend([1, 2, 3].map(|node| stage.place(node, 1).drive));
    stage.settle().await?;
    done(stage.control.lose_drive(lost, soon()).await)?;
    wait(NOTICED_S).await;
    let mut works = done(stage.control.all_works(soon()).await)?;
    works.sort_by_key(|work| work.attempt);
    same("the volumes with work, fewest spare slots first", works.iter().map(|work| work.volume).collect(), vec![ids[2], ids[1], ids[0]])?;
    for work in &works {
        done(stage.control.filled(work, soon()).await)?;
    }
    wait(WALKED_S).await;
    same("the slots left", done(stage.control.left_on(lost, soon()).await)?, Some(1))?;
    same("the work on a volume with too few slots", stage.work(unreadable).await?, None)?;

    stage.reports().fill_drives();
    stage.settle().await?;
    stage.reports().closed.clear();
    wait(WALKED_S).await;
    same("the volumes without a target", done(stage.control.waits(soon()).await)?.into_keys().collect(), vec![unreadable])?;
    stage.reports().free_bytes.clear();
    let mut work = stage.work_begins("with room again", unreadable, WALKED_S).await?;

    // A target that is away or asks for no work is given a minute. One that is lost gets no time.
    let Plan::Move { to, .. } = work.plan;
    match stage.random.random_range(0..3) {
        0 => _ = stage.reports().closed.insert(to.drive),
        1 => _ = stage.reports().without_keeper.insert(to.node),
        _ => stage.silence(to.node),
    }
    wait(56.0).await;
    same("the work for a target that is away for less than a minute", stage.work(unreadable).await?, Some(work))?;
    wait(9.0).await;
    same("the work for a target that is away for over a minute", stage.work(unreadable).await?, None)?;
    work = stage.work_begins("after its target left", unreadable, 10.0 + WALKED_S).await?;
    let Plan::Move { to: next, .. } = work.plan;
    demand(next != to, || format!("{work:?} has the target that is away"))?;
    done(stage.control.lose_drive(next.drive, soon()).await)?;
    wait(NOTICED_S).await;
    let now = stage.work(unreadable).await?;
    demand(now.is_some_and(|now| now.plan != work.plan), || format!("the target of {work:?} is lost, and the work is {now:?}"))
}

/// Many volumes wait for busy targets, and have outdated last copies. Two come after them, and can begin at once.
pub(super) async fn volumes_crowd(stage: &Stage) -> Verdict {
    let (lost, source) = ([stage.place(0, 0).drive, stage.place(2, 1).drive], stage.place(4, 3).drive);
    for _ in 0..CROWD {
        let volume = stage.sealed([0; 6]).await?;
        stage.reports().last_copies.push(LastCopy { at: address(&volume, 4), drive: source, epoch: Epoch(1) });
    }
    let (moving, returning) = (stage.sealed([1; 6]).await?, stage.sealed([2; 6]).await?);
    stage.reports().last_copies.push(LastCopy { at: address(&returning, 4), drive: source, epoch: returning.epoch });
    stage.work_begins("behind many outdated last copies", returning.id, 2.0 * NOTICED_S).await?;
    for drive in lost {
        done(stage.control.lose_drive(drive, soon()).await)?;
    }
    stage.work_begins("behind many volumes that wait", moving.id, WALKED_S).await?;
    wait(NOTICED_S).await;
    same("the slots left", done(stage.control.left_on(lost[0], soon()).await)?, Some(CROWD))
}
