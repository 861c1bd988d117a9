//! Trials of a host that gets more than it can hold (`docs/internals/consensus.md`, "Memory"). It takes what fits, and refuses the rest at once.
//! What it took is served in the end, and what it refused is never applied.

use super::bench::{Bench, GROUP, MOMENT, OTHER, PATIENCE};
use super::flood::{Flood, Request};
use super::node::{drive_id, node_id, place, spec};
use super::script::Step;
use crate::{Verdict, demand, same};
use consensus::{Change, GroupSpec, ReplicaPlace, Settings};
use protocol::GroupId;
use rand::RngExt;
use runtime::time;
use std::time::Duration;

const MIB: usize = 1 << 20;
/// The size of the large commands, and of a group's tail.
const LARGE: usize = 256 << 10;
/// What a group may always hold beside its tail, and what a driver gathers for its next batch.
const GROUP_BYTES_MIN: usize = 64 << 10;
const BATCH_BYTES: usize = 4 * MIB;
/// The commands or queries that a replica lets wait, and the requests that a driver does. A crowd is more than that.
const WAITING_MAX: usize = 4096;
const CROWD: usize = 4200;
/// The groups on the drive that stands still.
const STALLED: [GroupId; 2] = [OTHER, GroupId(12)];

/// Only a lack of memory makes a checkpoint due.
fn within(entries_bytes: usize) -> Settings {
    Settings { entries_bytes, tail_bytes: LARGE, checkpoint_after: Duration::from_hours(1), ..Settings::default() }
}

/// A crowd of commands or queries meets a leader that its follower does not answer.
pub(super) async fn crowd_waits(bench: &mut Bench) -> Verdict {
    // With slow ticks the leader stays, and requests no read index again.
    bench.found(Settings { tick: Duration::from_millis(400), ..Settings::default() }, 2).await?;
    let (leader, request) = (bench.leader(GROUP).await?, if bench.random.random() { Request::Query } else { Request::Command(0) });
    bench.nodes[1 - leader].machine.pause();
    // These use up the read indexes that may be under way.
    let mut floods = Vec::new();
    for count in [1, 1, 1, 1, 1, 1, CROWD] {
        floods.push(Flood::start(leader, GROUP, request, count));
        time::sleep(if count == 1 { MOMENT / 5 } else { MOMENT * 2 }).await;
    }
    let refused = floods[6].count(Step::Busy);
    bench.nodes[1 - leader].machine.resume();
    let mut served = 0;
    for flood in floods {
        served += flood.end(bench).await?;
    }
    let is_bounded = (WAITING_MAX..WAITING_MAX + 10).contains(&served) && served + refused == CROWD + 6;
    demand(is_bounded, || format!("of a crowd {served} are served, and {refused} are refused at once"))?;
    bench.write(GROUP, 0).await?;
    bench.read(GROUP).await
}

/// A leader that cannot commit takes half of its node's memory. Little waits to be sent, and a change of members still gets in.
pub(super) async fn quorum_is_silent(bench: &mut Bench) -> Verdict {
    bench.found(Settings { election_ticks: 30, ..within(8 * MIB) }, 2).await?;
    let leader = bench.leader(GROUP).await?;
    bench.nodes[1 - leader].machine.pause();
    let flood = Flood::start(leader, GROUP, Request::Command(LARGE), 20);
    time::sleep(MOMENT * 3).await;
    let change = Flood::start(leader, GROUP, Request::Change(Change::AddLearner(place(3, 2))), 1);
    time::sleep(MOMENT).await;
    let (held, unsent, refused) = (bench.nodes[leader].held(), bench.nodes[leader].unsent(1 - leader), flood.count(Step::Busy));
    bench.nodes[1 - leader].machine.resume();
    demand(held.entries.abs_diff(4 * MIB) <= LARGE && held.queued == 0, || format!("a stuck group holds {held:?} of 8 MiB"))?;
    demand(unsent <= MIB + (16 << 10), || format!("{unsent} bytes wait to be sent to one node"))?;
    same("the commands that are served", flood.end(bench).await?, 20 - refused)?;
    same("the changes that a busy group takes", change.end(bench).await?, 1)?;
    bench.read(GROUP).await
}

