//! Trials of groups on slow drives. A leader leaves a drive that alone is slow, and stays among drives that are equally busy.

use super::bench::{Bench, GROUP, PATIENCE, patiently};
use super::node::spec;
use crate::{Verdict, demand, same};
use consensus::Settings;
use runtime::rpc::flow::STALL_MAX;
use runtime::side;
use runtime::time;
use std::time::Duration;

const VOTERS: usize = 3;
/// A new leader stays on a working drive for so long.
const FIRST_PERIOD: Duration = Duration::from_secs(10);
/// With this factor, a sync of the log takes about 0.9 s. That is too short for a stall.
const SLOW: u32 = 2000;
/// With this one it takes about 0.3 s.
const BUSY: u32 = 700;

/// Starts a group whose client is as patient as a gateway's, and returns its leader once that is no longer new.
async fn found(bench: &mut Bench, tells_stalls: bool) -> Result<usize, String> {
    bench.clear(Settings { checkpoint_after: Duration::from_hours(1), ..Settings::default() }, vec![spec(GROUP, VOTERS)]);
    bench.program.tells_stalls = tells_stalls;
    bench.client = bench.client.with_outage_limit(STALL_MAX);
    bench.start(0..VOTERS).await?;
    bench.write(GROUP, 0).await?;
    time::sleep(FIRST_PERIOD).await;
    bench.leader(GROUP).await
}

/// Makes the drive of `leader` slower by one factor, and all others by another.
fn set_slow(bench: &Bench, leader: usize, own: u32, others: u32) {
    for (index, node) in bench.nodes.iter().enumerate() {
        node.drives[0].set_slow(if index == leader { own } else { others });
    }
}

fn count_of(probe: &str) -> u64 {
    side::probes().get(probe).copied().unwrap_or(0)
}

/// All drives are busy, and then only the leader's has a long sync: it stays. Once the others have been quick for a while, it leaves.
pub(super) async fn one_drive_is_slow(bench: &mut Bench) -> Verdict {
    const PROBE: &str = "consensus-leader-left-its-slow-drive";
    let leader = found(bench, true).await?;
    let term = bench.nodes[leader].leads(GROUP);
    let handovers = count_of(PROBE);
    for (own, others) in [(BUSY, BUSY), (1, 1), (SLOW, 1), (1, 1)].repeat(3) {
        set_slow(bench, leader, own, others);
        bench.write_some(GROUP, 2).await?;
    }
    same("the term and the handovers among busy drives", (bench.nodes[leader].leads(GROUP), count_of(PROBE)), (term, handovers))?;

    set_slow(bench, leader, SLOW, 1);
    let deadline = patiently();
    while bench.nodes[leader].leads(GROUP).is_some() {
        demand(time::now() < deadline, || format!("a leader stays on the only slow drive for {PATIENCE:?}"))?;
        bench.write(GROUP, 0).await?;
    }
    let begun = time::now();
    bench.write_some(GROUP, 5).await?;
    let took = time::since(begun);
    set_slow(bench, leader, 1, 1);
    same("the handovers from one slow drive", count_of(PROBE), handovers + 1)?;
    demand(took < Duration::from_secs(1), || format!("five commands take {took:?} beside a slow follower"))?;
    bench.read(GROUP).await
}

/// The leader dies, and the election takes longer than a client waits in an outage, because each sync takes seconds. No command fails.
pub(super) async fn election_is_slow(bench: &mut Bench) -> Verdict {
    const PROBE: &str = "consensus-client-waited-for-an-election";
    // Real disks are that slow behind other writes, which explain the wait. These have none, and would seem to stand still.
    let leader = found(bench, false).await?;
    let waits = count_of(PROBE);
    set_slow(bench, leader, 1, 3 * SLOW);
    bench.nodes[leader].kill();
    let written = bench.write(GROUP, 0).await;
    set_slow(bench, leader, 1, 1);
    written?;
    demand(count_of(PROBE) > waits, || "no replica has told of the election".to_owned())?;
    bench.read(GROUP).await
}
