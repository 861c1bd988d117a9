//! Trials of when checkpoints are made, how many at once, and what they leave in memory (`docs/internals/consensus.md`, "Checkpoints").

use super::bench::{Bench, GROUP, MOMENT, patiently, small};
use super::flood::counting;
use super::node::{drive_id, spec};
use super::table::Command;
use crate::{Verdict, demand, done, same};
use consensus::Settings;
use consensus::inspect::read_checkpoint;
use futures::FutureExt;
use protocol::{GroupId, ReplicaId};
use rand::RngExt;
use rand::seq::SliceRandom;
use runtime::side;
use runtime::{task, time};
use std::collections::BTreeSet;
use std::time::Duration;

const BEGUN: &str = "consensus-before-checkpoint";
/// A drive looks for due checkpoints once a second.
const LOOK: Duration = Duration::from_millis(1250);
const AFTER: Duration = Duration::from_secs(8);
const KIB: usize = 1 << 10;

/// The checkpoints that all drives have begun.
fn begun() -> u64 {
    side::probes().get(BEGUN).copied().unwrap_or(0)
}

/// Five groups on one drive, in a drawn order.
async fn found_five(bench: &mut Bench, settings: Settings) -> Result<Vec<GroupId>, String> {
    let mut groups: Vec<GroupId> = (1..=5).map(GroupId).collect();
    groups.shuffle(&mut bench.random);
    bench.clear(settings, groups.iter().map(|group| spec(*group, 1)).collect());
    bench.start([0]).await?;
    Ok(groups)
}

/// A replica makes a checkpoint after enough bytes, after enough time since its first change, and at a shutdown. It makes no other.
pub(super) async fn checkpoints_are_due(bench: &mut Bench) -> Verdict {
    bench.found(Settings { checkpoint_bytes: 10 * KIB, checkpoint_after: AFTER, tail_bytes: 4 * KIB, ..small() }, 1).await?;
    for is_by_time in [false, bench.random.random(), bench.random.random()] {
        // A look during the last checkpoint may have asked for one more, which follows the next command.
        bench.write(GROUP, 0).await?;
        time::sleep(MOMENT).await;
        let (made, first) = (begun(), time::now());
        for _ in 0..9 {
            bench.write(GROUP, KIB).await?;
            time::sleep(AFTER / 12).await;
        }
        same("the checkpoints before one is due", begun(), made)?;
        if is_by_time {
            time::sleep_until(first + AFTER + LOOK).await;
        } else {
            bench.write(GROUP, KIB).await?;
            time::sleep(MOMENT).await;
        }
        same("the checkpoints after one is due", begun(), made + 1)?;
        let tail = bench.nodes[0].held().entries;
        demand((5 * KIB / 2..=4 * KIB).contains(&tail), || format!("a checkpoint leaves {tail} bytes for a tail of 4 KiB"))?;
        time::sleep(AFTER.mul_f64(bench.random.random_range(0.0..1.5))).await;
    }
    routine_commands_wait(bench).await?;
    bench.write(GROUP, 0).await?;
    time::sleep(MOMENT).await;
    let (applied, drive, is_stuck) = (bench.nodes[0].status(GROUP)?.applied, bench.nodes[0].drives[0].clone(), bench.random.random());
    drive.set_stuck(is_stuck);
    let stopped = time::timeout(if is_stuck { Duration::from_secs(11) } else { MOMENT }, bench.nodes[0].stop()).await;
    drive.set_stuck(false);
    demand(stopped.is_ok(), || format!("a shutdown takes too long; its drive is stuck: {is_stuck}"))?;
    let durable = || read_checkpoint(drive.durable().as_ref(), drive_id(0, 0), GROUP, ReplicaId(1)).map(|one| one.map(|one| one.applied));
    if is_stuck { Ok(()) } else { same("what is durable in a state after a shutdown", durable()?, Some(applied)) }
}

