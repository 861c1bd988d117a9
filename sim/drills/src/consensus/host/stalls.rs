//! The trial of commands whose logs stand still.

use super::bench::{Bench, GROUP, MOMENT, patiently, session};
use super::flood::counting;
use super::node::spec;
use crate::{Verdict, demand, done, same};
use consensus::Settings;
use consensus::client::Error;
use rand::RngExt;
use runtime::rpc::flow::STALL_MAX;
use runtime::{task, time};
use std::time::Duration;

const COMMANDS: u64 = 16;
const STALL: Duration = Duration::from_millis(3600);
/// Some callers give up after this, and retry.
const IMPATIENCE: Duration = Duration::from_secs(2);

/// All logs of a group stall. Its leader stays, and logs each command once. A caller that gives up does not know the outcome.
pub(super) async fn logs_stall(bench: &mut Bench) -> Verdict {
    let voters = if bench.random.random() { 3 } else { 1 };
    bench.clear(Settings::default(), vec![spec(GROUP, voters)]);
    bench.program.tells_stalls = true;
    bench.start(0..voters).await?;
    bench.write(GROUP, 0).await?;
    bench.agree(GROUP, &Vec::from_iter(0..voters)).await?;
    let leader = bench.leader(GROUP).await?;
    let before = bench.nodes[leader].status(GROUP)?;
    bench.nodes.iter().for_each(|node| node.drives[0].set_stuck(true));
    let callers = Vec::from_iter((1..=COMMANDS).map(|counter| task::spawn(call(bench.client.clone(), counter))));
    time::sleep(STALL).await;
    bench.nodes.iter().for_each(|node| node.drives[0].set_stuck(false));
    for caller in callers {
        caller.await?;
        bench.writers.entry(GROUP).or_default().model.apply(&counting());
    }
    time::sleep(MOMENT).await;
    let after = bench.nodes[leader].status(GROUP)?;
    same("the term and the entries after a stall", (after.term, after.committed), (before.term, before.committed + COMMANDS))?;
    bench.read(GROUP).await
}

async fn call(client: consensus::Client, counter: u64) -> Verdict {
    let (session, command) = (session(2, counter, 1), counting().encode(0));
    if counter.is_multiple_of(2) {
        let outcome = client.with_outage_limit(IMPATIENCE).propose(GROUP, session, command.clone(), patiently()).await;
        demand(matches!(outcome, Err(Error::Unknown { .. })), || format!("a command that stalls ends with {outcome:?}"))?;
    }
    done("a command outlasts a stall", client.with_outage_limit(STALL_MAX).propose(GROUP, session, command, patiently()).await).map(drop)
}
