//! Faults of drives, and the operator's commands that belong to them. Damage stays; conditions end.

use super::Strike;
use super::aim::SHARDS;
use crate::drives::{Condition, Damage, Image};
use crate::error::Result;
use crate::wait;
use jepsen_like::plan::DriveAddress;
use jepsen_like::scenario::Fault;
use jepsen_like::timeline::Stage;
use jepsen_like::violation::Violation;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Time for replicas to run again by themselves, once their drive is healed.
const BY_ITSELF: Duration = Duration::from_secs(15);
/// Between two looks or attempts of the operator.
const LOOK: Duration = Duration::from_secs(1);
/// Time in which a command of the operator must succeed, over all attempts.
const PATIENCE: Duration = Duration::from_mins(10);

/// Strike and heal. `copies` are the drives as they were at the fault's `copied_us`.
pub(super) fn carry_out(strike: &Strike, mut copies: BTreeMap<DriveAddress, Image>, random: &mut ChaCha12Rng) -> Result<()> {
    let (cluster, places, folder) = (strike.cluster, &strike.target.drives, strike.target.folder);
    strike.nemesis.log().struck.extend(places);
    let at_rest = |change: &mut dyn FnMut()| {
        strike.nemesis.holds.killed(&strike.target.nodes, || {
            change();
            Ok(())
        })
    };
    match (strike.planned.fault, places.as_slice()) {
        (Fault::SyncError, _) => damage(strike, Damage::SyncError, ""),
        (Fault::SectorError, _) => damage(strike, Damage::SectorError, folder),
        (Fault::BitRot, _) => damage(strike, Damage::BitRot, folder),
        (Fault::MisdirectedRead, _) => damage(strike, Damage::MisdirectedRead, folder),
        // A log that forgets what it acknowledged is beyond any budget.
        (Fault::MisdirectedWrite, _) => damage(strike, Damage::MisdirectedWrite, SHARDS),
        (Fault::LostWrite, _) => damage(strike, Damage::LostWrite, SHARDS),
        (Fault::StateRot, _) if random.random() => at_rest(&mut || damage(strike, Damage::StateRot, ""))?,
        (Fault::StateRot, _) => damage(strike, Damage::StateRot, ""),
        (Fault::LogRuined, _) => at_rest(&mut || damage(strike, Damage::Ruin, "raft/log-"))?,
        (Fault::OldDriveCopy, _) => {
            at_rest(&mut || {
                copies.extract_if(.., |place, _| places.contains(place)).for_each(|(place, copy)| cluster.drive(place).replace(copy))
            })?;
        }
        (Fault::DrivesSwapped, &[one, other]) => at_rest(&mut || {
            let first = cluster.drive(one).copy();
            cluster.drive(one).replace(cluster.drive(other).copy());
            cluster.drive(other).replace(first);
        })?,
        (Fault::DriveMountedTwice, &[one, again]) => {
            strike.nemesis.holds.killed(&[again.node], || Ok(cluster.drive(again).cover(Some(cluster.drive(one)))?))?;
            strike.last();
            strike.nemesis.holds.killed(&[again.node], || Ok(cluster.drive(again).uncover()?))?;
        }
        (Fault::DriveUnreadable, _) if random.random() => at_rest(&mut || damage(strike, Damage::ReadError, SHARDS))?,
        (Fault::DriveUnreadable, _) => {
            let condition = Condition::OpensFail { prefix: SHARDS };
            at_rest(&mut || places.iter().for_each(|place| cluster.drive(*place).begin(condition)))?;
            strike.last();
            places.iter().for_each(|place| cluster.drive(*place).end(condition));
        }
        (Fault::DriveFull, _) => for_a_while(strike, Condition::full(random))?,
        (Fault::DriveSlow, _) => for_a_while(strike, Condition::slow(random))?,
        (Fault::DriveStuck, _) => for_a_while(strike, Condition::Stuck)?,
        (Fault::DriveGone, _) => places.iter().try_for_each(|place| take_away(strike, *place, random))?,
        (Fault::DriveReplaced, _) => places.iter().try_for_each(|place| replace(strike, *place, random))?,
        (Fault::DriveDeclaredLost, _) => places.iter().try_for_each(|place| declare_lost(strike, *place))?,
        _ => strike.refuse()?,
    }
    Ok(())
}

fn damage(strike: &Strike, damage: Damage, prefix: &str) {
    for place in &strike.target.drives {
        match strike.cluster.drive(*place).damage(damage, prefix) {
            Some(what) => strike.tell(format!("{place}: {what}")),
            None => {
                strike.nemesis.note(strike.planned, Stage::Idle, format!("{place} has no file for {}", strike.planned.fault.name()));
                strike.nemesis.log().missed(*place);
            }
        }
    }
}

