//! Replaces a failed drive with an empty disk and writes a replacement request, as `keepstone drive replace` does. The node does the rest,
//! while running or at its next start.

use super::{FaultStrike, Stage, World};
use crate::plan::DriveAddress;
use ::drive::{Inspection, REQUEST};
use node_local::drives::replacement::{REFUSED, print};
use protocol::DriveId;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::disk::{self, Open};
use runtime::side::{Machine, SimDrive};
use runtime::time::{self, Instant};
use std::time::Duration;

/// How long a drive that failed is left as it is, in milliseconds.
const LEFT_MS: std::ops::Range<u64> = 200..15_000;
/// A machine that is off for it is so for so long.
const HANDS: Duration = Duration::from_secs(1);
/// The operator's polling interval and timeout.
const LOOK: Duration = Duration::from_millis(500);
const PATIENCE: Duration = Duration::from_secs(180);

/// Strike: each drive until its node has taken the new one.
pub(super) async fn carry_out(blow: &FaultStrike<'_>, random: &mut ChaCha12Rng) {
    let world = blow.world;
    world.damaged(&blow.struck.drives);
    blow.let_go();
    for place in &blow.struck.drives {
        let drive = world.drive(*place);
        drive.set_gone(Some("it failed"));
        time::sleep(Duration::from_millis(random.random_range(LEFT_MS))).await;
        // Not the founding's: it may have replaced another one itself, also while it was left so.
        let (former, is_off) = (id_of(drive), random.random());
        // A change may have wiped it. What has failed for good is left to the caretaker, if there is one.
        if world.is_attended && world.judge.member_at(*place).is_none() {
            drive.set_gone(None);
        } else if !drive.has_failed() && replace(world, *place, former, is_off, time::now()).await {
            world.note(blow.planned, Stage::Told, format!("a new drive is in the place of {place}"));
        }
    }
}

/// Puts an empty disk in the place of `former`, and returns whether its node has taken it. That is a violation if it takes too long after
/// `calm_from`, unless the new disk fails too.
pub(super) async fn replace(world: &World, place: DriveAddress, mut former: Option<DriveId>, is_off: bool, calm_from: Instant) -> bool {
    let drive = world.drive(place);
    if is_off {
        world.kill(place.node);
    }
    // After a swap, or a request that has failed, the node may miss another drive here. Otherwise it must take the first number.
    let mut may_differ = !world.done.lock().expect("nothing panics under this lock").exchanged.insert(place);
    let say = |former| say(world.machine(place.node), drive, former);
    if world.is_attended {
        world.done.lock().expect("nothing panics under this lock").taken_out.extend(former);
        drive.renew(world.cluster.drive_bytes());
    } else {
        drive.bring_back(&SimDrive::new(drive.label(), world.cluster.drive_bytes()));
        drive.set_gone(None);
    }
    if is_off {
        time::sleep(HANDS).await;
    }
    let mut said = say(former);
    if is_off {
        world.bring_up(place.node);
    }
    let (deadline, mut why) = (time::now().max(calm_from) + PATIENCE, "it does not answer".to_owned());
    while time::now() < deadline {
        time::sleep(LOOK).await;
        world.revive(place.node);
        let answer = answer(drive);
        if drive.has_failed() || (world.is_attended && former.is_some_and(|former| world.standing().wiped.contains(&former))) {
            return false;
        }
        if said.is_ok() && answer.is_none() {
            return true;
        }
        // The node looked at the folder in the same moment, or does not miss the former drive yet.
        if let Some(refusal) = answer.filter(|answer| answer.starts_with(REFUSED)) {
            let missing = missing_in(&refusal, drive.label());
            may_differ |= missing.is_none();
            former = missing.filter(|_| may_differ).or(former);
            (said, why) = (say(former), refusal);
        } else if said.is_err() {
            said = say(former);
        }
    }
    let text = format!("{place} was replaced by an empty disk, which its node does not take within {PATIENCE:?}: {why}");
    world.violated("new-drive-taken", &text);
    false
}

/// The drive that a refusal lists as missing from the folder `label`.
fn missing_in(refusal: &str, label: &str) -> Option<DriveId> {
    let (before, _) = refusal.split_once(&format!(" ({label})"))?;
    before.rsplit(' ').next()?.parse().ok().map(DriveId)
}

/// The drive that it is by its superblock; `None` while it is empty.
pub fn id_of(drive: &SimDrive) -> Option<DriveId> {
    match ::drive::inspect(&drive.inspect()) {
        Ok(Inspection::Formatted(identity)) => Some(identity.drive),
        _ => None,
    }
}

/// Write the word into the folder: it is to be a new drive in the place of `former`, or of the only one that is missing.
pub fn say(machine: &Machine, drive: &SimDrive, former: Option<DriveId>) -> disk::Result<()> {
    let text = print(machine.wall_ms().0, former);
    let folder = drive.mount_again();
    let file = folder.open(REQUEST, Open::OrNew)?;
    file.set_len(0)?;
    file.write_at(0, text.as_bytes())?;
    file.sync()?;
    // A request that a power cut took away would look as if its node had taken it.
    folder.sync_dir("")
}

/// What stands in the place of the word; `None` if it is gone, as it was taken.
pub fn answer(drive: &SimDrive) -> Option<String> {
    let file = drive.inspect().open(REQUEST, Open::Existing).ok()?;
    let mut text = vec![0; usize::try_from(file.len().ok()?).ok()?];
    file.read_at(0, &mut text).ok()?;
    Some(String::from_utf8_lossy(&text).into_owned())
}