/// From a durable state on, routine commands wait ten times as long.
async fn routine_commands_wait(bench: &mut Bench) -> Verdict {
    // The first may get a checkpoint that was asked for earlier.
    let mut made = 0;
    for _ in 0..2 {
        made = begun();
        bench.expect(GROUP, &Command::routine(), 0);
        bench.send(GROUP, patiently()).await?;
        time::sleep(MOMENT).await;
    }
    time::sleep(AFTER * 9).await;
    same("the checkpoints before one of routine commands is due", begun(), made)?;
    time::sleep(AFTER + LOOK).await;
    same("the checkpoints after one of routine commands is due", begun(), made + 1)
}

/// Two checkpoints of a drive hang. No third takes a thread, the other groups go on, and all answer queries. Then each has its turn.
pub(super) async fn checkpoints_take_turns(bench: &mut Bench) -> Verdict {
    let groups = found_five(bench, Settings { checkpoint_bytes: KIB, ..small() }).await?;
    let (made, mut armed) = (begun(), [1, 2].map(|nth| side::arm_waypoint(BEGUN, nth)));
    for group in groups.iter().chain(&groups[2..]) {
        bench.write(*group, KIB).await?;
    }
    time::sleep(LOOK).await;
    for group in &groups {
        bench.read(*group).await?;
    }
    let mut hanging: Vec<_> = armed.iter_mut().filter_map(|one| one.reached().now_or_never()).collect();
    same("the checkpoints that a drive begins at once", (begun() - made, hanging.len()), (2, 2))?;
    hanging.pop();
    time::sleep(LOOK).await;
    same("the checkpoints that are made beside one that hangs", begun() - made, 5)
}

/// Five groups exceed a drive's memory for applied entries. The largest alone gives some back. Later their tails share half of it.
pub(super) async fn largest_goes_first(bench: &mut Bench) -> Verdict {
    const MEMORY_BYTES: usize = 250 * KIB;
    let groups = found_five(bench, Settings { log_memory_bytes: MEMORY_BYTES, checkpoint_after: AFTER, ..Settings::default() }).await?;
    let (made, first) = (begun(), time::now());
    for (nth, (group, commands)) in groups.iter().zip([12, 4, 4, 4, 4]).enumerate() {
        if nth == 4 {
            time::sleep(LOOK).await;
            same("the checkpoints while all entries fit", begun(), made)?;
        }
        for _ in 0..commands {
            bench.write(*group, 10 * KIB).await?;
        }
    }
    // A tail has room for two of these commands.
    for (at, checkpoints, commands) in [(time::now() + LOOK, 1, 18), (first + AFTER + LOOK * 2, 5, 10)] {
        time::sleep_until(at).await;
        let held = bench.nodes[0].held().entries;
        same("the checkpoints, and the commands in memory", (begun() - made, held / (10 * KIB)), (checkpoints, commands))?;
    }
    Ok(())
}

/// Many checkpoints are due at once. The end of one wakes only the replicas that can begin theirs, and none is forgotten.
pub(super) async fn checkpoints_queue(bench: &mut Bench) -> Verdict {
    const GROUPS: u64 = 24;
    let woken = || side::probes().get("consensus-woken-for-checkpoint").copied().unwrap_or(0);
    bench.clear(Settings { checkpoint_bytes: KIB, ..small() }, (1..=GROUPS).map(|group| spec(GroupId(group), 1)).collect());
    bench.start([0]).await?;
    let (made, mut armed) = (begun(), [1, 2].map(|nth| side::arm_waypoint(BEGUN, nth)));
    for group in 1..=GROUPS {
        bench.write(GroupId(group), KIB).await?;
    }
    let before = woken();
    armed.iter_mut().for_each(|one| drop(one.reached().now_or_never()));
    bench.until(LOOK * 2, "all checkpoints begin", || begun() - made >= GROUPS).await?;
    demand((1..=2 * GROUPS).contains(&(woken() - before)), || format!("{GROUPS} checkpoints woke {} replicas", woken() - before))
}

