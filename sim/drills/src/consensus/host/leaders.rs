//! Trials of a leader that loses its quorum, or is asked to give a learner a vote.

use super::bench::{Bench, GROUP, MOMENT, patiently, small};
use super::flood::{Flood, Request};
use super::node::place;
use super::script::Step;
use crate::{Verdict, done, same};
use consensus::{Change, Settings};
use rand::RngExt;
use runtime::time;
use std::time::Duration;

/// A leader that hears no majority steps down. It answers all that waits then, and refuses what comes later.
pub(super) async fn leader_is_alone(bench: &mut Bench) -> Verdict {
    bench.found(small(), 2).await?;
    let leader = bench.leader(GROUP).await?;
    bench.nodes[1 - leader].kill();
    let (refused, change) = (Step::NotLeader(None), Request::Change(Change::AddLearner(place(3, 2))));
    for (taken, wait) in [(Step::Unknown, Duration::from_secs(3)), (refused, MOMENT)] {
        let floods = [Request::Command(0), change, Request::Query].map(|request| Flood::start(leader, GROUP, request, 1));
        time::sleep(wait).await;
        same("the answers to a command, a change and a query", floods.map(|one| one.answers()).concat(), vec![taken, taken, refused])?;
    }
    Ok(())
}

/// A learner gets a vote only if it has answered lately, and lacks at most 128 entries.
pub(super) async fn learner_lags(bench: &mut Bench) -> Verdict {
    const ELECTION: Duration = Duration::from_secs(10);
    bench.found(Settings { election_ticks: 100, ..Settings::default() }, 1).await?;
    bench.start([1]).await?;
    let learner = place(2, 1);
    drop(done("a learner is added", bench.client.change(GROUP, Change::AddLearner(learner), patiently()).await)?);
    done("a learner is created", bench.client.create_replica(GROUP, learner, patiently()).await)?;
    bench.agree(GROUP, &[0, 1]).await?;
    time::sleep(MOMENT).await;
    bench.nodes[1].kill();
    let cases = [(128, Duration::ZERO, Step::Reply), (129, Duration::ZERO, Step::Behind), (1, ELECTION * 2, Step::Behind)];
    let (lacks, silence, expected) = cases[bench.random.random_range(0..cases.len())];
    same("the commands that are served", Flood::start(0, GROUP, Request::Command(0), lacks).end(bench).await?, lacks)?;
    time::sleep(silence).await;
    let enter = Flood::start(0, GROUP, Request::Change(Change::Enter(learner.replica)), 1);
    time::sleep(MOMENT).await;
    same(&format!("the answer for a learner that lacks {lacks} entries after {silence:?}"), enter.answers(), vec![expected])
}