/// Afterwards a node that has given the drive up is restarted, as its log asks.
fn for_a_while(strike: &Strike, condition: Condition) -> Result<()> {
    let (nemesis, places) = (strike.nemesis, &strike.target.drives);
    strike.tell(format!("{condition:?}"));
    places.iter().for_each(|place| strike.cluster.drive(*place).begin(condition));
    strike.last();
    places.iter().for_each(|place| strike.cluster.drive(*place).end(condition));
    // What the watch knows is older than the healing.
    sleep(LOOK);
    let deadline = Instant::now() + BY_ITSELF;
    for node in strike.target.nodes.iter().filter(|node| strike.cluster.node_id(**node).is_some()) {
        let serves = || {
            let mut own = places.iter().filter(|place| place.node == *node && strike.cluster.drive_id(**place).is_some());
            nemesis.watch.sight(*node).is_some_and(|sight| !sight.in_trouble && own.all(|place| sight.open.contains(&place.drive)))
        };
        nemesis.holds.revive(*node)?;
        if !wait::until(deadline.saturating_duration_since(Instant::now()), LOOK, serves) {
            strike.tell(format!("node {} is restarted: it has not recovered by itself", node + 1));
            nemesis.holds.killed(&[*node], || Ok(()))?;
        }
    }
    Ok(())
}

/// A real drive has several ways to go.
fn take_away(strike: &Strike, place: DriveAddress, random: &mut ChaCha12Rng) -> Result<()> {
    const WAYS: [&str; 5] = ["is pulled", "turns read-only", "fails all writes", "is emptied", "is unmounted"];
    let (drive, way) = (strike.cluster.drive(place), random.random_range(0..WAYS.len()));
    strike.tell(format!("{place} {}", WAYS[way]));
    match way {
        0 => drive.begin(Condition::Gone),
        1 => drive.begin(Condition::ReadOnly),
        2 => drive.begin(Condition::WritesFail),
        3 => drive.replace(Image::default()),
        _ => drive.cover(None)?,
    }
    Ok(())
}

/// The drive fails. Later an empty one takes its place, with the node running or not.
fn replace(strike: &Strike, place: DriveAddress, random: &mut ChaCha12Rng) -> Result<()> {
    let _alone = strike.nemesis.replacing.lock();
    let drive = strike.cluster.drive(place);
    strike.tell(format!("{place} fails"));
    drive.begin(Condition::Gone);
    sleep(Duration::from_millis(random.random_range(200..15_000)));
    let off = Vec::from_iter(random.random::<bool>().then_some(place.node));
    strike.nemesis.holds.killed(&off, || {
        drive.replace(Image::default());
        drive.end(Condition::Gone);
        Ok(())
    })?;
    let folder = strike.cluster.drive_folder(place);
    strike.nemesis.log().given_up.push(place);
    // Another fault may take the new drive away for good, and no node can use it then.
    command(strike, place.node, &["drive", "replace", &folder.to_string_lossy()], "new-drive-taken", || drive.has_failed())
}

fn declare_lost(strike: &Strike, place: DriveAddress) -> Result<()> {
    let number = strike.cluster.drive_id(place).ok_or("the drive is not in use")?;
    strike.nemesis.log().given_up.push(place);
    command(
        strike,
        place.node,
        &["metadata-group", "replace", "--config", "node.toml", "--drive", &number.to_string()],
        "drive-given-up",
        || false,
    )
}

/// Repeat a command until it succeeds, or `cannot_succeed` any more. If neither happens, that violates `check`.
fn command(strike: &Strike, node: usize, arguments: &[&str], check: &str, cannot_succeed: impl Fn() -> bool) -> Result<()> {
    let (begun, mut is_retry) = (Instant::now(), false);
    loop {
        strike.nemesis.holds.revive(node)?;
        let printed = strike.cluster.run(node, arguments, PATIENCE)?;
        let text = format!("keepstone {}: {} {}", arguments.join(" "), printed.output, printed.errors).replace('\n', "; ");
        strike.tell(text.clone());
        // A folder is not empty if the node took it during an attempt that a power cut broke off.
        let is_occupied = text.contains("is not empty");
        if printed.succeeded || (is_occupied && is_retry) || cannot_succeed() {
            return Ok(());
        }
        if is_occupied || begun.elapsed() >= PATIENCE {
            strike.nemesis.log().violations.push(Violation::new(check, text));
            return Ok(());
        }
        is_retry = true;
        sleep(LOOK);
    }
}