/// A batch is always being written. Neither an idle group nor one with a trickle of commands keeps the log from being cut.
pub(super) async fn busy_log_is_cut(bench: &mut Bench) -> Verdict {
    const SEGMENTS_MAX: usize = 4;
    const SEGMENTS_WRITTEN: usize = 10;
    let groups =
        found_five(bench, Settings { segment_bytes: 128 << 10, segments_max: SEGMENTS_MAX, tail_bytes: 16 * KIB, ..small() }).await?;
    for group in &groups {
        bench.write(*group, 0).await?;
    }
    let drive = bench.nodes[0].drives[0].clone();
    // A sync takes 80 ms, in which two more commands arrive.
    drive.set_slow(200);
    let mut proposals = Vec::new();
    let mut written = BTreeSet::new();
    while written.len() < SEGMENTS_WRITTEN {
        let group = groups[usize::from(proposals.len().is_multiple_of(8))];
        let client = bench.client.clone();
        proposals.push(task::spawn(async move { client.propose(group, None, counting().encode(0), patiently()).await }));
        time::sleep(Duration::from_millis(40)).await;
        let segments = Vec::from_iter(drive.files().into_iter().map(|file| file.name).filter(|name| name.starts_with("raft/log-")));
        demand(segments.len() <= SEGMENTS_MAX + 2, || format!("a busy log has {} segments", segments.len()))?;
        demand(proposals.len() < 10_000, || format!("a busy log stands still: {}", bench.troubles()))?;
        written.extend(segments);
    }
    drive.set_slow(1);
    for proposal in proposals {
        done("a command to a busy log", proposal.await)?;
    }
    // The idle groups have lost nothing with their segments.
    bench.start([0]).await?;
    for group in &groups[2..] {
        bench.read(*group).await?;
    }
    Ok(())
}

/// A sole voter serves commands and queries while its checkpoint waits to be written. Then the power fails, in each round one operation
/// later, until the checkpoint and the cut of the log are through. No peer could make up for a loss.
pub(super) async fn checkpoint_loses_power(bench: &mut Bench) -> Verdict {
    const CHECKPOINT_BYTES: usize = 4 * KIB;
    const OPERATIONS_MIN: u64 = 6;
    const OPERATIONS_MAX: u64 = 200;
    // Each round has the same commands, and so the same operations.
    let commands = bench.random.clone();
    let mut cuts = bench.random.clone();
    for operations in 0..OPERATIONS_MAX {
        bench.random = commands.clone();
        bench.found(Settings { checkpoint_bytes: CHECKPOINT_BYTES, tail_bytes: 0, ..small() }, 1).await?;
        bench.write(GROUP, CHECKPOINT_BYTES).await?;
        time::sleep(MOMENT).await;
        let mut armed = side::arm_waypoint("consensus-checkpoint-queued", 1);
        bench.write(GROUP, CHECKPOINT_BYTES).await?;
        let held = time::timeout(LOOK, armed.reached()).await.map_err(|_| "a checkpoint that is due is not queued")?;
        bench.write_some(GROUP, 3).await?;
        bench.read(GROUP).await?;

        bench.tell(format!("power fails after {operations} operations"));
        let drive = bench.nodes[0].drives[0].clone();
        drive.cut_power_after(operations, &mut cuts);
        drop(held);
        let has_struck = time::timeout(MOMENT, drive.power_lost()).await.is_ok();
        bench.nodes[0].kill();
        drive.cut_power(&mut cuts);
        bench.start([0]).await?;
        bench.read(GROUP).await?;
        same("the damage after a power cut", bench.nodes[0].status(GROUP)?.healed, None)?;
        if !has_struck {
            return demand(operations >= OPERATIONS_MIN, || format!("a checkpoint takes only {operations} operations"));
        }
        bench.story.pop();
    }
    Err(format!("a checkpoint takes over {OPERATIONS_MAX} operations"))
}