/// The log of a node's second drive stands still. Its next batch and its inbox fill up to their bounds. [`GROUP`] on the first drive goes
/// on, even if that leaves the node no memory.
pub(super) async fn drive_stands_still(bench: &mut Bench) -> Verdict {
    let (entries_bytes, inbox_bytes) = if bench.random.random_ratio(2, 3) { (8 * MIB, 4 * MIB) } else { (40 * MIB, 5 * MIB) };
    bench.tell(format!("a node has {entries_bytes} bytes for entries"));
    let stalled = |group| GroupSpec { group, voters: vec![ReplicaPlace { drive: drive_id(0, 1), ..place(node_id(0).0, 0) }] };
    bench.clear(within(entries_bytes), STALLED.map(stalled).into_iter().chain([spec(GROUP, 2)]).collect());
    bench.program.drives = 2;
    bench.start(0..2).await?;
    bench.read(GROUP).await?;
    let drive = bench.nodes[0].drives[1].clone();
    drive.set_stuck(true);
    let floods = fill_inbox(bench, inbox_bytes, entries_bytes == 8 * MIB).await;
    drive.set_stuck(false);
    for flood in floods? {
        flood.end(bench).await?;
    }
    // Applied entries of all drives together get half of the memory.
    let is_freed = || bench.nodes[0].held().queued == 0 && bench.nodes[0].held().entries <= entries_bytes / 2;
    bench.until(Duration::from_secs(3), "an idle node has its memory back", is_freed).await?;
    for group in STALLED {
        bench.write(group, LARGE).await?;
        bench.read(group).await?;
    }
    Ok(())
}

async fn fill_inbox(bench: &mut Bench, inbox_bytes: usize, fills_node: bool) -> Result<Vec<Flood>, String> {
    let mut floods = vec![Flood::start(0, OTHER, Request::Command(0), 1)];
    time::sleep(MOMENT).await;
    // Both groups stay below half of what is free.
    for count in [BATCH_BYTES / LARGE / 2, inbox_bytes / LARGE / 2 + 1] {
        floods.extend(STALLED.map(|group| Flood::start(0, group, Request::Command(LARGE), count)));
        time::sleep(MOMENT * 2).await;
    }
    let (held, refused) = (bench.nodes[0].held(), floods.iter().map(|flood| flood.count(Step::Busy)).sum::<usize>());
    let is_bounded = held.queued == inbox_bytes && held.entries.abs_diff(BATCH_BYTES) < LARGE && held.most >= held.entries + held.queued;
    demand(is_bounded && refused == 2, || format!("a drive that stands still holds {held:?}, and {refused} commands are refused"))?;
    if fills_node {
        for _ in 0..2 {
            on_full_node(bench, held.entries).await?;
            bench.hand_over().await?;
        }
    } else {
        bench.write(GROUP, LARGE).await?;
        floods.push(Flood::start(0, OTHER, Request::Query, CROWD));
        time::sleep(MOMENT * 2).await;
        let refused = floods[floods.len() - 1].count(Step::Busy);
        demand((WAITING_MAX - 30..=WAITING_MAX).contains(&(CROWD - refused)), || format!("a full inbox refuses {refused} of a crowd"))?;
    }
    Ok(floods)
}

/// A leader there takes small commands and refuses large ones. A follower takes a few entries at a time. Checkpoints make room for more.
async fn on_full_node(bench: &mut Bench, stalled_bytes: usize) -> Verdict {
    let (leader, mut bytes) = (bench.leader(GROUP).await?, GROUP_BYTES_MIN * 3 / 4);
    if leader == 0 {
        same("the large commands that a full node takes", Flood::start(0, GROUP, Request::Command(2 * LARGE), 1).end(bench).await?, 0)?;
        for _ in 0..8 {
            if Flood::start(0, GROUP, Request::Command(bytes), 1).end(bench).await? == 0 {
                time::sleep(MOMENT).await;
                let served = Flood::start(0, GROUP, Request::Command(bytes), 1).end(bench).await?;
                demand(served == 1, || "a group is denied its minimum on a full node".to_owned())?;
            }
        }
    } else {
        bytes *= 2;
        let flood = Flood::start(1, GROUP, Request::Command(bytes), 8);
        bench.until(PATIENCE / 2, "a follower on a full node takes all entries", || flood.count(Step::Reply) == 8).await?;
        flood.end(bench).await?;
    }
    let held = bench.nodes[0].held().entries - stalled_bytes;
    demand(held <= LARGE + GROUP_BYTES_MIN + bytes, || format!("a group holds {held} bytes of a full node"))?;
    bench.read(GROUP).await
}
